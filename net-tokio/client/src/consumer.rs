//! Reads metadata, configuration and raw record batches from a cluster, over one connection per
//! broker.

use kacrab_protocol::generated::describe_configs_response::DescribeConfigsResourceResult;
use std::collections::BTreeMap;
use verdict_core::metadata::{UNIMPLEMENTED_TOPIC_CONFIGS, topic_config};

use bytes::Bytes;
use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::describe_configs_request::{
    DescribeConfigsRequestData, DescribeConfigsResource,
};
use kacrab_protocol::generated::fetch_request::{FetchPartition, FetchRequestData, FetchTopic};
use kacrab_protocol::generated::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequestData, ListOffsetsTopic,
};
use kacrab_protocol::generated::{
    ApiKey, InitProducerIdRequestData, ListConfigResourcesRequestData, MetadataRequestData,
};
use verdict_core::batch;
use verdict_core::types::{Offset, TopicId, TopicPartition};
use verdict_core::wire::{ApiVersionsRequest, FetchResponse, Request, Response};

use crate::routing::Router;
use crate::{Client, ClientError, ClientSecurity, check, unexpected};

/// The `ConfigResource.Type` of a topic.
const TOPIC: i8 = 2;
/// The `ConfigSource` of a topic-level override.
const TOPIC_CONFIG_SOURCE: i8 = 1;
/// The `ConfigResource.Type` of a group, and the `ConfigSource` of its overrides.
const GROUP: i8 = 32;
const GROUP_CONFIG_SOURCE: i8 = 8;
/// The `ConfigResource.Type` of a broker, and the `ConfigSource` of a built-in default.
const BROKER: i8 = 4;
const DEFAULT_CONFIG_SOURCE: i8 = 5;
/// The ListOffsets timestamp that selects the log start offset.
const EARLIEST: i64 = -2;
/// The Fetch size limits for one partition and for the whole response.
const PARTITION_BYTES: i32 = 8 << 20;
const FETCH_BYTES: i32 = 48 << 20;

/// The topic id and leader of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionLeader {
    /// The id of the partition's topic.
    pub topic_id: TopicId,
    /// The id of the leader, or -1 if there is none.
    pub leader: i32,
}

/// The config overrides by group id and config name.
pub type GroupConfigs = BTreeMap<String, BTreeMap<String, String>>;

/// The metadata of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterMetadata {
    /// The cluster id from Metadata.
    pub cluster_id: String,
    /// Every partition, with its leader.
    pub partitions: BTreeMap<TopicPartition, PartitionLeader>,
}

/// The isolation level of a Fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IsolationLevel {
    /// Returns all records up to the high watermark.
    Uncommitted,
    /// Returns the records below the last stable offset, with the list of aborted transactions.
    Committed,
}

/// The result of a Fetch request for one partition.
#[derive(Debug)]
pub struct FetchedPartition {
    /// The partition that was fetched.
    pub topic: TopicPartition,
    /// The partition's error code, or 0.
    pub error_code: i16,
    /// The partition's high watermark.
    pub high_watermark: Offset,
    /// The partition's last stable offset.
    pub last_stable: Offset,
    /// The producer id and first offset of each aborted transaction in the fetched range. Empty for
    /// `read_uncommitted`.
    pub aborted: Vec<(i64, Offset)>,
    /// The record batches as stored in the log.
    pub batches: Bytes,
}

impl FetchedPartition {
    /// Returns the partitions of a response whose records are all in memory.
    #[must_use]
    pub fn all_of(response: FetchResponse) -> Vec<Self> {
        let mut fetched = Vec::new();
        for (topic, records) in response.data.responses.into_iter().zip(response.records) {
            for (partition, parts) in topic.partitions.into_iter().zip(records) {
                let aborted = partition.aborted_transactions.iter().flatten();
                fetched.push(Self {
                    topic: TopicPartition::new(topic.topic.as_str(), partition.partition_index),
                    error_code: partition.error_code,
                    high_watermark: partition.high_watermark,
                    last_stable: partition.last_stable_offset,
                    aborted: aborted.map(|it| (it.producer_id, it.first_offset)).collect(),
                    batches: batch::join(&parts),
                });
            }
        }
        fetched
    }
}

