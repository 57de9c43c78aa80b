//! Beginning to lead: reads the ends of logs out of the journals of who led them before. What is in
//! objects of its own stays there, however much it is.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::cluster::bucket::{BucketOp, BucketOutcome, BucketResult};
use crate::cluster::chain::object::ObjectFault;
use crate::cluster::logs::image::Image;
use crate::cluster::logs::source::{Source, What};
use crate::cluster::metadata::state::Stretch;
use crate::cluster::{Known, Life, Pause};
use crate::time::Timestamp;
use crate::types::PartitionId;

/// Logs that are asked about at once.
const FLYING_MAX: usize = 8;

/// What an operation is for. Answers to rounds that are over are of no use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Source(Life, u32, What),
    /// What is known of a log's pieces.
    Known(PartitionId, u32),
}

/// A partition that is to be led.
#[derive(Clone, Debug)]
struct Wanted {
    epoch: i32,
    before: Vec<Stretch>,
    /// The log, as soon as the journals are read.
    image: Option<Image>,
    step: Step,
    round: u32,
    again_at: Timestamp,
    pause: Pause,
}

/// How far it is known what the log's pieces hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Unasked,
    Asked,
    Known,
}

/// A log that was read.
#[derive(Clone, Debug)]
pub(crate) struct Taken {
    pub(crate) id: PartitionId,
    pub(crate) epoch: i32,
    pub(crate) image: Image,
}

/// Partitions on their way here.
#[derive(Clone, Debug, Default)]
pub(crate) struct Takeovers {
    wanted: BTreeMap<PartitionId, Wanted>,
    sources: BTreeMap<Life, Source>,
    flying: usize,
}

impl Takeovers {
    pub(crate) fn is_idle(&self) -> bool {
        self.wanted.is_empty()
    }

    /// A partition is to be led at an epoch.
    pub(crate) fn begin(&mut self, id: PartitionId, epoch: i32, before: Vec<Stretch>) {
        for stretch in &before {
            self.sources
                .entry(stretch.life)
                .or_insert_with(|| Source::new(stretch.life, stretch.end))
                .extend(stretch.end);
        }
        let wanted = Wanted {
            epoch,
            before,
            image: None,
            step: Step::Unasked,
            round: self.wanted.get(&id).map_or(0, |wanted| wanted.round + 1),
            again_at: Timestamp::default(),
            pause: Pause::default(),
        };
        self.wanted.insert(id, wanted);
    }

    /// Somebody else leads it, or it is gone.
    pub(crate) fn forget(&mut self, id: PartitionId) {
        if self.wanted.remove(&id).is_some() {
            self.tidy();
        }
    }

    fn tidy(&mut self) {
        let wanted = self.wanted.values().flat_map(|wanted| &wanted.before);
        let lives: BTreeSet<Life> = wanted.map(|stretch| stretch.life).collect();
        self.sources.retain(|life, _| lives.contains(life));
    }

    /// The next operation.
    pub(crate) fn op(&mut self, now: Timestamp) -> Option<(Part, BucketOp)> {
        for (life, source) in &mut self.sources {
            if let Some((what, op)) = source.op(now) {
                return Some((Part::Source(*life, source.round(), what), op));
            }
        }
        if self.flying >= FLYING_MAX {
            return None;
        }
        let due = |wanted: &Wanted| wanted.again_at <= now && wanted.step == Step::Unasked;
        for (id, wanted) in self.wanted.iter_mut().filter(|(_, wanted)| due(wanted)) {
            let last = wanted.image.as_ref().and_then(|image| image.pieces.last());
            let Some(last) = last else { continue };
            let (key, position, length) = (last.key(*id), last.bytes, last.known_bytes);
            self.flying += 1;
            wanted.step = Step::Asked;
            return Some((
                Part::Known(*id, wanted.round),
                BucketOp::Read { key, position, length },
            ));
        }
        None
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        let sources = self.sources.values().filter_map(Source::next_timeout);
        let unasked = |wanted: &&Wanted| wanted.image.is_some() && wanted.step == Step::Unasked;
        let wanted = self.wanted.values().filter(unasked).map(|wanted| wanted.again_at);
        sources.chain(wanted.filter(|_| self.flying < FLYING_MAX)).min()
    }

    /// Takes the answer to an operation.
    pub(crate) fn answered(
        &mut self,
        now: Timestamp,
        part: Part,
        result: BucketResult,
    ) -> Result<(), ObjectFault> {
        match part {
            Part::Source(life, round, what) => {
                let source = self.sources.get_mut(&life);
                match source.filter(|source| source.round() == round) {
                    Some(source) => source.answered(now, what, result),
                    None => Ok(()),
                }
            }
            Part::Known(id, round) => {
                self.flying -= 1;
                let wanted = self.wanted.get_mut(&id).filter(|wanted| wanted.round == round);
                let Some(wanted) = wanted else { return Ok(()) };
                let Some(image) = &mut wanted.image else { return Ok(()) };
                match result {
                    Ok(BucketOutcome::Bytes(bytes)) => {
                        image.known = Known::decode(&bytes)?;
                        wanted.step = Step::Known;
                    }
                    Err(_) => {
                        wanted.step = Step::Unasked;
                        wanted.again_at = wanted.pause.next(now);
                    }
                    // Whoever deleted it has written a newer checkpoint before.
                    Ok(_) => {
                        (wanted.image, wanted.step) = (None, Step::Unasked);
                        wanted.round += 1;
                        for stretch in &wanted.before {
                            if let Some(source) = self.sources.get_mut(&stretch.life) {
                                source.begin_again(now);
                            }
                        }
                    }
                }
                Ok(())
            }
        }
    }

    /// Takes out a log of which all is known.
    pub(crate) fn take(&mut self) -> Option<Taken> {
        for (id, wanted) in &mut self.wanted {
            let is_read = |life| self.sources.get(&life).is_some_and(Source::is_read);
            if wanted.image.is_none() && wanted.before.iter().all(|it| is_read(it.life)) {
                let image = assemble(*id, &wanted.before, &self.sources);
                wanted.step = if image.pieces.is_empty() { Step::Known } else { Step::Unasked };
                wanted.image = Some(image);
            }
        }
        let (id, _) = self.wanted.iter().find(|(_, wanted)| wanted.step == Step::Known)?;
        let id = *id;
        let Wanted { epoch, image, .. } = self.wanted.remove(&id)?;
        self.tidy();
        Some(Taken { id, epoch, image: image? })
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
