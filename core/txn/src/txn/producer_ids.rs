//! Allocates producer ids from blocks reserved in the metadata log.
//!
//! See Kafka's `RPCProducerIdManager` and `docs/protocol.md` §3.5. A block is persisted before any
//! of its ids is used, so no id is assigned twice. The rest of a block is lost on restart. The next
//! block is requested when 90% of the current one is used. If no block is available, the response
//! is COORDINATOR_LOAD_IN_PROGRESS.

use super::TxnError;
use crate::types::ProducerId;

/// A range of unassigned ids: `next..end`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct ProducerIdBlock {
    next: ProducerId,
    end: ProducerId,
    /// The number of remaining ids at which the next block is requested.
    low_water: i64,
}

impl ProducerIdBlock {
    const fn remaining(&self) -> i64 {
        self.end - self.next
    }
}

/// The producer ids available for assignment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct ProducerIdManager {
    current: ProducerIdBlock,
    following: Option<ProducerIdBlock>,
    requested: bool,
}

impl ProducerIdManager {
    /// Returns the next unused id.
    pub(crate) fn take(&mut self) -> Result<ProducerId, TxnError> {
        if self.current.remaining() == 0 {
            self.current = self.following.take().ok_or(TxnError::ProducerIdsNotAvailable)?;
        }
        let id = self.current.next;
        self.current.next += 1;
        Ok(id)
    }

    /// Returns whether a new block should be requested now. Returns `true` only once per
    /// outstanding request.
    pub(crate) fn wants_block(&mut self) -> bool {
        let wants = !self.requested
            && self.following.is_none()
            && self.current.remaining() <= self.current.low_water;
        self.requested |= wants;
        wants
    }

    /// Adds a reserved block. An invalid block counts as a failed reservation.
    pub(crate) fn add_block(&mut self, first: ProducerId, count: i64) {
        self.requested = false;
        let Some(end) = first.checked_add(count).filter(|_| first >= 0 && count > 0) else {
            return;
        };
        let block = ProducerIdBlock { next: first, end, low_water: count / 10 };
        if self.current.remaining() == 0 {
            self.current = block;
        } else {
            self.following = Some(block);
        }
    }

    /// Records a failed reservation, so that the next allocation requests a block again.
    pub(crate) fn block_failed(&mut self) {
        self.requested = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allocation_fails_without_valid_block() {
        let mut ids = ProducerIdManager::default();
        assert_eq!(ids.take(), Err(TxnError::ProducerIdsNotAvailable));
        assert!(ids.wants_block());
        assert!(!ids.wants_block(), "a request is already outstanding");
        ids.block_failed();
        assert!(ids.wants_block(), "the request is retried after a failure");
        ids.add_block(-5, 10);
        ids.add_block(i64::MAX, 10);
        assert_eq!(ids.take(), Err(TxnError::ProducerIdsNotAvailable));
    }

    #[test]
    fn next_block_is_requested_at_ninety_percent() {
        let mut ids = ProducerIdManager::default();
        ids.add_block(1000, 1000);
        for id in 1000..1899 {
            assert_eq!(ids.take(), Ok(id));
            assert!(!ids.wants_block(), "at {id}");
        }
        assert_eq!(ids.take(), Ok(1899));
        assert!(ids.wants_block());
        ids.add_block(5000, 1000);
        for id in 1900..2000 {
            assert_eq!(ids.take(), Ok(id));
        }
        assert_eq!(ids.take(), Ok(5000));
    }
}
