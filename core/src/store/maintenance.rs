//! Checks and repairs the data directory of a stopped broker.

use alloc::boxed::Box;
use core::any::Any;

use bytes::Bytes;
use verdict_store::maintenance as offline;
pub use verdict_store::maintenance::{MaintenanceError, PerformFileOp};
use verdict_store::{Metadata, MetadataFormat};

use crate::backup::RestoreTime;
use crate::batch::BatchBuilder;
use crate::damage::{CheckReport, Progress, RepairReport};
use crate::metadata::import::KafkaMetadata;
use crate::metadata::records::{MetadataRecord, RegisterBrokerRecord};
use crate::metadata::starts_snapshot;
use crate::types::{PartitionId, ProducerId};

const FORMAT: MetadataFormat =
    MetadataFormat { empty: || Box::new(ReplayedMetadata::default()), starts_snapshot };

#[derive(Default)]
struct ReplayedMetadata {
    image: KafkaMetadata,
    last_start: Option<RegisterBrokerRecord>,
}

impl Metadata for ReplayedMetadata {
    fn apply(&mut self, record: &Bytes) -> bool {
        if let Ok(MetadataRecord::RegisterBroker(start)) = MetadataRecord::decode(record) {
            self.last_start = Some(start);
        }
        self.image.apply(record).is_ok()
    }

    fn has_partition(&self, id: PartitionId) -> bool {
        let topic = self.image.topics().get(&id.topic_id);
        topic.is_some_and(|topic| topic.partitions.contains_key(&id.partition))
    }

    fn reservation_including(&self, id: ProducerId) -> Option<Bytes> {
        self.image.reservation_including(id)
    }
}

/// Verifies the checkpoints, the journal, every batch, the indexes and snapshots, and that the
/// transaction coordinator knows every open transaction. Only reads from `files`.
///
/// # Errors
/// Fails if the directory cannot be read. Damage is not an error.
pub fn check(
    files: &mut PerformFileOp<'_>,
    progress: &mut dyn FnMut(Progress),
) -> Result<CheckReport, MaintenanceError> {
    offline::check(files, FORMAT, progress)
}

/// Plans the repair of a data directory, and carries it out if `apply` is set. An interrupted repair
/// can be run again. `now_ms` is the wall-clock time, which keeps the producers whose records have old
/// timestamps.
///
/// # Errors
/// Fails if the directory cannot be read or written.
pub fn repair(
    files: &mut PerformFileOp<'_>,
    apply: bool,
    now_ms: i64,
    progress: &mut dyn FnMut(Progress),
) -> Result<RepairReport, MaintenanceError> {
    offline::repair(files, FORMAT, apply, now_ms, progress)
}

/// Returns the metadata with which a broker would start, or `None` if damage prevents the start.
/// Only reads from `files`.
///
/// # Errors
/// Fails if the directory cannot be read.
pub fn read_metadata(
    files: &mut PerformFileOp<'_>,
) -> Result<Option<KafkaMetadata>, MaintenanceError> {
    let Some(metadata) = offline::read_metadata(files, FORMAT)? else { return Ok(None) };
    let metadata = (metadata as Box<dyn Any>).downcast::<ReplayedMetadata>();
    Ok(Some(metadata.expect("the format has created it").image))
}

/// Recovers a data directory as a broker does, and leaves it as after a clean shutdown.
///
/// # Errors
/// Fails if the directory cannot be read or written, or if it needs a repair.
pub fn recover(files: &mut PerformFileOp<'_>, now_ms: i64) -> Result<(), MaintenanceError> {
    offline::recover(files, FORMAT, now_ms)
}

/// Recovers a restored directory, and records a start with a leader epoch above all that clients can
/// have seen, so that consumers detect the truncation of the logs. The directory also inherits the
/// retention defaults of its source.
#[doc(hidden)]
pub fn recover_restored(
    files: &mut PerformFileOp<'_>,
    time: RestoreTime,
) -> Result<(), MaintenanceError> {
    offline::recover_and_append(files, FORMAT, time.now_ms, |metadata, offset| {
        let metadata = (metadata as &dyn Any).downcast_ref::<ReplayedMetadata>();
        let metadata = metadata.expect("the format has created it");
        let mut start = metadata.last_start.clone()?;
        let epoch = time.leader_epoch(i32::try_from(start.broker_epoch - 1).unwrap_or(i32::MAX));
        start.broker_epoch = i64::from(epoch) + 1;
        let mut records = metadata.image.inheritance_records();
        records.push(MetadataRecord::RegisterBroker(start).encode());
        let add = |batch: BatchBuilder, record| batch.record(None, Some(record), &[]);
        let batch = records.into_iter().fold(BatchBuilder::new(time.now_ms), add).build();
        // An export and a conversion continue from the highest epoch of any batch.
        Some(batch.store_at(offset, epoch, None))
    })
}
