//! The keys under which an assignment lists partitions.
//!
//! A task of a streams group is a partition of a subtopology. An assignment stores it like a
//! partition of a topic, so that all kinds of group share one reconciliation.

use alloc::collections::{BTreeMap, BTreeSet};

use crate::types::TopicId;

/// Partitions or tasks by key. Keys without partitions are omitted.
pub(in crate::group) type PartitionsByKey = BTreeMap<AssignmentKey, BTreeSet<i32>>;

/// What a member does with a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(in crate::group) enum Role {
    Active,
    Standby,
    /// Never assigned, as in Apache Kafka 4.4.0. A member that has such a task must revoke it.
    Warmup,
}

impl Role {
    /// In the order of the messages and records.
    pub(super) const ALL: [Self; 3] = [Self::Active, Self::Standby, Self::Warmup];

    /// Returns the key of a subtopology's tasks in this role.
    pub(super) fn key(self, subtopology: &str) -> AssignmentKey {
        let step = |hash: u128, byte: u8| (hash ^ u128::from(byte)).wrapping_mul((1 << 88) + 0x13b);
        let hash = subtopology.bytes().fold(0x6c62_272e_07bb_0142_62b8_2175_6295_c58d, step);
        AssignmentKey::Tasks { subtopology_hash: hash & (u128::MAX >> 2), role: self }
    }
}

/// What the partition numbers in an assignment refer to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(in crate::group) enum AssignmentKey {
    /// A topic of a consumer group or a share group.
    Topic(TopicId),
    /// A subtopology of a streams group.
    Tasks {
        /// The low 126 bits of the FNV-1a hash of the subtopology id. Records store the id itself.
        subtopology_hash: u128,
        role: Role,
    },
}

impl AssignmentKey {
    /// Returns the topic of a key, which must be from a consumer group or a share group.
    pub(super) fn topic_id(self) -> TopicId {
        match self {
            Self::Topic(id) => id,
            Self::Tasks { .. } => unreachable!("only streams groups have tasks"),
        }
    }

    pub(super) fn has_role(self, expected: Role) -> bool {
        matches!(self, Self::Tasks { role, .. } if role == expected)
    }

    /// Returns the key of the same subtopology in another role. A topic has only one key.
    pub(super) const fn in_role(self, role: Role) -> Self {
        match self {
            Self::Topic(_) => self,
            Self::Tasks { subtopology_hash, .. } => Self::Tasks { subtopology_hash, role },
        }
    }

    pub(super) fn in_every_role(self) -> [Self; 3] {
        Role::ALL.map(|role| self.in_role(role))
    }
}
