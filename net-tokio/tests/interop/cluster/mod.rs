//! Runs librdkafka against three broker processes that share a directory as their bucket. Committed
//! records must appear exactly once whichever broker is killed, and a rolling restart must cause no
//! client errors.

mod admin;
mod test_cluster;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::error::KafkaError;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use tokio::time::Instant;

use self::test_cluster::{PARTITIONS, TOPIC, TestCluster};
use crate::support::TIMEOUT;

/// The outcome of a transaction as its producer knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TxnOutcome {
    Committed,
    Aborted,
    Unknown,
}

/// The outcome of each transaction, keyed by the value that it wrote to every partition.
type TxnOutcomes = BTreeMap<String, TxnOutcome>;

fn producer(bootstrap: &str, id: &str) -> Result<BaseProducer, KafkaError> {
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("transactional.id", id)
        .set("transaction.timeout.ms", "15000")
        .create()?;
    producer.init_transactions(TIMEOUT)?;
    Ok(producer)
}

/// Retries an operation as long as its error is retriable.
fn retry(act: impl Fn() -> Result<(), KafkaError>) -> Result<(), KafkaError> {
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
    retry(|| producer.commit_transaction(TIMEOUT))
}

/// The state that the producers share with the test.
#[derive(Default)]
struct Workload {
    stop: AtomicBool,
    commits: AtomicUsize,
}

impl Workload {
    /// Waits for more commits than the two producers can have in flight. A transaction writes to
    /// every partition, so each partition then has a live leader.
    fn wait_for_commits(&self) {
        let commits = || self.commits.load(Ordering::Relaxed);
        let before = commits();
        crate::support::wait_until("transactions commit", || commits() >= before + 5);
    }
}

/// Writes transactions until the workload is stopped, and collects the client's errors.
fn write(bootstrap: &str, id: &str, workload: &Workload, shown: &mut Vec<String>) -> TxnOutcomes {
    let Workload { stop, commits } = workload;
    let mut ends = TxnOutcomes::new();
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
                Ok(()) => {
                    commits.fetch_add(1, Ordering::Relaxed);
                    TxnOutcome::Committed
                }
                Err(error) => {
                    shown.push(error.to_string());
                    match retry(|| producer.abort_transaction(TIMEOUT)) {
                        Ok(()) => TxnOutcome::Aborted,
                        Err(_) => TxnOutcome::Unknown,
                    }
                }
            };
            ends.insert(value, end);
            if end == TxnOutcome::Unknown {
                break;
            }
        }
    }
    ends
}

/// Runs two producers while the given function disrupts the cluster. Returns the transaction
/// outcomes and the client errors.
async fn write_while(
    cluster: &mut TestCluster,
    happens: impl AsyncFnOnce(&mut TestCluster, &Workload),
) -> (TxnOutcomes, Vec<String>) {
    let workload = Arc::new(Workload::default());
    let writers = ["a", "b"].map(|id| {
        let bootstrap = cluster.bootstrap();
        let workload = Arc::clone(&workload);
        std::thread::spawn(move || {
            let mut shown = Vec::new();
            let ends = write(&bootstrap, id, &workload, &mut shown);
            (ends, shown)
        })
    });
    workload.wait_for_commits();
    happens(cluster, &workload).await;
    workload.stop.store(true, Ordering::Relaxed);
    let (mut ends, mut shown) = (TxnOutcomes::new(), Vec::new());
    for writer in writers {
        let (of_one, errors) = writer.join().expect("it ends");
        ends.extend(of_one);
        shown.extend(errors);
    }
    (ends, shown)
}

/// Describes the first transaction whose records contradict its outcome. A transaction must appear
/// once in every partition or not at all.
fn find_violation(cluster: &TestCluster, ends: &TxnOutcomes) -> Option<String> {
    let logs = cluster.read();
    ends.iter().find_map(|(value, end)| {
        let counts = logs.iter().map(|log| log.iter().filter(|one| *one == value).count());
        let counts: Vec<usize> = counts.collect();
        let all = |times: usize| counts.iter().all(|count| *count == times);
        let is_right = match end {
            TxnOutcome::Committed => all(1),
            TxnOutcome::Aborted => all(0),
            TxnOutcome::Unknown => all(0) || all(1),
        };
        (!is_right).then(|| format!("{value} is {end:?}, and in the partitions {counts:?} times"))
    })
}

async fn check(cluster: &TestCluster, ends: &TxnOutcomes) {
    let committed = ends.values().filter(|end| **end == TxnOutcome::Committed).count();
    assert!(committed > 10, "too few commits: {committed} of {}", ends.len());
    let started = Instant::now();
    // The last transactions may be committed but not yet visible.
    while let Some(wrong) = find_violation(cluster, ends) {
        assert!(started.elapsed() < TIMEOUT, "{wrong}");
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_stay_atomic_whichever_broker_is_killed() {
    let mut cluster = TestCluster::start().await;
    let (ends, _) = write_while(&mut cluster, async |cluster, workload| {
        for id in 1..=3 {
            cluster.kill(id);
            workload.wait_for_commits();
            cluster.start_broker(id).await;
            workload.wait_for_commits();
        }
    })
    .await;
    check(&cluster, &ends).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_restart_causes_no_client_errors() {
    let mut cluster = TestCluster::start().await;
    let (ends, shown) = write_while(&mut cluster, async |cluster, workload| {
        for id in 1..=3 {
            workload.wait_for_commits();
            cluster.stop(id).await;
            cluster.start_broker(id).await;
        }
        workload.wait_for_commits();
    })
    .await;
    assert_eq!(shown, [""; 0]);
    check(&cluster, &ends).await;
}

#[tokio::test]
async fn small_produce_requests_of_one_connection_share_journal_objects() {
    const REQUESTS: usize = 2_000;
    let cluster = TestCluster::start_with(&["verdict.bucket.linger.ms=100"]).await;
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", cluster.bootstrap())
        .set("batch.num.messages", "1")
        .create()
        .expect("a producer");
    let before = cluster.highest_journal_number();
    for value in (0..REQUESTS).map(|number| number.to_string()) {
        let record = BaseRecord::<(), str>::to(TOPIC).payload(&value).partition(0);
        producer.send(record).expect("queued");
    }
    producer.flush(TIMEOUT).expect("acknowledged");
    let objects = cluster.highest_journal_number() - before;
    assert!(objects < 150, "{objects} objects");
    // An idempotent producer has only five requests in flight. This one may write a record twice
    // if its partition moves.
    assert_eq!(cluster.read()[0].iter().collect::<BTreeSet<_>>().len(), REQUESTS);
}
