//! The controller mutation quota, which limits the rate of partition creations and deletions
//! (KIP-599). Topics that exceed it fail with `THROTTLING_QUOTA_EXCEEDED`. For request versions
//! that predate that error, the client is only throttled.

use alloc::vec::Vec;

use kacrab_protocol::generated as kafka;

use crate::api::authorization::set_throttle_time;
use crate::api::context::RequestContext;
use crate::api::pending_authorization::PendingAuthorization;
use crate::api::state::ApiBroker;
use crate::error::ErrorCode;
use crate::metadata::PARTITIONS_PER_REQUEST_MAX;
use crate::quota::{QuotaKey, QuotaWindow};
use crate::types::TopicId;
use crate::wire::{self, Request};

/// Charges the request's mutations to the client's quota and returns the part that may proceed.
/// Returns `None` if the whole request was rejected and the response has been sent.
pub(in crate::api) fn admit(
    broker: &mut ApiBroker,
    context: &RequestContext,
    mut request: Request,
) -> Option<Request> {
    let (costs, is_strict) = costs(broker, context.version, &request);
    let mut throttle_ms = 0;
    let rejected: Vec<bool> = costs
        .into_iter()
        .map(|cost| {
            let taken = take_tokens(broker, context, cost, is_strict);
            throttle_ms = throttle_ms.max(taken.err().unwrap_or(0));
            is_strict && taken.is_err()
        })
        .collect();
    if throttle_ms == 0 {
        return Some(request);
    }
    let throttle_time_ms = broker.mute(context, throttle_ms);
    let part = split_off_rejected(&mut request, &rejected);
    let code = ErrorCode::ThrottlingQuotaExceeded;
    let response = part.and_then(|part| wire::error_response(&part, context.version, code));
    let is_all = !rejected.is_empty() && rejected.iter().all(|rejected| *rejected);
    if let (true, Some(mut response)) = (is_all, response.clone()) {
        if let Some(pending) = broker.api.pending_authorizations.get_mut(&context.id) {
            pending.throttle_time_ms = throttle_time_ms;
        }
        set_throttle_time(&mut response, throttle_time_ms);
        broker.respond(context.id, response);
        return None;
    }
    let pending = broker.api.pending_authorizations.entry(context.id);
    let pending =
        pending.or_insert_with(|| PendingAuthorization::new(context.conn, context.version));
    pending.throttle_time_ms = throttle_time_ms;
    pending.add_rejected(response);
    Some(request)
}

fn take_tokens(
    broker: &mut ApiBroker,
    context: &RequestContext,
    partitions: i32,
    is_strict: bool,
) -> Result<(), u64> {
    if partitions == 0 {
        return Ok(());
    }
    let limit = broker.quota_for(context, QuotaKey::ControllerMutationRate);
    let Some((entity_key, limit)) = limit else { return Ok(()) };
    let seconds = broker.config.controller_quota_window_size_seconds.unsigned_abs();
    let count = broker.config.controller_quota_window_num.unsigned_abs();
    let window = QuotaWindow { count, each_ms: u64::from(seconds) * 1_000 };
    let now_ms = broker.now.at.as_ms();
    let tokens = f64::from(partitions);
    broker.api.quota_meters.take(entity_key, tokens, (limit, is_strict), window, now_ms)
}

/// Returns the partition count to charge. A count that validation will reject costs nothing.
fn chargeable(partitions: i32) -> i32 {
    let max = i32::try_from(PARTITIONS_PER_REQUEST_MAX).unwrap_or(i32::MAX);
    if (0..=max).contains(&partitions) { partitions } else { 0 }
}

/// Returns the number of partitions that each topic of a request mutates, and whether the request
/// version supports `THROTTLING_QUOTA_EXCEEDED`.
fn costs(broker: &ApiBroker, version: i16, request: &Request) -> (Vec<i32>, bool) {
    let known = |name: &str| broker.meta.topic(name).map_or(0, |topic| topic.partitions);
    match request {
        Request::CreateTopics(request) if !request.validate_only => {
            let cost = |topic: &kafka::create_topics_request::CreatableTopic| {
                let assigned = i32::try_from(topic.assignments.len()).unwrap_or(i32::MAX);
                let requested = match (topic.num_partitions, assigned) {
                    (count_given @ 1.., _) => count_given,
                    (_, 0) => broker.config.num_partitions,
                    (_, assigned) => assigned,
                };
                let exists = broker.meta.topic(topic.name.as_str()).is_some();
                chargeable(if exists { 0 } else { requested })
            };
            (request.topics.iter().map(cost).collect(), version >= 6)
        }
        Request::DeleteTopics(request) => {
            let named = request.topic_names.iter().map(|name| known(name.as_str()));
            let stated = request.topics.iter().map(|topic| match &topic.name {
                Some(name) => known(name.as_str()),
                None => {
                    let topic = broker.meta.topic_by_id(TopicId::from(topic.topic_id));
                    topic.map_or(0, |topic| topic.partitions)
                }
            });
            (named.chain(stated).collect(), version >= 5)
        }
        Request::CreatePartitions(request) if !request.validate_only => {
            let cost = |topic: &kafka::create_partitions_request::CreatePartitionsTopic| {
                chargeable(topic.count.saturating_sub(known(topic.name.as_str())))
            };
            (request.topics.iter().map(cost).collect(), version >= 3)
        }
        // A Metadata request may auto-create the unknown topics that it names.
        Request::Metadata(request)
            if broker.config.auto_create_topics_enable
                && (version < 4 || request.allow_auto_topic_creation) =>
        {
            let names = request.topics.iter().flatten().filter_map(|topic| topic.name.as_ref());
            let new = names.filter(|name| broker.meta.topic(name.as_str()).is_none()).count();
            let each = broker.config.num_partitions;
            let new = i32::try_from(new).unwrap_or(i32::MAX).saturating_mul(each);
            (alloc::vec![chargeable(new)], false)
        }
        _ => (Vec::new(), false),
    }
}

/// Removes the rejected topics from a request and returns them as a separate request.
fn split_off_rejected(request: &mut Request, rejected: &[bool]) -> Option<Request> {
    let mut at = 0;
    let mut next = || {
        at += 1;
        rejected.get(at - 1).copied().unwrap_or(false)
    };
    match request {
        Request::CreateTopics(request) => {
            let topics: Vec<_> = request.topics.extract_if(.., |_| next()).collect();
            let part = kafka::CreateTopicsRequestData { topics, ..request.clone() };
            (!part.topics.is_empty()).then_some(Request::CreateTopics(part))
        }
        Request::DeleteTopics(request) => {
            let topic_names: Vec<_> = request.topic_names.extract_if(.., |_| next()).collect();
            let topics: Vec<_> = request.topics.extract_if(.., |_| next()).collect();
            let is_empty = topic_names.is_empty() && topics.is_empty();
            let part = kafka::DeleteTopicsRequestData { topic_names, topics, ..request.clone() };
            (!is_empty).then_some(Request::DeleteTopics(part))
        }
        Request::CreatePartitions(request) => {
            let topics: Vec<_> = request.topics.extract_if(.., |_| next()).collect();
            let part = kafka::CreatePartitionsRequestData { topics, ..request.clone() };
            (!part.topics.is_empty()).then_some(Request::CreatePartitions(part))
        }
        _ => None,
    }
}
