//! Holds a clustered broker's outputs until it is safe to send them.
//!
//! 1. Outputs of the transaction coordinator wait until the [pipelined
//!    turns](crate::cluster::MembershipEvent::TurnSequenced) they depend on are committed.
//! 2. The response to a metadata change waits briefly for the change to reach the other brokers.
//! 3. A response based on in-memory state is sent only while no other broker can have taken over
//!    from this one.
//!
//! If a response can never be sent safely, its connection is closed, so that the client retries on
//! another broker.

use super::delayed_rejections::{DelayedRejections, must_delay};
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::ChunkMap;

use super::held_memory::HeldMemory;
use crate::api::ApiBroker;
use crate::cluster::{ClusterOutput, ConfirmId, Membership};
use crate::error::ErrorCode;
use crate::io::{ConnId, Output, RequestId};
use crate::mark;
use crate::outstanding::OutstandingWork;
use crate::time::Timestamp;
use crate::wire::{Request, Response};

/// An output and the time at which the broker produced it.
type HeldOutput = (Timestamp, Output);

#[derive(Clone, Copy, Debug)]
pub(super) struct InFlightRequest {
    pub(super) conn: ConnId,
    pub(super) version: i16,
    pub(super) is_produce: bool,
}

/// The queues of outputs that have not been passed to the driver yet.
#[derive(Clone, Debug, Default)]
pub(super) struct OutputBarrier {
    in_flight: ChunkMap<RequestId, InFlightRequest>,
    uncommitted: ChunkMap<ConfirmId, Vec<HeldOutput>>,
    /// Responses to metadata changes, each with the metadata end that the other brokers must reach.
    awaiting_propagation: VecDeque<(u64, HeldOutput)>,
    awaiting_lease: VecDeque<HeldOutput>,
    released: VecDeque<Output>,
    delayed: DelayedRejections,
    /// The held responses that describe stored state.
    pub(super) descriptions: HeldMemory,
    /// The records of the Fetch responses that wait for the lease.
    pub(super) fetches: HeldMemory,
}

impl OutputBarrier {
    pub(super) fn on_request(&mut self, id: RequestId, request: InFlightRequest) {
        self.in_flight.insert(id, request);
    }

    pub(super) fn on_connection_closed(&mut self, conn: ConnId) {
        self.in_flight.retain(|_, request| request.conn != conn);
    }

    /// Ends the request of a response that has nothing to wait for, and returns whether it did. Most
    /// responses thus bypass the queues, which must have been drained.
    pub(super) fn passes_at_once(
        &mut self,
        now: Timestamp,
        output: &Output,
        broker: &ApiBroker,
        membership: &Membership,
    ) -> bool {
        matches!(output, Output::Respond { .. })
            && required_turn(broker, output).is_none()
            && !membership.has_no_incarnation()
            && membership.may_respond(now, now)
            && !must_delay(now, output, broker, membership)
            && self.completes(output)
    }

    /// Queues an output. `changed` is the metadata end if the output results from this broker's own
    /// metadata change.
    pub(super) fn push(
        &mut self,
        now: Timestamp,
        output: Output,
        changed: Option<u64>,
        broker: &ApiBroker,
        membership: &Membership,
    ) {
        if let Output::Respond { id, response } = &output
            && !matches!(response, Response::Fetch(_))
            && let Some(request) = self.in_flight.get(id)
        {
            self.descriptions.add(*id, response.state_memory_bytes(request.version));
        }
        if let Some(turn) = required_turn(broker, &output) {
            self.uncommitted.entry(turn).or_default().push((now, output));
        } else if let (Some(end), Output::Respond { response, .. }) = (changed, &output)
            // A change also completes waiting fetches, whose files may be removed during the wait.
            && response.files().is_empty()
        {
            self.awaiting_propagation.push_back((end, (now, output)));
        } else {
            self.check_lease(now, now, output, membership);
        }
    }

    fn check_lease(
        &mut self,
        now: Timestamp,
        produced_at: Timestamp,
        output: Output,
        membership: &Membership,
    ) {
        // A broker that has left leads nothing, but could still respond as a follower.
        if membership.has_no_incarnation()
            && let Output::Respond { id, response: Response::Fetch(fetch) } = &output
            && fetch
                .data
                .responses
                .iter()
                .flat_map(|it| &it.partitions)
                .any(|it| it.error_code == 0)
        {
            return self.disconnect(*id);
        }
        if !requires_lease(&output) || membership.may_respond(now, produced_at) {
            return self.released.push_back(output);
        }
        mark!(AnswerHeld);
        match output {
            Output::Respond { id, .. } if membership.has_no_incarnation() => self.disconnect(id),
            Output::Respond { id, response: Response::Fetch(mut fetch) } => {
                // A file may be replaced while the response is held. The response refers to one only if
                // the lease has lapsed during this very step.
                fetch.remove_records_in_files();
                self.fetches
                    .add(id, fetch.records.iter().flatten().flatten().map(Bytes::len).sum());
                let output = Output::Respond { id, response: Response::Fetch(fetch) };
                self.awaiting_lease.push_back((produced_at, output));
            }
            output => self.awaiting_lease.push_back((produced_at, output)),
        }
    }

