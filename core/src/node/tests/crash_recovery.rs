//! Tests recovery from crashes and disk failures.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::looks::UNCOMMITTED;
use super::verbs::{COMMIT, LONG_MS, TV2, Who, batch, init, inited, produce, produced};
use crate::io::FileError;
use crate::node::testing::{Bench, Failing};

#[test]
fn retry_of_a_torn_batch_is_appended_not_deduplicated() {
    for checkpoint in [false, true] {
        for torn in [0, 1, 40, 100, 150] {
            let mut bench = Bench::open();
            bench.topic("t", 1);
            let p = bench.idempotent();
            bench.write("t-0", p, 0, 3).unwrap();
            bench.write("t-0", p, 3, 3).unwrap();
            if checkpoint {
                bench.pass_ms(70_000);
            }
            bench.files.hold_after(0);
            let id = bench.send(12, produce(12, None, "t-0", batch(p, 6, 3, false)));
            assert!(bench.take(id).is_none());
            if checkpoint {
                bench.pass_ms(70_000);
                assert!(
                    bench.take(id).is_none(),
                    "the request timeout does not apply to the disk write"
                );
            }
            bench.files.tear(torn);
            let mut bench = bench.crash();
            assert!(bench.ready, "{:?}", bench.faults);
            assert_eq!(bench.ends("t-0"), (6, 6), "torn after {torn}");
            assert_eq!(bench.write("t-0", p, 6, 3), Ok(6));
            assert_eq!(bench.write("t-0", p, 3, 3), Ok(3));
            assert_eq!(bench.write("t-0", p, 6, 3), Ok(6));
            assert_eq!(bench.ends("t-0"), (9, 9));
        }
    }
}

#[test]
fn retry_of_a_failed_batch_is_appended_not_deduplicated() {
    for later in [1, 2] {
        let mut bench = Bench::open();
        bench.topic("t", 1);
        let p = bench.idempotent();
        let q = bench.idempotent();
        bench.write("t-0", p, 0, 3).unwrap();
        bench.files.fail(Failing::Journal, FileError::NoSpace, None);
        // With several batches in flight, all those after the failed one fail too.
        let requests = (0..later)
            .map(|i| (12, produce(12, None, "t-0", batch(p, 3 + 3 * i, 3, false))))
            .chain([(12, produce(12, None, "t-0", batch(q, 0, 1, false)))])
            .collect();
        for id in bench.send_at_once(requests) {
            assert_eq!(produced(bench.await_answer(id)), Err(56));
        }
        assert_eq!(bench.ends("t-0"), (3, 3));
        bench.files.mend();
        assert_eq!(bench.write("t-0", p, 3, 3), Ok(3));
        assert_eq!(bench.write("t-0", p, 3, 3), Ok(3));
        assert_eq!(bench.write("t-0", q, 0, 1), Ok(6));
        let mut bench = bench.crash();
        assert_eq!(bench.write("t-0", p, 3, 3), Ok(3));
        assert_eq!(bench.ends("t-0"), (7, 7));
        assert_eq!(bench.fetch(UNCOMMITTED, "t-0", 0).records, (0..7).collect::<Vec<i64>>());
    }
}

#[test]
fn acknowledged_writes_survive_a_crash_at_any_point() {
    let script = |bench: &mut Bench| {
        let mut acknowledged = Vec::new();
        let p = Who(1, 0);
        for i in 0..6 {
            let id = bench.send(12, produce(12, None, "t-0", batch(p, i, 1, false)));
            if let Some(answer) = bench.take(id) {
                acknowledged.push(produced(answer).unwrap());
            }
            if i == 2 {
                bench.pass_ms(70_000);
            }
        }
        acknowledged
    };
    let mut whole = Bench::open();
    whole.topic("t", 1);
    let before = whole.files.changes;
    let start = whole.clone();
    assert_eq!(script(&mut whole).len(), 6);
    for point in 0..=whole.files.changes - before {
        let mut bench = start.clone();
        bench.files.hold_after(point);
        let acknowledged = i64::try_from(script(&mut bench).len()).unwrap();
        for again in [None, Some(0), Some(3), Some(7)] {
            let bench = bench.clone();
            let mut bench = match again {
                None => bench.crash(),
                Some(changes) => bench.crash_twice(changes),
            };
            assert!(bench.ready, "{point} {again:?} {:?}", bench.faults);
            let (_, end) = bench.ends("t-0");
            assert!(end >= acknowledged, "{point}: {acknowledged} acknowledged, {end} kept");
            for i in 0..6 {
                let at = bench.write("t-0", Who(1, 0), i, 1);
                let forgotten = i64::from(i) < end - 5;
                let wanted = if forgotten { Err(45) } else { Ok(i64::from(i)) };
                assert_eq!(at, wanted, "{point} {again:?}");
            }
            assert_eq!(bench.ends("t-0"), (6, 6));
        }
    }
}

