//! Tests that the aborted transaction list of a Fetch response covers the returned records.

use alloc::vec::Vec;

use super::error_codes::{OFFSET_OUT_OF_RANGE, UNKNOWN_TOPIC_ID};
use super::queries::{COMMITTED, UNCOMMITTED, fetch_request, fetched};
use super::requests::{ABORT, CLASSIC, COMMIT, TV2, TestProducer, batch, produce, produced};
use crate::node::testing::TestNode;
use crate::wire::Request;

/// The ways in which the node may lose its in-memory list and have to rebuild it.
#[derive(Clone, Copy, Debug)]
enum RecoveryCase {
    NoRestart,
    Crash,
    Restart,
    CheckpointThenCrash,
    IndexesDeleted,
}

const RECOVERY_CASES: [RecoveryCase; 5] = [
    RecoveryCase::NoRestart,
    RecoveryCase::Crash,
    RecoveryCase::Restart,
    RecoveryCase::CheckpointThenCrash,
    RecoveryCase::IndexesDeleted,
];

fn recover(mut node: TestNode, case: RecoveryCase) -> TestNode {
    match case {
        RecoveryCase::NoRestart => node,
        RecoveryCase::Crash => node.crash(),
        RecoveryCase::Restart => node.restart(),
        RecoveryCase::CheckpointThenCrash => {
            node.pass_ms(70_000);
            node.crash()
        }
        RecoveryCase::IndexesDeleted => node.restart_after(|files| {
            files.tamper("index", |_| None);
        }),
    }
}

/// Asserts that a fetch from `from` lists every transaction in `needed`, ordered by first offset.
/// An aborted transaction must be listed if its marker is at or after the fetch offset and it
/// starts before the end of the response.
fn assert_listed(node: &mut TestNode, from: i64, needed: &[(i64, i64)]) {
    let fetch_result = node.fetch(COMMITTED, "t-0", from);
    let list = fetch_result.aborted.unwrap();
    assert!(list.is_sorted_by_key(|(_, first)| *first), "{list:?}");
    for one in needed {
        assert!(list.contains(one), "from {from}: {list:?} lacks {one:?}");
    }
}

#[test]
fn aborted_list_covers_all_returned_records() {
    for case in RECOVERY_CASES {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let p = node.init("a").unwrap();
        let r = node.init("b").unwrap();
        assert_eq!(node.plain("t-0", 2), 0);
        assert_eq!(node.write_as(CLASSIC, "a", "t-0", p, 0, 1), Ok(2));
        assert_eq!(node.plain("t-0", 1), 3);
        assert_eq!(node.write_as(CLASSIC, "b", "t-0", r, 0, 1), Ok(4));
        node.end(4, "a", p, ABORT).unwrap();
        node.end(4, "b", r, ABORT).unwrap();
        let mut node = recover(node, case);
        let both = [(p.0, 2), (r.0, 4)];
        for from in 0..=5 {
            assert_listed(&mut node, from, &both);
            let fetch_result = node.fetch(COMMITTED, "t-0", from);
            let expected: Vec<i64> = [0, 1, 3].into_iter().filter(|at| *at >= from).collect();
            let visible: Vec<i64> =
                fetch_result.visible.into_iter().filter(|at| *at >= from).collect();
            assert_eq!(visible, expected, "{case:?} from {from}");
        }
        assert_listed(&mut node, 6, &both[1..]);
    }
}

