//! Measures client stalls from the history while it is being recorded.
//!
//! A producer makes progress when it successfully commits or aborts a transaction. The consumer
//! makes progress in a partition when it sees a higher last stable offset, so a hanging transaction
//! also counts as a stall.

use std::collections::BTreeMap;
use std::time::Duration;
use std::{fmt, io, mem};

use verdict_client::history_recorder::HistoryRecorder;
use verdict_judge::history::{ClientId, Event, HistoryEntry, OpOutcome, PartitionNumber};

/// The interval at which progress is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum TrackedClient {
    Producer(ClientId),
    Consumer(PartitionNumber),
}

impl fmt::Display for TrackedClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Producer(client) => write!(f, "producer {client}"),
            Self::Consumer(part) => write!(f, "the consumer of partition {part}"),
        }
    }
}

/// The longest times for which a client made no progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct StallTimes {
    pub(super) total: Duration,
    /// The longest stall, counting only the time after the fault was healed.
    pub(super) after_fault: Duration,
}

impl StallTimes {
    pub(super) fn update_max(&mut self, other: Self) {
        self.total = self.total.max(other.total);
        self.after_fault = self.after_fault.max(other.after_fault);
    }
}

pub(super) struct StallTracker {
    recorder: HistoryRecorder,
    /// The time after which a stalled client fails the run.
    timeout: Duration,
    /// The number of history entries processed so far.
    read: usize,
    last_progress_us: BTreeMap<TrackedClient, u64>,
    last_stable_offsets: BTreeMap<PartitionNumber, i64>,
    healed_us: Option<u64>,
    longest: StallTimes,
}

impl StallTracker {
    pub(super) fn new(
        recorder: &HistoryRecorder,
        producers: ClientId,
        partitions: PartitionNumber,
        timeout: Duration,
    ) -> Self {
        let all = (1..=producers)
            .map(TrackedClient::Producer)
            .chain((0..partitions).map(TrackedClient::Consumer));
        Self {
            recorder: recorder.clone(),
            timeout,
            read: 0,
            last_progress_us: all.map(|tracked| (tracked, 0)).collect(),
            last_stable_offsets: BTreeMap::new(),
            healed_us: None,
            longest: StallTimes::default(),
        }
    }

    /// Records that the fault has just been healed.
    pub(super) fn mark_healed(&mut self) {
        self.healed_us = Some(self.recorder.now_us());
    }

    /// Returns the longest stalls among those that have ended since the last call.
    pub(super) fn take(&mut self) -> StallTimes {
        self.healed_us = None;
        mem::take(&mut self.longest)
    }

    /// Waits until every client has made progress after the time of the call.
    pub(super) async fn wait_for_progress(&mut self) -> io::Result<()> {
        let recorder = self.recorder.clone();
        let since_us = recorder.now_us();
        loop {
            self.read = recorder.each_from(self.read, |entry| self.on_entry(entry));
            let stalled = self.last_progress_us.iter().find(|(_, at_us)| **at_us <= since_us);
            let Some((tracked, _)) = stalled else { return Ok(()) };
            if Duration::from_micros(recorder.now_us() - since_us) > self.timeout {
                let seconds = self.timeout.as_secs();
                return Err(io::Error::other(format!(
                    "{tracked} made no progress for {seconds} s"
                )));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn on_entry(&mut self, entry: &HistoryEntry) {
        let tracked = match &entry.event {
            Event::Ended { outcome: OpOutcome::Ok, .. } => TrackedClient::Producer(entry.client),
            Event::Fetched(fetch) => {
                let stable = self.last_stable_offsets.entry(fetch.part).or_default();
                if fetch.last_stable <= *stable {
                    return;
                }
                *stable = fetch.last_stable;
                TrackedClient::Consumer(fetch.part)
            }
            _ => return,
        };
        // Group members also wait for rebalances, so they are not tracked.
        let Some(last_us) = self.last_progress_us.get_mut(&tracked) else { return };
        let before_us = mem::replace(last_us, entry.at_us);
        let since = |us: u64| Duration::from_micros(entry.at_us.saturating_sub(us));
        let after_fault = self.healed_us.map_or(Duration::ZERO, |us| since(us.max(before_us)));
        self.longest.update_max(StallTimes { total: since(before_us), after_fault });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stall_ends_only_when_the_same_client_succeeds() {
        let mut tracker = StallTracker::new(&HistoryRecorder::default(), 2, 0, Duration::ZERO);
        tracker.healed_us = Some(70);
        for (at_us, client, outcome) in [
            (10, 1, OpOutcome::Ok),
            (40, 2, OpOutcome::Ok),
            (50, 1, OpOutcome::Maybe),
            (90, 1, OpOutcome::Ok),
        ] {
            let event = Event::Ended { txn: 1, commit: true, outcome };
            tracker.on_entry(&HistoryEntry { at_us, client, event });
        }
        let [total, after_fault] = [80, 20].map(Duration::from_micros);
        assert_eq!(tracker.take(), StallTimes { total, after_fault });
        assert_eq!(tracker.take(), StallTimes::default());
    }

    #[tokio::test]
    async fn client_without_progress_is_named_in_the_error() {
        let mut tracker = StallTracker::new(&HistoryRecorder::default(), 1, 0, Duration::ZERO);
        let error = tracker.wait_for_progress().await.expect_err("no producer is running");
        assert!(error.to_string().starts_with("producer 1 "), "{error}");
    }
}
