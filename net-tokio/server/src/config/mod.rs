//! The server configuration: the core's broker config, the listeners and the data directory, all
//! set with Kafka's property names.
//!
//! Each property has one owner. [`BrokerConfig`] holds those that the core reads, [`Listeners`] the
//! listener addresses, and [`Asked`] the other properties that the server uses.

pub(crate) mod connection_limits;
pub(crate) mod dynamic;
pub mod listener_security;
mod providers;
mod server_properties;
mod sources;

use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use verdict_core::access::Principal;
use verdict_core::config::{
    BrokerConfig, ConfigError, Durability, FileError, entries, is_of_the_server,
};
pub use verdict_transport::config_error::Refusal;
use verdict_transport::listeners;
use verdict_transport::listeners::{HostPort, Listener, Listeners, Protocol};
use verdict_transport::properties::Properties;

pub use self::server_properties::Asked;
pub use self::sources::Given;
use crate::config::listener_security::{Asks, Guard};
use crate::logging;

/// The complete configuration of a server.
#[derive(Clone, Debug)]
pub struct Settings {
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
    pub guards: Vec<Arc<Guard>>,
    /// The core's configuration. The advertised address and the entropy are filled in when the
    /// server starts.
    pub broker: BrokerConfig,
    /// The listener properties. [`Self::finish`] resolves them into `listen`, `advertise` and
    /// `further`.
    pub listeners: Listeners,
    /// The other properties that the server uses.
    pub asked: Asked,
    /// A hard limit on concurrent connections, which applies in addition to `max.connections`.
    pub connections_max: usize,
}

/// A listener with its bound and advertised addresses.
pub(crate) struct Served {
    pub(crate) name: String,
    pub(crate) local: SocketAddr,
    pub(crate) told: HostPort,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            listen: "127.0.0.1:9092".to_owned(),
            advertise: None,
            further: Vec::new(),
            first_name: None,
            guards: Vec::new(),
            broker: BrokerConfig::default(),
            listeners: Listeners::default(),
            asked: Asked::default(),
            connections_max: usize::MAX,
        }
    }
}

/// An invalid configuration. Each error names the offending property.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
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

