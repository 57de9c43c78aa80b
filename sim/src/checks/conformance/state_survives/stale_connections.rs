//! Which requests close their connection, as `docs/manual/protections.md` specifies it.
//!
//! The broker decides before it handles a request, so most requests here need not be valid.

use serde_json::{Value, json};
use verdict_collections::ChunkMap;
use verdict_core::access::Principal;
use verdict_core::batch::BatchBuilder;
use verdict_core::io::{ConnId, Input};
use verdict_core::partition::Partition;
use verdict_core::types::{TRANSACTION_STATE_TOPIC, TopicPartition};

use super::json::from_bytes;
use super::topics::{self, create_with};
use super::transactions::{IDS, Producer, request_of};
use super::{CheckResult, HOSTS, Run, USERS, api_named, check_eq, failure, transitions};
use crate::checks::conformance::broker_pair::{BrokerPair, PEER};
use crate::faults::choices::one_of;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protection {
    /// A superseded request waits, but no connection is closed.
    None,
    /// Neither InitProducerId nor an EndTxn after a move is rejected.
    Partial,
    Full,
}

#[derive(Clone, Copy, Debug)]
struct Library {
    /// The name in ApiVersions, or nothing.
    software: &'static str,
    client_id: &'static str,
    protection: Protection,
}

const fn library(
    software: &'static str,
    client_id: &'static str,
    protection: Protection,
) -> Library {
    Library { software, client_id, protection }
}

const LIBRARIES: [Library; 16] = [
    library("apache-kafka-java", "producer-1", Protection::Full),
    library("librdkafka", "app", Protection::Full),
    library("confluent-kafka-python", "app", Protection::Full),
    library("", "rdkafka", Protection::Full),
    library("sarama", "app", Protection::Full),
    library("", "sarama", Protection::Full),
    library("kafka-python", "app", Protection::Full),
    library("", "kafka-python-3.0.13", Protection::Full),
    library("aiokafka", "app", Protection::Full),
    library("", "aiokafka-producer-1", Protection::Full),
    library("kgo", "app", Protection::Partial),
    library("kgo", "rdkafka", Protection::Partial),
    library("", "kgo", Protection::Partial),
    library("", "kafkajs", Protection::None),
    library("", "producer-1", Protection::None),
    library("kafka-go", "sarama", Protection::None),
];

/// The APIs that are checked, and one that is not.
const APIS: [&str; 10] = [
    "EndTxn",
    "AddPartitionsToTxn",
    "AddOffsetsToTxn",
    "Produce",
    "TxnOffsetCommit",
    "InitProducerId",
    "OffsetCommit",
    "ConsumerGroupHeartbeat",
    "StreamsGroupHeartbeat",
    "Heartbeat",
];

#[derive(Clone, Copy, Debug)]
struct Connection {
    /// Later connections have higher ids.
    id: ConnId,
    library: Library,
    is_denied: bool,
}

/// A request, and its sender and purpose if it can be stale.
struct Message {
    api: &'static str,
    version: i16,
    body: Value,
    sender: Option<String>,
}

struct Model {
    topic: topics::Partition,
    libraries: [Library; 2],
    open: Vec<Connection>,
    last_id: ConnId,
    newest_by_sender: ChunkMap<String, ConnId>,
    /// The last connection before the coordinator of each transactional id came to this broker.
    before_move: ChunkMap<&'static str, ConnId>,
}

pub(super) fn check(run: &mut Run<'_>) -> CheckResult {
    let properties = "super.users=User:admin;User:ANONYMOUS\nallow.everyone.if.no.acl.found=false";
    run.config.apply_properties(properties).map_err(failure)?;
    let is_in_bucket = run.one_in(2);
    run.broker = transitions::first_start(&run.config, is_in_bucket)?;
    run.broker.input(Input::LoggedIn { conn: PEER, principal: Principal::user(USERS[0]) });
    for key_type in 0..2 {
        let request = json!({"key_type": key_type, "coordinator_keys": "key"});
        run.call("FindCoordinator", super::LATEST, &request)?;
    }
    // No other broker can have served a client as long as the coordinator's log is empty.
    for id in IDS {
        let mut request = request_of(id, Producer { id: -1, epoch: -1 });
        request["transaction_timeout_ms"] = 60_000.into();
        run.call("InitProducerId", 0, &request)?;
    }
    let mut model = Model {
        topic: create_with(run, "late", &[])?,
        libraries: [run.pick(&LIBRARIES), run.pick(&LIBRARIES)],
        open: Vec::new(),
        last_id: ConnId(100),
        newest_by_sender: ChunkMap::new(),
        before_move: ChunkMap::new(),
    };
    let apis = run.some(APIS.into());
    let move_step = if is_in_bucket { 5 + run.below(30) } else { -1 };
    for step in 0..60 {
        if step == move_step {
            model.move_away_and_back(run)?;
        }
        if model.open.len() < 2 || run.one_in(5) {
            model.connect(run)?;
            continue;
        }
        let api = one_of! { |sum| run.below(sum);
            weight 3 => run.pick(&apis),
            weight 1 => "EndTxn",
        };
        let message = model.draw_message(run, api);
        model.send(run, &message)?;
    }
    Ok(())
}

