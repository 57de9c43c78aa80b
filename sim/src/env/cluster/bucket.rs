//! The simulated bucket and its faults. A successful conditional PUT can report that the object
//! already exists, and an operation without a response can still take effect, possibly much later.
//! Requests in flight share the bandwidth of their broker. A request can hang, and on a slow bucket
//! the latency has a long tail. The broker's `BucketQueue` reacts to both, as in the server.
//!
//! With a journal bucket, a LIST consists of two requests, of which the first returns the journal
//! objects. That is the only difference that a node can observe, so half of the LISTs work this way.

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet, IndirectSort};
use verdict_core::cluster::{
    BucketOp, BucketOutcome, BucketQueue, BucketResult, BucketTicket, ClusterInput, ObjectVersion,
    PartitionLeader, RequestCause, UnknownOutcome,
};
use verdict_core::in_memory;
use verdict_core::types::PartitionId;
use verdict_page::StepKind;

use super::PlacedTopic;
use super::bucket_invariants::{self, BucketInvariants};
use crate::choices::{Choices, Fault, Label};
use crate::env::Env;
use crate::env::cluster::BrokerIncarnation;
use crate::env::event_queue::{BucketOpFate, ScheduledEvent};
use crate::env::scripted_faults::FaultAction;
use crate::history::Event;

/// The longest time until a broker notices a broken connection, in microseconds.
pub(crate) const TIMEOUT_US: u64 = 1_000_000;
/// The maximum delay after which such an operation can still take effect, in microseconds.
const MAX_LATE_APPLY_US: u64 = 40_000_000;

/// The usual latency in each direction, in microseconds.
const LATENCY_US_MIN: u64 = 200;
const LATENCY_US_MAX: u64 = 5_000;
/// The width of the highest latencies, a twentieth of all, that form the tail of a slow bucket.
const TAIL_WIDTH_US: u64 = 240;
/// The maximum factor by which a latency in the tail exceeds the usual one.
const TAIL_FACTOR_MAX: u64 = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Direction {
    ToBucket,
    FromBucket,
}

/// A message that is using a broker's link.
#[derive(Clone, Copy, Debug)]
struct Transfer {
    bytes: u64,
    ends_us: u64,
}

/// An operation that has reached the bucket.
#[derive(Clone, Debug)]
pub(crate) struct ArrivedBucketOp {
    pub(crate) ticket: BucketTicket,
    pub(crate) op: BucketOp,
    pub(crate) fate: BucketOpFate,
    pub(crate) sent_us: u64,
}

/// An in-memory bucket with invariant checks.
#[derive(Clone, Debug, Default)]
pub(crate) struct SimBucket {
    pub(crate) memory: in_memory::InMemoryBucket,
    invariants: BucketInvariants,
    /// Per broker: the time until which it cannot reach the bucket.
    cut_until_us: ChunkMap<usize, u64>,
    /// The latency that is added in each direction.
    extra_latency_us: u64,
    /// The bandwidth of each broker in each direction, or `None` if it is unlimited.
    bytes_per_second: Option<u64>,
    has_latency_tail: bool,
    transfers: ChunkMap<(usize, Direction), Vec<Transfer>>,
    /// The requests that are on their way to the bucket, and that their broker still waits for.
    awaited: ChunkSet<(BrokerIncarnation, BucketTicket)>,
    /// The journal objects that existed when a LIST was sent, if it is to return those.
    listed_journals: ChunkMap<(BrokerIncarnation, BucketTicket), Vec<String>>,
    /// Whether the brokers hedge and time out requests. This starts with the first hung request or
    /// random fault, so that a scenario or a user can delay a request without cancelling it.
    pub(crate) needs_timers: bool,
}

impl SimBucket {
    /// Creates a bucket with existing objects.
    pub(crate) fn with_objects(memory: in_memory::InMemoryBucket) -> Self {
        Self { invariants: BucketInvariants::of_existing(&memory), memory, ..Self::default() }
    }

