//! Per-resource authorization. The unauthorized entries of a request are removed and get a separate
//! error response.

use alloc::string::String;
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated as kafka;

use super::{Rights, whole};
use crate::access::Operation::{
    Alter, AlterConfigs, ClusterAction, Delete, Describe, DescribeConfigs, Read, Write,
};
use crate::access::{Operation, Resource};
use crate::api::merge::merge;
use crate::error::ErrorCode;
use crate::meta::Meta;
use crate::types::{TopicId, TopicName};
use crate::wire::{self, Request, Response};

/// A request, split into its authorized and unauthorized entries.
#[derive(Debug)]
pub(super) struct Split {
    /// The authorized part, or `None` if no entry is left.
    pub(super) rest: Option<Request>,
    /// The error response for the unauthorized entries.
    pub(super) refused: Option<Response>,
    /// Whether entries were removed from a request that has no response (Produce with `acks=0`).
    pub(super) is_silent: bool,
}

impl Split {
    const fn whole(request: Request) -> Self {
        Self { rest: Some(request), refused: None, is_silent: false }
    }
}

/// Splits a request and accumulates the error response.
struct Splitter<'a> {
    rights: &'a Rights<'a>,
    meta: &'a Meta,
    version: i16,
    refused: Option<Response>,
    is_silent: bool,
}

/// Removes and returns the items that match the predicate.
fn take_out<T>(items: &mut Vec<T>, is_refused: impl Fn(&T) -> bool) -> Vec<T> {
    items.extract_if(.., |item| is_refused(item)).collect()
}

/// Expands to a `match` with one arm for each API whose entries are authorized individually. A row
/// gives the field that holds the entries, the error code, and the predicate for unauthorized
/// entries. Those entries get the error response of a request that contains only them.
macro_rules! split_items {
    ($to:ident, $request:ident, $($api:ident.$items:ident $code:ident $is_refused:expr;)*) => {
        match $request {
            $(Request::$api(mut request) => {
                let refused = take_out(&mut request.$items, $is_refused);
                let is_empty = request.$items.is_empty() && !refused.is_empty();
                if !refused.is_empty() {
                    let mut part = request.clone();
                    part.$items = refused;
                    $to.refuse(&Request::$api(part), ErrorCode::$code);
                }
                $to.end((!is_empty).then_some(Request::$api(request)))
            })*
            other => $to.others(other),
        }
    };
}

/// Splits a request according to the client's permissions on each entry.
pub(super) fn split(rights: &Rights<'_>, meta: &Meta, request: Request, version: i16) -> Split {
    let mut to = Splitter { rights, meta, version, refused: None, is_silent: false };
    let group =
        |operation, name: &KafkaString| !rights.may(operation, Resource::group(name.as_str()));
    let of_brokers = || rights.may(ClusterAction, Resource::CLUSTER);
    split_items! { to, request,
        Produce.topics TopicAuthorizationFailed
            |topic| !to.may_typed(Write, &topic.name, topic.topic_id);
        TxnOffsetCommit.topics TopicAuthorizationFailed
            |topic| !to.may_typed(Read, &topic.name, topic.topic_id);
        OffsetCommit.topics TopicAuthorizationFailed
            |topic| !to.may_typed(Read, &name(&topic.name), TopicId::from(topic.topic_id));
        ListOffsets.topics TopicAuthorizationFailed |topic| !to.may(Describe, &topic.name);
        DeleteRecords.topics TopicAuthorizationFailed |topic| !to.may(Delete, &topic.name);
        DescribeProducers.topics TopicAuthorizationFailed |topic| !to.may(Read, &topic.name);
        OffsetForLeaderEpoch.topics TopicAuthorizationFailed
            |topic| !to.may(Describe, &topic.topic) && !of_brokers();
        CreatePartitions.topics TopicAuthorizationFailed |topic| !to.may(Alter, &topic.name);
        CreateTopics.topics TopicAuthorizationFailed
            |topic| !rights.may_create_topic(topic.name.as_str());
        DescribeTopicPartitions.topics TopicAuthorizationFailed
            |topic| !to.may(Describe, &topic.name);
        DescribeGroups.groups GroupAuthorizationFailed |name| group(Describe, name);
        ConsumerGroupDescribe.group_ids GroupAuthorizationFailed |name| group(Describe, name);
        DeleteGroups.groups_names GroupAuthorizationFailed |name| group(Delete, name);
        OffsetFetch.groups GroupAuthorizationFailed |one| group(Describe, &one.group_id);
        DescribeTransactions.transactional_ids TransactionalIdAuthorizationFailed
            |id| !rights.may(Describe, Resource::transactional_id(id.as_str()));
    }
}

