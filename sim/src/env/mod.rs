//! The part of the world that clients can access: time, choices, connections and the history.

pub(crate) mod application;
pub(crate) mod client_library;
mod client_network;
pub(crate) mod cluster;
pub(crate) mod configs;
pub(crate) mod disk;
pub(crate) mod durable_records;
pub(crate) mod event_queue;
pub(crate) mod external_database;
pub(crate) mod final_read;
mod held_requests;
pub(crate) mod holds;
mod idle_requests;
pub(crate) mod late_requests;
pub(crate) mod long_outage;
pub(crate) mod observations;
pub(crate) mod reads;
pub(crate) mod register;
mod reporting;
mod scheduler;
pub(crate) mod settings;
pub(crate) mod shared_state;
pub(crate) mod snapshot;
pub(crate) mod txn_requests;

use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::access::Principal;
use verdict_core::io::ConnId;
use verdict_core::wire::{Request, Response, code_of};
use verdict_page::StepKind;

use self::application::ApplicationLog;
use self::client_library::ClientLibrary;
use self::client_network::ClientNetwork;
use self::cluster::{PeerRequest, SimCluster};
use self::event_queue::{EventQueue, ScheduledEvent};
use self::external_database::ExternalDatabases;
use self::held_requests::HeldRequests;
use self::holds::{Held, Holds, MESSAGE_HOLD_US, ProtocolStep};
use self::late_requests::ClientProgress;
use self::long_outage::LongOutage;
use self::observations::Observations;
use self::settings::WorldSettings;
use self::shared_state::{IdAllocator, PipelinedBatches, PrivatePartitions};
use self::txn_requests::TxnRequests;
use crate::faults::action::is_fault;
use crate::faults::choices::{ChoiceSource, Choices, Label};
use crate::faults::scripted::{ScriptedFaults, is_write_api};
use crate::faults::{Action, Fault, FaultProfile};
use crate::history::{ClientId, Event, Exemption, History, PartitionNumber, TxnNumber};
use crate::requests::{RequestKey, is_safe_when_late, needs_protection};
use crate::trace::timeline::display::api_name;
use crate::trace::{Trace, TraceEventKind, mix};

/// The broker whose response is being delivered to a client.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Responder {
    pub(crate) broker: usize,
    /// Whether it was a stale leader, which did not know that it had been replaced.
    pub(crate) is_stale: bool,
    /// Whether it has rejected the request at one of its limits on state.
    pub(crate) is_limited: bool,
}

