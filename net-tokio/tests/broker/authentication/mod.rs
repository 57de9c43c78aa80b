//! Tests client authentication with passwords and certificates.
#![expect(clippy::disallowed_methods, reason = "connections are muted in real time")]

mod delegation_tokens;
mod tokens;

use std::io::{self, Read, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::{
    AlterClientQuotasRequestData, CreateTopicsRequestData, MetadataRequestData,
    SaslAuthenticateRequestData, SaslHandshakeRequestData, alter_client_quotas_request as quotas,
    create_topics_request,
};
use verdict_core::wire::{Request, Response, client};
use verdict_testkit::manual_clock::ManualClock;
use verdict_testkit::test_broker::TestBroker;

use crate::support::connection::{TlsStream, encrypted, frame, plain, round_trip, store};
use crate::support::log::wait_for_error;
use crate::support::{TIMEOUT, wait_until};

const SASL_HANDSHAKE: i16 = 17;
const SASL_AUTHENTICATE: i16 = 36;
const METADATA: i16 = 3;
const CREATE_TOPICS: i16 = 19;
const ALTER_QUOTAS: i16 = 49;

const USERS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required \
    user_alice=\"a secret\" user_bob=b;";

fn call(
    stream: &mut (impl Read + Write),
    key: i16,
    version: i16,
    request: Request,
) -> io::Result<Response> {
    let frame = client::encode_request(&request, version, 7, Some("logins")).expect("encodable");
    let response = round_trip(stream, &frame)?;
    Ok(client::decode_response(key, version, response.into()).expect("a response").1)
}

fn handshake(stream: &mut (impl Read + Write), mechanism: &str) -> io::Result<i16> {
    let mechanism = KafkaString::from(mechanism.to_owned());
    let request = SaslHandshakeRequestData { mechanism, ..Default::default() };
    match call(stream, SASL_HANDSHAKE, 1, Request::SaslHandshake(request))? {
        Response::SaslHandshake(response) => Ok(response.error_code),
        other => panic!("{other:?}"),
    }
}

/// Authenticates with SASL/PLAIN. Returns the session lifetime in milliseconds, or the error
/// message.
fn authenticate(stream: &mut (impl Read + Write), token: &'static str) -> Result<i64, String> {
    assert_eq!(handshake(stream, "PLAIN").expect("a response"), 0);
    let request = SaslAuthenticateRequestData { auth_bytes: token.into(), ..Default::default() };
    let response = call(stream, SASL_AUTHENTICATE, 2, Request::SaslAuthenticate(request));
    match response.expect("a response") {
        Response::SaslAuthenticate(response) if response.error_code == 0 => {
            Ok(response.session_lifetime_ms)
        }
        Response::SaslAuthenticate(response) => {
            Err(response.error_message.expect("a reason").as_str().to_owned())
        }
        other => panic!("{other:?}"),
    }
}

fn is_served(stream: &mut (impl Read + Write)) -> bool {
    let request = Request::Metadata(MetadataRequestData::default());
    matches!(call(stream, METADATA, 9, request), Ok(Response::Metadata(_)))
}

/// Starts a broker that requires SASL/PLAIN, with additional properties.
fn sasl_plain_broker(protocol: &str, more: &[(&str, &str)]) -> TestBroker {
    sasl_plain_broker_with_clock(protocol, more, &Arc::default())
}

fn sasl_plain_broker_with_clock(
    protocol: &str,
    more: &[(&str, &str)],
    clock: &Arc<ManualClock>,
) -> TestBroker {
    let listener = format!("{protocol}://127.0.0.1:0");
    let jaas = format!("listener.name.{}.plain.sasl.jaas.config", protocol.to_lowercase());
    let mut settings = vec![
        ("listeners", listener.as_str()),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("connection.failed.authentication.delay.ms", "1"),
        (&jaas, USERS),
    ];
    settings.extend(more);
    TestBroker::start_with_clock(&settings, clock)
}

#[test]
fn client_is_served_only_after_authentication() {
    let (key, none) = (store("server.pem"), "");
    let tls = [
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", key.to_str().expect("UTF-8")),
        ("ssl.truststore.location", none),
    ];
    let broker = sasl_plain_broker("SASL_SSL", &tls);
    let connect = || encrypted(&broker.bootstrap(), None).expect("encrypted");
    assert!(!is_served(&mut connect()));
    let mut alice = connect();
    assert_eq!(authenticate(&mut alice, "\0alice\0a secret"), Ok(0));
    assert!(is_served(&mut alice));
    let rejected = authenticate(&mut connect(), "\0alice\0b").expect_err("another password");
    assert_eq!(rejected, "Authentication failed: Invalid username or password");
    assert!(plaintext_is_rejected(plain(&broker.bootstrap())), "no TLS at all");
}

/// Returns whether a plaintext request to a TLS listener fails.
fn plaintext_is_rejected(mut stream: impl Read + Write) -> bool {
    handshake(&mut stream, "PLAIN").is_err()
}

#[test]
fn expired_session_closes_the_connection_unless_reauthenticated() {
    let lifetime = ("connections.max.reauth.ms", "1500");
    let clock = Arc::default();
    let broker = sasl_plain_broker_with_clock("SASL_PLAINTEXT", &[lifetime], &clock);
    let connect = || plain(&broker.bootstrap());
    let (mut renewed, mut idle, mut other) = (connect(), connect(), connect());
    for stream in [&mut renewed, &mut idle, &mut other] {
        assert_eq!(authenticate(stream, "\0alice\0a secret"), Ok(1500));
    }
    clock.advance(Duration::from_millis(1000));
    assert_eq!(authenticate(&mut renewed, "\0alice\0a secret"), Ok(1500));
    let rejected = authenticate(&mut other, "\0bob\0b").expect_err("another user");
    assert!(rejected.ends_with("from User.alice: User.bob"), "{rejected}");
    clock.advance(Duration::from_millis(1000));
    assert!(is_served(&mut renewed));
    assert!(!is_served(&mut idle));
}

#[test]
fn incomplete_handshake_is_closed_after_the_idle_timeout() {
    let key = store("server.pem");
    let tls = [
        ("connections.max.idle.ms", "500"),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", key.to_str().expect("UTF-8")),
    ];
    let broker = sasl_plain_broker("SASL_SSL", &tls);
    let mut silent = plain(&broker.bootstrap());
    assert!(matches!(silent.read(&mut [0; 64]), Ok(0)));
    // On a slow machine, the timeout can pass before an attempt reaches the state under test.
    wait_until("a connection with a partial ClientHello is closed", || {
        let mut half = plain(&broker.bootstrap());
        half.write_all(&[22, 3, 1, 2, 0, 1]).is_ok() && matches!(half.read(&mut [0; 64]), Ok(0))
    });
    wait_until("a connection is closed after its SASL handshake", || {
        let Ok(mut secure) = encrypted(&broker.bootstrap(), None) else { return false };
        matches!(handshake(&mut secure, "PLAIN"), Ok(0))
            && matches!(secure.read(&mut [0; 64]), Ok(0))
    });
}

#[test]
fn listener_enforces_its_own_max_connections() {
    let most = ("listener.name.sasl_plaintext.max.connections", "1");
    let broker = sasl_plain_broker("SASL_PLAINTEXT", &[most]);
    let mut first = plain(&broker.bootstrap());
    assert_eq!(authenticate(&mut first, "\0alice\0a secret"), Ok(0));
    let mut second = plain(&broker.bootstrap());
    second.set_read_timeout(Some(Duration::from_millis(300))).expect("a timeout");
    assert!(handshake(&mut second, "PLAIN").is_err(), "it waits");
    drop(first);
    second.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    assert_eq!(frame(&mut second).expect("the response").len(), 4 + 2 + 4 + 2 + "PLAIN".len());
}

fn common_name(stream: &TlsStream) -> String {
    let certificates = stream.conn.peer_certificates().expect("certificates");
    let (_, own) = x509_parser::parse_x509_certificate(&certificates[0]).expect("readable");
    own.subject().iter_common_name().next().expect("a name").as_str().expect("text").to_owned()
}

#[test]
fn valid_keystore_is_reloaded_and_invalid_keystore_is_ignored() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let own = dir.path().join("own.pem");
    let copy = |name: &str| std::fs::copy(store(name), &own).expect("copied");
    copy("server.pem");
    let broker = TestBroker::start_with(&[
        ("listeners", "SSL://127.0.0.1:0"),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", own.to_str().expect("UTF-8")),
    ]);
    let shown = || common_name(&encrypted(&broker.bootstrap(), None).expect("encrypted"));
    assert_eq!(shown(), "broker");
    wait_for_error(&["failed to reload TLS certificates", own.to_str().expect("UTF-8")], || {
        std::fs::write(&own, "nothing of the kind").expect("written");
    });
    assert_eq!(shown(), "broker", "the old certificate stays in use");
    copy("renewed.pem");
    wait_until("the new certificate is loaded", || shown() == "renewed");
}

