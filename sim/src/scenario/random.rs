//! The `[random]` table, which gives a scenario the random faults of a generated world.

use verdict_faults::{NameError, Spelled, Tool};

use super::format::RandomEntry;
use super::source::{ParseError, ParseResult, number, unknown};
use crate::faults::{Fault, Pacing};
use crate::world::WorldPlan;

/// The number of crashes without a commit after which the clients get time to recover.
pub(super) const CRASHES_IN_A_ROW: u32 = 3;

pub(super) fn faults() -> impl Iterator<Item = Fault> {
    Fault::ALL.iter().copied().filter(|fault| fault.is_in(Tool::Random))
}

/// Returns the place of a fault's rate in a plan.
pub(super) const fn rate_in(plan: &mut WorldPlan, fault: Fault) -> &mut u32 {
    match fault {
        Fault::CrashInTransaction => &mut plan.profile.pacing.transaction_crashes,
        Fault::CrashOnNewPath => &mut plan.profile.pacing.new_path_crashes,
        Fault::MemberStalls => &mut plan.profile.pacing.member_stalls,
        Fault::CheckpointLostWithGap => &mut plan.checkpoint_loss_with_gap,
        _ => &mut plan.profile.rates[fault as usize],
    }
}

pub(crate) fn fault_named(name: &str) -> Result<Fault, String> {
    match Tool::Random.candidates(name).as_deref() {
        Ok([Spelled { fault, arguments: "" }]) => Ok(*fault),
        Ok(_) | Err(NameError::Unknown(_)) => {
            Err(unknown("random fault", name, Tool::Random.names()))
        }
        Err(error) => Err(error.to_string()),
    }
}

pub(super) fn apply(entry: &RandomEntry, plan: &mut WorldPlan) -> ParseResult<()> {
    plan.idle_factor = number(entry.idle_factor.as_ref(), 1, 1..=100)?;
    if entry.commits.is_some() {
        plan.profile.pacing = Pacing {
            commits: number(entry.commits.as_ref(), 1, 1..=10_000)?,
            events: number(entry.events.as_ref(), 0, 1..=1_000_000)?,
            crashes_in_a_row: number(entry.crashes_in_a_row.as_ref(), CRASHES_IN_A_ROW, 1..=100)?,
            starts_calm: entry.after_first_commit.as_ref().is_some_and(|flag| *flag.get_ref()),
            ..Pacing::NONE
        };
    } else {
        const MESSAGE: &str = "this key needs `commits`";
        let limits = entry.events.iter().chain(&entry.crashes_in_a_row);
        let calm = entry.after_first_commit.iter().map(|key| ParseError::at(key, MESSAGE));
        limits.map(|key| ParseError::at(key, MESSAGE)).chain(calm).next().map_or(Ok(()), Err)?;
    }
    for (name, rate) in &entry.faults {
        let fault = fault_named(name.get_ref()).map_err(|message| ParseError::at(name, message))?;
        if *rate_in(plan, fault) > 0 {
            return Err(ParseError::at(name, format!("`{}` already has a rate", fault.name())));
        }
        let is_clustered = plan.brokers.bucket || plan.brokers.count > 1;
        if fault.row().rate.is_clustered && !is_clustered {
            return Err(ParseError::at(name, "this fault needs several brokers or a bucket"));
        }
        // A lease allows for no more drift than that.
        let most = if fault == Fault::ClockDrift { fault.row().rate.most } else { 10_000 };
        *rate_in(plan, fault) = number(Some(rate), 1, 1..=most)?;
    }
    Ok(())
}
