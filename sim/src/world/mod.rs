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
//! Some worlds then run conformance checks ([`exams`]). Finally the oracles check the history.

mod broker;
mod cluster;
mod cuts;
mod env;
mod exams;
mod named_files;
pub(crate) mod names;
pub mod pins;
mod plan;
mod plan_durability;
mod plan_group;
mod plan_later;
mod plan_two_phase;
mod queue;
mod shadow;
mod size;
mod steps;
mod turns;
mod txn_requests;

pub use self::cuts::Cuts;
pub use self::env::Env;
pub use self::plan::{Brokers, Plan, SWEEP_MS, base_properties, broker_config};
pub use self::size::{Given, Seed, Size};
pub(crate) use self::steps::Death;

use verdict_core::io::ConnId;
use verdict_core::marks::Mark;
use verdict_core::wire::Response;

use self::broker::{Broker, Role};
use self::pins::{Act, Pins};
use self::plan_later::of_every_second_life;
use self::queue::Happening;
use crate::choices::{Profile, Source};
use crate::clients::{Auditor, Client};
use crate::disk::SimDisk;
use crate::history::{ClientId, Event, History};
use crate::marks;
use crate::trace::{Trace, What};

/// The phase of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Create,
    Work,
    WindDown,
    Prove,
    Audit,
    Follow,
    Examine,
    Over,
}

impl Phase {
    /// Returns the heading of this phase in the HTML timeline.
    const fn words(self) -> &'static str {
        match self {
            Self::Create => "The topic is created",
            Self::Work => "The clients run while faults are injected",
            Self::WindDown => "Faults stop and work in progress completes",
            Self::Prove => "Each producer must make progress again",
            Self::Audit => "The auditor reads every partition from start to end",
            Self::Follow => "Consumers with fetch sessions catch up",
            Self::Examine => "Conformance checks run without faults",
            Self::Over => "End of the run",
        }
    }
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The events that clients observed.
    pub history: History,
    /// The trace, with its hash.
    pub trace: Trace,
    /// The source of choices, which contains the choice log if recording was enabled.
    pub choices: Source,
    /// The number of inputs that nodes handled.
    pub inputs: u64,
    /// The number of requests that clients sent.
    pub operations: u64,
    /// The duration of the run in simulated microseconds.
    pub simulated_us: u64,
    /// The number of node starts, summed over all brokers.
    pub lives: u64,
    /// Descriptions of the scripted faults that never fired.
    pub unused_pins: Vec<String>,
}

/// The brokers, clients, network, disks and clocks of one run.
#[derive(Clone, Debug)]
pub struct World {
    env: Env,
    brokers: Vec<Broker>,
    /// Client 0 is the auditor.
    clients: Vec<Client>,
    phase: Phase,
    phase_began_us: u64,
    happenings: u64,
    /// The channels that the exhaustive search is delaying.
    late: Vec<steps::Channel>,
    proving: usize,
    work_us: u64,
    intensity: u32,
    timeout_ms: i32,
    /// Whether the run was ended because it made no progress.
    is_stuck: bool,
}

/// The time allowed for each phase after the work phase, in addition to the transaction timeout.
const SLACK_US: u64 = 60_000_000;

/// The maximum number of events in a run. Exceeding it indicates a livelock.
const MOST_HAPPENINGS: u64 = 3_000_000;