/// Builds a Fetch request without a session, for version 12 or lower.
#[must_use]
pub fn fetch_request(
    wanted: &[(TopicPartition, Offset)],
    wait_ms: i32,
    isolation: IsolationLevel,
) -> FetchRequestData {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for (topic, offset) in wanted {
        let partition = FetchPartition::default()
            .with_partition(topic.partition)
            .with_current_leader_epoch(-1)
            .with_fetch_offset(*offset)
            .with_last_fetched_epoch(-1)
            .with_log_start_offset(-1)
            .with_partition_max_bytes(PARTITION_BYTES);
        match topics.last_mut().filter(|last| last.topic.as_str() == topic.topic.as_str()) {
            Some(last) => last.partitions.push(partition),
            None => topics.push(
                FetchTopic::default()
                    .with_topic(topic.topic.to_kafka())
                    .with_partitions(vec![partition]),
            ),
        }
    }
    FetchRequestData::default()
        .with_replica_id(-1)
        .with_max_wait_ms(wait_ms)
        .with_min_bytes(1)
        .with_max_bytes(FETCH_BYTES)
        .with_isolation_level(i8::from(isolation == IsolationLevel::Committed))
        .with_session_epoch(-1)
        .with_topics(topics)
}

/// Builds a ListOffsets request for the offset of `timestamp` in each partition.
#[must_use]
pub fn list_offsets_request(
    partitions: &[TopicPartition],
    timestamp: i64,
    isolation: IsolationLevel,
) -> ListOffsetsRequestData {
    let topic = |same: &[TopicPartition]| {
        let partition = |it: &TopicPartition| {
            ListOffsetsPartition::default()
                .with_partition_index(it.partition)
                .with_current_leader_epoch(-1)
                .with_timestamp(timestamp)
        };
        ListOffsetsTopic::default()
            .with_name(same[0].topic.to_kafka())
            .with_partitions(same.iter().map(partition).collect())
    };
    ListOffsetsRequestData::default()
        .with_replica_id(-1)
        .with_isolation_level(i8::from(isolation == IsolationLevel::Committed))
        .with_topics(
            partitions.chunk_by(|one, other| one.topic == other.topic).map(topic).collect(),
        )
}

impl ClusterMetadata {
    /// Returns a partition that has no leader and therefore cannot be read now, if there is one.
    pub fn without_leader(&self) -> Option<&TopicPartition> {
        self.partitions
            .iter()
            .find(|(_, partition_leader)| partition_leader.leader < 0)
            .map(|(topic, _)| topic)
    }
}

/// A client that reads from a cluster.
pub struct ClusterReader {
    bootstrap: String,
    /// The brokers and routes that this client knows.
    pub router: Router,
    /// The highest version of each API on the bootstrap broker. All brokers are assumed to support
    /// it.
    versions: BTreeMap<i16, i16>,
    /// The finalized feature levels.
    pub features: BTreeMap<String, i16>,
}

impl ClusterReader {
    /// Connects to the bootstrap broker and reads its API versions and feature levels.
    pub async fn connect(
        bootstrap: &str,
        security: &ClientSecurity,
        client_id: &'static str,
    ) -> Result<Self, ClientError> {
        let mut source = Self {
            bootstrap: bootstrap.to_owned(),
            router: Router::new(client_id, security.clone()),
            versions: BTreeMap::new(),
            features: BTreeMap::new(),
        };
        let request = Request::ApiVersions(ApiVersionsRequest {
            client_software_name: KafkaString::from(client_id.to_owned()),
            client_software_version: KafkaString::from(env!("CARGO_PKG_VERSION").to_owned()),
            ..ApiVersionsRequest::default()
        });
        let response = match source.router.call(bootstrap.to_owned(), 3, &request).await? {
            // A broker that does not support version 3 lists its versions in a version 0 response.
            Response::ApiVersions(response) | Response::ApiVersionsUnsupported(response) => {
                response
            }
            other => return Err(unexpected(&other)),
        };
        source.versions =
            response.api_keys.iter().map(|api| (api.api_key, api.max_version)).collect();
        source.features = response
            .finalized_features
            .iter()
            .map(|feature| (feature.name.to_string(), feature.max_version_level))
            .collect();
        Ok(source)
    }

    /// Returns the highest version of an API, or `None` if the broker does not support the API.
    #[must_use]
    pub fn max_version(&self, api: ApiKey) -> Option<i16> {
        self.versions.get(&(api as i16)).copied()
    }

    /// Returns the address to which [`Self::connection`] connects.
    #[must_use]
    pub fn address(&self, broker: Option<i32>) -> &str {
        broker.and_then(|id| self.router.addresses.get(&id)).unwrap_or(&self.bootstrap)
    }

    /// Returns an open connection to a broker, or to the bootstrap address if `broker` is `None`. If a
    /// request on it fails, the caller must call [`Self::disconnect`].
    pub async fn connection(&mut self, broker: Option<i32>) -> Result<&mut Client, ClientError> {
        let address = self.address(broker).to_owned();
        let is_open = self.router.idle.get_mut(&address).is_some_and(Client::is_quiet);
        if !is_open {
            self.router.idle.remove(&address);
        }
        let client = self.router.check_out(&address).await?;
        Ok(self.router.idle.entry(address).or_insert(client))
    }

    /// Closes all connections.
    pub fn disconnect(&mut self) {
        self.router.idle.clear();
    }

