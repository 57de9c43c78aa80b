//! Drives the [`Node`]: passes inputs to it, drains its outputs and routes them.
//!
//! All outputs are drained after each call to `handle`. File operation results are handled before
//! requests, so that a flood of requests cannot delay responses. The driving thread never blocks on
//! a receiver of outputs, so full queues cannot deadlock the node.
//!
//! Several threads take turns driving the node (see [`crate::dispatch::combiner`]): a connection
//! that submits a request, an I/O worker that submits a result, and the owner thread. The owner
//! handles startup, timers, shutdown and any work that exceeds a submitter's budget.

use std::collections::VecDeque;
use std::sync::Arc;

use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use verdict_core::cluster::NodeId;
use verdict_core::config::LogLevels;
use verdict_core::io::{ConnId, FileResult, Input, Output, RequestId, Ticket};
use verdict_core::node::Node;
use verdict_core::time::{Now, Timestamp};
use verdict_core::types::Offset;

use crate::cluster::Ways;
use crate::config::dynamic::LiveSettings;
use crate::dispatch::combiner::queue::Next;
use crate::dispatch::combiner::{Driven, Machine};
use crate::dispatch::events::{Ask, Event, Looked, Lookup, Notice, Urgent};
use crate::dispatch::io_workers::{Lanes, turn_bytes};
use crate::dispatch::node_clock::NodeClock;
use crate::dispatch::pending_requests::{Answer, Routes};
use crate::dispatch::scheduler::{Moment, Traffic};
use crate::hooks::Hooks;
use crate::lifecycle::{Phase, reached};
use crate::logging;
use crate::metrics::Meters;
use crate::storage::{disk_usage, file_regions};

/// The node and the state needed to drive it.
pub(crate) struct NodeMachine {
    node: Node,
    clock: NodeClock,
    /// The test hooks, if any.
    hooks: Option<Arc<dyn Hooks>>,
    /// Whether the node is deferring transaction markers.
    holds_markers: bool,
    meters: Arc<Meters>,
    lanes: Lanes,
    /// Access to the bucket and the other brokers. `None` for a standalone broker.
    ways: Option<Ways>,
    notices: mpsc::UnboundedSender<Notice>,
    /// Publishes the dynamic listener and connection configuration from the metadata.
    live: watch::Sender<Option<LiveSettings>>,
    /// The metadata offset at which the dynamic configuration was last read.
    live_at: Offset,
    log_levels: LogLevels,
    phase: watch::Receiver<Phase>,
    routes: Routes,
    traffic: Traffic<Event>,
    /// Results of inline file operations that have not been passed to the node yet.
    done: VecDeque<(Ticket, FileResult)>,
    node_id: NodeId,
    /// Whether ACLs are enforced.
    has_authorizer: bool,
    /// True until the node is ready to serve requests.
    starting: bool,
    /// SCRAM credential lookups that wait for the node to load its metadata.
    lookups: Vec<Lookup>,
    stopped: bool,
}

impl NodeMachine {
    /// Creates the driver for a node that has not started yet.
    pub(crate) fn new(
        (node, node_id, has_authorizer): (Node, NodeId, bool),
        (lanes, traffic, ways, meters): (Lanes, Traffic<Event>, Option<Ways>, Arc<Meters>),
        (notices, live): (mpsc::UnboundedSender<Notice>, watch::Sender<Option<LiveSettings>>),
        (phase, hooks): (watch::Receiver<Phase>, Option<Arc<dyn Hooks>>),
    ) -> Self {
        Self {
            node,
            clock: NodeClock::start(hooks.as_ref().map(|hooks| hooks.clock_offset())),
            hooks,
            holds_markers: false,
            meters,
            lanes,
            ways,
            notices,
            live,
            live_at: 0,
            log_levels: logging::levels(),
            phase,
            routes: Routes::default(),
            traffic,
            done: VecDeque::new(),
            node_id,
            has_authorizer,
            starting: true,
            lookups: Vec::new(),
            stopped: false,
        }
    }

    fn arrive(&mut self, event: Event) {
        // A clustered broker bypasses the scheduler. Its responses wait for the bucket, where
        // larger writes give higher throughput.
        let event = match event.origin().filter(|_| self.ways.is_none()) {
            Some((conn, weight)) => self.traffic.arrive(self.clock.at(), conn, weight, event),
            None => Some(event),
        };
        if let Some(event) = event {
            self.take(event);
        }
    }

    fn take(&mut self, event: Event) {
        let input = match event {
            Event::Ask(ask) => self.admit(*ask),
            Event::Opened(conn, host) => Input::ConnectionOpened { conn, host },
            Event::LoggedIn(conn, principal) => Input::LoggedIn { conn, principal },
            Event::Credential(lookup) => return self.look_up(lookup),
            Event::Ping(answer) => {
                // The requester may have given up.
                let _ = answer.send(());
                return;
            }
            Event::Look(mut survey, answer) => {
                let now = self.clock.now();
                let is_all = self.node.view().look(&mut survey);
                self.meters.was_busy(self.clock.instant(now.at).elapsed());
                let looked = Looked { survey, is_all, wall_ms: now.wall_ms };
                // The requester may have given up.
                let _ = answer.send(looked);
                return;
            }
            Event::Closed(conn) => {
                self.routes.closed(conn);
                Input::ConnectionClosed { conn }
            }
        };
        self.feed(input);
    }

