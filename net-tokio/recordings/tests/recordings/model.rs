//! Checks the sequential coordinator model of oracle O13 against the recordings: the model must
//! allow every response that Apache Kafka gave.
//!
//! The simulator checks Verdict against the model, and `replay.rs` checks Verdict against the
//! recordings. This test checks the recordings against the model, so that none of the three can
//! diverge.
//!
//! # Rules
//! * The requests and responses of a recording are converted to a history, which the oracle checks.
//!   A step that the runner retries may have received one earlier CONCURRENT_TRANSACTIONS response.
//! * Where Verdict intentionally differs from Kafka, the model follows Verdict.
//! * Recordings of features that the model lacks (two-phase commit, transactional id expiration)
//!   are listed and skipped.

use std::path::PathBuf;

use crate::history_builder::{HistoryBuilder, ResponseSource};
use verdict_judge::oracles::assess_history;
use verdict_recordings::Recording;

/// Recordings that the model does not cover, with the reason.
const NOT_MODELLED: [(&str, &str); 3] = [
    ("two-phase-commit-does-not-time-out", "KIP-939: checked by oracle O15"),
    ("two-phase-commit-keeps-prepared-transaction", "KIP-939: checked by oracle O15"),
    ("report-p23-expired-transactional-id", "ids do not expire in a simulated world"),
];

fn recordings() -> Vec<Recording> {
    let dir = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../scenarios/recordings");
    let entries = std::fs::read_dir(dir).expect("the recordings directory exists");
    let mut all: Vec<Recording> = entries
        .map(|entry| {
            let path = entry.expect("the directory is readable").path();
            let name =
                path.file_stem().expect("the file has a name").to_string_lossy().into_owned();
            let text = std::fs::read_to_string(&path).expect("the file is readable");
            Recording::parse(&name, &text).unwrap_or_else(|error| panic!("{error}"))
        })
        .collect();
    all.sort_by(|a, b| a.name.cmp(&b.name));
    all
}

/// Returns the first line of a recording that violates the model, with the violation.
fn first_violation(recording: &Recording, source: ResponseSource) -> Option<(usize, String)> {
    let mut builder = HistoryBuilder::new(source);
    for (number, line) in (1..).zip(&recording.lines) {
        let before = builder.clone();
        builder.line(line, false);
        let Some(what) = o13_violation(&builder) else { continue };
        let mut busy_before = before;
        busy_before.line(line, true);
        if o13_violation(&busy_before).is_some() {
            return Some((number, format!("{}: {what}", line.question())));
        }
        builder = busy_before;
    }
    None
}

fn o13_violation(builder: &HistoryBuilder) -> Option<String> {
    let violations = assess_history(&builder.history).violations;
    violations.into_iter().find(|found| found.oracle == 13).map(|found| found.what)
}

fn modelled() -> impl Iterator<Item = Recording> {
    let is_known = |name: &str| NOT_MODELLED.iter().all(|(other, _)| *other != name);
    // The recordings of the group protocols have no transactions.
    let transactional = recordings().into_iter().filter(|it| !it.name.starts_with("group-"));
    transactional.filter(move |recording| is_known(&recording.name))
}

#[test]
fn model_of_o13_allows_all_recorded_responses() {
    let mut found = Vec::new();
    for recording in modelled() {
        // From the first intentional deviation on, the model does not apply to Kafka's responses.
        let first_deviation =
            crate::history_builder::first_deviation_line(&recording).unwrap_or(usize::MAX);
        for source in [ResponseSource::Kafka, ResponseSource::Verdict] {
            let violation = first_violation(&recording, source);
            let is_ours = |line: usize| source == ResponseSource::Kafka && line >= first_deviation;
            if let Some((line, what)) = violation.filter(|(line, _)| !is_ours(*line)) {
                found.push(format!("{}.txt:{line} ({source:?}): {what}", recording.name));
            }
        }
    }
    assert!(found.is_empty(), "\n{}\n", found.join("\n"));
}

#[test]
fn model_rejects_an_impossible_response_for_each_request_type() {
    let invalid_recordings = [
        "a init tx -> NONE P1/0\na init tx -> NONE P1/2",
        "a init tx -> NONE P1/0\na end tx P1/0 commit v4 -> NONE",
        "a init tx -> NONE P1/0\na end tx P1/0 commit -> NONE P1/1",
        "a init tx -> NONE P1/0\na end tx P1/0 abort -> NONE P1/0",
        "a init tx -> NONE P1/0\na add tx P1/0 t-0 -> INVALID_TXN_STATE",
        "a init tx -> NONE P1/0\na add tx P1/1 t-0 -> NONE",
        "a init tx -> NONE P1/0\na offsets-to tx g P1/0 -> PRODUCER_FENCED",
        "a init tx -> NONE P1/0\na add tx P1/0 t-0 -> NONE\na produce tx P1/0 seq=0 t-0 v11 -> INVALID_TXN_STATE",
        "a init tx -> NONE P1/0\na offsets-to tx g P1/0 -> NONE\na txn-commit tx g P1/0 t-0@5 v4 -> TRANSACTION_ABORTABLE",
        "a init tx -> NONE P1/0\na add tx P1/0 t-0 -> NONE\nb init tx once -> NONE P1/1",
        "a init tx -> NONE P1/0\na add tx P1/0 t-0 -> NONE\na end tx P1/0 abort v4 -> NONE\na end tx P1/0 commit v4 -> NONE",
        "a init tx times=32767 -> NONE P1/0 … NONE P1/32766\na init tx -> NONE P1/32767",
    ];
    for text in invalid_recordings {
        let recording = Recording::parse("lie", text).expect("the text is valid");
        let found = first_violation(&recording, ResponseSource::Kafka);
        assert_eq!(found.map(|(line, _)| line), Some(recording.lines.len()), "{text}");
    }
}

#[test]
fn most_recorded_requests_are_checked() {
    let mut checked = 0;
    for recording in modelled() {
        let mut builder = HistoryBuilder::new(ResponseSource::Kafka);
        recording.lines.iter().for_each(|line| builder.line(line, false));
        checked += builder.request_count();
    }
    assert!(checked > 400, "only {checked} requests were checked");
}
