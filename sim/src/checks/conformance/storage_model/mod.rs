//! Randomized model tests of the store, without a broker.
//!
//! Inside a broker the store reads files a megabyte at a time and writes an index entry every 4
//! KiB, so a short run reaches few of its limits. Here every limit is a few batches and is reached
//! exactly. The test records what it appends in a model ([`model`]) and compares read results and
//! files with it.

mod harness;
mod idle_checks;
mod io_audit;
mod io_cost;
mod model;
mod reads;
mod recovery;
mod workload;

use verdict_core::store::{Durability, StoreConfig};

pub(super) use self::harness::StoreHarness;
use self::io_audit::FRAME_HEADER;
use self::model::COMPACTED;
use self::workload::{JOURNAL_ENTRY_OVERHEAD, UNIT};
use super::CheckResult;
use super::harness::check_eq;
use crate::env::Env;
use crate::env::disk::SimDisk;
use crate::faults::choices::{Choices, Label, one_of};
use crate::history::Exemption;

const SECTOR: u64 = 512;

/// Creates a store with a random configuration and two logs.
fn draw(env: &mut Env) -> CheckResult<StoreHarness<'_>> {
    let mut of = |all: &[u64]| all[env.choices.below(Label::Exam, all.len() as u32) as usize];
    let mut config = StoreConfig {
        durability: if of(&[0, 0, 1]) == 1 { Durability::Os } else { Durability::Fsync },
        journal_bytes: of(&[8_000, 2_400]),
        journal_write_bytes: of(&[8_000, 600]),
        index_interval_bytes: of(&[200, 100, 50]) as u32,
        cache_bytes: of(&[1 << 20, 0, 712, 2_000]),
        scan_chunk_bytes: of(&[1 << 20, 250, 400]) as u32,
        write_behind_bytes: of(&[0, 200, 1_000]),
        sync_files_max: of(&[100, 1, 4]) as usize,
        direct_write_bytes_min: of(&[u64::MAX, u64::MAX, 0, 200, 300]),
        unread_bytes_min: of(&[1, 200, 300]),
        ..StoreConfig::default()
    };
    if config.durability == Durability::Fsync {
        config.direct_write_bytes_min = u64::MAX;
    }
    let segment_bytes = UNIT * of(&[6, 4, 10]) as u32;
    let mut harness = StoreHarness::new(env, config, SimDisk::default());
    harness.segment_bytes = segment_bytes;
    harness.await_recovery()?;
    harness.create(COMPACTED);
    harness.create("plain");
    harness.end_turn()?;
    Ok(harness)
}

impl StoreHarness<'_> {
    /// Runs turns, reads and compaction concurrently, and returns while they are still in flight.
    fn run_workload(&mut self) -> CheckResult {
        for _ in 0..=self.pick(8) {
            self.turn()?;
            if self.pick(6) == 5 {
                self.begin_cleaning();
            }
            for _ in 0..self.pick(if self.store.is_cleaning() { 30 } else { 8 }) {
                self.step()?;
            }
            self.check_random_read()?;
        }
        Ok(())
    }
}

/// Runs without faults and checks the I/O cost of operations. Ends by corrupting records.
pub(super) fn without_faults(env: &mut Env) -> CheckResult {
    let mut harness = draw(env)?;
    for _ in 0..3 {
        harness.run_workload()?;
        harness.check_idle()?;
        one_of! { |sum| harness.pick(sum);
            weight 1 => harness.check_single_compaction()?,
            weight 1 => harness.check_clean_restart()?,
            weight 1 => harness.check_group_commit()?,
            weight 3 => harness.check_single_batch()?,
        }
    }
    harness.run_until_idle()?;
    harness.damage_records()
}

/// Injects I/O errors, crashes, and damage to files that the store can rebuild.
pub(super) fn with_faults(env: &mut Env) -> CheckResult {
    let mut harness = draw(env)?;
    for _ in 0..4 {
        harness.incarnation.ops_until_failure = Some(harness.pick(60));
        harness.run_workload()?;
        if harness.pick(3) == 2 {
            harness.check_idle()?;
        }
        let loses_power = harness.pick(3) > 0;
        harness.restart(loses_power)?;
    }
    // Every incarnation of a broker writes at least one turn.
    harness.turn()?;
    harness.check_idle()?;
    harness.check_clean_restart()
}

