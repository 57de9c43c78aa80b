//! Recognizes the defects that clients show when a leader or a coordinator moves.

use std::collections::BTreeMap;

use verdict_core::error::ErrorCode;
use verdict_core::wire::code_name;

use super::{Cause, Examination, describe, label, losses};
use crate::fault_injection::Event;
use crate::rehearse::process::{ProcessNumber, ProcessRole};
use crate::rehearse::traffic::{SentBatch, Write, WriteContents, key_of};

/// A client that has not sent a rejected batch again after this time is not going to.
const RETRY_TIME_US: u64 = 5_000_000;

fn has_failed_with(write: &Write, code: ErrorCode) -> bool {
    write.response.is_some_and(|(_, found)| found == code.code())
}

impl<'a> Examination<'a> {
    fn is_librdkafka(&self) -> bool {
        let mut software = self.result.traffic.software.iter();
        software.any(|(name, version)| name.contains("rdkafka") || version.contains("rdkafka"))
    }

    /// Looks for a consumer whose last OffsetFetch missed its coordinator, so that it never fetches.
    pub(super) fn explain_idle_consumer(&mut self) -> Option<Cause> {
        let mut last = BTreeMap::new();
        for timed in &self.result.events {
            if let Event::Response { request, error, .. } = &timed.event
                && request.api == "OffsetFetch"
            {
                let process = self.result.traffic.senders.get(&key_of(request));
                last.insert((&request.group, &request.client), (process, request, error));
            }
        }
        let moved = code_name(ErrorCode::NotCoordinator.code());
        let (process, request, _) = last.into_values().find(|it| it.2.as_ref() == Some(&moved))?;
        let process = process.filter(|_| self.is_librdkafka())?;
        self.evidence.push(format!(
            "OffsetFetch #{} of process {process} failed with {moved}, and was not sent again",
            request.nth
        ));
        Some(Cause::OffsetFetchNotRetried)
    }

    /// Looks for a defect that makes a call of the producer fail or block.
    pub(super) fn explain_client_failure(&mut self) -> Option<Cause> {
        if !self.is_librdkafka() {
            return None;
        }
        self.explain_fatal_abort().or_else(|| self.explain_stalled_abort())
    }

    fn explain_fatal_abort(&mut self) -> Option<Cause> {
        let abort = self.writes().iter().find(|write| {
            matches!(write.contents, WriteContents::EndTxn { is_commit: false })
                && has_failed_with(write, ErrorCode::InvalidTxnState)
        })?;
        // This is the last such request of the producer, and its response, if that was sent.
        let mut earlier = self.result.events.iter().rev().filter(|it| it.at_us <= abort.at_us);
        let (request, error) = earlier.find_map(|timed| {
            let (request, error) = match &timed.event {
                Event::Request(request) => (request, Some("no response")),
                Event::Response { request, error, .. } => (request, error.as_deref()),
                _ => return None,
            };
            (request.api == "AddPartitionsToTxn" && request.id == abort.request.id)
                .then_some((request, error))
        })?;
        self.evidence.push(format!(
            "AddPartitionsToTxn #{} got {}, and was not sent again; the abort in {}",
            request.nth,
            error?,
            describe(abort)
        ));
        Some(Cause::FatalAbort)
    }

    fn explain_stalled_abort(&mut self) -> Option<Cause> {
        let (index, rejected) = self.abandoned_write(|write| write.request.id.is_some())?;
        let mut later =
            self.writes()[index + 1..].iter().filter(|it| it.process == rejected.process);
        let is_soon = |at_us: u64| at_us.saturating_sub(rejected.at_us) < RETRY_TIME_US;
        let end_us = self.end_of(rejected.process);
        if later.any(|write| is_soon(write.at_us) && write.batches().is_empty()) || is_soon(end_us)
        {
            return None;
        }
        self.evidence.push(format!(
            "{}, and the producer neither sent it again nor aborted",
            describe(rejected)
        ));
        Some(Cause::StalledAbort)
    }

    /// Looks for a rejected part of a send to several brokers, after which the program went on.
    pub(super) fn explain_torn_send(&mut self) -> Option<Cause> {
        // KafkaJS and aiokafka report no software name, and the default client id identifies the latter.
        if !self.result.traffic.software.is_empty() {
            return None;
        }
        let (index, rejected) =
            self.abandoned_write(|write| !write.request.client.starts_with("aiokafka"))?;
        let writes = self.writes();
        let is_own = |write: &&Write| write.process == rejected.process;
        let before = writes[..index].iter().rev().filter(is_own).take(1);
        let mut after = writes[index + 1..].iter().filter(is_own);
        let other_part = before.chain(after.clone().take(1)).find(|write| {
            !write.batches().is_empty()
                && write.has_succeeded()
                && write.request.connection != rejected.request.connection
        })?;
        let end = after.find(|it| {
            matches!(it.contents, WriteContents::EndTxn { .. }) || it.is_plain_commit()
        })?;
        if !losses::is_successful_commit(end) && !end.is_plain_commit() {
            return None;
        }
        self.evidence.push(format!(
            "{}, and its records were not sent again, while {} to another broker succeeded",
            describe(rejected),
            label(other_part)
        ));
        self.evidence.push(format!("{} then committed without them", label(end)));
        Some(Cause::TornSend)
    }

    /// Returns a Produce request that missed its leader, and whose records its process never sent again.
    fn abandoned_write(&self, is_selected: impl Fn(&Write) -> bool) -> Option<(usize, &'a Write)> {
        let writes = self.writes();
        writes.iter().enumerate().find(|(index, write)| {
            let is_abandoned = |sent: &SentBatch| {
                let first = sent.records().next().map(|record| (record.key, record.value));
                let later = writes[index + 1..].iter().filter(|it| it.process == write.process);
                let mut records = later.flat_map(Write::batches).flat_map(SentBatch::records);
                sent.base_offset.is_none() && !records.any(|it| first == Some((it.key, it.value)))
            };
            has_failed_with(write, ErrorCode::NotLeaderOrFollower)
                && is_selected(write)
                && write.batches().iter().any(is_abandoned)
        })
    }

    /// Returns the time of the last event of a process.
    fn end_of(&self, process: ProcessNumber) -> u64 {
        let role = ProcessRole::Program(process);
        let last = self.result.process_events.iter().rfind(|event| event.role == role);
        last.map_or(0, |event| event.at_us)
    }
}
