//! What must have happened after some time, whatever the clients do.

use serde_json::json;
use verdict_core::batch::BatchBuilder;
use verdict_core::config::BrokerConfig;

use super::json::{field, from_bytes, text};
use super::reconfigured::Setting;
use super::topics::{create_with, send_batch};
use super::{
    CheckResult, Run, TOPICS, USERS, check_eq, check_that, failure, reconfigured, transitions,
};

/// Checks that a transaction times out although its producer keeps adding partitions.
pub(super) fn check_transaction_timeout(run: &mut Run<'_>) -> CheckResult {
    run.config
        .apply_properties("transaction.abort.timed.out.transaction.cleanup.interval.ms=50")
        .map_err(failure)?;
    transitions::crash(run)?;
    let topic = json!({"name": "wide", "num_partitions": 4, "replication_factor": 1});
    run.call("CreateTopics", 0, &json!({"topics": topic, "timeout_ms": 5_000}))?;
    let request = json!({"transactional_id": "slow", "transaction_timeout_ms": 1_000,
        "producer_id": -1, "producer_epoch": -1});
    let producer = run.call("InitProducerId", 0, &request)?;
    for partition in 0..4 {
        let request = json!({"v3_and_below_transactional_id": "slow",
            "v3_and_below_producer_id": producer["producer_id"],
            "v3_and_below_producer_epoch": producer["producer_epoch"],
            "v3_and_below_topics": {"name": "wide", "partitions": partition}});
        run.send_at("AddPartitionsToTxn", 3, &request)?;
        if run.one_in(6) {
            transitions::crash(run)?;
        }
        run.broker.pass_ms(300)?;
    }
    let described = run.call("DescribeTransactions", 0, &json!({"transactional_ids": "slow"}))?;
    check_that(
        "a transaction is aborted after its timeout",
        text(field(&described, "transaction_state")).ends_with("Abort"),
    )
}

/// Checks that a rebalance waits for a silent member until its rebalance timeout.
pub(super) fn check_rebalance_timeout(run: &mut Run<'_>) -> CheckResult {
    let timeout_ms = run.pick(&[700, 1_500]);
    let mut request = json!({"group_id": "slow", "session_timeout_ms": 8_000,
        "rebalance_timeout_ms": timeout_ms, "protocol_type": "connect", "protocols": {"name": "a"}});
    let joined = run.send_at("JoinGroup", 3, &request)?;
    let sync = json!({"group_id": "slow", "generation_id": joined["generation_id"],
        "member_id": joined["member_id"], "assignments": {"member_id": joined["member_id"]}});
    run.send_at("SyncGroup", 2, &sync)?;
    if run.one_in(2) {
        transitions::crash(run)?;
    }
    let began_ms = run.broker.now.wall_ms;
    request["rebalance_timeout_ms"] = 100.into();
    run.send_at("JoinGroup", 3, &request)?;
    let waited_ms = run.broker.now.wall_ms - began_ms;
    check_that(
        &format!("a rebalance takes {timeout_ms} ms, not {waited_ms}"),
        (timeout_ms..timeout_ms + 500).contains(&waited_ms),
    )
}

/// Checks that the limits on age and size together delete exactly the right segments.
pub(super) fn check_retention(run: &mut Run<'_>) -> CheckResult {
    const BATCHES: i64 = 6;
    const STEP_MS: i64 = 100_000;
    let properties = "log.initial.task.delay.ms=1000\nlog.retention.check.interval.ms=1000";
    run.config.apply_properties(properties).map_err(failure)?;
    transitions::crash(run)?;
    let now_ms = run.broker.now.wall_ms;
    let batch =
        |age: i64| BatchBuilder::new(now_ms - age * STEP_MS).record(None, None, &[]).build();
    let kept_by_age = run.below(BATCHES + 1);
    let kept_by_size = 1 + run.below(BATCHES);
    let at = create_with(run, "aged", &[])?;
    let settings = [
        Setting::new("retention.ms", &(kept_by_age * STEP_MS + STEP_MS / 2), &["-1", "40000"]),
        Setting::new("retention.bytes", &(kept_by_size * batch(0).size() as i64), &["-1", "99"]),
        Setting::new("segment.ms", &50_000, &["9000000"]),
        Setting::new("message.timestamp.type", &"CreateTime", &["LogAppendTime"]),
        Setting::new("compression.type", &"producer", &["lz4"]),
    ];
    reconfigured::topic(run, at.topic, &settings)?;
    for age in (1..=BATCHES).rev() {
        let data =
            json!({"name": "aged", "partition_data": {"records": from_bytes(batch(age).bytes())}});
        run.send_at("Produce", 9, &json!({"acks": -1, "timeout_ms": 5_000, "topic_data": data}))?;
    }
    run.broker.pass_ms(1_500)?;
    let start = super::describe::log_start(run, &at)?;
    let expected = BATCHES - kept_by_age.min(kept_by_size);
    // A bucket's segments can have several of the batches.
    if run.broker.node.view().is_in_bucket() {
        return check_that("retention keeps what its limits allow", start <= expected);
    }
    check_eq("log start offset after retention", start, expected)
}

