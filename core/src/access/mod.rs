//! ACLs, their evaluation (following Apache Kafka's `StandardAuthorizer`), SCRAM credentials and
//! delegation tokens.
//!
//! # Rules
//! * The state in this module is an image of the metadata log. It changes only in
//!   [`AccessImage::replay`].
//! * The driver authenticates a client and supplies its [`Principal`]. All authorization decisions
//!   are made by [`Authorizer`].

mod acl;
mod authorizer;
mod delegation_token;
mod host;
mod principal;
mod records;
mod scram;
#[cfg(test)]
mod tests;

use alloc::sync::Arc;

use verdict_collections::ChunkMap;

pub use self::acl::{
    Acl, AclFilter, CLUSTER_NAME, Operation, PatternFilter, PatternType, Permission, ResourceType,
};
pub use self::authorizer::{AclIndex, AclResource, Authorizer, RequestPrincipal};
pub use self::delegation_token::DelegationToken;
pub use self::host::is_host_pattern;
pub use self::principal::Principal;
pub use self::records::{AccessRecord, handles};
pub use self::scram::{ScramCredential, ScramMechanism};

/// The ACLs, SCRAM credentials and delegation tokens recorded in the metadata log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct AccessImage {
    /// The ACLs.
    pub acls: AclIndex,
    users: ChunkMap<(Arc<str>, ScramMechanism), ScramCredential>,
    tokens: ChunkMap<Arc<str>, DelegationToken>,
}

impl AccessImage {
    /// Creates an image with no ACLs and no credentials.
    #[must_use]
    pub const fn new() -> Self {
        Self { acls: AclIndex::new(), users: ChunkMap::new(), tokens: ChunkMap::new() }
    }

    /// Applies a persisted record.
    pub fn replay(&mut self, record: AccessRecord) {
        match record {
            AccessRecord::Acl { id, acl } => self.acls.insert(id, acl),
            AccessRecord::RemoveAcl { id } => self.acls.remove(id),
            AccessRecord::Scram { user, mechanism, credential } => {
                self.users.insert((user, mechanism), credential);
            }
            AccessRecord::RemoveScram { user, mechanism } => {
                self.users.remove(&(user, mechanism));
            }
            AccessRecord::Token(token) => drop(self.tokens.insert(token.id.clone(), token)),
            AccessRecord::RemoveToken { id } => drop(self.tokens.remove(&id)),
        }
    }

    /// Returns a user's SCRAM credential for the given mechanism.
    #[must_use]
    pub fn scram(&self, user: &str, mechanism: ScramMechanism) -> Option<&ScramCredential> {
        self.users.get(&(Arc::from(user), mechanism))
    }

    pub(crate) fn token(&self, id: &str) -> Option<&DelegationToken> {
        self.tokens.get(id)
    }

    /// Returns all delegation tokens in order of id, including expired ones that have not been
    /// removed yet.
    pub fn tokens(&self) -> impl ExactSizeIterator<Item = &DelegationToken> {
        self.tokens.values()
    }

    /// Returns all SCRAM credentials, ordered by user name and mechanism.
    pub fn scram_users(
        &self,
    ) -> impl Iterator<Item = (&Arc<str>, ScramMechanism, &ScramCredential)> {
        self.users.iter().map(|((user, mechanism), credential)| (user, *mechanism, credential))
    }
}
