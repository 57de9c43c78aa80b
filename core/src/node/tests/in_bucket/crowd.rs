//! An in-memory cluster for tests: the brokers, their bucket and the inter-broker requests.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::batch::{BatchBuilder, Screened};
use crate::cluster::{
    BucketOp, BucketOutcome, BucketSilent, BucketTicket, ClusterInput, ClusterOutput, PeerError,
    PeerRequestId,
};
use crate::config::BrokerConfig;
use crate::io::{Input, RequestId};
use crate::memory::Bucket;
use crate::node::testing::Bench;
use crate::node::tests::looks::{COMMITTED, fetch_request, fetched};
use crate::node::tests::verbs::{
    LONG_MS, Who, batch, create_topics, find_coordinator, init, inited, produce, produced, split,
};
use crate::time::{Now, Timestamp};
use crate::types::{TRANSACTION_STATE_TOPIC, TopicPartition};
use crate::wire::{Request, Response};

/// The clock advances in steps of this many milliseconds.
const STEP_MS: u64 = 10;

pub(super) struct Crowd {
    /// The brokers, keyed by `node.id` unless a test overrides that config.
    pub(super) members: BTreeMap<i32, Bench>,
    pub(super) bucket: Bucket,
    /// The bucket operations performed so far, as (operation, key).
    pub(super) asked: Vec<(&'static str, String)>,
    /// Number of bytes read from the bucket.
    pub(super) read_bytes: usize,
    /// The latency of a conditional PUT.
    pub(super) creation_ms: u64,
    /// A broker that cannot reach the bucket.
    pub(super) cut_off: Option<i32>,
    /// A broker whose inter-broker requests are dropped in both directions.
    pub(super) alone: Option<i32>,
    pub(super) now: Now,
    /// The config changes applied to brokers that start from now on.
    pub(super) settings: fn(&mut BrokerConfig),
    creations: VecDeque<(Timestamp, i32, BucketTicket, BucketOp)>,
    under_way: Vec<(i32, PeerRequestId, i32, RequestId)>,
    lives: u128,
}

impl Crowd {
    pub(super) fn start(nodes: &[i32]) -> Self {
        Self::with(nodes, |_| {})
    }

    pub(super) fn with(nodes: &[i32], settings: fn(&mut BrokerConfig)) -> Self {
        let mut crowd = Self {
            members: BTreeMap::new(),
            bucket: Bucket::default(),
            asked: Vec::new(),
            read_bytes: 0,
            creation_ms: 0,
            cut_off: None,
            alone: None,
            now: Now { at: Timestamp(1), wall_ms: 1_000_000 },
            settings,
            creations: VecDeque::new(),
            under_way: Vec::new(),
            lives: 0,
        };
        nodes.iter().for_each(|node| crowd.join(*node));
        crowd
    }

    /// Starts a broker without waiting for it to join.
    pub(super) fn begin(&mut self, node: i32) {
        self.lives += 1;
        self.members
            .insert(node, Bench::in_bucket(node, self.lives << 64, self.now, self.settings));
    }

    pub(super) fn join(&mut self, node: i32) {
        self.begin(node);
        // One step to read the metadata and one to seal the previous incarnation.
        self.pass_ms(2 * STEP_MS);
        assert!(
            self.members[&node].ready,
            "{:?} after {:?}",
            self.members[&node].faults,
            self.asked.last_chunk::<9>()
        );
    }

    /// Stops a broker cleanly, as on SIGTERM.
    pub(super) fn stop(&mut self, node: i32) {
        self.member(node).input(Input::Stop);
        self.pass_ms(STEP_MS + 4 * self.creation_ms);
        assert!(self.members.remove(&node).unwrap().stopped);
    }

    pub(super) fn member(&mut self, node: i32) -> &mut Bench {
        self.members.get_mut(&node).unwrap()
    }

    /// Handles the brokers' cluster outputs until none is left.
    fn settle(&mut self) {
        loop {
            let mut moved = false;
            for node in self.members.keys().copied().collect::<Vec<_>>() {
                for output in core::mem::take(&mut self.member(node).wanted) {
                    moved = true;
                    self.serve(node, output);
                }
            }
            while let Some((_, node, ticket, op)) =
                self.creations.pop_front_if(|(at, ..)| *at <= self.now.at)
            {
                moved = true;
                self.perform(node, ticket, op);
            }
            for (from, id, to, request) in core::mem::take(&mut self.under_way) {
                let result = match self.members.get_mut(&to) {
                    Some(member) if !member.was_dismissed(request) => member.take(request).map(Ok),
                    _ => Some(Err(PeerError::Disconnected)),
                };
                moved |= result.is_some();
                match result {
                    Some(result) => self.tell(from, ClusterInput::Answer { id, result }),
                    None => self.under_way.push((from, id, to, request)),
                }
            }
            if !moved {
                return;
            }
        }
    }

    pub(super) fn tell(&mut self, node: i32, input: ClusterInput) {
        if let Some(member) = self.members.get_mut(&node) {
            member.input(Input::Cluster(Box::new(input)));
        }
    }

    fn serve(&mut self, node: i32, output: ClusterOutput) {
        match output {
            ClusterOutput::Bucket { ticket, op: op @ BucketOp::Create { .. } } => {
                self.creations.push_back((
                    self.now.at.after_ms(self.creation_ms),
                    node,
                    ticket,
                    op,
                ));
            }
            ClusterOutput::Bucket { ticket, op } => self.perform(node, ticket, op),
            ClusterOutput::Request { to, .. } if [Some(node), Some(to)].contains(&self.alone) => {}
            ClusterOutput::Request { id, to, version, request } => {
                let sent = self.members.get_mut(&to).map(|it| it.send_over(99, version, *request));
                self.under_way.push((node, id, to, sent.unwrap_or(RequestId(0))));
            }
            other => panic!("unexpected output from a broker that uses a bucket: {other:?}"),
        }
    }

