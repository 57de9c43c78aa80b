//! Checks ListOffsets responses.

use kacrab_protocol::generated::list_offsets_response::ListOffsetsPartitionResponse;
use verdict_collections::ChunkMap;

use super::{KnownOffsets, ReadModel, ReadResult, check_not_behind};
use crate::env::EPOCH_MS;
use crate::history::{
    Deletions, DeliveredRecord, Event, Exemption, History, PartitionNumber, deliver, is_tombstone,
    key_of,
};

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;

/// A lookup by timestamp, with its result.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lookup {
    at_us: u64,
    partition: i32,
    requested: i64,
    /// The offset up to which the lookup must have seen the log.
    bound: i64,
    offset: i64,
    timestamp: i64,
}

/// A record that remains at the end of the run.
#[derive(Clone, Copy, Debug)]
struct FinalRecord {
    partition: i32,
    offset: i64,
    sent_us: u64,
    age_ms: i64,
    log_end: i64,
}

impl Lookup {
    /// Returns why a cluster may have deleted a record before the lookup. As in Kafka, the leader
    /// hides it at once, and the next leader has it again if the deletion never reached the bucket.
    fn earlier_deletion(self, history: &History, record: FinalRecord) -> Option<Exemption> {
        if self.offset == record.offset || !history.is_clustered() {
            return None;
        }
        let part = self.partition as PartitionNumber;
        let deletions = Deletions::new(&history.entries, part, self.at_us);
        deletions.cause(record.offset, record.sent_us, record.log_end)
    }

    /// Returns whether the result is possible in a log that has this record.
    const fn agrees_with(self, offset: i64, timestamp: i64) -> bool {
        if offset == self.offset {
            timestamp == self.timestamp && timestamp >= self.requested
        } else if offset >= self.bound {
            true
        } else if self.requested == MAX_TIMESTAMP {
            // The record with the highest timestamp may not be readable yet.
            self.offset < 0 || timestamp <= self.timestamp
        } else {
            timestamp < self.requested || (0 <= self.offset && self.offset < offset)
        }
    }
}

impl ReadModel {
    pub(super) fn on_listed(
        &mut self,
        known: KnownOffsets,
        requested: i64,
        isolation_level: i8,
        data: &ListOffsetsPartitionResponse,
        at_us: u64,
    ) -> ReadResult {
        let &ListOffsetsPartitionResponse { partition_index: partition, offset, timestamp, .. } =
            data;
        let bound = known.bound(isolation_level);
        match requested {
            LATEST => {
                let now = &mut self.known[partition as usize];
                now.end = now.end.max(offset);
                if isolation_level == 1 {
                    now.stable = now.stable.max(offset);
                }
                check_not_behind("the latest offset", partition, offset, bound)
            }
            EARLIEST => check_not_behind("the earliest offset", partition, offset, known.start),
            0.. if (0..known.start).contains(&offset) => Err(format!(
                "ListOffsets returned the deleted offset {offset} of partition {partition}"
            )),
            _ if self.is_audited => Ok(()),
            _ => {
                self.lookups.push(Lookup { at_us, partition, requested, bound, offset, timestamp });
                Ok(())
            }
        }
    }

    /// Checks the lookups by timestamp against the records that remain at the end of the run.
    /// Returns the exemptions for the records that a lookup has skipped.
    pub(crate) fn finish(self, history: &History) -> Result<Vec<Exemption>, String> {
        let mut exemptions = Vec::new();
        let mut sent_times = ChunkMap::new();
        for entry in &history.entries {
            match &entry.event {
                Event::Sent { app, .. } => {
                    sent_times.insert(*app, entry.at_us);
                }
                Event::Fetched(fetch) if fetch.is_final && fetch.committed == self.is_compacted => {
                    for DeliveredRecord { offset, app } in deliver(fetch) {
                        // A crash can bring back a record that compaction had removed during the lookup.
                        let is_removable =
                            self.is_compacted && (is_tombstone(app) || key_of(app) <= app);
                        if is_removable || offset < fetch.log_start {
                            continue;
                        }
                        // O4 reports a record that no client sent.
                        let Some(&sent_us) = sent_times.get(&app) else { continue };
                        let record = FinalRecord {
                            partition: fetch.part.into(),
                            offset,
                            sent_us,
                            age_ms: self.record_ages_ms.get(&app).copied().unwrap_or(0),
                            log_end: fetch.high_watermark,
                        };
                        exemptions.extend(self.check_record(history, record)?);
                    }
                }
                _ => {}
            }
        }
        Ok(exemptions)
    }

    fn check_record(
        &self,
        history: &History,
        record: FinalRecord,
    ) -> Result<Vec<Exemption>, String> {
        let FinalRecord { partition, offset, sent_us, age_ms, .. } = record;
        // A simulated client stamps a record with the time at which it first sends it.
        let timestamp = EPOCH_MS + (sent_us / 1_000) as i64 - age_ms;
        let differing = self.lookups.iter().filter(|lookup| {
            lookup.partition == partition && !lookup.agrees_with(offset, timestamp)
        });
        let explain =
            |lookup: &Lookup| {
                lookup.earlier_deletion(history, record).ok_or_else(|| format!(
                "ListOffsets for timestamp {} in partition {partition} returned offset {} with \
                 timestamp {}, but offset {offset} has timestamp {timestamp}",
                lookup.requested, lookup.offset, lookup.timestamp
            ))
            };
        differing.map(explain).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a lookup at 30 us that misses offset 5, which was sent at 20 us.
    fn missed_after(at_us: u64, event: Event) -> Result<Vec<Exemption>, String> {
        let mut history = History::default();
        history.push(0, 0, Event::Members);
        history.push(at_us, 0, event);
        let mut model = ReadModel::new(1, false);
        model.lookups.push(Lookup {
            at_us: 30,
            partition: 0,
            requested: 0,
            bound: 6,
            offset: -1,
            timestamp: -1,
        });
        model.check_record(
            &history,
            FinalRecord { partition: 0, offset: 5, sent_us: 20, age_ms: 0, log_end: 6 },
        )
    }

    fn missed_after_deletion(at_us: u64, part: u16, offset: i64) -> Result<Vec<Exemption>, String> {
        missed_after(at_us, Event::DeletionRequested { part, offset })
    }

    #[test]
    fn lookup_may_miss_only_the_records_that_had_exceeded_retention() {
        let retention = |ms| Event::Retention { part: 0, ms: Some(ms), min_offsets: None };
        assert_eq!(missed_after(25, retention(1)), Ok(vec![Exemption::Retention]));
        assert!(missed_after(25, retention(10)).is_err());
        assert!(missed_after(31, retention(1)).is_err());
    }

    #[test]
    fn lookup_may_miss_only_the_records_of_an_earlier_deletion() {
        assert_eq!(missed_after_deletion(25, 0, 6), Ok(vec![Exemption::Deleted]));
        assert!(missed_after_deletion(25, 0, 5).is_err());
        assert!(missed_after_deletion(25, 1, 6).is_err());
        assert!(missed_after_deletion(31, 0, 6).is_err());
    }

    #[test]
    fn deletion_excuses_no_later_record() {
        assert_eq!(missed_after_deletion(20, 0, LATEST), Ok(vec![Exemption::Deleted]));
        assert!(missed_after_deletion(19, 0, LATEST).is_err());
        assert!(missed_after_deletion(19, 0, 6).is_err());
    }
}
