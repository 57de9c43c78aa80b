//! Schedules another read of segments that are damaged or returned an I/O error. The error may have
//! been transient, the file may have been put back, and no client may ever read those records again.

use verdict_collections::ChunkSet;

use crate::time::Timestamp;
use crate::types::{Offset, PartitionId};

const DELAY_MS_MIN: u64 = 10_000;
const DELAY_MS_MAX: u64 = 3_600_000;
const PROBE_INTERVAL_MS: u64 = 10_000;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FailedSegment {
    pub(crate) log: PartitionId,
    pub(crate) base: Offset,
    pub(crate) path: crate::io::FilePath,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Rereads {
    pub(crate) segments: ChunkSet<FailedSegment>,
    pub(crate) at: Option<Timestamp>,
    /// The logs with known damage, which is [probed](super::probe).
    pub(crate) damaged_logs: ChunkSet<PartitionId>,
    pub(crate) probe_at: Option<Timestamp>,
    /// The time of the first error since an inspection last completed.
    pub(crate) failing_since: Option<Timestamp>,
}

impl Rereads {
    /// The delay after an error doubles while the errors last, to spare a failing disk.
    pub(crate) fn schedule(&mut self, now: Timestamp) {
        if self.probe_at.is_none() && !self.damaged_logs.is_empty() {
            self.probe_at = Some(now.after_ms(PROBE_INTERVAL_MS));
        }
        if self.at.is_none() && !self.segments.is_empty() {
            let failing_ms = now.ms_since(*self.failing_since.get_or_insert(now));
            self.at = Some(now.after_ms(failing_ms.clamp(DELAY_MS_MIN, DELAY_MS_MAX)));
        }
    }
}
