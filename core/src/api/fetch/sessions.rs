//! Incremental fetch sessions (KIP-227). The broker caches the partitions that a client fetches, so
//! that requests and responses contain only the partitions that changed.
//!
//! # Rules
//! * A request whose epoch differs from the session's is rejected, so that a lost response cannot
//!   go unnoticed.
//! * Sessions are only an optimization: a client without one is served with larger messages. When
//!   the cache is full, either an old session is evicted or the new one is not created (Kafka's
//!   `FetchSessionCache`).
//! * Sessions outlive their connections.
//! * A partition that the client has read to its end is *idle*: requests skip it until it changes.
//!   A request therefore costs what has changed, not what the session contains.

use verdict_collections::{ChunkMap, ChunkSet, Entry, IndexedMap};

use crate::config::topic_name::NAME_BYTES_MAX;
use crate::error::ErrorCode;
use crate::id_generator::IdGenerator;
use crate::invariants::impossible;
use crate::io::{ConnId, RequestId};
use crate::mark;
use crate::types::{Offset, PartitionId, TopicId, TopicName};

/// The first Fetch version that identifies topics by id.
pub(super) const TOPIC_ID_VERSION: i16 = 13;
/// The epoch of a request that creates a new session.
pub(super) const INITIAL_EPOCH: i32 = 0;
/// The epoch of a request that uses no session, and closes the existing one.
pub(super) const FINAL_EPOCH: i32 = -1;
/// The maximum number of cached partitions across all sessions. Kafka limits only the number of
/// sessions.
const PARTITIONS_MAX: usize = 1 << 20;
/// The memory of a cached partition.
const PARTITION_BYTES: usize = 256;

/// The maximum length of a cached topic name, in bytes. It is slightly above the limit for topic
/// names, so that a name that is only a little too long does not cost the client its session.
const CACHED_NAME_BYTES_MAX: usize = NAME_BYTES_MAX + 6;

/// Returns whether a partition can be cached. The limit is needed because an invalid topic name can
/// have any length.
fn is_cacheable((name, ..): &FetchPartitionKey) -> bool {
    name.as_str().len() <= CACHED_NAME_BYTES_MAX
}

/// A partition as identified in requests: by topic name, or from v13 on by topic id with an empty
/// name.
pub(super) type FetchPartitionKey = (TopicName, TopicId, i32);

/// The fetch parameters of a partition, and the offsets last returned for it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct CachedPartition {
    pub(super) offset: Offset,
    pub(super) leader_epoch: i32,
    pub(super) last_fetched_epoch: i32,
    pub(super) max_bytes: i32,
    /// The name of the topic, if it was known in an earlier response.
    pub(super) known_name: Option<TopicName>,
    high_watermark: Offset,
    log_start: Offset,
}

impl CachedPartition {
    pub(super) const fn new(
        offset: Offset,
        leader_epoch: i32,
        last_fetched_epoch: i32,
        max_bytes: i32,
    ) -> Self {
        Self {
            offset,
            leader_epoch,
            last_fetched_epoch,
            max_bytes,
            known_name: None,
            high_watermark: -1,
            log_start: -1,
        }
    }
}

/// The fields of a partition response that decide whether an incremental response includes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PartitionResponseSummary<'a> {
    pub(super) has_records: bool,
    pub(super) failed: bool,
    /// Whether the response has a diverging epoch or a preferred read replica.
    pub(super) redirects: bool,
    /// The name of the topic, unless its id is unknown.
    pub(super) name: Option<&'a TopicName>,
    pub(super) high_watermark: Offset,
    pub(super) log_start: Offset,
    /// The partition, if the client has read all of it.
    pub(super) idle_as: Option<PartitionId>,
}

/// Everything besides a partition's log that the response for it depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct FetchCircumstances {
    pub(super) conn: ConnId,
    pub(super) metadata_end: Offset,
}

/// A session's entry for one partition.
pub(super) type SessionEntry = (FetchPartitionKey, CachedPartition);

/// The position of each idle partition in each session.
type IdlePositions = ChunkMap<(PartitionId, i32), u64>;

#[derive(Clone, Debug, PartialEq)]
struct FetchSession {
    epoch: i32,
    by_id: bool,
    last_used_ms: u64,
    created_ms: u64,
    next_position: u64,
    /// The partitions that are not idle, in read order.
    partitions: ChunkMap<u64, SessionEntry>,
    idle: ChunkMap<u64, (PartitionId, SessionEntry)>,
    positions: IndexedMap<FetchPartitionKey, u64>,
    /// The last request, and (next field) its circumstances. The request may have completed.
    request: Option<RequestId>,
    circumstances: Option<FetchCircumstances>,
}

