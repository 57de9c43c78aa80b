//! The leader's handling of the requests of followers.
//!
//! The leader evaluates each query as it would a Fetch, and returns locations in place of records.
//! It then watches the partition for one change, which it reports to the follower's next poll.

use alloc::vec::Vec;

use verdict_collections::ChunkSet;

use super::evaluate::{check_epoch, diverging_epoch};
use super::follower_state::{POLL_WAIT_MS, Subscription, Timeout};
use crate::api::context::RequestContext;
use crate::api::state::ApiBroker;
use crate::broker::BrokerTimer;
use crate::cluster::follower_protocol::{
    FollowerRequest, FollowerResponse, LocateQuery, LocateResult, LocatedRecords, PartitionOffsets,
    RecordLocations,
};
use crate::error::ErrorCode;
use crate::io::RequestId;
use crate::types::{IsolationLevel, PartitionId};

/// A subscription without a poll is dropped after this time.
const SUBSCRIPTION_EXPIRY_MS: u64 = 3_000;
const SUBSCRIPTIONS_MAX: usize = 1_024;
/// The number of aborted transactions after which the rest of a segment is left to the next Fetch.
const ABORTED_MAX: usize = 256;

pub(in crate::api) fn handle(
    broker: &mut ApiBroker,
    context: &RequestContext,
    request: FollowerRequest,
) {
    // The locations bypass the ACLs of the topics, which the follower checks.
    if !broker.mode.is_in_bucket() || !broker.has_cluster_action(context.conn) {
        return broker.respond(context.id, FollowerResponse::rejection());
    }
    match request {
        FollowerRequest::Locate { subscription, queries } => {
            let response = locate_all(broker, subscription, &queries);
            broker.respond(
                context.id,
                response.map_or_else(FollowerResponse::rejection, |it| it.to_response()),
            );
        }
        FollowerRequest::Poll { subscription: id } => {
            let subscription = broker.api.followers.subscriptions.get_mut(&id);
            let Some(subscription) = subscription.filter(|it| it.poll.is_none()) else {
                return broker.respond(context.id, FollowerResponse::rejection());
            };
            subscription.poll = Some(context.id);
            if subscription.changed.is_empty() {
                set_timeout(broker, id, POLL_WAIT_MS);
            } else {
                end_poll(broker, id);
            }
        }
    }
}

fn locate_all(
    broker: &mut ApiBroker,
    id: u64,
    queries: &[LocateQuery],
) -> Option<FollowerResponse> {
    let state = &mut broker.api.followers;
    if !state.subscriptions.contains_key(&id) {
        if state.subscriptions.len() >= SUBSCRIPTIONS_MAX {
            return None;
        }
        let timeout = Timeout { id: state.next_id(), at: broker.now.at };
        let watched = ChunkSet::new();
        let changed = ChunkSet::new();
        state.subscriptions.insert(id, Subscription { watched, changed, poll: None, timeout });
        set_timeout(broker, id, SUBSCRIPTION_EXPIRY_MS);
    }
    let results: Vec<_> = queries.iter().map(|query| locate(broker, query)).collect();
    let located = queries.iter().zip(&results).filter(|(_, result)| result.is_ok());
    let subscription = broker.api.followers.subscriptions.get_mut(&id)?;
    subscription.watched.extend(located.map(|(query, _)| query.partition));
    Some(FollowerResponse::Located(results))
}

fn locate(broker: &ApiBroker, query: &LocateQuery) -> LocateResult {
    let LocateQuery { partition: id, offset, .. } = *query;
    let log = broker.partitions.get(&id).ok_or(ErrorCode::NotLeaderOrFollower)?;
    check_epoch(log, query.leader_epoch)?;
    let offsets = PartitionOffsets {
        leader_epoch: log.leader_epoch(),
        log_start: log.log_start(),
        last_stable_offset: log.last_stable_offset(),
        high_watermark: log.high_watermark(),
    };
    if let Some(it) = diverging_epoch(log, query.last_fetched_epoch, offset)? {
        let diverging = Some((it.epoch, it.end_offset));
        return Ok(LocatedRecords { diverging, ..LocatedRecords::empty(offsets) });
    }
    if offset < log.log_start() || offset > log.log_end() {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    let bound = log.fetch_bound(query.isolation);
    if offset >= bound {
        return Ok(LocatedRecords::empty(offsets));
    }
    let located =
        broker.cluster.locations.locate_records(id, offset, bound, query.max_bytes, &broker.store);
    let (locations, mut end) = located.ok_or(ErrorCode::NotLeaderOrFollower)?;
    let mut aborted = Vec::new();
    if query.isolation == IsolationLevel::ReadCommitted {
        aborted
            .extend(log.aborted_in(offset, end).iter().map(|it| (it.producer_id, it.first_offset)));
    }
    // After a gap, a shortened range might not contain any batch.
    if matches!(&locations, RecordLocations::Segment(segment) if segment.holes_end <= offset) {
        let mut later: Vec<_> =
            aborted.iter().map(|it| it.1).filter(|first| *first > offset).collect();
        if later.len() > ABORTED_MAX {
            end = *later.select_nth_unstable(ABORTED_MAX).1;
            aborted.retain(|(_, first_offset)| *first_offset < end);
        }
    }
    Ok(LocatedRecords { offsets, diverging: None, aborted, locations, end })
}

/// Notes a change of a partition for the followers that watch it.
pub(super) fn on_partition_changed(broker: &mut ApiBroker, partition: PartitionId) {
    let mut polling = Vec::new();
    for (id, subscription) in &mut broker.api.followers.subscriptions {
        if subscription.watched.remove(&partition) {
            subscription.changed.insert(partition);
            polling.extend(subscription.poll.map(|_| *id));
        }
    }
    // Responding from a timer lets one response report all partitions of a commit.
    for id in polling {
        set_timeout(broker, id, 0);
    }
}

/// Handles a timer, if it is that of a subscription.
pub(super) fn on_timer(broker: &mut ApiBroker, timer: RequestId) {
    let subscriptions = &mut broker.api.followers.subscriptions;
    match subscriptions.iter().find(|(_, it)| it.timeout.id == timer) {
        Some((&id, Subscription { poll: Some(_), .. })) => end_poll(broker, id),
        Some((&id, _)) => _ = subscriptions.remove(&id),
        None => {}
    }
}

fn end_poll(broker: &mut ApiBroker, id: u64) {
    let Some(subscription) = broker.api.followers.subscriptions.get_mut(&id) else { return };
    let Some(poll) = subscription.poll.take() else { return };
    let changed = core::mem::take(&mut subscription.changed).into_iter().collect();
    set_timeout(broker, id, SUBSCRIPTION_EXPIRY_MS);
    broker.respond(poll, FollowerResponse::Changed(changed).to_response());
}

fn set_timeout(broker: &mut ApiBroker, id: u64, ms: u64) {
    let Some(Subscription { timeout, .. }) = broker.api.followers.subscriptions.get_mut(&id) else {
        return;
    };
    broker.timers.cancel(timeout.at, BrokerTimer::Deadline(timeout.id));
    timeout.at = broker.now.at.after_ms(ms);
    broker.timers.set(timeout.at, BrokerTimer::Deadline(timeout.id));
}
