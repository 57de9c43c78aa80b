//! The limits of a node that its driver chooses.

use core::num::NonZeroUsize;

use crate::state_limits::StateKind;

/// The limits that depend on the resources of the driver. By default there are none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeLimits {
    state_bytes: [u64; StateKind::ALL.len()],
    /// The node keeps fewer entries of the offset and time indexes once they take this much memory.
    pub index_bytes: u64,
    /// The size of the largest request that the driver keeps in memory. The node logs a warning when
    /// a dynamic config allows larger batches.
    pub request_bytes: u64,
    /// Lowers the number of items that one step of a sweep visits, and that one request to another broker has. With
    /// a small number, even a simulation with little state takes several steps.
    pub step_items: NonZeroUsize,
}

impl Default for NodeLimits {
    fn default() -> Self {
        Self {
            state_bytes: [u64::MAX; StateKind::ALL.len()],
            index_bytes: u64::MAX,
            request_bytes: u64::MAX,
            step_items: NonZeroUsize::MAX,
        }
    }
}

impl NodeLimits {
    /// Makes the node reject new state of one kind once it takes this much memory.
    pub const fn set_state_bytes(&mut self, kind: StateKind, bytes: u64) {
        self.state_bytes[kind as usize] = bytes;
    }

    pub(crate) const fn state_bytes(&self, kind: StateKind) -> u64 {
        self.state_bytes[kind as usize]
    }
}
