//! Tests for offset commit, fetch, deletion and expiry in the group coordinator.

use alloc::vec;

use super::*;
use crate::time::Now;
use crate::types::{TopicId, TopicName};

pub(super) const NOW: Now = Now { at: crate::time::Timestamp(0), wall_ms: 1_000 };
const TO: RequestId = RequestId(1);

pub(super) fn in0() -> TopicPartition {
    TopicPartition::new("in", 0)
}

pub(super) fn coordinator() -> GroupCoordinator {
    let mut groups = GroupCoordinator::new(GroupConfig { partitions: 1, ..Default::default() });
    groups.load(0);
    groups.loaded(NOW, 0);
    groups
}

pub(super) fn commit_of(group: &str, offset: Offset) -> OffsetCommit {
    OffsetCommit {
        group: Arc::from(group),
        generation: -1,
        member: Arc::from(""),
        instance: None,
        retention_ms: None,
        version: 5,
        partitions: vec![CommitPartition {
            tp: in0(),
            topic_id: TopicId(7),
            offset,
            leader_epoch: 2,
            metadata: None,
        }],
    }
}

pub(super) const fn txn(producer_id: ProducerId) -> TxnOffsets {
    TxnOffsets { producer_id, producer_epoch: 0, guard: None }
}

/// Takes the next effect, which must be an append.
pub(super) fn take_append(groups: &mut GroupCoordinator) -> AppendId {
    match groups.poll_effect() {
        Some(GroupEffect::Append { id, .. }) => id,
        other => panic!("expected an append, got {other:?}"),
    }
}

fn codes(groups: &mut GroupCoordinator) -> Vec<ErrorCode> {
    match groups.poll_effect() {
        Some(GroupEffect::Reply { reply: GroupReply::Commit(parts), .. }) => parts
            .iter()
            .map(|(_, result)| result.as_ref().err().map_or(ErrorCode::None, ErrorCode::from))
            .collect(),
        other => panic!("expected a commit response, got {other:?}"),
    }
}

fn persist(groups: &mut GroupCoordinator, base_offset: Offset) -> Vec<ErrorCode> {
    let id = take_append(groups);
    groups.appended(NOW, id, Ok(base_offset));
    codes(groups)
}

fn fetch(groups: &GroupCoordinator, group: &str, require_stable: bool) -> FetchedOffset {
    groups.fetch(group, &[(in0(), TopicId(7))], require_stable).unwrap()[0].1.clone()
}

fn at(offset: Offset) -> FetchedOffset {
    FetchedOffset::Committed { offset, leader_epoch: 2, metadata: Arc::from("") }
}

#[test]
fn commit_is_visible_and_acknowledged_once_persisted() {
    let mut groups = coordinator();
    groups.commit(NOW, TO, &commit_of("g", 4));
    let id = take_append(&mut groups);
    assert_eq!(groups.poll_effect(), None);
    assert_eq!(fetch(&groups, "g", true), FetchedOffset::None);
    groups.appended(NOW, id, Ok(0));
    assert_eq!(codes(&mut groups), [ErrorCode::None]);
    assert_eq!(fetch(&groups, "g", true), at(4));
}

#[test]
fn pending_offsets_are_unstable_from_append_to_marker() {
    for (decision, after) in [(TxnDecision::Commit, at(10)), (TxnDecision::Abort, at(4))] {
        let mut groups = coordinator();
        groups.commit(NOW, TO, &commit_of("g", 4));
        persist(&mut groups, 0);
        groups.commit_txn(NOW, TO, &commit_of("g", 10), txn(5));
        assert_eq!(
            fetch(&groups, "g", true),
            FetchedOffset::Unstable,
            "appended but not persisted"
        );
        assert_eq!(persist(&mut groups, 1), [ErrorCode::None]);
        assert_eq!(fetch(&groups, "g", true), FetchedOffset::Unstable);
        assert_eq!(fetch(&groups, "g", false), at(4));
        groups.marker(0, 5, decision);
        assert_eq!(fetch(&groups, "g", true), after);
    }
}

