//! Lets a rehearsal see the contents of messages and apply faults of its own.

use verdict_core::error::ErrorCode;
use verdict_core::types::TopicPartition;
use verdict_core::wire::{Request, Response};
use verdict_server::hooks::{Disposition, HookFuture};

use super::events::RequestInfo;

/// An observer's decision about a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestTreatment {
    /// The request and its response count towards the triggers of faults.
    Counted,
    /// No fault fires at the request or its response.
    Exempt,
    /// The broker responds with this error instead of handling the request.
    Rejected(ErrorCode),
}

/// Callbacks for the traffic of a broker's clients. Times are those of the event log.
pub(crate) trait TrafficObserver: Send + Sync {
    fn on_connected(&self, connection: u64, listener: usize);

    fn on_disconnected(&self, connection: u64);

    /// Returns the work that must be done before the broker sees a request, if there is any.
    fn prepare<'a>(&'a self, info: &'a RequestInfo) -> Option<HookFuture<'a, ()>>;

    /// Called when a request arrives, before any fault fires.
    fn on_request(
        &self,
        at_us: u64,
        info: &RequestInfo,
        partitions: &[TopicPartition],
        request: &Request,
    ) -> RequestTreatment;

    /// Called when a request has taken effect or has been rejected, before any fault fires.
    fn on_response(&self, at_us: u64, info: &RequestInfo, response: &Response);

    /// Called when a fault has left a request or its response unanswered on an open connection.
    fn on_silence(&self, at_us: u64, info: &RequestInfo);

    /// Returns whether an earlier fault also withholds the response to this request.
    fn withholds_response(&self, info: &RequestInfo) -> bool;

    /// Called when a fault has dropped a response, or replaced it with an error.
    fn on_response_lost(&self, info: &RequestInfo);

    /// Applies a fault that was registered with [`super::FaultInjector::observer_fault`]. The
    /// message waits until the future completes.
    fn on_fault(&self, fault: u64, info: &RequestInfo) -> HookFuture<'static, Disposition>;
}