    fn perform(&mut self, node: i32, ticket: BucketTicket, op: BucketOp) {
        self.asked.push((op.name(), op.key().into()));
        let result = if self.cut_off == Some(node) {
            Err(BucketSilent)
        } else {
            Ok(self.bucket.perform(op))
        };
        if let Ok(BucketOutcome::Bytes(bytes)) = &result {
            self.read_bytes += bytes.len();
        }
        self.tell(node, ClusterInput::Bucket { ticket, result });
    }

    /// Returns the number of `op` operations on keys with the given prefix.
    pub(super) fn count(&self, op: &str, front: &str) -> usize {
        self.asked.iter().filter(|(name, key)| *name == op && key.starts_with(front)).count()
    }

    /// Returns the total size of the objects under a prefix.
    pub(super) fn bytes(&self, folder: &str) -> usize {
        self.bucket.in_folder(folder).map(|(_, bytes)| bytes.len()).sum()
    }

    pub(super) fn pass_ms(&mut self, ms: u64) {
        for _ in 0..ms.div_ceil(STEP_MS) {
            self.members.values_mut().for_each(|member| member.pass_ms(STEP_MS));
            self.now.at = self.now.at.after_ms(STEP_MS);
            self.now.wall_ms += STEP_MS.cast_signed();
            self.settle();
        }
    }

    /// Sends a request to a broker and advances the clock until it responds.
    pub(super) fn ask(&mut self, node: i32, version: i16, request: Request) -> Response {
        let id = self.member(node).send(version, request);
        self.answer(node, id)
    }

    pub(super) fn answer(&mut self, node: i32, id: RequestId) -> Response {
        for _ in 0..3_000 {
            self.settle();
            if let Some(answer) = self.member(node).take(id) {
                return answer;
            }
            self.pass_ms(STEP_MS);
        }
        panic!("timed out waiting for the response");
    }

    /// Creates the topic `t` through the broker with the highest id.
    pub(super) fn create(&mut self, partitions: i32, configs: &[(&str, &str)]) {
        let node = *self.members.keys().next_back().unwrap();
        let response = self.ask(node, 7, create_topics("t", partitions, configs));
        let Response::CreateTopics(data) = response else { panic!("{response:?}") };
        assert_eq!(data.topics[0].error_code, 0, "{:?}", data.topics[0].error_message);
    }

    /// Returns the leader of a partition, according to the first broker that can reach the bucket.
    pub(super) fn leader(&self, to: &str) -> i32 {
        let (topic, partition) = split(to);
        let (_, member) =
            self.members.iter().find(|(node, _)| Some(**node) != self.cut_off).unwrap();
        let broker = &member.node.broker;
        let id = broker.meta.partition_id(&TopicPartition::new(topic, partition));
        broker
            .leader_of(id.expect("the partition exists"))
            .expect("the partition has a leader")
            .node
    }

    /// Produces one record and returns its offset.
    pub(super) fn write(
        &mut self,
        to: &str,
        txn: Option<&str>,
        who: Who,
        sequence: i32,
    ) -> Result<i64, i16> {
        let request = produce(12, txn, to, batch(who, sequence, 1, txn.is_some()));
        produced(self.ask(self.leader(to), 12, request))
    }

    /// Builds a Produce of one record with the current timestamp and a value of `bytes` bytes. If
    /// `bytes` is 0, the record is a tombstone.
    pub(super) fn record(&self, to: &str, key: i64, bytes: usize) -> Request {
        let mut batch = BatchBuilder::new(self.now.wall_ms);
        let value = alloc::vec![b'x'; bytes];
        batch.push(Some(&key.to_be_bytes()), (bytes > 0).then_some(&value[..]), &[]);
        produce(12, None, to, Screened::Batch(batch.build()))
    }

    /// Produces a record built by [`Crowd::record`] and returns its offset.
    pub(super) fn put(&mut self, to: &str, key: i64, bytes: usize) -> i64 {
        produced(self.ask(self.leader(to), 12, self.record(to, key, bytes))).unwrap()
    }

    /// Returns the offsets that a `read_committed` consumer sees, starting at `from`.
    pub(super) fn read(&mut self, to: &str, mut from: i64) -> Vec<i64> {
        let mut all = Vec::new();
        loop {
            let mut request = fetch_request(COMMITTED, &[(to, from)]);
            request.max_bytes = 50_000;
            let seen = fetched(self.ask(self.leader(to), 12, Request::Fetch(request))).remove(0);
            assert_eq!(seen.code, 0, "from {from}");
            let Some(last) = crate::batch::batches(seen.bytes).last() else { return all };
            all.extend(seen.visible);
            from = last.unwrap().header().last_offset() + 1;
        }
    }

    /// Returns the coordinator of a transactional id.
    pub(super) fn coordinator(&mut self, id: &str) -> i32 {
        let node = *self.members.keys().find(|node| Some(**node) != self.cut_off).unwrap();
        self.ask(node, 4, find_coordinator(id, 1));
        let partition = self.members[&node].node.broker.txn.partition_of(id);
        self.leader(&format!("{TRANSACTION_STATE_TOPIC}-{partition}"))
    }

    pub(super) fn init(&mut self, txn: &str) -> Who {
        let node = self.coordinator(txn);
        inited(self.ask(node, 4, init(Some(txn), LONG_MS, Who::NOBODY))).unwrap()
    }
}
