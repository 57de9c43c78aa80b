//! ShareFetch and ShareAcknowledge.
//!
//! A fetch visits the partitions of its session in passes. It ends with the first pass that acquires
//! records, and otherwise waits until one of its partitions changes.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;
use kacrab_protocol::generated::{ShareAcknowledgeRequestData, ShareFetchRequestData};
use verdict_collections::ChunkSet;

use super::acknowledge::{self, requested};
use super::api_state::SessionKey;
use super::delayed::{DelayedShareRequest, FetchProgress};
use super::leader;
use super::response::{check_partition, respond_or_wait};
use super::sessions::{self, CLOSE, OPEN, PARTITIONS_MAX, SMALL_SESSION_PARTITIONS};
use crate::api::context::RequestContext;
use crate::api::delayed_request_state::DelayedRequest;
use crate::api::fetch::waiting;
use crate::api::purgatory::ReadTarget;
use crate::api::state::ApiBroker;
use crate::batch::{self, BatchHeader};
use crate::broker::BrokerTimer;
use crate::error::ErrorCode;
use crate::io::RequestId;
use crate::mark;
use crate::partition::AbortedTxn;
use crate::share::{AcquireLimits, Acquired, LogBatch, ShareConfig, ShareKey};
use crate::store::{ReadBatches, ReadOutcome, ReadRequest, StorageError};
use crate::types::{IsolationLevel, Offset, PartitionId};
use crate::wire::FetchResponse;

/// The acquire mode in which `MaxRecords` is a hard limit (KIP-1206).
const RECORD_LIMIT_MODE: i8 = 1;
/// The size by which a read exceeds the estimate for its records, so that it rarely returns too few.
const READ_SLACK_BYTES: u64 = 32 << 10;
/// The memory of a partition in a waiting fetch, with its outcome and its entry in the purgatory's index.
const WAITING_PARTITION_BYTES: usize = 256;

pub(in crate::api) fn acknowledge(
    broker: &mut ApiBroker,
    context: RequestContext,
    data: &ShareAcknowledgeRequestData,
) -> Result<(), ErrorCode> {
    let key = SessionKey::new(data.group_id.as_ref(), data.member_id.as_ref())?;
    if data.share_session_epoch == OPEN {
        return Err(ErrorCode::InvalidShareSessionEpoch);
    }
    sessions::advance(broker, &context, &key, data.share_session_epoch)?;
    let mut request = DelayedShareRequest::new(key, false);
    acknowledge::apply(broker, &context, &mut request, &requested!(data));
    if data.share_session_epoch == CLOSE {
        sessions::close(broker, &request.session);
    }
    respond_or_wait(broker, context, request);
    Ok(())
}

pub(in crate::api) fn fetch(
    broker: &mut ApiBroker,
    context: RequestContext,
    data: &ShareFetchRequestData,
) -> Result<(), ErrorCode> {
    let key = SessionKey::new(data.group_id.as_ref(), data.member_id.as_ref())?;
    let epoch = data.share_session_epoch;
    let acknowledgements = requested!(data);
    let limits = [data.max_wait_ms, data.min_bytes, data.max_bytes, data.max_records];
    let renews_and_fetches = data.is_renew_ack && limits != [0; 4];
    let opens_and_acknowledges = epoch == OPEN && !acknowledgements.by_partition.is_empty();
    if renews_and_fetches || opens_and_acknowledges {
        return Err(ErrorCode::InvalidRequest);
    }
    if !(0..=RECORD_LIMIT_MODE).contains(&data.share_acquire_mode) {
        return Err(ErrorCode::UnknownServerError);
    }
    let mut request = DelayedShareRequest::new(key, true);
    let advanced = sessions::advance(broker, &context, &request.session, epoch);
    let partitions = match advanced.and_then(|()| update_session(broker, &mut request, data)) {
        Ok(partitions) => partitions,
        // The response waits, so that the client does not retry at once.
        Err(code @ ErrorCode::ShareSessionLimitReached) => {
            request.error = Some(code);
            request.outcomes.clear();
            Vec::new()
        }
        Err(code) => return Err(code),
    };
    acknowledge::apply(broker, &context, &mut request, &acknowledgements);
    if epoch == CLOSE {
        sessions::close(broker, &request.session);
    }
    if epoch != CLOSE && data.max_records > 0 && data.max_bytes > 0 {
        let limit = usize::try_from(broker.config.verdict_inflight_bytes).unwrap_or(usize::MAX);
        let free =
            FetchResponse::max_bytes_for(limit.saturating_sub(broker.api.purgatory.memory_bytes));
        // A longer throttle time could outlast the locks of the records.
        let allowed = broker.config.fetch_max_bytes.min(broker.max_fetch_bytes(&context));
        let max_bytes = data.max_bytes.min(allowed).min(free).max(1).unsigned_abs() as usize;
        request.fetch = Some(FetchProgress {
            deadline: broker.now.at.after_ms(u64::try_from(data.max_wait_ms).unwrap_or(0)),
            min_bytes: usize::try_from(data.min_bytes).unwrap_or(0).min(max_bytes),
            max_bytes,
            records: data.max_records.into(),
            is_strict: data.share_acquire_mode == RECORD_LIMIT_MODE,
            batch_size: data.batch_size.into(),
            partitions,
            next: 0,
            reading: None,
            is_stale: false,
            is_watching: false,
        });
    }
    resume(broker, context, request);
    Ok(())
}

