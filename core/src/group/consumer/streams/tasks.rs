//! The representation of tasks in a group's assignments.
//!
//! A task is a partition of a subtopology. An assignment stores it like a partition of a topic, so
//! that all kinds of group share one reconciliation. The place of the topic id is taken by a key that
//! consists of the member's role for the task and a hash of the subtopology id.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::group::consumer::member::PartitionsByTopicId;
use crate::types::TopicId;
use crate::wire::streams::{Assignment, TaskIds, Topology};

/// What a member does with a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::group::consumer) enum Role {
    Active,
    Standby,
    /// Never assigned, as in Apache Kafka 4.4.0. A member that has such a task must revoke it.
    Warmup,
}

const ROLE_MASK: u128 = 0b11;

impl Role {
    /// In the order of the messages and records.
    pub(super) const ALL: [Self; 3] = [Self::Active, Self::Standby, Self::Warmup];

    /// Returns the key of a subtopology's tasks in this role. The hash is FNV-1a.
    pub(in crate::group::consumer) fn key(self, subtopology: &str) -> TopicId {
        let step = |hash: u128, byte: u8| (hash ^ u128::from(byte)).wrapping_mul((1 << 88) + 0x13b);
        let hash = subtopology.bytes().fold(0x6c62_272e_07bb_0142_62b8_2175_6295_c58d, step);
        self.of_same_subtopology(TopicId(hash.rotate_left(2)))
    }

    pub(super) const fn of_same_subtopology(self, key: TopicId) -> TopicId {
        TopicId(key.0 & !ROLE_MASK | self as u128)
    }

    pub(in crate::group::consumer) fn is_role_of(self, key: TopicId) -> bool {
        self.of_same_subtopology(key) == key
    }
}

/// Returns the keys of the same subtopology in every role.
pub(in crate::group::consumer) fn copies_of(key: TopicId) -> [TopicId; 3] {
    Role::ALL.map(|role| role.of_same_subtopology(key))
}

/// Returns the id and the key of each subtopology.
pub(super) fn keys(topology: &Topology, role: Role) -> impl Iterator<Item = (&Arc<str>, TopicId)> {
    topology.subtopologies.iter().map(move |it| (&it.subtopology_id, role.key(&it.subtopology_id)))
}

/// Converts lists of tasks, in the order of [`Role::ALL`].
pub(super) fn from_lists(lists: [&[TaskIds]; 3]) -> PartitionsByTopicId {
    let mut tasks = PartitionsByTopicId::new();
    for (role, list) in Role::ALL.into_iter().zip(lists) {
        for ids in list.iter().filter(|ids| !ids.partitions.is_empty()) {
            tasks.entry(role.key(&ids.subtopology_id)).or_default().extend(&ids.partitions);
        }
    }
    tasks
}

/// The inverse of [`from_lists`].
pub(super) fn to_lists(topology: &Topology, tasks: &PartitionsByTopicId) -> Assignment {
    let [active_tasks, standby_tasks, warmup_tasks] = Role::ALL.map(|role| -> Vec<TaskIds> {
        let list = keys(topology, role).filter_map(|(id, key)| {
            let partitions = tasks.get(&key)?.iter().copied().collect();
            Some(TaskIds { subtopology_id: id.clone(), partitions })
        });
        list.collect()
    });
    Assignment { active_tasks, standby_tasks, warmup_tasks }
}
