//! The state machines that deliver records to share groups (KIP-932).
//!
//! The leader of a partition keeps a [`SharePartition`] for each group, which tracks the delivery
//! of every record in flight. The [`ShareCoordinator`] stores that state in `__share_group_state`,
//! possibly on another broker. Membership belongs to the group coordinator.
//!
//! # Invariants
//! * A record is acquired by at most one member.
//! * An acknowledgement succeeds only after the share coordinator has persisted it. Until then, its
//!   records are neither delivered nor passed by the start offset.
//! * Acquisitions are not persisted. A new leader delivers those records again.

mod config;
mod coordinator;
mod error;
mod partition;
mod ranges;
mod records;
mod state;
#[cfg(test)]
mod tests;

pub(crate) use self::config::ShareConfig;
pub(crate) use self::coordinator::{ShareCoordinator, ShareEffect, StateReplyTo};
pub(crate) use self::error::ShareError;
pub(crate) use self::partition::{
    AcknowledgeType, Acknowledgement, AcquireLimits, Acquired, LogBatch, SharePartition,
};
pub(crate) use self::records::{ShareKey, fuzz_records};
pub use self::records::{ShareRecordType, share_state_leader_epoch};
pub(crate) use self::state::{DeliveryState, ShareState, StateBatch, StateOperation, StateUpdate};
pub(crate) use crate::config::group_keys::OffsetReset;
