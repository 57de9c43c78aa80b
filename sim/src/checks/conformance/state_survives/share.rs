//! The offsets and acknowledgements of the share group, and the share coordinator's own APIs.

use serde_json::{Value, json};

use super::groups::SHARE;
use super::json::{error_code, field, int};
use super::table::Table;
use super::topics::Partition;
use super::{CheckResult, LATEST, Run, check_eq, check_that, groups};

/// The group whose state is written without a partition leader.
pub(super) const DIRECT: &str = "direct";
const RELEASE: i64 = 2;
const DELIVERY_COUNT_LIMIT: i64 = 5;

pub(super) fn state_request(group: &str, at: &Partition, mut fields: Value) -> Value {
    fields["partition"] = at.index.into();
    json!({"group_id": group, "topics": {"topic_id": at.id, "partitions": fields}})
}

/// Acquires records, and acknowledges all of them, because acquisitions are not durable. A row of
/// the deliveries has the topic id, partition, offset and next delivery count, if there is one.
pub(super) fn consume(run: &mut Run<'_>) -> CheckResult {
    if run.model.member_of(SHARE).is_none() {
        alter_offsets(run)?;
        return groups::join(run, SHARE, "first".into());
    }
    let at = run.partition();
    let request = json!({"group_id": SHARE, "member_id": "first", "max_bytes": 1 << 20,
        "max_wait_ms": 20, "min_bytes": 1, "max_records": 1 + run.below(9), "batch_size": 5,
        "share_acquire_mode": run.below(2),
        "topics": {"topic_id": at.id, "partitions": {"partition_index": at.index}}});
    let response = run.send("ShareFetch", 0, &request)?;
    let mut batches = Vec::new();
    for range in Table::of(&response, "first_offset last_offset delivery_count").0 {
        let count = int(&range[2]);
        let mut types = Vec::new();
        for offset in int(&range[0])..=int(&range[1]) {
            let known = run.model.deliveries.get(&json!([at.id, at.index, offset]));
            check_eq("delivery count", Some(count), known.map_or(Some(1), |row| row[3].as_i64()))?;
            let kind = run.pick(&[1, RELEASE, RELEASE, 3]);
            let next = (kind == RELEASE && count < DELIVERY_COUNT_LIMIT).then_some(count + 1);
            run.model.deliveries.put(3, json!([at.id, at.index, offset, next]));
            types.push(kind);
        }
        batches.push(json!({"first_offset": range[0], "last_offset": range[1],
            "acknowledge_types": types}));
    }
    let mut request = json!({"group_id": SHARE, "member_id": "first", "share_session_epoch": -1});
    if batches.is_empty() {
        let start = run.log(&at).start;
        let released = run.model.deliveries.filter(&|row| {
            row[0] == at.id && row[1] == at.index && int(&row[2]) >= start && !row[3].is_null()
        });
        check_that("released records are delivered again", released.0.is_empty())?;
    } else {
        request["topics"] = json!({"topic_id": at.id,
            "partitions": {"partition_index": at.index, "acknowledgement_batches": batches}});
    }
    run.call("ShareAcknowledge", 0, &request).map(drop)
}

pub(super) fn alter_offsets(run: &mut Run<'_>) -> CheckResult {
    let at = run.partition();
    let mut request = json!({"group_id": SHARE, "topics": {"topic_name": at.topic}});
    let mut offset = -1;
    let is_empty = run.model.member_of(SHARE).is_none();
    if run.one_in(3) {
        if error_code(&run.send("DeleteShareGroupOffsets", 0, &request)?) != 0 {
            return Ok(());
        }
        check_that("members prevent DeleteShareGroupOffsets", is_empty)?;
        run.model.deliveries.remove(&at.id);
    } else {
        let log = run.log(&at).clone();
        offset = log.end.min(log.start + run.below(3));
        request["topics"]["partitions"] =
            json!({"partition_index": at.index, "start_offset": offset});
        let response = run.send("AlterShareGroupOffsets", 0, &request)?;
        check_eq("success of AlterShareGroupOffsets", error_code(&response) == 0, is_empty)?;
        if !is_empty {
            return Ok(());
        }
        run.model.deliveries.remove(&json!([at.id, at.index]));
    }
    let request = json!({"groups": {"group_id": SHARE,
        "topics": {"topic_name": at.topic, "partitions": at.index}}});
    let response = run.call("DescribeShareGroupOffsets", 0, &request)?;
    check_eq("share start offset", int(field(&response, "start_offset")), offset)
}

pub(super) fn write_state(run: &mut Run<'_>) -> CheckResult {
    let at = run.partition();
    let request = |fields| state_request(DIRECT, &at, fields);
    if run.one_in(4) {
        return run.call("DeleteShareGroupState", 0, &request(Value::Null)).map(drop);
    }
    let epoch = run.broker.now.at.as_ms();
    let mut start = run.below(9);
    run.call(
        "InitializeShareGroupState",
        0,
        &request(json!({"state_epoch": epoch, "start_offset": start})),
    )?;
    let mut expected = Vec::new();
    for first in (1..=run.below(5)).map(|nth| nth * 100) {
        start += run.below(3);
        expected.push(json!({"first_offset": first, "last_offset": first + run.below(9),
            "delivery_state": run.pick(&[0, 2, 4]), "delivery_count": 1 + run.below(4)}));
        let mut fields = json!({"state_epoch": epoch, "leader_epoch": 5, "start_offset": start,
            "delivery_complete_count": run.below(9), "state_batches": expected.last()});
        run.call("WriteShareGroupState", 0, &request(fields.clone()))?;
        // The release of this or an earlier delivery arrives late.
        let batch = &mut fields["state_batches"];
        if batch["delivery_state"] != 0 && run.one_in(2) {
            batch["delivery_state"] = 0.into();
            batch["delivery_count"] = (1 + run.below(int(&batch["delivery_count"]))).into();
            run.call("WriteShareGroupState", 0, &request(fields))?;
        }
    }
    let state = run.call("ReadShareGroupState", LATEST, &request(json!({"leader_epoch": 5})))?;
    let expected = Table(vec![json!([epoch, start, expected])]);
    Table::of(&state, "state_epoch start_offset state_batches").check("share state", &expected)
}
