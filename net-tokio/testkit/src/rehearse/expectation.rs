//! Compares the output of a run with the expectation.

use verdict_core::batch::Record;

use super::outcome::BrokerSnapshot;
use super::plan::{Expectation, RehearsalPlan};
use crate::exactly_once_check::Mismatch;
use crate::exactly_once_check::content::{RecordContent, compare_all, compare_last, contents};

impl RehearsalPlan {
    /// Returns the mismatches of a run, most severe first. `baseline` is `None` for the first run.
    pub(super) fn mismatches(
        &self,
        run: &BrokerSnapshot,
        baseline: Option<&BrokerSnapshot>,
    ) -> Vec<Mismatch> {
        let check = &self.check;
        let reference = baseline.unwrap_or(run);
        let output = |of: &BrokerSnapshot| contents(&of.records, &check.to, &self.ignored);
        let mut mismatches = match self.expectation {
            _ if check.to.is_empty() => Vec::new(),
            Expectation::SameAsBaseline => compare_all(&output(reference), &output(run)),
            Expectation::LastPerKey => compare_last(&output(reference), &output(run)),
            // A program without an input topic must write the keys of the run without faults.
            _ if check.from.is_empty() => {
                let expected =
                    reference.records.iter().filter(|it| it.is_committed() && it.is_in(&check.to));
                check.compare_with(expected, &run.records)
            }
            _ => check.compare(&run.records),
        };
        if self.expectation == Expectation::AtLeastOnce {
            mismatches.retain(|it| it.is_incomplete() || matches!(it, Mismatch::NoMatchKey { .. }));
        }
        mismatches
    }

    /// Returns the name under which a mismatch reports an output record.
    pub(super) fn name_of(&self, topic: &str, record: &Record) -> Option<String> {
        if self.expectation.compares_contents() {
            Some(RecordContent::of(topic, record, &self.ignored).name())
        } else {
            self.check.by.extract(record)
        }
    }
}
