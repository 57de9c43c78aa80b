//! A model of a fetch session whose consumer adds partitions, forgets them and seeks.

use serde_json::{Value, json};
use verdict_core::batch;

use super::json::{int, to_bytes};
use super::table::Table;
use super::topics::Partition;
use super::{CheckResult, Run, check_code, check_eq, check_that, topics, transactions};
use crate::faults::choices::one_of;

const OFFSET_OUT_OF_RANGE: i64 = 1;
const UNKNOWN_LEADER_EPOCH: i64 = 75;
const TOPIC_ID_VERSION: i16 = 13;
const COLUMNS: &str =
    "partition_index error_code records log_start_offset last_stable_offset high_watermark";

/// A partition of the session.
struct Cached {
    at: Partition,
    offset: i64,
    /// Whether the consumer has sent a leader epoch that does not exist yet.
    has_future_epoch: bool,
    /// The log start offset and the high watermark in the last response that had the partition.
    reported: Value,
}

struct Session {
    version: i16,
    request: Value,
    cached: Vec<Cached>,
}

/// Checks that each response gives the consumer the same state as a full fetch.
pub(super) fn check(run: &mut Run<'_>) -> CheckResult {
    let request =
        json!({"replica_id": -1, "max_bytes": 50 << 20, "isolation_level": run.one_in(3)});
    let mut session = Session { version: run.version(9, 18), request, cached: Vec::new() };
    for epoch in 0..7 {
        session.change_partitions(run);
        session.request["session_epoch"] = epoch.into();
        let response = run.send_at("Fetch", session.version, &session.request)?;
        check_eq("error code of a fetch session", int(&response["error_code"]), 0)?;
        session.request["session_id"] = response["session_id"].clone();
        session.check_response(run, &response)?;
        one_of! { |sum| run.below(sum);
            weight 1 => topics::delete_records(run)?,
            weight 2 => topics::produce(run)?,
            weight 1 => transactions::continue_transaction(run)?,
            weight 2 => {},
        }
        run.broker.pass_ms(1)?;
    }
    session.request["session_epoch"] = (-1).into();
    session.request["topics"] = Value::Null;
    check_code("Fetch", &run.send_at("Fetch", session.version, &session.request)?, 0)
}

impl Session {
    fn change_partitions(&mut self, run: &mut Run<'_>) {
        let mut listed = Vec::new();
        let mut forgotten = Vec::new();
        for at in run.partitions() {
            let position = self.cached.iter().position(|cached| cached.at == at);
            if !self.cached.is_empty() && run.one_in(2) {
                continue;
            }
            // A session without partitions would be closed.
            let old = position.map(|position| self.cached.remove(position));
            if old.is_some() && !self.cached.is_empty() && run.one_in(3) {
                forgotten
                    .push(json!({"topic": at.topic, "topic_id": at.id, "partitions": at.index}));
                continue;
            }
            let end = run.log(&at).end;
            let offset = if run.one_in(2) { end } else { run.below(end + 2) };
            let has_future_epoch = run.one_in(12);
            listed.push(json!({"topic": at.topic, "topic_id": at.id, "partitions": {
                "partition": at.index, "fetch_offset": offset, "log_start_offset": -1,
                "current_leader_epoch": if has_future_epoch { i32::MAX } else { -1 },
                "last_fetched_epoch": -1, "partition_max_bytes": 1 << 20}}));
            let reported = old.map_or(Value::Null, |old| old.reported);
            self.cached.push(Cached { at, offset, has_future_epoch, reported });
        }
        self.request["topics"] = listed.into();
        self.request["forgotten_topics_data"] = forgotten.into();
    }

    fn check_response(&mut self, run: &mut Run<'_>, response: &Value) -> CheckResult {
        let by_id = self.version >= TOPIC_ID_VERSION;
        let topic_column = if by_id { "topic_id" } else { "topic" };
        let mut rows = Table::of(response, &format!("{topic_column} {COLUMNS}"));
        let is_committed = self.request["isolation_level"] == true;
        for cached in &mut self.cached {
            let Cached { at, offset, .. } = cached;
            let key = json!([if by_id { at.id.clone() } else { at.topic.into() }, at.index]);
            let row = rows.get(&key).cloned().unwrap_or_default();
            rows.remove(&key);
            let log = run.log(at);
            let what = |what| format!("{what} for offset {offset} of {}-{}", at.topic, at.index);
            let code = if cached.has_future_epoch {
                UNKNOWN_LEADER_EPOCH
            } else if (log.start..=log.end).contains(offset) {
                0
            } else {
                OFFSET_OUT_OF_RANGE
            };
            check_eq(&what("error code in a fetch session"), int(&row[2]), code)?;
            if code != 0 {
                continue;
            }
            if !row.is_null() {
                cached.reported = json!([row[4], row[6]]);
            }
            let expected = json!([log.start, log.end]);
            check_eq(&what("log start and end in a fetch session"), &cached.reported, &expected)?;
            let bound = if is_committed { log.last_stable_offset() } else { log.end };
            let records = [to_bytes(&row[3])];
            let first = batch::headers(&records).next();
            let has_offset =
                first.map(|header| (header.base_offset..=header.last_offset()).contains(offset));
            check_eq(
                &what("records in a fetch session"),
                has_offset,
                (*offset < bound).then_some(true),
            )?;
        }
        check_that("a response has only the partitions of its session", rows.0.is_empty())
    }
}
