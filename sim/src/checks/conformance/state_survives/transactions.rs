//! Producer ids, transactions and the transaction version.

use serde_json::{Value, json};

use super::json::{int, text};
use super::table::Table;
use super::topics::Partition;
use super::{CheckResult, Run, check_code, check_eq, check_that, groups, topics};
use crate::history::Exemption;

pub(super) const IDS: [&str; 2] = ["billing", "shipping"];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Producer {
    pub(super) id: i64,
    pub(super) epoch: i16,
}

impl Producer {
    pub(super) fn of(response: &Value) -> Self {
        Self { id: int(&response["producer_id"]), epoch: int(&response["producer_epoch"]) as i16 }
    }
}

#[derive(Default)]
pub(super) struct Transaction {
    pub(super) producer: Producer,
    state: &'static str,
    timeout_ms: i64,
    /// Whether the producer uses the protocol of KIP-890.
    is_v2: bool,
    is_two_phase: bool,
    /// The producer that has taken over the prepared transaction, and can only end it.
    successor: Option<Producer>,
    partitions: Vec<Partition>,
    /// The partitions of the last two transactions.
    earlier_partitions: [Vec<Partition>; 2],
    /// Whether a broker on a bucket has handled a version 2 addition to the open transaction.
    has_added_in_bucket: bool,
    /// The pending offsets that nothing has replaced or deleted.
    pub(super) offsets: Table,
    pub(super) has_sent_offsets: bool,
}

pub(super) fn new_producer(run: &mut Run<'_>, response: &Value) -> CheckResult<Producer> {
    let producer = Producer::of(response);
    check_that("a producer id is never reused", run.model.producer_ids.insert(producer.id))?;
    Ok(producer)
}

pub(super) fn continue_transaction(run: &mut Run<'_>) -> CheckResult {
    let id = run.pick(&IDS);
    let mut txn = run.model.transactions.remove(id).unwrap_or_default();
    let is_open = txn.state == "Ongoing";
    // A transaction that was open during a downgrade can still add partitions, and end.
    let is_outdated = txn.is_v2 && !is_open && run.model.transaction_version < 2;
    match run.below(10) {
        _ if txn.successor.is_some() => end(run, id, &mut txn)?,
        step if step == 9 || txn.state.is_empty() || is_outdated => init(run, id, &mut txn)?,
        6..=8 if is_open => end(run, id, &mut txn)?,
        4 | 5 => add_offset(run, id, &mut txn)?,
        _ => add_records(run, id, &mut txn)?,
    }
    txn.has_added_in_bucket |=
        txn.state == "Ongoing" && txn.is_v2 && !run.broker.bucket.objects.is_empty();
    if txn.state == "Ongoing" && txn.producer.epoch > 0 && run.one_in(3) {
        check_zombie(run, id, &txn)?;
    }
    run.model.transactions.insert(id, txn);
    Ok(())
}

/// Sends a request of an earlier epoch, which must not change the open transaction.
fn check_zombie(run: &mut Run<'_>, id: &str, txn: &Transaction) -> CheckResult {
    let mut request = request_of(id, Producer { epoch: txn.producer.epoch - 1, ..txn.producer });
    // As in Kafka, any epoch may initialize an id without two-phase commit.
    let api = if txn.is_two_phase && run.one_in(2) {
        request["transaction_timeout_ms"] = 70_000.into();
        "InitProducerId"
    } else if run.one_in(2) {
        request["group_id"] = groups::SIMPLE.into();
        "AddOffsetsToTxn"
    } else {
        request["committed"] = run.one_in(2).into();
        "EndTxn"
    };
    let code = super::json::error_code(&run.send(api, 3, &request)?);
    check_that(&format!("{api} of a zombie is rejected"), code != 0)?;
    let described = run.call("DescribeTransactions", 0, &json!({"transactional_ids": id}))?;
    check_eq(
        "state after a zombie's request",
        text(super::json::field(&described, "transaction_state")),
        "Ongoing",
    )
}

