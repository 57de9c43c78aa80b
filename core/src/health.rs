//! The health of a broker, from which a driver derives its health checks, metrics and alerts.

use verdict_store::WriteProblem;

/// A condition that needs attention if it lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HealthProblem {
    /// A sync, or a synced write to the journal, has failed. Only a restart cures this.
    StorageFailed,
    /// Writes fail for lack of space, or there is too little to take partitions back.
    DiskFull,
    /// Writes keep failing for another reason.
    DiskFailing,
    /// Stored data is corrupt or missing.
    CorruptData,
    /// The broker is not a member of its cluster.
    NotJoined,
    /// The broker has not written to its journal in the bucket for a lease.
    BucketUnreachable,
    /// A change to the cluster's metadata has not been written for several leases.
    MetadataStalled,
    /// A takeover has not completed for several leases.
    TakeoverStalled,
    /// Another broker cannot reach this one.
    Unreachable,
    /// This broker cannot reach another one.
    PeerUnreachable,
    /// The broker has given up its partitions, and does not take any yet.
    Isolated,
    /// A limit on state rejects new producers, transactional ids, groups or transactions.
    StateLimit,
    /// Commits wait for a synchronous standby of the database.
    StandbyUnavailable,
    /// The database acknowledges commits without a synchronous standby.
    SingleCopy,
    /// A marker of a decided transaction has been failing for several leases.
    MarkersStalled,
}

pub(crate) const fn of_writes(problem: WriteProblem) -> HealthProblem {
    match problem {
        WriteProblem::Failed => HealthProblem::StorageFailed,
        WriteProblem::DiskFull => HealthProblem::DiskFull,
        WriteProblem::DiskFailing => HealthProblem::DiskFailing,
    }
}

impl HealthProblem {
    /// All problems, the most severe first.
    pub const ALL: &[Self] = &[
        Self::StorageFailed,
        Self::DiskFull,
        Self::DiskFailing,
        Self::CorruptData,
        Self::NotJoined,
        Self::BucketUnreachable,
        Self::StandbyUnavailable,
        Self::MetadataStalled,
        Self::TakeoverStalled,
        Self::MarkersStalled,
        Self::Unreachable,
        Self::PeerUnreachable,
        Self::Isolated,
        Self::StateLimit,
        Self::SingleCopy,
    ];

    /// Returns the name of the problem in metrics and logs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::StorageFailed => "storage_failed",
            Self::DiskFull => "disk_full",
            Self::DiskFailing => "disk_failing",
            Self::CorruptData => "corrupt_data",
            Self::NotJoined => "not_joined",
            Self::BucketUnreachable => "bucket_unreachable",
            Self::MetadataStalled => "metadata_stalled",
            Self::TakeoverStalled => "takeover_stalled",
            Self::MarkersStalled => "markers_stalled",
            Self::Unreachable => "unreachable",
            Self::PeerUnreachable => "peer_unreachable",
            Self::Isolated => "isolated",
            Self::StateLimit => "state_limit",
            Self::StandbyUnavailable => "standby_unavailable",
            Self::SingleCopy => "single_copy",
        }
    }

    /// Describes the problem for an operator.
    #[must_use]
    pub const fn description(self) -> &'static str {
        match self {
            Self::StorageFailed => {
                "a write to the disk has failed, and the broker rejects writes until it is restarted"
            }
            Self::DiskFull => "the disk is full",
            Self::StandbyUnavailable => {
                "commits wait for a synchronous standby of PostgreSQL; start one, or check its replication"
            }
            Self::SingleCopy => {
                "PostgreSQL has no synchronous standby, so a failover can lose acknowledged records"
            }
            Self::DiskFailing => "writes to the disk keep failing",
            Self::CorruptData => "stored data is corrupt or missing",
            Self::NotJoined => "the broker has not joined its cluster",
            Self::BucketUnreachable => "the broker cannot write its journal to the bucket",
            Self::MetadataStalled => "the broker cannot write the cluster metadata to the bucket",
            Self::TakeoverStalled => {
                "the broker cannot read the logs of its new partitions from the bucket"
            }
            Self::MarkersStalled => {
                "the markers of a decided transaction keep failing, so read_committed consumers cannot advance"
            }
            Self::Unreachable => "another broker cannot reach this broker's advertised address",
            Self::PeerUnreachable => "this broker cannot reach another broker",
            Self::Isolated => {
                "the broker leads no partitions until it has been healthy for a while"
            }
            Self::StateLimit => {
                "the broker rejects new state; raise the verdict.memory setting that its log names"
            }
        }
    }
}

/// The health of a broker at one point in time. The default has no problem and is not ready.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// One bit for each [`HealthProblem`].
    problems: u16,
    pub(crate) is_ready: bool,
    pub(crate) is_drained: bool,
}

impl Health {
    #[doc(hidden)]
    pub const fn set(&mut self, problem: HealthProblem, applies: bool) {
        if applies {
            self.problems |= 1 << problem as u16;
        }
    }

    /// Returns whether the broker has this problem.
    #[must_use]
    pub const fn has(self, problem: HealthProblem) -> bool {
        self.problems & (1 << problem as u16) != 0
    }

    /// Returns the broker's problems, the most severe first.
    pub fn problems(self) -> impl Iterator<Item = HealthProblem> {
        HealthProblem::ALL.iter().copied().filter(move |problem| self.has(*problem))
    }

    /// Returns whether new clients should be sent to this broker, once it has started. A broker with
    /// a problem stays ready if no other broker could serve them better.
    #[must_use]
    pub const fn is_ready(self) -> bool {
        self.is_ready
    }

    /// Returns whether an operator wants this clustered broker to lead no partitions.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_drained(self) -> bool {
        self.is_drained
    }

    /// Returns `false` if only a restart can cure the broker.
    #[must_use]
    pub const fn is_live(self) -> bool {
        !self.has(HealthProblem::StorageFailed)
    }
}
