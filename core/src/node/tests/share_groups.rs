//! Tests share groups through their requests.

use alloc::vec;
use alloc::vec::Vec;

use kacrab_protocol::generated as kafka;

use super::requests::{delete_topics, find_coordinator, text};
use crate::io::{ConnId, FileError, Input, RequestId};
use crate::node::ShareCounters;
use crate::node::testing::{FailingOps, TestNode};
use crate::types::{SHARE_GROUP_STATE_TOPIC, TopicPartition};
use crate::wire::{Request, Response};

const ACCEPT: i8 = 1;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

/// The first offset, the last offset and the delivery count of acquired records.
type Delivered = Vec<(i64, i64, i16)>;

/// Starts a node whose topic `t` has three records and has been assigned to a member of group `g`.
fn start(configs: &[(&str, &str)]) -> TestNode {
    let mut node =
        TestNode::open_with(|config| config.share_coordinator_state_topic_num_partitions = 1);
    node.topic("t", 1);
    node.plain("t-0", 3);
    configure_group(&mut node, configs);
    node.succeed(4, find_coordinator("g", 0));
    node.share_heartbeat(0);
    node.pass_ms(1_000);
    assert!(node.share_heartbeat(0).assignment.is_some_and(|it| it.topic_partitions.len() == 1));
    node
}

fn configure_group(node: &mut TestNode, configs: &[(&str, &str)]) {
    use kafka::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let configs = configs.iter().map(|(name, value)| {
        AlterableConfig::default().with_name(text(name)).with_value(Some(text(value)))
    });
    let group = AlterConfigsResource::default()
        .with_resource_type(32)
        .with_resource_name(text("g"))
        .with_configs(configs.collect());
    node.succeed(
        1,
        Request::IncrementalAlterConfigs(
            kafka::IncrementalAlterConfigsRequestData::default().with_resources(vec![group]),
        ),
    );
}

const EARLIEST: (&str, &str) = ("share.auto.offset.reset", "earliest");

impl TestNode {
    fn succeed(&mut self, version: i16, request: Request) -> Response {
        let response = self.call(version, request);
        response.for_each_error(|code| panic!("error {code} in {response:?}"));
        response
    }

    fn share_heartbeat(&mut self, epoch: i32) -> kafka::ShareGroupHeartbeatResponseData {
        self.share_heartbeat_of("m", epoch)
    }

    fn share_heartbeat_of(
        &mut self,
        member: &str,
        epoch: i32,
    ) -> kafka::ShareGroupHeartbeatResponseData {
        let request = kafka::ShareGroupHeartbeatRequestData::default()
            .with_group_id(text("g"))
            .with_member_id(text(member));
        let request =
            request.with_member_epoch(epoch).with_subscribed_topic_names(Some(vec![text("t")]));
        let Response::ShareGroupHeartbeat(data) =
            self.succeed(1, Request::ShareGroupHeartbeat(request))
        else {
            panic!()
        };
        data
    }

    /// Opens a session on connection `conn`, for a member of that name, and fetches.
    fn share_fetch(&mut self, conn: u64) -> Delivered {
        use kafka::share_fetch_request::{FetchPartition, FetchTopic};
        let topic_id = self.inner.broker.meta.topic("t").unwrap().id.to_kafka();
        let request = kafka::ShareFetchRequestData {
            group_id: Some(text("g")),
            member_id: Some(text(&alloc::format!("{conn}"))),
            max_wait_ms: 100,
            max_bytes: 1 << 20,
            max_records: 500,
            batch_size: 500,
            topics: vec![
                FetchTopic::default()
                    .with_topic_id(topic_id)
                    .with_partitions(vec![FetchPartition::default()]),
            ],
            ..Default::default()
        };
        let id = self.send_over(conn, 2, Request::ShareFetch(request));
        let Response::ShareFetch(data) = self.await_response(id) else { panic!() };
        let partition = &data.responses[0].partitions[0];
        assert_eq!(partition.error_code, 0);
        partition
            .acquired_records
            .iter()
            .map(|it| (it.first_offset, it.last_offset, it.delivery_count))
            .collect()
    }

    /// Acknowledges the records from offset `first` on after [`Self::share_fetch`], and returns the error code.
    fn share_acknowledge(&mut self, conn: u64, first: i64, types: &[i8]) -> i16 {
        let id = self.send_acknowledgement(conn, first, types);
        self.acknowledgement_code(id)
    }

