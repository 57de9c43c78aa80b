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
use crate::cluster::chain::object::{self, Kind, Stamp};
use crate::cluster::logs::described::Described;
use crate::cluster::logs::image::{Front, Led};
use crate::cluster::logs::piece::Filling;
use crate::cluster::metadata::entry::{self, Entry, FORMAT};
use crate::cluster::{BucketOp, Life, keys};
use crate::meta::import::KafkaMetadata;
use crate::meta::records::MetaRecord;
use crate::store::export::ExportedLog;
use crate::types::Offset;

/// The size at which a remote segment is rolled.
const PIECE_BYTES: u64 = 32 << 20;
/// A current time and producer expiration under which no producer expires. The first leader expires
/// them by its own clock.
const FORGETS_NOBODY: (i64, i64) = (0, i64::MAX);

/// Returns the key of a cluster's first metadata object.
#[must_use]
pub fn founding_key() -> String {
    keys::metadata(0)
}

/// Returns the nonce of the writer of the first metadata object.
#[must_use]
pub fn founded_by(object: &Bytes) -> Option<u128> {
    object::unpack(object).ok().map(|(stamp, _)| stamp.nonce)
}

/// An upload of logs into a bucket.
#[derive(Debug)]
pub struct Arrival {
    nonce: u128,
    /// A synthetic incarnation. It cannot collide with a broker's, which is a metadata object
    /// number.
    life: Life,
    epoch: i32,
    described: Described,
}

/// One log of an upload.
#[derive(Debug)]
pub struct ArrivingLog {
    of: Led,
    number: u64,
    log_start: Offset,
    log_end: Offset,
    front: Front,
    /// The batches of the next segment, and (next field) their size in bytes.
    batches: Vec<StoredBatch>,
    bytes: u64,
}

impl Arrival {
    /// Creates an upload with a unique `nonce`, for logs whose leader epochs are at most `epoch`.
    #[must_use]
    pub fn new(nonce: u128, epoch: i32) -> Self {
        let life = Life(1 << 62 | u64::try_from(nonce >> 66).unwrap_or(0));
        Self { nonce, life, epoch: epoch.max(0), described: Described::default() }
    }

    /// Begins the upload of a log.
    #[must_use]
    pub fn begin(&self, log: &ExportedLog) -> ArrivingLog {
        let ExportedLog { id, log_start, log_end, clean_end, .. } = *log;
        let front = Front { end: log_start, clean_end, holes_end: log_end, ..Front::default() };
        let (of, number) = ((id, self.epoch), self.life.0);
        ArrivingLog { of, number, log_start, log_end, front, batches: Vec::new(), bytes: 0 }
    }

    /// Finishes a log whose segments have all been cut. `snapshot` is preferred for the producer
    /// state, because it also covers producers whose batches were deleted.
    pub fn end(&mut self, mut log: ArrivingLog, snapshot: Option<Bytes>) {
        log.front.end = log.log_end;
        log.front.known.producers = snapshot.unwrap_or(log.front.known.producers);
        self.described.put(log.of, log.log_start, &log.front, &[]);
    }

    /// Returns the final PUTs, which must be performed in order.
    #[must_use]
    pub fn finish(self, metadata: &KafkaMetadata) -> [BucketOp; 2] {
        let Self { nonce, life, epoch, described } = self;
        let mut entries = vec![Entry::Found { format: FORMAT }];
        let mut records = metadata.records(-1, metadata.cluster_id(), epoch);
        records.retain(|record| match MetaRecord::decode(record) {
            Ok(MetaRecord::ProducerIds { next, .. }) => {
                entries.push(Entry::ProducerIds { count: next });
                false
            }
            other => !matches!(other, Ok(MetaRecord::RegisterBroker(_))),
        });
        entries.extend([Entry::Records { proposal: 0, records }, Entry::Brought { life, epoch }]);
        let create = |key, kind, content| BucketOp::Create {
            key,
            data: object::pack(Stamp { kind, writer: life, nonce }, content),
        };
        [
            create(keys::checkpoint(life, 0), Kind::Checkpoint, described.finish()),
            create(founding_key(), Kind::Metadata, vec![entry::encode(&entries)]),
        ]
    }
}

impl ArrivingLog {
    /// Adds the next batch. Returns the PUT of a segment if one is full.
    pub fn add(&mut self, batch: StoredBatch) -> Option<BucketOp> {
        if (self.log_start..self.log_end).contains(&batch.last_offset()) {
            self.bytes += batch.size() as u64;
            self.batches.push(batch);
        }
        if self.bytes >= PIECE_BYTES { self.cut() } else { None }
    }

    /// Rolls the current remote segment and returns its PUT. Call this at the end of each source
    /// segment, because retention deletes whole segments.
    pub fn cut(&mut self) -> Option<BucketOp> {
        let (batches, front) = (core::mem::take(&mut self.batches), &mut self.front);
        // The log start offset may be in the middle of a batch.
        let base = front.end.min(batches.first()?.base_offset());
        let mut filling = Filling::new(self.of, self.number, base);
        batches.iter().for_each(|batch| filling.add(batch));
        let (piece, op) = filling.cut()?;
        front.known =
            front.known.after(self.of.0, (self.log_start, base), &batches, FORGETS_NOBODY);
        front.pieces.push(piece);
        (front.end, self.bytes) = (piece.end, 0);
        Some(op)
    }
}
