//! Describes violations and faults in sentences for the user.

use verdict_faults::{Fault as Kind, Spelled, Tool};

use super::action::{ServiceAction, dependency_of};
use super::outcome::RunOutcome;
use crate::exactly_once_check::summarize;
use crate::fault_injection::{Fault, FaultAction};

/// Describes the outcome of a run.
pub(super) fn describe_outcome(outcome: &RunOutcome) -> String {
    match outcome {
        RunOutcome::Passed => "the output is as expected".to_owned(),
        RunOutcome::Failed(problem) | RunOutcome::Hung(problem) => problem.clone(),
        RunOutcome::Violated(mismatches) => summarize(mismatches),
        RunOutcome::CheckFailed(problem, _) => format!("the check command {problem}"),
    }
}

/// Describes the faults of a run.
pub(super) fn describe_faults(faults: &[Fault]) -> String {
    if faults.is_empty() {
        return "no faults".to_owned();
    }
    faults.iter().map(describe_fault).collect::<Vec<_>>().join(", then ")
}

/// Describes a fault in the past tense.
pub(super) fn describe_fault(fault: &Fault) -> String {
    let Fault { at, nth, act } = fault;
    let Ok(Spelled { fault: kind, arguments: argument }) = fault.spelled(Tool::Rehearse) else {
        return act.clone();
    };
    let seconds = argument.parse::<f64>().unwrap_or(0.0) / 1_000.0;
    let api = at.request.as_ref().or(at.response.as_ref());
    let owner =
        at.partition.as_ref().or(at.id.as_ref()).or(at.group.as_ref()).or(at.client.as_ref());
    let owner_suffix = owner.map_or(String::new(), |owner| format!(" ({owner})"));
    let owner_suffix = owner_suffix
        + &at.key.as_ref().map_or(String::new(), |key| format!(" from key `{key}` on"));
    let message =
        api.map_or_else(|| "a message".to_owned(), |api| format!("{api} #{nth}{owner_suffix}"));
    let message = dependency_of(fault).map_or(message, |name| format!("request #{nth} to {name}"));
    let is_after = at.response.is_some();
    let response_prefix = if is_after { "the response to " } else { "" };
    let when = match (api, &at.mark, &at.disk) {
        (Some(_), ..) if is_after => format!("just after {message} took effect"),
        (Some(_), ..) => format!("just before {message}"),
        (_, Some(mark), _) => format!("at {mark}"),
        (_, _, Some(op)) => format!("at {op} #{nth}"),
        _ if at.ready => "when the broker became ready".to_owned(),
        _ => "at the start".to_owned(),
    };
    if let Some(text) = describe_cluster_change(fault, &when) {
        return text;
    }
    match kind {
        Kind::LoseRequest | Kind::LoseResponse => format!("{response_prefix}{message} was lost"),
        Kind::HangRequest | Kind::HangResponse => {
            format!("{response_prefix}{message} was withheld until the client gave up")
        }
        Kind::HoldRequest => format!("the connection closed and the network held {message}"),
        Kind::ReleaseRequest => format!("a held request arrived {when}"),
        Kind::CrashClient if argument.is_empty() => {
            format!("the process was killed {when}, and its session and transaction stayed behind")
        }
        Kind::CrashClient if ServiceAction::of(fault) == Some(ServiceAction::LateKill) => {
            format!("the process was killed after {message} had been in flight for 6 s")
        }
        Kind::RestartService => "the service was restarted after it had finished".to_owned(),
        Kind::CrashClient => format!("the process was killed {when}"),
        Kind::Zombie => {
            format!("the process was paused {when} and resumed after another had taken over")
        }
        Kind::SecondInstance => format!("another instance joined {when}"),
        Kind::Outage => format!("from {message} on, writes failed until the producer gave up"),
        Kind::AbortedInput => "the input had an aborted transaction".to_owned(),
        Kind::OpenInput => "the input had an open transaction, which was later aborted".to_owned(),
        Kind::DelayRequest | Kind::DelayResponse => {
            format!("{response_prefix}{message} was delayed by {seconds} s")
        }
        Kind::Reject if is_after => format!("{message} took effect but returned {argument}"),
        Kind::Reject => format!("{message} was rejected with {argument}"),
        Kind::AdvanceClock => format!("the broker's clock advanced by {seconds} s {when}"),
        Kind::JumpClock => format!("the broker's wall clock jumped by {seconds} s {when}"),
        Kind::PauseClient => format!("a client was paused {when}"),
        Kind::Block => format!("the broker was held {when}"),
        _ => format!("the disk failed ({act}) {when}"),
    }
}

/// Describes a move, a crash or a shutdown.
fn describe_cluster_change(fault: &Fault, when: &str) -> Option<String> {
    let (broker, event, downtime) = match fault.action()? {
        FaultAction::Move(role, to) => {
            let to = to.map_or("the next broker".to_owned(), |to| to.to_string());
            return Some(format!("{role} moved to {to} {when}"));
        }
        FaultAction::Crash(broker, downtime) => (broker, "crashed", downtime),
        FaultAction::Shutdown(broker, downtime) => (broker, "shut down", downtime),
        _ => return None,
    };
    let broker = broker.map_or("the broker".to_owned(), |broker| broker.to_string());
    Some(match downtime.as_secs_f64() {
        seconds @ 1.0.. => format!("{broker} {event} {when} and was down for {seconds} s"),
        _ => format!("{broker} {event} {when}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fault_is_described_with_its_trigger() {
        let late = Fault::at_request("Produce", "advance 960000").of_client("a").nth(3);
        assert_eq!(
            describe_fault(&late),
            "the broker's clock advanced by 960 s just before Produce #3 (a)"
        );
        assert_eq!(
            describe_fault(&Fault::at_mark("txn.prepare.persisted", "crash")),
            "the broker crashed at txn.prepare.persisted"
        );
    }
}
