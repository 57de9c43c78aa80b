//! Collects broker metrics incrementally.

use alloc::vec::Vec;

use verdict_collections::IndirectSort;

use super::{
    BlockedPartition, BrokerMetrics, CommittedOffset, GroupMetrics, PartitionMetrics, TopicMetrics,
};
use crate::io::RequestId;
use crate::node::NodeView;
use crate::partition::{Partition, ProducerDescription};
use crate::txn::TxnState;
use crate::types::{
    CONSUMER_OFFSETS_TOPIC, PartitionId, TRANSACTION_STATE_TOPIC, TopicName, TopicPartition,
};

/// Number of items scanned per step. A step takes some tens of microseconds.
const ITEMS_PER_STEP: usize = 256;

/// Maximum number of members and offsets collected across all groups.
const GROUP_ITEMS_MAX: usize = 100_000;

/// The position at which a scan resumes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ScanStage {
    /// After the last scanned partition.
    #[default]
    Topics,
    /// At the groups of this partition of `__consumer_offsets`.
    Groups(i32),
    /// At the members and offsets of the group with this index.
    Group(usize),
    /// At the share partition in use that has this id.
    UsedSharePartitions(RequestId),
    /// At the share partitions in this partition of `__share_group_state`.
    StoredSharePartitions(i32),
    /// At the transactional ids of this partition of `__transaction_state`.
    Transactions(i32),
    /// At the blocked partition with this index. It is checked again, because its transaction may
    /// have ended before the transactions were scanned.
    Blocked(usize),
    Done,
}

/// A metrics scan in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetricsScan {
    metrics: BrokerMetrics,
    stage: ScanStage,
    /// The last scanned partition of a group whose offsets take more than one step.
    after: Option<TopicPartition>,
    /// Number of `__consumer_offsets` partitions scanned so far.
    group_logs: i32,
    /// Number of `__transaction_state` partitions scanned so far.
    transaction_logs: i32,
    /// Number of group members and offsets collected so far.
    group_items: usize,
    index_bytes: u64,
}

impl MetricsScan {
    /// Returns the memory of the indexes of all partitions, including those of aborted transactions.
    #[must_use]
    pub const fn index_bytes(&self) -> u64 {
        self.index_bytes
    }

    /// Returns the collected metrics.
    #[must_use]
    pub fn into_metrics(self) -> BrokerMetrics {
        self.metrics
    }
}