#[test]
fn last_pending_offset_wins_and_later_markers_are_ignored_p19() {
    let mut groups = coordinator();
    groups.commit_txn(NOW, TO, &commit_of("g", 5), txn(5));
    persist(&mut groups, 0);
    groups.commit_txn(NOW, TO, &commit_of("g", 7), txn(5));
    persist(&mut groups, 1);
    groups.marker(0, 5, TxnDecision::Commit);
    assert_eq!(fetch(&groups, "g", true), at(7));
    groups.marker(0, 5, TxnDecision::Abort);
    groups.marker(0, 5, TxnDecision::Commit);
    assert_eq!(fetch(&groups, "g", true), at(7));
}

#[test]
fn later_non_transactional_commit_overrides_pending_offset() {
    let mut groups = coordinator();
    groups.commit_txn(NOW, TO, &commit_of("g", 10), txn(5));
    persist(&mut groups, 0);
    groups.commit(NOW, TO, &commit_of("g", 20));
    persist(&mut groups, 1);
    groups.marker(0, 5, TxnDecision::Commit);
    assert_eq!(fetch(&groups, "g", true), at(20));
}

#[test]
fn marker_does_not_affect_other_producers_pending_offsets_p20() {
    let mut groups = coordinator();
    for (base, producer, offset) in [(0, 5, 10), (1, 6, 20)] {
        groups.commit_txn(NOW, TO, &commit_of("g", offset), txn(producer));
        persist(&mut groups, base);
    }
    groups.marker(0, 5, TxnDecision::Commit);
    assert_eq!(fetch(&groups, "g", true), FetchedOffset::Unstable);
    assert_eq!(fetch(&groups, "g", false), at(10));
    groups.marker(0, 6, TxnDecision::Abort);
    assert_eq!(fetch(&groups, "g", true), at(10));
}

#[test]
fn commit_validation_for_group_without_members_p21() {
    use ErrorCode::{GroupIdNotFound, IllegalGeneration, None as Ok, UnknownMemberId};
    let table = [
        // group exists, transactional, version, generation, member id, expected error code
        (false, true, 5, 5, "", IllegalGeneration),
        (false, true, 6, 5, "", GroupIdNotFound),
        (false, true, 3, -1, "", Ok),
        (false, true, 6, -1, "m1", Ok),
        (false, false, 8, 0, "m1", IllegalGeneration),
        (false, false, 9, 0, "m1", GroupIdNotFound),
        (false, false, 9, -1, "", Ok),
        (true, true, 5, 5, "", UnknownMemberId),
        (true, true, 6, 1, "m1", UnknownMemberId),
        (true, true, 5, -1, "", Ok),
        (true, true, 5, -1, "m1", Ok),
        (true, false, 9, 5, "", UnknownMemberId),
        (true, false, 9, 0, "m1", UnknownMemberId),
        (true, false, 2, -1, "m1", Ok),
    ];
    for row in table {
        let (known, transactional, version, generation, member, code) = row;
        let mut groups = coordinator();
        if known {
            groups.commit(NOW, TO, &commit_of("g", 4));
            persist(&mut groups, 0);
        }
        let before = groups.clone();
        let member = Arc::from(member);
        let commit = OffsetCommit { version, generation, member, ..commit_of("g", 9) };
        if transactional {
            groups.commit_txn(NOW, TO, &commit, txn(5));
        } else {
            groups.commit(NOW, TO, &commit);
        }
        if code == Ok {
            assert_eq!(persist(&mut groups, 1), [Ok], "{row:?}");
        } else {
            assert_eq!(codes(&mut groups), [code], "{row:?}");
            assert_eq!(groups, before, "a rejected commit must not change state: {row:?}");
        }
    }
}

#[test]
fn only_transactional_commits_reject_empty_group_id() {
    let mut groups = coordinator();
    groups.commit_txn(NOW, TO, &commit_of("", 4), txn(5));
    assert_eq!(codes(&mut groups), [ErrorCode::InvalidGroupId]);
    groups.commit(NOW, TO, &commit_of("", 4));
    assert_eq!(persist(&mut groups, 0), [ErrorCode::None]);
    assert_eq!(fetch(&groups, "", true), at(4));
}

