//! Changes the state of a broker through every mutating API, between random [`transitions`] such as
//! a crash, a restore or a conversion to a cluster. Checks that:
//!
//! * everything that the broker describes is the same before and after a transition ([`describe`]);
//! * the descriptions, their filters and the broker's decisions agree with a model;
//! * the [`elements`] of a request do not affect each other;
//! * a request succeeds only with its write, and can be retried after [`write_faults`].
//!
//! A run is shorter than every session, lock and retention time, so nothing expires.

mod access;
mod cluster_facts;
mod compaction;
mod configs;
mod deadlines;
mod denied_requests;
mod describe;
mod elements;
mod fetch_sessions;
mod groups;
mod handovers;
mod id_limit;
mod json;
mod memberships;
mod reconfigured;
mod record_types;
mod recreated_topics;
mod reused_sequences;
mod share;
mod share_locks;
mod share_recovery;
mod stale_brokers;
mod stale_connections;
mod stale_markers;
mod state_limits;
mod table;
mod topics;
mod transactions;
mod transitions;
mod write_faults;

use std::cell::RefCell;

use bytes::{BufMut, Bytes, BytesMut};
use serde_json::{Value, json};
use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::config::BrokerConfig;
use verdict_core::in_memory::{self, InMemoryBucket};
use verdict_core::io::ConnId;
use verdict_core::wire::{self, APIS, ApiRange, DecodeLimits};

use self::json::{Codec, error_code};
use self::table::Table;
use self::write_faults::Attempt;
use super::harness::{check_eq, check_that};
use super::single_broker::{LEASE_MS, SingleBroker};
use super::{CheckFailure, CheckResult};
use crate::env::Env;
use crate::faults::choices::{Choices, Label};

/// The user of each connection. The first is a super user.
const USERS: [&str; 3] = ["admin", "alice", "bob"];
/// The host of each connection.
const HOSTS: [&str; 3] = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];
const CLIENT_IDS: [&str; 2] = ["app", "tool"];
const TOPICS: [&str; 3] = ["orders", "orders.eu", "payments"];
/// As the least version of a request, selects the latest one.
const LATEST: i16 = i16::MAX;
/// The errors of a leader or a coordinator that is not ready, NOT_CONTROLLER and CONCURRENT_TRANSACTIONS.
const RETRIABLE: [i64; 7] = [5, 6, 14, 15, 16, 41, 51];

const PROPERTIES: &str = "
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
    super.users=User:admin
    delegation.token.secret.key=secret
    transaction.two.phase.commit.enable=true
    unstable.api.versions.enable=true
    group.initial.rebalance.delay.ms=0
    group.streams.initial.rebalance.delay.ms=0
    group.consumer.assignment.interval.ms=0
    group.share.assignment.interval.ms=0
    group.streams.assignment.interval.ms=0
    share.coordinator.state.topic.num.partitions=1
    share.coordinator.state.topic.prune.interval.ms=300
    verdict.retention.pause.ms=0
    log.roll.ms=100
    log.cleaner.backoff.ms=300
    log.cleaner.min.cleanable.ratio=0.01";

