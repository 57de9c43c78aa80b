//! The handlers that describe and administer the cluster, its brokers and their logs.

pub(super) mod api_versions;
pub(super) mod cluster_and_coordinator;
pub(super) mod delete_records;
pub(super) mod leader_epochs;
pub(super) mod log_dirs;
pub(super) mod node_admin;
pub(super) mod quorum_and_features;
pub(super) mod reassignments_and_elections;
