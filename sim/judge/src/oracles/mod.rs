//! The oracles. Each checks a history against one guarantee of an exactly-once broker.
//!
//! If a broker without a durability guarantee lost power, they check the history without the
//! invalidated events ([`History::without_losses`]).
//!
//! A compacted topic may lack the records that compaction is allowed to remove: see `compaction`.
//!
//! The oracles use only what clients observed and the final contents of the logs, never the
//! broker's internal state, and depend only on [`crate::history`].
//! `catalog` lists them.

mod account;
mod authorization;
mod catalog;
mod compaction;
mod conformance;
mod coordinator;
mod decision;
mod duplicates;
mod durability;
mod epochs;
mod evidence;
mod explanation;
mod fence;
mod file_regions;
mod group_members;
mod group_offsets;
mod group_partition_ownership;
mod history_index;
mod internal_records;
mod leader_epochs;
mod liveness;
mod log_start;
mod lso;
mod order;
mod shadow_recovery;
mod share;
mod spurious_errors;
mod streams;
mod tally;
#[cfg(test)]
mod tests;
mod two_phase;
mod unknown_files;
mod visibility;

use core::fmt;

pub use self::account::{Account, Occurrences};
pub use self::catalog::{Oracle, oracle_label};
pub use self::conformance::HarnessCheck;
pub use self::evidence::Incomplete;
use self::explanation::{INVARIANT_LABEL, Invariant, OBSERVED_LABEL, Report};
pub use self::history_index::HistoryIndex;
pub use self::tally::{Subject, Tally};
use crate::history::{Event, Exemption, History};

/// A violated guarantee.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The oracle's number: 5 for O5.
    pub oracle: u8,
    /// A description of what was observed. An explanation follows on
    /// indented lines.
    pub what: String,
}

impl Violation {
    /// Returns the oracle's name, for example `atomicity` for O5.
    #[must_use]
    pub fn oracle_name(&self) -> &'static str {
        catalog::name_of(self.oracle)
    }

    /// Returns the first line of the description.
    #[must_use]
    pub fn summary(&self) -> &str {
        self.what.lines().next().unwrap_or_default()
    }

    /// Returns the violation without its explanation.
    #[must_use]
    pub fn brief(self) -> Self {
        Self { what: self.summary().to_owned(), ..self }
    }

    /// Returns a text that two violations share if the same check of the same oracle reported them,
    /// whichever records, offsets and times they concern.
    #[must_use]
    pub fn kind(&self) -> String {
        let line = |label| self.what.lines().find_map(|line| line.strip_prefix(label));
        let mut kind = format!("O{}: {}", self.oracle, line(INVARIANT_LABEL).unwrap_or_default());
        if line(OBSERVED_LABEL).is_none() {
            // The harness made this check and wrote the message. Its first clause names the check,
            // and the values follow.
            let clause = self.summary().split([';', ',', '{', '[', '(']).next().unwrap_or_default();
            let words = clause.split_whitespace().filter(|word| !word.contains(char::is_numeric));
            kind.extend(words.flat_map(|word| [" ", word]));
        }
        kind
    }

    /// Returns whether this is a liveness violation rather than a safety violation.
    #[must_use]
    pub const fn is_liveness(&self) -> bool {
        self.oracle == Oracle::Liveness.number()
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{}] {}", self.oracle_name(), self.what)
    }
}

/// Collects the violations that the oracles report.
#[derive(Default)]
struct Violations(Vec<(Invariant, Report)>);

impl Violations {
    /// Adds a violation. Only the first three of each oracle are kept.
    fn add(&mut self, invariant: Invariant, report: impl FnOnce() -> Report) {
        if self.0.iter().filter(|(found, _)| found.oracle == invariant.oracle).count() < 3 {
            self.0.push((invariant, report()));
        }
    }
}

/// The result of checking a history.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Assessment {
    /// The violations. Each description has a summary in its first line. It continues with the invariant,
    /// the expected and observed values, the clients and records concerned, and the events that led to it.
    pub violations: Vec<Violation>,
    /// Set if the history has too little evidence to pass.
    pub incomplete: Option<Incomplete>,
    /// What the history exercised and the oracles checked.
    pub account: Account,
}

/// Lists the last writes of a history, or those of one producer id, and the restarts among them. A harness
/// adds these lines to a failure that no oracle has reported.
#[doc(hidden)]
#[must_use]
pub fn last_writes(history: &History, producer: Option<i64>) -> String {
    let mut requests = verdict_collections::ChunkSet::new();
    for entry in &history.entries {
        if let Event::TxnAsked { request, pid, .. } = entry.event
            && producer.is_none_or(|wanted| wanted == pid)
        {
            requests.insert(request);
        }
    }
    let report = Report::new(String::new()).events(10, u64::MAX, move |event| match event {
        Event::TxnAsked { request, .. } | Event::TxnAnswered { request, .. } => {
            requests.contains(request)
        }
        Event::Sent { pid, txn: None, .. } => producer.is_none_or(|wanted| wanted == *pid),
        _ => false,
    });
    report
        .events(2, u64::MAX, |event| *event == Event::Served)
        .event_lines(&HistoryIndex::of(history))
}

/// Checks a history with all oracles, and returns the violations and how much was checked.
#[must_use]
pub fn assess_history(history: &History) -> Assessment {
    let without_losses = history.without_losses();
    let index = HistoryIndex::of(without_losses.as_ref().unwrap_or(history));
    let mut violations = Violations::default();
    index.exempts(Exemption::PowerLoss, without_losses.is_some());
    durability::check(&index, &mut violations);
    compaction::check(&index, &mut violations);
    log_start::check(&index, &mut violations);
    duplicates::check(&index, &mut violations);
    order::check(&index, &mut violations);
    visibility::check(&index, &mut violations);
    lso::check(&index, &mut violations);
    decision::check(&index, &mut violations);
    epochs::check(&index, &mut violations);
    leader_epochs::check(&index, &mut violations);
    fence::check(&index, &mut violations);
    group_offsets::check(&index, &mut violations);
    group_members::check(&index, &mut violations);
    group_partition_ownership::check(&index, &mut violations);
    shadow_recovery::check(&index, &mut violations);
    spurious_errors::check(&index, &mut violations);
    two_phase::check(&index, &mut violations);
    file_regions::check(&index, &mut violations);
    unknown_files::check(&index, &mut violations);
    internal_records::check(&index, &mut violations);
    authorization::check(&index, &mut violations);
    share::check(&index, &mut violations);
    streams::check(&index, &mut violations);
    conformance::check(&index, &mut violations);
    coordinator::check(&index, &mut violations);
    liveness::check(&index, &mut violations);
    let to_violation = |(invariant, report): (Invariant, Report)| Violation {
        oracle: invariant.oracle.number(),
        what: report.explain(invariant, &index),
    };
    Assessment {
        violations: violations.0.into_iter().map(to_violation).collect(),
        incomplete: evidence::missing(&index),
        account: Account::of(&index, history),
    }
}
