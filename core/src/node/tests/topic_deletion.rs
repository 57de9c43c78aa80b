//! Tests how DeleteTopics identifies topics. A topic that is listed twice, by name or by id, is not
//! deleted.

use alloc::vec::Vec;

use kacrab_protocol::generated::DeleteTopicsRequestData;
use kacrab_protocol::generated::delete_topics_request::DeleteTopicState;

use super::requests::text;
use crate::error::ErrorCode;
use crate::node::testing::TestNode;
use crate::types::TopicId;
use crate::wire::{Request, Response};

type TopicSelector<'a> = (Option<&'a str>, Option<&'a str>);

impl TestNode {
    fn id_of(&self, topic: &str) -> TopicId {
        self.inner.broker.meta.topic(topic).map_or(TopicId(99), |topic| topic.id)
    }

    /// Sends DeleteTopics and returns the error codes. Each entry has an optional name and,
    /// optionally, the topic whose id to send.
    fn delete(&mut self, requested: &[TopicSelector<'_>]) -> Vec<i16> {
        let state = |&(name, id): &TopicSelector<'_>| DeleteTopicState {
            name: name.map(text),
            topic_id: id.map(|of| self.id_of(of)).unwrap_or_default().to_kafka(),
            ..Default::default()
        };
        let topics = requested.iter().map(state).collect();
        let request = DeleteTopicsRequestData { topics, timeout_ms: 1_000, ..Default::default() };
        let Response::DeleteTopics(response) = self.call(6, Request::DeleteTopics(request)) else {
            panic!("expected a DeleteTopics response")
        };
        assert!(
            response
                .responses
                .iter()
                .all(|one| one.error_message.is_some() == (one.error_code != 0))
        );
        response.responses.iter().map(|one| one.error_code).collect()
    }
}

#[test]
fn ambiguously_identified_topic_is_not_deleted() {
    let invalid = ErrorCode::InvalidRequest.code();
    let (unknown, unknown_id) =
        (ErrorCode::UnknownTopicOrPartition.code(), ErrorCode::UnknownTopicId.code());
    let table: [(&[TopicSelector<'_>], &[i16], bool); 10] = [
        (&[(Some("t"), Some("u"))], &[invalid], true),
        (&[(Some("t"), Some("t"))], &[invalid], true),
        (&[(Some("t"), None), (Some("t"), None)], &[invalid], true),
        (&[(None, Some("t")), (None, Some("t"))], &[invalid], true),
        (&[(Some("t"), None), (None, Some("t"))], &[invalid], true),
        (&[(None, None)], &[invalid], true),
        (&[(Some("nope"), None)], &[unknown], true),
        (&[(None, Some("nope"))], &[unknown_id], true),
        (&[(Some("t"), None), (Some("nope"), None)], &[0, unknown], false),
        (&[(None, Some("t"))], &[0], false),
    ];
    for (requested, codes, stays) in table {
        let mut node = TestNode::start();
        node.topic("t", 1);
        node.topic("u", 1);
        assert_eq!(node.delete(requested), codes, "{requested:?}");
        assert_eq!(node.inner.broker.meta.topic("t").is_some(), stays, "{requested:?}");
        assert!(node.inner.broker.meta.topic("u").is_some(), "{requested:?}");
    }
}
