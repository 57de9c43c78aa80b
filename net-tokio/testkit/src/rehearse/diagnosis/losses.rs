//! Explains why a record is missing from the output.

use std::collections::{BTreeMap, BTreeSet};

use verdict_core::batch::Record;

use verdict_core::error::ErrorCode;

use super::{Cause, Examination, describe, label};
use crate::exactly_once_check::{MatchKey, abbreviate};
use crate::rehearse::traffic::{SentBatch, Write, WriteContents};
use crate::topics::ScannedRecord;

/// Describes a record by its key.
fn name(record: &Record) -> String {
    MatchKey::Key
        .extract(record)
        .map_or("a record".to_owned(), |key| format!("`{}`", abbreviate(&key)))
}

impl<'a> Examination<'a> {
    /// Looks for a batch that the broker acknowledged as a retry of a different batch.
    pub(super) fn explain_reused_sequence(&mut self) -> Option<Cause> {
        let log: BTreeMap<_, _> = self
            .result
            .snapshot
            .records
            .iter()
            .map(|it| ((&it.partition, it.offset), &it.record))
            .collect();
        let fact = self.writes().iter().find_map(|write| {
            write.batches().iter().find_map(|sent| {
                let (offset, record) = (sent.base_offset?, sent.records().next()?);
                let stored = log.get(&(&sent.partition, offset))?;
                ((&stored.key, &stored.value) != (&record.key, &record.value)).then(|| {
                    format!(
                        "{} sent {} with sequence {}, which the producer had used for {}, so the broker acknowledged it as a retry without writing it",
                        label(write),
                        name(&record),
                        sent.batch.header().base_sequence,
                        name(stored)
                    )
                })
            })
        })?;
        self.evidence.push(fact);
        Some(Cause::SequenceReused)
    }

    /// Looks for a record that was sent and never committed, if the check command failed.
    pub(super) fn explain_abandoned_send(&mut self) -> Option<Cause> {
        // Only the key is compared, because a second attempt may have another value.
        let committed = self.result.snapshot.records.iter().filter(|it| it.is_committed());
        let written: BTreeSet<_> =
            committed.map(|it| (it.partition.topic.as_str(), it.record.key.clone())).collect();
        let is_abandoned = |sent: &SentBatch, record: &Record| {
            !written.contains(&(sent.partition.topic.as_str(), record.key.clone()))
        };
        let (index, record) =
            self.writes().iter().enumerate().rev().find_map(|(index, write)| {
                Some((
                    index,
                    write
                        .batches()
                        .iter()
                        .find_map(|sent| sent.records().find(|it| is_abandoned(sent, it)))?,
                ))
            })?;
        let attempt = &self.writes()[index];
        self.evidence.push(format!(
            "{} is in no topic; its last attempt was this: {}",
            name(&record),
            describe(attempt)
        ));
        let has_continued = self.writes()[index + 1..]
            .iter()
            .any(|it| it.process == attempt.process && it.has_succeeded());
        Some(match attempt.response {
            Some((_, 0)) => Cause::SkippedAfterAbort,
            None if !has_continued && self.was_replaced(attempt.process) => {
                Cause::CommitBeforeSideEffect
            }
            _ => Cause::IgnoredSendError,
        })
    }

    /// Returns the position among the writes of the first successful commit that passes an input record.
    fn commit_past(&self, input: &ScannedRecord) -> Option<usize> {
        let passes = |write: &Write| {
            write
                .offsets()
                .and_then(|it| it.get(&input.partition))
                .is_some_and(|next| *next > input.offset)
        };
        let has_committed = |index: usize| {
            let is_commit = |it: &&Write| {
                matches!(it.contents, WriteContents::EndTxn { is_commit: true })
                    && it.has_succeeded()
            };
            self.writes()[index].request.id.is_none()
                || self.transaction_of(index).iter().any(is_commit)
        };
        let mut writes = self.writes().iter().enumerate();
        writes
            .find(|(index, write)| passes(write) && write.has_succeeded() && has_committed(*index))
            .map(|(index, _)| index)
    }

