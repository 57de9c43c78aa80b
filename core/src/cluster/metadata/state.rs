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

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;

use crate::cluster::metadata::entry::{Entry, FORMAT};
use crate::cluster::{Contact, Leader, Life, NodeId};
use crate::meta::records::MetaRecord;
use crate::types::{Offset, PartitionId, ProducerId, TopicId, TopicName};

/// Kafka's `ConfigResource.Type` of topics.
const TOPIC: i8 = 2;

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
}

/// A member and its life.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Joined {
    pub(crate) member: Contact,
    pub(crate) life: Life,
    /// How many partitions it leads.
    leads: usize,
}

/// What an object changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum News {
    /// Records of the metadata, from this offset on.
    Records { offset: Offset, records: Vec<Bytes>, proposal: u64 },
    /// Who leads a partition.
    Led(PartitionId, Leader),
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

    fn join(&mut self, member: Contact, news: &mut Vec<News>) {
        // The life before has to be sealed first.
        if self.members.contains_key(&member.id) {
            return;
        }
        let joined = Joined { life: Life(self.next), leads: 0, member };
        self.members.insert(joined.member.id, joined);
        self.lead_orphans(news);
    }

    fn end(&mut self, life: Life, end: u64, news: &mut Vec<News>) {
        let Some(node) = self.node_of(life) else { return };
        self.members.remove(&node);
        self.ended.insert(life, end);
        for placed in self.partitions.values_mut().filter(|placed| placed.leader == Some(node)) {
            placed.before.push(Stretch { life, epoch: placed.epoch, end });
            placed.leader = None;
        }
        self.lead_orphans(news);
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
            let to = self.members.contains_key(node).then_some(*node);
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
                    let new =
                        Placed { leader: None, epoch: -1, since: self.next, before: Vec::new() };
                    self.partitions.entry(id).or_insert(new);
                    let wanted = self.members.contains_key(&record.leader);
                    self.lead(id, wanted.then_some(record.leader), news);
                }
                Ok(MetaRecord::RemoveTopic { id }) => self.remove(id),
                _ => {}
            }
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

    /// Gives a partition without a leader to a member, or to whoever leads least.
    fn lead(&mut self, id: PartitionId, to: Option<NodeId>, news: &mut Vec<News>) {
        let least = || self.members.iter().min_by_key(|(node, joined)| (joined.leads, **node));
        let Some(node) = to.or_else(|| least().map(|(node, _)| *node)) else { return };
        let Some(placed) = self.partitions.get_mut(&id).filter(|it| it.leader.is_none()) else {
            return;
        };
        placed.leader = Some(node);
        placed.epoch += 1;
        placed.since = self.next;
        let leader = Leader { node, epoch: placed.epoch };
        if let Some(joined) = self.members.get_mut(&node) {
            joined.leads += 1;
        }
        news.push(News::Led(id, leader));
    }

    fn node_of(&self, life: Life) -> Option<NodeId> {
        let found = self.members.iter().find(|(_, joined)| joined.life == life);
        found.map(|(node, _)| *node)
    }

    /// What a member should hand over, and to whom, so that all lead as many as the others, give or
    /// take one. All members work out the same moves, and each makes its own.
    pub(crate) fn surplus(&self, of: NodeId) -> Vec<(PartitionId, NodeId)> {
        let total: usize = self.members.values().map(|joined| joined.leads).sum();
        let count = self.members.len();
        let (Some(few), Some(more)) = (total.checked_div(count), total.checked_rem(count)) else {
            return Vec::new();
        };
        // Who leads most keeps the odd ones.
        let mut by_load: Vec<(usize, NodeId)> =
            self.members.iter().map(|(node, joined)| (joined.leads, *node)).collect();
        by_load.sort_by_key(|(leads, node)| (core::cmp::Reverse(*leads), *node));
        let share = |rank: usize| few + usize::from(rank < more);
        let mut takers: Vec<NodeId> = Vec::new();
        for (rank, (leads, node)) in by_load.iter().enumerate() {
            takers.extend((*leads..share(rank)).map(|_| *node));
        }
        let mut moves = Vec::new();
        let mut takers = takers.into_iter();
        for (rank, (leads, node)) in by_load.iter().enumerate() {
            let led = self.partitions.iter().filter(|(_, placed)| placed.leader == Some(*node));
            let given =
                led.map(|(id, _)| *id).skip(share(rank)).take(leads - share(rank).min(*leads));
            for (id, to) in given.zip(takers.by_ref()) {
                if *node == of {
                    moves.push((id, to));
                }
            }
        }
        moves
    }

    /// The topics that records are about: those of two changes that have none in common do not
    /// touch each other. `None` is what is not about a topic.
    pub(crate) fn touched(&self, records: &[Bytes]) -> BTreeSet<Option<TopicName>> {
        let named = |id: &TopicId| self.topics.get(id).map(|(name, _)| name.clone());
        let of = |record: &Bytes| match MetaRecord::decode(record) {
            Ok(MetaRecord::Topic { name, .. }) => Some(name),
            Ok(MetaRecord::RemoveTopic { id }) => named(&id),
            Ok(MetaRecord::Partition(record)) => named(&record.topic_id),
            Ok(MetaRecord::Config { resource_type: TOPIC, resource, .. }) => {
                Some(TopicName::from(&*resource))
            }
            _ => None,
        };
        let mut touched: BTreeSet<_> = records.iter().map(of).collect();
        // Partitions of a topic that begins in the same change.
        if touched.len() > 1
            && matches!(
                records.first().map(|first| MetaRecord::decode(first)),
                Some(Ok(MetaRecord::Topic { .. }))
            )
        {
            touched.remove(&None);
        }
        touched
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::topic_records;

    fn topic(id: u128, partitions: i32) -> Entry {
        let name = TopicName::from(alloc::format!("t{id}").as_str());
        let records = topic_records(&name, TopicId(id), partitions, &[]);
        Entry::Records { proposal: 0, records }
    }

    fn member(id: NodeId) -> Entry {
        Entry::Join { member: Contact { id, host: "h".into(), port: 1, listeners: "".into() } }
    }

    fn apply(state: &mut State, writer: u64, entry: Entry) -> Vec<News> {
        state.apply(Life(writer), alloc::vec![entry]).unwrap()
    }

    fn leaders(state: &State) -> Vec<(NodeId, i32)> {
        let placed = state.partitions.values();
        placed.map(|placed| (placed.leader.unwrap_or(-1), placed.epoch)).collect()
    }

    #[test]
    fn the_partitions_of_whoever_ends_go_to_the_others_at_higher_epochs() {
        let mut state = State::default();
        for node in 1..=3 {
            apply(&mut state, 0, member(node));
        }
        apply(&mut state, 0, topic(7, 4));
        assert_eq!(leaders(&state), [(1, 0), (2, 0), (3, 0), (1, 0)]);
        let news = apply(&mut state, 2, Entry::End { life: Life(0), end: 5 });
        assert_eq!(leaders(&state), [(2, 1), (2, 0), (3, 0), (3, 1)]);
        assert_eq!(news.len(), 2);
        assert_eq!(apply(&mut state, 2, Entry::End { life: Life(0), end: 9 }), [], "once");
        let first = state.partitions.values().next().unwrap();
        assert_eq!(first.before, [Stretch { life: Life(0), epoch: 0, end: 5 }]);
    }

    #[test]
    fn partitions_without_a_member_wait_for_the_next_one() {
        let mut state = State::default();
        apply(&mut state, 0, topic(7, 2));
        assert_eq!(leaders(&state), [(-1, -1); 2]);
        apply(&mut state, 0, member(4));
        assert_eq!(leaders(&state), [(4, 0); 2]);
        apply(&mut state, 1, Entry::End { life: Life(1), end: 3 });
        assert_eq!(leaders(&state), [(-1, 0); 2]);
        apply(&mut state, 0, member(4));
        assert_eq!(leaders(&state), [(4, 1); 2]);
    }

    #[test]
    fn a_second_life_of_a_node_has_to_end_the_first() {
        let mut state = State::default();
        apply(&mut state, 0, member(1));
        apply(&mut state, 0, member(1));
        assert!(state.lives(Life(0)) && !state.lives(Life(1)));
    }

    #[test]
    fn a_checkpoint_forgets_the_journals_of_what_was_given_before_it() {
        let mut state = State::default();
        apply(&mut state, 0, member(1));
        apply(&mut state, 0, member(2));
        apply(&mut state, 0, topic(7, 2));
        apply(&mut state, 1, Entry::End { life: Life(0), end: 5 });
        let given = state.partitions.values().next().unwrap().since;
        for (through, needed) in [(given, true), (given + 1, false)] {
            assert!(state.unneeded().is_empty());
            apply(&mut state, 1, Entry::Rooted { through });
            let id = *state.partitions.keys().next().unwrap();
            assert_eq!(state.needs(Life(0), (id, 0)), needed);
        }
        assert_eq!(state.unneeded(), [(Life(0), 5)].into());
        apply(&mut state, 1, Entry::Swept { life: Life(0) });
        assert!(state.unneeded().is_empty());
    }

    #[test]
    fn members_make_moves_that_leave_all_of_them_with_as_many_partitions() {
        for partitions in 0..12 {
            let mut state = State::default();
            apply(&mut state, 0, member(1));
            apply(&mut state, 0, topic(7, partitions));
            apply(&mut state, 0, member(2));
            apply(&mut state, 0, member(3));
            let moves: Vec<_> = [1, 2, 3].into_iter().map(|node| state.surplus(node)).collect();
            for (life, to) in [0, 2, 3].into_iter().zip(moves) {
                apply(&mut state, life, Entry::Move { to, end: 1 });
            }
            let leads: Vec<_> = state.members.values().map(|joined| joined.leads).collect();
            assert_eq!(leads.iter().sum::<usize>(), usize::try_from(partitions).unwrap());
            assert!(leads.iter().max().unwrap() - leads.iter().min().unwrap() <= 1, "{leads:?}");
            assert!([1, 2, 3].into_iter().all(|node| state.surplus(node).is_empty()));
        }
    }

    #[test]
    fn changes_of_one_topic_touch_each_other_and_those_of_others_do_not() {
        let mut state = State::default();
        apply(&mut state, 0, topic(7, 2));
        let Entry::Records { records: one, .. } = topic(7, 1) else { unreachable!() };
        let Entry::Records { records: other, .. } = topic(8, 1) else { unreachable!() };
        let removal = [MetaRecord::RemoveTopic { id: TopicId(7) }.encode()];
        let [one, other, removal] = [&one[..], &other, &removal].map(|all| state.touched(all));
        assert!(one.is_disjoint(&other) && !one.is_disjoint(&removal));
    }
}
