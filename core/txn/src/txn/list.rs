//! ListTransactions and its filters (`docs/protocol.md` §8.7, KIP-664, KIP-994, KIP-1152).

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use verdict_collections::ChunkSet;

use super::shard::TxnShard;
use super::{TxnCoordinator, TxnError, TxnState};
use crate::pattern::compile_full_match;
use crate::types::ProducerId;

/// The filters of a ListTransactions request. An id must match all of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ListFilters {
    /// Exact state names; empty for any.
    pub states: Vec<String>,
    /// Producer ids; empty for any.
    pub producer_ids: Vec<ProducerId>,
    /// Only transactions running for longer than this many milliseconds; `None` for any.
    pub duration_ms: Option<i64>,
    /// A regular expression that must match the entire transactional id; empty for any.
    pub transactional_id_pattern: String,
}

/// One transactional id in a list.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ListedTxn {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// Its producer id.
    pub producer_id: ProducerId,
    /// Its state.
    pub state: TxnState,
}

/// The result of ListTransactions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct TxnListing {
    /// The names in the state filter that are not valid states.
    pub unknown_states: Vec<String>,
    /// The matching transactions, ordered by partition and id.
    pub transactions: Vec<ListedTxn>,
}

impl TxnCoordinator {
    /// Lists the transactional ids of the partitions that this node leads. `now_ms` is the
    /// wall-clock time.
    ///
    /// # Errors
    ///
    /// Returns [`TxnError::LoadInProgress`] while any partition is loading, and
    /// [`TxnError::InvalidRegularExpression`] if the pattern is invalid or too large.
    pub fn list(&self, now_ms: i64, filters: &ListFilters) -> Result<TxnListing, TxnError> {
        if self.shards.values().any(|shard| shard.loading) {
            return Err(TxnError::LoadInProgress);
        }
        let pattern = match &*filters.transactional_id_pattern {
            "" => None,
            pattern => Some(compile_full_match(pattern)?),
        };
        let mut listing = TxnListing::default();
        let mut states = ChunkSet::new();
        for name in &filters.states {
            match TxnState::from_name(name) {
                Some(state) => {
                    states.insert(state);
                }
                None => listing.unknown_states.push(name.clone()),
            }
        }
        for (id, entry) in self.shards.values().flat_map(TxnShard::entries) {
            let metadata = &entry.metadata;
            let matches = (filters.states.is_empty() || states.contains(&metadata.state))
                && (filters.producer_ids.is_empty()
                    || filters.producer_ids.contains(&metadata.producer_id))
                && filters
                    .duration_ms
                    .is_none_or(|bound| now_ms.saturating_sub(metadata.start_ms) > bound)
                && pattern.as_ref().is_none_or(|pattern| pattern.is_match(id));
            if matches {
                listing.transactions.push(ListedTxn {
                    transactional_id: id.clone(),
                    producer_id: metadata.producer_id,
                    state: metadata.state,
                });
            }
        }
        Ok(listing)
    }
}
