//! Tests of the scheduler with a simulated journal, in which a write takes a fixed time plus a time
//! per byte.

use proptest::prelude::*;
use verdict_core::wire::{ProduceRequest, Request};

use super::*;

const LARGE: Weight = Weight::Large(256 << 10);

/// A request: its connection, sequence number and size class.
type Sent = (u64, usize, Weight);

struct Road {
    traffic: Traffic<Sent>,
    now: Timestamp,
    /// The fixed time of a write. Every 512 bytes add a microsecond.
    write_us: u64,
    load: Load,
    sent: usize,
    writing: Vec<Sent>,
    waiting: Vec<Sent>,
}

fn bytes(write: &[Sent]) -> u64 {
    write.iter().map(|sent| if let Weight::Large(bytes) = sent.2 { bytes } else { 100 }).sum()
}

impl Road {
    fn new(settings: &[(&str, &str)]) -> Self {
        let mut config = BrokerConfig::default();
        for (name, value) in settings {
            config.set(name, value).unwrap();
        }
        Self {
            traffic: Traffic::new(&config, Arc::default(), NonZeroUsize::new(2).unwrap()),
            now: Timestamp(1_000_000),
            write_us: 200,
            load: Load::default(),
            sent: 0,
            writing: Vec::new(),
            waiting: Vec::new(),
        }
    }

    /// Returns a harness in which small requests are expected, one large request is being written,
    /// and `waiting` more are queued.
    fn busy(settings: &[(&str, &str)], waiting: usize) -> Self {
        let mut road = Self::new(settings);
        road.send(2, Weight::Small);
        road.end_write();
        (0..=waiting).for_each(|_| road.send(1, LARGE));
        road
    }

    fn send(&mut self, conn: u64, weight: Weight) {
        self.sent += 1;
        let sent = (conn, self.sent, weight);
        self.waiting.extend(self.traffic.arrive(self.now, ConnId(conn), weight, sent));
        self.go_on();
    }

    fn moment(&self) -> Moment {
        let is_writing = !self.writing.is_empty();
        let small_waits = self.writing.iter().chain(&self.waiting).any(|sent| sent.2.is_small());
        Moment { now: self.now, load: Load { is_writing, ..self.load }, small_waits }
    }

    fn go_on(&mut self) {
        loop {
            if self.writing.is_empty() && !self.waiting.is_empty() {
                self.writing = std::mem::take(&mut self.waiting);
                self.traffic.writes(self.now, bytes(&self.writing));
            }
            let Some(sent) = self.traffic.next(self.moment()) else { return };
            self.waiting.push(sent);
        }
    }

    /// Completes the next write and returns its requests. Returns an empty list if no write starts.
    fn end_write(&mut self) -> Vec<Sent> {
        if let Some(at) = self.traffic.next_timeout().filter(|_| self.writing.is_empty()) {
            self.now = at;
            self.go_on();
        }
        if self.writing.is_empty() {
            return Vec::new();
        }
        self.now = self.now + self.write_us + bytes(&self.writing) / 512;
        self.traffic.written(self.now, self.moment().small_waits);
        self.go_on();
        self.traffic.departed();
        let written = std::mem::take(&mut self.writing);
        self.go_on();
        written
    }

    fn weights(&mut self) -> Vec<Weight> {
        self.end_write().into_iter().map(|sent| sent.2).collect()
    }
}

#[test]
fn small_request_waits_only_for_the_write_in_flight() {
    let mut road = Road::busy(&[], 9);
    road.send(2, Weight::Small);
    assert_eq!(
        [road.weights(), road.weights(), road.weights()],
        [[LARGE], [Weight::Small], [LARGE]]
    );
}

#[test]
fn large_requests_share_a_write_without_recent_small_requests() {
    let mut road = Road::busy(&[], 6);
    road.now = road.now.after_ms(1_000);
    road.end_write();
    assert_eq!(road.weights(), [LARGE; 6]);
}

#[test]
fn requests_keep_their_order_when_small_first_is_disabled() {
    let mut road = Road::busy(&[("verdict.small.first", "false")], 2);
    road.send(2, Weight::Small);
    road.end_write();
    assert_eq!(road.weights(), [LARGE, LARGE, Weight::Small]);
}

#[test]
fn large_requests_get_two_thirds_of_writes_under_contention() {
    let mut road = Road::busy(&[], 1_000);
    let with_large = (0..600).filter(|_| {
        road.send(2, Weight::Small);
        road.weights().contains(&LARGE)
    });
    assert!((390..=410).contains(&with_large.count()));
}

