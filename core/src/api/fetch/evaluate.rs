//! Evaluates a Fetch request, and either completes it or parks it until its partitions have more
//! data.

use alloc::vec::Vec;

use kacrab_protocol::generated::ApiKey;
use kacrab_protocol::generated::fetch_response::{
    AbortedTransaction, EpochEndOffset, PartitionData,
};

use super::empty_batches::RecordSearch;
use super::file_regions::{self, Resolution};
use super::follower_state::ReadLimit;
use super::partition_state::DelayedFetch;
use super::partition_state::FetchPartitionStatus;
use super::partition_state::FetchTopicStatus;
use super::partition_state::empty_partition_data;
use super::{follower, non_negative, object_reads, response, waiting};
use crate::access::{AclResource, Operation};
use crate::api::context::RequestContext;
use crate::api::delayed_request_state::DelayedRequest;
use crate::api::purgatory::ReadTarget;
use crate::api::state::ApiBroker;
use crate::broker::OpenPartitions;
use crate::error::ErrorCode;
use crate::io::RequestId;
use crate::mark;
use crate::partition::Partition;
use crate::store::{ReadBatches, ReadId, ReadOutcome, ReadRequest, StorageError, Store};
use crate::types::{IsolationLevel, Offset, PartitionId};
use crate::wire::FetchResponse;

/// Reads the available records, then responds or waits.
pub(super) fn evaluate(broker: &mut ApiBroker, context: RequestContext, mut fetch: DelayedFetch) {
    waiting::expand(&mut broker.api.purgatory.large_fetches, context.id, &mut fetch);
    reject_unauthorized(broker, &context, &mut fetch);
    let id = context.id;
    if fetch.may_follow && follower::request_locations(broker, id, &mut fetch) {
        fetch.memory_bytes = 0;
        return broker.api.purgatory.insert(context, DelayedRequest::Fetch(fetch));
    }
    let limit = usize::try_from(broker.config.verdict_inflight_bytes).unwrap_or(usize::MAX);
    let memory_max_bytes =
        FetchResponse::max_bytes_for(limit.saturating_sub(broker.api.purgatory.memory_bytes));
    let used = read_all(broker, id, &mut fetch, memory_max_bytes);
    // Partitions that were unknown on arrival get an error but do not affect when the request
    // completes.
    let mut known =
        fetch.topics.iter().flat_map(|topic| &topic.partitions).filter(|p| p.id.is_ok());
    let is_empty = !fetch.skips_idle && known.clone().next().is_none();
    let failed = known.any(|part| part.respond_now);
    let expired = broker.now.at >= fetch.deadline;
    // A response that fills the memory it may use cannot grow, and nothing would wake the request.
    let min_bytes = fetch.min_bytes.min(non_negative(memory_max_bytes) as usize);
    let done = fetch.total >= min_bytes || failed || is_empty || expired;
    if fetch.pending_reads == 0 && done {
        return finish(broker, context, fetch);
    }
    fetch.memory_bytes = 0;
    if fetch.pending_reads > 0 {
        mark!(FetchReadsFile);
        // The first batch is read even if it exceeds the budget.
        fetch.memory_bytes = used.max(non_negative(broker.config.message_max_bytes)) as usize
            + waiting::memory_bytes(&fetch);
    } else {
        waiting::begin(broker, id, &mut fetch);
    }
    broker.api.purgatory.insert(context, DelayedRequest::Fetch(fetch));
}

