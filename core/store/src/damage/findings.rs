//! The results of `verdict check` and `verdict repair`, for data directories and buckets alike.

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use verdict_collections::ChunkSet;

use super::Damage;
use crate::txn::corrections::LostEnds;
use crate::txn::history::TxnHistory;
use crate::types::{Offset, ProducerId, TRANSACTION_STATE_TOPIC, TopicPartition};

/// The progress of a check, a repair, a backup or a restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The bytes processed so far.
    pub done_bytes: u64,
    /// The bytes to process in total, as far as they are known.
    pub total_bytes: u64,
}

/// The result of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CheckReport {
    /// Everything that is corrupt or missing.
    pub damage: Vec<Damage>,
    /// The number of partitions that were verified.
    pub partitions: u64,
    /// The bytes of record batches that were verified.
    pub verified_bytes: u64,
    /// The format of a bucket whose metadata is readable.
    pub bucket_format: Option<i16>,
    /// How to save damaged data that a running broker may still have in memory.
    pub rescue_advice: Option<String>,
}

/// What a repair does, and what remains lost afterwards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RepairReport {
    /// The damage that was found.
    pub damage: Vec<Damage>,
    /// The changes, each as an imperative sentence such as "rewrite orders-0/…".
    pub actions: Vec<String>,
    /// The offsets that become a gap in their partition.
    pub lost: Vec<LostRecords>,
    /// The transactions that may have had records or their marker at those offsets.
    pub transactions: Vec<AffectedTransaction>,
    /// The damage that only a backup can repair.
    pub unrepairable: Vec<Damage>,
}

impl RepairReport {
    /// Returns where the losses of each partition end.
    #[doc(hidden)]
    #[must_use]
    pub fn lost_ends(&self) -> LostEnds<'_> {
        let mut ends = LostEnds::new();
        for LostRecords { partition, offsets, .. } in &self.lost {
            let end = ends.entry(partition).or_default();
            *end = offsets.end.max(*end);
        }
        ends
    }

    /// Lists the producers that may have had a transaction entirely within lost offsets, of which neither a
    /// partition nor the coordinator's log has a trace. They are listed under `__transaction_state` if that
    /// has lost offsets, and otherwise under the first partition whose end is unknown. `with_marker` has the
    /// producers that have ended a transaction.
    #[doc(hidden)]
    pub fn add_unrecorded_transactions(
        &mut self,
        history: &TxnHistory,
        with_marker: &ChunkSet<ProducerId>,
    ) {
        let (coordinators, others): (Vec<_>, Vec<_>) =
            self.lost.iter().partition(|it| it.partition.topic.as_str() == TRANSACTION_STATE_TOPIC);
        // Compaction removes a commit from the coordinator's log as well as damage does.
        let unknown_end = others.iter().find(|it| !it.is_certain);
        let Some(lost) = coordinators.first().filter(|_| !others.is_empty()).or(unknown_end) else {
            return;
        };
        let listed = self.transactions.iter().filter(|it| it.partition == lost.partition);
        let listed: ChunkSet<_> = listed.map(|it| it.producer_id).collect();
        for &producer_id in with_marker.difference(&listed).filter(|id| !history.is_complete(**id))
        {
            self.transactions.push(AffectedTransaction {
                partition: lost.partition.clone(),
                producer_id,
                offsets: lost.offsets.clone(),
                is_visible: true,
            });
        }
    }
}

/// Offsets whose records are lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostRecords {
    /// The partition.
    pub partition: TopicPartition,
    /// The offsets. They are never assigned again.
    pub offsets: Range<Offset>,
    /// Whether the offsets are known to have been assigned. If not, they are skipped as a
    /// precaution.
    pub is_certain: bool,
}

/// A transaction that may be incomplete after a repair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AffectedTransaction {
    /// The partition in which it may have lost batches, or one of `__transaction_state` if that is unknown.
    pub partition: TopicPartition,
    /// Its producer id.
    pub producer_id: ProducerId,
    /// The offsets from its first known batch to its marker, or to the end of the log.
    pub offsets: Range<Offset>,
    /// Whether `read_committed` consumers see its remaining records.
    pub is_visible: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn producer_without_a_complete_history_is_listed_if_the_end_of_a_partition_is_unknown() {
        let listed = |is_certain| {
            let partition = TopicPartition::new("t", 0);
            let lost = alloc::vec![LostRecords { partition, offsets: 7..9, is_certain }];
            let mut report = RepairReport { lost, ..RepairReport::default() };
            report.add_unrecorded_transactions(&TxnHistory::default(), &ChunkSet::from_iter([5]));
            Vec::from_iter(report.transactions.iter().map(|it| it.producer_id))
        };
        assert_eq!([listed(false), listed(true)], [alloc::vec![5], Vec::new()]);
    }
}
