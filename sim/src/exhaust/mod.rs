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

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

pub use self::schedule::Schedule;
use self::schedule::{Turn, What};
use crate::choices::{Fault, Profile, Source};
use crate::clients::{Client, Op, Producer, ProducerKind};
use crate::explore::{Failure, Run, drive_world, words};
use crate::oracles::judge;
use crate::trace::Trace;
use crate::world::pins::Pins;
use crate::world::{Death, Plan, World, base_properties};

/// An upper bound on the number of outputs per input after which the broker can crash.
const MOST_OUTPUTS: u32 = 8;
/// The transaction timeout in milliseconds, longer than any schedule.
const TIMEOUT_MS: i32 = 10_000;

/// Whether the two producers share a transactional ID.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Ids {
    /// Each producer has its own transactional ID.
    #[default]
    Own,
    /// Both use the same transactional ID, so the second fences the first.
    Same,
}

/// The parameters of a search.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bound {
    /// The producers' transactional IDs.
    pub ids: Ids,
    /// The maximum number of delayed events in a schedule.
    pub late: u32,
    /// Whether the disk acknowledges syncs without performing them, which the search must detect.
    pub lying_disk: bool,
}

/// The result of a search.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Covered {
    /// The number of distinct states.
    pub states: u64,
    /// The number of runs that were completed and checked.
    pub runs: u64,
    /// Whether all schedules within the bound were tried.
    pub is_done: bool,
    /// Whether the bound excluded no schedule, so that the search was complete.
    pub is_all: bool,
    /// The first failure and the schedule that leads to it.
    pub found: Option<(Schedule, Failure)>,
}

/// A state that has yet to be expanded.
struct Place {
    world: World,
    step: u32,
    late_left: u32,
    can_die: bool,
    way: Schedule,
}

/// Builds the small world, in which each of two producers writes one transaction to both
/// partitions.
fn world(ids: Ids, lying_disk: bool, trace: Trace) -> Result<World, String> {
    let client = |at: u16| {
        let send = |part| Op::Send { part, count: 1 };
        let ops = vec![Op::Begin, send(0), send(1), Op::Commit];
        let id = if ids == Ids::Same { 1 } else { at };
        let id = Some((format!("t{id}"), u32::from(id)));
        let producer = Producer::new(at, ProducerKind::V2, id, TIMEOUT_MS, ops);
        Client::Producer(Box::new(producer))
    };
    let mut profile = Profile::dull();
    // Enable crashes. With default choices they happen only where the schedule requests one.
    profile.set(Fault::Crash, 1);
    let plan = Plan {
        properties: base_properties(),
        parts: 2,
        clients: vec![client(1), client(2)],
        profile,
        work_us: 60_000_000,
        timeout_ms: TIMEOUT_MS,
        lying_disk,
        ..Plan::dull()
    };
    World::new(plan, Source::dull(), trace, Pins::default())
}

/// Tries every schedule within a bound, until the callback returns `false`.
///
/// # Errors
///
/// Fails if the world cannot be built.
pub fn exhaust(bound: Bound, mut goes_on: impl FnMut() -> bool) -> Result<Covered, String> {
    let mut first = world(bound.ids, bound.lying_disk, Trace::quiet())?;
    first.begin();
    let mut search = Search { seen: BTreeMap::new(), covered: Covered::default() };
    search.covered.is_all = true;
    let way = Schedule::default();
    let mut places =
        vec![Place { world: first, step: 0, late_left: bound.late, can_die: true, way }];
    while let Some(place) = places.pop() {
        if !goes_on() {
            return Ok(Covered { is_all: false, ..search.covered });
        }
        let way = place.way.clone();
        let gone = catch_unwind(AssertUnwindSafe(|| search.go_on(place, &mut places)));
        let failure = match gone {
            Ok(failure) => failure,
            Err(panic) => Some((way, Failure::Panic(words(panic.as_ref())))),
        };
        if failure.is_some() {
            return Ok(Covered { found: failure, is_all: false, ..search.covered });
        }
    }
    search.covered.is_done = true;
    Ok(search.covered)
}

struct Search {
    /// For each visited state, the largest number of remaining delays with which it was expanded.
    seen: BTreeMap<u64, u32>,
    covered: Covered,
}

