//! Sends large requests of every API to a broker with much stored state, and compares the memory that
//! each takes with what the server charges for it.

mod generator;
mod large_deployment;
#[path = "../support/mod.rs"]
mod support;

use bytes::BytesMut;
use generator::{ELEMENTS, Known, Shape};
use support::{FETCH, PRODUCE, TestDriver, TestProducer, assert_produced, fetch, produce};
use verdict_core::access::Principal;
use verdict_core::in_memory::InMemoryDriver;
use verdict_core::in_memory::requests::find_coordinator;
use verdict_core::io::{ConnId, Input};
use verdict_core::wire::{APIS, ApiRange, CheckedRequest, DecodeLimits, encode_response};

/// The memory that a step of the node can take, whatever the request is.
const FIXED_BYTES: u64 = 64 << 10;
/// The memory of a decoded request without any element.
const DECODED_BYTES: u64 = 1 << 10;
/// The memory for the work on stored state that a small request can start, such as the markers of a
/// transaction. It is taken for one step of the node at a time.
const STATE_WORK_BYTES: u64 = 1 << 20;
/// The memory for compiling a pattern, which also takes one step.
const PATTERN_BYTES: u64 = 4 << 20;
/// The memory of a response that describes all the stored state a few times.
const STATE_BYTES: u64 = 4 << 20;
/// The number of repeated entries that a broker describes again.
const REPEATS_MAX: u64 = 8;
const SUPER_USER: u64 = 1;
const USER_WITHOUT_ACLS: u64 = 2;

fn api(name: &str) -> &'static ApiRange {
    APIS.iter().find(|it| it.name == name).expect(name)
}

fn broker_with_state() -> (TestDriver, Known) {
    let mut driver = TestDriver::with(|config| {
        let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        config.set("authorizer.class.name", class).expect("it is valid");
        config.set("super.users", "User:ANONYMOUS").expect("it is valid");
        config.verdict_journal_bytes = 1 << 20;
        config.set("auto.create.topics.enable", "false").expect("it is valid");
        config.set("share.coordinator.state.topic.num.partitions", "2").expect("it is valid");
    });
    let principal = Principal::user("guest");
    driver.input(Input::LoggedIn { conn: ConnId(USER_WITHOUT_ACLS), principal });
    let topic_id = driver.create_topic("t", ELEMENTS as i32);
    driver.call(4, find_coordinator("classic", 0));
    for producer_id in 1_000..1_000 + ELEMENTS as i64 {
        let writer = TestProducer { producer_id, producer_epoch: 0, base_sequence: 0 };
        assert_produced(&driver.call(PRODUCE, produce("t", 0..1, writer, None)));
    }
    let (producer_id, producer_epoch) = driver.init(Some("x"));
    let known = Known { topic_id, producer_id, producer_epoch };
    for (name, version, long_array) in [
        ("AddPartitionsToTxn", 3, &["v3_and_below_topics", "partitions"][..]),
        ("CreateAcls", 3, &["creations"]),
        ("OffsetCommit", 8, &["topics", "partitions"]),
        ("ConsumerGroupHeartbeat", 1, &[]),
        ("ShareGroupHeartbeat", 1, &[]),
    ] {
        let shape = Shape { long_array: long_array.into(), is_distinct: true, ..Shape::default() };
        let frame = generator::frame(api(name), version, &shape, known);
        let decoded = verdict_core::wire::decode_request(frame, &DecodeLimits::default())
            .expect("it is valid");
        let response = driver.call(version, decoded.request);
        let text = format!("{response:?}");
        assert_eq!(
            text.matches("error_code: ").count(),
            text.matches("error_code: 0").count(),
            "{text}"
        );
    }
    driver.pass_ms(1_000);
    (driver, known)
}

/// What a request took, and what the server charges for it and for its response.
#[derive(Debug)]
struct Usage {
    peak: u64,
    charge: u64,
    described: u64,
    /// The frame and its decoded form.
    input: u64,
    input_charge: u64,
}

