//! The engines that produce choices: seeded, recorded and all-default.
//!
//! Each combination of a label and an owner (a client, a node, or 0 for the world) is a *stream*
//! with its own generator. An extra draw in one stream does not affect the other streams of the
//! same seed, and choices can be removed from one stream of a choice log without shifting the
//! others.
//!
//! The generators are specific, portable algorithms, so a seed gives the same world on every
//! machine. The sampling code in `rand` has no such guarantee: another version of that crate may
//! produce different worlds.

use std::collections::BTreeMap;

use rand::rngs::{ChaCha8Rng, Xoshiro256PlusPlus};
use rand::{RngExt, SeedableRng};

use super::{Choices, Label, Recording};

/// The number of owners that have their own generators. Further owners share them.
const OWNERS: usize = 16;

/// One decision that was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Choice {
    /// The number of options.
    pub n: u32,
    /// The chosen option, below `n`.
    pub picked: u32,
}

/// The key of a choice stream: a label and its owner.
pub type Lane = (Label, u16);

#[derive(Clone, Debug)]
enum Engine {
    /// One generator per stream.
    Seeded(Box<[Xoshiro256PlusPlus]>),
    /// The recorded picks of each stream, and the index of the next one.
    Recorded(BTreeMap<Lane, (Vec<u32>, usize)>),
    Dull,
}

/// The source of a world's decisions. It can optionally record them.
#[derive(Clone, Debug)]
pub struct Source {
    engine: Engine,
    recording: Option<Recording>,
    clamped: u64,
}

fn index(label: Label, owner: u16) -> usize {
    label as usize * OWNERS + usize::from(owner) % OWNERS
}

impl Source {
    /// Creates a source that draws from a seed.
    #[must_use]
    pub fn seeded(seed: u64) -> Self {
        let mut seeds = ChaCha8Rng::seed_from_u64(seed);
        let lanes = 0..Label::ALL.len() * OWNERS;
        let lanes = lanes.map(|_| Xoshiro256PlusPlus::from_rng(&mut seeds)).collect();
        Self::of_engine(Engine::Seeded(lanes))
    }

    /// Creates a source that replays a choice log, and returns the default past the end of a
    /// stream.
    #[must_use]
    pub fn recorded(recording: &Recording) -> Self {
        let picks = |choices: &Vec<Choice>| choices.iter().map(|choice| choice.picked).collect();
        let lanes = recording.lanes().map(|(lane, choices)| (lane, (picks(choices), 0))).collect();
        Self::of_engine(Engine::Recorded(lanes))
    }

    /// Creates a source that always returns 0, which gives a world without faults.
    #[must_use]
    pub fn dull() -> Self {
        Self::of_engine(Engine::Dull)
    }

    fn of_engine(engine: Engine) -> Self {
        Self { engine, recording: None, clamped: 0 }
    }

    /// Starts recording every choice.
    pub fn record(&mut self) {
        self.recording = Some(Recording::default());
    }

    /// Returns the choices recorded so far.
    #[must_use]
    pub fn recording(&self) -> Option<&Recording> {
        self.recording.as_ref()
    }

    /// Stops recording and returns the choices recorded so far.
    pub fn take_recording(&mut self) -> Option<Recording> {
        self.recording.take()
    }

    /// Returns how many replayed picks were out of range. If there are any, the world differs from
    /// the recorded one.
    #[must_use]
    pub fn clamped(&self) -> u64 {
        self.clamped
    }

