//! Measures latency at a fixed request rate while another producer writes large batches as fast as
//! it can.
//!
//! The latencies and operations are those of the paced client. The bytes are those of the bulk
//! producer, so that a broker cannot look good by starving it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use super::paced::Paced;
use super::produce::{IN_FLIGHT, Source, in_turn};
use super::sample::Sample;
use super::setup::{create_topic, init_producer};
use super::workload::Run;
use crate::connection::{Link, LinkError};
use crate::produce_template::{Load, Template};

/// The bulk producer has the parameters of `produce-1kb-x256`.
const LOAD: Load = Load { records: 256, record_bytes: 1_000 };
const CONNECTIONS: i32 = 2;

pub(super) fn run(paced: Paced, run: &Run<'_>) -> Result<Sample, LinkError> {
    let topic = run.name("large");
    create_topic(&run.address, &topic, CONNECTIONS)?;
    let over = AtomicBool::new(false);
    let (address, topic, over) = (&run.address, &topic, &over);
    let write = move |partition| {
        let mut link = Link::connect(address)?;
        let identity = init_producer(&mut link, None)?;
        let mut template = [Template::new(topic, &[partition], LOAD, None)?];
        let mut source = [Source { template: 0, identity, sequence: 0 }];
        in_turn(&mut link, &mut template, &mut source, IN_FLIGHT, |_| over.load(Ordering::Relaxed))
    };
    thread::scope(|scope| {
        let writers: Vec<_> =
            (0..CONNECTIONS).map(|partition| scope.spawn(move || write(partition))).collect();
        let sample = paced.run(run);
        over.store(true, Ordering::Relaxed);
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