fn name(text: &KafkaString) -> TopicName {
    TopicName::from(text.as_str())
}

impl Splitter<'_> {
    fn end(self, rest: Option<Request>) -> Split {
        Split { rest, refused: self.refused, is_silent: self.is_silent }
    }

    /// Adds the error response for `part` to the errors collected so far.
    fn refuse(&mut self, part: &Request, code: ErrorCode) {
        let Some(response) = wire::error_response(part, self.version, code) else {
            self.is_silent = true;
            return;
        };
        match &mut self.refused {
            Some(refused) => merge(refused, response),
            None => self.refused = Some(response),
        }
    }

    fn may(&self, operation: Operation, name: &KafkaString) -> bool {
        self.rights.may(operation, Resource::topic(name.as_str()))
    }

    /// Authorizes a topic given by name or by id. An unknown id passes, since it reveals nothing.
    fn may_typed(&self, operation: Operation, name: &TopicName, id: TopicId) -> bool {
        if id.is_zero() {
            return self.rights.may(operation, Resource::topic(name.as_str()));
        }
        let topic = self.meta.topic_by_id(id);
        topic.is_none_or(|topic| self.rights.may(operation, Resource::topic(topic.name.as_str())))
    }

    /// Splits a DeleteTopics request. A client without DESCRIBE on a topic learns neither the name
    /// behind its id nor whether a topic of that name exists.
    fn delete_topics(mut self, mut request: kafka::DeleteTopicsRequestData) -> Split {
        if self.rights.may(Delete, Resource::CLUSTER) {
            return Split::whole(Request::DeleteTopics(request));
        }
        let is_refused = |name: &str| {
            let on = Resource::topic(name);
            let may_delete = self.rights.may(Delete, on);
            !self.rights.may(Describe, on) || (!may_delete && self.meta.topic(name).is_some())
        };
        let names = take_out(&mut request.topic_names, |name| is_refused(name.as_str()));
        let name_of = |topic: &kafka::delete_topics_request::DeleteTopicState| match &topic.name {
            Some(name) => Some(String::from(name.as_str())),
            None => {
                let known = self.meta.topic_by_id(TopicId::from(topic.topic_id))?;
                Some(String::from(known.name.as_str()))
            }
        };
        let mut topics = take_out(&mut request.topics, |topic| {
            name_of(topic).is_some_and(|name| is_refused(&name))
        });
        for topic in topics.iter_mut().filter(|topic| topic.name.is_none()) {
            let name = name_of(topic);
            let known = name.filter(|name| self.rights.may(Describe, Resource::topic(name)));
            topic.name = known.map(KafkaString::from);
        }
        if names.is_empty() && topics.is_empty() {
            return self.end(Some(Request::DeleteTopics(request)));
        }
        let is_empty = request.topic_names.is_empty() && request.topics.is_empty();
        let part = kafka::DeleteTopicsRequestData { topic_names: names, topics, ..request.clone() };
        self.refuse(&Request::DeleteTopics(part), ErrorCode::TopicAuthorizationFailed);
        self.end((!is_empty).then_some(Request::DeleteTopics(request)))
    }

    /// Splits an AddPartitionsToTxn request, which is all or nothing: if one topic is unauthorized,
    /// the others are not attempted.
    fn add_partitions(mut self, mut request: kafka::AddPartitionsToTxnRequestData) -> Split {
        let topics = &mut request.v3_and_below_topics;
        let refused = take_out(topics, |topic| !self.may(Write, &topic.name));
        if refused.is_empty() {
            return self.end(Some(Request::AddPartitionsToTxn(request)));
        }
        let unknown = take_out(topics, |topic| self.meta.topic(topic.name.as_str()).is_none());
        let others = core::mem::take(topics);
        for (topics, code) in [
            (refused, ErrorCode::TopicAuthorizationFailed),
            (unknown, ErrorCode::UnknownTopicOrPartition),
            (others, ErrorCode::OperationNotAttempted),
        ] {
            request.v3_and_below_topics = topics;
            self.refuse(&Request::AddPartitionsToTxn(request.clone()), code);
        }
        self.end(None)
    }

    /// Splits the requests that need API-specific handling.
    fn others(mut self, request: Request) -> Split {
        match request {
            Request::DeleteTopics(request) => self.delete_topics(request),
            Request::AddPartitionsToTxn(request) => self.add_partitions(request),
            Request::FindCoordinator(request) => self.find_coordinator(request),
            Request::OffsetDelete(mut request) => {
                let refused = take_out(&mut request.topics, |topic| !self.may(Read, &topic.name));
                if !refused.is_empty() {
                    self.refused = Some(offsets_not_deleted(refused));
                }
                let is_empty = request.topics.is_empty() && self.refused.is_some();
                self.end((!is_empty).then_some(Request::OffsetDelete(request)))
            }
            other => self.configs(other),
        }
    }

    fn find_coordinator(mut self, mut request: kafka::FindCoordinatorRequestData) -> Split {
        let (rights, key_type) = (self.rights, request.key_type);
        let code = |key: &KafkaString| whole::coordinator(rights, key_type, key.as_str());
        let refused = take_out(&mut request.coordinator_keys, |key| code(key).is_some());
        let is_empty = request.coordinator_keys.is_empty() && !refused.is_empty();
        if let Some(code) = refused.first().and_then(code) {
            let mut part = request.clone();
            part.coordinator_keys = refused;
            self.refuse(&Request::FindCoordinator(part), code);
        }
        self.end((!is_empty).then_some(Request::FindCoordinator(request)))
    }

    fn configs(mut self, request: Request) -> Split {
        macro_rules! split_resources {
            ($api:ident, $request:ident, $operation:ident) => {{
                for code in [
                    ErrorCode::TopicAuthorizationFailed,
                    ErrorCode::GroupAuthorizationFailed,
                    ErrorCode::ClusterAuthorizationFailed,
                ] {
                    let refused = take_out(&mut $request.resources, |resource| {
                        let name = resource.resource_name.as_str();
                        let wanted = resource_of(resource.resource_type, name);
                        wanted
                            .is_some_and(|(on, of)| of == code && !self.rights.may($operation, on))
                    });
                    if !refused.is_empty() {
                        let mut part = $request.clone();
                        part.resources = refused;
                        self.refuse(&Request::$api(part), code);
                    }
                }
                let is_empty = $request.resources.is_empty() && self.refused.is_some();
                self.end((!is_empty).then_some(Request::$api($request)))
            }};
        }
        match request {
            Request::DescribeConfigs(mut request) => {
                split_resources!(DescribeConfigs, request, DescribeConfigs)
            }
            Request::AlterConfigs(mut request) => {
                split_resources!(AlterConfigs, request, AlterConfigs)
            }
            Request::IncrementalAlterConfigs(mut request) => {
                split_resources!(IncrementalAlterConfigs, request, AlterConfigs)
            }
            other => Split::whole(other),
        }
    }
}

/// Returns the ACL resource for a `ConfigResource` and its authorization error code, or `None` for
/// an unknown resource type.
const fn resource_of(kind: i8, name: &str) -> Option<(Resource<'_>, ErrorCode)> {
    match kind {
        2 => Some((Resource::topic(name), ErrorCode::TopicAuthorizationFailed)),
        32 => Some((Resource::group(name), ErrorCode::GroupAuthorizationFailed)),
        4 | 8 | 16 => Some((Resource::CLUSTER, ErrorCode::ClusterAuthorizationFailed)),
        _ => None,
    }
}

/// Builds the OffsetDelete response for unauthorized topics. It is the only API whose generic error
/// response has no per-topic entries.
fn offsets_not_deleted(topics: Vec<kafka::OffsetDeleteRequestTopic>) -> Response {
    use kafka::offset_delete_response as response;
    let topics = topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            response::OffsetDeleteResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(ErrorCode::TopicAuthorizationFailed.code())
        });
        response::OffsetDeleteResponseTopic::default()
            .with_name(topic.name)
            .with_partitions(partitions.collect())
    });
    Response::OffsetDelete(kafka::OffsetDeleteResponseData::default().with_topics(topics.collect()))
}
