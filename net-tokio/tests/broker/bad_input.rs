//! Sends malformed requests of every API to a broker process over real sockets. Each request must
//! get a response or close its connection, resident memory must stay flat, and acknowledged records
//! and the coordinators' logs must survive `kill -9`.
//!
//! CI sends 20 requests per API. `VERDICT_BAD_REQUESTS=10000` raises that number,
//! `VERDICT_BAD_SEED` selects different requests, and `VERDICT_BAD_PROGRAM` names another broker
//! binary.

#[path = "../../../core/tests/support/mod.rs"]
mod support;

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::ErrorKind;
use std::io::Read;
use std::io::Write;
use std::net::{Shutdown, TcpStream};
use std::path::Path;
use std::process::Command;
use std::process::Stdio;
use std::time::Duration;

use bytes::Bytes;
use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::create_topics_request::CreatableTopic;
use kacrab_protocol::generated::{
    CreateTopicsRequestData, ErrorCode, InitProducerIdRequestData, ListGroupsRequestData,
    ListTransactionsRequestData,
};
use support::{FETCH, PRODUCE, TestProducer, assert_produced, fetch, produce};
use verdict_core::wire::malformed::{KnownResources, RequestFuzzer};
use verdict_core::wire::{APIS, ApiRange, DecodeLimits, Request, Response, client, decode_request};
use verdict_torture::serve_process::ServeProcess;

const REQUESTS: u64 = 20;
/// The number of sender threads.
const SENDERS: usize = 4;
/// The topic whose records must survive. No malformed request names it.
const PROTECTED_TOPIC: &str = "kept-by-a-name-that-no-request-has";
/// The number of malformed requests per valid request.
const BAD_PER_GOOD: u64 = 50;
/// The response timeout for a malformed request. Slower requests are waiting for group members or
/// records.
const MALFORMED_TIMEOUT: Duration = Duration::from_millis(300);
/// The response timeout for a valid request, which allows for a busy machine.
const VALID_TIMEOUT: Duration = Duration::from_secs(30);
/// The allowed growth of resident memory when the same requests are sent again, in KiB.
const GROWTH_KIB: u64 = 32 << 10;
/// The memory allowed for 500 connections that announce large frames but send few bytes, in KiB.
const CLAIMS_KIB: u64 = 64 << 10;

#[expect(clippy::disallowed_methods, reason = "the variables configure the test, not the broker")]
fn from_environment(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

fn number(name: &str, default: u64) -> u64 {
    from_environment(name).map_or(default, |text| text.parse().expect("a number"))
}

/// A broker process, which is killed on drop.
struct Broker {
    process: ServeProcess,
    address: String,
}

impl Broker {
    /// Starts a broker whose stderr goes to the file `errors` next to its data directory.
    fn start(dir: &Path) -> Self {
        let errors = OpenOptions::new().create(true).append(true).open(dir.join("errors"));
        let program = from_environment("VERDICT_BAD_PROGRAM");
        let program = program.unwrap_or_else(|| env!("CARGO_BIN_EXE_verdict").to_owned());
        let mut command = Command::new(program);
        command
            .args(["serve", "--log", "error", "--listen", "127.0.0.1:0", "--durability", "os"])
            // Disable retention, because the valid records have timestamps in 1970.
            .args(["-o", "log.retention.ms=-1"])
            .arg("--data")
            .arg(dir.join("data"))
            .stdin(Stdio::null())
            .stderr(errors.expect("a file"))
            .stdout(Stdio::piped());
        let mut process = ServeProcess::spawn(&mut command).unwrap();
        let address = process.read_address().unwrap();
        Self { process, address }
    }

    /// Returns 0 on a system where the memory is unknown.
    fn resident_kib(&self) -> u64 {
        let Some(usage) = verdict_server::metrics::process::usage(self.process.id()) else {
            crate::support::report_skipped("the check of resident memory, which needs /proc");
            return 0;
        };
        usage.resident_kib
    }

    fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(&self.address).expect("connected");
        stream.set_read_timeout(Some(VALID_TIMEOUT)).expect("a timeout");
        stream.set_nodelay(true).expect("an option");
        stream
    }
}