impl Search {
    /// Returns whether a state is new, or has more delays remaining than on earlier visits.
    fn is_new(&mut self, place: &Place) -> bool {
        let state = place.world.state();
        let before = self.seen.get(&state).copied();
        self.covered.states += u64::from(before.is_none());
        let is_new = before.is_none_or(|turns| turns < place.late_left);
        if is_new {
            self.seen.insert(state, place.late_left);
        }
        is_new
    }

    /// Pushes all successors of a state, or finishes and checks the run if no branching remains.
    fn go_on(&mut self, mut place: Place, places: &mut Vec<Place>) -> Option<(Schedule, Failure)> {
        if !place.world.is_working() || (place.late_left == 0 && !place.can_die) {
            self.covered.runs += 1;
            place.world.finish();
            let found = judge(&place.world.outcome().history);
            return (!found.is_empty()).then_some((place.way, Failure::Violations(found)));
        }
        let nexts = place.world.nexts();
        // Branch on delaying each enabled event. Nothing else changes.
        if nexts.len() > 1 && place.late_left == 0 {
            self.covered.is_all = false;
        } else if nexts.len() > 1 {
            for (nth, &next) in (0..).zip(&nexts) {
                let mut after = place.after(Some(What::Late(nth)));
                after.late_left -= 1;
                if after.world.hold_up(next) && self.is_new(&after) {
                    places.push(after);
                }
            }
        }
        let next = *nexts.first()?;
        let deaths = all_deaths().filter(|_| place.can_die && next.is_brokers);
        for death in core::iter::once(None).chain(deaths.map(Some)) {
            let mut after = place.after(death.map(What::Death));
            after.step += 1;
            after.can_die &= death.is_none();
            after.world.take(next, death);
            if self.is_new(&after) {
                places.push(after);
            }
        }
        None
    }
}

impl Place {
    /// Clones the state and appends a deviation, if any, to its schedule.
    fn after(&self, what: Option<What>) -> Self {
        let mut way = self.way.clone();
        way.0.extend(what.map(|what| Turn { step: self.step, what }));
        Self { world: self.world.clone(), way, ..*self }
    }
}

/// Returns all crash points for one input.
fn all_deaths() -> impl Iterator<Item = Death> {
    let all = |is_power| (0..MOST_OUTPUTS).map(move |outputs| Death { outputs, is_power });
    all(true).chain(all(false))
}

/// Runs one schedule and checks it.
#[must_use]
pub fn run_schedule(ids: Ids, schedule: &Schedule, lying_disk: bool, trace: Trace) -> Run {
    drive_world(
        || world(ids, lying_disk, trace),
        |world| {
            world.begin();
            let mut step = 0;
            for turn in &schedule.0 {
                while step < turn.step && go_on(world, None) {
                    step += 1;
                }
                match turn.what {
                    What::Late(nth) => {
                        if let Some(&next) = world.nexts().get(nth as usize) {
                            world.hold_up(next);
                        }
                    }
                    What::Death(death) => {
                        go_on(world, Some(death));
                        step += 1;
                    }
                }
            }
            world.finish();
        },
    )
}

/// Delivers the next event in the default order, and returns whether there was one.
fn go_on(world: &mut World, death: Option<Death>) -> bool {
    let next = world.nexts().first().copied().filter(|_| world.is_working());
    next.inspect(|&next| world.take(next, death)).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_crash_point_causes_a_violation() {
        for ids in [Ids::Own, Ids::Same] {
            let bound = Bound { ids, ..Bound::default() };
            let covered = exhaust(bound, || true).expect("the world should build");
            assert_eq!(covered.found, None);
            assert!(covered.is_done && !covered.is_all, "{covered:?}");
            assert!(covered.runs > 50, "{covered:?}");
        }
    }

    #[test]
    fn lying_disk_is_detected_and_its_schedule_reproduces_it() {
        let bound = Bound { lying_disk: true, ..Bound::default() };
        let covered = exhaust(bound, || true).expect("the world should build");
        let (schedule, failure) =
            covered.found.expect("a crash should lose an acknowledged record");
        let again = schedule.to_string().parse().expect("a printed schedule should parse");
        assert_eq!(run_schedule(Ids::Own, &again, true, Trace::quiet()).failure, Some(failure));
        assert_eq!(run_schedule(Ids::Own, &again, false, Trace::quiet()).failure, None);
    }
}
