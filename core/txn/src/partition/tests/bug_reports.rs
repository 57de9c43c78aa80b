//! Regression tests for the public bug reports that involve only a partition. The `pNN` prefixes
//! are the report numbers in `docs/manual/known-kafka-bugs.md`.

use super::*;
use crate::error::ErrorCode;

const P: ProducerId = 1;
const Q: ProducerId = 2;
const R: ProducerId = 3;

#[test]
fn p01_only_retry_of_retained_batch_gets_original_offset() {
    let mut log = TestLog::new();
    for n in 0..6 {
        assert_eq!(log.send(data(P, 0, 3 * n, 3)), Ok(i64::from(3 * n)));
    }
    for n in (1..6).rev() {
        assert_eq!(log.send(data(P, 0, 3 * n, 3)), Ok(i64::from(3 * n)));
    }
    assert!(is_out_of_order(&log.send(data(P, 0, 0, 3))));
    assert!(is_out_of_order(&log.send(data(P, 0, 3, 2))));
    assert_eq!(log.send(data(P, 0, 18, 3)), Ok(18));
    assert_eq!(log.send(data(Q, 0, 0, 3)), Ok(21));
    assert_eq!(log.send(data(P, 0, 18, 3)), Ok(18));
    assert_eq!(log.partition.log_end(), 24);
}

#[test]
fn p02_retained_batches_survive_restart() {
    let mut log = TestLog::new();
    for n in 0..5 {
        log.send(data(P, 0, 3 * n, 3)).expect("in order");
    }
    log.persist();
    let snapshot = Some((15, log.partition.snapshot()));
    for snapshot in [snapshot, None] {
        let mut again = TestLog { partition: log.restarted(snapshot), batches: Vec::new() };
        assert_eq!(again.send(data(P, 0, 12, 3)), Ok(12));
        assert_eq!(again.send(data(P, 0, 3, 3)), Ok(3));
        assert_eq!(again.send(data(P, 0, 0, 3)), Ok(0));
        assert_eq!(again.send(data(P, 0, 15, 3)), Ok(15));
        assert_eq!(again.partition.log_end(), 18);
    }
}

#[test]
fn p03_second_batch_cannot_overtake_first_on_new_log() {
    let mut log = TestLog::new();
    assert!(is_out_of_order(&log.send(data(P, 0, 17, 5))));
    assert_eq!(log.send(data(P, 0, 0, 17)), Ok(0));
    assert_eq!(log.send(data(P, 0, 17, 5)), Ok(17));

    let mut used = TestLog::new();
    used.plain(1);
    assert_eq!(used.send(data(Q, 0, 17, 5)), Ok(1));
    used.persist();
    used.partition.delete_records_to(6);
    assert_eq!(used.send(data(R, 0, 9, 1)), Ok(6));
}

#[test]
fn p03_unknown_tv2_producer_must_start_at_sequence_zero() {
    let mut log = TestLog::new();
    log.plain(1);
    let verify = |log: &mut TestLog, sequence| match log
        .partition
        .begin_verification(NOW_MS, P, 0, sequence, true)
    {
        Ok(VerificationRequirement::Needed(guard)) => Some(guard),
        other => panic!("expected verification to be needed, got {other:?}"),
    };
    let guard = verify(&mut log, 5);
    assert!(is_out_of_order(&log.append(txn(P, 0, 5, 1), guard)));
    let guard = verify(&mut log, 0);
    assert!(log.append(txn(P, 0, 0, 1), guard).is_ok());
}

#[test]
fn p04_sequences_wrap() {
    let mut log = TestLog::new();
    log.plain(1);
    assert_eq!(log.send(data(P, 0, 2_147_483_640, 5)), Ok(1));
    assert_eq!(log.send(data(P, 0, 2_147_483_645, 5)), Ok(6));
    assert_eq!(log.send(data(P, 0, 2, 2)), Ok(11));
    assert!(is_out_of_order(&log.send(data(P, 0, 0, 1))));
    assert_eq!(log.send(data(P, 0, 2_147_483_645, 5)), Ok(6));
    assert_eq!(log.partition.log_end(), 13);
    let described = log.partition.producers().next().expect("P");
    assert_eq!(described.last_sequence, 3);
    let end = data(Q, 0, i32::MAX, 1);
    assert_eq!(log.send(end), Ok(13));
    assert_eq!(log.send(data(Q, 0, 0, 1)), Ok(14));
}