#[test]
fn metadata_limit_counts_utf_16_units_per_partition() {
    let mut groups = coordinator();
    let mut commit = commit_of("g", 4);
    let mut long = commit.partitions[0].clone();
    long.tp.partition = 1;
    // 2048 characters of two units each fit exactly; one more does not.
    commit.partitions[0].metadata = Some(Arc::from("😀".repeat(2_048)));
    long.metadata = Some(Arc::from("😀".repeat(2_048) + "x"));
    commit.partitions.push(long);
    groups.commit_txn(NOW, TO, &commit, txn(5));
    let codes = persist(&mut groups, 0);
    assert_eq!(codes, [ErrorCode::None, ErrorCode::OffsetMetadataTooLarge]);
    groups.marker(0, 5, TxnDecision::Commit);
    let all = groups.fetch_all("g", |_| TopicId(7), true).unwrap();
    assert_eq!(all.len(), 1);
}

#[test]
fn commit_without_valid_partitions_appends_nothing_p27() {
    let mut groups = coordinator();
    let mut commit = commit_of("g", 4);
    commit.partitions[0].metadata = Some(Arc::from("x".repeat(4_097)));
    groups.commit_txn(NOW, TO, &commit, txn(5));
    assert_eq!(codes(&mut groups), [ErrorCode::OffsetMetadataTooLarge]);
    assert_eq!(fetch(&groups, "g", true), FetchedOffset::None);
    assert_eq!(groups.state("g"), None);
}

#[test]
fn failed_append_leaves_no_pending_offset_and_translates_error_p27() {
    use ErrorCode as E;
    let table = [
        (E::NetworkException, E::CoordinatorLoadInProgress),
        (E::UnknownTopicOrPartition, E::CoordinatorNotAvailable),
        (E::NotEnoughReplicas, E::CoordinatorNotAvailable),
        (E::RequestTimedOut, E::CoordinatorNotAvailable),
        (E::NotLeaderOrFollower, E::NotCoordinator),
        (E::KafkaStorageError, E::NotCoordinator),
        (E::MessageTooLarge, E::UnknownServerError),
        (E::RecordListTooLarge, E::UnknownServerError),
        (E::InvalidFetchSize, E::UnknownServerError),
        (E::InvalidProducerEpoch, E::InvalidProducerEpoch),
        (E::InvalidTxnState, E::InvalidTxnState),
        (E::TransactionAbortable, E::TransactionAbortable),
        (E::ConcurrentTransactions, E::ConcurrentTransactions),
    ];
    for (log, client) in table {
        let mut groups = coordinator();
        groups.commit_txn(NOW, TO, &commit_of("g", 4), txn(5));
        let id = take_append(&mut groups);
        groups.appended(NOW, id, Err(log));
        assert_eq!(codes(&mut groups), [client]);
        assert_eq!(fetch(&groups, "g", true), FetchedOffset::None);
        assert_eq!(groups.state("g"), None);
    }
}

#[test]
fn requests_fail_while_partition_is_loading_or_not_owned() {
    let mut groups = GroupCoordinator::new(GroupConfig { partitions: 1, ..Default::default() });
    groups.commit(NOW, TO, &commit_of("g", 4));
    assert_eq!(codes(&mut groups), [ErrorCode::NotCoordinator]);
    groups.load(0);
    groups.commit_txn(NOW, TO, &commit_of("g", 4), txn(5));
    assert_eq!(codes(&mut groups), [ErrorCode::CoordinatorLoadInProgress]);
    assert_eq!(groups.fetch("g", &[], true), Err(GroupError::Loading));
    groups.loaded(NOW, 0);
    assert_eq!(groups.fetch("g", &[], true), Ok(vec![]));
}

#[test]
fn resign_fails_pending_requests_and_ignores_late_append_result() {
    let mut groups = coordinator();
    groups.commit(NOW, TO, &commit_of("g", 4));
    let id = take_append(&mut groups);
    groups.resign(0);
    assert_eq!(codes(&mut groups), [ErrorCode::NotCoordinator]);
    groups.load(0);
    groups.loaded(NOW, 0);
    groups.appended(NOW, id, Ok(0));
    assert_eq!(fetch(&groups, "g", true), FetchedOffset::None);
}

