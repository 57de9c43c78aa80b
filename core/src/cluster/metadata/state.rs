//! The state derived from the metadata chain: live brokers and partition leaders.
//!
//! Every broker applies the same objects in the same order and so reaches the same state. An entry
//! therefore records only an event and not its consequences: a single `End` entry reassigns all of
//! a broker's partitions, however many there are.
//!
//! Rules:
//! * A partition's epoch increases with every leader change.
//! * A partition tracks the incarnations whose journals are needed to rebuild its log
//!   ([`Placed::before`]), until its leader's checkpoint covers it.
//! * A stale entry (from an ended incarnation, or for a partition that has moved) has no effect.
//! * The effect of an entry is part of the format: a later release must derive the same leaders.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;

use crate::cluster::metadata::entry::{Entry, FORMAT};
use crate::cluster::{Contact, Leader, Life, NodeId};
use crate::meta::assignment::{self, PARTITION_CHANGE};
use crate::meta::records::MetaRecord;
use crate::types::{Offset, PartitionId, ProducerId, TopicId, TopicName};

/// A cap on a broker's load. It is above any real load, and low enough that the sum over all
/// brokers cannot overflow.
const LOAD_MAX: u64 = 1 << 40;

/// The part of a log that is in the journal of a previous leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Stretch {
    pub(crate) life: Life,
    /// The leader epoch.
    pub(crate) epoch: i32,
    /// The first journal object number that holds no changes to the log.
    pub(crate) end: u64,
}

/// The leader of a partition and the location of its log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Placed {
    pub(crate) leader: Option<NodeId>,
    /// The leader epoch; -1 if the partition has never had a leader.
    pub(crate) epoch: i32,
    /// The number of the metadata object that assigned the current leader.
    pub(crate) since: u64,
    /// The journal spans needed in addition to the leader's own journal, oldest first.
    pub(crate) before: Vec<Stretch>,
    /// The brokers to which an operator has assigned the partition, the preferred one first.
    pub(crate) assigned: Vec<NodeId>,
}

/// A live broker and its incarnation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Joined {
    pub(crate) member: Contact,
    pub(crate) life: Life,
    /// The number of partitions that the broker leads.
    pub(crate) leads: u64,
    /// The last reported write rate to those partitions, in bytes per second.
    pub(crate) load: u64,
    /// Whether the broker cannot reach the others. At least one broker is always not isolated.
    pub(crate) is_aside: bool,
}

/// A change that results from applying a metadata object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum News {
    /// Kafka metadata records, starting at `offset`.
    Records { offset: Offset, records: Vec<Bytes>, proposal: u64 },
    /// A partition has a new leader.
    Led(PartitionId, Leader),
    /// An operator assigned a partition to these brokers.
    Assigned(PartitionId, Vec<NodeId>),
    /// Producer ids were allocated to the writer.
    ProducerIds { first: ProducerId, count: i64 },
}

/// The error for a bucket whose format this release does not support.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unsupported bucket format {0}; this release supports formats up to {FORMAT}")]
pub(crate) struct OtherFormat(i16);

/// The cluster metadata state, which is the same on all brokers.
#[derive(Clone, Debug, Default)]
pub(crate) struct State {
    /// The number of the next object.
    next: u64,
    /// The offset of the next record.
    offset: Offset,
    members: BTreeMap<NodeId, Joined>,
    /// Ended incarnations that are not yet garbage collected, with the numbers of their seals.
    ended: BTreeMap<Life, u64>,
    topics: BTreeMap<TopicId, (TopicName, i32)>,
    /// Deleted topics that are not yet garbage collected.
    removed: BTreeSet<TopicId>,
    partitions: BTreeMap<PartitionId, Placed>,
    next_producer_id: ProducerId,
}

impl State {
    /// Returns the number of the next object.
    pub(crate) const fn next(&self) -> u64 {
        self.next
    }

    pub(crate) const fn members(&self) -> &BTreeMap<NodeId, Joined> {
        &self.members
    }

    pub(crate) const fn partitions(&self) -> &BTreeMap<PartitionId, Placed> {
        &self.partitions
    }

    /// Returns whether an incarnation is live.
    pub(crate) fn lives(&self, life: Life) -> bool {
        self.members.values().any(|joined| joined.life == life)
    }

    /// Returns whether a broker is live and not isolated.
    pub(crate) fn takes_partitions(&self, node: NodeId) -> bool {
        self.members.get(&node).is_some_and(|joined| !joined.is_aside)
    }

    /// Returns the first of a partition's assigned brokers that can lead it.
    pub(crate) fn home(&self, placed: &Placed) -> Option<NodeId> {
        placed.assigned.iter().copied().find(|node| self.takes_partitions(*node))
    }

    /// Returns the name of a topic.
    pub(crate) fn topic(&self, id: TopicId) -> Option<&TopicName> {
        self.topics.get(&id).map(|(name, _)| name)
    }

    pub(crate) const fn removed(&self) -> &BTreeSet<TopicId> {
        &self.removed
    }

    /// Returns the ended incarnations that no partition depends on, with the numbers of their
    /// seals.
    pub(crate) fn unneeded(&self) -> BTreeMap<Life, u64> {
        let mut lives = self.ended.clone();
        if !lives.is_empty() {
            for stretch in self.partitions.values().flat_map(|placed| &placed.before) {
                lives.remove(&stretch.life);
            }
        }
        lives
    }

    /// Returns whether `epoch` is the epoch of the partition's current leader.
    pub(crate) fn is_current(&self, (id, epoch): (PartitionId, i32)) -> bool {
        self.partitions.get(&id).is_some_and(|it| it.leader.is_some() && it.epoch == epoch)
    }

    /// Returns whether the changes that an incarnation wrote to a partition at `epoch` are still
    /// needed.
    pub(crate) fn needs(&self, life: Life, (id, epoch): (PartitionId, i32)) -> bool {
        let mut before = self.partitions.get(&id).into_iter().flat_map(|placed| &placed.before);
        self.is_current((id, epoch)) || before.any(|it| (it.life, it.epoch) == (life, epoch))
    }

    /// Applies the entries of the next object and returns the resulting changes.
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
                    // Emit the records first, because the leader of an unknown partition cannot be
                    // applied.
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
        // The previous incarnation must be sealed first.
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
            // The intended leader may have left or become isolated.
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

    /// Assigns a leaderless partition to `to`, or else to its preferred leader, or else to the
    /// broker that leads the fewest partitions.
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
