//! Garbage collection of the objects of deleted topics and ended incarnations. The broker with the
//! lowest node id does this for the cluster.
//!
//! The shared objects of all incarnations are listed together, which also finds those that a delayed
//! PUT created after their incarnation had been collected.
//!
//! Seals are never deleted, because a process that is unaware of being sealed must still run into
//! its seal. That is not always the seal recorded in the metadata: objects that were in flight may
//! follow the first seal, and a second failure detector then seals after those.

use alloc::string::String;
use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use super::RetriedOpKind;
use super::outbox::Outbox;
use super::view::ClusterView;
use crate::cluster::bad_reads::{Agreement, BadReads, ReadDigest};
use crate::cluster::chain::envelope::{self, BucketObjectKind};
use crate::cluster::chain::evidence::UNCOMMITTED_MAX;
use crate::cluster::metadata::entry::MetadataEntry;
use crate::cluster::retry_queue::RetryQueue;
use crate::cluster::{BucketOp, BucketOutcome, keys};
use crate::invariants::impossible;
use crate::outstanding::OutstandingWork;
use crate::time::Timestamp;

/// The maximum number of operations in flight.
const IN_FLIGHT_MAX: usize = 8;

/// A key prefix whose objects are being deleted.
#[derive(Clone, Debug)]
struct GcPrefix {
    /// The metadata entry that records the completed deletion.
    entry: MetadataEntry,
    /// Keys that may hold a seal, and so must be read before they are deleted.
    possible_seals: ChunkMap<String, BadReads>,
    ops: Vec<BucketOp>,
    /// Whether an object could not be deleted. The next round then tries again.
    has_failed: bool,
}

/// The garbage collection state of a broker.
#[derive(Clone, Debug, Default)]
pub(super) struct GarbageCollector {
    /// The prefixes that were unneeded at the previous check, one lease ago. By now their writers
    /// have seen the metadata change.
    marked: Vec<GcPrefix>,
    check_at: Timestamp,
    due: Vec<GcPrefix>,
    in_flight: usize,
    /// The entries for the prefixes deleted in this round. They are submitted to the metadata
    /// together.
    done: Vec<MetadataEntry>,
}

