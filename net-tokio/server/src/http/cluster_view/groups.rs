//! Reads the groups of one coordinator.

use std::collections::BTreeMap;
use verdict_client::assignments;

use kacrab_protocol::{KafkaString, generated as kafka};
use verdict_collections::IndirectSort;
use verdict_core::cluster::NodeId;
use verdict_core::group::{GroupView, MemberView};
use verdict_core::group_lag;
use verdict_core::node::{BrokerMetrics, CommittedOffset, GroupMetrics, SharePartitionMetrics};
use verdict_core::types::TopicPartition;
use verdict_core::wire::streams::DescribeRequest;

use crate::http::cluster_client::{ClusterClient, ClusterError, call, or_empty};
use crate::http::snapshot::partition_metrics;

const STATES: [&str; 8] = [
    "Empty",
    "Stable",
    "PreparingRebalance",
    "CompletingRebalance",
    "Assigning",
    "Reconciling",
    "NotReady",
    "Dead",
];

/// The group ids of each type, such as `classic`.
struct GroupIds(Vec<kafka::list_groups_response::ListedGroup>);

impl GroupIds {
    fn of(&self, kind: &str) -> Vec<KafkaString> {
        let groups = self.0.iter().filter(|it| it.group_type.as_str().eq_ignore_ascii_case(kind));
        groups.map(|it| it.group_id.clone()).collect()
    }
}

/// Adds the groups to metrics that have the offsets of all partitions.
pub(super) async fn read(
    client: &mut ClusterClient,
    node: NodeId,
    metrics: &mut BrokerMetrics,
) -> Result<(), ClusterError> {
    let ids =
        GroupIds(call!(client, node, ListGroups 5, kafka::ListGroupsRequestData::default()).groups);
    let mut members = members(client, node, &ids).await?;
    let mut offsets = committed_offsets(client, node, &ids, metrics).await?;
    let has_share_offsets =
        or_empty(read_share_offsets(client, node, &ids, metrics).await.map(|()| true))?;
    for listed in ids.0 {
        let id = listed.group_id.as_str();
        let kind = listed.group_type.as_str().to_lowercase();
        let members = members.remove(id).unwrap_or_default();
        let offsets = offsets.remove(id).unwrap_or_default();
        let state =
            STATES.into_iter().find(|it| *it == listed.group_state.as_str()).unwrap_or("Unknown");
        metrics.group_figures.push(GroupMetrics {
            group: GroupView {
                id: id.into(),
                state,
                is_consumer: kind != "classic",
                members: members.len(),
            },
            members,
            offsets,
            is_cut: kind == "share" && !has_share_offsets,
            is_share: kind == "share",
        });
    }
    Ok(())
}

