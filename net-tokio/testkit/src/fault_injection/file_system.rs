//! The in-memory disk of a broker under fault injection. It can fail, stall, and lose unsynced
//! data.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use verdict_core::io::{FileError, FileOp, FileResult};
use verdict_server::storage::{FileSystem, MemoryFiles};

use super::FaultInjector;
use super::hooks::DECIDED;
use super::parse::FaultAction;

/// The file system that the broker uses from one start until it stops or crashes.
pub(super) struct FaultyFileSystem {
    pub(super) files: MemoryFiles,
    pub(super) injector: Arc<FaultInjector>,
    pub(super) broker: usize,
}

impl FileSystem for FaultyFileSystem {
    fn perform(&self, op: FileOp) -> FileResult {
        self.injector.before_file_op(self.broker, &op)?;
        self.files.perform(op)
    }

    /// Reports a latency for mutating operations, so that they run on an I/O queue, where they may
    /// block.
    fn latency(&self, op: &FileOp) -> Option<Duration> {
        is_mutation(op).then_some(Duration::ZERO)
    }
}

const fn is_mutation(op: &FileOp) -> bool {
    !matches!(op, FileOp::List { .. } | FileOp::Length { .. } | FileOp::Read { .. })
}

impl FaultInjector {
    /// Applies the faults for a file operation before it is performed. May block the calling
    /// thread.
    fn before_file_op(&self, broker: usize, op: &FileOp) -> Result<(), FileError> {
        let (actions, releases) =
            self.fire(broker, |trigger| trigger.matches_file_op(op.name(), op.path()));
        for (number, action) in actions {
            match action {
                FaultAction::DiskIo | FaultAction::DiskNoSpace => {
                    self.state().has_failed_disk = true;
                    return Err(if action == FaultAction::DiskIo {
                        FileError::Io
                    } else {
                        FileError::NoSpace
                    });
                }
                FaultAction::Hold => self.hold_at(broker, op.name(), releases),
                action => drop(self.apply_triggered(number, &action, broker)),
            }
        }
        if is_mutation(op) {
            let blocks_disk = |held: &'static str| held != DECIDED.name();
            let held = self.released.wait_while(self.state(), |state| {
                state.brokers[broker].held.is_some_and(blocks_disk)
            });
            drop(held.unwrap_or_else(PoisonError::into_inner));
        }
        Ok(())
    }
}
