//! Shrinking passes on the choices other than faults: they reset choices and lower values.

use verdict_collections::ChunkSet;

use super::Shrinker;
use crate::faults::choices::{Choice, ChoiceStream, DrawPoint, Label};
use crate::scenario::recorded_run::RecordedRun;

/// The labels that determine the number of brokers and partitions, and the broker's timeouts.
const CLUSTER_LABELS: [Label; 2] = [Label::Bucket, Label::Size];

/// The number of non-default choices in a stream above which they are not changed one by one.
const MAX_SINGLE_CHOICES: usize = 32;

impl Shrinker<'_> {
    fn streams(&self, wanted: impl Fn(Label) -> bool) -> Vec<ChoiceStream> {
        let streams = self.best.choices.streams().map(|(stream, _)| stream);
        streams.filter(|stream| wanted(stream.0)).collect()
    }

    pub(super) fn non_default_indexes(&self, stream: ChoiceStream) -> Vec<usize> {
        let choices = self.best.choices.stream(stream).iter().enumerate();
        choices.filter(|(_, choice)| choice.picked > 0).map(|(at, _)| at).collect()
    }

    /// Returns the best run with the choices at `indexes` of a stream set to `picked`.
    fn with_picks(&self, stream: ChoiceStream, indexes: &[usize], picked: u32) -> RecordedRun {
        let mut candidate = self.best.clone();
        let mut choices = candidate.choices.stream(stream).to_vec();
        indexes.iter().for_each(|&at| choices[at].picked = picked);
        candidate.choices.set_stream(stream, choices);
        candidate
    }

    /// Returns the best run with the default for every choice that `is_reset` accepts.
    fn with_defaults(&self, is_reset: impl Fn(Label, &DrawPoint) -> bool) -> RecordedRun {
        let mut candidate = self.best.clone();
        for (stream, choices) in self.best.choices.streams() {
            let drawn = choices.iter().zip(self.points.of(stream));
            let reset = drawn.map(|(&choice, point)| {
                if is_reset(stream.0, point) { Choice { picked: 0, ..choice } } else { choice }
            });
            candidate.choices.set_stream(stream, reset.collect());
        }
        candidate
    }

    /// Tries to leave out the conformance checks and the backups, which make every attempt slower.
    pub(super) fn drop_extra_checks(&mut self) {
        for label in [Label::Exam, Label::Backup] {
            self.attempt_with_retries(self.with_defaults(|other, _| other == label));
        }
    }

    /// Searches for the earliest event after which no fault or delay is needed. The run is
    /// unchanged up to that event, so this succeeds however sensitive the failure is to timing.
    pub(super) fn reset_after_cause(&mut self) {
        let mut low = 0;
        let mut high = self.points.last_event();
        let precision = (high / 64).max(1);
        while high - low > precision {
            let middle = low + (high - low) / 2;
            // Conformance checks run last, and may be what fails.
            let candidate =
                self.with_defaults(|label, point| point.event > middle && label != Label::Exam);
            if candidate == self.best || self.attempt(candidate) {
                high = middle;
            } else {
                low = middle;
            }
        }
    }

    /// Tries to reset latencies, think times and other choices that are drawn during the run: all
    /// at once, then label by label.
    pub(super) fn reset_timing(&mut self) {
        let is_timing = |label: Label| !label.is_trigger() && !label.is_fault_parameter();
        self.attempt_with_retries(
            self.with_defaults(|label, point| is_timing(label) && point.event > 0),
        );
        let labels: ChunkSet<Label> =
            self.streams(is_timing).iter().map(|stream| stream.0).collect();
        for label in labels {
            self.attempt_with_retries(
                self.with_defaults(|other, at| other == label && at.event > 0),
            );
        }
    }

    /// Tries fewer brokers, partitions and groups, and the default timeouts.
    pub(super) fn shrink_cluster(&mut self) {
        for stream in CLUSTER_LABELS.map(|label| (label, 0)) {
            for at in self.non_default_indexes(stream).into_iter().rev() {
                // An accepted candidate may have drawn fewer choices.
                let Some(&Choice { picked, .. }) = self.best.choices.stream(stream).get(at) else {
                    continue;
                };
                if picked > 0
                    && !self.attempt_with_retries(self.with_picks(stream, &[at], 0))
                    && picked == 2
                {
                    self.attempt_with_retries(self.with_picks(stream, &[at], 1));
                }
            }
        }
    }

    /// Tries to reset the remaining choices: a whole stream first, then ranges of it.
    pub(super) fn reset_streams(&mut self) {
        for stream in self.streams(|label| !label.is_trigger()) {
            let count = self.non_default_indexes(stream).len();
            let least = if count > MAX_SINGLE_CHOICES { count / 4 } else { 1 };
            self.remove_ranges(
                least,
                |this| this.non_default_indexes(stream),
                |this, indexes| this.attempt(this.with_picks(stream, indexes, 0)),
            );
        }
    }

    /// Tries to halve durations, such as that of an outage, for as long as the run gets shorter.
    pub(super) fn lower_numbers(&mut self) {
        for stream in self.streams(Label::is_fault_parameter) {
            for at in self.non_default_indexes(stream).into_iter().take(MAX_SINGLE_CHOICES) {
                while let Some(&Choice { picked: picked @ 2.., .. }) =
                    self.best.choices.stream(stream).get(at)
                    && self.attempt(self.with_picks(stream, &[at], picked / 2))
                {}
            }
        }
    }
}
