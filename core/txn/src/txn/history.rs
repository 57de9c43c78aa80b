//! What the logs of `__transaction_state` show about the transactions of a partition that has lost
//! offsets. A repair compares the logged decisions with the markers that remain.

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use super::metadata::{TV2, TransactionMetadata};
use super::records::decode_value;
use super::state::TxnState;
use crate::batch::{BatchHeader, RecordSource, records};
use crate::types::{Offset, PartitionId, ProducerEpoch, ProducerId, TopicPartition, TxnDecision};

type ProducerKey = (ProducerId, ProducerEpoch);

/// What has become of a transaction that was open when the lost offsets began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OpenTxnOutcome {
    /// It may have been aborted.
    Unknown,
    /// It has committed, and needs a new marker.
    Committed,
    /// It was not aborted, and a marker that remains or is yet to come will end it.
    Continues,
}

/// The number of transactions whose markers have the same producer id and epoch.
#[derive(Clone, Copy, Debug, Default)]
struct DecisionCounts {
    commits: u64,
    aborts: u64,
}

/// The markers that remain in a partition.
#[derive(Clone, Debug, Default)]
pub struct RemainingMarkers {
    by_offset: ChunkMap<(ProducerId, Offset), (ProducerEpoch, TxnDecision)>,
    counts: ChunkMap<ProducerKey, DecisionCounts>,
    /// The producers that have a batch after their last marker.
    open: ChunkSet<ProducerId>,
}

impl RemainingMarkers {
    /// Adds the next batch of the partition, with its decision if it is a marker.
    pub fn add(&mut self, header: &BatchHeader, decision: Option<TxnDecision>) {
        if !header.is_transactional() {
            return;
        }
        let BatchHeader { producer_id, producer_epoch, base_offset, .. } = *header;
        let Some(decision) = decision else {
            self.open.insert(producer_id);
            return;
        };
        self.by_offset.insert((producer_id, base_offset), (producer_epoch, decision));
        let has_batches = self.open.remove(&producer_id);
        let counts = self.counts.entry((producer_id, producer_epoch)).or_default();
        match decision {
            TxnDecision::Commit => counts.commits += 1,
            // A marker that was sent twice must not make up for a lost one.
            TxnDecision::Abort => counts.aborts += u64::from(has_batches),
        }
    }

    /// Returns the offset, the epoch and the decision of a producer's first marker from an offset on.
    pub(super) fn next(
        &self,
        id: ProducerId,
        from: Offset,
    ) -> Option<(Offset, ProducerEpoch, TxnDecision)> {
        let (&(_, offset), &(epoch, decision)) =
            self.by_offset.range((id, from)..=(id, Offset::MAX)).next()?;
        Some((offset, epoch, decision))
    }

    fn counts(&self, producer: ProducerKey) -> DecisionCounts {
        self.counts.get(&producer).copied().unwrap_or_default()
    }
}

/// The last record of a transactional id.
#[derive(Clone, Debug)]
pub(super) struct LoggedTxn {
    pub(super) log: PartitionId,
    /// The base offset of its batch.
    pub(super) offset: Offset,
    pub(super) key: Bytes,
    pub(super) metadata: TransactionMetadata,
}

/// The transactions in the coordinators' logs.
#[derive(Clone, Debug, Default)]
pub struct TxnHistory {
    /// The decisions that ended an epoch (KIP-890), by the epoch of the transaction's batches.
    bumped: ChunkMap<ProducerKey, TxnDecision>,
    /// The decisions that include each partition, without the aborts in `bumped`.
    decided: ChunkMap<TopicPartition, ChunkMap<ProducerKey, DecisionCounts>>,
    /// The last record of each transactional id, and (next field) its producer by record key.
    pub(super) latest: ChunkMap<ProducerId, LoggedTxn>,
    producers_by_key: ChunkMap<Bytes, ProducerId>,
    /// The epochs of which no record is missing, and (next field) those so far in the current log.
    complete: ChunkSet<ProducerKey>,
    complete_so_far: ChunkSet<ProducerKey>,
    next_offset: Offset,
}

