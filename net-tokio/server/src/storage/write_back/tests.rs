//! Writing back to a disk that tells of each piece, and waits to be told how it ends.

use std::sync::mpsc::{Receiver, Sender, channel};

use rustix::io::Errno;

use super::*;
use crate::storage::{WIDE_PIECE_BYTES as PIECE, Wish};

/// In this order, so that a piece that waits ends before its thread is waited for.
struct Played {
    ends: Sender<io::Result<()>>,
    asked: Receiver<Range<u64>>,
    write_back: WriteBack,
    _folder: tempfile::TempDir,
}

impl Played {
    /// With a file "a", of which so many pieces were written.
    fn new(pieces: u64) -> Self {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("a"), "").unwrap();
        let ((asks, asked), (ends, ended)) = (channel(), channel());
        let write_out = move |_: &File, bytes: &Range<u64>| {
            asks.send(bytes.clone()).unwrap_or(());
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
fn a_file_is_written_back_without_a_sync_even_if_small_requests_never_end() {
    let disk = Played::new(3);
    let lights = disk.write_back.lights();
    lights.set_wish(Wish { small_waits: true, is_gentle: true, ..lights.wish() });
    for piece in 0..3 {
        assert_eq!(disk.next_piece(), piece * PIECE..(piece + 1) * PIECE);
        disk.ends.send(Ok(())).unwrap();
    }
}

#[test]
fn a_failure_that_writing_back_was_told_fails_every_later_sync() {
    let disk = Played::new(1);
    disk.ends.send(Err(Errno::NOSPC.into())).unwrap();
    for paths in [&["a", ""][..], &["a"], &[]] {
        assert_eq!(disk.write_back.sync(paths).unwrap_err().kind(), io::ErrorKind::StorageFull);
    }
}

#[test]
fn a_sync_that_is_waited_for_does_not_go_piece_by_piece() {
    let disk = Played::new(0);
    let lights = disk.write_back.lights();
    lights.set_wish(Wish { is_steady: false, is_pressed: true, ..lights.wish() });
    disk.write_back.written("a", 0..PIECE);
    disk.write_back.sync(&["a", ""]).unwrap();
    assert!(disk.asked.try_recv().is_err());
}

#[test]
fn a_gentle_sync_comes_to_its_last_file() {
    let disk = Played::new(0);
    let lights = disk.write_back.lights();
    lights.set_wish(Wish { is_gentle: true, ..lights.wish() });
    let failed = disk.write_back.sync(&["a", "", "absent", "a/no-folder"]).unwrap_err();
    assert_eq!(failed.kind(), io::ErrorKind::NotADirectory);
}

#[test]
fn a_sync_tells_of_writers_that_outrun_the_disk_and_ends_in_spite_of_them() {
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
