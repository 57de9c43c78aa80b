//! Routes the requests that write metadata, such as configs, partition counts and features.
//! The response is sent once the records have been persisted or the write has failed.

use super::admin::{quorum_and_features, reassignments_and_elections};
use super::context::RequestContext;
use super::delayed_request_state::DelayedChange;
use super::delayed_request_state::DelayedRequest;
use super::error_response::reject;
use super::metadata_wait::MetadataWaiter;
use super::planned_change::PlannedChange;
use super::security::{acls, delegation_tokens, scram};
use super::state::ApiBroker;
use super::{configs, quotas, topics};
use crate::audit::audit;
use crate::error::ErrorCode;
use crate::wire::Request;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// Plans and appends the change of a request, and parks the request until the write completes.
pub(super) fn handle(broker: &mut ApiBroker, context: RequestContext, request: Request) {
    let is_placement =
        matches!(request, Request::ElectLeaders(_) | Request::AlterPartitionReassignments(_));
    if !is_placement && broker.mode.has_external_metadata() {
        return reject(broker, &context, &request, ErrorCode::NotController);
    }
    // A plan is validated against the metadata, which must not change before it is applied. Without
    // a bucket, there is no placement to change.
    if broker.is_changing() && (!is_placement || broker.mode.is_in_bucket()) {
        let waiter = MetadataWaiter::resume_after_change(context, request);
        return broker.api.purgatory.metadata_waiters.push(waiter);
    }
    let PlannedChange { records, responses } = match plan(broker, &context, &request) {
        Ok(change) => change,
        Err(code) => return reject(broker, &context, &request, code),
    };
    if records.is_empty() {
        return respond(broker, &context, responses, Ok(()));
    }
    let origin = broker.api.origin(&context);
    if is_placement {
        audit!(&origin, "placement_requested", api = ?request.api_key(), partitions = placed_partitions(&request), "changing the placement of partitions");
    }
    match broker.append_change(context.id, records, origin) {
        Ok(()) => broker.api.purgatory.insert(context, DelayedRequest::Change(responses.into())),
        Err(error) => respond(broker, &context, responses, Err((&error).into())),
    }
}

fn placed_partitions(request: &Request) -> String {
    let mut names = Vec::new();
    if let Request::AlterPartitionReassignments(request) = request {
        for topic in &request.topics {
            names.extend(topic.partitions.iter().map(|it| {
                format!(
                    "{}:{}={:?}",
                    topic.name,
                    it.partition_index,
                    it.replicas.as_deref().unwrap_or_default()
                )
            }));
        }
    } else if let Request::ElectLeaders(request) = request {
        let Some(topics) = &request.topic_partitions else { return "all".into() };
        names.extend(topics.iter().map(|it| format!("{}:{:?}", it.topic, it.partitions)));
    }
    names.join(",")
}

/// The broker is mutable only to draw the id of an ACL or a token, and to set log levels.
fn plan(
    broker: &mut ApiBroker,
    context: &RequestContext,
    request: &Request,
) -> Result<PlannedChange, ErrorCode> {
    Ok(match request {
        Request::CreatePartitions(request) => topics::create_partitions(broker, request)?,
        Request::AlterConfigs(request) => configs::alter(broker, context, request),
        Request::IncrementalAlterConfigs(request) => {
            configs::incremental_alter(broker, context, request)
        }
        Request::UpdateFeatures(request) => {
            quorum_and_features::update_features(broker, context, request)
        }
        Request::ElectLeaders(request) => {
            reassignments_and_elections::elect(broker, context, request)?
        }
        Request::AlterPartitionReassignments(request) => {
            reassignments_and_elections::reassign(broker, request)
        }
        Request::CreateAcls(request) => acls::create(broker, request),
        Request::DeleteAcls(request) => acls::delete(broker, request),
        Request::AlterUserScramCredentials(request) => scram::alter(broker, request),
        Request::CreateDelegationToken(request) => {
            delegation_tokens::create(broker, context, request)
        }
        Request::RenewDelegationToken(request) => {
            delegation_tokens::renew(broker, context, request)
        }
        Request::ExpireDelegationToken(request) => {
            delegation_tokens::expire(broker, context, request)
        }
        Request::AlterClientQuotas(request) => quotas::alter(broker, request),
        _ => unreachable!("the request changes no metadata"),
    })
}

/// Sends the response once the change has been persisted or has failed.
pub(super) fn respond(
    broker: &mut ApiBroker,
    context: &RequestContext,
    change: DelayedChange,
    result: Result<(), ErrorCode>,
) {
    broker.respond(context.id, if result.is_ok() { change.persisted } else { change.failed });
}
