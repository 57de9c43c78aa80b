//! Decides when a service has finished: it is connected, its output is quiet, no transaction is
//! open, and it has consumed its input. This module reads no clock and performs no I/O.
//!
//! A wrong "finished" would blame a slow service for missing output. The wait is therefore short
//! only if the output is already complete.

use std::time::Duration;

/// The time without writes after which output that is missing counts as lost.
const MISSING_OUTPUT_TIMEOUT: Duration = Duration::from_secs(8);
/// The same for a service without an input topic, whose offsets cannot show that it is done. It
/// exceeds librdkafka's `reconnect.backoff.max.ms`.
const MISSING_OUTPUT_TIMEOUT_WITHOUT_INPUT: Duration = Duration::from_secs(20);
/// The time that the run without faults waits for an offset commit. It exceeds the default
/// `commit.interval.ms` of Kafka Streams.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(35);
/// The time without writes after which the run without faults counts as hung.
const BASELINE_STALL_TIMEOUT: Duration = Duration::from_secs(90);
/// The limits on the traffic that a run records.
pub(super) const PRODUCED_BYTES_MAX: usize = 512 << 20;
pub(super) const REQUESTS_MAX: usize = 1_000_000;
/// The number of times that an idle service is restarted to make it commit its offsets.
const IDLE_RESTARTS_MAX: u32 = 2;

/// What a snapshot shows.
#[derive(Clone, Default)]
pub(super) struct Assessment {
    /// A description of the first record that the service has not consumed.
    pub(super) unconsumed: Option<String>,
    /// Whether it has at least fetched all records.
    pub(super) has_fetched_all: bool,
    pub(super) has_open_transaction: bool,
    pub(super) is_output_missing: bool,
    /// Whether the output has a mismatch that more output cannot resolve.
    pub(super) is_violated: bool,
}

/// What is known about a run without reading a snapshot.
#[derive(Clone, Copy, Default)]
pub(super) struct Observation {
    pub(super) produced_bytes: usize,
    pub(super) requests: usize,
    /// The time since a fault was last active.
    pub(super) undisrupted: Duration,
    /// The time for which the connected service has neither written nor rebalanced.
    pub(super) quiet: Duration,
    /// The time since the last write. Only a run without a baseline and without `--hang` measures
    /// it, because its hang timeout is very long.
    pub(super) stalled: Option<Duration>,
    pub(super) has_ongoing_fault: bool,
    pub(super) idle_restarts: u32,
    /// Whether no process is consuming after a kill that left its session behind.
    pub(super) awaits_successor: bool,
    pub(super) has_input: bool,
    pub(super) hang_timeout: Duration,
    pub(super) settle_time: Duration,
    /// The longest time between two writes of the run without faults, or `None` in that run.
    pub(super) baseline_pause: Option<Duration>,
}

/// What the supervisor does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Wait,
    /// Read a snapshot, and decide again with its assessment.
    Assess,
    /// Restart the service, which is idle without having committed its offsets.
    Restart,
    /// The output can be checked. It is not necessarily correct.
    Finished,
    Hung,
    TooMuchTraffic,
}

/// Decides whether a service has finished. A snapshot reads all topics, so the caller passes an
/// assessment only after [`Decision::Assess`].
pub(super) fn decide(run: &Observation, assessment: Option<&Assessment>) -> Decision {
    if run.produced_bytes > PRODUCED_BYTES_MAX || run.requests > REQUESTS_MAX {
        return Decision::TooMuchTraffic;
    }
    // The service is not expected to work during a fault, so only the time after it counts.
    let stalled = run.stalled.unwrap_or_default().min(run.undisrupted);
    let quiet = run.quiet.min(run.undisrupted);
    if run.undisrupted > run.hang_timeout || stalled > BASELINE_STALL_TIMEOUT {
        return Decision::Hung;
    }
    if quiet < run.settle_time || run.has_ongoing_fault {
        return Decision::Wait;
    }
    let Some(assessment) = assessment else { return Decision::Assess };

    let finish_after = |timeout| if quiet > timeout { Decision::Finished } else { Decision::Wait };
    let has_consumed_all = assessment.unconsumed.is_none();
    if assessment.is_violated {
        // More output cannot change the result, so the remaining input gets only a short wait.
        if has_consumed_all {
            return Decision::Finished;
        }
        return finish_after(MISSING_OUTPUT_TIMEOUT);
    }
    if assessment.has_open_transaction {
        return Decision::Wait;
    }
    // A service that paused in the run without faults may pause again.
    let pause = run.baseline_pause.unwrap_or_default() * 2;
    if has_consumed_all {
        if !assessment.is_output_missing {
            return Decision::Finished;
        }
        let timeout = if run.has_input {
            MISSING_OUTPUT_TIMEOUT
        } else {
            MISSING_OUTPUT_TIMEOUT_WITHOUT_INPUT
        };
        return finish_after(timeout.max(pause));
    }
    if !assessment.has_fetched_all {
        return Decision::Wait;
    }
    if run.baseline_pause.is_none() {
        // If no commit follows, the service keeps its offsets elsewhere.
        return finish_after(COMMIT_TIMEOUT);
    }
    // It would read the uncommitted records again after its next restart, so that is part of the run.
    let is_idle = !assessment.is_output_missing && quiet > MISSING_OUTPUT_TIMEOUT.max(pause);
    // A restart would hide that the old session has stopped the successor for good.
    if is_idle && !run.awaits_successor && run.idle_restarts < IDLE_RESTARTS_MAX {
        Decision::Restart
    } else {
        Decision::Wait
    }
}

