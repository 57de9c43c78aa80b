//! Layers let a checkpoint of format 4 write only what has changed.
//!
//! The [entry](super::checkpoint_format) of each log is divided into parts. A layer is a shared object
//! with some parts. A checkpoint names its layers and holds the parts that differ from them, and the
//! newest version of each part counts. Once these differences are large, they become a layer. Layers
//! are merged as in a log-structured merge tree, so their number grows only logarithmically. A layer
//! that is mostly outdated or is damaged is replaced alone, and the later ones stay.
//!
//! ```text
//! checkpoint: [number of a layer u64], oldest first; parts
//! layer:      parts
//! part:       topic id u128, partition, leader epoch, section, offset, length (zigzag varints), bytes
//! ```
//!
//! An empty part removes the part with its key. A checkpoint without layers is written as in format 3.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};
use twox_hash::XxHash3_128;
use verdict_collections::ChunkMap;

use super::checkpoint_format::{self, CheckpointEncoder, PartKey};
use super::image::BucketLogImages;
use super::shared_object;
use super::shared_registry::UNNEEDED_MS_MAX;
use super::size_policy::SizePolicy;
use crate::batch::{join, put_varlong};
use crate::cluster::batch_locations::{BatchLocations, BatchLocator};
use crate::cluster::chain::envelope::{self, BucketObjectKind, ObjectError};
use crate::cluster::keys::SharedObjectId;
use crate::cluster::{BucketOp, Incarnation, Leadership};
use crate::codec::{RecordDecodeError, RecordReader, put_compact_length};
use crate::mark;

/// The usual size of a part's header.
const HEADER_BYTES: u64 = 24;
/// Fewer layers are not merged for their size. A merge copies them, but a takeover needs a GET for each.
const MERGED_LAYERS_MIN: usize = 10;
/// Each layer has one bit of a [`LayerSet`].
const LAYERS_MAX: usize = LayerSet::BITS as usize;

/// A set of layers, by their slots.
type LayerSet = u32;

#[derive(Clone, Debug)]
struct Layer {
    id: SharedObjectId,
    /// A number below [`LAYERS_MAX`] that no other current layer has.
    slot: u8,
    bytes: u64,
    /// The wall clock time since which it holds records that are no longer in a tail.
    has_old_records_since_ms: Option<i64>,
    is_damaged: bool,
}

impl Layer {
    const fn is_in(&self, set: LayerSet) -> bool {
        set & (1 << self.slot) != 0
    }

    fn is_overdue(&self, now_ms: i64) -> bool {
        self.has_old_records_since_ms.is_some_and(|ms| now_ms.saturating_sub(ms) >= UNNEEDED_MS_MAX)
    }
}

/// A part whose bytes are in at least one layer.
#[derive(Clone, Copy, Debug)]
struct StoredPart {
    /// The hash of its newest version; `None` if the layer with that version has been replaced.
    hash: Option<[u8; 16]>,
    /// The slot of the layer with that version.
    newest: u8,
    /// The layers with a version that is not empty.
    layers: LayerSet,
}

/// A part of the checkpoint that is being written.
struct Part {
    key: PartKey,
    /// Its place in the entries. It is empty for a part that has been removed.
    range: Range<u64>,
    hash: [u8; 16],
    /// The slot of the layer that has this version.
    layer: Option<u8>,
}

impl Part {
    const fn bytes(&self) -> u64 {
        HEADER_BYTES + self.range.end - self.range.start
    }
}

/// The content of a checkpoint object, and the changes to its layers.
pub(super) struct EncodedCheckpoint {
    pub(super) kind: BucketObjectKind,
    pub(super) content: Vec<Bytes>,
    pub(super) locator: BatchLocator,
    /// The PUT of a new layer, with the locations of its batches.
    pub(super) new_layer: Option<(BucketOp, BatchLocations)>,
    /// The layers that only earlier checkpoints reference.
    pub(super) replaced: Vec<SharedObjectId>,
}

impl From<CheckpointEncoder> for EncodedCheckpoint {
    fn from(mut encoder: CheckpointEncoder) -> Self {
        let locator = core::mem::take(&mut encoder.locator);
        Self {
            kind: CheckpointEncoder::KIND,
            content: encoder.finish(),
            locator,
            new_layer: None,
            replaced: Vec::new(),
        }
    }
}