#[test]
fn required_client_auth_rejects_missing_and_untrusted_certificates() {
    let (own, trusted) = (store("openssl.p12"), store("trust.jks"));
    let (open, known, stranger) =
        (crate::support::reserved_port(), crate::support::reserved_port(), store("stranger.pem"));
    let listeners = format!("SSL://127.0.0.1:0,OPEN://127.0.0.1:{open},KNOWN://127.0.0.1:{known}");
    let broker = TestBroker::start_with(&[
        ("listeners", &listeners),
        ("listener.security.protocol.map", "OPEN:SSL,SSL:SSL,KNOWN:SSL"),
        ("listener.name.ssl.ssl.client.auth", "required"),
        ("listener.name.known.ssl.client.auth", "required"),
        ("listener.name.known.ssl.truststore.type", "PEM"),
        ("listener.name.known.ssl.truststore.location", stranger.to_str().expect("UTF-8")),
        ("listener.name.known.ssl.truststore.password", ""),
        ("ssl.keystore.location", own.to_str().expect("UTF-8")),
        ("ssl.keystore.password", "changeit"),
        ("ssl.truststore.location", trusted.to_str().expect("UTF-8")),
        ("ssl.truststore.password", "changeit"),
    ]);
    let is_served =
        |address: &str, own| encrypted(address, own).is_ok_and(|mut stream| is_served(&mut stream));
    assert!(is_served(&broker.bootstrap(), Some("alice.pem")));
    assert!(!is_served(&broker.bootstrap(), None));
    assert!(
        !is_served(&broker.bootstrap(), Some("stranger.pem")),
        "the certificate is not signed by a trusted CA"
    );
    let known = format!("127.0.0.1:{known}");
    assert!(is_served(&known, Some("stranger.pem")), "its own certificate is trusted");
    assert!(!is_served(&known, Some("alice.pem")));
    assert!(
        is_served(&format!("127.0.0.1:{open}"), None),
        "this listener requires no client certificate"
    );
}

