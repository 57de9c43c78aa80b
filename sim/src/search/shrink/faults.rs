//! Shrinking passes that remove faults and move them to an earlier time.

use rand::RngExt;
use verdict_collections::{ChunkSet, IndirectSort};

use super::Shrinker;
use crate::faults::choices::{ChoiceLog, ChoiceStream, DrawPoint, Label, TimedFault};
use crate::scenario::recorded_run::RecordedRun;

/// A fault that fired in the best run.
#[derive(Clone, Copy)]
struct FiredFault {
    stream: ChoiceStream,
    index: usize,
    point: DrawPoint,
}

impl Shrinker<'_> {
    /// Returns the faults of the best run that `choices` still has, in the order of their events.
    fn faults_in(&self, choices: &ChoiceLog) -> Vec<FiredFault> {
        let mut faults = Vec::new();
        for (stream, choices) in choices.streams().filter(|(stream, _)| stream.0.is_trigger()) {
            let drawn = choices.iter().zip(self.points.of(stream)).enumerate();
            let fired = drawn.filter(|(_, (choice, _))| choice.picked > 0);
            faults.extend(fired.map(|(index, (_, &point))| FiredFault { stream, index, point }));
        }
        faults.order_by_key(|fault| fault.point.event);
        faults
    }

    /// Tries to remove all faults of each kind.
    pub(super) fn drop_fault_kinds(&mut self) {
        let faults = self.faults_in(&self.best.choices);
        let labels: ChunkSet<Label> = faults.iter().map(|fault| fault.stream.0).collect();
        for label in labels {
            let mut faults = self.faults_in(&self.best.choices);
            faults.retain(|fault| fault.stream.0 == label);
            self.attempt_with_retries(self.without_faults(&faults));
        }
    }

    /// Tries to remove ranges of faults, down to single faults.
    pub(super) fn drop_faults(&mut self) {
        self.remove_ranges(
            1,
            |this| this.faults_in(&this.best.choices),
            |this, faults| this.attempt_with_retries(this.without_faults(faults)),
        );
    }

    /// Returns the best run without these faults. Their parameters are deleted too, because each
    /// later fault would otherwise get the duration and the outcome of its predecessor.
    fn without_faults(&self, faults: &[FiredFault]) -> RecordedRun {
        let events: ChunkSet<u64> = faults.iter().map(|fault| fault.point.event).collect();
        let mut candidate = self.best.clone();
        for (stream, choices) in self.best.choices.streams() {
            let mut choices = choices.clone();
            for fault in faults.iter().filter(|fault| fault.stream == stream) {
                choices[fault.index].picked = 0;
            }
            if stream.0.is_fault_parameter() {
                let mut points = self.points.of(stream).iter();
                choices.retain(|_| points.next().is_none_or(|at| !events.contains(&at.event)));
            }
            candidate.choices.set_stream(stream, choices);
        }
        candidate
    }

    /// Tries to fire the faults earlier, which shortens the run and lets later passes remove the
    /// operations that only filled the time.
    pub(super) fn fire_earlier(&mut self) {
        for _ in 0..2 * self.retries {
            let faults = self.timed_faults(&self.best, true);
            if !faults.is_empty() {
                self.attempt_timed(self.best.clone(), Some(faults));
            }
        }
    }

    /// Returns the candidate's faults with the times that they have in the best run. If `earlier`
    /// is set, the interval before a random fault is shortened by a random amount.
    pub(super) fn timed_faults(&self, candidate: &RecordedRun, earlier: bool) -> Vec<TimedFault> {
        let timed = |FiredFault { stream, point, .. }| TimedFault {
            stream,
            at_us: point.at_us,
            situation: Some(point.situation),
        };
        let mut faults: Vec<_> =
            self.faults_in(&candidate.choices).into_iter().map(timed).collect();
        if earlier && !faults.is_empty() {
            let mut random = self.random();
            // A removal usually moves everything after it, so prefer the first fault.
            let from = if random.random() { 0 } else { random.random_range(0..faults.len()) };
            let previous_us = from.checked_sub(1).map_or(0, |at| faults[at].at_us);
            let interval_us = faults[from].at_us - previous_us;
            // Most removals save little time, so small shifts are as likely as large ones.
            let max_us = interval_us >> (2 * random.random_range(0..3_u32));
            let shift_us = random.random_range(0..=max_us);
            faults[from..].iter_mut().for_each(|fault| fault.at_us -= shift_us);
            // The situation may not recur at all, for example without the producer that caused it.
            if random.random_ratio(1, 3) {
                faults.iter_mut().for_each(|fault| fault.situation = None);
            }
        }
        faults
    }
}