#[test]
fn aborted_list_covers_fetches_across_small_segments() {
    for case in RECOVERY_CASES {
        let mut node = TestNode::open_with(|config| {
            config.log_segment_bytes = 1 << 20;
            config.verdict_journal_bytes = 8 << 20;
            config.verdict_cache_bytes = 0;
        });
        node.topic("t", 1);
        let big = |node: &mut TestNode, id: Option<&str>, producer: TestProducer, sequence: i32| {
            let mut builder =
                crate::batch::BatchBuilder::new(1).producer(producer.0, producer.1, sequence);
            if id.is_some() {
                builder = builder.transactional();
            }
            builder.push(None, Some(&[b'x'; 600_000]), &[]);
            let batch = crate::batch::ValidatedRecords::Batch(builder.build());
            produced(node.call(12, produce(12, id, "t-0", batch))).unwrap()
        };
        let p = node.init("a").unwrap();
        let r = node.init("b").unwrap();
        assert_eq!(big(&mut node, None, TestProducer::NONE, -1), 0);
        assert_eq!(big(&mut node, Some("a"), p, 0), 1);
        assert_eq!(big(&mut node, None, TestProducer::NONE, -1), 2);
        assert_eq!(big(&mut node, Some("b"), r, 0), 3);
        node.end(5, "a", p, ABORT).unwrap();
        node.end(5, "b", r, ABORT).unwrap();
        assert_eq!(big(&mut node, None, TestProducer::NONE, -1), 6);
        let mut node = recover(node, case);
        node.pass_ms(70_000);
        assert!(node.files.paths("t-0/").iter().filter(|path| path.ends_with(".log")).count() > 2);
        assert_eq!(node.visible("t-0"), [0, 2, 6], "{case:?}");
        for from in 0..7 {
            let fetch_result = node.fetch(COMMITTED, "t-0", from);
            let end =
                fetch_result.records.iter().chain(&fetch_result.marker_offsets()).max().unwrap()
                    + 1;
            let needed: Vec<_> = [(p.0, 1, 4), (r.0, 3, 5)]
                .into_iter()
                .filter(|(_, first, marker)| *marker >= from && *first < end)
                .map(|(pid, first, _)| (pid, first))
                .collect();
            assert_listed(&mut node, from, &needed);
        }
        assert!(node.zero_copy_responses > 0, "{case:?}: expected at least one zero-copy response");
    }
}

#[test]
fn fetch_from_inside_an_aborted_transaction_lists_it() {
    for case in RECOVERY_CASES {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let p = node.init("a").unwrap();
        assert_eq!(node.write_as(TV2, "a", "t-0", p, 0, 2), Ok(0));
        let p1 = node.end(5, "a", p, ABORT).unwrap();
        assert_eq!(node.write_as(TV2, "a", "t-0", p1, 0, 2), Ok(3));
        let p2 = node.end(5, "a", p1, COMMIT).unwrap();
        let mut node = recover(node, case);
        assert_eq!(node.write_as(TV2, "a", "t-0", p2, 0, 2), Ok(6));
        node.end_with_retries(5, "a", p2, ABORT).unwrap();
        let mut node = recover(node, case);
        for from in 0..=9 {
            let fetch_result = node.fetch(COMMITTED, "t-0", from);
            let expected: &[(i64, i64)] = match from {
                0..=2 => &[(p.0, 0), (p.0, 6)],
                3..=8 => &[(p.0, 6)],
                _ => &[],
            };
            assert_eq!(fetch_result.aborted.as_deref(), Some(expected), "{case:?} from {from}");
            let visible: Vec<i64> =
                fetch_result.visible.into_iter().filter(|at| *at >= from).collect();
            assert_eq!(visible, (from.max(3)..5).collect::<Vec<i64>>(), "{case:?} from {from}");
        }
    }
}

#[test]
fn aborted_list_is_ordered_by_first_offset() {
    for case in RECOVERY_CASES {
        for ends in [[0, 1, 2], [2, 1, 0], [1, 2, 0], [2, 0, 1]] {
            let mut node = TestNode::open();
            node.topic("t", 1);
            let ids = ["a", "b", "c"];
            let producer = ids.map(|id| node.init(id).unwrap());
            for i in 0..3 {
                node.write_as(TV2, ids[i], "t-0", producer[i], 0, 1).unwrap();
            }
            for i in ends {
                node.end(5, ids[i], producer[i], ABORT).unwrap();
            }
            let mut node = recover(node, case);
            let fetch_result = node.fetch(COMMITTED, "t-0", 0);
            let expected = [(producer[0].0, 0), (producer[1].0, 1), (producer[2].0, 2)];
            assert_eq!(fetch_result.aborted.as_deref(), Some(&expected[..]), "{case:?} {ends:?}");
        }
    }
}

