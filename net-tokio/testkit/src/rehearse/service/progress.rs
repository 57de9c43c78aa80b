//! Decides when a service has finished: it is connected, its output is quiet, no transaction is
//! open, and it has consumed its input.
//!
//! A wrong "finished" would blame a slow service for missing output. The wait is therefore short
//! only if the output is already complete.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Service;
use crate::exactly_once_check::Mismatch;
use crate::rehearse::outcome::{BrokerSnapshot, RunOutcome};
use crate::rehearse::traffic::ProcessTraffic;
use crate::topics::{ScannedRecord, TxnOutcome, first_unconsumed};

/// The default time without writes after which the service may have finished.
const SETTLE: Duration = Duration::from_millis(1_000);
/// The same if the service may have work that the broker does not see.
const SETTLE_UNSEEN_WORK: Duration = Duration::from_secs(2);
/// The time without writes after which output that is missing counts as lost.
const MISSING_OUTPUT_TIMEOUT: Duration = Duration::from_secs(8);
/// The same for a service without an input topic, whose offsets cannot show that it is done. It
/// exceeds librdkafka's `reconnect.backoff.max.ms`.
const MISSING_OUTPUT_TIMEOUT_WITHOUT_INPUT: Duration = Duration::from_secs(20);
/// The time that the run without faults waits for an offset commit. It exceeds the default
/// `commit.interval.ms` of Kafka Streams.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(35);
/// The time after which a service that does not connect is assumed to have no need to.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// The time without writes after which the run without faults counts as hung.
const BASELINE_STALL_TIMEOUT: Duration = Duration::from_secs(90);
/// The time after the last offset commit at which writes to other topics, such as metrics, stop
/// counting as work if there is no output topic.
const UNRELATED_WRITES_TIMEOUT: Duration = Duration::from_secs(15);
/// The limits on the traffic that a run records.
const PRODUCED_BYTES_MAX: usize = 512 << 20;
const REQUESTS_MAX: usize = 1_000_000;
/// The age at which a snapshot is read again although no request has changed anything.
const SNAPSHOT_AGE_MAX: Duration = Duration::from_secs(1);
/// The number of times that an idle service is restarted to make it commit its offsets.
const IDLE_RESTARTS_MAX: u32 = 2;

/// The times that show whether a service is still working, in the time of the event log.
pub(super) struct Progress {
    /// The last time at which a fault was active.
    disrupted_us: u64,
    /// The last time at which a process had to start or connect again.
    disconnected_us: u64,
    /// The time since which the service has been connected after that.
    connected_us: Option<u64>,
    is_reconnection_required: bool,
    /// The time at which the last snapshot was read, and the number of responses to writes then.
    snapshot_read: Option<(u64, u64)>,
    assessment: Assessment,
    idle_restarts: u32,
}

/// What a snapshot shows.
#[derive(Clone, Default)]
struct Assessment {
    /// A description of the first record that the service has not consumed.
    unconsumed: Option<String>,
    /// Whether it has at least fetched all records.
    has_fetched_all: bool,
    has_open_transaction: bool,
    is_output_missing: bool,
    /// Whether the output has a mismatch that more output cannot resolve.
    is_violated: bool,
}

impl Progress {
    pub(super) fn new(now_us: u64) -> Self {
        Self {
            disrupted_us: now_us,
            disconnected_us: now_us,
            connected_us: None,
            is_reconnection_required: false,
            snapshot_read: None,
            assessment: Assessment::default(),
            idle_restarts: 0,
        }
    }

    pub(super) const fn require_reconnection(&mut self) {
        (self.is_reconnection_required, self.connected_us) = (true, None);
    }
}

