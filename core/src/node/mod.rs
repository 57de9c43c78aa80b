//! The sans-IO broker that a driver runs. It has no access to clocks, sockets or files.
//!
//! The driver passes in each [`Input`] and polls each [`Output`] (see `crate::io`). A node consists
//! of the [broker](crate::broker), which holds the state machines, and the [API layer](crate::api),
//! which holds the pending requests.

mod clustered;
#[cfg(test)]
mod group_tests;
mod metrics;
mod test_cluster;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use self::clustered::ClusterRuntime;
pub use self::metrics::{
    BlockedPartition, BrokerMetrics, CommittedOffset, GroupMetrics, MetricsScan, PartitionMetrics,
    TopicMetrics,
};
use crate::access::{AccessImage, DelegationToken};
pub use crate::api::TopicTraffic;
use crate::api::{self, ApiBroker, ApiState, RequestContext};
pub use crate::api::{ShareCounters, ShareMetrics, SharePartitionMetrics};
use crate::cluster::peer_identity::JoinId;
use crate::cluster::{BrokerRegistration, BucketLag, NodeId, PeerRequestId};
use crate::config::{BrokerConfig, LogLevels};
use crate::damage::DamageLog;
use crate::health::{Health, HealthProblem};
use crate::io::{ConnId, Input, Output, RequestId, Ticket};
use crate::metadata::{DescribedConfig, MetadataImage};
pub use crate::outstanding::OutstandingWork;
use crate::partition::Partition;
use crate::quota::ClientQuotas;
pub use crate::state_limits::{StateCreator, StateKind, StateUsage};
use crate::store::{StorePressure, TurnId};
use crate::time::{Now, Timestamp};
use crate::txn::TxnCoordinator;
use crate::types::{Offset, TopicId, TopicPartition};

/// A sans-IO broker.
#[derive(Clone, Debug)]
pub struct Node {
    broker: ApiBroker,
    /// The cluster state, if the node stores its logs in a bucket.
    cluster: Option<alloc::boxed::Box<ClusterRuntime>>,
}

impl Node {
    /// Creates a standalone node. It reads nothing until it receives [`Input::Start`].
    #[must_use]
    pub fn new(config: BrokerConfig) -> Self {
        let clients = ApiState::new(&config);
        Self { broker: ApiBroker::new(config, clients), cluster: None }
    }

    /// Creates a clustered node whose driver assigns partition leadership and acts as the shared
    /// store that persists its changes.
    #[must_use]
    pub fn member(config: BrokerConfig) -> Self {
        let clients = ApiState::new(&config);
        Self { broker: ApiBroker::clustered(config, clients), cluster: None }
    }

    /// Creates a clustered node that stores its logs in a bucket shared with the other brokers.
    ///
    /// `locks` names the exclusive locks that the driver holds until it has dropped the node. After a
    /// crash, a node that holds one of its predecessor's locks replaces it at once, and any other waits
    /// for the lease. No two locks may therefore have the same name, even on different hosts.
    #[must_use]
    pub fn in_bucket(config: BrokerConfig, locks: Vec<String>) -> Self {
        let clients = ApiState::new(&config);
        let mut broker = ApiBroker::in_bucket(config, clients);
        let cluster = Some(alloc::boxed::Box::new(ClusterRuntime::new(&mut broker, locks)));
        Self { broker, cluster }
    }

    /// Handles one input. All outputs of the previous input must have been polled.
    ///
    /// # Panics
    ///
    /// In debug builds, if an output has not been polled.
    pub fn handle(&mut self, now: Now, input: Input) {
        let broker = &mut self.broker;
        debug_assert!(broker.is_drained(), "all outputs must be polled before the next input");
        broker.now = now;
        if has_reserved_id(&input) {
            return self.reject_reserved_id(&input);
        }
        if let Some(cluster) = &mut self.cluster {
            return cluster.handle(broker, now, input);
        }
        if let Input::Request { id, client_id, .. } = &input
            && JoinId::from_client_id(client_id).is_some()
        {
            let reason = "the sender is a broker of a cluster, and this broker is standalone";
            broker.output(Output::Disconnect { id: *id, reason });
        } else {
            route_input(broker, input);
        }
        broker.end_input();
    }

