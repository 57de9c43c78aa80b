//! The attributes of a request or response that fault triggers match on.

use std::sync::Arc;

use kacrab_protocol::KafkaString;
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
}

impl MessageAttributes {
    pub(crate) fn of(header: &RequestHeader, request: &Request) -> Self {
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
        Self { api, client: Arc::clone(&header.client_id), id, group }
    }
}
