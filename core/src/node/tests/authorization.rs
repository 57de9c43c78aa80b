//! Tests authorization, SCRAM credentials and quotas. The expected responses are those that Apache
//! Kafka 4.4.0 returns to a client with the same ACLs.

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use kacrab_protocol::generated::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kacrab_protocol::generated::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kacrab_protocol::generated::create_acls_request::AclCreation;
use kacrab_protocol::generated::delete_acls_request::DeleteAclsFilter;
use kacrab_protocol::generated::metadata_request::MetadataRequestTopic;
use kacrab_protocol::generated::{
    AlterClientQuotasRequestData, AlterUserScramCredentialsRequestData, CreateAclsRequestData,
    DeleteAclsRequestData, DescribeAclsRequestData, MetadataRequestData,
};

use super::error_codes::{TOPIC_AUTHORIZATION_FAILED, UNKNOWN_TOPIC_OR_PARTITION};
use super::queries::{COMMITTED, fetch_request, fetched};
use super::requests::{
    COMMIT, LONG_MS, TestProducer, batch, create_topics, delete_topics, end, init, inited, produce,
    produced, text,
};
use crate::access::{Operation, Principal, ScramCredential, ScramMechanism};
use crate::error::ErrorCode;
use crate::io::{ConnId, Input};
use crate::node::StateKind;
use crate::node::testing::TestNode;
use crate::wire::{Request, Response};

pub(super) const BOB: u64 = 7;
const ANY: i8 = 1;

/// Starts a node with an authorizer. Unauthenticated clients are super users, and bob is subject to
/// ACLs.
fn with_authorizer() -> TestNode {
    let mut node = TestNode::open_with(|config| {
        let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        config.set("authorizer.class.name", class).expect("the authorizer class is supported");
        config.set("super.users", "User:ANONYMOUS").expect("the principal is valid");
    });
    node.topic("orders", 1);
    node.topic("others", 1);
    node.plain("orders-0", 3);
    node.authenticate_bob();
    node
}

pub(super) fn delete_acls_of_bob() -> Request {
    let filter = DeleteAclsFilter {
        resource_type_filter: ANY,
        pattern_type_filter: ANY,
        principal_filter: Some(text("User:bob")),
        operation: ANY,
        permission_type: ANY,
        ..Default::default()
    };
    let data = DeleteAclsRequestData { filters: vec![filter], ..Default::default() };
    Request::DeleteAcls(data)
}

impl TestNode {
    fn authenticate_bob(&mut self) {
        let principal = Principal::user("bob");
        self.input(Input::LoggedIn { conn: ConnId(BOB), principal });
    }

    fn as_bob(&mut self, version: i16, request: Request) -> Response {
        let id = self.send_over(BOB, version, request);
        self.await_response(id)
    }

    /// Creates an ACL that allows bob an operation on a topic.
    fn allow(&mut self, operation: Operation, topic: &str) {
        self.allow_on(operation, 2, topic);
    }

    /// Lets bob join group `g`, and creates the offsets topic.
    fn allow_group(&mut self) {
        self.allow_on(Operation::Read, 3, "g");
        self.call(4, super::requests::find_coordinator("g", 0));
    }

    fn allow_on(&mut self, operation: Operation, resource_type: i8, name: &str) {
        let creation = AclCreation {
            resource_type,
            resource_name: text(name),
            resource_pattern_type: 3,
            principal: text("User:bob"),
            host: text("*"),
            operation: operation.code(),
            permission_type: 3,
            ..Default::default()
        };
        let data = CreateAclsRequestData { creations: vec![creation], ..Default::default() };
        let Response::CreateAcls(reply) = self.call(3, Request::CreateAcls(data)) else { panic!() };
        assert_eq!(reply.results[0].error_code, 0);
    }

    /// Deletes all of bob's ACLs and returns how many there were.
    fn delete_acls(&mut self) -> usize {
        let Response::DeleteAcls(reply) = self.call(3, delete_acls_of_bob()) else { panic!() };
        reply.filter_results[0].matching_acls.len()
    }

