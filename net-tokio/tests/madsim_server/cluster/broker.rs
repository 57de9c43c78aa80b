//! A clustered broker on a madsim node.

use std::net::SocketAddr;
use std::sync::Arc;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::metadata_request::{MetadataRequestData, MetadataRequestTopic};
use madsim::rand::{Rng, thread_rng};
use madsim::runtime::Handle;
use tokio::sync::watch;
use verdict_client::Client;
use verdict_core::cluster::NodeId;
use verdict_core::wire::{Request, Response};
use verdict_server::cluster::register_store;
use verdict_server::config::ServerConfig;
use verdict_server::server::{Env, LifecycleState, serve};
use verdict_server::storage::MemoryDisk;

use super::bucket::Bucket;
use super::wait::{POLL_INTERVAL, wait_for, wait_until};

/// The shortest lease that allows a bucket request to time out and be retried.
pub(super) const LEASE_MS: u64 = 3_000;
/// Frequent checkpoints and no caches, so that brokers upload segments and read them back, and few
/// internal partitions.
const SETTINGS: [(&str, &str); 6] = [
    ("verdict.journal.bytes", "1048576"),
    ("verdict.checkpoint.interval.ms", "5000"),
    ("verdict.cache.bytes", "0"),
    ("verdict.bucket.cache.bytes", "0"),
    ("transaction.state.log.num.partitions", "3"),
    ("offsets.topic.num.partitions", "2"),
];
const METADATA_VERSION: i16 = 9;

#[derive(Clone, Copy, PartialEq, Eq)]
enum ProcessState {
    Starting,
    Ready,
    Exited,
}

/// The handle with which the test controls a broker.
pub(super) struct Broker {
    pub(super) id: NodeId,
    pub(super) node: madsim::task::NodeId,
    address: SocketAddr,
    lifecycle: watch::Sender<LifecycleState>,
    state: watch::Sender<ProcessState>,
}

impl Broker {
    /// Starts a broker, with its address in place of `HOST` in the settings. An error from the server fails the test.
    pub(super) fn start(id: u8, bucket: &Bucket, settings: &[(&str, &str)]) -> Self {
        let (address, id) = (SocketAddr::from(([10, 0, 0, id], 9092)), NodeId::from(id));
        // Each broker has its own URL for the bucket, so that an outage can affect only one.
        let url = format!("s3://bucket-of-broker-{id}");
        register_store(&url, Arc::new(bucket.connect(id)));
        let config = config(id, address, &url, settings);
        let (lifecycle, phase) = watch::channel(LifecycleState::Run);
        let state = watch::Sender::new(ProcessState::Starting);
        let reported = state.clone();
        let process = move || {
            let (config, ready, exited) = (config.clone(), reported.clone(), reported.clone());
            let env = Env {
                // The data directory of a clustered broker is emptied at each start.
                files: Arc::new(MemoryDisk::new().boot(|| thread_rng().gen_range(5..2_000))),
                entropy: thread_rng().r#gen(),
                phase: phase.clone(),
                on_ready: Box::new(move |_| {
                    ready.send_replace(ProcessState::Ready);
                }),
            };
            async move {
                let result = serve(config, env).await;
                result.unwrap_or_else(|error| panic!("broker {id} failed: {error}"));
                exited.send_replace(ProcessState::Exited);
            }
        };
        let handle = Handle::current();
        let node = handle.create_node().name(format!("broker{id}")).ip(address.ip());
        Self { id, node: node.init(process).build().id(), address, lifecycle, state }
    }

    pub(super) fn address(&self) -> String {
        self.address.to_string()
    }

    pub(super) fn kill(&self) {
        Handle::current().kill(self.node);
    }

    /// Shuts the broker down gracefully and waits until it has exited.
    pub(super) async fn stop(&self) {
        self.lifecycle.send_replace(LifecycleState::Stop);
        self.wait_for_state(ProcessState::Exited, "has exited").await;
        // madsim releases the ports of a node only when it is killed.
        self.kill();
    }

    /// Starts a broker that was killed or stopped.
    pub(super) fn restart(&self) {
        self.lifecycle.send_replace(LifecycleState::Run);
        self.state.send_replace(ProcessState::Starting);
        Handle::current().restart(self.node);
    }

    pub(super) async fn wait_until_ready(&self) {
        self.wait_for_state(ProcessState::Ready, "is ready").await;
    }

    async fn wait_for_state(&self, state: ProcessState, description: &str) {
        let goal = format!("broker {} {description}", self.id);
        wait_until(&goal, || *self.state.borrow() == state).await;
    }

    /// Returns the leader of each partition of a topic, or of all topics, according to this broker.
    /// Returns `None` if the request fails or a partition has no leader.
    async fn leaders(&self, topic: Option<&str>) -> Option<Vec<PartitionLeader>> {
        let name = topic.map(|topic| KafkaString::from(topic.to_owned()));
        let topics = name.map(|name| vec![MetadataRequestTopic::default().with_name(Some(name))]);
        let request = MetadataRequestData::default()
            .with_topics(topics)
            .with_allow_auto_topic_creation(false);
        let mut client = Client::connect(&self.address(), "test").await.ok()?;
        let response = client.call(METADATA_VERSION, &Request::Metadata(request)).await.ok()?;
        let Response::Metadata(response) = response else { return None };
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let leaders = partitions.map(|partition| {
            let (id, epoch) = (partition.leader_id, partition.leader_epoch);
            (id >= 0).then_some(PartitionLeader { id, epoch })
        });
        leaders.collect::<Option<Vec<_>>>().filter(|leaders| !leaders.is_empty())
    }

    /// Waits until this broker reports a leader for each partition and `is_reached` accepts them.
    pub(super) async fn wait_for_leaders(
        &self,
        topic: Option<&str>,
        goal: &str,
        is_reached: impl Fn(&[PartitionLeader]) -> bool,
    ) -> Vec<PartitionLeader> {
        let poll = async {
            loop {
                match self.leaders(topic).await {
                    Some(leaders) if is_reached(&leaders) => return leaders,
                    _ => tokio::time::sleep(POLL_INTERVAL).await,
                }
            }
        };
        wait_for(&format!("broker {} reports that {goal}", self.id), poll).await
    }

    /// Returns the leaders of the partitions of a topic, as soon as each has one.
    pub(super) async fn current_leaders(&self, topic: &str) -> Vec<PartitionLeader> {
        self.wait_for_leaders(Some(topic), "each partition has a leader", |_| true).await
    }
}

/// The leader of a partition and its leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PartitionLeader {
    pub(super) id: NodeId,
    pub(super) epoch: i32,
}

fn config(
    id: NodeId,
    address: SocketAddr,
    bucket: &str,
    settings: &[(&str, &str)],
) -> ServerConfig {
    let mut config = ServerConfig::default();
    let (id, lease_ms) = (id.to_string(), LEASE_MS.to_string());
    let listeners = format!("PLAINTEXT://{address}");
    let own = [
        ("node.id", id.as_str()),
        ("listeners", &listeners),
        ("verdict.bucket", bucket),
        ("verdict.lease.ms", &lease_ms),
    ];
    for (name, value) in own.into_iter().chain(SETTINGS) {
        config.set(name, value).expect("a known property");
    }
    for (name, value) in settings {
        config
            .set(name, &value.replace("HOST", &address.ip().to_string()))
            .expect("a known property");
    }
    config.finish().expect("a valid configuration");
    config
}
