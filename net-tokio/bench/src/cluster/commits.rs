//! Measures single-record transactions: latency, throughput and PUTs per commit.

use std::io::Write;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep};
use verdict_client::{ClientError, Producer, ProducerOptions, TxnProtocol};
use verdict_torture::local_cluster::{LocalCluster, ProxyMode};

use super::ClusterBench;
use super::bucket_request_counts::BucketRequestCounts;
use super::topic::{self, TOPIC};

/// The behaviour of a current Kafka client.
const PRODUCER_OPTIONS: ProducerOptions =
    ProducerOptions { protocol: TxnProtocol::V2, resends: true, timeout_ms: 60_000 };
const PRODUCERS_MAX: usize = 100;
/// A pause that is long enough for a transaction's markers to be written. A transaction that starts
/// immediately has to wait for them.
const PAUSE: Duration = Duration::from_millis(300);

pub(super) async fn table(bench: &ClusterBench, out: &mut impl Write) -> Result<(), ClientError> {
    writeln!(
        out,
        "| | producers | commits per second | transaction, median ms | p99 ms | EndTxn, \
             median ms | PUTs per commit | PUT, mean ms \
             |\n|---|---|---:|---:|---:|---:|---:|---:|"
    )?;
    rows(bench, &LocalCluster::start_standalone(&bench.plan).await?, "standalone, fsync", out)
        .await?;
    let cluster = LocalCluster::start(&bench.plan).await?;
    for &delay in bench.delays(&cluster) {
        cluster.set_bucket_mode(ProxyMode::Slow(delay));
        rows(bench, &cluster, &bench.title(delay), out).await?;
    }
    Ok(writeln!(out)?)
}

/// Returns `count` initialized producers.
pub(super) async fn producers(
    cluster: &LocalCluster,
    count: usize,
) -> Result<Vec<Producer>, ClientError> {
    let bootstrap = cluster.bootstrap();
    let ids: Vec<_> = (0..count).map(|number| format!("bench-{number}")).collect();
    try_join_all(ids.iter().map(|id| Producer::begin(&bootstrap, id, PRODUCER_OPTIONS))).await
}

/// Runs one transaction and returns the latency of the whole transaction and of its EndTxn.
pub(super) async fn commit(
    producer: &mut Producer,
    partition: i32,
) -> Result<(Duration, Duration), ClientError> {
    let start = Instant::now();
    producer.send(TOPIC, partition, &[0]).await?;
    let sent = Instant::now();
    producer.end(true).await?;
    Ok((start.elapsed(), sent.elapsed()))
}

async fn rows(
    bench: &ClusterBench,
    cluster: &LocalCluster,
    title: &str,
    out: &mut impl Write,
) -> Result<(), ClientError> {
    let partitions = bench.plan.brokers.into();
    topic::create(cluster, partitions).await?;
    let mut producers = producers(cluster, PRODUCERS_MAX).await?;
    // Warm up, so that all producers discover the leaders and open their connections.
    for partition in 0..partitions {
        try_join_all(producers.iter_mut().map(|producer| commit(producer, partition))).await?;
    }
    let mut before = BucketRequestCounts::read(cluster).await?;
    for (count, pause) in [(1, Some(PAUSE)), (1, None), (PRODUCERS_MAX, None)] {
        let start = Instant::now();
        let all = producers.iter_mut().take(count).zip(0..).map(async |(producer, mut next)| {
            let mut times = Vec::new();
            while times.is_empty() || start.elapsed() < bench.round {
                // Rotate through the partitions, because the producer's coordinator leads only some
                // of them.
                times.push(commit(producer, next % partitions).await?);
                next += 1;
                if let Some(pause) = pause {
                    sleep(pause).await;
                }
            }
            Ok::<_, ClientError>(times)
        });
        let times = try_join_all(all).await?;
        let seconds = start.elapsed().as_secs_f64();
        let (mut transaction_times, mut end_txn_times): (Vec<_>, Vec<_>) =
            times.into_iter().flatten().unzip();
        let commits = transaction_times.len() as f64;
        let after = BucketRequestCounts::read(cluster).await?;
        let puts = after.since(&before).puts();
        before = after;
        writeln!(
            out,
            "| {title} | {count}{} | {:.1} | {:.1} | {:.1} | {:.1} | {} |",
            if pause.is_some() { ", with pauses" } else { "" },
            commits / seconds,
            quantile_ms(&mut transaction_times, 50),
            quantile_ms(&mut transaction_times, 99),
            quantile_ms(&mut end_txn_times, 50),
            puts.map_or("|".to_owned(), |(puts, ms)| format!("{:.2} | {ms:.1}", puts / commits)),
        )?;
    }
    Ok(())
}

fn quantile_ms(times: &mut [Duration], percent: usize) -> f64 {
    times.sort_unstable();
    times.get(times.len() * percent / 100).map_or(0.0, |time| time.as_secs_f64() * 1_000.0)
}
