//! Measures latency at a fixed request rate while another producer writes large batches as fast as
//! it can.
//!
//! The latencies and operations are those of the paced client. The bytes are those of the bulk
//! producer, so that a broker cannot look good by starving it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use super::paced::PacedWorkload;
use super::produce::{IN_FLIGHT, ProduceSource, produce_round_robin};
use super::sample::RunSample;
use super::setup::{create_topic, init_producer};
use crate::connection::{BlockingConnection, ConnectionError};
use crate::produce_template::{BatchShape, ProduceTemplate};
use crate::run_context::RunContext;

/// The bulk producer has the parameters of `produce-1kb-x256`.
const LOAD: BatchShape = BatchShape { records: 256, record_bytes: 1_000 };
const CONNECTIONS: i32 = 2;

pub(super) fn run(
    paced: PacedWorkload,
    run: &RunContext<'_>,
) -> Result<RunSample, ConnectionError> {
    let topic = run.name("large");
    create_topic(&run.address, &topic, CONNECTIONS)?;
    let is_done = AtomicBool::new(false);
    let address = &run.address;
    let topic = &topic;
    let is_done = &is_done;
    let write = move |partition| {
        let mut connection = BlockingConnection::connect(address)?;
        let identity = init_producer(&mut connection, None)?;
        let mut template = [ProduceTemplate::new(topic, &[partition], LOAD, None)?];
        let mut source = [ProduceSource { template: 0, identity, sequence: 0 }];
        produce_round_robin(&mut connection, &mut template, &mut source, IN_FLIGHT, |_| {
            is_done.load(Ordering::Relaxed)
        })
    };
    thread::scope(|scope| {
        let writers: Vec<_> =
            (0..CONNECTIONS).map(|partition| scope.spawn(move || write(partition))).collect();
        let sample = paced.run(run);
        is_done.store(true, Ordering::Relaxed);
        let mut sample = sample?;
        for writer in writers {
            let written = writer.join().expect("a benchmark thread panicked")?;
            // The bulk producer started earlier, so scale its bytes to the measured period.
            let share = sample.elapsed.div_duration_f64(written.elapsed).min(1.0);
            sample.bytes += (written.bytes as f64 * share) as u64;
        }
        Ok(sample)
    })
}
