//! Tests brokers that join, leave, crash or lose connectivity.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::crowd::Crowd;
use crate::cluster::{BucketOutcome, ClusterInput, ClusterOutput};
use crate::error::ErrorCode;
use crate::node::tests::looks::{COMMITTED, fetch_request};
use crate::node::tests::verbs::{COMMIT, create_topics, end, ended, produced};
use crate::wire::Request;

/// The time to detect a failed broker: the lease, a 10% margin, and one poll interval.
const NOTICED_MS: u64 = 7_200;

#[test]
fn acknowledged_writes_survive_failover_after_a_broker_crash() {
    let mut crowd = Crowd::start(&[1, 2, 3]);
    crowd.create(3, &[]);
    let who = crowd.init("a");
    let dead = crowd.leader("t-2");
    assert_eq!(crowd.write("t-2", Some("a"), who, 0), Ok(0));
    crowd.members.remove(&dead);
    crowd.pass_ms(NOTICED_MS);
    assert_ne!(crowd.leader("t-2"), dead);
    assert_eq!(crowd.write("t-2", Some("a"), who, 0), Ok(0), "the retry is deduplicated");
    assert_eq!(crowd.write("t-2", Some("a"), who, 1), Ok(1));
    let node = crowd.coordinator("a");
    assert!(ended(crowd.ask(node, 5, end("a", who, COMMIT))).is_ok());
    assert_eq!(crowd.read("t-2", 0), [0, 1]);
}

#[test]
fn broker_cut_off_from_the_bucket_disconnects_clients_and_rejoins() {
    let mut crowd = Crowd::start(&[1, 2]);
    crowd.create(2, &[]);
    assert_eq!((crowd.leader("t-0"), crowd.put("t-0", 0, 1)), (1, 0));
    crowd.cut_off = Some(1);
    let request = crowd.record("t-0", 0, 1);
    let unheard = crowd.member(1).send(12, request);
    crowd.pass_ms(NOTICED_MS);
    assert!(crowd.member(1).was_dismissed(unheard));
    assert!(!crowd.member(1).node.view().is_in_bucket());
    assert_eq!(crowd.put("t-0", 0, 1), 1);
    crowd.cut_off = None;
    crowd.pass_ms(10_000);
    assert_eq!(
        crowd.leader("t-0") + crowd.leader("t-1"),
        3,
        "broker 1 leads one of the partitions again"
    );
    assert_eq!(crowd.read("t-0", 0), [0, 1]);
}

#[test]
fn backlog_is_bounded_while_the_bucket_is_unreachable() {
    let mut crowd = Crowd::start(&[1]);
    crowd.create(1, &[]);
    crowd.cut_off = Some(1);
    let request = crowd.record("t-0", 0, 100_000);
    let sent: Vec<_> = (0..50).map(|_| crowd.member(1).send(12, request.clone())).collect();
    crowd.pass_ms(1_000);
    let lag = crowd.member(1).node.view().lag();
    assert!((2_000_000..2_300_000).contains(&lag.bytes) && lag.ms > 500, "{lag:?}");
    assert_eq!(produced(crowd.answer(1, sent[49])), Err(ErrorCode::NotEnoughReplicas.code()));
    crowd.cut_off = None;
    assert_eq!(produced(crowd.answer(1, sent[0])), Ok(0));
}

#[test]
fn suspended_broker_does_not_respond_from_stale_state() {
    let mut crowd = Crowd::start(&[1, 2]);
    crowd.create(1, &[]);
    let mut asleep = crowd.members.remove(&1).unwrap();
    crowd.pass_ms(NOTICED_MS);
    crowd.put("t-0", 0, 1);
    asleep.now.wall_ms = crowd.now.wall_ms;
    let asked = asleep.send(12, Request::Fetch(fetch_request(COMMITTED, &[("t-0", 0)])));
    crowd.members.insert(1, asleep);
    crowd.pass_ms(100);
    assert!(crowd.member(1).was_dismissed(asked));
}

#[test]
fn first_seal_is_kept_when_the_metadata_records_a_second() {
    let mut crowd = Crowd::start(&[1, 2, 3]);
    let journal = |crowd: &Crowd, life: &str| -> Vec<String> {
        let keys = crowd.bucket.objects.keys();
        keys.filter(|key| key.contains(&format!("-{life}/journal/"))).cloned().collect()
    };
    let lives =
        crowd.bucket.in_folder("lives").map(|(key, _)| key.split(['-', '/']).nth(2).unwrap());
    let mut lives: Vec<String> = lives.map(String::from).collect();
    lives.sort();
    crowd.members.remove(&2);
    crowd.stop(3);
    // A monitoring broker sealed the journal and crashed before recording that. An in-flight PUT
    // then landed after the seal.
    let (first, seal) =
        (journal(&crowd, &lives[1]).remove(0), journal(&crowd, &lives[2]).remove(1));
    let name = |number| format!("{}{number}", &first[..first.len() - 1]);
    for (number, like) in [(1, &seal), (2, &first)] {
        crowd.bucket.objects.insert(name(number), crowd.bucket.objects[like].clone());
    }
    crowd.pass_ms(60_000);
    assert_eq!(journal(&crowd, &lives[1]), [name(1), name(3)]);
}

