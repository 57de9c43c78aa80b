//! Describes violations and faults in sentences for the user.

use super::run::RunOutcome;
use super::schedule::Schedule;
use crate::exactly_once_check::{DuplicateCause, Mismatch, summarize};
use crate::fault_injection::Fault;

/// Describes the outcome of a run and the faults that led to it.
pub(super) fn describe_outcome(outcome: &RunOutcome, schedule: &Schedule) -> String {
    let summary = match outcome {
        RunOutcome::Passed => "every record was processed exactly once".to_owned(),
        RunOutcome::Failed(reason) => format!("the command {reason}"),
        RunOutcome::Hung(time) => format!("the command did not finish within {} s", time.as_secs()),
        RunOutcome::Violated(mismatches) => summarize(mismatches),
    };
    let causes: Vec<String> = schedule.faults.iter().map(describe_fault).collect();
    let then = match outcome {
        RunOutcome::Violated(mismatches) => duplicate_cause(mismatches),
        _ => "",
    };
    if causes.is_empty() { summary } else { format!("{summary}: {}{then}", causes.join(", then ")) }
}

/// Returns a clause that explains how a record was duplicated, or an empty string.
fn duplicate_cause(mismatches: &[Mismatch]) -> &'static str {
    match mismatches.first() {
        Some(Mismatch::Duplicate { apart: cause, .. }) => match cause {
            DuplicateCause::SameProducer | DuplicateCause::SameIdOtherEpoch => {
                ", and the program processed it again in another transaction"
            }
            DuplicateCause::OtherProducer => ", and another producer wrote it again",
            DuplicateCause::NoProducer => ", and a non-idempotent producer sent it again",
        },
        _ => "",
    }
}

/// Describes a fault in the past tense.
pub(super) fn describe_fault(fault: &Fault) -> String {
    let Fault { at, nth, act } = fault;
    let (keyword, argument) = act.split_once(' ').unwrap_or((act, ""));
    let seconds = argument.parse::<f64>().unwrap_or(0.0) / 1_000.0;
    let api = at.request.as_ref().or(at.response.as_ref());
    let owner = at.id.as_ref().or(at.group.as_ref()).or(at.client.as_ref());
    let owner_suffix = owner.map_or(String::new(), |owner| format!(" ({owner})"));
    let message =
        api.map_or_else(|| "a message".to_owned(), |api| format!("{api} #{nth}{owner_suffix}"));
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
    match keyword {
        "drop" | "silence" => format!("{response_prefix}{message} was lost"),
        "delay" => format!("{response_prefix}{message} was delayed by {seconds} s"),
        "reject" | "refuse" if is_after => format!("{message} took effect but returned {argument}"),
        "reject" | "refuse" => format!("{message} was rejected with {argument}"),
        "crash" => format!("the broker crashed {when}"),
        "advance" => format!("the broker's clock advanced by {seconds} s {when}"),
        "jump" => format!("the broker's wall clock jumped by {seconds} s {when}"),
        "pause" => format!("a client was paused {when}"),
        "hold" => format!("the broker was held {when}"),
        _ => format!("the disk failed ({act}) {when}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn violation_message_describes_outcome_and_faults() {
        let twice = Mismatch::Duplicate {
            name: "order 17".to_owned(),
            expected: 1,
            found: 2,
            apart: DuplicateCause::SameIdOtherEpoch,
        };
        let schedule = Schedule::of(vec![Fault::at_response("EndTxn", "drop")]);
        assert_eq!(
            describe_outcome(&RunOutcome::Violated(vec![twice]), &schedule),
            "`order 17` was processed twice: the response to EndTxn #1 was lost, and the \
                 program processed it again in another transaction"
        );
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
