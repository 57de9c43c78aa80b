//! Verifies a connection of librdkafka that is older than a move, without closing it.
//!
//! After a failover, every remaining broker would close its connection at the same moment. librdkafka then
//! bootstraps again, and `send_offsets_to_transaction` hangs (confluentinc/librdkafka#5511).
//!
//! The broker returns a retriable error instead. librdkafka closes a connection on which a request times
//! out, so a retry on the same connection shows that it has received that error. The retry and all later
//! requests were therefore sent after the move, like those of a new connection.

use crate::time::Timestamp;

/// A few times librdkafka's `retry.backoff.max.ms`. The client may never retry, as when it aborts.
const RETRY_WAIT_MS: u64 = 3_000;

#[derive(Clone, Copy, Debug)]
struct ExpectedRetry {
    request: u64,
    /// The number that a connection would have if it had been opened at the time of the error.
    number: u64,
    until: Timestamp,
}

/// What the retries on one connection have shown.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ConnectionProof {
    /// The connection is as recent as the one with this number.
    number: u64,
    expected: Option<ExpectedRetry>,
}

impl ConnectionProof {
    pub(super) const fn number(&self) -> u64 {
        self.number
    }

    /// Returns the number with which the connection counts from the request with this hash on.
    pub(super) fn on_request(&mut self, request: u64) -> u64 {
        if let Some(retry) = self.expected.take_if(|it| it.request == request) {
            crate::mark!(ConnectionVerifiedByRetry);
            self.number = retry.number;
        }
        self.number
    }

    /// Returns whether an unverifiable request gets a retriable error. Otherwise the connection is closed.
    pub(super) fn asks_for_retry(&mut self, now: Timestamp, request: u64, number: u64) -> bool {
        let until = now.after_ms(RETRY_WAIT_MS);
        now < self.expected.get_or_insert(ExpectedRetry { request, number, until }).until
    }
}
