//! Two brokers hand over partitions while other work is in progress. Whatever either of them has acknowledged
//! must survive a crash of both.

use bytes::Bytes;
use serde_json::{Value, json};
use verdict_core::batch::BatchBuilder;
use verdict_core::io::Input;

use super::json::{error_code, field, from_bytes, int, items};
use super::table::Table;
use super::{
    CheckResult, LEASE_MS, Run, SingleBroker, check_eq, check_that, configs, groups, transitions,
};
use crate::checks::conformance::broker_pair::{join, on_second, run_both};
use crate::checks::conformance::bucket_objects::ObjectKind;
use crate::checks::conformance::single_broker::TOPIC;

/// With one record in each partition, the journal grows enough for a checkpoint that uses shared objects.
const PARTITIONS: i64 = 100;
/// A larger request would exceed the unwritten records that the small journal allows.
const PARTITIONS_PER_REQUEST: i64 = 10;
const RECORD_BYTES: usize = 240;
/// Each partition of the offsets topic has one of these.
const GROUPS: [&str; 2] = ["a", "b"];
/// Enough time for a rebalance, a checkpoint and the deletions after it.
const SETTLE_MS: u64 = 12 * LEASE_MS;

/// What the brokers have acknowledged.
#[derive(Default)]
struct Acknowledged {
    /// The partition, the offset and the payload of each batch.
    batches: Vec<(i32, i64, Bytes)>,
    offsets: Table,
    rounds: i64,
}

