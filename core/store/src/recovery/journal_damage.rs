//! Decides what happens to a journal that has gaps.
//!
//! | the gaps | outcome |
//! |---|---|
//! | can be rebuilt exactly ([`super::salvage`]) | the rebuilt tail replaces the journal |
//! | cannot, but a crash explains them | the journal ends there; the rest goes to the quarantine |
//! | cannot, and had been synced | recovery fails and changes nothing, unless the operator accepts the loss |
//!
//! Without direct writes, a batch reaches its segment only after its turn was synced. A crash then
//! cannot explain a gap that would leave such a batch without its turn.
//!
//! The rebuilt tail is made durable before any segment is truncated, because the segments may have
//! the only copy of its batches.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet, IndirectSort};

use super::journal_gaps::{GapExtent, GapKind, JournalGap, MissingTurns};
use super::resumable_step::{StepInterrupt, StepResults};
use super::salvage::{self, RebuiltTail, SalvageInput, SalvagedLog};
use crate::SnapshotTest;
use crate::damage::{Damage, DamageKind, Impact};
use crate::files::checkpoint::CheckpointImage;
use crate::files::{self, LogFileKind};
use crate::io::{FileError, FileOp, FilePath, IoQueue};
use crate::journal::frame::{
    self, FrameScanResult, FrameScanner, FrameStamp, JournalEntry, JournalFrame,
};
use crate::log::block::LogBatch;
use crate::log::walk::{SegmentPart, SegmentSpan, SegmentWalk};
use crate::types::{Offset, PartitionId, TopicId, TopicPartition};
use crate::{batch, mark};

const METADATA: PartitionId = PartitionId::METADATA;
const PARTITION_METADATA_BYTES_MAX: u32 = 1024;

/// A log whose segments must be read from `position` in the segment with base offset `segment`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct UnreadLog {
    id: PartitionId,
    segment: Offset,
    position: u64,
    /// The first offset there.
    offset: Offset,
}

impl UnreadLog {
    const fn from_start(id: PartitionId) -> Self {
        Self { id, segment: 0, position: 0, offset: 0 }
    }
}

/// The handling of the journal's gaps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct GapHandler {
    gaps: Vec<JournalGap>,
    open_end: Option<JournalGap>,
    logs: ChunkMap<PartitionId, SalvagedLog>,
    unread: VecDeque<UnreadLog>,
    walks: VecDeque<(PartitionId, SegmentWalk)>,
    /// The topics of unknown directories that have not been seen in the metadata log.
    foreign: ChunkSet<TopicId>,
    /// Whether the segments have too much data to be read at startup.
    skips_segments: bool,
    /// The start offset of the metadata log in the checkpoint.
    metadata_start: Offset,
    /// The base offset of the metadata log's first segment file.
    first_metadata_segment: Offset,
    /// Whether that segment starts with a snapshot, which has replaced the earlier segments.
    has_snapshot: bool,
}

/// The outcome for the journal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct GapDecision {
    /// The frames to replay, if they differ from those before the first gap.
    pub(super) rebuilt: Option<Vec<JournalFrame>>,
    pub(super) reports: Vec<Damage>,
    /// The files to write to the quarantine directory.
    pub(super) quarantine: Vec<(String, Vec<Bytes>)>,
}

