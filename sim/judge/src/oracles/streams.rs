//! O27: a task of a streams group is active in one member at a time, and a process has one copy of it.
//!
//! A member that has been removed may still run its tasks, which is no fault of the broker. A member
//! therefore counts as running a task only until the last heartbeat that succeeded.

use verdict_collections::ChunkMap;

use super::{HistoryIndex, Invariant, Oracle, Report, Violations};
use crate::history::{ClientId, Event, HistoryEntry, RunningTask};

const ACTIVE_ONCE: Invariant =
    Invariant::new(Oracle::StreamsGroups, "No task is active in two members at once.");
const ONE_COPY_PER_PROCESS: Invariant =
    Invariant::new(Oracle::StreamsGroups, "No process runs two copies of a task at once.");

/// A period in which a member ran a task and was in the group.
struct Run<'h> {
    task: RunningTask,
    process: u8,
    until_us: u64,
    entry: &'h HistoryEntry,
}

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    let mut by_task = ChunkMap::<(u8, i32), ChunkMap<(u64, ClientId), Run<'_>>>::new();
    for entry in index.intact {
        let Event::Streams(beat) = &entry.event else { continue };
        for &task in &beat.tasks {
            let run = Run { task, process: beat.process, until_us: beat.asked_us, entry };
            by_task
                .entry((task.subtopology, task.partition))
                .or_default()
                .insert((task.since_us, entry.client), run);
        }
    }
    for ((subtopology, partition), runs) in by_task {
        let runs: Vec<Run<'_>> = runs.into_values().collect();
        for (at, first) in runs.iter().enumerate() {
            for second in runs[at + 1..].iter().take_while(|it| it.task.since_us < first.until_us) {
                let invariant = match first.task.active && second.task.active {
                    true => ACTIVE_ONCE,
                    false if first.process == second.process => ONE_COPY_PER_PROCESS,
                    false => continue,
                };
                let summary = format!(
                    "task {subtopology}_{partition} was assigned at {} us, while another member ran it",
                    second.task.since_us
                );
                violations
                    .add(invariant, || Report::new(summary).entry(first.entry).entry(second.entry));
            }
        }
    }
}
