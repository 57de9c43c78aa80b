//! The in-memory state of one `__transaction_state` partition, with indexes for the sweeps.
//!
//! All indexed metadata fields change through [`TxnShard::put`], which keeps the indexes up to date.
//! The cost of a sweep therefore depends on the number of due ids, not on the total.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use verdict_collections::{ChunkMap, ChunkSet, IndirectSort};

use super::metadata::TransactionMetadata;
use super::{AppendId, MarkerToken};
use crate::invariants::impossible;
use crate::outstanding::OutstandingWork;
use crate::time::{Now, Timestamp};
use crate::types::{TopicName, TopicPartition};

/// A transition that has started but is not yet persisted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum PendingTransition {
    /// The append of `target` is in flight.
    Appending { target: TransactionMetadata, append: AppendId },
    /// The decision is persisted and markers are outstanding. `complete` is written after them.
    Markers { complete: TransactionMetadata, owed: ChunkMap<TopicPartition, MarkerToken> },
    /// The append of the tombstone is in flight (pending state Dead in Kafka).
    Expiring { append: AppendId },
}

/// The state of one transactional id.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct TxnEntry {
    pub(crate) metadata: TransactionMetadata,
    pub(crate) pending: Option<PendingTransition>,
    /// The transaction's deadline, in ms of the monotonic clock.
    due_ms: Option<u64>,
    /// Partitions whose topic was recreated while a record containing them was in flight.
    deferred_removals: Vec<TopicPartition>,
    /// The topics under which [`TxnShard::by_topic`] lists the id, in ascending order.
    topics: Vec<TopicName>,
}

impl TxnEntry {
    /// Returns the partitions of the current transaction, and then those of the record in flight.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        let pending = match &self.pending {
            Some(PendingTransition::Appending { target, .. }) => Some(&target.partitions),
            _ => None,
        };
        self.metadata.partitions.iter().chain(pending.into_iter().flatten())
    }

    /// Lists the id under the topics of its partitions, and under no others.
    fn index_topics(&mut self, id: &Arc<str>, by_topic: &mut ChunkSet<(TopicName, Arc<str>)>) {
        let mut topics: Vec<&TopicName> = self.partitions().map(|it| &it.topic).collect();
        topics.dedup();
        topics.order_by(Ord::cmp);
        topics.dedup();
        if topics.iter().copied().eq(&self.topics) {
            return;
        }
        for old in self.topics.iter().filter(|it| topics.binary_search(it).is_err()) {
            by_topic.remove(&(old.clone(), id.clone()));
        }
        for new in topics.iter().filter(|it| self.topics.binary_search(it).is_err()) {
            by_topic.insert(((*new).clone(), id.clone()));
        }
        self.topics = topics.into_iter().cloned().collect();
    }
}

/// One partition of the transaction log that this node leads.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct TxnShard {
    /// The leader epoch of the partition; every marker carries it.
    pub(crate) coordinator_epoch: i32,
    /// A counter that distinguishes loads on this node, even with the same leader epoch.
    pub(crate) generation: u64,
    pub(crate) loading: bool,
    /// The time at which loading started.
    pub(super) load_started: Now,
    /// Topics that were created during loading.
    pub(super) recreated: ChunkSet<TopicName>,
    /// The entries are boxed, because up to half of the capacity of the map is unused.
    entries: ChunkMap<Arc<str>, Box<TxnEntry>>,
    /// The total length of the ids.
    pub(super) id_bytes: u64,
    /// Open transactions ordered by deadline. Deadlines are in ms of the monotonic clock, because
    /// the wall clock may jump.
    deadlines: ChunkSet<(u64, Arc<str>)>,
    /// Ids that may expire, ordered by last update: those that have had one instance, and the others.
    idle: [ChunkSet<(i64, Arc<str>)>; 2],
    /// The ids that have a partition of each topic. A removed partition counts until the id's next
    /// transition.
    by_topic: ChunkSet<(TopicName, Arc<str>)>,
}

impl TxnShard {
    pub(crate) fn new(since: Now, coordinator_epoch: i32, generation: u64) -> Self {
        Self {
            coordinator_epoch,
            generation,
            loading: true,
            load_started: since,
            recreated: ChunkSet::new(),
            entries: ChunkMap::new(),
            id_bytes: 0,
            deadlines: ChunkSet::new(),
            idle: Default::default(),
            by_topic: ChunkSet::new(),
        }
    }

    pub(crate) fn get(&self, id: &str) -> Option<&TxnEntry> {
        self.entries.get(id).map(Box::as_ref)
    }

