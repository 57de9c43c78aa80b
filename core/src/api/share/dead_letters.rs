//! Writes rejected and undeliverable records to the group's dead-letter queue (KIP-1191).
//!
//! A record is archived after its dead letter has been acknowledged, so a failure can repeat a dead
//! letter but not lose it.

use alloc::string::{String, ToString};
use alloc::vec;

use super::api_state::{Destination, Purpose};
use super::{calls, leader};
use crate::api::purgatory::ReadTarget;
use crate::api::state::ApiBroker;
use crate::batch::{self, BatchBuilder, Record, RecordHeader, ValidatedRecords};
use crate::error::ErrorCode;
use crate::io::RequestId;
use crate::mark;
use crate::share::{ShareConfig, SharePartition, StateBatch};
use crate::store::{ReadBatches, ReadOutcome, ReadRequest, StorageError};
use crate::types::{Offset, TopicId, TopicPartition};
use crate::wire::{ProduceRequest, ProduceTopic, Request};

/// The size of one read, and the size of a batch of dead letters above which no record is added.
const BATCH_BYTES: u32 = 64 << 10;
/// The backoff after a failed read.
const READ_RETRY_MS: u64 = 1_000;
const ENABLE_CONFIG: &str = "errors.deadletterqueue.group.enable";

/// Starts to write the next dead letters of a share partition, if it has any.
pub(super) fn start(broker: &mut ApiBroker, id: RequestId) {
    let Some(state) =
        broker.clients.share.partitions.get_mut(&id).filter(|it| !it.is_writing_dead_letters)
    else {
        return;
    };
    state.dead_letter_retry = state.dead_letter_retry.filter(|at| *at > broker.now.at);
    let next = state.delivery.as_ref().and_then(SharePartition::next_dead_letters);
    let Some(batch) = next.filter(|_| state.dead_letter_retry.is_none()) else { return };
    let Some(log) = broker.partitions.get(&state.key.partition) else { return };
    state.is_writing_dead_letters = true;
    let first = batch.offsets.start;
    if !broker.meta.share_config(&broker.config, &state.key.group).copies_dead_letters {
        return write(broker, id, first, None);
    }
    match broker.store.read(log.id(), ReadRequest::all(first, log.high_watermark(), BATCH_BYTES)) {
        ReadOutcome::Ready(found) => on_read_done(broker, id, first, Ok(found)),
        ReadOutcome::Error(error) => on_read_done(broker, id, first, Err(error)),
        ReadOutcome::Pending(read) => {
            _ = broker.clients.purgatory.reads.insert(read, ReadTarget::DeadLetters { id, first });
        }
    }
}

/// Handles the result of reading the records from offset `first` on.
pub(in crate::api) fn on_read_done(
    broker: &mut ApiBroker,
    id: RequestId,
    first: Offset,
    read: Result<ReadBatches, StorageError>,
) {
    let Some(state) = broker.clients.share.partitions.get_mut(&id) else { return };
    let Some(log) = broker.partitions.get(&state.key.partition) else {
        return write(broker, id, first, None);
    };
    let missing_until = |end| ReadBatches { end, ..ReadBatches::default() };
    let (found, cause) = match read {
        Ok(found) => (found, "compaction has removed them"),
        Err(StorageError::BelowLogStart) => (missing_until(log.log_start()), "they were deleted"),
        Err(StorageError::Corrupt) => (missing_until(first + 1), "they are corrupt"),
        Err(error) => {
            tracing::warn!(group = %state.key.group, partition = %log.topic(), from = first, %error, "failed to read records for the dead-letter queue; retrying");
            state.dead_letter_retry = Some(broker.now.at.after_ms(READ_RETRY_MS));
            state.is_writing_dead_letters = false;
            return leader::settle(broker, id);
        }
    };
    write(broker, id, first, Some(Originals { found, cause }));
}

/// The records to copy into dead letters.
struct Originals {
    found: ReadBatches,
    /// The reason why a record below `found.end` is not among them.
    cause: &'static str,
}

