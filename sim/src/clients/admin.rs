//! An admin client that also acts as a misbehaving application. It generates traffic alongside the
//! records and offsets that the oracles check.
//!
//! It creates, writes to and deletes its own topic ([`SIDE_TOPIC`]), which other clients'
//! transactions also write to. It looks up offsets by timestamp, deletes records if the world
//! enables that, and sends requests that must be rejected. In some worlds it also changes
//! `transaction.version` and restores it once fault injection has ended. Its responses are not
//! checked; the point is that the other clients are unaffected.

use kacrab_protocol::generated as k;
use verdict_core::io::ConnId;
use verdict_core::types::TopicId;
use verdict_core::wire::{ProduceRequest, ProduceTopic, Request, Response};

use super::records::{Writer, batch, padded, screened};
use super::requests::{self as ask, text};
use super::session::Session;
use super::{SIDE_TOPIC, TOPIC};
use crate::choices::{Choices, Label};
use crate::history::{ClientId, Event, Outcome, Part};
use crate::world::Env;

/// The purpose of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// Produces a record that must be rejected.
    Refused(u64),
    /// Restores the original level of `transaction.version`.
    LevelBack,
    Other,
}

/// A simulated admin client.
#[derive(Clone, Debug)]
pub struct Admin {
    client: ClientId,
    parts: Part,
    /// Whether it deletes records from the main topic.
    trims: bool,
    /// Whether it frequently deletes records up to the high watermark.
    trims_often: bool,
    /// The initial level of `transaction.version`, if this client changes it.
    home_level: Option<i16>,
    /// Whether it commits offsets for many groups with long names.
    pub(crate) speaks_for_many: bool,
    /// The next sequence number, if it produces idempotently. Not reset when the topic is
    /// recreated.
    sequence: i32,
    /// The upgrade type of the request that restores the level. Apache Kafka distinguishes upgrades
    /// from downgrades.
    upgrade_type: i8,
    session: Session<Kind>,
    next_us: u64,
    done: bool,
}

/// The number of partitions of the side topic.
pub(crate) const SIDE_PARTS: i32 = 3;
/// A producer ID that no simulated broker allocates.
const PID: i64 = 1 << 40;
/// The length of a long group name. The offsets of a few such groups exceed a small batch.
const LONG_NAME_BYTES: usize = 9_000;
/// Kafka's UpdateFeatures upgrade types: upgrade and unsafe downgrade.
const UPGRADE: i8 = 1;
const DOWNGRADE: i8 = 3;
/// One day in milliseconds, used to build timestamps that are too far in the future.
const DAY_MS: i64 = 86_400_000;

impl Admin {
    /// Creates an admin client for a main topic with `parts` partitions.
    #[must_use]
    pub fn new(client: ClientId, parts: Part, trims: bool) -> Self {
        let session = Session::new(client, 1);
        Self {
            client,
            parts,
            trims,
            trims_often: false,
            home_level: None,
            speaks_for_many: false,
            sequence: 0,
            upgrade_type: UPGRADE,
            session,
            next_us: 0,
            done: false,
        }
    }

    /// Sets whether the client frequently deletes all records of a partition.
    #[must_use]
    pub const fn with_frequent_trims(mut self, often: bool) -> Self {
        self.trims_often = often;
        self
    }

    /// Makes the client change `transaction.version` during the run and restore the given level at
    /// the end.
    #[must_use]
    pub const fn moving_levels(mut self, home: i16) -> Self {
        self.home_level = Some(home);
        self
    }

    /// Returns whether the client changes `transaction.version`. If so, the other clients cannot
    /// finish until it has restored the level.
    pub(crate) const fn moves_levels(&self) -> bool {
        self.home_level.is_some()
    }

    pub(super) const fn is_done(&self) -> bool {
        self.done
    }

    pub(super) fn waits_for(&self) -> String {
        format!("its last request, or the return to transaction.version {:?}", self.home_level)
    }

    pub(super) fn heal(&mut self, env: &mut Env) {
        self.done = true;
        if self.home_level.is_some() {
            self.done = false;
            self.session.abandon(env);
            self.move_back(env);
        }
    }

    fn move_back(&mut self, env: &mut Env) {
        let Some(level) = self.home_level else { return };
        env.note_level(level);
        let request = update_level(level, self.upgrade_type);
        self.session.call(env, Kind::LevelBack, 2, request);
    }

    /// Simulates a crash of the client. The next instance continues the workload.
    pub(super) fn lose_power(&mut self, env: &mut Env) {
        for call in self.session.abandon(env) {
            match call.kind {
                Kind::Refused(app) => self.was_refused(env, app),
                Kind::LevelBack => self.move_back(env),
                Kind::Other => {}
            }
        }
        self.rest(env);
    }

    pub(super) fn wake(&mut self, env: &mut Env) {
        match self.session.wake(env).map(|call| call.kind) {
            Some(Kind::Refused(app)) => self.was_refused(env, app),
            Some(Kind::LevelBack) => self.move_back(env),
            Some(Kind::Other) | None => {}
        }
        if self.done || !self.session.is_idle() || env.now_us < self.next_us {
            return;
        }
        self.act(env);
    }