/// The layers of an incarnation's newest checkpoint. A checkpoint either completes or ends with its
/// incarnation, so they change when it begins.
#[derive(Clone, Debug, Default)]
pub(crate) struct CheckpointLayers {
    layers: Vec<Layer>,
    stored: ChunkMap<PartKey, StoredPart>,
}

impl CheckpointLayers {
    /// Returns whether a layer must be replaced, because it may hold deleted records.
    pub(crate) fn is_overdue(&self, now_ms: i64) -> bool {
        self.layers.iter().any(|layer| layer.is_overdue(now_ms))
    }

    /// Makes the next checkpoint replace an object, if it is a current layer.
    pub(crate) fn mark_damaged(&mut self, id: SharedObjectId) {
        if let Some(layer) = self.layers.iter_mut().find(|layer| layer.id == id) {
            layer.is_damaged = true;
        }
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = SharedObjectId> {
        self.layers.iter().map(|layer| layer.id)
    }

    /// Encodes the next checkpoint from the entries of all logs, which must be in order.
    pub(super) fn encode(
        &mut self,
        mut encoder: CheckpointEncoder,
        policy: &SizePolicy,
        new_id: impl FnOnce() -> SharedObjectId,
    ) -> EncodedCheckpoint {
        let cuts = core::mem::take(&mut encoder.cuts);
        let mut encoded = EncodedCheckpoint::from(encoder);
        let entries = join(&core::mem::take(&mut encoded.content));
        let mut parts = self.compare(&entries, &cuts, policy.now_ms);
        let kept = self.layers_to_keep(&parts, policy.now_ms);
        encoded.replaced = self.keep_only(kept);
        parts.retain(|part| {
            part.layer.is_none_or(|slot| kept & (1 << slot) == 0)
                && (!part.range.is_empty() || self.stored.contains_key(&part.key))
        });
        let bytes = parts.iter().map(Part::bytes).sum();
        if bytes >= policy.layer_bytes_min() {
            let id = new_id();
            let (content, locator) =
                encode_parts(BytesMut::new(), &parts, &entries, &encoded.locator);
            let put = shared_object::put_single(
                id,
                BucketObjectKind::CheckpointLayer,
                Vec::from([content]),
            );
            let locations = locator.finish(&put, envelope::HEAD_BYTES);
            encoded.new_layer = Some((put, locations));
            let slot = u8::try_from(kept.trailing_ones()).expect("a slot is below 32");
            self.layers.push(Layer {
                id,
                slot,
                bytes,
                has_old_records_since_ms: None,
                is_damaged: false,
            });
            for part in parts.drain(..) {
                let mut layers = self.stored.get(&part.key).map_or(0, |it| it.layers);
                if !part.range.is_empty() {
                    layers |= 1 << slot;
                }
                self.stored
                    .insert(part.key, StoredPart { hash: Some(part.hash), newest: slot, layers });
            }
        }
        if self.layers.is_empty() {
            return EncodedCheckpoint { content: Vec::from([entries]), ..encoded };
        }
        let mut head = BytesMut::new();
        put_compact_length(&mut head, self.layers.len());
        self.layers.iter().for_each(|layer| head.put_u64(layer.id.number));
        let (content, locator) = encode_parts(head, &parts, &entries, &encoded.locator);
        EncodedCheckpoint {
            kind: BucketObjectKind::LayeredCheckpoint,
            content: Vec::from([content]),
            locator,
            ..encoded
        }
    }

    /// Returns the current and the removed parts, each with the layer that already has it.
    fn compare(&mut self, entries: &[u8], cuts: &[(PartKey, u64)], now_ms: i64) -> Vec<Part> {
        let ends = cuts.iter().skip(1).map(|(_, start)| *start).chain([entries.len() as u64]);
        let current = cuts.iter().zip(ends).map(|(&(key, start), end)| (key, start..end));
        let removed =
            self.stored.keys().filter(|key| cuts.binary_search_by_key(key, |(it, _)| it).is_err());
        let mut parts = Vec::with_capacity(cuts.len());
        let mut with_old_records = 0;
        for (key, range) in current.chain(removed.map(|key| (*key, 0..0))) {
            let hash = XxHash3_128::oneshot(&entries[range.start as usize..range.end as usize])
                .to_le_bytes();
            let stored = self.stored.get(&key);
            if let Some(stored) = stored
                && range.is_empty()
                && key.has_records()
            {
                with_old_records |= stored.layers;
            }
            let layer = stored.filter(|it| it.hash == Some(hash)).map(|it| it.newest);
            parts.push(Part { key, range, hash, layer });
        }
        for layer in self.layers.iter_mut().filter(|it| it.is_in(with_old_records)) {
            layer.has_old_records_since_ms.get_or_insert(now_ms);
        }
        parts
    }

    /// Returns the layers that stay, which leave a slot free. Each is at least half in use. If there are
    /// many, each is also more than half as large as all later ones together.
    fn layers_to_keep(&self, parts: &[Part], now_ms: i64) -> LayerSet {
        let mut used = [0; LAYERS_MAX];
        for part in parts {
            if let Some(slot) = part.layer {
                used[usize::from(slot)] += part.bytes();
            }
        }
        let mut later: u64 = used.iter().sum();
        let has_many = self.layers.len() >= MERGED_LAYERS_MIN;
        let mut kept = 0;
        for layer in self.layers.iter().take(LAYERS_MAX - 1) {
            let used = used[usize::from(layer.slot)];
            later -= used;
            if used * 2 < layer.bytes || layer.is_overdue(now_ms) || layer.is_damaged {
                continue;
            }
            if has_many && used * 2 <= later {
                break;
            }
            kept |= 1 << layer.slot;
        }
        kept
    }

    /// Removes and returns the layers that are not in `kept`.
    fn keep_only(&mut self, kept: LayerSet) -> Vec<SharedObjectId> {
        let replaced: Vec<_> =
            self.layers.extract_if(.., |layer| !layer.is_in(kept)).map(|layer| layer.id).collect();
        if !replaced.is_empty() {
            mark!(CheckpointLayersMerged);
            self.stored.retain(|_, part| {
                if kept & (1 << part.newest) == 0 {
                    part.hash = None;
                }
                part.layers &= kept;
                part.layers != 0
            });
        }
        replaced
    }
}

fn encode_parts(
    mut out: BytesMut,
    parts: &[Part],
    entries: &[u8],
    source: &BatchLocator,
) -> (Bytes, BatchLocator) {
    let mut locator = BatchLocator::default();
    for Part { key, range, .. } in parts {
        let Leadership { partition: id, epoch } = key.leadership;
        out.put_u128(id.topic_id.0);
        for value in [
            id.partition.into(),
            epoch.into(),
            key.section.into(),
            key.offset,
            (range.end - range.start).cast_signed(),
        ] {
            put_varlong(&mut out, value);
        }
        locator.add_copied(source, range.clone(), out.len() as u64);
        out.put_slice(&entries[range.start as usize..range.end as usize]);
    }
    (out.freeze(), locator)
}

/// Returns the layers of an object, which has some only if it is a valid checkpoint.
pub(crate) fn layers_of(object: &Bytes) -> Vec<SharedObjectId> {
    match envelope::unpack(object) {
        Ok((header, content)) if header.kind == BucketObjectKind::LayeredCheckpoint => {
            LayerReader::new(header.writer, &content, |_| false).unwrap_or_default().unread
        }
        _ => Vec::new(),
    }
}

/// Decodes the list of layers with which a checkpoint begins.
pub(in crate::cluster) fn take_layers(
    owner: Incarnation,
    reader: &mut RecordReader<'_>,
) -> Result<Vec<SharedObjectId>, RecordDecodeError> {
    reader.compact_array(|it| Ok(SharedObjectId { owner, number: it.i64()?.cast_unsigned() }))
}

/// Collects the parts of some logs from a checkpoint and then from its layers, the newest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct LayerReader {
    unread: Vec<SharedObjectId>,
    parts: ChunkMap<PartKey, Vec<u8>>,
}

