//! Takeover: a new leader reads the tails of logs from the journals of the previous leaders. Remote
//! segments are not read or copied.
//!
//! Partitions that are assigned together form one takeover. Takeovers share no state, because a
//! checkpoint that was read before the partitions were given up may reference objects that have
//! since been deleted.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::image::{Apart, Image, Led};
use super::known::Known;
use super::source::{Source, What};
use crate::cluster::chain::object::{self, ObjectFault};
use crate::cluster::metadata::state::Stretch;
use crate::cluster::{BucketOp, BucketOutcome, Life};
use crate::time::Timestamp;
use crate::types::PartitionId;

/// The maximum number of log state objects that are read concurrently.
const FLYING_MAX: usize = 32;

/// The purpose of an operation of a takeover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// A read from an incarnation's journal, in the given round.
    Source(Life, u32, What),
    /// A read of a log's state object.
    Known(Led),
}

/// A set of partitions that this broker is taking over.
#[derive(Clone, Debug, Default)]
pub(crate) struct Takeover {
    /// Logs that are waiting for the journals to be read.
    wanted: BTreeMap<Led, Vec<Stretch>>,
    sources: BTreeMap<Life, Source>,
    /// Logs whose journals have been read.
    read: BTreeMap<Led, (Vec<Stretch>, Image)>,
    /// Logs whose state object is being read.
    asked: BTreeMap<Led, (Vec<Stretch>, Image)>,
    whole: Vec<(Led, Image)>,
}

impl Takeover {
    /// Creates a takeover of the given logs, each with the journal spans that hold it, oldest
    /// first.
    pub(crate) fn new(wanted: BTreeMap<Led, Vec<Stretch>>) -> Self {
        let mut sources = BTreeMap::new();
        for ((id, _), before) in &wanted {
            for Stretch { life, epoch, end } in before {
                let source = sources.entry(*life).or_insert_with(|| Source::new(*life));
                source.want((*id, *epoch), *end);
            }
        }
        Self { wanted, sources, ..Self::default() }
    }

    pub(crate) fn is_over(&self) -> bool {
        self.wanted.is_empty()
            && self.read.is_empty()
            && self.asked.is_empty()
            && self.whole.is_empty()
    }

    /// Keeps only the logs that this broker is still to lead.
    pub(crate) fn retain(&mut self, keeps: impl Fn(Led) -> bool) {
        self.wanted.retain(|of, _| keeps(*of));
        self.read.retain(|of, _| keeps(*of));
        self.asked.retain(|of, _| keeps(*of));
        self.whole.retain(|(of, _)| keeps(*of));
        // An incarnation that is no longer needed gets garbage collected, so reading it might never
        // finish.
        let later = self.read.values().chain(self.asked.values()).map(|(before, _)| before);
        let needed = self.wanted.values().chain(later).flatten();
        self.sources.retain(|life, _| needed.clone().any(|stretch| stretch.life == *life));
    }

    /// Returns the next operation.
    pub(crate) fn op(&mut self, now: Timestamp) -> Option<(Part, BucketOp)> {
        for (life, source) in &mut self.sources {
            if let Some((what, op)) = source.op(now) {
                return Some((Part::Source(*life, source.round(), what), op));
            }
        }
        if self.sources.values().all(Source::is_read) {
            for (of, before) in core::mem::take(&mut self.wanted) {
                let image = assemble(of.0, &before, &self.sources);
                self.read.insert(of, (before, image));
            }
        }
        while self.asked.len() < FLYING_MAX {
            let (of, (before, image)) = self.read.pop_first()?;
            if let Some(Apart { key, position, length }) = image.front.apart.clone() {
                self.asked.insert(of, (before, image));
                return Some((Part::Known(of), BucketOp::Read { key, position, length }));
            }
            self.whole.push((of, image));
        }
        None
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        self.sources.values().filter_map(Source::next_timeout).min()
    }

    /// Handles the outcome of an operation.
    pub(crate) fn answered(
        &mut self,
        now: Timestamp,
        part: Part,
        outcome: BucketOutcome,
    ) -> Result<(), ObjectFault> {
        let of = match part {
            Part::Source(life, round, what) => {
                let source = self.sources.get_mut(&life).filter(|source| source.round() == round);
                return source.map_or(Ok(()), |source| source.answered(now, what, outcome));
            }
            Part::Known(of) => of,
        };
        let Some((before, mut image)) = self.asked.remove(&of) else { return Ok(()) };
        if let BucketOutcome::Bytes(bytes) = outcome {
            // In format 1 the log state is appended to a segment without an envelope. Drop the
            // reference, because it would be deleted with that segment.
            let is_bare = image.front.apart.take_if(|apart| apart.position > 0).is_some();
            let content = if is_bare { bytes } else { object::unpack(&bytes)?.1 };
            image.front.known = Known::decode(&content)?;
            self.whole.push((of, image));
        } else {
            self.wanted.insert(of, before);
            self.sources.values_mut().for_each(|source| source.begin_again(now));
        }
        Ok(())
    }

    /// Removes and returns the logs that are complete.
    pub(crate) fn take(&mut self) -> Vec<(Led, Image)> {
        core::mem::take(&mut self.whole)
    }
}

/// Builds a log's image from the newest checkpoint that contains it and all later changes.
fn assemble(id: PartitionId, before: &[Stretch], sources: &BTreeMap<Life, Source>) -> Image {
    let found = before.iter().enumerate().rev().find_map(|(at, stretch)| {
        let image = sources.get(&stretch.life)?.image((id, stretch.epoch))?;
        Some((at, image.clone()))
    });
    let (first, mut image) = found.unwrap_or_default();
    for stretch in &before[first..] {
        let source = sources.get(&stretch.life);
        for change in source.map_or(&[][..], |source| source.changes((id, stretch.epoch))) {
            image.change(change);
        }
    }
    image
}
