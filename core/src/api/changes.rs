//! Shared code for requests that write metadata, such as configs, partition counts and features.
//! The response is sent once the records have been persisted or the write has failed.

use alloc::vec::Vec;

use bytes::Bytes;

use super::clients::Broker;
use super::context::Context;
use super::controller;
use super::delayed::{Delayed, DelayedChange};
use crate::error::ErrorCode;
use crate::wire::Response;

/// Appends a change whose entries all get the outcome of the write as their error code.
pub(super) fn append_all(
    broker: &mut Broker,
    context: Context,
    records: Vec<Bytes>,
    answer: impl Fn(ErrorCode) -> Response,
) {
    if broker.is_too_large_a_change(&records) {
        return broker.respond(context.id, answer(ErrorCode::PolicyViolation));
    }
    let change = DelayedChange {
        persisted: answer(ErrorCode::None),
        failed: answer(controller::not_made(broker)),
    };
    append(broker, context, records, change);
}

/// Appends a change and parks its request until the write completes. Responds immediately if there
/// are no records.
pub(super) fn append(
    broker: &mut Broker,
    context: Context,
    records: Vec<Bytes>,
    change: DelayedChange,
) {
    if records.is_empty() {
        return respond(broker, &context, change, Ok(()));
    }
    match broker.append_change(context.id, records) {
        Ok(()) => broker.clients.purgatory.insert(context, Delayed::Change(change.into())),
        Err(refused) => respond(broker, &context, change, Err((&refused).into())),
    }
}

/// Sends the response once the change has been persisted or has failed.
pub(super) fn respond(
    broker: &mut Broker,
    context: &Context,
    change: DelayedChange,
    result: Result<(), ErrorCode>,
) {
    broker.respond(context.id, if result.is_ok() { change.persisted } else { change.failed });
}
