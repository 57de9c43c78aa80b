//! The broker's timer queue.

use alloc::collections::BTreeSet;

use crate::io::RequestId;
use crate::time::Timestamp;
use crate::types::PartitionId;

/// The task to run when a timer expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum BrokerTimer {
    /// The deadline of a request.
    Deadline(RequestId),
    /// Retries a request's verification with the transaction coordinator.
    VerifyAgain(RequestId),
    /// Retries failed log creations.
    CreateLogs,
    /// Retries a failed write of the log of a partition that this broker is about to lead.
    Import(PartitionId),
    /// Retries a failed write of the boot record.
    Boot,
    /// Expires idle producer ids (`producer.id.expiration.ms`).
    ExpireProducers,
    /// Expires committed offsets (`offsets.retention.minutes`).
    ExpireOffsets,
    /// Searches for a log to clean (`log.cleaner.backoff.ms`).
    Clean,
    /// Enforces retention on the logs that sort after this one.
    Retention(Option<PartitionId>),
    /// Lets the scrubber read more.
    Scrub,
    /// Retries the load of a coordinator's log after a failed read.
    Load(PartitionId),
}

/// All timers, ordered by deadline, so that a tick visits only the expired ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct BrokerTimerQueue {
    due: BTreeSet<(Timestamp, BrokerTimer)>,
}

impl BrokerTimerQueue {
    pub(crate) fn set(&mut self, at: Timestamp, timer: BrokerTimer) {
        self.due.insert((at, timer));
    }

    pub(crate) fn cancel(&mut self, at: Timestamp, timer: BrokerTimer) {
        self.due.remove(&(at, timer));
    }

    pub(crate) fn next(&self) -> Option<Timestamp> {
        self.due.first().map(|(at, _)| *at)
    }

    /// Removes and returns one timer that has expired at `now`.
    pub(crate) fn pop(&mut self, now: Timestamp) -> Option<BrokerTimer> {
        if self.next()? > now {
            return None;
        }
        self.due.pop_first().map(|(_, timer)| timer)
    }
}
