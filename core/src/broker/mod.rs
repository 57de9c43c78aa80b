//! The broker below the API layer. Owns the state machines (store, partitions, metadata image,
//! coordinators) and routes effects and messages between them.
//!
//! This layer does not handle requests or responses. When something happens that a pending request
//! may be waiting for, it queues a [`BrokerEvent`]. The API layer handles all queued events before
//! each [`Broker::step`], so a handler never sees a step that is half done.
//!
//! * Each input is one *turn*. So is each [`Message`] between state machines, even when both are on
//!   this broker. A crash can occur between any two turns.
//! * The appends of a turn are written to the journal as one frame. Work that depends on them is a
//!   list of [`OnPersisted`] actions, which run when the frame is persisted and fail if it is not.
//! * The state machines never call each other. They queue effects, and [`Broker::step`] delivers them.

mod append_error;
mod cleaning;
mod cluster;
mod component_configs;
mod declared_topics;
mod delegation_tokens;
mod deleted_logs;
mod dynamic_config;
mod effects;
mod event;
mod internal_topics;
mod log_replay;
mod message;
mod metadata_snapshot;
mod mode;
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
mod turn_queue;

use alloc::collections::VecDeque;
use alloc::string::String;
use core::ops::Range;

use verdict_collections::ChunkSet;

pub(crate) use self::append_error::AppendRejection;
use self::cleaning::CleaningScheduler;
pub(crate) use self::cluster::inter_broker_requests::{
    MarkerOrigin, is_from_replica, marker_leader_epoch, names_another_topic, replica_field,
};
pub(crate) use self::cluster::replicas::ReplicaSet;
use self::cluster::state::BrokerClusterState;
use self::deleted_logs::DeletedLogProducers;
pub(crate) use self::event::BrokerEvent;
use self::log_replay::LogReplays;
use self::message::MessageQueue;
pub(crate) use self::message::{MarkerReply, Message, PeerCall, VerifyRequest};
use self::metadata_snapshot::SnapshotState;
use self::mode::BrokerMode;
pub(crate) use self::on_persisted::OnPersisted;
pub(crate) use self::partitions::OpenPartitions;
use self::phase::{BootState, BrokerPhase};
pub(crate) use self::timers::{BrokerTimer, BrokerTimerQueue};
pub(crate) use self::turn::AppendedBatch;
use self::turn_queue::TurnQueue;
use crate::config::BrokerConfig;
use crate::group::GroupCoordinator;
use crate::id_generator::IdGenerator;
use crate::io::Output;
use crate::metadata::MetadataImage;
use crate::outstanding::OutstandingWork;
use crate::share::ShareCoordinator;
use crate::state_limits::{StateKind, StateLimit};
use crate::store::Store;
use crate::time::{Now, Timestamp};
use crate::txn::{Deployment, TxnCoordinator};
use crate::types::{Offset, PartitionId, ProducerId};

/// The state machines, the open turn and the actions that wait for persistence.
#[derive(Clone, Debug)]
pub(crate) struct Broker<A> {
    /// The state of the API layer. It is generic so that this layer can neither use it nor call a
    /// handler.
    pub(crate) api: A,
    /// The effective configuration: the static configuration with dynamic overrides applied.
    pub(crate) config: BrokerConfig,
    static_config: BrokerConfig,
    /// Whether a change to configs or partition counts is being written.
    change_in_flight: bool,
    pub(crate) state_limits: [StateLimit; StateKind::ALL.len()],
    pub(crate) now: Now,
    phase: BrokerPhase,
    pub(crate) boot: BootState,
    pub(crate) meta: MetadataImage,
    pub(crate) partitions: OpenPartitions,
    pub(crate) txn: TxnCoordinator,
    pub(crate) group: GroupCoordinator,
    pub(crate) share: ShareCoordinator,
    /// Whether the timer that prunes `__share_group_state` is set.
    is_pruning: bool,
    /// The logs whose deletion has failed and waits for its retry.
    undeleted_logs: ChunkSet<PartitionId>,
    /// The end of `verdict.retention.pause.ms`, which counts from the first check.
    retention_paused_until: Option<Timestamp>,
    pub(crate) store: Store,
    pub(crate) messages: MessageQueue,
    pub(crate) turns: TurnQueue,
    pub(crate) replays: LogReplays,
    events: VecDeque<BrokerEvent>,
    outputs: VecDeque<Output>,
    pub(crate) timers: BrokerTimerQueue,
    pub(crate) mode: BrokerMode,
    pub(crate) cluster: BrokerClusterState,
    cleaner: CleaningScheduler,
    deleted_logs: DeletedLogProducers,
    /// The offset after the last applied metadata record.
    metadata_end: Offset,
    snapshot: SnapshotState,
    /// Whether a test has suspended `shares_txn_syncs`.
    has_separate_syncs: bool,
    /// The number of connections that the driver has reported, which is the number of the newest.
    pub(crate) opened_connections: u64,
    /// From the first to the last producer id that this process has reserved.
    pub(crate) reserved_producer_ids: Range<ProducerId>,
}

impl<A> Broker<A> {
    /// Creates a broker. No files are read until it is started.
    pub(crate) fn new(config: BrokerConfig, api: A) -> Self {
        Self::in_mode(config, BrokerMode::Standalone, api)
    }

