//! Rebuilds the turns in the gaps of the journal from the segments and from the intact batches in
//! the gaps themselves.
//!
//! Segments receive a batch only after its turn is persisted, so a batch that is in a segment but
//! not in the journal must come from a gap. The rebuilt turns are complete if their batches and
//! frame headers add up to exactly the size of the gaps. The exception is a direct write, which
//! precedes its turn and is not in the frame, so its size proves nothing.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use super::journal_gaps::{GapExtent, GapKind, JournalGap};
use crate::journal::frame::{FrameStamp, HEADER_BYTES, JournalEntry, JournalFrame};
use crate::log::block::LogBatch;
use crate::types::{Offset, PartitionId, TopicPartition};

/// Segment size of a log whose creation is rebuilt. The broker then applies the topic's setting.
const DEFAULT_SEGMENT_BYTES: u32 = 1 << 30;

/// A log, and the valid batches in its segments after the checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct SalvagedLog {
    pub(super) topic: TopicPartition,
    /// The log end offset in the checkpoint, or 0.
    pub(super) end: Offset,
    /// Whether neither the checkpoint nor a valid frame mentions the log.
    pub(super) is_unknown: bool,
    pub(super) batches: ChunkMap<Offset, LogBatch>,
}

/// The valid frames, the gaps between them, and the logs.
#[derive(Clone, Copy, Debug)]
pub(super) struct SalvageInput<'a> {
    /// The frames before the first gap.
    pub(super) tail: &'a [JournalFrame],
    pub(super) gaps: &'a [JournalGap],
    pub(super) logs: &'a ChunkMap<PartitionId, SalvagedLog>,
    /// Whether the gaps created the logs that only have a directory.
    pub(super) creates_unknown: bool,
    /// The most bytes that a gap of unknown extent can have had.
    pub(super) journal_bytes: u64,
    /// The size from which a batch may have been written directly to its segment.
    pub(super) direct_bytes_min: u64,
}

/// The journal's tail with its gaps filled as far as possible.
#[derive(Clone, Debug, Default)]
pub(super) struct RebuiltTail {
    /// All frames. Batches without records stand for the offsets in `lost`.
    pub(super) frames: Vec<JournalFrame>,
    /// Whether the frames are known to have everything that the gaps had.
    pub(super) is_complete: bool,
    /// The offsets of the records that are lost, and (next field) that may have been assigned.
    pub(super) lost: Vec<(TopicPartition, Range<Offset>)>,
    pub(super) possibly_lost: Vec<(TopicPartition, Range<Offset>)>,
}

/// The state of one log while its entries are merged.
#[derive(Clone, Debug)]
struct MergedLog {
    end: Offset,
    spare: ChunkMap<Offset, LogBatch>,
    /// Whether a batch after the last gap shows where the log continued.
    is_continued: bool,
    /// Whether the last batch was written directly, as all are then until the next checkpoint.
    is_direct: bool,
}

struct TailBuilder<'a> {
    input: SalvageInput<'a>,
    logs: ChunkMap<PartitionId, MergedLog>,
    /// The bytes of the gaps that are accounted for.
    explained: u64,
    /// The log and base offset of each append whose entry header survives in a gap.
    named: ChunkSet<(PartitionId, Offset)>,
    /// The logs with a rebuilt batch that may only happen to have the size of the entries that are lost.
    ambiguous: ChunkSet<PartitionId>,
    /// Whether any batch may belong to a later turn, or be a direct write under an earlier configuration.
    was_unsynced: bool,
    result: RebuiltTail,
}

