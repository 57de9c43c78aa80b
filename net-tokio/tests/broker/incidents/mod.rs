//! Tests migrations and the traces of accidents, with broker processes and the command line.

mod audit;
mod comparison;
mod group_reports;
mod migration;
mod names;

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;
use tempfile::TempDir;
use verdict_client::Client;
use verdict_core::wire::{Request, Response};
use verdict_torture::serve_process::ServeProcess;

use crate::support::{http, reserved_address, wait_until};

const SMALL: &str = "-o verdict.journal.bytes=4194304 -o offsets.topic.num.partitions=2 -o transaction.state.log.num.partitions=2";
const PROMPT: &str = "-o log.initial.task.delay.ms=100 -o log.retention.check.interval.ms=100 -o log.cleaner.backoff.ms=100";
const ACLS: &str = "-o authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer -o allow.everyone.if.no.acl.found=true";

/// Returns stdout and stderr, as an error if the command fails.
fn verdict(line: &str, input: &str) -> Result<String, String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
    command
        .args(line.split_whitespace())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    if output.status.success() { Ok(text) } else { Err(text) }
}

fn call(broker: &Broker, version: i16, request: &Request) -> Response {
    let call =
        async { Client::connect(&broker.address, "old").await?.call(version, request).await };
    tokio::runtime::Runtime::new().unwrap().block_on(call).unwrap()
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in:\n{text}");
    }
}

struct Broker {
    process: ServeProcess,
    address: String,
    console: String,
    dir: TempDir,
}

impl Broker {
    fn start(options: &str) -> Self {
        Self::on(Path::new("data"), options)
    }

    fn on(data: &Path, options: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let console = reserved_address();
        let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
        command.args(format!("serve --log-format json --listen 127.0.0.1:0 --console {console} {SMALL} {options} --data").split_whitespace());
        command
            .arg(data)
            .current_dir(&dir)
            .stdout(Stdio::piped())
            .stderr(std::fs::File::create(dir.path().join("log")).unwrap());
        let mut process = ServeProcess::spawn(&mut command).unwrap();
        Self { address: process.read_address().unwrap(), process, console, dir }
    }

    fn try_run(&self, line: &str) -> Result<String, String> {
        verdict(&format!("{line} -b {}", self.address), "")
    }

    #[track_caller]
    fn run(&self, line: &str) -> String {
        self.try_run(line).unwrap()
    }

    /// Writes each word as a record, such as `key:value`.
    #[track_caller]
    fn produce(&self, options: &str, records: &str) {
        verdict(
            &format!("topic produce {options} -K : -Z -b {}", self.address),
            &records.replace(' ', "\n"),
        )
        .unwrap();
    }

    /// Adds a topic with five records, of which the group `g` has read two.
    fn with_orders(self) -> Self {
        self.run("topic create orders");
        self.produce("orders", "a:1 b:2 c:3 d:4 e:5");
        self.run("topic consume orders --group g -n 2");
        self
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("log")).unwrap()
    }

    fn events(&self, name: &str) -> Vec<Value> {
        self.log()
            .lines()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok())
            .filter(|it| it["audit"] == name)
            .collect()
    }

    #[track_caller]
    fn wait_for_page(&self, path: &str, part: &str) {
        wait_until(part, || http::get(&self.console, path).body.contains(part));
    }
}
