//! Counts what histories exercised and what the oracles checked in them.

use core::fmt;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::HistoryIndex;
use super::catalog::{Oracle, oracle_label};
use super::tally::{self, Subject, Tally};
use crate::history::{Event, Exemption, History, OpOutcome};

/// How often something happened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Occurrences {
    /// The number of occurrences.
    pub total: u64,
    /// The number of runs with at least one.
    pub runs: u64,
}

impl Occurrences {
    const fn count_in_one_run(&mut self) {
        self.total += 1;
        self.runs = 1;
    }

    const fn add(&mut self, other: Self) {
        self.total = self.total.saturating_add(other.total);
        self.runs = self.runs.saturating_add(other.runs);
    }
}

/// What one or more runs exercised, and what the oracles checked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Account {
    /// The number of runs.
    pub runs: u64,
    /// Commits that were acknowledged before fault injection stopped.
    pub commits: Occurrences,
    /// Crashes and shutdowns of brokers before the final read.
    pub restarts: Occurrences,
    /// Transactions that a coordinator found in PrepareCommit when it loaded its log.
    pub recoveries: Occurrences,
    /// Requests that were rejected because of their producer epoch.
    pub fenced_producers: Occurrences,
    /// Offset commits that were rejected because the group had moved on without their member.
    pub fenced_members: Occurrences,
    /// For each oracle, starting with O1, the runs that gave it something to check.
    pub checked: Vec<u64>,
    /// The runs in which each exemption was applied.
    pub exemptions: BTreeMap<Exemption, u64>,
    /// The records and requests that the oracles judged.
    pub judged: BTreeMap<Subject, Tally>,
}

impl Account {
    /// Counts one history, after the oracles have run. `whole` includes what power losses undid.
    pub(super) fn of(index: &HistoryIndex<'_>, whole: &History) -> Self {
        let mut account = Self { runs: 1, checked: vec![0; Oracle::ALL.len()], ..Self::default() };
        account.count_work(index);
        for entry in index.intact {
            oracles_of(&entry.event).iter().for_each(|&oracle| account.set_checked(oracle));
        }
        account.count_final_logs(index);
        let applied = Exemption::ALL.iter().filter(|&&exemption| index.has_applied(exemption));
        account.exemptions.extend(applied.map(|&exemption| (exemption, 1)));
        account.judged = index.tallies.take();
        for (subject, count) in tally::items(whole) {
            account.judged.entry(subject).or_default().total += count as u64;
        }
        account
    }

    fn set_checked(&mut self, oracle: u8) {
        if let Some(runs) = self.checked.get_mut(usize::from(oracle).wrapping_sub(1)) {
            *runs = 1;
        }
    }

    fn count_work(&mut self, index: &HistoryIndex<'_>) {
        let mut has_faults = true;
        for entry in &index.history.entries {
            match &entry.event {
                Event::Healed => has_faults = false,
                Event::Ended { commit: true, outcome: OpOutcome::Ok, .. } if has_faults => {
                    self.commits.count_in_one_run();
                }
                Event::Crashed => self.restarts.count_in_one_run(),
                Event::CommitRecovered => self.recoveries.count_in_one_run(),
                Event::Fenced { member: false } => self.fenced_producers.count_in_one_run(),
                Event::Fenced { member: true } => self.fenced_members.count_in_one_run(),
                // The scripted checks that follow are not part of the workload.
                Event::Fetched(fetch) if fetch.is_final => return,
                _ => {}
            }
        }
    }

    fn count_final_logs(&mut self, index: &HistoryIndex<'_>) {
        if !index.has_logs() {
            return;
        }
        let spans = || index.logs.values().flat_map(|log| &log.spans);
        let has_records = index.logs.values().any(|log| !log.batches.is_empty());
        let has_transactions = spans().next().is_some();
        let has_aborts = spans().any(|span| matches!(span.marker, Some((_, false))));
        let spans_partitions = index.txns.values().any(|txn| {
            let records = txn.apps.iter().filter_map(|app| index.apps.get(app));
            let mut acknowledged = records.filter(|record| record.outcome == OpOutcome::Ok);
            let first = acknowledged.next().map(|record| record.part);
            acknowledged.any(|record| Some(record.part) != first)
        });
        let inputs: [(bool, &[u8]); 4] = [
            (has_records, &[1, 2, 3, 9, 14]),
            (has_transactions, &[4, 6, 8]),
            (spans_partitions, &[5]),
            (has_aborts, &[7]),
        ];
        for (_, oracles) in inputs.into_iter().filter(|(has_input, _)| *has_input) {
            oracles.iter().for_each(|&oracle| self.set_checked(oracle));
        }
        if index.has_zombie_writes.get() {
            self.set_checked(10);
        }
    }

    /// Adds the counts of other runs.
    pub fn add(&mut self, other: &Self) {
        self.runs += other.runs;
        self.commits.add(other.commits);
        self.restarts.add(other.restarts);
        self.recoveries.add(other.recoveries);
        self.fenced_producers.add(other.fenced_producers);
        self.fenced_members.add(other.fenced_members);
        self.checked.resize(Oracle::ALL.len(), 0);
        self.checked.iter_mut().zip(&other.checked).for_each(|(sum, runs)| *sum += runs);
        for (&exemption, runs) in &other.exemptions {
            *self.exemptions.entry(exemption).or_default() += runs;
        }
        for (&subject, tally) in &other.judged {
            let sum = self.judged.entry(subject).or_default();
            sum.judged = sum.judged.saturating_add(tally.judged);
            sum.total = sum.total.saturating_add(tally.total);
        }
    }

