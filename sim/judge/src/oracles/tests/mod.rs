//! Tests that every oracle accepts a correct history and reports an incorrect one.

use super::*;
use crate::history::{
    BatchKind, ClientId, Event, GroupProtocol, ObservedBatch, ObservedFetch, OpOutcome,
    is_tombstone, key_of,
};

mod compaction;
mod exemptions;
mod explanations;
mod leader_epochs;
mod share;
mod streams;
mod two_phase;

const MS: u64 = 1_000;

fn data(base: i64, pid: i64, epoch: i16, sequence: i32, apps: &[u64]) -> ObservedBatch {
    ObservedBatch {
        base,
        last: base + apps.len() as i64 - 1,
        leader_epoch: -1,
        pid,
        epoch,
        sequence,
        kind: BatchKind::Transactional,
        coordinator_epoch: -1,
        apps: apps.to_vec(),
        deltas: Vec::new(),
    }
}

fn plain(base: i64, pid: i64, sequence: i32, apps: &[u64]) -> ObservedBatch {
    ObservedBatch { kind: BatchKind::Plain, ..data(base, pid, 0, sequence, apps) }
}

fn marker(base: i64, pid: i64, epoch: i16, commit: bool) -> ObservedBatch {
    let kind = if commit { BatchKind::CommitMarker } else { BatchKind::AbortMarker };
    ObservedBatch {
        kind,
        sequence: -1,
        coordinator_epoch: 1,
        last: base,
        ..data(base, pid, epoch, -1, &[])
    }
}

/// A builder for test histories.
struct HistoryBuilder {
    history: History,
    at_us: u64,
}

impl HistoryBuilder {
    fn new() -> Self {
        Self { history: History::default(), at_us: 0 }
    }

    fn then(self, event: Event) -> Self {
        self.by(1, event)
    }

    fn by(mut self, client: ClientId, event: Event) -> Self {
        self.at_us += MS;
        self.history.push(self.at_us, client, event);
        self
    }

    fn sent(self, app: u64, part: u16, txn: Option<u32>, pid: i64, epoch: i16) -> Self {
        self.then(Event::Sent { app, part, txn, pid, epoch, sequence: 0 })
    }

    fn acked(self, app: u64, offset: i64) -> Self {
        self.then(Event::SendEnded { app, outcome: OpOutcome::Ok, offset: Some(offset) })
    }

    fn committed(self, txn: u32) -> Self {
        self.then(Event::EndAsked { txn, commit: true }).then(Event::Ended {
            txn,
            commit: true,
            outcome: OpOutcome::Ok,
        })
    }

    fn aborted(self, txn: u32) -> Self {
        self.then(Event::EndAsked { txn, commit: false }).then(Event::Ended {
            txn,
            commit: false,
            outcome: OpOutcome::Ok,
        })
    }

    /// Adds the final read of one partition, with the responses of a correct broker.
    fn final_read(self, part: u16, log: &[ObservedBatch], aborted: &[(i64, i64)]) -> Self {
        let end = log.last().map_or(0, |batch| batch.last + 1);
        let fetch = |committed: bool| ObservedFetch {
            broker: 0,
            part,
            committed,
            from: 0,
            asked_us: 0,
            high_watermark: end,
            last_stable: end,
            log_start: 0,
            aborted: aborted.to_vec(),
            batches: log.to_vec(),
            is_final: true,
        };
        self.then(Event::Fetched(Box::new(fetch(false))))
            .then(Event::Fetched(Box::new(fetch(true))))
    }

    fn fetched(self, fetch: ObservedFetch) -> Self {
        self.then(Event::Fetched(Box::new(fetch)))
    }

    fn violated_oracles(&self) -> Vec<u8> {
        let mut oracles: Vec<u8> =
            check_history(&self.history).iter().map(|found| found.oracle).collect();
        oracles.dedup();
        oracles
    }

    #[track_caller]
    fn assert_passes(&self) {
        assert_eq!(check_history(&self.history), []);
    }

