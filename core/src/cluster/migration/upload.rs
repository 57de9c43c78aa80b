//! Creates a cluster from existing logs. The logs are written as if a broker had led them and then
//! left.
//!
//! The first metadata object is written last and commits the upload. Segments left by an incomplete
//! upload are unreferenced, and the partition leaders delete them.

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::batch::StoredBatch;
use crate::cluster::chain::envelope;
use crate::cluster::chain::envelope::BucketObjectKind;
use crate::cluster::chain::envelope::ObjectHeader;
use crate::cluster::logs::checkpoint_format::CheckpointEncoder;
use crate::cluster::logs::image::FlushedPrefix;
use crate::cluster::logs::log_state::ProducerExpiry;
use crate::cluster::logs::remote_segment::{DEFAULT_INDEX_INTERVAL_BYTES, RemoteSegmentBuilder};
use crate::cluster::metadata::entry::{self, FORMAT, MetadataEntry};
use crate::cluster::{BucketOp, Incarnation, Leadership, keys};
use crate::metadata::import::KafkaMetadata;
use crate::metadata::records::MetadataRecord;
use crate::metadata::retention_pause::RetentionPause;
use crate::store::export::ExportedLog;
use crate::types::Offset;

/// The size at which a remote segment is rolled.
const SEGMENT_BYTES: u64 = 32 << 20;

/// Returns the key of a cluster's first metadata object.
#[must_use]
pub fn founding_key() -> String {
    keys::metadata(0)
}

/// Returns the nonce of the writer of the first metadata object.
#[must_use]
pub fn founded_by(object: &Bytes) -> Option<u128> {
    envelope::unpack(object).ok().map(|(header, _)| header.nonce)
}

/// An upload of logs into a bucket.
#[derive(Debug)]
pub struct BucketUpload {
    nonce: u128,
    /// A synthetic incarnation. It cannot collide with a broker's, which is a metadata object
    /// number.
    incarnation: Incarnation,
    epoch: i32,
    encoder: CheckpointEncoder,
    retention_paused_until_ms: Option<i64>,
}

/// One log of an upload.
#[derive(Debug)]
pub struct UploadingLog {
    leadership: Leadership,
    number: u64,
    log_start: Offset,
    log_end: Offset,
    prefix: FlushedPrefix,
    /// The batches of the next segment, and (next field) their size in bytes.
    batches: Vec<StoredBatch>,
    bytes: u64,
}

impl BucketUpload {
    /// Creates an upload with a unique `nonce`, for logs whose leader epochs are at most `epoch`.
    #[must_use]
    pub fn new(nonce: u128, epoch: i32) -> Self {
        let incarnation =
            Incarnation(Incarnation::SYNTHETIC | u64::try_from(nonce >> 66).unwrap_or(0));
        Self {
            nonce,
            incarnation,
            epoch: epoch.max(0),
            encoder: CheckpointEncoder::default(),
            retention_paused_until_ms: None,
        }
    }

    /// Pauses retention on all brokers of the cluster until this wall-clock time.
    #[doc(hidden)]
    #[must_use]
    pub fn with_retention_paused_until(self, end_ms: Option<i64>) -> Self {
        Self { retention_paused_until_ms: end_ms, ..self }
    }

    /// Begins the upload of a log.
    #[must_use]
    pub fn begin(&self, log: &ExportedLog) -> UploadingLog {
        let ExportedLog { id, log_start, log_end, clean_end, .. } = *log;
        let prefix = FlushedPrefix {
            end: log_start,
            clean_end,
            holes_end: log_end,
            ..FlushedPrefix::default()
        };
        let leadership = Leadership::new(id, self.epoch);
        let number = self.incarnation.0;
        UploadingLog {
            leadership,
            number,
            log_start,
            log_end,
            prefix,
            batches: Vec::new(),
            bytes: 0,
        }
    }

    /// Finishes a log whose segments have all been cut. `snapshot` is preferred for the producer
    /// state, because it also covers producers whose batches were deleted.
    pub fn end(&mut self, mut log: UploadingLog, snapshot: Option<Bytes>) {
        log.prefix.end = log.log_end;
        log.prefix.log_state.producers = snapshot.unwrap_or(log.prefix.log_state.producers);
        self.encoder.put(log.leadership, log.log_start, &log.prefix, &[]);
    }

    /// Returns the final PUTs, which must be performed in order.
    #[must_use]
    pub fn finish(self, metadata: &KafkaMetadata) -> [BucketOp; 2] {
        let Self { nonce, incarnation, epoch, encoder, retention_paused_until_ms } = self;
        let mut entries = vec![MetadataEntry::Bootstrap { format: FORMAT }];
        let mut records = metadata.records(-1, metadata.cluster_id(), epoch);
        records.retain(|record| match MetadataRecord::decode(record) {
            Ok(MetadataRecord::ProducerIds { next, .. }) => {
                entries.push(MetadataEntry::ProducerIds { count: next });
                false
            }
            other => !matches!(other, Ok(MetadataRecord::RegisterBroker(_))),
        });
        records.extend(metadata.inheritance_records());
        records.extend(retention_paused_until_ms.map(|ms| RetentionPause::Until(ms).record()));
        entries.extend([
            MetadataEntry::Records { proposal: 0, records },
            MetadataEntry::Imported { incarnation, epoch },
        ]);
        let create = |key, kind, content| BucketOp::Create {
            key,
            data: envelope::pack(ObjectHeader { kind, writer: incarnation, nonce }, content),
        };
        [
            create(keys::checkpoint(incarnation, 0), CheckpointEncoder::KIND, encoder.finish()),
            create(founding_key(), BucketObjectKind::Metadata, vec![entry::encode(&entries)]),
        ]
    }
}

impl UploadingLog {
    /// Adds the next batch. Returns the PUT of a segment if one is full.
    pub fn add(&mut self, batch: StoredBatch) -> Option<BucketOp> {
        if (self.log_start..self.log_end).contains(&batch.last_offset()) {
            self.bytes += batch.size() as u64;
            self.batches.push(batch);
        }
        if self.bytes >= SEGMENT_BYTES { self.cut() } else { None }
    }

    /// Rolls the current remote segment and returns its PUT. Call this at the end of each source
    /// segment, because retention deletes whole segments.
    pub fn cut(&mut self) -> Option<BucketOp> {
        let batches = core::mem::take(&mut self.batches);
        let prefix = &mut self.prefix;
        // The log start offset may be in the middle of a batch.
        let base = prefix.end.min(batches.first()?.base_offset());
        let mut builder = RemoteSegmentBuilder::new(
            self.leadership,
            self.number,
            base,
            Some(DEFAULT_INDEX_INTERVAL_BYTES),
        );
        for batch in &batches {
            builder.add(batch);
        }
        let (segment, op) = builder.roll()?;
        prefix.log_state = prefix.log_state.after(
            self.leadership.partition,
            self.log_start,
            base,
            &batches,
            ProducerExpiry::NEVER,
        );
        prefix.segments.push(segment);
        prefix.end = segment.end;
        self.bytes = 0;
        Some(op)
    }
}