    /// Iterates over the ids that may have a partition of a topic in a current or pending transaction.
    pub(crate) fn with_topic(
        &self,
        topic: &TopicName,
    ) -> impl Iterator<Item = (&Arc<str>, &TxnEntry)> {
        let from = self.by_topic.range((topic.clone(), Arc::from(""))..);
        from.take_while(move |(of, _)| of == topic).map(|(_, id)| (id, &*self.entries[id]))
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = (&Arc<str>, &TxnEntry)> {
        self.entries.iter().map(|(id, entry)| (id, &**entry))
    }

    /// Returns the number of ids.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the number of ids that have an open transaction.
    pub(super) fn open_count(&self) -> usize {
        self.entries.len() - self.idle_count()
    }

    fn idle_count(&self) -> usize {
        self.idle[0].len() + self.idle[1].len()
    }

    /// Inserts or replaces an id's metadata. Any pending transition is kept.
    pub(crate) fn put(&mut self, now: Now, id: &Arc<str>, metadata: TransactionMetadata) {
        let before = self.entries.get(id);
        let same = before.filter(|before| before.metadata.start_ms == metadata.start_ms);
        // Only transactions loaded from the log are aged by the wall clock.
        let remaining_ms = metadata.remaining_timeout_ms(if self.loading {
            now.wall_ms
        } else {
            metadata.start_ms
        });
        let before_ms = same.and_then(|before| before.due_ms);
        let due_ms =
            remaining_ms.map(|remaining_ms| before_ms.unwrap_or(now.at.as_ms() + remaining_ms));
        self.unindex(id);
        if let Some(due_ms) = due_ms {
            self.deadlines.insert((due_ms, id.clone()));
        }
        if metadata.state.expires() {
            self.idle[usize::from(metadata.was_replaced)]
                .insert((metadata.last_update_ms, id.clone()));
        }
        match self.entries.get_mut(id) {
            Some(entry) => {
                (entry.metadata, entry.due_ms) = (metadata, due_ms);
                entry.index_topics(id, &mut self.by_topic);
            }
            None => {
                let mut entry = TxnEntry {
                    metadata,
                    pending: None,
                    due_ms,
                    deferred_removals: Vec::new(),
                    topics: Vec::new(),
                };
                entry.index_topics(id, &mut self.by_topic);
                self.entries.insert(id.clone(), Box::new(entry));
                self.id_bytes += id.len() as u64;
            }
        }
    }

    pub(crate) fn remove(&mut self, id: &str) {
        self.unindex(id);
        let Some(entry) = self.entries.remove(id) else { return };
        self.id_bytes -= id.len() as u64;
        for topic in entry.topics {
            self.by_topic.remove(&(topic, Arc::from(id)));
        }
    }

    fn unindex(&mut self, id: &str) {
        let Some((id, entry)) = self.entries.get_key_value(id) else { return };
        if let Some(due_ms) = entry.due_ms {
            self.deadlines.remove(&(due_ms, id.clone()));
        }
        if entry.metadata.state.expires() {
            self.idle[usize::from(entry.metadata.was_replaced)]
                .remove(&(entry.metadata.last_update_ms, id.clone()));
        }
    }

    /// Records that the append of `target` is in flight.
    pub(crate) fn begin_append(
        &mut self,
        id: &Arc<str>,
        target: TransactionMetadata,
        append: AppendId,
    ) {
        let Some(entry) = self.entries.get_mut(id) else {
            return impossible("the transactional id has no entry");
        };
        entry.pending = Some(PendingTransition::Appending { target, append });
        entry.index_topics(id, &mut self.by_topic);
    }

    /// Returns the slot for an id's pending transition, or `None` for an unknown id. An append must
    /// start with [`begin_append`](Self::begin_append).
    pub(crate) fn pending_mut(&mut self, id: &str) -> Option<&mut Option<PendingTransition>> {
        self.entries.get_mut(id).map(|entry| &mut entry.pending)
    }

    /// Records that a partition's marker was written, and returns whether it was the last one. The
    /// sweep indexes do not depend on the partitions, so this bypasses [`put`](Self::put).
    pub(crate) fn marker_written(&mut self, id: &str, partition: &TopicPartition) -> bool {
        let Some(entry) = self.entries.get_mut(id) else {
            impossible("the transactional id has no entry");
            return false;
        };
        let Some(PendingTransition::Markers { owed: outstanding, .. }) = &mut entry.pending else {
            impossible("the transaction waits for no marker");
            return false;
        };
        outstanding.remove(partition);
        entry.metadata.partitions.remove(partition);
        outstanding.is_empty()
    }

    /// Removes partitions from an id's transaction. The sweep indexes do not depend on them.
    pub(crate) fn remove_partitions(&mut self, id: &str, partitions: &[TopicPartition]) {
        let Some(entry) = self.entries.get_mut(id) else {
            return impossible("the transactional id has no entry");
        };
        entry.metadata.partitions.retain(|to| !partitions.contains(to));
    }

    /// Like [`remove_partitions`](Self::remove_partitions), but deferred until the pending transition ends.
    pub(crate) fn defer_removal(&mut self, id: &str, partitions: Vec<TopicPartition>) {
        if let Some(entry) = self.entries.get_mut(id) {
            entry.deferred_removals.extend(partitions);
        }
    }

    /// Applies the removals deferred by [`defer_removal`](Self::defer_removal). Returns whether any
    /// partition was removed.
    pub(crate) fn apply_deferred_removals(&mut self, id: &str) -> bool {
        let Some(entry) = self.entries.get_mut(id) else {
            impossible("the transactional id has no entry");
            return false;
        };
        let removed = core::mem::take(&mut entry.deferred_removals);
        let before = entry.metadata.partitions.len();
        entry.metadata.partitions.retain(|to| !removed.contains(to));
        entry.metadata.partitions.len() < before
    }

    /// Iterates over the timed-out transactions, earliest deadline first.
    pub(crate) fn overdue(&self, at: Timestamp) -> impl Iterator<Item = &Arc<str>> {
        self.deadlines.iter().take_while(move |(due, _)| *due < at.as_ms()).map(|(_, id)| id)
    }

    /// Iterates over the idle ids last updated at or before `bound_ms`, oldest first. It selects those whose
    /// producer has been replaced, or the others.
    pub(crate) fn idle_since(
        &self,
        bound_ms: i64,
        was_replaced: bool,
    ) -> impl Iterator<Item = &Arc<str>> {
        let idle = self.idle[usize::from(was_replaced)].iter();
        idle.take_while(move |(at, _)| *at <= bound_ms).map(|(_, id)| id)
    }

    pub(crate) fn has_deadlines(&self) -> bool {
        !self.loading && !self.deadlines.is_empty()
    }

    pub(crate) fn has_idle(&self) -> bool {
        !self.loading && self.idle_count() > 0
    }

    pub(crate) fn count_outstanding(&self, work: &mut OutstandingWork) {
        let pending = self.entries.values().filter(|entry| entry.pending.is_some());
        work.add("transaction log partitions being loaded", self.loading.into());
        work.add("transaction timeouts", self.deadlines.len());
        work.add("transactional ids with a pending transition", pending.count());
        work.add(
            "stale entries in the index of idle transactional ids",
            self.idle_count().saturating_sub(self.entries.len()),
        );
    }

    pub(super) fn check_invariants(&self) {
        let mut deadlines = 0;
        let mut idle = 0;
        let mut topics = 0;
        for (id, entry) in &self.entries {
            let TxnEntry { metadata, due_ms, .. } = &**entry;
            assert_eq!(
                due_ms.is_some(),
                metadata.remaining_timeout_ms(0).is_some(),
                "deadline of {id}"
            );
            if let Some(due_ms) = *due_ms {
                assert!(self.deadlines.contains(&(due_ms, id.clone())), "{id} never times out");
                deadlines += 1;
            }
            if metadata.state.expires() {
                assert!(
                    self.idle[usize::from(metadata.was_replaced)]
                        .contains(&(metadata.last_update_ms, id.clone())),
                    "{id} never expires"
                );
                idle += 1;
            }
            for partition in entry.partitions() {
                let key = (partition.topic.clone(), id.clone());
                assert!(self.by_topic.contains(&key), "a topic deletion would not find {id}");
            }
            topics += entry.topics.len();
        }
        assert_eq!(self.by_topic.len(), topics, "the index of topics has stale entries");
        assert_eq!(self.deadlines.len(), deadlines, "the index of deadlines has stale entries");
        assert_eq!(self.idle_count(), idle, "the index of idle ids has stale entries");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::txn::TxnState;

    #[test]
    fn topic_search_visits_only_the_transactions_with_that_topic() {
        let mut shard = TxnShard::new(Now::default(), 1, 1);
        let idle = TransactionMetadata::new(7, 60_000, 0);
        for (id, topic) in [("before", "s"), ("ended", "t"), ("open", "t"), ("after", "u")] {
            let mut metadata = TransactionMetadata { state: TxnState::Ongoing, ..idle.clone() };
            metadata.partitions.insert(TopicPartition::new(topic, 0));
            shard.put(Now::default(), &Arc::from(id), metadata);
        }
        shard.put(Now::default(), &Arc::from("ended"), idle);
        assert!(shard.with_topic(&"t".into()).map(|(id, _)| &**id).eq(["open"]));
    }
}