fn read_frame(stream: &mut TcpStream) -> std::io::Result<Bytes> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame)?;
    Ok(frame.into())
}

fn call(stream: &mut TcpStream, version: i16, request: &Request) -> Response {
    let frame = client::encode_request(request, version, 1, Some("good")).expect("encodable");
    stream.write_all(&frame).expect("written");
    let response = read_frame(stream).expect("a response");
    client::decode_response(request.key(), version, response).expect("readable").1
}

/// A well-behaved producer whose records must survive.
struct ValidProducer {
    stream: TcpStream,
    writer: TestProducer,
}

impl ValidProducer {
    fn write(&mut self) {
        let request = produce(PROTECTED_TOPIC, 0..1, self.writer, None);
        assert_produced(&call(&mut self.stream, PRODUCE, &request));
        self.writer.base_sequence += 1;
    }

    fn assert_records_survived(&mut self) {
        let end = i64::from(self.writer.base_sequence);
        let mut offset = 0;
        while offset < end {
            let requested = call(&mut self.stream, FETCH, &fetch(PROTECTED_TOPIC, 0..1, offset, 0));
            let Response::Fetch(response) = requested else { panic!("a Fetch") };
            let read: i64 = response
                .records
                .iter()
                .flatten()
                .flatten()
                .flat_map(|part| verdict_core::batch::batches(part.clone()))
                .map(|batch| i64::from(batch.expect("a whole batch").header().record_count))
                .sum();
            assert!(read > 0, "no records at offset {offset} of {end}: {response:?}");
            offset += read;
        }
    }
}

fn create_topic(stream: &mut TcpStream, name: &str, partitions: i32) -> [u8; 16] {
    let topic = CreatableTopic::default()
        .with_name(KafkaString::from(name.to_owned()))
        .with_num_partitions(partitions)
        .with_replication_factor(1);
    let data = CreateTopicsRequestData::default().with_timeout_ms(10_000).with_topics(vec![topic]);
    let Response::CreateTopics(response) = call(stream, 7, &Request::CreateTopics(data)) else {
        panic!("a CreateTopics")
    };
    assert_eq!(response.topics[0].error_code, 0, "{response:?}");
    response.topics[0].topic_id.to_bytes()
}

fn init(stream: &mut TcpStream, transactional_id: Option<&str>) -> (i64, i16) {
    let data = InitProducerIdRequestData::default()
        .with_transactional_id(transactional_id.map(|id| KafkaString::from(id.to_owned())))
        .with_transaction_timeout_ms(10_000);
    let Response::InitProducerId(response) = call(stream, 4, &Request::InitProducerId(data)) else {
        panic!("an InitProducerId")
    };
    (response.producer_id, response.producer_epoch)
}

fn prepare(broker: &Broker) -> (KnownResources, ValidProducer) {
    let mut stream = broker.connect();
    let names = ["t0", "t1", "t2"];
    let topic_ids = names.iter().map(|name| create_topic(&mut stream, name, 3)).collect();
    create_topic(&mut stream, PROTECTED_TOPIC, 1);
    let (producer_id, producer_epoch) = init(&mut stream, None);
    let known = KnownResources {
        topics: names.map(str::to_owned).to_vec(),
        topic_ids,
        groups: ["g0", "g1", "c0"].map(str::to_owned).to_vec(),
        members: ["", "m0", "AAAAAAAAAAAAAAAAAAAAAA"].map(str::to_owned).to_vec(),
        transactional_ids: ["x0", "x1", "x2"].map(str::to_owned).to_vec(),
        producer_ids: vec![init(&mut stream, Some("x0")).0, init(&mut stream, None).0, 1_000_000],
        now_ms: 1_700_000_000_000,
    };
    (
        known,
        ValidProducer {
            stream,
            writer: TestProducer { producer_id, producer_epoch, base_sequence: 0 },
        },
    )
}

