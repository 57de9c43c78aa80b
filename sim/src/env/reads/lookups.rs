//! Checks ListOffsets responses.

use kacrab_protocol::generated::list_offsets_response::ListOffsetsPartitionResponse;
use verdict_collections::ChunkMap;

use super::{KnownOffsets, ReadModel, ReadResult, check_not_behind};
use crate::env::EPOCH_MS;
use crate::history::{
    DeliveredRecord, Event, History, PartitionNumber, deliver, is_tombstone, key_of,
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
}

impl Lookup {
    /// Returns whether a client had requested the deletion of a record. As in Kafka, the leader
    /// hides it at once, and the next leader has it again if the request never completed.
    fn follows_deletion(self, history: &History, record: FinalRecord) -> bool {
        let mut earlier = history.entries.iter().take_while(|entry| entry.at_us <= self.at_us);
        let part = self.partition as PartitionNumber;
        history.is_clustered()
            && earlier.any(|entry| entry.deletes(part, record.offset, record.sent_us))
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
    /// Returns whether a lookup has skipped a record whose deletion was requested.
    pub(crate) fn finish(self, history: &History) -> Result<bool, String> {
        let mut has_skipped = false;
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
                        let record = FinalRecord { partition: fetch.part.into(), offset, sent_us };
                        has_skipped |= self.check_record(history, record)?;
                    }
                }
                _ => {}
            }
        }
        Ok(has_skipped)
    }

    fn check_record(&self, history: &History, record: FinalRecord) -> Result<bool, String> {
        let FinalRecord { partition, offset, sent_us } = record;
        // A simulated client stamps a record with the time at which it first sends it.
        let timestamp = EPOCH_MS + (sent_us / 1_000) as i64;
        let mut differing = self
            .lookups
            .iter()
            .filter(|it| it.partition == partition && !it.agrees_with(offset, timestamp))
            .peekable();
        let has_skipped = differing.peek().is_some();
        let Some(wrong) =
            differing.find(|it| it.offset == offset || !it.follows_deletion(history, record))
        else {
            return Ok(has_skipped);
        };
        Err(format!(
            "ListOffsets for timestamp {} in partition {partition} returned offset {} with \
             timestamp {}, but offset {offset} has timestamp {timestamp}",
            wrong.requested, wrong.offset, wrong.timestamp
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a lookup at 30 us that misses offset 5, which was sent at 20 us.
    fn missed_after_deletion(at_us: u64, part: u16, offset: i64) -> Result<bool, String> {
        let mut history = History::default();
        history.push(0, 0, Event::Members);
        history.push(at_us, 0, Event::DeletionRequested { part, offset });
        let mut model = ReadModel::new(1, false);
        model.lookups.push(Lookup {
            at_us: 30,
            partition: 0,
            requested: 0,
            bound: 6,
            offset: -1,
            timestamp: -1,
        });
        model.check_record(&history, FinalRecord { partition: 0, offset: 5, sent_us: 20 })
    }

    #[test]
    fn lookup_may_miss_only_the_records_of_an_earlier_deletion() {
        assert_eq!(missed_after_deletion(25, 0, 6), Ok(true));
        assert!(missed_after_deletion(25, 0, 5).is_err());
        assert!(missed_after_deletion(25, 1, 6).is_err());
        assert!(missed_after_deletion(31, 0, 6).is_err());
    }

    #[test]
    fn deletion_excuses_no_later_record() {
        assert_eq!(missed_after_deletion(20, 0, LATEST), Ok(true));
        assert!(missed_after_deletion(19, 0, LATEST).is_err());
        assert!(missed_after_deletion(19, 0, 6).is_err());
    }
}
