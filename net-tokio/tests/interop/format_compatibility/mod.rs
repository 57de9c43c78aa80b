//! Tests that existing data is read completely: data directories of Verdict's first release, and of
//! Apache Kafka 4.4.0 with two `log.dirs` and a metadata log that starts at a snapshot. Each exists
//! once after a clean shutdown and once after a kill. All contain open, committed and aborted
//! transactions, a compacted topic, deleted records, and a group of each protocol.
//! `format-1/make.py` generated them, and also the fixtures of later formats: `format-2` with
//! release 1a65ad1, `format-3` with the release after it, and `format-4`. `format-3/backups.tgz` holds what
//! `verdict backup` made of `format-3/killed.tgz` and of `format-2/bucket.tgz`. `format-4/direct-writes.tgz`
//! is from a killed broker that wrote directly with `fsync`. Each `damaged-bucket.tgz` is the `bucket.tgz` beside it
//! after a start and a clean shutdown of release 0.4.0, with zeros in place of the value `committed 0`.

mod buckets;
mod share_groups;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::message::Message;
use rdkafka::producer::{FutureProducer, FutureRecord, Producer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList, TopicPartitionListElem};
use verdict_client::ClientSecurity;
use verdict_migrate::import::Importer;
use verdict_migrate::mirror::{ClusterMirror, MirrorFailure};
use verdict_testkit::test_broker::TestBroker;

use crate::support::TIMEOUT;

/// Properties that keep the old fixtures from expiring. The fixtures' internal topics have two
/// partitions, which the broker must detect without configuration.
const SETTINGS: [(&str, &str); 4] = [
    ("log.retention.ms", "-1"),
    ("log.cleaner.enable", "false"),
    ("offsets.retention.minutes", "2147483647"),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "2147483647"),
];

/// A broker that serves a fixture.
trait FixtureBroker {
    fn bootstrap(&self) -> String;
    /// Crashes and restarts the broker.
    fn crash(&mut self);
}

impl FixtureBroker for TestBroker {
    fn bootstrap(&self) -> String {
        Self::bootstrap(self)
    }

    fn crash(&mut self) {
        Self::crash(self);
    }
}

/// Unpacks a fixture archive from `tests/`.
fn unpack(name: &str, target: &Path) {
    let archive = format!("{}/tests/{name}.tgz", env!("CARGO_MANIFEST_DIR"));
    let unpacked = Command::new("tar").arg("-xzf").arg(&archive).arg("-C").arg(target).status();
    assert!(unpacked.expect("tar runs").success(), "{archive}");
}

/// Returns an import from a Kafka that had its default retention.
fn importer(sources: Vec<PathBuf>, data: &Path) -> Importer {
    let kafka_properties = Some("/dev/null".into());
    Importer { sources, target: data.to_owned(), kafka_properties, ..Importer::default() }
}

/// Restores the newest backup in `root/name`.
fn restore(root: &Path, name: &str, flag: &str, destination: &Path) {
    let mut restore = Command::new(env!("CARGO_BIN_EXE_verdict"));
    let output = restore.arg("restore").arg(root.join(name)).arg(flag).arg(destination).output();
    assert!(output.as_ref().is_ok_and(|output| output.status.success()), "{output:?}");
}

/// Starts a broker on a data directory that `fill` populates.
fn open(fill: impl FnOnce(&Path)) -> TestBroker {
    let mut broker = TestBroker::start_with(&SETTINGS);
    broker.restart_after(|data: &Path| {
        clear(data);
        fill(data);
    });
    broker
}

fn clear(data: &Path) {
    for entry in std::fs::read_dir(data).expect("a data directory") {
        let path = entry.expect("an entry").path();
        let removed = if path.is_dir() {
            std::fs::remove_dir_all(&path)
        } else {
            std::fs::remove_file(&path)
        };
        removed.expect("removed");
    }
}

/// Returns the contents of all files in a directory, recursively.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(contents(&path));
        } else {
            found.insert(path.clone(), std::fs::read(&path).expect("a file"));
        }
    }
    found
}

fn consumer(broker: &impl FixtureBroker, group: &str, isolation: &str) -> BaseConsumer {
    ClientConfig::new()
        .set("bootstrap.servers", broker.bootstrap())
        .set("group.id", group)
        .set("enable.auto.commit", "false")
        .set("enable.partition.eof", "true")
        .set("isolation.level", isolation)
        .create()
        .expect("a consumer")
}

