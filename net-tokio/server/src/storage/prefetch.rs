//! Loads ranges of files into the page cache ahead of their use, so that cold reads overlap.
//!
//! A load is only a hint. It ignores errors, and the read that follows reports them.

use std::fs::File;
use std::ops::Range;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use verdict_transport::runtime;

use super::IoHints;
use crate::platform::platform;

const LOADS_MAX: usize = 8;
/// The limit while small requests are expected, whose syncs would wait behind the loads.
const LOADS_BESIDE_SMALL_MAX: usize = 2;

/// Runs a bounded number of loads on the blocking pool.
#[derive(Default)]
pub(crate) struct Prefetcher {
    running: AtomicUsize,
    hints: Option<Arc<IoHints>>,
}

impl Prefetcher {
    pub(super) const fn new(hints: Option<Arc<IoHints>>) -> Self {
        Self { running: AtomicUsize::new(0), hints }
    }

    /// Starts to load a range. Returns `false` if too many loads are running.
    pub(crate) fn start(self: &Arc<Self>, file: &Arc<File>, range: Range<u64>) -> bool {
        let expects_small = self.hints.as_ref().is_some_and(|it| it.policy().expects_small);
        let limit = if expects_small { LOADS_BESIDE_SMALL_MAX } else { LOADS_MAX };
        if self
            .running
            .try_update(Relaxed, Relaxed, |count| (count < limit).then_some(count + 1))
            .is_err()
        {
            return false;
        }
        let (prefetcher, file) = (Arc::clone(self), Arc::clone(file));
        runtime::start_blocking(move || {
            if !is_cached(&file, &range) {
                read_into_page_cache(&file, range);
            }
            prefetcher.running.fetch_sub(1, Relaxed);
        });
        true
    }
}

/// Returns whether a range, which is not empty, seems to be in the page cache. Files are read and evicted in
/// long runs, so its two ends represent it.
pub(crate) fn is_cached(file: &File, range: &Range<u64>) -> bool {
    [range.start, range.end - 1].into_iter().all(|position| platform().is_cached(file, position))
}

/// Sends a range to `/dev/null`, which loads it without a copy. Unlike `posix_fadvise`, this waits for
/// the disk and triggers the kernel's read-ahead.
pub(crate) fn read_into_page_cache(file: &File, mut range: Range<u64>) {
    let Ok(null) = File::options().write(true).open("/dev/null") else { return };
    while !range.is_empty() {
        let count = (range.end - range.start) as usize;
        match platform().send_file(null.as_fd(), file, range.start, count) {
            Ok(0) | Err(_) => return,
            Ok(sent) => range.start += sent as u64,
        }
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[test]
    fn hints_beyond_the_limit_are_dropped_until_a_load_ends() {
        let runtime =
            tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build().unwrap();
        let _entered = runtime.enter();
        let (prefetcher, file) =
            (Arc::<Prefetcher>::default(), Arc::new(tempfile::tempfile().unwrap()));
        let (resume, stalled) = std::sync::mpsc::channel::<()>();
        runtime.spawn_blocking(move || stalled.recv());
        assert_eq!((0..2 * LOADS_MAX).filter(|_| prefetcher.start(&file, 0..1)).count(), LOADS_MAX);
        drop(resume);
        // The only thread runs its work in order.
        runtime.block_on(runtime.spawn_blocking(|| ())).unwrap();
        assert!(prefetcher.start(&file, 0..1));
    }
}
