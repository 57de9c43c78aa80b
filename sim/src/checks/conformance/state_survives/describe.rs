//! Collects everything that a broker describes. Every exception to the comparison is in this file.

use serde_json::{Value, json};
use verdict_core::batch::{self, CheckedBatch};

use super::json::{field, int, items, remove, to_bytes};
use super::topics::{Partition, list_offsets};
use super::{
    CheckResult, LATEST, Run, access, check_code, check_that, configs, failure, groups, share,
    transactions,
};

/// Returns the responses that depend only on the metadata log, by API.
pub(super) fn metadata(run: &mut Run<'_>) -> CheckResult<Value> {
    let mut state = Value::Null;
    let software = json!({"client_software_name": "sim", "client_software_version": "1",
        "node_id": -1});
    for (api, request) in [
        ("Metadata", Value::Null),
        ("ApiVersions", software),
        ("DescribeCluster", json!({"endpoint_type": 1})),
        ("DescribeConfigs", configs::describe_request(run)),
        ("ListConfigResources", Value::Null),
        ("DescribeAcls", access::all_acls()),
        ("DescribeClientQuotas", Value::Null),
        ("DescribeUserScramCredentials", Value::Null),
        ("DescribeDelegationToken", Value::Null),
        ("ListPartitionReassignments", Value::Null),
    ] {
        state[api] = run.call(api, LATEST, &request)?;
    }
    // No API returns the keys.
    let credentials = run.broker.node.view().access().scram_users();
    state["SCRAM keys"] = credentials
        .map(|(.., credential)| {
            format!("{:?}", (&credential.salt, &credential.stored_key, &credential.server_key))
        })
        .collect();
    let config = run.broker.node.view().config();
    state["effective config"] =
        format!("{:?}", (config.log_retention_ms, config.message_max_bytes)).into();
    // Every start begins a leader epoch.
    remove(&mut state["Metadata"], "leader_epoch");
    // This is an offset in the metadata log, which snapshots and conversions rewrite.
    remove(&mut state["ApiVersions"], "finalized_features_epoch");
    Ok(state)
}

/// Returns all responses, by API. `timestamp` is looked up in every partition.
pub(super) fn everything(run: &mut Run<'_>, timestamp: i64) -> CheckResult<Value> {
    let mut state = all_but_partitions(run)?;
    for at in run.partitions() {
        state[format!("{}-{}", at.topic, at.index)] = partition(run, &at, timestamp)?;
    }
    Ok(state)
}

/// Returns the responses about the metadata and from the coordinators, by API.
pub(super) fn all_but_partitions(run: &mut Run<'_>) -> CheckResult<Value> {
    let mut state = metadata(run)?;
    let requests = [
        ("DescribeTransactions", json!({"transactional_ids": transactions::IDS})),
        ("ListTransactions", json!({"duration_filter": -1})),
        ("OffsetFetch", groups::offset_fetch(true)),
        ("ListGroups", Value::Null),
        ("DescribeShareGroupOffsets", json!({"groups": {"group_id": groups::SHARE}})),
    ];
    let descriptions = groups::describe_requests().map(|(_, api, request)| (api, request));
    for (api, request) in requests.into_iter().chain(descriptions) {
        state[api] = run.send(api, LATEST, &request)?;
    }
    // As in Kafka, a group that never had a member is stored only as its offsets.
    if run.model.offsets.get(&groups::SIMPLE.into()).is_none()
        && let Value::Array(listed) = &mut state["ListGroups"]["groups"]
    {
        listed.retain(|group| group["group_id"] != groups::SIMPLE);
    }
    // As in Kafka, this count is derived again by the first heartbeat that changes the group.
    let changelogs =
        "/StreamsGroupDescribe/groups/0/topology/subtopologies/1/state_changelog_topics";
    if let Some(changelogs) = state.pointer_mut(changelogs) {
        remove(changelogs, "partitions");
    }
    Ok(state)
}

