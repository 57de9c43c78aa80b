//! O11: a group's offsets are exactly those that were committed.

use verdict_collections::ChunkMap;

use super::{HistoryIndex, Invariant, Oracle, Report, Subject, Violations};
use crate::history::{ClientId, Event, HistoryEntry, OpOutcome, PartitionNumber, TxnNumber};

const OFFSET_WAS_COMMITTED: Invariant =
    Invariant::new(Oracle::Groups, "OffsetFetch returns only an offset that a client committed.");
const OFFSET_COMMIT_SUCCEEDED: Invariant = Invariant::new(
    Oracle::Groups,
    "OffsetFetch returns no offset whose commit was rejected or whose transaction has not \
     committed.",
);
const LATEST_OFFSET_IS_KEPT: Invariant = Invariant::new(
    Oracle::Groups,
    "OffsetFetch returns no offset that an acknowledged commit has replaced.",
);

#[derive(Clone, Copy)]
struct OffsetCommit {
    client: ClientId,
    offset: i64,
    requested_us: u64,
    ended_us: u64,
    outcome: OpOutcome,
    txn: Option<TxnNumber>,
}

/// An OffsetFetch response.
struct OffsetRead<'h> {
    group: u16,
    part: PartitionNumber,
    offset: i64,
    asked_us: u64,
    /// Whether the read waits for the markers of committed transactions.
    is_stable: bool,
    entry: &'h HistoryEntry,
}

impl OffsetRead<'_> {
    /// Reports this response together with the commit that contradicts it, if there is one.
    fn report(&self, problem: &str, commit: Option<&OffsetCommit>) -> Report {
        let Self { group, part, offset, entry, .. } = *self;
        let summary = format!("group {group} partition {part} at {} us: {problem}", entry.at_us);
        let report = Report::new(summary).observed(format!("offset {offset}")).entry(entry);
        let Some(commit) = commit else { return report };
        let key = (group, part, commit.offset);
        report.txn(commit.txn).events(2, commit.ended_us, move |event| match *event {
            Event::OffsetAsked { group, part, offset, .. }
            | Event::OffsetEnded { group, part, offset, .. } => (group, part, offset) == key,
            _ => false,
        })
    }
}

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    // In request order.
    let mut commits: ChunkMap<(u16, PartitionNumber), Vec<OffsetCommit>> = ChunkMap::new();
    let mut txn_ends: ChunkMap<TxnNumber, u64> = ChunkMap::new();
    // Commits from before a power loss get no result afterwards, so they must not take a later one.
    let mut open_from_us = 0;
    let mut entries = index.history.entries.iter().peekable();
    while let Some(entry) = entries.next() {
        match entry.event {
            Event::OffsetAsked { group, part, offset, txn, .. } => {
                commits.entry((group, part)).or_default().push(OffsetCommit {
                    client: entry.client,
                    offset,
                    requested_us: entry.at_us,
                    ended_us: u64::MAX,
                    outcome: OpOutcome::Maybe,
                    txn,
                });
            }
            Event::OffsetEnded { group, part, offset, outcome } => {
                let of = commits.get_mut(&(group, part));
                let open = |one: &&mut OffsetCommit| {
                    let is_match = one.client == entry.client && one.offset == offset;
                    is_match && one.ended_us == u64::MAX && one.requested_us >= open_from_us
                };
                if let Some(commit) = of.and_then(|of| of.iter_mut().find(open)) {
                    (commit.ended_us, commit.outcome) = (entry.at_us, outcome);
                }
            }
            Event::PowerLost { lost_us, .. } => open_from_us = lost_us,
            Event::Ended { txn, .. } => {
                txn_ends.insert(txn, entry.at_us);
            }
            Event::OffsetSeen { group, part, offset, asked_us, is_final } => {
                let of = commits.get(&(group, part)).map_or(&[][..], Vec::as_slice);
                let is_stable = entries.next_if(|next| next.event == Event::StableRead).is_some();
                let read = OffsetRead {
                    group,
                    part,
                    offset,
                    asked_us,
                    is_stable: is_stable || is_final,
                    entry,
                };
                check_fetched_offset(index, of, &read, violations);
                if index.is_intact_at(entry.at_us) {
                    index.count_judged(Subject::OffsetReads, 1);
                    check_latest_offset(index, of, &txn_ends, &read, violations);
                    if is_stable {
                        check_nothing_pending(index, of, &read, violations);
                    }
                }
            }
            _ => {}
        }
    }
}