/// Reads every partition, or starts or plans its read. Returns the used part of the size limit.
fn read_all(
    broker: &mut ApiBroker,
    id: RequestId,
    fetch: &mut DelayedFetch,
    memory_max_bytes: i32,
) -> u32 {
    let max_bytes = fetch.max_bytes.min(memory_max_bytes);
    let mut budget = max_bytes;
    let mut total = 0_usize;
    let mut first = true;
    let isolation = fetch.isolation;
    let is_follower = fetch.is_follower;
    let mut regions = if fetch.may_use_files { broker.api.file_regions.available() } else { 0 };
    for (topic, entry) in fetch.topics.iter_mut().enumerate() {
        for (partition, part) in entry.partitions.iter_mut().enumerate() {
            let limit = part.max_bytes.min(budget);
            if let Some(result) = part.followed.as_ref().and_then(|it| it.result.as_ref()) {
                part.bytes = follower::available_bytes(result, isolation);
                total = total.saturating_add(part.bytes);
                let limit = ReadLimit { max_bytes: non_negative(limit), at_least_one: first };
                let bytes = object_reads::plan(part, isolation, limit);
                first &= bytes == 0;
                budget = budget.saturating_sub(i32::try_from(bytes).unwrap_or(i32::MAX)).max(0);
                continue;
            }
            let options = ReadOptions { limit, at_least_one: first, may_be_unread: regions > 0 };
            let read = read_partition(broker, part, isolation, is_follower, options);
            // A read from the file also ends in a region, once its batches are verified.
            if part.batches.unread.is_some() || matches!(read, PartitionReadResult::Pending(_)) {
                regions = regions.saturating_sub(1);
            }
            let limit = non_negative(limit);
            match read {
                PartitionReadResult::Bytes(bytes) => {
                    part.bytes = min_bytes_contribution(
                        &broker.store,
                        part,
                        isolation,
                        &broker.partitions,
                        limit,
                    );
                    total = total.saturating_add(part.bytes);
                    first &= bytes == 0;
                    // Kafka fills the response up to the limit, even in the middle of a batch.
                    // Deduct the same amount from the budget of the following partitions.
                    let used =
                        if bytes == 0 || part.bytes == usize::MAX { bytes } else { part.bytes };
                    budget = budget.saturating_sub(i32::try_from(used).unwrap_or(i32::MAX)).max(0);
                }
                PartitionReadResult::Pending(read) => {
                    fetch.pending_reads += 1;
                    first = false;
                    total = total.saturating_add(limit as usize);
                    budget = budget.saturating_sub_unsigned(limit).max(0);
                    let reader = ReadTarget::Fetch { request: id, topic, partition };
                    broker.api.purgatory.reads.insert(read, reader);
                }
            }
        }
    }
    fetch.total = total;
    non_negative(max_bytes.saturating_sub(budget))
}

/// Fails the partitions that the client is not, or is no longer, authorized to read, and drops
/// their records.
fn reject_unauthorized(broker: &ApiBroker, context: &RequestContext, fetch: &mut DelayedFetch) {
    let Some(permissions) = broker.permissions(context.conn) else { return };
    let may_read = |topic: &FetchTopicStatus| {
        permissions.may(Operation::Read, AclResource::topic(topic.name.as_str()))
    };
    // An empty name means that the topic id is unknown.
    let named = fetch.topics.iter_mut().filter(|topic| !topic.name.as_str().is_empty());
    for topic in named.filter(|topic| !may_read(topic)) {
        mark!(FetchWithoutRight);
        permissions.log_denial(ApiKey::Fetch);
        for part in &mut topic.partitions {
            part.id = Err(ErrorCode::TopicAuthorizationFailed);
            (part.batches, part.file_region, part.bytes) = (ReadBatches::default(), None, 0);
            let mut data = empty_partition_data(part.index);
            data.aborted_transactions = Some(Vec::new());
            let _nothing = fail(part, data, ErrorCode::TopicAuthorizationFailed);
        }
    }
}

/// Responds, or evaluates the request again if the response can no longer refer to its files.
pub(super) fn finish(broker: &mut ApiBroker, context: RequestContext, mut fetch: DelayedFetch) {
    reject_unauthorized(broker, &context, &mut fetch);
    if fetch.may_follow {
        object_reads::start(broker, context.id, &mut fetch);
        if fetch.pending_reads > 0 {
            return broker.api.purgatory.insert(context, DelayedRequest::Fetch(fetch));
        }
    }
    let resolution =
        file_regions::resolve(&broker.store, broker.api.file_regions, &mut fetch.topics);
    if resolution != Resolution::Resolved {
        mark!(FetchReadAgain);
        fetch.may_use_files &= resolution != Resolution::Unavailable;
        return evaluate(broker, context, fetch);
    }
    waiting::release(broker, context.id, &fetch);
    response::respond(broker, &context, fetch);
}