impl Service<'_> {
    fn since(&self, at_us: u64) -> Duration {
        Duration::from_micros(self.run.broker.injector.now_us().saturating_sub(at_us))
    }

    /// Returns whether a topic's records matter. A service may write to others, such as metrics, forever.
    fn is_watched(&self, consumed: &BTreeSet<&str>, topic: &str) -> bool {
        let to = &self.run.plan.check.to;
        to.is_empty() || to.iter().any(|it| it == topic) || consumed.contains(topic)
    }

    pub(super) fn time_without_writes(&self) -> Duration {
        let traffic = self.run.broker.traffic();
        let consumed = traffic.consumed_topics();
        let since_last = |is_work: &dyn Fn(&str) -> bool| {
            let last = traffic.writes.iter().rfind(|write| {
                write.offsets().is_some()
                    || write.batches().iter().any(|it| is_work(it.partition.topic.as_str()))
            });
            last.map(|write| write.response.map_or(write.at_us, |(at_us, _)| at_us))
        };
        let watched_us = since_last(&|topic| self.is_watched(&consumed, topic)).unwrap_or(0);
        let consuming_us = since_last(&|topic| consumed.contains(topic))
            .filter(|_| self.run.plan.check.to.is_empty());
        drop(traffic);
        let since_consuming = consuming_us.map_or(Duration::ZERO, |at_us| self.since(at_us));
        self.since(watched_us).max(since_consuming.saturating_sub(UNRELATED_WRITES_TIMEOUT))
    }

    /// Returns the time since the last rebalance. It is zero during one, or before one that a new
    /// instance is about to cause.
    fn time_without_rebalance(&self) -> Duration {
        let traffic = self.run.broker.traffic();
        let running = self.instances.iter().filter(|(_, instance)| !instance.is_paused);
        let running: Vec<_> =
            running.map(|(number, it)| (traffic.processes.get(number), it.started)).collect();
        let processes = || running.iter().filter_map(|(process, _)| *process);
        let is_member = |process: &ProcessTraffic| !process.members.is_empty();
        let is_joining = processes().any(is_member)
            && running.iter().any(|(it, started)| {
                !it.is_some_and(is_member) && started.elapsed() < CONNECT_TIMEOUT
            });
        if is_joining || processes().any(|it| it.is_rebalancing) {
            return Duration::ZERO;
        }
        let last_us = processes().filter_map(|it| it.assignments_us.last().copied()).max();
        drop(traffic);
        last_us.map_or(Duration::MAX, |at_us| self.since(at_us))
    }

    fn settle_time(&self) -> Duration {
        let (plan, baseline) = (self.run.plan, self.run.baseline);
        let has_unseen_work =
            plan.check_command.is_some() || baseline.is_none_or(|it| it.consumed.is_empty());
        self.run.service.settle.unwrap_or(if has_unseen_work { SETTLE_UNSEEN_WORK } else { SETTLE })
    }

    /// Returns the time for which the connected service has not written anything.
    fn quiet_time(&self) -> Duration {
        self.progress.connected_us.map_or(Duration::ZERO, |at_us| {
            self.since(at_us).min(self.time_without_writes()).min(self.time_without_rebalance())
        })
    }

    /// Returns whether the processes that are not paused have done all that they can.
    pub(super) fn is_idle(&self) -> bool {
        self.has_connection() && self.quiet_time() >= self.settle_time()
    }

    fn has_connection(&self) -> bool {
        let is_consumer =
            self.run.baseline.map_or(!self.run.plan.check.from.is_empty(), |it| it.is_consumer);
        let is_running =
            |process| self.instances.get(&process).is_some_and(|instance| !instance.is_paused);
        let traffic = self.run.broker.traffic();
        traffic
            .connections
            .values()
            .any(|it| is_running(it.process) && (it.has_fetched || !is_consumer))
    }

    fn update_times(&mut self) {
        let injector = &self.run.broker.injector;
        let now_us = injector.now_us();
        let is_silent =
            self.run.broker.traffic().connections.values().any(|it| it.silent_since_us.is_some());
        if injector.is_disrupted()
            || is_silent
            || self.ongoing.values().any(|fault| !fault.is_input_fault())
        {
            self.progress.disrupted_us = now_us;
        }
        if std::mem::take(&mut self.progress.is_reconnection_required) || !injector.is_serving() {
            (self.progress.disconnected_us, self.progress.connected_us) = (now_us, None);
        }
        let overdue = self.run.baseline.map(|baseline| CONNECT_TIMEOUT + baseline.startup * 4);
        let is_overdue = overdue.is_some_and(|it| self.since(self.progress.disconnected_us) > it);
        // A process that exits after each piece of work is hardly ever connected.
        let has_just_written = self.to_expire.is_empty()
            && self.instances.is_empty()
            && self.failures == 0
            && self.time_without_writes() < SETTLE;
        if self.has_connection() || is_overdue || has_just_written {
            self.progress.connected_us.get_or_insert(now_us);
        }
    }

    /// Returns an outcome once the service has finished or hung.
    pub(super) async fn check_progress(&mut self) -> Option<RunOutcome> {
        self.update_times();
        let is_excessive = {
            let traffic = self.run.broker.traffic();
            traffic.produced_bytes > PRODUCED_BYTES_MAX || traffic.senders.len() > REQUESTS_MAX
        };
        if is_excessive {
            let mebibytes = PRODUCED_BYTES_MAX >> 20;
            return Some(RunOutcome::Hung(format!(
                "the service did not finish within {mebibytes} MiB of records and {REQUESTS_MAX} requests"
            )));
        }
        let undisrupted = self.since(self.progress.disrupted_us);
        let is_stalled = self.run.baseline.is_none()
            && self.run.plan.hang_timeout.is_none()
            && self.time_without_writes().min(undisrupted) > BASELINE_STALL_TIMEOUT;
        if undisrupted > self.run.hang_timeout || is_stalled {
            return Some(self.hung(undisrupted).await);
        }
        let quiet = self.quiet_time().min(undisrupted);
        if quiet < self.settle_time() || !self.ongoing.is_empty() || !self.assess().await {
            return None;
        }
        let Assessment {
            ref unconsumed,
            has_fetched_all,
            has_open_transaction,
            is_output_missing,
            is_violated,
        } = self.progress.assessment;
        let pause = self.run.baseline.map_or(Duration::ZERO, |it| it.longest_pause * 2);
        let has_finished = match (unconsumed, self.run.baseline) {
            _ if is_violated => unconsumed.is_none() || quiet > MISSING_OUTPUT_TIMEOUT,
            _ if has_open_transaction => false,
            (None, _) if !is_output_missing => true,
            (None, _) if self.run.plan.check.from.is_empty() => {
                quiet > MISSING_OUTPUT_TIMEOUT_WITHOUT_INPUT.max(pause)
            }
            (None, _) => quiet > MISSING_OUTPUT_TIMEOUT.max(pause),
            // The service keeps its offsets elsewhere.
            (Some(_), None) => has_fetched_all && quiet > COMMIT_TIMEOUT,
            (Some(_), Some(_)) => {
                // It would read these records again after its next restart, so that is part of the run.
                let is_idle = has_fetched_all
                    && !is_output_missing
                    && quiet > MISSING_OUTPUT_TIMEOUT.max(pause);
                if is_idle && self.progress.idle_restarts < IDLE_RESTARTS_MAX {
                    self.progress.idle_restarts += 1;
                    self.kill_all("it was idle without having committed its offsets").await;
                }
                false
            }
        };
        has_finished.then_some(RunOutcome::Passed)
    }

    async fn hung(&mut self, time: Duration) -> RunOutcome {
        self.assess().await;
        let assessment = &self.progress.assessment;
        let reason = match &assessment.unconsumed {
            _ if self.run.broker.traffic().processes.is_empty() => {
                "it never connected to the broker; pass the address with --env 'NAME={bootstrap}'"
                    .to_owned()
            }
            Some(record) => format!("it has not consumed {record}"),
            None if assessment.has_open_transaction => "it has left a transaction open".to_owned(),
            None => "it keeps writing, rebalancing or restarting".to_owned(),
        };
        RunOutcome::Hung(format!(
            "the service did not finish within {} s: {reason}",
            time.as_secs()
        ))
    }

    /// Brings the assessment up to date. Returns false if the broker cannot be read now, or has
    /// handled a write in the meantime.
    async fn assess(&mut self) -> bool {
        let broker = self.run.broker;
        let responses = broker.traffic().write_responses;
        if self
            .progress
            .snapshot_read
            .is_some_and(|(at_us, then)| then == responses && self.since(at_us) < SNAPSHOT_AGE_MAX)
        {
            return true;
        }
        let Ok(snapshot) = broker.snapshot().await else { return false };
        self.progress.assessment = self.assessment_of(&snapshot);
        self.progress.snapshot_read = Some((broker.injector.now_us(), responses));
        broker.traffic().write_responses == responses
    }

    fn assessment_of(&self, snapshot: &BrokerSnapshot) -> Assessment {
        let (plan, baseline, traffic) =
            (self.run.plan, self.run.baseline, self.run.broker.traffic());
        let consumed = traffic.consumed_topics();
        let mut topics: BTreeSet<&str> = plan.check.from.iter().map(String::as_str).collect();
        match baseline {
            Some(baseline) => {
                topics.extend(baseline.consumed.iter().map(|(_, topic)| topic.as_str()));
            }
            None => topics.extend(&consumed),
        }
        let positions = traffic.fetch_positions();
        let mut assessment = Assessment { has_fetched_all: true, ..Assessment::default() };
        for topic in topics {
            let records =
                || snapshot.records.iter().filter(|it| it.partition.topic.as_str() == topic);
            let unfetched = first_unconsumed(records(), &positions);
            let uncommitted = || {
                let behind =
                    snapshot.offsets.values().map(|offsets| first_unconsumed(records(), offsets));
                // A group id may be random, so any group will do.
                behind
                    .max_by_key(|it| it.map_or(i64::MAX, |record| record.offset))
                    .unwrap_or(first_unconsumed(records(), &Default::default()))
            };
            let commits = baseline.map_or(consumed.contains(topic), |it| {
                it.consumed.iter().any(|(_, of)| of == topic)
            });
            let unconsumed = if commits { uncommitted() } else { unfetched };
            assessment.has_fetched_all &= unfetched.is_none() || unconsumed.is_none();
            assessment.unconsumed = assessment
                .unconsumed
                .or(unconsumed.map(|it| format!("offset {} of {}", it.offset, it.partition)));
        }
        let is_watched =
            |record: &&ScannedRecord| self.is_watched(&consumed, record.partition.topic.as_str());
        assessment.has_open_transaction =
            snapshot.records.iter().filter(is_watched).any(|it| it.outcome == TxnOutcome::Open);
        let mismatches = plan.mismatches(snapshot, baseline.map(|it| &it.snapshot));
        assessment.is_violated =
            !mismatches.iter().all(Mismatch::is_incomplete) && !assessment.has_open_transaction;
        // Without output topics to compare, the number of different records must do.
        let distinct = |of: &BrokerSnapshot| {
            let written = of
                .records
                .iter()
                .filter(is_watched)
                .filter(|it| it.is_committed() && !it.is_in(&plan.check.from));
            written
                .map(|it| (it.record.key.clone(), it.record.value.clone()))
                .collect::<BTreeSet<_>>()
                .len()
        };
        let needs_output = plan.check.from.is_empty() || !plan.check.to.is_empty();
        assessment.is_output_missing = !mismatches.is_empty()
            || match baseline {
                Some(baseline) => {
                    plan.check.to.is_empty() && distinct(snapshot) < distinct(&baseline.snapshot)
                }
                None => needs_output && distinct(snapshot) == 0,
            };
        assessment
    }
}
