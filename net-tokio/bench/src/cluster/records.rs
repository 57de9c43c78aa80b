//! Writes a million records to one partition and kills its leader. A consumer then reads them from
//! the new leader, which has to load them from the bucket.

use tokio::time::Instant;
use verdict_client::{ClientError, Place, end};
use verdict_torture::local_cluster::Crowd;

use super::Rows;
use super::requests::Requests;
use super::topic::{self, RECORD_BYTES, TOPIC};
use crate::produce_template::PRODUCE_VERSION;

const RECORDS: usize = 1_000_000;
const RECORDS_OF_A_BATCH: usize = 1_000;
/// The number of requests that an idempotent producer has in flight.
const IN_A_ROW: usize = 5;

pub(super) async fn rows(crowd: &mut Crowd) -> Result<Rows, ClientError> {
    let first = leader(&topic::create(crowd, 1).await?);
    let mut producer = topic::connect(&crowd.members[first]).await?;
    let row = vec![topic::produce(&[0], RECORDS_OF_A_BATCH); IN_A_ROW];
    let before = Requests::of(crowd).await?;
    for _ in 0..RECORDS / RECORDS_OF_A_BATCH / IN_A_ROW {
        for answer in producer.produce_in_row(PRODUCE_VERSION, &row).await {
            topic::taken(&answer?)?;
        }
    }
    let written = cost(crowd, &before).await?;

    crowd.members.remove(first).kill()?;
    let killed = Instant::now();
    let heir = leader(&topic::until_served(&crowd.members, vec![0]).await?);
    let taken_over = format!("{:.1} s", killed.elapsed().as_secs_f64());

    let mut consumer = topic::connect(&crowd.members[heir]).await?;
    let mut place = Place { part: 0, from: 0, committed: true };
    let before = Requests::of(crowd).await?;
    while place.from < RECORDS as i64 {
        let fetch = consumer.fetch(TOPIC, place, 0).await?;
        if fetch.last_stable != RECORDS as i64 {
            let there = fetch.last_stable;
            return Err(ClientError::Protocol(format!(
                "only {there} of {RECORDS} records are available after the takeover"
            )));
        }
        place.from = end(&fetch);
    }
    Ok(vec![
        (format!("produce a million records of {RECORD_BYTES} bytes"), written),
        (
            "time after `kill -9` of the leader until another broker serves them".to_owned(),
            taken_over,
        ),
        ("consume them from the new leader".to_owned(), cost(crowd, &before).await?),
    ])
}

/// Returns the index of the broker that serves the only partition.
fn leader(served: &[Vec<i32>]) -> usize {
    served.iter().position(|partitions| !partitions.is_empty()).unwrap_or(0)
}

async fn cost(crowd: &Crowd, before: &Requests) -> Result<String, ClientError> {
    let seconds = before.at.elapsed().as_secs_f64();
    let rate = (RECORDS * RECORD_BYTES) as f64 / 1e6 / seconds;
    let requests = Requests::of(crowd).await?.since(before).per(1.0);
    Ok(format!("{seconds:.1} s, {rate:.1} MB/s; {requests}"))
}
