//! The facts that every broker must learn from the cluster: which copy of the journal bucket is in use,
//! that the bucket is retired, and that retention is paused.

use verdict_core::batch::BatchBuilder;
use verdict_core::cluster::migration::{BucketDownload, BucketDownloadError, retire};
use verdict_core::cluster::{BucketOp, RETIRED_KEY};
use verdict_core::io::Input;
use verdict_core::partition::Partition as Log;

use super::topics::{Partition, create_with, send_batch};
use super::transitions::{self, PAUSE_PROPERTY};
use super::{CheckResult, LEASE_MS, Run, SingleBroker, check_code, check_eq, check_that, failure};
use crate::checks::conformance::journal_copy::JournalCopy;
use crate::checks::conformance::single_broker::TOPIC;

const DAY_MS: i64 = 24 * 3_600_000;

pub(super) fn check(run: &mut Run<'_>) -> CheckResult {
    run.config.allow_everyone_if_no_acl_found = true;
    run.config.verdict_bucket_poll_ms = run.pick(&[100, 1_000]);
    run.pick(&[check_journal_copy, check_journal_copy, check_retirement, check_retention_pause])(
        run,
    )
}

fn produce(run: &mut Run<'_>, at: &Partition) -> CheckResult {
    let mut batch = BatchBuilder::new(run.broker.now.wall_ms);
    batch.push(None, Some(b"acknowledged"), &[]);
    check_code("Produce", &send_batch(run, at, &batch.build())?, 0)
}

/// Lets a broker use the bucket of the run's broker for a while.
fn with_bucket<T>(
    run: &mut Run<'_>,
    broker: &mut SingleBroker,
    work: impl FnOnce(&mut SingleBroker) -> T,
) -> T {
    std::mem::swap(&mut run.broker.bucket, &mut broker.bucket);
    let result = work(broker);
    std::mem::swap(&mut run.broker.bucket, &mut broker.bucket);
    result
}

/// A second broker starts while the first acknowledges writes. Either may use a copy of the journal bucket.
fn check_journal_copy(run: &mut Run<'_>) -> CheckResult {
    run.config.given_others.insert("verdict.bucket.journal".into(), "journals".into());
    run.broker = transitions::first_start(&run.config, true)?;
    let topic = create_with(run, TOPIC, &[])?;
    produce(run, &topic)?;
    let mut acknowledged = 1;
    let mut second = transitions::new_second_broker(run);
    let copy = JournalCopy::of(&run.broker.bucket, run.one_in(2));
    let share_journal = run.one_in(3);
    if !share_journal {
        let user = if run.one_in(2) { &mut second } else { &mut run.broker };
        user.journal_copy = Some(copy);
    }
    with_bucket(run, &mut second, |it| it.input(Input::Start));
    let crashes_at = if share_journal { run.maybe(&[0, 3, 12]) } else { None };
    for turn in 0..400 {
        let ms = run.pick(&[20, 5, 60]);
        if crashes_at.is_none_or(|at| turn < at) {
            if turn % 4 == 0 {
                produce(run, &topic)?;
                acknowledged += 1;
            }
            run.broker.pass_ms(ms)?;
        }
        if with_bucket(run, &mut second, |it| it.pass_ms(ms)).is_err() || second.is_ready {
            break;
        }
    }
    if share_journal {
        check_eq("the error of a broker on the same journal bucket", second.faults.first(), None)?;
        check_that("a broker on the same journal bucket joins", second.is_ready)?;
        // The first broker is gone from now on.
        second.bucket = std::mem::take(&mut run.broker.bucket);
        run.broker = second;
    } else {
        check_that(
            "a broker on another copy of the journal bucket does not join",
            !second.is_ready,
        )?;
        let names_cause = second.faults.iter().any(|it| it.contains("another copy"));
        check_that("a broker on another copy of the journal bucket exits", names_cause)?;
    }
    run.broker.pass_ms(5 * LEASE_MS)?;
    check_eq("the acknowledged records", run.broker.read(0)?.visible.len(), acknowledged)
}

/// A process stalls as a member or before it has accessed the bucket, and resumes after the retirement.
fn check_retirement(run: &mut Run<'_>) -> CheckResult {
    run.broker = transitions::first_start(&run.config, true)?;
    let was_member = run.one_in(2);
    let mut stalled = if was_member {
        transitions::start_second_broker(run)?
    } else {
        transitions::new_second_broker(run)
    };
    run.broker.pass_ms(5 * LEASE_MS)?;
    run.broker.shut_down()?;
    stalled.bucket = std::mem::take(&mut run.broker.bucket);
    stalled.now = run.broker.now;
    retire(&mut |op| Ok(stalled.bucket.perform(op)), run.below(1 << 30) as u128)
        .map_err(failure)?;
    let is_undone = run.one_in(3);
    if is_undone {
        stalled.bucket.perform(BucketOp::Delete { key: RETIRED_KEY.to_owned() });
    }
    stalled.input(if was_member { Input::Tick } else { Input::Start });
    let has_exited = stalled.pass_ms(5 * LEASE_MS).is_err();
    check_eq("whether the stalled broker exits", has_exited, !is_undone)?;
    let download =
        BucketDownload::read::<BucketDownloadError>(&mut |op| Ok(stalled.bucket.peek(&op)));
    let has_joined = matches!(download, Err(BucketDownloadError::Served(_)));
    check_eq("whether the stalled broker has joined", has_joined, is_undone)
}

/// Returns the log start offset after retention has had time to run on whichever broker leads.
fn log_start(run: &mut Run<'_>) -> CheckResult<Option<i64>> {
    run.broker.pass_ms(5 * LEASE_MS)?;
    let view = run.broker.node.view();
    let mut logs = view.partitions();
    Ok(logs.find(|log| log.topic().topic.as_str() == TOPIC).map(Log::log_start))
}

/// A restored bucket has expired records, and passes from broker to broker.
fn check_retention_pause(run: &mut Run<'_>) -> CheckResult {
    let prompt = "log.initial.task.delay.ms=100\nlog.retention.check.interval.ms=300";
    run.config.apply_properties(prompt).map_err(failure)?;
    run.config.given_others.remove(PAUSE_PROPERTY);
    run.broker = transitions::first_start(&run.config, true)?;
    let topic = create_with(run, TOPIC, &[("retention.ms", "3600000")])?;
    produce(run, &topic)?;
    run.broker.now.wall_ms += 3 * DAY_MS;
    transitions::restore(run)?;
    for _ in 0..1 + run.below(3) {
        check_eq("the log start offset during the pause", log_start(run)?, Some(0))?;
        run.broker.now.wall_ms += DAY_MS / 4;
        run.config.node_id += run.below(2) as i32;
        transitions::crash(run)?;
    }
    if run.one_in(2) {
        run.broker.now.wall_ms += DAY_MS;
    } else {
        // Another broker ends the pause, and stops before its own retention has run.
        let config = run.config.clone();
        let ending = format!("{PAUSE_PROPERTY}=0\nlog.initial.task.delay.ms=60000");
        run.config.apply_properties(&ending).map_err(failure)?;
        transitions::crash(run)?;
        run.config = verdict_core::config::BrokerConfig { entropy: run.config.entropy, ..config };
    }
    transitions::crash(run)?;
    check_eq("the log start offset after the pause", log_start(run)?, Some(1))
}
