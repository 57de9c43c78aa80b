//! Combines the broker with cluster membership, for a node that stores its logs in a bucket.
//!
//! The broker's cluster outputs go to its [`Membership`], and membership events are fed back to the
//! broker like inputs. All other outputs of the broker pass through the [`output_barrier`].

mod delayed_discovery;
mod delayed_rejections;
mod disk_probe;
mod held_memory;
mod output_barrier;
mod unverified_requests;

use alloc::string::String;
use alloc::vec::Vec;

use self::delayed_discovery::DelayedDiscovery;
use self::disk_probe::DiskProbe;
use self::output_barrier::{InFlightRequest, OutputBarrier};
use self::unverified_requests::{
    UnverifiedRequest, UnverifiedRequests, Verification, verified_request,
};
use crate::api::{self, ApiBroker};
use crate::cluster::peer_identity::{JoinId, PeerStatus};
use crate::cluster::peer_ping::PingResponse;
use crate::cluster::peer_protocol::PeerMessage;
use crate::cluster::{
    BrokerView, ClusterInput, ClusterOutput, LeaderRacks, Membership, MembershipConfig,
    MembershipEvent, MembershipOutput, PeerRequestId, peer_ping,
};
use crate::health::Health;
use crate::io::{ConnId, FileError, FileOp, FileOutcome, Input, Output, RequestId, Ticket};
use crate::mark;
use crate::metadata::MetadataImage;
use crate::outstanding::OutstandingWork;
use crate::time::{Now, Timestamp};
use crate::types::TopicId;
use crate::wire::Request;

/// Added to the ids of requests and jobs that membership issues, to distinguish them from the
/// broker's, which never get this high.
const MEMBERSHIP_ID_BASE: u64 = 1 << 63;
/// The ticket of the disk probe, which has one operation in flight.
const PROBE_TICKET: Ticket = Ticket(MEMBERSHIP_ID_BASE);

/// The cluster-specific state of a node.
#[derive(Clone, Debug)]
pub(super) struct ClusterRuntime {
    pub(super) membership: Membership,
    barrier: OutputBarrier,
    disk_probe: DiskProbe,
    unverified: UnverifiedRequests,
    discovery: DelayedDiscovery,
    /// The metadata end offset, set while the broker processes a metadata change that it proposed.
    own_change_end: Option<u64>,
    /// Whether Produce requests are collecting in one turn, which is written to the disk just before
    /// the next PUT. Otherwise each would need a write, a result and a confirmation of its own.
    is_write_deferred: bool,
    /// Whether the node is waiting to hand over its partitions before it stops.
    stopping: bool,
    /// The time by which a test has advanced the broker's clocks, in microseconds.
    skipped_us: u64,
}

impl LeaderRacks for MetadataImage {
    fn leader_racks(&self) -> Vec<(TopicId, &str)> {
        self.topics().filter_map(|topic| Some((topic.id, topic.leader_rack()?))).collect()
    }
}

impl ClusterRuntime {
    pub(super) fn new(broker: &mut ApiBroker, locks: Vec<String>) -> Self {
        let config = MembershipConfig::new(&broker.config, broker.meta.plan_bootstrap(), locks);
        let membership = Membership::new(config);
        Self {
            membership,
            barrier: OutputBarrier::default(),
            disk_probe: DiskProbe::default(),
            unverified: UnverifiedRequests::default(),
            discovery: DelayedDiscovery::default(),
            own_change_end: None,
            is_write_deferred: false,
            stopping: false,
            skipped_us: 0,
        }
    }

    pub(super) const fn set_skipped_time(&mut self, micros: u64) {
        let added_ms = (micros / 1_000).saturating_sub(self.skipped_us / 1_000);
        self.membership.expect_wall_clock_jump(added_ms);
        self.skipped_us = micros;
    }

    /// Converts the broker's time to that of everything else in here, which leaves out skipped time.
    #[inline(always)]
    const fn lease_time(&self, now: Now) -> Now {
        Now { at: Timestamp(now.at.0 - self.skipped_us), ..now }
    }

    const fn broker_time(&self, at: Timestamp) -> Timestamp {
        Timestamp(at.0.saturating_add(self.skipped_us))
    }

