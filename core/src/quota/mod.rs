//! Client quotas: the limits, the entities that they apply to, and throttle times.
//!
//! The limits are an image of the metadata log ([`ClientQuotas`]). Usage is tracked separately
//! ([`QuotaMeters`]) and, as in Apache Kafka, only in memory.

mod entity;
mod meter;
mod record;

use alloc::collections::BTreeMap;
use alloc::sync::Arc;

pub use self::entity::{QuotaEntity, QuotaEntityName};
pub use self::meter::{QuotaEntityKey, QuotaMeters, QuotaWindow};
pub use self::record::{QUOTA, QuotaRecord};

/// The type of a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaKey {
    /// The bytes per second that a client may produce.
    ProducerByteRate,
    /// The bytes per second that a client may fetch.
    ConsumerByteRate,
    /// The share of request handler time that a client may use, in percent.
    RequestPercentage,
    /// The partitions per second that a client may create and delete.
    ControllerMutationRate,
    /// The connections per second that an IP address may open.
    ConnectionCreationRate,
}

impl QuotaKey {
    /// All quota types.
    pub const ALL: [Self; 5] = [
        Self::ProducerByteRate,
        Self::ConsumerByteRate,
        Self::RequestPercentage,
        Self::ControllerMutationRate,
        Self::ConnectionCreationRate,
    ];

    /// Returns Kafka's config key for the quota.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::ProducerByteRate => "producer_byte_rate",
            Self::ConsumerByteRate => "consumer_byte_rate",
            Self::RequestPercentage => "request_percentage",
            Self::ControllerMutationRate => "controller_mutation_rate",
            Self::ConnectionCreationRate => "connection_creation_rate",
        }
    }

    /// Returns whether the quota applies to IP addresses rather than users and client ids.
    #[must_use]
    pub(crate) const fn applies_to_addresses(self) -> bool {
        matches!(self, Self::ConnectionCreationRate)
    }

    /// Returns the maximum value of an integer quota, or `None` if the quota may be fractional.
    #[must_use]
    pub(crate) const fn integer_max(self) -> Option<f64> {
        match self {
            Self::ProducerByteRate | Self::ConsumerByteRate => Some(i64::MAX as f64),
            Self::ConnectionCreationRate => Some(i32::MAX as f64),
            Self::RequestPercentage | Self::ControllerMutationRate => None,
        }
    }
}

/// A quota value, stored as its bit pattern so that images can be compared for equality.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct QuotaLimit(u64);

impl QuotaLimit {
    /// Creates a limit with the given value.
    #[must_use]
    pub const fn new(value: f64) -> Self {
        Self(value.to_bits())
    }

    /// Returns the value.
    #[must_use]
    pub const fn value(self) -> f64 {
        f64::from_bits(self.0)
    }
}

/// The maximum number of bytes of a client id that are used. Clients choose their ids, and the
/// meters store them.
const CLIENT_ID_BYTES_MAX: usize = 256;

/// All configured quotas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ClientQuotas(BTreeMap<QuotaEntity, BTreeMap<Arc<str>, QuotaLimit>>);

impl ClientQuotas {
    pub(crate) fn configured(&self, entity: &QuotaEntity, key: &str) -> Option<f64> {
        Some(self.0.get(entity)?.get(key)?.value())
    }

    /// Creates an image with no quotas.
    #[must_use]
    pub const fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Applies a persisted record.
    pub fn replay(&mut self, record: QuotaRecord) {
        let QuotaRecord { entity, key, value } = record;
        match value {
            Some(value) => drop(self.0.entry(entity).or_default().insert(key, value)),
            None => {
                let Some(limits) = self.0.get_mut(&entity) else { return };
                limits.remove(&key);
                if limits.is_empty() {
                    self.0.remove(&entity);
                }
            }
        }
    }

    /// Returns whether no quota is configured.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns each entity with its quotas.
    pub fn iter(&self) -> impl Iterator<Item = (&QuotaEntity, &BTreeMap<Arc<str>, QuotaLimit>)> {
        self.0.iter()
    }

    /// Returns the quota that applies to a client, and the key under which its usage is tracked.
    ///
    /// The precedence follows Kafka: the user, then the default user, then no user. Within each,
    /// the client id comes before the default client id, and that before no client id.
    #[must_use]
    pub fn of(&self, key: QuotaKey, user: &str, client_id: &str) -> Option<(QuotaEntityKey, f64)> {
        // Client ids that differ only after this prefix share a quota.
        let client_id = &client_id[..client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX)];
        let named = |name: &str| Some(QuotaEntityName::Is(Arc::from(name)));
        let users = [named(user), Some(QuotaEntityName::Default)];
        let clients = [named(client_id), Some(QuotaEntityName::Default), None];
        let user_candidates =
            users.iter().flat_map(|user| clients.iter().map(move |id| (user, id)));
        let client_candidates = clients[..2].iter().map(|id| (&None, id));
        user_candidates.chain(client_candidates).find_map(|(of_user, of_client)| {
            let entity =
                QuotaEntity { user: of_user.clone(), client_id: of_client.clone(), address: None };
            let limit = self.0.get(&entity)?.get(key.name())?;
            let entity_key = QuotaEntityKey {
                user: of_user.is_some().then(|| Arc::from(user)),
                client_id: of_client.is_some().then(|| Arc::from(client_id)),
            };
            Some((entity_key, limit.value()))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_specific_quota_takes_precedence() {
        let name = |name: &str| match name {
            "" => None,
            "<default>" => Some(QuotaEntityName::Default),
            name => Some(QuotaEntityName::Is(Arc::from(name))),
        };
        // In increasing precedence: each quota overrides those before it.
        let table = [
            ("", "<default>", (false, true)),
            ("", "app", (false, true)),
            ("<default>", "", (true, false)),
            ("<default>", "<default>", (true, true)),
            ("<default>", "app", (true, true)),
            ("bob", "", (true, false)),
            ("bob", "<default>", (true, true)),
            ("bob", "app", (true, true)),
        ];
        let mut quotas = ClientQuotas::new();
        let key = QuotaKey::ProducerByteRate;
        assert!(quotas.of(key, "bob", "app").is_none());
        for (at, (user, client_id, (of_user, of_client))) in (1_u32..).zip(table) {
            let entity =
                QuotaEntity { user: name(user), client_id: name(client_id), address: None };
            let value = Some(QuotaLimit::new(f64::from(at)));
            quotas.replay(QuotaRecord { entity, key: Arc::from(key.name()), value });
            let (entity_key, limit) = quotas.of(key, "bob", "app").expect("a quota applies");
            assert!((limit - f64::from(at)).abs() < 0.1, "{user} {client_id}");
            assert_eq!(
                (entity_key.user.is_some(), entity_key.client_id.is_some()),
                (of_user, of_client)
            );
        }
        assert!(quotas.of(QuotaKey::ConsumerByteRate, "bob", "app").is_none());
    }
}
