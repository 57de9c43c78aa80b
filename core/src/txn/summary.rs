//! A human-readable summary of the transactional ids in a `__transaction_state` log.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use core::fmt;

use bytes::Bytes;

use super::records::{decode_key, decode_value};
use super::state::TxnState;

/// The transactional ids of a log, and whether each has an open transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TxnSummary {
    ids: BTreeMap<Arc<str>, bool>,
}

impl TxnSummary {
    /// Applies the next record. Unreadable records are ignored.
    pub fn replay(&mut self, key: &Bytes, value: Option<&Bytes>) {
        let Ok(id) = decode_key(key) else { return };
        match value.map(decode_value) {
            Some(Ok(metadata)) => {
                let is_open = metadata.state == TxnState::Ongoing || metadata.state.is_prepared();
                self.ids.insert(id, is_open);
            }
            Some(Err(_)) => {}
            None => drop(self.ids.remove(&id)),
        }
    }
}

impl fmt::Display for TxnSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.ids.is_empty() {
            return Ok(());
        }
        let open = self.ids.values().filter(|is_open| **is_open).count();
        writeln!(f, "{} transactional ids, {open} with an open transaction", self.ids.len())
    }
}
