//! JSON Web Tokens: three parts in Base64, of which two are JSON.

use base64::Engine;
use serde_json::{Map, Value};

use super::Invalid;
use crate::base64_engines::OF_TOKENS;

/// An object of JSON.
pub(super) type Object = Map<String, Value>;

/// A token, taken apart.
#[derive(Debug)]
pub(crate) struct Token<'a> {
    pub(super) header: Object,
    pub(super) claims: Object,
    /// The bytes that the signature is of.
    pub(crate) signed: &'a str,
    pub(super) signature: Vec<u8>,
}

impl<'a> Token<'a> {
    pub(crate) fn read(text: &'a str) -> Result<Self, Invalid> {
        let parts: Vec<&str> = text.split('.').collect();
        let [header, claims, signature] = parts[..] else {
            return Err("it does not have three parts".into());
        };
        Ok(Self {
            header: object(header)?,
            claims: object(claims)?,
            signed: &text[..header.len() + 1 + claims.len()],
            signature: bytes(signature)?,
        })
    }

    /// A time that it has, in ms since 1970.
    pub(crate) fn time_ms(&self, claim: &str) -> Result<Option<i64>, Invalid> {
        match self.claims.get(claim) {
            None | Some(Value::Null) => Ok(None),
            Some(value) => match value.as_f64() {
                #[expect(
                    clippy::cast_possible_truncation,
                    reason = "a time beyond all is the last"
                )]
                Some(seconds) => Ok(Some((seconds * 1000.0) as i64)),
                None => Err(Invalid::Token(format!("its {claim} is no time"))),
            },
        }
    }

    /// A text that it has.
    pub(super) fn text(&self, claim: &str) -> Option<&str> {
        self.claims.get(claim)?.as_str()
    }
}

fn bytes(part: &str) -> Result<Vec<u8>, Invalid> {
    OF_TOKENS.decode(part).map_err(|_| "a part of it is no Base64".into())
}

fn object(part: &str) -> Result<Object, Invalid> {
    serde_json::from_slice(&bytes(part)?).map_err(|_| "a part of it is no JSON object".into())
}
