//! O26: a share group delivers each committed record until it is finished, to one member at a time.

use verdict_collections::ChunkMap;

use super::{HistoryIndex, Invariant, Oracle, Report, Subject, Violations};
use crate::history::{ClientId, Event, Exemption, HistoryEntry, PartitionNumber, ShareEvent};

const FINISHED_STAYS_FINISHED: Invariant = Invariant::new(
    Oracle::ShareGroups,
    "A record that was accepted or rejected is never delivered again.",
);
const ONE_HOLDER: Invariant =
    Invariant::new(Oracle::ShareGroups, "No record is held by two members at once.");
const LIMIT_HOLDS: Invariant =
    Invariant::new(Oracle::ShareGroups, "A delivery count does not exceed its limit.");
const NOTHING_IS_SKIPPED: Invariant = Invariant::new(
    Oracle::ShareGroups,
    "Every committed record is accepted, rejected, or delivered as often as the limit allows.",
);
const ABORTED_IS_HIDDEN: Invariant = Invariant::new(
    Oracle::ShareGroups,
    "With read_committed, a share group never delivers an aborted record.",
);

const DELIVERY_LIMIT: i16 = 5;

struct Delivery<'h> {
    entry: &'h HistoryEntry,
    asked_us: u64,
    count: i16,
}

/// What has happened to one offset so far.
#[derive(Default)]
struct Fate<'h> {
    deliveries: Vec<Delivery<'h>>,
    /// The members that have asked to accept or reject it.
    finishing: Vec<ClientId>,
    finished: Option<&'h HistoryEntry>,
    /// Whether lost fetches have excused it from a rule.
    is_exempt: bool,
}

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    let mut fates = ChunkMap::<(PartitionNumber, i64), Fate<'_>>::new();
    let mut lost = ChunkMap::<PartitionNumber, Vec<u64>>::new();
    let mut has_group = false;
    for entry in index.intact {
        let Event::Share(event) = &entry.event else { continue };
        has_group = true;
        match event {
            ShareEvent::FetchLost { part } => lost.entry(*part).or_default().push(entry.at_us),
            ShareEvent::Finishing { part, offsets } => {
                for offset in offsets {
                    fates.entry((*part, *offset)).or_default().finishing.push(entry.client);
                }
            }
            &ShareEvent::Delivered { part, ref acquired, asked_us, .. } => {
                for &(offset, count) in acquired {
                    let fate = fates.entry((part, offset)).or_default();
                    let delivery = Delivery { entry, asked_us, count };
                    check_delivery(index, (part, offset), fate.finished, &delivery, violations);
                    fate.deliveries.push(delivery);
                }
            }
            &ShareEvent::Acknowledged { part, ref held, ref finished, asked_us } => {
                for offset in held {
                    let fate = fates.entry((part, *offset)).or_default();
                    // An acknowledgement below the start offset succeeds although it has no effect.
                    if !fate.may_be_exhausted(index, lost.get(&part), 0)
                        && let Some(other) = fate.other_holder(entry.client, asked_us)
                        && !may_be_deleted(index, (part, *offset), entry.at_us)
                    {
                        let summary = format!(
                            "offset {offset} of partition {part} was delivered while another member held it"
                        );
                        violations
                            .add(ONE_HOLDER, || Report::new(summary).entry(other).entry(entry));
                    }
                    fate.finished =
                        fate.finished.or_else(|| finished.contains(offset).then_some(entry));
                }
            }
        }
    }
    let is_stuck = index.history.entries.iter().any(|it| matches!(it.event, Event::Stuck { .. }));
    if has_group && !is_stuck && !index.has_destroyed_data() {
        check_nothing_skipped(index, &mut fates, &lost, violations);
        let judged = fates.values().filter(|fate| !fate.is_exempt);
        index.count_judged(Subject::ShareRecords, judged.map(|it| it.deliveries.len()).sum());
    }
}

fn check_nothing_skipped(
    index: &HistoryIndex<'_>,
    fates: &mut ChunkMap<(PartitionNumber, i64), Fate<'_>>,
    lost: &ChunkMap<PartitionNumber, Vec<u64>>,
    violations: &mut Violations,
) {
    for (part, log) in &index.logs {
        let is_skipped = |&&(offset, app): &&(i64, u64)| {
            let fate = fates.entry((*part, offset)).or_default();
            // Compaction continues between the final read and the group's last fetch.
            fate.finishing.is_empty()
                && !fate.may_be_exhausted(index, lost.get(part), available_us(index, app))
                && !index.may_be_compacted(app, Some(offset), &index.latest_offsets)
        };
        if let Some((offset, _)) = log.visible.iter().find(is_skipped) {
            let summary = format!(
                "the share group has no lag, but never finished offset {offset} of partition {part}"
            );
            violations.add(NOTHING_IS_SKIPPED, || Report::new(summary).offset(*part, *offset));
        }
    }
}

