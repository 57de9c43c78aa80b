//! Rejects a whole request.

use super::clients::Broker;
use super::context::Context;
use crate::error::ErrorCode;
use crate::io::Output;
use crate::wire::{self, Request};

/// Sends the API's error response, or closes the connection if the request has none.
pub(super) fn refuse(broker: &mut Broker, context: &Context, request: &Request, code: ErrorCode) {
    match wire::error_response(request, context.version, code) {
        Some(response) => broker.respond(context.id, response),
        None => broker.output(Output::Disconnect {
            id: context.id,
            reason: "request failed and its API has no error response",
        }),
    }
}