    fn send_acknowledgement(&mut self, conn: u64, first: i64, types: &[i8]) -> RequestId {
        use kafka::share_acknowledge_request::{
            AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
        };
        let topic_id = self.inner.broker.meta.topic("t").unwrap().id.to_kafka();
        let last_offset = first + i64::try_from(types.len()).unwrap() - 1;
        let batch = AcknowledgementBatch {
            first_offset: first,
            last_offset,
            acknowledge_types: types.to_vec(),
            ..Default::default()
        };
        let partitions =
            vec![AcknowledgePartition::default().with_acknowledgement_batches(vec![batch])];
        let request = kafka::ShareAcknowledgeRequestData {
            group_id: Some(text("g")),
            member_id: Some(text(&alloc::format!("{conn}"))),
            share_session_epoch: 1,
            is_renew_ack: types.contains(&RENEW),
            topics: vec![
                AcknowledgeTopic::default().with_topic_id(topic_id).with_partitions(partitions),
            ],
            ..Default::default()
        };
        self.send_over(conn, 2, Request::ShareAcknowledge(request))
    }

    fn acknowledgement_code(&mut self, id: RequestId) -> i16 {
        self.pass_ms(6_000);
        let Response::ShareAcknowledge(data) = self.await_response(id) else { panic!() };
        data.responses[0].partitions[0].error_code
    }

    /// Returns the start and the end of the share coordinator's log.
    fn share_state_offsets(&self) -> (i64, i64) {
        let id = self
            .inner
            .broker
            .meta
            .partition_id(&TopicPartition::new(SHARE_GROUP_STATE_TOPIC, 0))
            .unwrap();
        let log = self.inner.broker.partitions.get(&id).unwrap();
        (log.log_start(), log.log_end())
    }
}

#[test]
fn crash_keeps_acknowledgements_and_frees_the_other_records() {
    let mut node = start(&[EARLIEST]);
    assert_eq!(node.share_fetch(1), [(0, 2, 1)]);
    assert_eq!(node.share_acknowledge(1, 1, &[ACCEPT]), 0);
    assert_eq!(node.crash().share_fetch(2), [(0, 0, 1), (2, 2, 1)]);
}

#[test]
fn crash_before_the_first_acknowledgement_skips_no_record() {
    let mut node = start(&[]);
    assert_eq!(node.share_fetch(1), []);
    node.plain("t-0", 2);
    assert_eq!(node.share_fetch(1), [(3, 4, 1)]);
    assert_eq!(node.crash().share_fetch(2), [(3, 4, 1)]);
}

#[test]
fn reset_by_duration_skips_older_records() {
    let mut node = start(&[("share.auto.offset.reset", "by_duration:PT10S")]);
    node.pass_ms(20_000);
    let batch = crate::batch::BatchBuilder::new(node.wall_ms()).record(None, None, &[]).build();
    node.succeed(
        11,
        super::requests::produce(11, None, "t-0", crate::batch::ValidatedRecords::Batch(batch)),
    );
    assert_eq!(node.share_fetch(1), [(3, 3, 1)]);
}

#[test]
fn closed_connection_releases_its_records() {
    let mut node = start(&[EARLIEST]);
    assert_eq!(node.share_fetch(1), [(0, 2, 1)]);
    assert_eq!(node.share_fetch(2), []);
    node.input(Input::ConnectionClosed { conn: ConnId(1) });
    assert_eq!(node.share_fetch(2), [(0, 2, 2)]);
}

#[test]
fn acknowledgement_that_cannot_be_stored_fails_and_its_records_return() {
    let mut node = start(&[EARLIEST]);
    node.share_fetch(1);
    node.files.fail(FailingOps::Journal, FileError::NoSpace, None);
    assert_ne!(node.share_acknowledge(1, 0, &[ACCEPT; 3]), 0);
    node.files.clear_fault();
    node.pass_ms(6_000);
    assert_eq!(node.share_fetch(2), [(0, 2, 2)]);
}

#[test]
fn acknowledgement_fails_if_its_partition_is_dropped_during_the_write() {
    let mut node = start(&[EARLIEST]);
    node.share_fetch(1);
    node.files.hold_after(0);
    node.send_over(2, 5, delete_topics("t"));
    let id = node.send_acknowledgement(1, 0, &[ACCEPT, RENEW, RENEW]);
    assert!(node.take(id).is_none());
    node.release();
    assert!(node.inner.broker.meta.topic("t").is_none());
    assert_eq!(node.acknowledgement_code(id), crate::error::ErrorCode::NotLeaderOrFollower.code());
}