    #[track_caller]
    fn assert_violates(&self, oracle: u8) {
        assert!(
            self.violated_oracles().contains(&oracle),
            "expected a violation of O{oracle}, got {:?}",
            check_history(&self.history)
        );
        explanations::assert_explained(&self.history);
    }
}

/// Returns a history with one committed transaction that spans two partitions.
fn committed_transaction() -> HistoryBuilder {
    HistoryBuilder::new()
        .then(Event::Begun { txn: 1, id: 1 })
        .sent(1, 0, Some(1), 7, 0)
        .sent(2, 1, Some(1), 7, 0)
        .acked(1, 0)
        .acked(2, 0)
        .committed(1)
}

#[test]
fn committed_transaction_in_two_partitions_passes() {
    committed_transaction()
        .final_read(0, &[data(0, 7, 0, 0, &[1]), marker(1, 7, 1, true)], &[])
        .final_read(1, &[data(0, 7, 0, 0, &[2]), marker(1, 7, 1, true)], &[])
        .assert_passes();
}

#[test]
fn hidden_aborted_transaction_passes() {
    HistoryBuilder::new()
        .sent(1, 0, Some(1), 7, 0)
        .acked(1, 0)
        .aborted(1)
        .final_read(0, &[data(0, 7, 0, 0, &[1]), marker(1, 7, 1, false)], &[(7, 0)])
        .assert_passes();
}

#[test]
fn o1_reports_lost_acknowledged_record() {
    HistoryBuilder::new()
        .sent(1, 0, None, 7, 0)
        .acked(1, 0)
        .final_read(0, &[], &[])
        .assert_violates(1);
}

#[test]
fn o1_reports_invisible_committed_record() {
    committed_transaction()
        .final_read(0, &[data(0, 7, 0, 0, &[1]), marker(1, 7, 1, true)], &[])
        .final_read(1, &[], &[])
        .assert_violates(1);
}

#[test]
fn o1_reports_offset_gap_in_fetch() {
    HistoryBuilder::new()
        .sent(1, 0, None, 7, 0)
        .sent(2, 0, None, 7, 0)
        .final_read(0, &[plain(0, 7, 0, &[1]), plain(5, 7, 1, &[2])], &[])
        .assert_violates(1);
}

#[test]
fn o1_reports_loss_of_fetched_unacknowledged_record() {
    let early = ObservedFetch {
        broker: 0,
        part: 0,
        committed: false,
        from: 0,
        asked_us: 0,
        high_watermark: 1,
        last_stable: 1,
        log_start: 0,
        aborted: Vec::new(),
        batches: vec![plain(0, 7, 0, &[1])],
        is_final: false,
    };
    let seen = || HistoryBuilder::new().sent(1, 0, None, 7, 0).fetched(early.clone());
    seen().final_read(0, &[plain(0, 7, 0, &[1])], &[]).assert_passes();
    seen().sent(2, 0, None, 8, 0).final_read(0, &[plain(0, 8, 0, &[2])], &[]).assert_violates(1);
}

#[test]
fn record_with_lost_response_may_be_present_or_absent() {
    HistoryBuilder::new().sent(1, 0, None, 7, 0).final_read(0, &[], &[]).assert_passes();
    HistoryBuilder::new()
        .sent(1, 0, None, 7, 0)
        .final_read(0, &[plain(0, 7, 0, &[1])], &[])
        .assert_passes();
}

#[test]
fn o2_reports_duplicate_sequence() {
    HistoryBuilder::new()
        .sent(1, 0, None, 7, 0)
        .final_read(0, &[plain(0, 7, 0, &[1]), plain(1, 7, 0, &[1])], &[])
        .assert_violates(2);
}

#[test]
fn o3_reports_skipped_sequence() {
    HistoryBuilder::new()
        .sent(1, 0, None, 7, 0)
        .sent(2, 0, None, 7, 0)
        .final_read(0, &[plain(0, 7, 1, &[2])], &[])
        .assert_violates(3);
}