    /// Releases the outputs whose conditions are now met.
    pub(super) fn release(&mut self, now: Timestamp, broker: &ApiBroker, membership: &Membership) {
        while let Some(first) = self
            .uncommitted
            .first_entry()
            .filter(|first| broker.cluster.uncommitted.is_confirmed(*first.key()))
        {
            for (produced_at, output) in first.remove() {
                self.check_lease(now, produced_at, output, membership);
            }
        }
        while let Some((_, held)) =
            self.awaiting_propagation.pop_front_if(|(end, _)| membership.has_propagated(*end))
        {
            let (produced_at, output) = held;
            self.check_lease(now, produced_at, output, membership);
        }
        while let Some((_, output)) = self
            .awaiting_lease
            .pop_front_if(|(produced_at, _)| membership.may_respond(now, *produced_at))
        {
            self.released.push_back(output);
        }
    }

    /// Handles the end of the incarnation: drops the outputs that wait for a commit or the lease,
    /// and disconnects their clients.
    pub(super) fn on_sealed(&mut self) {
        let uncommitted = core::mem::take(&mut self.uncommitted).into_values().flatten();
        for (_, output) in uncommitted.chain(core::mem::take(&mut self.awaiting_lease)) {
            if let Output::Respond { id, .. } = output {
                self.disconnect(id);
            }
        }
    }

    /// Disconnects every client that has a request in flight, so that it retries on another broker.
    pub(super) fn disconnect_all(&mut self) {
        for (_, output) in core::mem::take(&mut self.awaiting_lease) {
            self.release_memory(&output);
        }
        for id in self.in_flight.keys().copied().collect::<Vec<_>>() {
            mark!(ClientDismissed);
            self.disconnect(id);
        }
    }

    fn release_memory(&mut self, output: &Output) {
        if let Output::Respond { id, .. } | Output::Disconnect { id, .. } = output {
            self.descriptions.remove(*id);
            self.fetches.remove(*id);
        }
    }

    fn disconnect(&mut self, id: RequestId) {
        self.released.push_back(Output::Disconnect {
            id,
            reason: "the lease was not renewed in the bucket, so another broker may have taken over",
        });
    }

    pub(super) fn is_drained(&self) -> bool {
        self.released.is_empty()
    }

    /// Returns the next released output, skipping outcomes of requests that have already completed.
    pub(super) fn poll(
        &mut self,
        now: Timestamp,
        broker: &ApiBroker,
        membership: &Membership,
    ) -> Option<Output> {
        while let Some(output) = self.released.pop_front() {
            self.release_memory(&output);
            let closes_producer =
                matches!(&output, Output::Disconnect { id, .. } if self.is_produce(*id));
            let may_wait = closes_producer || matches!(output, Output::Respond { .. });
            if may_wait && must_delay(now, &output, broker, membership) {
                self.delayed.push(now, output, broker);
            } else if self.completes(&output) {
                return Some(output);
            }
        }
        None
    }

    /// Returns the next outcome whose partition has moved. The broker must have handled all events.
    pub(super) fn poll_delayed(
        &mut self,
        now: Timestamp,
        broker: &ApiBroker,
        membership: &Membership,
    ) -> Option<Output> {
        while let Some(output) = self.delayed.poll(now, broker, membership) {
            if self.completes(&output) {
                return Some(output);
            }
        }
        None
    }

    fn is_produce(&self, id: RequestId) -> bool {
        self.in_flight.get(&id).is_some_and(|request| request.is_produce)
    }

    /// Ends the request of an output. Returns `false` if it has ended before.
    fn completes(&mut self, output: &Output) -> bool {
        match output {
            Output::Respond { id, .. } | Output::Silent { id } | Output::Disconnect { id, .. } => {
                self.in_flight.remove(id).is_some()
            }
            _ => true,
        }
    }

    pub(super) fn next_timeout(&self) -> Option<Timestamp> {
        self.delayed.next_timeout()
    }

    pub(super) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("requests without a response", self.in_flight.len());
        work.add("outputs waiting for a commit", self.uncommitted.len());
        work.add("responses waiting for metadata propagation", self.awaiting_propagation.len());
        work.add("bytes of held responses", self.descriptions.bytes() + self.fetches.bytes());
        work.add("responses waiting for a move", self.delayed.len());
        work.add("responses waiting for the lease", self.awaiting_lease.len());
    }
}

/// Returns the uncommitted turn that an output may depend on.
fn required_turn(broker: &ApiBroker, output: &Output) -> Option<ConfirmId> {
    let newest = broker.cluster.uncommitted.newest_pipelined_turn()?;
    let response = match output {
        Output::Respond { response, .. } => response,
        Output::Cluster(ClusterOutput::Request { request, .. }) => {
            return matches!(**request, Request::WriteTxnMarkers(_)).then_some(newest);
        }
        _ => return None,
    };
    // A verification need not wait for turns of other transactional ids.
    if let Response::AddPartitionsToTxn(data) = response
        && !data.results_by_transaction.is_empty()
    {
        let turns = &broker.cluster.uncommitted;
        let all = data.results_by_transaction.iter();
        return all
            .filter_map(|one| turns.newest_pipelined_turn_for(one.transactional_id.as_str()))
            .max();
    }
    depends_on_coordinator(response).then_some(newest)
}

