//! O13: a producer that follows the protocol is not rejected.
//!
//! # Rules
//! * If all earlier batches to the same partition were acknowledged, a batch is either the next one
//!   or a retry of one of the last five, so its sequence is never wrong (`docs/protocol.md` §2.2).
//!   All five batches that may be in flight are recognized, also after a restart (KAFKA-5494) and
//!   after their records were deleted (KIP-360).
//! * A transactional id that only one client uses maps to the producer id that this client last
//!   received, even if the producer id changed on epoch exhaustion and the coordinator then crashed
//!   (KAFKA-20357). This is not checked near epoch exhaustion, where a delayed InitProducerId from
//!   the same client or a coordinator-initiated abort assigns a new producer id. The coordinator
//!   oracle covers that case.

use verdict_collections::{ChunkMap, ChunkSet};

use super::explanation::error_name;
use super::history_index::RecordInfo;
use super::{HistoryIndex, Invariant, Oracle, Report, Violations};
use crate::history::{ClientId, Event, Exemption, OpOutcome, PartitionNumber, TxnRequestKind};

const ID_MAPS_TO_ITS_PRODUCER: Invariant = Invariant::new(
    Oracle::CoordinatorLinearizability,
    "A transactional id that one client uses maps to the producer id that the client last \
     received.",
);
const NEXT_SEQUENCE_IS_ACCEPTED: Invariant = Invariant::new(
    Oracle::CoordinatorLinearizability,
    "A batch whose predecessors were all acknowledged is not rejected for its sequence number.",
);

/// INVALID_PRODUCER_ID_MAPPING.
const INVALID_PRODUCER_ID_MAPPING: i16 = 49;

#[derive(Default)]
struct ProducerTracker {
    /// Unacknowledged records, by producer id, epoch and partition.
    unacknowledged: ChunkMap<(i64, i16, PartitionNumber), ChunkSet<u64>>,
    /// The clients that use each transactional id, with the producer ids that they received.
    users: ChunkMap<u32, ChunkSet<(ClientId, i64)>>,
    /// When each producer id requested its last successful commit.
    changed_us: ChunkMap<i64, u64>,
    /// The transactional ids and producer ids whose epoch was moved close to exhaustion.
    near_exhaustion: ChunkSet<(u32, i64)>,
}

impl ProducerTracker {
    fn observe(&mut self, index: &HistoryIndex<'_>, event: &Event) {
        match *event {
            Event::Sent { app, part, pid, epoch, .. } => {
                self.unacknowledged.entry((pid, epoch, part)).or_default().insert(app);
            }
            Event::SendEnded { app, outcome: OpOutcome::Ok, .. } => {
                if let Some(known) = index.apps.get(&app) {
                    let key = (known.pid, known.epoch, known.part);
                    self.unacknowledged.entry(key).or_default().remove(&app);
                }
            }
            // The client is not notified of the change and may still be at epoch 0.
            Event::EpochMoved { id, pid, .. } => {
                self.near_exhaustion.insert((id, pid));
            }
            Event::Ended { txn, commit: true, outcome: OpOutcome::Ok } => {
                let txn = &index.txns[&txn];
                if let Some(first) = txn.apps.first() {
                    let pid = index.apps[first].pid;
                    self.changed_us.extend(txn.commit_asked_us.map(|us| (pid, us)));
                }
            }
            _ => {}
        }
    }

    /// Returns whether a transactional id may no longer map to this producer.
    fn may_be_remapped(
        &self,
        index: &HistoryIndex<'_>,
        client: ClientId,
        id: u32,
        pid: i64,
        epoch: i16,
    ) -> bool {
        let is_exhausted = epoch >= i16::MAX - 2
            || (1..=epoch).contains(&index.first_epoch)
            || self.near_exhaustion.contains(&(id, pid));
        let mut users = self.users.get(&id).into_iter().flatten();
        let is_shared = users.any(|&(other, received)| other != client && received != pid);
        index.exempts(Exemption::EpochExhausted, is_exhausted)
            || index.exempts(Exemption::SharedTransactionalId, is_shared)
    }
}

