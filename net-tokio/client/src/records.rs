//! Decodes fetched batches, and determines for each record how its transaction ended.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use verdict_core::batch::{self, CheckedBatch, Record};
use verdict_core::types::{Offset, TxnDecision};

use crate::ClientError;
use crate::consumer::{FetchedPartition, IsolationLevel};

/// What an entry of a log is to a `read_committed` consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordStatus {
    /// A record of a committed transaction, or one that was written without a transaction.
    Committed,
    /// A record of an aborted transaction.
    Aborted,
    /// A record of a transaction whose marker has not been read.
    Pending,
    /// The marker that ends a transaction.
    Marker(TxnDecision),
}

impl RecordStatus {
    /// Returns the name that the command line and the console show.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Committed => "committed",
            Self::Aborted => "aborted",
            Self::Pending => "pending",
            Self::Marker(TxnDecision::Commit) => "commit-marker",
            Self::Marker(TxnDecision::Abort) => "abort-marker",
        }
    }
}

/// A record or a marker in a log.
#[derive(Clone, Debug)]
pub struct LogEntry {
    /// The offset.
    pub offset: Offset,
    /// The id of the producer, or -1 if it was not idempotent.
    pub producer_id: i64,
    /// The outcome of the transaction.
    pub status: RecordStatus,
    /// The contents. A marker has no key and no value.
    pub record: Record,
}

impl FetchedPartition {
    /// Calls `each` with the entries from offset `from` on, until it breaks. The entry for which it
    /// breaks counts as not read. Returns the offset at which to continue.
    ///
    /// # Errors
    /// Fails if a batch is corrupt.
    pub fn read_entries(
        &self,
        from: Offset,
        isolation: IsolationLevel,
        mut each: impl FnMut(LogEntry) -> ControlFlow<()>,
    ) -> Result<Offset, ClientError> {
        let corrupt = |error: batch::BatchError| {
            ClientError::Protocol(format!(
                "{} has an unreadable batch after offset {from}: {error}",
                self.topic
            ))
        };
        let batches: Vec<CheckedBatch> =
            batch::batches(self.complete_batches()).collect::<Result<_, _>>().map_err(corrupt)?;
        let mut next = from;
        for (batch, status) in batches.iter().zip(self.statuses(&batches, isolation)) {
            let header = batch.header();
            // Control batches other than markers have no status.
            for (record, status) in status
                .into_iter()
                .flat_map(|status| batch::records(batch).map(move |it| (it, status)))
            {
                let mut record = record.map_err(corrupt)?;
                let offset = header.base_offset.saturating_add(record.offset_delta.into());
                if header.is_control() {
                    (record.key, record.value) = (None, None);
                }
                if offset >= from
                    && each(LogEntry { offset, producer_id: header.producer_id, status, record })
                        .is_break()
                {
                    return Ok(offset);
                }
            }
            next = next.max(header.last_offset().saturating_add(1));
        }
        Ok(next)
    }

    /// Removes the partial batch with which Apache Kafka may end a response.
    fn complete_batches(&self) -> bytes::Bytes {
        let mut end = 0;
        while let Some(length) = self.batches.get(end + 8..).and_then(|rest| rest.first_chunk())
            && let next = end + 12 + u32::from_be_bytes(*length) as usize
            && next <= self.batches.len()
        {
            end = next;
        }
        self.batches.slice(..end)
    }

