//! Checkpoints of an incarnation's journal. A checkpoint captures the state below some object
//! number, which keeps the journal short and takeovers cheap.
//!
//! A log with a large enough tail is flushed to remote segments; smaller tails are stored inline in
//! the checkpoint. Small segments and log states go to shared objects.
//! The content is fixed when the checkpoint begins. The checkpoint object is
//! written last, once every object that it references exists and everything that it covers is
//! committed.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet, IndirectSort};

use super::checkpoint_format::CheckpointEncoder;
use super::checkpoint_layers::CheckpointLayers;
use super::image::{BucketLogImage, BucketLogImages, FlushedPrefix, LogStateRef};
use super::log_state::LogStateSnapshot;
use super::remote_segment::RemoteSegmentBuilder;
use super::shared_object::{NewSharedObject, SharedObjectBuilder};
use super::shared_registry::SharedObjectRegistry;
use super::size_policy::SizePolicy;
use super::verification::CheckpointObjects;
use crate::cluster::batch_locations::BatchLocations;
use crate::cluster::chain::envelope;
use crate::cluster::chain::envelope::BucketObjectKind;
use crate::cluster::chain::envelope::ObjectHeader;
use crate::cluster::keys::SharedObjectId;
use crate::cluster::{BucketOp, Incarnation, Leadership, UploadedSegments, keys};
use crate::mark;
use crate::partition::Partition;
use crate::types::PartitionId;

/// The maximum number of PUTs in flight.
const IN_FLIGHT_MAX: usize = 32;

/// A log whose flushed prefix grows when the checkpoint completes.
#[derive(Clone, Debug)]
struct FlushedTail {
    leadership: Leadership,
    /// The number of tail batches that were flushed.
    batches: usize,
    /// The new prefix. It lists only the new segments, because the older ones may be merged in the
    /// meantime.
    prefix: FlushedPrefix,
}

/// A checkpoint that is being written.
#[derive(Clone, Debug)]
pub(crate) struct BucketCheckpoint {
    /// The first journal object number that the checkpoint does not cover.
    pub(crate) covers: u64,
    flushed: Vec<FlushedTail>,
    unwritten: Vec<BucketOp>,
    in_flight: usize,
    checkpoint_put: Option<BucketOp>,
    /// The locations of the batches that are stored in the checkpoint object.
    pub(crate) locations: BatchLocations,
    pub(crate) objects: CheckpointObjects,
    /// Objects that neither this checkpoint nor any later one references.
    unneeded: Vec<(Leadership, String)>,
    /// The references to shared objects that each log dropped before the checkpoint began.
    released: Vec<(Leadership, ChunkSet<SharedObjectId>)>,
    /// The layers that only earlier checkpoints reference.
    pub(crate) replaced_layers: Vec<SharedObjectId>,
    /// The new shared objects with segments, and (next field) with log states.
    segment_objects: Vec<NewSharedObject>,
    state_objects: Vec<NewSharedObject>,
}

/// The broker state from which a checkpoint is built.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CheckpointContext<'a> {
    pub(crate) incarnation: Incarnation,
    /// The logs that the broker leads. All others are recorded unchanged.
    pub(crate) led: &'a ChunkSet<Leadership>,
    pub(crate) open: &'a ChunkMap<PartitionId, Partition>,
    pub(crate) policy: &'a SizePolicy,
}

impl CheckpointContext<'_> {
    /// Returns the logs whose tails are flushed, each with whether it is too small for its own object.
    fn select_tails(&self, logs: &mut BucketLogImages) -> ChunkMap<Leadership, bool> {
        let policy = self.policy;
        let is_small = |bytes| bytes < policy.own_object_bytes_min();
        let led = logs.iter_mut().filter(|(leadership, _)| self.led.contains(leadership));
        let mut all: Vec<_> =
            led.map(|(leadership, it)| (it.tail_bytes(), *leadership, it)).collect();
        // If not all tails fit inline, keep the smallest ones. If the small ones need a shared object
        // anyway, they all go there.
        all.order_by_key(|(bytes, ..)| *bytes);
        let small_bytes: u64 =
            all.iter().map(|(bytes, ..)| *bytes).filter(|it| is_small(*it)).sum();
        let inlined_bytes_max = policy.inlined_bytes_max();
        let mut inline_budget =
            if small_bytes <= inlined_bytes_max { inlined_bytes_max } else { 0 };
        let mut selected = ChunkMap::new();
        for (bytes, leadership, image) in all {
            image.drop_deleted_segments(leadership.partition);
            image.inlined_bytes += bytes;
            let log = self.open.get(&leadership.partition);
            let prefix = &image.prefix;
            // A flush writes the whole log state, so a tail stays inline until that has cost half as much.
            let flush_bytes = policy.remote_segment_bytes_min().max(prefix.log_state.bytes() / 2);
            // A tail in a layer is written about once, so only its own size can justify a large state.
            let is_small_for_state =
                prefix.log_state_ref.is_some() && bytes < prefix.log_state.bytes();
            if bytes > inline_budget
                || (image.inlined_bytes >= flush_bytes && !is_small_for_state)
                || image.has_outdated_producers
                || policy.is_tail_due(image, log)
                || (prefix.log_state_ref.is_none()
                    && prefix.log_state.bytes() > policy.inline_log_state_bytes_max())
            {
                selected.insert(leadership, bytes > 0 && is_small(bytes));
            } else {
                inline_budget -= bytes;
            }
        }
        selected
    }
}

