//! What a process has cost so far and holds, from `/proc`.

use std::fs;
use std::time::Duration;

/// Ticks of `/proc/PID/stat` in a second; Linux has had no other value on any common machine.
const TICKS_PER_SECOND: u64 = 100;
/// Fields of `stat` between the name and the user time.
const UTIME_AFTER_NAME: usize = 11;
/// And between the name and the time of its start.
const START_AFTER_NAME: usize = 19;

/// A moment of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Processor time, user and system, of all its threads.
    pub cpu: Duration,
    /// Resident memory, in KiB.
    pub resident_kib: u64,
}

/// Looks at a process; `None` when there is none, or nothing can be seen of it.
pub fn usage(pid: u32) -> Option<Usage> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    Some(Usage { cpu: cpu(&stat)?, resident_kib: resident_kib(&status)? })
}

/// When this process started, in seconds since the Unix epoch.
pub(crate) fn own_start_seconds() -> Option<u64> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    let system = fs::read_to_string("/proc/stat").ok()?;
    let booted = system.lines().find_map(|line| line.strip_prefix("btime "))?;
    Some(booted.parse::<u64>().ok()? + field(&stat, START_AFTER_NAME)? / TICKS_PER_SECOND)
}

/// How many files this process has open.
pub(crate) fn own_open_files() -> Option<usize> {
    Some(fs::read_dir("/proc/self/fd").ok()?.count())
}

/// Bytes that this process had the disks read, and write.
pub(crate) fn own_disk_bytes() -> Option<(u64, u64)> {
    disk_bytes(&fs::read_to_string("/proc/self/io").ok()?)
}

fn disk_bytes(io: &str) -> Option<(u64, u64)> {
    let bytes = |name| io.lines().find_map(|line| line.strip_prefix(name))?.trim().parse().ok();
    Some((bytes("read_bytes:")?, bytes("write_bytes:")?))
}

fn field(stat: &str, after_name: usize) -> Option<u64> {
    // The name stands in parentheses and may hold anything.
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
    fn processor_time_is_read_behind_a_name_with_blanks() {
        let stat = "42 (a (b) c) S 1 2 3 4 5 6 7 8 9 10 250 50 0 0 20 0 7 0 4242 1";
        assert_eq!(cpu(stat), Some(Duration::from_secs(3)));
        assert_eq!(field(stat, START_AFTER_NAME), Some(4242));
        assert_eq!(resident_kib("Name:\tx\nVmRSS:\t  123 kB\n"), Some(123));
        let io = "rchar: 1\nread_bytes: 2\nwrite_bytes: 3\ncancelled_write_bytes: 4\n";
        assert_eq!(disk_bytes(io), Some((2, 3)));
    }

    #[test]
    fn this_very_process_can_be_seen() {
        let usage = usage(std::process::id()).expect("it lives");
        assert!(usage.resident_kib > 0);
        assert!(own_start_seconds().expect("it was started") > 1_000_000_000);
        assert!(own_open_files().expect("they can be counted") > 2);
    }
}
