//! Plans and applies the repair of a data directory.
//!
//! 1. Recovery runs and skips the journal turns that are lost. Their logs go offline. The coordinators'
//!    logs go through steps 2 to 4 first if they need [corrections](crate::txn::corrections).
//! 2. Each damaged segment is copied to a `.cleaned` file, with an empty batch and the necessary
//!    markers in place of each damaged range. The removed bytes go to the quarantine directory.
//! 3. A checkpoint that names the new files commits the repair, as it commits a compaction.
//! 4. Recovery renames the files into place and rebuilds the indexes and the producer state.
//! 5. The transactions that no coordinator would end are aborted.

use alloc::format;
use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use super::offline_store::OfflineStore;
use super::survey::{Survey, SurveyedLog};
use super::{MaintenanceError, PerformFileOp, perform, read};
use crate::MetadataFormat;
use crate::batch::BatchBuilder;
use crate::damage::DamageKind;
use crate::damage::{AffectedTransaction, Damage, Impact, LostRecords, OffsetRange, RepairReport};
use crate::files::checkpoint::{CheckpointImage, LogImage, SegmentImage};
use crate::files::{self, LogFileKind};
use crate::io::{FileOp, FilePath, IoQueue};
use crate::log::block::LogBatch;
use crate::log::walk::{DamagedRange, SegmentSpan};
use crate::txn::corrections::{CoordinatorRecord, OpenPartitions, TxnCorrections};
use crate::txn::gaps::{TransactionRun, repair_marker};
use crate::types::{Offset, PartitionId, TRANSACTION_STATE_TOPIC, TopicPartition, TxnDecision};

/// The size of each read and write while a segment is copied.
const COPY_BYTES: u64 = 1 << 20;

/// A repair.
pub(super) struct RepairPlan {
    survey: Survey,
    corrections: TxnCorrections,
    pub(super) report: RepairReport,
}

impl SurveyedLog {
    /// Returns the damaged ranges that are replaced rather than dropped with their segment.
    fn replaced(&self) -> &[(SegmentSpan, DamagedRange)] {
        &self.damaged[self.removed_segments..]
    }

    /// Returns the transactions whose markers go into the replaced range with this index.
    fn markers_in(&self, range: usize) -> Vec<&TransactionRun> {
        self.transactions.iter().filter(|run| run.ends_in_gap == Some(range)).collect()
    }

    fn has_room_for_markers(&self) -> bool {
        let mut ranges = self.replaced().iter().enumerate();
        ranges.all(|(at, (_, range))| {
            self.markers_in(at).len() as i64 <= range.offsets.end - range.offsets.start
        })
    }

    /// Returns the new log start offset, if segments are missing at the start of the log.
    fn new_start(&self) -> Option<Offset> {
        Some(self.damaged[..self.removed_segments].last()?.0.offsets.end.max(self.log_start))
    }
}

impl RepairPlan {
    pub(super) fn new(mut survey: Survey) -> Self {
        let mut report = RepairReport { damage: survey.damage.clone(), ..RepairReport::default() };
        for log in survey.logs.extract_if(.., |log| !log.has_room_for_markers()) {
            let problem = "has more transactions with an unknown outcome than damaged offsets for their markers";
            let damage = Damage::new(&log.topic, problem, Impact::Offline).in_partition(&log.topic);
            report.unrepairable.push(damage.of_kind(DamageKind::UnknownOutcomes));
        }
        let is_left = |damage: &&Damage| {
            let is_unlisted =
                damage.partition.as_ref().is_some_and(|it| survey.unlisted.contains(it));
            damage.impact.needs_operator() && (!survey.is_usable || is_unlisted)
        };
        report.unrepairable.extend(survey.damage.iter().filter(is_left).cloned());
        let mut plan = Self { survey, corrections: TxnCorrections::default(), report };
        if plan.survey.is_usable {
            plan.describe();
            plan.correct_transactions();
        }
        plan
    }

