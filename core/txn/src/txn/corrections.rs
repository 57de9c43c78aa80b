//! What a repair must write, so that no open transaction commits in part or merges with a later one.
//!
//! | the coordinator's last record of the producer | correction |
//! |---|---|
//! | Ongoing, with a partition that has lost offsets | Abort it. |
//! | Ongoing, without a partition in which it is open | Add that partition, and abort it. |
//! | A decision that does not include the partition | Write an ABORT marker there. |
//! | None, or one of an earlier transaction | Write ABORT markers, and delete the transactional id. |
//! | One that lost offsets follow, if a partition has lost offsets too | The same, because a transaction may have lost a whole partition. |
//!
//! The coordinator never decides a two-phase transaction, so that only gets its partitions back.
//! Deleting the id fences the producer, which could otherwise commit the rest of its transaction.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use super::history::{LoggedTxn, TxnHistory};
use super::metadata::{TV2, TransactionMetadata};
use super::records::encode_value;
use super::state::TxnState;
use crate::batch::{BatchBuilder, StoredBatch};
use crate::types::{
    NO_PRODUCER_EPOCH, NO_PRODUCER_ID, Offset, PartitionId, ProducerEpoch, ProducerId,
    TRANSACTION_STATE_TOPIC, TopicPartition,
};

/// The partitions in which a producer has batches without a marker, with the epoch of those batches.
pub type OpenPartitions = ChunkMap<TopicPartition, ProducerEpoch>;

/// The end of the last lost offsets of each partition that has any.
pub type LostEnds<'a> = ChunkMap<&'a TopicPartition, Offset>;

/// A record that a repair appends to a coordinator's log.
#[derive(Clone, Debug)]
pub struct CoordinatorRecord {
    /// The partition of `__transaction_state`.
    pub log: PartitionId,
    /// The line that announces the record in the report.
    pub action: String,
    key: Bytes,
    value: Option<Bytes>,
    time_ms: i64,
}

impl CoordinatorRecord {
    fn new(txn: &LoggedTxn, next: Option<&TransactionMetadata>, action: String) -> Self {
        let value = next.map(|metadata| encode_value(metadata, TV2));
        let time_ms = txn.metadata.last_update_ms;
        Self { log: txn.log, action, key: txn.key.clone(), value, time_ms }
    }

    /// Returns the batch with this record.
    #[must_use]
    pub fn batch(&self, offset: Offset, leader_epoch: i32) -> StoredBatch {
        let mut batch = BatchBuilder::new(self.time_ms);
        batch.push(Some(&self.key), self.value.as_deref(), &[]);
        batch.build().store_at(offset, leader_epoch, None)
    }
}

/// The changes to transactions that a repair makes.
#[derive(Clone, Debug, Default)]
pub struct TxnCorrections {
    /// The records for the coordinators.
    pub records: Vec<CoordinatorRecord>,
    /// The open transactions that no coordinator will end, and that need an ABORT marker.
    pub hanging: ChunkSet<(ProducerId, TopicPartition)>,
    /// The producers whose coordinator will abort their open transaction.
    aborted: ChunkSet<ProducerId>,
}

impl TxnCorrections {
    /// Compares the coordinators' logs with the open transactions of all partitions. Any transaction may be
    /// open in the `unread` partitions, which stay offline.
    #[must_use]
    pub fn new(
        history: &TxnHistory,
        lost: &LostEnds<'_>,
        open: &ChunkMap<ProducerId, OpenPartitions>,
        unread: &ChunkSet<TopicPartition>,
    ) -> Self {
        let mut corrections = Self::default();
        let has_data_loss = lost.keys().any(|it| it.topic.as_str() != TRANSACTION_STATE_TOPIC);
        let none = OpenPartitions::new();
        let producers: ChunkSet<_> = history.latest.keys().chain(open.keys()).copied().collect();
        for id in producers {
            let partitions = open.get(&id).unwrap_or(&none);
            match history.latest.get(&id) {
                None => corrections.abort_in(id, partitions.keys()),
                Some(txn)
                    if is_outdated(&txn.metadata, partitions)
                        || (has_data_loss && may_be_outdated(txn, partitions, unread, lost)) =>
                {
                    let action = format!(
                        "fence producer {id}, whose last transaction the coordinator may have lost"
                    );
                    corrections.records.push(CoordinatorRecord::new(txn, None, action));
                    corrections.abort_in(id, partitions.keys());
                }
                Some(txn) if txn.metadata.state == TxnState::Ongoing => {
                    corrections.correct_ongoing(txn, partitions, lost);
                }
                Some(txn) => {
                    let included = &txn.metadata.partitions;
                    corrections
                        .abort_in(id, partitions.keys().filter(|it| !included.contains(*it)));
                }
            }
        }
        corrections
    }

    /// Returns whether the repair makes a producer's open transaction in a partition abort.
    #[must_use]
    pub fn aborts(&self, producer_id: ProducerId, partition: &TopicPartition) -> bool {
        self.aborted.contains(&producer_id)
            || self.hanging.contains(&(producer_id, partition.clone()))
    }

