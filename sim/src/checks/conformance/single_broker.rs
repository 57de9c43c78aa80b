//! A single broker on an in-memory bucket or directory, with I/O that completes immediately.

use std::sync::Arc;

use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::batch::{self, parse_marker};
use verdict_core::cluster::{
    BucketOp, BucketTicket, ClusterInput, ClusterOutput, PeerRequestId, UnknownOutcome,
};
use verdict_core::config::{BrokerConfig, Durability};
use verdict_core::damage::Damage;
use verdict_core::in_memory::{InMemoryBucket, InMemoryFiles, NodeHost};
use verdict_core::io::{
    ConnId, FileError, FileOp, FileResult, Input, IoQueue, Output, RequestId, Ticket,
};
use verdict_core::node::Node;
use verdict_core::partition::Partition;
use verdict_core::time::Now;
use verdict_core::types::{Offset, TopicPartition, TxnDecision};
use verdict_core::wire::{Request, Response};

use super::bucket_objects::{ObjectKind, ResponseFault};
use super::harness::check_that;
use super::journal_copy::JournalCopy;
use super::{CheckFailure, CheckResult};
use crate::requests::{fetch_data, fetch_partition, text};
use crate::workloads::client::error_codes::NOT_LEADER_OR_FOLLOWER;

pub(super) const TOPIC: &str = "damaged";
pub(super) const LEASE_MS: u64 = 600;
/// The maximum time that a start, a stop or a request may take.
const TIMEOUT_MS: u64 = 10_000;

/// The result of reading a partition from its start with `read_committed`.
#[derive(Debug, Default)]
pub(super) struct PartitionRead {
    /// The payload of every visible batch, by offset.
    pub(super) visible: ChunkMap<Offset, bytes::Bytes>,
    /// The high watermark; `None` if the read ended with an error.
    pub(super) end: Option<Offset>,
    /// The offset at which an open transaction has ended the read.
    pub(super) blocked_at: Option<Offset>,
}

/// What happens to the writes of the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteFault {
    None,
    /// No write or PUT completes.
    Stalls,
    /// The writes of a standalone broker fail for lack of space.
    Fails,
    /// The same, but their bytes reach the file.
    FailsAfterWriting,
}

/// A request to another broker.
#[derive(Clone, Debug)]
pub(super) struct PeerRequest {
    pub(super) id: PeerRequestId,
    pub(super) version: i16,
    pub(super) request: Request,
}

/// A broker process and its bucket.
#[derive(Clone)]
pub(super) struct SingleBroker {
    pub(super) bucket: InMemoryBucket,
    pub(super) journal_copy: Option<JournalCopy>,
    /// A key whose DELETE always fails.
    pub(super) undeletable: Option<String>,
    /// Journal writes that contain these bytes fail for lack of space.
    pub(super) unwritable: Option<&'static [u8]>,
    pub(super) write_fault: WriteFault,
    pub(super) faulted_writes: usize,
    pub(super) response_fault: Option<ResponseFault>,
    /// The requests that wait for another broker; `None` if they are lost.
    pub(super) peer_requests: Option<Vec<PeerRequest>>,
    pub(super) node: Node,
    pub(super) files: InMemoryFiles,
    pub(super) now: Now,
    pub(super) faults: Vec<String>,
    pub(super) is_ready: bool,
    pub(super) is_stopped: bool,
    pub(super) response: Option<Response>,
    /// The reason why the broker has closed a connection instead of responding.
    pub(super) close_reason: Option<&'static str>,
    /// The kinds of object whose PUTs wait until [`Self::release_puts`].
    pub(super) held_kinds: &'static [ObjectKind],
    held_puts: Vec<(BucketTicket, BucketOp)>,
    requests: u64,
}

impl SingleBroker {
    /// Creates a clustered node on the same host as the previous one.
    pub(super) fn node_in_bucket(config: BrokerConfig) -> Node {
        let config = BrokerConfig { verdict_durability: Durability::Os, ..config };
        Node::in_bucket(config, vec!["the only host".to_owned()])
    }

    /// Creates the process of a standalone or clustered node.
    pub(super) fn new(node: Node, files: InMemoryFiles, bucket: InMemoryBucket, now: Now) -> Self {
        Self {
            bucket,
            node,
            files,
            now,
            faults: Vec::new(),
            journal_copy: None,
            undeletable: None,
            unwritable: None,
            write_fault: WriteFault::None,
            faulted_writes: 0,
            response_fault: None,
            peer_requests: None,
            is_ready: false,
            is_stopped: false,
            response: None,
            close_reason: None,
            held_kinds: &[],
            held_puts: Vec::new(),
            requests: 0,
        }
    }

