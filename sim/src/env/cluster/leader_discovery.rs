//! Leader discovery for clients. A client queries any broker (Metadata for partitions,
//! FindCoordinator for transactional ids and groups) and caches the result until a request to that
//! broker fails.

use verdict_collections::ChunkMap;
use verdict_core::io::ConnId;
use verdict_core::types::PartitionId;
use verdict_core::wire::{Request, Response};

use super::{GROUP, SimCluster, TRANSACTIONAL_ID};
use crate::env::Env;
use crate::faults::choices::{Choices, Label};
use crate::history::{ClientId, PartitionNumber};
use crate::requests::{TOPIC, find_coordinator, metadata};

/// The timeout of a lookup, in microseconds.
const LOOKUP_TIMEOUT_US: u64 = 500_000;
/// The backoff before a lookup is retried, in microseconds.
const BACKOFF_US: u64 = 30_000;

/// A lookup that is in flight or backing off.
#[derive(Clone, Copy, Debug)]
struct LeaderLookup {
    conn: Option<ConnId>,
    until_us: u64,
}

/// The clients' cached leaders and pending lookups.
#[derive(Clone, Debug, Default)]
pub(super) struct ClientRoutes {
    /// Whether clients query the brokers. Otherwise the world provides the leaders.
    uses_lookups: bool,
    known: ChunkMap<(ClientId, PartitionId), usize>,
    /// The preferred read replicas, which take precedence for Fetch requests.
    read_replicas: ChunkMap<(ClientId, PartitionId), usize>,
    lookups: ChunkMap<(ClientId, PartitionId), LeaderLookup>,
}

impl ClientRoutes {
    pub(super) fn new(uses_lookups: bool) -> Self {
        Self { uses_lookups, ..Self::default() }
    }

    fn cached(&self, client: ClientId, id: PartitionId, request: &Request) -> Option<usize> {
        let replica =
            self.read_replicas.get(&(client, id)).filter(|_| matches!(request, Request::Fetch(_)));
        replica.or_else(|| self.known.get(&(client, id))).copied()
    }

    fn of_conn(&self, conn: ConnId) -> Option<(ClientId, PartitionId)> {
        self.lookups.iter().find(|(_, lookup)| lookup.conn == Some(conn)).map(|(key, _)| *key)
    }
}

/// Returns the node id of the leader or coordinator in a lookup response.
fn leader_in(response: &Response, partition: i32) -> Option<i32> {
    let (code, node) = match response {
        Response::FindCoordinator(data) => {
            let found = data.coordinators.first()?;
            (found.error_code, found.node_id)
        }
        Response::Metadata(data) => {
            let partitions = &data.topics.first()?.partitions;
            let found = partitions.iter().find(|found| found.partition_index == partition)?;
            (found.error_code, found.leader_id)
        }
        _ => return None,
    };
    (code == 0 && node > 0).then_some(node)
}

/// Returns the key type (0 for a group, 1 for a transactional id) and the key of the coordinator
/// that must handle a request.
pub(super) fn coordinator_key(request: &Request) -> Option<(i8, &str)> {
    Some(match request {
        Request::InitProducerId(init) => {
            (TRANSACTIONAL_ID, init.transactional_id.as_ref()?.as_str())
        }
        Request::AddPartitionsToTxn(add) => {
            (TRANSACTIONAL_ID, add.v3_and_below_transactional_id.as_str())
        }
        Request::AddOffsetsToTxn(add) => (TRANSACTIONAL_ID, add.transactional_id.as_str()),
        Request::EndTxn(end) => (TRANSACTIONAL_ID, end.transactional_id.as_str()),
        Request::TxnOffsetCommit(commit) => (GROUP, commit.group_id.as_str()),
        Request::OffsetCommit(commit) => (GROUP, commit.group_id.as_str()),
        Request::OffsetFetch(fetch) => (GROUP, fetch.groups.first()?.group_id.as_str()),
        Request::JoinGroup(join) => (GROUP, join.group_id.as_str()),
        Request::SyncGroup(sync) => (GROUP, sync.group_id.as_str()),
        Request::Heartbeat(heartbeat) => (GROUP, heartbeat.group_id.as_str()),
        Request::LeaveGroup(leave) => (GROUP, leave.group_id.as_str()),
        Request::ConsumerGroupHeartbeat(heartbeat) => (GROUP, heartbeat.group_id.as_str()),
        Request::StreamsGroupHeartbeat(heartbeat) => (GROUP, &*heartbeat.group_id),
        Request::StreamsGroupDescribe(describe) => (GROUP, &**describe.group_ids.first()?),
        Request::ShareGroupHeartbeat(heartbeat) => (GROUP, heartbeat.group_id.as_str()),
        Request::DescribeShareGroupOffsets(describe) => {
            (GROUP, describe.groups.first()?.group_id.as_str())
        }
        Request::ConsumerGroupDescribe(describe) => (GROUP, describe.group_ids.first()?.as_str()),
        _ => return None,
    })
}

