//! Tests OAUTHBEARER authentication against an issuer that rotates its JWKS keys and is sometimes
//! unavailable.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::{SystemTime, UNIX_EPOCH};

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use verdict_testkit::test_broker::TestBroker;

use crate::support::connection::{plain, round_trip, store};
use crate::support::wait_until;

/// A signing key of the issuer.
struct SigningKey {
    id: &'static str,
    pair: EcdsaKeyPair,
}

impl SigningKey {
    fn new(id: &'static str) -> Self {
        let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).expect("a key");
        Self { id, pair }
    }

    /// Returns a JWKS that contains only this key.
    fn jwks(&self) -> String {
        let (x, y) = self.pair.public_key().as_ref()[1..].split_at(32);
        let [x, y] = [x, y].map(|half| URL_SAFE_NO_PAD.encode(half));
        let (id, kind) = (self.id, r#""kty":"EC","crv":"P-256","use":"sig""#);
        format!(r#"{{"keys":[{{{kind},"kid":"{id}","x":"{x}","y":"{y}"}}]}}"#)
    }

    fn token(&self) -> String {
        self.token_with_header("")
    }

    /// Returns a token whose header starts with these fields.
    fn token_with_header(&self, fields: &str) -> String {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs();
        let header = format!(r#"{{{fields}"alg":"ES256","kid":"{}"}}"#, self.id);
        let claims =
            format!(r#"{{"sub":"olga","aud":"kafka","iss":"i","iat":{now},"exp":{}}}"#, now + 600);
        let [header, claims] = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part));
        let text = format!("{header}.{claims}");
        let signature = self.pair.sign(&SystemRandom::new(), text.as_bytes()).expect("signed");
        format!("{text}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}

#[derive(Default)]
struct IssuerState {
    /// The JWKS that the issuer serves, or `None` while it is unavailable.
    jwks: Option<String>,
    /// The number of connections since the JWKS last changed.
    connections: u32,
}

type ServedJwks = Arc<Mutex<IssuerState>>;

/// Starts an issuer on loopback and returns its port.
fn issuer(response: ServedJwks) -> u16 {
    let text = std::fs::read(store("server.pem")).expect("a file");
    let chain = CertificateDer::pem_slice_iter(&text).map(|one| one.expect("a certificate"));
    let key = PrivateKeyDer::from_pem_slice(&text).expect("a key");
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_no_client_auth()
        .with_single_cert(chain.collect(), key)
        .expect("the key matches the certificate");
    let config = Arc::new(config);
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = listener.local_addr().expect("its address").port();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let mut state = response.lock().expect("no panic");
            state.connections += 1;
            let body = state.jwks.clone();
            drop(state);
            // Errors are ignored, because the broker retries a failed fetch.
            if let Some(body) = body {
                serve(stream, Arc::clone(&config), &body).unwrap_or(());
            }
        }
    });
    port
}

fn serve(stream: TcpStream, config: Arc<ServerConfig>, body: &str) -> io::Result<()> {
    let connection = ServerConnection::new(config).expect("a connection");
    let mut stream = BufReader::new(StreamOwned::new(connection, stream));
    let mut line = String::new();
    while line != "\r\n" {
        line.clear();
        stream.read_line(&mut line)?;
    }
    let length = body.len();
    let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n");
    stream.get_mut().write_all(format!("{head}{body}").as_bytes())?;
    stream.get_mut().flush()
}

/// Returns whether a client can authenticate with this token.
fn authenticates(broker: &TestBroker, token: &str) -> bool {
    let mut stream = plain(&broker.bootstrap());
    // After SaslHandshake v0, SASL messages are sent without a Kafka header.
    let mut handshake = vec![0, 17, 0, 0, 0, 0, 0, 7, 0xff, 0xff, 0, 11];
    handshake.extend(b"OAUTHBEARER");
    let message = format!("n,,\x01auth=Bearer {token}\x01\x01").into_bytes();
    let mut response = Vec::new();
    for frame in [handshake, message] {
        let length = u32::try_from(frame.len()).expect("small").to_be_bytes();
        response = round_trip(&mut stream, &[&length, &*frame].concat()).expect("a response");
    }
    response.is_empty()
}

fn start_broker(response: &ServedJwks) -> TestBroker {
    let port = issuer(Arc::clone(response));
    let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
    let (ca, prefix) = (store("ca.pem"), "listener.name.sasl_plaintext.oauthbearer.sasl");
    let trust = format!(
        "{module} ssl.truststore.type=PEM ssl.truststore.location=\"{}\";",
        ca.to_str().expect("UTF-8")
    );
    TestBroker::start_with(&[
        ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        (&format!("{prefix}.jaas.config"), &trust),
        (
            &format!("{prefix}.server.callback.handler.class"),
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
        ),
        ("sasl.oauthbearer.jwks.endpoint.url", &format!("https://localhost:{port}/keys")),
        ("sasl.oauthbearer.jwks.endpoint.refresh.ms", "200"),
        ("sasl.oauthbearer.expected.audience", "kafka"),
        ("sasl.oauthbearer.expected.issuer", "i"),
    ])
}

fn wait_until_accepted(broker: &TestBroker, token: &str) {
    wait_until("authentication succeeds", || authenticates(broker, token));
}

#[test]
fn jwks_is_refreshed_and_cached_while_the_issuer_is_unavailable() {
    let (first, second) = (SigningKey::new("first"), SigningKey::new("second"));
    let response = ServedJwks::default();
    let broker = start_broker(&response);
    let publish = |jwks| *response.lock().expect("no panic") = IssuerState { jwks, connections: 0 };
    assert!(!authenticates(&broker, &first.token()), "the issuer is unavailable at startup");
    publish(Some(first.jwks()));
    wait_until_accepted(&broker, &first.token());
    assert!(!authenticates(&broker, &second.token()));
    publish(None);
    // The second attempt shows that the broker has handled the failure of the first.
    wait_until("the broker retries", || response.lock().expect("no panic").connections >= 2);
    assert!(authenticates(&broker, &first.token()), "the cached keys stay valid");
    publish(Some(second.jwks()));
    wait_until_accepted(&broker, &second.token());
    assert!(!authenticates(&broker, &first.token()), "a revoked key is rejected");
}

#[test]
fn token_with_a_critical_header_is_rejected() {
    let key = SigningKey::new("first");
    let broker =
        start_broker(&Arc::new(Mutex::new(IssuerState { jwks: Some(key.jwks()), connections: 0 })));
    wait_until_accepted(&broker, &key.token_with_header(r#""bound":1,"#));
    assert!(!authenticates(&broker, &key.token_with_header(r#""crit":["bound"],"bound":1,"#)));
}
