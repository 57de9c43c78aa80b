//! The batch that each producer should send next after a rejection, for the rules of
//! [`first_batches`](super::first_batches) and [`sequence_gaps`](super::sequence_gaps).
//!
//! Any user can name any producer id in a batch that is rejected, so each user has entries of its own.

use verdict_collections::{ChunkMap, ChunkSet};

use crate::access::Principal;
use crate::batch::BatchHeader;
use crate::config::topic_name::NAME_BYTES_MAX;
use crate::error::{ErrorCode, is_retriable};
use crate::partition::is_sequence_after;
use crate::time::Timestamp;
use crate::types::{PartitionId, ProducerEpoch, ProducerId, TopicId, TopicName};

/// The time for which a batch is deferred, and for which a rejected batch's retry is awaited.
const DEFERRAL_MS: u64 = 3_000;
/// The maximum number of remembered batches of all users.
const ENTRIES_MAX: usize = 20_000;
/// The longest that clients retry a batch by default (librdkafka's `message.timeout.ms`).
const DELIVERY_TIMEOUT_MS: u64 = 300_000;

/// A topic as a request identifies it. A batch can be rejected because its topic is not known yet.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum TopicKey {
    Id(TopicId),
    Name(TopicName),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ProducerKey {
    producer_id: ProducerId,
    partition: i32,
    topic: TopicKey,
}

/// A producer's batch for one partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct ProducedBatch<'a> {
    pub(super) header: &'a BatchHeader,
    /// Empty if the request has an unknown topic id.
    pub(super) name: &'a TopicName,
    /// Zero if the request has an unknown topic name.
    pub(super) id: PartitionId,
}

impl ProducedBatch<'_> {
    /// Returns the keys that its producer may have, the preferred one first.
    fn keys(self) -> impl Iterator<Item = ProducerKey> {
        let is_valid = (1..=NAME_BYTES_MAX).contains(&self.name.as_str().len());
        let id = (self.id.topic_id != TopicId(0)).then_some(TopicKey::Id(self.id.topic_id));
        let name = is_valid.then(|| TopicKey::Name(self.name.clone()));
        let producer_id = self.header.producer_id;
        let partition = self.id.partition;
        id.into_iter().chain(name).map(move |topic| ProducerKey { producer_id, partition, topic })
    }
}

/// The batch that a producer should send next.
#[derive(Clone, Copy, Debug)]
struct ExpectedBatch {
    producer_epoch: ProducerEpoch,
    sequence: i32,
    /// The sequence of the last batch that the producer must retry. It can be this one.
    last_retried: i32,
    /// Whether this batch itself was rejected. Otherwise its predecessor was, permanently.
    is_retried: bool,
    /// The time from which it is accepted, or `None` if it is accepted like any first batch.
    accepted_from: Option<Timestamp>,
    rejected_at: Timestamp,
    /// Whether only this rule has rejected it, so that its response waits until it is accepted.
    is_deferred: bool,
}

impl ExpectedBatch {
    fn is_retried_before(&self, header: &BatchHeader) -> bool {
        self.is_retried && is_sequence_after(header.base_sequence, self.sequence)
    }

    /// Returns whether `header` must wait, because the producer is still retrying this batch.
    fn precedes(&self, header: &BatchHeader, now: Timestamp) -> bool {
        // The client learns of a deferral only when it ends.
        let deferred_until = self.accepted_from.filter(|_| self.is_deferred).unwrap_or_default();
        self.is_retried_before(header)
            && now < self.rejected_at.max(deferred_until).after_ms(DEFERRAL_MS)
    }
}

fn sequence_after(header: &BatchHeader) -> i32 {
    header.last_sequence().wrapping_add(1) & i32::MAX
}

const fn later_of(sequence: i32, other: i32) -> i32 {
    if is_sequence_after(sequence, other) { sequence } else { other }
}

/// Returns the last sequence that a producer must retry, once `header` is rejected too.
fn last_retried(expected: Option<ExpectedBatch>, header: &BatchHeader) -> i32 {
    let retried = expected.filter(|it| it.is_retried);
    retried.map_or(header.base_sequence, |it| later_of(it.last_retried, header.base_sequence))
}

/// The decision on a batch whose producer the log does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    /// Nothing is known about earlier batches, so the log's own rule applies.
    Unrestricted,
    /// The producer has no earlier batch left.
    First,
    /// The producer is retrying an earlier batch.
    AwaitsRetry,
    Deferred,
}

/// The batches that this broker expects after a rejection.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExpectedBatchesByUser {
    users: ChunkMap<Principal, ExpectedBatches>,
    count: usize,
}

impl ExpectedBatchesByUser {
    pub(super) const fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub(super) fn of(&self, user: &Principal) -> Option<&ExpectedBatches> {
        self.users.get(user)
    }

