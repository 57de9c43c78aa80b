//! How clients log in by SASL: mechanisms and what they check, without a connection.
//!
//! The order of requests is [`verdict_server::network::connection`]'s. Texts of refusals are Apache Kafka's, since clients
//! show them.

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

/// Why a client is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refused {
    /// It learns why.
    Told(String),
    /// It learns nothing of the reason.
    Hidden,
    /// Its connection is closed without an answer.
    Unanswered,
}

/// A client that has shown who it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Passed {
    /// The last token for it.
    pub answer: Vec<u8>,
    /// The authenticated user name.
    pub user: String,
    /// When what it showed ends, in ms since 1970, if it ever does.
    pub ends_at_ms: Option<i64>,
}

/// What a client's token leads to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// It has to answer this.
    Challenge(Vec<u8>),
    /// Authentication succeeded.
    Passed(Passed),
}

/// One login by one mechanism.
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

    /// Takes a token of the client's. `credential` looks up what is known of a user's password.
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
