//! Tracks topics that reuse the name of a deleted topic. Their producers may have started on the
//! deleted topic.

use verdict_collections::ChunkMap;

use super::MetadataImage;
use super::records::MetadataRecord;
use crate::types::{Offset, TopicId, TopicName};

/// The maximum number of deleted topic names to remember. The oldest are evicted first.
pub(super) const NAMES_MAX: usize = 10_000;

/// Recently deleted topic names, and the topics that were recreated under such a name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct RecreatedTopics {
    deleted: ChunkMap<TopicName, (Offset, TopicId)>,
    /// The deleted names by the offset of their removal record in the metadata log.
    by_age: ChunkMap<Offset, TopicName>,
    /// For each recreated topic, the previous topic of its name.
    recreated: ChunkMap<TopicId, TopicId>,
}

impl RecreatedTopics {
    pub(super) const fn new() -> Self {
        Self { deleted: ChunkMap::new(), by_age: ChunkMap::new(), recreated: ChunkMap::new() }
    }

    pub(super) fn on_created(&mut self, name: &TopicName, id: TopicId) {
        if let Some((at, previous)) = self.deleted.remove(name) {
            self.by_age.remove(&at);
            self.recreated.insert(id, previous);
        }
    }

    pub(super) fn deleted(&mut self, at: Offset, name: &TopicName, id: TopicId) {
        self.recreated.remove(&id);
        self.deleted.insert(name.clone(), (at, id));
        self.by_age.insert(at, name.clone());
        if self.by_age.len() > NAMES_MAX
            && let Some((_, oldest)) = self.by_age.pop_first()
        {
            self.deleted.remove(&oldest);
        }
    }

    /// Records a deletion for a reader that does not track offsets.
    pub(super) fn deleted_last(&mut self, name: &TopicName, id: TopicId) {
        let at = self.by_age.last_key_value().map_or(0, |(at, _)| at + 1);
        self.deleted(at, name, id);
    }

    /// Returns the records that must precede the creation of a topic in a rewritten log.
    pub(super) fn records_before(
        &self,
        name: &TopicName,
        id: TopicId,
    ) -> impl Iterator<Item = MetadataRecord> {
        self.recreated.get(&id).into_iter().flat_map(|previous| deletion(name, *previous))
    }

    /// Returns the records for each deleted name that is not in use, oldest first.
    pub(super) fn deletions(&self) -> impl Iterator<Item = [MetadataRecord; 2]> {
        self.by_age.values().map(|name| deletion(name, self.deleted[name].1))
    }
}

fn deletion(name: &TopicName, id: TopicId) -> [MetadataRecord; 2] {
    [MetadataRecord::Topic { name: name.clone(), id }, MetadataRecord::RemoveTopic { id }]
}

impl MetadataImage {
    /// Returns whether a topic with this name was deleted recently, and the name is not in use.
    pub(crate) fn is_deleted(&self, name: &TopicName) -> bool {
        self.recreated_topics.deleted.contains_key(name)
    }

    /// Returns whether the topic reuses the name of a deleted topic.
    #[must_use]
    pub(crate) fn is_successor(&self, id: TopicId) -> bool {
        self.recreated_topics.recreated.contains_key(&id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_counts_as_recreated_if_its_name_was_deleted_recently() {
        let mut topics = RecreatedTopics::new();
        let name = |n: usize| TopicName::from(alloc::format!("t{n}").as_str());
        let id = |n: usize| TopicId(n as u128);
        topics.on_created(&name(0), id(1));
        assert!(!topics.recreated.contains_key(&id(1)));
        for n in 0..=NAMES_MAX {
            topics.deleted(n as Offset, &name(n), id(n + 1));
        }
        topics.on_created(&name(0), id(90_000));
        assert!(!topics.recreated.contains_key(&id(90_000)), "the name was evicted");
        topics.on_created(&name(1), id(90_001));
        assert!(topics.recreated.contains_key(&id(90_001)));
        topics.deleted(90_000, &name(1), id(90_001));
        assert!(topics.recreated.is_empty());
        assert_eq!(topics.deleted.len(), topics.by_age.len());
    }
}
