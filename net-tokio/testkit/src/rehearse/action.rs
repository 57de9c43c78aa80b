//! The faults that only service mode can inject.

use verdict_faults::{Fault as Kind, NameError, Tool};

use crate::fault_injection::{BadFault, Fault};

/// The kinds of faults that a rehearsal tries, by their former names. The current ones are valid too.
pub const FAULT_KINDS: [&str; 16] = [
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
    "move-leader",
    "move-coordinator",
    "shutdown",
];

/// The action of [`ServiceAction::LateKill`].
pub(super) const LATE_KILL: &str = "crash-client late";
/// The action of [`ServiceAction::ShortKill`].
pub(super) const SHORT_KILL: &str = "crash-client expire";

/// A fault that concerns the processes or the input of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ServiceAction {
    /// Drops the message and kills its process, whose sessions and transactions remain until they time out.
    Kill,
    /// The same, but they expire at once.
    ShortKill,
    /// Like a short kill, but first holds the message for longer than the usual interval of automatic commits.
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
        let spelled = fault.spelled(Tool::Rehearse).ok()?;
        Some(match (spelled.fault, spelled.arguments) {
            (Kind::CrashClient, "") => Self::Kill,
            (Kind::CrashClient, "expire") => Self::ShortKill,
            (Kind::CrashClient, "late") => Self::LateKill,
            (Kind::RestartService, "") => Self::Restart,
            (Kind::Zombie, "") => Self::Zombie,
            (Kind::SecondInstance, "") => Self::SecondInstance,
            (Kind::Outage, "") => Self::Outage,
            (Kind::AbortedInput, "") => Self::AbortedInput,
            (Kind::OpenInput, "") => Self::OpenInput,
            _ => return None,
        })
    }

    pub(super) const fn concerns_input(self) -> bool {
        matches!(self, Self::AbortedInput | Self::OpenInput)
    }
}

pub(super) fn kind_of(fault: &Fault) -> Option<Kind> {
    Some(fault.spelled(Tool::Rehearse).ok()?.fault)
}

/// Returns whether one of the names is the current or a former name of this fault.
pub(super) fn is_among(fault: &Fault, names: &[String]) -> bool {
    let mut spellings = kind_of(fault).into_iter().flat_map(|kind| kind.spellings(Tool::Rehearse));
    spellings.any(|spelling| names.iter().any(|name| name == spelling))
}

/// Returns the faults with their names from [`FAULT_KINDS`], which readers of a JSON report match.
pub(super) fn with_report_names(faults: &[Fault]) -> Vec<Fault> {
    let mut faults = faults.to_vec();
    for fault in &mut faults {
        // The name that a report has for a kill has no argument, and stands for both kinds.
        if fault.act == SHORT_KILL {
            Kind::CrashClient.name().clone_into(&mut fault.act);
        }
        if let Some(kind) = kind_of(fault)
            && let Some(arguments) = fault.act.strip_prefix(kind.name())
            && let Some(name) =
                kind.spellings(Tool::Rehearse).find(|name| FAULT_KINDS.contains(name))
        {
            fault.act = format!("{name}{arguments}");
        }
    }
    faults
}

/// Returns the current names of the faults that a rehearsal tries.
#[doc(hidden)]
#[must_use]
pub fn fault_names() -> Vec<&'static str> {
    let faults =
        FAULT_KINDS.iter().flat_map(|former| Tool::Rehearse.candidates(former).unwrap_or_default());
    faults.map(|spelled| spelled.fault.name()).collect()
}

/// Precedes the name of a dependency in a trigger, in place of an API.
pub(super) const DEPENDENCY_PREFIX: &str = "tcp:";

/// Returns the name of the dependency at whose request or response a fault fires.
pub(super) fn dependency_of(fault: &Fault) -> Option<&str> {
    fault.at.request.as_ref().or(fault.at.response.as_ref())?.strip_prefix(DEPENDENCY_PREFIX)
}

/// Validates a fault of any kind.
pub(super) fn validate(fault: &Fault) -> Result<(), BadFault> {
    if let Err(error) = fault.spelled(Tool::Rehearse)
        && !matches!(error, NameError::WrongMessage(_))
    {
        return Err(BadFault(format!("invalid action `{}`: {error}", fault.act)));
    }
    if let Some(name) = dependency_of(fault) {
        let trigger = format!("{DEPENDENCY_PREFIX}{name}");
        let spelled =
            fault.spelled(Tool::Rehearse).map(|spelled| (spelled.fault, spelled.arguments));
        let is_known = matches!(
            spelled,
            Ok((Kind::CrashClient | Kind::Zombie | Kind::LoseRequest | Kind::LoseResponse, "")
                | (Kind::CrashClient, "expire"))
        );
        let plain =
            [Fault::at_request(&trigger, &fault.act), Fault::at_response(&trigger, &fault.act)];
        if is_known && plain.map(|plain| plain.nth(fault.nth.max(1))).contains(fault) {
            return Ok(());
        }
        return Err(BadFault(format!(
            "a fault at `{trigger}` must be `crash-client` or `zombie`, or lose that message, with no other condition"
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
    // A crash is valid with any trigger.
    Fault { act: Kind::CrashBroker.name().to_owned(), ..fault.clone() }.check()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_reports_have_their_documented_names() {
        let faults = |acts: [&str; 5]| acts.map(|act| Fault::at_request("Produce", act));
        let current = faults([
            LATE_KILL,
            SHORT_KILL,
            "lose-request",
            "crash-broker 6000",
            "reject NOT_COORDINATOR",
        ]);
        assert_eq!(
            with_report_names(&current),
            faults(["kill late", "kill", "drop", "crash 6000", "reject NOT_COORDINATOR"])
        );
    }
}
