//! Drives the [`Node`]: passes inputs to it, drains its outputs and routes them.
//!
//! All outputs are drained after each call to `handle`. File operation results are handled before
//! requests, so that a flood of requests cannot delay responses. The driving thread never blocks on
//! a receiver of outputs, so full queues cannot deadlock the node.
//!
//! Several threads take turns driving the node (see [`crate::dispatch::combiner`]): a connection
//! that submits a request, an I/O worker that submits a result, and the owner thread. The owner
//! handles startup, timers, shutdown and any work that exceeds a submitter's budget.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use verdict_core::cluster::NodeId;
use verdict_core::config::LogLevels;
use verdict_core::damage::Impact;
use verdict_core::health::{Health, HealthProblem};
use verdict_core::io::{ConnId, FileResult, Input, Output, RequestId, Ticket};
use verdict_core::node::{Node, StateKind};
use verdict_core::request_memory::{Admitted, ChargeId};
use verdict_core::time::{Now, Timestamp};
use verdict_core::types::Offset;
use verdict_core::wire::{RequestClass, Response};
use verdict_transport::clock::micros;

use crate::cluster::ClusterIo;
use crate::cluster::process_locks::ProcessLocks;
use crate::config::dynamic::DynamicConfig;
use crate::dispatch::combiner::queue::QueuedInput;
use crate::dispatch::combiner::{Combiner, StateMachine};
use crate::dispatch::events::{
    CredentialLookup, NodeEvent, NodeNotice, RequestEnvelope, ScanProgress, UrgentInput,
};
use crate::dispatch::io_workers::{IoWorkers, Job, journal_write_bytes};
use crate::dispatch::node_clock::NodeClock;
use crate::dispatch::pending_requests::{PendingRequests, RequestKind, RequestOutcome};
use crate::dispatch::scheduler::{LoadSnapshot, RequestScheduler};
use crate::dispatch::shared_memory::SharedMemory;
use crate::hooks::Hooks;
use crate::lifecycle::{LifecycleState, reached};
use crate::logging;
use crate::metrics::cpu_time::CpuSampler;
use crate::metrics::storage::{StorageHealth, log_damage};
use crate::metrics::turns::TurnCause;
use crate::metrics::{ServerMetrics, StateMemory};
use crate::storage::{disk_usage, file_regions};

/// The node and the state needed to drive it.
pub(crate) struct NodeDriver {
    node: Node,
    clock: NodeClock,
    /// The test hooks, if any.
    hooks: Option<Arc<dyn Hooks>>,
    /// Whether the node is deferring transaction markers.
    holds_markers: bool,
    cpu_sampler: CpuSampler,
    metrics: Arc<ServerMetrics>,
    io_workers: IoWorkers,
    /// Access to the bucket and the other brokers. `None` for a standalone broker.
    cluster_io: Option<ClusterIo>,
    notices: mpsc::UnboundedSender<NodeNotice>,
    /// Publishes the dynamic listener and connection configuration from the metadata.
    dynamic_config: watch::Sender<Option<DynamicConfig>>,
    /// The metadata offset at which the dynamic configuration was last read.
    dynamic_config_offset: Offset,
    log_levels: LogLevels,
    phase: watch::Receiver<LifecycleState>,
    pending_requests: PendingRequests,
    scheduler: RequestScheduler<NodeEvent>,
    memory: Arc<SharedMemory>,
    /// The requests that wait for memory.
    queued: BTreeMap<ChargeId, Box<RequestEnvelope>>,
    turns_clients_away: Arc<AtomicBool>,
    /// The value of `verdict.cluster.id`.
    cluster_id: Option<String>,
    /// Results of inline file operations that have not been passed to the node yet.
    inline_results: VecDeque<(Ticket, FileResult)>,
    node_id: NodeId,
    /// Whether ACLs are enforced.
    has_authorizer: bool,
    /// True until the node is ready to serve requests.
    starting: bool,
    /// SCRAM credential lookups that wait for the node to load its metadata.
    lookups: Vec<CredentialLookup>,
    /// The command-line option that names the data directory or the bucket.
    location: String,
    /// The number of damage reports that have been logged.
    logged_damage: u64,
    /// The health that was last published.
    health: Health,
    stopped: bool,
}

