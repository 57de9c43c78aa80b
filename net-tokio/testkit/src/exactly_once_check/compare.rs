//! Compares the input records of a program with its output records.

use std::collections::BTreeMap;

use super::{ExactlyOnceCheck, Mismatch};
use crate::topics::{GroupOffsets, ScannedRecord, TxnOutcome};

/// The numbers of records with one match key.
#[derive(Clone, Copy, Default)]
struct RecordCounts {
    inputs: usize,
    committed_inputs: usize,
    committed_outputs: usize,
    open_outputs: usize,
}

impl ExactlyOnceCheck {
    /// Returns the mismatches between the input and output among `records`, most severe first.
    pub(crate) fn compare(&self, records: &[ScannedRecord]) -> Vec<Mismatch> {
        self.compare_with(records.iter().filter(|found| found.is_in(&self.from)), records)
    }

    /// Like [`Self::compare`], with the given records as the input.
    pub(crate) fn compare_with<'a>(
        &self,
        inputs: impl Iterator<Item = &'a ScannedRecord>,
        records: &'a [ScannedRecord],
    ) -> Vec<Mismatch> {
        let outputs = records.iter().filter(|found| found.is_in(&self.to));
        let mut counts = BTreeMap::<String, RecordCounts>::new();
        let mut mismatches = Vec::new();
        for (found, is_input) in inputs.map(|it| (it, true)).chain(outputs.map(|it| (it, false))) {
            let Some(name) = self.by.extract(&found.record) else {
                if found.is_committed() {
                    return vec![Mismatch::NoMatchKey {
                        partition: found.partition.clone(),
                        offset: found.offset,
                    }];
                }
                continue;
            };
            let (counts, committed) =
                (counts.entry(name).or_default(), usize::from(found.is_committed()));
            if is_input {
                counts.inputs += 1;
                counts.committed_inputs += committed;
            } else {
                counts.committed_outputs += committed;
                counts.open_outputs += usize::from(found.outcome == TxnOutcome::Open);
            }
        }
        for (name, counts) in counts {
            let (expected, found) = (counts.committed_inputs, counts.committed_outputs);
            mismatches.push(match found {
                _ if found == expected => continue,
                _ if found + counts.open_outputs == expected => Mismatch::OpenTransaction { name },
                _ if found < expected => Mismatch::Missing { name, expected, found },
                _ if counts.inputs == 0 => Mismatch::NoInput { name },
                _ if expected == 0 => Mismatch::AbortedInput { name },
                _ => Mismatch::Duplicate { name, expected, found },
            });
        }
        mismatches.sort();
        mismatches
    }

    /// Returns why a comparison without mismatches proves nothing, if that is so.
    pub(crate) fn reason_for_no_coverage(
        &self,
        topics: &BTreeMap<String, i32>,
        records: &[ScannedRecord],
    ) -> Option<String> {
        let is_empty =
            |topic: &&String| records.iter().all(|it| it.partition.topic.as_str() != *topic);
        let unknown = self.from.iter().chain(&self.to).find(|topic| !topics.contains_key(*topic));
        let reason = match unknown {
            Some(topic) => {
                let existing: Vec<&str> = topics.keys().map(String::as_str).collect();
                format!("topic {topic} does not exist (the broker has: {})", existing.join(", "))
            }
            None => format!("topic {} has no records", self.from.iter().find(is_empty)?),
        };
        Some(format!("nothing to check: {reason}"))
    }

    /// Returns a mismatch for each input record that a group would read again although its output
    /// is committed.
    pub(crate) fn offsets_behind(
        &self,
        records: &[ScannedRecord],
        offsets: &GroupOffsets,
    ) -> Vec<Mismatch> {
        let committed_in =
            |topics| records.iter().filter(move |it| it.is_committed() && it.is_in(topics));
        let processed: std::collections::BTreeSet<String> =
            committed_in(&self.to).filter_map(|it| self.by.extract(&it.record)).collect();
        let mut behind = Vec::new();
        for (group, committed) in offsets {
            let unconsumed = committed_in(&self.from).filter(|input| {
                committed.get(&input.partition).is_none_or(|next| *next <= input.offset)
            });
            let names = unconsumed
                .filter_map(|it| self.by.extract(&it.record))
                .filter(|it| processed.contains(it));
            behind.extend(
                names.map(|name| Mismatch::OffsetNotCommitted { name, group: group.clone() }),
            );
        }
        behind
    }
}

#[cfg(test)]
mod tests {
    use verdict_core::types::TopicPartition;

    use super::*;
    use crate::exactly_once_check::summarize;

    fn check() -> ExactlyOnceCheck {
        ExactlyOnceCheck {
            from: vec!["in".into()],
            to: vec!["out".into()],
            ..ExactlyOnceCheck::default()
        }
    }

    fn records(topic: &str, keys: &[(&'static str, TxnOutcome)]) -> Vec<ScannedRecord> {
        let record = |(offset, &(key, outcome))| ScannedRecord {
            outcome,
            ..ScannedRecord::example(topic, offset, key, "")
        };
        (0..).zip(keys).map(record).collect()
    }

    fn summary(
        inputs: &[(&'static str, TxnOutcome)],
        outputs: &[(&'static str, TxnOutcome)],
    ) -> String {
        summarize(&check().compare(&[records("in", inputs), records("out", outputs)].concat()))
    }

    const A: (&str, TxnOutcome) = ("a", TxnOutcome::Committed);
    const B: (&str, TxnOutcome) = ("b", TxnOutcome::Committed);

    #[test]
    fn each_committed_input_needs_exactly_one_committed_output() {
        let aborted = ("a", TxnOutcome::Aborted);
        assert_eq!(summary(&[A, B], &[A, B, aborted]), "");
        assert_eq!(summary(&[A, B], &[A]), "`b` was never processed");
        assert_eq!(summary(&[A], &[A, B]), "`b` is in the output but not in the input");
        assert_eq!(summary(&[A, B], &[A, B, A]), "`a` was processed twice");
        assert_eq!(
            summary(&[A], &[("a", TxnOutcome::Open)]),
            "`a` was processed in a transaction that is still open"
        );
        assert_eq!(
            summary(&[aborted], &[A]),
            "`a` was processed, but its input record was never committed"
        );
    }

    #[test]
    fn unknown_or_empty_topic_proves_nothing() {
        let topics = BTreeMap::from([("in".to_owned(), 1), ("out".to_owned(), 1)]);
        let reason = |topics, records| check().reason_for_no_coverage(topics, records);
        let input = records("in", &[A]);
        assert_eq!(reason(&topics, &input), None);
        assert_eq!(reason(&topics, &[]).unwrap(), "nothing to check: topic in has no records");
        assert!(reason(&BTreeMap::new(), &[]).unwrap().contains("topic in does not exist"));
    }

    #[test]
    fn committed_offset_lagging_behind_output_is_reported() {
        let (inputs, outputs) = (records("in", &[A, B]), records("out", &[A, B]));
        let both = [&inputs[..], &outputs].concat();
        let offsets = |next| {
            GroupOffsets::from([("g".to_owned(), [(TopicPartition::new("in", 0), next)].into())])
        };
        assert_eq!(check().offsets_behind(&both, &offsets(2)), []);
        let behind = Mismatch::OffsetNotCommitted { name: "b".to_owned(), group: "g".to_owned() };
        assert_eq!(check().offsets_behind(&both, &offsets(1)), [behind]);
        assert_eq!(check().offsets_behind(&inputs, &offsets(0)), [], "there is no output");
    }
}
