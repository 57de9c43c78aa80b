//! Request handlers, which translate Kafka API requests into broker operations and build the
//! responses.
//!
//! Each API family has a directory, and the files here are the machinery that they share.
//! [`dispatch()`] routes a request to its handler. A request
//! that cannot complete immediately is parked in the [`purgatory`], and [`event_delivery`] delivers the
//! events that it waits for. It leaves the purgatory when its last part completes, its deadline
//! passes, or its connection closes.
//!
//! A handler's signature says what it can change. [`queries`] change nothing. The handlers of
//! [`metadata_write`] return records, and those of [`coordinator_requests`] get one coordinator. Only
//! those that use logs, timers or several components get the whole broker.

mod admin;
mod authorization;
mod authorized_operations;
mod client_activity;
mod client_diagnosis;
mod client_software;
mod configs;
mod context;
mod coordinator_requests;
mod delayed_request_state;
mod dispatch;
mod duplicates;
mod error_response;
mod event_delivery;
mod event_loop;
mod fetch;
mod groups;
mod held;
mod list_offsets;
mod merge;
mod metadata_wait;
mod metadata_write;
mod pending_authorization;
mod planned_change;
mod precheck;
mod produce;
mod purgatory;
mod queries;
mod quotas;
mod reported_controller;
mod respond;
mod security;
mod share;
mod stale_request_state;
mod stale_requests;
mod state;
mod state_admission;
mod superseded_wait;
mod topic_stats;
mod topics;
mod txn;

#[doc(hidden)]
pub use self::client_activity::{ClientReport, ClientReportKind};
#[doc(hidden)]
pub use self::client_software::ClientProtection;
pub(crate) use self::context::{Hold, RequestContext};
pub(crate) use self::dispatch::{disconnected, dispatch};
pub(crate) use self::fetch::follower_events::on_object_read;
pub(crate) use self::fetch::follower_state::is_follower_id;
pub(crate) use self::fetch::waiting::release_fetch_state;
pub(crate) use self::produce::first_batches::record_request as record_rejected_produce;
pub(crate) use self::produce::on_recompressed;
pub use self::share::{ShareCounters, ShareMetrics, SharePartitionMetrics};
#[doc(hidden)]
pub use self::stale_request_state::{ConnectedClients, StaleRequestCount};
pub(crate) use self::state::{ApiBroker, ApiState};
pub use self::topic_stats::TopicTraffic;
