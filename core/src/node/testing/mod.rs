//! A harness for request-level tests: runs a node on in-memory files until it is idle. The node
//! behaves as in the server, unless a test changes its config.

mod disk;

use crate::in_memory::NodeHost;
use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::BytesMut;
use verdict_collections::{ChunkMap, ChunkSet};

pub(crate) use self::disk::{FailingOps, TestDisk};
use super::Node;
use crate::cluster::{ClusterInput, ClusterOutput};
use crate::config::{BrokerConfig, Durability};
use crate::io::{ConnId, FileOp, FileResult, Input, Output, RequestId, Ticket};
use crate::time::{Now, Timestamp};
use crate::wire::{Request, Response, encode_response};

/// The maximum virtual time that a test waits for a response.
const RESPONSE_TIMEOUT_MS: u64 = 40_000;

/// A node with its files and clock.
#[derive(Clone, Debug)]
pub(crate) struct TestNode {
    pub(crate) inner: Node,
    pub(crate) files: TestDisk,
    pub(crate) now: Now,
    config: BrokerConfig,
    responses: ChunkMap<RequestId, Response>,
    versions: ChunkMap<RequestId, i16>,
    silent: ChunkSet<RequestId>,
    disconnected: ChunkSet<RequestId>,
    /// Number of responses that contained file regions.
    pub(crate) zero_copy_responses: usize,
    idle_count: u64,
    pub(crate) faults: Vec<String>,
    pub(crate) ready: bool,
    pub(crate) stopped: bool,
    /// Cluster outputs that the test has not handled yet.
    pub(crate) cluster_outputs: Vec<ClusterOutput>,
    /// If set, the results of the jobs, which the node receives in [`TestNode::release_jobs`].
    pub(crate) held_jobs: Option<Vec<Input>>,
    next_request: u64,
}

impl TestNode {
    /// Starts a standalone node with no data.
    pub(crate) fn start() -> Self {
        Self::with(|_| {})
    }

    /// Like [`TestNode::start`], with changes to the default test config.
    pub(crate) fn with(change: impl FnOnce(&mut BrokerConfig)) -> Self {
        let mut config = crate::in_memory::small().with_server_defaults();
        change(&mut config);
        let now = Now { at: Timestamp(1), wall_ms: 1_000_000 };
        Self::start_on(config, TestDisk::default(), now)
    }

    /// Like [`TestNode::start`], but first applies `change` to the empty disk.
    pub(crate) fn on_files(change: impl FnOnce(&mut TestDisk)) -> Self {
        let Self { config, now, .. } = Self::start();
        let mut files = TestDisk::default();
        change(&mut files);
        Self::start_on(config, files, now)
    }

    /// Starts a clustered node that leads no partitions yet.
    pub(crate) fn clustered(node_id: i32, change: impl FnOnce(&mut BrokerConfig)) -> Self {
        let mut config = BrokerConfig {
            node_id,
            advertised_host: alloc::format!("b{node_id}"),
            offsets_topic_num_partitions: 1,
            transaction_state_log_num_partitions: 1,
            verdict_journal_bytes: 1 << 20,
            entropy: 42,
            ..BrokerConfig::default().with_server_defaults()
        };
        change(&mut config);
        let now = Now { at: Timestamp(1), wall_ms: 1_000_000 };
        Self::start_node(Node::member(config.clone()), config, TestDisk::default(), now)
    }

    /// Starts a clustered node that stores its logs in a bucket.
    pub(crate) fn in_bucket(
        node_id: i32,
        entropy: u128,
        now: Now,
        change: fn(&mut BrokerConfig),
    ) -> Self {
        let mut config = BrokerConfig {
            node_id,
            advertised_host: alloc::format!("b{node_id}"),
            offsets_topic_num_partitions: 3,
            transaction_state_log_num_partitions: 3,
            verdict_journal_bytes: 1 << 20,
            verdict_durability: Durability::Os,
            entropy,
            ..BrokerConfig::default().with_server_defaults()
        };
        change(&mut config);
        // The directory's name stands for the host.
        let locks = Vec::from([alloc::format!("{} of b{node_id}", config.log_dir)]);
        Self::start_node(Node::in_bucket(config.clone(), locks), config, TestDisk::default(), now)
    }

    fn start_on(config: BrokerConfig, files: TestDisk, now: Now) -> Self {
        Self::start_node(Node::new(config.clone()), config, files, now)
    }

