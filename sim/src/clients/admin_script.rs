//! The operations of an admin client in a scenario.

use crate::history::PartitionNumber;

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
    /// Waits until this simulated time, in milliseconds.
    Until(u64),
}

impl AdminOp {
    /// Parses `create-topic`, `delete-topic`, `write`, `delete-records p0 4` or `until 500`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        Some(match text.split_whitespace().collect::<Vec<_>>()[..] {
            ["create-topic"] => Self::CreateTopic,
            ["delete-topic"] => Self::DeleteTopic,
            ["write"] => Self::Write,
            ["delete-records", part, offset] => Self::DeleteRecords {
                part: part.strip_prefix('p')?.parse().ok()?,
                offset: offset.parse().ok()?,
            },
            ["until", ms] => Self::Until(ms.parse().ok()?),
            _ => return None,
        })
    }
}
