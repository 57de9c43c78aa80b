//! Checkpoints of a life: what its journal says below some number, so that the journal stays short
//! and whoever takes over reads little.
//!
//! Batches of a log that has enough of them go to an object of their own; those of others stay in the
//! checkpoint. Nothing is deleted before an object that was begun later is committed: whoever has
//! sealed the journal until then has seen the new checkpoint.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;

use bytes::BytesMut;

use crate::batch::StoredBatch;
use crate::cluster::bucket::{BucketOp, BucketOutcome, BucketResult};
use crate::cluster::chain::creation::{Creation, Next};
use crate::cluster::chain::object::Kind;
use crate::cluster::logs::image::{Image, Logs, Piece, put_image};
use crate::cluster::{Known, Life, Pause, keys};
use crate::time::Timestamp;
use crate::types::{Offset, PartitionId};

/// A log with this part of what a checkpoint waits for behind its pieces gets another piece.
const PIECE_PART: u64 = 2_048;
/// The largest timestamp of batches, and the last offset of the first that has it.
pub(crate) fn max_timestamp(batches: &[StoredBatch]) -> (i64, Offset) {
    let all = batches.iter().rev().map(StoredBatch::header);
    let max = all.max_by_key(|header| header.max_timestamp);
    max.map_or((-1, -1), |header| (header.max_timestamp, header.last_offset()))
}

/// Pieces on their way at once.
const FLYING_MAX: usize = 8;

/// A log as the checkpoint describes it.
#[derive(Clone, Debug)]
struct Cut {
    of: (PartitionId, i32),
    log_start: i64,
    /// How many batches behind its pieces are covered.
    tail: usize,
    piece: Option<Piece>,
    /// What is known of the log as of the end of that.
    known: Known,
}

#[derive(Clone, Debug)]
struct Current {
    covers: u64,
    /// Every partition that was given to the life below this number of the metadata is described.
    through: u64,
    cuts: Vec<Cut>,
    /// Cuts whose pieces are to be written, or looked for, and those that are on their way.
    unwritten: VecDeque<(usize, Step)>,
    flying: BTreeSet<usize>,
    creation: Option<Creation>,
    /// What the checkpoint before it named and this one does not.
    retires: Vec<(PartitionId, String)>,
    /// The answer to the last operation on the checkpoint itself is awaited.
    is_waiting: bool,
    /// When to go on after a failure.
    again_at: Option<Timestamp>,
    pause: Pause,
}

/// What is to be done with a piece. After any answer but "done" nobody knows whether it is there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Create,
    Look,
}

/// What an operation is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// The piece of a cut.
    Piece(usize, Step),
    /// The checkpoint itself.
    Whole,
    /// Something that nobody needs any more.
    Garbage,
}

/// The checkpoints of a life.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checkpoints {
    newest: Option<u64>,
    current: Option<Current>,
    /// Names to delete, each once its number is committed.
    garbage: VecDeque<(u64, String)>,
    deleting: usize,
    /// Names that the next checkpoint will not have.
    retired: Vec<(PartitionId, String)>,
}

impl Checkpoints {
    /// The first number that the newest does not cover.
    pub(crate) fn covers(&self) -> u64 {
        self.newest.unwrap_or(0)
    }

    /// Whether none is being written.
    pub(crate) const fn is_idle(&self) -> bool {
        self.current.is_none()
    }

    /// These are of no use once there is a checkpoint that begins later.
    pub(crate) fn retire(&mut self, pieces: impl Iterator<Item = (PartitionId, String)>) {
        self.retired.extend(pieces);
    }

    /// A partition is handed over. Whoever takes it may read the checkpoint that names what was retired
    /// of it, and deletes that when it compacts the log itself.
    pub(crate) fn keep_pieces(&mut self, id: PartitionId) {
        let current = self.current.iter_mut().map(|current| &mut current.retires);
        for retired in current.chain([&mut self.retired]) {
            retired.retain(|(of, _)| *of != id);
        }
    }

    /// Whether one can cover the journal below a number: each has a name of its own.
    pub(crate) fn is_free(&self, covers: u64) -> bool {
        self.current.is_none() && self.newest.is_none_or(|newest| newest < covers)
    }

    /// Begins one that covers the journal below the first number, and what the life was given below the
    /// second number of the metadata. They are written each `bytes`. `times` are now and how long idle
    /// producers are remembered, in ms.
    pub(crate) fn begin(
        &mut self,
        logs: &Logs,
        (covers, through): (u64, u64),
        bytes: u64,
        times: (i64, i64),
    ) {
        let piece_bytes = usize::try_from(bytes / PIECE_PART).unwrap_or(usize::MAX).max(1);
        let cut = |(of, image): (&(PartitionId, i32), &Image)| {
            let mut cut = Cut {
                of: *of,
                log_start: image.log_start,
                tail: image.tail.len(),
                piece: None,
                known: Known::default(),
            };
            if !image.tail.is_empty() && image.tail_bytes() >= piece_bytes {
                let from = image.pieces_end();
                cut.known = image.known.after(of.0, (image.log_start, from), &image.tail, times);
                cut.piece = Some(Piece {
                    base: image.tail[0].base_offset(),
                    end: image.end(),
                    epoch: of.1,
                    number: covers,
                    bytes: image.tail_bytes() as u64,
                    known_bytes: u32::try_from(cut.known.encode().len()).unwrap_or(u32::MAX),
                    max_timestamp: max_timestamp(&image.tail),
                });
            }
            cut
        };
        let cuts: Vec<_> = logs.iter().map(cut).collect();
        let pieces = (0..cuts.len()).filter(|at| cuts[*at].piece.is_some());
        let unwritten = pieces.map(|at| (at, Step::Create)).collect();
        self.current = Some(Current {
            covers,
            through,
            cuts,
            unwritten,
            flying: BTreeSet::new(),
            creation: None,
            retires: Vec::new(),
            is_waiting: false,
            again_at: None,
            pause: Pause::default(),
        });
    }