/// The environment shared by nodes and clients: time, the network and the event queue.
#[derive(Clone, Debug)]
pub(crate) struct Env {
    /// The simulated time in microseconds.
    pub now_us: u64,
    /// The source of random decisions.
    pub choices: ChoiceSource,
    /// The fault rates.
    pub profile: FaultProfile,
    /// The events that clients observed.
    pub history: History,
    /// The trace of the run.
    pub trace: Trace,
    pub(crate) settings: WorldSettings,
    pub(crate) queue: EventQueue,
    pub(crate) network: ClientNetwork,
    pub(crate) held_requests: HeldRequests,
    pub(crate) holds: Holds,
    pub(crate) responder: Responder,
    pub(crate) private_partitions: PrivatePartitions,
    pub(crate) pipelined_batches: PipelinedBatches,
    ids: IdAllocator,
    pub(crate) scripted_faults: ScriptedFaults,
    pub(crate) observations: Observations,
    /// Set if the trace or a fault needs the records of the transactions.
    pub(crate) durable: Option<Box<durable_records::DurableRecords>>,
    pub(crate) application: ApplicationLog,
    /// The cluster environment, or `None` for a standalone broker.
    pub(crate) cluster: Option<SimCluster>,
    pub(crate) paused: ChunkMap<ClientId, u64>,
    pub(crate) topic_created: bool,
    pub(crate) txn_requests: TxnRequests,
    /// Whether producer epochs are advanced to near exhaustion at the next clean shutdown.
    pub(crate) epochs_to_age: bool,
    /// Whether a client has deleted records. A producer snapshot may then hold state that cannot be
    /// rebuilt from the log.
    pub(crate) records_deleted: bool,
    /// Whether a lasting fault has slowed down every LIST.
    pub(crate) has_slow_listings: bool,
    /// The probability, out of 10,000, that the checkpoint is also lost when a crash leaves a hole
    /// in a log.
    pub(crate) checkpoint_loss_rate_with_hole: u32,
    /// The external databases for two-phase commit. Faults do not affect them.
    pub outside: ExternalDatabases,
    /// Whether power was just lost, so that the clients must crash too.
    pub(crate) power_lost: bool,
    /// Whether the wall clock of a clustered broker has jumped.
    pub(crate) clocks_differ: bool,
    pub(crate) long_outage: LongOutage,
    pub(crate) reads: reads::ReadModel,
    pub(crate) configs: Option<configs::ConfigModel>,
    pub(crate) models: shared_state::SharedModels,
    /// Whether clients put several partitions into one request.
    pub(crate) batches_requests: bool,
    /// Whether a connection passes consecutive Produce requests to the node at once, as the server's do.
    pub(crate) pipelines_requests: bool,
    /// Whether requests and responses pass through the wire format.
    pub(crate) encodes_messages: bool,
    /// Whether each connection is reported to its broker, which must reject its stale requests.
    pub(crate) has_protections: bool,
    /// The clients that state their software.
    pub(crate) libraries: ChunkMap<ClientId, ClientLibrary>,
    client_progress: ClientProgress,
    /// The connections of those clients that ended with "connection refused", until they notice.
    refused: ChunkSet<ConnId>,
    /// Whether anything can happen other than planned restarts and moves, apart from scripted faults.
    pub(crate) has_faults: bool,
    /// The requests that a broker has rejected while it was at one of its limits on state.
    pub(crate) limited_requests: ChunkSet<(ConnId, u32)>,
    /// Whether a producer has given the sequence of an abandoned batch to the next one.
    pub(crate) has_reused_sequence: bool,
    /// The checks and exemptions that the history already has.
    noted_once: Vec<Event>,
    /// The time by which all wall clocks have been advanced together.
    pub(crate) skipped_ms: i64,
    /// The producer id whose requests the report of a panic lists.
    pub(crate) suspect_producer: Option<i64>,
    operations: u64,
}

/// The wall-clock time at the start of every world, in ms.
const EPOCH_MS: i64 = 1_700_000_000_000;

/// The ends of the connection on which a request was sent.
#[derive(Clone, Debug)]
enum HeldRoute {
    Client { client: ClientId, broker: usize },
    Peer(PeerRequest),
}

/// A request that waits for its release.
#[derive(Clone, Debug)]
struct HeldRequest {
    route: HeldRoute,
    key: RequestKey,
    version: i16,
    request: Box<Request>,
}

impl Env {
    pub(crate) fn new(
        settings: WorldSettings,
        cluster: Option<SimCluster>,
        choices: ChoiceSource,
        profile: FaultProfile,
        trace: Trace,
        scripted_faults: ScriptedFaults,
    ) -> Self {
        Self {
            now_us: 0,
            choices,
            profile,
            history: History::default(),
            trace,
            settings,
            queue: EventQueue::default(),
            network: ClientNetwork::new(),
            held_requests: HeldRequests::default(),
            holds: Holds::default(),
            responder: Responder::default(),
            private_partitions: PrivatePartitions::default(),
            pipelined_batches: PipelinedBatches::default(),
            ids: IdAllocator::default(),
            scripted_faults,
            observations: Observations::default(),
            durable: None,
            application: ApplicationLog::default(),
            cluster,
            clocks_differ: false,
            long_outage: LongOutage::default(),
            skipped_ms: 0,
            suspect_producer: None,
            reads: reads::ReadModel::default(),
            configs: None,
            models: shared_state::SharedModels::default(),
            batches_requests: false,
            pipelines_requests: false,
            encodes_messages: false,
            has_protections: false,
            libraries: ChunkMap::new(),
            client_progress: ClientProgress::default(),
            refused: ChunkSet::new(),
            has_faults: true,
            limited_requests: ChunkSet::new(),
            has_reused_sequence: false,
            noted_once: Vec::new(),
            paused: ChunkMap::new(),
            topic_created: false,
            txn_requests: TxnRequests::default(),
            epochs_to_age: false,
            records_deleted: false,
            has_slow_listings: false,
            checkpoint_loss_rate_with_hole: 0,
            outside: ExternalDatabases::default(),
            power_lost: false,
            operations: 0,
        }
    }