/// The inputs of [`NodeDriver::new`]. [`NodeDriver`] documents the fields.
pub(crate) struct NodeDriverParts {
    pub(crate) node: Node,
    pub(crate) node_id: NodeId,
    pub(crate) has_authorizer: bool,
    pub(crate) location: String,
    pub(crate) io_workers: IoWorkers,
    pub(crate) scheduler: RequestScheduler<NodeEvent>,
    pub(crate) memory: Arc<SharedMemory>,
    pub(crate) turns_clients_away: Arc<AtomicBool>,
    pub(crate) cluster_id: Option<String>,
    pub(crate) cluster_io: Option<ClusterIo>,
    pub(crate) metrics: Arc<ServerMetrics>,
    pub(crate) notices: mpsc::UnboundedSender<NodeNotice>,
    pub(crate) dynamic_config: watch::Sender<Option<DynamicConfig>>,
    pub(crate) phase: watch::Receiver<LifecycleState>,
    pub(crate) hooks: Option<Arc<dyn Hooks>>,
}

impl NodeDriver {
    /// Creates the driver for a node that has not started yet.
    pub(crate) fn new(parts: NodeDriverParts) -> Self {
        let NodeDriverParts {
            node,
            node_id,
            has_authorizer,
            location,
            io_workers,
            scheduler,
            memory,
            turns_clients_away,
            cluster_id,
            cluster_io,
            metrics,
            notices,
            dynamic_config,
            phase,
            hooks,
        } = parts;
        Self {
            node,
            clock: NodeClock::start(
                hooks.as_ref().map(|hooks| hooks.clock_offset()),
                hooks.as_ref().and_then(|hooks| hooks.clock_stopped_at_ms()),
            ),
            hooks,
            holds_markers: false,
            cpu_sampler: CpuSampler::default(),
            metrics,
            io_workers,
            cluster_io,
            notices,
            dynamic_config,
            dynamic_config_offset: 0,
            log_levels: logging::levels(),
            phase,
            pending_requests: PendingRequests::default(),
            scheduler,
            memory,
            queued: BTreeMap::new(),
            turns_clients_away,
            cluster_id,
            inline_results: VecDeque::new(),
            node_id,
            has_authorizer,
            starting: true,
            lookups: Vec::new(),
            location,
            logged_damage: 0,
            health: Health::default(),
            stopped: false,
        }
    }

    fn schedule(&mut self, event: NodeEvent) {
        // A clustered broker bypasses the scheduler. Its responses wait for the bucket, where
        // larger writes give higher throughput.
        let event = match event.origin().filter(|_| self.cluster_io.is_none()) {
            Some((conn, size_class)) => {
                self.scheduler.submit(self.clock.at(), conn, size_class, event)
            }
            None => Some(event),
        };
        if let Some(event) = event {
            self.handle_event(event);
        }
    }

    fn handle_event(&mut self, event: NodeEvent) {
        let input = match event {
            NodeEvent::RequestEnvelope(envelope)
                if envelope
                    .demand
                    .is_empty(envelope.charge.id.class, || self.node.view().request_memory()) =>
            {
                self.register_request(*envelope)
            }
            NodeEvent::RequestEnvelope(envelope) => return self.enqueue(envelope),
            NodeEvent::ProduceRejected { conn, request, code } => {
                return self.node.on_produce_rejected(self.clock.now(), conn, *request, code);
            }
            NodeEvent::Opened(conn, host) => Input::ConnectionOpened { conn, host },
            NodeEvent::Authenticated(conn, principal) => Input::LoggedIn { conn, principal },
            NodeEvent::TokenAuthenticated(conn, owner) => Input::TokenAuthenticated { conn, owner },
            NodeEvent::Credential(lookup) => return self.look_up_credential(lookup),
            NodeEvent::Inspect(read) => return read(self.node.view()),
            NodeEvent::MetricsScan(mut scan, reply) => {
                let now = self.clock.now();
                let is_complete = self.node.view().scan_step(&mut scan);
                if is_complete {
                    let volume = self.io_workers.files().volume();
                    self.metrics.set_storage_health(StorageHealth::read(&self.node.view(), volume));
                    let kinds = StateKind::ALL.iter().map(|it| self.node.view().state_usage(*it));
                    let index_bytes = scan.index_bytes();
                    self.metrics
                        .set_state_memory(StateMemory { kinds: kinds.collect(), index_bytes });
                }
                self.metrics.add_busy_time(self.clock.instant(now.at).elapsed());
                let progress = ScanProgress { scan, is_complete, wall_ms: now.wall_ms };
                // The requester may have given up.
                let _ = reply.send(progress);
                return;
            }
            NodeEvent::Closed(conn) => {
                self.queued.extract_if(ChargeId::of(conn), |_, _| true).for_each(drop);
                self.memory.with(|memory| memory.on_closed(conn));
                self.pending_requests.remove_connection(conn);
                Input::ConnectionClosed { conn }
            }
        };
        self.feed(input);
    }

