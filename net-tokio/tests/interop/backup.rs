//! Tests `verdict backup` and `verdict restore` with librdkafka, against a broker and a cluster
//! under transactional load.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread;
use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::message::Message;
use rdkafka::producer::{BaseRecord, DefaultProducerContext, Producer, ThreadedProducer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use tempfile::TempDir;

use crate::support::TIMEOUT;

const TOPIC: &str = "orders";
const PARTITIONS: i32 = 3;
/// The transactional ids of the producers, which are also their group ids.
const WRITERS: [&str; 3] = ["a", "b", "c"];
/// A small journal, so that checkpoints happen during the backups.
const PROPERTIES: &str = "-o verdict.journal.bytes=1048576 -o verdict.lease.ms=3000 -o num.partitions=3 \
    -o offsets.topic.num.partitions=3 -o transaction.state.log.num.partitions=3";

fn command(root: &Path, words: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
    command.current_dir(root).args(words.split_whitespace());
    command
}

fn run(root: &Path, words: &str) -> Output {
    command(root, words).output().expect("it runs")
}

/// Runs a command that must succeed, and returns its JSON report.
fn report(root: &Path, words: &str) -> serde_json::Value {
    let output = run(root, &format!("{words} --output json"));
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).expect("JSON")
}

fn assert_fails(root: &Path, words: &str, code: i32, message: &str) {
    let output = run(root, words);
    let has_message = String::from_utf8_lossy(&output.stderr).contains(message);
    assert!(output.status.code() == Some(code) && has_message, "{words}: {output:?}");
}

/// A broker process, which is killed on drop.
struct Broker {
    address: String,
    process: Child,
}

impl Broker {
    fn start(root: &Path, words: &str) -> Self {
        let address = crate::support::reserved_address();
        let mut command =
            command(root, &format!("serve --log warn --listen {address} {PROPERTIES} {words}"));
        let mut process = command.stdout(Stdio::piped()).spawn().expect("it starts");
        let line = BufReader::new(process.stdout.take().expect("it is piped")).lines().next();
        assert!(line.is_some(), "the broker did not become ready");
        Self { address, process }
    }

    fn consumer(&self, group: &str) -> BaseConsumer {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", &self.address).set("group.id", group);
        config.set("enable.auto.commit", "false").set("enable.partition.eof", "true");
        config.set("isolation.level", "read_committed").create().expect("a consumer")
    }

    /// Returns a producer that has ended the open transaction of its id.
    fn producer(&self, id: &str) -> ThreadedProducer<DefaultProducerContext> {
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", &self.address)
            .set("transactional.id", id)
            .set("linger.ms", "0");
        let producer: ThreadedProducer<_> = config.create().expect("a producer");
        producer.init_transactions(TIMEOUT).expect("InitProducerId");
        producer
    }

    /// Commits transactions until `stop` is set. Transaction N writes N to every partition and
    /// commits the group offset N.
    fn write(&self, id: &str, committed: &AtomicI64, stop: &AtomicBool) {
        let producer = self.producer(id);
        let group = self.consumer(id).group_metadata().expect("group metadata");
        for number in (1..).take_while(|_| !stop.load(Ordering::SeqCst)) {
            producer.begin_transaction().expect("begun");
            let value = format!("{number:<2000}");
            for partition in 0..PARTITIONS {
                let record = BaseRecord::to(TOPIC).partition(partition).key(id).payload(&value);
                producer.send(record).map_err(|(error, _)| error).expect("queued");
            }
            let mut offsets = TopicPartitionList::new();
            offsets.add_partition_offset(TOPIC, 0, Offset::Offset(number)).expect("an offset");
            // The topic must exist before an offset is committed for it.
            if number == 1 {
                producer.flush(TIMEOUT).expect("delivered");
            }
            producer.send_offsets_to_transaction(&offsets, &group, TIMEOUT).expect("sent");
            producer.commit_transaction(TIMEOUT).expect("committed");
            committed.store(number, Ordering::SeqCst);
        }
    }

    /// Returns the committed numbers in a partition, by writer.
    fn read(&self, partition: i32) -> BTreeMap<String, Vec<i64>> {
        let (consumer, mut assignment) = (self.consumer("reader"), TopicPartitionList::new());
        assignment.add_partition_offset(TOPIC, partition, Offset::Beginning).expect("an offset");
        consumer.assign(&assignment).expect("an assignment");
        let mut numbers = BTreeMap::<String, Vec<i64>>::new();
        loop {
            match consumer.poll(TIMEOUT).expect("the partition is served") {
                Ok(message) => {
                    let text = |bytes: Option<&[u8]>| {
                        String::from_utf8_lossy(bytes.expect("set")).into_owned()
                    };
                    let number = text(message.payload()).trim().parse().expect("a number");
                    numbers.entry(text(message.key())).or_default().push(number);
                }
                Err(KafkaError::PartitionEOF(_)) => return numbers,
                Err(_) => {}
            }
        }
    }

