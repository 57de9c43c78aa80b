//! The specification of a fault. It has the name that it has in a scenario.

use serde::{Deserialize, Serialize};
use verdict_core::marks::Mark;
use verdict_faults::{Message, NameError, Spelled, Tool};

use super::parse::{FaultAction, Trigger, parse_mark};
use super::roles::BrokerName;

/// A fault that fires once.
///
/// ```
/// use verdict_testkit::fault_injection::Fault;
/// // Drop the response to this client's second commit.
/// let fault = Fault::at_response("EndTxn", "lose-response").of_client("payments-1").nth(2);
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    /// The trigger. If it is empty, the fault fires immediately.
    #[serde(default, skip_serializing_if = "At::is_now")]
    pub at: At,
    /// The occurrence of the trigger at which the fault fires, starting at 1.
    #[serde(default = "first")]
    pub nth: u64,
    /// The action: a fault and its arguments, such as `lose-response`, `delay-request 500` or
    /// `reject NOT_COORDINATOR`. `docs/manual/reference/test-kits.md` lists them.
    #[serde(rename = "do")]
    pub act: String,
}

const fn first() -> u64 {
    1
}

/// The trigger of a fault: a request, a response, a coverage mark, a file operation, or the broker
/// becoming ready.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct At {
    /// Fires when a request of this API arrives, before it takes effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
    /// Fires when a response of this API is about to be sent, after the request has taken effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub response: Option<String>,
    /// Matches only messages with this `client.id`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
    /// Matches only messages with this `transactional.id`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// Matches only messages with this group id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// Matches only requests to the leader of this partition, such as `orders-0`, that list it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition: Option<String>,
    /// Matches only the messages of a transactional producer from its Produce request with this record
    /// key until the first Produce request of its next transaction.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Fires when the broker reaches this coverage mark.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mark: Option<String>,
    /// Fires when the broker issues this file operation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk: Option<String>,
    /// Matches only files whose path starts with this prefix.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// Fires when the broker becomes ready after a restart.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ready: bool,
    /// Counts occurrences only after the broker has reached this coverage mark.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

impl At {
    pub(super) fn is_now(&self) -> bool {
        *self == Self::default()
    }
}

impl Fault {
    fn new(at: At, act: &str) -> Self {
        Self { at, nth: 1, act: act.to_owned() }
    }

    /// Creates a fault that fires immediately.
    #[must_use]
    pub fn now(act: &str) -> Self {
        Self::new(At::default(), act)
    }

    /// Creates a fault that fires when a request of this API arrives, before it takes effect.
    #[must_use]
    pub fn at_request(api: &str, act: &str) -> Self {
        Self::new(At { request: Some(api.to_owned()), ..At::default() }, act)
    }

    /// Creates a fault that fires at a response of this API, after the request has taken effect.
    #[must_use]
    pub fn at_response(api: &str, act: &str) -> Self {
        Self::new(At { response: Some(api.to_owned()), ..At::default() }, act)
    }

    /// Creates a fault that fires when the broker reaches this coverage mark.
    #[must_use]
    pub fn at_mark(mark: &str, act: &str) -> Self {
        Self::new(At { mark: Some(mark.to_owned()), ..At::default() }, act)
    }

    /// Restricts the fault to this `client.id`.
    #[must_use]
    pub fn of_client(mut self, client: &str) -> Self {
        self.at.client = Some(client.to_owned());
        self
    }

    /// Restricts the fault to this `transactional.id`.
    #[must_use]
    pub fn of_id(mut self, id: &str) -> Self {
        self.at.id = Some(id.to_owned());
        self
    }

    /// Restricts the fault to requests that list this partition, such as `orders-0`.
    #[must_use]
    pub fn of_partition(mut self, partition: &str) -> Self {
        self.at.partition = Some(partition.to_owned());
        self
    }

    /// Sets the occurrence of the trigger at which the fault fires, starting at 1.
    #[must_use]
    pub const fn nth(mut self, nth: u64) -> Self {
        self.nth = nth;
        self
    }

    /// Validates the fault.
    ///
    /// # Errors
    /// Returns an error if the trigger or the action is invalid, or if they cannot be combined.
    pub fn check(&self) -> Result<(), BadFault> {
        self.parse().map(drop)
    }

    /// Like [`Self::check`], and rejects a fault that needs more brokers than there are.
    pub(crate) fn check_for(&self, brokers: usize) -> Result<(), BadFault> {
        let needed = self.brokers_needed()?;
        if needed <= brokers {
            return Ok(());
        }
        let act = &self.act;
        Err(BadFault(format!(
            "action `{act}` needs a cluster of at least {needed} brokers, not {brokers}"
        )))
    }

    /// Returns the action, unless it is invalid or only a rehearsal can apply it.
    pub(crate) fn action(&self) -> Option<FaultAction> {
        FaultAction::parse(self.spelled(Tool::Kit).ok()?).ok()
    }

    /// Returns the partitions, transactional ids and groups that the action names, in order.
    pub(crate) fn role_subjects(&self) -> Vec<String> {
        let (moved, broker) = match self.action() {
            Some(FaultAction::Move(role, to)) => (Some(role), to),
            Some(FaultAction::Crash(broker, _) | FaultAction::Shutdown(broker, _)) => {
                (None, broker)
            }
            _ => (None, None),
        };
        let held = if let Some(BrokerName::Of(role)) = broker { Some(role) } else { None };
        moved.iter().chain(&held).filter_map(|role| role.subject().map(str::to_owned)).collect()
    }