    /// Passes the queued events of `conn`, or of all connections, to the node. Then calls `then`,
    /// unless the node has stopped.
    fn after_release(&mut self, conn: Option<ConnId>, then: impl FnOnce(&mut Self)) {
        for event in self.scheduler.release(conn) {
            self.handle_event(event);
            if self.is_over() {
                return;
            }
        }
        then(self);
    }

    /// Passes to the node every queued event that the scheduler admits now. Returns whether there
    /// was one.
    fn admit_queued(&mut self, now: Timestamp) -> bool {
        let mut any = false;
        loop {
            let load = self.node.view().load();
            let small_waits = self.pending_requests.has_small();
            let snapshot = LoadSnapshot { now, load, small_pending: small_waits };
            let Some(event) = self.scheduler.next(snapshot).filter(|_| !self.is_over()) else {
                self.scheduler.publish_hints(snapshot);
                return any;
            };
            self.handle_event(event);
            any = true;
        }
    }

    fn enqueue(&mut self, mut envelope: Box<RequestEnvelope>) {
        let (id, demand) = (envelope.charge.id, envelope.demand);
        envelope.charge.with(|memory, id| memory.enqueue(id, demand));
        self.queued.insert(id, envelope);
        self.admit_for_memory();
        if self.queued.contains_key(&id) {
            let overload = &self.metrics.overload;
            drop(
                if demand.needs_room { &overload.fetch_memory } else { &overload.request_memory }
                    .wait(),
            );
        }
    }

    /// Passes to the node the queued requests for which there is memory. Returns whether there was one.
    fn admit_for_memory(&mut self) -> bool {
        let mut any = false;
        while !self.is_over()
            && let before = self.node.view().request_memory()
            && let Some(admitted) = self.memory.with(|memory| memory.admit(before))
        {
            any = true;
            let Admitted { id, fetch_state_excess, .. } = admitted;
            if fetch_state_excess > 0 {
                self.feed(Input::ReleaseFetchState { bytes: fetch_state_excess });
            }
            let Some(mut envelope) = self.queued.remove(&id) else {
                self.memory.wake(id);
                continue;
            };
            admitted.limit_response(&mut envelope.request);
            let demand = envelope.demand;
            let input = self.register_request(*envelope);
            self.feed(input);
            let after = self.node.view().request_memory();
            if demand.waits_for_clients {
                self.memory.with(|memory| memory.on_waiting(id, after.reads > before.reads));
            }
        }
        any
    }

    /// Handles the result of a file operation. The node starts the next journal write as soon as it
    /// learns that the previous one completed, so requests for that write must be admitted first.
    fn file_done(&mut self, ticket: Ticket, result: FileResult) {
        if self.node.view().persists_turns(ticket) {
            let now = self.clock.at();
            self.scheduler.on_write_completed(now, self.pending_requests.has_small());
            let admitted = self.admit_queued(now);
            self.scheduler.close_admission();
            if admitted && self.is_over() {
                return;
            }
        }
        self.feed(Input::FileDone { ticket, result });
    }

    fn register_request(&mut self, envelope: RequestEnvelope) -> Input {
        let RequestEnvelope { version, client_id, request, size_class, reply, charge, .. } =
            envelope;
        let conn = charge.id.conn;
        let kind = RequestKind { version, is_small: size_class.is_small() };
        let id = self.pending_requests.register(kind, charge, reply);
        Input::Request { id, conn, version, client_id, request }
    }

    /// Responds to a SCRAM credential lookup, or defers it until the node is ready.
    fn look_up_credential(&mut self, lookup: CredentialLookup) {
        if self.starting {
            return self.lookups.push(lookup);
        }
        lookup(self.node.view());
    }

    fn complete_request(&mut self, id: RequestId, reply: RequestOutcome) {
        let node = &self.node;
        let clock = &self.clock;
        self.pending_requests.complete(id, reply, |conn| {
            let until = node.view().muted_until(conn)?;
            (until > clock.now().at).then(|| clock.instant(until))
        });
    }