#[cfg(test)]
mod tests {
    use super::Decision::{Assess, Finished, Hung, Restart, TooMuchTraffic, Wait};
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn run() -> Observation {
        Observation {
            undisrupted: SECOND * 100,
            quiet: SECOND * 100,
            has_input: true,
            hang_timeout: SECOND * 100,
            settle_time: SECOND,
            baseline_pause: Some(SECOND),
            ..Observation::default()
        }
    }

    fn complete() -> Assessment {
        Assessment { has_fetched_all: true, ..Assessment::default() }
    }

    fn uncommitted() -> Assessment {
        Assessment { unconsumed: Some("offset 0 of in-0".to_owned()), ..complete() }
    }

    /// Returns the first quiet second, up to 100, at which the supervisor stops waiting.
    fn first_action(run: Observation, assessment: &Assessment) -> Option<(u32, Decision)> {
        let at = |second| decide(&Observation { quiet: SECOND * second, ..run }, Some(assessment));
        (0..=100).map(|second| (second, at(second))).find(|(_, decision)| *decision != Wait)
    }

    #[test]
    fn snapshot_is_read_only_after_faults_and_writes_have_settled() {
        assert_eq!(decide(&run(), None), Assess);
        assert_eq!(decide(&Observation { quiet: SECOND / 2, ..run() }, None), Wait);
        assert_eq!(decide(&Observation { undisrupted: SECOND / 2, ..run() }, None), Wait);
        assert_eq!(decide(&Observation { has_ongoing_fault: true, ..run() }, None), Wait);
    }

    #[test]
    fn limits_end_the_run() {
        let table = [
            (Observation { requests: REQUESTS_MAX + 1, ..run() }, TooMuchTraffic),
            (Observation { produced_bytes: PRODUCED_BYTES_MAX + 1, ..run() }, TooMuchTraffic),
            (Observation { undisrupted: SECOND * 101, ..run() }, Hung),
            (Observation { stalled: Some(SECOND * 91), ..run() }, Hung),
            (Observation { stalled: Some(SECOND * 90), ..run() }, Assess),
            (Observation { stalled: Some(SECOND * 91), undisrupted: SECOND, ..run() }, Assess),
        ];
        for (run, expected) in table {
            assert_eq!(decide(&run, None), expected);
        }
    }

    #[test]
    fn missing_output_extends_the_wait() {
        assert_eq!(first_action(run(), &complete()), Some((1, Finished)));
        let missing = Assessment { is_output_missing: true, ..complete() };
        assert_eq!(first_action(run(), &missing), Some((9, Finished)));
        let source = Observation { has_input: false, ..run() };
        assert_eq!(first_action(source, &missing), Some((21, Finished)));
        let slow = Observation { baseline_pause: Some(SECOND * 15), ..run() };
        assert_eq!(first_action(slow, &missing), Some((31, Finished)));
    }

    #[test]
    fn violation_finishes_even_with_unconsumed_input() {
        for (assessment, second) in [(complete(), 1), (uncommitted(), 9)] {
            let violated = Assessment { is_violated: true, ..assessment };
            assert_eq!(first_action(run(), &violated), Some((second, Finished)));
        }
    }

    #[test]
    fn service_with_remaining_work_does_not_finish() {
        for assessment in [
            Assessment { has_open_transaction: true, ..complete() },
            Assessment { has_fetched_all: false, ..uncommitted() },
            Assessment { is_output_missing: true, ..uncommitted() },
        ] {
            assert_eq!(first_action(run(), &assessment), None);
        }
    }

    #[test]
    fn successor_that_never_consumes_is_not_restarted() {
        let stuck = Observation { awaits_successor: true, ..run() };
        assert_eq!(first_action(stuck, &uncommitted()), None);
    }

    #[test]
    fn uncommitted_offsets_cause_restarts_except_in_the_first_run() {
        assert_eq!(first_action(run(), &uncommitted()), Some((9, Restart)));
        let restarted = Observation { idle_restarts: IDLE_RESTARTS_MAX, ..run() };
        assert_eq!(first_action(restarted, &uncommitted()), None);
        let first = Observation { baseline_pause: None, ..run() };
        assert_eq!(first_action(first, &uncommitted()), Some((36, Finished)));
    }
}
