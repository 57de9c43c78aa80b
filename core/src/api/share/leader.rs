//! The lifetime of a share partition on its leader: loading its state, storing changes and expiring
//! locks. A share partition stays in memory while a session has it or while records are in flight.

use alloc::vec::Vec;

use verdict_collections::ChunkSet;

use super::api_state::{LeaderState, Purpose};
use super::dead_letter_batch::LetterContents;
use super::{calls, dead_letters};
use crate::api::state::ApiBroker;
use crate::broker::BrokerTimer;
use crate::error::ErrorCode;
use crate::group::MemberId;
use crate::invariants::impossible;
use crate::io::RequestId;
use crate::mark;
use crate::share::{ShareConfig, ShareKey, SharePartition, StateBatch, StateOperation};
use crate::time::Timestamp;
use crate::types::PartitionId;

/// Returns the id of a share partition for a member's fetch, and loads its state if necessary.
pub(super) fn attach(
    broker: &mut ApiBroker,
    key: &ShareKey,
    member: &MemberId,
) -> Result<RequestId, ErrorCode> {
    let log = broker.partitions.get(&key.partition).ok_or(ErrorCode::NotLeaderOrFollower)?;
    let leader_epoch = log.leader_epoch();
    let share = &mut broker.api.share;
    let id = share.partition_id(key).unwrap_or_else(|| {
        let id = share.next_id();
        share.partition_ids.entry(key.partition).or_default().insert(key.group.clone(), id);
        id
    });
    let state = share.partitions.entry(id).or_insert_with(|| LeaderState {
        key: key.clone(),
        leader_epoch,
        state_epoch: -1,
        created_ms: None,
        delivery: None,
        is_loading: false,
        members: ChunkSet::new(),
        writes: 0,
        is_writing_dead_letters: false,
        check_at: broker.now.at,
        dead_letter_contents: LetterContents::Records,
        dead_letter_retry: None,
        timer: None,
        record_bytes: 1_024,
    });
    // The group's offset may have been set while it was empty, and a session can outlast that.
    let is_new_member = state.members.insert(member.clone());
    if (is_new_member || state.check_at <= broker.now.at) && !state.is_loading {
        state.is_loading = true;
        calls::to_coordinator(
            broker,
            key.clone(),
            StateOperation::Read { leader_epoch },
            Purpose::Load(id),
        );
    }
    Ok(id)
}

/// Removes a share partition from a member's session.
pub(super) fn detach(broker: &mut ApiBroker, id: RequestId, member: &MemberId) {
    if let Some(state) = broker.api.share.partitions.get_mut(&id) {
        state.members.remove(member);
        settle(broker, id);
    }
}

pub(super) fn remove(broker: &mut ApiBroker, id: RequestId) -> Option<ShareKey> {
    let share = &mut broker.api.share;
    let LeaderState { key, timer, .. } = share.partitions.remove(&id)?;
    let groups = share.partition_ids.get_mut(&key.partition)?;
    groups.remove(&key.group);
    if groups.is_empty() {
        share.partition_ids.remove(&key.partition);
    }
    if let Some(at) = timer {
        broker.timers.cancel(at, BrokerTimer::Deadline(id));
    }
    Some(key)
}

/// Stores changes. `waiter` is the request that has made them, with the partition.
pub(super) fn write(
    broker: &mut ApiBroker,
    id: RequestId,
    changes: Vec<StateBatch>,
    waiter: Option<(RequestId, PartitionId)>,
) {
    let Some(state) = broker.api.share.partitions.get_mut(&id) else {
        return impossible("the share partition is not in use");
    };
    let Some(delivery) = &mut state.delivery else {
        return impossible("the share partition is not loaded");
    };
    let update = delivery.update(state.leader_epoch, &changes);
    state.writes += 1;
    let key = state.key.clone();
    let operation = StateOperation::Write {
        state_epoch: state.state_epoch,
        created_ms: state.created_ms,
        update,
    };
    calls::to_coordinator(broker, key, operation, Purpose::Write { id, changes, waiter });
}

/// Releases the records whose holder and deadline match. Returns their number.
pub(super) fn release(
    broker: &mut ApiBroker,
    id: RequestId,
    matches: impl Fn(&MemberId, Timestamp) -> bool,
) -> u64 {
    let Some(config) = config_of(broker, id) else { return 0 };
    let Some(state) = broker.api.share.partitions.get_mut(&id) else { return 0 };
    let Some(delivery) = &mut state.delivery else { return 0 };
    let changes = delivery.release(matches, &config);
    let records = changes.iter().map(|it| it.offsets.end.abs_diff(it.offsets.start)).sum();
    if records > 0 {
        write(broker, id, changes, None);
    }
    records
}

pub(super) fn config_of(broker: &ApiBroker, id: RequestId) -> Option<ShareConfig> {
    Some(broker.share_config(&broker.api.share.partitions.get(&id)?.key.group))
}

pub(super) fn on_timer(broker: &mut ApiBroker, id: RequestId) {
    let Some(state) = broker.api.share.partitions.get_mut(&id) else { return };
    state.timer = None;
    let now = broker.now.at;
    let expired = release(broker, id, |_, deadline| deadline <= now);
    broker.api.share.counters.expired += expired;
    if expired > 0 {
        mark!(ShareLockExpired);
    }
    settle(broker, id);
}

/// Sets the timer for the next lock expiry or dead-letter retry. Returns whether there is one.
pub(super) fn set_timer(broker: &mut ApiBroker, id: RequestId) -> bool {
    let Some(state) = broker.api.share.partitions.get_mut(&id) else { return false };
    let lock_deadline = state.delivery.as_ref().and_then(SharePartition::next_deadline);
    let deadline = [lock_deadline, state.dead_letter_retry].into_iter().flatten().min();
    // A timer that is too early stays, because it sets the next one when it fires.
    if let Some(at) = deadline
        && state.timer.is_none_or(|set| at < set)
    {
        if let Some(set) = state.timer {
            broker.timers.cancel(set, BrokerTimer::Deadline(id));
        }
        state.timer = Some(at);
        broker.timers.set(at, BrokerTimer::Deadline(id));
    }
    deadline.is_some()
}

/// Starts the work that a change has made necessary, or drops a share partition that is no longer in use.
pub(super) fn settle(broker: &mut ApiBroker, id: RequestId) {
    dead_letters::start(broker, id);
    let has_deadline = set_timer(broker, id);
    let Some(state) = broker.api.share.partitions.get(&id) else { return };
    if state.writes > 0 {
        // The result of each write calls this function again.
        return;
    }
    if state.delivery.as_ref().is_some_and(SharePartition::is_dirty) {
        write(broker, id, Vec::new(), None);
    } else if state.members.is_empty()
        && !has_deadline
        && !state.is_loading
        && !state.is_writing_dead_letters
    {
        remove(broker, id);
    }
}
