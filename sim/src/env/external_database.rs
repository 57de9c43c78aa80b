//! The external databases for two-phase commit. Each coordinates the transactions of one
//! transactional ID.
//!
//! A database is durable and survives client crashes. Each method call is one database transaction.
//! Only the newest client instance can record decisions; an older one is fenced, possibly without
//! knowing it. The database identifies a Kafka transaction only by its producer ID and epoch
//! (KIP-939).

use verdict_collections::ChunkMap;

use crate::history::TxnNumber;
use crate::requests::ProducerIdAndEpoch;

/// The external databases, keyed by the number of their transactional ID.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExternalDatabases {
    databases: ChunkMap<u32, Database>,
}

#[derive(Clone, Debug, Default)]
struct Database {
    instance: u32,
    decided: ChunkMap<ProducerIdAndEpoch, bool>,
    /// The transaction of each producer ID and epoch. Used only for the history.
    begun: ChunkMap<ProducerIdAndEpoch, TxnNumber>,
}

impl ExternalDatabases {
    /// Registers a new client instance, which fences all earlier ones, and returns its number.
    pub(crate) fn take_over(&mut self, id: u32) -> u32 {
        let database = self.databases.entry(id).or_default();
        database.instance += 1;
        database.instance
    }

    /// Records, for the history, which transaction was begun with a producer ID and epoch.
    pub(crate) fn begin(&mut self, id: u32, identity: ProducerIdAndEpoch, txn: TxnNumber) {
        self.databases.entry(id).or_default().begun.insert(identity, txn);
    }

    /// Returns the transaction that was begun with a producer ID and epoch, for the history.
    pub(crate) fn txn_of(&self, id: u32, identity: ProducerIdAndEpoch) -> Option<TxnNumber> {
        self.databases.get(&id)?.begun.get(&identity).copied()
    }

    /// Durably records a decision unless one exists, and returns the decision in effect. Returns
    /// `None` if the instance has been fenced.
    pub(crate) fn decide(
        &mut self,
        id: u32,
        instance: u32,
        identity: ProducerIdAndEpoch,
        commit: bool,
    ) -> Option<bool> {
        let database = self.databases.get_mut(&id).filter(|of| of.instance == instance)?;
        Some(*database.decided.entry(identity).or_insert(commit))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decision_is_final_and_only_newest_instance_decides() {
        let mut databases = ExternalDatabases::default();
        let first = databases.take_over(1);
        assert_eq!(databases.decide(1, first, ProducerIdAndEpoch::new(7, 0), true), Some(true));
        let second = databases.take_over(1);
        assert_eq!(databases.decide(1, first, ProducerIdAndEpoch::new(7, 1), true), None);
        assert_eq!(databases.decide(1, second, ProducerIdAndEpoch::new(7, 0), false), Some(true));
        assert_eq!(databases.decide(1, second, ProducerIdAndEpoch::new(7, 1), false), Some(false));
    }
}
