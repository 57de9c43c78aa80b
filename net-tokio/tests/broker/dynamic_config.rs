//! Tests dynamic changes to the listener and connection configuration of a running broker.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::{
    AlterClientQuotasRequestData, IncrementalAlterConfigsRequestData, MetadataRequestData,
    SaslAuthenticateRequestData, SaslHandshakeRequestData, alter_client_quotas_request as quotas,
    incremental_alter_configs_request as alter,
};
use verdict_core::wire::{Request, Response, client};
use verdict_testkit::test_broker::TestBroker;

use crate::support::connection::{encrypt, encrypted, plain, round_trip, store};
use crate::support::log::wait_for_error;
use crate::support::wait_until;

const METADATA: i16 = 3;
const SASL_HANDSHAKE: i16 = 17;
const SASL_AUTHENTICATE: i16 = 36;
const ALTER_CONFIGS: i16 = 44;
const ALTER_QUOTAS: i16 = 49;

fn call(stream: &mut (impl Read + Write), key: i16, version: i16, request: &Request) -> Response {
    let frame = client::encode_request(request, version, 7, Some("live")).expect("encodable");
    let response = round_trip(stream, &frame).expect("a response");
    client::decode_response(key, version, response.into()).expect("a valid response").1
}

/// Changes a broker config and asserts that the request succeeds.
fn set(stream: &mut (impl Read + Write), name: &str, value: &str) {
    let text = |text: &str| KafkaString::from(text.to_owned());
    let config =
        alter::AlterableConfig { name: text(name), value: Some(text(value)), ..Default::default() };
    let resource = alter::AlterConfigsResource {
        resource_type: 4,
        resource_name: text("1"),
        configs: vec![config],
        ..Default::default()
    };
    let data =
        IncrementalAlterConfigsRequestData { resources: vec![resource], ..Default::default() };
    match call(stream, ALTER_CONFIGS, 1, &Request::IncrementalAlterConfigs(data)) {
        Response::IncrementalAlterConfigs(response) => {
            assert_eq!(response.responses[0].error_code, 0, "{:?}", response.responses);
        }
        other => panic!("{other:?}"),
    }
}

fn is_served(stream: &mut TcpStream) -> bool {
    let request = Request::Metadata(MetadataRequestData::default());
    let frame = client::encode_request(&request, 9, 7, None).expect("encodable");
    let response = round_trip(stream, &frame);
    response.is_ok_and(|response| client::decode_response(METADATA, 9, response.into()).is_ok())
}

fn authenticates(address: &str, token: &'static str) -> bool {
    let mut stream = plain(address);
    let mechanism = KafkaString::from_static("PLAIN");
    let hello = SaslHandshakeRequestData { mechanism, ..Default::default() };
    call(&mut stream, SASL_HANDSHAKE, 1, &Request::SaslHandshake(hello));
    let token = SaslAuthenticateRequestData { auth_bytes: token.into(), ..Default::default() };
    match call(&mut stream, SASL_AUTHENTICATE, 2, &Request::SaslAuthenticate(token)) {
        Response::SaslAuthenticate(response) => response.error_code == 0,
        other => panic!("{other:?}"),
    }
}

/// Starts a broker with a plaintext admin listener and a second listener with the given name.
/// Returns the broker, an admin connection and the second listener's address.
fn broker_with_listener(name: &str, settings: &[(&str, &str)]) -> (TestBroker, TcpStream, String) {
    let port = crate::support::reserved_port();
    let listeners = format!("PLAINTEXT://127.0.0.1:0,{name}://127.0.0.1:{port}");
    let mut all = vec![("listeners", listeners.as_str())];
    all.extend(settings);
    let broker = TestBroker::start_with(&all);
    let operator = plain(&broker.bootstrap());
    (broker, operator, format!("127.0.0.1:{port}"))
}

#[test]
fn added_user_can_authenticate_and_removed_user_cannot() {
    let jaas = "listener.name.sasl_plaintext.plain.sasl.jaas.config";
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let alice = format!("{module} user_alice=a;");
    let settings = [
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("connection.failed.authentication.delay.ms", "1"),
        (jaas, alice.as_str()),
    ];
    let (_broker, mut operator, address) = broker_with_listener("SASL_PLAINTEXT", &settings);
    assert!(authenticates(&address, "\0alice\0a") && !authenticates(&address, "\0bob\0b"));
    set(&mut operator, jaas, &format!("{module} user_bob=b;"));
    wait_until("bob is known", || authenticates(&address, "\0bob\0b"));
    assert!(!authenticates(&address, "\0alice\0a"));
}

