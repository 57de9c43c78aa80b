//! Tracks topics that reuse the name of a deleted topic. Their producers may have started on the
//! deleted topic.

use verdict_collections::{ChunkMap, ChunkSet};

use super::MetadataImage;
use crate::types::{Offset, TopicId, TopicName};

/// The maximum number of deleted topic names to remember. The oldest are evicted first.
pub(super) const NAMES_MAX: usize = 10_000;

/// Recently deleted topic names, and the topics that were recreated under such a name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct RecreatedTopics {
    deleted: ChunkMap<TopicName, Offset>,
    /// The deleted names by the offset of their removal record in the metadata log.
    by_age: ChunkMap<Offset, TopicName>,
    recreated: ChunkSet<TopicId>,
}

impl RecreatedTopics {
    pub(super) const fn new() -> Self {
        Self { deleted: ChunkMap::new(), by_age: ChunkMap::new(), recreated: ChunkSet::new() }
    }

    pub(super) fn on_created(&mut self, name: &TopicName, id: TopicId) {
        if let Some(at) = self.deleted.remove(name) {
            self.by_age.remove(&at);
            self.recreated.insert(id);
        }
    }

    pub(super) fn deleted(&mut self, at: Offset, name: &TopicName, id: TopicId) {
        self.recreated.remove(&id);
        self.deleted.insert(name.clone(), at);
        self.by_age.insert(at, name.clone());
        if self.by_age.len() > NAMES_MAX
            && let Some((_, oldest)) = self.by_age.pop_first()
        {
            self.deleted.remove(&oldest);
        }
    }
}

impl MetadataImage {
    /// Returns whether the topic reuses the name of a deleted topic.
    #[must_use]
    pub fn is_successor(&self, id: TopicId) -> bool {
        self.recreated_topics.recreated.contains(&id)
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
        assert!(!topics.recreated.contains(&id(1)));
        for n in 0..=NAMES_MAX {
            topics.deleted(n as Offset, &name(n), id(n + 1));
        }
        topics.on_created(&name(0), id(90_000));
        assert!(!topics.recreated.contains(&id(90_000)), "the name was evicted");
        topics.on_created(&name(1), id(90_001));
        assert!(topics.recreated.contains(&id(90_001)));
        topics.deleted(90_000, &name(1), id(90_001));
        assert!(topics.recreated.is_empty());
        assert_eq!(topics.deleted.len(), topics.by_age.len());
    }
}
