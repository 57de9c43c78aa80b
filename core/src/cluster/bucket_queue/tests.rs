use alloc::format;
use alloc::vec;

use bytes::Bytes;

use super::*;
use crate::cluster::{BucketOutcome, Incarnation, UnknownOutcome, keys};

const MIB: u32 = 1 << 20;
const VERSION: ObjectVersion = ObjectVersion { size: 6, tag: 1 };
const DONE: BucketResult = Ok(BucketOutcome::Done);
const EXISTS: BucketResult = Ok(BucketOutcome::Exists);
const END_OF_DATA: BucketResult = Ok(BucketOutcome::Bytes(Bytes::new()));

/// A queue with the default lease of 6 s, and a record of its actions.
struct Driver {
    queue: BucketQueue,
    now: Timestamp,
    last_ticket: u64,
    sent: Vec<(BucketTicket, BucketOp, RequestCause)>,
    cancelled: Vec<BucketTicket>,
    results: Vec<BucketResult>,
}

impl Driver {
    fn new() -> Self {
        Self {
            queue: BucketQueue::new(&BrokerConfig::default()),
            now: Timestamp(0),
            last_ticket: 0,
            sent: Vec::new(),
            cancelled: Vec::new(),
            results: Vec::new(),
        }
    }

    /// Returns a driver that has seen journal writes of 30 ms.
    fn warm() -> Self {
        let mut driver = Self::new();
        (0..32).for_each(|_| driver.write_journal(30));
        driver.sent.clear();
        driver.results.clear();
        driver
    }

    fn drain(&mut self) {
        while let Some(action) = self.queue.poll(self.now) {
            match action {
                BucketAction::Send { request, op, cause } => self.sent.push((request, op, cause)),
                BucketAction::Cancel { request, .. } => self.cancelled.push(request),
                BucketAction::Complete { result, .. } => self.results.push(result),
            }
        }
    }

    fn last_request(&self) -> BucketTicket {
        self.sent.last().unwrap().0
    }

    fn push(&mut self, op: BucketOp) -> BucketTicket {
        self.last_ticket += 1;
        self.queue.push(self.now, BucketTicket(self.last_ticket), op);
        self.drain();
        self.last_request()
    }

    fn wait(&mut self, ms: u64) {
        let until = self.now.after_ms(ms);
        while let Some(at) = self.queue.next_timeout().filter(|at| *at <= until) {
            self.now = self.now.max(at);
            self.queue.handle_timeout(self.now);
            self.drain();
        }
        self.now = until;
    }

    /// Waits until an operation completes, and returns the time that has passed.
    fn wait_for_result(&mut self) -> u64 {
        let (start, count) = (self.now, self.results.len());
        while self.results.len() == count {
            self.wait(10);
        }
        self.now.ms_since(start)
    }

    fn data(&mut self, request: BucketTicket, version: ObjectVersion, bytes: &'static str) {
        self.queue.on_data(self.now, request, version, bytes.into());
        self.drain();
    }

    fn respond(&mut self, request: BucketTicket, result: BucketResult) {
        self.queue.on_result(self.now, request, result);
        self.drain();
    }

    fn write_journal(&mut self, latency_ms: u64) {
        let request = self.push(journal_put(100));
        self.wait(latency_ms);
        self.respond(request, DONE);
    }

    fn count(&self, wanted: RequestCause) -> usize {
        self.sent.iter().filter(|(.., cause)| *cause == wanted).count()
    }

    /// Keeps the downloads busy for some rounds. `round_ms` maps the number of downloads in flight
    /// to their duration, and `journal_ms` to that of a journal write.
    fn download(&mut self, round_ms: impl Fn(u64) -> u64, journal_ms: impl Fn(u64) -> u64) {
        for _ in 0..5_000 {
            self.push(block());
        }
        for _ in 0..80 {
            let sent = core::mem::take(&mut self.sent);
            let reads: Vec<_> = sent.iter().filter(|(_, op, _)| op.name() == "read").collect();
            reads.iter().for_each(|(request, ..)| self.data(*request, VERSION, "abcdef"));
            let (count, start) = (reads.len() as u64, self.now);
            (0..2).for_each(|_| self.write_journal(journal_ms(count)));
            self.now = start.after_ms(round_ms(count)).max(self.now);
            reads.iter().for_each(|(request, ..)| self.respond(*request, END_OF_DATA));
        }
    }
}

fn put(key: String, bytes: u32) -> BucketOp {
    BucketOp::Create { key, data: vec![vec![0; bytes as usize].into()] }
}

fn journal_put(bytes: u32) -> BucketOp {
    put(keys::journal(Incarnation(1), 0), bytes)
}

