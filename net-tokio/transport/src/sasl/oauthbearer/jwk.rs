//! JSON Web Keys and the verification of token signatures with them.

use base64::Engine;
use serde_json::Value;

use super::jwt::{JsonObject, Jwt};
use crate::base64_engines::LENIENT_URL_SAFE;
use crate::tls::PublicKey;

/// A public key for verifying signatures.
#[derive(Debug, PartialEq, Eq)]
struct JsonWebKey {
    id: Option<String>,
    /// The only algorithm that the key may be used with, if the JWK specifies one.
    algorithm: Option<String>,
    material: PublicKey,
}

/// The reason why a JWKS document cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JwksError {
    /// Reading the file or fetching the URL failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    InvalidJson(#[from] serde_json::Error),
    #[error("the JWKS document has no `keys` array")]
    MissingKeys,
    #[error("the JWKS document contains no supported signature key")]
    NoSupportedKey,
}

/// The keys of an issuer.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct JsonWebKeySet(Vec<JsonWebKey>);

impl JsonWebKeySet {
    /// Parses a JWKS document. Keys of unsupported types or for other purposes are skipped.
    pub(crate) fn read(text: &str) -> Result<Self, JwksError> {
        let set: Value = serde_json::from_str(text)?;
        let keys = set.get("keys").and_then(Value::as_array).ok_or(JwksError::MissingKeys)?;
        let usable: Vec<JsonWebKey> =
            keys.iter().filter_map(Value::as_object).filter_map(JsonWebKey::read).collect();
        if usable.is_empty() {
            return Err(JwksError::NoSupportedKey);
        }
        Ok(Self(usable))
    }

    /// Returns whether a key of this set signed the token, or `None` if the token's key id is not
    /// in the set.
    pub(super) fn verify(&self, token: &Jwt<'_>) -> Option<bool> {
        let key_id = token.header.get("kid").and_then(Value::as_str);
        let is_candidate = |key: &&JsonWebKey| key_id.is_none() || key.id.as_deref() == key_id;
        let mut candidates = self.0.iter().filter(is_candidate).peekable();
        candidates.peek()?;
        let algorithm = token.header.get("alg").and_then(Value::as_str).unwrap_or_default();
        Some(candidates.any(|key| key.verify(algorithm, token)))
    }
}

impl JsonWebKey {
    fn read(object: &JsonObject) -> Option<Self> {
        let text = |name: &str| object.get(name).and_then(Value::as_str);
        let bytes = |name: &str| LENIENT_URL_SAFE.decode(text(name)?).ok();
        if text("use").is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let allows_verify = |operations: &Value| {
            operations.as_array().is_some_and(|all| all.iter().any(|it| it == "verify"))
        };
        if !object.get("key_ops").is_none_or(allows_verify) {
            return None;
        }
        // An uncompressed point. Both coordinates must have their full length.
        let point = |half: usize| {
            let x = bytes("x")?;
            let y = bytes("y")?;
            (x.len() == half && y.len() == half).then(|| [&[4], &*x, &*y].concat())
        };
        let material = match (text("kty")?, text("crv")) {
            ("RSA", _) => {
                let unsigned = |name| {
                    let number: Vec<u8> = bytes(name)?;
                    Some(number.into_iter().skip_while(|byte| *byte == 0).collect())
                };
                PublicKey::Rsa { modulus: unsigned("n")?, exponent: unsigned("e")? }
            }
            ("EC", Some("P-256")) => PublicKey::P256(point(32)?),
            ("EC", Some("P-384")) => PublicKey::P384(point(48)?),
            ("EC", Some("P-521")) => PublicKey::P521(point(66)?),
            ("OKP", Some("Ed25519")) => PublicKey::Ed25519(bytes("x")?),
            _ => return None,
        };
        let owned = |name| text(name).map(str::to_owned);
        Some(Self { id: owned("kid"), algorithm: owned("alg"), material })
    }

    fn verify(&self, algorithm: &str, token: &Jwt<'_>) -> bool {
        if self.algorithm.as_ref().is_some_and(|only| only != algorithm) {
            return false;
        }
        self.material.verify(algorithm, token.signed.as_bytes(), &token.signature)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_whose_operations_exclude_verify_is_skipped() {
        let is_usable = |operations: &str| {
            let key = format!(
                r#"{{"kty": "OKP", "crv": "Ed25519", "x": "AAAA", "key_ops": {operations}}}"#
            );
            JsonWebKeySet::read(&format!(r#"{{"keys": [{key}]}}"#)).is_ok()
        };
        let operations = [r#"["sign", "verify"]"#, r#"["encrypt"]"#, "[]", r#""verify""#];
        assert_eq!(operations.map(is_usable), [true, false, false, false]);
    }
}
