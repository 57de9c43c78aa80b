//! Finds the processes that a command has started, including those in another process group.
//!
//! A descendant is found through its parent, or through an inherited environment variable if its
//! parent has exited.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};

/// Bounds the search if a process cannot be stopped and keeps starting others.
const SEARCHES_MAX: usize = 16;

/// Returns the name of an environment variable that identifies one command.
pub(super) fn new_marker() -> String {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    format!("REHEARSAL_{}_{}_PROCESS", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed))
}

/// A command that leads a process group, and its descendants.
pub(super) struct ProcessTree {
    pub(super) group: Pid,
    pub(super) marker: String,
}

struct ProcessEntry {
    id: i32,
    parent: i32,
    group: i32,
    has_marker: bool,
}

impl ProcessTree {
    /// Sends a signal to every process. Sending fails only for one that has exited, or that belongs
    /// to another user.
    pub(super) fn signal(&self, signal: Signal) {
        let mut members = BTreeSet::new();
        if signal == Signal::KILL || signal == Signal::STOP {
            // A stopped process neither starts another nor reacts to the end of its child.
            let _ = kill_process_group(self.group, Signal::STOP);
            for _ in 0..SEARCHES_MAX {
                let found = self.members();
                if found.is_subset(&members) {
                    break;
                }
                send(&found, Signal::STOP);
                members.extend(found);
            }
        } else {
            members = self.members();
        }
        send(&members, signal);
        if members.is_empty() {
            let _ = kill_process_group(self.group, signal);
        }
    }

    fn members(&self) -> BTreeSet<i32> {
        let all = read_proc(&self.marker).or_else(|| run_ps(&self.marker)).unwrap_or_default();
        let group = self.group.as_raw_nonzero().get();
        let mut members = BTreeSet::new();
        loop {
            let count = members.len();
            for process in &all {
                if process.has_marker || process.group == group || members.contains(&process.parent)
                {
                    members.insert(process.id);
                }
            }
            if members.len() == count {
                return members;
            }
        }
    }
}

fn send(ids: &BTreeSet<i32>, signal: Signal) {
    for id in ids.iter().filter_map(|id| Pid::from_raw(*id)) {
        let _ = kill_process(id, signal);
    }
}

fn read_proc(marker: &str) -> Option<Vec<ProcessEntry>> {
    let read = |entry: std::fs::DirEntry| {
        let id = entry.file_name().to_str()?.parse().ok()?;
        let stat = std::fs::read(entry.path().join("stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        // The name is in parentheses, and may contain any character. The state follows it.
        let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(1);
        let variables = std::fs::read(entry.path().join("environ")).unwrap_or_default();
        Some(ProcessEntry {
            id,
            parent: fields.next()?.parse().ok()?,
            group: fields.next()?.parse().ok()?,
            has_marker: String::from_utf8_lossy(&variables).contains(marker),
        })
    };
    Some(std::fs::read_dir("/proc").ok()?.flatten().filter_map(read).collect())
}

/// Lists the processes on macOS, where `-E` appends the environment to the command.
fn run_ps(marker: &str) -> Option<Vec<ProcessEntry>> {
    let arguments = ["-xEww", "-o", "pid,ppid,pgid,command"];
    let output = std::process::Command::new("/bin/ps").args(arguments).output().ok()?;
    let parse = |line: &str| {
        let mut fields = line.split_whitespace().map_while(|field| field.parse().ok());
        Some(ProcessEntry {
            id: fields.next()?,
            parent: fields.next()?,
            group: fields.next()?,
            has_marker: line.contains(marker),
        })
    };
    Some(String::from_utf8_lossy(&output.stdout).lines().filter_map(parse).collect())
}