    fn describe(&mut self) {
        let Self { survey, report, .. } = self;
        let handled =
            survey.damage.iter().filter(|it| !it.impact.needs_operator() || it.partition.is_none());
        let actions = handled.map(|damage| match damage.impact {
            Impact::Recovered => format!("rebuild {}", damage.file),
            _ => format!("move the unreadable part of {} to the quarantine", damage.file),
        });
        report.actions.extend(actions.collect::<ChunkSet<_>>());
        let rescanned = survey.damaged_below_start.difference(&survey.unlisted);
        report.actions.extend(rescanned.map(|it| format!("rebuild the producer state of {it}")));
        let strays = survey.offline_strays.iter();
        report.actions.extend(strays.map(|it| format!("drop {it}, which is not in the metadata")));
        let guessed = survey.damage.iter().filter(|damage| damage.kind == DamageKind::PossiblyLost);
        let guessed: ChunkSet<_> = guessed
            .filter_map(|it| Some((it.partition.as_ref()?, it.offsets.as_ref()?.end)))
            .collect();
        for log in &survey.logs {
            let partition = &log.topic;
            if let Some(start) = log.new_start() {
                report
                    .actions
                    .push(format!("advance the log start offset of {partition} to {start}"));
                report.lost.push(LostRecords {
                    partition: partition.clone(),
                    offsets: log.log_start..start,
                    is_certain: true,
                });
            }
            for (span, DamagedRange { offsets, .. }) in log.replaced() {
                report.actions.push(format!(
                    "rewrite {} with a gap at {}",
                    span.path,
                    OffsetRange(offsets)
                ));
                let is_certain = !guessed.contains(&(partition, offsets.end));
                let offsets = offsets.start.max(log.log_start)..offsets.end;
                let lost = LostRecords { partition: partition.clone(), offsets, is_certain };
                report.lost.extend(Some(lost).filter(|lost| !lost.offsets.is_empty()));
            }
        }
    }

    fn correct_transactions(&mut self) {
        let Self { survey, corrections, report } = self;
        let Some(history) = &survey.history else { return };
        let mut open: ChunkMap<_, OpenPartitions> = ChunkMap::new();
        for log in &survey.logs {
            for run in log.transactions.iter().filter(|run| run.is_open()) {
                open.entry(run.producer_id).or_default().insert(log.topic.clone(), run.epoch);
            }
        }
        let unread = report.unrepairable.iter().filter_map(|it| it.partition.clone()).collect();
        *corrections = TxnCorrections::new(history, &report.lost_ends(), &open, &unread);
        for log in &survey.logs {
            describe_transactions(survey, log, corrections, report);
        }
        report.actions.extend(corrections.records.iter().map(|it| it.action.clone()));
        report.add_unrecorded_transactions(history, &survey.with_marker);
    }

    /// Carries out the plan. A partition that is still offline afterwards is reported as unrepairable.
    pub(super) fn apply(
        &mut self,
        files: &mut PerformFileOp<'_>,
        format: MetadataFormat,
        now_ms: i64,
    ) -> Result<(), MaintenanceError> {
        if self.report.actions.is_empty() {
            return Ok(());
        }
        let mut open = OfflineStore::open(files, format, now_ms)?;
        for log in &self.survey.logs {
            for span in &log.restored {
                open.inspect(log.id, span.clone(), &mut |_| {})?;
            }
        }
        open.close()?;
        // A repair that is run again sees no loss in a rewritten log, so the corrections come before that.
        let records = &self.corrections.records;
        let (coordinators, others): (Vec<_>, Vec<_>) =
            self.survey.logs.iter().partition(|log| records.iter().any(|it| it.log == log.id));
        if !records.is_empty() {
            self.rewrite_logs(files, &coordinators)?;
            let mut open = OfflineStore::open(files, format, now_ms)?;
            self.report.unrepairable.extend(append_corrections(&mut open, records)?);
            open.close()?;
        }
        self.rewrite_logs(files, &others)?;
        self.append_records(OfflineStore::open(files, format, now_ms)?)?;
        let open = OfflineStore::open(files, format, now_ms)?;
        let planned: ChunkSet<_> =
            self.report.unrepairable.iter().map(|it| it.partition.clone()).collect();
        let remaining = open
            .store
            .damage()
            .since(0)
            .filter(|it| it.impact >= Impact::Offline && !planned.contains(&it.partition));
        self.report.unrepairable.extend(remaining.cloned());
        open.close()
    }

    /// Writes the new files of some logs, and the checkpoint that commits them.
    fn rewrite_logs(
        &self,
        files: &mut PerformFileOp<'_>,
        logs: &[&SurveyedLog],
    ) -> Result<(), MaintenanceError> {
        let bytes = read(files, &files::CHECKPOINTS[0].into(), 0, u32::MAX)?;
        let mut image = CheckpointImage::decode(&bytes)
            .ok_or_else(|| MaintenanceError::Recovery("the new checkpoint is unreadable".into()))?;
        // A broker deletes a listed log that is not in the metadata, but leaves an unlisted one.
        image.logs.retain(|log| !self.survey.strays.contains(&log.id));
        for log in logs {
            if let Ok(at) = image.logs.binary_search_by_key(&log.id, |entry| entry.id) {
                rewrite_log(files, log, &mut image.logs[at])?;
            }
        }
        let checkpoint = image.encode();
        files::CHECKPOINTS
            .into_iter()
            .try_for_each(|name| replace(files, name.into(), checkpoint.clone()))
    }

