//! Explains a violation, or the exit of a service that has recovered. The evidence states only what the traffic and the logs of the run show. A
//! cause is named only if the evidence has its pattern.

mod cause;
mod duplicates;
mod losses;
mod moves;

use std::collections::BTreeSet;

use verdict_core::wire::code_name;

pub(super) use self::cause::Cause;
use super::action::ServiceAction;
use super::outcome::{RunOutcome, RunResult};
use super::plan::RehearsalPlan;
use super::process::{ProcessEvent, ProcessEventKind, ProcessNumber, ProcessRole, repeated_exits};
use super::traffic::{Traffic, Write, WriteContents};
use crate::exactly_once_check::Mismatch;
use crate::fault_injection::{Event, Fault};
use crate::topics::{ScannedRecord, TxnOutcome};

/// The first version of librdkafka that is known to block after it has bootstrapped again.
const LIBRDKAFKA_REBOOTSTRAP: (u32, u32) = (2, 16);
/// The maximum number of facts of one kind.
const FACTS_MAX: usize = 3;

/// The explanation of a violation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Diagnosis {
    pub(super) evidence: Vec<String>,
    pub(super) cause: Option<Cause>,
}

/// A failed run under examination.
struct Examination<'a> {
    plan: &'a RehearsalPlan,
    result: &'a RunResult,
    evidence: Vec<String>,
}

pub(super) fn diagnose(plan: &RehearsalPlan, faults: &[Fault], result: &RunResult) -> Diagnosis {
    let mut run = Examination { plan, result, evidence: Vec::new() };
    let has_aborted_input =
        faults.iter().filter_map(ServiceAction::of).any(ServiceAction::concerns_input);
    let cause = match &result.outcome {
        RunOutcome::Violated(mismatches) => match mismatches.first() {
            Some(mismatch) => run.explain_mismatch(mismatch, mismatches),
            None => None,
        },
        RunOutcome::CheckFailed(..) if has_aborted_input => run.explain_aborted_input(),
        RunOutcome::CheckFailed(..)
            if result.traffic.exchanges.iter().any(|it| it.fault.is_some()) =>
        {
            run.explain_repeated_request()
        }
        RunOutcome::CheckFailed(..) => run.explain_failed_check(),
        RunOutcome::Hung(_) => run
            .explain_hang()
            .or_else(|| run.explain_streams_timeout())
            .or_else(|| run.explain_idle_consumer())
            .or_else(|| run.explain_client_failure()),
        RunOutcome::Failed(_) | RunOutcome::Passed => run.explain_client_failure(),
    };
    Diagnosis { evidence: run.evidence, cause }
}

/// Describes a request and its outcome, such as "Produce #2 of process 1 failed with ...".
fn describe(write: &Write) -> String {
    let outcome = match write.response {
        Some((_, 0)) if write.is_response_lost => {
            "took effect, but its response was lost".to_owned()
        }
        Some((_, 0)) => "succeeded".to_owned(),
        Some((_, code)) => format!("failed with {}", code_name(code)),
        None => "got no response".to_owned(),
    };
    format!("{} {outcome}", label(write))
}

fn label(write: &Write) -> String {
    let seconds = write.at_us as f64 / 1e6;
    format!(
        "{} #{} of process {} (at {seconds:.2} s)",
        write.request.api, write.request.nth, write.process
    )
}