    fn start_node(node: Node, config: BrokerConfig, files: TestDisk, now: Now) -> Self {
        let mut test_node = Self {
            inner: node,
            files,
            now,
            config,
            responses: ChunkMap::new(),
            versions: ChunkMap::new(),
            silent: ChunkSet::new(),
            disconnected: ChunkSet::new(),
            zero_copy_responses: 0,
            idle_count: 0,
            faults: Vec::new(),
            ready: false,
            stopped: false,
            cluster_outputs: Vec::new(),
            held_jobs: None,
            next_request: 0,
        };
        test_node.input(Input::Start);
        test_node
    }

    /// Starts a new node on the same files, as after `kill -9`.
    pub(crate) fn crash(self) -> Self {
        Self::start_on(self.config, self.files.after_power_loss(), self.now)
    }

    /// Like [`TestNode::crash`], but crashes again after recovery has made `changes` disk changes.
    pub(crate) fn crash_twice(self, changes: u32) -> Self {
        self.crash_and_hold(changes).crash()
    }

    /// Like [`TestNode::crash`], but file operations block after recovery has made `changes` disk
    /// changes.
    pub(crate) fn crash_and_hold(self, changes: u32) -> Self {
        self.crash_and_declare("", changes)
    }

    /// Like [`TestNode::crash_and_hold`], for a node that creates these topics.
    pub(crate) fn crash_and_declare(self, topics: &str, changes: u32) -> Self {
        let mut node = Node::new(self.config.clone());
        node.declare_topics(crate::metadata::DeclaredTopics::parse(topics).unwrap());
        let mut files = self.files.after_power_loss();
        files.hold_after(changes);
        Self::start_node(node, self.config, files, self.now)
    }

    /// Stops the node cleanly, applies `change` to the files and starts a new node.
    pub(crate) fn restart_after(mut self, change: impl FnOnce(&mut TestDisk)) -> Self {
        self.input(Input::Stop);
        assert!(self.stopped, "{:?}", self.faults);
        change(&mut self.files);
        self.crash()
    }

    /// Stops the node cleanly and starts a new one.
    pub(crate) fn restart(self) -> Self {
        self.restart_after(|_| {})
    }

    /// Changes the config that is used from the next start.
    pub(crate) fn configure(&mut self, change: impl FnOnce(&mut BrokerConfig)) {
        change(&mut self.config);
    }

    /// Handles an input and everything it causes, including file operations.
    pub(crate) fn input(&mut self, input: Input) {
        self.settle(VecDeque::from([input]));
    }

    fn settle(&mut self, inputs: VecDeque<Input>) {
        self.run_until_idle(inputs);
        // Long tests have large states, which are too slow to check every time.
        self.idle_count += 1;
        if self.idle_count <= 100 || self.idle_count.is_multiple_of(100) {
            self.inner.view().check_invariants();
        }
    }

    /// Completes the held jobs in reverse order, and returns their number.
    pub(crate) fn release_jobs(&mut self) -> usize {
        let held = self.held_jobs.take().unwrap_or_default();
        let count = held.len();
        self.settle(held.into_iter().rev().collect());
        count
    }

    /// Performs the file operations that were held.
    pub(crate) fn release(&mut self) {
        let mut inputs = VecDeque::new();
        for (ticket, op) in self.files.release() {
            let result =
                self.files.submit(ticket, op).expect("no operation is held after the release");
            inputs.push_back(Input::FileDone { ticket, result });
        }
        self.settle(inputs);
    }

    /// Returns the wall-clock time in milliseconds.
    pub(crate) const fn wall_ms(&self) -> i64 {
        self.now.wall_ms
    }

    /// Advances the clock and delivers the ticks that become due.
    pub(crate) fn pass_ms(&mut self, ms: u64) {
        let end = self.now.at.after_ms(ms);
        while let Some(at) = self.inner.next_timeout().filter(|at| *at <= end) {
            self.tick_at(at);
        }
        self.advance_to(self.now.at.max(end));
    }

    fn tick_at(&mut self, at: Timestamp) {
        self.advance_to(Timestamp(at.max(self.now.at).0 + 1));
        self.input(Input::Tick);
    }

    /// Advances the monotonic and wall clocks by the same amount.
    fn advance_to(&mut self, at: Timestamp) {
        self.now.wall_ms += i64::try_from(at.as_ms() - self.now.at.as_ms()).unwrap();
        self.now.at = at;
    }

    /// Sends a request on connection 1 without waiting for the response.
    pub(crate) fn send(&mut self, version: i16, request: Request) -> RequestId {
        self.send_over(1, version, request)
    }

