//! Cleaner jobs. Each processes one chunk of a segment, off the core's thread.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;

use super::{Cleaner, Unreadable, next_batch};
use crate::batch::{BatchHeader, CheckedBatch};

/// The cleaning pass that a job belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Work {
    Collect,
    Filter,
}

/// A pure computation that the core emits as an output. Its result returns as an input.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Job {
    cleaner: Box<Cleaner>,
    work: Work,
    bytes: Bytes,
}

/// The result of a job.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct JobDone {
    /// The updated cleaner state.
    pub cleaner: Box<Cleaner>,
    /// The result for the chunk.
    pub piece: Result<Piece, Unreadable>,
}

/// The result of processing one chunk of a segment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Piece {
    /// Total size of the complete batches that were read.
    pub consumed: u64,
    /// Size of the next, incomplete batch, or 0 if unknown.
    pub needed: u64,
    /// The retained batches. Empty for a collect job.
    pub kept: Vec<CheckedBatch>,
}

impl Job {
    /// Creates a job that adds the keys of the complete batches in `bytes` to the offset map.
    #[must_use]
    pub const fn collect(cleaner: Box<Cleaner>, bytes: Bytes) -> Self {
        Self { cleaner, work: Work::Collect, bytes }
    }

    /// Creates a job that filters the complete batches in `bytes`.
    #[must_use]
    pub const fn filter(cleaner: Box<Cleaner>, bytes: Bytes) -> Self {
        Self { cleaner, work: Work::Filter, bytes }
    }

    /// Runs the job. Takes milliseconds per megabyte and never blocks.
    #[must_use]
    pub fn run(self) -> JobDone {
        let Self { mut cleaner, work, mut bytes } = self;
        let piece = read(&mut cleaner, work, &mut bytes);
        JobDone { cleaner, piece }
    }
}

fn read(cleaner: &mut Cleaner, work: Work, bytes: &mut Bytes) -> Result<Piece, Unreadable> {
    let whole = bytes.len();
    let mut kept = Vec::new();
    while let Some(batch) = next_batch(bytes)? {
        match work {
            Work::Collect => {
                cleaner.collect(&batch)?;
                if cleaner.is_full() {
                    break;
                }
            }
            Work::Filter => kept.extend(cleaner.filter(batch)?),
        }
    }
    let needed = BatchHeader::decode(bytes).map_or(0, |header| header.size() as u64);
    Ok(Piece { consumed: (whole - bytes.len()) as u64, needed, kept })
}
