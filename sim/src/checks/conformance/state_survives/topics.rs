//! Topics and their records.

use serde_json::{Value, json};
use verdict_collections::ChunkMap;
use verdict_core::batch::{BatchBuilder, CheckedBatch};

use super::json::{field, from_bytes, int, items, text};
use super::table::Table;
use super::transactions::Producer;
use super::{CheckResult, Run, TOPICS, check_code, check_eq, configs, transactions};

pub(super) struct Topic {
    pub(super) id: Value,
    pub(super) logs: Vec<Log>,
}

#[derive(Clone, Default)]
pub(super) struct Log {
    pub(super) start: i64,
    pub(super) end: i64,
    /// The first offset of each producer's open transaction.
    pub(super) open: ChunkMap<i64, i64>,
    next_sequences: ChunkMap<Producer, i32>,
    /// The requests of idempotent producers, and their base offsets.
    requests: Vec<(Value, i64)>,
}

impl Log {
    pub(super) fn last_stable_offset(&self) -> i64 {
        self.open.values().copied().min().unwrap_or(self.end)
    }
}

#[derive(Clone, PartialEq)]
pub(super) struct Partition {
    pub(super) topic: &'static str,
    pub(super) id: Value,
    pub(super) index: usize,
}

impl Run<'_> {
    pub(super) fn partitions(&self) -> Vec<Partition> {
        let partitions = self.model.topics.iter().flat_map(|(topic, model)| {
            (0..model.logs.len()).map(|index| Partition { topic, id: model.id.clone(), index })
        });
        partitions.collect()
    }

    pub(super) fn partition(&self) -> Partition {
        self.pick(&self.partitions())
    }

    pub(super) fn log(&mut self, at: &Partition) -> &mut Log {
        &mut self.model.topics.get_mut(at.topic).expect("the topic exists").logs[at.index]
    }
}

/// Creates, extends or deletes a topic. At least one topic exists afterwards.
pub(super) fn change_topic(run: &mut Run<'_>) -> CheckResult {
    let name = run.pick(&TOPICS);
    let validate_only = run.one_in(6);
    match run.model.topics.get(name) {
        None => create(run, name, validate_only)?,
        Some(topic) if topic.logs.len() < 3 && run.one_in(2) => {
            let count = topic.logs.len() + 1;
            let request = json!({"topics": {"name": name, "count": count}, "timeout_ms": 5_000,
                "validate_only": validate_only});
            run.call("CreatePartitions", 0, &request)?;
            if !validate_only && let Some(topic) = run.model.topics.get_mut(name) {
                topic.logs.push(Log::default());
            }
        }
        Some(topic) => {
            let topics = run.pick(&[json!({"name": name}), json!({"topic_id": topic.id})]);
            let request = json!({"topics": topics, "topic_names": name, "timeout_ms": 5_000});
            run.call("DeleteTopics", 0, &request)?;
            run.model.topics.remove(name);
            run.model.deleted_topics.insert(name);
            run.model.configs.remove(&json!([configs::TOPIC, name]));
            run.model.remove_offsets(&|row| row[1] == name);
        }
    }
    if run.model.topics.is_empty() { create(run, name, false) } else { Ok(()) }
}

fn create(run: &mut Run<'_>, name: &'static str, validate_only: bool) -> CheckResult {
    let count = run.pick(&[1, 1, 2]);
    let (config, values) = run.pick(configs::TOPIC_CONFIGS);
    let value = run.pick(&values);
    let request = json!({"timeout_ms": 5_000, "validate_only": validate_only, "topics": {
        "name": name, "num_partitions": count, "replication_factor": 1,
        "configs": {"name": config, "value": value}}});
    run.call("CreateTopics", 0, &request)?;
    if !validate_only {
        let metadata = run.call("Metadata", 10, &json!({"topics": {"name": name}}))?;
        let id = field(&metadata, "topic_id").clone();
        run.model.topics.insert(name, Topic { id, logs: vec![Log::default(); count] });
        run.model.configs.put(3, json!([configs::TOPIC, name, config, value]));
    }
    Ok(())
}

/// Creates a topic with one partition that is not part of the model.
pub(super) fn create_with(
    run: &mut Run<'_>,
    topic: &'static str,
    configs: &[(&str, &str)],
) -> CheckResult<Partition> {
    let request = json!({"timeout_ms": 5_000, "topics": {"name": topic, "num_partitions": 1,
        "replication_factor": 1, "configs": to_configs(configs)}});
    let id = field(&run.call("CreateTopics", super::LATEST, &request)?, "topic_id").clone();
    Ok(Partition { topic, id, index: 0 })
}

fn to_configs(configs: &[(&str, &str)]) -> Value {
    configs.iter().map(|(name, value)| json!({"name": name, "value": value})).collect()
}

pub(super) fn send_batch(
    run: &mut Run<'_>,
    at: &Partition,
    batch: &CheckedBatch,
) -> CheckResult<Value> {
    let request = json!({"acks": -1, "timeout_ms": 5_000, "topic_data": {"name": at.topic,
        "topic_id": at.id, "partition_data": {"records": from_bytes(batch.bytes())}}});
    run.send("Produce", 3, &request)
}

