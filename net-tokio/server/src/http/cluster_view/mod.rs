//! Extends this broker's snapshot with the partitions, transactions and groups of the other brokers.

mod groups;

use std::collections::BTreeMap;
use std::sync::Arc;
use verdict_collections::IndirectSort;
use verdict_core::api::ClientReport;

use kacrab_protocol::generated as kafka;
use verdict_client::consumer::list_offsets_request;
use verdict_core::cluster::NodeId;
use verdict_core::group_lag::LogStart;
use verdict_core::node::{BlockedPartition, BrokerMetrics, CommittedOffset, PartitionMetrics};
use verdict_core::partition::ProducerDescription;
use verdict_core::txn::{OpenTransaction, TxnState};
use verdict_core::types::{Offset, ProducerId, TopicPartition};

use super::cluster_client::{ClusterClient, ClusterError, Leaders, ProbeResult, call, or_empty};
use super::snapshot::{BrokerSnapshot, partition_metrics};
use verdict_client::consumer::IsolationLevel;

/// The lists omit what the principal may not describe. A request for this name reveals that.
const UNUSED_NAME: &str = "verdict-console-permission-check";

/// The state of the cluster, as far as its brokers have reported it.
pub(super) struct ClusterSnapshot {
    pub(super) snapshot: Arc<BrokerSnapshot>,
    pub(super) leaders: Leaders,
    pub(super) probes: BTreeMap<NodeId, ProbeResult>,
    /// The reasons why data is missing.
    pub(super) failures: Vec<ClusterError>,
    /// Whether every leader has reported its blocked partitions.
    pub(super) knows_blocked: bool,
}

impl ClusterSnapshot {
    /// Returns the state of a standalone broker.
    pub(super) fn standalone(snapshot: Arc<BrokerSnapshot>) -> Self {
        let (leaders, probes, failures) = Default::default();
        Self { snapshot, leaders, probes, failures, knows_blocked: true }
    }

    /// Returns the part of a cluster that this broker knows without asking another.
    pub(super) fn without_other_brokers(local: &BrokerSnapshot, cause: ClusterError) -> Self {
        let mut metrics = local.with_remote_offsets();
        (metrics.knows_groups, metrics.knows_transactions) = (false, false);
        Self { failures: vec![cause], ..Self::standalone(Arc::new(local.with_metrics(metrics))) }
    }
}

pub(super) async fn capture(
    mut client: ClusterClient,
    local: &BrokerSnapshot,
) -> Result<Arc<ClusterSnapshot>, ClusterError> {
    let client = &mut client;
    let probes = client.probe().await;
    let mut metrics = local.broker_metrics.clone();
    metrics.transactions.clear();
    metrics.transactional_ids = 0;
    metrics.group_figures.clear();
    metrics.share.partitions.clear();
    let mut starts = BTreeMap::new();
    for node in client.nodes() {
        starts.extend(or_empty(log_starts(client, node).await)?);
        or_empty(read_partitions(client, node, &starts, &mut metrics).await)?;
    }
    let blocked_before = blocked_partitions(client, &metrics).await?;
    let mut reports = Vec::new();
    for node in client.nodes() {
        reports.extend(or_empty(read_transactions(client, node, &mut metrics).await)?);
        or_empty(groups::read(client, node, &mut metrics).await)?;
    }
    // A transaction that has ended meanwhile would look as if no coordinator knew it.
    metrics.held = blocked_partitions(client, &metrics).await?;
    metrics.held.retain(|it| blocked_before.iter().any(|before| before.partition == it.partition));
    let internal = metrics.topics.iter().filter(|topic| topic.name.is_internal());
    let mut has_coordinators = internal.flat_map(|topic| &topic.partitions).all(|it| it.is_led);
    let mut knows_blocked = true;
    // A coordinator that has moved meanwhile may have been missed on both brokers.
    for node in client.nodes() {
        let served = or_empty(list_offsets(client, node, -1, IsolationLevel::Uncommitted).await)?;
        let has_failed = client.failures.contains_key(&node);
        let led = client.led_by(node);
        let mut coordinated = led.iter().filter(|it| it.topic.is_internal());
        has_coordinators &= coordinated.all(|it| !has_failed && served.contains_key(it));
        knows_blocked &= led.iter().all(|it| !has_failed && served.contains_key(it));
        update_ends(metrics.group_figures.iter_mut().flat_map(|it| &mut it.offsets), &served);
    }
    metrics.transactions.order_by_key(|open| open.start_ms);
    (metrics.knows_transactions, metrics.knows_groups) = (has_coordinators, has_coordinators);
    metrics.groups = metrics.group_figures.len();
    let mut snapshot = local.with_metrics(metrics);
    snapshot.client_reports = reports;
    snapshot.add_log_starts(starts.into_iter());
    Ok(Arc::new(ClusterSnapshot {
        snapshot: Arc::new(snapshot),
        leaders: Arc::clone(&client.leaders),
        probes,
        failures: client.failures.values().cloned().collect(),
        knows_blocked,
    }))
}

