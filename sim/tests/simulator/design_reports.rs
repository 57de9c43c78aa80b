//! Tests what `exhaust` and `explore` report for designs that they once approved, or rejected, wrongly.

use std::path::Path;
use std::process::Command;

const TOPICS: &str = "title = 't'\n[[topic]]\nname = 'in'\nrecords = ['a', 'b']\nkeys = { a = 'k', b = 'k' }\n\
    [[topic]]\nname = 'out'\n[[topic]]\nname = 'log'\n[[service]]\nname = 's'\nreads = ['in']\n";
const PAYS_ONCE: &str = "\n[[invariant]]\nexactly_once = { from = 'in', to = 'pay' }";
const WRITES_ONCE: &str =
    "\nwrites = ['out']\n[[invariant]]\nexactly_once = { from = 'in', to = 'out' }";

struct Output {
    code: i32,
    text: String,
}

/// Runs the simulator in a directory of the current test, which has the design in `d.toml`.
fn run(arguments: &str, design: &str) -> Output {
    let test = std::thread::current().name().unwrap().replace(':', "-");
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(test);
    std::fs::create_dir_all(&directory).unwrap();
    std::fs::write(directory.join("d.toml"), design).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_verdict-sim"));
    let output = command.current_dir(directory).args(arguments.split(' ')).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    Output { code: output.status.code().unwrap(), text }
}

#[track_caller]
fn assert_reports(kinds: &str, service: &str, code: i32, part: &str) -> String {
    let output = run(&format!("exhaust d.toml --kinds {kinds}"), &format!("{TOPICS}{service}"));
    assert!(output.code == code && output.text.contains(part), "{}: {}", output.code, output.text);
    output.text
}

const PAYS_AND_REMEMBERS: &str =
    "state = { store = 'disk', deduplicate = true, after_crash = 'keep' }";

#[test]
fn instance_crashes_between_its_store_and_its_side_effect() {
    let service = format!("side_effect = {{ name = 'pay' }}\n{PAYS_AND_REMEMBERS}{PAYS_ONCE}");
    assert_reports("instance", &service, 129, "At the end of step \"count\" 1 of s, s crashes.");
}

