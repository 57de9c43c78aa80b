//! Damages one object of a bucket at a random time, and checks the recovery rules:
//!
//! * A broker starts, and serves exactly the acknowledged records or reports the partition.
//! * Putting the object back restores everything, even after garbage collection has run.
//! * A check finds whatever a broker reports, and nothing in an intact bucket.
//! * After a repair the check is clean, every missing record has been named, no aborted record is
//!   visible, and no offset is assigned again.

mod workload;

use bytes::Bytes;
use verdict_collections::ChunkMap;
use verdict_core::cluster::maintenance::{self, MaintenanceError};
use verdict_core::damage::{Damage, RepairReport};
use verdict_core::in_memory::InMemoryBucket;
use verdict_core::types::TopicPartition;

use self::workload::{PARTITIONS, Workload, WrittenBatch};
use super::harness::{check_eq, check_that};
use super::single_broker::{LEASE_MS, SingleBroker, TOPIC};
use super::{CheckFailure, CheckResult};
use crate::env::Env;
use crate::faults::choices::{Choices, Label, one_of};

/// The number of transactional producers.
const PRODUCERS: u32 = 2;
/// The run number of the first start after the workload.
const RECOVERY_RUN: u32 = 10;

/// An object that was damaged, with its original content.
struct DamagedObject {
    key: String,
    original: Bytes,
    how: &'static str,
}

fn pick(env: &mut Env, n: usize) -> usize {
    env.choices.below(Label::Exam, n as u32) as usize
}

fn failure(error: &MaintenanceError) -> CheckFailure {
    CheckFailure(error.to_string())
}

fn find_damage(bucket: &InMemoryBucket) -> CheckResult<Vec<Damage>> {
    let report = maintenance::check(&mut |op| Ok(bucket.peek(&op)), &mut |_| {});
    Ok(report.map_err(|error| failure(&error))?.damage)
}

/// Runs a workload over one or two runs of a broker, damages an object during or after the last
/// run, and checks the recovery.
pub(super) fn damage_one_object(env: &mut Env) -> CheckResult {
    let mut workload = Workload::default();
    let mut bucket = InMemoryBucket::default();
    let mut damaged = None;
    let runs = 1 + pick(env, 2) as u32;
    for run in 0..runs {
        let mut broker = SingleBroker::start(bucket, run)?;
        if run == 0 {
            Workload::create_topic(&mut broker)?;
        }
        let steps = 4 + pick(env, 50);
        let damage_at = (run + 1 == runs).then(|| pick(env, 2 * steps));
        for step in 0..steps {
            if damage_at == Some(step) {
                damaged = Some(damage(env, &mut broker.bucket)?);
            }
            run_step(env, &mut workload, &mut broker)?;
        }
        (0..PRODUCERS).try_for_each(|name| workload.end(&mut broker, name, pick(env, 2) == 0))?;
        bucket = if pick(env, 2) == 0 { broker.stop()? } else { broker.kill()? };
    }
    if damaged.is_none() && pick(env, 4) == 3 {
        check_misplaced_seal(bucket.clone())?;
    }
    let damaged = damaged.map_or_else(|| damage(env, &mut bucket), Ok)?;
    check_recovery(workload, bucket, &damaged).map_err(|CheckFailure(what)| {
        CheckFailure(format!("{} was {}: {what}", damaged.key, damaged.how))
    })
}

/// Checks that a seal is reported if only corrupt objects follow it, because it may hide records.
fn check_misplaced_seal(bucket: InMemoryBucket) -> CheckResult {
    let mut broker = SingleBroker::start(bucket, RECOVERY_RUN)?;
    broker.pass_ms(4 * LEASE_MS)?;
    let earlier = broker.bucket.clone();
    let mut successor = SingleBroker::start(earlier.clone(), RECOVERY_RUN + 1)?;
    let sealed = std::mem::take(&mut successor.bucket);
    broker.pass_ms(LEASE_MS)?;
    let mut bucket = broker.kill()?;
    let is_later = |key: &&String| key.contains("/journal/") && !earlier.objects.contains_key(*key);
    let later: Vec<String> = bucket.objects.keys().filter(is_later).cloned().collect();
    for key in later {
        let bytes = sealed.objects.get(&key).cloned().unwrap_or(Bytes::from_static(b"corrupt"));
        bucket.objects.insert(key, bytes);
    }
    let mut broker = SingleBroker::start(bucket, RECOVERY_RUN + 2)?;
    broker.pass_ms(LEASE_MS)?;
    check_that(
        "a seal that only corrupt objects follow is reported",
        broker.damage().next().is_some(),
    )
}