    fn abort_in<'a>(&mut self, id: ProducerId, all: impl Iterator<Item = &'a TopicPartition>) {
        self.hanging.extend(all.map(|partition| (id, partition.clone())));
    }

    fn correct_ongoing(&mut self, txn: &LoggedTxn, open: &OpenPartitions, lost: &LostEnds<'_>) {
        let id = txn.metadata.producer_id;
        let mut next = txn.metadata.clone();
        for (partition, epoch) in open.iter().filter(|it| !txn.metadata.partitions.contains(it.0)) {
            // A commit must not include the batches of an earlier transaction.
            if *epoch < next.producer_epoch && next.is_two_phase() {
                self.hanging.insert((id, partition.clone()));
            } else {
                next.partitions.insert(partition.clone());
            }
        }
        let was_incomplete = next.partitions.len() > txn.metadata.partitions.len();
        if next.is_two_phase() {
            if was_incomplete {
                let action = format!("restore the partitions of the transaction of producer {id}");
                self.records.push(CoordinatorRecord::new(txn, Some(&next), action));
            }
        } else if was_incomplete || next.partitions.iter().any(|it| lost.contains_key(&it)) {
            // At the last epoch, TV2 would need a new producer id, which only a broker can assign.
            let level = if next.is_exhausted() { 0 } else { next.client_version };
            let no_successor = (NO_PRODUCER_ID, NO_PRODUCER_EPOCH);
            let aborted = next.prepare_fence(no_successor, level, next.last_update_ms);
            let action =
                format!("abort the open transaction of producer {id}, which may have lost records");
            self.records.push(CoordinatorRecord::new(txn, Some(&aborted), action));
            self.aborted.insert(id);
        }
    }
}

/// Returns whether a producer has begun a transaction after the one that a record describes.
fn is_outdated(metadata: &TransactionMetadata, open: &OpenPartitions) -> bool {
    let Some(&epoch) = open.values().max() else { return false };
    if metadata.state == TxnState::Ongoing {
        epoch > metadata.producer_epoch
    } else if metadata.state.is_prepared() {
        // The decision of a version 2 transaction has the next epoch.
        epoch > metadata.producer_epoch - i16::from(metadata.client_version == TV2)
    } else {
        true
    }
}

/// Returns whether a later record may be lost, and this one is not needed to end a transaction.
fn may_be_outdated(
    txn: &LoggedTxn,
    open: &OpenPartitions,
    unread: &ChunkSet<TopicPartition>,
    lost: &LostEnds<'_>,
) -> bool {
    let metadata = &txn.metadata;
    let log = TopicPartition::new(TRANSACTION_STATE_TOPIC, txn.log.partition);
    let may_be_open = !open.is_empty() || metadata.partitions.iter().any(|it| unread.contains(it));
    let awaits_markers = metadata.state.is_prepared() && may_be_open;
    let awaits_owner = metadata.state == TxnState::Ongoing && metadata.is_two_phase();
    lost.get(&&log).is_some_and(|end| *end > txn.offset) && !awaits_markers && !awaits_owner
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::TopicId;

    const PRODUCER: ProducerId = 7;

    fn partition(index: i32) -> TopicPartition {
        TopicPartition::new("orders", index)
    }

    /// Returns a history whose only transaction includes partition 0.
    fn history(state: TxnState, timeout_ms: i32) -> TxnHistory {
        let mut metadata = TransactionMetadata::new(PRODUCER, timeout_ms, 0);
        metadata.producer_epoch = 0;
        metadata.state = state;
        metadata.partitions.insert(partition(0));
        let log = PartitionId { topic_id: TopicId(9), partition: 0 };
        let mut history = TxnHistory::default();
        let key = Bytes::from_static(b"id");
        history.latest.insert(PRODUCER, LoggedTxn { log, offset: 0, key, metadata });
        history
    }

    #[test]
    fn a_prepared_commit_is_kept_for_a_partition_that_stays_offline() {
        let history = history(TxnState::PrepareCommit, 60_000);
        let coordinator = TopicPartition::new(TRANSACTION_STATE_TOPIC, 0);
        let other = partition(1);
        let lost = LostEnds::from_iter([(&coordinator, 5), (&other, 5)]);
        let records = |unread: ChunkSet<_>| {
            TxnCorrections::new(&history, &lost, &ChunkMap::new(), &unread).records.len()
        };
        assert_eq!(records(ChunkSet::new()), 1);
        assert_eq!(records(ChunkSet::from_iter([partition(0)])), 0);
    }

    #[test]
    fn a_two_phase_transaction_gets_its_partitions_back_and_stays_open() {
        let history = history(TxnState::Ongoing, i32::MAX);
        let partitions = OpenPartitions::from_iter([(partition(0), 0), (partition(1), 0)]);
        let open = ChunkMap::from_iter([(PRODUCER, partitions)]);
        let corrections = TxnCorrections::new(&history, &LostEnds::new(), &open, &ChunkSet::new());
        let [record] = &corrections.records[..] else { panic!("{corrections:?}") };
        let next = super::super::records::decode_value(record.value.as_ref().unwrap()).unwrap();
        assert_eq!(next.state, TxnState::Ongoing);
        assert!(next.partitions.contains(&partition(1)));
        assert!(!corrections.aborts(PRODUCER, &partition(1)));
    }
}
