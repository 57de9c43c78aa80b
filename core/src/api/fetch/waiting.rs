//! A Fetch that waits for records.
//!
//! The result of a partition is several times as large as its request, and the next evaluation computes it
//! again. A waiting topic is therefore *compact*: it has only a [`WatchedPartition`] for each partition.
//!
//! The large fetches, those of share groups and the fetch sessions use the [shared work](crate::request_memory) that is
//! free. They give it back on demand, so that no request waits for their memory.

use alloc::vec::Vec;

use verdict_collections::IndirectSort;

use super::evaluate::{check_epoch, diverging_epoch};
use super::non_negative;
use super::partition_state::{
    DelayedFetch, FetchPartitionStatus, FetchTopicStatus, LargeFetches, WatchedPartition,
};
use super::sessions::CachedPartition;
use crate::api::delayed_request_state::DelayedRequest;
use crate::api::state::ApiBroker;
use crate::broker::{BrokerTimer, OpenPartitions};
use crate::io::RequestId;
use crate::mark;
use crate::request_memory::Budgets;
use crate::store::Store;
use crate::types::PartitionId;

/// The memory of a watched partition, including its entry in the purgatory's index.
const WATCHED_BYTES: usize = size_of::<WatchedPartition>() + 64;
/// The memory up to which a waiting Fetch counts as part of its connection.
const SMALL_FETCH_BYTES: usize = 32 << 10;
/// The longest time for which a consumer's next request is not read after an early response. It is the default of
/// `fetch.max.wait.ms`.
const MUTE_MS_MAX: u64 = 500;

/// Returns the memory that fetch sessions may grow to. They leave a quarter of the shared work free, or
/// every large request would end some.
pub(super) fn session_bytes_max(broker: &ApiBroker) -> usize {
    let bytes = Budgets::new(&broker.config).shared_work() / 4 * 3;
    bytes.saturating_sub(broker.api.purgatory.large_fetches.bytes)
}

/// Returns the memory of a request, apart from its records.
pub(super) fn memory_bytes(fetch: &DelayedFetch) -> usize {
    let topic_bytes = |topic: &FetchTopicStatus| {
        size_of::<FetchTopicStatus>()
            + topic.request_name.as_str().len()
            + topic.partitions.capacity() * size_of::<FetchPartitionStatus>()
    };
    fetch.topics.iter().map(topic_bytes).sum::<usize>() + fetch.watched.len() * WATCHED_BYTES
}

fn watched(
    id: PartitionId,
    topic: usize,
    position: usize,
    part: &FetchPartitionStatus,
) -> WatchedPartition {
    WatchedPartition {
        id,
        topic: u32::try_from(topic).expect("a request has fewer elements"),
        position: u32::try_from(position).expect("a request has fewer elements"),
        offset: part.offset,
        leader_epoch: part.leader_epoch,
        last_fetched_epoch: part.last_fetched_epoch,
        max_bytes: part.max_bytes,
        bytes: 0,
    }
}

/// Prepares a request for the purgatory, after an evaluation that did not complete it.
pub(super) fn begin(broker: &mut ApiBroker, id: RequestId, fetch: &mut DelayedFetch) {
    if fetch.watched.is_empty() {
        watch(broker, id, fetch);
    }
    for it in &mut fetch.watched {
        let part = &fetch.topics[it.topic as usize].partitions[it.position as usize];
        it.bytes = u32::try_from(part.bytes).unwrap_or(u32::MAX);
    }
    // A follower keeps the locations that the leaders have returned.
    for topic in fetch.topics.iter_mut().filter(|_| !fetch.may_follow) {
        if topic.partitions.iter().all(|part| part.id.is_ok()) {
            topic.compact_count = core::mem::take(&mut topic.partitions).len();
        }
    }
    reserve(broker, id, memory_bytes(fetch));
}

/// Counts the memory of a Fetch or a ShareFetch that begins to wait.
pub(in crate::api) fn reserve(broker: &mut ApiBroker, id: RequestId, bytes: usize) {
    if bytes > SMALL_FETCH_BYTES {
        let limit = Budgets::new(&broker.config).shared_work();
        release_fetch_state(broker, (broker.api.fetch_state_bytes() + bytes).saturating_sub(limit));
        let large = &mut broker.api.purgatory.large_fetches;
        large.by_age.insert(id, bytes);
        large.bytes += bytes;
    }
}

/// Frees `bytes`. Sessions go first, because a consumer without one only sends larger requests. Then the
/// oldest large fetches get their response early.
pub(crate) fn release_fetch_state(broker: &mut ApiBroker, bytes: usize) {
    let limit = broker.api.fetch_state_bytes().saturating_sub(bytes);
    let purgatory = &mut broker.api.purgatory;
    broker.api.fetch_sessions.shrink_to(limit.saturating_sub(purgatory.large_fetches.bytes));
    while purgatory.large_fetches.bytes > limit
        && let Some((&oldest, _)) = purgatory.large_fetches.by_age.first_key_value()
    {
        purgatory.large_fetches.remove(oldest);
        let deadline = match purgatory.get_mut(oldest) {
            Some(DelayedRequest::Fetch(fetch)) => {
                fetch.min_bytes = 0;
                let deadline = fetch.deadline;
                purgatory.woken.insert(oldest);
                deadline
            }
            Some(DelayedRequest::Share(request)) => {
                let deadline = request.end_wait(broker.now.at);
                broker.timers.cancel(deadline, BrokerTimer::Deadline(oldest));
                broker.timers.set(broker.now.at, BrokerTimer::Deadline(oldest));
                deadline
            }
            _ => unreachable!("a large fetch is in the purgatory"),
        };
        // The consumer would fetch again at once, and so end the wait of another one.
        let until = deadline.min(broker.now.at.after_ms(MUTE_MS_MAX));
        let conn = purgatory.connection_of(oldest).expect("the fetch is in the purgatory");
        let muted = broker.api.muted.entry(conn).or_insert(until);
        *muted = until.max(*muted);
    }
}