    /// Suspends (`true`) or resumes [`BrokerConfig::shares_txn_syncs`] for later requests. A test uses
    /// this to stop the node between two steps of a transaction.
    pub fn set_separate_syncs(&mut self, is_separate: bool) {
        self.broker.set_separate_syncs(is_separate);
    }

    /// States how many more [file regions](crate::io::FileRegion) the driver can keep open. The responses of
    /// the next step refer to at most that many, and other records are read into memory. The default is no limit.
    pub const fn set_free_file_regions(&mut self, count: usize) {
        self.broker.api.file_regions.free = count;
    }

    /// Notes that the driver has rejected a Produce request in place of the node. Which batches the node
    /// accepts from a producer depends on its earlier rejections.
    #[doc(hidden)]
    pub fn on_produce_rejected(
        &mut self,
        now: Now,
        conn: ConnId,
        mut request: crate::wire::ProduceRequest,
        code: crate::error::ErrorCode,
    ) {
        self.broker.now = now;
        for topic in &mut request.topics {
            if let Some(known) = self.broker.meta.topic(topic.name.as_str()) {
                topic.topic_id = known.id;
            }
        }
        api::record_rejected_produce(&mut self.broker, conn, &request, code);
    }

    /// Makes the node create those of these topics that do not exist, before [`Output::Ready`].
    ///
    /// # Panics
    /// If the node has already loaded its state.
    pub fn declare_topics(&mut self, topics: crate::metadata::DeclaredTopics) {
        self.broker.declare_topics(topics);
    }

    /// Drops an input that would otherwise pass as an internal request, which is not authorized.
    #[cold]
    fn reject_reserved_id(&mut self, input: &Input) {
        let reason = "the driver used a reserved connection id or request id";
        match *input {
            Input::Request { id, conn, .. } => {
                tracing::error!(request = id.0, conn = conn.0, reason, "rejected a request");
                self.cluster.iter_mut().for_each(|cluster| cluster.on_rejected_request(id, conn));
                self.broker.output(Output::Disconnect { id, reason });
            }
            _ => tracing::error!(reason, "ignored a connection event"),
        }
    }

    /// Returns the next output, or `None` once the input and all internal messages it caused have
    /// been processed.
    pub fn poll_output(&mut self, now: Now) -> Option<Output> {
        match &mut self.cluster {
            Some(cluster) => cluster.poll_output(&mut self.broker, now),
            None => self.broker.poll_output(now, false),
        }
    }

    /// Returns the time at which the node needs the next [`Input::Tick`], if any.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Timestamp> {
        let cluster = self.cluster.as_ref().and_then(|cluster| cluster.next_timeout());
        Timestamp::earliest(&[self.broker.next_timeout(), cluster])
    }

    /// Returns a read-only view for oracles and tools.
    #[must_use]
    pub fn view(&self) -> NodeView<'_> {
        NodeView { broker: &self.broker, cluster: self.cluster.as_deref() }
    }
}

const fn has_reserved_id(input: &Input) -> bool {
    match input {
        Input::Request { id, conn, .. } => id.is_internal() || conn.is_reserved(),
        Input::ConnectionOpened { conn, .. }
        | Input::LoggedIn { conn, .. }
        | Input::TokenAuthenticated { conn, .. }
        | Input::ConnectionClosed { conn } => conn.is_reserved(),
        _ => false,
    }
}