#[test]
fn listener_switches_certificate_and_keeps_it_if_the_next_keystore_is_missing() {
    let (first, second) = (store("server.pem"), store("renewed.pem"));
    let path = |path: &std::path::Path| path.to_str().expect("UTF-8").to_owned();
    let first = path(&first);
    let settings = [("ssl.keystore.type", "PEM"), ("ssl.keystore.location", first.as_str())];
    let (_broker, mut operator, address) = broker_with_listener("SSL", &settings);
    let shown = || {
        let stream = encrypted(&address, None).expect("encrypted");
        stream.conn.peer_certificates().expect("a certificate")[0].to_vec()
    };
    let before = shown();
    let location = "listener.name.ssl.ssl.keystore.location";
    set(&mut operator, location, &path(&second));
    wait_until("another certificate", || shown() != before);
    let after = shown();
    wait_for_error(&["keeping the previous configuration", "/nowhere.pem"], || {
        set(&mut operator, location, "/nowhere.pem");
    });
    assert_eq!(shown(), after);
}

#[test]
fn listener_stays_closed_at_startup_until_its_dynamic_config_is_usable() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("new.pem");
    fs::copy(store("renewed.pem"), &file).expect("copied");
    let first = store("server.pem");
    let first = first.to_str().expect("UTF-8");
    let settings = [("ssl.keystore.type", "PEM"), ("ssl.keystore.location", first)];
    let (mut broker, mut operator, address) = broker_with_listener("SSL", &settings);
    let shown = |address: &str| {
        let stream = encrypted(address, None).expect("encrypted");
        stream.conn.peer_certificates().expect("a certificate")[0].to_vec()
    };
    let before = shown(&address);
    set(&mut operator, "listener.name.ssl.ssl.keystore.location", file.to_str().expect("UTF-8"));
    wait_until("another certificate", || shown(&address) != before);
    let after = shown(&address);
    fs::remove_file(&file).expect("removed");
    broker.restart();
    // Falling back to the static config could admit clients that the dynamic config excludes.
    let early = plain(&address);
    // An open listener would accept the early connection, with the old certificate, during these.
    for _ in 0..3 {
        assert!(is_served(&mut plain(&broker.bootstrap())));
    }
    fs::copy(store("renewed.pem"), &file).expect("copied");
    let early = encrypt(early, None).expect("served");
    assert_eq!(early.conn.peer_certificates().expect("a certificate")[0].to_vec(), after);
}

#[test]
fn lowered_max_connections_per_ip_applies_to_new_connections() {
    let broker = TestBroker::start_with(&[]);
    let mut operator = plain(&broker.bootstrap());
    assert!(is_served(&mut plain(&broker.bootstrap())));
    set(&mut operator, "max.connections.per.ip", "1");
    wait_until("a second connection is rejected", || !is_served(&mut plain(&broker.bootstrap())));
    set(&mut operator, "max.connections.per.ip.overrides", "127.0.0.1:9");
    wait_until("the per-address override applies", || is_served(&mut plain(&broker.bootstrap())));
}

#[test]
fn measured_request_time_throttles_a_client_with_a_request_percentage() {
    let broker = TestBroker::start();
    let mut stream = plain(&broker.bootstrap());
    let entity = quotas::EntityData::default()
        .with_entity_type(KafkaString::from_static("client-id"))
        .with_entity_name(Some(KafkaString::from_static("live")));
    let key = KafkaString::from_static("request_percentage");
    let op = quotas::OpData::default().with_key(key).with_value(0.000_1);
    let entry = quotas::EntryData::default().with_entity(vec![entity]).with_ops(vec![op]);
    let request = AlterClientQuotasRequestData::default().with_entries(vec![entry]);
    call(&mut stream, ALTER_QUOTAS, 1, &Request::AlterClientQuotas(request));
    wait_until("the client is throttled", || {
        let request = Request::Metadata(MetadataRequestData::default());
        let response = call(&mut stream, METADATA, 9, &request);
        matches!(response, Response::Metadata(data) if data.throttle_time_ms > 0)
    });
}
