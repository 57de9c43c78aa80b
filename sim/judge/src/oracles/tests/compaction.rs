//! Tests which records a compacted topic may lose. Records 1, 8 and 22 share a key, as do record 26
//! and the tombstone 5.

use super::*;

fn compacted(tombstones_expire: bool) -> HistoryBuilder {
    HistoryBuilder::new().then(Event::Compacts { tombstones_expire })
}

/// Adds non-transactional records that were acknowledged at offsets 0, 1, 2 and so on.
fn written(mut history: HistoryBuilder, apps: &[u64]) -> HistoryBuilder {
    for (offset, &app) in (0..).zip(apps) {
        history = history.sent(app, 0, None, 7, 0).acked(app, offset);
    }
    history
}

/// Returns a batch from offset 0 to `last` in which only these records remain.
fn compacted_batch(last: i64, records: &[(i64, u64)]) -> ObservedBatch {
    let apps: Vec<u64> = records.iter().map(|&(_, app)| app).collect();
    let deltas = records.iter().map(|&(at, _)| at).collect();
    ObservedBatch { last, deltas, ..plain(0, 7, 0, &apps) }
}

fn earlier_fetch(committed: bool, batches: Vec<ObservedBatch>) -> ObservedFetch {
    let end = batches.last().map_or(0, |batch| batch.last + 1);
    ObservedFetch {
        part: 0,
        committed,
        from: 0,
        asked_us: 0,
        high_watermark: end,
        last_stable: end,
        log_start: 0,
        aborted: Vec::new(),
        batches,
        is_final: false,
        broker: 0,
    }
}

#[test]
fn only_superseded_records_may_be_removed() {
    let apps = [1, 2, 8];
    written(compacted(false), &apps)
        .final_read(0, &[compacted_batch(2, &[(1, 2), (2, 8)])], &[])
        .assert_passes();
    written(compacted(false), &apps)
        .final_read(0, &[compacted_batch(2, &[(0, 1), (1, 2)])], &[])
        .assert_violates(1);
    written(compacted(false), &apps)
        .final_read(0, &[compacted_batch(2, &[(2, 8)])], &[])
        .assert_violates(1);
    written(HistoryBuilder::new(), &apps)
        .final_read(0, &[compacted_batch(2, &[(1, 2), (2, 8)])], &[])
        .assert_violates(1);
}

#[test]
fn aborted_record_may_be_removed_and_supersedes_nothing() {
    let aborted =
        || written(compacted(false), &[1]).sent(8, 0, Some(1), 9, 0).acked(8, 1).aborted(1);
    aborted().final_read(0, &[plain(0, 7, 0, &[1])], &[]).assert_passes();
    aborted().final_read(0, &[], &[]).assert_violates(1);
}

#[test]
fn tombstone_is_retained_until_it_expires() {
    let apps = [26, 5, 2];
    let gone = compacted_batch(2, &[(2, 2)]);
    written(compacted(true), &apps).final_read(0, std::slice::from_ref(&gone), &[]).assert_passes();
    written(compacted(false), &apps).final_read(0, &[gone], &[]).assert_violates(1);
}

#[test]
fn remaining_records_keep_their_offsets_and_producer() {
    let seen = || {
        written(compacted(false), &[1, 2, 8])
            .fetched(earlier_fetch(true, vec![plain(0, 7, 0, &[1, 2, 8])]))
    };
    seen().final_read(0, &[compacted_batch(2, &[(1, 2), (2, 8)])], &[]).assert_passes();
    seen().final_read(0, &[compacted_batch(2, &[(0, 2), (2, 8)])], &[]).assert_violates(1);
    seen()
        .final_read(0, &[ObservedBatch { pid: 9, ..compacted_batch(2, &[(1, 2), (2, 8)]) }], &[])
        .assert_violates(1);
}

