//! Collects broker metrics incrementally.

use alloc::vec::Vec;

use super::{
    CommittedOffset, Figures, GroupFigures, HeldPartition, PartitionFigures, TopicFigures,
};
use crate::node::View;
use crate::partition::{Partition, ProducerDescription};
use crate::txn::TxnState;
use crate::types::{
    CONSUMER_OFFSETS_TOPIC, PartitionId, TRANSACTION_STATE_TOPIC, TopicName, TopicPartition,
};

/// Number of items scanned per step. A step takes some tens of microseconds.
const LOOKS_AT_ONCE: usize = 256;

/// Maximum number of members and offsets collected across all groups.
const OF_GROUPS_MAX: usize = 100_000;

/// The position at which a scan resumes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// After the last scanned partition.
    #[default]
    Topics,
    /// At the groups of this partition of `__consumer_offsets`.
    Groups(i32),
    /// At the members and offsets of the group with this index.
    Group(usize),
    /// At the transactional ids of this partition of `__transaction_state`.
    Transactions(i32),
    /// At the blocked partition with this index. It is checked again, because its transaction may
    /// have ended before the transactions were scanned.
    Held(usize),
    Done,
}

/// A metrics scan in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Survey {
    figures: Figures,
    stage: Stage,
    /// The last scanned partition of a group whose offsets take more than one step.
    after: Option<TopicPartition>,
    /// Number of `__consumer_offsets` partitions scanned so far.
    group_logs: i32,
    /// Number of `__transaction_state` partitions scanned so far.
    transaction_logs: i32,
    /// Number of group members and offsets collected so far.
    of_groups: usize,
}

impl Survey {
    /// Returns the collected metrics.
    #[must_use]
    pub fn into_figures(self) -> Figures {
        self.figures
    }
}