    pub(super) fn cut(&mut self, env: &mut Env, conn: ConnId) {
        self.session.cut(env, conn);
    }

    pub(super) fn answer(&mut self, env: &mut Env, conn: ConnId, corr: u32, response: Response) {
        let Some((_, call)) = self.session.take(conn, corr) else { return };
        if call.kind == Kind::LevelBack {
            self.done = super::code_of(&response) == super::codes::NONE;
            self.upgrade_type = if self.upgrade_type == UPGRADE { DOWNGRADE } else { UPGRADE };
            if !self.done {
                self.move_back(env);
            }
            return;
        }
        if let Kind::Refused(app) = call.kind {
            if super::code_of(&response) == super::codes::NONE {
                // The record is reported as failed anyway, so the oracles will flag it in the log.
                env.say(self.client, || {
                    "the broker accepted a record that it should have rejected".to_owned()
                });
            }
            self.was_refused(env, app);
        }
        self.rest(env);
    }

    fn was_refused(&self, env: &mut Env, app: u64) {
        let outcome = Outcome::Failed;
        env.note(self.client, Event::SendEnded { app, outcome, offset: None });
    }

    fn rest(&mut self, env: &mut Env) {
        self.next_us =
            env.now_us + env.choices.of(self.client).between(Label::Think, 5, 400) * 1_000;
        env.wake(self.client, self.next_us);
    }

    fn act(&mut self, env: &mut Env) {
        if self.moves_levels() && env.choices.of(self.client).below(Label::Operation, 8) == 7 {
            let level = env.choices.of(self.client).below(Label::Target, 3) as i16;
            env.note_level(level);
            let kind = [UPGRADE, DOWNGRADE];
            let kind = kind[env.choices.of(self.client).below(Label::Decision, 2) as usize];
            return self.session.call(env, Kind::Other, 2, update_level(level, kind));
        }
        let part = env.choices.of(self.client).below(Label::Target, u32::from(self.parts)) as Part;
        if self.trims_often && env.choices.of(self.client).below(Label::Decision, 3) == 2 {
            return self.session.call(env, Kind::Other, 2, delete_records(TOPIC, part, -1));
        }
        if self.speaks_for_many && env.choices.of(self.client).below(Label::Decision, 2) == 1 {
            let group = env.choices.of(self.client).below(Label::Target, 8);
            // Offsets of even groups expire soon. The others are deleted with the topic.
            let retention_ms = if group.is_multiple_of(2) { 1_500 } else { -1 };
            let group = format!("gm{group}{}", "x".repeat(LONG_NAME_BYTES));
            return self.session.call(env, Kind::Other, 4, offset_commit(&group, 0, retention_ms));
        }
        let (version, request) = match env.choices.of(self.client).below(Label::Operation, 14) {
            0..=2 => (7, create_side_topic()),
            3 => (5, delete_side_topic()),
            4 | 5 => (9, self.fill(env, -1)),
            6 => return self.fill_and_forget(env),
            7 => return self.break_the_clock(env, part),
            8 => {
                let back_ms = i64::from(env.choices.of(self.client).below(Label::Count, 30_000));
                (7, list_offsets(TOPIC, part, env.wall_ms() - back_ms))
            }
            9 if self.trims => {
                let offset = i64::from(env.choices.of(self.client).below(Label::Count, 40));
                (2, delete_records(TOPIC, part, offset))
            }
            9 => (2, delete_records(SIDE_TOPIC, part, -1)),
            10 => (8, offset_commit("gu", 0, -1)),
            11 => (8, ask::offset_fetch_of(SIDE_TOPIC, "gu", 0, false)),
            12 => (4, offset_commit("gx", 0, 500)),
            _ => (8, offset_commit("gu", 1, -2)),
        };
        self.session.call(env, Kind::Other, version, request);
    }

    /// Builds a Produce request with a record for every partition of the side topic.
    fn fill(&mut self, env: &mut Env, acks: i16) -> Request {
        let mut writer = Writer { pid: -1, epoch: -1, sequence: -1, transactional: false };
        let mut at_ms = env.wall_ms();
        if self.speaks_for_many {
            writer = Writer { pid: PID, epoch: 0, sequence: self.sequence, transactional: false };
            self.sequence += 1;
            // Occasionally use a timestamp that is rejected, possibly in the very first batch.
            at_ms +=
                [0, 0, 0, 2 * DAY_MS][env.choices.of(self.client).below(Label::Count, 4) as usize];
        }
        let size = [20, 1_500, 6_000][env.choices.of(self.client).below(Label::Count, 3) as usize];
        let partitions = (0..SIDE_PARTS).map(|part| {
            let records = padded(writer, at_ms, &[0], size);
            (part, screened(records, 9))
        });
        Request::Produce(ProduceRequest {
            transactional_id: None,
            acks,
            timeout_ms: 300,
            topics: vec![ProduceTopic {
                name: SIDE_TOPIC.into(),
                topic_id: TopicId(0),
                partitions: partitions.collect(),
            }],
        })
    }