async fn members(
    client: &mut ClusterClient,
    node: NodeId,
    ids: &GroupIds,
) -> Result<BTreeMap<String, Vec<MemberView>>, ClusterError> {
    let mut all: BTreeMap<String, Vec<MemberView>> = BTreeMap::new();
    // Three responses have different types with the same field names.
    macro_rules! add {
        ($groups:expr, |$member:ident| $instance:expr, $partitions:expr) => {
            for group in $groups {
                for $member in group.members {
                    let instance: Option<KafkaString> = $instance;
                    all.entry(group.group_id.to_string()).or_default().push(MemberView {
                        id: $member.member_id.as_str().into(),
                        instance: instance.map(|it| it.as_str().into()),
                        client_id: $member.client_id.as_str().into(),
                        client_host: $member.client_host.as_str().into(),
                        partitions: $partitions,
                    });
                }
            }
        };
    }
    macro_rules! assigned {
        ($member:ident) => {{
            let topics = $member.assignment.topic_partitions.into_iter();
            topics.map(|it| (it.topic_name.as_str().into(), it.partitions)).collect()
        }};
    }
    let request = kafka::DescribeGroupsRequestData::default().with_groups(ids.of("classic"));
    let groups = call!(client, node, DescribeGroups 5, request).groups;
    add!(groups, |it| it.group_instance_id, assignments::classic(it.member_assignment));
    let request =
        kafka::ConsumerGroupDescribeRequestData::default().with_group_ids(ids.of("consumer"));
    add!(
        call!(client, node, ConsumerGroupDescribe 0, request).groups,
        |it| it.instance_id,
        assigned!(it)
    );
    let request = kafka::ShareGroupDescribeRequestData::default().with_group_ids(ids.of("share"));
    add!(call!(client, node, ShareGroupDescribe 1, request).groups, |it| None, assigned!(it));
    let group_ids = ids.of("streams").iter().map(|id| id.as_str().into()).collect();
    let request = DescribeRequest { group_ids, ..Default::default() };
    for group in call!(client, node, StreamsGroupDescribe 0, request).groups {
        let members = group.members.iter().map(|it| MemberView {
            id: it.member_id.clone(),
            instance: it.instance_id.clone(),
            client_id: it.client_id.clone(),
            client_host: it.client_host.clone(),
            partitions: assignments::streams(&group, it),
        });
        all.insert(group.group_id.to_string(), members.collect());
    }
    Ok(all)
}

async fn committed_offsets(
    client: &mut ClusterClient,
    node: NodeId,
    ids: &GroupIds,
    metrics: &BrokerMetrics,
) -> Result<BTreeMap<String, Vec<CommittedOffset>>, ClusterError> {
    let mut request = kafka::OffsetFetchRequestData::default();
    for id in ["classic", "consumer", "streams"].into_iter().flat_map(|kind| ids.of(kind)) {
        let group = kafka::offset_fetch_request::OffsetFetchRequestGroup::default();
        request.groups.push(group.with_group_id(id).with_topics(None));
    }
    group_lag::request_unchanged_since(&mut request);
    let mut all = BTreeMap::new();
    for group in call!(client, node, OffsetFetch 8, request).groups {
        let mut offsets = Vec::new();
        for topic in group.topics {
            for it in topic.partitions.iter().filter(|it| it.committed_offset >= 0) {
                let partition = TopicPartition::new(topic.name.as_str(), it.partition_index);
                if let Some(log) = partition_metrics(metrics, &partition) {
                    offsets.push(CommittedOffset {
                        partition,
                        offset: it.committed_offset,
                        end: if log.is_led { log.high_watermark } else { -1 },
                        unchanged_since_ms: group_lag::unchanged_since_ms(it),
                    });
                }
            }
        }
        offsets.order_by(|one, other| one.partition.cmp(&other.partition));
        all.insert(group.group_id.to_string(), offsets);
    }
    Ok(all)
}

async fn read_share_offsets(
    client: &mut ClusterClient,
    node: NodeId,
    ids: &GroupIds,
    metrics: &mut BrokerMetrics,
) -> Result<(), ClusterError> {
    let mut request = kafka::DescribeShareGroupOffsetsRequestData::default();
    for id in ids.of("share") {
        let group = kafka::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup::default();
        request.groups.push(group.with_group_id(id).with_topics(None));
    }
    for group in call!(client, node, DescribeShareGroupOffsets 1, request).groups {
        for topic in group.topics {
            for it in topic.partitions.iter().filter(|it| it.start_offset >= 0 && it.lag >= 0) {
                let partition = TopicPartition::new(topic.topic_name.as_str(), it.partition_index);
                let Some(log) = partition_metrics(metrics, &partition) else { continue };
                let end = log.high_watermark.max(it.start_offset + it.lag);
                metrics.share.partitions.push(SharePartitionMetrics {
                    group: group.group_id.as_str().into(),
                    partition,
                    start: it.start_offset,
                    end,
                    complete: end - it.start_offset - it.lag,
                    // The console does not show this.
                    in_flight: 0,
                });
            }
        }
    }
    Ok(())
}
