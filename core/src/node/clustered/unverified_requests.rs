//! Holds inter-broker requests until the broker has read enough metadata to
//! [identify](crate::cluster::peer_identity) their senders.

use alloc::collections::VecDeque;

use crate::cluster::Membership;
use crate::cluster::peer_identity::{JoinId, PeerStatus};
use crate::io::{ConnId, Input, Output, RequestId};
use crate::outstanding::OutstandingWork;
use crate::time::Timestamp;
use crate::wire::Request;

const WARNING_INTERVAL_MS: u64 = 10_000;

/// An inter-broker request whose sender has not been verified.
#[derive(Clone, Debug)]
pub(super) struct UnverifiedRequest {
    pub(super) sender: JoinId,
    /// The time at which the request is rejected if the sender's `Join` entry has not been found.
    pub(super) deadline: Timestamp,
    pub(super) id: RequestId,
    pub(super) conn: ConnId,
    pub(super) version: i16,
    pub(super) request: Request,
}

/// Returns the input for a verified request. It has no client id, because quotas must not depend on
/// one that changes with every join.
pub(super) fn verified_request(
    id: RequestId,
    conn: ConnId,
    version: i16,
    request: Request,
) -> Input {
    Input::Request { id, conn, version, client_id: Default::default(), request }
}

/// The decision about a request.
pub(super) enum Verification {
    Accepted(Input),
    Rejected(Output),
}

/// The requests in the order of their arrival.
#[derive(Clone, Debug, Default)]
pub(super) struct UnverifiedRequests {
    requests: VecDeque<UnverifiedRequest>,
    next_warning_at: Timestamp,
}

impl UnverifiedRequests {
    pub(super) fn push(&mut self, request: UnverifiedRequest) {
        self.requests.push_back(request);
    }

    pub(super) fn on_connection_closed(&mut self, conn: ConnId) {
        self.requests.retain(|request| request.conn != conn);
    }

    pub(super) fn next_timeout(&self) -> Option<Timestamp> {
        self.requests.iter().map(|request| request.deadline).min()
    }

    /// Removes the first request that can be decided.
    pub(super) fn poll(&mut self, now: Timestamp, membership: &Membership) -> Option<Verification> {
        let position = self.requests.iter().position(|request| {
            request.deadline <= now || membership.peer_status(request.sender) != PeerStatus::Ahead
        })?;
        let UnverifiedRequest { sender, id, conn, version, request, .. } =
            self.requests.remove(position).expect("the position was just found");
        let status = membership.peer_status(sender);
        if status == PeerStatus::Verified {
            return Some(Verification::Accepted(verified_request(id, conn, version, request)));
        }
        // A sender is briefly behind after every restart of this broker.
        if status != PeerStatus::Behind && self.next_warning_at <= now {
            self.next_warning_at = now.after_ms(WARNING_INTERVAL_MS);
            tracing::warn!(
                "rejected a request from a broker that was not found in this bucket's metadata; \
                 unless the bucket is slow, that broker runs on a copy of the bucket"
            );
        }
        let reason = "the sender is not known to be a broker of this cluster";
        Some(Verification::Rejected(Output::Disconnect { id, reason }))
    }

    pub(super) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("inter-broker requests waiting for metadata", self.requests.len());
    }
}
