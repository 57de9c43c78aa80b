//! The results of a LIST that overlaps with PUTs and DELETEs.
//!
//! A store guarantees only that a LIST returns the keys that exist from its start to its end. It
//! returns them in pages, and some stores do so in no particular order.

use verdict_collections::IndirectSort;
use verdict_core::cluster::BucketOp;

use crate::faults::choices::{ChoiceSource, Choices, Label, owners};

/// How a LIST treats the keys that are created or deleted while it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ListingKind {
    /// It has the journal objects as of its start, as with a separate journal bucket.
    JournalFirst,
    /// It has the checkpoints as of its start, as in the server's LIST for a node.
    CheckpointsFirst,
    /// It misses all of them.
    Fewest,
    /// It has all of them.
    Most,
}

impl ListingKind {
    /// Returns `None` for an atomic LIST and for other operations. A LIST that a scenario delays
    /// misses all that it can.
    pub(super) fn draw(
        choices: &mut ChoiceSource,
        op: &BucketOp,
        is_delayed: bool,
    ) -> Option<Self> {
        let BucketOp::List { folder } = op else { return None };
        let is_split = folder.starts_with("lives") && choices.below(Label::JournalBucket, 2) == 1;
        match choices.of(owners::LISTING_ORDER).below(Label::JournalBucket, 4) {
            _ if is_delayed => Some(Self::Fewest),
            0 => is_split.then_some(Self::JournalFirst),
            1 => Some(Self::Most),
            2 if is_split => Some(Self::CheckpointsFirst),
            _ => Some(Self::Fewest),
        }
    }
}

/// A LIST in flight.
#[derive(Clone, Debug)]
pub(super) struct StartedListing {
    pub(super) kind: ListingKind,
    /// The keys at its start, in ascending order.
    pub(super) keys: Vec<String>,
}

impl StartedListing {
    /// Returns the result, given the keys at its end.
    pub(super) fn finish(self, mut keys: Vec<String>) -> Vec<String> {
        match self.kind {
            ListingKind::JournalFirst => {
                keys.retain(|key| !BucketOp::is_journal_key(key));
                keys.extend(self.keys.into_iter().filter(|key| BucketOp::is_journal_key(key)));
            }
            ListingKind::CheckpointsFirst => {
                keys.retain(|key| BucketOp::is_journal_key(key));
                keys.extend(self.keys.into_iter().filter(|key| !BucketOp::is_journal_key(key)));
            }
            ListingKind::Fewest => keys.retain(|key| self.keys.binary_search(key).is_ok()),
            ListingKind::Most => keys.extend(self.keys),
        }
        // The server sorts the keys of all pages.
        keys.order_by(Ord::cmp);
        keys.dedup();
        keys
    }
}