    /// The next operation.
    pub(crate) fn op(
        &mut self,
        now: Timestamp,
        (life, committed): (Life, u64),
        logs: &Logs,
        nonce: impl FnOnce() -> u128,
    ) -> Option<(Part, BucketOp)> {
        if self.deleting < FLYING_MAX
            && self.garbage.front().is_some_and(|(proof, _)| *proof < committed)
            && let Some((_, key)) = self.garbage.pop_front()
        {
            self.deleting += 1;
            return Some((Part::Garbage, BucketOp::Delete { key }));
        }
        let current = self.current.as_mut().filter(|current| !current.is_waiting)?;
        if current.again_at.is_some_and(|at| at > now) {
            return None;
        }
        current.again_at = None;
        if current.flying.len() < FLYING_MAX
            && let Some((at, step)) = current.unwritten.pop_front()
        {
            current.flying.insert(at);
            let Cut { of, tail, piece, known, .. } = &current.cuts[at];
            let piece = piece.as_ref().expect("only cuts with a piece are to be written");
            if step == Step::Look {
                return Some((Part::Piece(at, step), BucketOp::Get { key: piece.key(of.0) }));
            }
            let batches = logs.get(of).map_or(&[][..], |image| &image.tail[..*tail]);
            let data = batches.iter().flat_map(StoredBatch::parts);
            let data = data.filter(|part| !part.is_empty()).chain([known.encode()]).collect();
            let op = BucketOp::Create { key: piece.key(of.0), data };
            return Some((Part::Piece(at, step), op));
        }
        if !current.flying.is_empty() || !current.unwritten.is_empty() {
            return None;
        }
        if let Some(creation) = &current.creation {
            current.is_waiting = true;
            return Some((Part::Whole, creation.op()));
        }
        if committed < current.covers {
            return None;
        }
        let (mut parts, mut open) = (Vec::new(), BytesMut::new());
        for cut in &current.cuts {
            let Some(image) = logs.get(&cut.of) else { continue };
            let mut pieces = image.pieces.clone();
            pieces.extend(cut.piece);
            let tail = if cut.piece.is_some() { 0 } else { cut.tail };
            let tail = image.tail[..tail].to_vec();
            let clean_end = image.clean_end;
            let log_start = cut.log_start;
            let image = Image { log_start, clean_end, pieces, tail, ..Image::default() };
            put_image((&mut parts, &mut open), cut.of, &image);
        }
        parts.push(open.freeze());
        let stamp = (Kind::Checkpoint, life, nonce());
        let creation = Creation::new(keys::checkpoint(life, current.covers), stamp, parts);
        let op = creation.op();
        current.creation = Some(creation);
        current.retires = core::mem::take(&mut self.retired);
        current.is_waiting = true;
        Some((Part::Whole, op))
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        self.current.as_ref()?.again_at
    }

    /// Takes the answer to an operation: what is to be done next, if it is at once, and up to where
    /// in the metadata a finished checkpoint describes what the life was given.
    pub(crate) fn answered(
        &mut self,
        now: Timestamp,
        (life, end): (Life, u64),
        logs: &mut Logs,
        (part, result): (Part, BucketResult),
    ) -> (Option<BucketOp>, Option<u64>) {
        if part == Part::Garbage {
            // What could not be deleted is left: it costs its place, and harms nobody.
            self.deleting -= 1;
            return (None, None);
        }
        let Some(current) = &mut self.current else { return (None, None) };
        match (part, &mut current.creation) {
            (Part::Piece(at, step), _) => {
                current.flying.remove(&at);
                let next = match (step, result) {
                    // What is there is this very piece: nobody else writes to its name.
                    (_, Ok(BucketOutcome::Done | BucketOutcome::Bytes(_))) => return (None, None),
                    (Step::Look, Ok(_)) => Step::Create,
                    _ => Step::Look,
                };
                current.unwritten.push_back((at, next));
                current.again_at = Some(current.pause.next(now));
                (None, None)
            }
            (Part::Whole, Some(creation)) => match creation.answered(now, result) {
                Next::Op(op) => (Some(op), None),
                Next::Later(at) => {
                    (current.is_waiting, current.again_at) = (false, Some(at));
                    (None, None)
                }
                Next::Own | Next::Others(_) => (None, self.finish(life, end, logs)),
            },
            _ => (None, None),
        }
    }

    fn finish(&mut self, life: Life, end: u64, logs: &mut Logs) -> Option<u64> {
        let Current { covers, through, cuts, retires, .. } = self.current.take()?;
        let mut gone: Vec<String> = retires.into_iter().map(|(_, key)| key).collect();
        for Cut { of, tail, piece, known, .. } in cuts {
            let Some(image) = logs.get_mut(&of) else { continue };
            if let Some(piece) = piece {
                image.pieces.push(piece);
                image.known = known;
                image.tail.drain(..tail);
            }
            // This checkpoint may name them still; whoever reads it reads the log's later start, too.
            gone.extend(image.take_dead_pieces().iter().map(|piece| piece.key(of.0)));
        }
        let before = self.covers();
        gone.extend(self.newest.map(|newest| keys::checkpoint(life, newest)));
        gone.extend((before..covers).map(|number| keys::journal(life, number)));
        self.garbage.extend(gone.into_iter().map(|key| (end, key)));
        self.newest = Some(covers);
        Some(through)
    }
}
