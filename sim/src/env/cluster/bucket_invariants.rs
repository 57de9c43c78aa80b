//! Invariants on the objects in a bucket, checked whether or not a client would notice a violation.
//!
//! A broker that violates them loses records only if a zombie broker, garbage collection and a
//! takeover coincide. The violation itself happens much earlier, and causes a panic here.

use std::collections::BTreeSet;

use verdict_core::cluster::migration::{BucketDownload, BucketDownloadError};
use verdict_core::cluster::{BucketOp, MetadataObserver};
use verdict_core::in_memory::InMemoryBucket;

/// The state of a bucket as derived from its metadata.
#[derive(Clone, Debug, Default)]
pub(super) struct BucketInvariants {
    pub(super) observer: MetadataObserver,
    /// The key of the seal that fences each ended incarnation.
    seals: BTreeSet<String>,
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
        while bucket.objects.get(&observer.next_key()).is_some_and(|object| observer.take(object)) {
        }
        let ended = std::iter::from_fn(|| observer.next_ended(|op| bucket.peek(&op)));
        let seals = ended.filter_map(|(_, seal)| seal).collect();
        Self { observer, seals }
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
        if key.starts_with("segments/") && bucket.objects.contains_key(key) {
            let needed = self.observer.pieces(|op| bucket.peek(&op));
            assert!(
                !needed.contains(key),
                "remote segment {key} was deleted, but the next leader needs it"
            );
        }
    }
}

/// Asserts that the bucket holds exactly the remote segments that the logs refer to. Called after a
/// single broker has collected the garbage and shut down.
pub(crate) fn assert_no_garbage(bucket: &InMemoryBucket) {
    let mut perform = |op: BucketOp| Ok::<_, BucketDownloadError>(bucket.peek(&op));
    let download = BucketDownload::read(&mut perform)
        .expect("the bucket is readable after all brokers have shut down");
    for log in download.logs {
        let referenced: BTreeSet<&str> = log.pieces.iter().map(|(read, _)| read.key()).collect();
        let prefix = format!("segments/{:032x}/{}", log.id.topic_id.0, log.id.partition);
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
