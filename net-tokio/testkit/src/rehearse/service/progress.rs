//! Measures the progress of a service, and acts on the [`Decision`] whether it has finished.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Service;
use super::decision::{
    Assessment, Decision, Observation, PRODUCED_BYTES_MAX, REQUESTS_MAX, decide,
};
use crate::exactly_once_check::Mismatch;
use crate::rehearse::outcome::{BrokerSnapshot, RunOutcome};
use crate::topics::{ScannedRecord, TxnOutcome, first_unconsumed};

/// The default time without writes after which the service may have finished.
const SETTLE: Duration = Duration::from_millis(1_000);
/// The same if the service may have work that the broker does not see.
const SETTLE_UNSEEN_WORK: Duration = Duration::from_secs(2);
/// The time after which a service that does not connect is assumed to have no need to.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// The time after the last offset commit at which writes to other topics, such as metrics, stop
/// counting as work if there is no output topic.
const UNRELATED_WRITES_TIMEOUT: Duration = Duration::from_secs(15);
/// The age at which a snapshot is read again although no request has changed anything.
const SNAPSHOT_AGE_MAX: Duration = Duration::from_secs(1);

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
        self.is_reconnection_required = true;
        self.connected_us = None;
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
        let last_write_us = |is_work: &dyn Fn(&str) -> bool| {
            let last = traffic.writes.iter().rfind(|write| {
                write.offsets().is_some()
                    || write.batches().iter().any(|it| is_work(it.partition.topic.as_str()))
            })?;
            Some(last.response.map_or(last.at_us, |(at_us, _)| at_us))
        };
        let watched_us = last_write_us(&|topic| self.is_watched(&consumed, topic)).unwrap_or(0);
        let consuming_us = last_write_us(&|topic| consumed.contains(topic));
        drop(traffic);
        let time = self.since(watched_us);
        // Without an output topic, every topic is watched, and periodic writes would never end.
        if self.run.plan.check.to.is_empty()
            && let Some(consuming_us) = consuming_us
        {
            return time.max(self.since(consuming_us).saturating_sub(UNRELATED_WRITES_TIMEOUT));
        }
        time
    }

    /// Returns the time since the last rebalance. It is zero during one, or before one that a new
    /// instance is about to cause.
    fn time_without_rebalance(&self) -> Duration {
        let traffic = self.run.broker.traffic();
        let mut has_member = false;
        let mut has_new_instance = false;
        let mut last_us = None;
        for (number, instance) in &self.instances {
            if instance.is_paused {
                continue;
            }
            let process = traffic.processes.get(number);
            if process.is_some_and(|process| !process.members.is_empty()) {
                has_member = true;
            } else if instance.started.elapsed() < CONNECT_TIMEOUT {
                has_new_instance = true;
            }
            let Some(process) = process else { continue };
            if process.is_rebalancing {
                return Duration::ZERO;
            }
            last_us = last_us.max(process.assignments_us.last().copied());
        }
        drop(traffic);
        if has_member && has_new_instance {
            return Duration::ZERO;
        }
        last_us.map_or(Duration::MAX, |at_us| self.since(at_us))
    }

    fn settle_time(&self) -> Duration {
        let plan = self.run.plan;
        let baseline = self.run.baseline;
        let has_unseen_work =
            plan.check_command.is_some() || baseline.is_none_or(|it| it.consumed.is_empty());
        self.run.service.settle.unwrap_or(if has_unseen_work { SETTLE_UNSEEN_WORK } else { SETTLE })
    }

    /// Returns the time for which the connected service has not written anything.
    fn quiet_time(&self) -> Duration {
        let Some(connected_us) = self.progress.connected_us else { return Duration::ZERO };
        self.since(connected_us).min(self.time_without_writes()).min(self.time_without_rebalance())
    }

    /// Returns whether the processes that are not paused have done all that they can.
    pub(super) fn is_idle(&self) -> bool {
        self.has_connection() && self.quiet_time() >= self.settle_time()
    }

    /// Returns whether a running process is connected. A consumer counts only once it fetches,
    /// because it is also quiet while it joins its group.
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
        let is_silent = self.run.broker.traffic().silent_since_us().is_some();
        if injector.is_disrupted()
            || is_silent
            || self.ongoing.values().any(|fault| !fault.is_input_fault())
        {
            self.progress.disrupted_us = now_us;
        }
        if self.progress.is_reconnection_required || !injector.is_serving() {
            self.progress.is_reconnection_required = false;
            self.progress.disconnected_us = now_us;
            self.progress.connected_us = None;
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
        let observation = self.observe();
        let mut decision = decide(&observation, None);
        if decision == Decision::Assess {
            let is_current = self.assess().await;
            if is_current {
                decision = decide(&observation, Some(&self.progress.assessment));
            }
        }
        match decision {
            Decision::Wait | Decision::Assess => None,
            Decision::Restart => {
                self.progress.idle_restarts += 1;
                self.kill_all("it was idle without having committed its offsets").await;
                None
            }
            Decision::Finished => Some(RunOutcome::Passed),
            Decision::Hung => Some(self.hung(observation.undisrupted).await),
            Decision::TooMuchTraffic => {
                let mebibytes = PRODUCED_BYTES_MAX >> 20;
                Some(RunOutcome::Hung(format!(
                    "the service did not finish within {mebibytes} MiB of records and {REQUESTS_MAX} requests"
                )))
            }
        }
    }

    fn observe(&self) -> Observation {
        // These are separate statements, because the methods below also lock the traffic.
        let produced_bytes = self.run.broker.traffic().produced_bytes;
        let requests = self.run.broker.traffic().senders.len();
        let detects_stall = self.run.baseline.is_none() && self.run.plan.hang_timeout.is_none();
        Observation {
            produced_bytes,
            requests,
            undisrupted: self.since(self.progress.disrupted_us),
            quiet: self.quiet_time(),
            stalled: if detects_stall { Some(self.time_without_writes()) } else { None },
            has_ongoing_fault: !self.ongoing.is_empty(),
            idle_restarts: self.progress.idle_restarts,
            awaits_successor: self.has_had_leftovers && !self.has_connection(),
            has_input: !self.run.plan.check.from.is_empty(),
            hang_timeout: self.run.hang_timeout,
            settle_time: self.settle_time(),
            baseline_pause: self.run.baseline.map(|baseline| baseline.longest_pause),
        }
    }

    async fn hung(&mut self, time: Duration) -> RunOutcome {
        self.assess().await;
        let assessment = &self.progress.assessment;
        let reason = match &assessment.unconsumed {
            _ if self.run.broker.traffic().processes.is_empty() => {
                let advice = self.run.plan.advice_for_address("bootstrap");
                let mut reason = format!("it never connected to the broker; {advice}");
                if self.run.broker.address() != self.run.broker.addresses[0] {
                    reason += ", and check its credentials; a certificate must include 127.0.0.1";
                }
                reason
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
        if let Some((read_us, responses_then)) = self.progress.snapshot_read
            && responses_then == responses
            && self.since(read_us) < SNAPSHOT_AGE_MAX
        {
            return true;
        }
        let Ok(snapshot) = broker.snapshot().await else { return false };
        self.progress.assessment = self.assessment_of(&snapshot);
        self.progress.snapshot_read = Some((broker.injector.now_us(), responses));
        broker.traffic().write_responses == responses
    }

    fn assessment_of(&self, snapshot: &BrokerSnapshot) -> Assessment {
        let plan = self.run.plan;
        let baseline = self.run.baseline;
        let traffic = self.run.broker.traffic();
        let consumed = traffic.consumed_topics();
        // The topics for which the service is expected to commit offsets.
        let committed: BTreeSet<&str> = match baseline {
            Some(baseline) => baseline.consumed.iter().map(|(_, topic)| topic.as_str()).collect(),
            None => consumed.clone(),
        };
        let mut inputs = committed.clone();
        inputs.extend(plan.check.from.iter().map(String::as_str));

        let positions = traffic.fetch_positions();
        let mut assessment = Assessment { has_fetched_all: true, ..Assessment::default() };
        for topic in inputs {
            let records = snapshot.records.iter().filter(|it| it.partition.topic.as_str() == topic);
            let unfetched = first_unconsumed(records, &positions);
            let unconsumed = if committed.contains(topic) {
                first_uncommitted(snapshot, topic)
            } else {
                unfetched
            };
            let Some(record) = unconsumed else { continue };
            if unfetched.is_some() {
                assessment.has_fetched_all = false;
            }
            if assessment.unconsumed.is_none() {
                assessment.unconsumed =
                    Some(format!("offset {} of {}", record.offset, record.partition));
            }
        }

        assessment.has_open_transaction = snapshot.records.iter().any(|record| {
            record.outcome == TxnOutcome::Open
                && self.is_watched(&consumed, record.partition.topic.as_str())
        });
        let mismatches = plan.mismatches(snapshot, baseline.map(|it| &it.snapshot));
        assessment.is_violated =
            !mismatches.iter().all(Mismatch::is_incomplete) && !assessment.has_open_transaction;
        assessment.is_output_missing =
            !mismatches.is_empty() || self.has_too_few_records(snapshot, &consumed);
        assessment
    }

    /// Detects missing output from the number of distinct records, for a run that has no baseline or
    /// no output topic to compare.
    fn has_too_few_records(&self, snapshot: &BrokerSnapshot, consumed: &BTreeSet<&str>) -> bool {
        let check = &self.run.plan.check;
        let count = |snapshot: &BrokerSnapshot| {
            let mut distinct = BTreeSet::new();
            for found in &snapshot.records {
                let is_watched = self.is_watched(consumed, found.partition.topic.as_str());
                if is_watched && found.is_committed() && !found.is_in(&check.from) {
                    distinct.insert((found.record.key.as_deref(), found.record.value.as_deref()));
                }
            }
            distinct.len()
        };
        if let Some(baseline) = self.run.baseline {
            return check.to.is_empty() && count(snapshot) < count(&baseline.snapshot);
        }
        // A service with input and no output topic may write only to an external system.
        let needs_output = check.from.is_empty() || !check.to.is_empty();
        needs_output && count(snapshot) == 0
    }
}

/// Returns the first record of a topic that the most advanced group has not committed. Any group
/// counts, because the service's group id may be random.
fn first_uncommitted<'a>(snapshot: &'a BrokerSnapshot, topic: &str) -> Option<&'a ScannedRecord> {
    let records = || snapshot.records.iter().filter(|it| it.partition.topic.as_str() == topic);
    if snapshot.offsets.is_empty() {
        return first_unconsumed(records(), &BTreeMap::new());
    }
    let mut next_records = Vec::new();
    for offsets in snapshot.offsets.values() {
        // One group that has committed every record is enough.
        next_records.push(first_unconsumed(records(), offsets)?);
    }
    next_records.into_iter().max_by_key(|record| record.offset)
}
