//! Reads the resource usage of a process from `/proc`.

use std::fs;
use std::time::Duration;

/// Clock ticks per second in `/proc/PID/stat`. Linux uses this value on all common architectures.
const TICKS_PER_SECOND: u64 = 100;
/// The number of fields in `stat` between the command name and `utime`.
const UTIME_AFTER_NAME: usize = 11;
/// The number of fields in `stat` between the command name and `starttime`.
const START_AFTER_NAME: usize = 19;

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
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    Some(ProcessUsage { cpu: cpu(&stat)?, resident_kib: resident_kib(&status)? })
}

/// Returns the start time of this process, in seconds since the Unix epoch.
pub(crate) fn own_start_seconds() -> Option<u64> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    let system = fs::read_to_string("/proc/stat").ok()?;
    let booted = system.lines().find_map(|line| line.strip_prefix("btime "))?;
    Some(booted.parse::<u64>().ok()? + field(&stat, START_AFTER_NAME)? / TICKS_PER_SECOND)
}

/// Returns the number of open file descriptors of this process.
pub(crate) fn own_open_files() -> Option<usize> {
    Some(fs::read_dir("/proc/self/fd").ok()?.count())
}

/// Returns the bytes that this process has read from and written to disk.
pub(crate) fn own_disk_bytes() -> Option<(u64, u64)> {
    disk_bytes(&fs::read_to_string("/proc/self/io").ok()?)
}

fn disk_bytes(io: &str) -> Option<(u64, u64)> {
    let bytes = |name| io.lines().find_map(|line| line.strip_prefix(name))?.trim().parse().ok();
    Some((bytes("read_bytes:")?, bytes("write_bytes:")?))
}

fn field(stat: &str, after_name: usize) -> Option<u64> {
    // The command name is in parentheses and may contain any character.
    let (_, rest) = stat.rsplit_once(") ")?;
    rest.split(' ').nth(after_name)?.parse().ok()
}

fn cpu(stat: &str) -> Option<Duration> {
    let ticks = field(stat, UTIME_AFTER_NAME)? + field(stat, UTIME_AFTER_NAME + 1)?;
    Some(Duration::from_millis(ticks * 1_000 / TICKS_PER_SECOND))
}

fn resident_kib(status: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stat_is_parsed_when_command_name_contains_spaces() {
        let stat = "42 (a (b) c) S 1 2 3 4 5 6 7 8 9 10 250 50 0 0 20 0 7 0 4242 1";
        assert_eq!(cpu(stat), Some(Duration::from_secs(3)));
        assert_eq!(field(stat, START_AFTER_NAME), Some(4242));
        assert_eq!(resident_kib("Name:\tx\nVmRSS:\t  123 kB\n"), Some(123));
        let io = "rchar: 1\nread_bytes: 2\nwrite_bytes: 3\ncancelled_write_bytes: 4\n";
        assert_eq!(disk_bytes(io), Some((2, 3)));
    }

    #[test]
    fn usage_of_current_process_is_readable() {
        let usage = usage(std::process::id()).expect("the usage is readable");
        assert!(usage.resident_kib > 0);
        assert!(own_start_seconds().expect("the start time is readable") > 1_000_000_000);
        assert!(own_open_files().expect("the file descriptors can be listed") > 2);
    }
}
