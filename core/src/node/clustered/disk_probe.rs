//! Tests the disk after it has failed. A broker without partitions writes almost nothing, so the
//! absence of errors does not show that it could take them back.

use alloc::vec;

use bytes::Bytes;

use crate::config::BrokerConfig;
use crate::health::HealthProblem;
use crate::io::{FileError, FileOp, FilePath, IoQueue};
use crate::time::Timestamp;

const FILE: &str = "verdict-probe";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ProbeStep {
    /// The disk has not failed, or has passed the test since.
    #[default]
    Working,
    /// The next test begins at this time, unless the store's own writes still fail.
    Waiting(Timestamp),
    Allocating,
    Writing,
    Removing {
        has_passed: bool,
    },
}

/// Whether the disk works, and the test in progress.
#[derive(Clone, Debug, Default)]
pub(super) struct DiskProbe {
    step: ProbeStep,
    /// Whether the last failure was for lack of space.
    is_full: bool,
    next_op: Option<FileOp>,
}

impl DiskProbe {
    pub(super) fn problem(&self) -> Option<HealthProblem> {
        let problem =
            if self.is_full { HealthProblem::DiskFull } else { HealthProblem::DiskFailing };
        (self.step != ProbeStep::Working).then_some(problem)
    }

    pub(super) const fn next_timeout(&self) -> Option<Timestamp> {
        if let ProbeStep::Waiting(at) = self.step { Some(at) } else { None }
    }

    /// Notes whether the store's writes fail, and returns the next operation of a test.
    pub(super) fn poll_op(
        &mut self,
        now: Timestamp,
        store_problem: Option<HealthProblem>,
        config: &BrokerConfig,
    ) -> Option<FileOp> {
        let is_due = self.next_timeout().is_some_and(|at| at <= now);
        if store_problem.is_some() && (is_due || self.step == ProbeStep::Working) {
            self.is_full = store_problem == Some(HealthProblem::DiskFull);
            self.step = wait(now, config);
        } else if is_due {
            self.step = ProbeStep::Allocating;
            // A leader writes this much between two checkpoints.
            let length = config.verdict_journal_bytes;
            return Some(FileOp::Allocate { path: FilePath::from(FILE), length });
        }
        self.next_op.take()
    }

    pub(super) fn on_result(
        &mut self,
        now: Timestamp,
        error: Option<FileError>,
        config: &BrokerConfig,
    ) {
        let has_succeeded = error.is_none();
        self.is_full = error.map_or(self.is_full, |error| error == FileError::NoSpace);
        let path = FilePath::from(FILE);
        self.step = match self.step {
            ProbeStep::Allocating if has_succeeded => {
                let data = vec![Bytes::from_static(FILE.as_bytes())];
                let lane = IoQueue::Data;
                self.next_op = Some(FileOp::Write { path, position: 0, data, sync: true, lane });
                ProbeStep::Writing
            }
            ProbeStep::Allocating | ProbeStep::Writing => {
                self.next_op = Some(FileOp::Remove { path });
                ProbeStep::Removing { has_passed: has_succeeded }
            }
            ProbeStep::Removing { has_passed: true } if has_succeeded => ProbeStep::Working,
            ProbeStep::Removing { .. } => wait(now, config),
            ProbeStep::Working | ProbeStep::Waiting(_) => {
                unreachable!("the result of a file operation follows its submission")
            }
        };
    }
}

fn wait(now: Timestamp, config: &BrokerConfig) -> ProbeStep {
    ProbeStep::Waiting(now.after_ms(config.verdict_lease_ms / 2))
}
