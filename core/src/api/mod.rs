//! Request handlers, which translate Kafka API requests into broker operations and build the
//! responses.
//!
//! There is one module per API family. [`dispatch()`] routes a request to its handler. A request
//! that cannot complete immediately is parked in the [`purgatory`], and [`notify`] delivers the
//! events that it waits for. It leaves the purgatory when its last part completes, its deadline
//! passes, or its connection closes.

mod acls;
mod add_partitions;
mod after_change;
mod api_versions;
mod authorized_operations;
mod changes;
mod clients;
mod cluster;
mod configs;
mod consumer_groups;
mod context;
mod controller;
mod delayed;
mod delete_records;
mod dispatch;
mod fetch;
mod group_admin;
mod groups;
mod hopeless;
mod leader_epochs;
mod leaders;
mod list_offsets;
mod log_dirs;
mod merge;
mod notify;
mod offsets;
mod produce;
mod purgatory;
mod quorum;
mod quotas;
mod refuse;
mod repeated;
mod respond;
mod rights;
mod sasl;
mod scram;
mod topics;
mod traffic;
mod transactions;
mod txn_admin;
mod txn_offsets;
mod watched;
mod write_txn_markers;

pub(crate) use self::clients::{ApiBroker, ApiState};
pub(crate) use self::context::RequestContext;
pub(crate) use self::dispatch::{disconnected, dispatch};
pub use self::traffic::TopicTraffic;