/// Routes an input to the component that handles it.
#[inline(always)]
fn route_input(broker: &mut ApiBroker, input: Input) {
    let now = broker.now;
    match input {
        Input::Start => broker.start(),
        Input::Request { id, conn, version, client_id, request } => {
            let context = RequestContext {
                id,
                conn,
                version,
                client_id,
                authorized: false,
                charged: false,
                resumed: false,
                sender: None,
                hold: api::Hold::NotStarted,
            };
            api::dispatch(broker, context, request);
        }
        Input::ConnectionOpened { conn, host } => {
            broker.opened_connections += 1;
            broker.api.connected(conn, host, broker.opened_connections);
        }
        Input::LoggedIn { conn, principal } => broker.api.authenticated(conn, principal),
        Input::TokenAuthenticated { conn, owner } => {
            broker.api.token_authenticated(conn, owner);
        }
        Input::ConnectionClosed { conn } => api::disconnected(broker, conn),
        Input::FileDone { ticket, result } => broker.store.done(now, ticket, result),
        Input::JobDone { ticket, done } => broker.store.job_done(ticket, done),
        Input::Recompressed { id, done } => api::on_recompressed(broker, id, done),
        Input::RequestTime { id, micros } => broker.charge_request_time(id, micros),
        Input::Tick => broker.tick(),
        Input::Cluster(input) => broker.cluster_input(*input),
        Input::HoldMarkers(hold) => broker.hold_markers(hold),
        Input::ReleaseFetchState { bytes } => api::release_fetch_state(broker, bytes),
        Input::Stop => broker.stop(),
    }
}

/// A read-only view of a node, for drivers, oracles and tools.
#[derive(Clone, Copy, Debug)]
pub struct NodeView<'a> {
    broker: &'a ApiBroker,
    cluster: Option<&'a ClusterRuntime>,
}

