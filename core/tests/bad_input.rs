//! Sends malformed requests of every API, in virtual time. Checks that nothing panics, each request
//! gets a response or closes its connection, the broker keeps serving, memory use stays flat, and
//! acknowledged records survive.
//!
//! The default is 300 requests per API. Set `VERDICT_BAD_REQUESTS=10000` to send more, and
//! `VERDICT_BAD_SEED` to generate different ones.

mod support;

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::WriteTxnMarkersRequestData;
use kacrab_protocol::generated::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use support::{FETCH, PRODUCE, TestDriver, TestProducer, fetch, produce};
use verdict_core::in_memory::RequestOutcome;
use verdict_core::io::{ConnId, Input};
use verdict_core::wire::malformed::{KnownResources, RequestFuzzer};
use verdict_core::wire::{
    APIS, ApiRange, DecodeLimits, Request, Response, decode_request, encode_response,
};

const REQUESTS: u64 = 300;
/// The topic whose records must survive. The generator does not know this name, so no malformed
/// request targets it.
const PROTECTED_TOPIC: &str = "kept-by-a-name-that-no-request-has";
/// Number of malformed requests per valid request.
const BAD_PER_GOOD: u64 = 50;
/// The timeout, in virtual milliseconds, for a request that is not expected to wait.
const REQUEST_TIMEOUT_MS: u64 = 60_000;
/// A request's peak memory may be this constant plus `PEAK_PER_BYTE` times its size.
const PEAK_BYTES: u64 = 4 << 20;
const PEAK_PER_BYTE: u64 = 100;
/// The memory growth allowed when the same requests are repeated. Caches have reached their size by
/// then.
const GROWTH_BYTES: i64 = 256 << 10;
/// APIs that may wait for records or other group members for as long as the client requested:
/// Fetch, JoinGroup and SyncGroup.
const MAY_WAIT: [i16; 3] = [1, 11, 14];

#[expect(clippy::disallowed_methods, reason = "the variable configures the test, not the broker")]
fn from_environment(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().expect("the variable must be a number"))
}

/// A broker, a well-behaved producer, and counts of request outcomes.
struct Fixture {
    driver: TestDriver,
    known: KnownResources,
    limits: DecodeLimits,
    writer: TestProducer,
    next_conn: u64,
    outcomes: BTreeMap<&'static str, u64>,
    peak_bytes: u64,
}

impl Fixture {
    fn start() -> Self {
        let mut driver = TestDriver::with(|config| {
            config.fetch_max_bytes = 1 << 20;
            config.max_incremental_fetch_session_cache_slots = 20;
            config.verdict_cache_bytes = 1 << 20;
            config.verdict_journal_bytes = 1 << 20;
        });
        let names = ["t0", "t1", "t2"];
        let topic_ids = names.iter().map(|name| driver.create_topic(name, 3)).collect();
        driver.create_topic(PROTECTED_TOPIC, 1);
        let ids = ["x0", "x1", "x2"];
        let mut producer_ids: Vec<i64> = ids.iter().map(|id| driver.init(Some(id)).0).collect();
        producer_ids.push(driver.init(None).0);
        producer_ids.push(1_000_000);
        let (producer_id, producer_epoch) = driver.init(None);
        let known = KnownResources {
            topics: names.map(str::to_owned).to_vec(),
            topic_ids,
            groups: ["g0", "g1", "c0"].map(str::to_owned).to_vec(),
            members: ["", "m0", "AAAAAAAAAAAAAAAAAAAAAA"].map(str::to_owned).to_vec(),
            transactional_ids: ids.map(str::to_owned).to_vec(),
            producer_ids,
            now_ms: driver.now.wall_ms,
        };
        Self {
            limits: DecodeLimits::from(&driver.config),
            driver,
            known,
            writer: TestProducer { producer_id, producer_epoch, base_sequence: 0 },
            next_conn: 100,
            outcomes: BTreeMap::new(),
            peak_bytes: 0,
        }
    }

    fn count(&mut self, how: &'static str) {
        *self.outcomes.entry(how).or_default() += 1;
    }

