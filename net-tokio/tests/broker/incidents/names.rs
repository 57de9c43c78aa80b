//! Tests that a name cannot add a line to the output of a command.

use std::process::Command;

use super::Broker;
use super::migration::mirror;

const NAME: &str = "a\nFORGED";

/// Returns stdout and stderr of a command whose last argument can have any text.
fn output(line: &str, last: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
    let output = command.args(line.split(' ')).arg(last).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[track_caller]
fn assert_escaped(text: &str) {
    assert!(text.contains(r"a\nFORGED") && !text.contains(NAME), "{text}");
}

#[test]
fn report_of_a_mirror_escapes_a_group_id() {
    let source = Broker::start("").with_orders();
    output(&format!("group reset --topic orders --to earliest -b {}", source.address), NAME);
    assert_escaped(&mirror(&source, &source.dir.path().join("copy"), "").unwrap());
}

#[test]
fn errors_escape_a_path() {
    let dir = tempfile::tempdir().unwrap();
    let other = dir.path().join("other").display().to_string();
    let missing = dir.path().join(NAME).display().to_string();
    for line in [
        "check --data",
        "repair --data",
        &format!("backup {other} --data"),
        &format!("export {other} --data"),
        "rehearse --replay",
    ] {
        assert_escaped(&output(line, &missing));
    }
}
