//! Tests of the explanation and the kind of a violation.

use super::*;
use crate::history::TxnRequestKind;

/// Asserts that every violation states its invariant and shows a few events.
#[track_caller]
pub(super) fn assert_explained(history: &History) {
    for explained in assess_history(history).violations {
        println!("{explained}");
        assert!(explained.what.contains(INVARIANT_LABEL), "{explained}");
        let events = explained.what.lines().skip_while(|line| *line != "  events:").skip(1);
        // A scripted check lists its own requests instead.
        let expected = if matches!(explained.oracle, 20 | 28) { 0..=0 } else { 1..=18 };
        assert!(expected.contains(&events.count()), "{explained}");
        assert!(
            !explained.what.contains("Some(") && !explained.what.contains("None"),
            "{explained}"
        );
    }
}

fn first_violation(builder: &HistoryBuilder) -> Violation {
    assess_history(&builder.history)
        .violations
        .into_iter()
        .next()
        .expect("the history has a violation")
}

fn lost_record(app: u64) -> HistoryBuilder {
    HistoryBuilder::new()
        .sent(app, 0, None, 7, 0)
        .sent(99, 1, None, 8, 0)
        .acked(app, 0)
        .then(Event::Crashed)
        .final_read(0, &[], &[])
}

#[test]
fn lost_record_is_explained_with_only_its_own_events() {
    let expected = "\
[durability] record 5 was acknowledged at offset 0, but is missing from the log
  invariant: An acknowledged record stays in the log until retention, deletion or compaction removes it.
  expected:  record 5 in the final log
  observed:  the final log does not contain it
  concerns:  client c1 (record 5)
  events:
      0.001000 c1  sends record 5 to partition 0 (producer 7 epoch 0 sequence 0)
      0.003000 c1  record 5 is acknowledged at offset 0
      0.004000 -   a broker crashes or stops
      0.006000 c1  the final Fetch (read_committed) of partition 0 from offset 0 returns records [], LSO 0, high watermark 0";
    assert_eq!(first_violation(&lost_record(5)).to_string(), expected);
}

#[test]
fn coordinator_response_is_explained_with_error_names() {
    let request =
        |request, pid, epoch, ask| Event::TxnAsked { request, conn: 1, id: 1, pid, epoch, ask };
    let response =
        |request, code, pid, epoch| Event::TxnAnswered { request, code, pid, epoch, of_old: false };
    let history = HistoryBuilder::new()
        .then(request(1, -1, -1, TxnRequestKind::Init { timeout_ms: 60_000 }))
        .then(response(1, 0, 7, 0))
        .then(request(2, 7, 0, TxnRequestKind::AddPartitions { parts: vec![0] }))
        .then(response(2, 90, -1, -1));
    let text = first_violation(&history).what;
    assert!(text.contains("expected:  for example success in state Empty at epoch 0"), "{text}");
    assert!(text.contains("c1  AddPartitionsToTxn [0] gets PRODUCER_FENCED"), "{text}");
}

#[test]
fn unknown_error_code_is_shown_as_a_number() {
    assert_eq!(explanation::error_name(30_000), "error code 30000");
}

#[test]
fn kind_does_not_depend_on_the_record() {
    assert_eq!(first_violation(&lost_record(5)).kind(), first_violation(&lost_record(6)).kind());
}

#[test]
fn checks_of_one_oracle_have_different_kinds() {
    let moved = HistoryBuilder::new().sent(5, 0, None, 7, 0).acked(5, 3);
    let moved = first_violation(&moved.final_read(0, &[plain(0, 7, 0, &[5])], &[]));
    let lost = first_violation(&lost_record(5));
    assert_eq!(moved.oracle, lost.oracle);
    assert_ne!(moved.kind(), lost.kind());
}

#[test]
fn kind_of_a_harness_check_ignores_values_but_not_the_check() {
    let kind = |what: &str| {
        first_violation(&HistoryBuilder::new().then(Event::Misanswered { what: what.into() }))
            .kind()
    };
    assert_eq!(
        kind("logs: end offset: expected 3, got 4"),
        kind("logs: end offset: expected 9, got 0")
    );
    assert_ne!(
        kind("logs: end offset: expected 3, got 4"),
        kind("logs: log start: expected 3, got 4")
    );
}

#[test]
fn text_of_a_finding_does_not_select_its_oracle() {
    let text = "expiration during a write: wrong offset";
    let violation =
        first_violation(&HistoryBuilder::new().then(HarnessCheck::RESPONSES.failed(text)));
    assert_eq!((violation.oracle_name(), violation.summary()), ("conformance", text));
}