    /// Returns a view of this source that draws from one owner's streams.
    pub fn of(&mut self, owner: u16) -> Owned<'_> {
        Owned { source: self, owner }
    }

    fn draw(&mut self, lane: Lane, n: u32) -> u32 {
        match &mut self.engine {
            Engine::Seeded(lanes) => lanes[index(lane.0, lane.1)].random_range(0..n),
            Engine::Recorded(lanes) => {
                let Some((picks, next)) = lanes.get_mut(&lane) else { return 0 };
                let Some(&picked) = picks.get(*next) else { return 0 };
                *next += 1;
                self.clamped += u64::from(picked >= n);
                picked.min(n - 1)
            }
            Engine::Dull => 0,
        }
    }

    /// Uses `picked` instead of drawing, and records it in the world's stream.
    pub fn decide(&mut self, label: Label, n: u32, picked: u32) -> u32 {
        self.keep((label, 0), n, picked)
    }

    fn keep(&mut self, lane: Lane, n: u32, picked: u32) -> u32 {
        if let Some(recording) = &mut self.recording {
            recording.push(lane, Choice { n, picked });
        }
        picked
    }

    fn pick(&mut self, lane: Lane, n: u32) -> u32 {
        if n <= 1 {
            return 0;
        }
        let picked = self.draw(lane, n);
        self.keep(lane, n, picked)
    }

    /// Decides whether a fault fires. The result is recorded as a binary choice, so that the choice
    /// log shows where faults fired.
    fn strikes(&mut self, lane: Lane, rate: u32) -> bool {
        if rate == 0 {
            return false;
        }
        let struck = if matches!(self.engine, Engine::Seeded(_)) {
            self.draw(lane, 10_000) >= 10_000 - rate.min(10_000)
        } else {
            self.draw(lane, 2) == 1
        };
        self.keep(lane, 2, struck.into()) == 1
    }
}

impl Choices for Source {
    fn below(&mut self, label: Label, n: u32) -> u32 {
        self.pick((label, 0), n)
    }

    fn chance(&mut self, label: Label, rate: u32) -> bool {
        self.strikes((label, 0), rate)
    }
}

/// A source restricted to the streams of one owner.
#[derive(Debug)]
pub struct Owned<'s> {
    source: &'s mut Source,
    owner: u16,
}

impl Choices for Owned<'_> {
    fn below(&mut self, label: Label, n: u32) -> u32 {
        self.source.pick((label, self.owner), n)
    }

    fn chance(&mut self, label: Label, rate: u32) -> bool {
        self.source.strikes((label, self.owner), rate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_seed_gives_same_choices() {
        let (mut a, mut b) = (Source::seeded(7), Source::seeded(7));
        for _ in 0..1_000 {
            assert_eq!(a.below(Label::Latency, 1_000), b.below(Label::Latency, 1_000));
        }
    }

    #[test]
    fn draw_in_one_stream_does_not_affect_others() {
        let (mut a, mut b) = (Source::seeded(7), Source::seeded(7));
        b.below(Label::WriteFails, 10);
        b.of(1).below(Label::Think, 10);
        assert_eq!(a.below(Label::Think, u32::MAX), b.below(Label::Think, u32::MAX));
        assert_eq!(a.of(2).below(Label::Think, 9_999), b.of(2).below(Label::Think, 9_999));
    }

    #[test]
    fn seeded_picks_are_uniformly_distributed() {
        let mut source = Source::seeded(3);
        let mut hits = [0_u32; 10];
        for _ in 0..10_000 {
            hits[source.below(Label::Count, 10) as usize] += 1;
        }
        assert!(hits.iter().all(|&count| (850..1_150).contains(&count)), "{hits:?}");
    }

    #[test]
    fn replay_returns_recorded_choices_then_defaults() {
        let mut seeded = Source::seeded(9);
        seeded.record();
        let drawn: Vec<u32> = (0..10).map(|_| seeded.below(Label::Count, 100)).collect();
        let mut replay = Source::recorded(seeded.recording().expect("recording is on"));
        let replayed: Vec<u32> = (0..10).map(|_| replay.below(Label::Count, 100)).collect();
        assert_eq!(drawn, replayed);
        assert_eq!(replay.below(Label::Count, 100), 0);
        assert_eq!(replay.clamped(), 0);
    }

    #[test]
    fn choice_log_records_whether_a_fault_fired() {
        let mut seeded = Source::seeded(1);
        seeded.record();
        let struck: Vec<bool> = (0..200).map(|_| seeded.chance(Label::WriteFails, 3_000)).collect();
        assert!(struck.contains(&true) && struck.contains(&false));
        let mut replay = Source::recorded(seeded.recording().expect("recording is on"));
        let again: Vec<bool> = (0..200).map(|_| replay.chance(Label::WriteFails, 1)).collect();
        assert_eq!(struck, again);
    }

    #[test]
    fn out_of_range_pick_is_clamped_and_counted() {
        let mut recording = Recording::default();
        recording.push((Label::Count, 0), Choice { n: 9, picked: 5 });
        let mut replay = Source::recorded(&recording);
        assert_eq!(replay.below(Label::Count, 3), 2);
        assert_eq!(replay.clamped(), 1);
    }
}
