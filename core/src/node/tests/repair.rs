//! Tests the repair of a data directory.

use verdict_store::maintenance::NO_TIME;

use super::requests::{COMMIT, TV2, delete_topics, find_coordinator};
use crate::io::{FileError, FileOp, FileOutcome};
use crate::node::testing::TestNode;
use crate::store::export::JOURNAL_STATE_FILE;
use crate::store::maintenance::{check, repair};
use alloc::vec::Vec;

const SEGMENT: &str = "t-0/00000000000000000000.log";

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

    let report = repair(&mut |op| files.perform(op), true, NO_TIME, &mut |_| {}).unwrap();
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

    let report = repair(&mut |op| files.perform(op), true, NO_TIME, &mut |_| {}).unwrap();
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

    let report = repair(&mut |op| files.perform(op), true, NO_TIME, &mut |_| {}).unwrap();
    assert_eq!(report.actions, ["drop t-0, which is not in the metadata"]);
    assert_eq!(check(&mut |op| files.perform(op), &mut |_| {}).unwrap().damage, []);
}

#[test]
fn one_bad_read_changes_nothing_about_a_repair() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    (0..3).for_each(|_| _ = node.plain("t-0", 3));
    let mut damaged = node.restart().restart().files;
    let mut segment = damaged.get(SEGMENT).unwrap().clone();
    segment[70] ^= 1;
    damaged.put(SEGMENT, segment);
    let run = |bad: usize| {
        let mut files = damaged.clone();
        let mut reads = 0;
        let mut perform = |op: FileOp| {
            let is_segment = op.path() == SEGMENT;
            let result = files.perform(op);
            let (Ok(FileOutcome::Bytes(bytes)), true) = (&result, is_segment) else {
                return result;
            };
            let mut bytes = bytes.to_vec();
            reads += 1;
            if reads == bad
                && let Some(last) = bytes.last_mut()
            {
                *last ^= 1;
            }
            Ok(FileOutcome::Bytes(bytes.into()))
        };
        let report = repair(&mut perform, true, NO_TIME, &mut |_| {}).unwrap();
        (report, files.get(SEGMENT).unwrap().clone(), reads)
    };
    let (expected, segment, reads) = run(0);
    assert!(expected.lost.iter().map(|it| &it.offsets).eq([&(0..3)]), "{expected:?}");
    for bad in 1..=reads {
        let (report, repaired, _) = run(bad);
        assert_eq!((&report, &repaired), (&expected, &segment), "read {bad}");
    }
}

#[test]
fn committed_transaction_that_is_entirely_within_lost_offsets_is_listed() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    node.plain("t-0", 1);
    let mut node = node.restart();
    let before = node.files.get(SEGMENT).unwrap().len();
    let producer = node.init_with_retries("a");
    node.write_as(TV2, "a", "t-0", producer, 0, 1).unwrap();
    node.end(TV2.end, "a", producer, COMMIT).unwrap();
    let mut files = node.restart().restart().files;
    let mut segment = files.get(SEGMENT).unwrap().clone();
    segment[before..].fill(0xee);
    files.put(SEGMENT, segment);
    let report = repair(&mut |op| files.perform(op), false, NO_TIME, &mut |_| {}).unwrap();
    let listed = report.transactions.iter().map(|it| (it.producer_id, it.offsets.clone()));
    assert_eq!(Vec::from_iter(listed), [(producer.0, 1..3)], "{report:?}");
}

#[test]
fn committed_records_of_an_offline_log_stay_visible_when_their_marker_is_lost() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let producer = node.init_with_retries("a");
    node.write_as(TV2, "a", "t-0", producer, 0, 1).unwrap();
    node.end(TV2.end, "a", producer, COMMIT).unwrap();
    node.plain("t-0", 1);
    let mut files = node.restart().restart().files;
    let mut segment = files.get(SEGMENT).unwrap().clone();
    let batches = crate::batch::batches(segment.clone().into());
    segment[batches.take(2).map(|it| it.unwrap().size()).sum::<usize>() - 1] ^= 1;
    files.put(SEGMENT, segment);
    // Without a snapshot, the state of the partition depends on the corrupt marker.
    for path in files.paths("t-0/").into_iter().filter(|it| it.ends_with(".snapshot")) {
        files.put(&path, Vec::new());
    }
    let report = repair(&mut |op| files.perform(op), true, NO_TIME, &mut |_| {}).unwrap();
    assert!(report.damage.iter().any(|it| it.impact == crate::damage::Impact::Offline));
    assert!(report.actions.iter().any(|it| it.starts_with("restore the commit")), "{report:?}");
}

