//! Detects responses from stale leaders.
//!
//! A broker that does not know that it has been replaced responds from its old state, as long as it
//! does not need to write. Clients cannot detect this, but oracles that check state known only to
//! the current leader must.

use verdict_collections::ChunkMap;
use verdict_core::io::ConnId;
use verdict_core::types::PartitionId;
use verdict_core::wire::Request;

use super::{BrokerIncarnation, SimCluster, TRANSACTIONAL_ID};
use crate::requests::RequestKey;

/// The leaderships that a response depends on.
#[derive(Clone, Copy, Debug)]
struct ResponseBasis {
    broker: usize,
    /// The partition that the broker must lead.
    led: Option<PartitionId>,
    /// The partition of the transaction coordinator that the broker consults.
    coordinator: Option<PartitionId>,
}

/// The leader epochs of the two partitions in a [`ResponseBasis`].
type LeaderEpochs = [Option<i32>; 2];

/// Tracks the leaderships that in-flight requests depend on.
#[derive(Clone, Debug)]
pub(super) struct StaleResponseTracker {
    /// Per broker: the leader epochs that its current incarnation has received.
    received_epochs: Vec<ChunkMap<PartitionId, i32>>,
    /// The basis of each request being handled, and the epochs when it started. `None` if the
    /// broker was already stale.
    begun: ChunkMap<(ConnId, u32), (ResponseBasis, Option<LeaderEpochs>)>,
}

impl StaleResponseTracker {
    pub(super) fn new(size: usize) -> Self {
        Self { received_epochs: vec![ChunkMap::new(); size], begun: ChunkMap::new() }
    }

    /// Clears the state of a broker that has restarted.
    pub(super) fn reset_broker(&mut self, broker: usize) {
        self.received_epochs[broker].clear();
    }
}

/// Returns the transactional id that a partition leader or group coordinator checks with the
/// transaction coordinator.
fn verified_transactional_id(request: &Request) -> Option<&str> {
    match request {
        Request::Produce(produce) => {
            produce.transactional_id.as_ref().map(kacrab_protocol::KafkaString::as_str)
        }
        Request::TxnOffsetCommit(commit) => Some(commit.transactional_id.as_str()),
        _ => None,
    }
}

impl SimCluster {
    /// Records that a broker has been notified that it leads a partition.
    pub(crate) fn note_lead_received(&mut self, broker: usize, id: PartitionId, epoch: i32) {
        let known = self.stale_tracker.received_epochs[broker].entry(id).or_insert(epoch);
        *known = epoch.max(*known);
    }

    /// Returns the leader epoch if the broker is the current leader of the partition and knows it.
    fn leads(&self, broker: usize, id: PartitionId) -> Option<i32> {
        let leader = self.leader(id)?;
        let is_notified =
            self.stale_tracker.received_epochs[broker].get(&id) == Some(&leader.epoch);
        (is_notified && leader.node == broker as i32 + 1).then_some(leader.epoch)
    }

    /// Returns the leader epoch if the broker knows the partition's current leader and that leader
    /// knows it too.
    fn known_leader_epoch(&self, broker: usize, id: PartitionId) -> Option<i32> {
        let leader = self.leader(id)?;
        let knows = self.known_leaders[broker].get(&id) == Some(&leader);
        self.leads(leader.node as usize - 1, id).filter(|_| knows)
    }

    fn epochs(&self, basis: ResponseBasis) -> Option<LeaderEpochs> {
        let led = match basis.led {
            Some(id) => Some(self.leads(basis.broker, id)?),
            None => None,
        };
        let coordinator = match basis.coordinator {
            Some(id) => Some(self.known_leader_epoch(basis.broker, id)?),
            None => None,
        };
        Some([led, coordinator])
    }

    /// Records that a broker has started to handle a client request. Returns the target partition,
    /// unless the broker has to consult a transaction coordinator.
    pub(crate) fn begin_request(
        &mut self,
        now_us: u64,
        process: BrokerIncarnation,
        key: RequestKey,
        request: &Request,
    ) -> Option<PartitionId> {
        let RequestKey { conn, corr } = key;
        if self.bucket.is_some() {
            self.track_lease(process, key, request, now_us);
        }
        let transactional_id = verified_transactional_id(request);
        let coordinator = transactional_id.and_then(|id| self.coordinated_by(TRANSACTIONAL_ID, id));
        let led = self.target(request);
        let basis = ResponseBasis { broker: process.broker, led, coordinator };
        let epochs = self.epochs(basis);
        self.stale_tracker.begun.insert((conn, corr), (basis, epochs));
        led.filter(|_| coordinator.is_none())
    }

    /// Returns whether the response being sent depends on a leadership that was not current for the
    /// whole request.
    pub(crate) fn is_stale_response(&mut self, conn: ConnId, corr: u32) -> bool {
        if self.bucket.is_some() {
            // Brokers that use a bucket respond only while they are the leader: see `leases`.
            return false;
        }
        let Some((basis, epochs)) = self.stale_tracker.begun.remove(&(conn, corr)) else {
            return true;
        };
        epochs.is_none() || self.epochs(basis) != epochs
    }

    /// Discards the requests of a closed connection.
    pub(crate) fn on_conn_closed(&mut self, conn: ConnId) {
        self.peers.remove(conn);
        self.leases.discard_requests(conn);
        let begun = &mut self.stale_tracker.begun;
        let keys = begun.range((conn, 0)..=(conn, u32::MAX)).map(|(key, _)| *key);
        for key in keys.collect::<Vec<_>>() {
            begun.remove(&key);
        }
    }
}
