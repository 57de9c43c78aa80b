//! Kafka's `listeners` and what belongs to it, so that a broker's properties file says where to
//! listen here as well.
//!
//! Every listener is served that is not the controller's. Names are compared in capitals, as in
//! Apache Kafka.

mod parse;
mod protocol;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use self::parse::{Found, items, read};
pub use self::protocol::Protocol;
use crate::config_error::Refusal;
use crate::properties::Properties;

/// The properties that decide where to listen, as they were written; "" when they were not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listeners {
    listeners: String,
    advertised: String,
    controllers: String,
    protocols: String,
}

/// A host and a port. An empty host stands for every address of the machine.
pub type HostPort = (String, u16);

/// A listener that clients are served by.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// Its name, in capitals.
    pub name: String,
    /// What it speaks.
    pub protocol: Protocol,
    /// Where to listen.
    pub listen: HostPort,
    /// What its clients are told, when that is something else.
    pub advertise: Option<HostPort>,
}

/// The listener to serve where only one can be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chosen {
    /// Where to listen.
    pub listen: HostPort,
    /// What clients are told, when that is something else.
    pub advertise: Option<HostPort>,
    /// Names of the listeners that are not served, the controller's apart.
    pub left_out: Vec<String>,
}

const LISTENERS: &str = "listeners";
const ADVERTISED: &str = "advertised.listeners";
/// What Apache Kafka listens on when it is not said.
const DEFAULT: &str = "PLAINTEXT://:9092";
const PLAINTEXT: &str = "PLAINTEXT";
/// What the names of one listener's own settings begin with.
pub const OF_ONE: &str = "listener.name.";

impl Listeners {
    /// Takes a property; whether it is one of these.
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

    /// Whether a property is one of these.
    #[must_use]
    pub fn is_one(name: &str) -> bool {
        Self::default().set(name, "")
    }

    /// Whether any listener is set.
    #[must_use]
    pub fn are_set(&self) -> bool {
        !self.listeners.is_empty() || !self.advertised.is_empty()
    }

    /// The listeners to serve; none when none are set.
    ///
    /// # Errors
    /// All that cannot be read or served.
    pub fn all(&self) -> Result<Vec<Listener>, Vec<Refusal>> {
        if !self.are_set() {
            return Ok(Vec::new());
        }
        let (found, mut refused) = read(LISTENERS, self.written());
        let (advertised, unreadable) = read(ADVERTISED, &self.advertised);
        refused.extend(unreadable);
        refused.extend(parse::clashes(&found));
        refused.extend(parse::misdirected(&advertised, &found));
        let of_clients: Vec<Found> =
            found.into_iter().filter(|listener| !self.is_controllers(&listener.name)).collect();
        let spoken: Vec<Protocol> = of_clients
            .iter()
            .filter_map(|listener| match self.spoken(&listener.name) {
                Ok(protocol) => Some(protocol),
                Err(refusal) => {
                    refused.push(refusal);
                    None
                }
            })
            .collect();
        if of_clients.is_empty() && refused.is_empty() {
            let reason = format!("{} has no listener for clients", self.written());
            refused.push(Refusal::new(LISTENERS, reason));
        }
        if !refused.is_empty() {
            return Err(refused);
        }
        let listener = |(Found { name, address }, protocol)| {
            let told = advertised.iter().find(|other| other.name == name);
            let advertise = told.map(|told| told.address.clone());
            Listener { advertise, listen: address, name, protocol }
        };
        Ok(of_clients.into_iter().zip(spoken).map(listener).collect())
    }

    /// The first listener that can be served; `None` when none are set.
    ///
    /// # Errors
    /// A value that cannot be read, or nothing that can be served.
    pub fn choose(&self) -> Result<Option<Chosen>, String> {
        if !self.are_set() {
            return Ok(None);
        }
        let (found, unreadable) = read(LISTENERS, self.written());
        let (advertised, also) = read(ADVERTISED, &self.advertised);
        if let Some(refusal) = unreadable.into_iter().chain(also).next() {
            return Err(refusal.to_string());
        }
        let of_clients = found.into_iter().filter(|found| !self.is_controllers(&found.name));
        let (served, others): (Vec<_>, Vec<_>) =
            of_clients.partition(|listener| self.protocol(&listener.name) == PLAINTEXT);
        let mut served = served.into_iter();
        let Some(first) = served.next() else {
            let set = self.written();
            return Err(format!("listeners: {set} has no PLAINTEXT listener of a broker"));
        };
        let advertise = advertised.into_iter().find(|listener| listener.name == first.name);
        Ok(Some(Chosen {
            listen: first.address,
            advertise: advertise.map(|listener| listener.address),
            left_out: served.chain(others).map(|listener| listener.name).collect(),
        }))
    }

