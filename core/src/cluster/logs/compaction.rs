//! Compaction of a log's objects: all of them are read, and one takes their place.
//!
//! Members need no other's word for it: only a log's leader writes objects of it, and the old ones go
//! when no checkpoint names them any more. A log goes through memory once, so there is a largest size.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::batch::{CheckedBatch, StoredBatch};
use crate::clean::{CleanPlan, Cleaner, Job, JobDone};
use crate::cluster::bucket::{BucketOp, BucketOutcome, BucketResult};
use crate::cluster::logs::checkpoint::max_timestamp;
use crate::cluster::logs::image::{Image, Piece};
use crate::cluster::{Known, Pause};
use crate::mark;
use crate::time::Timestamp;
use crate::types::{Offset, PartitionId};

/// A larger log is left as it is.
const LOG_BYTES_MAX: u64 = 256 << 20;

/// What holds for all logs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    /// How long tombstones and markers stay, in ms.
    pub(crate) delete_retention_ms: i64,
    /// Bytes that the keys may take.
    pub(crate) map_bytes_max: usize,
    /// Now, and how long idle producers are remembered, in ms.
    pub(crate) times: (i64, i64),
}

/// What is being done.
#[derive(Clone, Debug)]
enum Step {
    /// These objects are still to be read.
    Read(BTreeSet<usize>),
    /// The object with this number tells its keys.
    Collect(usize),
    /// The object with this number loses what is outdated.
    Filter(usize),
    /// What is left is written, or looked for.
    Write { looks: bool },
}

/// A log that is being compacted.
#[derive(Clone, Debug)]
pub(crate) struct Compaction {
    pub(crate) of: (PartitionId, i32),
    /// The objects whose place is taken.
    pub(crate) old: Vec<Piece>,
    bytes: Vec<Bytes>,
    cleaner: Option<Box<Cleaner>>,
    kept: Vec<StoredBatch>,
    known: Known,
    step: Step,
    is_waiting: bool,
    again_at: Timestamp,
    pause: Pause,
    number: u64,
}

/// What has come of it.
#[derive(Clone, Debug)]
pub(crate) struct Compacted {
    pub(crate) piece: Piece,
    pub(crate) known: Known,
    /// How many bytes of the object lie below an offset.
    kept: Vec<StoredBatch>,
}

impl Compacted {
    /// How many bytes of the object are batches below an offset.
    pub(crate) fn bytes_below(&self, offset: Offset) -> u64 {
        let below = self.kept.iter().take_while(|batch| batch.base_offset() < offset);
        below.map(|batch| batch.size() as u64).sum()
    }
}

impl Compaction {
    /// Begins, if the log has enough that was not compacted, and nothing in it is undecided. The object
    /// to be written gets this number.
    pub(crate) fn begin(
        of: (PartitionId, i32),
        image: &Image,
        number: u64,
        rules: Rules,
    ) -> Option<Self> {
        let (first, end) = (image.pieces.first()?, image.pieces_end());
        let size =
            |pieces: &mut dyn Iterator<Item = &Piece>| pieces.map(|it| it.bytes).sum::<u64>();
        let all = size(&mut image.pieces.iter());
        let clean = size(&mut image.pieces.iter().filter(|piece| piece.end <= image.clean_end));
        if image.pieces.len() < 2 || all > LOG_BYTES_MAX || all - clean < clean {
            return None;
        }
        let log = image.known.partition(of.0, (image.log_start, end), rules.times);
        if log.last_stable_offset() < end {
            return None;
        }
        let (mut remembered, fenced) = log.remembered();
        // The last batch stays, if only as an empty one: readers learn from it where the log ends.
        remembered.insert(end - 1);
        let plan = CleanPlan {
            now_ms: rules.times.0,
            delete_retention_ms: rules.delete_retention_ms,
            first_dirty: image.clean_end,
            start: first.base,
            end,
            holes_end: image.clean_end,
            aborted: image.known.aborted.clone(),
            remembered,
            fenced,
            map_bytes_max: rules.map_bytes_max,
        };
        Some(Self {
            of,
            old: image.pieces.clone(),
            bytes: alloc::vec![Bytes::new(); image.pieces.len()],
            cleaner: Some(Box::new(Cleaner::new(plan))),
            kept: Vec::new(),
            known: image.known.clone(),
            step: Step::Read((0..image.pieces.len()).collect()),
            is_waiting: false,
            again_at: Timestamp::default(),
            pause: Pause::default(),
            number,
        })
    }

