//! Describes violations and faults in sentences for the user.

use super::run::Outcome;
use super::schedule::Schedule;
use crate::exactly_once_check::{Apart, Mismatch, summed_up};
use crate::fault_injection::Fault;

/// Describes the outcome of a run and the faults that led to it.
pub(super) fn finding(outcome: &Outcome, schedule: &Schedule) -> String {
    let what = match outcome {
        Outcome::Fine => "every record was processed exactly once".to_owned(),
        Outcome::Failed(how) => format!("the command {how}"),
        Outcome::Hung(time) => format!("the command did not finish within {} s", time.as_secs()),
        Outcome::Broken(mismatches) => summed_up(mismatches),
    };
    let why: Vec<String> = schedule.faults.iter().map(fault).collect();
    let then = match outcome {
        Outcome::Broken(mismatches) => then(mismatches),
        _ => "",
    };
    if why.is_empty() { what } else { format!("{what}: {}{then}", why.join(", then ")) }
}

/// Returns a clause that explains how a record was duplicated, or an empty string.
fn then(mismatches: &[Mismatch]) -> &'static str {
    match mismatches.first() {
        Some(Mismatch::Twice { apart, .. }) => match apart {
            Apart::SameProducer | Apart::SameIdOtherEpoch => {
                ", and the program processed it again in another transaction"
            }
            Apart::OtherProducer => ", and another producer wrote it again",
            Apart::NoProducer => ", and a non-idempotent producer sent it again",
        },
        _ => "",
    }
}

/// Describes a fault in the past tense.
pub(super) fn fault(fault: &Fault) -> String {
    let Fault { at, nth, act } = fault;
    let (verb, amount) = act.split_once(' ').unwrap_or((act, ""));
    let seconds = amount.parse::<f64>().unwrap_or(0.0) / 1_000.0;
    let api = at.request.as_ref().or(at.response.as_ref());
    let who = at.id.as_ref().or(at.group.as_ref()).or(at.client.as_ref());
    let of = who.map_or(String::new(), |who| format!(" ({who})"));
    let message = api.map_or_else(|| "a message".to_owned(), |api| format!("{api} #{nth}{of}"));
    let is_after = at.response.is_some();
    let answer = if is_after { "the response to " } else { "" };
    let when = match (api, &at.mark, &at.disk) {
        (Some(_), ..) if is_after => format!("just after {message} took effect"),
        (Some(_), ..) => format!("just before {message}"),
        (_, Some(mark), _) => format!("at {mark}"),
        (_, _, Some(op)) => format!("at {op} #{nth}"),
        _ if at.ready => "when the broker became ready".to_owned(),
        _ => "at the start".to_owned(),
    };
    match verb {
        "drop" | "silence" => format!("{answer}{message} was lost"),
        "delay" => format!("{answer}{message} was delayed by {seconds} s"),
        "refuse" if is_after => format!("{message} took effect but returned {amount}"),
        "refuse" => format!("{message} was rejected with {amount}"),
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
        let twice = Mismatch::Twice {
            name: "order 17".to_owned(),
            expected: 1,
            found: 2,
            apart: Apart::SameIdOtherEpoch,
        };
        let schedule = Schedule::of(vec![Fault::at_answer("EndTxn", "drop")]);
        assert_eq!(
            finding(&Outcome::Broken(vec![twice]), &schedule),
            "`order 17` was processed twice: the response to EndTxn #1 was lost, and the \
                 program processed it again in another transaction"
        );
        let late = Fault::at_request("Produce", "advance 960000").of_client("a").nth(3);
        assert_eq!(fault(&late), "the broker's clock advanced by 960 s just before Produce #3 (a)");
        assert_eq!(
            fault(&Fault::at_mark("txn.prepare.persisted", "crash")),
            "the broker crashed at txn.prepare.persisted"
        );
    }
}