    fn acl_count(&mut self) -> usize {
        let data = DescribeAclsRequestData {
            resource_type_filter: ANY,
            pattern_type_filter: ANY,
            operation: ANY,
            permission_type: ANY,
            ..Default::default()
        };
        let request = Request::DescribeAcls(data);
        let Response::DescribeAcls(reply) = self.call(3, request) else { panic!() };
        assert_eq!(reply.error_code, 0);
        reply.resources.iter().map(|resource| resource.acls.len()).sum()
    }

    /// Sends Metadata as bob for the given topics, or for all. Returns each topic's name and error
    /// code.
    fn metadata_as_bob(&mut self, topics: Option<&[&str]>) -> Vec<(String, i16)> {
        let topic =
            |name: &&str| MetadataRequestTopic { name: Some(text(name)), ..Default::default() };
        let topics = topics.map(|topics| topics.iter().map(topic).collect());
        let data =
            MetadataRequestData { topics, allow_auto_topic_creation: true, ..Default::default() };
        let Response::Metadata(reply) = self.as_bob(9, Request::Metadata(data)) else { panic!() };
        let topic_codes = reply.topics.iter().map(|topic| {
            let name = topic.name.as_ref().expect("the topic was requested by name");
            (String::from(name.as_str()), topic.error_code)
        });
        topic_codes.collect()
    }

    fn produce_as_bob(&mut self, to: &str) -> i16 {
        let request = produce(11, None, to, batch(TestProducer::NONE, -1, 1, false));
        let Response::Produce(reply) = self.as_bob(11, request) else { panic!() };
        reply.responses[0].partition_responses[0].error_code
    }
}

#[test]
fn produce_requires_a_write_acl_that_survives_a_crash() {
    let mut node = with_authorizer();
    assert_eq!(node.produce_as_bob("orders-0"), TOPIC_AUTHORIZATION_FAILED);
    node.allow(Operation::Write, "orders");
    for _ in 0..2 {
        assert_eq!(node.produce_as_bob("orders-0"), 0);
        assert_eq!(node.produce_as_bob("others-0"), TOPIC_AUTHORIZATION_FAILED);
        node = node.crash();
        node.authenticate_bob();
    }
    assert_eq!(node.acl_count(), 1);
    assert_eq!(node.delete_acls(), 1);
    assert_eq!(node.produce_as_bob("orders-0"), TOPIC_AUTHORIZATION_FAILED);
}

#[test]
fn delayed_fetch_is_rejected_after_its_acl_is_deleted() {
    let mut node = with_authorizer();
    node.allow(Operation::Read, "orders");
    let mut request = fetch_request(COMMITTED, &[("orders-0", 3)]);
    (request.max_wait_ms, request.min_bytes) = (10_000, 1);
    let pending = node.send_over(BOB, 12, Request::Fetch(request.clone()));
    assert!(node.take(pending).is_none(), "no records are available yet");
    assert_eq!(node.delete_acls(), 1);
    node.plain("orders-0", 1);
    let parts = fetched(node.await_response(pending));
    assert_eq!((parts[0].code, parts[0].records.len()), (TOPIC_AUTHORIZATION_FAILED, 0));
    let again = node.send_over(BOB, 12, Request::Fetch(request));
    let parts = fetched(node.take(again).expect("an unauthorized fetch completes immediately"));
    assert_eq!(parts[0].code, TOPIC_AUTHORIZATION_FAILED);
}

