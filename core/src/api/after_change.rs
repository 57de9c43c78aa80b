//! Requests that wait for a metadata change (a topic creation or deletion, or another request's
//! change) or for start-up, before they are completed or dispatched again.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::clients::Broker;
use super::context::Context;
use crate::types::{TopicId, TopicName};
use crate::wire::Request;

/// A request that waits for a metadata change.
#[derive(Clone, Debug)]
pub(super) struct AfterChange {
    pub(super) context: Context,
    until: Until,
    pub(super) then: Then,
}

#[derive(Clone, Debug)]
enum Until {
    /// The creations of these topics have been persisted or have failed.
    Created(Vec<TopicName>),
    /// The deletions of these topics have been persisted or have failed.
    Deleted(Vec<TopicId>),
    /// The change in flight has been persisted or has failed.
    Changed,
    /// The node has started serving requests.
    Started,
}

/// The action to take when the wait ends.
#[derive(Clone, Debug)]
pub(super) enum Then {
    /// Dispatch the request again.
    Resume(Box<Request>),
    /// Complete the request, which is in the purgatory.
    Answer,
}

impl AfterChange {
    /// Dispatches a request again once the pending creations of `topics` have completed.
    pub(super) fn creation(context: Context, request: Request, topics: Vec<TopicName>) -> Self {
        let then = Then::Resume(Box::new(request));
        Self { context, until: Until::Created(topics), then }
    }

    /// Dispatches a request once the node has started serving.
    pub(super) fn start(context: Context, request: Request) -> Self {
        let then = Then::Resume(Box::new(request));
        Self { context, until: Until::Started, then }
    }

    /// Dispatches a request again once the change in flight has completed.
    pub(super) fn change(context: Context, request: Request) -> Self {
        let then = Then::Resume(Box::new(request));
        Self { context, until: Until::Changed, then }
    }

    /// Responds to a CreateTopics request once its creations have completed.
    pub(super) const fn created(context: Context, topics: Vec<TopicName>) -> Self {
        Self { context, until: Until::Created(topics), then: Then::Answer }
    }

    /// Responds to a DeleteTopics request once its deletions have completed.
    pub(super) const fn deleted(context: Context, topics: Vec<TopicId>) -> Self {
        Self { context, until: Until::Deleted(topics), then: Then::Answer }
    }

    /// Returns whether the request must keep waiting.
    pub(super) fn is_open(&self, broker: &Broker) -> bool {
        let meta = &broker.meta;
        match &self.until {
            Until::Created(topics) => {
                topics.iter().any(|topic| meta.is_being_created(topic.as_str()))
            }
            Until::Deleted(topics) => topics.iter().any(|topic| meta.is_being_deleted(*topic)),
            Until::Changed => broker.is_changing(),
            Until::Started => !broker.is_serving(),
        }
    }

    /// Returns whether the request has not been dispatched yet.
    pub(super) const fn is_new(&self) -> bool {
        matches!(self.until, Until::Started)
    }
}
