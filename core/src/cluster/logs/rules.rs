//! How large the objects of logs become, and when they are written anew. Sizes are parts of what a
//! journal grows by between two checkpoints, 64 MiB unless it is set.

use core::ops::Range;

use super::image::Image;
use crate::partition::Partition;

/// So many small pieces are made one; fewer where no more fit.
const MERGED_PIECES: usize = 16;
/// A merge makes the largest of its pieces so many times as large, so no byte is copied often.
const MERGE_GAIN: u64 = 4;
/// Millionths.
const ONE: u64 = 1_000_000;

/// What holds for all logs of a member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    /// A checkpoint is written when the journal has grown by so much.
    pub(crate) checkpoint_bytes: u64,
    /// Bytes that the keys of a compaction may take; `None` where nothing is compacted.
    pub(crate) map_bytes_max: Option<usize>,
    /// No segment is larger, whatever its topic says.
    pub(crate) segment_bytes_max: u64,
    /// How long idle producers are remembered.
    pub(crate) producer_id_expiration_ms: i64,
    /// The wall clock, as of the last input.
    pub(crate) now_ms: i64,
}

impl Rules {
    /// A tail becomes a piece when checkpoints have spent so much on it: about what an object costs.
    pub(crate) fn piece_bytes_min(&self) -> u64 {
        (self.checkpoint_bytes / 256).max(512)
    }

    /// Bytes of all tails in one checkpoint at most.
    pub(crate) const fn carried_bytes_max(&self) -> u64 {
        self.checkpoint_bytes / 4
    }

    /// What is known of a log stands apart from checkpoints when it is more.
    pub(crate) fn known_bytes_max(&self) -> u64 {
        (self.checkpoint_bytes / 8_192).max(256)
    }

    /// A piece ends with the batch that makes it so large. It is in memory as a whole now and then.
    pub(crate) fn piece_bytes_max(&self, log: Option<&Partition>) -> u64 {
        let of_topic = log.map_or(u32::MAX, |log| log.config().segment_bytes);
        (self.checkpoint_bytes / 2).min(of_topic.into())
    }

    /// Whether Apache Kafka would have closed a segment of these batches by now, and so compact them.
    fn is_closed(&self, log: &Partition, bytes: u64, first_timestamp: i64) -> bool {
        let mut full = self.piece_bytes_max(Some(log)).min(self.segment_bytes_max);
        if log.topic().topic.is_internal() {
            // A coordinator reads all of its log at each takeover.
            full = full.min(self.piece_bytes_min());
        }
        bytes >= full || self.age_ms(first_timestamp) > log.config().segment_ms
    }

    fn age_ms(&self, timestamp: i64) -> i64 {
        if timestamp < 0 { 0 } else { self.now_ms.saturating_sub(timestamp) }
    }

    /// Whether deletion or compaction waits for a tail: both work on pieces.
    pub(crate) fn is_tail_due(&self, image: &Image, log: Option<&Partition>) -> bool {
        let compacted = log.filter(|log| log.config().compacted).zip(image.tail.first());
        image.has_dead_tail()
            || compacted.is_some_and(|(log, first)| {
                self.is_closed(log, image.tail_bytes(), first.header().max_timestamp)
            })
    }

    /// How many of the first pieces are to be compacted, of those that end at `bound` or before.
    pub(crate) fn pieces_to_compact(
        &self,
        image: &Image,
        log: &Partition,
        bound: i64,
    ) -> Option<usize> {
        let config = Some(log.config()).filter(|config| config.compacted)?;
        let pieces = &image.front.pieces;
        let (clean, rest) =
            pieces.split_at(pieces.partition_point(|piece| piece.end <= image.front.clean_end));
        let lag_ms = config.min_compaction_lag_ms;
        let is_old = |timestamp| lag_ms == 0 || timestamp <= self.now_ms.saturating_sub(lag_ms);
        let count =
            rest.iter().take_while(|it| it.end <= bound && is_old(it.max_timestamp.0)).count();
        let since = rest[..count].first()?.first_timestamp;
        let [clean_bytes, dirty_bytes] =
            [clean, &rest[..count]].map(|all| all.iter().map(|piece| piece.bytes).sum::<u64>());
        let dirty_ppm = dirty_bytes.saturating_mul(ONE) / (clean_bytes + dirty_bytes).max(1);
        let is_worth = dirty_ppm > config.min_cleanable_dirty_ppm.into()
            || self.age_ms(since) > config.max_compaction_lag_ms;
        (is_worth && self.is_closed(log, dirty_bytes, since)).then_some(clean.len() + count)
    }

    /// Small pieces that are to become one: each of them costs a request of every reader, and its
    /// line in every checkpoint.
    pub(crate) fn pieces_to_merge(&self, image: &Image, log: &Partition) -> Option<Range<usize>> {
        let (pieces, bytes_max) = (&image.front.pieces, self.piece_bytes_max(Some(log)));
        let is_clean = |end| end <= image.front.clean_end;
        pieces.iter().enumerate().find_map(|(from, first)| {
            let (mut to, mut bytes, mut largest) = (from, 0, 0);
            for piece in pieces[from..].iter().take(MERGED_PIECES) {
                // Retention takes a piece as a whole, as it does a segment.
                let span_ms = piece.max_timestamp.0.saturating_sub(first.first_timestamp);
                if bytes + piece.bytes > bytes_max
                    || span_ms > log.config().segment_ms
                    || is_clean(piece.end) != is_clean(first.end)
                {
                    break;
                }
                (to, bytes, largest) = (to + 1, bytes + piece.bytes, largest.max(piece.bytes));
            }
            // Where nothing stands in the way more are to come.
            (to < pieces.len() && bytes > 0 && largest * MERGE_GAIN <= bytes).then_some(from..to)
        })
    }
}