    /// Changes the entries of a user. If there are too many, the user with the most loses one.
    pub(super) fn update<T>(
        &mut self,
        now: Timestamp,
        user: &Principal,
        change: impl FnOnce(&mut ExpectedBatches) -> T,
    ) -> T {
        let expected = self.users.entry(user.clone()).or_default();
        self.count -= expected.entries.len();
        let result = change(expected);
        self.count += expected.entries.len();
        if expected.entries.is_empty() && expected.incomplete_until <= now {
            self.users.remove(user);
        }
        while self.count > ENTRIES_MAX {
            let largest = self.users.values_mut().max_by_key(|it| it.entries.len());
            largest.expect("a user has the entries").evict_oldest();
            self.count -= 1;
        }
        result
    }
}

/// The batches that this broker expects from one user.
#[derive(Clone, Debug, Default)]
pub(super) struct ExpectedBatches {
    entries: ChunkMap<ProducerKey, ExpectedBatch>,
    by_age: ChunkSet<(Timestamp, ProducerKey)>,
    /// The time until which a client may retry a batch whose entry was evicted.
    incomplete_until: Timestamp,
}

impl ExpectedBatches {
    fn get(&self, batch: ProducedBatch<'_>) -> Option<ExpectedBatch> {
        batch.keys().find_map(|key| self.entries.get(&key).copied())
    }

    fn in_epoch_of(&self, batch: ProducedBatch<'_>) -> Option<ExpectedBatch> {
        self.get(batch).filter(|it| it.producer_epoch == batch.header.producer_epoch)
    }

    /// Returns whether an earlier batch of the producer was rejected with a retriable error. There is no time
    /// limit, because a pipelined request can wait for the delayed response to its predecessor.
    pub(super) fn has_retry_before(&self, batch: ProducedBatch<'_>) -> bool {
        self.in_epoch_of(batch).is_some_and(|it| it.is_retried_before(batch.header))
    }

    /// Returns whether the producer will not fill the gap before this batch, because it has skipped that gap
    /// before or an earlier batch was rejected permanently.
    pub(super) fn has_lasting_gap_before(&self, batch: ProducedBatch<'_>) -> bool {
        self.in_epoch_of(batch)
            .is_some_and(|it| !it.is_retried || it.sequence == batch.header.base_sequence)
    }

    /// Stops awaiting a batch whose retry was out of order, so that the later ones need not wait for it.
    pub(super) fn on_out_of_order(&mut self, batch: ProducedBatch<'_>) {
        let header = batch.header;
        if let Some(entry) =
            self.in_epoch_of(batch).filter(|it| it.sequence == header.base_sequence)
        {
            let sequence = sequence_after(header);
            self.insert(batch, ExpectedBatch { sequence, is_retried: false, ..entry });
        }
    }

    /// Forgets the rejections up to a batch that is in the log. The later ones remain, because it may be a late
    /// copy from a closed connection, which says nothing about the producer's progress.
    pub(super) fn on_appended(&mut self, batch: ProducedBatch<'_>) {
        let header = batch.header;
        match self.in_epoch_of(batch) {
            Some(entry)
                if entry.is_retried
                    && is_sequence_after(entry.last_retried, header.base_sequence) =>
            {
                let sequence = later_of(entry.sequence, sequence_after(header));
                let next =
                    ExpectedBatch { sequence, accepted_from: None, is_deferred: false, ..entry };
                self.insert(batch, next);
            }
            _ => {
                self.remove(batch);
            }
        }
    }

    /// Removes the entry of the batch's producer, unless it is of a later epoch. Returns whether the
    /// producer has no entry now.
    fn remove(&mut self, batch: ProducedBatch<'_>) -> bool {
        for key in batch.keys() {
            let Some(entry) = self.entries.get(&key).copied() else { continue };
            if entry.producer_epoch > batch.header.producer_epoch {
                return false;
            }
            self.entries.remove(&key);
            self.by_age.remove(&(entry.rejected_at, key));
        }
        true
    }

    fn insert(&mut self, batch: ProducedBatch<'_>, entry: ExpectedBatch) {
        let Some(key) = batch.keys().next() else { return };
        if !self.remove(batch) {
            return;
        }
        self.by_age.insert((entry.rejected_at, key.clone()));
        self.entries.insert(key, entry);
    }

    fn evict_oldest(&mut self) {
        let (rejected_at, oldest) = self.by_age.pop_first().expect("each entry has an age");
        self.entries.remove(&oldest);
        self.incomplete_until = rejected_at.after_ms(DELIVERY_TIMEOUT_MS);
    }

    /// Removes the oldest entry if it is as old as an expired producer.
    pub(super) fn expire_oldest(&mut self, now: Timestamp, expiration_ms: u64) {
        let age_ms = expiration_ms.max(DELIVERY_TIMEOUT_MS);
        if self.by_age.first().is_some_and(|(at, _)| now.ms_since(*at) >= age_ms)
            && let Some((_, key)) = self.by_age.pop_first()
        {
            self.entries.remove(&key);
        }
    }

