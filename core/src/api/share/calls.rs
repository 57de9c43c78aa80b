//! Requests that this broker sends to the leader of a partition, with retries.

use alloc::boxed::Box;
use alloc::vec;

use kacrab_protocol::generated::ListOffsetsRequestData;
use kacrab_protocol::generated::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};

use super::api_state::{Call, Destination, Purpose};
use super::state;
use crate::api::state::ApiBroker;
use crate::broker::{BrokerTimer, Message, PeerCall};
use crate::error::ErrorCode;
use crate::error::is_retriable;
use crate::io::RequestId;
use crate::share::{ShareKey, StateOperation};
use crate::types::{Offset, SHARE_GROUP_STATE_TOPIC, TopicPartition};
use crate::wire::{Request, Response};

const RETRY_MS_MIN: u64 = 10;
const RETRY_MS_MAX: u64 = 500;

/// Returns whether the same request can succeed later. The protocol also calls the excluded errors
/// retriable, but only with new metadata, so the caller handles them.
fn is_worth_repeating(code: ErrorCode) -> bool {
    use ErrorCode::{FencedLeaderEpoch, UnknownTopicId, UnknownTopicOrPartition};
    is_retriable(code)
        && !matches!(code, FencedLeaderEpoch | UnknownTopicId | UnknownTopicOrPartition)
}

/// The result of a call. A destination that stays unavailable yields `COORDINATOR_NOT_AVAILABLE`.
pub(super) type CallResult = Result<Response, ErrorCode>;

pub(super) fn start(
    broker: &mut ApiBroker,
    to: Destination,
    version: i16,
    request: Request,
    purpose: Purpose,
) {
    let timeout_ms = broker.config.share_coordinator_write_timeout_ms;
    let deadline = broker.now.at.after_ms(timeout_ms.unsigned_abs().into());
    let call = Call { to, version, request, purpose, deadline, retry_ms: RETRY_MS_MIN };
    let id = broker.api.share.next_id();
    broker.api.share.calls.insert(id, call);
    send(broker, id);
}

pub(super) fn to_coordinator(
    broker: &mut ApiBroker,
    key: ShareKey,
    operation: StateOperation,
    purpose: Purpose,
) {
    let (version, request) = state::request(&key, operation);
    start(broker, Destination::ShareCoordinator(key), version, request, purpose);
}

/// Requests the offset for a timestamp, or for -1 the high watermark. See [`listed_offset`].
pub(super) fn list_offset(
    broker: &mut ApiBroker,
    of: TopicPartition,
    timestamp: i64,
    purpose: Purpose,
) {
    let partition = ListOffsetsPartition {
        partition_index: of.partition,
        current_leader_epoch: -1,
        timestamp,
        ..Default::default()
    };
    let topics = vec![ListOffsetsTopic {
        name: of.topic.to_kafka(),
        partitions: vec![partition],
        ..Default::default()
    }];
    let request = Request::ListOffsets(ListOffsetsRequestData {
        replica_id: -1,
        topics,
        ..Default::default()
    });
    start(broker, Destination::Leader(of), 7, request, purpose);
}

pub(super) fn listed_offset(response: &Response) -> Option<Offset> {
    let Response::ListOffsets(data) = response else { return None };
    Some(data.topics.first()?.partitions.first()?.offset).filter(|offset| *offset >= 0)
}

/// Makes the next attempt of a call.
pub(super) fn send(broker: &mut ApiBroker, id: RequestId) {
    let Some(call) = broker.api.share.calls.get(&id) else { return };
    let to = match &call.to {
        Destination::ShareCoordinator(key) => {
            TopicPartition::new(SHARE_GROUP_STATE_TOPIC, broker.share.partition_of(key))
        }
        Destination::Leader(partition) => partition.clone(),
    };
    let call = Box::new(PeerCall { id, to, version: call.version, request: call.request.clone() });
    let is_missing =
        call.to.topic.is_internal() && broker.meta.topic(SHARE_GROUP_STATE_TOPIC).is_none();
    if !is_missing {
        return broker.messages.send(Message::Call(call));
    }
    // The first call creates the topic, and a retry finds it.
    if !broker.mode.has_external_metadata() {
        let created = broker.create_internal_topic(SHARE_GROUP_STATE_TOPIC);
        if let Err(error) = created {
            tracing::warn!(%error, "failed to create {SHARE_GROUP_STATE_TOPIC}");
        }
    }
    broker.messages.send(Message::CallDone { id, result: Err(ErrorCode::CoordinatorNotAvailable) });
}

/// Handles the result of an attempt. Returns the result of the call, unless it is retried.
pub(super) fn finish_attempt(
    broker: &mut ApiBroker,
    id: RequestId,
    result: Result<Box<Response>, ErrorCode>,
) -> Option<(Purpose, CallResult)> {
    let mut call = broker.api.share.calls.remove(&id)?;
    // A call is about one partition, so any error in the response is that of the call.
    let mut result = result.and_then(|response| {
        let mut error = None;
        response.for_each_error(|code| error = Some(ErrorCode::from(code)));
        error.map_or(Ok(*response), Err)
    });
    if let Err(code) = result
        && is_worth_repeating(code)
    {
        if broker.now.at < call.deadline {
            crate::mark!(ShareCallRetried);
            broker.timers.set(broker.now.at.after_ms(call.retry_ms), BrokerTimer::Deadline(id));
            call.retry_ms = RETRY_MS_MAX.min(2 * call.retry_ms);
            broker.api.share.calls.insert(id, call);
            return None;
        }
        tracing::warn!(api = ?call.request.api_key(), error = ?code, "a request for a share group timed out");
        result = Err(ErrorCode::CoordinatorNotAvailable);
    }
    Some((call.purpose, result))
}
