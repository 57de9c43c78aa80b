//! SASL/OAUTHBEARER (RFC 7628): the client authenticates with a bearer token.

pub(crate) mod jwk;
pub(crate) mod jwks_source;
pub(crate) mod jwt;
pub(crate) mod jwt_validator;
pub(crate) mod unsecured;

use std::sync::LazyLock;

use regex::Regex;

use self::jwt_validator::Signed;
use self::unsecured::Unsigned;
use super::{Passed, Refused, Step};

/// The validator for bearer tokens.
#[derive(Debug)]
pub enum Validator {
    /// Accepts only tokens that are signed by a trusted key.
    Signed(Signed),
    /// Accepts unsigned tokens. For testing only.
    Unsigned(Unsigned),
}

/// The claims of a valid token.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Claims {
    pub(super) user: String,
    /// The expiry time in milliseconds since the Unix epoch.
    pub(super) ends_at_ms: i64,
}

/// The reason why a token is rejected.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Invalid {
    /// The token is invalid. The reason is logged but not sent to the client.
    Token(String),
    /// The token lacks one of these required scopes.
    Scope(String),
}

impl From<&str> for Invalid {
    fn from(reason: &str) -> Self {
        Self::Token(reason.to_owned())
    }
}

/// The state of one OAUTHBEARER exchange.
#[derive(Debug, Default)]
pub(crate) struct Bearer {
    /// The error that was sent as a challenge. The client must acknowledge it before authentication
    /// fails.
    told: Option<String>,
}

/// The message with which a client acknowledges an error challenge.
const CONFIRMATION: &[u8] = b"\x01";

static MESSAGE: LazyLock<Regex> = LazyLock::new(|| {
    let name = r"(?:[\x01-\x7f&&[^=,]]|=2C|=3D)+";
    let pairs = r"(?:[A-Za-z]+=[\x21-\x7e \t\r\n]+\x01)*";
    Regex::new(&format!(r"\An,(?:a=({name}))?,\x01({pairs})\x01\z")).expect("the pattern is valid")
});
static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"\A([0-9A-Za-z_]+) +([-_.a-zA-Z0-9]+)\z").expect("the pattern is valid")
});

/// Parses a client's initial message and returns the authorization id and the token.
pub(crate) fn read(message: &[u8]) -> Option<(&str, &str)> {
    let found = MESSAGE.captures(std::str::from_utf8(message).ok()?)?;
    let mut pairs = found.get(2)?.as_str().rsplit('\x01').filter_map(|pair| pair.split_once('='));
    // If the key occurs several times, the last one wins.
    let (_, shown) = pairs.find(|(name, _)| *name == "auth")?;
    let (_, [scheme, token]) = TOKEN.captures(shown)?.extract();
    let acts_as = found.get(1).map_or("", |name| name.as_str());
    scheme.eq_ignore_ascii_case("bearer").then_some((acts_as, token))
}

impl Bearer {
    pub(super) fn respond(
        &mut self,
        message: &[u8],
        validator: &Validator,
        now_ms: i64,
    ) -> Result<Step, Refused> {
        if let Some(told) = self.told.take().filter(|_| message == CONFIRMATION) {
            return Err(Refused::Told(told));
        }
        let (acts_as, token) = read(message).ok_or(Refused::Hidden)?;
        let claims = match validator {
            Validator::Signed(signed) => signed.check(token, now_ms),
            Validator::Unsigned(unsigned) => unsigned.check(token, now_ms),
        };
        let Claims { user, ends_at_ms } = match claims {
            Ok(claims) => claims,
            Err(invalid) => {
                let told = match invalid {
                    Invalid::Token(reason) => {
                        tracing::info!(reason, "rejected OAUTHBEARER token");
                        r#"{"status":"invalid_token"}"#.to_owned()
                    }
                    Invalid::Scope(scope) => {
                        format!(r#"{{"status":"insufficient_scope", "scope":"{scope}"}}"#)
                    }
                };
                self.told = Some(told.clone());
                return Ok(Step::Challenge(told.into_bytes()));
            }
        };
        if !acts_as.is_empty() && acts_as != user {
            return Err(Refused::Told(format!(
                "Authentication failed: Client requested an authorization id ({acts_as}) that is \
                 different from the token's principal name ({user})"
            )));
        }
        Ok(Step::Passed(Passed { answer: Vec::new(), user, ends_at_ms: Some(ends_at_ms) }))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn token_is_extracted_from_the_initial_client_message() {
        for (message, expected) in [
            ("n,,\x01auth=Bearer a.b.c\x01\x01", Some(("", "a.b.c"))),
            (
                "n,a=olga,\x01host=h\x01auth=bearer  a.b.c\x01port=1\x01\x01",
                Some(("olga", "a.b.c")),
            ),
            ("n,,\x01auth=Basic a.b.c\x01\x01", None),
            ("n,,\x01auth=Bearer \x01\x01", None),
            ("n,,\x01host=h\x01\x01", None),
            ("n,,\x01auth=Bearer a.b.c\x01", None),
            ("y,,\x01auth=Bearer a.b.c\x01\x01", None),
        ] {
            assert_eq!(read(message.as_bytes()), expected, "{message:?}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_message_does_not_panic(text: String) {
            read(text.as_bytes());
            read(format!("n,,\x01auth=Bearer {text}\x01\x01").as_bytes());
        }
    }
}
