//! A snapshot of a world for display. Taking it does not affect the run.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};

use serde::Serialize;
use verdict_core::node::NodeView;
use verdict_core::partition::Partition;
use verdict_core::txn::ListFilters;
use verdict_page::Timeline;

use super::groups::GroupView;
use super::messages::Message;
use super::{LATENCY_US, StepError};
use crate::env::event_queue::ScheduledEvent;
use crate::history::{BatchKind, Event, ObservedBatch, PartitionNumber, deliver};
use crate::marks;
use crate::requests::TOPIC;
use crate::workloads::{
    Auditor, Client, Member, MemberView, Producer, ProducerView, SimpleConsumer,
};
use crate::world::World;
use crate::world::broker::Broker;

/// The number of offsets that are shown at the end of each log.
const SHOWN_OFFSETS: i64 = 60;

/// The state of the brokers, the clients and the network.
#[derive(Debug, Serialize)]
pub(crate) struct WorldView<'a> {
    now_us: u64,
    brokers: Vec<BrokerView>,
    clients: Vec<ClientView<'a>>,
    transactions: Vec<TransactionView>,
    /// `None` for a partition that no broker serves.
    partitions: Vec<Option<PartitionView>>,
    groups: Vec<GroupView>,
    messages: Vec<MessageView>,
    partition_names: Vec<String>,
    /// The names of the records that have one.
    record_names: BTreeMap<u64, String>,
    /// The records that `read_committed` consumers have received.
    consumed: BTreeSet<u64>,
}

#[derive(Debug, Serialize)]
struct BrokerView {
    state: &'static str,
    error: Option<String>,
}

#[derive(Debug, Serialize)]
struct ClientView<'a> {
    name: &'a str,
    description: &'static str,
    producer: Option<ProducerView>,
    member: Option<MemberView>,
}

/// A coordinator's state for one transactional ID.
#[derive(Debug, Serialize)]
struct TransactionView {
    broker: usize,
    transactional_id: String,
    state: &'static str,
    producer_id: i64,
    epoch: i16,
    timeout_ms: i32,
    partitions: Vec<String>,
}

#[derive(Debug, Serialize)]
struct PartitionView {
    leader: usize,
    last_stable: i64,
    high_watermark: i64,
    end: i64,
    batches: Vec<BatchView>,
    producers: Vec<PartitionProducerView>,
}

#[derive(Debug, Serialize)]
struct BatchView {
    base: i64,
    last: i64,
    producer_id: i64,
    epoch: i16,
    sequence: i32,
    records: Vec<u64>,
    state: &'static str,
}

/// A partition's state for one producer.
#[derive(Debug, Serialize)]
struct PartitionProducerView {
    producer_id: i64,
    epoch: i32,
    last_sequence: i32,
}

#[derive(Debug, Serialize)]
struct MessageView {
    #[serde(flatten)]
    message: Message,
    /// The arrival time of a delayed message.
    delayed_until_us: Option<u64>,
    /// The reasons why the actions do not apply, or `None` for those that do.
    cannot_deliver: Option<String>,
    cannot_drop: Option<String>,
    cannot_duplicate: Option<String>,
}

