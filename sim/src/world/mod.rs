//! The simulated world: virtual time, brokers that crash, a lossy network, and clients.
//!
//! A run goes through these phases:
//!
//! * *Work*: the clients follow their plans while faults are injected.
//! * *Wind down*: faults stop, crashed brokers and clients restart, and work in progress completes.
//! * *Prove*: each producer in turn must complete one more unit of work.
//! * *Audit*: once every transaction has ended, the auditor reads all partitions.
//! * *Follow*: consumers that use a fetch session must reach the same end offsets.
//!
//! Some worlds then check their steady state and run conformance checks. Finally the
//! oracles check the history.

pub(crate) mod broker;
mod check_points;
pub(crate) mod driver_features;
pub(crate) mod fault_handlers;
pub(crate) mod fault_log;
pub(crate) mod file_regions;
mod formation;
mod held_markers;
mod lasting_faults;
pub(crate) mod manual;
pub(crate) mod panic_site;
mod phases;
pub(crate) mod plan;
mod power_loss;
mod progress;
mod replacement;
pub mod run;
mod stepper;
mod stuck;

use verdict_core::io::ConnId;
use verdict_core::wire::Response;

use self::broker::{Broker, BrokerMode};
use self::driver_features::DriverFeatures;
pub use self::plan::WorldPlan;
pub use self::plan::broker_profile::BrokerProfile;
pub use self::plan::removals::PlanRemovals;
use self::plan::restart_config::{of_broker, restart_overrides};
pub use self::plan::size::{Seed, WorldOverrides, WorldSize};
pub use self::plan::{BrokerPlan, SWEEP_MS, base_properties, broker_config};
use self::replacement::Replacement;
pub(crate) use self::stepper::CrashPoint;
use crate::env::Env;
use crate::env::cluster::BrokerIncarnation;
use crate::env::cluster::bucket::ArrivedBucketOp;
use crate::env::disk::SimDisk;
use crate::env::durable_records::DurableRecords;
use crate::env::event_queue::ScheduledEvent;
use crate::env::settings::WorldSettings;
use crate::faults::choices::ChoiceSource;
use crate::faults::scripted::ScriptedFaults;
use crate::faults::{Fault, FaultProfile};
use crate::history::{ClientId, Event, History};
use crate::marks;
use crate::oracles::{HarnessCheck, Oracle};
use crate::requests::RequestKey;
use crate::trace::timeline::display::code_text;
use crate::trace::{Trace, TraceEventKind};
use crate::workloads::{Auditor, Client, Operator, Producer, RestrictedClient};

/// The phase of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RunPhase {
    Create,
    Work,
    WindDown,
    Prove,
    Audit,
    Follow,
    Conformance,
    Over,
    SteadyState,
}

impl RunPhase {
    /// Returns the heading of this phase in the HTML timeline.
    const fn description(self) -> &'static str {
        match self {
            Self::Create => "The topic is created",
            Self::Work => "The clients run while faults are injected",
            Self::WindDown => "Faults stop and work in progress completes",
            Self::Prove => "Each producer must make progress again",
            Self::Audit => "The auditor reads every partition from start to end",
            Self::Follow => "Consumers with fetch sessions catch up",
            Self::Conformance => "Conformance checks run without faults",
            Self::Over => "End of the run",
            Self::SteadyState => "The brokers are checked for expiration and leaks",
        }
    }
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct RunOutcome {
    /// The events that clients observed.
    pub history: History,
    /// The trace, with its hash.
    pub trace: Trace,
    /// The source of choices, which contains the choice log if recording was enabled.
    pub choices: ChoiceSource,
    /// The number of inputs that nodes handled.
    pub inputs: u64,
    /// The number of requests that clients sent.
    pub operations: u64,
    /// The duration of the run in simulated microseconds.
    pub simulated_us: u64,
    /// The number of node starts, summed over all brokers.
    pub lives: u64,
    /// Descriptions of the scripted faults that never fired or had no effect.
    pub unused_pins: Vec<String>,
    /// The story, if the trace has a timeline.
    pub story: Option<String>,
    /// The roles of the brokers, if that story has several.
    pub placement: Option<String>,
}

