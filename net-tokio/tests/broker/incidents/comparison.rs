//! Tests `compare` against generated clusters whose differences are known by construction.
//! `VERDICT_MIRROR_SEEDS` is the number of seeds.

use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::Relaxed};

use bytes::{Bytes, BytesMut};
use fastrand::Rng;
use kacrab_protocol::generated::ErrorCode;
use verdict_core::wire::{self, FetchResponse, Response};

use super::migration::{compare, mirror};
use super::{ACLS, Broker, Value, assert_contains, verdict};
use crate::support::connection::frame;

const FETCH: i16 = 1;
const NAMES: [&str; 6] = ["a", "ab", "abc", "b", "verdict-x", "__c"];

fn seeds() -> std::ops::Range<u64> {
    0..std::env::var_os("VERDICT_MIRROR_SEEDS")
        .map_or(2, |it| it.to_str().unwrap().parse().unwrap())
}

/// Returns the reported differences as `kind: text`.
fn differences(source: &Broker, target: &Broker, options: &str) -> Vec<String> {
    let line = format!("compare {} {} --output json {options}", source.address, target.address);
    let (Ok(text) | Err(text)) = verdict(&line, "");
    let report = serde_json::Deserializer::from_str(&text).into_iter::<Value>().next();
    let report = report.and_then(Result::ok).unwrap_or_else(|| panic!("{text}"));
    let rows = report["differences"].as_array().unwrap().iter();
    rows.map(|it| format!("{}: {}", it["kind"].as_str().unwrap(), it["difference"])).collect()
}

/// What a relay does to the Fetch responses of its broker.
const UNCHANGED: u8 = 0;
const AS_KAFKA_MAY: u8 = 1;
const ALWAYS_EMPTY: u8 = 2;

/// Starts a broker behind a relay, and returns the relay's mode.
fn behind_relay(seed: u64) -> (Broker, Arc<AtomicU8>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let broker = Broker::start(&format!("--advertise {}", listener.local_addr().unwrap()));
    let mode = Arc::new(AtomicU8::new(UNCHANGED));
    let (address, shared) = (broker.address.clone(), Arc::clone(&mode));
    std::thread::spawn(move || {
        let mut seeds = Rng::with_seed(seed);
        for client in listener.incoming().flatten() {
            let Ok(server) = TcpStream::connect(&address) else { return };
            let (mode, random) = (Arc::clone(&shared), seeds.fork());
            std::thread::spawn(move || relay(client, server, &mode, random));
        }
    });
    (broker, mode)
}

fn relay(
    mut client: TcpStream,
    mut server: TcpStream,
    mode: &AtomicU8,
    mut random: Rng,
) -> std::io::Result<()> {
    let sized = |body: &[u8]| [&(body.len() as u32).to_be_bytes(), body].concat();
    loop {
        let request = frame(&mut client)?;
        server.write_all(&sized(&request))?;
        let response = frame(&mut server)?;
        let [key, version] = [0, 2].map(|at| i16::from_be_bytes([request[at], request[at + 1]]));
        if key != FETCH || mode.load(Relaxed) == UNCHANGED {
            client.write_all(&sized(&response))?;
            continue;
        }
        let (id, mut response) =
            wire::client::decode_response(key, version, response.into()).unwrap();
        let Response::Fetch(fetch) = &mut response else { panic!("{response:?}") };
        degrade(fetch, if mode.load(Relaxed) == ALWAYS_EMPTY { 0 } else { random.u8(..10) });
        let mut out = BytesMut::new();
        wire::encode_response(version, id, &response, &mut out).unwrap();
        client.write_all(&out)?;
    }
}

/// Returns less than the broker did, in one of the ways in which Kafka does.
fn degrade(fetch: &mut FetchResponse, way: u8) {
    let all = Bytes::from(fetch.records[0][0].concat());
    let first =
        all.get(8..12).map_or(0, |it| 12 + u32::from_be_bytes(it.try_into().unwrap()) as usize);
    let kept = match way {
        // A read from tiered storage has expired.
        0 => 0,
        // A quota is exceeded.
        1 => {
            fetch.data.throttle_time_ms = 5;
            fetch.data.responses.clear();
            return fetch.records.clear();
        }
        2 | 3 => {
            let codes = [ErrorCode::NotLeaderOrFollower, ErrorCode::KafkaStorageError];
            fetch.data.responses[0].partitions[0].error_code = codes[usize::from(way % 2)].code();
            0
        }
        // The segment ends, or the size limit cuts the next batch.
        4 | 5 => first,
        6 | 7 => (first + [7, 40][usize::from(way % 2)]).min(all.len()),
        _ => return,
    };
    fetch.records[0][0] = vec![all.slice(..kept)];
}