/// Returns the bytes that a partition contributes to `min_bytes`. If more data is available than
/// the limit allows, the limit counts, even if no complete batch fits. If more data lies beyond the
/// segment that was read, returns `usize::MAX` to respond immediately, since waiting would not
/// enlarge the response.
fn min_bytes_contribution(
    store: &Store,
    part: &FetchPartitionStatus,
    isolation: IsolationLevel,
    partitions: &OpenPartitions,
    limit: u32,
) -> usize {
    let bytes = part.batches.bytes();
    let Some((id, log)) = part.id.ok().and_then(|id| Some((id, partitions.get(&id)?))) else {
        return bytes;
    };
    let bound = log.fetch_bound(isolation);
    if part.respond_now || limit == 0 || part.offset.max(part.batches.end) >= bound {
        return bytes;
    }
    mark!(FetchCutShort);
    let available = store.peek(id, part.offset, bound, limit);
    available.map_or(usize::MAX, |available| available.min(limit as usize).max(bytes))
}

enum PartitionReadResult {
    Bytes(usize),
    Pending(ReadId),
}

#[derive(Clone, Copy)]
struct ReadOptions {
    limit: i32,
    at_least_one: bool,
    may_be_unread: bool,
}

/// Fills in one partition's response, or starts a file read for it.
fn read_partition(
    broker: &mut ApiBroker,
    part: &mut FetchPartitionStatus,
    isolation: IsolationLevel,
    is_follower: bool,
    ReadOptions { limit, at_least_one, may_be_unread }: ReadOptions,
) -> PartitionReadResult {
    part.batches = ReadBatches::default();
    part.respond_now = false;
    let mut data = empty_partition_data(part.index);
    let id = match part.id {
        Ok(id) => id,
        Err(code) => {
            // Kafka returns an empty list for these errors and null for the others.
            data.aborted_transactions = Some(Vec::new());
            return fail(part, data, code);
        }
    };
    let Some(partition) = broker.partitions.get(&id) else {
        let gone = !broker.meta.has_partition(id);
        let code =
            if gone { ErrorCode::UnknownTopicOrPartition } else { ErrorCode::NotLeaderOrFollower };
        return fail(part, data, code);
    };
    if let Err(code) = check_epoch(partition, part.leader_epoch) {
        return fail(part, data, code);
    }
    if is_follower {
        let has_epoch = part.leader_epoch >= 0;
        let code =
            if has_epoch { ErrorCode::UnknownLeaderEpoch } else { ErrorCode::NotLeaderOrFollower };
        return fail(part, data, code);
    }
    let diverging = match diverging_epoch(partition, part.last_fetched_epoch, part.offset) {
        Ok(diverging) => diverging,
        Err(code) => return fail(part, data, code),
    };
    data.high_watermark = partition.high_watermark();
    data.last_stable_offset = partition.last_stable_offset();
    data.log_start_offset = partition.log_start();
    if let Some(diverging_epoch) = diverging {
        mark!(FetchDiverges);
        return respond_without_records(part, PartitionData { diverging_epoch, ..data });
    }
    if let Some(preferred_read_replica) = part.preferred_replica {
        mark!(FetchRedirected);
        return respond_without_records(part, PartitionData { preferred_read_replica, ..data });
    }
    if part.offset < partition.log_start() || part.offset > partition.log_end() {
        return fail(part, empty_partition_data(part.index), ErrorCode::OffsetOutOfRange);
    }
    let bound = partition.fetch_bound(isolation);
    let outcome = if part.offset >= bound {
        ReadOutcome::Ready(ReadBatches::default())
    } else {
        // Kafka fails a read with a negative size limit.
        let Ok(max_bytes) = u32::try_from(limit) else {
            return fail(part, empty_partition_data(part.index), ErrorCode::InvalidRequest);
        };
        let offset = part.offset;
        let read_request = ReadRequest { offset, bound, max_bytes, at_least_one, may_be_unread };
        RecordSearch::start(&mut broker.store, id, read_request, &mut part.search)
    };
    match outcome {
        ReadOutcome::Ready(found) => {
            set_records(broker, part, data, isolation, found, non_negative(limit));
            PartitionReadResult::Bytes(part.batches.bytes())
        }
        ReadOutcome::Pending(read) => {
            part.data = data;
            PartitionReadResult::Pending(read)
        }
        ReadOutcome::Error(error) => fail(part, data, storage_code(error)),
    }
}

