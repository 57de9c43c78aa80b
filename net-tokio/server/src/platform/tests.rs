//! Runs each test on the portable implementation and on the one for this system.

use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;

use super::*;

fn platforms() -> [&'static dyn Platform; 2] {
    [&Portable, platform()]
}

#[test]
fn allocation_extends_a_file_but_never_shortens_it() {
    for platform in platforms() {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&[1; 100]).unwrap();
        for (requested, expected) in [(10, 100), (5_000, 5_000), (200, 5_000)] {
            platform.allocate(&file, requested).unwrap();
            assert_eq!(file.metadata().unwrap().len(), expected);
        }
    }
}

#[test]
fn portable_tree_sync_opens_nested_files() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("a/b");
    fs::create_dir_all(&dir).unwrap();
    std::os::unix::fs::symlink("target", dir.join("link")).unwrap();
    assert_eq!(Portable.sync_tree(root.path()).unwrap_err().kind(), io::ErrorKind::NotFound);
    fs::write(dir.join("target"), "x").unwrap();
    Portable.sync_tree(root.path()).unwrap();
}

#[test]
fn bytes_sent_before_more_arrive() {
    for platform in platforms() {
        let (sender, mut receiver) = UnixStream::pair().unwrap();
        assert_eq!(platform.send_before_more(sender.as_fd(), b"head").unwrap(), 4);
        let mut received = [0; 4];
        receiver.read_exact(&mut received).unwrap();
        assert_eq!(&received, b"head");
    }
}

#[test]
fn open_files_are_counted() {
    let _files = [(); 20].map(|()| tempfile::tempfile().unwrap());
    for platform in platforms() {
        assert!(platform.open_files().unwrap() > 20);
    }
}

#[test]
fn open_file_limit_is_raised_if_the_system_rejects_the_hard_limit() {
    for (current, maximum, expected) in [
        (256, None, OPEN_MAX),
        (256, Some(1 << 40), OPEN_MAX),
        (256, Some(4_096), 4_096),
        (20_000, None, 20_000),
    ] {
        let mut applied = current;
        let set = |limit: Rlimit| {
            applied = limit.current.filter(|files| *files <= OPEN_MAX).ok_or(Errno::INVAL)?;
            Ok(())
        };
        raise(Rlimit { current: Some(current), maximum }, set).unwrap();
        assert_eq!(applied, expected);
    }
}

#[test]
#[cfg(target_os = "linux")]
fn send_buffer_shows_the_progress_of_a_reader() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mut sender = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let (mut receiver, _) = listener.accept().unwrap();
    sender.set_nonblocking(true).unwrap();
    let mut sent = 0;
    while let Ok(bytes) = sender.write(&[0; 4096]) {
        sent += bytes;
    }
    let before = linux::Linux.unsent_bytes(sender.as_fd()).unwrap();
    receiver.read_exact(&mut vec![0; sent]).unwrap();
    assert!(linux::Linux.unsent_bytes(sender.as_fd()).unwrap() < before);
}
