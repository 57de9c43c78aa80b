//! The acknowledgements in ShareAcknowledge and ShareFetch requests.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::api_state::SessionKey;
use super::delayed::DelayedShareRequest;
use super::leader;
use super::response::{check_partition, respond_or_wait};
use crate::api::context::RequestContext;
use crate::api::delayed_request_state::DelayedRequest;
use crate::api::state::ApiBroker;
use crate::error::ErrorCode;
use crate::io::RequestId;
use crate::mark;
use crate::share::{AcknowledgeType, Acknowledgement, ShareConfig, ShareError, StateBatch};
use crate::types::{Offset, PartitionId};

/// An acknowledgement batch, which both APIs define alike.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestedBatch<'a> {
    pub(super) first: Offset,
    pub(super) last: Offset,
    /// One type for all offsets, or one for each.
    pub(super) types: &'a [i8],
}

/// The acknowledgements of a request.
#[derive(Debug)]
pub(super) struct RequestedAcknowledgements<'a> {
    pub(super) by_partition: BTreeMap<PartitionId, Vec<RequestedBatch<'a>>>,
    pub(super) may_renew: bool,
}

/// Collects the acknowledgements of a ShareAcknowledge or ShareFetch request.
macro_rules! requested {
    ($request:expr) => {{
        let mut by_partition = alloc::collections::BTreeMap::<_, alloc::vec::Vec<_>>::new();
        for (topic, part) in $request
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(move |part| (topic, part)))
        {
            let id = crate::types::PartitionId {
                topic_id: topic.topic_id.into(),
                partition: part.partition_index,
            };
            for batch in &part.acknowledgement_batches {
                by_partition.entry(id).or_default().push(super::acknowledge::RequestedBatch {
                    first: batch.first_offset,
                    last: batch.last_offset,
                    types: &batch.acknowledge_types,
                });
            }
        }
        super::acknowledge::RequestedAcknowledgements {
            by_partition,
            may_renew: $request.is_renew_ack,
        }
    }};
}
pub(super) use requested;

/// Validates batches and divides them into ranges of one type.
fn parse(batches: &[RequestedBatch<'_>], may_renew: bool) -> Option<Vec<Acknowledgement>> {
    let mut parsed = Vec::new();
    let mut previous = -1;
    for &RequestedBatch { first, last, types } in batches {
        let end = last.checked_add(1)?;
        let length = last.checked_sub(first)?.checked_add(1)?;
        let has_all_types = types.len() == 1 || i64::try_from(types.len()) == Ok(length);
        if first < previous || length < 1 || !has_all_types {
            return None;
        }
        previous = last;
        let mut start = first;
        for run in types.chunk_by(|one, other| one == other) {
            let kind = match run[0] {
                0 => AcknowledgeType::Gap,
                1 => AcknowledgeType::Accept,
                2 => AcknowledgeType::Release,
                3 => AcknowledgeType::Reject,
                4 if may_renew => AcknowledgeType::Renew,
                _ => return None,
            };
            let run_end =
                if types.len() == 1 { end } else { start + i64::try_from(run.len()).ok()? };
            parsed.push(Acknowledgement { offsets: start..run_end, kind });
            start = run_end;
        }
    }
    Some(parsed)
}

/// Applies the acknowledgements of a request, and starts to store them.
pub(super) fn apply(
    broker: &mut ApiBroker,
    context: &RequestContext,
    request: &mut DelayedShareRequest,
    requested: &RequestedAcknowledgements<'_>,
) {
    if requested.by_partition.is_empty() {
        return;
    }
    let config = broker.share_config(&request.session.group);
    let may_renew = requested.may_renew && config.allows_renewal;
    for (&partition, batches) in &requested.by_partition {
        let result = check_partition(broker, context, partition).and_then(|()| {
            let parsed = parse(batches, may_renew).ok_or(ErrorCode::InvalidRequest)?;
            apply_to_partition(broker, &request.session, partition, &parsed, &config)
        });
        request.outcomes.entry(partition).or_default().acknowledge_error =
            result.as_ref().err().copied();
        match result {
            Ok((id, changes)) if !changes.is_empty() => {
                request.pending_writes += 1;
                leader::write(broker, id, changes, Some((context.id, partition)));
            }
            Err(ErrorCode::InvalidRecordState) => mark!(ShareAcknowledgedLate),
            _ => {}
        }
    }
}

/// Returns the id of the share partition, and the changes that must be stored.
fn apply_to_partition(
    broker: &mut ApiBroker,
    session: &SessionKey,
    partition: PartitionId,
    acknowledgements: &[Acknowledgement],
    config: &ShareConfig,
) -> Result<(RequestId, Vec<StateBatch>), ErrorCode> {
    let share = &mut broker.api.share;
    let key = session.share_key(partition);
    let id = share.partition_id(&key).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let Some(delivery) = share.partitions.get_mut(&id).and_then(|it| it.delivery.as_mut()) else {
        return Err(ErrorCode::from(&ShareError::NotAcquired));
    };
    let start = delivery.start();
    let renewed_until = broker.now.at.after_ms(config.lock_ms.unsigned_abs().into());
    let changes = delivery
        .acknowledge(&session.member, acknowledgements, renewed_until, config)
        .map_err(|error| ErrorCode::from(&error))?;
    for acknowledgement in acknowledgements {
        share.counters.add(acknowledgement, start);
    }
    // A renewal makes a deadline earlier if the lock duration has been reduced.
    leader::set_timer(broker, id);
    Ok((id, changes))
}

/// Handles the share coordinator's result for the acknowledgements of one partition.
pub(super) fn on_stored(
    broker: &mut ApiBroker,
    id: RequestId,
    partition: PartitionId,
    result: Result<(), ErrorCode>,
) {
    let Some((context, DelayedRequest::Share(mut request))) = broker.api.purgatory.take(id) else {
        return;
    };
    request.pending_writes -= 1;
    request.outcomes.entry(partition).or_default().acknowledge_error = result.err();
    respond_or_wait(broker, context, *request);
}
