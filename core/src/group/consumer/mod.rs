//! Consumer groups: the coordinator computes the assignment, and each member reconciles to it
//! independently (KIP-848, Kafka's `ConsumerGroup` and the corresponding part of its
//! `GroupMetadataManager`).
//!
//! # Invariants
//! * Every update is a list of records. They are replayed immediately, and the response is sent
//!   once they are persisted. An update that fails to persist is rolled back, together with all
//!   later updates that depend on it. Read-only requests (describe, list) see only persisted state.
//! * A partition is assigned to a member only when no other member owns it: the previous owner has
//!   acknowledged the revocation or has been removed from the group.
//! * The group epoch is bumped by every change that requires a new assignment. The target
//!   assignment epoch follows the group epoch, and each member epoch follows the target assignment
//!   epoch.
//! * Regular expression matching takes time linear in the length of the topic names, and the size
//!   of a client's pattern is bounded.

mod assign;
mod assignment_key;
mod classic_members;
mod config;
mod consumer_protocol;
mod describe;
mod heartbeat;
mod heartbeat_messages;
mod kind;
mod leave;
mod member;
mod migration;
mod offset_validation;
mod persist;
mod reconcile;
mod record;
mod regex;
mod rollback;
mod run_update;
mod share;
mod state;
mod streams;
mod subscription_counts;
mod target_assignment;
#[cfg(test)]
mod tests;
mod timers;
mod topic_metadata;
mod update;

pub use self::config::{ConsumerConfig, GroupConfigOverrides};
pub(super) use self::consumer_protocol::assigned_partitions;
pub use self::describe::{DescribedConsumer, DescribedConsumerGroup};
pub use self::heartbeat_messages::ConsumerHeartbeat;
pub use self::heartbeat_messages::ConsumerHeartbeatReply;
pub(crate) use self::kind::GroupKind;
pub use self::member::PartitionsByTopicId;
pub use self::record::ConsumerKey;
pub(super) use self::record::ConsumerRecord;
pub(super) use self::rollback::{RollbackState, apply};
use self::run_update::GroupAccess;
pub(crate) use self::share::{ShareChange, ShareHeartbeat};
pub(super) use self::state::ConsumerGroup;
pub use self::state::ConsumerState;
pub use self::streams::StreamsHeartbeatReply;
pub(crate) use self::streams::{StreamsHeartbeat, StreamsSettings};
pub(super) use self::topic_metadata::GroupTopicsImage;
