//! Tests the timeline that a run produces for its HTML page.

use std::path::Path;

use verdict_page::{Fate, Kind, Step, Story};
use verdict_sim::canary;
use verdict_sim::explore::Run;
use verdict_sim::page;
use verdict_sim::scenario::Scenario;
use verdict_sim::trace::Trace;

fn replayed(name: &str) -> Story {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios");
    let scenario = Scenario::load(&folder.join(name)).expect("the scenario is valid");
    *scenario.run(Trace::quiet().told()).story.expect("the run has a timeline")
}

fn place(story: &Story, is: impl Fn(&Step) -> bool) -> usize {
    story.steps.iter().position(is).expect("the timeline has a matching step")
}

#[test]
fn lost_response_appears_between_decision_and_retry() {
    let story = replayed("end-txn-answer-lost-and-repeated.toml");
    let says = |text: &'static str| move |step: &Step| step.text == text;
    let decided = place(&story, says("transaction 1 is decided: commit"));
    let is_lost = |step: &Step| step.trip.is_some_and(|trip| trip.fate == Fate::Lost);
    let lost = place(&story, |step| step.kind == Kind::Answer && is_lost(step));
    let asked = story.steps[lost].answer_to.expect("the response has a request");
    assert_eq!(story.steps[asked].text, "EndTxn: commit transaction 1");
    let known = place(&story, says("knows that transaction 1 is committed"));
    assert!(asked < decided && decided < lost && lost < known);
    let markers = |step: &&Step| step.kind == Kind::Marker && step.text.contains("transaction 1 ");
    assert_eq!(story.steps.iter().filter(markers).count(), 2, "expected one marker per partition");
}

#[test]
fn last_stable_offset_waits_for_open_transaction() {
    let story = replayed("end-txn-answer-lost-and-repeated.toml");
    let marker = place(&story, |step| step.kind == Kind::Marker);
    let (at_us, lane) = (
        story.steps[marker].at_us,
        story.steps[marker].trip.expect("the marker has a destination").to,
    );
    let of_it = || story.offsets.iter().filter(|offsets| offsets.lane == lane);
    let open =
        of_it().rfind(|offsets| offsets.at_us < at_us).expect("a record precedes the marker");
    assert_eq!((open.last_stable, open.end), (0, 1));
    assert!(of_it().any(|offsets| (offsets.last_stable, offsets.end) == (2, 2)));
}

#[test]
fn timeline_shows_inter_broker_messages_and_leader_changes() {
    let story = replayed("cluster-commit-across-brokers.toml");
    let asks = |step: &Step| {
        step.text.starts_with("WriteTxnMarkers: commit marker for producer") && step.trip.is_some()
    };
    place(&story, asks);
    let story = replayed("cluster-coordinator-moves-after-prepare-commit.toml");
    place(&story, |step| step.text.starts_with("leads __transaction_state-"));
}

#[test]
fn violation_page_links_to_the_lost_record() {
    let (recorded, _) = canary::ring().expect("the canary detects a disk that ignores syncs");
    let mut run: Run = recorded.run(Trace::quiet().told());
    let gone = |step: &Step| step.kind == Kind::Fault && step.text.ends_with("records were lost");
    place(run.story.as_ref().expect("the run has a timeline"), gone);
    let file = std::env::temp_dir().join(format!("verdict-run-{}.html", std::process::id()));
    page::write(&file, "a disk ignores syncs", &[("commit", "none".to_owned())], &mut run)
        .expect("the temporary directory is writable");
    let text = std::fs::read_to_string(&file).expect("the page was written");
    std::fs::remove_file(&file).expect("the page exists");
    assert!(text.contains("\"by\":\"O1\"") && text.contains("a disk ignores syncs"));
    assert!(!text.contains("\"began\":null"), "every violation must link to a step");
}