#[test]
fn open_transaction_cannot_commit_after_it_has_lost_a_batch() {
    let mut node = TestNode::open();
    node.topic("t", 2);
    node.plain("t-0", 1);
    let mut node = node.restart();
    let before = node.files.get(SEGMENT).unwrap().len();
    let producer = node.init_with_retries("a");
    node.write_as(TV2, "a", "t-0", producer, 0, 1).unwrap();
    node.write_as(TV2, "a", "t-1", producer, 0, 1).unwrap();
    let mut files = node.restart().restart().files;
    let mut segment = files.get(SEGMENT).unwrap().clone();
    segment[before..].fill(0xee);
    files.put(SEGMENT, segment);
    repair(&mut |op| files.perform(op), true, NO_TIME, &mut |_| {}).unwrap();
    assert_eq!(check(&mut |op| files.perform(op), &mut |_| {}).unwrap().damage, []);
    let mut node = TestNode::on_files(|disk| *disk = files);
    node.end(TV2.end, "a", producer, COMMIT).unwrap_err();
    let producer = node.init_with_retries("a");
    assert_eq!(node.write_as(TV2, "a", "t-1", producer, 0, 1), Ok(2), "after the ABORT marker");
}

#[test]
fn interrupted_repair_still_aborts_a_transaction_whose_coordinator_log_is_damaged() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    node.init_with_retries("a");
    let producer = node.init_with_retries("a");
    node.write_as(TV2, "a", "t-0", producer, 0, 1).unwrap();
    node.plain("t-0", 1);
    let mut damaged = node.restart().restart().files;
    let mut segments = damaged.paths("__transaction_state");
    segments.retain(|path| path.ends_with(".log") && !damaged.get(path).unwrap().is_empty());
    for path in [segments[0].as_str(), SEGMENT] {
        let mut segment = damaged.get(path).unwrap().clone();
        segment[30..60].fill(0xee);
        damaged.put(path, segment);
    }
    for limit in 0.. {
        let mut files = damaged.clone();
        let mut changes = 0;
        let mut until_crash = |op: FileOp| {
            changes += usize::from(matches!(op, FileOp::Rename { .. }));
            if changes > limit { Err(FileError::Io) } else { files.perform(op) }
        };
        let is_complete = repair(&mut until_crash, true, NO_TIME, &mut |_| {}).is_ok();
        repair(&mut |op| files.perform(op), true, NO_TIME, &mut |_| {}).unwrap();
        let mut node = TestNode::on_files(|disk| *disk = files);
        assert!(node.end(TV2.end, "a", producer, COMMIT).is_err(), "after {limit} renames");
        if is_complete {
            break;
        }
    }
}

#[test]
fn transaction_cannot_commit_after_its_coordinator_has_lost_a_partition() {
    let mut node = TestNode::open();
    node.topic("t", 2);
    let producer = node.init_with_retries("a");
    node.write_as(TV2, "a", "t-0", producer, 0, 1).unwrap();
    node.write_as(TV2, "a", "t-1", producer, 0, 1).unwrap();
    let mut files = node.restart().restart().files;
    let mut segments = files.paths("__transaction_state");
    segments.retain(|path| path.ends_with(".log") && !files.get(path).unwrap().is_empty());
    let mut segment = files.get(&segments[0]).unwrap().clone();
    let end = segment.len();
    segment[end - 10..].fill(0xee);
    files.put(&segments[0], segment);
    repair(&mut |op| files.perform(op), true, NO_TIME, &mut |_| {}).unwrap();
    assert_eq!(check(&mut |op| files.perform(op), &mut |_| {}).unwrap().damage, []);
    let mut node = TestNode::on_files(|disk| *disk = files);
    node.end(TV2.end, "a", producer, COMMIT).unwrap_err();
}

#[test]
fn open_transaction_is_aborted_if_the_metadata_has_lost_the_coordinators_topic() {
    let mut node = TestNode::start();
    node.topic("t", 1);
    let mut node = node.restart();
    let before = node.files.clone();
    node.call(4, find_coordinator("a", 1));
    let producer = node.init_with_retries("a");
    node.write_as(TV2, "a", "t-0", producer, 0, 1).unwrap();
    node.topic("later", 1);
    let mut files = node.files.clone();
    for path in before.paths("__cluster").into_iter().chain(before.paths("verdict-metadata")) {
        files.put(&path, before.get(&path).unwrap().clone());
    }
    files.tamper("journal-", |mut bytes| {
        let name = bytes.windows(19).position(|it| it == b"__transaction_state");
        name.into_iter().for_each(|at| bytes[at] ^= 1);
        Some(bytes)
    });
    let report = repair(&mut |op| files.perform(op), true, NO_TIME, &mut |_| {}).unwrap();
    assert_eq!(report.unrepairable, []);
    assert!(report.actions.iter().any(|it| it.starts_with("abort the transaction")), "{report:?}");
    assert_eq!(check(&mut |op| files.perform(op), &mut |_| {}).unwrap().damage, []);
}
