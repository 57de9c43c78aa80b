//! Tests the exit codes and result files of `explore`, `replay` and `coverage`.

use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};

use quick_xml::events::Event;
use serde_json::{Value, json};
use verdict_core::marks::Mark;

const PASSING: &str = r#"
title = "One transaction."
[[client]]
kind = "v2"
id = "t"
ops = ["begin", "send p0", "commit"]
"#;

/// A directory in which the simulator runs.
struct WorkDir(PathBuf);

impl WorkDir {
    fn new(name: &str) -> Self {
        let dir = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("results").join(name);
        let _ = std::fs::remove_dir_all(&dir);
        std::fs::create_dir_all(&dir).expect("the target directory is writable");
        Self(dir)
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.0.join(name), text).expect("the directory is writable");
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_verdict-sim"));
        command.current_dir(&self.0).args(args);
        if args[0] != "coverage" {
            command.args(["--json", "out/r.json", "--junit", "out/r.xml"]);
        }
        command
    }

    fn run(&self, args: &[&str]) -> Output {
        self.command(args).output().expect("the simulator starts")
    }

    /// Starts a long exploration and waits for its first line.
    fn start_exploring(&self) -> Child {
        let mut command = self.command(&["explore", "--seeds", "1000000", "--jobs", "1"]);
        let mut child = command.stdout(Stdio::piped()).spawn().expect("the simulator starts");
        let stdout = child.stdout.as_mut().expect("stdout is a pipe");
        BufReader::new(stdout).read_line(&mut String::new()).expect("the first line is text");
        child
    }

    fn json(&self) -> Value {
        let text = std::fs::read(self.0.join("out/r.json")).expect("the JSON file exists");
        serde_json::from_slice(&text).expect("the file is JSON")
    }

    fn xml(&self) -> String {
        std::fs::read_to_string(self.0.join("out/r.xml")).expect("the XML file exists")
    }

    /// Returns the names of the XML elements inside the test suite, in document order, without the output.
    fn elements(&self) -> Vec<String> {
        let xml = self.xml();
        let mut reader = quick_xml::Reader::from_str(&xml);
        let mut names = Vec::new();
        loop {
            match reader.read_event().expect("the XML is well-formed") {
                Event::Start(element) if element.name().as_ref() == "system-out" => {}
                Event::Start(element) | Event::Empty(element) => {
                    names.push(element.name().as_ref().to_owned());
                }
                Event::Eof => return names.split_off(2),
                _ => {}
            }
        }
    }

    /// Writes passing results in which exactly the selected marks were hit.
    fn write_hits(&self, name: &str, is_hit: impl Fn(Mark) -> bool) {
        let marks: serde_json::Map<_, _> = Mark::ALL
            .iter()
            .map(|&mark| (mark.name().to_owned(), u64::from(is_hit(mark)).into()))
            .collect();
        let results = json!({
            "command": "explore", "commit": "", "status": "passed", "runs": 1, "cases": [],
            "marks": marks,
        });
        self.write(name, &results.to_string());
    }
}

#[test]
fn complete_exploration_is_reported_as_passed() {
    let dir = WorkDir::new("complete");
    assert_eq!(dir.run(&["explore", "--seeds", "2"]).status.code(), Some(0));
    let results = dir.json();
    assert_eq!((&results["status"], &results["runs"]), (&json!("passed"), &json!(2)));
    assert_eq!(results["marks"].as_object().map(serde_json::Map::len), Some(Mark::ALL.len()));
    assert_eq!(dir.elements(), ["testcase"]);
}

#[test]
fn empty_exploration_is_incomplete() {
    let dir = WorkDir::new("empty");
    assert_eq!(dir.run(&["explore", "--seeds", "0"]).status.code(), Some(1));
    assert_eq!(dir.json()["status"], "incomplete");
    assert_eq!(dir.elements(), ["testcase", "error"]);
}

#[test]
fn range_past_the_largest_seed_is_incomplete() {
    let dir = WorkDir::new("overflow");
    let from = (u64::MAX - 1).to_string();
    assert_eq!(dir.run(&["explore", "--from", &from, "--seeds", "5"]).status.code(), Some(1));
    assert_eq!(dir.json()["runs"], 1);
}

#[test]
#[cfg(unix)]
fn interrupted_exploration_is_incomplete() {
    let dir = WorkDir::new("interrupted");
    let child = dir.start_exploring();
    let signal = Command::new("sh").args(["-c", &format!("kill -INT {}", child.id())]).status();
    assert!(signal.expect("the shell starts").success());
    assert_eq!(child.wait_with_output().expect("the simulator exits").status.code(), Some(1));
    assert_eq!(dir.json()["cases"][0]["problem"]["kind"], "interrupted");
}