    /// Scales the idle time of a background client by the world's multiplier.
    #[must_use]
    pub(crate) const fn rest(&self, us: u64) -> u64 {
        us * self.settings.idle_factor
    }

    /// Returns the retry backoff after `in_vain` failed attempts. It is constant in a large world,
    /// and otherwise exponential, as in current clients (KIP-580).
    #[must_use]
    pub(crate) fn retry_backoff(&self, us: u64, failed_attempts: u32) -> u64 {
        if self.settings.idle_factor > 1 { us << failed_attempts.min(4) } else { us }
    }

    /// Returns whether clients send FindCoordinator before their first request to a group
    /// coordinator.
    pub(crate) const fn finds_groups(&self) -> bool {
        self.settings.finds_groups
    }

    /// Returns whether producer state expires within the run.
    pub(crate) const fn forgets_producers(&self) -> bool {
        self.settings.forgets_producers
    }

    /// Schedules a wake-up for a client.
    pub(crate) fn wake(&mut self, client: ClientId, at_us: u64) {
        self.queue.push(at_us.max(self.now_us), ScheduledEvent::Wake { client });
    }

    /// Pauses a client until `until_us`. Its events are deferred until then.
    pub(crate) fn pause(&mut self, client: ClientId, until_us: u64) {
        self.paused.insert(client, until_us);
    }

    /// Opens a connection.
    pub(crate) fn connect(&mut self, client: ClientId, broker: usize) -> ConnId {
        self.network.connect(client, broker)
    }

    /// Returns the principal of a connection, if its client authenticates.
    pub(crate) fn principal(&self, conn: ConnId) -> Option<Principal> {
        let client = self.network.client_of(conn)?;
        (self.settings.restricted_client == Some(client))
            .then(|| Principal::user(crate::requests::RESTRICTED_USER))
    }

    /// Records the arrival of a JoinGroup that replaces a static member. The network may have held
    /// it since long before the member got its current assignment.
    fn note_static_join(&mut self, conn: ConnId, request: &Request) {
        let Request::JoinGroup(join) = request else { return };
        let instance =
            join.group_instance_id.as_ref().filter(|_| join.member_id.as_str().is_empty());
        if let Some(owner) = instance.and_then(|id| id.as_str().strip_prefix("inst-")?.parse().ok())
            && let Some(Ok(group)) = join.group_id.as_str().strip_prefix('g').map(str::parse)
            && let Some(client) = self.network.client_of(conn)
        {
            let protocol = crate::history::GroupProtocol::Classic;
            self.note(client, Event::LetGo { group, owner, kept: Vec::new(), protocol });
        }
    }

    /// Closes a connection from the client side. Requests already sent are still delivered.
    pub(crate) fn close(&mut self, conn: ConnId) {
        self.network.close(&mut self.queue, self.now_us, conn);
    }

    /// Resets a connection, which discards the requests still in flight on it.
    pub(crate) fn reset(&mut self, conn: ConnId) {
        self.network.reset(conn);
    }

    /// Returns the broker at the other end of a connection.
    pub(crate) fn broker_of(&self, conn: ConnId) -> usize {
        let of_client = self.network.broker_of(conn);
        of_client.or_else(|| self.peer(conn).map(|peer| peer.to)).unwrap_or(0)
    }

    /// Returns whether the brokers are clustered.
    #[must_use]
    pub(crate) const fn is_cluster(&self) -> bool {
        self.cluster.is_some()
    }

