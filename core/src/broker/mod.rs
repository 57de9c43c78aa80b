//! The broker below the API layer. Owns the state machines (store, partitions, metadata image,
//! coordinators) and routes effects and messages between them.
//!
//! This layer does not handle requests or responses. When something happens that a pending request
//! may be waiting for, it immediately passes a [`BrokerEvent`] to its [event sink](EventSink).
//!
//! * Each input is one *turn*. So is each [`Message`] between state machines, even when both are on
//!   this broker. A crash can occur between any two turns.
//! * The appends of a turn are written to the journal as one frame. Work that depends on them is a
//!   list of [`OnPersisted`] actions, which run when the frame is persisted and fail if it is not.
//! * The state machines never call each other. They queue effects, and [`Broker::process_effects`] delivers
//!   them.

mod append_error;
mod cleaning;
mod cluster;
mod component_configs;
mod delegation_tokens;
mod deleted_logs;
mod dynamic_config;
mod effects;
mod event;
mod internal_topics;
mod log_replay;
mod message;
mod metadata_snapshot;
mod on_persisted;
mod partitions;
mod phase;
mod retention;
mod share;
mod shared_syncs;
mod startup_and_shutdown;
mod tick;
mod timers;
mod topics;
mod turn;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;

use verdict_collections::ChunkMap;

pub(crate) use self::append_error::AppendRejection;
pub(crate) use self::cluster::inter_broker_requests::names_another_topic;
use self::cluster::state::BrokerClusterState;
use self::deleted_logs::DeletedLogProducers;
pub(crate) use self::event::BrokerEvent;
pub(crate) use self::message::{MarkerReply, Message, PeerCall, VerifyRequest};
use self::metadata_snapshot::SnapshotState;
pub(crate) use self::on_persisted::OnPersisted;
pub(crate) use self::partitions::OpenPartitions;
use self::phase::{BootState, BrokerPhase, LogLoad};
pub(crate) use self::timers::{BrokerTimer, BrokerTimerQueue};
use crate::config::BrokerConfig;
use crate::group::GroupCoordinator;
use crate::id_generator::IdGenerator;
use crate::io::Output;
use crate::metadata::MetadataImage;
use crate::outstanding::OutstandingWork;
use crate::partition::Partition;
use crate::share::ShareCoordinator;
use crate::store::{ReadId, Store, TurnId};
use crate::time::{Now, Timestamp};
use crate::txn::{TxnCoordinator, VerifyId};
use crate::types::{Offset, PartitionId};

/// The receiver of broker events.
pub(crate) trait EventSink: Sized {
    /// Handles an event. The handler may use the broker immediately; its appends join the open
    /// turn.
    fn notify(broker: &mut Broker<Self>, notice: BrokerEvent);
}

/// The state machines, the open turn and the actions that wait for persistence.
#[derive(Clone, Debug)]
pub(crate) struct Broker<L> {
    /// The state of the event sink, which is opaque to this layer.
    pub(crate) api: L,
    /// The effective configuration: the static configuration with dynamic overrides applied.
    pub(crate) config: BrokerConfig,
    static_config: BrokerConfig,
    /// Whether a change to configs or partition counts is being written.
    change_in_flight: bool,
    pub(crate) now: Now,
    phase: BrokerPhase,
    boot: BootState,
    pub(crate) meta: MetadataImage,
    pub(crate) partitions: OpenPartitions,
    pub(crate) txn: TxnCoordinator,
    pub(crate) group: GroupCoordinator,
    pub(crate) share: ShareCoordinator,
    /// Whether the timer that prunes `__share_group_state` is set.
    is_pruning: bool,
    pub(crate) store: Store,
    messages: VecDeque<Message>,
    outputs: VecDeque<Output>,
    /// Actions that wait for the appends of the open turn.
    open_turn: Vec<OnPersisted>,
    /// Actions that wait for closed turns that are not yet persisted, oldest first.
    unpersisted: VecDeque<(TurnId, Vec<OnPersisted>)>,
    /// Pending reads of the logs that are being loaded.
    loads: ChunkMap<ReadId, LogLoad>,
    /// Loads whose last read failed and will be retried.
    failed_loads: ChunkMap<PartitionId, LogLoad>,
    pub(crate) timers: BrokerTimerQueue,
    next_verify: u64,
    /// Cluster state; `None` on a standalone broker.
    cluster: Option<Box<BrokerClusterState>>,
    /// The time of the next search for a log to clean.
    cleaning_at: Option<Timestamp>,
    deleted_logs: DeletedLogProducers,
    /// The offset after the last applied metadata record.
    metadata_end: Offset,
    snapshot: SnapshotState,
    /// Markers of decided transactions that are being held back; `None` if markers are sent
    /// normally.
    held_markers: Option<Vec<Message>>,
    early_completions: ChunkMap<crate::txn::AppendId, shared_syncs::EarlyCompletion>,
}