impl<'a> NodeView<'a> {
    /// Returns all open partitions.
    pub fn partitions(&self) -> impl Iterator<Item = &'a Partition> {
        self.broker.partitions.values()
    }

    /// Returns [`Partition::last_deleted_record`] if this node leads the partition.
    #[doc(hidden)]
    #[must_use]
    pub fn last_deleted_record(&self, partition: &TopicPartition) -> Option<i64> {
        let id = self.broker.meta.partition_id(partition)?;
        self.broker.partitions.get(&id)?.last_deleted_record()
    }

    /// Returns the id of the broker that leads a partition of a cluster, as far as this node knows.
    #[doc(hidden)]
    #[must_use]
    pub fn leader_of(&self, partition: &TopicPartition) -> Option<i32> {
        let id = self.broker.meta.partition_id(partition)?;
        Some(self.broker.placement().leader_of(id)?.node)
    }

    /// Returns the state of a group that this node coordinates, for the simulator's pages.
    #[doc(hidden)]
    #[must_use]
    pub fn group_progress(&self, group: &str) -> Option<crate::group::GroupProgress> {
        self.broker.group.progress(group)
    }

    /// Returns the number, the memory and the creators of producers, transactional ids or groups.
    #[must_use]
    pub fn state_usage(&self, kind: StateKind) -> StateUsage {
        self.broker.state_usage(kind)
    }

    /// Returns the transaction coordinator.
    #[must_use]
    pub const fn txn(&self) -> &'a TxnCoordinator {
        &self.broker.txn
    }

    /// Returns the latest turn and the latest persisted turn. See
    /// [`Store::turns`](crate::store::Store::turns).
    #[must_use]
    pub const fn turns(&self) -> (TurnId, TurnId) {
        self.broker.store.turns()
    }

    /// Returns the ACLs, SCRAM credentials and delegation tokens.
    #[must_use]
    pub const fn access(&self) -> &'a AccessImage {
        self.broker.meta.access()
    }

    /// Returns the authorizer, if `authorizer.class.name` names one.
    #[doc(hidden)]
    #[must_use]
    pub const fn authorizer(&self) -> Option<&'a crate::access::Authorizer> {
        self.broker.authorizer()
    }

    /// Returns whether `delegation.token.secret.key` is set.
    #[must_use]
    pub const fn accepts_delegation_tokens(&self) -> bool {
        self.broker.config.delegation_token_secret_key.is_some()
    }

    /// Returns a delegation token and its HMAC, if a client can authenticate with it at `wall_ms`.
    #[must_use]
    pub fn valid_delegation_token(
        &self,
        id: &str,
        wall_ms: i64,
    ) -> Option<(&'a DelegationToken, Vec<u8>)> {
        let token = self.access().token(id).filter(|token| !token.is_expired(wall_ms))?;
        Some((token, self.broker.meta.token_hmac(id)?))
    }

    /// Returns the end offset of the metadata log. The metadata is unchanged as long as this offset
    /// is.
    #[must_use]
    pub const fn metadata_end(&self) -> Offset {
        self.broker.metadata_end()
    }

    /// Returns the topics, configs and feature levels that this node knows.
    #[doc(hidden)]
    #[must_use]
    pub const fn metadata(&self) -> &'a MetadataImage {
        &self.broker.meta
    }

    /// Returns the dynamic broker configs, lowest precedence first. The node applies most of them.
    /// The driver applies those for connections and listeners.
    pub fn dynamic_settings(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.broker.meta.dynamic_configs()
    }

    /// Returns the cluster id, once the metadata is loaded.
    #[must_use]
    pub fn cluster_id(&self) -> Option<&'a str> {
        self.broker.meta.cluster_id()
    }

    /// Returns the memory that Fetch requests use while they wait for file reads, in bytes.
    #[must_use]
    pub const fn fetch_memory_bytes(&self) -> usize {
        self.broker.api.fetch_memory_bytes()
    }

    /// Returns the memory of requests that the node counts itself.
    #[doc(hidden)]
    #[must_use]
    pub fn request_memory(&self) -> crate::request_memory::NodeMemory {
        let api = &self.broker.api;
        crate::request_memory::NodeMemory {
            reads: api.fetch_memory_bytes()
                + self.cluster.map_or(0, ClusterRuntime::fetch_memory_bytes),
            descriptions: api.description_memory_bytes()
                + self.cluster.map_or(0, ClusterRuntime::description_memory_bytes),
            fetch_state: api.fetch_state_bytes(),
            is_storage_behind: self.broker.store.is_behind()
                || self.cluster.is_some_and(|cluster| cluster.membership.is_backlogged()),
            now: self.broker.now.at,
        }
    }

    /// Returns the effective configs of a topic. Empty if the topic does not exist.
    #[must_use]
    pub fn topic_configs(&self, topic: &str) -> Vec<DescribedConfig> {
        let meta = &self.broker.meta;
        meta.topic(topic).into_iter().flat_map(|topic| meta.describe_topic(topic)).collect()
    }

    /// Returns the produce and fetch totals of the topics that have had any traffic.
    pub fn topic_traffic(&self) -> impl Iterator<Item = (TopicId, TopicTraffic)> {
        self.broker.api.topic_stats.iter()
    }

    /// Returns the traffic of all topics since the start, including that of deleted topics.
    #[must_use]
    pub fn total_traffic(&self) -> TopicTraffic {
        self.broker.api.topic_stats.total()
    }

    /// Returns the logs from which a coordinator is loading its state.
    #[doc(hidden)]
    pub fn loading_logs(&self) -> impl Iterator<Item = &'a TopicPartition> {
        self.partitions()
            .filter(|log| self.broker.replays.is_replaying(log.id()))
            .map(Partition::topic)
    }

    /// Returns how many connections were closed because of a stale request.
    #[doc(hidden)]
    #[must_use]
    pub fn stale_requests(&self) -> Vec<api::StaleRequestCount> {
        self.broker.api.stale_requests.counts()
    }

    /// Returns the kinds of clients that use transactions or groups, or `None` if the protections are off.
    #[doc(hidden)]
    #[must_use]
    pub fn connected_clients(&self) -> Option<Vec<api::ConnectedClients>> {
        self.broker.config.has_protections().then(|| self.broker.api.connected_clients())
    }

    /// Returns the clients of open transactions, and those that have problems.
    #[doc(hidden)]
    #[must_use]
    pub fn client_reports(&self) -> Vec<api::ClientReport> {
        self.broker.client_reports(ConnId::INTERNAL)
    }

    /// Returns the log levels that the driver should apply.
    #[must_use]
    pub const fn log_levels(&self) -> &'a LogLevels {
        &self.broker.api.log_levels
    }

    /// Returns the client quotas. The driver enforces the per-address quotas.
    #[must_use]
    pub const fn quotas(&self) -> &'a ClientQuotas {
        self.broker.meta.quotas()
    }

    /// Returns the time until which the driver must not read from a connection whose client
    /// exceeded a quota. The time may be in the past. Call this whenever a request on the
    /// connection completes, with or without a response.
    #[must_use]
    pub fn muted_until(&self, conn: ConnId) -> Option<Timestamp> {
        self.broker.api.muted_until(conn)
    }

    /// Returns whether a `request_percentage` quota applies to the latest request or to a request in
    /// flight. If so, the driver reports its time with [`Input::RequestTime`].
    #[must_use]
    pub fn is_metered(&self, id: RequestId) -> bool {
        self.broker.api.metered_request(id).is_some()
    }

    /// Returns the live brokers, including this one. Empty if the node does not use a bucket or has
    /// not joined the cluster yet.
    #[must_use]
    pub fn members(&self) -> &'a [BrokerRegistration] {
        self.cluster.map_or(&[], |cluster| cluster.membership.brokers())
    }

    /// Returns the members of the cluster and the brokers that have left it in the last day, by id.
    #[doc(hidden)]
    #[must_use]
    pub fn known_brokers(&self) -> Vec<crate::cluster::KnownBroker> {
        self.cluster.map(|cluster| cluster.membership.known_brokers()).unwrap_or_default()
    }

    /// Returns the brokers that a response may name: the live ones, and those that have just crashed.
    #[must_use]
    pub fn advertised_brokers(&self) -> &'a [BrokerRegistration] {
        self.cluster.map_or(&[], |cluster| cluster.membership.advertised_brokers())
    }

    /// Returns the generation of the connections to another broker. A request must not reuse a
    /// connection of another generation, which may have died silently. The node has abandoned the
    /// requests on those.
    #[must_use]
    pub fn connection_generation(&self, to: NodeId) -> u64 {
        self.cluster.map_or(0, |cluster| cluster.membership.connection_generation(to))
    }

    /// Returns whether the node is stopping, and is no longer a member of its cluster.
    #[doc(hidden)]
    #[must_use]
    pub fn has_left_cluster(&self) -> bool {
        self.cluster.is_some_and(|cluster| cluster.membership.has_ended())
    }

    /// Returns whether the node still waits for the result of a request to another broker.
    #[doc(hidden)]
    #[must_use]
    pub fn awaits_peer_request(&self, id: PeerRequestId) -> bool {
        self.broker.cluster.peers.is_in_flight(id)
    }

    /// Returns the node's health as of its last input.
    #[must_use]
    pub fn health(&self) -> Health {
        // Markers also fail during a failover, which takes little more than one lease.
        const MARKER_STALL_LEASES: u64 = 4;
        let store = &self.broker.store;
        let has_damage = store.damage().since(0).any(|it| it.impact.needs_operator());
        let mut health = Health::default();
        if let Some(problem) = store.problem(self.broker.now.at) {
            health.set(crate::health::of_writes(problem), true);
        }
        health.set(HealthProblem::CorruptData, has_damage);
        health.set(HealthProblem::StateLimit, self.broker.is_rejecting_state());
        let stalled_ms = MARKER_STALL_LEASES * self.broker.config.verdict_lease_ms;
        let is_stalled = |since| self.broker.now.at.ms_since(since) >= stalled_ms;
        let failing_since = self.broker.txn.markers_failing_since();
        health.set(HealthProblem::MarkersStalled, failing_since.is_some_and(is_stalled));
        health.is_ready = health.is_live();
        if let Some(cluster) = self.cluster {
            cluster.report_health(&mut health);
        }
        health
    }

    /// Returns whether a starting broker should reset the connections of clients that have waited for
    /// [`START_WAIT_MS`](Self::START_WAIT_MS), so that they try another broker.
    #[doc(hidden)]
    #[must_use]
    pub fn turns_waiting_clients_away(&self) -> bool {
        self.cluster.is_some_and(|cluster| !cluster.membership.knows_that_it_is_alone())
    }

    /// An earlier reset would fail the start of aiokafka and the `Ping` of franz-go during an ordinary restart.
    #[doc(hidden)]
    pub const START_WAIT_MS: u64 = 3_000;

    /// Returns the client id for a request to another broker. The receiver uses it to reject
    /// requests from a copy of its cluster. It changes whenever a broker joins.
    #[must_use]
    pub fn inter_broker_client_id(&self) -> Arc<str> {
        self.cluster.map(|cluster| cluster.membership.inter_broker_client_id()).unwrap_or_default()
    }

    /// Returns the configuration, including the dynamic broker configs.
    #[doc(hidden)]
    #[must_use]
    pub const fn config(&self) -> &'a BrokerConfig {
        &self.broker.config
    }

    /// Returns whether the node uses a bucket and, as far as it knows, is currently part of the
    /// cluster. If it is not, other brokers take over its partitions.
    #[must_use]
    pub fn is_in_bucket(&self) -> bool {
        let membership = self.cluster.map(|cluster| &cluster.membership);
        membership.is_some_and(|it| !it.has_no_incarnation() && !it.is_cut_off(self.broker.now.at))
    }

    /// Returns the format of the bucket, if the node uses one and has read its metadata.
    #[must_use]
    pub fn bucket_format(&self) -> Option<i16> {
        self.cluster?.membership.bucket_format()
    }

    /// Returns the backlog of writes to the bucket, which is empty if the node does not use one.
    #[must_use]
    pub fn lag(&self) -> BucketLag {
        self.cluster.map(|cluster| cluster.membership.lag()).unwrap_or_default()
    }

    /// Returns the corrupt or missing data that the node has found since it started.
    #[must_use]
    pub const fn damage(&self) -> &'a DamageLog {
        self.broker.store.damage()
    }

    /// Returns the number of damaged objects in the bucket that the node is replacing from memory.
    /// Each is added to [`NodeView::damage`] once it has been replaced.
    #[doc(hidden)]
    #[must_use]
    pub fn unhealed_objects(&self) -> usize {
        self.cluster.map_or(0, |cluster| cluster.membership.unhealed_objects())
    }

    /// Returns the number of damaged objects that the node has replaced since it started.
    #[doc(hidden)]
    #[must_use]
    pub fn healed_objects(&self) -> u64 {
        self.cluster.map_or(0, |cluster| cluster.membership.healed_objects())
    }

    /// Returns whether the node rejects Produce requests because its disk is full.
    #[must_use]
    pub const fn is_disk_full(&self) -> bool {
        self.broker.store.is_disk_full()
    }

    /// Returns the bytes that the scrubber has read since the node started.
    #[must_use]
    pub const fn scrubbed_bytes(&self) -> u64 {
        self.broker.store.scrubbed_bytes()
    }

    /// Returns whether the node will never become ready. It has reported the reason as an
    /// [`Output::Fault`].
    #[must_use]
    pub const fn has_failed_to_start(&self) -> bool {
        self.broker.boot.has_failed_to_start(&self.broker.store)
    }

    /// Returns whether the start has failed because of [`BrokerConfig::rejects_unenforced_acls`].
    #[must_use]
    pub const fn found_unenforced_acls(&self) -> bool {
        self.broker.boot.found_unenforced_acls
    }

    /// Returns the current load on the store.
    #[must_use]
    pub fn load(&self) -> StorePressure {
        self.broker.store.load()
    }

    /// Returns whether turns become persisted when this file operation succeeds.
    #[must_use]
    pub fn persists_turns(&self, ticket: Ticket) -> bool {
        self.broker.store.persists_turns(ticket)
    }

    /// Returns the work in progress. This visits every partition, group and transactional id.
    #[must_use]
    pub fn outstanding_work(&self) -> OutstandingWork {
        let mut work = OutstandingWork::default();
        self.broker.count_outstanding(&mut work);
        self.broker.api.count_outstanding(&mut work);
        self.cluster.iter().for_each(|cluster| cluster.count_outstanding(&mut work));
        work
    }

    /// Returns whether the node waits for a file operation or a log cleaning job.
    #[must_use]
    pub fn has_storage_work(&self) -> bool {
        self.broker.store.awaits_driver()
    }

    /// Returns whether the node is serving requests.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        self.broker.is_serving()
    }

    /// Checks the node's internal consistency, for tests. This visits all of its state. Call it only
    /// after [`Node::poll_output`] has returned `None`.
    ///
    /// # Panics
    ///
    /// If an invariant is violated.
    #[doc(hidden)]
    pub fn check_invariants(&self) {
        self.broker.check_invariants();
        self.broker.api.check_invariants(&self.broker.timers);
        if let Some(cluster) = self.cluster {
            cluster.membership.check_invariants();
        }
    }
}