pub(super) fn produce(run: &mut Run<'_>) -> CheckResult {
    if run.model.idempotent.is_none() || run.one_in(6) {
        let request = json!({"producer_id": -1, "producer_epoch": -1});
        let response = run.call("InitProducerId", 0, &request)?;
        run.model.idempotent = Some(transactions::new_producer(run, &response)?);
    }
    let producer = if run.one_in(3) { None } else { run.model.idempotent };
    let at = run.partition();
    // A producer can have five batches in flight.
    let batches = run.pick(&[1, 1, 1, 1, 5]);
    (0..batches).try_for_each(|_| append(run, &at, producer, None, run.version(3, 13)))
}

pub(super) fn append(
    run: &mut Run<'_>,
    at: &Partition,
    producer: Option<Producer>,
    transactional_id: Option<&str>,
    version: i16,
) -> CheckResult {
    let count = 1 + run.below(3);
    let mut batch = BatchBuilder::new(run.broker.now.wall_ms);
    for _ in 0..count {
        batch = batch.at(run.broker.now.wall_ms - run.below(200));
        batch.push(Some(b"key"), Some(&[b'v'; 150]), &[]);
    }
    let offset = run.log(at).end;
    if let Some(producer) = producer {
        let sequence = run.log(at).next_sequences.entry(producer).or_default();
        batch = batch.producer(producer.id, producer.epoch, *sequence);
        *sequence += count as i32;
        if transactional_id.is_some() {
            batch = batch.transactional();
            run.log(at).open.entry(producer.id).or_insert(offset);
        }
    }
    let batch = batch.build();
    let request = json!({"transactional_id": transactional_id, "acks": -1, "timeout_ms": 5_000,
        "topic_data": {"name": at.topic, "topic_id": at.id,
            "partition_data": {"index": at.index, "records": from_bytes(batch.bytes())}}});
    let response = run.send_at("Produce", version, &request)?;
    check_code("Produce", &response, 0)?;
    check_eq("base offset", int(field(&response, "base_offset")), offset)?;
    configs::check_produce(run, at.topic, batch.size() as i64, &response)?;
    run.log(at).end += count;
    if producer.is_some() && transactional_id.is_none() {
        run.log(at).requests.push((request, offset));
    }
    Ok(())
}

pub(super) fn delete_records(run: &mut Run<'_>) -> CheckResult {
    let at = run.partition();
    let log = run.log(&at).clone();
    let offset = run.below(log.last_stable_offset() + 1);
    let request = json!({"timeout_ms": 5_000, "topics": {"name": at.topic,
        "partitions": {"partition_index": at.index, "offset": offset}}});
    let response = run.call("DeleteRecords", 0, &request)?;
    run.log(&at).start = log.start.max(offset);
    check_eq("low watermark", int(field(&response, "low_watermark")), run.log(&at).start)
}

pub(super) fn list_offsets(at: &Partition, timestamp: i64, is_committed: bool) -> Value {
    json!({"replica_id": -1, "isolation_level": is_committed, "timeout_ms": 5_000,
        "topics": {"name": at.topic, "partitions": {"partition_index": at.index,
            "current_leader_epoch": -1, "timestamp": timestamp}}})
}

/// Checks a broker that has just started.
pub(super) fn check(run: &mut Run<'_>) -> CheckResult {
    for at in run.partitions() {
        if run.model.deleted_topics.contains(at.topic)
            && run.log(&at).end == 0
            && let Some(producer) = run.model.idempotent
            && run.one_in(2)
        {
            // The broker no longer knows how far the producer got in the deleted topic.
            run.log(&at).next_sequences.insert(producer, 7);
            append(run, &at, Some(producer), None, run.version(3, 13))?;
        }
    }
    if run.one_in(2) {
        produce(run)?;
    }
    let mut expected = Table::default();
    for at in run.partitions() {
        expected.0.push(json!([at.topic, at.id, at.index]));
        let log = run.log(&at).clone();
        // A partition remembers five batches of each producer.
        for (request, offset) in log.requests.iter().rev().take(5) {
            run.model.has_produced = true;
            let response = run.call("Produce", 0, request)?;
            check_eq("base offset of a retry", int(field(&response, "base_offset")), *offset)?;
        }
        if log.last_stable_offset() <= log.start {
            let response = run.call("ListOffsets", 2, &list_offsets(&at, 0, true))?;
            check_eq(
                "offset in a log without stable records",
                int(field(&response, "offset")),
                -1,
            )?;
        }
        for (timestamp, is_committed, offset) in
            [(-2, false, log.start), (-1, false, log.end), (-1, true, log.last_stable_offset())]
        {
            let response =
                run.call("ListOffsets", 2, &list_offsets(&at, timestamp, is_committed))?;
            check_eq("listed offset", int(field(&response, "offset")), offset)?;
        }
    }
    let columns = "name topic_id partition_index";
    let all = Table::of(&run.call("Metadata", 10, &Value::Null)?, columns);
    all.filter(&|row| TOPICS.contains(&text(&row[0]))).check("partitions", &expected)?;
    let mut paged = Table::default();
    let mut request = json!({"response_partition_limit": 2 + run.below(5)});
    for _ in 0..all.0.len() {
        let page = run.call("DescribeTopicPartitions", 0, &request)?;
        paged.0.extend(Table::of(&page["topics"], columns).0);
        let [cursor] = items(&page["next_cursor"]) else { break };
        request["cursor"] = cursor.clone();
    }
    paged.check("pages of DescribeTopicPartitions", &all)
}
