//! Picks schedules at random.

use std::collections::BTreeSet;

use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use verdict_collections::IndirectSort;

use super::candidates::Candidate;
use super::cursor::Cursor;
use super::{Halt, Worker};

/// The number of schedules that share a first fault, and the run that finds the points after it.
const SCHEDULES_PER_FIRST_FAULT: usize = 12;

fn below(random: &mut ChaCha8Rng, count: usize) -> usize {
    random.random_range(0..count as u32) as usize
}

/// Keeps the candidates with one value of `key`. Each value is equally likely.
fn narrow<K: Ord>(
    candidates: &mut Vec<&Candidate>,
    random: &mut ChaCha8Rng,
    key: fn(&Candidate) -> K,
) {
    let values: BTreeSet<_> = candidates.iter().map(|it| key(it)).collect();
    let chosen = values.iter().nth(below(random, values.len()));
    candidates.retain(|it| Some(&key(it)) == chosen);
}

impl Worker<'_> {
    /// Draws the next of `faults` faults, or the ending of an earlier one.
    fn draw<'a>(
        &self,
        cursor: &Cursor,
        all: &'a [Candidate],
        faults: u8,
        random: &mut ChaCha8Rng,
    ) -> &'a Candidate {
        let mut candidates = Vec::from_iter(all);
        // Two faults are most likely to interact within one service.
        let group = cursor.last_group();
        if group.is_some() && all.iter().any(|it| it.group() == group) && random.random_ratio(1, 2)
        {
            candidates.retain(|it| it.group() == group);
        }
        // The kind is drawn first, because crashes have far more points than the others.
        narrow(&mut candidates, random, |it| it.kind);
        if self.search.scenario.has_services() {
            narrow(&mut candidates, random, Candidate::group);
            narrow(&mut candidates, random, Candidate::client);
        }
        // The earliest of several draws leaves room for the remaining faults.
        let draws = (0..faults.max(1)).map(|_| below(random, candidates.len()));
        candidates[draws.min().expect("there is a draw")]
    }

    /// Checks some random schedules that begin with the same one of `first_faults`.
    pub(super) fn sample(
        &mut self,
        mut root: Cursor,
        first_faults: &[Candidate],
        faults: u8,
        random: &mut ChaCha8Rng,
    ) -> Result<(), Halt> {
        let first = self.draw(&root, first_faults, faults, random);
        let mut cursor = root.branch(first);
        let left = faults - u8::from(first.kind.is_some());
        let candidates =
            if left > 0 { cursor.look_ahead(self.search, true)?.0 } else { Vec::new() };
        if candidates.is_empty() {
            return self.walk(cursor, 0, random);
        }
        let mut drawn: Vec<_> = (0..SCHEDULES_PER_FIRST_FAULT)
            .map(|_| self.draw(&cursor, &candidates, left, random))
            .collect();
        drawn.order_by_key(|it| it.position);
        drawn.dedup_by_key(|it| it.position);
        for next in drawn {
            self.walk(cursor.branch(next), left - u8::from(next.kind.is_some()), random)?;
        }
        Ok(())
    }

    /// Checks one random schedule.
    pub(super) fn walk(
        &mut self,
        mut cursor: Cursor,
        mut faults: u8,
        random: &mut ChaCha8Rng,
    ) -> Result<(), Halt> {
        if !(self.may_continue)() {
            return Err(Halt::Stopped);
        }
        while faults > 0 || cursor.may_have_free_choices() {
            let (candidates, ahead) = cursor.look_ahead(self.search, faults > 0)?;
            if candidates.is_empty() || (faults == 0 && random.random_ratio(1, 5)) {
                return ahead.check(self.search, &mut self.coverage);
            }
            let candidate = self.draw(&cursor, &candidates, faults, random);
            faults -= u8::from(candidate.kind.is_some());
            let branch = cursor.clone().branch(candidate);
            if branch.clone().fires()? {
                cursor = branch;
            }
        }
        cursor.check(self.search, &mut self.coverage)
    }
}
