//! The operations of an admin client in a scenario.

use crate::history::PartitionNumber;
use crate::requests::{DOWNGRADE, UPGRADE};

/// One operation of a scripted admin client. The client waits for each response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AdminOp {
    /// Creates the side topic.
    CreateTopic,
    /// Deletes the side topic.
    DeleteTopic,
    /// Writes one record to each partition of the side topic.
    Write,
    /// Deletes the records of a partition of the main topic, below an offset.
    DeleteRecords { part: PartitionNumber, offset: u32 },
    /// Adds a partition to the main topic, which begins with one less for each of these operations.
    AddPartition,
    /// Commits an offset of the side topic for the side group.
    CommitOffset,
    /// Deletes the side group.
    DeleteGroup,
    /// Raises or lowers `transaction.version`.
    SetLevel { level: i16, upgrade_type: i8 },
    /// Sets `share.auto.offset.reset` of the share group to `latest`.
    ResetShareToLatest,
    /// Sets `share.record.lock.duration.ms` of the share group.
    SetShareLock { ms: u32 },
    /// Waits until this simulated time, in milliseconds.
    Until(u64),
}

impl AdminOp {
    pub(crate) const FORMS: [&str; 11] = [
        "create-topic",
        "delete-topic",
        "write",
        "delete-records pN OFFSET",
        "add-partition",
        "commit-offset",
        "delete-group",
        "upgrade|downgrade LEVEL",
        "share-from-latest",
        "share-lock MS",
        "until MS",
    ];

    pub(crate) fn parse(text: &str) -> Option<Self> {
        Some(match text.split_whitespace().collect::<Vec<_>>()[..] {
            ["create-topic"] => Self::CreateTopic,
            ["delete-topic"] => Self::DeleteTopic,
            ["write"] => Self::Write,
            ["delete-records", part, offset] => Self::DeleteRecords {
                part: part.strip_prefix('p')?.parse().ok()?,
                offset: offset.parse().ok()?,
            },
            ["add-partition"] => Self::AddPartition,
            ["commit-offset"] => Self::CommitOffset,
            ["delete-group"] => Self::DeleteGroup,
            [direction @ ("upgrade" | "downgrade"), level @ ("0" | "1" | "2")] => Self::SetLevel {
                level: level.parse().ok()?,
                upgrade_type: if direction == "upgrade" { UPGRADE } else { DOWNGRADE },
            },
            ["share-from-latest"] => Self::ResetShareToLatest,
            ["share-lock", ms] => Self::SetShareLock { ms: ms.parse().ok()? },
            ["until", ms] => Self::Until(ms.parse().ok()?),
            _ => return None,
        })
    }
}