/// The brokers, clients, network, disks and clocks of one run.
#[derive(Clone, Debug)]
pub struct World {
    pub(crate) env: Env,
    pub(crate) brokers: Vec<Broker>,
    replacement: Replacement,
    /// Client 0 is the auditor.
    pub(crate) clients: Vec<Client>,
    pub(crate) phase: RunPhase,
    phase_began_us: u64,
    events_processed: u64,
    events_max: u64,
    /// The fault rates to restore at the end of a long outage.
    paused_profile: Option<FaultProfile>,
    pub(crate) permanent_fault: Option<lasting_faults::PermanentFault>,
    pub(crate) steady_state: SteadyStateChecks,
    /// The channels that the exhaustive search is delaying.
    delayed_channels: Vec<stepper::EventChannel>,
    /// The state of a run that is driven by hand.
    manual: manual::ManualState,
    pub(crate) progress: progress::Progress,
    /// The features that a scenario has chosen. A generated world draws them.
    driver_features: Option<DriverFeatures>,
    formation: formation::Formation,
    held_markers: held_markers::HeldMarkers,
    proving: usize,
    work_us: u64,
    intensity: u32,
    timeout_ms: i32,
    /// Whether the run was ended because it made no progress.
    pub(crate) is_stuck: bool,
}

/// The time allowed for each phase after the work phase, in addition to the transaction timeout.
const SLACK_US: u64 = 60_000_000;

/// The maximum number of events in a run. Exceeding it indicates a livelock.
const MAX_EVENTS: u64 = 3_000_000;

impl World {
    /// Creates a world from a plan.
    ///
    /// # Errors
    ///
    /// Returns an error if the core rejects one of the plan's properties.
    pub fn new(
        mut plan: WorldPlan,
        choices: ChoiceSource,
        trace: Trace,
        scripted_faults: ScriptedFaults,
    ) -> Result<Self, String> {
        let configs = plan.prepare_reconfiguration();
        let model_client = plan.model_client();
        let has_protections = plan.has_protections();
        let has_faults = plan.has_faults();
        let config = broker_config(&plan.properties)?;
        let auditor = Auditor::new(0, plan.parts, plan.groups)
            .with_pipeline(plan.pipeline)
            .with_late_groups(plan.late_groups);
        let brokers = Self::brokers_of(&plan)?;
        let cluster = plan.cluster(&config);
        let replacement = plan.replacement.map_or(Replacement::None, Replacement::Planned);
        let steady_state = SteadyStateChecks::of(&plan.profile);
        let mut clients = vec![Client::new(auditor)];
        clients.extend(plan.clients);
        let restricted_client = clients.iter().position(Client::is::<RestrictedClient>);
        let settings = WorldSettings {
            parts: plan.parts,
            forgets_producers: plan.forgets_producers,
            finds_groups: plan.late_groups,
            loses_power: plan.loses_power,
            idle_factor: plan.idle_factor,
            restricted_client: restricted_client.map(|at| at as ClientId),
            model_client,
        };
        let mut env = Env::new(settings, cluster, choices, plan.profile, trace, scripted_faults);
        env.txn_requests.set_ids(clients.iter().filter_map(|client| client.transactional_id()));
        let instances = (0..).zip(&clients).filter(|(_, client)| client.as_service().is_some());
        env.application.instances = instances.map(|(id, _)| id).collect();
        env.epochs_to_age = plan.ages_epochs;
        env.checkpoint_loss_rate_with_hole = plan.checkpoint_loss_with_gap;
        env.configs = configs;
        env.has_protections = has_protections;
        env.has_faults = has_faults;
        let producers =
            (0..).zip(&clients).filter_map(|(id, it)| Some((id, it.get::<Producer>()?)));
        env.libraries = producers.map(|(id, producer)| (id, producer.library())).collect();
        env.set_up_oracles(&config);
        Ok(Self {
            env,
            brokers,
            replacement,
            clients,
            phase: RunPhase::Create,
            phase_began_us: 0,
            events_processed: 0,
            events_max: MAX_EVENTS,
            paused_profile: None,
            permanent_fault: None,
            steady_state,
            delayed_channels: Vec::new(),
            manual: manual::ManualState::default(),
            progress: progress::Progress::default(),
            driver_features: None,
            formation: formation::Formation::Done,
            held_markers: held_markers::HeldMarkers::default(),
            proving: 0,
            work_us: plan.work_us,
            intensity: plan.intensity,
            timeout_ms: plan.timeout_ms,
            is_stuck: false,
        })
    }

