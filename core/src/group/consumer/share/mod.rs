//! The membership of share groups (KIP-932).
//!
//! A share group is a [`ConsumerGroup`](super::ConsumerGroup) of another kind, with the same epochs,
//! sessions and persistence. Several members can have the same partition, so nothing is revoked. A
//! partition is assigned only after the share coordinator has initialized its state.

mod assign;
mod heartbeat;
mod partition_metadata;
mod partitions;
mod record;

pub(crate) use self::heartbeat::ShareHeartbeat;
pub(in crate::group) use self::partition_metadata::SharePartitions;
pub(crate) use self::partitions::ShareChange;