impl<'a> Examination<'a> {
    fn writes(&self) -> &'a [Write] {
        &self.result.traffic.writes
    }

    fn explain_mismatch(&mut self, first: &Mismatch, all: &[Mismatch]) -> Option<Cause> {
        // A reused sequence loses one record and duplicates another, and the loss shows the cause.
        let mut cause = self.explain_reused_sequence().or_else(|| self.explain_torn_send());
        // Reading aborted input adds output, so it cannot explain a run that only lost records.
        let has_only_losses = all.iter().all(|mismatch| mismatch.kind() == "missing");
        if cause.is_none() && !has_only_losses {
            cause = self.explain_aborted_input();
        }
        if cause.is_some() {
            return cause;
        }
        match first {
            Mismatch::Duplicate { name, .. } => self.explain_duplicate(name),
            Mismatch::Count { name, expected, found } if found > expected && *expected > 0 => {
                self.explain_duplicate(name)
            }
            Mismatch::Missing { name, .. } | Mismatch::Count { name, expected: 1.., .. } => {
                self.explain_loss(name)
            }
            Mismatch::Count { .. } | Mismatch::Changed { .. } => self.explain_wrong_value(),
            _ => None,
        }
    }

    /// Looks for a process that was sent an aborted input record as if it were committed.
    fn explain_aborted_input(&mut self) -> Option<Cause> {
        for record in &self.result.snapshot.records {
            if record.is_committed() || !record.is_in(&self.plan.check.from) {
                continue;
            }
            let ScannedRecord { partition, offset, .. } = record;
            for (number, process) in &self.result.traffic.processes {
                let Some(&(first, last)) = process.fetched.get(partition) else { continue };
                if (first..last).contains(offset)
                    && process.uncommitted_reads.contains(partition.topic.as_str())
                {
                    self.evidence.push(format!(
                        "process {number} fetched offset {offset} of {partition}, which is in an aborted transaction, with read_uncommitted"
                    ));
                    return Some(Cause::ReadUncommitted);
                }
            }
        }
        None
    }

    /// Adds the input that one process received and the next received again. Returns whether there is any.
    fn add_redeliveries(&mut self) -> bool {
        let processes = &self.result.traffic.processes;
        let mut facts = Vec::new();
        for (later, traffic) in processes {
            for (partition, (resumed, _)) in &traffic.fetched {
                if !self.plan.check.from.iter().any(|from| from == partition.topic.as_str()) {
                    continue;
                }
                let earlier = processes.range(..later).rfind(|(_, process)| {
                    process.fetched.get(partition).is_some_and(|(_, last)| last > resumed)
                });
                if let Some((earlier, _)) = earlier {
                    facts.push(format!("process {later} resumed {partition} at offset {resumed}, which process {earlier} had already fetched"));
                }
            }
        }
        let has_any = !facts.is_empty();
        self.evidence.extend(facts.into_iter().take(FACTS_MAX));
        has_any
    }

    /// Adds the first aborted transaction, and returns whether there is one.
    fn add_aborted_output(&mut self) -> bool {
        let records = &self.result.snapshot.records;
        let aborted = records
            .iter()
            .find(|it| it.outcome == TxnOutcome::Aborted && !it.is_in(&self.plan.check.from));
        if let Some(ScannedRecord { offset, partition, .. }) = aborted {
            self.evidence.push(format!(
                "the transaction that wrote offset {offset} of {partition} was aborted"
            ));
            return true;
        }
        // A transaction whose Produce request failed may have left no record in the log.
        let failed = self
            .writes()
            .iter()
            .find(|it| it.request.id.is_some() && !it.batches().is_empty() && !it.has_succeeded());
        let Some(write) = failed else { return false };
        self.evidence.push(format!("a transaction did not commit as a whole: {}", describe(write)));
        true
    }

    fn explain_wrong_value(&mut self) -> Option<Cause> {
        let has_abort = self.add_aborted_output();
        let has_redelivery = self.add_redeliveries();
        let has_restart = self.result.traffic.processes.len() > 1;
        if has_restart && !has_redelivery {
            self.evidence.push(format!(
                "the service ran in {} processes",
                self.result.traffic.processes.len()
            ));
        }
        let is_transactional =
            self.writes().iter().any(|it| matches!(it.contents, WriteContents::EndTxn { .. }));
        if is_transactional && (has_abort || has_restart) {
            return Some(Cause::StateOutsideTransaction);
        }
        None
    }

    /// Looks for a request that a dependency executed once before a fault, and again after it. One
    /// that the service sent more often, such as `BEGIN`, shows nothing.
    fn explain_repeated_request(&mut self) -> Option<Cause> {
        self.add_redeliveries();
        let exchanges = &self.result.traffic.exchanges;
        let fault_index = exchanges.iter().position(|exchange| exchange.fault.is_some())?;
        let (before, after) = exchanges.split_at(fault_index + 1);
        let executed = before.iter().rev().filter(|exchange| exchange.response_us.is_some());
        for first in executed.take(FACTS_MAX) {
            let count = exchanges.iter().filter(|it| it.has_same_request(first)).count();
            if count != 2 {
                continue;
            }
            let Some(second) = after.iter().find(|it| it.has_same_request(first)) else { continue };
            self.evidence.push(format!(
                "{} responded to request #{} of process {}, and received the same bytes again in request #{} of process {}",
                first.dependency, first.nth, first.process, second.nth, second.process
            ));
            return Some(Cause::RepeatedSideEffect);
        }
        None
    }

    /// The check command is opaque, so the cause follows from where the process was stopped.
    fn explain_failed_check(&mut self) -> Option<Cause> {
        let cause = self
            .explain_reused_sequence()
            .or_else(|| self.explain_torn_send())
            .or_else(|| self.explain_abandoned_send());
        if cause.is_some() {
            return cause;
        }
        if let Some(write) = self.last_commit_of_killed() {
            let offsets = write.offsets().into_iter().flatten().take(FACTS_MAX);
            let offsets: Vec<String> = offsets
                .map(|(partition, offset)| format!("offset {offset} of {partition}"))
                .collect();
            self.evidence.push(format!(
                "{} committed {}, so the records before that were not delivered again after the process was killed",
                label(write),
                offsets.join(" and ")
            ));
            return Some(Cause::CommitBeforeSideEffect);
        }
        let uncommitted =
            self.writes().iter().find(|it| it.offsets().is_some() && !it.has_succeeded());
        self.evidence.extend(uncommitted.map(describe));
        let has_abort = self.add_aborted_output();
        let has_redelivery = self.add_redeliveries();
        (has_abort || has_redelivery).then_some(Cause::RepeatedSideEffect)
    }

    /// Returns the write with the offsets, if committing them was the last thing that a killed process did.
    fn last_commit_of_killed(&self) -> Option<&'a Write> {
        let mut writes =
            self.writes().iter().rev().filter(|write| self.was_replaced(write.process));
        let last = writes.next()?;
        if !losses::is_successful_commit(last) {
            return last.is_plain_commit().then_some(last);
        }
        let own =
            writes.filter(|it| it.process == last.process && it.request.id == last.request.id);
        own.take_while(|it| !losses::is_successful_commit(it)).find(|it| it.offsets().is_some())
    }

    /// Returns whether the process ended before the run did.
    fn was_replaced(&self, number: ProcessNumber) -> bool {
        let events = &self.result.process_events;
        let has_ended = |it: &ProcessEvent| {
            it.role == ProcessRole::Program(number)
                && matches!(it.kind, ProcessEventKind::Killed(_) | ProcessEventKind::Exited(_))
        };
        let is_start = |it: &ProcessEvent| {
            matches!((it.role, &it.kind), (ProcessRole::Program(_), ProcessEventKind::Started))
        };
        events.iter().skip_while(|it| !has_ended(it)).any(is_start)
    }

    /// Looks for a stream thread that wrote nothing after it had waited too long for its commit.
    fn explain_streams_timeout(&mut self) -> Option<Cause> {
        let mut ends = self.writes().iter().rev().take_while(|it| {
            matches!(it.contents, WriteContents::EndTxn { is_commit: true })
                && it.request.client.contains("-StreamThread-")
        });
        let withheld = ends.find(|it| it.is_response_lost)?;
        let has_rejoined = self.result.traffic.processes[&withheld.process].assignments_us.last();
        has_rejoined.filter(|at_us| **at_us > withheld.at_us)?;
        self.evidence.push(format!(
            "{}; the thread then rejoined its group, and wrote no record",
            describe(withheld)
        ));
        Some(Cause::StreamsSkipsAfterTimeout)
    }

    fn explain_hang(&mut self) -> Option<Cause> {
        self.evidence.extend(repeated_exits(&self.result.process_events));
        if let Some(write) = self.writes().last() {
            self.evidence.push(format!("the last write was this: {}", describe(write)));
        }
        let is_disconnection =
            |event: &Event| matches!(event, Event::Crashed | Event::Response { lost: true, .. });
        let disconnected_us =
            self.result.events.iter().find(|it| is_disconnection(&it.event))?.at_us;
        let process = rebootstrapped_producer(&self.result.traffic, disconnected_us)?;
        let affected: BTreeSet<String> = self
            .result
            .traffic
            .software
            .iter()
            .filter(|(name, version)| rebootstraps(name, version))
            .map(|(name, version)| format!("{name} {version}"))
            .collect();
        let software = affected.first()?;
        self.evidence.push(format!(
            "the client is {software}, and process {process} bootstrapped again after it had lost its connections"
        ));
        Some(Cause::RebootstrapHang)
    }
}