#[test]
fn killed_exploration_does_not_leave_earlier_results() {
    let dir = WorkDir::new("killed");
    dir.run(&["explore", "--seeds", "1"]);
    let mut child = dir.start_exploring();
    child.kill().and_then(|()| child.wait()).expect("the simulator can be killed");
    assert_eq!(dir.json()["status"], "incomplete");
    assert_eq!(dir.elements(), ["testcase", "error"]);
}

#[test]
fn unwritable_result_file_fails_before_any_seed_runs() {
    let dir = WorkDir::new("unwritable");
    dir.write("out", "");
    let output = dir.run(&["explore"]);
    assert_eq!((output.status.code(), output.stdout.len()), (Some(1), 0));
    assert!(String::from_utf8_lossy(&output.stderr).starts_with("failed to write out/r.xml"));
}

#[test]
fn replay_reports_one_case_per_file() {
    let dir = WorkDir::new("replay");
    dir.write("ok.toml", PASSING);
    dir.write("stale.toml", &format!("marks = ['txn.recovery.prepare_commit']{PASSING}"));
    let output = dir.run(&["replay", "missing.toml", "ok.toml", "stale.toml"]);
    assert_eq!(output.status.code(), Some(127));
    let results = dir.json();
    let kinds = [0, 1, 2].map(|case| results["cases"][case]["problem"]["kind"].as_str());
    assert_eq!(kinds, [Some("invalid"), None, Some("stale")]);
    assert_eq!(dir.elements(), ["testcase", "failure", "testcase", "testcase", "failure"]);
    assert!(dir.xml().contains("<system-out>broker: kafka</system-out>"), "{}", dir.xml());
}

#[test]
fn replay_of_a_directory_runs_its_scenarios_and_fails_without_any() {
    let dir = WorkDir::new("directory");
    assert_eq!(dir.run(&["replay", "."]).status.code(), Some(127));
    dir.write("a.toml", PASSING);
    dir.write("b.toml", PASSING);
    dir.write("notes.txt", "");
    assert_eq!(dir.run(&["replay", "."]).status.code(), Some(0));
    assert_eq!(dir.elements(), ["testcase", "testcase"]);
}

#[test]
fn file_name_stays_text_in_xml() {
    let dir = WorkDir::new("markup");
    dir.run(&["replay", "\"><b>&\u{1}.toml"]);
    assert_eq!(dir.elements(), ["testcase", "failure"]);
    assert!(dir.xml().contains("name=\"&quot;&gt;&lt;b&gt;&amp;\\u{1}.toml\""), "{}", dir.xml());
}

#[test]
fn file_name_is_quoted_in_the_replay_command() {
    let dir = WorkDir::new("quoted");
    dir.run(&["replay", "a b;c.toml"]);
    assert_eq!(dir.json()["cases"][0]["reproduce"], "verdict-sim replay 'a b;c.toml' --trace");
}

#[test]
fn coverage_names_a_mark_that_was_never_hit() {
    let dir = WorkDir::new("never-hit");
    dir.write_hits("a.json", |mark| mark != Mark::BucketPiecesMerged);
    let output = dir.run(&["coverage", "a.json"]);
    assert_eq!(output.status.code(), Some(1));
    assert!(output.stdout.starts_with(b"NEVER HIT: cluster.remote_segments.merged\n"));
}

#[test]
fn coverage_adds_the_hits_of_all_files() {
    let dir = WorkDir::new("sum");
    dir.write_hits("a.json", |mark| {
        ![Mark::LargeTurnSplit, Mark::OwnRecordsTooLarge].contains(&mark)
    });
    dir.write_hits("b.json", |mark| mark == Mark::LargeTurnSplit);
    assert_eq!(dir.run(&["coverage", "a.json", "b.json"]).status.code(), Some(0));
}

#[test]
fn coverage_rejects_incomplete_results() {
    let dir = WorkDir::new("partial");
    dir.write_hits("a.json", |_| true);
    dir.run(&["explore", "--seeds", "0"]);
    assert_eq!(dir.run(&["coverage", "a.json", "out/r.json"]).status.code(), Some(1));
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn canary_reports_only_the_effects_of_its_defect() {
    let output = Command::new(env!("CARGO_BIN_EXE_verdict-sim")).arg("canary").output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.starts_with("canary detected as expected"), "{report}");
    assert!(!report.contains("was not requested"), "{report}");
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
}