    /// Returns whether an oracle, numbered from 1, had something to check.
    #[must_use]
    pub fn has_checked(&self, oracle: u8) -> bool {
        self.checked.get(usize::from(oracle).wrapping_sub(1)).is_some_and(|runs| *runs > 0)
    }

    /// Returns a short form of the report, which names only the oracles that had nothing to check.
    #[must_use]
    pub fn summary(&self) -> String {
        let idle = (1..=Oracle::ALL.len() as u8).filter(|oracle| !self.has_checked(*oracle));
        self.summary_with(Some(&Vec::from_iter(idle.map(oracle_label))))
    }

    /// Returns the [`Self::summary`] for a reader who tests an application, and not the broker.
    #[doc(hidden)]
    #[must_use]
    pub fn summary_without_oracles(&self) -> String {
        self.summary_with(None)
    }

    fn summary_with(&self, idle: Option<&[String]>) -> String {
        let mut text = format!(
            "exercised: {} commits, {} broker restarts, {} recoveries from PrepareCommit, {} fenced requests",
            self.commits.total,
            self.restarts.total,
            self.recoveries.total,
            self.fenced_producers.total.saturating_add(self.fenced_members.total)
        );
        // Writing to a string cannot fail.
        if let Some(idle) = idle {
            let _ = write_list(&mut text, "nothing to check", idle);
        }
        if !self.exemptions.is_empty() {
            let _ = write_list(&mut text, "runs with exemptions", &self.applied_exemptions());
        }
        text
    }

    fn applied_exemptions(&self) -> Vec<String> {
        self.exemptions.iter().map(|(it, runs)| format!("{} {runs}", it.name())).collect()
    }

    /// Returns a number of runs as a percentage of all runs, rounded down.
    #[must_use]
    pub fn percent(&self, runs: u64) -> u64 {
        runs.saturating_mul(100) / self.runs.max(1)
    }
}

/// Returns the oracles that check an event without the final logs.
const fn oracles_of(event: &Event) -> &[u8] {
    match event {
        Event::OffsetSeen { offset: 0.., .. } | Event::Held { .. } => &[11],
        Event::Recovered { .. } => &[12],
        Event::TxnAnswered { .. } => &[13],
        Event::Decided { .. } => &[15],
        Event::Tried { .. } => &[19],
        Event::Share(crate::history::ShareEvent::Delivered { .. }) => &[26],
        Event::Streams(heartbeat) if !heartbeat.tasks.is_empty() => &[27],
        Event::Checked { oracle } => core::slice::from_ref(oracle),
        _ => &[],
    }
}

/// Writes a labelled list in lines of limited length.
fn write_list(f: &mut dyn fmt::Write, label: &str, items: &[String]) -> fmt::Result {
    write!(f, "\n{label}:")?;
    if items.is_empty() {
        return f.write_str(" none");
    }
    let mut column = label.len();
    for (at, item) in items.iter().enumerate() {
        column += item.len() + 2;
        if column > 98 {
            f.write_str("\n ")?;
            column = item.len() + 2;
        }
        write!(f, " {item}{}", if at + 1 < items.len() { "," } else { "" })?;
    }
    Ok(())
}

impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_single = self.runs == 1;
        f.write_str("exercised:")?;
        for (name, count) in [
            ("transactions committed during the workload", self.commits),
            ("broker crashes and restarts", self.restarts),
            ("observed recoveries from PrepareCommit", self.recoveries),
            ("requests of fenced producers rejected", self.fenced_producers),
            ("commits of zombie group members rejected", self.fenced_members),
        ] {
            // A harness outside the simulator cannot observe all of these.
            if is_single && count.total == 0 {
                continue;
            }
            write!(f, "\n  {:>8} {name}", count.total)?;
            if !is_single {
                write!(f, ", in {}% of {} runs", self.percent(count.runs), self.runs)?;
            }
        }
        let mut checked = Vec::new();
        let mut skipped = Vec::new();
        for (oracle, &runs) in Oracle::ALL.iter().zip(&self.checked) {
            let name = oracle.name();
            if runs == 0 {
                skipped.push(name.to_owned());
            } else if is_single {
                checked.push(name.to_owned());
            } else {
                checked.push(format!("{name} {runs}/{}", self.runs.saturating_sub(runs)));
            }
        }
        write_list(f, if is_single { "checked" } else { "runs checked/skipped" }, &checked)?;
        write_list(f, "nothing to check", &skipped)?;
        for (subject, tally) in self.judged.iter().filter(|(_, tally)| tally.total > 0) {
            // The report of a single run stays short.
            if !is_single || tally.judged < tally.total {
                let subject = subject.description();
                write!(f, "\njudged {}% of {} {subject}", tally.percent(), tally.total)?;
            }
        }
        write_list(f, "runs with exemptions", &self.applied_exemptions())
    }
}
