//! Damages one object of a bucket, or only the responses for it, and checks the rules for damage:
//!
//! * A broker starts, and serves exactly the acknowledged records or reports the partition.
//! * A corrupt response loses nothing and is not reported as damage, by a broker or by a tool.
//! * Damage outside the segments loses nothing if its broker then writes a few checkpoints or stops
//!   cleanly.
//! * Putting the object back restores everything without a restart, even after garbage collection.
//! * A check finds whatever a broker reports, and nothing in an intact bucket.
//! * After a [`repair`] the check is clean, no aborted record is visible, and no offset is assigned
//!   again. Every missing record has been named, and had no intact [copy](copies).
//! * A transaction that was open during the repair commits entirely or not at all.

mod copies;
mod damaged_object;
mod repair;
mod setup;
mod workload;

use bytes::Bytes;
use verdict_core::in_memory::InMemoryBucket;
use verdict_core::types::{Offset, TopicPartition};

use self::damaged_object::DamagedObject;
use self::setup::{Setup, Sizes};
use self::workload::{Workload, WrittenBatch, pick};
use super::broker_pair::BrokerPair;
use super::bucket_objects::{ObjectKind, ResponseFault};
use super::harness::{check_eq, check_that};
use super::single_broker::{LEASE_MS, SingleBroker, TOPIC};
use super::{CheckFailure, CheckResult};
use crate::env::Env;
use crate::faults::choices::one_of;
use crate::history::Exemption;

/// The number of faults that are tried, each on its own copy of the broker and the bucket.
const EXPERIMENTS: usize = 4;
/// The number of checkpoints within which a small broker has verified all that it keeps.
const VERIFYING_CHECKPOINTS: usize = 4;
/// The longest time until a broker reads a damaged object again.
const RETRY_MS_MAX: u64 = 30_000;

/// The time at which the bucket is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Moment {
    /// No object is damaged, but responses are corrupt from now on.
    ResponsesOnly,
    DuringWorkload,
    /// After a move to another broker, which has not yet read the partitions.
    DuringHandover,
    BeforeEnding,
    /// After the broker has stopped or crashed.
    BeforeTakeover,
}

/// The way in which the broker's process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    Crash,
    CleanStop,
    CrashAfterVerification,
}

/// The course of one experiment.
#[derive(Clone, Copy, Debug)]
struct Plan {
    moment: Moment,
    has_handover: bool,
    ending: Ending,
}

impl Plan {
    fn draw(env: &mut Env) -> Self {
        let moment = one_of! { |sum| pick(env, sum);
            weight 3 => Moment::BeforeTakeover,
            weight 3 => Moment::BeforeEnding,
            weight 2 => Moment::DuringWorkload,
            weight 1 => Moment::DuringHandover,
            weight 2 => Moment::ResponsesOnly,
        };
        let has_handover = moment == Moment::DuringHandover || pick(env, 8) == 7;
        let endings = [Ending::Crash, Ending::CleanStop, Ending::CrashAfterVerification];
        Self { moment, has_handover, ending: endings[pick(env, endings.len())] }
    }

    /// Returns whether the broker gets the chance to write the damaged object's content again.
    fn lets_broker_heal(self, damaged: &DamagedObject) -> bool {
        self.moment != Moment::BeforeTakeover
            && self.ending != Ending::Crash
            && !damaged.kind.has_segments()
    }
}

/// One fault, and what has been written until then.
struct Experiment {
    plan: Plan,
    setup: Setup,
    workload: Workload,
    damaged: Option<DamagedObject>,
}

/// Runs a workload over one or two runs of a broker, and continues the last run with several faults.
pub(super) fn damage_one_object(env: &mut Env) -> CheckResult {
    let mut setup = Setup::new(Sizes::ALL[pick(env, Sizes::ALL.len())]);
    let mut workload = Workload::new(setup.sizes);
    let mut broker = setup.start(InMemoryBucket::default())?;
    Workload::create_topic(&mut broker)?;
    if pick(env, 2) == 1 {
        workload.run_steps(env, &mut broker, 50)?;
        workload.end_transactions(env, &mut broker)?;
        let bucket = if pick(env, 2) == 0 { broker.stop()? } else { broker.kill()? };
        if pick(env, 2) == 1 {
            check_misplaced_seal(setup.clone(), bucket.clone())?;
        }
        broker = setup.start(bucket)?;
    }
    workload.run_steps(env, &mut broker, 60)?;
    for _ in 0..EXPERIMENTS {
        let plan = Plan::draw(env);
        let mut experiment =
            Experiment { plan, setup: setup.clone(), workload: workload.clone(), damaged: None };
        let result = experiment.run(env, broker.clone());
        let fault = match &experiment.damaged {
            Some(damaged) => damaged.to_string(),
            None => format!("{:?}", experiment.setup.response_fault),
        };
        env.trace_line(0, || format!("damage in a bucket: {fault}; {plan:?}"));
        result.map_err(|CheckFailure(what)| CheckFailure(format!("{fault}; {plan:?}: {what}")))?;
    }
    Ok(())
}

/// Checks that a seal is reported if only corrupt objects follow it, because it may hide records.
fn check_misplaced_seal(mut setup: Setup, bucket: InMemoryBucket) -> CheckResult {
    let mut broker = setup.start(bucket)?;
    broker.pass_ms(4 * LEASE_MS)?;
    let earlier = broker.bucket.clone();
    let sealed = setup.start(earlier.clone())?.bucket;
    broker.pass_ms(LEASE_MS)?;
    let mut bucket = broker.kill()?;
    let is_later = |key: &&String| key.contains("/journal/") && !earlier.objects.contains_key(*key);
    let later: Vec<String> = bucket.objects.keys().filter(is_later).cloned().collect();
    for key in later {
        let bytes = sealed.objects.get(&key).cloned().unwrap_or(Bytes::from_static(b"corrupt"));
        bucket.objects.insert(key, bytes);
    }
    let mut broker = setup.start(bucket)?;
    broker.pass_ms(LEASE_MS)?;
    check_that(
        "a seal that only corrupt objects follow is reported",
        broker.damage().next().is_some(),
    )
}

