//! Decides the size of remote segments and when to rewrite them.
//!
//! Sizes are fractions of the journal growth between two checkpoints, which is 64 MiB by default.

use core::ops::Range;

use super::image::BucketLogImage;
use super::log_state::ProducerExpiry;
use super::remote_segment::RemoteSegment;
use crate::partition::Partition;

/// The maximum number of segments that are merged into one.
const MERGED_SEGMENTS_MAX: usize = 16;
/// A merge must produce at least this multiple of its largest input, which bounds how often a byte
/// is copied.
const MERGE_GAIN: u64 = 4;
/// A ratio of 1, in parts per million.
const PPM: u64 = 1_000_000;

/// The policy for all logs of a broker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SizePolicy {
    /// The journal growth, in bytes, that triggers a checkpoint.
    pub(crate) checkpoint_bytes: u64,
    /// The maximum size of a compaction's offset map, in bytes; `None` if compaction is disabled.
    pub(crate) map_bytes_max: Option<usize>,
    /// The cap on the size at which a segment counts as closed, regardless of the topic's
    /// configuration.
    pub(crate) segment_bytes_max: u64,
    /// The time after which idle producers expire.
    pub(crate) producer_id_expiration_ms: i64,
    pub(crate) has_protections: bool,
    /// The wall clock time of the last input.
    pub(crate) now_ms: i64,
}

impl SizePolicy {
    pub(super) const fn producer_expiry(&self) -> ProducerExpiry {
        ProducerExpiry {
            now_ms: self.now_ms,
            expiration_ms: self.producer_id_expiration_ms,
            has_protections: self.has_protections,
        }
    }

    /// Returns the size from which the changes in a checkpoint become a layer. Later checkpoints repeat smaller ones.
    pub(crate) fn layer_bytes_min(&self) -> u64 {
        (self.checkpoint_bytes / 2_048).max(1_024)
    }

    /// Returns the size of one read that verifies a layer, a log state or a checkpoint.
    pub(crate) fn verified_range_bytes(&self) -> u32 {
        u32::try_from(self.checkpoint_bytes / 512).unwrap_or(u32::MAX).clamp(4 << 10, 128 << 10)
    }

    /// Returns the distance between two index entries.
    pub(crate) fn index_interval_bytes(&self) -> u64 {
        (self.checkpoint_bytes / 256).max(256)
    }

    /// Returns the size from which a segment gets an object of its own. A higher value saves PUTs,
    /// but a new leader has to copy more.
    pub(crate) fn own_object_bytes_min(&self) -> u64 {
        (self.checkpoint_bytes / 32).max(2_048)
    }

    /// Returns the size at which a shared object is closed.
    pub(crate) const fn shared_object_bytes_max(&self) -> u64 {
        self.checkpoint_bytes / 4
    }

    /// Returns the number of runs of shared objects at which a generation is merged into the next.
    pub(crate) fn runs_per_generation(&self) -> u64 {
        (self.checkpoint_bytes / 8_192).clamp(3, 16)
    }

    /// Returns whether the segments from `first` to `last` may become one, apart from their size.
    pub(crate) fn may_merge(
        image: &BucketLogImage,
        log: &Partition,
        first: &RemoteSegment,
        last: &RemoteSegment,
    ) -> bool {
        // Retention deletes whole segments, so limit the time span to `segment.ms`.
        let since_ms = first.modified_ms.unwrap_or(first.first_timestamp);
        let span_ms = last.retention_time().unwrap_or(-1).saturating_sub(since_ms);
        let is_clean = |end| end <= image.prefix.clean_end;
        // Deleted records would stay for as long as the later ones.
        let has_deleted = first.base < image.log_start && first.end < last.end;
        !has_deleted
            && span_ms <= log.config().segment_ms
            && is_clean(last.end) == is_clean(first.end)
    }

    /// Returns the bytes that checkpoints may spend on inlining a tail before it is flushed to a
    /// segment. This approximates the cost of one object.
    pub(crate) fn remote_segment_bytes_min(&self) -> u64 {
        (self.checkpoint_bytes / 256).max(512)
    }

    /// Returns the maximum total size of the tails inlined in one checkpoint.
    pub(crate) const fn inlined_bytes_max(&self) -> u64 {
        self.checkpoint_bytes / 4
    }

    /// Returns the size of the tails from other journals above which further takeovers wait for a checkpoint.
    pub(crate) const fn inherited_bytes_max(&self) -> u64 {
        self.checkpoint_bytes
    }

    /// Returns the maximum size of an inline log state. A larger one is stored in a separate
    /// object.
    pub(crate) fn inline_log_state_bytes_max(&self) -> u64 {
        (self.checkpoint_bytes / 8_192).max(256)
    }

