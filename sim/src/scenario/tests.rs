//! Tests that a scenario cannot pass without doing what it says.

use std::collections::BTreeSet;

use super::{Scenario, ScenarioError};
use crate::trace::Trace;

/// Six lines, so that what follows begins in line 7.
const HEAD: &str = r#"title = "t"
[[client]]
name = "writer"
kind = "v2"
id = "t1"
ops = ["begin", "send p0 2 as kept", "offsets g0 p1 as offset", "flush as open", "commit as first", "begin", "send p0 as dropped", "abort as second"]
"#;

fn error(text: &str) -> String {
    Scenario::parse(text).expect_err("the scenario is invalid").to_string()
}

fn fault(at: &str, action: &str) -> String {
    format!("{HEAD}[[fault]]\nat = {{ {at} }}\ndo = \"{action}\"\n")
}

fn check(body: &str) -> String {
    format!("{HEAD}[[check]]\n{body}\n")
}

fn complaint(text: &str) -> Option<String> {
    let scenario = Scenario::parse(text).unwrap_or_else(|error| panic!("{error}"));
    scenario.complaint(&scenario.run(Trace::quiet()))
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{text:?} does not contain {part:?}");
}

#[test]
fn action_that_cannot_apply_at_its_trigger_is_a_parse_error() {
    for (at, action, needed) in [
        (r#"mark = "txn.prepare.persisted""#, "cut 100", "a bucket trigger"),
        (r#"mark = "txn.prepare.persisted""#, "drop", "a request trigger or"),
        (r#"request = "EndTxn""#, "no-space", "a disk trigger"),
        (r#"disk = "WriteSync""#, "delay 5", "a request trigger or"),
        (r#"disk = "Rename", path = "journal""#, "tear 1", "a journal write"),
        ("ms = 5", "move records 0 0", "several brokers"),
    ] {
        let error = error(&fault(at, action));
        assert!(error.starts_with("line 9, column 6: "), "{error}");
        assert_contains(&error, &format!("it needs {needed}"));
    }
}

#[test]
fn misspelt_name_is_reported_with_its_position_and_a_suggestion() {
    let at_time = |action| fault("ms = 1", action);
    for (text, position, suggestion) in [
        (fault(r#"request = "EndTx""#, "drop"), "line 8, column 18", "EndTxn"),
        (
            fault(r#"mark = "txn.prepare.persist""#, "crash"),
            "line 8, column 15",
            "txn.prepare.persisted",
        ),
        (fault(r#"reqest = "EndTxn""#, "drop"), "line 8, column 8", "request"),
        (fault(r#"disk = "writesync""#, "io"), "line 8, column 15", "WriteSync"),
        (at_time("pause writr 5"), "line 9, column 6", "writer"),
        (at_time("crahs"), "line 9, column 6", "crash-broker"),
        (
            HEAD.replace("\"begin\", \"send p0 2", "\"begn\", \"send p0 2"),
            "line 6, column 8",
            "begin",
        ),
        (check(r#"visible = ["kep"]"#), "line 8, column 12", "kept"),
        (
            check(r#"results = { first = "PRODUCER_FENCE" }"#),
            "line 8, column 21",
            "PRODUCER_FENCED",
        ),
        (
            check(r#"transactions = { t1 = "CompleteComit" }"#),
            "line 8, column 23",
            "CompleteCommit",
        ),
    ] {
        let error = error(&text);
        assert!(error.starts_with(position), "{error}");
        assert!(error.ends_with(&format!("did you mean {suggestion:?}?")), "{error}");
    }
}

#[test]
fn reference_to_something_that_does_not_exist_is_a_parse_error() {
    for (text, part) in [
        (fault("ms = 1", "pause 9 100"), "numbered 1 to 1"),
        (fault(r#"request = "EndTxn", client = 9"#, "drop"), "unknown client 9"),
        (fault("ms = 1", "crash b1"), "only has b0"),
        (fault("ms = 1", "corrupt 2"), "has p0 to p1"),
        (fault(r#"bucket = "put""#, "drop"), "has no bucket"),
        (fault(r#"request = "peer WriteTxnMarkers""#, "drop"), "set cluster.brokers"),
        (HEAD.replace("send p0 2", "send p7 2"), "has p0 to p1"),
        (HEAD.replace("g0", "g3"), "only has g0"),
        (format!("{HEAD}[cluster.properties]\n\"no.such\" = \"1\""), "line 8, column 1"),
    ] {
        assert_contains(&error(&text), part);
    }
}

#[test]
fn key_that_would_be_ignored_is_a_parse_error() {
    for (text, part) in [
        (fault(r#"ms = 1, request = "EndTxn""#, "crash"), "exactly one of"),
        (fault(r#"ms = 1, after = "txn.complete.commit""#, "crash"), "after does not apply"),
        (fault(r#"mark = "txn.complete.commit", client = 1"#, "crash"), "client applies only"),
        (fault(r#"request = "EndTxn", path = "x""#, "drop"), "path applies only"),
        (format!("{HEAD}protocol = \"consumer\""), "only to kind = \"member\""),
        (format!("explored = true\n{HEAD}"), "has no clients"),
        (format!("os = true\n{HEAD}"), "only with explored"),
        ("title = \"t\"".to_owned(), "no [[client]]"),
        (check(""), "expects nothing"),
        (check(r#"results = { open = "ok" }"#), "sends no request"),
        (fault(r#"request = "EndTxn""#, "delay 0"), "a time other than 0"),
        (check("at = { ms = 1 }\nresults = { first = \"ok\" }"), "known only at the end"),
    ] {
        assert_contains(&error(&text), part);
    }
}

#[test]
fn operation_that_the_producer_would_skip_is_a_parse_error() {
    for (text, part) in [
        (HEAD.replace("v2\"\nid = \"t1", "idempotent"), "requires a transactional producer"),
        (HEAD.replace("flush", "contradict"), "kind \"classic\""),
        (HEAD.replacen("\"begin\", ", "", 1), "line 6, column 8: no transaction is open"),
    ] {
        assert_contains(&error(&text), part);
    }
}

#[test]
fn fault_on_the_simulators_own_transaction_makes_the_scenario_stale() {
    let third_end = format!(
        "{}nth = 3\n[[check]]\nvisible = [\"kept\"]",
        fault(r#"request = "EndTxn""#, "drop")
    );
    assert_contains(&complaint(&third_end).unwrap(), "its trigger occurred 2 times");
    let late_pause = fault(r#"mark = "txn.complete.abort""#, "pause writer 10")
        .replace(", \"abort as second\"", "");
    assert_contains(&complaint(&late_pause).unwrap(), "had finished its operations");
}

#[test]
fn unfinished_workload_is_reported_instead_of_the_checks_that_it_fails() {
    let text =
        check("hidden = [\"dropped\"]\n[cluster]\nwork_ms = 500").replace("flush", "sleep 1000");
    assert_contains(&complaint(&text).unwrap(), "work_ms");
}

#[test]
fn long_pause_is_not_a_liveness_violation() {
    let text = fault(r#"request = "Produce""#, "pause writer 70000") + "[cluster]\nwork_ms = 100";
    assert!(complaint(&text).unwrap().starts_with("stale: the clients did not finish"));
}

#[test]
fn number_that_would_overflow_or_exhaust_memory_is_a_parse_error() {
    for text in [
        fault("ms = 9223372036854775807", "crash"),
        fault("ms = 1", "crash 18446744073709551615"),
        fault("ms = 1", "jump -9223372036854775808"),
        HEAD.replace("send p0 2", "send p0 4000000000"),
        HEAD.replace("flush", "sleep 18446744073709551615"),
        format!("{HEAD}[cluster]\npartitions = 65535"),
        format!("{HEAD}[cluster]\nbrokers = 0"),
        format!("{HEAD}[[client]]\nkind = \"member\"\nops = [\"from 18446744073709551615\"]"),
    ] {
        assert!(error(&text).starts_with("line "), "{text}");
    }
}

#[test]
fn parse_errors_keep_their_released_variants() {
    let parse = |text: &str| Scenario::parse(text).expect_err("the scenario is invalid");
    assert!(matches!(parse(&fault("mark = \"x\"", "crash")), ScenarioError::Mark(_)));
    assert!(matches!(parse(&fault("ms = 1", "x")), ScenarioError::Fault(_)));
    assert!(matches!(parse(&HEAD.replace("v2", "v9")), ScenarioError::Client(_)));
    assert!(matches!(parse(&HEAD.replace("flush", "x")), ScenarioError::Op(_)));
    assert!(matches!(parse(&format!("expect = \"x\"\n{HEAD}")), ScenarioError::Expect(_)));
}

#[test]
fn fault_without_an_effect_makes_the_scenario_stale() {
    let second = |text: String, rest| format!("{text}[[fault]]\n{rest}");
    for (text, part) in [
        (
            fault(r#"request = "JoinGroup""#, "drop"),
            "\"drop\" in line 9 never fired: its trigger occurred 0 times",
        ),
        (fault("ms = 999999", "crash"), "the run ended earlier"),
        (fault("ms = 1", "lose checkpoints"), "did not restart afterwards"),
        (
            fault(
                r#"disk = "WriteSync", path = "journal", after = "txn.complete.commit""#,
                "tear 50",
            ),
            "did not have more turns",
        ),
        (
            second(fault("ms = 5", "crash 500"), "at = { ms = 6 }\ndo = \"crash\""),
            "the broker was down",
        ),
        (
            second(fault("ms = 5", "lose segment 0 7"), "at = { ms = 6 }\ndo = \"crash\""),
            "segment did not exist",
        ),
        (
            second(
                fault(r#"request = "EndTxn""#, "drop"),
                "at = { request = \"EndTxn\" }\ndo = \"delay 5\"",
            ),
            "another fault has the same trigger",
        ),
        (
            fault(r#"mark = "txn.complete.commit", after = "txn.timeout.abort""#, "crash"),
            "txn.timeout.abort was not hit",
        ),
    ] {
        let complaint = complaint(&text).unwrap_or_else(|| panic!("it passed: {text}"));
        assert!(complaint.starts_with("stale: "), "{complaint}");
        assert_contains(&complaint, part);
    }
}

#[test]
fn operations_that_the_workload_has_no_time_for_make_the_scenario_stale() {
    let text = format!("{}[cluster]\nwork_ms = 500", HEAD.replace("flush", "sleep 1000"));
    assert_contains(&complaint(&text).unwrap(), "did not finish their operations");
}

#[test]
fn pause_takes_effect_at_every_kind_of_trigger() {
    for at in ["ready = true", r#"disk = "WriteSync""#, r#"request = "Produce""#, "ms = 1"] {
        let text = fault(at, "pause writer 2000")
            + "[[check]]\nat = { ms = 1900 }\nabsent = [\"dropped\"]";
        assert_eq!(complaint(&text), None, "{at}");
    }
}

#[test]
fn crash_applies_to_the_named_broker() {
    let offline = |broker: &str, partition: &str| {
        let check = format!("[[check]]\nat = {{ ms = 1001 }}\noffline = [\"{partition}\"]");
        let text =
            fault("ms = 1000", &format!("crash {broker} 500")).replace("flush", "until 2000");
        complaint(&format!("{text}{check}\n[cluster]\nbrokers = 2")).is_none()
    };
    assert_ne!(offline("b0", "p0"), offline("b1", "p0"));
}

/// Each row has a check that holds for `HEAD`, and a change that makes it false.
const CHECKS: [(&str, &str, &str); 13] = [
    (r#"results = { first = "ok", second = "ok" }"#, "first = \"ok", "first = \"PRODUCER_FENCED"),
    (r#"visible = ["kept"]"#, "visible", "hidden"),
    (r#"hidden = ["dropped"]"#, "hidden", "absent"),
    (r#"hidden = ["dropped"]"#, "hidden", "visible"),
    (r#"transactions = { t1 = "CompleteAbort" }"#, "Abort", "Commit"),
    ("last_stable_offsets = { p0 = 5, p1 = 0 }", "5", "4"),
    (r#"group_offsets.g0 = { p0 = -1, p1 = "offset" }"#, "\"offset\"", "-1"),
    ("at = { op = \"open\" }\nhidden = [\"kept\"]\nabsent = [\"dropped\"]", "hidden", "visible"),
    ("at = { op = \"open\" }\nlast_stable_offsets.p0 = 0\nhigh_watermarks.p0 = 2", "= 2", "= 3"),
    ("at = { op = \"open\" }\ngroup_offsets.g0.p1 = -1", "-1", "\"offset\""),
    (
        "at = { mark = \"txn.prepare.persisted\" }\nnth = 2\ntransactions.t1 = \"PrepareAbort\"",
        "nth = 2",
        "",
    ),
    (
        "at = { mark = \"txn.complete.abort\" }\nvisible = [\"kept\"]\nhidden = [\"dropped\"]",
        "hidden",
        "absent",
    ),
    ("at = { ms = 0 }\noffline = [\"p0\"]", "{ ms = 0 }", "{ op = \"open\" }"),
];

#[test]
fn check_passes_only_if_it_is_true() {
    for (body, true_part, false_part) in CHECKS {
        assert_eq!(complaint(&check(body)), None, "{body}");
        let complaint = complaint(&check(&body.replace(true_part, false_part)));
        let complaint = complaint.unwrap_or_else(|| panic!("{body} with {false_part} passed"));
        assert!(
            complaint.contains("[expectations] line ") && complaint.contains("observed"),
            "{complaint}"
        );
    }
}

#[test]
fn check_at_a_mark_sees_the_state_before_a_crash_at_that_mark() {
    let at = r#"mark = "txn.prepare.persisted""#;
    let text = format!(
        "{}[[check]]\nat = {{ {at} }}\ntransactions.t1 = \"PrepareCommit\"",
        fault(at, "crash")
    );
    assert_eq!(complaint(&text), None);
}

#[test]
fn check_at_a_point_that_is_never_reached_fails() {
    let text = check("at = { mark = \"txn.timeout.abort\" }\nabsent = [\"kept\"]");
    assert_contains(&complaint(&text).unwrap(), "did not reach this point");
}

#[test]
fn check_on_records_that_were_never_sent_fails() {
    let text = check("absent = [\"dropped\"]").replace(
        "\"send p0 as dropped\"",
        "\"send p1\", \"sleep 6000\", \"send p1\", \"flush\", \"send p0 as dropped\"",
    );
    assert_contains(&complaint(&text).unwrap(), "did not send the records of dropped");
}

#[test]
fn expected_violation_does_not_hide_a_failed_check() {
    let text =
        include_str!("../../../scenarios/classic-end-txn-arrives-in-the-next-transaction.toml");
    let complaint = complaint(&format!("{text}\n[[check]]\nhigh_watermarks.p0 = 99")).unwrap();
    assert!(complaint.starts_with("[expectations] "), "{complaint}");
}

#[test]
fn schema_has_exactly_the_keys_that_the_parser_accepts() {
    const FORMER_KEYS: [&str; 2] = ["of_old", "asked"];
    let schema: serde_json::Value =
        serde_json::from_str(include_str!("../../../scenarios/schema.json")).unwrap();
    for (table, pointer) in [
        ("", ""),
        ("[cluster]", "/properties/cluster"),
        ("[[client]]", "/properties/client/items"),
        ("[[topic]]", "/properties/topic/items"),
        ("[[service]]", "/properties/service/items"),
        ("[[fault]]", "/properties/fault/items"),
        ("[[fault]]\n[fault.at]", "/properties/fault/items/properties/at"),
        ("[[fault]]\n[fault.after]", "/properties/fault/items/properties/after"),
        ("[random]", "/properties/random"),
        ("[[check]]", "/properties/check/items"),
        ("[[invariant]]", "/properties/invariant/items"),
        ("[search]", "/properties/search"),
        ("[[check]]\n[check.at]", "/properties/check/items/properties/at"),
    ] {
        let error =
            toml::from_str::<super::ScenarioFile>(&format!("{table}\nunknown = 1")).unwrap_err();
        let accepted = error.message().split('`').skip(3).step_by(2);
        let accepted: BTreeSet<&str> = accepted.filter(|key| !FORMER_KEYS.contains(key)).collect();
        let described = schema.pointer(pointer).unwrap()["properties"].as_object().unwrap();
        assert_eq!(accepted, described.keys().map(String::as_str).collect(), "{table}");
    }
}

#[test]
fn schema_and_manual_lists_have_the_faults_and_oracles_of_the_tables() {
    use verdict_faults::{Fault, Tool};
    let scripted = Fault::ALL.iter().filter(|fault| fault.is_in(Tool::Scenario));
    let forms: Vec<_> = scripted.map(|fault| fault.row().form()).collect();
    let random: Vec<_> =
        Fault::ALL.iter().flat_map(|fault| fault.spellings(Tool::Random)).collect();
    let oracles: Vec<_> = crate::oracles::Oracle::ALL.iter().map(|oracle| oracle.name()).collect();
    let oracles = format!("({}|O[0-9]+)", oracles.join("|"));
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../scenarios/schema.json");
    let current = std::fs::read_to_string(path).unwrap();
    let mut generated = current.clone();
    for (before, value) in [
        (r#"The action.", "type": "string", "examples": "#, format!("{forms:?}")),
        (r#"10,000.", "type": "object", "propertyNames": {"enum": "#, format!("{random:?}")),
        (r#""default": "pass", "pattern": "#, format!(r#""^(pass|violates {oracles})$""#)),
        (r#"to check.", "type": "string", "pattern": "#, format!(r#""^{oracles}$""#)),
    ] {
        let start = generated.find(before).unwrap() + before.len();
        let end = start + generated[start..].find('}').unwrap();
        generated.replace_range(start..end, &value);
    }
    if std::env::var_os("VERDICT_BLESS").is_some() {
        return std::fs::write(path, generated).unwrap();
    }
    assert!(
        generated == current,
        "schema.json is stale: VERDICT_BLESS=1 cargo test --workspace manual_lists"
    );
}

#[test]
fn drop_takes_no_time() {
    assert_contains(&error(&fault(r#"response = "EndTxn""#, "drop 5")), "the form is: drop");
}

#[test]
fn fault_without_a_duration_is_a_parse_error() {
    for action in ["pause b0 0", "pause-broker b0 0", "pause-client 1 0", "jump-clock 0"] {
        assert_contains(&error(&fault("ms = 5", action)), "a time other than 0");
    }
}

#[test]
fn former_name_of_a_fault_means_the_same_as_the_current_one() {
    let put = r#"bucket = "put""#;
    let request = r#"request = "EndTxn""#;
    let response = r#"response = "EndTxn""#;
    let disk = r#"disk = "Write""#;
    for (at, former, current) in [
        (request, "drop", "lose-request"),
        (response, "drop", "lose-response"),
        (put, "drop", "lose-request"),
        (put, "unheard 5", "lose-response 5"),
        (put, "delay 5", "delay-request 5"),
        (response, "delay 5", "delay-response 5"),
        (put, "cut 5", "cut-bucket 5"),
        (put, "cut b0 b1 5", "cut-brokers b0 b1 5"),
        (put, "pause b1 5", "pause-broker b1 5"),
        (put, "pause 1 5", "pause-client 1 5"),
        (put, "move offsets 1 0 late 5", "move-leader offsets 1 b0 late 5"),
        (put, "repeated", "duplicate-request"),
        (put, "hang", "hang-request"),
        (disk, "kill 9", "kill-broker 9"),
        (disk, "crash b1 9", "crash-broker b1 9"),
        (disk, "io", "disk-error"),
        (disk, "no-space", "disk-full"),
        (disk, "jump -5", "jump-clock -5"),
        (request, "hold", "hold-request"),
        (request, "release 2", "release-request 2"),
    ] {
        for name in [former, current] {
            let text = fault(at, name) + "[cluster]\nbrokers = 2\nbucket = true";
            assert_eq!(
                Scenario::parse(&text).unwrap().scripted_faults[0].action.text("1"),
                current
            );
        }
    }
}

#[test]
fn oracle_has_a_name_and_a_number() {
    for name in ["atomicity", "O5"] {
        let scenario = Scenario::parse(&format!("expect = 'violates {name}'\n{HEAD}")).unwrap();
        assert_eq!(scenario.expect, super::ExpectedResult::Violates(5));
    }
}

#[test]
fn broker_is_replaced_at_a_trigger() {
    let text = fault(r#"response = "EndTxn""#, "replace-broker b0")
        + "[cluster]\nbrokers = 2\nbucket = true";
    let run = Scenario::parse(&text).unwrap().run(Trace::kept());
    assert_eq!((run.failure, run.unused_pins), (None, Vec::new()));
    assert!(run.lives > 2, "a third process starts");
}

#[test]
fn admin_or_consumer_that_cannot_run_as_written_is_a_parse_error() {
    for (client, expected) in [
        ("kind = 'admin'\nops = ['create-topc']", "create-topic"),
        ("kind = 'admin'\nops = ['delete-records p2 1']", "unknown partition"),
        ("kind = 'admin'\nid = 't'", "no transactional ID"),
        ("kind = 'admin'\nid_length = 9", "only to a v2 or classic producer"),
        ("kind = 'consumer'\nops = ['begin']", "no operations"),
    ] {
        let error = Scenario::parse(&format!("title = 't'\n[[client]]\n{client}")).unwrap_err();
        assert_contains(&error.to_string(), expected);
    }
}

#[test]
fn stall_needs_a_disk_trigger() {
    assert_contains(&error(&fault(r#"request = "EndTxn""#, "stall 5")), "a disk trigger");
}

#[test]
fn commit_trigger_needs_several_brokers() {
    assert_contains(&error(&fault(r#"bucket = "commit""#, "delay 5")), "several brokers");
}

#[test]
fn record_is_visible_until_it_is_deleted() {
    let text = r#"title = "t"
        client = [{ kind = "idempotent", ops = ["send p1 as a", "flush", "until 900"] },
                  { kind = "admin", ops = ["until 80", "delete-records p1 1"] }]
        check = [{ at = { ms = 60 }, visible = ["a"] }, { at = { ms = 800 }, absent = ["a"] }]"#;
    assert_eq!(complaint(text), None);
}

#[test]
fn record_behind_a_hanging_transaction_is_hidden_at_the_end() {
    let text = r#"title = "t"
        expect = "violates O4"
        cluster.properties."transaction.partition.verification.enable" = "false"
        client = [{ kind = "classic", id = "t", late = true, ops = ["begin", "send p0", "flush", "straggler p0 300000", "abort"] },
                  { kind = "idempotent", ops = ["until 900", "send p0 as a", "flush"] }]
        check = [{ hidden = ["a"] }]"#;
    assert_eq!(complaint(text), None);
}

#[test]
fn bump_has_the_result_of_its_request() {
    let text = r#"title = "t"
        client = [{ kind = "classic", id = "t", ops = ["bump as b", "begin", "send p0", "commit"] }]
        check = [{ results = { b = "ok" } }]"#;
    assert_eq!(complaint(text), None);
}

#[test]
fn member_starts_although_the_producers_have_finished() {
    let text = r#"title = "t"
        client = [{ kind = "idempotent", ops = ["send p0 as a", "flush"] }, { kind = "member", ops = ["from 2000"] }]
        check = [{ group_offsets = { g1 = { p0 = 1 } } }]"#;
    assert_eq!(complaint(text), None);
}

#[test]
fn two_phase_client_needs_no_property() {
    let text = r#"title = "t"
        client = [{ kind = "two-phase", id = "t", ops = ["commit"] }]
        check = [{ transactions = { t = "CompleteCommit" } }]"#;
    assert_eq!(complaint(text), None);
}

#[test]
fn producer_completes_its_script_after_many_crashes() {
    let crashes = "'crash', ".repeat(8);
    let text = format!(
        "title = 't'\n[[client]]\nkind = 'v2'\nid = 't'\n\
         ops = [{crashes}'begin', 'send p0 as last', 'commit']\n[[check]]\nvisible = ['last']"
    );
    assert_eq!(complaint(&text), None);
}

#[test]
fn producer_completes_its_script_after_being_fenced_many_times() {
    let mut fenced = String::new();
    let mut fencing = String::new();
    for second in 1..=8 {
        fenced += &format!("'begin', 'send p0', 'until {second}500', 'commit', ");
        fencing += &format!("'until {second}000', 'init', ");
    }
    let text = format!(
        "title = 't'\n[[client]]\nkind = 'v2'\nid = 't'\n\
         ops = [{fenced}'begin', 'send p0 as last', 'commit']\n\
         [[client]]\nkind = 'v2'\nid = 't'\nops = [{fencing}]\n[[check]]\nvisible = ['last']"
    );
    assert_eq!(complaint(&text), None);
}

#[test]
fn check_finds_a_padded_transactional_id_by_its_written_name() {
    let text = "title = 't'\n[[client]]\nkind = 'v2'\nid = 't'\nid_length = 90\n\
        ops = ['begin', 'send p0', 'commit']\n[[check]]\ntransactions = { t = 'CompleteCommit' }";
    assert_eq!(complaint(text), None);
}

const TWO_BROKERS: &str = "title = 't'\n[cluster]\nbrokers = 2\n[[client]]\nkind = 'v2'\nid = 't'\n\
    ops = ['begin', 'send p0 as a', 'send p1 as b', 'offsets g0 p0 as first', \
    'offsets g0 p1 as second', 'commit', 'sleep 3000']\n";

#[test]
fn check_finds_the_group_offsets_of_every_broker() {
    let check = "[[check]]\ngroup_offsets = { g0 = { p0 = 'first', p1 = 'second' } }";
    assert_eq!(complaint(&format!("{TWO_BROKERS}{check}")), None);
}

#[test]
fn delayed_marker_response_keeps_the_transaction_prepared() {
    let fault = "[[fault]]\nat = { response = 'peer WriteTxnMarkers' }\ndo = 'delay 800'\n";
    let check = "[[check]]\nat = { ms = 500 }\ntransactions = { t = 'PrepareCommit' }";
    assert_eq!(complaint(&format!("{TWO_BROKERS}{fault}{check}")), None);
}

#[test]
fn producer_sends_its_backlog_when_a_request_completes() {
    let sends = "'send p0', ".repeat(7);
    let text = format!(
        "title = 't'\n[[client]]\nkind = 'v2'\nid = 't'\n\
         ops = ['begin', {sends} 'flush', 'until 500', 'commit']\n\
         [[check]]\nat = {{ ms = 100 }}\nhigh_watermarks = {{ p0 = 7 }}"
    );
    assert_eq!(complaint(&text), None);
}

#[test]
fn intact_partition_is_not_unreadable() {
    let complaint = complaint(&check("unreadable = ['p0']")).unwrap();
    assert_contains(&complaint, "expected unreadable, observed readable");
}

#[test]
fn paused_broker_is_not_restarted() {
    let text = fault("request = 'EndTxn'", "pause b0 200")
        + "[[check]]\nat = { ms = 150 }\ntransactions = { t1 = 'Ongoing' }";
    assert_eq!(complaint(&text), None);
}

#[test]
fn shutdown_leaves_no_journal_to_replay() {
    let replays = |action| {
        let text = fault("response = 'EndTxn'", action);
        complaint(&format!("marks = ['store.recovery.replayed']\n{text}")).is_none()
    };
    assert!(replays("crash"));
    assert!(!replays("shutdown"));
}

#[test]
fn trigger_can_name_a_share_coordinator_request() {
    let text = "title = 't'\n[cluster]\nbrokers = 2\nbucket = true\npartitions = 8\n\
        [[client]]\nkind = 'idempotent'\nops = ['send p0', 'until 500']\n[[client]]\nkind = 'share'\n\
        [[fault]]\nat = { request = 'peer InitializeShareGroupState' }\ndo = 'delay 10'";
    assert_eq!(complaint(text), None);
}

#[test]
fn init_fences_before_the_producer_knows_its_coordinator() {
    let text = r#"title = "t"
client = [
    { kind = "v2", id = "t1", ops = ["begin", "send p0", "until 1000", "commit as late"] },
    { kind = "v2", id = "t1", ops = ["until 200", "init as fence"] },
]
check = [{ results = { fence = "ok", late = "PRODUCER_FENCED" } }]"#;
    assert_eq!(complaint(text), None);
}

#[test]
fn crashed_producer_gets_no_response() {
    let text = fault(r#"response = "EndTxn""#, "crash-client writer")
        + "[[check]]\nvisible = ['kept']\nresults = { first = 'no response' }";
    assert_eq!(complaint(&text), None);
}

#[test]
fn limit_on_producers_rejects_a_new_one() {
    for (client, ops) in [
        ("kind = 'idempotent'", "'send p0 NAME', 'flush', 'crash'"),
        ("kind = 'v2', id = 't1'", "'begin NAME', 'send p0', 'commit'"),
    ] {
        let others = "{ kind = 'idempotent', ops = ['send p0', 'flush'] },".repeat(3);
        let ops = ops.replace("NAME", "as last");
        let text = format!(
            "title = 't'\ncluster.properties.'verdict.memory.producers.bytes' = 400\n\
             client = [{others} {{ {client}, ops = ['until 100', {ops}] }}]\n\
             check = [{{ results = {{ last = 'POLICY_VIOLATION' }} }}]"
        );
        assert_eq!(complaint(&text), None, "{client}");
    }
}

#[test]
fn property_that_the_simulator_cannot_apply_is_a_parse_error() {
    for name in ["verdict.memory.bytes", "num.io.threads", "later.sim.broker.0.listeners"] {
        let error = error(&format!("{HEAD}[cluster.properties]\n'{name}' = 1"));
        assert_contains(&error, &format!("line 8, column 1: the simulator cannot apply {name}"));
    }
}