/// Builds the objects that a checkpoint references.
struct TailWriter<'a> {
    context: CheckpointContext<'a>,
    last_shared_number: &'a mut u64,
    segments: SharedObjectBuilder,
    /// Log states are kept apart, because the next flush makes them unneeded.
    states: SharedObjectBuilder,
    puts: Vec<BucketOp>,
    objects: CheckpointObjects,
}

impl TailWriter<'_> {
    /// Flushes the whole tail of a log to new segments and returns the resulting prefix.
    fn flush(
        &mut self,
        leadership: Leadership,
        image: &mut BucketLogImage,
        is_shared: bool,
    ) -> FlushedPrefix {
        image.drop_log_state_ref();
        image.inlined_bytes = 0;
        let is_outdated = core::mem::take(&mut image.has_outdated_producers);
        let id = leadership.partition;
        let number = image.next_number();
        let policy = self.context.policy;
        let bytes_max = policy.remote_segment_bytes_max(self.context.open.get(&id));
        let BucketLogImage { log_start, prefix, tail, .. } = &*image;
        let mut segments = prefix.segments.clone();
        let mut builder = RemoteSegmentBuilder::new(
            leadership,
            number,
            prefix.end,
            Some(policy.index_interval_bytes()),
        );
        let deleted = image.deleted_tail_batches();
        let segment_ms = self.context.open.get(&id).map_or(i64::MAX, |log| log.config().segment_ms);
        let mut since_ms = None;
        for (at, batch) in tail.iter().enumerate() {
            builder.add(batch);
            let first_ms = *since_ms.get_or_insert(batch.header().max_timestamp);
            // Retention deletes whole segments. A segment of deleted batches is never written.
            let is_too_late = |next: &crate::batch::StoredBatch| {
                first_ms >= 0 && next.header().max_timestamp.saturating_sub(first_ms) > segment_ms
            };
            let ends_segment = at + 1 == deleted
                || builder.bytes() >= bytes_max
                || tail.get(at + 1).is_none_or(is_too_late);
            if !ends_segment {
                continue;
            }
            since_ms = None;
            let Some((mut segment, data)) = builder.finish() else { continue };
            if segment.end > *log_start {
                segment.ensure_retention_time(policy.now_ms);
                if is_shared {
                    mark!(SharedObjectWritten);
                    self.segments.add_segment(self.last_shared_number, id, &mut segment, data);
                } else {
                    self.puts.push(segment.put(id, data));
                }
                segments.push(segment);
            }
        }
        let expiry = policy.producer_expiry();
        let mut log_state = prefix.log_state.after(id, *log_start, prefix.end, tail, expiry);
        if is_outdated
            && let Some(log) = self.context.open.get(&id)
            && log.leader_epoch() == leadership.epoch
            && log.log_end() >= image.end()
        {
            let mut stored = log_state.partition(id, *log_start, image.end(), expiry);
            stored.expire_like(log);
            log_state.producers = stored.snapshot();
        }
        let log_state_ref = if log_state.bytes() > policy.inline_log_state_bytes_max() {
            Some(self.write_state(&log_state))
        } else {
            None
        };
        FlushedPrefix { segments, end: image.end(), log_state, log_state_ref, ..*prefix }
    }

    fn write_state(&mut self, state: &LogStateSnapshot) -> LogStateRef {
        let header =
            ObjectHeader { kind: BucketObjectKind::LogState, writer: Incarnation(0), nonce: 0 };
        let data = envelope::pack(header, state.encode_parts());
        let length = u32::try_from(data.iter().map(Bytes::len).sum::<usize>()).unwrap_or(u32::MAX);
        let location = self.states.add(self.last_shared_number, data);
        LogStateRef { key: location.object.key(), position: location.position, length }
    }
}

