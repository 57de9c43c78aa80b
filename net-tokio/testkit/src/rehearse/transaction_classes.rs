//! Classifies the transactions of a run, so that sampling does not leave out one that differs from the others.

use std::collections::{BTreeMap, BTreeSet};

use verdict_core::batch::Record;
use verdict_core::types::{Offset, TopicPartition};

use super::traffic::{SentBatch, Traffic, Write, WriteContents};
use crate::topics::ScannedRecord;

/// The properties that equivalent transactions share. They have few values, so a longer input adds no classes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TransactionClass {
    is_aborted: bool,
    offsets: OffsetProgress,
}

/// How far a transaction's offsets advance, compared with its output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum OffsetProgress {
    Absent,
    /// They pass no record, or stop before the input of one of the output records.
    Behind,
    /// They pass fewer records than the transaction writes.
    BelowOutput,
    CoversOutput,
}

type Offsets = BTreeMap<TopicPartition, Offset>;

/// Follows the committed offsets through the transactions of a run.
struct Classifier<F> {
    /// Returns the name that an output record shares with its input.
    name_of: F,
    /// The positions of the input records by name.
    inputs: BTreeMap<String, BTreeMap<TopicPartition, BTreeSet<Offset>>>,
    committed: Offsets,
}

/// Returns the class of each write's transaction, or `None` for a write outside a finished transaction.
pub(super) fn classify(
    traffic: &Traffic,
    records: &[ScannedRecord],
    name_of: impl Fn(&Record) -> Option<String>,
) -> Vec<Option<TransactionClass>> {
    let consumed = traffic.consumed_topics();
    let mut classifier = Classifier { name_of, inputs: BTreeMap::new(), committed: Offsets::new() };
    for found in records {
        if found.is_committed()
            && consumed.contains(found.partition.topic.as_str())
            && let Some(name) = (classifier.name_of)(&found.record)
        {
            let positions = classifier.inputs.entry(name).or_default();
            positions.entry(found.partition.clone()).or_default().insert(found.offset);
        }
    }
    let mut classes = vec![None; traffic.writes.len()];
    let mut open = BTreeMap::<&str, Vec<usize>>::new();
    for (index, write) in traffic.writes.iter().enumerate() {
        let Some(id) = write.request.id.as_deref() else { continue };
        let is_aborted = match write.contents {
            // A new producer aborts the transaction of its predecessor.
            WriteContents::Init { .. } => true,
            WriteContents::EndTxn { is_commit } if write.has_succeeded() => {
                open.entry(id).or_default().push(index);
                !is_commit
            }
            _ => {
                open.entry(id).or_default().push(index);
                continue;
            }
        };
        let members = open.remove(id).unwrap_or_default();
        let writes: Vec<&Write> = members.iter().map(|member| &traffic.writes[*member]).collect();
        let class = classifier.end_transaction(&writes, is_aborted);
        for member in members {
            classes[member] = Some(class);
        }
    }
    classes
}

impl<F: Fn(&Record) -> Option<String>> Classifier<F> {
    fn end_transaction(&mut self, writes: &[&Write], is_aborted: bool) -> TransactionClass {
        let sent: Offsets = writes
            .iter()
            .filter_map(|write| write.offsets())
            .flatten()
            .map(|(partition, offset)| (partition.clone(), *offset))
            .collect();
        let batches = writes.iter().flat_map(|write| write.batches());
        let output: Vec<Record> = batches.flat_map(SentBatch::records).collect();
        let offsets = self.progress(&sent, &output);
        if !is_aborted {
            self.committed.extend(sent);
        }
        TransactionClass { is_aborted, offsets }
    }

    fn progress(&self, sent: &Offsets, output: &[Record]) -> OffsetProgress {
        let passed = sent
            .iter()
            .map(|(partition, offset)| offset.saturating_sub(self.committed_offset(partition)))
            .fold(0, Offset::saturating_add);
        if sent.is_empty() {
            OffsetProgress::Absent
        } else if passed <= 0 || output.iter().any(|record| self.stops_before(sent, record)) {
            OffsetProgress::Behind
        } else if passed.unsigned_abs() < output.len() as u64 {
            OffsetProgress::BelowOutput
        } else {
            OffsetProgress::CoversOutput
        }
    }

