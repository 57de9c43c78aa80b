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
use super::{HistoryIndex, Invariant, Report, Violations};
use crate::history::{ClientId, Event, Exemption, OpOutcome, PartitionNumber};

const ID_MAPS_TO_ITS_PRODUCER: Invariant = Invariant::new(
    13,
    "A transactional id that one client uses maps to the producer id that the client last \
     received.",
);
const NEXT_SEQUENCE_IS_ACCEPTED: Invariant = Invariant::new(
    13,
    "A batch whose predecessors were all acknowledged is not rejected for its sequence number.",
);

/// INVALID_PRODUCER_ID_MAPPING.
const INVALID_PRODUCER_ID_MAPPING: i16 = 49;

#[derive(Default)]
struct ProducerTracker {
    /// Unacknowledged records, by producer id, epoch and partition.
    unacknowledged: ChunkMap<(i64, i16, PartitionNumber), ChunkSet<u64>>,
    /// The clients that use each transactional id.
    users: ChunkMap<u32, ChunkSet<ClientId>>,
    /// The transactional ids and producer ids whose epoch was moved close to exhaustion.
    near_exhaustion: ChunkSet<(u32, i64)>,
}

impl ProducerTracker {
    /// Returns whether a transactional id may no longer map to this producer.
    fn may_be_remapped(&self, index: &HistoryIndex<'_>, id: u32, pid: i64, epoch: i16) -> bool {
        let is_exhausted = epoch >= i16::MAX - 2
            || index.first_epoch > 0
            || self.near_exhaustion.contains(&(id, pid));
        let is_shared = self.users.get(&id).is_some_and(|users| users.len() > 1);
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
    let reuses_epoch = previous.is_some_and(|it| it.epoch == record.epoch && it.txn != record.txn);
    index.exempts(Exemption::ProducerExpired, idle_us >= index.producer_expiration_us)
        || index.exempts(Exemption::LateClassicRetry, code == 45 && reuses_epoch)
}

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    let mut tracker = ProducerTracker::default();
    for entry in index.intact {
        if let Event::Begun { id, .. } | Event::Initialized { id, .. } = &entry.event {
            tracker.users.entry(*id).or_default().insert(entry.client);
        }
    }
    for entry in index.intact {
        match entry.event {
            Event::Sent { app, part, pid, epoch, .. } => {
                tracker.unacknowledged.entry((pid, epoch, part)).or_default().insert(app);
            }
            Event::SendEnded { app, outcome: OpOutcome::Ok, .. } => {
                if let Some(known) = index.apps.get(&app) {
                    let key = (known.pid, known.epoch, known.part);
                    tracker.unacknowledged.entry(key).or_default().remove(&app);
                }
            }
            // The client is not notified of the change and may still be at epoch 0.
            Event::EpochMoved { id, pid, .. } => {
                tracker.near_exhaustion.insert((id, pid));
            }
            // Near epoch exhaustion, aborting a transaction changes the producer id.
            Event::Refused {
                code: INVALID_PRODUCER_ID_MAPPING, id: Some(id), pid, epoch, ..
            } if !index.id_may_have_expired(0, entry.at_us)
                && !tracker.may_be_remapped(index, id, pid, epoch) =>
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
