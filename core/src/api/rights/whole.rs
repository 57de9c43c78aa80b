//! Request-level authorization: checks that reject a whole request.

use super::Rights;
use crate::access::Operation::{
    Alter, AlterConfigs, ClusterAction, Delete, Describe, DescribeConfigs, IdempotentWrite, Read,
    TwoPhaseCommit, Write,
};
use crate::access::{Operation, Resource, ResourceType};
use crate::batch::Screened;
use crate::error::ErrorCode;
use crate::wire::{ProduceRequest, Request};

/// The first AddPartitionsToTxn version that only brokers send.
const ADD_PARTITIONS_OF_BROKERS: i16 = 4;
/// The first FindCoordinator version with several keys.
pub(super) const SEVERAL_COORDINATORS: i16 = 4;

/// Returns the authorization error if the whole request must be rejected.
pub(super) fn refusal(rights: &Rights<'_>, request: &Request, version: i16) -> Option<ErrorCode> {
    let group = |operation: Operation, group: &str| {
        let may = rights.may(operation, Resource::group(group));
        (!may).then_some(ErrorCode::GroupAuthorizationFailed)
    };
    let transaction = |id: &str| {
        let may = rights.may(Write, Resource::transactional_id(id));
        (!may).then_some(ErrorCode::TransactionalIdAuthorizationFailed)
    };
    match request {
        Request::JoinGroup(request) => group(Read, request.group_id.as_str()),
        Request::SyncGroup(request) => group(Read, request.group_id.as_str()),
        Request::Heartbeat(request) => group(Read, request.group_id.as_str()),
        Request::LeaveGroup(request) => group(Read, request.group_id.as_str()),
        Request::OffsetCommit(request) => group(Read, request.group_id.as_str()),
        Request::OffsetDelete(request) => group(Delete, request.group_id.as_str()),
        Request::ConsumerGroupHeartbeat(request) => {
            group(Read, request.group_id.as_str()).or_else(|| {
                let mut topics = request.subscribed_topic_names.iter().flatten();
                let may = topics.all(|name| rights.may(Describe, Resource::topic(name.as_str())));
                (!may).then_some(ErrorCode::TopicAuthorizationFailed)
            })
        }
        Request::OffsetFetch(request) if request.groups.is_empty() => {
            group(Describe, request.group_id.as_str())
        }
        Request::EndTxn(request) => transaction(request.transactional_id.as_str()),
        Request::AddOffsetsToTxn(request) => transaction(request.transactional_id.as_str())
            .or_else(|| group(Read, request.group_id.as_str())),
        Request::TxnOffsetCommit(request) => transaction(request.transactional_id.as_str())
            .or_else(|| group(Read, request.group_id.as_str())),
        Request::AddPartitionsToTxn(request) if version < ADD_PARTITIONS_OF_BROKERS => {
            transaction(request.v3_and_below_transactional_id.as_str())
        }
        Request::InitProducerId(request) => match &request.transactional_id {
            Some(id) => transaction(id.as_str()).or_else(|| {
                let on = Resource::transactional_id(id.as_str());
                let may = !request.enable2_pc || rights.may(TwoPhaseCommit, on);
                (!may).then_some(ErrorCode::TransactionalIdAuthorizationFailed)
            }),
            None => {
                let may = rights.may(IdempotentWrite, Resource::CLUSTER)
                    || rights.may_any(Write, ResourceType::Topic);
                (!may).then_some(ErrorCode::ClusterAuthorizationFailed)
            }
        },
        Request::Produce(request) if is_transactional(request) => {
            // Without a transactional id, the Produce handler rejects the request with the same
            // error code.
            request.transactional_id.as_ref().and_then(|id| transaction(id.as_str()))
        }
        Request::FindCoordinator(request) if version < SEVERAL_COORDINATORS => {
            coordinator(rights, request.key_type, request.key.as_str())
        }
        other => {
            let wanted = of_the_cluster(other);
            let may = wanted.is_empty()
                || wanted.iter().any(|operation| rights.may(*operation, Resource::CLUSTER));
            (!may).then_some(ErrorCode::ClusterAuthorizationFailed)
        }
    }
}

/// Returns the cluster operations of which a request needs at least one. Empty if it needs none.
const fn of_the_cluster(request: &Request) -> &'static [Operation] {
    match request {
        Request::AddPartitionsToTxn(_) => &[ClusterAction],
        Request::WriteTxnMarkers(_) => &[Alter, ClusterAction],
        Request::CreateAcls(_)
        | Request::DeleteAcls(_)
        | Request::AlterUserScramCredentials(_)
        | Request::AlterReplicaLogDirs(_)
        | Request::ElectLeaders(_)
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
    sets.map(|(_, set)| set).any(Screened::is_transactional)
}

/// Returns the authorization error, if any, for looking up a key's coordinator. The key types are
/// Kafka's `CoordinatorType` codes.
pub(super) fn coordinator(rights: &Rights<'_>, key_type: i8, key: &str) -> Option<ErrorCode> {
    let (operation, on, code) = match key_type {
        0 => (Describe, Resource::group(key), ErrorCode::GroupAuthorizationFailed),
        1 => {
            let code = ErrorCode::TransactionalIdAuthorizationFailed;
            (Describe, Resource::transactional_id(key), code)
        }
        _ => (ClusterAction, Resource::CLUSTER, ErrorCode::ClusterAuthorizationFailed),
    };
    (!rights.may(operation, on)).then_some(code)
}