#[test]
fn lock_that_is_renewed_with_a_shorter_duration_expires_after_that_duration() {
    let mut node = start(&[EARLIEST, ("share.record.lock.duration.ms", "60000")]);
    node.share_fetch(1);
    configure_group(&mut node, &[("share.record.lock.duration.ms", "15000")]);
    assert_eq!(node.share_acknowledge(1, 0, &[RENEW; 3]), 0);
    node.pass_ms(15_000);
    assert_eq!(node.share_fetch(2), [(0, 2, 2)]);
}

#[test]
fn altered_offset_applies_although_an_old_session_is_still_open() {
    use kafka::alter_share_group_offsets_request as alter;
    let mut node = start(&[EARLIEST]);
    node.share_fetch(1);
    node.share_acknowledge(1, 0, &[ACCEPT; 3]);
    node.share_heartbeat(-1);
    let partitions =
        vec![alter::AlterShareGroupOffsetsRequestPartition::default().with_start_offset(1)];
    let topic = alter::AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(text("t"))
        .with_partitions(partitions);
    let request = alter::AlterShareGroupOffsetsRequestData::default()
        .with_group_id(text("g"))
        .with_topics(vec![topic]);
    node.succeed(0, Request::AlterShareGroupOffsets(request));
    assert_eq!(node.share_fetch(2), [(1, 2, 1)]);
}

/// Deletes the group `g`, and lets a new member create it again.
fn recreate_group(node: &mut TestNode) {
    node.share_heartbeat(-1);
    let request = kafka::DeleteGroupsRequestData::default().with_groups_names(vec![text("g")]);
    node.succeed(2, Request::DeleteGroups(request));
    configure_group(node, &[EARLIEST]);
    node.share_heartbeat(0);
    node.pass_ms(1_000);
}

#[test]
fn recreated_group_starts_again_although_an_old_session_is_still_open() {
    let mut node = start(&[EARLIEST]);
    node.share_fetch(1);
    node.share_acknowledge(1, 0, &[ACCEPT; 3]);
    recreate_group(&mut node);
    assert_eq!(node.share_fetch(2), [(0, 2, 1)]);
}

#[test]
fn acknowledgement_in_an_old_session_does_not_change_a_recreated_group() {
    let mut node = start(&[EARLIEST]);
    node.share_fetch(1);
    recreate_group(&mut node);
    assert_ne!(node.share_acknowledge(1, 0, &[ACCEPT; 3]), 0);
    assert_eq!(node.share_fetch(2), [(0, 2, 1)]);
}

#[test]
fn only_the_rejected_record_becomes_a_dead_letter() {
    let mut node = start(&[EARLIEST, ("errors.deadletterqueue.topic.name", "dlq.t")]);
    node.topic_with("dlq.t", 1, &[("errors.deadletterqueue.group.enable", "true")]);
    node.share_fetch(1);
    assert_eq!(node.share_acknowledge(1, 0, &[ACCEPT, REJECT, ACCEPT]), 0);
    let mut node = node.crash();
    assert_eq!(node.share_fetch(2), []);
    assert_eq!(node.ends("dlq.t-0"), (1, 1));
}

#[test]
fn pruning_leaves_one_snapshot_that_has_the_whole_state() {
    let mut node = start(&[EARLIEST]);
    for offset in [2, 1] {
        node.share_fetch(1);
        assert_eq!(node.share_acknowledge(1, offset, &[ACCEPT]), 0);
    }
    node.pass_ms(700_000);
    let (start, end) = node.share_state_offsets();
    assert_eq!(end - start, 1);
    assert_eq!(node.crash().share_fetch(2), [(0, 0, 2)]);
}

#[test]
fn state_of_a_deleted_topic_is_deleted() {
    let mut node = start(&[EARLIEST]);
    node.share_fetch(1);
    node.delete_topic("t");
    node.pass_ms(1_000_000);
    let (start, end) = node.share_state_offsets();
    assert_eq!(start, end);
}