#[test]
fn throttled_connection_is_muted_for_the_throttle_time() {
    let broker = sasl_plain_broker("SASL_PLAINTEXT", &[]);
    let mut alice = plain(&broker.bootstrap());
    authenticate(&mut alice, "\0alice\0a secret").expect("the password");
    let (user, name) = (KafkaString::from_static("user"), KafkaString::from_static("alice"));
    let part = quotas::EntityData::default().with_entity_type(user).with_entity_name(Some(name));
    let key = KafkaString::from_static("controller_mutation_rate");
    let op = quotas::OpData::default().with_key(key).with_value(1.0);
    let entry = quotas::EntryData::default().with_entity(vec![part]).with_ops(vec![op]);
    let request = AlterClientQuotasRequestData::default().with_entries(vec![entry]);
    let response = call(&mut alice, ALTER_QUOTAS, 1, Request::AlterClientQuotas(request));
    assert!(matches!(response, Ok(Response::AlterClientQuotas(_))));
    // The burst covers 11 partitions. The 12th overdraws the quota, so the next request is
    // throttled.
    let create = |name, partitions| {
        let topic = create_topics_request::CreatableTopic::default()
            .with_name(KafkaString::from_static(name))
            .with_num_partitions(partitions)
            .with_replication_factor(1);
        Request::CreateTopics(CreateTopicsRequestData::default().with_topics(vec![topic]))
    };
    let first = call(&mut alice, CREATE_TOPICS, 7, create("many", 12));
    let Ok(Response::CreateTopics(first)) = first else { panic!("{first:?}") };
    assert_eq!(first.throttle_time_ms, 0);
    // Pipelining further requests does not bypass the throttle.
    let encode = |version, request: &Request| {
        client::encode_request(request, version, 7, Some("logins")).expect("encodable").to_vec()
    };
    let metadata = encode(9, &Request::Metadata(MetadataRequestData::default()));
    let mut frames = encode(7, &create("more", 1));
    (0..4).for_each(|_| frames.extend(&metadata));
    let requested = Instant::now();
    alice.write_all(&frames).expect("the write succeeds");
    let response = frame(&mut alice).expect("a response");
    let response =
        client::decode_response(CREATE_TOPICS, 7, response.into()).expect("a response").1;
    let Response::CreateTopics(response) = response else { panic!("{response:?}") };
    let wait_ms = u64::try_from(response.throttle_time_ms).expect("a non-negative throttle time");
    assert!(wait_ms > 0);
    assert!(is_served(&mut connect_as_bob(&broker)), "another connection");
    (0..4).for_each(|_| drop(frame(&mut alice).expect("a response")));
    assert!(requested.elapsed() >= Duration::from_millis(wait_ms.saturating_sub(50)));
}

fn connect_as_bob(broker: &TestBroker) -> impl Read + Write + use<> {
    let mut stream = plain(&broker.bootstrap());
    authenticate(&mut stream, "\0bob\0b").expect("the password");
    stream
}
