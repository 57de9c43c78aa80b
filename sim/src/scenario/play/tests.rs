//! Tests sessions through the state that the page receives.

use serde_json::{Value, json};

use super::session::Session;
use crate::scenario::Scenario;
use crate::scenario::step::Step;
use crate::trace::{Trace, mix};

const PRODUCER: &str = "[[client]]\nkind = \"v2\"\nid = \"t1\"\n";
const CLUSTER: &str = "[cluster]\nbrokers = 2\n";
const BUCKET: &str = "[cluster]\nbrokers = 2\nbucket = true\n\
                      properties = { \"verdict.lease.ms\" = \"1000\" }\n";

fn take(mut session: Session, steps: &[&str]) -> Session {
    for step in steps {
        session.step(step).unwrap_or_else(|error| panic!("{step}: {error}"));
    }
    session
}

/// Plays the built-in world, in which `t1` has written record 1 in an open transaction.
fn play(steps: &[&str]) -> Session {
    take(Session::new(None, None).expect("the built-in scenario is valid"), steps)
}

fn play_scenario(body: &str, steps: &[&str]) -> Session {
    let source = format!("title = \"test\"\n{body}");
    take(Session::new(Some(&source), None).expect("the scenario is valid"), steps)
}

fn world(session: &Session) -> Value {
    session.state()["world"].take()
}

fn column(array: &Value, key: &str) -> Vec<Value> {
    array.as_array().expect("an array").iter().map(|entry| entry[key].clone()).collect()
}

fn in_flight(session: &Session) -> Vec<Value> {
    column(&world(session)["messages"], "name")
}

fn log(session: &Session) -> Vec<Value> {
    column(&world(session)["partitions"][0]["batches"], "state")
}

fn rejection(session: &mut Session, step: &str) -> String {
    let before = session.state();
    let error = session.step(step).expect_err("the step does not apply").to_string();
    assert_eq!(session.state(), before, "a rejected step must not change the world");
    error
}

fn replay(text: &str) -> Option<String> {
    let scenario = Scenario::parse(text).expect("the saved run is a scenario");
    scenario.complaint(&scenario.run(Trace::quiet()))
}

const FENCE: [&str; 4] =
    ["new-instance t1", "advance-clock 100", "t1: commit", "advance-clock 100"];

#[test]
fn second_instance_fences_the_first() {
    let session = play(&FENCE);
    let world = world(&session);
    assert_eq!(world["clients"][0]["producer"]["error"], "PRODUCER_FENCED");
    assert_eq!(world["clients"][1]["producer"]["epoch"], world["transactions"][0]["epoch"]);
    assert_eq!(log(&session), ["aborted", "abort-marker"]);
    assert_eq!(session.state()["failures"], json!([]));
}

#[test]
fn high_watermark_waits_for_the_disk_write() {
    let session = play(&["t1: send p0", "deliver t1 Produce request #2"]);
    let offsets = |session: &Session| {
        let partition = &world(session)["partitions"][0];
        json!([partition["last_stable"], partition["high_watermark"], partition["end"]])
    };
    assert_eq!((offsets(&session), log(&session).len()), (json!([0, 1, 2]), 2));
    let write = format!("deliver {}", in_flight(&session)[0].as_str().expect("a name"));
    assert!(write.starts_with("deliver b0 disk WriteSync #"), "{write}");
    assert_eq!(offsets(&take(session, &[&write])), json!([0, 2, 2]));
}

#[test]
fn dropped_request_is_retried() {
    let session = play(&["t1: commit", "lose-request t1 EndTxn request #1"]);
    assert_eq!(in_flight(&session), ["t1 EndTxn request #2"]);
    assert_eq!(log(&session), ["open"]);
}

#[test]
fn duplicate_batch_is_appended_once() {
    let session = play(&["t1: send p0", "duplicate-request t1 Produce request #2"]);
    assert_eq!(in_flight(&session), ["t1 Produce request #2", "t1 Produce request #3"]);
    assert_eq!(log(&take(session, &["advance-clock 100"])), ["open", "open"]);
}

#[test]
fn delay_holds_later_messages_on_the_connection() {
    let steps = [
        "t1: send p0",
        "delay-request t1 Produce request #2 by 500",
        "t1: send p0",
        "advance-clock 200",
    ];
    let session = play(&steps);
    assert_eq!(in_flight(&session), ["t1 Produce request #2", "t1 Produce request #3"]);
    assert_eq!(log(&take(session, &["advance-clock 400"])).len(), 3);
}

