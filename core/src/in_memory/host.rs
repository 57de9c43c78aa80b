//! The loop that runs a node until it is idle, for every harness whose I/O completes at once.

use alloc::boxed::Box;
use alloc::collections::VecDeque;

use crate::cluster::{ClusterInput, ClusterOutput};
use crate::io::{FileOp, FileResult, Input, Output, Ticket};
use crate::node::Node;
use crate::time::Now;

/// A node with its disk and its bucket. A method that returns `None` leaves its operation unfinished.
pub trait NodeHost {
    /// Returns the node.
    fn node(&mut self) -> &mut Node;

    /// Returns the node's time.
    fn now(&self) -> Now;

    /// Performs a file operation.
    fn file(&mut self, ticket: Ticket, op: FileOp) -> Option<FileResult>;

    /// Performs a bucket operation, or sends a request to another broker.
    fn cluster(&mut self, _: ClusterOutput) -> Option<ClusterInput> {
        None
    }

    /// Runs a compaction or a recompression.
    fn job(&mut self, run: impl FnOnce() -> Input) -> Option<Input> {
        Some(run())
    }

    /// Takes an output that has no result, such as a response.
    fn observe(&mut self, output: Output);

    /// Handles these inputs, and all that result from them.
    fn run_until_idle(&mut self, inputs: impl IntoIterator<Item = Input>) {
        let mut inputs = inputs.into_iter().fuse();
        let mut results = VecDeque::new();
        let mut steps = 0_u32;
        while let Some(input) = inputs.next().or_else(|| results.pop_front()) {
            steps += 1;
            assert!(steps < 100_000_000, "the node never becomes idle");
            self.step(input, &mut results);
        }
    }

    /// Handles one input, and queues the results of its outputs.
    fn step(&mut self, input: Input, results: &mut VecDeque<Input>) {
        let now = self.now();
        self.node().handle(now, input);
        while let Some(output) = self.node().poll_output(now) {
            if let Some(result) = self.perform(output) {
                results.push_back(result);
            }
        }
    }

    /// Performs an output, and returns the input that reports its result.
    fn perform(&mut self, output: Output) -> Option<Input> {
        match output {
            Output::File { ticket, op } => {
                Some(Input::FileDone { ticket, result: self.file(ticket, op)? })
            }
            Output::Job { ticket, job } => self.job(|| Input::JobDone { ticket, done: job.run() }),
            Output::Recompress { id, job } => {
                self.job(|| Input::Recompressed { id, done: job.run() })
            }
            Output::Cluster(output) => Some(Input::Cluster(Box::new(self.cluster(output)?))),
            other => {
                self.observe(other);
                None
            }
        }
    }
}
