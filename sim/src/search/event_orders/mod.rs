//! Exhaustive search over the schedules of a small world: two producers, two partitions, one crash.
//!
//! The world is cloned at every step, and states that were already visited are skipped. The broker
//! may crash after any output, with or without power loss, and any in-flight event may be delayed.
//! A full search would not finish, so the number of delayed events is bounded, as CHESS bounds
//! preemptions. The search restarts for each higher bound, so its coverage is well defined when the
//! time limit is reached.
//!
//! A delayed event is held until nothing else is in flight. Time also advances only then.

mod schedule;

use std::panic::{AssertUnwindSafe, catch_unwind};

use verdict_collections::ChunkMap;

pub use self::schedule::Schedule;
use self::schedule::{DeviationKind, ScheduleDeviation};
use crate::faults::choices::ChoiceSource;
use crate::faults::scripted::ScriptedFaults;
use crate::faults::{Fault, FaultProfile};
use crate::oracles::assess_history;
use crate::trace::Trace;
use crate::workloads::{Client, ClientOp, Producer, ProducerKind};
use crate::world::run::{RunFailure, RunResult, drive_world, panic_message};
use crate::world::{CrashPoint, World, WorldPlan, base_properties};

/// An upper bound on the number of outputs per input after which the broker can crash.
const MAX_OUTPUTS: u32 = 8;
/// The transaction timeout in milliseconds, longer than any schedule.
const TIMEOUT_MS: i32 = 10_000;

/// Whether the two producers share a transactional ID.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TxnIdSharing {
    /// Each producer has its own transactional ID.
    #[default]
    Own,
    /// Both use the same transactional ID, so the second fences the first.
    Same,
}

/// The parameters of a search.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SearchBound {
    /// The producers' transactional IDs.
    pub ids: TxnIdSharing,
    /// The maximum number of delayed events in a schedule.
    pub late: u32,
    /// Whether the disk acknowledges syncs without performing them, which the search must detect.
    pub lying_disk: bool,
}

/// The result of a search.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SearchResult {
    /// The number of distinct states.
    pub states: u64,
    /// The number of runs that were completed and checked.
    pub runs: u64,
    /// Whether all schedules within the bound were tried.
    pub is_done: bool,
    /// Whether the bound excluded no schedule, so that the search was complete.
    pub is_all: bool,
    /// The first failure and the schedule that leads to it.
    pub found: Option<(Schedule, RunFailure)>,
}

/// A state that has yet to be expanded.
struct SearchState {
    world: World,
    step: u32,
    late_left: u32,
    can_crash: bool,
    schedule: Schedule,
}

/// Builds the small world, in which each of two producers writes one transaction to both
/// partitions.
fn world(ids: TxnIdSharing, lying_disk: bool, trace: Trace) -> Result<World, String> {
    let client = |at: u16| {
        let send = |part| ClientOp::Send { part, count: 1 };
        let ops = vec![ClientOp::Begin, send(0), send(1), ClientOp::Commit];
        let id = if ids == TxnIdSharing::Same { 1 } else { at };
        let id = Some((format!("t{id}"), u32::from(id)));
        let producer = Producer::new(at, ProducerKind::V2, id, TIMEOUT_MS, ops);
        Client::new(producer)
    };
    let mut profile = FaultProfile::no_faults();
    // Enable crashes. With default choices they happen only where the schedule requests one.
    profile.set_rate(Fault::CrashBroker, 1);
    let plan = WorldPlan {
        properties: base_properties(),
        parts: 2,
        clients: vec![client(1), client(2)],
        profile,
        work_us: 60_000_000,
        timeout_ms: TIMEOUT_MS,
        lying_disk,
        ..WorldPlan::empty()
    };
    World::new(plan, ChoiceSource::all_default(), trace, ScriptedFaults::default())
}

/// Tries every schedule within a bound, until the callback returns `false`.
///
/// # Errors
///
/// Fails if the world cannot be built.
pub fn exhaust(
    bound: SearchBound,
    mut should_continue: impl FnMut() -> bool,
) -> Result<SearchResult, String> {
    let mut first = world(bound.ids, bound.lying_disk, Trace::quiet())?;
    first.begin();
    let mut search = ExhaustiveSearch { seen: ChunkMap::new(), covered: SearchResult::default() };
    search.covered.is_all = true;
    let path = Schedule::default();
    let mut stack = vec![SearchState {
        world: first,
        step: 0,
        late_left: bound.late,
        can_crash: true,
        schedule: path,
    }];
    while let Some(search_state) = stack.pop() {
        if !should_continue() {
            return Ok(SearchResult { is_all: false, ..search.covered });
        }
        let path = search_state.schedule.clone();
        let result = catch_unwind(AssertUnwindSafe(|| search.expand(search_state, &mut stack)));
        let failure = match result {
            Ok(failure) => failure,
            Err(panic) => Some((path, RunFailure::Panic(panic_message(panic.as_ref())))),
        };
        if failure.is_some() {
            return Ok(SearchResult { found: failure, is_all: false, ..search.covered });
        }
    }
    search.covered.is_done = true;
    Ok(search.covered)
}