    /// Sends a request once to [`Self::address`], with the highest supported version up to `version`.
    async fn call(
        &mut self,
        broker: Option<i32>,
        version: i16,
        request: &Request,
    ) -> Result<Response, ClientError> {
        let address = self.address(broker).to_owned();
        let supported = self.max_version(request.api_key()).unwrap_or(0);
        self.router.call(address, version.min(supported), request).await
    }

    /// Fetches the metadata of all topics.
    pub async fn metadata(&mut self) -> Result<ClusterMetadata, ClientError> {
        let data = MetadataRequestData::default().with_topics(None);
        let request = Request::Metadata(data);
        let response = self.call(None, 12, &request).await?;
        let Response::Metadata(response) = response else { return Err(unexpected(&response)) };
        if response.brokers.is_empty() {
            // The broker has just started, and its topics would appear to be deleted.
            return Err(ClientError::Protocol(
                "the broker has not loaded the cluster metadata yet".to_owned(),
            ));
        }
        let cluster_id = response.cluster_id.map(|id| id.to_string()).unwrap_or_default();
        self.router.addresses.clear();
        for broker in &response.brokers {
            self.router.add_broker(broker.node_id, &broker.host, broker.port);
        }
        let mut partitions = BTreeMap::new();
        for topic in response.topics.iter().filter(|topic| topic.error_code == 0) {
            let Some(name) = &topic.name else { continue };
            let name = name.to_string();
            let topic_id = match TopicId::from(topic.topic_id) {
                TopicId(0) => id_by_name(&cluster_id, &name),
                id => id,
            };
            for partition in &topic.partitions {
                let partition_leader = PartitionLeader { topic_id, leader: partition.leader_id };
                partitions.insert(
                    TopicPartition::new(&*name, partition.partition_index),
                    partition_leader,
                );
            }
        }
        Ok(ClusterMetadata { cluster_id, partitions })
    }

    /// Fetches with `read_uncommitted` from partitions that one broker leads.
    pub async fn fetch(
        &mut self,
        broker: i32,
        wanted: &[(TopicPartition, Offset)],
        wait_ms: i32,
    ) -> Result<Vec<FetchedPartition>, ClientError> {
        self.fetch_as(broker, wanted, wait_ms, IsolationLevel::Uncommitted).await
    }

    /// Like [`Self::fetch`], with the given isolation level.
    pub async fn fetch_as(
        &mut self,
        broker: i32,
        wanted: &[(TopicPartition, Offset)],
        wait_ms: i32,
        isolation: IsolationLevel,
    ) -> Result<Vec<FetchedPartition>, ClientError> {
        let request = Request::Fetch(fetch_request(wanted, wait_ms, isolation));
        // The last version that identifies topics by name.
        match self.call(Some(broker), 12, &request).await? {
            Response::Fetch(response) => Ok(FetchedPartition::all_of(response)),
            other => Err(unexpected(&other)),
        }
    }

    /// Returns the log start offset of a partition.
    pub async fn log_start(
        &mut self,
        broker: i32,
        topic: &TopicPartition,
    ) -> Result<Offset, ClientError> {
        let data = list_offsets_request(
            std::slice::from_ref(topic),
            EARLIEST,
            IsolationLevel::Uncommitted,
        );
        let request = Request::ListOffsets(data);
        let response = self.call(Some(broker), 5, &request).await?;
        let Response::ListOffsets(response) = response else { return Err(unexpected(&response)) };
        let found = response.topics.first().and_then(|topic| topic.partitions.first());
        match found {
            Some(found) if found.error_code == 0 => Ok(found.offset),
            Some(found) => Err(ClientError::Refused(found.error_code.into())),
            None => Err(ClientError::Protocol(
                "the ListOffsets response does not contain the partition".to_owned(),
            )),
        }
    }

    /// Returns the configuration overrides of a topic.
    pub async fn configs(&mut self, topic: &str) -> Result<BTreeMap<String, String>, ClientError> {
        self.overrides(TOPIC, topic, |config| config.config_source == TOPIC_CONFIG_SOURCE).await
    }

    /// Returns the overrides with which a topic on a Verdict broker with default settings behaves as it does here.
    #[doc(hidden)]
    pub async fn equivalent_configs(
        &mut self,
        topic: &str,
    ) -> Result<BTreeMap<String, String>, ClientError> {
        self.overrides(TOPIC, topic, |config| {
            let known = topic_config(config.name.as_str())
                .filter(|it| !UNIMPLEMENTED_TOPIC_CONFIGS.contains(&it.name));
            config.config_source == TOPIC_CONFIG_SOURCE
                || known
                    .zip(config.value.as_ref())
                    .is_some_and(|(it, value)| it.default != value.as_str())
        })
        .await
    }

