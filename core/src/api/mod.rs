//! Request handlers, which translate Kafka API requests into broker operations and build the
//! responses.
//!
//! There is one module per API family. [`dispatch()`] routes a request to its handler. A request
//! that cannot complete immediately is parked in the [`purgatory`], and [`completion`] delivers the
//! events that it waits for. It leaves the purgatory when its last part completes, its deadline
//! passes, or its connection closes.

mod acls;
mod add_partitions;
mod api_versions;
mod authorization;
mod authorized_operations;
mod cluster;
mod completion;
mod configs;
mod consumer_groups;
mod context;
mod controller;
mod delayed;
mod delete_records;
mod dispatch;
mod duplicates;
mod error_response;
mod fetch;
mod group_admin;
mod groups;
mod leader_epochs;
mod list_offsets;
mod log_dirs;
mod merge;
mod metadata_wait;
mod metadata_write;
mod offsets;
mod pending_authorization;
mod precheck;
mod produce;
mod purgatory;
mod quorum;
mod quotas;
mod reassignments;
mod respond;
mod sasl;
mod scram;
mod state;
mod topic_stats;
mod topics;
mod transactions;
mod txn_admin;
mod txn_offsets;
mod write_txn_markers;

pub(crate) use self::context::RequestContext;
pub(crate) use self::dispatch::{disconnected, dispatch};
pub(crate) use self::state::{ApiBroker, ApiState};
pub use self::topic_stats::TopicTraffic;
