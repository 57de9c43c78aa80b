//! Damages one stored object.

use std::fmt;

use bytes::Bytes;
use verdict_collections::ChunkSet;
use verdict_core::in_memory::InMemoryBucket;

use super::copies::{BatchId, batches_in, end_of_run, inherited_batches_in};
use super::workload::pick;
use crate::checks::conformance::bucket_objects::ObjectKind;
use crate::env::Env;

const SECTOR_BYTES: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Deleted,
    BitFlipped,
    SectorZeroed,
    Truncated,
    /// The object has the content of another one.
    Misdirected,
}

/// An object that was damaged, with its original content.
#[derive(Clone, Debug)]
pub(super) struct DamagedObject {
    pub(super) key: String,
    pub(super) kind: ObjectKind,
    pub(super) original: Bytes,
    change: Change,
    position: usize,
    /// Whether it has the content of a layer of another incarnation.
    has_foreign_layer: bool,
}

impl fmt::Display for DamagedObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { key, kind, original, change, position, .. } = self;
        write!(f, "{kind:?} {key}, {change:?} at byte {position} of {}", original.len())
    }
}

impl DamagedObject {
    /// Damages an object of one of these kinds. The kind is chosen first, because most objects are
    /// journal objects.
    pub(super) fn inject(env: &mut Env, bucket: &mut InMemoryBucket, kinds: &[ObjectKind]) -> Self {
        let mut kinds = kinds.to_vec();
        kinds.retain(|kind| !kind.keys_in(bucket).is_empty());
        let kind = kinds[pick(env, kinds.len())];
        let keys = kind.keys_in(bucket);
        let key = keys[pick(env, keys.len())].clone();
        let original = bucket.objects[&key].clone();
        let position = pick(env, original.len());
        let mut changes =
            vec![Change::Deleted, Change::BitFlipped, Change::SectorZeroed, Change::Truncated];
        let others = Self::misdirected_sources(bucket, kind);
        if !others.is_empty() {
            changes.push(Change::Misdirected);
        }
        let change = changes[pick(env, changes.len())];
        let mut bytes = original.to_vec();
        let mut has_foreign_layer = false;
        match change {
            Change::Deleted => {}
            Change::BitFlipped => bytes[position] ^= 1 << pick(env, 8),
            Change::SectorZeroed => {
                let start = position / SECTOR_BYTES * SECTOR_BYTES;
                bytes[start..original.len().min(start + SECTOR_BYTES)].fill(0);
            }
            Change::Truncated => bytes.truncate(position),
            Change::Misdirected => {
                let source = others[pick(env, others.len())];
                let [own, other] =
                    [&key, source].map(|it| it.rsplit_once('/').map(|(owner, _)| owner));
                has_foreign_layer = kind == ObjectKind::Layer && own != other;
                bytes = bucket.objects[source].to_vec();
            }
        }
        if change == Change::Deleted {
            bucket.objects.remove(&key);
        } else {
            bucket.objects.insert(key.clone(), bytes.into());
        }
        Self { key, kind, original, change, position, has_foreign_layer }
    }

    /// Returns the objects that may overwrite one of this kind. That is detected only if an object
    /// records its own number.
    fn misdirected_sources(bucket: &InMemoryBucket, kind: ObjectKind) -> Vec<&String> {
        match kind {
            ObjectKind::Journal | ObjectKind::Seal => {
                [ObjectKind::Journal.keys_in(bucket), ObjectKind::Seal.keys_in(bucket)].concat()
            }
            ObjectKind::Layer | ObjectKind::Metadata | ObjectKind::MetadataCopy => {
                kind.keys_in(bucket)
            }
            _ => Vec::new(),
        }
    }

    pub(super) fn put_back(&self, bucket: &mut InMemoryBucket) {
        bucket.objects.insert(self.key.clone(), self.original.clone());
    }

    /// Returns the batches that have an intact copy in the bucket.
    pub(super) fn copies_in(&self, bucket: &InMemoryBucket) -> ChunkSet<BatchId> {
        // A layer can have batches that were never committed. Once its incarnation is collected, nothing
        // shows which of its own batches those are, and a later leader may have reused their offsets.
        if self.has_foreign_layer {
            let others = bucket.objects.iter().filter(|(key, _)| **key != self.key);
            let mut copies = batches_in(others.map(|(_, object)| &object[..]));
            copies.extend(
                bucket.objects.get(&self.key).into_iter().flat_map(|it| inherited_batches_in(it)),
            );
            return copies;
        }
        // Outside a segment, the bytes before a batch name its partition, and the sector may have held them.
        let hides_partitions = self.change == Change::SectorZeroed && !self.kind.has_segments();
        batches_in(bucket.objects.iter().flat_map(|(key, object)| {
            if *key == self.key && hides_partitions {
                let start = self.position / SECTOR_BYTES * SECTOR_BYTES;
                [&object[..start], &object[end_of_run(&self.original, start + SECTOR_BYTES)..]]
            } else {
                [&object[..], &[]]
            }
        }))
    }
}
