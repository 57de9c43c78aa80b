//! Routes each client request to the handler for its API.

use super::admin::api_versions;
use super::admin::cluster_and_coordinator;
use super::admin::delete_records;
use super::authorization;
use super::client_diagnosis;
use super::context::RequestContext;
use super::coordinator_requests;
use super::delayed_request_state::DelayedRequest;
use super::duplicates;
use super::error_response::reject;
use super::fetch;
use super::groups::delete_groups;
use super::groups::group_admin;
use super::groups::offsets;
use super::groups::streams_groups;
use super::list_offsets;
use super::metadata_wait::MetadataWaiter;
use super::metadata_write;
use super::precheck;
use super::produce;
use super::queries;
use super::quotas;
use super::share;
use super::stale_requests::{self, Admission};
use super::state::ApiBroker;
use super::state_admission::admit_state;
use super::superseded_wait;
use super::topics;
use super::txn::add_partitions;
use super::txn::describe_producers;
use super::txn::txn_offsets;
use super::txn::write_txn_markers;
use crate::cluster::peer_ping;
use crate::cluster::peer_protocol::PeerMessage;
use crate::error::ErrorCode;
use crate::io::ConnId;
use crate::mark;
use crate::wire::Request;

/// Handles a new request. While the node is not serving, a partition or coordinator request gets a
/// retriable error. A cluster-level request waits instead, because it has no suitable error code
/// that clients understand.
#[inline(always)]
pub(crate) fn dispatch(broker: &mut ApiBroker, context: RequestContext, request: Request) {
    if !broker.meta.quotas().is_empty() {
        broker.meter_request(&context, &request);
    }
    route(broker, context, request);
}

/// Like [`dispatch`], for a request that has already been counted for the request quota.
#[inline(always)]
pub(super) fn route(broker: &mut ApiBroker, context: RequestContext, request: Request) {
    if broker.is_serving() || is_ready_for(broker, &request) {
        return resume(broker, context, request);
    }
    reject_or_wait_for_start(broker, context, request);
}

#[cold]
fn reject_or_wait_for_start(broker: &mut ApiBroker, context: RequestContext, request: Request) {
    match not_serving_code(&request) {
        Some(code) => {
            if let Request::Produce(request) = &request {
                produce::first_batches::record_request(broker, context.conn, request, code);
            }
            reject(broker, &context, &request, code);
        }
        None => {
            mark!(RequestWaitsForStart);
            let waiter = MetadataWaiter::resume_after_start(context, request);
            broker.api.purgatory.metadata_waiters.push(waiter);
        }
    }
}

/// Returns whether a node that is starting or stopping can handle the request.
fn is_ready_for(broker: &ApiBroker, request: &Request) -> bool {
    match request {
        // The response depends on the cluster id and the features, which are known for certain only
        // after the boot. Another broker needs neither, and would take a delay for a broken link.
        Request::ApiVersions(_) => {
            broker.boot.is_booted()
                || (broker.mode.is_clustered() && peer_ping::is_handshake(request))
        }
        Request::ApiVersionsUnsupported
        | Request::SaslHandshake(_)
        | Request::SaslAuthenticate(_) => true,
        _ => false,
    }
}

/// Authorizes a new or resumed request, applies quotas and runs its handler.
pub(super) fn resume(broker: &mut ApiBroker, mut context: RequestContext, mut request: Request) {
    // A request is large, so it is moved only into the steps that can split it.
    if !core::mem::replace(&mut context.authorized, true) && broker.api.authorizer.is_some() {
        let Some(rest) = authorization::authorize(broker, &context, request) else { return };
        request = rest;
    }
    match stale_requests::admit(broker, &mut context, &request) {
        Admission::Handle => {}
        Admission::Wait => return superseded_wait::begin(broker, context, request),
        Admission::Rejected => return,
    }
    if !core::mem::replace(&mut context.charged, true) && !broker.meta.quotas().is_empty() {
        let Some(rest) = quotas::admit(broker, &context, request) else { return };
        request = rest;
    }
    if let Some(code) = precheck::check(context.version, &request) {
        return reject(broker, &context, &request, code);
    }
    if let Err(error) = admit_state(broker, &context, &request) {
        return reject(broker, &context, &request, error.into());
    }
    duplicates::limit_repeats(&mut request);
    run_handler(broker, context, request);
}

