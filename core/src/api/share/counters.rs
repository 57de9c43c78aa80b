//! The totals of acknowledgements and expired locks.

use crate::share::{AcknowledgeType, Acknowledgement};
use crate::types::Offset;

/// The numbers of records, since the broker started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShareCounters {
    /// Records that members have accepted.
    pub accepted: u64,
    /// Records that members have released.
    pub released: u64,
    /// Records that members have rejected.
    pub rejected: u64,
    /// Records whose locks members have renewed.
    pub renewed: u64,
    /// Records whose locks have expired.
    pub expired: u64,
    /// Records that were archived although their dead letters could not be written.
    pub lost_dead_letters: u64,
}

impl ShareCounters {
    pub(super) fn add(&mut self, acknowledgement: &Acknowledgement, start: Offset) {
        let counter = match acknowledgement.kind {
            AcknowledgeType::Gap => return,
            AcknowledgeType::Accept => &mut self.accepted,
            AcknowledgeType::Release => &mut self.released,
            AcknowledgeType::Reject => &mut self.rejected,
            AcknowledgeType::Renew => &mut self.renewed,
        };
        // An acknowledgement below the start offset succeeds without an effect.
        let offsets = &acknowledgement.offsets;
        *counter += u64::try_from(offsets.end - offsets.start.max(start)).unwrap_or(0);
    }
}