/// Fills the gaps.
pub(super) fn rebuild(input: SalvageInput<'_>) -> RebuiltTail {
    let known = input.logs.iter().filter(|(_, log)| input.creates_unknown || !log.is_unknown);
    let merged = |log: &SalvagedLog| MergedLog {
        end: log.end,
        spare: log.batches.clone(),
        is_continued: false,
        is_direct: false,
    };
    let logs = known.map(|(id, log)| (*id, merged(log))).collect();
    let mut builder = TailBuilder {
        input,
        logs,
        explained: 0,
        named: ChunkSet::new(),
        ambiguous: ChunkSet::new(),
        was_unsynced: input.gaps.iter().any(|gap| gap.may_precede_lost_turns),
        result: RebuiltTail::default(),
    };
    let mut gap_bytes = Some(0);
    for gap in input.gaps.iter().filter(|gap| gap.kind != GapKind::Covered) {
        let bytes = if gap.extent == GapExtent::TruncatedFrame {
            None
        } else {
            gap.bytes.as_ref().map(|bytes| bytes.len() as u64)
        };
        gap_bytes = gap_bytes.zip(bytes).map(|(sum, bytes)| sum + bytes);
        let frames = match gap.extent {
            GapExtent::FramePerTurn => gap.through - gap.after,
            GapExtent::SingleFrame | GapExtent::TruncatedFrame => 1,
        };
        builder.explained += HEADER_BYTES * frames.min(input.journal_bytes);
        builder.take_batches_in(gap);
    }
    builder.merge_frames();
    let unexplained = gap_bytes.map(|bytes| bytes.abs_diff(builder.explained));
    builder.result.is_complete =
        unexplained == Some(0) && builder.result.lost.is_empty() && builder.ambiguous.is_empty();
    if !builder.result.is_complete {
        builder.skip_offsets(unexplained.unwrap_or(input.journal_bytes).max(HEADER_BYTES));
    }
    builder.result
}