#[test]
fn message_cannot_overtake_on_its_connection() {
    let mut session = play(&["t1: send p0", "t1: send p1"]);
    let error = rejection(&mut session, "deliver t1 Produce request #3");
    assert!(error.starts_with("\"t1 Produce request #2\" must arrive first"), "{error}");
}

#[test]
fn crashed_broker_stays_down_until_it_is_restarted() {
    let session = play(&["crash-broker b0", "advance-clock 2000"]);
    assert_eq!(world(&session)["brokers"][0]["state"], "down");
    assert_eq!(log(&take(session, &["start-broker b0", "advance-clock 500"])), ["open"]);
}

#[test]
fn advancing_the_clock_times_out_the_transaction() {
    assert_eq!(log(&play(&["advance-clock 12000"])), ["aborted", "abort-marker"]);
}

#[test]
fn undo_restores_the_earlier_state() {
    let mut session = play(&["t1: commit"]);
    let before = (session.state(), session.timeline_page(false));
    session = take(session, &["crash-broker b0", "new-instance t1", "advance-clock 300"]);
    session.rewind(4).expect("there are seven steps");
    assert!((session.state(), session.timeline_page(false)) == before);
}

#[test]
fn step_that_does_not_apply_is_rejected_with_its_cause() {
    let mut session = play(&[]);
    for (step, cause) in [
        ("deliver t1 EndTxn request #1", "is not in flight (in flight: nothing)"),
        ("crash-broker b7", "there is no broker b7"),
        ("start-broker b0", "b0 is already running"),
        ("t1: begin", "it already has an open transaction"),
        ("t1: send p9", "there is no partition p9"),
        ("new-instance t9", "there is no producer named \"t9\""),
        ("advance-clock 99999999999999999999", "expected a duration"),
        ("deliver it", "expected a message"),
        ("", "expected deliver MESSAGE"),
    ] {
        let error = rejection(&mut session, step);
        assert!(error.contains(cause), "{step}: {error}");
    }
}

#[test]
fn step_text_round_trips() {
    let texts = [
        "lose-response b0 PUT response #1",
        "delay-request t1 EndTxn request #2 by 5",
        "wait",
        "crash-broker b1",
    ];
    for text in FENCE.iter().chain(&texts) {
        assert_eq!(text.parse::<Step>().map(|step| step.to_string()).as_deref(), Ok(*text));
    }
}

#[test]
fn saved_run_lists_its_steps_and_replays() {
    let text = play(&FENCE).save().expect("the run is saved");
    assert!(text.contains("    \"new-instance t1\",\n") && text.contains("fences_open"), "{text}");
    assert_eq!(replay(&text), None);
}

#[test]
fn saved_run_continues_where_it_ended() {
    let session = play(&["t1: commit", "lose-request t1 EndTxn request #1"]);
    let (state, text) = (world(&session), session.save().expect("the run is saved"));
    assert_eq!(world(&Session::new(Some(&text), None).expect("the saved run is valid")), state);
}

#[test]
fn saved_run_is_stale_if_a_step_no_longer_applies() {
    let text =
        play(&["t1: commit", "lose-request t1 EndTxn request #1"]).save().expect("it is saved");
    let complaint = replay(&text.replace("t1: commit", "t1: send p1")).expect("it is stale");
    let expected = "stale: step 5 (\"lose-request t1 EndTxn request #1\") does not apply";
    assert!(complaint.starts_with(expected), "{complaint}");
}

#[test]
fn saved_run_omits_the_faults_and_marks_that_it_does_not_reach() {
    let fault = |api| format!("[[fault]]\nat = {{ request = \"{api}\" }}\ndo = \"drop\"\n");
    let body = format!(
        "marks = [\"txn.timeout.abort\"]\n{PRODUCER}{}{}",
        fault("TxnOffsetCommit"),
        fault("Produce")
    );
    let session = play_scenario(&body, &["t1: begin", "t1: send p0", "advance-clock 200"]);
    let text = session.save().expect("the run is saved");
    assert!(text.starts_with("# Omitted 1 of the original scenario's `marks` entries."), "{text}");
    assert!(text.contains("Produce") && !text.contains("TxnOffsetCommit"), "{text}");
    assert_eq!(replay(&text), None);
}

#[test]
fn steps_use_the_names_of_the_scenario() {
    let steps = ["orders: begin", "advance-clock 100", "orders: send p0"];
    let session = play_scenario(&format!("{PRODUCER}name = \"orders\"\n"), &steps);
    assert_eq!(in_flight(&session), ["orders Produce request #1"]);
}

