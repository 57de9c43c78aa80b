//! An in-memory cluster for tests: the brokers, their bucket and the inter-broker requests.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::num::NonZeroUsize;

use verdict_collections::ChunkMap;

use crate::backup::testing::{TestBackups, TestObserver, bucket_io};
use crate::backup::{self, BackupOptions, Storage};
use crate::batch::{BatchBuilder, ValidatedRecords};
use crate::cluster::{
    BucketOp, BucketOutcome, BucketTicket, ClusterInput, ClusterOutput, PeerError, PeerRequestId,
    UnknownOutcome,
};
use crate::config::BrokerConfig;
use crate::in_memory::InMemoryBucket;
use crate::io::{Input, RequestId};
use crate::node::testing::TestNode;
use crate::node::tests::queries::{COMMITTED, fetch_request, fetched};
use crate::node::tests::requests::{
    LONG_MS, TestProducer, batch, create_topics, find_coordinator, init, inited, produce, produced,
    split,
};
use crate::time::{Now, Timestamp};
use crate::types::{TRANSACTION_STATE_TOPIC, TopicPartition};
use crate::wire::{Request, Response};

/// The clock advances in steps of this many milliseconds.
const STEP_MS: u64 = 10;

/// One response in which a bit is flipped. The object stays intact.
#[derive(Clone, Copy, Debug)]
pub(super) struct BadRead {
    /// The start of the key, and (next field) the number of matching responses that come first.
    pub(super) prefix: &'static str,
    pub(super) after: usize,
    /// The byte to change, or the last one of a shorter response.
    pub(super) position: usize,
}

pub(super) struct TestCluster {
    /// The brokers, keyed by `node.id` unless a test overrides that config.
    pub(super) brokers: ChunkMap<i32, TestNode>,
    pub(super) bucket: InMemoryBucket,
    /// The bucket operations performed so far, as (operation, key).
    pub(super) bucket_ops: Vec<(&'static str, String)>,
    /// Number of bytes read from the bucket.
    pub(super) read_bytes: usize,
    /// The bytes written to checkpoints, their layers, log states and remote segments.
    pub(super) checkpoint_bytes: usize,
    /// The number of requests that brokers have sent to each other.
    pub(super) peer_requests: usize,
    /// The latency of a conditional PUT.
    pub(super) put_latency_ms: u64,
    /// A broker that cannot reach the bucket.
    pub(super) cut_off: Option<i32>,
    /// A broker whose inter-broker requests are dropped in both directions.
    pub(super) isolated: Option<i32>,
    /// The pairs of sender and destination whose requests are dropped.
    pub(super) cuts: Vec<(i32, i32)>,
    /// The connections that drop requests: their sender, destination and generation.
    pub(super) dead_connections: Vec<(i32, i32, u64)>,
    /// A broker whose address refuses the others, whether or not it is running.
    pub(super) refusing: Option<i32>,
    /// Whether no broker can reach the bucket.
    pub(super) is_bucket_down: bool,
    pub(super) now: Now,
    /// The config changes applied to brokers that start from now on.
    pub(super) configure: fn(&mut BrokerConfig),
    /// PUTs of keys that contain this text wait until it is unset.
    pub(super) held_key: Option<&'static str>,
    /// The next read of a key that contains this text gets no result. Its ticket replaces the text.
    pub(super) lost_read: Option<Result<BucketTicket, &'static str>>,
    /// Every request for a key with this prefix fails.
    pub(super) failing_prefix: Option<&'static str>,
    /// Unset once it has happened.
    pub(super) bad_read: Option<BadRead>,
    /// If set, the number of corrupt responses so far for each object. The first seven are, each in another way.
    pub(super) unstable_reads: Option<ChunkMap<String, u8>>,
    /// A key whose DELETE fails.
    pub(super) undeletable: Option<String>,
    /// If set, DELETEs get no result, and are counted here.
    pub(super) hanging_deletes: Option<usize>,
    held_puts: Vec<(i32, ClusterOutput)>,
    pending_puts: VecDeque<(Timestamp, i32, BucketTicket, BucketOp)>,
    in_flight: Vec<(i32, PeerRequestId, i32, RequestId)>,
    incarnations: u128,
}

impl TestCluster {
    pub(super) fn start(nodes: &[i32]) -> Self {
        Self::with(nodes, |_| {})
    }