impl World {
    /// Creates a world from a plan.
    ///
    /// # Errors
    ///
    /// Returns an error if the core rejects one of the plan's properties.
    pub fn new(plan: Plan, choices: Source, trace: Trace, pins: Pins) -> Result<Self, String> {
        let config = broker_config(&plan.properties)?;
        let forgets_ids = config.transactional_id_expiration_ms < 60_000;
        let auditor = Auditor::new(0, plan.parts, plan.groups)
            .with_pipeline(plan.pipeline)
            .with_late_groups(plan.late_groups);
        let (count, later) = (plan.brokers.count.max(1), plan.later_group_size);
        let properties = of_every_second_life(&plan.properties);
        broker_config(&properties)?;
        let role = match (plan.brokers.bucket, count) {
            (true, _) => Role::InBucket,
            (false, 1) => Role::Sole,
            (false, _) => Role::Member,
        };
        let mut brokers: Vec<Broker> = (0..count)
            .map(|at| Broker::new(at, config.clone(), role).with_later_group_size(later))
            .map(|broker| broker.with_later(properties.clone()))
            .collect();
        let cluster = plan.cluster(&config);
        let mut clients = vec![Client::Auditor(auditor)];
        clients.extend(plan.clients);
        if plan.has_bystander {
            brokers.iter_mut().for_each(|broker| broker.disk = SimDisk::with_bystander());
        }
        if plan.lying_disk {
            brokers[0].disk.lie();
        }
        let guest = clients.iter().position(|client| matches!(client, Client::Guest(_)));
        let mut env = Env::new(choices, plan.profile, trace, pins)
            .with_forgetting(plan.forgets_producers)
            .with_forgotten_ids(forgets_ids)
            .with_groups_to_find(plan.late_groups)
            .with_ids(clients.iter().filter_map(Client::transactional_id))
            .with_old_epochs(plan.ages_epochs)
            .with_rot_beside_holes(plan.holes_rot)
            .with_parts(plan.parts)
            .with_power_losses(plan.loses_power)
            .with_leisure(plan.leisure)
            .with_cluster(cluster)
            .with_guest(guest.map(|at| at as ClientId));
        env.note_level(config.transaction_version);
        if matches!(role, Role::Member | Role::InBucket) {
            env.history.push(0, 0, Event::Members);
        }
        if let Some(tombstones_expire) = plan.compacts {
            env.history.push(0, 0, Event::Compacts { tombstones_expire });
        }
        Ok(Self {
            env,
            brokers,
            clients,
            phase: Phase::Create,
            phase_began_us: 0,
            happenings: 0,
            late: Vec::new(),
            proving: 0,
            work_us: plan.work_us,
            intensity: plan.intensity,
            timeout_ms: plan.timeout_ms,
            is_stuck: false,
        })
    }

    /// Runs the world to completion.
    pub fn run(&mut self) {
        self.start();
        while self.step() {}
        self.examine();
        self.look_at_bystanders();
        self.brokers[0].look_at_bucket(&self.env);
    }

    fn start(&mut self) {
        marks::install();
        self.env
            .trace
            .tell(|teller| teller.begin(&self.clients, self.brokers.len(), self.env.parts));
        for broker in &mut self.brokers {
            broker.start(&mut self.env);
        }
        for (at_us, act) in self.env.pins.times().collect::<Vec<_>>() {
            self.env.queue.push(at_us, Happening::Pinned { act });
        }
        self.clients[0].start(&mut self.env);
    }

    /// Processes the next event. Returns `false` when the run is over.
    fn step(&mut self) -> bool {
        if self.phase == Phase::Over {
            return false;
        }
        let Some((at_us, happening)) = self.env.queue.pop() else {
            self.stuck("the event queue is empty before the end of the run");
            return false;
        };
        self.happenings += 1;
        if self.happenings > MOST_HAPPENINGS {
            self.stuck("event limit exceeded (probable livelock)");
            return false;
        }
        self.env.now_us = self.env.now_us.max(at_us);
        self.happen(happening);
        self.spread_power_loss();
        self.advance();
        true
    }

    /// Checks at the end of the run that no broker modified the unknown directory on its disk.
    fn look_at_bystanders(&mut self) {
        for broker in &self.brokers {
            if let Some(harm) = broker.disk.harm_to_bystander() {
                let what = format!("b{}: {harm}", broker.index);
                self.env.note(0, Event::Trespassed { what });
            }
        }
    }