fn fail(
    part: &mut FetchPartitionStatus,
    mut data: PartitionData,
    code: ErrorCode,
) -> PartitionReadResult {
    data.error_code = code.code();
    respond_without_records(part, data)
}

fn respond_without_records(
    part: &mut FetchPartitionStatus,
    data: PartitionData,
) -> PartitionReadResult {
    part.data = data;
    part.respond_now = true;
    PartitionReadResult::Bytes(0)
}

pub(crate) fn check_epoch(partition: &Partition, requested: i32) -> Result<(), ErrorCode> {
    let ours = partition.leader_epoch();
    match requested {
        -1 => Ok(()),
        requested if requested < ours => Err(ErrorCode::FencedLeaderEpoch),
        requested if requested > ours => Err(ErrorCode::UnknownLeaderEpoch),
        _ => Ok(()),
    }
}

/// Returns the epoch and offset that the client must truncate to, if its log diverges from this
/// one. It diverges if its last fetched epoch ended before the fetch offset or never existed here.
pub(super) fn diverging_epoch(
    partition: &Partition,
    last_fetched_epoch: i32,
    offset: Offset,
) -> Result<Option<EpochEndOffset>, ErrorCode> {
    if last_fetched_epoch < 0 {
        return Ok(None);
    }
    let (epoch, end) = partition.epoch_end(last_fetched_epoch);
    if epoch < 0 || offset < partition.log_start() {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    let diverges = epoch < last_fetched_epoch || end < offset;
    // Cap at the high watermark, because unpersisted records may be rolled back.
    let end_offset = end.min(partition.high_watermark());
    Ok(diverges.then(|| EpochEndOffset { epoch, end_offset, ..Default::default() }))
}

const fn storage_code(error: StorageError) -> ErrorCode {
    match error {
        StorageError::BelowLogStart => ErrorCode::OffsetOutOfRange,
        _ => ErrorCode::KafkaStorageError,
    }
}

/// Stores the batches in a partition's response, with the aborted transactions that overlap them.
/// The list is present, possibly empty, for `read_committed`, and null otherwise.
fn set_records(
    broker: &ApiBroker,
    part: &mut FetchPartitionStatus,
    mut data: PartitionData,
    isolation: IsolationLevel,
    found: ReadBatches,
    limit: u32,
) {
    let is_empty = found.bytes() == 0;
    let log = part.id.ok().and_then(|id| broker.partitions.get(&id));
    // Kafka returns a null list if the next batch is larger than the limit.
    let is_cut = |log: &Partition| {
        is_empty && limit > 0 && part.offset < log.fetch_bound(IsolationLevel::ReadCommitted)
    };
    if isolation == IsolationLevel::ReadCommitted
        && let Some(partition) = log.filter(|log| !is_cut(log))
    {
        // As in Kafka, a response without records lists no aborted transactions.
        let aborted =
            if is_empty { Vec::new() } else { partition.aborted_in(part.offset, found.end) };
        data.aborted_transactions = Some(
            aborted
                .into_iter()
                .map(|txn| AbortedTransaction {
                    producer_id: txn.producer_id,
                    first_offset: txn.first_offset,
                    ..Default::default()
                })
                .collect(),
        );
    }
    part.data = data;
    part.batches = found;
}

/// Handles a completed file read.
pub(crate) fn on_read_done(
    broker: &mut ApiBroker,
    context: RequestContext,
    mut fetch: DelayedFetch,
    topic: usize,
    partition: usize,
    mut result: Result<ReadBatches, StorageError>,
) {
    let isolation = fetch.isolation;
    let part = &mut fetch.topics[topic].partitions[partition];
    // The log may have changed during the read. The aborted transactions of deleted records are
    // discarded, and without them the client would treat those records as committed.
    let is_leader = part.id.is_ok_and(|id| broker.partitions.contains_key(&id));
    let mut search = part.search.take().expect("a pending read has a search");
    if is_leader && let (Ok(id), Ok(found)) = (part.id, &mut result) {
        let outcome = ReadOutcome::Ready(core::mem::take(found));
        match search.advance(&mut broker.store, id, outcome) {
            ReadOutcome::Ready(records) => *found = records,
            ReadOutcome::Error(error) => result = Err(error),
            ReadOutcome::Pending(read) => {
                part.search = Some(search);
                let reader = ReadTarget::Fetch { request: context.id, topic, partition };
                broker.api.purgatory.reads.insert(read, reader);
                return broker.api.purgatory.insert(context, DelayedRequest::Fetch(fetch));
            }
        }
    }
    fetch.pending_reads -= 1;
    let data = core::mem::take(&mut part.data);
    match result {
        Ok(_) if !is_leader => {
            fail(part, data, ErrorCode::NotLeaderOrFollower);
        }
        Err(StorageError::BelowLogStart) => {
            mark!(FetchLostItsRecords);
            let data = empty_partition_data(part.index);
            fail(part, data, ErrorCode::OffsetOutOfRange);
        }
        Ok(found) => {
            set_records(broker, part, data, isolation, found, non_negative(part.max_bytes));
        }
        Err(error) => {
            fail(part, data, storage_code(error));
        }
    }
    if fetch.pending_reads == 0 {
        drop_excess_records(&mut fetch);
        return finish(broker, context, fetch);
    }
    broker.api.purgatory.insert(context, DelayedRequest::Fetch(fetch));
}

/// Keeps a response within `max_bytes`. Its first batch may exceed its partition's limit, which is
/// unknown until the file has been read.
fn drop_excess_records(fetch: &mut DelayedFetch) {
    let max_bytes = non_negative(fetch.max_bytes) as usize;
    let mut total = 0;
    for part in fetch.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        if total > 0 && total + part.batches.bytes() > max_bytes {
            part.batches = ReadBatches::default();
            part.data.aborted_transactions.iter_mut().for_each(Vec::clear);
        }
        total += part.batches.bytes();
    }
}

