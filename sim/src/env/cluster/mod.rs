//! The environment of clustered brokers: leader assignments, the store of committed data, and the
//! inter-broker network.
//!
//! In some worlds the brokers store their logs in a [`bucket`] and elect leaders themselves. In the
//! others the world assigns the leaders, and its store accepts changes only from the current
//! leader. Leadership can change before the old leader knows it ([`leader_changes`]). Each broker is
//! notified after its own delay, and clients discover leaders by querying brokers ([`leader_discovery`]).
//! Responses from stale leaders are flagged ([`stale_responses`]) for the oracles; clients cannot see the
//! flag.

pub(crate) mod bucket;
mod bucket_events;
pub(crate) mod bucket_invariants;
pub(crate) mod corrupt_responses;
mod epoch_exhaustion;
mod leader_changes;
mod leader_discovery;
mod leases;
mod listings;
mod peers;
pub(crate) mod racks;
mod refusals;
mod roles;
mod stale_responses;

use std::sync::Arc;

use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::batch::StoredBatch;
use verdict_core::cluster::{
    BrokerEndpoint, ClusterInput, ClusterPlacement, ConfirmId, LeaderAssignment, LogChange,
    PartitionLeader, PlacedTopic, SharedChange,
};
use verdict_core::types::{
    CONSUMER_OFFSETS_TOPIC, PartitionId, TRANSACTION_STATE_TOPIC, TopicId, TopicName, partition_for,
};
use verdict_core::wire::Request;

use self::bucket::SimBucket;
use self::bucket_events::BucketEvents;
use self::leader_discovery::{ClientRoutes, coordinator_key};
use self::leases::LeaseTracker;
use self::peers::PeerNetwork;
pub(super) use self::peers::PeerRequest;
use self::stale_responses::StaleResponseTracker;
use super::Env;
use super::event_queue::ScheduledEvent;
use crate::env::scheduler::Scheduler;
use crate::faults::choices::{Choices, Label};
use crate::faults::scripted::COMMIT;
use crate::faults::{Action, Fault};
use crate::history::{ClientId, PartitionNumber};
use crate::requests::{SIDE_PARTS, SIDE_TOPIC, TOPIC};
pub(crate) use crate::trace::timeline::BrokerIncarnation;

/// The size of a producer id block.
const PRODUCER_ID_BLOCK_SIZE: i64 = 20;
/// The FindCoordinator key types.
const GROUP: i8 = 0;
const TRANSACTIONAL_ID: i8 = 1;

/// The committed log of a partition.
#[derive(Clone, Debug, Default)]
struct SharedLog {
    log_start: i64,
    log_end: i64,
    batches: Vec<StoredBatch>,
}

/// The true state of the cluster, which brokers cannot access directly.
#[derive(Clone, Debug)]
pub(crate) struct SimCluster {
    pub(crate) size: usize,
    topics: Vec<PlacedTopic>,
    logs: ChunkMap<PartitionId, SharedLog>,
    /// Per broker: the leader epochs of the partitions sent to its current incarnation.
    sent_epochs: Vec<ChunkMap<PartitionId, i32>>,
    /// Per broker: the arrival times of the last messages to and from the store. Later messages
    /// arrive after them.
    store_arrivals_us: Vec<(u64, u64)>,
    next_producer_id: i64,
    /// Per broker: the leaders in its last update.
    known_leaders: Vec<ChunkMap<PartitionId, PartitionLeader>>,
    /// The time until which a partition's new leader is hidden from a broker.
    hidden_until_us: ChunkMap<(usize, PartitionId), u64>,
    /// Per broker: the time of its next leader update.
    next_update_us: Vec<Option<u64>>,
    pub(crate) peers: PeerNetwork,
    routes: ClientRoutes,
    /// The common prefix of the names of the racks, if the brokers have racks.
    rack_prefix: Option<String>,
    stale_tracker: StaleResponseTracker,
    leases: LeaseTracker,
    pub(crate) bucket_events: BucketEvents,
    /// The broker that stays down or cannot reach the bucket for the rest of the run.
    pub(crate) failed_broker: Option<usize>,
    internal_partitions: (i32, i32),
    /// The bucket that stores the logs. Without one, the world assigns the leaders and stores the
    /// logs.
    bucket: Option<SimBucket>,
}

