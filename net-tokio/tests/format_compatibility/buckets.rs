//! The same records in a bucket: one of format 1, one that a directory has moved into, and back.

use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::{SETTINGS, Served, all_is_there, contents, open, unpack};

/// A member over the folder `bucket`, with the data directory `data` beside it.
struct Member {
    root: PathBuf,
    address: String,
    process: Child,
}

/// The program, run in a folder.
fn verdict(root: &Path, words: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
    command.current_dir(root).args(words.split(' '));
    command
}

/// What it says when it refuses.
fn refusal(root: &Path, words: &str) -> String {
    let output = verdict(root, words).output().expect("it runs");
    assert_eq!(output.status.code(), Some(4), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

const SERVE: &str = "serve --bucket bucket --data data --node-id 1";

impl Member {
    fn start(root: &Path) -> Self {
        let free = TcpListener::bind("127.0.0.1:0").and_then(|it| it.local_addr());
        let address = free.expect("a free port").to_string();
        Self { process: Self::serve(root, &address), root: root.to_owned(), address }
    }

    fn serve(root: &Path, address: &str) -> Child {
        let mut command = verdict(root, &format!("{SERVE} --log warn --listen {address}"));
        for (name, value) in SETTINGS {
            command.args(["-o", &format!("{name}={value}")]);
        }
        let mut process = command.stdout(Stdio::piped()).spawn().expect("it starts");
        let line = BufReader::new(process.stdout.take().expect("it is piped")).lines().next();
        assert!(line.is_some(), "it does not serve");
        process
    }

    fn stop(mut self) {
        kill_process(Pid::from_child(&self.process), Signal::TERM).expect("it is ours");
        assert!(self.process.wait().expect("it ends").success());
    }

    fn kill(&mut self) {
        self.process.kill().and_then(|()| self.process.wait()).expect("it is ours");
    }
}

impl Served for Member {
    fn bootstrap(&self) -> String {
        self.address.clone()
    }

    fn crash(&mut self) {
        self.kill();
        self.process = Self::serve(&self.root, &self.address);
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A folder with one in it that holds what was stored.
fn with(folder: &str, stored: &str) -> TempDir {
    let root = tempfile::tempdir().expect("a temporary directory");
    std::fs::create_dir(root.path().join(folder)).expect("created");
    unpack(&format!("format-1/{stored}"), &root.path().join(folder));
    root
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_of_format_1_opens_whole() {
    let root = with("bucket", "bucket");
    let member = Member::start(root.path());
    all_is_there(member, "bucket", 12).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_moves_into_a_bucket_whole_and_is_not_served_alone_by_mistake() {
    let root = with("data", "stopped");
    let before = contents(root.path());
    all_is_there(Member::start(root.path()), "moved in", 12).await;
    let after = contents(root.path());
    assert!(before.iter().all(|(path, bytes)| after.get(path) == Some(bytes)), "its files stay");
    assert!(refusal(root.path(), "serve --data data").contains("have moved into a bucket"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_that_its_members_have_left_becomes_a_directory_again() {
    let root = with("data", "stopped");
    let member = Member::start(root.path());
    assert!(
        refusal(root.path(), "import --bucket bucket --data out").contains("[1] have not left")
    );
    member.stop();
    let broker = open(|data| {
        let status = verdict(root.path(), "import --bucket bucket --data").arg(data).status();
        assert!(status.expect("it runs").success());
    });
    all_is_there(broker, "moved out", 12).await;
    std::fs::remove_dir_all(root.path().join("bucket/segments")).expect("removed");
    assert!(refusal(root.path(), "import --bucket bucket --data out").contains("lacks records of"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_that_was_cut_off_before_or_after_the_founding_is_finished_by_the_next_start() {
    for lost in [&["data/cache"][..], &["data/cache", "bucket/metadata", "bucket/lives"]] {
        let root = with("data", "stopped");
        Member::start(root.path()).stop();
        for folder in lost {
            std::fs::remove_dir_all(root.path().join(folder)).expect("removed");
        }
        all_is_there(Member::start(root.path()), "moved again", 12).await;
    }
}

#[test]
fn a_directory_moves_neither_into_another_cluster_nor_without_its_journal() {
    let root = with("bucket", "bucket");
    std::fs::rename(with("data", "stopped").path().join("data"), root.path().join("data"))
        .expect("moved");
    assert!(refusal(root.path(), SERVE).contains("holds a cluster already"));
    assert!(!root.path().join("data/verdict-moved").exists());
    assert!(refusal(with("data", "killed").path(), SERVE).contains("not stopped cleanly"));
}