    /// Returns the result of the run, which either completed or ended in a panic.
    #[must_use]
    pub fn outcome(self) -> Outcome {
        Outcome {
            inputs: self.brokers.iter().map(|broker| broker.inputs).sum(),
            lives: self.brokers.iter().map(|broker| u64::from(broker.life)).sum(),
            operations: self.env.operations(),
            simulated_us: self.env.now_us,
            unused_pins: self.env.pins.unused().map(|at| format!("{at:?}")).collect(),
            history: self.env.history,
            trace: self.env.trace,
            choices: self.env.choices,
        }
    }

    /// Crashes the clients too if a node has lost power.
    fn spread_power_loss(&mut self) {
        if core::mem::take(&mut self.env.power_lost) {
            // Only the auditor starts before the topic exists.
            let began = if self.phase == Phase::Create { 1 } else { self.clients.len() };
            for client in &mut self.clients[..began] {
                client.lose_power(&mut self.env);
            }
            // The history is rolled back up to this instant, so later client events need a later
            // time.
            self.env.now_us += 1;
        }
    }

    fn happen(&mut self, happening: Happening) {
        if let Some(until_us) = self.held_until(&happening) {
            return self.env.queue.push(until_us, happening);
        }
        let env = &mut self.env;
        match happening {
            Happening::Wake { client } => self.clients[usize::from(client)].wake(env),
            Happening::Cut { conn, .. } if env.was_asking(conn) => {}
            Happening::Cut { client, conn } => self.clients[usize::from(client)].cut(env, conn),
            Happening::Answer { conn, corr, .. } if env.is_dead(conn) => {
                env.trace.tell(|teller| teller.loses((conn, corr, true)));
            }
            Happening::Answer { client, conn, corr, api, of_old, response } => {
                if !env.was_told_who_leads(conn, &response) {
                    env.answered_by_old = of_old;
                    self.answered(client, (conn, corr), api, *response);
                }
            }
            Happening::Arrive { conn, corr, version, request } => {
                let broker = env.broker_of(conn);
                self.brokers[broker].arrive(env, conn, corr, version, request);
            }
            Happening::ConnClosed { conn } => {
                self.brokers[env.broker_of(conn)].conn_closed(env, conn);
            }
            Happening::Tick { broker, life } => {
                let broker = &mut self.brokers[broker];
                if broker.life == life && broker.node.is_some() {
                    broker.tick(env);
                }
            }
            Happening::FileDone { broker, life, lane } => {
                let broker = &mut self.brokers[broker];
                if broker.life == life && broker.node.is_some() {
                    broker.file_done(env, lane);
                }
            }
            Happening::JobDone { broker, life, ticket, done } => {
                let broker = &mut self.brokers[broker];
                if broker.life == life && broker.node.is_some() {
                    broker.job_done(env, ticket, *done);
                }
            }
            Happening::Restart { broker, life } => self.brokers[broker].restart(env, life),
            Happening::Kill { broker, life } => {
                let broker = &mut self.brokers[broker];
                if broker.life == life {
                    broker.crash(env, 50_000);
                }
            }
            Happening::News { broker, life, input } => {
                let broker = &mut self.brokers[broker];
                if broker.life == life {
                    broker.news(env, *input);
                }
            }
            Happening::Confirm { broker, life, id, changes } => {
                env.commit((broker, life), id, changes);
            }
            Happening::Bucket { broker, life, ticket, op, fate } => {
                env.reach_bucket((broker, life), ticket, (*op, fate));
            }
            Happening::Tell { broker } => self.brokers[broker].tell(env),
            Happening::PeerTimeout { conn } => {
                env.break_peer(conn);
            }
            Happening::Pinned { act } => self.act(act),
        }
    }

