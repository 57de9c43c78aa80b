//! Delegation tokens (KIP-48, KIP-373).

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::Principal;

/// A delegation token without its HMAC (Kafka's `TokenInformation`). The HMAC is never stored,
/// because a broker derives it from the id. Times are in milliseconds since the Unix epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DelegationToken {
    /// The token id, which a client sends as its SCRAM user name.
    pub id: Arc<str>,
    /// The principal of a client that authenticates with the token.
    pub owner: Principal,
    /// The principal that created the token.
    pub requester: Principal,
    /// The principals that may renew and expire the token, in addition to the owner.
    pub renewers: Vec<Principal>,
    /// The time of creation.
    pub issued_ms: i64,
    /// The time beyond which the token cannot be renewed.
    pub max_ms: i64,
    /// The time at which the token expires unless it is renewed.
    pub expiry_ms: i64,
}

impl DelegationToken {
    pub(crate) const fn is_expired(&self, now_ms: i64) -> bool {
        self.expiry_ms < now_ms || self.max_ms < now_ms
    }

    /// Returns whether `principal` may renew and expire the token. As in Kafka, the requester may not.
    pub(crate) fn is_renewable_by(&self, principal: &Principal) -> bool {
        self.owner == *principal || self.renewers.contains(principal)
    }

    /// Returns the owner, the requester and the renewers.
    pub(crate) fn principals(&self) -> impl Iterator<Item = &Principal> {
        [&self.owner, &self.requester].into_iter().chain(&self.renewers)
    }
}
