//! A member's part in the cluster: between its node, which decides, and the bucket, which keeps.
//!
//! ```text
//!   node ── Confirm ──► journal of this life ──► bucket
//!    ▲                                            │
//!    └── Confirmed, Lead, Metadata, Placement ◄───┘ metadata, watches, takeovers
//! ```
//!
//! * A life begins with the metadata, seals the life before it, and joins. From then on it leads what
//!   the metadata say.
//! * A member that was sealed loses everything it led at once, and joins as a new life.
//! * What rests on memory alone is answered while nobody can have sealed this life
//!   ([`Membership::may_answer`]).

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

/// Producer ids that a member gets at once.
const PRODUCER_IDS: i64 = 1_000;
/// How many others a member watches: as many may end at once without making anybody wait longer.
const WATCHED_MAX: usize = 3;

/// What a member's part in the cluster sees of its node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeState<'a> {
    pub(crate) open: &'a Open,
    /// It has made turns that it is about to ask to be committed.
    pub(crate) has_more: bool,
    /// It was told to lead partitions, and does not yet.
    pub(crate) is_importing: bool,
}

/// What a member's part in the cluster leads to.
#[derive(Clone, Debug)]
pub(crate) enum Said {
    /// News for the node.
    News(Told),
    /// An operation on the bucket.
    Op(BucketTicket, BucketOp),
    /// Work to be done beside the node, with its number.
    Job(u64, Job),
    /// A read of a segment that is in the bucket has ended; `None` if that is gone.
    Read(u64, Option<Bytes>),
    /// A greeting with this number goes to a member.
    Greeting(u64, NodeId),
    /// Another member's is answered.
    GreetedBack(u64),
    /// Something that people have to know.
    Fault(String),
}

/// A member's part in the cluster.
#[derive(Clone, Debug)]
pub(crate) struct Membership {
    config: MembershipConfig,
    ids: IdSource,
    phase: Phase,
    state: State,
    /// Who is there, as the node was told.
    contacts: Vec<Contact>,
    metadata: Metadata,
    ahead: Ahead,
    volume: Volume,
    /// Of the life that goes on, if there is one.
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
    /// The clocks, as of the last input.
    now: Now,
    /// The life that this process asked to begin.
    asked: Option<Life>,
    /// When what the phase does is to be tried again.
    again_at: Timestamp,
    pause: Pause,
    /// Another process joined as the same node.
    is_replaced: bool,
    purposes: BTreeMap<BucketTicket, Purpose>,
    errands: Errands<Errand>,
    /// The last number that an operation, a job or a takeover was given.
    last_number: u64,
    said: VecDeque<Said>,
}

impl Membership {
    /// A member that has not looked at the bucket yet.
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

    /// What follows from the last input.
    pub(crate) fn poll(&mut self, now: Timestamp, node: NodeState<'_>) -> Option<Said> {
        if self.said.is_empty() {
            self.go_on(now, node);
        }
        self.said.pop_front()
    }

    /// Who is there.
    pub(crate) fn contacts(&self) -> &[Contact] {
        &self.contacts
    }

    /// The number behind the metadata that it has read.
    pub(crate) const fn metadata_end(&self) -> u64 {
        self.state.next()
    }

    /// The node asks for something.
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

    /// A turn of the node wants to be committed.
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

    /// Tells the node of turns that are committed, but for what was refused.
    fn confirmed(&mut self, turns: impl IntoIterator<Item = Turn>) {
        for Turn { id, fenced, .. } in turns {
            self.said.push_back(Said::News(Told::Input(ClusterInput::Confirmed { id, fenced })));
        }
    }

    /// Whether this life may say something of a partition at an epoch.
    fn leads(&self, (id, epoch): Led) -> bool {
        let placed = self.state.partitions().get(&id);
        !self.handover.has(id)
            && !self.phase.is_leaving()
            && self.journal.as_ref().is_some_and(|journal| journal.sealed_at().is_none())
            && placed
                .is_some_and(|it| (it.leader, it.epoch) == (Some(self.config.member.id), epoch))
    }

    /// Begins to leave: hands over everything, and ends this life.
    pub(crate) fn leave(&mut self) {
        self.metadata.keep(|entry| !matches!(entry, Entry::Join { .. }));
        self.again_at = Timestamp::default();
        self.phase = Phase::Leaving(None);
    }

    /// Whether it has left, or never was there.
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