    /// Passes an input to membership or to the broker.
    #[inline(always)]
    pub(super) fn handle(&mut self, broker: &mut ApiBroker, now: Now, mut input: Input) {
        let now = self.lease_time(now);
        self.membership.observe_clocks(now);
        broker.api.file_regions.must_hold_responses = !self.membership.may_respond(now.at, now.at);
        // An input is large, so a client's request is examined without moving it.
        if let Input::Request { id, conn, version, client_id, request } = &input
            && JoinId::from_client_id(client_id).is_none()
        {
            if !self.admit_request(broker, now, *id, *conn, *version, request) {
                return;
            }
        } else {
            let Some(rest) = self.intercept_input(broker, now, input) else { return };
            input = rest;
        }
        if self.discovery.must_delay(&input, broker) {
            return self.discovery.push(input);
        }
        super::route_input(broker, input);
        broker.end_input();
    }

    /// Returns whether the broker should handle a request whose sender needs no verification.
    fn admit_request(
        &mut self,
        broker: &mut ApiBroker,
        now: Now,
        id: RequestId,
        conn: ConnId,
        version: i16,
        request: &Request,
    ) -> bool {
        if let Request::ListOffsets(data) = request
            && let Some(PeerMessage::Ping(ping)) = PeerMessage::decode(data)
            && broker.has_cluster_action(conn)
        {
            if let Some(release) = broker.api.verdict_release(conn) {
                self.membership.note_release(ping.from, release);
            }
            self.membership.on_ping(now.at, id.0, ping);
            return false;
        }
        let is_produce = matches!(request, Request::Produce(_));
        self.barrier.on_request(id, InFlightRequest { conn, version, is_produce });
        broker.cluster.uncommitted.set_backlogged(self.membership.is_backlogged());
        // Other brokers must be able to connect, to learn whether they share an outage.
        !self.membership.is_cut_off(now.at) || peer_ping::is_handshake(request)
    }

    /// Handles an input that is addressed to membership. Returns the input if the broker should
    /// handle it.
    fn intercept_input(&mut self, broker: &mut ApiBroker, now: Now, input: Input) -> Option<Input> {
        let membership = &mut self.membership;
        match input {
            Input::Cluster(input) => match *input {
                ClusterInput::Bucket { ticket, result } => {
                    membership.on_bucket_result(now.at, ticket, result);
                }
                ClusterInput::Answer { id, result } if id.0 >= MEMBERSHIP_ID_BASE => {
                    let result = result.map(|response| PingResponse::read(&response));
                    membership.on_ping_completed(now.at, id.0 - MEMBERSHIP_ID_BASE, result);
                }
                other => return Some(Input::Cluster(other.into())),
            },
            Input::JobDone { ticket, done } if ticket.0 >= MEMBERSHIP_ID_BASE => {
                membership.job_done(ticket.0 - MEMBERSHIP_ID_BASE, done);
            }
            Input::FileDone { ticket: PROBE_TICKET, result } => {
                self.disk_probe.on_result(now.at, result.err(), &broker.config);
            }
            Input::FileDone { ticket, result } if ticket > PROBE_TICKET => {
                membership.on_file_result(ticket.0 - MEMBERSHIP_ID_BASE, result);
            }
            Input::Request { id, conn, version, client_id, request }
                if let Some(sender) = JoinId::from_client_id(&client_id) =>
            {
                let status = membership.peer_status(sender);
                if status == PeerStatus::Verified {
                    let input = verified_request(id, conn, version, request);
                    return self.intercept_input(broker, now, input);
                }
                let mut deadline = now.at;
                // Only a broker may cause requests to the bucket in this way.
                if status == PeerStatus::Ahead && broker.has_cluster_action(conn) {
                    membership.refresh_metadata();
                    deadline = now.at.after_ms(broker.config.verdict_lease_ms / 2);
                }
                let request = UnverifiedRequest { sender, deadline, id, conn, version, request };
                self.unverified.push(request);
            }
            Input::Request { id, conn, version, ref request, .. } => {
                if self.admit_request(broker, now, id, conn, version, request) {
                    return Some(input);
                }
            }
            Input::ConnectionClosed { conn } => {
                self.barrier.on_connection_closed(conn);
                self.unverified.on_connection_closed(conn);
                self.discovery.on_connection_closed(conn);
                return Some(input);
            }
            Input::Tick => {
                membership.wake();
                return Some(input);
            }
            // Hand over the partitions before stopping.
            Input::Stop if !self.stopping => {
                self.stopping = true;
                membership.begin_shutdown();
            }
            other => return Some(other),
        }
        None
    }

    /// Registers a request that the node rejects itself, so that its outcome passes the barrier.
    pub(super) fn on_rejected_request(&mut self, id: RequestId, conn: ConnId) {
        self.barrier.on_request(id, InFlightRequest { conn, version: 0, is_produce: false });
    }

    pub(super) const fn description_memory_bytes(&self) -> usize {
        self.barrier.descriptions.bytes()
    }