fn run_step(env: &mut Env, workload: &mut Workload, broker: &mut SingleBroker) -> CheckResult {
    let name = pick(env, PRODUCERS as usize) as u32;
    one_of! { |sum| pick(env, sum);
        weight 4 => workload.write(broker, None, pick(env, PARTITIONS)).map(drop),
        weight 5 => workload.write(broker, Some(name), pick(env, PARTITIONS)).map(drop),
        weight 2 => workload.end(broker, name, pick(env, 2) == 0),
        weight 1 => broker.pass_ms(LEASE_MS),
    }
}

/// Damages a random object. The kind is chosen first, because most objects are journal objects.
fn damage(env: &mut Env, bucket: &mut InMemoryBucket) -> CheckResult<DamagedObject> {
    check_eq("damage in an intact bucket", find_damage(bucket)?, Vec::new())?;
    let mut kinds: ChunkMap<usize, Vec<&String>> = ChunkMap::new();
    for key in bucket.objects.keys() {
        let parts = [
            "/journal/",
            ".copy",
            "metadata/",
            "/checkpoint/",
            "/shared/",
            "segments/",
            "snapshots/",
        ];
        if let Some(kind) = parts.iter().position(|part| key.contains(part)) {
            kinds.entry(kind).or_default().push(key);
        }
    }
    let (kind, keys) = kinds.iter().nth(pick(env, kinds.len())).expect("the index is in range");
    let key = keys[pick(env, keys.len())].clone();
    let original = bucket.objects[&key].clone();
    let mut bytes = original.to_vec();
    let at = pick(env, original.len());
    // Only journal and metadata objects record their own number.
    let how = ["deleted", "flipped", "zeroed", "truncated", "misdirected"];
    let how = how[pick(env, if *kind <= 2 { 5 } else { 4 })];
    match how {
        "flipped" => bytes[at] ^= 1 << pick(env, 8),
        "zeroed" => bytes[at / 512 * 512..].iter_mut().take(512).for_each(|byte| *byte = 0),
        "truncated" => bytes.truncate(at),
        "misdirected" => bytes = bucket.objects[keys[pick(env, keys.len())]].to_vec(),
        _ => {}
    }
    if how == "deleted" {
        bucket.objects.remove(&key);
    } else {
        bucket.objects.insert(key.clone(), bytes.into());
    }
    Ok(DamagedObject { key, original, how })
}

fn check_recovery(
    workload: Workload,
    bucket: InMemoryBucket,
    damaged: &DamagedObject,
) -> CheckResult {
    let mut broker = SingleBroker::start(bucket, RECOVERY_RUN)?;
    let is_whole = check_served_or_reported(&workload, &mut broker)?;
    let has_copy = ["metadata/", "snapshots/"].iter().any(|prefix| damaged.key.starts_with(prefix));
    check_that("the copy replaces a metadata object", is_whole || !has_copy)?;
    broker.pass_ms(4 * LEASE_MS)?;
    let bucket = broker.stop()?;
    if !is_whole {
        let found = find_damage(&bucket)?;
        check_that(
            "the check finds the damage",
            found.iter().any(|damage| damage.impact.needs_operator()),
        )?;
        let mut restored = bucket.clone();
        restored.objects.insert(damaged.key.clone(), damaged.original.clone());
        let mut broker = SingleBroker::start(restored, RECOVERY_RUN + 1)?;
        let is_whole = check_served_or_reported(&workload, &mut broker)?;
        check_that("putting the object back restores everything", is_whole)?;
    }
    check_repair(workload, bucket)
}

