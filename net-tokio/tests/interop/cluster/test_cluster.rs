//! A cluster of broker processes that share a directory as their bucket.

use std::process::{Command, Stdio};
use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::message::Message;
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use rustix::process::Signal;
use tempfile::TempDir;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};
use verdict_torture::serve_process::ServeProcess;

use crate::support::TIMEOUT;

/// The topic that is created at startup, with one partition per broker.
pub(crate) const TOPIC: &str = "orders";
pub(crate) const PARTITIONS: i32 = 3;

pub(crate) struct TestCluster {
    dir: TempDir,
    ports: Vec<u16>,
    properties: &'static [&'static str],
    /// The broker processes, indexed by node id minus 1.
    pub brokers: Vec<Option<ServeProcess>>,
}

impl TestCluster {
    /// Starts three brokers and creates the topic.
    pub(crate) async fn start() -> Self {
        Self::start_with(&[]).await
    }

    /// Like [`Self::start`], with properties of the form `NAME=VALUE`.
    pub(crate) async fn start_with(properties: &'static [&'static str]) -> Self {
        let ports = (0..3).map(|_| crate::support::reserved_port());
        let mut cluster = Self {
            dir: tempfile::tempdir().expect("the temporary directory is writable"),
            ports: ports.collect(),
            properties,
            brokers: (0..3).map(|_| None).collect(),
        };
        for id in 1..=3 {
            cluster.start_broker(id).await;
        }
        let admin: AdminClient<DefaultClientContext> = ClientConfig::new()
            .set("bootstrap.servers", cluster.bootstrap())
            .create()
            .expect("a client");
        let topic = NewTopic::new(TOPIC, PARTITIONS, TopicReplication::Fixed(1));
        let created = admin.create_topics([&topic], &AdminOptions::new()).await.expect("answered");
        created[0].as_ref().expect("created");
        cluster
    }

    pub(crate) fn bootstrap(&self) -> String {
        let addresses = self.ports.iter().map(|port| format!("127.0.0.1:{port}"));
        addresses.collect::<Vec<_>>().join(",")
    }

    /// Returns the highest number of an object in any journal.
    pub(crate) fn highest_journal_number(&self) -> u64 {
        let list = |dir: std::path::PathBuf| dir.read_dir().into_iter().flatten().flatten();
        let objects = list(self.dir.path().join("bucket/lives"))
            .flat_map(|incarnation| list(incarnation.path().join("journal")));
        let numbers = objects.filter_map(|object| object.file_name().to_str()?.parse().ok());
        numbers.max().expect("every broker has written a journal object")
    }

    /// Starts a broker and waits until it is ready.
    pub(crate) async fn start_broker(&mut self, id: usize) {
        let dir = self.dir.path().display();
        let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
        command
            .args(["serve", "--log", "warn", "--bucket", &format!("{dir}/bucket")])
            .args(["--node-id", &id.to_string(), "--data", &format!("{dir}/cache-{id}")])
            .args(["--listen", &format!("127.0.0.1:{}", self.ports[id - 1])])
            .args(["-o", "verdict.lease.ms=1500"])
            .args(self.properties.iter().flat_map(|property| ["-o", property]))
            .stdout(Stdio::piped());
        let mut broker = ServeProcess::spawn(&mut command).expect("it starts");
        let started = spawn_blocking(move || (broker.read_line().expect("it prints text"), broker));
        let (line, broker) =
            timeout(TIMEOUT, started).await.expect("the broker is ready in time").unwrap();
        assert!(line.trim_end().ends_with(&format!("(broker {id})")), "{line}");
        self.brokers[id - 1] = Some(broker);
    }

    fn signal(&mut self, id: usize, signal: Signal) -> ServeProcess {
        let mut broker = self.brokers[id - 1].take().expect("it runs");
        broker.signal(signal).expect("the child process can be signalled");
        broker
    }

    /// Kills a broker with SIGKILL.
    pub(crate) fn kill(&mut self, id: usize) {
        drop(self.signal(id, Signal::KILL));
    }

    /// Sends SIGTERM to a broker and waits for a clean exit.
    pub(crate) async fn stop(&mut self, id: usize) {
        let mut broker = self.signal(id, Signal::TERM);
        let status = timeout(TIMEOUT, spawn_blocking(move || broker.wait()))
            .await
            .expect("it ends in time")
            .unwrap();
        assert!(status.expect("known").success());
    }

    /// Consumes every partition from beginning to end with `read_committed`, and returns the
    /// values.
    pub(crate) fn read(&self) -> Vec<Vec<String>> {
        let consumer: BaseConsumer = ClientConfig::new()
            .set("bootstrap.servers", self.bootstrap())
            .set("group.id", "judge")
            .set("enable.auto.commit", "false")
            .set("enable.partition.eof", "true")
            .set("isolation.level", "read_committed")
            .create()
            .expect("a consumer");
        let mut logs = Vec::new();
        for partition in 0..PARTITIONS {
            let mut assignment = TopicPartitionList::new();
            let beginning = assignment.add_partition_offset(TOPIC, partition, Offset::Beginning);
            beginning.expect("the beginning is an offset");
            consumer.assign(&assignment).expect("an assignment");
            let (mut log, started) = (Vec::new(), Instant::now());
            loop {
                assert!(started.elapsed() < TIMEOUT, "{TOPIC}-{partition} has no end: {log:?}");
                match consumer.poll(Duration::from_millis(200)) {
                    Some(Ok(message)) => {
                        let value = message.payload_view::<str>().expect("a value").expect("text");
                        log.push(value.to_owned());
                    }
                    Some(Err(KafkaError::PartitionEOF(_))) => break,
                    Some(Err(_)) | None => {}
                }
            }
            logs.push(log);
        }
        logs
    }
}
