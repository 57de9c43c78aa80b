//! The effective delivery configuration of a share group.

use alloc::sync::Arc;

use crate::config::group_keys::OffsetReset;
use crate::types::IsolationLevel;

/// The group's overrides, or else the broker's defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ShareConfig {
    pub(crate) lock_ms: i32,
    pub(crate) delivery_limit: i16,
    /// The maximum distance from the start offset to the end of the records in flight.
    pub(crate) locks_max: i64,
    pub(crate) reset: OffsetReset,
    pub(crate) isolation: IsolationLevel,
    pub(crate) allows_renewal: bool,
    pub(crate) dead_letter_topic: Option<Arc<str>>,
    /// Whether a dead letter has the key, the value and the headers of its record.
    pub(crate) copies_dead_letters: bool,
}