    /// Returns whether the response being delivered came from a stale leader.
    #[must_use]
    pub(crate) const fn is_response_stale(&self) -> bool {
        self.responder.is_stale
    }

    /// Simulates a global power loss: the clients crash and all messages in flight are lost.
    pub(crate) fn lose_power(&mut self) {
        self.reads.lose_power();
        self.power_lost = true;
        self.network.drop_in_flight();
    }

    pub(crate) fn was_reset(&self, conn: ConnId) -> bool {
        let was_reset =
            self.peer(conn).map_or_else(|| self.network.was_reset(conn), PeerRequest::is_late);
        was_reset
            && !self.held_requests.is_released(conn)
            && !self.held_requests.kept_open.contains(&conn)
    }

    /// Decides whether a fault fires for a client or for one of its messages.
    fn fires(&mut self, client: ClientId, fault: Fault) -> bool {
        self.profile.fires(fault, &mut self.choices.of(client))
    }

    /// Injects client faults: may pause the client, and returns whether it crashes.
    pub(crate) fn client_faults(&mut self, client: ClientId) -> bool {
        if self.fires(client, Fault::PauseClient) {
            let ms = self.choices.of(client).between(Label::ClientPause, 100, 8_000);
            self.mark(client, StepKind::Fault, || format!("is paused for {ms} ms"));
            self.pause(client, self.now_us + ms * 1_000);
        }
        self.fires(client, Fault::CrashClient)
    }

    /// Sends a request, which the network may drop, delay or duplicate. A broken connection
    /// delivers nothing. Returns whether a duplicate will arrive on another connection.
    pub(crate) fn send(&mut self, conn: ConnId, corr: u32, version: i16, request: Request) -> bool {
        let Some(client) = self.network.client_of(conn) else { return false };
        self.operations += 1;
        if !self.network.is_open(conn) {
            return false;
        }
        let api = api_name(&request);
        self.trace_line(client, || format!("> {api} v{version}"));
        let scripted = self.scripted_faults.request(api, client, &request);
        self.note_message_fault(scripted, client, api);
        self.observations.on_send(api, self.now_us);
        self.holds.on_step(ProtocolStep::RequestOf(client));
        if is_write_api(api) {
            self.holds.on_step(ProtocolStep::ClientWrite);
        }
        if is_fault(scripted, Fault::HoldRequest) {
            let key = RequestKey { conn, corr };
            self.trace_line(client, || format!("  {api} is held by the network"));
            self.add_request_to_timeline(client, key, &request, None);
            let route = HeldRoute::Client { client, broker: self.broker_of(conn) };
            self.hold(HeldRequest { route, key, version, request: Box::new(request) });
            return false;
        }
        if is_fault(scripted, Fault::LoseRequest) || self.fires_for(client, Fault::LoseRequest, api)
        {
            self.trace_line(client, || format!("  {api} is lost"));
            self.add_request_to_timeline(client, RequestKey { conn, corr }, &request, None);
            self.break_link(conn);
            return false;
        }
        let mut latency_us = self.request_latency_us(client, api, scripted);
        self.note_request(client, RequestKey { conn, corr }, version, &request, false);
        let mut repeated = self.maybe_duplicate(client, version, &request, latency_us);
        if let Some(Action { fault: Fault::DuplicateRequest, us, .. }) = scripted {
            let copy = self.send_duplicate(client, version, &request, latency_us + us + 1);
            self.observations.on_release(RequestKey { conn, corr }, copy);
            self.observations.await_arrival(self.now_us + us);
            repeated = true;
        }
        // The client's own retry is the copy, and this request becomes the stale one.
        let is_abandoned =
            self.is_protected(&request, version) && self.fires(client, Fault::DuplicateRequest);
        if is_abandoned {
            let most_us = [5_000, 100_000, 2_000_000]
                [self.choices.of(client).below(Label::LongDelay, 3) as usize];
            latency_us += self.choices.of(client).between(Label::LongDelay, 1, most_us);
            self.trace_line(client, || {
                format!("  the connection closes, and {api} arrives in {latency_us} us")
            });
        }
        let may_be_held = self.is_protected(&request, version) || is_write_api(api);
        let is_held = may_be_held && self.fires(client, Fault::HoldRequest);
        if is_held {
            self.trace_line(client, || format!("  the connection closes, and {api} is held"));
            let next = ProtocolStep::RequestOf(client);
            self.scheduler().hold(Held::Requests(conn), next, MESSAGE_HOLD_US);
            latency_us = MESSAGE_HOLD_US;
        }
        let Some(at) = self.network.order_request(conn, self.now_us + latency_us) else {
            return repeated;
        };
        self.add_request_to_timeline(client, RequestKey { conn, corr }, &request, Some(at));
        let request = Box::new(request);
        self.queue.push(at, ScheduledEvent::RequestArrives { conn, corr, version, request });
        if is_abandoned || is_held {
            self.break_link(conn);
        }
        repeated
    }

