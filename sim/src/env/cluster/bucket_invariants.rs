//! Invariants on the objects in a bucket, checked whether or not a client would notice a violation.
//!
//! A broker that violates them loses records only if a zombie broker, garbage collection and a
//! takeover coincide. The violation itself happens much earlier, and causes a panic here.

use std::collections::BTreeSet;

use verdict_core::cluster::migration::{BucketDownload, BucketDownloadError};
use verdict_core::cluster::{BucketOp, MetadataObserver, NodeId};
use verdict_core::in_memory::InMemoryBucket;
use verdict_core::types::PartitionId;

/// The key prefix of the objects that hold data of several logs.
const SHARED: &str = "segments/shared";

/// The state of a bucket as derived from its metadata.
#[derive(Clone, Debug, Default)]
pub(super) struct BucketInvariants {
    pub(super) observer: MetadataObserver,
    /// The key of the seal that fences each ended incarnation.
    seals: BTreeSet<String>,
    /// The objects that were created after their writer had given up on the PUT or had been
    /// replaced. They may appear after the cleanup, and then stay until the next takeover.
    pub(super) late: BTreeSet<String>,
    /// The shared objects that have been deleted.
    deleted_shared: BTreeSet<String>,
}

impl BucketInvariants {
    /// Reads new metadata objects and returns whether there were any.
    pub(super) fn observe(&mut self, bucket: &InMemoryBucket) -> bool {
        let mut is_new = false;
        while let Some(object) = bucket.objects.get(&self.observer.next_key()) {
            assert!(
                self.observer.take(object),
                "failed to decode a metadata object written by a broker"
            );
            is_new = true;
        }
        while let Some((incarnation, seal)) = self.observer.next_ended(|op| bucket.peek(&op)) {
            assert!(
                seal.is_some(),
                "{incarnation:?} has ended according to the metadata, but its journal is not sealed"
            );
            self.seals.extend(seal);
        }
        is_new
    }

    /// Returns the state of a bucket whose history was not observed. Garbage collection may have
    /// left only the seal of a journal.
    pub(super) fn of_existing(bucket: &InMemoryBucket) -> Self {
        let mut observer = MetadataObserver::default();
        while bucket.objects.get(&observer.next_key()).is_some_and(|object| observer.take(object))
            || observer.skip_placeholder(|op| bucket.peek(&op))
        {}
        let ended = std::iter::from_fn(|| observer.next_ended(|op| bucket.peek(&op)));
        let seals = ended.filter_map(|(_, seal)| seal).collect();
        Self { observer, seals, ..Self::default() }
    }

    /// Notes that a broker's PUT creates an object.
    pub(super) fn on_put(&mut self, node: NodeId, key: &str, has_timed_out: bool) {
        let is_replaced = if key.starts_with(SHARED) {
            self.observer.owner_of(key).is_none()
        } else if key.starts_with("segments/") {
            // The key ends with the leader epoch and a number.
            let epoch = key.rsplit('-').nth(1).and_then(|epoch| epoch.parse().ok());
            let mut leaders = self.observer.leaders();
            !leaders.any(|(_, id, leader)| {
                leader.is_some_and(|leader| leader.node == node && Some(leader.epoch) == epoch)
                    && key.starts_with(&format!("{}/", log_prefix(id)))
            })
        } else {
            key.starts_with("lives/") && self.observer.owner_of(key).is_none()
        };
        if has_timed_out || is_replaced {
            self.late.insert(key.to_owned());
        }
    }

    /// Returns the objects that no broker needs: unreferenced remote segments, the objects of ended
    /// incarnations except for their seals, and those that a newer checkpoint has replaced.
    pub(super) fn garbage<'b>(&self, bucket: &'b InMemoryBucket) -> Vec<&'b str> {
        let needed = self.observer.pieces(|op| bucket.peek(&op));
        let segments = bucket.with_prefix("segments").filter(|(key, _)| !needed.contains(*key));
        let is_replaced =
            |key| JournalKey::parse(key).is_none_or(|journal| journal.is_replaced(bucket));
        let journals = bucket.with_prefix("lives").filter(|(key, object)| {
            (self.observer.owner_of(key).is_none() || is_replaced(key))
                && !MetadataObserver::is_seal(object)
        });
        let all = segments.chain(journals).map(|(key, _)| key.as_str());
        all.filter(|key| !self.late.contains(*key)).collect()
    }

    /// Asserts that a broker sends a checkpoint only after the objects that it covers.
    pub(super) fn assert_puttable(&self, bucket: &InMemoryBucket, key: &str) {
        let is_checkpoint = key.contains("/checkpoint/") && self.observer.owner_of(key).is_some();
        let Some(checkpoint) = JournalKey::parse(key).filter(|_| is_checkpoint) else { return };
        for number in checkpoint.newest_checkpoint(bucket).unwrap_or(0)..checkpoint.number {
            let covered = format!("{}/journal/{number:020}", checkpoint.incarnation);
            assert!(
                bucket.objects.contains_key(&covered),
                "checkpoint {key} was sent before {covered}, which it covers, was committed"
            );
        }
    }

    /// Asserts that no earlier checkpoint outlasts this one, because that would confirm a LIST that
    /// has missed all later ones.
    fn assert_oldest_base(&self, bucket: &InMemoryBucket, object: &JournalKey<'_>, key: &str) {
        let prefix = format!("{}/checkpoint", object.incarnation);
        let mut kept = bucket.with_prefix(&prefix).filter(|(other, _)| !self.late.contains(*other));
        let earlier = kept.next().map(|(other, _)| other).filter(|other| other.as_str() < key);
        assert!(earlier.is_none(), "{key} of a live broker was deleted before {earlier:?}");
    }

    /// Asserts that an object is safe to delete.
    pub(super) fn assert_deletable(&mut self, bucket: &InMemoryBucket, key: &str) {
        self.observe(bucket);
        assert!(
            !key.starts_with("metadata/"),
            "metadata object {key} was deleted, so it could be written again"
        );
        assert!(
            !self.seals.contains(key),
            "seal {key} was deleted, so the fenced incarnation could write again"
        );
        if let Some(object) = JournalKey::parse(key)
            && self.observer.owner_of(key).is_some()
        {
            assert!(
                object.is_replaced(bucket),
                "{key} of a live broker was deleted, but the bucket has no newer checkpoint"
            );
            if key.contains("/checkpoint/") {
                self.assert_oldest_base(bucket, &object, key);
            }
        }
        // A leader may reference an object in memory only, so its later checkpoints are checked too.
        let is_checkpoint = key.contains("/checkpoint/") && !self.deleted_shared.is_empty();
        if (key.starts_with("segments/") || is_checkpoint) && bucket.objects.contains_key(key) {
            let needed = self.observer.pieces(|op| bucket.peek(&op));
            let lost = needed.intersection(&self.deleted_shared).next();
            assert!(lost.is_none(), "shared object {lost:?} was deleted, but a log references it");
            self.deleted_shared.extend(key.starts_with(SHARED).then(|| key.to_owned()));
            assert!(
                !needed.contains(key),
                "remote segment {key} was deleted, but the next leader needs it"
            );
        }
    }
}

