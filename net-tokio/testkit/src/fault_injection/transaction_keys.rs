//! Follows the record keys of each producer's latest transaction, by which a trigger can find that transaction.

use std::collections::{BTreeMap, BTreeSet};

use verdict_core::batch::{CheckedBatch, records};

#[derive(Default)]
struct LatestTransaction {
    keys: BTreeSet<String>,
    has_ended: bool,
}

/// The keys by transactional id. Those of a transaction remain until the next one writes a record, so
/// that the requests that begin the next one have keys too.
#[derive(Default)]
pub(crate) struct TransactionKeys(BTreeMap<String, LatestTransaction>);

impl TransactionKeys {
    /// Adds the wanted keys of a request, and returns those of its producer's latest transaction.
    pub(crate) fn on_request<'a>(
        &mut self,
        id: &str,
        api: &str,
        batches: impl Iterator<Item = &'a CheckedBatch>,
        is_wanted: impl Fn(&str) -> bool,
    ) -> &BTreeSet<String> {
        let latest = self.0.entry(id.to_owned()).or_default();
        match api {
            "Produce" if latest.has_ended => *latest = LatestTransaction::default(),
            "EndTxn" | "InitProducerId" => latest.has_ended = true,
            _ => {}
        }
        let keys = batches.flat_map(records).filter_map(|record| record.ok()?.key);
        let keys = keys.filter_map(|key| String::from_utf8(key.to_vec()).ok());
        latest.keys.extend(keys.filter(|key| is_wanted(key)));
        &latest.keys
    }
}
