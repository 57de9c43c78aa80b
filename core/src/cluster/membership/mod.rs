//! The cluster membership state machine, which sits between a broker and the bucket.
//!
//! ```text
//!   broker ── Confirm ──► this incarnation's journal ──► bucket
//!    ▲                                                     │
//!    └── Confirmed, leadership, metadata ◄─────────────────┘ metadata, failure detectors, takeovers
//! ```
//!
//! * A starting broker reads the metadata, [ends its previous incarnation](replacement) and joins.
//!   It then leads the partitions that the metadata assigns to it.
//! * A broker that is sealed loses all its partitions at once and rejoins as a new incarnation.
//! * Responses based only on in-memory state are sent while the lease guarantees that this
//!   incarnation has not been sealed ([`Membership::may_respond`]).

mod become_leader;
mod config;
mod damage_reports;
mod format_upgrade;
mod gc;
mod handover;
mod health;
mod isolation;
mod join_and_leave;
mod join_gate;
mod journal_check;
mod lease;
mod led_logs;
mod metadata_integrity;
mod metadata_prefetch;
mod metadata_snapshots;
mod metadata_updates;
mod op_kind;
mod ops;
mod outbox;
mod pause;
pub(super) mod probe;
mod reachability;
mod refusals;
mod replacement;
pub(super) mod roster;
mod shutdown;
mod view;

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use self::become_leader::Startup;
pub(crate) use self::config::MembershipConfig;
use self::damage_reports::DamageReports;
use self::format_upgrade::FormatUpgrade;
use self::gc::GarbageCollector;
use self::health::Stalls;
use self::isolation::Isolation;
use self::join_and_leave::MembershipPhase;
use self::join_gate::JoinGate;
use self::journal_check::JournalCheck;
use self::led_logs::LedLogs;
use self::metadata_integrity::MetadataIntegrity;
use self::metadata_prefetch::MetadataPrefetch;
use self::op_kind::{BucketOpKind, RetriedOpKind};
use self::ops::IdleState;
use self::outbox::Outbox;
use self::probe::ProbeCleanup;
use self::reachability::Reachability;
use self::replacement::Succession;
use self::shutdown::Shutdown;
use self::view::ClusterView;
use crate::clean::{CleanerJob, CleanerJobResult};
use crate::cluster::bucket::{BucketOp, BucketTicket};
use crate::cluster::chain::journal::PendingTurn;
use crate::cluster::logs::block_cache::RemoteBlockCache;
use crate::cluster::logs::takeover::Takeover;
use crate::cluster::logs::takeover_queue::TakeoverQueue;
use crate::cluster::metadata::balance::LeaderRacks;
use crate::cluster::metadata::entry::MetadataEntry;
use crate::cluster::peer_identity::{JoinHistory, JoinId, PeerStatus};
use crate::cluster::peer_ping::PingResponse;
use crate::cluster::{
    BrokerRegistration, ClusterOutput, ConfirmId, Incarnation, Leadership, MembershipEvent, NodeId,
    SharedChange,
};
use crate::config::BrokerConfig;
use crate::id_generator::IdGenerator;
use crate::outstanding::OutstandingWork;
use crate::partition::Partition;
use crate::time::{Now, Timestamp};
use crate::types::PartitionId;
use verdict_io::FileOp;

/// The number of producer ids in a block.
const PRODUCER_IDS: i64 = 1_000;

/// The broker's open partitions, which carry their topic configuration.
type OpenPartitionMap = ChunkMap<PartitionId, Partition>;