    fn brokers_needed(&self) -> Result<usize, BadFault> {
        let (at_least, named) = match self.parse()?.2 {
            FaultAction::Move(_, to) => (2, to),
            FaultAction::Crash(broker, _) | FaultAction::Shutdown(broker, _) => (1, broker),
            _ => (1, None),
        };
        Ok(match named {
            Some(BrokerName::Number(number)) => number.saturating_add(1).max(at_least),
            _ => at_least,
        })
    }

    /// Parses and validates the trigger and the `after` mark.
    pub(super) fn parse_trigger(&self) -> Result<(Trigger, Option<Mark>), BadFault> {
        if self.nth == 0 {
            return Err(BadFault("nth must be at least 1".to_owned()));
        }
        Ok((Trigger::parse(&self.at)?, self.at.after.as_deref().map(parse_mark).transpose()?))
    }

    /// Parses and validates the fault. Returns its trigger, its `after` mark and its action.
    pub(super) fn parse(&self) -> Result<(Trigger, Option<Mark>, FaultAction), BadFault> {
        let (trigger, after) = self.parse_trigger()?;
        let misplaced = || BadFault(format!("action `{}` cannot be applied {trigger}", self.act));
        let spelled = self.spelled(Tool::Kit).map_err(|error| match error {
            NameError::WrongMessage(_) => misplaced(),
            other => BadFault(format!("invalid action `{}`: {other}", self.act)),
        })?;
        let act = FaultAction::parse(spelled)?;
        if !act.is_valid_for(&trigger) {
            return Err(misplaced());
        }
        Ok((trigger, after, act))
    }

    /// Looks up the action in the table of faults.
    pub(crate) fn spelled(&self, tool: Tool) -> Result<Spelled<'_>, NameError> {
        let message = match self.at {
            At { request: Some(_), .. } => Some(Message::Request),
            At { response: Some(_), .. } => Some(Message::Response),
            _ => None,
        };
        tool.resolve(&self.act, message)
    }
}

/// The error for an invalid fault specification.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BadFault(pub(crate) String);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use verdict_core::error::ErrorCode;

    use super::*;

    fn parse_error(json: &str) -> String {
        let fault: Fault = serde_json::from_str(json).expect("valid fault JSON");
        fault.parse().expect_err("invalid fault").to_string()
    }

    #[test]
    fn fault_is_parsed_from_scenario_syntax() {
        let json =
            r#"{"at":{"response":"EndTxn","client":"a b"},"nth":3,"do":"refuse NOT_COORDINATOR"}"#;
        let fault: Fault = serde_json::from_str(json).expect("valid fault JSON");
        let expected =
            Fault::at_response("EndTxn", "refuse NOT_COORDINATOR").of_client("a b").nth(3);
        assert_eq!(fault, expected);
        assert_eq!(
            fault.parse().expect("valid fault").2,
            FaultAction::Reject(ErrorCode::NotCoordinator)
        );
        assert_eq!(serde_json::to_string(&fault).expect("written"), json);
        assert_eq!(
            Fault::now("pause a b 20").parse().map(|(.., action)| action),
            Ok(FaultAction::Pause("a b".to_owned(), Duration::from_millis(20)))
        );
    }

    #[test]
    fn test_broker_has_a_handler_for_each_of_its_faults() {
        let disk = At { disk: Some("Write".to_owned()), ..At::default() };
        for name in Tool::Kit.names() {
            let actions = ["", " 5", " a 5", " NOT_COORDINATOR"]
                .map(|arguments| format!("{name}{arguments}"));
            let mut faults = actions.iter().flat_map(|act| {
                [
                    Fault::at_request("*", act),
                    Fault::at_response("*", act),
                    Fault::new(disk.clone(), act),
                ]
            });
            assert!(faults.any(|fault| fault.check().is_ok()), "{name}");
        }
    }

    #[test]
    fn invalid_fault_is_rejected_with_the_offending_value() {
        for (json, part) in [
            (r#"{"at":{"response":"Endtxn"},"do":"drop"}"#, "`Endtxn`"),
            (r#"{"at":{"mark":"txn.prepare"},"do":"hold"}"#, "`txn.prepare`"),
            (r#"{"at":{"disk":"Fsync"},"do":"io"}"#, "`Fsync`"),
            (r#"{"at":{"response":"EndTxn"},"do":"explode"}"#, "`explode`"),
            (r#"{"at":{"response":"EndTxn"},"do":"refuse ME"}"#, "`ME`"),
            (
                r#"{"at":{"mark":"txn.prepare.persisted"},"do":"drop"}"#,
                "cannot be applied at a mark",
            ),
            (r#"{"at":{"client":"a"},"do":"crash"}"#, "require a request or response"),
            (r#"{"at":{"request":"Fetch","ready":true},"do":"crash"}"#, "only one of"),
            (r#"{"at":{"request":"Fetch"},"nth":0,"do":"drop"}"#, "at least 1"),
            (r#"{"at":{"request":"Produce","partition":"t"},"do":"drop"}"#, "such as `orders-0`"),
            (r#"{"at":{"request":"EndTxn","partition":"t-0"},"do":"drop"}"#, "lists no partition"),
            (r#"{"do":"move-leader t-0 2"}"#, "`move-leader PARTITION [BROKER]`"),
            (r#"{"do":"shutdown leader"}"#, "`shutdown [BROKER] [MS]`"),
            (r#"{"do":"hold"}"#, "without a trigger"),
            (r#"{"do":"jump -9223372036854775807"}"#, "ten years"),
        ] {
            let message = parse_error(json);
            assert!(message.contains(part), "{json}: {message}");
        }
    }
}