    fn piece(&self) -> Piece {
        let (first, last) = (&self.old[0], &self.old[self.old.len() - 1]);
        Piece {
            base: first.base,
            end: last.end,
            epoch: self.of.1,
            number: self.number,
            bytes: self.kept.iter().map(|batch| batch.size() as u64).sum(),
            known_bytes: u32::try_from(self.known.encode().len()).unwrap_or(u32::MAX),
            max_timestamp: max_timestamp(&self.kept),
        }
    }

    /// The name of the object that is written.
    pub(crate) fn key(&self) -> String {
        self.piece().key(self.of.0)
    }

    /// The next operation.
    pub(crate) fn op(&mut self, now: Timestamp) -> Option<BucketOp> {
        if self.is_waiting || self.again_at > now {
            return None;
        }
        let op = match &self.step {
            Step::Read(unread) => {
                let piece = &self.old[*unread.first()?];
                let length = u32::try_from(piece.bytes).unwrap_or(u32::MAX);
                BucketOp::Read { key: piece.key(self.of.0), position: 0, length }
            }
            Step::Write { looks: true } => BucketOp::Get { key: self.key() },
            Step::Write { looks: false } => {
                let parts = self.kept.iter().flat_map(StoredBatch::parts);
                let data = parts.filter(|part| !part.is_empty()).chain([self.known.encode()]);
                BucketOp::Create { key: self.key(), data: data.collect() }
            }
            Step::Collect(_) | Step::Filter(_) => return None,
        };
        self.is_waiting = true;
        Some(op)
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        let is_op = matches!(self.step, Step::Read(_) | Step::Write { .. });
        (is_op && !self.is_waiting).then_some(self.again_at)
    }

    /// Takes the answer to an operation; what has come of it, if it is done. `Err` when it comes to
    /// nothing.
    pub(crate) fn answered(
        &mut self,
        now: Timestamp,
        result: BucketResult,
    ) -> Result<Option<Compacted>, ()> {
        self.is_waiting = false;
        match (&mut self.step, result) {
            (Step::Read(unread), Ok(BucketOutcome::Bytes(bytes))) => {
                let at = unread.pop_first().ok_or(())?;
                self.bytes[at] = bytes;
                if unread.is_empty() {
                    self.step = Step::Collect(0);
                }
            }
            (Step::Read(_), Ok(_)) => return Err(()),
            // Nobody else writes to this name.
            (Step::Write { .. }, Ok(BucketOutcome::Done | BucketOutcome::Bytes(_))) => {
                let (piece, known) = (self.piece(), self.known.clone());
                return Ok(Some(Compacted { piece, known, kept: core::mem::take(&mut self.kept) }));
            }
            (Step::Write { looks }, Ok(_)) => *looks = !*looks,
            (Step::Write { looks }, Err(_)) => {
                *looks = true;
                self.again_at = self.pause.next(now);
            }
            (_, Err(_)) => self.again_at = self.pause.next(now),
            (Step::Collect(_) | Step::Filter(_), Ok(_)) => {}
        }
        Ok(None)
    }

    /// The next piece of work that takes long.
    pub(crate) fn job(&mut self) -> Option<Job> {
        let job = match self.step {
            Step::Collect(at) => Job::collect(self.cleaner.take()?, self.bytes[at].clone()),
            Step::Filter(at) => Job::filter(self.cleaner.take()?, self.bytes[at].clone()),
            Step::Read(_) | Step::Write { .. } => return None,
        };
        Some(job)
    }

    /// Takes what a piece of work has left. `Err` when the log cannot be read.
    pub(crate) fn job_done(&mut self, done: JobDone) -> Result<(), ()> {
        let JobDone { mut cleaner, piece } = done;
        let piece = piece.map_err(|_| ())?;
        match self.step {
            Step::Collect(at) if at + 1 < self.bytes.len() && !cleaner.is_full() => {
                self.step = Step::Collect(at + 1);
            }
            Step::Collect(_) => {
                cleaner.begin_filter();
                self.step = Step::Filter(0);
            }
            Step::Filter(at) => {
                self.kept.extend(piece.kept.into_iter().map(CheckedBatch::into));
                self.bytes[at] = Bytes::new();
                if at + 1 < self.bytes.len() {
                    self.step = Step::Filter(at + 1);
                } else {
                    mark!(BucketLogCompacted);
                    self.known.aborted = cleaner.take_aborted();
                    self.step = Step::Write { looks: false };
                }
            }
            Step::Read(_) | Step::Write { .. } => {}
        }
        self.cleaner = Some(cleaner);
        Ok(())
    }
}
