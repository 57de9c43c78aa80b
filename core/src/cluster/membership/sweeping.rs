//! Garbage collection of the objects of deleted topics and ended incarnations. The broker with the
//! lowest node id does this for the cluster.
//!
//! Seals are never deleted, because a process that is unaware of being sealed must still run into
//! its seal. That is not always the seal recorded in the metadata: objects that were in flight may
//! follow the first seal, and a second failure detector then seals after those.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use super::{Errand, Membership};
use crate::cluster::chain::journal::UNCOMMITTED_MAX;
use crate::cluster::chain::object::is_seal;
use crate::cluster::metadata::entry::Entry;
use crate::cluster::{BucketOp, BucketOutcome, keys};
use crate::time::Timestamp;

/// The maximum number of operations in flight.
const FLYING_MAX: usize = 8;

/// A key prefix whose objects are being deleted.
#[derive(Clone, Debug)]
struct Folder {
    /// The metadata entry that records the completed deletion.
    entry: Entry,
    /// Keys that may hold a seal, and so must be read before they are deleted.
    doubtful: BTreeSet<String>,
    ops: Vec<BucketOp>,
}

/// The garbage collection state of a broker.
#[derive(Clone, Debug, Default)]
pub(super) struct Sweep {
    /// The prefixes that were unneeded at the previous check, one lease ago. By now their writers
    /// have seen the metadata change.
    seen: Vec<Folder>,
    look_at: Timestamp,
    due: Vec<Folder>,
    flying: usize,
    /// The entries for the prefixes deleted in this round. They are submitted to the metadata
    /// together.
    done: Vec<Entry>,
}

impl Membership {
    /// Advances the current garbage collection round, or starts one.
    pub(super) fn sweep(&mut self, now: Timestamp) {
        let is_first = self.state.members().keys().next() == Some(&self.config.member.id);
        if is_first
            && self.journal.is_some()
            && self.sweep.due.is_empty()
            && self.sweep.look_at <= now
        {
            self.sweep.look_at = now.after_ms(self.config.lease_ms);
            if self.sweep.seen.is_empty() {
                self.sweep.seen = self.unneeded_folders();
            } else {
                self.sweep.due = core::mem::take(&mut self.sweep.seen);
            }
        }
        let sweep = &mut self.sweep;
        if let Some(folder) = sweep.due.pop_if(|folder| folder.ops.is_empty() && sweep.flying == 0)
        {
            sweep.done.push(folder.entry);
            if sweep.due.is_empty() {
                sweep.done.drain(..).for_each(|entry| self.metadata.wish(entry));
                sweep.look_at = now.after_ms(self.config.lease_ms);
            }
        }
        while sweep.flying < FLYING_MAX
            && let Some(op) = sweep.due.last_mut().and_then(|folder| folder.ops.pop())
        {
            sweep.flying += 1;
            self.errands.push(Errand::Sweep(op.key().into()), op);
        }
    }

    fn unneeded_folders(&self) -> Vec<Folder> {
        let list = |folder| alloc::vec![BucketOp::List { folder }];
        let lives = self.state.unneeded().into_iter().map(|(life, end)| {
            let numbers = end.saturating_sub(UNCOMMITTED_MAX as u64)..=end;
            let doubtful = numbers.map(|number| keys::journal(life, number)).collect();
            Folder { entry: Entry::Swept { life }, doubtful, ops: list(keys::life(life)) }
        });
        let topics = self.state.removed().iter().map(|&id| Folder {
            entry: Entry::TopicSwept { id },
            doubtful: BTreeSet::new(),
            ops: list(keys::topic(id)),
        });
        lives.chain(topics).collect()
    }

    pub(super) fn swept(&mut self, key: String, outcome: BucketOutcome) {
        self.sweep.flying -= 1;
        let Some(Folder { doubtful, ops, .. }) = self.sweep.due.last_mut() else { return };
        match outcome {
            BucketOutcome::Keys(keys) => ops.extend(keys.into_iter().map(|key| {
                if doubtful.contains(&key) {
                    BucketOp::Get { key }
                } else {
                    BucketOp::Delete { key }
                }
            })),
            BucketOutcome::Bytes(bytes) if !is_seal(&bytes) => ops.push(BucketOp::Delete { key }),
            _ => {}
        }
    }
}
