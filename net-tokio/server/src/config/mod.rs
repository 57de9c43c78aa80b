//! The server configuration: the core's broker config, the listeners and the data directory, all
//! set with Kafka's property names.
//!
//! Each property has one owner. [`BrokerConfig`] holds those that the core reads, [`ListenerProperties`] the
//! listener addresses, and [`ServerProperties`] the other properties that the server uses.

pub(crate) mod connection_limits;
pub(crate) mod dynamic;
mod environment;
mod ineffective_security;
pub(crate) mod journal_size;
pub mod listener_security;
mod memory_bucket;
pub(crate) mod resources;
#[cfg(test)]
mod security_tests;
mod server_properties;
mod sources;

use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use verdict_core::access::Principal;
use verdict_core::config::{
    BrokerConfig, ConfigError, Durability, FileError, NodeLimits, entries, is_server_key,
};
pub use verdict_transport::config_error::InvalidConfig;
use verdict_transport::config_providers::ConfigProviders;
use verdict_transport::listeners;
use verdict_transport::listeners::{HostPort, Listener, ListenerProperties, SecurityProtocol};
use verdict_transport::placeholders::ResolvedValue;
use verdict_transport::properties::Properties;

pub use self::environment::ContainerEnvironment;
#[doc(hidden)]
pub use self::memory_bucket::MemoryBucket;
pub use self::server_properties::ServerProperties;
pub use self::sources::RawProperties;
use crate::config::listener_security::{
    AuthRequirement, ListenerSecurity, check_principal_builder,
};
use crate::logging;

/// The complete configuration of a server.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    /// The `HOST:PORT` of the first listener. Port 0 selects a free port.
    pub listen: String,
    /// The advertised host and port of the first listener. `None` advertises the bound address.
    pub advertise: Option<HostPort>,
    /// The additional listeners, each with its own advertised address.
    pub further: Vec<Listener>,
    /// The name of the first listener. Defaults to PLAINTEXT.
    pub first_name: Option<String>,
    /// The security configuration of each listener, in order. A listener without an entry uses
    /// plaintext without authentication.
    pub guards: Vec<Arc<ListenerSecurity>>,
    /// The core's configuration. The advertised address and the entropy are filled in when the
    /// server starts.
    pub broker: BrokerConfig,
    /// The listener properties. [`Self::finish`] resolves them into `listen`, `advertise` and
    /// `further`.
    pub listeners: ListenerProperties,
    /// The other properties that the server uses.
    pub asked: ServerProperties,
    /// A hard limit on concurrent connections, which applies in addition to `max.connections`.
    pub connections_max: usize,
    /// The bucket of a test cluster, which replaces `verdict.bucket`. Its brokers connect to each other
    /// through their last listener.
    #[doc(hidden)]
    pub test_bucket: Option<MemoryBucket>,
}

/// A listener with its bound and advertised addresses.
pub(crate) struct BoundListener {
    pub(crate) name: String,
    pub(crate) local: SocketAddr,
    pub(crate) advertised_address: HostPort,
}

impl Default for ServerConfig {
    fn default() -> Self {
        Self {
            listen: "127.0.0.1:9092".to_owned(),
            advertise: None,
            further: Vec::new(),
            first_name: None,
            guards: Vec::new(),
            broker: BrokerConfig::default(),
            listeners: ListenerProperties::default(),
            asked: ServerProperties::default(),
            connections_max: usize::MAX,
            test_bucket: None,
        }
    }
}

