//! The state of the API layer: connections, delayed requests, fetch sessions and quotas.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;

use super::fetch::sessions::FetchSessions;
use super::purgatory::Purgatory;
use super::traffic::Traffic;
use super::watched::Watched;
use crate::access::{Authorizer, Principal, Who};
use crate::broker;
use crate::config::{AuthorizerClass, BrokerConfig, LogLevels};
use crate::io::{ConnId, RequestId};
use crate::quota::Meters;
use crate::time::Timestamp;

/// The broker together with the state of the API layer.
pub(crate) type Broker = broker::Broker<Clients>;

/// The address and principal of a connection, as reported by the driver.
#[derive(Clone, Debug)]
struct Open {
    /// The client address in Kafka's format: `/127.0.0.1`.
    host: Arc<str>,
    who: Who,
}

impl Default for Open {
    fn default() -> Self {
        let host: Arc<str> = Arc::from("");
        Self { who: Who { principal: Principal::anonymous(), host: host.clone() }, host }
    }
}

/// The state of the API layer: delayed requests, fetch sessions and connections.
#[derive(Clone, Debug)]
pub(crate) struct Clients {
    pub(super) purgatory: Purgatory,
    pub(super) fetch_sessions: FetchSessions,
    pub(super) meters: Meters,
    pub(crate) traffic: Traffic,
    /// The log levels for the driver to apply.
    pub(crate) log_levels: LogLevels,
    /// Connections that are throttled by a quota, with the time at which each is unmuted.
    pub(super) muted: BTreeMap<ConnId, Timestamp>,
    /// The authorizer. Without one, every operation is allowed.
    pub(super) authorizer: Option<Authorizer>,
    /// Authorization state of in-flight requests, kept until the response is sent.
    pub(super) watched: BTreeMap<RequestId, Watched>,
    /// The open connections that the driver has reported.
    open: BTreeMap<ConnId, Open>,
    /// The defaults for connections that the driver has not reported.
    unknown: Open,
}

impl Clients {
    /// Creates an empty state. Fetch session ids are derived from the configured entropy.
    pub(crate) fn new(config: &BrokerConfig) -> Self {
        Self {
            purgatory: Purgatory::default(),
            fetch_sessions: FetchSessions::new(config.entropy),
            meters: Meters::new(),
            traffic: Traffic::new(),
            log_levels: config.log_levels.clone(),
            muted: BTreeMap::new(),
            authorizer: authorizer(config),
            watched: BTreeMap::new(),
            open: BTreeMap::new(),
            unknown: Open::default(),
        }
    }

    /// Records a newly accepted connection.
    pub(crate) fn connected(&mut self, conn: ConnId, host: Arc<str>) {
        let open = self.open.entry(conn).or_default();
        open.who.host = Arc::from(host.trim_start_matches('/'));
        open.host = host;
    }

    /// Records the principal of a connection that has authenticated.
    pub(crate) fn logged_in(&mut self, conn: ConnId, principal: Principal) {
        self.open.entry(conn).or_default().who.principal = principal;
    }

    pub(super) fn disconnected(&mut self, conn: ConnId) {
        self.open.remove(&conn);
        self.muted.remove(&conn);
        self.watched.retain(|_, watched| watched.conn != conn);
    }

    /// Returns a connection's client address in Kafka's format, or "" if the driver has not
    /// reported it.
    pub(super) fn host(&self, conn: ConnId) -> Arc<str> {
        self.open.get(&conn).map_or_else(|| Arc::from(""), |open| open.host.clone())
    }

    /// Returns the time at which a connection is unmuted, if it is throttled by a quota.
    pub(crate) fn muted_until(&self, conn: ConnId) -> Option<Timestamp> {
        self.muted.get(&conn).copied()
    }

    /// Returns the principal and address of a connection.
    pub(super) fn who(&self, conn: ConnId) -> &Who {
        self.open.get(&conn).map_or(&self.unknown.who, |open| &open.who)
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
