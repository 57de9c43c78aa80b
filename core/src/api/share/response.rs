//! The response to a ShareFetch or ShareAcknowledge request.

use alloc::vec::Vec;

use kacrab_protocol::generated::{
    share_acknowledge_response as acknowledged, share_fetch_response as fetched,
};

use super::delayed::DelayedShareRequest;
use crate::access::{AclResource, Operation};
use crate::api::context::RequestContext;
use crate::api::delayed_request_state::DelayedRequest;
use crate::api::state::ApiBroker;
use crate::error::ErrorCode;
use crate::share::Acquired;
use crate::types::PartitionId;
use crate::wire::Response;

/// Checks that a partition exists, that the client may read it and that this broker leads it.
pub(super) fn check_partition(
    broker: &ApiBroker,
    context: &RequestContext,
    id: PartitionId,
) -> Result<(), ErrorCode> {
    let topic = broker.meta.topic_by_id(id.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
    if let Some(permissions) = broker.permissions(context.conn)
        && !permissions.may(Operation::Read, AclResource::topic(topic.name.as_str()))
    {
        permissions.log_denial(kacrab_protocol::generated::ApiKey::ShareFetch);
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    if !broker.meta.has_partition(id) {
        return Err(ErrorCode::UnknownTopicOrPartition);
    }
    if !broker.partitions.contains_key(&id) {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    Ok(())
}

pub(super) fn respond_or_wait(
    broker: &mut ApiBroker,
    context: RequestContext,
    request: DelayedShareRequest,
) {
    if request.pending_writes > 0 || request.fetch.is_some() {
        return broker.api.purgatory.insert(context, DelayedRequest::Share(request.into()));
    }
    let lock_ms = if request.error.is_none() {
        broker.share_config(&request.session.group).lock_ms
    } else {
        0
    };
    let code = |error: Option<ErrorCode>| error.unwrap_or(ErrorCode::None).code();
    // Groups the partitions by topic. The leader is left unknown, so a client that gets
    // NOT_LEADER_OR_FOLLOWER requests metadata.
    macro_rules! by_topic {
        ($module:ident, $topic:ident, |$outcome:ident| { $($field:ident $(: $value:expr)?),* $(,)? }) => {{
            let mut topics: Vec<$module::$topic> = Vec::new();
            for (id, $outcome) in request.outcomes {
                let topic_id = id.topic_id.to_kafka();
                if topics.last().is_none_or(|last| last.topic_id != topic_id) {
                    topics.push($module::$topic { topic_id, ..Default::default() });
                }
                let current_leader = $module::LeaderIdAndEpoch { leader_id: -1, leader_epoch: -1, ..Default::default() };
                let partition = $module::PartitionData { partition_index: id.partition, current_leader, $($field $(: $value)?,)* ..Default::default() };
                topics.last_mut().expect("a topic was just added").partitions.push(partition);
            }
            topics
        }};
    }
    if !request.is_fetch {
        let responses = by_topic!(acknowledged, ShareAcknowledgeTopicResponse, |outcome| { error_code: code(outcome.acknowledge_error), });
        let acquisition_lock_timeout_ms = if context.version >= 2 { lock_ms } else { 0 };
        let data = acknowledged::ShareAcknowledgeResponseData {
            acquisition_lock_timeout_ms,
            responses,
            ..Default::default()
        };
        return broker.respond(context.id, Response::ShareAcknowledge(data));
    }
    let range = |it: &Acquired| fetched::AcquiredRecords {
        first_offset: it.offsets.start,
        last_offset: it.offsets.end - 1,
        delivery_count: it.count,
        ..Default::default()
    };
    for (id, outcome) in request.outcomes.iter().filter(|(_, it)| !it.records.is_empty()) {
        let traffic = crate::api::TopicTraffic {
            fetches: 1,
            bytes_out: outcome.records.len() as u64,
            ..Default::default()
        };
        broker.api.topic_stats.record(id.topic_id, &traffic);
    }
    let responses = by_topic!(fetched, ShareFetchableTopicResponse, |outcome| {
        error_code: code(outcome.fetch_error),
        acknowledge_error_code: code(outcome.acknowledge_error),
        acquired_records: outcome.acquired.iter().map(range).collect(),
        records: Some(outcome.records),
    });
    let data = fetched::ShareFetchResponseData {
        throttle_time_ms: broker.charge_share_fetch(&context, request.bytes),
        error_code: code(request.error),
        acquisition_lock_timeout_ms: lock_ms,
        responses,
        ..Default::default()
    };
    broker.respond(context.id, Response::ShareFetch(data));
}
