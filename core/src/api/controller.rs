//! Who clients are told is the controller.
//!
//! A cluster has none: every member changes the metadata. But clients send their changes to whoever is
//! named, so all members name the same one. Then changes seldom race, and one that follows another is
//! checked by the member that made the first.

use super::clients::Broker;
use crate::cluster::NodeId;
use crate::error::ErrorCode;

/// The member with the lowest id.
pub(super) fn id(broker: &Broker) -> NodeId {
    broker.members().iter().map(|member| member.id).min().unwrap_or(broker.config.node_id)
}

/// The answer to a change that was planned and not made. Among members another one has changed the same
/// first: nothing is broken, and this code makes clients ask again.
pub(super) const fn not_made(broker: &Broker) -> ErrorCode {
    if broker.is_member() { ErrorCode::NotController } else { ErrorCode::KafkaStorageError }
}