impl TxnHistory {
    /// Adds the next batch of the current log.
    pub fn add(&mut self, log: PartitionId, batch: &impl RecordSource) {
        let (header, _) = batch.header_and_payload();
        if header.base_offset != self.next_offset {
            self.add_gap();
        }
        self.next_offset = header.last_offset() + 1;
        for record in records(batch) {
            let Ok(record) = record else {
                self.add_gap();
                continue;
            };
            let key = record.key.unwrap_or_default();
            let Ok(metadata) = record.value.as_ref().map(decode_value).transpose() else {
                self.add_gap();
                continue;
            };
            if let Some(previous) = self.producers_by_key.remove(&key) {
                self.latest.remove(&previous);
            }
            if let Some(metadata) = metadata {
                self.add_decision(&metadata);
                let key = Bytes::copy_from_slice(&key);
                self.producers_by_key.insert(key.clone(), metadata.producer_id);
                let offset = header.base_offset;
                self.latest.insert(metadata.producer_id, LoggedTxn { log, offset, key, metadata });
            }
        }
        // Compaction or an earlier repair has removed records.
        if i64::from(header.record_count) != self.next_offset - header.base_offset {
            self.add_gap();
        }
    }

    /// Adds an old copy of a batch, which compaction may have removed from its log. Only a decision that
    /// ended an epoch is taken from it, because that holds whatever was logged before or after.
    pub fn add_old_copy(&mut self, batch: &impl RecordSource) {
        let values = records(batch).filter_map(|record| record.ok()?.value);
        for metadata in values.filter_map(|value| decode_value(&value).ok()) {
            self.add_bumping_decision(&metadata);
        }
    }

    /// Notes that the current log may lack records at this point.
    pub fn add_gap(&mut self) {
        self.complete_so_far = ChunkSet::new();
    }

    /// Ends the current log.
    pub fn end_log(&mut self) {
        self.complete.extend(core::mem::take(&mut self.complete_so_far));
        self.next_offset = 0;
    }

    fn add_decision(&mut self, metadata: &TransactionMetadata) {
        let TransactionMetadata { producer_id, producer_epoch, state, .. } = *metadata;
        let producer = (producer_id, producer_epoch);
        let is_bumping = metadata.client_version == TV2;
        if state == TxnState::Empty || (state == TxnState::Ongoing && is_bumping) {
            self.complete_so_far.insert(producer);
        }
        self.add_bumping_decision(metadata);
        let Some(decision) = decision_of(state).filter(|_| state.is_prepared()) else { return };
        for partition in metadata.partitions.iter().cloned() {
            let counts = self.decided.entry(partition).or_default().entry(producer).or_default();
            match decision {
                TxnDecision::Commit => counts.commits += 1,
                TxnDecision::Abort => counts.aborts += u64::from(!is_bumping),
            }
        }
    }

    fn add_bumping_decision(&mut self, metadata: &TransactionMetadata) {
        if metadata.client_version == TV2
            && let Some(decision) = decision_of(metadata.state)
        {
            let producer = (metadata.producer_id, metadata.producer_epoch.saturating_sub(1));
            self.bumped.insert(producer, decision);
        }
    }

    fn counts(&self, partition: &TopicPartition, producer: ProducerKey) -> DecisionCounts {
        self.decided.get(partition).and_then(|it| it.get(&producer)).copied().unwrap_or_default()
    }

    /// Returns whether the logs have every record of a producer.
    #[must_use]
    pub fn is_complete(&self, producer_id: ProducerId) -> bool {
        self.complete.contains(&(producer_id, 0))
    }

