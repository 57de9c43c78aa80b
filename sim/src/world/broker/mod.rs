//! A simulated broker: a node with its disk, its clock and its side of each connection.

mod clock;
mod cluster_io;
mod combined_requests;
mod crashes;
mod disk_damage;
mod encoding;
mod file_io;
mod lifecycle;
mod log_reader;
mod record_faults;
mod replacement;
mod request_memory;
mod requests;
mod startup_handshake;

use std::sync::Arc;

use verdict_collections::ChunkMap;
use verdict_core::clean::CleanerJobResult;
use verdict_core::cluster::BucketQueue;
use verdict_core::config::BrokerConfig;
use verdict_core::io::{ConnId, FileError, FileOp, Input, IoQueue, Output, RequestId, Ticket};
use verdict_core::node::Node;
use verdict_core::partition::{RecompressionJob, RecompressionResult};
use verdict_core::time::Timestamp;
use verdict_page::StepKind;

use self::clock::MonotonicClock;
use self::crashes::{CrashWindow, MarkCounts};
use self::request_memory::SimMemory;
use self::requests::{ActiveRequest, BrokerConnection};
use super::plan::set_property;
use super::power_loss::TurnTracker;
use crate::env::Env;
use crate::env::cluster::BrokerIncarnation;
use crate::env::cluster::racks::rack_name;
use crate::env::configs::ObservedNode;
use crate::env::disk::{SimDisk, op_name, op_path};
use crate::env::event_queue::ScheduledEvent;
use crate::env::snapshot::Snapshot;
use crate::faults::choices::{Choices, Label};
use crate::faults::scripted::FiredFault;
use crate::faults::{Action, Fault};
use crate::history::Event;
use crate::marks;
use crate::trace::TraceEventKind;

/// The restart delay of a broker that stays down until it is restarted by hand.
pub(super) const NO_RESTART: u64 = u64::MAX;

/// The progress of a clean shutdown.
#[derive(Clone, Copy, Debug, Default)]
enum ShutdownState {
    #[default]
    NotRequested,
    Requested,
    Done,
}

/// The deployment mode of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BrokerMode {
    /// A standalone broker.
    Standalone,
    /// A clustered broker. The world assigns the leaders and stores the logs.
    Clustered,
    /// A clustered broker that stores its logs in a bucket.
    InBucket,
}

/// A simulated broker.
#[derive(Clone, Debug)]
pub(crate) struct Broker {
    pub(crate) index: usize,
    pub(crate) node: Option<Node>,
    pub(crate) disk: SimDisk,
    pub(crate) incarnation: u32,
    /// The number of times that the broker has moved to another host.
    host: u32,
    pub(crate) ready: bool,
    /// Whether the broker is not restarted after a crash.
    pub(crate) stays_down: bool,
    pub(super) fatal_error: Option<String>,
    /// Tracks when turns were created, in worlds with power loss.
    turn_tracker: TurnTracker,
    /// Whether a journal write or a write during shutdown failed in this incarnation. The next one
    /// may then find turns after the last checkpoint.
    journal_failed: bool,
    /// Whether a file operation has failed during the shutdown, which may then lack its checkpoint.
    shutdown_failed: bool,
    /// Whether the disk has injected an error in this incarnation.
    has_io_error: bool,
    pub(crate) inputs: u64,
    pub(crate) config: BrokerConfig,
    /// The client id of all requests.
    client_id: Arc<str>,
    role: BrokerMode,
    /// Whether the disk has bit rot. Only set for clustered brokers, whose disk is not the only
    /// copy.
    has_rot: bool,
    /// The number of shadow damage checks so far.
    pub(crate) shadow_damages: u32,
    /// `group.max.size` from the second incarnation on.
    restart_group_size: Option<i32>,
    /// Property overrides for every second incarnation.
    restart_overrides: Vec<(String, String)>,
    /// Whether this incarnation uses `durability=fsync`, so that persisted data is durable.
    syncs: bool,
    /// Whether this incarnation writes its journal with direct I/O.
    uses_direct_io: bool,
    /// The bucket operations of this incarnation that are waiting or in flight.
    bucket_queue: BucketQueue,
    /// The time of the earliest timer event for that queue.
    bucket_timer_us: Option<u64>,
    clock: MonotonicClock,
    wall_jump_ms: i64,
    highest_jump_ms: i64,
    /// The node's next timeout, as of its last input.
    due: Option<Timestamp>,
    tick_at_us: Option<u64>,
    ticks_in_a_row: (u64, u32),
    paused_until_us: u64,
    /// The file regions that the responses of one step may have.
    free_file_regions: usize,
    conns: ChunkMap<ConnId, BrokerConnection>,
    /// The first connection that this process may yet accept, or `None` if it was replaced.
    next_accepted: Option<ConnId>,
    /// The number of queued requests on all connections.
    queued_requests: usize,
    requests: ChunkMap<RequestId, ActiveRequest>,
    memory: Option<Box<SimMemory>>,
    /// Whether the current input is a timer.
    handles_tick: bool,
    next_request: u64,
    inputs_until_crash: Option<u64>,
    /// The number of markers that compaction had emptied at the last check.
    emptied_markers: u64,
    /// Whether a crash is scheduled because compaction emptied a marker in this incarnation.
    crash_after_compaction: bool,
    /// Whether the next crash is a power loss.
    loses_power_next: bool,
    /// The scripted action that causes the next crash.
    scripted_crash: Option<Fault>,
    marks_seen: u64,
    crash_when_done: Option<(Ticket, u64)>,
    journal_writes: Vec<record_faults::JournalWrite>,
    stopping: ShutdownState,
    /// Disk damage that a scenario applies before the next start.
    pub(super) pending_damage: Vec<FiredFault>,
    /// Set by a conformance check to fail the next journal write with a disk-full error.
    pub(crate) fails_next_turn: bool,
    /// Whether an EndTxn request has arrived since the last journal write.
    has_new_decision: bool,
}

