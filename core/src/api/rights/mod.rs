//! Request authorization, checked before a request is handled and again when its response is sent.
//!
//! [`admit`] rejects a whole request, or removes the unauthorized entries and keeps an error
//! response for them. [`review()`] merges that into the final response and removes the resources
//! that the client may not see. Most handlers are unaware of authorization. The main exceptions are
//! Fetch, whose partitions are held in sessions, and Metadata, which may create topics.
//!
//! The operation that each API requires, and the error reported at each level of its response,
//! follow `KafkaApis` and `ControllerApis`. Without an authorizer every request is allowed.

mod operations;
mod parts;
mod review;
mod whole;

use self::parts::Split;
use super::clients::Broker;
use super::context::Context;
use super::refuse::refuse;
use super::watched::Watched;
use crate::access::{Acls, Authorizer, Operation, Resource, ResourceType, Who};
use crate::io::{ConnId, Output};
use crate::mark;
use crate::wire::Request;

pub(super) use self::review::{review, tell_wait};

/// The permissions of one client.
#[derive(Debug)]
pub(super) struct Rights<'a> {
    authorizer: &'a Authorizer,
    acls: &'a Acls,
    who: &'a Who,
}

impl Rights<'_> {
    /// Returns whether the client may perform `operation` on the resource.
    pub(super) fn may(&self, operation: Operation, on: Resource<'_>) -> bool {
        self.authorizer.may(self.acls, self.who, operation, on)
    }

    /// Returns whether the client may perform `operation` on at least one resource of the given
    /// type.
    fn may_any(&self, operation: Operation, kind: ResourceType) -> bool {
        self.authorizer.may_any(self.acls, self.who, operation, kind)
    }

    /// Returns whether the client may create the topic.
    pub(super) fn may_create_topic(&self, name: &str) -> bool {
        self.may(Operation::Create, Resource::CLUSTER)
            || self.may(Operation::Create, Resource::topic(name))
    }
}

impl Broker {
    /// Returns whether the connection may send inter-broker requests (CLUSTER_ACTION).
    pub(crate) fn may_be_member(&self, conn: ConnId) -> bool {
        self.rights(conn).is_none_or(|it| it.may(Operation::ClusterAction, Resource::CLUSTER))
    }

    /// Returns the permissions of a connection's client, or `None` if every operation is allowed.
    pub(super) fn rights(&self, conn: ConnId) -> Option<Rights<'_>> {
        let authorizer = self.clients.authorizer.as_ref()?;
        let who = self.clients.who(conn);
        let acls = &self.meta.access().acls;
        (!authorizer.is_super_user(who)).then_some(Rights { authorizer, acls, who })
    }
}

/// Authorizes a request and returns the part that may proceed. Returns `None` if the whole request
/// was rejected.
pub(super) fn admit(
    broker: &mut Broker,
    context: &mut Context,
    request: Request,
) -> Option<Request> {
    if core::mem::replace(&mut context.admitted, true) {
        return Some(request);
    }
    let Some(rights) = broker.rights(context.conn) else { return Some(request) };
    let (id, version) = (context.id, context.version);
    if let Some(code) = whole::refusal(&rights, &request, version) {
        mark!(RequestWithoutRight);
        refuse(broker, context, &request, code);
        return None;
    }
    let asks = review::asks(&request, version);
    let Split { rest, refused, is_silent } = parts::split(&rights, &broker.meta, request, version);
    if refused.is_some() || is_silent {
        mark!(RequestPartWithoutRight);
    }
    let Some(rest) = rest else {
        match refused {
            Some(response) => broker.respond(id, response),
            None => {
                let reason = "Produce with acks=0 failed topic authorization";
                broker.output(Output::Disconnect { id, reason });
            }
        }
        return None;
    };
    if refused.is_some() || is_silent || asks.is_some() {
        let mut watched = Watched::new(context.conn, version);
        (watched.refused, watched.refused_silently) = (refused, is_silent);
        watched.asks = asks.unwrap_or_default();
        // The request was authorized before and has been waiting since.
        if let Some(before) = broker.clients.watched.remove(&id) {
            watched.join(before);
        }
        broker.clients.watched.insert(id, watched);
    }
    Some(rest)
}