    fn committed_offset(&self, partition: &TopicPartition) -> Offset {
        self.committed.get(partition).copied().unwrap_or(0)
    }

    /// Returns whether an output record has unconsumed input, and the offsets pass none of that.
    fn stops_before(&self, sent: &Offsets, output: &Record) -> bool {
        let positions = (self.name_of)(output).and_then(|name| self.inputs.get(&name));
        let mut has_input = false;
        for (partition, offsets) in positions.into_iter().flatten() {
            let Some(next) = offsets.range(self.committed_offset(partition)..).next() else {
                continue;
            };
            if sent.get(partition).is_some_and(|offset| offset > next) {
                return false;
            }
            has_input = true;
        }
        has_input
    }
}

#[cfg(test)]
mod tests {
    use verdict_core::batch::BatchBuilder;

    use super::OffsetProgress::{Absent, Behind, BelowOutput, CoversOutput};
    use super::*;

    /// A transaction's output keys, one for each letter, its offset, and whether it commits.
    type Transaction = (&'static str, Option<Offset>, bool);

    /// Returns the class of each transaction, for an input with one key for each letter.
    fn classes(input: &'static str, transactions: &[Transaction]) -> Vec<(bool, OffsetProgress)> {
        let mut traffic = Traffic::default();
        for &(keys, offset, is_commit) in transactions {
            let mut builder = BatchBuilder::new(0);
            for key in keys.as_bytes().chunks(1) {
                builder.push(Some(key), None, &[]);
            }
            let partition = TopicPartition::new("out", 0);
            let batch = SentBatch { partition, batch: builder.build(), base_offset: None };
            let offsets = offset.map(|offset| (TopicPartition::new("in", 0), offset));
            traffic.writes.extend([
                Write::example("Produce", WriteContents::Produce(vec![batch])),
                Write::example(
                    "TxnOffsetCommit",
                    WriteContents::Offsets(Offsets::from_iter(offsets)),
                ),
                Write::example("EndTxn", WriteContents::EndTxn { is_commit }),
            ]);
        }
        let records: Vec<ScannedRecord> = (0..input.len())
            .zip(0..)
            .map(|(at, offset)| ScannedRecord::example("in", offset, &input[at..=at], ""))
            .collect();
        let key = |record: &Record| record.key.as_ref().map(|key| format!("{key:?}"));
        let classes = classify(&traffic, &records, key);
        assert!(classes.chunks(3).all(|writes| writes.iter().all(|class| *class == writes[0])));
        classes.into_iter().step_by(3).flatten().map(|it| (it.is_aborted, it.offsets)).collect()
    }

    #[test]
    fn transactions_of_different_sizes_are_equivalent() {
        let found =
            classes("abcde", &[("a", Some(1), true), ("bc", Some(3), true), ("e", Some(5), true)]);
        assert_eq!(found, [(false, CoversOutput); 3]);
    }

    #[test]
    fn aborted_transaction_commits_no_offsets() {
        let found = classes("a", &[("a", Some(1), false), ("a", Some(1), true)]);
        assert_eq!(found, [(true, CoversOutput), (false, CoversOutput)]);
    }

    #[test]
    fn offsets_that_stop_before_a_processed_record_are_behind() {
        let found = classes("abcd", &[("aabb", Some(2), true), ("ccdd", Some(3), true)]);
        assert_eq!(found, [(false, BelowOutput), (false, Behind)]);
    }

    #[test]
    fn records_are_counted_if_their_names_do_not_identify_the_input() {
        let transactions =
            [("x", Some(1), true), ("x", Some(1), true), ("xx", Some(2), true), ("x", None, true)];
        let found: Vec<_> = classes("abcde", &transactions).into_iter().map(|it| it.1).collect();
        assert_eq!(found, [CoversOutput, Behind, BelowOutput, Absent]);
    }
}
