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

/// The reason why a step did not complete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// The step needs the result of this operation.
    Ask(FileOp),
    /// Recovery is waiting for [`Store::judge_logs`](crate::store::Store::judge_logs).
    Judgement,
    /// This operation failed.
    Failed(FileOp, FileError),
    /// Durable data is corrupt. Holds the error message.
    Damaged(String),
}

/// The recorded results of the current step's operations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Script {
    answers: Vec<FileResult>,
    asked: usize,
}

impl Script {
    /// Records the result of the operation at which the step suspended.
    pub(crate) fn answer(&mut self, result: FileResult) {
        self.answers.push(result);
    }

    /// Runs a step. The recorded results are dropped unless it suspends on an operation.
    pub(crate) fn run<T>(
        &mut self,
        step: impl FnOnce(&mut Self) -> Result<T, Stop>,
    ) -> Result<T, Stop> {
        self.asked = 0;
        let result = step(self);
        if !matches!(result, Err(Stop::Ask(_))) {
            self.answers.clear();
        }
        result
    }

    /// Returns the recorded result of an operation, or suspends the step to perform it.
    pub(crate) fn ask(&mut self, op: FileOp) -> Result<FileOutcome, Stop> {
        let answer = self.answers.get(self.asked).cloned();
        self.asked += 1;
        match answer {
            None => Err(Stop::Ask(op)),
            Some(Ok(outcome)) => Ok(outcome),
            Some(Err(error)) => Err(Stop::Failed(op, error)),
        }
    }

    /// Lists a directory.
    pub(crate) fn list(&mut self, folder: &str) -> Result<Vec<String>, Stop> {
        match self.ask(FileOp::List { folder: FilePath::from(folder) })? {
            FileOutcome::Names(names) => Ok(names),
            _ => Ok(Vec::new()),
        }
    }

    /// Returns the length of a file, or `None` if it does not exist.
    pub(crate) fn length(&mut self, path: &FilePath) -> Result<Option<u64>, Stop> {
        match self.ask(FileOp::Length { path: path.clone() })? {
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
    ) -> Result<Bytes, Stop> {
        match self.ask(FileOp::Read { path: path.clone(), position, length }) {
            Ok(FileOutcome::Bytes(bytes)) => Ok(bytes),
            Ok(_) | Err(Stop::Failed(_, FileError::NotFound)) => Ok(Bytes::new()),
            Err(stop) => Err(stop),
        }
    }

    /// Reads a small file in full. Returns `None` if it does not exist or is longer than `limit`.
    pub(crate) fn read_all(&mut self, path: &FilePath, limit: u32) -> Result<Option<Bytes>, Stop> {
        match self.length(path)? {
            Some(length) if length <= u64::from(limit) => {
                Ok(Some(self.read(path, 0, u32::try_from(length).unwrap_or(limit))?))
            }
            _ => Ok(None),
        }
    }
}
