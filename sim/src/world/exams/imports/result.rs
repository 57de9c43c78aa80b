//! Verifies the result of an import.

use verdict_core::store::StoreConfig;
use verdict_core::store::import::{
    self, CHECKPOINT_FILES, ImportedLog, ImportedSegment, KafkaLog, checkpoint,
};
use verdict_core::types::{PartitionId, TopicPartition};

use super::{kafka, pick};
use crate::disk::{Folder, SimDisk};
use crate::world::Env;
use crate::world::exams::desk::{holds, same};
use crate::world::exams::files::{self, INDEX_INTERVAL, Segment, in_snapshot, name};
use crate::world::exams::storage::Bench;
use crate::world::exams::{Graded, Wrong};

/// Checks that the log imported from a directory consists of the given segments.
pub(super) fn is_taken_over(
    env: &mut Env,
    log: &KafkaLog,
    all: &[Segment],
    (from, imported): (&Folder, ImportedLog),
) -> Graded {
    let (right, end) = (kafka::folder(all), kafka::end(all));
    let kept = &all[all.partition_point(|segment| segment.base <= log.log_start) - 1..];
    let segments = kept.iter().enumerate().map(|(at, segment)| ImportedSegment {
        base: segment.base,
        size: segment.size(),
        is_closed: at + 1 < kept.len(),
    });
    same("imported segments", &imported.segments, &segments.collect())?;
    same(
        "start and end offset of the imported log",
        (imported.log_start, imported.log_end),
        (log.log_start, end),
    )?;
    // A new leader epoch may have started at the end of a torn log.
    let newest = kafka::epochs(all).last().map_or(-1, |(epoch, _)| *epoch);
    let begun = i32::from(log.recovery_point.is_some());
    holds(
        "leader epoch of the imported log must be that of its last batch, or one higher after a \
         crash",
        (newest..=newest + begun).contains(&imported.leader_epoch),
    )?;

    let (mut disk, folder_name) = (SimDisk::default(), import::folder_name(&log.topic));
    disk.put(&folder_name, from, &imported).map_err(Wrong)?;
    let folder = disk.folder(&folder_name);
    same(
        "partition parsed from the directory name",
        import::partition_of(&folder_name).as_ref(),
        Some(&log.topic),
    )?;
    let id = import::topic_id_of(folder.bytes("partition.metadata"));
    same("topic id in partition.metadata", id, Some(log.id.topic_id))?;
    for segment in files::in_order(&folder, INDEX_INTERVAL)? {
        for file in ["timeindex", "txnindex"].map(|kind| name(segment.base, kind)) {
            same(&file, folder.bytes(&file), right.bytes(&file))?;
        }
    }
    let [told, right] = [&folder, &right].map(|it| in_snapshot(it.bytes(&name(end, "snapshot"))));
    same("producer snapshot of the imported log", told, right)?;
    starts(env, log, kept, (disk, imported))
}

/// Checks that a store serves the imported log unchanged, even without its checkpoint, and does not
/// serve a log that was not imported.
fn starts(
    env: &mut Env,
    log: &KafkaLog,
    all: &[Segment],
    (mut disk, imported): (SimDisk, ImportedLog),
) -> Graded {
    let range = (imported.log_start, imported.log_end);
    let mut logs = vec![imported];
    let is_alone = pick(env, 4) < 3;
    if !is_alone {
        let topic = TopicPartition::new(log.topic.topic.clone(), 0);
        let missing = import::missing(PartitionId { partition: 0, ..log.id }, topic);
        disk.put(&missing.topic.to_string(), &Folder::default(), &missing).map_err(Wrong)?;
        logs.push(missing);
    }
    let has_checkpoint = !is_alone || pick(env, 3) < 2;
    if has_checkpoint {
        CHECKPOINT_FILES.iter().for_each(|name| disk.replace(name, Some(checkpoint(&logs))));
        let damaged = disk.logs().map_err(Wrong)?.iter().filter(|log| log.is_damaged).count();
        same("number of logs that the export reports as damaged", damaged, logs.len() - 1)?;
    }
    let config = StoreConfig { journal_bytes: 512, ..StoreConfig::default() };
    let mut bench = Bench::new(env, config, disk);
    bench.open(log.id)?;
    same("number of logs that the store does not serve", bench.life.faults.len(), logs.len() - 1)?;
    same("start and end offset in the store", bench.store.log_range(log.id), Some(range))?;
    if range.0 == range.1 {
        return Ok(());
    }
    if has_checkpoint {
        same("number of segment reads during startup", bench.life.thrift.reads, 0)?;
        let first_dirty = log.clean_end.unwrap_or(0).clamp(range.0, range.1);
        let dirty = all.iter().rfind(|it| it.base <= first_dirty && first_dirty < range.1);
        let since_ms = dirty.and_then(|it| it.batches.first()).map(|it| it.header.max_timestamp);
        let told = bench.store.cleanable(log.id, range.1, i64::MAX);
        let told = told.map(|told| (told.first_dirty, told.end, told.dirty_since_ms));
        same(
            "cleanable range and oldest dirty timestamp",
            told,
            Some((first_dirty, range.1, since_ms.unwrap_or(-1))),
        )?;
    }
    bench.knows(log.id, log.log_start, all)
}