type Overlap = fn(&mut Run<'_>, &mut SingleBroker, &mut Acknowledged) -> CheckResult;

pub(super) fn check(run: &mut Run<'_>) -> CheckResult {
    // The brokers are anonymous to each other.
    run.config.allow_everyone_if_no_acl_found = true;
    run.config.verdict_journal_bytes = 32 << 10;
    run.config.verdict_checkpoint_interval_ms = 60_000;
    run.broker = transitions::first_start(&run.config, true)?;
    let topic = json!({"name": TOPIC, "num_partitions": PARTITIONS, "replication_factor": 1});
    run.call("CreateTopics", 0, &json!({"timeout_ms": 5_000, "topics": topic}))?;
    for (key_type, key) in ["group", "id"].iter().enumerate() {
        run.call("FindCoordinator", 4, &json!({"key_type": key_type, "coordinator_keys": key}))?;
    }
    run.broker.pass_ms(LEASE_MS)?;
    let mut acknowledged = Acknowledged::default();
    // The fifth checkpoint is the first that replaces shared objects.
    for _ in 0..run.pick(&[1, 3, 4, 4, 4, 5]) {
        acknowledged.write(run)?;
        run.broker.pass_ms(10)?;
    }
    let mut second = transitions::new_second_broker(run);
    let overlaps: [Overlap; 3] = [late_checkpoint, stop_during_handover, drain_and_return];
    run.pick(&overlaps)(run, &mut second, &mut acknowledged)?;
    check_eq("damage on the second broker", second.damage().next(), None)?;
    transitions::crash(run)?;
    run.broker.pass_ms(4 * LEASE_MS)?;
    acknowledged.check(run)
}

/// A checkpoint begins before a handover, and completes after it.
fn late_checkpoint(
    run: &mut Run<'_>,
    second: &mut SingleBroker,
    acknowledged: &mut Acknowledged,
) -> CheckResult {
    // Without a handover object, the new leader reads the previous checkpoint.
    run.broker.held_kinds = &[ObjectKind::Checkpoint, ObjectKind::Handover][..run.pick(&[1, 2, 2])];
    acknowledged.write(run)?;
    // The new leader depends on the shared objects of the previous one until it has copied them.
    second.held_kinds = &[ObjectKind::SharedSegments];
    join(&mut run.broker, second);
    run_both(&mut run.broker, second, SETTLE_MS, |_, second| !led_partitions(second).is_empty())?;
    check_that("a new broker receives partitions", !led_partitions(second).is_empty())?;
    run.broker.release_puts();
    run_both(&mut run.broker, second, SETTLE_MS, |_, _| false)?;
    on_second(&mut run.broker, second, |second| {
        acknowledged.check_records(second, led_partitions(second))?;
        second.release_puts();
        Ok(())
    })?;
    let ms = run.pick(&[LEASE_MS, SETTLE_MS]);
    run_both(&mut run.broker, second, ms, |_, _| false)
}

/// A broker that stops moves its busy groups, which adds them to the handover in progress.
fn stop_during_handover(
    run: &mut Run<'_>,
    second: &mut SingleBroker,
    acknowledged: &mut Acknowledged,
) -> CheckResult {
    for group in GROUPS {
        let mut request = groups::begin_with_group(run, group)?;
        request["topics"] = offset_of_partition(1, 0);
        request["generation_id_or_member_epoch"] = (-1).into();
        run.send_at("TxnOffsetCommit", 3, &request)?;
    }
    run.broker.held_kinds = &[ObjectKind::Handover];
    join(&mut run.broker, second);
    run_both(&mut run.broker, second, SETTLE_MS, |first, _| first.has_held_puts())?;
    check_that("a handover begins", run.broker.has_held_puts())?;
    // The move waits only briefly for its objects.
    acknowledged.commit_offsets(run)?;
    run.broker.input(Input::Stop);
    run.broker.release_puts();
    run_both(&mut run.broker, second, SETTLE_MS, |first, _| first.is_stopped)?;
    check_that("the broker stops", run.broker.is_stopped)
}

/// A cordoned broker leads nothing, and takes partitions again once the cordon is removed.
fn drain_and_return(
    run: &mut Run<'_>,
    second: &mut SingleBroker,
    acknowledged: &mut Acknowledged,
) -> CheckResult {
    join(&mut run.broker, second);
    let ms = run.pick(&[0, LEASE_MS, 3 * LEASE_MS]);
    run_both(&mut run.broker, second, ms, |_, _| false)?;
    let undo = run.pick(&[(configs::SET, ""), (configs::DELETE, "")]);
    for ((operation, value), must_lead) in [((configs::SET, "*"), false), (undo, true)] {
        let config =
            json!({"name": "cordoned.log.dirs", "config_operation": operation, "value": value});
        let request = json!({"resources": {"resource_type": configs::BROKER,
            "resource_name": run.config.node_id.to_string(), "configs": config}});
        run.call("IncrementalAlterConfigs", 0, &request)?;
        acknowledged.write(run)?;
        let is_done = |first: &SingleBroker| led_partitions(first).is_empty() != must_lead;
        run_both(&mut run.broker, second, SETTLE_MS, |first, _| is_done(first))?;
        check_that("a broker leads partitions unless it is cordoned", is_done(&run.broker))?;
        let ms = run.pick(&[0, LEASE_MS]);
        run_both(&mut run.broker, second, ms, |_, _| false)?;
    }
    acknowledged.write(run)
}

fn led_partitions(broker: &SingleBroker) -> Vec<i32> {
    let view = broker.node.view();
    let own = view.partitions().filter(|log| log.topic().topic.as_str() == TOPIC);
    own.map(|log| log.topic().partition).collect()
}

fn offset_of_partition(index: i64, offset: i64) -> Value {
    json!({"name": TOPIC, "partitions": {"partition_index": index, "committed_offset": offset}})
}

impl Acknowledged {
    /// Sends the first broker a batch for each partition and an offset for each group, without retries.
    fn write(&mut self, run: &mut Run<'_>) -> CheckResult {
        let mut batch = BatchBuilder::new(run.broker.now.wall_ms);
        batch.push(None, Some(&[self.rounds as u8; RECORD_BYTES]), &[]);
        let batch = batch.build();
        for first in (0..PARTITIONS).step_by(PARTITIONS_PER_REQUEST as usize) {
            let partitions = (first..first + PARTITIONS_PER_REQUEST)
                .map(|index| json!({"index": index, "records": from_bytes(batch.bytes())}));
            let request = json!({"acks": -1, "timeout_ms": 5_000,
                "topic_data": {"name": TOPIC, "partition_data": Vec::from_iter(partitions)}});
            let response = run.send_once("Produce", 11, &request)?;
            for result in items(field(&response, "partition_responses")) {
                if error_code(result) == 0 {
                    let (index, offset) = (int(&result["index"]), int(&result["base_offset"]));
                    self.batches.push((index as i32, offset, batch.payload()));
                }
            }
        }
        self.commit_offsets(run)
    }

    fn commit_offsets(&mut self, run: &mut Run<'_>) -> CheckResult {
        self.rounds += 1;
        for group in GROUPS {
            let request = json!({"group_id": group, "generation_id_or_member_epoch": -1,
                "topics": offset_of_partition(0, self.rounds)});
            if error_code(&run.send_once("OffsetCommit", 8, &request)?) == 0 {
                self.offsets.put(1, json!([group, self.rounds]));
            }
        }
        Ok(())
    }

    fn check_records(&self, broker: &mut SingleBroker, partitions: Vec<i32>) -> CheckResult {
        for partition in partitions {
            let read = broker.read(partition)?;
            for (_, offset, payload) in self.batches.iter().filter(|it| it.0 == partition) {
                let rule = format!("partition {partition} has its acknowledged offset {offset}");
                check_that(&rule, read.visible.get(offset) == Some(payload))?;
            }
        }
        Ok(())
    }

    fn check(&self, run: &mut Run<'_>) -> CheckResult {
        check_that("each partition has a record", self.batches.len() >= PARTITIONS as usize)?;
        self.check_records(&mut run.broker, (0..PARTITIONS as i32).collect())?;
        let topics = json!({"name": TOPIC, "partition_indexes": 0});
        let groups = GROUPS.map(|group| json!({"group_id": group, "topics": topics}));
        let response = run.send_at("OffsetFetch", 8, &json!({"groups": groups}))?;
        Table::of(&response, "group_id committed_offset").check("offsets", &self.offsets)?;
        check_eq("damage after the handover", run.broker.damage().next(), None)
    }
}