#[test]
fn offset_of_recreated_topic_is_not_returned() {
    let mut groups = coordinator();
    groups.commit(NOW, TO, &commit_of("g", 4));
    persist(&mut groups, 0);
    let other = groups.fetch("g", &[(in0(), TopicId(8))], false).unwrap();
    assert_eq!(other[0].1, FetchedOffset::None);
    let unknown = groups.fetch("g", &[(in0(), TopicId(0))], false).unwrap();
    assert_eq!(unknown[0].1, at(4));
    assert_eq!(groups.fetch_all("g", |_: &TopicName| TopicId(8), false), Ok(vec![]));
}

#[test]
fn fetch_all_lists_committed_offsets_and_reports_unstable_ones() {
    let mut groups = coordinator();
    groups.commit_txn(NOW, TO, &commit_of("g", 4), txn(5));
    persist(&mut groups, 0);
    assert_eq!(groups.fetch_all("g", |_| TopicId(7), true), Ok(vec![]));
    groups.commit(NOW, TO, &commit_of("g", 3));
    persist(&mut groups, 1);
    assert_eq!(groups.fetch_all("g", |_| TopicId(7), false).unwrap(), [(in0(), at(3))]);
    let stable = groups.fetch_all("g", |_| TopicId(7), true).unwrap();
    assert_eq!(stable, [(in0(), FetchedOffset::Unstable)]);
}

#[test]
fn retention_time_selects_value_version_1() {
    let mut groups = coordinator();
    let commit = OffsetCommit { retention_ms: Some(500), ..commit_of("g", 4) };
    groups.commit(NOW, TO, &commit);
    let Some(GroupEffect::Append { records, .. }) = groups.poll_effect() else {
        panic!("expected an append");
    };
    let value = OffsetValue::decode(records[0].1.as_ref().unwrap()).unwrap();
    assert_eq!(value.expire_timestamp_ms, Some(1_500));
    let commit = OffsetCommit { retention_ms: Some(-1), ..commit_of("g", 4) };
    groups.commit(NOW, TO, &commit);
    let Some(GroupEffect::Append { records, .. }) = groups.poll_effect() else {
        panic!("expected an append");
    };
    assert_eq!(records[0].1.as_ref().unwrap()[..2], [0, 4]);
}

#[test]
fn topic_deletion_removes_committed_and_pending_offsets() {
    let mut groups = coordinator();
    groups.commit(NOW, TO, &commit_of("g", 4));
    persist(&mut groups, 0);
    groups.commit_txn(NOW, TO, &commit_of("g", 10), txn(5));
    persist(&mut groups, 1);
    groups.topic_deleted(NOW, &in0().topic);
    let id = take_append(&mut groups);
    groups.appended(NOW, id, Ok(2));
    groups.marker(0, 5, TxnDecision::Commit);
    assert_eq!(fetch(&groups, "g", true), FetchedOffset::None);
    groups.topic_deleted(NOW, &in0().topic);
    assert_eq!(groups.poll_effect(), None);
}

#[test]
fn topics_that_are_deleted_together_share_the_limit_of_one_step() {
    let partition_of = |topic: i64| TopicPartition::new(alloc::format!("t{topic}").as_str(), 0);
    let mut groups = coordinator();
    for topic in 0..600 {
        let mut commit = commit_of("g", 4);
        commit.partitions[0].tp = partition_of(topic);
        groups.commit(NOW, TO, &commit);
        persist(&mut groups, topic);
    }
    for topic in 0..600 {
        groups.topic_deleted(NOW, &partition_of(topic).topic);
    }
    // Each topic has one group and one offset to visit.
    assert_eq!(core::iter::from_fn(|| groups.poll_effect()).count(), 500);
    groups.continue_cleanup(NOW);
    assert_eq!(core::iter::from_fn(|| groups.poll_effect()).count(), 100);
}

