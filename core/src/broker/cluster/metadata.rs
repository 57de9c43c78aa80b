//! Metadata shared by all brokers. A change is proposed, and takes effect when it is read back from
//! the metadata chain.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::broker::on_persisted::PersistFailure;
use crate::broker::{Broker, EventSink, OnPersisted};
use crate::cluster::ProposalId;
use crate::invariants::impossible;
use crate::types::Offset;

/// A proposed metadata change.
#[derive(Clone, Debug)]
pub(super) struct MetadataProposal {
    id: ProposalId,
    records: Vec<Bytes>,
    /// Whether the membership layer has taken the proposal.
    is_polled: bool,
    /// Actions that wait for the change, in addition to the update of the image.
    waiting: Vec<OnPersisted>,
}

impl<L: EventSink> Broker<L> {
    /// Proposes a metadata change.
    pub(in crate::broker) fn propose(&mut self, records: Vec<Bytes>) {
        let Some(cluster) = &mut self.cluster else {
            return impossible("the broker is not in a cluster");
        };
        let id = ProposalId(cluster.next_proposal);
        cluster.next_proposal += 1;
        cluster.proposals.push(MetadataProposal {
            id,
            records,
            is_polled: false,
            waiting: Vec::new(),
        });
    }

    /// Returns the next proposal that has not been polled.
    pub(crate) fn poll_proposal(&mut self) -> Option<(ProposalId, Vec<Bytes>)> {
        let proposals = &mut self.cluster.as_mut()?.proposals;
        let polled = proposals.partition_point(|proposal| proposal.is_polled);
        let proposal = proposals.get_mut(polled)?;
        proposal.is_polled = true;
        Some((proposal.id, proposal.records.clone()))
    }

    /// Registers an action to run when the most recently appended metadata change takes effect.
    pub(in crate::broker) fn when_changed(&mut self, action: OnPersisted) {
        match self.cluster.as_mut().and_then(|cluster| cluster.proposals.last_mut()) {
            Some(proposal) => proposal.waiting.push(action),
            None => self.when_persisted(action),
        }
    }

    /// Applies metadata records that are committed for the whole cluster.
    pub(super) fn on_metadata_committed(
        &mut self,
        offset: Offset,
        records: &[Bytes],
        proposal: Option<ProposalId>,
    ) {
        let waiting = proposal.and_then(|id| self.take_proposal(id));
        self.metadata_persisted(records, offset);
        self.complete(waiting.map(|proposal| proposal.waiting).unwrap_or_default());
    }

    /// Fails a proposal that was rejected.
    pub(super) fn on_proposal_rejected(&mut self, id: ProposalId) {
        let Some(MetadataProposal { records, waiting, .. }) = self.take_proposal(id) else {
            return;
        };
        self.metadata_failed(&records);
        for action in waiting {
            self.fail_one(action, PersistFailure::Storage);
        }
    }

    fn take_proposal(&mut self, id: ProposalId) -> Option<MetadataProposal> {
        let proposals = &mut self.cluster.as_mut()?.proposals;
        let at = proposals.iter().position(|proposal| proposal.id == id)?;
        Some(proposals.remove(at))
    }
}
