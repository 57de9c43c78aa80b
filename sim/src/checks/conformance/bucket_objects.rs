//! The kinds of objects in a bucket, and a fault that corrupts the responses for them.

use bytes::Bytes;
use verdict_collections::ChunkSet;
use verdict_core::cluster::{BucketOp, BucketOutcome};
use verdict_core::in_memory::InMemoryBucket;

use crate::env::cluster::corrupt_responses::corrupted;

/// A kind of object in bucket format 4.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ObjectKind {
    Journal,
    Seal,
    Checkpoint,
    Layer,
    Handover,
    LogStates,
    Segment,
    SharedSegments,
    Metadata,
    MetadataCopy,
    MetadataSnapshot,
}

impl ObjectKind {
    pub(super) const ALL: [Self; 11] = [
        Self::Journal,
        Self::Seal,
        Self::Checkpoint,
        Self::Layer,
        Self::Handover,
        Self::LogStates,
        Self::Segment,
        Self::SharedSegments,
        Self::Metadata,
        Self::MetadataCopy,
        Self::MetadataSnapshot,
    ];

    /// Returns the kind of an intact object, unless it is a probe or in the quarantine.
    pub(super) fn of(key: &str, object: &Bytes) -> Option<Self> {
        let envelope_kind = object.strip_prefix(b"VDB\x01").and_then(<[u8]>::first);
        Some(match (key.split('/').next()?, envelope_kind) {
            ("lives", _) if key.contains("/checkpoint/") => Self::Checkpoint,
            ("lives", Some(2)) => Self::Seal,
            ("lives", _) => Self::Journal,
            ("segments", Some(7)) => Self::LogStates,
            ("segments", Some(33)) => Self::Layer,
            ("segments", Some(34)) => Self::Handover,
            ("segments", _) if key.starts_with("segments/shared/") => Self::SharedSegments,
            ("segments", _) => Self::Segment,
            ("metadata", _) if key.ends_with(".copy") => Self::MetadataCopy,
            ("metadata", _) => Self::Metadata,
            ("snapshots", _) => Self::MetadataSnapshot,
            _ => return None,
        })
    }

    /// Returns the keys of the objects of this kind.
    pub(super) fn keys_in(self, bucket: &InMemoryBucket) -> Vec<&String> {
        let objects = bucket.objects.iter();
        let matching = objects.filter(|(key, object)| Self::of(key, object) == Some(self));
        matching.map(|(key, _)| key).collect()
    }

    /// Returns whether the object holds flushed records, which its broker does not keep in memory.
    pub(super) const fn has_segments(self) -> bool {
        matches!(self, Self::Segment | Self::SharedSegments)
    }

    /// Returns whether a broker needs no repair to do without the object.
    pub(super) const fn is_redundant(self) -> bool {
        matches!(
            self,
            Self::Handover | Self::Metadata | Self::MetadataCopy | Self::MetadataSnapshot
        )
    }
}

/// Corrupts the first response for each object. The stored objects stay intact.
#[derive(Clone, Debug)]
pub(super) struct ResponseFault {
    /// The affected kind; `None` for all kinds.
    kind: Option<ObjectKind>,
    /// Selects the corrupt bits.
    draw: u32,
    corrupted_keys: ChunkSet<String>,
}

impl ResponseFault {
    pub(super) fn new(kind: Option<ObjectKind>, draw: u32) -> Self {
        Self { kind, draw, corrupted_keys: ChunkSet::new() }
    }

    pub(super) fn perform(&mut self, bucket: &mut InMemoryBucket, op: BucketOp) -> BucketOutcome {
        let key = op.key().to_owned();
        let outcome = bucket.perform(op);
        let BucketOutcome::Bytes(data) = &outcome else { return outcome };
        let kind = ObjectKind::of(&key, &bucket.objects[&key]);
        let is_affected = self.kind.is_none() || self.kind == kind;
        if is_affected && self.corrupted_keys.insert(key) {
            return BucketOutcome::Bytes(corrupted(data, self.draw));
        }
        outcome
    }
}
