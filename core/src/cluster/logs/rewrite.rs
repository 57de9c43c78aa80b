//! Pieces of a log written anew: compacted, or only merged.
//!
//! Members need no other's word for it: only a log's leader writes objects of it, and the old ones go
//! when no checkpoint names them any more. However large the log, a few pieces are in memory at once.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;

use super::image::{Image, Led};
use super::piece::{Filling, Piece};
use super::rules::Rules;
use crate::clean::{CleanPlan, Cleaner, Job, JobDone, Unreadable};
use crate::cluster::{BucketOp, BucketOutcome, Stored};
use crate::mark;
use crate::partition::Partition;

/// Pieces that are read ahead at most.
const AHEAD_MAX: usize = 16;

/// What is done with each piece.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pass {
    Merge,
    /// It tells its keys.
    Collect,
    /// It loses what is outdated.
    Filter,
}

/// What an operation is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Read(usize),
    Write,
}

/// Pieces that are being written anew.
#[derive(Clone, Debug)]
pub(crate) struct Rewrite {
    pub(crate) of: Led,
    old: Vec<Piece>,
    pass: Pass,
    /// The piece whose turn it is, and the first that was not asked for.
    at: usize,
    asked: usize,
    read: BTreeMap<usize, Bytes>,
    /// `None` while a job has it.
    cleaner: Option<Box<Cleaner>>,
    filling: Filling,
    piece_bytes_max: u64,
    /// What takes their place.
    pub(crate) new: Vec<Piece>,
    unwritten: Vec<BucketOp>,
    writing: usize,
}

impl Rewrite {
    /// Begins, if the rules ask for it.
    pub(crate) fn begin(
        of: Led,
        image: &mut Image,
        log: &Partition,
        rules: &Rules,
    ) -> Option<Self> {
        let (range, plan) = match plan_compaction(image, log, rules) {
            Some((count, plan)) => (0..count, Some(plan)),
            None => (rules.pieces_to_merge(image, log)?, None),
        };
        let old = image.front.pieces[range].to_vec();
        let (pass, at) = match &plan {
            Some(plan) => (Pass::Collect, old.partition_point(|it| it.end <= plan.first_dirty)),
            None => (Pass::Merge, 0),
        };
        Some(Self {
            of,
            filling: Filling::new(of, image.next_number(), old.first()?.base),
            old,
            pass,
            at,
            asked: at,
            read: BTreeMap::new(),
            cleaner: plan.map(|plan| Box::new(Cleaner::new(plan))),
            piece_bytes_max: rules.piece_bytes_max(Some(log)),
            new: Vec::new(),
            unwritten: Vec::new(),
            writing: 0,
        })
    }

    pub(crate) fn is_compaction(&self) -> bool {
        self.pass != Pass::Merge
    }

    /// The next operation.
    pub(crate) fn op(&mut self) -> Option<(Part, BucketOp)> {
        if let Some(op) = self.unwritten.pop() {
            return Some((Part::Write, op));
        }
        let (piece, ahead) = (self.old.get(self.asked)?, &self.old[self.at..self.asked]);
        let bytes: u64 = ahead.iter().map(|piece| piece.bytes).sum();
        if ahead.len() >= AHEAD_MAX || bytes >= self.piece_bytes_max {
            return None;
        }
        self.asked += 1;
        Some((Part::Read(self.asked - 1), piece.read(self.of.0)))
    }

    /// Takes the end of an operation.
    pub(crate) fn answered(
        &mut self,
        part: Part,
        outcome: BucketOutcome,
    ) -> Result<(), Unreadable> {
        match (part, outcome) {
            (Part::Write, _) => self.writing -= 1,
            (Part::Read(at), BucketOutcome::Bytes(bytes))
                if bytes.len() as u64 == self.old[at].bytes =>
            {
                // One that the pass before has asked for is asked for again.
                if (self.at..self.asked).contains(&at) {
                    self.read.insert(at, bytes);
                }
            }
            (Part::Read(_), _) => return Err(Unreadable),
        }
        while self.pass == Pass::Merge
            && let Some(bytes) = self.read.remove(&self.at)
        {
            self.filling.add_piece(&self.old[self.at], bytes);
            self.next_piece();
        }
        Ok(())
    }