#[test]
fn o4_reports_visible_uncommitted_record() {
    HistoryBuilder::new()
        .sent(1, 0, Some(1), 7, 0)
        .acked(1, 0)
        .final_read(0, &[data(0, 7, 0, 0, &[1]), marker(1, 7, 1, true)], &[])
        .assert_violates(4);
}

#[test]
fn o4_reports_visible_open_transaction() {
    let early = ObservedFetch {
        broker: 0,
        part: 0,
        committed: true,
        from: 0,
        asked_us: 0,
        high_watermark: 1,
        last_stable: 1,
        log_start: 0,
        aborted: Vec::new(),
        batches: vec![data(0, 7, 0, 0, &[1])],
        is_final: false,
    };
    committed_transaction()
        .fetched(early)
        .final_read(0, &[data(0, 7, 0, 0, &[1]), marker(1, 7, 1, true)], &[])
        .final_read(1, &[data(0, 7, 0, 0, &[2]), marker(1, 7, 1, true)], &[])
        .assert_violates(4);
}

#[test]
fn o5_reports_partially_committed_transaction() {
    committed_transaction()
        .final_read(0, &[data(0, 7, 0, 0, &[1]), marker(1, 7, 1, true)], &[])
        .final_read(1, &[data(0, 7, 0, 0, &[2]), marker(1, 7, 1, false)], &[(7, 0)])
        .assert_violates(5);
}

#[test]
fn o6_reports_lso_past_open_transaction() {
    let early = ObservedFetch {
        broker: 0,
        part: 0,
        committed: false,
        from: 0,
        asked_us: 0,
        high_watermark: 1,
        last_stable: 1,
        log_start: 0,
        aborted: Vec::new(),
        batches: vec![data(0, 7, 0, 0, &[1])],
        is_final: false,
    };
    committed_transaction()
        .fetched(early)
        .final_read(0, &[data(0, 7, 0, 0, &[1]), marker(1, 7, 1, true)], &[])
        .assert_violates(6);
}

#[test]
fn o6_allows_records_past_offsets_read_earlier() {
    let log = [data(0, 7, 0, 0, &[1]), marker(1, 7, 1, true)];
    let read = |last_stable, committed, batches: &[ObservedBatch]| ObservedFetch {
        broker: 0,
        part: 0,
        committed,
        from: 0,
        asked_us: 0,
        high_watermark: 1,
        last_stable,
        log_start: 0,
        aborted: Vec::new(),
        batches: batches.to_vec(),
        is_final: false,
    };
    let history = |fetch: ObservedFetch| {
        committed_transaction().fetched(fetch).final_read(0, &log, &[]).final_read(
            1,
            &[data(0, 7, 0, 0, &[2]), marker(1, 7, 1, true)],
            &[],
        )
    };
    for committed in [false, true] {
        let fetch = || read(0, committed, &log);
        history(fetch()).assert_violates(6);
        history(fetch()).then(Event::BoundsFirst).assert_passes();
        // The LSO was read after the high watermark, when the transaction had ended.
        history(read(2, committed, &log)).then(Event::BoundsFirst).assert_passes();
    }
    // The LSO was read before the marker had released it.
    let lagging = || history(ObservedFetch { high_watermark: 2, ..read(0, false, &log) });
    lagging().assert_violates(6);
    lagging().then(Event::BoundsFirst).assert_passes();
    // An LSO in the middle of the transaction is never valid.
    history(read(1, false, &log[..1])).then(Event::BoundsFirst).assert_violates(6);
}

