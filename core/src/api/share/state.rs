//! The five APIs of the share coordinator, which only brokers call.

use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use kacrab_protocol::generated::{
    delete_share_group_state_request as delete, initialize_share_group_state_request as initialize,
    read_share_group_state_request as read, read_share_group_state_response as was_read,
    read_share_group_state_summary_request as summarize, write_share_group_state_request as write,
};
use kacrab_protocol::{KafkaString, RawTaggedField};

use super::delayed::DelayedShareState;
use crate::api::context::RequestContext;
use crate::api::delayed_request_state::DelayedRequest;
use crate::api::error_response::reject;
use crate::api::state::ApiBroker;
use crate::cluster::peer_protocol::PeerField;
use crate::codec::STRING_BYTES_MAX;
use crate::error::ErrorCode;
use crate::share::{
    ShareError, ShareKey, ShareState, StateBatch, StateOperation, StateReplyTo, StateUpdate,
};
use crate::types::PartitionId;
use crate::wire::{self, Request, Response};

fn created_field(created_ms: i64) -> RawTaggedField {
    PeerField::Created.with(created_ms.to_be_bytes().to_vec())
}

fn asks_for_creation(request: &Request) -> bool {
    let Request::ReadShareGroupState(data) = request else { return false };
    let mut partitions = data.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.any(|it| PeerField::Created.is_in(&it._unknown_tagged_fields))
}

/// Returns the time in [`PeerField::Created`].
pub(super) fn created_ms(fields: &[RawTaggedField]) -> Option<i64> {
    PeerField::Created.find_array(fields).map(i64::from_be_bytes)
}

/// Builds the request for one operation, and returns it with its version.
pub(super) fn request(key: &ShareKey, operation: StateOperation) -> (i16, Request) {
    let group_id = KafkaString::from(key.group.to_string());
    let topic_id = key.partition.topic_id.to_kafka();
    macro_rules! one {
        ($api:ident, $module:ident, $data:ident, $topic:ident { $($field:ident $(: $value:expr)?),* $(,)? } $(, $tag:expr)?) => {{
            let _unknown_tagged_fields = None.into_iter()$(.chain($tag))?.collect::<Vec<RawTaggedField>>();
            let partitions = vec![$module::PartitionData { partition: key.partition.partition, $($field $(: $value)?,)* _unknown_tagged_fields }];
            let topics = vec![$module::$topic { topic_id, partitions, ..Default::default() }];
            Request::$api($module::$data { group_id, topics, ..Default::default() })
        }};
    }
    let built = match operation {
        StateOperation::Initialize { state_epoch, start } => one!(
            InitializeShareGroupState,
            initialize,
            InitializeShareGroupStateRequestData,
            InitializeStateData { state_epoch, start_offset: start }
        ),
        StateOperation::Create { state_epoch, start } => one!(
            InitializeShareGroupState,
            initialize,
            InitializeShareGroupStateRequestData,
            InitializeStateData { state_epoch, start_offset: start },
            Some(PeerField::Create.empty())
        ),
        StateOperation::Read { leader_epoch } => one!(
            ReadShareGroupState,
            read,
            ReadShareGroupStateRequestData,
            ReadStateData { leader_epoch },
            Some(PeerField::Created.empty())
        ),
        StateOperation::Summarize | StateOperation::Snapshot => one!(
            ReadShareGroupStateSummary,
            summarize,
            ReadShareGroupStateSummaryRequestData,
            ReadStateSummaryData { leader_epoch: 0 }
        ),
        StateOperation::Delete => one!(
            DeleteShareGroupState,
            delete,
            DeleteShareGroupStateRequestData,
            DeleteStateData {}
        ),
        StateOperation::Write { state_epoch, created_ms, update } => {
            let StateUpdate { leader_epoch, start, complete, batches } = update;
            let state_batches = batches.iter().map(batch_to_write).collect();
            one!(
                WriteShareGroupState,
                write,
                WriteShareGroupStateRequestData,
                WriteStateData {
                    state_epoch,
                    leader_epoch,
                    start_offset: start,
                    delivery_complete_count: complete,
                    state_batches,
                },
                created_ms.map(created_field)
            )
        }
    };
    // Version 1 of these two APIs adds the number of complete records.
    let version = match built {
        Request::WriteShareGroupState(_) | Request::ReadShareGroupStateSummary(_) => 1,
        _ => 0,
    };
    (version, built)
}

fn batch_to_write(batch: &StateBatch) -> write::StateBatch {
    write::StateBatch {
        first_offset: batch.offsets.start,
        last_offset: batch.offsets.end - 1,
        delivery_state: batch.state as i8,
        delivery_count: batch.count,
        ..Default::default()
    }
}

/// One partition of a request, with its position.
type Part = ((usize, usize), ShareKey, Option<StateOperation>);

/// Returns the parts of a request. The operation is `None` if the part has invalid numbers.
fn parts(request: &Request) -> Vec<Part> {
    macro_rules! each {
        ($data:ident, |$part:ident| $operation:expr) => {{
            let group = crate::group::GroupId::from($data.group_id.as_str());
            let mut parts = Vec::new();
            for (topic_index, topic) in $data.topics.iter().enumerate() {
                for (index, $part) in topic.partitions.iter().enumerate() {
                    let partition =
                        PartitionId { topic_id: topic.topic_id.into(), partition: $part.partition };
                    parts.push((
                        (topic_index, index),
                        ShareKey { group: group.clone(), partition },
                        $operation,
                    ));
                }
            }
            parts
        }};
    }
    match request {
        Request::InitializeShareGroupState(data) => each!(data, |part| {
            let state_epoch = part.state_epoch;
            let start = part.start_offset;
            if state_epoch < -1 || start < -1 {
                None
            } else if PeerField::Create.is_in(&part._unknown_tagged_fields) {
                Some(StateOperation::Create { state_epoch, start })
            } else {
                Some(StateOperation::Initialize { state_epoch, start })
            }
        }),
        Request::ReadShareGroupState(data) => {
            each!(data, |part| (part.leader_epoch >= -1)
                .then_some(StateOperation::Read { leader_epoch: part.leader_epoch }))
        }
        Request::WriteShareGroupState(data) => each!(data, |part| write_operation(part)),
        Request::ReadShareGroupStateSummary(data) => {
            each!(data, |part| Some(StateOperation::Summarize))
        }
        Request::DeleteShareGroupState(data) => each!(data, |part| Some(StateOperation::Delete)),
        _ => Vec::new(),
    }
}