/// Returns whether a partition may reject the sequence of a record although all earlier records
/// were acknowledged.
fn may_reject_sequence(index: &HistoryIndex<'_>, app: u64, code: i16, now_us: u64) -> bool {
    let Some(record) = index.apps.get(&app) else { return false };
    let earlier = index.apps.range(..app).map(|(_, earlier)| earlier);
    // A zombie may have sent a record with an older epoch in between.
    let previous = earlier
        .filter(|it| it.pid == record.pid && it.part == record.part)
        .max_by_key(|it| it.epoch);
    let idle_us = now_us.saturating_sub(previous.unwrap_or(record).sent_us);
    let previous =
        previous.filter(|it| code == 45 && it.epoch == record.epoch && it.txn != record.txn);
    index.exempts(Exemption::ProducerExpired, idle_us >= index.producer_expiration_us)
        || index.exempts(
            Exemption::LateClassicRetry,
            previous.is_some_and(|it| may_have_late_retry(index, it, now_us)),
        )
}

/// Returns whether a batch was still in flight to a record's partition when its transaction ended.
fn may_have_late_retry(index: &HistoryIndex<'_>, record: &RecordInfo, now_us: u64) -> bool {
    let mut unanswered = ChunkSet::new();
    let mut has_ended = false;
    for entry in index.intact.iter().take_while(|entry| entry.at_us <= now_us) {
        match entry.event {
            Event::EndAsked { txn, .. } if record.txn == Some(txn) => has_ended = true,
            // A request that the network held is recorded when it arrives, with connection 0.
            Event::TxnAsked {
                request,
                conn,
                pid,
                epoch,
                ask: TxnRequestKind::Produce { part, .. },
                ..
            } if (pid, epoch, part) == (record.pid, record.epoch, Some(record.part))
                && (!has_ended || conn == 0) =>
            {
                unanswered.insert(request);
            }
            Event::TxnAnswered { request, .. } | Event::TxnSettled { request, .. }
                if !has_ended =>
            {
                unanswered.remove(&request);
            }
            _ => {}
        }
    }
    // A harness that records no attempts may have retried any batch.
    !unanswered.is_empty()
        || !index.intact.iter().any(|it| matches!(it.event, Event::TxnAsked { .. }))
}

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    let mut tracker = ProducerTracker::default();
    for entry in index.intact {
        if let Event::Initialized { id, pid, .. } = entry.event {
            tracker.users.entry(id).or_default().insert((entry.client, pid));
        }
    }
    for entry in index.intact {
        tracker.observe(index, &entry.event);
        match entry.event {
            // Near epoch exhaustion, aborting a transaction changes the producer id.
            Event::Refused {
                code: INVALID_PRODUCER_ID_MAPPING, id: Some(id), pid, epoch, ..
            } if !index.id_may_have_expired(
                tracker.changed_us.get(&pid).copied().unwrap_or(0),
                entry.at_us,
            ) && !tracker.may_be_remapped(index, entry.client, id, pid, epoch) =>
            {
                violations.add(ID_MAPS_TO_ITS_PRODUCER, || {
                    Report::new(format!(
                        "at {} us producer {pid} epoch {epoch} got INVALID_PRODUCER_ID_MAPPING, \
                         but no other client uses transactional id {id}",
                        entry.at_us
                    ))
                    .expected(format!("the coordinator accepts producer {pid}"))
                    .observed("INVALID_PRODUCER_ID_MAPPING")
                    .events(3, entry.at_us, move |event| uses_id(event, id))
                    .entry(entry)
                });
            }
            Event::Refused {
                code: code @ (45 | 46 | 59),
                pid,
                epoch,
                batch: Some((app, part)),
                ..
            } => {
                let before = tracker.unacknowledged.get(&(pid, epoch, part));
                if before.and_then(ChunkSet::first).is_none_or(|&first| first >= app)
                    && !may_reject_sequence(index, app, code, entry.at_us)
                {
                    violations.add(NEXT_SEQUENCE_IS_ACCEPTED, || {
                        let sent_us = index.apps.get(&app).map_or(0, |known| known.sent_us);
                        Report::new(format!(
                            "at {} us record {app} from producer {pid} epoch {epoch} to partition \
                             {part} was rejected with {}, but all earlier records were \
                             acknowledged",
                            entry.at_us,
                            error_name(code)
                        ))
                        .expected(format!("record {app} is acknowledged"))
                        .observed(error_name(code))
                        .events(2, sent_us, move |event| is_send(event, pid, part))
                        .records([app])
                        .entry(entry)
                    });
                }
            }
            _ => {}
        }
    }
}

fn uses_id(event: &Event, wanted: u32) -> bool {
    matches!(*event, Event::Initialized { id, .. } | Event::TxnAsked { id, .. } if id == wanted)
}

fn is_send(event: &Event, producer: i64, partition: PartitionNumber) -> bool {
    matches!(*event, Event::Sent { pid, part, .. } if (pid, part) == (producer, partition))
}
