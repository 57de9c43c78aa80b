//! SASL/OAUTHBEARER (RFC 7628): the client authenticates with a bearer token.

pub(crate) mod jwk;
pub(crate) mod jwks_source;
pub(crate) mod jwt;
pub(crate) mod jwt_validator;
pub(crate) mod unsecured;

use std::sync::LazyLock;

use regex::Regex;

use self::jwt_validator::JwtValidator;
use self::unsecured::UnsecuredValidator;
use super::{Authenticated, AuthenticationError, SaslStep};

/// The validator for bearer tokens.
#[derive(Debug)]
pub enum TokenValidator {
    /// Accepts only tokens that are signed by a trusted key.
    Signed(JwtValidator),
    /// Accepts unsigned tokens. For testing only.
    Unsigned(UnsecuredValidator),
}

/// The claims of a valid token.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TokenClaims {
    pub(super) user: String,
    /// The expiry time in milliseconds since the Unix epoch.
    pub(super) expires_at_ms: i64,
}

/// The reason why a token is rejected.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum TokenError {
    /// The token is invalid. The reason is logged but not sent to the client.
    Token(String),
    /// The token lacks one of these required scopes.
    Scope(String),
}

impl From<&str> for TokenError {
    fn from(reason: &str) -> Self {
        Self::Token(reason.to_owned())
    }
}

/// The state of one OAUTHBEARER exchange.
#[derive(Debug, Default)]
pub(crate) struct BearerExchange {
    /// The error that was sent as a challenge. The client must acknowledge it before authentication
    /// fails.
    sent_error: Option<String>,
}

/// The message with which a client acknowledges an error challenge.
const ERROR_ACK: &[u8] = b"\x01";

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
    let (_, auth) = pairs.find(|(name, _)| *name == "auth")?;
    let (_, [scheme, token]) = TOKEN.captures(auth)?.extract();
    let authorization_id = found.get(1).map_or("", |name| name.as_str());
    scheme.eq_ignore_ascii_case("bearer").then_some((authorization_id, token))
}

impl BearerExchange {
    pub(super) fn respond(
        &mut self,
        message: &[u8],
        validator: &TokenValidator,
        now_ms: i64,
    ) -> Result<SaslStep, AuthenticationError> {
        if let Some(error_json) = self.sent_error.take()
            && message == ERROR_ACK
        {
            return Err(AuthenticationError::Message(error_json));
        }
        let (authorization_id, token) = read(message).ok_or(AuthenticationError::Hidden)?;
        let claims = match validator {
            TokenValidator::Signed(signed) => signed.check(token, now_ms),
            TokenValidator::Unsigned(unsigned) => unsigned.check(token, now_ms),
        };
        let TokenClaims { user, expires_at_ms } = match claims {
            Ok(claims) => claims,
            Err(error) => {
                let error_json = match error {
                    TokenError::Token(reason) => {
                        tracing::info!(reason, "rejected OAUTHBEARER token");
                        r#"{"status":"invalid_token"}"#.to_owned()
                    }
                    TokenError::Scope(scope) => {
                        format!(r#"{{"status":"insufficient_scope", "scope":"{scope}"}}"#)
                    }
                };
                self.sent_error = Some(error_json.clone());
                return Ok(SaslStep::Challenge(error_json.into_bytes()));
            }
        };
        if !authorization_id.is_empty() && authorization_id != user {
            return Err(AuthenticationError::Message(format!(
                "Authentication failed: Client requested an authorization id ({authorization_id}) that is \
                 different from the token's principal name ({user})"
            )));
        }
        Ok(SaslStep::Complete(Authenticated {
            is_delegation_token: false,
            answer: Vec::new(),
            user,
            ends_at_ms: Some(expires_at_ms),
        }))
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
