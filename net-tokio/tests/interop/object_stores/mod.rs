//! Runs the `verdict` binary against object stores that reject requests, expire credentials or hold
//! only the journals. Every process gets an empty environment and loopback endpoints.

mod credentials;
mod journal_bucket;
mod listings;
mod mock_s3;
mod permanent_errors;
mod slow_start;

use std::path::Path;
use std::process::Stdio;

use rdkafka::consumer::{Consumer, StreamConsumer};
use rdkafka::producer::{FutureProducer, FutureRecord};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::support::TIMEOUT;

const TOPIC: &str = "events";

type Environment = Vec<(String, String)>;

fn environment(variables: &[(&str, &str)]) -> Environment {
    variables.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// Returns the variables for a mock server, without credentials.
fn endpoint(url: &str) -> Environment {
    environment(&[
        ("AWS_ENDPOINT", url),
        ("AWS_METADATA_ENDPOINT", url),
        ("AWS_ALLOW_HTTP", "true"),
        ("AWS_DISABLE_BULK_DELETE", "true"),
    ])
}

fn endpoint_with_keys(url: &str) -> Environment {
    let keys = environment(&[("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "secret")]);
    [endpoint(url), keys].concat()
}

fn verdict(dir: &Path, env: &Environment, args: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
    command.args(args.split(' ')).current_dir(dir).env_clear().envs(env.iter().cloned());
    command.kill_on_drop(true);
    command
}

/// Runs a command to its end. Returns its error output if it fails.
async fn run(dir: &Path, env: &Environment, args: &str) -> Result<(), String> {
    let output = timeout(TIMEOUT, verdict(dir, env, args).output()).await;
    let output = output.unwrap_or_else(|_| panic!("`{args}` still runs")).expect("it starts");
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    if output.status.success() { Ok(()) } else { Err(errors) }
}

/// Returns the error output of a broker that must exit at startup.
async fn startup_error(dir: &Path, env: &Environment, args: &str) -> String {
    let args = format!("serve --node-id 1 --listen 127.0.0.1:0 --data unused-cache {args}");
    run(dir, env, &args).await.expect_err("the broker fails")
}

fn temp_dir() -> TempDir {
    tempfile::tempdir().expect("a temporary directory")
}

struct Broker {
    process: Child,
    address: String,
}

impl Broker {
    /// Starts a broker that logs to the file `log`, and waits until it is ready.
    async fn start(dir: &Path, env: &Environment, args: &str) -> Self {
        let address = crate::support::reserved_address();
        let args = format!("serve --node-id 1 --listen {address} -o verdict.lease.ms=2000 {args}");
        let mut process = verdict(dir, env, &args)
            .stdout(Stdio::piped())
            .stderr(std::fs::File::create(dir.join("log")).expect("a log file"))
            .spawn()
            .expect("it starts");
        let mut lines = BufReader::new(process.stdout.take().expect("it is piped")).lines();
        let line = timeout(TIMEOUT, lines.next_line()).await;
        assert!(matches!(line, Ok(Ok(Some(_)))), "the broker is not ready: {}", log(dir));
        Self { process, address }
    }

    fn client_config(&self) -> ClientConfig {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", &self.address);
        config
    }

    async fn produce(&self, value: &str, timeout_ms: u32) {
        let mut config = self.client_config();
        config.set("message.timeout.ms", timeout_ms.to_string());
        let producer: FutureProducer = config.create().expect("a producer");
        let record = FutureRecord::<(), str>::to(TOPIC).partition(0).payload(value);
        producer.send(record, TIMEOUT).await.expect("the record is acknowledged");
    }

    async fn first_record(&self) -> String {
        let consumer: StreamConsumer =
            self.client_config().set("group.id", "test").create().expect("a consumer");
        let mut partitions = TopicPartitionList::new();
        partitions.add_partition_offset(TOPIC, 0, Offset::Beginning).expect("a valid offset");
        consumer.assign(&partitions).expect("a valid assignment");
        let message = timeout(TIMEOUT, consumer.recv()).await.expect("a record").expect("no error");
        String::from_utf8_lossy(message.payload().unwrap_or_default()).into_owned()
    }

    async fn kill(mut self) {
        self.process.kill().await.expect("the broker ends");
    }

    async fn stop(mut self) {
        let pid =
            self.process.id().and_then(|pid| rustix::process::Pid::from_raw(pid.cast_signed()));
        rustix::process::kill_process(pid.expect("it runs"), rustix::process::Signal::TERM)
            .expect("the child process can be signalled");
        assert!(self.process.wait().await.expect("the broker ends").success());
    }
}

fn log(dir: &Path) -> String {
    std::fs::read_to_string(dir.join("log")).expect("the log file exists")
}
