//! The cluster membership state machine, which sits between a broker and the bucket.
//!
//! ```text
//!   broker ── Confirm ──► this incarnation's journal ──► bucket
//!    ▲                                                     │
//!    └── Confirmed, leadership, metadata ◄─────────────────┘ metadata, failure detectors, takeovers
//! ```
//!
//! * A starting broker reads the metadata, seals its previous incarnation and joins. It then leads
//!   the partitions that the metadata assigns to it.
//! * A broker that is sealed loses all its partitions at once and rejoins as a new incarnation.
//! * Responses based only on in-memory state are sent while the lease guarantees that this
//!   incarnation has not been sealed ([`Membership::may_respond`]).

mod become_leader;
mod checkpointing;
mod compaction;
mod config;
mod damage_reports;
mod format_upgrade;
mod gc;
mod handover;
mod join_and_leave;
mod lease;
mod metadata_integrity;
mod metadata_prefetch;
mod metadata_snapshots;
mod metadata_updates;
mod op_kind;
mod ops;
mod pause;
pub(super) mod probe;
mod reachability;
mod repacking;

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use self::checkpointing::{BucketCheckpointer, OpenPartitionMap};
use self::compaction::RewriteScheduler;
pub(crate) use self::config::MembershipConfig;
use self::damage_reports::DamageReports;
use self::format_upgrade::FormatStatus;
use self::gc::GarbageCollector;
use self::handover::Handover;
use self::join_and_leave::MembershipPhase;
use self::lease::Leases;
use self::metadata_integrity::MetadataIntegrity;
use self::metadata_prefetch::MetadataPrefetch;
use self::op_kind::{BucketOpKind, RetriedOpKind};
use self::probe::ProbeCleanup;
use self::reachability::Reachability;
use self::repacking::RepackScheduler;
use crate::clean::CleanerJob;
use crate::cluster::batch_locations::BatchLocations;
use crate::cluster::bucket::{BucketOp, BucketTicket};
use crate::cluster::chain::changes;
use crate::cluster::chain::failure_detector::FailureDetector;
use crate::cluster::chain::journal::{BucketJournal, PendingTurn};
use crate::cluster::logs::block_cache::RemoteBlockCache;
use crate::cluster::logs::image::BucketLogImages;
use crate::cluster::logs::takeover::Takeover;
use crate::cluster::metadata::balance::LeaderRacks;
use crate::cluster::metadata::brokers_and_leaders::ClusterMetadata;
use crate::cluster::metadata::entry::MetadataEntry;
use crate::cluster::metadata::writer::MetadataChain;
use crate::cluster::peer_identity::{JoinHistory, JoinId, PeerStatus};
use crate::cluster::retry_queue::RetryQueue;
use crate::cluster::{
    BrokerRegistration, ClusterInput, ClusterOutput, ConfirmId, Incarnation, Leadership,
    MembershipEvent, NodeId, SharedChange,
};
use crate::id_generator::IdGenerator;
use crate::outstanding::OutstandingWork;
use crate::time::{Now, Timestamp};

/// The number of producer ids in a block.
const PRODUCER_IDS: i64 = 1_000;
/// The number of brokers that each broker monitors. That many can fail together without delaying
/// detection.
const MONITORED_MAX: usize = 3;

/// The broker state that the membership state machine reads.
#[derive(Clone, Copy)]
pub(crate) struct BrokerView<'a> {
    pub(crate) open: &'a OpenPartitionMap,
    pub(crate) topics: &'a dyn LeaderRacks,
    /// Whether the broker has closed turns that it is about to submit for commit.
    pub(crate) has_more: bool,
    /// Whether the broker is still loading partitions that it has been assigned to lead.
    pub(crate) is_loading_logs: bool,
    /// Whether a coordinator is reading a log, which must not be compacted meanwhile.
    pub(crate) is_replaying: &'a dyn Fn(crate::types::PartitionId) -> bool,
}

/// An output of the membership state machine.
#[derive(Clone, Debug)]
pub(crate) enum MembershipOutput {
    /// An event for the broker.
    Event(MembershipEvent),
    /// An operation on the bucket.
    Op(BucketTicket, BucketOp),
    /// A job for a worker, with its id.
    Job(u64, CleanerJob),
    /// A completed read of a remote segment; `None` if the segment no longer exists.
    Read(u64, Option<Bytes>),
    /// A ping with this id, to be sent to a broker.
    Ping(u64, NodeId),
    /// The response to another broker's ping.
    PingResponse(u64),
    /// An error that the operator must be notified of.
    Error(String),
}

