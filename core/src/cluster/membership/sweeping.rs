//! What deleted topics and lives that are over have left behind, out of the bucket. One member does it
//! for all.
//!
//! Seals stay: a process that still thinks it lives has to meet its own. That is not always the one that
//! the metadata name. Objects that were on their way may lie behind the first seal, and a second watcher
//! seals behind those.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use super::{Errand, Membership};
use crate::cluster::chain::journal::UNCOMMITTED_MAX;
use crate::cluster::chain::object::is_seal;
use crate::cluster::metadata::entry::Entry;
use crate::cluster::{BucketOp, BucketOutcome, keys};
use crate::time::Timestamp;

/// Operations at once.
const FLYING_MAX: usize = 8;

/// A folder that is swept.
#[derive(Clone, Debug)]
struct Folder {
    /// What says that it was.
    entry: Entry,
    /// Names that may be those of seals.
    doubtful: BTreeSet<String>,
    ops: Vec<BucketOp>,
}

/// The sweeping of one member.
#[derive(Clone, Debug, Default)]
pub(super) struct Sweep {
    /// What was of no use at the last look, a lease ago: by now whoever wrote there has heard of it.
    seen: Vec<Folder>,
    look_at: Timestamp,
    due: Vec<Folder>,
    flying: usize,
    /// The folders that were swept since; the metadata hear of all at once.
    done: Vec<Entry>,
}

impl Membership {
    /// Goes on with the sweep under way, or begins one.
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
