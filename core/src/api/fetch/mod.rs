//! Fetch, including long polling and fetch sessions (KIP-227; `docs/protocol.md` §8.3).
//!
//! A Fetch is evaluated on arrival. It completes when the available bytes reach `min_bytes`, when a
//! partition has an error, or at its deadline. A partition with more data than its limit counts as
//! the limit.
//!
//! While a Fetch waits, an append causes only the affected partition to be checked. The whole
//! request is evaluated again only if that check shows that it may complete. The cost of an append
//! therefore does not grow with the number of partitions that a consumer fetches.

mod answer;
pub(super) mod delayed;
pub(super) mod evaluate;
pub(super) mod sessions;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::borrow::Borrow;

use kacrab_protocol::generated::FetchRequestData;
use kacrab_protocol::generated::fetch_response::PartitionData;

use self::delayed::{DelayedFetch, Part, Topic, Use};
use self::evaluate::evaluate;
pub(super) use self::evaluate::{partition_moved, read_done, release, timed_out};
use self::sessions::{BY_ID, Cached, FINAL_EPOCH, INITIAL_EPOCH, Key};
use super::clients::Broker;
use super::context::Context;
use super::refuse::refuse;
use crate::access::{Operation, Resource};
use crate::error::ErrorCode;
use crate::store::Batches;
use crate::types::{Isolation, TopicId, TopicName, TopicPartition};
use crate::wire::Request;

/// The first Fetch version that carries the replica id in a tagged field.
const BY_TAG: i16 = 15;

/// The replica id of a future replica (a log being moved to another directory). It ignores the
/// isolation level.
const FUTURE_REPLICA: i32 = -3;

pub(crate) fn handle(broker: &mut Broker, context: Context, request: FetchRequestData) {
    let session = match take_up(broker, context.version, &request) {
        Ok(session) => session,
        Err(code) => return answer::refuse(broker, context.id, code),
    };
    let wait_ms = u64::try_from(request.max_wait_ms).unwrap_or(0);
    let max_bytes = request.max_bytes.min(broker.config.fetch_max_bytes);
    let max_bytes = max_bytes.min(broker.most_to_read(&context));
    let topics = match session {
        Use::Continues { id, .. } => {
            by_topic(broker, broker.clients.fetch_sessions.partitions(id), context.version)
        }
        _ => of_request(broker, &request, context.version),
    };
    // Kafka validates the isolation level only if there is a partition to read.
    let rights = broker.rights(context.conn);
    let may_read = |topic: &&Topic| {
        let on = Resource::topic(topic.name.as_str());
        rights.as_ref().is_none_or(|rights| rights.may(Operation::Read, on))
    };
    let mut parts = topics.iter().filter(may_read).flat_map(|topic| &topic.partitions);
    let has_known = parts.any(|part| part.id.is_ok());
    if has_known && !matches!(request.isolation_level, 0 | 1) {
        let request = Request::Fetch(request);
        return refuse(broker, &context, &request, ErrorCode::UnknownServerError);
    }
    let replica = if context.version < BY_TAG {
        request.replica_id
    } else {
        request.replica_state.replica_id
    };
    let isolation = if request.isolation_level == 1 && replica != FUTURE_REPLICA {
        Isolation::ReadCommitted
    } else {
        Isolation::ReadUncommitted
    };
    let fetch = DelayedFetch {
        isolation,
        is_follower: replica >= 0,
        // Cap at `max_bytes`: there is no point in waiting for more than the response can hold.
        min_bytes: usize::try_from(request.min_bytes)
            .unwrap_or(0)
            .min(not_negative(max_bytes) as usize),
        max_bytes,
        deadline: broker.now.at.after_ms(wait_ms),
        total: 0,
        topics,
        session,
        reads: 0,
        watched: Vec::new(),
    };
    evaluate(broker, context, fetch);
}

