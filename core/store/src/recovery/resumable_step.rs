//! Resumable steps: sequential code over asynchronous file operations, without `async`.
//!
//! A step is a function that requests file operations one at a time. It suspends when a result is
//! not available yet. Once the result arrives, the step is rerun from the beginning and gets the
//! recorded results. A step must therefore have no side effects, and must request the same
//! operations in the same order.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::io::{FileError, FileOp, FileOutcome, FilePath, FileResult};
use crate::repeated_read::{UNSTABLE, read_until_confirmed};

/// The reason why a step did not complete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StepInterrupt {
    /// The step needs the result of this operation.
    NeedsIo(FileOp),
    /// Recovery is waiting for [`Store::resolve_log_ownership`](crate::Store::resolve_log_ownership).
    AwaitOwnership,
    /// This operation failed.
    Failed(FileOp, FileError),
    /// Durable data is corrupt. Holds the error message.
    Corrupt(String),
}

/// The recorded results of the current step's operations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct StepResults {
    results: Vec<FileResult>,
    next_index: usize,
}

impl StepResults {
    /// Records the result of the operation at which the step suspended.
    pub(crate) fn push_result(&mut self, result: FileResult) {
        self.results.push(result);
    }

    /// Runs a step. The recorded results are dropped unless it suspends on an operation.
    pub(crate) fn run<T>(
        &mut self,
        step: impl FnOnce(&mut Self) -> Result<T, StepInterrupt>,
    ) -> Result<T, StepInterrupt> {
        self.next_index = 0;
        let result = step(self);
        if !matches!(result, Err(StepInterrupt::NeedsIo(_))) {
            self.results.clear();
        }
        result
    }

    /// Returns the recorded result of an operation, or suspends the step to perform it.
    pub(crate) fn perform(&mut self, op: FileOp) -> Result<FileOutcome, StepInterrupt> {
        let recorded = self.results.get(self.next_index).cloned();
        self.next_index += 1;
        match recorded {
            None => Err(StepInterrupt::NeedsIo(op)),
            Some(Ok(outcome)) => Ok(outcome),
            Some(Err(error)) => Err(StepInterrupt::Failed(op, error)),
        }
    }

    /// Like [`StepResults::perform`], for an operation whose failure does not end recovery.
    pub(crate) fn attempt(&mut self, op: FileOp) -> Result<FileResult, StepInterrupt> {
        match self.perform(op) {
            Ok(outcome) => Ok(Ok(outcome)),
            Err(StepInterrupt::Failed(_, error)) => Ok(Err(error)),
            Err(interrupt) => Err(interrupt),
        }
    }

    /// Lists a directory.
    pub(crate) fn list(&mut self, dir: &str) -> Result<Vec<String>, StepInterrupt> {
        match self.perform(FileOp::List { folder: FilePath::from(dir) })? {
            FileOutcome::Names(names) => Ok(names),
            _ => Ok(Vec::new()),
        }
    }

    /// Returns the length of a file, or `None` if it does not exist.
    pub(crate) fn length(&mut self, path: &FilePath) -> Result<Option<u64>, StepInterrupt> {
        match self.perform(FileOp::Length { path: path.clone() })? {
            FileOutcome::Length(length) => Ok(length),
            _ => Ok(None),
        }
    }

    /// Reads from a file. Returns no bytes if it does not exist.
    pub(crate) fn read(
        &mut self,
        path: &FilePath,
        position: u64,
        length: u32,
    ) -> Result<Bytes, StepInterrupt> {
        match self.perform(FileOp::Read { path: path.clone(), position, length }) {
            Ok(FileOutcome::Bytes(bytes)) => Ok(bytes),
            Ok(_) | Err(StepInterrupt::Failed(_, FileError::NotFound)) => Ok(Bytes::new()),
            Err(stop) => Err(stop),
        }
    }

    /// Like [`StepResults::read`], until the bytes are valid or two reads agree.
    pub(crate) fn read_valid(
        &mut self,
        path: &FilePath,
        position: u64,
        length: u32,
        is_valid: impl Fn(&Bytes) -> bool,
    ) -> Result<Bytes, StepInterrupt> {
        let unstable = || {
            tracing::error!(file = %path, "the file {UNSTABLE}");
            let op = FileOp::Read { path: path.clone(), position, length };
            StepInterrupt::Failed(op, FileError::Io)
        };
        read_until_confirmed(|| self.read(path, position, length), is_valid, unstable)
    }

    /// Like [`StepResults::read`], until two reads agree. This is for bytes that no checksum covers.
    pub(crate) fn read_confirmed(
        &mut self,
        path: &FilePath,
        position: u64,
        length: u32,
    ) -> Result<Bytes, StepInterrupt> {
        self.read_valid(path, position, length, |_| false)
    }

    /// Reads a small file in full. Returns `None` if it does not exist or is longer than `limit`.
    pub(crate) fn read_all(
        &mut self,
        path: &FilePath,
        limit: u32,
    ) -> Result<Option<Bytes>, StepInterrupt> {
        match self.length(path)? {
            Some(length) if length <= u64::from(limit) => {
                Ok(Some(self.read_confirmed(path, 0, u32::try_from(length).unwrap_or(limit))?))
            }
            _ => Ok(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn differing_bad_reads_are_not_taken_for_the_file() {
        let mut steps = StepResults::default();
        for bytes in ["gooc", "gook", "good"] {
            steps.push_result(Ok(FileOutcome::Bytes(bytes.into())));
        }
        let read = steps.run(|steps| steps.read_valid(&"a".into(), 0, 4, |it| it == "good"));
        assert_eq!(read, Ok("good".into()));
    }
}
