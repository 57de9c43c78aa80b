//! Shared code for requests that write metadata, such as configs, partition counts and features.
//! The response is sent once the records have been persisted or the write has failed.

use alloc::vec::Vec;

use bytes::Bytes;

use super::context::RequestContext;
use super::delayed_request_state::DelayedChange;
use super::delayed_request_state::DelayedRequest;
use super::reported_controller;
use super::state::ApiBroker;
use crate::error::ErrorCode;
use crate::wire::Response;

/// Appends a change whose entries all get the outcome of the write as their error code.
pub(super) fn append_all(
    broker: &mut ApiBroker,
    context: RequestContext,
    records: Vec<Bytes>,
    make_response: impl Fn(ErrorCode) -> Response,
) {
    if broker.is_change_too_large(&records) {
        return broker.respond(context.id, make_response(ErrorCode::PolicyViolation));
    }
    let change = DelayedChange {
        persisted: make_response(ErrorCode::None),
        failed: make_response(reported_controller::write_failure_code(broker)),
    };
    append(broker, context, records, change);
}

/// Appends a change and parks its request until the write completes. Responds immediately if there
/// are no records.
pub(super) fn append(
    broker: &mut ApiBroker,
    context: RequestContext,
    records: Vec<Bytes>,
    change: DelayedChange,
) {
    if records.is_empty() {
        return respond(broker, &context, change, Ok(()));
    }
    match broker.append_change(context.id, records) {
        Ok(()) => broker.api.purgatory.insert(context, DelayedRequest::Change(change.into())),
        Err(error) => respond(broker, &context, change, Err((&error).into())),
    }
}

/// Sends the response once the change has been persisted or has failed.
pub(super) fn respond(
    broker: &mut ApiBroker,
    context: &RequestContext,
    change: DelayedChange,
    result: Result<(), ErrorCode>,
) {
    broker.respond(context.id, if result.is_ok() { change.persisted } else { change.failed });
}
