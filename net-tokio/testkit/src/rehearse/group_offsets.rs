//! The requests with which a rehearsal prepares and inspects the offsets of the program's groups.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::describe_configs_request::DescribeConfigsResource;
use kacrab_protocol::generated::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kacrab_protocol::generated::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kacrab_protocol::generated::offset_commit_request::{
    OffsetCommitRequestData, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kacrab_protocol::generated::{
    DescribeConfigsRequestData, DescribeShareGroupOffsetsRequestData,
    IncrementalAlterConfigsRequestData,
};
use verdict_client::routing::Target;
use verdict_client::{ClientError, check, unexpected};
use verdict_core::types::{Offset, TopicPartition};
use verdict_core::wire::{Request, Response, code_of};

use crate::topics::{KitClient, TopicReader};

/// The `ConfigResource.Type` of a group, and the `ConfigSource` of its overrides.
const GROUP: i8 = 32;
const GROUP_CONFIG_SOURCE: i8 = 8;
const OFFSET_RESET: KafkaString = KafkaString::from_static("share.auto.offset.reset");

/// Commits offset 0 for the partitions of these topics for which a consumer group has no offset, as
/// if the group had been running before the input arrived.
pub(super) async fn commit_start(
    broker: SocketAddr,
    group: &str,
    topics: &[String],
) -> Result<(), ClientError> {
    let mut reader = TopicReader::connect(broker).await?;
    let committed =
        reader.offsets(&[group.to_owned()].into()).await?.remove(group).unwrap_or_default();
    let mut data = OffsetCommitRequestData::default().with_group_id(group.to_owned().into());
    for (name, count) in
        reader.topics().await?.into_iter().filter(|(name, _)| topics.contains(name))
    {
        let missing = (0..count)
            .filter(|index| !committed.contains_key(&TopicPartition::new(&*name, *index)));
        let partitions = missing
            .map(|index| OffsetCommitRequestPartition::default().with_partition_index(index))
            .collect();
        data.topics.push(
            OffsetCommitRequestTopic::default().with_name(name.into()).with_partitions(partitions),
        );
    }
    let mut client = KitClient::connect(broker).await?;
    let coordinator = Target::GroupCoordinator(group.to_owned());
    check(code_of(&client.call(&coordinator, 8, &Request::OffsetCommit(data)).await?))
}

/// Lets a share group start at the earliest offset, unless its configuration says where it starts. By
/// default it would skip the input, which is loaded before the program runs.
pub(super) async fn start_at_earliest(broker: SocketAddr, group: &str) -> Result<(), ClientError> {
    let mut client = KitClient::connect(broker).await?;
    let group = KafkaString::from(group.to_owned());
    let resource = DescribeConfigsResource::default()
        .with_resource_type(GROUP)
        .with_resource_name(group.clone())
        .with_configuration_keys(Some(vec![OFFSET_RESET]));
    let data = DescribeConfigsRequestData::default().with_resources(vec![resource]);
    let response = client.call(&Target::Bootstrap, 4, &Request::DescribeConfigs(data)).await?;
    let Response::DescribeConfigs(data) = response else { return Err(unexpected(&response)) };
    let mut configs = data.results.iter().flat_map(|it| &it.configs);
    if configs.any(|it| it.config_source == GROUP_CONFIG_SOURCE) {
        return Ok(());
    }
    let config = AlterableConfig::default()
        .with_name(OFFSET_RESET)
        .with_value(Some(KafkaString::from_static("earliest")));
    let resource = AlterConfigsResource::default()
        .with_resource_type(GROUP)
        .with_resource_name(group)
        .with_configs(vec![config]);
    let data = IncrementalAlterConfigsRequestData::default().with_resources(vec![resource]);
    check(code_of(
        &client.call(&Target::Bootstrap, 1, &Request::IncrementalAlterConfigs(data)).await?,
    ))
}

/// Returns the start offsets of a group, which take the place of committed offsets.
pub(super) async fn start_offsets(
    broker: SocketAddr,
    group: &str,
) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
    let mut client = KitClient::connect(broker).await?;
    let coordinator = Target::GroupCoordinator(group.to_owned());
    let group = DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(KafkaString::from(group.to_owned()))
        .with_topics(None);
    let data = DescribeShareGroupOffsetsRequestData::default().with_groups(vec![group]);
    let response = client.call(&coordinator, 0, &Request::DescribeShareGroupOffsets(data)).await?;
    let Response::DescribeShareGroupOffsets(data) = response else {
        return Err(unexpected(&response));
    };
    let mut starts = BTreeMap::new();
    for group in data.groups {
        check(group.error_code)?;
        for topic in group.topics {
            for it in topic.partitions {
                check(it.error_code)?;
                let partition = TopicPartition::new(topic.topic_name.as_str(), it.partition_index);
                if it.start_offset >= 0 {
                    starts.insert(partition, it.start_offset);
                }
            }
        }
    }
    Ok(starts)
}