impl GapHandler {
    /// Prepares to read the segments of the logs in the checkpoint, the frames and `dirs`.
    pub(super) fn new(
        MissingTurns { gaps, open_end }: MissingTurns,
        tail: &[JournalFrame],
        checkpoint: &CheckpointImage,
        dirs: &[(TopicPartition, Option<PartitionId>)],
    ) -> Self {
        let mut handler = Self::default();
        for log in &checkpoint.logs {
            if log.id == METADATA {
                handler.metadata_start = log.log_start;
            }
            let topic = TopicPartition::new(log.topic.clone(), log.id.partition);
            let last = log.segments.last().map_or((0, 0), |segment| (segment.base, segment.size));
            handler.add(
                UnreadLog { id: log.id, segment: last.0, position: last.1, offset: log.log_end },
                topic,
                log.log_end,
                false,
            );
        }
        let frames = tail.iter().chain(gaps.iter().flat_map(|gap| &gap.frames));
        let entries = frames.flat_map(|frame| &frame.entries);
        for entry in entries.clone() {
            if let JournalEntry::Create { id, topic, .. } = entry {
                let topic = TopicPartition::new(topic.clone(), id.partition);
                // The directory belongs to the newest log with its name.
                handler.unread.retain(|log| log.id == *id || handler.logs[&log.id].topic != topic);
                handler.add(UnreadLog::from_start(*id), topic, 0, false);
            }
        }
        for (topic, id) in dirs {
            let is_removed =
                |id: &PartitionId| checkpoint.removed.iter().any(|it| it.0 == id.topic_id);
            if let Some(id) = id.filter(|id| !is_removed(id)) {
                handler.add(UnreadLog::from_start(id), topic.clone(), 0, true);
            }
        }
        handler.look_for_unknown_topics(entries);
        Self { gaps, open_end, ..handler }
    }

