//! Handles the share coordinator's results for a share partition, and the loss of its leadership.

use alloc::vec::Vec;

use super::api_state::Purpose;
use super::calls::{self, CallResult};
use super::{acknowledge, fetch, leader};
use crate::api::state::ApiBroker;
use crate::error::ErrorCode;
use crate::invariants::impossible;
use crate::io::RequestId;
use crate::partition::Partition;
use crate::share::{OffsetReset, SharePartition, StateBatch, StateOperation};
use crate::types::{Offset, PartitionId};
use crate::wire::Response;

/// The time for which a response of the share coordinator vouches for the state epoch.
const EPOCH_CHECK_INTERVAL_MS: u64 = 2_000;

/// Handles the stored state, which was read to load a share partition or to check its state epoch.
pub(super) fn on_loaded(broker: &mut ApiBroker, id: RequestId, result: CallResult) {
    let stored = result.and_then(|response| {
        let Response::ReadShareGroupState(mut data) = response else {
            return Err(ErrorCode::UnknownServerError);
        };
        let mut topic = data.results.pop().ok_or(ErrorCode::UnknownServerError)?;
        topic.partitions.pop().ok_or(ErrorCode::UnknownServerError)
    });
    let Some(state) = broker.api.share.partitions.get_mut(&id) else { return };
    let stored = match stored {
        Ok(stored) => stored,
        Err(code) if state.delivery.is_none() || is_fenced(code) => return fail(broker, id, code),
        // The members keep their records, and the next write checks the epochs.
        Err(_) => return on_ready(broker, id),
    };
    let created_ms = super::state::created_ms(&stored._unknown_tagged_fields);
    if state.delivery.is_some() {
        let is_recreated = created_ms.zip(state.created_ms).is_some_and(|(now, then)| now != then);
        if stored.state_epoch == state.state_epoch && !is_recreated {
            // The coordinator may have been upgraded since the load.
            state.created_ms = state.created_ms.or(created_ms);
            return on_ready(broker, id);
        }
        // The next fetch loads the new state under a new id, which the writes in flight do not have.
        let partition = state.key.partition;
        leader::remove(broker, id);
        return fetch::wake(broker, partition);
    }
    state.state_epoch = stored.state_epoch;
    state.created_ms = created_ms;
    if stored.start_offset >= 0 {
        let batches = stored.state_batches.iter().filter_map(|it| {
            StateBatch::from_fields(
                it.first_offset,
                it.last_offset,
                it.delivery_state,
                it.delivery_count,
            )
        });
        state.delivery = Some(SharePartition::new(stored.start_offset, batches));
        return on_ready(broker, id);
    }
    // The group has no start offset yet, so `share.auto.offset.reset` decides.
    let key = state.key.clone();
    let Some(log) = broker.partitions.get(&key.partition) else { return };
    match broker.share_config(&key.group).reset {
        // The setting may change before the next load, so even this offset is stored.
        OffsetReset::Earliest => store_start(broker, id, log.deleted_to()),
        OffsetReset::Latest => store_start(broker, id, log.high_watermark()),
        OffsetReset::ByDurationMs(age) => {
            let since = broker.now.wall_ms.saturating_sub(age).max(0);
            calls::list_offset(broker, log.topic().clone(), since, Purpose::FindStart(id));
        }
    }
}

pub(super) fn on_start_found(broker: &mut ApiBroker, id: RequestId, result: CallResult) {
    let Some(state) = broker.api.share.partitions.get(&id) else { return };
    let Some(log) = broker.partitions.get(&state.key.partition) else { return };
    // If all records are older than the duration, the group starts after them.
    let end = log.high_watermark();
    match result {
        Ok(response) => store_start(broker, id, calls::listed_offset(&response).unwrap_or(end)),
        Err(code) => fail(broker, id, code),
    }
}

/// Stores the first start offset. Another leader would otherwise choose a later one, and skip records
/// that were delivered but not acknowledged.
fn store_start(broker: &mut ApiBroker, id: RequestId, start: Offset) {
    let Some(state) = broker.api.share.partitions.get(&id) else {
        return impossible("the share partition is not in use");
    };
    let update = SharePartition::new(start, []).update(state.leader_epoch, &[]);
    let operation = StateOperation::Write {
        state_epoch: state.state_epoch,
        created_ms: state.created_ms,
        update,
    };
    calls::to_coordinator(broker, state.key.clone(), operation, Purpose::StoreStart(id, start));
}