#[test]
fn held_request_is_rejected_after_its_acl_is_deleted() {
    let mut node = with_authorizer();
    node.allow_on(Operation::Write, 5, "a");
    let producer = node.init("a").unwrap();
    node.write_in(12, "a", "orders-0", producer, 0, 1).unwrap();
    node.files.hold_after(0);
    node.send(3, delete_acls_of_bob());
    node.send_over(2, 5, end("a", producer, COMMIT));
    let held = node.send_over(BOB, 5, init(Some("a"), LONG_MS, TestProducer::NONE));
    assert!(node.take(held).is_none());
    node.release();
    let code = ErrorCode::TransactionalIdAuthorizationFailed.code();
    assert_eq!(inited(node.await_response(held)), Err(code));
}

#[test]
fn metadata_lists_only_topics_with_describe_permission() {
    let mut node = with_authorizer();
    assert_eq!(node.metadata_as_bob(None), []);
    node.allow(Operation::Describe, "orders");
    assert_eq!(node.metadata_as_bob(None), [(String::from("orders"), 0)]);
    let topic_codes = node.metadata_as_bob(Some(&["orders", "others"]));
    assert_eq!(
        topic_codes,
        [(String::from("orders"), 0), (String::from("others"), TOPIC_AUTHORIZATION_FAILED)]
    );
}

#[test]
fn pattern_subscription_matches_only_topics_with_describe_permission() {
    let mut node = with_authorizer();
    node.allow_group();
    node.allow(Operation::Describe, "orders");
    let join = kacrab_protocol::generated::ConsumerGroupHeartbeatRequestData {
        group_id: text("g"),
        member_id: text("m"),
        rebalance_timeout_ms: 1_000,
        subscribed_topic_regex: Some(text("o.*")),
        topic_partitions: Some(vec![]),
        ..Default::default()
    };
    node.as_bob(1, Request::ConsumerGroupHeartbeat(join.clone()));
    node.pass_ms(2_000);
    let Response::ConsumerGroupHeartbeat(reply) =
        node.as_bob(1, Request::ConsumerGroupHeartbeat(join))
    else {
        panic!()
    };
    let assigned: Vec<_> =
        reply.assignment.unwrap().topic_partitions.iter().map(|it| it.topic_id).collect();
    assert_eq!(assigned, [node.inner.broker.meta.topic("orders").unwrap().id.to_kafka()]);
}

#[test]
fn internal_topic_of_a_streams_group_is_created_only_with_create_permission() {
    let mut node = with_authorizer();
    node.allow_group();
    node.allow(Operation::Describe, "*");
    let join =
        Request::StreamsGroupHeartbeat(super::streams_groups::join("m", "p", "orders").into());
    for is_allowed in [false, true] {
        node.as_bob(1, join.clone());
        node.pass_ms(100);
        assert_eq!(node.inner.broker.meta.topic("store").is_some(), is_allowed);
        node.allow(Operation::Create, "store");
    }
}

#[test]
fn topic_auto_creation_requires_create_permission() {
    let mut node = with_authorizer();
    node.allow(Operation::Describe, "new");
    assert_eq!(
        node.metadata_as_bob(Some(&["new"])),
        [(String::from("new"), TOPIC_AUTHORIZATION_FAILED)]
    );
    assert!(node.inner.broker.meta.topic("new").is_none());
    node.allow(Operation::Create, "new");
    assert_eq!(node.metadata_as_bob(Some(&["new"])), [(String::from("new"), 0)]);
}

#[test]
fn create_and_delete_topics_require_acls() {
    let mut node = with_authorizer();
    let code = |response| match response {
        Response::CreateTopics(reply) => reply.topics[0].error_code,
        Response::DeleteTopics(reply) => reply.responses[0].error_code,
        _ => panic!(),
    };
    assert_eq!(code(node.as_bob(7, create_topics("new", 1, &[]))), TOPIC_AUTHORIZATION_FAILED);
    assert_eq!(code(node.as_bob(5, delete_topics("orders"))), TOPIC_AUTHORIZATION_FAILED);
    assert_eq!(
        code(node.as_bob(5, delete_topics("nothing"))),
        TOPIC_AUTHORIZATION_FAILED,
        "the error must not reveal whether the topic exists"
    );
    node.allow(Operation::Describe, "nothing");
    assert_eq!(code(node.as_bob(5, delete_topics("nothing"))), UNKNOWN_TOPIC_OR_PARTITION);
    node.allow(Operation::Delete, "orders");
    assert_eq!(code(node.as_bob(5, delete_topics("orders"))), 0);
}

