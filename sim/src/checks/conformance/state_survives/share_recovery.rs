//! The records that a share group must not lose: rejected ones, and those whose state was reset.

use bytes::Bytes;
use serde_json::{Value, json};
use verdict_collections::ChunkMap;
use verdict_core::batch::{self, BatchBuilder, RecordHeader};

use super::json::int;
use super::reconfigured::set_for_group;
use super::table::Table;
use super::topics::{Partition, create_with, send_batch};
use super::{CheckResult, Run, check_eq, check_that, describe, share, transitions};

const GROUP: &str = "workers";
const QUEUE: &str = "errors.deadletterqueue.topic.name";
const COPIES: &str = "errors.deadletterqueue.copy.record.enable";
const OFFSET_HEADER: &[u8] = b"__dlq.errors.offset";
const RECORDS: i64 = 6;
const ACCEPT: i64 = 1;
const REJECT: i64 = 3;

fn heartbeat(run: &mut Run<'_>, epoch: i64) -> CheckResult {
    let request = json!({"group_id": GROUP, "member_id": "only", "member_epoch": epoch,
        "subscribed_topic_names": "jobs"});
    run.call("ShareGroupHeartbeat", 0, &request)?;
    run.broker.pass_ms(300)
}

/// Creates a topic with records of random sizes, and a group with one member. Returns the sizes.
fn set_up(run: &mut Run<'_>) -> CheckResult<(Partition, Vec<usize>)> {
    let at = create_with(run, "jobs", &[])?;
    let sizes: Vec<usize> = (0..RECORDS).map(|_| run.pick(&[10, 400, 1_500])).collect();
    for size in &sizes {
        let old =
            [RecordHeader { key: Bytes::from_static(OFFSET_HEADER), value: Some("99".into()) }];
        let mut batch = BatchBuilder::new(run.broker.now.wall_ms);
        batch.push(
            run.maybe(&[size.to_be_bytes()]).as_ref().map(|key| &key[..]),
            Some(&vec![b'j'; *size]),
            &old[..run.pick(&[0, 1])],
        );
        super::check_code("Produce", &send_batch(run, &at, &batch.build())?, 0)?;
    }
    set_for_group(run, GROUP, "share.auto.offset.reset", &"earliest")?;
    set_for_group(run, GROUP, QUEUE, &run.pick(&["dlq.jobs", "dlq.other", ""]))?;
    set_for_group(run, GROUP, COPIES, &run.one_in(2))?;
    heartbeat(run, 0)?;
    Ok((at, sizes))
}

/// Returns the offsets that a fetch acquires.
fn fetch(run: &mut Run<'_>, at: &Partition, epoch: i64) -> CheckResult<Vec<i64>> {
    let request = json!({"group_id": GROUP, "member_id": "only", "share_session_epoch": epoch,
        "max_bytes": 1 << 20, "max_wait_ms": 300, "min_bytes": 1, "max_records": 99, "batch_size": 99,
        "topics": {"topic_id": at.id, "partitions": {}}});
    let ranges = Table::of(&run.call("ShareFetch", 0, &request)?, "first_offset last_offset");
    Ok(ranges.0.iter().flat_map(|range| int(&range[0])..=int(&range[1])).collect())
}

/// Acquires and acknowledges all records. Returns the next epoch of the session.
fn consume(run: &mut Run<'_>, at: &Partition, types: &[i64], copies: bool) -> CheckResult<i64> {
    let mut epoch = 0;
    while !fetch(run, at, epoch)?.is_empty() {
        epoch += 1;
    }
    // The settings at the time of the acknowledgement apply.
    set_for_group(run, GROUP, QUEUE, &"dlq.jobs")?;
    set_for_group(run, GROUP, COPIES, &copies)?;
    let request = json!({"group_id": GROUP, "member_id": "only", "share_session_epoch": epoch + 1,
        "topics": {"topic_id": at.id, "partitions": {"acknowledgement_batches": {
            "last_offset": RECORDS - 1, "acknowledge_types": types}}}});
    run.call("ShareAcknowledge", 0, &request)?;
    Ok(epoch + 2)
}

/// Checks that exactly the rejected records get a dead letter, with their value if it fits.
pub(super) fn check_dead_letters(run: &mut Run<'_>) -> CheckResult {
    let bytes_max = run.pick(&[100_000, 1_000, 2_000]);
    let queue = create_with(
        run,
        "dlq.jobs",
        &[
            ("errors.deadletterqueue.group.enable", "true"),
            ("max.message.bytes", &bytes_max.to_string()),
            ("cleanup.policy", run.pick(&["delete", "compact"])),
            ("min.compaction.lag.ms", "9000000"),
        ],
    )?;
    let (at, sizes) = set_up(run)?;
    let types: Vec<i64> = (0..RECORDS).map(|_| run.pick(&[REJECT, REJECT, ACCEPT])).collect();
    let has_outage = !run.broker.node.view().is_in_bucket() && run.one_in(3);
    if has_outage {
        run.broker.unwritable = Some(b"__dlq.errors.group");
    }
    let copies = !run.one_in(4);
    consume(run, &at, &types, copies)?;
    if has_outage {
        run.broker.pass_ms(6_000)?;
        run.broker.unwritable = None;
        run.broker.pass_ms(2_000)?;
    }
    if run.one_in(3) {
        transitions::crash(run)?;
        check_eq("offsets that are delivered again", fetch(run, &at, 0)?, Vec::new())?;
    }
    run.broker.pass_ms(1_000)?;
    let mut letters = ChunkMap::new();
    for batch in describe::read(run, &queue, false)? {
        for record in batch::records(&batch).flatten() {
            let mut offsets = record.headers.iter().filter(|header| header.key == OFFSET_HEADER);
            let offset = offsets.next().and_then(|header| header.value.clone()).unwrap_or_default();
            check_that("a dead letter has one offset header", offsets.next().is_none())?;
            letters.insert(offset, record.value.map(|value| value.len()));
        }
    }
    let rejected = (0..sizes.len()).filter(|offset| types[*offset] == REJECT);
    let expected = rejected.map(|offset| {
        (offset.to_string().into(), Some(sizes[offset]).filter(|size| copies && *size < bytes_max))
    });
    check_eq("sizes of the dead letters by offset", letters, expected.collect())
}

/// Checks that accepted records are delivered again after an offset reset or the loss of the state.
pub(super) fn check_redelivery(run: &mut Run<'_>) -> CheckResult {
    let (at, _) = set_up(run)?;
    let mut epoch = consume(run, &at, &[ACCEPT], false)?;
    let start = run.below(3);
    if start == 0 {
        run.call("DeleteShareGroupState", 0, &share::state_request(GROUP, &at, Value::Null))?;
        transitions::crash(run)?;
        epoch = 0;
    } else {
        heartbeat(run, -1)?;
        let partitions = json!([{"partition_index": 99}, {"start_offset": start}]);
        let topic = json!({"topic_name": at.topic, "partitions": partitions});
        run.send("AlterShareGroupOffsets", 0, &json!({"group_id": GROUP, "topics": topic}))?;
    }
    heartbeat(run, 0)?;
    check_eq("first offset that is delivered again", fetch(run, &at, epoch)?.first(), Some(&start))
}
