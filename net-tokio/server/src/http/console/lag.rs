//! Reads from the logs what a committed offset alone does not show: how many records are left, and whether they
//! have been waiting.

use std::ops::ControlFlow;
use std::sync::Arc;

use maud::{Markup, html};
use verdict_client::records::{LogEntry, RecordStatus};
use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::node::{BrokerMetrics, CommittedOffset, GroupMetrics};
use verdict_core::types::{Offset, TopicName, TopicPartition};

use super::scanner::Scanner;
use crate::http::BootstrapInfo;
use crate::http::local_client::LocalClient;
use crate::http::snapshot::lag_within_log;

/// The largest lag from which markers and aborted records are subtracted, which takes a read of the log.
const EXACT_LAG_MAX: i64 = 20;
/// Twice the default commit interval of Kafka Streams, which is the longest among the common clients.
const STALL_MS: i64 = 60_000;
/// The bytes that are read for all counts or for all next records, and (next constant) for one next record.
const READ_BYTES_MAX: usize = 16 << 20;
const NEXT_RECORD_BYTES_MAX: usize = 1 << 20;
/// Twice the default interval of automatic commits.
pub(super) const RECENT_COMMIT_MS: i64 = 10_000;

/// Renders a note if a group's lag may include offsets that no `read_committed` consumer receives.
pub(super) fn note(info: &BootstrapInfo, lag: u64) -> Markup {
    let is_approximate = lag > if info.has_authorizer { 0 } else { EXACT_LAG_MAX.unsigned_abs() };
    html! {
        @if is_approximate {
            p.quiet {
                @if info.has_authorizer { "The lag" } @else { "A lag above " (EXACT_LAG_MAX) " in a partition" }
                " can include transaction markers and aborted records, so it may not return to 0. In a compacted \
                 topic, it can also include the records that compaction has removed."
            }
        }
    }
}

/// The results of the reads, by partition and committed offset. They remain if the reads are cancelled.
#[derive(Default)]
pub(super) struct LagDetails {
    /// The number of records that are left, where it is known.
    records: ChunkMap<(TopicPartition, Offset), i64>,
    /// The timestamp of the next record, where an offset has not changed recently.
    next_record_ms: ChunkMap<(TopicPartition, Offset), i64>,
    /// Whether a small lag could not be counted to its end.
    pub(super) has_uncounted: bool,
}

/// What is known about an assigned offset that has a lag, and has not changed for [`STALL_MS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stall {
    /// The next record has been waiting for that long.
    Confirmed,
    /// The next record could not be read, or its timestamp does not show when it arrived.
    Possible,
}

#[derive(Default)]
pub(super) struct StalledOffsets(ChunkMap<Arc<str>, ChunkMap<TopicPartition, Stall>>);

impl StalledOffsets {
    pub(super) fn get(&self, group: &Arc<str>, partition: &TopicPartition) -> Option<Stall> {
        self.0.get(group)?.get(partition).copied()
    }
}

/// Returns the partitions that a member of a group reads.
pub(super) fn assigned_partitions(group: &GroupMetrics) -> ChunkSet<TopicPartition> {
    let topics = group.members.iter().flat_map(|member| &member.partitions);
    topics
        .flat_map(|(topic, all)| all.iter().map(|it| TopicPartition::new(topic.clone(), *it)))
        .collect()
}

fn key_of(committed: &CommittedOffset) -> (TopicPartition, Offset) {
    (committed.partition.clone(), committed.offset)
}

/// Returns the lag without the deleted offsets, if it is known.
fn lag_of(metrics: &BrokerMetrics, committed: &CommittedOffset) -> Option<i64> {
    lag_within_log(metrics, committed).filter(|_| committed.end >= 0).map(u64::cast_signed)
}

const fn is_skipped(entry: &LogEntry) -> bool {
    matches!(entry.status, RecordStatus::Marker(_) | RecordStatus::Aborted)
}

impl LagDetails {
    /// Counts the records behind the small lags.
    pub(super) async fn count_records(&mut self, client: &LocalClient, metrics: &BrokerMetrics) {
        let mut scanner = Scanner::new(client, READ_BYTES_MAX);
        for committed in metrics.group_figures.iter().flat_map(|group| &group.offsets) {
            let Some(lag @ 1..=EXACT_LAG_MAX) = lag_of(metrics, committed) else { continue };
            if self.records.contains_key(&key_of(committed)) {
                continue;
            }
            let mut records = 0;
            let offsets = committed.end - lag..committed.end;
            let scanned = scanner.entries(&committed.partition, offsets, |entry| {
                records += i64::from(!is_skipped(&entry));
                ControlFlow::Continue(())
            });
            let next = scanned.await.unwrap_or(committed.end - lag);
            if next > committed.end - lag {
                self.records.insert(key_of(committed), records + committed.end - next);
            }
            self.has_uncounted |= next < committed.end;
        }
    }

