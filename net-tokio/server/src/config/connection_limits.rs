//! Connection limits, from the broker configuration and the client quotas.

use std::collections::BTreeMap;
use std::net::{IpAddr, ToSocketAddrs};

use verdict_core::config::BrokerConfig;
use verdict_core::quota::{Entity, Name, QuotaKey, Quotas, Window};

/// All limits on the number and creation rate of connections.
#[derive(Clone, Debug)]
pub(crate) struct Limits {
    pub(crate) most: usize,
    pub(crate) most_per_ip: usize,
    pub(crate) most_of: BTreeMap<IpAddr, usize>,
    /// The broker-wide limit on new connections per second, or `None` if unlimited.
    pub(crate) rate: Option<f64>,
    pub(crate) rates_of: AddressRates,
    /// For each listener, the maximum number of connections and of new connections per second.
    pub(crate) doors: Vec<(usize, Option<f64>)>,
    pub(crate) window: Window,
}

/// The connection creation rate quotas per IP address.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct AddressRates {
    by_address: BTreeMap<IpAddr, f64>,
    default: Option<f64>,
}

impl AddressRates {
    /// Reads the `connection_creation_rate` quotas.
    pub(crate) fn read(quotas: &Quotas) -> Self {
        let mut rates = Self::default();
        for (Entity { address, .. }, limits) in quotas.iter() {
            let limit = limits.get(QuotaKey::ConnectionCreationRate.name());
            match (address, limit.map(|limit| limit.value())) {
                (Some(Name::Default), Some(limit)) => rates.default = Some(limit),
                (Some(Name::Is(address)), Some(limit)) => {
                    // Invalid addresses are rejected when the quota is set, so they can be skipped
                    // here.
                    rates
                        .by_address
                        .extend(address.parse().map(|address: IpAddr| (address, limit)));
                }
                _ => {}
            }
        }
        rates
    }

    pub(crate) fn of(&self, peer: IpAddr) -> Option<f64> {
        self.by_address.get(&peer).copied().or(self.default)
    }
}

impl Limits {
    /// Reads the limits from the broker configuration and caps the total at `max`. `listeners` has
    /// the limits of each listener. Resolves the host names in `max.connections.per.ip.overrides`.
    pub(crate) fn read(
        broker: &BrokerConfig,
        doors: Vec<(usize, i32)>,
        rates_of: AddressRates,
        max: usize,
    ) -> Self {
        let number = |limit| usize::try_from(limit).unwrap_or(0);
        let overrides = broker.max_connections_per_ip_overrides.iter();
        let most_of = overrides.flat_map(|(host, limit)| {
            let found: Vec<_> = match (host, 0).to_socket_addrs() {
                Ok(found) => found.collect(),
                Err(error) => {
                    tracing::warn!(
                        %host,
                        %error,
                        "failed to resolve a host in max.connections.per.ip.overrides; ignoring it"
                    );
                    Vec::new()
                }
            };
            found.into_iter().map(move |address| (address.ip().to_canonical(), number(limit)))
        });
        Self {
            // Allow at least one connection, so that an operator who set the limit to 0 can connect
            // to raise it.
            most: number(broker.max_connections).max(1).min(max),
            most_per_ip: number(broker.max_connections_per_ip),
            most_of: most_of.collect(),
            rate: a_second(broker.max_connection_creation_rate),
            rates_of,
            doors: doors.into_iter().map(|(most, rate)| (most.max(1), a_second(rate))).collect(),
            window: Window {
                count: u32::try_from(broker.quota_window_num).unwrap_or(1),
                each_ms: u64::try_from(broker.quota_window_size_seconds).unwrap_or(1) * 1_000,
            },
        }
    }

    pub(crate) fn of(&self, peer: IpAddr) -> usize {
        self.most_of.get(&peer).copied().unwrap_or(self.most_per_ip)
    }
}

fn a_second(limit: i32) -> Option<f64> {
    (limit < i32::MAX).then(|| f64::from(limit.max(1)))
}
