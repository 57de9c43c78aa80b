//! The source of all random decisions.

use verdict_faults as table;

#[deprecated]
#[doc(hidden)]
pub use super::former_names::choices::*;
pub use crate::faults::FaultProfile;
use crate::faults::choices as own;
pub use crate::faults::choices::{Choice, ChoiceLog, ChoiceLogError, ChoiceSource, OwnerChoices};

macro_rules! released {
    ($(#[$doc:meta])* $name:ident: $($variant:ident)*) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        #[expect(missing_docs, reason = "the table of faults describes the variants")]
        pub enum $name { $($variant,)* }

        impl $name {
            /// All variants, in the order of their discriminants.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];

            // The table begins with the released variants, because seeds depend on that order.
            const fn own(self) -> table::$name {
                table::$name::ALL[self as usize]
            }

            pub(crate) fn of(own: table::$name) -> Option<Self> {
                Self::ALL.get(own as usize).copied()
            }
        }
    };
}

released! {
    /// A kind of decision.
    Label:
    FaultOn FaultRate Size Property Entropy ClientKind Operation Target Count Decision Think
    ClientDies Away ClientPaused ClientPause Latency DiskLatency RestartDelay RequestLost
    RequestDelayed RequestRepeated ResponseLost ResponseDelayed LongDelay WriteFails SyncFails
    ReadFails DiskStalls DiskStall DiskFull FullCopies FullFor PartialWrite CrashLength CrashSector
    CrashName DerivedDamaged NewerRecord Rot CheckpointLost Damage ClockJumps ClockJump NodePaused
    NodePause Crash CrashOutput CrashAgain CrashInputs Stop Upgrade Shadow Brokers ClusterFault
    LeaderMoves Move News NewsLate PeerLost PeerDelayed PeersCut PeerFate ConfirmDelayed PeerSlow
    ConfirmFate PartialSync WorldSize Asked Placing Durability Death Bystander Later Bucket
    BucketFails BucketCut BucketFate PowerSoon DeathSoon Exam Backup LongOutage OutageLength
    ClockDrift Permanent PermanentKind Days CleanerThreads Recompression Racks DirectIo
    JournalBucket Pacing Encoding CrashAtMark MemberStalls EventBudget Read SharedSyncs EpochBump
}

released! {
    /// A kind of fault.
    Fault:
    RequestLost ResponseLost RequestDelayed RequestRepeated ResponseDelayed Crash CrashAgain Stopped
    Upgraded NodePaused ClientDies ClientPaused ClockJump WriteFails SyncFails ReadFails DiskFull
    DiskStalls DerivedDamaged NewerRecord Rot CheckpointLost Shadow LeaderMoves NewsLate PeerLost
    PeerDelayed PeersCut ConfirmDelayed PeerSlow BucketFails BucketCut LongOutage ClockDrift
    BucketSlow Permanent DaysPass LeakCheck
}

const _: () = assert!(matches!(Label::EpochBump.own(), table::Label::EpochBump));
const _: () = assert!(matches!(Fault::LeakCheck.own(), table::Fault::LeakCheck));

#[rustfmt::skip]
const FAULT_NAMES: [&str; Fault::ALL.len()] = [
    "request lost", "response lost", "request delayed", "request repeated", "response delayed",
    "crash", "crash in recovery", "node stopped", "upgraded", "node paused", "client dies",
    "client paused", "clock jump", "write fails", "sync fails", "read fails", "disk full",
    "disk stalls", "derived file damaged", "newer record", "bit rot", "checkpoint lost",
    "shadow recovery", "leader moves", "news late", "peer message lost", "peer message delayed",
    "peers cut", "confirm delayed", "peer answer slow", "bucket fails", "bucket cut", "long outage",
    "clock drift", "bucket slow", "permanent fault", "days pass", "leak check",
];

impl Fault {
    /// Returns a short description.
    #[must_use]
    pub const fn name(self) -> &'static str {
        FAULT_NAMES[self as usize]
    }
}

impl Label {
    /// Returns the name used in choice logs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.own().name()
    }

    /// Returns whether this label decides if a fault fires.
    #[must_use]
    pub const fn is_fault(self) -> bool {
        self.own().is_fault()
    }

    /// Returns the label with this name in choice logs.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::of(table::Label::from_name(name)?)
    }
}

/// The key of a choice stream: a label and its owner.
pub type ChoiceStream = (Label, u16);

/// A source of decisions.
pub trait Choices {
    /// Returns a number below `n`, or 0 if `n` is 0 or 1.
    fn below(&mut self, label: Label, n: u32) -> u32;

