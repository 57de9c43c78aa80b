//! The appends whose result is not known yet, indexed by group.

use core::ops::Deref;

use verdict_collections::{ChunkMap, ChunkSet};

use super::records::GroupKey;
use super::{AppendId, AppendPurpose, GroupId, InFlightAppend};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct InFlightAppends {
    all: ChunkMap<AppendId, InFlightAppend>,
    by_group: ChunkMap<GroupId, ChunkSet<AppendId>>,
}

impl Deref for InFlightAppends {
    type Target = ChunkMap<AppendId, InFlightAppend>;

    fn deref(&self) -> &Self::Target {
        &self.all
    }
}

impl InFlightAppends {
    pub(super) const fn new() -> Self {
        Self { all: ChunkMap::new(), by_group: ChunkMap::new() }
    }

    pub(super) fn insert(&mut self, id: AppendId, append: InFlightAppend) {
        for group in groups_of(&append) {
            self.by_group.entry(group.clone()).or_default().insert(id);
        }
        self.all.insert(id, append);
    }

    pub(super) fn remove(&mut self, id: &AppendId) -> Option<InFlightAppend> {
        let append = self.all.remove(id)?;
        for group in groups_of(&append) {
            if let Some(ids) = self.by_group.get_mut(group) {
                ids.remove(id);
                if ids.is_empty() {
                    self.by_group.remove(group);
                }
            }
        }
        Some(append)
    }

    pub(super) fn purpose_mut(&mut self, id: AppendId) -> Option<&mut AppendPurpose> {
        self.all.get_mut(&id).map(|append| &mut append.purpose)
    }

    /// Returns the appends that have a record of a group, oldest first.
    pub(super) fn of_group(&self, group: &str) -> impl Iterator<Item = &InFlightAppend> {
        self.by_group.get(group).into_iter().flatten().map(|id| &self.all[id])
    }
}

/// Returns the group of each record, without consecutive repetitions.
fn groups_of(append: &InFlightAppend) -> impl Iterator<Item = &GroupId> {
    let groups = append.entries.iter().filter_map(|entry| match &entry.key {
        GroupKey::Offset { group, .. }
        | GroupKey::Classic(group)
        | GroupKey::Consumer { group, .. }
        | GroupKey::Share { group, .. }
        | GroupKey::Streams { group, .. } => Some(group),
        GroupKey::Other(_) => None,
    });
    let mut previous = None;
    groups.filter(move |group| previous.replace(*group) != Some(*group))
}