/// The broker state that the membership state machine reads.
#[derive(Clone, Copy)]
pub(crate) struct BrokerView<'a> {
    pub(crate) open: &'a OpenPartitionMap,
    pub(crate) topics: &'a dyn LeaderRacks,
    /// Whether the broker has closed turns that it is about to submit for commit.
    pub(crate) has_more: bool,
    /// Whether the broker is still loading partitions that it has been assigned to lead.
    pub(crate) is_loading_logs: bool,
    pub(crate) has_failing_disk: bool,
    /// Whether an operator wants the broker to lead no partitions.
    pub(crate) is_cordoned: &'a dyn Fn() -> bool,
    /// Whether the metadata has ACLs with which this broker must not start.
    pub(crate) has_unenforced_acls: &'a dyn Fn() -> bool,
    /// Whether a coordinator is reading a log, which must not be compacted meanwhile.
    pub(crate) is_replaying: &'a dyn Fn(PartitionId) -> bool,
}

/// An output of the membership state machine.
#[derive(Clone, Debug)]
pub(crate) enum MembershipOutput {
    /// An event for the broker.
    Event(MembershipEvent),
    /// An operation on the bucket.
    Op(BucketTicket, BucketOp),
    /// An operation on the file of downloaded blocks, with its id.
    File(u64, FileOp),
    /// A job for a worker, with its id.
    Job(u64, CleanerJob),
    /// A completed read of a remote segment; `None` if the segment no longer exists.
    Read(u64, Option<Bytes>),
    /// A ping with this id, to be sent to a broker.
    Ping(u64, NodeId),
    /// The response to another broker's ping.
    PingResponse(u64, PingResponse),
    /// An error that the operator must be notified of.
    Error(String),
    /// The broker will not join, because of [`BrokerView::has_unenforced_acls`].
    UnenforcedAcls,
}

/// The membership state machine of a bucket-backed broker.
#[derive(Clone, Debug)]
pub(crate) struct Membership {
    view: ClusterView,
    ids: IdGenerator,
    probe_cleanup: ProbeCleanup,
    format_upgrade: FormatUpgrade,
    /// The live brokers, as last reported to the local broker.
    brokers: Vec<BrokerRegistration>,
    departed: Vec<super::DepartedBroker>,
    /// The brokers in `brokers` and `departed`.
    advertised: Vec<BrokerRegistration>,
    roster: roster::Roster,
    prefetch: MetadataPrefetch,
    integrity: MetadataIntegrity,
    /// The number of the newest snapshot that this broker has read or written.
    snapshot_number: u64,
    led: LedLogs,
    takeovers: ChunkMap<u64, Takeover>,
    takeover_queue: TakeoverQueue,
    startup: Startup,
    damage_reports: DamageReports,
    reads: RemoteBlockCache,
    gc: GarbageCollector,
    reachability: Reachability,
    isolation: Isolation,
    stalls: Stalls,
    /// The time of the last input.
    now: Now,
    /// The incarnation created by this process's most recent `Join` entry.
    joined_as: Option<Incarnation>,
    joins: JoinHistory,
    /// The time at which to retry the operation of the current phase.
    retry_at: Timestamp,
    /// Set while a broker that is shutting down prepares to leave.
    shutdown: Option<Shutdown>,
    succession: Succession,
    gate: JoinGate,
    journal_check: JournalCheck,
    /// Set while only the journal can have work. Every input other than a turn clears it.
    idle: Option<IdleState>,
    out: Outbox,
}

impl Membership {
    /// Creates the state machine of a broker that has not yet accessed the bucket.
    pub(crate) fn new(config: MembershipConfig) -> Self {
        Self {
            ids: IdGenerator::new(config.entropy),
            probe_cleanup: ProbeCleanup::default(),
            format_upgrade: FormatUpgrade::default(),
            brokers: Vec::new(),
            departed: Vec::new(),
            advertised: Vec::new(),
            roster: roster::Roster::default(),
            integrity: MetadataIntegrity::default(),
            prefetch: MetadataPrefetch::default(),
            snapshot_number: 0,
            led: LedLogs::default(),
            takeovers: ChunkMap::new(),
            takeover_queue: TakeoverQueue::default(),
            startup: Startup::default(),
            damage_reports: DamageReports::default(),
            reads: RemoteBlockCache::new(
                config.policy.checkpoint_bytes,
                config.download_cache_bytes,
            ),
            gc: GarbageCollector::default(),
            reachability: Reachability::default(),
            isolation: Isolation::default(),
            stalls: Stalls::default(),
            now: Now::default(),
            joined_as: None,
            joins: JoinHistory::default(),
            retry_at: Timestamp::default(),
            shutdown: None,
            succession: Succession::default(),
            gate: JoinGate::default(),
            journal_check: JournalCheck::default(),
            idle: None,
            out: Outbox::new(),
            view: ClusterView::new(config),
        }
    }