impl Settings {
    /// Sets one property by name.
    ///
    /// # Errors
    /// Fails if the name is unknown or the value is invalid.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), ConfigError> {
        self.broker.set(name, value)?;
        if !self.listeners.set(name, value) {
            self.asked.note(name, value);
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
                self.asked.note(&entry.name, &entry.value);
            }
        }
        let warnings = ignored.iter().filter(|warning| !is_of_the_server(&warning.name));
        Ok(warnings.map(ToString::to_string).collect())
    }

    /// Validates the configuration and resolves the listeners, once all properties are set. Returns
    /// the warnings.
    ///
    /// # Errors
    /// Returns the first error of [`Self::settle`].
    pub fn finish(&mut self) -> Result<Vec<String>, SettingError> {
        self.broker.validate()?;
        let first = |refused: Vec<Refusal>| refused.first().map(ToString::to_string);
        self.settle().map_err(|refused| SettingError::Listeners(first(refused).unwrap_or_default()))
    }

    /// Validates the configuration and resolves the listeners and the node id, once all properties
    /// are set. Returns the warnings.
    ///
    /// # Errors
    /// Returns all errors, so that they can be fixed together.
    pub fn settle(&mut self) -> Result<Vec<String>, Vec<Refusal>> {
        let mut refused: Vec<Refusal> =
            self.broker.contradictions().iter().filter_map(of_contradiction).collect();
        refused.extend(self.asked.refusals());
        if let Some(id) = self.asked.node_id() {
            let set = self.broker.set("node.id", id);
            refused.extend(set.err().map(|error| Refusal::new("broker.id", error.to_string())));
        }
        let mut warnings = self.asked.warnings();
        match self.listeners.all() {
            Ok(all) => {
                let properties = self.asked.properties();
                warnings.extend(self.listeners.misnamed(properties));
                self.guards.clear();
                for listener in &all {
                    let named = (listener.name.as_str(), listener.protocol);
                    match Guard::read(named, properties, &mut warnings) {
                        Ok(guard) => self.guards.push(Arc::new(guard)),
                        Err(more) => refused.extend(more),
                    }
                }
                self.listen_on(all);
            }
            Err(more) => refused.extend(more),
        }
        if refused.is_empty() { Ok(warnings) } else { Err(refused) }
    }

    /// Builds the security configuration of a listener with the given properties overriding the
    /// static ones.
    pub(crate) fn guard_with<'a>(
        &self,
        name: &str,
        given: impl Iterator<Item = &'a (String, String)>,
    ) -> Result<Arc<Guard>, Vec<Refusal>> {
        let mut properties = self.asked.properties().clone();
        given.for_each(|(name, value)| properties.note(name, value));
        let protocol = self
            .listeners
            .all()?
            .iter()
            .find(|one| one.name == name)
            .map_or(Protocol::Plaintext, |listener| listener.protocol);
        let mut warnings = Vec::new();
        let guard = Guard::read((name, protocol), &properties, &mut warnings)?;
        warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        Ok(Arc::new(guard))
    }

    /// Sets the listeners. Does nothing if `all` is empty.
    fn listen_on(&mut self, all: Vec<Listener>) {
        let mut all = all.into_iter().map(|mut listener| {
            // Like Kafka, advertise the machine's host name if the host is empty.
            let told = listener.advertise.take().unwrap_or_else(|| listener.listen.clone());
            listener.advertise = match told {
                (host, port) if host.is_empty() => machine_name().map(|name| (name, port)),
                told if told == listener.listen => None,
                told => Some(told),
            };
            listener
        });
        let Some(first) = all.next() else { return };
        self.first_name = Some(first.name);
        self.listen = listeners::to_listen(&first.listen);
        self.advertise = first.advertise;
        self.further = all.collect();
    }

    /// Returns the data directory from `log.dirs` or `log.dir`, if either is set.
    ///
    /// # Errors
    /// Fails if the property lists several directories or an empty path.
    pub fn data_dir(&self) -> Result<Option<PathBuf>, Refusal> {
        self.asked.data_dir()
    }

    /// Returns the cluster's bucket, or `None` for a standalone broker.
    #[must_use]
    pub fn bucket(&self) -> Option<&str> {
        self.asked.bucket()
    }

    /// Returns all properties that were set, with their raw values.
    pub(crate) fn properties(&self) -> &Properties {
        self.asked.properties()
    }

    /// Returns the name and security protocol of each listener.
    pub(crate) fn spoken(&self) -> Vec<(String, Protocol)> {
        let further = self.further.iter().map(|one| one.name.clone());
        let protocols = self.guards.iter().map(|guard| guard.protocol);
        let protocols = protocols.chain(std::iter::repeat(Protocol::Plaintext));
        std::iter::once(self.name_of_first()).chain(further).zip(protocols).collect()
    }

    fn name_of_first(&self) -> String {
        self.first_name.clone().unwrap_or_else(|| Protocol::Plaintext.name().to_owned())
    }

    /// Returns whether the node id was set explicitly.
    pub fn has_node_id(&self) -> bool {
        self.asked.has_node_id()
    }

    /// Returns a warning for each listener that binds to all interfaces but advertises a loopback
    /// address, which remote clients cannot use.
    #[must_use]
    pub fn misleading(&self) -> Vec<String> {
        let first = (self.listen.clone(), self.advertise.clone());
        let further = self.further.iter();
        let further = further.map(|one| (listeners::address(&one.listen), one.advertise.clone()));
        let misleads = |(listen, told): (String, Option<HostPort>)| {
            let (host, port) = listeners::host_and_port(&listen).ok()?;
            let is_open =
                host.is_empty() || host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
            let told = told.unwrap_or((LOOPBACK.to_owned(), port));
            (is_open && is_loopback(&told.0)).then(|| {
                let told = listeners::address(&told);
                format!(
                    "listener {listen} accepts remote clients but advertises the loopback \
                         address {told}, which they cannot use: set advertised.listeners or \
                         --advertise HOST:PORT"
                )
            })
        };
        std::iter::once(first).chain(further).filter_map(misleads).collect()
    }

    /// Returns the non-loopback addresses on which clients have full access without authenticating,
    /// or `None` if there are none.
    #[must_use]
    pub fn open_to_everybody(&self) -> Option<String> {
        let BrokerConfig { authorizer_class_name, super_users, .. } = &self.broker;
        let anybody_may = authorizer_class_name.is_none()
            || super_users.names().contains(Principal::anonymous().as_str())
            || self.broker.allow_everyone_if_no_acl_found;
        let first = listeners::host_and_port(&self.listen).unwrap_or_default();
        let all = std::iter::once(&first).chain(self.further.iter().map(|one| &one.listen));
        let open = all.enumerate().filter(|(index, (host, _))| {
            let asks = self.guards.get(*index).map_or(Asks::Nothing, |guard| guard.asks());
            let is_open = match asks {
                Asks::Proof => false,
                Asks::Nothing => anybody_may,
                Asks::AnyName => true,
            };
            is_open && !is_loopback(host)
        });
        let open: Vec<String> = open.map(|(_, listen)| listeners::address(listen)).collect();
        (!open.is_empty()).then(|| open.join(" and "))
    }

    /// Returns the idle timeout of connections, or `None` if it is disabled.
    #[must_use]
    pub fn max_idle(&self) -> Option<Duration> {
        u64::try_from(self.broker.connections_max_idle_ms).ok().map(Duration::from_millis)
    }

    /// Returns the core's configuration for one run of the server.
    #[must_use]
    pub fn broker_config(&self, local: SocketAddr, entropy: u128) -> BrokerConfig {
        let mut broker = self.broker.clone();
        let (host, port) = told(&self.listen, self.advertise.as_ref(), local);
        broker.advertised_host = host;
        broker.advertised_port = i32::from(port);
        broker.listen_address = local.to_string();
        broker.entropy = entropy;
        if self.bucket().is_some() {
            // Acknowledged data is durable in the bucket, so the local cache needs no fsync.
            broker.verdict_durability = Durability::Os;
        }
        broker.log_levels = logging::levels();
        broker
    }

    /// Returns the name, bound address and advertised address of each listener.
    pub(crate) fn served(&self, locals: &[SocketAddr]) -> Vec<Served> {
        let first = Served {
            name: self.name_of_first(),
            told: told(&self.listen, self.advertise.as_ref(), locals[0]),
            local: locals[0],
        };
        let further = self.further.iter().zip(locals.iter().skip(1)).map(|(listener, local)| {
            let listen = listeners::address(&listener.listen);
            let told = told(&listen, listener.advertise.as_ref(), *local);
            Served { name: listener.name.clone(), told, local: *local }
        });
        std::iter::once(first).chain(further).collect()
    }
}

