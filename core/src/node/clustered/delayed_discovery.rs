//! Keeps a starting broker from directing clients to brokers that may not use its bucket.
//!
//! A copy of a bucket lists the brokers of the original, which look like brokers that have
//! crashed. Requests for the addresses of brokers therefore wait until each broker is
//! [confirmed](Membership::has_confirmed_brokers) or removed, which takes at most one takeover. An error or
//! an incomplete list would hang clients. The request waits, and not its response, which would name the
//! removed brokers.

use alloc::collections::VecDeque;

use crate::api::ApiBroker;
use crate::cluster::Membership;
use crate::io::{ConnId, Input, Output};
use crate::outstanding::OutstandingWork;
use crate::wire::{Request, Response};

/// The delayed requests, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct DelayedDiscovery {
    /// Whether all brokers have been confirmed. Those that join later do so in this bucket.
    is_confirmed: bool,
    requests: VecDeque<Input>,
}

impl DelayedDiscovery {
    #[inline]
    pub(super) fn must_delay(&self, input: &Input, broker: &ApiBroker) -> bool {
        if self.is_confirmed {
            return false;
        }
        let Input::Request { request, .. } = input else { return false };
        match request {
            Request::Metadata(_) | Request::DescribeCluster(_) | Request::DescribeQuorum(_) => true,
            // The wait for the join has no bound, so until then the broker responds with an error.
            Request::FindCoordinator(_) => broker.is_serving(),
            _ => false,
        }
    }

    pub(super) fn push(&mut self, request: Input) {
        self.requests.push_back(request);
    }

    pub(super) fn on_connection_closed(&mut self, closed: ConnId) {
        self.requests
            .retain(|input| !matches!(input, Input::Request { conn, .. } if *conn == closed));
    }

    /// Removes the optional address of a partition's leader from a rejection, so that no write or read has to
    /// wait. The client then sends a Metadata request.
    #[inline]
    pub(super) fn remove_leader_hints(&self, output: &mut Output) {
        if self.is_confirmed {
            return;
        }
        match output {
            Output::Respond { response: Response::Produce(data), .. } => {
                data.node_endpoints.clear();
                let partitions =
                    data.responses.iter_mut().flat_map(|it| &mut it.partition_responses);
                partitions.for_each(|it| it.current_leader = Default::default());
            }
            Output::Respond { response: Response::Fetch(fetch), .. } => {
                fetch.data.node_endpoints.clear();
                let partitions = fetch.data.responses.iter_mut().flat_map(|it| &mut it.partitions);
                partitions.for_each(|it| it.current_leader = Default::default());
            }
            _ => {}
        }
    }

    /// Removes the next request that the broker may handle. The broker must have handled all events, so that
    /// it no longer lists the removed brokers.
    pub(super) fn poll(&mut self, membership: &Membership) -> Option<Input> {
        self.is_confirmed = self.is_confirmed || membership.has_confirmed_brokers();
        if self.is_confirmed { self.requests.pop_front() } else { None }
    }

    /// Removes the next request and closes its connection, so that the client tries another broker.
    pub(super) fn abandon_next(&mut self) -> Option<Output> {
        let Input::Request { id, .. } = self.requests.pop_front()? else {
            unreachable!("only requests are delayed")
        };
        let reason = "this broker lost its membership before it had confirmed the other brokers";
        Some(Output::Disconnect { id, reason })
    }

    pub(super) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("requests waiting for the other brokers to be confirmed", self.requests.len());
    }
}
