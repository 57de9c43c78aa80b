//! Three broker processes over one folder as their bucket, and librdkafka: what was committed is there
//! once, whoever dies, and who is only restarted is not missed.
#![cfg(not(madsim))]

mod admin;
#[path = "../support/cluster.rs"]
mod cluster;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::error::KafkaError;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use tokio::time::Instant;

use self::cluster::{Crowd, PARTITIONS, TOPIC};

const TIMEOUT: Duration = Duration::from_secs(30);

/// What a producer knows of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Committed,
    Aborted,
    Unknown,
}

/// What became of each transaction, by the value that it wrote to every partition.
type Ends = BTreeMap<String, End>;

fn producer(bootstrap: &str, id: &str) -> Result<BaseProducer, KafkaError> {
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("transactional.id", id)
        .set("transaction.timeout.ms", "15000")
        .create()?;
    producer.init_transactions(TIMEOUT)?;
    Ok(producer)
}

/// Does something again as long as the client says that this helps.
fn persist(act: impl Fn() -> Result<(), KafkaError>) -> Result<(), KafkaError> {
    loop {
        match act() {
            Err(KafkaError::Transaction(error)) if error.is_retriable() => {}
            done => return done,
        }
    }
}

fn transaction(producer: &BaseProducer, value: &str) -> Result<(), KafkaError> {
    producer.begin_transaction()?;
    for partition in 0..PARTITIONS {
        let record = BaseRecord::<(), str>::to(TOPIC).payload(value).partition(partition);
        producer.send(record).map_err(|(error, _)| error)?;
    }
    persist(|| producer.commit_transaction(TIMEOUT))
}

/// Writes transactions until it is told to stop. Errors of the client's go to `shown`.
fn write(bootstrap: &str, id: &str, stop: &AtomicBool, shown: &mut Vec<String>) -> Ends {
    let mut ends = Ends::new();
    while !stop.load(Ordering::Relaxed) {
        let producer = match producer(bootstrap, id) {
            Ok(producer) => producer,
            Err(error) => {
                shown.push(error.to_string());
                continue;
            }
        };
        while !stop.load(Ordering::Relaxed) {
            let value = format!("{id}:{}", ends.len());
            let end = match transaction(&producer, &value) {
                Ok(()) => End::Committed,
                Err(error) => {
                    shown.push(error.to_string());
                    match persist(|| producer.abort_transaction(TIMEOUT)) {
                        Ok(()) => End::Aborted,
                        Err(_) => End::Unknown,
                    }
                }
            };
            ends.insert(value, end);
            if end == End::Unknown {
                break;
            }
        }
    }
    ends
}

/// Two producers that write while something happens to the members: what became of their transactions,
/// and what errors they showed.
async fn write_while(
    crowd: &mut Crowd,
    happens: impl AsyncFnOnce(&mut Crowd),
) -> (Ends, Vec<String>) {
    let stop = Arc::new(AtomicBool::new(false));
    let writers = ["a", "b"].map(|id| {
        let (bootstrap, stop) = (crowd.bootstrap(), Arc::clone(&stop));
        tokio::task::spawn_blocking(move || {
            let mut shown = Vec::new();
            let ends = write(&bootstrap, id, &stop, &mut shown);
            (ends, shown)
        })
    });
    happens(crowd).await;
    stop.store(true, Ordering::Relaxed);
    let (mut ends, mut shown) = (Ends::new(), Vec::new());
    for writer in writers {
        let (of_one, errors) = writer.await.expect("it ends");
        ends.extend(of_one);
        shown.extend(errors);
    }
    (ends, shown)
}

/// A transaction that is not in the partitions as its producer was told: in all of them once, or in none.
fn wrong(crowd: &Crowd, ends: &Ends) -> Option<String> {
    let logs = crowd.read();
    ends.iter().find_map(|(value, end)| {
        let counts = logs.iter().map(|log| log.iter().filter(|one| *one == value).count());
        let counts: Vec<usize> = counts.collect();
        let all = |times: usize| counts.iter().all(|count| *count == times);
        let is_right = match end {
            End::Committed => all(1),
            End::Aborted => all(0),
            End::Unknown => all(0) || all(1),
        };
        (!is_right).then(|| format!("{value} is {end:?}, and in the partitions {counts:?} times"))
    })
}

async fn judge(crowd: &Crowd, ends: &Ends) {
    let committed = ends.values().filter(|end| **end == End::Committed).count();
    assert!(committed > 10, "the load got nowhere: {committed} of {}", ends.len());
    let began = Instant::now();
    // The last transactions may be committed and not shown yet.
    while let Some(wrong) = wrong(crowd, ends) {
        assert!(began.elapsed() < TIMEOUT, "{wrong}");
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_are_whole_whichever_member_is_killed() {
    let mut crowd = Crowd::start().await;
    let (ends, _) = write_while(&mut crowd, async |crowd: &mut Crowd| {
        for id in 1..=3 {
            crowd.kill(id);
            // Longer than a lease: others lead before it is back.
            tokio::time::sleep(Duration::from_secs(3)).await;
            crowd.begin(id).await;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    })
    .await;
    judge(&crowd, &ends).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_show_no_error_while_members_are_restarted_one_after_the_other() {
    let mut crowd = Crowd::start().await;
    let (ends, shown) = write_while(&mut crowd, async |crowd: &mut Crowd| {
        for id in 1..=3 {
            tokio::time::sleep(Duration::from_secs(1)).await;
            crowd.stop(id).await;
            crowd.begin(id).await;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    })
    .await;
    assert_eq!(shown, [""; 0]);
    judge(&crowd, &ends).await;
}