    /// Prepares the search of the metadata log for the topics of the unknown directories. A topic
    /// can be older than the checkpoint although the gaps created its logs.
    fn look_for_unknown_topics<'a>(&mut self, entries: impl Iterator<Item = &'a JournalEntry>) {
        let unknown = self.logs.iter().filter(|(id, it)| it.is_unknown && **id != METADATA);
        self.foreign = unknown.map(|(id, _)| id.topic_id).collect();
        for entry in entries {
            if let JournalEntry::Append { id: METADATA, block } = entry {
                remove_topics_in(block, &mut self.foreign);
            }
        }
        if let Some(unread) = self.unread.iter_mut().find(|log| log.id == METADATA)
            && !self.foreign.is_empty()
        {
            *unread = UnreadLog::from_start(METADATA);
        }
    }

    fn add(&mut self, unread: UnreadLog, topic: TopicPartition, end: Offset, is_unknown: bool) {
        self.logs.entry(unread.id).or_insert_with(|| {
            self.unread.push_back(unread);
            SalvagedLog { topic, end, is_unknown, batches: ChunkMap::new() }
        });
    }

    /// Skips the segments if the journal references more than `bytes_max` of batches in them. Those
    /// can amount to gigabytes, which only a repair may hold in memory.
    pub(super) fn limit_referenced_bytes(&mut self, tail: &[JournalFrame], bytes_max: u64) {
        let frames = tail.iter().chain(self.gaps.iter().flat_map(|gap| &gap.frames));
        let sizes = frames.flat_map(|frame| &frame.entries).map(|entry| match entry {
            JournalEntry::Refer { at, .. } => at.size,
            _ => 0,
        });
        self.skips_segments = sizes.fold(0, u64::saturating_add) > bytes_max;
        if self.skips_segments {
            self.unread.clear();
        }
    }

    /// Reads the next part of a segment. Returns whether all have been read.
    pub(super) fn read(
        &mut self,
        steps: &mut StepResults,
        chunk: u32,
        starts_snapshot: SnapshotTest,
    ) -> Result<bool, StepInterrupt> {
        if let Some((id, walk)) = self.walks.front_mut() {
            let Some((position, length)) = walk.next_read(chunk) else {
                self.walks.pop_front();
                return Ok(false);
            };
            let bytes =
                steps.run(|steps| steps.read_confirmed(&walk.span.path, position, length))?;
            let log = self.logs.get_mut(id).expect("every walk belongs to a log");
            walk.feed(bytes, |part| {
                if let SegmentPart::Batch(batch) = part {
                    if *id == METADATA {
                        remove_topics_in(&batch, &mut self.foreign);
                        let base = batch.header.base_offset;
                        if base == self.first_metadata_segment && base > self.metadata_start {
                            let parts: Vec<Bytes> = batch.bytes().cloned().collect();
                            self.has_snapshot = batch::batches(batch::join(&parts))
                                .flatten()
                                .any(|it| starts_snapshot(&it));
                        }
                    }
                    if batch.header.base_offset >= log.end {
                        log.batches.insert(batch.header.base_offset, batch);
                    }
                }
            });
            return Ok(false);
        }
        let Some(unread) = self.unread.front() else {
            // The gaps did not create these directories, so they must stay as they are.
            self.logs.retain(|id, log| !(log.is_unknown && self.foreign.contains(&id.topic_id)));
            return Ok(true);
        };
        let log = &self.logs[&unread.id];
        let (first, walks) = steps.run(|steps| match self.owns_dir(steps, unread.id)? {
            true => walks_after(steps, log, unread, self.metadata_start),
            false => Ok((0, Vec::new())),
        })?;
        if unread.id == METADATA {
            self.first_metadata_segment = first;
        }
        self.walks.extend(walks.into_iter().map(|walk| (unread.id, walk)));
        self.unread.pop_front();
        Ok(false)
    }

    /// Returns whether a log's directory is its own. It can still, or already, be that of another
    /// topic with the same name.
    fn owns_dir(&self, steps: &mut StepResults, id: PartitionId) -> Result<bool, StepInterrupt> {
        let topic = &self.logs[&id].topic;
        let path = files::path_in_dir(&files::dir_name(topic), files::PARTITION_METADATA);
        let text = steps.read_confirmed(&path, 0, PARTITION_METADATA_BYTES_MAX)?;
        Ok(match files::parse_partition_metadata(&text) {
            Some(owner) => owner == id.topic_id,
            None => self.logs.iter().all(|(other, log)| *other == id || log.topic != *topic),
        })
    }

    /// Decides the outcome once the segments have been read.
    pub(super) fn decide(
        &mut self,
        tail: &[JournalFrame],
        journal_bytes: u64,
        direct_bytes_min: u64,
        accepts_loss: bool,
    ) -> GapDecision {
        let decision = self.decide_by_gaps(tail, journal_bytes, direct_bytes_min, accepts_loss);
        let Some(open_end) = self.open_end.take() else { return decision };
        let is_damaged = decision.reports.iter().any(|it| it.impact == Impact::CannotStart);
        let kept = decision.rebuilt.as_deref().unwrap_or(tail);
        if is_damaged || salvage::batches_not_in(kept, &self.logs).next().is_none() {
            return decision;
        }
        self.gaps.pop_if(|last| last.extent != GapExtent::FramePerTurn);
        for gap in &mut self.gaps {
            if gap.kind == GapKind::Unsynced {
                gap.kind = GapKind::Damage;
            }
        }
        self.gaps.push(open_end);
        self.decide_by_gaps(tail, journal_bytes, direct_bytes_min, accepts_loss)
    }

    fn decide_by_gaps(
        &self,
        tail: &[JournalFrame],
        journal_bytes: u64,
        direct_bytes_min: u64,
        accepts_loss: bool,
    ) -> GapDecision {
        let damaged = self.gaps.iter().rposition(JournalGap::is_damage).map_or(0, |at| at + 1);
        let attempt = |count: usize, creates_unknown| {
            let gaps = &self.gaps[..count];
            salvage::rebuild(SalvageInput {
                tail,
                gaps,
                logs: &self.logs,
                creates_unknown,
                journal_bytes,
                direct_bytes_min,
            })
        };
        // The gaps after the damaged ones may be a torn write, which no segment can explain.
        let covered_from =
            |at: usize| self.gaps[at..].iter().take_while(|gap| gap.is_covered()).count();
        let covered = covered_from(0);
        let counts = [self.gaps.len(), self.gaps.len().saturating_sub(1), damaged.max(covered)]
            .into_iter()
            // No turn is missing in a covered gap, so the journal cannot end there.
            .map(|count| count + covered_from(count))
            .filter(|count| *count >= damaged)
            .filter(|count| *count > 0);
        let mut attempts = counts.flat_map(|count| [(count, false), (count, true)]);
        let complete = attempts.find_map(|(count, creates)| {
            Some((count, attempt(count, creates))).filter(|(_, rebuilt)| rebuilt.is_complete)
        });
        let has_bytes = |gap: &&JournalGap| gap.bytes.as_ref().is_none_or(|it| !it.is_empty());
        let mut decision = GapDecision::default();
        let kept = match complete {
            Some((count, rebuilt)) => {
                mark!(JournalRebuilt);
                let mut entries = rebuilt.frames.iter().flat_map(|frame| &frame.entries);
                let (suffix, impact) = if entries.any(
                    |it| matches!(it, JournalEntry::Append { block, .. } if block.is_damaged()),
                ) {
                    (
                        "and was rebuilt, except for the batches that have no other copy",
                        Impact::Discarded,
                    )
                } else {
                    ("and was rebuilt from the segments", Impact::Recovered)
                };

                let gaps = self.gaps[..count].iter().filter(has_bytes);
                decision.reports.extend(gaps.map(|gap| gap.report(suffix, impact)));
                decision.rebuilt = Some(rebuilt.frames);
                count
            }
            None if damaged > 0 => {
                let mut rebuilt = attempt(self.gaps.len(), true);
                self.start_at_snapshot(&mut rebuilt);
                decision.reports = self.losses(&rebuilt);
                if !accepts_loss {
                    return decision;
                }
                decision.rebuilt = Some(rebuilt.frames);
                self.gaps.len()
            }
            None if covered > 0 => {
                // The checkpoint has these turns, so the frames after them are replayed as they are.
                let gaps = &self.gaps[..covered];
                decision.reports.extend(
                    gaps.iter()
                        .filter(has_bytes)
                        .map(|gap| gap.report("and is not needed", Impact::Recovered)),
                );
                let later = gaps.iter().flat_map(|gap| &gap.frames);
                decision.rebuilt = Some(tail.iter().chain(later).cloned().collect());
                covered
            }
            None => 0,
        };
        self.quarantine(tail, kept, &mut decision);
        decision
    }

    /// Restores the lost entry that moved the start of the metadata log to a snapshot.
    fn start_at_snapshot(&self, rebuilt: &mut RebuiltTail) {
        if self.has_snapshot
            && let Some(last) = rebuilt.frames.last_mut()
        {
            let offset = self.first_metadata_segment;
            last.entries.push(JournalEntry::LogStart { id: METADATA, offset });
            let metadata = &self.logs[&METADATA].topic;
            rebuilt.lost.retain(|(topic, lost)| topic != metadata || lost.end > offset);
        }
    }

    fn losses(&self, rebuilt: &RebuiltTail) -> Vec<Damage> {
        let gaps = self.gaps.iter().filter(|gap| gap.is_damage());
        if self.skips_segments {
            let suffix = "and refers to too much data to be rebuilt at startup";
            return gaps.map(|gap| gap.report(suffix, Impact::CannotStart)).collect();
        }
        let suffix = "and cannot be rebuilt from the segments";
        let mut reports: Vec<Damage> =
            gaps.map(|gap| gap.report(suffix, Impact::CannotStart)).collect();
        let file = reports.first().map(|first| first.file.clone()).unwrap_or_default();
        for (problem, kind, ranges) in [
            (LOST, DamageKind::Other, &rebuilt.lost),
            (POSSIBLY_LOST, DamageKind::PossiblyLost, &rebuilt.possibly_lost),
        ] {
            reports.extend(ranges.iter().map(|(partition, offsets)| {
                let damage = Damage::new(&file, problem, Impact::CannotStart).of_kind(kind);
                damage.in_partition(partition).at_offsets(offsets.clone())
            }));
        }
        // The many partitions of the internal topics would hide the others.
        reports.order_by_key(|it| it.partition.as_ref().is_some_and(|it| it.topic.is_internal()));
        reports
    }

    /// Preserves the bytes of every gap, and everything after the first `kept` gaps.
    fn quarantine(&self, tail: &[JournalFrame], kept: usize, decision: &mut GapDecision) {
        for (at, gap) in self.gaps.iter().enumerate() {
            let mut data: Vec<Bytes> =
                gap.bytes.iter().filter(|it| !it.is_empty()).cloned().collect();
            for JournalFrame { stamp, entries } in gap.frames.iter().filter(|_| at >= kept) {
                frame::encode(*stamp, entries, &mut data);
            }
            if !data.is_empty() {
                decision
                    .quarantine
                    .push((format!("{}-at-{}", files::JOURNAL[gap.file], gap.position), data));
            }
        }
        let Some(first) = self.gaps.get(kept) else { return };
        mark!(JournalTailDiscarded);
        let problem = format!(
            "has an incomplete write at byte {}, as a crash can leave it; the turns after turn {} \
             were discarded, and their bytes are in the directory `{}`",
            first.position,
            first.after,
            files::QUARANTINE
        );
        decision.reports.push(Damage::new(files::JOURNAL[first.file], problem, Impact::Discarded));
        let frames = decision.rebuilt.as_deref().unwrap_or(tail);
        for (log, batches) in salvage::batches_not_in(frames, &self.logs) {
            let base = batches[0].header.base_offset;
            let end = batches[batches.len() - 1].end();
            let data = batches.iter().flat_map(|batch| batch.bytes().cloned()).collect();
            decision.quarantine.push((format!("{}-from-{base}", log.topic), data));
            let problem = "had batches of discarded turns, which were moved to the quarantine";
            let damage = Damage::new(&log.topic, problem, Impact::Discarded);
            decision.reports.push(damage.in_partition(&log.topic).at_offsets(base..end));
        }
    }
}

