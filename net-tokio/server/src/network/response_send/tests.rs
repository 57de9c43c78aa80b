//! Tests that send responses over a real socket, from files that may change after they are opened.

use std::fs::{self, File};
use std::path::Path;

use bytes::Bytes;
use tempfile::TempDir;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use verdict_core::io::{FileOp, FileRegion, IoQueue};
use verdict_core::wire::{FetchResponse, Response};

use super::*;
use crate::storage::file_regions::open;
use crate::storage::{DataDir, DiskFiles, FileSystem};

/// Larger than a socket buffer.
const REGION_BYTES: usize = 12 << 20;
const LOG: &str = "t-0/00000000000000000000.log";
/// The position of the region in the file.
const POSITION: usize = 1_000;
const HEAD: &[u8] = b"what goes before";
const TAIL: &[u8] = b"what is not written yet";

fn records() -> Vec<u8> {
    let period: Vec<u8> = (0..251).flat_map(|byte| [byte; 7]).collect();
    let mut records = period.repeat(REGION_BYTES.div_ceil(period.len()));
    records.truncate(REGION_BYTES);
    records
}

/// Returns a data directory with a segment that contains `contents` at [`POSITION`].
fn disk(held: &[u8]) -> (TempDir, DiskFiles) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    fs::create_dir(dir.path().join("t-0")).expect("create the partition directory");
    let contents = [&[0; POSITION], held].concat();
    fs::write(dir.path().join(LOG), contents).expect("write the segment");
    let files = DiskFiles::new(DataDir::open(dir.path()).expect("open the data directory"));
    (dir, files)
}

fn run() -> FileRegion {
    FileRegion { path: LOG.into(), position: POSITION as u64, length: REGION_BYTES as u64 }
}

/// Returns a response with one file region between two buffers.
fn answer() -> FrameParts {
    let parts = [HEAD, TAIL].map(Bytes::from_static).to_vec();
    FrameParts { parts, files_at: vec![HEAD.len()] }
}

/// Sends a response. Returns the bytes that the peer received and whether the send succeeded.
async fn received(mut out: ResponseSend) -> (Vec<u8>, bool) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind a listener");
    let address = listener.local_addr().expect("local address");
    let peer = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.expect("accepted");
        let mut all = Vec::new();
        stream.read_to_end(&mut all).await.expect("read to the end");
        all
    });
    let stream = TcpStream::connect(address).await.expect("connected");
    let mut stream = ConnectionStream::Plain(stream);
    let left = out.remaining();
    let is_sent = out.write_to(&mut stream).await.is_ok();
    drop(stream);
    let got = peer.await.expect("the peer task does not panic");
    assert_eq!(out.remaining(), left - got.len());
    (got, is_sent)
}

/// Opens the region, calls `before_sending`, and then sends the response with `sendfile` or by
/// reading the file.
async fn send_after(
    files: &DiskFiles,
    is_buffered: bool,
    before_sending: impl FnOnce(),
) -> (Vec<u8>, bool) {
    let opened = vec![files.open(&run()).expect("there")];
    before_sending();
    let mut out = ResponseSend::new(answer(), opened);
    out.regions[0].is_buffered = is_buffered;
    received(out).await
}

fn whole() -> Vec<u8> {
    [HEAD, &records(), TAIL].concat()
}

#[tokio::test]
async fn response_is_complete_or_truncated_when_its_file_changes() {
    let truncate = |dir: &Path, length: usize| {
        let file =
            fs::OpenOptions::new().write(true).open(dir.join(LOG)).expect("open the segment");
        file.set_len(length as u64).expect("cut");
    };
    let third = REGION_BYTES / 3;
    type Change<'a> = (&'a str, usize, &'a dyn Fn(&Path));
    let changes: [Change<'_>; 6] = [
        ("nothing", REGION_BYTES, &|_| {}),
        ("truncated inside the region", third, &|dir| truncate(dir, POSITION + third)),
        ("truncated before the region", 0, &|dir| truncate(dir, 10)),
        ("longer", REGION_BYTES, &|dir| truncate(dir, POSITION + 2 * REGION_BYTES)),
        ("removed", REGION_BYTES, &|dir| fs::remove_dir_all(dir.join("t-0")).expect("removed")),
        ("replaced", REGION_BYTES, &|dir| {
            fs::remove_file(dir.join(LOG)).expect("removed");
            fs::write(dir.join(LOG), vec![9; 2 * REGION_BYTES]).expect("recreate the segment");
        }),
    ];
    for (name, available, change) in changes {
        for is_buffered in [false, true] {
            let (dir, files) = disk(&records());
            let (got, is_sent) = send_after(&files, is_buffered, || change(dir.path())).await;
            assert_eq!(is_sent, available == REGION_BYTES, "{name}, read: {is_buffered}");
            let length = if is_sent { whole().len() } else { HEAD.len() + available };
            assert!(got == whole()[..length], "{name}, read: {is_buffered}: {} bytes", got.len());
        }
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn region_outside_the_page_cache_is_sent_whole() {
    for is_buffered in [false, true] {
        let (dir, files) = disk(&records());
        let evict = || {
            let file = File::open(dir.path().join(LOG)).expect("open the segment");
            file.sync_all().expect("sync the segment");
            rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed).expect("evict it");
        };
        assert!(send_after(&files, is_buffered, evict).await == (whole(), true), "{is_buffered}");
    }
}

/// Returns a Fetch response for one partition whose records are all in the file.
fn fetch_response(run: FileRegion) -> Response {
    let records = vec![vec![Vec::new()]];
    Response::Fetch(FetchResponse { records, files: vec![(0, run)], ..Default::default() })
}

#[test]
fn region_is_read_into_memory_if_it_cannot_be_opened() {
    struct WithoutDescriptors(DiskFiles);
    impl FileSystem for WithoutDescriptors {
        fn perform(&self, op: FileOp) -> verdict_core::io::FileResult {
            self.0.perform(op)
        }
    }
    let (_dir, files) = disk(&records());
    let mut answer = fetch_response(run());
    let opened = open(&WithoutDescriptors(files), &mut answer, || usize::MAX);
    assert!(opened.is_ok_and(|opened| opened.is_empty()));
    let Response::Fetch(whole) = answer else { panic!("expected a Fetch response") };
    assert!(whole.files.is_empty() && whole.records[0][0].concat() == records());
}

#[test]
fn opening_a_region_of_a_missing_file_fails() {
    let (_dir, files) = disk(&records());
    for path in ["t-0/1.log", "../elsewhere"] {
        let mut answer = fetch_response(FileRegion { path: path.into(), ..run() });
        assert!(open(&files, &mut answer, || usize::MAX).is_err(), "{path}");
    }
}

#[test]
fn open_region_is_not_free_until_it_is_dropped() {
    let (_dir, files) = disk(b"");
    let free = files.free_regions();
    let opened = files.open(&run());
    assert_eq!(files.free_regions(), free - 1);
    drop(opened);
    assert_eq!(files.free_regions(), free);
}

#[test]
fn recreated_log_does_not_reuse_a_handle_opened_for_sending() {
    let (dir, files) = disk(b"old");
    let _opened = files.open(&run());
    let perform = |op| files.perform(op).expect("performed");
    perform(FileOp::RemoveFolder { folder: "t-0".into() });
    perform(FileOp::CreateFolder { folder: "t-0".into() });
    perform(FileOp::Write {
        path: LOG.into(),
        position: 0,
        data: vec![Bytes::from_static(b"new")],
        sync: false,
        lane: IoQueue::Data,
    });
    assert_eq!(fs::read(dir.path().join(LOG)).expect("read the new segment"), b"new");
}
