//! Keeps large PUTs on a few connections.
//!
//! The driver copies a statement into two buffers of its connection, which never shrink. If every
//! connection could get the largest objects, those buffers alone would exceed a small memory limit.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const SMALL_BYTES_MAX: usize = 256 << 10;
/// The connections for large journal PUTs, and separately for large uploads, if memory is plentiful.
const CONNECTIONS: usize = 5;
/// The memory limit that allows each purpose one more such connection.
const MEMORY_PER_CONNECTION: u64 = 512 << 20;

/// The purpose of a request, which decides the connections that it can take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    JournalWrite,
    /// An upload or a download. These leave a connection to the metadata and the failure detectors.
    Transfer,
    Other,
}

/// The right of a connection to send large PUTs, until it is closed.
pub(super) struct LargeWriter {
    is_for_journal: bool,
    _permit: OwnedSemaphorePermit,
}

/// What a request does with the idle connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IdleChoice {
    Take(usize),
    OpenAnother,
    Wait,
}

pub(super) struct LargeWrites {
    journal: Arc<Semaphore>,
    uploads: Arc<Semaphore>,
}

impl Default for LargeWrites {
    fn default() -> Self {
        Self {
            journal: Arc::new(Semaphore::new(CONNECTIONS)),
            uploads: Arc::new(Semaphore::new(CONNECTIONS)),
        }
    }
}

impl LargeWrites {
    /// Must be called before the first request.
    pub(super) fn limit_memory(&self, bytes: u64) {
        let further = usize::try_from(bytes / MEMORY_PER_CONNECTION).unwrap_or(usize::MAX);
        for permits in [&self.journal, &self.uploads] {
            permits.forget_permits((CONNECTIONS - 1).saturating_sub(further));
        }
    }

    /// Chooses among the idle connections, preferring later ones. Sets `granted` if the chosen or the new
    /// connection becomes a large writer.
    pub(super) fn choose<'a>(
        &self,
        mut idle: impl DoubleEndedIterator<Item = Option<&'a LargeWriter>> + ExactSizeIterator + Clone,
        purpose: Purpose,
        bytes: usize,
        granted: &mut Option<LargeWriter>,
    ) -> IdleChoice {
        if bytes > SMALL_BYTES_MAX {
            let is_for_journal = purpose == Purpose::JournalWrite;
            let is_own =
                |it: Option<&LargeWriter>| it.is_some_and(|it| it.is_for_journal == is_for_journal);
            if let Some(index) = idle.clone().rposition(is_own) {
                return IdleChoice::Take(index);
            }
            let permits = Arc::clone(if is_for_journal { &self.journal } else { &self.uploads });
            let Ok(permit) = permits.try_acquire_owned() else { return IdleChoice::Wait };
            *granted = Some(LargeWriter { is_for_journal, _permit: permit });
        }
        let last = idle.len().checked_sub(1);
        idle.rposition(|it| it.is_none()).or(last).map_or(IdleChoice::OpenAnother, IdleChoice::Take)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LARGE: usize = 4 << 20;

    fn with_two_connections() -> LargeWrites {
        let writes = LargeWrites::default();
        writes.limit_memory(MEMORY_PER_CONNECTION);
        writes
    }

    fn writer(writes: &LargeWrites, purpose: Purpose) -> LargeWriter {
        let mut granted = None;
        assert_eq!(
            writes.choose([].into_iter(), purpose, LARGE, &mut granted),
            IdleChoice::OpenAnother
        );
        granted.unwrap()
    }

    #[test]
    fn third_large_upload_waits_although_a_connection_is_idle() {
        let writes = with_two_connections();
        let [first, _second] = [(); 2].map(|()| writer(&writes, Purpose::Transfer));
        let choose =
            |idle| writes.choose([idle, None].into_iter(), Purpose::Transfer, LARGE, &mut None);
        assert_eq!(choose(None), IdleChoice::Wait);
        assert_eq!(choose(Some(&first)), IdleChoice::Take(0));
    }

    #[test]
    fn journal_does_not_wait_for_uploads() {
        let writes = with_two_connections();
        let _uploads = [(); 2].map(|()| writer(&writes, Purpose::Transfer));
        let choice = writes.choose([None].into_iter(), Purpose::JournalWrite, LARGE, &mut None);
        assert_eq!(choice, IdleChoice::Take(0));
    }

    #[test]
    fn small_request_takes_a_large_writer_only_if_no_other_connection_is_idle() {
        let writes = with_two_connections();
        let large = writer(&writes, Purpose::JournalWrite);
        let choose =
            |idle: &[_]| writes.choose(idle.iter().copied(), Purpose::Other, 100, &mut None);
        assert_eq!(choose(&[None, Some(&large)]), IdleChoice::Take(0));
        assert_eq!(choose(&[Some(&large)]), IdleChoice::Take(0));
    }
}
