//! Measures the cost of a request as the number of partitions, producers, connections or groups
//! grows.

use std::collections::VecDeque;
use std::time::Instant;

use super::groups::groups;
use super::paced::Paced;
use super::produce::{Source, in_turn, produced};
use super::sample::Sample;
use super::setup::{create_topic, init_producer};
use super::workload::Run;
use crate::connection::{Link, LinkError};
use crate::produce_template::{Identity, Load, Template};

/// One record of 100 bytes, so that the per-request overhead dominates.
const LOAD: Load = Load { records: 1, record_bytes: 100 };
/// The number of requests in flight.
const IN_FLIGHT: usize = 5;
/// The request rate of the paced producer.
const PACE_PER_SECOND: u32 = 200;
/// The first synthetic producer id. Brokers accept ids that they have not allocated.
const FIRST_PRODUCER_ID: i64 = 1_000_000_000;

/// The dimension that grows, and its size.
#[derive(Clone, Copy, Debug)]
pub(super) enum Growth {
    /// Partitions that are written round-robin.
    Partitions(i32),
    /// Producers that write to one partition round-robin.
    Producers(i32),
    /// Connections with one request in flight each.
    Connections(i32),
    /// Single-member groups that commit round-robin.
    Groups(i32),
    /// Partitions that are written once. A paced producer then measures the latency impact of their
    /// checkpoint or other background work.
    PacedBehind(i32),
}

impl Growth {
    pub(super) fn run(self, run: &mut Run<'_>) -> Result<Sample, LinkError> {
        match self {
            Self::Partitions(count) => partitions(run, count),
            Self::Producers(count) => producers(run, count),
            Self::Connections(count) => connections(run, count),
            Self::Groups(count) => groups(run, count),
            Self::PacedBehind(count) => paced_behind(run, count),
        }
    }
}

fn partitions(run: &mut Run<'_>, count: i32) -> Result<Sample, LinkError> {
    let (mut link, mut templates, mut sources) = prepare(run, count)?;
    measure(run, &mut link, &mut templates, &mut sources)
}

fn paced_behind(run: &mut Run<'_>, count: i32) -> Result<Sample, LinkError> {
    let (mut link, mut templates, mut sources) = prepare(run, count)?;
    let all = sources.len();
    in_turn(&mut link, &mut templates, &mut sources, IN_FLIGHT, |sent| sent >= all)?;
    Paced::Produce { per_second: PACE_PER_SECOND }.run(run)
}

/// Creates `count` partitions and a request for each.
fn prepare(run: &mut Run<'_>, count: i32) -> Result<(Link, Vec<Template>, Vec<Source>), LinkError> {
    let (topic, is_new) = run.shared_name(&format!("partitions-{count}"));
    let mut link = Link::connect(&run.address)?;
    if is_new {
        create_topic(&run.address, &topic, count)?;
    }
    let identity = init_producer(&mut link, None)?;
    let templates = (0..count)
        .map(|partition| Template::new(&topic, &[partition], LOAD, None))
        .collect::<Result<Vec<_>, _>>()?;
    let sources =
        (0..templates.len()).map(|template| Source { template, identity, sequence: 0 }).collect();
    Ok((link, templates, sources))
}

fn producers(run: &Run<'_>, count: i32) -> Result<Sample, LinkError> {
    let topic = run.name("producers");
    let mut link = Link::connect(&run.address)?;
    create_topic(&run.address, &topic, 1)?;
    let mut template = [Template::new(&topic, &[0], LOAD, None)?];
    let source = |index| {
        let producer_id = FIRST_PRODUCER_ID + i64::from(index);
        let identity = Identity { producer_id, producer_epoch: 0 };
        Source { template: 0, identity, sequence: 0 }
    };
    let mut sources: Vec<_> = (0..count).map(source).collect();
    measure(run, &mut link, &mut template, &mut sources)
}

/// Sends once from every source to warm up the broker's state, and then measures.
fn measure(
    run: &Run<'_>,
    link: &mut Link,
    templates: &mut [Template],
    sources: &mut [Source],
) -> Result<Sample, LinkError> {
    let all = sources.len();
    in_turn(link, templates, sources, IN_FLIGHT, |sent| sent >= all)?;
    run.measured(|end| in_turn(link, templates, sources, IN_FLIGHT, |_| Instant::now() >= end))
}

/// One thread serves all connections round-robin, because thousands of threads would not all start
/// before the round ends.
fn connections(run: &Run<'_>, count: i32) -> Result<Sample, LinkError> {
    let topic = run.name("connections");
    create_topic(&run.address, &topic, 1)?;
    let mut template = Template::new(&topic, &[0], LOAD, None)?;
    let mut turns = VecDeque::new();
    for _ in 0..count {
        let mut link = Link::connect(&run.address)?;
        let identity = init_producer(&mut link, None)?;
        turns.push_back((link, identity, 0, None));
    }
    // Keep finished connections open, so that closing them is not measured.
    let mut done = Vec::new();
    run.measured(|end| {
        let (began, mut sample) = (Instant::now(), Sample::default());
        while let Some((mut link, identity, sequence, sent)) = turns.pop_front() {
            if let Some(since) = sent {
                produced(&mut link)?;
                sample.took(since);
                sample.operations += 1;
                sample.records += template.records();
                sample.bytes += template.bytes();
            }
            let now = Instant::now();
            if sent.is_some() && now >= end {
                done.push(link);
            } else {
                link.send(template.frame(sequence, identity, sequence))?;
                turns.push_back((link, identity, template.next_sequence(sequence), Some(now)));
            }
        }
        sample.elapsed = began.elapsed();
        Ok(sample)
    })
}
