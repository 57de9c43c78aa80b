//! Tests the `verdict` binary as an operator uses it: configured by environment variables, driven by
//! its own commands, and observed through its log and HTTP endpoint.

mod broker_configs;
mod commands;
mod console_access;
mod failover;
mod memory;
mod monitoring;
mod quotas;
mod scheduled_backup;
mod unenforced_acls;

use std::fs::{self, File};
use std::io::Write;
use std::process::Command;
use std::process::Stdio;

use verdict_torture::serve_process::ServeProcess;

const VERDICT: &str = env!("CARGO_BIN_EXE_verdict");

const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

/// A broker process.
struct Broker {
    child: ServeProcess,
    dir: tempfile::TempDir,
    address: String,
    http: String,
    /// The client properties of the commands.
    client: String,
}

/// The result of a command.
#[derive(Debug)]
struct Outcome {
    code: Option<i32>,
    stdout: String,
    stderr: String,
}

impl Broker {
    fn start(variables: &[(&str, &str)]) -> Self {
        Self::start_as(Command::new(VERDICT), variables)
    }

    fn start_as(mut command: Command, variables: &[(&str, &str)]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let http = crate::support::reserved_address();
        command
            .args(["serve", "--config-from-env"])
            .env_clear()
            .env("KAFKA_LOG_DIRS", dir.path().join("data"))
            .env("KAFKA_LISTENERS", "PLAINTEXT://localhost:0")
            .env("KAFKA_VERDICT_HTTP_LISTEN", &http)
            .env("KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS", "0")
            .envs(variables.iter().copied())
            .stdout(Stdio::piped())
            .stderr(File::create(dir.path().join("log")).unwrap());
        let mut child = ServeProcess::spawn(&mut command).unwrap();
        let printed = child.read_address();
        let port = printed.as_deref().ok().and_then(|address| address.rsplit(':').next());
        let address = format!("localhost:{}", port.unwrap_or_default());
        let broker = Self { child, dir, address, http, client: String::new() };
        assert!(port.is_some(), "{}", broker.log());
        broker
    }

    /// Starts a broker with ACLs, the super user `admin` and the user `alice`. Commands run as `admin`.
    fn with_acls(variables: &[(&str, &str)]) -> Self {
        let secured = [
            ("KAFKA_LISTENERS", "SASL_PLAINTEXT://localhost:0"),
            ("KAFKA_CLIENT_USERS", "admin,alice"),
            ("KAFKA_CLIENT_PASSWORDS", "admin-secret,alice-secret"),
            ("KAFKA_SUPER_USERS", "User:admin"),
            (
                "KAFKA_AUTHORIZER_CLASS_NAME",
                "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            ),
        ];
        let mut broker = Self::start(&[&secured, variables].concat());
        broker.log_in("PLAIN", "admin", "admin-secret");
        broker
    }

    /// Starts a cluster whose brokers know each other. A killed broker stays in its metadata.
    fn three_in(bucket: &tempfile::TempDir) -> [Self; 3] {
        let brokers = ["1", "2", "3"].map(|id| {
            Self::start(&[
                ("KAFKA_NODE_ID", id),
                ("KAFKA_VERDICT_BUCKET", bucket.path().to_str().unwrap()),
                ("KAFKA_VERDICT_LEASE_MS", "3600000"),
            ])
        });
        crate::support::wait_until("each broker lists all three", || {
            brokers.iter().all(|broker| broker.run("broker list --output names") == "1\n2\n3\n")
        });
        brokers
    }

    fn log_in(&mut self, mechanism: &str, user: &str, password: &str) {
        let module = match mechanism {
            "PLAIN" => PLAIN_MODULE,
            _ => "org.apache.kafka.common.security.scram.ScramLoginModule required",
        };
        self.client = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\n\
             sasl.jaas.config={module} username=\"{user}\" password=\"{password}\";"
        );
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap()
    }

    /// Prepares a command whose arguments are separated by spaces.
    fn command(&self, line: &str) -> Command {
        let (mut file, path) = tempfile::NamedTempFile::new_in(&self.dir).unwrap().keep().unwrap();
        file.write_all(self.client.as_bytes()).unwrap();
        let mut command = Command::new(VERDICT);
        command
            .args(line.split(' '))
            .args(["--bootstrap", &self.address, "--command-config"])
            .arg(path);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    fn try_run(&self, line: &str, stdin: &str) -> Outcome {
        let mut child = self.command(line).spawn().unwrap();
        // A command that fails early does not read its input.
        child.stdin.take().unwrap().write_all(stdin.as_bytes()).unwrap_or(());
        let output = child.wait_with_output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        Outcome {
            code: output.status.code(),
            stdout: text(output.stdout),
            stderr: text(output.stderr),
        }
    }

    /// Runs a command that must succeed, and returns its output.
    fn pipe(&self, stdin: &str, line: &str) -> String {
        let outcome = self.try_run(line, stdin);
        assert_eq!(outcome.code, Some(0), "{line}: {outcome:?}");
        outcome.stdout
    }

    fn run(&self, line: &str) -> String {
        self.pipe("", line)
    }

    /// Runs a command that must fail, and returns its error message.
    fn error_of(&self, line: &str) -> String {
        let outcome = self.try_run(line, "");
        assert_eq!(outcome.code, Some(1), "{line}: {outcome:?}");
        outcome.stderr
    }

    /// Runs a command whose arguments must be rejected, and returns its error message.
    fn usage_error_of(&self, line: &str) -> String {
        let outcome = self.try_run(line, "");
        assert_eq!(outcome.code, Some(2), "{line}: {outcome:?}");
        outcome.stderr
    }

    /// Runs a command that prints a table, and returns its rows with one space between the cells.
    fn rows(&self, line: &str) -> Vec<String> {
        let row = |row: &str| row.split_whitespace().collect::<Vec<_>>().join(" ");
        self.run(line).lines().skip(1).map(row).collect()
    }

    /// Creates the topic `orders` with a committed, an aborted and a pending record, in this order.
    fn write_transactions(&self) {
        self.run("topic create orders");
        self.pipe("first\n", "topic produce orders --transaction commit");
        self.pipe("second\n", "topic produce orders --transaction abort");
        self.pipe(
            "<third>\n",
            "topic produce orders --transaction open --transactional-id open -H trace=7",
        );
    }
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is missing from:\n{text}");
    }
}