impl Broker {
    /// Creates the broker with the given index.
    pub(super) fn new(index: usize, mut config: BrokerConfig, mode: BrokerMode) -> Self {
        // Simulated responses are small, so lower the threshold to exercise zero-copy fetches.
        if !config.given.contains("verdict.sendfile.min.bytes") {
            config.verdict_sendfile_min_bytes = 1;
        }
        if mode != BrokerMode::Standalone {
            config.node_id = index as i32 + 1;
            config.advertised_host = format!("b{index}");
            config.advertised_port = 9092 + index as i32;
            config.broker_rack = config.broker_rack.map(|prefix| rack_name(&prefix, index).into());
            if config.broker_rack.is_some() {
                config.default_replication_factor = 2;
            }
        }
        Self {
            role: mode,
            bucket_queue: BucketQueue::new(&config),
            bucket_timer_us: None,
            has_rot: false,
            shadow_damages: 0,
            index,
            node: None,
            disk: SimDisk::default(),
            incarnation: 0,
            host: 0,
            ready: false,
            stays_down: false,
            fatal_error: None,
            client_id: "sim".into(),
            turn_tracker: TurnTracker::default(),
            journal_failed: false,
            shutdown_failed: false,
            has_io_error: false,
            inputs: 0,
            config,
            restart_group_size: None,
            restart_overrides: Vec::new(),
            syncs: false,
            uses_direct_io: false,
            clock: MonotonicClock::default(),
            wall_jump_ms: 0,
            highest_jump_ms: 0,
            due: None,
            tick_at_us: None,
            ticks_in_a_row: (0, 0),
            paused_until_us: 0,
            free_file_regions: usize::MAX,
            conns: ChunkMap::new(),
            next_accepted: None,
            queued_requests: 0,
            requests: ChunkMap::new(),
            memory: None,
            handles_tick: false,
            next_request: 1,
            inputs_until_crash: None,
            emptied_markers: 0,
            crash_after_compaction: false,
            loses_power_next: false,
            scripted_crash: None,
            marks_seen: 0,
            crash_when_done: None,
            journal_writes: Vec::new(),
            stopping: ShutdownState::NotRequested,
            pending_damage: Vec::new(),
            fails_next_turn: false,
            has_new_decision: false,
        }
    }

    /// Sets the `group.max.size` to use from the second incarnation on.
    pub(super) fn with_restart_group_size(mut self, size: Option<i32>) -> Self {
        self.restart_group_size = size;
        self
    }

    /// Sets the property overrides for every second incarnation. The caller has validated them.
    pub(super) fn with_restart_overrides(mut self, overrides: Vec<(String, String)>) -> Self {
        self.restart_overrides = overrides;
        self
    }

