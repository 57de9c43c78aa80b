//! Writes a million records to one partition and kills its leader. A consumer then reads them from
//! the new leader, which has to load them from the bucket.

use tokio::time::Instant;
use verdict_client::{ClientError, FetchPosition, next_offset};
use verdict_torture::local_cluster::LocalCluster;

use super::ResultRows;
use super::bucket_request_counts::BucketRequestCounts;
use super::topic::{self, RECORD_BYTES, TOPIC};
use crate::produce_template::PRODUCE_VERSION;

const RECORDS: usize = 1_000_000;
const RECORDS_PER_BATCH: usize = 1_000;
/// The number of requests that an idempotent producer has in flight.
const IN_FLIGHT: usize = 5;

pub(super) async fn rows(cluster: &mut LocalCluster) -> Result<ResultRows, ClientError> {
    let first = leader(&topic::create(cluster, 1).await?);
    let mut producer = topic::connect(&cluster.brokers[first]).await?;
    let requests_in_flight = vec![topic::produce(&[0], RECORDS_PER_BATCH); IN_FLIGHT];
    let before = BucketRequestCounts::read(cluster).await?;
    for _ in 0..RECORDS / RECORDS_PER_BATCH / IN_FLIGHT {
        for response in producer.produce_pipelined(PRODUCE_VERSION, &requests_in_flight).await {
            topic::check_produce_response(&response?)?;
        }
    }
    let written = cost(cluster, &before).await?;

    cluster.brokers.remove(first).kill()?;
    let killed = Instant::now();
    let new_leader = leader(&topic::until_served(&cluster.brokers, vec![0]).await?);
    let taken_over = format!("{:.1} s", killed.elapsed().as_secs_f64());

    let mut consumer = topic::connect(&cluster.brokers[new_leader]).await?;
    let mut position = FetchPosition { part: 0, from: 0, committed: true };
    let before = BucketRequestCounts::read(cluster).await?;
    while position.from < RECORDS as i64 {
        let fetch = consumer.fetch(TOPIC, position, 0).await?;
        if fetch.last_stable != RECORDS as i64 {
            let available = fetch.last_stable;
            return Err(ClientError::Protocol(format!(
                "only {available} of {RECORDS} records are available after the takeover"
            )));
        }
        position.from = next_offset(&fetch);
    }
    Ok(vec![
        (format!("produce a million records of {RECORD_BYTES} bytes"), written),
        (
            "time after `kill -9` of the leader until another broker serves them".to_owned(),
            taken_over,
        ),
        ("consume them from the new leader".to_owned(), cost(cluster, &before).await?),
    ])
}

/// Returns the index of the broker that serves the only partition.
fn leader(served: &[Vec<i32>]) -> usize {
    served.iter().position(|partitions| !partitions.is_empty()).unwrap_or(0)
}

async fn cost(cluster: &LocalCluster, before: &BucketRequestCounts) -> Result<String, ClientError> {
    let seconds = before.at.elapsed().as_secs_f64();
    let rate = (RECORDS * RECORD_BYTES) as f64 / 1e6 / seconds;
    let requests = BucketRequestCounts::read(cluster).await?.since(before).per(1.0);
    Ok(format!("{seconds:.1} s, {rate:.1} MB/s; {requests}"))
}