#[test]
fn producer_ids_are_never_reused() {
    let mut seen = BTreeSet::new();
    let mut bench = Bench::open();
    for life in 0..3 {
        for i in 0..2_500 {
            let id = (i % 10 == 0).then(|| super::verbs::name("x", life * 2_500 + i));
            let request = init(id.as_deref(), LONG_MS, Who::NOBODY);
            let who = inited(bench.ask(5, request)).unwrap();
            assert!(who.0 >= 0 && seen.insert(who.0), "{who:?}");
        }
        bench = bench.crash();
    }
    bench.topic("t", 1);
    let last = Who(*seen.last().unwrap(), 0);
    assert_eq!(bench.write("t-0", last, 0, 3), Ok(0));
}

#[test]
fn crash_during_producer_id_block_reservation_does_not_reuse_ids() {
    let mut start = Bench::open();
    let mut given = BTreeSet::new();
    for _ in 0..890 {
        assert!(given.insert(start.idempotent().0));
    }
    for point in 0..4 {
        let mut bench = start.clone();
        let mut seen = given.clone();
        bench.files.hold_after(point);
        let mut waiting = 0;
        for _ in 0..200 {
            let id = bench.send(5, init(None, LONG_MS, Who::NOBODY));
            match bench.take(id).map(inited) {
                Some(Ok(who)) => assert!(seen.insert(who.0)),
                Some(Err(code)) => assert_eq!(code, 14, "expected COORDINATOR_LOAD_IN_PROGRESS"),
                None => waiting += 1,
            }
        }
        assert_eq!(waiting, 0, "allocating an id does not wait for a write");
        for _ in 0..3 {
            bench = bench.crash();
            for _ in 0..3 {
                let who = bench.idempotent();
                assert!(seen.insert(who.0), "{who:?} after a crash at {point}");
            }
        }
    }
}

#[test]
fn producer_id_allocation_resumes_after_a_failed_block_reservation() {
    let mut bench = Bench::open();
    let mut seen = BTreeSet::new();
    bench.files.fail(Failing::Journal, FileError::NoSpace, None);
    let mut refused = 0;
    for _ in 0..2_200 {
        match inited(bench.ask(5, init(None, LONG_MS, Who::NOBODY))) {
            Ok(who) => assert!(seen.insert(who.0)),
            Err(code) => {
                assert_eq!(code, 14);
                refused += 1;
            }
        }
    }
    assert!(refused > 0);
    bench.files.mend();
    let mut given = 0;
    for _ in 0..10 {
        if let Ok(who) = inited(bench.ask(5, init(None, LONG_MS, Who::NOBODY))) {
            assert!(seen.insert(who.0));
            given += 1;
        }
    }
    assert!(given >= 9, "{given}");
}

