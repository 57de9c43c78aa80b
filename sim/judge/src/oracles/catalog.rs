//! The name and the guarantee of each oracle. The manual's table is generated from them.

/// The description of an oracle.
pub(super) struct Oracle {
    pub(super) name: &'static str,
    #[cfg_attr(not(test), expect(dead_code, reason = "only the manual shows it"))]
    guarantee: &'static str,
}

const fn oracle(name: &'static str, guarantee: &'static str) -> Oracle {
    Oracle { name, guarantee }
}

/// All oracles, starting with O1.
#[rustfmt::skip]
pub(super) const ORACLES: [Oracle; 29] = [
    oracle("durability", "no acknowledged record is lost or preceded by an offset gap"),
    oracle("duplicates", "no record appears twice"),
    oracle("ordering", "a producer's records appear in each partition in send order"),
    oracle("isolation", "read_committed returns no record of an open or aborted transaction"),
    oracle("atomicity", "a transaction is visible in all its partitions or in none"),
    oracle("last-stable-offset", "the LSO is the first offset of the oldest open transaction or the high watermark, and never decreases"),
    oracle("aborted-transactions", "a Fetch response lists every relevant aborted transaction and hides no other record"),
    oracle("stable-decisions", "an acknowledged commit or abort is never reversed"),
    oracle("epochs", "producer, coordinator and leader epochs never decrease, and a transaction has one outcome"),
    oracle("fencing", "once a new epoch is acknowledged, no write from an older epoch is accepted"),
    oracle("groups", "offsets commit atomically with their transaction, each consumed record is processed once, and a partition has one owner"),
    oracle("recovery", "a node started from only the durable data serves everything that was acknowledged or fetched"),
    oracle("coordinator-linearizability", "a sequential coordinator could have returned every response, and a correct producer is not rejected"),
    oracle("liveness", "after faults stop, all open transactions end and all clients make progress"),
    oracle("two-phase-commit", "a transaction is visible if and only if the external database committed it"),
    oracle("file-regions", "a file region in a response contains complete batches"),
    oracle("unknown-files", "the broker does not change files in its data directory that are not its own"),
    oracle("internal-records", "the broker's internal records fit the size limits of its logs"),
    oracle("authorization", "a read or write is served if and only if the ACLs allow it"),
    oracle("conformance", "a client with exclusive use of its topics, groups and transactional ids gets exactly the expected responses"),
    oracle("damage", "damaged data is reported, never served and not made worse; a repair and a backup are complete"),
    oracle("expectations", "a scenario has the outcome that its checks state (the simulator evaluates these)"),
    oracle("leaks", "an idle broker releases its requests, timers, files and objects"),
    oracle("expiration", "offsets, producers and transactional ids expire if and only if they are idle"),
    oracle("leases", "a broker with a bucket serves a partition only while no other broker can have taken over"),
    oracle("share-groups", "a share group delivers each committed record until it is finished, to one member at a time"),
    oracle("streams-groups", "a task is active in one member at a time, and a process has one copy of it"),
    oracle("state-survival", "the describe APIs return what was set, also after a restart, snapshot, takeover, restore, import or conversion"),
    oracle("reads", "every read agrees with a model of the log, and no waiting reader starves"),
];

/// Returns the name of an oracle, such as `atomicity` for 5.
pub(super) fn name_of(oracle: u8) -> &'static str {
    let index = usize::from(oracle).checked_sub(1);
    index.and_then(|index| ORACLES.get(index)).map_or("unknown", |oracle| oracle.name)
}

/// Returns the number and the name of an oracle, such as `O5 atomicity`.
#[doc(hidden)]
#[must_use]
pub fn oracle_label(oracle: u8) -> String {
    format!("O{oracle} {}", name_of(oracle))
}

#[cfg(test)]
mod tests {
    use verdict_manual_tables::{check, table};

    use super::*;

    #[test]
    fn manual_lists_every_oracle() {
        let rows = (1..).zip(&ORACLES).map(|(number, oracle)| {
            [format!("O{number}"), oracle.name.to_owned(), oracle.guarantee.to_owned()]
        });
        check("oracles.md", "oracles", &table(["oracle", "name", "guarantee"], rows));
    }
}
