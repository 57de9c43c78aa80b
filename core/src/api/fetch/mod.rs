//! Fetch, including long polling and fetch sessions (KIP-227; `docs/protocol.md` §8.3).
//!
//! A Fetch is evaluated on arrival. It completes when the available bytes reach `min_bytes`, when a
//! partition has an error, or at its deadline. A partition with more data than its limit counts as
//! the limit.
//!
//! While a Fetch waits, an append causes only the affected partition to be checked. The whole
//! request is evaluated again only if that check shows that it may complete. The cost of an append
//! therefore does not grow with the number of partitions that a consumer fetches.
//!
//! In a cluster with racks, the leader sends a consumer to a follower in its rack ([`redirect`]). That
//! broker requests the locations of the records from the leader ([`follower`], [`locate`]) and reads
//! them from the bucket ([`object_reads`]).

mod empty_batches;
pub(super) mod evaluate;
pub(super) mod file_regions;
mod follower;
pub(super) mod follower_events;
pub(super) mod follower_state;
pub(super) mod locate;
mod object_reads;
pub(super) mod partition_state;
mod redirect;
mod response;
pub(super) mod sessions;
pub(super) mod waiting;

use alloc::vec::Vec;
use core::borrow::Borrow;

use kacrab_protocol::generated::FetchRequestData;
use verdict_collections::ChunkMap;

use self::evaluate::evaluate;
pub(super) use self::evaluate::{evaluate_woken, on_read_done, on_timeout};
use self::partition_state::DelayedFetch;
use self::partition_state::FetchPartitionStatus;
use self::partition_state::FetchSessionMode;
use self::partition_state::FetchTopicStatus;
use self::sessions::{
    CachedPartition, FINAL_EPOCH, FetchCircumstances, FetchPartitionKey, INITIAL_EPOCH,
    TOPIC_ID_VERSION,
};
pub(super) use self::waiting::release;
use super::context::RequestContext;
use super::delayed_request_state::DelayedRequest;
use super::error_response::reject;
use super::state::ApiBroker;
use crate::access::{AclResource, Operation};
use crate::error::ErrorCode;
use crate::mark;
use crate::metadata::TopicImage;
use crate::types::{IsolationLevel, PartitionId, TopicId, TopicName};
use crate::wire::Request;

/// The first Fetch version that carries the replica id in a tagged field.
const REPLICA_STATE_VERSION: i16 = 15;

/// The replica id of a future replica (a log being moved to another directory). It ignores the
/// isolation level.
const FUTURE_REPLICA: i32 = -3;

pub(crate) fn handle(broker: &mut ApiBroker, context: RequestContext, request: FetchRequestData) {
    let session = match resolve_session(broker, context.version, &request) {
        Ok(session) => session,
        Err(code) => return response::respond_error(broker, context.id, code),
    };
    let wait_ms = u64::try_from(request.max_wait_ms).unwrap_or(0);
    let max_bytes = request.max_bytes.min(broker.config.fetch_max_bytes);
    let max_bytes = max_bytes.min(broker.max_fetch_bytes(&context));
    let replica = if context.version < REPLICA_STATE_VERSION {
        request.replica_id
    } else {
        request.replica_state.replica_id
    };
    let mut skips_idle = false;
    let topics = match session {
        FetchSessionMode::Incremental { id, .. } => {
            // An invalid request fails for every partition. A follower may wait for a leader before
            // it waits for records, and would miss a change in between.
            let may_skip = replica < 0
                && matches!(request.isolation_level, 0 | 1)
                && (request.rack_id.as_str().is_empty() || !broker.mode.is_clustered());
            let (conn, metadata_end) = (context.conn, broker.metadata_end());
            let circumstances = may_skip.then_some(FetchCircumstances { conn, metadata_end });
            skips_idle = broker.api.fetch_sessions.begin_request(id, context.id, circumstances);
            debug_assert!(
                idle_partitions_are_unchanged(broker, id),
                "a fetch session skips a partition that has changed"
            );
            by_topic(broker, broker.api.fetch_sessions.partitions(id), context.version)
        }
        _ => full_fetch_topics(broker, &request, context.version),
    };
    // Kafka validates the isolation level only if there is a partition to read.
    let permissions = broker.permissions(context.conn);
    let may_read = |topic: &&FetchTopicStatus| {
        let on = AclResource::topic(topic.name.as_str());
        permissions.as_ref().is_none_or(|permissions| permissions.may(Operation::Read, on))
    };
    let mut parts = topics.iter().filter(may_read).flat_map(|topic| &topic.partitions);
    let has_known = parts.any(|part| part.id.is_ok());
    if has_known && !matches!(request.isolation_level, 0 | 1) {
        let request = Request::Fetch(request);
        return reject(broker, &context, &request, ErrorCode::UnknownServerError);
    }
    let isolation = if request.isolation_level == 1 && replica != FUTURE_REPLICA {
        IsolationLevel::ReadCommitted
    } else {
        IsolationLevel::ReadUncommitted
    };
    let mut fetch = DelayedFetch {
        isolation,
        is_follower: replica >= 0,
        may_follow: false,
        skips_idle,
        may_use_files: true,
        // Cap at `max_bytes`: there is no point in waiting for more than the response can hold.
        min_bytes: usize::try_from(request.min_bytes)
            .unwrap_or(0)
            .min(non_negative(max_bytes) as usize),
        max_bytes,
        deadline: broker.now.at.after_ms(wait_ms),
        total: 0,
        topics,
        session,
        pending_reads: 0,
        memory_bytes: 0,
        watched: Vec::new(),
    };
    if !request.rack_id.as_str().is_empty() && !fetch.is_follower {
        redirect::apply_rack(broker, context.conn, request.rack_id.as_str(), &mut fetch);
    }
    evaluate(broker, context, fetch);
}