#[test]
fn read_uncommitted_returns_aborted_records_and_no_aborted_list() {
    for version in [4, 7, 11, 12] {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let p = node.init("a").unwrap();
        node.write_as(TV2, "a", "t-0", p, 0, 1).unwrap();
        node.end(5, "a", p, ABORT).unwrap();
        let fetch_result = node.fetch_all(version, UNCOMMITTED, &[("t-0", 0)]).remove(0);
        assert_eq!((fetch_result.visible, fetch_result.aborted), ([0].into(), None));
        assert_eq!(fetch_result.markers.len(), 1);
        let fetch_result = node.fetch_all(version, COMMITTED, &[("t-0", 0)]).remove(0);
        assert_eq!(
            (fetch_result.visible.len(), fetch_result.aborted),
            (0, Some([(p.0, 0)].into()))
        );
        let fetch_result = node.fetch_all(version, COMMITTED, &[("t-0", 2)]).remove(0);
        assert_eq!(fetch_result.aborted, Some([].into()), "expected an empty list, not null");
    }
}

#[test]
fn fetch_by_topic_id_returns_the_aborted_list() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let p = node.init("a").unwrap();
    node.write_as(TV2, "a", "t-0", p, 0, 1).unwrap();
    node.end(5, "a", p, ABORT).unwrap();
    let id = node.inner.broker.meta.topic("t").unwrap().id;
    for version in [13, 16, 17, 18] {
        let mut request = fetch_request(COMMITTED, &[("t-0", 0)]);
        request.topics[0].topic_id = id.to_kafka();
        let fetch_result = fetched(node.call(version, Request::Fetch(request.clone())));
        assert_eq!(fetch_result[0].aborted, Some([(p.0, 0)].into()));
        request.topics[0].topic_id = crate::types::TopicId(77).to_kafka();
        let fetch_result = fetched(node.call(version, Request::Fetch(request)));
        assert_eq!(fetch_result[0].code, UNKNOWN_TOPIC_ID, "expected UNKNOWN_TOPIC_ID");
    }
}

#[test]
fn aborted_list_survives_delete_records_inside_the_transaction() {
    for case in RECOVERY_CASES {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let p = node.init("a").unwrap();
        for sequence in 0..4 {
            node.write_as(TV2, "a", "t-0", p, sequence, 1).unwrap();
        }
        node.plain("t-0", 1);
        node.end(5, "a", p, ABORT).unwrap();
        assert_eq!(node.delete_records("t-0", 2), Ok(2));
        let mut node = recover(node, case);
        let fetch_result = node.fetch(COMMITTED, "t-0", 2);
        assert_eq!(fetch_result.log_start, 2, "{case:?}");
        assert_eq!(fetch_result.visible, [4], "{case:?}");
        assert_eq!(node.fetch(COMMITTED, "t-0", 1).code, OFFSET_OUT_OF_RANGE);
    }
}

#[test]
fn delete_records_inside_an_open_transaction_is_allowed() {
    for crash in [false, true] {
        for decision in [COMMIT, ABORT] {
            let mut node = TestNode::open();
            node.topic("t", 1);
            let p = node.init("a").unwrap();
            for sequence in 0..4 {
                node.write_as(TV2, "a", "t-0", p, sequence, 1).unwrap();
            }
            assert_eq!(node.delete_records("t-0", 2), Ok(2));
            if crash {
                node = node.crash();
            }
            assert_eq!(node.write_in(12, "a", "t-0", p, 4, 1), Ok(4), "the transaction continues");
            assert_eq!(node.fetch(COMMITTED, "t-0", 2).records, [0_i64; 0]);
            node.end_with_retries(5, "a", p, decision).unwrap();
            let expected: &[i64] = if decision == COMMIT { &[2, 3, 4] } else { &[] };
            assert_eq!(node.visible("t-0"), expected, "crash {crash}");
            assert_eq!(node.ends("t-0"), (6, 6));
        }
    }
}

#[test]
fn aborted_batches_stay_hidden_between_commits_of_one_producer() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let p = node.init("a").unwrap();
    let write = |node: &mut TestNode, sequence| {
        node.add(3, "a", p, &["t-0"]);
        let request = produce(11, Some("a"), "t-0", batch(p, sequence, 1, true));
        produced(node.call(11, request)).unwrap()
    };
    let mut visible = Vec::new();
    for round in 0..8 {
        let at = write(&mut node, round);
        let decision = if round % 3 == 0 { COMMIT } else { ABORT };
        node.end(4, "a", p, decision).unwrap();
        if decision == COMMIT {
            visible.push(at);
        }
    }
    assert_eq!(node.visible("t-0"), visible);
    let mut node = node.restart();
    assert_eq!(node.visible("t-0"), visible);
}
