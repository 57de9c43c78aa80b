//! Tests of the scheduler with a simulated journal, in which a write takes a fixed time plus a time
//! per byte.

use proptest::prelude::*;
use verdict_core::wire::{ProduceRequest, Request};

use super::*;

const LARGE: SizeClass = SizeClass::Large(256 << 10);

/// A request: its connection, sequence number and size class.
type SentRequest = (u64, usize, SizeClass);

struct SchedulerHarness {
    scheduler: RequestScheduler<SentRequest>,
    now: Timestamp,
    /// The fixed time of a write. Every 512 bytes add a microsecond.
    write_us: u64,
    load: StorePressure,
    sent: usize,
    writing: Vec<SentRequest>,
    waiting: Vec<SentRequest>,
}

fn bytes(write: &[SentRequest]) -> u64 {
    write.iter().map(|sent| if let SizeClass::Large(bytes) = sent.2 { bytes } else { 100 }).sum()
}

impl SchedulerHarness {
    fn new(properties: &[(&str, &str)]) -> Self {
        let mut config = BrokerConfig::default();
        for (name, value) in properties {
            config.set(name, value).unwrap();
        }
        Self {
            scheduler: RequestScheduler::new(
                &config,
                Arc::default(),
                NonZeroUsize::new(2).unwrap(),
            ),
            now: Timestamp(1_000_000),
            write_us: 200,
            load: StorePressure::default(),
            sent: 0,
            writing: Vec::new(),
            waiting: Vec::new(),
        }
    }

    /// Returns a harness in which small requests are expected, one large request is being written,
    /// and `waiting` more are queued.
    fn busy(properties: &[(&str, &str)], waiting: usize) -> Self {
        let mut harness = Self::new(properties);
        harness.send(2, SizeClass::Small);
        harness.end_write();
        (0..=waiting).for_each(|_| harness.send(1, LARGE));
        harness
    }

    fn send(&mut self, conn: u64, size_class: SizeClass) {
        self.sent += 1;
        let sent = (conn, self.sent, size_class);
        self.waiting.extend(self.scheduler.submit(self.now, ConnId(conn), size_class, sent));
        self.advance();
    }

    fn snapshot(&self) -> LoadSnapshot {
        let is_writing = !self.writing.is_empty();
        let small_pending = self.writing.iter().chain(&self.waiting).any(|sent| sent.2.is_small());
        LoadSnapshot {
            now: self.now,
            load: StorePressure { is_writing, ..self.load },
            small_pending,
        }
    }

    fn advance(&mut self) {
        loop {
            if self.writing.is_empty() && !self.waiting.is_empty() {
                self.writing = std::mem::take(&mut self.waiting);
                self.scheduler.on_write_started(self.now, bytes(&self.writing));
            }
            let Some(sent) = self.scheduler.next(self.snapshot()) else { return };
            self.waiting.push(sent);
        }
    }

    /// Completes the next write and returns its requests. Returns an empty list if no write starts.
    fn end_write(&mut self) -> Vec<SentRequest> {
        if let Some(at) = self.scheduler.next_timeout().filter(|_| self.writing.is_empty()) {
            self.now = at;
            self.advance();
        }
        if self.writing.is_empty() {
            return Vec::new();
        }
        self.now = self.now + self.write_us + bytes(&self.writing) / 512;
        self.scheduler.on_write_completed(self.now, self.snapshot().small_pending);
        self.advance();
        self.scheduler.close_admission();
        let written = std::mem::take(&mut self.writing);
        self.advance();
        written
    }

    fn next_write_classes(&mut self) -> Vec<SizeClass> {
        self.end_write().into_iter().map(|sent| sent.2).collect()
    }
}

#[test]
fn small_request_waits_only_for_the_write_in_flight() {
    let mut harness = SchedulerHarness::busy(&[], 9);
    harness.send(2, SizeClass::Small);
    assert_eq!(
        [harness.next_write_classes(), harness.next_write_classes(), harness.next_write_classes()],
        [[LARGE], [SizeClass::Small], [LARGE]]
    );
}

#[test]
fn large_requests_share_a_write_without_recent_small_requests() {
    let mut harness = SchedulerHarness::busy(&[], 6);
    harness.now = harness.now.after_ms(1_000);
    harness.end_write();
    assert_eq!(harness.next_write_classes(), [LARGE; 6]);
}

#[test]
fn requests_keep_their_order_when_small_first_is_disabled() {
    let mut harness = SchedulerHarness::busy(&[("verdict.small.first", "false")], 2);
    harness.send(2, SizeClass::Small);
    harness.end_write();
    assert_eq!(harness.next_write_classes(), [LARGE, LARGE, SizeClass::Small]);
}

#[test]
fn large_requests_get_two_thirds_of_writes_under_contention() {
    let mut harness = SchedulerHarness::busy(&[], 1_000);
    let with_large = (0..600).filter(|_| {
        harness.send(2, SizeClass::Small);
        harness.next_write_classes().contains(&LARGE)
    });
    assert!((390..=410).contains(&with_large.count()));
}

#[test]
fn large_requests_are_admitted_round_robin_by_connection() {
    let mut harness = SchedulerHarness::busy(&[], 5);
    harness.send(3, LARGE);
    assert_eq!([(); 4].map(|()| harness.end_write()[0].0), [1, 1, 3, 1]);
}