impl<L: EventSink> Broker<L> {
    /// Creates a broker. No files are read until it is started.
    pub(crate) fn new(config: BrokerConfig, api: L) -> Self {
        let mut meta =
            MetadataImage::new(component_configs::meta(&config), IdGenerator::new(config.entropy));
        if !config.verdict_dynamic_settings {
            meta.ignore_dynamic_configs();
        }
        Self {
            api,
            now: Now::default(),
            phase: BrokerPhase::New,
            boot: BootState::default(),
            meta,
            partitions: OpenPartitions::default(),
            txn: TxnCoordinator::new(component_configs::txn(&config))
                .with_first_epoch(config.first_producer_epoch),
            group: GroupCoordinator::new(component_configs::group(&config)),
            share: ShareCoordinator::new(
                config.share_coordinator_state_topic_num_partitions,
                config.share_coordinator_snapshot_update_records_per_snapshot,
            ),
            is_pruning: false,
            store: Store::new(component_configs::store(&config)),
            messages: VecDeque::new(),
            outputs: VecDeque::new(),
            open_turn: Vec::new(),
            unpersisted: VecDeque::new(),
            loads: ChunkMap::new(),
            failed_loads: ChunkMap::new(),
            timers: BrokerTimerQueue::default(),
            next_verify: 0,
            cluster: None,
            cleaning_at: None,
            deleted_logs: DeletedLogProducers::default(),
            metadata_end: 0,
            snapshot: SnapshotState::default(),
            held_markers: None,
            early_completions: ChunkMap::new(),
            change_in_flight: false,
            static_config: config.clone(),
            config,
        }
    }

    /// Returns the offset after the last applied metadata record.
    pub(crate) const fn metadata_end(&self) -> Offset {
        self.metadata_end
    }

    /// Returns whether the broker is serving requests.
    pub(crate) fn is_serving(&self) -> bool {
        self.phase == BrokerPhase::Serving
    }

    /// Finishes an input by processing the effects that it queued.
    pub(crate) fn end_input(&mut self) {
        self.open_recovered_logs();
        self.process_effects();
        if self.has_pending_leader_loads() {
            self.advance_leader_loads();
            self.process_effects();
        }
    }

    /// Returns whether all outputs have been polled and all messages delivered.
    pub(crate) fn is_drained(&self) -> bool {
        self.outputs.is_empty() && self.messages.is_empty()
    }

    /// Returns the next output, or `None` once the input and all resulting messages have been
    /// processed.
    pub(crate) fn poll_output(&mut self, now: Now) -> Option<Output> {
        self.now = now;
        loop {
            if let Some(output) = self.next_output() {
                return Some(output);
            }
            if let Some(message) = self.messages.pop_front() {
                self.deliver(message);
                self.process_effects();
                continue;
            }
            self.store.flush();
            if !self.store.has_events() {
                return self.next_output();
            }
            self.process_effects();
        }
    }

    fn next_output(&mut self) -> Option<Output> {
        if let Some(output) = self.outputs.pop_front() {
            return Some(output);
        }
        if let Some((ticket, op)) = self.store.poll_op() {
            return Some(Output::File { ticket, op });
        }
        let (ticket, job) = self.store.poll_job()?;
        Some(Output::Job { ticket, job })
    }

    /// Returns the time at which the next tick is needed, if any.
    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        if self.phase == BrokerPhase::Stopped {
            return None;
        }
        let unopened = self.boot.has_logs_to_open().then_some(self.now.at);
        [
            self.timers.next(),
            self.txn.next_timeout(),
            self.group.next_timeout(),
            self.store.next_timeout(),
            unopened,
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Queues an output for the driver.
    pub(crate) fn output(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    fn report_fatal_error(&mut self, reason: String) {
        self.output(Output::Fault { reason });
    }

    /// Queues a message for another state machine. It is delivered in a separate turn.
    pub(crate) fn send(&mut self, message: Message) {
        self.messages.push_back(message);
    }

    /// Returns a verification id that is unique within this run of the broker.
    pub(crate) fn next_verify_id(&mut self) -> VerifyId {
        self.next_verify += 1;
        VerifyId(self.next_verify)
    }

    pub(crate) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("unpersisted turns", self.unpersisted.len() + self.open_turn.len());
        work.add("logs being loaded", self.loads.len() + self.failed_loads.len());
        work.add("metadata changes in flight", self.change_in_flight.into());
        self.timers.count_outstanding(work);
        self.txn.count_outstanding(work);
        self.group.count_outstanding(work);
        self.share.count_outstanding(work);
        self.store.count_outstanding(work);
        self.partitions.values().for_each(|partition| partition.count_outstanding(work));
        self.cluster.iter().for_each(|cluster| cluster.count_outstanding(work));
    }

    pub(crate) fn check_invariants(&self) {
        assert!(self.open_turn.is_empty(), "actions wait for a turn that has not ended");
        assert!(self.unpersisted.iter().is_sorted_by(|a, b| a.0 <= b.0), "turns are out of order");
        self.partitions.values().for_each(Partition::check_invariants);
        self.txn.check_invariants();
        self.group.check_invariants();
        self.store.check_invariants();
    }
}