impl BucketCheckpoint {
    /// Begins a checkpoint of all logs.
    pub(crate) fn begin(
        context: CheckpointContext<'_>,
        covers: u64,
        logs: &mut BucketLogImages,
        shared: &mut SharedObjectRegistry,
        layers: &mut CheckpointLayers,
    ) -> Self {
        let CheckpointContext { incarnation, led, policy, .. } = context;
        let selected = context.select_tails(logs);
        // An object for a single segment costs the same PUT, and a new leader need not copy it.
        let shares = selected.values().filter(|is_small| **is_small).count() > 1;
        let segments = SharedObjectBuilder::new(incarnation, policy.shared_object_bytes_max());
        let states = SharedObjectBuilder::new(incarnation, policy.shared_object_bytes_max());
        let last_shared_number = &mut shared.last_number;
        let mut writer = TailWriter {
            context,
            last_shared_number,
            segments,
            states,
            puts: Vec::new(),
            objects: CheckpointObjects::default(),
        };
        let mut encoder = CheckpointEncoder::default();
        let mut flushed = Vec::new();
        let mut unneeded = Vec::new();
        let mut released = Vec::new();
        for (&leadership, image) in logs {
            if let Some(&is_small) = selected.get(&leadership) {
                let mut prefix = writer.flush(leadership, image, shares && is_small);
                encoder.put(leadership, image.log_start, &prefix, &[]);
                prefix.segments.drain(..image.prefix.segments.len());
                flushed.push(FlushedTail { leadership, batches: image.tail.len(), prefix });
            } else {
                image.unshare_tail();
                encoder.put(leadership, image.log_start, &image.prefix, &image.tail);
                if let Some(state) = &image.prefix.log_state_ref {
                    writer.objects.keep(&state.key);
                }
            }
            if led.contains(&leadership) {
                unneeded.extend(image.unneeded.drain(..).map(|key| (leadership, key)));
                released.push((leadership, core::mem::take(&mut image.released)));
            }
        }
        let (segment_objects, segment_puts) = writer.segments.finish();
        let (state_objects, state_puts) = writer.states.finish();
        let mut objects = writer.objects;
        state_puts.iter().for_each(|put| objects.add_written(put, policy));
        let mut unwritten: Vec<_> =
            writer.puts.into_iter().chain(segment_puts).chain(state_puts).collect();
        let encoded = layers.encode(encoder, policy, || shared.new_id(incarnation));
        let header = ObjectHeader { kind: encoded.kind, writer: incarnation, nonce: 0 };
        let data = envelope::pack(header, encoded.content);
        let put = BucketOp::Create { key: keys::checkpoint(incarnation, covers), data };
        let mut locations = encoded.locator.finish(&put, envelope::HEAD_BYTES);
        objects.set_checkpoint(&put, policy);
        layers.ids().for_each(|id| objects.keep(&id.key()));
        if let Some((layer, in_layer)) = encoded.new_layer {
            objects.add_written(&layer, policy);
            unwritten.push(layer);
            locations.extend(in_layer);
        }
        Self {
            covers,
            flushed,
            unwritten,
            in_flight: 0,
            locations,
            objects,
            replaced_layers: encoded.replaced,
            checkpoint_put: Some(put),
            unneeded,
            released,
            segment_objects,
            state_objects,
        }
    }

    /// Returns the next PUT, given that the journal is committed below `committed`.
    pub(crate) fn poll_op(&mut self, committed: u64) -> Option<BucketOp> {
        let are_references_written = self.in_flight == 0 && self.unwritten.is_empty();
        let op = if are_references_written && committed >= self.covers {
            self.checkpoint_put.take()?
        } else if self.in_flight < IN_FLIGHT_MAX {
            self.unwritten.pop()?
        } else {
            return None;
        };
        self.in_flight += 1;
        Some(op)
    }

    /// Records a completed PUT. Returns whether it was the checkpoint object itself.
    pub(crate) const fn on_put_done(&mut self) -> bool {
        self.in_flight -= 1;
        self.checkpoint_put.is_none()
    }

    /// Applies the completed checkpoint to `logs`, of which the broker still leads those in `led`.
    /// Returns the new remote segments, and the logs' own objects that are no longer referenced.
    pub(crate) fn finish(
        self,
        logs: &mut BucketLogImages,
        led: &ChunkSet<Leadership>,
        shared: &mut SharedObjectRegistry,
    ) -> (Vec<UploadedSegments>, Vec<(Leadership, String)>) {
        // The next leader of a log that was handed over may have read the previous checkpoint.
        for (leadership, objects) in self.released {
            if let Some(image) = logs.get_mut(&leadership)
                && !led.contains(&leadership)
            {
                image.released.extend(objects);
            }
        }
        let run = shared.new_run(0);
        shared.add(&self.segment_objects, Some(run));
        shared.add(&self.state_objects, None);
        let mut uploaded = Vec::new();
        for FlushedTail { leadership, batches, mut prefix } in self.flushed {
            let Some(image) = logs.get_mut(&leadership) else { continue };
            let segments = prefix
                .segments
                .iter()
                .map(|segment| segment.remote_file(leadership.partition))
                .collect();
            uploaded.push(UploadedSegments {
                leadership,
                segments,
                end: prefix.end,
                aborted: None,
            });
            prefix.segments.splice(..0, core::mem::take(&mut image.prefix.segments));
            image.prefix = prefix;
            image.tail = image.tail.split_off(batches);
        }
        (uploaded, self.unneeded)
    }
}
