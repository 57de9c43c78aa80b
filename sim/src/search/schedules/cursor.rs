//! A world that has stopped before the event in which the last fault of its schedule fires.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::candidates::{Candidate, Choice, Position};
use super::remarks::{RemarkKind, RemarkedRun, is_behaviour_of_kafka};
use super::{Coverage, Halt, Search, candidates};
use crate::faults::Fault;
use crate::faults::scripted::{FaultTrigger, ScriptedFault};
use crate::history::{BatchKind, Event, History, OpOutcome};
use crate::marks::SavedCounts;
use crate::oracles::assess_history;
use crate::trace::{Trace, mix};
use crate::world::World;

/// A world, and the faults that the search has added to it.
#[derive(Clone)]
pub(super) struct Cursor {
    world: World,
    /// Marks are counted for each thread, but scripted faults need those of their own world.
    marks: SavedCounts,
    seed: Option<u64>,
    schedule: Vec<Candidate>,
}

impl Cursor {
    /// Returns a world whose brokers have not handled a client's request yet.
    pub(super) fn start(search: &Search, seed: Option<u64>) -> Result<Self, Halt> {
        let world = search.scenario.world_with_seed(seed, Trace::quiet());
        let world = world.map_err(|_| Halt::Failed { seed, schedule: Vec::new() })?;
        let mut cursor = Self { world, marks: SavedCounts::default(), seed, schedule: Vec::new() };
        cursor.run(World::start)?;
        Ok(cursor)
    }

    fn failed(&self) -> Halt {
        Halt::Failed { seed: self.seed, schedule: self.schedule.clone() }
    }

    fn run<T>(&mut self, work: impl FnOnce(&mut World) -> T) -> Result<T, Halt> {
        self.marks.restore();
        let result = catch_unwind(AssertUnwindSafe(|| work(&mut self.world)));
        self.marks.save();
        result.map_err(|_| self.failed())
    }

    /// Returns whether [`Self::branch`] can no longer reach a candidate.
    pub(super) const fn has_passed(&self, candidate: &Candidate) -> bool {
        self.world.events_processed() >= candidate.position.event
    }

    /// Advances to a candidate from [`Self::look_ahead`], and returns a copy that has its fault.
    pub(super) fn branch(&mut self, candidate: &Candidate) -> Self {
        let event = candidate.position.event;
        let advanced =
            self.run(|world| while world.events_processed() + 1 < event && world.step() {});
        assert!(advanced.is_ok(), "a copy of this world has processed the same events");
        let mut copy = self.clone();
        let fault = ScriptedFault::new(candidate.trigger.clone(), candidate.nth, candidate.action);
        copy.world.scripted_faults().add(fault);
        copy.schedule.push(candidate.clone());
        copy
    }

    /// Returns the group of the instance at whose message the last fault fires.
    pub(super) fn last_group(&self) -> Option<u16> {
        self.schedule.last()?.group()
    }

    /// Returns whether a request may be released, a client resumed or an assignment shifted, which costs
    /// no fault.
    pub(super) fn may_have_free_choices(&self) -> bool {
        let mut open = 0;
        let mut shifts = 0;
        for fault in &self.schedule {
            open += i32::from(fault.has_endings);
            open -= i32::from(fault.kind.is_none() && !fault.is_shift());
            shifts += usize::from(fault.is_shift());
        }
        open > 0
            || (shifts < candidates::SHIFTS_MAX && !self.world.application().instances.is_empty())
    }

    /// Processes the event of the last fault, and returns whether all added faults had an effect.
    pub(super) fn fires(&mut self) -> Result<bool, Halt> {
        let event = self.schedule.last().map_or(0, |last| last.position.event);
        let count = self.schedule.len();
        self.run(|world| {
            while world.events_processed() < event && world.step() {}
            world.scripted_faults().last_have_fired(count)
        })
    }

    /// Runs a copy to the end of the scenario. Returns the ways to extend the schedule, in the order
    /// of their points, and that copy.
    pub(super) fn look_ahead(
        &self,
        search: &Search,
        adds_faults: bool,
    ) -> Result<(Vec<Candidate>, Self), Halt> {
        let last = self.schedule.last().map(|last| last.position);
        let mut ahead = self.clone();
        let mut found = Vec::new();
        ahead.run(|world| {
            world.scripted_faults().log_events();
            let mut expiries = candidates::expiry_count();
            while world.accepts_faults() && world.step() {
                if !world.scripted_faults().last_have_fired(self.schedule.len()) {
                    break;
                }
                let triggers = world.scripted_faults().take_events();
                for (index, trigger) in triggers.iter().enumerate() {
                    let position = Position { event: world.events_processed(), index, option: 0 };
                    let nth = occurrences(trigger, &triggers[..=index]);
                    let mut options = candidates::free_choices_at(
                        search,
                        world,
                        &self.schedule,
                        trigger,
                        &mut expiries,
                    );
                    if adds_faults {
                        options.extend(candidates::faults_at(search, world, trigger));
                    }
                    for Choice { option, kind, action } in options {
                        let position = Position { option, ..position };
                        if Some(position) > last {
                            let trigger = trigger.clone();
                            // The endings of the longest pause include those of the shorter ones.
                            let is_longest =
                                search.scenario.durations_us().last() == Some(&action.us);
                            let has_endings = action.fault == Fault::HoldRequest
                                || (matches!(action.fault, Fault::PauseClient | Fault::Zombie)
                                    && is_longest);
                            found.push(Candidate {
                                activity: candidates::activity_at(world, &trigger),
                                position,
                                trigger,
                                nth,
                                kind,
                                action,
                                has_endings,
                            });
                        }
                    }
                }
            }
            world.scripted_faults().stop_logging();
        })?;
        Ok((found, ahead))
    }