impl NodeView<'_> {
    /// Advances the scan by one step. Returns whether the scan is complete.
    pub fn scan_step(&self, scan: &mut MetricsScan) -> bool {
        let mut left = ITEMS_PER_STEP;
        while left > 0 && scan.stage != ScanStage::Done {
            let (stage, scanned) = match scan.stage {
                ScanStage::Topics => self.next_partitions(scan, left),
                ScanStage::Groups(from) => self.next_groups(scan, from),
                ScanStage::Group(at) => self.next_group_details(scan, at, left),
                ScanStage::UsedSharePartitions(from) => self.next_used_shares(scan, from, left),
                ScanStage::StoredSharePartitions(from) => self.next_stored_shares(scan, from),
                ScanStage::Transactions(from) => self.next_transactions(scan, from),
                ScanStage::Blocked(at) => self.recheck_blocked(&mut scan.metrics, at),
                ScanStage::Done => break,
            };
            scan.stage = stage;
            left = left.saturating_sub(scanned);
        }
        scan.stage == ScanStage::Done
    }

    /// Scans more partitions of the current topic, or moves to the next topic.
    fn next_partitions(&self, scan: &mut MetricsScan, left: usize) -> (ScanStage, usize) {
        let metrics = &mut scan.metrics;
        let broker = self.broker;
        let BrokerMetrics { topics, held, .. } = metrics;
        if let Some(topic) = topics.last_mut()
            && let Some(known) = broker.meta.topic_by_id(topic.id)
        {
            let total = usize::try_from(known.partitions).unwrap_or(0);
            let seen = topic.partitions.len();
            if seen < total {
                let next = total.min(seen + left);
                for partition in (seen..next).filter_map(|at| i32::try_from(at).ok()) {
                    let id = PartitionId { topic_id: topic.id, partition };
                    topic.partitions.push(self.partition(id, held));
                    scan.index_bytes += broker.store.index_bytes(id);
                }
                return (ScanStage::Topics, next - seen);
            }
        }
        if topics.is_empty() {
            metrics.knows_logs = broker.boot.has_opened_logs();
            metrics.rack = broker.config.rack().map(Into::into);
        }
        let last = topics.last().map(|topic| &topic.name);
        let Some(topic) = broker.meta.topics_after(last).next() else {
            return (ScanStage::Groups(0), 1);
        };
        topics.push(TopicMetrics {
            name: topic.name.clone(),
            id: topic.id,
            traffic: broker.api.topic_stats.get(topic.id),
            partitions: Vec::new(),
        });
        (ScanStage::Topics, 1)
    }

    fn partition(&self, id: PartitionId, held: &mut Vec<BlockedPartition>) -> PartitionMetrics {
        let log = self.broker.partitions.get(&id);
        let (high_watermark, last_stable_offset) =
            log.map_or((-1, -1), |log| (log.high_watermark(), log.last_stable_offset()));
        let hidden = u64::try_from(high_watermark - last_stable_offset).unwrap_or(0);
        let holder = log.filter(|_| hidden > 0).and_then(|log| {
            let producer = log.holder()?;
            let partition = log.topic().clone();
            let waiting = log.open_transactions().skip(1).take(BlockedPartition::WAITING_MAX);
            let waiting = waiting.collect();
            Some(BlockedPartition { partition, last_stable_offset, hidden, producer, waiting })
        });
        let held_since_ms = holder.as_ref().map_or(-1, |held| held.producer.last_timestamp_ms);
        held.extend(holder);
        PartitionMetrics {
            is_led: log.is_some(),
            is_led_elsewhere: self.is_led_elsewhere(id),
            log_start: log.map_or(-1, Partition::log_start),
            log_end: log.map_or(-1, Partition::log_end),
            high_watermark,
            last_stable_offset,
            held_since_ms,
            bytes: self.broker.store.log_bytes(id),
        }
    }

    fn is_led_elsewhere(&self, id: PartitionId) -> bool {
        let leader = self.broker.placement().leader_of(id);
        leader.is_some_and(|leader| leader.node != self.broker.config.node_id)
    }

    /// Returns whether `topic` has exactly `partitions` partitions or does not exist.
    fn covers_all_partitions(&self, topic: &str, partitions: i32) -> bool {
        self.broker.meta.topic(topic).is_none_or(|topic| topic.partitions == partitions)
    }

    fn next_groups(&self, scan: &mut MetricsScan, from: i32) -> (ScanStage, usize) {
        let metrics = &mut scan.metrics;
        let group = &self.broker.group;
        let Some(partition) = group.active_partitions_from(from).next() else {
            metrics.knows_groups =
                self.covers_all_partitions(CONSUMER_OFFSETS_TOPIC, scan.group_logs);
            return (ScanStage::Group(0), 1);
        };
        scan.group_logs += 1;
        let before = metrics.group_figures.len();
        let seen = group.group_views(partition).map(|view| GroupMetrics {
            is_share: view.is_consumer && group.is_share_group(&view.id),
            group: view,
            members: Vec::new(),
            offsets: Vec::new(),
            is_cut: false,
        });
        metrics.group_figures.extend(seen);
        metrics.groups = metrics.group_figures.len();
        (ScanStage::Groups(partition.saturating_add(1)), 1 + metrics.groups - before)
    }

    fn next_group_details(
        &self,
        scan: &mut MetricsScan,
        at: usize,
        left: usize,
    ) -> (ScanStage, usize) {
        let broker = self.broker;
        let Some(found) = scan.metrics.group_figures.get_mut(at) else {
            return (ScanStage::UsedSharePartitions(RequestId(0)), 1);
        };
        let capacity = GROUP_ITEMS_MAX.saturating_sub(scan.group_items);
        let mut scanned = 1;
        if scan.after.is_none() {
            found.is_cut = found.group.members > capacity;
            if !found.is_cut {
                found.members = broker.group.member_views(&found.group);
                scanned += found.members.len();
            }
        }
        let topic_id = |name: &TopicName| broker.meta.topic(name.as_str()).map(|topic| topic.id);
        let after = scan.after.take();
        let max = left.min(capacity);
        let seen =
            broker.group.committed_offsets_after(&found.group.id, after.as_ref(), topic_id, max);
        scanned += seen.len();
        scan.group_items += scanned;
        let is_full = seen.len() == max;
        let is_all = !is_full || capacity <= left;
        found.is_cut |= is_full && is_all;
        scan.after = seen.last().filter(|_| !is_all).map(|(partition, _)| partition.clone());
        found.offsets.extend(seen.into_iter().filter_map(|(partition, offset)| {
            let id = broker.meta.partition_id(&partition)?;
            let end = match broker.partitions.get(&id) {
                Some(log) => log.high_watermark(),
                None if self.is_led_elsewhere(id) => -1,
                None => return None,
            };
            let unchanged_since_ms = broker.group.unchanged_since_ms(&found.group.id, &partition);
            Some(CommittedOffset { partition, offset: offset?, end, unchanged_since_ms })
        }));
        (ScanStage::Group(if is_all { at + 1 } else { at }), scanned)
    }

    fn next_used_shares(
        &self,
        scan: &mut MetricsScan,
        from: RequestId,
        left: usize,
    ) -> (ScanStage, usize) {
        match self.broker.scan_used_share_partitions(&mut scan.metrics.share, from, left) {
            Some(next) => (ScanStage::UsedSharePartitions(next), left),
            None => (ScanStage::StoredSharePartitions(0), 1),
        }
    }

    fn next_stored_shares(&self, scan: &mut MetricsScan, from: i32) -> (ScanStage, usize) {
        let share = &mut scan.metrics.share;
        let before = share.partitions.len();
        let stage = match self.broker.scan_stored_share_partitions(share, from) {
            Some(partition) => ScanStage::StoredSharePartitions(partition.saturating_add(1)),
            None => ScanStage::Transactions(0),
        };
        (stage, 1 + share.partitions.len() - before)
    }

    fn next_transactions(&self, scan: &mut MetricsScan, from: i32) -> (ScanStage, usize) {
        let txn = &self.broker.txn;
        let metrics = &mut scan.metrics;
        let Some(partition) = txn.loaded_partitions_from(from).next() else {
            metrics.transactions.order_by_key(|open| open.start_ms);
            let open = metrics.transactions.iter().filter(|one| one.state == TxnState::Ongoing);
            metrics.open_since_ms = open.map(|one| one.start_ms).collect();
            metrics.knows_transactions =
                self.covers_all_partitions(TRANSACTION_STATE_TOPIC, scan.transaction_logs);
            return (ScanStage::Blocked(0), 1);
        };
        let (ids, open) = txn.open_transactions_in(partition);
        metrics.transactions.extend(open);
        metrics.transactional_ids += ids;
        scan.transaction_logs += 1;
        (ScanStage::Transactions(partition.saturating_add(1)), 1 + ids)
    }

    fn recheck_blocked(&self, metrics: &mut BrokerMetrics, at: usize) -> (ScanStage, usize) {
        let Some(held) = metrics.held.get(at) else { return (ScanStage::Done, 1) };
        let id = self.broker.meta.partition_id(&held.partition);
        let holder = id.and_then(|id| self.broker.partitions.get(&id)?.holder());
        let begins = |producer: ProducerDescription| {
            (producer.producer_id, producer.current_txn_start_offset)
        };
        if holder.map(begins) == Some(begins(held.producer)) {
            return (ScanStage::Blocked(at + 1), 1);
        }
        metrics.held.swap_remove(at);
        (ScanStage::Blocked(at), 1)
    }
}