/// Removes the topics whose id occurs in a batch of the metadata log.
fn remove_topics_in(batch: &LogBatch, topics: &mut ChunkSet<TopicId>) {
    if !topics.is_empty() {
        for id in batch.bytes().flat_map(|part| part.array_windows()) {
            topics.remove(&TopicId(u128::from_be_bytes(*id)));
        }
    }
}

/// The problem of a report that names lost records.
const LOST: &str = "had the only copy of these records";
/// The problem of a report that names offsets which lost turns may have assigned.
const POSSIBLY_LOST: &str = "may have had the only copy of records at these offsets";

impl JournalGap {
    fn is_covered(&self) -> bool {
        self.kind == GapKind::Covered
    }

    fn is_damage(&self) -> bool {
        self.kind == GapKind::Damage
    }

    pub(super) fn report(&self, suffix: &str, impact: Impact) -> Damage {
        let Self { position, after, through, .. } = *self;
        let problem = match &self.bytes {
            Some(bytes) => {
                let end = position + bytes.len() as u64;
                let turns = match after + 1 {
                    first if first < through => format!("turns {first} to {through}"),
                    _ => format!("turn {through}"),
                };
                format!("is corrupt between bytes {position} and {end} ({turns}) {suffix}")
            }
            None => format!(
                "is truncated, missing or corrupt from byte {position} on (after turn {after}) {suffix}"
            ),
        };
        Damage::new(files::JOURNAL[self.file], problem, impact)
    }
}

