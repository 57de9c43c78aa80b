//! Service mode, with the services in `examples/receipts.rs` and `examples/share_receipts.rs`.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use super::example;

/// A kill that does not wait for the session timeout.
const SHORT_KILL: &str = "crash-client expire";
/// The client properties for the shortest session that a broker allows by default.
const SHORT_SESSION: &str = "session.timeout.ms=6000 heartbeat.interval.ms=500";

/// A directory with an input file, a link to the service, and a `rehearse.toml`.
pub(super) struct Project(TempDir);

/// The result of a rehearsal.
pub(super) struct Rehearsed {
    pub(super) code: i32,
    /// Stdout followed by stderr.
    pub(super) text: String,
    /// The last line of stdout.
    last_line: String,
    pub(super) json: Value,
}

impl Rehearsed {
    #[track_caller]
    pub(super) fn assert(&self, code: i32, parts: &[&str]) {
        assert_eq!(self.code, code, "{}", self.text);
        parts
            .iter()
            .for_each(|part| assert!(self.text.contains(part), "no `{part}` in: {}", self.text));
    }

    pub(super) fn statuses(&self) -> Vec<&str> {
        let runs = self.json["runs"].as_array().expect("a list of runs");
        runs.iter().filter_map(|run| run["status"].as_str()).collect()
    }
}

impl Project {
    pub(super) fn new(mode: &str) -> Self {
        Self::of("receipts", mode)
    }

    fn of(service: &str, mode: &str) -> Self {
        let project = Self(tempfile::tempdir().expect("a temporary directory"));
        std::os::unix::fs::symlink(example(service), project.path("service")).expect("linked");
        let order = |number| format!(r#"{{"key": "order-{number}", "value": {{"cents": 1}}}}"#);
        project.write("orders.jsonl", &[0, 1].map(order).join("\n"));
        let options = "service = true\nenv = { BROKERS = '{bootstrap}' }\ntopic = 'receipts'\ninput = { orders = 'orders.jsonl' }";
        project.write(
            "rehearse.toml",
            &format!("{options}\nto = 'receipts'\ncommand = './service {mode}'"),
        );
        project
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).expect("written");
    }

    pub(super) fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    pub(super) fn rehearse(&self, options: &[&str]) -> Rehearsed {
        let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
        let output = command
            .args(["rehearse", "--json", "report.json"])
            .args(options)
            .current_dir(&self.0)
            .output()
            .expect("it runs");
        Rehearsed {
            code: output.status.code().expect("an exit code"),
            last_line: String::from_utf8_lossy(&output.stdout)
                .lines()
                .last()
                .unwrap_or_default()
                .to_owned(),
            text: String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
            json: serde_json::from_str(&self.read("report.json")).unwrap_or_default(),
        }
    }

    /// Runs the service once without faults and once with the fault that this TOML describes.
    pub(super) fn with_fault(&self, fault: &str, options: &[&str]) -> Rehearsed {
        let saved = self.read("rehearse.toml").parse::<toml::Table>().expect("valid TOML");
        let command: Vec<&str> = saved["command"].as_str().expect("a command").split(' ').collect();
        self.write("fault.toml", &format!("command = {command:?}\n[[fault]]\n{fault}"));
        let common = [
            "--service",
            "--env",
            "BROKERS={bootstrap}",
            "--topic",
            "receipts",
            "--input",
            "orders=orders.jsonl",
            "--to",
            "receipts",
        ];
        self.rehearse(&[&["--replay", "fault.toml", "--runs", "2"], &common[..], options].concat())
    }
}

pub(super) fn before(api: &str, action: &str) -> String {
    format!("at = {{ request = '{api}' }}\ndo = '{action}'")
}

#[test]
fn correct_service_survives_kills_a_zombie_and_aborted_input() {
    let project = Project::new("correct");
    let result = project.rehearse(&["--runs", "6", "--jobs", "5", "--junit", "out/report.xml"]);
    result.assert(
        0,
        &[
            "6 runs",
            "was killed",
            "another had taken over",
            "aborted transaction",
            "MESSAGE_TOO_LARGE",
            "   6  ",
        ],
    );
    assert_eq!(result.statuses(), ["passed"; 6]);
    assert_eq!(project.read("out/report.xml").matches("<testcase ").count(), 6);
}

