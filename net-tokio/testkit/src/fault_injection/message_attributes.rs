//! The attributes of a request or response that fault triggers match on.

use std::collections::BTreeSet;
use std::sync::Arc;

use kacrab_protocol::KafkaString;
use verdict_core::types::{TopicId, TopicPartition};
use verdict_core::wire::{Request, RequestHeader, api_range};

/// The direction of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum MessageDirection {
    /// From the client to the broker.
    Request,
    /// From the broker to the client.
    Response,
}

/// The attributes of a request, which also apply to its response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MessageAttributes {
    /// The name of the API.
    pub(crate) api: &'static str,
    /// The `client.id`.
    pub(crate) client: Arc<str>,
    /// The `transactional.id`, if the request has one.
    pub(crate) id: Option<String>,
    /// The group id, if the request has one.
    pub(crate) group: Option<String>,
    /// The partitions that a request to their leader lists.
    pub(crate) partitions: Vec<TopicPartition>,
    /// The keys of its producer's latest transaction that a trigger names.
    pub(crate) keys: BTreeSet<String>,
    /// The broker that received the request.
    pub(crate) broker: usize,
}

impl MessageAttributes {
    pub(super) fn of(
        broker: usize,
        header: &RequestHeader,
        request: &Request,
        topic_name: impl Fn(&str, TopicId) -> Option<String>,
    ) -> Self {
        let text = |text: &KafkaString| Some(text.to_string());
        let (id, group) = match request {
            Request::InitProducerId(data) => (data.transactional_id.as_ref().and_then(text), None),
            Request::AddPartitionsToTxn(data) => (text(&data.v3_and_below_transactional_id), None),
            Request::AddOffsetsToTxn(data) => (text(&data.transactional_id), text(&data.group_id)),
            Request::Produce(data) => (data.transactional_id.as_ref().and_then(text), None),
            Request::TxnOffsetCommit(data) => (text(&data.transactional_id), text(&data.group_id)),
            Request::EndTxn(data) => (text(&data.transactional_id), None),
            Request::OffsetCommit(data) => (None, text(&data.group_id)),
            Request::JoinGroup(data) => (None, text(&data.group_id)),
            Request::SyncGroup(data) => (None, text(&data.group_id)),
            Request::Heartbeat(data) => (None, text(&data.group_id)),
            Request::LeaveGroup(data) => (None, text(&data.group_id)),
            Request::ConsumerGroupHeartbeat(data) => (None, text(&data.group_id)),
            Request::ShareGroupHeartbeat(data) => (None, text(&data.group_id)),
            Request::StreamsGroupHeartbeat(data) => (None, Some(data.group_id.to_string())),
            Request::ShareFetch(data) => (None, data.group_id.as_ref().and_then(text)),
            Request::ShareAcknowledge(data) => (None, data.group_id.as_ref().and_then(text)),
            Request::OffsetFetch(data) => {
                let group = data.groups.first().map_or(&data.group_id, |group| &group.group_id);
                (None, text(group))
            }
            _ => (None, None),
        };
        let api = api_range(header.api_key).map_or("", |api| api.name);
        let partitions = partitions_of(request, topic_name);
        Self {
            api,
            client: Arc::clone(&header.client_id),
            id,
            group,
            partitions,
            keys: BTreeSet::new(),
            broker,
        }
    }
}

/// The APIs whose requests go to the leader of the partitions that they list.
pub(crate) const LEADER_APIS: [&str; 5] =
    ["Produce", "Fetch", "ListOffsets", "ShareFetch", "ShareAcknowledge"];

fn partitions_of(
    request: &Request,
    topic_name: impl Fn(&str, TopicId) -> Option<String>,
) -> Vec<TopicPartition> {
    let mut all = Vec::new();
    let mut add = |name: &str, id: TopicId, indices: &mut dyn Iterator<Item = i32>| {
        if let Some(name) = topic_name(name, id) {
            all.extend(indices.map(|index| TopicPartition::new(&*name, index)));
        }
    };
    match request {
        Request::Produce(data) => data.topics.iter().for_each(|it| {
            add(it.name.as_str(), it.topic_id, &mut it.partitions.iter().map(|it| it.0));
        }),
        Request::Fetch(data) => data.topics.iter().for_each(|it| {
            let indices = &mut it.partitions.iter().map(|it| it.partition);
            add(it.topic.as_str(), it.topic_id.into(), indices);
        }),
        Request::ListOffsets(data) => data.topics.iter().for_each(|it| {
            let indices = &mut it.partitions.iter().map(|it| it.partition_index);
            add(it.name.as_str(), TopicId(0), indices);
        }),
        Request::ShareFetch(data) => data.topics.iter().for_each(|it| {
            add("", it.topic_id.into(), &mut it.partitions.iter().map(|it| it.partition_index));
        }),
        Request::ShareAcknowledge(data) => data.topics.iter().for_each(|it| {
            add("", it.topic_id.into(), &mut it.partitions.iter().map(|it| it.partition_index));
        }),
        _ => {}
    }
    all
}