impl TailBuilder<'_> {
    /// Adds the batches whose entry headers survive in a gap to the spare batches.
    fn take_batches_in(&mut self, gap: &JournalGap) {
        let bytes = gap.bytes.clone().unwrap_or_default();
        let found = appends_in(&bytes, |id| self.logs.contains_key(&id));
        // If a single frame has only valid batches, the damage may be in the partition of an entry.
        let is_suspect = gap.through - gap.after == 1
            && found.iter().all(|(_, batch)| !batch.is_damaged())
            && !JournalFrame::is_header_damaged(
                &bytes,
                FrameStamp {
                    generation: gap.generation,
                    sequence: gap.through,
                    previous: gap.after,
                    follows_sync: false,
                },
            );
        for (id, batch) in found {
            let Some(log) = self.logs.get_mut(&id) else { continue };
            self.named.insert((id, batch.header.base_offset));
            if batch.end() <= log.end {
                // Where a write was not synced, an old batch can be left from an earlier use of the
                // file, in a frame of the same size as the lost one.
                if gap.kind == GapKind::Damage {
                    self.explained += JournalEntry::append_size(&batch);
                }
            } else if id == PartitionId::METADATA && batch.is_damaged() {
                // The metadata log cannot go offline, so only a repair can continue without the batch.
            } else if gap.kind == GapKind::Damage && !is_suspect {
                log.spare.entry(batch.header.base_offset).or_insert(batch);
            }
        }
    }

    fn merge_frames(&mut self) {
        let SalvageInput { tail, gaps, .. } = self.input;
        tail.iter().for_each(|frame| self.merge(frame, false));
        for (at, gap) in gaps.iter().enumerate() {
            let last = self.result.frames.last().map_or(0, |frame| frame.stamp.sequence);
            if gap.through > last {
                let entries = if at == 0 { self.creations() } else { Vec::new() };
                let stamp = FrameStamp { sequence: gap.through, ..FrameStamp::default() };
                self.result.frames.push(JournalFrame { stamp, entries });
            }
            let later = gap.frames.iter().filter(|frame| frame.stamp.sequence > last);
            later.for_each(|frame| self.merge(frame, at + 1 == gaps.len()));
        }
        let mut rest = Vec::new();
        for id in self.logs.keys().copied().collect::<Vec<_>>() {
            let log = &self.logs[&id];
            let end = log.spare.last_key_value().map_or(log.end, |(_, batch)| batch.end());
            self.fill(id, end, &mut rest);
        }
        self.append_to_last_frame(rest);
    }

    fn creations(&mut self) -> Vec<JournalEntry> {
        let unknown =
            self.input.logs.iter().filter(|(_, it)| it.is_unknown && self.input.creates_unknown);
        let entries: Vec<JournalEntry> = unknown
            .map(|(id, log)| JournalEntry::Create {
                id: *id,
                topic: log.topic.topic.clone(),
                segment_bytes: DEFAULT_SEGMENT_BYTES,
            })
            .collect();
        self.explained += entries.iter().map(JournalEntry::size).sum::<u64>();
        entries
    }

    fn merge(&mut self, frame: &JournalFrame, is_after_gaps: bool) {
        let mut entries = Vec::new();
        for entry in &frame.entries {
            let id = entry.id();
            let batch = match entry {
                JournalEntry::Append { block, .. } => Some(block.clone()),
                // The rebuilt tail replaces the segments, so it must hold the batch itself.
                JournalEntry::Refer { at, .. } => {
                    let spare = self.logs.get(&id).and_then(|log| log.spare.get(&at.base_offset));
                    let batch = spare.filter(|batch| batch.header.crc == at.crc).cloned();
                    if batch.is_none() {
                        self.fill(id, at.end, &mut entries);
                    }
                    batch
                }
                other => {
                    match other {
                        JournalEntry::Delete { .. } => drop(self.logs.remove(&id)),
                        JournalEntry::LogStart { offset, .. } => {
                            self.fill(id, *offset, &mut entries);
                        }
                        _ => {}
                    }
                    entries.push(other.clone());
                    None
                }
            };
            let Some(block) = batch else { continue };
            self.fill(id, block.header.base_offset, &mut entries);
            if let Some(log) = self.logs.get_mut(&id) {
                (log.end, log.is_continued) = (log.end.max(block.end()), is_after_gaps);
                log.is_direct = matches!(entry, JournalEntry::Refer { .. });
                // A log does not return from direct writes, so its earlier batches were in the gaps.
                if !log.is_direct {
                    self.ambiguous.remove(&id);
                }
            }
            entries.push(JournalEntry::Append { id, block });
        }
        self.result.frames.push(JournalFrame { stamp: frame.stamp, entries });
    }

    /// Appends spare batches to a log until it reaches `end`, and empty batches where there is none.
    fn fill(&mut self, id: PartitionId, end: Offset, entries: &mut Vec<JournalEntry>) {
        let Some(log) = self.logs.get_mut(&id) else { return };
        while log.end < end {
            let block = match log.spare.range(log.end..end).next() {
                Some((base, batch)) if *base == log.end => {
                    self.explained += JournalEntry::append_size(batch);
                    let may_be_elsewhere = self.was_unsynced
                        || log.is_direct
                        || batch.size() >= self.input.direct_bytes_min;
                    if may_be_elsewhere && !self.named.contains(&(id, *base)) {
                        self.ambiguous.insert(id);
                    }
                    batch.clone()
                }
                next => {
                    let empty = lost_batch(id, log.end..next.map_or(end, |(base, _)| *base));
                    self.result
                        .lost
                        .push((self.input.logs[&id].topic.clone(), log.end..empty.end()));
                    empty
                }
            };
            log.end = block.end();
            entries.push(JournalEntry::Append { id, block });
        }
    }

    /// Skips the offsets that the unexplained bytes may have assigned, one per byte, in each log
    /// that has no batch after the gaps.
    fn skip_offsets(&mut self, unexplained: u64) {
        let mut entries = Vec::new();
        for (id, log) in self.logs.iter().filter(|(_, log)| !log.is_continued) {
            let block = lost_batch(*id, log.end..log.end.saturating_add_unsigned(unexplained));
            self.result
                .possibly_lost
                .push((self.input.logs[id].topic.clone(), log.end..block.end()));
            entries.push(JournalEntry::Append { id: *id, block });
        }
        self.append_to_last_frame(entries);
    }

    fn append_to_last_frame(&mut self, entries: Vec<JournalEntry>) {
        if let Some(last) = self.result.frames.last_mut() {
            last.entries.extend(entries);
        }
    }
}

