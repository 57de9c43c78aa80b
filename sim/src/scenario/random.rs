//! The `[random]` table, which gives a scenario the random faults of a generated world.

use super::format::RandomEntry;
use super::source::{ParseError, ParseResult, number, resolve};
use crate::faults::choices::Label;
use crate::faults::{Fault, Pacing};
use crate::world::Plan;

/// The number of crashes without a commit after which the clients get time to recover.
pub(super) const CRASHES_IN_A_ROW: u32 = 3;

/// The place of a rate in a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rate {
    Of(Fault),
    TransactionCrashes,
    NewPathCrashes,
    MemberStalls,
    CheckpointLostWithGap,
}

/// A kind of fault in `random.faults`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RandomKind {
    pub(crate) name: &'static str,
    rate: Rate,
    /// The choice that decides whether it fires. A fault without one lasts for the whole run.
    pub(crate) label: Option<Label>,
}

const fn kind(name: &'static str, fault: Fault, label: Label) -> RandomKind {
    RandomKind { name, rate: Rate::Of(fault), label: Some(label) }
}

const fn aimed(name: &'static str, rate: Rate, label: Label) -> RandomKind {
    RandomKind { name, rate, label: Some(label) }
}

pub(crate) const KINDS: [RandomKind; 40] = [
    kind("request-lost", Fault::RequestLost, Label::RequestLost),
    kind("response-lost", Fault::ResponseLost, Label::ResponseLost),
    kind("request-delayed", Fault::RequestDelayed, Label::RequestDelayed),
    kind("response-delayed", Fault::ResponseDelayed, Label::ResponseDelayed),
    kind("request-duplicated", Fault::RequestRepeated, Label::RequestRepeated),
    kind("crash", Fault::Crash, Label::Crash),
    kind("crash-in-recovery", Fault::CrashAgain, Label::CrashAgain),
    aimed("crash-in-transaction", Rate::TransactionCrashes, Label::CrashAtMark),
    aimed("crash-on-new-path", Rate::NewPathCrashes, Label::CrashAtMark),
    kind("shutdown", Fault::Stopped, Label::Stop),
    kind("upgrade", Fault::Upgraded, Label::Upgrade),
    kind("broker-paused", Fault::NodePaused, Label::NodePaused),
    kind("client-crash", Fault::ClientDies, Label::ClientDies),
    kind("client-paused", Fault::ClientPaused, Label::ClientPaused),
    aimed("member-stalls", Rate::MemberStalls, Label::MemberStalls),
    kind("clock-jump", Fault::ClockJump, Label::ClockJumps),
    kind("write-fails", Fault::WriteFails, Label::WriteFails),
    kind("sync-fails", Fault::SyncFails, Label::SyncFails),
    kind("read-fails", Fault::ReadFails, Label::ReadFails),
    kind("disk-full", Fault::DiskFull, Label::DiskFull),
    kind("disk-stalls", Fault::DiskStalls, Label::DiskStalls),
    kind("derived-file-damaged", Fault::DerivedDamaged, Label::DerivedDamaged),
    kind("newer-record", Fault::NewerRecord, Label::NewerRecord),
    kind("corruption", Fault::Rot, Label::Rot),
    kind("checkpoint-lost", Fault::CheckpointLost, Label::CheckpointLost),
    aimed("checkpoint-lost-with-gap", Rate::CheckpointLostWithGap, Label::CheckpointLost),
    kind("shadow-recovery", Fault::Shadow, Label::Shadow),
    kind("long-outage", Fault::LongOutage, Label::LongOutage),
    kind("leader-change", Fault::LeaderMoves, Label::LeaderMoves),
    kind("leader-update-late", Fault::NewsLate, Label::NewsLate),
    kind("peer-message-lost", Fault::PeerLost, Label::PeerLost),
    kind("peer-request-delayed", Fault::PeerDelayed, Label::PeerDelayed),
    kind("peer-response-slow", Fault::PeerSlow, Label::PeerSlow),
    kind("network-partition", Fault::PeersCut, Label::PeersCut),
    kind("bucket-request-delayed", Fault::ConfirmDelayed, Label::ConfirmDelayed),
    kind("bucket-fails", Fault::BucketFails, Label::BucketFails),
    kind("bucket-unreachable", Fault::BucketCut, Label::BucketCut),
    kind("permanent-fault", Fault::Permanent, Label::Permanent),
    RandomKind { name: "bucket-slow", rate: Rate::Of(Fault::BucketSlow), label: None },
    RandomKind { name: "clock-drift", rate: Rate::Of(Fault::ClockDrift), label: None },
];

