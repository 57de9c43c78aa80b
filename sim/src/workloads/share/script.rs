//! The operations of a share consumer in a scenario.

use super::model::{ACCEPT, REJECT, RELEASE, RENEW};
use crate::history::PartitionNumber;

/// An operation of a scripted share consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ShareOp {
    /// Fetches until a request succeeds, even if it acquires nothing.
    Fetch(PartitionNumber),
    /// Acknowledges one offset, or all that the last fetch acquired. The request is not retried.
    Acknowledge { kind: i8, offset: Option<i64> },
    /// Sends one heartbeat. A scripted member sends no others once it has an assignment.
    Heartbeat,
    /// Leaves the group.
    Leave,
    /// Closes the connections and forgets the acquired records.
    Crash,
    /// Waits until this time, in milliseconds.
    Until(u64),
}

impl ShareOp {
    pub(crate) const FORMS: [&str; 9] = [
        "fetch pN",
        "accept [OFFSET]",
        "release [OFFSET]",
        "reject [OFFSET]",
        "renew [OFFSET]",
        "heartbeat",
        "leave",
        "crash",
        "until MS",
    ];

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (word, argument) = text.split_once(' ').map_or((text, None), |(a, b)| (a, Some(b)));
        let kind = match (word, argument) {
            ("fetch", Some(part)) => return part.strip_prefix('p')?.parse().ok().map(Self::Fetch),
            ("until", Some(ms)) => return ms.parse().ok().map(Self::Until),
            ("heartbeat", None) => return Some(Self::Heartbeat),
            ("leave", None) => return Some(Self::Leave),
            ("crash", None) => return Some(Self::Crash),
            ("accept", _) => ACCEPT,
            ("release", _) => RELEASE,
            ("reject", _) => REJECT,
            ("renew", _) => RENEW,
            _ => return None,
        };
        let offset = argument.map(str::parse::<u32>).transpose().ok()?;
        Some(Self::Acknowledge { kind, offset: offset.map(i64::from) })
    }
}
