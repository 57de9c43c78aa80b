//! Reads the resource usage of a process from `/proc`. On systems other than Linux, all functions
//! return `None`.

use std::fs;
use std::time::Duration;

#[cfg(target_os = "linux")]
use procfs::process::Process;

/// The resource usage of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProcessUsage {
    /// The user and system CPU time of all threads.
    pub cpu: Duration,
    /// Resident memory, in KiB.
    pub resident_kib: u64,
}

/// Returns the resource usage of a process, or `None` if it does not exist or cannot be inspected.
pub fn usage(pid: u32) -> Option<ProcessUsage> {
    cfg_select! {
        target_os = "linux" => {
            let process = Process::new(pid.try_into().ok()?).ok()?;
            let stat = process.stat().ok()?;
            let cpu_ms = (stat.utime + stat.stime) * 1_000 / procfs::ticks_per_second();
            let resident_kib = process.status().ok()?.vmrss?;
            Some(ProcessUsage { cpu: Duration::from_millis(cpu_ms), resident_kib })
        }
        _ => {
            let _ = pid;
            None
        }
    }
}

/// Returns the start time of this process, in seconds since the Unix epoch.
pub(crate) fn own_start_seconds() -> Option<u64> {
    cfg_select! {
        target_os = "linux" => {
            let start_ticks = Process::myself().ok()?.stat().ok()?.starttime;
            Some(procfs::boot_time_secs().ok()? + start_ticks / procfs::ticks_per_second())
        }
        _ => None,
    }
}

/// Returns the number of open file descriptors of this process.
pub(crate) fn own_open_files() -> Option<usize> {
    // `Process::fd_count` would also count `.` and `..` on kernels before 6.2.
    Some(fs::read_dir("/proc/self/fd").ok()?.count())
}

/// Returns the bytes that this process has read from and written to disk.
pub(crate) fn own_disk_bytes() -> Option<(u64, u64)> {
    cfg_select! {
        target_os = "linux" => {
            let io = Process::myself().ok()?.io().ok()?;
            Some((io.read_bytes, io.write_bytes))
        }
        _ => None,
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn usage_of_current_process_is_readable() {
        let usage = usage(std::process::id()).expect("the usage is readable");
        assert!(usage.resident_kib > 0);
        assert!(own_start_seconds().expect("the start time is readable") > 1_000_000_000);
        assert!(own_open_files().expect("the file descriptors can be listed") > 2);
    }
}