const fn id_of(topic: &PlacedTopic, partition: i32) -> PartitionId {
    PartitionId { topic_id: topic.id, partition }
}

/// Returns the configuration that a broker uses for a topic; only internal topics have overrides.
fn configs_of(topic: &str) -> Vec<(String, String)> {
    let internal = [("cleanup.policy", "compact"), ("segment.bytes", "104857600")];
    let configs: &[_] = if matches!(topic, TRANSACTION_STATE_TOPIC | CONSUMER_OFFSETS_TOPIC) {
        &internal
    } else {
        &[]
    };
    configs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

impl SimCluster {
    /// Creates a cluster of `size` brokers. Leaders are assigned round-robin, starting with broker
    /// `first`.
    pub(crate) fn new(
        size: usize,
        legacy_brokers: Vec<usize>,
        parts: PartitionNumber,
        internal_partitions: (i32, i32),
        first: usize,
    ) -> Self {
        let (offsets, transactions) = internal_partitions;
        let mut next = first;
        let mut topic = |number: u128, name: &str, partitions: i32| PlacedTopic {
            name: TopicName::from(name),
            id: TopicId(0x7000 + number),
            configs: configs_of(name),
            leaders: (0..partitions)
                .map(|_| {
                    next += 1;
                    PartitionLeader { node: ((next - 1) % size) as i32 + 1, epoch: 0 }
                })
                .collect(),
        };
        let topics = vec![
            topic(1, TRANSACTION_STATE_TOPIC, transactions),
            topic(2, TOPIC, i32::from(parts)),
            topic(3, CONSUMER_OFFSETS_TOPIC, offsets),
            topic(4, SIDE_TOPIC, SIDE_PARTS),
        ];
        Self {
            size,
            topics,
            logs: ChunkMap::new(),
            sent_epochs: vec![ChunkMap::new(); size],
            store_arrivals_us: vec![(0, 0); size],
            next_producer_id: 0,
            known_leaders: vec![ChunkMap::new(); size],
            hidden_until_us: ChunkMap::new(),
            next_update_us: vec![None; size],
            peers: PeerNetwork::new(legacy_brokers),
            routes: ClientRoutes::default(),
            rack_prefix: None,
            stale_tracker: StaleResponseTracker::new(size),
            leases: LeaseTracker::default(),
            bucket_events: BucketEvents::default(),
            failed_broker: None,
            internal_partitions,
            bucket: None,
        }
    }

    /// Makes the brokers store their logs in a bucket. Such a cluster starts without topics.
    /// `slowness` is the rate of [`Fault::BucketSlow`].
    pub(crate) fn in_bucket(mut self, lease_ms: u64, slowness: u32) -> Self {
        self.topics.clear();
        self.bucket = Some(SimBucket::with_slowness(self.size, lease_ms, slowness));
        self
    }

    /// Returns the broker that a client uses for requests that any broker can handle.
    pub(crate) fn any_broker(&self, client: ClientId) -> usize {
        let usual = usize::from(client) % self.size;
        if self.failed_broker == Some(usual) { (usual + 1) % self.size } else { usual }
    }

    /// Sets whether clients discover leaders by querying the brokers.
    pub(crate) fn with_leader_discovery(mut self, enabled: bool) -> Self {
        self.routes = ClientRoutes::new(enabled);
        self
    }

    fn leader(&self, id: PartitionId) -> Option<PartitionLeader> {
        let topic = self.topics.iter().find(|topic| topic.id == id.topic_id)?;
        topic.leaders.get(usize::try_from(id.partition).ok()?).copied()
    }

    fn leader_mut(&mut self, id: PartitionId) -> Option<&mut PartitionLeader> {
        let topic = self.topics.iter_mut().find(|topic| topic.id == id.topic_id)?;
        topic.leaders.get_mut(usize::try_from(id.partition).ok()?)
    }

    fn partition_named(&self, topic: &str, partition: i32) -> Option<PartitionId> {
        let topic = self.topics.iter().find(|known| known.name.as_str() == topic)?;
        (usize::try_from(partition).ok()? < topic.leaders.len()).then(|| id_of(topic, partition))
    }

    fn placement(&mut self, broker: usize, now_us: u64) -> ClusterPlacement {
        let mut topics = self.topics.clone();
        for topic in &mut topics {
            for (partition, leader) in (0..).zip(&mut topic.leaders) {
                let id = PartitionId { topic_id: topic.id, partition };
                let hidden =
                    self.hidden_until_us.get(&(broker, id)).is_some_and(|&until| until > now_us);
                if hidden
                    && leader.node != broker as i32 + 1
                    && let Some(&old) = self.known_leaders[broker].get(&id)
                {
                    *leader = old;
                }
                self.known_leaders[broker].insert(id, *leader);
            }
        }
        let members = (0..self.size)
            .map(|at| BrokerEndpoint {
                id: at as i32 + 1,
                host: format!("b{at}"),
                port: 9092 + at as i32,
            })
            .collect();
        ClusterPlacement { members, topics }
    }

    /// Returns all partitions with their leaders.
    fn leaders(&self) -> Vec<(PartitionId, PartitionLeader)> {
        let of_topic = |topic: &PlacedTopic| {
            let id = topic.id;
            let leaders = (0..).zip(topic.leaders.clone());
            leaders
                .map(move |(partition, leader)| (PartitionId { topic_id: id, partition }, leader))
        };
        self.topics.iter().flat_map(of_topic).collect()
    }

    /// Returns the indexes of the brokers that lead a partition.
    pub(crate) fn leading_brokers(&self) -> ChunkSet<usize> {
        let leaders = self.topics.iter().flat_map(|topic| &topic.leaders);
        leaders.map(|leader| leader.node as usize - 1).collect()
    }

    /// Returns the inputs that bring a broker up to date with the leader assignments.
    pub(crate) fn updates_for(
        &mut self,
        broker: usize,
        now_us: u64,
        resend: bool,
    ) -> Vec<ClusterInput> {
        self.next_update_us[broker] = None;
        let mut inputs = vec![ClusterInput::Placement(Arc::new(self.placement(broker, now_us)))];
        for (partition, leader) in self.leaders() {
            let sent = self.sent_epochs[broker].get(&partition);
            let known = sent.is_some_and(|&at| at >= leader.epoch) && !resend;
            if leader.node != broker as i32 + 1 || known {
                continue;
            }
            self.sent_epochs[broker].insert(partition, leader.epoch);
            let log = self.logs.entry(partition).or_default();
            inputs.push(ClusterInput::Lead(LeaderAssignment {
                partition,
                epoch: leader.epoch,
                log_start: log.log_start,
                batches: log.batches.clone(),
            }));
        }
        inputs
    }

    /// Applies the changes of a turn to the store. Returns the partitions for which the broker was
    /// fenced.
    fn apply(&mut self, broker: usize, changes: Vec<SharedChange>) -> Vec<PartitionId> {
        let mut fenced = Vec::new();
        for SharedChange { partition, epoch, what } in changes {
            let Some(leader) = self.leader_mut(partition).copied() else { continue };
            if leader != (PartitionLeader { node: broker as i32 + 1, epoch }) {
                if !fenced.contains(&partition) {
                    fenced.push(partition);
                }
                continue;
            }
            let log = self.logs.entry(partition).or_default();
            match what {
                LogChange::Append(batch) => {
                    assert_eq!(
                        batch.base_offset(),
                        log.log_end,
                        "b{broker} committed a batch to {partition:?} that does not start \
                             at the log end offset"
                    );
                    log.log_end = batch.last_offset() + 1;
                    log.batches.push(batch);
                }
                LogChange::LogStart(offset) => log.log_start = log.log_start.max(offset),
            }
        }
        fenced
    }

    /// Returns the partition whose leader must handle a request, or `None` if any broker can.
    fn target(&self, request: &Request) -> Option<PartitionId> {
        if let Some((kind, key)) = coordinator_key(request) {
            return self.coordinated_by(kind, key);
        }
        let (topic, partition) = match request {
            Request::Produce(produce) => {
                let topic = produce.topics.first()?;
                (topic.name.as_str(), topic.partitions.first()?.0)
            }
            Request::Fetch(fetch) => {
                let topic = fetch.topics.first()?;
                (topic.topic.as_str(), topic.partitions.first()?.partition)
            }
            Request::ShareFetch(fetch) => {
                (TOPIC, fetch.topics.first()?.partitions.first()?.partition_index)
            }
            Request::ShareAcknowledge(share) => {
                (TOPIC, share.topics.first()?.partitions.first()?.partition_index)
            }
            Request::ListOffsets(list) => {
                let topic = list.topics.first()?;
                (topic.name.as_str(), topic.partitions.first()?.partition_index)
            }
            Request::OffsetForLeaderEpoch(lookup) => {
                let topic = lookup.topics.first()?;
                (topic.topic.as_str(), topic.partitions.first()?.partition)
            }
            Request::DeleteRecords(delete) => {
                let topic = delete.topics.first()?;
                (topic.name.as_str(), topic.partitions.first()?.partition_index)
            }
            Request::DescribeProducers(describe) => {
                let topic = describe.topics.first()?;
                (topic.name.as_str(), *topic.partition_indexes.first()?)
            }
            Request::WriteTxnMarkers(markers) => {
                let topic = markers.markers.first()?.topics.first()?;
                (topic.name.as_str(), *topic.partition_indexes.first()?)
            }
            _ => return None,
        };
        self.partition_named(topic, partition)
    }

    /// Returns the partition whose leader coordinates a group or a transactional id.
    fn coordinated_by(&self, kind: i8, key: &str) -> Option<PartitionId> {
        let (offsets, transactions) = self.internal_partitions;
        let (topic, partitions) = match kind {
            GROUP => (CONSUMER_OFFSETS_TOPIC, offsets),
            _ => (TRANSACTION_STATE_TOPIC, transactions),
        };
        self.partition_named(topic, partition_for(key, partitions))
    }

    /// Returns the name of a partition's topic.
    fn topic_of(&self, id: PartitionId) -> &str {
        let topic = self.topics.iter().find(|topic| topic.id == id.topic_id);
        topic.map_or("", |topic| topic.name.as_str())
    }

    /// Returns the inputs that make a single broker the leader of every partition of the clients'
    /// topic, with the committed data.
    pub(crate) fn committed(&self) -> Vec<ClusterInput> {
        let itself = PartitionLeader { node: 1, epoch: 1 };
        let of_clients = self.topics.iter().filter(|topic| topic.name.as_str() == TOPIC);
        let mut topics: Vec<PlacedTopic> = of_clients.cloned().collect();
        let mut leads = Vec::new();
        for topic in &mut topics {
            topic.leaders.fill(itself);
            for (partition, leader) in (0..).zip(&topic.leaders) {
                let partition = PartitionId { topic_id: topic.id, partition };
                let log = self.logs.get(&partition).cloned().unwrap_or_default();
                let epoch = leader.epoch;
                let log_start = log.log_start;
                let batches = log.batches;
                leads.push(ClusterInput::Lead(LeaderAssignment {
                    partition,
                    epoch,
                    log_start,
                    batches,
                }));
            }
        }
        let members = vec![BrokerEndpoint { id: 1, host: "shadow".to_owned(), port: 9092 }];
        let placement = ClusterPlacement { members, topics };
        let mut inputs = vec![ClusterInput::Placement(Arc::new(placement))];
        inputs.extend(leads);
        inputs
    }

    /// Sends a broker's commit request to the store.
    pub(crate) fn confirm(
        &mut self,
        scheduler: &mut Scheduler<'_>,
        sender: BrokerIncarnation,
        id: ConfirmId,
        changes: Vec<SharedChange>,
    ) {
        let BrokerIncarnation { broker, incarnation } = sender;
        let mut latency_us = scheduler.choices.between(Label::Latency, 50, 500);
        if let Some(Action { fault: Fault::DelayRequest | Fault::Stall, us, .. }) =
            scheduler.scripted_faults.bucket(COMMIT, "", broker)
        {
            latency_us += us;
        }
        if scheduler.fires(Fault::BucketRequestDelayed) {
            latency_us += scheduler.choices.between(Label::ConfirmFate, 10_000, 2_000_000);
        }
        let now_us = scheduler.now_us;
        let last_arrival = &mut self.store_arrivals_us[broker].0;
        let at = (now_us + latency_us).max(*last_arrival + 1);
        *last_arrival = at;
        scheduler.queue.push(at, ScheduledEvent::Confirm { broker, incarnation, id, changes });
    }

    /// Applies a commit request that has reached the store, even if the broker has crashed since.
    /// Returns the partitions for which it was fenced.
    pub(crate) fn commit(
        &mut self,
        scheduler: &mut Scheduler<'_>,
        sender: BrokerIncarnation,
        id: ConfirmId,
        changes: Vec<SharedChange>,
    ) -> Vec<PartitionId> {
        let BrokerIncarnation { broker, incarnation } = sender;
        let fenced = self.apply(broker, changes);
        let latency_us = scheduler.choices.between(Label::Latency, 50, 500);
        let now_us = scheduler.now_us;
        let last_arrival = &mut self.store_arrivals_us[broker].1;
        let at = (now_us + latency_us).max(*last_arrival + 1);
        *last_arrival = at;
        let input = Box::new(ClusterInput::Confirmed { id, fenced: fenced.clone() });
        scheduler.queue.push(at, ScheduledEvent::ClusterInput { broker, incarnation, input });
        fenced
    }

    /// Allocates a block of producer ids to a broker.
    pub(crate) fn allocate_producer_ids(
        &mut self,
        scheduler: &mut Scheduler<'_>,
        broker: usize,
        incarnation: u32,
    ) {
        let at = scheduler.now_us + scheduler.choices.between(Label::Latency, 50, 1_000);
        let first = self.next_producer_id;
        self.next_producer_id += PRODUCER_ID_BLOCK_SIZE;
        let input = Box::new(ClusterInput::ProducerIds { first, count: PRODUCER_ID_BLOCK_SIZE });
        scheduler.queue.push(at, ScheduledEvent::ClusterInput { broker, incarnation, input });
    }
}

impl Env {
    /// Commits the changes of a broker in a cluster without a bucket.
    pub(crate) fn commit(
        &mut self,
        from: BrokerIncarnation,
        id: ConfirmId,
        changes: Vec<SharedChange>,
    ) {
        let followed = self.durable.is_some().then(|| changes.clone());
        let fenced =
            self.with_cluster(|cluster, scheduler| cluster.commit(scheduler, from, id, changes));
        if let Some(mut changes) = followed {
            changes.retain(|change| !fenced.contains(&change.partition));
            self.note_committed(from.broker, &changes);
        }
    }

    /// Runs an operation of the cluster. Panics with a standalone broker.
    pub(crate) fn with_cluster<T>(
        &mut self,
        operation: impl FnOnce(&mut SimCluster, &mut Scheduler<'_>) -> T,
    ) -> T {
        // `Self::scheduler` would borrow the cluster too.
        let mut scheduler = Scheduler {
            now_us: self.now_us,
            has_bucket: self.has_bucket(),
            choices: &mut self.choices,
            profile: &self.profile,
            scripted_faults: &mut self.scripted_faults,
            long_outage: &mut self.long_outage,
            holds: &mut self.holds,
            queue: &mut self.queue,
            trace: &mut self.trace,
        };
        let cluster = self.cluster.as_mut().expect("cluster operations require a clustered world");
        operation(cluster, &mut scheduler)
    }

    /// Runs an operation of the bucket. Panics in a world without one.
    pub(crate) fn with_bucket<T>(
        &mut self,
        operation: impl FnOnce(&mut SimBucket, &mut Scheduler<'_>) -> T,
    ) -> T {
        self.with_cluster(|cluster, scheduler| operation(cluster.bucket_mut(), scheduler))
    }

    pub(super) fn cluster_mut(&mut self) -> &mut SimCluster {
        self.cluster.as_mut().expect("cluster operations require a clustered world")
    }
}