type Step = fn(&mut Run<'_>) -> CheckResult;

/// The steps between transitions, with their weights.
const STEPS: [(Step, usize); 21] = [
    (topics::change_topic, 2),
    (topics::produce, 4),
    (topics::delete_records, 1),
    (configs::alter_configs, 3),
    (configs::alter_quotas, 2),
    (access::alter_acls, 2),
    (access::check_authorization, 1),
    (access::alter_scram, 1),
    (access::alter_tokens, 2),
    (transactions::continue_transaction, 6),
    (transactions::update_features, 1),
    (groups::commit_offset, 2),
    (groups::delete_offset_or_group, 2),
    (groups::change_classic_member, 1),
    (groups::change_member, 5),
    (share::consume, 2),
    (share::alter_offsets, 1),
    (share::write_state, 1),
    (fetch_sessions::check, 1),
    (memberships::check_assignment, 3),
    (groups::check_zombie, 1),
];

/// The steps after which the model no longer holds. One of them ends the run.
const LAST_STEPS: [Step; 8] = [
    memberships::check_session_timeouts,
    deadlines::check_rebalance_timeout,
    deadlines::check_transaction_timeout,
    share_recovery::check_dead_letters,
    share_recovery::check_redelivery,
    transitions::check_lost_journal,
    deadlines::check_erasure,
    deadlines::check_retention,
];

/// A broker and the model of its state. The module that fills a table names its columns.
struct Run<'a> {
    env: RefCell<&'a mut Env>,
    config: BrokerConfig,
    broker: SingleBroker,
    backups: InMemoryBucket,
    /// The index of the user who sends the requests.
    user: usize,
    client_id: &'static str,
    /// Whether each request is repeated with a write fault.
    adds_write_faults: bool,
    used_apis: ChunkSet<&'static str>,
    /// The requests that may have changed the broker.
    changes: Vec<SentRequest>,
    model: Model,
}

/// A request that is decoded only if a check fails.
struct SentRequest {
    api: &'static str,
    codec: Codec,
    body: Bytes,
}

impl SentRequest {
    fn decode(&self) -> Value {
        let (schema, _) = wire::schemas_of(api_named(self.api).key).expect("the API exists");
        self.codec.read(schema.fields, &mut self.body.clone())
    }

    fn text(&self) -> String {
        let mut body = self.decode();
        json::remove_empty(&mut body);
        format!("{} {body}", self.api)
    }
}

#[derive(Default)]
struct Model {
    topics: ChunkMap<&'static str, topics::Topic>,
    /// The names that the broker must remember as those of deleted topics.
    deleted_topics: ChunkSet<&'static str>,
    idempotent: Option<transactions::Producer>,
    transactions: ChunkMap<&'static str, transactions::Transaction>,
    producer_ids: ChunkSet<i64>,
    transaction_version: i64,
    /// Whether a Produce request may have used a quota since the broker started.
    has_produced: bool,
    members: Vec<groups::Member>,
    /// Whether a streams member has requested a shutdown since its group was empty.
    may_shut_down: bool,
    configs: Table,
    quotas: Table,
    acls: Table,
    credentials: Table,
    tokens: Table,
    offsets: Table,
    deliveries: Table,
}

/// Compares one feature of a new broker with a detailed model.
pub(super) fn feature_model(env: &mut Env) -> CheckResult {
    let mut run = new_run(env)?;
    let checks: [Step; 22] = [
        memberships::check_assignment_interval,
        compaction::check,
        compaction::check,
        share_locks::check,
        stale_brokers::check,
        deadlines::check_erasure_in_bucket,
        id_limit::check,
        state_limits::check_producers,
        state_limits::check_groups,
        state_limits::check_aborts,
        transitions::check_declared_topics,
        stale_connections::check,
        stale_connections::check,
        reused_sequences::check,
        reused_sequences::check,
        stale_markers::check,
        recreated_topics::check,
        recreated_topics::check,
        cluster_facts::check,
        denied_requests::check,
        handovers::check,
        handovers::check,
    ];
    run.pick(&checks)(&mut run).map_err(|failure| run.explain(failure))
}

