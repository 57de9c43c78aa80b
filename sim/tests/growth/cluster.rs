//! A cluster on an in-memory bucket, which counts the work of its first broker.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use verdict_core::cluster::{
    BucketOp, BucketOutcome, ClusterInput, ClusterOutput, PeerError, PeerRequestId,
};
use verdict_core::config::{BrokerConfig, Durability};
use verdict_core::in_memory::{InMemoryBucket, InMemoryFiles};
use verdict_core::io::{ConnId, Input, Output, RequestId};
use verdict_core::node::Node;
use verdict_core::time::{Now, Timestamp};
use verdict_core::wire::{Request, Response};

use crate::client::{ADMIN, CONFIG, Client, logins};
use crate::{ALLOCATOR, counted_input, end_record};

pub(crate) const MEASURED: i32 = 1;
/// Long enough that no periodic work falls among the requests.
pub(crate) const LEASE_MS: u64 = 60_000;

/// What a step costs apart from instructions.
#[derive(Clone, Copy, Default)]
pub(crate) struct Usage {
    pub(crate) bucket_requests: u64,
    pub(crate) bucket_bytes: u64,
    pub(crate) allocated_bytes: u64,
}

#[derive(Clone)]
pub(crate) struct Member {
    pub(crate) node: Node,
    files: InMemoryFiles,
}

#[derive(Clone, Default)]
pub(crate) struct Cluster {
    pub(crate) members: BTreeMap<i32, Member>,
    /// The usage of each step so far.
    pub(crate) steps: Vec<Usage>,
    pub(crate) checkpoints: u64,
    pub(crate) now: Now,
    bucket: InMemoryBucket,
    usage: Option<Usage>,
    inputs: VecDeque<(i32, Input)>,
    last_id: u64,
    /// The sender of each request between brokers.
    senders: BTreeMap<RequestId, (i32, PeerRequestId)>,
    response: Option<Response>,
}

impl Cluster {
    /// Starts a broker on an empty disk. It replaces a running one at once.
    pub(crate) fn spawn(&mut self, node_id: i32) {
        self.last_id += 1;
        let config = BrokerConfig {
            node_id,
            advertised_host: format!("b{node_id}"),
            entropy: u128::from(self.last_id) << 64,
            verdict_durability: Durability::Os,
            verdict_journal_bytes: 1 << 20,
            verdict_lease_ms: LEASE_MS,
            ..CONFIG.clone()
        };
        let node = Node::in_bucket(config, vec![format!("b{node_id}")]);
        self.members.insert(node_id, Member { node, files: InMemoryFiles::default() });
        self.inputs.push_back((node_id, Input::Start));
        self.inputs.extend(logins().map(|input| (node_id, input)));
        self.pass_ms(100);
    }

    pub(crate) fn pass_ms(&mut self, ms: u64) {
        let end = self.now.at.after_ms(ms);
        self.deliver();
        while self.now.at < end {
            let timeouts = self.members.values().filter_map(|it| it.node.next_timeout());
            let passed_ms = timeouts.fold(end, Timestamp::min).ms_since(self.now.at).max(1);
            self.now.at = self.now.at.after_ms(passed_ms);
            self.now.wall_ms += passed_ms.cast_signed();
            for (id, member) in &self.members {
                if member.node.next_timeout().is_some_and(|at| at <= self.now.at) {
                    self.inputs.push_back((*id, Input::Tick));
                }
            }
            self.deliver();
        }
    }

    fn deliver(&mut self) {
        let mut outputs = Vec::with_capacity(16);
        while let Some((to, input)) = self.inputs.pop_front() {
            let Some(Member { node, .. }) = self.members.get_mut(&to) else { continue };
            let mut input = Some(input);
            let mut work = || {
                node.handle(self.now, input.take().expect("the work runs once"));
                outputs.extend(std::iter::from_fn(|| node.poll_output(self.now)));
            };
            if let Some(usage) = self.usage.as_mut().filter(|_| to == MEASURED) {
                let before = ALLOCATOR.total_allocated();
                counted_input(&mut work);
                usage.allocated_bytes += (ALLOCATOR.total_allocated() - before) as u64;
            } else {
                work();
            }
            outputs.drain(..).for_each(|output| self.perform(to, output));
        }
    }

    fn perform(&mut self, from: i32, output: Output) {
        let member = self.members.get_mut(&from).expect("the broker runs");
        let result = match output {
            Output::File { ticket, op } => {
                Input::FileDone { ticket, result: member.files.perform(op) }
            }
            Output::Job { ticket, job } => Input::JobDone { ticket, done: job.run() },
            Output::Cluster(ClusterOutput::Bucket { ticket, op }) => {
                let result = Ok(self.perform_in_bucket(from, op));
                Input::Cluster(ClusterInput::Bucket { ticket, result }.into())
            }
            Output::Cluster(ClusterOutput::Request { id, to, version, request }) => {
                let client_id = member.node.view().inter_broker_client_id();
                let input = self.request(ADMIN, client_id, version, *request);
                self.senders.insert(RequestId(self.last_id), (from, id));
                return self.inputs.push_back((to, input));
            }
            Output::Respond { id, response } => return self.complete(id, Ok(response)),
            Output::Disconnect { id, .. } => {
                return self.complete(id, Err(PeerError::Disconnected));
            }
            Output::Fault { reason } => panic!("broker {from}: {reason}"),
            _ => return,
        };
        self.inputs.push_back((from, result));
    }

    fn perform_in_bucket(&mut self, from: i32, op: BucketOp) -> BucketOutcome {
        let is_put = matches!(op, BucketOp::Create { .. });
        let written = if is_put { op.known_size() } else { 0 };
        self.checkpoints +=
            u64::from(from == MEASURED && is_put && op.key().contains("/checkpoint/"));
        let outcome = self.bucket.perform(op);
        if let Some(usage) = self.usage.as_mut().filter(|_| from == MEASURED) {
            usage.bucket_requests += 1;
            usage.bucket_bytes += match &outcome {
                BucketOutcome::Bytes(bytes) => bytes.len() as u64,
                _ => written,
            };
        }
        outcome
    }

    fn request(&mut self, conn: u64, client_id: Arc<str>, version: i16, request: Request) -> Input {
        self.last_id += 1;
        Input::Request {
            id: RequestId(self.last_id),
            conn: ConnId(conn),
            version,
            client_id,
            request,
        }
    }

    fn complete(&mut self, request: RequestId, result: Result<Response, PeerError>) {
        match self.senders.remove(&request) {
            Some((sender, id)) => self
                .inputs
                .push_back((sender, Input::Cluster(ClusterInput::Answer { id, result }.into()))),
            None => self.response = result.ok(),
        }
    }
}

impl Client for Cluster {
    fn wall_ms(&self) -> i64 {
        self.now.wall_ms
    }

    fn exchange(&mut self, conn: u64, version: i16, request: Request) -> Option<Response> {
        // A broker's own config can only be changed on that broker.
        let named = match &request {
            Request::IncrementalAlterConfigs(it) => {
                it.resources[0].resource_name.as_str().parse().ok()
            }
            _ => None,
        };
        let input = self.request(conn, "test".into(), version, request);
        self.inputs.push_back((named.unwrap_or(MEASURED), input));
        self.deliver();
        let end = self.now.at.after_ms(LEASE_MS);
        while self.response.is_none() && self.now.at < end {
            self.pass_ms(1);
        }
        self.response.take()
    }

    fn measure(&mut self, work: impl FnOnce(&mut Self)) -> usize {
        self.usage = Some(Usage::default());
        work(self);
        self.steps.extend(self.usage.take());
        end_record();
        1
    }
}