struct ExhaustiveSearch {
    /// For each visited state, the largest number of remaining delays with which it was expanded.
    seen: ChunkMap<u64, u32>,
    covered: SearchResult,
}

impl ExhaustiveSearch {
    /// Returns whether a state is new, or has more delays remaining than on earlier visits.
    fn is_new(&mut self, search_state: &SearchState) -> bool {
        let state = search_state.world.state_hash();
        let before = self.seen.get(&state).copied();
        self.covered.states += u64::from(before.is_none());
        let is_new = before.is_none_or(|delays| delays < search_state.late_left);
        if is_new {
            self.seen.insert(state, search_state.late_left);
        }
        is_new
    }

    /// Pushes all successors of a state, or finishes and checks the run if no branching remains.
    fn expand(
        &mut self,
        mut search_state: SearchState,
        stack: &mut Vec<SearchState>,
    ) -> Option<(Schedule, RunFailure)> {
        if !search_state.world.is_working()
            || (search_state.late_left == 0 && !search_state.can_crash)
        {
            self.covered.runs += 1;
            search_state.world.finish();
            let found = assess_history(&search_state.world.outcome().history).violations;
            return (!found.is_empty())
                .then_some((search_state.schedule, RunFailure::Violations(found)));
        }
        let enabled = search_state.world.enabled_events();
        // Branch on delaying each enabled event. Nothing else changes.
        if enabled.len() > 1 && search_state.late_left == 0 {
            self.covered.is_all = false;
        } else if enabled.len() > 1 {
            for (nth, &next) in (0..).zip(&enabled) {
                let mut after = search_state.after(Some(DeviationKind::Delay(nth)));
                after.late_left -= 1;
                if after.world.delay_channel(next) && self.is_new(&after) {
                    stack.push(after);
                }
            }
        }
        let next = *enabled.first()?;
        let crashes = all_crash_points().filter(|_| search_state.can_crash && next.is_broker_input);
        for crash in core::iter::once(None).chain(crashes.map(Some)) {
            let mut after = search_state.after(crash.map(DeviationKind::Crash));
            after.step += 1;
            after.can_crash &= crash.is_none();
            after.world.deliver(next, crash);
            if self.is_new(&after) {
                stack.push(after);
            }
        }
        None
    }
}

impl SearchState {
    /// Clones the state and appends a deviation, if any, to its schedule.
    fn after(&self, what: Option<DeviationKind>) -> Self {
        let mut path = self.schedule.clone();
        path.0.extend(what.map(|what| ScheduleDeviation { step: self.step, what }));
        Self { world: self.world.clone(), schedule: path, ..*self }
    }
}

/// Returns all crash points for one input.
fn all_crash_points() -> impl Iterator<Item = CrashPoint> {
    let all = |is_power| {
        (0..MAX_OUTPUTS).map(move |outputs| CrashPoint { outputs, is_power_loss: is_power })
    };
    all(true).chain(all(false))
}

/// Runs one schedule and checks it.
#[must_use]
pub fn run_schedule(
    ids: TxnIdSharing,
    schedule: &Schedule,
    lying_disk: bool,
    trace: Trace,
) -> RunResult {
    let mut unused = Vec::new();
    let mut run = drive_world(
        || world(ids, lying_disk, trace),
        |world| {
            world.begin();
            let mut step = 0;
            for deviation in &schedule.0 {
                while step < deviation.step && go_on(world, None) {
                    step += 1;
                }
                let enabled = world.enabled_events();
                let applies = world.is_working()
                    && step == deviation.step
                    && match deviation.what {
                        DeviationKind::Delay(nth) => {
                            enabled.get(nth as usize).is_some_and(|&next| world.delay_channel(next))
                        }
                        DeviationKind::Crash(crash) => {
                            step += 1;
                            go_on(world, Some(crash)) && enabled[0].is_broker_input
                        }
                    };
                if !applies {
                    unused.push(format!("the entry {} has no effect", Schedule(vec![*deviation])));
                }
            }
            world.finish();
        },
    );
    run.unused_pins.extend(unused);
    run
}

/// Delivers the next event in the default order, and returns whether there was one.
fn go_on(world: &mut World, crash: Option<CrashPoint>) -> bool {
    let next = world.enabled_events().first().copied().filter(|_| world.is_working());
    next.inspect(|&next| world.deliver(next, crash)).is_some()
}