/// The tombstones of one write are applied in one input, so they must not accumulate while the store writes.
#[test]
fn cleanup_adds_few_tombstones_during_a_slow_write() {
    const WRITE_MS: u64 = 100;
    let mut groups = coordinator();
    for group in 0..4_000 {
        groups.commit(NOW, TO, &commit_of(&alloc::format!("g{group}"), 4));
        persist(&mut groups, group);
    }
    groups.topic_deleted(NOW, &in0().topic);
    while let Some(at) = groups.next_timeout().filter(|at| *at < NOW.at.after_ms(WRITE_MS)) {
        groups.tick(Now { at, ..NOW });
    }
    let tombstones: usize = groups.in_flight.values().map(|it| it.entries.len()).sum();
    assert!((1_000..=3_000).contains(&tombstones), "{tombstones}");
}

#[test]
fn frequent_topic_deletions_do_not_postpone_a_cleanup() {
    let mut groups = coordinator();
    groups.limit_step_items(2);
    for group in 0..5 {
        groups.commit(NOW, TO, &commit_of(&alloc::format!("g{group}"), 4));
        persist(&mut groups, group);
    }
    groups.topic_deleted(NOW, &in0().topic);
    for ms in 1..200 {
        let now = Now { at: NOW.at.after_ms(ms), ..NOW };
        groups.topic_deleted(now, &"other".into());
        groups.tick(now);
    }
    assert_eq!(groups.in_flight.values().map(|it| it.entries.len()).sum::<usize>(), 5);
}

#[test]
fn topic_deletion_removes_the_offsets_of_earlier_topics_with_its_name() {
    let mut groups = coordinator();
    let mut earlier = commit_of("g", 4);
    earlier.partitions[0].topic_id = TopicId(6);
    groups.commit(NOW, TO, &earlier);
    persist(&mut groups, 0);
    groups.topic_changed(&in0().topic, TopicId(7), 1, 1);
    groups.topic_deleted(NOW, &in0().topic);
    let id = take_append(&mut groups);
    groups.appended(NOW, id, Ok(1));
    assert_eq!(groups.committed_offset("g", &in0()), None);
}

#[test]
fn topic_deletion_removes_committed_only_and_pending_only_offsets() {
    for is_pending in [false, true] {
        let mut groups = coordinator();
        if is_pending {
            groups.commit_txn(NOW, TO, &commit_of("g", 4), txn(5));
        } else {
            groups.commit(NOW, TO, &commit_of("g", 4));
        }
        persist(&mut groups, 0);
        groups.topic_deleted(NOW, &in0().topic);
        let id = take_append(&mut groups);
        groups.appended(NOW, id, Ok(1));
        groups.marker(0, 5, TxnDecision::Commit);
        assert_eq!(fetch(&groups, "g", true), FetchedOffset::None, "pending: {is_pending}");
    }
}

#[test]
fn second_deletion_is_retried_until_the_first_is_durable() {
    let mut groups = coordinator();
    let group: GroupId = Arc::from("g");
    groups.commit(NOW, TO, &commit_of("g", 4));
    persist(&mut groups, 0);
    groups.delete_group(NOW, TO, &group);
    take_append(&mut groups);
    groups.delete_group(NOW, TO, &group);
    let rejected = GroupReply::Deleted(group.clone(), Err(GroupError::Loading));
    assert_eq!(groups.poll_effect(), Some(GroupEffect::Reply { to: TO, reply: rejected }));
    groups.delete_offsets(NOW, TO, &group, vec![in0()]);
    let rejected = GroupReply::OffsetsDeleted(Err(GroupError::Loading));
    assert_eq!(groups.poll_effect(), Some(GroupEffect::Reply { to: TO, reply: rejected }));
}

#[test]
fn strings_longer_than_32767_bytes_are_rejected() {
    let mut groups = GroupCoordinator::new(GroupConfig {
        partitions: 1,
        offset_metadata_units_max: 100_000,
        ..Default::default()
    });
    groups.load(0);
    groups.loaded(NOW, 0);
    let longest = "x".repeat(32_767);
    let too_long = "x".repeat(32_768);
    let with = |group: &str, metadata: &str| {
        let mut commit = commit_of(group, 4);
        commit.partitions[0].metadata = Some(Arc::from(metadata));
        commit
    };
    groups.commit(NOW, TO, &with(&longest, &longest));
    assert_eq!(persist(&mut groups, 0), [ErrorCode::None]);
    groups.commit(NOW, TO, &with(&too_long, ""));
    assert_eq!(codes(&mut groups), [ErrorCode::InvalidGroupId]);
    groups.commit(NOW, TO, &with("g", &too_long));
    assert_eq!(codes(&mut groups), [ErrorCode::OffsetMetadataTooLarge]);
}