#[test]
fn large_requests_are_admitted_round_robin_by_connection() {
    let mut road = Road::busy(&[], 5);
    road.send(3, LARGE);
    assert_eq!([(); 4].map(|()| road.end_write()[0].0), [1, 1, 3, 1]);
}

#[test]
fn journal_stays_idle_for_the_next_transaction_step() {
    let mut road = Road::busy(&[], 9);
    road.send(2, Weight::Step);
    assert_eq!([road.weights(), road.weights()], [[LARGE], [Weight::Step]]);
    road.now = road.now + 300;
    road.send(2, Weight::Small);
    assert_eq!([road.weights(), road.weights()], [[Weight::Small], [LARGE]]);
}

#[test]
fn write_budget_grows_on_high_latency_disk() {
    let mut road = Road { write_us: 2_000, ..Road::new(&[]) };
    road.send(2, Weight::Small);
    (0..1_000).for_each(|_| road.send(1, LARGE));
    let sizes: Vec<usize> = (0..60).map(|_| road.end_write().len()).collect();
    // The disk writes 2 MB in twice its latency of 2 ms.
    assert_eq!((sizes[1], sizes[59]), (1, 7));
}

#[test]
fn large_requests_are_cpu_throttled_without_fsync() {
    let took_ms = |durability| {
        let mut road = Road::busy(&[("verdict.durability", durability)], 99);
        let began = road.now;
        while !road.end_write().is_empty() {}
        road.now.ms_since(began)
    };
    assert!((3 * took_ms("fsync") / 2..3 * took_ms("fsync")).contains(&took_ms("os")));
}

#[test]
fn full_journal_admits_only_small_requests() {
    let mut road = Road::new(&[]);
    road.load.is_full = true;
    road.send(1, LARGE);
    road.send(2, Weight::Small);
    assert_eq!([road.weights(), road.weights()], [vec![Weight::Small], vec![]]);
}

#[test]
fn lagging_disk_is_polled_until_it_catches_up() {
    let mut road = Road::busy(&[], 0);
    road.end_write();
    road.traffic.lights.set_behind(true);
    road.send(1, LARGE);
    assert_eq!(road.weights(), []);
    road.traffic.lights.set_behind(false);
    assert_eq!((road.weights(), road.traffic.next_timeout()), (vec![LARGE], None));
}

#[test]
fn memory_pressure_throttles_large_requests_without_stopping_them() {
    let mut road = Road::busy(&[], 99);
    road.load.is_crowded = true;
    // Each poll advances the time by a millisecond.
    let written: usize = (0..100).map(|_| road.end_write().len()).sum();
    assert!((4..=6).contains(&written), "{written}");
}

#[test]
fn admission_respects_the_journal_queue_capacity() {
    let mut road = Road::new(&[]);
    road.load.waiting_room_bytes = Some(1_000);
    (0..3).for_each(|_| road.send(1, LARGE));
    assert_eq!([road.weights(), road.weights()], [[LARGE]; 2]);
}

#[test]
fn requests_queued_behind_a_large_one_share_its_write() {
    let mut road = Road::busy(&[], 0);
    for (conn, weight) in [(3, LARGE), (1, LARGE), (3, Weight::Other), (3, Weight::Other)] {
        road.send(conn, weight);
    }
    road.end_write();
    assert_eq!(road.weights(), [LARGE, Weight::Other, Weight::Other]);
}

#[test]
fn closing_a_connection_releases_its_queued_requests() {
    let mut road = Road::busy(&[], 2);
    road.send(3, LARGE);
    assert_eq!(road.traffic.release(Some(ConnId(1))), [(1, 3, LARGE), (1, 4, LARGE)]);
    road.end_write();
    assert_eq!([road.end_write(), road.end_write()], [vec![(3, 5, LARGE)], vec![]]);
}

#[test]
fn small_batch_after_a_large_one_gets_no_priority() {
    let produce =
        ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 0, topics: vec![] };
    let (produce, mut scales) = (Request::Produce(produce), Scales::default());
    let mut weigh = |bytes| scales.weigh(&produce, bytes);
    assert_eq!([100, 256 << 10, 100].map(&mut weigh), [Weight::Small, LARGE, Weight::Other]);
    assert_eq!([100; 8].map(weigh)[7], Weight::Small);
}

proptest! {
    #[test]
    fn every_request_is_written_once_in_connection_order(
        durability in prop::sample::select(&["fsync", "os"][..]),
        steps in prop::collection::vec((0..4_u64, 0..6_usize), 0..200),
    ) {
        let weights = [Weight::Small, Weight::Step, Weight::Other, LARGE, Weight::Large(20 << 20)];
        let (mut road, mut written) = (Road::new(&[("verdict.durability", durability)]), Vec::new());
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
