//! What a member says waits here until it is sure to be true.
//!
//! 1. What the transaction coordinator says waits until the turns that it has
//!    [gone ahead of](crate::cluster::Told::InLine) are committed.
//! 2. The answer to a change of the metadata waits, briefly, until the other members have it.
//! 3. What rests on memory leaves only while nobody else can lead in this member's place.
//!
//! What never will be true goes with its connection: the client asks again, somewhere else.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use crate::api::Broker;
use crate::cluster::{ClusterOutput, ConfirmId, Membership};
use crate::error::ErrorCode;
use crate::io::{ConnId, Output, RequestId};
use crate::mark;
use crate::time::Timestamp;
use crate::wire::{Request, Response};

/// An output, and when the node gave it.
type Held = (Timestamp, Output);

/// Outputs on their way out.
#[derive(Clone, Debug, Default)]
pub(super) struct Gate {
    /// Requests that have not ended.
    open: BTreeMap<RequestId, ConnId>,
    uncommitted: BTreeMap<ConfirmId, Vec<Held>>,
    /// With the number of the metadata that others are to have read up to.
    unspread: VecDeque<(u64, Held)>,
    unproven: VecDeque<Held>,
    free: VecDeque<Output>,
}

impl Gate {
    pub(super) fn asked(&mut self, id: RequestId, conn: ConnId) {
        self.open.insert(id, conn);
    }

    pub(super) fn closed(&mut self, conn: ConnId) {
        self.open.retain(|_, of| *of != conn);
    }

    /// Takes an output. `changed` is where the metadata end, if it follows from this node's change.
    pub(super) fn take(
        &mut self,
        now: Timestamp,
        output: Output,
        changed: Option<u64>,
        (broker, membership): (&Broker, &Membership),
    ) {
        if let Some(turn) = rests_on_turn(broker, &output) {
            self.uncommitted.entry(turn).or_default().push((now, output));
        } else if let (Some(end), Output::Respond { .. }) = (changed, &output) {
            self.unspread.push_back((end, (now, output)));
        } else {
            self.prove(now, (now, output), membership);
        }
    }

    fn prove(&mut self, now: Timestamp, (known_at, output): Held, membership: &Membership) {
        if !rests_on_memory(&output) || membership.may_answer(now, known_at) {
            return self.free.push_back(output);
        }
        mark!(AnswerHeld);
        match output {
            // The file may be another by then.
            Output::Respond { id, response } if !response.files().is_empty() => self.dismiss(id),
            Output::Respond { id, .. } if membership.is_out() => self.dismiss(id),
            output => self.unproven.push_back((known_at, output)),
        }
    }

    /// Lets go of what has waited long enough.
    pub(super) fn release(&mut self, now: Timestamp, broker: &Broker, membership: &Membership) {
        while let Some(first) =
            self.uncommitted.first_entry().filter(|first| broker.is_confirmed(*first.key()))
        {
            first.remove().into_iter().for_each(|held| self.prove(now, held, membership));
        }
        while let Some((_, held)) =
            self.unspread.pop_front_if(|(end, _)| membership.has_spread(*end))
        {
            self.prove(now, held, membership);
        }
        while let Some((_, output)) =
            self.unproven.pop_front_if(|(known_at, _)| membership.may_answer(now, *known_at))
        {
            self.free.push_back(output);
        }
    }

    /// The life is over: nothing that waits for it comes true.
    pub(super) fn fall(&mut self) {
        let uncommitted = core::mem::take(&mut self.uncommitted).into_values().flatten();
        for (_, output) in uncommitted.chain(core::mem::take(&mut self.unproven)) {
            if let Output::Respond { id, .. } = output {
                self.dismiss(id);
            }
        }
    }

    /// Sends all clients elsewhere.
    pub(super) fn dismiss_all(&mut self) {
        self.unproven.clear();
        for id in self.open.keys().copied().collect::<Vec<_>>() {
            mark!(ClientDismissed);
            self.dismiss(id);
        }
    }

    fn dismiss(&mut self, id: RequestId) {
        self.free.push_back(Output::Disconnect { id, reason: "another member may lead by now" });
    }

    pub(super) fn is_drained(&self) -> bool {
        self.free.is_empty()
    }

    /// The next output. Each request ends once.
    pub(super) fn poll(&mut self) -> Option<Output> {
        core::iter::from_fn(|| self.free.pop_front()).find(|output| match output {
            Output::Respond { id, .. } | Output::Silent { id } | Output::Disconnect { id, .. } => {
                self.open.remove(id).is_some()
            }
            _ => true,
        })
    }
}

/// The turn that is not committed, and that an output may follow from.
fn rests_on_turn(broker: &Broker, output: &Output) -> Option<ConfirmId> {
    let newest = broker.ahead_of()?;
    let response = match output {
        Output::Respond { response, .. } => response,
        Output::Cluster(ClusterOutput::Request { request, .. }) => {
            return matches!(**request, Request::WriteTxnMarkers(_)).then_some(newest);
        }
        _ => return None,
    };
    let is_of_coordinator = match response {
        // A leader that only verifies need not wait for the transactions of others.
        Response::AddPartitionsToTxn(data) if !data.results_by_transaction.is_empty() => {
            let all = data.results_by_transaction.iter();
            return all.filter_map(|one| broker.ahead_for(one.transactional_id.as_str())).max();
        }
        Response::InitProducerId(_)
        | Response::AddPartitionsToTxn(_)
        | Response::AddOffsetsToTxn(_)
        | Response::EndTxn(_)
        | Response::DescribeTransactions(_)
        | Response::ListTransactions(_)
        | Response::DescribeProducers(_) => true,
        // What was written is committed, and so is all before it. A refusal has waited for nothing.
        Response::Produce(data) => {
            let mut parts = data.responses.iter().flat_map(|topic| &topic.partition_responses);
            parts.any(|part| {
                ![ErrorCode::None, ErrorCode::RequestTimedOut].contains(&part.error_code.into())
            })
        }
        Response::TxnOffsetCommit(data) => data
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .any(|(_, code)| *code != ErrorCode::None),
        _ => false,
    };
    is_of_coordinator.then_some(newest)
}

/// Whether an answer may be another one elsewhere. Those about the cluster itself lead clients to
/// whoever knows better.
const fn rests_on_memory(output: &Output) -> bool {
    let Output::Respond { response, .. } = output else { return false };
    !matches!(
        response,
        Response::ApiVersions(_)
            | Response::Metadata(_)
            | Response::FindCoordinator(_)
            | Response::DescribeCluster(_)
            | Response::SaslHandshake(_)
            | Response::SaslAuthenticate(_)
    )
}