fn init(run: &mut Run<'_>, id: &str, txn: &mut Transaction) -> CheckResult {
    let may_keep = txn.is_two_phase && txn.state == "Ongoing" && run.model.transaction_version == 2;
    let keeps = may_keep && !run.one_in(4);
    if !keeps {
        txn.is_v2 = run.model.transaction_version == 2 && !run.one_in(3);
        txn.is_two_phase = txn.is_v2 && run.one_in(2);
        txn.timeout_ms =
            if txn.is_two_phase { i32::MAX.into() } else { run.pick(&[70_000, 900_000]) };
    }
    let request = json!({"transactional_id": id, "transaction_timeout_ms": txn.timeout_ms,
        "producer_id": -1, "producer_epoch": -1, "enable2_pc": txn.is_two_phase,
        "keep_prepared_txn": keeps});
    let version = if txn.is_two_phase { 6 } else { run.version(0, 6) };
    let response = run.send_at("InitProducerId", version, &request)?;
    check_code("InitProducerId", &response, 0)?;
    if keeps {
        txn.successor = Some(Producer::of(&response));
        return check_eq(
            "prepared epoch",
            int(&response["ongoing_txn_producer_epoch"]),
            txn.producer.epoch.into(),
        );
    }
    if txn.state.is_empty() {
        new_producer(run, &response)?;
    } else {
        check_that("InitProducerId bumps the epoch", Producer::of(&response) > txn.producer)?;
    }
    complete(run, txn, "Empty")?;
    txn.producer = Producer::of(&response);
    Ok(())
}

pub(super) fn request_of(id: &str, producer: Producer) -> Value {
    json!({"transactional_id": id, "producer_id": producer.id, "producer_epoch": producer.epoch})
}

fn add_records(run: &mut Run<'_>, id: &str, txn: &mut Transaction) -> CheckResult {
    let at = run.partition();
    if !txn.is_v2 {
        let request = json!({"v3_and_below_transactional_id": id,
            "v3_and_below_producer_id": txn.producer.id,
            "v3_and_below_producer_epoch": txn.producer.epoch,
            "v3_and_below_topics": {"name": at.topic, "partitions": at.index}});
        let response = run.send_at("AddPartitionsToTxn", run.version(0, 3), &request)?;
        check_code("AddPartitionsToTxn", &response, 0)?;
    }
    let version = if txn.is_v2 { run.version(12, 13) } else { run.version(3, 11) };
    topics::append(run, &at, Some(txn.producer), Some(id), version)?;
    txn.state = "Ongoing";
    txn.partitions.push(at);
    Ok(())
}

fn add_offset(run: &mut Run<'_>, id: &str, txn: &mut Transaction) -> CheckResult {
    let (topics, row) = groups::random_offset(run, groups::SIMPLE);
    // The outcome would depend on the order of the records.
    let key = json!([row[0], row[1], row[2]]);
    if run.model.transactions.values().any(|other| other.offsets.get(&key).is_some()) {
        return Ok(());
    }
    let mut request = request_of(id, txn.producer);
    request["group_id"] = groups::SIMPLE.into();
    if !txn.is_v2 {
        run.call("AddOffsetsToTxn", 0, &request)?;
    }
    request["topics"] = topics;
    request["generation_id_or_member_epoch"] = (-1).into();
    let version = if txn.is_v2 { run.version(5, 6) } else { run.version(2, 4) };
    txn.state = "Ongoing";
    txn.offsets.put(3, row);
    txn.has_sent_offsets = true;
    check_code("TxnOffsetCommit", &run.send_at("TxnOffsetCommit", version, &request)?, 0)
}

fn end(run: &mut Run<'_>, id: &str, txn: &mut Transaction) -> CheckResult {
    let commits = run.one_in(2);
    let mut request = request_of(id, txn.successor.take().unwrap_or(txn.producer));
    request["committed"] = commits.into();
    let response =
        run.send_at("EndTxn", if txn.is_v2 { 5 } else { run.version(0, 4) }, &request)?;
    if commits {
        txn.offsets.0.drain(..).for_each(|row| run.model.offsets.put(3, row));
    }
    complete(run, txn, if commits { "CompleteCommit" } else { "CompleteAbort" })?;
    if txn.is_v2 {
        txn.producer = Producer::of(&response);
    }
    check_code("EndTxn", &response, 0)
}