/// The membership state machine of a bucket-backed broker.
#[derive(Clone, Debug)]
pub(crate) struct Membership {
    config: MembershipConfig,
    ids: IdGenerator,
    phase: MembershipPhase,
    probe_cleanup: ProbeCleanup,
    state: ClusterMetadata,
    leases: Leases,
    format_status: FormatStatus,
    /// The live brokers, as last reported to the local broker.
    brokers: Vec<BrokerRegistration>,
    metadata: MetadataChain,
    prefetch: MetadataPrefetch,
    integrity: MetadataIntegrity,
    /// The number of the newest snapshot that this broker has read or written.
    snapshot_number: u64,
    /// The journal of the current incarnation, if there is one.
    journal: Option<BucketJournal>,
    logs: BucketLogImages,
    checkpointer: BucketCheckpointer,
    rewriter: RewriteScheduler,
    repacker: RepackScheduler,
    takeovers: ChunkMap<u64, Takeover>,
    damage_reports: DamageReports,
    reads: RemoteBlockCache,
    gc: GarbageCollector,
    detectors: ChunkMap<Incarnation, FailureDetector>,
    handover: Handover,
    reachability: Reachability,
    /// The time of the last input.
    now: Now,
    /// The incarnation created by this process's most recent `Join` entry.
    joined_as: Option<Incarnation>,
    joins: JoinHistory,
    /// The time at which to retry the operation of the current phase.
    retry_at: Timestamp,
    /// The time at which a broker that is shutting down begins to leave.
    leave_at: Option<Timestamp>,
    /// Whether another process has joined with the same node id.
    is_replaced: bool,
    in_flight: ChunkMap<BucketTicket, BucketOpKind>,
    retries: RetryQueue<RetriedOpKind>,
    /// The last id assigned to an operation, job, ping or takeover.
    last_number: u64,
    outputs: VecDeque<MembershipOutput>,
}

impl Membership {
    /// Creates the state machine of a broker that has not yet accessed the bucket.
    pub(crate) fn new(config: MembershipConfig) -> Self {
        Self {
            ids: IdGenerator::new(config.entropy),
            phase: MembershipPhase::default(),
            probe_cleanup: ProbeCleanup::default(),
            state: ClusterMetadata::default(),
            leases: Leases::new(config.lease_ms, &ClusterMetadata::default()),
            format_status: FormatStatus::default(),
            brokers: Vec::new(),
            metadata: MetadataChain::default(),
            integrity: MetadataIntegrity::default(),
            prefetch: MetadataPrefetch::default(),
            journal: None,
            logs: BucketLogImages::new(),
            snapshot_number: 0,
            checkpointer: BucketCheckpointer::default(),
            rewriter: RewriteScheduler::default(),
            repacker: RepackScheduler::default(),
            takeovers: ChunkMap::new(),
            damage_reports: DamageReports::default(),
            reads: RemoteBlockCache::new(config.policy.checkpoint_bytes),
            gc: GarbageCollector::default(),
            detectors: ChunkMap::new(),
            handover: Handover::default(),
            reachability: Reachability::default(),
            now: Now::default(),
            joined_as: None,
            joins: JoinHistory::default(),
            retry_at: Timestamp::default(),
            leave_at: None,
            is_replaced: false,
            in_flight: ChunkMap::new(),
            retries: RetryQueue::new(),
            last_number: 0,
            outputs: VecDeque::new(),
            config,
        }
    }

    /// Returns the next output.
    pub(crate) fn poll(
        &mut self,
        now: Timestamp,
        node: BrokerView<'_>,
    ) -> Option<MembershipOutput> {
        if self.outputs.is_empty() {
            self.run_due_work(now, node);
        }
        self.outputs.pop_front()
    }

    /// Returns the live brokers.
    pub(crate) fn brokers(&self) -> &[BrokerRegistration] {
        &self.brokers
    }

    /// Returns the number of the next metadata object to read.
    pub(crate) const fn metadata_end(&self) -> u64 {
        self.state.next()
    }

    pub(crate) fn inter_broker_client_id(&self) -> Arc<str> {
        self.joins.client_id()
    }

    pub(crate) fn peer_status(&self, sender: JoinId) -> PeerStatus {
        self.joins.status(sender, self.state.next())
    }

    /// Looks for new metadata objects without waiting for the next poll.
    pub(crate) fn refresh_metadata(&mut self) {
        self.metadata.poll_now();
    }

    /// Handles a cluster output of the broker. Returns it if it is for the driver.
    pub(crate) fn on_broker_output(
        &mut self,
        now: Timestamp,
        output: ClusterOutput,
    ) -> Option<ClusterOutput> {
        match output {
            ClusterOutput::Confirm { id, changes } => self.confirm(now, id, changes),
            ClusterOutput::WantProducerIds => {
                self.metadata.submit(MetadataEntry::ProducerIds { count: PRODUCER_IDS });
            }
            ClusterOutput::Resigned { partition, epoch } => self.resigned(partition, epoch),
            output @ (ClusterOutput::Request { .. } | ClusterOutput::Bucket { .. }) => {
                return Some(output);
            }
        }
        None
    }

