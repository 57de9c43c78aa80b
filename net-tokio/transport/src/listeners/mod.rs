//! Parses Kafka's `listeners` and the related properties, so that an existing broker configuration
//! also works for Verdict.
//!
//! All listeners except the controller listeners are served. As in Apache Kafka, names are compared
//! in upper case.

mod parse;
mod protocol;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use self::parse::{ListenerEntry, items, read};
pub use self::protocol::SecurityProtocol;
use crate::config_error::InvalidConfig;
use crate::properties::Properties;

/// The raw values of the listener properties. An unset property is an empty string.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListenerProperties {
    listeners: String,
    advertised: String,
    controllers: String,
    protocols: String,
}

/// A host and a port. An empty host means all interfaces.
pub type HostPort = (String, u16);

/// A listener for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// The listener name in upper case.
    pub name: String,
    /// The security protocol.
    pub protocol: SecurityProtocol,
    /// The address to bind.
    pub listen: HostPort,
    /// The advertised address, if one is configured.
    pub advertise: Option<HostPort>,
}

/// The listener that is selected when only one can be served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SelectedListener {
    /// The address to bind.
    pub listen: HostPort,
    /// The advertised address, if one is configured.
    pub advertise: Option<HostPort>,
    /// The names of the listeners that are not served, excluding controller listeners.
    pub left_out: Vec<String>,
}

const LISTENERS: &str = "listeners";
const ADVERTISED: &str = "advertised.listeners";
/// Apache Kafka's default for `listeners`.
const DEFAULT: &str = "PLAINTEXT://:9092";
const PLAINTEXT: &str = "PLAINTEXT";
/// The prefix of listener-specific properties.
pub const LISTENER_PREFIX: &str = "listener.name.";

impl ListenerProperties {
    /// Sets a property. Returns false if it is not a listener property.
    pub fn set(&mut self, name: &str, value: &str) -> bool {
        let field = match name {
            LISTENERS => &mut self.listeners,
            ADVERTISED => &mut self.advertised,
            "controller.listener.names" => &mut self.controllers,
            "listener.security.protocol.map" => &mut self.protocols,
            _ => return false,
        };
        value.clone_into(field);
        true
    }

    /// Returns whether `listeners` or `advertised.listeners` is set.
    #[must_use]
    pub fn are_set(&self) -> bool {
        !self.listeners.is_empty() || !self.advertised.is_empty()
    }

    /// Returns the listeners to serve. The list is empty if none are configured.
    ///
    /// # Errors
    /// One error for each invalid or unsupported value.
    pub fn all(&self) -> Result<Vec<Listener>, Vec<InvalidConfig>> {
        if !self.are_set() {
            // The default listener is not secured, although Kafka's would be with this mapping.
            let protocol = self.protocol(PLAINTEXT);
            if protocol != PLAINTEXT {
                let reason = format!(
                    "must be set, because listener.security.protocol.map maps PLAINTEXT to \
                     {protocol}; write listeners=PLAINTEXT://127.0.0.1:9092, for example"
                );
                return Err(vec![InvalidConfig::new(LISTENERS, reason)]);
            }
            return Ok(Vec::new());
        }
        let (found, mut errors) = read(LISTENERS, self.listeners_or_default());
        let (advertised, parse_errors) = read(ADVERTISED, &self.advertised);
        errors.extend(parse_errors);
        errors.extend(parse::conflicts(&found));
        errors.extend(parse::advertised_errors(&advertised, &found));
        let client_listeners: Vec<ListenerEntry> =
            found.into_iter().filter(|listener| !self.is_controller(&listener.name)).collect();
        let protocols: Vec<SecurityProtocol> = client_listeners
            .iter()
            .filter_map(|listener| match self.security_protocol(&listener.name) {
                Ok(protocol) => Some(protocol),
                Err(error) => {
                    errors.push(error);
                    None
                }
            })
            .collect();
        if client_listeners.is_empty() && errors.is_empty() {
            let reason = format!(
                "{} contains no listener for clients; add one that is not in \
                 controller.listener.names",
                self.listeners_or_default()
            );
            errors.push(InvalidConfig::new(LISTENERS, reason));
        }
        if !errors.is_empty() {
            return Err(errors);
        }
        let listener = |(ListenerEntry { name, address }, protocol)| {
            let entry = advertised.iter().find(|other| other.name == name);
            let advertise = entry.map(|entry| entry.address.clone());
            Listener { advertise, listen: address, name, protocol }
        };
        Ok(client_listeners.into_iter().zip(protocols).map(listener).collect())
    }

    /// Returns the first PLAINTEXT listener for clients, or `None` if no listeners are configured.
    ///
    /// # Errors
    /// Fails if a value cannot be parsed or there is no such listener.
    pub fn choose(&self) -> Result<Option<SelectedListener>, String> {
        if !self.are_set() {
            return Ok(None);
        }
        let (found, parse_errors) = read(LISTENERS, self.listeners_or_default());
        let (advertised, advertised_errors) = read(ADVERTISED, &self.advertised);
        if let Some(error) = parse_errors.into_iter().chain(advertised_errors).next() {
            return Err(error.to_string());
        }
        let client_listeners = found.into_iter().filter(|found| !self.is_controller(&found.name));
        let (served, others): (Vec<_>, Vec<_>) =
            client_listeners.partition(|listener| self.protocol(&listener.name) == PLAINTEXT);
        let mut served = served.into_iter();
        let Some(first) = served.next() else {
            let set = self.listeners_or_default();
            return Err(format!("listeners: {set} contains no PLAINTEXT listener for clients"));
        };
        let advertise = advertised.into_iter().find(|listener| listener.name == first.name);
        Ok(Some(SelectedListener {
            listen: first.address,
            advertise: advertise.map(|listener| listener.address),
            left_out: served.chain(others).map(|listener| listener.name).collect(),
        }))
    }