/// The key of a journal object or of a checkpoint.
struct JournalKey<'k> {
    /// The prefix of the incarnation.
    incarnation: &'k str,
    number: u64,
}

impl<'k> JournalKey<'k> {
    fn parse(key: &'k str) -> Option<Self> {
        let (incarnation, number) =
            key.rsplit_once("/journal/").or(key.rsplit_once("/checkpoint/"))?;
        Some(Self { incarnation, number: number.parse().ok()? })
    }

    fn newest_checkpoint(&self, bucket: &InMemoryBucket) -> Option<u64> {
        let prefix = format!("{}/checkpoint", self.incarnation);
        let (key, _) = bucket.with_prefix(&prefix).last()?;
        Some(JournalKey::parse(key)?.number)
    }

    fn is_replaced(&self, bucket: &InMemoryBucket) -> bool {
        self.newest_checkpoint(bucket).is_some_and(|newest| newest > self.number)
    }
}

/// Asserts that a metadata snapshot yields the same state as the objects that it covers.
pub(super) fn assert_valid_snapshot(bucket: &InMemoryBucket, op: &BucketOp) {
    if let BucketOp::Create { key, data } = op
        && key.starts_with("snapshots/")
    {
        let object = data.concat().into();
        assert!(
            MetadataObserver::snapshot_matches_history(key, &object, |op| bucket.peek(&op)),
            "a broker that starts from {key} has another state than one that reads all metadata"
        );
    }
}

fn log_prefix(id: PartitionId) -> String {
    format!("segments/{:032x}/{}", id.topic_id.0, id.partition)
}

pub(crate) fn has_unreferenced_shared_object(bucket: &InMemoryBucket) -> bool {
    let needed = BucketInvariants::of_existing(bucket).observer.pieces(|op| bucket.peek(&op));
    bucket.with_prefix(SHARED).any(|(key, _)| !needed.contains(key))
}

/// Asserts that the bucket holds exactly the remote segments that the logs refer to. Called after a
/// single broker has collected the garbage and shut down.
pub(crate) fn assert_no_garbage(bucket: &InMemoryBucket) {
    let mut perform = |op: BucketOp| Ok::<_, BucketDownloadError>(bucket.peek(&op));
    let download = BucketDownload::read(&mut perform)
        .expect("the bucket is readable after all brokers have shut down");
    let needed = BucketInvariants::of_existing(bucket).observer.pieces(|op| bucket.peek(&op));
    let referenced: Vec<_> = needed.iter().filter(|key| key.starts_with(SHARED)).collect();
    let shared: Vec<_> = bucket.with_prefix(SHARED).map(|(key, _)| key).collect();
    assert!(
        shared == referenced,
        "the logs refer to shared objects {referenced:?}, but the bucket has {shared:?}"
    );
    for log in download.logs {
        let keys = log.pieces.iter().map(|(read, _)| read.key());
        let referenced: BTreeSet<&str> = keys.filter(|key| !key.starts_with(SHARED)).collect();
        let prefix = log_prefix(log.id);
        let (snapshots, pieces): (BTreeSet<&str>, BTreeSet<&str>) = bucket
            .with_prefix(&prefix)
            .map(|(key, _)| key.as_str())
            .partition(|key| key.contains("/known-"));
        assert!(
            pieces == referenced && snapshots.len() <= 1,
            "topic {} refers to remote segments {referenced:?}, but the bucket has {pieces:?} \
                 and state snapshots {snapshots:?}",
            log.topic
        );
    }
}
