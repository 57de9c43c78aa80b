//! Produces while a transaction stays open. The last stable offset does not advance, so
//! `read_committed` consumers wait while `read_uncommitted` consumers continue.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use verdict_core::types::IsolationLevel;

use super::produce::produce_unthrottled;
use super::reader::{BenchConsumer, FetchOptions};
use super::sample::RunSample;
use super::setup::{create_topic, init_producer};
use super::transactions::TxnProducer;
use crate::connection::{BlockingConnection, ConnectionError};
use crate::produce_template::{BatchShape, ProduceTemplate};
use crate::run_context::RunContext;

/// Batches of 16 records of 1 kB.
const LOAD: BatchShape = BatchShape { records: 16, record_bytes: 1_000 };
/// The number of partitions, all of which are in the open transaction.
const PARTITIONS: i32 = 8;
/// The number of consumers that the open transaction blocks.
const WAITING: u32 = 4;

/// Runs one unthrottled producer, one consumer that keeps up, several blocked consumers and one
/// open transaction.
pub(super) fn run(run: &RunContext<'_>) -> Result<RunSample, ConnectionError> {
    let topic = run.name("mixed");
    let mut connection = BlockingConnection::connect(&run.address)?;
    create_topic(&run.address, &topic, PARTITIONS)?;
    let partitions: Vec<i32> = (0..PARTITIONS).collect();
    let mut open = TxnProducer::new(run, &topic, &partitions, LOAD, run.name("open"))?;
    open.produce()?;
    let identity = init_producer(&mut connection, None)?;
    let template = ProduceTemplate::new(&topic, &partitions, LOAD, None)?;
    let reader = |isolation| {
        let connection = BlockingConnection::connect(&run.address)?;
        Ok::<_, ConnectionError>(BenchConsumer::new(
            connection,
            &topic,
            0..PARTITIONS,
            FetchOptions::kafka_defaults(isolation),
        ))
    };
    let mut readers = vec![reader(IsolationLevel::ReadUncommitted)?];
    for _ in 0..WAITING {
        readers.push(reader(IsolationLevel::ReadCommitted)?);
    }
    let is_done = AtomicBool::new(false);
    let sample = run.measure(|end| {
        thread::scope(|scope| {
            let reading: Vec<_> = readers
                .iter_mut()
                .map(|reader| {
                    scope.spawn(|| {
                        while !is_done.load(Ordering::Relaxed) {
                            reader.fetch()?;
                        }
                        Ok::<_, ConnectionError>(())
                    })
                })
                .collect();
            let sample = produce_unthrottled(&mut connection, template, identity, end);
            is_done.store(true, Ordering::Relaxed);
            for thread in reading {
                thread.join().expect("a benchmark thread panicked")?;
            }
            sample
        })
    })?;
    open.commit()?;
    Ok(sample)
}