    /// Reads the record after each assigned offset that has not changed recently. A consumer need not commit
    /// past markers and aborted records, so there may be none.
    pub(super) async fn read_next_records(
        &mut self,
        client: &LocalClient,
        metrics: &BrokerMetrics,
        may_read: impl Fn(&TopicName) -> bool,
        now_ms: i64,
    ) {
        let mut bytes_left = READ_BYTES_MAX;
        for group in &metrics.group_figures {
            let assigned = assigned_partitions(group);
            for committed in group.offsets.iter().filter(|it| assigned.contains(&it.partition)) {
                let Some(lag @ 1..) = lag_of(metrics, committed) else { continue };
                let is_recent =
                    committed.unchanged_since_ms.is_none_or(|it| it > now_ms - RECENT_COMMIT_MS);
                let key = key_of(committed);
                if is_recent
                    || self.records.get(&key) == Some(&0)
                    || !may_read(&committed.partition.topic)
                {
                    continue;
                }
                let bytes_max = bytes_left.min(NEXT_RECORD_BYTES_MAX);
                let mut scanner = Scanner::new(client, bytes_max);
                let offsets = committed.end - lag..committed.end;
                let scanned = scanner.entries(&committed.partition, offsets, |entry| {
                    if is_skipped(&entry) {
                        return ControlFlow::Continue(());
                    }
                    // A record of an open transaction has not been available yet.
                    let is_pending = entry.status == RecordStatus::Pending;
                    let record_ms = if is_pending { now_ms } else { entry.record.timestamp };
                    self.next_record_ms.insert(key.clone(), record_ms);
                    ControlFlow::Break(())
                });
                if scanned.await == Ok(committed.end) {
                    self.records.insert(key, 0);
                }
                bytes_left -= bytes_max - scanner.bytes_left();
            }
        }
    }

    /// An idle group also has an unchanged offset, and a lag for a moment whenever a record arrives.
    fn stall(&self, committed: &CommittedOffset, lag: i64, now_ms: i64) -> Option<Stall> {
        let since_ms =
            committed.unchanged_since_ms.filter(|it| lag > 0 && *it <= now_ms - STALL_MS)?;
        let Some(&record_ms) = self.next_record_ms.get(&key_of(committed)) else {
            return Some(Stall::Possible);
        };
        // A record from long before the last progress belongs to a backlog, or is new and has an event time.
        let may_be_new = record_ms < since_ms.saturating_sub(STALL_MS) && lag <= EXACT_LAG_MAX;
        if may_be_new || record_ms > now_ms + STALL_MS {
            return Some(Stall::Possible);
        }
        (record_ms <= now_ms - STALL_MS).then_some(Stall::Confirmed)
    }

    /// Corrects the lags, and returns the stalled offsets.
    pub(super) fn apply(&self, metrics: &mut BrokerMetrics, now_ms: i64) -> StalledOffsets {
        let mut stalled = StalledOffsets::default();
        let mut groups = std::mem::take(&mut metrics.group_figures);
        for group in &mut groups {
            let assigned = assigned_partitions(group);
            for committed in &mut group.offsets {
                let Some(lag) = lag_of(metrics, committed) else { continue };
                let lag = *self.records.get(&key_of(committed)).unwrap_or(&lag);
                committed.end = committed.offset.max(0).saturating_add(lag);
                if assigned.contains(&committed.partition)
                    && let Some(stall) = self.stall(committed, lag, now_ms)
                {
                    let partitions = stalled.0.entry(Arc::clone(&group.group.id)).or_default();
                    partitions.insert(committed.partition.clone(), stall);
                }
            }
        }
        metrics.group_figures = groups;
        stalled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: i64 = 86_400_000;

    fn stall(unchanged_ms: i64, record_age_ms: i64, lag: i64) -> Option<Stall> {
        let committed = CommittedOffset {
            partition: TopicPartition::new("t", 0),
            offset: 10,
            end: 10 + lag,
            unchanged_since_ms: Some(-unchanged_ms),
        };
        let next_record_ms = ChunkMap::from([(key_of(&committed), -record_age_ms)]);
        LagDetails { next_record_ms, ..LagDetails::default() }.stall(&committed, lag, 0)
    }

    #[test]
    fn group_is_stalled_if_an_old_record_follows_an_unchanged_offset() {
        assert_eq!(
            [stall(STALL_MS, STALL_MS, 1), stall(STALL_MS, DAY_MS, 100)],
            [Some(Stall::Confirmed); 2]
        );
    }

    #[test]
    fn group_that_works_through_old_records_is_not_stalled() {
        assert_eq!(stall(STALL_MS - 1, DAY_MS, 100), None);
    }

    #[test]
    fn idle_group_is_not_stalled_by_new_records() {
        assert_eq!(stall(DAY_MS, STALL_MS - 1, 100), None);
    }

    #[test]
    fn event_time_neither_proves_nor_excludes_a_stall() {
        assert_eq!(
            [stall(STALL_MS, DAY_MS, 1), stall(STALL_MS, -DAY_MS, 1)],
            [Some(Stall::Possible); 2]
        );
    }
}
