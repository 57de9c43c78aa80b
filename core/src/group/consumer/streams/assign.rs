//! The `sticky` task assignor.
//!
//! # Invariants
//! * Every task is active in exactly one member, and the members' counts differ by at most one.
//! * No process has two copies of a task. A task has fewer standbys if there are too few processes.
//! * Within that balance, a task stays with its member, or else moves to a member that has its standby.

use alloc::vec;
use alloc::vec::Vec;

use verdict_collections::{ChunkMap, ChunkSet, IndirectSort};

use crate::group::consumer::assignment_key::{AssignmentKey, PartitionsByKey, Role};

/// A member, as input to the assignor.
#[derive(Clone, Debug, Default)]
pub(super) struct MemberSpec<'a> {
    pub(super) process: &'a str,
    /// Its value for each of the group's rack-aware tags.
    pub(super) tags: Vec<Option<&'a str>>,
    pub(super) previous: PartitionsByKey,
}

/// A subtopology, as input to the assignor.
#[derive(Clone, Copy, Debug)]
pub(super) struct SubtopologySpec {
    /// The key of its active tasks.
    pub(super) key: AssignmentKey,
    pub(super) tasks: i32,
    /// The number of standbys for each task.
    pub(super) standbys: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Task {
    key: AssignmentKey,
    partition: i32,
}

impl Task {
    const fn in_role(self, role: Role) -> Self {
        Self { key: self.key.in_role(role), ..self }
    }
}

/// A member's position in the order in which members receive tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Load {
    tasks: usize,
    /// The member's index within its process, which makes consecutive tasks go to different processes.
    rank: usize,
    member: usize,
}

struct Assignor<'a> {
    members: &'a [MemberSpec<'a>],
    /// The members that had each task, by role.
    previous: ChunkMap<Task, Vec<usize>>,
    loads: Vec<Load>,
    by_load: ChunkSet<Load>,
    /// The members that have each task in any role. The key is that of the active task.
    holders: ChunkMap<Task, Vec<usize>>,
    targets: Vec<PartitionsByKey>,
}

/// Returns the target assignment of each member.
pub(super) fn assign(
    members: &[MemberSpec<'_>],
    subtopologies: &[SubtopologySpec],
) -> Vec<PartitionsByKey> {
    if members.is_empty() {
        return Vec::new();
    }
    let mut assignor = Assignor::new(members);
    let tasks_of = |it: &SubtopologySpec| {
        let key = it.key;
        (0..it.tasks).map(move |partition| Task { key, partition })
    };
    assignor.assign_active(&subtopologies.iter().flat_map(tasks_of).collect::<Vec<_>>());
    let processes: ChunkSet<&str> = members.iter().map(|member| member.process).collect();
    let standbys = subtopologies.iter().flat_map(|it| {
        let copies = it.standbys.min(processes.len() - 1);
        tasks_of(it).flat_map(move |task| core::iter::repeat_n(task, copies))
    });
    assignor.assign_standbys(standbys.collect());
    assignor.targets
}

impl<'a> Assignor<'a> {
    fn new(members: &'a [MemberSpec<'a>]) -> Self {
        let mut previous: ChunkMap<Task, Vec<usize>> = ChunkMap::new();
        let mut process_sizes: ChunkMap<&str, usize> = ChunkMap::new();
        let mut loads = Vec::new();
        for (member, spec) in members.iter().enumerate() {
            let rank = process_sizes.entry(spec.process).or_default();
            loads.push(Load { tasks: 0, rank: *rank, member });
            *rank += 1;
            for (&key, partitions) in &spec.previous {
                for &partition in partitions {
                    previous.entry(Task { key, partition }).or_default().push(member);
                }
            }
        }
        let by_load = loads.iter().copied().collect();
        let targets = vec![PartitionsByKey::new(); members.len()];
        Self { members, previous, loads, by_load, holders: ChunkMap::new(), targets }
    }

    fn give(&mut self, member: usize, task: Task, role: Role) {
        self.by_load.remove(&self.loads[member]);
        self.loads[member].tasks += 1;
        self.by_load.insert(self.loads[member]);
        self.holders.entry(task).or_default().push(member);
        self.targets[member].entry(task.in_role(role).key).or_default().insert(task.partition);
    }

    fn had(&self, task: Task, role: Role) -> impl Iterator<Item = usize> {
        self.previous.get(&task.in_role(role)).into_iter().flatten().copied()
    }

    fn assign_active(&mut self, tasks: &[Task]) {
        let share = tasks.len() / self.members.len();
        // The number of members that may still get one task more than their share.
        let mut extra = tasks.len() % self.members.len();
        // In this order, a member that must give up tasks keeps some of each subtopology.
        let mut by_partition = tasks.to_vec();
        by_partition.order_by_key(|task| task.partition);
        // A task goes to a member that has its state: the one that ran it, or else one with its standby.
        for role in [Role::Active, Role::Standby] {
            let mut unassigned = Vec::new();
            for task in by_partition {
                let limit = if extra > 0 { share + 1 } else { share };
                let least_loaded = self.had(task, role).map(|member| self.loads[member]).min();
                match least_loaded {
                    Some(load) if load.tasks < limit => {
                        if load.tasks == share {
                            extra -= 1;
                        }
                        self.give(load.member, task, Role::Active);
                    }
                    _ => unassigned.push(task),
                }
            }
            by_partition = unassigned;
        }
        for task in tasks {
            if let Some(least) = self.by_load.first()
                && !self.holders.contains_key(task)
            {
                self.give(least.member, *task, Role::Active);
            }
        }
    }

    /// Returns how many tag values a member shares with the holders of a task, or `None` if its
    /// process has the task.
    fn overlap(&self, member: usize, task: Task) -> Option<usize> {
        let own = &self.members[member];
        let mut shared_tags = 0;
        for holder in self.holders.get(&task).into_iter().flatten() {
            let holder = &self.members[*holder];
            if holder.process == own.process {
                return None;
            }
            shared_tags +=
                own.tags.iter().zip(&holder.tags).filter(|(own, other)| own == other).count();
        }
        Some(shared_tags)
    }

    /// Returns the least loaded member among those with the least overlap, and that overlap.
    fn best_for_standby(&self, task: Task) -> Option<(usize, Load)> {
        let mut best = None;
        for load in &self.by_load {
            let Some(overlap) = self.overlap(load.member, task) else { continue };
            if overlap == 0 {
                return Some((0, *load));
            }
            if best.is_none_or(|(least, _)| overlap < least) {
                best = Some((overlap, *load));
            }
        }
        best
    }

    fn assign_standbys(&mut self, standbys: Vec<Task>) {
        let quota = (self.holders.len() + standbys.len()).div_ceil(self.members.len());
        // A member that has the state of a task keeps it, unless that is worse for balance or for the tags.
        let mut unassigned = Vec::new();
        for task in standbys {
            let least_overlap = self.best_for_standby(task).map(|(overlap, _)| overlap);
            let is_suitable = |member: &usize| {
                self.loads[*member].tasks < quota && self.overlap(*member, task) == least_overlap
            };
            let former =
                self.had(task, Role::Standby).chain(self.had(task, Role::Active)).find(is_suitable);
            match former {
                Some(member) => self.give(member, task, Role::Standby),
                None => unassigned.push(task),
            }
        }
        for task in unassigned {
            let (_, load) = self
                .best_for_standby(task)
                .expect("a task has no more copies than there are processes");
            self.give(load.member, task, Role::Standby);
        }
    }
}