impl Experiment {
    fn run(&mut self, env: &mut Env, mut broker: SingleBroker) -> CheckResult {
        if self.plan.moment == Moment::ResponsesOnly {
            let kind = ObjectKind::ALL.get(pick(env, 2 * ObjectKind::ALL.len())).copied();
            self.setup.response_fault = Some(ResponseFault::new(kind, pick(env, 1 << 24) as u32));
            broker.response_fault.clone_from(&self.setup.response_fault);
        }
        self.damage_at(Moment::DuringWorkload, env, &mut broker.bucket)?;
        // A corrupt response matters once a merge reads it, which needs several new segments.
        let steps = if self.plan.moment == Moment::ResponsesOnly { 100 } else { 30 };
        self.workload.run_steps(env, &mut broker, steps)?;
        if pick(env, 2) == 0 {
            self.workload.end_transactions(env, &mut broker)?;
        }
        if self.plan.has_handover {
            let second = self.setup.new_broker(2, InMemoryBucket::default());
            let pair = BrokerPair::begin_handover(&mut broker, second)?;
            self.damage_at(Moment::DuringHandover, env, &mut pair.first.bucket)?;
            pair.finish()?;
        }
        self.damage_at(Moment::BeforeEnding, env, &mut broker.bucket)?;
        if self.plan.ending == Ending::CrashAfterVerification {
            for _ in 0..VERIFYING_CHECKPOINTS {
                self.workload.cause_checkpoint(env, &mut broker)?;
            }
        }
        let is_clean = self.plan.ending == Ending::CleanStop;
        let mut bucket = if is_clean { broker.stop()? } else { broker.kill()? };
        self.damage_at(Moment::BeforeTakeover, env, &mut bucket)?;
        let bucket = self.check_takeover(bucket)?;
        let without_copy = self.damaged.as_ref().filter(|it| !self.plan.lets_broker_heal(it));
        let has_lost =
            repair::check_repair(&mut self.setup, &mut self.workload, bucket, without_copy)?;
        env.exempts(Exemption::UnrepairableDamage, has_lost);
        Ok(())
    }

    fn damage_at(
        &mut self,
        moment: Moment,
        env: &mut Env,
        bucket: &mut InMemoryBucket,
    ) -> CheckResult {
        if moment != self.plan.moment {
            return Ok(());
        }
        check_eq("damage in an intact bucket", self.setup.find_damage(bucket)?, Vec::new())?;
        let kinds: &[ObjectKind] = one_of! { |sum| pick(env, sum);
            weight 2 => &ObjectKind::ALL,
            // These have the only copy of most records.
            weight 2 => &[ObjectKind::Journal, ObjectKind::Layer, ObjectKind::Segment],
            weight 1 => &[ObjectKind::Checkpoint, ObjectKind::Handover, ObjectKind::Journal],
        };
        self.damaged = Some(DamagedObject::inject(env, bucket, kinds));
        Ok(())
    }

    /// Starts and stops the next broker, and returns its bucket.
    fn check_takeover(&mut self, bucket: InMemoryBucket) -> CheckResult<InMemoryBucket> {
        let mut broker = self.setup.start(bucket)?;
        let is_whole = check_served_or_reported(&self.workload, &mut broker)?;
        broker.pass_ms(4 * LEASE_MS)?;
        let Some(damaged) = &self.damaged else {
            check_eq("damage after a corrupt response", broker.damage().next(), None)?;
            let bucket = broker.stop()?;
            check_eq("damage that a check finds", self.setup.find_damage(&bucket)?, Vec::new())?;
            return Ok(bucket);
        };
        if damaged.kind.is_redundant() || self.plan.lets_broker_heal(damaged) {
            let outage = broker.damage().find(|damage| damage.impact.needs_operator());
            check_eq("damage that needs a repair, although a copy existed", outage, None)?;
        }
        if is_whole {
            return broker.stop();
        }
        let mut running = broker.clone();
        damaged.put_back(&mut running.bucket);
        running.pass_ms(RETRY_MS_MAX + LEASE_MS)?;
        let is_whole = check_served_or_reported(&self.workload, &mut running)?;
        check_that("putting the object back restores everything without a restart", is_whole)?;

        let bucket = broker.stop()?;
        let found = self.setup.find_damage(&bucket)?;
        let is_found = found.iter().any(|damage| damage.impact.needs_operator());
        check_that("the check finds the damage", is_found)?;
        let mut restored = bucket.clone();
        damaged.put_back(&mut restored);
        let is_whole = check_served_or_reported(&self.workload, &mut self.setup.start(restored)?)?;
        check_that("putting the object back restores everything", is_whole)?;
        Ok(bucket)
    }
}

/// Returns whether all partitions are served completely.
fn check_served_or_reported(workload: &Workload, broker: &mut SingleBroker) -> CheckResult<bool> {
    let mut is_whole = true;
    for (partition, written) in (0..).zip(&workload.written) {
        let read = broker.read(partition)?;
        let is_open = |offset| written.get(&offset).is_some_and(WrittenBatch::is_open);
        check_that("only an open transaction blocks a read", read.blocked_at.is_none_or(is_open))?;
        let stable = written.range(..read.blocked_at.unwrap_or(Offset::MAX));
        let expected = stable.filter(|(_, batch)| batch.is_visible);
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
