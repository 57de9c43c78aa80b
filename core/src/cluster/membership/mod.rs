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
//!   incarnation has not been sealed ([`Membership::may_answer`]).

mod ahead;
mod begin;
mod config;
mod greeting;
mod handover;
mod leading;
mod lease;
mod news;
mod ops;
mod purpose;
mod rewriting;
mod sweeping;
mod upkeep;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use self::ahead::Ahead;
use self::begin::Phase;
pub(crate) use self::config::MembershipConfig;
use self::greeting::Greetings;
use self::handover::Handover;
use self::purpose::{Errand, Purpose};
use self::rewriting::Rewriting;
use self::sweeping::Sweep;
use self::upkeep::{Open, Upkeep};
use crate::clean::Job;
use crate::cluster::bucket::{BucketOp, BucketTicket};
use crate::cluster::chain::changes;
use crate::cluster::chain::journal::{Journal, Turn};
use crate::cluster::chain::watch::Watch;
use crate::cluster::errands::Errands;
use crate::cluster::logs::image::{Led, Logs};
use crate::cluster::logs::reads::Reads;
use crate::cluster::logs::takeover::Takeover;
use crate::cluster::metadata::entry::Entry;
use crate::cluster::metadata::state::State;
use crate::cluster::metadata::volume::Volume;
use crate::cluster::metadata::writer::Metadata;
use crate::cluster::{
    ClusterInput, ClusterOutput, ConfirmId, Contact, Life, NodeId, Pause, SharedChange, Told,
};
use crate::ids::IdSource;
use crate::time::{Now, Timestamp};

/// The number of producer ids in a block.
const PRODUCER_IDS: i64 = 1_000;
/// The number of brokers that each broker monitors. That many can fail together without delaying
/// detection.
const WATCHED_MAX: usize = 3;

/// The broker state that the membership state machine reads.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeState<'a> {
    pub(crate) open: &'a Open,
    /// Whether the broker has closed turns that it is about to submit for commit.
    pub(crate) has_more: bool,
    /// Whether the broker is still loading partitions that it has been assigned to lead.
    pub(crate) is_importing: bool,
}

/// An output of the membership state machine.
#[derive(Clone, Debug)]
pub(crate) enum Said {
    /// An event for the broker.
    News(Told),
    /// An operation on the bucket.
    Op(BucketTicket, BucketOp),
    /// A job for a worker, with its id.
    Job(u64, Job),
    /// A completed read of a remote segment; `None` if the segment no longer exists.
    Read(u64, Option<Bytes>),
    /// A ping with this id, to be sent to a broker.
    Greeting(u64, NodeId),
    /// The response to another broker's ping.
    GreetedBack(u64),
    /// An error that the operator must be notified of.
    Fault(String),
}

/// The membership state machine of a bucket-backed broker.
#[derive(Clone, Debug)]
pub(crate) struct Membership {
    config: MembershipConfig,
    ids: IdSource,
    phase: Phase,
    state: State,
    /// The live brokers, as last reported to the local broker.
    contacts: Vec<Contact>,
    metadata: Metadata,
    ahead: Ahead,
    volume: Volume,
    /// The journal of the current incarnation, if there is one.
    journal: Option<Journal>,
    logs: Logs,
    upkeep: Upkeep,
    rewriting: Rewriting,
    takeovers: BTreeMap<u64, Takeover>,
    reads: Reads,
    sweep: Sweep,
    watches: BTreeMap<Life, Watch>,
    handover: Handover,
    greetings: Greetings,
    /// The time of the last input.
    now: Now,
    /// The incarnation created by this process's most recent `Join` entry.
    asked: Option<Life>,
    /// The time at which to retry the operation of the current phase.
    again_at: Timestamp,
    pause: Pause,
    /// Whether another process has joined with the same node id.
    is_replaced: bool,
    purposes: BTreeMap<BucketTicket, Purpose>,
    errands: Errands<Errand>,
    /// The last id assigned to an operation, job, ping or takeover.
    last_number: u64,
    said: VecDeque<Said>,
}

