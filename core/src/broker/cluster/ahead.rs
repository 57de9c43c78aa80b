//! Lets the transaction coordinator of a clustered broker proceed before the bucket has committed
//! its records.
//!
//! A journal is committed in order. A batch can therefore follow the record that adds its
//! partition, and a marker can follow its decision, as soon as that record is sequenced in the
//! journal. They then share one object instead of each waiting for its own PUT.
//!
//! Only the transaction coordinator is pipelined. High watermarks and groups wait for the commit,
//! and so does every coordinator output that leaves this broker.

use alloc::vec::Vec;

use crate::broker::{AfterTurn, Broker, Listener, MarkerReply, Message};
use crate::cluster::ConfirmId;
use crate::txn;

impl<L: Listener> Broker<L> {
    /// Lets the coordinator proceed past a turn that has been sequenced in the journal.
    pub(super) fn go_ahead(&mut self, id: ConfirmId) {
        let Some(cluster) = &mut self.cluster else { return };
        let Ok(at) = cluster.unconfirmed.binary_search_by_key(&id, |turn| turn.id) else { return };
        let turn = &mut cluster.unconfirmed[at];
        for one in &mut turn.waiting {
            match one {
                AfterTurn::TxnLog { key, .. } => {
                    turn.transactions.extend(txn::decode_key(key));
                }
                AfterTurn::Marker { reply: reply @ MarkerReply::Coordinator(_), .. } => {
                    let reply = core::mem::replace(reply, MarkerReply::Nobody);
                    self.messages.push_back(Message::MarkerWritten { reply, result: Ok(()) });
                }
                _ => continue,
            }
            cluster.ahead_of = Some(id);
        }
        let records = turn.waiting.extract_if(.., |one| matches!(one, AfterTurn::TxnLog { .. }));
        let records: Vec<AfterTurn> = records.collect();
        self.complete(records);
    }

    /// Returns the newest turn that the coordinator has proceeded past, unless it has been
    /// confirmed since.
    pub(crate) fn ahead_of(&self) -> Option<ConfirmId> {
        self.cluster.as_ref()?.ahead_of.filter(|id| !self.is_confirmed(*id))
    }

    /// Returns the newest unconfirmed turn that changed `transactional_id` and that the coordinator
    /// has proceeded past.
    pub(crate) fn ahead_for(&self, transactional_id: &str) -> Option<ConfirmId> {
        let mut turns = self.cluster.as_ref()?.unconfirmed.iter();
        let turn = turns.rfind(|turn| turn.transactions.iter().any(|id| **id == *transactional_id));
        turn.map(|turn| turn.id)
    }

    /// Returns whether the outcome of a turn, and of all earlier turns, is known.
    pub(crate) fn is_confirmed(&self, id: ConfirmId) -> bool {
        let oldest = self.cluster.as_ref().and_then(|cluster| cluster.unconfirmed.front());
        oldest.is_none_or(|oldest| oldest.id > id)
    }

    /// Returns whether there are closed turns that will shortly be submitted for commit.
    pub(crate) fn has_turns_to_come(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| !cluster.closed_changes.is_empty())
    }

    /// Sets whether the backlog of writes to the bucket is over its limit.
    pub(crate) fn set_behind(&mut self, is_so: bool) {
        self.cluster.get_or_insert_default().is_behind = is_so;
    }

    /// Returns whether Produce requests are rejected because of the bucket backlog.
    pub(crate) fn is_behind(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.is_behind)
    }
}