#[test]
fn exactly_the_planted_differences_are_reported_whatever_each_fetch_returns() {
    for seed in seeds() {
        let mut random = Rng::with_seed(seed);
        let (source, mode) = behind_relay(seed);
        let topics = ["t0", "t1", "t2", "t3"];
        for topic in topics {
            let policy = ["delete", "compact"][random.usize(..2)];
            source.run(&format!("topic create {topic} --config cleanup.policy={policy}"));
            for step in 0..3 {
                let end = ["", "--transaction commit", "--transaction abort"][random.usize(..3)];
                source.produce(&format!("{topic} {end}"), &format!("a:{step} k{step}:1"));
            }
        }
        let data = source.dir.path().join("copy");
        mirror(&source, &data, "").unwrap();
        let target = Broker::on(&data, "");
        let mut planted = Vec::new();
        for topic in topics {
            let kind = random.u8(..5);
            for (broker, side) in [(&source, "commit"), (&target, "abort")] {
                match kind {
                    0 => broker.produce(topic, &format!("z:{side}")),
                    1 => broker.produce(
                        &format!("{topic} --transaction {side} --transactional-id u"),
                        "z:1",
                    ),
                    _ => {}
                }
            }
            planted.extend((kind < 2).then(|| format!("records: \"{topic}-0")));
            if kind == 2 {
                source.produce(topic, "z:1");
                planted.push(format!("log-end: \"end of {topic}-0"));
                planted.push(format!("log-end: \"last stable offset of {topic}-0"));
            }
        }
        mode.store(AS_KAFKA_MAY, Relaxed);
        let found = differences(&source, &target, "");
        let is_found = |start: &String| found.iter().any(|it| it.starts_with(start));
        assert!(
            found.len() == planted.len() && planted.iter().all(is_found),
            "seed {seed}: planted {planted:#?}, found {found:#?}"
        );
    }
}

#[test]
fn fetches_that_stay_empty_fail_the_comparison_without_a_difference() {
    let (source, mode) = behind_relay(0);
    let source = source.with_orders();
    let data = source.dir.path().join("copy");
    mirror(&source, &data, "").unwrap();
    mode.store(ALWAYS_EMPTY, Relaxed);
    let error = compare(&source, &Broker::on(&data, "")).unwrap_err();
    assert_contains(&error, &["cannot compare orders-0", "returned no records"]);
}

/// Every name exists as a topic, and each prefix has a topic of its own, so the user's list is the oracle.
#[test]
fn hidden_topics_are_reported_exactly_if_generated_acls_hide_one() {
    let target = Broker::start("");
    for seed in seeds() {
        let mut random = Rng::with_seed(seed);
        let source = Broker::start(ACLS);
        let topics = NAMES.map(|name| format!("{name} {name}.more")).join(" ");
        source.run(&format!("topic create {topics}"));
        for _ in 0..3 {
            let principal = ["ANONYMOUS", "other", "other"][random.usize(..3)];
            let name = NAMES[random.usize(..NAMES.len())];
            let pattern = ["", "--prefixed"][random.usize(..2)];
            let deny = ["", "", "--deny"][random.usize(..3)];
            let acl =
                format!("--principal {principal} --operation all --topic {name} {pattern} {deny}");
            source.run(&format!("acl create {acl}"));
            let list = source.run("topic list");
            let is_listed = |name: &str| list.split_whitespace().any(|it| it == name);
            let sees_all = topics.split(' ').all(is_listed);
            let found = differences(&source, &target, "");
            let is_reported = found.iter().any(|it| it.starts_with("hidden"));
            assert_eq!(is_reported, !sees_all, "seed {seed} after {acl}: {list} {found:#?}");
        }
    }
}

#[test]
fn user_who_cannot_list_the_acls_proves_nothing() {
    let source = Broker::start(ACLS).with_orders();
    source.run("acl create --principal ANONYMOUS --operation describe --cluster --deny");
    let error = mirror(&source, &source.dir.path().join("copy"), "--accept acls").unwrap_err();
    assert_contains(&error, &["hidden: ", "DESCRIBE on the cluster"]);
}

#[test]
fn error_for_a_canary_advises_only_its_exclusion() {
    let source = Broker::start("").with_orders();
    source.run("topic create __canary");
    let data = source.dir.path().join("copy");
    let is_done = AtomicBool::new(false);
    let [failed, excluded] = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Relaxed) {
                source.produce("__canary", "a:1");
            }
        });
        let results = ["", "--exclude-topic __canary"].map(|it| mirror(&source, &data, it));
        is_done.store(true, Relaxed);
        results
    });
    let failed = failed.unwrap_err();
    assert!(
        failed.ends_with("--exclude-topic __canary\n") && !failed.contains("--accept"),
        "{failed}"
    );
    assert_contains(&excluded.unwrap(), &["verified: 5 records", "excluded topic __canary"]);
    assert!(!data.join("__canary-0").exists());
}
