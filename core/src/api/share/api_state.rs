//! The state that the share group APIs keep between requests.

use alloc::vec::Vec;

use verdict_collections::{ChunkMap, ChunkSet};

use super::counters::ShareCounters;
use super::dead_letter_batch::LetterContents;
use crate::broker::BrokerTimerQueue;
use crate::error::ErrorCode;
use crate::group::{GroupId, MemberId};
use crate::io::{ConnId, RequestId};
use crate::outstanding::OutstandingWork;
use crate::share::{ShareKey, SharePartition, StateBatch};
use crate::time::Timestamp;
use crate::types::{Offset, PartitionId, TopicId, TopicPartition};
use crate::wire::Request;

/// The state of the share group APIs.
#[derive(Clone, Debug, Default)]
pub(in crate::api) struct ShareApiState {
    pub(super) sessions: ChunkMap<SessionKey, ShareSession>,
    /// The share partitions that this broker leads and that are in use.
    pub(super) partitions: ChunkMap<RequestId, LeaderState>,
    pub(super) partition_ids: ChunkMap<PartitionId, ChunkMap<GroupId, RequestId>>,
    pub(super) calls: ChunkMap<RequestId, Call>,
    pub(super) tasks: ChunkMap<RequestId, Task>,
    /// The groups whose state a task changes. Each has at most one such task.
    pub(super) changing: ChunkSet<GroupId>,
    /// The groups whose stored state has been checked since the broker started.
    pub(super) verified: ChunkSet<GroupId>,
    pub(super) last_id: u64,
    pub(super) counters: ShareCounters,
}

impl ShareApiState {
    /// Returns a new id for a call, a task or a share partition. Their timers use it, too.
    pub(super) const fn next_id(&mut self) -> RequestId {
        self.last_id += 1;
        RequestId::internal(self.last_id)
    }

    pub(super) fn partition_id(&self, key: &ShareKey) -> Option<RequestId> {
        self.partition_ids.get(&key.partition)?.get(&key.group).copied()
    }

    /// Returns whether the session is open and has had no request after this one.
    pub(super) fn is_last_request(&self, session: &SessionKey, request: RequestId) -> bool {
        self.sessions.get(session).is_some_and(|session| session.request == request)
    }

    pub(in crate::api) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("share sessions", self.sessions.len());
        work.add("share partitions in use", self.partitions.len() + self.partition_ids.len());
        work.add("share group requests between brokers", self.calls.len());
        work.add("share group changes", self.tasks.len() + self.changing.len());
    }

    pub(in crate::api) fn check_invariants(&self, timers: &BrokerTimerQueue) {
        let indexed: usize = self.partition_ids.values().map(ChunkMap::len).sum();
        assert_eq!(indexed, self.partitions.len(), "indexed share partitions");
        for (id, state) in &self.partitions {
            assert_eq!(
                self.partition_id(&state.key),
                Some(*id),
                "a share partition is not indexed"
            );
            let mut writes = 0;
            let mut loads = 0;
            for call in self.calls.values() {
                match &call.purpose {
                    Purpose::Write { id: of, .. } if of == id => writes += 1,
                    Purpose::Load(of) | Purpose::FindStart(of) | Purpose::StoreStart(of, _)
                        if of == id =>
                    {
                        loads += 1;
                    }
                    _ => {}
                }
            }
            assert_eq!(state.writes, writes, "writes of a share partition");
            assert_eq!(usize::from(state.is_loading), loads, "loads of a share partition");
            let Some(delivery) = &state.delivery else { continue };
            delivery.check_invariants(writes);
            if let Some(deadline) = delivery.next_deadline() {
                let expires =
                    state.timer.is_some_and(|at| at <= deadline && timers.has_deadline(at, *id));
                assert!(expires, "an acquisition lock has no timer");
            }
        }
        for group in &self.changing {
            assert!(
                self.tasks.values().any(|task| task.group == *group),
                "no task changes {group}"
            );
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SessionKey {
    pub(super) group: GroupId,
    pub(super) member: MemberId,
}

#[derive(Clone, Debug)]
pub(super) struct ShareSession {
    pub(super) conn: ConnId,
    /// The epoch that the next request must have.
    pub(super) epoch: i32,
    /// The last request. An earlier one that still waits acquires nothing.
    pub(super) request: RequestId,
    pub(super) partitions: ChunkSet<PartitionId>,
}

#[derive(Clone, Debug)]
pub(super) struct LeaderState {
    pub(super) key: ShareKey,
    pub(super) leader_epoch: i32,
    pub(super) state_epoch: i32,
    /// The creation time of the stored state. A coordinator of an earlier release reports none.
    pub(super) created_ms: Option<i64>,
    /// `None` until the state has been loaded.
    pub(super) delivery: Option<SharePartition>,
    /// Whether the state is being loaded, or compared with the stored state. No record is acquired then.
    pub(super) is_loading: bool,
    /// The members whose sessions have the partition.
    pub(super) members: ChunkSet<MemberId>,
    pub(super) writes: usize,
    pub(super) is_writing_dead_letters: bool,
    /// The time from which a fetch first compares the state epoch with the stored one.
    pub(super) check_at: Timestamp,
    pub(super) dead_letter_contents: LetterContents,
    /// The time before which no dead letter is written.
    pub(super) dead_letter_retry: Option<Timestamp>,
    pub(super) timer: Option<Timestamp>,
    /// The size of a record in the last read, from which the next read is sized.
    pub(super) record_bytes: u64,
}

#[derive(Clone, Debug)]
pub(super) enum Destination {
    ShareCoordinator(ShareKey),
    Leader(TopicPartition),
}

/// The recipient of a result. The id is that of a share partition or of a task.
#[derive(Clone, Debug)]
pub(super) enum Purpose {
    Load(RequestId),
    FindStart(RequestId),
    StoreStart(RequestId, Offset),
    Write { id: RequestId, changes: Vec<StateBatch>, waiter: Option<(RequestId, PartitionId)> },
    DeadLetters(RequestId, StateBatch),
    Task(RequestId, PartitionId),
}

/// A request in flight, or between two attempts. Every call ends with a result.
#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) to: Destination,
    pub(super) version: i16,
    pub(super) request: Request,
    pub(super) purpose: Purpose,
    pub(super) deadline: Timestamp,
    pub(super) retry_ms: u64,
}

#[derive(Clone, Debug)]
pub(super) enum TaskKind {
    /// Creates the state of partitions, so that they can be assigned.
    Initialize,
    /// Creates the state of assigned partitions again if a repair has removed it.
    Verify,
    /// Sets start offsets.
    Alter(Vec<(PartitionId, Offset)>),
    Delete(Vec<TopicId>),
    /// Reads the start offset and the high watermark of partitions.
    Describe,
}

/// The results for one partition.
#[derive(Clone, Debug)]
pub(super) struct PartitionResult {
    pub(super) error: Option<ErrorCode>,
    pub(super) start: Offset,
    pub(super) leader_epoch: i32,
    pub(super) complete: i32,
    pub(super) high_watermark: Option<Offset>,
}

impl Default for PartitionResult {
    fn default() -> Self {
        Self { error: None, start: -1, leader_epoch: 0, complete: -1, high_watermark: None }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Task {
    pub(super) group: GroupId,
    pub(super) kind: TaskKind,
    /// The request that waits for the task, and the part of it.
    pub(super) waiter: Option<(RequestId, usize)>,
    pub(super) results: ChunkMap<PartitionId, PartitionResult>,
    pub(super) pending: usize,
    pub(super) has_called: bool,
}