#[test]
fn in_flight_append_does_not_block_expiry_of_other_groups() {
    let mut groups = coordinator();
    groups.commit(NOW, TO, &commit_of("g", 4));
    persist(&mut groups, 0);
    groups.commit(NOW, TO, &commit_of("busy", 4));
    take_append(&mut groups);
    let due = NOW.wall_ms + GroupConfig::default().offsets_retention_ms;
    groups.expire_offsets(Now { wall_ms: due, ..NOW });
    let id = take_append(&mut groups);
    groups.appended(NOW, id, Ok(1));
    assert_eq!(groups.state("g"), None);
}

fn sample_offset() -> OffsetValue {
    OffsetValue {
        offset: 4,
        leader_epoch: 2,
        metadata: Arc::from(""),
        commit_timestamp_ms: 0,
        expire_timestamp_ms: None,
        topic_id: TopicId(7),
    }
}

#[test]
fn loaded_offset_is_pending_only_if_batch_is_transactional() {
    let mut groups = GroupCoordinator::new(GroupConfig { partitions: 1, ..Default::default() });
    groups.load(0);
    let value = sample_offset();
    let key = GroupKey::Offset { group: Arc::from("g"), tp: in0() }.encode();
    let mut header = BatchHeader::decode(&[0; BatchHeader::LENGTH]).unwrap();
    header.producer_id = 5;
    let records = [(0, Some(key), Some(value.encode()))];
    groups.load_batch(0, &header, LoadedBatch::Records(&records)).unwrap();
    groups.loaded(NOW, 0);
    assert_eq!(fetch(&groups, "g", true), at(4));
}

#[test]
fn in_flight_transactional_offset_makes_only_its_group_unstable() {
    let mut groups = coordinator();
    for group in ["g", "other"] {
        groups.commit(NOW, TO, &commit_of(group, 4));
        persist(&mut groups, 0);
    }
    groups.commit_txn(NOW, TO, &commit_of("g", 10), txn(5));
    assert_eq!(fetch(&groups, "g", true), FetchedOffset::Unstable);
    assert_eq!(fetch(&groups, "other", true), at(4));
}

#[test]
fn version_1_expire_timestamp_of_minus_one_means_none() {
    let mut value = vec![0, 1];
    value.extend_from_slice(&4_i64.to_be_bytes());
    value.extend_from_slice(&[0, 0]);
    value.extend_from_slice(&7_i64.to_be_bytes());
    for (expires, expected) in [(-1_i64, None), (9, Some(9))] {
        let bytes = [&value[..], &expires.to_be_bytes()].concat();
        let decoded = OffsetValue::decode(&bytes).unwrap();
        assert_eq!((decoded.offset, decoded.commit_timestamp_ms), (4, 7));
        assert_eq!(decoded.expire_timestamp_ms, expected);
    }
}

#[test]
fn group_is_dead_during_deletion_and_unknown_afterwards() {
    let mut groups = coordinator();
    let group: GroupId = Arc::from("g");
    groups.commit_txn(NOW, TO, &commit_of("g", 4), txn(5));
    persist(&mut groups, 0);
    groups.delete_group(NOW, TO, &group);
    let rejected = GroupReply::Deleted(group.clone(), Err(GroupError::NonEmptyGroup));
    assert_eq!(groups.poll_effect(), Some(GroupEffect::Reply { to: TO, reply: rejected }));
    groups.marker(0, 5, TxnDecision::Commit);
    groups.delete_group(NOW, TO, &group);
    let id = take_append(&mut groups);
    assert_eq!(groups.state("g"), Some(GroupState::Dead));
    groups.commit(NOW, TO, &commit_of("g", 9));
    assert_eq!(codes(&mut groups), [ErrorCode::CoordinatorNotAvailable]);
    groups.appended(NOW, id, Ok(1));
    assert_eq!(groups.state("g"), None);
    assert_eq!(fetch(&groups, "g", true), FetchedOffset::None);
}

