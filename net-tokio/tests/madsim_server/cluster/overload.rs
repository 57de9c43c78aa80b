//! Bursts of writes, connections and admin changes on brokers with small limits, and without a fault.
//! The transactional clients must keep committing, and no partition may move because of the load.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequestData,
};
use kacrab_protocol::generated::produce_request::{
    PartitionProduceData, ProduceRequestData, TopicProduceData,
};
use madsim::rand::{Rng, thread_rng};
use tokio::time::{Instant, sleep, timeout};
use verdict_client::Client;
use verdict_client::history_recorder::HistoryRecorder;
use verdict_client::workload::{self, WorkloadTarget};
use verdict_core::batch::BatchBuilder;
use verdict_core::wire::{ApiVersionsRequest, Request, Response};

use super::broker::{Broker, LEASE_MS, PartitionLeader};
use super::clients::{PRODUCERS, TOPIC};
use super::faults::Cluster;
use super::{simulate, start};
use crate::seeds;

const LEASE: Duration = Duration::from_millis(LEASE_MS);
const BULK_TOPIC: &str = "bulk";
const BULK_PARTITIONS: u16 = 6;

async fn leaders(cluster: &Cluster) -> Vec<PartitionLeader> {
    cluster.brokers[1].wait_for_leaders(None, "each partition has a leader", |_| true).await
}

async fn settled_leaders(cluster: &Cluster) -> Vec<PartitionLeader> {
    sleep(3 * LEASE).await;
    leaders(cluster).await
}

async fn assert_steady_commits(cluster: &Cluster, rounds: u32) {
    for _ in 0..rounds {
        let before: Vec<_> = (1..=PRODUCERS).map(|it| cluster.clients.completed(it)).collect();
        sleep(5 * LEASE).await;
        for (producer, count) in (1..).zip(before) {
            assert!(cluster.clients.completed(producer) > count, "producer {producer} has stalled");
        }
    }
}

async fn finish(cluster: Cluster) -> HistoryRecorder {
    let history = cluster.clients.history();
    println!("{}", cluster.clients.stop_and_check().await);
    history
}

async fn write_forever(address: String, index: i32, written: Arc<AtomicU64>) {
    let mut batch = BatchBuilder::new(-1);
    batch.push(None, Some(&vec![0; 24 << 10]), &[]);
    let records = Some(batch.build().bytes().clone());
    let partition_data = vec![PartitionProduceData { index, records, ..Default::default() }];
    let topic_data = vec![TopicProduceData {
        name: KafkaString::from_static(BULK_TOPIC),
        partition_data,
        ..Default::default()
    }];
    let request =
        ProduceRequestData { acks: -1, timeout_ms: 60_000, topic_data, ..Default::default() };
    let mut client = Client::connect(&address, "bulk").await.expect("the broker listens");
    client.set_request_timeout(Duration::from_secs(120));
    loop {
        let response = client.produce(9, &request).await;
        let Ok(Response::Produce(data)) = response else { panic!("a write failed: {response:?}") };
        assert_eq!(data.responses[0].partition_responses[0].error_code, 0, "the error of a write");
        written.fetch_add(1, Relaxed);
    }
}

#[test]
fn writes_beyond_the_capacity_of_the_store_move_nothing() {
    seeds::run("cluster::overload::writes_beyond_the_capacity_of_the_store_move_nothing", || {
        simulate(write_burst())
    });
}

async fn write_burst() -> HistoryRecorder {
    let pool_bytes = thread_rng().gen_range(1 << 20..5 << 18).to_string();
    let cluster =
        start(&[("verdict.inflight.bytes", &pool_bytes), ("verdict.journal.bytes", "8388608")])
            .await;
    let target = WorkloadTarget {
        address: cluster.brokers[0].address(),
        topic: BULK_TOPIC.to_owned(),
        partitions: BULK_PARTITIONS,
    };
    workload::prepare(&target).await.expect("the topic is created");
    let before = settled_leaders(&cluster).await;
    cluster.bucket.slow_down_puts(1);
    let written = Arc::new(AtomicU64::new(0));
    let mut writers = Vec::new();
    for (index, leader) in (0..).zip(cluster.brokers[0].current_leaders(BULK_TOPIC).await) {
        let broker = cluster.brokers.iter().find(|it| it.id == leader.id).expect("a known broker");
        // Together they offer ten times the memory for requests.
        let writer = |_| tokio::spawn(write_forever(broker.address(), index, Arc::clone(&written)));
        writers.extend((0..270).map(writer));
    }
    assert_steady_commits(&cluster, 2).await;
    assert_eq!(leaders(&cluster).await, before);
    assert!(written.load(Relaxed) > 2_000, "only {written:?} batches were written");
    writers.iter().for_each(|writer| writer.abort());
    finish(cluster).await
}

