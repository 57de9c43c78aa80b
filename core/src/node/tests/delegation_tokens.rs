//! Tests the delegation token APIs. The expected error codes are those of Apache Kafka 4.4.0, except
//! for the owners that it accepts without validation.

use alloc::vec::Vec;
use alloc::{format, vec};

use kacrab_protocol::generated::create_acls_request::AclCreation;
use kacrab_protocol::generated::create_delegation_token_request::CreatableRenewers;
use kacrab_protocol::generated::describe_delegation_token_request::DescribeDelegationTokenOwner;
use kacrab_protocol::generated::{
    CreateAclsRequestData, CreateDelegationTokenRequestData, CreateDelegationTokenResponseData,
    DescribeConfigsRequestData, DescribeDelegationTokenRequestData,
    ExpireDelegationTokenRequestData, RenewDelegationTokenRequestData,
    describe_configs_request::DescribeConfigsResource,
};

use super::requests::text;
use crate::access::{Operation, Principal, ResourceType, ScramMechanism};
use crate::config::{AuthorizerClass, BrokerConfig};
use crate::error::ErrorCode;
use crate::io::{ConnId, Input};
use crate::node::testing::TestNode;
use crate::wire::{Request, Response, code_of};

pub(super) type Token = CreateDelegationTokenResponseData;

const SECRET_KEY: &str = "the master key";
pub(super) const EXPIRY_MS: i64 = 10_000;
const MAX_MS: i64 = 25_000;
pub(super) const CHECK_INTERVAL_MS: u64 = 60_000;
const CONN: ConnId = ConnId(1);

pub(super) fn enable_tokens(config: &mut BrokerConfig) {
    config.set("delegation.token.secret.key", SECRET_KEY).unwrap();
    config.delegation_token_expiry_time_ms = EXPIRY_MS;
    config.delegation_token_max_lifetime_ms = MAX_MS;
    config.delegation_token_expiry_check_interval_ms = CHECK_INTERVAL_MS;
}

/// Starts a node with an authorizer, whose super user is `admin`.
fn start() -> TestNode {
    TestNode::open_with(|config| {
        enable_tokens(config);
        config.authorizer_class_name = Some(AuthorizerClass::Standard);
        config.set("super.users", "User:admin").unwrap();
    })
}

fn principal(text: &str) -> Principal {
    Principal::parse(text).unwrap()
}

pub(super) fn create(owner: Option<&str>, renewers: &[&str]) -> Request {
    let renewer = |it: Principal| {
        CreatableRenewers::default()
            .with_principal_type(text(it.kind()))
            .with_principal_name(text(it.name()))
    };
    Request::CreateDelegationToken(CreateDelegationTokenRequestData {
        owner_principal_type: owner.map(|it| text(principal(it).kind())),
        owner_principal_name: owner.map(|it| text(principal(it).name())),
        renewers: renewers.iter().map(|it| renewer(principal(it))).collect(),
        max_lifetime_ms: -1,
        ..Default::default()
    })
}

pub(super) fn renew(token: &Token, period_ms: i64) -> Request {
    let data = RenewDelegationTokenRequestData::default().with_hmac(token.hmac.clone());
    Request::RenewDelegationToken(data.with_renew_period_ms(period_ms))
}

pub(super) fn expire(token: &Token, period_ms: i64) -> Request {
    let data = ExpireDelegationTokenRequestData::default().with_hmac(token.hmac.clone());
    Request::ExpireDelegationToken(data.with_expiry_time_period_ms(period_ms))
}

fn describe(owners: Option<&[&str]>) -> Request {
    let owner = |name: &&str| {
        DescribeDelegationTokenOwner::default()
            .with_principal_type(text("User"))
            .with_principal_name(text(name))
    };
    let owners = owners.map(|owners| owners.iter().map(owner).collect());
    Request::DescribeDelegationToken(
        DescribeDelegationTokenRequestData::default().with_owners(owners),
    )
}

pub(super) const fn version_of(request: &Request) -> i16 {
    if matches!(request, Request::RenewDelegationToken(_) | Request::ExpireDelegationToken(_)) {
        2
    } else {
        3
    }
}

impl TestNode {
    pub(super) fn authenticate_as(&mut self, user: &str) {
        self.input(Input::LoggedIn { conn: CONN, principal: Principal::user(user) });
    }

    fn call_as(&mut self, user: &str, request: Request) -> Response {
        self.authenticate_as(user);
        self.call(version_of(&request), request)
    }

    fn error_as(&mut self, user: &str, request: Request) -> ErrorCode {
        code_of(&self.call_as(user, request)).into()
    }

    fn create_token(&mut self, user: &str, owner: Option<&str>, renewers: &[&str]) -> Token {
        let Response::CreateDelegationToken(token) = self.call_as(user, create(owner, renewers))
        else {
            panic!()
        };
        assert_eq!(token.error_code, 0);
        *token
    }

    fn described_token_count(&mut self, user: &str, owners: Option<&[&str]>) -> usize {
        let Response::DescribeDelegationToken(data) = self.call_as(user, describe(owners)) else {
            panic!()
        };
        assert_eq!(data.error_code, 0);
        data.tokens.len()
    }

