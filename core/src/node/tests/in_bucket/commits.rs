//! Tests how many PUTs a transaction waits for, and that no result is visible before it is in the
//! bucket.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::crowd::Crowd;
use crate::node::tests::verbs::{
    ABORT, COMMIT, LONG_MS, Who, batch, end, ended, init, produce, produced,
};

const CREATION_MS: u64 = 200;

/// Starts two brokers and a producer. Also returns the producer's coordinator, a partition that the
/// coordinator leads, and one that the other broker leads.
fn pair() -> (Crowd, Who, i32, [String; 2]) {
    let mut crowd = Crowd::start(&[1, 2]);
    crowd.create(2, &[]);
    let (who, node) = (crowd.init("a"), crowd.coordinator("a"));
    (crowd, who, node, [node - 1, 2 - node].map(|at| format!("t-{at}")))
}

/// Runs one transaction and returns the number of sequential PUTs that it waited for.
fn commit(crowd: &mut Crowd, who: &mut Who, node: i32, to: &str) -> u64 {
    let began = crowd.now.at;
    crowd.write(to, Some("a"), *who, 0).unwrap();
    *who = ended(crowd.ask(node, 5, end("a", *who, COMMIT))).unwrap();
    crowd.now.at.ms_since(began) / CREATION_MS
}

#[test]
fn transaction_on_the_coordinators_partitions_takes_two_puts() {
    let (mut crowd, mut who, node, [own, _]) = pair();
    crowd.creation_ms = CREATION_MS;
    crowd.asked.clear();
    for count in 1..=3 {
        assert_eq!(commit(&mut crowd, &mut who, node, &own), 2);
        assert_eq!(
            crowd.read(&own, 0).len(),
            count,
            "the marker is written in the same PUT as the decision"
        );
    }
    assert_eq!(crowd.count("create", ""), 6);
}

#[test]
fn transaction_on_another_brokers_partition_takes_three_or_four_puts() {
    let (mut crowd, mut who, node, [_, others]) = pair();
    crowd.creation_ms = CREATION_MS;
    assert_eq!([(); 3].map(|()| commit(&mut crowd, &mut who, node, &others)), [3, 4, 4]);
}

#[test]
fn concurrent_producers_share_journal_puts() {
    let (mut crowd, ..) = pair();
    let ids = (0..100).map(|number| format!("p{number}"));
    let all: Vec<_> = ids.map(|id| (crowd.init(&id), crowd.coordinator(&id), id)).collect();
    crowd.creation_ms = CREATION_MS;
    (0..8).for_each(|at| _ = crowd.put(["t-0", "t-1"][at % 2], 0, 1));
    crowd.asked.clear();
    let write =
        |(who, _, id): &(Who, i32, String)| produce(12, Some(id), "t-1", batch(*who, 0, 1, true));
    for id in all.iter().map(|one| crowd.member(2).send(12, write(one))).collect::<Vec<_>>() {
        produced(crowd.answer(2, id)).unwrap();
    }
    let ends = all
        .iter()
        .map(|(who, node, id)| (*node, crowd.member(*node).send(5, end(id, *who, COMMIT))));
    for (node, id) in ends.collect::<Vec<_>>() {
        ended(crowd.answer(node, id)).unwrap();
    }
    crowd.pass_ms(4 * CREATION_MS);
    assert_eq!(crowd.read("t-1", 4).len(), 100);
    assert!(crowd.count("create", "") <= 12, "{}", crowd.count("create", ""));
}

#[test]
fn decision_that_never_reaches_the_bucket_is_not_visible() {
    let (mut crowd, who, node, both) = pair();
    for to in &both {
        crowd.write(to, Some("a"), who, 0).unwrap();
    }
    crowd.cut_off = Some(node);
    let asked = crowd.member(node).send(5, end("a", who, COMMIT));
    for ms in [1_000, 7_000] {
        crowd.pass_ms(ms);
        for to in &both {
            assert!(crowd.read(to, 0).is_empty(), "{to}");
        }
    }
    assert!(crowd.member(node).was_dismissed(asked));
    crowd.cut_off = None;
    crowd.pass_ms(2_000);
    assert!(
        ended(crowd.ask(3 - node, 5, end("a", who, ABORT))).is_ok(),
        "the transaction was still open"
    );
    for to in &both {
        assert!(crowd.read(to, 0).is_empty(), "{to}");
    }
}

#[test]
fn fence_that_never_reaches_the_bucket_rejects_no_request() {
    let (mut crowd, who, node, [own, _]) = pair();
    crowd.cut_off = Some(node);
    crowd.member(node).send(4, init(Some("a"), LONG_MS, Who::NOBODY));
    let asked = crowd.member(node).send(12, produce(12, Some("a"), &own, batch(who, 0, 1, true)));
    crowd.pass_ms(8_000);
    assert!(crowd.member(node).was_dismissed(asked));
    assert_eq!(crowd.write(&own, Some("a"), who, 0), Ok(0));
}
