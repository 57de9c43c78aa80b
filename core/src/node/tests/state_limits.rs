//! Tests the limits on the state that clients create, and the jobs that work through much state.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use kacrab_protocol::generated::join_group_request::JoinGroupRequestProtocol;
use kacrab_protocol::generated::{DeleteGroupsRequestData, JoinGroupRequestData};

use super::dynamic_config::{BROKER, DELETE, SET};
use super::error_codes::INVALID_PRODUCER_ID_MAPPING;
use super::requests::{COMMIT, TV2, TestProducer, produce, produced, text};
use crate::batch::{BatchBuilder, ValidatedRecords};
use crate::health::HealthProblem;
use crate::node::StateKind;
use crate::node::testing::{FailingOps, TestNode};
use crate::store::export::{self, ExportError};
use crate::types::TopicPartition;
use crate::wire::{Request, Response};

const POLICY_VIOLATION: i16 = 44;

impl TestNode {
    fn count(&self, kind: StateKind) -> usize {
        self.inner.view().state_usage(kind).count
    }

    /// Replaces the limit of a running node, so that a test can derive it from the state in use.
    pub(super) fn set_state_limit(&mut self, kind: StateKind, bytes: u64) {
        self.inner.broker.state_limits[kind as usize].bytes_max = bytes;
    }

    /// Sets the limit to what is in use.
    fn limit(&mut self, kind: StateKind) {
        let bytes = self.inner.view().state_usage(kind).bytes;
        self.set_state_limit(kind, bytes);
    }

    /// Commits an offset in a transaction, and returns the error code of TxnOffsetCommit.
    fn commit_to(&mut self, group: &str, to: &str) -> i16 {
        let producer = self.init_with_retries("committer");
        let code = self.txn_offset(5, "committer", producer, group, to, 1);
        if code == 0 {
            self.end(5, "committer", producer, COMMIT).unwrap();
        }
        code
    }
}

/// Returns a node with the producers 1000 and up in `t-0`.
fn with_producers(count: i64) -> TestNode {
    let mut node = TestNode::open();
    node.topic("t", 4);
    for id in 1_000..1_000 + count {
        node.write("t-0", TestProducer(id, 0), 0, 1).unwrap();
    }
    node
}

fn with_groups(count: usize) -> TestNode {
    let mut node = TestNode::open_with(|config| config.offsets_retention_minutes = 30);
    node.topic("t", 50);
    (0..count).for_each(|number| assert_eq!(node.commit_to(&format!("g{number}"), "t-0"), 0));
    node
}

#[test]
fn only_new_producers_are_rejected_at_the_limit() {
    let mut node = with_producers(8);
    node.limit(StateKind::Producers);
    assert_eq!(node.write("t-0", TestProducer(2_000, 0), 0, 1), Err(POLICY_VIOLATION));
    assert_eq!(node.init("new"), Err(POLICY_VIOLATION));
    assert_eq!(node.write("t-0", TestProducer(1_000, 0), 0, 1), Ok(0), "a retry is recognized");
    assert_eq!(node.write("t-0", TestProducer(1_000, 0), 1, 1), Ok(8));
    assert_eq!(node.plain("t-0", 1), 9);
    let usage = node.inner.view().state_usage(StateKind::Producers);
    assert_eq!((usage.rejected, usage.creators[0].count), (2, 9));
    assert_eq!(&*usage.creators[0].client_id, "test");
}

#[test]
fn existing_producer_adds_partitions_until_the_reserve_is_used() {
    let mut node = with_producers(8).restart();
    node.limit(StateKind::Producers);
    let results = ["t-1", "t-2", "t-3"].map(|to| node.write(to, TestProducer(1_007, 0), 0, 1));
    assert_eq!(results, [Ok(0), Ok(0), Err(POLICY_VIOLATION)]);
}