    fn brokers_of(plan: &WorldPlan) -> Result<Vec<Broker>, String> {
        let count = plan.brokers.count.max(1);
        let properties = restart_overrides(&plan.properties);
        let role = match (plan.brokers.bucket, count) {
            (true, _) => BrokerMode::InBucket,
            (false, 1) => BrokerMode::Standalone,
            (false, _) => BrokerMode::Clustered,
        };
        let mut brokers = Vec::new();
        for at in 0..count {
            let overrides = of_broker(&properties, at);
            broker_config(&overrides)?;
            let own = of_broker(&plan.properties, at);
            let broker = Broker::new(at, broker_config(&own)?, role);
            brokers.push(
                broker
                    .with_restart_group_size(plan.later_group_size)
                    .with_restart_overrides(overrides),
            );
        }
        if plan.has_unknown_dir {
            brokers.iter_mut().for_each(|broker| broker.disk = SimDisk::with_unknown_dir());
        }
        if plan.lying_disk {
            brokers[0].disk.lie();
        }
        Ok(brokers)
    }

    /// Runs the world to completion.
    pub fn run(&mut self) {
        self.start();
        // A search does not run backups, and its counterexamples must replay unchanged.
        if self.env.observations.linger_us.is_none() {
            self.run_with_backups();
        }
        self.run_to_end();
    }

    pub(crate) fn run_to_end(&mut self) {
        while self.step() {}
        self.brokers.iter_mut().for_each(Broker::remove_memory_limit);
        self.env.encodes_messages = false;
        self.env.batches_requests = false;
        self.env.check_exemptions_of_other_brokers();
        // The checks that follow send the requests of one producer on any idle connection.
        self.env.has_protections = false;
        match core::mem::take(&mut self.env.reads).finish(&self.env.history) {
            Ok(exemptions) => {
                exemptions.into_iter().for_each(|exemption| _ = self.env.exempts(exemption, true));
            }
            Err(what) => self.env.note(0, HarnessCheck::READS.failed(&what)),
        }
        self.check_steady_state();
        self.run_conformance_checks();
        self.check_unknown_dirs();
        self.brokers[0].check_bucket_garbage(&mut self.env);
    }

    pub(crate) fn start(&mut self) {
        marks::install();
        self.apply_driver_features();
        self.pace_faults();
        self.env.trace.update_timeline(|timeline| {
            let roles = Client::lanes(&self.clients, &self.env.observations.names);
            timeline.begin(&roles, self.brokers.len(), self.env.settings.parts);
        });
        let env = &self.env;
        if env.trace.wants_lines()
            || env.trace.timeline().is_some()
            || env.scripted_faults.awaits_record()
        {
            let partitions = self.brokers[0].config.offsets_topic_num_partitions;
            self.env.durable = Some(Box::new(DurableRecords::new(self.group_count(), partitions)));
        }
        for broker in &mut self.brokers {
            broker.start(&mut self.env);
        }
        for at_us in self.env.scripted_faults.times().collect::<Vec<_>>() {
            self.env.queue.push(at_us, ScheduledEvent::ScriptedFault);
        }
        if self.formation == formation::Formation::Done {
            self.wake_first_client();
        }
    }

    fn group_count(&self) -> u16 {
        self.clients[0].get::<Auditor>().map_or(0, Auditor::groups)
    }

