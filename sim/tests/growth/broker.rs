//! A broker that can be enlarged in each dimension, and a client that sends JSON requests to it.

use bytes::{Bytes, BytesMut};
use serde_json::{Value, json};
use verdict_core::access::Principal;
use verdict_core::batch::BatchBuilder;
use verdict_core::config::BrokerConfig;
use verdict_core::in_memory::{InMemoryDriver, InMemoryFiles, StepMeter};
use verdict_core::io::{ConnId, Input, RequestId};
use verdict_core::time::{Now, Timestamp};
use verdict_core::wire::{self, APIS, DecodeLimits};

use crate::jobs;
use crate::json::{self, Codec, error_code, field};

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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dimension {
    /// Topics with one partition, which the pattern of the group `crowd` matches.
    Topics,
    /// The partitions of a few large topics.
    Partitions,
    /// Groups with four offsets.
    Groups,
    /// The members of `crowd`.
    Members,
    /// Idempotent producers in the partition `shared-0`.
    Producers,
    /// Transactional ids with an open transaction.
    TransactionalIds,
    Acls,
    /// The elements of a request.
    Items,
}

impl Dimension {
    pub(crate) const ALL: [Self; 8] = [
        Self::Topics,
        Self::Partitions,
        Self::Groups,
        Self::Members,
        Self::Producers,
        Self::TransactionalIds,
        Self::Acls,
        Self::Items,
    ];
}

/// The smaller size of each dimension. It must exceed what a job does in one step.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sizes([usize; Dimension::ALL.len()]);

impl Sizes {
    pub(crate) const QUICK: Self = Self([100, 400, 300, 30, 2_500, 300, 200, 100]);
    /// The last number is limited by the 2,000 subtopologies that a streams group may have.
    pub(crate) const FULL: Self = Self([400, 1_600, 10_000, 40, 100_000, 10_000, 1_000, 200]);

    pub(crate) const fn of(self, dimension: Dimension) -> usize {
        self.0[dimension as usize]
    }
}

#[derive(Clone)]
pub(crate) struct Broker {
    pub(crate) driver: InMemoryDriver,
    pub(crate) meter: StepMeter,
    /// If set, ends one record for all inputs of a step, which the meter then only adds up.
    pub(crate) end_record: Option<fn() -> u64>,
    /// The number of inputs of a job that are measured. Valgrind needs milliseconds for each.
    pub(crate) measured_inputs_max: u64,
    sizes: Sizes,
}

impl Broker {
    pub(crate) fn new(sizes: Sizes, meter: StepMeter) -> Self {
        let mut config = BrokerConfig::default().with_server_defaults();
        let given = PROPERTIES.split_whitespace().filter_map(|line| line.split_once('='));
        for (name, value) in
            given.map(|(name, value)| (name, value.to_owned())).chain(jobs::properties())
        {
            config.set(name, &value).expect("the property is valid");
        }
        let now = Now { at: Timestamp::default(), wall_ms: 1_000_000 };
        let mut driver = InMemoryDriver::start(config, InMemoryFiles::default(), now);
        for (conn, user) in [(ADMIN, "admin"), (APPLICATION, "application")] {
            driver.input(Input::ConnectionOpened { conn: ConnId(conn), host: "/127.0.0.1".into() });
            driver.input(Input::LoggedIn { conn: ConnId(conn), principal: Principal::user(user) });
        }
        let empty = Sizes([0; Dimension::ALL.len()]);
        let mut broker =
            Self { driver, meter, end_record: None, measured_inputs_max: 40, sizes: empty };
        for (kind, name) in [(2, "*"), (3, "*"), (4, "kafka-cluster"), (5, "*")] {
            broker.allow(kind, name, "User:application");
        }
        for (key_type, key) in [(0, "g"), (1, "t"), (2, "g:AAAAAAAAAAAAAAAAAAAAAQ:0")] {
            let request = json!({"key_type": key_type, "coordinator_keys": key});
            broker.call(ADMIN, "FindCoordinator", 6, &request);
        }
        broker.create("shared", 4);
        broker.create("open", 1);
        broker.create("unrelated", 1);
        for dimension in Dimension::ALL {
            broker.grow(dimension, sizes.of(dimension));
        }
        broker
    }

    pub(crate) fn grow(&mut self, dimension: Dimension, size: usize) {
        let from = std::mem::replace(&mut self.sizes.0[dimension as usize], size);
        for number in from..size {
            let name = format!("{dimension:?}-{number}");
            match dimension {
                Dimension::Topics => self.create(&name, 1),
                Dimension::Partitions if number % 100 == 0 => self.create(&name, 100),
                Dimension::Groups => self.commit(&name, "shared", 4),
                Dimension::Members => self.join_crowd(&name),
                Dimension::Producers => self.produce("shared", 1_000_000_000 + number as i64, 0),
                Dimension::TransactionalIds => self.begin_transaction(&name),
                Dimension::Acls => self.allow(2, &name, &format!("User:{name}")),
                Dimension::Partitions | Dimension::Items => {}
            }
        }
    }

