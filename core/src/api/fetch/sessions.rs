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

use alloc::collections::{BTreeMap, BTreeSet};

use crate::error::ErrorCode;
use crate::id_generator::IdGenerator;
use crate::mark;
use crate::metadata::NAME_BYTES_MAX;
use crate::types::{Offset, TopicId, TopicName};

/// The first Fetch version that identifies topics by id.
pub(super) const TOPIC_ID_VERSION: i16 = 13;
/// The epoch of a request that creates a new session.
pub(super) const INITIAL_EPOCH: i32 = 0;
/// The epoch of a request that uses no session, and closes the existing one.
pub(super) const FINAL_EPOCH: i32 = -1;
/// The maximum number of cached partitions across all sessions. Kafka limits only the number of
/// sessions.
const PARTITIONS_MAX: usize = 1 << 20;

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
    /// Whether the topic id was known in an earlier response.
    pub(super) was_known: bool,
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
            was_known: false,
            high_watermark: -1,
            log_start: -1,
        }
    }
}

/// The fields of a partition response that decide whether an incremental response includes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PartitionResponseSummary {
    pub(super) has_records: bool,
    pub(super) failed: bool,
    /// Whether the response has a diverging epoch or a preferred read replica.
    pub(super) redirects: bool,
    pub(super) is_known: bool,
    pub(super) high_watermark: Offset,
    pub(super) log_start: Offset,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct FetchSession {
    epoch: i32,
    by_id: bool,
    last_used_ms: u64,
    created_ms: u64,
    next_position: u64,
    /// The cached partitions, in read order.
    partitions: BTreeMap<u64, (FetchPartitionKey, CachedPartition)>,
    positions: BTreeMap<FetchPartitionKey, u64>,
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
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct FetchSessionCache {
    sessions: BTreeMap<i32, FetchSession>,
    /// The sessions ordered by last use. The first is the next eviction candidate.
    by_last_use: BTreeSet<(u64, i32)>,
    partitions: usize,
    ids: IdGenerator,
}

impl FetchSessionCache {
    /// Creates an empty cache. Session ids are derived from `entropy`.
    pub(crate) const fn new(entropy: u128) -> Self {
        Self {
            sessions: BTreeMap::new(),
            by_last_use: BTreeSet::new(),
            partitions: 0,
            // Use a different sequence from topic ids, which are derived from the same entropy.
            ids: IdGenerator::new(entropy ^ 0x6665_7463_6820_7365_7373),
        }
    }

    /// Removes the session with this id, if it exists.
    pub(super) fn remove(&mut self, id: i32) {
        if let Some(session) = self.sessions.remove(&id) {
            self.by_last_use.remove(&(session.last_used_ms, id));
            self.partitions -= session.partitions.len();
        }
    }

    /// Creates a session from a full fetch and its response. Returns the session id, or 0 if the
    /// session cannot be cached.
    pub(super) fn create(
        &mut self,
        now_ms: u64,
        limits: FetchSessionLimits,
        by_id: bool,
        partitions: impl Iterator<Item = (FetchPartitionKey, CachedPartition, PartitionResponseSummary)>,
    ) -> i32 {
        let mut session = FetchSession {
            epoch: 1,
            by_id,
            last_used_ms: now_ms,
            created_ms: now_ms,
            next_position: 0,
            partitions: BTreeMap::new(),
            positions: BTreeMap::new(),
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
        if slots == 0 || size > PARTITIONS_MAX {
            return false;
        }
        while self.sessions.len() >= slots || self.partitions + size > PARTITIONS_MAX {
            let Some(&(used_ms, oldest)) = self.by_last_use.first() else { return false };
            let unused = now_ms.saturating_sub(used_ms) > eviction_ms;
            let smaller = || {
                let old = self
                    .sessions
                    .iter()
                    .filter(|(_, session)| now_ms.saturating_sub(session.created_ms) > eviction_ms);
                let least = old.min_by_key(|(id, session)| (session.partitions.len(), **id));
                least.filter(|(_, session)| session.partitions.len() < size).map(|(id, _)| *id)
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
        let capacity = PARTITIONS_MAX - self.partitions;
        let session = self.sessions.get_mut(&id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.epoch != epoch {
            mark!(FetchSessionEpochRefused);
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.by_id != by_id {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        let before = session.partitions.len();
        let mut fits = true;
        for (key, cached) in changed {
            fits &= is_cacheable(&key);
            if fits {
                session.put(key, cached);
            }
        }
        for key in forgotten {
            if let Some(position) = session.positions.remove(&key) {
                session.partitions.remove(&position);
            }
        }
        let after = session.partitions.len();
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

    /// Returns the partitions of a session in read order.
    pub(super) fn partitions(
        &self,
        id: i32,
    ) -> impl Iterator<Item = &(FetchPartitionKey, CachedPartition)> {
        self.sessions.get(&id).into_iter().flat_map(|session| session.partitions.values())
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
        response: &PartitionResponseSummary,
    ) -> bool {
        let Some(session) = self.sessions.get_mut(&id) else { return true };
        let Some(position) = session.positions.get(key).copied() else { return true };
        let Some((_, cached)) = session.partitions.get_mut(&position) else { return true };
        let must_send = cached.update_from_response(response);
        if response.has_records
            && let Some(entry) = session.partitions.remove(&position)
        {
            session.partitions.insert(session.next_position, entry);
            session.positions.insert(key.clone(), session.next_position);
            session.next_position += 1;
        }
        must_send
    }
}

impl FetchSession {
    fn put(&mut self, key: FetchPartitionKey, cached: CachedPartition) {
        if let Some(position) = self.positions.get(&key)
            && let Some((_, old)) = self.partitions.get_mut(position)
        {
            let CachedPartition { high_watermark, log_start, was_known, .. } = *old;
            *old = CachedPartition { high_watermark, log_start, was_known, ..cached };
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
    fn update_from_response(&mut self, response: &PartitionResponseSummary) -> bool {
        let moved =
            self.high_watermark != response.high_watermark || self.log_start != response.log_start;
        // Reset after an error, so that the partition is included again once it recovers.
        self.high_watermark = if response.failed { -1 } else { response.high_watermark };
        self.log_start = response.log_start;
        self.was_known |= response.is_known;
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

    fn summary(high_watermark: Offset) -> PartitionResponseSummary {
        PartitionResponseSummary {
            has_records: false,
            failed: false,
            redirects: false,
            is_known: true,
            high_watermark,
            log_start: 0,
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