/// Returns whether all partitions are served completely.
fn check_served_or_reported(workload: &Workload, broker: &mut SingleBroker) -> CheckResult<bool> {
    let mut is_whole = true;
    for (partition, written) in (0..).zip(&workload.written) {
        let read = broker.read(partition)?;
        let expected = written.iter().filter(|(_, batch)| batch.is_visible);
        let count = if read.end.is_some() { usize::MAX } else { read.visible.len() };
        let expected = expected.take(count).map(|(offset, batch)| (offset, &batch.payload));
        check_that(
            &format!(
                "read_committed must return exactly the committed records of partition {partition}"
            ),
            expected.eq(&read.visible),
        )?;
        if let Some(end) = read.end {
            check_that("the log must not shrink", written.keys().all(|offset| *offset < end))?;
            continue;
        }
        broker.pass_ms(LEASE_MS / 3)?;
        let name = Some(TopicPartition::new(TOPIC, partition));
        let is_reported = broker
            .damage()
            .any(|damage| damage.partition == name && damage.impact.needs_operator());
        check_that(&format!("the outage of partition {partition} is reported"), is_reported)?;
        is_whole = false;
    }
    Ok(is_whole)
}

fn check_repair(mut workload: Workload, mut bucket: InMemoryBucket) -> CheckResult {
    let before = bucket.clone();
    let report = maintenance::repair(&mut |op| Ok(bucket.perform(op)), true, &mut |_| {});
    let report = report.map_err(|error| failure(&error))?;
    check_eq("damage after the repair", find_damage(&bucket)?, Vec::new())?;
    for bytes in report.damage.iter().filter_map(|damage| before.objects.get(&damage.file)) {
        let is_kept = bucket.with_prefix("quarantine").any(|(_, kept)| kept == bytes);
        check_that("the repair keeps the damaged object", is_kept)?;
    }
    if report.actions.is_empty() {
        return Ok(());
    }
    let mut broker = SingleBroker::start(bucket, RECOVERY_RUN + 2)?;
    for partition in 0..PARTITIONS {
        let last = workload.written[partition].keys().next_back().copied();
        let offset = workload.write(&mut broker, None, partition)?;
        check_that("no offset is assigned again", Some(offset) > last)?;
        check_losses_are_named(&workload, &mut broker, partition, &report)?;
    }
    check_eq("damage that the broker finds after the repair", broker.damage().next(), None)
}

fn check_losses_are_named(
    workload: &Workload,
    broker: &mut SingleBroker,
    partition: usize,
    report: &RepairReport,
) -> CheckResult {
    let name = TopicPartition::new(TOPIC, partition as i32);
    let written = &workload.written[partition];
    let read = broker.read(name.partition)?;
    check_that(&format!("{name} is served after the repair"), read.end.is_some())?;
    for (offset, payload) in &read.visible {
        let is_expected =
            written.get(offset).is_some_and(|batch| batch.is_visible && batch.payload == payload);
        check_that(&format!("{name} has no aborted or unknown record at {offset}"), is_expected)?;
    }
    let missing =
        written.iter().filter(|(at, batch)| batch.is_visible && !read.visible.contains_key(at));
    for (offset, WrittenBatch { transaction, .. }) in missing {
        let is_named =
            report.lost.iter().any(|loss| loss.partition == name && loss.offsets.contains(offset));
        check_that(&format!("the repair names the loss of {name} at {offset}"), is_named)?;
        let Some((producer_id, _)) = transaction else { continue };
        for at in read.visible.keys().filter(|at| written[at].transaction == *transaction) {
            let mut named = report.transactions.iter().filter(|txn| txn.partition == name);
            let is_named =
                named.any(|txn| txn.producer_id == *producer_id && txn.offsets.contains(at));
            check_that(&format!("the repair names the partial transaction at {at}"), is_named)?;
        }
    }
    Ok(())
}
