//! Converts between the task lists of messages and records, and a group's assignments.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::group::consumer::assignment_key::{AssignmentKey, PartitionsByKey, Role};
use crate::wire::streams::{Assignment, TaskIds, Topology};

/// Returns the id and the key of each subtopology.
pub(super) fn keys(
    topology: &Topology,
    role: Role,
) -> impl Iterator<Item = (&Arc<str>, AssignmentKey)> {
    topology.subtopologies.iter().map(move |it| (&it.subtopology_id, role.key(&it.subtopology_id)))
}

/// Converts lists of tasks, in the order of [`Role::ALL`].
pub(super) fn from_lists(lists: [&[TaskIds]; 3]) -> PartitionsByKey {
    let mut tasks = PartitionsByKey::new();
    for (role, list) in Role::ALL.into_iter().zip(lists) {
        for ids in list.iter().filter(|ids| !ids.partitions.is_empty()) {
            tasks.entry(role.key(&ids.subtopology_id)).or_default().extend(&ids.partitions);
        }
    }
    tasks
}

/// The inverse of [`from_lists`].
pub(super) fn to_lists(topology: &Topology, tasks: &PartitionsByKey) -> Assignment {
    let list_of = |role| -> Vec<TaskIds> {
        let list = keys(topology, role).filter_map(|(id, key)| {
            let partitions = tasks.get(&key)?.iter().copied().collect();
            Some(TaskIds { subtopology_id: id.clone(), partitions })
        });
        list.collect()
    };
    Assignment {
        active_tasks: list_of(Role::Active),
        standby_tasks: list_of(Role::Standby),
        warmup_tasks: list_of(Role::Warmup),
    }
}
