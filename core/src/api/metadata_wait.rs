//! Requests that wait for a metadata change (a topic creation or deletion, or another request's
//! change) or for start-up, before they are completed or dispatched again.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::context::RequestContext;
use super::state::ApiBroker;
use crate::types::{TopicId, TopicName};
use crate::wire::Request;

/// A request that waits for a metadata change.
#[derive(Clone, Debug)]
pub(super) struct MetadataWaiter {
    pub(super) context: RequestContext,
    until: WaitCondition,
    pub(super) then: WaiterAction,
}

#[derive(Clone, Debug)]
enum WaitCondition {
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
pub(super) enum WaiterAction {
    /// Dispatch the request again.
    Resume(Box<Request>),
    /// Complete the request, which is in the purgatory.
    Respond,
}

impl MetadataWaiter {
    /// Dispatches a request again once the pending creations of `topics` have completed.
    pub(super) fn resume_after_creation(
        context: RequestContext,
        request: Request,
        topics: Vec<TopicName>,
    ) -> Self {
        let then = WaiterAction::Resume(Box::new(request));
        Self { context, until: WaitCondition::Created(topics), then }
    }

    /// Dispatches a request once the node has started serving.
    pub(super) fn resume_after_start(context: RequestContext, request: Request) -> Self {
        let then = WaiterAction::Resume(Box::new(request));
        Self { context, until: WaitCondition::Started, then }
    }

    /// Dispatches a request again once the change in flight has completed.
    pub(super) fn resume_after_change(context: RequestContext, request: Request) -> Self {
        let then = WaiterAction::Resume(Box::new(request));
        Self { context, until: WaitCondition::Changed, then }
    }

    /// Responds to a CreateTopics request once its creations have completed.
    pub(super) const fn respond_after_creation(
        context: RequestContext,
        topics: Vec<TopicName>,
    ) -> Self {
        Self { context, until: WaitCondition::Created(topics), then: WaiterAction::Respond }
    }

    /// Responds to a DeleteTopics request once its deletions have completed.
    pub(super) const fn respond_after_deletion(
        context: RequestContext,
        topics: Vec<TopicId>,
    ) -> Self {
        Self { context, until: WaitCondition::Deleted(topics), then: WaiterAction::Respond }
    }

    /// Returns whether the request must keep waiting.
    pub(super) fn is_waiting(&self, broker: &ApiBroker) -> bool {
        let meta = &broker.meta;
        // This runs after each change, and changes complete in order, so the last one is tried first.
        match &self.until {
            WaitCondition::Created(topics) => {
                topics.iter().rev().any(|topic| meta.is_being_created(topic.as_str()))
            }
            WaitCondition::Deleted(topics) => {
                topics.iter().rev().any(|topic| meta.is_being_deleted(*topic))
            }
            WaitCondition::Changed => broker.is_changing(),
            WaitCondition::Started => !broker.is_serving(),
        }
    }

    /// Returns whether the request has not been dispatched yet.
    pub(super) const fn is_undispatched(&self) -> bool {
        matches!(self.until, WaitCondition::Started)
    }
}
