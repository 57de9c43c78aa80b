//! Tests of O15: the log matches the decisions of the external database.

use super::*;

fn begun(history: HistoryBuilder) -> HistoryBuilder {
    history
        .then(Event::Begun { txn: 1, id: 9 })
        .sent(1, 0, Some(1), 7, 0)
        .acked(1, 0)
        .sent(2, 1, Some(1), 7, 0)
        .acked(2, 0)
}

fn decided(commit: bool) -> Event {
    Event::Decided { txn: 1, commit }
}

fn kept(txn: Option<u32>) -> Event {
    Event::Kept { id: 9, pid: 7, epoch: 0, txn, asked_us: u64::MAX }
}

/// Adds a final read in which both partitions end with the given marker.
fn read_with(history: HistoryBuilder, commit: bool) -> HistoryBuilder {
    let aborted: &[(i64, i64)] = if commit { &[] } else { &[(7, 0)] };
    let log = |app| [data(0, 7, 0, 0, &[app]), marker(1, 7, 1, commit)];
    history.final_read(0, &log(1), aborted).final_read(1, &log(2), aborted)
}

#[test]
fn log_that_matches_database_decision_passes() {
    for commit in [true, false] {
        let history = begun(HistoryBuilder::new()).then(decided(commit));
        let history = history.then(Event::EndAsked { txn: 1, commit });
        read_with(history, commit).assert_passes();
    }
    let recovered = begun(HistoryBuilder::new()).then(decided(true)).then(kept(Some(1)));
    read_with(recovered.then(decided(true)).committed(1), true).assert_passes();
}

#[test]
fn o15_reports_abort_of_transaction_that_database_committed() {
    let history = begun(HistoryBuilder::new()).then(decided(true));
    read_with(history.then(Event::EndAsked { txn: 1, commit: true }), false).assert_violates(15);
}

#[test]
fn o15_reports_commit_that_database_aborted_or_never_decided() {
    let history = begun(HistoryBuilder::new()).then(decided(false));
    read_with(history.then(Event::EndAsked { txn: 1, commit: true }), true).assert_violates(15);
    let history = begun(HistoryBuilder::new()).then(kept(Some(1)));
    read_with(history.then(Event::EndAsked { txn: 1, commit: true }), true).assert_violates(15);
}

#[test]
fn o15_reports_kept_transaction_that_is_not_open() {
    HistoryBuilder::new().then(kept(None)).assert_violates(15);
    let ended = begun(HistoryBuilder::new()).then(decided(true)).committed(1);
    ended.then(kept(Some(1))).assert_violates(15);
    // A delayed response may report a transaction that has ended since.
    let late = Event::Kept { id: 9, pid: 7, epoch: 0, txn: Some(1), asked_us: 0 };
    begun(HistoryBuilder::new()).then(decided(true)).committed(1).then(late).assert_passes();
}

#[test]
fn o15_is_skipped_after_disk_damage() {
    let history =
        begun(HistoryBuilder::new()).then(decided(true)).then(Event::Damaged { records: true });
    read_with(history.then(Event::EndAsked { txn: 1, commit: true }), false).assert_passes();
}