    /// Runs to the end, and applies the oracles and the invariants.
    pub(super) fn check(mut self, search: &Search, coverage: &mut Coverage) -> Result<(), Halt> {
        if !self.fires()? {
            return Ok(());
        }
        let (assessment, evaluation) = self.run(|world| {
            world.run_to_end();
            coverage.scope.add_run(world);
            let evaluation = search.scenario.evaluate(world);
            (assess_history(world.observed_history()), evaluation)
        })?;
        coverage.scope.compared.extend(evaluation.compared);
        let shared = self.schedule.last().map_or(0, |last| last.position.event);
        coverage.events += self.world.events_processed() - shared;
        coverage.account.add(&assessment.account);
        coverage.unfinished += u64::from(self.world.observations().is_cut_short);
        coverage.with_records += u64::from(has_records(self.world.observed_history()));
        coverage.kinds.extend(self.schedule.iter().filter_map(|fault| fault.kind));
        let workload = self
            .world
            .observed_history()
            .entries
            .iter()
            .take_while(|entry| entry.event != Event::Healed);
        coverage.written.extend(workload.filter_map(|entry| match entry.event {
            Event::Sent { part, .. } => Some(part),
            _ => None,
        }));
        coverage.outcomes.insert(outcome_hash(self.world.observed_history()));
        if !evaluation.failed.is_empty() {
            return Err(self.failed());
        }
        let mut remark = |kind, text: &str| {
            let text = self.world.observations().names.apply(text);
            coverage
                .remarks
                .add(kind, RemarkedRun { seed: self.seed, schedule: self.schedule.clone(), text });
        };
        if let Some(violation) = assessment.violations.first() {
            if !is_behaviour_of_kafka(search, self.seed, &self.schedule) {
                return Err(self.failed());
            }
            remark(
                RemarkKind::BehaviourOfKafka,
                &format!("[{}] {}", violation.oracle_name(), violation.summary()),
            );
        }
        if let Some(text) = &evaluation.late_output {
            remark(RemarkKind::LateOutput, text);
        }
        if self.world.observations().is_cut_short {
            remark(RemarkKind::Unfinished, &self.world.application().story(None, &|_| false));
        }
        Ok(())
    }

    /// Returns a schedule's faults, with their occurrences counted from the start of the run.
    pub(super) fn script(
        search: &Search,
        seed: Option<u64>,
        schedule: &[Candidate],
    ) -> Vec<Candidate> {
        let Ok(mut world) = search.scenario.world_with_seed(seed, Trace::quiet()) else {
            return Vec::new();
        };
        world.scripted_faults().log_events();
        let mut cursor = Self { world, marks: SavedCounts::default(), seed, schedule: Vec::new() };
        // If this fails, the schedule is empty.
        let _ = cursor.run(World::start);
        let mut triggers = Vec::new();
        let mut script = Vec::new();
        for fault in schedule {
            cursor = cursor.branch(fault);
            triggers.extend(cursor.world.scripted_faults().take_events());
            let nth = occurrences(&fault.trigger, &triggers) + fault.nth;
            script.push(Candidate { nth, ..fault.clone() });
        }
        script
    }

    #[cfg(test)]
    pub(super) fn final_hash(mut self) -> u64 {
        assert!(self.run(World::run_to_end).is_ok());
        self.world.outcome().trace.hash()
    }
}

/// Returns how often a fault with this trigger counts an occurrence among `events`.
fn occurrences(trigger: &FaultTrigger, events: &[FaultTrigger]) -> u64 {
    events.iter().filter(|event| trigger.matches(event)).count() as u64
}

/// Returns whether a record was acknowledged before the simulator's own final writes.
fn has_records(history: &History) -> bool {
    let mut workload = history.entries.iter().take_while(|entry| entry.event != Event::Healed);
    workload.any(|entry| matches!(entry.event, Event::SendEnded { outcome: OpOutcome::Ok, .. }))
}

/// Hashes the records and markers of the final logs, up to the simulator's own final writes.
fn outcome_hash(history: &History) -> u64 {
    let final_writes: BTreeSet<u64> = history
        .entries
        .iter()
        .skip_while(|entry| entry.event != Event::Healed)
        .filter_map(|entry| match entry.event {
            Event::Sent { app, .. } => Some(app),
            _ => None,
        })
        .collect();
    let mut hash = 0;
    for entry in &history.entries {
        if let Event::Fetched(fetch) = &entry.event
            && fetch.is_final
            && !fetch.committed
        {
            let batches = fetch.batches.iter();
            for batch in
                batches.take_while(|it| !it.apps.iter().any(|app| final_writes.contains(app)))
            {
                let is_commit = batch.kind == BatchKind::CommitMarker;
                hash = mix(mix(hash, fetch.part.into()), is_commit.into());
                hash = batch.apps.iter().fold(hash, |hash, app| mix(hash, *app));
            }
        }
    }
    hash
}
