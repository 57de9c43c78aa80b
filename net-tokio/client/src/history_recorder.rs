//! Records the operations and observations of clients as a history that the oracles can check.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{fmt, io};

use tokio::time::Instant;
use verdict_judge::history::{
    ClientId, Event, History, HistoryEntry, ObservedFetch, OpOutcome, TxnNumber, deliver,
};
use verdict_judge::oracles::{self, Violation};

/// A history that several clients write concurrently.
#[derive(Clone)]
pub struct HistoryRecorder {
    start: Instant,
    shared: Arc<Mutex<RecorderState>>,
}

#[derive(Default)]
struct RecorderState {
    history: History,
    last_app: u64,
    last_txn: TxnNumber,
}

impl Default for HistoryRecorder {
    fn default() -> Self {
        Self { start: Instant::now(), shared: Arc::default() }
    }
}

impl HistoryRecorder {
    /// Returns the microseconds since the start of the history.
    #[must_use]
    pub fn now_us(&self) -> u64 {
        let elapsed = Instant::now().saturating_duration_since(self.start);
        u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX)
    }

    /// Records an event at the current time.
    pub fn note(&self, client: ClientId, event: Event) {
        let mut shared = self.shared();
        // Read the clock under the lock, so that entries are ordered by time.
        let now_us = self.now_us();
        shared.history.push(now_us, client, event);
    }

    /// Allocates `count` unique, ascending application ids.
    #[must_use]
    pub fn next_apps(&self, count: u32) -> Vec<u64> {
        let mut shared = self.shared();
        let first = shared.last_app + 1;
        shared.last_app += u64::from(count);
        (first..=shared.last_app).collect()
    }

    /// Allocates a transaction number.
    #[must_use]
    pub fn next_txn(&self) -> TxnNumber {
        let mut shared = self.shared();
        shared.last_txn += 1;
        shared.last_txn
    }

    /// Checks the history with all oracles.
    ///
    /// # Errors
    /// The violations that were found.
    pub fn judge(&self) -> Result<HistorySummary, Vec<Violation>> {
        let shared = self.shared();
        let violations = oracles::assess_history(&shared.history).violations;
        let violations: Vec<_> = violations.into_iter().map(Violation::brief).collect();
        if violations.is_empty() { Ok(summary(&shared.history)) } else { Err(violations) }
    }

    /// Returns what the oracles can check in the history, and whether it has enough evidence.
    #[must_use]
    pub fn assess(&self) -> oracles::Assessment {
        oracles::assess_history(&self.shared().history)
    }

    /// Writes the history as JSON lines, the format that `verdict-sim check` reads.
    ///
    /// # Errors
    /// Any error from the writer.
    pub fn write(&self, mut out: impl io::Write) -> io::Result<()> {
        self.shared().history.write_json_lines(&mut out)?;
        out.flush()
    }

    /// Calls `visit` for each entry from index `start` on, and returns the index after the last
    /// entry.
    pub fn each_from(&self, start: usize, visit: impl FnMut(&HistoryEntry)) -> usize {
        let entries = &self.shared().history.entries;
        entries.iter().skip(start).for_each(visit);
        entries.len()
    }

    fn shared(&self) -> MutexGuard<'_, RecorderState> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The operation counts of a history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HistorySummary {
    /// Transactions whose commit was acknowledged.
    pub committed: usize,
    /// Transactions whose abort was acknowledged, or whose producer was fenced.
    pub aborted: usize,
    /// All other transactions. A response was lost, so they did not end or their outcome is
    /// unknown.
    pub unknown: usize,
    /// The number of records that are visible to `read_committed` at the end.
    pub records: usize,
    /// The number of Fetch responses.
    pub fetches: usize,
}

impl fmt::Display for HistorySummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { committed, aborted, unknown, records, fetches } = self;
        write!(
            f,
            "{committed} committed, {aborted} aborted, {unknown} unknown, \
             {records} records, {fetches} fetches"
        )
    }
}

impl HistoryRecorder {
    /// Waits for up to a minute until the history has a commit, so that a short run on a slow
    /// machine has something to check.
    pub async fn wait_for_commit(&self) {
        let mut has_commit = false;
        let mut next = 0;
        for _ in 0..600 {
            next = self.each_from(next, |entry| {
                has_commit |= matches!(
                    entry.event,
                    Event::Ended { commit: true, outcome: OpOutcome::Ok, .. }
                );
            });
            if has_commit {
                return;
            }
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
        tracing::warn!("no transaction committed within a minute, so no commit can be checked");
    }
}

/// Counts the operations of a history.
pub fn summary(history: &History) -> HistorySummary {
    let mut summary = HistorySummary::default();
    let mut begun = 0_usize;
    for entry in &history.entries {
        match &entry.event {
            Event::Begun { .. } => begun += 1,
            Event::Ended { commit: true, outcome: OpOutcome::Ok, .. } => summary.committed += 1,
            Event::Ended { commit: false, outcome: OpOutcome::Ok, .. }
            | Event::Ended { commit: true, outcome: OpOutcome::Failed, .. } => summary.aborted += 1,
            Event::Fetched(fetch) => {
                summary.fetches += 1;
                summary.records += final_visible_records(fetch);
            }
            _ => {}
        }
    }
    summary.unknown = begun - summary.committed - summary.aborted;
    summary
}

fn final_visible_records(fetch: &ObservedFetch) -> usize {
    if fetch.is_final && fetch.committed { deliver(fetch).len() } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn transaction(recorder: &HistoryRecorder, outcome: OpOutcome) -> u64 {
        let txn = recorder.next_txn();
        let app = recorder.next_apps(1)[0];
        recorder.note(1, Event::Begun { txn, id: 1 });
        let (part, pid, epoch, sequence) = (0, 7, 0, 0);
        recorder.note(1, Event::Sent { app, part, txn: Some(txn), pid, epoch, sequence });
        recorder.note(1, Event::SendEnded { app, outcome: OpOutcome::Ok, offset: Some(0) });
        recorder.note(1, Event::EndAsked { txn, commit: true });
        recorder.note(1, Event::Ended { txn, commit: true, outcome });
        app
    }

    fn empty_log(recorder: &HistoryRecorder) {
        for committed in [false, true] {
            let fetch = ObservedFetch {
                broker: 0,
                part: 0,
                committed,
                from: 0,
                asked_us: recorder.now_us(),
                high_watermark: 0,
                last_stable: 0,
                log_start: 0,
                aborted: Vec::new(),
                batches: Vec::new(),
                is_final: true,
            };
            recorder.note(0, Event::Fetched(Box::new(fetch)));
        }
    }

    #[test]
    fn lost_acknowledged_record_is_a_violation() {
        let recorder = HistoryRecorder::default();
        transaction(&recorder, OpOutcome::Ok);
        empty_log(&recorder);
        let violations = recorder.judge().expect_err("lost");
        assert!(violations.iter().all(|violation| violation.oracle == 1), "{violations:?}");
    }

    #[test]
    fn history_without_violations_is_summarized() {
        let recorder = HistoryRecorder::default();
        let txn = recorder.next_txn();
        recorder.note(1, Event::Begun { txn, id: 1 });
        empty_log(&recorder);
        let expected = HistorySummary { unknown: 1, fetches: 2, ..HistorySummary::default() };
        assert_eq!(recorder.judge(), Ok(expected));
    }

    #[test]
    fn application_ids_ascend() {
        let recorder = HistoryRecorder::default();
        assert_eq!(recorder.next_apps(2), [1, 2]);
        assert_eq!(recorder.next_apps(1), [3]);
    }
}
