//! Parses JSON Web Tokens, which consist of a JSON header, JSON claims and a signature, each in
//! Base64.

use base64::Engine;
use serde_json::{Map, Value};

use super::TokenError;
use crate::base64_engines::LENIENT_URL_SAFE;

/// A JSON object.
pub(super) type JsonObject = Map<String, Value>;

/// A parsed JWT.
#[derive(Debug)]
pub(crate) struct Jwt<'a> {
    pub(super) header: JsonObject,
    pub(super) claims: JsonObject,
    /// The part of the token that the signature covers.
    pub(crate) signed: &'a str,
    pub(super) signature: Vec<u8>,
}

impl<'a> Jwt<'a> {
    pub(crate) fn read(text: &'a str) -> Result<Self, TokenError> {
        let parts: Vec<&str> = text.split('.').collect();
        let [header, claims, signature] = parts[..] else {
            return Err("the token does not consist of three dot-separated parts".into());
        };
        Ok(Self {
            header: object(header)?,
            claims: object(claims)?,
            signed: &text[..header.len() + 1 + claims.len()],
            signature: bytes(signature)?,
        })
    }

    /// Returns a time claim in milliseconds since the Unix epoch.
    pub(crate) fn time_ms(&self, claim: &str) -> Result<Option<i64>, TokenError> {
        match self.claims.get(claim) {
            None | Some(Value::Null) => Ok(None),
            Some(value) => match value.as_f64() {
                #[expect(
                    clippy::cast_possible_truncation,
                    reason = "the cast saturates for times that are out of range"
                )]
                Some(seconds) => Ok(Some((seconds * 1000.0) as i64)),
                None => Err(TokenError::Token(format!("the {claim} claim is not a number"))),
            },
        }
    }

    /// Returns a string claim.
    pub(super) fn text(&self, claim: &str) -> Option<&str> {
        self.claims.get(claim)?.as_str()
    }
}

fn bytes(part: &str) -> Result<Vec<u8>, TokenError> {
    LENIENT_URL_SAFE.decode(part).map_err(|_| "a part of the token is not valid Base64".into())
}

fn object(part: &str) -> Result<JsonObject, TokenError> {
    serde_json::from_slice(&bytes(part)?)
        .map_err(|_| "the token's header or payload is not a JSON object".into())
}