/// Opens connections until the broker serves no more, and then queues further ones.
async fn exhaust_connections(broker: &Broker) -> Vec<Client> {
    let mut clients = Vec::new();
    let mut waiting = 0;
    while waiting < 30 {
        assert!(clients.len() < 200, "the broker has no limit");
        let mut client =
            Client::connect(&broker.address(), "idle").await.expect("the broker listens");
        let request = Request::ApiVersions(ApiVersionsRequest::default());
        if waiting > 0 || timeout(LEASE / 3, client.call(0, &request)).await.is_err() {
            waiting += 1;
        }
        clients.push(client);
    }
    clients
}

#[test]
fn broker_rejoins_while_clients_hold_all_connections() {
    seeds::run("cluster::overload::broker_rejoins_while_clients_hold_all_connections", || {
        simulate(connection_burst())
    });
}

async fn connection_burst() -> HistoryRecorder {
    let connections = thread_rng().gen_range(40..60).to_string();
    let cluster = start(&[
        ("max.connections", &connections),
        ("listeners", "CLIENT://HOST:9092,BROKER://HOST:9093"),
        ("listener.security.protocol.map", "CLIENT:PLAINTEXT,BROKER:PLAINTEXT"),
        ("inter.broker.listener.name", "BROKER"),
    ])
    .await;
    let idle = exhaust_connections(&cluster.brokers[0]).await;
    cluster.brokers[2].stop().await;
    cluster.brokers[2].restart();
    sleep(3 * LEASE).await;
    let leaders = settled_leaders(&cluster).await;
    for broker in &cluster.brokers {
        assert!(leaders.iter().any(|it| it.id == broker.id), "broker {} leads nothing", broker.id);
    }
    drop(idle);
    cluster.wait_for_recovery("after the burst").await;
    finish(cluster).await
}

async fn alter_forever(address: String, first_value: u64) {
    let mut client = Client::connect(&address, "tool").await.expect("the broker listens");
    for value in first_value.. {
        let configs = vec![AlterableConfig {
            name: KafkaString::from_static("retention.ms"),
            value: Some(value.to_string().into()),
            ..Default::default()
        }];
        let resources = vec![AlterConfigsResource {
            resource_type: 2,
            resource_name: KafkaString::from_static(TOPIC),
            configs,
            ..Default::default()
        }];
        let request = IncrementalAlterConfigsRequestData { resources, ..Default::default() };
        let response = client.call(1, &Request::IncrementalAlterConfigs(request)).await;
        let Ok(Response::IncrementalAlterConfigs(data)) = response else {
            panic!("a change failed: {response:?}")
        };
        assert_eq!(data.responses[0].error_code, 0, "the error of a change");
    }
}

#[test]
fn admin_changes_do_not_starve_other_brokers() {
    seeds::run("cluster::overload::admin_changes_do_not_starve_other_brokers", || {
        simulate(admin_burst())
    });
}

async fn admin_burst() -> HistoryRecorder {
    let cluster = start(&[]).await;
    // With much jitter, any broker would sometimes win a race.
    cluster.bucket.steady_latency();
    let tools: Vec<_> = (1..=4)
        .map(|tool| tokio::spawn(alter_forever(cluster.brokers[0].address(), tool << 32)))
        .collect();
    sleep(LEASE).await;
    let began = Instant::now();
    cluster.brokers[2].stop().await;
    cluster.brokers[2].restart();
    cluster.brokers[2].wait_until_ready().await;
    assert!(began.elapsed() < 5 * LEASE, "the restart took {:?}", began.elapsed());
    cluster.wait_for_recovery("during the changes").await;
    tools.iter().for_each(|tool| tool.abort());
    finish(cluster).await
}