    /// Creates an empty bucket. At the highest `slowness`, 10,000, a round trip takes a twelfth of
    /// the lease and the bandwidth is the lowest that brokers support.
    pub(super) fn with_slowness(lease_ms: u64, slowness: u32) -> Self {
        let slowness = u64::from(slowness);
        Self {
            extra_latency_us: lease_ms.min(1_000) * 1_000 / 24 * slowness / 10_000,
            bytes_per_second: (BucketQueue::BYTES_PER_SECOND_MIN * 10_000).checked_div(slowness),
            has_latency_tail: slowness > 0,
            needs_timers: slowness > 0,
            ..Self::default()
        }
    }

    /// Starts a transfer and returns its duration, if it shares the link equally with the others.
    fn transfer_us(&mut self, now_us: u64, link: (usize, Direction), bytes: u64) -> u64 {
        let Some(rate) = self.bytes_per_second.filter(|_| bytes > 0) else { return 0 };
        let transfers = self.transfers.entry(link).or_default();
        transfers.retain(|other| other.ends_us > now_us);
        let shared_bytes: u64 = transfers.iter().map(|other| other.bytes.min(bytes)).sum();
        let duration_us = (bytes + shared_bytes) * 1_000_000 / rate;
        transfers.push(Transfer { bytes, ends_us: now_us + duration_us });
        duration_us
    }

    pub(crate) const fn is_slow(&self) -> bool {
        self.bytes_per_second.is_some()
    }

    pub(crate) fn longest_lease_ms(&self) -> u64 {
        self.invariants.observer.longest_lease_ms()
    }

    /// Returns the objects that no broker needs and that should have been deleted.
    pub(crate) fn garbage(&self) -> Vec<&str> {
        self.invariants.garbage(&self.memory)
    }

    /// Returns whether the bucket has an object that is exempt from [`Self::garbage`].
    pub(crate) fn has_late_objects(&self) -> bool {
        self.invariants.late.iter().any(|key| self.memory.objects.contains_key(key))
    }

    /// Performs an operation.
    pub(crate) fn perform(&mut self, op: BucketOp) -> BucketOutcome {
        if let BucketOp::Delete { key } = &op {
            self.invariants.assert_deletable(&self.memory, key);
        }
        bucket_invariants::assert_valid_snapshot(&self.memory, &op);
        self.memory.perform(op)
    }

    fn list_journal(&mut self, request: (BrokerIncarnation, BucketTicket), op: &BucketOp) {
        if let BucketOutcome::Keys(mut keys) = self.memory.peek(op) {
            keys.retain(|key| BucketOp::is_journal_key(key));
            self.listed_journals.insert(request, keys);
        }
    }

    /// Performs a broker's request. A LIST returns the journal objects that were listed earlier.
    fn perform_request(
        &mut self,
        request: (BrokerIncarnation, BucketTicket),
        op: BucketOp,
    ) -> BucketOutcome {
        match (self.perform(op), self.listed_journals.remove(&request)) {
            (BucketOutcome::Keys(mut keys), Some(journal)) => {
                keys.retain(|key| !BucketOp::is_journal_key(key));
                keys.extend(journal);
                keys.order_by(Ord::cmp);
                BucketOutcome::Keys(keys)
            }
            (outcome, _) => outcome,
        }
    }

    /// Returns the topics and their current leaders, according to the metadata in the bucket.
    fn topics(&self) -> Vec<PlacedTopic> {
        let mut topics: Vec<PlacedTopic> = Vec::new();
        for (name, id, leader) in self.invariants.observer.leaders() {
            if topics.last().is_none_or(|last| last.id != id.topic_id) {
                topics.push(PlacedTopic {
                    name: name.clone(),
                    id: id.topic_id,
                    configs: Vec::new(),
                    leaders: Vec::new(),
                });
            }
            let leader = leader.unwrap_or(PartitionLeader { node: 1, epoch: -1 });
            topics.last_mut().expect("a topic was pushed above").leaders.push(leader);
        }
        topics
    }
}