#[expect(clippy::disallowed_methods, reason = "the broker runs in another process, in real time")]
fn wait_a_little() {
    std::thread::sleep(Duration::from_millis(20));
}

/// Waits until the coordinators have loaded all groups and transactional ids, and asserts that the
/// broker logged no errors.
fn assert_loaded(dir: &Path, stream: &mut TcpStream) {
    let groups = Request::ListGroups(ListGroupsRequestData::default());
    let ids = Request::ListTransactions(ListTransactionsRequestData::default());
    loop {
        let errors = match (call(stream, 0, &groups), call(stream, 0, &ids)) {
            (Response::ListGroups(groups), Response::ListTransactions(ids)) => {
                [groups.error_code, ids.error_code]
            }
            other => panic!("{other:?}"),
        };
        if errors == [0, 0] {
            break;
        }
        let loading = ErrorCode::CoordinatorLoadInProgress.code();
        assert!(errors.iter().all(|error| [0, loading].contains(error)), "{errors:?}");
        wait_a_little();
    }
    let logged = std::fs::read_to_string(dir.join("errors")).expect("a file");
    assert_eq!(logged, "", "the broker logged errors");
}

/// Sends malformed frames, reconnecting as needed, and counts the outcomes.
struct MalformedSender<'b> {
    broker: &'b Broker,
    hostile: RequestFuzzer,
    limits: DecodeLimits,
    stream: Option<TcpStream>,
    ended: BTreeMap<&'static str, u64>,
}

impl MalformedSender<'_> {
    fn send(&mut self, api: &ApiRange) {
        let frame = self.hostile.malformed(api);
        let mut bytes = (frame.len() as u32).to_be_bytes().to_vec();
        bytes.extend_from_slice(&frame);
        let lies = self.hostile.below(20) == 0;
        if lies {
            let claims = [0, -1, i32::MIN, i32::MAX, 100_000_000, frame.len() as i32 + 9, 7];
            let claim = *self.hostile.one_of(&claims);
            bytes[..4].copy_from_slice(&claim.to_be_bytes());
        }
        let stream = self.stream.take().unwrap_or_else(|| {
            let stream = self.broker.connect();
            stream.set_read_timeout(Some(MALFORMED_TIMEOUT)).expect("a timeout");
            stream
        });
        let (how, stream) = self.exchange(stream, &bytes, lies, frame.into(), api);
        *self.ended.entry(how).or_default() += 1;
        self.stream = stream;
    }

    /// Sends one frame. Returns the outcome, and the connection if it can be reused.
    fn exchange(
        &mut self,
        mut stream: TcpStream,
        bytes: &[u8],
        lies: bool,
        frame: Bytes,
        api: &ApiRange,
    ) -> (&'static str, Option<TcpStream>) {
        // The broker may close the connection during the write.
        let (head, tail) = bytes.split_at(self.hostile.below(bytes.len() as u64) as usize);
        if stream.write_all(head).and_then(|()| stream.write_all(tail)).is_err() {
            return ("closed", None);
        }
        if lies {
            // Never send the rest of the frame, but keep the read half open.
            stream.shutdown(Shutdown::Write).unwrap_or(());
        }
        match read_frame(&mut stream) {
            Ok(response) => {
                if let (false, Ok(decoded)) = (lies, decode_request(frame, &self.limits)) {
                    let (key, version) = (decoded.request.key(), decoded.header.version);
                    client::decode_response(key, version, response)
                        .unwrap_or_else(|error| panic!("{} v{version}: {error}", api.name));
                }
                ("answered", if lies { None } else { Some(stream) })
            }
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                ("waiting", None)
            }
            Err(_) => ("closed", None),
        }
    }
}