    /// Returns the expiry time of a token, if a client can authenticate with it.
    pub(super) fn token_expiry_ms(&self, token: &Token) -> Option<i64> {
        let (found, hmac) =
            self.inner.view().valid_delegation_token(token.token_id.as_str(), self.wall_ms())?;
        assert_eq!(hmac, token.hmac);
        Some(found.expiry_ms)
    }

    pub(super) fn stored_token_count(&self) -> usize {
        self.inner.view().access().tokens().len()
    }

    fn grant(&mut self, user: &str, operation: Operation, kind: ResourceType, name: &str) {
        let creation = AclCreation {
            resource_type: kind.code(),
            resource_name: text(name),
            resource_pattern_type: 3,
            principal: text(&format!("User:{user}")),
            host: text("*"),
            operation: operation.code(),
            permission_type: 3,
            ..Default::default()
        };
        let request =
            Request::CreateAcls(CreateAclsRequestData::default().with_creations(vec![creation]));
        self.call_as("admin", request)
            .for_each_error(|code| panic!("CreateAcls failed with {code}"));
    }
}

fn all_requests(token: &Token) -> [Request; 4] {
    [create(None, &[]), describe(None), renew(token, -1), expire(token, -1)]
}

#[test]
fn hmac_is_derived_from_the_token_id_as_in_kafka() {
    let token = start().create_token("alice", None, &[]);
    let id = token.token_id.as_str();
    assert_eq!(token.hmac, ScramMechanism::Sha512.hmac(SECRET_KEY.as_bytes(), id.as_bytes()));
    assert_eq!(id.len(), 22, "{id} is a UUID in Base64");
}

#[test]
fn tokens_are_disabled_without_a_secret_key() {
    let mut node = start();
    let token = node.create_token("alice", None, &[]);
    node.configure(|config| config.set("delegation.token.secret.key", "").unwrap());
    let mut node = node.crash();
    assert_eq!(node.token_expiry_ms(&token), None);
    for request in all_requests(&token) {
        assert_eq!(node.error_as("alice", request), ErrorCode::DelegationTokenAuthDisabled);
    }
}

#[test]
fn new_secret_key_invalidates_existing_hmacs() {
    let mut node = start();
    let token = node.create_token("alice", None, &[]);
    node.configure(|config| config.set("delegation.token.secret.key", "another").unwrap());
    assert_eq!(
        node.crash().error_as("alice", renew(&token, -1)),
        ErrorCode::DelegationTokenNotFound
    );
}

#[test]
fn secret_key_is_not_described() {
    let resource = DescribeConfigsResource {
        resource_type: 4,
        resource_name: text("1"),
        configuration_keys: Some(vec![text("delegation.token.secret.key")]),
        ..Default::default()
    };
    let data = DescribeConfigsRequestData::default()
        .with_resources(vec![resource])
        .with_include_synonyms(true);
    let described = format!("{:?}", start().call_as("admin", Request::DescribeConfigs(data)));
    assert!(
        described.contains("is_sensitive: true") && !described.contains(SECRET_KEY),
        "{described}"
    );
}

#[test]
fn anonymous_client_cannot_send_token_requests() {
    let mut node = start();
    let token = node.create_token("alice", None, &["User:ANONYMOUS"]);
    node.input(Input::ConnectionClosed { conn: CONN });
    node.input(Input::ConnectionOpened { conn: CONN, host: "/127.0.0.1".into() });
    for request in all_requests(&token) {
        let code = code_of(&node.call(version_of(&request), request));
        assert_eq!(code, ErrorCode::DelegationTokenRequestNotAllowed.code());
    }
}

#[test]
fn token_requests_are_rejected_until_the_client_reauthenticates_without_a_token() {
    let mut node = start();
    let token = node.create_token("alice", None, &[]);
    node.input(Input::TokenAuthenticated { conn: CONN, owner: Principal::user("alice") });
    for request in all_requests(&token) {
        let code = code_of(&node.call(version_of(&request), request));
        assert_eq!(code, ErrorCode::DelegationTokenRequestNotAllowed.code());
    }
    assert_eq!(node.error_as("alice", renew(&token, -1)), ErrorCode::None);
}

#[test]
fn token_for_another_owner_requires_create_tokens() {
    let mut node = start();
    node.grant("bob", Operation::CreateTokens, ResourceType::User, "User:alice");
    let token = node.create_token("bob", Some("User:alice"), &[]);
    assert_eq!(
        (token.principal_name.as_str(), token.token_requester_principal_name.as_str()),
        ("alice", "bob")
    );
    let denied = node.error_as("bob", create(Some("User:admin"), &[]));
    assert_eq!(denied, ErrorCode::DelegationTokenAuthorizationFailed);
}

#[test]
fn invalid_principals_are_rejected() {
    let mut node = start();
    let long = format!("User:{}", "x".repeat(32_767));
    for (request, code) in [
        (create(None, &["Group:bob"]), ErrorCode::InvalidPrincipalType),
        (create(Some("Group:bob"), &[]), ErrorCode::InvalidPrincipalType),
        (create(None, &[&long]), ErrorCode::InvalidRequest),
    ] {
        assert_eq!(node.error_as("admin", request), code);
    }
    assert_eq!(node.stored_token_count(), 0);
}