impl RandomKind {
    pub(crate) fn named(name: &str) -> Option<Self> {
        KINDS.into_iter().find(|kind| kind.name == name)
    }

    pub(super) const fn rate_in(self, plan: &Plan) -> u32 {
        match self.rate {
            Rate::Of(fault) => plan.profile.rate(fault),
            Rate::TransactionCrashes => plan.profile.pacing.transaction_crashes,
            Rate::NewPathCrashes => plan.profile.pacing.new_path_crashes,
            Rate::MemberStalls => plan.profile.pacing.member_stalls,
            Rate::CheckpointLostWithGap => plan.holes_rot,
        }
    }

    pub(super) const fn set(self, plan: &mut Plan, rate: u32) {
        match self.rate {
            Rate::Of(fault) => plan.profile.set(fault, rate),
            Rate::TransactionCrashes => plan.profile.pacing.transaction_crashes = rate,
            Rate::NewPathCrashes => plan.profile.pacing.new_path_crashes = rate,
            Rate::MemberStalls => plan.profile.pacing.member_stalls = rate,
            Rate::CheckpointLostWithGap => plan.holes_rot = rate,
        }
    }

    /// Returns the highest rate that a generated world has.
    pub(crate) const fn highest_rate(self) -> u32 {
        match self.rate {
            Rate::Of(fault) => fault.highest_rate(),
            Rate::TransactionCrashes => 5_000,
            Rate::NewPathCrashes => 1_500,
            Rate::MemberStalls => 9_000,
            Rate::CheckpointLostWithGap => 8_000,
        }
    }
}

pub(super) fn apply(entry: &RandomEntry, plan: &mut Plan) -> ParseResult<()> {
    plan.leisure = number(entry.idle_factor.as_ref(), 1, 1..=100)?;
    if entry.commits.is_some() {
        plan.profile.pacing = Pacing {
            commits: number(entry.commits.as_ref(), 1, 1..=10_000)?,
            events: number(entry.events.as_ref(), 0, 1..=1_000_000)?,
            crashes_in_a_row: number(entry.crashes_in_a_row.as_ref(), CRASHES_IN_A_ROW, 1..=100)?,
            starts_calm: entry.after_first_commit.as_ref().is_some_and(|it| *it.get_ref()),
            ..Pacing::NONE
        };
    } else {
        const MESSAGE: &str = "this key needs `commits`";
        let limits = entry.events.iter().chain(&entry.crashes_in_a_row);
        let calm = entry.after_first_commit.iter().map(|key| ParseError::at(key, MESSAGE));
        limits.map(|key| ParseError::at(key, MESSAGE)).chain(calm).next().map_or(Ok(()), Err)?;
    }
    for (name, rate) in &entry.faults {
        let kind = resolve("random fault", name, KINDS.map(|kind| (kind.name, kind)))?;
        let is_clustered = plan.brokers.bucket || plan.brokers.count > 1;
        if matches!(kind.rate, Rate::Of(fault) if fault.is_between_brokers()) && !is_clustered {
            return Err(ParseError::at(name, "this fault needs several brokers or a bucket"));
        }
        // A lease allows for no more drift than that.
        let most =
            if kind.rate == Rate::Of(Fault::ClockDrift) { kind.highest_rate() } else { 10_000 };
        kind.set(plan, number(Some(rate), 1, 1..=most)?);
    }
    Ok(())
}
