//! The client side of SASL: PLAIN, and SCRAM (RFC 5802) with verification of the server signature.

use base64::Engine;
use verdict_core::access::{ScramCredential, ScramMechanism};
use verdict_transport::base64_engines::LENIENT;
use verdict_transport::config_error::InvalidConfig;
use verdict_transport::entropy::entropy;
use verdict_transport::properties::PropertyScope;

const MECHANISM: &str = "sasl.mechanism";
const JAAS: &str = "sasl.jaas.config";

/// The SASL mechanism and credentials of a client.
#[derive(Clone)]
pub struct SaslCredentials {
    client_mechanism: ClientMechanism,
    user: String,
    password: String,
    /// Whether the user and the password are the id and the HMAC of a delegation token.
    is_token: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClientMechanism {
    Plain,
    Scram(ScramMechanism),
}

/// The reason why a client failed to authenticate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SaslClientError {
    /// The broker supports only these mechanisms.
    #[error(
        "the broker does not support the configured SASL mechanism; it supports: {}",
        if _0.is_empty() { "none on this listener".to_owned() } else { _0.join(", ") }
    )]
    UnsupportedMechanism(Vec<String>),
    /// The broker rejected the credentials, with this message if it sent one.
    #[error("{}", .0.as_deref().unwrap_or("authentication failed"))]
    Rejected(Option<String>),
    /// This SCRAM challenge is malformed, or has a wrong nonce or iteration count.
    #[error("invalid SCRAM challenge from the broker: {0}")]
    InvalidChallenge(String),
    /// The SCRAM server signature is missing or wrong.
    #[error(
        "invalid SCRAM server signature: the broker could not prove that it has this user's \
         credentials"
    )]
    InvalidServerSignature,
    /// A response arrived after the exchange completed.
    #[error("unexpected SaslAuthenticate response after the exchange completed")]
    ResponseAfterCompletion,
    /// The response belongs to an API other than the two SASL APIs.
    #[error("unexpected response type during SASL authentication")]
    UnexpectedResponse,
}

/// The state of a SASL exchange, which determines how the broker's next token is handled.
pub(crate) enum ClientExchange {
    /// The next token completes the exchange.
    End,
    /// The next token is the SCRAM challenge.
    Challenge { mechanism: ScramMechanism, password: String, bare: String, nonce: String },
    /// The next token must contain this server signature.
    ServerSignature(Vec<u8>),
}

impl SaslCredentials {
    /// Reads the mechanism and credentials from a client's properties.
    pub(super) fn read(scope: &PropertyScope<'_>) -> Result<Self, InvalidConfig> {
        Self::for_mechanism(MECHANISM, scope.get(MECHANISM).unwrap_or("GSSAPI"), scope)
    }

    /// Reads the credentials for a mechanism. `property` is the property that selected the
    /// mechanism, for use in errors.
    pub fn for_mechanism(
        property: &str,
        mechanism: &str,
        scope: &PropertyScope<'_>,
    ) -> Result<Self, InvalidConfig> {
        let scram = ScramMechanism::ALL.into_iter().find(|one| one.name() == mechanism);
        let kind = match (mechanism, scram) {
            ("PLAIN", _) => ClientMechanism::Plain,
            (_, Some(scram)) => ClientMechanism::Scram(scram),
            _ => {
                // A stray line continuation can append the next property, with its password.
                let mechanism = mechanism
                    .split(|c: char| !c.is_ascii_alphanumeric() && c != '-')
                    .next()
                    .unwrap_or_default();
                let reason = format!(
                    "unsupported SASL mechanism `{mechanism}`; use PLAIN, SCRAM-SHA-256 or \
                         SCRAM-SHA-512"
                );
                return Err(scope.invalid(property, reason));
            }
        };
        let mut module =
            scope.login_module(JAAS)?.ok_or_else(|| scope.invalid(JAAS, "is not set"))?;
        let is_token =
            module.options.get("tokenauth").is_some_and(|it| it.eq_ignore_ascii_case("true"));
        let mut option = |name: &str| {
            let value = module.options.remove(name);
            value.ok_or_else(|| scope.invalid(JAAS, format!("is missing the `{name}` option")))
        };
        Ok(Self {
            client_mechanism: kind,
            user: option("username")?,
            password: option("password")?,
            is_token,
        })
    }

