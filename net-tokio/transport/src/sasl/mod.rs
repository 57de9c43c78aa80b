//! The server side of the SASL mechanisms, without I/O.
//!
//! The server crate's connection module implements the request sequence. The error messages that
//! are sent to clients match Apache Kafka's, because clients display them.

mod config;
pub mod jaas;
mod oauthbearer;
mod plain;
mod scram;

pub mod fuzz;

use verdict_core::access::{ScramCredential, ScramMechanism};

pub use self::config::{Check, Mechanism, Sasl};
use self::oauthbearer::Bearer;
pub(crate) use self::oauthbearer::jwks_source::Keys;
use self::scram::{Challenged, First};
use crate::clock::wall_ms;

/// An authentication failure, classified by what the client is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refused {
    /// The client receives this error message.
    Told(String),
    /// The client receives a generic message that does not reveal the cause.
    Hidden,
    /// The connection is closed without a response.
    Unanswered,
}

/// The result of a successful authentication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Passed {
    /// The final token for the client.
    pub answer: Vec<u8>,
    /// The authenticated user name.
    pub user: String,
    /// The time at which the credential expires, in milliseconds since the Unix epoch. `None` if it
    /// does not expire.
    pub ends_at_ms: Option<i64>,
}

/// The result of processing a client's token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The client must respond to this challenge.
    Challenge(Vec<u8>),
    /// Authentication succeeded.
    Passed(Passed),
}

/// The server side of one SASL exchange.
#[derive(Debug)]
pub struct Exchange<'a> {
    check: &'a Check,
    bearer: Bearer,
    challenged: Option<Challenged>,
}

impl<'a> Exchange<'a> {
    /// Starts an exchange with this mechanism.
    pub fn new(mechanism: &'a Mechanism) -> Self {
        Self { check: &mechanism.check, bearer: Bearer::default(), challenged: None }
    }

    /// Processes a token from the client. `credential` looks up a user's SCRAM credential.
    pub async fn respond(
        &mut self,
        token: &[u8],
        credential: impl AsyncFnOnce(ScramMechanism, &str) -> Option<ScramCredential>,
    ) -> Result<Step, Refused> {
        match self.check {
            Check::Plain(users) => users.check(token).map(Step::Passed),
            Check::Bearer(validator) => self.bearer.respond(token, validator, wall_ms()),
            Check::Scram(mechanism) => match self.challenged.take() {
                Some(challenged) => challenged.check(token).map(Step::Passed),
                None => {
                    let first = First::read(token).ok_or(Refused::Hidden)?;
                    let known = credential(*mechanism, &first.user).await;
                    let (step, challenged) = first.challenge(*mechanism, known)?;
                    self.challenged = Some(challenged);
                    Ok(step)
                }
            },
        }
    }
}
