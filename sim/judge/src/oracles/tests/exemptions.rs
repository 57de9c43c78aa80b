//! Tests that an exemption is counted where it applies, and that a violation next to it is reported.

use super::*;

#[track_caller]
fn assert_exempt(history: &HistoryBuilder, exemption: Exemption) {
    history.assert_passes();
    assert!(assess_history(&history.history).account.exemptions.contains_key(&exemption));
}

/// Returns a history in which the log start offset passes the only record after `event`.
fn emptied_after(event: Event) -> HistoryBuilder {
    let mut builder = HistoryBuilder::new()
        .sent(1, 0, None, 7, 0)
        .acked(1, 0)
        .then(event)
        .final_read(0, &[], &[]);
    for entry in &mut builder.history.entries {
        if let Event::Fetched(fetch) = &mut entry.event {
            (fetch.from, fetch.log_start, fetch.last_stable, fetch.high_watermark) = (1, 1, 1, 1);
        }
    }
    builder
}

#[test]
fn log_start_offset_alone_excuses_no_loss() {
    emptied_after(Event::Healed).assert_violates(1);
}

#[test]
fn deletion_excuses_only_its_partition_and_offsets() {
    let deleted = |part, offset| emptied_after(Event::DeletionRequested { part, offset });
    assert_exempt(&deleted(0, 1), Exemption::Deleted);
    deleted(0, 0).assert_violates(1);
    deleted(1, 1).assert_violates(1);
}

#[test]
fn retention_excuses_only_records_beyond_its_limits() {
    let retained = |ms, min_offsets| emptied_after(Event::Retention { part: 0, ms, min_offsets });
    assert_exempt(&retained(Some(3), None), Exemption::Retention);
    assert_exempt(&retained(None, Some(0)), Exemption::Retention);
    retained(Some(7), Some(1)).assert_violates(1);
}

#[test]
fn corruption_excuses_only_its_partition_until_it_is_restored() {
    let corrupted = |part| {
        let sent = HistoryBuilder::new().sent(1, 0, None, 7, 0).acked(1, 0);
        sent.then(Event::Corrupted { part: Some(part) })
    };
    assert_exempt(&corrupted(0).final_read(0, &[], &[]), Exemption::CorruptLog);
    corrupted(1).final_read(0, &[], &[]).assert_violates(1);
    corrupted(0).then(Event::Restored).final_read(0, &[], &[]).assert_violates(1);
}

#[test]
fn destroyed_data_excuses_nothing_that_happened_before() {
    let failure = || Event::Unrecovered { reason: "no start".to_owned() };
    let damage = || Event::Damaged { records: true };
    assert_exempt(&HistoryBuilder::new().then(damage()).then(failure()), Exemption::DataDestroyed);
    HistoryBuilder::new().then(failure()).then(damage()).assert_violates(12);
}

#[test]
fn lost_abort_marker_needs_the_corrupt_partition_and_a_later_commit_of_the_producer() {
    let exposed = |corrupt_part, next_pid| {
        let log =
            [data(0, 7, 0, 0, &[1]), data(1, next_pid, 0, 1, &[2]), marker(2, next_pid, 0, true)];
        HistoryBuilder::new()
            .sent(1, 0, Some(1), 7, 0)
            .aborted(1)
            .then(Event::Corrupted { part: Some(corrupt_part) })
            .then(Event::Damaged { records: false })
            .then(Event::Damaged { records: true })
            .sent(2, 0, Some(2), next_pid, 0)
            .committed(2)
            .final_read(0, &log, &[])
    };
    assert_exempt(&exposed(0, 7), Exemption::DataDestroyed);
    exposed(1, 7).assert_violates(4);
    exposed(0, 8).assert_violates(4);
}

#[test]
fn lost_checkpoints_do_not_excuse_a_broker_that_never_starts() {
    let stuck = Event::Stuck { reason: "no start".to_owned() };
    HistoryBuilder::new().then(Event::Damaged { records: false }).then(stuck).assert_violates(14);
}