    /// Warns of settings for listeners that there are not: whoever wrote them believes that they hold.
    pub fn misnamed(&self, properties: &Properties) -> Vec<String> {
        let (found, _) = read(LISTENERS, self.written());
        let is_there = |name: &str| found.iter().any(|found| found.name.to_lowercase() == name);
        let names: BTreeSet<&str> =
            properties.below(OF_ONE).filter_map(|own| Some(own.split_once('.')?.0)).collect();
        let misnamed = names.into_iter().filter(|name| !is_there(name));
        misnamed
            .map(|name| format!("{OF_ONE}{name}: no listener has this name, in small letters"))
            .collect()
    }

    fn written(&self) -> &str {
        if self.listeners.is_empty() { DEFAULT } else { &self.listeners }
    }

    fn is_controllers(&self, name: &str) -> bool {
        items(&self.controllers).any(|controller| controller.eq_ignore_ascii_case(name))
    }

    /// A listener's security protocol, in capitals: by the map, or its own name.
    fn protocol(&self, name: &str) -> String {
        let mut pairs = items(&self.protocols).filter_map(|item| item.split_once(':'));
        let mapped = pairs.find(|(listener, _)| listener.trim().eq_ignore_ascii_case(name));
        mapped.map_or(name, |(_, protocol)| protocol.trim()).to_ascii_uppercase()
    }

    /// What a listener speaks.
    fn spoken(&self, name: &str) -> Result<Protocol, Refusal> {
        let protocol = self.protocol(name);
        Protocol::read(&protocol).ok_or_else(|| {
            let reason = format!(
                "{name} has no protocol: name it in controller.listener.names if it is the \
                 controller's, or else add {name}:PLAINTEXT (or SSL, SASL_PLAINTEXT, SASL_SSL) to \
                 listener.security.protocol.map"
            );
            Refusal::new(LISTENERS, reason)
        })
    }
}

/// Where clients of one listener are sent, by a list like `advertised.listeners`.
pub fn told(list: &str, name: &str) -> Option<HostPort> {
    let (found, _) = read(ADVERTISED, list);
    found.into_iter().find(|one| one.name.eq_ignore_ascii_case(name)).map(|one| one.address)
}

/// Reads `HOST:PORT`; an IPv6 address may stand in brackets.
///
/// # Errors
/// What is wrong with it.
pub fn host_and_port(text: &str) -> Result<HostPort, String> {
    let (host, port) = text.rsplit_once(':').ok_or(format!("`{text}` is not HOST:PORT"))?;
    let port = port.parse().map_err(|_| format!("`{port}` is not a port"))?;
    Ok((host.trim_start_matches('[').trim_end_matches(']').to_owned(), port))
}

/// Reads `HOST:PORT` that clients can be told.
///
/// # Errors
/// What is wrong with it; 0.0.0.0 is nowhere to connect to.
pub fn reachable(text: &str) -> Result<HostPort, String> {
    let (host, port) = host_and_port(text)?;
    match parse::unroutable(&host) {
        Some(reason) => Err(reason),
        None => Ok((host, port)),
    }
}

/// Writes an address to listen on: without a host it is every address of the machine, as in Apache Kafka
/// of both kinds.
pub fn to_listen((host, port): &HostPort) -> String {
    if host.is_empty() { format!(":{port}") } else { address(&(host.clone(), *port)) }
}

/// Writes an address as [`host_and_port`] reads it.
#[must_use]
pub fn address((host, port): &HostPort) -> String {
    match host.as_str() {
        "" => format!("0.0.0.0:{port}"),
        _ if host.contains(':') => format!("[{host}]:{port}"),
        _ => format!("{host}:{port}"),
    }
}