    /// Asserts that each writer's records and group offset end at the same transaction, which is at
    /// least the acknowledged one.
    fn assert_whole_transactions(&self, acknowledged: [i64; 3]) {
        WRITERS.into_iter().for_each(|id| drop(self.producer(id)));
        let offsets = WRITERS.map(|id| {
            let mut requested = TopicPartitionList::new();
            requested.add_partition(TOPIC, 0);
            let found =
                self.consumer(id).committed_offsets(requested, TIMEOUT).expect("a response");
            found.elements()[0].offset().to_raw().expect("an offset")
        });
        assert!(
            offsets.iter().zip(acknowledged).all(|(found, least)| *found >= least),
            "{offsets:?}"
        );
        let expected =
            WRITERS.iter().zip(offsets).map(|(id, last)| (id.to_string(), (1..=last).collect()));
        let expected: BTreeMap<String, Vec<i64>> = expected.collect();
        for partition in 0..PARTITIONS {
            assert_eq!(self.read(partition), expected, "partition {partition}");
        }
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        self.process.kill().and_then(|()| self.process.wait()).expect("the process can be killed");
    }
}

/// Takes two backups under load. Returns the transactions that were acknowledged before each.
#[expect(clippy::disallowed_methods, reason = "the test waits for real clients")]
fn back_up_under_load(root: &Path, broker: &Broker, source: &str) -> [[i64; 3]; 2] {
    let (committed, stop) = (WRITERS.map(|_| AtomicI64::new(0)), AtomicBool::new(false));
    thread::scope(|scope| {
        let writers = WRITERS.iter().zip(&committed);
        let writers: Vec<_> =
            writers.map(|(id, count)| scope.spawn(|| broker.write(id, count, &stop))).collect();
        let backups = [70, 90].map(|least| {
            let counts = || committed.each_ref().map(|count| count.load(Ordering::SeqCst));
            while counts().iter().any(|count| *count < least)
                && !writers.iter().any(thread::ScopedJoinHandle::is_finished)
            {
                thread::sleep(Duration::from_millis(10));
            }
            (counts(), run(root, &format!("backup backups {source}")))
        });
        stop.store(true, Ordering::SeqCst);
        backups.map(|(acknowledged, output)| {
            assert!(output.status.success(), "{output:?}");
            acknowledged
        })
    })
}

fn temporary_dir() -> TempDir {
    tempfile::tempdir().expect("a temporary directory")
}

#[test]
fn backups_of_a_busy_broker_hold_whole_transactions() {
    let dir = temporary_dir();
    let root = dir.path();
    let backups = back_up_under_load(root, &Broker::start(root, "--data data"), "--data data");
    for (number, acknowledged) in (1..).zip(backups) {
        report(root, &format!("restore backups --backup {number} --data copy-{number}"));
        Broker::start(root, &format!("--data copy-{number}"))
            .assert_whole_transactions(acknowledged);
    }
}

#[test]
fn backups_of_a_busy_cluster_hold_whole_transactions() {
    let dir = temporary_dir();
    let root = dir.path();
    let start = |bucket: &str, id| {
        Broker::start(root, &format!("--bucket {bucket} --data cache-{id} --node-id {id}"))
    };
    let brokers = [1, 2, 3].map(|id| start("bucket", id));
    let backups = back_up_under_load(root, &brokers[0], "--bucket bucket");
    drop(brokers);
    for (number, acknowledged) in (1..).zip(backups) {
        report(root, &format!("restore backups --backup {number} --bucket copy-{number}"));
        start(&format!("copy-{number}"), 4).assert_whole_transactions(acknowledged);
    }
}

/// Returns a directory with `data`, and one backup of it in `backups`.
fn with_backup() -> TempDir {
    let dir = temporary_dir();
    let _broker = Broker::start(dir.path(), "--data data");
    report(dir.path(), "backup backups --data data");
    dir
}

#[test]
fn keep_deletes_the_older_backups() {
    let dir = with_backup();
    let second = report(dir.path(), "backup backups --data data --keep 1");
    assert_eq!(second["deleted_backups"], serde_json::json!([1]));
    let listed = report(dir.path(), "restore backups --list");
    assert_eq!(
        listed["backups"],
        serde_json::json!([report(dir.path(), "restore backups --verify")])
    );
}

#[test]
fn broker_does_not_start_on_a_failed_restore() {
    let dir = with_backup();
    for piece in dir.path().join("backups/pieces").read_dir().expect("a directory") {
        std::fs::write(piece.expect("an entry").path(), "corrupt").expect("written");
    }
    assert_fails(dir.path(), "restore backups --data copy", 1, "is corrupt");
    assert_fails(dir.path(), "serve --data copy", 4, "did not finish");
}

#[test]
fn unsuitable_locations_are_rejected() {
    let dir = with_backup();
    let root = dir.path();
    assert_fails(root, "restore backups --data data", 4, "is not empty");
    assert_fails(root, "restore backups --bucket bucket", 2, "restored to a data directory");
    assert_fails(root, "restore backups --backup 7 --verify", 1, "backup 7 does not exist");
    assert_fails(root, "restore nowhere --list", 4, "does not exist");
    assert_fails(root, "backup data/backups --data data", 2, "overlap");
    assert_fails(root, "backup other --data nowhere", 4, "does not exist");
    assert_fails(root, "backup other --data backups", 4, "has no Verdict data");
    assert_fails(root, "backup other --bucket data", 4, "has no Verdict data");
}