#[test]
fn o6_reports_decreasing_high_watermark() {
    let at = |high_watermark: i64, asked_us: u64| ObservedFetch {
        broker: 0,
        part: 0,
        committed: false,
        from: 0,
        asked_us,
        high_watermark,
        last_stable: high_watermark,
        log_start: 0,
        aborted: Vec::new(),
        batches: Vec::new(),
        is_final: false,
    };
    HistoryBuilder::new().fetched(at(5, 0)).fetched(at(4, 2 * MS)).assert_violates(6);
    // The checkpoint detects corruption in the last segment. Without it, corruption looks like a
    // torn write.
    let damaged = |records| Event::Damaged { records };
    let history = || HistoryBuilder::new().fetched(at(5, 0)).then(damaged(true));
    history().fetched(at(4, 3 * MS)).assert_violates(6);
    history().then(damaged(false)).fetched(at(4, 3 * MS)).assert_passes();
    // Responses to concurrent requests may arrive in either order.
    HistoryBuilder::new().fetched(at(5, 0)).fetched(at(4, 0)).assert_passes();
}

#[test]
fn o7_reports_missing_aborted_transaction() {
    HistoryBuilder::new()
        .sent(1, 0, Some(1), 7, 0)
        .aborted(1)
        .final_read(0, &[data(0, 7, 0, 0, &[1]), marker(1, 7, 1, false)], &[])
        .assert_violates(7);
}

#[test]
fn o7_reports_committed_transaction_listed_as_aborted() {
    committed_transaction()
        .final_read(0, &[data(0, 7, 0, 0, &[1]), marker(1, 7, 1, true)], &[(7, 0)])
        .final_read(1, &[data(0, 7, 0, 0, &[2]), marker(1, 7, 1, true)], &[])
        .assert_violates(7);
}

#[test]
fn o8_reports_reversed_decision() {
    committed_transaction()
        .final_read(0, &[data(0, 7, 0, 0, &[1]), marker(1, 7, 1, false)], &[(7, 0)])
        .final_read(1, &[data(0, 7, 0, 0, &[2]), marker(1, 7, 1, false)], &[(7, 0)])
        .assert_violates(8);
}

#[test]
fn o9_reports_decreasing_producer_epoch() {
    HistoryBuilder::new()
        .sent(1, 0, Some(1), 7, 1)
        .sent(2, 0, Some(2), 7, 0)
        .aborted(1)
        .aborted(2)
        .final_read(
            0,
            &[
                data(0, 7, 1, 0, &[1]),
                marker(1, 7, 2, false),
                data(2, 7, 0, 0, &[2]),
                marker(3, 7, 2, false),
            ],
            &[(7, 0), (7, 2)],
        )
        .assert_violates(9);
}

#[test]
fn o9_reports_conflicting_markers() {
    committed_transaction()
        .final_read(
            0,
            &[data(0, 7, 0, 0, &[1]), marker(1, 7, 1, true), marker(2, 7, 1, false)],
            &[],
        )
        .final_read(1, &[data(0, 7, 0, 0, &[2]), marker(1, 7, 1, true)], &[])
        .assert_violates(9);
}

#[test]
fn o9_allows_duplicate_marker() {
    committed_transaction()
        .final_read(0, &[data(0, 7, 0, 0, &[1]), marker(1, 7, 1, true), marker(2, 7, 1, true)], &[])
        .final_read(1, &[data(0, 7, 0, 0, &[2]), marker(1, 7, 1, true)], &[])
        .assert_passes();
}

#[test]
fn o10_reports_write_from_fenced_producer() {
    HistoryBuilder::new()
        .then(Event::Initialized { id: 1, pid: 7, epoch: 0 })
        .then(Event::Initialized { id: 1, pid: 7, epoch: 1 })
        .sent(1, 0, Some(1), 7, 0)
        .acked(1, 0)
        .aborted(1)
        .final_read(0, &[data(0, 7, 0, 0, &[1]), marker(1, 7, 2, false)], &[(7, 0)])
        .assert_violates(10);
}

fn offsets(txn: Option<u32>, outcome: OpOutcome) -> HistoryBuilder {
    HistoryBuilder::new()
        .then(Event::OffsetAsked { group: 0, part: 0, offset: 5, txn, owner: None })
        .then(Event::OffsetEnded { group: 0, part: 0, offset: 5, outcome })
}

