//! OAUTHBEARER (RFC 7628): a client shows a token that says who it is.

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

/// Who checks tokens.
#[derive(Debug)]
pub enum Validator {
    /// Takes only those that somebody known has signed.
    Signed(Signed),
    /// Takes what tokens say of themselves, for tests.
    Unsigned(Unsigned),
}

/// What a token says that holds.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Claims {
    pub(super) user: String,
    /// When it ends, in ms since 1970.
    pub(super) ends_at_ms: i64,
}

/// Why a token is refused.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Invalid {
    /// For the log: why.
    Token(String),
    /// It lacks one of these scopes.
    Scope(String),
}

impl From<&str> for Invalid {
    fn from(reason: &str) -> Self {
        Self::Token(reason.to_owned())
    }
}

/// One login.
#[derive(Debug, Default)]
pub(crate) struct Bearer {
    /// What the client was told of its last token. It is to confirm that before it is refused.
    told: Option<String>,
}

/// What a client sends to confirm that it was told.
const CONFIRMATION: &[u8] = b"\x01";

static MESSAGE: LazyLock<Regex> = LazyLock::new(|| {
    let name = r"(?:[\x01-\x7f&&[^=,]]|=2C|=3D)+";
    let pairs = r"(?:[A-Za-z]+=[\x21-\x7e \t\r\n]+\x01)*";
    Regex::new(&format!(r"\An,(?:a=({name}))?,\x01({pairs})\x01\z")).expect("a constant pattern")
});
static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"\A([0-9A-Za-z_]+) +([-_.a-zA-Z0-9]+)\z").expect("a constant pattern")
});

/// Whom a client means to act as, and its token.
pub(crate) fn read(message: &[u8]) -> Option<(&str, &str)> {
    let found = MESSAGE.captures(std::str::from_utf8(message).ok()?)?;
    let mut pairs = found.get(2)?.as_str().rsplit('\x01').filter_map(|pair| pair.split_once('='));
    // Of two the last one counts.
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
                        tracing::info!(reason, "refused a token");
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
    fn a_token_is_found_where_clients_put_it() {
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
        fn any_message_is_read_or_refused(text: String) {
            read(text.as_bytes());
            read(format!("n,,\x01auth=Bearer {text}\x01\x01").as_bytes());
        }
    }
}