#[test]
fn saved_run_keeps_only_the_checks_that_it_meets() {
    let ops = "ops = [\"begin\", \"send p0 as a\", \"commit\", \"sleep 500\", \"begin\", \"send p0 as b\", \"commit\"]";
    let checks = "[[check]]\nvisible = [\"a\"]\n[[check]]\nvisible = [\"b\"]\n";
    let steps = ["advance-clock 400", "new-instance t1", "advance-clock 1000"];
    let text = play_scenario(&format!("{PRODUCER}{ops}\n{checks}"), &steps).save().expect("saved");
    assert!(text.contains("visible = [\"a\"]") && !text.contains("visible = [\"b\"]"), "{text}");
    assert_eq!(replay(&text), None);
}

#[test]
fn invalid_step_is_a_parse_error_with_its_line() {
    let error =
        Scenario::parse(&format!("title = \"\"\nsteps = [\n\"wait\",\n\"crash 0\"]\n{PRODUCER}"));
    let error = error.expect_err("the step is invalid").to_string();
    assert!(error.contains("line 4") && error.contains("a broker such as b0"), "{error}");
}

/// Kafka's classic protocol does not protect against an EndTxn that arrives in the next
/// transaction.
#[test]
fn violation_is_reported_and_saved() {
    let body = "[[client]]\nkind = \"classic\"\nid = \"t1\"\nlate = true\n";
    let steps = ["t1: begin", "t1: send p0", "advance-clock 100", "t1: commit"];
    let session = play_scenario(body, &steps);
    assert_eq!(session.state()["failures"], json!([]));
    let late = [
        "delay-request t1 EndTxn request #1 by 2000",
        "advance-clock 1500",
        "t1: begin",
        "t1: send p0",
    ];
    let session = take(take(session, &late), &["advance-clock 1000"]);
    assert_ne!(session.state()["failures"], json!([]));
    let text = session.save().expect("the run is saved");
    assert!(text.contains("expect = \"violates isolation"), "{text}");
    assert_eq!(replay(&text), None);
}

#[test]
fn bucket_writes_are_messages() {
    let session =
        play_scenario(&format!("{BUCKET}{PRODUCER}"), &["t1: begin", "advance-clock 2000"]);
    let mut session = take(session, &["t1: send p0"]);
    while !column(&world(&session)["messages"], "to").contains(&json!("bucket")) {
        let next = in_flight(&session)[0].as_str().map(|name| format!("deliver {name}"));
        session = take(session, &[&next.expect("a name")]);
    }
    assert!(in_flight(&session).iter().any(|name| name.to_string().contains(" PUT request #")));
}

#[test]
fn generated_world_is_rejected() {
    let error = Session::new(Some("title = \"\"\nexplored = true\nseed = 1"), None).err();
    assert!(matches!(error, Some(super::PlayError::Generated)), "{error:?}");
}

/// Returns the steps that the page offers, apart from `advance`.
fn offered_steps(world: &Value) -> Vec<String> {
    let names = |key: &str| column(&world[key], "name").into_iter();
    let mut steps =
        vec!["wait".to_owned(), "crash-broker b0".to_owned(), "start-broker b0".to_owned()];
    for name in names("messages").filter_map(|name| name.as_str().map(str::to_owned)) {
        let faults: &[&str] = match name.split(' ').nth(2) {
            Some("request") => &["lose-request", "duplicate-request"],
            Some("response") => &["lose-response"],
            _ => &[],
        };
        steps.extend(["deliver"; 4].iter().chain(faults).map(|action| format!("{action} {name}")));
        steps.push(format!("delay {name} by 1500"));
    }
    for name in names("clients").filter_map(|name| name.as_str().map(str::to_owned)) {
        let calls = ["begin", "send p0", "send p1", "commit", "abort"];
        steps.extend(calls.map(|call| format!("{name}: {call}")));
    }
    steps.extend(["new-instance t1", "start-broker b0", "advance-clock 200"].map(str::to_owned));
    steps
}

/// Takes random steps. The broker is correct, so a violation would be a false alarm.
fn walk(body: &str, seed: u64) {
    let source = format!("title = \"test\"\n{body}");
    let scenario =
        Scenario::parse(&format!("steps = []\n{source}")).expect("the scenario is valid");
    let mut world = scenario.world(Trace::quiet()).expect("the world is built");
    crate::scenario::step::start(&mut world, &[]).expect("there are no steps");
    let mut taken = Vec::new();
    for number in 0..120 {
        let offered = offered_steps(&json!(world.view()));
        let text = &offered[(mix(mix(1, seed), number) >> 8) as usize % offered.len()];
        if text.parse::<Step>().expect("the step is valid").apply(&mut world).is_ok() {
            taken.push(text.clone());
        }
    }
    let text = format!("steps = {taken:?}\n{source}");
    assert_eq!(replay(&text), None, "{text}");
}

