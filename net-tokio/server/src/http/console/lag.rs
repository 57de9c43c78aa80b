//! Reads from the logs what a committed offset alone does not show: how many records are left, and whether they
//! have been waiting.

use std::ops::ControlFlow;
use std::sync::Arc;

use maud::{Html, html};
use verdict_client::records::{LogEntry, RecordStatus};
use verdict_collections::{ChunkMap, ChunkSet, IndirectSort};
use verdict_core::group::MemberView;
use verdict_core::node::{BrokerMetrics, CommittedOffset, GroupMetrics};
use verdict_core::types::{Offset, TopicName, TopicPartition};

use super::scanner::Scanner;
use crate::http::BootstrapInfo;
use crate::http::local_client::LocalClient;
use crate::http::snapshot::{lag_within_log, partition_metrics};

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
pub(super) fn note(info: &BootstrapInfo, lag: u64) -> Html {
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
    /// The next record could not be read, or its timestamp does not show when it arrived. Or the consumer
    /// advances in other partitions: clients deliver all fetched records of one partition before the next.
    Possible,
}

#[derive(Default)]
pub(super) struct StalledOffsets(ChunkMap<Arc<str>, ChunkMap<TopicPartition, Stall>>);

impl StalledOffsets {
    pub(super) fn get(&self, group: &Arc<str>, partition: &TopicPartition) -> Option<Stall> {
        self.0.get(group)?.get(partition).copied()
    }
}

fn partitions_of(member: &MemberView) -> impl Iterator<Item = TopicPartition> {
    let topics = member.partitions.iter();
    topics.flat_map(|(topic, all)| all.iter().map(|it| TopicPartition::new(topic.clone(), *it)))
}

/// Returns the partitions that a member of a group reads.
pub(super) fn assigned_partitions(group: &GroupMetrics) -> ChunkSet<TopicPartition> {
    group.members.iter().flat_map(partitions_of).collect()
}

/// Returns the partitions of the members that have advanced an offset within [`STALL_MS`].
fn partitions_of_busy_members(group: &GroupMetrics, now_ms: i64) -> ChunkSet<TopicPartition> {
    let is_recent = |it: &&CommittedOffset| it.unchanged_since_ms > Some(now_ms - STALL_MS);
    let advanced: ChunkSet<_> =
        group.offsets.iter().filter(is_recent).map(|it| &it.partition).collect();
    let is_busy = |member: &&MemberView| partitions_of(member).any(|it| advanced.contains(&it));
    group.members.iter().filter(is_busy).flat_map(partitions_of).collect()
}

