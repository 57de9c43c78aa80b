//! The alert about records that were deleted unread, checked against the records and commits of the check itself.

use verdict_core::group_lag::{LogStart, UnreadDeletion};
use verdict_core::wire::{Request, Response};

use super::{TxnEnd, TxnProducer};
use crate::checks::conformance::harness::{check_eq, check_that};
use crate::checks::conformance::request_helpers::{TopicPartitionRef, create, produce};
use crate::checks::conformance::{BrokerHarness, CheckFailure, CheckResult};
use crate::requests::{delete_records, list};
use crate::workloads::client::error_codes::NONE;
use crate::workloads::client::records::NO_PRODUCER;

/// Writes records and transactions, deletes them in steps, and checks the alert for every committed offset.
pub(in crate::checks::conformance) fn check_alert(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let topic = harness.name("unread");
    create(harness, &topic, 1, &[("cleanup.policy", "delete"), ("retention.ms", "-1")])?;
    let at = TopicPartitionRef::new(&topic, 0);
    let visible = write(harness, at)?;
    let has_restarted = harness.pick(4) == 0;
    if has_restarted {
        harness.restart(10)?;
    }
    let mut start = 0;
    while start < visible.len() {
        start = visible.len().min(start + 1 + harness.pick(6) as usize);
        harness.expect_code(2, delete_records(&topic, 0, start as i64), NONE)?;
        let reported = log_start(harness, at)?;
        let is_known = reported.last_deleted_record.is_some();
        check_that(
            "the leader must know which deleted offsets had records",
            is_known || has_restarted,
        )?;
        for committed in 0..=start {
            let expected = if is_known {
                visible[committed..start].contains(&true)
            } else {
                start - committed > 1
            };
            check_eq(
                &format!(
                    "alert for offset {committed} with {reported:?} and the records {visible:?}"
                ),
                reported
                    .unread_deletion(committed as i64)
                    .is_some_and(UnreadDeletion::raises_alert),
                expected,
            )?;
        }
    }
    Ok(())
}

/// Returns, for each offset, whether it has a record for `read_committed` consumers.
fn write(harness: &mut BrokerHarness<'_>, at: TopicPartitionRef<'_>) -> CheckResult<Vec<bool>> {
    let id = harness.name("unread");
    let producer = TxnProducer::new(harness, &id, 60_000)?;
    let mut visible = Vec::new();
    let mut sequence = 0;
    for _ in 0..=harness.pick(2) {
        let is_committed = harness.pick(2) == 0;
        harness.expect_code(3, producer.add_partitions_request(at.topic, &[0]), NONE)?;
        for _ in 0..harness.pick(3) {
            let now_ms = harness.wall_ms();
            if harness.pick(3) == 0 {
                harness.expect_code(11, produce(None, at, NO_PRODUCER, now_ms, &[1], 0), NONE)?;
                visible.push(true);
            } else {
                let batch = produce(Some(&id), at, producer.writer(sequence), now_ms, &[1, 2], 0);
                harness.expect_code(11, batch, NONE)?;
                sequence += 2;
                visible.extend([is_committed; 2]);
            }
        }
        producer.end(harness, if is_committed { TxnEnd::Commit } else { TxnEnd::Abort })?;
        producer.await_completion(
            harness,
            if is_committed { "CompleteCommit" } else { "CompleteAbort" },
        )?;
        visible.push(false);
    }
    Ok(visible)
}

fn log_start(harness: &mut BrokerHarness<'_>, at: TopicPartitionRef<'_>) -> CheckResult<LogStart> {
    let mut request = list(at.topic, at.partition, -2, false);
    if let Request::ListOffsets(request) = &mut request {
        LogStart::extend_request(request);
    }
    match harness.request(LogStart::LIST_OFFSETS_VERSION, request)? {
        Response::ListOffsets(actual) => {
            Ok(LogStart::from_response(&actual.topics[0].partitions[0]))
        }
        other => Err(CheckFailure(format!("expected a ListOffsets response, got {other:?}"))),
    }
}
