//! The simulated bucket and its faults. A successful conditional PUT can report that the object
//! already exists, and an operation without a response can still take effect, possibly much later.
//! Requests in flight share the bandwidth of their broker. A request can hang, and on a slow bucket
//! the latency has a long tail. The broker's `BucketQueue` reacts to both, as in the server.
//! A LIST is [not a snapshot](super::listings), and a response can be [corrupt](super::corrupt_responses).

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::cluster::{
    BucketOp, BucketOutcome, BucketQueue, BucketResult, BucketTicket, ClusterInput, ObjectVersion,
    PartitionLeader, RequestCause, UnknownOutcome,
};
use verdict_core::in_memory;
use verdict_core::types::PartitionId;
use verdict_page::StepKind;

use super::bucket_events::BucketEvent;
use super::bucket_invariants::BucketInvariants;
use super::corrupt_responses::CorruptResponses;
use super::leases::JournalPut;
use super::listings::{ListingKind, StartedListing};
use super::{PlacedTopic, SimCluster, bucket_invariants};
use crate::env::Env;
use crate::env::cluster::BrokerIncarnation;
use crate::env::event_queue::{BucketOpFate, EventQueue, ScheduledEvent};
use crate::env::holds::{Held, ProtocolStep};
use crate::env::scheduler::Scheduler;
use crate::faults::choices::{Choices, Label};
use crate::faults::{Action, Fault};
use crate::history::Event;

/// The longest time until a broker notices a broken connection, in microseconds.
pub(crate) const TIMEOUT_US: u64 = 1_000_000;
/// The maximum delay after which such an operation can still take effect, in microseconds.
const MAX_LATE_APPLY_US: u64 = 40_000_000;