#[test]
fn likely_mistake_does_not_advise_a_change_that_only_moves_the_failure() {
    let service = format!(
        "side_effect = {{ name = 'pay', when = 'before-write' }}\n{PAYS_AND_REMEMBERS}{PAYS_ONCE}"
    );
    let text = assert_reports("instance", &service, 129, "is repeated");
    assert!(!text.contains("likely mistake"), "{text}");
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn single_instance_hangs_and_is_replaced_in_one_fault() {
    let service =
        format!("offsets = 'with-side-effect'\nside_effect = {{ name = 'pay' }}{PAYS_ONCE}");
    assert_reports("timeout", &service, 129, "a replacement starts, and s pauses");
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn result_does_not_depend_on_the_owner_that_the_seed_chooses() {
    for protocol in ["classic", "consumer"] {
        for seed in ["", "seed = 1", "seed = 2", "seed = 3"] {
            let design = format!(
                "{seed}\n{TOPICS}writes = ['out']\ninstances = 2\nprotocol = '{protocol}'\n\
                 state = {{ changelog = 'log', store = 'disk', after_crash = 'keep' }}\n\
                 [[invariant]]\nexact_count = {{ from = 'in', to = 'out' }}"
            );
            assert_eq!(run("exhaust d.toml --kinds instance", &design).code, 129, "{design}");
        }
    }
}

#[test]
fn order_without_two_records_of_one_key_is_not_approved() {
    let design = format!("{TOPICS}{}", WRITES_ONCE.replace("'out' }", "'out', in_order = true }"));
    assert_eq!(run("exhaust d.toml --faults 0", &design).code, 0);
    let output = run("exhaust d.toml --faults 0", &design.replace("b = 'k'", "b = 'other'"));
    assert!(output.code == 1 && output.text.contains("no order to compare"), "{}", output.text);
}

#[test]
fn approval_names_the_unused_settings_and_no_idle_oracles() {
    let service = format!("after_abort = 'restart'\nafter_unknown_commit = 'repeat'{WRITES_ONCE}");
    let text =
        assert_reports("exception", &service, 0, "\nnot exercised: after_unknown_commit of s\n");
    assert!(!text.contains("nothing to check") && text.contains("other latencies"), "{text}");
}

#[test]
fn output_behind_an_abandoned_transaction_gets_a_warning() {
    let service = "writes = ['out']\ntransaction_timeout_ms = 8000\noffsets = 'after'\n\
        [[invariant]]\nat_least_once = { from = 'in', to = 'out', within_ms = 5000 }";
    assert!(!assert_reports("instance", service, 0, "complete").contains("warning"));
    let service = format!("transactional_id = 'new-at-each-start'\n{service}");
    assert_reports(
        "instance",
        &service,
        0,
        "became visible to read_committed consumers only after",
    );
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn behaviour_of_kafka_does_not_end_the_search_of_a_sound_design() {
    let service = format!(
        "writes = ['out']\nproducer = 'classic'\nside_effect = {{ name = 'pay', idempotent = true }}{PAYS_ONCE}"
    );
    assert_reports("late", &service, 0, "warning: [");
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn run_with_two_waiting_replacements_of_static_members_finishes() {
    let design =
        format!("{TOPICS}instances = 2\nprotocol = 'consumer'\nstatic_members = true{WRITES_ONCE}");
    let output = run("explore d.toml --seeds 100 --kinds replacement", &design);
    assert_eq!(output.code, 0, "{}", output.text);
}

const STATIC_MEMBERS_KEEP_COUNTS: &str = "writes = ['out']\ninstances = 2\nprotocol = 'consumer'\n\
    static_members = true\nstate = { changelog = 'log', store = 'disk', after_crash = 'keep' }\n\
    [[invariant]]\nexact_count = { from = 'in', to = 'out' }";

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn restarted_static_member_gets_its_partition_back_with_every_seed() {
    for seed in 0..8 {
        let design = format!("seed = {seed}\n{TOPICS}{STATIC_MEMBERS_KEEP_COUNTS}");
        let output = run("exhaust d.toml --kinds instance", &design);
        assert_eq!(output.code, 129, "seed {seed}: {}", output.text);
    }
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn instance_that_restarts_just_after_its_session_can_get_its_partition_back() {
    let service = STATIC_MEMBERS_KEEP_COUNTS
        .replace("protocol = 'consumer'\nstatic_members = true", "restart_ms = 1100");
    for seed in 0..8 {
        let output =
            run("exhaust d.toml --kinds instance", &format!("seed = {seed}\n{TOPICS}{service}"));
        assert_eq!(output.code, 129, "seed {seed}: {}", output.text);
    }
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn protections_are_not_recommended_for_a_design_that_a_crash_still_breaks() {
    for seed in 0..4 {
        let design = format!("seed = {seed}\n{TOPICS}{STATIC_MEMBERS_KEEP_COUNTS}");
        let output = run("exhaust d.toml --kinds timeout", &design);
        assert!(!output.text.contains("prevents it"), "seed {seed}: {}", output.text);
    }
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn run_that_does_not_finish_is_saved() {
    let service = "restart_ms = 60000\nwrites = ['out']\n[[invariant]]\nexactly_once = { from = 'in', to = 'out' }\n\
        [cluster]\nwork_ms = 2000";
    let design = format!("{TOPICS}{service}");
    let output = run("explore d.toml --seeds 20 --faults 8 --kinds instance", &design);
    assert!(output.code == 1 && output.text.contains("found/d.unfinished.html"), "{}", output.text);
    assert!(run("replay found/d.unfinished.toml", &design).text.contains("did not finish"));
}

#[test]
fn count_that_never_exceeds_one_is_not_approved() {
    let design = TOPICS.replace("b = 'k'", "b = 'other'")
        + "writes = ['out']\nstate = { store = 'memory' }\n\
           [[invariant]]\nexact_count = { from = 'in', to = 'out' }";
    let output = run("exhaust d.toml --kinds lost", &design);
    assert!(output.code == 1 && output.text.contains("no count above one"), "{}", output.text);
}

#[test]
fn outage_at_a_request_breaks_two_writes_without_a_transaction() {
    let design = "title = 't'\n\
        client = [{ kind = 'idempotent', ops = ['send p0 as debit', 'send p1 as credit'] }]\n\
        invariant = [{ atomic = ['debit', 'credit'] }]";
    let output = run("exhaust d.toml --kinds timeout", design);
    assert!(output.code == 129 && output.text.contains("atomic does not hold"), "{}", output.text);
}
