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

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use verdict_collections::ChunkMap;

use super::{ChoiceLog, Choices, DrawPoint, Label, Situation, TimedFault, timed_faults};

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
pub type ChoiceStream = (Label, u16);

#[derive(Clone, Debug)]
enum ChoiceEngine {
    /// One generator per stream.
    Seeded(Box<[Xoshiro256PlusPlus]>),
    /// The recorded picks of each stream, and the index of the next one.
    Recorded(ChunkMap<ChoiceStream, (Vec<u32>, usize)>),
    AllDefault,
}

/// The point at which a run continues with the choices of another seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BranchPoint {
    /// The number of the first event that uses the new choices.
    pub(crate) event: u64,
    pub(crate) seed: u64,
}

/// The source of a world's decisions. It can optionally record them.
#[derive(Clone, Debug)]
pub struct ChoiceSource {
    engine: ChoiceEngine,
    recording: Option<ChoiceLog>,
    clamped: u64,
    now: DrawPoint,
    /// If set, the faults that have yet to fire. The engine then decides only the other choices.
    timed_faults: Option<Vec<TimedFault>>,
    branches: Vec<BranchPoint>,
    /// One bit for each label whose fault has fired.
    fired: u128,
}

const _: () = assert!(Label::ALL.len() <= u128::BITS as usize);

fn index(label: Label, owner: u16) -> usize {
    label as usize * OWNERS + usize::from(owner) % OWNERS
}

impl ChoiceSource {
    /// Creates a source that draws from a seed.
    #[must_use]
    pub fn seeded(seed: u64) -> Self {
        let mut seeds = ChaCha8Rng::seed_from_u64(seed);
        let streams = 0..Label::ALL.len() * OWNERS;
        let streams = streams.map(|_| Xoshiro256PlusPlus::from_rng(&mut seeds)).collect();
        Self::of_engine(ChoiceEngine::Seeded(streams))
    }

    /// Creates a source that replays a choice log, and returns the default past the end of a
    /// stream.
    #[must_use]
    pub fn recorded(recording: &ChoiceLog) -> Self {
        let picks = |choices: &Vec<Choice>| choices.iter().map(|choice| choice.picked).collect();
        let streams =
            recording.streams().map(|(stream, choices)| (stream, (picks(choices), 0))).collect();
        Self::of_engine(ChoiceEngine::Recorded(streams))
    }

    /// Creates a source that always returns 0, which gives a world without faults.
    #[must_use]
    pub(crate) fn all_default() -> Self {
        Self::of_engine(ChoiceEngine::AllDefault)
    }

    fn of_engine(engine: ChoiceEngine) -> Self {
        Self {
            engine,
            recording: None,
            clamped: 0,
            now: DrawPoint::default(),
            timed_faults: None,
            branches: Vec::new(),
            fired: 0,
        }
    }

    /// Fires exactly these faults, which must be ordered by time.
    pub(crate) fn with_timed_faults(mut self, faults: Vec<TimedFault>) -> Self {
        self.timed_faults = Some(faults);
        self
    }

    /// Makes the run branch at these points.
    pub(crate) fn with_branches(mut self, branches: Vec<BranchPoint>) -> Self {
        self.branches = branches;
        self
    }

    /// Switches to another seed if the run branches at this event.
    pub(crate) fn branch_if_due(&mut self, event: u64) {
        if let Some(branch) = self.branches.iter().find(|branch| branch.event == event) {
            self.engine = Self::seeded(branch.seed).engine;
        }
    }

    /// Notes that the world begins to process an event. If the event is not a write request,
    /// `last_write` is `None` and the previous one is kept.
    pub(crate) fn enter_event(&mut self, at_us: u64, mut situation: Situation) {
        situation.last_write = situation.last_write.or(self.now.situation.last_write);
        self.now = DrawPoint { event: self.now.event + 1, at_us, situation };
    }

    /// Starts recording every choice.
    pub fn record(&mut self) {
        self.recording = Some(ChoiceLog::default());
    }

    /// Returns the choices recorded so far.
    #[must_use]
    pub fn recording(&self) -> Option<&ChoiceLog> {
        self.recording.as_ref()
    }

    /// Stops recording and returns the choices recorded so far.
    pub(crate) fn take_recording(&mut self) -> Option<ChoiceLog> {
        self.recording.take()
    }

    /// Returns how many replayed picks were out of range. If there are any, the world differs from
    /// the recorded one.
    #[must_use]
    pub fn clamped(&self) -> u64 {
        self.clamped
    }