    fn request_latency_us(&mut self, client: ClientId, api: &str, scripted: Option<Action>) -> u64 {
        let mut latency_us = self.choices.of(client).between(Label::Latency, 50, 1_000);
        if let Some(Action { fault: Fault::DelayRequest, us, .. }) = scripted {
            latency_us += us;
        }
        if self.fires(client, Fault::DelayRequest) {
            latency_us += self.choices.of(client).between(Label::LongDelay, 500_000, 9_000_000);
            self.trace_line(client, || format!("  {api} is delayed by {latency_us} us"));
        }
        latency_us
    }

    /// Returns whether the brokers of this world must reject the request if it is stale.
    pub(crate) fn is_protected(&self, request: &Request, version: i16) -> bool {
        self.has_protections && needs_protection(request, version)
    }

    /// May deliver a duplicate of a request on another connection, possibly before the original.
    /// This models a client that abandons a connection which still delivers. Only requests that the
    /// protocol makes safe to repeat are duplicated.
    fn maybe_duplicate(
        &mut self,
        client: ClientId,
        version: i16,
        request: &Request,
        latency_us: u64,
    ) -> bool {
        if !self.is_repeatable(client, version, request)
            || !self.fires(client, Fault::DuplicateRequest)
        {
            return false;
        }
        let delay_us = latency_us + self.choices.of(client).between(Label::LongDelay, 1, 2_000_000);
        self.send_duplicate(client, version, request, delay_us);
        true
    }

    /// Returns whether the protocol makes a request safe to repeat.
    pub(crate) fn is_repeatable(&self, client: ClientId, version: i16, request: &Request) -> bool {
        match request {
            // A copy on a newer connection would pass for the client's own retry.
            _ if self.is_protected(request, version) => false,
            // Without a producer id, a duplicate would be appended again.
            Request::Produce(_) if self.settings.restricted_client == Some(client) => false,
            Request::Produce(_) if self.settings.model_client == Some(client) => false,
            Request::Produce(produce) => {
                !self.settings.forgets_producers
                    && !self.private_partitions.is_target_of(produce)
                    && !self.pipelined_batches.is_target_of(client, produce)
            }
            Request::EndTxn(_) | Request::TxnOffsetCommit(_) => is_safe_when_late(request, version),
            _ => false,
        }
    }

    /// Sends a duplicate of a request on a new connection.
    pub(crate) fn send_duplicate(
        &mut self,
        client: ClientId,
        version: i16,
        request: &Request,
        delay_us: u64,
    ) -> RequestKey {
        let api = api_name(request);
        self.trace_line(client, || {
            format!("  {api} is duplicated, the copy arrives in {delay_us} us")
        });
        let broker = self.cluster.as_ref().map_or(0, |cluster| cluster.route_now(client, request));
        let conn = self.connect(client, broker);
        self.note_request(client, RequestKey { conn, corr: 0 }, version, request, true);
        let (key, now_us) = (RequestKey { conn, corr: 0 }, self.now_us);
        self.trace.update_timeline(|timeline| {
            timeline.client_request_copy(
                now_us,
                client,
                key,
                broker,
                request,
                Some(now_us + delay_us),
            );
        });
        let request = Box::new(request.clone());
        let again = ScheduledEvent::RequestArrives { conn, corr: 0, version, request };
        self.queue.push(self.now_us + delay_us, again);
        key
    }

