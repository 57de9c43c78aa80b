//! Produces while a transaction stays open. The last stable offset does not advance, so
//! `read_committed` consumers wait while `read_uncommitted` consumers continue.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use verdict_core::types::Isolation;

use super::produce::flat_out;
use super::reader::{Reader, Wish};
use super::sample::Sample;
use super::setup::{create_topic, init_producer};
use super::transactions::Writer;
use super::workload::Run;
use crate::connection::{Link, LinkError};
use crate::produce_template::{Load, Template};

/// Batches of 16 records of 1 kB.
const LOAD: Load = Load { records: 16, record_bytes: 1_000 };
/// The number of partitions, all of which are in the open transaction.
const PARTITIONS: i32 = 8;
/// The number of consumers that the open transaction blocks.
const WAITING: u32 = 4;

/// Runs one unthrottled producer, one consumer that keeps up, several blocked consumers and one
/// open transaction.
pub(super) fn run(run: &Run<'_>) -> Result<Sample, LinkError> {
    let topic = run.name("mixed");
    let mut link = Link::connect(&run.address)?;
    create_topic(&run.address, &topic, PARTITIONS)?;
    let partitions: Vec<i32> = (0..PARTITIONS).collect();
    let mut open = Writer::new(run, &topic, &partitions, LOAD, run.name("open"))?;
    open.produce()?;
    let identity = init_producer(&mut link, None)?;
    let template = Template::new(&topic, &partitions, LOAD, None)?;
    let reader = |isolation| {
        let link = Link::connect(&run.address)?;
        Ok::<_, LinkError>(Reader::new(link, &topic, 0..PARTITIONS, Wish::usual(isolation)))
    };
    let mut readers = vec![reader(Isolation::ReadUncommitted)?];
    for _ in 0..WAITING {
        readers.push(reader(Isolation::ReadCommitted)?);
    }
    let over = AtomicBool::new(false);
    let sample = run.measured(|end| {
        thread::scope(|scope| {
            let reading: Vec<_> = readers
                .iter_mut()
                .map(|reader| {
                    scope.spawn(|| {
                        while !over.load(Ordering::Relaxed) {
                            reader.fetch()?;
                        }
                        Ok::<_, LinkError>(())
                    })
                })
                .collect();
            let sample = flat_out(&mut link, template, identity, end);
            over.store(true, Ordering::Relaxed);
            for thread in reading {
                thread.join().expect("a benchmark thread panicked")?;
            }
            sample
        })
    })?;
    open.commit()?;
    Ok(sample)
}
