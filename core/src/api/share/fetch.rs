//! ShareFetch and ShareAcknowledge.
//!
//! A fetch visits the partitions of its session in passes. It ends with the first pass that acquires
//! records, and otherwise waits until one of its partitions changes.

use alloc::vec::Vec;

use kacrab_protocol::generated::{ShareAcknowledgeRequestData, ShareFetchRequestData};
use verdict_collections::ChunkSet;

use super::acknowledge::{self, requested};
use super::api_state::SessionKey;
use super::delayed::{DelayedShareRequest, FetchProgress};
use super::leader;
use super::response::{check_partition, respond_or_wait};
use super::sessions::{self, CLOSE, OPEN, PARTITIONS_MAX};
use crate::api::context::RequestContext;
use crate::api::delayed_request_state::DelayedRequest;
use crate::api::purgatory::ReadTarget;
use crate::api::state::ApiBroker;
use crate::batch::{self, BatchHeader};
use crate::broker::BrokerTimer;
use crate::error::ErrorCode;
use crate::io::RequestId;
use crate::mark;
use crate::partition::AbortedTxn;
use crate::share::{AcquireLimits, LogBatch, ShareConfig, ShareKey};
use crate::store::{ReadBatches, ReadOutcome, ReadRequest, StorageError};
use crate::types::{IsolationLevel, Offset, PartitionId};
use crate::wire::FetchResponse;

