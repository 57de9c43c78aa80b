//! Limits the records that responses leave in their segment files.
//!
//! The driver must open such a file region before the next input, and each takes a file descriptor. The
//! records for which no region is available go through ordinary reads, which have a queue and a memory limit.

use super::partition_state::FetchTopicStatus;
use crate::store::Store;

/// The file regions that responses may still refer to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FileRegionBudget {
    pub(crate) free: usize,
    /// Whether responses wait for the lease. A file could be replaced during that wait.
    pub(crate) must_hold_responses: bool,
}

impl Default for FileRegionBudget {
    fn default() -> Self {
        Self { free: usize::MAX, must_hold_responses: false }
    }
}

impl FileRegionBudget {
    pub(super) const fn available(self) -> usize {
        if self.must_hold_responses { 0 } else { self.free }
    }
}

/// The outcome of [`resolve`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Resolution {
    Resolved,
    /// A file was deleted or replaced.
    FileGone,
    /// Other responses have taken the regions, or the lease has lapsed.
    Unavailable,
}

/// Resolves the file regions of a response. That can fail if the request has waited for some partitions
/// after it evaluated others.
pub(super) fn resolve(
    store: &Store,
    budget: FileRegionBudget,
    topics: &mut [FetchTopicStatus],
) -> Resolution {
    let mut count = 0;
    for part in topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        // An earlier attempt may have resolved records that the partition no longer returns.
        part.file_region = None;
        let Some(place) = part.batches.unread else { continue };
        part.file_region = part.id.ok().and_then(|id| store.file_run(id, place));
        if part.file_region.is_none() {
            return Resolution::FileGone;
        }
        count += 1;
    }
    if count <= budget.available() { Resolution::Resolved } else { Resolution::Unavailable }
}
