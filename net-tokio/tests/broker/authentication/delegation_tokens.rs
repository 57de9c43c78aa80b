//! Tests SCRAM authentication with delegation tokens.

use std::net::TcpStream;

use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;
use kacrab_protocol::generated::{
    CreateDelegationTokenRequestData, CreateDelegationTokenResponseData as Token,
    DescribeAclsRequestData, ExpireDelegationTokenRequestData,
};
use verdict_core::access::ScramMechanism::Sha256;
use verdict_core::error::ErrorCode;
use verdict_core::wire::code_of;

use super::*;

const CREATE_TOKEN: i16 = 38;
const EXPIRE_TOKEN: i16 = 40;
const DESCRIBE_ACLS: i16 = 29;
const TOKEN_AUTH: &str = ",tokenauth=true";

/// Starts a broker whose only super user is alice. Returns it with a connection of alice.
fn start() -> (TestBroker, TcpStream) {
    start_with_clock(&Arc::default())
}

fn start_with_clock(clock: &Arc<ManualClock>) -> (TestBroker, TcpStream) {
    let scram = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
    let broker = sasl_plain_broker_with_clock(
        "SASL_PLAINTEXT",
        &[
            ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
            ("listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config", scram),
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("super.users", "User:alice"),
            ("delegation.token.secret.key", "a key"),
        ],
        clock,
    );
    let mut alice = plain(&broker.bootstrap());
    authenticate(&mut alice, "\0alice\0a secret").expect("the password is correct");
    (broker, alice)
}

fn create(stream: &mut TcpStream, max_lifetime_ms: i64) -> Token {
    let data = CreateDelegationTokenRequestData { max_lifetime_ms, ..Default::default() };
    match call(stream, CREATE_TOKEN, 3, Request::CreateDelegationToken(data)) {
        Ok(Response::CreateDelegationToken(token)) => *token,
        other => panic!("{other:?}"),
    }
}

/// Authenticates with SCRAM. Returns the session lifetime in milliseconds, or `None` on a failure.
fn present(stream: &mut TcpStream, token: &Token, extension: &str) -> Option<i64> {
    assert_eq!(handshake(stream, Sha256.name()).expect("a response"), 0);
    let mut send = |message: String| {
        let data = SaslAuthenticateRequestData { auth_bytes: message.into(), ..Default::default() };
        match call(stream, SASL_AUTHENTICATE, 2, Request::SaslAuthenticate(data)) {
            Ok(Response::SaslAuthenticate(data)) => (data.error_code == 0).then_some(data),
            other => panic!("{other:?}"),
        }
    };
    let bare = format!("n={},r=abc{extension}", token.token_id.as_str());
    let challenge =
        String::from_utf8(send(format!("n,,{bare}"))?.auth_bytes.into()).expect("ASCII");
    let parts: Vec<&str> = challenge.split(',').map(|part| &part[2..]).collect();
    let (salt, iterations) =
        (BASE64.decode(parts[1]).expect("Base64"), parts[2].parse().expect("a number"));
    let salted = Sha256.salted_password(&BASE64.encode(&token.hmac), &salt, iterations);
    let (key, last) = (Sha256.hmac(&salted, b"Client Key"), format!("c=biws,r={}", parts[0]));
    let mask = Sha256.hmac(&Sha256.hash(&key), format!("{bare},{challenge},{last}").as_bytes());
    let proof: Vec<u8> = key.iter().zip(mask).map(|(key, mask)| key ^ mask).collect();
    Some(send(format!("{last},p={}", BASE64.encode(proof)))?.session_lifetime_ms)
}

#[test]
fn token_has_the_permissions_of_its_owner_except_for_token_requests() {
    let (broker, mut alice) = start();
    let mut worker = plain(&broker.bootstrap());
    present(&mut worker, &create(&mut alice, -1), TOKEN_AUTH).expect("the token is valid");
    let any = DescribeAclsRequestData {
        resource_type_filter: 1,
        pattern_type_filter: 1,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    let response =
        call(&mut worker, DESCRIBE_ACLS, 3, Request::DescribeAcls(any)).expect("a response");
    response.for_each_error(|code| panic!("DescribeAcls failed with {code}"));
    assert_eq!(
        create(&mut worker, -1).error_code,
        ErrorCode::DelegationTokenRequestNotAllowed.code()
    );
}

#[test]
fn token_is_rejected_with_another_hmac_or_without_the_extension() {
    let (broker, mut alice) = start();
    let (token, other) = (create(&mut alice, -1), create(&mut alice, -1));
    assert_eq!(present(&mut plain(&broker.bootstrap()), &token, ""), None);
    assert_eq!(
        present(&mut plain(&broker.bootstrap()), &token.with_hmac(other.hmac), TOKEN_AUTH),
        None
    );
}

#[test]
fn removed_token_is_rejected_although_its_credential_is_cached() {
    let (broker, mut alice) = start();
    let (token, mut worker) = (create(&mut alice, -1), plain(&broker.bootstrap()));
    present(&mut worker, &token, TOKEN_AUTH).expect("the token is valid");
    let data = ExpireDelegationTokenRequestData::default().with_hmac(token.hmac.clone());
    let request = Request::ExpireDelegationToken(data.with_expiry_time_period_ms(-1));
    assert_eq!(code_of(&call(&mut alice, EXPIRE_TOKEN, 2, request).expect("a response")), 0);
    assert_eq!(present(&mut worker, &token, TOKEN_AUTH), None);
}

#[test]
fn session_ends_when_the_token_expires() {
    let clock = Arc::default();
    let (broker, mut alice) = start_with_clock(&clock);
    let (token, mut worker) = (create(&mut alice, 4_000), plain(&broker.bootstrap()));
    let lifetime_ms = present(&mut worker, &token, TOKEN_AUTH).expect("the token is valid");
    assert_eq!(lifetime_ms, 4_000);
    clock.advance(Duration::from_millis(4_001));
    assert!(!is_served(&mut worker));
    assert_eq!(present(&mut plain(&broker.bootstrap()), &token, TOKEN_AUTH), None);
}
