//! Tests the same data in a bucket: a bucket of each format, a data directory that is migrated into a
//! bucket, and the migration back.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rdkafka::consumer::Consumer;
use rdkafka::{Message, Offset, TopicPartitionList};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::{
    FixtureBroker, SETTINGS, assert_fixture_data, consumer, contents, open, orders, read, restore,
    unpack,
};
use crate::support::TIMEOUT;

/// A clustered broker that uses the subdirectories `bucket` and `data` of its root directory.
pub(super) struct ClusteredBroker {
    root: PathBuf,
    id: i32,
    address: String,
    process: Child,
}

/// Builds a `verdict` command that runs in `root`.
fn verdict(root: &Path, words: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
    command.current_dir(root).args(words.split(' '));
    command
}

/// Runs a command that must fail with exit code 4, and returns its stderr.
fn error_output(root: &Path, words: &str) -> String {
    let output = verdict(root, words).output().expect("it runs");
    assert_eq!(output.status.code(), Some(4), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

const SERVE: &str = "serve --bucket bucket --data data --node-id";

impl ClusteredBroker {
    pub(super) fn start(root: &Path) -> Self {
        Self::start_as(root, 1)
    }

    fn start_as(root: &Path, id: i32) -> Self {
        let address = crate::support::reserved_address();
        Self { process: Self::serve(root, id, &address), root: root.to_owned(), id, address }
    }

    fn serve(root: &Path, id: i32, address: &str) -> Child {
        let mut command = verdict(root, &format!("{SERVE} {id} --log warn --listen {address}"));
        for (name, value) in SETTINGS {
            command.args(["-o", &format!("{name}={value}")]);
        }
        let mut process = command.stdout(Stdio::piped()).spawn().expect("it starts");
        let line = BufReader::new(process.stdout.take().expect("it is piped")).lines().next();
        assert!(line.is_some(), "the broker did not become ready");
        process
    }

    fn stop(mut self) {
        kill_process(Pid::from_child(&self.process), Signal::TERM)
            .expect("the child process can be signalled");
        assert!(self.process.wait().expect("it ends").success());
    }

    fn kill(&mut self) {
        self.process
            .kill()
            .and_then(|()| self.process.wait())
            .expect("the child process can be signalled");
    }
}

impl FixtureBroker for ClusteredBroker {
    fn bootstrap(&self) -> String {
        self.address.clone()
    }

    fn crash(&mut self) {
        self.kill();
        self.process = Self::serve(&self.root, self.id, &self.address);
    }
}

impl Drop for ClusteredBroker {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Creates a temporary directory and unpacks a fixture into one subdirectory of it.
fn with_fixture(dir: &str, stored: &str) -> TempDir {
    let root = tempfile::tempdir().expect("a temporary directory");
    std::fs::create_dir(root.path().join(dir)).expect("created");
    unpack(&format!("format-1/{stored}"), &root.path().join(dir));
    root
}

fn with_bucket(fixture: &str) -> TempDir {
    let root = tempfile::tempdir().expect("a temporary directory");
    std::fs::create_dir(root.path().join("bucket")).expect("created");
    unpack(fixture, &root.path().join("bucket"));
    root
}

/// Runs a command that must succeed, and returns its stdout.
fn output(root: &Path, words: &str) -> String {
    let output = verdict(root, words).output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn crashed_bucket_is_upgraded_by_a_broker_with_a_new_id() {
    for format in 2..=4 {
        let fixture = format!("format-{format}/bucket");
        let root = with_bucket(&fixture);
        let checked_format = || output(root.path(), "check --bucket bucket");
        assert!(checked_format().contains(&format!("bucket format: {format}")));
        assert_fixture_data(ClusteredBroker::start_as(root.path(), 7), &fixture, 12).await;
        assert!(checked_format().contains("bucket format: 4"));
    }
}

#[test]
fn repair_upgrades_a_damaged_bucket_and_keeps_its_other_records() {
    for format in [2, 3] {
        let root = with_bucket(&format!("format-{format}/damaged-bucket"));
        let before = contents(root.path());
        let plan = output(root.path(), "repair --bucket bucket");
        assert!(plan.contains(&format!("upgrade the bucket from format {format} to 4")), "{plan}");
        assert!(contents(root.path()) == before, "the dry run changed the bucket");
        output(root.path(), "repair --bucket bucket --apply");
        assert!(output(root.path(), "check --bucket bucket").contains("bucket format: 4"));

        let broker = ClusteredBroker::start(root.path());
        let mut kept = orders(0);
        *kept.last_mut().unwrap() = "20 k: behind the open one".into();
        assert_eq!(read(&broker, "orders", 0, "read_committed"), kept);
        assert_eq!(read(&broker, "orders", 1, "read_committed"), orders(1));
    }
}

#[test]
fn segment_without_an_index_is_searched_by_timestamp() {
    let root = with_bucket("format-2/bucket");
    let broker = ClusteredBroker::start(root.path());
    let consumer = consumer(&broker, "nobody", "read_uncommitted");
    let mut old = TopicPartitionList::new();
    old.add_partition_offset("old", 0, Offset::Beginning).unwrap();
    consumer.assign(&old).unwrap();
    let records = consumer.iter().take(8).map(Result::unwrap);
    let mut times: Vec<_> = records.map(|it| (it.timestamp().to_millis(), it.offset())).collect();
    times.dedup_by_key(|(time, _)| *time);
    assert!(times.len() > 1, "{times:?}");
    for (time, offset) in times {
        let found = consumer.offsets_for_timestamp(time.unwrap(), TIMEOUT).unwrap();
        assert_eq!(found.elements()[0].offset(), Offset::Offset(offset));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn format_2_bucket_is_read_completely() {
    let root = with_bucket("format-2/bucket");
    assert_fixture_data(ClusteredBroker::start(root.path()), "format-2/bucket", 12).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn format_3_bucket_is_read_completely() {
    assert_wide_bucket("format-3/bucket").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn format_4_bucket_is_read_completely() {
    assert_wide_bucket("format-4/bucket").await;
}

async fn assert_wide_bucket(fixture: &str) {
    let root = with_bucket(fixture);
    for prefix in ["bucket/segments/shared", "bucket/snapshots"] {
        assert!(!contents(&root.path().join(prefix)).is_empty(), "{prefix}");
    }
    let broker = ClusteredBroker::start(root.path());
    let expected: Vec<String> =
        (0..8).map(|number| format!("{number} -: {number:>2000}")).collect();
    for partition in [0, 57, 99] {
        assert_eq!(read(&broker, "wide", partition, "read_committed"), expected);
    }
    assert_fixture_data(broker, fixture, 12).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn first_backup_format_is_restored_completely() {
    let root = tempfile::tempdir().expect("a temporary directory");
    unpack("format-3/backups", root.path());
    restore(root.path(), "cluster", "--bucket", &root.path().join("bucket"));
    assert_fixture_data(ClusteredBroker::start(root.path()), "format-2/bucket", 12).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn directory_migrates_into_a_bucket_and_cannot_be_served_standalone() {
    let root = with_fixture("data", "stopped");
    let before = contents(root.path());
    assert_fixture_data(ClusteredBroker::start(root.path()), "moved in", 12).await;
    let after = contents(root.path());
    assert!(before.iter().all(|(path, bytes)| after.get(path) == Some(bytes)), "its files stay");
    assert!(error_output(root.path(), "serve --data data").contains("were moved to a bucket"));
}

#[tokio::test(flavor = "multi_thread")]
async fn bucket_is_imported_into_a_directory_after_all_brokers_left() {
    let root = with_fixture("data", "stopped");
    let member = ClusteredBroker::start(root.path());
    assert!(
        error_output(root.path(), "import --bucket bucket --data out")
            .contains("[1] have not left")
    );
    member.stop();
    let broker = open(|data| {
        let status = verdict(root.path(), "import --bucket bucket --data").arg(data).status();
        assert!(status.expect("it runs").success());
    });
    assert_fixture_data(broker, "moved out", 12).await;
    std::fs::remove_dir_all(root.path().join("bucket/segments")).expect("removed");
    assert!(
        error_output(root.path(), "import --bucket bucket --data out")
            .contains("are missing: object")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_migration_is_completed_at_the_next_start() {
    for lost in [&["data/cache"][..], &["data/cache", "bucket/metadata", "bucket/lives"]] {
        let root = with_fixture("data", "stopped");
        ClusteredBroker::start(root.path()).stop();
        for dir in lost {
            std::fs::remove_dir_all(root.path().join(dir)).expect("removed");
        }
        assert_fixture_data(ClusteredBroker::start(root.path()), "moved again", 12).await;
    }
}

#[test]
fn migration_is_rejected_for_a_foreign_cluster_or_unclean_shutdown() {
    let root = with_bucket("format-2/bucket");
    std::fs::rename(with_fixture("data", "stopped").path().join("data"), root.path().join("data"))
        .expect("moved");
    assert!(
        error_output(root.path(), &format!("{SERVE} 1")).contains("already contains a cluster")
    );
    assert!(!root.path().join("data/verdict-moved").exists());
    assert!(
        error_output(with_fixture("data", "killed").path(), &format!("{SERVE} 1"))
            .contains("not stopped cleanly")
    );
}
