//! Verifies token signatures. Algorithms are identified by their JSON Web Algorithms names.

use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, ECDSA_P521_SHA512_FIXED, ED25519,
    RSA_PKCS1_2048_8192_SHA256, RSA_PKCS1_2048_8192_SHA384, RSA_PKCS1_2048_8192_SHA512,
    RSA_PSS_2048_8192_SHA256, RSA_PSS_2048_8192_SHA384, RSA_PSS_2048_8192_SHA512,
    RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};

/// A public key for verifying signatures.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PublicKey {
    /// The modulus and exponent, without leading zeros.
    Rsa {
        modulus: Vec<u8>,
        exponent: Vec<u8>,
    },
    /// An uncompressed point, as for the other NIST curves.
    P256(Vec<u8>),
    P384(Vec<u8>),
    P521(Vec<u8>),
    Ed25519(Vec<u8>),
}

impl PublicKey {
    /// Returns whether `signature` is a valid signature of `text` for this key.
    pub(crate) fn verify(&self, algorithm: &str, text: &[u8], signature: &[u8]) -> bool {
        let checked = |kind: &'static dyn VerificationAlgorithm, key: &[u8]| {
            UnparsedPublicKey::new(kind, key).verify(text, signature)
        };
        let result = match (self, algorithm) {
            (Self::Rsa { modulus, exponent }, _) => {
                let kind = match algorithm {
                    "RS256" => &RSA_PKCS1_2048_8192_SHA256,
                    "RS384" => &RSA_PKCS1_2048_8192_SHA384,
                    "RS512" => &RSA_PKCS1_2048_8192_SHA512,
                    "PS256" => &RSA_PSS_2048_8192_SHA256,
                    "PS384" => &RSA_PSS_2048_8192_SHA384,
                    "PS512" => &RSA_PSS_2048_8192_SHA512,
                    _ => return false,
                };
                RsaPublicKeyComponents { n: modulus, e: exponent }.verify(kind, text, signature)
            }
            (Self::P256(point), "ES256") => checked(&ECDSA_P256_SHA256_FIXED, point),
            (Self::P384(point), "ES384") => checked(&ECDSA_P384_SHA384_FIXED, point),
            (Self::P521(point), "ES512") => checked(&ECDSA_P521_SHA512_FIXED, point),
            (Self::Ed25519(key), "EdDSA" | "Ed25519") => checked(&ED25519, key),
            _ => return false,
        };
        result.is_ok()
    }
}