    pub(super) const fn fetch_memory_bytes(&self) -> usize {
        self.barrier.fetches.bytes()
    }

    /// Lets the repetition of a bad read bypass the block cache.
    fn forget_suspect_downloads(&mut self, broker: &mut ApiBroker) {
        while let Some(path) = broker.store.poll_suspect_download() {
            self.membership.forget_download(&path);
        }
    }

    pub(super) fn poll_output(
        &mut self,
        broker: &mut ApiBroker,
        broker_now: Now,
    ) -> Option<Output> {
        let now = self.lease_time(broker_now);
        loop {
            match self.barrier.poll(now.at, broker, &self.membership) {
                // The broker abandoned this request while it was held, and may have sent it again
                // since.
                Some(Output::Cluster(ClusterOutput::Request { id, .. }))
                    if !broker.cluster.peers.is_in_flight(id) =>
                {
                    continue;
                }
                Some(output) => return Some(output),
                None => {}
            }
            let is_put_delayed = self.membership.is_put_delayed(now.at);
            if let Some(mut output) = broker.poll_output(broker_now, is_put_delayed) {
                self.discovery.remove_leader_hints(&mut output);
                if self.own_change_end.is_none()
                    && self.barrier.passes_at_once(now.at, &output, broker, &self.membership)
                {
                    return Some(output);
                }
                self.forget_suspect_downloads(broker);
                self.on_broker_output(broker, now, output);
                continue;
            }
            self.own_change_end = None;
            self.set_write_deferred(now, is_put_delayed && broker.can_defer_write());
            let store_problem = broker.store.problem(broker_now.at).map(crate::health::of_writes);
            if let Some(op) = self.disk_probe.poll_op(now.at, store_problem, &broker.config) {
                return Some(Output::File { ticket: PROBE_TICKET, op });
            }
            self.update_membership(broker);
            let node = BrokerView {
                open: &broker.partitions,
                topics: &broker.meta,
                has_more: !self.is_write_deferred
                    && broker.cluster.uncommitted.has_unsubmitted_turns(),
                is_loading_logs: broker.has_pending_leader_loads(),
                has_failing_disk: self.disk_probe.problem().is_some(),
                is_cordoned: &|| broker.is_cordoned(),
                has_unenforced_acls: &|| broker.has_unenforced_acls(),
                is_replaying: &|id| broker.replays.is_replaying(id),
            };
            if let Some(membership_output) = self.membership.poll(now.at, node) {
                if let Some(output) =
                    self.on_membership_output(broker, broker_now, membership_output)
                {
                    return Some(output);
                }
                broker.end_input();
                continue;
            }
            self.release_or_disconnect(broker, now);
            if !self.barrier.is_drained() || self.resume_discovery(broker) {
                continue;
            }
            if let Some(output) = self.barrier.poll_delayed(now.at, broker, &self.membership) {
                return Some(output);
            }
            match self.unverified.poll(now.at, &self.membership) {
                Some(Verification::Rejected(output)) => return Some(output),
                Some(Verification::Accepted(input)) => {
                    self.handle_verified(broker, broker_now, input);
                }
                None if self.stopping && self.membership.has_left() => {
                    self.stopping = false;
                    broker.stop();
                    broker.end_input();
                }
                None => return None,
            }
        }
    }

    /// Passes the broker's proposals and its configuration to membership.
    #[inline(always)]
    fn update_membership(&mut self, broker: &mut ApiBroker) {
        while let Some((id, records)) = broker.cluster.proposals.poll() {
            self.membership.propose(id, records);
        }
        // A checkpoint can begin before the next tick, and must not use the former values.
        let has_forgotten = core::mem::take(&mut broker.partitions.has_forgotten_producers);
        self.membership.reconfigure(&broker.config, &broker.partitions, has_forgotten);
    }

    /// Releases the outputs that need not wait any longer, and disconnects the clients that would wait
    /// without a bound.
    fn release_or_disconnect(&mut self, broker: &ApiBroker, now: Now) {
        self.barrier.release(now.at, broker, &self.membership);
        let is_cut_off = self.membership.is_cut_off(now.at);
        if is_cut_off {
            self.barrier.disconnect_all();
        }
        if is_cut_off || self.membership.has_ended() {
            while let Some(output) = self.discovery.abandon_next() {
                self.on_broker_output(broker, now, output);
            }
        }
    }

    /// Passes the next delayed request to the broker, and returns whether there was one.
    fn resume_discovery(&mut self, broker: &mut ApiBroker) -> bool {
        let Some(input) = self.discovery.poll(&self.membership) else { return false };
        route_delayed(broker, input);
        true
    }