/// Applies the ends that were read after the committed offsets. A group may have committed records that
/// were written after the earlier ends were read.
fn update_ends<'a>(
    offsets: impl IntoIterator<Item = &'a mut CommittedOffset>,
    ends: &BTreeMap<TopicPartition, Offset>,
) {
    for committed in offsets {
        if let Some(end) = ends.get(&committed.partition).filter(|_| committed.end >= 0) {
            committed.end = *end;
        }
    }
}

pub(super) fn partition_mut<'a>(
    metrics: &'a mut BrokerMetrics,
    partition: &TopicPartition,
) -> Option<&'a mut PartitionMetrics> {
    let at = metrics.topics.binary_search_by(|topic| topic.name.cmp(&partition.topic)).ok()?;
    metrics.topics[at].partitions.get_mut(usize::try_from(partition.partition).ok()?)
}

pub(super) async fn list_offsets(
    client: &mut ClusterClient,
    node: NodeId,
    timestamp: i64,
    isolation: IsolationLevel,
) -> Result<BTreeMap<TopicPartition, Offset>, ClusterError> {
    let request = list_offsets_request(&client.led_by(node), timestamp, isolation);
    let mut offsets = BTreeMap::new();
    for topic in call!(client, node, ListOffsets 5, request).topics {
        for it in topic.partitions.iter().filter(|it| it.error_code == 0) {
            offsets.insert(TopicPartition::new(topic.name.as_str(), it.partition_index), it.offset);
        }
    }
    Ok(offsets)
}

pub(super) async fn log_starts(
    client: &mut ClusterClient,
    node: NodeId,
) -> Result<BTreeMap<TopicPartition, LogStart>, ClusterError> {
    let mut request = list_offsets_request(&client.led_by(node), -2, IsolationLevel::Uncommitted);
    LogStart::extend_request(&mut request);
    let mut starts = BTreeMap::new();
    for topic in call!(client, node, ListOffsets 6, request).topics {
        for it in topic.partitions.iter().filter(|it| it.error_code == 0) {
            let partition = TopicPartition::new(topic.name.as_str(), it.partition_index);
            starts.insert(partition, LogStart::from_response(it));
        }
    }
    Ok(starts)
}

async fn read_partitions(
    client: &mut ClusterClient,
    node: NodeId,
    starts: &BTreeMap<TopicPartition, LogStart>,
    metrics: &mut BrokerMetrics,
) -> Result<(), ClusterError> {
    let request = kafka::DescribeLogDirsRequestData::default().with_topics(None);
    let mut sizes = BTreeMap::new();
    let dirs = call!(client, node, DescribeLogDirs 4, request).results;
    for topic in dirs.iter().flat_map(|it| &it.topics) {
        for it in &topic.partitions {
            let partition = TopicPartition::new(topic.name.as_str(), it.partition_index);
            sizes.insert(partition, it.partition_size.try_into().unwrap_or(0));
        }
    }
    // Offsets only grow and `starts` was read first, so in this order none exceeds the next.
    let stable = list_offsets(client, node, -1, IsolationLevel::Committed).await?;
    for (partition, end) in list_offsets(client, node, -1, IsolationLevel::Uncommitted).await? {
        if let Some(log) = partition_mut(metrics, &partition)
            && let Some(start) = starts.get(&partition)
            && let Some(&last_stable_offset) = stable.get(&partition)
            && let Some(&bytes) = sizes.get(&partition)
        {
            *log = PartitionMetrics {
                is_led: true,
                is_led_elsewhere: false,
                log_start: start.offset,
                last_stable_offset,
                high_watermark: end,
                log_end: end,
                bytes,
                ..*log
            };
        }
    }
    Ok(())
}

/// Returns the producers of the selected partitions.
async fn producers(
    client: &mut ClusterClient,
    is_selected: impl Fn(&TopicPartition) -> bool,
) -> Result<Vec<(TopicPartition, ProducerDescription)>, ClusterError> {
    let mut found = Vec::new();
    for node in client.nodes() {
        let mut partitions = client.led_by(node);
        partitions.retain(&is_selected);
        let mut request = kafka::DescribeProducersRequestData::default();
        for of_topic in partitions.chunk_by(|one, other| one.topic == other.topic) {
            request.topics.push(kafka::describe_producers_request::TopicRequest {
                name: of_topic[0].topic.to_string().into(),
                partition_indexes: of_topic.iter().map(|it| it.partition).collect(),
                ..Default::default()
            });
        }
        let described = async { Ok(call!(client, node, DescribeProducers 0, request).topics) };
        for topic in or_empty(described.await)? {
            for partition in topic.partitions {
                let key = TopicPartition::new(topic.name.as_str(), partition.partition_index);
                for it in partition.active_producers {
                    let producer = ProducerDescription {
                        producer_id: it.producer_id,
                        producer_epoch: it.producer_epoch,
                        last_sequence: it.last_sequence,
                        last_timestamp_ms: it.last_timestamp,
                        coordinator_epoch: it.coordinator_epoch,
                        current_txn_start_offset: it.current_txn_start_offset,
                    };
                    found.push((key.clone(), producer));
                }
            }
        }
    }
    Ok(found)
}