/// Registers the request as a watcher of its partitions and sets its deadline timer.
fn watch(broker: &mut ApiBroker, id: RequestId, fetch: &mut DelayedFetch) {
    fetch.watched.reserve_exact(fetch.topics.iter().map(|it| it.partitions.len()).sum());
    for (topic, entry) in fetch.topics.iter().enumerate() {
        for (position, part) in entry.partitions.iter().enumerate() {
            if let Ok(partition) = part.id {
                broker.api.purgatory.watch(partition, id);
                fetch.watched.push(watched(partition, topic, position, part));
            }
        }
    }
    fetch.watched.order_by_key(|it| it.id);
    broker.timers.set(fetch.deadline, BrokerTimer::Deadline(id));
}

/// Adds a partition that was idle in its session to a waiting request. `topic` has only that partition.
pub(super) fn add_partition(
    fetch: &mut DelayedFetch,
    id: PartitionId,
    mut topic: FetchTopicStatus,
) {
    let part = topic.partitions.pop().expect("the topic has the partition");
    let key = (&topic.request_name, topic.topic_id);
    if fetch.topics.last().is_none_or(|last| (&last.request_name, last.topic_id) != key) {
        fetch.topics.push(topic);
    }
    let index = fetch.topics.len() - 1;
    let last = &mut fetch.topics[index];
    let added = watched(id, index, last.compact_count + last.partitions.len(), &part);
    if last.partitions.is_empty() {
        last.compact_count += 1;
    } else {
        last.partitions.push(part);
    }
    fetch.watched.insert(fetch.watched.partition_point(|it| it.id <= id), added);
}

/// Gives the compact topics of a request their partitions back.
#[inline]
pub(super) fn expand(large: &mut LargeFetches, id: RequestId, fetch: &mut DelayedFetch) {
    if fetch.watched.is_empty() && large.bytes == 0 {
        return;
    }
    large.remove(id);
    let is_compact = |it: &&WatchedPartition| fetch.topics[it.topic as usize].compact_count > 0;
    let mut compact: Vec<_> = fetch.watched.iter().filter(is_compact).collect();
    compact.order_by_key(|it| (it.topic, it.position));
    for it in compact {
        let topic = &mut fetch.topics[it.topic as usize];
        topic.partitions.reserve_exact(core::mem::take(&mut topic.compact_count));
        let requested =
            CachedPartition::new(it.offset, it.leader_epoch, it.last_fetched_epoch, it.max_bytes);
        topic.partitions.push(FetchPartitionStatus::new(it.id.partition, Ok(it.id), &requested));
    }
}

/// Checks one partition of a delayed Fetch and returns whether the request may now complete. False
/// positives are possible, but it never returns `false` if a full evaluation would complete the
/// request.
pub(super) fn may_complete(
    fetch: &mut DelayedFetch,
    partitions: &OpenPartitions,
    store: &Store,
    partition: PartitionId,
) -> bool {
    let from = fetch.watched.partition_point(|it| it.id < partition);
    let mut enough = false;
    for part in fetch.watched[from..].iter_mut().take_while(|it| it.id == partition) {
        let offset = part.offset;
        let limit = non_negative(part.max_bytes.min(fetch.max_bytes));
        let Some(log) = partitions.get(&partition) else { return true };
        if offset < log.log_start()
            || check_epoch(log, part.leader_epoch).is_err()
            || diverging_epoch(log, part.last_fetched_epoch, offset) != Ok(None)
        {
            return true;
        }
        let bound = log.fetch_bound(fetch.isolation);
        if offset >= bound {
            mark!(FetchWokenInVain);
            continue;
        }
        if fetch.min_bytes <= 1 {
            return true;
        }
        let Some(bytes) = store.peek(partition, offset, bound, limit) else { return true };
        fetch.total = fetch.total.saturating_sub(part.bytes as usize).saturating_add(bytes);
        part.bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        enough |= fetch.total >= fetch.min_bytes;
    }
    enough
}

/// Removes a finished Fetch from the partition watchers and cancels its timer.
pub(crate) fn release(broker: &mut ApiBroker, id: RequestId, fetch: &DelayedFetch) {
    for partition in &fetch.watched {
        broker.api.purgatory.unwatch(partition.id, id);
    }
    broker.api.purgatory.large_fetches.remove(id);
    broker.timers.cancel(fetch.deadline, BrokerTimer::Deadline(id));
}
