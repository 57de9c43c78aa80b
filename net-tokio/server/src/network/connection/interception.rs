//! Passes a connection's requests and responses through the test hooks.

use std::sync::Arc;

use tokio::io::AsyncWriteExt;
use verdict_core::batch::{BatchError, BatchErrorReason, ValidatedRecords};
use verdict_core::error::ErrorCode;
use verdict_core::wire::{self, ProduceRequest, Request, RequestHeader};

use super::close_reason::CloseReason;
use super::{Connection, InFlightRequest};
use crate::dispatch::combiner::CombinerClosed;
use crate::dispatch::events::NodeEvent;
use crate::dispatch::pending_requests::RequestOutcome;
use crate::hooks::{Disposition, HookFuture, InterceptedRequest, ResponseHook};
use crate::lifecycle::{LifecycleState, reached};

/// The state needed to intercept the response to a request in flight.
pub(super) struct PendingInterception {
    hook: Box<dyn ResponseHook>,
    version: i16,
    request: Request,
    /// The injected error, if the node rejects the request's batches itself.
    error: Option<ErrorCode>,
}

/// The result of passing a request through the hooks.
#[derive(Default)]
pub(super) struct HookOutcome {
    pub(super) interception: Option<Box<PendingInterception>>,
    /// The error response to send instead of passing the request to the node.
    pub(super) rejection: Option<RequestOutcome>,
    /// Whether the request was held, so that the client has lost this connection.
    pub(super) was_held: bool,
}

impl Connection<'_> {
    /// Applies the hooks to a request. A delayed request reaches the node even if its client has
    /// disconnected in the meantime.
    pub(super) async fn intercept_request(
        &mut self,
        header: &RequestHeader,
        request: &mut Request,
    ) -> Result<HookOutcome, CloseReason> {
        let Some(hooks) = &self.context.hooks else { return Ok(HookOutcome::default()) };
        let Some(InterceptedRequest { disposition, response_hook: mut hook }) =
            Arc::clone(hooks).on_request(self.id, header, request).await
        else {
            return Ok(HookOutcome::default());
        };
        let version = header.version;
        let original = request.clone();
        let mut error = None;
        let mut rejection = None;
        let hold = hook.take_hold();
        let was_held = hold.is_some();
        if let Some(released) = hold {
            self.hold(released).await?;
        } else if let Some(code) = self.apply(disposition).await? {
            if let Request::Produce(produce) = request
                && let Some(reason) = batch_error_for(code)
            {
                invalidate_batches(produce, reason);
                error = Some(code);
            } else {
                self.report_rejection(request, code).await?;
                rejection = Some(reject(request, version, code));
            }
        }
        let interception = PendingInterception { hook, version, request: original, error };
        Ok(HookOutcome { interception: Some(Box::new(interception)), rejection, was_held })
    }

    /// Closes the connection for the client, and waits until its request is released. For the node, the
    /// connection stays open, as it does when the network delays the end of a connection too.
    async fn hold(&mut self, released: HookFuture<'static, ()>) -> Result<(), CloseReason> {
        // This fails only if the client has already disconnected.
        let _ = self.stream.shutdown().await;
        tokio::select! {
            biased;
            () = reached(&mut self.phase, LifecycleState::Stop) => Err(CloseReason::Shutdown),
            () = released => Ok(()),
        }
    }

    /// Lets the node handle a request that was held, and closes the connection. The requests that the
    /// client sent after it are lost.
    pub(super) async fn finish_held(&mut self, request: InFlightRequest) -> CloseReason {
        let completion = tokio::select! {
            biased;
            () = reached(&mut self.phase, LifecycleState::Stop) => return CloseReason::Shutdown,
            completion = request.completion => completion,
        };
        let Ok(completion) = completion else { return CloseReason::Shutdown };
        let interception = request.interception.expect("a hook has held the request");
        let intercepted = self.intercept_response(*interception, completion.outcome).await;
        intercepted.err().unwrap_or(CloseReason::Hook)
    }

    /// Lets an injected rejection affect the producer's next batches as one of the node does.
    async fn report_rejection(
        &mut self,
        request: &Request,
        code: ErrorCode,
    ) -> Result<(), CloseReason> {
        let Request::Produce(produce) = request else { return Ok(()) };
        let request = Box::new(ProduceRequest::clone(produce));
        let event = NodeEvent::ProduceRejected { conn: self.id, request, code };
        self.context.submit(event).await.map_err(|CombinerClosed| CloseReason::Shutdown)
    }

    /// Applies the hooks to a response.
    pub(super) async fn intercept_response(
        &mut self,
        PendingInterception { hook, version, request, error }: PendingInterception,
        outcome: RequestOutcome,
    ) -> Result<RequestOutcome, CloseReason> {
        let outcome = error.map_or(outcome, |code| reject(&request, version, code));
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

/// Returns a defect of a batch that causes this kind of error. The node finds it only after it has verified
/// the batch's transaction, which also affects the producer's next batches.
const fn batch_error_for(code: ErrorCode) -> Option<BatchErrorReason> {
    match code {
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => {
            Some(BatchErrorReason::ExceedsMemory)
        }
        ErrorCode::InvalidRecord | ErrorCode::InvalidTimestamp => {
            Some(BatchErrorReason::BadOffsetDelta(0))
        }
        ErrorCode::CorruptMessage => Some(BatchErrorReason::Crc),
        _ => None,
    }
}

fn invalidate_batches(request: &mut ProduceRequest, reason: BatchErrorReason) {
    for (_, records) in request.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        let ValidatedRecords::Batch(batch) = records else { continue };
        *records = ValidatedRecords::Fault(BatchError {
            reason,
            transactional: batch.header().is_transactional(),
            size: batch.size(),
            header: Some(*batch.header()),
        });
    }
}

fn reject(request: &Request, version: i16, code: ErrorCode) -> RequestOutcome {
    match wire::error_response(request, version, code) {
        Some(response) => RequestOutcome::Respond(response, Vec::new()),
        None => RequestOutcome::NoResponse,
    }
}
