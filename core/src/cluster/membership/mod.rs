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
use crate::cluster::logs::rules::Rules;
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
use crate::types::PartitionId;

/// Producer ids that a member gets at once.
const PRODUCER_IDS: i64 = 1_000;
/// How many others a member watches: as many may end at once without making anybody wait longer.
const WATCHED_MAX: usize = 3;

/// What a member has to know to join.
#[derive(Clone, Debug)]
pub(crate) struct MembershipConfig {
    /// Itself.
    pub(crate) member: Contact,
    /// Whoever writes nothing for so long may be sealed.
    pub(crate) lease_ms: u64,
    /// How long a turn waits for others while an object is on its way.
    pub(crate) linger_ms: u64,
    /// How often is looked for news of the metadata.
    pub(crate) poll_ms: u64,
    /// How often its logs are looked at for what is to be compacted or deleted.
    pub(crate) upkeep_ms: u64,
    pub(crate) rules: Rules,
    /// 128 bits that differ in each life.
    pub(crate) entropy: u128,
    /// The records that a new cluster begins with.
    pub(crate) founding: Vec<Bytes>,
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
    /// Something that people have to know.
    Fault(String),
}

/// Partitions that are being handed over.
#[derive(Clone, Debug)]
struct Leaving {
    to: BTreeMap<PartitionId, NodeId>,
    /// All that was said of them lies below this number of the journal.
    end: u64,
    /// The metadata are asked to say so.
    is_asked: bool,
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
    leaving: Option<Leaving>,
    /// What is to be handed over after that.
    later: BTreeMap<PartitionId, NodeId>,
    /// When to look whether others lead less.
    balance_at: Option<Timestamp>,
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
            leaving: None,
            later: BTreeMap::new(),
            balance_at: None,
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
    pub(crate) fn poll(&mut self, Now { at: now, wall_ms }: Now, open: &Open) -> Option<Said> {
        self.config.rules.now_ms = wall_ms;
        if self.said.is_empty() {
            self.go_on(now, open);
        }
        self.said.pop_front()
    }

    /// Who is there.
    pub(crate) fn contacts(&self) -> &[Contact] {
        &self.contacts
    }

    /// Until when nobody can have sealed this life, whatever the clocks of others say.
    fn leased_until(&self) -> Option<Timestamp> {
        let proven_at = self.journal.as_ref()?.proven_at()?;
        Some(proven_at.after_ms(self.config.lease_ms))
    }

    /// Whether an answer that rests on what was known at `known_at` may leave.
    pub(crate) fn may_answer(&self, now: Timestamp, known_at: Timestamp) -> bool {
        let proven_at = self.journal.as_ref().and_then(Journal::proven_at);
        self.leased_until().is_some_and(|until| now < until)
            || proven_at.is_some_and(|proven_at| proven_at >= known_at)
    }

    /// Whether such answers never will.
    pub(crate) const fn is_out(&self) -> bool {
        self.journal.is_none()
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
            ClusterOutput::Resigned { partition, .. } => self.resigned(partition),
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
            self.upkeep.grown_bytes += changes::size_of(change) as u64;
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
        let is_leaving = self.leaving.as_ref().is_some_and(|leaving| leaving.to.contains_key(&id));
        let placed = self.state.partitions().get(&id);
        !is_leaving
            && !self.phase.is_leaving()
            && self.journal.as_ref().is_some_and(|journal| journal.sealed_at().is_none())
            && placed
                .is_some_and(|it| (it.leader, it.epoch) == (Some(self.config.member.id), epoch))
    }

    /// The node cannot write a partition to its disk any more: another member may, or this one from
    /// the front.
    fn resigned(&mut self, id: PartitionId) {
        let own = self.config.member.id;
        let other = self.state.members().keys().find(|node| **node != own);
        let to = other.copied().unwrap_or(own);
        self.hand_over(BTreeMap::from([(id, to)]));
    }

    /// Begins to hand partitions over. What is asked of the metadata already goes its way first.
    fn hand_over(&mut self, to: BTreeMap<PartitionId, NodeId>) {
        let Some(journal) = &self.journal else { return };
        let end = journal.end();
        match &mut self.leaving {
            Some(leaving) if !leaving.is_asked => {
                leaving.to.extend(to);
                leaving.end = end;
            }
            Some(_) => self.later.extend(to),
            None => self.leaving = Some(Leaving { to, end, is_asked: false }),
        }
    }

    /// Begins to leave: hands over everything, and ends this life.
    pub(crate) fn leave(&mut self) {
        self.metadata.keep(|entry| !matches!(entry, Entry::Join { .. }));
        self.again_at = Timestamp::default();
        self.phase = Phase::Leaving(None);
    }

    /// Whether it has left, or never was there.
    pub(crate) fn has_left(&self) -> bool {
        self.phase.is_leaving() && self.journal.is_none() && self.metadata.is_idle()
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