    /// Returns true with a probability of `rate` in 10,000. Draws nothing if the rate is 0.
    fn chance(&mut self, label: Label, rate: u32) -> bool {
        rate > 0 && self.below(label, 10_000) >= 10_000 - rate.min(10_000)
    }

    /// Returns a number from `low` to `high` inclusive. `low` is the default.
    fn between(&mut self, label: Label, low: u64, high: u64) -> u64 {
        low + u64::from(self.below(label, options(low, high)))
    }

    /// Returns the streams of the simulator's own source. Another takes the default for a later label.
    #[doc(hidden)]
    fn streams(&mut self) -> Option<OwnerChoices<'_>> {
        None
    }
}

fn options(low: u64, high: u64) -> u32 {
    u32::try_from(high.saturating_sub(low)).unwrap_or(u32::MAX - 1) + 1
}

impl<T: Choices> own::Choices for T {
    fn below(&mut self, label: table::Label, n: u32) -> u32 {
        match self.streams() {
            Some(OwnerChoices { source, owner }) => source.pick((label, owner), n),
            None => Label::of(label).map_or(0, |label| Choices::below(self, label, n)),
        }
    }

    fn chance(&mut self, label: table::Label, rate: u32) -> bool {
        match self.streams() {
            Some(OwnerChoices { source, owner }) => source.fires((label, owner), rate),
            None => Label::of(label).is_some_and(|label| Choices::chance(self, label, rate)),
        }
    }

    fn between(&mut self, label: table::Label, low: u64, high: u64) -> u64 {
        match self.streams() {
            Some(OwnerChoices { source, owner }) => {
                low + u64::from(source.pick((label, owner), options(low, high)))
            }
            None => Label::of(label).map_or(low, |label| Choices::between(self, label, low, high)),
        }
    }
}

impl Choices for ChoiceSource {
    fn below(&mut self, label: Label, n: u32) -> u32 {
        own::Choices::below(self, label.own(), n)
    }

    fn chance(&mut self, label: Label, rate: u32) -> bool {
        own::Choices::chance(self, label.own(), rate)
    }

    #[inline]
    fn streams(&mut self) -> Option<OwnerChoices<'_>> {
        Some(self.of(0))
    }
}

impl Choices for OwnerChoices<'_> {
    fn below(&mut self, label: Label, n: u32) -> u32 {
        own::Choices::below(self, label.own(), n)
    }

    fn chance(&mut self, label: Label, rate: u32) -> bool {
        own::Choices::chance(self, label.own(), rate)
    }

    #[inline]
    fn streams(&mut self) -> Option<OwnerChoices<'_>> {
        Some(self.source.of(self.owner))
    }
}

impl ChoiceSource {
    /// Uses `picked` instead of drawing, and records it in the world's stream.
    pub fn decide(&mut self, label: Label, n: u32, picked: u32) -> u32 {
        self.force(label.own(), n, picked)
    }
}

impl ChoiceLog {
    /// Appends a choice to its stream.
    pub fn push(&mut self, (label, owner): ChoiceStream, choice: Choice) {
        self.append((label.own(), owner), choice);
    }

    /// Returns the streams of the released labels, with their choices.
    pub fn lanes(&self) -> impl Iterator<Item = (ChoiceStream, &Vec<Choice>)> {
        self.streams()
            .filter_map(|((label, owner), choices)| Some(((Label::of(label)?, owner), choices)))
    }

    /// Returns the choices of one stream.
    #[must_use]
    pub fn lane(&self, (label, owner): ChoiceStream) -> &[Choice] {
        self.stream((label.own(), owner))
    }

    /// Sets the choices of one stream.
    pub fn set_lane(&mut self, (label, owner): ChoiceStream, choices: Vec<Choice>) {
        self.set_stream((label.own(), owner), choices);
    }
}

impl FaultProfile {
    /// Returns the rate of a fault, per 10,000.
    #[must_use]
    pub const fn rate(&self, fault: Fault) -> u32 {
        self.rate_of(fault.own())
    }

    /// Sets the rate of a fault, per 10,000.
    pub const fn set(&mut self, fault: Fault, rate: u32) {
        self.set_rate(fault.own(), rate);
    }

    /// Returns the enabled faults with their rates.
    pub fn on(&self) -> impl Iterator<Item = (Fault, u32)> + '_ {
        self.enabled().filter_map(|(fault, rate)| Some((Fault::of(fault)?, rate)))
    }
}
