//! Rewrites the remote segments of a log, either to compact them or to merge small ones.
//!
//! This needs no coordination between brokers: only the leader writes a log's objects, and the old
//! ones are deleted once no checkpoint references them. Only a few segments are in memory at a
//! time, regardless of the size of the log.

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

/// The maximum number of segments that are read ahead.
const AHEAD_MAX: usize = 16;

/// The processing applied to each segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pass {
    Merge,
    /// Collects the segment's keys into the offset map.
    Collect,
    /// Removes superseded records.
    Filter,
}

/// The purpose of an operation of a rewrite.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Read(usize),
    Write,
}

/// A rewrite of remote segments in progress.
#[derive(Clone, Debug)]
pub(crate) struct Rewrite {
    pub(crate) of: Led,
    old: Vec<Piece>,
    pass: Pass,
    /// The index of the segment to process next, and (next field) of the first one not yet
    /// requested.
    at: usize,
    asked: usize,
    read: BTreeMap<usize, Bytes>,
    /// The cleaner; `None` while a job owns it.
    cleaner: Option<Box<Cleaner>>,
    filling: Filling,
    piece_bytes_max: u64,
    /// The replacement segments.
    pub(crate) new: Vec<Piece>,
    unwritten: Vec<BucketOp>,
    writing: usize,
}

impl Rewrite {
    /// Begins a rewrite if the policy calls for compaction or a merge.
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

    /// Returns the next operation.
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

    /// Handles the outcome of an operation.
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
                // Drop a segment that the previous pass requested; this pass requests it again.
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

    /// Returns the next compaction job for a worker.
    pub(crate) fn job(&mut self) -> Option<Job> {
        let bytes = self.read.get(&self.at).filter(|_| self.writing == 0)?;
        let work = if self.pass == Pass::Collect { Job::collect } else { Job::filter };
        Some(work(self.cleaner.take()?, bytes.clone()))
    }

    /// Handles the result of a job.
    pub(crate) fn job_done(
        &mut self,
        JobDone { mut cleaner, piece }: JobDone,
    ) -> Result<(), Unreadable> {
        let piece = piece?;
        self.read.remove(&self.at);
        if self.pass == Pass::Filter {
            // Corrupt bytes that look like a partial batch must not cause the rest of the segment
            // to be dropped.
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

    /// Returns whether all new segments have been written.
    pub(crate) const fn is_written(&self) -> bool {
        self.at == self.old.len() && self.writing == 0
    }

    /// Replaces the old segments in `image` with the new ones.
    pub(crate) fn finish(self, image: &mut Image) -> Stored {
        let Self { of, new, cleaner, .. } = self;
        let end = new.last().expect("compaction keeps the last batch, even if it is empty").end;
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

/// Returns the number of segments to compact and the plan for the cleaner.
fn plan_compaction(image: &Image, log: &Partition, rules: &Rules) -> Option<(usize, CleanPlan)> {
    let (front, map_bytes_max) = (&image.front, rules.map_bytes_max?);
    // Check this first, because rebuilding the producer state is more expensive.
    rules.pieces_to_compact(image, log, front.end)?;
    // A new leader starts from the log state of the flushed prefix, so the new segments must be
    // consistent with that state.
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