#[inline(always)]
fn run_handler(broker: &mut ApiBroker, context: RequestContext, request: Request) {
    client_diagnosis::on_request(broker, &context, &request);
    match request {
        Request::Produce(request) => produce::handle(broker, context, request),
        Request::Fetch(request) => fetch::handle(broker, context, request),
        Request::ListOffsets(request) => match PeerMessage::decode(&request) {
            Some(PeerMessage::Follower(request)) => {
                fetch::locate::handle(broker, &context, request);
            }
            // The node has already taken the pings of authorized brokers.
            Some(PeerMessage::Ping(_)) | None => list_offsets::handle(broker, context, request),
        },
        Request::DeleteRecords(request) => delete_records::handle(broker, context, request),
        Request::ApiVersions(request) => api_versions::handle(broker, &context, &request),
        Request::Metadata(request) => topics::metadata(broker, context, request),
        Request::FindCoordinator(request) => {
            cluster_and_coordinator::find_coordinator(broker, context, request);
        }
        Request::CreateTopics(_) | Request::DeleteTopics(_)
            if broker.mode.has_external_metadata() =>
        {
            reject(broker, &context, &request, ErrorCode::NotController);
        }
        Request::CreateTopics(request) => topics::create(broker, context, request),
        Request::DeleteTopics(request) => topics::delete(broker, context, request),
        Request::CreatePartitions(_)
        | Request::AlterConfigs(_)
        | Request::IncrementalAlterConfigs(_)
        | Request::UpdateFeatures(_)
        | Request::ElectLeaders(_)
        | Request::AlterPartitionReassignments(_)
        | Request::CreateAcls(_)
        | Request::DeleteAcls(_)
        | Request::AlterUserScramCredentials(_)
        | Request::CreateDelegationToken(_)
        | Request::RenewDelegationToken(_)
        | Request::ExpireDelegationToken(_)
        | Request::AlterClientQuotas(_) => metadata_write::handle(broker, context, request),
        Request::InitProducerId(_)
        | Request::AddOffsetsToTxn(_)
        | Request::EndTxn(_)
        | Request::JoinGroup(_)
        | Request::SyncGroup(_)
        | Request::Heartbeat(_)
        | Request::LeaveGroup(_)
        | Request::ConsumerGroupHeartbeat(_) => {
            coordinator_requests::handle(broker, context, request);
        }
        Request::AddPartitionsToTxn(request) => add_partitions::handle(broker, context, request),
        Request::TxnOffsetCommit(request) => txn_offsets::handle(broker, context, request),
        Request::WriteTxnMarkers(request) => write_txn_markers::handle(broker, context, request),
        Request::DescribeProducers(request) => {
            describe_producers::handle(broker, context, &request);
        }
        Request::OffsetCommit(request) => offsets::commit(broker, context, request),
        Request::OffsetFetch(request) => offsets::fetch(broker, &context, request),
        Request::OffsetDelete(request) => group_admin::delete_offsets(broker, context, &request),
        Request::DeleteGroups(request) => delete_groups::handle(broker, context, &request),
        Request::StreamsGroupHeartbeat(_)
        | Request::StreamsGroupDescribe(_)
        | Request::StreamsGroupTopologyDescriptionUpdate(_) => {
            streams_groups::handle(broker, context, &request);
        }
        other => match queries::handle(broker, &context, &other) {
            Ok(Some(response)) => broker.respond(context.id, response),
            Ok(None) => share::handle(broker, &context, &other),
            Err(code) => reject(broker, &context, &other, code),
        },
    }
}

/// Returns the error code to respond with while the node is not serving, or `None` if the request
/// must wait.
const fn not_serving_code(request: &Request) -> Option<ErrorCode> {
    Some(match request {
        Request::ShareFetch(_) | Request::ShareAcknowledge(_) => ErrorCode::ShareSessionNotFound,
        Request::Produce(_) | Request::Fetch(_) | Request::ListOffsets(_) => {
            ErrorCode::NotLeaderOrFollower
        }
        Request::InitProducerId(_)
        | Request::AddPartitionsToTxn(_)
        | Request::AddOffsetsToTxn(_)
        | Request::EndTxn(_)
        | Request::TxnOffsetCommit(_)
        | Request::OffsetCommit(_)
        | Request::OffsetFetch(_)
        | Request::JoinGroup(_)
        | Request::SyncGroup(_)
        | Request::LeaveGroup(_)
        | Request::ConsumerGroupHeartbeat(_)
        | Request::ConsumerGroupDescribe(_)
        | Request::DescribeGroups(_)
        | Request::StreamsGroupHeartbeat(_)
        | Request::StreamsGroupDescribe(_)
        | Request::ShareGroupHeartbeat(_)
        | Request::ShareGroupDescribe(_)
        | Request::DescribeShareGroupOffsets(_)
        | Request::AlterShareGroupOffsets(_)
        | Request::DeleteShareGroupOffsets(_)
        | Request::InitializeShareGroupState(_)
        | Request::ReadShareGroupState(_)
        | Request::WriteShareGroupState(_)
        | Request::DeleteShareGroupState(_)
        | Request::ReadShareGroupStateSummary(_)
        | Request::ListGroups(_)
        | Request::DeleteGroups(_)
        | Request::OffsetDelete(_) => ErrorCode::CoordinatorLoadInProgress,
        // A member should keep its assignment while its group is loading.
        Request::Heartbeat(_) => ErrorCode::None,
        Request::FindCoordinator(_) => ErrorCode::CoordinatorNotAvailable,
        _ => return None,
    })
}

/// Drops the delayed requests of a closed connection. Operations already started in the state
/// machines continue.
pub(crate) fn disconnected(broker: &mut ApiBroker, conn: ConnId) {
    produce::append_unacknowledged(broker, conn);
    broker.api.disconnected(conn);
    broker.api.purgatory.metadata_waiters.retain(|one| one.context.conn != conn);
    for id in broker.api.purgatory.request_ids_of(conn) {
        match broker.api.purgatory.take(id) {
            Some((_, DelayedRequest::Fetch(fetch))) => fetch::release(broker, id, &fetch),
            Some((_, DelayedRequest::Produce(produce))) => produce::release(broker, id, &produce),
            Some((_, DelayedRequest::AddPartitionsToTxn(add))) => {
                add_partitions::release(broker, id, &add);
            }
            Some((_, DelayedRequest::Held { key, deadline, .. })) => {
                super::held::release(broker, id, &key, deadline);
            }
            Some((context, DelayedRequest::Superseded { deadline, .. })) => {
                superseded_wait::on_closed(broker, &context, deadline);
            }
            Some((_, DelayedRequest::DescribeProducers(delayed))) => {
                describe_producers::release(broker, id, &delayed);
            }
            Some((_, DelayedRequest::Share(request))) => {
                share::fetch::release(broker, id, &request);
            }
            _ => {}
        }
    }
    share::sessions::disconnected(broker, conn);
}
