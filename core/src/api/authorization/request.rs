//! Request-level authorization: checks that reject a whole request.

use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::InitProducerIdRequestData;

use super::Permissions;
use crate::access::Operation::{
    Alter, AlterConfigs, ClusterAction, Delete, Describe, DescribeConfigs, IdempotentWrite, Read,
    TwoPhaseCommit, Write,
};
use crate::access::{AclResource, Operation, ResourceType};
use crate::batch::ValidatedRecords;
use crate::error::ErrorCode;
use crate::wire::{ProduceRequest, Request};

/// The first AddPartitionsToTxn version that only brokers send.
const ADD_PARTITIONS_INTER_BROKER_VERSION: i16 = 4;
/// The first FindCoordinator version with several keys.
pub(super) const FIND_COORDINATOR_BATCHED_VERSION: i16 = 4;

/// Returns the authorization error if the whole request must be rejected.
pub(super) fn authorization_error(
    permissions: &Permissions<'_>,
    request: &Request,
    version: i16,
) -> Option<ErrorCode> {
    let group = |operation: Operation, group: &str| {
        let may = permissions.may(operation, AclResource::group(group));
        (!may).then_some(ErrorCode::GroupAuthorizationFailed)
    };
    let transaction = |id: &str| {
        let may = permissions.may(Write, AclResource::transactional_id(id));
        (!may).then_some(ErrorCode::TransactionalIdAuthorizationFailed)
    };
    let subscription = |id: &str, topics: Option<&Vec<KafkaString>>| {
        let may = |name: &KafkaString| permissions.may(Describe, AclResource::topic(name.as_str()));
        group(Read, id).or_else(|| {
            (!topics.into_iter().flatten().all(may)).then_some(ErrorCode::TopicAuthorizationFailed)
        })
    };
    match request {
        Request::JoinGroup(request) => group(Read, request.group_id.as_str()),
        Request::SyncGroup(request) => group(Read, request.group_id.as_str()),
        Request::Heartbeat(request) => group(Read, request.group_id.as_str()),
        Request::LeaveGroup(request) => group(Read, request.group_id.as_str()),
        Request::OffsetCommit(request) => group(Read, request.group_id.as_str()),
        Request::OffsetDelete(request) => group(Delete, request.group_id.as_str()),
        Request::ConsumerGroupHeartbeat(it) => {
            subscription(it.group_id.as_str(), it.subscribed_topic_names.as_ref())
        }
        Request::ShareGroupHeartbeat(it) => {
            subscription(it.group_id.as_str(), it.subscribed_topic_names.as_ref())
        }
        Request::StreamsGroupHeartbeat(it) => group(Read, &it.group_id).or_else(|| {
            let may = it
                .topology
                .as_ref()?
                .topics()
                .all(|name| permissions.may(Describe, AclResource::topic(name)));
            (!may).then_some(ErrorCode::TopicAuthorizationFailed)
        }),
        Request::StreamsGroupTopologyDescriptionUpdate(it) => group(Read, &it.group_id),
        Request::ShareFetch(request) => group(Read, request.group_id.as_ref()?.as_str()),
        Request::ShareAcknowledge(request) => group(Read, request.group_id.as_ref()?.as_str()),
        Request::AlterShareGroupOffsets(request) => group(Read, request.group_id.as_str()),
        Request::DeleteShareGroupOffsets(request) => group(Delete, request.group_id.as_str()),
        Request::OffsetFetch(request) if request.groups.is_empty() => {
            group(Describe, request.group_id.as_str())
        }
        Request::EndTxn(request) => transaction(request.transactional_id.as_str()),
        Request::AddOffsetsToTxn(request) => transaction(request.transactional_id.as_str())
            .or_else(|| group(Read, request.group_id.as_str())),
        Request::TxnOffsetCommit(request) => transaction(request.transactional_id.as_str())
            .or_else(|| group(Read, request.group_id.as_str())),
        Request::AddPartitionsToTxn(request) if version < ADD_PARTITIONS_INTER_BROKER_VERSION => {
            transaction(request.v3_and_below_transactional_id.as_str())
        }
        Request::InitProducerId(request) => init_producer_id_error(permissions, request),
        Request::Produce(request) if is_transactional(request) => {
            // Without a transactional id, the Produce handler rejects the request with the same
            // error code.
            request.transactional_id.as_ref().and_then(|id| transaction(id.as_str()))
        }
        Request::FindCoordinator(request) if version < FIND_COORDINATOR_BATCHED_VERSION => {
            coordinator_lookup_error(permissions, request.key_type, request.key.as_str())
        }
        other => {
            let required = required_cluster_operations(other);
            let may = required.is_empty()
                || required
                    .iter()
                    .any(|operation| permissions.may(*operation, AclResource::CLUSTER));
            (!may).then_some(ErrorCode::ClusterAuthorizationFailed)
        }
    }
}