    /// Warns about ACLs and delegation tokens that have no effect, because the operator may assume
    /// that they do.
    fn warn_about_unenforced_metadata(&self) {
        let view = self.node.view();
        let entries = view.access().acls.len();
        let tokens = view.access().tokens().len();
        if entries > 0 && !self.has_authorizer {
            tracing::warn!(
                acls = entries,
                "ACLs are not enforced because authorizer.class.name is empty"
            );
        }
        if tokens > 0 && !view.accepts_delegation_tokens() {
            tracing::warn!(
                tokens,
                "delegation tokens are not accepted because delegation.token.secret.key is not set"
            );
        }
    }

    /// Passes one input to the node and drains its outputs.
    fn feed(&mut self, input: Input) {
        if let Some(hooks) = &self.hooks {
            self.node.set_separate_syncs(hooks.needs_separate_syncs());
        }
        // A test may need to observe a commit or abort decision before any of its markers is
        // written.
        if self.hooks.as_ref().is_some_and(|hooks| hooks.may_hold_markers()) {
            self.holds_markers = true;
            self.step(Input::HoldMarkers(true));
        }
        self.step(input);
        self.release_markers();
    }

    /// Releases the deferred markers unless the hooks still hold them. Returns whether it did.
    fn release_markers(&mut self) -> bool {
        let wants_held = || self.hooks.as_ref().is_some_and(|hooks| hooks.holds_markers());
        if !self.holds_markers || self.is_over() || wants_held() {
            return false;
        }
        self.holds_markers = false;
        self.step(Input::HoldMarkers(false));
        true
    }

    /// Returns the time to pass to `poll_output`. A clustered broker may send some responses only
    /// while its lease is valid. That must still hold after the response was built, so the clock is
    /// read again.
    fn now_for_outputs(&mut self, input: Now) -> Now {
        if self.cluster_io.is_some() { self.read_clocks() } else { input }
    }

    /// Reads the clocks for the next call of the node, and passes it the time that a test has skipped.
    fn read_clocks(&mut self) -> Now {
        let (now, ahead) = self.clock.now_and_ahead();
        if !ahead.is_zero() {
            self.node.set_skipped_time(micros(ahead));
        }
        now
    }

    fn step(&mut self, input: Input) {
        let request_id = if let Input::Request { id, .. } = &input { Some(*id) } else { None };
        let now = self.read_clocks();
        let may_change_membership = matches!(input, Input::Cluster(_) | Input::Tick);
        // The only request that changes the health is a ping, which can make the broker ready.
        let may_change_health = request_id.is_none() || !self.health.is_ready();
        let subscriber = self.hooks.as_ref().map(|hooks| hooks.mark_subscriber());
        let _subscribed = subscriber.map(tracing::dispatcher::set_default);
        if let Some(hooks) = &self.hooks {
            hooks.before_step(request_id.is_some());
        }
        let cause = TurnCause::from(&input);
        let cpu_sample = self.cpu_sampler.begin_step();
        self.node.set_free_file_regions(self.io_workers.files().free_regions());
        self.node.handle(now, input);
        while let polled_at = self.now_for_outputs(now)
            && let Some(output) = self.node.poll_output(polled_at)
        {
            // An injected crash discards the outputs that are still pending.
            if self.hooks.as_ref().is_some_and(|hooks| hooks.crashed_at_mark()) {
                return;
            }
            match output {
                Output::Respond { id, response } => self.respond(id, response),
                Output::Silent { id } => self.complete_request(id, RequestOutcome::NoResponse),
                Output::Disconnect { id, reason } => {
                    self.complete_request(id, RequestOutcome::Disconnect(reason));
                }
                Output::File { ticket, op } => {
                    if let Some(bytes) = journal_write_bytes(&op) {
                        self.scheduler.on_write_started(now.at, bytes);
                    }
                    self.inline_results.extend(self.io_workers.submit(ticket, op, self.starting));
                }
                Output::Ready => self.on_ready(),
                Output::Job { ticket, job } => self.io_workers.submit_job(Job::Clean(ticket, job)),
                Output::Recompress { id, job } => {
                    self.io_workers.submit_job(Job::Recompress(id, job));
                }
                Output::Cluster(output) => {
                    let cluster_io = self
                        .cluster_io
                        .as_ref()
                        .expect("only a clustered node emits cluster outputs");
                    cluster_io.submit(output, self.node.view());
                }
                Output::Fault { reason } => self.on_fault(reason),
                Output::Stopped => self.stopped = true,
            }
        }
        if let Some(sample) = cpu_sample {
            self.metrics.add_cpu_time(sample.end());
        }
        let done = Instant::now();
        let elapsed = done.saturating_duration_since(self.clock.instant(now.at));
        self.metrics.add_busy_time(elapsed);
        if !self.starting {
            self.metrics.turns.record(done, elapsed, &cause);
        }
        if let Some(id) = request_id {
            self.pending_requests.handled(id, done);
        }
        if self.stopped {
            // The server may already have stopped.
            let _ = self.notices.send(NodeNotice::Stopped);
        }
        self.log_new_damage();
        self.publish_changes(may_change_membership);
        if may_change_health {
            self.publish_health();
        }
        if let Some(id) = request_id {
            self.report_request_time(id, elapsed);
        }
    }

