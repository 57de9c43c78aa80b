//! The name and the guarantee of each oracle. The manual's table is generated from them.

macro_rules! oracles {
    ($($variant:ident $name:literal $guarantee:literal)*) => {
        /// A guarantee that is checked. Its number, as in `O5`, is an alias of its name.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Oracle { $(#[doc = $guarantee] $variant,)* }

        impl Oracle {
            /// All oracles, starting with O1.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];
            #[cfg(test)]
            const GUARANTEES: &'static [&'static str] = &[$($guarantee,)*];

            /// Returns the name, such as `atomicity`.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }
        }
    };
}

oracles! {
    Durability "durability" "no acknowledged record is lost or preceded by an offset gap"
    Duplicates "duplicates" "no record appears twice"
    Ordering "ordering" "a producer's records appear in each partition in send order"
    Isolation "isolation" "read_committed returns no record of an open or aborted transaction"
    Atomicity "atomicity" "a transaction is visible in all its partitions or in none"
    LastStableOffset "last-stable-offset" "the LSO is the first offset of the oldest open transaction or the high watermark, and never decreases"
    AbortedTransactions "aborted-transactions" "a Fetch response lists every relevant aborted transaction and hides no other record"
    StableDecisions "stable-decisions" "an acknowledged commit or abort is never reversed"
    Epochs "epochs" "producer, coordinator and leader epochs never decrease, and a transaction has one outcome"
    Fencing "fencing" "once a new epoch is acknowledged, no write from an older epoch is accepted"
    Groups "groups" "offsets commit atomically with their transaction, each consumed record is processed once, and a partition has one owner"
    Recovery "recovery" "a node started from only the durable data serves everything that was acknowledged or fetched"
    CoordinatorLinearizability "coordinator-linearizability" "a sequential coordinator could have returned every response, and a correct producer is not rejected"
    Liveness "liveness" "after faults stop, all open transactions end and all clients make progress"
    TwoPhaseCommit "two-phase-commit" "a transaction is visible if and only if the external database committed it"
    FileRegions "file-regions" "a file region in a response contains complete batches"
    UnknownFiles "unknown-files" "the broker does not change files in its data directory that are not its own"
    InternalRecords "internal-records" "the broker's internal records fit the size limits of its logs"
    Authorization "authorization" "a read or write is served if and only if the ACLs allow it"
    Conformance "conformance" "a client with exclusive use of its topics, groups and transactional ids gets exactly the expected responses"
    Damage "damage" "damaged data is reported, never served and not made worse; a repair and a backup are complete"
    Expectations "expectations" "a scenario has the outcome that its checks state (the simulator evaluates these)"
    Leaks "leaks" "an idle broker releases its requests, timers, files and objects"
    Expiration "expiration" "offsets, producers and transactional ids expire if and only if they are idle"
    Leases "leases" "a broker with a bucket serves a partition only while no other broker can have taken over"
    ShareGroups "share-groups" "a share group delivers each committed record until it is finished, to one member at a time"
    StreamsGroups "streams-groups" "a task is active in one member at a time, and a process has one copy of it"
    StateSurvival "state-survival" "the describe APIs return what was set, also after a restart, snapshot, takeover, restore, import or conversion"
    Reads "reads" "every read agrees with a model of the log, and no waiting reader starves"
}

impl Oracle {
    /// Returns the number that a [`Violation`](super::Violation) has.
    #[must_use]
    pub const fn number(self) -> u8 {
        self as u8 + 1
    }

    /// Returns the oracle with this number.
    #[must_use]
    pub fn from_number(number: u8) -> Option<Self> {
        Self::ALL.get(usize::from(number).checked_sub(1)?).copied()
    }

    /// Returns the oracle with a name such as `atomicity`, or an alias such as `O5`.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        match name.strip_prefix('O') {
            Some(number) => Self::from_number(number.parse().ok()?),
            None => Self::ALL.iter().copied().find(|oracle| oracle.name() == name),
        }
    }
}

pub(super) fn name_of(oracle: u8) -> &'static str {
    Oracle::from_number(oracle).map_or("unknown", Oracle::name)
}

/// Returns the name of an oracle, such as `atomicity`.
#[doc(hidden)]
#[must_use]
pub fn oracle_label(oracle: u8) -> String {
    name_of(oracle).to_owned()
}

#[cfg(test)]
mod tests {
    use verdict_manual_tables::{check, table};

    use super::*;

    #[test]
    fn manual_lists_every_oracle() {
        let rows = Oracle::ALL.iter().zip(Oracle::GUARANTEES).map(|(oracle, guarantee)| {
            [
                format!("`{}`", oracle.name()),
                format!("O{}", oracle.number()),
                (*guarantee).to_owned(),
            ]
        });
        check("oracles.md", "oracles", &table(["oracle", "alias", "guarantee"], rows));
    }
}