    /// Aborts the hanging transactions, and reserves the producer ids whose reservation was lost.
    fn append_records(&self, mut open: OfflineStore<'_, '_>) -> Result<(), MaintenanceError> {
        for log in &self.survey.logs {
            for run in log.transactions.iter().filter(|run| is_hanging(&self.corrections, log, run))
            {
                let Some(partition) = open.partitions.get(&log.id) else { continue };
                let Some(producer) =
                    partition.producers().find(|it| it.producer_id == run.producer_id)
                else {
                    continue;
                };
                let Some((_, end)) = open.store.log_range(log.id) else { continue };
                let aborted = TransactionRun { decision: Some(TxnDecision::Abort), ..run.clone() };
                open.store.append_block(log.id, marker(&aborted, end, producer.last_timestamp_ms));
                open.store.end_turn();
                open.run()?;
            }
        }
        let metadata = open.metadata.as_ref().zip(self.survey.highest_producer_id);
        if let Some(record) = metadata.and_then(|(metadata, id)| metadata.reservation_including(id))
            && let Some((_, end)) = open.store.log_range(PartitionId::METADATA)
        {
            let batch = BatchBuilder::new(0).record(None, Some(record), &[]).build();
            open.store.append(PartitionId::METADATA, batch.store_at(end, -1, None));
            open.store.end_turn();
        }
        open.run()
    }
}

fn is_hanging(corrections: &TxnCorrections, log: &SurveyedLog, run: &TransactionRun) -> bool {
    run.is_open() && corrections.hanging.contains(&(run.producer_id, log.topic.clone()))
}

fn describe_transactions(
    survey: &Survey,
    log: &SurveyedLog,
    corrections: &TxnCorrections,
    report: &mut RepairReport,
) {
    let partition = &log.topic;
    if let Some(((_, first), (_, last))) = log.damaged.first().zip(log.damaged.last()) {
        for &producer_id in &log.untraced_producers {
            report.transactions.push(AffectedTransaction {
                partition: partition.clone(),
                producer_id,
                offsets: first.offsets.start..last.offsets.end,
                is_visible: true,
            });
        }
    }
    for run in &log.transactions {
        let producer_id = run.producer_id;
        let is_hanging = is_hanging(corrections, log, run);
        let is_aborted = run.is_open() && corrections.aborts(producer_id, partition);
        let is_visible = run.decision != Some(TxnDecision::Abort) && !is_aborted;
        if is_hanging || run.ends_in_gap.is_some() {
            let action = if is_visible { "restore the commit marker of" } else { "abort" };
            report
                .actions
                .push(format!("{action} the transaction of producer {producer_id} in {partition}"));
        }
        if is_hanging || run.is_affected || survey.has_damaged_coordinator {
            let partition = partition.clone();
            let offsets = run.offsets.clone();
            report.transactions.push(AffectedTransaction {
                partition,
                producer_id,
                offsets,
                is_visible,
            });
        }
    }
}

/// Returns a report for each record whose log is offline.
fn append_corrections(
    open: &mut OfflineStore<'_, '_>,
    records: &[CoordinatorRecord],
) -> Result<Vec<Damage>, MaintenanceError> {
    let mut failed = Vec::new();
    for record in records {
        let id = record.log;
        if open.partitions.contains_key(&id)
            && let Some((_, end)) = open.store.log_range(id)
        {
            open.store.append(id, record.batch(end, -1));
            open.store.end_turn();
            open.run()?;
        } else {
            let topic = TopicPartition::new(TRANSACTION_STATE_TOPIC, id.partition);
            let problem = format!("is offline, so the repair could not {}", record.action);
            failed.push(Damage::new(&topic, problem, Impact::Offline).in_partition(&topic));
        }
    }
    Ok(failed)
}

fn marker(run: &TransactionRun, offset: Offset, timestamp_ms: i64) -> LogBatch {
    let decision = run.decision.unwrap_or(TxnDecision::Abort);
    repair_marker(run.producer_id, run.epoch, decision, timestamp_ms)
        .store_at(offset, -1, None)
        .into()
}

/// Durably replaces a small file.
fn replace(
    files: &mut PerformFileOp<'_>,
    path: FilePath,
    bytes: Bytes,
) -> Result<(), MaintenanceError> {
    let sync = FileOp::SyncFolder { folder: path.parent().into() };
    let mut ops = files::replace_ops(path, bytes, true, IoQueue::Data).into_iter().chain([sync]);
    ops.try_for_each(|op| perform(files, op).map(drop))
}

