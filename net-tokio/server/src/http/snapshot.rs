//! A snapshot of the broker's state, from which the metrics and the console pages are rendered.

use std::sync::{Arc, OnceLock};
use std::time::Duration;
use verdict_core::api::ClientReport;

use bytes::Bytes;
use tokio::time::timeout;
use verdict_collections::{ChunkMap, ChunkSet, IndirectSort};
use verdict_core::api::{ConnectedClients, StaleRequestCount};
use verdict_core::group_lag::{self, LogStart, UnreadDeletion};
use verdict_core::node::PartitionMetrics;
use verdict_core::node::TopicTraffic;
use verdict_core::node::{BrokerMetrics, CommittedOffset, GroupMetrics, SharePartitionMetrics};
use verdict_core::types::{Offset, TopicName, TopicPartition};

use crate::network::connection::ConnectionContext;

/// A node that does not respond within this time is reported as not alive.
pub(super) const NODE_TIMEOUT: Duration = Duration::from_secs(5);

/// The lag of a consumer group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct GroupLag {
    /// The total lag over all partitions, in offsets.
    pub(super) lag: u64,
    /// The number of partitions in which an open transaction blocks the group, if it uses
    /// `read_committed`.
    pub(super) blocked_partitions: usize,
    /// The number of partitions of the group's topics whose lag is unknown, because they have records
    /// but no committed offset.
    pub(super) uncommitted_partitions: usize,
    /// The number of partitions whose lag is unknown, because the committed offset is beyond the end.
    pub(super) partitions_beyond_end: usize,
}

impl GroupLag {
    /// Returns the lag of these offsets, in topics of which `needed` partitions [need an offset](needs_offset).
    pub(super) fn of<'a>(
        metrics: &BrokerMetrics,
        offsets: impl IntoIterator<Item = &'a CommittedOffset>,
        needed: usize,
    ) -> Self {
        let mut total = Self { uncommitted_partitions: needed, ..Self::default() };
        for committed in offsets {
            total.lag += committed.lag();
            total.partitions_beyond_end += usize::from(known_lag(metrics, committed).is_none());
            if partition_metrics(metrics, &committed.partition).is_some_and(needs_offset) {
                total.uncommitted_partitions = total.uncommitted_partitions.saturating_sub(1);
            }
        }
        total
    }

    /// Returns whether the lag of every partition is known.
    pub(super) const fn is_complete(self, group: &GroupMetrics) -> bool {
        !group.is_cut && self.uncommitted_partitions == 0 && self.partitions_beyond_end == 0
    }
}

/// Returns the lag in one partition without the deleted offsets, if it is known.
pub(super) fn lag_within_log(metrics: &BrokerMetrics, committed: &CommittedOffset) -> Option<u64> {
    let start = partition_metrics(metrics, &committed.partition).map_or(0, |log| log.log_start);
    group_lag::lag(Some(committed.offset), start..committed.end)
}

/// Returns the lag in one partition, if it is known.
pub(super) fn known_lag(metrics: &BrokerMetrics, committed: &CommittedOffset) -> Option<u64> {
    lag_within_log(metrics, committed).map(|_| committed.lag())
}

/// Returns the topics in which a group has an offset or an assignment.
pub(super) fn topics_of(group: &GroupMetrics) -> ChunkSet<&TopicName> {
    let assigned = group.members.iter().flat_map(|it| &it.partitions).map(|(topic, _)| topic);
    group.offsets.iter().map(|it| &it.partition.topic).chain(assigned).collect()
}

/// Returns whether the lag in this partition is unknown without a committed offset.
pub(super) fn needs_offset(log: &PartitionMetrics) -> bool {
    group_lag::lag(None, log.log_start..log.high_watermark).is_none()
}

/// Returns the share partitions of a group. The metrics must be those of a [`BrokerSnapshot`].
pub(super) fn share_partitions<'a>(
    broker_metrics: &'a BrokerMetrics,
    group: &GroupMetrics,
) -> &'a [SharePartitionMetrics] {
    let all = &broker_metrics.share.partitions;
    let id = &group.group.id;
    &all[all.partition_point(|it| it.group < *id)..all.partition_point(|it| it.group <= *id)]
}

pub(super) fn partition_metrics<'a>(
    metrics: &'a BrokerMetrics,
    partition: &TopicPartition,
) -> Option<&'a PartitionMetrics> {
    let at = metrics.topics.binary_search_by(|topic| topic.name.cmp(&partition.topic)).ok()?;
    metrics.topics[at].partitions.get(usize::try_from(partition.partition).ok()?)
}