    /// Reports time that was spent on a request, if a `request_percentage` quota applies to it.
    fn report_request_time(&mut self, id: RequestId, elapsed: Duration) {
        if self.node.view().is_metered(id) && !self.is_over() {
            self.step(Input::RequestTime { id, micros: micros(elapsed) });
        }
    }

    fn respond(&mut self, id: RequestId, mut response: Response) {
        let files = self.io_workers.files();
        disk_usage::fill_in(files, &mut response);
        let free_bytes = || {
            self.metrics.add_blocking_fetch();
            let node = self.node.view().request_memory();
            self.memory.with(|memory| memory.room(RequestClass::Fetch, node))
        };
        let reply = match file_regions::open(files, &mut response, free_bytes) {
            Ok(opened) => RequestOutcome::Respond(response, opened),
            Err(reason) => RequestOutcome::Disconnect(reason),
        };
        self.complete_request(id, reply);
    }

    fn on_ready(&mut self) {
        self.starting = false;
        self.turns_clients_away.store(false, Ordering::Relaxed);
        std::mem::take(&mut self.lookups).into_iter().for_each(|one| self.look_up_credential(one));
        self.warn_about_unenforced_metadata();
        let cluster_id = self.node.view().cluster_id().unwrap_or_default();
        if let Some(configured) = self.cluster_id.as_deref().filter(|id| *id != cluster_id) {
            tracing::warn!(
                configured,
                cluster_id,
                "ignoring verdict.cluster.id (CLUSTER_ID), because the stored data has another id"
            );
        }
        let elapsed_ms = self.clock.at().as_ms();
        tracing::info!(
            cluster_id,
            node_id = self.node_id,
            elapsed_ms,
            "the broker has loaded its state"
        );
        // The server may already have stopped.
        let _ = self.notices.send(NodeNotice::Ready);
    }

    fn on_fault(&mut self, reason: String) {
        let view = self.node.view();
        if view.found_unenforced_acls() {
            // The server may already have stopped.
            let _ = self.notices.send(NodeNotice::InvalidConfig(reason));
            return;
        }
        // A damage report has the same information, and the next command to run.
        if !view.damage().since(self.logged_damage).any(|it| it.impact >= Impact::Offline) {
            tracing::error!(reason, "the broker encountered a fatal error");
        }
        // A clustered broker shuts down so that others take over. A new incarnation may succeed.
        if self.cluster_io.is_some() || view.has_failed_to_start() {
            self.log_new_damage();
            // The server may already have stopped.
            let _ = self.notices.send(NodeNotice::Fatal(reason));
        }
    }

    fn log_new_damage(&mut self) {
        let log = self.node.view().damage();
        if log.count() > self.logged_damage {
            log.since(self.logged_damage).for_each(|damage| log_damage(damage, &self.location));
            self.logged_damage = log.count();
            self.metrics.set_healed_objects(self.node.view().healed_objects());
        }
    }

    fn publish_health(&mut self) {
        let health = self.node.view().health();
        if health == self.health {
            return;
        }
        // Every clustered broker starts without having joined.
        for problem in HealthProblem::ALL.iter().filter(|_| !self.starting) {
            let cause = problem.name();
            match (self.health.has(*problem), health.has(*problem)) {
                (false, true) => tracing::warn!(cause, "{}", problem.description()),
                (true, false) => tracing::info!(cause, "the problem has ended"),
                _ => {}
            }
        }
        self.health = health;
        self.metrics.set_health(health);
    }

