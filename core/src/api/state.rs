//! The state of the API layer: connections, delayed requests, fetch sessions and quotas.

use super::client_activity::{ClientActivity, shortened};
use crate::audit::ClientIdentity;
use crate::audit::Origin;
use alloc::sync::Arc;
use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use super::client_software::{ClientProtection, ClientSoftware};
use super::context::RequestContext;
use super::fetch::file_regions::FileRegionBudget;
use super::fetch::follower_state::FollowerFetchState;
use super::fetch::sessions::FetchSessionCache;
use super::pending_authorization::PendingAuthorization;
use super::produce::expected_batches::ExpectedBatchesByUser;
use super::purgatory::Purgatory;
use super::share::ShareApiState;
use super::stale_request_state::{ConnectedClients, ConnectionWait, StaleRequests};
use super::topic_stats::BrokerTopicStats;
use crate::access::{Authorizer, Principal, RequestPrincipal};
use crate::broker;
use crate::broker::BrokerTimerQueue;
use crate::config::{AuthorizerClass, BrokerConfig, LogLevels};
use crate::io::{ConnId, RequestId};
use crate::outstanding::OutstandingWork;
use crate::quota::{QuotaEntityKey, QuotaMeters};
use crate::time::Timestamp;

/// The broker together with the state of the API layer.
pub(crate) type ApiBroker = broker::Broker<ApiState>;

/// The address and principal of a connection, as reported by the driver.
#[derive(Clone, Debug)]
struct ConnectionInfo {
    /// The client address in Kafka's format: `/127.0.0.1`.
    host: Arc<str>,
    requester: RequestPrincipal,
    /// Whether the client authenticated with a delegation token.
    uses_token: bool,
    software: ClientSoftware,
    /// The client id of its first request that could be stale.
    sender_id: Option<Arc<str>>,
    wait: ConnectionWait,
    /// Its position in the order in which the driver reported connections, from 1.
    number: Option<u64>,
    /// The group that it has last joined or committed to.
    group: Option<Arc<str>>,
    /// Whether it has described groups or producers, which only tools do.
    is_admin: bool,
}

impl Default for ConnectionInfo {
    fn default() -> Self {
        let host: Arc<str> = Arc::from("");
        Self {
            requester: RequestPrincipal { principal: Principal::anonymous(), host: host.clone() },
            host,
            uses_token: false,
            software: ClientSoftware::default(),
            sender_id: None,
            wait: ConnectionWait::default(),
            number: None,
            group: None,
            is_admin: false,
        }
    }
}

/// The client of a request that could be stale.
#[derive(Clone, Copy, Debug)]
pub(super) struct SendingClient {
    /// The number of the request's connection.
    pub(super) connection: u64,
    pub(super) protection: ClientProtection,
    pub(super) wait: ConnectionWait,
}

/// A request whose time counts against a `request_percentage` quota.
#[derive(Clone, Debug)]
pub(crate) struct MeteredRequest {
    pub(super) context: RequestContext,
    pub(super) entity_key: QuotaEntityKey,
    pub(super) limit: f64,
}

/// The state of the API layer: delayed requests, fetch sessions and connections.
#[derive(Clone, Debug)]
pub(crate) struct ApiState {
    pub(super) purgatory: Purgatory,
    pub(crate) activity: ClientActivity,
    pub(super) expected_batches: ExpectedBatchesByUser,
    pub(crate) stale_requests: StaleRequests,
    pub(super) fetch_sessions: FetchSessionCache,
    pub(crate) file_regions: FileRegionBudget,
    pub(super) followers: FollowerFetchState,
    pub(super) share: ShareApiState,
    pub(super) quota_meters: QuotaMeters,
    /// The metered requests that are in flight.
    pub(super) metered: ChunkMap<RequestId, MeteredRequest>,
    /// The latest metered request, which may complete before the driver reports its time.
    pub(super) latest_metered: Option<MeteredRequest>,
    pub(crate) topic_stats: BrokerTopicStats,
    /// The log levels for the driver to apply.
    pub(crate) log_levels: LogLevels,
    /// Connections that are throttled by a quota, with the time at which each is unmuted.
    pub(super) muted: ChunkMap<ConnId, Timestamp>,
    /// The authorizer. Without one, every operation is allowed.
    pub(super) authorizer: Option<Authorizer>,
    /// Authorization state of in-flight requests, kept until the response is sent.
    pub(super) pending_authorizations: ChunkMap<RequestId, PendingAuthorization>,
    /// The open connections that the driver has reported.
    connections: ChunkMap<ConnId, ConnectionInfo>,
    /// The defaults for connections that the driver has not reported.
    default_connection: ConnectionInfo,
}

