//! Randomized model tests of the store, without a broker.
//!
//! Inside a broker the store reads files a megabyte at a time and writes an index entry every 4
//! KiB, so a short run reaches few of its limits. Here every limit is a few batches and is reached
//! exactly. The test records what it appends in a model ([`book`]) and compares read results and
//! files with it.

mod at_rest;
mod bench;
mod book;
mod costs;
mod reads;
mod starts;
mod thrift;
mod work;

use verdict_core::store::{Durability, StoreConfig};

pub(super) use self::bench::Bench;
use self::book::COMPACTED;
use self::thrift::FRAME_HEADER;
use self::work::{AROUND_A_BATCH, UNIT};
use super::Graded;
use crate::choices::{Choices, Label};
use crate::disk::SimDisk;
use crate::world::Env;

/// Creates a store with a random configuration and two logs.
fn draw(env: &mut Env) -> Graded<Bench<'_>> {
    let mut of = |all: &[u64]| all[env.choices.below(Label::Exam, all.len() as u32) as usize];
    let config = StoreConfig {
        durability: if of(&[0, 0, 1]) == 1 { Durability::Os } else { Durability::Fsync },
        journal_bytes: of(&[8_000, 2_400]),
        journal_write_bytes: of(&[8_000, 600]),
        index_interval_bytes: of(&[200, 100, 50]) as u32,
        cache_bytes: of(&[1 << 20, 0, 712, 2_000]),
        scan_chunk_bytes: of(&[1 << 20, 250, 400]) as u32,
        write_behind_bytes: of(&[0, 200, 1_000]),
        sync_files_max: of(&[100, 1, 4]) as usize,
        place_bytes_min: of(&[u64::MAX, u64::MAX, 0, 200, 300]),
        unread_bytes_min: of(&[1, 200, 300]),
        ..StoreConfig::default()
    };
    let segment_bytes = UNIT * of(&[6, 4, 10]) as u32;
    let mut bench = Bench::new(env, config, SimDisk::default());
    bench.segment_bytes = segment_bytes;
    bench.come_back()?;
    bench.create(COMPACTED);
    bench.create("plain");
    bench.end_turn()?;
    Ok(bench)
}

impl Bench<'_> {
    /// Runs turns, reads and compaction concurrently, and returns while they are still in flight.
    fn work(&mut self) -> Graded {
        for _ in 0..=self.pick(8) {
            self.turn()?;
            if self.pick(6) == 5 {
                self.begin_cleaning();
            }
            for _ in 0..self.pick(if self.store.is_cleaning() { 30 } else { 8 }) {
                self.step()?;
            }
            self.read_any()?;
        }
        Ok(())
    }
}

/// Runs without faults and checks the I/O cost of operations. Ends by corrupting records.
pub(super) fn good_days(env: &mut Env) -> Graded {
    let mut bench = draw(env)?;
    for _ in 0..3 {
        bench.work()?;
        bench.inspect()?;
        match bench.pick(6) {
            0 => bench.one_cleaning()?,
            1 => bench.stop_and_start()?,
            2 => bench.many_turns()?,
            _ => bench.one_batch()?,
        }
    }
    bench.rest()?;
    bench.damage_records()
}

/// Injects I/O errors, crashes, and damage to files that the store can rebuild.
pub(super) fn bad_days(env: &mut Env) -> Graded {
    let mut bench = draw(env)?;
    for _ in 0..4 {
        bench.life.fails_in = Some(bench.pick(60));
        bench.work()?;
        if bench.pick(3) == 2 {
            bench.inspect()?;
        }
        let loses_power = bench.pick(3) > 0;
        bench.restart(loses_power)?;
    }
    // Every incarnation of a broker writes at least one turn.
    bench.turn()?;
    bench.inspect()?;
    bench.stop_and_start()
}

/// Repeatedly loses the checkpoint.
pub(super) fn without_checkpoints(env: &mut Env) -> Graded {
    let mut bench = draw(env)?;
    for _ in 0..3 {
        bench.work()?;
        if bench.pick(2) == 1 {
            bench.rest()?;
            bench.work()?;
        }
        if bench.pick(4) == 3 {
            bench.restart_from_folders()?;
        } else if !bench.restart_without_checkpoint()? {
            return Ok(());
        }
        // Obsolete files are deleted only by a start that has a checkpoint.
        bench.die(false);
        bench.come_back()?;
        bench.disk.write_back();
    }
    bench.inspect()
}

/// Loses frames from both journal files in a power loss. Frames are whole sectors here, so a frame
/// of the next incarnation often ends exactly where a stale frame begins. Recovery must ignore the
/// stale frame.
pub(super) fn lost_frames(env: &mut Env) -> Graded {
    const SECTOR: u64 = 512;
    let (durability, journal_bytes) = (Durability::Os, 3 * SECTOR);
    let config = StoreConfig { durability, journal_bytes, ..StoreConfig::default() };
    let mut bench = Bench::new(env, config, SimDisk::default());
    bench.come_back()?;
    let id = bench.create("plain");
    bench.end_turn()?;
    bench.rest()?;
    for (loses_power, turns) in [(true, 3), (false, 1 + bench.pick(3))] {
        bench.life.is_slow = true;
        for nth in 0..turns {
            // Mostly long frames before the power loss and short ones after it, so that the turn
            // ids catch up.
            let sectors = 1 + u64::from(nth < 2 && (bench.pick(4) > 0) == loses_power);
            let batch = bench.batch((sectors * SECTOR - FRAME_HEADER - AROUND_A_BATCH) as u32, 0);
            bench.append(id, batch)?;
            bench.end_turn()?;
            bench.settle()?;
        }
        bench.promised.take_if(|_| loses_power);
        bench.die(loses_power);
        bench.come_back()?;
    }
    bench.read_any()
}
