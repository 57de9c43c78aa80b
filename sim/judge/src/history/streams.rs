//! What the members of a streams group observe. A history has at most one streams group.

use serde::{Deserialize, Serialize};

/// A task that a member runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RunningTask {
    /// The subtopology.
    pub subtopology: u8,
    /// The partition.
    pub partition: i32,
    /// Whether the task is active. Otherwise it is a standby.
    pub active: bool,
    /// The time at which the member received the task.
    pub since_us: u64,
}

/// A heartbeat succeeded, which proves that its member was in the group when it sent the request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct StreamsHeartbeat {
    /// The application instance of the member.
    pub process: u8,
    /// The tasks that the member ran when it sent the request.
    pub tasks: Vec<RunningTask>,
    /// The time at which it sent the request.
    pub asked_us: u64,
}

impl core::fmt::Display for StreamsHeartbeat {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "is in the streams group at {} us, in process {}", self.asked_us, self.process)?;
        self.tasks.iter().try_for_each(|task| {
            let role = if task.active { "active" } else { "standby" };
            write!(
                f,
                ", with {role} task {}_{} since {} us",
                task.subtopology, task.partition, task.since_us
            )
        })
    }
}