impl Env {
    /// Returns whether the brokers store their logs in a bucket.
    pub(crate) fn has_bucket(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.bucket.is_some())
    }

    /// Sends a broker's request to the bucket.
    pub(crate) fn send_to_bucket(
        &mut self,
        sender: BrokerIncarnation,
        ticket: BucketTicket,
        op: BucketOp,
        cause: RequestCause,
    ) {
        let (BrokerIncarnation { broker, incarnation }, sent_us) = (sender, self.now_us);
        let mut at = sent_us + self.bucket_latency_us();
        let mut fate = self.bucket_fate(broker, &op);
        let is_delayed =
            self.choices.chance(Label::ConfirmDelayed, self.profile.rate(Fault::ConfirmDelayed));
        if is_delayed {
            at += self.choices.between(Label::ConfirmFate, 10_000, 1_500_000);
        }
        match self.scripted_faults.bucket(op.name(), op.key(), broker) {
            Some(FaultAction::Unheard(us)) => (fate, at) = (BucketOpFate::ResponseLost, at + us),
            Some(FaultAction::Delay(us)) => at += us,
            Some(FaultAction::Repeated) => fate = BucketOpFate::Repeated,
            Some(FaultAction::Conflict) => fate = BucketOpFate::Conflict,
            Some(FaultAction::Drop) => fate = BucketOpFate::RequestLost,
            Some(FaultAction::Hang) => fate = BucketOpFate::RequestHangs,
            Some(FaultAction::HangResponse) => fate = BucketOpFate::ResponseHangs,
            Some(FaultAction::Cut(us)) => {
                self.cut_off(broker, sent_us + us);
                fate = BucketOpFate::RequestLost;
            }
            _ => {}
        }
        if fate == BucketOpFate::ResponseLost && self.choices.below(Label::BucketFate, 3) == 2 {
            // An operation that timed out can still take effect much later.
            at += self.choices.between(Label::BucketFate, 100_000, MAX_LATE_APPLY_US);
        }
        let arrives = !matches!(fate, BucketOpFate::RequestLost | BucketOpFate::RequestHangs);
        let lists_journal_first = arrives
            && matches!(&op, BucketOp::List { folder } if folder.starts_with("lives"))
            && self.choices.below(Label::JournalBucket, 2) == 1;
        let Some(bucket) = self.bucket_mut() else { return };
        if lists_journal_first {
            bucket.list_journal((sender, ticket), &op);
        }
        bucket.needs_timers |=
            is_delayed || matches!(fate, BucketOpFate::RequestHangs | BucketOpFate::ResponseHangs);
        if let BucketOp::Create { key, .. } = &op {
            if cause == RequestCause::First {
                bucket.invariants.assert_puttable(&bucket.memory, key);
            }
            at += bucket.transfer_us(sent_us, (broker, Direction::ToBucket), op.known_size());
        }
        if arrives {
            bucket.awaited.insert((sender, ticket));
        }
        self.trace.update_timeline(|timeline| {
            timeline.bucket_request(sent_us, sender, ticket, &op, arrives.then_some(at));
        });
        if matches!(fate, BucketOpFate::ResponseLost | BucketOpFate::RequestLost) {
            let after_us = self.choices.between(Label::BucketFate, 10_000, TIMEOUT_US);
            self.schedule_bucket_result(sender, sent_us + after_us, ticket, Err(UnknownOutcome));
        }
        if arrives {
            let op = Box::new(op);
            let event = ScheduledEvent::Bucket { broker, incarnation, ticket, op, fate, sent_us };
            self.queue.push(at, event);
        }
    }

    /// Notes that a broker has abandoned a request. The bucket still applies it.
    pub(crate) fn cancel_bucket_request(
        &mut self,
        sender: BrokerIncarnation,
        ticket: BucketTicket,
    ) {
        if let Some(bucket) = self.bucket_mut() {
            bucket.awaited.remove(&(sender, ticket));
        }
    }

    /// Returns the latency of one message. Its tail follows a Pareto distribution.
    fn bucket_latency_us(&mut self) -> u64 {
        let drawn_us = self.choices.between(Label::Latency, LATENCY_US_MIN, LATENCY_US_MAX);
        let Some(bucket) = self.bucket() else { return drawn_us };
        let factor_max = if bucket.has_latency_tail { TAIL_FACTOR_MAX } else { 1 };
        let factor = (TAIL_WIDTH_US / (LATENCY_US_MAX + 1 - drawn_us)).clamp(1, factor_max);
        drawn_us + bucket.extra_latency_us * factor
    }

    /// Schedules the first half of the data of a read. Returns the other half, and the time that
    /// the whole transfer takes.
    fn send_first_half(
        &mut self,
        receiver: BrokerIncarnation,
        request: BucketTicket,
        key: &str,
        mut data: Bytes,
        latency_us: u64,
    ) -> (Bytes, u64) {
        let (BrokerIncarnation { broker, incarnation }, now_us) = (receiver, self.now_us);
        let Some(bucket) = self.bucket_mut().filter(|it| it.needs_timers) else { return (data, 0) };
        let Some(object) = bucket.memory.objects.get(key) else { return (data, 0) };
        let version = ObjectVersion::new(object.len() as u64, object);
        let link = (broker, Direction::FromBucket);
        let transfer_us = bucket.transfer_us(now_us, link, data.len() as u64);
        let bytes = data.split_to(data.len() / 2);
        let event = ScheduledEvent::BucketData { broker, incarnation, request, version, bytes };
        self.queue.push(now_us + latency_us + transfer_us / 2, event);
        (data, transfer_us)
    }

    /// Makes the bucket unreachable from a broker. Half of the long outages affect all brokers.
    fn begin_bucket_outage(&mut self, broker: usize) {
        let usual_us = self.choices.between(Label::BucketFate, 100_000, 8_000_000);
        let long_us = self.draw_long_outage();
        let is_total = long_us.is_some() && self.choices.below(Label::OutageLength, 2) == 1;
        for affected in if is_total { 0..self.cluster_mut().size } else { broker..broker + 1 } {
            self.cut_off(affected, self.now_us + long_us.unwrap_or(usual_us));
        }
    }

    fn bucket_fate(&mut self, broker: usize, op: &BucketOp) -> BucketOpFate {
        let now_us = self.now_us;
        let cut = self.profile.rate(Fault::BucketCut);
        if self.choices.chance(Label::BucketCut, cut) {
            self.begin_bucket_outage(broker);
        }
        let cut_until = self.bucket_mut().and_then(|bucket| bucket.cut_until_us.get(&broker));
        if cut_until.is_some_and(|until| *until > now_us) {
            return BucketOpFate::RequestLost;
        }
        if !self.choices.chance(Label::BucketFails, self.profile.rate(Fault::BucketFails)) {
            return BucketOpFate::Success;
        }
        let fates = [
            BucketOpFate::ResponseLost,
            BucketOpFate::RequestLost,
            BucketOpFate::Repeated,
            BucketOpFate::Conflict,
            BucketOpFate::RequestHangs,
            BucketOpFate::ResponseHangs,
        ];
        let is_put = matches!(op, BucketOp::Create { .. });
        let index = self.choices.below(Label::BucketFate, if is_put { 6 } else { 4 }) as usize;
        // Only a PUT can report an existing object.
        fates[if is_put || index < 2 { index } else { index + 2 }]
    }

    /// Makes the bucket unreachable from a broker until the given time.
    pub(crate) fn cut_off(&mut self, broker: usize, until_us: u64) {
        if let Some(bucket) = self.bucket_mut() {
            let known_us = bucket.cut_until_us.entry(broker).or_default();
            *known_us = until_us.max(*known_us);
        }
        let now_us = self.now_us;
        self.trace.update_timeline(|timeline| {
            timeline.broker(now_us, broker, StepKind::Fault, "cannot reach the bucket");
        });
        if self.trace.wants_lines() {
            self.trace.line(now_us, &format!("b{broker}"), "cannot reach the bucket");
        }
    }

    fn bucket_mut(&mut self) -> Option<&mut SimBucket> {
        self.cluster.as_mut()?.bucket.as_mut()
    }

    pub(crate) fn schedule_bucket_result(
        &mut self,
        sender: BrokerIncarnation,
        at: u64,
        ticket: BucketTicket,
        result: BucketResult,
    ) {
        let BrokerIncarnation { broker, incarnation } = sender;
        let input = Box::new(ClusterInput::Bucket { ticket, result });
        self.queue.push(at, ScheduledEvent::ClusterInput { broker, incarnation, input });
    }

    /// Applies an operation that has reached the bucket, even if the broker has crashed since.
    pub(crate) fn apply_bucket_op(&mut self, sender: BrokerIncarnation, arrived: ArrivedBucketOp) {
        let ArrivedBucketOp { ticket, op, fate, sent_us } = arrived;
        let Some(cluster) = &mut self.cluster else { return };
        let Some(bucket) = &mut cluster.bucket else { return };
        let is_awaited = bucket.awaited.remove(&(sender, ticket));
        let has_response =
            !matches!(fate, BucketOpFate::ResponseLost | BucketOpFate::ResponseHangs);
        if let BucketOp::Create { key, .. } = &op
            && fate != BucketOpFate::Conflict
            && !bucket.memory.objects.contains_key(key)
        {
            let node = sender.broker as i32 + 1;
            bucket.invariants.on_put(node, key, fate == BucketOpFate::ResponseLost || !is_awaited);
            cluster.leases.on_journal_put(&bucket.invariants.observer, sender.broker, key, sent_us);
        }
        let key = op.key().to_owned();
        let outcome = match fate {
            BucketOpFate::Conflict => BucketOutcome::Exists,
            BucketOpFate::Repeated => {
                bucket.perform(op);
                BucketOutcome::Exists
            }
            _ => bucket.perform_request((sender, ticket), op),
        };
        if bucket.invariants.observe(&bucket.memory) {
            self.on_new_metadata();
        }
        let mut rest = outcome.clone();
        let mut delay_us =
            if fate == BucketOpFate::ResponseLost { 0 } else { self.bucket_latency_us() };
        if let (BucketOutcome::Bytes(data), false) = (&mut rest, fate == BucketOpFate::ResponseLost)
        {
            let transfer_us;
            (*data, transfer_us) =
                self.send_first_half(sender, ticket, &key, data.clone(), delay_us);
            delay_us += transfer_us;
        }
        let arrives_us = has_response.then_some(self.now_us + delay_us);
        self.trace.update_timeline(|timeline| {
            timeline.bucket_response(self.now_us, sender, ticket, &outcome, arrives_us);
        });
        if let Some(at) = arrives_us {
            self.schedule_bucket_result(sender, at, ticket, Ok(rest));
        }
    }

    /// Performs an operation of an administrative tool, immediately and without faults.
    pub(crate) fn perform_bucket_op(&mut self, op: BucketOp) -> BucketOutcome {
        let bucket = self.bucket_mut().expect("only worlds with a bucket use it");
        let outcome = bucket.perform(op);
        if bucket.invariants.observe(&bucket.memory) {
            self.on_new_metadata();
        }
        outcome
    }

    /// Updates the leaders after new metadata was written to the bucket.
    fn on_new_metadata(&mut self) {
        let Some(cluster) = &mut self.cluster else { return };
        let Some(bucket) = &cluster.bucket else { return };
        let before = cluster.leaders();
        cluster.topics = bucket.topics();
        let before: ChunkMap<PartitionId, PartitionLeader> = before.into_iter().collect();
        let moved = cluster
            .leaders()
            .into_iter()
            .filter(|(id, leader)| before.get(id).is_some_and(|before| before != leader));
        for (id, leader) in moved.collect::<Vec<_>>() {
            if self.trace.wants_lines() {
                let text = format!(
                    "leader of {id:?} is now b{} at epoch {}",
                    leader.node - 1,
                    leader.epoch
                );
                self.trace.line(self.now_us, "world", &text);
            }
            self.note_leader_change(id);
            if self.is_txn_coordinator_partition(id) {
                // The new coordinator recomputes the ages of transactions with its own clock.
                self.history.push(self.now_us, 0, Event::Served);
            }
        }
    }

    /// Makes the bucket reachable from all brokers.
    pub(super) fn heal_bucket(&mut self) {
        if let Some(bucket) = self.bucket_mut() {
            bucket.cut_until_us.clear();
            bucket.has_latency_tail = false;
        }
    }

    /// Returns the bucket, if the world has one.
    pub(crate) fn bucket(&self) -> Option<&SimBucket> {
        self.cluster.as_ref()?.bucket.as_ref()
    }
}
