//! Tests `mirror`, `compare` and `retire`. `VERDICT_MIRROR_SEEDS` is the number of random workloads.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use kacrab_protocol::generated::ProduceRequestData;
use kacrab_protocol::generated::produce_request::{PartitionProduceData, TopicProduceData};
use verdict_client::{Client, ClientSecurity};
use verdict_core::batch::BatchBuilder;
use verdict_migrate::mirror::ClusterMirror;

use super::{ACLS, Broker, PROMPT, assert_contains, verdict, wait_until};

const COMPACTED: &str = "--config cleanup.policy=compact --config segment.ms=20 --config delete.retention.ms=20 --config min.cleanable.dirty.ratio=0";
const OPEN: &str = "--transaction open --transaction-timeout 15min --transactional-id";
const DELETED_START: &str = "end the source's open transaction";

pub(super) fn mirror(source: &Broker, data: &Path, options: &str) -> Result<String, String> {
    verdict(
        &format!("mirror --once --from {} --data {} {options}", source.address, data.display()),
        "",
    )
}

pub(super) fn compare(source: &Broker, target: &Broker) -> Result<String, String> {
    verdict(&format!("compare {} {}", source.address, target.address), "")
}

/// Runs only the copying code, which no comparison corrects. Unless it is the last run, it is interrupted when it has caught up.
fn copy(source: &Broker, data: &Path, is_last: bool) {
    let mirror = ClusterMirror {
        from: source.address.clone(),
        target: data.to_owned(),
        entry: ClientSecurity::default(),
    };
    let caught_up = tokio::sync::Notify::new();
    let run = mirror.run(
        || is_last,
        |_, lag| {
            if lag == 0 && !is_last {
                caught_up.notify_one();
            }
        },
    );
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        tokio::select! {
            result = run => drop(result.unwrap()),
            () = caught_up.notified() => {}
        }
    });
}

/// Writes until compaction has removed a tombstone that follows everything so far.
fn compact(broker: &Broker) {
    broker.produce("users", "fence:");
    wait_until("the tombstone expires", || {
        broker.produce("users", "filler:1");
        !broker.run("topic consume users --until-end -f %k").contains("fence")
    });
}

#[test]
fn interrupted_mirror_of_a_random_workload_equals_its_source() {
    let seeds = std::env::var_os("VERDICT_MIRROR_SEEDS")
        .map_or(2, |it| it.to_str().unwrap().parse().unwrap());
    for seed in 0..seeds {
        let mut random = fastrand::Rng::with_seed(seed);
        let source = Broker::start(PROMPT).with_orders();
        let data = source.dir.path().join("copy");
        source.run(&format!("topic create users {COMPACTED}"));
        for step in 0..40 {
            let topic = ["orders", "users"][random.usize(..2)];
            let records = format!("k{}:{step} k{}:", random.u8(..5), random.u8(..5));
            let end = |outcome| {
                source.produce(
                    &format!("{topic} --transaction {outcome} --transactional-id t"),
                    &records,
                );
            };
            match random.u8(..13) {
                0 | 1 => source.produce(topic, &records),
                2 => end("commit"),
                3 => end("abort"),
                4 | 5 => source.produce(&format!("{topic} {OPEN} t"), &records),
                6 => {
                    end("commit");
                    compact(&source);
                }
                7 => drop(source.run(&format!("group reset g -t {topic} --to -1"))),
                8 => drop(source.run("topic delete-records orders --before -1")),
                9 => {
                    source.run("topic delete orders");
                    source.run("topic create orders --partitions 2");
                }
                10 => {
                    source.run("topic alter orders --config retention.ms=1");
                    copy(&source, &data, false);
                    source.run("topic alter orders --config retention.ms=-1");
                }
                _ => copy(&source, &data, false),
            }
        }
        copy(&source, &data, true);
        let target = Broker::on(&data, PROMPT);
        let mut result = compare(&source, &target);
        if result.as_ref().is_err_and(|text| text.contains(DELETED_START)) {
            println!("seed {seed}: ending a transaction whose records were deleted");
            source.run("txn abort t");
            target.run("txn abort t");
            result = compare(&source, &target);
        }
        result.unwrap_or_else(|text| panic!("seed {seed}: {text}"));
    }
}

#[test]
fn mirror_names_an_open_transaction_with_deleted_records_and_resumes_after_its_end() {
    let source = Broker::start("");
    let data = source.dir.path().join("copy");
    source.run("topic create orders");
    source.produce(&format!("orders {OPEN} t"), "a:open");
    source.produce("orders", "b:deleted c:kept");
    source.run("topic delete-records orders --before 2");
    let error = mirror(&source, &data, "").unwrap_err();
    assert_contains(&error, &["orders-0", DELETED_START]);
    assert_contains(error.trim_end().lines().last().unwrap(), &["end the open transactions"]);
    source.run("txn abort t");
    assert_contains(&mirror(&source, &data, "").unwrap(), &["verified: 1 record"]);
}