    pub(crate) const fn mechanism(&self) -> &'static str {
        match self.client_mechanism {
            ClientMechanism::Plain => "PLAIN",
            ClientMechanism::Scram(mechanism) => mechanism.name(),
        }
    }

    /// Returns the first token and the state of the exchange.
    pub(crate) fn begin(&self) -> std::io::Result<(Vec<u8>, ClientExchange)> {
        let Self { client_mechanism: kind, user, password, is_token } = self;
        Ok(match kind {
            ClientMechanism::Plain => {
                (format!("\0{user}\0{password}").into_bytes(), ClientExchange::End)
            }
            ClientMechanism::Scram(mechanism) => {
                let nonce = format!("{:032x}", entropy()?);
                let user = user.replace('=', "=3D").replace(',', "=2C");
                let extension = if *is_token { ",tokenauth=true" } else { "" };
                let bare = format!("n={user},r={nonce}{extension}");
                let mechanism = *mechanism;
                let password = password.clone();
                let first = format!("n,,{bare}").into_bytes();
                (first, ClientExchange::Challenge { mechanism, password, bare, nonce })
            }
        })
    }
}

impl ClientExchange {
    /// Returns the response to the broker's token, or `None` if the exchange is complete.
    pub(crate) fn respond(self, token: &[u8]) -> Result<Option<(Vec<u8>, Self)>, SaslClientError> {
        let text = String::from_utf8_lossy(token);
        let part = |key: &str| text.split(',').find_map(|part| part.strip_prefix(key));
        match self {
            Self::End => Ok(None),
            Self::Challenge { mechanism, password, bare, nonce } => {
                let invalid = || SaslClientError::InvalidChallenge(text.to_string());
                let theirs = part("r=").filter(|theirs| theirs.starts_with(&nonce));
                let salt = part("s=").and_then(|salt| LENIENT.decode(salt).ok());
                let iterations = part("i=").and_then(|count| count.parse::<i32>().ok());
                let (Some(theirs), Some(salt), Some(iterations)) = (theirs, salt, iterations)
                else {
                    return Err(invalid());
                };
                if !(ScramMechanism::ITERATIONS_MIN..=ITERATIONS_MAX).contains(&iterations) {
                    return Err(invalid());
                }
                let salted = mechanism.salted_password(&password, &salt, iterations);
                let credential = ScramCredential::of_salted(mechanism, &salt, &salted, iterations);
                let signed = format!("{bare},{text},c=biws,r={theirs}");
                let mask = mechanism.hmac(&credential.stored_key, signed.as_bytes());
                let key = mechanism.hmac(&salted, b"Client Key");
                let proof: Vec<u8> =
                    key.iter().zip(&mask).map(|(one, other)| one ^ other).collect();
                let last = format!("c=biws,r={theirs},p={}", LENIENT.encode(proof));
                let theirs = mechanism.hmac(&credential.server_key, signed.as_bytes());
                Ok(Some((last.into_bytes(), Self::ServerSignature(theirs))))
            }
            Self::ServerSignature(expected) => {
                let proof = part("v=").and_then(|proof| LENIENT.decode(proof).ok());
                if proof.as_ref() == Some(&expected) {
                    Ok(None)
                } else {
                    Err(SaslClientError::InvalidServerSignature)
                }
            }
        }
    }
}

/// The maximum iteration count. A higher count would let a broker exhaust the client's CPU, and one
/// below the minimum would make the password easier to guess.
const ITERATIONS_MAX: i32 = 1_000_000;

#[cfg(test)]
mod tests {
    use super::*;

    /// Uses the example from RFC 7677.
    #[test]
    fn scram_exchange_matches_rfc_7677_example() {
        let exchange = ClientExchange::Challenge {
            mechanism: ScramMechanism::Sha256,
            password: "pencil".to_owned(),
            bare: "n=user,r=rOprNGfwEbeRWgbNEkqO".to_owned(),
            nonce: "rOprNGfwEbeRWgbNEkqO".to_owned(),
        };
        let challenge = b"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
            s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
        let (last, exchange) =
            exchange.respond(challenge).expect("readable").expect("the exchange continues");
        let expected = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
            p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        assert_eq!(String::from_utf8_lossy(&last), expected);
        let proof = b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";
        assert!(matches!(exchange.respond(proof), Ok(None)));
    }

    #[test]
    fn invalid_challenge_or_server_signature_is_rejected() {
        assert!(ClientExchange::ServerSignature(vec![1]).respond(b"v=AAAA").is_err());
        let exchange = || ClientExchange::Challenge {
            mechanism: ScramMechanism::Sha512,
            password: String::new(),
            bare: String::new(),
            nonce: "a".to_owned(),
        };
        for challenge in ["", "r=b,s=AAAA,i=4096", "r=a,s=AAAA,i=1", "r=a,s=AAAA,i=2000000", "e=no"]
        {
            assert!(exchange().respond(challenge.as_bytes()).is_err(), "{challenge}");
        }
    }
}