    /// Decides on a batch that does not start at sequence 0. `is_suspect` is whether it may follow
    /// a batch that another leader has rejected.
    pub(super) fn admit(
        &mut self,
        now: Timestamp,
        batch: ProducedBatch<'_>,
        is_suspect: bool,
    ) -> Admission {
        let header = batch.header;
        let expected = self.in_epoch_of(batch);
        if expected.is_some_and(|it| it.precedes(header, now)) {
            return Admission::AwaitsRetry;
        }
        let same = expected.filter(|it| it.sequence == header.base_sequence);
        let is_unexpected = expected.is_some() && same.is_none();
        let accepted_from = match same.and_then(|it| it.accepted_from) {
            Some(at) if at <= now => return Admission::First,
            Some(at) => at,
            None if is_suspect || is_unexpected || now < self.incomplete_until => {
                now.after_ms(DEFERRAL_MS)
            }
            None => return Admission::Unrestricted,
        };
        let deferred = ExpectedBatch {
            producer_epoch: header.producer_epoch,
            sequence: header.base_sequence,
            last_retried: last_retried(expected, header),
            is_retried: true,
            accepted_from: Some(accepted_from),
            rejected_at: now,
            is_deferred: true,
        };
        self.insert(batch, deferred);
        Admission::Deferred
    }

    /// Returns the time from which this batch is accepted, if it was deferred.
    pub(super) fn deferred_until(&self, batch: ProducedBatch<'_>) -> Option<Timestamp> {
        let expected = self.in_epoch_of(batch)?;
        let is_same = expected.sequence == batch.header.base_sequence;
        expected.accepted_from.filter(|_| is_same && expected.is_deferred)
    }

    /// Records a rejection. `defers_next` applies to a permanent one, after which the client may
    /// still send the same records in smaller batches.
    pub(super) fn on_rejected(
        &mut self,
        now: Timestamp,
        batch: ProducedBatch<'_>,
        code: ErrorCode,
        defers_next: bool,
    ) {
        let header = batch.header;
        let expected = self.in_epoch_of(batch);
        if !header.has_producer() {
            return;
        }
        let last_retried = last_retried(expected, header);
        if let Some(earlier) = expected.filter(|it| it.precedes(header, now)) {
            if is_retriable(code) {
                self.insert(batch, ExpectedBatch { last_retried, ..earlier });
            }
            return;
        }
        let accepted_from = match expected {
            _ if header.base_sequence == 0 => Some(now),
            Some(same) if same.sequence == header.base_sequence => same.accepted_from,
            Some(_) => Some(now.after_ms(DEFERRAL_MS)),
            None => None,
        };
        let mut entry = ExpectedBatch {
            producer_epoch: header.producer_epoch,
            sequence: header.base_sequence,
            last_retried,
            is_retried: is_retriable(code),
            accepted_from,
            rejected_at: now,
            is_deferred: code == ErrorCode::NotEnoughReplicas
                && expected.is_some_and(|it| it.is_deferred && it.sequence == header.base_sequence),
        };
        if !entry.is_retried {
            entry.sequence = sequence_after(header);
            if defers_next {
                entry.accepted_from = Some(now.after_ms(DEFERRAL_MS));
            }
        }
        self.insert(batch, entry);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::BatchBuilder;

    #[test]
    fn eviction_defers_the_unknown_producers_of_only_the_user_with_the_most_entries() {
        let header = |producer_id, sequence| {
            let mut batch = BatchBuilder::new(1).producer(producer_id, 0, sequence);
            batch.push(None, Some(b"v"), &[]);
            *batch.build().header()
        };
        let name = &TopicName::from("t");
        let id = PartitionId { topic_id: TopicId(1), partition: 0 };
        let [busy, other] = ["busy", "other"].map(Principal::user);
        let mut expected = ExpectedBatchesByUser::default();
        for producer_id in 0..=ENTRIES_MAX as i64 + 1 {
            let batch = ProducedBatch { header: &header(producer_id, 0), name, id };
            let user = if producer_id == 0 { &other } else { &busy };
            expected.update(Timestamp(0), user, |it| {
                it.on_rejected(Timestamp(0), batch, ErrorCode::KafkaStorageError, false);
            });
        }
        assert_eq!(expected.count, ENTRIES_MAX);
        let mut admit = |user, producer_id| {
            let second = ProducedBatch { header: &header(producer_id, 1), name, id };
            expected.update(Timestamp(1), user, |it| it.admit(Timestamp(1), second, false))
        };
        assert_eq!(admit(&busy, 1), Admission::Deferred);
        assert_eq!(admit(&other, 0), Admission::AwaitsRetry);
        assert_eq!(admit(&other, 1), Admission::Unrestricted);
    }
}