    fn wake_first_client(&mut self) {
        // That client wakes the auditor after its first change.
        let first = self.reconfiguring_client().unwrap_or(0);
        self.clients[first].wake(&mut self.env);
    }

    pub(crate) fn reconfiguring_client(&self) -> Option<usize> {
        self.clients.iter().position(Client::is::<Operator>)
    }

    /// Processes the next event. Returns `false` when the run is over.
    pub(crate) fn step(&mut self) -> bool {
        if self.phase == RunPhase::Over {
            return false;
        }
        let Some((at_us, event)) = self.env.queue.pop() else {
            self.report_stuck("the event queue is empty before the end of the run");
            return false;
        };
        self.events_processed += 1;
        if self.events_processed > self.events_max {
            self.report_stuck("event limit exceeded (probable livelock)");
            return false;
        }
        self.env.now_us = self.env.now_us.max(at_us);
        marks::enter_event(if self.phase == RunPhase::Work { self.events_processed } else { 0 });
        self.env.choices.branch_if_due(self.events_processed);
        if self.env.choices.recording().is_some() {
            self.env.choices.enter_event(self.env.now_us, event.situation());
        }
        self.dispatch(event);
        self.end_holds();
        self.spread_power_loss();
        self.advance();
        true
    }

    /// Checks at the end of the run that no broker modified the unknown directory on its disk.
    fn check_unknown_dirs(&mut self) {
        for broker in &self.brokers {
            if broker.disk.has_unknown_dir {
                self.env.note_checked(Oracle::UnknownFiles);
            }
            if let Some(damage) = broker.disk.unknown_dir_damage() {
                let what = format!("b{}: {damage}", broker.index);
                self.env.note(0, Event::Trespassed { what });
            }
        }
    }

    /// Returns the result of the run, which either completed or ended in a panic.
    #[must_use]
    pub fn outcome(mut self) -> RunOutcome {
        let mut told = None;
        self.env
            .trace
            .update_timeline(|it| told = Some(it.story_text(&self.env.observations.names)));
        let (placement, story) = told.unzip();
        RunOutcome {
            story,
            placement: placement.flatten(),
            inputs: self.brokers.iter().map(|broker| broker.inputs).sum(),
            lives: self.brokers.iter().map(|broker| u64::from(broker.incarnation)).sum(),
            operations: self.env.operations(),
            simulated_us: self.env.now_us,
            unused_pins: self.env.scripted_faults.problems().collect(),
            history: self.env.history,
            trace: self.env.trace,
            choices: self.env.choices,
        }
    }

    /// Crashes the clients too if a node has lost power.
    fn spread_power_loss(&mut self) {
        if core::mem::take(&mut self.env.power_lost) {
            // Only the auditor starts before the topic exists.
            let began = if self.phase == RunPhase::Create { 1 } else { self.clients.len() };
            for client in &mut self.clients[..began] {
                client.lose_power(&mut self.env);
            }
            // The history is rolled back up to this instant, so later client events need a later
            // time.
            self.env.now_us += 1;
        }
    }

    fn dispatch(&mut self, event: ScheduledEvent) {
        self.observe_points();
        let is_for_replaced = self.is_for_replaced(&event);
        if is_for_replaced {
            self.swap_replaced();
        }
        let is_delivered = self.route(event);
        if is_for_replaced {
            self.swap_replaced();
        }
        if is_delivered {
            self.observe_stable_offsets();
            self.apply_due_faults();
        }
        if self.env.trace.timeline().is_some() {
            self.env.scripted_faults.note_time(self.env.now_us);
        }
        self.release_markers();
    }

    /// Returns `false` if the event is deferred or dropped.
    fn route(&mut self, event: ScheduledEvent) -> bool {
        if let Some(until_us) = self.deferred_until(&event) {
            self.env.queue.push(until_us, event);
            return false;
        }
        if self.targets_stopped_broker(&event) {
            return false;
        }
        let Some(event) = self.unless_held(event) else { return false };
        self.pass_to_target(event);
        true
    }

