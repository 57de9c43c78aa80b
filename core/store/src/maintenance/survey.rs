//! Recovers a data directory and reads all of it, to find everything that is damaged.

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use super::offline_store::{OfflineStore, is_in};
use super::overlay::Overlay;
use super::{MaintenanceError, PerformFileOp, perform_confirmed, read};
use crate::MetadataFormat;
use crate::batch::BatchHeader;
use crate::damage::{Damage, DamageKind, Impact, Progress};
use crate::files;
use crate::io::FilePath;
use crate::log::Log;
use crate::log::walk::{DamagedRange, SegmentPart, SegmentSpan};
use crate::partition::Partition;
use crate::txn::gaps::{Gap, GapAnalysis, LogEvidence, TransactionRun};
use crate::txn::history::{RemainingMarkers, TxnHistory};
use crate::txn::summary::TxnSummary;
use crate::types::{
    METADATA_TOPIC, Offset, PartitionId, ProducerId, TRANSACTION_STATE_TOPIC, TopicPartition,
};

/// Upper bound on the size of a small text file in a partition directory.
const SMALL_FILE_BYTES_MAX: u32 = 16 << 20;
/// The size of a marker batch.
const MARKER_BYTES: u64 = 78;

/// A log that a repair has to change or that has open transactions.
#[derive(Clone, Debug)]
pub(super) struct SurveyedLog {
    pub(super) id: PartitionId,
    pub(super) topic: TopicPartition,
    pub(super) log_start: Offset,
    /// The segments in which another copy has restored something.
    pub(super) restored: Vec<SegmentSpan>,
    /// The ranges that have no other copy, in order, each with its segment.
    pub(super) damaged: Vec<(SegmentSpan, DamagedRange)>,
    /// The number of those ranges that are whole segments, missing at the start of the log.
    pub(super) removed_segments: usize,
    pub(super) transactions: Vec<TransactionRun>,
    /// The producers with a transaction that may have lain entirely within the damaged ranges.
    pub(super) untraced_producers: ChunkSet<ProducerId>,
    /// The corrupt small files, with their correct contents.
    pub(super) small_files: Vec<(FilePath, Bytes)>,
}

/// Everything that was found in a data directory.
#[derive(Clone, Debug, Default)]
pub(super) struct Survey {
    pub(super) damage: Vec<Damage>,
    pub(super) partitions: u64,
    pub(super) verified_bytes: u64,
    /// Whether the metadata could be recovered. If not, only `damage` is set.
    pub(super) is_usable: bool,
    pub(super) logs: Vec<SurveyedLog>,
    /// The offline partitions that have no list of segments or whose records were not imported.
    pub(super) unlisted: ChunkSet<TopicPartition>,
    /// The partitions that are offline only because of records that have since been deleted.
    pub(super) damaged_below_start: ChunkSet<TopicPartition>,
    /// The logs that are not in the metadata.
    pub(super) strays: ChunkSet<PartitionId>,
    /// The partitions of those that are offline.
    pub(super) offline_strays: ChunkSet<TopicPartition>,
    coordinator: TxnSummary,
    /// The coordinator's past transactions, once a damaged log or a hanging transaction has needed them.
    pub(super) history: Option<TxnHistory>,
    /// The producers that have a marker in the state of any online log.
    pub(super) with_marker: ChunkSet<ProducerId>,
    pub(super) has_damaged_coordinator: bool,
    pub(super) highest_producer_id: Option<ProducerId>,
}

