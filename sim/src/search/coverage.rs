//! Lists the coverage marks that random worlds are not expected to hit, with the reason for each.

use verdict_core::marks::Mark;

/// The kind of run that must hit a coverage mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReachedBy {
    /// Random worlds hit the mark, so a long exploration fails if they do not.
    RandomWorlds,
    /// Random worlds rarely or never hit the mark, for the given reason. A scenario must hit it.
    Scenario(&'static str),
    /// No simulated run has to hit the mark, for the given reason.
    NoWorld(&'static str),
}

/// Returns the kind of run that must hit `mark`.
#[must_use]
pub const fn reached_by(mark: Mark) -> ReachedBy {
    match mark {
        Mark::OwnRecordsTooLarge => {
            ReachedBy::NoWorld("it indicates an error, and a run that hits it fails")
        }
        Mark::ConnectionVerifiedByRetry => ReachedBy::NoWorld("no code path has it"),
        Mark::BucketFormatUpgraded => ReachedBy::NoWorld(
            "no broker writes an older format; `older_bucket_is_upgraded_in_the_object_of_the_join` tests it",
        ),
        Mark::ClientMuted => ReachedBy::NoWorld(
            "no simulated client sets a quota; `producer_over_its_quota_is_throttled_and_muted` tests it",
        ),
        Mark::FetchDiverges => ReachedBy::NoWorld(
            "random worlds hit it only about three times in 100,000 seeds, and no scenario does; `diverging_epoch_is_returned_immediately` tests it",
        ),
        Mark::LeadershipMovedAway | Mark::LeadOutdated | Mark::MarkersFellBack => {
            ReachedBy::Scenario("it needs a cluster without a bucket")
        }
        Mark::SequenceConflict => {
            ReachedBy::Scenario("it needs a late batch just after the next AddPartitionsToTxn")
        }
        Mark::StaleMarkerRejected => {
            ReachedBy::Scenario("it needs a classic marker that outlasts its timeout")
        }
        Mark::BucketPiecesMerged => {
            ReachedBy::Scenario("most worlds end before a partition has enough remote segments")
        }
        Mark::SealOnDeletedGround => {
            ReachedBy::Scenario("it needs a seal that is delayed until after a cleanup")
        }
        Mark::SealUnconfirmed => {
            ReachedBy::Scenario("it needs a LIST that lasts until a checkpoint is replaced")
        }
        Mark::ShareDeletionAwaited => {
            ReachedBy::Scenario("it needs a ShareFetch during the PUT of a deletion")
        }
        Mark::CleaningFoundDamage => ReachedBy::Scenario(
            "it needs a corrupt batch in a compacted log that no read has found",
        ),
        Mark::FetchReadAgain => ReachedBy::Scenario(
            "it needs a segment deletion during a Fetch's read of another partition",
        ),
        Mark::RecoverySegmentsSuperseded => ReachedBy::Scenario(
            "it needs the loss of both checkpoints while a closed segment contradicts the journal",
        ),
        _ => ReachedBy::RandomWorlds,
    }
}