pub(super) fn on_start_stored(
    broker: &mut ApiBroker,
    id: RequestId,
    result: Result<Offset, ErrorCode>,
) {
    let Some(state) = broker.api.share.partitions.get_mut(&id) else { return };
    match result {
        Ok(start) => state.delivery = Some(SharePartition::new(start, [])),
        Err(code) => return fail(broker, id, code),
    }
    on_ready(broker, id);
}

fn on_ready(broker: &mut ApiBroker, id: RequestId) {
    let Some(state) = broker.api.share.partitions.get_mut(&id) else {
        return impossible("the share partition is not in use");
    };
    state.is_loading = false;
    state.check_at = broker.now.at.after_ms(EPOCH_CHECK_INTERVAL_MS);
    let partition = state.key.partition;
    leader::settle(broker, id);
    fetch::wake(broker, partition);
}

/// Returns whether an error of the share coordinator means that this broker's copy of the state is void.
const fn is_fenced(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::FencedStateEpoch | ErrorCode::FencedLeaderEpoch | ErrorCode::InvalidRequest
    )
}

/// Translates an error of the share coordinator for a consumer.
const fn client_code(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::FencedStateEpoch | ErrorCode::FencedLeaderEpoch => {
            ErrorCode::NotLeaderOrFollower
        }
        ErrorCode::CoordinatorNotAvailable | ErrorCode::UnknownTopicOrPartition => code,
        _ => ErrorCode::UnknownServerError,
    }
}

/// Drops a share partition, and reports the error to the fetches that wait for it.
fn fail(broker: &mut ApiBroker, id: RequestId, code: ErrorCode) {
    let Some(key) = leader::remove(broker, id) else { return };
    let group = &key.group;
    let partition = key.partition.partition;
    let topic =
        broker.meta.topic_by_id(key.partition.topic_id).map_or("(deleted)", |it| it.name.as_str());
    tracing::warn!(%group, topic, partition, error = ?code, "the share coordinator rejected the state of a share partition");
    crate::mark!(SharePartitionFailed);
    fetch::fail_partition(broker, &key, client_code(code));
}

/// Drops the share partitions of a partition that this broker no longer leads.
pub(super) fn drop_if_deposed(broker: &mut ApiBroker, partition: PartitionId) {
    let epoch = broker.partitions.get(&partition).map(Partition::leader_epoch);
    let share = &broker.api.share;
    let Some(groups) = share.partition_ids.get(&partition) else { return };
    let ids = groups.values().copied();
    let deposed: Vec<_> =
        ids.filter(|id| share.partitions.get(id).map(|it| it.leader_epoch) != epoch).collect();
    for id in deposed {
        crate::mark!(ShareLeadershipLost);
        leader::remove(broker, id);
    }
}

pub(super) fn on_written(
    broker: &mut ApiBroker,
    id: RequestId,
    changes: &[StateBatch],
    waiter: Option<(RequestId, PartitionId)>,
    result: Result<(), ErrorCode>,
) {
    let key = broker.api.share.partitions.get(&id).map(|state| state.key.clone());
    // The locks that the request has renewed are gone with the share partition. The broker may also
    // have been replaced before the request arrived, so its new lease proves nothing.
    let is_dropped = key.is_none() && result.is_ok();
    // Only an unavailable coordinator is worth another attempt.
    if let Err(code) = result
        && code != ErrorCode::CoordinatorNotAvailable
    {
        fail(broker, id, code);
    } else if let Some(key) = key {
        let config = broker.share_config(&key.group);
        let state = broker.api.share.partitions.get_mut(&id).expect("it was just found");
        state.writes -= 1;
        if result.is_ok() {
            state.check_at = broker.now.at.after_ms(EPOCH_CHECK_INTERVAL_MS);
        }
        if let Some(delivery) = &mut state.delivery {
            delivery.written(changes, result.is_ok(), &config);
        }
        leader::settle(broker, id);
        fetch::wake(broker, key.partition);
    }
    if let Some((request, partition)) = waiter {
        let result = if is_dropped { Err(ErrorCode::FencedLeaderEpoch) } else { result };
        acknowledge::on_stored(broker, request, partition, result.map_err(client_code));
    }
}