    /// Passes the first checkpoint, which has to write everything, and the second, which replaces a
    /// producer snapshot that the first has doubled.
    pub(crate) fn settled(mut self) -> Self {
        self.pass_until(jobs::CHECKPOINT_MS + 1_000);
        self.produce("shared", 1_000_000_000, 1);
        self.pass_until(2 * jobs::CHECKPOINT_MS + 1_000);
        assert_eq!(self.driver.faults, [""; 0]);
        self
    }

    pub(crate) fn pass_until(&mut self, ms: u64) {
        self.driver.pass_ms(ms - self.driver.now.at.as_ms());
    }

    /// Runs `work`, and returns the number of records of its inputs.
    pub(crate) fn measure(&mut self, work: impl FnOnce(&mut Self)) -> usize {
        self.driver.counted = 0;
        self.driver.meter = Some(self.meter);
        work(self);
        self.driver.meter = None;
        let records = self.end_record.map_or(self.driver.counted, |end_record| end_record());
        usize::try_from(records).expect("the inputs are few")
    }

    fn allow(&mut self, resource_type: i8, name: &str, principal: &str) {
        let creation = json!({"resource_type": resource_type, "resource_name": name,
            "resource_pattern_type": 3, "principal": principal, "host": "*", "operation": 2,
            "permission_type": 3});
        self.succeed("CreateAcls", 3, &json!({"creations": creation}));
    }

    pub(crate) fn create(&mut self, name: &str, partitions: usize) {
        let topic = json!({"name": name, "num_partitions": partitions, "replication_factor": 1});
        self.succeed("CreateTopics", 7, &json!({"topics": topic, "timeout_ms": 1_000}));
    }

    pub(crate) fn commit(&mut self, group: &str, topic: &str, partitions: usize) {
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

    pub(crate) fn produce(&mut self, topic: &str, producer_id: i64, sequence: i32) {
        let batch = BatchBuilder::new(self.driver.now.wall_ms).producer(producer_id, 0, sequence);
        let partition = json!({"records": records(batch)});
        let request =
            json!({"acks": -1, "topic_data": {"name": topic, "partition_data": partition}});
        self.succeed("Produce", 12, &request);
    }

    fn begin_transaction(&mut self, id: &str) {
        let request = json!({"transactional_id": id, "transaction_timeout_ms": 1_000,
            "producer_id": -1, "producer_epoch": -1});
        let response = self.succeed("InitProducerId", 5, &request);
        let request = json!({"v3_and_below_transactional_id": id,
            "v3_and_below_producer_id": field(&response, "producer_id"),
            "v3_and_below_topics": {"name": "open", "partitions": 0}});
        self.succeed("AddPartitionsToTxn", 3, &request);
    }

    pub(crate) fn succeed(&mut self, api: &str, version: i16, body: &Value) -> Value {
        let response = self.call(ADMIN, api, version, body);
        assert_eq!(error_code(&response), 0, "{api}: {response}");
        response
    }

    pub(crate) fn call(&mut self, conn: u64, api: &str, version: i16, body: &Value) -> Value {
        let key = APIS.iter().find(|it| it.name == api).expect("the API exists").key;
        let (request_schema, response_schema) = wire::schemas_of(key).expect("the API exists");
        let codec = Codec { version, is_flexible: version >= request_schema.flexible };
        let mut frame = [key, version, 0, 0, 0].map(i16::to_be_bytes).concat();
        frame.extend(codec.is_flexible.then_some(0));
        codec.write(request_schema.fields, body, &mut frame);
        let limits = DecodeLimits::from(&self.driver.config);
        let decoded =
            wire::decode_request(Bytes::from(frame), &limits).expect("the request is valid");
        let id = self.driver.send(conn, version, decoded.request);
        let mut out = BytesMut::new();
        wire::encode_response(version, 0, &self.response(id, api), &mut out).expect("it fits");
        let header_bytes = 8 + usize::from(codec.is_flexible && api != "ApiVersions");
        codec.read(response_schema.fields, &mut out.freeze().slice(header_bytes..))
    }

    fn response(&mut self, id: RequestId, api: &str) -> wire::Response {
        self.driver.take(id).unwrap_or_else(|| {
            self.driver.pass_ms(1_000);
            self.driver.take(id).unwrap_or_else(|| panic!("{api} got no response"))
        })
    }
}

/// Returns a batch with one record.
pub(crate) fn records(mut batch: BatchBuilder) -> Value {
    batch.push(Some(b"key"), Some(b"value"), &[]);
    json::from_bytes(batch.build().bytes())
}
