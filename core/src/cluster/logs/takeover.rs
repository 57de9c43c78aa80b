//! Beginning to lead: reads the ends of logs out of the journals of who led them before. What is in
//! pieces stays there, however much it is.
//!
//! Partitions that were given together are one takeover. It shares nothing with an earlier one: a
//! checkpoint that was read before they were given up may name objects that are gone by now.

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

/// Logs that are asked about at once.
const FLYING_MAX: usize = 32;

/// What an operation is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// Of a round of reading a life.
    Source(Life, u32, What),
    /// What is known of a log's pieces.
    Known(Led),
}

/// Partitions on their way here.
#[derive(Clone, Debug, Default)]
pub(crate) struct Takeover {
    /// Those that wait for the journals.
    wanted: BTreeMap<Led, Vec<Stretch>>,
    sources: BTreeMap<Life, Source>,
    /// Those whose journals were read.
    read: BTreeMap<Led, (Vec<Stretch>, Image)>,
    /// Those of which what is known is on its way.
    asked: BTreeMap<Led, (Vec<Stretch>, Image)>,
    whole: Vec<(Led, Image)>,
}

impl Takeover {
    /// These are to be led; each has its log in these journals, oldest first.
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

    /// Goes on with those alone that are still to be led here.
    pub(crate) fn retain(&mut self, keeps: impl Fn(Led) -> bool) {
        self.wanted.retain(|of, _| keeps(*of));
        self.read.retain(|of, _| keeps(*of));
        self.asked.retain(|of, _| keeps(*of));
        self.whole.retain(|(of, _)| keeps(*of));
        // A life that nobody needs is swept away, and would never be read to its end.
        let later = self.read.values().chain(self.asked.values()).map(|(before, _)| before);
        let needed = self.wanted.values().chain(later).flatten();
        self.sources.retain(|life, _| needed.clone().any(|stretch| stretch.life == *life));
    }

    /// The next operation.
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

    /// Takes the end of an operation.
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
            // In format 1 it stands bare behind a piece, and would go with that.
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

    /// Takes out the logs of which all is known.
    pub(crate) fn take(&mut self) -> Vec<(Led, Image)> {
        core::mem::take(&mut self.whole)
    }
}

/// The newest checkpoint that has the log, and all changes since.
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
