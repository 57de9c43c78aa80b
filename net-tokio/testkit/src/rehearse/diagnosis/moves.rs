//! Recognizes the defects that clients show when a leader or a coordinator moves.

use std::collections::BTreeMap;

use verdict_core::error::ErrorCode;
use verdict_core::wire::code_name;

use super::{Cause, Examination, describe, label, losses};
use crate::fault_injection::{Event, RequestInfo};
use crate::rehearse::process::{ProcessNumber, ProcessRole};
use crate::rehearse::traffic::{SentBatch, Write, WriteContents, key_of};

/// A client that has not sent a rejected batch again after this time is not going to.
const RETRY_TIME_US: u64 = 5_000_000;
/// A client that refreshes its metadata finds a new leader with fewer attempts.
const REPEATED_REJECTIONS: usize = 20;

fn has_failed_with(write: &Write, code: ErrorCode) -> bool {
    write.response.is_some_and(|(_, found)| found == code.code())
}

impl<'a> Examination<'a> {
    fn is_librdkafka(&self) -> bool {
        let mut software = self.result.traffic.software.iter();
        software.any(|(name, version)| name.contains("rdkafka") || version.contains("rdkafka"))
    }

    /// KafkaJS and aiokafka report no software name, and the default client id identifies the latter.
    fn may_be_kafkajs(&self, request: &RequestInfo) -> bool {
        self.result.traffic.software.is_empty() && !request.client.starts_with("aiokafka")
    }

    /// Returns a request that missed its coordinator, after which its process sent no other of that API.
    fn unretried(&self, apis: &[&str]) -> Option<(ProcessNumber, &'a RequestInfo)> {
        let mut last = BTreeMap::new();
        for timed in &self.result.events {
            let Event::Response { request, error, .. } = &timed.event else { continue };
            let Some(&process) = self.result.traffic.senders.get(&key_of(request)) else {
                continue;
            };
            if apis.contains(&request.api) {
                last.insert((process, &request.client, request.api), (request, error));
            } else if request.api == "InitProducerId" {
                // The program has handled the error of its producer by creating another.
                last.retain(|key, (it, _): &mut (&RequestInfo, _)| {
                    key.0 != process || it.id.is_none()
                });
            }
        }
        let moved = Some(code_name(ErrorCode::NotCoordinator.code()));
        last.into_iter().rfind(|(_, (_, error))| **error == moved).map(|(key, (it, _))| (key.0, it))
    }

    fn add_unretried(&mut self, (process, request): (ProcessNumber, &RequestInfo)) {
        self.evidence.push(format!(
            "{} #{} of process {process} failed with NOT_COORDINATOR, and was not sent again",
            request.api, request.nth
        ));
    }

    /// Looks for a consumer that never starts to fetch after a move.
    pub(super) fn explain_idle_consumer(&mut self) -> Option<Cause> {
        if self.is_librdkafka() {
            let found = self.unretried(&["OffsetFetch"]).filter(|it| !self.was_replaced(it.0))?;
            self.add_unretried(found);
            return Some(Cause::OffsetFetchNotRetried);
        }
        let latest = self.result.events.iter().rev().filter_map(|timed| match &timed.event {
            Event::Response { request, error, .. } if request.api == "ListOffsets" => Some(error),
            _ => None,
        });
        let moved = Some(code_name(ErrorCode::NotLeaderOrFollower.code()));
        let count = latest.take_while(|error| **error == moved).count();
        if count < REPEATED_REJECTIONS || !self.result.traffic.software.is_empty() {
            return None;
        }
        self.evidence
            .push(format!("the last {count} ListOffsets requests went to a former leader"));
        Some(Cause::StaleLeader)
    }

    /// Looks for a defect that makes a call of the client fail or block.
    pub(super) fn explain_client_failure(&mut self) -> Option<Cause> {
        if !self.is_librdkafka() {
            let found = self.unretried(&["AddOffsetsToTxn", "TxnOffsetCommit", "EndTxn"]);
            self.add_unretried(found.filter(|it| self.may_be_kafkajs(it.1))?);
            return Some(Cause::CoordinatorMoveThrows);
        }
        self.explain_fatal_abort().or_else(|| self.explain_stalled_abort()).or_else(|| {
            self.add_unretried(self.unretried(&["OffsetFetch"])?);
            Some(Cause::OffsetFetchNotRetried)
        })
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
        let writes = self.writes();
        let (rejected, _) = writes.iter().zip(1..).find(|(write, next)| {
            let mut later = writes[*next..].iter();
            let next =
                later.find(|it| it.process == write.process && it.request.id == write.request.id);
            let next_us = next.map_or_else(|| self.end_of(write.process), |it| it.at_us);
            write.request.id.is_some()
                && has_failed_with(write, ErrorCode::NotLeaderOrFollower)
                && next_us.saturating_sub(write.at_us) > RETRY_TIME_US
                && next.is_none_or(|it| {
                    matches!(it.contents, WriteContents::EndTxn { is_commit: false })
                })
        })?;
        self.evidence.push(format!(
            "{}, and the producer did not send it again, nor abort within 5 s",
            describe(rejected)
        ));
        Some(Cause::StalledAbort)
    }

    /// Looks for a rejected part of a send to several brokers, after which the program went on.
    pub(super) fn explain_torn_send(&mut self) -> Option<Cause> {
        let (index, rejected) =
            self.abandoned_write(|write| self.may_be_kafkajs(&write.request))?;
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
