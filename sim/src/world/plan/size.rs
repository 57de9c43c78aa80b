//! The size of a world, which is chosen first, from its own choice stream.
//!
//! Most worlds are small, because more runs cover more distinct cases. A few are large, because
//! some bugs need a long run. Smaller worlds have less background activity, and higher fault rates
//! to make up for the shorter run.

use crate::faults::choices::{ChoiceSource, Choices, Label};

/// The size of a world.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorldSize {
    /// About 150 client operations.
    Small,
    /// About 600 client operations.
    Medium,
    /// About 2,400 client operations.
    Large,
}

/// World parameters that are set explicitly instead of being chosen at random.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WorldOverrides {
    /// The size, or `None` to choose at random.
    pub size: Option<WorldSize>,
    /// Whether a standalone broker uses `durability=os`, or `None` to choose at random.
    pub os: Option<bool>,
    /// Whether the brokers store their logs in a bucket, or `None` to choose at random.
    pub bucket: Option<bool>,
}

/// A seed with the world parameters that are set explicitly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seed {
    /// The seed value.
    pub number: u64,
    /// The explicitly set parameters.
    pub given: WorldOverrides,
}

impl From<u64> for Seed {
    fn from(number: u64) -> Self {
        Self { number, given: WorldOverrides::default() }
    }
}

impl core::fmt::Display for Seed {
    /// Formats the seed as command-line arguments.
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "--seed {}", self.number)?;
        if let Some(size) = self.given.size {
            write!(f, " --size {}", size.name())?;
        }
        if self.given.os == Some(true) {
            write!(f, " --os")?;
        }
        if self.given.bucket == Some(true) { write!(f, " --bucket") } else { Ok(()) }
    }
}

/// A half-open range to draw a value from.
#[derive(Clone, Copy, Debug)]
pub(super) struct DrawRange {
    /// The smallest value.
    pub(super) min: u32,
    /// The number of values.
    pub(super) span: u32,
}

impl DrawRange {
    /// Creates the range `min..min + span`.
    const fn new(min: u32, span: u32) -> Self {
        Self { min, span }
    }
}

/// The parameter ranges for a world size.
#[derive(Clone, Copy, Debug)]
pub(super) struct SizeRanges {
    /// Partitions shared by all clients.
    pub(super) parts: DrawRange,
    /// Groups that commit offsets.
    pub(super) groups: DrawRange,
    /// The transaction timeout, in ms.
    pub(super) timeout_ms: DrawRange,
    /// Producers.
    pub(super) producers: DrawRange,
    /// Transactions per producer.
    pub(super) transactions: DrawRange,
    /// A late marker is sent after one in this many transactions.
    pub(super) late_markers: u32,
    /// One in this many producers shares the transactional id of the previous one.
    pub(super) shared_ids: u32,
    /// Journal sizes, in bytes.
    pub(super) journal_bytes: [u32; 4],
    /// Batches per non-transactional producer.
    pub(super) sends: DrawRange,
    /// Batches per long transaction.
    pub(super) long: DrawRange,
    /// A consumer's maximum idle time between fetches, in ms.
    pub(super) pace_ms: DrawRange,
    /// The maximum duration of the work phase, in ms.
    pub(super) work_ms: DrawRange,
    /// The multiplier for the idle time of background clients; 1 in a large world.
    pub(super) idle_factor: u64,
}

impl WorldSize {
    /// All sizes.
    pub const ALL: [Self; 3] = [Self::Small, Self::Medium, Self::Large];