/// Returns whether the client has read every idle partition of a session to its end. The instruction
/// benchmarks exclude this function by name, because only an assertion calls it.
#[inline(never)]
fn idle_partitions_are_unchanged(broker: &ApiBroker, session: i32) -> bool {
    broker.api.fetch_sessions.idle_partitions(session).all(|(id, offset)| {
        broker.partitions.get(&id).is_some_and(|log| log.high_watermark() == offset)
    })
}

/// Wakes the fetches and the followers that wait for a change of a partition.
pub(super) fn on_partition_changed(broker: &mut ApiBroker, partition: PartitionId) {
    if broker.api.fetch_sessions.has_idle() {
        wake_idle(broker, partition);
    }
    evaluate::on_partition_changed(broker, partition);
    if !broker.api.followers.subscriptions.is_empty() {
        locate::on_partition_changed(broker, partition);
    }
}

/// Wakes a partition in the sessions in which it is idle, and adds it to their waiting requests.
fn wake_idle(broker: &mut ApiBroker, partition: PartitionId) {
    while let Some((request, entry)) = broker.api.fetch_sessions.wake_next(partition) {
        // A request that is reading has records to return, and does not wait for more.
        let Some(id) = request.filter(|id| {
            let delayed = broker.api.purgatory.get(*id);
            matches!(delayed, Some(DelayedRequest::Fetch(fetch)) if fetch.pending_reads == 0)
        }) else {
            continue;
        };
        mark!(FetchIdlePartitionWoken);
        let ((name, ..), _) = &entry;
        let version = if name.as_str().is_empty() { TOPIC_ID_VERSION } else { 0 };
        let Some(mut topic) = by_topic(broker, core::iter::once(&entry), version).pop() else {
            continue;
        };
        // The topic may have been deleted, but was known when the request arrived.
        topic.partitions[0].id = Ok(partition);
        broker.api.purgatory.watch(partition, id);
        if let Some(DelayedRequest::Fetch(fetch)) = broker.api.purgatory.get_mut(id) {
            waiting::add_partition(fetch, partition, topic);
        }
    }
}

/// Determines how the request uses fetch sessions, like Kafka's `FetchManager.newContext`.
fn resolve_session(
    broker: &mut ApiBroker,
    version: i16,
    request: &FetchRequestData,
) -> Result<FetchSessionMode, ErrorCode> {
    let id = request.session_id;
    let epoch = request.session_epoch;
    if matches!(epoch, INITIAL_EPOCH | FINAL_EPOCH) {
        broker.api.fetch_sessions.remove(id);
        return Ok(if epoch == FINAL_EPOCH {
            FetchSessionMode::Sessionless
        } else {
            FetchSessionMode::Create
        });
    }
    let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| {
        let name = TopicName::from(topic.topic.as_str());
        let topic_id = TopicId::from(topic.topic_id);
        topic.partitions.iter().map(move |partition| (name.clone(), topic_id, *partition))
    });
    let now_ms = broker.now.at.as_ms();
    let by_id = version >= TOPIC_ID_VERSION;
    let bytes_max = waiting::session_bytes_max(broker);
    let sessions = &mut broker.api.fetch_sessions;
    sessions.set_bytes_max(bytes_max);
    let next =
        sessions.update(now_ms, id, epoch, by_id, requested_partitions(request), forgotten)?;
    Ok(next
        .map_or(FetchSessionMode::Sessionless, |epoch| FetchSessionMode::Incremental { id, epoch }))
}

