//! Reads a partition's log from a copy of a running broker, so that the run is not affected.

use verdict_core::cluster::{ClusterInput, ClusterOutput};
use verdict_core::in_memory::NodeHost;
use verdict_core::io::{ConnId, FileOp, FileResult, Input, IoQueue, Output, RequestId, Ticket};
use verdict_core::node::Node;
use verdict_core::time::Now;
use verdict_core::wire::Response;

use super::Broker;
use crate::env::Env;
use crate::env::disk::SimDisk;
use crate::faults::FaultProfile;
use crate::faults::choices::ChoiceSource;
use crate::history::{ObservedBatch, PartitionNumber};
use crate::workloads::{fetch, read_fetch};
use crate::world::file_regions;

/// An upper bound on the inputs that one fetch causes.
const MAX_INPUTS: usize = 10_000;
/// An ID that no request or connection of the run has.
const READER_ID: u64 = u64::MAX;

struct BrokerCopy<'a> {
    env: &'a Env,
    node: Node,
    disk: SimDisk,
    now: Now,
    response: Option<Response>,
}

impl Broker {
    /// Returns the batches of a partition from an offset on. They include the batches that wait for
    /// the disk, but not those that wait for the bucket or the shared store.
    pub(in crate::world) fn read_log(
        &self,
        env: &Env,
        part: PartitionNumber,
        mut from: i64,
    ) -> Vec<ObservedBatch> {
        let Some(node) = self.node.clone() else { return Vec::new() };
        let mut copy =
            BrokerCopy { env, node, disk: self.disk.clone(), now: self.now(env), response: None };
        copy.run(None);
        let mut batches = Vec::new();
        loop {
            let more = copy.fetch(part, from).unwrap_or_default();
            let Some(last) = more.last().filter(|batch| batch.last >= from) else { return batches };
            from = last.last + 1;
            batches.extend(more);
        }
    }
}

impl BrokerCopy<'_> {
    fn fetch(&mut self, part: PartitionNumber, from: i64) -> Option<Vec<ObservedBatch>> {
        self.run(Some(Input::Request {
            id: RequestId(READER_ID),
            conn: ConnId(READER_ID),
            version: 12,
            client_id: "play".into(),
            request: fetch(part, from, false, 0, 1 << 20),
        }));
        Some(read_fetch(&self.response.take()?, from, false, 0).ok()??.batches)
    }

    /// Handles an input, and completes all file operations and reads from the bucket.
    fn run(&mut self, input: Option<Input>) {
        let profile = FaultProfile::no_faults();
        let mut choices = ChoiceSource::all_default();
        self.run_until_idle(input);
        for _ in 0..MAX_INPUTS {
            let done = [IoQueue::Journal, IoQueue::Data, IoQueue::Sync]
                .into_iter()
                .find_map(|lane| self.disk.complete(u64::MAX, lane, &profile, &mut choices));
            let Some((ticket, _, result)) = done else { return };
            self.run_until_idle([Input::FileDone { ticket, result }]);
        }
    }
}

impl NodeHost for BrokerCopy<'_> {
    fn node(&mut self) -> &mut Node {
        &mut self.node
    }

    fn now(&self) -> Now {
        self.now
    }

    fn file(&mut self, ticket: Ticket, op: FileOp) -> Option<FileResult> {
        self.disk.submit(
            self.env.now_us,
            ticket,
            op,
            &FaultProfile::no_faults(),
            &mut ChoiceSource::all_default(),
        );
        None
    }

    fn job(&mut self, _: impl FnOnce() -> Input) -> Option<Input> {
        None
    }

    fn cluster(&mut self, output: ClusterOutput) -> Option<ClusterInput> {
        let ClusterOutput::Bucket { ticket, op } = output else { return None };
        if crate::trace::timeline::bucket::is_write(&op) {
            return None;
        }
        Some(ClusterInput::Bucket { ticket, result: Ok(self.env.bucket()?.memory.peek(&op)) })
    }

    fn observe(&mut self, output: Output) {
        if let Output::Respond { id: RequestId(READER_ID), mut response } = output {
            let read = file_regions::read_regions(&mut response, &self.disk);
            self.response = read.ok().map(|()| response);
        }
    }
}
