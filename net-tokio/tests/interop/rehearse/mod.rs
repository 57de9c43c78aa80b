//! Runs `verdict rehearse` on the programs in `examples/`. It must find their bugs, and the correct
//! versions must pass.

mod moves;
mod service;

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// Returns the path of an example binary, which is built together with the tests.
fn example(name: &str) -> PathBuf {
    let verdict = Path::new(env!("CARGO_BIN_EXE_verdict"));
    verdict.with_file_name("examples").join(name)
}

fn rehearse(save: &Path, payments_is: &str, options: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_verdict"))
        .args(["rehearse", "--from", "orders", "--to", "receipts", "--save"])
        .arg(save)
        .args(options)
        .arg("--")
        .arg(example("payments"))
        .env("PAYMENTS", payments_is)
        .output()
        .expect("it runs")
}

fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn commit_retried_as_a_new_transaction_is_reported() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let found = rehearse(dir.path(), "broken", &["--runs", "12", "--violations", "1"]);
    let text = stdout(&found);
    assert_eq!(found.status.code(), Some(129), "{text}");
    assert!(text.contains("was processed twice: "), "{text}");
    assert!(text.contains("processed it again in another transaction"), "{text}");
    let page = std::fs::read_to_string(dir.path().join("rehearsal-1.html")).expect("a page");
    assert!(page.contains("was processed twice"));
    let file = dir.path().join("rehearsal-1.toml").display().to_string();
    let again = rehearse(dir.path(), "broken", &["--replay", &file]);
    assert_eq!(again.status.code(), Some(129), "{}", stdout(&again));
}

#[test]
fn service_that_resumes_from_committed_offsets_passes() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let passed = rehearse(dir.path(), "fixed", &["--runs", "8", "--jobs", "2"]);
    assert_eq!(passed.status.code(), Some(0), "{}", stdout(&passed));
    assert!(stdout(&passed).starts_with("8 runs"), "{}", stdout(&passed));
}

#[test]
fn unanswered_request_of_a_program_that_exits_ends_at_the_client_timeout() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let file = dir.path().join("fault.toml");
    std::fs::write(&file, "[[fault]]\nat = { response = 'Produce' }\ndo = 'hang-response'")
        .expect("written");
    let options = ["--replay", &file.display().to_string(), "--runs=2", "--client-timeout=0s"];
    let progress = rehearse(dir.path(), "fixed", &options).stderr;
    let progress = String::from_utf8_lossy(&progress);
    assert!(progress.contains("skipped, the client was still waiting"), "{progress}");
}

#[test]
fn missing_match_key_is_reported_before_any_fault() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let reported = rehearse(dir.path(), "fixed", &["--match", "header:order"]);
    assert_eq!(reported.status.code(), Some(129));
    assert!(
        stdout(&reported).contains("the run without faults failed: the record at offset 0"),
        "{}",
        stdout(&reported)
    );
}

#[test]
fn misspelt_input_topic_is_an_error() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let reported = rehearse(dir.path(), "fixed", &["--from", "ordrs"]);
    assert_eq!(reported.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&reported.stderr).contains("topic ordrs does not exist"));
}

#[test]
fn passing_program_gets_a_warning_only_if_it_skips_input() {
    let verdict = env!("CARGO_BIN_EXE_verdict");
    let dir = tempfile::tempdir().expect("a temporary directory");
    std::fs::write(dir.path().join("orders.jsonl"), "{\"value\": 1}\n{\"value\": 2}\n")
        .expect("written");
    for (from, skips) in [("-1", true), ("beginning", false)] {
        let output = Command::new(verdict)
            .args(["rehearse", "--input", "orders=orders.jsonl", "--check", "true", "--runs", "1"])
            .args(["--", verdict, "topic", "consume", "orders", "-b", "{bootstrap}"])
            .args(["--from", from, "--until-end"])
            .current_dir(&dir)
            .output()
            .expect("it runs");
        let progress = String::from_utf8_lossy(&output.stderr);
        assert!(progress.contains("run without faults: "), "{progress}");
        assert_eq!(progress.contains("the program skips input records"), skips, "{progress}");
    }
}
