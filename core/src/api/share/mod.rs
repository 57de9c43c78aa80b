//! The share group APIs (KIP-932).
//!
//! The group coordinator, the share coordinator and a partition's leader can be three brokers. They
//! exchange Kafka's requests as [`calls`], also when they are the same broker.

mod acknowledge;
mod api_state;
mod calls;
mod counters;
mod dead_letter_batch;
mod dead_letters;
mod delayed;
pub(super) mod fetch;
pub(super) mod groups;
mod leader;
mod leader_events;
mod metrics;
pub(super) mod offsets;
mod response;
pub(super) mod sessions;
pub(super) mod state;
mod tasks;

use alloc::boxed::Box;

use self::api_state::Purpose;
pub(super) use self::api_state::ShareApiState;
pub use self::counters::ShareCounters;
pub(super) use self::dead_letters::on_read_done as on_dead_letters_read;
pub(super) use self::delayed::{DelayedShareOffsets, DelayedShareRequest, DelayedShareState};
pub use self::metrics::{ShareMetrics, SharePartitionMetrics};
pub(super) use self::tasks::on_group_changed;
use super::context::RequestContext;
use super::error_response::reject;
use super::state::ApiBroker;
use crate::error::ErrorCode;
use crate::io::RequestId;
use crate::metadata::SHARE_VERSION;
use crate::types::PartitionId;
use crate::wire::{Request, Response};

/// Runs the handler of a share group API. The handlers respond, unless they reject the whole request.
pub(super) fn handle(broker: &mut ApiBroker, context: &RequestContext, request: &Request) {
    let own = context.clone();
    let handled = match request {
        Request::InitializeShareGroupState(_)
        | Request::ReadShareGroupState(_)
        | Request::WriteShareGroupState(_)
        | Request::DeleteShareGroupState(_)
        | Request::ReadShareGroupStateSummary(_) => return state::handle(broker, own, request),
        _ if broker.meta.feature_level(SHARE_VERSION) < 1 => Err(ErrorCode::UnsupportedVersion),
        Request::ShareFetch(data) => fetch::fetch(broker, own, data),
        Request::ShareAcknowledge(data) => fetch::acknowledge(broker, own, data),
        Request::ShareGroupHeartbeat(data) => groups::heartbeat(broker, own, data),
        Request::ShareGroupDescribe(data) => return groups::describe(broker, context, data),
        Request::DescribeShareGroupOffsets(data) => return offsets::describe(broker, own, data),
        Request::AlterShareGroupOffsets(data) => offsets::alter(broker, own, data),
        Request::DeleteShareGroupOffsets(data) => offsets::delete(broker, own, data),
        _ => Err(ErrorCode::UnknownServerError),
    };
    if let Err(code) = handled {
        reject(broker, context, request, code);
    }
}

/// Handles the timer of a call or of a share partition. Each step ignores an id of the other kind.
pub(super) fn on_timer(broker: &mut ApiBroker, id: RequestId) {
    calls::send(broker, id);
    let state = broker.api.share.partitions.get(&id);
    let retried = state.filter(|it| it.dead_letter_retry.is_some()).map(|it| it.key.partition);
    leader::on_timer(broker, id);
    if let Some(partition) = retried {
        fetch::wake(broker, partition);
    }
}

/// Handles new records in a partition, a new log start offset, or the loss of the partition.
pub(super) fn on_partition_changed(broker: &mut ApiBroker, partition: PartitionId) {
    if broker.api.share.partition_ids.contains_key(&partition) {
        leader_events::drop_if_deposed(broker, partition);
        fetch::wake(broker, partition);
    }
}

pub(super) fn on_call_done(
    broker: &mut ApiBroker,
    id: RequestId,
    result: Result<Box<Response>, ErrorCode>,
) {
    let Some((purpose, result)) = calls::finish_attempt(broker, id, result) else { return };
    match purpose {
        Purpose::Load(id) => leader_events::on_loaded(broker, id, result),
        Purpose::FindStart(id) => leader_events::on_start_found(broker, id, result),
        Purpose::StoreStart(id, start) => {
            leader_events::on_start_stored(broker, id, result.map(|_| start));
        }
        Purpose::Write { id, changes, waiter } => {
            leader_events::on_written(broker, id, &changes, waiter, result.map(drop));
        }
        Purpose::DeadLetters(id, batch) => {
            let partition = broker.api.share.partitions.get(&id).map(|it| it.key.partition);
            dead_letters::on_produced(broker, id, batch, result.map(drop));
            if let Some(partition) = partition {
                fetch::wake(broker, partition);
            }
        }
        Purpose::Task(id, partition) => tasks::on_result(broker, id, partition, result),
    }
}