    fn close(&mut self) {
        let conn = ConnId(self.next_conn);
        self.driver.input(Input::ConnectionClosed { conn });
        self.next_conn += 1;
    }

    /// Handles a frame as the server would, and checks its outcome and peak memory.
    fn send_frame(&mut self, api: &ApiRange, frame: Vec<u8>) {
        let bytes = frame.len() as u64;
        let frame = Bytes::from(frame);
        let shown = frame.clone();
        let info = allocation_counter::measure(|| self.serve(api, frame));
        self.peak_bytes = self.peak_bytes.max(info.bytes_max);
        assert!(
            info.bytes_max <= PEAK_BYTES + PEAK_PER_BYTE * bytes,
            "{}: a frame of {bytes} bytes used {} bytes at its peak: {shown:02x?}",
            api.name,
            info.bytes_max
        );
    }

    fn serve(&mut self, api: &ApiRange, frame: Bytes) {
        let Ok(decoded) = decode_request(frame.clone(), &self.limits) else {
            self.count("refused");
            return self.close();
        };
        let key = decoded.request.key();
        let version = decoded.header.version;
        let id = self.driver.send(self.next_conn, version, decoded.request);
        let timeout_ms = if MAY_WAIT.contains(&key) { 100 } else { REQUEST_TIMEOUT_MS };
        match self.driver.await_outcome(id, timeout_ms) {
            Some(RequestOutcome::Answer(response)) => {
                let written = encode_response(version, 1, &response, &mut BytesMut::new());
                written.unwrap_or_else(|error| panic!("{}: {error}: {frame:02x?}", api.name));
                self.count("answered");
            }
            Some(RequestOutcome::Silent) => self.count("silent"),
            Some(RequestOutcome::Disconnect) => {
                self.count("disconnected");
                self.close();
            }
            None if MAY_WAIT.contains(&key) => {
                self.count("waiting");
                self.close();
            }
            None => panic!("{} never completed: {frame:02x?}", api.name),
        }
        assert!(self.driver.faults.is_empty(), "{}: {:?}", api.name, self.driver.faults);
    }

    /// Produces one record and checks that it is acknowledged.
    fn produce_valid(&mut self) {
        let request = produce(PROTECTED_TOPIC, 0..1, self.writer, None);
        let Response::Produce(response) = self.driver.call(PRODUCE, request) else { panic!() };
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!(partition.error_code, 0, "{partition:?}");
        assert_eq!(
            partition.base_offset,
            i64::from(self.writer.base_sequence),
            "the log has no gaps or extra records"
        );
        self.writer.base_sequence += 1;
    }

    /// Asserts that all acknowledged records can be read.
    fn assert_records_survive(&mut self) {
        let mut offset = 0;
        while offset < i64::from(self.writer.base_sequence) {
            let reply = self.driver.call(FETCH, fetch(PROTECTED_TOPIC, 0..1, offset, 0));
            let Response::Fetch(response) = reply else { panic!("expected a Fetch response") };
            let read: i64 = response
                .records
                .iter()
                .flatten()
                .flatten()
                .flat_map(|part| verdict_core::batch::batches(part.clone()))
                .map(|batch| i64::from(batch.expect("the batch is complete").header().record_count))
                .sum();
            assert!(read > 0, "no records at offset {offset} of {}", self.writer.base_sequence);
            offset += read;
        }
    }

    fn pass(&mut self, api: &ApiRange, seed: u64, requests: u64) {
        let mut generator = RequestFuzzer::new(seed, self.known.clone());
        for request in 0..requests {
            let frame = generator.malformed(api);
            self.send_frame(api, frame);
            if request % BAD_PER_GOOD == 0 {
                self.produce_valid();
            }
        }
        self.close();
    }
}

/// Returns the heap growth caused by `work`, excluding the in-memory files.
fn growth(fixture: &mut Fixture, work: impl FnOnce(&mut Fixture)) -> i64 {
    let before = fixture.driver.files.held_bytes() as i64;
    let left = allocation_counter::measure(|| work(fixture)).bytes_current;
    left - (fixture.driver.files.held_bytes() as i64 - before)
}

