//! Connection limits, from the broker configuration and the client quotas.

use std::collections::BTreeMap;
use std::net::{IpAddr, ToSocketAddrs};

use verdict_core::config::BrokerConfig;
use verdict_core::quota::{ClientQuotas, QuotaEntity, QuotaEntityName, QuotaKey, QuotaWindow};

/// All limits on the number and creation rate of connections.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionLimits {
    pub(crate) max_connections: usize,
    pub(crate) max_per_ip: usize,
    pub(crate) per_ip_overrides: BTreeMap<IpAddr, usize>,
    /// The broker-wide limit on new connections per second, or `None` if unlimited.
    pub(crate) rate: Option<f64>,
    pub(crate) ip_rates: IpConnectionRates,
    /// For each listener, the maximum number of connections and of new connections per second.
    pub(crate) listeners: Vec<(usize, Option<f64>)>,
    pub(crate) window: QuotaWindow,
}

/// The connection creation rate quotas per IP address.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct IpConnectionRates {
    by_address: BTreeMap<IpAddr, f64>,
    default: Option<f64>,
}

impl IpConnectionRates {
    /// Reads the `connection_creation_rate` quotas.
    pub(crate) fn read(quotas: &ClientQuotas) -> Self {
        let mut rates = Self::default();
        for (QuotaEntity { address, .. }, limits) in quotas.iter() {
            let limit = limits.get(QuotaKey::ConnectionCreationRate.name());
            match (address, limit.map(|limit| limit.value())) {
                (Some(QuotaEntityName::Default), Some(limit)) => rates.default = Some(limit),
                (Some(QuotaEntityName::Is(address)), Some(limit)) => {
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

    pub(crate) fn rate_for_ip(&self, peer: IpAddr) -> Option<f64> {
        self.by_address.get(&peer).copied().or(self.default)
    }
}

impl ConnectionLimits {
    /// Reads the limits from the broker configuration and caps the total at `max`. `listeners` has
    /// the limits of each listener. Resolves the host names in `max.connections.per.ip.overrides`.
    pub(crate) fn read(
        broker: &BrokerConfig,
        listeners: Vec<(usize, i32)>,
        ip_rates: IpConnectionRates,
        max: usize,
    ) -> Self {
        let number = |limit| usize::try_from(limit).unwrap_or(0);
        let overrides = broker.max_connections_per_ip_overrides.iter();
        let per_ip_overrides = overrides.flat_map(|(host, limit)| {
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
            max_connections: number(broker.max_connections).max(1).min(max),
            max_per_ip: number(broker.max_connections_per_ip),
            per_ip_overrides: per_ip_overrides.collect(),
            rate: rate_limit(broker.max_connection_creation_rate),
            ip_rates,
            listeners: listeners
                .into_iter()
                .map(|(max_connections, rate)| (max_connections.max(1), rate_limit(rate)))
                .collect(),
            window: QuotaWindow {
                count: u32::try_from(broker.quota_window_num).unwrap_or(1),
                each_ms: u64::try_from(broker.quota_window_size_seconds).unwrap_or(1) * 1_000,
            },
        }
    }

    pub(crate) fn max_for_ip(&self, peer: IpAddr) -> usize {
        self.per_ip_overrides.get(&peer).copied().unwrap_or(self.max_per_ip)
    }
}

fn rate_limit(limit: i32) -> Option<f64> {
    (limit < i32::MAX).then(|| f64::from(limit.max(1)))
}
