//! Measures single-record transactions: latency, throughput and PUTs per commit.

use std::io::Write;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep};
use verdict_client::{ClientError, Kind, Producer, Protocol};
use verdict_torture::local_cluster::{Crowd, Way};

use super::Members;
use super::requests::Requests;
use super::topic::{self, TOPIC};

/// The behaviour of a current Kafka client.
const KIND: Kind = Kind { protocol: Protocol::V2, resends: true, timeout_ms: 60_000 };
const MANY: usize = 100;
/// A pause that is long enough for a transaction's markers to be written. A transaction that starts
/// immediately has to wait for them.
const REST: Duration = Duration::from_millis(300);

pub(super) async fn table(bench: &Members, out: &mut impl Write) -> Result<(), ClientError> {
    writeln!(
        out,
        "| | producers | commits per second | transaction, median ms | p99 ms | EndTxn, \
             median ms | PUTs per commit | PUT, mean ms \
             |\n|---|---|---:|---:|---:|---:|---:|---:|"
    )?;
    rows(bench, &Crowd::alone(&bench.plan).await?, "standalone, fsync", out).await?;
    let crowd = Crowd::start(&bench.plan).await?;
    for &delay in bench.delays(&crowd) {
        crowd.to_bucket(Way::Slow(delay));
        rows(bench, &crowd, &bench.title(delay), out).await?;
    }
    Ok(writeln!(out)?)
}

/// Returns `count` initialized producers.
pub(super) async fn producers(crowd: &Crowd, count: usize) -> Result<Vec<Producer>, ClientError> {
    let bootstrap = crowd.bootstrap();
    let ids: Vec<_> = (0..count).map(|number| format!("bench-{number}")).collect();
    try_join_all(ids.iter().map(|id| Producer::begin(&bootstrap, id, KIND))).await
}

/// Runs one transaction and returns the latency of the whole transaction and of its EndTxn.
pub(super) async fn commit(
    producer: &mut Producer,
    partition: i32,
) -> Result<(Duration, Duration), ClientError> {
    let began = Instant::now();
    producer.send(TOPIC, partition, &[0]).await?;
    let sent = Instant::now();
    producer.end(true).await?;
    Ok((began.elapsed(), sent.elapsed()))
}

async fn rows(
    bench: &Members,
    crowd: &Crowd,
    title: &str,
    out: &mut impl Write,
) -> Result<(), ClientError> {
    let partitions = bench.plan.members.into();
    topic::create(crowd, partitions).await?;
    let mut producers = producers(crowd, MANY).await?;
    // Warm up, so that all producers discover the leaders and open their connections.
    for partition in 0..partitions {
        try_join_all(producers.iter_mut().map(|producer| commit(producer, partition))).await?;
    }
    let mut before = Requests::of(crowd).await?;
    for (count, rest) in [(1, Some(REST)), (1, None), (MANY, None)] {
        let began = Instant::now();
        let all = producers.iter_mut().take(count).zip(0..).map(async |(producer, mut turn)| {
            let mut times = Vec::new();
            while times.is_empty() || began.elapsed() < bench.round {
                // Rotate through the partitions, because the producer's coordinator leads only some
                // of them.
                times.push(commit(producer, turn % partitions).await?);
                turn += 1;
                if let Some(rest) = rest {
                    sleep(rest).await;
                }
            }
            Ok::<_, ClientError>(times)
        });
        let times = try_join_all(all).await?;
        let seconds = began.elapsed().as_secs_f64();
        let (mut whole, mut ends): (Vec<_>, Vec<_>) = times.into_iter().flatten().unzip();
        let commits = whole.len() as f64;
        let after = Requests::of(crowd).await?;
        let puts = after.since(&before).puts();
        before = after;
        writeln!(
            out,
            "| {title} | {count}{} | {:.1} | {:.1} | {:.1} | {:.1} | {} |",
            if rest.is_some() { ", with pauses" } else { "" },
            commits / seconds,
            quantile_ms(&mut whole, 50),
            quantile_ms(&mut whole, 99),
            quantile_ms(&mut ends, 50),
            puts.map_or("|".to_owned(), |(puts, ms)| format!("{:.2} | {ms:.1}", puts / commits)),
        )?;
    }
    Ok(())
}

fn quantile_ms(times: &mut [Duration], percent: usize) -> f64 {
    times.sort_unstable();
    times.get(times.len() * percent / 100).map_or(0.0, |time| time.as_secs_f64() * 1_000.0)
}