    pub(super) fn with(nodes: &[i32], configure: fn(&mut BrokerConfig)) -> Self {
        let mut cluster = Self {
            brokers: ChunkMap::new(),
            bucket: InMemoryBucket::default(),
            bucket_ops: Vec::new(),
            read_bytes: 0,
            checkpoint_bytes: 0,
            peer_requests: 0,
            put_latency_ms: 0,
            cut_off: None,
            isolated: None,
            cuts: Vec::new(),
            dead_connections: Vec::new(),
            refusing: None,
            is_bucket_down: false,
            now: Now { at: Timestamp(1), wall_ms: 1_000_000 },
            configure,
            held_key: None,
            lost_read: None,
            failing_prefix: None,
            bad_read: None,
            unstable_reads: None,
            undeletable: None,
            hanging_deletes: None,
            held_puts: Vec::new(),
            pending_puts: VecDeque::new(),
            in_flight: Vec::new(),
            incarnations: 0,
        };
        nodes.iter().for_each(|node| cluster.join(*node));
        cluster
    }

    /// Returns a cluster without brokers on a copy of the bucket.
    pub(super) fn copy(&self) -> Self {
        let bucket = self.bucket.clone();
        Self { bucket, incarnations: self.incarnations + 1_000, ..Self::start(&[]) }
    }

    pub(super) fn client_id(&self, node: i32) -> alloc::sync::Arc<str> {
        self.brokers[&node].inner.view().inter_broker_client_id()
    }

    /// Starts a broker without waiting for it to join.
    pub(super) fn spawn(&mut self, node: i32) {
        self.incarnations += 1;
        self.brokers.insert(
            node,
            TestNode::in_bucket(node, self.incarnations << 64, self.now, self.configure),
        );
    }

    pub(super) fn join(&mut self, node: i32) {
        self.spawn(node);
        // One step to read the metadata and one to seal the previous incarnation.
        self.pass_ms(2 * STEP_MS);
        assert!(
            self.brokers[&node].ready,
            "{:?} after {:?}",
            self.brokers[&node].faults,
            self.bucket_ops.last_chunk::<9>()
        );
    }

    /// Starts a broker, killing it first if it runs, and waits until it has confirmed any damage.
    pub(super) fn restart(&mut self, node: i32) {
        self.join(node);
        self.pass_ms(500);
    }

    /// Stops a broker cleanly, as on SIGTERM.
    pub(super) fn stop(&mut self, node: i32) {
        self.broker(node).input(Input::Stop);
        self.pass_ms(STEP_MS + 4 * self.put_latency_ms);
        assert!(self.brokers.remove(&node).unwrap().stopped);
    }

    pub(super) fn broker(&mut self, node: i32) -> &mut TestNode {
        self.brokers.get_mut(&node).unwrap()
    }

    /// Handles the brokers' cluster outputs until none is left.
    fn run_until_idle(&mut self) {
        core::mem::take(&mut self.held_puts)
            .into_iter()
            .for_each(|(node, put)| self.serve(node, put));
        loop {
            let mut moved = false;
            for node in self.brokers.keys().copied().collect::<Vec<_>>() {
                for output in core::mem::take(&mut self.broker(node).cluster_outputs) {
                    moved = true;
                    self.serve(node, output);
                }
            }
            while let Some((_, node, ticket, op)) =
                self.pending_puts.pop_front_if(|(at, ..)| *at <= self.now.at)
            {
                moved = true;
                self.perform(node, ticket, op);
            }
            for (from, id, to, request) in core::mem::take(&mut self.in_flight) {
                let result = match self.brokers.get_mut(&to) {
                    Some(test_node) if !test_node.was_disconnected(request) => {
                        test_node.take(request).map(Ok)
                    }
                    _ => Some(Err(PeerError::Disconnected)),
                };
                moved |= result.is_some();
                match result {
                    Some(result) => self.send_input(from, ClusterInput::Answer { id, result }),
                    None => self.in_flight.push((from, id, to, request)),
                }
            }
            if !moved {
                return;
            }
        }
    }

