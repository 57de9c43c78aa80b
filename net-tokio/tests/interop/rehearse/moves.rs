//! The runs of a service on three brokers.

use serde_json::Value;

use super::service::{Project, Rehearsed, before};

/// Rehearses without any other kind of fault.
fn only_coordinator_moves(project: &Project, options: &[&str]) -> Rehearsed {
    let skipped = "kill restart zombie second-instance outage aborted-input open-input drop silence \
                   delay reject crash advance move-leader shutdown";
    let skipped = skipped.split(' ').flat_map(|kind| ["--skip", kind]);
    project.rehearse(&[&Vec::from_iter(skipped), options].concat())
}

fn runs(result: &Rehearsed) -> &[Value] {
    result.json["runs"].as_array().expect("a list of runs")
}

#[test]
fn default_pass_moves_the_coordinator_to_each_other_broker() {
    let result = only_coordinator_moves(&Project::new("correct"), &["--runs=3", "--jobs=2"]);
    result.assert(
        0,
        &[
            "coordinator of receipts moved to broker b0 just before AddPartitionsToTxn #1",
            "coordinator of receipts moved to broker b1 just before AddPartitionsToTxn #1",
            "b2 was coordinator(transaction:receipts)",
        ],
    );
    assert_eq!(result.statuses(), ["passed"; 3]);
    assert_eq!(Vec::from_iter(runs(&result).iter().map(|run| &run["brokers"])), [1, 3, 3]);
}

#[test]
fn pass_without_a_cluster_lists_the_moves_as_not_tested() {
    let listener = format!("-olisteners=PLAINTEXT://{}", crate::support::reserved_address());
    for option in ["--brokers=1", &listener] {
        let result = Project::new("correct").rehearse(&["--runs=2", option]);
        result.assert(0, &["they need a cluster", "move-leader, move-coordinator, shutdown\n"]);
    }
}

#[test]
fn fatal_abort_is_named_although_the_service_recovers() {
    let fault = before("AddPartitionsToTxn", "move-coordinator receipts");
    let result =
        Project::new("aborts-at-once retry.backoff.ms=1000").with_fault(&fault, &["--brokers=3"]);
    result.assert(
        0,
        &["stalled after these faults", "ended with exit status: 1: Error", "Call flush()"],
    );
    assert_eq!(runs(&result)[1]["cause"], "librdkafka-fatal-abort");
}

#[test]
fn flush_before_the_abort_avoids_the_exit() {
    let fault = before("AddPartitionsToTxn", "move-coordinator receipts");
    let result = Project::new("flushes-before-abort").with_fault(&fault, &["--brokers=3"]);
    assert_eq!(result.statuses(), ["passed"; 2], "{}", result.text);
    assert_eq!(runs(&result)[1]["exits"], Value::Array(Vec::new()));
}

#[test]
fn violation_on_a_cluster_is_saved_with_its_brokers_and_roles() {
    let project = Project::new("offsets-outside");
    let result = project.rehearse(&["--brokers=3", "--violations=1", "--jobs=2"]);
    result.assert(129, &["was processed", "roles: b0 was coordinator(group:receipts)"]);
    assert!(project.read("rehearsal-1.html").contains("is leader(orders-0)"));
    let replayed = project.rehearse(&["--replay=rehearsal-1.toml", "--runs=2"]);
    assert_eq!(replayed.json["violations"][0]["brokers"], 3, "{}", replayed.text);
}

#[test]
fn consumer_that_never_fetches_after_a_move_is_explained() {
    let fault = before("OffsetFetch", "move-coordinator group:receipts");
    let rehearse =
        || Project::new("ignores-poll-errors").with_fault(&fault, &["--brokers=3", "--hang=10s"]);
    // The consumer occasionally recovers, and then there is nothing to explain.
    let result = std::iter::repeat_with(rehearse)
        .take(3)
        .find(|result| result.code != 0)
        .expect("the consumer meets the defect in one of three rehearsals");
    result.assert(128, &["OffsetFetch #1 of process 1 failed with NOT_COORDINATOR"]);
    assert_eq!(result.json["violations"][0]["cause"], "librdkafka-offset-fetch-not-retried");
}

#[test]
fn counterexample_of_a_cluster_is_replayed_on_a_cluster() {
    let project = Project::new("correct");
    let design = "cluster = { brokers = 3 }\n[[topic]]\nname = 'invoices'\n\
                  [[service]]\nname = 'billing'\nwrites = ['invoices']\n\
                  [[fault]]\nat = { request = 'Produce' }\ndo = 'move-leader invoices-0 b2'\n\
                  [[fault]]\nat = { request = 'EndTxn' }\ndo = 'crash-broker coordinator(billing-1)'";
    project.write("found.toml", design);
    let result = project.rehearse(&["--replay=found.toml", "--runs=2"]);
    result.assert(
        0,
        &["on 3 brokers", "then the transaction coordinator crashed just before EndTxn"],
    );
    assert_eq!(result.statuses(), ["passed"; 2]);
}
