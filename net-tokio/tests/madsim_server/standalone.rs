//! Runs a standalone broker with transactional clients, clogged links, kills, power losses and
//! restarts.

use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use madsim::net::NetSim;
use madsim::rand::{Rng, thread_rng};
use madsim::runtime::{Handle, NodeHandle};
use tokio::sync::watch;
use verdict_client::history_recorder::HistoryRecorder;
use verdict_client::workload::{self, WorkloadTarget};
use verdict_server::config::ServerConfig;
use verdict_server::server::{Env, LifecycleState, serve};
use verdict_server::storage::{MemoryDisk, PowerLoss};

use crate::seeds;

const BROKER: &str = "10.0.0.1:9092";
/// A small journal that is recycled many times in a run, and few internal partitions.
const SETTINGS: [(&str, &str); 4] = [
    ("verdict.journal.bytes", "1048576"),
    ("verdict.checkpoint.interval.ms", "2000"),
    ("transaction.state.log.num.partitions", "3"),
    ("offsets.topic.num.partitions", "2"),
];
/// Limits the request rate of the clients, and with it the CPU time of a run.
const NETWORK_LATENCY: Range<Duration> = Duration::from_millis(1)..Duration::from_millis(18);
const PRODUCERS: u8 = 4;
const PARTITIONS: u16 = 3;
/// The number of faults per run.
const FAULTS: u32 = 12;

/// Creates a madsim node that starts the broker on the same disk at every restart.
fn broker(disk: &MemoryDisk) -> NodeHandle {
    let address: SocketAddr = BROKER.parse().expect("an address");
    let disk = disk.clone();
    Handle::current()
        .create_node()
        .name("broker")
        .ip(address.ip())
        .init(move || {
            let files = disk.boot(|| thread_rng().gen_range(5..2_000));
            async move {
                // Keep the sender alive as long as the server, which is never shut down cleanly.
                let (_phase, phases) = watch::channel(LifecycleState::Run);
                let mut settings =
                    ServerConfig { listen: BROKER.to_owned(), ..ServerConfig::default() };
                for (name, value) in SETTINGS {
                    settings.set(name, value).expect("a known setting");
                }
                let env = Env {
                    files: Arc::new(files),
                    entropy: thread_rng().r#gen(),
                    phase: phases,
                    on_ready: Box::new(|_| {}),
                };
                serve(settings, env).await.expect("the broker serves");
            }
        })
        .build()
}

/// Injects one random fault and returns after it has been healed.
async fn fault(broker: &NodeHandle, clients: &[NodeHandle], disk: &MemoryDisk) {
    let net = NetSim::current();
    let pause = |most| Duration::from_millis(thread_rng().gen_range(1..most));
    let victim = &clients[thread_rng().gen_range(0..clients.len())];
    match thread_rng().gen_range(0..4_u32) {
        0 => {
            let loss = if thread_rng().gen_bool(0.5) {
                PowerLoss::LosesUnsynced
            } else {
                PowerLoss::KeepsUnsynced
            };
            Handle::current().kill(broker.id());
            disk.crash(loss);
            tokio::time::sleep(pause(500)).await;
            Handle::current().restart(broker.id());
        }
        1 => {
            // Block either the requests or the responses.
            let (source, target) = if thread_rng().gen_bool(0.5) {
                (victim.id(), broker.id())
            } else {
                (broker.id(), victim.id())
            };
            net.clog_link(source, target);
            tokio::time::sleep(pause(15_000)).await;
            net.unclog_link(source, target);
        }
        2 => {
            net.clog_node(broker.id());
            tokio::time::sleep(pause(3_000)).await;
            net.unclog_node(broker.id());
        }
        _ => {
            Handle::current().pause(broker.id());
            tokio::time::sleep(pause(3_000)).await;
            Handle::current().resume(broker.id());
        }
    }
}

#[test]
fn commits_survive_network_partitions_kills_and_power_loss() {
    seeds::run("standalone::commits_survive_network_partitions_kills_and_power_loss", simulate);
}

async fn simulate() -> HistoryRecorder {
    NetSim::current().update_config(|config| config.send_latency = NETWORK_LATENCY);
    let disk = MemoryDisk::new();
    let broker = broker(&disk);
    let target = WorkloadTarget {
        address: BROKER.to_owned(),
        topic: "sim".to_owned(),
        partitions: PARTITIONS,
    };
    let (stop, stopped) = watch::channel(false);
    let clients: Vec<NodeHandle> = (0..PRODUCERS)
        .map(|index| {
            let ip = IpAddr::from([10, 0, 1, index + 1]);
            Handle::current().create_node().name(format!("client{index}")).ip(ip).build()
        })
        .collect();
    let setup = clients[0].spawn({
        let target = target.clone();
        async move { workload::prepare(&target).await }
    });
    setup.await.expect("no panic").expect("a topic");
    let recorder = HistoryRecorder::default();
    let reader =
        clients[0].spawn(workload::read(target.clone(), recorder.clone(), stopped.clone()));
    let mut producers: Vec<_> = clients
        .iter()
        .zip(1..)
        .map(|(node, client)| {
            let (target, recorder) = (target.clone(), recorder.clone());
            node.spawn(workload::produce(target, recorder, client, stopped.clone()))
        })
        .collect();
    let last = u16::from(PRODUCERS) + workload::MEMBERS;
    for (node, client) in clients.iter().zip(u16::from(PRODUCERS) + 1..=last) {
        producers.push(node.spawn(workload::transform(
            target.clone(),
            recorder.clone(),
            client,
            stopped.clone(),
        )));
    }
    for _ in 0..FAULTS {
        tokio::time::sleep(Duration::from_millis(thread_rng().gen_range(1..2_000))).await;
        fault(&broker, &clients, &disk).await;
    }
    tokio::time::sleep(Duration::from_secs(5)).await;
    stop.send_replace(true);
    reader.await.expect("no panic");
    for producer in producers {
        producer.await.expect("no panic");
    }
    let history = recorder.clone();
    let judge = async move { workload::judge(&target, &recorder, last).await };
    let checked = clients[0].spawn(judge).await.expect("no panic");
    let summary = checked.unwrap_or_else(|error| panic!("{error}"));
    assert!(summary.committed > 0, "no transaction was committed: {summary}");
    println!("{summary}");
    history
}
