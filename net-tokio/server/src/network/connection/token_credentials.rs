//! Derives and caches the SCRAM credentials of delegation tokens.
//!
//! A derivation takes milliseconds, and all workers of a job connect with the same token. The cache
//! does not decide whether a token is valid: every authentication checks that with the node.

use std::sync::{Mutex, PoisonError};

use base64::Engine;
use verdict_collections::ChunkMap;
use verdict_core::access::{ScramCredential, ScramMechanism};
use verdict_transport::base64_engines::LENIENT;

/// The number of credentials at which the cache is cleared.
const CREDENTIALS_MAX: usize = 10_000;

/// The credentials by token id and mechanism. The HMAC of an id is fixed while the broker runs.
#[derive(Default)]
pub(super) struct TokenCredentialCache(Mutex<ChunkMap<(String, ScramMechanism), ScramCredential>>);

impl TokenCredentialCache {
    /// Returns the credential of a token, whose password is its HMAC in Base64.
    pub(super) fn get_or_derive(
        &self,
        mechanism: ScramMechanism,
        id: &str,
        hmac: &[u8],
    ) -> ScramCredential {
        let key = (id.to_owned(), mechanism);
        let lock = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(credential) = lock().get(&key) {
            return credential.clone();
        }
        // A salt only has to be unique, which the id is.
        let credential = ScramCredential::of_password(
            mechanism,
            id.as_bytes(),
            &LENIENT.encode(hmac),
            ScramMechanism::ITERATIONS_MIN,
        );
        let mut credentials = lock();
        if credentials.len() >= CREDENTIALS_MAX {
            credentials.clear();
        }
        credentials.insert(key, credential.clone());
        credential
    }
}
