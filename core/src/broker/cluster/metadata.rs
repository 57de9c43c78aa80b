//! The metadata that all members share: a change is asked for, and true when it comes back.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::broker::after_turn::Failure;
use crate::broker::{AfterTurn, Broker, Listener};
use crate::cluster::ProposalId;
use crate::types::Offset;

/// A change that was asked for.
#[derive(Clone, Debug)]
pub(super) struct Proposal {
    id: ProposalId,
    records: Vec<Bytes>,
    /// Its part in the cluster has heard of it.
    is_polled: bool,
    /// What waits for it besides the image.
    waiting: Vec<AfterTurn>,
}

impl<L: Listener> Broker<L> {
    /// Asks for a change.
    pub(in crate::broker) fn propose(&mut self, records: Vec<Bytes>) {
        let Some(cluster) = &mut self.cluster else { return };
        let id = ProposalId(cluster.next_proposal);
        cluster.next_proposal += 1;
        cluster.proposals.push(Proposal { id, records, is_polled: false, waiting: Vec::new() });
    }

    /// The next change that is asked for.
    pub(crate) fn poll_proposal(&mut self) -> Option<(ProposalId, Vec<Bytes>)> {
        let proposals = &mut self.cluster.as_mut()?.proposals;
        let polled = proposals.partition_point(|proposal| proposal.is_polled);
        let proposal = proposals.get_mut(polled)?;
        proposal.is_polled = true;
        Some((proposal.id, proposal.records.clone()))
    }

    /// Lets something wait for the change of the metadata that was written last.
    pub(in crate::broker) fn when_changed(&mut self, one: AfterTurn) {
        match self.cluster.as_mut().and_then(|cluster| cluster.proposals.last_mut()) {
            Some(proposal) => proposal.waiting.push(one),
            None => self.when_persisted(one),
        }
    }

    /// Records that hold for every member.
    pub(super) fn metadata_shared(
        &mut self,
        offset: Offset,
        records: &[Bytes],
        proposal: Option<ProposalId>,
    ) {
        let waiting = proposal.and_then(|id| self.take_proposal(id));
        self.metadata_persisted(records, offset);
        self.complete(waiting.map(|proposal| proposal.waiting).unwrap_or_default());
    }

    /// A change came to nothing.
    pub(super) fn proposal_refused(&mut self, id: ProposalId) {
        let Some(Proposal { records, waiting, .. }) = self.take_proposal(id) else { return };
        self.metadata_failed(&records);
        for one in waiting {
            self.fail_one(one, Failure::Storage);
        }
    }

    fn take_proposal(&mut self, id: ProposalId) -> Option<Proposal> {
        let proposals = &mut self.cluster.as_mut()?.proposals;
        let at = proposals.iter().position(|proposal| proposal.id == id)?;
        Some(proposals.remove(at))
    }
}
