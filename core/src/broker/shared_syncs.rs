//! Decides when the steps of a transaction share journal syncs.
//!
//! The journal persists turns in order, and a turn fails if an earlier one does. The coordinator may
//! therefore treat it as an [ordered log](crate::txn::TxnCoordinator::set_ordered_log).

use super::Broker;
use super::component_configs::direct_write_bytes_min;
use crate::config::Durability;

impl<A> Broker<A> {
    /// Starts or stops holding back the markers of decided transactions.
    pub(crate) fn hold_markers(&mut self, hold: bool) {
        self.messages.hold_markers(hold);
        self.update_log_order();
    }

    /// Starts or stops giving each step of a transaction its own sync, for a test.
    pub(crate) fn set_separate_syncs(&mut self, is_separate: bool) {
        self.has_separate_syncs = is_separate;
        self.update_log_order();
    }

    pub(super) fn update_log_order(&mut self) {
        let is_wanted = self.config.shares_txn_syncs
            && !self.has_separate_syncs
            && !self.messages.holds_markers();
        // A direct write reaches its segment before the earlier turns reach the journal. A recovery
        // without checkpoints could then find a marker without its decision.
        let writes_directly = self.config.verdict_durability == Durability::Os
            && direct_write_bytes_min(&self.config) != u64::MAX;
        self.txn.set_ordered_log(is_wanted && !writes_directly && self.mode.is_standalone());
    }
}