    /// Starts the node and waits until it is ready.
    pub(super) fn start(mut self) -> CheckResult<Self> {
        self.input(Input::Start);
        self.run_until(TIMEOUT_MS, |broker| broker.is_ready)?;
        check_that("the broker starts", self.is_ready)?;
        self.pass_ms(LEASE_MS / 3)?;
        Ok(self)
    }

    /// Stops the broker cleanly and returns its bucket.
    pub(super) fn stop(mut self) -> CheckResult<InMemoryBucket> {
        self.shut_down()?;
        Ok(self.bucket)
    }

    pub(super) fn shut_down(&mut self) -> CheckResult {
        self.input(Input::Stop);
        self.run_until(TIMEOUT_MS, |broker| broker.is_stopped)?;
        check_that("the broker stops", self.is_stopped)
    }

    /// Kills the broker and returns its bucket. It writes a heartbeat first, because the loss of
    /// the last object before a crash cannot be detected.
    pub(super) fn kill(mut self) -> CheckResult<InMemoryBucket> {
        self.pass_ms(LEASE_MS / 2)?;
        Ok(self.bucket)
    }

    pub(super) const fn has_held_puts(&self) -> bool {
        !self.held_puts.is_empty()
    }

    pub(super) fn release_puts(&mut self) {
        self.held_kinds = &[];
        for (ticket, op) in std::mem::take(&mut self.held_puts) {
            let result = Ok(self.bucket.perform(op));
            self.input(Input::Cluster(Box::new(ClusterInput::Bucket { ticket, result })));
        }
    }

    pub(super) fn damage(&self) -> impl Iterator<Item = &Damage> {
        self.node.view().damage().since(0)
    }

    pub(super) fn input(&mut self, input: Input) {
        self.run_until_idle([input]);
    }

    /// Delivers timers until the condition holds or the time has passed. Fails on a fatal error,
    /// which one damaged object must never cause.
    fn run_until(&mut self, ms: u64, is_done: impl Fn(&Self) -> bool) -> CheckResult {
        let end = self.now.at.after_ms(ms);
        while !is_done(self) && self.now.at < end && self.faults.is_empty() {
            let at = self.node.next_timeout().map_or(end, |at| at.min(end));
            let ms = at.ms_since(self.now.at) + 1;
            self.now = Now { at: self.now.at.after_ms(ms), wall_ms: self.now.wall_ms + ms as i64 };
            self.input(Input::Tick);
        }
        self.faults
            .first()
            .map_or(Ok(()), |fault| Err(CheckFailure(format!("fatal error: {fault}"))))
    }

    pub(super) fn pass_ms(&mut self, ms: u64) -> CheckResult {
        self.run_until(ms, |_| false)
    }

    pub(super) fn request(&mut self, version: i16, request: Request) -> CheckResult<Response> {
        self.request_from(ConnId(1), "damage".into(), version, request)
    }

    /// Passes a request to the node, without waiting for the response.
    pub(super) fn submit(
        &mut self,
        conn: ConnId,
        client_id: Arc<str>,
        version: i16,
        request: Request,
    ) {
        self.requests += 1;
        let id = RequestId(self.requests);
        self.input(Input::Request { id, conn, version, client_id, request });
    }

    pub(super) fn request_from(
        &mut self,
        conn: ConnId,
        client_id: Arc<str>,
        version: i16,
        request: Request,
    ) -> CheckResult<Response> {
        self.submit(conn, client_id, version, request);
        self.run_until(TIMEOUT_MS, |it| it.response.is_some() || it.close_reason.is_some())?;
        let cause = self.close_reason.unwrap_or("timeout");
        self.response
            .take()
            .ok_or_else(|| CheckFailure(format!("a request got no response: {cause}")))
    }

