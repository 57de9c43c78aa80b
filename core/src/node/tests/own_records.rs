//! Tests the records that the broker writes to its internal topics, and the size limits that apply
//! to them.

use alloc::vec::Vec;

use kacrab_protocol::generated::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kacrab_protocol::generated::{ListGroupsRequestData, OffsetCommitRequestData};

use super::settings_change::steps_for_each;
use super::verbs::{CLASSIC, find_coordinator, name, split, text};
use crate::node::testing::Bench;
use crate::types::Decision;
use crate::wire::{Request, Response};

const TOPIC: i8 = 2;

/// Starts a node whose offsets expire after a minute, with an expiry check every second.
fn forgetful(change: impl FnOnce(&mut crate::config::BrokerConfig)) -> Bench {
    Bench::open_with(|config| {
        config.offsets_retention_minutes = 1;
        config.offsets_retention_check_interval_ms = 1_000;
        change(config);
    })
}

impl Bench {
    fn commit(&mut self, group: &str, to: &str, offset: i64) -> i16 {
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
        let Response::OffsetCommit(answer) = self.ask(8, Request::OffsetCommit(request)) else {
            panic!("expected an OffsetCommit response")
        };
        answer.topics[0].partitions[0].error_code
    }

    fn groups(&mut self) -> usize {
        let request = Request::ListGroups(ListGroupsRequestData::default());
        let Response::ListGroups(answer) = self.ask(4, request) else {
            panic!("expected a ListGroups response")
        };
        answer.groups.len()
    }
}

#[test]
fn offset_expiry_splits_tombstones_into_several_batches() {
    for of_topic in [false, true] {
        let mut bench = forgetful(|config| {
            config.message_max_bytes = if of_topic { 1_048_588 } else { 300 };
        });
        bench.topic("t", 1);
        if of_topic {
            let own = [("max.message.bytes", 0, Some("300"))];
            assert_eq!(bench.alter(TOPIC, "__consumer_offsets", &own), 0);
        }
        for n in 0..50 {
            assert_eq!(bench.commit(&name("group", n), "t-0", 1), 0);
        }
        assert_eq!(bench.groups(), 50);
        bench.pass_ms(65_000);
        assert_eq!(bench.groups(), 0, "{of_topic}");
        assert_eq!(bench.crash().groups(), 0);
    }
}

#[test]
fn topic_deletion_splits_offset_tombstones_into_several_batches() {
    let mut bench = forgetful(|config| config.message_max_bytes = 300);
    bench.topic("t", 1);
    bench.topic("u", 1);
    for n in 0..50 {
        for to in ["t-0", "u-0"] {
            assert_eq!(bench.commit(&name("group", n), to, 1), 0);
        }
    }
    assert_eq!(bench.delete_topic("t"), 0);
    let mut bench = bench.crash();
    for n in 0..50 {
        assert_eq!(bench.group_offset(&name("group", n), "t-0", false), Ok(-1));
        assert_eq!(bench.group_offset(&name("group", n), "u-0", false), Ok(1));
    }
}

#[test]
fn transactional_id_expiry_respects_the_topic_max_message_bytes() {
    let mut bench = Bench::open_with(|config| {
        config.transactional_id_expiration_ms = 10_000;
        config.transaction_remove_expired_transaction_cleanup_interval_ms = 1_000;
    });
    let own = [("max.message.bytes", 0, Some("250"))];
    assert_eq!(bench.alter(TOPIC, "__transaction_state", &own), 0);
    for n in 0..30 {
        bench.init(&name("id", n)).unwrap();
    }
    bench.pass_ms(20_000);
    for n in 0..30 {
        assert_eq!(bench.describe(&name("id", n)), Err(105), "the id has expired");
    }
}

#[test]
fn metadata_change_may_exceed_the_client_batch_size_limit() {
    let mut bench = Bench::open_with(|config| config.verdict_journal_bytes = 16 << 20);
    let names: Vec<_> = (0..40).map(|n| name("topic", n)).collect();
    for name in &names {
        bench.topic(name, 1);
    }
    let nodes = alloc::vec!["1:1"; 9_000].join(",");
    let change = [("leader.replication.throttled.replicas", 0, Some(nodes.as_str()))];
    let request = steps_for_each(TOPIC, &names, &change);
    let Response::IncrementalAlterConfigs(answer) = bench.ask(1, request) else {
        panic!("expected an IncrementalAlterConfigs response")
    };
    assert!(
        answer.responses.iter().all(|one| one.error_code == 0),
        "1.4 MB of records are accepted"
    );
    let many = alloc::vec!["1:1"; 80_000].join(",");
    let change = [("leader.replication.throttled.replicas", 0, Some(many.as_str()))];
    let Response::IncrementalAlterConfigs(answer) =
        bench.ask(1, steps_for_each(TOPIC, &names, &change))
    else {
        panic!("expected an IncrementalAlterConfigs response")
    };
    let code = crate::error::ErrorCode::PolicyViolation.code();
    assert!(
        answer.responses.iter().all(|one| one.error_code == code),
        "12 MB of records are rejected"
    );
    let mut bench = bench.crash();
    let again = [("retention.ms", 0, Some("5"))];
    assert_eq!(bench.alter(TOPIC, &names[39], &again), 0, "the metadata was recovered");
}

#[test]
fn coordinator_lookup_ignores_later_changes_to_partition_count_configs() {
    let mut bench = Bench::open();
    bench.topic("t", 1);
    let ids: Vec<_> = (0..8).map(|n| name("id", n)).collect();
    for id in &ids {
        assert_eq!(bench.commit(id, "t-0", 7), 0);
        bench.init(id).unwrap();
    }
    for partitions in [1, 7] {
        bench.configure(|config| {
            config.offsets_topic_num_partitions = partitions;
            config.transaction_state_log_num_partitions = partitions;
        });
        bench = bench.restart();
        for id in &ids {
            for key_type in [0, 1] {
                let request = find_coordinator(id, key_type);
                let Response::FindCoordinator(found) = bench.ask(4, request) else { panic!() };
                assert_eq!(found.coordinators[0].error_code, 0);
            }
            assert_eq!(bench.group_offset(id, "t-0", false), Ok(7), "{partitions} partitions");
            let p = bench.init_until(id);
            bench.write_as(CLASSIC, id, "t-0", p, 0, 1).unwrap();
            assert_eq!(bench.stage(CLASSIC, id, p, id, "t-0", 9), 0);
            bench.end(CLASSIC.end, id, p, Decision::Commit).unwrap();
            assert_eq!(bench.group_offset(id, "t-0", true), Ok(9), "{partitions} partitions");
            assert_eq!(bench.commit(id, "t-0", 7), 0);
        }
    }
}