/// An invalid configuration. Each error names the offending property.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ServerConfigError {
    /// An invalid property, or two properties that conflict.
    #[error(transparent)]
    Property(#[from] ConfigError),
    /// An invalid line in a properties file.
    #[error(transparent)]
    File(#[from] FileError),
    /// An invalid listener or other server property.
    #[error("{0}")]
    Listeners(String),
}

impl ServerConfig {
    /// Sets one property by name.
    ///
    /// # Errors
    /// Fails if the name is unknown or the value is invalid.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), ConfigError> {
        self.broker.set(name, value)?;
        if !self.listeners.set(name, value) {
            self.asked.insert(name, value);
        }
        Ok(())
    }

    /// Like [`Self::set`], but remembers which parts of the value a config provider returned.
    fn set_resolved(&mut self, name: &str, value: ResolvedValue) -> Result<(), ConfigError> {
        self.broker.set(name, value.text())?;
        if !self.listeners.set(name, value.text()) {
            self.asked.insert_resolved(name, value);
        }
        Ok(())
    }

    /// Applies the contents of a properties file atomically. Returns the warnings.
    ///
    /// # Errors
    /// Returns the first invalid line, or a conflict between two values.
    pub fn apply_properties(&mut self, text: &str) -> Result<Vec<String>, FileError> {
        let ignored = self.broker.apply_properties(text)?;
        for entry in entries(text) {
            if !self.listeners.set(&entry.name, &entry.value) {
                self.asked.insert(&entry.name, &entry.value);
            }
        }
        let warnings = ignored.iter().filter(|warning| !is_server_key(&warning.name));
        Ok(warnings.map(ToString::to_string).collect())
    }

    /// Validates the configuration and resolves the listeners, once all properties are set. Returns
    /// the warnings.
    ///
    /// # Errors
    /// Returns the first error of [`Self::resolve`].
    pub fn finish(&mut self) -> Result<Vec<String>, ServerConfigError> {
        self.broker.validate()?;
        let first = |errors: Vec<InvalidConfig>| errors.first().map(ToString::to_string);
        self.resolve()
            .map_err(|errors| ServerConfigError::Listeners(first(errors).unwrap_or_default()))
    }

    /// Validates the configuration and resolves the listeners and the node id, once all properties
    /// are set. Returns the warnings.
    ///
    /// # Errors
    /// Returns all errors, so that they can be fixed together.
    pub fn resolve(&mut self) -> Result<Vec<String>, Vec<InvalidConfig>> {
        let mut errors: Vec<InvalidConfig> =
            self.broker.contradictions().iter().filter_map(contradiction_error).collect();
        errors.extend(self.asked.errors());
        errors.extend(ineffective_security::check_plugins(self.asked.properties()));
        errors.extend(ineffective_security::check_authorizer(&self.broker));
        if let Some(id) = self.asked.node_id() {
            let set = self.broker.set("node.id", id);
            errors
                .extend(set.err().map(|error| InvalidConfig::new("broker.id", error.to_string())));
        }
        let mut warnings = self.asked.warnings();
        warnings.extend(self.broker.custom_replica_selector().map(|class| {
            format!(
                "replica.selector.class: Verdict cannot load {class}, and selects replicas by rack"
            )
        }));
        let asks_for_direct_writes =
            (0..i64::MAX).contains(&self.broker.verdict_direct_write_bytes);
        if asks_for_direct_writes && self.broker.verdict_durability == Durability::Fsync {
            warnings.push(
                "verdict.direct.write.bytes has no effect with verdict.durability=fsync: every batch \
                 is written to the journal"
                    .to_owned(),
            );
        }
        match self.listeners.all() {
            Ok(all) => {
                let properties = self.asked.properties();
                warnings.extend(self.listeners.unknown_listener_warnings(properties));
                errors.extend(ineffective_security::check_client_auth(
                    properties,
                    &self.listeners,
                    &all,
                ));
                errors.extend(ineffective_security::check_unknown_prefixes(
                    properties,
                    &self.listeners,
                    &all,
                ));
                self.guards.clear();
                if all.is_empty() {
                    errors.extend(
                        check_principal_builder(&properties.for_listener("PLAINTEXT")).err(),
                    );
                }
                for listener in &all {
                    let name = listener.name.as_str();
                    let protocol = listener.protocol;
                    match ListenerSecurity::read(name, protocol, properties, &mut warnings) {
                        Ok(security) => self.guards.push(Arc::new(security)),
                        Err(more) => errors.extend(more),
                    }
                }
                self.set_listeners(all);
            }
            Err(more) => errors.extend(more),
        }
        if errors.is_empty() { Ok(warnings) } else { Err(errors) }
    }

    /// Returns `verdict.memory.bytes`, or else the memory limit of the process, if it has one.
    #[doc(hidden)]
    #[must_use]
    pub fn memory_limit(&self) -> Option<u64> {
        self.asked.memory_bytes().or_else(resources::detect_memory_limit)
    }

    /// Returns the limits of a node that fit the memory.
    pub(crate) fn node_limits(&self, is_clustered: bool) -> NodeLimits {
        let memory = self.memory_limit();
        // A takeover adds the state of another broker, which no limit can reject, and the checkpoints of a
        // cluster keep an encoded copy.
        let divisor = if is_clustered { 3 } else { 1 };
        let mut limits = NodeLimits::default();
        for &kind in verdict_core::node::StateKind::ALL {
            let default = resources::state_bytes(kind, memory) / divisor;
            limits.set_state_bytes(kind, self.asked.state_bytes(kind).unwrap_or(default));
        }
        limits.index_bytes = resources::share_bytes(memory);
        limits.request_bytes = resources::request_bytes_max(&self.broker, memory);
        limits
    }

    /// Fits the buffer sizes and the number of connections to the memory limit and to the open file
    /// limit of the process. Returns the warnings.
    pub fn apply_resource_limits(&mut self) -> Vec<String> {
        let memory = self.memory_limit();
        let mut warnings = Vec::new();
        if let Some(limit) = memory {
            warnings = resources::divide_memory(&mut self.broker, limit);
            let inflight_bytes = self.broker.verdict_inflight_bytes;
            tracing::info!(limit, inflight_bytes, "sized the buffers for the memory limit");
        }
        let caps = [
            (resources::connections_for_files(self.bucket().is_some()), "open file limit"),
            (memory.map(resources::connections_for_memory), "memory limit"),
        ];
        if let Some((max_connections, limit)) =
            caps.into_iter().filter_map(|(cap, limit)| Some((cap?, limit))).min()
        {
            self.connections_max = usize::try_from(max_connections).unwrap_or(usize::MAX);
            if u64::try_from(self.broker.max_connections)
                .is_ok_and(|wanted| wanted > max_connections)
            {
                tracing::info!(
                    max_connections,
                    "the {limit} caps the number of client connections"
                );
            }
        }
        warnings
    }

    /// Builds the security configuration of a listener with the given properties overriding the
    /// static ones.
    pub(crate) fn listener_security_with<'a>(
        &self,
        name: &str,
        overrides: impl Iterator<Item = &'a (String, String)>,
    ) -> Result<Arc<ListenerSecurity>, Vec<InvalidConfig>> {
        let mut properties = self.asked.properties().clone();
        // Invalid provider definitions have prevented the start.
        let (providers, _) = ConfigProviders::read(|name| self.asked.properties().get(name));
        for (name, value) in overrides {
            let invalid = |error| vec![InvalidConfig::new(name, format!("{error}"))];
            properties.set_resolved(name, providers.resolve(value).map_err(invalid)?);
        }
        let protocol = self
            .listeners
            .all()?
            .iter()
            .find(|one| one.name == name)
            .map_or(SecurityProtocol::Plaintext, |listener| listener.protocol);
        let mut warnings = Vec::new();
        let security = ListenerSecurity::read(name, protocol, &properties, &mut warnings)?;
        warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        Ok(Arc::new(security))
    }

    /// Sets the listeners. Does nothing if `all` is empty.
    fn set_listeners(&mut self, all: Vec<Listener>) {
        let mut all = all.into_iter().map(|mut listener| {
            // Like Kafka, advertise the machine's host name if the host is empty.
            let advertised = listener.advertise.take().unwrap_or_else(|| listener.listen.clone());
            listener.advertise = match advertised {
                (host, port) if host.is_empty() => host_name().map(|name| (name, port)),
                advertised if advertised == listener.listen => None,
                advertised => Some(advertised),
            };
            listener
        });
        let Some(first) = all.next() else { return };
        self.first_name = Some(first.name);
        self.listen = listeners::bind_address(&first.listen);
        self.advertise = first.advertise;
        self.further = all.collect();
    }

    /// Returns the data directory from `log.dirs` or `log.dir`, if either is set.
    ///
    /// # Errors
    /// Fails if the property lists several directories or an empty path.
    pub fn data_dir(&self) -> Result<Option<PathBuf>, InvalidConfig> {
        self.asked.data_dir()
    }

    /// Returns the cluster's bucket, or `None` for a standalone broker.
    #[must_use]
    pub fn bucket(&self) -> Option<&str> {
        if self.test_bucket.is_some() { Some(MemoryBucket::NAME) } else { self.asked.bucket() }
    }

    /// Returns the value of `verdict.bucket.journal`.
    #[must_use]
    pub fn journal_bucket(&self) -> Option<&str> {
        self.asked.journal_bucket()
    }

    /// Returns all properties that were set, with their raw values.
    pub(crate) fn properties(&self) -> &Properties {
        self.asked.properties()
    }

    /// Returns the name and security protocol of each listener.
    pub(crate) fn listener_protocols(&self) -> Vec<(String, SecurityProtocol)> {
        let further = self.further.iter().map(|one| one.name.clone());
        let protocols = self.guards.iter().map(|security| security.protocol);
        let protocols = protocols.chain(std::iter::repeat(SecurityProtocol::Plaintext));
        std::iter::once(self.first_listener_name()).chain(further).zip(protocols).collect()
    }

    fn first_listener_name(&self) -> String {
        self.first_name.clone().unwrap_or_else(|| SecurityProtocol::Plaintext.name().to_owned())
    }

    /// Returns whether the node id was set explicitly.
    pub fn has_node_id(&self) -> bool {
        self.asked.has_node_id()
    }

    /// Returns a warning for each listener that binds to all interfaces but advertises a loopback
    /// address, which remote clients cannot use.
    #[must_use]
    pub fn advertised_address_warnings(&self) -> Vec<String> {
        let first = (self.listen.clone(), self.advertise.clone());
        let further = self.further.iter();
        let further = further.map(|one| (listeners::address(&one.listen), one.advertise.clone()));
        let warning = |(listen, advertised): (String, Option<HostPort>)| {
            let (host, port) = listeners::host_and_port(&listen).ok()?;
            let is_open =
                host.is_empty() || host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
            let advertised = advertised.unwrap_or((LOOPBACK.to_owned(), port));
            (is_open && is_loopback(&advertised.0)).then(|| {
                let advertised = listeners::address(&advertised);
                format!(
                    "listener {listen} accepts remote clients but advertises the loopback \
                         address {advertised}, which works only through a port that is published \
                         on the client's machine: otherwise set advertised.listeners or \
                         --advertise HOST:PORT"
                )
            })
        };
        std::iter::once(first).chain(further).filter_map(warning).collect()
    }

    /// Returns the non-loopback addresses on which clients have full access without authenticating,
    /// or `None` if there are none.
    #[must_use]
    pub fn unauthenticated_addresses(&self) -> Option<String> {
        let BrokerConfig { authorizer_class_name, super_users, .. } = &self.broker;
        let allows_anonymous = authorizer_class_name.is_none()
            || super_users.names().contains(Principal::anonymous().as_str())
            || self.broker.allow_everyone_if_no_acl_found;
        let first = listeners::host_and_port(&self.listen).unwrap_or_default();
        let all = std::iter::once(&first).chain(self.further.iter().map(|one| &one.listen));
        let open = all.enumerate().filter(|(index, (host, _))| {
            let requirement = self
                .guards
                .get(*index)
                .map_or(AuthRequirement::Anonymous, |security| security.auth_requirement());
            let is_open = match requirement {
                AuthRequirement::Verified => false,
                AuthRequirement::Anonymous => allows_anonymous,
                AuthRequirement::Unverified => true,
            };
            is_open && !is_loopback(host)
        });
        let open: Vec<String> = open.map(|(_, listen)| listeners::address(listen)).collect();
        (!open.is_empty()).then(|| open.join(" and "))
    }

    /// Returns the idle timeout of connections, or `None` if it is disabled.
    #[must_use]
    pub(crate) fn max_idle(&self) -> Option<Duration> {
        u64::try_from(self.broker.connections_max_idle_ms).ok().map(Duration::from_millis)
    }

    /// Returns the core's configuration for one run of the server.
    #[must_use]
    pub fn broker_config(&self, local: SocketAddr, entropy: u128) -> BrokerConfig {
        let mut broker = self.broker.clone();
        let (host, port) = advertised_address(&self.listen, self.advertise.as_ref(), local);
        broker.advertised_host = host;
        broker.advertised_port = i32::from(port);
        broker.listen_address = local.to_string();
        broker.entropy = entropy;
        if self.bucket().is_some() {
            broker.verdict_durability = BrokerConfig::CACHE_DURABILITY;
        }
        broker.log_levels = logging::levels();
        broker
    }

    /// Returns the name, bound address and advertised address of each listener.
    pub(crate) fn bound_listeners(&self, locals: &[SocketAddr]) -> Vec<BoundListener> {
        let first = BoundListener {
            name: self.first_listener_name(),
            advertised_address: advertised_address(
                &self.listen,
                self.advertise.as_ref(),
                locals[0],
            ),
            local: locals[0],
        };
        let further = self.further.iter().zip(locals.iter().skip(1)).map(|(listener, local)| {
            let listen = listeners::address(&listener.listen);
            let advertised = advertised_address(&listen, listener.advertise.as_ref(), *local);
            BoundListener {
                name: listener.name.clone(),
                advertised_address: advertised,
                local: *local,
            }
        });
        std::iter::once(first).chain(further).collect()
    }
}

