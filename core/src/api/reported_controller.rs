//! The controller id that is reported to clients.
//!
//! A cluster has no controller: any broker can change the metadata. Clients send admin requests to
//! the reported controller, however, so all brokers report the same one. As a result changes rarely
//! race, and consecutive changes are validated by the same broker.

use super::state::ApiBroker;
use crate::cluster::NodeId;
use crate::error::ErrorCode;

/// Returns the lowest id of the brokers that are not isolated, because clients may not reach those.
pub(super) fn id(broker: &ApiBroker) -> NodeId {
    let placement = broker.placement();
    let ids = placement.members().into_iter().map(|member| member.id);
    ids.filter(|id| placement.can_lead(*id)).min().unwrap_or(broker.config.node_id)
}

/// Returns the error code for a change that was planned but not persisted. In a cluster this means
/// that another broker made a conflicting change first, and `NOT_CONTROLLER` makes the client
/// retry.
pub(super) const fn write_failure_code(broker: &ApiBroker) -> ErrorCode {
    if broker.mode.is_clustered() { ErrorCode::NotController } else { ErrorCode::KafkaStorageError }
}
