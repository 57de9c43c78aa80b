//! A conversation with a request of every API. A new API does not compile until it has one.
//!
//! In a body, `["*", ELEMENT]` repeats the element for each item, with its number in place of `#`. A
//! string `$NAME` is the value of that field in the latest response that had it.

use serde_json::{Map, Value, json};
use verdict_core::batch::BatchBuilder;
use verdict_core::wire::APIS;

use crate::Step;
use crate::broker::Dimension;
use crate::broker::Dimension::{
    Acls, Groups, Members, Partitions, Producers, Topics, TransactionalIds,
};
use crate::client::{APPLICATION, Client, records};
use crate::json::{error_code, field, int};

#[derive(Clone, Copy)]
struct Call {
    /// The API, which a space and a description may follow.
    name: &'static str,
    version: i16,
    body: &'static str,
    code: i64,
    /// The dimensions in which the response grows, or the state that the request is about.
    grows_with: &'static [Dimension],
}

const fn call(name: &'static str, version: i16, body: &'static str) -> Call {
    Call { name, version, body, code: 0, grows_with: &[] }
}

impl Call {
    const fn fails(self, code: i64) -> Self {
        Self { code, ..self }
    }

    const fn grows(self, grows_with: &'static [Dimension]) -> Self {
        Self { grows_with, ..self }
    }
}

