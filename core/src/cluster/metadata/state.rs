//! What the chain of metadata says: who is there, and who leads what.
//!
//! Every member applies the same objects in the same order, so all of them come to the same, and an
//! entry says what happened and not what follows from it: the partitions of a thousand members' end
//! are given to others by one entry.
//!
//! Rules:
//! * A partition's epoch rises with each change of its leader.
//! * A partition remembers the lives whose journals are needed to know its log
//!   ([`Placed::before`]), until its leader's checkpoint describes it.
//! * An entry that makes no sense any more (of a life that has ended, about a partition that moved)
//!   changes nothing.
//! * What an entry leads to is part of the format: a later release has to come to the same leaders.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;

use crate::cluster::metadata::entry::{Entry, FORMAT};
use crate::cluster::{Contact, Leader, Life, NodeId};
use crate::meta::assignment::{self, PARTITION_CHANGE};
use crate::meta::records::MetaRecord;
use crate::types::{Offset, PartitionId, ProducerId, TopicId, TopicName};

/// More than a member ever has; the loads of all can be added.
const LOAD_MAX: u64 = 1 << 40;

/// A part of a log in the journal of a life that led it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Stretch {
    pub(crate) life: Life,
    /// The epoch of that leadership.
    pub(crate) epoch: i32,
    /// The journal says nothing of it from this number on.
    pub(crate) end: u64,
}

/// Who leads a partition, and where its log is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Placed {
    pub(crate) leader: Option<NodeId>,
    /// -1 before there ever was a leader.
    pub(crate) epoch: i32,
    /// The number of the metadata that made it so.
    pub(crate) since: u64,
    /// What is needed besides the leader's own journal, oldest first.
    pub(crate) before: Vec<Stretch>,
    /// The nodes that an operator wants it on, the preferred one first.
    pub(crate) assigned: Vec<NodeId>,
}

/// A member and its life.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Joined {
    pub(crate) member: Contact,
    pub(crate) life: Life,
    /// How many partitions it leads.
    pub(crate) leads: u64,
    /// Bytes a second that are written to them, as it said last.
    pub(crate) load: u64,
    /// It does not reach the others. Never true of all.
    pub(crate) is_aside: bool,
}

/// What an object changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum News {
    /// Records of the metadata, from this offset on.
    Records { offset: Offset, records: Vec<Bytes>, proposal: u64 },
    /// Who leads a partition.
    Led(PartitionId, Leader),
    /// Where an operator wants a partition.
    Assigned(PartitionId, Vec<NodeId>),
    /// The writer got producer ids.
    ProducerIds { first: ProducerId, count: i64 },
}

/// The bucket is of another kind of cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the bucket is of format {0}, and this release knows {FORMAT}")]
pub(crate) struct OtherFormat(i16);

/// What all members agree on.
#[derive(Clone, Debug, Default)]
pub(crate) struct State {
    /// The number of the next object.
    next: u64,
    /// The offset of the next record.
    offset: Offset,
    members: BTreeMap<NodeId, Joined>,
    /// Lives that are over and not swept away, with the numbers of their seals.
    ended: BTreeMap<Life, u64>,
    topics: BTreeMap<TopicId, (TopicName, i32)>,
    /// Topics that were deleted and not swept away.
    removed: BTreeSet<TopicId>,
    partitions: BTreeMap<PartitionId, Placed>,
    next_producer_id: ProducerId,
}

impl State {
    /// The number of the next object.
    pub(crate) const fn next(&self) -> u64 {
        self.next
    }

    pub(crate) const fn members(&self) -> &BTreeMap<NodeId, Joined> {
        &self.members
    }

    pub(crate) const fn partitions(&self) -> &BTreeMap<PartitionId, Placed> {
        &self.partitions
    }

    /// Whether a life has not ended.
    pub(crate) fn lives(&self, life: Life) -> bool {
        self.members.values().any(|joined| joined.life == life)
    }

    /// Whether a node is there, and has not stepped aside.
    pub(crate) fn takes_partitions(&self, node: NodeId) -> bool {
        self.members.get(&node).is_some_and(|joined| !joined.is_aside)
    }

    /// Who is to lead a partition by an operator's wish.
    pub(crate) fn home(&self, placed: &Placed) -> Option<NodeId> {
        placed.assigned.iter().copied().find(|node| self.takes_partitions(*node))
    }

    /// The name of a topic.
    pub(crate) fn topic(&self, id: TopicId) -> Option<&TopicName> {
        self.topics.get(&id).map(|(name, _)| name)
    }