/// Returns the first value in most cases, so that requests often have the same sender.
fn usually_first<T: Copy>(run: &Run<'_>, values: &[T]) -> T {
    if run.one_in(5) { run.pick(values) } else { values[0] }
}

/// Returns the leader epoch of the partition of `__transaction_state` that Kafka assigns to an id.
fn coordinator_epoch(run: &Run<'_>, id: &str) -> Option<i32> {
    let hash = id.bytes().fold(0_i32, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
    let index = hash.abs() % run.config.transaction_state_log_num_partitions;
    let name = TopicPartition::new(TRANSACTION_STATE_TOPIC, index);
    let view = run.broker.node.view();
    view.partitions().find(|log| *log.topic() == name).map(Partition::leader_epoch)
}

fn log_ends(run: &Run<'_>) -> Vec<i64> {
    run.broker.node.view().partitions().map(Partition::log_end).collect()
}

impl Model {
    fn connect(&mut self, run: &mut Run<'_>) -> CheckResult {
        self.last_id.0 += 1;
        let library = usually_first(run, &self.libraries);
        let connection = Connection { id: self.last_id, library, is_denied: run.one_in(8) };
        let conn = connection.id;
        let principal = Principal::user(USERS[usize::from(connection.is_denied)]);
        run.broker.input(Input::ConnectionOpened { conn, host: HOSTS[0].into() });
        run.broker.input(Input::LoggedIn { conn, principal });
        if !library.software.is_empty() {
            let body = json!({"client_software_name": library.software,
                "client_software_version": "1", "node_id": -1});
            let message = Message { api: "ApiVersions", version: 3, body, sender: None };
            connection.is_closed_by(run, &message)?;
        }
        self.open.push(connection);
        if self.open.len() > 4 {
            let conn = self.open.remove(run.below(5) as usize).id;
            run.broker.input(Input::ConnectionClosed { conn });
        }
        Ok(())
    }

    fn move_away_and_back(&mut self, run: &mut Run<'_>) -> CheckResult {
        let before = IDS.map(|id| coordinator_epoch(run, id));
        let second = transitions::new_second_broker(run);
        BrokerPair::begin_handover(&mut run.broker, second)?.finish()?;
        for (id, epoch) in IDS.into_iter().zip(before) {
            if coordinator_epoch(run, id) != epoch {
                self.before_move.insert(id, self.last_id);
            }
        }
        Ok(())
    }

    fn draw_message(&self, run: &Run<'_>, api: &'static str) -> Message {
        let range = api_named(api);
        let most = if api == "AddPartitionsToTxn" { 3 } else { range.max };
        let version = run.version(range.min, most);
        let id = if api == "EndTxn" { run.pick(&IDS) } else { usually_first(run, &IDS) };
        let producer =
            Producer { id: usually_first(run, &[7, 8]), epoch: usually_first(run, &[0, 1]) };
        let group = usually_first(run, &["first", "second"]);
        let member = usually_first(run, &["one", "other", ""]);
        let of_producer = |purpose| format!("{purpose} of {id} {} {}", producer.id, producer.epoch);
        let of_member = |purpose| format!("{purpose} of {group} {member}");
        let topics = json!({"name": self.topic.topic, "topic_id": self.topic.id,
            "partitions": {"partition_index": 0, "committed_leader_epoch": -1}});
        let mut body = request_of(id, producer);
        let (sender, is_checked) = match api {
            "EndTxn" => {
                body["committed"] = run.one_in(2).into();
                (of_producer("transaction"), version < 5)
            }
            "AddOffsetsToTxn" => {
                body["group_id"] = group.into();
                (of_producer("transaction"), true)
            }
            "AddPartitionsToTxn" => {
                body = json!({"v3_and_below_transactional_id": id,
                    "v3_and_below_producer_id": producer.id,
                    "v3_and_below_producer_epoch": producer.epoch,
                    "v3_and_below_topics": {"name": self.topic.topic, "partitions": 0}});
                (of_producer("transaction"), true)
            }
            "TxnOffsetCommit" => {
                body["group_id"] = group.into();
                body["topics"] = topics;
                (of_producer("offsets"), version < 5)
            }
            "Produce" => {
                let transactional_id = usually_first(run, &[Some(id), None]);
                body = self.produce_body(run, transactional_id, producer);
                (of_producer("batches"), version < 12 && transactional_id.is_some())
            }
            "InitProducerId" => {
                let is_new = version < 3 || !run.one_in(4);
                body =
                    request_of(id, if is_new { Producer { id: -1, epoch: -1 } } else { producer });
                body["transaction_timeout_ms"] = 60_000.into();
                (format!("instances of {id}"), is_new)
            }
            "OffsetCommit" => {
                body = json!({"group_id": group, "member_id": member, "topics": topics});
                (of_member("commits"), !member.is_empty())
            }
            _ => {
                body = json!({"group_id": group, "member_id": member});
                (of_member("heartbeats"), api != "Heartbeat" && !member.is_empty())
            }
        };
        Message { api, version, body, sender: is_checked.then_some(sender) }
    }

    fn produce_body(&self, run: &Run<'_>, id: Option<&str>, producer: Producer) -> Value {
        let mut batch =
            BatchBuilder::new(run.broker.now.wall_ms).producer(producer.id, producer.epoch, 0);
        if id.is_some() {
            batch = batch.transactional();
        }
        batch.push(None, Some(b"value"), &[]);
        let records = from_bytes(batch.build().bytes());
        json!({"transactional_id": id, "acks": -1, "timeout_ms": 5_000, "topic_data": {
            "name": self.topic.topic, "topic_id": self.topic.id,
            "partition_data": {"records": records}}})
    }

    /// Returns whether a request must close its connection, and notes that its sender has used it.
    fn is_stale(&mut self, connection: Connection, message: &Message) -> bool {
        let protection = connection.library.protection;
        let Some(sender) = &message.sender else { return false };
        let sender = match message.api {
            _ if connection.is_denied => return false,
            "InitProducerId" if protection != Protection::Full => return false,
            "InitProducerId" => format!("{sender} with client id {}", connection.library.client_id),
            _ => sender.clone(),
        };
        let newest = self.newest_by_sender.entry(sender).or_insert(connection.id);
        if *newest > connection.id {
            return protection != Protection::None;
        }
        *newest = connection.id;
        let before_move =
            self.before_move.iter().find(|it| message.body["transactional_id"] == *it.0);
        protection == Protection::Full
            && message.api == "EndTxn"
            && before_move.is_some_and(|(_, last)| connection.id <= *last)
    }

    fn send(&mut self, run: &mut Run<'_>, message: &Message) -> CheckResult {
        let connection = run.pick(&self.open);
        let is_stale = self.is_stale(connection, message);
        let before = log_ends(run);
        let is_closed = connection.is_closed_by(run, message)?;
        let Message { api, version, sender, .. } = message;
        let what = format!("{api} v{version} for {sender:?} closes {connection:?}");
        check_eq(&what, is_closed, is_stale)?;
        if is_closed {
            self.open.retain(|other| other.id != connection.id);
            run.broker.input(Input::ConnectionClosed { conn: connection.id });
        }
        // The writes of this request must be complete before the next one begins.
        run.broker.pass_ms(20)?;
        if is_closed {
            check_eq(&format!("log ends after a stale {api}"), log_ends(run), before)?;
        }
        Ok(())
    }
}

impl Connection {
    fn is_closed_by(self, run: &mut Run<'_>, message: &Message) -> CheckResult<bool> {
        let client_id = std::mem::replace(&mut run.client_id, self.library.client_id);
        let result = run.send_on(self.id, message.api, message.version, &message.body);
        run.client_id = client_id;
        if run.broker.close_reason.take().is_some() { Ok(true) } else { result.map(|_| false) }
    }
}
