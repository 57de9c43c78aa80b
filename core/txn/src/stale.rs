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
//! The request itself is valid, but its connection is not. Most clients use one connection for a purpose,
//! and open the next only after they have abandoned the last. A request of such a client is *stale* if
//! its sender has already used a newer connection. Close that connection without handling the request.
//!
//! **Check only the clients that are known to behave in this way.** A client with a pool of connections,
//! such as kafka-go, uses an older one while it is alive. Few clients retry every request after a close,
//! so a wrong suspicion reaches the application as an error.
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
    /// The sender may have used a newer connection to another node. Only the caller can know that.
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
}

impl SenderConnections {
    /// Creates an empty table. Clients must not be able to guess `entropy`.
    #[must_use]
    pub fn new(entropy: u128) -> Self {
        Self {
            hasher: SipHasher13::new_with_key(&entropy.to_le_bytes()),
            recent: ChunkMap::new(),
            earlier: ChunkMap::new(),
        }
    }

    /// Checks a request, and records its connection.
    ///
    /// # Errors
    ///
    /// Fails if the request is stale. A sender that the table has dropped is admitted on any connection.
    pub fn admit(&mut self, sender: &impl Hash, connection: u64) -> Result<(), StaleRequest> {
        let key = self.key(sender);
        self.admit_key(key, connection)
    }

    /// Returns whether the sender is known to have used a newer connection.
    #[must_use]
    pub fn is_superseded(&self, sender: &impl Hash, connection: u64) -> bool {
        self.is_key_superseded(self.key(sender), connection)
    }

    /// Like [`Self::is_superseded`], for the result of [`Self::key`].
    #[doc(hidden)]
    #[must_use]
    pub fn is_key_superseded(&self, key: u64, connection: u64) -> bool {
        self.newest(key).is_some_and(|newest| newest > connection)
    }

    /// Returns the hash of a sender, for a caller that checks it again later.
    #[doc(hidden)]
    #[must_use]
    pub fn key(&self, sender: &impl Hash) -> u64 {
        let mut hasher = self.hasher;
        sender.hash(&mut hasher);
        hasher.finish()
    }

    /// Like [`Self::admit`], for the result of [`Self::key`].
    #[doc(hidden)]
    pub fn admit_key(&mut self, key: u64, connection: u64) -> Result<(), StaleRequest> {
        if self.recent.get(&key) == Some(&connection) {
            return Ok(());
        }
        if self.is_key_superseded(key, connection) {
            return Err(StaleRequest::Superseded);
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
            self.earlier = core::mem::take(&mut self.recent);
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
    fn dropped_sender_keeps_its_connection() {
        let mut senders = SenderConnections::new(1);
        assert_eq!(senders.admit(&"a", 2), Ok(()));
        add_senders(&mut senders, 2 * GENERATION_SENDERS, 3);
        assert!(senders.recent.len() + senders.earlier.len() < 2 * GENERATION_SENDERS);
        assert_eq!(senders.admit(&"a", 2), Ok(()));
    }

    #[test]
    fn active_sender_is_remembered_while_others_are_dropped() {
        let mut senders = SenderConnections::new(1);
        for connection in 3..9 {
            assert_eq!(senders.admit(&"a", 2), Ok(()));
            add_senders(&mut senders, GENERATION_SENDERS / 2, connection);
            assert_eq!(senders.admit(&"a", 1), Err(StaleRequest::Superseded));
        }
    }
}