    /// The next piece of work that takes long.
    pub(crate) fn job(&mut self) -> Option<Job> {
        let bytes = self.read.get(&self.at).filter(|_| self.writing == 0)?;
        let work = if self.pass == Pass::Collect { Job::collect } else { Job::filter };
        Some(work(self.cleaner.take()?, bytes.clone()))
    }

    /// Takes what that has left.
    pub(crate) fn job_done(
        &mut self,
        JobDone { mut cleaner, piece }: JobDone,
    ) -> Result<(), Unreadable> {
        let piece = piece?;
        self.read.remove(&self.at);
        if self.pass == Pass::Filter {
            // What looks like the beginning of a batch must not take the rest along.
            if piece.consumed != self.old[self.at].bytes {
                return Err(Unreadable);
            }
            for batch in piece.kept {
                self.filling.add_copy(&batch.into());
                if self.filling.bytes() >= self.piece_bytes_max {
                    self.cut();
                }
            }
            self.next_piece();
        } else if self.at + 1 < self.old.len() && !cleaner.is_full() {
            self.at += 1;
        } else {
            cleaner.begin_filter();
            self.read.clear();
            (self.pass, self.at, self.asked) = (Pass::Filter, 0, 0);
        }
        self.cleaner = Some(cleaner);
        Ok(())
    }

    fn next_piece(&mut self) {
        self.at += 1;
        if self.at == self.old.len() {
            self.cut();
        }
    }

    fn cut(&mut self) {
        if let Some((piece, op)) = self.filling.cut() {
            self.new.push(piece);
            self.unwritten.push(op);
            self.writing += 1;
        }
    }

    /// Whether all new pieces are there.
    pub(crate) const fn is_written(&self) -> bool {
        self.at == self.old.len() && self.writing == 0
    }

    /// Puts them in the place of the old ones.
    pub(crate) fn finish(self, image: &mut Image) -> Stored {
        let Self { of, new, cleaner, .. } = self;
        let end = new.last().expect("the last batch stays, if only as an empty one").end;
        image.replace(of.0, &new);
        let segments = new.iter().map(|piece| piece.elsewhere(of.0)).collect();
        let Some(mut cleaner) = cleaner else {
            mark!(BucketPiecesMerged);
            return Stored { of, segments, end, aborted: None };
        };
        mark!(BucketLogCompacted);
        image.drop_apart();
        let (front, left) = (&mut image.front, cleaner.take_aborted());
        let below = front.known.aborted.partition_point(|one| one.last_offset < end);
        front.known.aborted.splice(..below, left.iter().copied());
        (front.clean_end, front.holes_end) = (cleaner.clean_end(), front.holes_end.max(end));
        Stored { of, segments, end, aborted: Some(left) }
    }
}

/// How many pieces are to be compacted, and how.
fn plan_compaction(image: &Image, log: &Partition, rules: &Rules) -> Option<(usize, CleanPlan)> {
    let (front, map_bytes_max) = (&image.front, rules.map_bytes_max?);
    // Working out the producers costs more than this.
    rules.pieces_to_compact(image, log, front.end)?;
    // Who takes over has what is known of the front, so that is what has to fit the new pieces.
    let times = (rules.now_ms, rules.producer_id_expiration_ms);
    let then = front.known.partition(log.id(), (image.log_start, front.end), times);
    let count = rules.pieces_to_compact(image, log, then.last_stable_offset())?;
    let (start, end) = (front.pieces[0].base, front.pieces[count - 1].end);
    let (remembered, fenced) = then.remembered();
    let plan = CleanPlan {
        now_ms: rules.now_ms,
        delete_retention_ms: log.config().delete_retention_ms,
        first_dirty: front.clean_end.max(start).max(image.log_start),
        start,
        end,
        holes_end: front.holes_end,
        aborted: then.aborted_in(0, end),
        remembered,
        fenced,
        map_bytes_max,
    };
    (plan.first_dirty < end).then_some((count, plan))
}