#[rustfmt::skip]
const CALLS: &[Call] = &[
    call("ApiVersions", 3, r#"{"client_software_name": "test", "client_software_version": "1"}"#),
    call("SaslHandshake", 1, r#"{"mechanism": "PLAIN"}"#).fails(34),
    call("SaslAuthenticate", 2, "{}").fails(34),
    call("DescribeCluster", 0, "{}"),
    call("DescribeQuorum", 0, r#"{"topics": {"topic_name": "__cluster_metadata", "partitions": {}}}"#),
    call("UnregisterBroker", 0, r#"{"broker_id": 77}"#).fails(102),
    call("UnregisterController", 0, r#"{"controller_id": 77}"#).fails(136),
    call("AddRaftVoter", 0, r#"{"voter_id": 77, "timeout_ms": 1000}"#).fails(42),
    call("RemoveRaftVoter", 0, r#"{"voter_id": 77}"#).fails(42),
    call("UpdateFeatures", 2, r#"{"timeout_ms": 1000, "feature_updates": {"feature": "transaction.version", "max_version_level": 2, "upgrade_type": 1}}"#),

    call("CreateTopics", 7, r#"{"timeout_ms": 1000, "topics": ["*", {"name": "t#", "num_partitions": 1, "replication_factor": 1}]}"#),
    call("CreatePartitions", 3, r#"{"timeout_ms": 1000, "topics": ["*", {"name": "t#", "count": 2}]}"#),
    call("Metadata of all topics", 12, "{}").grows(&[Topics, Partitions]),
    call("Metadata", 12, r#"{"topics": ["*", {"name": "t#"}]}"#),
    call("DescribeTopicPartitions", 0, r#"{"response_partition_limit": 2000, "topics": ["*", {"name": "t#"}]}"#),
    call("IncrementalAlterConfigs", 1, r#"{"resources": ["*", {"resource_type": 2, "resource_name": "t#", "configs": {"name": "retention.ms", "value": "99000000"}}]}"#),
    call("IncrementalAlterConfigs of the broker", 1, r#"{"resources": {"resource_type": 4, "resource_name": "", "configs": {"name": "message.max.bytes", "value": "2000000"}}}"#).grows(&[Topics, Partitions]),
    call("AlterConfigs", 2, r#"{"resources": ["*", {"resource_type": 2, "resource_name": "t#", "configs": {"name": "retention.ms", "value": "98000000"}}]}"#),
    call("DescribeConfigs", 4, r#"{"resources": ["*", {"resource_type": 2, "resource_name": "t#", "configuration_keys": "retention.ms"}]}"#),
    call("ListConfigResources", 1, r#"{"resource_types": 2}"#).grows(&[Topics, Partitions]),
    call("DescribeLogDirs", 4, r#"{"topics": ["*", {"topic": "t#", "partitions": 0}]}"#),
    call("AlterReplicaLogDirs", 2, r#"{"dirs": {"path": "/other", "topics": ["*", {"name": "t#", "partitions": 0}]}}"#).fails(57),
    call("ElectLeaders", 2, r#"{"timeout_ms": 1000, "topic_partitions": ["*", {"topic": "t#", "partitions": 0}]}"#).fails(84),
    call("AlterPartitionReassignments", 0, r#"{"timeout_ms": 1000, "topics": ["*", {"name": "t#", "partitions": {"replicas": 1}}]}"#),
    call("ListPartitionReassignments", 0, r#"{"timeout_ms": 1000, "topics": ["*", {"name": "t#", "partition_indexes": 0}]}"#),

    call("FindCoordinator", 6, r#"{"coordinator_keys": ["*", "g#"]}"#),
    call("InitProducerId", 5, r#"{"transactional_id": "x", "transaction_timeout_ms": 60000, "producer_id": -1, "producer_epoch": -1}"#),
    call("AddPartitionsToTxn", 3, r#"{"v3_and_below_transactional_id": "x", "v3_and_below_producer_id": "$producer_id", "v3_and_below_topics": ["*", {"name": "t#", "partitions": 0}]}"#),
    call("Produce", 11, r#"{"transactional_id": "x", "acks": -1, "topic_data": ["*", {"name": "t#", "partition_data": {"records": "$batch"}}]}"#),
    call("Produce beside other producers", 12, r#"{"transactional_id": "x", "acks": -1, "topic_data": {"name": "shared", "partition_data": {"records": "$batch"}}}"#),
    call("AddOffsetsToTxn", 3, r#"{"transactional_id": "x", "producer_id": "$producer_id", "group_id": "g"}"#),
    call("TxnOffsetCommit", 3, r#"{"transactional_id": "x", "producer_id": "$producer_id", "group_id": "g", "generation_id_or_member_epoch": -1, "topics": ["*", {"name": "t#", "partitions": {}}]}"#),
    call("DescribeTransactions", 0, r#"{"transactional_ids": "x"}"#),
    call("DescribeProducers", 0, r#"{"topics": ["*", {"name": "t#", "partition_indexes": 0}]}"#),
    call("EndTxn", 3, r#"{"transactional_id": "x", "producer_id": "$producer_id", "committed": 1}"#),
    call("WriteTxnMarkers", 1, r#"{"markers": {"producer_id": 7, "topics": ["*", {"name": "t#", "partition_indexes": 1}]}}"#),
    call("ListTransactions", 1, r#"{"duration_filter": -1}"#).grows(&[TransactionalIds]),
    call("Fetch", 12, r#"{"replica_id": -1, "max_bytes": 1000000, "isolation_level": 1, "topics": ["*", {"topic": "t#", "partitions": {"current_leader_epoch": -1, "last_fetched_epoch": -1, "partition_max_bytes": 1000}}]}"#),
    call("ListOffsets", 7, r#"{"replica_id": -1, "topics": ["*", {"name": "t#", "partitions": {"current_leader_epoch": -1}}]}"#),
    call("OffsetForLeaderEpoch", 4, r#"{"replica_id": -1, "topics": ["*", {"topic": "t#", "partitions": {"current_leader_epoch": -1}}]}"#),
    call("DescribeProducers of a shared partition", 0, r#"{"topics": {"name": "shared", "partition_indexes": 0}}"#).grows(&[Producers]),

    call("OffsetCommit", 8, r#"{"group_id": "g", "generation_id_or_member_epoch": -1, "topics": ["*", {"name": "t#", "partitions": {}}]}"#),
    call("OffsetFetch", 8, r#"{"require_stable": 1, "groups": {"group_id": "g", "topics": ["*", {"name": "t#", "partition_indexes": 0}]}}"#),
    call("OffsetDelete", 0, r#"{"group_id": "g", "topics": ["*", {"name": "t#", "partitions": {}}]}"#),
    call("JoinGroup", 3, r#"{"group_id": "classic", "session_timeout_ms": 60000, "rebalance_timeout_ms": 60000, "protocol_type": "other", "protocols": ["*", {"name": "p#"}]}"#),
    call("SyncGroup", 3, r#"{"group_id": "classic", "generation_id": 1, "member_id": "$member_id", "assignments": {"member_id": "$member_id"}}"#),
    call("Heartbeat", 3, r#"{"group_id": "classic", "generation_id": 1, "member_id": "$member_id"}"#),
    call("LeaveGroup", 3, r#"{"group_id": "classic", "members": {"member_id": "$member_id"}}"#),
    call("DescribeGroups", 5, r#"{"groups": ["*", "leftover#"]}"#),
    call("ListGroups", 5, "{}").grows(&[Groups, Members]),
    call("DeleteGroups", 2, r#"{"groups_names": ["*", "leftover#"]}"#),
    call("ConsumerGroupHeartbeat", 1, r#"{"group_id": "consumer", "member_id": "m", "rebalance_timeout_ms": 60000, "subscribed_topic_names": ["*", "t#"], "topic_partitions": []}"#),
    call("ConsumerGroupHeartbeat that leaves", 1, r#"{"group_id": "consumer", "member_id": "m", "member_epoch": -1, "rebalance_timeout_ms": -1}"#),
    call("ConsumerGroupHeartbeat that joins a large group", 1, r#"{"group_id": "crowd", "member_id": "m", "rebalance_timeout_ms": 9000000, "subscribed_topic_regex": "Topics-.*", "topic_partitions": []}"#).grows(&[Topics, Partitions, Members]),
    call("ConsumerGroupHeartbeat after a join", 1, r#"{"group_id": "crowd", "member_id": "m", "member_epoch": "$member_epoch", "rebalance_timeout_ms": -1}"#).grows(&[Topics, Members]),
    call("ConsumerGroupHeartbeat without a change", 1, r#"{"group_id": "crowd", "member_id": "m", "member_epoch": "$member_epoch", "rebalance_timeout_ms": -1}"#).grows(&[Topics]),
    call("ConsumerGroupDescribe", 1, r#"{"group_ids": "crowd"}"#).grows(&[Topics, Members]),
    call("StreamsGroupHeartbeat", 0, r#"{"group_id": "streams", "member_id": "m", "process_id": "p", "rebalance_timeout_ms": 60000, "active_tasks": [], "standby_tasks": [], "warmup_tasks": [], "topology": {"subtopologies": ["*", {"subtopology_id": "s#", "source_topics": "t#"}]}}"#),
    call("StreamsGroupDescribe", 0, r#"{"group_ids": "streams"}"#),
    call("StreamsGroupTopologyDescriptionUpdate", 0, r#"{"group_id": "streams", "member_id": "m"}"#).fails(35),

    call("AlterShareGroupOffsets", 0, r#"{"group_id": "share", "topics": ["*", {"topic_name": "t#", "partitions": {}}]}"#),
    call("DescribeShareGroupOffsets", 1, r#"{"groups": {"group_id": "share", "topics": ["*", {"topic_name": "t#", "partitions": 0}]}}"#),
    call("ShareGroupHeartbeat", 1, r#"{"group_id": "share", "member_id": "AAAAAAAAAAAAAAAAAAAAAg", "subscribed_topic_names": ["*", "t#"]}"#),
    call("ShareGroupDescribe", 1, r#"{"group_ids": "share"}"#),
    call("ShareFetch", 1, r#"{"group_id": "share", "member_id": "AAAAAAAAAAAAAAAAAAAAAg", "max_wait_ms": 100, "max_bytes": 1000000, "max_records": 9999, "batch_size": 10, "topics": ["*", {"topic_id": "$id#", "partitions": {}}]}"#),
    call("ShareFetch of loaded partitions", 1, r#"{"group_id": "share", "member_id": "AAAAAAAAAAAAAAAAAAAAAg", "share_session_epoch": 1, "max_bytes": 1000000, "max_records": 9999, "batch_size": 10}"#),
    call("ShareAcknowledge", 1, r#"{"group_id": "share", "member_id": "AAAAAAAAAAAAAAAAAAAAAg", "share_session_epoch": 2, "topics": ["*", {"topic_id": "$id#", "partitions": {"acknowledgement_batches": {"acknowledge_types": 1}}}]}"#),
    call("ShareGroupHeartbeat that leaves", 1, r#"{"group_id": "share", "member_id": "AAAAAAAAAAAAAAAAAAAAAg", "member_epoch": -1}"#),
    call("DeleteShareGroupOffsets", 0, r#"{"group_id": "share", "topics": ["*", {"topic_name": "t#"}]}"#),
    call("InitializeShareGroupState", 0, r#"{"group_id": "state", "topics": ["*", {"topic_id": "$id#", "partitions": {}}]}"#),
    call("ReadShareGroupState", 0, r#"{"group_id": "state", "topics": ["*", {"topic_id": "$id#", "partitions": {}}]}"#),
    call("WriteShareGroupState", 0, r#"{"group_id": "state", "topics": ["*", {"topic_id": "$id#", "partitions": {"start_offset": 1}}]}"#),
    call("ReadShareGroupStateSummary", 0, r#"{"group_id": "state", "topics": ["*", {"topic_id": "$id#", "partitions": {}}]}"#),
    call("DeleteShareGroupState", 0, r#"{"group_id": "state", "topics": ["*", {"topic_id": "$id#", "partitions": {}}]}"#),

    call("CreateAcls", 3, r#"{"creations": ["*", {"resource_type": 2, "resource_name": "t#", "resource_pattern_type": 3, "principal": "User:u", "host": "*", "operation": 3, "permission_type": 3}]}"#),
    call("DescribeAcls", 3, r#"{"resource_type_filter": 1, "pattern_type_filter": 1, "operation": 1, "permission_type": 1}"#).grows(&[Acls]),
    call("DeleteAcls", 3, r#"{"filters": ["*", {"resource_type_filter": 2, "resource_name_filter": "t#", "pattern_type_filter": 3, "operation": 1, "permission_type": 1}]}"#),
    call("AlterClientQuotas", 1, r#"{"entries": ["*", {"entity": {"entity_type": "user", "entity_name": "u#"}, "ops": {"key": "producer_byte_rate", "value": 4652007308841189376}}]}"#),
    call("DescribeClientQuotas", 1, "{}"),
    call("AlterUserScramCredentials", 0, r#"{"upsertions": ["*", {"name": "u#", "mechanism": 1, "iterations": 4096, "salt": "salt", "salted_password": "0123456789abcdef0123456789abcdef"}]}"#),
    call("DescribeUserScramCredentials", 0, r#"{"users": ["*", {"name": "u#"}]}"#),
    call("CreateDelegationToken", 3, r#"{"max_lifetime_ms": -1, "renewers": ["*", {"principal_type": "User", "principal_name": "u#"}]}"#),
    call("DescribeDelegationToken", 3, "{}"),
    call("RenewDelegationToken", 2, r#"{"hmac": "$hmac", "renew_period_ms": -1}"#),
    call("ExpireDelegationToken", 2, r#"{"hmac": "$hmac", "expiry_time_period_ms": 1000}"#),

    call("DeleteRecords", 2, r#"{"timeout_ms": 1000, "topics": ["*", {"name": "t#", "partitions": {"offset": 1}}]}"#),
    call("DeleteTopics", 5, r#"{"timeout_ms": 1000, "topic_names": ["*", "t#"]}"#),
];

const fn has_call(api: &str) -> bool {
    let mut at = 0;
    while at < CALLS.len() && !CALLS[at].name.eq_ignore_ascii_case(api) {
        at += 1;
    }
    at < CALLS.len()
}

const _: () = {
    let mut at = 0;
    while at < APIS.len() {
        assert!(has_call(APIS[at].name), "an API has no entry in CALLS");
        at += 1;
    }
};

fn expand(template: &Value, items: usize, number: usize, known: &Map<String, Value>) -> Value {
    match template {
        Value::Array(elements) if elements.first() == Some(&json!("*")) => {
            (0..items).map(|number| expand(&elements[1], items, number, known)).collect()
        }
        Value::Object(fields) => {
            let field =
                |(name, value): (&String, _)| (name.clone(), expand(value, items, number, known));
            fields.iter().map(field).collect::<Map<_, _>>().into()
        }
        Value::String(text) => {
            let text = text.replace('#', &number.to_string());
            text.strip_prefix('$').map_or_else(|| text.as_str().into(), |name| known[name].clone())
        }
        other => other.clone(),
    }
}

/// Remembers the values of a response that later requests need.
fn remember(api: &str, response: &Value, wall_ms: i64, known: &mut Map<String, Value>) {
    for name in ["producer_id", "member_id", "member_epoch", "hmac"] {
        if !field(response, name).is_null() {
            known.insert(name.to_owned(), field(response, name).clone());
        }
    }
    if api == "InitProducerId" {
        let batch = BatchBuilder::new(wall_ms).producer(int(&known["producer_id"]), 0, 0);
        known.insert("batch".to_owned(), records(batch.transactional()));
    } else if api == "CreateTopics" {
        for topic in response["topics"].as_array().into_iter().flatten() {
            let name = topic["name"].as_str().unwrap_or_default().replace('t', "id");
            known.insert(name, topic["topic_id"].clone());
        }
    }
}

pub(crate) fn run(broker: &mut impl Client, items: usize) -> Vec<Step> {
    (0..items).for_each(|number| broker.commit(&format!("leftover{number}"), "shared", 4));
    let mut known = Map::new();
    let run = |call: &Call| {
        let api = call.name.split(' ').next().unwrap_or_default();
        let template = serde_json::from_str(call.body).expect("the body is JSON");
        let body = expand(&template, items, 0, &known);
        let mut response = Value::Null;
        let inputs =
            broker.measure(|broker| response = broker.call(APPLICATION, api, call.version, &body));
        assert_eq!(
            error_code(&response),
            call.code,
            "{}: {:.500}",
            call.name,
            response.to_string()
        );
        remember(api, &response, broker.wall_ms(), &mut known);
        Step { name: call.name, grows_with: call.grows_with, inputs, removes_state: false }
    };
    CALLS.iter().map(run).collect()
}