    /// Sends a request on a new connection after a delay and ignores the response. This models a
    /// message from another sender that is still in flight.
    pub(crate) fn send_detached(
        &mut self,
        client: ClientId,
        version: i16,
        request: Request,
        delay_us: u64,
    ) {
        let broker = self.cluster.as_ref().map_or(0, |cluster| cluster.route_now(client, &request));
        let conn = self.connect(client, broker);
        self.network.delay_requests(conn, self.now_us + delay_us);
        self.observations.on_request(self.observations.current_op(), RequestKey { conn, corr: 0 });
        self.send(conn, 0, version, request);
    }

    /// Returns whether this producer id is the first to write to a private partition. A log that
    /// has never held a record does not accept batches out of order (KAFKA-15591).
    pub(crate) fn is_first_producer(&mut self, part: PartitionNumber, pid: i64) -> bool {
        self.private_partitions.on_write(part, pid) == pid
    }

    /// Sends a node's response, which the network may drop or delay.
    pub(crate) fn respond(
        &mut self,
        conn: ConnId,
        corr: u32,
        api: &'static str,
        response: Response,
    ) {
        self.note_unawaited_response(RequestKey { conn, corr }, api, &response);
        if self.peer(conn).is_some() {
            self.with_cluster(|cluster, scheduler| {
                cluster.peers.respond(scheduler, conn, api, &response);
            });
            return;
        }
        self.observations.on_response_sent(RequestKey { conn, corr }, || code_of(&response));
        self.check_lease(RequestKey { conn, corr }, api, &response);
        let is_stale =
            self.cluster.as_mut().is_some_and(|cluster| cluster.is_stale_response(conn, corr));
        let Some(client) = self.network.client_of(conn) else { return };
        if !self.network.is_open(conn) {
            return;
        }
        self.application.on_response(self.now_us, client, &response);
        let scripted = self.scripted_faults.response(api, client, &response);
        self.note_message_fault(scripted, client, api);
        if is_fault(scripted, Fault::LoseResponse)
            || self.fires_for(client, Fault::LoseResponse, api)
        {
            self.trace_line(client, || format!("  {api} response is lost"));
            self.add_response_to_timeline(client, RequestKey { conn, corr }, api, &response, None);
            return self.break_link(conn);
        }
        let mut latency_us = self.choices.of(client).between(Label::Latency, 50, 1_000);
        if let Some(Action { fault: Fault::DelayResponse, us, .. }) = scripted {
            latency_us += us;
        }
        if self.fires(client, Fault::DelayResponse) {
            latency_us += self.choices.of(client).between(Label::LongDelay, 500_000, 9_000_000);
            self.trace_line(client, || format!("  {api} response is delayed by {latency_us} us"));
        }
        if is_write_api(api) && self.fires(client, Fault::HoldResponse) {
            self.trace_line(client, || format!("  {api} response is held"));
            self.scheduler().hold(
                Held::Responses(conn),
                ProtocolStep::ClientWrite,
                MESSAGE_HOLD_US,
            );
            latency_us = MESSAGE_HOLD_US;
        }
        let Some(at) = self.network.order_response(conn, self.now_us + latency_us) else { return };
        self.add_response_to_timeline(client, RequestKey { conn, corr }, api, &response, Some(at));
        let response = Box::new(response);
        self.queue.push(
            at,
            ScheduledEvent::ResponseArrives { client, conn, corr, api, is_stale, response },
        );
    }