fn block() -> BucketOp {
    BucketOp::Read { key: "segments/a".into(), position: 0, length: MIB }
}

fn get() -> BucketOp {
    BucketOp::Get { key: "a".into() }
}

#[test]
fn read_that_makes_progress_does_not_time_out() {
    let mut driver = Driver::new();
    let request = driver.push(block());
    for part in ["a", "b", "c", "d", "e", "f"] {
        driver.wait(1_400);
        driver.data(request, VERSION, part);
    }
    driver.respond(request, END_OF_DATA);
    assert_eq!(driver.results, [Ok(BucketOutcome::Bytes("abcdef".into()))]);
    assert_eq!(driver.sent.len(), 1);
}

#[test]
fn stalled_read_resumes_where_it_stopped() {
    let ranged = BucketOp::Read { key: "a".into(), position: 1, length: 4 };
    for (op, position, rest) in [(get(), 2, "cdef"), (ranged, 3, "cd")] {
        let mut driver = Driver::new();
        let first = driver.push(op);
        driver.data(first, VERSION, "ab");
        driver.wait(2_000);
        let (second, op, _) = driver.sent[1].clone();
        assert_eq!(op, BucketOp::Read { key: "a".into(), position, length: rest.len() as u32 });
        driver.data(first, VERSION, "late");
        driver.data(second, VERSION, rest);
        driver.respond(second, END_OF_DATA);
        assert_eq!(driver.results, [Ok(BucketOutcome::Bytes(format!("ab{rest}").into()))]);
    }
}

#[test]
fn resumed_read_of_a_replaced_object_fails() {
    let mut driver = Driver::new();
    let first = driver.push(get());
    driver.data(first, VERSION, "ab");
    driver.respond(first, Err(UnknownOutcome));
    driver.wait(0);
    driver.data(driver.last_request(), ObjectVersion { tag: 2, ..VERSION }, "CDEF");
    assert_eq!(driver.results, [Err(UnknownOutcome)]);
}

#[test]
fn read_that_always_ends_early_fails() {
    let mut driver = Driver::new();
    let first = driver.push(get());
    driver.data(first, VERSION, "ab");
    for _ in 0..5 {
        driver.respond(driver.last_request(), END_OF_DATA);
        driver.wait(1_000);
    }
    assert_eq!(driver.results, [Err(UnknownOutcome)]);
}

#[test]
fn retry_after_a_timeout_waits_longer() {
    let mut driver = Driver::new();
    let waits = [(); 4].map(|()| {
        driver.push(get());
        driver.wait_for_result()
    });
    assert_eq!(waits, [2_000, 4_000, 8_000, 8_000]);
}

#[test]
fn list_that_takes_a_minute_completes_and_then_keeps_its_timeout() {
    let mut driver = Driver::new();
    let attempt = |driver: &mut Driver| {
        let request = driver.push(BucketOp::List { folder: "lives/00-1".into() });
        driver.wait(60_000);
        driver.respond(request, Ok(BucketOutcome::Keys(Vec::new())));
        driver.results.pop().unwrap().is_ok()
    };
    let results = [(); 7].map(|()| attempt(&mut driver));
    assert_eq!(results, [false, false, false, false, false, true, true]);
}

#[test]
fn outage_does_not_give_a_list_a_long_timeout() {
    let mut driver = Driver::new();
    let request = driver.push(journal_put(100));
    driver.respond(request, Err(UnknownOutcome));
    let waits = [(); 4].map(|()| {
        driver.push(BucketOp::List { folder: "lives/00-1".into() });
        driver.wait_for_result()
    });
    assert_eq!(waits, [2_000, 4_000, 8_000, 8_000]);
}

#[test]
fn put_timeout_allows_for_concurrent_puts_and_its_hedge() {
    let mut driver = Driver::new();
    for name in ["segments/a", "segments/b"] {
        driver.push(put(name.into(), MIB));
    }
    assert_eq!([(); 2].map(|()| driver.wait_for_result()), [10_000, 4_000]);
}

#[test]
fn slow_put_is_hedged_after_twice_the_usual_latency() {
    let mut driver = Driver::warm();
    let first = driver.push(journal_put(100));
    driver.wait(59);
    assert_eq!(driver.count(RequestCause::Hedge), 0);
    driver.wait(1);
    driver.respond(driver.sent[1].0, DONE);
    assert_eq!((driver.results, driver.cancelled), (vec![DONE], vec![first]));
}

#[test]
fn large_journal_put_is_hedged_within_a_quarter_of_the_lease() {
    let mut driver = Driver::warm();
    driver.push(journal_put(32 * MIB));
    driver.wait(1_500);
    assert_eq!(driver.count(RequestCause::Hedge), 1);
}