/// The limits of the session cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FetchSessionLimits {
    /// The maximum number of sessions.
    pub(super) slots: usize,
    /// How long a session must be unused before any new session may evict it (Kafka's
    /// `incrementalFetchSessionEvictionMs`), in ms.
    pub(super) eviction_ms: u64,
}

/// The fetch session cache.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct FetchSessionCache {
    sessions: ChunkMap<i32, FetchSession>,
    /// The sessions ordered by last use. The first is the next eviction candidate.
    by_last_use: ChunkSet<(u64, i32)>,
    partitions: usize,
    partitions_max: usize,
    idle: IdlePositions,
    ids: IdGenerator,
}

impl FetchSessionCache {
    /// Creates an empty cache. Session ids are derived from `entropy`.
    pub(crate) const fn new(entropy: u128) -> Self {
        Self {
            sessions: ChunkMap::new(),
            by_last_use: ChunkSet::new(),
            partitions: 0,
            partitions_max: PARTITIONS_MAX,
            idle: ChunkMap::new(),
            // Use a different sequence from topic ids, which are derived from the same entropy.
            ids: IdGenerator::new(entropy ^ 0x6665_7463_6820_7365_7373),
        }
    }

    /// Lets the sessions grow to `bytes`.
    pub(super) fn set_bytes_max(&mut self, bytes: usize) {
        let partitions = (bytes / PARTITION_BYTES).clamp(PARTITIONS_MAX >> 6, PARTITIONS_MAX);
        self.partitions_max = partitions.max(self.partitions);
    }

    pub(in crate::api) const fn memory_bytes(&self) -> usize {
        self.partitions * PARTITION_BYTES
    }

    /// Ends the sessions that were used least recently, until the others fit into `bytes`.
    pub(super) fn shrink_to(&mut self, bytes: usize) {
        while self.memory_bytes() > bytes {
            let &(_, oldest) = self.by_last_use.first().expect("a session has the memory");
            self.remove(oldest);
        }
    }

    /// Removes the session with this id, if it exists.
    pub(super) fn remove(&mut self, id: i32) {
        if let Some(mut session) = self.sessions.remove(&id) {
            session.wake_all(id, &mut self.idle);
            self.by_last_use.remove(&(session.last_used_ms, id));
            self.partitions -= session.partitions.len();
        }
    }

    /// Creates a session from a full fetch and its response. Returns the session id, or 0 if the
    /// session cannot be cached.
    pub(super) fn create<'a>(
        &mut self,
        now_ms: u64,
        limits: FetchSessionLimits,
        by_id: bool,
        partitions: impl Iterator<
            Item = (FetchPartitionKey, CachedPartition, PartitionResponseSummary<'a>),
        >,
    ) -> i32 {
        let mut session = FetchSession {
            epoch: 1,
            by_id,
            last_used_ms: now_ms,
            created_ms: now_ms,
            next_position: 0,
            partitions: ChunkMap::new(),
            idle: ChunkMap::new(),
            positions: IndexedMap::default(),
            request: None,
            circumstances: None,
        };
        for (key, mut cached, response) in partitions {
            if !is_cacheable(&key) {
                return 0;
            }
            cached.update_from_response(&response);
            session.put(key, cached);
        }
        let size = session.partitions.len();
        if !self.try_evict(now_ms, limits, size) {
            mark!(FetchSessionCacheFull);
            return 0;
        }
        let id = self.new_id();
        self.partitions += size;
        self.by_last_use.insert((now_ms, id));
        self.sessions.insert(id, session);
        id
    }