    pub(super) fn send_input(&mut self, node: i32, input: ClusterInput) {
        if let Some(test_node) = self.brokers.get_mut(&node) {
            test_node.input(Input::Cluster(Box::new(input)));
        }
    }

    fn serve(&mut self, node: i32, output: ClusterOutput) {
        match output {
            ClusterOutput::Bucket { op: BucketOp::Create { ref key, .. }, .. }
                if self.held_key.is_some_and(|part| key.contains(part)) =>
            {
                self.held_puts.push((node, output));
            }
            ClusterOutput::Bucket { ticket, op: op @ BucketOp::Create { .. } } => {
                self.pending_puts.push_back((
                    self.now.at.after_ms(self.put_latency_ms),
                    node,
                    ticket,
                    op,
                ));
            }
            ClusterOutput::Bucket { ticket, op: BucketOp::Read { key, .. } } if matches!(self.lost_read, Some(Err(part)) if key.contains(part)) =>
            {
                self.lost_read = Some(Ok(ticket));
            }
            ClusterOutput::Bucket { op: BucketOp::Delete { .. }, .. }
                if let Some(count) = &mut self.hanging_deletes =>
            {
                *count += 1;
            }
            ClusterOutput::Bucket { ticket, op } => self.perform(node, ticket, op),
            ClusterOutput::Request { id, to, .. } if self.refusing == Some(to) => {
                self.send_input(node, ClusterInput::Answer { id, result: Err(PeerError::Refused) });
            }
            ClusterOutput::Request { to, .. } if self.drops(node, to) => {}
            ClusterOutput::Request { id, to, version, request } => {
                self.peer_requests += 1;
                let sender = self.client_id(node);
                let sent =
                    self.brokers.get_mut(&to).map(|it| it.send_as(sender, version, *request));
                self.in_flight.push((node, id, to, sent.unwrap_or(RequestId(0))));
            }
            other => panic!("unexpected output from a broker that uses a bucket: {other:?}"),
        }
    }

    fn drops(&self, from: i32, to: i32) -> bool {
        let generation = self.brokers[&from].inner.view().connection_generation(to);
        [Some(from), Some(to)].contains(&self.isolated)
            || self.cuts.contains(&(from, to))
            || self.dead_connections.contains(&(from, to, generation))
    }

    fn perform(&mut self, node: i32, ticket: BucketTicket, op: BucketOp) {
        self.bucket_ops.push((op.name(), op.key().into()));
        if let BucketOp::Create { key, data } = &op
            && (key.contains("/checkpoint/") || key.starts_with("segments/"))
        {
            self.checkpoint_bytes += data.iter().map(bytes::Bytes::len).sum::<usize>();
        }
        let is_denied = matches!(&op, BucketOp::Delete { key } if Some(key) == self.undeletable.as_ref())
            || self.failing_prefix.is_some_and(|prefix| op.key().starts_with(prefix));
        let result = if is_denied || self.is_bucket_down || self.cut_off == Some(node) {
            Err(UnknownOutcome)
        } else {
            Ok(self.respond(op))
        };
        if let Ok(BucketOutcome::Bytes(bytes)) = &result {
            self.read_bytes += bytes.len();
        }
        self.send_input(node, ClusterInput::Bucket { ticket, result });
    }