#[test]
fn unauthorized_acks_0_produce_closes_the_connection() {
    let mut node = with_authorizer();
    node.allow(Operation::Write, "orders");
    for (to, is_silent) in [("orders-0", true), ("others-0", false)] {
        let mut request = produce(11, None, to, batch(TestProducer::NONE, -1, 1, false));
        let Request::Produce(produce) = &mut request else { unreachable!() };
        produce.acks = 0;
        let id = node.send_over(BOB, 11, request);
        assert_eq!(node.was_silent(id), is_silent, "{to}");
    }
}

#[test]
fn scram_credential_is_persisted_without_the_salted_password() {
    let mut node = TestNode::open();
    let upsertion = ScramCredentialUpsertion {
        name: text("bob"),
        mechanism: 1,
        iterations: 4096,
        salt: Bytes::from_static(b"salt"),
        salted_password: Bytes::from_static(b"hashed often"),
        ..Default::default()
    };
    let mut alter = |data| {
        let request = Request::AlterUserScramCredentials(data);
        let Response::AlterUserScramCredentials(reply) = node.call(0, request) else { panic!() };
        reply.results.iter().map(|one| one.error_code).collect::<Vec<_>>()
    };
    let few = ScramCredentialUpsertion { iterations: 4095, ..upsertion.clone() };
    for (upsertions, codes) in [
        (vec![few], [ErrorCode::UnacceptableCredential.code()]),
        (vec![upsertion.clone(), upsertion.clone()], [ErrorCode::DuplicateResource.code()]),
        (vec![upsertion], [0]),
    ] {
        let data = AlterUserScramCredentialsRequestData { upsertions, ..Default::default() };
        assert_eq!(alter(data), codes);
    }
    let node = node.crash();
    let mechanism = ScramMechanism::Sha256;
    let stored = node
        .inner
        .view()
        .access()
        .scram("bob", mechanism)
        .expect("the credential was acknowledged")
        .clone();
    let expected = ScramCredential::of_salted(mechanism, b"salt", b"hashed often", 4096);
    assert_eq!(stored, expected);
}

/// Builds a request that sets a quota for bob.
fn limit(key: &str, value: f64) -> Request {
    let part = EntityData {
        entity_type: text("user"),
        entity_name: Some(text("bob")),
        ..Default::default()
    };
    let op = OpData { key: text(key), value, ..Default::default() };
    let entry = EntryData { entity: vec![part], ops: vec![op], ..Default::default() };
    Request::AlterClientQuotas(AlterClientQuotasRequestData {
        entries: vec![entry],
        ..Default::default()
    })
}

pub(super) fn limited(key: &str, value: f64) -> TestNode {
    let mut node = TestNode::open();
    node.topic("t", 1);
    node.plain("t-0", 5);
    node.authenticate_bob();
    let Response::AlterClientQuotas(reply) = node.call(1, limit(key, value)) else { panic!() };
    assert_eq!(reply.entries[0].error_code, 0);
    node
}

impl TestNode {
    /// Returns how much longer bob's connection is muted.
    pub(super) fn bob_is_muted_ms(&self) -> u64 {
        let until = self.inner.view().muted_until(ConnId(BOB));
        until.map_or(0, |until| until.as_ms().saturating_sub(self.now.at.as_ms()))
    }
}

