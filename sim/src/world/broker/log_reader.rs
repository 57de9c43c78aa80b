//! Reads a partition's log from a copy of a running broker, so that the run is not affected.

use std::collections::VecDeque;

use verdict_core::cluster::{ClusterInput, ClusterOutput};
use verdict_core::io::{ConnId, Input, IoQueue, Output, RequestId};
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
        let mut inputs: VecDeque<Input> = input.into_iter().collect();
        for _ in 0..MAX_INPUTS {
            let input = inputs.pop_front().or_else(|| {
                let (ticket, _, result) = [IoQueue::Journal, IoQueue::Data, IoQueue::Sync]
                    .into_iter()
                    .find_map(|lane| self.disk.complete(u64::MAX, lane, &profile, &mut choices))?;
                Some(Input::FileDone { ticket, result })
            });
            let Some(input) = input else { return };
            self.node.handle(self.now, input);
            while let Some(output) = self.node.poll_output(self.now) {
                match output {
                    Output::File { ticket, op } => {
                        self.disk.submit(self.env.now_us, ticket, op, &profile, &mut choices);
                    }
                    Output::Respond { id: RequestId(READER_ID), mut response } => {
                        let read = file_regions::read_regions(&mut response, &self.disk);
                        self.response = read.ok().map(|()| response);
                    }
                    Output::Cluster(ClusterOutput::Bucket { ticket, op })
                        if !crate::trace::timeline::bucket::is_write(&op) =>
                    {
                        inputs.extend(self.env.bucket().map(|bucket| {
                            let result = Ok(bucket.memory.peek(&op));
                            Input::Cluster(Box::new(ClusterInput::Bucket { ticket, result }))
                        }));
                    }
                    _ => {}
                }
            }
        }
    }
}
