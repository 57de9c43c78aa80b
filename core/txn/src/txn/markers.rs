//! Sends the markers of a decided transaction, one per partition, and retries until each is
//! acknowledged (`docs/protocol.md` §6.1-6.3).
//!
//! The node reports success for a partition whose topic was deleted. A partition that is not known
//! *yet* is an error and is retried. Kafka 4.4.0 treats such a partition as deleted during startup,
//! which leaves its last stable offset stuck.

use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use super::in_flight::{Continuation, MarkerTask, RetryTimer};
use super::metadata::TransactionMetadata;
use super::shard::PendingTransition;
use super::{AppendId, MarkerToken, TransactionalId, TxnCoordinator, TxnEffect};
use crate::invariants::impossible;
use crate::mark;
use crate::partition::AppendError;
use crate::time::{Now, Timestamp};
use crate::types::{TopicPartition, TxnMarker};
#[cfg(feature = "protocol")]
use kacrab_protocol::generated::ErrorCode;

/// The initial retry backoff in milliseconds. It doubles with each attempt, up to the maximum.
const INITIAL_BACKOFF_MS: u64 = 20;
/// The maximum retry backoff in milliseconds.
const MAX_BACKOFF_MS: u64 = 1_000;

/// The result of an attempt to write a marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MarkerOutcome {
    /// The marker is durable, or its topic has been deleted.
    Done,
    /// The attempt failed, or its result is unknown. The coordinator sends the marker again.
    Retry,
    /// The partition has seen a newer producer or coordinator epoch, so this coordinator is stale.
    GiveUp,
}

impl From<&AppendError> for MarkerOutcome {
    fn from(error: &AppendError) -> Self {
        match error {
            AppendError::InvalidProducerEpoch { .. } | AppendError::CoordinatorFenced { .. } => {
                Self::GiveUp
            }
            _ => Self::Retry,
        }
    }
}

impl TransactionMetadata {
    pub(super) fn marker(&self, coordinator_epoch: i32) -> TxnMarker {
        let decision = self
            .decision()
            .expect("protocol 6.1: markers are sent only in PrepareCommit or PrepareAbort");
        TxnMarker {
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            decision,
            coordinator_epoch,
            // Verdict writes 0 to 2. A value that does not fit in an i8 selects strict epoch
            // validation.
            transaction_version: i8::try_from(self.client_version).unwrap_or(i8::MAX),
        }
    }
}

impl TxnCoordinator {
    /// Sends a marker to each partition of a decided transaction. If it has no partitions, writes
    /// the completion record directly.
    pub(super) fn send_markers(
        &mut self,
        partition: i32,
        id: &TransactionalId,
        complete: TransactionMetadata,
    ) {
        let Some(entry) = self.shards.get(&partition).and_then(|shard| shard.get(id)) else {
            return impossible("the transactional id has no entry");
        };
        if entry.metadata.partitions.is_empty() {
            return self.append_transition(
                partition,
                id,
                complete,
                Continuation::Done { attempts: 0 },
            );
        }
        let targets: Vec<TopicPartition> = entry.metadata.partitions.iter().cloned().collect();
        let mut outstanding = ChunkMap::new();
        for to in &targets {
            let task = MarkerTask {
                partition,
                id: id.clone(),
                to: to.clone(),
                attempts: 0,
                failing_since: None,
            };
            outstanding.insert(to.clone(), self.add_marker(task));
        }
        if let Some(pending) = self.shards.get_mut(&partition).and_then(|s| s.pending_mut(id)) {
            *pending = Some(PendingTransition::Markers { complete, owed: outstanding.clone() });
        }
        for token in outstanding.into_values() {
            self.emit_marker(token);
        }
    }

    fn add_marker(&mut self, task: MarkerTask) -> MarkerToken {
        let token = MarkerToken(self.next_token);
        self.next_token += 1;
        self.markers.insert(token, task);
        token
    }

    fn emit_marker(&mut self, token: MarkerToken) {
        let Some(task) = self.markers.get(&token) else {
            return impossible("the marker is not outstanding");
        };
        let Some(shard) = self.shards.get(&task.partition) else {
            return impossible("the shard is not loaded");
        };
        let Some(metadata) = shard.get(&task.id).map(|entry| &entry.metadata) else {
            return impossible("the transactional id has no entry");
        };
        let marker = metadata.marker(shard.coordinator_epoch);
        self.effects.push_back(TxnEffect::Marker { to: task.to.clone(), marker, token });
    }

    /// Like [`Self::marker_completed`], for the error code of a WriteTxnMarkers response.
    ///
    /// Requires the `protocol` feature.
    #[cfg(feature = "protocol")]
    pub fn marker_done(&mut self, now: Now, token: MarkerToken, result: Result<(), ErrorCode>) {
        self.marker_completed(now, token, classify_response(result));
    }