    /// Returns the next output.
    pub(crate) fn poll(
        &mut self,
        now: Timestamp,
        node: BrokerView<'_>,
    ) -> Option<MembershipOutput> {
        if self.out.outputs.is_empty() {
            self.run_due_work(now, node);
        }
        self.out.outputs.pop_front()
    }

    /// Makes the next poll look for due work in all components.
    pub(crate) const fn wake(&mut self) {
        self.idle = None;
    }

    /// Applies the dynamic configs to the checkpoints and rewrites that begin from now on.
    pub(crate) fn reconfigure(
        &mut self,
        config: &BrokerConfig,
        open: &OpenPartitionMap,
        has_forgotten_producers: bool,
    ) {
        if has_forgotten_producers
            || i64::from(config.producer_id_expiration_ms)
                > self.view.config.policy.producer_id_expiration_ms
        {
            self.led.renew_producer_states(open);
            self.wake();
        }
        self.view.config.apply_dynamic(config);
    }

    /// Handles a completed compaction job.
    pub(crate) fn job_done(&mut self, number: u64, done: CleanerJobResult) {
        self.wake();
        self.led.on_job_done(self.now.at, number, done, &mut self.out);
    }

    /// Returns whether the broker has read the metadata, and found no other member.
    pub(crate) fn knows_that_it_is_alone(&self) -> bool {
        let mut members = self.view.state.members().values();
        self.view.phase.has_read_metadata()
            && members.all(|it| it.registration.id == self.view.config.member.id)
    }

    /// Returns the live brokers.
    pub(crate) fn brokers(&self) -> &[BrokerRegistration] {
        &self.brokers
    }

    /// Returns whether the broker's last incarnation has ended, and it will not join again.
    pub(crate) const fn has_ended(&self) -> bool {
        self.view.journal.is_none() && self.view.phase.is_leaving()
    }

    /// Returns the brokers that a response may name.
    pub(crate) fn advertised_brokers(&self) -> &[BrokerRegistration] {
        &self.advertised
    }

    /// Returns the number of the next metadata object to read.
    pub(crate) const fn metadata_end(&self) -> u64 {
        self.view.state.next()
    }

    pub(crate) fn inter_broker_client_id(&self) -> Arc<str> {
        self.joins.client_id()
    }

    pub(crate) fn peer_status(&self, sender: JoinId) -> PeerStatus {
        self.joins.status(sender, self.view.state.next())
    }

