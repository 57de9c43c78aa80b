//! The kinds of group whose assignment the coordinator computes, and the state that only one kind has.

use alloc::sync::Arc;

use super::record::ConsumerRecord;
use super::share::SharePartitions;
use super::streams::StreamsState;
use crate::invariants::impossible;

/// The protocol of a group whose assignment the coordinator computes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum GroupKind {
    Consumer,
    Share,
    Streams,
}

impl GroupKind {
    /// Returns the group type, which is also the protocol type and the prefix of the group's configs.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Consumer => crate::group::ids::CONSUMER,
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }
}

/// The state that a group has in addition to its epochs, members and assignments.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum KindState {
    Consumer {
        /// Whether the log has a partition metadata record from Kafka before 4.1, which must be
        /// deleted.
        has_topics_record: bool,
    },
    Share(Arc<SharePartitions>),
    Streams(Arc<StreamsState>),
}

impl KindState {
    pub(super) fn new(kind: GroupKind) -> Self {
        match kind {
            GroupKind::Consumer => Self::Consumer { has_topics_record: false },
            GroupKind::Share => Self::Share(Arc::default()),
            GroupKind::Streams => Self::Streams(Arc::default()),
        }
    }

    /// Applies the record with the key [`Topics`](super::ConsumerKey::Topics), whose value depends
    /// on the kind.
    pub(super) fn replay_topics(&mut self, value: Option<&ConsumerRecord>) {
        match (self, value) {
            (Self::Consumer { has_topics_record }, _) => *has_topics_record = value.is_some(),
            (Self::Share(partitions), Some(ConsumerRecord::SharePartitions(stored))) => {
                *partitions = stored.clone();
            }
            (Self::Share(partitions), None) => *partitions = Arc::default(),
            (Self::Streams(streams), Some(ConsumerRecord::Topology(stored))) => {
                Arc::make_mut(streams).topology = Some(stored.clone());
            }
            (Self::Streams(streams), None) => Arc::make_mut(streams).topology = None,
            (_, Some(_)) => impossible("the record belongs to another kind of group"),
        }
    }
}