    pub(crate) const fn config(&self) -> &BrokerConfig {
        &self.config
    }

    /// Returns whether the node has recovered and none of its journal writes has failed since.
    pub(crate) const fn is_healthy(&self) -> bool {
        self.ready && self.fatal_error.is_none() && !self.journal_failed
    }

    const fn process(&self) -> BrokerIncarnation {
        BrokerIncarnation { broker: self.index, incarnation: self.incarnation }
    }

    pub(crate) fn is_clustered(&self) -> bool {
        self.role != BrokerMode::Standalone
    }

    /// Sets a property for all subsequent incarnations.
    pub(crate) fn configure(&mut self, name: &str, value: &str) {
        set_property(&mut self.config, name, value)
            .expect("conformance checks use valid properties");
        self.restart_overrides.retain(|(key, _)| key != name);
        self.restart_group_size = None;
    }

    pub(super) fn tick(&mut self, env: &mut Env) {
        // An earlier tick has replaced this one. Rescheduling it would multiply the ticks over time.
        if self.tick_at_us.is_some_and(|planned_us| planned_us > env.now_us) {
            return;
        }
        self.tick_at_us = None;
        match self.due {
            Some(due) if due <= self.now(env).at => {
                let (at, count) = self.ticks_in_a_row;
                self.ticks_in_a_row =
                    if at == env.now_us { (at, count + 1) } else { (env.now_us, 1) };
                assert!(self.ticks_in_a_row.1 < 10_000, "the node's next timeout does not advance");
                self.handle(env, Input::Tick);
            }
            Some(due) => self.schedule_tick(env, due),
            None => {}
        }
    }

    pub(super) fn file_done(&mut self, env: &mut Env, lane: IoQueue) {
        let done = self.disk.complete(env.now_us, lane, &env.profile, &mut env.choices);
        let Some((ticket, op, result)) = done else { return };
        if let Err(error) = &result {
            let text = || format!("{} {} fails: {error}", op_name(&op), op_path(&op));
            if *error == FileError::NotFound {
                // Expected on the first start.
                self.trace_line(env, text);
            } else {
                self.trace_notable(env, StepKind::Fault, text);
                self.has_io_error = true;
                // The node gives up its final checkpoint if writes keep failing.
                self.shutdown_failed |= self.is_stopping();
                self.journal_failed |= self.shutdown_failed;
            }
            if *error == FileError::NoSpace
                && let Some(us) = env.scheduler().draw_long_outage()
            {
                self.disk.fill_until(env.now_us + us);
            }
            self.journal_failed |= lane == IoQueue::Journal && matches!(op, FileOp::Write { .. });
        }
        env.trace.event(env.now_us, TraceEventKind::File, [ticket.0, result.is_ok().into(), 0, 0]);
        self.on_journal_write_done(env, ticket, result.is_ok());
        if let Some((_, restart_us)) =
            self.crash_when_done.take_if(|(scripted, _)| *scripted == ticket)
        {
            return self.crash(env, restart_us);
        }
        let has_failed = matches!(result, Err(ref error) if *error != FileError::NotFound);
        self.handle(env, Input::FileDone { ticket, result });
        if has_failed {
            self.maybe_stop_after_io_error(env);
        }
    }

    pub(super) fn job_done(&mut self, env: &mut Env, ticket: Ticket, done: CleanerJobResult) {
        env.trace.event(
            env.now_us,
            TraceEventKind::Input,
            [3, ticket.0, done.piece.is_ok().into(), 0],
        );
        self.handle(env, Input::JobDone { ticket, done });
    }

    fn submit_recompression(&self, env: &mut Env, id: RequestId, job: RecompressionJob) {
        let us = env.choices.between(Label::Recompression, 5, 3_000);
        let broker = self.index;
        let incarnation = self.incarnation;
        let event = ScheduledEvent::Recompressed { broker, incarnation, id, done: job.run() };
        env.queue.push(env.now_us + us, event);
    }

    pub(super) fn recompressed(&mut self, env: &mut Env, id: RequestId, done: RecompressionResult) {
        env.trace.event(env.now_us, TraceEventKind::Input, [3, id.0, 2, 0]);
        self.handle(env, Input::Recompressed { id, done });
    }