    /// Adds the changes of a turn to the journal, fencing those of partitions that this incarnation
    /// no longer leads.
    fn confirm(&mut self, now: Timestamp, id: ConfirmId, mut changes: Vec<SharedChange>) {
        let mut fenced = ChunkSet::new();
        let mut changed = ChunkSet::new();
        changes.retain(|change| {
            let leads = self.leads(Leadership::new(change.partition, change.epoch));
            let of = if leads { &mut changed } else { &mut fenced };
            of.insert(change.partition);
            leads
        });
        let [fenced, changed] = [fenced, changed].map(|ids| ids.into_iter().collect());
        let turn = PendingTurn { id, fenced, changed };
        let Some(journal) = self.journal.as_mut().filter(|_| !changes.is_empty()) else {
            return self.confirmed([turn]);
        };
        for change in &changes {
            if let Some(image) = self.logs.get_mut(&Leadership::new(change.partition, change.epoch))
            {
                image.apply(&change.what);
            }
            let bytes = changes::size_of(change) as u64;
            self.checkpointer.grown_bytes += bytes;
            self.handover.count(change.partition, bytes);
        }
        if turn.fenced.is_empty() {
            self.outputs.push_back(MembershipOutput::Event(MembershipEvent::TurnSequenced(id)));
        }
        journal.add(now, turn, changes);
    }

    /// Notifies the broker that turns are committed, except for their fenced partitions.
    fn confirmed(&mut self, turns: impl IntoIterator<Item = PendingTurn>) {
        for PendingTurn { id, fenced, .. } in turns {
            self.outputs.push_back(MembershipOutput::Event(MembershipEvent::Input(
                ClusterInput::Confirmed { id, fenced },
            )));
        }
    }

    /// Returns whether this incarnation may write to a partition at the given epoch.
    fn leads(&self, leadership: Leadership) -> bool {
        let Leadership { partition: id, epoch } = leadership;
        let placement = self.state.partitions().get(&id);
        !self.handover.has(id)
            && !self.phase.is_leaving()
            && self.journal.as_ref().is_some_and(|journal| journal.sealed_at().is_none())
            && placement
                .is_some_and(|it| (it.leader, it.epoch) == (Some(self.config.member.id), epoch))
    }

    /// Begins a graceful leave, which ends this incarnation and passes its partitions to other
    /// brokers.
    fn leave(&mut self) {
        self.leave_at = None;
        self.metadata.retain(|entry| !matches!(entry, MetadataEntry::Join { .. }));
        self.retry_at = Timestamp::default();
        if let MembershipPhase::Probing(probe) = &self.phase {
            self.probe_cleanup.add_own(self.now.at, probe);
        }
        self.phase = MembershipPhase::Leaving(None);
    }

    /// Returns whether the broker has finished leaving, or was asked to leave before it
    /// joined.
    pub(crate) fn has_left(&self) -> bool {
        self.phase.is_leaving()
            && self.journal.is_none()
            && self.metadata.is_idle()
            && !self.integrity.is_writing()
            && self.has_propagated(u64::MAX)
    }

    fn notify_broker(&mut self, event: MembershipEvent) {
        self.outputs.push_back(MembershipOutput::Event(event));
    }

    /// Reports to the broker which object holds these batches. Only a leader with a rack has followers.
    fn notify_batch_locations(&mut self, locations: BatchLocations) {
        if !locations.is_empty() && self.config.properties.rack.is_some() {
            self.notify_broker(MembershipEvent::BatchesLocated(locations));
        }
    }

    const fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn nonce(&mut self) -> u128 {
        self.ids.next_id().0
    }

    pub(crate) fn count_outstanding(&self, work: &mut OutstandingWork) {
        let ended = self.detectors.keys().filter(|watched| !self.state.is_live(**watched));
        let not_led = self.logs.keys().filter(|leadership| !self.leads(**leadership));
        work.add("bucket operations in flight", self.in_flight.len());
        work.add("takeovers", self.takeovers.len());
        work.add("metadata entries being written", (!self.metadata.is_idle()).into());
        work.add("metadata copies being written", self.integrity.is_writing().into());
        work.add("failure detectors of ended incarnations", ended.count());
        work.add("bucket logs that this broker no longer leads", not_led.count());
        work.add("deleted topics that are not garbage collected", self.state.removed().len());
        self.retries.count_outstanding(work);
        self.reads.count_outstanding(work);
        self.gc.count_outstanding(work);
        self.checkpointer.count_outstanding(work);
        self.rewriter.count_outstanding(work);
        self.repacker.count_outstanding(work);
        self.handover.count_outstanding(work);
        self.reachability.count_outstanding(work);
    }

    pub(crate) fn check_invariants(&self) {
        let is_in_flight = |kind: BucketOpKind| self.in_flight.values().any(|it| *it == kind);
        self.retries.check_invariants(|number| is_in_flight(BucketOpKind::RetriedOpKind(number)));
        self.gc.check_invariants(&self.retries);
        self.checkpointer.check_invariants(&self.retries);
        let is_joined = matches!(self.phase, MembershipPhase::Joined);
        assert!(is_joined == self.journal.is_some() || self.phase.is_leaving(), "{:?}", self.phase);
        if let Some(journal) = &self.journal {
            let own = journal.incarnation();
            journal.check_invariants(|number| is_in_flight(BucketOpKind::Journal(own, number)));
            assert!(!self.detectors.contains_key(&own), "the broker monitors itself");
        } else {
            let work = self.retries.count(RetriedOpKind::ends_with_incarnation);
            assert_eq!(
                work + self.logs.len() + self.takeovers.len(),
                0,
                "work of an ended incarnation"
            );
        }
    }
}
