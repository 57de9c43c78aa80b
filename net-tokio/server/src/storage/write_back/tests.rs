//! Tests of write-back with a fake disk that reports each chunk and blocks until the test supplies
//! the result.

use std::sync::mpsc::{Receiver, Sender, channel};

use rustix::io::Errno;

use super::*;
use crate::storage::{WIDE_PIECE_BYTES as PIECE, Wish};

/// The field order matters: dropping the channels unblocks a pending chunk before the thread is
/// joined.
struct Played {
    ends: Sender<io::Result<()>>,
    asked: Receiver<Range<u64>>,
    write_back: WriteBack,
    _folder: tempfile::TempDir,
}

impl Played {
    /// Creates a disk with a file "a" that has this many dirty chunks.
    fn new(pieces: u64) -> Self {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("a"), "").unwrap();
        let ((asks, asked), (ends, ended)) = (channel(), channel());
        let write_out = move |_: &File, bytes: &Range<u64>| {
            // The test may already have finished.
            let _ = asks.send(bytes.clone());
            ended.recv_timeout(Duration::from_secs(60)).unwrap_or(Ok(()))
        };
        let write_back = WriteBack::start(folder.path().to_owned(), Box::new(write_out));
        write_back.written("a", 0..pieces * PIECE);
        Self { ends, asked, write_back, _folder: folder }
    }

    fn next_piece(&self) -> Range<u64> {
        self.asked.recv_timeout(Duration::from_secs(60)).unwrap()
    }
}

#[test]
fn write_back_progresses_under_constant_small_requests() {
    let disk = Played::new(3);
    let lights = disk.write_back.lights();
    lights.set_wish(Wish { small_waits: true, is_gentle: true, ..lights.wish() });
    for piece in 0..3 {
        assert_eq!(disk.next_piece(), piece * PIECE..(piece + 1) * PIECE);
        disk.ends.send(Ok(())).unwrap();
    }
}

#[test]
fn write_back_error_fails_every_later_sync() {
    let disk = Played::new(1);
    disk.ends.send(Err(Errno::NOSPC.into())).unwrap();
    for paths in [&["a", ""][..], &["a"], &[]] {
        assert_eq!(disk.write_back.sync(paths).unwrap_err().kind(), io::ErrorKind::StorageFull);
    }
}

#[test]
fn urgent_sync_skips_chunked_write_back() {
    let disk = Played::new(0);
    let lights = disk.write_back.lights();
    lights.set_wish(Wish { is_steady: false, is_pressed: true, ..lights.wish() });
    disk.write_back.written("a", 0..PIECE);
    disk.write_back.sync(&["a", ""]).unwrap();
    assert!(disk.asked.try_recv().is_err());
}

#[test]
fn incremental_sync_reaches_its_last_file() {
    let disk = Played::new(0);
    let lights = disk.write_back.lights();
    lights.set_wish(Wish { is_gentle: true, ..lights.wish() });
    let failed = disk.write_back.sync(&["a", "", "absent", "a/no-folder"]).unwrap_err();
    assert_eq!(failed.kind(), io::ErrorKind::NotADirectory);
}

#[test]
fn sync_reports_lag_and_completes_despite_fast_writers() {
    let disk = Played::new(4);
    let (write_back, mut end, mut was_behind) = (&disk.write_back, 4 * PIECE, false);
    std::thread::scope(|scope| {
        let sync = scope.spawn(|| write_back.sync(&["a", ""]));
        while !sync.is_finished() {
            if disk.asked.recv_timeout(Duration::from_millis(10)).is_ok() {
                write_back.written("a", end..end + 2 * PIECE);
                end += 2 * PIECE;
                was_behind |= write_back.lights().is_behind();
                disk.ends.send(Ok(())).unwrap();
            }
        }
    });
    assert!(was_behind && !write_back.lights().is_behind());
}