    fn handle(&mut self, env: &mut Env, input: Input) {
        if self.node.is_none() {
            return;
        }
        self.clock_faults(env);
        self.accept_connections(env);
        let stops = env.profile.fires(Fault::Shutdown, &mut env.choices);
        self.inputs += 1;
        if self.is_clustered() && env.profile.fires(Fault::MoveLeader, &mut env.choices) {
            env.move_random_leader();
        }
        self.maybe_crash_after_compaction(env);
        let mut outputs_until_crash = self.draw_crash_point(env);
        let now = self.now(env);
        let mut marks_seen = MarkCounts::now();
        self.handles_tick = matches!(input, Input::Tick);
        if let Some(node) = &mut self.node {
            node.set_free_file_regions(self.free_file_regions);
            node.handle(now, input);
        }
        self.update_timeline(env);
        loop {
            outputs_until_crash = outputs_until_crash.or(self.follow_marks(env, &mut marks_seen));
            if let Some(Action { fault: Fault::CrashBroker, us: restart_us, .. }) =
                self.scripted_fault_at_mark(env)
            {
                return self.crash(env, restart_us);
            }
            if let Some(left) = &mut outputs_until_crash {
                if *left == 0 {
                    let restart_us = env.scheduler().restart_delay_us();
                    return self.crash(env, restart_us);
                }
                *left -= 1;
            }
            let Some(output) = self.node.as_mut().and_then(|node| node.poll_output(now)) else {
                break;
            };
            self.update_timeline(env);
            outputs_until_crash = outputs_until_crash.or(self.follow_marks(env, &mut marks_seen));
            self.output(env, output);
            if self.node.is_some()
                && let Some(action) = env.scripted_faults.take_immediate_crash()
            {
                return self.crash_as_scripted(env, action);
            }
            // An output can cause further inputs, which follow their own marks.
            marks_seen.skip();
            if self.node.is_none() {
                return;
            }
        }
        if outputs_until_crash.or(self.follow_marks(env, &mut marks_seen)).is_some() {
            let restart_us = env.scheduler().restart_delay_us();
            return self.crash(env, restart_us);
        }
        self.check_startup_handshake(env, now);
        self.after_input(env, stops);
    }

    fn observe_settings(&self, env: &mut Env) {
        if let Some(view) = self.node.as_ref().map(Node::view) {
            let process = self.process();
            env.observe_settings(ObservedNode {
                process,
                view,
                initial: &self.config,
                is_ready: self.ready,
            });
        }
    }

    /// Schedules what follows an input that the node has survived.
    fn after_input(&mut self, env: &mut Env, stops: bool) {
        self.observe_settings(env);
        // The schedules of a design repeat almost the same inputs thousands of times.
        if self.inputs.is_multiple_of(if env.observations.idle.is_skipped { 128 } else { 16 })
            && let Some(node) = &self.node
        {
            node.view().check_invariants();
            env.check_partition_settings(self.process(), node.view());
        }
        self.track_turns(env);
        self.due = self.node.as_ref().and_then(Node::next_timeout);
        if let Some(due) = self.due {
            self.schedule_tick(env, due);
        }
        if env.profile.fires(Fault::ShadowRecovery, &mut env.choices) {
            self.check_copy(env);
        }
        self.next_requests(env);
        if stops {
            self.begin_shutdown(env);
        }
    }

    /// Recovers a copy of the broker's storage, and sometimes a damaged one.
    pub(super) fn check_copy(&mut self, env: &mut Env) {
        self.run_shadow_recovery(env);
        self.run_shadow_damage(env);
        self.turn_tracker.ignore_shadow_checkpoints();
    }

    /// Decides whether the node crashes while handling this input, and returns after how many
    /// outputs.
    fn draw_crash_point(&mut self, env: &mut Env) -> Option<u32> {
        let mut crashes = env.profile.fires(Fault::CrashBroker, &mut env.choices);
        if let Some(left) = &mut self.inputs_until_crash {
            *left -= 1;
            crashes |= *left == 0;
        }
        if !crashes {
            return None;
        }
        self.inputs_until_crash = None;
        Some(env.choices.below(Label::CrashOutput, 8))
    }

