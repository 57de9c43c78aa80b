//! Writes rejected and undeliverable records to the group's dead-letter queue (KIP-1191).
//!
//! A record is archived after its dead letter has been acknowledged, so a failure can repeat a dead
//! letter but not lose it. Only a topic that can never accept it loses it, which is logged as an
//! error and counted. Waiting would then stop the whole partition once its locks are used up.

use alloc::vec;

use super::api_state::{Destination, Purpose};
use super::dead_letter_batch::{BATCH_BYTES, LetterContents, LetterPlan};
use super::{calls, leader};
use crate::api::purgatory::ReadTarget;
use crate::api::state::ApiBroker;
use crate::batch::ValidatedRecords;
use crate::error::ErrorCode;
use crate::error::is_retriable;
use crate::io::RequestId;
use crate::mark;
use crate::share::{ShareConfig, SharePartition, StateBatch};
use crate::store::{ReadBatches, ReadOutcome, ReadRequest, StorageError};
use crate::types::{Offset, TopicId, TopicPartition};
use crate::wire::{ProduceRequest, ProduceTopic, Request};

/// The backoff after a failed read or write.
const RETRY_MS: u64 = 1_000;
const ENABLE_CONFIG: &str = "errors.deadletterqueue.group.enable";

/// Starts to write the next dead letters of a share partition, if it has any.
pub(super) fn start(broker: &mut ApiBroker, id: RequestId) {
    let Some(state) = broker.api.share.partitions.get_mut(&id) else { return };
    let is_backing_off = state.dead_letter_retry.is_some_and(|at| at > broker.now.at);
    if state.is_writing_dead_letters || is_backing_off {
        return;
    }
    state.dead_letter_retry = None;
    let Some(delivery) = &state.delivery else { return };
    let Some(batch) = delivery.next_dead_letters() else { return };
    let Some(log) = broker.partitions.get(&state.key.partition) else { return };
    state.is_writing_dead_letters = true;
    let first = batch.offsets.start;
    match broker.store.read(log.id(), ReadRequest::all(first, log.high_watermark(), BATCH_BYTES)) {
        ReadOutcome::Ready(found) => on_read_done(broker, id, first, Ok(found)),
        ReadOutcome::Error(error) => on_read_done(broker, id, first, Err(error)),
        ReadOutcome::Pending(read) => {
            broker.api.purgatory.reads.insert(read, ReadTarget::DeadLetters { id, first });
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
    let Some(state) = broker.api.share.partitions.get_mut(&id) else { return };
    let Some(log) = broker.partitions.get(&state.key.partition) else {
        return pause(broker, id, RETRY_MS);
    };
    // A record that can never be read still gets a dead letter, without its contents.
    let missing_until = |end| ReadBatches { end, ..ReadBatches::default() };
    let found = match read {
        Ok(found) => found,
        Err(StorageError::BelowLogStart) => missing_until(log.log_start()),
        Err(StorageError::Corrupt) => missing_until(first + 1),
        Err(error) => {
            tracing::warn!(group = %state.key.group, partition = %log.topic(), from = first, %error, "failed to read records for the dead-letter queue; retrying");
            return pause(broker, id, RETRY_MS);
        }
    };
    write(broker, id, first, &found);
}

/// Ends the current attempt. The timer starts the next one, and resumes the waiting fetches.
fn pause(broker: &mut ApiBroker, id: RequestId, ms: u64) {
    let state = broker.api.share.partitions.get_mut(&id).expect("the share partition is in use");
    state.dead_letter_retry = Some(broker.now.at.after_ms(ms));
    state.is_writing_dead_letters = false;
    leader::settle(broker, id);
}

/// Produces the dead letters from offset `first` on.
fn write(broker: &mut ApiBroker, id: RequestId, first: Offset, found: &ReadBatches) {
    let Some(state) = broker.api.share.partitions.get_mut(&id) else { return };
    let pending = state.delivery.as_ref().and_then(|it| it.dead_letters_at(first));
    let log = broker.partitions.get(&state.key.partition);
    let Some((mut pending, log)) = pending.zip(log) else {
        state.is_writing_dead_letters = false;
        return leader::settle(broker, id);
    };
    let group = state.key.group.clone();
    let source = log.topic().clone();
    let contents = state.dead_letter_contents;
    let config = broker.share_config(&group);
    let to = match destination(broker, &config, source.partition) {
        Ok(to) => to,
        Err(reason) => {
            let state = broker.api.share.partitions.get_mut(&id).expect("it was just found");
            let records = state.delivery.as_mut().map_or(0, SharePartition::abandon_dead_letters);
            tracing::error!(%group, partition = %source, from = first, records, reason, "archived records without writing dead letters");
            broker.api.share.counters.lost_dead_letters += records;
            return pause(broker, id, 1);
        }
    };
    let limits = broker.log_config(&to.topic);
    // A turn that is too large for the journal would fail with a retriable error.
    let turn_bytes_max = broker.store.max_turn_bytes() / 2;
    let topic_bytes_max = limits.max_message_bytes.unsigned_abs().min(limits.segment_bytes);
    let bytes_max = turn_bytes_max.min(topic_bytes_max.into());
    let plan = LetterPlan {
        group: &group,
        source: &source,
        pending: &pending,
        is_exhausted: pending.count >= config.delivery_limit,
        copies_records: config.copies_dead_letters,
        contents,
        bytes_max: bytes_max as usize,
        needs_key: limits.compacted,
    };
    let letters = plan.build(found, broker.now.wall_ms);
    pending.offsets = letters.offsets;
    let Some(batch) = letters.batch else {
        // The offsets have only transaction markers, so there is nothing to produce.
        let state = broker.api.share.partitions.get_mut(&id).expect("it was just found");
        if let Some(delivery) = &mut state.delivery {
            delivery.dead_letters_written(pending);
        }
        return pause(broker, id, 1);
    };
    if letters.uncopied > 0 {
        tracing::warn!(%group, partition = %source, offsets = ?pending.offsets, records = letters.uncopied,
            "writing dead letters without the contents of records that are too large, deleted or corrupt");
    }
    let partitions = vec![(to.partition, ValidatedRecords::Batch(batch))];
    let topics =
        vec![ProduceTopic { name: to.topic.clone(), topic_id: TopicId::default(), partitions }];
    let timeout_ms = broker.config.share_coordinator_write_timeout_ms;
    let request =
        Request::Produce(ProduceRequest { transactional_id: None, acks: -1, timeout_ms, topics });
    calls::start(broker, Destination::Leader(to), 11, request, Purpose::DeadLetters(id, pending));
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
    let Some(state) = broker.api.share.partitions.get_mut(&id) else { return };
    state.is_writing_dead_letters = false;
    let group = &state.key.group;
    let partition = state.key.partition;
    match result {
        Ok(()) => mark!(ShareDeadLettersWritten),
        Err(error) if is_retriable(error) => return pause(broker, id, RETRY_MS),
        Err(error) => {
            if let Some(reduced) = state.dead_letter_contents.reduced() {
                state.dead_letter_contents = reduced;
                return leader::settle(broker, id);
            }
            broker.api.share.counters.lost_dead_letters +=
                batch.offsets.end.abs_diff(batch.offsets.start);
            let topic = broker
                .meta
                .topic_by_id(partition.topic_id)
                .map_or("(deleted)", |it| it.name.as_str());
            tracing::error!(%group, topic, partition = partition.partition, offsets = ?batch.offsets, ?error, "archived records whose dead letters were rejected");
        }
    }
    state.dead_letter_contents = LetterContents::Records;
    if let Some(delivery) = &mut state.delivery {
        delivery.dead_letters_written(batch);
    }
    leader::settle(broker, id);
}
