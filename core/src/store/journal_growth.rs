//! Enlarges the journal files while many logs are being written.
//!
//! A checkpoint writes and syncs several files for each log that has changed. With many logs, that
//! costs more than the records themselves, unless checkpoints become less frequent. After a restart
//! the journal uses its configured size again, and the files keep their length.

use alloc::format;
use alloc::vec::Vec;

use super::files::JOURNAL;
use super::journal::end_marker::file_length;
use super::{FileOpPurpose, Store};
use crate::io::{FileOp, FileOutcome, FilePath, FileResult};
use crate::mark;

/// The size of a journal file for each log that a checkpoint covers.
const BYTES_PER_LOG: u64 = 2 << 20;

/// The operation in flight.
#[derive(Clone, Copy, Debug)]
enum GrowthStep {
    Measure(usize),
    Allocate(usize),
    /// Recovery reports a file as truncated if it is shorter than the size in use, so the new
    /// length must be durable first.
    Sync,
}

/// The sizes up to which a journal file and the cache may grow beyond their configured sizes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct GrowthLimits {
    pub(crate) journal_bytes: u64,
    pub(crate) cache_bytes: u64,
}

/// The limits, and the attempt in progress.
#[derive(Clone, Debug, Default)]
pub(super) struct JournalGrowth {
    pub(super) limits: GrowthLimits,
    target_bytes: u64,
    step: Option<GrowthStep>,
    /// The previous length of each file that has been measured.
    lengths: Vec<u64>,
}

impl Store {
    pub(crate) const fn allow_growth(&mut self, limits: GrowthLimits) {
        self.growth.limits = limits;
    }

    /// Starts to enlarge the journal, if a checkpoint of so many logs is due because it is filling.
    pub(super) fn grow_journal_for(&mut self, logs: usize) {
        let wanted =
            (logs as u64 * BYTES_PER_LOG).next_power_of_two().min(self.growth.limits.journal_bytes);
        if self.journal.should_grow_to(wanted)
            && self.growth.step.is_none()
            && !(self.stopping || self.retries.is_disk_full || self.damage.is_cache)
        {
            (self.growth.target_bytes, self.growth.lengths) = (wanted, Vec::new());
            self.begin_growth_step(GrowthStep::Measure(0));
        }
    }

    fn begin_growth_step(&mut self, step: GrowthStep) {
        let length = file_length(self.growth.target_bytes);
        let op = match step {
            GrowthStep::Measure(file) => FileOp::Length { path: JOURNAL[file].into() },
            GrowthStep::Allocate(file) => FileOp::Allocate {
                path: JOURNAL[file].into(),
                length: length.max(self.growth.lengths[file]),
            },
            GrowthStep::Sync => {
                FileOp::SyncAll { files: JOURNAL.map(FilePath::from).into(), folders: Vec::new() }
            }
        };
        self.growth.step = Some(step);
        self.emit(FileOpPurpose::JournalGrowth, op);
    }

    pub(super) fn growth_step_done(&mut self, result: &FileResult) {
        let Some(step) = self.growth.step.take().filter(|_| !self.faulted) else { return };
        match (step, result) {
            // The error may be that of a journal write, which the kernel reports only once.
            (GrowthStep::Sync, Err(error)) => {
                self.fail_fatally(format!("failed to sync the journal: {error}"));
            }
            _ if self.stopping => {}
            (GrowthStep::Measure(file), Ok(FileOutcome::Length(Some(length)))) => {
                self.growth.lengths.push(*length);
                self.begin_growth_step(GrowthStep::Allocate(file));
            }
            (GrowthStep::Allocate(0), Ok(_)) => self.begin_growth_step(GrowthStep::Measure(1)),
            (GrowthStep::Allocate(_), Ok(_)) => self.begin_growth_step(GrowthStep::Sync),
            (GrowthStep::Sync, Ok(_)) => {
                mark!(JournalGrown);
                let bytes = self.growth.target_bytes;
                self.journal.grow_to(bytes);
                tracing::info!(bytes, "enlarged the journal files, because many logs are written");
            }
            _ => self.abandon_growth(result),
        }
    }

    /// Keeps the current size until the next restart, and frees the space that the attempt took.
    fn abandon_growth(&mut self, result: &FileResult) {
        let error = result.as_ref().err().map(tracing::field::display);
        tracing::warn!(error, "failed to enlarge the journal files; keeping their size");
        self.growth.limits.journal_bytes = 0;
        for (name, length) in JOURNAL.into_iter().zip(core::mem::take(&mut self.growth.lengths)) {
            self.emit(FileOpPurpose::Cleanup, FileOp::Truncate { path: name.into(), length });
        }
    }
}