/// Produces the dead letters from offset `first` on. Without `originals`, they have only the context.
fn write(broker: &mut ApiBroker, id: RequestId, first: Offset, originals: Option<Originals>) {
    let Some(state) = broker.clients.share.partitions.get_mut(&id) else { return };
    let pending = state.delivery.as_ref().and_then(|it| it.dead_letters_at(first));
    let (Some(mut pending), Some(log)) = (pending, broker.partitions.get(&state.key.partition))
    else {
        state.is_writing_dead_letters = false;
        return leader::settle(broker, id);
    };
    let (group, source) = (state.key.group.clone(), log.topic().clone());
    let config = broker.share_config(&group);
    let to = match destination(broker, &config, source.partition) {
        Ok(to) => to,
        Err(reason) => {
            tracing::warn!(%group, partition = %source, from = first, reason, "archived records without writing dead letters");
            let state = broker.clients.share.partitions.get_mut(&id).expect("it was just found");
            state.delivery.iter_mut().for_each(SharePartition::abandon_dead_letters);
            state.is_writing_dead_letters = false;
            return leader::settle(broker, id);
        }
    };
    let end = originals.as_ref().map_or(Offset::MAX, |it| it.found.end);
    let records = originals.iter().flat_map(|it| records_of(&it.found));
    let mut records = records.filter(|(offset, _)| *offset >= first).peekable();
    let is_exhausted = pending.count >= config.delivery_limit;
    let message = if is_exhausted {
        "The delivery count limit was reached."
    } else {
        "A consumer rejected the record."
    };
    let (mut letters, mut missing) = (BatchBuilder::new(broker.now.wall_ms), 0_u64);
    for offset in pending.offsets.clone() {
        let record = records.next_if(|(at, _)| *at == offset).map(|(_, record)| record);
        let is_missing = record.is_none();
        let context = [
            ("topic", source.topic.to_string()),
            ("partition", source.partition.to_string()),
            ("offset", offset.to_string()),
            ("group", group.to_string()),
            ("delivery.count", pending.count.to_string()),
            ("message", message.into()),
        ];
        let header = |(name, value): (&str, String)| RecordHeader {
            key: alloc::format!("__dlq.errors.{name}").into(),
            value: Some(value.into()),
        };
        let (key, value, mut headers) =
            record.map(|it| (it.key, it.value, it.headers)).unwrap_or_default();
        headers.extend(context.map(header));
        let bytes = key.iter().chain(&value).map(bytes::Bytes::len).sum::<usize>();
        if offset > first && (offset >= end || letters.size() + bytes > BATCH_BYTES as usize) {
            pending.offsets.end = offset;
            break;
        }
        letters.push(key.as_deref(), value.as_deref(), &headers);
        missing += u64::from(is_missing);
    }
    if let Some(Originals { cause, .. }) = originals.as_ref().filter(|_| missing > 0) {
        tracing::warn!(%group, partition = %source, offsets = ?pending.offsets, missing, cause, "writing dead letters without the contents of their records");
    }
    let partitions = vec![(to.partition, ValidatedRecords::Batch(letters.build()))];
    let topics =
        vec![ProduceTopic { name: to.topic.clone(), topic_id: TopicId::default(), partitions }];
    let timeout_ms = broker.config.share_coordinator_write_timeout_ms;
    let request =
        Request::Produce(ProduceRequest { transactional_id: None, acks: -1, timeout_ms, topics });
    calls::start(broker, Destination::Leader(to), 11, request, Purpose::DeadLetters(id, pending));
}

fn records_of(found: &ReadBatches) -> impl Iterator<Item = (Offset, Record)> {
    batch::batches(batch::join(&found.parts)).map_while(Result::ok).flat_map(|batch| {
        let base = batch.header().base_offset;
        batch::records(&batch)
            .map_while(Result::ok)
            .map(move |record| (base + i64::from(record.offset_delta), record))
    })
}

/// Returns the partition for the dead letters of partition `source`, or the reason why there is none.
fn destination(
    broker: &ApiBroker,
    config: &ShareConfig,
    source: i32,
) -> Result<TopicPartition, &'static str> {
    let name = config.dead_letter_topic.as_ref().ok_or("the group has no dead-letter topic")?;
    if !name.starts_with(&*broker.config.errors_deadletterqueue_topic_name_prefix) {
        return Err(
            "the name of the dead-letter topic lacks errors.deadletterqueue.topic.name.prefix",
        );
    }
    let topic = broker
        .meta
        .topic(name)
        .filter(|it| !it.name.is_internal())
        .ok_or("the dead-letter topic does not exist")?;
    if !topic.configs.get(ENABLE_CONFIG).is_some_and(|it| it.trim().eq_ignore_ascii_case("true")) {
        return Err("the dead-letter topic lacks errors.deadletterqueue.group.enable=true");
    }
    Ok(TopicPartition::new(topic.name.clone(), source % topic.partitions.max(1)))
}

pub(super) fn on_produced(
    broker: &mut ApiBroker,
    id: RequestId,
    batch: StateBatch,
    result: Result<(), ErrorCode>,
) {
    let Some(state) = broker.clients.share.partitions.get_mut(&id) else { return };
    state.is_writing_dead_letters = false;
    let (group, partition) = (&state.key.group, state.key.partition);
    match result {
        Ok(()) => mark!(ShareDeadLettersWritten),
        Err(ErrorCode::CoordinatorNotAvailable) => return leader::settle(broker, id),
        // Waiting would stop the whole partition once its locks are used up.
        Err(error) => {
            let topic = broker
                .meta
                .topic_by_id(partition.topic_id)
                .map_or("(deleted)", |it| it.name.as_str());
            tracing::warn!(%group, topic, partition = partition.partition, offsets = ?batch.offsets, ?error, "archived records whose dead letters were rejected");
        }
    }
    state.delivery.iter_mut().for_each(|delivery| delivery.dead_letters_written(batch.clone()));
    leader::settle(broker, id);
}