/// Returns a process that bootstrapped after a disconnection and left the transaction of its earlier producer open.
/// A client with `metadata.recovery.strategy=none` only reconnects.
fn rebootstrapped_producer(traffic: &Traffic, disconnected_us: u64) -> Option<ProcessNumber> {
    for (&number, process) in &traffic.processes {
        let last_init = traffic
            .writes
            .iter()
            .rfind(|it| it.process == number && matches!(it.contents, WriteContents::Init { .. }));
        if last_init.is_some_and(|init| init.at_us < disconnected_us)
            && process.bootstrap_us.is_some_and(|at_us| at_us > disconnected_us)
            && !traffic.unfinished_transactions(number).is_empty()
        {
            return Some(number);
        }
    }
    None
}

/// Returns whether a client software is such a version of librdkafka. Its bindings
/// report versions such as `2.12.2-rdkafka-2.12.2`.
fn rebootstraps(name: &str, version: &str) -> bool {
    let own = match version.rsplit_once("rdkafka-") {
        Some((_, own)) => own,
        None if name == "librdkafka" => version,
        None => return false,
    };
    let mut numbers = own.trim_start_matches('v').split('.').map(str::parse::<u32>);
    let Some(Ok(major)) = numbers.next() else { return false };
    let Some(Ok(minor)) = numbers.next() else { return false };
    (major, minor) >= LIBRDKAFKA_REBOOTSTRAP
}

