//! Rejects a whole request.

use super::context::RequestContext;
use super::state::ApiBroker;
use crate::error::ErrorCode;
use crate::io::Output;
use crate::wire::{self, Request};

/// Sends the API's error response, or closes the connection if the request has none.
pub(super) fn reject(
    broker: &mut ApiBroker,
    context: &RequestContext,
    request: &Request,
    code: ErrorCode,
) {
    match wire::error_response(request, context.version, code) {
        Some(response) => broker.respond(context.id, response),
        None => broker.output(Output::Disconnect {
            id: context.id,
            reason: "request failed and its API has no error response",
        }),
    }
}
