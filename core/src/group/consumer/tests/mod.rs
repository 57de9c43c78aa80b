//! Test harness for consumer groups: a coordinator with a virtual clock, topics, a log and request
//! helpers.

mod failures;
mod migration;
mod offsets;
mod properties;
mod records;
mod retention;
mod scenarios;
mod state_table;

use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::ChunkMap;

use super::member::AssignmentEpochs;
use super::*;
use crate::batch::BatchHeader;
use crate::error::ErrorCode;
use crate::group::records::GroupKey;
use crate::group::{
    AppendId, GroupConfig, GroupCoordinator, GroupEffect, GroupError, GroupId, GroupReply,
    JoinProtocol, LoadedBatch, MemberId, ShardState,
};
use crate::io::RequestId;
use crate::time::{Now, Timestamp};
use crate::types::{Offset, TopicId, TopicName};

/// A record of the offsets log. No value means a tombstone.
type KeyValue = (Bytes, Option<Bytes>);

const REBALANCE_MS: i32 = 30_000;

/// Returns a topic's id in these tests: the first byte of its name.
fn topic_id(name: &str) -> TopicId {
    TopicId(u128::from(name.as_bytes()[0]))
}

fn group() -> GroupId {
    Arc::from("g")
}

#[derive(Clone, Debug)]
struct ConsumerHarness {
    groups: GroupCoordinator,
    config: GroupConfig,
    now: Now,
    topics: ChunkMap<&'static str, i32>,
    changes: Offset,
    /// The persisted records.
    log: Vec<KeyValue>,
    /// The timestamp of each persisted record.
    timestamps: Vec<i64>,
    /// The in-flight appends.
    in_flight: Vec<(AppendId, Vec<KeyValue>)>,
    responses: ChunkMap<RequestId, GroupReply>,
    last_request_id: u64,
    auto_persist: bool,
}

impl ConsumerHarness {
    /// Creates a harness with topics "a" (4 partitions) and "b" (2 partitions), and an assignment
    /// interval of 0.
    fn new() -> Self {
        Self::with(|_| {})
    }

    fn with(change: impl FnOnce(&mut GroupConfig)) -> Self {
        let mut config = GroupConfig { partitions: 1, entropy: 7, ..Default::default() };
        config.consumer.assignment_interval_ms = 0;
        config.initial_rebalance_delay_ms = 0;
        change(&mut config);
        let now = Now { at: Timestamp(1), wall_ms: 1_000_000 };
        let mut harness = Self {
            groups: GroupCoordinator::new(config),
            config,
            now,
            topics: ChunkMap::new(),
            changes: 0,
            log: vec![],
            timestamps: vec![],
            in_flight: vec![],
            responses: ChunkMap::new(),
            last_request_id: 0,
            auto_persist: true,
        };
        harness.groups.load(0);
        harness.groups.loaded(now, 0);
        harness.topic("a", 4);
        harness.topic("b", 2);
        harness
    }

    fn topic(&mut self, name: &'static str, partitions: i32) {
        self.topics.insert(name, partitions);
        self.changes += 1;
        let (id, at) = (topic_id(name), self.changes);
        self.groups.topic_changed(&TopicName::from(name), id, partitions, at);
    }

    fn delete_topic(&mut self, name: &'static str) {
        self.topics.remove(name);
        self.changes += 1;
        self.groups.topic_gone(topic_id(name), self.changes);
    }

    /// Restarts the coordinator from the persisted log.
    fn restart(&mut self) {
        self.in_flight.clear();
        self.responses.clear();
        self.groups = self.reloaded();
        self.run_effects();
    }

    fn reloaded(&self) -> GroupCoordinator {
        let mut groups = GroupCoordinator::new(self.config);
        for (name, partitions) in &self.topics {
            groups.topic_changed(
                &TopicName::from(*name),
                topic_id(name),
                *partitions,
                self.changes,
            );
        }
        groups.load(0);
        let mut header = BatchHeader::decode(&[0; BatchHeader::LENGTH]).unwrap();
        for (offset, (key, value)) in (0..).zip(&self.log) {
            header.max_timestamp = self.timestamps.get(offset as usize).copied().unwrap_or(-1);
            let records = [(offset, Some(key.clone()), value.clone())];
            groups.load_batch(0, &header, LoadedBatch::Records(&records)).unwrap();
        }
        groups.loaded(self.now, 0);
        groups
    }

    fn consumer_of(groups: &GroupCoordinator) -> Option<Arc<ConsumerGroup>> {
        let Some(ShardState::Active(shard)) = groups.shards.get(&0) else { return None };
        shard.group("g").and_then(|found| found.consumer.clone())
    }

    fn consumer(&self) -> Arc<ConsumerGroup> {
        Self::consumer_of(&self.groups).expect("the group is a consumer group")
    }

    fn is_consumer(&self) -> bool {
        Self::consumer_of(&self.groups).is_some()
    }

