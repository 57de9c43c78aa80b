//! The resource usage of a process, which is known only on Linux.

pub use crate::platform::ProcessUsage;
use crate::platform::platform;

/// Returns the resource usage of a process, or `None` if it does not exist or cannot be inspected.
pub fn usage(pid: u32) -> Option<ProcessUsage> {
    platform().process_usage(pid)
}