    /// Evicts sessions until the new one fits, like Kafka's `tryEvict`: stale sessions first, then
    /// old sessions that are smaller than the new one. Returns whether it fits.
    fn try_evict(&mut self, now_ms: u64, limits: FetchSessionLimits, size: usize) -> bool {
        let FetchSessionLimits { slots, eviction_ms } = limits;
        if slots == 0 || size > self.partitions_max {
            return false;
        }
        while self.sessions.len() >= slots || self.partitions + size > self.partitions_max {
            let Some(&(used_ms, oldest)) = self.by_last_use.first() else {
                impossible("a full cache has no session");
                return false;
            };
            let unused = now_ms.saturating_sub(used_ms) > eviction_ms;
            let smaller = || {
                let old = self
                    .sessions
                    .iter()
                    .filter(|(_, session)| now_ms.saturating_sub(session.created_ms) > eviction_ms);
                let least = old.min_by_key(|(id, session)| (session.positions.len(), **id));
                least.filter(|(_, session)| session.positions.len() < size).map(|(id, _)| *id)
            };
            let Some(victim) = (if unused { Some(oldest) } else { smaller() }) else {
                return false;
            };
            mark!(FetchSessionEvicted);
            self.remove(victim);
        }
        true
    }

    /// Returns an unused positive id. Ids must be hard to guess, because the id alone identifies a
    /// session.
    fn new_id(&mut self) -> i32 {
        loop {
            let id = (self.ids.next_id().0 & 0x7fff_ffff) as i32;
            if id != 0 && !self.sessions.contains_key(&id) {
                return id;
            }
        }
    }