/// Returns whether a response can reveal a step of the transaction coordinator that is not committed yet.
#[deny(clippy::wildcard_enum_match_arm, reason = "each new API needs a decision")]
#[allow(clippy::too_many_lines, reason = "one line for each API")]
fn depends_on_coordinator(response: &Response) -> bool {
    match response {
        Response::InitProducerId(_)
        | Response::AddPartitionsToTxn(_)
        | Response::AddOffsetsToTxn(_)
        | Response::EndTxn(_)
        | Response::DescribeTransactions(_)
        | Response::ListTransactions(_)
        | Response::DescribeProducers(_) => true,
        // A successful write is committed, as are all earlier turns. A rejection has not waited for
        // a commit.
        Response::Produce(data) => {
            let mut parts = data.responses.iter().flat_map(|topic| &topic.partition_responses);
            parts.any(|part| {
                ![ErrorCode::None, ErrorCode::RequestTimedOut].contains(&part.error_code.into())
            })
        }
        Response::TxnOffsetCommit(data) => data
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .any(|(_, code)| *code != ErrorCode::None),
        Response::ApiVersions(_)
        | Response::ApiVersionsUnsupported(_)
        | Response::Metadata(_)
        | Response::CreateTopics(_)
        | Response::DeleteTopics(_)
        | Response::DeleteRecords(_)
        | Response::FindCoordinator(_)
        | Response::OffsetCommit(_)
        | Response::OffsetFetch(_)
        | Response::JoinGroup(_)
        | Response::SyncGroup(_)
        | Response::Heartbeat(_)
        | Response::LeaveGroup(_)
        | Response::DescribeGroups(_)
        | Response::ConsumerGroupHeartbeat(_)
        | Response::ConsumerGroupDescribe(_)
        | Response::ListGroups(_)
        | Response::OffsetDelete(_)
        | Response::DeleteGroups(_)
        | Response::WriteTxnMarkers(_)
        | Response::Fetch(_)
        | Response::ListOffsets(_)
        | Response::DescribeCluster(_)
        | Response::OffsetForLeaderEpoch(_)
        | Response::DescribeAcls(_)
        | Response::CreateAcls(_)
        | Response::DeleteAcls(_)
        | Response::DescribeConfigs(_)
        | Response::AlterConfigs(_)
        | Response::AlterReplicaLogDirs(_)
        | Response::DescribeLogDirs(_)
        | Response::CreatePartitions(_)
        | Response::ElectLeaders(_)
        | Response::IncrementalAlterConfigs(_)
        | Response::AlterPartitionReassignments(_)
        | Response::ListPartitionReassignments(_)
        | Response::DescribeClientQuotas(_)
        | Response::AlterClientQuotas(_)
        | Response::DescribeUserScramCredentials(_)
        | Response::AlterUserScramCredentials(_)
        | Response::CreateDelegationToken(_)
        | Response::RenewDelegationToken(_)
        | Response::ExpireDelegationToken(_)
        | Response::DescribeDelegationToken(_)
        | Response::UnregisterBroker(_)
        | Response::UnregisterController(_)
        | Response::AddRaftVoter(_)
        | Response::RemoveRaftVoter(_)
        | Response::DescribeQuorum(_)
        | Response::UpdateFeatures(_)
        | Response::SaslHandshake(_)
        | Response::SaslAuthenticate(_)
        | Response::ListConfigResources(_)
        | Response::DescribeTopicPartitions(_)
        | Response::StreamsGroupHeartbeat(_)
        | Response::StreamsGroupDescribe(_)
        | Response::StreamsGroupTopologyDescriptionUpdate(_)
        | Response::ShareGroupHeartbeat(_)
        | Response::ShareGroupDescribe(_)
        | Response::ShareFetch(_)
        | Response::ShareAcknowledge(_)
        | Response::InitializeShareGroupState(_)
        | Response::ReadShareGroupState(_)
        | Response::WriteShareGroupState(_)
        | Response::DeleteShareGroupState(_)
        | Response::ReadShareGroupStateSummary(_)
        | Response::DescribeShareGroupOffsets(_)
        | Response::AlterShareGroupOffsets(_)
        | Response::DeleteShareGroupOffsets(_) => false,
        // `Response` is non-exhaustive. Waiting is always safe.
        _ => true,
    }
}

/// Returns whether an output is a response that would be stale if another broker had taken over.
/// Discovery and authentication responses are exempt, because clients need them to find the new
/// leader.
const fn requires_lease(output: &Output) -> bool {
    let Output::Respond { response, .. } = output else { return false };
    !matches!(
        response,
        Response::ApiVersions(_)
            | Response::ApiVersionsUnsupported(_)
            | Response::Metadata(_)
            | Response::FindCoordinator(_)
            | Response::DescribeCluster(_)
            | Response::SaslHandshake(_)
            | Response::SaslAuthenticate(_)
    )
}