/// Consumes a partition and returns the offset, key and value of each record.
fn read(broker: &impl FixtureBroker, topic: &str, partition: i32, isolation: &str) -> Vec<String> {
    let consumer = consumer(broker, "nobody", isolation);
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset(topic, partition, Offset::Beginning).expect("an offset");
    consumer.assign(&assignment).expect("an assignment");
    let mut records = Vec::new();
    #[expect(clippy::disallowed_methods, reason = "a test over real sockets needs a real deadline")]
    let deadline = Instant::now() + TIMEOUT;
    #[expect(clippy::disallowed_methods, reason = "a test over real sockets needs a real deadline")]
    while Instant::now() < deadline {
        match consumer.poll(Duration::from_millis(200)) {
            Some(Ok(message)) => {
                let text = |bytes: Option<&[u8]>| {
                    bytes.map_or("-".into(), |bytes| String::from_utf8_lossy(bytes).into_owned())
                };
                let (key, value) = (text(message.key()), text(message.payload()));
                records.push(format!("{} {key}: {value}", message.offset()));
            }
            Some(Err(KafkaError::PartitionEOF(_))) => return records,
            Some(Err(_)) | None => {}
        }
    }
    panic!("{topic}-{partition} was not read to its end in time, only {records:?}");
}

/// Returns the committed records of a partition of `orders` below the last stable offset.
fn orders(partition: i32) -> Vec<String> {
    let plain = (0..30).filter(|number| number % 2 == partition);
    let plain = plain.map(|number| format!("{} k{number}: plain {number}", number / 2));
    plain.chain([format!("15 t: committed {partition}")]).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn first_release_directory_is_read_completely() {
    for name in ["stopped", "killed"] {
        let broker = open(|data| unpack(&format!("format-1/{name}"), data));
        assert_fixture_data(broker, name, 12).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn later_directory_formats_are_read_completely() {
    for name in [
        "format-2/stopped",
        "format-2/killed",
        "format-3/stopped",
        "format-3/killed",
        "format-4/killed",
        "format-4/direct-writes",
    ] {
        assert_fixture_data(open(|data| unpack(name, data)), name, 12).await;
    }
}

#[test]
fn extended_producer_snapshot_is_read_with_its_changes() {
    let root = tempfile::tempdir().unwrap();
    unpack("format-4/killed", root.path());
    let files = contents(&root.path().join("many-0"));
    let is_snapshot = |path: &Path| path.extension().is_some_and(|it| it == "snapshot");
    let (_, file) = files.iter().rfind(|(path, _)| is_snapshot(path)).unwrap();
    assert!(file.windows(4).any(|magic| magic == b"VDC1"));
    let producers = verdict_core::partition::snapshot::decode(file).unwrap();
    let written = producers.iter().map(|(_, entry)| entry.last_sequence() + 1);
    assert_eq!((producers.len(), written.sum::<i32>()), (30, 31));
}

#[tokio::test(flavor = "multi_thread")]
async fn first_backup_format_is_restored_completely() {
    let root = tempfile::tempdir().expect("a temporary directory");
    unpack("format-3/backups", root.path());
    let broker = open(|data| restore(root.path(), "directory", "--data", data));
    assert_fixture_data(broker, "restored", 12).await;
}

#[test]
fn import_with_missing_partitions_fails_unless_a_flag_accepts_it() {
    let root = tempfile::tempdir().expect("a temporary directory");
    unpack("kafka-dirs/stopped", root.path());
    for (data, flag, code) in
        [("a", None, 1), ("b", Some("--allow-offline"), 0), ("c", Some("--allow-missing"), 0)]
    {
        let mut import = Command::new(env!("CARGO_BIN_EXE_verdict"));
        import.current_dir(root.path()).args(["import", "disk-1", "--data", data]).args(flag);
        import.args(["--config", "/dev/null"]);
        let output = import.output().expect("it runs");
        assert_eq!(output.status.code(), Some(code), "{output:?}");
    }
}

#[test]
fn topic_with_an_offline_partition_is_still_described() {
    let root = tempfile::tempdir().expect("a temporary directory");
    unpack("kafka-dirs/stopped", root.path());
    let verdict = || Command::new(env!("CARGO_BIN_EXE_verdict"));
    let broker = open(|data| {
        let import = verdict()
            .arg("import")
            .arg(root.path().join("disk-1"))
            .args(["--config", "/dev/null", "--allow-offline", "--data"])
            .arg(data)
            .output();
        assert!(import.expect("it runs").status.success());
    });
    let output = verdict()
        .args(["topic", "describe", "balances", "--timeout", "5s"])
        .env("VERDICT_BOOTSTRAP", broker.bootstrap())
        .output()
        .expect("it runs");
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stdout).contains("END"), "{output:?}");
}

#[test]
fn repair_does_not_promise_to_fix_a_partition_that_was_not_imported() {
    let root = tempfile::tempdir().expect("a temporary directory");
    unpack("kafka-dirs/stopped", root.path());
    let run = |args: &[&str]| {
        let mut verdict = Command::new(env!("CARGO_BIN_EXE_verdict"));
        verdict.current_dir(root.path()).args(args).args(["--data", "a"]).output().expect("it runs")
    };
    assert!(
        run(&["import", "disk-1", "--config", "/dev/null", "--allow-offline"]).status.success()
    );
    let plan = run(&["repair"]);
    assert_eq!(plan.status.code(), Some(6), "{plan:?}");
    assert!(!String::from_utf8_lossy(&plan.stdout).contains("rebuild"), "{plan:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn kafka_directories_are_imported_completely_and_left_unchanged() {
    for name in ["stopped", "killed"] {
        let kafka_dirs = tempfile::tempdir().expect("a temporary directory");
        unpack(&format!("kafka-dirs/{name}"), kafka_dirs.path());
        let before = contents(kafka_dirs.path());
        let broker = open(|data| {
            let sources = ["disk-1", "disk-2"].map(|disk| kafka_dirs.path().join(disk)).to_vec();
            let import = Importer { check: true, ..importer(sources, data) };
            let report = import.run().expect("imported");
            assert!(!report.differs(), "{report}");
        });
        // Apache Kafka checkpoints log start offsets once a minute, so the deleted records reappear
        // after a crash.
        let deleted = if name == "killed" { 0 } else { 12 };
        assert_fixture_data(broker, name, deleted).await;
        assert!(contents(kafka_dirs.path()) == before, "{name}: a file of the source changed");
    }
}

#[test]
fn partition_missing_from_import_is_reported_and_not_served_empty() {
    let kafka_dirs = tempfile::tempdir().expect("a temporary directory");
    unpack("kafka-dirs/stopped", kafka_dirs.path());
    let mut reported = String::new();
    let mut broker = open(|data| {
        let sources = vec![kafka_dirs.path().join("disk-1")];
        let import = importer(sources, data);
        reported = import.run().expect("imported").to_string();
    });
    for _ in 0..2 {
        let consumer = consumer(&broker, "nobody", "read_committed");
        for (topic, partition) in [("orders", 0), ("orders", 1), ("old", 0), ("balances", 0)] {
            let is_here = kafka_dirs.path().join(format!("disk-1/{topic}-{partition}")).exists();
            let requested = consumer.fetch_watermarks(topic, partition, Duration::from_secs(3));
            assert_eq!(requested.is_ok_and(|(_, end)| end > 0), is_here, "{topic}-{partition}");
            assert!(is_here || reported.contains(&format!("{topic}: partitions ")), "{reported}");
        }
        broker.restart();
    }
}

#[test]
fn running_cluster_is_mirrored_completely() {
    let source = open(|data| unpack("format-1/stopped", data));
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let broker = open(|data| {
        let mirror = ClusterMirror {
            from: source.bootstrap(),
            target: data.to_owned(),
            entry: ClientSecurity::default(),
        };
        runtime.block_on(mirror.run(|| true, |_, _| {})).expect("copied");
    });
    drop(source);
    runtime.block_on(assert_fixture_data(broker, "mirrored", 12));
}

#[test]
fn mirror_keeps_its_copy_when_the_source_has_lost_records() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let mut source = open(|data| unpack("format-1/stopped", data));
    let mut earlier = BTreeMap::new();
    source.restart_after(|data| earlier = contents(data));
    let producer: FutureProducer = ClientConfig::new()
        .set("bootstrap.servers", source.bootstrap())
        .create()
        .expect("a producer");
    let later = FutureRecord::<(), _>::to("old").partition(0).payload("later");
    runtime.block_on(producer.send(later, TIMEOUT)).expect("sent");

    let copy = tempfile::tempdir().expect("a temporary directory");
    let mirror = ClusterMirror {
        from: source.bootstrap(),
        target: copy.path().to_owned(),
        entry: ClientSecurity::default(),
    };
    runtime.block_on(async {
        let caught_up = tokio::sync::Notify::new();
        let tell = |_, behind| {
            if behind == 0 {
                caught_up.notify_one();
            }
        };
        tokio::select! {
            ended = mirror.run(|| false, tell) => panic!("the mirror ended unexpectedly: {ended:?}"),
            () = caught_up.notified() => {}
        }
    });
    source.restart_after(|data| {
        clear(data);
        for (path, bytes) in &earlier {
            std::fs::create_dir_all(path.parent().expect("a directory")).expect("created");
            std::fs::write(path, bytes).expect("written");
        }
    });

    let before = contents(&copy.path().join("old-0"));
    let end = || runtime.block_on(mirror.run(|| true, |_, _| {}));
    let Err(MirrorFailure::Shorter { folder: dir, .. }) = end() else {
        panic!("a record is missing")
    };
    let after = contents(&dir);
    let is_log = |path: &PathBuf| path.extension().is_some_and(|kind| kind == "log");
    for (path, bytes) in before.iter().filter(|(path, _)| is_log(path)) {
        assert_eq!(after.get(path), Some(bytes), "{}", path.display());
    }
    std::fs::remove_dir_all(dir).expect("removed, as the failure says");
    end().expect("copied anew");
}

/// Asserts that all data of the fixture is present, both before and after a crash.
async fn assert_fixture_data(mut broker: impl FixtureBroker, name: &str, deleted: u32) {
    for _ in 0..2 {
        for partition in [0, 1] {
            let found = read(&broker, "orders", partition, "read_committed");
            assert_eq!(found, orders(partition), "{name}");
        }
        let all = read(&broker, "orders", 0, "read_uncommitted");
        let last = ["17 t: aborted 0", "19 t: open 0", "20 k: behind the open one"];
        assert_eq!(all[16..], last, "{name}");
        let old: Vec<String> = (deleted..20).map(|n| format!("{n} -: old {n}")).collect();
        assert_eq!(
            read(&broker, "old", 0, "read_committed"),
            old,
            "{name}: {deleted} were deleted"
        );
        let newest = (0..10).filter(|account| *account != 3);
        let newest = newest.map(|it| format!("{} account {it}: round 3", 30 + it));
        let later = ["40 account 3: -", "41 account 9: last"].map(String::from);
        let mut balances: Vec<String> = newest.chain(later).collect();
        if name.ends_with("/bucket") {
            // Its release also compacted the last record's segment.
            balances.retain(|record| record != "39 account 9: round 3");
        }
        let mut found = read(&broker, "balances", 0, "read_committed");
        if name == "bucket" {
            assert_eq!(found.len(), 42, "its release had not compacted so small a log");
            found.retain(|record| balances.contains(record));
        }
        assert_eq!(found, balances, "{name}");
        for group in ["classic-group", "consumer-group"] {
            let mut requested = TopicPartitionList::new();
            requested.add_partition("orders", 0);
            requested.add_partition("orders", 1);
            let consumer = consumer(&broker, group, "read_committed");
            let found = consumer.committed_offsets(requested, TIMEOUT).expect("a response");
            let offsets: Vec<Offset> =
                found.elements().iter().map(TopicPartitionListElem::offset).collect();
            assert_eq!(offsets, [Offset::Offset(7), Offset::Offset(5)], "{name}, {group}");
        }
        broker.crash();
    }
    assert_open_transaction_ends(&broker, name).await;
}

/// Fences the producer of the open transaction, and asserts that the records after that transaction
/// become visible.
async fn assert_open_transaction_ends(broker: &impl FixtureBroker, name: &str) {
    let owner: FutureProducer = ClientConfig::new()
        .set("bootstrap.servers", broker.bootstrap())
        .set("transactional.id", "open")
        .create()
        .expect("a producer");
    owner.init_transactions(TIMEOUT).expect("InitProducerId");
    owner.begin_transaction().expect("begun");
    let record = FutureRecord::to("orders").key("t").payload("next").partition(0);
    owner.send(record, TIMEOUT).await.expect("delivered");
    owner.commit_transaction(TIMEOUT).expect("committed");
    let mut expected = orders(0);
    expected.push("20 k: behind the open one".into());
    expected.push("22 t: next".into());
    assert_eq!(read(broker, "orders", 0, "read_committed"), expected, "{name}");
}