impl GarbageCollector {
    pub(super) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("garbage collection slots in use", self.in_flight);
        work.add("prefixes being garbage collected", self.marked.len() + self.due.len());
    }

    pub(super) fn check_invariants(&self, retries: &RetryQueue<RetriedOpKind>) {
        let in_flight = retries.count(|kind| matches!(kind, RetriedOpKind::Gc(_)));
        assert_eq!(self.in_flight, in_flight, "garbage collection slots in use");
    }

    /// Advances the current garbage collection round, or starts one.
    pub(super) fn advance(&mut self, now: Timestamp, view: &ClusterView, out: &mut Outbox) {
        let is_first = view.state.members().keys().next() == Some(&view.config.member.id);
        if !is_first {
            // The broker that has taken over finds them again.
            self.marked.clear();
        }
        if is_first && view.journal.is_some() && self.due.is_empty() && self.check_at <= now {
            self.check_at = now.after_ms(view.config.lease_ms);
            if self.marked.is_empty() {
                self.marked = Self::unneeded_prefixes(view);
                self.check_at = now.after_ms(view.cleanup_delay_ms());
            } else {
                self.due = core::mem::take(&mut self.marked);
                let is_incarnation = |it: &&mut GcPrefix| {
                    matches!(it.entry, MetadataEntry::IncarnationCollected { .. })
                };
                if let Some(prefix) = self.due.iter_mut().find(is_incarnation) {
                    prefix.ops.push(BucketOp::List { folder: keys::SHARED.into() });
                }
            }
        }
        if let Some(prefix) = self.due.pop_if(|prefix| prefix.ops.is_empty() && self.in_flight == 0)
        {
            if !prefix.has_failed {
                self.done.push(prefix.entry);
            }
            if self.due.is_empty() {
                self.done.drain(..).for_each(|entry| out.metadata.submit(entry));
                self.check_at = now.after_ms(view.config.lease_ms);
            }
        }
        while self.in_flight < IN_FLIGHT_MAX
            && let Some(op) = self.due.last_mut().and_then(|prefix| prefix.ops.pop())
        {
            self.in_flight += 1;
            out.retries.push(RetriedOpKind::Gc(op.key().into()), op);
        }
    }

    fn unneeded_prefixes(view: &ClusterView) -> Vec<GcPrefix> {
        let list = |prefix| alloc::vec![BucketOp::List { folder: prefix }];
        let incarnations = view.state.unneeded().into_iter().map(|(incarnation, end)| {
            let numbers = end.saturating_sub(UNCOMMITTED_MAX as u64)..=end;
            // A LIST of the whole incarnation may omit the objects that a checkpoint covers.
            let whole = BucketOp::List { folder: keys::incarnation(incarnation) };
            let prefixes = whole.journal_list_prefixes().into_iter().flatten();
            let seal_keys = numbers.map(|number| keys::journal(incarnation, number));
            let possible_seals = seal_keys.map(|key| (key, BadReads::default())).collect();
            GcPrefix {
                entry: MetadataEntry::IncarnationCollected { incarnation },
                possible_seals,
                has_failed: false,
                ops: prefixes.map(|folder| BucketOp::List { folder }).collect(),
            }
        });
        let topics = view.state.removed().iter().map(|&id| GcPrefix {
            entry: MetadataEntry::TopicCollected { id },
            possible_seals: ChunkMap::new(),
            has_failed: false,
            ops: list(keys::topic(id)),
        });
        incarnations.chain(topics).collect()
    }

    /// Returns whether a shared object belongs to an incarnation that this round or an earlier one
    /// collects.
    fn is_shared_garbage(&self, key: &str, view: &ClusterView) -> bool {
        keys::SharedObjectId::parse(key).is_some_and(|id| {
            let entry = MetadataEntry::IncarnationCollected { incarnation: id.owner };
            let mut round = self.due.iter().map(|prefix| &prefix.entry).chain(&self.done);
            round.any(|it| *it == entry) || view.state.is_collected(id.owner)
        })
    }

    pub(super) fn on_result(
        &mut self,
        key: String,
        mut outcome: BucketOutcome,
        view: &ClusterView,
    ) {
        self.in_flight -= 1;
        if let (keys::SHARED, BucketOutcome::Keys(listed)) = (key.as_str(), &mut outcome) {
            listed.retain(|key| self.is_shared_garbage(key, view));
        }
        let Some(GcPrefix { possible_seals, ops, has_failed, .. }) = self.due.last_mut() else {
            return impossible("no prefix is being deleted");
        };
        match outcome {
            BucketOutcome::Keys(keys) => ops.extend(keys.into_iter().map(|key| {
                if possible_seals.contains_key(&key) {
                    BucketOp::Get { key }
                } else {
                    BucketOp::Delete { key }
                }
            })),
            BucketOutcome::Exists if !*has_failed => {
                *has_failed = true;
                tracing::warn!(key, "failed to delete an object; trying again in the next round");
            }
            BucketOutcome::Bytes(bytes) => match envelope::unpack(&bytes) {
                Ok((header, _)) if header.kind != BucketObjectKind::Seal => {
                    ops.push(BucketOp::Delete { key });
                }
                Ok(_) => {}
                Err(_) => {
                    let reads = possible_seals.get_mut(&key).expect("only these keys are read");
                    match reads.add(ReadDigest::of(Some(&bytes))) {
                        // The damaged object may have been a seal.
                        Agreement::Confirmed => {}
                        Agreement::ReadAgain => ops.push(BucketOp::Get { key }),
                        Agreement::Unstable => *has_failed = true,
                    }
                }
            },
            _ => {}
        }
    }
}