/// Returns the partitions in which the transaction at the last stable offset is still open.
async fn blocked_partitions(
    client: &mut ClusterClient,
    metrics: &BrokerMetrics,
) -> Result<Vec<BlockedPartition>, ClusterError> {
    let is_unstable = |partition: &TopicPartition| {
        partition_metrics(metrics, partition)
            .is_some_and(|it| it.last_stable_offset < it.high_watermark)
    };
    let mut open = producers(client, is_unstable).await?;
    open.retain(|(_, producer)| producer.current_txn_start_offset >= 0);
    open.order_by_key(|(partition, it)| (partition.clone(), it.current_txn_start_offset));
    let blocked = open.chunk_by(|one, other| one.0 == other.0).filter_map(|of_partition| {
        let ((partition, producer), later) = of_partition.split_first()?;
        let log = partition_metrics(metrics, partition)?;
        let last_stable_offset = log.last_stable_offset;
        (producer.current_txn_start_offset <= last_stable_offset).then(|| BlockedPartition {
            partition: partition.clone(),
            last_stable_offset,
            hidden: log.high_watermark.abs_diff(last_stable_offset),
            producer: *producer,
            waiting: later.iter().map(|(_, it)| it.producer_id).collect(),
        })
    });
    Ok(blocked.collect())
}

async fn read_transactions(
    client: &mut ClusterClient,
    node: NodeId,
    metrics: &mut BrokerMetrics,
) -> Result<Vec<ClientReport>, ClusterError> {
    use TxnState::{Ongoing, PrepareAbort, PrepareCommit, PrepareEpochFence};
    let open_state = |name: &str| {
        TxnState::from_name(name).filter(|state| {
            matches!(state, Ongoing | PrepareAbort | PrepareCommit | PrepareEpochFence)
        })
    };
    let mut request = kafka::ListTransactionsRequestData::default();
    request._unknown_tagged_fields.push(ClientReport::field(&[]));
    let response = call!(client, node, ListTransactions 0, request);
    let mut listed = response.transaction_states;
    metrics.transactional_ids += listed.len();
    listed.retain(|it| open_state(it.transaction_state.as_str()).is_some());
    let mut request = kafka::DescribeTransactionsRequestData::default();
    request.transactional_ids.extend(listed.into_iter().map(|it| it.transactional_id));
    request.transactional_ids.push(UNUSED_NAME.to_owned().into());
    for it in call!(client, node, DescribeTransactions 0, request).transaction_states {
        let Some(state) = open_state(it.transaction_state.as_str()) else { continue };
        metrics.transactions.push(OpenTransaction {
            transactional_id: it.transactional_id.as_str().into(),
            producer_id: it.producer_id,
            producer_epoch: it.producer_epoch,
            state,
            start_ms: it.transaction_start_time_ms,
            timeout_ms: (it.transaction_timeout_ms != i32::MAX)
                .then_some(it.transaction_timeout_ms),
            partitions: it.topics.iter().map(|topic| topic.partitions.len()).sum(),
        });
    }
    Ok(ClientReport::decode(&response._unknown_tagged_fields).unwrap_or_default())
}

/// The partitions that know a producer id, and its transactional id.
pub(super) struct ProducerUse {
    pub(super) partitions: Vec<(TopicPartition, ProducerDescription)>,
    pub(super) transactional_id: Option<String>,
    /// The reason why the partitions of other brokers are missing.
    pub(super) failure: Option<ClusterError>,
}

pub(super) async fn find_producer(
    client: &mut ClusterClient,
    id: ProducerId,
) -> Result<ProducerUse, ClusterError> {
    client.probe().await;
    let mut partitions = producers(client, |_| true).await?;
    partitions.retain(|(_, producer)| producer.producer_id == id);
    let mut transactional_id = None;
    for node in client.nodes() {
        let request =
            kafka::ListTransactionsRequestData::default().with_producer_id_filters(vec![id]);
        let listed =
            async { Ok(call!(client, node, ListTransactions 0, request).transaction_states) };
        if let Some(owner) = or_empty(listed.await)?.pop() {
            transactional_id = Some(owner.transactional_id.to_string());
        }
    }
    let failure = client.failures.values().next().cloned();
    Ok(ProducerUse { partitions, transactional_id, failure })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_that_overtook_the_first_end_still_lags_behind_the_second() {
        let partition = TopicPartition::new("t", 0);
        let mut committed = CommittedOffset {
            partition: partition.clone(),
            offset: 15,
            end: 10,
            unchanged_since_ms: None,
        };
        update_ends([&mut committed], &BTreeMap::from([(partition, 40)]));
        assert_eq!(committed.lag(), 25);
    }
}