#[test]
fn random_steps_cause_no_violation() {
    let classic = PRODUCER.replace("v2", "classic");
    let worlds =
        [PRODUCER, &classic, &format!("{CLUSTER}{PRODUCER}"), &format!("{BUCKET}{PRODUCER}")];
    for seed in 0..2 {
        worlds.iter().for_each(|body| walk(body, seed));
    }
}

#[test]
fn each_failure_in_the_menu_vanishes_with_its_protection() {
    for entry in super::catalogue::ENTRIES {
        let failures = |selection: &str| {
            Session::of_menu(selection, None).unwrap().state()["failures"].to_string()
        };
        assert_ne!(failures(entry.name), "[]", "{}", entry.name);
        assert_eq!(failures(&format!("{} protected", entry.name)), "[]", "{}", entry.name);
    }
}

#[test]
fn cluster_serves_before_the_first_step() {
    let state = Session::of_menu("late-marker", None).unwrap().state();
    assert_eq!(state["steps"].to_string(), "[]");
    assert!(state["world"]["partitions"].as_array().unwrap().iter().all(|log| !log.is_null()));
}

#[test]
fn violation_is_marked_only_after_the_saved_fault_has_had_its_effect() {
    let mut session = Session::of_menu("offsets-outside-transaction", None).unwrap();
    let is_marked = |session: &Session| session.timeline_page(true).contains("is repeated");
    assert!(!is_marked(&session));
    session.step("next-fault").unwrap();
    assert_eq!(session.state()["waiting_faults"].to_string(), "[]");
    assert!(!is_marked(&session));
    session.step("advance-clock 10000").unwrap();
    assert!(is_marked(&session));
}

#[test]
fn broker_flag_applies_to_the_entries_of_the_menu() {
    let server = Some(crate::world::BrokerProfile::Server);
    let state = Session::of_menu("torn-transaction", server).unwrap().state();
    assert_eq!(state["broker"], "server");
    assert_eq!(state["failures"].to_string(), "[]");
}

#[test]
fn every_entry_of_the_menu_fires_its_faults_and_can_be_saved() {
    for entry in &super::catalogue::ENTRIES {
        for selection in [entry.name.to_owned(), format!("{} protected", entry.name)] {
            let mut session = Session::of_menu(&selection, None).unwrap();
            for _ in 0..session.state()["waiting_faults"].as_array().unwrap().len() {
                // One step can fire several faults.
                let _ = session.step("next-fault");
            }
            assert_eq!(session.state()["waiting_faults"], json!([]), "{selection}");
            session.save().unwrap_or_else(|error| panic!("{selection}: {error}"));
        }
    }
}

#[test]
fn broker_of_the_command_line_keeps_the_guide() {
    let state = Session::new(None, Some(crate::world::BrokerProfile::Server)).unwrap().state();
    assert_eq!((&state["is_built_in"], &state["broker"]), (&json!(true), &json!("server")));
}

#[test]
fn delayed_request_of_a_classic_producer_arrives() {
    let steps = [
        "t1: begin",
        "t1: send p0",
        "advance-clock 100",
        "t1: abort",
        "delay-request t1 EndTxn request #1 by 15000",
        "advance-clock 1200",
        "t1: begin",
        "t1: send p0",
        "advance-clock 100",
        "deliver t1 EndTxn request #1",
        "advance-clock 100",
    ];
    let session = play_scenario(&PRODUCER.replace("v2", "classic"), &steps);
    assert_eq!(log(&session), ["aborted", "abort-marker", "aborted", "abort-marker"]);
}

#[test]
fn reopened_run_lists_only_the_steps_of_the_user() {
    let mut session = Session::of_menu("late-marker", None).unwrap();
    for _ in 0..3 {
        session.step("advance-clock 1").unwrap();
        session.run_housekeeping();
    }
    let saved = session.save().unwrap();
    assert!(Scenario::parse(&saved).unwrap().steps().len() > 3);
    assert_eq!(
        Session::new(Some(&saved), None).unwrap().state()["steps"],
        session.state()["steps"]
    );
}
