//! Matches client addresses against the host field of an ACL.

use core::net::IpAddr;

/// Returns whether `text` is a valid ACL host: `*`, an IP address or a CIDR range (`10.0.0.0/8`).
/// As in Apache Kafka, any other non-empty string without a slash is also accepted, but matches no
/// client.
#[must_use]
pub fn is_host_pattern(text: &str) -> bool {
    !text.is_empty() && (!text.contains('/') || parse_cidr(text).is_some())
}

/// Returns whether a client's address matches an ACL's host pattern.
pub(super) fn matches(pattern: &str, host: &str) -> bool {
    pattern == "*"
        || pattern == host
        || is_same_ipv6(pattern, host)
        || is_in_cidr_range(pattern, host)
}

/// Compares IPv6 addresses by value, because Java and Rust format the same address differently.
fn is_same_ipv6(pattern: &str, host: &str) -> bool {
    pattern.contains(':') && pattern.parse::<IpAddr>().is_ok_and(|one| host.parse() == Ok(one))
}

fn is_in_cidr_range(pattern: &str, host: &str) -> bool {
    let Some((network, length)) = parse_cidr(pattern) else { return false };
    let (Ok(host), shift) = (host.parse::<IpAddr>(), |bits: u32| bits - length) else {
        return false;
    };
    match (network, host) {
        (IpAddr::V4(network), IpAddr::V4(host)) => {
            let differing_bits = network.to_bits() ^ host.to_bits();
            differing_bits.checked_shr(shift(32)).unwrap_or(0) == 0
        }
        (IpAddr::V6(network), IpAddr::V6(host)) => {
            let differing_bits = network.to_bits() ^ host.to_bits();
            differing_bits.checked_shr(shift(128)).unwrap_or(0) == 0
        }
        _ => false,
    }
}

/// Parses a CIDR range into its address and prefix length.
fn parse_cidr(text: &str) -> Option<(IpAddr, u32)> {
    let (address, length) = text.split_once('/')?;
    let address: IpAddr = address.parse().ok()?;
    let length: u32 =
        length.bytes().all(|digit| digit.is_ascii_digit()).then(|| length.parse().ok())??;
    let bits = if address.is_ipv4() { 32 } else { 128 };
    (length <= bits).then_some((address, length))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cidr_range_matches_addresses_with_its_prefix() {
        let table = [
            ("*", "10.1.2.3", true),
            ("10.1.2.3", "10.1.2.3", true),
            ("10.1.2.4", "10.1.2.3", false),
            ("10.0.0.0/8", "10.1.2.3", true),
            ("10.0.0.0/16", "10.1.2.3", false),
            ("0.0.0.0/0", "10.1.2.3", true),
            ("10.1.2.3/32", "10.1.2.3", true),
            ("10.1.2.2/32", "10.1.2.3", false),
            ("fd00::/8", "fd12::1", true),
            ("fd00::/8", "fe80::1", false),
            ("::/0", "10.1.2.3", false),
            ("0:0:0:0:0:0:0:1", "::1", true),
            ("0:0:0:0:0:0:0:2", "::1", false),
        ];
        for (pattern, host, expected) in table {
            assert_eq!(matches(pattern, host), expected, "{pattern} {host}");
        }
    }

    #[test]
    fn invalid_cidr_range_is_rejected_as_host_pattern() {
        for text in ["", "10.0.0.0/33", "10.0.0/8", "10.0.0.0/", "10.0.0.0/+8", "::/129", "host/8"]
        {
            assert!(!is_host_pattern(text), "{text}");
        }
        for text in ["*", "10.0.0.0/8", "::/0", "a.host.example"] {
            assert!(is_host_pattern(text), "{text}");
        }
    }
}