#[test]
fn unreachable_broker_leads_nothing_until_it_is_reachable() {
    let mut crowd = Crowd::start(&[1, 2, 3]);
    crowd.create(3, &[]);
    let who = crowd.init("a");
    for to in ["t-0", "t-1", "t-2"] {
        crowd.write(to, Some("a"), who, 0).unwrap();
    }
    let node = crowd.coordinator("a");
    let alone = node % 3 + 1;
    crowd.alone = Some(alone);
    ended(crowd.ask(node, 5, end("a", who, COMMIT))).unwrap();
    crowd.pass_ms(NOTICED_MS);
    for to in ["t-0", "t-1", "t-2"] {
        assert_eq!(crowd.read(to, 0), [0], "the marker was written");
    }
    assert_eq!(crowd.member(alone).node.view().partitions().count(), 0);
    crowd.alone = None;
    crowd.pass_ms(20_000);
    assert_eq!(crowd.member(alone).node.view().partitions().count(), 2);
}

#[test]
fn last_surviving_broker_keeps_its_leadership() {
    let mut crowd = Crowd::start(&[1, 2, 3]);
    crowd.create(1, &[]);
    crowd.pass_ms(3_000);
    crowd.members.retain(|node, _| *node == 1);
    for offset in 0..100 {
        assert_eq!(crowd.put("t-0", 0, 1), offset);
        crowd.pass_ms(100);
    }
}

#[test]
fn stopping_broker_hands_over_1000_partitions_in_few_requests() {
    let mut crowd = Crowd::start(&[1]);
    crowd.create(1_000, &[]);
    let all = || (0..1_000).map(|at| format!("t-{at}"));
    all().for_each(|to| assert_eq!(crowd.put(&to, 0, 1), 0));
    crowd.join(2);
    crowd.asked.clear();
    crowd.stop(1);
    assert!(crowd.asked.len() < 300, "{}", crowd.asked.len());
    all().for_each(|to| assert_eq!(crowd.put(&to, 0, 1), 1));
}

#[test]
fn second_process_with_the_same_node_id_waits_for_the_first_to_fail() {
    let mut crowd = Crowd::start(&[1]);
    crowd.create(1, &[]);
    crowd.settings = |config| config.node_id = 1;
    crowd.begin(2);
    crowd.pass_ms(20_000);
    assert!(!crowd.member(2).ready);
    assert_eq!(crowd.put("t-0", 0, 1), 0);
    crowd.cut_off = Some(1);
    crowd.pass_ms(10_000);
    crowd.cut_off = None;
    crowd.pass_ms(20_000);
    assert_eq!([1, 2].map(|at| crowd.member(at).node.view().is_in_bucket()), [false, true]);
    assert_eq!(produced(crowd.ask(2, 12, crowd.record("t-0", 0, 1))), Ok(1));
}

#[test]
fn bucket_that_ignores_conditional_puts_is_rejected() {
    let mut crowd = Crowd::start(&[]);
    crowd.begin(1);
    for _ in 0..2 {
        let Some(ClusterOutput::Bucket { ticket, .. }) = crowd.member(1).wanted.pop() else {
            panic!("expected a bucket operation")
        };
        crowd.tell(1, ClusterInput::Bucket { ticket, result: Ok(BucketOutcome::Done) });
    }
    crowd.pass_ms(1_000);
    assert!(!crowd.member(1).ready && crowd.member(1).faults[0].contains("overwrote an existing"));
}

#[test]
fn bucket_with_foreign_objects_is_rejected() {
    let mut crowd = Crowd::start(&[]);
    crowd.bucket.objects.insert(format!("metadata/{:020}", 0), "a stranger's".into());
    crowd.begin(1);
    crowd.pass_ms(1_000);
    assert!(!crowd.member(1).ready && crowd.member(1).faults[0].contains("not a Verdict object"));
    assert_eq!(crowd.bucket.objects.len(), 1);
}

#[test]
fn startup_reads_few_objects_regardless_of_metadata_history() {
    let mut crowd = Crowd::start(&[1]);
    for number in 0..400 {
        crowd.ask(1, 7, create_topics(&format!("t{number}"), 1, &[]));
    }
    for (node, reads_max) in [(2, 60), (3, 400), (4, 60)] {
        // A broker that finds a bundle missing writes it.
        crowd.bucket.objects.retain(|key, _| node != 3 || *key != format!("volumes/{:020}", 1));
        crowd.asked.clear();
        crowd.join(node);
        assert_eq!(crowd.member(node).node.broker.meta.topic_count(), 400);
        assert!(crowd.count("get", "metadata/") < reads_max, "{}", crowd.count("get", "metadata/"));
    }
}

#[test]
fn broker_sealed_during_shutdown_keeps_no_timer_for_its_own_seal() {
    let mut crowd = Crowd::start(&[1, 2]);
    crowd.pass_ms(100);
    crowd.member(1).input(crate::io::Input::Stop);
    let Some(ClusterOutput::Bucket { ticket, .. }) = crowd.member(1).wanted.pop() else {
        panic!("expected the PUT of the broker's own seal");
    };
    crowd.pass_ms(NOTICED_MS + 2_000);
    crowd.tell(1, ClusterInput::Bucket { ticket, result: Err(crate::cluster::BucketSilent) });
    let before = crowd.now.at.after_ms(15);
    crowd.pass_ms(20);
    assert!(crowd.member(1).node.next_timeout().is_none_or(|at| at > before));
}