fn complete(run: &mut Run<'_>, txn: &mut Transaction, state: &'static str) -> CheckResult {
    for at in run.partitions().iter().filter(|at| txn.partitions.contains(at)) {
        run.log(at).open.remove(&txn.producer.id);
        run.log(at).end += 1;
    }
    let adds_in_advance = std::mem::take(&mut txn.has_added_in_bucket);
    for at in &run.partitions() {
        let is_usual = txn.earlier_partitions.iter().all(|earlier| earlier.contains(at));
        let is_unused = adds_in_advance && is_usual && !txn.partitions.contains(at);
        if run.env.borrow_mut().exempts(Exemption::AddedInAdvance, is_unused) {
            let listed = run.call("ListOffsets", 0, &topics::list_offsets(at, -1, false))?;
            let markers = int(super::json::field(&listed, "offset")) - run.log(at).end;
            check_that("an unused partition gets at most one marker", (0..=1).contains(&markers))?;
            run.log(at).end += markers;
        }
    }
    txn.earlier_partitions.swap(0, 1);
    txn.earlier_partitions[0] = std::mem::take(&mut txn.partitions);
    txn.offsets.0.clear();
    txn.has_sent_offsets = false;
    txn.state = state;
    Ok(())
}

pub(super) fn update_features(run: &mut Run<'_>) -> CheckResult {
    let level = run.pick(&[2, 2, 1, 0]);
    let is_needed = run.model.transactions.values().any(|txn| txn.is_v2 && txn.state == "Ongoing");
    // Level 0 cannot store such a transaction.
    let validate_only = (is_needed && level == 0) || run.one_in(4);
    let is_downgrade = level < run.model.transaction_version;
    let request = json!({"timeout_ms": 5_000, "validate_only": validate_only, "feature_updates": {
        "feature": "transaction.version", "max_version_level": level,
        "allow_downgrade": is_downgrade, "upgrade_type": 1 + i64::from(is_downgrade)}});
    let old_epoch = int(&api_versions(run)?["finalized_features_epoch"]);
    run.call("UpdateFeatures", validate_only.into(), &request)?;
    if validate_only || level == run.model.transaction_version {
        return Ok(());
    }
    run.model.transaction_version = level;
    // Clients ignore levels whose epoch is not higher than the one that they know.
    let epoch = int(&api_versions(run)?["finalized_features_epoch"]);
    check_that("a new level has a higher epoch", epoch > old_epoch)
}

fn api_versions(run: &mut Run<'_>) -> CheckResult<Value> {
    let request = json!({"client_software_name": "sim", "client_software_version": "1",
        "node_id": -1});
    run.call("ApiVersions", 3, &request)
}

pub(super) fn check(run: &mut Run<'_>) -> CheckResult {
    let features = Table::of(&api_versions(run)?, "name max_version_level");
    let level = features.get(&json!("transaction.version")).map_or(0, |row| int(&row[1]));
    check_eq("transaction.version", level, run.model.transaction_version)?;

    let response = run.send("DescribeTransactions", 0, &json!({"transactional_ids": IDS}))?;
    let described =
        Table::of(&response, "transactional_id transaction_state transaction_timeout_ms");
    let rows =
        run.model.transactions.iter().map(|(id, txn)| json!([id, txn.state, txn.timeout_ms]));
    described.filter(&|row| row[1] != "").check("transactions", &Table(rows.collect()))?;

    let columns = "transactional_id transaction_state producer_id";
    let all = Table::of(&response, columns).filter(&|row| row[1] != "");
    let state = run.maybe(&["Ongoing", "Empty", "CompleteCommit", "CompleteAbort"]);
    let producer_id = run.maybe(&all.0).map(|row| int(&row[2]));
    // A pattern must match the whole id.
    let pattern = run.maybe(&["bill.*", "ship"]);
    let request = json!({"state_filters": state, "producer_id_filters": producer_id,
        "duration_filter": -1, "transactional_id_pattern": pattern});
    let expected = all.filter(&|row| {
        state.is_none_or(|state| row[1] == state)
            && producer_id.is_none_or(|id| row[2] == id)
            && pattern.is_none_or(|pattern| pattern == "bill.*" && text(&row[0]) == "billing")
    });
    Table::of(&run.call("ListTransactions", 2, &request)?, columns)
        .check("listed transactions", &expected)
}
