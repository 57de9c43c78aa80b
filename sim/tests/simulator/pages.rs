//! Tests the timeline that a run produces for its HTML page.

use std::path::Path;

use verdict_page::{DeliveryStatus, StepKind, Timeline, TimelineStep};
use verdict_sim::scenario::Scenario;
use verdict_sim::search::{canary, page};
use verdict_sim::trace::Trace;
use verdict_sim::world::run::RunResult;

fn replayed(name: &str) -> Timeline {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios");
    let scenario = Scenario::load(&dir.join(name)).expect("the scenario is valid");
    *scenario.run(Trace::quiet().with_timeline()).timeline.expect("the run has a timeline")
}

fn find_step(timeline: &Timeline, is: impl Fn(&TimelineStep) -> bool) -> usize {
    timeline.steps.iter().position(is).expect("the timeline has a matching step")
}

#[test]
fn lost_response_appears_between_decision_and_retry() {
    let timeline = replayed("end-txn-retry-after-lost-response.toml");
    let has_text = |text: &'static str| move |step: &TimelineStep| step.text == text;
    let decided = find_step(&timeline, has_text("transaction 1 is decided: commit"));
    let is_lost =
        |step: &TimelineStep| step.trip.is_some_and(|trip| trip.fate == DeliveryStatus::Lost);
    let lost = find_step(&timeline, |step| step.kind == StepKind::Answer && is_lost(step));
    let request = timeline.steps[lost].answer_to.expect("the response has a request");
    assert_eq!(timeline.steps[request].text, "EndTxn: commit transaction 1");
    let known = find_step(&timeline, has_text("observes that transaction 1 is committed"));
    assert!(request < decided && decided < lost && lost < known);
    let markers = |step: &&TimelineStep| {
        step.kind == StepKind::Marker && step.text.contains("transaction 1 ")
    };
    assert_eq!(
        timeline.steps.iter().filter(markers).count(),
        2,
        "expected one marker per partition"
    );
}

#[test]
fn last_stable_offset_waits_for_open_transaction() {
    let timeline = replayed("end-txn-retry-after-lost-response.toml");
    let marker = find_step(&timeline, |step| step.kind == StepKind::Marker);
    let (at_us, lane) = (
        timeline.steps[marker].at_us,
        timeline.steps[marker].trip.expect("the marker has a destination").to,
    );
    let of_it = || timeline.offsets.iter().filter(|offsets| offsets.lane == lane);
    let open =
        of_it().rfind(|offsets| offsets.at_us < at_us).expect("a record precedes the marker");
    // The marker is in the log, and is not durable yet.
    assert_eq!((open.last_stable, open.end), (0, 2));
    assert!(of_it().any(|offsets| (offsets.last_stable, offsets.end) == (2, 2)));
}

#[test]
fn timeline_shows_inter_broker_messages_and_leader_changes() {
    let timeline = replayed("cluster-commit-across-brokers.toml");
    let is_marker_request = |step: &TimelineStep| {
        step.text.starts_with("WriteTxnMarkers: commit marker for producer") && step.trip.is_some()
    };
    find_step(&timeline, is_marker_request);
    let timeline = replayed("cluster-coordinator-moves-after-prepare-commit.toml");
    find_step(&timeline, |step| step.text.starts_with("leads __transaction_state-"));
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn violation_page_links_to_the_lost_record() {
    let (recorded, _) = canary::check().expect("the canary detects a disk that ignores syncs");
    let mut run: RunResult = recorded.run(Trace::quiet().with_timeline());
    let gone = |step: &TimelineStep| {
        step.kind == StepKind::Fault && step.text.ends_with("records were lost")
    };
    find_step(run.timeline.as_ref().expect("the run has a timeline"), gone);
    let file = std::env::temp_dir().join(format!("verdict-run-{}.html", std::process::id()));
    page::write(&file, "a disk ignores syncs", &[("commit", "none".to_owned())], &mut run)
        .expect("the temporary directory is writable");
    let text = std::fs::read_to_string(&file).expect("the page was written");
    std::fs::remove_file(&file).expect("the page exists");
    assert!(text.contains("\"by\":\"durability\"") && text.contains("a disk ignores syncs"));
    assert!(!text.contains("\"began\":null"), "every violation must link to a step");
}

#[test]
fn timeline_shows_requests_to_the_bucket() {
    let timeline = replayed("bucket-put-applied-after-seal.toml");
    let bucket = timeline.lanes.iter().position(|lane| lane.name == "bucket");
    let is_lost =
        |step: &TimelineStep| step.trip.is_some_and(|trip| trip.fate == DeliveryStatus::Lost);
    let lost = find_step(&timeline, |step| Some(step.lane) == bucket && is_lost(step));
    let put = &timeline.steps[timeline.steps[lost].answer_to.expect("the response has a request")];
    assert!(put.text.starts_with("PUT ") && put.text.contains("/journal/"), "{}", put.text);
    let trip = put.trip.expect("the request is a message");
    assert!(Some(trip.to) == bucket && matches!(trip.fate, DeliveryStatus::Late(_)), "{trip:?}");
}

#[test]
fn failover_in_prepare_commit_fits_on_two_screens() {
    let text = "title = 't'\n[cluster]\nbrokers = 3\nbucket = true\n\
        [[client]]\nname = 'shop'\nkind = 'v2'\nid = 't'\nops = ['begin', 'send p0 as order', 'send p1', 'commit']\n\
        [[fault]]\nat = { mark = 'txn.prepare.persisted' }\ndo = 'crash 20000'";
    let run =
        Scenario::parse(text).expect("the scenario is valid").run(Trace::quiet().with_timeline());
    let timeline = run.timeline.expect("the run has a timeline");
    let shown = timeline.steps.iter().filter(|step| !step.is_minor && step.kind != StepKind::Part);
    let rows: Vec<_> =
        shown.take_while(|step| step.text != "observes that transaction 1 is committed").collect();
    assert_eq!(timeline.lanes[rows[0].lane].name, "shop");
    assert!(rows.len() <= 50, "{rows:#?}");
    for expected in
        ["Produce: record \"order\"", "offset 0 (after a PUT)", "seals the journal of b", "crashes"]
    {
        assert!(rows.iter().any(|step| step.text.contains(expected)), "{expected}: {rows:#?}");
    }
}
