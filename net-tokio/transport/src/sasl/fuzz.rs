//! Fuzz targets for input from unauthenticated clients and for security configuration.

use super::oauthbearer;
use super::oauthbearer::jwk;
use super::oauthbearer::jwt::Jwt;
use super::scram::ClientFirstMessage;
use crate::placeholders::ResolvedValue;
use crate::{jaas, principal_mapper, tls};

/// Parses arbitrary bytes as the value of `sasl.jaas.config`, and as a JAAS file.
pub fn jaas(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    drop(jaas::read_file(&text));
    drop(ResolvedValue::literal(&text).check_jaas());
    if let Ok(module) = jaas::read(&text) {
        assert!(text.contains(';'), "an entry ends with a semicolon: {module:?}");
    }
}

/// Parses arbitrary bytes as a SCRAM client-first message.
pub fn scram(data: &[u8]) {
    if let Some(first) = ClientFirstMessage::read(data) {
        assert!(data.starts_with(b"n,") && !first.user.is_empty(), "{first:?}");
    }
}

/// Parses arbitrary bytes as an OAUTHBEARER client message, a JWT and a JWKS.
pub fn token(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let jwt = oauthbearer::read(data).map_or(&*text, |(_, token)| token);
    if let Ok(token) = Jwt::read(jwt) {
        assert!(jwt.starts_with(token.signed));
        token.time_ms("exp").unwrap_or_default();
    }
    jwk::JsonWebKeySet::read(&text).unwrap_or_default();
}

/// Parses arbitrary bytes as `ssl.principal.mapping.rules` and a certificate subject.
pub fn rules(data: &[u8]) {
    principal_mapper::fuzz(data);
}

/// Parses arbitrary bytes as a PKCS#12, JKS or PEM file.
pub fn store(data: &[u8]) {
    tls::fuzz(data);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn fuzz_targets_accept_arbitrary_input(data: Vec<u8>, text in "[ -~\n]*") {
            for body in [jaas, scram, token, rules, store] {
                body(&data);
                body(text.as_bytes());
            }
        }
    }
}
