//! Builds the Fetch response and updates the fetch session.

use crate::api::client_diagnosis;
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::fetch_response::{
    FetchResponseData, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint,
};
use verdict_collections::ChunkSet;

use super::partition_state::DelayedFetch;
use super::partition_state::FetchPartitionStatus;
use super::partition_state::FetchSessionMode;
use super::partition_state::FetchTopicStatus;
use super::sessions::{
    CachedPartition, FetchPartitionKey, FetchSessionLimits, PartitionResponseSummary,
    TOPIC_ID_VERSION,
};
use crate::api::context::RequestContext;
use crate::api::state::ApiBroker;
use crate::api::topic_stats::TopicTraffic;
use crate::cluster::{NodeId, PartitionLeader};
use crate::error::ErrorCode;
use crate::io::RequestId;
use crate::partition::Partition;
use crate::types::TopicName;
use crate::wire::{FetchResponse, Response};

/// The first Fetch version whose response can carry a diverging epoch.
const DIVERGING_EPOCH_VERSION: i16 = 12;

/// Responds with a top-level error.
pub(super) fn respond_error(broker: &mut ApiBroker, id: RequestId, code: ErrorCode) {
    let data = FetchResponseData { error_code: code.code(), ..Default::default() };
    broker.respond(id, Response::Fetch(FetchResponse { data, ..FetchResponse::default() }));
}

/// Responds to a throttled client with the throttle time and no records.
fn respond_throttled(
    broker: &mut ApiBroker,
    id: RequestId,
    fetch: &DelayedFetch,
    throttle_time_ms: i32,
) {
    let session_id = match fetch.session {
        FetchSessionMode::Sessionless | FetchSessionMode::Create => 0,
        FetchSessionMode::Incremental { id: session, epoch } => {
            if !broker.api.fetch_sessions.is_at_epoch(session, epoch) {
                return respond_error(broker, id, ErrorCode::InvalidFetchSessionEpoch);
            }
            session
        }
    };
    let data = FetchResponseData { session_id, throttle_time_ms, ..Default::default() };
    broker.respond(id, Response::Fetch(FetchResponse { data, ..FetchResponse::default() }));
}

/// Responds with the records that were read.
pub(super) fn respond(broker: &mut ApiBroker, context: &RequestContext, mut fetch: DelayedFetch) {
    let (id, version) = (context.id, context.version);
    let bytes = fetch.topics.iter().flat_map(|topic| &topic.partitions).map(|p| p.batches.bytes());
    let (throttle_time_ms, is_withheld) = broker.charge_fetch(context, bytes.sum());
    if is_withheld {
        return respond_throttled(broker, id, &fetch, throttle_time_ms);
    }
    let session_id = match fetch.session {
        FetchSessionMode::Sessionless => 0,
        FetchSessionMode::Create => create_session(broker, version, &fetch),
        FetchSessionMode::Incremental { id: session, epoch } => {
            if !broker.api.fetch_sessions.is_at_epoch(session, epoch) {
                return respond_error(broker, id, ErrorCode::InvalidFetchSessionEpoch);
            }
            retain_changed(broker, session, &mut fetch);
            session
        }
    };
    report_out_of_range(broker, context, &fetch);
    let diverges = |part: &FetchPartitionStatus| part.data.diverging_epoch.epoch >= 0;
    if version < DIVERGING_EPOCH_VERSION
        && fetch.topics.iter().flat_map(|one| &one.partitions).any(diverges)
    {
        // The session was created with a newer version, and this version cannot carry the diverging
        // epoch.
        let error_code = ErrorCode::UnsupportedVersion.code();
        let data = FetchResponseData { error_code, session_id, ..Default::default() };
        return broker.respond(id, Response::Fetch(FetchResponse { data, ..Default::default() }));
    }
    let mut responses = Vec::with_capacity(fetch.topics.len());
    let mut records = Vec::with_capacity(fetch.topics.len());
    let mut leaders = ChunkSet::new();
    let mut files = Vec::new();
    let mut number = 0_usize;
    for topic in fetch.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        let mut parts = Vec::with_capacity(topic.partitions.len());
        let (mut known, mut read) = (None, TopicTraffic::default());
        for mut part in topic.partitions {
            leaders.extend(set_current_leader(broker, version, &mut part));
            if let Ok(id) = part.id {
                known = Some(id.topic_id);
                read.fetches += 1;
                read.bytes_out += part.batches.bytes() as u64;
                read.failed_fetches += u64::from(part.data.error_code != 0);
            }
            partitions.push(part.data);
            parts.push(part.batches.parts);
            files.extend(part.file_region.map(|run| (number, run)));
            number += 1;
        }
        if let Some(topic) = known {
            broker.api.topic_stats.record(topic, &read);
        }
        responses.push(FetchableTopicResponse {
            topic: topic.name.to_kafka(),
            topic_id: topic.topic_id.to_kafka(),
            partitions,
            ..Default::default()
        });
        records.push(parts);
    }
    broker.api.file_regions.free -= files.len();
    let node_endpoints = endpoints(broker, leaders);
    let data = FetchResponseData {
        session_id,
        responses,
        node_endpoints,
        throttle_time_ms,
        ..Default::default()
    };
    broker.respond(id, Response::Fetch(FetchResponse { data, records, files }));
}