    /// Returns the name used in files and on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Small => "small",
            Self::Medium => "medium",
            Self::Large => "large",
        }
    }

    /// Parses a size name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|size| size.name() == name)
    }

    /// Chooses a size, unless one is given. The choice log records it in both cases.
    pub(super) fn draw(choices: &mut ChoiceSource, given: Option<Self>) -> Self {
        let picked = match given {
            None => choices.below(Label::WorldSize, 32),
            Some(Self::Small) => choices.force(Label::WorldSize, 32, 0),
            Some(Self::Medium) => choices.force(Label::WorldSize, 32, 25),
            Some(Self::Large) => choices.force(Label::WorldSize, 32, 31),
        };
        match picked {
            0..=24 => Self::Small,
            25..=30 => Self::Medium,
            _ => Self::Large,
        }
    }

    pub(super) const fn scale(self) -> SizeRanges {
        match self {
            Self::Small => SizeRanges {
                parts: DrawRange::new(1, 3),
                groups: DrawRange::new(0, 2),
                timeout_ms: DrawRange::new(1_000, 2_000),
                producers: DrawRange::new(2, 2),
                transactions: DrawRange::new(1, 5),
                late_markers: 3,
                shared_ids: 3,
                journal_bytes: [32_768, 16_384, 16_384, 65_536],
                sends: DrawRange::new(3, 8),
                long: DrawRange::new(20, 40),
                pace_ms: DrawRange::new(50, 400),
                work_ms: DrawRange::new(2_000, 4_000),
                idle_factor: 3,
            },
            Self::Medium => SizeRanges {
                parts: DrawRange::new(1, 4),
                groups: DrawRange::new(0, 3),
                timeout_ms: DrawRange::new(1_000, 4_000),
                producers: DrawRange::new(2, 3),
                transactions: DrawRange::new(3, 8),
                late_markers: 4,
                shared_ids: 3,
                journal_bytes: [32_768, 16_384, 16_384, 65_536],
                sends: DrawRange::new(5, 16),
                long: DrawRange::new(100, 200),
                pace_ms: DrawRange::new(20, 300),
                work_ms: DrawRange::new(6_000, 8_000),
                idle_factor: 2,
            },
            Self::Large => SizeRanges {
                parts: DrawRange::new(1, 4),
                groups: DrawRange::new(0, 3),
                timeout_ms: DrawRange::new(1_500, 4_000),
                producers: DrawRange::new(2, 3),
                transactions: DrawRange::new(6, 14),
                late_markers: 6,
                shared_ids: 4,
                journal_bytes: [65_536, 65_536, 32_768, 16_384],
                sends: DrawRange::new(10, 30),
                long: DrawRange::new(1_000, 1_000),
                pace_ms: DrawRange::new(20, 200),
                work_ms: DrawRange::new(25_000, 1),
                idle_factor: 1,
            },
        }
    }

    /// Chooses the multiplier for fault rates, which compensates for the shorter work phase of
    /// small worlds.
    pub(super) fn draw_intensity(self, choices: &mut ChoiceSource) -> u32 {
        let max = match self {
            Self::Small => 4,
            Self::Medium => 2,
            Self::Large => 1,
        };
        1 + choices.below(Label::WorldSize, max)
    }
}

/// Draws a number from a range.
pub(super) fn draw_in_range(choices: &mut impl Choices, label: Label, range: DrawRange) -> u32 {
    let DrawRange { min, span } = range;
    min + choices.below(label, span)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::WorldPlan;
    use crate::world::run::plan_hash;

    fn size_of(seed: u64) -> WorldSize {
        WorldSize::draw(&mut ChoiceSource::seeded(seed), None)
    }

    #[test]
    fn most_worlds_are_small_and_some_are_large() {
        let mut choices = ChoiceSource::seeded(0);
        let sizes: Vec<_> = (0..3_200).map(|_| WorldSize::draw(&mut choices, None)).collect();
        let count = |size| sizes.iter().filter(|drawn| **drawn == size).count();
        let [small, medium, large] = WorldSize::ALL.map(count);
        assert!(small > 2_300 && (450..750).contains(&medium) && (60..140).contains(&large));
    }

    #[test]
    fn explicit_size_yields_same_plan_as_drawn_size() {
        for seed in 0..50 {
            let plan = |size| {
                let given = WorldOverrides { size, ..WorldOverrides::default() };
                plan_hash(&WorldPlan::draw(&mut ChoiceSource::seeded(seed), given))
            };
            if size_of(seed) == WorldSize::Large {
                assert_eq!(plan(None), plan(Some(WorldSize::Large)), "seed {seed}");
            } else {
                assert_ne!(plan(None), plan(Some(WorldSize::Large)), "seed {seed}");
            }
        }
    }

    #[test]
    fn choice_log_preserves_explicit_size() {
        for size in WorldSize::ALL {
            let mut source = ChoiceSource::seeded(1);
            source.record();
            assert_eq!(WorldSize::draw(&mut source, Some(size)), size);
            let recording = source.take_recording().expect("recording is on");
            assert_eq!(WorldSize::draw(&mut ChoiceSource::recorded(&recording), None), size);
        }
    }

    #[test]
    fn size_round_trips_through_its_name() {
        for size in WorldSize::ALL {
            assert_eq!(WorldSize::from_name(size.name()), Some(size));
        }
        assert_eq!(WorldSize::from_name("huge"), None);
    }
}
