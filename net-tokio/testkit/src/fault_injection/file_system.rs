//! The in-memory disk of a broker under fault injection. It can fail, stall, and lose unsynced
//! data.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use verdict_core::io::{FileError, FileOp, FileResult};
use verdict_server::storage::{Files, MemoryFiles};

use super::Rig;
use super::hooks::DECIDED;
use super::parse::Act;

/// The file system that the broker uses from one start until it stops or crashes.
pub(super) struct RigFiles {
    pub(super) files: MemoryFiles,
    pub(super) rig: Arc<Rig>,
}

impl Files for RigFiles {
    fn perform(&self, op: FileOp) -> FileResult {
        self.rig.file(&op)?;
        self.files.perform(op)
    }

    /// Reports a latency for mutating operations, so that they run on an I/O queue, where they may
    /// block.
    fn latency(&self, op: &FileOp) -> Option<Duration> {
        changes(op).then_some(Duration::ZERO)
    }
}

const fn changes(op: &FileOp) -> bool {
    !matches!(op, FileOp::List { .. } | FileOp::Length { .. } | FileOp::Read { .. })
}

impl Rig {
    /// Applies the faults for a file operation before it is performed. May block the calling
    /// thread.
    fn file(&self, op: &FileOp) -> Result<(), FileError> {
        let (acts, releases) = self.strike(|place| place.is_disk(op.name(), op.path()));
        for act in acts {
            match act {
                Act::DiskIo | Act::DiskNoSpace => {
                    self.state().has_failed_disk = true;
                    return Err(if act == Act::DiskIo {
                        FileError::Io
                    } else {
                        FileError::NoSpace
                    });
                }
                Act::Hold => self.hold_at(op.name(), releases),
                act => self.do_to_broker(&act),
            }
        }
        if changes(op) {
            let stands_still = |held: &'static str| held != DECIDED.name();
            let held = self
                .released
                .wait_while(self.state(), |state| state.held.is_some_and(stands_still));
            drop(held.unwrap_or_else(PoisonError::into_inner));
        }
        Ok(())
    }
}