#[test]
fn producer_over_its_quota_is_throttled_and_muted() {
    let mut node = limited("producer_byte_rate", 1.0);
    let request = produce(11, None, "t-0", batch(TestProducer::NONE, -1, 1, false));
    let Response::Produce(reply) = node.as_bob(11, request) else { panic!() };
    assert_eq!(reply.responses[0].partition_responses[0].error_code, 0, "the write succeeds");
    let wait_ms = u64::try_from(reply.throttle_time_ms).expect("the throttle time is not negative");
    assert!(wait_ms > 1_000 && node.bob_is_muted_ms().abs_diff(wait_ms) < 50, "{wait_ms}");
    node.plain("t-0", 1);
    assert!(node.inner.view().muted_until(ConnId(1)).is_none(), "other clients have no quota");
    node.pass_ms(wait_ms + 1);
    assert_eq!(node.bob_is_muted_ms(), 0);
}

#[test]
fn consumer_over_its_quota_is_throttled_on_the_next_fetch() {
    let mut node = limited("consumer_byte_rate", 1.0);
    let request = Request::Fetch(fetch_request(COMMITTED, &[("t-0", 0)]));
    let Response::Fetch(first) = node.as_bob(12, request.clone()) else { panic!() };
    assert!(first.data.throttle_time_ms > 0, "the response has a throttle time");
    assert_eq!(
        fetched(Response::Fetch(first))[0].records.len(),
        5,
        "the first fetch still returns records"
    );
    let Response::Fetch(next) = node.as_bob(12, request.clone()) else { panic!() };
    assert!(next.data.throttle_time_ms > 0 && next.data.responses.is_empty());
    node.pass_ms(12_000);
    let parts = fetched(node.as_bob(12, request));
    assert_eq!(parts[0].records.len(), 5, "withheld records do not count against the quota");
}

#[test]
fn queued_request_is_authorized_again_when_it_resumes() {
    let mut node = with_authorizer();
    let creation = AclCreation {
        resource_type: 4,
        resource_name: text("kafka-cluster"),
        resource_pattern_type: 3,
        principal: text("User:bob"),
        host: text("*"),
        operation: Operation::Alter.code(),
        permission_type: 3,
        ..Default::default()
    };
    let create = |creation: &AclCreation| {
        let creations = vec![creation.clone()];
        Request::CreateAcls(CreateAclsRequestData { creations, ..Default::default() })
    };
    node.call(3, create(&creation));
    node.files.hold_after(0);
    let filter = DeleteAclsFilter {
        resource_type_filter: ANY,
        pattern_type_filter: ANY,
        operation: ANY,
        permission_type: ANY,
        ..Default::default()
    };
    let filters = vec![filter];
    let data = DeleteAclsRequestData { filters, ..Default::default() };
    let deletion = node.send(3, Request::DeleteAcls(data));
    let other = AclCreation { operation: Operation::All.code(), ..creation };
    let late = node.send_over(BOB, 3, create(&other));
    assert!(
        node.take(deletion).is_none() && node.take(late).is_none(),
        "the second request is queued behind the first"
    );
    node.release();
    let Response::CreateAcls(reply) = node.await_response(late) else { panic!() };
    assert_eq!(reply.results[0].error_code, ErrorCode::ClusterAuthorizationFailed.code());
    assert_eq!(node.acl_count(), 0);
}

#[test]
fn create_topics_over_the_mutation_quota_is_rejected() {
    let mut node = limited("controller_mutation_rate", 0.5);
    let mut create = |version, name| {
        let request = create_topics(name, 5, &[]);
        let Response::CreateTopics(reply) = node.as_bob(version, request) else { panic!() };
        (reply.topics[0].error_code, reply.throttle_time_ms > 0)
    };
    assert_eq!(
        [create(7, "a"), create(7, "b")],
        [(0, false); 2],
        "the burst is 5.5, and any positive balance admits a request"
    );
    let exceeded = ErrorCode::ThrottlingQuotaExceeded.code();
    assert_eq!(create(7, "c"), (exceeded, true));
    assert_eq!(create(5, "c"), (0, true), "an older client is only throttled");
}