#[test]
fn resumed_mirror_revives_neither_a_deleted_key_nor_an_aborted_record() {
    let source = Broker::start(PROMPT);
    let data = source.dir.path().join("copy");
    source.run(&format!("topic create users {COMPACTED}"));
    source.produce("users", "a:deleted");
    source.produce(&format!("users {OPEN} t"), "b:aborted");
    copy(&source, &data, false);
    source.run("txn abort t");
    source.produce("users", "a:");
    compact(&source);
    source.produce("users --transaction commit --transactional-id t", "b:kept");
    copy(&source, &data, true);
    let values = Broker::on(&data, "").run("topic consume users --until-end");
    assert!(
        values.contains("kept") && !values.contains("deleted") && !values.contains("aborted"),
        "{values}"
    );
}

#[test]
fn comparison_reports_each_planted_difference_and_none_before() {
    let source = Broker::start(&format!("{ACLS} -o log.retention.hours=2160")).with_orders();
    source.run("topic create gone wide longer value hidden open");
    source.run("topic create users --config cleanup.policy=compact");
    source.produce("users", "a:1");
    source.produce(&format!("open {OPEN} t"), "a:1");
    source.run("acl create --principal ANONYMOUS --operation all --topic orders");
    let data = source.dir.path().join("copy");
    assert_contains(&mirror(&source, &data, "").unwrap(), &["verified: 6 records"]);
    let target = Broker::on(&data, ACLS);
    compare(&source, &target).unwrap();
    for command in [
        "topic delete gone",
        "topic alter wide --partitions 2",
        "topic alter orders --config retention.ms=-1",
        "topic delete-records orders --before 1",
        "group reset g --to 4",
        "txn abort t",
        "acl create --principal eve --operation read --topic x",
    ] {
        target.run(command);
    }
    source.produce("longer", "a:1");
    for (broker, outcome) in [(&source, "commit"), (&target, "abort")] {
        broker.produce("value", &format!("a:{outcome}"));
        broker.produce(&format!("hidden --transaction {outcome} --transactional-id u"), "a:1");
        broker.produce(&format!("users --transaction {outcome} --transactional-id u"), "a:");
    }
    assert_contains(
        &compare(&source, &target).unwrap_err(),
        &[
            "topic gone",
            "topic wide",
            "retention.ms of orders: 7776000000",
            "start of orders-0",
            "group g in orders-0",
            "transaction of t",
            "User:eve",
            "end of longer-0",
            "value-0: the records at offset 0 differ",
            "hidden-0: only the source",
            "users-0: a key has no value on the source",
        ],
    );
}

#[test]
fn mirror_carries_the_retention_of_offsets() {
    let source = Broker::start("-o offsets.retention.minutes=50000").with_orders();
    let data = source.dir.path().join("copy");
    mirror(&source, &data, "").unwrap();
    let target = Broker::on(&data, "");
    wait_until("the broker logs the inherited value", || {
        target.log().contains("offsets.retention.minutes=50000")
    });
}

#[test]
fn hidden_state_is_copied_through_the_admin_apis_or_needs_a_flag() {
    let source = Broker::start(ACLS).with_orders();
    source.produce("orders --transaction commit", "f:6");
    source.run("acl create --principal ANONYMOUS --operation all --topic __ --prefixed --deny");
    source.run("acl create --principal ANONYMOUS --operation all --topic secret --deny");
    let data = source.dir.path().join("copy");
    assert_contains(
        &mirror(&source, &data, "").unwrap_err(),
        &["such as secret", "__transaction_state"],
    );
    assert!(!data.exists());
    mirror(&source, &data, "--accept hidden,transactional-ids").unwrap();
    let target = Broker::on(&data, "-o authorizer.class.name=");
    assert_eq!(target.run("topic consume orders --group g -n 1"), "3\n");
}

#[test]
fn mirror_fails_while_clients_write_and_resumes_afterwards() {
    let source = Broker::start("").with_orders();
    source.run("topic create Upper");
    let data = source.dir.path().join("copy");
    let is_done = AtomicBool::new(false);
    let result = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                source.produce("Upper", "a:1");
            }
        });
        let result = mirror(&source, &data, "");
        is_done.store(true, Ordering::Relaxed);
        result
    });
    assert_contains(&result.unwrap_err(), &["the source is still in use"]);
    assert_contains(
        &verdict(&format!("check --data {}", data.display()), "").unwrap_err(),
        &["unfinished"],
    );
    mirror(&source, &data, "").unwrap();
    compare(&source, &Broker::on(&data, "")).unwrap();
}