    /// Passes the queued events of `conn`, or of all connections, to the node. Then calls `then`,
    /// unless the node has stopped.
    fn after_release(&mut self, conn: Option<ConnId>, then: impl FnOnce(&mut Self)) {
        for event in self.traffic.release(conn) {
            self.take(event);
            if self.is_over() {
                return;
            }
        }
        then(self);
    }

    /// Passes to the node every queued event that the scheduler admits now. Returns whether there
    /// was one.
    fn let_in(&mut self, now: Timestamp) -> bool {
        let mut any = false;
        loop {
            let (load, small_waits) = (self.node.view().load(), self.routes.small_waits());
            let moment = Moment { now, load, small_waits };
            let Some(event) = self.traffic.next(moment).filter(|_| !self.is_over()) else {
                self.traffic.show(moment);
                return any;
            };
            self.take(event);
            any = true;
        }
    }

    /// Handles the result of a file operation. The node starts the next journal write as soon as it
    /// learns that the previous one completed, so requests for that write must be admitted first.
    fn file_done(&mut self, ticket: Ticket, result: FileResult) {
        if self.node.view().persists_turns(ticket) {
            let now = self.clock.at();
            self.traffic.written(now, self.routes.small_waits());
            let has_taken = self.let_in(now);
            self.traffic.departed();
            if has_taken && self.is_over() {
                return;
            }
        }
        self.feed(Input::FileDone { ticket, result });
    }

    fn admit(&mut self, ask: Ask) -> Input {
        let Ask { conn, version, client_id, request, weight, answer } = ask;
        let id = self.routes.enter(conn, weight.is_small(), answer);
        Input::Request { id, conn, version, client_id, request }
    }

    /// Responds to a SCRAM credential lookup, or defers it until the node is ready.
    fn look_up(&mut self, lookup: Lookup) {
        if self.starting {
            return self.lookups.push(lookup);
        }
        let Lookup { mechanism, user, answer } = lookup;
        let known = self.node.view().access().scram(&user, mechanism);
        // The connection may have closed.
        let _ = answer.send(known.cloned());
    }

    fn answer(&mut self, id: RequestId, answer: Answer) {
        let (node, clock) = (&self.node, &self.clock);
        self.routes.answer(id, answer, |conn| {
            let until = node.view().muted_until(conn)?;
            (until > clock.now().at).then(|| clock.instant(until))
        });
    }

    /// Warns about ACLs and other metadata that are not enforced, because the operator may assume
    /// that they are.
    fn warn_of_rules(&self) {
        let (entries, unenforced) =
            (self.node.view().access().acls.len(), self.node.view().unenforced());
        if entries > 0 && !self.has_authorizer {
            tracing::warn!(
                acls = entries,
                "ACLs are not enforced because authorizer.class.name is not set"
            );
        }
        if !unenforced.is_empty() {
            tracing::warn!(
                entries = %unenforced,
                "the metadata contains entries that this version stores but does not enforce"
            );
        }
    }