fn new_run(env: &mut Env) -> CheckResult<Run<'_>> {
    let mut flip = || env.choices.below(Label::Exam, 2) == 1;
    let mut config = BrokerConfig {
        allow_everyone_if_no_acl_found: flip(),
        verdict_journal_bytes: if flip() { 32 << 10 } else { 128 << 10 },
        verdict_lease_ms: LEASE_MS,
        verdict_checkpoint_interval_ms: if flip() { 500 } else { 60_000 },
        log_cleaner_delete_retention_ms: if flip() { 1 } else { 86_400_000 },
        share_coordinator_snapshot_update_records_per_snapshot: if flip() { 2 } else { 500 },
        metadata_log_max_record_bytes_between_snapshots: 2_000,
        metadata_snapshot_interval: 8,
        ..in_memory::small().with_server_defaults()
    };
    config.apply_properties(PROPERTIES).map_err(failure)?;
    let mut run = Run {
        broker: transitions::first_start(&config, flip() && flip())?,
        env: RefCell::new(env),
        config,
        backups: InMemoryBucket::default(),
        user: 0,
        client_id: CLIENT_IDS[0],
        adds_write_faults: false,
        used_apis: ChunkSet::new(),
        changes: Vec::new(),
        model: Model { transaction_version: 2, ..Model::default() },
    };
    // This creates the internal topics.
    for (key_type, key) in ["group", "id", "group:AAAAAAAAAAAAAAAAAAAAAw:0"].iter().enumerate() {
        run.call(
            "FindCoordinator",
            LATEST,
            &json!({"key_type": key_type, "coordinator_keys": key}),
        )?;
    }
    Ok(run)
}

pub(super) fn random_sequence(env: &mut Env) -> CheckResult {
    let mut run = new_run(env)?;
    run_steps(&mut run).map_err(|failure| run.explain(failure))
}

fn run_steps(run: &mut Run<'_>) -> CheckResult {
    // A run that concentrates on some of the steps reaches deeper states.
    let weighted = STEPS.map(|(step, weight)| vec![step; weight * run.pick(&[1, 1, 1, 8])]);
    let steps = weighted.concat();
    topics::change_topic(run)?;
    for _ in 0..2 + run.below(3) {
        for _ in 0..5 + run.below(50) {
            run.client_id = run.pick(&CLIENT_IDS);
            run.adds_write_faults = run.one_in(12);
            run.pick(&steps)(run)?;
            run.adds_write_faults = false;
            run.broker.pass_ms(run.pick(&[1, 1, 2, 40]))?;
            run.broker.node.view().check_invariants();
        }
        transitions::check_survival(run)?;
        let checks: [Step; 5] =
            [topics::check, configs::check, access::check, transactions::check, groups::check];
        checks.iter().try_for_each(|check| check(run))?;
    }
    record_types::check(run)?;
    elements::check(run)?;
    run.pick(&LAST_STEPS)(run)
}

fn failure(error: impl ToString) -> CheckFailure {
    CheckFailure(error.to_string())
}

fn api_named(name: &str) -> &'static ApiRange {
    APIS.iter().find(|api| api.name == name).expect("the API exists")
}