/// Returns the earliest time at which a fetch can have acquired a record.
fn available_us(index: &HistoryIndex<'_>, app: u64) -> u64 {
    let Some(record) = index.apps.get(&app) else { return 0 };
    record.txn.and_then(|txn| index.txns[&txn].commit_asked_us).unwrap_or(record.sent_us)
}

/// Returns whether the log may have started after an offset at the given time. The first fetch that
/// is sent later decides.
fn may_be_deleted(
    index: &HistoryIndex<'_>,
    (part, offset): (PartitionNumber, i64),
    at_us: u64,
) -> bool {
    let log_start = index.history.entries.iter().find_map(|entry| match &entry.event {
        Event::Fetched(fetch) if fetch.part == part && fetch.asked_us > at_us => {
            Some(fetch.log_start)
        }
        _ => None,
    });
    log_start.is_some_and(|start| start > offset)
}

fn check_delivery(
    index: &HistoryIndex<'_>,
    (part, offset): (PartitionNumber, i64),
    finished: Option<&HistoryEntry>,
    delivery: &Delivery<'_>,
    violations: &mut Violations,
) {
    let report = |what: &str| {
        Report::new(format!("offset {offset} of partition {part} {what}")).entry(delivery.entry)
    };
    if let Some(finished) = finished.filter(|it| it.at_us < delivery.asked_us) {
        violations.add(FINISHED_STAYS_FINISHED, || {
            report("was delivered after it was finished").entry(finished)
        });
    }
    if delivery.count > DELIVERY_LIMIT {
        violations.add(LIMIT_HOLDS, || report("was delivered too often"));
    }
    let Event::Share(ShareEvent::Delivered { batches, .. }) = &delivery.entry.event else { return };
    let batch = batches.iter().find(|batch| (batch.base..=batch.last).contains(&offset));
    let Some(batch) = batch else {
        return violations
            .add(NOTHING_IS_SKIPPED, || report("was acquired, but the response lacks its batch"));
    };
    let spans = index.logs.get(&part).into_iter().flat_map(|log| &log.spans);
    let mut aborted = spans.filter_map(|span| {
        span.marker.filter(|(_, commit)| !commit).map(|(end, _)| (span.pid, span.first..end))
    });
    if batch.kind == crate::history::BatchKind::Transactional
        && aborted.any(|(pid, offsets)| pid == batch.pid && offsets.contains(&offset))
    {
        violations.add(ABORTED_IS_HIDDEN, || {
            report("was delivered although its transaction was aborted").final_read(part)
        });
    }
}

impl<'h> Fate<'h> {
    /// Returns whether the record may have reached its delivery limit, given the times of the lost
    /// fetches. The count of a delivery includes those before it.
    fn may_be_exhausted(
        &mut self,
        index: &HistoryIndex<'_>,
        lost: Option<&Vec<u64>>,
        available_us: u64,
    ) -> bool {
        let most = self.deliveries.iter().map(|it| it.count).max().unwrap_or(0);
        if most >= DELIVERY_LIMIT {
            return true;
        }
        let since_us = self.deliveries.iter().map(|it| it.asked_us).max().unwrap_or(available_us);
        let unseen = lost.map_or(0, |all| all.len() - all.partition_point(|&us| us < since_us));
        let is_exempt = usize::from(most.unsigned_abs()) + unseen >= DELIVERY_LIMIT as usize;
        self.is_exempt |= is_exempt;
        index.exempts(Exemption::LostShareFetch, is_exempt)
    }

    /// Returns a delivery to another member between the last delivery to `member` and its successful
    /// acknowledgement.
    fn other_holder(&self, member: ClientId, asked_us: u64) -> Option<&'h HistoryEntry> {
        let own = self.deliveries.iter().rfind(|it| it.entry.client == member)?;
        let is_between = |it: &&Delivery<'_>| {
            it.entry.client != member && own.entry.at_us < it.asked_us && it.entry.at_us < asked_us
        };
        let is_unfinished = self.finishing.iter().all(|client| *client == member);
        self.deliveries.iter().find(is_between).filter(|_| is_unfinished).map(|it| it.entry)
    }
}
