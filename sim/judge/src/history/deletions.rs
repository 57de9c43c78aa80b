//! The records that a history's DeleteRecords requests and retention settings may have deleted.

use super::{Event, Exemption, HistoryEntry, PartitionNumber};

/// Record timestamps and the broker's clock are each rounded to a millisecond.
const ROUNDING_US: u64 = 2_000;

/// A retention setting that a partition has had.
#[derive(Debug)]
struct Retention {
    ms: Option<u64>,
    min_offsets: Option<i64>,
    until_us: u64,
}

impl Retention {
    /// Returns whether it may have deleted a record that is `distance` offsets from the log's end.
    fn covers(&self, sent_us: u64, distance: i64) -> bool {
        let Some(age_us) = self.until_us.checked_sub(sent_us) else { return false };
        self.ms.is_some_and(|ms| age_us.saturating_add(ROUNDING_US) / 1_000 >= ms)
            || self.min_offsets.is_some_and(|kept| distance > kept)
    }
}

/// The reasons for which the log start offset of one partition may have advanced.
#[derive(Debug)]
#[non_exhaustive]
pub struct Deletions<'h> {
    partition: PartitionNumber,
    requests: Vec<&'h HistoryEntry>,
    retention: Vec<Retention>,
}

impl<'h> Deletions<'h> {
    /// Collects the requests and settings among `entries` up to the time `until_us`.
    pub fn new(
        entries: impl IntoIterator<Item = &'h HistoryEntry>,
        partition: PartitionNumber,
        until_us: u64,
    ) -> Self {
        let mut requests = Vec::new();
        let mut retention = Vec::<Retention>::new();
        for entry in entries.into_iter().filter(|entry| entry.at_us <= until_us) {
            match entry.event {
                Event::DeletionRequested { part, .. } if part == partition => requests.push(entry),
                Event::Retention { part, ms: None, min_offsets: None } if part == partition => {
                    retention.iter_mut().for_each(|it| it.until_us = it.until_us.min(entry.at_us));
                }
                Event::Retention { part, ms, min_offsets } if part == partition => {
                    retention.push(Retention { ms, min_offsets, until_us });
                }
                _ => {}
            }
        }
        Self { partition, requests, retention }
    }

    /// Returns why the record at `offset` may be missing from a log that ends at `log_end`.
    #[must_use]
    pub fn cause(&self, offset: i64, sent_us: u64, log_end: i64) -> Option<Exemption> {
        if self.requests.iter().any(|entry| entry.deletes(self.partition, offset, sent_us)) {
            return Some(Exemption::Deleted);
        }
        let distance = log_end.saturating_sub(offset);
        let is_expired = self.retention.iter().any(|it| it.covers(sent_us, distance));
        is_expired.then_some(Exemption::Retention)
    }
}