fn write_operation(part: &write::PartitionData) -> Option<StateOperation> {
    let batch = |it: &write::StateBatch| {
        StateBatch::from_fields(
            it.first_offset,
            it.last_offset,
            it.delivery_state,
            it.delivery_count,
        )
    };
    let update = StateUpdate {
        leader_epoch: part.leader_epoch,
        start: part.start_offset,
        complete: part.delivery_complete_count,
        batches: part.state_batches.iter().map(batch).collect::<Option<_>>()?,
    };
    let is_valid = part.state_epoch >= -1 && update.leader_epoch >= -1 && update.start >= -1;
    let created_ms = created_ms(&part._unknown_tagged_fields);
    is_valid.then_some(StateOperation::Write { state_epoch: part.state_epoch, created_ms, update })
}

pub(in crate::api) fn handle(broker: &mut ApiBroker, context: RequestContext, request: &Request) {
    let parts = parts(request);
    if parts.is_empty() {
        return reject(broker, &context, request, ErrorCode::InvalidRequest);
    }
    // This response has an entry for each part, which the part's result fills in.
    let Some(response) = wire::error_response(request, context.version, ErrorCode::None) else {
        return reject(broker, &context, request, ErrorCode::InvalidRequest);
    };
    let positions = parts.iter().map(|(position, ..)| *position).collect();
    let reports_creation = asks_for_creation(request);
    let mut delayed =
        DelayedShareState { response, positions, pending: parts.len(), reports_creation };
    for (part, (_, key, operation)) in parts.into_iter().enumerate() {
        let is_valid = !key.group.is_empty()
            && key.group.len() <= STRING_BYTES_MAX
            && key.partition.partition >= 0;
        match operation {
            Some(operation) if is_valid => {
                if broker.meta.has_partition(key.partition) {
                    let to = StateReplyTo { request: context.id, part };
                    broker.share.submit(broker.now.wall_ms, to, key, operation);
                } else {
                    delayed.complete(part, Err(ShareError::UnknownPartition));
                }
            }
            _ => {
                let reason = "a number is out of range, or the group id is invalid";
                delayed.complete(part, Err(ShareError::Invalid(reason)));
            }
        }
    }
    respond_or_wait(broker, context, delayed);
}

fn respond_or_wait(broker: &mut ApiBroker, context: RequestContext, delayed: DelayedShareState) {
    if delayed.pending == 0 {
        return broker.respond(context.id, delayed.response);
    }
    broker.api.purgatory.insert(context, DelayedRequest::ShareState(delayed.into()));
}

pub(in crate::api) fn on_reply(
    broker: &mut ApiBroker,
    to: StateReplyTo,
    result: Result<Option<ShareState>, ShareError>,
) {
    if let Some((context, DelayedRequest::ShareState(mut delayed))) =
        broker.api.purgatory.take(to.request)
    {
        delayed.complete(to.part, result);
        respond_or_wait(broker, context, *delayed);
    }
}

impl DelayedShareState {
    fn complete(&mut self, part: usize, result: Result<Option<ShareState>, ShareError>) {
        let (topic, index) = self.positions[part];
        self.pending -= 1;
        // Stores the error, if there is one, and yields the entry. Each response has its own entry type.
        macro_rules! entry {
            ($data:ident) => {{
                let entry = &mut $data.results[topic].partitions[index];
                if let Err(error) = &result {
                    entry.error_code = ErrorCode::from(error).code();
                    entry.error_message = Some(error.to_string().into());
                }
                entry
            }};
        }
        let state = result.as_ref().ok().and_then(Option::as_ref);
        match &mut self.response {
            Response::InitializeShareGroupState(data) => _ = entry!(data),
            Response::WriteShareGroupState(data) => _ = entry!(data),
            Response::DeleteShareGroupState(data) => _ = entry!(data),
            Response::ReadShareGroupState(data) => {
                let entry = entry!(data);
                let Some(state) = state else { return };
                entry.state_epoch = state.state_epoch;
                entry.start_offset = state.start;
                if self.reports_creation {
                    entry._unknown_tagged_fields.push(created_field(state.created_ms));
                }
                entry.state_batches.extend(state.batches().map(|batch| was_read::StateBatch {
                    first_offset: batch.offsets.start,
                    last_offset: batch.offsets.end - 1,
                    delivery_state: batch.state as i8,
                    delivery_count: batch.count,
                    ..Default::default()
                }));
            }
            Response::ReadShareGroupStateSummary(data) => {
                let entry = entry!(data);
                let none = ShareState::new(0, -1);
                let state = state.unwrap_or(&none);
                entry.state_epoch = state.state_epoch;
                entry.leader_epoch = state.leader_epoch;
                entry.start_offset = state.start;
                entry.delivery_complete_count = state.complete;
            }
            _ => {}
        }
    }
}
