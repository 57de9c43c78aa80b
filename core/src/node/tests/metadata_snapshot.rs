//! Tests that snapshots bound the metadata log and lose nothing.

use alloc::string::String;
use alloc::vec::Vec;

use super::requests::{create_topics, delete_topics};
use crate::io::Input;
use crate::node::testing::TestNode;
use crate::types::PartitionId;

/// More file operations than a snapshot and a shutdown need.
const CHANGES: u32 = 100;
const THRESHOLD: usize = 4_000;

fn start() -> TestNode {
    let mut node = TestNode::open_with(|config| {
        config.metadata_log_max_record_bytes_between_snapshots = THRESHOLD as u64;
    });
    node.topic_with("kept", 2, &[("retention.ms", "123456789")]);
    node.plain("kept-1", 3);
    node
}

impl TestNode {
    fn churn(&mut self, topics: usize) {
        for _ in 0..topics {
            self.topic("temporary", 3);
            assert_eq!(self.delete_topic("temporary"), 0);
            self.pass_ms(1);
        }
    }

    fn metadata_segments(&self) -> Vec<String> {
        let mut paths = self.files.paths("__cluster_metadata-0/");
        paths.retain(|path| path.rsplit('.').next() == Some("log"));
        paths
    }

    fn assert_kept_topic_is_whole(&mut self) {
        assert!(self.ready, "{:?}", self.faults);
        let topic = self.inner.broker.meta.topic("kept").expect("the topic exists");
        assert!(alloc::format!("{topic:?}").contains("123456789"), "{topic:?}");
        assert_eq!(self.visible("kept-1"), [0, 1, 2]);
    }
}

#[test]
fn metadata_log_and_its_copy_stay_bounded_under_topic_churn() {
    let mut node = start();
    node.churn(300);
    let mut node = node.restart();
    for paths in [node.metadata_segments(), node.files.paths("verdict-metadata.copy")] {
        let bytes: usize = paths.iter().map(|path| node.files.length(path)).sum();
        assert!((1..6 * THRESHOLD).contains(&bytes), "{bytes} bytes in {paths:?}");
    }
    node.assert_kept_topic_is_whole();
    assert!(node.inner.broker.meta.topic("temporary").is_none());
}

#[test]
fn crash_at_any_write_around_a_snapshot_loses_nothing() {
    let mut probe = start();
    let has_snapshot = |node: &TestNode| {
        node.inner.broker.partitions.get(&PartitionId::METADATA).unwrap().log_start() > 0
    };
    let rounds = (0..).take_while(|_| {
        probe.churn(1);
        !has_snapshot(&probe)
    });
    let (rounds, mut snapshots) = (rounds.count(), 0);
    for changes in 0..CHANGES {
        let mut node = start();
        node.churn(rounds);
        node.files.hold_after(changes);
        for request in [create_topics("temporary", 3, &[]), delete_topics("temporary")] {
            node.send(5, request);
            node.pass_ms(1);
        }
        node.input(Input::Stop);
        let mut node = node.crash();
        assert_eq!(node.faults, [""; 0], "after {changes} changes");
        node.assert_kept_topic_is_whole();
        snapshots += u32::from(has_snapshot(&node));
    }
    assert!((1..CHANGES).contains(&snapshots), "{snapshots} crashes came after a snapshot");
}

#[test]
fn producer_ids_are_not_reused_after_a_snapshot() {
    let mut node = start();
    let first = node.idempotent();
    node.churn(50);
    assert!(node.crash().idempotent().0 > first.0);
}

#[test]
fn damaged_snapshot_is_restored_from_its_copy() {
    let mut node = start();
    node.churn(50);
    let mut node = node.restart();
    let segments = node.metadata_segments();
    assert!(!segments[0].contains("00000000000000000000"), "{segments:?}");
    node = node.restart_after(|files| {
        files.tamper(&segments[0], |mut bytes| {
            bytes[100] ^= 1;
            Some(bytes)
        });
    });
    node.assert_kept_topic_is_whole();
}
