//! Answers over a real socket, from real files that are and are not what the node said.

use std::fs;
use std::path::Path;

use bytes::Bytes;
use tempfile::TempDir;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use verdict_core::io::{FileOp, FileRun, Lane};
use verdict_core::wire::FetchResponse;

use verdict_core::wire::Response;

use super::*;
use crate::storage::Files;
use crate::storage::file_regions::open;
use crate::storage::{DataDir, DiskFiles};

/// More than a socket takes at once.
const RUN_BYTES: usize = 12 << 20;
const LOG: &str = "t-0/00000000000000000000.log";
/// Where the run begins in the file.
const POSITION: usize = 1_000;
const HEAD: &[u8] = b"what goes before";
const TAIL: &[u8] = b"what is not written yet";

fn records() -> Vec<u8> {
    (0..RUN_BYTES).map(|at| (at / 7 % 251) as u8).collect()
}

/// A disk with a segment of `held` from [`POSITION`] on, and that segment.
fn disk(held: &[u8]) -> (TempDir, DiskFiles) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    fs::create_dir(dir.path().join("t-0")).expect("a folder");
    let contents = [&[0; POSITION], held].concat();
    fs::write(dir.path().join(LOG), contents).expect("a segment");
    let files = DiskFiles::new(DataDir::open(dir.path()).expect("a data directory"));
    (dir, files)
}

fn run() -> FileRun {
    FileRun { path: LOG.into(), position: POSITION as u64, length: RUN_BYTES as u64 }
}

/// An answer with one run between other bytes.
fn answer() -> FrameParts {
    let parts = [HEAD, TAIL].map(Bytes::from_static).to_vec();
    FrameParts { parts, files_at: vec![HEAD.len()] }
}

/// What a peer gets, and whether all was sent.
async fn received(mut out: Outgoing) -> (Vec<u8>, bool) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a listener");
    let address = listener.local_addr().expect("its address");
    let peer = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.expect("accepted");
        let mut all = Vec::new();
        stream.read_to_end(&mut all).await.expect("read to the end");
        all
    });
    let stream = TcpStream::connect(address).await.expect("connected");
    let mut stream = Stream::Plain(stream);
    let left = out.left();
    let is_sent = out.write_to(&mut stream).await.is_ok();
    drop(stream);
    let got = peer.await.expect("no panic");
    assert_eq!(out.left(), left - got.len());
    (got, is_sent)
}

/// The answer as it is sent from an open file, or read from it, after something became of that.
async fn received_after(
    files: &DiskFiles,
    is_read: bool,
    before_sending: impl FnOnce(),
) -> (Vec<u8>, bool) {
    let opened = vec![files.open(&run()).expect("there")];
    before_sending();
    let mut out = Outgoing::new(answer(), opened);
    out.runs[0].is_read = is_read;
    received(out).await
}

fn whole() -> Vec<u8> {
    [HEAD, &records(), TAIL].concat()
}

#[tokio::test]
async fn an_answer_is_whole_or_cut_off_whatever_becomes_of_its_file() {
    let cut = |dir: &Path, length: usize| {
        let file = fs::OpenOptions::new().write(true).open(dir.join(LOG)).expect("the segment");
        file.set_len(length as u64).expect("cut");
    };
    let third = RUN_BYTES / 3;
    type Change<'a> = (&'a str, usize, &'a dyn Fn(&Path));
    let changes: [Change<'_>; 6] = [
        ("nothing", RUN_BYTES, &|_| {}),
        ("cut inside", third, &|dir| cut(dir, POSITION + third)),
        ("cut before its place", 0, &|dir| cut(dir, 10)),
        ("longer", RUN_BYTES, &|dir| cut(dir, POSITION + 2 * RUN_BYTES)),
        ("removed", RUN_BYTES, &|dir| fs::remove_dir_all(dir.join("t-0")).expect("removed")),
        ("another of its name", RUN_BYTES, &|dir| {
            fs::remove_file(dir.join(LOG)).expect("removed");
            fs::write(dir.join(LOG), vec![9; 2 * RUN_BYTES]).expect("made again");
        }),
    ];
    for (name, there, change) in changes {
        for is_read in [false, true] {
            let (dir, files) = disk(&records());
            let (got, is_sent) = received_after(&files, is_read, || change(dir.path())).await;
            assert_eq!(is_sent, there == RUN_BYTES, "{name}, read: {is_read}");
            let length = if is_sent { whole().len() } else { HEAD.len() + there };
            assert!(got == whole()[..length], "{name}, read: {is_read}: {} bytes", got.len());
        }
    }
}

/// An answer of one partition, all of which is in the file.
fn left_in_file(run: FileRun) -> Response {
    let records = vec![vec![Vec::new()]];
    Response::Fetch(FetchResponse { records, files: vec![(0, run)], ..Default::default() })
}

#[test]
fn what_cannot_be_opened_is_read_into_the_answer_at_once() {
    let (_dir, files) = disk(&records());
    let held: Vec<_> = std::iter::from_fn(|| files.open(&run())).collect();
    let mut answer = left_in_file(run());
    assert!(open(&files, &mut answer).is_ok_and(|opened| opened.is_empty()));
    let Response::Fetch(whole) = answer else { panic!("a Fetch") };
    assert!(whole.files.is_empty() && whole.records[0][0].concat() == records());
    drop(held);
    let mut answer = left_in_file(run());
    assert!(open(&files, &mut answer).is_ok_and(|opened| opened.len() == 1));
    assert_eq!(answer.files().len(), 1);
}

#[test]
fn an_answer_whose_file_is_not_there_is_none() {
    let (_dir, files) = disk(&records());
    for path in ["t-0/1.log", "../elsewhere"] {
        let mut answer = left_in_file(FileRun { path: path.into(), ..run() });
        assert!(open(&files, &mut answer).is_err(), "{path}");
    }
}

#[test]
fn files_that_wait_for_slow_peers_are_bounded() {
    let (_dir, files) = disk(b"");
    let opened: Vec<_> = std::iter::from_fn(|| files.open(&run())).take(100_000).collect();
    assert!(opened.len() < 1_000, "{}", opened.len());
    drop(opened);
    assert!(files.open(&run()).is_some());
}

#[test]
fn a_file_that_was_opened_for_sending_is_not_the_one_that_a_new_log_writes() {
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
        lane: Lane::Data,
    });
    assert_eq!(fs::read(dir.path().join(LOG)).expect("the new segment"), b"new");
}
