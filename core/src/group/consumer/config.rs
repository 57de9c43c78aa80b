//! Consumer group configuration: the broker defaults and the per-group overrides.

use crate::config::{Assignors, MigrationPolicy};

/// The broker configuration for consumer groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ConsumerConfig {
    /// `group.consumer.session.timeout.ms`, in ms.
    pub session_timeout_ms: i32,
    /// `group.consumer.heartbeat.interval.ms`, in ms.
    pub heartbeat_interval_ms: i32,
    /// `group.consumer.max.size`: the maximum number of members in a group.
    pub members_max: usize,
    /// `group.consumer.assignment.interval.ms`: the minimum time between two target assignments of
    /// a group.
    pub assignment_interval_ms: i32,
    /// `group.consumer.regex.refresh.interval.ms`: how long a resolved regular expression stays
    /// valid if no topic is created, in ms.
    pub regex_refresh_interval_ms: i32,
    /// `group.consumer.migration.policy`.
    pub migration: MigrationPolicy,
    /// `group.consumer.assignors`.
    pub assignors: Assignors,
}

impl Default for ConsumerConfig {
    fn default() -> Self {
        Self {
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            members_max: i32::MAX as usize,
            assignment_interval_ms: 1_000,
            regex_refresh_interval_ms: 600_000,
            migration: MigrationPolicy::Bidirectional,
            assignors: Assignors::UniformRange,
        }
    }
}

impl ConsumerConfig {
    /// Returns this configuration with a group's overrides applied.
    #[must_use]
    pub fn with(mut self, overrides: &GroupConfigOverrides) -> Self {
        let GroupConfigOverrides {
            session_timeout_ms,
            heartbeat_interval_ms,
            assignment_interval_ms,
        } = *overrides;
        self.session_timeout_ms = session_timeout_ms.unwrap_or(self.session_timeout_ms);
        self.heartbeat_interval_ms = heartbeat_interval_ms.unwrap_or(self.heartbeat_interval_ms);
        self.assignment_interval_ms = assignment_interval_ms.unwrap_or(self.assignment_interval_ms);
        self
    }
}

/// Per-group configuration overrides (Kafka's `GroupConfig`). `None` means the broker default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct GroupConfigOverrides {
    /// `consumer.session.timeout.ms`, in ms.
    pub session_timeout_ms: Option<i32>,
    /// `consumer.heartbeat.interval.ms`, in ms.
    pub heartbeat_interval_ms: Option<i32>,
    /// `consumer.assignment.interval.ms`, in ms.
    pub assignment_interval_ms: Option<i32>,
}
