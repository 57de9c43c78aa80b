//! The faults that only service mode can inject.

use crate::fault_injection::{BadFault, Fault};

/// The kinds of faults that a rehearsal tries, by the first word of their action.
pub const FAULT_KINDS: [&str; 13] = [
    "kill",
    "restart",
    "zombie",
    "second-instance",
    "outage",
    "aborted-input",
    "open-input",
    "drop",
    "silence",
    "delay",
    "reject",
    "crash",
    "advance",
];

/// The action of [`ServiceAction::LateKill`].
pub(super) const LATE_KILL: &str = "kill late";

/// A fault that concerns the processes or the input of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ServiceAction {
    /// Drops the message and kills its process.
    Kill,
    /// The same, but first holds the message for longer than the usual interval of automatic commits.
    LateKill,
    /// Kills all processes once the service has finished.
    Restart,
    /// Holds the message and pauses its process until another process has taken over.
    Zombie,
    /// Holds the message until one more process has joined.
    SecondInstance,
    /// Rejects every Produce request with a retriable error until the producer gives up.
    Outage,
    /// Puts an aborted transaction into the input.
    AbortedInput,
    /// Puts an open transaction into the input, and aborts it once the service is idle.
    OpenInput,
}

impl ServiceAction {
    pub(super) fn of(fault: &Fault) -> Option<Self> {
        Some(match fault.act.as_str() {
            "kill" => Self::Kill,
            LATE_KILL => Self::LateKill,
            "restart" => Self::Restart,
            "zombie" => Self::Zombie,
            "second-instance" => Self::SecondInstance,
            "outage" => Self::Outage,
            "aborted-input" => Self::AbortedInput,
            "open-input" => Self::OpenInput,
            _ => return None,
        })
    }

    pub(super) const fn concerns_input(self) -> bool {
        matches!(self, Self::AbortedInput | Self::OpenInput)
    }
}

/// Returns the first word of a fault's action.
pub(super) fn kind_of(fault: &Fault) -> &str {
    fault.act.split(' ').next().unwrap_or_default()
}

/// Precedes the name of a dependency in a trigger, in place of an API.
pub(super) const DEPENDENCY_PREFIX: &str = "tcp:";

/// Returns the name of the dependency at whose request or response a fault fires.
pub(super) fn dependency_of(fault: &Fault) -> Option<&str> {
    fault.at.request.as_ref().or(fault.at.response.as_ref())?.strip_prefix(DEPENDENCY_PREFIX)
}

/// Validates a fault of any kind.
pub(super) fn validate(fault: &Fault) -> Result<(), BadFault> {
    if let Some(name) = dependency_of(fault) {
        let trigger = format!("{DEPENDENCY_PREFIX}{name}");
        let valid = ["kill", "drop"]
            .into_iter()
            .flat_map(|act| [Fault::at_request(&trigger, act), Fault::at_response(&trigger, act)]);
        if valid.map(|it| it.nth(fault.nth.max(1))).any(|it| it == *fault) {
            return Ok(());
        }
        return Err(BadFault(format!(
            "a fault at `{trigger}` must be `kill` or `drop`, with no other condition"
        )));
    }
    let (is_valid, requirement) = match ServiceAction::of(fault) {
        None => return fault.check(),
        Some(action) if action.concerns_input() || action == ServiceAction::Restart => {
            (*fault == Fault::now(&fault.act), "no trigger")
        }
        Some(ServiceAction::Outage) => {
            (fault.at.request.as_deref() == Some("Produce"), "a Produce request as its trigger")
        }
        Some(_) => (
            fault.at.request.is_some() || fault.at.response.is_some(),
            "a request or response as its trigger",
        ),
    };
    if !is_valid {
        return Err(BadFault(format!("action `{}` must have {requirement}", fault.act)));
    }
    // `crash` is valid with any trigger.
    Fault { act: "crash".to_owned(), ..fault.clone() }.check()
}
