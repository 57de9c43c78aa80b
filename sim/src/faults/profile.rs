//! The faults that are enabled in a seed's world, and their rates.
//!
//! This is swarm testing: every seed enables a random subset of the faults, with random rates. A
//! fault that is always enabled would hide bugs that appear only without it.

use super::Pacing;
use super::choices::{Choices, Label};

macro_rules! faults {
    ($($(#[$doc:meta])* $name:ident = $text:literal, most $most:literal;)*) => {
        /// A kind of fault.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        pub enum Fault { $($(#[$doc])* $name,)* }

        impl Fault {
            /// All faults, in the order of their discriminants.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// Returns the name used in reports.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }

            /// Returns the highest rate that a seed may draw, per 10,000.
            const fn most(self) -> u32 {
                match self { $(Self::$name => $most,)* }
            }
        }
    };
}

faults! {
    /// A request is lost and its connection is closed.
    RequestLost = "request lost", most 400;
    /// A request arrives, but its connection is closed before the response.
    ResponseLost = "response lost", most 500;
    /// A request is delayed beyond its sender's timeout.
    RequestDelayed = "request delayed", most 300;
    /// A request that the protocol protects against duplication arrives twice, the second time on
    /// another connection.
    RequestRepeated = "request repeated", most 200;
    /// A response is delayed beyond its receiver's timeout.
    ResponseDelayed = "response delayed", most 200;
    /// A node crashes between two outputs. The rate is per input.
    Crash = "crash", most 120;
    /// A node crashes again during recovery.
    CrashAgain = "crash in recovery", most 5_000;
    /// A node is shut down cleanly and restarted. The rate is per input.
    Stopped = "node stopped", most 8;
    /// A node restarts with a static transaction.version of 2, which only a new cluster may adopt.
    /// The rate is per restart.
    Upgraded = "upgraded", most 8_000;
    /// A node is paused and later resumes.
    NodePaused = "node paused", most 20;
    /// A client crashes in the middle of an operation.
    ClientDies = "client dies", most 300;
    /// A client is paused, possibly beyond its transaction timeout, and resumes with its old state.
    ClientPaused = "client paused", most 300;
    /// The wall clock jumps.
    ClockJump = "clock jump", most 30;
    /// A write fails, possibly after being partially applied.
    WriteFails = "write fails", most 60;
    /// A sync fails. The data is lost, but its pages are marked clean.
    SyncFails = "sync fails", most 25;
    /// A read fails.
    ReadFails = "read fails", most 40;
    /// The disk is full for a while.
    DiskFull = "disk full", most 40;
    /// A file operation takes very long.
    DiskStalls = "disk stalls", most 100;
    /// A snapshot or an index is damaged while the node is down. The rate is per restart.
    DerivedDamaged = "derived file damaged", most 5_000;
    /// A superseded record in the transaction log is rewritten to look like one from a future
    /// version. The rate is per restart.
    NewerRecord = "newer record", most 1_000;
    /// A bit in the records is flipped once while the node is down. This destroys the only copy,
    /// which the broker must detect. The rate is per restart.
    Rot = "bit rot", most 10_000;
    /// The checkpoint file, its copy or both are deleted. The rate is per restart.
    CheckpointLost = "checkpoint lost", most 4_000;
    /// Not a fault: a shadow node recovers from the durable data, next to the running node. The
    /// rate is per input.
    Shadow = "shadow recovery", most 30;
    /// A partition's leader changes. The rate is per input.
    LeaderMoves = "leader moves", most 60;
    /// A leader update reaches a broker late, possibly the old leader. The rate is per update.
    NewsLate = "news late", most 8_000;
    /// An inter-broker request or response is lost.
    PeerLost = "peer message lost", most 1_000;
    /// An inter-broker request is delayed beyond its sender's timeout.
    PeerDelayed = "peer message delayed", most 1_000;
    /// The network between two brokers is partitioned for a while, in one or both directions.
    PeersCut = "peers cut", most 400;
    /// A commit is delayed on its way to the store.
    ConfirmDelayed = "confirm delayed", most 200;
    /// A response from another broker is slow, but arrives before the timeout.
    PeerSlow = "peer answer slow", most 6_000;
    /// The bucket reports no result for an operation, or a wrong one.
    BucketFails = "bucket fails", most 600;
    /// A broker cannot reach the bucket for a while. The rate is per operation.
    BucketCut = "bucket cut", most 30;
    /// One crash, pause, full disk or network partition lasts from seconds to hours. The rate is
    /// per outage.
    LongOutage = "long outage", most 5_000;
    /// A broker's monotonic clock is slow by this rate, and stops during some pauses, as on a
    /// suspended machine. A lease allows for up to 9%.
    ClockDrift = "clock drift", most 800;
    /// The bucket has a high latency and a low bandwidth for the whole run. The rate is the
    /// severity.
    BucketSlow = "bucket slow", most 10_000;
    /// One broker stays down or unreachable after the other faults have stopped. The rate is per
    /// run.
    Permanent = "permanent fault", most 10_000;
    /// Not a fault: after the final read, days pass while some clients stay active.
    DaysPass = "days pass", most 1;
    /// Not a fault: at the end of the run, the idle brokers are checked for leaks.
    LeakCheck = "leak check", most 1;
}

impl Fault {
    /// Returns whether the fault needs a cluster.
    pub(crate) const fn is_between_brokers(self) -> bool {
        matches!(
            self,
            Self::LeaderMoves
                | Self::NewsLate
                | Self::PeerLost
                | Self::PeerDelayed
                | Self::PeersCut
                | Self::ConfirmDelayed
                | Self::PeerSlow
                | Self::BucketFails
                | Self::BucketCut
                | Self::ClockDrift
                | Self::BucketSlow
                | Self::Permanent
        )
    }

    /// Returns whether the fault can keep clients from committing for a while.
    const fn starts_outage(self) -> bool {
        matches!(
            self,
            Self::Crash
                | Self::CrashAgain
                | Self::Stopped
                | Self::NodePaused
                | Self::ClientDies
                | Self::ClientPaused
                | Self::RequestDelayed
                | Self::ResponseDelayed
                | Self::WriteFails
                | Self::SyncFails
                | Self::DiskFull
                | Self::DiskStalls
                | Self::LeaderMoves
                | Self::PeerDelayed
                | Self::PeersCut
                | Self::BucketCut
                | Self::BucketFails
        )
    }

    /// Returns the upper limit for a rate that is scaled up. The limit for crashes is lower,
    /// because a node that crashes constantly makes no progress.
    const fn max_scaled_rate(self) -> u32 {
        match self {
            Self::Crash => 200,
            _ => 4 * self.most(),
        }
    }

    /// Returns whether the rate is per input, request, client operation or disk operation. A
    /// smaller world has fewer of these.
    const fn is_per_operation(self) -> bool {
        !matches!(
            self,
            Self::CrashAgain
                | Self::Upgraded
                | Self::DerivedDamaged
                | Self::NewerRecord
                | Self::Rot
                | Self::CheckpointLost
                | Self::NewsLate
                | Self::LongOutage
                | Self::ClockDrift
                | Self::BucketSlow
                | Self::Permanent
                | Self::DaysPass
                | Self::LeakCheck
        )
    }

    /// Returns the highest rate that a generated world has.
    pub(crate) const fn highest_rate(self) -> u32 {
        if self.is_per_operation() { self.max_scaled_rate() } else { self.most() }
    }

    /// Returns N such that one seed in N enables the fault. Faults that destroy the only copy of
    /// data are rare, because they also end most of the run. So are those that make it long.
    const fn rarity(self) -> u32 {
        match self {
            Self::Rot => 40,
            Self::CheckpointLost | Self::LongOutage | Self::DaysPass => 8,
            Self::Shadow => 4,
            _ => 2,
        }
    }
}

/// The fault rates of one seed, per 10,000. A rate of 0 disables the fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultProfile {
    rates: [u32; Fault::ALL.len()],
    pub(crate) pacing: Pacing,
    /// Whether no outage starts now, so that the clients can recover from the previous ones.
    pub(crate) suspends_outages: bool,
}

impl FaultProfile {
    /// Returns a profile without faults.
    #[must_use]
    pub const fn no_faults() -> Self {
        Self { rates: [0; Fault::ALL.len()], pacing: Pacing::NONE, suspends_outages: false }
    }

    /// Draws a subset of faults and a rate for each.
    pub fn draw(choices: &mut impl Choices) -> Self {
        let mut profile = Self::no_faults();
        for &fault in Fault::ALL.iter().filter(|fault| !fault.is_between_brokers()) {
            if choices.below(Label::FaultOn, fault.rarity()) == 1 {
                let rate = 1 + choices.below(Label::FaultRate, fault.most());
                profile.set(fault, rate);
            }
        }
        profile
    }

    /// Also draws a subset of the inter-broker faults.
    pub fn draw_between_brokers(&mut self, choices: &mut impl Choices) {
        for &fault in Fault::ALL.iter().filter(|fault| fault.is_between_brokers()) {
            // Enable leader changes more often, because a cluster without them tests little.
            let odds = if fault == Fault::LeaderMoves { 4 } else { 2 };
            if choices.below(Label::ClusterFault, odds) > 0 {
                self.set(fault, 1 + choices.below(Label::ClusterFault, fault.most()));
            }
        }
    }

    /// Returns the rate of a fault, per 10,000.
    #[must_use]
    pub const fn rate(&self, fault: Fault) -> u32 {
        if self.suspends_outages && fault.starts_outage() { 0 } else { self.rates[fault as usize] }
    }

    /// Sets the rate of a fault, per 10,000.
    pub const fn set(&mut self, fault: Fault, rate: u32) {
        self.rates[fault as usize] = rate;
    }

    /// Multiplies the per-operation rates by `times`, to compensate for a world with fewer
    /// operations.
    pub fn intensify(&mut self, times: u32) {
        for &fault in Fault::ALL.iter().filter(|fault| fault.is_per_operation()) {
            let rate = self.rates[fault as usize];
            self.set(fault, rate.max((rate * times).min(fault.max_scaled_rate())));
        }
    }

    /// Returns the enabled faults with their rates.
    pub fn on(&self) -> impl Iterator<Item = (Fault, u32)> + '_ {
        Fault::ALL.iter().map(|&fault| (fault, self.rate(fault))).filter(|&(_, rate)| rate > 0)
    }
}