/// Rechecks the fetches that wait on a partition after its high watermark or last stable offset has
/// advanced, or it has been removed.
pub(crate) fn on_partition_changed(broker: &mut ApiBroker, partition: PartitionId) {
    for id in broker.api.purgatory.watchers_of(partition) {
        let purgatory = &mut broker.api.purgatory;
        if !purgatory.woken.contains(&id)
            && let Some(DelayedRequest::Fetch(fetch)) = purgatory.get_mut(id)
            && waiting::may_complete(fetch, &broker.partitions, &broker.store, partition)
        {
            purgatory.woken.insert(id);
        }
    }
}

/// Evaluates the fetches that [`on_partition_changed`] has woken. One journal write often changes
/// many partitions, and an earlier response would have only the first of them.
pub(crate) fn evaluate_woken(broker: &mut ApiBroker) {
    while let Some(id) = broker.api.purgatory.woken.pop_first() {
        let woken = broker.api.purgatory.take_if(
            id,
            |delayed| matches!(delayed, DelayedRequest::Fetch(fetch) if fetch.pending_reads == 0),
        );
        if let Some((context, DelayedRequest::Fetch(fetch))) = woken {
            evaluate(broker, context, fetch);
        }
    }
}

/// Completes an expired Fetch with the available data, once no read is in flight.
pub(crate) fn on_timeout(broker: &mut ApiBroker, context: RequestContext, fetch: DelayedFetch) {
    if fetch.pending_reads > 0 {
        return broker.api.purgatory.insert(context, DelayedRequest::Fetch(fetch));
    }
    evaluate(broker, context, fetch);
}