    fn pass_to_target(&mut self, event: ScheduledEvent) {
        let env = &mut self.env;
        match event {
            // A conformance check relies on being the only client.
            ScheduledEvent::Wake { .. } if self.phase == RunPhase::Conformance => {}
            ScheduledEvent::Wake { client } => self.clients[usize::from(client)].wake(env),
            ScheduledEvent::ClientDisconnected { conn, .. }
                if env.handle_lookup_disconnect(conn) => {}
            ScheduledEvent::ClientDisconnected { client, conn } => {
                self.clients[usize::from(client)].on_disconnect(env, conn);
            }
            ScheduledEvent::ResponseArrives { conn, corr, .. } if env.network.is_dead(conn) => {
                env.trace.update_timeline(|timeline| timeline.mark_lost((conn, corr, true)));
            }
            ScheduledEvent::ResponseArrives { client, conn, corr, api, is_stale, response } => {
                if !env.handle_lookup_response(conn, &response) {
                    env.responder.is_stale = is_stale;
                    self.deliver_response(client, RequestKey { conn, corr }, api, *response);
                }
            }
            ScheduledEvent::RequestArrives { conn, corr, version, request } => {
                note_if_abandoned(env, &self.brokers, conn);
                let broker = env.broker_of(conn);
                self.brokers[broker].arrive(env, conn, corr, version, request);
            }
            ScheduledEvent::ConnClosed { conn } => {
                self.brokers[env.broker_of(conn)].conn_closed(env, conn);
            }
            ScheduledEvent::Tick { broker, .. } => self.brokers[broker].tick(env),
            ScheduledEvent::FileDone { broker, lane, .. } => {
                self.brokers[broker].file_done(env, lane);
            }
            ScheduledEvent::JobDone { broker, ticket, done, .. } => {
                self.brokers[broker].job_done(env, ticket, *done);
            }
            ScheduledEvent::Recompressed { broker, id, done, .. } => {
                self.brokers[broker].recompressed(env, id, done);
            }
            ScheduledEvent::ResponseRead { broker, charge, .. } => {
                self.brokers[broker].response_read(env, charge);
            }
            ScheduledEvent::Restart { broker, incarnation } => {
                self.brokers[broker].restart(env, incarnation);
            }
            ScheduledEvent::Kill { broker, .. } => self.brokers[broker].crash(env, 50_000),
            ScheduledEvent::ClusterInput { broker, input, .. } => {
                self.brokers[broker].cluster_input(env, *input);
            }
            ScheduledEvent::Confirm { broker, incarnation, id, changes } => {
                let from = BrokerIncarnation { broker, incarnation };
                env.commit(from, id, changes);
            }
            ScheduledEvent::Bucket { broker, incarnation, ticket, op, fate, sent_us } => {
                let arrived = ArrivedBucketOp { ticket, op: *op, fate, sent_us };
                env.apply_bucket_op(BrokerIncarnation { broker, incarnation }, arrived);
            }
            ScheduledEvent::BucketData { broker, request, version, bytes, .. } => {
                self.brokers[broker].bucket_data(env, request, version, bytes);
            }
            ScheduledEvent::BucketTimer { broker, .. } => self.brokers[broker].bucket_timer(env),
            ScheduledEvent::LeaderUpdate { broker } => self.brokers[broker].send_leader_update(env),
            ScheduledEvent::PeerTimeout { conn } => {
                env.break_peer(conn);
            }
            ScheduledEvent::ScriptedFault => env.scripted_faults.time(env.now_us),
        }
    }

    fn apply_due_faults(&mut self) {
        while let Some(fired) = self.env.scripted_faults.next_due() {
            let effect = self.apply_scripted_fault(fired);
            self.env.scripted_faults.set_effect(fired, effect);
        }
    }