#[test]
fn malformed_requests_of_every_api_get_a_response_or_a_disconnect() {
    let requests = from_environment("VERDICT_BAD_REQUESTS", REQUESTS);
    let seed = from_environment("VERDICT_BAD_SEED", 1);
    let mut fixture = Fixture::start();
    println!("api, growth in the second pass, peak per request, outcomes");
    for api in APIS {
        // The first pass creates whatever these requests create, so the second should add nothing.
        let seed = seed.wrapping_mul(1_000).wrapping_add(api.key.unsigned_abs().into());
        fixture.pass(api, seed, requests);
        let grown = growth(&mut fixture, |fixture| fixture.pass(api, seed, requests));
        let (outcomes, peak) = (std::mem::take(&mut fixture.outcomes), fixture.peak_bytes);
        fixture.peak_bytes = 0;
        println!("{} {grown} {peak} {outcomes:?}", api.name);
        assert!(grown <= GROWTH_BYTES, "{}: memory grew by {grown} bytes", api.name);
        fixture.assert_records_survive();
    }
    fixture.driver = fixture.driver.crashed();
    assert!(fixture.driver.faults.is_empty(), "after the crash: {:?}", fixture.driver.faults);
    fixture.assert_records_survive();
}

#[test]
fn malformed_requests_in_any_order_get_a_response_or_a_disconnect() {
    let requests = from_environment("VERDICT_BAD_REQUESTS", REQUESTS) * 10;
    let seed = from_environment("VERDICT_BAD_SEED", 1);
    let mut fixture = Fixture::start();
    let mut generator = RequestFuzzer::new(seed, fixture.known.clone());
    for request in 0..requests {
        let api = generator.one_of(APIS);
        let frame = if generator.below(2) == 0 {
            generator.well_formed(api)
        } else {
            generator.malformed(api)
        };
        fixture.send_frame(api, frame);
        if request % BAD_PER_GOOD == 0 {
            fixture.produce_valid();
        }
    }
    println!("{:?}, peak {}", fixture.outcomes, fixture.peak_bytes);
    fixture.assert_records_survive();
    fixture.driver = fixture.driver.crashed();
    assert!(fixture.driver.faults.is_empty(), "after the crash: {:?}", fixture.driver.faults);
    fixture.assert_records_survive();
}

/// Regression test, found by malformed requests: the coordinators of these partitions never
/// finished loading.
#[test]
fn markers_in_coordinator_logs_do_not_prevent_loading() {
    let mut fixture = Fixture::start();
    let topic = |name: &str| {
        WritableTxnMarkerTopic::default()
            .with_name(KafkaString::from(name.to_owned()))
            .with_partition_indexes(vec![0, 1])
    };
    for producer_id in [-1, 1_000_000] {
        let marker = WritableTxnMarker::default()
            .with_producer_id(producer_id)
            .with_topics(vec![topic("__transaction_state"), topic("__consumer_offsets")]);
        let data = WriteTxnMarkersRequestData::default().with_markers(vec![marker]);
        fixture.driver.call(1, Request::WriteTxnMarkers(data));
    }
    fixture.driver = fixture.driver.crashed();
    assert!(fixture.driver.faults.is_empty(), "{:?}", fixture.driver.faults);
}

/// Checks the generator: every well-formed request that it produces decodes as the intended API.
#[test]
fn well_formed_generated_requests_decode_for_every_api() {
    let fixture = Fixture::start();
    let mut generator = RequestFuzzer::new(7, fixture.known.clone());
    for api in APIS {
        for _ in 0..100 {
            let frame = Bytes::from(generator.well_formed(api));
            let decoded = decode_request(frame.clone(), &fixture.limits);
            let decoded = decoded.unwrap_or_else(|error| panic!("{}: {error}", api.name));
            assert_eq!(decoded.request.key(), api.key);
            assert!(!matches!(decoded.request, Request::ApiVersionsUnsupported));
        }
    }
}