#[test]
fn deletion_of_an_empty_group_during_an_append_can_be_retried() {
    let mut groups = coordinator();
    let group: GroupId = Arc::from("g");
    groups.commit(NOW, TO, &commit_of("g", 4));
    persist(&mut groups, 0);
    groups.commit(NOW, TO, &commit_of("g", 9));
    take_append(&mut groups);
    groups.delete_group(NOW, TO, &group);
    let reply = GroupReply::Deleted(group, Err(GroupError::Loading));
    assert_eq!(groups.poll_effect(), Some(GroupEffect::Reply { to: TO, reply }));
}

#[test]
fn undecodable_record_prevents_partition_from_being_served() {
    let mut groups = GroupCoordinator::new(GroupConfig { partitions: 1, ..Default::default() });
    groups.load(0);
    let key = GroupKey::Offset { group: Arc::from("g"), tp: in0() }.encode();
    let bad = [(0, Some(key), Some(Bytes::from_static(&[0, 9])))];
    let header = BatchHeader::decode(&[0; BatchHeader::LENGTH]).unwrap();
    let loaded = groups.load_batch(0, &header, LoadedBatch::Records(&bad));
    assert_eq!(loaded, Err(RecordDecodeError::UnknownVersion(9)));
    groups.loaded(NOW, 0);
    assert_eq!(groups.fetch("g", &[], true), Err(GroupError::NotCoordinator));
}

#[test]
fn offsets_expire_after_retention_unless_transaction_is_open() {
    let at_ms = |wall_ms| Now { wall_ms, ..NOW };
    let due = NOW.wall_ms + GroupConfig::default().offsets_retention_ms;
    let mut groups = coordinator();
    groups.commit(NOW, TO, &commit_of("g", 4));
    persist(&mut groups, 0);
    groups.commit_txn(NOW, TO, &commit_of("g", 10), txn(5));
    persist(&mut groups, 1);
    groups.expire_offsets(at_ms(due));
    assert_eq!(groups.poll_effect(), None, "a transaction is open");
    groups.marker(0, 5, TxnDecision::Abort);
    groups.expire_offsets(at_ms(due - 1));
    assert_eq!(groups.poll_effect(), None, "not due yet");
    groups.expire_offsets(at_ms(due));
    let id = take_append(&mut groups);
    groups.expire_offsets(at_ms(due));
    assert_eq!(groups.poll_effect(), None, "the tombstones are in flight");
    groups.appended(NOW, id, Ok(2));
    assert_eq!(groups.state("g"), None);
}

#[test]
fn expire_timestamp_overrides_retention_time() {
    let mut groups = coordinator();
    groups.commit(NOW, TO, &OffsetCommit { retention_ms: Some(500), ..commit_of("g", 4) });
    persist(&mut groups, 0);
    groups.expire_offsets(Now { wall_ms: 1_499, ..NOW });
    assert_eq!(groups.poll_effect(), None);
    groups.expire_offsets(Now { wall_ms: 1_500, ..NOW });
    let id = take_append(&mut groups);
    groups.appended(NOW, id, Ok(1));
    assert_eq!(fetch(&groups, "g", true), FetchedOffset::None);
}

#[test]
fn group_tombstone_does_not_remove_offsets() {
    let mut groups = GroupCoordinator::new(GroupConfig { partitions: 1, ..Default::default() });
    groups.load(0);
    let group: GroupId = Arc::from("g");
    let value = sample_offset();
    let offset = GroupKey::Offset { group: group.clone(), tp: in0() }.encode();
    let records = [
        (0, Some(offset), Some(value.encode())),
        (1, Some(GroupKey::Classic(group).encode()), None),
    ];
    let mut header = BatchHeader::decode(&[0; BatchHeader::LENGTH]).unwrap();
    header.producer_id = -1;
    groups.load_batch(0, &header, LoadedBatch::Records(&records)).unwrap();
    groups.loaded(NOW, 0);
    assert_eq!(fetch(&groups, "g", true), at(4));
}
