//! Resumable iteration over topics, for callers that process a few at a time.

use core::ops::Bound;

use super::{Meta, Topic};
use crate::types::TopicName;

impl Meta {
    /// Returns the topics after `name` in name order, or all topics if it is `None`.
    pub(crate) fn topics_after(&self, name: Option<&TopicName>) -> impl Iterator<Item = &Topic> {
        let from = name.map_or(Bound::Unbounded, Bound::Excluded);
        self.topics.range::<TopicName, _>((from, Bound::Unbounded)).map(|(_, topic)| topic)
    }
}
