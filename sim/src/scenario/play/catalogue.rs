//! The known failures in the menu of `play`, from `scenarios/catalogue`.

/// A known failure and the setting that prevents it.
pub(super) struct Entry {
    pub(super) name: &'static str,
    pub(super) protection: &'static str,
    counterexample: &'static str,
    protected: &'static str,
    /// The corresponding faults, if the protected workload lacks a trigger of the counterexample.
    protected_faults: Option<&'static str>,
}

macro_rules! entry {
    ($name:literal, $protection:literal) => {
        Entry {
            name: $name,
            protection: $protection,
            protected_faults: None,
            counterexample: include_str!(concat!(
                "../../../../scenarios/catalogue/",
                $name,
                ".found.toml"
            )),
            protected: include_str!(concat!(
                "../../../../scenarios/catalogue/",
                $name,
                ".protected.toml"
            )),
        }
    };
}

/// Delivers the first EndTxn within the next transaction. Version 2 has no AddPartitionsToTxn.
const LATE_END_TXN: &str = "[[fault]]\nat = { request = 'EndTxn' }\ndo = 'hold-request'\n\
    [[fault]]\nat = { response = 'Produce' }\nnth = 2\ndo = 'release-request'";

pub(super) const ENTRIES: [Entry; 21] = [
    entry!("duplicate", "idempotence"),
    entry!("partial-write", "a transaction"),
    entry!("hanging-transaction", "partition verification"),
    entry!("late-offset-commit", "partition verification"),
    Entry {
        protected_faults: Some(LATE_END_TXN),
        ..entry!("torn-transaction", "transaction version 2")
    },
    Entry {
        protected_faults: Some(LATE_END_TXN),
        ..entry!("aborted-read", "transaction version 2")
    },
    entry!("late-marker", "WriteTxnMarkers v2"),
    entry!("zombie-consumer", "group metadata in the commit"),
    entry!("unstable-offset", "require_stable"),
    entry!("commit-after-timeout", "two-phase commit"),
    entry!("offsets-outside-transaction", "offsets in the transaction"),
    entry!("uncommitted-second-stage", "read_committed"),
    entry!("no-rewind-after-abort", "a rewind after the abort"),
    entry!("new-id-at-each-start", "a stable transactional ID"),
    entry!("retry-after-unknown-commit", "a retry of only the commit"),
    entry!("side-effect-in-transaction", "an idempotency key"),
    entry!("state-survives-abort", "a store that discards aborted changes"),
    entry!("retry-topic-reorders-key", "a retry in place"),
    entry!("dead-letter-outside-transaction", "the dead letter in the transaction"),
    entry!("parallel-workers-commit-ahead", "a commit of the lowest unfinished offset"),
    Entry {
        protected_faults: Some(
            "[[fault]]\nat = { step = 'side-effect' }\ndo = 'crash-client billing'",
        ),
        ..entry!("share-consumer-repeats-output", "an idempotent side effect")
    },
];

impl Entry {
    /// Returns the counterexample, or the protected workload with the same faults.
    pub(super) fn scenario(&self, is_protected: bool) -> String {
        if !is_protected {
            return self.counterexample.to_owned();
        }
        let start = self.counterexample.find("[[fault]]").unwrap_or(self.counterexample.len());
        let faults = self.protected_faults.unwrap_or(&self.counterexample[start..]);
        format!("{}\n[search]\n\n{faults}", self.protected)
    }

    /// Returns the sentences that describe the faults.
    pub(super) fn faults(&self) -> Vec<&'static str> {
        self.counterexample.lines().filter_map(|line| line.strip_prefix("# ")).collect()
    }
}
