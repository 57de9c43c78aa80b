//! Parses and validates lists of `NAME://HOST:PORT`.

use std::net::IpAddr;

use super::{ADVERTISED, HostPort, LISTENERS, host_and_port};
use crate::config_error::Refusal;

/// One entry of a listener list.
pub(super) struct Found {
    /// The listener name in upper case.
    pub(super) name: String,
    pub(super) address: HostPort,
}

pub(super) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// Parses a list and returns its valid entries and an error for each invalid one.
pub(super) fn read(key: &str, list: &str) -> (Vec<Found>, Vec<Refusal>) {
    let (mut found, mut refused) = (Vec::new(), Vec::new());
    for item in items(list) {
        let read = match item.split_once("://") {
            Some((name, address)) => host_and_port(address)
                .map(|address| Found { name: name.to_ascii_uppercase(), address }),
            None => Err(format!("`{item}` is not NAME://HOST:PORT")),
        };
        match read {
            Ok(one) => found.push(one),
            Err(reason) => refused.push(Refusal::new(key, reason)),
        }
    }
    (found, refused)
}

/// Returns errors for listeners that share a name or a port. One IPv4 and one IPv6 listener may
/// share a port.
pub(super) fn clashes(listeners: &[Found]) -> Vec<Refusal> {
    let mut refused = Vec::new();
    for (index, one) in listeners.iter().enumerate() {
        for other in listeners.iter().skip(index + 1) {
            let (name, port) = (&one.name, one.address.1);
            if other.name == *name {
                refused.push(Refusal::new(LISTENERS, format!("duplicate listener name {name}")));
            } else if port != 0 && port == other.address.1 && !are_of_both_kinds(one, other) {
                let reason =
                    format!("listeners {name} and {} use the same port {port}", other.name);
                refused.push(Refusal::new(LISTENERS, reason));
            }
        }
    }
    refused
}

fn are_of_both_kinds(one: &Found, other: &Found) -> bool {
    let is_v4 = |found: &Found| found.address.0.parse().map(|ip: IpAddr| ip.is_ipv4());
    matches!((is_v4(one), is_v4(other)), (Ok(one), Ok(other)) if one != other)
}

/// Returns errors for advertised addresses that are unroutable or belong to no listener.
pub(super) fn misdirected(advertised: &[Found], listeners: &[Found]) -> Vec<Refusal> {
    let mut refused = Vec::new();
    for Found { name, address } in advertised {
        if !listeners.iter().any(|listener| listener.name == *name) {
            let reason = format!("listener {name} is not defined in listeners");
            refused.push(Refusal::new(ADVERTISED, reason));
        }
        refused.extend(unroutable(&address.0).map(|reason| Refusal::new(ADVERTISED, reason)));
    }
    refused
}

/// Returns an error message if clients cannot connect to the host.
pub(super) fn unroutable(host: &str) -> Option<String> {
    (host == "0.0.0.0").then(|| {
        format!("{host} cannot be advertised; use a host name or address that clients can reach")
    })
}