    pub(crate) const fn removed(&self) -> &BTreeSet<TopicId> {
        &self.removed
    }

    /// Lives that are over and of which nobody needs anything, with the numbers of their seals.
    pub(crate) fn unneeded(&self) -> BTreeMap<Life, u64> {
        let mut lives = self.ended.clone();
        if !lives.is_empty() {
            for stretch in self.partitions.values().flat_map(|placed| &placed.before) {
                lives.remove(&stretch.life);
            }
        }
        lives
    }

    /// Whether a leadership is the newest of its partition.
    pub(crate) fn is_current(&self, (id, epoch): (PartitionId, i32)) -> bool {
        self.partitions.get(&id).is_some_and(|it| it.leader.is_some() && it.epoch == epoch)
    }

    /// Whether somebody needs what a life has written in a leadership.
    pub(crate) fn needs(&self, life: Life, (id, epoch): (PartitionId, i32)) -> bool {
        let mut before = self.partitions.get(&id).into_iter().flat_map(|placed| &placed.before);
        self.is_current((id, epoch)) || before.any(|it| (it.life, it.epoch) == (life, epoch))
    }

    /// Takes the next object.
    pub(crate) fn apply(
        &mut self,
        writer: Life,
        entries: Vec<Entry>,
    ) -> Result<Vec<News>, OtherFormat> {
        let mut news = Vec::new();
        for entry in entries {
            match entry {
                Entry::Found { format: 1..=FORMAT } => {}
                Entry::Found { format } => return Err(OtherFormat(format)),
                Entry::Join { member } => self.join(member, &mut news),
                Entry::End { life, end } => self.end(life, end, &mut news),
                Entry::Move { to, end } => self.hand_over(writer, &to, end, &mut news),
                Entry::Swept { life } => {
                    self.ended.remove(&life);
                }
                Entry::TopicSwept { id } => {
                    self.removed.remove(&id);
                }
                Entry::Aside { is_so } => self.step_aside(writer, is_so),
                Entry::Load { node, change } => {
                    if let Some(joined) = self.members.get_mut(&node) {
                        joined.load = joined.load.saturating_add_signed(change).min(LOAD_MAX);
                    }
                }
                Entry::Brought { life, epoch } => self.brought(life, epoch),
                Entry::Rooted { through } => self.rooted(writer, through),
                Entry::Records { proposal, records } => {
                    let offset = self.offset;
                    self.offset += i64::try_from(records.len()).unwrap_or(0);
                    // The records first: who leads a partition that is unknown is no news.
                    let of_records = records.clone();
                    news.push(News::Records { offset, records, proposal });
                    self.records(&of_records, &mut news);
                }
                Entry::ProducerIds { count } => {
                    let first = self.next_producer_id;
                    self.next_producer_id = first.saturating_add(count.max(0));
                    news.push(News::ProducerIds { first, count });
                }
            }
        }
        self.next += 1;
        Ok(news)
    }

    fn brought(&mut self, life: Life, epoch: i32) {
        self.ended.insert(life, 0);
        for placed in self.partitions.values_mut().filter(|placed| placed.epoch < 0) {
            placed.epoch = epoch;
            placed.before.push(Stretch { life, epoch, end: 0 });
        }
    }

    fn join(&mut self, member: Contact, news: &mut Vec<News>) {
        // The life before has to be sealed first.
        if self.members.contains_key(&member.id) {
            return;
        }
        let joined = Joined { life: Life(self.next), leads: 0, load: 0, is_aside: false, member };
        self.members.insert(joined.member.id, joined);
        self.lead_orphans(news);
    }

    fn end(&mut self, life: Life, end: u64, news: &mut Vec<News>) {
        let Some(node) = self.node_of(life) else { return };
        self.members.remove(&node);
        self.ended.insert(life, end);
        if self.members.values().all(|joined| joined.is_aside) {
            self.members.values_mut().for_each(|joined| joined.is_aside = false);
        }
        for placed in self.partitions.values_mut().filter(|placed| placed.leader == Some(node)) {
            placed.before.push(Stretch { life, epoch: placed.epoch, end });
            placed.leader = None;
        }
        self.lead_orphans(news);
    }

    fn step_aside(&mut self, writer: Life, is_so: bool) {
        let is_needed = self.members.values().all(|it| it.is_aside || it.life == writer);
        if let Some(joined) = self.members.values_mut().find(|joined| joined.life == writer) {
            joined.is_aside = is_so && !is_needed;
        }
    }

