//! The response types of the supported APIs.

use alloc::vec::Vec;

use bytes::Bytes;
use kacrab_protocol::{KafkaString, generated as kafka};

use crate::io::FileRegion;
use crate::types::{TopicId, TopicName};
use kacrab_protocol::generated::ErrorCode;

/// A response, which is encoded in the version of its request.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Response {
    /// ApiVersions.
    ApiVersions(kafka::ApiVersionsResponseData),
    /// The v0 response to an unsupported version of ApiVersions (KIP-511).
    ApiVersionsUnsupported(kafka::ApiVersionsResponseData),
    /// Metadata.
    Metadata(kafka::MetadataResponseData),
    /// CreateTopics.
    CreateTopics(kafka::CreateTopicsResponseData),
    /// DeleteTopics.
    DeleteTopics(kafka::DeleteTopicsResponseData),
    /// DeleteRecords.
    DeleteRecords(kafka::DeleteRecordsResponseData),
    /// InitProducerId.
    InitProducerId(kafka::InitProducerIdResponseData),
    /// FindCoordinator.
    FindCoordinator(kafka::FindCoordinatorResponseData),
    /// AddPartitionsToTxn.
    AddPartitionsToTxn(kafka::AddPartitionsToTxnResponseData),
    /// AddOffsetsToTxn.
    AddOffsetsToTxn(kafka::AddOffsetsToTxnResponseData),
    /// Produce.
    Produce(kafka::ProduceResponseData),
    /// TxnOffsetCommit.
    TxnOffsetCommit(TxnOffsetCommitResponse),
    /// OffsetCommit.
    OffsetCommit(kafka::OffsetCommitResponseData),
    /// OffsetFetch.
    OffsetFetch(kafka::OffsetFetchResponseData),
    /// JoinGroup.
    JoinGroup(kafka::JoinGroupResponseData),
    /// SyncGroup.
    SyncGroup(kafka::SyncGroupResponseData),
    /// Heartbeat.
    Heartbeat(kafka::HeartbeatResponseData),
    /// LeaveGroup.
    LeaveGroup(kafka::LeaveGroupResponseData),
    /// DescribeGroups, for classic groups.
    DescribeGroups(kafka::DescribeGroupsResponseData),
    /// ConsumerGroupHeartbeat.
    ConsumerGroupHeartbeat(kafka::ConsumerGroupHeartbeatResponseData),
    /// ConsumerGroupDescribe.
    ConsumerGroupDescribe(kafka::ConsumerGroupDescribeResponseData),
    /// ListGroups.
    ListGroups(kafka::ListGroupsResponseData),
    /// OffsetDelete.
    OffsetDelete(kafka::OffsetDeleteResponseData),
    /// DeleteGroups.
    DeleteGroups(DeleteGroupsResponse),
    /// EndTxn.
    EndTxn(kafka::EndTxnResponseData),
    /// WriteTxnMarkers.
    WriteTxnMarkers(kafka::WriteTxnMarkersResponseData),
    /// Fetch.
    Fetch(FetchResponse),
    /// ListOffsets.
    ListOffsets(kafka::ListOffsetsResponseData),
    /// DescribeProducers.
    DescribeProducers(kafka::DescribeProducersResponseData),
    /// DescribeTransactions.
    DescribeTransactions(kafka::DescribeTransactionsResponseData),
    /// ListTransactions.
    ListTransactions(kafka::ListTransactionsResponseData),
    /// DescribeCluster.
    DescribeCluster(kafka::DescribeClusterResponseData),
    /// OffsetForLeaderEpoch.
    OffsetForLeaderEpoch(kafka::OffsetForLeaderEpochResponseData),
    /// DescribeAcls.
    DescribeAcls(kafka::DescribeAclsResponseData),
    /// CreateAcls.
    CreateAcls(kafka::CreateAclsResponseData),
    /// DeleteAcls.
    DeleteAcls(kafka::DeleteAclsResponseData),
    /// DescribeConfigs.
    DescribeConfigs(kafka::DescribeConfigsResponseData),
    /// AlterConfigs.
    AlterConfigs(kafka::AlterConfigsResponseData),
    /// AlterReplicaLogDirs.
    AlterReplicaLogDirs(kafka::AlterReplicaLogDirsResponseData),
    /// DescribeLogDirs.
    DescribeLogDirs(kafka::DescribeLogDirsResponseData),
    /// CreatePartitions.
    CreatePartitions(kafka::CreatePartitionsResponseData),
    /// ElectLeaders.
    ElectLeaders(kafka::ElectLeadersResponseData),
    /// IncrementalAlterConfigs.
    IncrementalAlterConfigs(kafka::IncrementalAlterConfigsResponseData),
    /// AlterPartitionReassignments.
    AlterPartitionReassignments(kafka::AlterPartitionReassignmentsResponseData),
    /// ListPartitionReassignments.
    ListPartitionReassignments(kafka::ListPartitionReassignmentsResponseData),
    /// DescribeClientQuotas.
    DescribeClientQuotas(kafka::DescribeClientQuotasResponseData),
    /// AlterClientQuotas.
    AlterClientQuotas(kafka::AlterClientQuotasResponseData),
    /// DescribeUserScramCredentials.
    DescribeUserScramCredentials(kafka::DescribeUserScramCredentialsResponseData),
    /// AlterUserScramCredentials.
    AlterUserScramCredentials(kafka::AlterUserScramCredentialsResponseData),
    /// CreateDelegationToken.
    CreateDelegationToken(alloc::boxed::Box<kafka::CreateDelegationTokenResponseData>),
    /// RenewDelegationToken.
    RenewDelegationToken(kafka::RenewDelegationTokenResponseData),
    /// ExpireDelegationToken.
    ExpireDelegationToken(kafka::ExpireDelegationTokenResponseData),
    /// DescribeDelegationToken.
    DescribeDelegationToken(kafka::DescribeDelegationTokenResponseData),
    /// UnregisterBroker.
    UnregisterBroker(kafka::UnregisterBrokerResponseData),
    /// UnregisterController.
    UnregisterController(super::UnregisterControllerResponse),
    /// AddRaftVoter.
    AddRaftVoter(kafka::AddRaftVoterResponseData),
    /// RemoveRaftVoter.
    RemoveRaftVoter(kafka::RemoveRaftVoterResponseData),
    /// DescribeQuorum.
    DescribeQuorum(kafka::DescribeQuorumResponseData),
    /// UpdateFeatures.
    UpdateFeatures(kafka::UpdateFeaturesResponseData),
    /// SaslHandshake.
    SaslHandshake(kafka::SaslHandshakeResponseData),
    /// SaslAuthenticate.
    SaslAuthenticate(kafka::SaslAuthenticateResponseData),
    /// ListConfigResources.
    ListConfigResources(kafka::ListConfigResourcesResponseData),
    /// DescribeTopicPartitions.
    DescribeTopicPartitions(kafka::DescribeTopicPartitionsResponseData),
    /// StreamsGroupHeartbeat.
    StreamsGroupHeartbeat(alloc::boxed::Box<super::streams::HeartbeatResponse>),
    /// StreamsGroupDescribe.
    StreamsGroupDescribe(super::streams::DescribeResponse),
    /// StreamsGroupTopologyDescriptionUpdate.
    StreamsGroupTopologyDescriptionUpdate(super::streams::DescriptionUpdateResponse),
    /// ShareGroupHeartbeat.
    ShareGroupHeartbeat(kafka::ShareGroupHeartbeatResponseData),
    /// ShareGroupDescribe.
    ShareGroupDescribe(kafka::ShareGroupDescribeResponseData),
    /// ShareFetch.
    ShareFetch(kafka::ShareFetchResponseData),
    /// ShareAcknowledge.
    ShareAcknowledge(kafka::ShareAcknowledgeResponseData),
    /// InitializeShareGroupState.
    InitializeShareGroupState(kafka::InitializeShareGroupStateResponseData),
    /// ReadShareGroupState.
    ReadShareGroupState(kafka::ReadShareGroupStateResponseData),
    /// WriteShareGroupState.
    WriteShareGroupState(kafka::WriteShareGroupStateResponseData),
    /// DeleteShareGroupState.
    DeleteShareGroupState(kafka::DeleteShareGroupStateResponseData),
    /// ReadShareGroupStateSummary.
    ReadShareGroupStateSummary(kafka::ReadShareGroupStateSummaryResponseData),
    /// DescribeShareGroupOffsets.
    DescribeShareGroupOffsets(kafka::DescribeShareGroupOffsetsResponseData),
    /// AlterShareGroupOffsets.
    AlterShareGroupOffsets(kafka::AlterShareGroupOffsetsResponseData),
    /// DeleteShareGroupOffsets.
    DeleteShareGroupOffsets(kafka::DeleteShareGroupOffsetsResponseData),
}

