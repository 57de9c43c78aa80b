//! Checks that a shadow node recognizes the retries of the last batches in its log.
//!
//! Wrong producer state harms a client only if a retry happens to follow a recovery. A shadow node is
//! discarded, so it can be sent every retry that a producer could still send.

use bytes::{Bytes, BytesMut};
use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::batch::{ValidationLimits, validate};
use verdict_core::config::BrokerConfig;
use verdict_core::wire::{Request, Response};

use crate::env::Env;
use crate::env::settings::has_lasting_damage;
use crate::history::{BatchKind, Event, ObservedBatch, PartitionNumber};
use crate::requests::{base_offset, produce};
use crate::workloads::client::error_codes::{
    NONE, OUT_OF_ORDER_SEQUENCE_NUMBER, UNKNOWN_PRODUCER_ID,
};
use crate::workloads::code_of;

pub(super) const PRODUCE_VERSION: i16 = 12;
/// The number of batches that a producer may have in flight.
const IN_FLIGHT_MAX: usize = 5;
/// A batch begins with its base offset, and then the length of the rest.
const LENGTH_AT: usize = 8;
const LENGTH_END: usize = 12;

/// The time at which each record's producer may expire, counted from the start of a shadow node.
#[derive(Debug, Default)]
pub(crate) struct RetryDeadlines(ChunkMap<u64, u64>);

impl RetryDeadlines {
    pub(super) fn new(env: &Env, config: &BrokerConfig) -> Self {
        let mut deadlines = ChunkMap::new();
        if has_lasting_damage(&env.history) {
            return Self::default();
        }
        let expiration_us = config.producer_id_expiration_ms as u64 * 1_000;
        for entry in &env.history.entries {
            match entry.event {
                Event::ClockJumped => return Self::default(),
                Event::Sent { app, .. } => {
                    let remaining_us = (entry.at_us + expiration_us).saturating_sub(env.now_us);
                    deadlines.entry(app).or_insert(remaining_us);
                }
                _ => {}
            }
        }
        Self(deadlines)
    }

    pub(super) fn allows(&self, batch: &ObservedBatch, now_us: u64) -> bool {
        batch.apps.first().and_then(|app| self.0.get(app)).is_some_and(|at_us| now_us < *at_us)
    }
}

/// The encoded batches that a shadow node has served from one partition, by base offset.
#[derive(Debug, Default)]
pub(super) struct ServedBatches(ChunkMap<i64, Bytes>);

impl ServedBatches {
    pub(super) fn add(&mut self, response: &Response) {
        let Response::Fetch(fetched) = response else { return };
        for parts in fetched.records.iter().flatten() {
            let mut rest = Bytes::from(parts.concat());
            while let Some(length) = rest.get(LENGTH_AT..LENGTH_END) {
                let length =
                    u32::from_be_bytes(length.try_into().expect("the range has four bytes"));
                let batch = rest.split_to((LENGTH_END + length as usize).min(rest.len()));
                let base = batch.first_chunk().expect("the batch has a base offset");
                self.0.insert(i64::from_be_bytes(*base), batch);
            }
        }
    }

    /// Returns the request with which a producer would send a served batch again.
    pub(super) fn retry(&self, part: PartitionNumber, batch: &ObservedBatch) -> Request {
        let mut bytes = BytesMut::from(&self.0[&batch.base][..]);
        bytes[..LENGTH_AT].fill(0);
        let records = validate(Some(bytes.freeze()), PRODUCE_VERSION, &ValidationLimits::default());
        // The leader does not ask the coordinator about a transaction that is open in its log.
        let id = (batch.kind == BatchKind::Transactional).then_some("shadow");
        produce(id, part, records, 1_000)
    }
}

/// Returns the batches at the end of a log that their producers may still be retrying.
pub(super) fn retriable(log: &[ObservedBatch], log_end: i64) -> Vec<&ObservedBatch> {
    let mut counts = ChunkMap::<(i64, i16), usize>::new();
    let mut seen = ChunkSet::new();
    let mut ended = ChunkSet::new();
    let mut retriable = Vec::new();
    let mut next = log_end;
    for batch in log.iter().rev() {
        // Compaction may have removed a later batch or a marker of any producer.
        if batch.last + 1 != next {
            break;
        }
        next = batch.base;
        let is_first_seen = seen.insert(batch.pid);
        let is_marker = matches!(batch.kind, BatchKind::AbortMarker | BatchKind::CommitMarker);
        if is_marker || !(is_first_seen || counts.contains_key(&(batch.pid, batch.epoch))) {
            ended.insert(batch.pid);
        }
        if batch.pid < 0 || ended.contains(&batch.pid) {
            continue;
        }
        let count = counts.entry((batch.pid, batch.epoch)).or_default();
        *count += 1;
        if *count <= IN_FLIGHT_MAX && batch.deltas.is_empty() {
            retriable.push(batch);
        }
    }
    retriable
}

/// Describes what is wrong with the response to a retry. Other errors are allowed, because the shadow
/// node's coordinator may have ended the transaction in the meantime.
pub(super) fn find_error(batch: &ObservedBatch, response: &Response) -> Option<String> {
    let outcome = match (code_of(response), base_offset(response)) {
        (NONE, Some(offset)) if offset != batch.base => {
            format!("is stored again at offset {offset}")
        }
        (code @ (OUT_OF_ORDER_SEQUENCE_NUMBER | UNKNOWN_PRODUCER_ID), _) => {
            format!("gets {}", verdict_core::wire::code_name(code))
        }
        _ => return None,
    };
    let ObservedBatch { base, pid, sequence, .. } = batch;
    Some(format!(
        "the retry of the batch at offset {base} (producer {pid}, sequence {sequence}) {outcome}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the offsets of the retriable batches in a log of producer ids, epochs and kinds.
    fn offsets(log: &[(i64, i16, BatchKind)], log_end: i64) -> Vec<i64> {
        let batch = |(offset, &(pid, epoch, kind))| ObservedBatch {
            base: offset,
            last: offset,
            leader_epoch: 0,
            pid,
            epoch,
            sequence: 0,
            kind,
            coordinator_epoch: 0,
            apps: Vec::new(),
            deltas: Vec::new(),
        };
        let log: Vec<_> = (0..).zip(log).map(batch).collect();
        retriable(&log, log_end).iter().map(|it| it.base).collect()
    }

    const DATA: BatchKind = BatchKind::Transactional;

    #[test]
    fn only_the_last_five_batches_of_a_producer_are_retried() {
        assert_eq!(offsets(&[(1, 0, DATA); 7], 7), [6, 5, 4, 3, 2]);
    }

    #[test]
    fn batch_before_a_marker_or_a_new_epoch_is_not_retried() {
        let marker = (1, 0, BatchKind::CommitMarker);
        let log = [(1, 0, DATA), (2, 0, DATA), (3, 0, DATA), marker, (1, 0, DATA), (2, 1, DATA)];
        assert_eq!(offsets(&log, 6), [5, 4, 2]);
    }

    #[test]
    fn batch_before_removed_offsets_is_not_retried() {
        assert_eq!(offsets(&[(1, 0, DATA)], 2), [0; 0]);
    }
}
