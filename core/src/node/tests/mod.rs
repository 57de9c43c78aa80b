//! Request-level tests on in-memory files. Most modules cover one category of public bug reports.

mod aborted_read;
mod authorization;
mod cluster;
mod coordinator_failover;
mod crash_recovery;
mod declared_topics;
mod dedup_window;
mod delegation_tokens;
mod describe_configs;
mod diverging_epoch;
mod duplicate_partitions;
mod dynamic_config;
mod end_txn;
mod epoch_fencing;
mod error_codes;
mod fetch_min_bytes;
mod fetch_session;
mod file_regions;
mod first_batches;
mod hanging_transaction;
mod in_bucket;
mod inherited_retention;
mod internal_topics;
mod last_stable_offset;
mod leader_epochs;
mod leaks;
mod log_cleaning;
mod lost_while_loading;
mod low_latency;
mod marker_ordering;
mod metadata_snapshot;
mod metrics;
mod node_admin;
mod offsets_in_transaction;
mod old_versions;
mod protocol;
mod queries;
mod recompression;
mod repair;
mod request_quota;
mod requests;
mod reserved_ids;
mod retention;
mod retention_vs_producers;
mod reused_sequences;
mod sequence_gaps;
mod sequence_order;
mod share_groups;
mod stale_requests;
mod standalone_admin;
mod startup;
mod state_limits;
mod streams_groups;
mod topic_deletion;
mod transaction_version;
mod two_phase;
mod unknown_dirs;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::create_topics_request::CreatableTopic;
use kacrab_protocol::generated::{CreateTopicsRequestData, InitProducerIdRequestData};

use super::testing::{FailingOps, TestNode};
use crate::io::{FileError, Input};
use crate::wire::{Request, Response};

impl TestNode {
    /// Returns the size in bytes of the segments of a topic's first partition.
    pub(crate) fn log_bytes(&self, topic: &str) -> u64 {
        let topic_id = self.inner.broker.meta.topic(topic).expect("the topic exists").id;
        self.inner.broker.store.log_bytes(crate::types::PartitionId { topic_id, partition: 0 })
    }
}

fn create(name: &'static str) -> Request {
    Request::CreateTopics(CreateTopicsRequestData {
        topics: alloc::vec![CreatableTopic {
            name: KafkaString::from_static(name),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        }],
        timeout_ms: 1_000,
        ..Default::default()
    })
}

#[test]
fn node_becomes_ready_on_an_empty_directory() {
    let node = TestNode::start();
    assert_eq!(node.faults, [""; 0]);
    assert!(node.ready);
}

#[test]
fn topic_survives_a_crash_and_a_clean_stop() {
    let mut node = TestNode::start();
    let Response::CreateTopics(created) = node.call(7, create("t")) else { panic!() };
    assert_eq!(created.topics[0].error_code, 0, "{created:?}");
    let mut node = node.crash();
    assert!(node.ready, "{:?}", node.faults);
    assert!(node.inner.broker.meta.topic("t").is_some());
    node.input(Input::Stop);
    assert!(node.stopped);
    let node = node.crash();
    assert!(node.ready, "{:?}", node.faults);
    assert!(node.inner.broker.meta.topic("t").is_some());
    assert_eq!(node.inner.broker.meta.leader_epoch(), 2);
}

#[test]
fn producer_ids_are_not_reused_after_crashes() {
    let mut seen = alloc::vec::Vec::new();
    let mut node = TestNode::start();
    for _ in 0..3 {
        let request = Request::InitProducerId(InitProducerIdRequestData {
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        });
        let Response::InitProducerId(response) = node.call(5, request) else { panic!() };
        assert_eq!(response.error_code, 0);
        assert!(!seen.contains(&response.producer_id));
        seen.push(response.producer_id);
        node = node.crash();
    }
}

#[test]
fn corrupt_metadata_log_is_not_treated_as_an_empty_directory() {
    let mut node = TestNode::start();
    node.call(7, create("t"));
    node.input(Input::Stop);
    node.files.truncate_last_byte("__cluster_metadata-0/00000000000000000000.log");
    node.files.truncate_last_byte("verdict-metadata.copy");
    let mut node = node.crash();
    node.pass_ms(60_000);
    assert!(!node.ready && !node.faults.is_empty(), "{:?}", node.faults);
    assert!(node.inner.view().has_failed_to_start());
    assert!(node.files.has_dir("t-0"), "topic directories must not be deleted as strays");
}

#[test]
fn corrupt_transaction_log_is_not_recreated() {
    let mut node = TestNode::start();
    node.call(7, create("t"));
    let request = Request::InitProducerId(InitProducerIdRequestData {
        transactional_id: Some(KafkaString::from_static("id")),
        transaction_timeout_ms: 1_000,
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    });
    for _ in 0..3 {
        let find = kacrab_protocol::generated::FindCoordinatorRequestData {
            key_type: 1,
            coordinator_keys: alloc::vec![KafkaString::from_static("id")],
            ..Default::default()
        };
        node.call(4, Request::FindCoordinator(find));
    }
    let Response::InitProducerId(first) = node.call(4, request.clone()) else { panic!() };
    assert_eq!(first.error_code, 0);
    node.input(Input::Stop);
    let log = (0..2)
        .map(|index| alloc::format!("__transaction_state-{index}/00000000000000000000.log"))
        .find(|path| node.files.length(path) > 0)
        .expect("one partition contains the transactional id");
    node.files.truncate_last_byte(&log);
    let mut node = node.crash();
    node.pass_ms(60_000);
    assert!(!node.faults.is_empty());
    let Response::InitProducerId(again) = node.call(4, request) else { panic!() };
    assert_ne!(
        again.error_code, 0,
        "a transactional id that may exist must not get a new producer id"
    );
}

#[test]
fn first_start_on_a_full_disk_retries_creating_the_metadata_log() {
    let mut node =
        TestNode::on_files(|files| files.fail(FailingOps::Journal, FileError::NoSpace, Some(1)));
    assert!(!node.ready);
    node.pass_ms(2_000);
    assert!(node.ready, "{:?}", node.faults);
    let Response::CreateTopics(created) = node.call(7, create("t")) else { panic!() };
    assert_eq!(created.topics[0].error_code, 0);
    let node = node.crash();
    assert!(node.ready, "{:?}", node.faults);
    assert!(
        node.inner.broker.meta.topic("t").is_some(),
        "an acknowledged topic survives the crash"
    );
}