/// Deletes all records and credentials, and checks that their bytes leave the storage.
pub(super) fn check_erasure(run: &mut Run<'_>) -> CheckResult {
    let properties = "verdict.checkpoint.interval.ms=100\nlog.initial.task.delay.ms=300\n\
                      log.retention.check.interval.ms=300";
    run.config.apply_properties(properties).map_err(failure)?;
    transitions::crash(run)?;
    super::topics::produce(run)?;
    let named = TOPICS.map(|name| json!({"name": name}));
    let deletion = json!({"topic_names": TOPICS, "topics": named, "timeout_ms": 5_000});
    run.send("DeleteTopics", 0, &deletion)?;
    for name in USERS {
        for mechanism in [1, 2] {
            run.send(
                "AlterUserScramCredentials",
                0,
                &json!({"deletions": {"name": name, "mechanism": mechanism}}),
            )?;
        }
    }
    if run.one_in(2) {
        transitions::crash(run)?;
    }
    run.broker.pass_ms(8_000)?;
    let mut left = Vec::new();
    run.broker.files.change(|path, bytes| {
        if has(bytes, &[b'v'; 20]) || has(bytes, b"other salt") {
            left.push(path.to_owned());
        }
        true
    });
    check_eq("files with deleted data", left, Vec::new())
}

/// Checks the documented bound: with the default intervals, deleted records leave a bucket within two
/// hours, even if an older object cannot be deleted.
pub(super) fn check_erasure_in_bucket(run: &mut Run<'_>) -> CheckResult {
    const BOUND_MS: u64 = 2 * 3_600_000;
    let verdict_journal_bytes = run.config.verdict_journal_bytes;
    run.config =
        BrokerConfig { verdict_lease_ms: 60_000, verdict_journal_bytes, ..BrokerConfig::default() };
    run.broker = transitions::first_start(&run.config, true)?;
    let kept = create_with(run, "kept", &[])?;
    let deleted = create_with(run, "deleted", &[])?;
    if run.one_in(2) {
        run.broker.undeletable =
            run.broker.bucket.objects.keys().find(|key| key.starts_with("lives/")).cloned();
        transitions::crash(run)?;
    }
    let write = |run: &mut Run<'_>, at, byte, size| {
        let batch = BatchBuilder::new(run.broker.now.wall_ms).record(
            None,
            Some(vec![byte; size].into()),
            &[],
        );
        super::check_code("Produce", &send_batch(run, at, &batch.build())?, 0)
    };
    for _ in 0..=run.below(12) {
        write(run, &deleted, b'x', run.pick(&[50, 9_000]))?;
        write(run, &kept, b'k', run.pick(&[50, 9_000]))?;
    }
    // These batches are too small for a segment, so checkpoints would carry them on.
    let trimmed = create_with(run, "trimmed", &[])?;
    write(run, &trimmed, b'y', 50)?;
    write(run, &trimmed, b'k', 50)?;
    let topic = json!({"name": trimmed.topic, "partitions": {"offset": 1}});
    run.call("DeleteRecords", 0, &json!({"timeout_ms": 5_000, "topics": topic}))?;
    run.send_at("DeleteTopics", 5, &json!({"topic_names": deleted.topic, "timeout_ms": 5_000}))?;
    if run.one_in(2) {
        transitions::crash(run)?;
    }
    let find = |run: &Run<'_>| {
        let mut objects = run.broker.bucket.objects.iter();
        // A segment that also has a remaining record is kept.
        let found = objects.find(|(key, bytes)| {
            has(bytes, &[b'x'; 50]) || (key.starts_with("lives/") && has(bytes, &[b'y'; 50]))
        });
        found.map(|(key, _)| key.clone())
    };
    for _ in 0..24 {
        if find(run).is_some() {
            run.broker.pass_ms(BOUND_MS / 24)?;
        }
    }
    check_eq("an object with deleted records", find(run), None)
}

fn has(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window[0] == part[0] && window == part)
}
