//! Damages a data directory in whose journal a topic is created and deleted several times.
//!
//! Worlds run the same [checks](shadow_damage), but few of their turns create or delete a log.

use bytes::Bytes;
use serde_json::json;
use verdict_core::batch::BatchBuilder;

use super::topics::{Partition, create_with, send_batch};
use super::{CheckFailure, CheckResult, Run, transitions};
use crate::checks::conformance::single_broker::WriteFault;
use crate::checks::shadow_damage;
use crate::env::disk::SimDisk;
use crate::faults::choices::one_of;
use crate::requests::SIDE_TOPIC;

const EXPERIMENTS: usize = 6;

pub(super) fn check(run: &mut Run<'_>) -> CheckResult {
    run.config.verdict_checkpoint_interval_ms = 60_000;
    run.broker = transitions::first_start(&run.config, false)?;
    let mut topic = Some(create_with(run, SIDE_TOPIC, &[])?);
    produce(run, topic.as_ref())?;
    // A checkpoint lists the first log, and the journal has what follows.
    run.broker.shut_down()?;
    transitions::crash(run)?;
    for _ in 0..2 + run.below(7) {
        one_of! { |sum| run.below(sum);
            weight 4 if topic.is_none() => topic = Some(create_with(run, SIDE_TOPIC, &[])?),
            weight 3 if topic.is_some() => {
                run.send_at("DeleteTopics", 5, &json!({"topic_names": SIDE_TOPIC, "timeout_ms": 5_000}))?;
                topic = None;
            },
            weight 3 => produce(run, topic.as_ref())?,
            weight 1 => {
                run.broker.write_fault = WriteFault::FailsAfterWriting;
                produce(run, topic.as_ref())?;
                run.broker.write_fault = WriteFault::None;
                run.broker.pass_ms(1_500)?;
            },
            else => {},
        }
    }
    let mut disk = SimDisk::default();
    run.broker.files.change(|path, bytes| {
        disk.replace(path, Some(Bytes::copy_from_slice(bytes)));
        true
    });
    for _ in 0..EXPERIMENTS {
        let seed = run.below(1 << 30) as u64;
        let result = shadow_damage::check(&run.config, &disk, run.broker.now.wall_ms, seed);
        if let Some(exemption) = result.map_err(CheckFailure)? {
            run.env.get_mut().exempts(exemption, true);
        }
    }
    Ok(())
}

/// Writes a record, if the topic exists. The write may fail.
fn produce(run: &mut Run<'_>, topic: Option<&Partition>) -> CheckResult {
    let Some(topic) = topic else { return Ok(()) };
    let mut batch = BatchBuilder::new(run.broker.now.wall_ms);
    batch.push(None, Some(&vec![run.below(256) as u8; run.pick(&[10, 600])]), &[]);
    send_batch(run, topic, &batch.build()).map(drop)
}