/// Returns the selected offsets, of one group after the other in turn. A group with large records then
/// cannot use up the reads of the others.
fn in_turns<'a, Offsets: Iterator<Item = &'a CommittedOffset>>(
    metrics: &'a BrokerMetrics,
    selected: impl Fn(&'a GroupMetrics) -> Offsets,
) -> Vec<&'a CommittedOffset> {
    let numbered = metrics.group_figures.iter().flat_map(|group| selected(group).enumerate());
    let mut offsets: Vec<_> = numbered.collect();
    offsets.order_by_key(|(turn, _)| *turn);
    offsets.into_iter().map(|(_, it)| it).collect()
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
        let is_small =
            |it: &&CommittedOffset| matches!(lag_of(metrics, it), Some(1..=EXACT_LAG_MAX));
        for committed in in_turns(metrics, |group| group.offsets.iter().filter(is_small)) {
            let lag = lag_of(metrics, committed).expect("the lag is known");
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
        let may_be_stalled = |committed: &&CommittedOffset| {
            matches!(lag_of(metrics, committed), Some(1..))
                && committed.unchanged_since_ms.is_some_and(|it| it <= now_ms - RECENT_COMMIT_MS)
                && self.records.get(&key_of(committed)) != Some(&0)
                && may_read(&committed.partition.topic)
        };
        let offsets = in_turns(metrics, |group| {
            let assigned = assigned_partitions(group);
            group
                .offsets
                .iter()
                .filter(move |it| assigned.contains(&it.partition))
                .filter(may_be_stalled)
        });
        for committed in offsets {
            let lag = lag_of(metrics, committed).expect("the lag is known");
            let key = key_of(committed);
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

    /// Corrects the lags, and returns the stalled offsets. `all_groups` is ordered by id, and also has the
    /// topics that the visitor may not describe, in which a consumer may be busy.
    pub(super) fn apply(
        &self,
        metrics: &mut BrokerMetrics,
        all_groups: &[GroupMetrics],
        now_ms: i64,
    ) -> StalledOffsets {
        let mut stalled = StalledOffsets::default();
        let mut groups = std::mem::take(&mut metrics.group_figures);
        for group in &mut groups {
            let assigned = assigned_partitions(group);
            let at = all_groups.binary_search_by(|it| it.group.id.cmp(&group.group.id));
            let whole = &all_groups[at.expect("a visible group is among all groups")];
            let of_busy_members = partitions_of_busy_members(whole, now_ms);
            for committed in &mut group.offsets {
                let Some(lag) = lag_of(metrics, committed) else { continue };
                let lag = *self.records.get(&key_of(committed)).unwrap_or(&lag);
                committed.end = committed.offset.max(0).saturating_add(lag);
                // The transaction may have ended between the snapshot and the read.
                let is_blocked = partition_metrics(metrics, &committed.partition)
                    .is_some_and(|log| committed.offset >= log.last_stable_offset);
                if assigned.contains(&committed.partition)
                    && !is_blocked
                    && let Some(stall) = self.stall(committed, lag, now_ms)
                {
                    let is_busy = of_busy_members.contains(&committed.partition);
                    let partitions = stalled.0.entry(Arc::clone(&group.group.id)).or_default();
                    partitions.insert(
                        committed.partition.clone(),
                        if is_busy { Stall::Possible } else { stall },
                    );
                }
            }
        }
        metrics.group_figures = groups;
        stalled
    }
}

#[cfg(test)]
mod tests {
    use verdict_core::group::GroupView;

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

    /// Returns a group whose only member reads three partitions, with offsets of these ages.
    fn group(id: &str, unchanged_ms: [i64; 3]) -> GroupMetrics {
        let member = MemberView {
            id: id.into(),
            instance: None,
            client_id: id.into(),
            client_host: id.into(),
            partitions: vec![(id.into(), vec![0, 1, 2])],
        };
        let offsets = (0..).zip(unchanged_ms).map(|(index, ms)| CommittedOffset {
            partition: TopicPartition::new(id, index),
            offset: 10,
            end: 100,
            unchanged_since_ms: Some(-ms),
        });
        GroupMetrics {
            group: GroupView { id: id.into(), state: "Stable", is_consumer: false, members: 1 },
            members: vec![member],
            offsets: offsets.collect(),
            is_cut: false,
            is_share: false,
        }
    }

    #[test]
    fn consumer_that_advances_in_another_partition_is_not_called_stalled() {
        let groups = vec![group("slow", [STALL_MS, STALL_MS, 0]), group("stuck", [STALL_MS; 3])];
        let offsets = groups.iter().flat_map(|it| &it.offsets);
        let next_record_ms = offsets.map(|it| (key_of(it), -STALL_MS)).collect();
        let mut metrics =
            BrokerMetrics { group_figures: groups.clone(), ..BrokerMetrics::default() };
        // The visitor cannot see the offset that advances.
        metrics.group_figures[0].offsets.pop();
        let details = LagDetails { next_record_ms, ..LagDetails::default() };
        let stalled = details.apply(&mut metrics, &groups, 0);
        let stalls =
            ["slow", "stuck"].map(|id| stalled.get(&id.into(), &TopicPartition::new(id, 0)));
        assert_eq!(stalls, [Some(Stall::Possible), Some(Stall::Confirmed)]);
    }

    #[test]
    fn groups_take_turns_at_the_reads() {
        let group_figures = vec![group("a", [0; 3]), group("b", [0; 3])];
        let metrics = BrokerMetrics { group_figures, ..BrokerMetrics::default() };
        let offsets = in_turns(&metrics, |group| group.offsets.iter());
        let order: String = offsets.iter().map(|it| it.partition.topic.as_str()).collect();
        assert_eq!(order, "ababab");
    }

    #[test]
    fn event_time_neither_proves_nor_excludes_a_stall() {
        assert_eq!(
            [stall(STALL_MS, DAY_MS, 1), stall(STALL_MS, -DAY_MS, 1)],
            [Some(Stall::Possible); 2]
        );
    }
}