/// Returns a history in which the second batch of a producer is rejected for its sequence.
fn second_batch_rejected(producer_expiration_ms: u64, txn: u32) -> HistoryBuilder {
    HistoryBuilder::new()
        .then(Event::ProducerSettings {
            producer_expiration_ms,
            id_expiration_ms: 1 << 40,
            first_epoch: 0,
        })
        .sent(1, 0, Some(1), 7, 0)
        .acked(1, 0)
        .sent(2, 0, Some(txn), 7, 0)
        .then(Event::Refused { code: 45, id: None, pid: 7, epoch: 0, batch: Some((2, 0)) })
}

#[test]
fn producer_may_be_rejected_only_after_its_expiration() {
    assert_exempt(&second_batch_rejected(3, 1), Exemption::ProducerExpired);
    second_batch_rejected(4, 1).assert_violates(13);
}

#[test]
fn first_batch_may_be_missing_only_after_an_expiry_and_a_restart() {
    let history = |producer_expiration_ms, between| {
        HistoryBuilder::new()
            .then(Event::ProducerSettings {
                producer_expiration_ms,
                id_expiration_ms: 1 << 40,
                first_epoch: 0,
            })
            .sent(1, 0, None, 7, 0)
            .then(Event::Sent { app: 2, part: 0, txn: None, pid: 7, epoch: 0, sequence: 1 })
            .then(between)
            .acked(2, 1)
            .final_read(0, &[marker(0, 7, 0, false), plain(1, 7, 1, &[2])], &[])
            .violated_oracles()
    };
    assert!(!history(3, Event::Crashed).contains(&3));
    assert!(history(100, Event::Crashed).contains(&3));
    assert!(history(3, Event::Restored).contains(&3));
}

#[test]
fn late_retry_excuses_only_the_first_batch_of_a_transaction() {
    assert_exempt(&second_batch_rejected(100, 2), Exemption::LateClassicRetry);
    second_batch_rejected(100, 1).assert_violates(13);
}

#[test]
fn stable_read_of_a_pending_offset_is_reported() {
    let read = || {
        HistoryBuilder::new()
            .then(Event::OffsetAsked { group: 0, part: 0, offset: 5, txn: Some(1), owner: None })
            .then(Event::OffsetEnded { group: 0, part: 0, offset: 5, outcome: OpOutcome::Ok })
            .then(Event::OffsetSeen {
                group: 0,
                part: 0,
                offset: -1,
                asked_us: 2_500,
                is_final: false,
            })
    };
    read().committed(1).assert_passes();
    read().then(Event::StableRead).aborted(1).assert_passes();
    read().then(Event::StableRead).committed(1).assert_violates(11);
}

#[test]
fn history_is_incomplete_until_every_partition_has_been_read() {
    let incomplete = |builder: &HistoryBuilder| assess_history(&builder.history).incomplete;
    let log = |app| [data(0, 7, 0, 0, &[app]), marker(1, 7, 1, true)];
    assert_eq!(incomplete(&HistoryBuilder::new()), Some(Incomplete::NoRecords));
    let partly_read = committed_transaction().final_read(0, &log(1), &[]);
    assert_eq!(incomplete(&partly_read), Some(Incomplete::NoFinalRead(1)));
    assert_eq!(incomplete(&partly_read.final_read(1, &log(2), &[])), None);
}

#[test]
fn group_may_skip_only_a_record_whose_deletion_was_requested() {
    let aborted = [data(0, 7, 0, 0, &[2]), marker(1, 7, 1, false)];
    let skipped = |part, offset| {
        let mut builder = pipeline(1).then(Event::Members).final_read(1, &aborted, &[(7, 0)]);
        let entries = &mut builder.history.entries;
        let commit =
            entries.iter().position(|it| matches!(it.event, Event::OffsetAsked { .. })).unwrap();
        let mut deletion = entries[commit].clone();
        deletion.event = Event::DeletionRequested { part, offset };
        entries.insert(commit, deletion);
        builder
    };
    assert_exempt(&skipped(0, 1), Exemption::Deleted);
    skipped(0, 0).assert_violates(11);
    skipped(1, 1).assert_violates(11);
    let mut standalone = skipped(0, 1);
    standalone.history.entries.retain(|entry| entry.event != Event::Members);
    standalone.assert_violates(11);
    let too_late =
        pipeline(1).then(Event::Members).then(Event::DeletionRequested { part: 0, offset: 1 });
    too_late.final_read(1, &aborted, &[(7, 0)]).assert_violates(11);
}