    fn hand_over(
        &mut self,
        writer: Life,
        to: &[(PartitionId, NodeId)],
        end: u64,
        news: &mut Vec<News>,
    ) {
        let Some(from) = self.node_of(writer) else { return };
        for (id, node) in to {
            let Some(placed) = self.partitions.get_mut(id) else { continue };
            if placed.leader != Some(from) {
                continue;
            }
            placed.before.push(Stretch { life: writer, epoch: placed.epoch, end });
            placed.leader = None;
            if let Some(joined) = self.members.get_mut(&from) {
                joined.leads -= 1;
            }
            // Whoever was to get it may be gone.
            let to = self.takes_partitions(*node).then_some(*node);
            self.lead(*id, to, news);
        }
    }

    fn rooted(&mut self, writer: Life, through: u64) {
        let Some(node) = self.node_of(writer) else { return };
        for placed in self.partitions.values_mut() {
            if placed.leader == Some(node) && placed.since < through {
                placed.before.clear();
            }
        }
    }

    fn records(&mut self, records: &[Bytes], news: &mut Vec<News>) {
        for record in records {
            match MetaRecord::decode(record) {
                Ok(MetaRecord::Topic { name, id }) => {
                    self.topics.insert(id, (name, 0));
                }
                Ok(MetaRecord::Partition(record)) => {
                    let Some((_, count)) = self.topics.get_mut(&record.topic_id) else { continue };
                    *count = (*count).max(record.partition.saturating_add(1));
                    let id = PartitionId { topic_id: record.topic_id, partition: record.partition };
                    let new = Placed {
                        leader: None,
                        epoch: -1,
                        since: self.next,
                        before: Vec::new(),
                        assigned: Vec::new(),
                    };
                    self.partitions.entry(id).or_insert(new);
                    self.lead(
                        id,
                        Some(record.leader).filter(|node| self.takes_partitions(*node)),
                        news,
                    );
                }
                Ok(MetaRecord::Other(PARTITION_CHANGE)) => {
                    if let Ok((id, nodes)) = assignment::decode(record) {
                        self.assign(id, nodes, news);
                    }
                }
                Ok(MetaRecord::RemoveTopic { id }) => self.remove(id),
                _ => {}
            }
        }
    }

    fn assign(&mut self, id: PartitionId, nodes: Vec<NodeId>, news: &mut Vec<News>) {
        if let Some(placed) = self.partitions.get_mut(&id) {
            placed.assigned.clone_from(&nodes);
            news.push(News::Assigned(id, nodes));
        }
    }

    fn remove(&mut self, topic_id: TopicId) {
        let Some((_, count)) = self.topics.remove(&topic_id) else { return };
        self.removed.insert(topic_id);
        for partition in 0..count {
            let placed = self.partitions.remove(&PartitionId { topic_id, partition });
            let leader = placed.and_then(|placed| placed.leader);
            if let Some(joined) = leader.and_then(|leader| self.members.get_mut(&leader)) {
                joined.leads -= 1;
            }
        }
    }

    fn lead_orphans(&mut self, news: &mut Vec<News>) {
        let orphans = self.partitions.iter().filter(|(_, placed)| placed.leader.is_none());
        let orphans: Vec<PartitionId> = orphans.map(|(id, _)| *id).collect();
        for id in orphans {
            self.lead(id, None, news);
        }
    }

    /// Gives a partition without a leader to a member, to its home, or to whoever leads least.
    fn lead(&mut self, id: PartitionId, to: Option<NodeId>, news: &mut Vec<News>) {
        let least = || {
            self.members.iter().min_by_key(|(node, joined)| (joined.is_aside, joined.leads, **node))
        };
        let to = to.or_else(|| self.home(self.partitions.get(&id)?));
        let Some(node) = to.or_else(|| least().map(|(node, _)| *node)) else { return };
        let Some(placed) = self.partitions.get_mut(&id).filter(|it| it.leader.is_none()) else {
            return;
        };
        placed.leader = Some(node);
        placed.epoch = placed.epoch.saturating_add(1);
        placed.since = self.next;
        let leader = Leader { node, epoch: placed.epoch };
        if let Some(joined) = self.members.get_mut(&node) {
            joined.leads += 1;
        }
        news.push(News::Led(id, leader));
    }

    pub(crate) fn node_of(&self, life: Life) -> Option<NodeId> {
        let found = self.members.iter().find(|(_, joined)| joined.life == life);
        found.map(|(node, _)| *node)
    }
}
