//! Points at which a test can observe or disturb a running broker.
//!
//! A broker without hooks pays one check of an empty `Option` at each of these points.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tracing::Dispatch;
use verdict_core::error::ErrorCode;
use verdict_core::io::ConnId;
use verdict_core::node::{Node, NodeView};
use verdict_core::wire::{Request, RequestHeader, Response};

pub use crate::dispatch::node_clock::ClockOffset;

/// The result of a hook that may delay its message. It is boxed, so that connections without hooks
/// do not carry its state.
pub type HookFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A hook's decision about a request or a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disposition {
    /// Deliver the message.
    Deliver,
    /// Discard the message and send the client this error.
    Reject(ErrorCode),
    /// Discard the message and close the connection.
    Disconnect,
    /// Discard the message and keep the connection open without responding again.
    Hang,
}

/// The result of [`Hooks::on_request`] for a request that the hooks track.
pub struct InterceptedRequest {
    /// The decision about the request.
    pub disposition: Disposition,
    /// The hook to call with its response.
    pub response_hook: Box<dyn ResponseHook>,
}

/// Callbacks from connections and from the node driver.
pub trait Hooks: Send + Sync {
    /// Called when a client has connected to the listener with this index.
    fn connection_opened(&self, conn: ConnId, listener: usize);

    /// Called after the node has been notified that a connection is closed.
    fn connection_closed(&self, conn: ConnId);

    /// Called before a request goes to the node. `None` lets the request and its response pass.
    fn on_request<'a>(
        self: Arc<Self>,
        conn: ConnId,
        header: &'a RequestHeader,
        request: &'a Request,
    ) -> HookFuture<'a, Option<InterceptedRequest>>;

    /// Returns the offset that is added to the node's clocks.
    fn clock_offset(&self) -> watch::Receiver<ClockOffset>;

    /// Returns a wall-clock time if the clocks stay at that time, apart from the offset.
    fn clock_stopped_at_ms(&self) -> Option<i64> {
        None
    }

    /// Called when no timer is due with the clocks this far ahead.
    fn timers_idle(&self, ahead: Duration);

    /// Returns the subscriber that receives coverage marks while the node runs.
    fn mark_subscriber(&self) -> &Dispatch;

    /// Called before each output of the node. Returns true if the broker crashed at a coverage
    /// mark, which discards the remaining outputs.
    fn crashed_at_mark(&self) -> bool;

    /// Returns whether each step of a transaction needs its own sync during the next input, as in Kafka.
    /// A server without hooks shares the syncs. The default is what hooks got before this method existed.
    fn needs_separate_syncs(&self) -> bool {
        true
    }

    /// Returns whether the node must defer transaction markers during the next input.
    fn may_hold_markers(&self) -> bool;

    /// Returns whether deferred markers must stay deferred.
    fn holds_markers(&self) -> bool;

    /// Lets the hooks act on the node after each input, and whenever the clock offset is set. Returns
    /// whether they have given it work, for which it needs a tick.
    fn steer(&self, _node: &mut Node) -> bool {
        false
    }

    /// Called before the node handles an input.
    fn before_step(&self, _is_request: bool) {}

    /// Called after the node has handled an input.
    fn after_step(&self, view: &NodeView<'_>);
}

/// The callback for the response to one intercepted request.
pub trait ResponseHook: Send + Sync {
    /// Returns a future if the network holds the request. The client's connection then closes at once,
    /// and the request reaches the node when the future completes.
    #[doc(hidden)]
    fn take_hold(&mut self) -> Option<HookFuture<'static, ()>> {
        None
    }

    /// Called before the response is sent.
    fn on_response<'a>(
        self: Box<Self>,
        request: &'a Request,
        response: &'a Response,
    ) -> HookFuture<'a, Disposition>;
}
