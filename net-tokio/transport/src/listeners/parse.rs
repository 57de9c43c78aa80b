//! Parses and validates lists of `NAME://HOST:PORT`.

use std::net::IpAddr;

use super::{ADVERTISED, HostPort, LISTENERS, host_and_port};
use crate::config_error::InvalidConfig;

/// One entry of a listener list.
pub(super) struct ListenerEntry {
    /// The listener name in upper case.
    pub(super) name: String,
    pub(super) address: HostPort,
}

pub(super) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// Parses a list and returns its valid entries and an error for each invalid one.
pub(super) fn read(key: &str, list: &str) -> (Vec<ListenerEntry>, Vec<InvalidConfig>) {
    let mut found = Vec::new();
    let mut errors = Vec::new();
    for item in items(list) {
        let read = match item.split_once("://") {
            Some((name, address)) => host_and_port(address)
                .map(|address| ListenerEntry { name: name.to_ascii_uppercase(), address }),
            None => Err(format!("`{item}` is not NAME://HOST:PORT")),
        };
        match read {
            Ok(one) => found.push(one),
            Err(reason) => errors.push(InvalidConfig::new(key, reason)),
        }
    }
    (found, errors)
}

/// Returns errors for listeners that share a name or a port. One IPv4 and one IPv6 listener may
/// share a port.
pub(super) fn conflicts(listeners: &[ListenerEntry]) -> Vec<InvalidConfig> {
    let mut errors = Vec::new();
    for (index, one) in listeners.iter().enumerate() {
        for other in listeners.iter().skip(index + 1) {
            let name = &one.name;
            let port = one.address.1;
            if other.name == *name {
                errors
                    .push(InvalidConfig::new(LISTENERS, format!("duplicate listener name {name}")));
            } else if port != 0 && port == other.address.1 && !are_ipv4_and_ipv6(one, other) {
                let reason =
                    format!("listeners {name} and {} use the same port {port}", other.name);
                errors.push(InvalidConfig::new(LISTENERS, reason));
            }
        }
    }
    errors
}

fn are_ipv4_and_ipv6(one: &ListenerEntry, other: &ListenerEntry) -> bool {
    let is_v4 = |found: &ListenerEntry| found.address.0.parse().map(|ip: IpAddr| ip.is_ipv4());
    matches!((is_v4(one), is_v4(other)), (Ok(one), Ok(other)) if one != other)
}

/// Returns errors for advertised addresses that are unroutable or belong to no listener.
pub(super) fn advertised_errors(
    advertised: &[ListenerEntry],
    listeners: &[ListenerEntry],
) -> Vec<InvalidConfig> {
    let mut errors = Vec::new();
    for ListenerEntry { name, address } in advertised {
        if !listeners.iter().any(|listener| listener.name == *name) {
            let reason = format!("listener {name} is not defined in listeners");
            errors.push(InvalidConfig::new(ADVERTISED, reason));
        }
        errors.extend(unroutable(&address.0).map(|reason| InvalidConfig::new(ADVERTISED, reason)));
    }
    errors
}

/// Returns an error message if clients cannot connect to the host.
pub(super) fn unroutable(host: &str) -> Option<String> {
    (host == "0.0.0.0").then(|| {
        format!("{host} cannot be advertised; use a host name or address that clients can reach")
    })
}