#[test]
fn only_new_transactional_ids_are_rejected_at_the_limit() {
    let mut node = with_producers(0);
    node.init("old").unwrap();
    node.limit(StateKind::TransactionalIds);
    assert_eq!(node.init("new"), Err(POLICY_VIOLATION));
    let producer = node.init("old").unwrap();
    node.write_as(TV2, "old", "t-0", producer, 0, 1).unwrap();
    node.end(5, "old", producer, COMMIT).unwrap();
    assert_eq!(node.count(StateKind::TransactionalIds), 1);
}

#[test]
fn new_transactional_id_replaces_the_one_that_has_been_idle_the_longest() {
    let mut node = with_producers(0);
    let producers = ["c", "a", "b"].map(|id| {
        node.pass_ms(1_000);
        node.init(id).unwrap()
    });
    node.limit(StateKind::TransactionalIds);
    node.pass_ms(3_600_000);
    node.init("d").unwrap();
    let mut node = node.restart();
    assert_eq!(node.count(StateKind::TransactionalIds), 3);
    assert_eq!(
        node.write_as(TV2, "c", "t-0", producers[0], 0, 1),
        Err(INVALID_PRODUCER_ID_MAPPING)
    );
    assert_eq!(node.write_as(TV2, "a", "t-0", producers[1], 0, 1), Ok(0));
}

#[test]
fn id_whose_producer_was_replaced_does_not_expire_early() {
    for version in [0, 2] {
        let mut node = TestNode::open_with(|config| config.transaction_version = version);
        node.init("replaced").unwrap();
        node.init("replaced").unwrap();
        node.pass_ms(1_000);
        node.init("single").unwrap();
        let mut node = node.restart();
        node.limit(StateKind::TransactionalIds);
        node.pass_ms(3_600_000);
        node.init("second").unwrap();
        assert_eq!(node.init("third"), Err(POLICY_VIOLATION));
    }
}

#[test]
fn open_transaction_does_not_expire_for_a_new_transactional_id() {
    let mut node = with_producers(0);
    let producer = node.init("old").unwrap();
    node.write_as(TV2, "old", "t-0", producer, 0, 1).unwrap();
    node.limit(StateKind::TransactionalIds);
    node.now.wall_ms += 2 * 3_600_000;
    assert_eq!(node.init("new"), Err(POLICY_VIOLATION));
    node.end(5, "old", producer, COMMIT).unwrap();
}

#[test]
fn dynamic_limit_overrides_the_static_one_across_a_restart() {
    for &kind in StateKind::ALL {
        let mut node = TestNode::open_with(|config| config.limits.set_state_bytes(kind, 5));
        assert_ne!(node.alter(BROKER, "", &[(kind.property(), SET, Some("0"))]), 0);
        assert_eq!(node.alter(BROKER, "", &[(kind.property(), SET, Some("700"))]), 0);
        let mut node = node.restart();
        assert_eq!(node.inner.view().state_usage(kind).bytes_max, 700);
        assert_eq!(node.alter(BROKER, "", &[(kind.property(), DELETE, None)]), 0);
        assert_eq!(node.inner.view().state_usage(kind).bytes_max, 5);
    }
}

#[test]
fn shorter_expiration_frees_state_within_a_second() {
    for (kind, name) in [
        (StateKind::Producers, "producer.id.expiration.ms"),
        (StateKind::TransactionalIds, "transactional.id.expiration.ms"),
        (StateKind::Groups, "offsets.retention.minutes"),
    ] {
        let mut node = with_groups(2);
        node.pass_ms(70_000);
        assert_ne!(node.count(kind), 0);
        assert_eq!(node.alter(BROKER, "", &[(name, SET, Some("1"))]), 0);
        node.pass_ms(1_000);
        assert_eq!(node.count(kind), 0, "{name}");
    }
}

#[test]
fn rejection_is_a_health_problem_until_the_limit_is_raised() {
    let mut node = with_producers(1);
    node.limit(StateKind::Producers);
    assert!(!node.inner.view().health().has(HealthProblem::StateLimit));
    node.write("t-0", TestProducer(2_000, 0), 0, 1).unwrap_err();
    let health = node.inner.view().health();
    assert!(health.has(HealthProblem::StateLimit) && health.is_ready());
    node.set_state_limit(StateKind::Producers, 1 << 20);
    assert!(!node.inner.view().health().has(HealthProblem::StateLimit));
}