/// Adds and removes the partitions of a session, and returns them in the order in which to read them.
fn update_session(
    broker: &mut ApiBroker,
    request: &mut DelayedShareRequest,
    data: &ShareFetchRequestData,
) -> Result<Vec<PartitionId>, ErrorCode> {
    let key = &request.session;
    let id = |topic: kacrab_protocol::KafkaUuid, partition| PartitionId {
        topic_id: topic.into(),
        partition,
    };
    let added = data
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|it| id(topic.topic_id, it.partition_index)));
    let forgotten = data
        .forgotten_topics_data
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|it| id(topic.topic_id, *it)));
    let forgotten: ChunkSet<_> = forgotten.collect();
    let session = broker.api.share.sessions.get_mut(key).expect("the session was just checked");
    // The response lists a new partition even if it has no records.
    for id in added.filter(|id| data.share_session_epoch != CLOSE && !forgotten.contains(id)) {
        let is_new = session.partitions.insert(id);
        if is_new {
            request.outcomes.entry(id).or_default();
        }
    }
    session.partitions.retain(|partition| !forgotten.contains(partition));
    let mut partitions: Vec<_> = session.partitions.iter().copied().collect();
    let epoch = session.epoch;
    if partitions.len() > PARTITIONS_MAX {
        sessions::close(broker, key);
        return Err(ErrorCode::InvalidRequest);
    }
    if !request.outcomes.is_empty() && sessions::exceeds_memory(broker, partitions.len()) {
        sessions::close(broker, key);
        return Err(ErrorCode::ShareSessionLimitReached);
    }
    // Each request starts at another partition, so that a busy one cannot starve the others.
    let first = (epoch - 1).unsigned_abs() as usize % partitions.len().max(1);
    partitions.rotate_left(first);
    for partition in forgotten {
        sessions::forget(broker, key, partition);
    }
    Ok(partitions)
}

/// Continues the current pass, or begins one.
pub(in crate::api) fn resume(
    broker: &mut ApiBroker,
    context: RequestContext,
    mut request: DelayedShareRequest,
) {
    if let Some(mut fetch) = request.fetch.take() {
        let is_complete = match fetch.reading {
            // The result of the read continues the pass.
            Some(_) => false,
            None => run_pass(broker, &context, &mut request, &mut fetch),
        };
        if is_complete {
            unwatch(broker, context.id, &fetch);
        } else {
            watch(broker, context.id, &mut fetch);
            request.fetch = Some(fetch);
        }
    }
    respond_or_wait(broker, context, request);
}