/// Checks that a fetched offset was committed by some client and, if transactional, that its
/// transaction committed.
fn check_fetched_offset(
    index: &HistoryIndex<'_>,
    commits: &[OffsetCommit],
    read: &OffsetRead<'_>,
    violations: &mut Violations,
) {
    let offset = read.offset;
    let at_us = read.entry.at_us;
    if offset < 0 {
        return;
    }
    let mut candidates = commits.iter().filter(|commit| commit.offset == offset).peekable();
    let Some(&&first) = candidates.peek() else {
        return violations.add(OFFSET_WAS_COMMITTED, || {
            read.report(&format!("offset {offset} was returned, but no client committed it"), None)
                .expected("an offset that was committed, or none")
        });
    };
    if candidates.any(|commit| may_be_visible(index, commit, at_us)) {
        return;
    }
    violations.add(OFFSET_COMMIT_SUCCEEDED, || {
        let reason = match (first.outcome, first.txn) {
            (OpOutcome::Failed, _) | (_, None) => "its commit was rejected".to_owned(),
            (_, Some(txn)) => format!("its transaction {txn} had not committed"),
        };
        read.report(&format!("offset {offset} was returned, but {reason}"), Some(&first))
            .expected("the offset of a successful commit, or none")
    });
}

/// Returns whether this commit may have been visible at `at_us`.
fn may_be_visible(index: &HistoryIndex<'_>, commit: &OffsetCommit, at_us: u64) -> bool {
    let txn = commit.txn.and_then(|txn| index.txns.get(&txn));
    let decided = txn.is_none_or(|txn| {
        let aborted = matches!(txn.ended, Some((false, OpOutcome::Ok)));
        txn.commit_asked_us.is_some_and(|asked| asked <= at_us) && !aborted
    });
    commit.outcome != OpOutcome::Failed && decided
}

/// Checks that a read with `require_stable` did not succeed while an offset was pending (KIP-447).
/// Only a transaction that committed is known to have been open until its client ended it.
fn check_nothing_pending(
    index: &HistoryIndex<'_>,
    commits: &[OffsetCommit],
    read: &OffsetRead<'_>,
    violations: &mut Violations,
) {
    let pending = commits.iter().find(|commit| {
        let txn = commit.txn.and_then(|txn| index.txns.get(&txn));
        commit.outcome == OpOutcome::Ok
            && commit.ended_us < read.asked_us
            && txn
                .is_some_and(|txn| txn.is_committed && txn.commit_asked_us > Some(read.entry.at_us))
    });
    if let Some(commit) = pending {
        violations.add(super::conformance::PENDING_OFFSET_IS_UNSTABLE, || {
            read.report(&format!("offset {} was pending", commit.offset), Some(commit))
                .expected("UNSTABLE_OFFSET_COMMIT")
        });
    }
}

/// Checks that a fetched offset is not older than the latest acknowledged commit.
fn check_latest_offset(
    index: &HistoryIndex<'_>,
    commits: &[OffsetCommit],
    txn_ends: &ChunkMap<TxnNumber, u64>,
    read: &OffsetRead<'_>,
    violations: &mut Violations,
) {
    let OffsetRead { offset, asked_us, .. } = *read;
    let end_of = |commit: &OffsetCommit| match commit.txn {
        None => commit.ended_us,
        Some(txn) => txn_ends.get(&txn).copied().unwrap_or(u64::MAX),
    };
    // The end time of the last commit that could have written the fetched offset.
    let candidates = commits.iter().filter(|commit| commit.offset == offset);
    let candidates = candidates.filter(|commit| may_be_visible(index, commit, u64::MAX));
    let seen_ended = candidates.map(end_of).max().unwrap_or(0);
    for commit in commits.iter().filter(|commit| commit.offset != offset) {
        // An accepted offset is pending until its transaction ends, so a stable read cannot miss it,
        // even before the producer knows of the commit.
        let committed = commit.txn.is_none_or(|txn| {
            read.is_stable && index.txns.get(&txn).is_some_and(|known| known.is_committed)
        });
        // The commit of the fetched offset must have ended before this one started. Otherwise they
        // were concurrent.
        let is_newer = commit.ended_us < asked_us && seen_ended < commit.requested_us;
        if commit.outcome == OpOutcome::Ok && committed && is_newer {
            return violations.add(LATEST_OFFSET_IS_KEPT, || {
                let last = commit.offset;
                let problem = format!("expected the last committed offset {last}, got {offset}");
                read.report(&problem, Some(commit)).expected(format!("offset {last}"))
            });
        }
    }
}