    /// Produces to the side topic with `acks=0`, so there is no response.
    fn fill_and_forget(&mut self, env: &mut Env) {
        let request = self.fill(env, 0);
        env.send_aside(self.client, 9, request, 0);
        self.rest(env);
    }

    /// Produces a record with a timestamp two days in the future to the main topic.
    fn break_the_clock(&mut self, env: &mut Env, part: Part) {
        let app = env.next_app();
        let writer = Writer { pid: -1, epoch: -1, sequence: -1, transactional: false };
        let records = screened(batch(writer, env.wall_ms() + 2 * DAY_MS, &[app]), 9);
        let (pid, epoch, sequence) = (-1, -1, -1);
        env.note(self.client, Event::Sent { app, part, txn: None, pid, epoch, sequence });
        self.session.call(env, Kind::Refused(app), 9, ask::produce(None, part, records, 5_000));
    }
}

/// Builds a request that sets `transaction.version`. The broker rejects it if `upgrade_type` does
/// not match the direction of the change.
fn update_level(level: i16, upgrade_type: i8) -> Request {
    let update = k::update_features_request::FeatureUpdateKey {
        feature: text("transaction.version"),
        max_version_level: level,
        upgrade_type,
        ..Default::default()
    };
    Request::UpdateFeatures(k::UpdateFeaturesRequestData {
        timeout_ms: 5_000,
        feature_updates: vec![update],
        ..Default::default()
    })
}

fn create_side_topic() -> Request {
    // Makes the broker recompress the batches that it receives.
    let codec = k::create_topics_request::CreatableTopicConfig {
        name: text("compression.type"),
        value: Some(text("lz4")),
        ..Default::default()
    };
    let topic = k::create_topics_request::CreatableTopic {
        name: text(SIDE_TOPIC),
        num_partitions: SIDE_PARTS,
        replication_factor: 1,
        configs: vec![codec],
        ..Default::default()
    };
    Request::CreateTopics(k::CreateTopicsRequestData {
        topics: vec![topic],
        timeout_ms: 5_000,
        ..Default::default()
    })
}

fn delete_side_topic() -> Request {
    Request::DeleteTopics(k::DeleteTopicsRequestData {
        topic_names: vec![text(SIDE_TOPIC)],
        timeout_ms: 5_000,
        ..Default::default()
    })
}

/// Builds a `read_uncommitted` ListOffsets request. A `timestamp_ms` of -2 requests the earliest
/// offset.
pub(crate) fn list_offsets(topic: &str, part: Part, timestamp_ms: i64) -> Request {
    list(topic, part, timestamp_ms, false)
}

/// Builds a ListOffsets request for the latest offset at the given isolation level.
pub(super) fn list_end(topic: &str, part: Part, committed: bool) -> Request {
    list(topic, part, -1, committed)
}

pub(crate) fn list(topic: &str, part: Part, timestamp_ms: i64, committed: bool) -> Request {
    let partition = k::list_offsets_request::ListOffsetsPartition {
        partition_index: i32::from(part),
        current_leader_epoch: -1,
        timestamp: timestamp_ms,
        ..Default::default()
    };
    let topic = k::list_offsets_request::ListOffsetsTopic {
        name: text(topic),
        partitions: vec![partition],
        ..Default::default()
    };
    Request::ListOffsets(k::ListOffsetsRequestData {
        replica_id: -1,
        isolation_level: i8::from(committed),
        topics: vec![topic],
        ..Default::default()
    })
}

/// Builds a DeleteRecords request. An `offset` of -1 deletes up to the high watermark.
pub(crate) fn delete_records(topic: &str, part: Part, offset: i64) -> Request {
    let partition = k::delete_records_request::DeleteRecordsPartition {
        partition_index: i32::from(part),
        offset,
        ..Default::default()
    };
    let topic = k::delete_records_request::DeleteRecordsTopic {
        name: text(topic),
        partitions: vec![partition],
        ..Default::default()
    };
    Request::DeleteRecords(k::DeleteRecordsRequestData {
        topics: vec![topic],
        timeout_ms: 5_000,
        ..Default::default()
    })
}

/// Builds an OffsetCommit request for the side topic. A `retention_ms` of -1 uses the broker's
/// retention, and -2 builds a request that is rejected.
fn offset_commit(group: &str, part: i32, retention_ms: i64) -> Request {
    // The metadata is too long, so the request leaves nothing to write.
    let metadata = (retention_ms == -2).then(|| text(&"x".repeat(5_000)));
    let partition = k::offset_commit_request::OffsetCommitRequestPartition {
        partition_index: part,
        committed_offset: 1,
        committed_leader_epoch: -1,
        committed_metadata: metadata,
        ..Default::default()
    };
    let topic = k::offset_commit_request::OffsetCommitRequestTopic {
        name: text(SIDE_TOPIC),
        partitions: vec![partition],
        ..Default::default()
    };
    Request::OffsetCommit(k::OffsetCommitRequestData {
        group_id: text(group),
        generation_id_or_member_epoch: -1,
        retention_time_ms: retention_ms.max(-1),
        topics: vec![topic],
        ..Default::default()
    })
}