    fn run_effects(&mut self) {
        while let Some(effect) = self.groups.poll_effect() {
            match effect {
                GroupEffect::Reply { to, reply } => {
                    assert!(self.responses.insert(to, reply).is_none(), "{to:?} got two responses");
                }
                GroupEffect::Append { id, records, .. } => {
                    self.in_flight.push((id, records));
                    if self.auto_persist {
                        self.persist();
                    }
                }
            }
        }
    }

    /// Persists all in-flight appends.
    fn persist(&mut self) {
        for (id, records) in core::mem::take(&mut self.in_flight) {
            let base = self.log.len() as Offset;
            self.log.extend(records);
            self.timestamps.resize(self.log.len(), self.now.wall_ms);
            self.groups.appended(self.now, id, Ok(base));
        }
    }

    fn fail(&mut self) {
        self.fail_from(0);
    }

    /// Fails all in-flight appends except the first `first`.
    fn fail_from(&mut self, first: usize) {
        let from = first.min(self.in_flight.len());
        for (id, _) in self.in_flight.split_off(from) {
            self.groups.appended(self.now, id, Err(ErrorCode::KafkaStorageError));
        }
        self.run_effects();
    }

    fn send(&mut self, call: impl FnOnce(&mut GroupCoordinator, Now, RequestId)) -> RequestId {
        self.last_request_id += 1;
        let to = RequestId(self.last_request_id);
        call(&mut self.groups, self.now, to);
        self.run_effects();
        to
    }

    fn send_heartbeat(&mut self, request: &ConsumerHeartbeat) -> RequestId {
        self.send(|groups, now, to| groups.consumer_heartbeat(now, to, request, &|_| true))
    }

    fn take_response(
        &mut self,
        to: RequestId,
    ) -> Option<Result<ConsumerHeartbeatReply, GroupError>> {
        match self.responses.remove(&to) {
            Some(GroupReply::ConsumerHeartbeat(result)) => Some(*result),
            None => None,
            other => panic!("expected a ConsumerGroupHeartbeat response, got {other:?}"),
        }
    }

    fn heartbeat(
        &mut self,
        request: &ConsumerHeartbeat,
    ) -> Result<ConsumerHeartbeatReply, GroupError> {
        let to = self.send_heartbeat(request);
        self.take_response(to).expect("the heartbeat gets a response")
    }

    /// Joins with a subscription to these topics and returns the member epoch.
    fn join(&mut self, member: &str, topics: &[&str]) -> i32 {
        self.heartbeat(&join_request(member, topics)).unwrap().epoch
    }

    /// Sends a heartbeat with the member's current epoch and no changes.
    fn keep_alive(&mut self, member: &str) -> Result<ConsumerHeartbeatReply, GroupError> {
        let current = self.consumer().members[member].current.clone();
        self.heartbeat(&heartbeat_request(member, current.epoch))
    }

    /// Sends a heartbeat that reports exactly the assigned partitions as owned.
    fn acknowledge(&mut self, member: &str) -> Result<ConsumerHeartbeatReply, GroupError> {
        let current = self.consumer().members[member].current.clone();
        let owned = member::by_topic_id(member::without_epochs(&current.assigned));
        let owned = owned.into_iter().map(|(topic, one)| (topic, one.into_iter().collect()));
        let request = ConsumerHeartbeat {
            owned: Some(owned.collect()),
            ..heartbeat_request(member, current.epoch)
        };
        self.heartbeat(&request)
    }

    fn advance_ms(&mut self, ms: u64) {
        self.now.at = self.now.at.after_ms(ms);
        self.now.wall_ms += ms as i64;
        self.groups.tick(self.now);
        self.run_effects();
    }

    fn assigned(&self, member: &str) -> Vec<(&'static str, i32)> {
        let current = &self.consumer().members[member].current;
        named(&current.assigned)
    }

    fn records_since(&self, start: usize) -> Vec<i16> {
        let kind = |key: &Bytes| i16::from_be_bytes([key[0], key[1]]);
        self.log[start..].iter().map(|(key, _)| kind(key)).collect()
    }
}

fn named(epochs: &AssignmentEpochs) -> Vec<(&'static str, i32)> {
    let name = |id: &TopicId| *["a", "b", "c"].iter().find(|n| topic_id(n) == *id).unwrap();
    epochs
        .iter()
        .flat_map(|(key, one)| one.keys().map(move |at| (name(&key.topic_id()), *at)))
        .collect()
}

fn join_request(member: &str, topics: &[&str]) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        rebalance_timeout_ms: REBALANCE_MS,
        topics: Some(topics.iter().map(|name| TopicName::from(*name)).collect()),
        owned: Some(vec![]),
        ..heartbeat_request(member, 0)
    }
}

fn heartbeat_request(member: &str, epoch: i32) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        version: 1,
        group: group(),
        member: Arc::from(member),
        epoch,
        instance: None,
        rack: None,
        rebalance_timeout_ms: -1,
        topics: None,
        regex: None,
        assignor: None,
        owned: None,
        client_id: Arc::from("c"),
        client_host: Arc::from("/h"),
    }
}

fn with_instance(instance: &str, request: ConsumerHeartbeat) -> ConsumerHeartbeat {
    ConsumerHeartbeat { instance: Some(Arc::from(instance)), ..request }
}