#[test]
fn p06_write_after_abort_cannot_open_transaction() {
    for version in [0, 2] {
        let mut log = TestLog::with(LogConfig::default());
        let Ok(VerificationRequirement::Needed(guard)) =
            log.partition.begin_verification(NOW_MS, P, 0, 0, version == 2)
        else {
            panic!("expected verification to be needed")
        };
        let marker_epoch = if version == 2 { 1 } else { 0 };
        log.append_marker(&marker(P, marker_epoch, TxnDecision::Abort, version)).expect("accepted");
        log.persist();
        let late = log.append(txn(P, 0, 0, 3), Some(guard));
        assert!(late.is_err());
        log.persist();
        assert_eq!(log.lso(), log.partition.log_end(), "no transaction is open");
    }
}

#[test]
fn p06_append_with_missing_or_wrong_guard_is_rejected() {
    let mut log = TestLog::with(LogConfig::default());
    for guard in [None, Some(VerificationGuard(99))] {
        let error = log.append(txn(P, 0, 0, 1), guard).expect_err("unverified");
        assert_eq!(ErrorCode::from(&error), ErrorCode::InvalidTxnState);
    }
    assert_eq!(log.partition.log_end(), 0);
}

#[test]
fn tv2_marker_keeps_verification_of_next_transaction() {
    let mut log = TestLog::with(LogConfig::default());
    let Ok(VerificationRequirement::Needed(guard)) =
        log.partition.begin_verification(NOW_MS, P, 1, 0, true)
    else {
        panic!("expected verification to be needed")
    };
    log.append_marker(&marker(P, 1, TxnDecision::Commit, 2)).expect("accepted");
    assert!(log.append(txn(P, 1, 0, 1), Some(guard)).is_ok());
    assert_eq!(log.partition.verifications.get(P), None);
    assert_eq!(
        log.partition.begin_verification(NOW_MS, P, 1, 1, true),
        Ok(VerificationRequirement::NotNeeded)
    );
}

/// A client downgraded from TV2. The verification left by its first epoch must not be mistaken for
/// that of the transaction after the marker.
#[test]
fn p06_marker_ends_verification_joined_by_legacy_client_at_higher_epoch() {
    let mut log = TestLog::with(LogConfig::default());
    for (epoch, supports_epoch_bump) in [(0, true), (6, false)] {
        let begun = log.partition.begin_verification(NOW_MS, P, epoch, 0, supports_epoch_bump);
        assert!(matches!(begun, Ok(VerificationRequirement::Needed(_))));
    }
    let guard = log.partition.verifications.get(P).map(|state| state.guard);
    log.append_marker(&marker(P, 6, TxnDecision::Abort, 2)).expect("accepted");
    let error = log.append(txn(P, 6, 0, 1), guard).expect_err("the transaction has ended");
    assert_eq!(ErrorCode::from(&error), ErrorCode::InvalidTxnState);
    assert_eq!(log.partition.log_end(), 1);
}

#[test]
fn abort_marker_ends_verification_joined_by_legacy_producer() {
    for before in [0, 4] {
        let mut log = TestLog::with(LogConfig::default());
        // A TV2 verification is still in flight, for an earlier epoch or the same one.
        let first = log.partition.begin_verification(NOW_MS, P, before, 0, true);
        let Ok(VerificationRequirement::Needed(guard)) = first else {
            panic!("expected verification to be needed")
        };
        assert_eq!(log.partition.begin_verification(NOW_MS, P, 4, 0, false), first);
        log.append_marker(&marker(P, 4, TxnDecision::Abort, 0)).expect("accepted");
        log.persist();
        assert!(log.append(txn(P, 4, 0, 1), Some(guard)).is_err(), "earlier epoch {before}");
        assert_eq!(log.lso(), log.partition.log_end(), "no transaction is open");
    }
}

