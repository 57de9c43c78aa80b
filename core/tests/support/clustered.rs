//! Drives the only broker of a cluster on an in-memory bucket, with the calls that the server makes.

use std::collections::VecDeque;
use std::hint::black_box;

use verdict_core::cluster::{ClusterInput, ClusterOutput};
use verdict_core::config::BrokerConfig;
use verdict_core::config::Durability;
use verdict_core::in_memory::{InMemoryBucket, InMemoryFiles, StepMeter, requests as build};
use verdict_core::io::{ConnId, Input, Output, RequestId};
use verdict_core::node::Node;
use verdict_core::time::{Now, Timestamp};
use verdict_core::wire::{Request, Response};

use super::{PRODUCE, TestProducer, assert_produced, produce};

pub(crate) struct ClusteredDriver {
    node: Node,
    now: Now,
    files: InMemoryFiles,
    bucket: InMemoryBucket,
    /// The results from the bucket, which arrive in the next millisecond.
    results: VecDeque<Input>,
    requests: u64,
    sequence: i32,
    pub(crate) acknowledged: i32,
    pub(crate) meter: StepMeter,
}

impl ClusteredDriver {
    /// Starts the broker and creates the topic `t`.
    pub(crate) fn start(partitions: i32) -> Self {
        let config = BrokerConfig {
            entropy: 42,
            verdict_durability: Durability::Os,
            ..BrokerConfig::default().with_server_defaults()
        };
        let mut driver = Self {
            node: Node::in_bucket(config, Vec::new()),
            now: Now { at: Timestamp(1), wall_ms: 1_000_000 },
            files: InMemoryFiles::default(),
            bucket: InMemoryBucket::default(),
            results: VecDeque::from([Input::Start]),
            requests: 0,
            sequence: 0,
            acknowledged: 0,
            meter: |work| {
                work();
                0
            },
        };
        driver.pass_ms(500);
        driver.send(7, build::create_topics(vec![build::creatable_topic("t", partitions, &[])]));
        driver.pass_ms(500);
        driver
    }

    fn step(&mut self, input: Input) {
        let mut outputs = Vec::with_capacity(64);
        let mut input = Some(input);
        (self.meter)(&mut || {
            self.node.handle(self.now, input.take().expect("the meter runs the work once"));
            while let Some(output) = self.node.poll_output(self.now) {
                outputs.push(output);
            }
            black_box(self.node.next_timeout());
        });
        // Like the server's small writes, file operations complete before the next request.
        let mut file_results = Vec::new();
        for output in outputs {
            match output {
                Output::File { ticket, op } => {
                    file_results.push(Input::FileDone { ticket, result: self.files.perform(op) });
                }
                Output::Cluster(ClusterOutput::Bucket { ticket, op }) => {
                    let result = Ok(self.bucket.perform(op));
                    self.results
                        .push_back(Input::Cluster(ClusterInput::Bucket { ticket, result }.into()));
                }
                Output::Respond { response: response @ Response::Produce(_), .. } => {
                    assert_produced(&response);
                    self.acknowledged += 1;
                }
                _ => {}
            }
        }
        for result in file_results {
            self.step(result);
        }
    }

    fn send(&mut self, version: i16, request: Request) {
        self.requests += 1;
        self.step(Input::Request {
            id: RequestId(self.requests),
            conn: ConnId(1),
            version,
            client_id: "test".into(),
            request,
        });
    }

    pub(crate) fn pass_ms(&mut self, ms: u64) {
        for _ in 0..ms {
            self.now.at = self.now.at.after_ms(1);
            self.now.wall_ms += 1;
            for input in std::mem::take(&mut self.results) {
                self.step(input);
            }
            if self.node.next_timeout().is_some_and(|at| at <= self.now.at) {
                self.step(Input::Tick);
            }
        }
    }

    /// Sends `count` requests with 100 bytes for each partition, `per_ms` in each millisecond.
    pub(crate) fn produce(&mut self, count: i32, per_ms: i32, partitions: i32) {
        for _ in 0..count {
            let writer =
                TestProducer { producer_id: 0, producer_epoch: 0, base_sequence: self.sequence };
            self.send(PRODUCE, produce("t", 0..partitions, writer, None));
            self.sequence += 1;
            self.pass_ms(u64::from(self.sequence % per_ms == 0));
        }
    }
}