#[cfg(test)]
mod tests {
    use kacrab_protocol::generated as kafka;
    use verdict_core::wire::Request;

    use super::*;
    use crate::fault_injection::{RequestInfo, TrafficObserver};
    use crate::rehearse::traffic::TrafficTap;

    #[test]
    fn only_a_client_that_has_bootstrapped_again_is_told_not_to() {
        for (closes_connection, expected) in [(true, Some(1)), (false, None)] {
            let tap = TrafficTap::new(tokio::sync::mpsc::unbounded_channel().0);
            tap.traffic().listeners.insert(0, 1);
            let send = |at_us, connection, api, request| {
                let info = RequestInfo {
                    client: "a".into(),
                    connection,
                    api,
                    nth: at_us,
                    id: Some("t".to_owned()),
                    group: None,
                };
                tap.on_request(at_us, &info, &[], &request);
            };
            let init = kafka::InitProducerIdRequestData::default()
                .with_transactional_id(Some("t".to_owned().into()));
            tap.on_connected(1, 0);
            send(1, 1, "InitProducerId", Request::InitProducerId(init));
            tap.on_connected(2, 0);
            send(3, 2, "Metadata", Request::Metadata(kafka::MetadataRequestData::default()));
            if closes_connection {
                tap.on_disconnected(2);
            }
            send(4, 1, "EndTxn", Request::EndTxn(kafka::EndTxnRequestData::default()));
            // The kill at the end of the run closes every connection.
            tap.on_disconnected(2);
            assert_eq!(rebootstrapped_producer(&tap.traffic(), 2), expected);
        }
    }

    #[test]
    fn librdkafka_is_recognized_in_its_bindings() {
        assert!(rebootstraps("confluent-kafka-python", "2.16.2-rdkafka-2.16.0"));
        assert!(rebootstraps("librdkafka", "2.16.0"));
        assert!(!rebootstraps("librdkafka", "2.15.1"));
        assert!(!rebootstraps("apache-kafka-java", "4.1.1"));
    }
}
