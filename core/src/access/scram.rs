//! SCRAM credentials (RFC 5802). The password itself is never stored.

use alloc::vec::Vec;
use core::fmt;

use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256, Sha512};

/// Kafka's `ScramMechanism`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ScramMechanism {
    /// SCRAM-SHA-256.
    Sha256 = 1,
    /// SCRAM-SHA-512.
    Sha512 = 2,
}

impl ScramMechanism {
    /// All mechanisms.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// Converts from Kafka's numeric code.
    #[must_use]
    pub const fn from_code(code: i8) -> Option<Self> {
        match code {
            1 => Some(Self::Sha256),
            2 => Some(Self::Sha512),
            _ => None,
        }
    }

    /// Returns Kafka's numeric code.
    #[must_use]
    pub const fn code(self) -> i8 {
        self as i8
    }

    /// Returns the mechanism name used in the SASL handshake.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// The minimum iteration count.
    pub const ITERATIONS_MIN: i32 = 4_096;
    /// The maximum iteration count, which bounds a client's cost of authenticating.
    pub const ITERATIONS_MAX: i32 = 16_384;

    /// Hashes `data` with the mechanism's hash function.
    #[must_use]
    pub fn hash(self, data: &[u8]) -> Vec<u8> {
        match self {
            Self::Sha256 => Sha256::digest(data).to_vec(),
            Self::Sha512 => Sha512::digest(data).to_vec(),
        }
    }

    /// Computes an HMAC with the mechanism's hash function.
    #[must_use]
    pub fn hmac(self, key: &[u8], data: &[u8]) -> Vec<u8> {
        match self {
            Self::Sha256 => hmac::<Hmac<Sha256>>(key, data),
            Self::Sha512 => hmac::<Hmac<Sha512>>(key, data),
        }
    }

    /// Computes the salted password (`Hi` in RFC 5802).
    #[must_use]
    pub fn salted_password(self, password: &str, salt: &[u8], iterations: i32) -> Vec<u8> {
        let mut last = self.hmac(password.as_bytes(), &[salt, &[0, 0, 0, 1]].concat());
        let mut all = last.clone();
        for _ in 1..iterations {
            last = self.hmac(password.as_bytes(), &last);
            all.iter_mut().zip(&last).for_each(|(one, other)| *one ^= other);
        }
        all
    }
}

fn hmac<M: Mac + KeyInit>(key: &[u8], data: &[u8]) -> Vec<u8> {
    let mut mac = <M as KeyInit>::new_from_slice(key).expect("HMAC accepts keys of any length");
    mac.update(data);
    mac.finalize().into_bytes().to_vec()
}

/// The SCRAM credential that the broker stores in place of a password.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct ScramCredential {
    /// The salt that the password was hashed with.
    pub salt: Vec<u8>,
    /// The key that verifies the client's proof.
    pub stored_key: Vec<u8>,
    /// The key that the broker uses to authenticate itself to the client.
    pub server_key: Vec<u8>,
    /// The iteration count.
    pub iterations: i32,
}

impl ScramCredential {
    /// Derives a credential from a password.
    #[must_use]
    pub fn of_password(
        mechanism: ScramMechanism,
        salt: &[u8],
        password: &str,
        iterations: i32,
    ) -> Self {
        Self::of_salted(
            mechanism,
            salt,
            &mechanism.salted_password(password, salt, iterations),
            iterations,
        )
    }

    /// Derives a credential from a salted password, the form in which clients send it.
    #[must_use]
    pub fn of_salted(
        mechanism: ScramMechanism,
        salt: &[u8],
        salted_password: &[u8],
        iterations: i32,
    ) -> Self {
        let client_key = mechanism.hmac(salted_password, b"Client Key");
        Self {
            salt: salt.to_vec(),
            stored_key: mechanism.hash(&client_key),
            server_key: mechanism.hmac(salted_password, b"Server Key"),
            iterations,
        }
    }
}

/// Omits the keys so that they never appear in logs.
impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredential")
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}
