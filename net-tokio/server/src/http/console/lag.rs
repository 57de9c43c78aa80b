//! Asks the leaders what a committed offset alone does not show: how many records are left, and whether they
//! have been waiting.

use std::sync::Arc;

use maud::{Markup, html};
use verdict_client::records::RecordStatus;
use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::node::BrokerMetrics;
use verdict_core::types::{Offset, TopicName, TopicPartition};

use super::leader_requests;
use super::scanner::{PAGE_BYTES_MAX, Scanner};
use crate::http::BootstrapInfo;
use crate::http::local_client::LocalClient;
use crate::http::snapshot::lag_within_log;

/// The largest lag from which markers and aborted records are subtracted, which takes a read of the log.
const EXACT_LAG_MAX: i64 = 20;
/// Twice the default commit interval of Kafka Streams, which is the longest among the common clients.
const STALL_MS: i64 = 60_000;

/// Renders a note if a group's lag may include offsets that no `read_committed` consumer receives.
pub(super) fn note(info: &BootstrapInfo, lag: u64) -> Markup {
    let is_approximate = lag > if info.has_authorizer { 0 } else { EXACT_LAG_MAX.unsigned_abs() };
    html! {
        @if is_approximate {
            p.quiet {
                @if info.has_authorizer { "The lag" } @else { "A lag above " (EXACT_LAG_MAX) " in a partition" }
                " includes transaction markers and aborted records, so it may not return to 0. In a compacted \
                 topic, it also includes the records that compaction has removed."
            }
        }
    }
}

/// The results of the requests to the leaders. They remain if the requests are cancelled.
#[derive(Default)]
pub(super) struct LagDetails {
    /// The number of records from a committed offset on, where the lag is small.
    records: ChunkMap<(TopicPartition, Offset), i64>,
    /// The first offset of a partition that is younger than [`STALL_MS`].
    recent_from: ChunkMap<TopicPartition, Offset>,
}

/// The partitions in which the records after a group's offset have been waiting for [`STALL_MS`].
#[derive(Default)]
pub(super) struct StalledOffsets(ChunkMap<Arc<str>, ChunkSet<TopicPartition>>);

impl StalledOffsets {
    pub(super) fn contains(&self, group: &Arc<str>, partition: &TopicPartition) -> bool {
        self.0.get(group).is_some_and(|it| it.contains(partition))
    }
}

fn is_unchanged(since_ms: Option<i64>, now_ms: i64) -> bool {
    since_ms.is_some_and(|since| now_ms.saturating_sub(since) >= STALL_MS)
}

impl LagDetails {
    /// Counts the records behind the small lags.
    pub(super) async fn count_records(&mut self, client: &LocalClient, metrics: &BrokerMetrics) {
        let mut scanner = Scanner::new(client, PAGE_BYTES_MAX);
        for committed in metrics.group_figures.iter().flat_map(|group| &group.offsets) {
            let lag = lag_within_log(metrics, committed).map_or(0, u64::cast_signed);
            let key = (committed.partition.clone(), committed.offset);
            if committed.end < 0
                || !(1..=EXACT_LAG_MAX).contains(&lag)
                || self.records.contains_key(&key)
            {
                continue;
            }
            let mut records = 0;
            let offsets = committed.end - lag..committed.end;
            let scanned = scanner.entries(&committed.partition, offsets, |entry| {
                let is_skipped =
                    matches!(entry.status, RecordStatus::Marker(_) | RecordStatus::Aborted);
                records += i64::from(!is_skipped);
            });
            if let Ok(next) = scanned.await {
                self.records.insert(key, records + committed.end - next);
            }
        }
    }

