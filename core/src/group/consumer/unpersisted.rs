//! The state of a group before its in-flight updates.

use alloc::boxed::Box;
use alloc::sync::Arc;

use super::record::{ConsumerKey, ConsumerRecord};
use super::state::Consumer;
use crate::group::AppendId;
use crate::group::classic::Classic;

/// The state that a group rolls back to if an update fails to persist.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(in crate::group) struct Unpersisted {
    /// The number of in-flight updates.
    pub(super) in_flight: usize,
    /// The append of the latest in-flight update.
    pub(super) last: AppendId,
    pub(super) consumer: Option<Arc<Consumer>>,
    /// The previous classic group, if an update changed the group type.
    pub(super) classic: Option<Box<Classic>>,
}

/// Applies a record to an optional consumer group, creating or deleting the group as needed.
pub(in crate::group) fn apply(
    group: &mut Option<Arc<Consumer>>,
    key: &ConsumerKey,
    value: Option<&ConsumerRecord>,
) {
    match (key, value) {
        (ConsumerKey::Group, None) => *group = None,
        (_, None) => {
            if let Some(group) = group {
                Arc::make_mut(group).replay(key, None);
            }
        }
        (_, Some(_)) => Arc::make_mut(group.get_or_insert_default()).replay(key, value),
    }
}
