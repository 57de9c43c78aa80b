//! Enlarges the journal files while many logs are being written, or for a batch that does not fit.
//!
//! A checkpoint writes and syncs several files for each log that has changed. With many logs, that
//! costs more than the records themselves, unless checkpoints become less frequent. After a restart
//! the journal uses its configured size again, and after a clean shutdown the files shrink to it.

use alloc::format;
use alloc::vec::Vec;

use super::files::JOURNAL;
use super::journal::Journal;
use super::journal::end_marker::file_length;
use super::{FileOpPurpose, Store};
use crate::StoreStatus;
use crate::io::{FileError, FileOp, FileOutcome, FilePath, FileResult};
use crate::mark;
use crate::outbox::{StoreOutbox, WriteFailure};

/// The logger `verdict_core` covers the store too.
const LOG_TARGET: &str = "verdict_core::store::journal_growth";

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
pub struct GrowthLimits {
    pub journal_bytes: u64,
    pub cache_bytes: u64,
    /// The largest batch. The journal grows for it beyond `journal_bytes`.
    pub batch_bytes: u64,
    /// The largest request of a driver that holds producers back while the store [is behind](Store::is_behind).
    pub request_bytes: u64,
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
    #[doc(hidden)]
    pub const fn allow_growth(&mut self, limits: GrowthLimits) {
        self.growth.limits = limits;
        self.journal.large_batch_bytes = limits.batch_bytes;
        self.journal.request_bytes = limits.request_bytes;
    }

    /// Starts to enlarge the journal, if its next turn does not fit into a file.
    pub(super) fn grow_for_next_turn(&mut self) {
        if let Some(bytes) = self.journal.oversized_turn_bytes()
            && self.growth.step.is_none()
        {
            self.growth.begin(bytes.next_multiple_of(BYTES_PER_LOG), &mut self.out);
        }
    }
}

impl JournalGrowth {
    /// Starts to enlarge the journal, if a checkpoint of so many logs is due because it is filling.
    pub(super) fn grow_for(
        &mut self,
        logs: usize,
        status: &StoreStatus,
        journal: &Journal,
        out: &mut StoreOutbox,
    ) {
        let wanted =
            (logs as u64 * BYTES_PER_LOG).next_power_of_two().min(self.limits.journal_bytes);
        if journal.should_grow_to(wanted)
            && self.step.is_none()
            && !(status.stopping || status.retries.is_disk_full)
        {
            self.begin(wanted, out);
        }
    }

    fn begin(&mut self, target_bytes: u64, out: &mut StoreOutbox) {
        self.target_bytes = target_bytes;
        self.lengths.clear();
        self.begin_step(GrowthStep::Measure(0), out);
    }

    fn begin_step(&mut self, step: GrowthStep, out: &mut StoreOutbox) {
        let length = file_length(self.target_bytes);
        let op = match step {
            GrowthStep::Measure(file) => FileOp::Length { path: JOURNAL[file].into() },
            GrowthStep::Allocate(file) => FileOp::Allocate {
                path: JOURNAL[file].into(),
                length: length.max(self.lengths[file]),
            },
            GrowthStep::Sync => {
                FileOp::SyncAll { files: JOURNAL.map(FilePath::from).into(), folders: Vec::new() }
            }
        };
        self.step = Some(step);
        out.emit(FileOpPurpose::JournalGrowth, op);
    }

    pub(super) fn on_result(
        &mut self,
        result: &FileResult,
        status: &StoreStatus,
        journal: &mut Journal,
        out: &mut StoreOutbox,
    ) -> Result<(), WriteFailure> {
        let step = self.step.take().expect("a step is in flight");
        if status.faulted {
            return Ok(());
        }
        match (step, result) {
            // The error may be that of a journal write, which the kernel reports only once.
            (GrowthStep::Sync, Err(error)) => {
                return Err(WriteFailure::Fatal(format!("failed to sync the journal: {error}")));
            }
            _ if status.stopping && journal.oversized_turn_bytes().is_none() => {}
            (GrowthStep::Measure(file), Ok(FileOutcome::Length(Some(length)))) => {
                self.lengths.push(*length);
                self.begin_step(GrowthStep::Allocate(file), out);
            }
            (GrowthStep::Allocate(0), Ok(_)) => self.begin_step(GrowthStep::Measure(1), out),
            (GrowthStep::Allocate(_), Ok(_)) => self.begin_step(GrowthStep::Sync, out),
            (GrowthStep::Sync, Ok(_)) => {
                mark!(JournalGrown);
                let bytes = self.target_bytes;
                journal.grow_to(bytes);
                tracing::info!(target: LOG_TARGET, bytes, "enlarged the journal files, for many logs or for a large batch");
            }
            _ => {
                self.abandon(result, out);
                if journal.oversized_turn_bytes().is_some() {
                    journal.fail(result.clone().err().unwrap_or(FileError::Io).into());
                }
            }
        }
        Ok(())
    }

    /// Keeps the current size until the next restart, and frees the space that the attempt took.
    fn abandon(&mut self, result: &FileResult, out: &mut StoreOutbox) {
        let error = result.as_ref().err().map(tracing::field::display);
        tracing::warn!(target: LOG_TARGET, error, "failed to enlarge the journal files; keeping their size");
        self.limits.journal_bytes = 0;
        for (name, length) in JOURNAL.into_iter().zip(core::mem::take(&mut self.lengths)) {
            out.emit(FileOpPurpose::Cleanup, FileOp::Truncate { path: name.into(), length });
        }
    }
}
