//! The faults that are enabled in a seed's world, and their rates.
//!
//! This is swarm testing: every seed enables a random subset of the faults, with random rates. A
//! fault that is always enabled would hide bugs that appear only without it.

use super::choices::{Choices, Label};
use super::{Fault, Pacing};

/// The fault rates of one seed, per 10,000. A rate of 0 disables the fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultProfile {
    pub(crate) rates: [u32; Fault::ALL.len()],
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
        for &fault in Fault::ALL {
            let rate = fault.row().rate;
            if !rate.is_clustered
                && rate.rarity > 0
                && choices.below(Label::FaultOn, rate.rarity) == 1
            {
                profile.set_rate(fault, 1 + choices.below(Label::FaultRate, rate.most));
            }
        }
        profile
    }

    /// Also draws a subset of the inter-broker faults.
    pub(crate) fn draw_between_brokers(&mut self, choices: &mut impl Choices) {
        for &fault in Fault::ALL.iter().filter(|fault| fault.row().rate.is_clustered) {
            // Enable leader changes more often, because a cluster without them tests little.
            let odds = if fault == Fault::MoveLeader { 4 } else { 2 };
            if choices.below(Label::ClusterFault, odds) > 0 {
                self.set_rate(fault, 1 + choices.below(Label::ClusterFault, fault.row().rate.most));
            }
        }
    }

    /// Returns the rate of a fault, per 10,000.
    #[must_use]
    pub const fn rate_of(&self, fault: Fault) -> u32 {
        if self.suspends_outages && fault.row().rate.starts_outage {
            0
        } else {
            self.rates[fault as usize]
        }
    }

    /// Decides whether a fault fires at this opportunity.
    #[inline]
    pub(crate) fn fires(&self, fault: Fault, choices: &mut impl Choices) -> bool {
        let rate = self.rate_of(fault);
        rate > 0
            && choices.chance(fault.row().rate.label.expect("the fault has opportunities"), rate)
    }

    /// Sets the rate of a fault, per 10,000.
    pub const fn set_rate(&mut self, fault: Fault, rate: u32) {
        self.rates[fault as usize] = rate;
    }

    /// Multiplies the per-operation rates by `times`, to compensate for a world with fewer
    /// operations.
    pub(crate) fn intensify(&mut self, times: u32) {
        for &fault in Fault::ALL {
            let Some(most) = fault.row().rate.most_scaled else { continue };
            let rate = self.rates[fault as usize];
            self.set_rate(fault, rate.max((rate * times).min(most)));
        }
    }

    /// Returns the enabled faults with their rates.
    pub(crate) fn enabled(&self) -> impl Iterator<Item = (Fault, u32)> + '_ {
        Fault::ALL.iter().map(|&fault| (fault, self.rate_of(fault))).filter(|&(_, rate)| rate > 0)
    }
}