    /// Delivers a response to a client.
    fn answered(
        &mut self,
        client: ClientId,
        (conn, corr): (ConnId, u32),
        api: &str,
        response: Response,
    ) {
        let env = &mut self.env;
        env.answering = env.broker_of(conn);
        env.trace.tell(|teller| teller.arrives(env.now_us, (conn, corr, true)));
        env.trace.event(env.now_us, What::Net, [client.into(), conn.0, corr.into(), 0]);
        env.say(client, || format!("< {api} code {}", crate::clients::code_of(&response)));
        env.note_answer(client, conn, corr, &response);
        self.clients[usize::from(client)].answer(env, conn, corr, response);
        env.answered_by_old = false;
    }

    fn act(&mut self, act: Act) {
        let env = &mut self.env;
        env.pins.time(env.now_us);
        match act {
            Act::Crash(back_us) => self.brokers[0].crash(env, back_us),
            Act::PauseClient(client, us) => env.pause(client, env.now_us + us),
            Act::ClockJump(by_ms) => self.brokers[0].jump(env, by_ms),
            Act::Move(topic, partition, to, late_us) => {
                env.move_named(topic.name(), partition, to, late_us);
            }
            Act::Harm(harm) => self.brokers[0].harms.push(harm),
            Act::Tear(..)
            | Act::Drop
            | Act::Delay(_)
            | Act::DiskIo
            | Act::DiskNoSpace
            | Act::Unheard(_)
            | Act::Repeated
            | Act::Conflict
            | Act::Cut(_) => {}
        }
    }

    /// Returns the time until which an event is deferred because its client or broker is paused.
    fn held_until(&self, happening: &Happening) -> Option<u64> {
        let until_us = match happening {
            Happening::Wake { client }
            | Happening::Cut { client, .. }
            | Happening::Answer { client, .. } => *self.env.paused.get(client)?,
            Happening::Arrive { conn, .. } | Happening::ConnClosed { conn } => {
                self.brokers[self.env.broker_of(*conn)].paused_until_us()
            }
            Happening::Tick { broker, .. }
            | Happening::News { broker, .. }
            | Happening::Tell { broker }
            | Happening::JobDone { broker, .. }
            | Happening::FileDone { broker, .. } => self.brokers[*broker].paused_until_us(),
            _ => return None,
        };
        (until_us > self.env.now_us).then_some(until_us)
    }

    /// Enters the next phase if the current one is complete.
    fn advance(&mut self) {
        let now_us = self.env.now_us;
        match self.phase {
            Phase::Create if self.env.topic_is_there => {
                self.enter(Phase::Work);
                self.env.profile.intensify(self.intensity);
                if self.env.loses_power {
                    // The clients rely on the topic, so make it durable before they start.
                    self.brokers[0].write_back();
                }
                for client in &mut self.clients[1..] {
                    client.start(&mut self.env);
                }
            }
            Phase::Create if now_us > self.work_us + SLACK_US => {
                let why = self.clients[0].waits_for();
                self.stuck(&format!("failed to create the topic: {why}"));
            }
            // Every crash adds to what the next start must read from the bucket, so brokers might
            // never become ready. Stop injecting faults.
            Phase::Create if self.env.has_bucket() && now_us > self.work_us + SLACK_US / 2 => {
                self.env.profile = Profile::dull();
            }
            Phase::Work if now_us > self.work_us || self.producers_done() => self.wind_down(),
            Phase::WindDown if self.producers_done() => {
                self.enter(Phase::Prove);
                self.proving = 0;
                self.prove_next();
            }
            Phase::Prove if self.clients[self.proving].is_done() => self.prove_next(),
            Phase::Audit if self.clients[0].is_done() => self.follow(),
            Phase::Follow if self.clients.iter().all(Client::is_done) => self.enter(Phase::Over),
            Phase::WindDown | Phase::Prove | Phase::Audit | Phase::Follow => {
                let timeout_us = u64::try_from(self.timeout_ms).unwrap_or(0) * 1_000;
                if now_us > self.phase_began_us + timeout_us + SWEEP_MS * 1_000 + SLACK_US {
                    let why = self.why_stuck();
                    self.stuck(&why);
                }
            }
            Phase::Create | Phase::Work | Phase::Examine | Phase::Over => {}
        }
    }