/// Sends malformed requests of all APIs from several threads, and returns the count of each
/// outcome.
fn send_all_apis(
    broker: &Broker,
    known: &KnownResources,
    witness: &mut ValidProducer,
    (seed, requests): (u64, u64),
) -> BTreeMap<&'static str, u64> {
    std::thread::scope(|scope| {
        let senders: Vec<_> = (0..SENDERS)
            .map(|place| {
                let known = known.clone();
                scope.spawn(move || {
                    let mut ended = BTreeMap::new();
                    for api in APIS.iter().skip(place).step_by(SENDERS) {
                        let seed = seed * 1_000 + u64::from(api.key.unsigned_abs());
                        let hostile = RequestFuzzer::new(seed, known.clone());
                        let limits = DecodeLimits::default();
                        let mut sender =
                            MalformedSender { broker, hostile, limits, stream: None, ended };
                        (0..requests).for_each(|_| sender.send(api));
                        ended = sender.ended;
                    }
                    ended
                })
            })
            .collect();
        let all = APIS.len() as u64 * requests;
        (0..all / BAD_PER_GOOD).for_each(|_| witness.write());
        let mut ended = BTreeMap::new();
        for sender in senders {
            for (how, count) in sender.join().expect("every response can be decoded") {
                *ended.entry(how).or_default() += count;
            }
        }
        ended
    })
}

#[test]
fn malformed_requests_neither_stop_the_broker_nor_grow_its_memory() {
    let (requests, seed) =
        (number("VERDICT_BAD_REQUESTS", REQUESTS), number("VERDICT_BAD_SEED", 1));
    let data = tempfile::tempdir().expect("a directory");
    let mut broker = Broker::start(data.path());
    let (known, mut witness) = prepare(&broker);
    let at_first = broker.resident_kib();
    let first = send_all_apis(&broker, &known, &mut witness, (seed, requests));
    let between = broker.resident_kib();
    let second = send_all_apis(&broker, &known, &mut witness, (seed, requests));
    let after = broker.resident_kib();
    println!("{requests} requests of {} APIs, twice: {first:?}, {second:?}", APIS.len());
    println!("resident KiB: {at_first} before, {between} after the first pass, {after} at the end");
    witness.assert_records_survived();
    assert!(after <= between + GROWTH_KIB, "{between} KiB, then {after} KiB");
    drop(broker);
    broker = Broker::start(data.path());
    witness.stream = broker.connect();
    witness.assert_records_survived();
    assert_loaded(data.path(), &mut witness.stream);
}

/// Opens 500 connections that announce frames of up to 2 GB, send a few bytes and stall. Some send
/// nothing at all.
#[test]
fn half_open_connections_use_little_memory_and_block_no_client() {
    let data = tempfile::tempdir().expect("a directory");
    let broker = Broker::start(data.path());
    let (_, mut witness) = prepare(&broker);
    witness.write();
    let before = broker.resident_kib();
    verdict_server::platform::raise_open_file_limit().expect("the limit can be raised");
    let mut peers = Vec::new();
    for peer in 0..500_u32 {
        let mut stream = broker.connect();
        let claim = [100_000_000_u32, 0x7fff_ffff, 50_000][peer as usize % 3];
        if peer % 10 > 0 {
            stream.write_all(&claim.to_be_bytes()).expect("written");
            stream.write_all(&[0; 20]).unwrap_or(());
        }
        if peer % 4 == 0 {
            stream.shutdown(Shutdown::Write).unwrap_or(());
        }
        peers.push(stream);
    }
    (0..50).for_each(|_| witness.write());
    let after = broker.resident_kib();
    println!("resident KiB: {before} before, {after} with 500 half-open connections");
    assert!(after <= before + CLAIMS_KIB, "{before} KiB, then {after} KiB");
    witness.assert_records_survived();
}
