//! Request authorization, checked before a request is handled and again when its response is sent.
//!
//! [`authorize`] rejects a whole request, or removes the unauthorized entries and keeps an error
//! response for them. [`filter_response()`] merges that into the final response and removes the resources
//! that the client may not see. Most handlers are unaware of authorization. The main exceptions are
//! Fetch, whose partitions are held in sessions, and Metadata, which may create topics.
//!
//! The operation that each API requires, and the error reported at each level of its response,
//! follow `KafkaApis` and `ControllerApis`. Without an authorizer every request is allowed.

mod filter_response;
mod operations;
mod request;
mod resources;

use alloc::string::String;
use core::cell::RefCell;

use kacrab_protocol::generated::ApiKey;

pub(super) use self::filter_response::{filter_response, set_throttle_time};
use self::resources::PartiallyAuthorized;
use super::context::RequestContext;
use super::error_response::reject;
use super::pending_authorization::PendingAuthorization;
use super::produce::first_batches;
use super::state::{ApiBroker, ApiState};
use crate::access::{AclIndex, AclResource, Authorizer, Operation, RequestPrincipal, ResourceType};
use crate::error::ErrorCode;
use crate::io::{ConnId, Output};
use crate::mark;
use crate::metadata::MetadataImage;
use crate::wire::Request;

/// The permissions of one client.
#[derive(Debug)]
pub(super) struct Permissions<'a> {
    authorizer: &'a Authorizer,
    acls: &'a AclIndex,
    requester: &'a RequestPrincipal,
    /// The last operation that was denied, for the log.
    denied: RefCell<Option<Denial>>,
}

#[derive(Debug)]
struct Denial {
    operation: Operation,
    kind: ResourceType,
    name: String,
}

impl Permissions<'_> {
    /// Returns whether the client may perform `operation` on the resource.
    pub(super) fn may(&self, operation: Operation, on: AclResource<'_>) -> bool {
        let may = self.authorizer.may(self.acls, self.requester, operation, on);
        let mut denied = self.denied.borrow_mut();
        // A cluster permission is often only tried as an alternative to a specific one.
        if !may && (denied.is_none() || on.kind != ResourceType::Cluster) {
            *denied = Some(Denial { operation, kind: on.kind, name: on.name.into() });
        }
        may
    }

    /// Logs the last operation that [`Self::may`] denied. Call this when the client gets an
    /// authorization error, but not when a resource is only omitted from a list.
    pub(super) fn log_denial(&self, api: ApiKey) {
        if let Some(Denial { operation, kind, name }) = self.denied.take() {
            let RequestPrincipal { principal, host } = self.requester;
            let principal = principal.as_str();
            tracing::info!(principal, peer = %host, ?api, ?operation, resource = ?kind, name, "the ACLs denied a request");
        }
    }

    /// Returns whether the client may perform `operation` on at least one resource of the given
    /// type.
    fn may_any(&self, operation: Operation, kind: ResourceType) -> bool {
        self.authorizer.may_any(self.acls, self.requester, operation, kind)
    }

    /// Returns whether the client may create the topic.
    pub(super) fn may_create_topic(&self, name: &str) -> bool {
        self.may(Operation::Create, AclResource::CLUSTER)
            || self.may(Operation::Create, AclResource::topic(name))
    }
}

impl ApiBroker {
    pub(crate) const fn authorizer(&self) -> Option<&Authorizer> {
        self.api.authorizer.as_ref()
    }

    /// Returns whether the connection may send inter-broker requests (CLUSTER_ACTION).
    pub(crate) fn has_cluster_action(&self, conn: ConnId) -> bool {
        self.permissions(conn)
            .is_none_or(|it| it.may(Operation::ClusterAction, AclResource::CLUSTER))
    }

    /// Returns the permissions of a connection's client, or `None` if every operation is allowed.
    pub(super) fn permissions(&self, conn: ConnId) -> Option<Permissions<'_>> {
        Permissions::of(&self.api, &self.meta, conn)
    }
}

impl<'a> Permissions<'a> {
    /// Like [`ApiBroker::permissions`], but leaves the other parts of the broker free to be changed.
    pub(super) fn of(api: &'a ApiState, meta: &'a MetadataImage, conn: ConnId) -> Option<Self> {
        let authorizer = api.authorizer.as_ref()?;
        if conn == ConnId::INTERNAL {
            return None;
        }
        let requester = api.requester(conn);
        let acls = &meta.access().acls;
        (!authorizer.is_super_user(requester)).then_some(Permissions {
            authorizer,
            acls,
            requester,
            denied: RefCell::new(None),
        })
    }
}

/// Authorizes a request and returns the part that may proceed. Returns `None` if the whole request
/// was rejected.
pub(super) fn authorize(
    broker: &mut ApiBroker,
    context: &RequestContext,
    request: Request,
) -> Option<Request> {
    let Some(permissions) = broker.permissions(context.conn) else { return Some(request) };
    let id = context.id;
    let version = context.version;
    if let Some(code) = request::authorization_error(&permissions, &request, version) {
        mark!(RequestWithoutRight);
        permissions.log_denial(request.api_key());
        reject(broker, context, &request, code);
        return None;
    }
    let api = request.api_key();
    let requested = filter_response::requested_details(&request, version);
    let PartiallyAuthorized { rest, rejected, is_silent, denied_batches } =
        resources::split(&permissions, &broker.meta, request, version);
    if rejected.is_some() || is_silent {
        mark!(RequestPartWithoutRight);
        permissions.log_denial(api);
    }
    if let Some(denied) = denied_batches {
        first_batches::record_request(
            broker,
            context.conn,
            &denied,
            ErrorCode::TopicAuthorizationFailed,
        );
    }
    let Some(rest) = rest else {
        match rejected {
            Some(response) => broker.respond(id, response),
            None => {
                let reason = "Produce with acks=0 failed topic authorization";
                broker.output(Output::Disconnect { id, reason });
            }
        }
        return None;
    };
    if rejected.is_some() || is_silent || requested.is_some() {
        let mut pending = PendingAuthorization::new(context.conn, version);
        (pending.rejected, pending.rejected_silently) = (rejected, is_silent);
        pending.requested = requested.unwrap_or_default();
        // The request was authorized before and has been waiting since.
        if let Some(earlier) = broker.api.pending_authorizations.remove(&id) {
            pending.merge_earlier(earlier);
        }
        broker.api.pending_authorizations.insert(id, pending);
    }
    Some(rest)
}