fn partition(run: &mut Run<'_>, at: &Partition, timestamp: i64) -> CheckResult<Value> {
    let request = json!({"topics": {"name": at.topic, "partition_indexes": at.index}});
    let mut state = json!({"DescribeProducers": run.call("DescribeProducers", 0, &request)?});
    for timestamp in [-3, timestamp] {
        state[format!("ListOffsets {timestamp}")] =
            run.call("ListOffsets", LATEST, &list_offsets(at, timestamp, false))?;
    }
    for group in [groups::SHARE, share::DIRECT] {
        let request = share::state_request(group, at, json!({"leader_epoch": -1}));
        for api in ["ReadShareGroupState", "ReadShareGroupStateSummary"] {
            state[group][api] = run.send(api, LATEST, &request)?;
        }
    }
    let start = log_start(run, at)?;
    state["log start"] = start.into();
    let batches = read(run, at, false)?;
    // The header has the checksum of the records.
    state["batches"] = batches.iter().map(|batch| format!("{:?}", batch.header())).collect();
    // The lists of aborted transactions may differ below the log start offset, but not in effect.
    state["committed batches"] =
        read(run, at, true)?.iter().map(|batch| batch.header().base_offset).collect();
    if let Some(batch) = batches.first() {
        let epoch = batch.header().partition_leader_epoch;
        state["OffsetForLeaderEpoch"] = epoch_end(run, at, epoch)?;
        let end = int(field(&epoch_end(run, at, epoch - 1)?, "end_offset"));
        let first = batch.header().base_offset.max(start);
        check_that("an earlier leader epoch ends before the first record", end <= first)?;
    }
    Ok(state)
}

pub(super) fn log_start(run: &mut Run<'_>, at: &Partition) -> CheckResult<i64> {
    Ok(int(field(&run.call("ListOffsets", 0, &list_offsets(at, -2, false))?, "offset")))
}

fn epoch_end(run: &mut Run<'_>, at: &Partition, epoch: i32) -> CheckResult<Value> {
    let request = json!({"replica_id": -1, "topics": {"topic": at.topic, "partitions": {
        "partition": at.index, "current_leader_epoch": -1, "leader_epoch": epoch}}});
    run.call("OffsetForLeaderEpoch", 0, &request)
}

/// Returns the batches that a consumer does not skip, however many fetches they take.
pub(super) fn read(
    run: &mut Run<'_>,
    at: &Partition,
    is_committed: bool,
) -> CheckResult<Vec<CheckedBatch>> {
    let mut next = log_start(run, at)?;
    let mut batches = Vec::new();
    loop {
        let request = json!({"replica_id": -1, "max_bytes": 1 << 20, "session_epoch": -1,
            "isolation_level": is_committed, "topics": {"topic": at.topic, "topic_id": at.id,
                "partitions": {"partition": at.index, "fetch_offset": next, "log_start_offset": -1,
                    "current_leader_epoch": -1, "last_fetched_epoch": -1,
                    "partition_max_bytes": 1 << 20}}});
        let response = run.send("Fetch", 0, &request)?;
        check_code("Fetch", &response, 0)?;
        let mut aborted = items(field(&response, "aborted_transactions")).to_vec();
        let from = next;
        for batch in batch::batches(to_bytes(field(&response, "records"))) {
            let batch = batch.map_err(failure)?;
            next = batch.header().last_offset() + 1;
            let covers = |txn: &Value| {
                txn["producer_id"] == batch.header().producer_id && int(&txn["first_offset"]) < next
            };
            if batch.header().is_control() {
                aborted.retain(|txn| !covers(txn));
            }
            if !aborted.iter().any(covers) {
                batches.push(batch);
            }
        }
        let end = if is_committed { "last_stable_offset" } else { "high_watermark" };
        if next >= int(field(&response, end)) {
            return Ok(batches);
        }
        check_that("a Fetch makes progress", next > from)?;
    }
}