    pub(super) fn explain_loss(&mut self, name: &str) -> Option<Cause> {
        let (plan, writes) = (self.plan, self.writes());
        let has_record = |sent: &SentBatch| {
            let topic = sent.partition.topic.as_str();
            plan.check.to.iter().any(|to| to == topic)
                && sent.records().any(|it| plan.name_of(topic, &it).as_deref() == Some(name))
        };
        let records = &self.result.snapshot.records;
        // If other records have the same name, only an attempt that was not committed concerns this one.
        let is_committed = |index: usize| {
            records.iter().any(|it| {
                it.is_committed()
                    && plan.name_of(it.partition.topic.as_str(), &it.record).as_deref()
                        == Some(name)
                    && it.is_in(&plan.check.to)
                    && self.writer_of(it) == Some(index)
            })
        };
        let attempt = (0..writes.len()).rfind(|index| {
            writes[*index].batches().iter().any(has_record) && !is_committed(*index)
        });
        let mut inputs = records.iter().filter(|it| {
            it.is_committed()
                && it.is_in(&plan.check.from)
                && plan.check.by.extract(&it.record).as_deref() == Some(name)
        });
        let input = inputs
            .next()
            .filter(|_| inputs.next().is_none() && !plan.expectation.compares_contents());
        let commit = input.and_then(|input| self.commit_past(input));
        self.evidence.push(match attempt {
            Some(index) => {
                format!("the last attempt to write it was this: {}", describe(&writes[index]))
            }
            None => "no Produce request had it".to_owned(),
        });
        if let Some((input, commit)) = input.zip(commit) {
            self.evidence.push(format!(
                "{} committed past its input, offset {} of {}",
                label(&writes[commit]),
                input.offset,
                input.partition
            ));
        }
        let elsewhere = records.iter().find(|it| {
            it.is_committed()
                && !it.is_in(&plan.check.from)
                && !it.is_in(&plan.check.to)
                && plan.check.by.extract(&it.record).as_deref() == Some(name)
                && self.writer_of(it).zip(attempt).is_some_and(|(writer, attempt)| {
                    writer > attempt && !writes[attempt].has_succeeded()
                })
        });
        if let Some(record) = elsewhere {
            self.evidence.push(format!(
                "it was then written to offset {} of {}",
                record.offset, record.partition
            ));
            return Some(Cause::WrittenElsewhere);
        }
        match attempt {
            Some(index) => self.explain_failed_attempt(index, commit),
            None => self.explain_unsent(commit),
        }
    }

    /// Explains a record that was last sent in the write `index`. `commit` is the write that passed
    /// its input, if known.
    fn explain_failed_attempt(&mut self, index: usize, commit: Option<usize>) -> Option<Cause> {
        let (plan, writes) = (self.plan, self.writes());
        let attempt = &writes[index];
        if attempt.request.id.is_some() {
            let end = self.transaction_of(index).last().copied();
            let is_committed = end.is_some_and(|it| {
                matches!(it.contents, WriteContents::EndTxn { is_commit: true })
                    && it.has_succeeded()
            });
            if is_committed {
                self.evidence.extend(
                    end.map(|end| format!("{} committed its transaction without it", label(end))),
                );
                // aiokafka reports no software name, so only its default client id identifies it.
                let is_aiokafka = attempt.request.client.starts_with("aiokafka");
                return Some(if is_aiokafka {
                    Cause::CommitAfterFailedSend
                } else {
                    Cause::IgnoredSendError
                });
            }
            self.evidence.push("that transaction was not committed".to_owned());
            let has_outside_commit = writes.iter().any(Write::is_plain_commit);
            return Some(if has_outside_commit && commit.is_none_or(|commit| commit < index) {
                Cause::CommitBeforeOutput
            } else {
                Cause::SkippedAfterAbort
            });
        }
        let is_retriable =
            attempt.response.is_some_and(|(_, code)| code == ErrorCode::NotEnoughReplicas.code())
                && !plan.check.from.is_empty();
        let failed_us = attempt.response.map(|(at_us, _)| at_us);
        match (commit.map(|commit| writes[commit].at_us), failed_us) {
            (Some(committed_us), Some(failed_us)) if committed_us < failed_us => {
                Some(Cause::CommitBeforeOutput)
            }
            // The producer may still have been retrying.
            _ if is_retriable && self.was_replaced(attempt.process) => {
                Some(Cause::CommitBeforeOutput)
            }
            (_, None) if self.was_replaced(attempt.process) && plan.check.from.is_empty() => {
                Some(Cause::CommitBeforeSideEffect)
            }
            (_, None) if self.was_replaced(attempt.process) => Some(Cause::CommitBeforeOutput),
            _ => Some(Cause::IgnoredSendError).filter(|_| !attempt.has_succeeded()),
        }
    }

    /// Explains a record that was never sent. `commit` is the write that passed its input, if known.
    fn explain_unsent(&mut self, commit: Option<usize>) -> Option<Cause> {
        let writes = self.writes();
        let commit = commit.or_else(|| {
            writes.iter().rposition(|it| it.is_plain_commit() && self.was_replaced(it.process))
        })?;
        let write = &writes[commit];
        if write.is_plain_commit() && self.was_replaced(write.process) {
            self.evidence.push(format!("process {} ended after {}", write.process, label(write)));
            return Some(Cause::CommitBeforeOutput);
        }
        let failed = writes[..commit].iter().rfind(|it| !it.has_succeeded() || it.is_response_lost);
        self.evidence.extend(failed.map(|failed| format!("before that, {}", describe(failed))));
        Some(if self.add_aborted_output() {
            Cause::SkippedAfterAbort
        } else {
            Cause::SkippedRecord
        })
    }
}