#[test]
fn denied_first_batch_is_not_overtaken_by_the_third() {
    let mut node = with_authorizer();
    let p = node.idempotent();
    let write = |node: &mut TestNode, sequence| {
        let request = produce(12, None, "orders-0", batch(p, sequence, 1, false));
        produced(node.as_bob(12, request))
    };
    assert_eq!(write(&mut node, 0), Err(TOPIC_AUTHORIZATION_FAILED));
    node.allow(Operation::Write, "orders");
    assert_eq!(write(&mut node, 2), Err(ErrorCode::NotEnoughReplicas.code()));
    assert_eq!(write(&mut node, 0), Ok(3));
}

impl TestNode {
    fn write_as_bob(
        &mut self,
        to: &str,
        producer: TestProducer,
        sequence: i32,
    ) -> Result<i64, i16> {
        produced(self.as_bob(9, produce(9, None, to, batch(producer, sequence, 1, false))))
    }
}

#[test]
fn denied_batch_does_not_delay_the_producer_that_it_names() {
    let mut node = with_authorizer();
    let producer = node.idempotent();
    assert_eq!(node.write_as_bob("orders-0", producer, 0), Err(TOPIC_AUTHORIZATION_FAILED));
    assert_eq!(node.write("orders-0", producer, 7, 1), Ok(3));
}

#[test]
fn producer_that_skips_a_denied_first_batch_continues_in_an_empty_log() {
    let mut node = with_authorizer();
    let producer = node.idempotent();
    assert_eq!(node.write_as_bob("others-0", producer, 0), Err(TOPIC_AUTHORIZATION_FAILED));
    node.allow(Operation::Write, "others");
    assert_eq!(node.write_as_bob("others-0", producer, 1), Ok(0));
}

#[test]
fn user_gets_a_small_share_of_producers_after_another_has_used_up_the_limit() {
    let mut node = with_authorizer();
    node.allow(Operation::Write, "orders");
    node.set_state_limit(StateKind::Producers, 200 * 128);
    let admitted = (1_000..1_200)
        .filter(|id| node.write_as_bob("orders-0", TestProducer(*id, 0), 0).is_ok())
        .count();
    assert_eq!(admitted, 128 + 2);
    node.input(Input::LoggedIn { conn: ConnId(BOB), principal: Principal::anonymous() });
    assert!(node.write_as_bob("orders-0", TestProducer(2_000, 0), 0).is_ok());
}

/// Removes the authorizer, as if the server had been started without its properties file.
pub(super) fn forget_authorizer(config: &mut crate::config::BrokerConfig) {
    config.rejects_unenforced_acls = true;
    config.authorizer_class_name = None;
    config.given.remove("authorizer.class.name");
}

fn with_acl_and_forgotten_authorizer() -> TestNode {
    let mut node = with_authorizer();
    node.allow(Operation::Read, "orders");
    node.configure(forget_authorizer);
    node
}

#[test]
fn stored_acl_without_an_authorizer_fails_the_start() {
    for restart in [TestNode::restart, TestNode::crash] {
        let node = restart(with_acl_and_forgotten_authorizer());
        let view = node.inner.view();
        assert!(view.has_failed_to_start() && view.found_unenforced_acls());
        assert!(!node.ready && !view.is_serving());
        assert_eq!(node.faults.len(), 1);
    }
}

#[test]
fn empty_authorizer_serves_the_data_after_a_failed_start() {
    let mut node = with_acl_and_forgotten_authorizer().crash();
    node.configure(|config| config.set("authorizer.class.name", "").unwrap());
    let node = node.restart();
    assert!(node.ready, "{:?}", node.faults);
    let orders = node.inner.view().partitions().find(|it| it.topic().topic.as_str() == "orders");
    assert_eq!(orders.unwrap().log_end(), 3);
}

#[test]
fn deleted_acl_needs_no_authorizer() {
    let mut node = with_acl_and_forgotten_authorizer();
    node.call(3, delete_acls_of_bob());
    assert!(node.crash().ready);
}
