//! Runs the broker and the offline tools with the code that macOS uses, and with topic names that
//! a file system could confuse. Also checks the modes of their files, and the use of huge pages.

use std::fs::Permissions;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

fn verdict(dir: &Path, line: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", "umask 022 && exec \"$@\"", "sh", env!("CARGO_BIN_EXE_verdict")]);
    command.args(line.split(' ')).args(["--log", "warn"]).current_dir(dir);
    command.env("VERDICT_PORTABLE_IO", "1").stdin(Stdio::piped()).stdout(Stdio::piped());
    command
}

fn run(dir: &Path, line: &str, stdin: &str) -> String {
    let mut child = verdict(dir, line).spawn().unwrap();
    child.stdin.take().unwrap().write_all(stdin.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

struct Broker<'a> {
    dir: &'a Path,
    process: Child,
    address: String,
}

impl<'a> Broker<'a> {
    fn start(dir: &'a Path, data: &str) -> Self {
        let line =
            format!("serve --listen 127.0.0.1:0 --data {data} -o verdict.journal.bytes=4194304");
        let mut process = verdict(dir, &line).spawn().unwrap();
        let ready = BufReader::new(process.stdout.as_mut().unwrap()).lines().next();
        let address = ready.unwrap().unwrap().split(' ').nth(3).unwrap().to_owned();
        Self { dir, process, address }
    }

    fn topic(&self, line: &str, stdin: &str) -> String {
        run(self.dir, &format!("topic {line} --bootstrap {}", self.address), stdin)
    }

    fn fill(&self, topic: &str) {
        self.topic(&format!("create {topic}"), "");
        self.topic(&format!("produce {topic}"), &record_of(topic));
    }

    fn assert_has(&self, topic: &str) {
        let records = self.topic(&format!("consume {topic} --until-end"), "");
        assert!(records == record_of(topic), "{topic} has {records:.40}");
    }

    fn stop(mut self) {
        kill_process(Pid::from_child(&self.process), Signal::TERM).unwrap();
        assert!(self.process.wait().unwrap().success());
    }
}

impl Drop for Broker<'_> {
    fn drop(&mut self) {
        // This fails if the broker was stopped.
        let _ = self.process.kill();
        self.process.wait().unwrap();
    }
}

/// Returns a record that is large enough to be sent from its file.
fn record_of(topic: &str) -> String {
    topic.repeat(50_000) + "\n"
}

#[test]
fn similar_topic_names_keep_their_records_across_a_kill_a_deletion_and_a_restore() {
    let dir = tempfile::tempdir().unwrap();
    let topics = ["Orders", "orders", "ORDERS", "journal", "Journal"];
    let broker = Broker::start(dir.path(), "data");
    topics.iter().for_each(|topic| broker.fill(topic));
    drop(broker);
    Broker::start(dir.path(), "data").stop();
    let broker = Broker::start(dir.path(), "data");
    topics.iter().for_each(|topic| broker.assert_has(topic));
    broker.topic("delete Orders", "");
    run(dir.path(), "backup backups --data data", "");
    broker.stop();
    run(dir.path(), "check --data data", "");
    run(dir.path(), "restore backups --data restored", "");
    let broker = Broker::start(dir.path(), "restored");
    topics[1..].iter().for_each(|topic| broker.assert_has(topic));
}

#[test]
fn topic_named_like_the_journal_is_exported_and_imported() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path(), "data");
    broker.fill("journal");
    broker.stop();
    run(dir.path(), "export kafka --data data", "");
    assert!(dir.path().join("kafka/journal-0").is_dir());
    run(dir.path(), "import kafka --data imported --check --config /dev/null", "");
    Broker::start(dir.path(), "imported").assert_has("journal");
}

/// Each topic in the archive has its name as its only record. `escaped` was written on exFAT, which
/// ignores case. Release 24d0994 wrote `journal-topic-24d0994`, and could not start on it again.
#[test]
fn stored_directories_with_colliding_names_are_read_completely() {
    let dir = tempfile::tempdir().unwrap();
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/format-3/escaped-names.tgz");
    assert!(
        Command::new("tar").args(["-xzf", archive]).current_dir(&dir).status().unwrap().success()
    );
    for (data, topics) in
        [("escaped", "Orders orders journal"), ("journal-topic-24d0994", "journal")]
    {
        let broker = Broker::start(dir.path(), data);
        for topic in topics.split(' ') {
            assert_eq!(broker.topic(&format!("consume {topic} --until-end"), "").trim(), topic);
        }
    }
}

fn assert_hidden_from_other_users(path: &Path) {
    let expected = if path.is_dir() { 0o750 } else { 0o640 };
    let mode = path.metadata().unwrap().mode() & 0o777;
    assert!(mode == expected, "{} has the mode {mode:o}", path.display());
    for entry in path.read_dir().into_iter().flatten() {
        assert_hidden_from_other_users(&entry.unwrap().path());
    }
}

#[test]
fn no_command_stores_data_that_other_users_can_read() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path(), "data");
    broker.fill("salaries");
    run(dir.path(), &format!("mirror --once --from {} --data mirrored", broker.address), "");
    broker.stop();
    for line in [
        "backup backups --data data",
        "restore backups --data restored",
        "export kafka --data data",
        "import kafka --data imported --config /dev/null",
    ] {
        run(dir.path(), line, "");
    }
    Broker::start(dir.path(), "data --bucket bucket --node-id 1").stop();
    for line in [
        "import --bucket bucket --data downloaded",
        "backup bucket-backups --bucket bucket",
        "restore bucket-backups --bucket restored-bucket",
    ] {
        run(dir.path(), line, "");
    }
    for entry in dir.path().read_dir().unwrap() {
        assert_hidden_from_other_users(&entry.unwrap().path());
    }
}

#[test]
fn existing_directory_and_files_keep_their_modes() {
    let dir = tempfile::tempdir().unwrap();
    Broker::start(dir.path(), "data").stop();
    let data = dir.path().join("data");
    let existing = [(data.clone(), 0o755), (data.join("journal-0"), 0o644)];
    for (path, mode) in &existing {
        std::fs::set_permissions(path, Permissions::from_mode(*mode)).unwrap();
    }
    let broker = Broker::start(dir.path(), "data");
    broker.fill("salaries");
    broker.stop();
    for (path, mode) in &existing {
        assert_eq!(path.metadata().unwrap().mode() & 0o777, *mode, "{}", path.display());
    }
    assert_hidden_from_other_users(&data.join("salaries-0"));
}

#[cfg(target_os = "linux")]
#[test]
fn broker_with_a_memory_limit_uses_no_huge_pages() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path(), "data -o verdict.memory.bytes=268435456");
    let status = std::fs::read_to_string(format!("/proc/{}/status", broker.process.id())).unwrap();
    // Linux reports this from version 5.0 on.
    assert!(!status.contains("THP_enabled:\t1"), "{status}");
}
