//! What is to go wrong, where and when, in the words of `scenarios/*.toml`.

use serde::{Deserialize, Serialize};
use verdict_core::marks::Mark;

use super::parse::{Act, Place, known_mark};

/// Something that is to go wrong once.
///
/// ```
/// use verdict_testkit::fault_injection::Fault;
/// // The answer to the second commit of this client is lost.
/// let fault = Fault::at_answer("EndTxn", "drop").of_client("payments-1").nth(2);
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    /// Where; at once if nothing is said.
    #[serde(default, skip_serializing_if = "At::is_now")]
    pub at: At,
    /// On which occasion, from 1 on.
    #[serde(default = "first")]
    pub nth: u64,
    /// What happens: `drop`, `silence`, `delay MS`, `refuse CODE`, `hold`, `crash`, `crash MS`,
    /// `pause CLIENT MS`, `io`, `no-space`, `advance MS`, `jump MS`.
    #[serde(rename = "do")]
    pub act: String,
}

const fn first() -> u64 {
    1
}

/// Where a fault strikes: at a message, a point of the broker, a file operation, or when it serves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct At {
    /// When a request of this API comes, before it has any effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
    /// When one is answered, after all its effects.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub response: Option<String>,
    /// Only of this `client.id`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
    /// Only of this `transactional.id`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// Only of this group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// When the broker passes this point.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mark: Option<String>,
    /// When it asks for such a file operation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk: Option<String>,
    /// Only of a file whose path begins so.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// When it serves again.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ready: bool,
    /// Counts only what comes after this point was passed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

impl At {
    fn is_now(&self) -> bool {
        *self == Self::default()
    }
}

impl Fault {
    fn new(at: At, act: &str) -> Self {
        Self { at, nth: 1, act: act.to_owned() }
    }

    /// At once.
    #[must_use]
    pub fn now(act: &str) -> Self {
        Self::new(At::default(), act)
    }

    /// When a request of this API comes, before it has any effect.
    #[must_use]
    pub fn at_request(api: &str, act: &str) -> Self {
        Self::new(At { request: Some(api.to_owned()), ..At::default() }, act)
    }

    /// When a request of this API is answered, after all its effects.
    #[must_use]
    pub fn at_answer(api: &str, act: &str) -> Self {
        Self::new(At { response: Some(api.to_owned()), ..At::default() }, act)
    }

    /// When the broker passes this point.
    #[must_use]
    pub fn at_mark(mark: &str, act: &str) -> Self {
        Self::new(At { mark: Some(mark.to_owned()), ..At::default() }, act)
    }

    /// Only of this `client.id`.
    #[must_use]
    pub fn of_client(mut self, client: &str) -> Self {
        self.at.client = Some(client.to_owned());
        self
    }

    /// Only of this `transactional.id`.
    #[must_use]
    pub fn of_id(mut self, id: &str) -> Self {
        self.at.id = Some(id.to_owned());
        self
    }

    /// On this occasion, from 1 on.
    #[must_use]
    pub const fn nth(mut self, nth: u64) -> Self {
        self.nth = nth;
        self
    }

    /// Whether it says something that can be done.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn check(&self) -> Result<(), BadFault> {
        self.read().map(drop)
    }

    /// What it says, checked.
    pub(super) fn read(&self) -> Result<(Place, Option<Mark>, Act), BadFault> {
        let place = Place::read(&self.at)?;
        let after = self.at.after.as_deref().map(known_mark).transpose()?;
        let act: Act = self.act.parse()?;
        if self.nth == 0 {
            return Err(BadFault("nth counts from 1 on".to_owned()));
        }
        if !act.fits(&place) {
            return Err(BadFault(format!("`{}` cannot be done {place}", self.act)));
        }
        Ok((place, after, act))
    }
}

/// Why a fault is none.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BadFault(pub(super) String);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use verdict_core::error::ErrorCode;

    use super::*;

    fn refusal(json: &str) -> String {
        let fault: Fault = serde_json::from_str(json).expect("a fault");
        fault.read().expect_err("refused").to_string()
    }

    #[test]
    fn a_fault_is_read_as_scenarios_write_it() {
        let json =
            r#"{"at":{"response":"EndTxn","client":"a b"},"nth":3,"do":"refuse NOT_COORDINATOR"}"#;
        let fault: Fault = serde_json::from_str(json).expect("a fault");
        let expected = Fault::at_answer("EndTxn", "refuse NOT_COORDINATOR").of_client("a b").nth(3);
        assert_eq!(fault, expected);
        assert_eq!(fault.read().expect("good").2, Act::Refuse(ErrorCode::NotCoordinator));
        assert_eq!(serde_json::to_string(&fault).expect("written"), json);
        assert_eq!(
            "pause a b 20".parse(),
            Ok(Act::Pause("a b".to_owned(), Duration::from_millis(20)))
        );
    }

    #[test]
    fn what_is_no_fault_is_refused_by_name() {
        for (json, part) in [
            (r#"{"at":{"response":"Endtxn"},"do":"drop"}"#, "`Endtxn`"),
            (r#"{"at":{"mark":"txn.prepare"},"do":"hold"}"#, "`txn.prepare`"),
            (r#"{"at":{"disk":"Fsync"},"do":"io"}"#, "`Fsync`"),
            (r#"{"at":{"response":"EndTxn"},"do":"explode"}"#, "`explode`"),
            (r#"{"at":{"response":"EndTxn"},"do":"refuse ME"}"#, "`ME`"),
            (r#"{"at":{"mark":"txn.prepare.persisted"},"do":"drop"}"#, "cannot be done at a mark"),
            (r#"{"at":{"client":"a"},"do":"crash"}"#, "narrow"),
            (r#"{"at":{"request":"Fetch","ready":true},"do":"crash"}"#, "one of"),
            (r#"{"at":{"request":"Fetch"},"nth":0,"do":"drop"}"#, "from 1 on"),
            (r#"{"do":"hold"}"#, "at once"),
            (r#"{"do":"jump -9223372036854775807"}"#, "ten years"),
        ] {
            let said = refusal(json);
            assert!(said.contains(part), "{json}: {said}");
        }
    }
}
