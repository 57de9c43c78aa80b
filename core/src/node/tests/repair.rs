//! Tests the repair of a data directory.

use super::requests::delete_topics;
use crate::node::testing::TestNode;
use crate::store::export::JOURNAL_STATE_FILE;
use crate::store::maintenance::{check, repair};
use alloc::vec::Vec;

#[test]
fn corrupt_journal_batch_that_was_deleted_is_repaired_without_loss() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    node.plain("t-0", 3);
    let journal = node.files.get("journal-0").unwrap();
    let trailer = journal.windows(4).rposition(|it| it == b"VJT2").unwrap_or(journal.len());
    let last_byte = journal[..trailer].iter().rposition(|byte| *byte != 0).unwrap();
    assert_eq!(node.delete_records("t-0", 3), Ok(3));
    node.topic("later", 1);
    let mut files = node.files.clone();
    let mut journal = files.get("journal-0").unwrap().clone();
    journal[last_byte] ^= 1;
    files.put("journal-0", journal);

    let report = repair(&mut |op| files.perform(op), true, &mut |_| {}).unwrap();
    assert_eq!((&report.unrepairable[..], &report.lost[..]), (&[][..], &[][..]));
    assert!(
        report.actions.iter().any(|it| it == "rebuild the producer state of t-0"),
        "{report:?}"
    );
    assert_eq!(check(&mut |op| files.perform(op), &mut |_| {}).unwrap().damage, []);
    let mut node = TestNode::on_files(|disk| *disk = files);
    assert_eq!(node.plain("t-0", 1), 3);
}

#[test]
fn topic_that_was_recreated_in_a_truncated_journal_is_repaired() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    node.plain("t-0", 3);
    let mut node = node.restart();
    let before = node.files.clone();
    node.delete_topic("t");
    node.topic("t", 1);
    node.plain("t-0", 1);
    // The segments have the new topic, but the checkpoint is from before its creation.
    let journal_state = node.files.get(JOURNAL_STATE_FILE).unwrap().clone();
    let mut files = node.restart().files;
    for path in before.paths("verdict-checkpoint") {
        files.put(&path, before.get(&path).unwrap().clone());
    }
    files.tamper("journal-", |_| Some(Vec::new()));
    files.put(JOURNAL_STATE_FILE, journal_state);

    let report = repair(&mut |op| files.perform(op), true, &mut |_| {}).unwrap();
    assert_eq!(report.unrepairable, []);
    assert_eq!(check(&mut |op| files.perform(op), &mut |_| {}).unwrap().damage, []);
    assert!(TestNode::on_files(|disk| *disk = files).plain("t-0", 1) >= 1);
}

#[test]
fn damaged_log_of_a_deleted_topic_is_repaired() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    node.plain("t-0", 3);
    let mut node = node.restart();
    // The first journal write deletes the topic from the metadata, and the second deletes its log.
    node.files.hold_after(1);
    node.send(5, delete_topics("t"));
    let mut files = node.files.clone();
    files.tamper("t-0/00000000000000000000.log", |_| Some(alloc::vec![0; 10]));
    assert_ne!(check(&mut |op| files.perform(op), &mut |_| {}).unwrap().damage, []);

    let report = repair(&mut |op| files.perform(op), true, &mut |_| {}).unwrap();
    assert_eq!(report.actions, ["drop t-0, which is not in the metadata"]);
    assert_eq!(check(&mut |op| files.perform(op), &mut |_| {}).unwrap().damage, []);
}
