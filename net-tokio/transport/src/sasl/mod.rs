//! The server side of the SASL mechanisms, without I/O.
//!
//! The server crate's connection module implements the request sequence. The error messages that
//! are sent to clients match Apache Kafka's, because clients display them.

mod config;
mod oauthbearer;
mod plain;
mod scram;

pub mod fuzz;

use subtle::ConstantTimeEq;
use verdict_core::access::{ScramCredential, ScramMechanism};

pub use self::config::{CredentialVerifier, SaslConfig, SaslMechanism};
use self::oauthbearer::BearerExchange;
pub(crate) use self::oauthbearer::jwks_source::JwksSource;
use self::scram::{AwaitingProof, ClientFirstMessage};
use crate::clock::wall_ms;

/// An authentication failure, classified by what the client is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthenticationError {
    /// The client receives this error message.
    Message(String),
    /// The client receives a generic message that does not reveal the cause.
    Hidden,
    /// The connection is closed without a response.
    Disconnect,
}

/// The result of a successful authentication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authenticated {
    /// The final token for the client.
    pub answer: Vec<u8>,
    /// The authenticated user name.
    pub user: String,
    /// The time at which the credential expires, in milliseconds since the Unix epoch. `None` if it
    /// does not expire.
    pub ends_at_ms: Option<i64>,
    /// Whether the client presented a delegation token. `user` is then the token's owner.
    pub is_delegation_token: bool,
}

/// The SCRAM credential of a valid delegation token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenCredential {
    /// The credential that is derived from the token's HMAC.
    pub credential: ScramCredential,
    /// The user name of the token's owner.
    pub owner: String,
    /// The time at which the token expires, in milliseconds since the Unix epoch.
    pub expiry_ms: i64,
}

/// The result of processing a client's token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SaslStep {
    /// The client must respond to this challenge.
    Challenge(Vec<u8>),
    /// Authentication succeeded.
    Complete(Authenticated),
}

/// The server side of one SASL exchange.
#[derive(Debug)]
pub struct SaslExchange<'a> {
    mechanism: &'a SaslMechanism,
    bearer: BearerExchange,
    challenged: Option<AwaitingProof>,
}

impl<'a> SaslExchange<'a> {
    /// Starts an exchange with this mechanism.
    pub fn new(mechanism: &'a SaslMechanism) -> Self {
        Self { mechanism, bearer: BearerExchange::default(), challenged: None }
    }

    /// Processes a token from the client. `credential` looks up a user's SCRAM credential, and
    /// `delegation_token` looks up that of a delegation token by its id.
    pub async fn respond(
        &mut self,
        token: &[u8],
        credential: impl AsyncFnOnce(ScramMechanism, &str) -> Option<ScramCredential>,
        delegation_token: impl AsyncFnOnce(ScramMechanism, &str) -> Option<TokenCredential>,
    ) -> Result<SaslStep, AuthenticationError> {
        match &self.mechanism.verifier {
            CredentialVerifier::Plain(users) => users.check(token).map(SaslStep::Complete),
            CredentialVerifier::Bearer(validator) => {
                self.bearer.respond(token, validator, wall_ms())
            }
            CredentialVerifier::Scram(mechanism) => match self.challenged.take() {
                Some(challenged) => challenged.check(token).map(SaslStep::Complete),
                None => {
                    let first =
                        ClientFirstMessage::read(token).ok_or(AuthenticationError::Hidden)?;
                    let (step, challenged) = if first.is_token {
                        let stored = delegation_token(*mechanism, &first.user).await;
                        first.challenge_token(*mechanism, stored)?
                    } else {
                        let stored = credential(*mechanism, &first.user).await;
                        let stored =
                            stored.or_else(|| self.mechanism.scram_users.get(&first.user).cloned());
                        first.challenge(*mechanism, stored)?
                    };
                    self.challenged = Some(challenged);
                    Ok(step)
                }
            },
        }
    }
}

impl SaslMechanism {
    /// Returns the SCRAM variant, if this is a SCRAM mechanism.
    pub const fn scram(&self) -> Option<ScramMechanism> {
        match self.verifier {
            CredentialVerifier::Scram(mechanism) => Some(mechanism),
            _ => None,
        }
    }

    /// Returns whether this mechanism would accept a user with this password. `stored` is the
    /// user's SCRAM credential in the metadata.
    pub fn accepts_password(
        &self,
        user: &str,
        password: &str,
        stored: Option<&ScramCredential>,
    ) -> bool {
        match &self.verifier {
            CredentialVerifier::Plain(users) => {
                users.check(format!("\0{user}\0{password}").as_bytes()).is_ok()
            }
            CredentialVerifier::Scram(mechanism) => {
                stored.or_else(|| self.scram_users.get(user)).is_some_and(|stored| {
                    let given = ScramCredential::of_password(
                        *mechanism,
                        &stored.salt,
                        password,
                        stored.iterations,
                    );
                    given.stored_key.ct_eq(&stored.stored_key).into()
                })
            }
            CredentialVerifier::Bearer(_) => false,
        }
    }
}
