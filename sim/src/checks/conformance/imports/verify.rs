//! Verifies the result of an import.

use verdict_core::store::StoreConfig;
use verdict_core::store::import::{
    self, CHECKPOINT_FILES, ImportedLog, ImportedSegment, KafkaLog, checkpoint,
};
use verdict_core::types::{PartitionId, TopicPartition};

use super::{kafka_log, pick};
use crate::checks::conformance::files::{INDEX_INTERVAL, ParsedSegment, file_name, parse_snapshot};
use crate::checks::conformance::harness::{check_eq, check_that};
use crate::checks::conformance::storage_model::StoreHarness;
use crate::checks::conformance::{CheckFailure, CheckResult, files};
use crate::env::Env;
use crate::env::disk::{LogDirCopy, SimDisk};

/// Checks that the log imported from a directory consists of the given segments.
pub(super) fn check_imported(
    env: &mut Env,
    log: &KafkaLog,
    all: &[ParsedSegment],
    from: &LogDirCopy,
    imported: ImportedLog,
) -> CheckResult {
    let expected = kafka_log::log_dir(all);
    let end = kafka_log::end_offset(all);
    let kept = &all[all.partition_point(|segment| segment.base <= log.log_start) - 1..];
    let segments = kept.iter().enumerate().map(|(at, segment)| ImportedSegment {
        base: segment.base,
        size: segment.size(),
        is_closed: at + 1 < kept.len(),
    });
    check_eq("imported segments", &imported.segments, &segments.collect())?;
    check_eq(
        "start and end offset of the imported log",
        (imported.log_start, imported.log_end),
        (log.log_start, end),
    )?;
    // A new leader epoch may have started at the end of a torn log.
    let newest = kafka_log::epochs(all).last().map_or(-1, |(epoch, _)| *epoch);
    let begun = i32::from(log.recovery_point.is_some());
    check_that(
        "leader epoch of the imported log must be that of its last batch, or one higher after a \
         crash",
        (newest..=newest + begun).contains(&imported.leader_epoch),
    )?;

    let mut disk = SimDisk::default();
    let folder_name = import::folder_name(&log.topic);
    disk.put(&folder_name, from, &imported).map_err(CheckFailure)?;
    let dir = disk.copy_dir(&folder_name);
    check_eq(
        "partition parsed from the directory name",
        import::partition_of(&folder_name).as_ref(),
        Some(&log.topic),
    )?;
    let id = import::topic_id_of(dir.bytes("partition.metadata"));
    check_eq("topic id in partition.metadata", id, Some(log.id.topic_id))?;
    for segment in files::check_log_dir(&dir, INDEX_INTERVAL)? {
        for file in ["timeindex", "txnindex"].map(|kind| file_name(segment.base, kind)) {
            check_eq(&file, dir.bytes(&file), expected.bytes(&file))?;
        }
    }
    let [actual, expected] =
        [&dir, &expected].map(|copy| parse_snapshot(copy.bytes(&file_name(end, "snapshot"))));
    check_eq("producer snapshot of the imported log", actual, expected)?;
    check_store_starts(env, log, kept, disk, imported)
}

/// Checks that a store serves the imported log unchanged, even without its checkpoint, and does not
/// serve a log that was not imported.
fn check_store_starts(
    env: &mut Env,
    log: &KafkaLog,
    all: &[ParsedSegment],
    mut disk: SimDisk,
    imported: ImportedLog,
) -> CheckResult {
    let range = (imported.log_start, imported.log_end);
    let mut logs = vec![imported];
    let is_only_log = pick(env, 4) < 3;
    if !is_only_log {
        let topic = TopicPartition::new(log.topic.topic.clone(), 0);
        let missing = import::missing(PartitionId { partition: 0, ..log.id }, topic);
        disk.put(&missing.topic.to_string(), &LogDirCopy::default(), &missing)
            .map_err(CheckFailure)?;
        logs.push(missing);
    }
    let has_checkpoint = !is_only_log || pick(env, 3) < 2;
    if has_checkpoint {
        CHECKPOINT_FILES.iter().for_each(|name| disk.replace(name, Some(checkpoint(&logs))));
        let damaged =
            disk.logs().map_err(CheckFailure)?.iter().filter(|log| log.is_damaged).count();
        check_eq("number of logs that the export reports as damaged", damaged, logs.len() - 1)?;
    }
    let config = StoreConfig { journal_bytes: 512, ..StoreConfig::default() };
    let mut harness = StoreHarness::new(env, config, disk);
    harness.open(log.id)?;
    check_eq(
        "number of logs that the store does not serve",
        harness.incarnation.fatal_errors.len(),
        logs.len() - 1,
    )?;
    check_eq("start and end offset in the store", harness.store.log_range(log.id), Some(range))?;
    if range.0 == range.1 {
        return Ok(());
    }
    if has_checkpoint {
        check_eq("number of segment reads during startup", harness.incarnation.io_audit.reads, 0)?;
        let first_dirty = log.clean_end.unwrap_or(0).clamp(range.0, range.1);
        let dirty =
            all.iter().rfind(|segment| segment.base <= first_dirty && first_dirty < range.1);
        let since_ms = dirty
            .and_then(|segment| segment.batches.first())
            .map(|batch| batch.header.max_timestamp);
        let actual = harness.store.cleanable(log.id, range.1, i64::MAX);
        let actual = actual.map(|actual| (actual.first_dirty, actual.end, actual.dirty_since_ms));
        check_eq(
            "cleanable range and oldest dirty timestamp",
            actual,
            Some((first_dirty, range.1, since_ms.unwrap_or(-1))),
        )?;
    }
    harness.check_sizes_and_timestamps(log.id, log.log_start, all)
}
