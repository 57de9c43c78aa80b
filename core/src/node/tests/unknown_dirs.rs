//! Tests directories in the data directory that Verdict's checkpoint and metadata do not refer to.

use super::super::testing::{TestDisk, TestNode};
use super::create;
use crate::config::Durability;
use crate::wire::Response;

const RECORDS: &[u8] = b"somebody's only copy";

/// Adds a partition directory, as an operator or another broker might.
fn add_partition_dir(files: &mut TestDisk, name: &str, topic_id: &str) {
    let metadata = alloc::format!("version: 0\ntopic_id: {topic_id}");
    files.put(&alloc::format!("{name}/partition.metadata"), metadata.into_bytes());
    files.put(&alloc::format!("{name}/00000000000000000000.log"), RECORDS.to_vec());
}

/// Restarts a broker that has one topic, after adding two unknown directories.
fn with_unknown_dirs(durability: Durability) -> TestNode {
    let mut node = TestNode::with(|config| config.verdict_durability = durability);
    node.call(7, create("t"));
    node.restart_after(|files| {
        add_partition_dir(files, "foreign-0", "AAAAAAAAAAAAAAAAAAAAIw");
        add_partition_dir(files, "other-0", "no id at all");
    })
}

#[test]
fn unknown_directory_is_left_unchanged() {
    for durability in [Durability::Fsync, Durability::Os] {
        let mut node = with_unknown_dirs(durability);
        for _ in 0..3 {
            assert!(node.ready, "{:?}", node.faults);
            node.pass_ms(100_000);
            for name in ["foreign-0", "other-0"] {
                let log = alloc::format!("{name}/00000000000000000000.log");
                assert_eq!(node.files.get(&log).unwrap(), RECORDS, "{durability:?}");
            }
            node = node.restart();
        }
    }
}

#[test]
fn creating_a_topic_moves_an_unknown_directory_of_that_name_aside() {
    for durability in [Durability::Fsync, Durability::Os] {
        let mut node = with_unknown_dirs(durability);
        for name in ["foreign", "other"] {
            let Response::CreateTopics(created) = node.call(7, create(name)) else { panic!() };
            assert_eq!(created.topics[0].error_code, 0);
            node.pass_ms(1_000);
            let id = node.inner.broker.meta.topic(name).unwrap().id.0;
            let aside = alloc::format!("{name}-0.{id:032x}-stray/00000000000000000000.log");
            assert_eq!(node.files.get(&aside).unwrap(), RECORDS, "{durability:?}");
            let metadata = node.files.get(&alloc::format!("{name}-0/partition.metadata"));
            assert!(metadata.is_some(), "{durability:?}: the topic has its own directory");
            node = node.crash();
            assert_eq!(node.files.get(&aside).unwrap(), RECORDS, "{durability:?}: after a crash");
        }
        assert_eq!(node.faults, [""; 0]);
    }
}

#[test]
fn existing_logs_are_kept_when_checkpoint_and_metadata_are_missing() {
    let mut node = TestNode::start();
    node.call(7, create("t"));
    let mut node = node.restart_after(|files| {
        for name in ["verdict-checkpoint", "verdict-checkpoint.copy", "journal-0", "journal-1"] {
            files.remove_all(name);
        }
        files.remove_dir("__cluster_metadata-0");
    });
    node.pass_ms(100_000);
    assert!(node.ready && node.inner.broker.meta.topic("t").is_none(), "{:?}", node.faults);
    assert!(node.files.has_dir("t-0"));
}
