//! Streams groups (KIP-1071), in which the coordinator assigns the tasks of a Kafka Streams application.
//!
//! A streams group is a [`ConsumerGroup`](super::ConsumerGroup) of another kind, with the same epochs,
//! sessions, static members, reconciliation and persistence. See
//! [`assignment_key`](super::assignment_key) for how its tasks are stored.
//!
//! # Invariants
//! * A task is active in at most one member.
//! * A process has at most one copy of a task, because its members share one state directory.

mod assign;
mod describe;
mod heartbeat;
mod layout;
mod messages;
mod record;
mod state;
mod tasks;
#[cfg(test)]
mod tests;

pub use self::messages::StreamsHeartbeatReply;
pub(crate) use self::messages::{StreamsHeartbeat, StreamsSettings};
pub(in crate::group) use self::state::{AssignmentInputs, StreamsState};