impl Membership {
    /// Creates the state machine of a broker that has not yet accessed the bucket.
    pub(crate) fn new(config: MembershipConfig) -> Self {
        Self {
            ids: IdSource::new(config.entropy),
            phase: Phase::default(),
            state: State::default(),
            contacts: Vec::new(),
            metadata: Metadata::default(),
            ahead: Ahead::default(),
            journal: None,
            logs: Logs::new(),
            volume: Volume::default(),
            upkeep: Upkeep::default(),
            rewriting: Rewriting::default(),
            takeovers: BTreeMap::new(),
            reads: Reads::new(config.rules.checkpoint_bytes),
            sweep: Sweep::default(),
            watches: BTreeMap::new(),
            handover: Handover::default(),
            greetings: Greetings::default(),
            now: Now::default(),
            asked: None,
            again_at: Timestamp::default(),
            pause: Pause::default(),
            is_replaced: false,
            purposes: BTreeMap::new(),
            errands: Errands::new(),
            last_number: 0,
            said: VecDeque::new(),
            config,
        }
    }

    /// Returns the next output.
    pub(crate) fn poll(&mut self, now: Timestamp, node: NodeState<'_>) -> Option<Said> {
        if self.said.is_empty() {
            self.go_on(now, node);
        }
        self.said.pop_front()
    }

    /// Returns the live brokers.
    pub(crate) fn contacts(&self) -> &[Contact] {
        &self.contacts
    }

    /// Returns the number of the next metadata object to read.
    pub(crate) const fn metadata_end(&self) -> u64 {
        self.state.next()
    }

    /// Handles a cluster output of the broker. Returns it if it is for the driver.
    pub(crate) fn node_says(
        &mut self,
        now: Timestamp,
        output: ClusterOutput,
    ) -> Option<ClusterOutput> {
        match output {
            ClusterOutput::Confirm { id, changes } => self.confirm(now, id, changes),
            ClusterOutput::WantProducerIds => {
                self.metadata.wish(Entry::ProducerIds { count: PRODUCER_IDS });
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
        let (mut fenced, mut changed) = (BTreeSet::new(), BTreeSet::new());
        changes.retain(|change| {
            let leads = self.leads((change.partition, change.epoch));
            let of = if leads { &mut changed } else { &mut fenced };
            of.insert(change.partition);
            leads
        });
        let [fenced, changed] = [fenced, changed].map(|ids| ids.into_iter().collect());
        let turn = Turn { id, fenced, changed };
        let Some(journal) = self.journal.as_mut().filter(|_| !changes.is_empty()) else {
            return self.confirmed([turn]);
        };
        for change in &changes {
            if let Some(image) = self.logs.get_mut(&(change.partition, change.epoch)) {
                image.change(&change.what);
            }
            let bytes = changes::size_of(change) as u64;
            self.upkeep.grown_bytes += bytes;
            self.handover.count(change.partition, bytes);
        }
        if turn.fenced.is_empty() {
            self.said.push_back(Said::News(Told::InLine(id)));
        }
        journal.add(now, turn, changes);
    }

    /// Notifies the broker that turns are committed, except for their fenced partitions.
    fn confirmed(&mut self, turns: impl IntoIterator<Item = Turn>) {
        for Turn { id, fenced, .. } in turns {
            self.said.push_back(Said::News(Told::Input(ClusterInput::Confirmed { id, fenced })));
        }
    }

    /// Returns whether this incarnation may write to a partition at the given epoch.
    fn leads(&self, (id, epoch): Led) -> bool {
        let placed = self.state.partitions().get(&id);
        !self.handover.has(id)
            && !self.phase.is_leaving()
            && self.journal.as_ref().is_some_and(|journal| journal.sealed_at().is_none())
            && placed
                .is_some_and(|it| (it.leader, it.epoch) == (Some(self.config.member.id), epoch))
    }

    /// Begins a graceful leave, which ends this incarnation and passes its partitions to other
    /// brokers.
    pub(crate) fn leave(&mut self) {
        self.metadata.keep(|entry| !matches!(entry, Entry::Join { .. }));
        self.again_at = Timestamp::default();
        self.phase = Phase::Leaving(None);
    }

    /// Returns whether the broker has finished leaving, or was asked to leave before it
    /// joined.
    pub(crate) fn has_left(&self) -> bool {
        self.phase.is_leaving()
            && self.journal.is_none()
            && self.metadata.is_idle()
            && self.has_spread(u64::MAX)
    }

    fn tell_node(&mut self, told: Told) {
        self.said.push_back(Said::News(told));
    }

    const fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn nonce(&mut self) -> u128 {
        self.ids.next_id().0
    }
}