fn seen(offset: i64) -> Event {
    Event::OffsetSeen { group: 0, part: 0, offset, asked_us: 1_000 * MS, is_final: true }
}

#[test]
fn o11_reports_lost_acknowledged_offset() {
    offsets(None, OpOutcome::Ok).then(seen(-1)).assert_violates(11);
    offsets(None, OpOutcome::Ok).then(seen(5)).assert_passes();
    offsets(None, OpOutcome::Maybe).then(seen(-1)).assert_passes();
}

#[test]
fn o11_reports_visible_offset_of_aborted_transaction() {
    offsets(Some(1), OpOutcome::Ok).aborted(1).then(seen(5)).assert_violates(11);
    offsets(Some(1), OpOutcome::Ok).committed(1).then(seen(5)).assert_passes();
    offsets(Some(1), OpOutcome::Ok).committed(1).then(seen(-1)).assert_violates(11);
}

#[test]
fn commit_whose_result_a_power_loss_discards_does_not_take_a_later_result() {
    let history = offsets(Some(1), OpOutcome::Ok);
    let at_us = history.history.entries[1].at_us;
    history
        .then(Event::PowerLost { since_us: at_us, lost_us: at_us, keeps_durable: true })
        .then(Event::OffsetAsked { group: 0, part: 0, offset: 5, txn: None, owner: None })
        .then(Event::OffsetEnded { group: 0, part: 0, offset: 5, outcome: OpOutcome::Ok })
        .then(seen(-1))
        .assert_violates(11);
}

#[test]
fn o12_reports_acknowledged_record_missing_after_recovery() {
    let recovered = |batches: &[ObservedBatch]| Event::Recovered {
        part: 0,
        log_start: 0,
        batches: batches.to_vec(),
    };
    let whole = [plain(0, 7, 0, &[1])];
    let history = || HistoryBuilder::new().sent(1, 0, None, 7, 0).then(recovered(&[])).acked(1, 0);
    history().then(recovered(&whole)).final_read(0, &whole, &[]).assert_passes();
    history().then(recovered(&[])).final_read(0, &whole, &[]).assert_violates(12);
    HistoryBuilder::new().then(Event::Unrecovered { reason: "no".to_owned() }).assert_violates(12);
}

#[test]
fn o16_reports_invalid_file_region() {
    HistoryBuilder::new().assert_passes();
    HistoryBuilder::new().then(Event::Misnamed { what: "no".to_owned() }).assert_violates(16);
}

#[test]
fn o17_reports_change_to_unknown_file() {
    HistoryBuilder::new().then(Event::Trespassed { what: "gone".to_owned() }).assert_violates(17);
}

#[test]
fn o20_reports_failed_conformance_check() {
    HistoryBuilder::new().then(Event::Misanswered { what: "no".to_owned() }).assert_violates(20);
}

#[test]
fn first_word_of_a_harness_report_selects_the_oracle() {
    for (what, oracle) in
        [("offsets: x", 11), ("leak: x", 23), ("expiration: x", 24), ("lease: x", 25)]
    {
        HistoryBuilder::new()
            .then(Event::Misanswered { what: what.to_owned() })
            .assert_violates(oracle);
    }
}

#[test]
fn o18_reports_oversized_internal_record() {
    HistoryBuilder::new().then(Event::Overlarge).assert_violates(18);
}

#[test]
fn o19_reports_response_that_contradicts_acls() {
    let right =
        |granted| {
            let (write, outcome) = (true, OpOutcome::Ok);
            HistoryBuilder::new()
                .then(Event::RightAsked { write, granted })
                .then(Event::RightEnded { write, granted, outcome })
        };
    let tried = |refused| Event::Tried { write: true, refused, asked_us: u64::MAX };
    right(true).then(tried(false)).assert_passes();
    right(true).then(tried(true)).assert_violates(19);
    right(false).then(tried(true)).assert_passes();
    right(false).then(tried(false)).assert_violates(19);
    let asked = Event::RightAsked { write: true, granted: true };
    right(false).then(asked).then(tried(false)).assert_passes();
}

