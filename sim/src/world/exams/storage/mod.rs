//! Exams of the store alone, without a broker around it.
//!
//! Behind a broker a store reads files a megabyte at a time and has an index entry every 4 KiB, so a
//! short run meets few of its limits. Here every limit is a few batches, and is met to the byte. The
//! examiner writes down what it appends ([`book`]), and compares answers and files with that.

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

/// A store with drawn settings and two logs.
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
    /// Turns, reads and a cleaning, all beside each other, and left in their midst.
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

/// Nothing goes wrong, and everything has its price; in the end records are damaged.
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

/// Operations fail, the store dies, and files that it can do without are harmed.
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
    // Every life of a broker has a turn.
    bench.turn()?;
    bench.inspect()?;
    bench.stop_and_start()
}

/// The checkpoint is lost again and again.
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
        // Files that are not the log's any more go at a start that has a checkpoint.
        bench.die(false);
        bench.come_back()?;
        bench.disk.write_back();
    }
    bench.inspect()
}

/// Power takes frames out of both files of a journal whose frames are whole sectors: so those of the
/// next life often end just where one of the last life begins, which must not count.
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
            // Mostly long ones before, and short ones after: then their numbers catch up.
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