fn report_out_of_range(broker: &mut ApiBroker, context: &RequestContext, fetch: &DelayedFetch) {
    for part in fetch.topics.iter().flat_map(|topic| &topic.partitions) {
        if part.data.error_code == ErrorCode::OffsetOutOfRange.code()
            && !fetch.is_follower
            && let Ok(partition) = part.id
        {
            client_diagnosis::on_out_of_range(broker, context, partition, part.offset);
        }
    }
}

/// Returns the endpoints of the leaders of the partitions that this node does not lead.
fn endpoints(broker: &ApiBroker, leaders: ChunkSet<NodeId>) -> Vec<NodeEndpoint> {
    leaders
        .into_iter()
        .filter_map(|id| broker.placement().member_of(id))
        .map(|member| NodeEndpoint {
            node_id: member.id,
            host: KafkaString::from(member.host),
            port: member.port,
            rack: broker.placement().reported_rack(member.id),
            ..Default::default()
        })
        .collect()
}

/// Sets `current_leader` if the request went to the wrong leader or had a stale epoch. Returns the
/// leader's id.
fn set_current_leader(
    broker: &ApiBroker,
    version: i16,
    part: &mut FetchPartitionStatus,
) -> Option<NodeId> {
    let code = part.data.error_code;
    let is_wrong_leader = code == ErrorCode::NotLeaderOrFollower.code()
        || code == ErrorCode::FencedLeaderEpoch.code();
    if version < 16 || !is_wrong_leader {
        return None;
    }
    let PartitionLeader { node: leader_id, epoch: leader_epoch } =
        broker.placement().leader_of(part.id.ok()?)?;
    part.data.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch, ..Default::default() };
    Some(leader_id)
}

fn summarize<'a>(
    name: Option<&'a TopicName>,
    part: &FetchPartitionStatus,
) -> PartitionResponseSummary<'a> {
    PartitionResponseSummary {
        has_records: part.batches.bytes() > 0,
        failed: part.data.error_code != 0,
        redirects: part.data.diverging_epoch.epoch >= 0 || part.preferred_replica.is_some(),
        name,
        high_watermark: part.data.high_watermark,
        log_start: part.data.log_start_offset,
        idle_as: None,
    }
}

/// Returns whether the client has all records of a partition. The log may have changed since the
/// partition was evaluated, while the request waited for the records of others.
fn is_read_to_end<'a>(
    part: &FetchPartitionStatus,
    log: impl FnOnce() -> Option<&'a Partition>,
) -> bool {
    let reported = (part.data.log_start_offset, part.data.high_watermark);
    part.offset == reported.1
        && !part.respond_now
        && log().is_some_and(|log| (log.log_start(), log.high_watermark()) == reported)
}

fn key(topic: &FetchTopicStatus, part: &FetchPartitionStatus) -> FetchPartitionKey {
    (topic.request_name.clone(), topic.topic_id, part.index)
}

/// Creates a session from this response and returns its id, or 0 if the session cache has no
/// capacity for it.
fn create_session(broker: &mut ApiBroker, version: i16, fetch: &DelayedFetch) -> i32 {
    let slots = usize::try_from(broker.config.max_incremental_fetch_session_cache_slots);
    let limits = FetchSessionLimits {
        slots: slots.unwrap_or(0),
        eviction_ms: broker.config.verdict_fetch_session_eviction_ms,
    };
    let now_ms = broker.now.at.as_ms();
    let parts = fetch.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(move |part| {
            let cached = CachedPartition::new(
                part.offset,
                part.leader_epoch,
                part.last_fetched_epoch,
                part.max_bytes,
            );
            (key(topic, part), cached, summarize(topic.is_known.then_some(&topic.name), part))
        })
    });
    let by_id = version >= TOPIC_ID_VERSION;
    let bytes_max = super::waiting::session_bytes_max(broker);
    broker.api.fetch_sessions.set_bytes_max(bytes_max);
    broker.api.fetch_sessions.create(now_ms, limits, by_id, parts)
}

/// Removes the partitions that have not changed since the session's previous response.
fn retain_changed(broker: &mut ApiBroker, session: i32, fetch: &mut DelayedFetch) {
    let sessions = &mut broker.api.fetch_sessions;
    let partitions = &broker.partitions;
    for topic in &mut fetch.topics {
        let mut key = (topic.request_name.clone(), topic.topic_id, 0);
        let name = topic.is_known.then_some(&topic.name);
        topic.partitions.retain(|part| {
            key.2 = part.index;
            let idle_as = part.id.ok().filter(|id| is_read_to_end(part, || partitions.get(id)));
            let summary = PartitionResponseSummary { idle_as, ..summarize(name, part) };
            sessions.record_response(session, &key, &summary)
        });
    }
    fetch.topics.retain(|topic| !topic.partitions.is_empty());
}
