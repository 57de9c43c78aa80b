//! The state that a streams group has in addition to that of a consumer group.

use alloc::sync::Arc;
use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use crate::group::MemberId;
use crate::wire::streams::{KeyValue, TaskOffset, Topology};

/// The inputs of the assignment that are stored with the group epoch. A change bumps the epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(in crate::group) struct AssignmentInputs {
    /// The epoch of the topology if its topics exist with the right partition counts, or else -1.
    pub(in crate::group) validated_topology_epoch: i32,
    pub(in crate::group) configs: Vec<KeyValue>,
}

impl Default for AssignmentInputs {
    fn default() -> Self {
        Self { validated_topology_epoch: -1, configs: Vec::new() }
    }
}

/// The offsets that a member last reported for its tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct ReportedOffsets {
    pub(super) current: Vec<TaskOffset>,
    pub(super) end: Vec<TaskOffset>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(in crate::group) struct StreamsState {
    /// The subtopologies are sorted by id.
    pub(in crate::group) topology: Option<Arc<Topology>>,
    pub(in crate::group) inputs: AssignmentInputs,
    // As in Kafka, the remaining fields are not persisted.
    /// The end of the initial rebalance delay.
    pub(super) assign_from: Option<crate::time::Timestamp>,
    /// The member that asked all members to shut down.
    pub(super) shutdown_by: Option<MemberId>,
    pub(super) endpoints_epoch: i32,
    /// Whether a heartbeat has changed the group since it was loaded. Until then, Apache Kafka
    /// describes the topology without the derived partition counts.
    pub(super) is_configured: bool,
    pub(super) offsets: ChunkMap<MemberId, Arc<ReportedOffsets>>,
}

impl StreamsState {
    pub(in crate::group) fn is_ready(&self) -> bool {
        self.topology.as_ref().is_some_and(|it| it.epoch == self.inputs.validated_topology_epoch)
    }
}
