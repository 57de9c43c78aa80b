//! The state derived from flushed batches, saved so that they need not be read again: producers,
//! aborted transactions and leader epochs.

use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};

use crate::batch::{StoredBatch, parse_marker};
use crate::codec::{RecordDecodeError, RecordReader, put_compact_length};
use crate::partition::{
    AbortedTxn, BatchSummary, IdleProducers, LogConfig, Partition, RecoveredLog,
};
use crate::types::{Offset, PartitionId, TopicPartition};

fn summary(batch: &StoredBatch) -> BatchSummary {
    BatchSummary { header: *batch.header(), marker: parse_marker(batch) }
}

/// The state of a log as of some offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogStateSnapshot {
    /// The producer state in Apache Kafka's snapshot format; empty if there were no producers.
    pub(crate) producers: Bytes,
    /// The aborted transactions, ordered by marker offset.
    pub(crate) aborted: Vec<AbortedTxn>,
    /// The leader epochs with their start offsets.
    pub(crate) leader_epochs: Vec<(i32, Offset)>,
}

/// Decides which producers a new state leaves out.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProducerExpiry {
    pub(super) now_ms: i64,
    pub(super) expiration_ms: i64,
    pub(super) has_protections: bool,
}

impl ProducerExpiry {
    /// For a tool. The next leader expires the producers by its own clock.
    pub(crate) const NEVER: Self =
        Self { now_ms: 0, expiration_ms: i64::MAX, has_protections: false };
}

impl LogStateSnapshot {
    /// Returns the state after applying `batches`, which start at `from`.
    pub(crate) fn after(
        &self,
        id: PartitionId,
        log_start: Offset,
        from: Offset,
        batches: &[StoredBatch],
        expiry: ProducerExpiry,
    ) -> Self {
        if batches.is_empty() {
            return self.clone();
        }
        let writers = batches.iter().map(|batch| batch.header().producer_id).collect();
        let expired_ms = expiry.now_ms.saturating_sub(expiry.expiration_ms);
        let (idle, active) = IdleProducers::split(&self.producers, &writers, expired_ms).unzip();
        let active = Self {
            producers: active.unwrap_or_else(|| self.producers.clone()),
            // The last one shows the partition which aborted transactions are new.
            aborted: self.aborted.last().copied().into_iter().collect(),
            leader_epochs: self.leader_epochs.clone(),
        };
        let mut partition = active.at(id, log_start, from, batches, expiry);
        let mut aborted = self.aborted.clone();
        aborted.retain(|one| one.last_offset >= log_start);
        aborted.extend(partition.drain_new_aborted());
        let leader_epochs = partition.leader_epochs().to_vec();
        let mut producers = partition.snapshot();
        if let Some(idle) = idle {
            producers = idle.merge(&producers);
        }
        Self { producers, aborted, leader_epochs }
    }

    /// Rebuilds the partition as its leader would have it if the log ended at `end`.
    pub(crate) fn partition(
        &self,
        id: PartitionId,
        log_start: Offset,
        end: Offset,
        expiry: ProducerExpiry,
    ) -> Partition {
        self.at(id, log_start, end, &[], expiry)
    }

    fn at(
        &self,
        id: PartitionId,
        log_start: Offset,
        from: Offset,
        batches: &[StoredBatch],
        expiry: ProducerExpiry,
    ) -> Partition {
        let log = RecoveredLog {
            id,
            topic: TopicPartition::new("", id.partition),
            log_start,
            log_end: batches.last().map_or(from, |last| last.last_offset() + 1),
            snapshot: (!self.producers.is_empty()).then(|| (from, self.producers.clone())),
            tail: batches.iter().map(summary).collect(),
            aborted: self.aborted.clone(),
            leader_epochs: self.leader_epochs.clone(),
        };
        let ProducerExpiry { now_ms, expiration_ms, has_protections } = expiry;
        let config = LogConfig { producer_id_expiration_ms: expiration_ms, ..LogConfig::default() };
        let epoch = batches.last().map(|last| last.header().partition_leader_epoch);
        let epoch = epoch.or(self.leader_epochs.last().map(|(epoch, _)| *epoch)).unwrap_or(0);
        let mut partition = Partition::recover(id, log.topic.clone(), config, epoch, &log, now_ms);
        // A producer with old timestamps must not expire in the snapshot earlier than on its leader.
        if has_protections {
            partition.enable_protections(now_ms, &log.tail);
        }
        partition
    }

    /// Returns the approximate encoded size, in bytes.
    pub(crate) const fn bytes(&self) -> u64 {
        (self.producers.len() + 32 * self.aborted.len() + 12 * self.leader_epochs.len()) as u64
    }

    pub(crate) fn encode(&self) -> Bytes {
        self.encode_parts().concat().into()
    }

