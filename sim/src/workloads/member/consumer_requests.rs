//! Builds the requests of consumer group members (KIP-848) and extracts values from the responses.

use kacrab_protocol::generated as k;
use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::types::TopicId;
use verdict_core::wire::{Request, Response};

use super::classic_requests::MemberIdentity;
use crate::history::PartitionNumber;
use crate::requests::{SIDE_TOPIC, TOPIC, offset_fetch_of, text};

/// Partitions by topic ID.
pub(super) type PartitionsByTopic = ChunkMap<TopicId, ChunkSet<i32>>;

/// A member's subscription.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Subscription {
    topics: Option<&'static [&'static str]>,
    regex: Option<&'static str>,
}

/// The default subscription, followed by those that a member may switch to. Regular expressions
/// need version 1. The last one is invalid.
const SUBSCRIPTIONS: [Subscription; 8] = [
    Subscription { topics: Some(&[TOPIC]), regex: None },
    Subscription { topics: Some(&[TOPIC, SIDE_TOPIC]), regex: None },
    Subscription { topics: Some(&[SIDE_TOPIC]), regex: None },
    Subscription { topics: Some(&[TOPIC]), regex: Some("u.*") },
    Subscription { topics: None, regex: Some("t|u") },
    Subscription { topics: None, regex: Some("t") },
    Subscription { topics: Some(&[SIDE_TOPIC]), regex: Some("[a-t]") },
    Subscription { topics: Some(&[TOPIC]), regex: Some("(") },
];

impl Subscription {
    /// Returns the number of subscriptions available in a version of ConsumerGroupHeartbeat.
    pub(super) const fn count(version: i16) -> u32 {
        if version >= 1 { SUBSCRIPTIONS.len() as u32 } else { 3 }
    }

    /// Returns the nth subscription. Subscription 0 is the main topic only.
    pub(super) fn nth(nth: u32) -> Self {
        SUBSCRIPTIONS.get(nth as usize).copied().unwrap_or(SUBSCRIPTIONS[0])
    }
}

/// The server assignors to request: the broker's default, its two assignors, and an unsupported
/// one.
pub(super) const ASSIGNORS: [Option<&str>; 4] = [None, Some("range"), Some("uniform"), Some("no")];

#[derive(Clone, Copy, Debug)]
pub(super) struct HeartbeatConfig {
    pub(super) rebalance_ms: i32,
    pub(super) subscription: Subscription,
    pub(super) rack: Option<&'static str>,
    pub(super) assignor: Option<&'static str>,
}

/// The optional fields of a heartbeat. `None` means unchanged.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct HeartbeatFields<'a> {
    pub(super) config: Option<HeartbeatConfig>,
    pub(super) owned: Option<&'a PartitionsByTopic>,
}

/// The member epoch for leaving the group.
pub(super) const LEAVE_GROUP_MEMBER_EPOCH: i32 = -1;
/// The member epoch with which a static member leaves temporarily.
pub(super) const LEAVE_GROUP_STATIC_MEMBER_EPOCH: i32 = -2;

pub(super) fn heartbeat(
    membership: &MemberIdentity,
    epoch: i32,
    version: i16,
    fields: HeartbeatFields<'_>,
) -> Request {
    let owned = fields.owned.map(|owned| {
        let topic = |(id, partitions): (&TopicId, &ChunkSet<i32>)| {
            k::consumer_group_heartbeat_request::TopicPartitions {
                topic_id: id.to_kafka(),
                partitions: partitions.iter().copied().collect(),
                ..Default::default()
            }
        };
        owned.iter().map(topic).collect()
    });
    let mut data = k::ConsumerGroupHeartbeatRequestData {
        group_id: text(&membership.group),
        member_id: text(&membership.member),
        member_epoch: epoch,
        instance_id: membership.instance.as_deref().map(text),
        rebalance_timeout_ms: -1,
        topic_partitions: owned,
        ..Default::default()
    };
    if let Some(HeartbeatConfig { rebalance_ms, subscription, rack, assignor }) = fields.config {
        let topics = subscription.topics.unwrap_or(&[]);
        data.rebalance_timeout_ms = rebalance_ms;
        data.subscribed_topic_names = Some(topics.iter().map(|topic| text(topic)).collect());
        if version >= 1 {
            data.subscribed_topic_regex = Some(text(subscription.regex.unwrap_or("")));
        }
        data.rack_id = rack.map(text);
        data.server_assignor = assignor.map(text);
    }
    Request::ConsumerGroupHeartbeat(data)
}

/// Returns the assignment in a response, if there is one.
pub(super) fn assignment(
    data: &k::ConsumerGroupHeartbeatResponseData,
) -> Option<PartitionsByTopic> {
    let assignment = data.assignment.as_ref()?;
    let topics = assignment.topic_partitions.iter();
    Some(
        topics.map(|one| (one.topic_id.into(), one.partitions.iter().copied().collect())).collect(),
    )
}

pub(super) fn describe(group: &str) -> Request {
    Request::ConsumerGroupDescribe(k::ConsumerGroupDescribeRequestData {
        group_ids: vec![text(group)],
        ..Default::default()
    })
}

/// Builds an OffsetFetch request that includes the member ID and epoch.
pub(super) fn offset_fetch(membership: &MemberIdentity, part: PartitionNumber) -> Request {
    let mut request = offset_fetch_of(TOPIC, &membership.group, part, true);
    if let Request::OffsetFetch(data) = &mut request {
        for group in &mut data.groups {
            group.member_id = Some(text(&membership.member));
            group.member_epoch = membership.generation;
        }
    }
    request
}

/// Returns the topic ID from a Metadata response, if the topic exists.
pub(super) fn topic_id(response: &Response) -> Option<TopicId> {
    let Response::Metadata(data) = response else { return None };
    let topic = data.topics.first().filter(|topic| topic.error_code == 0)?;
    Some(topic.topic_id.into())
}