    fn set_write_deferred(&mut self, now: Now, is_deferred: bool) {
        if self.is_write_deferred && !is_deferred {
            mark!(DeferredWriteStarted);
            self.membership.on_deferred_write(now.at);
        }
        self.is_write_deferred = is_deferred;
    }

    #[inline(never)]
    fn handle_verified(&mut self, broker: &mut ApiBroker, now: Now, input: Input) {
        self.handle(broker, now, input);
    }

    pub(super) fn next_timeout(&self) -> Option<Timestamp> {
        Timestamp::earliest(&[
            self.membership.next_timeout(),
            self.barrier.next_timeout(),
            self.unverified.next_timeout(),
            self.disk_probe.next_timeout(),
        ])
        .map(|at| self.broker_time(at))
    }

    /// Adds the problems of a clustered broker, and clears its readiness if it should get no clients.
    pub(super) fn report_health(&self, health: &mut Health) {
        if let Some(problem) = self.disk_probe.problem() {
            health.set(problem, health.is_live());
        }
        self.membership.report_health(health);
    }

    fn on_broker_output(&mut self, broker: &ApiBroker, now: Now, output: Output) {
        let output = match output {
            Output::Cluster(output) => {
                self.membership.on_broker_output(now.at, output).map(Output::Cluster)
            }
            Output::File { ticket, op: FileOp::Read { path, position, length } }
                if self.membership.try_read_object(ticket.0, &path, (position, length)) =>
            {
                None
            }
            output => Some(output),
        };
        if let Some(output) = output {
            self.barrier.push(now.at, output, self.own_change_end, broker, &self.membership);
        }
    }

    fn on_membership_output(
        &mut self,
        broker: &mut ApiBroker,
        now: Now,
        membership_output: MembershipOutput,
    ) -> Option<Output> {
        match membership_output {
            MembershipOutput::Op(ticket, op) => {
                return Some(Output::Cluster(ClusterOutput::Bucket { ticket, op }));
            }
            MembershipOutput::Error(reason) => return Some(Output::Fault { reason }),
            MembershipOutput::UnenforcedAcls => return Some(broker.fail_for_unenforced_acls()),
            MembershipOutput::File(number, op) => {
                return Some(Output::File { ticket: Ticket(MEMBERSHIP_ID_BASE + number), op });
            }
            MembershipOutput::Job(number, job) => {
                return Some(Output::Job { ticket: Ticket(MEMBERSHIP_ID_BASE + number), job });
            }
            MembershipOutput::Ping(number, to) => {
                let id = PeerRequestId(MEMBERSHIP_ID_BASE + number);
                let version = peer_ping::VERSION;
                let request =
                    peer_ping::request(broker.config.node_id, self.membership.metadata_end())
                        .into();
                return Some(Output::Cluster(ClusterOutput::Request { id, to, version, request }));
            }
            MembershipOutput::PingResponse(id, response) => {
                return Some(Output::Respond {
                    id: RequestId(id),
                    response: response.to_response(),
                });
            }
            MembershipOutput::Read(ticket, read) if api::is_follower_id(RequestId(ticket)) => {
                broker.now = now;
                api::on_object_read(broker, RequestId(ticket), read);
            }
            MembershipOutput::Read(ticket, read) => {
                let result = read.map(FileOutcome::Bytes).ok_or(FileError::NotFound);
                broker.store.done(now, Ticket(ticket), result);
            }
            MembershipOutput::Event(mut event) => {
                match &mut event {
                    MembershipEvent::Departed(brokers) => {
                        brokers.iter_mut().for_each(|it| it.at = self.broker_time(it.at));
                    }
                    MembershipEvent::Sealed => self.barrier.on_sealed(),
                    MembershipEvent::Metadata { proposal: Some(_), .. } => {
                        self.own_change_end = Some(self.membership.metadata_end());
                    }
                    _ => {}
                }
                broker.on_membership_event(event);
            }
        }
        None
    }

    pub(super) fn count_outstanding(&self, work: &mut OutstandingWork) {
        self.membership.count_outstanding(work);
        self.barrier.count_outstanding(work);
        self.unverified.count_outstanding(work);
        self.discovery.count_outstanding(work);
    }
}

/// Keeps a second copy of the inlined dispatch out of the loop that polls the outputs.
#[cold]
#[inline(never)]
fn route_delayed(broker: &mut ApiBroker, input: Input) {
    super::route_input(broker, input);
    broker.end_input();
}
