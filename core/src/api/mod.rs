//! Request handlers, which translate Kafka API requests into broker operations and build the
//! responses.
//!
//! There is one module per API family. [`dispatch()`] routes a request to its handler. A request
//! that cannot complete immediately is parked in the [`purgatory`], and [`event_delivery`] delivers the
//! events that it waits for. It leaves the purgatory when its last part completes, its deadline
//! passes, or its connection closes.

mod acls;
mod add_partitions;
mod api_versions;
mod authorization;
mod authorized_operations;
mod classic_groups;
mod cluster_and_coordinator;
mod configs;
mod consumer_groups;
mod context;
mod delayed_request_state;
mod delegation_tokens;
mod delete_records;
mod dispatch;
mod duplicates;
mod error_response;
mod event_delivery;
mod fetch;
mod group_admin;
mod held;
mod leader_epochs;
mod list_offsets;
mod log_dirs;
mod merge;
mod metadata_wait;
mod metadata_write;
mod node_admin;
mod offsets;
mod pending_authorization;
mod precheck;
mod produce;
mod purgatory;
mod quorum_and_features;
mod quotas;
mod reassignments_and_elections;
mod reported_controller;
mod respond;
mod sasl_not_enabled;
mod scram;
mod share;
mod state;
mod streams_groups;
mod topic_stats;
mod topics;
mod transactions;
mod txn_admin;
mod txn_offsets;
mod write_txn_markers;

pub(crate) use self::context::RequestContext;
pub(crate) use self::dispatch::{disconnected, dispatch};
pub(crate) use self::fetch::follower_events::on_object_read;
pub(crate) use self::fetch::follower_state::is_follower_id;
pub(crate) use self::produce::on_recompressed;
pub use self::share::{ShareCounters, ShareMetrics, SharePartitionMetrics};
pub(crate) use self::state::{ApiBroker, ApiState};
pub use self::topic_stats::TopicTraffic;