impl SimCluster {
    /// Returns the actual leader of a partition.
    fn leader_now(&self, id: PartitionId) -> usize {
        self.leader(id).map_or(0, |leader| leader.node as usize - 1)
    }

    /// Sends a client's fetches of a partition to its preferred read replica, until one fails.
    pub(crate) fn prefer_read_replica(
        &mut self,
        client: ClientId,
        part: PartitionNumber,
        node: i32,
    ) {
        if let Some(id) = self.partition_named(TOPIC, part.into()) {
            self.routes.read_replicas.insert((client, id), node as usize - 1);
        }
    }

    /// Like [`Env::route`], but uses the actual leader instead of waiting for a lookup.
    pub(crate) fn route_now(&self, client: ClientId, request: &Request) -> usize {
        let Some(id) = self.target(request) else { return self.any_broker(client) };
        let known = self.routes.cached(client, id, request);
        known.unwrap_or_else(|| self.leader_now(id))
    }

    /// Invalidates a client's cached routes to a broker that is no longer the leader or does not
    /// respond.
    pub(crate) fn invalidate_routes(&mut self, client: ClientId, broker: usize) {
        self.routes.known.retain(|(of, _), to| *of != client || *to != broker);
        self.routes.read_replicas.retain(|(of, _), to| *of != client || *to != broker);
    }
}

impl Env {
    /// Returns the broker to which a client sends a request. Returns `None` if a lookup is needed
    /// first; the client is woken when it ends.
    pub(crate) fn route(&mut self, client: ClientId, request: &Request) -> Option<usize> {
        let Some(cluster) = &self.cluster else { return Some(0) };
        let Some(id) = cluster.target(request) else {
            return Some(cluster.any_broker(client));
        };
        if let Some(known) = cluster.routes.cached(client, id, request) {
            return Some(known);
        }
        if cluster.routes.uses_lookups {
            self.start_lookup(client, id, request);
            return None;
        }
        let leader = cluster.leader_now(id);
        self.cluster.as_mut()?.routes.known.insert((client, id), leader);
        Some(leader)
    }

    fn start_lookup(&mut self, client: ClientId, id: PartitionId, request: &Request) {
        let now_us = self.now_us;
        let Some(cluster) = &self.cluster else { return };
        if let Some(lookup) = cluster.routes.lookups.get(&(client, id)).copied() {
            if lookup.until_us > now_us {
                // A wake-up is already scheduled for that time.
                return;
            }
            if let Some(conn) = lookup.conn {
                self.close(conn);
            }
        }
        let Some(cluster) = &self.cluster else { return };
        let size = cluster.size as u32;
        let topic = cluster.topic_of(id);
        let (version, lookup_request) = match coordinator_key(request) {
            Some((kind, key)) => (4, find_coordinator(key, kind)),
            None => (12, metadata(topic)),
        };
        let broker = self.choices.of(client).below(Label::Asked, size) as usize;
        let conn = self.connect(client, broker);
        let lookup = LeaderLookup { conn: Some(conn), until_us: now_us + LOOKUP_TIMEOUT_US };
        if let Some(cluster) = &mut self.cluster {
            cluster.routes.lookups.insert((client, id), lookup);
        }
        self.send(conn, 0, version, lookup_request);
        self.wake(client, lookup.until_us);
    }

    /// Handles the response to a lookup and wakes the client. Returns `false` if the connection is
    /// not for a lookup.
    pub(crate) fn handle_lookup_response(&mut self, conn: ConnId, response: &Response) -> bool {
        let Some(cluster) = &mut self.cluster else { return false };
        let Some(key) = cluster.routes.of_conn(conn) else { return false };
        if let Some(node) = leader_in(response, key.1.partition) {
            cluster.routes.lookups.remove(&key);
            cluster.routes.known.insert(key, node as usize - 1);
            self.wake(key.0, self.now_us);
        } else {
            self.retry_lookup_later(key);
        }
        self.close(conn);
        true
    }

    /// Schedules a retry if a closed connection was for a lookup, and returns whether it was.
    pub(crate) fn handle_lookup_disconnect(&mut self, conn: ConnId) -> bool {
        let lookup_key = self.cluster.as_ref().and_then(|cluster| cluster.routes.of_conn(conn));
        if let Some(key) = lookup_key {
            self.retry_lookup_later(key);
        }
        lookup_key.is_some()
    }

    fn retry_lookup_later(&mut self, key: (ClientId, PartitionId)) {
        let until_us = self.now_us + BACKOFF_US;
        if let Some(cluster) = &mut self.cluster {
            cluster.routes.lookups.insert(key, LeaderLookup { conn: None, until_us });
        }
        self.wake(key.0, until_us);
    }
}