/// Returns the base offset of a log's first segment file, and walks over everything in the files
/// that the checkpoint does not include.
fn walks_after(
    steps: &mut StepResults,
    log: &SalvagedLog,
    from: &UnreadLog,
    metadata_start: Offset,
) -> Result<(Offset, Vec<SegmentWalk>), StepInterrupt> {
    let dir = files::dir_name(&log.topic);
    let mut walks = Vec::new();
    let names = steps.list(&dir)?;
    let bases = names.iter().filter_map(|name| match LogFileKind::parse(name)? {
        (LogFileKind::Log, base) => Some(base),
        _ => None,
    });
    let first = bases.clone().min().unwrap_or(0);
    let may_have_snapshot = from.id == METADATA && first > metadata_start;
    let from = if may_have_snapshot { &UnreadLog::from_start(METADATA) } else { from };
    for base in bases {
        if base >= from.segment {
            let path = LogFileKind::Log.path(&dir, base);
            let size = steps.length(&path)?.unwrap_or(0);
            let span = SegmentSpan {
                path,
                size,
                offsets: base.max(from.offset)..Offset::MAX,
                holes_end: 0,
            };
            walks.push(SegmentWalk::from_position(
                span,
                if base == from.segment { from.position } else { 0 },
            ));
        }
    }
    Ok((first, walks))
}