/// Visits the remaining partitions of a pass, until one must wait for a read. Returns whether the
/// fetch is complete.
fn run_pass(
    broker: &mut ApiBroker,
    context: &RequestContext,
    request: &mut DelayedShareRequest,
    fetch: &mut FetchProgress,
) -> bool {
    let is_expired = broker.now.at >= fetch.deadline;
    if request.error.is_some() {
        return is_expired;
    }
    if !broker.api.share.is_last_request(&request.session, context.id) {
        // The member no longer waits for this response, so its records would stay locked.
        return true;
    }
    let config = broker.share_config(&request.session.group);
    if fetch.next == 0 {
        fetch.is_stale = false;
        if !is_expired && fetch.min_bytes > 1 && !has_min_bytes(broker, request, fetch, &config) {
            return false;
        }
    }
    while fetch.records > 0 && request.bytes < fetch.max_bytes {
        let Some(&partition) = fetch.partitions.get(fetch.next) else { break };
        fetch.next += 1;
        if request.outcomes.get(&partition).is_some_and(|it| it.fetch_error.is_some()) {
            continue;
        }
        if let Err(code) = visit(broker, context, request, fetch, &config) {
            request.outcomes.entry(partition).or_default().fetch_error = Some(code);
        }
        if fetch.reading.is_some() {
            return false;
        }
    }
    fetch.next = 0;
    let errors = || request.outcomes.values().filter_map(|it| it.fetch_error);
    let have_all_failed = errors().count() == fetch.partitions.len();
    let has_lost_leadership = errors().any(|code| code == ErrorCode::NotLeaderOrFollower);
    // Other errors do not end the wait, or the client would fetch in a busy loop.
    let is_complete = request.bytes > 0 || have_all_failed || has_lost_leadership || is_expired;
    if !is_complete && fetch.is_stale {
        // The timer lets other requests run between two passes.
        broker.timers.set(broker.now.at, BrokerTimer::Deadline(context.id));
    }
    is_complete
}

/// Returns whether the partitions may have `MinBytes` to acquire. That is assumed until all are loaded.
fn has_min_bytes(
    broker: &ApiBroker,
    request: &DelayedShareRequest,
    fetch: &FetchProgress,
    config: &ShareConfig,
) -> bool {
    let share = &broker.api.share;
    let available_bytes = |partition: PartitionId| {
        let id = share.partition_id(&request.session.share_key(partition))?;
        let delivery = share.partitions.get(&id)?.delivery.as_ref()?;
        let bound = broker.partitions.get(&partition)?.fetch_bound(config.isolation);
        match delivery.next_offset(config) {
            Some(next) if next < bound => broker.store.peek(partition, next, bound, u32::MAX),
            _ => Some(0),
        }
    };
    let mut total = 0;
    for partition in &fetch.partitions {
        let Some(bytes) = available_bytes(*partition) else { return true };
        total += bytes;
    }
    total >= fetch.min_bytes
}

/// Acquires records of the current partition of the pass, or starts to read them.
fn visit(
    broker: &mut ApiBroker,
    context: &RequestContext,
    request: &mut DelayedShareRequest,
    fetch: &mut FetchProgress,
    config: &ShareConfig,
) -> Result<(), ErrorCode> {
    let partition = fetch.current_partition();
    check_partition(broker, context, partition)?;
    let id =
        leader::attach(broker, &request.session.share_key(partition), &request.session.member)?;
    let Some(state) = broker.api.share.partitions.get_mut(&id) else { return Ok(()) };
    let Some(log) = broker.partitions.get(&partition) else { return Ok(()) };
    if state.is_loading {
        // The end of the load resumes the fetch.
        return Ok(());
    }
    let Some(delivery) = &mut state.delivery else { return Ok(()) };
    if delivery.start() < log.log_start() {
        // Until a deletion is final, the next leader may still have the records.
        if log.deleted_to() < log.log_start() {
            mark!(ShareDeletionAwaited);
        }
        delivery.truncate(log.deleted_to());
        // Truncation also stops at a record that needs a dead letter. Either write resumes the fetch.
        if delivery.start() >= log.log_start() {
            fetch.is_stale = true;
        }
        leader::settle(broker, id);
        return Ok(());
    }
    let bound = log.fetch_bound(config.isolation);
    let Some(offset) = delivery.next_offset(config).filter(|next| *next < bound) else {
        return Ok(());
    };
    // Records beyond those that the request may acquire would be read for nothing.
    let records = fetch.records.min(config.locks_max).unsigned_abs();
    let estimate = state.record_bytes.saturating_mul(records).saturating_add(READ_SLACK_BYTES);
    let free_bytes = (fetch.max_bytes - request.bytes) as u64;
    let max_bytes = u32::try_from(estimate.min(free_bytes)).unwrap_or(u32::MAX);
    let read = ReadRequest::all(offset, bound, max_bytes);
    match broker.store.read(partition, read) {
        ReadOutcome::Ready(found) => acquire(broker, request, fetch, offset, Ok(found)),
        ReadOutcome::Error(error) => acquire(broker, request, fetch, offset, Err(error)),
        ReadOutcome::Pending(read) => {
            fetch.reading = Some(offset);
            let target = ReadTarget::ShareFetch { request: context.id };
            broker.api.purgatory.reads.insert(read, target);
            Ok(())
        }
    }
}

