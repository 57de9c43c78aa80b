//! Metadata changes through two brokers, each of which has not yet read those of the other.

use serde_json::json;

use super::json::{field, text};
use super::table::Table;
use super::topics::create_with;
use super::{
    CheckResult, Run, SingleBroker, TOPICS, check_code, check_eq, configs, transactions,
    transitions,
};
use crate::faults::choices::one_of;

const LIST: &str = "leader.replication.throttled.replicas";
const TOPIC_ALREADY_EXISTS: i64 = 36;
const INVALID_PARTITIONS: i64 = 37;

/// Checks that no change is lost or applied twice.
pub(super) fn check(run: &mut Run<'_>) -> CheckResult {
    // Only one broker runs at a time, so the lease must outlast the check.
    run.config.verdict_lease_ms = 600_000;
    run.broker = transitions::first_start(&run.config, true)?;
    let topic = create_with(run, "shared", &[])?.topic;
    let mut other = transitions::start_second_broker(run)?;
    let mut partitions = 1;
    let mut assigned = Vec::new();
    let mut list = Vec::new();
    let mut created = Vec::new();
    for step in 0..12 {
        switch(run, &mut other);
        one_of! { |sum| run.below(sum);
            weight 1 => {
                let count = partitions + run.pick(&[1, 0, 2]);
                let mut request =
                    json!({"topics": {"name": topic, "count": count}, "timeout_ms": 5_000});
                if count > partitions && run.one_in(2) {
                    // A broker rejects assignments that do not fit the metadata that it has read.
                    run.broker.pass_ms(60_000)?;
                    let added = (partitions..count).map(|index| json!([index, [1 + run.below(2)]]));
                    let added: Vec<_> = added.collect();
                    request["topics"]["assignments"] =
                        added.iter().map(|row| json!({"broker_ids": row[1]})).collect();
                    assigned.extend(added);
                }
                let code = if count > partitions { 0 } else { INVALID_PARTITIONS };
                check_code("CreatePartitions", &run.send("CreatePartitions", 0, &request)?, code)?;
                partitions = count;
            },
            weight 1 => {
                list.push(format!("{step}:1"));
                let request = json!({"resources": {"resource_type": configs::TOPIC, "resource_name": topic,
                    "configs": {"name": LIST, "config_operation": configs::APPEND, "value": list.last()}}});
                run.call("IncrementalAlterConfigs", 0, &request)?;
            },
            weight 1 => {
                let name = run.pick(&TOPICS);
                let request = json!({"timeout_ms": 5_000,
                    "topics": {"name": name, "num_partitions": 1, "replication_factor": 1}});
                let code = if created.contains(&name) { TOPIC_ALREADY_EXISTS } else { 0 };
                check_code("CreateTopics", &run.send("CreateTopics", 0, &request)?, code)?;
                created.push(name);
            },
            weight 1 => {
                let request = json!({"producer_id": -1, "producer_epoch": -1});
                let response = run.call("InitProducerId", 0, &request)?;
                transactions::new_producer(run, &response)?;
            },
        }
    }
    // No ping arrives here, so the second broker names the first only after it has read one of its changes.
    switch(run, &mut other);
    create_with(run, "last", &[])?;
    for _ in 0..2 {
        switch(run, &mut other);
        run.broker.pass_ms(60_000)?;
        let metadata = run.call("Metadata", 1, &json!({"topics": {"name": topic}}))?;
        check_eq("partitions", Table::of(&metadata, "partition_index").0.len(), partitions)?;
        let replicas = Table::of(&metadata, "partition_index replica_nodes");
        for row in &assigned {
            check_eq("replicas of an added partition", replicas.get(&row[0]), Some(row))?;
        }
        let resource = json!({"resource_type": configs::TOPIC, "resource_name": topic, "configuration_keys": LIST});
        let described = run.call("DescribeConfigs", 0, &json!({"resources": resource}))?;
        check_eq("appended values", text(field(&described, "value")), &list.join(","))?;
    }
    Ok(())
}

/// Lets the other broker run, with the same bucket.
fn switch(run: &mut Run<'_>, other: &mut SingleBroker) {
    std::mem::swap(&mut run.broker, other);
    std::mem::swap(&mut run.broker.bucket, &mut other.bucket);
}