    fn scripted_fault_at_mark(&mut self, env: &mut Env) -> Option<Action> {
        let is_scripted = !env.scripted_faults.is_empty() || !env.observations.points.is_empty();
        if !is_scripted || self.marks_seen == marks::total() {
            return None;
        }
        self.marks_seen = marks::total();
        let state = || Snapshot::of_broker(self.node.as_ref().map(Node::view));
        env.observations.on_marks(self.index, state);
        env.scripted_faults.marks()
    }

    fn output(&mut self, env: &mut Env, output: Output) {
        match output {
            Output::Respond { id, response } => self.respond(env, id, response),
            Output::Silent { id } => {
                self.finish(env, id);
            }
            Output::Disconnect { id, reason } => self.disconnect(env, id, reason),
            Output::File { ticket, op } => self.submit(env, ticket, op),
            Output::Cluster(output) => self.cluster_output(env, output),
            Output::Job { ticket, job } => {
                // A job is a pure function, so it runs inline. Only the time of its completion is
                // random.
                let done = Box::new(job.run());
                let us = env.choices.between(Label::DiskLatency, 5, 3_000);
                let broker = self.index;
                let incarnation = self.incarnation;
                let event = ScheduledEvent::JobDone { broker, incarnation, ticket, done };
                env.queue.push(env.now_us + us, event);
            }
            Output::Recompress { id, job } => self.submit_recompression(env, id, job),
            Output::Ready => {
                self.ready = true;
                env.on_broker_ready(self.index);
                self.trace_notable(env, StepKind::Ready, || "is ready".to_owned());
                if !self.is_clustered() {
                    env.note_coordinator_start(self.index, None, "restarts on");
                }
                env.trace.event(
                    env.now_us,
                    TraceEventKind::Life,
                    [1, self.incarnation.into(), 0, 0],
                );
                env.history.push(env.now_us, 0, Event::Served);
                self.maybe_crash_in_window(env, CrashWindow::Started);
                if let Some(Action { fault: Fault::CrashBroker, us: restart_us, .. }) =
                    env.scripted_faults.ready()
                {
                    self.crash(env, restart_us);
                }
            }
            Output::Fault { reason } => {
                self.trace_heading(env, StepKind::Fault, || {
                    format!("reports a fatal error: {reason}")
                });
                env.trace.event(
                    env.now_us,
                    TraceEventKind::Life,
                    [2, self.incarnation.into(), 0, 0],
                );
                self.fatal_error = Some(reason);
                self.note_failed_recovery(env);
                let kill =
                    ScheduledEvent::Kill { broker: self.index, incarnation: self.incarnation };
                let after = env.choices.between(Label::RestartDelay, 100_000, 2_000_000);
                env.queue.push(env.now_us + after, kill);
            }
            Output::Stopped => self.stopped(env),
        }
    }

    fn schedule_tick(&mut self, env: &mut Env, due: Timestamp) {
        let at_us = self.clock.time_of(due).max(env.now_us);
        if self.tick_at_us.is_none_or(|planned| at_us < planned) {
            self.tick_at_us = Some(at_us);
            env.queue.push(
                at_us,
                ScheduledEvent::Tick { broker: self.index, incarnation: self.incarnation },
            );
        }
    }

    fn trace_heading(&self, env: &mut Env, kind: StepKind, text: impl Fn() -> String) {
        if env.trace.wants_lines() {
            env.trace.heading(env.now_us, &format!("b{}", self.index), &text());
        }
        env.trace
            .update_timeline(|timeline| timeline.broker(env.now_us, self.index, kind, &text()));
    }

    /// Adds an event to both the trace and the HTML timeline.
    fn trace_notable(&self, env: &mut Env, kind: StepKind, text: impl Fn() -> String) {
        self.trace_line(env, &text);
        env.trace
            .update_timeline(|timeline| timeline.broker(env.now_us, self.index, kind, &text()));
    }

    /// Updates the timeline with the node's current state.
    fn update_timeline(&self, env: &mut Env) {
        let Some(node) = &self.node else { return };
        env.trace.update_timeline(|timeline| {
            timeline.observe(env.now_us, node.view());
        });
    }

    fn trace_line(&self, env: &mut Env, text: impl FnOnce() -> String) {
        if env.trace.wants_lines() {
            env.trace_as(&format!("b{}", self.index), text);
        }
    }
}