pub(super) fn non_negative(bytes: i32) -> u32 {
    u32::try_from(bytes).unwrap_or(0)
}

/// Returns the partitions listed in a request, in request order.
fn requested_partitions(
    request: &FetchRequestData,
) -> impl Iterator<Item = (FetchPartitionKey, CachedPartition)> {
    request.topics.iter().flat_map(|topic| {
        let name = TopicName::from(topic.topic.as_str());
        let topic_id = TopicId::from(topic.topic_id);
        topic.partitions.iter().map(move |part| {
            let cached = CachedPartition::new(
                part.fetch_offset,
                part.current_leader_epoch,
                part.last_fetched_epoch,
                part.partition_max_bytes,
            );
            ((name.clone(), topic_id, part.partition), cached)
        })
    })
}

/// Returns the partitions of a full fetch request. A duplicate partition is fetched once, with the
/// parameters of its last entry.
fn full_fetch_topics(
    broker: &ApiBroker,
    request: &FetchRequestData,
    version: i16,
) -> Vec<FetchTopicStatus> {
    // Fast path: most requests list the partitions of one topic in ascending order, without
    // duplicates.
    if let [topic] = &request.topics[..]
        && topic.partitions.windows(2).all(|pair| pair[0].partition < pair[1].partition)
    {
        return by_topic(broker, requested_partitions(request), version);
    }
    let mut positions: ChunkMap<FetchPartitionKey, usize> = ChunkMap::new();
    let mut requested: Vec<(FetchPartitionKey, CachedPartition)> = Vec::new();
    for (key, cached) in requested_partitions(request) {
        let position = *positions.entry(key.clone()).or_insert(requested.len());
        match requested.get_mut(position) {
            Some((_, existing)) => *existing = cached,
            None => requested.push((key, cached)),
        }
    }
    by_topic(broker, requested.iter(), version)
}

/// Groups consecutive partitions of the same topic.
fn by_topic(
    broker: &ApiBroker,
    partitions: impl Iterator<Item = impl Borrow<(FetchPartitionKey, CachedPartition)>>,
    version: i16,
) -> Vec<FetchTopicStatus> {
    let mut topics: Vec<FetchTopicStatus> = Vec::new();
    let mut image = None;
    for partition in partitions {
        let ((request_name, topic_id, index), cached) = partition.borrow();
        let same = topics
            .last_mut()
            .filter(|last| last.request_name == *request_name && last.topic_id == *topic_id);
        if let Some(topic) = same {
            topic.partitions.push(prepare(broker, topic.is_known, image, *index, cached));
            continue;
        }
        let name = known_name(broker, version >= TOPIC_ID_VERSION, request_name, *topic_id);
        image = name.as_ref().and_then(|name| broker.meta.topic(name.as_str()));
        topics.push(FetchTopicStatus {
            partitions: alloc::vec![prepare(broker, name.is_some(), image, *index, cached)],
            compact_count: 0,
            is_known: name.is_some(),
            name: name.unwrap_or_else(|| request_name.clone()),
            request_name: request_name.clone(),
            topic_id: *topic_id,
        });
    }
    topics
}

fn known_name(
    broker: &ApiBroker,
    by_id: bool,
    request_name: &TopicName,
    id: TopicId,
) -> Option<TopicName> {
    if by_id {
        broker.meta.topic_by_id(id).map(|known| known.name.clone())
    } else {
        Some(request_name.clone())
    }
}

fn prepare(
    broker: &ApiBroker,
    is_named: bool,
    topic: Option<&TopicImage>,
    index: i32,
    requested: &CachedPartition,
) -> FetchPartitionStatus {
    let id = match topic {
        None if is_named => Err(ErrorCode::UnknownTopicOrPartition),
        // A session remembers the name of a topic that has since been deleted.
        None => Err(match &requested.known_name {
            Some(name) if broker.meta.topic(name.as_str()).is_some() => {
                ErrorCode::InconsistentTopicId
            }
            Some(_) => ErrorCode::UnknownTopicOrPartition,
            None => ErrorCode::UnknownTopicId,
        }),
        Some(topic) => topic.partition_id(index).ok_or(ErrorCode::UnknownTopicOrPartition),
    };
    FetchPartitionStatus::new(index, id, requested)
}
