//! What clients may do, asked before a request is served and once more when it is answered.
//!
//! [`admit`] refuses a request as a whole, or takes out what its client has no right to; that part is
//! answered beside the rest. [`review()`] adds it to the answer, and takes out what the client may not
//! see. The files of the APIs know nothing of this, but for Fetch, whose partitions live in sessions,
//! and Metadata, which may create topics.
//!
//! Which right an API wants, and how each level of its answer says that it is missing, is as in
//! `KafkaApis` and `ControllerApis`. Without an authorizer nothing here does anything.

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

/// What one client may do.
#[derive(Debug)]
pub(super) struct Rights<'a> {
    authorizer: &'a Authorizer,
    acls: &'a Acls,
    who: &'a Who,
}

impl Rights<'_> {
    /// Whether it may do something with a resource.
    pub(super) fn may(&self, operation: Operation, on: Resource<'_>) -> bool {
        self.authorizer.may(self.acls, self.who, operation, on)
    }

    /// Whether it may do something with any resource of a type, whichever it is.
    fn may_any(&self, operation: Operation, kind: ResourceType) -> bool {
        self.authorizer.may_any(self.acls, self.who, operation, kind)
    }

    /// Whether a Metadata of it may create a topic.
    pub(super) fn may_create_topic(&self, name: &str) -> bool {
        self.may(Operation::Create, Resource::CLUSTER)
            || self.may(Operation::Create, Resource::topic(name))
    }
}

impl Broker {
    /// Whether a client may do what members do.
    pub(crate) fn may_be_member(&self, conn: ConnId) -> bool {
        self.rights(conn).is_none_or(|it| it.may(Operation::ClusterAction, Resource::CLUSTER))
    }

    /// What the client of a connection may do; `None` if that is everything.
    pub(super) fn rights(&self, conn: ConnId) -> Option<Rights<'_>> {
        let authorizer = self.clients.authorizer.as_ref()?;
        let who = self.clients.who(conn);
        let acls = &self.meta.access().acls;
        (!authorizer.is_super_user(who)).then_some(Rights { authorizer, acls, who })
    }
}

/// Lets a request through as far as its client has the rights; `None` when it is answered already.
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
                let reason = "a Produce with acks=0 to what its client may not write";
                broker.output(Output::Disconnect { id, reason });
            }
        }
        return None;
    };
    if refused.is_some() || is_silent || asks.is_some() {
        let mut watched = Watched::new(context.conn, version);
        (watched.refused, watched.refused_silently) = (refused, is_silent);
        watched.asks = asks.unwrap_or_default();
        // It was looked at before, and has waited.
        if let Some(before) = broker.clients.watched.remove(&id) {
            watched.join(before);
        }
        broker.clients.watched.insert(id, watched);
    }
    Some(rest)
}