impl LayerReader {
    pub(crate) fn new(
        owner: Incarnation,
        checkpoint: &[u8],
        is_wanted: impl Fn(&Leadership) -> bool,
    ) -> Result<Self, RecordDecodeError> {
        let mut reader = RecordReader::new(checkpoint);
        let unread = take_layers(owner, &mut reader)?;
        let mut layers = Self { unread, parts: ChunkMap::new() };
        layers.add_parts(reader, is_wanted)?;
        Ok(layers)
    }

    pub(super) fn next_layer(&self) -> Option<SharedObjectId> {
        self.unread.last().copied()
    }

    pub(super) fn add_layer(
        &mut self,
        object: &Bytes,
        is_wanted: impl Fn(&Leadership) -> bool,
    ) -> Result<(), ObjectError> {
        let id = self.unread.pop().expect("a layer was requested");
        let content = shared_object::unpack_single(id, BucketObjectKind::CheckpointLayer, object)?;
        mark!(CheckpointLayerRead);
        Ok(self.add_parts(RecordReader::new(&content), is_wanted)?)
    }

    fn add_parts(
        &mut self,
        mut reader: RecordReader<'_>,
        is_wanted: impl Fn(&Leadership) -> bool,
    ) -> Result<(), RecordDecodeError> {
        let reader = &mut reader;
        while !reader.is_empty() {
            let (key, length) = checkpoint_format::take_part_header(reader)?;
            let bytes = reader.take(length)?;
            if is_wanted(&key.leadership) {
                self.parts.entry(key).or_insert_with(|| bytes.to_vec());
            }
        }
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<BucketLogImages, RecordDecodeError> {
        let mut entries = Vec::with_capacity(self.parts.values().map(Vec::len).sum());
        self.parts.into_values().for_each(|part| entries.extend(part));
        checkpoint_format::decode(BucketObjectKind::CheckpointV3, &entries.into())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::cluster::chain::changes::tests::batch;
    use crate::cluster::logs::remote_segment::RemoteSegmentBuilder;
    use crate::in_memory::InMemoryBucket;
    use crate::types::{PartitionId, TopicId};

    const OWNER: Incarnation = Incarnation(3);

    #[derive(Default)]
    struct Writer {
        layers: CheckpointLayers,
        bucket: InMemoryBucket,
        logs: BucketLogImages,
        number: u64,
        now_ms: i64,
    }

    fn log(partition: i32) -> Leadership {
        Leadership::new(PartitionId { topic_id: TopicId(1), partition }, 0)
    }

    fn entries(logs: &BucketLogImages) -> CheckpointEncoder {
        let mut encoder = CheckpointEncoder::default();
        logs.iter().for_each(|(log, it)| encoder.put(*log, it.log_start, &it.prefix, &it.tail));
        encoder
    }

    impl Writer {
        fn append(&mut self, partition: i32, value: &[u8]) {
            let image = self.logs.entry(log(partition)).or_default();
            image.tail.push(batch(image.end(), value));
        }

        fn add_segments(&mut self, partition: i32, count: usize) {
            for _ in 0..count {
                self.append(partition, b"x");
                let image = self.logs.get_mut(&log(partition)).unwrap();
                let mut builder =
                    RemoteSegmentBuilder::new(log(partition), 1, image.prefix.end, None);
                image.prefix.end = image.end();
                image.tail.drain(..).for_each(|it| builder.add(&it));
                image.prefix.segments.push(builder.finish().unwrap().0);
            }
        }

        /// Writes a checkpoint, checks that it yields the logs, and returns the bytes written.
        fn checkpoint(&mut self) -> u64 {
            let policy = SizePolicy {
                checkpoint_bytes: 0,
                map_bytes_max: None,
                segment_bytes_max: 0,
                producer_id_expiration_ms: 0,
                has_protections: false,
                now_ms: self.now_ms,
            };
            self.number += 1;
            let encoded = self.layers.encode(entries(&self.logs), &policy, || SharedObjectId {
                owner: OWNER,
                number: self.number,
            });
            let mut content = join(&encoded.content);
            let mut bytes = content.len() as u64;
            if let Some((put, locations)) = encoded.new_layer {
                bytes += put.known_size();
                self.bucket.perform(put.clone());
                for (log, at) in locations {
                    let expected = self.logs[&log]
                        .tail
                        .iter()
                        .find(|it| it.base_offset() == at.batch.base)
                        .unwrap();
                    assert_eq!(
                        shared_object::slice(
                            &self.bucket.objects[put.key()],
                            at.batch.position,
                            at.batch.length.into()
                        ),
                        join(&Vec::from_iter(expected.parts()))
                    );
                }
            }
            encoded
                .replaced
                .iter()
                .for_each(|id| _ = self.bucket.objects.remove(&id.key()).unwrap());
            let mut referenced = 0;
            if encoded.kind == BucketObjectKind::LayeredCheckpoint {
                let mut reader = LayerReader::new(OWNER, &content, |_| true).unwrap();
                while let Some(id) = reader.next_layer() {
                    referenced += 1;
                    reader.add_layer(&self.bucket.objects[&id.key()], |_| true).unwrap();
                }
                content = join(&entries(&reader.finish().unwrap()).finish());
            }
            assert_eq!(content, join(&entries(&self.logs).finish()));
            assert_eq!(referenced, self.bucket.objects.len());
            assert!(referenced < 12);
            bytes
        }
    }

    #[test]
    fn old_segments_of_an_active_log_are_not_written_again() {
        let [small, large] = [500, 5_000].map(|segments| {
            let mut writer = Writer::default();
            writer.add_segments(0, segments);
            writer.checkpoint();
            (0..100)
                .map(|_| {
                    writer.add_segments(0, 1);
                    writer.logs.get_mut(&log(0)).unwrap().prefix.segments.remove(0);
                    writer.checkpoint()
                })
                .sum::<u64>()
        });
        assert!(large * 2 < small * 3, "{small} and {large} bytes");
    }

    #[test]
    fn later_layers_stay_when_a_small_one_is_outdated() {
        let mut writer = Writer::default();
        writer.append(0, &[7; 2_000]);
        writer.checkpoint();
        writer.add_segments(1, 5_000);
        let large = writer.checkpoint();
        writer.logs.remove(&log(0));
        let bytes = writer.checkpoint();
        assert!(bytes * 100 < large, "{bytes} of {large} bytes");
    }

    #[test]
    fn a_log_state_is_not_written_again_when_only_a_segment_moves() {
        let mut writer = Writer::default();
        writer.add_segments(0, 1);
        let prefix = &mut writer.logs.get_mut(&log(0)).unwrap().prefix;
        prefix.log_state.producers = alloc::vec![7; 4_000].into();
        let first = writer.checkpoint();
        writer.logs.get_mut(&log(0)).unwrap().prefix.segments[0].number += 1;
        let bytes = writer.checkpoint();
        assert!(bytes * 10 < first, "{bytes} of {first} bytes");
    }

    #[test]
    fn deleted_records_leave_the_layers_within_an_hour() {
        let mut writer = Writer::default();
        writer.add_segments(0, 500);
        writer.append(1, b"secret");
        writer.checkpoint();
        writer.logs.remove(&log(1));
        for is_stored in [true, false] {
            assert_eq!(writer.layers.is_overdue(writer.now_ms), !is_stored);
            writer.checkpoint();
            assert_eq!(
                writer.bucket.objects.values().any(|it| it.windows(6).any(|it| it == b"secret")),
                is_stored
            );
            writer.now_ms += 3_600_000;
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn every_checkpoint_yields_the_current_logs(steps in prop::collection::vec((0..9, 0..6, 0..100_usize), 0..150)) {
            let mut writer = Writer::default();
            for (action, partition, size) in steps {
                match action {
                    0 | 1 => writer.append(partition, &alloc::vec![7; size * 10]),
                    2 => writer.add_segments(partition, size),
                    3 => _ = writer.logs.remove(&log(partition)),
                    4 => {
                        let segments = &mut writer.logs.entry(log(partition)).or_default().prefix.segments;
                        segments.drain(..size.min(segments.len()));
                    }
                    5 => {
                        let damaged = writer.layers.ids().nth(size % 3);
                        if let Some(id) = damaged {
                            writer.bucket.objects.insert(id.key(), Bytes::new());
                            writer.layers.mark_damaged(id);
                        }
                    }
                    _ => _ = writer.checkpoint(),
                }
            }
        }
    }
}