/// Returns the batch that stands for lost offsets. The metadata log has no transactions, and a repair
/// needs it online.
fn lost_batch(id: PartitionId, offsets: Range<Offset>) -> LogBatch {
    if id == PartitionId::METADATA { LogBatch::empty(offsets) } else { LogBatch::lost(offsets) }
}

/// Returns the appends to known logs whose entry headers are intact in `bytes`.
fn appends_in(
    bytes: &Bytes,
    is_known: impl Fn(PartitionId) -> bool,
) -> Vec<(PartitionId, LogBatch)> {
    let mut found = Vec::new();
    let mut at = 0;
    while at < bytes.len() {
        match JournalEntry::find_append(&bytes.slice(at..), &is_known) {
            Some((id, batch)) => {
                at += usize::try_from(JournalEntry::append_size(&batch)).unwrap_or(bytes.len());
                found.push((id, batch));
            }
            None => at += 1,
        }
    }
    found
}

/// Returns the batches in the segments that none of the frames has.
pub(super) fn batches_not_in<'a>(
    frames: &[JournalFrame],
    logs: &'a ChunkMap<PartitionId, SalvagedLog>,
) -> impl Iterator<Item = (&'a SalvagedLog, Vec<&'a LogBatch>)> {
    let in_frames: ChunkSet<(PartitionId, Offset)> = frames
        .iter()
        .flat_map(|frame| &frame.entries)
        .filter_map(|entry| match entry {
            JournalEntry::Append { id, block } => Some((*id, block.header.base_offset)),
            JournalEntry::Refer { id, at, .. } => Some((*id, at.base_offset)),
            _ => None,
        })
        .collect();
    logs.iter().filter(|(_, log)| !log.is_unknown).filter_map(move |(id, log)| {
        let others = log.batches.iter().filter(|(base, _)| !in_frames.contains(&(*id, **base)));
        Some((log, others.map(|(_, batch)| batch).collect::<Vec<_>>()))
            .filter(|it| !it.1.is_empty())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::frame;

    /// Returns whether a gap counts as rebuilt if it holds a batch that the checkpoint already has.
    fn is_explained_by_an_old_batch(is_damage: bool) -> bool {
        let id = PartitionId::METADATA;
        let stamp = |generation, sequence| FrameStamp {
            generation,
            sequence,
            previous: sequence - 1,
            follows_sync: false,
        };
        let mut old_frame = Vec::new();
        frame::encode(
            stamp(1, 2),
            &[JournalEntry::Append { id, block: LogBatch::empty(0..1) }],
            &mut old_frame,
        );
        let gap = JournalGap {
            generation: 3,
            after: 8,
            through: 9,
            bytes: Some(old_frame.concat().into()),
            kind: if is_damage { GapKind::Damage } else { GapKind::Unsynced },
            frames: alloc::vec![JournalFrame { stamp: stamp(3, 10), entries: Vec::new() }],
            ..JournalGap::default()
        };
        let topic = TopicPartition::new("t", 0);
        let log = SalvagedLog { topic, end: 5, is_unknown: false, batches: ChunkMap::new() };
        let (gaps, logs) = (&[gap], &ChunkMap::from([(id, log)]));
        rebuild(SalvageInput {
            tail: &[],
            gaps,
            logs,
            creates_unknown: false,
            journal_bytes: 1 << 20,
            direct_bytes_min: u64::MAX,
        })
        .is_complete
    }

    #[test]
    fn unsynced_gap_is_not_explained_by_a_frame_from_an_earlier_use_of_the_file() {
        assert!(!is_explained_by_an_old_batch(false));
    }

    #[test]
    fn synced_gap_is_explained_by_a_batch_that_the_checkpoint_has() {
        assert!(is_explained_by_an_old_batch(true));
    }
}
