//! The coordinator's requests as structs.

use super::InitProducerId;
use crate::types::{NO_PRODUCER_EPOCH, NO_PRODUCER_ID, ProducerEpoch, ProducerId};

/// The transaction protocol of a request.
///
/// With `V2`, each EndTxn bumps the epoch, so sequences restart at 0. With `Classic`, they
/// continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TxnProtocol {
    /// The producer adds its partitions itself and keeps its epoch: up to Produce v11 and EndTxn v4.
    Classic,
    /// The leader adds its partition, and each transaction has its own epoch (KIP-890).
    V2,
}

/// The fields with which a request identifies its transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TxnProducer<'a> {
    /// The transactional id.
    pub transactional_id: &'a str,
    /// The producer id from the last InitProducerId or EndTxn response.
    pub id: ProducerId,
    /// The epoch from the same response.
    pub epoch: ProducerEpoch,
    /// The protocol that the request's version implies.
    pub protocol: TxnProtocol,
}

impl<'a> TxnProducer<'a> {
    /// Describes the sender of a request.
    #[must_use]
    pub const fn new(
        transactional_id: &'a str,
        id: ProducerId,
        epoch: ProducerEpoch,
        protocol: TxnProtocol,
    ) -> Self {
        Self { transactional_id, id, epoch, protocol }
    }
}

impl InitProducerId {
    /// Returns the request of a new instance, which fences all earlier ones with this id.
    ///
    /// If a transaction is open, the coordinator aborts it and responds with
    /// [`ConcurrentTransactions`](super::TxnError::ConcurrentTransactions). A retry then succeeds.
    #[must_use]
    pub fn transactional(transactional_id: &str, timeout_ms: i32) -> Self {
        Self {
            transactional_id: Some(transactional_id.into()),
            timeout_ms,
            producer_id: NO_PRODUCER_ID,
            producer_epoch: NO_PRODUCER_EPOCH,
            enable_2pc: false,
            keep_prepared: false,
        }
    }
}