/// A Fetch response whose record data is kept outside the message. A partition's records consist of
/// its file region, if it has one, followed by its in-memory buffers.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FetchResponse {
    /// The message, with empty `records` fields.
    pub data: kafka::FetchResponseData,
    /// The in-memory batches, indexed like the topics and partitions of `data.responses`.
    pub records: Vec<Vec<Vec<Bytes>>>,
    /// The file regions in ascending order, each with the position of its partition counted across
    /// all topics.
    pub files: Vec<(usize, FileRegion)>,
}

impl FetchResponse {
    /// Returns the size limit for the records of one response, given the free memory for all of
    /// them. Responses shrink as the memory fills, so that many consumers can be served at once.
    #[must_use]
    pub fn max_bytes_for(free_bytes: usize) -> i32 {
        i32::try_from(free_bytes / 4).unwrap_or(i32::MAX).max(1)
    }

    /// Removes the records of the partitions that follow the first `max_bytes`. The client fetches
    /// them again. The first partition with records is always kept.
    pub fn truncate(&mut self, max_bytes: usize) {
        let mut files = self.files.iter().peekable();
        let mut total = 0_u64;
        let mut end = usize::MAX;
        for (number, parts) in self.records.iter_mut().flatten().enumerate() {
            let in_file = files.next_if(|(at, _)| *at == number).map_or(0, |(_, it)| it.length);
            let size = in_file + parts.iter().map(|part| part.len() as u64).sum::<u64>();
            if total > 0 && total + size > max_bytes as u64 {
                end = end.min(number);
                parts.clear();
            }
            total += size;
        }
        self.files.retain(|(number, _)| *number < end);
    }

