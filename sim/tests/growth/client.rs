//! A client that sends JSON requests to the broker that is measured.

use std::sync::LazyLock;

use bytes::{Bytes, BytesMut};
use serde_json::{Value, json};
use verdict_core::access::Principal;
use verdict_core::batch::BatchBuilder;
use verdict_core::config::BrokerConfig;
use verdict_core::io::{ConnId, Input};
use verdict_core::wire::{self, APIS, DecodeLimits, Request, Response};

use crate::json::{self, Codec, error_code};

/// The connection of a super user. The other one is subject to the ACLs.
pub(crate) const ADMIN: u64 = 1;
pub(crate) const APPLICATION: u64 = 2;
const PROPERTIES: &str = "
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
    super.users=User:admin
    delegation.token.secret.key=secret
    offsets.topic.num.partitions=2
    transaction.state.log.num.partitions=2
    share.coordinator.state.topic.num.partitions=2
    group.initial.rebalance.delay.ms=0
    group.streams.initial.rebalance.delay.ms=0
    group.share.assignment.interval.ms=0
    group.streams.assignment.interval.ms=0";

pub(crate) static CONFIG: LazyLock<BrokerConfig> = LazyLock::new(|| {
    let mut config = BrokerConfig::default().with_server_defaults();
    for (name, value) in PROPERTIES.split_whitespace().filter_map(|line| line.split_once('=')) {
        config.set(name, value).expect("the property is valid");
    }
    config
});

/// Returns the inputs that open both connections.
pub(crate) fn logins() -> impl Iterator<Item = Input> {
    [(ADMIN, "admin"), (APPLICATION, "application")].into_iter().flat_map(|(conn, user)| {
        [
            Input::ConnectionOpened { conn: ConnId(conn), host: "/127.0.0.1".into() },
            Input::LoggedIn { conn: ConnId(conn), principal: Principal::user(user) },
        ]
    })
}

pub(crate) trait Client {
    fn wall_ms(&self) -> i64;

    /// Sends a request, and waits for its response.
    fn exchange(&mut self, conn: u64, version: i16, request: Request) -> Option<Response>;

    /// Runs `work`, and returns the number of records of its inputs.
    fn measure(&mut self, work: impl FnOnce(&mut Self)) -> usize;

    /// Creates the ACLs and topics that the steps expect.
    fn prepare(&mut self) {
        for (kind, name) in [(2, "*"), (3, "*"), (4, "kafka-cluster"), (5, "*")] {
            self.allow(kind, name, "User:application");
        }
        for (key_type, key) in [(0, "g"), (1, "t"), (2, "g:AAAAAAAAAAAAAAAAAAAAAQ:0")] {
            let request = json!({"key_type": key_type, "coordinator_keys": key});
            self.call(ADMIN, "FindCoordinator", 6, &request);
        }
        self.create("shared", 4);
        self.create("open", 1);
        self.create("unrelated", 1);
    }

    fn allow(&mut self, resource_type: i8, name: &str, principal: &str) {
        let creation = json!({"resource_type": resource_type, "resource_name": name,
            "resource_pattern_type": 3, "principal": principal, "host": "*", "operation": 2,
            "permission_type": 3});
        self.succeed("CreateAcls", 3, &json!({"creations": creation}));
    }

    fn create(&mut self, name: &str, partitions: usize) {
        let topic = json!({"name": name, "num_partitions": partitions, "replication_factor": 1});
        self.succeed("CreateTopics", 7, &json!({"topics": topic, "timeout_ms": 1_000}));
    }

    fn commit(&mut self, group: &str, topic: &str, partitions: usize) {
        let partitions: Vec<_> = (0..partitions).map(|it| json!({"partition_index": it})).collect();
        let request = json!({"group_id": group, "generation_id_or_member_epoch": -1,
            "topics": {"name": topic, "partitions": partitions}});
        self.succeed("OffsetCommit", 8, &request);
    }

    fn join_crowd(&mut self, member: &str) {
        let request = json!({"group_id": "crowd", "member_id": member, "rebalance_timeout_ms": 9_000_000,
            "subscribed_topic_regex": "Topics-.*", "topic_partitions": []});
        self.succeed("ConsumerGroupHeartbeat", 1, &request);
    }

    fn produce(&mut self, topic: &str, producer_id: i64, sequence: i32) {
        let batch = BatchBuilder::new(self.wall_ms()).producer(producer_id, 0, sequence);
        let partition = json!({"records": records(batch)});
        let request = json!({"acks": -1, "timeout_ms": 1_000,
            "topic_data": {"name": topic, "partition_data": partition}});
        self.succeed("Produce", 12, &request);
    }

    fn succeed(&mut self, api: &str, version: i16, body: &Value) -> Value {
        let response = self.call(ADMIN, api, version, body);
        assert_eq!(error_code(&response), 0, "{api}: {response}");
        response
    }

    fn call(&mut self, conn: u64, api: &str, version: i16, body: &Value) -> Value {
        let key = APIS.iter().find(|it| it.name == api).expect("the API exists").key;
        let (request_schema, response_schema) = wire::schemas_of(key).expect("the API exists");
        let codec = Codec { version, is_flexible: version >= request_schema.flexible };
        let mut frame = [key, version, 0, 0, 0].map(i16::to_be_bytes).concat();
        frame.extend(codec.is_flexible.then_some(0));
        codec.write(request_schema.fields, body, &mut frame);
        let limits = DecodeLimits::from(&*CONFIG);
        let decoded =
            wire::decode_request(Bytes::from(frame), &limits).expect("the request is valid");
        let response = self
            .exchange(conn, version, decoded.request)
            .unwrap_or_else(|| panic!("{api} got no response"));
        let mut out = BytesMut::new();
        wire::encode_response(version, 0, &response, &mut out).expect("it fits");
        let header_bytes = 8 + usize::from(codec.is_flexible && api != "ApiVersions");
        codec.read(response_schema.fields, &mut out.freeze().slice(header_bytes..))
    }
}

/// Returns a batch with one record.
pub(crate) fn records(mut batch: BatchBuilder) -> Value {
    batch.push(Some(b"key"), Some(b"value"), &[]);
    json::from_bytes(batch.build().bytes())
}