/// Repeatedly loses the checkpoint.
pub(super) fn without_checkpoints(env: &mut Env) -> CheckResult {
    let mut harness = draw(env)?;
    for _ in 0..3 {
        harness.run_workload()?;
        if harness.pick(2) == 1 {
            harness.run_until_idle()?;
            harness.run_workload()?;
        }
        if harness.pick(4) == 3 {
            harness.restart_from_log_dirs()?;
        } else if !harness.restart_without_checkpoint()? {
            return Ok(());
        }
    }
    // Obsolete files are deleted only by a start that has a checkpoint.
    harness.crash(false);
    harness.await_recovery()?;
    harness.check_idle()?;
    // With `os`, a directly written batch that is missing looks like a power loss.
    let writes_directly = harness.config.direct_write_bytes_min < u64::MAX;
    if harness.env.exempts(Exemption::UndetectableDamage, writes_directly) {
        return Ok(());
    }
    harness.run_workload()?;
    harness.damage_segment_without_checkpoint()
}

/// Tears synced writes whose frames begin just before the end of a sector. The frames of earlier
/// generations have the same positions, so a torn header consists of parts of two valid ones.
fn torn_headers(env: &mut Env) -> CheckResult {
    let config = StoreConfig { journal_bytes: 12 * SECTOR, ..StoreConfig::default() };
    let mut harness = StoreHarness::new(env, config, SimDisk::default());
    harness.await_recovery()?;
    let id = harness.create("plain");
    harness.end_turn()?;
    harness.run_until_idle()?;
    let before_end = 1 + u64::from(harness.pick(FRAME_HEADER as u32 / 2));
    for _ in 0..10 {
        harness.crash(true);
        harness.await_recovery()?;
        check_eq(
            "damage after a power loss",
            harness.store.damage().since(0).find(|it| it.impact.needs_operator()),
            None,
        )?;
        for nth in 0..3 + harness.pick(3) {
            // Turns that end during a write share the next one.
            if harness.pick(3) == 2 {
                harness.drain()?;
            }
            let bytes = SECTOR - if nth == 0 { before_end } else { 0 };
            let batch = harness.batch((bytes - FRAME_HEADER - JOURNAL_ENTRY_OVERHEAD) as u32, 0);
            harness.append(id, batch)?;
            harness.end_turn()?;
        }
        let written = harness.acked_turn;
        while harness.acked_turn == written && harness.step()? {}
    }
    Ok(())
}

/// Loses frames from both journal files in a power loss. Frames are whole sectors here, so a frame
/// of the next incarnation often ends exactly where a stale frame begins. Recovery must ignore the
/// stale frame.
pub(super) fn lost_frames(env: &mut Env) -> CheckResult {
    if env.choices.below(Label::RestartConfig, 2) == 1 {
        return torn_headers(env);
    }
    let durability = Durability::Os;
    let journal_bytes = 3 * SECTOR;
    let config = StoreConfig { durability, journal_bytes, ..StoreConfig::default() };
    let mut harness = StoreHarness::new(env, config, SimDisk::default());
    harness.await_recovery()?;
    let id = harness.create("plain");
    harness.end_turn()?;
    harness.run_until_idle()?;
    for (loses_power, turns) in [(true, 3), (false, 1 + harness.pick(3))] {
        harness.incarnation.skips_checkpoints = true;
        for nth in 0..turns {
            // Mostly long frames before the power loss and short ones after it, so that the turn
            // ids catch up.
            let sectors = 1 + u64::from(nth < 2 && (harness.pick(4) > 0) == loses_power);
            let batch =
                harness.batch((sectors * SECTOR - FRAME_HEADER - JOURNAL_ENTRY_OVERHEAD) as u32, 0);
            harness.append(id, batch)?;
            harness.end_turn()?;
            harness.drain()?;
        }
        harness.acked_turn.take_if(|_| loses_power);
        harness.crash(loses_power);
        harness.await_recovery()?;
    }
    harness.check_random_read()
}
