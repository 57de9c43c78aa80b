//! The broker's timer queue.

use verdict_collections::ChunkSet;

use crate::io::RequestId;
use crate::outstanding::OutstandingWork;
use crate::time::Timestamp;
use crate::types::{PartitionId, ProducerId};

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
    /// Tries again to create the declared topics.
    CreateDeclaredTopics,
    /// Expires idle producer ids (`producer.id.expiration.ms`), starting at this one or at the first.
    ExpireProducers(Option<(PartitionId, ProducerId)>),
    /// Expires committed offsets (`offsets.retention.minutes`).
    ExpireOffsets,
    /// Removes expired delegation tokens (`delegation.token.expiry.check.interval.ms`).
    ExpireTokens,
    /// Searches for a log to clean (`log.cleaner.backoff.ms`).
    Clean,
    /// Enforces retention on the logs that sort after this one.
    Retention(Option<PartitionId>),
    /// Lets the scrubber read more.
    Scrub,
    /// Retries the load of a coordinator's log after a failed read.
    Load(PartitionId),
    /// Deletes a log whose deletion failed, or whose load was cancelled.
    DeleteLog(PartitionId),
    /// Starts a snapshot of the metadata log.
    MetadataSnapshot,
    /// Deletes obsolete records of `__share_group_state`, starting at this partition.
    PruneShareState(i32),
}

/// All timers, ordered by deadline, so that a tick visits only the expired ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct BrokerTimerQueue {
    due: ChunkSet<(Timestamp, BrokerTimer)>,
    /// Most requests set and cancel a deadline, so these have small entries of their own.
    deadlines: ChunkSet<(Timestamp, RequestId)>,
}

impl BrokerTimerQueue {
    pub(crate) fn set(&mut self, at: Timestamp, timer: BrokerTimer) {
        match timer {
            BrokerTimer::Deadline(id) => self.deadlines.insert((at, id)),
            _ => self.due.insert((at, timer)),
        };
    }

    pub(crate) fn cancel(&mut self, at: Timestamp, timer: BrokerTimer) {
        match timer {
            BrokerTimer::Deadline(id) => self.deadlines.remove(&(at, id)),
            _ => self.due.remove(&(at, timer)),
        };
    }

    /// Brings a periodic timer forward, if it is set for a later time.
    pub(super) fn run_by(&mut self, at: Timestamp, timer: BrokerTimer) {
        if let Some(&(later, _)) = self.due.iter().find(|(due, other)| *other == timer && *due > at)
        {
            self.cancel(later, timer);
            self.set(at, timer);
        }
    }

    pub(crate) fn next(&self) -> Option<Timestamp> {
        Timestamp::earliest(&[
            self.due.first().map(|(at, _)| *at),
            self.deadlines.first().map(|(at, _)| *at),
        ])
    }

    /// Removes and returns one timer that has expired at `now`.
    pub(crate) fn pop(&mut self, now: Timestamp) -> Option<BrokerTimer> {
        let next = self.next().filter(|at| *at <= now)?;
        if self.deadlines.first().is_some_and(|(at, _)| *at == next) {
            return self.deadlines.pop_first().map(|(_, id)| BrokerTimer::Deadline(id));
        }
        self.due.pop_first().map(|(_, timer)| timer)
    }

    pub(super) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("request timers", self.deadlines.len());
        let mut periodic = alloc::vec::Vec::new();
        for (_, timer) in &self.due {
            let kind = match timer {
                BrokerTimer::Deadline(_) | BrokerTimer::VerifyAgain(_) => "request timers",
                BrokerTimer::CreateLogs
                | BrokerTimer::Import(_)
                | BrokerTimer::Boot
                | BrokerTimer::CreateDeclaredTopics
                | BrokerTimer::Load(_)
                | BrokerTimer::DeleteLog(_) => "retry timers",
                _ if periodic.contains(&core::mem::discriminant(timer)) => {
                    "duplicate timers of a periodic task"
                }
                _ => {
                    periodic.push(core::mem::discriminant(timer));
                    continue;
                }
            };
            work.add(kind, 1);
        }
    }

    pub(crate) fn has_retry(&self, at: Timestamp, id: RequestId) -> bool {
        self.due.contains(&(at, BrokerTimer::VerifyAgain(id)))
    }

    pub(crate) fn has_deadline(&self, at: Timestamp, id: RequestId) -> bool {
        self.deadlines.contains(&(at, id))
    }
}