/// Determines how the request uses fetch sessions, like Kafka's `FetchManager.newContext`.
fn take_up(
    broker: &mut Broker,
    version: i16,
    request: &FetchRequestData,
) -> Result<Use, ErrorCode> {
    let (id, epoch) = (request.session_id, request.session_epoch);
    if matches!(epoch, INITIAL_EPOCH | FINAL_EPOCH) {
        broker.clients.fetch_sessions.remove(id);
        return Ok(if epoch == FINAL_EPOCH { Use::Sessionless } else { Use::Creates });
    }
    let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| {
        let name = TopicName::from(topic.topic.as_str());
        let topic_id = TopicId::from(topic.topic_id);
        topic.partitions.iter().map(move |partition| (name.clone(), topic_id, *partition))
    });
    let now_ms = broker.now.at.as_ms();
    let by_id = version >= BY_ID;
    let sessions = &mut broker.clients.fetch_sessions;
    let next = sessions.update(now_ms, id, epoch, by_id, named(request), forgotten)?;
    Ok(next.map_or(Use::Sessionless, |epoch| Use::Continues { id, epoch }))
}

pub(super) fn not_negative(bytes: i32) -> u32 {
    u32::try_from(bytes).unwrap_or(0)
}

/// Returns the partitions listed in a request, in request order.
fn named(request: &FetchRequestData) -> impl Iterator<Item = (Key, Cached)> {
    request.topics.iter().flat_map(|topic| {
        let name = TopicName::from(topic.topic.as_str());
        let topic_id = TopicId::from(topic.topic_id);
        topic.partitions.iter().map(move |part| {
            let cached = Cached::new(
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
fn of_request(broker: &Broker, request: &FetchRequestData, version: i16) -> Vec<Topic> {
    // Fast path: most requests list the partitions of one topic in ascending order, without
    // duplicates.
    if let [topic] = &request.topics[..]
        && topic.partitions.windows(2).all(|pair| pair[0].partition < pair[1].partition)
    {
        return by_topic(broker, named(request), version);
    }
    let mut places: BTreeMap<Key, usize> = BTreeMap::new();
    let mut wanted: Vec<(Key, Cached)> = Vec::new();
    for (key, cached) in named(request) {
        let place = *places.entry(key.clone()).or_insert(wanted.len());
        match wanted.get_mut(place) {
            Some((_, before)) => *before = cached,
            None => wanted.push((key, cached)),
        }
    }
    by_topic(broker, wanted.iter(), version)
}

/// Groups consecutive partitions of the same topic.
fn by_topic(
    broker: &Broker,
    partitions: impl Iterator<Item = impl Borrow<(Key, Cached)>>,
    version: i16,
) -> Vec<Topic> {
    let mut topics: Vec<Topic> = Vec::new();
    for partition in partitions {
        let ((sent, topic_id, index), cached) = partition.borrow();
        let same =
            topics.last_mut().filter(|last| last.sent == *sent && last.topic_id == *topic_id);
        if let Some(topic) = same {
            let name = topic.is_known.then_some(&topic.name);
            topic.partitions.push(prepare(broker, name, *index, cached));
            continue;
        }
        let name = known_name(broker, version >= BY_ID, sent, *topic_id);
        topics.push(Topic {
            partitions: alloc::vec![prepare(broker, name.as_ref(), *index, cached)],
            is_known: name.is_some(),
            name: name.unwrap_or_else(|| sent.clone()),
            sent: sent.clone(),
            topic_id: *topic_id,
        });
    }
    topics
}

fn known_name(broker: &Broker, by_id: bool, sent: &TopicName, id: TopicId) -> Option<TopicName> {
    if by_id {
        broker.meta.topic_by_id(id).map(|known| known.name.clone())
    } else {
        Some(sent.clone())
    }
}

fn prepare(broker: &Broker, name: Option<&TopicName>, index: i32, wanted: &Cached) -> Part {
    let id = match name {
        // A session remembers a topic that has since been deleted, so its id is not reported as
        // unknown.
        None if wanted.was_known => Err(ErrorCode::UnknownTopicOrPartition),
        None => Err(ErrorCode::UnknownTopicId),
        Some(name) => broker
            .meta
            .partition_id(&TopicPartition { topic: name.clone(), partition: index })
            .ok_or(ErrorCode::UnknownTopicOrPartition),
    };
    Part {
        index,
        id,
        offset: wanted.offset,
        // Any negative epoch means "no epoch".
        leader_epoch: wanted.leader_epoch.max(-1),
        last_fetched_epoch: wanted.last_fetched_epoch.max(-1),
        max_bytes: wanted.max_bytes,
        data: PartitionData::default(),
        found: Batches::default(),
        run: None,
        bytes: 0,
        is_due: false,
    }
}
