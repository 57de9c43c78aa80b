//! The first step of a Fetch on a follower: finding out from the leaders where the records are.
//!
//! The follower returns records only from locations that the leader has sent for this request, with
//! the offsets and aborted transactions of the same response. It remembers the offsets until the
//! leader reports a change, but uses them only to conclude that a partition has nothing to return.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use verdict_collections::{ChunkMap, ChunkSet};

use super::follower_state::{FetchPart, FollowedLeader, InFlightLocate, Timeout};
use super::non_negative;
use super::partition_state::{DelayedFetch, FetchPartitionStatus};
use crate::api::state::ApiBroker;
use crate::broker::BrokerTimer;
use crate::cluster::NodeId;
use crate::cluster::follower_protocol::{
    FollowerRequest, LocateQuery, LocateResult, LocatedRecords, PartitionOffsets, QUERIES_MAX,
    RecordLocations,
};
use crate::io::RequestId;
use crate::types::{IsolationLevel, PartitionId};

/// The time after which a follower gives up on a response, and its consumers return to the leader.
pub(super) const RESPONSE_TIMEOUT_MS: u64 = 2_000;
/// Remembered offsets are requested again after this time, even without a reported change.
const OFFSETS_AGE_MS_MAX: u64 = 10_000;

/// Requests the locations for the partitions of a Fetch that may have changed. Returns whether the
/// Fetch must wait for responses, which it counts in `pending_reads`.
pub(super) fn request_locations(
    broker: &mut ApiBroker,
    request: RequestId,
    fetch: &mut DelayedFetch,
) -> bool {
    let mut queries = Vec::new();
    let mut bytes = 0_usize;
    let mut is_complete = true;
    for (topic, entry) in fetch.topics.iter_mut().enumerate() {
        for (partition, part) in entry.partitions.iter_mut().enumerate() {
            let Some((id, leader)) = followed_leader(broker, part) else {
                part.followed = None;
                continue;
            };
            let known = remembered_offsets(broker, id, leader);
            if !refresh(part, known, fetch.isolation) {
                if !broker.placement().replicas(id, leader).in_sync.contains(&broker.config.node_id)
                {
                    part.followed = None;
                    continue;
                }
                let query = LocateQuery {
                    partition: id,
                    offset: part.offset,
                    leader_epoch: part.leader_epoch,
                    last_fetched_epoch: part.last_fetched_epoch,
                    max_bytes: non_negative(part.max_bytes.min(fetch.max_bytes)),
                    isolation: fetch.isolation,
                };
                queries.push((leader, FetchPart { request, topic, partition }, query));
            }
            let result = part.followed.as_ref().and_then(|it| it.result.as_ref());
            is_complete &= result.is_some();
            bytes =
                bytes.saturating_add(result.map_or(0, |it| available_bytes(it, fetch.isolation)));
        }
    }
    // Results from the time of this request are recent enough to respond with.
    if is_complete && (bytes >= fetch.min_bytes || broker.now.at >= fetch.deadline) {
        return false;
    }
    fetch.pending_reads += queries.len();
    let leaders: ChunkSet<NodeId> = queries.iter().map(|(leader, ..)| *leader).collect();
    for (leader, part, query) in queries {
        follow(broker, leader).queued.push_back((part, query));
    }
    for leader in &leaders {
        send_queued(broker, *leader);
    }
    !leaders.is_empty()
}

/// Returns the leader of a partition, if it is another broker that serves followers.
fn followed_leader(
    broker: &ApiBroker,
    part: &FetchPartitionStatus,
) -> Option<(PartitionId, NodeId)> {
    let id = part.id.ok().filter(|id| !broker.partitions.contains_key(id))?;
    let leader = broker.placement().leader_of(id)?.node;
    (leader != broker.config.node_id && broker.placement().rack_of(leader).is_some())
        .then_some((id, leader))
}

