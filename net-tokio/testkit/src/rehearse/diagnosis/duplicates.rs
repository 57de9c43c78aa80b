//! Explains why a record is in the output more than once.

use super::{Cause, Examination, FACTS_MAX, describe, label};
use crate::exactly_once_check::abbreviate;
use crate::rehearse::traffic::{SentBatch, Write, WriteContents};
use crate::topics::ScannedRecord;

impl SentBatch {
    fn has_written(&self, record: &ScannedRecord) -> bool {
        let count = i64::from(self.batch.header().record_count);
        self.partition == record.partition
            && self.base_offset.is_some_and(|base| (base..base + count).contains(&record.offset))
    }
}

impl<'a> Examination<'a> {
    /// Returns the position among the writes of the request that appended a record.
    pub(super) fn writer_of(&self, record: &ScannedRecord) -> Option<usize> {
        self.writes()
            .iter()
            .position(|write| write.batches().iter().any(|batch| batch.has_written(record)))
    }

    /// Returns the writes of a Produce request's transaction: those of its producer up to EndTxn.
    pub(super) fn transaction_of(&self, index: usize) -> Vec<&'a Write> {
        let writes = self.writes();
        let produce = &self.writes()[index];
        let is_own =
            |it: &&Write| it.process == produce.process && it.request.id == produce.request.id;
        let is_boundary = |it: &Write| {
            matches!(it.contents, WriteContents::Init { .. })
                || (matches!(it.contents, WriteContents::EndTxn { .. }) && it.has_succeeded())
        };
        let mut own: Vec<&Write> =
            writes[..index].iter().rev().filter(is_own).take_while(|it| !is_boundary(it)).collect();
        own.reverse();
        for write in writes[index..].iter().filter(is_own) {
            own.push(write);
            if is_boundary(write) {
                break;
            }
        }
        own
    }

    /// Returns whether a record is committed output and has this name.
    pub(super) fn is_output_named(&self, found: &ScannedRecord, name: &str) -> bool {
        let topic = found.partition.topic.as_str();
        found.is_committed()
            && found.is_in(&self.plan.check.to)
            && self.plan.name_of(topic, &found.record).as_deref() == Some(name)
    }

    pub(super) fn explain_duplicate(&mut self, name: &str) -> Option<Cause> {
        let plan = self.plan;
        let writes = self.writes();
        let mut copies = Vec::new();
        for record in &self.result.snapshot.records {
            if self.is_output_named(record, name) {
                copies.push((self.writer_of(record), record));
            }
        }
        copies.sort_by_key(|(writer, _)| *writer);
        for (writer, ScannedRecord { partition, offset, is_transactional, .. }) in
            copies.iter().rev().take(FACTS_MAX).rev()
        {
            let writer = writer.map(|index| &writes[index]);
            let by = writer.map_or(String::new(), |write| format!(" by {}", label(write)));
            let how = match writer.and_then(|write| write.request.id.as_ref()) {
                Some(id) if *is_transactional => {
                    format!("in a committed transaction of {}", abbreviate(id))
                }
                _ if *is_transactional => "in a committed transaction".to_owned(),
                _ => "without a transaction".to_owned(),
            };
            self.evidence.push(format!("offset {offset} of {partition} was written{by} {how}"));
        }
        let [(first, one), .., (last, other)] = copies[..] else { return None };
        if one.is_transactional && other.is_transactional {
            return self.explain_two_transactions(one, first?, last?);
        }
        let first = &writes[first?];
        let last = &writes[last?];
        if first.process == last.process && first.is_response_lost {
            self.evidence.push(describe(first));
            // The broker would have deduplicated the retry of an idempotent producer.
            return (one.producer_id < 0).then_some(Cause::NoIdempotence);
        }
        let failed_commit = writes.iter().find(|it| it.offsets().is_some() && !it.has_succeeded());
        self.evidence.extend(failed_commit.map(describe));
        let has_redelivery = self.add_redeliveries();
        if !has_redelivery && failed_commit.is_none() && first.process == last.process {
            return None;
        }
        Some(if plan.check.from.is_empty() { Cause::SentAgain } else { Cause::NoTransactions })
    }

    fn explain_two_transactions(
        &mut self,
        output: &ScannedRecord,
        first: usize,
        last: usize,
    ) -> Option<Cause> {
        let transaction = self.transaction_of(first);
        let second = &self.writes()[last];
        if transaction.iter().any(|write| std::ptr::eq(*write, second)) {
            self.evidence.push("both are in the same transaction".to_owned());
            return None;
        }
        if !transaction.iter().any(|write| write.offsets().is_some()) {
            self.evidence.push("the first transaction had no offsets".to_owned());
            let outside = self.writes()[first..].iter().find(|it| it.request.api == "OffsetCommit");
            self.evidence.extend(outside.map(describe));
            // A program without input has no offsets to commit.
            if self.plan.check.from.is_empty() {
                return None;
            }
            return Some(Cause::OffsetsOutsideTransaction);
        }
        let end = transaction
            .iter()
            .rfind(|it| matches!(it.contents, WriteContents::EndTxn { is_commit: true }))?;
        let committed_us = end.response.map_or(end.at_us, |(at_us, _)| at_us);
        let traffic = &self.result.traffic;
        let is_librdkafka = traffic
            .software
            .iter()
            .any(|(name, version)| format!("{name}{version}").contains("rdkafka"));
        if is_librdkafka
            && traffic.processes.get(&second.process).is_some_and(|it| it.has_reset_while_blocked)
        {
            self.evidence.push(format!(
                "process {} sent ListOffsets after OffsetFetch had returned UNSTABLE_OFFSET_COMMIT",
                second.process
            ));
            return Some(Cause::ResetWhileBlocked);
        }
        let during = self.writes()[first].at_us..end.at_us;
        let has_rejoined = traffic.processes.get(&end.process).is_some_and(|process| {
            process.assignments_us.iter().any(|at_us| during.contains(at_us))
        });
        if end.process == second.process && has_rejoined {
            self.evidence.push(format!(
                "the process rejoined its group before {} committed the first transaction",
                label(end)
            ));
            return Some(Cause::TransactionSpansRebalance);
        }
        // Instances that run side by side need different ids, so only a single instance proves the mistake.
        if end.request.id != second.request.id
            && end.process != second.process
            && self.plan.service.as_ref().is_none_or(|it| it.instances == 1)
            && committed_us > second.at_us
        {
            self.evidence.push(format!(
                "{} committed the first transaction after the second had begun, and was not fenced",
                label(end)
            ));
            return Some(Cause::TransactionalIdChanges);
        }
        self.evidence
            .push(format!("{} committed the first transaction with its offsets", label(end)));
        let inputs = self.inputs_of(output);
        if let Some(fact) = offset_behind(&transaction, &inputs) {
            self.evidence.push(fact);
            return Some(Cause::OffsetBehindRecord);
        }
        // Unless the input is known, another process may well have resumed from the committed offsets.
        let has_ignored_offsets = inputs.len() == 1 || end.process == second.process;
        (has_ignored_offsets && committed_us <= second.at_us).then_some(Cause::RepeatedAfterCommit)
    }

    /// Returns the input records that match an output record.
    fn inputs_of(&self, output: &ScannedRecord) -> Vec<&'a ScannedRecord> {
        let check = &self.plan.check;
        let Some(name) = check.by.extract(&output.record) else { return Vec::new() };
        let is_input = |it: &&ScannedRecord| {
            it.is_committed()
                && it.is_in(&check.from)
                && check.by.extract(&it.record).as_ref() == Some(&name)
        };
        self.result.snapshot.records.iter().filter(is_input).collect()
    }
}

/// Describes the offset of a transaction if it passes none of the records that it may have processed.
fn offset_behind(transaction: &[&Write], inputs: &[&ScannedRecord]) -> Option<String> {
    let committed_for = |input: &ScannedRecord| {
        let succeeded = transaction.iter().rev().filter(|write| write.has_succeeded());
        succeeded
            .filter_map(|write| write.offsets())
            .find_map(|it| it.get(&input.partition).copied())
    };
    if inputs.iter().any(|input| committed_for(input).is_some_and(|it| it > input.offset)) {
        return None;
    }
    let input = inputs.first()?;
    let ScannedRecord { partition, offset, .. } = input;
    let committed =
        committed_for(input).map_or("no offset".to_owned(), |it| format!("offset {it}"));
    Some(format!(
        "its input is at offset {offset} of {partition}, and it committed {committed} for that partition"
    ))
}