    /// Removes the records of the partitions that have a file region. The client fetches them again.
    pub fn remove_records_in_files(&mut self) {
        let mut files = core::mem::take(&mut self.files).into_iter().peekable();
        for (number, parts) in self.records.iter_mut().flatten().enumerate() {
            if files.next_if(|(at, _)| *at == number).is_some() {
                parts.clear();
            }
        }
    }
}

impl Response {
    /// Returns the file regions of a Fetch response. See [`FetchResponse::files`].
    #[must_use]
    pub fn files(&self) -> &[(usize, FileRegion)] {
        match self {
            Self::Fetch(fetch) => &fetch.files,
            _ => &[],
        }
    }

    /// Reads the file regions into the response, for drivers that do not send directly from files.
    /// Must be called before the node receives any further input.
    ///
    /// # Errors
    ///
    /// Returns the region that `read` could not read in full. The response must then be discarded.
    pub fn read_files(
        &mut self,
        mut read: impl FnMut(&FileRegion) -> Option<Bytes>,
    ) -> Result<(), FileRegion> {
        let Self::Fetch(fetch) = self else { return Ok(()) };
        let mut partitions = fetch.records.iter_mut().flatten().enumerate();
        for (number, region) in core::mem::take(&mut fetch.files) {
            let bytes = read(&region).filter(|bytes| bytes.len() as u64 == region.length);
            let partition = partitions.find(|(at, _)| *at == number);
            let (Some(bytes), Some((_, parts))) = (bytes, partition) else { return Err(region) };
            parts.insert(0, bytes);
        }
        Ok(())
    }
}

/// DeleteGroups, v0 to v3. The generated schema lacks the error messages of v3.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteGroupsResponse {
    /// The throttle time, in ms.
    pub throttle_time_ms: i32,
    /// The result for each group, in request order.
    pub results: Vec<DeletedGroup>,
}

/// The result of deleting one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeletedGroup {
    /// The group id.
    pub group_id: KafkaString,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// v3+: the error message.
    pub error_message: Option<KafkaString>,
}

/// TxnOffsetCommit, v0 to v6.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TxnOffsetCommitResponse {
    /// The throttle time, in ms.
    pub throttle_time_ms: i32,
    /// The topics, in request order.
    pub topics: Vec<TxnOffsetCommitTopicResult>,
}

/// One topic of a TxnOffsetCommit response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TxnOffsetCommitTopicResult {
    /// v0 to v5: the topic name.
    pub name: TopicName,
    /// v6+: the topic id.
    pub topic_id: TopicId,
    /// The index and error code of each partition.
    pub partitions: Vec<(i32, ErrorCode)>,
}