fn remembered_offsets(
    broker: &mut ApiBroker,
    id: PartitionId,
    leader: NodeId,
) -> Option<PartitionOffsets> {
    let now = broker.now.at;
    let epoch = broker.placement().leader_of(id)?.epoch;
    let followed = broker.api.followers.leaders.get_mut(&leader)?;
    followed.used_at = now;
    let (offsets, at) = *followed.offsets.get(&id)?;
    (offsets.leader_epoch >= epoch && now.ms_since(at) < OFFSETS_AGE_MS_MAX).then_some(offsets)
}

/// Brings the result of a partition up to date with the remembered offsets. Returns `false` if that
/// takes a request to the leader.
fn refresh(
    part: &mut FetchPartitionStatus,
    known: Option<PartitionOffsets>,
    isolation: IsolationLevel,
) -> bool {
    let result = &mut part.followed.get_or_insert_default().result;
    match (&*result, known) {
        (Some(Err(_)), _) => true,
        (Some(Ok(located)), Some(known)) if located.offsets == known => true,
        (_, Some(known))
            if [-1, known.leader_epoch].contains(&part.leader_epoch)
                && part.last_fetched_epoch <= known.leader_epoch
                && (known.bound(isolation).max(known.log_start)..=known.high_watermark)
                    .contains(&part.offset) =>
        {
            *result = Some(Ok(LocatedRecords::empty(known)));
            true
        }
        _ => false,
    }
}

/// Returns the bytes that a result contributes to `min_bytes`, or `usize::MAX` if waiting would not
/// enlarge the response.
pub(super) fn available_bytes(result: &LocateResult, isolation: IsolationLevel) -> usize {
    match result {
        Ok(LocatedRecords {
            locations: RecordLocations::Ranges(ranges),
            diverging: None,
            offsets,
            end,
            ..
        }) if ranges.is_empty() || *end >= offsets.bound(isolation) => {
            ranges.iter().flat_map(|range| &range.batches).map(|(_, size)| *size as usize).sum()
        }
        _ => usize::MAX,
    }
}

fn follow(broker: &mut ApiBroker, leader: NodeId) -> &mut FollowedLeader {
    let state = &mut broker.api.followers;
    // A new subscription id keeps a late poll of an earlier subscription from consuming a change.
    let entropy = broker.config.entropy;
    let seed = ((entropy >> 64) as u64 ^ entropy as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let node = u64::from(broker.config.node_id.cast_unsigned()) << 32;
    let subscription = (seed ^ node).wrapping_add(state.next_id().0);
    state.leaders.entry(leader).or_insert_with(|| FollowedLeader {
        subscription,
        offsets: ChunkMap::new(),
        queued: VecDeque::new(),
        locate: None,
        poll: None,
        used_at: broker.now.at,
    })
}

/// Sends the queued queries for a leader, unless a locate request to it is in flight.
pub(super) fn send_queued(broker: &mut ApiBroker, leader: NodeId) {
    let Some(followed) = broker.api.followers.leaders.get_mut(&leader) else { return };
    if followed.locate.is_some() || followed.queued.is_empty() {
        return;
    }
    let queries: Vec<_> = followed.queued.drain(..followed.queued.len().min(QUERIES_MAX)).collect();
    let request = FollowerRequest::Locate {
        subscription: followed.subscription,
        queries: queries.iter().map(|(_, query)| *query).collect(),
    };
    let timeout = send(broker, leader, &request, RESPONSE_TIMEOUT_MS);
    if let Some(followed) = broker.api.followers.leaders.get_mut(&leader) {
        followed.locate = Some(InFlightLocate { timeout, queries, changed: ChunkSet::new() });
    }
}

pub(super) fn send(
    broker: &mut ApiBroker,
    leader: NodeId,
    request: &FollowerRequest,
    timeout_ms: u64,
) -> Timeout {
    let timeout =
        Timeout { id: broker.api.followers.next_id(), at: broker.now.at.after_ms(timeout_ms) };
    broker.timers.set(timeout.at, BrokerTimer::Deadline(timeout.id));
    broker.send_follower_request(leader, timeout.id, request);
    timeout
}
