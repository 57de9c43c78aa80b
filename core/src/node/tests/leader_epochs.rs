//! Tests the leader epochs of a data directory after a restore, and after damage to a batch.

use alloc::vec::Vec;

use crate::backup::testing::TestBackups;
use crate::backup::{RestoreTime, Storage};
use crate::damage::{Damage, Impact};
use crate::node::testing::TestNode;
use crate::partition::Partition;
use crate::store::maintenance::{check, recover_restored, repair};

const SEGMENT: &str = "t-0/00000000000000000000.log";

pub(super) fn partition_t0(node: &TestNode) -> &Partition {
    let name = crate::types::TopicPartition::new("t", 0);
    node.inner.view().partitions().find(|it| *it.topic() == name).unwrap()
}

/// Returns a node whose log has two batches of one record in each of three leader epochs.
fn with_epochs() -> TestNode {
    let mut node = TestNode::open();
    node.topic("t", 1);
    for _ in 0..3 {
        (0..2).for_each(|_| _ = node.plain("t-0", 1));
        node = node.restart();
    }
    node
}

fn restored(backups: &mut TestBackups, minute: i64) -> TestNode {
    TestNode::on_files(|disk| {
        backups.restore(Storage::Directory(&mut |op| disk.perform(op))).unwrap();
        let time = RestoreTime { backup_ms: 0, now_ms: minute * 60_000 };
        recover_restored(&mut |op| disk.perform(op), time).unwrap();
    })
}

fn back_up(backups: &mut TestBackups, node: &mut TestNode) -> u64 {
    backups.create(Storage::Directory(&mut |op| node.files.perform(op))).unwrap().backup.number
}

#[test]
fn every_epoch_used_after_a_backup_ends_where_the_restored_log_does() {
    let (mut node, mut backups) = (with_epochs(), TestBackups::default());
    back_up(&mut backups, &mut node);
    for minute in 1..3 {
        node = (0..20).fold(node, |node, _| node.restart());
        let seen = partition_t0(&node).leader_epoch();
        node = restored(&mut backups, minute);
        assert_eq!(node.plain("t-0", 1), 6);
        assert_eq!(partition_t0(&node).epoch_end(seen), (2, 6));
    }
}

#[test]
fn restored_directory_is_backed_up_to_the_target_of_the_original() {
    let mut backups = TestBackups::default();
    back_up(&mut backups, &mut with_epochs());
    let mut node = restored(&mut backups, 1);
    assert_eq!(back_up(&mut backups, &mut node), 2);
}

#[test]
fn restored_directory_has_no_damage() {
    let mut backups = TestBackups::default();
    back_up(&mut backups, &mut with_epochs());
    let mut node = restored(&mut backups, 1);
    node.plain("t-0", 1);
    let mut files = node.restart().files;
    assert_eq!(check(&mut |op| files.perform(op), &mut |_| {}).unwrap().damage, []);
}

/// Returns a node in which the batch at offset 3 has a changed leader epoch, and the intact segment.
fn with_changed_epoch() -> (TestNode, Vec<u8>) {
    let mut node = with_epochs();
    let intact = node.files.get(SEGMENT).unwrap().clone();
    let mut changed = intact.clone();
    changed[intact.len() / 2 + 14] ^= 1;
    node.files.put(SEGMENT, changed);
    (node, intact)
}

fn assert_reported<'a>(damage: impl IntoIterator<Item = &'a Damage>) {
    let found = damage.into_iter().map(|it| (&*it.file, it.offsets.clone(), it.impact));
    assert_eq!(Vec::from_iter(found), [(SEGMENT, Some(3..4), Impact::Recovered)]);
}

#[test]
fn check_finds_a_changed_leader_epoch() {
    let mut files = with_changed_epoch().0.files;
    assert_reported(&check(&mut |op| files.perform(op), &mut |_| {}).unwrap().damage);
}

#[test]
fn repair_corrects_a_changed_leader_epoch() {
    let (node, intact) = with_changed_epoch();
    let mut files = node.files;
    repair(&mut |op| files.perform(op), true, verdict_store::maintenance::NO_TIME, &mut |_| {})
        .unwrap();
    assert_eq!(files.get(SEGMENT), Some(&intact));
}

#[test]
fn scrubber_corrects_a_changed_leader_epoch() {
    let (mut node, intact) = with_changed_epoch();
    node.pass_ms(20_000);
    assert_reported(node.inner.view().damage().since(0));
    assert_eq!(node.files.get(SEGMENT), Some(&intact));
}
