//! The HMACs of delegation tokens. As in Kafka, a token's HMAC is the HMAC-SHA-512 of its id under
//! `delegation.token.secret.key`, so imported and exported tokens stay valid.

use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{MetadataImage, SUPPORTED_FEATURES};
use crate::access::ScramMechanism::{Sha256, Sha512};
use crate::access::{AccessRecord, DelegationToken};

/// `metadata.version` 3.6-IV2, the first that has delegation token records.
const METADATA_VERSION_MIN: i16 = 14;

impl MetadataImage {
    fn token_secret_key(&self) -> Option<&str> {
        let key = self.config.static_configs.get("delegation.token.secret.key");
        key.map(|key| &**key).filter(|key| !key.is_empty())
    }

    /// Returns whether Kafka could read a delegation token record from this log after an export.
    pub(crate) fn supports_token_records(&self) -> bool {
        self.features
            .get(SUPPORTED_FEATURES[0].name)
            .is_none_or(|level| *level >= METADATA_VERSION_MIN)
    }

    /// Returns the HMAC of a token, or `None` if delegation tokens are disabled.
    pub(crate) fn token_hmac(&self, id: &str) -> Option<Vec<u8>> {
        Some(Sha512.hmac(self.token_secret_key()?.as_bytes(), id.as_bytes()))
    }

    pub(crate) fn token_by_hmac(&self, hmac: &[u8]) -> Option<&DelegationToken> {
        self.access.token(self.token_ids.get(&Sha256.hash(hmac))?)
    }

    pub(crate) fn new_token_id(&mut self) -> Arc<str> {
        self.ids.next_id().to_kafka().to_string().into()
    }

    /// Updates `token_ids` for a record that is about to be replayed.
    pub(super) fn index_token(&mut self, record: &AccessRecord) {
        let (id, exists) = match record {
            AccessRecord::Token(token) => (&token.id, true),
            AccessRecord::RemoveToken { id } => (id, false),
            _ => return,
        };
        let Some(digest) = self.token_hmac(id).map(|hmac| Sha256.hash(&hmac)) else { return };
        if exists {
            self.token_ids.insert(digest, id.clone());
        } else {
            self.token_ids.remove(&digest);
        }
    }
}
