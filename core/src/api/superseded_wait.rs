//! Lets a superseded request wait for the end of its connection, if the client may still be alive.
//!
//! A client that has closed a connection awaits nothing on it, so dropping its request equals a loss in the
//! network. That end follows a late request closely, but not always in the same packet. A connection that
//! survives the wait is in use beside a newer one, as in a pool, and does not wait again.

use alloc::boxed::Box;

use super::context::RequestContext;
use super::delayed_request_state::DelayedRequest;
use super::stale_request_state::SUPERSEDED;
use super::state::ApiBroker;
use crate::broker::BrokerTimer;
use crate::mark;
use crate::time::Timestamp;
use crate::wire::Request;

const WAIT_MS: u64 = 100;

/// Parks a request. All that wait on one connection have the same deadline, which keeps their order.
#[cold]
pub(super) fn begin(broker: &mut ApiBroker, context: RequestContext, request: Request) {
    let latest = broker.now.at.after_ms(WAIT_MS);
    let deadline = broker.api.connection_wait(context.conn).begin(latest);
    broker.timers.set(deadline, BrokerTimer::Deadline(context.id));
    let delayed = DelayedRequest::Superseded { deadline, request: Box::new(request) };
    broker.api.purgatory.insert(context, delayed);
}

/// Notes that the connection of a request is still open at the deadline. The caller then routes the request.
pub(super) fn on_survived(broker: &mut ApiBroker, context: &RequestContext, request: &Request) {
    mark!(SupersededConnectionSurvived);
    broker.api.connection_wait(context.conn).survive(request);
}

/// Drops a request whose connection has ended.
pub(super) fn on_closed(broker: &mut ApiBroker, context: &RequestContext, deadline: Timestamp) {
    mark!(StaleRequestDropped);
    broker.timers.cancel(deadline, BrokerTimer::Deadline(context.id));
    broker.api.stale_requests.count(&context.client_id, SUPERSEDED);
    tracing::info!(
        client = %context.client_id,
        "dropped a stale request: its sender has closed the connection, and has used a newer one"
    );
}
