//! Shrinking passes on the choice log: they reset choices, move faults earlier and lower values.

use super::Shrinker;
use crate::choices::{Choice, ChoiceStream, Label};
use crate::scenario::recorded_run::RecordedRun;

impl Shrinker<'_> {
    fn streams(&self, wanted: impl Fn(Label) -> bool) -> Vec<ChoiceStream> {
        self.best
            .choices
            .lanes()
            .map(|(stream, _)| stream)
            .filter(|stream| wanted(stream.0))
            .collect()
    }

    fn non_default_indexes(&self, stream: ChoiceStream) -> Vec<usize> {
        let choices = self.best.choices.lane(stream).iter().enumerate();
        choices.filter(|(_, choice)| choice.picked > 0).map(|(at, _)| at).collect()
    }

    fn with_stream(
        &self,
        stream: ChoiceStream,
        change: impl FnOnce(&mut Vec<Choice>),
    ) -> RecordedRun {
        let mut candidate = self.best.clone();
        let mut choices = candidate.choices.lane(stream).to_vec();
        change(&mut choices);
        candidate.choices.set_lane(stream, choices);
        candidate
    }

    /// Tries to disable each kind of fault.
    pub(super) fn drop_fault_kinds(&mut self) {
        let stream = (Label::FaultOn, 0);
        for at in self.non_default_indexes(stream) {
            let candidate = self.with_stream(stream, |choices| {
                if let Some(choice) = choices.get_mut(at) {
                    choice.picked = 0;
                }
            });
            self.attempt(candidate);
        }
    }

    /// Tries to remove ranges of faults, down to single faults.
    pub(super) fn reset_faults(&mut self) {
        for stream in self.streams(Label::is_fault) {
            self.reset_stream(stream, 1);
        }
    }

    /// Tries to reset all other choices to their default: a whole stream first, then ranges, down
    /// to single choices if the stream has few.
    pub(super) fn reset_streams(&mut self) {
        for stream in self.streams(|label| !label.is_fault()) {
            let least = if self.non_default_indexes(stream).len() > 64 { 16 } else { 1 };
            self.reset_stream(stream, least);
        }
    }

    fn reset_stream(&mut self, stream: ChoiceStream, least: usize) {
        let non_default = self.non_default_indexes(stream);
        self.spans(non_default.len(), |this, from, to| {
            if to - from < least {
                return;
            }
            let candidate = this.with_stream(stream, |choices| {
                for &at in &non_default[from..to] {
                    if let Some(choice) = choices.get_mut(at) {
                        choice.picked = 0;
                    }
                }
            });
            this.attempt(candidate);
        });
    }

    /// Deletes default choices that precede a fault, so that it fires earlier in the run.
    pub(super) fn fire_earlier(&mut self) {
        for stream in self.streams(Label::is_fault) {
            let mut size = self.best.choices.lane(stream).len();
            while size > 0 && !(self.time_is_up)() {
                let mut from = 0;
                while from < self.best.choices.lane(stream).len() {
                    let span = self.best.choices.lane(stream).iter().skip(from).take(size);
                    let defaults = span.take_while(|choice| choice.picked == 0).count();
                    if defaults == size {
                        let candidate = self.with_stream(stream, |choices| {
                            choices.drain(from..from + size);
                        });
                        if self.attempt(candidate) {
                            continue;
                        }
                    }
                    from += size.max(1);
                }
                size /= 2;
            }
        }
    }

    /// Lowers the values of choices by binary search.
    pub(super) fn lower_numbers(&mut self) {
        for stream in self.streams(|label| !label.is_fault()) {
            let non_default = self.non_default_indexes(stream);
            if non_default.len() > 48 {
                continue;
            }
            for at in non_default {
                let mut low = 0;
                while !(self.time_is_up)() {
                    let Some(&choice) = self.best.choices.lane(stream).get(at) else { break };
                    let middle = low + choice.picked.saturating_sub(low) / 2;
                    if choice.picked <= low + 1 || middle == choice.picked {
                        break;
                    }
                    let lower = self.with_stream(stream, |choices| choices[at].picked = middle);
                    if !self.attempt_lower(lower) {
                        low = middle;
                    }
                }
            }
        }
    }

    /// Tries a candidate with a lower value. The cost ignores values, so an equal cost is accepted.
    fn attempt_lower(&mut self, candidate: RecordedRun) -> bool {
        let cost = self.cost;
        self.cost.2 += 1;
        let taken = self.attempt(candidate);
        if !taken {
            self.cost = cost;
        }
        taken
    }

    /// Returns the candidate with each fault moved to a random position. Earlier positions are more
    /// likely, because a smaller run has fewer of them.
    pub(super) fn with_faults_moved(&mut self, candidate: &RecordedRun) -> RecordedRun {
        let mut moved = candidate.clone();
        let streams: Vec<(ChoiceStream, Vec<Choice>)> = candidate
            .choices
            .lanes()
            .filter(|((label, _), choices)| {
                label.is_fault() && choices.iter().any(|choice| choice.picked > 0)
            })
            .map(|(stream, choices)| (stream, choices.clone()))
            .collect();
        for (stream, choices) in streams {
            let fired = choices.iter().filter(|choice| choice.picked > 0).count();
            let most = 1 + self.below(choices.len());
            let mut at_new = vec![Choice { n: 2, picked: 0 }; most.max(fired)];
            for _ in 0..fired {
                let at = self.below(most);
                at_new[at].picked = 1;
            }
            moved.choices.set_lane(stream, at_new);
        }
        moved
    }
}
