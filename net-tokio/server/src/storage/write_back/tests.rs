//! Tests of write-back with a fake disk that reports each chunk and blocks until the test supplies
//! the result.

use std::sync::mpsc::{Receiver, Sender, channel};

use rustix::io::Errno;

use super::*;
use crate::storage::{LARGE_CHUNK_BYTES as PIECE, WriteBackPolicy};

/// The field order matters: dropping the channels unblocks a pending chunk before the thread is
/// joined.
struct FakeDisk {
    results: Sender<io::Result<()>>,
    requests: Receiver<Range<u64>>,
    write_back: WriteBack,
    _dir: tempfile::TempDir,
}

impl FakeDisk {
    /// Creates a disk with a file "a" that has this many dirty chunks.
    fn new(chunks: u64) -> Self {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("a"), "").unwrap();
        let ((request_tx, requests), (results, result_rx)) = (channel(), channel());
        let write_out = move |_: &File, bytes: &Range<u64>| {
            // The test may already have finished.
            let _ = request_tx.send(bytes.clone());
            result_rx.recv_timeout(Duration::from_secs(60)).unwrap_or(Ok(()))
        };
        let write_back = WriteBack::start(dir.path().to_owned(), Box::new(write_out));
        write_back.record_write("a", 0..chunks * PIECE);
        Self { results, requests, write_back, _dir: dir }
    }

    fn next_chunk(&self) -> Range<u64> {
        self.requests.recv_timeout(Duration::from_secs(60)).unwrap()
    }
}

#[test]
fn write_back_progresses_under_constant_small_requests() {
    let disk = FakeDisk::new(3);
    let io_hints = disk.write_back.io_hints();
    io_hints.set_policy(WriteBackPolicy {
        small_pending: true,
        expects_small: true,
        ..io_hints.policy()
    });
    for chunk in 0..3 {
        assert_eq!(disk.next_chunk(), chunk * PIECE..(chunk + 1) * PIECE);
        disk.results.send(Ok(())).unwrap();
    }
}

#[test]
fn write_back_error_fails_every_later_sync() {
    let disk = FakeDisk::new(1);
    disk.results.send(Err(Errno::NOSPC.into())).unwrap();
    for paths in [&["a", ""][..], &["a"], &[]] {
        assert_eq!(disk.write_back.sync(paths).unwrap_err().kind(), io::ErrorKind::StorageFull);
    }
}

#[test]
fn urgent_sync_skips_chunked_write_back() {
    let disk = FakeDisk::new(0);
    let io_hints = disk.write_back.io_hints();
    io_hints.set_policy(WriteBackPolicy {
        is_continuous: false,
        is_sync_urgent: true,
        ..io_hints.policy()
    });
    disk.write_back.record_write("a", 0..PIECE);
    disk.write_back.sync(&["a", ""]).unwrap();
    assert!(disk.requests.try_recv().is_err());
}

#[test]
fn incremental_sync_reaches_its_last_file() {
    let disk = FakeDisk::new(0);
    let io_hints = disk.write_back.io_hints();
    io_hints.set_policy(WriteBackPolicy { expects_small: true, ..io_hints.policy() });
    let failed = disk.write_back.sync(&["a", "", "absent", "a/no-folder"]).unwrap_err();
    assert_eq!(failed.kind(), io::ErrorKind::NotADirectory);
}

#[test]
fn sync_reports_lag_and_completes_despite_fast_writers() {
    let disk = FakeDisk::new(4);
    let (write_back, mut end, mut was_behind) = (&disk.write_back, 4 * PIECE, false);
    std::thread::scope(|scope| {
        let sync = scope.spawn(|| write_back.sync(&["a", ""]));
        while !sync.is_finished() {
            if disk.requests.recv_timeout(Duration::from_millis(10)).is_ok() {
                write_back.record_write("a", end..end + 2 * PIECE);
                end += 2 * PIECE;
                was_behind |= write_back.io_hints().is_behind();
                disk.results.send(Ok(())).unwrap();
            }
        }
    });
    assert!(was_behind && !write_back.io_hints().is_behind());
}