impl Survey {
    /// Surveys a directory without changing it. Damage counts only if confirmed reads find it too.
    pub(super) fn take(
        files: &mut PerformFileOp<'_>,
        format: MetadataFormat,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<Self, MaintenanceError> {
        let mut overlay = Overlay::default();
        let survey = Self::take_once(&mut |op| overlay.perform(files, op), format, progress)?;
        if survey.damage.is_empty() {
            return Ok(survey);
        }
        drop(survey);
        overlay = Overlay::default();
        let files = &mut |op| perform_confirmed(files, op);
        Self::take_once(&mut |op| overlay.perform(files, op), format, progress)
    }

    fn take_once(
        files: &mut PerformFileOp<'_>,
        format: MetadataFormat,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<Self, MaintenanceError> {
        let mut open = OfflineStore::open(files, format, super::NO_TIME)?;
        let mut survey = Self { is_usable: open.is_usable(), ..Self::default() };
        if survey.is_usable {
            let ids: Vec<PartitionId> = open.store.logs.by_id.keys().copied().collect();
            let total_bytes = ids.iter().map(|id| open.store.log_bytes(*id)).sum();
            let mut done_bytes = 0;
            for id in ids {
                survey.add_log(&mut open, id, &mut |bytes| {
                    done_bytes += bytes;
                    progress(Progress { done_bytes, total_bytes });
                })?;
            }
            survey.verified_bytes = total_bytes;
            let has_hanging = survey
                .logs
                .iter()
                .any(|log| log.transactions.iter().any(|run| survey.is_hanging(log, run)));
            if has_hanging && survey.history.is_none() {
                survey.history = Some(open.read_history()?);
            }
        }
        survey.damage = without_repetitions(open.store.damage().since(0).cloned().collect());
        survey.add_unlisted(&open);
        survey.report_hanging_transactions();
        Ok(survey)
    }

    fn add_log(
        &mut self,
        open: &mut OfflineStore<'_, '_>,
        id: PartitionId,
        on_read: &mut dyn FnMut(u64),
    ) -> Result<(), MaintenanceError> {
        let log = &open.store.logs.by_id[&id];
        let topic = log.topic.clone();
        let log_start = log.log_start;
        let is_offline = log.offline;
        if !is_in(open.metadata.as_deref(), id) {
            self.strays.insert(id);
            self.offline_strays.extend(is_offline.then_some(topic));
            return Ok(());
        }
        self.partitions += u64::from(id != PartitionId::METADATA);
        let small_files = corrupt_small_files(open.files, log)?;
        let mut reports: Vec<Damage> = small_files
            .iter()
            .map(|(path, _)| {
                Damage::new(path, "is corrupt", Impact::Recovered).in_partition(&topic)
            })
            .collect();
        let mut restored = Vec::new();
        let mut damaged = Vec::new();
        let spans = open.spans(id);
        for span in &spans {
            let inspection = open.inspect(id, span.clone(), on_read)?;
            let found = inspection
                .reports(&topic, if is_offline { Impact::Offline } else { Impact::Unreadable });
            if found.iter().any(|damage| damage.impact == Impact::Recovered) {
                restored.push(span.clone());
            }
            reports.extend(found);
            damaged.extend(inspection.damaged.into_iter().map(|range| (span.clone(), range)));
        }
        reports.into_iter().for_each(|damage| open.store.logs.damage.log.report(damage));
        let is_removed = |(span, (of, range)): &(&SegmentSpan, &(SegmentSpan, DamagedRange))| {
            *span == of && range.bytes.start == 0 && range.file_length == Some(0)
        };
        let removed_segments =
            spans[..spans.len() - 1].iter().zip(&damaged).take_while(is_removed).count();
        let needs_scan = is_offline || damaged.len() > removed_segments;
        let scanned = if needs_scan { &spans[removed_segments..] } else { &[] };
        let (transactions, untraced_producers) = self.analyse(open, id, scanned, &damaged)?;
        if topic.topic.as_str() == TRANSACTION_STATE_TOPIC {
            self.has_damaged_coordinator |= !damaged.is_empty();
            open.for_each_record(id, &mut |key, value| {
                key.into_iter().for_each(|key| self.coordinator.replay(key, value));
            })?;
        }
        if !(restored.is_empty()
            && damaged.is_empty()
            && transactions.is_empty()
            && small_files.is_empty())
        {
            self.logs.push(SurveyedLog {
                id,
                topic,
                log_start,
                restored,
                damaged,
                removed_segments,
                transactions,
                untraced_producers,
                small_files,
            });
        }
        Ok(())
    }

    /// Returns the affected and the open transactions of a log, and the producers with a transaction that
    /// may have lain entirely within its damage.
    fn analyse(
        &mut self,
        open: &mut OfflineStore<'_, '_>,
        id: PartitionId,
        scanned: &[SegmentSpan],
        damaged: &[(SegmentSpan, DamagedRange)],
    ) -> Result<(Vec<TransactionRun>, ChunkSet<ProducerId>), MaintenanceError> {
        let mut markers = RemainingMarkers::default();
        let untraced = if damaged.is_empty() {
            ChunkSet::new()
        } else {
            self.consult_coordinator(open, id, &mut markers)?
        };
        let history = self.history.take();
        let evidence = LogEvidence {
            partition: &open.store.logs.by_id[&id].topic.clone(),
            history: if let Some(history) = &history { history } else { &TxnHistory::default() },
            markers: &markers,
            gap_starts: &gap_starts(damaged),
        };
        let transactions = self.transactions(open, id, scanned, GapAnalysis::new(evidence))?;
        self.history = history;
        Ok((transactions, untraced))
    }

    /// Reads the coordinator's logs and the markers of a damaged log. Returns the producers
    /// with a transaction that may have lain entirely within the damage.
    fn consult_coordinator(
        &mut self,
        open: &mut OfflineStore<'_, '_>,
        id: PartitionId,
        markers: &mut RemainingMarkers,
    ) -> Result<ChunkSet<ProducerId>, MaintenanceError> {
        let topic = open.store.logs.by_id[&id].topic.clone();
        let history = match &mut self.history {
            Some(history) => history,
            unread => unread.insert(open.read_history()?),
        };
        open.for_each_part(id, &mut |part| {
            if let SegmentPart::Batch(batch) = part {
                markers.add(&batch.header, batch.marker().map(|(decision, _)| decision));
            }
        })?;
        let producers = open.partitions.get(&id).into_iter().flat_map(Partition::producers);
        let ended = producers.filter(|it| it.coordinator_epoch >= 0).map(|it| it.producer_id);
        Ok(history.producers_without_trace(&topic, markers, ended))
    }

    /// Returns the affected and the open transactions of a log, from these segments or else from its state.
    fn transactions(
        &mut self,
        open: &mut OfflineStore<'_, '_>,
        id: PartitionId,
        scanned: &[SegmentSpan],
        mut analysis: GapAnalysis<'_>,
    ) -> Result<Vec<TransactionRun>, MaintenanceError> {
        let partition = open.partitions.remove(&id);
        let producers: Vec<_> = partition.iter().flat_map(Partition::producers).collect();
        let mut highest = producers.iter().map(|producer| producer.producer_id).max();
        let ended = producers.iter().filter(|it| it.coordinator_epoch >= 0);
        self.with_marker.extend(ended.map(|it| it.producer_id));
        for span in scanned {
            open.walk(span.clone(), &mut |part| match part {
                SegmentPart::Batch(batch) => {
                    highest = highest.max(Some(batch.header.producer_id));
                    analysis.on_batch(&batch.header, batch.marker().map(|(decision, _)| decision));
                }
                SegmentPart::Damaged(range) => {
                    analysis.on_gap(&gap_of(&range, partition.as_ref()));
                }
            })?;
        }
        if let Some(partition) = partition.as_ref().filter(|_| scanned.is_empty()) {
            analysis.on_saved_state(partition, partition.log_end());
        }
        self.highest_producer_id = self.highest_producer_id.max(highest);
        open.partitions.extend(partition.map(|partition| (id, partition)));
        Ok(analysis.finish())
    }

    fn add_unlisted(&mut self, open: &OfflineStore<'_, '_>) {
        if !self.is_usable && self.damage.iter().all(|it| it.impact != Impact::CannotStart) {
            let problem = match open.store.has_failed() {
                true => "and the journal do not match the logs",
                false => "is missing or has a record that this release cannot decode",
            };
            let file = if open.store.has_failed() {
                files::CHECKPOINTS[0].into()
            } else {
                format!("{METADATA_TOPIC}-0")
            };
            self.damage.push(Damage::new(file, problem, Impact::CannotStart));
        }
        let has_ranges: ChunkSet<&TopicPartition> = self
            .logs
            .iter()
            .filter(|log| !log.damaged.is_empty() || !log.restored.is_empty())
            .map(|log| &log.topic)
            .collect();
        let offline = self.damage.iter().filter(|damage| damage.impact == Impact::Offline);
        // The lost turns may have deleted a log, whose files are then missing for a good reason.
        let deleted: ChunkSet<_> =
            self.strays.iter().map(|id| &open.store.logs.by_id[id].topic).collect();
        for damage in offline {
            let Some(topic) = &damage.partition else { continue };
            if has_ranges.contains(topic) || deleted.contains(topic) {
                continue;
            }
            let logs = &open.store.logs;
            let log = logs.by_dir.get(&files::dir_name(topic)).and_then(|id| logs.by_id.get(id));
            let is_below_start =
                log.zip(damage.offsets.as_ref()).is_some_and(|(log, it)| it.end <= log.log_start);
            if is_below_start && damage.kind != DamageKind::NotImported {
                self.damaged_below_start.insert(topic.clone());
            } else {
                self.unlisted.insert(topic.clone());
            }
        }
    }

    /// Returns whether the coordinator will never end this transaction.
    fn is_hanging(&self, log: &SurveyedLog, run: &TransactionRun) -> bool {
        run.is_open() && !self.coordinator.is_open(run.producer_id, &log.topic)
    }

    fn report_hanging_transactions(&mut self) {
        let mut reports = Vec::new();
        for log in
            self.logs.iter().filter(|log| log.damaged.is_empty() && !self.has_damaged_coordinator)
        {
            for run in log.transactions.iter().filter(|run| self.is_hanging(log, run)) {
                let problem = format!(
                    "has an open transaction of producer {} that the coordinator does not know, which blocks read_committed consumers",
                    run.producer_id
                );
                let damage = Damage::new(&log.topic, problem, Impact::Unreadable);
                reports.push(damage.in_partition(&log.topic).at_offsets(run.offsets.clone()));
            }
        }
        self.damage.extend(reports);
    }
}

/// Describes a damaged range. `saved` is the partition if the log is online, because its snapshot and its
/// transaction index then show what happened there.
fn gap_of<'a>(range: &DamagedRange, saved: Option<&'a Partition>) -> Gap<'a> {
    let bytes = range.bytes.end - range.bytes.start;
    let offsets = range.offsets.end - range.offsets.start;
    // A bare header stands for lost journal turns, whose size is unknown.
    let is_size_unknown = bytes == BatchHeader::LENGTH as u64;
    // A range can be too small for its offsets, if a misdirected write put a later batch there.
    let may_have_marker =
        offsets > 1 || (offsets == 1 && (is_size_unknown || bytes == MARKER_BYTES));
    // An ABORT marker would need an offset too.
    Gap {
        offsets: range.offsets.clone(),
        may_have_marker,
        commits_max: u64::MAX,
        quarantines: false,
        saved,
    }
}