    /// Returns the configs of a broker that are not built-in defaults.
    #[doc(hidden)]
    pub async fn broker_configs(
        &mut self,
        id: i32,
    ) -> Result<BTreeMap<String, String>, ClientError> {
        self.overrides(BROKER, &id.to_string(), |it| it.config_source != DEFAULT_CONFIG_SOURCE)
            .await
    }

    /// Returns the config overrides of all groups. A broker before Apache Kafka 4.1 cannot list them,
    /// and the result is empty.
    pub async fn group_configs(&mut self) -> Result<GroupConfigs, ClientError> {
        let mut configs = GroupConfigs::new();
        if self.max_version(ApiKey::ListConfigResources) < Some(1) {
            // Apache Kafka 4.0 added group configs, and this version.
            if self.max_version(ApiKey::ConsumerGroupHeartbeat) >= Some(1) {
                tracing::warn!("this broker cannot list its group configs, so none are copied");
            }
            return Ok(configs);
        }
        let data = ListConfigResourcesRequestData::default().with_resource_types(vec![GROUP]);
        let response = self.call(None, 1, &Request::ListConfigResources(data)).await?;
        let Response::ListConfigResources(response) = response else {
            return Err(unexpected(&response));
        };
        check(response.error_code)?;
        for resource in response.config_resources {
            let group = resource.resource_name.to_string();
            let overrides = self
                .overrides(GROUP, &group, |config| config.config_source == GROUP_CONFIG_SOURCE)
                .await?;
            configs.insert(group, overrides);
        }
        Ok(configs)
    }

    async fn overrides(
        &mut self,
        resource_type: i8,
        name: &str,
        is_wanted: fn(&DescribeConfigsResourceResult) -> bool,
    ) -> Result<BTreeMap<String, String>, ClientError> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(resource_type)
            .with_resource_name(KafkaString::from(name.to_owned()))
            .with_configuration_keys(None);
        let data = DescribeConfigsRequestData::default().with_resources(vec![resource]);
        // Only a broker itself describes its configs.
        let broker = name.parse().ok().filter(|_| resource_type == BROKER);
        let response = self.call(broker, 4, &Request::DescribeConfigs(data)).await?;
        let Response::DescribeConfigs(response) = response else {
            return Err(unexpected(&response));
        };
        response.results.iter().try_for_each(|result| check(result.error_code))?;
        let results = response.results.iter().flat_map(|result| &result.configs);
        let overrides = results.filter(|config| is_wanted(config));
        Ok(overrides
            .filter_map(|config| {
                Some((config.name.to_string(), config.value.as_ref()?.to_string()))
            })
            .collect())
    }

    /// Allocates a new producer id from the cluster.
    pub async fn producer_id(&mut self) -> Result<i64, ClientError> {
        let data = InitProducerIdRequestData::default()
            .with_transactional_id(None)
            .with_transaction_timeout_ms(1_000)
            .with_producer_id(-1)
            .with_producer_epoch(-1);
        let response = self.call(None, 4, &Request::InitProducerId(data)).await?;
        let Response::InitProducerId(data) = response else { return Err(unexpected(&response)) };
        check(data.error_code)?;
        Ok(data.producer_id)
    }
}

/// Derives an id for a topic of Apache Kafka before 2.8, which has no topic ids. The id is the
/// 128-bit FNV-1a hash of the cluster id and the name. It must be stable, because a mirror resumes
/// by topic id.
fn id_by_name(cluster_id: &str, name: &str) -> TopicId {
    const BASIS: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
    const PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;
    let bytes = cluster_id.bytes().chain([0]).chain(name.bytes());
    TopicId(bytes.fold(BASIS, |hash, byte| (hash ^ u128::from(byte)).wrapping_mul(PRIME)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn derived_topic_ids_are_distinct_and_stable() {
        let ids = ["a", "b", "ab"].map(|name| id_by_name("cluster", name));
        assert!(ids[0] != ids[1] && ids[1] != ids[2] && ids[0] != ids[2], "{ids:?}");
        assert_ne!(id_by_name("cluster", "a"), id_by_name("other", "a"));
        // The FNV reference value. Changing the hash would break mirrors that are in progress.
        assert_eq!(id_by_name("", ""), TopicId(0xd228_cb69_101a_8caf_7891_2b70_4e4a_147f));
    }

    #[test]
    fn partition_without_leader_is_found() {
        let partition_leader = |leader| PartitionLeader { topic_id: TopicId(5), leader };
        let topics = [
            (TopicPartition::new("t", 0), partition_leader(1)),
            (TopicPartition::new("t", 1), partition_leader(-1)),
        ];
        let mut metadata = ClusterMetadata { cluster_id: String::new(), partitions: topics.into() };
        assert_eq!(metadata.without_leader(), Some(&TopicPartition::new("t", 1)));
        metadata.partitions.remove(&TopicPartition::new("t", 1));
        assert_eq!(metadata.without_leader(), None);
    }
}