fn init_producer_id_error(
    permissions: &Permissions<'_>,
    request: &InitProducerIdRequestData,
) -> Option<ErrorCode> {
    let Some(id) = &request.transactional_id else {
        let may = permissions.may(IdempotentWrite, AclResource::CLUSTER)
            || permissions.may_any(Write, ResourceType::Topic);
        return (!may).then_some(ErrorCode::ClusterAuthorizationFailed);
    };
    let on = AclResource::transactional_id(id.as_str());
    let may =
        permissions.may(Write, on) && (!request.enable2_pc || permissions.may(TwoPhaseCommit, on));
    (!may).then_some(ErrorCode::TransactionalIdAuthorizationFailed)
}

/// Returns the cluster operations of which a request needs at least one. Empty if it needs none.
const fn required_cluster_operations(request: &Request) -> &'static [Operation] {
    match request {
        Request::AddPartitionsToTxn(_)
        | Request::InitializeShareGroupState(_)
        | Request::ReadShareGroupState(_)
        | Request::WriteShareGroupState(_)
        | Request::DeleteShareGroupState(_)
        | Request::ReadShareGroupStateSummary(_) => &[ClusterAction],
        Request::WriteTxnMarkers(_) => &[Alter, ClusterAction],
        Request::CreateAcls(_)
        | Request::DeleteAcls(_)
        | Request::AlterUserScramCredentials(_)
        | Request::AlterReplicaLogDirs(_)
        | Request::ElectLeaders(_)
        | Request::UnregisterBroker(_)
        | Request::UnregisterController(_)
        | Request::AddRaftVoter(_)
        | Request::RemoveRaftVoter(_)
        | Request::AlterPartitionReassignments(_)
        | Request::UpdateFeatures(_) => &[Alter],
        Request::DescribeAcls(_)
        | Request::DescribeUserScramCredentials(_)
        | Request::DescribeLogDirs(_)
        | Request::ListPartitionReassignments(_)
        | Request::DescribeQuorum(_) => &[Describe],
        Request::AlterClientQuotas(_) => &[AlterConfigs],
        Request::DescribeClientQuotas(_) | Request::ListConfigResources(_) => &[DescribeConfigs],
        _ => &[],
    }
}

fn is_transactional(request: &ProduceRequest) -> bool {
    let sets = request.topics.iter().flat_map(|topic| &topic.partitions);
    sets.map(|(_, set)| set).any(ValidatedRecords::is_transactional)
}

/// Returns the authorization error, if any, for looking up a key's coordinator. The key types are
/// Kafka's `CoordinatorType` codes.
pub(super) fn coordinator_lookup_error(
    permissions: &Permissions<'_>,
    key_type: i8,
    key: &str,
) -> Option<ErrorCode> {
    let (operation, on, code) = match key_type {
        0 => (Describe, AclResource::group(key), ErrorCode::GroupAuthorizationFailed),
        1 => {
            let code = ErrorCode::TransactionalIdAuthorizationFailed;
            (Describe, AclResource::transactional_id(key), code)
        }
        _ => (ClusterAction, AclResource::CLUSTER, ErrorCode::ClusterAuthorizationFailed),
    };
    (!permissions.may(operation, on)).then_some(code)
}