    /// Encodes the state without copying its producers.
    pub(crate) fn encode_parts(&self) -> Vec<Bytes> {
        let mut length = BytesMut::new();
        put_compact_length(&mut length, self.producers.len());
        let mut out = BytesMut::new();
        put_compact_length(&mut out, self.aborted.len());
        for one in &self.aborted {
            out.put_i64(one.producer_id);
            out.put_i64(one.first_offset);
            out.put_i64(one.last_offset);
            out.put_i64(one.last_stable_offset);
        }
        put_compact_length(&mut out, self.leader_epochs.len());
        for (epoch, first) in &self.leader_epochs {
            out.put_i32(*epoch);
            out.put_i64(*first);
        }
        alloc::vec![length.freeze(), self.producers.clone(), out.freeze()]
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, RecordDecodeError> {
        let mut reader = RecordReader::new(bytes);
        let length = reader.uvarint()?.checked_sub(1).ok_or(RecordDecodeError::UnexpectedNull)?;
        let producers = Bytes::copy_from_slice(reader.take(length as usize)?);
        let aborted = reader.compact_array(|reader| {
            Ok(AbortedTxn {
                producer_id: reader.i64()?,
                first_offset: reader.i64()?,
                last_offset: reader.i64()?,
                last_stable_offset: reader.i64()?,
            })
        })?;
        let leader_epochs = reader.compact_array(|reader| Ok((reader.i32()?, reader.i64()?)))?;
        Ok(Self { producers, aborted, leader_epochs })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchBuilder, control_batch};
    use crate::types::{TopicId, TxnDecision, TxnMarker};

    const ID: PartitionId = PartitionId { topic_id: TopicId(1), partition: 0 };

    /// Returns the batches of one producer: an aborted transaction, a committed one and an open
    /// one.
    fn batches() -> Vec<StoredBatch> {
        let data = |sequence| {
            let mut batch = BatchBuilder::new(5).producer(7, 1, sequence).transactional();
            batch.push(None, Some(b"x"), &[]);
            batch.build()
        };
        let marker = |decision| {
            let marker = TxnMarker {
                producer_id: 7,
                producer_epoch: 1,
                decision,
                coordinator_epoch: 2,
                transaction_version: 1,
            };
            control_batch(&marker, 6)
        };
        let all =
            [data(0), marker(TxnDecision::Abort), data(1), marker(TxnDecision::Commit), data(2)];
        all.into_iter().zip(0..).map(|(batch, at)| batch.store_at(at, 3, None)).collect()
    }

    fn expiry(now_ms: i64, expiration_ms: i64) -> ProducerExpiry {
        ProducerExpiry { now_ms, expiration_ms, has_protections: true }
    }

    #[test]
    fn only_the_protections_keep_a_producer_with_old_timestamps() {
        for has_protections in [false, true] {
            let expiry = ProducerExpiry { has_protections, ..expiry(1_000, 100) };
            let mut batch = BatchBuilder::new(5).producer(7, 1, 0);
            batch.push(None, Some(b"x"), &[]);
            let state = LogStateSnapshot::default().after(
                ID,
                0,
                0,
                &[batch.build().store_at(0, 3, None)],
                expiry,
            );
            assert_eq!(
                state.partition(ID, 0, 1, expiry).producer_count(),
                usize::from(has_protections)
            );
        }
    }

    /// Returns what `after` must return for the producers, by decoding all of them.
    fn decoded_after(state: &LogStateSnapshot, batches: &[StoredBatch], now_ms: i64) -> Bytes {
        state.at(ID, 0, batches[0].header().base_offset, batches, expiry(now_ms, 40)).snapshot()
    }

    #[test]
    fn copied_idle_producers_equal_decoded_ones() {
        let mut random = 1_i64;
        let mut below = |bound: i64| {
            random = random * 48_271 % 2_147_483_647;
            random % bound
        };
        let mut state = LogStateSnapshot::default();
        for now_ms in 0..3_000 {
            let mut next = |offset| {
                let producer_id = below(30);
                let kind = below(8);
                let mut data = BatchBuilder::new(now_ms - below(30)).producer(producer_id, 1, 0);
                data.push(None, Some(b"x"), &[]);
                let marker = TxnMarker {
                    producer_id,
                    producer_epoch: 1,
                    decision: TxnDecision::Abort,
                    coordinator_epoch: 2,
                    transaction_version: 1,
                };
                let batch = match kind {
                    0 => data.transactional().build(),
                    1 | 2 => control_batch(&marker, now_ms),
                    _ => data.build(),
                };
                batch.store_at(offset, 3, None)
            };
            let batches = [next(2 * now_ms), next(2 * now_ms + 1)];
            let expected = decoded_after(&state, &batches, now_ms);
            state = state.after(ID, 0, 2 * now_ms, &batches, expiry(now_ms, 40));
            assert_eq!(state.producers, expected, "at {now_ms} ms");
        }
    }

    #[test]
    fn log_state_is_independent_of_intermediate_snapshots() {
        let batches = batches();
        let after = |state: &LogStateSnapshot, from: usize, to: usize| {
            let from_offset = i64::try_from(from).unwrap();
            state.after(ID, 0, from_offset, &batches[from..to], expiry(100, 1_000))
        };
        let whole = after(&LogStateSnapshot::default(), 0, batches.len());
        assert_eq!(whole.aborted.len(), 1);
        assert_eq!(whole.leader_epochs, [(3, 0)]);
        assert_eq!(LogStateSnapshot::decode(&whole.encode()), Ok(whole.clone()));
        for cut in 1..batches.len() {
            let first = after(&LogStateSnapshot::default(), 0, cut);
            let first = LogStateSnapshot::decode(&first.encode()).unwrap();
            assert_eq!(after(&first, cut, batches.len()), whole, "snapshot after {cut} batches");
        }
    }
}
