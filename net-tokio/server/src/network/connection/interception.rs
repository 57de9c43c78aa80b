//! Passes a connection's requests and responses through the test hooks.

use std::sync::Arc;

use verdict_core::error::ErrorCode;
use verdict_core::wire::{self, Request, RequestHeader};

use super::Connection;
use super::close_reason::CloseReason;
use crate::dispatch::pending_requests::RequestOutcome;
use crate::hooks::{Disposition, InterceptedRequest, ResponseHook};

/// The state needed to intercept the response to a request in flight.
pub(super) struct PendingInterception {
    hook: Box<dyn ResponseHook>,
    version: i16,
    request: Request,
}

/// The result of passing a request through the hooks.
#[derive(Default)]
pub(super) struct HookOutcome {
    pub(super) interception: Option<Box<PendingInterception>>,
    /// The error response to send instead of passing the request to the node.
    pub(super) rejection: Option<RequestOutcome>,
}

impl Connection<'_> {
    /// Applies the hooks to a request. A delayed request reaches the node even if its client has
    /// disconnected in the meantime.
    pub(super) async fn intercept_request(
        &mut self,
        header: &RequestHeader,
        request: &Request,
    ) -> Result<HookOutcome, CloseReason> {
        let Some(hooks) = &self.context.hooks else { return Ok(HookOutcome::default()) };
        let Some(InterceptedRequest { disposition, response_hook: hook }) =
            Arc::clone(hooks).on_request(self.id, header, request).await
        else {
            return Ok(HookOutcome::default());
        };
        let version = header.version;
        let rejection = self.apply(disposition).await?.map(|code| reject(request, version, code));
        let interception = PendingInterception { hook, version, request: request.clone() };
        Ok(HookOutcome { interception: Some(Box::new(interception)), rejection })
    }

    /// Applies the hooks to a response.
    pub(super) async fn intercept_response(
        &mut self,
        PendingInterception { hook, version, request }: PendingInterception,
        outcome: RequestOutcome,
    ) -> Result<RequestOutcome, CloseReason> {
        let RequestOutcome::Respond(response, _) = &outcome else { return Ok(outcome) };
        let disposition = hook.on_response(&request, response).await;
        Ok(self.apply(disposition).await?.map_or(outcome, |code| reject(&request, version, code)))
    }

    /// Returns the error code to respond with, if any, or the reason to close the connection.
    async fn apply(&mut self, disposition: Disposition) -> Result<Option<ErrorCode>, CloseReason> {
        match disposition {
            Disposition::Deliver => Ok(None),
            Disposition::Reject(code) => Ok(Some(code)),
            Disposition::Disconnect => Err(CloseReason::Hook),
            Disposition::Hang => {
                self.frames.wait_for_disconnect(&mut self.stream).await;
                Err(CloseReason::Peer)
            }
        }
    }
}

fn reject(request: &Request, version: i16, code: ErrorCode) -> RequestOutcome {
    match wire::error_response(request, version, code) {
        Some(response) => RequestOutcome::Respond(response, Vec::new()),
        None => RequestOutcome::NoResponse,
    }
}