    /// Returns a view of this source that draws from one owner's streams.
    pub fn of(&mut self, owner: u16) -> OwnerChoices<'_> {
        OwnerChoices { source: self, owner }
    }

    fn draw(&mut self, stream: ChoiceStream, n: u32) -> u32 {
        match &mut self.engine {
            ChoiceEngine::Seeded(streams) => streams[index(stream.0, stream.1)].random_range(0..n),
            ChoiceEngine::Recorded(streams) => {
                let Some((picks, next)) = streams.get_mut(&stream) else { return 0 };
                let Some(&picked) = picks.get(*next) else { return 0 };
                *next += 1;
                self.clamped += u64::from(picked >= n);
                picked.min(n - 1)
            }
            ChoiceEngine::AllDefault => 0,
        }
    }

    /// Uses `picked` instead of drawing, and records it in the world's stream.
    pub(crate) fn force(&mut self, label: Label, n: u32, picked: u32) -> u32 {
        self.record_pick((label, 0), n, picked)
    }

    fn record_pick(&mut self, stream: ChoiceStream, n: u32, picked: u32) -> u32 {
        if let Some(recording) = &mut self.recording {
            recording.append(stream, Choice { n, picked });
            recording.points.push(stream, self.now);
        }
        picked
    }

    pub(crate) fn pick(&mut self, stream: ChoiceStream, n: u32) -> u32 {
        if n <= 1 {
            return 0;
        }
        let picked = self.draw(stream, n);
        self.record_pick(stream, n, picked)
    }

    /// Decides whether a fault fires. The result is recorded as a binary choice, so that the choice
    /// log shows where faults fired.
    pub(crate) fn fires(&mut self, stream: ChoiceStream, rate: u32) -> bool {
        if rate == 0 {
            return false;
        }
        let fired = if let Some(pending) = &mut self.timed_faults {
            timed_faults::fire(pending, stream, self.now)
        } else if matches!(self.engine, ChoiceEngine::Seeded(_)) {
            self.draw(stream, 10_000) >= 10_000 - rate.min(10_000)
        } else {
            self.draw(stream, 2) == 1
        };
        if fired {
            self.fired |= 1 << stream.0 as u8;
        }
        self.record_pick(stream, 2, fired.into()) == 1
    }

    pub(crate) const fn has_fired(&self, label: Label) -> bool {
        self.fired & (1 << label as u8) != 0
    }
}

/// A source restricted to the streams of one owner.
#[derive(Debug)]
pub struct OwnerChoices<'s> {
    pub(crate) source: &'s mut ChoiceSource,
    pub(crate) owner: u16,
}

impl Choices for OwnerChoices<'_> {
    fn below(&mut self, label: Label, n: u32) -> u32 {
        self.source.pick((label, self.owner), n)
    }

    fn chance(&mut self, label: Label, rate: u32) -> bool {
        self.source.fires((label, self.owner), rate)
    }
}

/// A source itself draws from the streams of the world.
impl Choices for ChoiceSource {
    fn below(&mut self, label: Label, n: u32) -> u32 {
        self.of(0).below(label, n)
    }

    fn chance(&mut self, label: Label, rate: u32) -> bool {
        self.of(0).chance(label, rate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_seed_gives_same_choices() {
        let (mut a, mut b) = (ChoiceSource::seeded(7), ChoiceSource::seeded(7));
        for _ in 0..1_000 {
            assert_eq!(a.below(Label::Latency, 1_000), b.below(Label::Latency, 1_000));
        }
    }

    #[test]
    fn draw_in_one_stream_does_not_affect_others() {
        let (mut a, mut b) = (ChoiceSource::seeded(7), ChoiceSource::seeded(7));
        b.below(Label::WriteFails, 10);
        b.of(1).below(Label::Think, 10);
        assert_eq!(a.below(Label::Think, u32::MAX), b.below(Label::Think, u32::MAX));
        assert_eq!(a.of(2).below(Label::Think, 9_999), b.of(2).below(Label::Think, 9_999));
    }

    #[test]
    fn seeded_picks_are_uniformly_distributed() {
        let mut source = ChoiceSource::seeded(3);
        let mut hits = [0_u32; 10];
        for _ in 0..10_000 {
            hits[source.below(Label::Count, 10) as usize] += 1;
        }
        assert!(hits.iter().all(|&count| (850..1_150).contains(&count)), "{hits:?}");
    }

    #[test]
    fn replay_returns_recorded_choices_then_defaults() {
        let mut seeded = ChoiceSource::seeded(9);
        seeded.record();
        let drawn: Vec<u32> = (0..10).map(|_| seeded.below(Label::Count, 100)).collect();
        let mut replay = ChoiceSource::recorded(seeded.recording().expect("recording is on"));
        let replayed: Vec<u32> = (0..10).map(|_| replay.below(Label::Count, 100)).collect();
        assert_eq!(drawn, replayed);
        assert_eq!(replay.below(Label::Count, 100), 0);
        assert_eq!(replay.clamped(), 0);
    }

    #[test]
    fn choice_log_records_whether_a_fault_fired() {
        let mut seeded = ChoiceSource::seeded(1);
        seeded.record();
        let fired: Vec<bool> = (0..200).map(|_| seeded.chance(Label::WriteFails, 3_000)).collect();
        assert!(fired.contains(&true) && fired.contains(&false));
        let mut replay = ChoiceSource::recorded(seeded.recording().expect("recording is on"));
        let again: Vec<bool> = (0..200).map(|_| replay.chance(Label::WriteFails, 1)).collect();
        assert_eq!(fired, again);
    }

    #[test]
    fn out_of_range_pick_is_clamped_and_counted() {
        let mut recording = ChoiceLog::default();
        recording.append((Label::Count, 0), Choice { n: 9, picked: 5 });
        let mut replay = ChoiceSource::recorded(&recording);
        assert_eq!(replay.below(Label::Count, 3), 2);
        assert_eq!(replay.clamped(), 1);
    }
}