#[test]
fn commits_after_the_faults_are_not_counted() {
    let builder = committed_transaction().then(Event::Healed).committed(2);
    assert_eq!(assess_history(&builder.history).account.commits.total, 1);
}

#[test]
fn generations_may_restart_only_in_a_group_that_changed_its_protocol() {
    let restarted = |group| {
        HistoryBuilder::new()
            .then(assigned(2, 1, &[0]))
            .then(Event::LetGo { group, owner: 1, kept: vec![], protocol: GroupProtocol::Consumer })
            .then(Event::Assigned {
                group: 0,
                generation: 1,
                owner: 2,
                parts: vec![],
                asked_us: 2_500,
            })
    };
    assert_exempt(&restarted(0), Exemption::MixedProtocols);
    restarted(1).assert_violates(11);
}

#[test]
fn power_loss_excuses_only_what_was_acknowledged_after_the_last_surviving_turn() {
    let lost = |since_us| {
        let loss = Event::PowerLost { since_us, lost_us: 2_500, keeps_durable: true };
        HistoryBuilder::new().sent(1, 0, None, 7, 0).acked(1, 0).then(loss).final_read(0, &[], &[])
    };
    assert_exempt(&lost(2_000), Exemption::PowerLoss);
    lost(2_001).assert_violates(1);
}

#[test]
fn retention_excuses_nothing_after_it_has_ended() {
    let mut builder = emptied_after(Event::Healed);
    let mut setting = builder.history.entries[0].clone();
    setting.event = Event::Retention { part: 0, ms: Some(3), min_offsets: None };
    builder.history.entries.insert(0, setting.clone());
    assert_exempt(&builder, Exemption::Retention);
    setting.event = Event::Retention { part: 0, ms: None, min_offsets: None };
    builder.history.entries.insert(1, setting);
    builder.assert_violates(1);
}

#[test]
fn corrupt_partition_excuses_no_hang_on_another() {
    // Client 0 is the harness.
    for reporter in [0, 1] {
        let stuck = |part| {
            let waiting =
                HistoryBuilder::new().then(Event::Corrupted { part }).sent(1, 0, None, 7, 0);
            waiting.by(reporter, Event::Stuck { reason: "no response".to_owned() })
        };
        assert_exempt(&stuck(Some(0)), Exemption::CorruptLog);
        assert_exempt(&stuck(None), Exemption::CorruptLog);
        stuck(Some(1)).assert_violates(14);
    }
}

#[test]
fn destroyed_partition_excuses_no_loss_in_another() {
    let lost = |part| {
        let corrupted = HistoryBuilder::new()
            .sent(1, 0, None, 7, 0)
            .acked(1, 0)
            .then(Event::Corrupted { part: Some(part) });
        corrupted.then(Event::Damaged { records: true }).final_read(0, &[], &[])
    };
    assert_exempt(&lost(0), Exemption::DataDestroyed);
    lost(1).assert_violates(1);
}

#[test]
fn late_retry_excuses_nothing_unless_one_was_in_flight() {
    let mut builder = second_batch_rejected(100, 2);
    let mut attempt = builder.history.entries[1].clone();
    let ask = crate::history::TxnRequestKind::Produce { part: Some(0), adds: false };
    attempt.event = Event::TxnAsked { request: 1, conn: 1, id: 1, pid: 7, epoch: 0, ask };
    builder.history.entries.insert(2, attempt.clone());
    assert_exempt(&builder, Exemption::LateClassicRetry);
    attempt.event = Event::TxnAnswered { request: 1, code: 0, pid: -1, epoch: -1, of_old: false };
    builder.history.entries.insert(3, attempt);
    builder.assert_violates(13);
}

#[test]
fn stable_read_during_a_commit_must_not_return_the_older_offset() {
    let read = |offset| {
        HistoryBuilder::new()
            .then(Event::OffsetAsked { group: 0, part: 0, offset: 5, txn: Some(1), owner: None })
            .then(Event::OffsetEnded { group: 0, part: 0, offset: 5, outcome: OpOutcome::Ok })
            .then(Event::EndAsked { txn: 1, commit: true })
            .then(Event::OffsetSeen { group: 0, part: 0, offset, asked_us: 3_500, is_final: false })
            .then(Event::StableRead)
            .committed(1)
    };
    read(5).assert_passes();
    read(-1).assert_violates(11);
}