    fn in_mode(config: BrokerConfig, mode: BrokerMode, api: A) -> Self {
        let deployment = match mode {
            BrokerMode::Standalone => Deployment::SingleNode,
            BrokerMode::ExternalMetadata | BrokerMode::Bucket => Deployment::Replicated,
        };
        let mut meta =
            MetadataImage::new(component_configs::meta(&config), IdGenerator::new(config.entropy));
        meta.skip_producer_ids(config.skipped_producer_ids());
        if !config.verdict_dynamic_settings {
            meta.ignore_dynamic_configs();
        }
        let mut broker = Self {
            api,
            now: Now::default(),
            phase: BrokerPhase::New,
            boot: BootState::default(),
            meta,
            partitions: OpenPartitions::default(),
            txn: TxnCoordinator::for_deployment(component_configs::txn(&config), deployment)
                .with_first_epoch(config.first_producer_epoch),
            group: GroupCoordinator::new(component_configs::group(&config)),
            share: ShareCoordinator::new(
                config.share_coordinator_state_topic_num_partitions,
                config.share_coordinator_snapshot_update_records_per_snapshot,
            ),
            is_pruning: false,
            undeleted_logs: ChunkSet::new(),
            retention_paused_until: None,
            store: Store::new(component_configs::store(&config))
                .with_snapshot_test(crate::metadata::starts_snapshot),
            messages: MessageQueue::default(),
            events: VecDeque::new(),
            outputs: VecDeque::new(),
            turns: TurnQueue::default(),
            replays: LogReplays::default(),
            timers: BrokerTimerQueue::default(),
            mode,
            cluster: BrokerClusterState::default(),
            cleaner: CleaningScheduler::default(),
            deleted_logs: DeletedLogProducers::default(),
            metadata_end: 0,
            snapshot: SnapshotState::default(),
            has_separate_syncs: false,
            opened_connections: 0,
            reserved_producer_ids: 0..0,
            change_in_flight: false,
            state_limits: core::array::from_fn(|kind| {
                StateLimit::new(config.limits.state_bytes(StateKind::ALL[kind]))
            }),
            static_config: config.clone(),
            config,
        };
        let limits = broker.config.limits;
        broker.store.set_index_limit(limits.index_bytes);
        broker.txn.limit_step_items(limits.step_items.get());
        broker.group.limit_step_items(limits.step_items.get());
        broker.cluster.peers.step_items = Some(limits.step_items);
        let process = IdGenerator::new(broker.config.entropy.rotate_left(64)).next_id().0 as u64;
        broker.cluster.peers.process = process ^ u64::from(broker.config.node_id.cast_unsigned());
        broker.update_log_order();
        broker
    }

    /// Returns the offset after the last applied metadata record.
    pub(crate) const fn metadata_end(&self) -> Offset {
        self.metadata_end
    }

    /// Returns whether the broker is serving requests.
    pub(crate) fn is_serving(&self) -> bool {
        self.phase == BrokerPhase::Serving
    }

    /// Returns whether all events and outputs have been polled and all messages delivered.
    pub(crate) fn is_drained(&self) -> bool {
        self.events.is_empty() && self.outputs.is_empty() && self.messages.is_empty()
    }

    /// Returns the next event for the API layer.
    pub(crate) fn poll_event(&mut self) -> Option<BrokerEvent> {
        self.events.pop_front()
    }

    /// Returns the next output that is already queued.
    pub(crate) fn next_output(&mut self) -> Option<Output> {
        if let Some(output) = self.outputs.pop_front() {
            return Some(output);
        }
        if let Some((ticket, op)) = self.store.poll_op() {
            return Some(Output::File { ticket, op });
        }
        self.store.poll_job().map(|(ticket, job)| Output::Job { ticket, job })
    }

    /// Returns the time at which the next tick is needed, if any.
    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        if self.phase == BrokerPhase::Stopped {
            return None;
        }
        let unopened = self.boot.has_logs_to_open().then_some(self.now.at);
        Timestamp::earliest(&[
            self.timers.next(),
            self.txn.next_timeout(),
            self.group.next_timeout(),
            self.store.next_timeout(),
            unopened,
        ])
    }

    /// Queues an output for the driver.
    pub(crate) fn output(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    fn report_fatal_error(&mut self, reason: String) {
        self.output(Output::Fault { reason });
    }

    pub(crate) fn count_outstanding(&self, work: &mut OutstandingWork) {
        self.turns.count_outstanding(work);
        self.replays.count_outstanding(work);
        work.add("metadata changes in flight", self.change_in_flight.into());
        self.timers.count_outstanding(work);
        self.txn.count_outstanding(work);
        self.group.count_outstanding(work);
        self.share.count_outstanding(work);
        self.store.count_outstanding(work);
        self.partitions.values().for_each(|partition| partition.count_outstanding(work));
        if self.mode.is_clustered() {
            self.cluster.count_outstanding(work);
        }
    }

    pub(crate) fn check_invariants(&self) {
        self.turns.check_invariants();
        self.partitions.check_invariants();
        // In a cluster, a new log gets its limits only after its creation has reached the bucket.
        if self.mode.is_standalone() {
            self.partitions.check_segment_limits(&self.config, &self.store);
        }
        self.placement().check_invariants();
        self.txn.check_invariants();
        self.group.check_invariants();
        self.store.check_invariants();
    }
}
