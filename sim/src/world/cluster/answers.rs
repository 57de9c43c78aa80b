//! Detects responses from stale leaders.
//!
//! A broker that does not know that it has been replaced responds from its old state, as long as it
//! does not need to write. Clients cannot detect this, but oracles that check state known only to
//! the current leader must.

use std::collections::BTreeMap;

use verdict_core::io::ConnId;
use verdict_core::types::PartitionId;
use verdict_core::wire::Request;

use super::{Cluster, TRANSACTIONAL_ID};
use crate::world::env::Env;

/// The leaderships that a response depends on.
#[derive(Clone, Copy, Debug)]
struct Grounds {
    broker: usize,
    /// The partition that the broker must lead.
    led: Option<PartitionId>,
    /// The partition of the transaction coordinator that the broker consults.
    asked: Option<PartitionId>,
}

/// The leader epochs of the two partitions in a [`Grounds`].
type Epochs = [Option<i32>; 2];

/// Tracks the leaderships that in-flight requests depend on.
#[derive(Clone, Debug)]
pub(super) struct Answering {
    /// Per broker: the leader epochs that its current incarnation has received.
    heard: Vec<BTreeMap<PartitionId, i32>>,
    /// The basis of each request being handled, and the epochs when it started. `None` if the
    /// broker was already stale.
    begun: BTreeMap<(ConnId, u32), (Grounds, Option<Epochs>)>,
}

impl Answering {
    pub(super) fn new(size: usize) -> Self {
        Self { heard: vec![BTreeMap::new(); size], begun: BTreeMap::new() }
    }

    /// Clears the state of a broker that has restarted.
    pub(super) fn forget(&mut self, broker: usize) {
        self.heard[broker].clear();
    }
}

/// Returns the transactional id that a partition leader or group coordinator checks with the
/// transaction coordinator.
fn asks_about(request: &Request) -> Option<&str> {
    match request {
        Request::Produce(produce) => {
            produce.transactional_id.as_ref().map(kacrab_protocol::KafkaString::as_str)
        }
        Request::TxnOffsetCommit(commit) => Some(commit.transactional_id.as_str()),
        _ => None,
    }
}

impl Cluster {
    /// Records that a broker has been notified that it leads a partition.
    pub(in crate::world) fn heard(&mut self, broker: usize, id: PartitionId, epoch: i32) {
        let known = self.answering.heard[broker].entry(id).or_insert(epoch);
        *known = epoch.max(*known);
    }

    /// Returns the leader epoch if the broker is the current leader of the partition and knows it.
    fn leads(&self, broker: usize, id: PartitionId) -> Option<i32> {
        let leader = self.leader(id)?;
        let heard = self.answering.heard[broker].get(&id) == Some(&leader.epoch);
        (heard && leader.node == broker as i32 + 1).then_some(leader.epoch)
    }

    /// Returns the leader epoch if the broker knows the partition's current leader and that leader
    /// knows it too.
    fn knows_who_leads(&self, broker: usize, id: PartitionId) -> Option<i32> {
        let leader = self.leader(id)?;
        let knows = self.told[broker].get(&id) == Some(&leader);
        self.leads(leader.node as usize - 1, id).filter(|_| knows)
    }

    fn epochs(&self, grounds: Grounds) -> Option<Epochs> {
        let led = match grounds.led {
            Some(id) => Some(self.leads(grounds.broker, id)?),
            None => None,
        };
        let asked = match grounds.asked {
            Some(id) => Some(self.knows_who_leads(grounds.broker, id)?),
            None => None,
        };
        Some([led, asked])
    }
}

impl Env {
    /// Records that a broker has started to handle a client request. Returns the target partition,
    /// unless the broker has to consult a transaction coordinator.
    pub(in crate::world) fn begins_with(
        &mut self,
        broker: usize,
        (conn, corr): (ConnId, u32),
        request: &Request,
    ) -> Option<PartitionId> {
        let cluster = self.cluster.as_mut()?;
        let about = asks_about(request);
        let asked = about.and_then(|id| cluster.coordinated_by(TRANSACTIONAL_ID, id));
        let led = cluster.target(request);
        let grounds = Grounds { broker, led, asked };
        let epochs = cluster.epochs(grounds);
        cluster.answering.begun.insert((conn, corr), (grounds, epochs));
        led.filter(|_| asked.is_none())
    }

    /// Returns whether the response being sent depends on a leadership that was not current for the
    /// whole request.
    pub(in crate::world) fn answers_of_old(&mut self, conn: ConnId, corr: u32) -> bool {
        let Some(cluster) = &mut self.cluster else { return false };
        if cluster.bucket.is_some() {
            // Brokers that use a bucket respond only while they are the leader.
            return false;
        }
        let Some((grounds, epochs)) = cluster.answering.begun.remove(&(conn, corr)) else {
            return true;
        };
        epochs.is_none() || cluster.epochs(grounds) != epochs
    }

    /// Discards the requests of a closed connection.
    pub(in crate::world) fn answers_nothing(&mut self, conn: ConnId) {
        if let Some(cluster) = &mut self.cluster {
            let begun = &mut cluster.answering.begun;
            let of_it = begun.range((conn, 0)..=(conn, u32::MAX)).map(|(key, _)| *key);
            for key in of_it.collect::<Vec<_>>() {
                begun.remove(&key);
            }
        }
    }
}