#[test]
fn rejected_hedge_does_not_cancel_the_first_put() {
    for rejection in [EXISTS, Err(UnknownOutcome)] {
        let mut driver = Driver::warm();
        let first = driver.push(journal_put(100));
        driver.wait(60);
        driver.respond(driver.last_request(), rejection);
        driver.wait(50);
        driver.respond(first, DONE);
        assert_eq!(driver.results, [DONE]);
    }
}

#[test]
fn hedge_that_finds_an_object_is_not_a_success() {
    let mut driver = Driver::warm();
    driver.push(journal_put(100));
    driver.wait(60);
    driver.respond(driver.last_request(), EXISTS);
    assert_eq!(driver.wait_for_result(), 60);
    assert_eq!(driver.results, [EXISTS]);
}

#[test]
fn hung_put_whose_hedge_fails_is_abandoned_within_half_the_lease() {
    let mut driver = Driver::warm();
    driver.push(journal_put(32 * MIB));
    driver.wait(1_500);
    driver.respond(driver.last_request(), Err(UnknownOutcome));
    assert_eq!(driver.wait_for_result(), 1_500);
}

/// Returns a driver whose journal writes have used all the credit that they may.
fn out_of_hedges() -> Driver {
    let mut driver = Driver::warm();
    let requests: Vec<_> = (0..60).map(|_| driver.push(journal_put(100))).collect();
    driver.wait(61);
    requests.into_iter().for_each(|request| driver.respond(request, Err(UnknownOutcome)));
    driver
}

#[test]
fn hedges_are_limited_by_the_budget() {
    assert_eq!(out_of_hedges().count(RequestCause::Hedge), 6);
}

#[test]
fn overdue_put_is_hedged_from_the_reserve() {
    let mut driver = out_of_hedges();
    for (request, ..) in core::mem::take(&mut driver.sent) {
        driver.respond(request, Err(UnknownOutcome));
    }
    driver.push(journal_put(100));
    driver.wait(1_499);
    assert_eq!(driver.count(RequestCause::Hedge), 0);
    driver.wait(1);
    assert_eq!(driver.count(RequestCause::Hedge), 1);
}

#[test]
fn probe_is_not_hedged() {
    let mut driver = Driver::warm();
    driver.push(put(keys::probe(1), 0));
    driver.wait_for_result();
    assert_eq!(driver.sent.len(), 1);
}

#[test]
fn hedged_read_takes_its_data_from_one_request() {
    let mut driver = Driver::new();
    let first = driver.push(get());
    driver.wait(1_500);
    let second = driver.last_request();
    driver.data(second, VERSION, "abc");
    driver.data(first, VERSION, "abc");
    driver.respond(second, Ok(BucketOutcome::Bytes("def".into())));
    assert_eq!(driver.results, [Ok(BucketOutcome::Bytes("abcdef".into()))]);
}

#[test]
fn urgent_operations_do_not_wait_for_transfers() {
    let mut driver = Driver::new();
    for _ in 0..200 {
        driver.push(block());
        driver.push(put("segments/a".into(), MIB / 2));
        driver.push(BucketOp::Delete { key: "segments/a".into() });
    }
    let heartbeat = BucketOp::look_for(keys::journal(Incarnation(2), 0));
    for op in [journal_put(MIB), put(keys::metadata(1), 1), get(), heartbeat] {
        driver.push(op.clone());
        assert!(driver.sent.last().unwrap().1 == op, "{} has to wait", op.key());
    }
}

#[test]
fn small_read_overtakes_waiting_blocks() {
    let mut driver = Driver::new();
    for _ in 0..20 {
        driver.push(block());
    }
    let small = BucketOp::Read { key: "segments/b".into(), position: 0, length: 100 };
    driver.push(small.clone());
    driver.respond(driver.sent[0].0, Ok(BucketOutcome::Absent));
    assert_eq!(driver.sent[4].1, small);
}

#[test]
fn read_concurrency_grows_while_reads_stay_fast() {
    let mut driver = Driver::warm();
    driver.download(|_| 400, |_| 30);
    assert_eq!(driver.queue.read_concurrency(), 64);
}

#[test]
fn read_concurrency_stays_low_on_a_narrow_link() {
    let mut driver = Driver::warm();
    driver.download(|reads| reads * 80, |_| 30);
    assert!(driver.queue.read_concurrency() <= 9, "{}", driver.queue.read_concurrency());
}

#[test]
fn read_concurrency_stays_low_if_reads_delay_the_journal() {
    let mut driver = Driver::warm();
    driver.download(|_| 100, |reads| 22 + reads * 2);
    assert!(driver.queue.read_concurrency() <= 9, "{}", driver.queue.read_concurrency());
}
