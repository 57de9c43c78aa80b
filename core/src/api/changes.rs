//! Requests that change the metadata: settings, numbers of partitions, features. Each is answered
//! when its records are persisted, or have failed.

use alloc::vec::Vec;

use bytes::Bytes;

use super::clients::Broker;
use super::context::Context;
use super::controller;
use super::delayed::{Delayed, DelayedChange};
use crate::error::ErrorCode;
use crate::wire::Response;

/// Appends a change whose parts are all answered by how it ends.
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

/// Appends a change, and lets its request wait for it. Without records it is answered at once.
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

/// The change is persisted or has failed.
pub(super) fn respond(
    broker: &mut Broker,
    context: &Context,
    change: DelayedChange,
    result: Result<(), ErrorCode>,
) {
    broker.respond(context.id, if result.is_ok() { change.persisted } else { change.failed });
}