#[test]
fn repeated_marker_ends_only_the_verifications_of_its_own_epoch() {
    let mut log = TestLog::with(LogConfig::default());
    log.partition.enable_protections(NOW_MS, &[]);
    let first = log.partition.begin_verification(NOW_MS, P, 5, 0, false);
    let Ok(VerificationRequirement::Needed(guard)) = first else { panic!("{first:?}") };
    assert_eq!(log.partition.begin_verification(NOW_MS, P, 6, 0, false), first);
    log.append_marker(&marker(P, 5, TxnDecision::Abort, 0)).expect("accepted");
    assert!(log.append(txn(P, 5, 0, 1), Some(guard)).is_err());
    assert!(log.append(txn(P, 6, 0, 1), Some(guard)).is_ok());
}

#[test]
fn batches_of_one_verification_are_appended_across_a_sequence_wrap() {
    let mut log = TestLog::with(LogConfig::default());
    log.plain(1);
    for sequences in [&[i32::MAX - 1][..], &[i32::MAX, 0]] {
        for sequence in sequences {
            log.partition.begin_verification(NOW_MS, P, 0, *sequence, false).expect("accepted");
        }
        let guard = log.partition.verifications.get(P).map(|state| state.guard);
        for sequence in sequences {
            log.append(txn(P, 0, *sequence, 1), guard).expect("accepted");
        }
        log.append_marker(&marker(P, 0, TxnDecision::Commit, 0)).expect("accepted");
        log.persist();
    }
}

#[test]
fn aborted_sequences_are_recognized_across_a_wrap() {
    let mut log = TestLog::with(LogConfig { verification_enabled: false, ..LogConfig::default() });
    log.partition.enable_protections(NOW_MS, &[]);
    log.plain(1);
    log.append(txn(P, 0, i32::MAX - 1, 3), None).expect("accepted");
    log.append_marker(&marker(P, 0, TxnDecision::Abort, 0)).expect("accepted");
    let is_rejected = |sequence| {
        let mut batch = BatchBuilder::new(0).producer(P, 0, sequence).transactional();
        batch.push(None, None, &[]);
        log.partition.check_reused_sequence(&batch.build()).is_err()
    };
    let sequences = [i32::MAX - 2, i32::MAX - 1, i32::MAX, 0, 1];
    assert_eq!(sequences.map(is_rejected), [false, true, true, true, false]);
}

#[test]
fn joined_verification_keeps_guard_and_lowest_sequence() {
    let mut log = TestLog::with(LogConfig::default());
    log.plain(1);
    let mut begin = |epoch, sequence| {
        let begun = log.partition.begin_verification(NOW_MS, P, epoch, sequence, false);
        (begun, log.partition.verifications.get(P).map(|state| state.lowest_sequence))
    };
    let (first, lowest) = begin(0, 4);
    assert_eq!(lowest, Some(4));
    assert_eq!(begin(0, 2), (first.clone(), Some(2)));
    assert_eq!(begin(0, 9), (first.clone(), Some(2)));
    assert_eq!(begin(1, 7), (first.clone(), Some(7)));
    let Ok(VerificationRequirement::Needed(guard)) = first else {
        panic!("expected verification to be needed")
    };
    assert!(is_out_of_order(&log.append(txn(P, 1, 8, 1), Some(guard))), "8 is above 7");
    assert_eq!(log.append(txn(P, 1, 7, 1), Some(guard)).map(|_| ()), Ok(()));
}