    /// Looks for new metadata objects without waiting for the next poll.
    pub(crate) fn refresh_metadata(&mut self) {
        self.wake();
        self.out.metadata.poll_now();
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
                self.wake();
                let count =
                    PRODUCER_IDS + core::mem::take(&mut self.view.config.skipped_producer_ids);
                self.out.metadata.submit(MetadataEntry::ProducerIds { count });
            }
            ClusterOutput::Resigned { partition, epoch } => {
                self.wake();
                self.view.resigned(partition, epoch);
            }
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
        let mut changed = Vec::with_capacity(changes.len());
        changes.retain(|change| {
            let leads = self.view.leads(Leadership::new(change.partition, change.epoch));
            if leads {
                changed.push(change.partition);
            } else {
                fenced.insert(change.partition);
            }
            leads
        });
        let turn = PendingTurn { id, fenced: fenced.into_iter().collect(), changed };
        if changes.is_empty() {
            return self.out.confirmed([turn]);
        }
        let journal = self.view.journal.as_mut().expect("a leader has a journal");
        for change in &changes {
            let bytes = self.led.apply(change);
            self.view.handover.count(change.partition, bytes);
        }
        // The broker may now build on the turn. The journal commits in order, so later turns cannot
        // be committed without it.
        if turn.fenced.is_empty() {
            self.out.outputs.push_back(MembershipOutput::Event(MembershipEvent::TurnSequenced(id)));
        }
        journal.add(now, turn, changes);
        self.on_journal_changed();
    }

    /// Begins a graceful leave, which ends this incarnation and passes its partitions to other
    /// brokers.
    fn leave(&mut self) {
        self.shutdown = None;
        // A broker that is asked to stop while it leaves for a successor does not become a standby.
        self.succession.is_replaced = false;
        if self.view.phase.is_leaving() {
            return;
        }
        self.gate.clear(&mut self.out);
        self.retry_at = Timestamp::default();
        if let MembershipPhase::Probing(probe) = &self.view.phase {
            self.probe_cleanup.add_own(self.now.at, probe);
        }
        self.view.phase = MembershipPhase::Leaving(None);
    }

    /// Returns whether the broker has finished leaving, or was asked to leave before it
    /// joined.
    pub(crate) fn has_left(&self) -> bool {
        self.view.phase.is_leaving()
            && self.view.journal.is_none()
            && self.out.metadata.is_idle()
            && !self.integrity.is_writing()
            && self.has_propagated(u64::MAX)
    }

    fn nonce(&mut self) -> u128 {
        self.ids.next_id().0
    }

    pub(crate) fn count_outstanding(&self, work: &mut OutstandingWork) {
        let ended =
            self.view.detectors.keys().filter(|watched| !self.view.state.is_live(**watched));
        // While a PUT takes longer than their interval, a heartbeat is always in flight.
        let is_heartbeat = |kind: &BucketOpKind| match (kind, &self.view.journal) {
            (&BucketOpKind::Journal(of, number), Some(journal)) => {
                of == journal.incarnation() && journal.is_heartbeat(number)
            }
            _ => false,
        };
        let in_flight = self.out.in_flight.values().filter(|kind| !is_heartbeat(kind));
        work.add("bucket operations in flight", in_flight.count());
        work.add("takeovers", self.takeovers.len() + usize::from(!self.takeover_queue.is_empty()));
        work.add("metadata entries being written", (!self.out.metadata.is_idle()).into());
        work.add("metadata copies being written", self.integrity.is_writing().into());
        work.add("failure detectors of ended incarnations", ended.count());
        work.add("deleted topics that are not garbage collected", self.view.state.removed().len());
        self.out.retries.count_outstanding(work);
        self.reads.count_outstanding(work);
        self.gc.count_outstanding(work);
        self.led.count_outstanding(&self.view, work);
        self.view.handover.count_outstanding(work);
        self.reachability.count_outstanding(work);
    }

    pub(crate) fn check_invariants(&self) {
        self.check_idle_state();
        let is_in_flight = |kind: BucketOpKind| self.out.in_flight.values().any(|it| *it == kind);
        self.out
            .retries
            .check_invariants(|number| is_in_flight(BucketOpKind::RetriedOpKind(number)));
        self.gc.check_invariants(&self.out.retries);
        self.led.check_invariants(&self.view, &self.out);
        let is_joined = matches!(self.view.phase, MembershipPhase::Joined);
        assert!(
            is_joined == self.view.journal.is_some() || self.view.phase.is_leaving(),
            "{:?}",
            self.view.phase
        );
        if let Some(journal) = &self.view.journal {
            let own = journal.incarnation();
            journal.check_invariants(|number| is_in_flight(BucketOpKind::Journal(own, number)));
            assert!(!self.view.detectors.contains_key(&own), "the broker monitors itself");
        } else {
            let work = self.out.retries.count(RetriedOpKind::ends_with_incarnation);
            assert_eq!(work + self.takeovers.len(), 0, "work of an ended incarnation");
        }
    }
}