fn group_lags(broker_metrics: &BrokerMetrics) -> Vec<GroupLag> {
    let blocked: ChunkMap<&TopicPartition, Offset> = broker_metrics
        .held
        .iter()
        .map(|blocked| (&blocked.partition, blocked.last_stable_offset))
        .collect();
    let offsets_needed: ChunkMap<&TopicName, usize> = broker_metrics
        .topics
        .iter()
        .map(|topic| (&topic.name, topic.partitions.iter().filter(|it| needs_offset(it)).count()))
        .collect();
    let group_lag = |group: &GroupMetrics| {
        if group.is_share {
            let lags =
                share_partitions(broker_metrics, group).iter().map(SharePartitionMetrics::lag);
            return GroupLag { lag: lags.map(i64::unsigned_abs).sum(), ..GroupLag::default() };
        }
        let is_blocked = |offset: &&CommittedOffset| {
            let stable = blocked.get(&offset.partition);
            offset.lag() > 0 && stable.is_some_and(|stable| offset.offset >= *stable)
        };
        // An assigned partition without a committed offset may be blocked from its first record.
        let mut new = 0;
        for (topic, indexes) in group.members.iter().flat_map(|member| &member.partitions) {
            for index in indexes {
                let partition = TopicPartition { topic: topic.clone(), partition: *index };
                if group.offsets.binary_search_by(|one| one.partition.cmp(&partition)).is_err() {
                    new += usize::from(blocked.contains_key(&partition));
                }
            }
        }
        let needed: usize = topics_of(group).iter().filter_map(|it| offsets_needed.get(it)).sum();
        // The list of offsets is incomplete if the group is cut.
        let needed = if group.is_cut { 0 } else { needed };
        GroupLag {
            blocked_partitions: new + group.offsets.iter().filter(is_blocked).count(),
            ..GroupLag::of(broker_metrics, &group.offsets, needed)
        }
    };
    broker_metrics.group_figures.iter().map(group_lag).collect()
}

/// The state of the broker at one point in time.
pub(super) struct BrokerSnapshot {
    pub(super) broker_metrics: BrokerMetrics,
    /// The traffic of all topics, including deleted ones.
    pub(super) total_traffic: TopicTraffic,
    pub(super) stale_requests: Vec<StaleRequestCount>,
    pub(super) client_reports: Vec<ClientReport>,
    /// The clients of this broker, or `None` if the protections are off.
    pub(super) connected_clients: Option<Vec<ConnectedClients>>,
    /// The wall-clock time at which the scan finished.
    pub(super) wall_ms: i64,
    /// Whether the broker was not ready when the scan began, so that it may not have known its topics.
    pub(super) is_premature: bool,
    /// The lag of each group, in the same order as the groups.
    pub(super) group_lags: Vec<GroupLag>,
    /// The offsets of each group whose end offset only another broker knows, in the same order.
    /// They are not in `broker_metrics`.
    pub(super) remote_offsets: Vec<Vec<CommittedOffset>>,
    /// See [`LogStart::last_deleted_record`].
    pub(super) last_deleted_records: ChunkMap<TopicPartition, Offset>,
    /// The metrics text, rendered on first use.
    metrics_text: OnceLock<Bytes>,
}

impl BrokerSnapshot {
    /// Scans the node. Returns `None` if it does not respond in time.
    pub(super) async fn capture(
        shared: Arc<ConnectionContext>,
        is_ready: bool,
    ) -> Option<Arc<Self>> {
        let (broker_metrics, wall_ms) =
            timeout(NODE_TIMEOUT, shared.scan_metrics()).await.ok()??;
        let total_traffic =
            timeout(NODE_TIMEOUT, shared.inspect(|view| view.total_traffic())).await.ok()??;
        let (stale_requests, client_reports, connected_clients) = timeout(
            NODE_TIMEOUT,
            shared.inspect(|view| {
                (view.stale_requests(), view.client_reports(), view.connected_clients())
            }),
        )
        .await
        .ok()??;
        let mut snapshot = Self {
            is_premature: !is_ready,
            stale_requests,
            client_reports,
            connected_clients,
            ..Self::new(broker_metrics, total_traffic, wall_ms)
        };
        let offsets = snapshot.broker_metrics.group_figures.iter().flat_map(|it| &it.offsets);
        let behind: ChunkSet<TopicPartition> = offsets
            .filter(|it| snapshot.possible_deletion(it).is_some())
            .map(|it| it.partition.clone())
            .collect();
        let records = shared.inspect(move |view| {
            behind
                .iter()
                .filter_map(|it| Some((it.clone(), view.last_deleted_record(it)?)))
                .collect()
        });
        snapshot.last_deleted_records = timeout(NODE_TIMEOUT, records).await.ok()??;
        Some(Arc::new(snapshot))
    }

