//! Guards against stale responses that are based only on in-memory state, such as that a partition
//! is part of a transaction or that a transaction has ended.
//!
//! A clustered coordinator may have been replaced without knowing it. Its appends then fail, but a
//! response that needs no append would still be sent. With EndTxn v0 to v4, the producer's next
//! transaction is indistinguishable from the one in the stale state. The broker could then accept
//! offsets for a transaction that the current coordinator does not know and that no marker ends. A
//! clustered coordinator therefore rewrites the current metadata and responds only once that record
//! is persisted.

use alloc::sync::Arc;
use alloc::vec;

use super::in_flight::TxnAppendPurpose;
use super::shard::PendingTransition;
use super::{
    MarkerToken, TransactionalId, TxnCoordinator, TxnError, TxnReply, TxnReplyTo, records,
};
use crate::mark;

/// Whether another node can take over the transaction log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Deployment {
    /// No other node ever leads the log while this coordinator runs.
    SingleNode,
    /// Another node can take over before this one learns of it. The log must then reject this node's
    /// appends. The coordinator confirms each successful response with an append, so that it never
    /// responds from stale memory.
    Replicated,
}

impl TxnCoordinator {
    /// Declares that responses are sent only while this node holds a valid lease. The lease relies
    /// on clocks, which is sufficient for verification because it only guards against late batches.
    #[doc(hidden)]
    pub const fn enable_lease(&mut self) {
        self.is_leased = true;
    }

    /// Returns whether this coordinator is writing a record or the markers of an id.
    #[must_use]
    pub fn is_in_transition(&self, transactional_id: &str) -> bool {
        self.lookup_entry(transactional_id).is_ok_and(|(_, entry)| entry.pending.is_some())
    }

    /// Returns whether the response to a marker is still outstanding.
    #[doc(hidden)]
    pub fn is_marker_outstanding(&self, token: MarkerToken) -> bool {
        self.markers.contains_key(&token)
    }

    /// Sends a response based on the in-memory state of a known id, confirming it first if
    /// necessary.
    pub(super) fn respond_from_memory(&mut self, to: TxnReplyTo, id: &str, reply: TxnReply) {
        if !self.replaceable || (self.is_leased && matches!(reply, TxnReply::Verify(_))) {
            return self.reply(to, reply);
        }
        let (partition, entry) = match self.lookup_entry(id) {
            Ok(known) => known,
            Err(error) => return self.reply(to, reply.with_error(error)),
        };
        // A newer record is in flight, and the current metadata must not be written after it.
        if matches!(
            entry.pending,
            Some(PendingTransition::Appending { .. } | PendingTransition::Expiring { .. })
        ) {
            return self.reply(to, reply.with_error(TxnError::ConcurrentTransactions));
        }
        mark!(TxnAnswerConfirmed);
        let value = records::encode_value(&entry.metadata, self.config.transaction_version);
        let id: TransactionalId = Arc::from(id);
        let record = (records::encode_key(&id), Some(value));
        self.emit_append(partition, vec![record], TxnAppendPurpose::Confirm { to, reply });
    }
}

impl TxnReply {
    /// Returns the same kind of response with `error` in place of success.
    pub(super) fn with_error(self, error: TxnError) -> Self {
        match self {
            Self::InitProducerId(_) => Self::InitProducerId(Err(error)),
            Self::AddPartitions(_) => Self::AddPartitions(Err(error)),
            Self::EndTxn(_) => Self::EndTxn(Err(error)),
            Self::Verify(results) => {
                let rejected = results.into_iter().map(|(to, result)| (to, result.and(Err(error))));
                Self::Verify(rejected.collect())
            }
        }
    }
}
