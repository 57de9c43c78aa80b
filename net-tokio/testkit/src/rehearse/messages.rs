//! Findings as one tells them a colleague.

use super::run::Outcome;
use super::schedule::Schedule;
use crate::exactly_once_check::{Apart, Mismatch, summed_up};
use crate::fault_injection::Fault;

/// What happened in a run, and why.
pub(super) fn finding(outcome: &Outcome, schedule: &Schedule) -> String {
    let what = match outcome {
        Outcome::Fine => "all was done once".to_owned(),
        Outcome::Failed(how) => format!("the command {how}"),
        Outcome::Hung(time) => format!("the command was not done after {} s", time.as_secs()),
        Outcome::Broken(mismatches) => summed_up(mismatches),
    };
    let why: Vec<String> = schedule.faults.iter().map(fault).collect();
    let then = match outcome {
        Outcome::Broken(mismatches) => then(mismatches),
        _ => "",
    };
    if why.is_empty() { what } else { format!("{what}: {}{then}", why.join(", then ")) }
}

/// How the record came to be there again.
fn then(mismatches: &[Mismatch]) -> &'static str {
    match mismatches.first() {
        Some(Mismatch::Twice { apart, .. }) => match apart {
            Apart::SameProducer | Apart::SameIdOtherEpoch => {
                ", and the program did it again in another transaction"
            }
            Apart::OtherProducer => ", and another producer did it again",
            Apart::NoProducer => ", and it was sent again by a producer without idempotence",
        },
        _ => "",
    }
}

/// A fault as something that happened.
pub(super) fn fault(fault: &Fault) -> String {
    let Fault { at, nth, act } = fault;
    let (verb, amount) = act.split_once(' ').unwrap_or((act, ""));
    let seconds = amount.parse::<f64>().unwrap_or(0.0) / 1_000.0;
    let api = at.request.as_ref().or(at.response.as_ref());
    let who = at.id.as_ref().or(at.group.as_ref()).or(at.client.as_ref());
    let of = who.map_or(String::new(), |who| format!(" of {who}"));
    let message =
        api.map_or_else(|| "a message".to_owned(), |api| format!("{api} number {nth}{of}"));
    let is_after = at.response.is_some();
    let answer = if is_after { "the answer to " } else { "" };
    let when = match (api, &at.mark, &at.disk) {
        (Some(_), ..) if is_after => format!("right after {message} took effect"),
        (Some(_), ..) => format!("right before {message}"),
        (_, Some(mark), _) => format!("at {mark}"),
        (_, _, Some(op)) => format!("at {op} number {nth}"),
        _ if at.ready => "when the broker was back".to_owned(),
        _ => "at the start".to_owned(),
    };
    match verb {
        "drop" | "silence" => format!("{answer}{message} was lost"),
        "delay" => format!("{answer}{message} was {seconds} s late"),
        "refuse" if is_after => format!("{message} took effect and was answered {amount}"),
        "refuse" => format!("{message} was refused with {amount}"),
        "crash" => format!("the broker died {when}"),
        "advance" => format!("{seconds} s passed {when}"),
        "jump" => format!("the broker's wall clock jumped by {seconds} s {when}"),
        "pause" => format!("a client stood still {when}"),
        "hold" => format!("the broker was held {when}"),
        _ => format!("the disk failed ({act}) {when}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_says_what_happened_and_why() {
        let twice = Mismatch::Twice {
            name: "order 17".to_owned(),
            expected: 1,
            found: 2,
            apart: Apart::SameIdOtherEpoch,
        };
        let schedule = Schedule::of(vec![Fault::at_answer("EndTxn", "drop")]);
        assert_eq!(
            finding(&Outcome::Broken(vec![twice]), &schedule),
            "`order 17` was done twice: the answer to EndTxn number 1 was lost, and the program did it \
             again in another transaction"
        );
        let late = Fault::at_request("Produce", "advance 960000").of_client("a").nth(3);
        assert_eq!(fault(&late), "960 s passed right before Produce number 3 of a");
        assert_eq!(
            fault(&Fault::at_mark("txn.prepare.persisted", "crash")),
            "the broker died at txn.prepare.persisted"
        );
    }
}
