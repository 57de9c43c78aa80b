//! Completes the lag of this broker's groups with the end offsets that other brokers have.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use verdict_core::cluster::NodeId;

use tokio::sync::mpsc;
use tokio::time::timeout;
use verdict_client::consumer::IsolationLevel;
use verdict_core::group_lag::LogStart;
use verdict_core::types::{Offset, TopicPartition};

use super::cluster_client::{ClusterClient, ClusterError};
use super::cluster_view::{list_offsets, log_starts, partition_mut};
use super::snapshot::BrokerSnapshot;
use crate::cluster::InterBrokerConfig;
use crate::network::connection::ConnectionContext;

/// Well below the scrape timeout of Prometheus, so that a hung broker does not hide all metrics.
const TIME_MAX: Duration = Duration::from_secs(3);

/// The timestamp with which ListOffsets returns the end of the log.
const LATEST: i64 = -1;

struct LogRange {
    start: LogStart,
    end: Offset,
}

/// Returns `local` with the offsets whose leaders responded. The others stay in `remote_offsets`.
pub(super) async fn complete(
    shared: &ConnectionContext,
    config: &InterBrokerConfig,
    local: Arc<BrokerSnapshot>,
) -> Arc<BrokerSnapshot> {
    if local.remote_offsets.iter().all(Vec::is_empty) {
        return local;
    }
    let mut ends = BTreeMap::new();
    let result = timeout(TIME_MAX, read_ends(shared, config, &local, &mut ends)).await;
    if let Err(error) = result.unwrap_or(Err(ClusterError::TimedOut)) {
        tracing::warn!(%error, "the consumer lag metrics omit partitions of other brokers");
    }
    let mut metrics = local.with_remote_offsets();
    for (partition, range) in &ends {
        if let Some(log) = partition_mut(&mut metrics, partition) {
            log.log_start = range.start.offset;
        }
    }
    let offsets = metrics.group_figures.iter_mut().flat_map(|group| &mut group.offsets);
    for committed in offsets.filter(|it| it.end < 0) {
        committed.end = ends.get(&committed.partition).map_or(committed.end, |log| log.end);
    }
    let mut complete = local.with_metrics(metrics);
    complete.add_log_starts(ends.into_iter().map(|(partition, log)| (partition, log.start)));
    Arc::new(complete)
}

/// Asks the leaders concurrently, so that one that fails or hangs does not affect the others.
async fn read_ends(
    shared: &ConnectionContext,
    config: &InterBrokerConfig,
    local: &BrokerSnapshot,
    ends: &mut BTreeMap<TopicPartition, LogRange>,
) -> Result<(), ClusterError> {
    let client = ClusterClient::connect(shared, config).await?;
    let offsets = local.remote_offsets.iter().flatten();
    let leaders: BTreeSet<_> = offsets.filter_map(|it| client.leader(&it.partition)).collect();
    let (sender, mut responses) = mpsc::unbounded_channel();
    for leader in leaders {
        let mut client = client.with_own_connections();
        let sender = sender.clone();
        tokio::spawn(async move {
            let ends = log_ranges(&mut client, leader).await;
            // The receiver is gone if the time is up.
            let _ = sender.send(ends);
        });
    }
    drop(sender);
    let mut result = Ok(());
    while let Some(response) = responses.recv().await {
        match response {
            Ok(found) => ends.extend(found),
            Err(error) => result = Err(error),
        }
    }
    result
}

async fn log_ranges(
    client: &mut ClusterClient,
    leader: NodeId,
) -> Result<BTreeMap<TopicPartition, LogRange>, ClusterError> {
    let starts = log_starts(client, leader).await?;
    let ends = list_offsets(client, leader, LATEST, IsolationLevel::Uncommitted).await?;
    Ok(starts
        .into_iter()
        .filter_map(|(partition, start)| {
            ends.get(&partition).map(|end| (partition, LogRange { start, end: *end }))
        })
        .collect())
}