    /// Returns the status of each batch, which the next marker of its producer decides.
    fn statuses(
        &self,
        batches: &[CheckedBatch],
        isolation: IsolationLevel,
    ) -> Vec<Option<RecordStatus>> {
        let mut decisions = BTreeMap::new();
        let mut last_markers = BTreeMap::new();
        for header in batches.iter().map(CheckedBatch::header).filter(|header| header.is_control())
        {
            last_markers.insert(header.producer_id, header.base_offset);
        }
        // Below the last stable offset, the response lists the aborted transactions whose marker is
        // beyond the fetched batches.
        let is_unfinished = |(producer, first): &&(i64, Offset)| {
            last_markers.get(producer).is_none_or(|marker| first > marker)
        };
        let mut aborted_from = BTreeMap::new();
        for (producer, first) in self.aborted.iter().filter(is_unfinished) {
            aborted_from
                .entry(*producer)
                .and_modify(|known: &mut Offset| *known = *first.min(known))
                .or_insert(*first);
        }
        let status = |batch: &CheckedBatch| {
            let header = batch.header();
            if header.is_control() {
                let (decision, _) = batch::parse_marker(batch)?;
                decisions.insert(header.producer_id, decision);
                return Some(RecordStatus::Marker(decision));
            }
            let is_listed = aborted_from
                .get(&header.producer_id)
                .is_some_and(|first| *first <= header.last_offset());
            Some(match decisions.get(&header.producer_id) {
                _ if !header.is_transactional() => RecordStatus::Committed,
                Some(TxnDecision::Commit) => RecordStatus::Committed,
                Some(TxnDecision::Abort) => RecordStatus::Aborted,
                None if isolation == IsolationLevel::Uncommitted => RecordStatus::Pending,
                None if is_listed => RecordStatus::Aborted,
                None => RecordStatus::Committed,
            })
        };
        let mut statuses: Vec<_> = batches.iter().rev().map(status).collect();
        statuses.reverse();
        statuses
    }
}

#[cfg(test)]
mod tests {
    use verdict_core::batch::{BatchBuilder, control_batch};
    use verdict_core::types::{TopicPartition, TxnMarker};

    use super::*;

    /// Builds a log with one batch per character: `a` and `b` are records of two transactional
    /// producers, `+` and `-` commit and abort the transaction of `a`, and `n` has no transaction.
    fn fetched(log: &str, aborted: &[(i64, Offset)]) -> FetchedPartition {
        let batch = |(offset, kind): (Offset, char)| {
            let marker = |decision| {
                let marker = TxnMarker {
                    producer_id: 1,
                    producer_epoch: 0,
                    decision,
                    coordinator_epoch: 0,
                    transaction_version: 0,
                };
                control_batch(&marker, 0)
            };
            let record = BatchBuilder::new(0).record(None, Some("v".into()), &[]);
            let batch = match kind {
                '+' => marker(TxnDecision::Commit),
                '-' => marker(TxnDecision::Abort),
                'n' => record.build(),
                _ => record.producer(if kind == 'a' { 1 } else { 2 }, 0, 0).transactional().build(),
            };
            batch.store_at(offset, 0, None).to_bytes()
        };
        FetchedPartition {
            topic: TopicPartition::new("t", 0),
            error_code: 0,
            high_watermark: 99,
            last_stable: 99,
            aborted: aborted.to_vec(),
            batches: (0..).zip(log.chars()).map(batch).collect::<Vec<_>>().concat().into(),
        }
    }

    fn read(fetched: &FetchedPartition, isolation: IsolationLevel) -> (String, Offset) {
        let mut names = Vec::new();
        let next = fetched.read_entries(0, isolation, |entry| {
            names.push(entry.status.name());
            ControlFlow::Continue(())
        });
        (names.join(" "), next.unwrap())
    }

    #[test]
    fn list_of_aborted_transactions_decides_records_whose_marker_was_not_fetched() {
        let (statuses, _) = read(&fetched("a-ab", &[(1, 0), (2, 3)]), IsolationLevel::Committed);
        assert_eq!(statuses, "aborted abort-marker committed aborted");
    }

    #[test]
    fn unstable_record_is_pending_unless_its_marker_follows() {
        let (statuses, _) = read(&fetched("ba+na", &[]), IsolationLevel::Uncommitted);
        assert_eq!(statuses, "pending committed commit-marker committed pending");
    }

    #[test]
    fn partial_batch_at_the_end_is_left_for_the_next_fetch() {
        let mut fetched = fetched("nn", &[]);
        fetched.batches.truncate(fetched.batches.len() - 1);
        assert_eq!(read(&fetched, IsolationLevel::Committed), ("committed".to_owned(), 1));
    }
}