const LOOPBACK: &str = "127.0.0.1";

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

fn contradiction_error(error: &ConfigError) -> Option<InvalidConfig> {
    match error {
        ConfigError::Contradiction { name, rule } => Some(InvalidConfig::new(name, *rule)),
        _ => None,
    }
}

/// Returns the advertised address of a listener bound to `local`: the configured one, or else the
/// listen address. Clients cannot connect to a wildcard address, so it is replaced with the
/// loopback address.
fn advertised_address(listen: &str, advertise: Option<&HostPort>, local: SocketAddr) -> HostPort {
    let port = |port| if port == 0 { local.port() } else { port };
    match (advertise, listeners::host_and_port(listen)) {
        (Some((host, advertised_port)), _) => (host.clone(), port(*advertised_port)),
        (None, Ok((host, _))) if !local.ip().is_unspecified() && !host.is_empty() => {
            (host, local.port())
        }
        _ => (LOOPBACK.to_owned(), local.port()),
    }
}

/// Returns this machine's host name, if it resolves.
fn host_name() -> Option<String> {
    let name = rustix::system::uname().nodename().to_str().ok()?.to_owned();
    (name.as_str(), 0).to_socket_addrs().ok()?.next()?;
    Some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advertised_address_is_one_that_clients_can_reach() {
        let table = [
            ("127.0.0.1:9092", "127.0.0.1:9092", None, ("127.0.0.1", 9092)),
            ("0.0.0.0:0", "0.0.0.0:4711", None, ("127.0.0.1", 4711)),
            ("localhost:0", "127.0.0.1:4711", None, ("localhost", 4711)),
            ("[::1]:9092", "[::1]:9092", None, ("::1", 9092)),
            ("0.0.0.0:9092", "0.0.0.0:9092", Some(("kafka", 19092)), ("kafka", 19092)),
            ("0.0.0.0:0", "0.0.0.0:4711", Some(("kafka", 0)), ("kafka", 4711)),
        ];
        for (listen, local, advertise, (host, port)) in table {
            let config = ServerConfig {
                listen: listen.to_owned(),
                advertise: advertise.map(|(host, port)| (host.to_owned(), port)),
                ..ServerConfig::default()
            };
            let local = local.parse().expect("an address");
            let broker = config.broker_config(local, 7);
            assert_eq!(broker.advertised_host, host, "{listen}");
            assert_eq!(broker.advertised_port, port, "{listen}");
            assert_eq!(broker.entropy, 7);
        }
    }

    #[test]
    fn out_of_range_value_is_rejected_with_property_name() {
        for (name, value) in [
            ("socket.request.max.bytes", "0"),
            ("socket.request.max.bytes", "3000000000"),
            ("max.connections", "many"),
            ("verdict.inflight.bytes", "-1"),
        ] {
            let error = ServerConfig::default().set(name, value).expect_err(value);
            assert!(error.to_string().starts_with(name), "{error}");
        }
    }

    #[test]
    fn kafka_properties_file_is_accepted() {
        let mut config = ServerConfig::default();
        let text = "process.roles=broker,controller\nbroker.id=3\n\
            controller.quorum.voters=3@127.0.0.1:19093\n\
            listeners=PLAINTEXT://127.0.0.1:19092,CONTROLLER://127.0.0.1:19093,P\\://127.0.0.1\\:19094\n\
            advertised.listeners=PLAINTEXT://kafka:19092\n\
            controller.listener.names=CONTROLLER\ninter.broker.listener.name=PLAINTEXT\n\
            listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,P:PLAINTEXT\n\
            log.dirs=/tmp/kraft-combined-logs\nsocket.request.max.bytes=2147483647\n\
            connections.max.idle.ms=-1\n";
        let warnings = config.apply_properties(text).expect("readable");
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        assert_eq!(config.finish().expect("usable"), [""; 0]);
        assert_eq!(config.broker.node_id, 3);
        assert_eq!(config.listen, "127.0.0.1:19092");
        assert_eq!(config.advertise, Some(("kafka".to_owned(), 19092)));
        let further: Vec<&str> = config.further.iter().map(|one| one.name.as_str()).collect();
        assert_eq!(further, ["P"]);
        assert_eq!(config.data_dir(), Ok(Some(PathBuf::from("/tmp/kraft-combined-logs"))));
        assert_eq!(config.max_idle(), None);
    }

    #[test]
    fn direct_write_size_warns_only_with_fsync() {
        for (durability, count) in [("fsync", 1), ("os", 0)] {
            let mut config = ServerConfig::default();
            let text = format!("verdict.direct.write.bytes=0\nverdict.durability={durability}\n");
            config.apply_properties(&text).expect("readable");
            assert_eq!(config.finish().expect("usable").len(), count, "{durability}");
        }
    }

    #[test]
    fn wildcard_listener_with_loopback_advertised_address_warns() {
        for (listen, advertise, is_misleading) in [
            ("0.0.0.0:1", None, true),
            (":1", None, true),
            ("[::]:1", Some("localhost"), true),
            ("0.0.0.0:1", Some("127.0.0.1"), true),
            ("0.0.0.0:1", Some("kafka.example"), false),
            ("127.0.0.1:1", None, false),
            ("localhost:1", Some("localhost"), false),
        ] {
            let advertise = advertise.map(|host: &str| (host.to_owned(), 1));
            let config =
                ServerConfig { listen: listen.to_owned(), advertise, ..ServerConfig::default() };
            assert_eq!(!config.advertised_address_warnings().is_empty(), is_misleading, "{listen}");
        }
    }

    #[test]
    fn remote_listener_without_authentication_is_reported() {
        const SECURE: &str = "SCRAM-SHA-256";
        const UNSECURED: &str = "SCRAM-SHA-256,OAUTHBEARER";
        let authorizer =
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
        let (all, none) = (("super.users", "User:a;User:ANONYMOUS"), ("super.users", ""));
        let outside = Some("10.0.0.1:1");
        for (listeners, mechanisms, more, expected) in [
            ("PLAINTEXT://127.0.0.1:1,A://[::1]:2,B://localhost:3", SECURE, [none; 2], None),
            ("PLAINTEXT://127.0.0.1:2,A://10.0.0.1:1", SECURE, [none; 2], outside),
            ("PLAINTEXT://:1,A://[::]:2", SECURE, [none; 2], Some("0.0.0.0:1 and [::]:2")),
            ("PLAINTEXT://10.0.0.1:1", SECURE, [authorizer, none], None),
            ("PLAINTEXT://10.0.0.1:1", SECURE, [authorizer, all], outside),
            ("S://10.0.0.1:1", SECURE, [none; 2], None),
            ("S://10.0.0.1:1", UNSECURED, [authorizer, none], outside),
        ] {
            let mut config = ServerConfig::default();
            for (name, value) in [
                ("listeners", listeners),
                ("listener.security.protocol.map", "A:PLAINTEXT,B:PLAINTEXT,S:SASL_PLAINTEXT"),
                ("sasl.enabled.mechanisms", mechanisms),
                ("listener.name.s.scram-sha-256.sasl.jaas.config", "x.ScramLoginModule required;"),
                ("listener.name.s.oauthbearer.sasl.jaas.config", "x.LoginModule required;"),
            ]
            .into_iter()
            .chain(more)
            {
                config.set(name, value).expect(value);
            }
            config.finish().expect("usable");
            assert_eq!(
                config.unauthenticated_addresses().as_deref(),
                expected,
                "{listeners} {more:?}"
            );
        }
    }

    #[test]
    fn listener_without_host_advertises_the_host_name() {
        let mut config = ServerConfig::default();
        config.set("listeners", "PLAINTEXT://:9092").expect("known");
        config.finish().expect("usable");
        assert_eq!(config.advertise, host_name().map(|name| (name, 9092)));
    }
}