    /// Publishes changes in the node's state to the rest of the server. Cluster membership can only
    /// have changed if `may_change_membership` is set.
    fn publish_changes(&mut self, may_change_membership: bool) {
        let view = self.node.view();
        if let Some(cluster_io) = self.cluster_io.as_ref()
            && may_change_membership
        {
            cluster_io.set_brokers(view.advertised_brokers());
            let meter = &self.metrics.bucket;
            meter.set_lag(view.lag());
            meter.set_format(view.bucket_format());
            meter.set_membership(view.is_in_bucket(), view.members(), self.node_id);
        }
        if self.starting {
            self.turns_clients_away.store(view.turns_waiting_clients_away(), Ordering::Relaxed);
        }
        if let Some(hooks) = &self.hooks {
            hooks.after_step(&view);
        }
        if *view.log_levels() != self.log_levels {
            self.log_levels = view.log_levels().clone();
            logging::set(&self.log_levels);
        }
        if !self.starting && self.dynamic_config_offset != view.metadata_end() {
            self.dynamic_config_offset = view.metadata_end();
            let now = Some(DynamicConfig::read(&view));
            self.dynamic_config.send_if_modified(|dynamic_config| {
                let changed = *dynamic_config != now;
                *dynamic_config = now;
                changed
            });
        }
    }
}

impl StateMachine for NodeDriver {
    type Urgent = UrgentInput;
    type Event = NodeEvent;

    fn handle(&mut self, input: QueuedInput<UrgentInput, NodeEvent>) {
        match input {
            QueuedInput::Urgent(UrgentInput::FileDone { ticket, result }) => {
                self.file_done(ticket, result);
            }
            QueuedInput::Urgent(UrgentInput::JobDone { ticket, done }) => {
                self.feed(Input::JobDone { ticket, done: *done });
            }
            QueuedInput::Urgent(UrgentInput::Recompressed { id, done, elapsed }) => {
                self.report_request_time(id, elapsed);
                self.feed(Input::Recompressed { id, done });
            }
            QueuedInput::Urgent(UrgentInput::Cluster(news)) => self.feed(Input::Cluster(news)),
            // The queues are checked after every input.
            QueuedInput::Urgent(UrgentInput::MemoryChanged) => {}
            QueuedInput::Urgent(UrgentInput::Stop) => {
                self.after_release(None, |driver| driver.feed(Input::Stop));
            }
            QueuedInput::Event(closed @ NodeEvent::Closed(conn)) => {
                self.after_release(Some(conn), |driver| driver.handle_event(closed));
            }
            QueuedInput::Event(event) => self.schedule(event),
        }
        // Check timers after every input, so that requests cannot starve them.
        if !self.stopped {
            self.tick_when_due();
        }
    }

    fn own(&mut self) -> Option<UrgentInput> {
        self.inline_results
            .pop_front()
            .map(|(ticket, result)| UrgentInput::FileDone { ticket, result })
    }

    fn has_own(&self) -> bool {
        !self.inline_results.is_empty()
    }

    fn tick_when_due(&mut self) -> bool {
        if self.release_markers() {
            return true;
        }
        let ahead = self.clock.ahead();
        let now = self.clock.at();
        let admitted = self.admit_queued(now) | self.admit_for_memory();
        if admitted && self.is_over() {
            return true;
        }
        let is_steered = self.hooks.as_ref().is_some_and(|hooks| hooks.steer(&mut self.node));
        let due = is_steered || self.node.next_timeout().is_some_and(|at| at <= now);
        if due {
            self.feed(Input::Tick);
        } else if let Some(hooks) = &self.hooks {
            hooks.timers_idle(ahead);
        }
        due || admitted
    }

    fn next_timeout(&self) -> Option<Timestamp> {
        self.node.next_timeout().into_iter().chain(self.scheduler.next_timeout()).min()
    }

    fn is_over(&self) -> bool {
        self.stopped || *self.phase.borrow() == LifecycleState::Kill
    }
}

/// Runs the owner thread: starts the node and drives it until it stops or is killed.
pub(crate) async fn own(
    mut driver: NodeDriver,
    node: Arc<Combiner<NodeDriver>>,
    locks: Option<ProcessLocks>,
) {
    let mut clock = driver.clock.clone();
    let mut phase = driver.phase.clone();
    let memory = Arc::clone(&driver.memory);
    driver.feed(Input::Start);
    node.install(driver);
    while !node.drive_as_owner() {
        let deadline = node.alarm().map(|at| clock.instant(at));
        let timer = async {
            match deadline {
                Some(at) => tokio::time::sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = reached(&mut phase, LifecycleState::Kill) => break,
            () = node.woken() => {}
            // This fails only if the node has stopped.
            () = memory.changed.notified() => drop(node.submit_to_owner(UrgentInput::MemoryChanged)),
            () = timer => node.clear_alarm(),
            () = clock.offset_changed() => node.clear_alarm(),
        }
    }
    node.close();
    // The next process with these locks assumes that this node sends no further response.
    drop(locks);
}
