//! Requests that several checks send.

use kacrab_protocol::generated as k;
use kacrab_protocol::uuid::KafkaUuid;
use verdict_collections::IndirectSort;
use verdict_core::wire::Request;

use super::harness::request;
use super::{BrokerHarness, CheckFailure, CheckResult};
pub(super) use crate::requests::text;
use crate::requests::{creatable_topic, delete_topic, produce_request};
use crate::workloads::client::error_codes::NONE;
use crate::workloads::client::records::{BatchProducer, padded, validated};

/// A partition of a topic, with a borrowed topic name.
#[derive(Clone, Copy, Debug)]
pub(super) struct TopicPartitionRef<'a> {
    /// The topic name.
    pub(super) topic: &'a str,
    /// The partition index.
    pub(super) partition: i32,
}

impl<'a> TopicPartitionRef<'a> {
    /// Pairs a topic name with a partition index.
    pub(super) const fn new(topic: &'a str, partition: i32) -> Self {
        Self { topic, partition }
    }
}

/// Creates a topic with the given configuration and returns its id.
pub(super) fn create(
    harness: &mut BrokerHarness<'_>,
    name: &str,
    partitions: i32,
    overrides: &[(&str, &str)],
) -> CheckResult<KafkaUuid> {
    let topic = creatable_topic(name, partitions, overrides);
    let request =
        k::CreateTopicsRequestData { topics: vec![topic], timeout_ms: 5_000, ..Default::default() };
    let response = request!(harness, 7, CreateTopics(request));
    super::harness::check_eq("error code of CreateTopics", response.topics[0].error_code, 0)?;
    Ok(response.topics[0].topic_id)
}

pub(super) fn delete(harness: &mut BrokerHarness<'_>, name: &str) -> CheckResult {
    harness.expect_code(5, delete_topic(name), NONE)
}

/// Builds a Produce request with one batch of records with the given ids, each padded by `pad`
/// bytes.
pub(super) fn produce(
    id: Option<&str>,
    at: TopicPartitionRef<'_>,
    writer: BatchProducer,
    at_ms: i64,
    apps: &[u64],
    pad: usize,
) -> Request {
    produce_bytes(id, at, padded(writer, at_ms, apps, pad))
}

/// Builds a Produce request for an encoded batch.
pub(super) fn produce_bytes(
    id: Option<&str>,
    at: TopicPartitionRef<'_>,
    batch: bytes::Bytes,
) -> Request {
    let TopicPartitionRef { topic, partition } = at;
    let records = validated(batch, 11);
    Request::Produce(produce_request(id, 5_000, [(topic, vec![(partition, records)])]))
}

pub(super) fn describe_group(
    harness: &mut BrokerHarness<'_>,
    group: &str,
) -> CheckResult<k::describe_groups_response::DescribedGroup> {
    let request = k::DescribeGroupsRequestData { groups: vec![text(group)], ..Default::default() };
    let mut actual = request!(harness, 6, DescribeGroups(request));
    let mut actual = actual
        .groups
        .pop()
        .ok_or_else(|| CheckFailure("DescribeGroups response contains no group".to_owned()))?;
    actual.members.order_by(|a, b| a.member_id.as_str().cmp(b.member_id.as_str()));
    Ok(actual)
}

/// Returns the protocol type, state and type of a group, if it is listed.
pub(super) fn list_group(
    harness: &mut BrokerHarness<'_>,
    group: &str,
) -> CheckResult<Option<k::list_groups_response::ListedGroup>> {
    let groups = request!(harness, 5, ListGroups(Default::default())).groups;
    Ok(groups.into_iter().find(|listed| listed.group_id.as_str() == group))
}