/// Acquires records in the batches that were read from offset `from` on, and adds them to the
/// response. The share partition may have changed during the read, which calls for another pass.
fn acquire(
    broker: &mut ApiBroker,
    request: &mut DelayedShareRequest,
    fetch: &mut FetchProgress,
    from: Offset,
    read: Result<ReadBatches, StorageError>,
) -> Result<(), ErrorCode> {
    let partition = fetch.current_partition();
    let config = broker.share_config(&request.session.group);
    let log = broker.partitions.get(&partition).ok_or(ErrorCode::NotLeaderOrFollower)?;
    let share = &mut broker.api.share;
    let Some(id) = share.partition_id(&request.session.share_key(partition)) else {
        fetch.is_stale = true;
        return Ok(());
    };
    let state = share.partitions.get_mut(&id).expect("an indexed share partition is in use");
    // The aborted transactions of deleted records are no longer known.
    let is_deleted = from < log.log_start();
    if state.is_loading || is_deleted {
        fetch.is_stale = true;
        return Ok(());
    }
    let found = read.map_err(|_| ErrorCode::KafkaStorageError)?;
    let Some(delivery) = &mut state.delivery else { return Ok(()) };

    let bytes = batch::join(&found.parts);
    let is_read_committed = config.isolation == IsolationLevel::ReadCommitted;
    let aborted = if is_read_committed { log.aborted_in(from, found.end) } else { Vec::new() };
    let headers: Vec<BatchHeader> = batch::headers(core::slice::from_ref(&bytes)).collect();
    let batches: Vec<_> = headers.iter().map(|header| log_batch(header, &aborted)).collect();
    let Some(first) = headers.first() else { return Ok(()) };
    // The first batch of a response may exceed the limit, or a large batch would block the group.
    if request.bytes > 0 && request.bytes + first.size() > fetch.max_bytes {
        return Ok(());
    }
    let offsets_read = (found.end - first.base_offset).unsigned_abs().max(1);
    state.record_bytes = (bytes.len() as u64).div_ceil(offsets_read) + 1;

    let limits = AcquireLimits {
        member: request.session.member.clone(),
        deadline: broker.now.at.after_ms(config.lock_ms.unsigned_abs().into()),
        records: fetch.records,
        is_strict: fetch.is_strict,
        batch_size: fetch.batch_size,
    };
    let next_before = delivery.next_offset(&config);
    let acquired = delivery.acquire(from, &batches, &limits, &config);
    // Even if nothing was acquired, a read from another offset may find records: other members may
    // have acquired or released some during the read, or all that were read may have been skipped.
    if next_before != Some(from) || delivery.next_offset(&config) != next_before {
        fetch.is_stale = true;
    }
    if batches.iter().any(|batch| batch.is_hidden) {
        mark!(ShareAbortedSkipped);
    }
    leader::settle(broker, id);
    if acquired.is_empty() {
        return Ok(());
    }

    let outcome = request.outcomes.entry(partition).or_default();
    outcome.records = acquired_batches(&bytes, &headers, &acquired);
    fetch.records -= acquired.iter().map(|it| it.offsets.end - it.offsets.start).sum::<i64>();
    request.bytes += outcome.records.len();
    outcome.acquired = acquired;
    Ok(())
}

/// Returns the batches in `bytes` that have at least one acquired record.
fn acquired_batches(bytes: &Bytes, headers: &[BatchHeader], acquired: &[Acquired]) -> Bytes {
    let mut ranges: Vec<Range<usize>> = Vec::new();
    let mut end = 0;
    for header in headers {
        let start = end;
        end += header.size();
        let next = acquired.partition_point(|it| it.offsets.end <= header.base_offset);
        let overlaps =
            acquired.get(next).is_some_and(|it| it.offsets.start <= header.last_offset());
        if !overlaps {
            continue;
        }
        // Adjacent batches share a range, because a single range needs no copy.
        match ranges.last_mut() {
            Some(last) if last.end == start => last.end = end,
            _ => ranges.push(start..end),
        }
    }
    let parts: Vec<_> = ranges.into_iter().map(|range| bytes.slice(range)).collect();
    batch::join(&parts)
}