#[test]
fn only_the_owner_and_the_renewers_may_change_the_expiry() {
    let mut node = start();
    let token = node.create_token("admin", Some("User:alice"), &["User:bob"]);
    let mismatch = ErrorCode::DelegationTokenOwnerMismatch;
    for (user, code) in [
        ("alice", ErrorCode::None),
        ("bob", ErrorCode::None),
        ("admin", mismatch),
        ("carol", mismatch),
    ] {
        assert_eq!(node.error_as(user, renew(&token, -1)), code, "{user}");
        assert_eq!(node.error_as(user, expire(&token, 5_000)), code, "{user}");
    }
}

#[test]
fn renewal_is_limited_by_the_expiry_time_and_the_maximum_lifetime() {
    let mut node = start();
    let token = node.create_token("alice", None, &[]);
    assert_eq!(token.max_timestamp_ms, token.issue_timestamp_ms + MAX_MS);
    for lifetime_ms in [9_000 + EXPIRY_MS, MAX_MS] {
        node.pass_ms(9_000);
        node.call_as("alice", renew(&token, i64::MAX));
        assert_eq!(node.token_expiry_ms(&token), Some(token.issue_timestamp_ms + lifetime_ms));
    }
}

#[test]
fn expired_token_is_rejected_before_it_is_removed() {
    let mut node = start();
    let token = node.create_token("alice", None, &[]);
    node.pass_ms(EXPIRY_MS as u64 + 1);
    assert_eq!((node.token_expiry_ms(&token), node.stored_token_count()), (None, 1));
    assert_eq!(node.error_as("alice", renew(&token, -1)), ErrorCode::DelegationTokenExpired);
    assert_eq!(node.error_as("alice", expire(&token, 1_000)), ErrorCode::DelegationTokenExpired);
}

#[test]
fn periodic_check_removes_only_expired_tokens() {
    let mut node = start();
    let old = node.create_token("alice", None, &[]);
    node.pass_ms(CHECK_INTERVAL_MS - 1_000);
    let new = node.create_token("alice", None, &[]);
    node.pass_ms(2_000);
    assert_eq!(node.error_as("alice", renew(&old, -1)), ErrorCode::DelegationTokenNotFound);
    assert_eq!(node.error_as("alice", renew(&new, -1)), ErrorCode::None);
    node.pass_ms(CHECK_INTERVAL_MS);
    assert_eq!(node.stored_token_count(), 0);
}

#[test]
fn token_changes_survive_a_crash() {
    let mut node = start();
    let [renewed, removed] = [(); 2].map(|()| node.create_token("alice", None, &[]));
    node.call_as("alice", renew(&renewed, 5_000));
    node.call_as("alice", expire(&removed, -1));
    let mut node = node.crash();
    assert_eq!(node.token_expiry_ms(&renewed), Some(renewed.issue_timestamp_ms + 5_000));
    assert_eq!(node.error_as("alice", renew(&renewed, -1)), ErrorCode::None);
    assert_eq!(node.error_as("alice", renew(&removed, -1)), ErrorCode::DelegationTokenNotFound);
}

#[test]
fn renewal_does_not_restore_a_token_whose_removal_is_in_flight() {
    let mut node = start();
    let token = node.create_token("alice", None, &[]);
    let ids = node.send_at_once(vec![(2, expire(&token, -1)), (2, renew(&token, -1))]);
    let codes: Vec<_> = ids.into_iter().map(|id| code_of(&node.await_response(id))).collect();
    assert_eq!(codes, [0, ErrorCode::DelegationTokenNotFound.code()]);
    assert_eq!(node.stored_token_count(), 0);
}

#[test]
fn token_is_described_to_its_principals_and_to_those_with_an_acl() {
    let mut node = start();
    node.grant("requester", Operation::CreateTokens, ResourceType::User, "User:alice");
    let token = node.create_token("requester", Some("User:alice"), &["User:renewer"]);
    node.create_token("other", None, &[]);
    node.grant(
        "by-id",
        Operation::Describe,
        ResourceType::DelegationToken,
        token.token_id.as_str(),
    );
    node.grant("by-owner", Operation::DescribeTokens, ResourceType::User, "User:alice");
    for user in ["alice", "requester", "renewer", "by-id", "by-owner"] {
        assert_eq!(node.described_token_count(user, None), 1, "{user}");
    }
    assert_eq!(node.described_token_count("carol", Some(&["alice"])), 0);
}

#[test]
fn owner_filter_matches_any_principal_of_a_token() {
    let mut node = start();
    node.create_token("alice", None, &["User:bob"]);
    node.create_token("bob", None, &[]);
    for (owners, count) in
        [(None, 2), (Some(&[][..]), 0), (Some(&["alice"]), 1), (Some(&["bob"]), 2)]
    {
        assert_eq!(node.described_token_count("admin", owners), count, "{owners:?}");
    }
}