#[test]
fn offsets_outside_the_transaction_are_found_explained_and_replayed() {
    let project = Project::new("offsets-outside");
    let result = project.rehearse(&["--violations", "1", "--skip", "zombie"]);
    result.assert(
        129,
        &[
            "`order-0` was processed twice: the process was killed just before OffsetCommit #1",
            "--replay ./rehearsal-1.toml\n",
        ],
    );
    assert_eq!(result.json["violations"][0]["cause"], "offsets-outside-transaction");
    let page = project.read("rehearsal-1.html");
    for part in [
        "order-0 to receipts-0",
        "EndTxn #1: commit",
        "offset 1 of orders-0",
        "is killed",
        "prints: charging order-0",
    ] {
        assert!(page.contains(part), "{part}");
    }
    let file = project.path("rehearsal-1.toml").display().to_string();
    Project::new("correct")
        .rehearse(&["--replay", &file, "--runs", "2"])
        .assert(129, &["processed twice"]);
}

#[test]
fn one_transaction_with_a_late_offset_is_found_in_a_long_input() {
    let project = Project::new("late-refund");
    let key = |number| if number == 22 { "refund".to_owned() } else { format!("order-{number}") };
    let orders: Vec<String> =
        (0..40).map(|number| format!(r#"{{"key": "{}", "value": 1}}"#, key(number))).collect();
    project.write("orders.jsonl", &orders.join("\n"));
    let skipped = "zombie second-instance aborted-input open-input outage hang-request hang-response \
        lose-request lose-response delay-request delay-response reject crash-broker advance-clock";
    let mut options = vec!["--violations", "1", "--jobs", "4", "--runs", "30"];
    options.extend(skipped.split(' ').flat_map(|kind| ["--skip", kind]));
    let result = project.rehearse(&options);
    result.assert(
        129,
        &["`refund` was processed twice", "offset 22 of orders-0, and it committed offset 22"],
    );
    assert_eq!(result.json["violations"][0]["cause"], "offset-behind-record");
}

#[test]
fn unusual_transaction_is_found_by_its_key_if_the_input_has_several_partitions() {
    let project = Project::new("late-refund");
    let key = |number| if number == 13 { "refund".to_owned() } else { format!("order-{number}") };
    let order = |it| format!(r#"{{"key": "{}", "value": 1, "partition": {}}}"#, key(it), it % 3);
    project.write("orders.jsonl", &Vec::from_iter((0..30).map(order)).join("\n"));
    let skipped = "zombie second-instance aborted-input open-input outage silence drop delay reject crash advance";
    let mut options = vec!["--violations=1", "--jobs=4", "--runs=30", "--brokers=1"];
    options.extend(skipped.split(' ').flat_map(|kind| ["--skip", kind]));
    let result = project.rehearse(&options);
    result.assert(
        129,
        &["`refund` was processed twice", "EndTxn #1 from key `refund` on took effect"],
    );
}

#[test]
fn responses_to_the_retries_of_a_commit_are_withheld_until_the_call_fails() {
    let fault = "at = { response = 'EndTxn' }\ndo = 'hang-response'";
    let result = Project::new("repeats-after-timeout").with_fault(fault, &[]);
    result.assert(129, &["`order-0` was processed twice"]);
    assert_eq!(result.json["violations"][0]["cause"], "repeated-after-commit");
}

#[test]
fn commit_that_is_retried_beyond_the_client_timeout_gets_its_response() {
    let fault = "at = { response = 'EndTxn' }\ndo = 'hang-response'";
    let project = Project::new("correct socket.timeout.ms=1500");
    let result = project.with_fault(fault, &["--client-timeout", "8s"]);
    assert_eq!((result.code, result.statuses()), (0, vec!["passed"; 2]), "{}", result.text);
}

#[test]
fn pass_says_how_many_fault_points_it_left_out() {
    let project = Project::new("correct");
    let result = project.rehearse(&["--runs", "2", "--junit", "report.xml"]);
    let count = |name: &str| result.json[name].as_u64().expect("a count");
    let left_out = count("untried") + count("omitted");
    assert!(count("untried") > 0 && count("omitted") > 0, "{}", result.text);
    assert_eq!(count("left_out"), left_out);
    assert!(result.last_line.starts_with(&format!("{left_out} of ")), "{}", result.text);
    let property = format!(r#"name="fault_points_left_out" value="{left_out}""#);
    assert!(project.read("report.xml").contains(&property));
}

#[test]
fn commit_before_the_output_is_found() {
    let result = Project::new("commit-first").with_fault(&before("Produce", SHORT_KILL), &[]);
    result.assert(
        129,
        &["`order-0` was never processed", "committed past its input, offset 0 of orders-0"],
    );
    assert_eq!(result.json["violations"][0]["cause"], "commit-before-output");
}

#[test]
fn read_uncommitted_is_found_with_an_open_transaction_in_the_input() {
    let result = Project::new("read-uncommitted").with_fault("do = 'open-input'", &[]);
    result.assert(129, &["with read_uncommitted"]);
}

#[test]
fn duplicate_without_transactions_is_not_blamed_on_a_transaction() {
    let result =
        Project::new("no-transactions").with_fault(&before("OffsetCommit", SHORT_KILL), &[]);
    result.assert(129, &["processed twice", "without a transaction"]);
    assert!(!result.text.contains("another transaction"), "{}", result.text);
}

#[test]
fn at_least_once_allows_duplicates() {
    let options = ["--expect", "at-least-once", "--instances", "2"];
    let result =
        Project::new("no-transactions").with_fault(&before("OffsetCommit", SHORT_KILL), &options);
    assert_eq!((result.code, result.statuses()), (0, vec!["passed"; 2]), "{}", result.text);
}

#[test]
fn advancing_the_clock_times_the_transaction_out_before_its_commit() {
    let project = Project::new("correct");
    // The fenced producer ends the first process, so a second one writes to this file.
    project.write("service.sh", "echo start >> starts; exec ./service");
    project.write("rehearse.toml", "command = 'sh service.sh'");
    let options = ["--link", "service", "--check", "cat starts; test $(wc -l < starts) = 1"];
    project
        .with_fault(&before("EndTxn", "advance 960000"), &options)
        .assert(129, &["the check command failed", "| start\n  | start"]);
}

#[test]
fn fault_without_an_effect_is_skipped_and_proves_nothing() {
    let result =
        Project::new("correct").with_fault(&before("InitProducerId", "advance 960000"), &[]);
    result.assert(1, &["skipped, no transaction timed out", "no fault was tested"]);
}

#[test]
fn finished_service_is_restarted() {
    let check = ["--link", "service", "--check", "test $(wc -l < starts) = 1"];
    let project = Project::new("correct");
    project.write("service.sh", "echo start >> starts; exec ./service");
    project.write("rehearse.toml", "command = 'sh service.sh'");
    project
        .with_fault("do = 'restart'", &check)
        .assert(129, &["exit status: 1: the service was restarted"]);
}

#[test]
fn program_behind_a_shell_has_time_to_exit() {
    let project = Project::new("correct");
    project.write("service.sh", "trap 'sleep 1; touch flushed; exit' TERM; ./service & wait");
    let options = [
        "--runs",
        "1",
        "--link",
        "service",
        "--check",
        "test -e flushed",
        "--",
        "sh",
        "-c",
        "sh service.sh; true",
    ];
    project.rehearse(&[&["--config", "rehearse.toml"], &options[..]].concat()).assert(0, &[]);
}

#[test]
fn hangup_before_the_first_fault_is_not_a_success() {
    // Under `nohup`, SIGHUP stays ignored, so SIGTERM follows.
    let script = "sleep 1; kill -HUP $PPID; sleep 5; kill $PPID; sleep 600";
    Project::new("")
        .rehearse(&["--service", "--check", "true", "--", "sh", "-c", script])
        .assert(1, &["interrupted first"]);
}

#[test]
fn misspelled_output_topic_is_pointed_out() {
    Project::new("correct")
        .rehearse(&["--to", "reciepts"])
        .assert(129, &["wrote nothing to reciepts, but it wrote to receipts"]);
}

#[test]
fn difference_between_runs_without_faults_is_located_and_can_be_ignored() {
    let project = Project::new("timestamps");
    let options = ["--expect", "same-as-baseline", "--runs", "2"];
    project
        .rehearse(&options)
        .assert(1, &["already differ: record `order-0` in receipts has", "`json:at`"]);
    project.rehearse(&[&options[..], &["--ignore", "json:at"]].concat()).assert(0, &["2 runs"]);
}

#[test]
fn setup_service_and_check_share_a_new_directory() {
    let project = Project::new("correct");
    let options = [
        "--runs",
        "1",
        "--setup",
        "test $(ls | wc -l) = 0 && touch made",
        "--check",
        "test -e made -a -e service",
    ];
    project.rehearse(&options).assert(0, &[]);
    assert!(!project.path("made").exists());
}

#[test]
fn service_that_fails_without_faults_has_its_output_shown() {
    let options = ["--service", "--check", "true", "--", "sh", "-c", "echo no database; exit 3"];
    Project::new("")
        .rehearse(&options)
        .assert(127, &["the run without faults failed", "exit status: 3", "| no database"]);
}

#[test]
fn time_limit_stops_the_whole_process_group_and_is_not_a_success() {
    let project = Project::new("");
    // The reader of a FIFO sees its end once the grandchild has exited.
    let fifo = project.path("fifo");
    assert!(Command::new("mkfifo").arg(&fifo).status().expect("it runs").success());
    let script = format!("sleep 600 > '{}' & wait", fifo.display());
    let reader = std::thread::spawn(move || std::fs::read(fifo).expect("readable"));
    project
        .rehearse(&["--service", "--check", "true", "--time", "5s", "--", "sh", "-c", &script])
        .assert(1, &["no fault was tested"]);
    crate::support::wait_until("the grandchild has exited", || reader.is_finished());
}

#[test]
fn invalid_options_are_rejected_with_the_cause() {
    let project = Project::new("correct");
    project.write("bad.jsonl", "{\"value\": 1}\n{\"id\": 2}");
    project.write("bad.toml", "exepct = 'exactly-once'");
    for (options, cause) in [
        (["--input", "orders=bad.jsonl"], "bad.jsonl, line 2: unknown field `id`"),
        (["--config", "bad.toml"], "bad.toml: unknown field `exepct`"),
        (["--expect", "once"], "expected one of exactly-once"),
        (["--topic", "orders:0"], "at least 1 partition"),
        (["--ignore", "json:at"], "--ignore requires"),
        (["--instances", "0"], "--instances must be"),
    ] {
        project.rehearse(&options).assert(2, &[cause]);
    }
}

#[test]
fn share_consumer_that_accepts_after_its_output_is_at_least_once() {
    let project = Project::of("share_receipts", "correct");
    let result = project.rehearse(&["--expect", "at-least-once", "--runs", "4", "--jobs", "3"]);
    result.assert(0, &["killed just before ShareFetch #1", "killed just after ShareFetch #1"]);
    result.assert(
        0,
        &["not tested, because they had no fault point: hang-request, delay-response\n"],
    );
    // This service sends all its requests to the bootstrap address.
    result.assert(0, &["not tested, because without faults on a cluster"]);
    assert_eq!(result.statuses(), ["passed"; 4]);
}

#[test]
fn share_consumer_that_accepts_before_its_output_loses_a_record() {
    let project = Project::of("share_receipts", "accept-first");
    let result = project.rehearse(&["--expect", "at-least-once", "--violations", "1"]);
    result.assert(129, &["`order-0`", "before the output is acknowledged"]);
}

/// Runs a service through a start script, and kills it before its first Produce request.
fn kill_behind(script: &str) -> Rehearsed {
    let project = Project::new("");
    project.write("start.sh", script);
    project.write("rehearse.toml", "command = 'bash start.sh'");
    project.with_fault(&before("Produce", SHORT_KILL), &["--link", "service"])
}

#[test]
fn kill_reaches_a_child_in_another_process_group() {
    kill_behind("set -m; env -i BROKERS=$BROKERS ./service commit-first & wait")
        .assert(129, &["`order-0` was never processed"]);
}

#[test]
fn kill_reaches_a_descendant_whose_parent_has_exited() {
    kill_behind("(set -m; ./service commit-first &); sleep 600")
        .assert(129, &["`order-0` was never processed"]);
}

#[test]
fn connection_that_survives_the_kill_is_an_error() {
    // The orphan has neither the environment nor the process group. It ends when the broker does.
    let orphan = "exec 3<>/dev/tcp/${BROKERS/://}; (set -m; env -i cat <&3 &>/dev/null &)";
    kill_behind(&format!("{orphan}; exec ./service"))
        .assert(1, &["stayed connected after its command was killed"]);
}

#[test]
fn service_that_starts_at_the_latest_offset_receives_its_input() {
    let result = Project::new("correct auto.offset.reset=latest").rehearse(&["--runs", "2"]);
    result.assert(0, &["auto.offset.reset=latest"]);
    assert_eq!(result.statuses(), ["passed"; 2]);
}

#[test]
fn service_with_a_fixed_address_and_sasl_meets_a_zombie() {
    let address = crate::support::reserved_address();
    let credentials =
        "security.protocol=SASL_PLAINTEXT sasl.mechanism=PLAIN sasl.username=a sasl.password=b";
    let project = Project::new(&format!("correct bootstrap.servers={address} {credentials}"));
    let users = "-olistener.name.sasl_plaintext.plain.sasl.jaas.config=\
                 org.apache.kafka.common.security.plain.PlainLoginModule required user_a=\"b\";";
    let listeners = format!("-olisteners=SASL_PLAINTEXT://{address}");
    let result = project.with_fault(
        &before("EndTxn", "zombie"),
        &[&listeners, "-osasl.enabled.mechanisms=PLAIN", users],
    );
    assert_eq!(result.statuses(), ["passed"; 2], "{}", result.text);
}

#[test]
fn second_instance_that_fails_has_its_output_shown_without_colour() {
    let project = Project::new("");
    project.write(
        "start.sh",
        "mkdir lock && exec ./service; printf '\\033[31mport in use\\033[0m\\n'; exit 1",
    );
    project.write("rehearse.toml", "command = 'sh start.sh'");
    let result = project.with_fault(
        &before("Produce", "second-instance"),
        &["--link", "service", "--check", "true"],
    );
    result.assert(1, &["| port in use\n", "{instance}"]);
}

#[test]
fn companion_that_exits_is_an_error() {
    Project::new("correct")
        .rehearse(&["--companion", "echo no licence"])
        .assert(1, &["companion 1 exited", "no licence"]);
}

/// Starts a bank, and returns the options that make it a dependency and check for double payments.
fn start_bank(project: &Project) -> [String; 5] {
    let bank = TcpListener::bind("127.0.0.1:0").unwrap();
    let dependency = format!("--dependency=bank={}", bank.local_addr().unwrap());
    let ledger = project.path("ledger");
    let setup = format!("--setup=: > '{}'", ledger.display());
    let check = format!("--check=! sort '{}' | uniq -d | grep .", ledger.display());
    std::thread::spawn(move || {
        for mut connection in bank.incoming().flatten() {
            if let Some(Ok(key)) = BufReader::new(&connection).lines().next() {
                writeln!(std::fs::File::options().append(true).open(&ledger).unwrap(), "{key}")
                    .unwrap();
                connection.write_all(b"k").unwrap();
            }
        }
    });
    [
        dependency,
        setup,
        check,
        "--env=BROKERS={bootstrap}".to_owned(),
        "--env=BANK={bank}".to_owned(),
    ]
}

#[test]
fn zombie_before_a_call_to_a_dependency_finds_a_double_payment() {
    let project = Project::new("correct");
    let bank = start_bank(&project);
    let mut options = Vec::from_iter(bank.iter().map(String::as_str));
    options.extend(["--skip=crash-client", "--skip=lose-response", "--runs=2", "--jobs=2"]);
    project.rehearse(&options).assert(129, &["paused just before request #2 to bank", "| order-1"]);
}

#[test]
fn kill_leaves_the_session_behind() {
    let project = Project::new("correct session.timeout.ms=1800000 max.poll.interval.ms=1800000");
    let result = project.with_fault(&before("EndTxn", "crash-client"), &["--client-timeout=1s"]);
    result.assert(1, &["skipped, its session or transaction still existed"]);
}

#[test]
fn restarts_that_fail_while_the_old_session_exists_are_no_violation() {
    let project = Project::new("");
    // The second process and its five successors fail, and the last one ends the old session.
    let script = r#"echo >> starts
        case $(($(wc -l < starts))) in
            [2-6]) exit 1 ;;
            7) address=${VERDICT_CONTROL#http://}
               exec 3<>/dev/tcp/${address/://}
               printf 'POST /advance HTTP/1.0\r\nContent-Length: 14\r\n\r\n{"ms":1800001}' >&3
               cat <&3
               exit 1 ;;
        esac
        exec ./service correct session.timeout.ms=1800000 max.poll.interval.ms=1800000"#;
    project.write("start.sh", script);
    project.write("rehearse.toml", "command = 'bash start.sh'");
    let result = project.with_fault(&before("EndTxn", "crash-client"), &["--link", "service"]);
    assert_eq!((result.code, result.statuses()), (0, vec!["passed"; 2]), "{}", result.text);
}

#[test]
fn counterexample_with_a_held_request_is_replayed() {
    let found =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../scenarios/catalogue/torn-transaction.found.toml");
    // Without the protections, the late commit breaks even this service.
    let options = ["--replay", found, "--runs=2", "-overdict.protections.enable=true"];
    let project = Project::new("correct");
    // The file releases the request at the third AddPartitionsToTxn, and this service sends one for each order.
    let order = |number| format!(r#"{{"key": "order-{number}", "value": 1}}"#);
    project.write("orders.jsonl", &[0, 1, 2].map(order).join("\n"));
    let result = project.rehearse(&options);
    result.assert(0, &["the network held EndTxn #1, then a held request arrived"]);
}

#[test]
fn address_that_the_service_already_gets_is_not_recommended() {
    let result =
        Project::new("").rehearse(&["--config=rehearse.toml", "--hang=1s", "--", "sleep", "600"]);
    result.assert(128, &["never connected"]);
    assert!(!result.text.contains("--env"), "{}", result.text);
}

#[test]
fn kill_after_the_response_of_a_dependency_finds_a_double_payment() {
    let project = Project::new("correct");
    let bank = start_bank(&project);
    let mut options = Vec::from_iter(bank.iter().map(String::as_str));
    options.push("--runs=2");
    project.rehearse(&options).assert(
        129,
        &["killed just after request #2 to bank", "same bytes again in request #3", "| order-1"],
    );
    assert!(project.read("rehearsal-1.html").contains("request #2, 8 bytes"));
    project.rehearse(&["--replay", "rehearsal-1.toml", "--runs=2"]).assert(129, &["| order-1"]);
}

#[test]
fn counterexample_of_the_simulator_breaks_only_the_service_with_its_mistake() {
    let found = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../scenarios/catalogue/offsets-outside-transaction.found.toml"
    );
    let replay = |mode| {
        Project::new(&format!("{mode} {SHORT_SESSION}"))
            .rehearse(&["--replay", found, "--runs", "2"])
    };
    replay("offsets-outside").assert(129, &["`order-0` was processed twice"]);
    replay("correct").assert(0, &[]);
}

#[test]
fn check_that_fails_after_a_kill_behind_the_commit_is_explained_as_a_loss() {
    let project = Project::new("correct");
    // The check passes only in the run without faults.
    let check = format!("mkdir {}", project.path("checked").display());
    let result = project.with_fault(
        "at = { response = 'EndTxn' }\ndo = 'crash-client expire'",
        &["--check", &check],
    );
    assert_eq!(
        result.json["violations"][0]["cause"], "commit-before-side-effect",
        "{}",
        result.text
    );
}
