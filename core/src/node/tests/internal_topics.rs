//! Tests the records that the broker writes to its internal topics, and the size limits that apply
//! to them.

use alloc::vec::Vec;

use kacrab_protocol::generated::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kacrab_protocol::generated::{ListGroupsRequestData, OffsetCommitRequestData};

use super::dynamic_config::alter_request_for_each;
use super::error_codes::TRANSACTIONAL_ID_NOT_FOUND;
use super::requests::{CLASSIC, find_coordinator, name, split, text};
use crate::node::testing::TestNode;
use crate::types::TxnDecision;
use crate::wire::{Request, Response};

const TOPIC: i8 = 2;

/// Starts a node whose offsets expire after a minute, with an expiry check every second.
fn with_short_offset_retention(change: impl FnOnce(&mut crate::config::BrokerConfig)) -> TestNode {
    TestNode::open_with(|config| {
        config.offsets_retention_minutes = 1;
        config.offsets_retention_check_interval_ms = 1_000;
        change(config);
    })
}

impl TestNode {
    pub(super) fn commit(&mut self, group: &str, to: &str, offset: i64) -> i16 {
        let (topic, partition_index) = split(to);
        let partition = OffsetCommitRequestPartition {
            partition_index,
            committed_offset: offset,
            ..Default::default()
        };
        let partitions = alloc::vec![partition];
        let topic =
            OffsetCommitRequestTopic { name: text(topic), partitions, ..Default::default() };
        let request = OffsetCommitRequestData {
            group_id: text(group),
            generation_id_or_member_epoch: -1,
            topics: alloc::vec![topic],
            ..Default::default()
        };
        let Response::OffsetCommit(response) = self.call(8, Request::OffsetCommit(request)) else {
            panic!("expected an OffsetCommit response")
        };
        response.topics[0].partitions[0].error_code
    }

    pub(super) fn groups(&mut self) -> usize {
        let request = Request::ListGroups(ListGroupsRequestData::default());
        let Response::ListGroups(response) = self.call(4, request) else {
            panic!("expected a ListGroups response")
        };
        response.groups.len()
    }
}

#[test]
fn offset_expiry_splits_tombstones_into_several_batches() {
    for topic_limit in [false, true] {
        let mut node = with_short_offset_retention(|config| {
            config.message_max_bytes = if topic_limit { 1_048_588 } else { 300 };
        });
        node.topic("t", 1);
        if topic_limit {
            let overrides = [("max.message.bytes", 0, Some("300"))];
            assert_eq!(node.alter(TOPIC, "__consumer_offsets", &overrides), 0);
        }
        for n in 0..50 {
            assert_eq!(node.commit(&name("group", n), "t-0", 1), 0);
        }
        assert_eq!(node.groups(), 50);
        node.pass_ms(65_000);
        assert_eq!(node.groups(), 0, "{topic_limit}");
        assert_eq!(node.crash().groups(), 0);
    }
}

#[test]
fn topic_deletion_splits_offset_tombstones_into_several_batches() {
    let mut node = with_short_offset_retention(|config| config.message_max_bytes = 300);
    node.topic("t", 1);
    node.topic("u", 1);
    for n in 0..50 {
        for to in ["t-0", "u-0"] {
            assert_eq!(node.commit(&name("group", n), to, 1), 0);
        }
    }
    assert_eq!(node.delete_topic("t"), 0);
    let mut node = node.crash();
    for n in 0..50 {
        assert_eq!(node.group_offset(&name("group", n), "t-0", false), Ok(-1));
        assert_eq!(node.group_offset(&name("group", n), "u-0", false), Ok(1));
    }
}

#[test]
fn restart_continues_to_remove_the_offsets_of_a_deleted_topic() {
    let mut node =
        TestNode::open_with(|config| config.limits.step_items = core::num::NonZeroUsize::MIN);
    node.topic("t", 1);
    node.topic("u", 1);
    for n in 0..10 {
        for to in ["t-0", "u-0"] {
            assert_eq!(node.commit(&name("group", n), to, 1), 0);
        }
    }
    let groups_with = |node: &mut TestNode, to: &str| {
        (0..10).filter(|n| node.group_offset(&name("group", *n), to, false) == Ok(1)).count()
    };
    assert_eq!(node.delete_topic("t"), 0);
    assert_eq!(groups_with(&mut node, "t-0"), 9);
    let mut node = node.crash();
    for _ in 0..20 {
        node.pass_ms(50);
    }
    assert_eq!((groups_with(&mut node, "t-0"), groups_with(&mut node, "u-0")), (0, 10));
}