#[test]
fn fetched_unacknowledged_record_must_be_retained() {
    let seen = || {
        compacted(false)
            .sent(1, 0, None, 7, 0)
            .sent(2, 0, None, 7, 0)
            .fetched(earlier_fetch(true, vec![plain(0, 7, 0, &[1, 2])]))
    };
    seen().final_read(0, &[compacted_batch(1, &[(0, 1), (1, 2)])], &[]).assert_passes();
    seen().final_read(0, &[compacted_batch(1, &[(1, 2)])], &[]).assert_violates(1);
}

#[test]
fn marker_must_outlive_its_transaction_records() {
    let seen = |log: &[ObservedBatch]| {
        compacted(true)
            .then(Event::Begun { txn: 1, id: 1 })
            .sent(1, 0, Some(1), 7, 0)
            .acked(1, 0)
            .committed(1)
            .fetched(earlier_fetch(false, vec![data(0, 7, 0, 0, &[1]), marker(1, 7, 1, true)]))
            .final_read(0, log, &[])
    };
    seen(&[data(0, 7, 0, 0, &[1]), marker(1, 7, 1, true)]).assert_passes();
    seen(&[data(0, 7, 0, 0, &[1]), plain(1, -1, -1, &[])]).assert_violates(1);
}

#[test]
fn o12_reports_retained_record_missing_after_recovery() {
    let recovered = |batches| Event::Recovered { part: 0, log_start: 0, batches };
    let fetched = || {
        written(compacted(false), &[1, 2, 8])
            .fetched(earlier_fetch(true, vec![plain(0, 7, 0, &[1, 2, 8])]))
    };
    fetched().then(recovered(vec![compacted_batch(2, &[(1, 2), (2, 8)])])).assert_passes();
    fetched().then(recovered(vec![compacted_batch(2, &[(0, 1), (1, 2)])])).assert_violates(12);
    fetched().then(recovered(Vec::new())).assert_violates(12);
}

#[test]
fn deleted_key_must_not_return_when_its_tombstone_expires() {
    let remains = compacted_batch(2, &[(0, 26), (2, 2)]);
    written(compacted(true), &[26, 5, 2]).final_read(0, &[remains], &[]).assert_violates(1);
}

#[test]
fn aborted_tombstone_does_not_excuse_the_loss_of_a_value() {
    let sent = || written(compacted(true), &[26]).sent(5, 0, Some(1), 9, 0).acked(5, 1);
    sent().committed(1).final_read(0, &[], &[]).assert_passes();
    sent().aborted(1).final_read(0, &[], &[]).assert_violates(1);
}

#[test]
fn aborted_record_supersedes_nothing_in_a_recovered_log() {
    let batches = vec![data(1, 9, 0, 0, &[8]), marker(2, 9, 1, false)];
    let aborted = written(compacted(false), &[1]).sent(8, 0, Some(1), 9, 0).acked(8, 1).aborted(1);
    aborted.then(Event::Recovered { part: 0, log_start: 0, batches }).assert_violates(12);
}

#[test]
fn aborted_output_does_not_count_as_a_compacted_one() {
    let mut builder = pipeline(1).then(Event::Compacts { tombstones_expire: false });
    builder.history.entries.iter_mut().for_each(|entry| {
        if let Event::Sent { app: 2, txn, .. } = &mut entry.event {
            *txn = Some(99);
        }
    });
    builder.aborted(99).final_read(1, &[], &[]).assert_violates(11);
}

#[test]
fn log_may_start_after_a_record_whose_replacement_is_deleted_later() {
    let starting_at = |start| ObservedFetch {
        from: start,
        log_start: start,
        high_watermark: 2,
        last_stable: 2,
        ..earlier_fetch(false, Vec::new())
    };
    let history =
        |apps| written(compacted(false), apps).then(Event::Fetched(Box::new(starting_at(1))));
    history(&[1, 8]).assert_passes();
    history(&[1, 2]).assert_violates(1);
}