impl World {
    pub(crate) fn view(&self) -> WorldView<'_> {
        let names = self.manual.client_names.iter();
        let clients = self.clients.iter().zip(names).filter_map(|(client, name)| {
            if is_observer(client) {
                return None;
            }
            let producer = client.get().map(Producer::view);
            let member = client.get::<Member>().map(|member| member.view(&self.env));
            Some(ClientView { name, description: client.role().description, producer, member })
        });
        let names = &self.env.observations.names;
        let reason = |result: Result<(), StepError>| result.err().map(|error| error.to_string());
        let messages =
            self.messages_in_flight().into_iter().map(|(position, message)| MessageView {
                message: message.with_names(names),
                delayed_until_us: Some(position.at_us)
                    .filter(|&at_us| at_us > self.env.now_us + LATENCY_US),
                cannot_deliver: reason(self.check_deliverable(position)),
                cannot_drop: reason(self.check_droppable(position)),
                cannot_duplicate: reason(self.check_repeatable(position)),
            });
        let consumed = self.env.history.entries.iter().flat_map(|entry| match &entry.event {
            Event::Fetched(fetch) if fetch.committed => deliver(fetch),
            _ => Vec::new(),
        });
        WorldView {
            now_us: self.env.now_us,
            brokers: self.brokers.iter().map(broker_view).collect(),
            clients: clients.collect(),
            transactions: self
                .brokers
                .iter()
                .flat_map(|broker| self.transactions_of(broker))
                .collect(),
            partitions: (0..self.env.settings.parts)
                .map(|part| self.partition_view(part))
                .collect(),
            groups: self.group_views(),
            messages: messages.collect(),
            partition_names: (0..self.env.settings.parts)
                .map(|part| names.partition(part))
                .collect(),
            record_names: names.records.iter().map(|(app, name)| (*app, name.clone())).collect(),
            consumed: consumed.map(|record| record.app).collect(),
        }
    }

    /// Returns the timeline of the run so far. A condensed one omits the routine events, the
    /// consumers and the auditor.
    pub(crate) fn timeline_so_far(&self, is_condensed: bool) -> Timeline {
        let in_flight = self.env.queue.entries().filter_map(|(_, event)| match *event {
            ScheduledEvent::RequestArrives { conn, corr, .. } => Some((conn, corr, false)),
            ScheduledEvent::ResponseArrives { conn, corr, .. } => Some((conn, corr, true)),
            _ => None,
        });
        let Some(builder) = self.env.trace.timeline() else { return Timeline::default() };
        let mut timeline = builder.snapshot(self.env.now_us, in_flight);
        if is_condensed {
            let observers = (0..).zip(&self.clients).filter(|(_, client)| is_observer(client));
            builder.condense(&mut timeline, &observers.map(|(id, _)| id).collect::<Vec<_>>());
        }
        self.env.observations.names.apply_to_timeline(&mut timeline);
        timeline
    }

    fn transactions_of(&self, broker: &Broker) -> Vec<TransactionView> {
        let Some(node) = broker.node.as_ref().filter(|node| node.view().is_serving()) else {
            return Vec::new();
        };
        let coordinator = node.view().txn();
        // The listing fails while the coordinator is loading.
        let listing = coordinator.list(broker.wall_ms(&self.env), &ListFilters::default());
        let listed = listing.map(|listing| listing.transactions).unwrap_or_default();
        let views = listed.into_iter().filter_map(|listed| {
            let txn = coordinator.describe(&listed.transactional_id).ok()?;
            let partitions =
                txn.partitions.iter().map(|partition| match partition.topic.as_str() {
                    TOPIC => self
                        .env
                        .observations
                        .names
                        .partition(partition.partition as PartitionNumber),
                    topic => format!("{topic}-{}", partition.partition),
                });
            Some(TransactionView {
                broker: broker.index,
                transactional_id: listed.transactional_id.to_string(),
                state: txn.state.name(),
                producer_id: txn.producer_id,
                epoch: txn.producer_epoch,
                timeout_ms: txn.timeout_ms,
                partitions: partitions.collect(),
            })
        });
        views.collect()
    }

    fn partition_view(&self, part: PartitionNumber) -> Option<PartitionView> {
        let is_wanted = |partition: &&Partition| {
            partition.topic().topic.as_str() == TOPIC
                && partition.topic().partition == i32::from(part)
        };
        let leaders = self.brokers.iter().filter_map(|broker| {
            let view = Some(broker.node.as_ref()?.view()).filter(NodeView::is_serving)?;
            Some((broker, view.partitions().find(is_wanted)?))
        });
        // A deposed leader may not have been notified yet.
        let (broker, partition) = leaders.max_by_key(|(_, partition)| partition.leader_epoch())?;
        let end = partition.log_end();
        let from = partition.log_start().max(end - SHOWN_OFFSETS);
        // If the core panics in the copy, the page shows the batches as not readable.
        let read = AssertUnwindSafe(|| broker.read_log(&self.env, part, from));
        let mut batches = marks::without_counting(|| catch_unwind(read)).unwrap_or_default();
        // The copy of the broker may have appended more.
        batches.retain(|batch| batch.base < end);
        let producers = partition.producers().map(|producer| PartitionProducerView {
            producer_id: producer.producer_id,
            epoch: producer.producer_epoch,
            last_sequence: producer.last_sequence,
        });
        Some(PartitionView {
            leader: broker.index,
            last_stable: partition.last_stable_offset(),
            high_watermark: partition.high_watermark(),
            end,
            batches: (0..batches.len()).map(|at| batch_view(&batches[at..])).collect(),
            producers: producers.collect(),
        })
    }
}

/// Returns whether the simulator adds this client to every scenario to read the partitions.
fn is_observer(client: &Client) -> bool {
    client.is::<Auditor>() || client.is::<SimpleConsumer>()
}

fn broker_view(broker: &Broker) -> BrokerView {
    let state = match (&broker.node, &broker.fatal_error, broker.ready) {
        (None, ..) => "down",
        (_, Some(_), _) => "failed",
        (_, None, false) => "recovering",
        (_, None, true) => "running",
    };
    BrokerView { state, error: broker.fatal_error.clone() }
}

/// Describes the first of these batches. The later ones contain its marker, if it has one.
fn batch_view(batches: &[ObservedBatch]) -> BatchView {
    let batch = &batches[0];
    let marker = batches.iter().find(|later| later.pid == batch.pid && later.kind.is_marker());
    let state = match (batch.kind, marker.map(|marker| marker.kind)) {
        (BatchKind::Plain, _) => "plain",
        (BatchKind::CommitMarker, _) => "commit-marker",
        (BatchKind::AbortMarker, _) => "abort-marker",
        (_, Some(BatchKind::CommitMarker)) => "committed",
        (_, Some(_)) => "aborted",
        (_, None) => "open",
    };
    BatchView {
        base: batch.base,
        last: batch.last,
        producer_id: batch.pid,
        epoch: batch.epoch,
        sequence: batch.sequence,
        records: batch.apps.clone(),
        state,
    }
}