/// Writes files to the quarantine directory. A full disk does not prevent the start, so it results
/// in a report. Any other error fails recovery before it has discarded anything.
pub(super) fn write_quarantine(
    steps: &mut StepResults,
    generation: u64,
    files: &[(String, Vec<Bytes>)],
) -> Result<Option<Damage>, StepInterrupt> {
    let dir = FilePath::from(files::QUARANTINE);
    let writes = files.iter().map(|(name, data)| FileOp::Write {
        path: files::path_in_dir(files::QUARANTINE, &format!("{name}.{generation}")),
        position: 0,
        data: data.clone(),
        sync: true,
        lane: IoQueue::Data,
    });
    let create = FileOp::CreateFolder { folder: dir.clone() };
    let sync = FileOp::SyncAll { files: Vec::new(), folders: [dir, FilePath::from("")].into() };
    for op in [create].into_iter().chain(writes).chain([sync]).filter(|_| !files.is_empty()) {
        match steps.perform(op) {
            Err(StepInterrupt::Failed(_, FileError::NoSpace)) => {
                let problem = "could not be written because the disk is full, so it does not have \
                               the bytes that this recovery discarded";
                return Ok(Some(Damage::new(files::QUARANTINE, problem, Impact::Discarded)));
            }
            result => drop(result?),
        }
    }
    Ok(None)
}

/// Encodes a rebuilt tail as a journal file that belongs to this checkpoint. An empty frame with
/// the highest sequence marks its end.
pub(super) fn encode_rebuilt(frames: &[JournalFrame], checkpoint: &CheckpointImage) -> Bytes {
    let mut out = Vec::new();
    let mut previous = checkpoint.sequence;
    let turns = frames.iter().map(|frame| (frame.stamp.sequence, &frame.entries[..]));
    for (sequence, entries) in
        turns.filter(|it| it.0 > checkpoint.sequence).chain([(u64::MAX, &[][..])])
    {
        let stamp = FrameStamp {
            generation: checkpoint.generation,
            sequence,
            previous,
            follows_sync: false,
        };
        frame::encode(stamp, entries, &mut out);
        previous = sequence;
    }
    out.concat().into()
}

/// Decodes a rebuilt tail. Returns `None` if it is incomplete or belongs to another checkpoint.
pub(super) fn decode_rebuilt(
    bytes: Bytes,
    checkpoint: &CheckpointImage,
) -> Option<Vec<JournalFrame>> {
    let mut scan = FrameScanner::default();
    let mut frames = Vec::new();
    scan.push(bytes);
    while let FrameScanResult::JournalFrame(frame) = scan.next_frame() {
        frames.push(frame);
    }
    let first = frames.first()?.stamp;
    let is_current =
        (first.generation, first.previous) == (checkpoint.generation, checkpoint.sequence);
    frames.pop_if(|last| is_current && last.stamp.sequence == u64::MAX).map(|_| frames)
}
