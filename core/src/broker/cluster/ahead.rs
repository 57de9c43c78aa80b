//! The transaction coordinator of a member goes ahead of the bucket.
//!
//! A journal is committed in order. So a batch may follow the record that adds its partition, and a
//! marker its decision, as soon as that has its place there: they share an object, where each would wait
//! for one. Only the coordinator does so. High watermarks and groups wait for the commit, and so does
//! whatever the coordinator says to anybody outside this node.

use alloc::vec::Vec;

use crate::broker::{AfterTurn, Broker, Listener, MarkerReply, Message};
use crate::cluster::ConfirmId;
use crate::txn;

impl<L: Listener> Broker<L> {
    /// A turn has its place.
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

    /// The newest turn that the coordinator has gone ahead of, unless it is confirmed by now.
    pub(crate) fn ahead_of(&self) -> Option<ConfirmId> {
        self.cluster.as_ref()?.ahead_of.filter(|id| !self.is_confirmed(*id))
    }

    /// The same, of those that changed a transactional id.
    pub(crate) fn ahead_for(&self, transactional_id: &str) -> Option<ConfirmId> {
        let mut turns = self.cluster.as_ref()?.unconfirmed.iter();
        let turn = turns.rfind(|turn| turn.transactions.iter().any(|id| **id == *transactional_id));
        turn.map(|turn| turn.id)
    }

    /// Whether it is known what became of a turn, and of all before it.
    pub(crate) fn is_confirmed(&self, id: ConfirmId) -> bool {
        let oldest = self.cluster.as_ref().and_then(|cluster| cluster.unconfirmed.front());
        oldest.is_none_or(|oldest| oldest.id > id)
    }

    /// Whether there are turns that it will ask to be committed in a moment.
    pub(crate) fn has_turns_to_come(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| !cluster.closed_changes.is_empty())
    }

    /// Says whether too much waits for the bucket.
    pub(crate) fn set_behind(&mut self, is_so: bool) {
        self.cluster.get_or_insert_default().is_behind = is_so;
    }

    /// Whether producers are refused for that.
    pub(crate) fn is_behind(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.is_behind)
    }
}
