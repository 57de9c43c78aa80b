//! Tests that snapshots bound the metadata log and lose nothing.

use alloc::string::String;
use alloc::vec::Vec;

use verdict_store::maintenance::NO_TIME;

use super::requests::{create_topics, delete_topics};
use crate::io::Input;
use crate::metadata::{IdGenerator, MetadataImage, MetadataImageConfig};
use crate::node::testing::TestNode;
use crate::store::export::{self, JOURNAL_FILES};
use crate::store::maintenance::{read_metadata, recover, repair};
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

    fn is_recreated(&self, name: &str) -> bool {
        let meta = &self.inner.broker.meta;
        meta.is_successor(meta.topic(name).unwrap().id)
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

/// Returns a node that has deleted two topics, recreated one of them and then taken a snapshot.
fn after_deletions_and_snapshot() -> TestNode {
    let mut node = start().restart();
    for name in ["deleted", "recreated"] {
        node.topic(name, 1);
        assert_eq!(node.delete_topic(name), 0);
    }
    node.topic("recreated", 1);
    node.churn(50);
    node
}

#[test]
fn snapshot_remembers_deleted_and_recreated_topics() {
    let mut node = after_deletions_and_snapshot().restart();
    node.topic("deleted", 1);
    assert_eq!(
        ["deleted", "recreated", "kept"].map(|it| node.is_recreated(it)),
        [true, true, false]
    );
}

#[test]
fn converted_snapshot_has_the_topics_and_remembers_the_recreated_ones() {
    let mut node = after_deletions_and_snapshot();
    node.input(Input::Stop);
    let metadata = read_metadata(&mut |op| node.files.perform(op)).unwrap().unwrap();
    let mut image = MetadataImage::new(MetadataImageConfig::default(), IdGenerator::new(0));
    for (offset, record) in (0..).zip(metadata.records(1, metadata.cluster_id(), 0)) {
        image.replay(offset, &record).unwrap();
    }
    assert!(image.topics().eq(node.inner.broker.meta.topics()));
    assert!(image.is_successor(image.topic("recreated").unwrap().id));
}

#[test]
fn lost_journal_is_repaired_after_a_snapshot() {
    let mut files = after_deletions_and_snapshot().files.clone();
    JOURNAL_FILES.iter().for_each(|name| files.remove_all(name));
    let report = repair(&mut |op| files.perform(op), true, NO_TIME, &mut |_| {}).unwrap();
    assert_eq!(report.unrepairable, []);
    TestNode::on_files(|disk| *disk = files).assert_kept_topic_is_whole();
}

#[test]
fn directory_can_be_exported_after_an_offline_recovery() {
    let mut node = start();
    let is_exportable = |node: &TestNode| {
        export::logs_in_memory(|name| node.files.get(name).cloned().unwrap_or_default().into())
            .is_ok()
    };
    assert!(!is_exportable(&node));
    recover(&mut |op| node.files.perform(op), NO_TIME).unwrap();
    assert!(is_exportable(&node));
    node.crash().assert_kept_topic_is_whole();
}
