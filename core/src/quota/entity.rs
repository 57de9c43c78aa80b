//! The entities that a quota can apply to.

use alloc::sync::Arc;
use alloc::vec::Vec;

/// The name of one component of a quota entity.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaEntityName {
    /// The default, which applies to every name without its own quota.
    Default,
    /// A specific name.
    Is(Arc<str>),
}

/// A quota entity: a user, a client id, both, or an IP address.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QuotaEntity {
    /// The user.
    pub user: Option<QuotaEntityName>,
    /// The client id.
    pub client_id: Option<QuotaEntityName>,
    /// The IP address.
    pub address: Option<QuotaEntityName>,
}

/// Kafka's entity type names.
const USER: &str = "user";
const CLIENT_ID: &str = "client-id";
const ADDRESS: &str = "ip";

impl QuotaEntity {
    /// Returns the component with the given entity type, or `None` if the type is unknown.
    pub(crate) fn part_mut(&mut self, kind: &str) -> Option<&mut Option<QuotaEntityName>> {
        match kind {
            USER => Some(&mut self.user),
            CLIENT_ID => Some(&mut self.client_id),
            ADDRESS => Some(&mut self.address),
            _ => None,
        }
    }

    /// Returns the components that are set, each with Kafka's entity type name.
    #[must_use]
    pub fn parts(&self) -> Vec<(&'static str, &QuotaEntityName)> {
        let all = [(USER, &self.user), (CLIENT_ID, &self.client_id), (ADDRESS, &self.address)];
        all.into_iter().filter_map(|(kind, name)| Some((kind, name.as_ref()?))).collect()
    }
}
