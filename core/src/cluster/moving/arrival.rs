//! A cluster that begins with logs: they are written as if a member had led them and left.
//!
//! The first object of the metadata comes last and makes all of it true. What an arrival has written that
//! never got so far is named by nobody, and leaders delete it.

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

/// A piece ends with the batch that makes it so large.
const PIECE_BYTES: u64 = 32 << 20;
/// Now, and how long idle producers are remembered: the first leader forgets them, by its own clock.
const FORGETS_NOBODY: (i64, i64) = (0, i64::MAX);

/// The name of the object that a cluster begins with.
#[must_use]
pub fn founding_key() -> String {
    keys::metadata(0)
}

/// The nonce of whoever wrote that object.
#[must_use]
pub fn founded_by(object: &Bytes) -> Option<u128> {
    object::unpack(object).ok().map(|(stamp, _)| stamp.nonce)
}

/// Logs that come into a bucket.
#[derive(Debug)]
pub struct Arrival {
    nonce: u128,
    /// No member ever has it: theirs are numbers of the metadata.
    life: Life,
    epoch: i32,
    described: Described,
}

/// One of them.
#[derive(Debug)]
pub struct ArrivingLog {
    of: Led,
    number: u64,
    log_start: Offset,
    log_end: Offset,
    front: Front,
    /// Those of the next piece, and their bytes.
    batches: Vec<StoredBatch>,
    bytes: u64,
}

impl Arrival {
    /// An arrival with a number that no other has, of logs that were led at this epoch at most.
    #[must_use]
    pub fn new(nonce: u128, epoch: i32) -> Self {
        let life = Life(1 << 62 | u64::try_from(nonce >> 66).unwrap_or(0));
        Self { nonce, life, epoch: epoch.max(0), described: Described::default() }
    }

    /// Begins a log.
    #[must_use]
    pub fn begin(&self, log: &ExportedLog) -> ArrivingLog {
        let ExportedLog { id, log_start, log_end, clean_end, .. } = *log;
        let front = Front { end: log_start, clean_end, holes_end: log_end, ..Front::default() };
        let (of, number) = ((id, self.epoch), self.life.0);
        ArrivingLog { of, number, log_start, log_end, front, batches: Vec::new(), bytes: 0 }
    }

    /// Ends a log all of whose pieces were cut. Its snapshot knows the producers whose batches were
    /// deleted, too.
    pub fn end(&mut self, mut log: ArrivingLog, snapshot: Option<Bytes>) {
        log.front.end = log.log_end;
        log.front.known.producers = snapshot.unwrap_or(log.front.known.producers);
        self.described.put(log.of, log.log_start, &log.front, &[]);
    }

    /// What is to be created last, one after the other.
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
    /// Takes the next batch; what creates a piece, if one is full.
    pub fn add(&mut self, batch: StoredBatch) -> Option<BucketOp> {
        if (self.log_start..self.log_end).contains(&batch.last_offset()) {
            self.bytes += batch.size() as u64;
            self.batches.push(batch);
        }
        if self.bytes >= PIECE_BYTES { self.cut() } else { None }
    }

    /// Ends the piece, as at the end of each segment: retention takes them as a whole.
    pub fn cut(&mut self) -> Option<BucketOp> {
        let (batches, front) = (core::mem::take(&mut self.batches), &mut self.front);
        // A log may begin in the middle of a batch.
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