impl Run<'_> {
    fn explain(&self, failure: CheckFailure) -> CheckFailure {
        failure.after_requests(&self.changes.iter().map(SentRequest::text).collect::<Vec<_>>())
    }

    fn below(&self, n: i64) -> i64 {
        self.env.borrow_mut().choices.below(Label::Exam, n as u32).into()
    }

    fn one_in(&self, n: i64) -> bool {
        self.below(n) == n - 1
    }

    fn pick<T: Clone>(&self, values: &[T]) -> T {
        values[self.below(values.len() as i64) as usize].clone()
    }

    /// Returns one of the values, or `None` in half of the cases.
    fn maybe<T: Clone>(&self, values: &[T]) -> Option<T> {
        if values.is_empty() || self.one_in(2) { None } else { Some(self.pick(values)) }
    }

    /// Returns at least one of the values, in any order.
    fn some<T>(&self, mut values: Vec<T>) -> Vec<T> {
        let count = 1 + self.below(values.len() as i64);
        (0..count).map(|_| values.remove(self.below(values.len() as i64) as usize)).collect()
    }

    /// Runs `work` on a copy of the broker, so that the model need not follow its changes.
    fn on_copy<T>(&mut self, work: &mut dyn FnMut(&mut Self) -> CheckResult<T>) -> CheckResult<T> {
        let original = self.broker.clone();
        let has_produced = self.model.has_produced;
        let changes = self.changes.len();
        let result = work(self);
        if result.is_ok() {
            self.changes.truncate(changes);
        }
        self.broker = original;
        self.model.has_produced = has_produced;
        result
    }

    fn version(&self, least: i16, most: i16) -> i16 {
        most - self.below((most - least.min(most) + 1).into()) as i16
    }

    /// Sends a request in a random version from `least` on.
    fn send(&mut self, api: &str, least: i16, body: &Value) -> CheckResult<Value> {
        let ApiRange { min, max, .. } = *api_named(api);
        self.send_at(api, self.version(least.max(min), max), body)
    }

    /// Like [`Self::send`], for a request that must succeed.
    fn call(&mut self, api: &str, least: i16, body: &Value) -> CheckResult<Value> {
        let response = self.send(api, least, body)?;
        check_code(api, &response, 0)?;
        Ok(response)
    }

    fn send_again(&mut self, request: &SentRequest) -> CheckResult<Value> {
        self.send_at(request.api, request.codec.version, &request.decode())
    }

    fn send_at(&mut self, api: &str, version: i16, body: &Value) -> CheckResult<Value> {
        self.send_on(ConnId(self.user as u64), api, version, body)
    }

    fn send_once(&mut self, api: &str, version: i16, body: &Value) -> CheckResult<Value> {
        self.exchange(ConnId(self.user as u64), api, version, body, &[])
    }

    /// Sends a request, and retries it as a client does.
    fn send_on(
        &mut self,
        conn: ConnId,
        api: &str,
        version: i16,
        body: &Value,
    ) -> CheckResult<Value> {
        self.exchange(conn, api, version, body, &RETRIABLE)
    }

    /// Sends a request through the broker's decoder and encoder.
    fn exchange(
        &mut self,
        conn: ConnId,
        api: &str,
        version: i16,
        body: &Value,
        retried_codes: &[i64],
    ) -> CheckResult<Value> {
        let ApiRange { key, name, .. } = *api_named(api);
        self.used_apis.insert(name);
        let (request_schema, response_schema) = wire::schemas_of(key).expect("the API exists");
        let codec = Codec { version, is_flexible: version >= request_schema.flexible };
        let mut frame =
            [key, version, 0, 0, self.client_id.len() as i16].map(i16::to_be_bytes).concat();
        frame.put(self.client_id.as_bytes());
        frame.put_bytes(0, codec.is_flexible.into());
        let header_bytes = frame.len();
        codec.write(request_schema.fields, body, &mut frame);
        let frame = Bytes::from(frame);
        if super::report::is_change(name) {
            self.changes.push(SentRequest { api: name, codec, body: frame.slice(header_bytes..) });
        }
        let limits = DecodeLimits::from(&self.config);
        for _ in 0..100 {
            let request = wire::decode_request(frame.clone(), &limits).map_err(failure)?.request;
            let attempt = (self.adds_write_faults && self.user == 0).then(|| Attempt {
                broker: self.broker.clone(),
                api: name,
                version,
                client_id: self.client_id.into(),
                request: request.clone(),
            });
            let response =
                self.broker.request_from(conn, self.client_id.into(), version, request)?;
            let mut out = BytesMut::new();
            wire::encode_response(version, 0, &response, &mut out).map_err(failure)?;
            let header_bytes = 8 + usize::from(codec.is_flexible && key != wire::API_VERSIONS);
            let response =
                codec.read(response_schema.fields, &mut out.freeze().slice(header_bytes..));
            self.env.get_mut().trace_line(0, || format!("{api} v{version} {body} -> {response}"));
            match attempt.filter(|_| error_code(&response) == 0) {
                Some(attempt) if self.one_in(2) => attempt.check_stalled_write()?,
                Some(attempt) => attempt.check_failed_write()?,
                None => {}
            }
            if !retried_codes.contains(&error_code(&response)) {
                return Ok(response);
            }
            self.broker.pass_ms(30)?;
        }
        Err(CheckFailure(format!("{api} keeps returning a retriable error")))
    }
}

fn check_code(api: &str, response: &Value, expected: i64) -> CheckResult {
    if error_code(response) == expected {
        return Ok(());
    }
    Err(CheckFailure(format!("{api}: expected error code {expected}, got {response}")))
}
