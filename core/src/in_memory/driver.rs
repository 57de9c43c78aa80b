//! The in-memory driver. Feeds inputs to a node, performs its file operations and stores responses
//! until they are taken.

use crate::in_memory::NodeHost;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::InMemoryFiles;
use crate::config::BrokerConfig;
use crate::io::{ConnId, FileOp, FileResult, Input, Output, RequestId, Ticket};
use crate::node::Node;
use crate::time::{Now, Timestamp};
use crate::wire::{Request, Response};

/// A function that runs a closure and returns a measurement of it.
pub type StepMeter = fn(&mut dyn FnMut()) -> u64;

/// The outcome of a request.
#[derive(Clone, Debug)]
pub enum RequestOutcome {
    /// The node sent a response.
    Answer(Response),
    /// The protocol requires no response (Produce with acks=0).
    Silent,
    /// The node requested that the connection be closed.
    Disconnect,
}

/// A driver that owns a node, its files and its clock.
#[derive(Clone, Debug)]
pub struct InMemoryDriver {
    /// The node.
    pub node: Node,
    /// The node's files.
    pub files: InMemoryFiles,
    /// The monotonic and wall clock time.
    pub now: Now,
    /// The configuration of this node and of any node restarted from it.
    pub config: BrokerConfig,
    /// The reasons from [`Output::Fault`]. A correct node reports none on these files.
    pub faults: Vec<String>,
    /// An optional function that measures each step of the node.
    pub meter: Option<StepMeter>,
    /// The sum of those measurements.
    pub counted: u64,
    outcomes: BTreeMap<RequestId, RequestOutcome>,
    outputs: Vec<Output>,
    next_request: u64,
}

impl InMemoryDriver {
    /// Starts a node on `files` at time `now` and runs it until it is serving.
    #[must_use]
    pub fn start(config: BrokerConfig, files: InMemoryFiles, now: Now) -> Self {
        let mut driver = Self {
            node: Node::new(config.clone()),
            files,
            now,
            config,
            faults: Vec::new(),
            meter: None,
            counted: 0,
            outcomes: BTreeMap::new(),
            outputs: Vec::with_capacity(4_096),
            next_request: 0,
        };
        driver.input(Input::Start);
        driver
    }

    /// Returns a new node started on a copy of this node's files, as after `kill -9`.
    #[must_use]
    pub fn crashed(&self) -> Self {
        Self::start(self.config.clone(), self.files.clone(), self.now)
    }

    /// Stops this node cleanly and returns a new one started on its files.
    #[must_use]
    pub fn restarted(mut self) -> Self {
        self.input(Input::Stop);
        self.crashed()
    }

    /// Handles an input and all resulting outputs, including file operations.
    pub fn input(&mut self, input: Input) {
        self.run_until_idle([input]);
    }

    /// Advances the clock by `ms`, delivering the ticks that become due.
    pub fn pass_ms(&mut self, ms: u64) {
        let end = self.now.at.after_ms(ms);
        while self.tick_until(end) {}
        self.move_to(end);
    }

    /// Advances to the next timer that is due by `end` and delivers its tick. Returns whether there
    /// was one.
    fn tick_until(&mut self, end: Timestamp) -> bool {
        let Some(at) = self.node.next_timeout().filter(|at| *at <= end) else { return false };
        self.move_to(at.max(self.now.at) + 1);
        self.input(Input::Tick);
        true
    }

    fn move_to(&mut self, at: Timestamp) {
        let to_ms = at.as_ms().saturating_sub(self.now.at.as_ms());
        let to_ms = i64::try_from(to_ms).unwrap_or(i64::MAX);
        self.now.wall_ms = self.now.wall_ms.saturating_add(to_ms);
        self.now.at = self.now.at.max(at);
    }

    /// Sends a request and returns its id.
    pub fn send(&mut self, conn: u64, version: i16, request: Request) -> RequestId {
        self.next_request += 1;
        let id = RequestId(self.next_request);
        let client_id: Arc<str> = Arc::from("test");
        self.input(Input::Request { id, conn: ConnId(conn), version, client_id, request });
        id
    }

    /// Takes the outcome of a request, if it has completed.
    pub(crate) fn take_outcome(&mut self, id: RequestId) -> Option<RequestOutcome> {
        self.outcomes.remove(&id)
    }

    /// Takes the response to a request, if there is one.
    pub fn take(&mut self, id: RequestId) -> Option<Response> {
        match self.take_outcome(id)? {
            RequestOutcome::Answer(response) => Some(response),
            RequestOutcome::Silent | RequestOutcome::Disconnect => None,
        }
    }

    /// Advances the clock until a request completes or the timeout expires, and takes its outcome.
    pub fn await_outcome(&mut self, id: RequestId, timeout_ms: u64) -> Option<RequestOutcome> {
        let end = self.now.at.after_ms(timeout_ms);
        loop {
            if let Some(outcome) = self.take_outcome(id) {
                return Some(outcome);
            }
            if !self.tick_until(end) {
                return None;
            }
        }
    }
}

impl NodeHost for InMemoryDriver {
    fn node(&mut self) -> &mut Node {
        &mut self.node
    }

    fn now(&self) -> Now {
        self.now
    }

    fn file(&mut self, _: Ticket, op: FileOp) -> Option<FileResult> {
        Some(self.files.perform(op))
    }

    /// Collects the outputs first, so that the meter measures only the node.
    fn step(&mut self, input: Input, results: &mut VecDeque<Input>) {
        let node = &mut self.node;
        let now = self.now;
        let outputs = &mut self.outputs;
        let mut input = Some(input);
        let mut work = || {
            if let Some(input) = input.take() {
                node.handle(now, input);
            }
            while let Some(output) = node.poll_output(now) {
                outputs.push(output);
            }
        };
        match self.meter {
            Some(meter) => self.counted += meter(&mut work),
            None => work(),
        }
        let mut outputs = core::mem::take(&mut self.outputs);
        results.extend(outputs.drain(..).filter_map(|output| self.perform(output)));
        self.outputs = outputs;
    }

    fn observe(&mut self, output: Output) {
        match output {
            Output::Respond { id, mut response } => {
                let whole = response.read_files(|run| self.files.read(run));
                whole.expect("the file regions of a response exist");
                self.outcomes.insert(id, RequestOutcome::Answer(response));
            }
            Output::Silent { id } => {
                self.outcomes.insert(id, RequestOutcome::Silent);
            }
            Output::Disconnect { id, .. } => {
                self.outcomes.insert(id, RequestOutcome::Disconnect);
            }
            Output::Fault { reason } => self.faults.push(reason),
            _ => {}
        }
    }
}
