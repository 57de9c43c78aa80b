//! The simulated bucket and its faults. A successful conditional PUT can report that the object
//! already exists, and an operation without a response can still take effect, possibly much later.
//! Operations in flight share the bandwidth of their broker, and time out as in the server.

use std::collections::BTreeMap;

use verdict_core::cluster::{
    BucketOp, BucketOutcome, BucketQueue, BucketResult, BucketTicket, ClusterInput,
    PartitionLeader, StartedBucketOp, UnknownOutcome,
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

/// The time that a broker waits for a response that is dropped by hand, in microseconds.
pub(crate) const TIMEOUT_US: u64 = 1_000_000;
/// The maximum delay after which such an operation can still take effect, in microseconds.
const MAX_LATE_APPLY_US: u64 = 40_000_000;

/// The usual latency in each direction, in microseconds.
const LATENCY_US_MIN: u64 = 200;
const LATENCY_US_MAX: u64 = 5_000;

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
    cut_until_us: BTreeMap<usize, u64>,
    /// The latency that is added in each direction.
    extra_latency_us: u64,
    /// The bandwidth of each broker in each direction, or `None` if it is unlimited.
    bytes_per_second: Option<u64>,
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
            ..Self::default()
        }
    }

    /// Returns the time that a message of this size takes on top of the usual latency.
    fn delay_us(&self, bytes: u64) -> u64 {
        self.extra_latency_us + self.bytes_per_second.map_or(0, |rate| bytes * 1_000_000 / rate)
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

    /// Performs an operation.
    pub(crate) fn perform(&mut self, op: BucketOp) -> BucketOutcome {
        if let BucketOp::Delete { key } = &op {
            self.invariants.assert_deletable(&self.memory, key);
        }
        bucket_invariants::assert_valid_snapshot(&self.memory, &op);
        self.memory.perform(op)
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

    /// Sends a broker's operation to the bucket.
    pub(crate) fn send_to_bucket(&mut self, sender: BrokerIncarnation, started: StartedBucketOp) {
        let StartedBucketOp { ticket, op, shared_bytes, timeout_ms, .. } = started;
        let (BrokerIncarnation { broker, incarnation }, sent_us) = (sender, self.now_us);
        if let (Some(bucket), BucketOp::Create { key, .. }) = (self.bucket(), &op) {
            bucket.invariants.assert_puttable(&bucket.memory, key);
        }
        let mut at = sent_us + self.bucket_latency_us(shared_bytes);
        let mut fate = self.bucket_fate(broker, &op);
        if self.choices.chance(Label::ConfirmDelayed, self.profile.rate(Fault::ConfirmDelayed)) {
            at += self.choices.between(Label::ConfirmFate, 10_000, 1_500_000);
        }
        let times_out = at > sent_us + timeout_ms * 1_000 && fate != BucketOpFate::RequestLost;
        if times_out {
            fate = BucketOpFate::ResponseLost;
        }
        // A scenario states the result of an operation, so its delay does not cause a timeout.
        match self.scripted_faults.bucket(op.name(), op.key(), broker) {
            Some(FaultAction::Unheard(us)) => (fate, at) = (BucketOpFate::ResponseLost, at + us),
            Some(FaultAction::Delay(us)) => at += us,
            Some(FaultAction::Repeated) => fate = BucketOpFate::Repeated,
            Some(FaultAction::Conflict) => fate = BucketOpFate::Conflict,
            Some(FaultAction::Drop) => fate = BucketOpFate::RequestLost,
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
        let arrives_us = (fate != BucketOpFate::RequestLost).then_some(at);
        self.trace.update_timeline(|timeline| {
            timeline.bucket_request(sent_us, sender, ticket, &op, arrives_us);
        });
        if matches!(fate, BucketOpFate::ResponseLost | BucketOpFate::RequestLost) {
            // A broken connection is reported before the timeout.
            let earliest_us = if times_out { timeout_ms * 1_000 } else { 10_000 };
            let after_us = self.choices.between(Label::BucketFate, earliest_us, timeout_ms * 1_000);
            self.schedule_bucket_result(sender, sent_us + after_us, ticket, Err(UnknownOutcome));
        }
        if fate != BucketOpFate::RequestLost {
            let op = Box::new(op);
            let event = ScheduledEvent::Bucket { broker, incarnation, ticket, op, fate, sent_us };
            self.queue.push(at, event);
        }
    }

    fn bucket_latency_us(&mut self, bytes: u64) -> u64 {
        let delay_us = self.bucket().map_or(0, |bucket| bucket.delay_us(bytes));
        delay_us + self.choices.between(Label::Latency, LATENCY_US_MIN, LATENCY_US_MAX)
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
        let (now_us, cut) = (self.now_us, self.profile.rate(Fault::BucketCut));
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
        let is_put = matches!(op, BucketOp::Create { .. });
        match self.choices.below(Label::BucketFate, if is_put { 4 } else { 2 }) {
            0 => BucketOpFate::ResponseLost,
            1 => BucketOpFate::RequestLost,
            2 => BucketOpFate::Repeated,
            _ => BucketOpFate::Conflict,
        }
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
        if let BucketOp::Create { key, .. } = &op
            && fate != BucketOpFate::Conflict
            && !bucket.memory.objects.contains_key(key)
        {
            let node = sender.broker as i32 + 1;
            bucket.invariants.on_put(node, key, fate == BucketOpFate::ResponseLost);
            cluster.leases.on_journal_put(&bucket.invariants.observer, sender.broker, key, sent_us);
        }
        // The transfer time of the other operations was added before they arrived.
        let is_get = matches!(op, BucketOp::Get { .. });
        let outcome = match fate {
            BucketOpFate::Conflict => BucketOutcome::Exists,
            BucketOpFate::Repeated => {
                bucket.perform(op);
                BucketOutcome::Exists
            }
            _ => bucket.perform(op),
        };
        if bucket.invariants.observe(&bucket.memory) {
            self.on_new_metadata();
        }
        let bytes = match &outcome {
            BucketOutcome::Bytes(bytes) if is_get => bytes.len() as u64,
            _ => 0,
        };
        let arrives_us = (fate != BucketOpFate::ResponseLost)
            .then(|| self.now_us + self.bucket_latency_us(bytes));
        self.trace.update_timeline(|timeline| {
            timeline.bucket_response(self.now_us, sender, ticket, &outcome, arrives_us);
        });
        if let Some(at) = arrives_us {
            self.schedule_bucket_result(sender, at, ticket, Ok(outcome));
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
        let before: BTreeMap<PartitionId, PartitionLeader> = before.into_iter().collect();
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
        }
    }

    /// Returns the bucket, if the world has one.
    pub(crate) fn bucket(&self) -> Option<&SimBucket> {
        self.cluster.as_ref()?.bucket.as_ref()
    }
}