fn gap_starts(damaged: &[(SegmentSpan, DamagedRange)]) -> ChunkSet<Offset> {
    let with_offsets = damaged.iter().filter(|(_, range)| !range.offsets.is_empty());
    with_offsets.map(|(_, range)| range.offsets.start).collect()
}

/// Drops the reports for the batches that stand in for lost journal turns, which are reported as
/// journal damage, and those that a more exact report repeats.
fn without_repetitions(all: Vec<Damage>) -> Vec<Damage> {
    let key = |damage: &Damage| Some((damage.partition.clone()?, damage.offsets.clone()?));
    let mut covered: ChunkMap<TopicPartition, Vec<core::ops::Range<Offset>>> = Default::default();
    let mut kept = Vec::new();
    for damage in all {
        if let Some((partition, offsets)) = key(&damage)
            && damage.impact.needs_operator()
        {
            let known = covered.entry(partition).or_default();
            if damage.impact == Impact::Offline
                && known.iter().any(|it| it.contains(&offsets.start))
            {
                continue;
            }
            known.push(offsets);
        }
        kept.push(damage);
    }
    kept
}

/// Returns the text files of a log that cannot be parsed, with their correct contents. A broker
/// reads them only if the checkpoint is lost.
fn corrupt_small_files(
    files: &mut PerformFileOp<'_>,
    log: &Log,
) -> Result<Vec<(FilePath, Bytes)>, MaintenanceError> {
    type IsValid<'a> = &'a dyn Fn(&[u8]) -> bool;
    let is_offset = |text: &[u8]| files::parse_offset_file(text).is_some();
    let all: [(&str, IsValid<'_>, _); 4] = [
        (
            files::PARTITION_METADATA,
            &|text| files::parse_partition_metadata(text) == Some(log.id.topic_id),
            files::partition_metadata(log.id.topic_id),
        ),
        (
            files::LEADER_EPOCHS,
            &|text| files::parse_leader_epochs(text).is_some(),
            files::leader_epochs(&log.durable.leader_epochs),
        ),
        (files::LOG_START, &is_offset, files::format_offset_file(log.log_start)),
        (files::CLEANED_TO, &is_offset, files::format_offset_file(log.cleaned.holes_end)),
    ];
    let mut corrupt = Vec::new();
    for (name, is_valid, correct) in all {
        let path = files::path_in_dir(&log.dir.name, name);
        let text = read(files, &path, 0, SMALL_FILE_BYTES_MAX)?;
        if !text.is_empty() && !is_valid(&text) {
            corrupt.push((path, correct.into()));
        }
    }
    Ok(corrupt)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_that_is_too_small_for_its_offsets_may_have_had_a_marker() {
        let range = DamagedRange { bytes: 491..537, offsets: 8..21, file_length: None };
        assert!(gap_of(&range, None).may_have_marker);
    }
}