#[test]
fn verification_rejects_fenced_producer_and_is_skipped_if_open_or_disabled() {
    let mut log = TestLog::new();
    log.send(txn(P, 3, 0, 1)).expect("open");
    let begin = |log: &mut TestLog, epoch, bump| {
        log.partition.begin_verification(NOW_MS, P, epoch, 0, bump)
    };
    assert_eq!(
        begin(&mut log, 2, false),
        Ok(VerificationRequirement::NotNeeded),
        "verification is disabled"
    );
    assert!(is_fenced(&begin(&mut log, 2, true)));
    assert_eq!(begin(&mut log, 3, true), Ok(VerificationRequirement::NotNeeded), "open");
    assert!(matches!(begin(&mut log, 4, true), Ok(VerificationRequirement::Needed(_))));
}

#[test]
fn coordinator_append_needs_guard_but_no_sequence() {
    let mut log = TestLog::with(LogConfig::default());
    let offsets = batch(txn(P, 0, -1, 1), NOW_MS);
    let mut write =
        |guard| log.partition.append(NOW_MS, &offsets, AppendOrigin::Coordinator, guard);
    assert_eq!(write(None), Err(AppendError::NotVerified { producer_id: P }));
    let Ok(VerificationRequirement::Needed(guard)) =
        log.partition.begin_verification(NOW_MS, P, 0, -1, true)
    else {
        panic!("expected verification to be needed")
    };
    for expected in 0..3 {
        let new = log.partition.append(NOW_MS, &offsets, AppendOrigin::Coordinator, Some(guard));
        let Ok(AppendOutcome::New(new)) = new else {
            panic!("coordinator appends are never duplicates")
        };
        assert_eq!(new.base_offset, expected);
    }
}

#[test]
fn p07_late_marker_does_not_end_next_transaction() {
    let mut log = TestLog::new();
    log.send(txn(P, 0, 0, 3)).expect("first");
    assert_eq!(log.append_marker(&marker(P, 1, TxnDecision::Commit, 2)), Ok(3));
    log.send(txn(P, 1, 0, 3)).expect("next");
    log.persist();
    let mut legacy = log.clone();

    assert!(is_fenced(&log.append_marker(&marker(P, 1, TxnDecision::Commit, 2))));
    assert_eq!((log.lso(), log.partition.high_watermark()), (4, 7));
    assert_eq!(log.append_marker(&marker(P, 2, TxnDecision::Abort, 2)), Ok(7));
    log.persist();
    assert_eq!(log.aborted(0), [(P, 4)]);

    assert_eq!(legacy.append_marker(&marker(P, 1, TxnDecision::Commit, 0)), Ok(7));
    legacy.persist();
    assert_eq!(legacy.lso(), 8);
    assert_eq!(legacy.append_marker(&marker(P, 2, TxnDecision::Abort, 2)), Ok(8));
    legacy.persist();
    assert_eq!(legacy.aborted(0), []);
}

#[test]
fn p08_retried_marker_is_accepted() {
    let mut log = TestLog::new();
    log.send(txn(P, 0, 0, 3)).expect("first");
    for offset in 3..6 {
        assert_eq!(log.append_marker(&marker(P, 1, TxnDecision::Commit, 2)), Ok(offset));
    }
    assert_eq!(log.append_marker(&marker(P, 1, TxnDecision::Abort, 2)), Ok(6));
    log.persist();
    assert_eq!((log.lso(), log.aborted(0)), (7, Vec::new()));
}

#[test]
fn same_epoch_marker_keeps_retained_batches() {
    let mut log = TestLog::new();
    log.send(txn(P, 0, 0, 3)).expect("first");
    log.append_marker(&marker(P, 0, TxnDecision::Commit, 0)).expect("accepted");
    assert_eq!(log.send(txn(P, 0, 0, 3)), Ok(0));
    log.append_marker(&marker(P, 1, TxnDecision::Commit, 0)).expect("accepted");
    assert!(is_fenced(&log.send(txn(P, 0, 0, 3))));
}