#[test]
fn requests_fail_on_a_full_disk_and_succeed_once_space_is_freed() {
    for checkpoint in [false, true] {
        let mut bench = Bench::open();
        bench.topic("t", 1);
        let p = bench.init("a").unwrap();
        assert_eq!(bench.write_as(TV2, "a", "t-0", p, 0, 1), Ok(0));
        bench.files.fail(Failing::Journal, FileError::NoSpace, None);
        if checkpoint {
            bench.files.fail(Failing::Data, FileError::NoSpace, None);
            bench.pass_ms(200_000);
            bench.files.fail(Failing::Journal, FileError::NoSpace, None);
        }
        let plain = produce(9, None, "t-0", batch(Who::NOBODY, -1, 1, false));
        assert_eq!(produced(bench.ask(9, plain)), Err(56));
        assert!(bench.delete_records("t-0", 0).is_err());
        assert_ne!(bench.delete_topic("t"), 0);
        assert!(bench.init("new").is_err());
        assert_eq!(bench.fetch(UNCOMMITTED, "t-0", 0).records, [0]);
        bench.files.mend();
        bench.pass_ms(5_000);
        let plain = produce(9, None, "t-0", batch(Who::NOBODY, -1, 1, false));
        let plain = produced(bench.ask(9, plain));
        assert!(plain.is_ok(), "{plain:?} checkpoint {checkpoint} {:?}", bench.faults);
        bench.topic("more", 1);
        assert_eq!(bench.plain("more-0", 1), 0);
        assert!(bench.init("new").is_ok());
        assert_eq!(bench.faults, [""; 0], "checkpoint {checkpoint}");
        let mut bench = bench.restart();
        assert_eq!(bench.ends("t-0").1, bench.fetch(UNCOMMITTED, "t-0", 0).high_watermark);
    }
}

#[test]
fn read_error_is_not_fatal() {
    let mut bench = Bench::open_with(|config| config.verdict_cache_bytes = 0);
    bench.topic("t", 1);
    bench.plain("t-0", 3);
    bench.pass_ms(70_000);
    let mut bench = bench.restart();
    bench.files.fail(Failing::Reads, FileError::Io, None);
    let seen = bench.fetch(UNCOMMITTED, "t-0", 0);
    assert!(seen.code == 56 || seen.records.len() == 3, "{seen:?}");
    bench.files.mend();
    assert_eq!(bench.fetch(UNCOMMITTED, "t-0", 0).records, [0, 1, 2]);
}

#[test]
fn write_error_is_not_fatal_without_fsync() {
    let mut bench = Bench::open_with(|config| {
        config.verdict_durability = crate::config::Durability::Os;
    });
    bench.topic("t", 1);
    let p = bench.init("a").unwrap();
    bench.files.fail(Failing::Journal, FileError::Io, Some(1));
    assert!(bench.write_as(TV2, "a", "t-0", p, 0, 1).is_err());
    bench.files.mend();
    assert_eq!(bench.write_as(TV2, "a", "t-0", p, 0, 1), Ok(0));
    assert_eq!(bench.end(5, "a", p, COMMIT), Ok(p.next_epoch()));
    assert_eq!(bench.visible("t-0"), [0]);
}

#[test]
fn journal_reuse_loses_no_data() {
    let mut bench = Bench::open();
    bench.topic("t", 1);
    let p = bench.idempotent();
    let mut sequence = 0;
    for round in 0..12 {
        for _ in 0..40 {
            let at = bench.write("t-0", p, sequence, 50).unwrap();
            assert_eq!(at, i64::from(sequence));
            sequence += 50;
        }
        bench = if round % 3 == 0 { bench.restart() } else { bench.crash() };
        assert!(bench.ready);
        assert_eq!(bench.write("t-0", p, sequence - 50, 50), Ok(i64::from(sequence) - 50));
    }
    assert_eq!(bench.ends("t-0"), (i64::from(sequence), i64::from(sequence)));
}

#[test]
fn failed_checkpoint_fsync_is_fatal_and_loses_no_data() {
    for error in [FileError::Io, FileError::NoSpace] {
        let mut bench = Bench::open();
        bench.topic("t", 1);
        let p = bench.idempotent();
        bench.write("t-0", p, 0, 3).unwrap();
        bench.files.fail(Failing::Syncs, error, Some(1));
        bench.pass_ms(70_000);
        bench.files.mend();
        assert!(!bench.faults.is_empty());
        assert_eq!(bench.write("t-0", p, 3, 1), Err(56));
        assert_eq!(bench.fetch(UNCOMMITTED, "t-0", 0).records, [0, 1, 2]);
        let mut bench = bench.crash();
        assert_eq!(bench.write("t-0", p, 3, 1), Ok(3));
        assert_eq!(bench.fetch(UNCOMMITTED, "t-0", 0).records, [0, 1, 2, 3]);
    }
}
