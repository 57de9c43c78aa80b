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

use crate::broker::{Broker, EventSink, MarkerReply, Message, OnPersisted};
use crate::cluster::ConfirmId;
use crate::invariants::impossible;
use crate::txn;

impl<L: EventSink> Broker<L> {
    /// Lets the coordinator proceed past a turn that has been sequenced in the journal.
    pub(super) fn on_turn_sequenced(&mut self, id: ConfirmId) {
        let Some(cluster) = &mut self.cluster else {
            return impossible("the broker is not in a cluster");
        };
        let Ok(at) = cluster.unconfirmed.binary_search_by_key(&id, |turn| turn.id) else { return };
        let turn = &mut cluster.unconfirmed[at];
        for action in &mut turn.waiting {
            match action {
                OnPersisted::TxnLog { key, .. } => {
                    turn.transactions.extend(txn::decode_key(key));
                }
                OnPersisted::Marker { reply: reply @ MarkerReply::Coordinator(_), .. } => {
                    let reply = core::mem::replace(reply, MarkerReply::Discard);
                    self.messages.push_back(Message::MarkerWritten { reply, result: Ok(()) });
                }
                _ => continue,
            }
            cluster.newest_pipelined = Some(id);
        }
        let records =
            turn.waiting.extract_if(.., |action| matches!(action, OnPersisted::TxnLog { .. }));
        let records: Vec<OnPersisted> = records.collect();
        self.complete(records);
    }

    /// Returns the newest turn that the coordinator has proceeded past, unless it has been
    /// confirmed since.
    pub(crate) fn newest_pipelined_turn(&self) -> Option<ConfirmId> {
        self.cluster.as_ref()?.newest_pipelined.filter(|id| !self.is_confirmed(*id))
    }

    /// Returns the newest unconfirmed turn that changed `transactional_id` and that the coordinator
    /// has proceeded past.
    pub(crate) fn newest_pipelined_turn_for(&self, transactional_id: &str) -> Option<ConfirmId> {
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
    pub(crate) fn has_unsubmitted_turns(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| !cluster.closed_changes.is_empty())
    }

    /// Sets whether the backlog of writes to the bucket is over its limit.
    pub(crate) fn set_backlogged(&mut self, is_backlogged: bool) {
        self.cluster.get_or_insert_default().is_backlogged = is_backlogged;
    }

    /// Returns whether Produce requests are rejected because of the bucket backlog.
    pub(crate) fn is_backlogged(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.is_backlogged)
    }
}
