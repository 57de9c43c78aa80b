//! Checkpoints of an incarnation's journal. A checkpoint captures the state below some object
//! number, which keeps the journal short and takeovers cheap.
//!
//! A log with a large enough tail is flushed to remote segments; smaller tails are stored inline in
//! the checkpoint. The content is fixed when the checkpoint begins. The checkpoint object is
//! written last, once every object that it references exists and everything that it covers is
//! committed.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use super::checkpoint_format::CheckpointEncoder;
use super::image::{BucketLogImage, BucketLogImages, FlushedPrefix, LogStateRef};
use super::remote_segment::RemoteSegmentBuilder;
use super::size_policy::SizePolicy;
use crate::cluster::chain::envelope;
use crate::cluster::chain::envelope::BucketObjectKind;
use crate::cluster::chain::envelope::ObjectHeader;
use crate::cluster::{BucketOp, Incarnation, Leadership, UploadedSegments, keys};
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
    /// Objects that neither this checkpoint nor any later one references.
    unneeded: Vec<(Leadership, String)>,
}

impl BucketCheckpoint {
    /// Begins a checkpoint of all logs. Logs that are no longer in `led` are recorded unchanged.
    pub(crate) fn begin(
        incarnation: Incarnation,
        covers: u64,
        logs: &mut BucketLogImages,
        led: &BTreeSet<Leadership>,
        open: &BTreeMap<PartitionId, Partition>,
        policy: &SizePolicy,
    ) -> Self {
        let (flushed, unwritten, unneeded) = (Vec::new(), Vec::new(), Vec::new());
        let mut checkpoint =
            Self { covers, flushed, unwritten, in_flight: 0, checkpoint_put: None, unneeded };
        let (mut encoder, mut inline_budget) =
            (CheckpointEncoder::default(), policy.inlined_bytes_max());
        // If not all tails fit inline, keep the smallest ones.
        let mut all: Vec<_> =
            logs.iter_mut().map(|(leadership, it)| (it.tail_bytes(), *leadership, it)).collect();
        all.sort_by_key(|(bytes, ..)| *bytes);
        for (bytes, leadership, image) in all {
            if !led.contains(&leadership) {
                encoder.put(leadership, image.log_start, &image.prefix, &image.tail);
                continue;
            }
            image.drop_deleted_segments(leadership.partition);
            image.inlined_bytes += bytes;
            let (log, prefix) = (open.get(&leadership.partition), &image.prefix);
            if bytes > inline_budget
                || image.inlined_bytes >= policy.remote_segment_bytes_min()
                || policy.is_tail_due(image, log)
                || (prefix.log_state_ref.is_none()
                    && prefix.log_state.bytes() > policy.inline_log_state_bytes_max())
            {
                let mut prefix = checkpoint.flush_tail(leadership, image, log, policy);
                encoder.put(leadership, image.log_start, &prefix, &[]);
                prefix.segments.drain(..image.prefix.segments.len());
                checkpoint.flushed.push(FlushedTail {
                    leadership,
                    batches: image.tail.len(),
                    prefix,
                });
            } else {
                inline_budget -= bytes;
                encoder.put(leadership, image.log_start, prefix, &image.tail);
            }
            checkpoint.unneeded.extend(image.unneeded.drain(..).map(|key| (leadership, key)));
        }
        let header =
            ObjectHeader { kind: BucketObjectKind::Checkpoint, writer: incarnation, nonce: 0 };
        let data = envelope::pack(header, encoder.finish());
        checkpoint.checkpoint_put =
            Some(BucketOp::Create { key: keys::checkpoint(incarnation, covers), data });
        checkpoint
    }

    /// Flushes the whole tail of a log to new segments and returns the resulting prefix.
    fn flush_tail(
        &mut self,
        leadership: Leadership,
        image: &mut BucketLogImage,
        log: Option<&Partition>,
        policy: &SizePolicy,
    ) -> FlushedPrefix {
        image.drop_log_state_ref();
        image.inlined_bytes = 0;
        let number = image.next_number();
        let BucketLogImage { log_start, prefix, tail, .. } = &*image;
        let mut remote_segments = prefix.segments.clone();
        let mut builder = RemoteSegmentBuilder::new(leadership, number, prefix.end);
        for (at, batch) in tail.iter().enumerate() {
            builder.add(batch);
            if (at + 1 == tail.len() || builder.bytes() >= policy.remote_segment_bytes_max(log))
                && let Some((mut segment, op)) =
                    builder.roll().filter(|(it, _)| it.end > *log_start)
            {
                segment.ensure_retention_time(policy.now_ms);
                remote_segments.push(segment);
                self.unwritten.push(op);
            }
        }
        let (now_ms, expiration_ms) = (policy.now_ms, policy.producer_id_expiration_ms);
        let log_state = prefix.log_state.after(
            leadership.partition,
            *log_start,
            prefix.end,
            tail,
            now_ms,
            expiration_ms,
        );
        let log_state_ref = (log_state.bytes() > policy.inline_log_state_bytes_max()).then(|| {
            let key = keys::log_state(leadership.partition, leadership.epoch, number);
            let header =
                ObjectHeader { kind: BucketObjectKind::LogState, writer: Incarnation(0), nonce: 0 };
            let data = envelope::pack(header, alloc::vec![log_state.encode()]);
            let length =
                u32::try_from(data.iter().map(Bytes::len).sum::<usize>()).unwrap_or(u32::MAX);
            self.unwritten.push(BucketOp::Create { key: key.clone(), data });
            LogStateRef { key, position: 0, length }
        });
        FlushedPrefix {
            segments: remote_segments,
            end: image.end(),
            log_state,
            log_state_ref,
            ..*prefix
        }
    }

    /// Returns the next PUT, given that the journal is committed below `committed`.
    pub(crate) fn poll_op(&mut self, committed: u64) -> Option<BucketOp> {
        let op = if self.in_flight == 0 && self.unwritten.is_empty() {
            self.checkpoint_put.take_if(|_| committed >= self.covers)
        } else {
            self.unwritten.pop_if(|_| self.in_flight < IN_FLIGHT_MAX)
        };
        self.in_flight += usize::from(op.is_some());
        op
    }

    /// Records a completed PUT. Returns whether it was the checkpoint object itself.
    pub(crate) const fn on_put_done(&mut self) -> bool {
        self.in_flight -= 1;
        self.checkpoint_put.is_none()
    }

    /// Applies the completed checkpoint to `logs`. Returns the new remote segments and the objects
    /// that are no longer referenced.
    pub(crate) fn finish(
        self,
        logs: &mut BucketLogImages,
    ) -> (Vec<UploadedSegments>, Vec<(Leadership, String)>) {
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