/// Writes the new files of a log and updates its checkpoint entry.
fn rewrite_log(
    files: &mut PerformFileOp<'_>,
    log: &SurveyedLog,
    image: &mut LogImage,
) -> Result<(), MaintenanceError> {
    let dir = files::dir_name(&log.topic);
    log.small_files
        .iter()
        .try_for_each(|(path, bytes)| replace(files, path.clone(), bytes.clone()))?;
    if let Some(start) = log.new_start() {
        image.log_start = start;
        image.segments.drain(..log.removed_segments);
        replace(
            files,
            files::path_in_dir(&dir, files::LOG_START),
            files::format_offset_file(start).into(),
        )?;
    }
    for segment in &mut image.segments {
        let ranges = log.replaced().iter().enumerate();
        let ranges: Vec<_> =
            ranges.filter(|(_, (span, _))| span.offsets.start == segment.base).collect();
        let Some((_, (span, _))) = ranges.first() else { continue };
        let mut copy = SegmentCopy::begin(
            files,
            &span.path,
            LogFileKind::Log.cleaned_path(&dir, segment.base),
        )?;
        let mut position = 0;
        for (at, (_, range)) in &ranges {
            copy.copy(files, position..range.bytes.start)?;
            quarantine(files, &span.path, range)?;
            let batches = replacement(range, &log.markers_in(*at), segment.max_timestamp);
            copy.append(files, batches.iter().flat_map(LogBatch::bytes).cloned().collect())?;
            position = range.bytes.end;
        }
        copy.copy(files, position..span.size)?;
        let size = copy.finish(files)?;
        *segment = SegmentImage { size, cleaned: true, ..SegmentImage::empty(segment.base) };
        (image.offline, image.snapshot) = (true, None);
    }
    Ok(())
}

/// Returns the batches that take the place of a damaged range. They get the segment's timestamp, so
/// that retention treats the segment as before.
fn replacement(
    range: &DamagedRange,
    markers: &[&TransactionRun],
    timestamp_ms: i64,
) -> Vec<LogBatch> {
    let Range { start, end } = range.offsets;
    let markers =
        markers.iter().zip(start..).map(|(run, offset)| marker(run, offset, timestamp_ms));
    let mut batches: Vec<LogBatch> = markers.collect();
    while let next = batches.last().map_or(start, LogBatch::end)
        && next < end
    {
        batches.push(LogBatch::empty_at(next..end, timestamp_ms));
    }
    batches
}

/// Keeps the bytes of a damaged range that still exist.
fn quarantine(
    files: &mut PerformFileOp<'_>,
    segment: &FilePath,
    range: &DamagedRange,
) -> Result<(), MaintenanceError> {
    let bytes = range.bytes.start..range.file_length.unwrap_or(range.bytes.end);
    if bytes.is_empty() {
        return Ok(());
    }
    perform(files, FileOp::CreateFolder { folder: files::QUARANTINE.into() })?;
    perform(files, FileOp::SyncFolder { folder: "".into() })?;
    let name =
        format!("{}-offsets-{}-{}", segment.parent(), range.offsets.start, range.offsets.end - 1);
    let mut copy =
        SegmentCopy::begin(files, segment, files::path_in_dir(files::QUARANTINE, &name))?;
    copy.copy(files, bytes)?;
    copy.finish(files).map(drop)
}

/// A new file that receives parts of a segment.
struct SegmentCopy {
    source: FilePath,
    target: FilePath,
    size: u64,
}

impl SegmentCopy {
    fn begin(
        files: &mut PerformFileOp<'_>,
        source: &FilePath,
        target: FilePath,
    ) -> Result<Self, MaintenanceError> {
        perform(files, FileOp::Remove { path: target.clone() })?;
        let mut copy = Self { source: source.clone(), target, size: 0 };
        copy.append(files, Vec::new())?;
        Ok(copy)
    }

    fn append(
        &mut self,
        files: &mut PerformFileOp<'_>,
        data: Vec<Bytes>,
    ) -> Result<(), MaintenanceError> {
        let path = self.target.clone();
        let position = self.size;
        self.size += data.iter().map(|part| part.len() as u64).sum::<u64>();
        perform(files, FileOp::Write { path, position, data, sync: false, lane: IoQueue::Data })
            .map(drop)
    }

    fn copy(
        &mut self,
        files: &mut PerformFileOp<'_>,
        bytes: Range<u64>,
    ) -> Result<(), MaintenanceError> {
        for position in bytes.clone().step_by(COPY_BYTES as usize) {
            let part =
                read(files, &self.source, position, (bytes.end - position).min(COPY_BYTES) as u32)?;
            self.append(files, alloc::vec![part])?;
        }
        Ok(())
    }

    /// Makes the file durable and returns its size.
    fn finish(self, files: &mut PerformFileOp<'_>) -> Result<u64, MaintenanceError> {
        let folders = alloc::vec![self.target.parent().into()];
        perform(files, FileOp::SyncAll { files: alloc::vec![self.target], folders })?;
        Ok(self.size)
    }
}