#[test]
fn transactional_id_expiry_respects_the_topic_max_message_bytes() {
    let mut node = TestNode::open_with(|config| {
        config.transactional_id_expiration_ms = 10_000;
        config.transaction_remove_expired_transaction_cleanup_interval_ms = 1_000;
    });
    let overrides = [("max.message.bytes", 0, Some("250"))];
    assert_eq!(node.alter(TOPIC, "__transaction_state", &overrides), 0);
    for n in 0..30 {
        node.init(&name("id", n)).unwrap();
    }
    node.pass_ms(20_000);
    for n in 0..30 {
        assert_eq!(
            node.describe(&name("id", n)),
            Err(TRANSACTIONAL_ID_NOT_FOUND),
            "the id has expired"
        );
    }
}

#[test]
fn metadata_change_may_exceed_the_client_batch_size_limit() {
    let mut node = TestNode::open_with(|config| config.verdict_journal_bytes = 16 << 20);
    let names: Vec<_> = (0..40).map(|n| name("topic", n)).collect();
    for name in &names {
        node.topic(name, 1);
    }
    let nodes = alloc::vec!["1:1"; 9_000].join(",");
    let change = [("leader.replication.throttled.replicas", 0, Some(nodes.as_str()))];
    let request = alter_request_for_each(TOPIC, &names, &change);
    let Response::IncrementalAlterConfigs(response) = node.call(1, request) else {
        panic!("expected an IncrementalAlterConfigs response")
    };
    assert!(
        response.responses.iter().all(|one| one.error_code == 0),
        "1.4 MB of records are accepted"
    );
    let many = alloc::vec!["1:1"; 80_000].join(",");
    let change = [("leader.replication.throttled.replicas", 0, Some(many.as_str()))];
    let Response::IncrementalAlterConfigs(response) =
        node.call(1, alter_request_for_each(TOPIC, &names, &change))
    else {
        panic!("expected an IncrementalAlterConfigs response")
    };
    let code = crate::error::ErrorCode::PolicyViolation.code();
    assert!(
        response.responses.iter().all(|one| one.error_code == code),
        "12 MB of records are rejected"
    );
    let mut node = node.crash();
    let again = [("retention.ms", 0, Some("5"))];
    assert_eq!(node.alter(TOPIC, &names[39], &again), 0, "the metadata was recovered");
}

#[test]
fn coordinator_lookup_ignores_later_changes_to_partition_count_configs() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let ids: Vec<_> = (0..8).map(|n| name("id", n)).collect();
    for id in &ids {
        assert_eq!(node.commit(id, "t-0", 7), 0);
        node.init(id).unwrap();
    }
    for partitions in [1, 7] {
        node.configure(|config| {
            config.offsets_topic_num_partitions = partitions;
            config.transaction_state_log_num_partitions = partitions;
        });
        node = node.restart();
        for id in &ids {
            for key_type in [0, 1] {
                let request = find_coordinator(id, key_type);
                let Response::FindCoordinator(found) = node.call(4, request) else { panic!() };
                assert_eq!(found.coordinators[0].error_code, 0);
            }
            assert_eq!(node.group_offset(id, "t-0", false), Ok(7), "{partitions} partitions");
            let p = node.init_with_retries(id);
            node.write_as(CLASSIC, id, "t-0", p, 0, 1).unwrap();
            assert_eq!(node.commit_txn_offset(CLASSIC, id, p, id, "t-0", 9), 0);
            node.end(CLASSIC.end, id, p, TxnDecision::Commit).unwrap();
            assert_eq!(node.group_offset(id, "t-0", true), Ok(9), "{partitions} partitions");
            assert_eq!(node.commit(id, "t-0", 7), 0);
        }
    }
}
