//! The state of a group before its in-flight updates.

use alloc::boxed::Box;
use alloc::sync::Arc;

use super::kind::GroupKind;
use super::record::{ConsumerKey, ConsumerRecord};
use super::state::ConsumerGroup;
use crate::group::AppendId;
use crate::group::classic::ClassicGroup;

/// The state that a group rolls back to if an update fails to persist.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(in crate::group) struct RollbackState {
    /// The number of in-flight updates.
    pub(super) in_flight: usize,
    /// The append of the latest in-flight update.
    pub(super) last: AppendId,
    pub(super) consumer: Option<Arc<ConsumerGroup>>,
    /// The previous classic group, if an update changed the group type.
    pub(super) classic: Option<Box<ClassicGroup>>,
}

/// Applies a record to an optional consumer group, creating or deleting the group as needed.
pub(in crate::group) fn apply(
    group: &mut Option<Arc<ConsumerGroup>>,
    kind: GroupKind,
    key: &ConsumerKey,
    value: Option<&ConsumerRecord>,
) {
    if group.as_ref().is_some_and(|group| group.kind() != kind) {
        // An earlier release ignored the records of share and streams groups, and may have reused the id.
        if value.is_none() {
            return;
        }
        *group = None;
    }
    match (key, value) {
        (ConsumerKey::Group, None) => *group = None,
        (_, None) => {
            if let Some(group) = group {
                Arc::make_mut(group).replay(key, None);
            }
        }
        (_, Some(_)) => {
            Arc::make_mut(group.get_or_insert_with(|| Arc::new(ConsumerGroup::new(kind))))
                .replay(key, value);
        }
    }
}