    fn enter(&mut self, phase: Phase) {
        if phase == Phase::Over && marks::count(Mark::OwnRecordsTooLarge) > 0 {
            self.env.history.push(self.env.now_us, 0, Event::Overlarge);
        }
        self.phase = phase;
        self.phase_began_us = self.env.now_us;
        let now_us = self.env.now_us;
        self.env.trace.event(now_us, What::Phase, [phase as u64, 0, 0, 0]);
        if self.env.trace.wants_lines() {
            self.env.trace.heading(now_us, "world", &format!("{phase:?}"));
        }
        self.env.trace.tell(|teller| teller.part(now_us, phase.words()));
    }

    fn producers_done(&self) -> bool {
        let healed = self.phase > Phase::Work;
        let produces = |client: &Client| match client {
            Client::Producer(_) | Client::TwoPhase(_) => true,
            Client::Admin(admin) => healed && admin.moves_levels(),
            _ => false,
        };
        self.clients.iter().all(|client| !produces(client) || client.is_done())
    }

    fn wind_down(&mut self) {
        self.enter(Phase::WindDown);
        // Pauses are not cut short: a client or broker that resumed early would receive the
        // deferred events out of order.
        self.env.profile = Profile::dull();
        self.env.heal_cluster();
        self.env.history.push(self.env.now_us, 0, Event::Healed);
        for broker in &mut self.brokers {
            broker.heal(&mut self.env);
        }
        self.spread_power_loss();
        for client in &mut self.clients {
            client.heal(&mut self.env);
        }
    }

    fn prove_next(&mut self) {
        self.phase_began_us = self.env.now_us;
        while self.proving + 1 < self.clients.len() {
            self.proving += 1;
            match &mut self.clients[self.proving] {
                Client::Producer(producer) => return producer.prove_now(&mut self.env),
                Client::TwoPhase(client) => return client.prove_now(&mut self.env),
                Client::Member(member) if member.survives() => {
                    return member.prove_now(&mut self.env);
                }
                _ => {}
            }
        }
        self.enter(Phase::Audit);
        for client in &mut self.clients {
            if let Client::Follower(follower) = client {
                follower.hold();
            }
        }
        if let Client::Auditor(auditor) = &mut self.clients[0] {
            auditor.audit(&mut self.env);
        }
    }

    /// Starts the follow phase. Writes have stopped, so consumers with a fetch session must reach
    /// the end offsets.
    fn follow(&mut self) {
        self.enter(Phase::Follow);
        let Client::Auditor(auditor) = &self.clients[0] else { return };
        let ends = auditor.ends().to_vec();
        for client in &mut self.clients {
            if let Client::Follower(follower) = client {
                follower.catch_up(&mut self.env, &ends);
            }
        }
    }

    fn why_stuck(&self) -> String {
        let node = self.brokers.iter().map(|broker| {
            let state = match (&broker.node, &broker.faulted, broker.ready) {
                (None, ..) => "down".to_owned(),
                (_, Some(reason), _) => format!("in a fatal error state ({reason})"),
                (_, None, false) => "not ready".to_owned(),
                (_, None, true) => "ready".to_owned(),
            };
            format!("b{} is {state}", broker.index)
        });
        let waiting =
            self.clients.iter().enumerate().filter(|(at, client)| {
                !client.is_done() && (*at == 0) == (self.phase == Phase::Audit)
            });
        let waiting = waiting.map(|(at, client)| format!("c{at}: {}", client.waits_for()));
        let all: Vec<String> = node.chain(waiting).collect();
        format!("phase {:?} did not complete after faults stopped; {}", self.phase, all.join("; "))
    }

    fn stuck(&mut self, reason: &str) {
        let client: ClientId = 0;
        self.is_stuck = true;
        self.env.note(client, Event::Stuck { reason: reason.to_owned() });
        self.enter(Phase::Over);
    }
}