fn assigned(generation: i32, owner: u32, parts: &[u16]) -> Event {
    Event::Assigned { group: 0, generation, owner, parts: parts.to_vec(), asked_us: 0 }
}

#[test]
fn o11_reports_two_owners_in_one_generation() {
    HistoryBuilder::new().then(assigned(1, 1, &[0])).then(assigned(1, 2, &[1])).assert_passes();
    HistoryBuilder::new().then(assigned(1, 1, &[0])).then(assigned(2, 2, &[0])).assert_passes();
    HistoryBuilder::new().then(assigned(1, 1, &[0])).then(assigned(1, 2, &[0])).assert_violates(11);
}

#[test]
fn o11_reports_decreasing_generation() {
    let late =
        Event::Assigned { group: 0, generation: 1, owner: 2, parts: vec![], asked_us: 5_000 };
    HistoryBuilder::new().then(assigned(2, 1, &[0])).then(late).assert_violates(11);
    // The two requests were concurrent.
    HistoryBuilder::new().then(assigned(2, 1, &[0])).then(assigned(1, 2, &[1])).assert_passes();
}

#[test]
fn o11_reports_decreasing_offset_in_group_with_members() {
    let committed =
        |offset: i64| Event::OffsetAsked { group: 0, part: 0, offset, txn: None, owner: None };
    let seen = |offset: i64, asked_us: u64| Event::OffsetSeen {
        group: 0,
        part: 0,
        offset,
        asked_us,
        is_final: false,
    };
    let history =
        || HistoryBuilder::new().then(assigned(1, 1, &[0])).then(committed(3)).then(committed(5));
    history().then(seen(5, 2_500)).then(seen(3, 9_000)).assert_violates(11);
    history().then(seen(3, 2_500)).then(seen(5, 9_000)).assert_passes();
}

/// Returns an event that assigns partition 0 to member `owner` until at least `until_us`.
fn held(owner: u32, epoch: i32, asked_us: u64, until_us: u64) -> Event {
    Event::Held { group: 0, owner, epoch, parts: vec![0], asked_us, until_us }
}

fn released(owner: u32) -> Event {
    Event::LetGo { group: 0, owner, kept: vec![], protocol: GroupProtocol::Consumer }
}

const LONG_US: u64 = 1_000_000;

#[test]
fn o11_reports_partition_assigned_to_second_member() {
    let history = || HistoryBuilder::new().then(held(1, 1, 0, LONG_US));
    history().then(held(2, 2, 500_000, LONG_US)).assert_violates(11);
    history().then(released(1)).then(held(2, 2, 500_000, LONG_US)).assert_passes();
    // The order of the two assignments is unknown.
    history().then(held(2, 2, 0, LONG_US)).assert_passes();
    // The coordinator may have timed out the first member.
    HistoryBuilder::new().then(held(1, 1, 0, 1)).then(held(2, 2, 500_000, LONG_US)).assert_passes();
}

#[test]
fn o11_allows_takeover_of_instance_id() {
    let joins = Event::LetGo { group: 0, owner: 1, kept: vec![], protocol: GroupProtocol::Classic };
    let history =
        |client| HistoryBuilder::new().by(client, joins.clone()).then(held(1, 1, 400_000, LONG_US));
    history(5).then(held(2, 2, 500_000, LONG_US)).assert_passes();
    history(1).then(held(2, 2, 500_000, LONG_US)).assert_violates(11);
}

#[test]
fn o11_allows_a_delayed_join_to_overtake_a_heartbeat_response() {
    let joins = Event::LetGo { group: 0, owner: 1, kept: vec![], protocol: GroupProtocol::Classic };
    let history = HistoryBuilder::new().then(released(1)).then(joins).then(held(1, 1, 0, LONG_US));
    history.then(held(2, 2, 500_000, LONG_US)).assert_passes();
}