const LOOPBACK: &str = "127.0.0.1";

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

fn of_contradiction(error: &ConfigError) -> Option<Refusal> {
    match error {
        ConfigError::Contradiction { name, rule } => Some(Refusal::new(name, *rule)),
        _ => None,
    }
}

/// Returns the advertised address of a listener bound to `local`: the configured one, or else the
/// listen address. Clients cannot connect to a wildcard address, so it is replaced with the
/// loopback address.
fn told(listen: &str, advertise: Option<&HostPort>, local: SocketAddr) -> HostPort {
    let port = |port| if port == 0 { local.port() } else { port };
    match (advertise, listeners::host_and_port(listen)) {
        (Some((host, wanted)), _) => (host.clone(), port(*wanted)),
        (None, Ok((host, _))) if !local.ip().is_unspecified() && !host.is_empty() => {
            (host, local.port())
        }
        _ => (LOOPBACK.to_owned(), local.port()),
    }
}

/// Returns this machine's host name, if it resolves.
fn machine_name() -> Option<String> {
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
            let settings = Settings {
                listen: listen.to_owned(),
                advertise: advertise.map(|(host, port)| (host.to_owned(), port)),
                ..Settings::default()
            };
            let local = local.parse().expect("an address");
            let broker = settings.broker_config(local, 7);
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
            let error = Settings::default().set(name, value).expect_err(value);
            assert!(error.to_string().starts_with(name), "{error}");
        }
    }

    #[test]
    fn kafka_properties_file_is_accepted() {
        let mut settings = Settings::default();
        let text = "process.roles=broker,controller\nbroker.id=3\n\
            controller.quorum.voters=3@127.0.0.1:19093\n\
            listeners=PLAINTEXT://127.0.0.1:19092,CONTROLLER://127.0.0.1:19093,P\\://127.0.0.1\\:19094\n\
            advertised.listeners=PLAINTEXT://kafka:19092\n\
            controller.listener.names=CONTROLLER\ninter.broker.listener.name=PLAINTEXT\n\
            listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,P:PLAINTEXT\n\
            log.dirs=/tmp/kraft-combined-logs\nsocket.request.max.bytes=2147483647\n\
            connections.max.idle.ms=-1\n";
        let warnings = settings.apply_properties(text).expect("readable");
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        assert_eq!(settings.finish().expect("usable"), [""; 0]);
        assert_eq!(settings.broker.node_id, 3);
        assert_eq!(settings.listen, "127.0.0.1:19092");
        assert_eq!(settings.advertise, Some(("kafka".to_owned(), 19092)));
        let further: Vec<&str> = settings.further.iter().map(|one| one.name.as_str()).collect();
        assert_eq!(further, ["P"]);
        assert_eq!(settings.data_dir(), Ok(Some(PathBuf::from("/tmp/kraft-combined-logs"))));
        assert_eq!(settings.max_idle(), None);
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
            let settings = Settings { listen: listen.to_owned(), advertise, ..Settings::default() };
            assert_eq!(!settings.misleading().is_empty(), is_misleading, "{listen}");
        }
    }

    #[test]
    fn remote_listener_without_authentication_is_reported() {
        const PROVEN: &str = "SCRAM-SHA-256";
        const BELIEVED: &str = "SCRAM-SHA-256,OAUTHBEARER";
        let rights =
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
        let (all, none) = (("super.users", "User:a;User:ANONYMOUS"), ("super.users", ""));
        let outside = Some("10.0.0.1:1");
        for (listeners, mechanisms, more, expected) in [
            ("PLAINTEXT://127.0.0.1:1,A://[::1]:2,B://localhost:3", PROVEN, [none; 2], None),
            ("PLAINTEXT://127.0.0.1:2,A://10.0.0.1:1", PROVEN, [none; 2], outside),
            ("PLAINTEXT://:1,A://[::]:2", PROVEN, [none; 2], Some("0.0.0.0:1 and [::]:2")),
            ("PLAINTEXT://10.0.0.1:1", PROVEN, [rights, none], None),
            ("PLAINTEXT://10.0.0.1:1", PROVEN, [rights, all], outside),
            ("S://10.0.0.1:1", PROVEN, [none; 2], None),
            ("S://10.0.0.1:1", BELIEVED, [rights, none], outside),
        ] {
            let mut settings = Settings::default();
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
                settings.set(name, value).expect(value);
            }
            settings.finish().expect("usable");
            assert_eq!(settings.open_to_everybody().as_deref(), expected, "{listeners} {more:?}");
        }
    }

    #[test]
    fn listener_without_host_advertises_the_host_name() {
        let mut settings = Settings::default();
        settings.set("listeners", "PLAINTEXT://:9092").expect("known");
        settings.finish().expect("usable");
        assert_eq!(settings.advertise, machine_name().map(|name| (name, 9092)));
    }
}
