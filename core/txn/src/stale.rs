//! Recognizes a request that arrives after its sender has given up its connection.
//!
//! A client retries on a new connection, but the network may still deliver the original. With classic
//! transactions, such a request looks like one of the next transaction (KAFKA-17754):
//!
//! ```text
//! connection 1   EndTxn(abort) ---------------------------------------> aborts the debit
//! connection 2   EndTxn(abort), Add(p0), debit,                          Add(p1), credit, EndTxn(commit)
//! ```
//!
//! The request itself is valid, but its connection is not. A client uses one connection for a purpose,
//! and opens the next only after it has abandoned the last. A request is therefore *stale* if its
//! sender has already used a newer connection.
//!
//! Close the connection of a stale request without handling it. That is safe even if the client is
//! still there, because its retry comes on the newest connection of all.
//!
//! ```
//! use verdict_txn::stale::SenderConnections;
//!
//! let mut senders = SenderConnections::new(0x5eed);
//! let producer = ("EndTxn", "payments", 7_i64, 0_i16);
//! assert!(senders.admit(&producer, 2).is_ok(), "the retry");
//! assert!(senders.admit(&producer, 1).is_err(), "the original");
//! ```

use core::hash::{Hash, Hasher};

use siphasher::sip::SipHasher13;
use verdict_collections::ChunkMap;

/// A sender is remembered until at least this many others have been seen since. Twice as many take
/// about 3 MiB.
const GENERATION_SENDERS: usize = 1 << 16;

/// The reason why a request must not be handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum StaleRequest {
    /// The sender has used a newer connection.
    #[error("the sender has used a newer connection")]
    Superseded,
    /// The sender may have used a newer connection, of which this node has no record.
    #[error("the sender may have used a newer connection")]
    Unverifiable,
}

/// The newest connection that each sender has used.
///
/// Connections are numbered in the order in which they were accepted. A sender is any value that
/// identifies one client and one purpose.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SenderConnections {
    /// Senders are stored as hashes. A collision can cost a reconnect, but cannot hide a stale request.
    hasher: SipHasher13,
    recent: ChunkMap<u64, u64>,
    /// The previous generation of `recent`, which is dropped as a whole.
    earlier: ChunkMap<u64, u64>,
    /// The newest connection of the senders that have been dropped.
    newest_dropped: u64,
}

impl SenderConnections {
    /// Creates an empty table. Clients must not be able to guess `entropy`.
    #[must_use]
    pub fn new(entropy: u128) -> Self {
        Self {
            hasher: SipHasher13::new_with_key(&entropy.to_le_bytes()),
            recent: ChunkMap::new(),
            earlier: ChunkMap::new(),
            newest_dropped: 0,
        }
    }

    /// Checks a request, and records its connection.
    ///
    /// # Errors
    ///
    /// Fails if the request is stale, or if its sender is unknown and the connection is older than that
    /// of a sender which the table has dropped.
    pub fn admit(&mut self, sender: &impl Hash, connection: u64) -> Result<(), StaleRequest> {
        let key = self.key(sender);
        self.admit_key(key, connection)
    }

    /// Returns whether the sender is known to have used a newer connection.
    #[must_use]
    pub fn is_superseded(&self, sender: &impl Hash, connection: u64) -> bool {
        self.newest(self.key(sender)).is_some_and(|newest| newest > connection)
    }

    /// Records that the sender has used a connection, without checking it.
    pub fn record(&mut self, sender: &impl Hash, connection: u64) {
        let key = self.key(sender);
        self.insert(key, connection.max(self.newest(key).unwrap_or(0)));
    }

    /// Returns the hash of a sender, for a caller that records it later.
    #[doc(hidden)]
    #[must_use]
    pub fn key(&self, sender: &impl Hash) -> u64 {
        let mut hasher = self.hasher;
        sender.hash(&mut hasher);
        hasher.finish()
    }

    fn admit_key(&mut self, key: u64, connection: u64) -> Result<(), StaleRequest> {
        if self.recent.get(&key) == Some(&connection) {
            return Ok(());
        }
        match self.newest(key) {
            Some(newest) if newest > connection => return Err(StaleRequest::Superseded),
            None if self.newest_dropped > connection => return Err(StaleRequest::Unverifiable),
            _ => {}
        }
        self.insert(key, connection);
        Ok(())
    }

    fn newest(&self, key: u64) -> Option<u64> {
        self.recent.get(&key).or_else(|| self.earlier.get(&key)).copied()
    }

    fn insert(&mut self, key: u64, connection: u64) {
        self.earlier.remove(&key);
        self.recent.insert(key, connection);
        if self.recent.len() >= GENERATION_SENDERS {
            let dropped = core::mem::replace(&mut self.earlier, core::mem::take(&mut self.recent));
            self.newest_dropped = dropped.values().copied().fold(self.newest_dropped, u64::max);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add_senders(senders: &mut SenderConnections, count: usize, connection: u64) {
        for other in 0..count {
            assert_eq!(senders.admit(&(connection, other), connection), Ok(()));
        }
    }

    #[test]
    fn senders_do_not_affect_each_other() {
        let mut senders = SenderConnections::new(1);
        assert_eq!(senders.admit(&"a", 2), Ok(()));
        assert_eq!(senders.admit(&"b", 1), Ok(()));
        assert_eq!(senders.admit(&"a", 1), Err(StaleRequest::Superseded));
    }

    #[test]
    fn dropped_sender_is_admitted_only_on_a_connection_that_cannot_be_stale() {
        let mut senders = SenderConnections::new(1);
        assert_eq!(senders.admit(&"a", 2), Ok(()));
        add_senders(&mut senders, 2 * GENERATION_SENDERS, 3);
        assert!(senders.recent.len() + senders.earlier.len() < 2 * GENERATION_SENDERS);
        assert_eq!(senders.admit(&"a", 1), Err(StaleRequest::Unverifiable));
        assert_eq!(senders.admit(&"a", 4), Ok(()));
    }

    #[test]
    fn active_sender_keeps_its_connection_while_others_are_dropped() {
        let mut senders = SenderConnections::new(1);
        for connection in 2..8 {
            assert_eq!(senders.admit(&"a", 1), Ok(()));
            add_senders(&mut senders, GENERATION_SENDERS / 2, connection);
        }
        assert!(senders.newest_dropped > 1);
    }
}