/// The longest time between two pieces of a response. A slow download makes steady progress, so it
/// must not reach the broker's idle timeout.
const PIECE_US_MAX: u64 = 400_000;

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
    corrupt_responses: CorruptResponses,
    /// The number of brokers that a total outage affects.
    broker_count: usize,
    /// Per broker: the time until which it cannot reach the bucket.
    cut_until_us: ChunkMap<usize, u64>,
    /// The time until which only the journal bucket works, for all brokers.
    segments_cut_until_us: u64,
    /// The latency that is added in each direction.
    extra_latency_us: u64,
    /// The bandwidth of each broker in each direction, or `None` if it is unlimited.
    bytes_per_second: Option<u64>,
    has_latency_tail: bool,
    transfers: ChunkMap<(usize, Direction), Vec<Transfer>>,
    /// The requests that are on their way to the bucket, and that their broker still waits for.
    awaited: ChunkSet<(BrokerIncarnation, BucketTicket)>,
    /// The LISTs in flight that are not atomic.
    listings: ChunkMap<(BrokerIncarnation, BucketTicket), StartedListing>,
    /// The time for which every LIST returns no key, as if it had to scan deleted ones.
    listing_delay_us: u64,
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
    pub(super) fn with_slowness(broker_count: usize, lease_ms: u64, slowness: u32) -> Self {
        let slowness = u64::from(slowness);
        Self {
            broker_count,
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

    pub(crate) const fn delay_listings(&mut self, delay_us: u64) {
        self.listing_delay_us = delay_us;
        self.needs_timers = true;
    }

    /// A journal has no deleted keys before its first checkpoint.
    fn may_scan_deleted_keys(&self, op: &BucketOp) -> bool {
        if !matches!(op, BucketOp::List { .. }) {
            return false;
        }
        let BucketOutcome::Keys(keys) = self.memory.peek(op) else { return false };
        op.journal_list_prefixes().is_none() || BucketOp::journal_list_start(&keys).is_some()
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

    /// Performs a broker's request.
    fn perform_request(
        &mut self,
        request: (BrokerIncarnation, BucketTicket),
        op: BucketOp,
    ) -> BucketOutcome {
        let lists_journal = op.journal_list_prefixes().is_some();
        let mut outcome = match (self.perform(op), self.listings.remove(&request)) {
            (BucketOutcome::Keys(keys), Some(started)) => BucketOutcome::Keys(started.finish(keys)),
            (outcome, _) => outcome,
        };
        // As in the server, the LIST of a journal starts at its oldest checkpoint.
        if let (BucketOutcome::Keys(keys), true) = (&mut outcome, lists_journal)
            && let Some(start) = BucketOp::journal_list_start(keys)
        {
            keys.retain(|key| !BucketOp::is_journal_key(key) || *key > start);
        }
        outcome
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

    /// Returns the fate that a scripted fault gives a broker's request, if it decides that.
    fn scripted_fate(
        &mut self,
        scheduler: &mut Scheduler<'_>,
        broker: usize,
        action: Action,
    ) -> Option<BucketOpFate> {
        Some(match action.fault {
            Fault::LoseResponse => BucketOpFate::ResponseLost,
            Fault::DuplicateRequest => BucketOpFate::Repeated,
            Fault::Conflict => BucketOpFate::Conflict,
            Fault::LoseRequest => BucketOpFate::RequestLost,
            Fault::HangRequest => BucketOpFate::RequestHangs,
            Fault::HangResponse => BucketOpFate::ResponseHangs,
            Fault::CutBucket => {
                let until_us = scheduler.now_us + action.us;
                self.cut_off(scheduler, broker, until_us);
                BucketOpFate::RequestLost
            }
            _ => return None,
        })
    }

    /// Sends a broker's request to the bucket.
    pub(crate) fn send(
        &mut self,
        scheduler: &mut Scheduler<'_>,
        sender: BrokerIncarnation,
        ticket: BucketTicket,
        op: BucketOp,
        cause: RequestCause,
    ) {
        let BrokerIncarnation { broker, incarnation } = sender;
        let sent_us = scheduler.now_us;
        let mut at = sent_us + self.latency_us(scheduler);
        let mut fate = self.draw_fate(scheduler, broker, &op);
        let is_delayed = scheduler.fires(Fault::BucketRequestDelayed);
        if is_delayed {
            at += scheduler.choices.between(Label::ConfirmFate, 10_000, 1_500_000);
        }
        if self.listing_delay_us > 0 && self.may_scan_deleted_keys(&op) {
            at += self.listing_delay_us;
        }
        let scripted = scheduler.scripted_faults.bucket(op.name(), op.key(), broker);
        if let Some(action) = scripted {
            scheduler.trace.fault(scheduler.now_us, || {
                action.message_story(&format!("a request of b{broker} to the bucket"))
            });
            fate = self.scripted_fate(scheduler, broker, action).unwrap_or(fate);
            if matches!(action.fault, Fault::LoseResponse | Fault::DelayRequest | Fault::Stall) {
                at += action.us;
            }
        }
        let scripted = scripted.map(|action| action.fault);
        let is_change = matches!(op, BucketOp::Create { .. } | BucketOp::Delete { .. });
        let is_held =
            is_change && fate == BucketOpFate::Success && scheduler.fires(Fault::HoldBucketRequest);
        if is_held {
            fate = BucketOpFate::ResponseLost;
            at += MAX_LATE_APPLY_US;
        } else if fate == BucketOpFate::ResponseLost
            && scheduler.choices.below(Label::BucketFate, 3) == 2
        {
            // An operation that timed out can still take effect much later.
            at += scheduler.choices.between(Label::BucketFate, 100_000, MAX_LATE_APPLY_US);
        }
        let arrives = !matches!(fate, BucketOpFate::RequestLost | BucketOpFate::RequestHangs);
        let is_held_up = matches!(scripted, Some(Fault::DelayRequest | Fault::Stall));
        if arrives
            && let Some(kind) = ListingKind::draw(scheduler.choices, &op, is_held_up)
            && let BucketOutcome::Keys(keys) = self.memory.peek(&op)
        {
            self.listings.insert((sender, ticket), StartedListing { kind, keys });
        }
        self.needs_timers |=
            is_delayed || matches!(fate, BucketOpFate::RequestHangs | BucketOpFate::ResponseHangs);
        if let BucketOp::Create { key, .. } = &op {
            if cause == RequestCause::First {
                self.invariants.assert_puttable(&self.memory, key);
            }
            scheduler.holds.on_step(ProtocolStep::PutOf { broker });
            at += self.transfer_us(sent_us, (broker, Direction::ToBucket), op.known_size());
        }
        if arrives {
            self.awaited.insert((sender, ticket));
        }
        scheduler.trace.update_timeline(|timeline| {
            timeline.bucket_request(sent_us, sender, ticket, &op, arrives.then_some(at));
        });
        if matches!(fate, BucketOpFate::ResponseLost | BucketOpFate::RequestLost) {
            let after_us = scheduler.choices.between(Label::BucketFate, 10_000, TIMEOUT_US);
            let failed_us = sent_us + after_us;
            schedule_result(scheduler.queue, sender, failed_us, ticket, Err(UnknownOutcome));
        }
        if is_held {
            let held = Held::BucketRequest(scheduler.queue.next_ordinal());
            scheduler.hold(held, ProtocolStep::PutOf { broker }, MAX_LATE_APPLY_US);
        }
        if arrives {
            let op = Box::new(op);
            let event = ScheduledEvent::Bucket { broker, incarnation, ticket, op, fate, sent_us };
            scheduler.queue.push(at, event);
        }
    }

    /// Returns the latency of one message. Its tail follows a Pareto distribution.
    fn latency_us(&self, scheduler: &mut Scheduler<'_>) -> u64 {
        let drawn_us = scheduler.choices.between(Label::Latency, LATENCY_US_MIN, LATENCY_US_MAX);
        let factor_max = if self.has_latency_tail { TAIL_FACTOR_MAX } else { 1 };
        let factor = (TAIL_WIDTH_US / (LATENCY_US_MAX + 1 - drawn_us)).clamp(1, factor_max);
        drawn_us + self.extra_latency_us * factor
    }

    /// Schedules all but the last piece of the data of a read. Returns that piece, and the time that
    /// the whole transfer takes.
    fn send_first_pieces(
        &mut self,
        scheduler: &mut Scheduler<'_>,
        receiver: BrokerIncarnation,
        request: BucketTicket,
        key: &str,
        mut data: Bytes,
        latency_us: u64,
    ) -> (Bytes, u64) {
        let BrokerIncarnation { broker, incarnation } = receiver;
        let now_us = scheduler.now_us;
        if !self.needs_timers {
            return (data, 0);
        }
        let Some(object) = self.memory.objects.get(key) else { return (data, 0) };
        let version = ObjectVersion::new(object.len() as u64, object);
        let link = (broker, Direction::FromBucket);
        let transfer_us = self.transfer_us(now_us, link, data.len() as u64);
        let pieces = transfer_us.div_ceil(PIECE_US_MAX).max(2);
        let piece_bytes = data.len() / pieces as usize;
        for piece in 1..pieces {
            let bytes = data.split_to(piece_bytes);
            let event = ScheduledEvent::BucketData { broker, incarnation, request, version, bytes };
            scheduler.queue.push(now_us + latency_us + transfer_us * piece / pieces, event);
        }
        (data, transfer_us)
    }

    /// Makes the bucket unreachable from a broker. Half of the long outages affect all brokers, and some short ones only the main bucket.
    fn begin_outage(&mut self, scheduler: &mut Scheduler<'_>, broker: usize) {
        let usual_us = scheduler.choices.between(Label::BucketFate, 100_000, 8_000_000);
        let long_us = scheduler.draw_long_outage();
        if long_us.is_none() && scheduler.choices.below(Label::OutageScope, 4) == 3 {
            self.segments_cut_until_us = scheduler.now_us + usual_us;
            if scheduler.trace.wants_lines() {
                scheduler.trace.line(scheduler.now_us, "world", "only the journal bucket works");
            }
            return;
        }
        let is_total = long_us.is_some() && scheduler.choices.below(Label::OutageLength, 2) == 1;
        for affected in if is_total { 0..self.broker_count } else { broker..broker + 1 } {
            self.cut_off(scheduler, affected, scheduler.now_us + long_us.unwrap_or(usual_us));
        }
    }

    fn draw_fate(
        &mut self,
        scheduler: &mut Scheduler<'_>,
        broker: usize,
        op: &BucketOp,
    ) -> BucketOpFate {
        let now_us = scheduler.now_us;
        let cut = scheduler.profile.rate_of(Fault::CutBucket);
        if scheduler.choices.chance(Label::BucketCut, cut) {
            self.begin_outage(scheduler, broker);
        }
        if self.is_cut_off(broker, now_us)
            || (self.segments_cut_until_us > now_us && op.key().starts_with("segments/"))
        {
            return BucketOpFate::RequestLost;
        }
        if !scheduler.fires(Fault::BucketFails) {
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
        let index = scheduler.choices.below(Label::BucketFate, if is_put { 6 } else { 4 }) as usize;
        // Only a PUT can report an existing object.
        fates[if is_put || index < 2 { index } else { index + 2 }]
    }

    pub(super) fn is_cut_off(&self, broker: usize, now_us: u64) -> bool {
        self.cut_until_us.get(&broker).is_some_and(|until| *until > now_us)
    }

    /// Makes the bucket unreachable from a broker until the given time.
    pub(crate) fn cut_off(&mut self, scheduler: &mut Scheduler<'_>, broker: usize, until_us: u64) {
        let known_us = self.cut_until_us.entry(broker).or_default();
        *known_us = until_us.max(*known_us);
        let now_us = scheduler.now_us;
        scheduler.trace.update_timeline(|timeline| {
            timeline.broker(now_us, broker, StepKind::Fault, "cannot reach the bucket");
        });
        if scheduler.trace.wants_lines() {
            scheduler.trace.line(now_us, &format!("b{broker}"), "cannot reach the bucket");
        }
    }

    /// Sends the outcome of an operation to its broker, unless a fault prevents that.
    fn respond(
        &mut self,
        scheduler: &mut Scheduler<'_>,
        sender: BrokerIncarnation,
        ticket: BucketTicket,
        fate: BucketOpFate,
        key: &str,
        outcome: &BucketOutcome,
    ) {
        let has_response =
            !matches!(fate, BucketOpFate::ResponseLost | BucketOpFate::ResponseHangs);
        let mut rest = outcome.clone();
        let mut delay_us =
            if fate == BucketOpFate::ResponseLost { 0 } else { self.latency_us(scheduler) };
        if let (BucketOutcome::Bytes(data), false) = (&mut rest, fate == BucketOpFate::ResponseLost)
        {
            self.corrupt_responses.apply(scheduler, key, data);
            let transfer_us;
            (*data, transfer_us) =
                self.send_first_pieces(scheduler, sender, ticket, key, data.clone(), delay_us);
            delay_us += transfer_us;
        }
        let arrives_us = has_response.then_some(scheduler.now_us + delay_us);
        scheduler.trace.update_timeline(|timeline| {
            timeline.bucket_response(scheduler.now_us, sender, ticket, outcome, arrives_us);
        });
        if let Some(at) = arrives_us {
            schedule_result(scheduler.queue, sender, at, ticket, Ok(rest));
        }
    }

    /// Notes that a broker has abandoned a request. The bucket still applies it.
    pub(crate) fn cancel(&mut self, sender: BrokerIncarnation, ticket: BucketTicket) {
        self.awaited.remove(&(sender, ticket));
    }

    /// Makes the bucket reachable from all brokers.
    pub(super) fn heal(&mut self) {
        self.cut_until_us.clear();
        self.segments_cut_until_us = 0;
        self.has_latency_tail = false;
    }
}

pub(crate) fn schedule_result(
    queue: &mut EventQueue,
    sender: BrokerIncarnation,
    at: u64,
    ticket: BucketTicket,
    result: BucketResult,
) {
    let BrokerIncarnation { broker, incarnation } = sender;
    let input = Box::new(ClusterInput::Bucket { ticket, result });
    queue.push(at, ScheduledEvent::ClusterInput { broker, incarnation, input });
}

impl SimCluster {
    pub(crate) fn bucket_mut(&mut self) -> &mut SimBucket {
        self.bucket.as_mut().expect("only worlds with a bucket use it")
    }
}

impl Env {
    /// Returns whether the brokers store their logs in a bucket.
    pub(crate) fn has_bucket(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.bucket.is_some())
    }

    /// Applies an operation that has reached the bucket, even if the broker has crashed since.
    pub(crate) fn apply_bucket_op(&mut self, sender: BrokerIncarnation, arrived: ArrivedBucketOp) {
        let ArrivedBucketOp { ticket, op, fate, sent_us } = arrived;
        let Some(cluster) = &mut self.cluster else { return };
        let Some(bucket) = &mut cluster.bucket else { return };
        let mut created = None;
        let is_awaited = bucket.awaited.remove(&(sender, ticket));
        if let BucketOp::Create { key, data } = &op
            && fate != BucketOpFate::Conflict
            && !bucket.memory.objects.contains_key(key)
        {
            created = self.durable.is_some().then(|| data.clone());
            if key.contains("/checkpoint/") {
                self.holds.on_step(ProtocolStep::Checkpoint);
            }
            let event = BucketEvent::Put { broker: sender.broker, key: key.clone() };
            cluster.bucket_events.push(self.now_us, event);
            let node = sender.broker as i32 + 1;
            bucket.invariants.on_put(node, key, fate == BucketOpFate::ResponseLost || !is_awaited);
            let put = JournalPut { sender, key, data, sent_us };
            cluster.leases.on_journal_put(&bucket.invariants.observer, put);
        }
        if let BucketOp::Delete { key } = &op {
            let event = BucketEvent::Delete { broker: sender.broker, key: key.clone() };
            cluster.bucket_events.push(self.now_us, event);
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
        if let Some(data) = created {
            self.note_stored_object(sender.broker, &key, &data);
        }
        self.with_bucket(|bucket, scheduler| {
            bucket.respond(scheduler, sender, ticket, fate, &key, &outcome);
        });
    }

    /// Performs an operation of an administrative tool, immediately and without faults.
    pub(crate) fn perform_bucket_op(&mut self, op: BucketOp) -> BucketOutcome {
        let bucket = self.cluster_mut().bucket_mut();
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
            let text =
                format!("leader of {id:?} is now b{} at epoch {}", leader.node - 1, leader.epoch);
            if self.trace.wants_lines() {
                self.trace.line(self.now_us, "world", &text);
            }
            let now_us = self.now_us;
            self.cluster_mut().bucket_events.push(now_us, BucketEvent::Move(text));
            self.note_leader_change(id);
            if self.cluster_mut().is_txn_coordinator_partition(id) {
                // The new coordinator recomputes the ages of transactions with its own clock.
                self.history.push(self.now_us, 0, Event::Served);
            }
        }
    }

    /// Returns the bucket, if the world has one.
    pub(crate) fn bucket(&self) -> Option<&SimBucket> {
        self.cluster.as_ref()?.bucket.as_ref()
    }
}