    /// Finds out how old the records after the unchanged offsets are. An idle group has such offsets too,
    /// and a lag for a moment whenever a record arrives.
    pub(super) async fn read_ages(
        &mut self,
        client: &LocalClient,
        metrics: &BrokerMetrics,
        may_read: impl Fn(&TopicName) -> bool,
        now_ms: i64,
    ) {
        let active = metrics.group_figures.iter().filter(|it| it.group.members > 0);
        for committed in active.flat_map(|group| &group.offsets) {
            let partition = &committed.partition;
            if committed.lag() > 0
                && is_unchanged(committed.unchanged_since_ms, now_ms)
                && !self.recent_from.contains_key(partition)
                && may_read(&partition.topic)
                && let Ok(offset) =
                    leader_requests::offset_at(client, partition, now_ms - STALL_MS).await
            {
                self.recent_from
                    .insert(partition.clone(), if offset < 0 { Offset::MAX } else { offset });
            }
        }
    }

    /// Corrects the lags, and returns the stalled offsets.
    pub(super) fn apply(&self, metrics: &mut BrokerMetrics, now_ms: i64) -> StalledOffsets {
        let mut stalled = StalledOffsets::default();
        let mut groups = std::mem::take(&mut metrics.group_figures);
        for group in &mut groups {
            for committed in group.offsets.iter_mut().filter(|it| it.end >= 0) {
                let Some(lag) = lag_within_log(metrics, committed).map(u64::cast_signed) else {
                    continue;
                };
                let records = self.records.get(&(committed.partition.clone(), committed.offset));
                // A consumer need not commit past a marker, so one old offset proves nothing in a
                // transactional topic, unless it is known to be the only record.
                let is_one_record = lag == 1 && records == Some(&1);
                let old = self
                    .recent_from
                    .get(&committed.partition)
                    .map_or(0, |recent| committed.end.min(*recent) - (committed.end - lag));
                if is_unchanged(committed.unchanged_since_ms, now_ms)
                    && records != Some(&0)
                    && (old > 1 || (old == 1 && is_one_record))
                {
                    let partitions = stalled.0.entry(Arc::clone(&group.group.id)).or_default();
                    partitions.insert(committed.partition.clone());
                }
                // This also excludes the deleted offsets.
                committed.end = committed.offset.max(0).saturating_add(*records.unwrap_or(&lag));
            }
        }
        metrics.group_figures = groups;
        stalled
    }
}

#[cfg(test)]
mod tests {
    use verdict_core::group::GroupView;
    use verdict_core::node::{CommittedOffset, GroupMetrics};

    use super::*;

    /// Returns whether a group is stalled whose offset is 10 of 50.
    fn is_stalled(unchanged_ms: i64, recent_from: Offset) -> bool {
        let partition = TopicPartition::new("t", 0);
        let unchanged_since_ms = Some(-unchanged_ms);
        let group = GroupMetrics {
            group: GroupView { id: "g".into(), state: "Stable", is_consumer: false, members: 1 },
            members: Vec::new(),
            offsets: vec![CommittedOffset {
                partition: partition.clone(),
                offset: 10,
                end: 50,
                unchanged_since_ms,
            }],
            is_cut: false,
            is_share: false,
        };
        let mut metrics = BrokerMetrics { group_figures: vec![group], ..BrokerMetrics::default() };
        let recent_from = ChunkMap::from([(partition.clone(), recent_from)]);
        let details = LagDetails { recent_from, ..LagDetails::default() };
        details.apply(&mut metrics, 0).contains(&"g".into(), &partition)
    }

    #[test]
    fn group_is_stalled_if_old_records_follow_an_unchanged_offset() {
        assert!(is_stalled(STALL_MS, 30) && is_stalled(STALL_MS, Offset::MAX));
    }

    #[test]
    fn group_that_works_through_old_records_is_not_stalled() {
        assert!(!is_stalled(STALL_MS - 1, Offset::MAX));
    }

    #[test]
    fn idle_group_is_not_stalled_by_new_records_or_an_old_marker() {
        assert!(!is_stalled(STALL_MS, 10) && !is_stalled(STALL_MS, 11));
    }
}