    /// Applies an incremental request to its session. Returns the next epoch, or `None` if the
    /// session has no partitions left and was closed.
    ///
    /// # Errors
    /// Fails if the session does not exist, is at a different epoch, or disagrees with the request
    /// on the use of topic ids. A session that would exceed the cache limits is closed and reported
    /// as not found.
    pub(super) fn update(
        &mut self,
        now_ms: u64,
        id: i32,
        epoch: i32,
        by_id: bool,
        changed: impl Iterator<Item = (FetchPartitionKey, CachedPartition)>,
        forgotten: impl Iterator<Item = FetchPartitionKey>,
    ) -> Result<Option<i32>, ErrorCode> {
        let capacity = self.partitions_max - self.partitions;
        let session = self.sessions.get_mut(&id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.epoch != epoch {
            mark!(FetchSessionEpochRefused);
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.by_id != by_id {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        let before = session.positions.len();
        let mut fits = true;
        for (key, cached) in changed {
            fits &= is_cacheable(&key);
            if fits {
                session.wake_key(id, &key, &mut self.idle);
                session.put(key, cached);
            }
        }
        for key in forgotten {
            mark!(FetchSessionPartitionRemoved);
            session.wake_key(id, &key, &mut self.idle);
            if let Some(position) = session.positions.remove(&key) {
                session.partitions.remove(&position);
            }
        }
        let after = session.positions.len();
        self.by_last_use.remove(&(session.last_used_ms, id));
        session.last_used_ms = now_ms;
        session.epoch = next_epoch(epoch);
        let next = session.epoch;
        self.by_last_use.insert((now_ms, id));
        self.partitions = (self.partitions + after) - before;
        if !fits || after.saturating_sub(before) > capacity {
            self.remove(id);
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        if after == 0 {
            self.remove(id);
            return Ok(None);
        }
        Ok(Some(next))
    }

    /// Records the request that now uses a session. If its circumstances are unknown or have changed,
    /// no partition stays idle. Returns whether the request skips any partition.
    pub(super) fn begin_request(
        &mut self,
        id: i32,
        request: RequestId,
        circumstances: Option<FetchCircumstances>,
    ) -> bool {
        let Some(session) = self.sessions.get_mut(&id) else { return false };
        if circumstances.is_none() || circumstances != session.circumstances {
            session.wake_all(id, &mut self.idle);
        }
        (session.request, session.circumstances) = (Some(request), circumstances);
        !session.idle.is_empty()
    }

    /// Returns the partitions of a session that are not idle, in read order.
    pub(super) fn partitions(&self, id: i32) -> impl Iterator<Item = &SessionEntry> {
        self.sessions.get(&id).into_iter().flat_map(|session| session.partitions.values())
    }

    /// Returns the idle partitions of a session with their fetch offsets.
    pub(super) fn idle_partitions(&self, id: i32) -> impl Iterator<Item = (PartitionId, Offset)> {
        let idle = self.sessions.get(&id).into_iter().flat_map(|session| session.idle.values());
        idle.map(|(partition, (_, cached))| (*partition, cached.offset))
    }

    /// Returns whether any session has an idle partition.
    pub(super) fn has_idle(&self) -> bool {
        !self.idle.is_empty()
    }

    /// Wakes a partition that has changed in one of the sessions in which it is idle. Returns its
    /// entry and the last request of that session.
    pub(super) fn wake_next(
        &mut self,
        partition: PartitionId,
    ) -> Option<(Option<RequestId>, SessionEntry)> {
        let all = (partition, i32::MIN)..=(partition, i32::MAX);
        let (&(_, id), &position) = self.idle.range(all).next()?;
        let session = self.sessions.get_mut(&id).expect("a removed session has no idle partitions");
        session.wake(id, position, &mut self.idle);
        Some((session.request, session.partitions.get(&position)?.clone()))
    }

    /// Returns whether the session still exists and is at `epoch`.
    pub(super) fn is_at_epoch(&self, id: i32, epoch: i32) -> bool {
        self.sessions.get(&id).is_some_and(|session| session.epoch == epoch)
    }

    /// Records a partition's response and returns whether it must be sent. A partition that
    /// returned records moves to the end of the read order, so that the others are read first next
    /// time.
    pub(super) fn record_response(
        &mut self,
        id: i32,
        key: &FetchPartitionKey,
        response: &PartitionResponseSummary<'_>,
    ) -> bool {
        let Some(session) = self.sessions.get_mut(&id) else { return true };
        let Some(position) = session.positions.get_mut(key) else { return true };
        let Entry::Occupied(mut entry) = session.partitions.entry(*position) else { return true };
        let must_send = entry.get_mut().1.update_from_response(response);
        if response.has_records {
            let entry = entry.remove();
            *position = session.next_position;
            session.partitions.insert(*position, entry);
            session.next_position += 1;
        } else if let Some(partition) = response.idle_as
            && let Entry::Vacant(slot) = self.idle.entry((partition, id))
        {
            slot.insert(*position);
            session.idle.insert(*position, (partition, entry.remove()));
        }
        must_send
    }

    pub(in crate::api) fn check_invariants(&self) {
        let mut partitions = 0;
        let mut idle = 0;
        for (&id, session) in &self.sessions {
            assert!(
                self.by_last_use.contains(&(session.last_used_ms, id)),
                "{id} cannot be evicted"
            );
            assert_eq!(session.positions.len(), session.partitions.len() + session.idle.len());
            for (key, position) in session.positions.iter() {
                let entry = session
                    .partitions
                    .get(position)
                    .or_else(|| Some(&session.idle.get(position)?.1));
                assert!(entry.is_some_and(|it| it.0 == *key), "{key:?} is not at its position");
            }
            for (position, (partition, _)) in &session.idle {
                assert_eq!(
                    self.idle.get(&(*partition, id)),
                    Some(position),
                    "a partition stays idle"
                );
            }
            partitions += session.positions.len();
            idle += session.idle.len();
        }
        assert_eq!(self.by_last_use.len(), self.sessions.len(), "sessions indexed by last use");
        assert_eq!(self.partitions, partitions, "partitions in fetch sessions");
        assert_eq!(self.idle.len(), idle, "idle partitions in fetch sessions");
    }
}

impl FetchSession {
    fn wake(&mut self, id: i32, position: u64, idle: &mut IdlePositions) {
        if let Some((partition, entry)) = self.idle.remove(&position) {
            idle.remove(&(partition, id));
            self.partitions.insert(position, entry);
        }
    }

    fn wake_key(&mut self, id: i32, key: &FetchPartitionKey, idle: &mut IdlePositions) {
        if !self.idle.is_empty()
            && let Some(&position) = self.positions.get(key)
        {
            self.wake(id, position, idle);
        }
    }

    fn wake_all(&mut self, id: i32, idle: &mut IdlePositions) {
        while let Some((&position, _)) = self.idle.first_key_value() {
            self.wake(id, position, idle);
        }
    }

    fn put(&mut self, key: FetchPartitionKey, cached: CachedPartition) {
        if let Some(position) = self.positions.get(&key)
            && let Some((_, old)) = self.partitions.get_mut(position)
        {
            let CachedPartition { high_watermark, log_start, .. } = *old;
            let known_name = old.known_name.take();
            *old = CachedPartition { high_watermark, log_start, known_name, ..cached };
            return;
        }
        self.positions.insert(key.clone(), self.next_position);
        self.partitions.insert(self.next_position, (key, cached));
        self.next_position += 1;
    }
}

impl CachedPartition {
    /// Updates the cached offsets and returns whether the response must be sent
    /// (`CachedPartition.maybeUpdateResponseData`).
    fn update_from_response(&mut self, response: &PartitionResponseSummary<'_>) -> bool {
        let moved =
            self.high_watermark != response.high_watermark || self.log_start != response.log_start;
        // Reset after an error, so that the partition is included again once it recovers.
        self.high_watermark = if response.failed { -1 } else { response.high_watermark };
        self.log_start = response.log_start;
        if self.known_name.is_none() {
            self.known_name = response.name.cloned();
        }
        moved || response.has_records || response.failed || response.redirects
    }
}

const fn next_epoch(epoch: i32) -> i32 {
    match epoch {
        i32::MAX => 1,
        _ => epoch + 1,
    }
}

#[cfg(test)]
mod tests {
    use core::iter::empty;

    use super::*;

    fn key(index: i32) -> FetchPartitionKey {
        (TopicName::from("t"), TopicId::default(), index)
    }

    fn summary(high_watermark: Offset) -> PartitionResponseSummary<'static> {
        PartitionResponseSummary {
            has_records: false,
            failed: false,
            redirects: false,
            name: None,
            high_watermark,
            log_start: 0,
            idle_as: None,
        }
    }

    const EVICTION_MS: u64 = 120_000;

    fn create_session(
        sessions: &mut FetchSessionCache,
        now_ms: u64,
        slots: usize,
        partitions: i32,
    ) -> i32 {
        let limits = FetchSessionLimits { slots, eviction_ms: EVICTION_MS };
        let all = (0..partitions)
            .map(|index| (key(index), CachedPartition::new(0, -1, -1, 100), summary(5)));
        sessions.create(now_ms, limits, false, all)
    }

    #[test]
    fn incremental_response_includes_only_changed_partitions() {
        let mut sessions = FetchSessionCache::new(7);
        let id = create_session(&mut sessions, 0, 10, 2);
        assert!(id > 0);
        let table = [
            (summary(5), false),
            (summary(6), true),
            (summary(6), false),
            (PartitionResponseSummary { log_start: 3, ..summary(6) }, true),
            (PartitionResponseSummary { log_start: 3, has_records: true, ..summary(6) }, true),
            (PartitionResponseSummary { failed: true, ..summary(-1) }, true),
            (PartitionResponseSummary { failed: true, ..summary(-1) }, true),
            (PartitionResponseSummary { log_start: 0, ..summary(6) }, true),
            (PartitionResponseSummary { redirects: true, ..summary(6) }, true),
            (summary(6), false),
        ];
        for (at, (response, must_send)) in table.into_iter().enumerate() {
            assert_eq!(sessions.record_response(id, &key(0), &response), must_send, "step {at}");
        }
        assert!(
            sessions.record_response(id, &key(9), &summary(1)),
            "an uncached partition is always included"
        );
    }

    #[test]
    fn oversized_topic_names_are_not_cached() {
        let mut sessions = FetchSessionCache::new(7);
        let key = |bytes| (TopicName::from(&*"x".repeat(bytes)), TopicId::default(), 0);
        let limits = FetchSessionLimits { slots: 10, eviction_ms: EVICTION_MS };
        let cached = || CachedPartition::new(0, -1, -1, 100);
        let mut make = |bytes| {
            let all = core::iter::once((key(bytes), cached(), summary(5)));
            sessions.create(0, limits, false, all)
        };
        assert_eq!(make(256), 0);
        let id = make(255);
        assert!(id > 0);
        let changed = [(key(9), cached()), (key(30_000), cached())].into_iter();
        let updated = sessions.update(1, id, 1, false, changed, empty());
        assert_eq!(
            updated,
            Err(ErrorCode::FetchSessionIdNotFound),
            "the client must fall back to a full fetch"
        );
        assert_eq!(sessions.partitions, 0);
    }

    #[test]
    fn partition_that_returned_records_moves_to_end_of_read_order() {
        let mut sessions = FetchSessionCache::new(7);
        let id = create_session(&mut sessions, 0, 10, 3);
        sessions.record_response(
            id,
            &key(0),
            &PartitionResponseSummary { has_records: true, ..summary(5) },
        );
        let order: alloc::vec::Vec<i32> =
            sessions.partitions(id).map(|((_, _, index), _)| *index).collect();
        assert_eq!(order, [1, 2, 0]);
    }

    #[test]
    fn incremental_request_is_validated_and_bumps_the_epoch() {
        let mut sessions = FetchSessionCache::new(7);
        let id = create_session(&mut sessions, 0, 10, 1);
        let mut step = |id, epoch, by_id| sessions.update(1, id, epoch, by_id, empty(), empty());
        assert_eq!(step(id, 1, false), Ok(Some(2)));
        assert_eq!(step(id, 1, false), Err(ErrorCode::InvalidFetchSessionEpoch));
        assert_eq!(step(id, 2, true), Err(ErrorCode::FetchSessionTopicIdError));
        assert_eq!(step(id + 1, 2, false), Err(ErrorCode::FetchSessionIdNotFound));
        assert_eq!(step(id, 2, false), Ok(Some(3)));
    }

    /// Returns a session of three partitions, of which the second is idle.
    fn with_idle_partition() -> (FetchSessionCache, i32, PartitionId) {
        let mut sessions = FetchSessionCache::new(7);
        let id = create_session(&mut sessions, 0, 10, 3);
        let partition = PartitionId { topic_id: TopicId(1), partition: 1 };
        sessions.begin_request(id, RequestId(1), circumstances(0));
        let response = PartitionResponseSummary { idle_as: Some(partition), ..summary(5) };
        sessions.record_response(id, &key(1), &response);
        (sessions, id, partition)
    }

    fn circumstances(metadata_end: Offset) -> Option<FetchCircumstances> {
        Some(FetchCircumstances { conn: ConnId(1), metadata_end })
    }

    fn read_order(sessions: &FetchSessionCache, id: i32) -> alloc::vec::Vec<i32> {
        sessions.partitions(id).map(|((.., index), _)| *index).collect()
    }

    #[test]
    fn idle_partition_is_skipped_until_it_changes() {
        let (mut sessions, id, partition) = with_idle_partition();
        assert!(sessions.begin_request(id, RequestId(2), circumstances(0)));
        assert_eq!(read_order(&sessions, id), [0, 2]);
        assert_eq!(sessions.wake_next(partition).unwrap().0, Some(RequestId(2)));
        assert_eq!(sessions.wake_next(partition), None);
        assert_eq!(read_order(&sessions, id), [0, 1, 2]);
    }

    #[test]
    fn idle_partition_is_read_after_a_metadata_change() {
        let (mut sessions, id, _) = with_idle_partition();
        assert!(!sessions.begin_request(id, RequestId(2), circumstances(1)));
        assert_eq!(read_order(&sessions, id), [0, 1, 2]);
    }

    #[test]
    fn idle_partition_is_read_after_the_client_seeks() {
        let (mut sessions, id, _) = with_idle_partition();
        let seek = core::iter::once((key(1), CachedPartition::new(2, -1, -1, 100)));
        sessions.update(1, id, 1, false, seek, empty()).unwrap();
        assert_eq!(read_order(&sessions, id), [0, 1, 2]);
    }

    #[test]
    fn removed_session_leaves_no_idle_partitions() {
        let (mut sessions, id, _) = with_idle_partition();
        sessions.remove(id);
        assert_eq!((sessions.has_idle(), sessions.partitions), (false, 0));
    }

    #[test]
    fn session_is_closed_when_all_partitions_are_forgotten() {
        let mut sessions = FetchSessionCache::new(7);
        let id = create_session(&mut sessions, 0, 10, 1);
        let ended = sessions.update(1, id, 1, false, empty(), core::iter::once(key(0)));
        assert_eq!(ended, Ok(None));
        let ids = sessions.ids.clone();
        assert_eq!(sessions, FetchSessionCache { ids, ..FetchSessionCache::new(7) });
    }

    #[test]
    fn eviction_prefers_stale_then_old_smaller_sessions() {
        let mut sessions = FetchSessionCache::new(7);
        let first = create_session(&mut sessions, 0, 2, 3);
        let second = create_session(&mut sessions, 10, 2, 1);
        assert_eq!(
            create_session(&mut sessions, 20, 2, 9),
            0,
            "both sessions are too recent to evict"
        );
        assert_eq!(sessions.update(100_000, second, 1, false, empty(), empty()), Ok(Some(2)));
        let third = create_session(&mut sessions, 120_001, 2, 1);
        assert!(third > 0 && !sessions.is_at_epoch(first, 1), "the first session is stale");
        assert_eq!(create_session(&mut sessions, 130_000, 2, 1), 0, "no old session is smaller");
        let fourth = create_session(&mut sessions, 130_020, 2, 2);
        assert!(
            fourth > 0 && !sessions.is_at_epoch(second, 2),
            "the second session is old and smaller"
        );
        assert_eq!(create_session(&mut sessions, 0, 0, 1), 0, "no slots");
    }
}