    /// Returns a warning for each listener-specific prefix that matches no listener, because the
    /// operator may assume that those properties apply.
    pub fn unknown_listener_warnings(&self, properties: &Properties) -> Vec<String> {
        self.unknown_listeners(properties).into_iter()
            .map(|name| {
                format!(
                    "{LISTENER_PREFIX}{name}: matches no listener and is ignored; the listener name must be \
                 in lower case"
                )
            })
            .collect()
    }

    fn listeners_or_default(&self) -> &str {
        if self.listeners.is_empty() { DEFAULT } else { &self.listeners }
    }

    /// Returns whether a listener for controllers, which Verdict does not open, has the protocol SSL.
    #[must_use]
    pub fn has_ssl_controller(&self) -> bool {
        items(&self.controllers).any(|name| self.protocol(&name.to_uppercase()) == "SSL")
    }

    /// Returns the names in the prefixes of properties that belong to no listener of this node or of another.
    /// The protocol map usually has the name of each protocol, so such a name proves nothing there.
    #[must_use]
    pub fn undeclared_listeners<'a>(&self, properties: &'a Properties) -> BTreeSet<&'a str> {
        let is_mapped = |name: &str| {
            let mut pairs = items(&self.protocols).filter_map(|item| item.split_once(':'));
            SecurityProtocol::read(&name.to_uppercase()).is_none()
                && pairs.any(|(listener, _)| listener.trim().eq_ignore_ascii_case(name))
        };
        let mut names = self.unknown_listeners(properties);
        names.retain(|name| !self.is_controller(name) && !is_mapped(name));
        names
    }

    fn unknown_listeners<'a>(&self, properties: &'a Properties) -> BTreeSet<&'a str> {
        let (found, _) = read(LISTENERS, self.listeners_or_default());
        let exists = |name: &str| found.iter().any(|found| found.name.to_lowercase() == name);
        let names = properties.names_with_prefix(LISTENER_PREFIX);
        names.filter_map(|own| Some(own.split_once('.')?.0)).filter(|name| !exists(name)).collect()
    }

    fn is_controller(&self, name: &str) -> bool {
        items(&self.controllers).any(|controller| controller.eq_ignore_ascii_case(name))
    }

    /// Returns the upper-case name of a listener's security protocol, from
    /// `listener.security.protocol.map` or else from the listener name.
    fn protocol(&self, name: &str) -> String {
        let mut pairs = items(&self.protocols).filter_map(|item| item.split_once(':'));
        let mapped = pairs.find(|(listener, _)| listener.trim().eq_ignore_ascii_case(name));
        mapped.map_or(name, |(_, protocol)| protocol.trim()).to_ascii_uppercase()
    }

    /// Returns the security protocol of a listener.
    fn security_protocol(&self, name: &str) -> Result<SecurityProtocol, InvalidConfig> {
        let protocol = self.protocol(name);
        SecurityProtocol::read(&protocol).ok_or_else(|| {
            let reason = format!(
                "no security protocol is defined for listener {name}; add {name}:PLAINTEXT \
                     (or SSL, SASL_PLAINTEXT, SASL_SSL) to listener.security.protocol.map, or \
                     add it to controller.listener.names if it is a controller listener"
            );
            InvalidConfig::new(LISTENERS, reason)
        })
    }
}

/// Returns the address of a listener from a list in the format of `advertised.listeners`.
pub fn advertised_address(list: &str, name: &str) -> Option<HostPort> {
    let (found, _) = read(ADVERTISED, list);
    found.into_iter().find(|one| one.name.eq_ignore_ascii_case(name)).map(|one| one.address)
}

/// Parses `HOST:PORT`. An IPv6 address may be enclosed in brackets.
///
/// # Errors
/// Fails if the port is missing or invalid.
pub fn host_and_port(text: &str) -> Result<HostPort, String> {
    let (host, port) = text.rsplit_once(':').ok_or(format!("`{text}` is not HOST:PORT"))?;
    let port = port.parse().map_err(|_| format!("`{port}` is not a valid port"))?;
    Ok((host.trim_start_matches('[').trim_end_matches(']').to_owned(), port))
}

/// Parses a `HOST:PORT` that can be advertised to clients.
///
/// # Errors
/// Fails if the address is invalid or the host is 0.0.0.0.
pub fn reachable(text: &str) -> Result<HostPort, String> {
    let (host, port) = host_and_port(text)?;
    match parse::unroutable(&host) {
        Some(reason) => Err(reason),
        None => Ok((host, port)),
    }
}

/// Formats an address for binding. As in Apache Kafka, an empty host means all IPv4 and IPv6
/// interfaces.
pub fn bind_address((host, port): &HostPort) -> String {
    if host.is_empty() { format!(":{port}") } else { address(&(host.clone(), *port)) }
}

/// Formats an address in the form that [`host_and_port`] parses.
#[must_use]
pub fn address((host, port): &HostPort) -> String {
    match host.as_str() {
        "" => format!("0.0.0.0:{port}"),
        _ if host.contains(':') => format!("[{host}]:{port}"),
        _ => format!("{host}:{port}"),
    }
}
