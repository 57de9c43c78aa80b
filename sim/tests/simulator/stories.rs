//! Tests what a report says about a run: its story, its causes and the checks that it writes.

use verdict_sim::scenario::Scenario;
use verdict_sim::search::{Bounds, Search};
use verdict_sim::trace::Trace;
use verdict_sim::world::run::RunResult;

const SINK: &str = "title = 't'\n# A comment.\n[[client]]\nkind = 'classic'\nid = 'sink'\n\
    ops = ['begin', 'send p0 as payment', 'save as checkpoint', 'crash', 'sleep 10000', 'resume', 'commit as done']\n";

fn run(text: &str) -> RunResult {
    Scenario::parse(text).unwrap().run(Trace::kept().with_timeline())
}

#[test]
fn story_and_trace_have_the_abort_of_the_coordinator_and_the_names() {
    let run = run(SINK);
    for text in [run.story.unwrap(), run.lines.join("\n")] {
        for part in ["Ongoing -> PrepareAbort", "ABORT marker", "PRODUCER_FENCED", "payment"] {
            assert!(text.contains(part), "no {part} in {text}");
        }
    }
}

#[test]
fn story_ends_with_the_records_of_the_workload() {
    let story = run(SINK).story.unwrap();
    assert_eq!(story.lines().last(), Some("p0  [payment] [ABORT]  read_committed: nothing"));
}

#[test]
fn story_says_that_a_transaction_has_timed_out() {
    assert!(run(SINK).story.unwrap().contains("PrepareAbort, epoch 1 (transaction timeout)"));
}

#[test]
fn formed_cluster_reports_its_placement() {
    let placement = run(&format!("{SINK}[cluster]\nbrokers = 3\nbucket = true")).placement;
    assert_eq!(
        placement.unwrap(),
        "b0 has p0; b1 has p1, coordinator(g0); b2 has coordinator(sink)"
    );
}

#[test]
fn story_does_not_change_a_run_with_a_fault_at_a_record() {
    let text = include_str!("../../../scenarios/crash-between-two-markers-in-a-cluster.toml");
    assert_eq!(run(text).hash, Scenario::parse(text).unwrap().run(Trace::quiet()).hash);
}

#[test]
fn only_a_fault_without_which_the_run_passes_is_a_cause() {
    let run = run(
        "title = 't'\nclient = [{ kind = 'plain', ops = ['send p0', 'flush', 'sleep 500'] }]\n\
        fault = [{ at = { response = 'Produce' }, do = 'lose-response' }, { at = { ms = 200 }, do = 'crash-broker' }]",
    );
    let causes = Vec::from_iter(run.causes.iter().map(|(text, _)| text.as_str()));
    assert_eq!(causes, ["lose-response at Produce response"]);
}

#[test]
fn written_checks_state_the_outcome_and_keep_the_rest_of_the_file() {
    let write = |text: &str| Scenario::parse(text).unwrap().with_written_checks(text).unwrap();
    let written = write(&format!("{SINK}\n[[check]]\nvisible = ['payment']\n"));
    let checks = "\n[[check]]\nresults = { payment = \"ok\", done = \"PRODUCER_FENCED\" }\nhidden = [\"payment\"]\n\
        transactions = { sink = \"CompleteAbort\" }\nlast_stable_offsets = { p0 = 2, p1 = 0 }\n";
    assert_eq!(written, format!("{SINK}{checks}"));
    assert_eq!(write(&written), written);
}

#[test]
fn counterexample_keeps_an_empty_table() {
    let text = "title = 't'\ntopic = [{ name = 'in', records = ['a', 'b'] }, { name = 'out' }]\n\
        service = [{ name = 's', reads = ['in'], writes = ['out'], batch = 1, state = {} }]\n\
        invariant = [{ exact_count = { from = 'in', to = 'out' } }]";
    let report = Search::new(text, Bounds::default()).unwrap().exhaust(1, &|_| true).unwrap();
    let found = report.counterexample.expect("a restart loses the count");
    assert!(found.scenario.contains("broker = \"kafka\""), "{}", found.scenario);
    assert!(found.story().unwrap().contains("read_committed"));
}

#[test]
fn story_has_the_committed_offsets() {
    let story = run("client = [{ kind = 'v2', id = 't', ops = ['begin', 'send p0', 'offsets g0 p1 at 5', 'commit'] }]").story.unwrap();
    assert!(
        story.contains("offsets g0 p1 at 5: ok")
            && story.ends_with("g0  committed offset of p1: 5"),
        "{story}"
    );
}

#[test]
fn story_lasts_until_a_broker_has_recovered() {
    let text = "seed = 1\nclient = [{ kind = 'v2', id = 't', ops = ['begin', 'send p0', 'send p1', 'commit'] }]\n\
        fault = [{ at = { marker = 'p0' }, do = 'crash-broker 100000' }]";
    let story = run(text).story.unwrap();
    assert!(
        story.contains("b0 crashes before p1") && story.contains("is running again"),
        "{story}"
    );
}

#[test]
fn written_checks_keep_line_ends_and_comments() {
    let text = format!("{SINK}[[check]]\nhidden = [] # Why.\nresults = {{ done = 'ok' }}\n")
        .replace('\n', "\r\n");
    let written = Scenario::parse(&text).unwrap().with_written_checks(&text).unwrap();
    assert!(written.contains("hidden = [\"payment\"] # Why.\r\n"), "{written:?}");
}

#[test]
fn story_has_a_request_that_arrives_after_the_last_operation() {
    let text = "client = [{ kind = 'v2', id = 't', ops = ['begin', 'send p0', 'commit within 100'] }]\n\
        fault = [{ at = { request = 'EndTxn' }, do = 'delay-request 400' }]";
    let story = run(text).story.unwrap();
    assert!(story.contains("receives a late EndTxn of t") && story.contains("[COMMIT]"), "{story}");
}

#[test]
fn stale_file_gets_no_checks() {
    let text = format!("{SINK}[[fault]]\nat = {{ state = 'PrepareCommit' }}\ndo = 'crash-broker'");
    let error = Scenario::parse(&text).unwrap().with_written_checks(&text).unwrap_err();
    assert!(error.to_string().contains("stale"), "{error}");
}