impl ApiState {
    /// Creates an empty state. Fetch session ids are derived from the configured entropy.
    pub(crate) fn new(config: &BrokerConfig) -> Self {
        Self {
            purgatory: Purgatory::default(),
            activity: ClientActivity::default(),
            expected_batches: ExpectedBatchesByUser::default(),
            stale_requests: StaleRequests::new(config.entropy),
            fetch_sessions: FetchSessionCache::new(config.entropy),
            file_regions: FileRegionBudget::default(),
            followers: FollowerFetchState::default(),
            share: ShareApiState::default(),
            quota_meters: QuotaMeters::new(),
            metered: ChunkMap::new(),
            latest_metered: None,
            topic_stats: BrokerTopicStats::new(),
            log_levels: config.log_levels.clone(),
            muted: ChunkMap::new(),
            authorizer: authorizer(config),
            pending_authorizations: ChunkMap::new(),
            connections: ChunkMap::new(),
            default_connection: ConnectionInfo::default(),
        }
    }

    /// Records a newly accepted connection.
    pub(crate) fn connected(&mut self, conn: ConnId, host: Arc<str>, number: u64) {
        let connection = self.connections.entry(conn).or_default();
        connection.number = Some(number);
        connection.requester.host = Arc::from(host.trim_start_matches('/'));
        connection.host = host;
    }

    pub(super) fn identity(&self, context: &RequestContext) -> Arc<ClientIdentity> {
        let RequestPrincipal { principal, host } = self.requester(context.conn);
        Arc::new(ClientIdentity {
            user: principal.as_str().into(),
            client_id: shortened(&context.client_id).into(),
            address: host.clone(),
        })
    }

    pub(super) fn origin(&self, context: &RequestContext) -> Origin {
        Origin::Request(self.identity(context))
    }

    /// Notes the group of a connection's request, and returns whether its previous request had the same.
    pub(super) fn set_group(&mut self, conn: ConnId, group: &str) -> bool {
        let Some(connection) = self.connections.get_mut(&conn) else { return true };
        let is_same = connection.group.as_deref() == Some(group);
        if !is_same {
            connection.group = Some(group.into());
        }
        is_same
    }

    pub(super) fn group(&self, conn: ConnId) -> Option<&str> {
        self.connections.get(&conn)?.group.as_deref()
    }

    pub(super) fn set_admin(&mut self, conn: ConnId) {
        if let Some(connection) = self.connections.get_mut(&conn) {
            connection.is_admin = true;
        }
    }

    pub(super) fn is_admin(&self, conn: ConnId) -> bool {
        self.connections.get(&conn).is_some_and(|connection| connection.is_admin)
    }

    pub(super) fn connection_number(&self, conn: ConnId) -> Option<u64> {
        self.connections.get(&conn)?.number
    }

    /// Records the principal of a connection that has authenticated.
    pub(crate) fn authenticated(&mut self, conn: ConnId, principal: Principal) {
        let connection = self.connections.entry(conn).or_default();
        (connection.requester.principal, connection.uses_token) = (principal, false);
    }

    /// Records the principal of a connection that has authenticated with a delegation token.
    pub(crate) fn token_authenticated(&mut self, conn: ConnId, owner: Principal) {
        let connection = self.connections.entry(conn).or_default();
        (connection.requester.principal, connection.uses_token) = (owner, true);
    }

    pub(super) fn set_software(&mut self, conn: ConnId, software: ClientSoftware) {
        self.connections.entry(conn).or_default().software = software;
    }

    /// Returns the release that another broker has stated in its handshake.
    pub(crate) fn verdict_release(&self, conn: ConnId) -> Option<&str> {
        self.software(conn).stated.as_deref()?.strip_prefix("verdict ")
    }

    pub(super) fn software(&self, conn: ConnId) -> &ClientSoftware {
        &self.connections.get(&conn).unwrap_or(&self.default_connection).software
    }

    /// Returns the client of a request that could be stale, unless the driver has not reported its connection.
    pub(super) fn identify_sender(&mut self, context: &RequestContext) -> Option<SendingClient> {
        let info = self.connections.get_mut(&context.conn)?;
        let connection = info.number?;
        let client_id = info.sender_id.get_or_insert_with(|| shortened(&context.client_id).into());
        let protection = info.software.protection(client_id);
        Some(SendingClient { connection, protection, wait: info.wait })
    }