impl View<'_> {
    /// Advances the scan by one step. Returns whether the scan is complete.
    pub fn look(&self, survey: &mut Survey) -> bool {
        let mut left = LOOKS_AT_ONCE;
        while left > 0 && survey.stage != Stage::Done {
            let (stage, looks) = match survey.stage {
                Stage::Topics => self.next_partitions(&mut survey.figures, left),
                Stage::Groups(from) => self.next_groups(survey, from),
                Stage::Group(at) => self.next_of_group(survey, at, left),
                Stage::Transactions(from) => self.next_transactions(survey, from),
                Stage::Held(at) => self.next_held(&mut survey.figures, at),
                Stage::Done => break,
            };
            survey.stage = stage;
            left = left.saturating_sub(looks);
        }
        survey.stage == Stage::Done
    }

    /// Scans more partitions of the current topic, or moves to the next topic.
    fn next_partitions(&self, figures: &mut Figures, left: usize) -> (Stage, usize) {
        let broker = self.broker;
        let Figures { topics, held, .. } = figures;
        if let Some(topic) = topics.last_mut()
            && let Some(known) = broker.meta.topic_by_id(topic.id)
        {
            let there = usize::try_from(known.partitions).unwrap_or(0);
            let seen = topic.partitions.len();
            if seen < there {
                let next = there.min(seen + left);
                for partition in (seen..next).filter_map(|at| i32::try_from(at).ok()) {
                    let id = PartitionId { topic_id: topic.id, partition };
                    topic.partitions.push(self.partition(id, held));
                }
                return (Stage::Topics, next - seen);
            }
        }
        if topics.is_empty() {
            figures.knows_logs = broker.has_opened_logs();
        }
        let last = topics.last().map(|topic| &topic.name);
        let Some(topic) = broker.meta.topics_after(last).next() else {
            return (Stage::Groups(0), 1);
        };
        topics.push(TopicFigures {
            name: topic.name.clone(),
            id: topic.id,
            traffic: broker.clients.traffic.of(topic.id),
            partitions: Vec::new(),
        });
        (Stage::Topics, 1)
    }

    fn partition(&self, id: PartitionId, held: &mut Vec<HeldPartition>) -> PartitionFigures {
        let log = self.broker.partitions.get(&id);
        let (high_watermark, last_stable_offset) =
            log.map_or((-1, -1), |log| (log.high_watermark(), log.last_stable_offset()));
        let hidden = u64::try_from(high_watermark - last_stable_offset).unwrap_or(0);
        let holder = log.filter(|_| hidden > 0).and_then(|log| {
            let producer = log.holder()?;
            let partition = log.topic().clone();
            Some(HeldPartition { partition, last_stable_offset, hidden, producer })
        });
        let held_since_ms = holder.as_ref().map_or(-1, |held| held.producer.last_timestamp_ms);
        held.extend(holder);
        let (leader, own) = (self.broker.leader_of(id), self.broker.config.node_id);
        PartitionFigures {
            is_led: log.is_some(),
            is_led_elsewhere: leader.is_some_and(|leader| leader.node != own),
            log_start: log.map_or(-1, Partition::log_start),
            log_end: log.map_or(-1, Partition::log_end),
            high_watermark,
            last_stable_offset,
            held_since_ms,
            bytes: self.broker.store.log_bytes(id),
        }
    }

    /// Returns whether `topic` has exactly `partitions` partitions or does not exist.
    fn are_all(&self, topic: &str, partitions: i32) -> bool {
        self.broker.meta.topic(topic).is_none_or(|topic| topic.partitions == partitions)
    }

    fn next_groups(&self, survey: &mut Survey, from: i32) -> (Stage, usize) {
        let figures = &mut survey.figures;
        let group = &self.broker.group;
        let Some(partition) = group.served_from(from).next() else {
            figures.knows_groups = self.are_all(CONSUMER_OFFSETS_TOPIC, survey.group_logs);
            return (Stage::Group(0), 1);
        };
        survey.group_logs += 1;
        let before = figures.group_figures.len();
        let seen = group.seen_in(partition).map(|group| GroupFigures {
            group,
            members: Vec::new(),
            offsets: Vec::new(),
            is_cut: false,
        });
        figures.group_figures.extend(seen);
        figures.groups = figures.group_figures.len();
        (Stage::Groups(partition.saturating_add(1)), 1 + figures.groups - before)
    }

    fn next_of_group(&self, survey: &mut Survey, at: usize, left: usize) -> (Stage, usize) {
        let broker = self.broker;
        let Some(found) = survey.figures.group_figures.get_mut(at) else {
            return (Stage::Transactions(0), 1);
        };
        let room = OF_GROUPS_MAX.saturating_sub(survey.of_groups);
        let mut looks = 1;
        if survey.after.is_none() {
            found.is_cut = found.group.members > room;
            if !found.is_cut {
                found.members = broker.group.seen_members(&found.group);
                looks += found.members.len();
            }
        }
        let topic_id = |name: &TopicName| broker.meta.topic(name.as_str()).map(|topic| topic.id);
        let after = survey.after.take();
        let max = left.min(room);
        let seen = broker.group.seen_offsets(&found.group.id, after.as_ref(), topic_id, max);
        looks += seen.len();
        survey.of_groups += looks;
        let is_full = seen.len() == max;
        let is_all = !is_full || room <= left;
        found.is_cut |= is_full && is_all;
        survey.after = seen.last().filter(|_| !is_all).map(|(partition, _)| partition.clone());
        found.offsets.extend(seen.into_iter().filter_map(|(partition, offset)| {
            let log = broker.partitions.get(&broker.meta.partition_id(&partition)?)?;
            Some(CommittedOffset { partition, offset: offset?, end: log.high_watermark() })
        }));
        (Stage::Group(if is_all { at + 1 } else { at }), looks)
    }

    fn next_transactions(&self, survey: &mut Survey, from: i32) -> (Stage, usize) {
        let txn = &self.broker.txn;
        let figures = &mut survey.figures;
        let Some(partition) = txn.served_from(from).next() else {
            figures.transactions.sort_by_key(|open| open.start_ms);
            let open = figures.transactions.iter().filter(|one| one.state == TxnState::Ongoing);
            figures.open_since_ms = open.map(|one| one.start_ms).collect();
            figures.knows_transactions =
                self.are_all(TRANSACTION_STATE_TOPIC, survey.transaction_logs);
            return (Stage::Held(0), 1);
        };
        let (ids, open) = txn.open_in(partition);
        figures.transactions.extend(open);
        figures.transactional_ids += ids;
        survey.transaction_logs += 1;
        (Stage::Transactions(partition.saturating_add(1)), 1 + ids)
    }

    fn next_held(&self, figures: &mut Figures, at: usize) -> (Stage, usize) {
        let Some(held) = figures.held.get(at) else { return (Stage::Done, 1) };
        let id = self.broker.meta.partition_id(&held.partition);
        let holder = id.and_then(|id| self.broker.partitions.get(&id)?.holder());
        let begins = |producer: ProducerDescription| {
            (producer.producer_id, producer.current_txn_start_offset)
        };
        if holder.map(begins) == Some(begins(held.producer)) {
            return (Stage::Held(at + 1), 1);
        }
        figures.held.swap_remove(at);
        (Stage::Held(at), 1)
    }
}