    /// Returns false if the logs rule out that a producer has committed its batches of this epoch.
    pub(super) fn may_have_committed(
        &self,
        partition: &TopicPartition,
        producer: ProducerKey,
    ) -> bool {
        match self.bumped.get(&producer) {
            Some(decision) => *decision == TxnDecision::Commit,
            None => {
                !self.complete.contains(&producer) || self.counts(partition, producer).commits > 0
            }
        }
    }

    /// Returns the outcome of a producer's batches that have no marker before the lost offsets, which
    /// end at `lost_end`.
    #[must_use]
    pub(super) fn outcome(
        &self,
        partition: &TopicPartition,
        markers: &RemainingMarkers,
        producer: ProducerKey,
        lost_end: Offset,
    ) -> OpenTxnOutcome {
        let (id, epoch) = producer;
        let bumped = self.bumped.get(&producer).copied();
        if bumped == Some(TxnDecision::Abort)
            || (bumped.is_none() && !self.complete.contains(&producer))
        {
            return OpenTxnOutcome::Unknown;
        }
        // The markers of a transaction that the coordinator aborts have the next epoch.
        let next_epoch = epoch.saturating_add(1);
        let mut has_aborts = false;
        for key in [producer, (id, next_epoch)] {
            let aborts = self.counts(partition, key).aborts;
            if aborts > markers.counts(key).aborts {
                return OpenTxnOutcome::Unknown;
            }
            has_aborts |= aborts > 0;
        }
        let own_epoch = if bumped.is_some() { next_epoch } else { epoch };
        let ongoing =
            self.latest.get(&id).map(|it| &it.metadata).filter(|it| it.state == TxnState::Ongoing);
        let is_ongoing = ongoing
            .is_some_and(|it| it.producer_epoch == epoch && it.partitions.contains(partition));
        let has_commit = bumped.is_some() || self.counts(partition, producer).commits > 0;
        match markers.next(id, lost_end) {
            Some((_, it, TxnDecision::Commit)) if it == own_epoch => OpenTxnOutcome::Continues,
            // That marker may end this transaction or a later one.
            Some((.., TxnDecision::Abort)) if has_aborts => OpenTxnOutcome::Unknown,
            None if is_ongoing => OpenTxnOutcome::Continues,
            _ if has_commit => OpenTxnOutcome::Committed,
            _ => OpenTxnOutcome::Unknown,
        }
    }

    /// Returns the producers with a committed transaction whose marker the partition lacks, or with an
    /// open two-phase one of which it has no batch. All batches of that transaction may be lost there.
    ///
    /// Compaction soon removes old commits from the coordinator's log. The result therefore includes
    /// every producer with an incomplete history that has a marker, or is among `with_marker_in_state`.
    #[must_use]
    pub fn producers_without_trace(
        &self,
        partition: &TopicPartition,
        markers: &RemainingMarkers,
        with_marker_in_state: impl Iterator<Item = ProducerId>,
    ) -> ChunkSet<ProducerId> {
        let known = markers.counts.keys().map(|(id, _)| *id).chain(with_marker_in_state);
        let mut producers: ChunkSet<_> = known.filter(|id| !self.is_complete(*id)).collect();
        for (producer, logged) in self.decided.get(partition).into_iter().flatten() {
            if logged.commits > markers.counts(*producer).commits {
                producers.insert(producer.0);
            }
        }
        for (id, LoggedTxn { metadata, .. }) in &self.latest {
            let is_included = metadata.state == TxnState::Ongoing
                && metadata.is_two_phase()
                && metadata.partitions.contains(partition);
            if is_included && !markers.open.contains(id) {
                producers.insert(*id);
            }
        }
        producers
    }
}

const fn decision_of(state: TxnState) -> Option<TxnDecision> {
    match state {
        TxnState::PrepareCommit | TxnState::CompleteCommit => Some(TxnDecision::Commit),
        TxnState::PrepareAbort | TxnState::CompleteAbort => Some(TxnDecision::Abort),
        TxnState::Ongoing | TxnState::Empty | TxnState::Dead | TxnState::PrepareEpochFence => None,
    }
}