    /// Returns the size at which a remote segment is rolled. It is bounded because a whole segment
    /// is sometimes held in memory.
    pub(crate) fn remote_segment_bytes_max(&self, log: Option<&Partition>) -> u64 {
        let of_topic = log.map_or(u32::MAX, |log| log.config().segment_bytes);
        (self.checkpoint_bytes / 2).min(of_topic.into())
    }

    /// Returns whether Apache Kafka would have rolled a segment with these batches by now, making
    /// them eligible for compaction.
    fn is_closed(&self, log: &Partition, bytes: u64, first_timestamp: i64) -> bool {
        let mut full = self.remote_segment_bytes_max(Some(log)).min(self.segment_bytes_max);
        if log.topic().topic.is_internal() {
            // Compact internal logs early, because a coordinator reads its whole log at every
            // takeover.
            full = full.min(self.remote_segment_bytes_min());
        }
        bytes >= full || self.age_ms(first_timestamp) > log.config().segment_ms
    }

    fn age_ms(&self, timestamp: i64) -> i64 {
        if timestamp < 0 { 0 } else { self.now_ms.saturating_sub(timestamp) }
    }

    /// Returns whether a tail must be flushed so that deletion or compaction can proceed. Both
    /// operate only on segments.
    pub(crate) fn is_tail_due(&self, image: &BucketLogImage, log: Option<&Partition>) -> bool {
        let compacted = log.filter(|log| log.config().compacted).zip(image.tail.first());
        // Only a segment has a modification time that survives a change of the leader.
        let needs_time = log.is_some_and(|it| it.config().deleted && it.config().retention_ms >= 0)
            && !image.tail.is_empty()
            && image.tail.iter().all(|batch| batch.header().max_timestamp < 0);
        image.deleted_tail_batches() > 0
            || needs_time
            || compacted.is_some_and(|(log, first)| {
                self.is_closed(log, image.tail_bytes(), first.header().max_timestamp)
            })
    }

    /// Returns the number of leading segments to compact, considering only those that end at or
    /// before `bound`.
    pub(crate) fn segments_to_compact(
        &self,
        image: &BucketLogImage,
        log: &Partition,
        bound: i64,
    ) -> Option<usize> {
        let config = Some(log.config()).filter(|config| config.compacted)?;
        let segments = &image.prefix.segments;
        let (clean, rest) = segments
            .split_at(segments.partition_point(|segment| segment.end <= image.prefix.clean_end));
        let lag_ms = config.min_compaction_lag_ms;
        let is_old = |timestamp| lag_ms == 0 || timestamp <= self.now_ms.saturating_sub(lag_ms);
        let count =
            rest.iter().take_while(|it| it.end <= bound && is_old(it.max_timestamp.0)).count();
        let since = rest[..count].first()?.first_timestamp;
        let clean_bytes: u64 = clean.iter().map(|segment| segment.bytes).sum();
        let dirty_bytes: u64 = rest[..count].iter().map(|segment| segment.bytes).sum();
        let dirty_ppm = dirty_bytes.saturating_mul(PPM) / (clean_bytes + dirty_bytes).max(1);
        let is_eligible = dirty_ppm > config.min_cleanable_dirty_ppm.into()
            || self.age_ms(since) > config.max_compaction_lag_ms;
        (is_eligible && self.is_closed(log, dirty_bytes, since)).then_some(clean.len() + count)
    }

    /// Returns a range of small segments to merge. Each segment costs every reader a GET and takes
    /// an entry in every checkpoint. Segments in shared objects are merged by a
    /// [repack](super::repack). The segments with a base offset in `unreadable` are left out.
    pub(crate) fn segments_to_merge(
        &self,
        image: &BucketLogImage,
        log: &Partition,
        unreadable: &[i64],
    ) -> Option<Range<usize>> {
        let segments = &image.prefix.segments;
        let bytes_max = self.remote_segment_bytes_max(Some(log));
        segments.iter().enumerate().find_map(|(from, first)| {
            let mut to = from;
            let mut bytes = 0;
            let mut largest = 0;
            for segment in segments[from..].iter().take(MERGED_SEGMENTS_MAX) {
                if bytes + segment.bytes > bytes_max
                    || segment.shared.is_some()
                    || unreadable.contains(&segment.base)
                    || !Self::may_merge(image, log, first, segment)
                {
                    break;
                }
                to += 1;
                bytes += segment.bytes;
                largest = largest.max(segment.bytes);
            }
            // A run that reaches the last segment may still grow, so do not merge it yet.
            // Shared segments after it will get an object of their own, so they do not end it.
            let is_closed = segments
                .get(to)
                .is_some_and(|next| next.shared.is_none() || to - from == MERGED_SEGMENTS_MAX);
            (is_closed && bytes > 0 && largest * MERGE_GAIN <= bytes).then_some(from..to)
        })
    }
}