#[test]
fn shared_id_excuses_only_a_producer_whose_id_was_replaced() {
    let rejected = |pid| {
        HistoryBuilder::new()
            .then(Event::Initialized { id: 1, pid: 7, epoch: 0 })
            .by(2, Event::Initialized { id: 1, pid, epoch: 1 })
            .then(Event::Refused { code: 49, id: Some(1), pid: 7, epoch: 0, batch: None })
    };
    assert_exempt(&rejected(8), Exemption::SharedTransactionalId);
    rejected(7).assert_violates(13);
}

#[test]
fn high_first_epoch_excuses_no_later_producer_id() {
    let rejected = |epoch| {
        HistoryBuilder::new()
            .then(Event::ProducerSettings {
                producer_expiration_ms: 1 << 40,
                id_expiration_ms: 1 << 40,
                first_epoch: 32_760,
            })
            .then(Event::Refused { code: 49, id: Some(1), pid: 7, epoch, batch: None })
    };
    assert_exempt(&rejected(32_760), Exemption::EpochExhausted);
    rejected(0).assert_violates(13);
}

#[test]
fn request_that_changes_no_permission_excuses_nothing() {
    let served =
        |granted| {
            HistoryBuilder::new()
                .then(Event::RightAsked { write: true, granted })
                .then(Event::Tried { write: true, refused: false, asked_us: 1_500 })
        };
    assert_exempt(&served(true), Exemption::AclChangeInFlight);
    served(false).assert_violates(19);
}

#[test]
fn later_change_of_protocol_excuses_no_earlier_generation() {
    HistoryBuilder::new()
        .then(assigned(2, 1, &[0]))
        .then(Event::Assigned { group: 0, generation: 1, owner: 2, parts: vec![], asked_us: 1_500 })
        .then(Event::LetGo { group: 0, owner: 1, kept: vec![], protocol: GroupProtocol::Consumer })
        .assert_violates(11);
}

/// Returns a history that commits sequence 0, aborts sequence 1, and commits one more record.
fn sequence_after_abort(sent: i32, stored: i32) -> HistoryBuilder {
    let record = |txn: u32, sequence| Event::Sent {
        app: txn.into(),
        part: 0,
        txn: Some(txn),
        pid: 7,
        epoch: 0,
        sequence,
    };
    let log = [
        data(0, 7, 0, 0, &[1]),
        marker(1, 7, 0, true),
        data(2, 7, 0, 1, &[2]),
        marker(3, 7, 0, false),
        data(4, 7, 0, stored, &[3]),
        marker(5, 7, 0, true),
    ];
    HistoryBuilder::new()
        .then(record(1, 0))
        .acked(1, 0)
        .committed(1)
        .then(record(2, 1))
        .aborted(2)
        .then(record(3, sent))
        .acked(3, 4)
        .committed(3)
        .final_read(0, &log, &[(7, 2)])
}

#[test]
fn aborted_sequence_is_stored_again_only_if_the_producer_reused_it() {
    assert_exempt(&sequence_after_abort(1, 1), Exemption::ReusedSequence);
    assert_eq!(sequence_after_abort(2, 1).violated_oracles(), [2, 3]);
}

#[test]
fn abort_does_not_excuse_the_reuse_of_a_committed_sequence() {
    assert_eq!(sequence_after_abort(0, 0).violated_oracles(), [2, 3]);
}

#[test]
fn abandoned_records_excuse_a_late_first_sequence_unless_the_first_was_rejected() {
    let with_rejected = |rejected| {
        let sent =
            |app, sequence| Event::Sent { app, part: 0, txn: None, pid: 7, epoch: 0, sequence };
        let failed = |app| Event::SendEnded { app, outcome: OpOutcome::Failed, offset: None };
        let batch = Some((rejected, 0));
        let history = HistoryBuilder::new().then(sent(1, 0)).then(sent(2, 1)).then(sent(3, 2));
        history
            .then(Event::Refused { code: 45, id: None, pid: 7, epoch: 0, batch })
            .then(failed(1))
            .then(failed(2))
            .acked(3, 0)
            .final_read(0, &[plain(0, 7, 2, &[3])], &[])
    };
    assert_exempt(&with_rejected(2), Exemption::AbandonedFirstBatch);
    with_rejected(1).assert_violates(3);
}