    /// Returns whether an event must be dropped because its broker incarnation has stopped.
    fn targets_stopped_broker(&self, event: &ScheduledEvent) -> bool {
        match *event {
            ScheduledEvent::Tick { broker, incarnation }
            | ScheduledEvent::FileDone { broker, incarnation, .. }
            | ScheduledEvent::Recompressed { broker, incarnation, .. }
            | ScheduledEvent::ResponseRead { broker, incarnation, .. }
            | ScheduledEvent::BucketData { broker, incarnation, .. }
            | ScheduledEvent::BucketTimer { broker, incarnation }
            | ScheduledEvent::JobDone { broker, incarnation, .. } => {
                let broker = &self.brokers[broker];
                broker.incarnation != incarnation || broker.node.is_none()
            }
            ScheduledEvent::Kill { broker, incarnation }
            | ScheduledEvent::ClusterInput { broker, incarnation, .. } => {
                self.brokers[broker].incarnation != incarnation
            }
            _ => false,
        }
    }

    /// Delivers a response to a client.
    fn deliver_response(
        &mut self,
        client: ClientId,
        key: RequestKey,
        api: &str,
        response: Response,
    ) {
        let RequestKey { conn, corr } = key;
        let env = &mut self.env;
        env.responder.broker = env.broker_of(conn);
        env.trace.update_timeline(|timeline| timeline.mark_arrived(env.now_us, (conn, corr, true)));
        env.trace.event(env.now_us, TraceEventKind::Net, [client.into(), conn.0, corr.into(), 0]);
        env.trace_line(client, || format!("< {api} {}", code_text(&response)));
        env.trace.update_story(|story| story.response(env.now_us, key, &response));
        let is_stale = env.is_response_stale();
        env.note_if_limited(key);
        env.txn_requests.on_response(
            &mut env.history,
            env.now_us,
            client,
            key,
            &response,
            is_stale,
        );
        env.observations.on_response_received(key, || crate::workloads::code_of(&response));
        self.clients[usize::from(client)].on_response(env, conn, corr, response);
        env.responder.is_stale = false;
    }

    pub(crate) fn has_started_clients(&self) -> bool {
        self.phase > RunPhase::Create
    }

    /// Returns the time until which an event is deferred because its client or broker is paused.
    fn deferred_until(&self, event: &ScheduledEvent) -> Option<u64> {
        let until_us = match event {
            ScheduledEvent::Wake { client }
            | ScheduledEvent::ClientDisconnected { client, .. }
            | ScheduledEvent::ResponseArrives { client, .. } => *self.env.paused.get(client)?,
            ScheduledEvent::RequestArrives { conn, .. } | ScheduledEvent::ConnClosed { conn } => {
                self.brokers[self.env.broker_of(*conn)].paused_until_us()
            }
            ScheduledEvent::Tick { broker, .. }
            | ScheduledEvent::ClusterInput { broker, .. }
            | ScheduledEvent::BucketData { broker, .. }
            | ScheduledEvent::BucketTimer { broker, .. }
            | ScheduledEvent::LeaderUpdate { broker }
            | ScheduledEvent::JobDone { broker, .. }
            | ScheduledEvent::Recompressed { broker, .. }
            | ScheduledEvent::ResponseRead { broker, .. }
            | ScheduledEvent::FileDone { broker, .. } => self.brokers[*broker].paused_until_us(),
            _ => return None,
        };
        (until_us > self.env.now_us).then_some(until_us)
    }
}

/// The checks that a world runs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SteadyStateChecks {
    pub(crate) days: bool,
    pub(crate) leaks: bool,
}

impl SteadyStateChecks {
    pub(crate) const fn of(profile: &FaultProfile) -> Self {
        Self {
            days: profile.rate_of(Fault::DaysPass) > 0,
            leaks: profile.rate_of(Fault::LeakCheck) > 0,
        }
    }
}

/// Asks the broker that has sent a request, if it is running, whether it still waits for the response.
fn note_if_abandoned(env: &mut Env, brokers: &[Broker], conn: ConnId) {
    if let Some(sender) = env.peer(conn).map(|peer| &brokers[peer.from])
        && let Some(node) = &sender.node
    {
        env.note_abandoned(conn, sender.incarnation, node.view());
    }
}