    pub(super) fn new(
        mut broker_metrics: BrokerMetrics,
        total_traffic: TopicTraffic,
        wall_ms: i64,
    ) -> Self {
        broker_metrics.group_figures.order_by(|one, other| one.group.id.cmp(&other.group.id));
        let shares = &mut broker_metrics.share.partitions;
        shares.order_by(|one, other| {
            (&one.group, &one.partition).cmp(&(&other.group, &other.partition))
        });
        shares.dedup_by(|one, other| one.group == other.group && one.partition == other.partition);
        let remote = |group: &mut GroupMetrics| -> Vec<CommittedOffset> {
            group.offsets.extract_if(.., |offset| offset.end < 0).collect()
        };
        let remote_offsets = broker_metrics.group_figures.iter_mut().map(remote).collect();
        let group_lags = group_lags(&broker_metrics);
        Self {
            broker_metrics,
            total_traffic,
            stale_requests: Vec::new(),
            client_reports: Vec::new(),
            connected_clients: None,
            wall_ms,
            is_premature: false,
            group_lags,
            remote_offsets,
            last_deleted_records: ChunkMap::new(),
            metrics_text: OnceLock::new(),
        }
    }

    /// Returns this snapshot with other metrics.
    pub(super) fn with_metrics(&self, metrics: BrokerMetrics) -> Self {
        Self {
            stale_requests: self.stale_requests.clone(),
            client_reports: self.client_reports.clone(),
            connected_clients: self.connected_clients.clone(),
            last_deleted_records: self.last_deleted_records.clone(),
            ..Self::new(metrics, self.total_traffic, self.wall_ms)
        }
    }

    /// Returns the metrics with all committed offsets, also those whose end is unknown.
    pub(super) fn with_remote_offsets(&self) -> BrokerMetrics {
        let mut metrics = self.broker_metrics.clone();
        for (group, remote) in metrics.group_figures.iter_mut().zip(&self.remote_offsets) {
            group.offsets.extend_from_slice(remote);
            group.offsets.order_by(|one, other| one.partition.cmp(&other.partition));
        }
        metrics
    }

    /// Adds what the leaders of partitions have said about their deleted records.
    pub(super) fn add_log_starts(
        &mut self,
        starts: impl Iterator<Item = (TopicPartition, LogStart)>,
    ) {
        for (partition, start) in starts {
            match start.last_deleted_record {
                Some(last) => self.last_deleted_records.insert(partition, last),
                None => self.last_deleted_records.remove(&partition),
            };
        }
    }

    /// Returns the deleted offsets after a committed one, if they raise the alert.
    pub(super) fn unread_deletion(&self, committed: &CommittedOffset) -> Option<UnreadDeletion> {
        self.possible_deletion(committed).filter(|it| it.raises_alert())
    }

    fn possible_deletion(&self, committed: &CommittedOffset) -> Option<UnreadDeletion> {
        let start = LogStart {
            offset: partition_metrics(&self.broker_metrics, &committed.partition)?.log_start,
            last_deleted_record: self.last_deleted_records.get(&committed.partition).copied(),
        };
        start.unread_deletion(committed.offset)
    }

    /// Returns, for each group and topic, the offsets that were deleted before the group committed them.
    pub(super) fn unread_deletions(&self) -> ChunkMap<(&str, &str), u64> {
        let mut unread = ChunkMap::<_, u64>::new();
        for group in &self.broker_metrics.group_figures {
            for committed in &group.offsets {
                if let Some(deletion) = self.unread_deletion(committed) {
                    let key = (&*group.group.id, committed.partition.topic.as_str());
                    *unread.entry(key).or_default() += deletion.offsets;
                }
            }
        }
        unread
    }

    /// Returns the metrics text. It is rendered at most once per snapshot.
    pub(super) fn metrics_text(&self, render: impl FnOnce(&Self) -> String) -> Bytes {
        self.metrics_text.get_or_init(|| render(self).into()).clone()
    }
}
