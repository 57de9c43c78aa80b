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

use std::collections::{BTreeMap, BTreeSet};

use super::{Facts, Findings};
use crate::history::{ClientId, Event, Outcome, Part};

/// INVALID_PRODUCER_ID_MAPPING.
const UNKNOWN_IDENTITY: i16 = 49;

#[derive(Default)]
struct Seen {
    /// Unacknowledged records, by producer id, epoch and partition.
    unsettled: BTreeMap<(i64, i16, Part), BTreeSet<u64>>,
    /// The clients that use each transactional id.
    users: BTreeMap<u32, BTreeSet<ClientId>>,
    /// The transactional ids and producer ids whose epoch was moved close to exhaustion.
    near_end: BTreeSet<(u32, i64)>,
}

pub(super) fn judge(facts: &Facts<'_>, findings: &mut Findings) {
    if facts.damaged {
        return;
    }
    let mut seen = Seen::default();
    for entry in &facts.history.entries {
        if let Event::Begun { id, .. } | Event::Initialized { id, .. } = &entry.event {
            seen.users.entry(*id).or_default().insert(entry.client);
        }
    }
    for entry in &facts.history.entries {
        match entry.event {
            Event::Sent { app, part, pid, epoch, .. } => {
                seen.unsettled.entry((pid, epoch, part)).or_default().insert(app);
            }
            Event::SendEnded { app, outcome: Outcome::Ok, .. } => {
                if let Some(known) = facts.apps.get(&app) {
                    let key = (known.pid, known.epoch, known.part);
                    seen.unsettled.entry(key).or_default().remove(&app);
                }
            }
            // The client is not notified of the change and may still be at epoch 0 (seed 39265).
            Event::EpochMoved { id, pid, .. } => {
                seen.near_end.insert((id, pid));
            }
            // Near epoch exhaustion, aborting a transaction changes the producer id.
            Event::Refused { code: UNKNOWN_IDENTITY, id: Some(id), pid, epoch, .. }
                if epoch < i16::MAX - 2
                    && !seen.near_end.contains(&(id, pid))
                    && seen.users.get(&id).is_none_or(|users| users.len() <= 1) =>
            {
                findings.add(13, || {
                    format!(
                        "at {} us producer {pid} epoch {epoch} got INVALID_PRODUCER_ID_MAPPING, \
                         but no other client uses transactional id {id}",
                        entry.at_us
                    )
                });
            }
            Event::Refused { code: 45 | 46 | 59, pid, epoch, batch: Some((app, part)), .. } => {
                let before = seen.unsettled.get(&(pid, epoch, part));
                if before.and_then(BTreeSet::first).is_none_or(|&first| first >= app) {
                    findings.add(13, || {
                        format!(
                            "at {} us record {app} from producer {pid} epoch {epoch} to \
                             partition {part} was rejected with a sequence error, but all \
                             earlier records were acknowledged",
                            entry.at_us
                        )
                    });
                }
            }
            _ => {}
        }
    }
}