    /// Reads a partition as a `read_committed` consumer does, up to its end or the first error.
    pub(super) fn read(&mut self, partition: i32) -> CheckResult<PartitionRead> {
        let name = TopicPartition::new(TOPIC, partition);
        let view = self.node.view();
        let log_start =
            view.partitions().find(|log| *log.topic() == name).map(Partition::log_start);
        let mut read = PartitionRead::default();
        let mut next = log_start.unwrap_or(0);
        let deadline = self.now.at.after_ms(TIMEOUT_MS);
        loop {
            let Response::Fetch(response) = self.request(12, fetch(partition, next))? else {
                return Err(CheckFailure("unexpected response to Fetch".into()));
            };
            let result = &response.data.responses[0].partitions[0];
            // Each corrupt response makes a takeover wait and begin again.
            let may_be_loading = self.response_fault.is_some() && self.now.at < deadline;
            if result.error_code == NOT_LEADER_OR_FOLLOWER && may_be_loading {
                self.pass_ms(LEASE_MS / 6)?;
                continue;
            }
            if result.error_code != 0 {
                return Ok(read);
            }
            if next >= result.last_stable_offset {
                let blocked_at = (next < result.high_watermark).then_some(next);
                return Ok(PartitionRead { end: Some(result.high_watermark), blocked_at, ..read });
            }
            let mut pending = result.aborted_transactions.clone().unwrap_or_default();
            let mut aborted = ChunkSet::new();
            let from = next;
            for batch in batch::batches(batch::join(&response.records[0][0])) {
                let batch =
                    batch.map_err(|error| CheckFailure(format!("invalid batch: {error:?}")))?;
                let header = batch.header();
                let begun = pending.extract_if(.., |txn| txn.first_offset <= header.last_offset());
                aborted.extend(begun.map(|txn| txn.producer_id));
                if let Some((decision, _)) = parse_marker(&batch) {
                    aborted
                        .retain(|id| *id != header.producer_id || decision == TxnDecision::Commit);
                } else if header.record_count > 0 && !aborted.contains(&header.producer_id) {
                    read.visible.insert(header.base_offset, batch.payload());
                }
                next = header.last_offset() + 1;
            }
            check_that(&format!("a Fetch at offset {from} makes progress"), next > from)?;
        }
    }
}

fn fetch(partition: i32, fetch_offset: Offset) -> Request {
    Request::Fetch(fetch_data(
        1,
        1 << 20,
        [(text(TOPIC), vec![fetch_partition(partition, fetch_offset, 1 << 20)])],
    ))
}

impl NodeHost for SingleBroker {
    fn node(&mut self) -> &mut Node {
        &mut self.node
    }

    fn now(&self) -> Now {
        self.now
    }

    fn file(&mut self, _: Ticket, op: FileOp) -> Option<FileResult> {
        if let FileOp::Write { data, lane: IoQueue::Journal, .. } = &op {
            if self.write_fault != WriteFault::None && !self.node.view().is_in_bucket() {
                self.faulted_writes += 1;
                if self.write_fault == WriteFault::FailsAfterWriting {
                    return Some(self.files.perform(op).and(Err(FileError::NoSpace)));
                }
                return (self.write_fault == WriteFault::Fails).then_some(Err(FileError::NoSpace));
            }
            if self
                .unwritable
                .is_some_and(|part| data.concat().windows(part.len()).any(|window| window == part))
            {
                return Some(Err(FileError::NoSpace));
            }
        }
        Some(self.files.perform(op))
    }

    fn cluster(&mut self, output: ClusterOutput) -> Option<ClusterInput> {
        let (ticket, op) = match output {
            ClusterOutput::Bucket { ticket, op } => (ticket, op),
            ClusterOutput::Request { id, version, request, .. } => {
                self.peer_requests.as_mut()?.push(PeerRequest { id, version, request: *request });
                return None;
            }
            _ => return None,
        };
        if self.write_fault == WriteFault::Stalls {
            self.faulted_writes += usize::from(matches!(op, BucketOp::Create { .. }));
            return None;
        }
        if let BucketOp::Create { key, data } = &op
            && self.held_kinds.iter().any(|it| ObjectKind::of(key, &batch::join(data)) == Some(*it))
        {
            self.held_puts.push((ticket, op));
            return None;
        }
        let fails =
            matches!(&op, BucketOp::Delete { key } if Some(key) == self.undeletable.as_ref());
        let result = match &mut self.response_fault {
            _ if fails => Err(UnknownOutcome),
            Some(fault) => Ok(fault.perform(&mut self.bucket, op)),
            None if let Some(copy) = &mut self.journal_copy => {
                Ok(copy.perform(&mut self.bucket, op))
            }
            None => Ok(self.bucket.perform(op)),
        };
        Some(ClusterInput::Bucket { ticket, result })
    }

    fn observe(&mut self, output: Output) {
        match output {
            Output::Respond { mut response, .. } => {
                let read = response.read_files(|region| self.files.read(region));
                read.expect("the file regions of a response exist");
                self.response = Some(response);
            }
            Output::Disconnect { reason, .. } => self.close_reason = Some(reason),
            Output::Fault { reason } => self.faults.push(reason),
            Output::Ready => self.is_ready = true,
            Output::Stopped => self.is_stopped = true,
            _ => {}
        }
    }
}