/// Starts a node on which a member holds three records that are no longer cached.
fn start_with_dead_letter_copies() -> TestNode {
    let mut node = start(&[
        EARLIEST,
        ("errors.deadletterqueue.topic.name", "dlq.t"),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ]);
    node.topic_with("dlq.t", 1, &[("errors.deadletterqueue.group.enable", "true")]);
    let mut node = node.restart();
    assert_eq!(node.share_fetch(1), [(0, 2, 1)]);
    node
}

#[test]
fn dead_letter_waits_until_the_disk_has_space() {
    let mut node = start_with_dead_letter_copies();
    node.files.fail(FailingOps::Reads, FileError::Io, None);
    assert_eq!(node.share_acknowledge(1, 0, &[REJECT; 3]), 0);
    node.files.fail(FailingOps::Journal, FileError::NoSpace, None);
    node.pass_ms(8_000);
    assert_eq!(node.ends("dlq.t-0"), (0, 0));
    node.files.clear_fault();
    node.pass_ms(3_000);
    assert_eq!(node.ends("dlq.t-0"), (3, 3));
}

#[test]
fn dead_letter_waits_until_its_record_can_be_read() {
    let mut expected = start_with_dead_letter_copies();
    expected.share_acknowledge(1, 0, &[REJECT; 3]);
    let mut node = start_with_dead_letter_copies();
    node.files.fail(FailingOps::Reads, FileError::Io, None);
    assert_eq!(node.share_acknowledge(1, 0, &[REJECT; 3]), 0);
    assert_eq!(node.ends("dlq.t-0"), (0, 0));
    node.files.clear_fault();
    node.pass_ms(2_000);
    assert_eq!(node.ends("dlq.t-0"), (3, 3));
    assert_eq!(node.log_bytes("dlq.t"), expected.log_bytes("dlq.t"));
}

#[test]
fn dead_letters_are_split_to_fit_their_topic_or_counted_as_lost() {
    for (limit, written) in [("400", 3), ("70", 0)] {
        let mut node = start(&[EARLIEST, ("errors.deadletterqueue.topic.name", "dlq.t")]);
        node.topic_with(
            "dlq.t",
            1,
            &[("errors.deadletterqueue.group.enable", "true"), ("max.message.bytes", limit)],
        );
        node.share_fetch(1);
        assert_eq!(node.share_acknowledge(1, 0, &[REJECT; 3]), 0);
        assert_eq!(node.ends("dlq.t-0").0, written);
        assert_eq!(
            node.inner.view().metrics().share.counters.lost_dead_letters.cast_signed(),
            3 - written
        );
    }
}

#[test]
fn corrupt_record_gets_a_dead_letter_without_contents() {
    let mut node = start_with_dead_letter_copies();
    let flip_last_bit = |mut bytes: Vec<u8>| {
        *bytes.last_mut().unwrap() ^= 1;
        Some(bytes)
    };
    assert_eq!(node.files.tamper("t-0/00000000000000000000.log", flip_last_bit), 1);
    assert_eq!(node.share_acknowledge(1, 0, &[REJECT; 3]), 0);
    assert_eq!(node.ends("dlq.t-0"), (3, 3));
}

#[test]
fn metrics_count_acknowledged_records_and_expired_locks() {
    let mut node = start(&[EARLIEST]);
    node.share_fetch(1);
    node.share_acknowledge(1, 1, &[ACCEPT, REJECT]);
    node.pass_ms(30_000);
    let share = node.inner.view().metrics().share;
    let expected = ShareCounters { accepted: 1, rejected: 1, expired: 1, ..Default::default() };
    assert_eq!((share.counters, share.sessions), (expected, 1));
}

#[test]
fn metrics_have_the_same_lag_with_and_without_a_session() {
    let progress = |node: &TestNode| {
        let partitions = node.inner.view().metrics().share.partitions;
        partitions.iter().map(|it| (it.start, it.lag(), it.in_flight)).collect::<Vec<_>>()
    };
    let mut node = start(&[EARLIEST]);
    node.share_fetch(1);
    node.share_acknowledge(1, 1, &[ACCEPT]);
    assert_eq!(progress(&node), [(0, 2, 3)]);
    assert_eq!(progress(&node.crash()), [(0, 2, 0)]);
}