#[test]
fn p12_last_stable_offset_advances_only_when_marker_is_durable() {
    let mut log = TestLog::new();
    log.plain(1);
    log.send(txn(P, 0, 0, 2)).expect("open");
    log.plain(1);
    assert_eq!(log.lso(), 0, "nothing is durable yet");
    log.persist();
    let bound = |log: &TestLog, isolation| log.partition.fetch_bound(isolation);
    assert_eq!(bound(&log, IsolationLevel::ReadCommitted), 1);
    assert_eq!(bound(&log, IsolationLevel::ReadUncommitted), 4);
    assert_eq!(log.aborted(0), []);
    log.append_marker(&marker(P, 0, TxnDecision::Abort, 0)).expect("accepted");
    assert_eq!(log.lso(), 1, "the marker is not durable yet");
    assert_eq!(log.partition.drain_new_aborted(), []);
    log.persist();
    assert_eq!((log.lso(), log.aborted(0)), (5, std::vec![(P, 1)]));
    assert_eq!(log.partition.drain_new_aborted().len(), 1);
    assert_eq!(log.partition.drain_new_aborted(), []);
}

#[test]
fn p14_aborted_list_covers_entire_fetch_response() {
    let mut log = TestLog::new();
    log.plain(2);
    log.send(txn(P, 0, 0, 1)).expect("@2");
    log.plain(1);
    log.send(txn(R, 0, 0, 1)).expect("@4");
    log.append_marker(&marker(P, 0, TxnDecision::Abort, 0)).expect("@5");
    log.append_marker(&marker(R, 0, TxnDecision::Abort, 0)).expect("@6");
    log.persist();
    for from in 0..=5 {
        assert_eq!(log.aborted(from), [(P, 2), (R, 4)], "from {from}");
    }
    assert_eq!(log.aborted(6), [(R, 4)]);
    assert_eq!(log.aborted(7), []);
}

#[test]
fn p15_aborted_list_is_sorted_before_and_after_restart() {
    let mut log = TestLog::new();
    log.plain(1);
    log.send(txn(P, 0, 0, 1)).expect("@1");
    log.send(txn(Q, 0, 0, 1)).expect("@2");
    log.append_marker(&marker(Q, 0, TxnDecision::Abort, 0)).expect("@3");
    log.append_marker(&marker(P, 0, TxnDecision::Abort, 0)).expect("@4");
    log.persist();
    assert_eq!(log.aborted(0), [(P, 1), (Q, 2)]);
    let again = TestLog { partition: log.restarted(None), batches: Vec::new() };
    assert_eq!(again.aborted(0), [(P, 1), (Q, 2)]);
}

#[test]
fn p22_expired_producer_can_continue_its_sequence() {
    let expiration = LogConfig {
        producer_id_expiration_ms: 100,
        verification_enabled: false,
        ..LogConfig::default()
    };
    let mut log = TestLog::with(expiration);
    log.send(data(P, 0, 0, 5)).expect("in order");
    log.send(txn(Q, 0, 0, 1)).expect("open");
    log.persist();
    log.partition.expire_producers(NOW_MS + 10_000);
    let left: Vec<_> = log.partition.producers().map(|producer| producer.producer_id).collect();
    assert_eq!(left, [Q], "a producer with an open transaction never expires");
    assert_eq!(log.send(data(P, 0, 5, 2)), Ok(6));
    assert_eq!(log.send(data(P, 0, 5, 2)), Ok(6));
    assert!(is_out_of_order(&log.send(data(P, 0, 9, 1))));
}

/// KAFKA-9144: expiration is measured from the marker, not from the data before it.
#[test]
fn p22_marker_resets_producer_expiration() {
    let expiration = LogConfig {
        producer_id_expiration_ms: 100,
        verification_enabled: false,
        ..LogConfig::default()
    };
    let mut log = TestLog::with(expiration);
    log.send(txn(P, 0, 0, 1)).expect("open");
    log.plain(500);
    log.append_marker(&marker(P, 0, TxnDecision::Commit, 1)).expect("500 ms later");
    log.persist();
    log.partition.expire_producers(NOW_MS + 550);
    assert_eq!(log.partition.producers().count(), 1, "49 ms after its marker");
    log.partition.expire_producers(NOW_MS + 700);
    assert_eq!(log.partition.producers().count(), 0);
}