    /// Breaks a connection and notifies both ends.
    pub(crate) fn break_link(&mut self, conn: ConnId) {
        if self.break_peer(conn) {
            return;
        }
        let Some(client) = self.network.client_of(conn) else { return };
        if !self.network.is_open(conn) {
            return;
        }
        self.close(conn);
        let noticed = self.now_us + self.choices.of(client).between(Label::Latency, 50, 1_000);
        self.queue.push(noticed, ScheduledEvent::ClientDisconnected { client, conn });
    }

    /// Breaks the connections of all clients and drops their messages in flight.
    pub(crate) fn disconnect_clients(&mut self) {
        self.network.drop_in_flight();
        for conn in self.network.conns() {
            self.break_link(conn);
        }
    }

    pub(crate) fn remove_link(&mut self, conn: ConnId) {
        self.network.remove(conn);
        if let Some(cluster) = &mut self.cluster {
            cluster.on_conn_closed(conn);
        }
    }

    /// Appends an event to the history and the trace.
    pub(crate) fn note(&mut self, client: ClientId, mut event: Event) {
        match &mut event {
            Event::Fetched(fetch) => fetch.broker = self.responder.broker,
            Event::Assigned { .. }
            | Event::Held { .. }
            | Event::OffsetSeen { .. }
            | Event::StableRead
            | Event::Listed { .. }
            | Event::Refused { .. }
                if self.exempts(Exemption::StaleLeader, self.responder.is_stale) =>
            {
                return;
            }
            _ => {}
        }
        self.observations.on_event(&event);
        self.application.on_event(self.now_us, &event);
        let numbers = match &event {
            &Event::Sent { app, epoch, sequence, .. } => {
                [1, app, epoch.cast_unsigned().into(), sequence.cast_unsigned().into()]
            }
            &Event::SendEnded { app, outcome, offset } => {
                [2, app, outcome as u64, offset.unwrap_or(-1).cast_unsigned()]
            }
            &Event::Initialized { pid, epoch, .. } => {
                [3, pid.cast_unsigned(), epoch.cast_unsigned().into(), 0]
            }
            &Event::Ended { txn, commit, outcome } => {
                [4, txn.into(), commit.into(), outcome as u64]
            }
            Event::Fetched(fetch) => [
                5,
                fetch.high_watermark.cast_unsigned(),
                fetch.last_stable.cast_unsigned(),
                fetch.batches.len() as u64,
            ],
            &Event::OffsetSeen { offset, .. } => [6, offset.cast_unsigned(), 0, 0],
            &Event::Assigned { generation, owner, .. } => {
                [8, generation.cast_unsigned().into(), owner.into(), 0]
            }
            &Event::Held { epoch, owner, .. } => [9, epoch.cast_unsigned().into(), owner.into(), 0],
            _ => [7, 0, 0, 0],
        };
        self.trace.event(
            self.now_us,
            TraceEventKind::Client,
            [client.into(), mix(numbers[0], numbers[1]), numbers[2], numbers[3]],
        );
        self.trace_line(client, || crate::trace::timeline::display::event_text(&event));
        self.trace.update_timeline(|timeline| timeline.event(self.now_us, client, &event));
        self.history.push(self.now_us, client, event);
    }

    /// Allocates a transaction number.
    pub(crate) fn next_txn(&mut self) -> TxnNumber {
        self.ids.next_txn()
    }

    /// Allocates a record id.
    pub(crate) fn next_app(&mut self) -> u64 {
        self.ids.next_app()
    }

    /// Returns a group offset that has not been committed before.
    pub(crate) fn next_offset(&mut self) -> i64 {
        self.ids.next_offset()
    }

    /// Returns the number of requests that clients have sent.
    #[must_use]
    pub(crate) const fn operations(&self) -> u64 {
        self.operations
    }

    /// Returns the clients' wall-clock time in ms.
    #[must_use]
    pub(crate) const fn wall_ms(&self) -> i64 {
        EPOCH_MS + (self.now_us / 1_000) as i64 + self.skipped_ms
    }

    /// Records that the topic was created, so that the other clients can start.
    pub(crate) fn topic_created(&mut self) {
        self.topic_created = true;
    }
}