    /// Passes one input to the node and drains its outputs.
    fn feed(&mut self, input: Input) {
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
    fn now_for_outputs(&self, input: Now) -> Now {
        if self.ways.is_some() { self.clock.now() } else { input }
    }

    fn step(&mut self, input: Input) {
        let asked = if let Input::Request { id, .. } = &input { Some(*id) } else { None };
        let now = self.clock.now();
        let is_news = matches!(input, Input::Cluster(_) | Input::Tick);
        let subscriber = self.hooks.as_ref().map(|hooks| hooks.mark_subscriber());
        let _subscribed = subscriber.map(tracing::dispatcher::set_default);
        self.node.handle(now, input);
        while let Some(output) = self.node.poll_output(self.now_for_outputs(now)) {
            // An injected crash discards the outputs that are still pending.
            if self.hooks.as_ref().is_some_and(|hooks| hooks.crashed_at_mark()) {
                return;
            }
            match output {
                Output::Respond { id, mut response } => {
                    disk_usage::put_into(self.lanes.files(), &mut response);
                    let answer = match file_regions::open(self.lanes.files(), &mut response) {
                        Ok(opened) => Answer::Respond(response, opened),
                        Err(reason) => Answer::Disconnect(reason),
                    };
                    self.answer(id, answer);
                }
                Output::Silent { id } => self.answer(id, Answer::Silent),
                Output::Disconnect { id, reason } => {
                    self.answer(id, Answer::Disconnect(reason));
                }
                Output::File { ticket, op } => {
                    if let Some(bytes) = turn_bytes(&op) {
                        self.traffic.writes(now.at, bytes);
                    }
                    self.done.extend(self.lanes.submit(ticket, op, self.starting));
                }
                Output::Ready => {
                    self.starting = false;
                    std::mem::take(&mut self.lookups).into_iter().for_each(|one| self.look_up(one));
                    self.warn_of_rules();
                    // The server may already have stopped.
                    let _ = self.notices.send(Notice::Ready);
                }
                Output::Job { ticket, job } => self.lanes.submit_job(ticket, job),
                Output::Cluster(output) => {
                    let ways =
                        self.ways.as_ref().expect("only a clustered node emits cluster outputs");
                    ways.know(self.node.view().members());
                    ways.submit(output);
                }
                Output::Fault { reason } => {
                    tracing::error!(reason, "the broker encountered a fatal error");
                    // Shut down, so that other brokers take over. A new incarnation may succeed.
                    if self.ways.is_some() {
                        // The server may already have stopped.
                        let _ = self.notices.send(Notice::Unusable(reason));
                    }
                }
                Output::Stopped => self.stopped = true,
            }
        }
        let done = Instant::now();
        self.meters.was_busy(done.saturating_duration_since(self.clock.instant(now.at)));
        if let Some(id) = asked {
            self.routes.handled(id, done);
        }
        if self.stopped {
            // The server may already have stopped.
            let _ = self.notices.send(Notice::Stopped);
        }
        self.tell_of_changes(is_news);
    }

    /// Publishes changes in the node's state to the rest of the server. Cluster membership can only
    /// have changed if `may_change_membership` is set.
    fn tell_of_changes(&mut self, is_news: bool) {
        let view = self.node.view();
        if let Some(ways) = self.ways.as_ref().filter(|_| is_news) {
            ways.know(view.members());
            let (is_member, meter) = (view.is_in_bucket(), &self.meters.bucket);
            if is_member != meter.was_member() {
                // The server may already have stopped.
                let _ = self.notices.send(Notice::Member(is_member));
            }
            meter.set_lag(view.lag());
            meter.is_member(is_member, view.members(), self.node_id);
        }
        if let Some(hooks) = &self.hooks {
            hooks.after_step(&view);
        }
        if *view.log_levels() != self.log_levels {
            self.log_levels = view.log_levels().clone();
            logging::set(&self.log_levels);
        }
        if !self.starting && self.live_at != view.metadata_end() {
            self.live_at = view.metadata_end();
            let now = Some(LiveSettings::read(&view));
            self.live.send_if_modified(|live| {
                let is_other = *live != now;
                *live = now;
                is_other
            });
        }
    }
}

impl Machine for NodeMachine {
    type Urgent = Urgent;
    type Event = Event;

    fn handle(&mut self, input: Next<Urgent, Event>) {
        match input {
            Next::Urgent(Urgent::FileDone { ticket, result }) => self.file_done(ticket, result),
            Next::Urgent(Urgent::JobDone { ticket, done }) => {
                self.feed(Input::JobDone { ticket, done: *done });
            }
            Next::Urgent(Urgent::Cluster(news)) => self.feed(Input::Cluster(news)),
            Next::Urgent(Urgent::Stop) => {
                self.after_release(None, |machine| machine.feed(Input::Stop));
            }
            Next::Event(closed @ Event::Closed(conn)) => {
                self.after_release(Some(conn), |machine| machine.take(closed));
            }
            Next::Event(event) => self.arrive(event),
        }
        // Check timers after every input, so that requests cannot starve them.
        if !self.stopped {
            self.tick_when_due();
        }
    }

    fn own(&mut self) -> Option<Urgent> {
        self.done.pop_front().map(|(ticket, result)| Urgent::FileDone { ticket, result })
    }

    fn has_own(&self) -> bool {
        !self.done.is_empty()
    }

    fn tick_when_due(&mut self) -> bool {
        if self.release_markers() {
            return true;
        }
        let ahead = self.clock.ahead();
        let now = self.clock.at();
        let has_taken = self.let_in(now);
        if has_taken && self.is_over() {
            return true;
        }
        let due = self.node.next_timeout().is_some_and(|at| at <= now);
        if due {
            self.feed(Input::Tick);
        } else if let Some(hooks) = &self.hooks {
            hooks.timers_idle(ahead);
        }
        due || has_taken
    }

    fn next_timeout(&self) -> Option<Timestamp> {
        self.node.next_timeout().into_iter().chain(self.traffic.next_timeout()).min()
    }

    fn is_over(&self) -> bool {
        self.stopped || *self.phase.borrow() == Phase::Kill
    }
}

/// Runs the owner thread: starts the node and drives it until it stops or is killed.
pub(crate) async fn own(mut machine: NodeMachine, node: Arc<Driven<NodeMachine>>) {
    let (mut clock, mut phase) = (machine.clock.clone(), machine.phase.clone());
    machine.feed(Input::Start);
    node.begin(machine);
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
            () = reached(&mut phase, Phase::Kill) => break,
            () = node.woken() => {}
            () = timer => node.rang(),
            () = clock.was_moved() => node.rang(),
        }
    }
    node.close();
}