    fn respond(&mut self, op: BucketOp) -> BucketOutcome {
        let bad_read = self.bad_read.filter(|bad| op.key().starts_with(bad.prefix));
        let key = String::from(op.key());
        let mut outcome = self.bucket.perform(op);
        if let (Some(counts), BucketOutcome::Bytes(bytes)) =
            (&mut self.unstable_reads, &mut outcome)
            && let count @ ..7 = counts.entry(key).or_default()
        {
            *count += 1;
            let changed = bytes.iter().map(|byte| byte ^ *count);
            *bytes = changed.collect();
        }
        if let (Some(bad), BucketOutcome::Bytes(bytes)) = (bad_read, &mut outcome) {
            self.bad_read = bad.after.checked_sub(1).map(|after| BadRead { after, ..bad });
            if bad.after == 0 {
                let mut changed = bytes.to_vec();
                changed[bad.position.min(bytes.len() - 1)] ^= 1;
                *bytes = changed.into();
            }
        }
        outcome
    }

    pub(super) fn perform_for_tool(&mut self, op: BucketOp) -> BucketOutcome {
        self.bucket_ops.push((op.name(), op.key().into()));
        let outcome = self.respond(op);
        if let BucketOutcome::Bytes(bytes) = &outcome {
            self.read_bytes += bytes.len();
        }
        outcome
    }

    /// Takes a backup, keeps those of a week, and returns the requests to the cluster's bucket.
    pub(super) fn take_daily_backup(&mut self, backups: &mut TestBackups) -> usize {
        self.bucket_ops.clear();
        let options = BackupOptions::new(self.now.wall_ms, 7);
        let mut source =
            |ops: Vec<BucketOp>| Ok(ops.into_iter().map(|op| self.perform_for_tool(op)).collect());
        let target = &mut bucket_io(&mut backups.0);
        backup::create(Storage::Bucket(&mut source), target, options, &mut TestObserver::default())
            .unwrap();
        backup::prune(target, NonZeroUsize::new(7).unwrap()).unwrap();
        self.bucket_ops.len()
    }

    /// Performs a tool's operation. The next `count` LISTs of a journal miss its checkpoints.
    pub(super) fn perform_with_incomplete_list(
        &mut self,
        op: BucketOp,
        count: &mut u32,
    ) -> BucketOutcome {
        let mut outcome = self.bucket.perform(op);
        if let BucketOutcome::Keys(keys) = &mut outcome
            && *count > 0
            && keys.extract_if(.., |key| key.contains("/checkpoint/")).count() > 0
        {
            *count -= 1;
        }
        outcome
    }

    /// Returns the number of `op` operations on keys with the given prefix.
    pub(super) fn count(&self, op: &str, prefix: &str) -> usize {
        self.bucket_ops.iter().filter(|(name, key)| *name == op && key.starts_with(prefix)).count()
    }

    pub(super) fn keys(&self, part: &str) -> Vec<String> {
        self.bucket.objects.keys().filter(|key| key.contains(part)).cloned().collect()
    }

    /// Returns the keys of the layers of checkpoints, which their header shows.
    pub(super) fn layers(&self) -> Vec<String> {
        let shared = self.bucket.with_prefix("segments/shared");
        shared
            .filter(|(_, object)| object.starts_with(b"VDB\x01\x21"))
            .map(|(key, _)| key.clone())
            .collect()
    }

    /// Returns the total size of the objects under a prefix.
    pub(super) fn bytes(&self, prefix: &str) -> usize {
        self.bucket.with_prefix(prefix).map(|(_, bytes)| bytes.len()).sum()
    }

    pub(super) fn pass_ms(&mut self, ms: u64) {
        for _ in 0..ms.div_ceil(STEP_MS) {
            self.brokers.values_mut().for_each(|test_node| test_node.pass_ms(STEP_MS));
            self.now.at = self.now.at.after_ms(STEP_MS);
            self.now.wall_ms += STEP_MS.cast_signed();
            self.run_until_idle();
        }
    }

    /// Sends a request to a broker and advances the clock until it responds.
    pub(super) fn call(&mut self, node: i32, version: i16, request: Request) -> Response {
        let id = self.broker(node).send(version, request);
        self.await_response(node, id)
    }

