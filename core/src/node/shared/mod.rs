//! Combines the broker with cluster membership, for a node that stores its logs in a bucket.
//!
//! The broker's cluster outputs go to its [`Membership`], and membership events are fed back to the
//! broker like inputs. All other outputs of the broker pass through the [`gate`].

mod gate;

use self::gate::Gate;
use crate::api::Broker;
use crate::cluster::{
    ClusterInput, ClusterOutput, Membership, MembershipConfig, NodeState, PeerRequestId, Said,
    Told, greeting,
};
use crate::io::{FileError, FileOp, FileOutcome, Input, Output, RequestId, Ticket};
use crate::time::Now;

/// Added to the ids of requests and jobs that membership issues, to distinguish them from the
/// broker's, which never get this high.
const OF_MEMBERSHIP: u64 = 1 << 63;

/// The cluster-specific state of a node.
#[derive(Clone, Debug)]
pub(super) struct Shared {
    pub(super) membership: Membership,
    gate: Gate,
    /// The metadata end offset, set while the broker processes a metadata change that it proposed.
    changed: Option<u64>,
    /// Whether the node is waiting to hand over its partitions before it stops.
    stopping: bool,
}

impl Shared {
    pub(super) fn new(broker: &mut Broker) -> Self {
        let config = MembershipConfig::new(&broker.config, broker.meta.plan_founding());
        let membership = Membership::new(config);
        Self { membership, gate: Gate::default(), changed: None, stopping: false }
    }

    /// Handles an input that is addressed to membership. Returns the input if the broker should
    /// handle it.
    pub(super) fn takes(&mut self, broker: &mut Broker, now: Now, input: Input) -> Option<Input> {
        let membership = &mut self.membership;
        membership.look_at_clocks(now);
        match input {
            Input::Cluster(input) => match *input {
                ClusterInput::Bucket { ticket, result } => {
                    membership.bucket_answered(now.at, ticket, result);
                }
                ClusterInput::Answer { id, result } if id.0 >= OF_MEMBERSHIP => {
                    membership.greeting_ended(now.at, id.0 - OF_MEMBERSHIP, result.is_ok());
                }
                other => return Some(Input::Cluster(other.into())),
            },
            Input::JobDone { ticket, done } if ticket.0 >= OF_MEMBERSHIP => {
                membership.job_done(ticket.0 - OF_MEMBERSHIP, done);
            }
            Input::Request { id, conn, ref request, .. } => {
                if let Some(end) = greeting::read(request).filter(|_| broker.may_be_member(conn)) {
                    membership.greeted(now.at, id.0, end);
                    return None;
                }
                self.gate.asked(id, conn);
                broker.set_behind(membership.is_behind());
                return (!membership.is_cut_off(now.at)).then_some(input);
            }
            Input::ConnectionClosed { conn } => {
                self.gate.closed(conn);
                return Some(input);
            }
            // Hand over the partitions before stopping.
            Input::Stop if !self.stopping => {
                self.stopping = true;
                membership.leave();
            }
            other => return Some(other),
        }
        None
    }

    pub(super) fn poll_output(&mut self, broker: &mut Broker, now: Now) -> Option<Output> {
        loop {
            match self.gate.poll() {
                // The broker abandoned this request while it was held, and may have sent it again
                // since.
                Some(Output::Cluster(ClusterOutput::Request { id, .. })) if !broker.awaits(id) => {
                    continue;
                }
                Some(output) => return Some(output),
                None => {}
            }
            if let Some(output) = broker.poll_output(now) {
                self.broker_says(broker, now, output);
                continue;
            }
            self.changed = None;
            while let Some((id, records)) = broker.poll_proposal() {
                self.membership.propose(id, records);
            }
            let node = NodeState {
                open: &broker.partitions,
                has_more: broker.has_turns_to_come(),
                is_importing: broker.imports_wait(),
            };
            if let Some(said) = self.membership.poll(now.at, node) {
                if let Some(output) = self.membership_says(broker, now, said) {
                    return Some(output);
                }
                broker.end_input();
                continue;
            }
            self.gate.release(now.at, broker, &self.membership);
            if self.membership.is_cut_off(now.at) {
                self.gate.dismiss_all();
            }
            if self.gate.is_drained() {
                if !(self.stopping && self.membership.has_left()) {
                    return None;
                }
                self.stopping = false;
                broker.stop();
                broker.end_input();
            }
        }
    }

    fn broker_says(&mut self, broker: &Broker, now: Now, output: Output) {
        let output = match output {
            Output::Cluster(output) => {
                self.membership.node_says(now.at, output).map(Output::Cluster)
            }
            Output::File { ticket, op: FileOp::Read { path, position, length } }
                if self.membership.reads(ticket.0, &path, (position, length)) =>
            {
                None
            }
            output => Some(output),
        };
        if let Some(output) = output {
            self.gate.take(now.at, output, self.changed, (broker, &self.membership));
        }
    }

    fn membership_says(&mut self, broker: &mut Broker, now: Now, said: Said) -> Option<Output> {
        match said {
            Said::Op(ticket, op) => {
                return Some(Output::Cluster(ClusterOutput::Bucket { ticket, op }));
            }
            Said::Fault(reason) => return Some(Output::Fault { reason }),
            Said::Job(number, job) => {
                return Some(Output::Job { ticket: Ticket(OF_MEMBERSHIP + number), job });
            }
            Said::Greeting(number, to) => {
                let (id, version) = (PeerRequestId(OF_MEMBERSHIP + number), greeting::VERSION);
                let request =
                    greeting::request(broker.config.node_id, self.membership.metadata_end()).into();
                return Some(Output::Cluster(ClusterOutput::Request { id, to, version, request }));
            }
            Said::GreetedBack(id) => {
                let id = RequestId(id);
                return Some(Output::Respond { id, response: greeting::response() });
            }
            Said::Read(ticket, read) => {
                let result = read.map(FileOutcome::Bytes).ok_or(FileError::NotFound);
                broker.store.done(now, Ticket(ticket), result);
            }
            Said::News(told) => {
                match told {
                    Told::Fell => self.gate.fall(),
                    Told::Metadata { proposal: Some(_), .. } => {
                        self.changed = Some(self.membership.metadata_end());
                    }
                    _ => {}
                }
                broker.hear(told);
            }
        }
        None
    }
}