    /// Like [`TestNode::send`], on the given connection.
    pub(crate) fn send_over(&mut self, conn: u64, version: i16, request: Request) -> RequestId {
        let (id, input) = self.request_input(conn, version, request);
        self.input(input);
        id
    }

    /// Sends a request as another broker would.
    pub(crate) fn send_as(
        &mut self,
        sender: Arc<str>,
        version: i16,
        request: Request,
    ) -> RequestId {
        self.send_from(99, sender, version, request)
    }

    /// Like [`TestNode::send_over`], with the given client id.
    pub(crate) fn send_from(
        &mut self,
        conn: u64,
        sender: Arc<str>,
        version: i16,
        request: Request,
    ) -> RequestId {
        let (id, mut input) = self.request_input(conn, version, request);
        if let Input::Request { client_id, .. } = &mut input {
            *client_id = sender;
        }
        self.input(input);
        id
    }

    /// Sends several requests before any of their file operations completes.
    pub(crate) fn send_at_once(&mut self, requests: Vec<(i16, Request)>) -> Vec<RequestId> {
        let (ids, inputs): (Vec<_>, VecDeque<_>) = requests
            .into_iter()
            .map(|(version, request)| self.request_input(1, version, request))
            .unzip();
        self.settle(inputs);
        ids
    }

    fn request_input(&mut self, conn: u64, version: i16, request: Request) -> (RequestId, Input) {
        self.next_request += 1;
        let id = RequestId(self.next_request);
        let client_id: Arc<str> = Arc::from("test");
        self.versions.insert(id, version);
        (id, Input::Request { id, conn: ConnId(conn), version, client_id, request })
    }

    /// Takes the response, if it has arrived.
    pub(crate) fn take(&mut self, id: RequestId) -> Option<Response> {
        self.responses.remove(&id)
    }

    /// Returns whether the request completed without a response, as with `acks=0`.
    pub(crate) fn was_silent(&self, id: RequestId) -> bool {
        self.silent.contains(&id)
    }

    /// Returns whether the node closed the connection instead of responding.
    pub(crate) fn was_disconnected(&self, id: RequestId) -> bool {
        self.disconnected.contains(&id)
    }

    /// Advances the clock until the response arrives, and returns it.
    pub(crate) fn await_response(&mut self, id: RequestId) -> Response {
        let end = self.now.at.after_ms(RESPONSE_TIMEOUT_MS);
        loop {
            if let Some(response) = self.take(id) {
                return response;
            }
            let next = self.inner.next_timeout().filter(|at| *at <= end);
            self.tick_at(next.expect("timed out waiting for the response"));
        }
    }

    /// Sends a request and waits for its response.
    pub(crate) fn call(&mut self, version: i16, request: Request) -> Response {
        let id = self.send(version, request);
        self.await_response(id)
    }
}

impl NodeHost for TestNode {
    fn node(&mut self) -> &mut Node {
        &mut self.inner
    }

    fn now(&self) -> Now {
        self.now
    }

    fn file(&mut self, ticket: Ticket, op: FileOp) -> Option<FileResult> {
        self.files.submit(ticket, op)
    }

    fn cluster(&mut self, output: ClusterOutput) -> Option<ClusterInput> {
        self.cluster_outputs.push(output);
        None
    }

    fn job(&mut self, run: impl FnOnce() -> Input) -> Option<Input> {
        let Some(held) = &mut self.held_jobs else { return Some(run()) };
        held.push(run());
        None
    }

    fn observe(&mut self, output: Output) {
        match output {
            Output::Respond { id, mut response } => {
                self.zero_copy_responses += usize::from(!response.files().is_empty());
                let whole = response.read_files(|run| self.files.read_region(run));
                assert_eq!(whole, Ok(()), "failed to read a file region of the response");
                let version = self.versions.remove(&id).expect("the request is in flight");
                let encoded = encode_response(version, 0, &response, &mut BytesMut::new());
                assert!(encoded.is_ok(), "failed to encode at version {version}: {response:?}");
                assert!(self.responses.insert(id, response).is_none(), "duplicate response");
            }
            Output::Ready => self.ready = true,
            Output::Stopped => self.stopped = true,
            Output::Fault { reason } => self.faults.push(reason),
            Output::Silent { id } => {
                self.silent.insert(id);
            }
            Output::Disconnect { id, .. } => {
                self.disconnected.insert(id);
            }
            _ => {}
        }
    }
}