#[test]
fn p25_max_epoch_marker_ends_transaction_and_fences_previous_epoch() {
    let mut log = TestLog::new();
    log.send(txn(P, 32766, 0, 1)).expect("open");
    assert_eq!(log.append_marker(&marker(P, 32767, TxnDecision::Commit, 2)), Ok(1));
    assert_eq!(log.append_marker(&marker(P, 32767, TxnDecision::Commit, 2)), Ok(2));
    assert!(is_fenced(&log.send(txn(P, 32766, 1, 1))));
}

#[test]
fn p28_snapshot_contains_only_durable_state() {
    let mut log = TestLog::new();
    log.send(data(P, 0, 0, 3)).expect("@0");
    log.send(data(P, 0, 3, 3)).expect("@3");
    log.persist();
    log.send(data(P, 0, 6, 3)).expect("in flight");
    log.send(data(Q, 0, 0, 3)).expect("in flight");
    let snapshot = Some((log.partition.high_watermark(), log.partition.snapshot()));
    let mut again = TestLog { partition: log.restarted(snapshot), batches: Vec::new() };
    assert_eq!(again.partition.log_end(), 6);
    assert_eq!(again.send(data(P, 0, 6, 3)), Ok(6));
    assert_eq!(again.partition.log_end(), 9);
}

#[test]
fn non_transactional_batch_in_open_transaction_is_rejected() {
    let mut log = TestLog::new();
    log.send(txn(P, 0, 0, 1)).expect("open");
    let error = log.send(data(P, 0, 1, 1)).expect_err("outside");
    assert_eq!(ErrorCode::from(&error), ErrorCode::InvalidTxnState);
}

#[test]
fn coordinator_epoch_is_checked_after_producer_epoch() {
    let mut log = TestLog::new();
    log.append_marker(&TxnMarker { coordinator_epoch: 5, ..marker(P, 3, TxnDecision::Commit, 0) })
        .expect("new");
    let old = TxnMarker { coordinator_epoch: 4, ..marker(P, 3, TxnDecision::Commit, 0) };
    let code = |result: Result<Offset, AppendError>| ErrorCode::from(&result.expect_err("fenced"));
    assert_eq!(code(log.append_marker(&old)), ErrorCode::TransactionCoordinatorFenced);
    let both = TxnMarker { producer_epoch: 2, ..old };
    assert_eq!(code(log.append_marker(&both)), ErrorCode::InvalidProducerEpoch);
}

#[test]
fn size_key_and_timestamp_checks_follow_topic_config() {
    let plain = batch(data(-1, -1, -1, 2), NOW_MS);
    let append_error_code = |config: LogConfig, batch: &CheckedBatch| {
        let mut partition = TestLog::with(config).partition;
        let result = partition.append(NOW_MS, batch, AppendOrigin::Client, None);
        result.map_or_else(|error| ErrorCode::from(&error), |_| ErrorCode::None)
    };
    let defaults = LogConfig::default;
    let keyless = BatchBuilder::new(NOW_MS).record(None, None, &[]).build();
    let early = BatchBuilder::new(NOW_MS - 101).record(None, None, &[]).build();
    let late = BatchBuilder::new(NOW_MS + 3_600_001).record(None, None, &[]).build();
    let timeless = BatchBuilder::new(-1).record(None, None, &[]).build();
    let strict = || LogConfig { timestamp_before_max_ms: 100, ..defaults() };
    let append_time = || LogConfig { timestamp_type: TimestampType::LogAppendTime, ..defaults() };
    let size = i32::try_from(plain.size()).expect("a small batch");
    let message = |max_message_bytes| LogConfig { max_message_bytes, ..defaults() };
    let segment = |bytes: i32| LogConfig { segment_bytes: bytes.cast_unsigned(), ..defaults() };
    for (config, batch, code) in [
        (message(size), &plain, ErrorCode::None),
        (message(size - 1), &plain, ErrorCode::MessageTooLarge),
        (segment(size), &plain, ErrorCode::None),
        (segment(size - 1), &plain, ErrorCode::RecordListTooLarge),
        (LogConfig { compacted: true, ..defaults() }, &plain, ErrorCode::None),
        (LogConfig { compacted: true, ..defaults() }, &keyless, ErrorCode::InvalidRecord),
        (strict(), &early, ErrorCode::InvalidTimestamp),
        (strict(), &timeless, ErrorCode::None),
        (defaults(), &late, ErrorCode::InvalidTimestamp),
        (append_time(), &late, ErrorCode::None),
    ] {
        assert_eq!(append_error_code(config.clone(), batch), code, "{config:?}");
    }
}

