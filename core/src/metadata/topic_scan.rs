//! Resumable iteration over topics, for callers that process a few at a time.

use core::ops::Bound;

use super::{MetadataImage, TopicImage};
use crate::types::TopicName;

impl MetadataImage {
    /// Returns the topics after `name` in name order, or all topics if it is `None`.
    pub(crate) fn topics_after(
        &self,
        name: Option<&TopicName>,
    ) -> impl Iterator<Item = &TopicImage> {
        let from = name.map_or(Bound::Unbounded, Bound::Excluded);
        self.topics.range::<TopicName, _>((from, Bound::Unbounded)).map(|(_, topic)| topic)
    }
}