#[test]
fn journal_stays_idle_for_the_next_transaction_step() {
    let mut harness = SchedulerHarness::busy(&[], 9);
    harness.send(2, SizeClass::TxnStep);
    assert_eq!(
        [harness.next_write_classes(), harness.next_write_classes()],
        [[LARGE], [SizeClass::TxnStep]]
    );
    harness.now = harness.now + 300;
    harness.send(2, SizeClass::Small);
    assert_eq!(
        [harness.next_write_classes(), harness.next_write_classes()],
        [[SizeClass::Small], [LARGE]]
    );
}

#[test]
fn write_budget_grows_on_high_latency_disk() {
    let mut harness = SchedulerHarness { write_us: 2_000, ..SchedulerHarness::new(&[]) };
    harness.send(2, SizeClass::Small);
    (0..1_000).for_each(|_| harness.send(1, LARGE));
    let sizes: Vec<usize> = (0..60).map(|_| harness.end_write().len()).collect();
    // The disk writes 2 MB in twice its latency of 2 ms.
    assert_eq!((sizes[1], sizes[59]), (1, 7));
}

#[test]
fn large_requests_are_cpu_throttled_without_fsync() {
    let took_ms = |durability| {
        let mut harness = SchedulerHarness::busy(&[("verdict.durability", durability)], 99);
        let start = harness.now;
        while !harness.end_write().is_empty() {}
        harness.now.ms_since(start)
    };
    assert!((3 * took_ms("fsync") / 2..3 * took_ms("fsync")).contains(&took_ms("os")));
}

#[test]
fn full_journal_admits_only_small_requests() {
    let mut harness = SchedulerHarness::new(&[]);
    harness.load.is_full = true;
    harness.send(1, LARGE);
    harness.send(2, SizeClass::Small);
    assert_eq!(
        [harness.next_write_classes(), harness.next_write_classes()],
        [vec![SizeClass::Small], vec![]]
    );
}

#[test]
fn lagging_disk_is_polled_until_it_catches_up() {
    let mut harness = SchedulerHarness::busy(&[], 0);
    harness.end_write();
    harness.scheduler.io_hints.set_behind(true);
    harness.send(1, LARGE);
    assert_eq!(harness.next_write_classes(), []);
    harness.scheduler.io_hints.set_behind(false);
    assert_eq!(
        (harness.next_write_classes(), harness.scheduler.next_timeout()),
        (vec![LARGE], None)
    );
}

#[test]
fn memory_pressure_throttles_large_requests_without_stopping_them() {
    let mut harness = SchedulerHarness::busy(&[], 99);
    harness.load.is_crowded = true;
    // Each poll advances the time by a millisecond.
    let written: usize = (0..100).map(|_| harness.end_write().len()).sum();
    assert!((4..=6).contains(&written), "{written}");
}

#[test]
fn admission_respects_the_journal_queue_capacity() {
    let mut harness = SchedulerHarness::new(&[]);
    harness.load.waiting_room_bytes = Some(1_000);
    (0..3).for_each(|_| harness.send(1, LARGE));
    assert_eq!([harness.next_write_classes(), harness.next_write_classes()], [[LARGE]; 2]);
}

#[test]
fn requests_queued_behind_a_large_one_share_its_write() {
    let mut harness = SchedulerHarness::busy(&[], 0);
    for (conn, size_class) in [(3, LARGE), (1, LARGE), (3, SizeClass::Other), (3, SizeClass::Other)]
    {
        harness.send(conn, size_class);
    }
    harness.end_write();
    assert_eq!(harness.next_write_classes(), [LARGE, SizeClass::Other, SizeClass::Other]);
}

#[test]
fn closing_a_connection_releases_its_queued_requests() {
    let mut harness = SchedulerHarness::busy(&[], 2);
    harness.send(3, LARGE);
    assert_eq!(harness.scheduler.release(Some(ConnId(1))), [(1, 3, LARGE), (1, 4, LARGE)]);
    harness.end_write();
    assert_eq!([harness.end_write(), harness.end_write()], [vec![(3, 5, LARGE)], vec![]]);
}

#[test]
fn small_batch_after_a_large_one_gets_no_priority() {
    let produce =
        ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 0, topics: vec![] };
    let (produce, mut classifier) = (Request::Produce(produce), SizeClassifier::default());
    let mut classify = |bytes| classifier.classify(&produce, bytes);
    assert_eq!(
        [100, 256 << 10, 100].map(&mut classify),
        [SizeClass::Small, LARGE, SizeClass::Other]
    );
    assert_eq!([100; 8].map(classify)[7], SizeClass::Small);
}

proptest! {
    #[test]
    fn every_request_is_written_once_in_connection_order(
        durability in prop::sample::select(&["fsync", "os"][..]),
        steps in prop::collection::vec((0..4_u64, 0..6_usize), 0..200),
    ) {
        let weights = [SizeClass::Small, SizeClass::TxnStep, SizeClass::Other, LARGE, SizeClass::Large(20 << 20)];
        let (mut road, mut written) = (SchedulerHarness::new(&[("verdict.durability", durability)]), Vec::new());
        for (conn, kind) in steps {
            match weights.get(kind) {
                Some(weight) => road.send(conn, *weight),
                None => written.extend(road.end_write()),
            }
        }
        (0..road.sent).for_each(|_| written.extend(road.end_write()));
        prop_assert_eq!(written.len(), road.sent);
        written.sort_by_key(|sent| sent.0);
        prop_assert!(written.is_sorted_by(|one, next| (one.0, one.1) < (next.0, next.1)));
    }
}