    pub(super) fn connection_wait(&mut self, conn: ConnId) -> &mut ConnectionWait {
        let info = self.connections.get_mut(&conn);
        &mut info.expect("only the requests of an open, reported connection wait").wait
    }

    pub(super) fn resets_at_unstable_offset(&self, context: &RequestContext) -> bool {
        let info = self.connections.get(&context.conn).unwrap_or(&self.default_connection);
        info.software.resets_at_unstable_offset(&context.client_id)
    }

    /// Groups the connections that [`Self::identify_sender`] has seen by their software, or else by their
    /// client id. The unlisted ones come first.
    pub(crate) fn connected_clients(&self) -> Vec<ConnectedClients> {
        let mut kinds = ChunkMap::new();
        for ConnectionInfo { software, sender_id, .. } in self.connections.values() {
            let Some(client_id) = sender_id else { continue };
            let protection = software.protection(client_id);
            let name = software.stated.as_ref().ok_or(client_id);
            let clients = kinds.entry((protection, name)).or_insert_with(|| ConnectedClients {
                software: software.stated.clone(),
                client_id: client_id.clone(),
                protection,
                connections: 0,
            });
            clients.connections += 1;
        }
        kinds.into_values().collect()
    }

    /// Returns whether the client has authenticated, and not with a delegation token. Otherwise a
    /// stolen token could be used to extend its own lifetime.
    pub(super) fn may_send_token_requests(&self, conn: ConnId) -> bool {
        self.connections.get(&conn).is_some_and(|connection| {
            !connection.uses_token && connection.requester.principal != Principal::anonymous()
        })
    }

    pub(super) fn disconnected(&mut self, conn: ConnId) {
        self.connections.remove(&conn);
        self.muted.remove(&conn);
        self.followers.disconnected(conn);
        self.metered.retain(|_, metered| metered.context.conn != conn);
        self.pending_authorizations.retain(|_, pending| pending.conn != conn);
    }

    /// Returns a connection's client address in Kafka's format, or "" if the driver has not
    /// reported it.
    pub(super) fn host(&self, conn: ConnId) -> Arc<str> {
        self.connections
            .get(&conn)
            .map_or_else(|| Arc::from(""), |connection| connection.host.clone())
    }

    /// Returns the time at which a connection is unmuted, if it is throttled by a quota.
    pub(crate) fn muted_until(&self, conn: ConnId) -> Option<Timestamp> {
        self.muted.get(&conn).copied()
    }

    /// Returns the request with this id if the driver should report its time.
    pub(crate) fn metered_request(&self, id: RequestId) -> Option<&MeteredRequest> {
        let latest = self.latest_metered.as_ref()?;
        if latest.context.id == id { Some(latest) } else { self.metered.get(&id) }
    }

    pub(crate) const fn description_memory_bytes(&self) -> usize {
        self.purgatory.description_bytes
    }

    /// Returns the memory of the large waiting fetches and of the fetch sessions.
    pub(crate) const fn fetch_state_bytes(&self) -> usize {
        self.purgatory.large_fetches.bytes + self.fetch_sessions.memory_bytes()
    }

    pub(crate) const fn fetch_memory_bytes(&self) -> usize {
        self.purgatory.memory_bytes
    }

    /// Returns the principal and address of a connection.
    pub(super) fn requester(&self, conn: ConnId) -> &RequestPrincipal {
        self.connections
            .get(&conn)
            .map_or(&self.default_connection.requester, |connection| &connection.requester)
    }

    pub(crate) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("connections", self.connections.len() + self.muted.len());
        work.add("metered requests", self.metered.len());
        work.add("pending authorizations", self.pending_authorizations.len());
        self.purgatory.count_outstanding(work);
        self.followers.count_outstanding(work);
        self.share.count_outstanding(work);
    }

    pub(crate) fn check_invariants(&self, timers: &BrokerTimerQueue) {
        self.purgatory.check_invariants(timers);
        self.fetch_sessions.check_invariants();
        self.share.check_invariants(timers);
    }
}

/// Builds the configured authorizer, or returns `None` if `authorizer.class.name` is not set.
fn authorizer(config: &BrokerConfig) -> Option<Authorizer> {
    let AuthorizerClass::Standard = config.authorizer_class_name?;
    Some(Authorizer {
        super_users: config.super_users.names().clone(),
        allow_everyone_if_no_acl_found: config.allow_everyone_if_no_acl_found,
    })
}