/// The acquire mode in which `MaxRecords` is a hard limit (KIP-1206).
const RECORD_LIMIT_MODE: i8 = 1;
/// The size by which a read exceeds the estimate for its records, so that it rarely returns too few.
const READ_SLACK_BYTES: u64 = 32 << 10;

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
    if (data.is_renew_ack && limits != [0; 4])
        || (epoch == OPEN && !acknowledgements.by_partition.is_empty())
    {
        return Err(ErrorCode::InvalidRequest);
    }
    if !(0..=RECORD_LIMIT_MODE).contains(&data.share_acquire_mode) {
        return Err(ErrorCode::UnknownServerError);
    }
    let mut request = DelayedShareRequest::new(key, true);
    let partitions = match sessions::advance(broker, &context, &request.session, epoch) {
        Ok(()) => update_session(broker, &mut request, data)?,
        // The response waits, so that the client does not retry at once.
        Err(code @ ErrorCode::ShareSessionLimitReached) => {
            request.error = Some(code);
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
        let free = FetchResponse::max_bytes_for(
            limit.saturating_sub(broker.clients.purgatory.memory_bytes),
        );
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
    let session = broker.clients.share.sessions.get_mut(key).expect("the session was just checked");
    // The response lists a new partition even if it has no records.
    for id in added.filter(|id| data.share_session_epoch != CLOSE && !forgotten.contains(id)) {
        if session.partitions.insert(id) {
            request.outcomes.entry(id).or_default();
        }
    }
    session.partitions.retain(|partition| !forgotten.contains(partition));
    let mut partitions: Vec<_> = session.partitions.iter().copied().collect();
    if partitions.len() > PARTITIONS_MAX {
        sessions::close(broker, key);
        return Err(ErrorCode::InvalidRequest);
    }
    let first = (session.epoch - 1).unsigned_abs() as usize % partitions.len().max(1);
    partitions.rotate_left(first);
    forgotten.into_iter().for_each(|partition| sessions::forget(broker, key, partition));
    Ok(partitions)
}

/// Continues the current pass, or begins one.
pub(in crate::api) fn resume(
    broker: &mut ApiBroker,
    context: RequestContext,
    mut request: DelayedShareRequest,
) {
    if let Some(mut fetch) = request.fetch.take() {
        if fetch.reading.is_some() || !run_pass(broker, &context, &mut request, &mut fetch) {
            watch(broker, context.id, &mut fetch);
            request.fetch = Some(fetch);
        } else {
            unwatch(broker, context.id, &fetch);
        }
    }
    respond_or_wait(broker, context, request);
}

/// Returns whether the fetch is complete.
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
    if broker
        .clients
        .share
        .sessions
        .get(&request.session)
        .is_none_or(|session| session.request != context.id)
    {
        return true;
    }
    let config = broker.share_config(&request.session.group);
    if fetch.next == 0 {
        fetch.is_stale = false;
        if !is_expired && fetch.min_bytes > 1 && !has_min_bytes(broker, request, fetch, &config) {
            return false;
        }
    }
    while let Some(&partition) = fetch
        .partitions
        .get(fetch.next)
        .filter(|_| fetch.records > 0 && request.bytes < fetch.max_bytes)
    {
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
    let mut errors = request.outcomes.values().filter_map(|it| it.fetch_error);
    // Other errors do not end the wait, or the client would fetch in a busy loop.
    let must_respond = errors.clone().count() == fetch.partitions.len()
        || errors.any(|code| code == ErrorCode::NotLeaderOrFollower);
    let is_complete = request.bytes > 0 || must_respond || is_expired;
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
    let share = &broker.clients.share;
    let bytes = |partition: &PartitionId| {
        let state =
            share.partitions.get(&share.partition_id(&request.session.share_key(*partition))?)?;
        let bound = broker.partitions.get(partition)?.fetch_bound(config.isolation);
        let next = state.delivery.as_ref()?.next_offset(config).filter(|next| *next < bound);
        next.map_or(Some(0), |next| broker.store.peek(*partition, next, bound, u32::MAX))
    };
    fetch
        .partitions
        .iter()
        .map(bytes)
        .sum::<Option<usize>>()
        .is_none_or(|bytes| bytes >= fetch.min_bytes)
}

/// Acquires records of the previous partition of the pass, or starts to read them.
fn visit(
    broker: &mut ApiBroker,
    context: &RequestContext,
    request: &mut DelayedShareRequest,
    fetch: &mut FetchProgress,
    config: &ShareConfig,
) -> Result<(), ErrorCode> {
    let partition = fetch.partitions[fetch.next - 1];
    check_partition(broker, context, partition)?;
    let id =
        leader::attach(broker, &request.session.share_key(partition), &request.session.member)?;
    let (Some(state), Some(log)) =
        (broker.clients.share.partitions.get_mut(&id), broker.partitions.get(&partition))
    else {
        return Ok(());
    };
    let Some(delivery) = state.delivery.as_mut().filter(|_| !state.is_loading) else {
        return Ok(());
    };
    if delivery.start() < log.log_start() {
        delivery.truncate(log.log_start());
        // Otherwise the completion of a dead letter resumes the fetch.
        fetch.is_stale |= delivery.start() >= log.log_start();
        leader::settle(broker, id);
        return Ok(());
    }
    let bound = log.fetch_bound(config.isolation);
    let Some(offset) = delivery.next_offset(config).filter(|next| *next < bound) else {
        return Ok(());
    };
    let wanted =
        state.record_bytes.saturating_mul(fetch.records.min(config.locks_max).unsigned_abs());
    let wanted = wanted.saturating_add(READ_SLACK_BYTES);
    let max_bytes =
        u32::try_from(wanted.min((fetch.max_bytes - request.bytes) as u64)).unwrap_or(u32::MAX);
    let read = ReadRequest::all(offset, bound, max_bytes);
    match broker.store.read(partition, read) {
        ReadOutcome::Ready(found) => acquire(broker, request, fetch, offset, Ok(found)),
        ReadOutcome::Error(error) => acquire(broker, request, fetch, offset, Err(error)),
        ReadOutcome::Pending(read) => {
            fetch.reading = Some(offset);
            broker
                .clients
                .purgatory
                .reads
                .insert(read, ReadTarget::ShareFetch { request: context.id });
            Ok(())
        }
    }
}

/// Acquires records in the batches that were read from offset `from` on.
fn acquire(
    broker: &mut ApiBroker,
    request: &mut DelayedShareRequest,
    fetch: &mut FetchProgress,
    from: Offset,
    read: Result<ReadBatches, StorageError>,
) -> Result<(), ErrorCode> {
    let (partition, config) =
        (fetch.partitions[fetch.next - 1], broker.share_config(&request.session.group));
    let log = broker.partitions.get(&partition).ok_or(ErrorCode::NotLeaderOrFollower)?;
    let share = &mut broker.clients.share;
    let id = share.partition_id(&request.session.share_key(partition));
    let state = id.and_then(|id| share.partitions.get_mut(&id)).filter(|state| !state.is_loading);
    // The aborted transactions of deleted records are no longer known.
    let (Some(id), Some(state), true) = (id, state, from >= log.log_start()) else {
        fetch.is_stale = true;
        return Ok(());
    };
    let found = read.map_err(|_| ErrorCode::KafkaStorageError)?;
    let (bytes, Some(delivery)) = (batch::join(&found.parts), &mut state.delivery) else {
        return Ok(());
    };
    let is_committed = config.isolation == IsolationLevel::ReadCommitted;
    let aborted = if is_committed { log.aborted_in(from, found.end) } else { Vec::new() };
    let headers: Vec<BatchHeader> = batch::headers(core::slice::from_ref(&bytes)).collect();
    let batches: Vec<_> = headers.iter().map(|header| log_batch(header, &aborted)).collect();
    let Some(first) = headers
        .first()
        .filter(|first| request.bytes == 0 || request.bytes + first.size() <= fetch.max_bytes)
    else {
        return Ok(());
    };
    state.record_bytes =
        (bytes.len() as u64).div_ceil((found.end - first.base_offset).unsigned_abs().max(1)) + 1;

    let deadline = broker.now.at.after_ms(config.lock_ms.unsigned_abs().into());
    let FetchProgress { records, is_strict, batch_size, .. } = *fetch;
    let limits = AcquireLimits {
        member: request.session.member.clone(),
        deadline,
        records,
        is_strict,
        batch_size,
    };
    let before = delivery.next_offset(&config);
    let acquired = delivery.acquire(from, &batches, &limits, &config);
    fetch.is_stale |= before != Some(from) || delivery.next_offset(&config) != before;
    if batches.iter().any(|batch| batch.is_hidden) {
        mark!(ShareAbortedSkipped);
    }
    leader::settle(broker, id);
    if acquired.is_empty() {
        return Ok(());
    }
    let (mut parts, mut position) = (Vec::<core::ops::Range<usize>>::new(), 0);
    for header in &headers {
        let start = position;
        position += header.size();
        let next =
            acquired.get(acquired.partition_point(|it| it.offsets.end <= header.base_offset));
        match (next.is_some_and(|it| it.offsets.start <= header.last_offset()), parts.last_mut()) {
            (true, Some(last)) if last.end == start => last.end = position,
            (true, _) => parts.push(start..position),
            (false, _) => {}
        }
    }
    let outcome = request.outcomes.entry(partition).or_default();
    outcome.records =
        batch::join(&parts.into_iter().map(|part| bytes.slice(part)).collect::<Vec<_>>());
    fetch.records -= acquired.iter().map(|it| it.offsets.end - it.offsets.start).sum::<i64>();
    request.bytes += outcome.records.len();
    outcome.acquired = acquired;
    Ok(())
}

fn log_batch(header: &BatchHeader, aborted: &[AbortedTxn]) -> LogBatch {
    let is_in = |txn: &AbortedTxn| {
        txn.producer_id == header.producer_id
            && (txn.first_offset..txn.last_offset).contains(&header.base_offset)
    };
    let is_hidden = header.is_transactional() && !header.is_control() && aborted.iter().any(is_in);
    LogBatch { offsets: header.base_offset..header.last_offset() + 1, is_hidden }
}

pub(in crate::api) fn on_read_done(
    broker: &mut ApiBroker,
    context: RequestContext,
    mut request: DelayedShareRequest,
    read: Result<ReadBatches, StorageError>,
) {
    if let Some(mut fetch) = request.fetch.take() {
        let partition = fetch.partitions[fetch.next - 1];
        let from = fetch.reading.take();
        let is_current = broker
            .clients
            .share
            .sessions
            .get(&request.session)
            .is_some_and(|it| it.request == context.id);
        if let Some(from) = from
            && is_current
        {
            let result = check_partition(broker, &context, partition)
                .and_then(|()| acquire(broker, &mut request, &mut fetch, from, read));
            result.unwrap_or_else(|code| {
                request.outcomes.entry(partition).or_default().fetch_error = Some(code);
            });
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
    for id in broker.clients.purgatory.watchers_of(partition) {
        let taken = broker.clients.purgatory.take_if(id, |delayed| {
            let DelayedRequest::Share(request) = delayed else { return false };
            request.fetch.iter_mut().for_each(|fetch| fetch.is_stale = true);
            update(request)
        });
        if let Some((context, DelayedRequest::Share(request))) = taken {
            resume(broker, context, *request);
        }
    }
}

fn watch(broker: &mut ApiBroker, id: RequestId, fetch: &mut FetchProgress) {
    if !core::mem::replace(&mut fetch.is_watching, true) {
        fetch
            .partitions
            .iter()
            .for_each(|partition| broker.clients.purgatory.watch(*partition, id));
        broker.timers.set(fetch.deadline, BrokerTimer::Deadline(id));
    }
}

fn unwatch(broker: &mut ApiBroker, id: RequestId, fetch: &FetchProgress) {
    if fetch.is_watching {
        fetch
            .partitions
            .iter()
            .for_each(|partition| broker.clients.purgatory.unwatch(*partition, id));
        broker.timers.cancel(fetch.deadline, BrokerTimer::Deadline(id));
    }
}

/// Cleans up after a request whose connection has closed.
pub(in crate::api) fn release(
    broker: &mut ApiBroker,
    id: RequestId,
    request: &DelayedShareRequest,
) {
    request.fetch.iter().for_each(|fetch| unwatch(broker, id, fetch));
}