#[test]
fn only_new_groups_are_rejected_at_the_limit() {
    let mut node = with_groups(2);
    node.limit(StateKind::Groups);
    assert_eq!(node.commit_to("new", "t-0"), POLICY_VIOLATION);
    let join = JoinGroupRequestData::default().with_group_id(text("new"));
    let Response::JoinGroup(joined) = node.call(5, Request::JoinGroup(join)) else { panic!() };
    assert_eq!(joined.error_code, POLICY_VIOLATION);
    let added = (1..50).take_while(|at| node.commit_to("g0", &format!("t-{at}")) == 0).count();
    assert_eq!(added, 4, "the reserve is a quarter of the limit");
    assert_eq!(node.commit_to("g0", "t-0"), 0);
}

/// Sends the first JoinGroup of a member, and returns the error code.
fn join(node: &mut TestNode, group: &str) -> i16 {
    let protocol = JoinGroupRequestProtocol::default().with_name(text("range"));
    let request = JoinGroupRequestData::default()
        .with_group_id(text(group))
        .with_session_timeout_ms(10_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(alloc::vec![protocol]);
    let Response::JoinGroup(joined) = node.call(5, Request::JoinGroup(request)) else { panic!() };
    joined.error_code
}

#[test]
fn only_the_group_with_many_members_rejects_new_ones_at_the_limit() {
    const MEMBER_ID_REQUIRED: i16 = 79;
    let mut node = with_groups(2);
    node.set_state_limit(StateKind::Groups, 200_000);
    let joined = (0..1_000).take_while(|_| join(&mut node, "g0") == MEMBER_ID_REQUIRED).count();
    assert_eq!((joined, join(&mut node, "g0")), (197, POLICY_VIOLATION));
    assert_eq!(join(&mut node, "g1"), MEMBER_ID_REQUIRED);
    node.pass_ms(11_000);
    assert_eq!(join(&mut node, "g0"), MEMBER_ID_REQUIRED, "the members have timed out");
}

#[test]
fn only_the_partition_with_many_aborts_rejects_transactions_at_the_limit() {
    let mut node = with_producers(0);
    let open = node.init("open").unwrap();
    node.write_as(TV2, "open", "t-0", open, 0, 1).unwrap();
    let mut producer = node.init("p").unwrap();
    for _ in 0..3 {
        node.write_as(TV2, "p", "t-0", producer, 0, 1).unwrap();
        producer = node.end(5, "p", producer, super::requests::ABORT).unwrap();
    }
    node.limit(StateKind::AbortedTransactions);
    assert_eq!(node.write_as(TV2, "p", "t-0", producer, 0, 1), Err(POLICY_VIOLATION));
    assert_eq!(node.write_as(TV2, "p", "t-1", producer, 0, 1), Ok(0));
    assert_eq!(node.write_as(TV2, "open", "t-0", open, 1, 1), Ok(7));
    node.delete_records("t-0", 8).unwrap();
    assert_eq!(node.write_as(TV2, "p", "t-0", producer, 0, 1), Ok(8), "deletion frees the memory");
}

#[test]
fn only_the_producer_that_keeps_aborting_waits_from_half_of_the_limit() {
    const NOT_ENOUGH_REPLICAS: i16 = 19;
    let mut node = TestNode::open_with(|config| config.verdict_protections_enable = Some(true));
    node.topic("t", 1);
    let mut producer = node.init("loop").unwrap();
    for _ in 0..20 {
        node.write_as(TV2, "loop", "t-0", producer, 0, 1).unwrap();
        producer = node.end(5, "loop", producer, super::requests::ABORT).unwrap();
    }
    let bytes = node.inner.view().state_usage(StateKind::AbortedTransactions).bytes;
    node.set_state_limit(StateKind::AbortedTransactions, 2 * bytes);
    let other = node.init("other").unwrap();
    node.write_as(TV2, "other", "t-0", other, 0, 1).unwrap();
    for _ in 0..2 {
        assert_eq!(node.write_as(TV2, "loop", "t-0", producer, 0, 1), Err(NOT_ENOUGH_REPLICAS));
        // Neither the abort of a rejected attempt nor a restart of the service changes the wait.
        node.end(5, "loop", producer, super::requests::ABORT).unwrap();
        producer = node.init_with_retries("loop");
        node.pass_ms(2_500);
    }
    node.write_as(TV2, "loop", "t-0", producer, 0, 1).unwrap();
}

#[test]
fn indexes_stay_within_their_limit_and_find_every_record() {
    let mut node = TestNode::open_with(|config| {
        config.log_index_interval_bytes = 4;
        config.limits.index_bytes = 256;
    });
    node.topic("t", 1);
    (0..2_000).for_each(|_| _ = node.plain("t-0", 1));
    node.pass_ms(61_000);
    let broker = &node.inner.broker;
    let bytes: u64 = broker.partitions.keys().map(|id| broker.store.index_bytes(*id)).sum();
    assert!(bytes < 512, "{bytes}");
    let mut node = node.crash_and_hold(0);
    node.release();
    for offset in (0..2_000).step_by(97) {
        assert_eq!(node.fetch(0, "t-0", offset).records[0], offset);
    }
}

#[test]
fn large_deletion_of_groups_reports_each_result() {
    let mut node = with_groups(1_100);
    let names: Vec<_> = (0..1_200).rev().map(|number| text(&format!("g{number}"))).collect();
    let request = DeleteGroupsRequestData::default().with_groups_names(names);
    let Response::DeleteGroups(data) = node.call(2, Request::DeleteGroups(request)) else {
        panic!()
    };
    let codes: Vec<_> = data.results.iter().map(|result| result.error_code).collect();
    assert_eq!(codes, [[69; 100].as_slice(), &[0; 1_100]].concat());
    assert_eq!(node.count(StateKind::Groups), 0);
}

#[test]
fn offsets_of_many_groups_expire_in_one_sweep() {
    let mut node = with_groups(1_100);
    node.pass_ms(41 * 60_000);
    assert_eq!(node.count(StateKind::Groups), 0);
}

#[test]
fn deferred_removal_of_offsets_spares_those_of_a_recreated_topic() {
    let mut node = with_groups(1_100);
    node.delete_topic("t");
    node.topic("t", 1);
    (990..1_000).for_each(|number| assert_eq!(node.commit_to(&format!("g{number}"), "t-0"), 0));
    node.pass_ms(1_000);
    let metrics = node.inner.view().metrics();
    assert_eq!(metrics.group_figures.iter().map(|it| it.offsets.len()).sum::<usize>(), 10);
}

#[test]
fn many_producers_expire_in_one_sweep() {
    let mut node = with_producers(4_500);
    node.write("t-3", TestProducer(1, 0), 0, 1).unwrap();
    node.now.wall_ms += 2 * 86_400_000;
    node.pass_ms(601_000);
    assert_eq!(node.count(StateKind::Producers), 0);
}

/// Returns the names and the total size of the snapshots of `t-0`.
fn snapshots(node: &TestNode) -> (Vec<String>, usize) {
    let mut paths = node.files.paths("t-0/");
    paths.retain(|path| path.ends_with(".snapshot"));
    let bytes = paths.iter().map(|path| node.files.length(path)).sum();
    (paths, bytes)
}

/// Returns a node whose snapshot of 500 producers has been extended, and whose records are deleted.
fn with_extended_snapshot() -> TestNode {
    let mut node = with_producers(500);
    node.pass_ms(61_000);
    let (paths, bytes) = snapshots(&node);
    assert_eq!(node.write("t-0", TestProducer(1_007, 0), 1, 1), Ok(500));
    node.delete_records("t-0", 501).unwrap();
    node.pass_ms(61_000);
    assert_eq!(snapshots(&node).0, paths);
    assert!((1..200).contains(&(snapshots(&node).1 - bytes)));
    node
}

#[test]
fn checkpoint_writes_only_the_producers_that_changed() {
    let mut node = with_extended_snapshot().crash();
    assert_eq!(node.write("t-0", TestProducer(1_007, 0), 1, 1), Ok(500));
    assert_eq!(node.write("t-0", TestProducer(1_008, 0), 0, 1), Ok(8));
}

#[test]
fn first_checkpoint_after_a_restart_writes_only_the_producers_that_changed() {
    let mut node = with_producers(500).restart();
    let (paths, _) = snapshots(&node);
    assert_eq!(node.write("t-0", TestProducer(1_007, 0), 1, 1), Ok(500));
    node.pass_ms(61_000);
    assert_eq!(snapshots(&node).0, paths);
    assert_eq!(node.crash().write("t-0", TestProducer(1_007, 0), 1, 1), Ok(500));
}

#[test]
fn extended_snapshot_restores_producers_without_a_checkpoint() {
    let mut node = with_extended_snapshot();
    node.files.remove_all("verdict-checkpoint");
    node.files.remove_all("checkpoint.copy");
    let mut node = node.crash();
    assert_eq!(node.write("t-0", TestProducer(1_007, 0), 1, 1), Ok(500));
}

#[test]
fn shutdown_leaves_a_snapshot_that_kafka_can_read() {
    let mut node = with_extended_snapshot();
    node.input(crate::io::Input::Stop);
    let file = node.files.get("t-0/00000000000000000501.snapshot").unwrap();
    assert_eq!(file[2..6], crc32c::crc32c(&file[6..]).to_be_bytes());
}

/// Returns the names of the exported files of `t-0`.
fn export_result(node: &TestNode) -> Result<Vec<String>, ExportError> {
    let logs =
        export::logs_in_memory(|name| node.files.get(name).cloned().unwrap_or_default().into())?;
    let logs = logs.into_iter().filter(|log| log.topic == TopicPartition::new("t", 0));
    Ok(logs.flat_map(|log| log.files).map(|file| file.target).collect())
}

#[test]
fn export_rejects_an_extended_snapshot_without_a_clean_stop() {
    assert_eq!(export_result(&with_extended_snapshot()), Err(ExportError::NotStopped));
}

#[test]
fn export_accepts_a_log_whose_deletion_failed_during_a_clean_stop() {
    let mut remaining_logs = 0;
    for changes in 0..4 {
        let mut node = with_extended_snapshot();
        node.files.hold_after(changes);
        node.send(5, super::requests::delete_topics("t"));
        node.input(crate::io::Input::Stop);
        node.files.fail(FailingOps::Journal, crate::io::FileError::NoSpace, Some(1));
        node.release();
        node.pass_ms(5_000);
        let files = export_result(&node).unwrap();
        let is_deleted = node.inner.broker.meta.topic("t").is_none();
        // Only the snapshot of a topic that exists is replaced by one that Kafka can read.
        assert_eq!(files.iter().any(|it| it.ends_with(".snapshot")), !is_deleted, "{files:?}");
        remaining_logs += u32::from(is_deleted && node.files.has_dir("t-0"));
    }
    assert!(remaining_logs > 0);
}

#[test]
fn scan_of_a_long_log_restores_its_producers_and_aborted_transactions() {
    let mut node = TestNode::open_with(|config| config.segment_bytes_max = 20_000);
    node.topic("t", 1);
    let mut producer = node.init("p").unwrap();
    for number in 0..400 {
        node.write("t-0", TestProducer(1_000 + number, 0), 0, 1).unwrap();
        node.write_as(TV2, "p", "t-0", producer, 0, 1).unwrap();
        let decision = if number % 3 == 0 { super::requests::ABORT } else { COMMIT };
        producer = node.end(5, "p", producer, decision).unwrap();
    }
    let before = (node.visible("t-0"), node.producers("t-0"));
    let mut node = node.restart_after(|files| files.remove_all(".snapshot"));
    assert_eq!((node.visible("t-0"), node.producers("t-0")), before);
    let mut node = node.restart();
    assert_eq!((node.visible("t-0"), node.producers("t-0")), before);
}

#[test]
fn expired_producers_stay_expired_and_no_crash_loses_the_others() {
    const EXPIRATION: &str = "producer.id.expiration.ms";
    let mut counts = Vec::new();
    for changes in 0..30 {
        let mut node = with_producers(5);
        node.pass_ms(200_000);
        let batch = BatchBuilder::new(node.wall_ms()).producer(7, 0, 0).record(None, None, &[]);
        let recent = produce(12, None, "t-0", ValidatedRecords::Batch(batch.build()));
        assert_eq!(produced(node.call(12, recent.clone())), Ok(5));
        node.delete_records("t-0", 6).unwrap();
        let mut node = node.restart();
        assert_eq!(node.alter(BROKER, "", &[(EXPIRATION, SET, Some("100000"))]), 0);
        node.pass_ms(1_000);
        node.files.hold_after(1 + changes);
        assert_eq!(node.alter(BROKER, "", &[(EXPIRATION, DELETE, None)]), 0);
        node.pass_ms(1_000);
        let node = node.crash();
        assert_eq!(
            node.inner.view().damage().since(0).find(|it| it.file.ends_with(".snapshot")),
            None
        );
        let mut node = node.restart();
        assert_eq!(produced(node.call(12, recent)), Ok(5));
        counts.push(node.count(StateKind::Producers));
    }
    counts.dedup();
    assert_eq!(counts, [6, 1]);
}

const HOUR_MS: u64 = 3_600_000;

/// Returns a node at its limit, whose producers 1, 2 and 3 have written an hour apart, with old timestamps.
fn with_idle_producers() -> TestNode {
    let mut node = TestNode::open_with(|config| config.verdict_protections_enable = Some(true));
    node.topic("t", 2);
    for (id, to) in [(1, "t-1"), (2, "t-0"), (3, "t-0")] {
        node.pass_ms(HOUR_MS);
        let timestamp_ms = node.wall_ms() - id * 3 * HOUR_MS.cast_signed();
        let batch = BatchBuilder::new(timestamp_ms).producer(id, 0, 0).record(None, None, &[]);
        produced(node.call(12, produce(12, None, to, ValidatedRecords::Batch(batch.build()))))
            .unwrap();
    }
    node.limit(StateKind::Producers);
    node
}

#[test]
fn new_producer_replaces_the_one_that_has_been_idle_the_longest() {
    let mut node = with_idle_producers();
    node.write("t-0", TestProducer(4, 0), 0, 1).unwrap();
    assert_eq!(["t-0", "t-1"].map(|it| node.producers(it).len()), [3, 0]);
}

#[test]
fn active_producer_with_old_timestamps_is_not_replaced() {
    let mut node = with_idle_producers();
    let results = [4, 5, 6].map(|id| node.write("t-1", TestProducer(id, 0), 0, 1).map(drop));
    assert_eq!(results, [Ok(()), Ok(()), Err(POLICY_VIOLATION)]);
    assert_eq!(node.write("t-0", TestProducer(3, 0), 0, 1), Ok(1), "a retry is recognized");
}

#[test]
fn replaced_producer_does_not_return_at_a_restart() {
    let mut node = with_idle_producers().restart();
    node.limit(StateKind::Producers);
    node.pass_ms(HOUR_MS);
    node.write("t-0", TestProducer(4, 0), 0, 1).unwrap();
    let count = node.count(StateKind::Producers);
    assert!(count <= 3);
    node.pass_ms(1_000);
    assert_eq!(node.crash().count(StateKind::Producers), count);
}

#[test]
fn producer_with_an_open_transaction_is_not_replaced() {
    let mut node = TestNode::open_with(|config| config.verdict_protections_enable = Some(true));
    node.topic("t", 1);
    let producer = node.init("open").unwrap();
    node.write_as(TV2, "open", "t-0", producer, 0, 1).unwrap();
    let now_ms = node.wall_ms();
    let broker = &mut node.inner.broker;
    broker.partitions.forget_idle_producers(0, now_ms, &mut broker.store);
    assert_eq!(node.producers("t-0").len(), 1);
}