#[test]
fn append_time_is_returned_only_for_log_append_time_topics() {
    for (timestamp_type, expected) in
        [(TimestampType::CreateTime, -1), (TimestampType::LogAppendTime, NOW_MS)]
    {
        let mut log = TestLog::with(LogConfig { timestamp_type, ..LogConfig::default() });
        let Ok(AppendOutcome::New(new)) = log.append(data(P, 0, 0, 2), None) else {
            panic!("expected a new batch")
        };
        assert_eq!(new.log_append_time_ms, expected);
        assert_eq!(new.batch.header().timestamp_type(), timestamp_type);
    }
}

#[test]
fn batch_is_stored_in_topic_codec_or_producer_codec() {
    use crate::batch::Compression::{Gzip, Lz4, None as Plain};
    let sent = batch(data(P, 0, 0, 2), NOW_MS);
    for (topic_codec, stored_codec) in
        [(None, Plain), (Some(Plain), Plain), (Some(Gzip), Gzip), (Some(Lz4), Lz4)]
    {
        let mut log = TestLog::with(LogConfig { compression: topic_codec, ..LogConfig::default() });
        let result = log.partition.append(NOW_MS, &sent, AppendOrigin::Client, None);
        let Ok(AppendOutcome::New(new)) = result else { panic!("expected a new batch") };
        assert_eq!(new.batch.header().compression(), Some(stored_codec));
    }
}

#[test]
fn rejected_records_are_reported_with_index_and_kafka_message() {
    let mut log = TestLog::new();
    let future = NOW_MS + 7_200_000;
    let batch = BatchBuilder::new(future)
        .record(None, None, &[])
        .at(NOW_MS)
        .record(None, None, &[])
        .at(future)
        .record(None, None, &[])
        .build();
    let error =
        log.partition.append(NOW_MS, &batch, AppendOrigin::Client, None).expect_err("rejected");
    let text = std::format!("{error}");
    assert_eq!(text, "One or more records have been rejected due to invalid timestamp");
    let AppendError::InvalidRecords { errors, .. } = error else {
        panic!("expected InvalidRecords")
    };
    assert_eq!(errors.iter().map(|error| error.index).collect::<Vec<_>>(), [0, 2]);
    assert_eq!(
        errors[1].message,
        "Timestamp 7201000 of message with offset 2 is out of range. The timestamp should be \
         within [-9223372036854774807, 3601000]"
    );
}

#[test]
fn duplicate_returns_its_timestamp_and_changes_no_state() {
    let mut log = TestLog::new();
    log.send(data(P, 0, 0, 2)).expect("new");
    let before = log.partition.clone();
    let again = log.append(data(P, 0, 0, 2), None);
    let expected =
        AppendOutcome::Duplicate { base_offset: 0, last_offset: 1, timestamp_ms: NOW_MS };
    assert_eq!(again, Ok(expected));
    assert_eq!(log.partition, before);
}

#[test]
fn deleting_into_open_transaction_advances_last_stable_offset() {
    let mut log = TestLog::new();
    log.send(txn(P, 0, 0, 4)).expect("open");
    log.persist();
    log.partition.delete_records_to(2);
    assert_eq!((log.lso(), log.partition.log_start()), (2, 2));
    log.append_marker(&marker(P, 0, TxnDecision::Abort, 0)).expect("accepted");
    log.persist();
    assert_eq!(log.lso(), 5);
}