#[test]
fn o11_reports_decreasing_member_epoch() {
    let history = || HistoryBuilder::new().then(held(1, 4, 0, LONG_US));
    history().then(held(1, 3, 500_000, LONG_US)).assert_violates(11);
    history().then(released(1)).then(held(1, 3, 500_000, LONG_US)).assert_passes();
}

#[test]
fn o11_reports_commit_for_partition_of_another_member() {
    let asked = Event::OffsetAsked { group: 0, part: 0, offset: 3, txn: None, owner: Some(2) };
    let ended = |outcome| Event::OffsetEnded { group: 0, part: 0, offset: 3, outcome };
    let history =
        |until_us| HistoryBuilder::new().then(held(1, 4, 0, until_us)).then(asked.clone());
    history(LONG_US).then(ended(OpOutcome::Ok)).assert_violates(11);
    history(LONG_US).then(ended(OpOutcome::Failed)).assert_passes();
    history(1).then(ended(OpOutcome::Ok)).assert_passes();
}

/// Returns a history in which transaction 9 derives record 2 from the non-transactional record 1,
/// and the group's final offset for partition 0 is `offset`.
fn pipeline(offset: i64) -> HistoryBuilder {
    let derived = |app: u64| Event::Derived { app, group: 0, from: 1 };
    HistoryBuilder::new()
        .sent(1, 0, None, 3, 0)
        .acked(1, 0)
        .then(derived(2))
        .sent(2, 1, Some(9), 7, 0)
        .acked(2, 0)
        .then(Event::OffsetAsked { group: 0, part: 0, offset: 1, txn: Some(9), owner: None })
        .then(Event::OffsetEnded { group: 0, part: 0, offset: 1, outcome: OpOutcome::Maybe })
        .then(Event::EndAsked { txn: 9, commit: true })
        .then(Event::OffsetAsked { group: 0, part: 0, offset: 0, txn: None, owner: None })
        .then(seen(offset))
        .final_read(0, &[plain(0, 3, 0, &[1])], &[])
}

#[test]
fn o11_reports_mismatch_between_offset_and_output() {
    let whole = [data(0, 7, 0, 0, &[2]), marker(1, 7, 1, true)];
    let aborted = [data(0, 7, 0, 0, &[2]), marker(1, 7, 1, false)];
    pipeline(1).final_read(1, &whole, &[]).assert_passes();
    pipeline(0).final_read(1, &aborted, &[(7, 0)]).assert_passes();
    pipeline(1).final_read(1, &aborted, &[(7, 0)]).assert_violates(11);
    pipeline(0).final_read(1, &whole, &[]).assert_violates(11);
}

#[test]
fn o11_allows_unconsumed_compacted_record_to_reappear() {
    let same_key = |app: &u64| key_of(*app) == key_of(1) && !is_tombstone(*app);
    let newer = (2..).find(same_key).expect("keys repeat");
    let history = |begin: HistoryBuilder| {
        begin
            .sent(1, 0, None, 3, 0)
            .sent(newer, 0, None, 3, 0)
            .then(Event::Derived { app: 3, group: 0, from: newer })
            .sent(3, 1, None, 7, 0)
            .then(Event::OffsetAsked { group: 0, part: 0, offset: 2, txn: None, owner: None })
            .then(seen(2))
            .final_read(0, &[plain(0, 3, 0, &[1]), plain(1, 3, 1, &[newer])], &[])
            .final_read(1, &[plain(0, 7, 0, &[3])], &[])
    };
    history(HistoryBuilder::new()).assert_violates(11);
    history(HistoryBuilder::new().then(Event::Compacts { tombstones_expire: false }))
        .assert_passes();
}