    /// Handles the result of a marker. A token that is no longer outstanding is ignored.
    pub fn marker_completed(&mut self, now: Now, token: MarkerToken, outcome: MarkerOutcome) {
        let Some(task) = self.markers.remove(&token) else {
            // In an ordered log, the completion record confirms the markers before it.
            if outcome != MarkerOutcome::Done {
                self.dependent_marker_failed(now, token);
            }
            return;
        };
        match outcome {
            MarkerOutcome::Done => self.marker_written(&task),
            MarkerOutcome::Retry => {
                mark!(TxnMarkerRetry);
                let attempts = task.attempts.saturating_add(1);
                let failing_since = task.failing_since.or(Some(now.at));
                self.retry_marker(now, MarkerTask { attempts, failing_since, ..task });
            }
            MarkerOutcome::GiveUp => {
                // This happens only if a newer coordinator exists, so never on a standalone node.
                self.markers
                    .retain(|_, other| other.partition != task.partition || other.id != task.id);
                self.drop_stale_timers();
            }
        }
        self.schedule_sweeps(now);
    }

    pub(super) fn marker_written(&mut self, task: &MarkerTask) {
        let Some(shard) = self.shards.get_mut(&task.partition) else {
            return impossible("the shard is not loaded");
        };
        // The completion record waits for the last marker. A reload resends markers only in a
        // prepared state, so a marker that was still missing would never be written.
        if !shard.marker_written(&task.id, &task.to) {
            return;
        }
        let pending = shard.pending_mut(&task.id).and_then(Option::take);
        let Some(PendingTransition::Markers { complete, .. }) = pending else {
            unreachable!(
                "protocol 6.3: last marker of {} completed without a pending transition",
                task.id
            );
        };
        self.append_transition(
            task.partition,
            &task.id,
            complete,
            Continuation::Done { attempts: 0 },
        );
    }

    /// Returns the time since which an outstanding marker has been failing.
    #[doc(hidden)]
    #[must_use]
    pub fn markers_failing_since(&self) -> Option<Timestamp> {
        self.markers.get(&self.longest_failing?)?.failing_since
    }

    fn retry_marker(&mut self, now: Now, task: MarkerTask) {
        let partition = task.partition;
        let id = task.id.clone();
        let to = task.to.clone();
        let attempts = task.attempts;
        let is_longest =
            self.markers_failing_since().is_none_or(|at| task.failing_since < Some(at));
        let token = self.add_marker(task);
        if is_longest {
            self.longest_failing = Some(token);
        }
        let pending = self.shards.get_mut(&partition).and_then(|s| s.pending_mut(&id));
        if let Some(Some(PendingTransition::Markers { owed: outstanding, .. })) = pending {
            outstanding.insert(to, token);
        }
        self.schedule_retry(now, attempts.saturating_sub(1), RetryTimer::Marker(token));
    }

    pub(super) fn schedule_retry(&mut self, now: Now, attempts: u32, timer: RetryTimer) {
        let backoff_ms = (INITIAL_BACKOFF_MS << attempts.min(8)).min(MAX_BACKOFF_MS);
        self.timers.insert((now.at.after_ms(backoff_ms), timer));
    }

    pub(super) fn fire_timers(&mut self, now: Now) {
        while let Some((at, timer)) = self.timers.pop_first() {
            if at > now.at {
                self.timers.insert((at, timer));
                return;
            }
            match timer {
                RetryTimer::Marker(token) => self.emit_marker(token),
                RetryTimer::Rewrite { partition, id } => self.retry_rewrite(now, partition, id),
                RetryTimer::Complete { partition, id, failed, attempts } => {
                    self.retry_complete(partition, &id, failed, attempts);
                }
            }
        }
    }

    fn retry_complete(
        &mut self,
        partition: i32,
        id: &TransactionalId,
        failed: AppendId,
        attempts: u32,
    ) {
        let Some(shard) = self.shards.get_mut(&partition) else {
            return impossible("the shard is not loaded");
        };
        let Some(pending) = shard.pending_mut(id) else {
            return impossible("the transactional id has no entry");
        };
        if let Some(PendingTransition::Appending { target, append }) = pending
            && *append == failed
        {
            let target = target.clone();
            *pending = None;
            let continuation = Continuation::Done { attempts: attempts.saturating_add(1) };
            self.append_transition(partition, id, target, continuation);
        }
    }

    /// Drops all outstanding markers and retries of a partition. The new leader, or the reload,
    /// sends them again.
    pub(super) fn drop_markers(&mut self, partition: i32) {
        self.markers.retain(|_, task| task.partition != partition);
        self.timers.retain(|(_, timer)| {
            !matches!(timer, RetryTimer::Complete { partition: other, .. }
                | RetryTimer::Rewrite { partition: other, .. } if *other == partition)
        });
        self.drop_stale_timers();
    }

    pub(super) fn drop_stale_timers(&mut self) {
        let markers = &self.markers;
        self.timers.retain(|(_, timer)| match timer {
            RetryTimer::Marker(token) => markers.contains_key(token),
            RetryTimer::Complete { .. } | RetryTimer::Rewrite { .. } => true,
        });
    }
}

/// Classifies a marker response (`docs/protocol.md` §6.2). Errors that Kafka treats as internal are
/// retried, because the decision must reach every partition.
#[cfg(feature = "protocol")]
fn classify_response(result: Result<(), ErrorCode>) -> MarkerOutcome {
    match result {
        Ok(())
        | Err(
            ErrorCode::None
            | ErrorCode::UnsupportedForMessageFormat
            | ErrorCode::UnsupportedVersion,
        ) => MarkerOutcome::Done,
        Err(ErrorCode::InvalidProducerEpoch | ErrorCode::TransactionCoordinatorFenced) => {
            MarkerOutcome::GiveUp
        }
        Err(_) => MarkerOutcome::Retry,
    }
}
