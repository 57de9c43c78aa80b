//! Resumes the Fetch requests on a follower when a leader responds or an object has been read.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;

use super::evaluate::{evaluate, finish, on_partition_changed};
use super::follower::{self, RESPONSE_TIMEOUT_MS};
use super::follower_state::{FetchPart, ObjectRead, POLL_WAIT_MS};
use super::{locate, object_reads};
use crate::api::delayed_request_state::DelayedRequest;
use crate::api::state::ApiBroker;
use crate::broker::BrokerTimer;
use crate::cluster::NodeId;
use crate::cluster::follower_protocol::{FollowerRequest, FollowerResponse, LocateResult};
use crate::error::ErrorCode;
use crate::invariants::impossible;
use crate::io::RequestId;
use crate::mark;
use crate::types::PartitionId;
use crate::wire::Response;

/// A follower stops polling a leader when no Fetch has needed it for this time.
const IDLE_MS: u64 = 2_000;

pub(in crate::api) fn on_timer(broker: &mut ApiBroker, id: RequestId) {
    locate::on_timer(broker, id);
    on_response(broker, id, Err(ErrorCode::RequestTimedOut));
}

/// Handles the result of a request to a leader.
pub(in crate::api) fn on_response(
    broker: &mut ApiBroker,
    id: RequestId,
    result: Result<Box<Response>, ErrorCode>,
) {
    let found = broker.api.followers.leaders.iter().find_map(|(node, followed)| {
        let locate = followed.locate.as_ref().map(|it| (it.timeout, Some(it.queries.len())));
        let mut requests = locate.into_iter().chain(followed.poll.map(|poll| (poll, None)));
        Some((*node, requests.find(|(timeout, _)| timeout.id == id)?))
    });
    let Some((leader, (timeout, queries))) = found else { return };
    broker.timers.cancel(timeout.at, BrokerTimer::Deadline(id));
    match result.ok().and_then(|response| FollowerResponse::from_response(&response)) {
        Some(FollowerResponse::Located(results)) if queries == Some(results.len()) => {
            on_located(broker, leader, results);
        }
        Some(FollowerResponse::Changed(changed)) if queries.is_none() => {
            on_changed(broker, leader, &changed);
        }
        _ => {
            mark!(FollowerLostLeader);
            unfollow(broker, leader);
        }
    }
}

fn on_located(broker: &mut ApiBroker, leader: NodeId, results: Vec<LocateResult>) {
    let Some(followed) = broker.api.followers.leaders.get_mut(&leader) else {
        return impossible("the leader is not followed");
    };
    let Some(request) = followed.locate.take() else { return impossible("no query is in flight") };
    for ((_, query), result) in request.queries.iter().zip(&results) {
        if let Ok(located) = result
            && !request.changed.contains(&query.partition)
        {
            followed.offsets.insert(query.partition, (located.offsets, broker.now.at));
        }
    }
    poll(broker, leader);
    follower::send_queued(broker, leader);
    for ((part, _), result) in request.queries.into_iter().zip(results) {
        deliver(broker, part, result);
    }
}

fn on_changed(broker: &mut ApiBroker, leader: NodeId, changed: &[PartitionId]) {
    let Some(followed) = broker.api.followers.leaders.get_mut(&leader) else {
        return impossible("the leader is not followed");
    };
    followed.poll = None;
    if followed.locate.is_none() && broker.now.at.ms_since(followed.used_at) > IDLE_MS {
        return unfollow(broker, leader);
    }
    for id in changed {
        followed.offsets.remove(id);
    }
    if let Some(request) = &mut followed.locate {
        request.changed.extend(changed);
    }
    poll(broker, leader);
    for id in changed {
        on_partition_changed(broker, *id);
    }
}

/// Stops waiting for the former leader of a partition, which has probably failed.
pub(in crate::api) fn on_became_leader(broker: &mut ApiBroker, partition: PartitionId) {
    let mut former_leaders = Vec::new();
    for (&leader, followed) in &broker.api.followers.leaders {
        let in_flight = followed.locate.iter().flat_map(|it| &it.queries);
        if in_flight.chain(&followed.queued).any(|(_, query)| query.partition == partition) {
            former_leaders.push(leader);
        }
    }
    for leader in former_leaders {
        unfollow(broker, leader);
    }
}

/// Sends a poll to a leader, unless one is in flight.
fn poll(broker: &mut ApiBroker, leader: NodeId) {
    let followed = broker.api.followers.leaders.get(&leader).filter(|it| it.poll.is_none());
    let Some(subscription) = followed.map(|it| it.subscription) else { return };
    let request = FollowerRequest::Poll { subscription };
    let timeout = follower::send(broker, leader, &request, POLL_WAIT_MS + RESPONSE_TIMEOUT_MS);
    if let Some(followed) = broker.api.followers.leaders.get_mut(&leader) {
        followed.poll = Some(timeout);
    }
}

/// Forgets a leader's offsets, because changes are no longer reported, and fails the queries to it.
fn unfollow(broker: &mut ApiBroker, leader: NodeId) {
    let Some(followed) = broker.api.followers.leaders.remove(&leader) else { return };
    for timeout in followed.locate.iter().map(|it| it.timeout).chain(followed.poll) {
        broker.timers.cancel(timeout.at, BrokerTimer::Deadline(timeout.id));
    }
    let in_flight = followed.locate.into_iter().flat_map(|it| it.queries);
    for (part, _) in in_flight.chain(followed.queued) {
        deliver(broker, part, Err(ErrorCode::NotLeaderOrFollower));
    }
    for id in followed.offsets.into_keys() {
        on_partition_changed(broker, id);
    }
}

fn deliver(broker: &mut ApiBroker, to: FetchPart, result: LocateResult) {
    let resumed = broker.api.purgatory.take_if(to.request, |delayed| {
        let DelayedRequest::Fetch(fetch) = delayed else { return false };
        let part = &mut fetch.topics[to.topic].partitions[to.partition];
        part.followed.get_or_insert_default().result = Some(result);
        fetch.pending_reads -= 1;
        fetch.pending_reads == 0
    });
    if let Some((context, DelayedRequest::Fetch(fetch))) = resumed {
        evaluate(broker, context, fetch);
    }
}

/// Handles a completed read of an object. `bytes` is `None` if the object does not exist.
pub(crate) fn on_object_read(broker: &mut ApiBroker, id: RequestId, bytes: Option<Bytes>) {
    let Some(read) = broker.api.followers.reads.remove(&id) else { return };
    let (ObjectRead::Range(to, ..) | ObjectRead::Index(to, ..) | ObjectRead::Segment(to, _)) = read;
    let Some((context, DelayedRequest::Fetch(mut fetch))) = broker.api.purgatory.take(to.request)
    else {
        return;
    };
    let part = &mut fetch.topics[to.topic].partitions[to.partition];
    if object_reads::complete(broker, part, read, bytes) {
        fetch.pending_reads -= 1;
    }
    if fetch.pending_reads > 0 {
        return broker.api.purgatory.insert(context, DelayedRequest::Fetch(fetch));
    }
    fetch
        .topics
        .iter_mut()
        .flat_map(|topic| &mut topic.partitions)
        .for_each(object_reads::add_aborted);
    finish(broker, context, fetch);
}