#[test]
fn first_start_after_a_restore_only_reports_what_retention_would_delete() {
    let source = Broker::start("").with_orders();
    let dir = source.dir.path().display();
    verdict(&format!("backup {dir}/backups --data {dir}/data"), "").unwrap();
    verdict(&format!("restore {dir}/backups --data {dir}/copy"), "").unwrap();
    let copy =
        Broker::on(&source.dir.path().join("copy"), &format!("{PROMPT} -o log.retention.ms=1"));
    wait_until("retention has run", || copy.log().contains("retention will delete"));
    assert_eq!(copy.run("topic consume orders --until-end").lines().count(), 5);
}

#[test]
fn every_broker_of_a_converted_cluster_keeps_the_pause_of_retention() {
    let source = Broker::start("").with_orders();
    let dir = source.dir.path().display();
    verdict(&format!("backup {dir}/backups --data {dir}/data"), "").unwrap();
    verdict(&format!("restore {dir}/backups --data {dir}/copy"), "").unwrap();
    let mut first =
        Broker::on(&source.dir.path().join("copy"), &format!("--bucket {dir}/bucket --node-id 1"));
    first.process.signal(rustix::process::Signal::TERM).unwrap();
    first.process.wait().unwrap();
    let second =
        Broker::start(&format!("--bucket {dir}/bucket --node-id 2 {PROMPT} -o log.retention.ms=1"));
    wait_until("retention has run", || second.log().contains("retention will delete"));
    assert_eq!(second.run("topic consume orders --until-end").lines().count(), 5);
}

#[test]
fn no_broker_starts_on_a_retired_bucket() {
    let mut broker = Broker::start("--bucket bucket --node-id 1").with_orders();
    let dir = broker.dir.path().display();
    let bucket = format!("--bucket {dir}/bucket");
    assert_contains(&verdict(&format!("retire {bucket}"), "").unwrap_err(), &["have not left"]);
    broker.process.signal(rustix::process::Signal::TERM).unwrap();
    broker.process.wait().unwrap();
    verdict(&format!("retire {bucket}"), "").unwrap();
    assert_contains(
        &verdict(&format!("serve {bucket} --node-id 1 --listen 127.0.0.1:0 --data {dir}/data"), "")
            .unwrap_err(),
        &["retired"],
    );
    for command in [
        format!("check {bucket}"),
        format!("backup {dir}/backups {bucket}"),
        format!("restore {dir}/backups --bucket {dir}/new"),
        format!("retire --undo {bucket}"),
    ] {
        verdict(&command, "").unwrap();
    }
    let [old, new] =
        ["bucket", "new"].map(|name| Broker::start(&format!("--bucket {dir}/{name} --node-id 1")));
    compare(&old, &new).unwrap();
}

/// Writes the same idempotent batch each time, with a timestamp in 1970.
fn write_historical_batch(broker: &Broker) {
    let batch =
        BatchBuilder::new(5).producer(7, 0, 0).record(None, Some("old".into()), &[]).build();
    let partition =
        PartitionProduceData { records: Some(batch.bytes().clone()), ..Default::default() };
    let topic = TopicProduceData {
        name: "history".to_owned().into(),
        partition_data: vec![partition],
        ..Default::default()
    };
    let data = ProduceRequestData {
        acks: -1,
        timeout_ms: 60_000,
        topic_data: vec![topic],
        ..Default::default()
    };
    wait_until("the batch is acknowledged", || {
        let call =
            async { Client::connect(&broker.address, "loader").await?.produce(9, &data).await };
        let response = tokio::runtime::Runtime::new().unwrap().block_on(call).unwrap();
        verdict_core::wire::code_of(&response) == 0
    });
}

#[test]
fn retry_with_old_timestamps_is_deduplicated_after_the_import_of_a_bucket() {
    let dir = tempfile::tempdir().unwrap();
    let bucket = dir.path().join("bucket");
    let data = dir.path().join("data");
    let mut clustered = Broker::start(&format!("--bucket {} --node-id 1", bucket.display()));
    clustered.run("topic create history --config retention.ms=-1");
    write_historical_batch(&clustered);
    clustered.process.signal(rustix::process::Signal::TERM).unwrap();
    let import = format!("import --bucket {} --data {}", bucket.display(), data.display());
    wait_until("the broker has left", || verdict(&import, "").is_ok());
    let standalone = Broker::on(&data, "");
    write_historical_batch(&standalone);
    assert_eq!(standalone.run("topic consume history --until-end").matches("old").count(), 1);
}