#[test]
fn o2_reports_input_record_with_two_outputs() {
    let twice = [data(0, 7, 0, 0, &[2]), marker(1, 7, 1, true), plain(2, 8, 0, &[5])];
    pipeline(1)
        .then(Event::Derived { app: 5, group: 0, from: 1 })
        .sent(5, 1, None, 8, 0)
        .final_read(1, &twice, &[])
        .assert_violates(2);
}

#[test]
fn o14_reports_transaction_open_at_end() {
    HistoryBuilder::new()
        .sent(1, 0, Some(1), 7, 0)
        .final_read(0, &[data(0, 7, 0, 0, &[1])], &[])
        .assert_violates(14);
}

#[test]
fn o14_reports_stuck_event() {
    HistoryBuilder::new().then(Event::Stuck { reason: "c1 waits".to_owned() }).assert_violates(14);
}

/// Returns a history with two batches, of which the second is rejected with a sequence error.
fn rejected_batch(first_is_acknowledged: bool) -> HistoryBuilder {
    let history = HistoryBuilder::new().sent(1, 0, None, 7, 0);
    let history = if first_is_acknowledged { history.acked(1, 0) } else { history };
    let batch = Some((2, 0));
    history
        .sent(2, 0, None, 7, 0)
        .then(Event::Refused { code: 45, id: None, pid: 7, epoch: 0, batch })
        .final_read(0, &[plain(0, 7, 0, &[1])], &[])
}

#[test]
fn o13_reports_sequence_error_for_next_batch() {
    rejected_batch(true).assert_violates(13);
    rejected_batch(false).assert_passes();
}

#[test]
fn o13_reports_invalid_producer_id_mapping_for_only_owner() {
    let unknown = Event::Refused { code: 49, id: Some(1), pid: 7, epoch: 0, batch: None };
    let given = Event::Initialized { id: 1, pid: 7, epoch: 0 };
    HistoryBuilder::new()
        .then(given.clone())
        .then(unknown.clone())
        .final_read(0, &[], &[])
        .assert_violates(13);
    let mut shared = HistoryBuilder::new().then(given.clone()).then(unknown);
    shared.history.push(10 * MS, 2, Event::Initialized { id: 1, pid: 8, epoch: 0 });
    shared.at_us = 10 * MS;
    shared.final_read(0, &[], &[]).assert_passes();
}

#[test]
fn o13_allows_new_producer_id_after_epoch_exhaustion() {
    let moved = |pid| Event::EpochMoved { id: 1, pid, epoch: 32_766 };
    let history = |event| {
        let unknown = Event::Refused { code: 49, id: Some(1), pid: 7, epoch: 0, batch: None };
        let given = Event::Initialized { id: 1, pid: 7, epoch: 0 };
        HistoryBuilder::new().then(given).then(event).then(unknown).final_read(0, &[], &[])
    };
    history(moved(7)).assert_passes();
    history(moved(6)).assert_violates(13);
}

/// Returns a history with a one-record transaction at offset 0 and a ListOffsets request before its
/// commit.
fn listed(committed: bool, offset: i64) -> HistoryBuilder {
    HistoryBuilder::new()
        .then(Event::Begun { txn: 1, id: 1 })
        .sent(1, 0, Some(1), 7, 0)
        .acked(1, 0)
        .then(Event::Listed { part: 0, committed, offset, asked_us: 4 * MS })
        .committed(1)
        .final_read(0, &[data(0, 7, 0, 0, &[1]), marker(1, 7, 1, true)], &[])
}

#[test]
fn o6_reports_list_offsets_past_open_transaction() {
    listed(true, 0).assert_passes();
    listed(true, 1).assert_violates(6);
    listed(false, 1).assert_passes();
}

#[test]
fn o1_reports_list_offsets_below_acknowledged_offset() {
    listed(false, 0).assert_violates(1);
}

/// Returns the violations of a history, each described in one line.
pub(super) fn check_history(history: &History) -> Vec<Violation> {
    assess_history(history).violations.into_iter().map(Violation::brief).collect()
}