fn log_batch(header: &BatchHeader, aborted: &[AbortedTxn]) -> LogBatch {
    let is_in = |txn: &AbortedTxn| {
        txn.producer_id == header.producer_id
            && (txn.first_offset..txn.last_offset).contains(&header.base_offset)
    };
    let is_aborted = header.is_transactional() && !header.is_control() && aborted.iter().any(is_in);
    // As in a Fetch, consumers do not receive the batches that compaction has emptied.
    let is_hidden = is_aborted || header.record_count == 0;
    LogBatch { offsets: header.base_offset..header.last_offset() + 1, is_hidden }
}

pub(in crate::api) fn on_read_done(
    broker: &mut ApiBroker,
    context: RequestContext,
    mut request: DelayedShareRequest,
    read: Result<ReadBatches, StorageError>,
) {
    if let Some(mut fetch) = request.fetch.take() {
        let partition = fetch.current_partition();
        let from = fetch.reading.take();
        if let Some(from) = from
            && broker.api.share.is_last_request(&request.session, context.id)
        {
            let result = check_partition(broker, &context, partition)
                .and_then(|()| acquire(broker, &mut request, &mut fetch, from, read));
            if let Err(code) = result {
                request.outcomes.entry(partition).or_default().fetch_error = Some(code);
            }
        }
        request.fetch = Some(fetch);
    }
    resume(broker, context, request);
}

/// Lets the fetches that wait for a partition try again.
pub(super) fn wake(broker: &mut ApiBroker, partition: PartitionId) {
    update_watchers(broker, partition, |_| true);
}

/// Reports an error to the fetches of a group that wait for a partition.
pub(super) fn fail_partition(broker: &mut ApiBroker, key: &ShareKey, code: ErrorCode) {
    update_watchers(broker, key.partition, |request| {
        let is_of_group = request.session.group == key.group;
        if is_of_group {
            let outcome = request.outcomes.entry(key.partition).or_default();
            // An error would hide the records that the member has already acquired.
            outcome.fetch_error = outcome.acquired.is_empty().then_some(code);
        }
        is_of_group
    });
}

/// Resumes the fetches that watch a partition and for which `update` returns `true`.
fn update_watchers(
    broker: &mut ApiBroker,
    partition: PartitionId,
    update: impl Fn(&mut DelayedShareRequest) -> bool,
) {
    for id in broker.api.purgatory.watchers_of(partition) {
        let taken = broker.api.purgatory.take_if(id, |delayed| {
            let DelayedRequest::Share(request) = delayed else { return false };
            if let Some(fetch) = &mut request.fetch {
                fetch.is_stale = true;
            }
            let is_large = request
                .fetch
                .as_ref()
                .is_some_and(|it| it.partitions.len() > SMALL_SESSION_PARTITIONS);
            let is_due = update(request);
            // A pass visits every partition, and many of them often change together, as when they are loaded.
            if is_due && is_large {
                broker.timers.set(broker.now.at, BrokerTimer::Deadline(id));
            }
            is_due && !is_large
        });
        if let Some((context, DelayedRequest::Share(request))) = taken {
            resume(broker, context, *request);
        }
    }
}

fn watch(broker: &mut ApiBroker, id: RequestId, fetch: &mut FetchProgress) {
    if !fetch.is_watching {
        fetch.is_watching = true;
        for partition in &fetch.partitions {
            broker.api.purgatory.watch(*partition, id);
        }
        broker.timers.set(fetch.deadline, BrokerTimer::Deadline(id));
        waiting::reserve(broker, id, fetch.partitions.len() * WAITING_PARTITION_BYTES);
    }
}

fn unwatch(broker: &mut ApiBroker, id: RequestId, fetch: &FetchProgress) {
    if fetch.is_watching {
        for partition in &fetch.partitions {
            broker.api.purgatory.unwatch(*partition, id);
        }
        broker.timers.cancel(fetch.deadline, BrokerTimer::Deadline(id));
        broker.api.purgatory.large_fetches.remove(id);
    }
}

/// Cleans up after a request whose connection has closed.
pub(in crate::api) fn release(
    broker: &mut ApiBroker,
    id: RequestId,
    request: &DelayedShareRequest,
) {
    if let Some(fetch) = &request.fetch {
        unwatch(broker, id, fetch);
    }
}