    pub(super) fn await_response(&mut self, node: i32, id: RequestId) -> Response {
        for _ in 0..3_000 {
            self.run_until_idle();
            if let Some(response) = self.broker(node).take(id) {
                return response;
            }
            self.pass_ms(STEP_MS);
        }
        panic!("timed out waiting for the response");
    }

    /// Creates the topic `t` through the broker with the highest id.
    pub(super) fn create(&mut self, partitions: i32, configs: &[(&str, &str)]) {
        let node = *self.brokers.keys().next_back().unwrap();
        let response = self.call(node, 7, create_topics("t", partitions, configs));
        let Response::CreateTopics(data) = response else { panic!("{response:?}") };
        assert_eq!(data.topics[0].error_code, 0, "{:?}", data.topics[0].error_message);
    }

    /// Returns the leader of a partition, according to the first broker that can reach the bucket.
    pub(super) fn leader(&self, to: &str) -> i32 {
        let (topic, partition) = split(to);
        let (_, test_node) =
            self.brokers.iter().find(|(node, _)| Some(**node) != self.cut_off).unwrap();
        let partition = TopicPartition::new(topic, partition);
        test_node.inner.view().leader_of(&partition).expect("the partition has a leader")
    }

    /// Produces one record and returns its offset.
    pub(super) fn write(
        &mut self,
        to: &str,
        txn: Option<&str>,
        producer: TestProducer,
        sequence: i32,
    ) -> Result<i64, i16> {
        let request = produce(12, txn, to, batch(producer, sequence, 1, txn.is_some()));
        produced(self.call(self.leader(to), 12, request))
    }

    /// Builds a Produce of one record with the current timestamp and a value of `bytes` bytes. If
    /// `bytes` is 0, the record is a tombstone.
    pub(super) fn record(&self, to: &str, key: i64, bytes: usize) -> Request {
        let mut batch = BatchBuilder::new(self.now.wall_ms);
        let value = alloc::vec![b'x'; bytes];
        batch.push(Some(&key.to_be_bytes()), (bytes > 0).then_some(&value[..]), &[]);
        produce(12, None, to, ValidatedRecords::Batch(batch.build()))
    }

    /// Produces a record built by [`TestCluster::record`] and returns its offset.
    pub(super) fn produce_record(&mut self, to: &str, key: i64, bytes: usize) -> i64 {
        produced(self.call(self.leader(to), 12, self.record(to, key, bytes))).unwrap()
    }

    /// Returns the offsets that a `read_committed` consumer sees, starting at `from`.
    pub(super) fn read(&mut self, to: &str, mut from: i64) -> Vec<i64> {
        let mut all = Vec::new();
        loop {
            let mut request = fetch_request(COMMITTED, &[(to, from)]);
            request.max_bytes = 50_000;
            let fetch_result =
                fetched(self.call(self.leader(to), 12, Request::Fetch(request))).remove(0);
            assert_eq!(fetch_result.code, 0, "from {from}");
            let Some(last) = crate::batch::batches(fetch_result.bytes).last() else { return all };
            all.extend(fetch_result.visible);
            from = last.unwrap().header().last_offset() + 1;
        }
    }

    /// Returns the coordinator of a transactional id.
    pub(super) fn coordinator(&mut self, id: &str) -> i32 {
        let node = *self.brokers.keys().find(|node| Some(**node) != self.cut_off).unwrap();
        self.call(node, 4, find_coordinator(id, 1));
        let partition = self.brokers[&node].inner.view().txn().partition_of(id);
        self.leader(&format!("{TRANSACTION_STATE_TOPIC}-{partition}"))
    }

    pub(super) fn init(&mut self, txn: &str) -> TestProducer {
        let node = self.coordinator(txn);
        inited(self.call(node, 4, init(Some(txn), LONG_MS, TestProducer::NONE))).unwrap()
    }
}
