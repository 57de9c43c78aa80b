//! Tests `verdict check` and `verdict repair` on the files of a real broker, with a real client.

use std::fs;
use std::path::Path;
use std::process::Command;

use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::message::Message;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use serde_json::{Value, json};
use verdict_testkit::test_broker::TestBroker;

use crate::support::TIMEOUT;

const SEGMENT: &str = "t-0/00000000000000000000.log";
const SETTINGS: [(&str, &str); 2] =
    [("offsets.topic.num.partitions", "1"), ("transaction.state.log.num.partitions", "1")];

/// Starts a broker whose topic `t` has the transactions "first", "aborted" and "last".
fn broker() -> TestBroker {
    let broker = TestBroker::start_with(&SETTINGS);
    let mut config = ClientConfig::new();
    let config = config.set("bootstrap.servers", broker.bootstrap()).set("transactional.id", "id");
    let producer: BaseProducer = config.create().expect("a producer");
    producer.init_transactions(TIMEOUT).expect("InitProducerId");
    for value in ["first", "aborted", "last"] {
        producer.begin_transaction().expect("begun");
        producer.send(BaseRecord::<(), _>::to("t").payload(value)).expect("queued");
        producer.flush(TIMEOUT).expect("sent");
        let end = if value == "aborted" {
            Producer::abort_transaction
        } else {
            Producer::commit_transaction
        };
        end(&producer, TIMEOUT).expect("ended");
    }
    assert_eq!(read_committed(&broker), ["0 first", "4 last"]);
    broker
}

fn read_committed(broker: &TestBroker) -> Vec<String> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", broker.bootstrap()).set("group.id", "g");
    let consumer: BaseConsumer =
        config.set("enable.partition.eof", "true").create().expect("a consumer");
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset("t", 0, Offset::Beginning).expect("an offset");
    consumer.assign(&assignment).expect("an assignment");
    let mut records = Vec::new();
    loop {
        match consumer.poll(TIMEOUT).expect("a record or the end of the partition") {
            Ok(record) => {
                let value = String::from_utf8_lossy(record.payload().unwrap_or_default());
                records.push(format!("{} {value}", record.offset()));
            }
            Err(KafkaError::PartitionEOF(_))
                if records.last().is_some_and(|it| it.ends_with("last")) =>
            {
                return records;
            }
            Err(_) => {}
        }
    }
}

/// Runs a subcommand on a data directory, and returns its exit code and JSON report.
fn run(words: &str, data: &Path) -> (Option<i32>, Value) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
    let output =
        command.args(words.split(' ')).args(["--output", "json", "--data"]).arg(data).output();
    let output = output.expect("it runs");
    (output.status.code(), serde_json::from_slice(&output.stdout).unwrap_or_default())
}

/// Flips a bit `distance` bytes after a value in the segment, and removes the journal's copy.
fn corrupt(data: &Path, value: &str, distance: usize) {
    let mut bytes = fs::read(data.join(SEGMENT)).expect("a segment");
    let at = bytes.windows(value.len()).position(|it| it == value.as_bytes()).expect("the value");
    bytes[at + distance] ^= 1;
    fs::write(data.join(SEGMENT), bytes).expect("written");
    for name in ["journal-0", "journal-1"] {
        fs::remove_file(data.join(name)).expect("removed");
    }
}

#[test]
fn check_accepts_the_directory_of_a_killed_broker() {
    broker().crash_after(|data| {
        let (code, report) = run("check", data);
        assert_eq!((code, &report["ok"]), (Some(0), &json!(true)), "{report}");
    });
}

#[test]
fn check_rejects_a_directory_that_is_in_use_or_not_a_data_directory() {
    let (broker, empty) = (TestBroker::start(), tempfile::tempdir().expect("a directory"));
    assert_eq!(run("check", broker.data()).0, Some(4));
    assert_eq!(run("check", empty.path()).0, Some(4));
    assert_eq!(fs::read_dir(empty.path()).expect("a directory").count(), 0);
}

#[test]
fn repair_changes_nothing_until_it_is_applied_and_then_leaves_a_gap() {
    let mut broker = broker();
    broker.restart_after(|data| {
        corrupt(data, "first", 0);
        let before = fs::read(data.join(SEGMENT)).expect("a segment");
        let (code, report) = run("check", data);
        assert_eq!((code, &report["damage"][0]["file"]), (Some(6), &json!(SEGMENT)));
        let (_, plan) = run("repair", data);
        assert_eq!(plan["lost"][0]["offsets"], json!({ "first": 0, "last": 0 }));
        assert_eq!(plan["transactions"][0]["topic"], "t");
        assert_eq!(fs::read(data.join(SEGMENT)).expect("a segment"), before);

        assert_eq!(run("repair --apply", data).0, Some(0));
        assert_eq!(run("check", data).0, Some(0));
        let kept = fs::read(data.join("quarantine/t-0-offsets-0-0")).expect("the removed batch");
        assert!(!kept.is_empty() && before.starts_with(&kept));
    });
    assert_eq!(read_committed(&broker), ["4 last"]);
}

#[test]
fn repair_of_a_lost_abort_marker_keeps_the_aborted_record_hidden() {
    let mut broker = broker();
    broker.restart_after(|data| {
        corrupt(data, "aborted", 50);
        let (_, report) = run("repair --apply", data);
        assert_eq!(report["lost"][0]["offsets"], json!({ "first": 3, "last": 3 }));
    });
    assert_eq!(read_committed(&broker), ["0 first", "4 last"]);
}

/// Repairs one of the directories with a damaged journal that the simulator produced.
fn assert_repairable(name: &str) {
    let root = tempfile::tempdir().expect("a directory");
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/format-3/damaged-journals.tgz");
    let unpacked = Command::new("tar").args(["-xzf", archive, "-C"]).arg(root.path()).status();
    assert!(unpacked.expect("tar runs").success());
    let data = root.path().join(name);
    assert_eq!(run("check", &data).0, Some(6));
    let (code, report) = run("repair --apply", &data);
    assert_eq!(code, Some(0), "{report}");
    assert_eq!(run("check", &data).0, Some(0));
}

#[test]
fn repair_keeps_logs_that_lost_turns_created_for_an_older_topic() {
    assert_repairable("lost-turns-created-logs");
}

#[test]
fn repair_accepts_that_a_lost_turn_deleted_logs() {
    assert_repairable("lost-turn-deleted-logs");
}

#[test]
fn repair_continues_without_the_only_copy_of_a_metadata_batch() {
    assert_repairable("corrupt-metadata-batch");
}
