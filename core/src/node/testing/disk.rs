//! In-memory files with fault injection.
//!
//! A performed operation is durable immediately. A held operation has not been performed, so a
//! crash loses it. A failed operation changes nothing.

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::in_memory;
use crate::io::{FileError, FileOp, FileRegion, FileResult, IoQueue, Ticket};

/// The class of file operations that fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailingOps {
    /// Writes to the journal.
    Journal,
    /// Every write and allocation outside the journal.
    Data,
    /// Every sync outside the journal.
    Syncs,
    /// Reads.
    Reads,
}

/// An in-memory disk that can fail or hold operations.
#[derive(Clone, Debug, Default)]
pub(crate) struct TestDisk {
    stored: in_memory::InMemoryFiles,
    /// The injected fault: the operations, the error, and the number of failures left (`None`:
    /// until it is cleared).
    fault: Option<(FailingOps, FileError, Option<u32>)>,
    /// Number of changes to perform before all operations are held.
    changes_left: Option<u32>,
    /// Operations that are held and have not been performed.
    held: VecDeque<(Ticket, FileOp)>,
    /// Number of changes performed so far.
    pub(crate) changes: u32,
    /// The number of checkpoints that were written.
    pub(crate) checkpoints: u32,
    /// The number of operations that were performed, and (next field) their bytes.
    pub(crate) operations: usize,
    pub(crate) transferred_bytes: usize,
}

const fn is_change(op: &FileOp) -> bool {
    !matches!(op, FileOp::List { .. } | FileOp::Length { .. } | FileOp::Read { .. })
}

impl FailingOps {
    fn matches(self, op: &FileOp) -> bool {
        match self {
            Self::Journal => {
                matches!(op, FileOp::Write { lane: IoQueue::Journal, .. })
                    && op.path() != crate::store::export::JOURNAL_STATE_FILE
            }
            Self::Data => {
                matches!(op, FileOp::Write { lane: IoQueue::Data, .. } | FileOp::Allocate { .. })
            }
            Self::Syncs => op.lane() == IoQueue::Sync,
            Self::Reads => matches!(op, FileOp::Read { .. }),
        }
    }
}

impl TestDisk {
    /// Makes these operations fail, `times` times or until [`Files::clear_fault`].
    pub(crate) fn fail(&mut self, what: FailingOps, error: FileError, times: Option<u32>) {
        self.fault = Some((what, error, times));
    }

    /// Corrupts a file by removing its last byte.
    pub(crate) fn truncate_last_byte(&mut self, path: &str) {
        self.stored.0.get_mut(path).expect("the file exists").pop();
    }

    /// Removes a directory and its contents.
    pub(crate) fn remove_dir(&mut self, dir: &str) {
        self.stored.0.retain(|path, _| !path.starts_with(&alloc::format!("{dir}/")));
    }

    /// Removes all files whose path ends with `end`.
    pub(crate) fn remove_all(&mut self, end: &str) {
        self.stored.0.retain(|path, _| !path.ends_with(end));
    }

    /// Returns the length of a file, or 0 if it does not exist.
    pub(crate) fn length(&self, path: &str) -> usize {
        self.stored.0.get(path).map_or(0, Vec::len)
    }

    /// Returns whether a directory contains any file.
    pub(crate) fn has_dir(&self, dir: &str) -> bool {
        let prefix = alloc::format!("{dir}/");
        self.stored.0.keys().any(|path| path.starts_with(&prefix))
    }

    /// Clears the injected fault.
    pub(crate) fn clear_fault(&mut self) {
        self.fault = None;
    }

    /// Performs `changes` more changes and then holds all operations.
    pub(crate) fn hold_after(&mut self, changes: u32) {
        self.changes_left = Some(changes);
    }

    /// Simulates a torn write: persists the first `bytes` bytes of the first held journal write.
    pub(crate) fn tear(&mut self, bytes: usize) {
        let held = self.held.iter().find(|(_, op)| FailingOps::Journal.matches(op));
        if let Some((_, FileOp::Write { path, position, data, sync, lane })) = held.cloned() {
            let mut all: Vec<u8> = data.concat();
            all.truncate(bytes);
            let data = alloc::vec![Bytes::from(all)];
            self.stored.perform(FileOp::Write { path, position, data, sync, lane }).unwrap();
        }
    }

    /// Simulates power loss: drops the held operations and clears the injected fault.
    pub(super) fn after_power_loss(mut self) -> Self {
        self.held.clear();
        self.changes_left = None;
        self.fault = None;
        self.changes = 0;
        self
    }

    /// Stops holding operations and returns the held ones for resubmission.
    pub(super) fn release(&mut self) -> VecDeque<(Ticket, FileOp)> {
        self.changes_left = None;
        core::mem::take(&mut self.held)
    }

    /// Reads a file region of a response.
    pub(super) fn read_region(&self, run: &FileRegion) -> Option<Bytes> {
        self.stored.read(run)
    }

    /// Performs an operation, or holds it and returns `None`.
    pub(super) fn submit(&mut self, ticket: Ticket, op: FileOp) -> Option<FileResult> {
        if self.changes_left == Some(0) || !self.held.is_empty() {
            self.held.push_back((ticket, op));
            return None;
        }
        if let Some((_, error, times)) = self.fault.as_mut().filter(|(what, ..)| what.matches(&op))
        {
            let error = *error;
            match times {
                Some(0) => self.fault = None,
                Some(times) => {
                    *times -= 1;
                    return Some(Err(error));
                }
                None => return Some(Err(error)),
            }
        }
        if is_change(&op) {
            self.changes += 1;
            if let Some(left) = &mut self.changes_left {
                *left -= 1;
            }
        }
        self.checkpoints += u32::from(
            matches!(&op, FileOp::Rename { target, .. } if target.as_str() == "verdict-checkpoint"),
        );
        Some(self.perform(op))
    }

    /// Returns the paths that contain `part`.
    pub(crate) fn paths(&self, part: &str) -> Vec<String> {
        self.stored.0.keys().filter(|path| path.contains(part)).cloned().collect()
    }

    /// Applies `change` to every file whose path contains `part`, removing the file if it returns
    /// `None`. Returns the number of matching files.
    pub(crate) fn tamper(
        &mut self,
        part: &str,
        change: impl Fn(Vec<u8>) -> Option<Vec<u8>>,
    ) -> usize {
        let paths = self.paths(part);
        for path in &paths {
            let bytes = self.stored.0.remove(path).unwrap();
            if let Some(bytes) = change(bytes) {
                self.stored.0.insert(path.clone(), bytes);
            }
        }
        paths.len()
    }

    /// Adds or replaces a file.
    pub(crate) fn put(&mut self, path: &str, bytes: Vec<u8>) {
        self.stored.0.insert(path.into(), bytes);
    }

    pub(crate) fn perform(&mut self, op: FileOp) -> FileResult {
        self.operations += 1;
        if let FileOp::Write { data, .. } = &op {
            self.transferred_bytes += data.iter().map(Bytes::len).sum::<usize>();
        }
        let result = self.stored.perform(op);
        if let Ok(crate::io::FileOutcome::Bytes(bytes)) = &result {
            self.transferred_bytes += bytes.len();
        }
        result
    }

    pub(crate) fn get(&self, path: &str) -> Option<&Vec<u8>> {
        self.stored.0.get(path)
    }
}