fn measure(mut driver: InMemoryDriver, conn: u64, frame: bytes::Bytes) -> Usage {
    let limits = DecodeLimits::from(&driver.config);
    let frame_bytes = frame.len() as u64;
    let mut checked = CheckedRequest::new(frame, &limits).expect("the request matches its schema");
    let charge = checked.memory_bytes as u64;
    let version = checked.header.version;
    let mut described = 0;
    let mut request = None;
    let decoded = allocation_counter::measure(|| request = checked.decode(&limits).ok());
    let input = frame_bytes + decoded.bytes_current.unsigned_abs();
    drop(request);
    let memory = allocation_counter::measure(|| {
        let request = checked.decode(&limits).expect("the request is well formed").request;
        let id = driver.send(conn, version, request);
        if let Some(response) = driver.take(id) {
            described = response.state_memory_bytes(version) as u64;
            encode_response(version, 1, &response, &mut BytesMut::new()).expect("it is valid");
        }
        driver.input(Input::ConnectionClosed { conn: ConnId(conn) });
    });
    assert_eq!(driver.faults, [""; 0]);
    // What remains is stored state, which has limits of its own.
    let peak = frame_bytes + memory.bytes_max - memory.bytes_current.max(0).unsigned_abs();
    Usage { peak, charge, described, input, input_charge: checked.input_bytes as u64 }
}

fn assert_within_charge(conn: u64, versions: impl Fn(&ApiRange) -> Vec<i16>) {
    let (driver, known) = broker_with_state();
    let mut failures = Vec::new();
    for api in APIS {
        for version in versions(api) {
            let mut state_work = 0;
            for shape in generator::shapes(api, version) {
                let frame = generator::frame(api, version, &shape, known);
                let usage = measure(InMemoryDriver::clone(&driver), conn, frame);
                // The small requests come first.
                if shape.long_array.is_empty() && shape.long_text.is_empty() {
                    state_work = state_work.max(usage.peak.min(STATE_WORK_BYTES));
                }
                let is_pattern = shape
                    .long_text
                    .iter()
                    .any(|it| it.ends_with("regex") || it.ends_with("pattern"));
                let copies = if shape.is_distinct { 1 } else { 1 + REPEATS_MAX };
                let fixed =
                    FIXED_BYTES + if is_pattern { PATTERN_BYTES } else { copies * state_work };
                if usage.peak > fixed + usage.charge + usage.described
                    || usage.input > DECODED_BYTES + usage.input_charge
                    || usage.described > STATE_BYTES + 16 * usage.charge
                {
                    failures.push(format!("{} v{version} {shape:?} {usage:?}", api.name));
                }
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn requests_of_the_oldest_versions_stay_within_their_charge() {
    assert_within_charge(SUPER_USER, |api| vec![api.min]);
}

#[test]
fn requests_of_the_latest_versions_stay_within_their_charge() {
    // The latest version often has a topic id in place of a name.
    assert_within_charge(SUPER_USER, |api| (api.min + 1..=api.max).rev().take(2).collect());
}

#[test]
fn denied_requests_stay_within_their_charge() {
    assert_within_charge(USER_WITHOUT_ACLS, |api| vec![api.min, api.max]);
}

/// Returns a broker that has a topic of 2,000 partitions, and room for three fetches of all to wait.
fn broker_for_large_fetches() -> TestDriver {
    let mut driver = TestDriver::with(|config| config.verdict_inflight_bytes = 180_000);
    driver.create_topic("t", 2_000);
    driver
}

#[test]
fn waiting_fetch_takes_less_than_160_bytes_for_each_partition() {
    let mut driver = broker_for_large_fetches();
    let memory = allocation_counter::measure(|| {
        driver.send(1, FETCH, fetch("t", 0..2_000, 0, 10_000));
    });
    assert!(memory.bytes_current < 160 * 2_000, "{memory:?}");
}

#[test]
fn oldest_large_fetch_gets_its_response_early_when_their_memory_is_full() {
    let mut driver = broker_for_large_fetches();
    let small = driver.send(9, FETCH, fetch("t", 0..10, 0, 10_000));
    let large = [1, 2, 3, 4].map(|conn| driver.send(conn, FETCH, fetch("t", 0..2_000, 0, 10_000)));
    assert_eq!(large.map(|id| driver.take(id).is_some()), [true, false, false, false]);
    assert!(driver.take(small).is_none());
}

#[test]
fn consumer_that_got_an_early_response_cannot_fetch_again_at_once() {
    let mut driver = broker_for_large_fetches();
    for conn in 1..=4 {
        driver.send(conn, FETCH, fetch("t", 0..2_000, 0, 10_000));
    }
    let is_muted = |conn| driver.node.view().muted_until(ConnId(conn)).is_some();
    assert_eq!([1, 2].map(is_muted), [true, false]);
}

#[test]
fn waiting_fetches_release_their_memory_on_demand() {
    let mut driver = broker_for_large_fetches();
    let large = [1, 2].map(|conn| driver.send(conn, FETCH, fetch("t", 0..2_000, 0, 10_000)));
    driver.input(Input::ReleaseFetchState { bytes: 1 });
    assert_eq!(large.map(|id| driver.take(id).is_some()), [true, false]);
}