#[test]
fn share_fetch_acquires_only_what_the_quota_allows() {
    use kafka::alter_client_quotas_request::{EntityData, EntryData, OpData};
    let mut node = start(&[EARLIEST]);
    (0..50).for_each(|_| _ = node.plain("t-0", 3));
    let entry = EntryData::default()
        .with_entity(vec![
            EntityData::default().with_entity_type(text("client-id")).with_entity_name(None),
        ])
        .with_ops(vec![OpData::default().with_key(text("consumer_byte_rate")).with_value(50.0)]);
    let quota = kafka::AlterClientQuotasRequestData::default().with_entries(vec![entry]);
    node.succeed(1, Request::AlterClientQuotas(quota));
    let delivered = node.share_fetch(2);
    assert!(matches!(delivered[..], [(0, ..30, 1)]), "{delivered:?}");
}

#[test]
fn unacknowledged_records_survive_a_change_to_latest_and_a_crash() {
    let mut node = start(&[EARLIEST]);
    assert_eq!(node.share_fetch(1), [(0, 2, 1)]);
    configure_group(&mut node, &[("share.auto.offset.reset", "latest")]);
    assert_eq!(node.crash().share_fetch(2), [(0, 2, 1)]);
}

#[test]
fn added_partition_is_assigned_although_a_member_leaves_before_the_next_heartbeat() {
    let mut node = start(&[]);
    node.share_heartbeat_of("other", 0);
    let topic = kafka::create_partitions_request::CreatePartitionsTopic::default();
    let topic = topic.with_name(text("t")).with_count(2).with_assignments(None);
    let request = kafka::CreatePartitionsRequestData::default().with_timeout_ms(5_000);
    node.succeed(3, Request::CreatePartitions(request.with_topics(vec![topic])));
    node.share_heartbeat_of("other", -1);
    node.share_heartbeat(0);
    node.pass_ms(1_000);
    let assignment = node.share_heartbeat(0).assignment.unwrap();
    assert_eq!(assignment.topic_partitions[0].partitions, [0, 1]);
}

/// Opens a session with the partitions `0..partitions` of `t`, of which only the first exists.
fn open_large_session(node: &mut TestNode, conn: u64, member: &str, partitions: i32) -> RequestId {
    use kafka::share_fetch_request::{FetchPartition, FetchTopic};
    let topic_id = node.inner.broker.meta.topic("t").unwrap().id.to_kafka();
    let partitions = (0..partitions).map(|it| FetchPartition::default().with_partition_index(it));
    let topic = FetchTopic::default().with_topic_id(topic_id).with_partitions(partitions.collect());
    let request = kafka::ShareFetchRequestData {
        group_id: Some(text("g")),
        member_id: Some(text(member)),
        max_wait_ms: 5_000,
        max_bytes: 1 << 20,
        max_records: 500,
        topics: vec![topic],
        ..Default::default()
    };
    node.send_over(conn, 2, Request::ShareFetch(request))
}

#[test]
fn oldest_large_share_fetch_gets_its_response_early_when_their_memory_is_full() {
    let mut node = start(&[]);
    node.inner.broker.config.verdict_inflight_bytes = 133_000;
    let ids = [(1, "a"), (2, "b"), (3, "c")]
        .map(|(conn, member)| open_large_session(&mut node, conn, member, 1_000));
    node.pass_ms(100);
    assert_eq!(ids.map(|id| node.take(id).is_some()), [true, false, false]);
}

#[test]
fn large_share_session_is_rejected_when_their_memory_is_full() {
    let mut node = start(&[]);
    node.inner.broker.config.verdict_inflight_bytes = 80_000;
    let codes = [("a", 1_000), ("b", 1_000), ("c", 1_000), ("d", 100)].map(|(member, size)| {
        let id = open_large_session(&mut node, 1, member, size);
        node.pass_ms(5_000);
        let Response::ShareFetch(data) = node.await_response(id) else { panic!() };
        data.error_code
    });
    assert_eq!(codes, [0, 0, crate::error::ErrorCode::ShareSessionLimitReached.code(), 0]);
}

#[test]
fn large_share_fetch_gets_the_records_that_arrive_while_it_waits() {
    let mut node = start(&[]);
    let id = open_large_session(&mut node, 2, "a", 1_000);
    node.pass_ms(100);
    node.plain("t-0", 1);
    node.pass_ms(100);
    let Some(Response::ShareFetch(data)) = node.take(id) else { panic!() };
    assert_eq!(data.responses[0].partitions[0].acquired_records[0].first_offset, 3);
}
