//! Per-topic produce and fetch counters since the node started.

use alloc::collections::BTreeMap;

use crate::meta::Meta;
use crate::types::TopicId;

/// The produce and fetch counters of one topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicTraffic {
    /// The number of records produced.
    pub messages_in: u64,
    /// The stored size of the produced records, in bytes.
    pub bytes_in: u64,
    /// The number of bytes returned to consumers.
    pub bytes_out: u64,
    /// The number of partition entries in Produce requests.
    pub produces: u64,
    /// The number of those Produce entries that were rejected.
    pub failed_produces: u64,
    /// The number of partition entries in Fetch responses.
    pub fetches: u64,
    /// The number of those Fetch entries that had an error.
    pub failed_fetches: u64,
}

/// The counters of all topics.
#[derive(Clone, Debug, Default)]
pub(crate) struct Traffic(BTreeMap<TopicId, TopicTraffic>);

impl Traffic {
    pub(crate) const fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Counts a produce to one partition. `written` holds the records and bytes, or `None` if it
    /// was rejected.
    pub(super) fn wrote(&mut self, topic: TopicId, written: Option<(u64, u64)>) {
        let counted = self.0.entry(topic).or_default();
        counted.produces += 1;
        match written {
            Some((messages, bytes)) => {
                counted.messages_in += messages;
                counted.bytes_in += bytes;
            }
            None => counted.failed_produces += 1,
        }
    }

    /// Adds the fetch counters of one response.
    pub(super) fn read(&mut self, topic: TopicId, read: &TopicTraffic) {
        let counted = self.0.entry(topic).or_default();
        counted.fetches += read.fetches;
        counted.bytes_out += read.bytes_out;
        counted.failed_fetches += read.failed_fetches;
    }

    /// Returns the counters of a topic.
    pub(crate) fn of(&self, topic: TopicId) -> TopicTraffic {
        self.0.get(&topic).copied().unwrap_or_default()
    }

    /// Removes the counters of deleted topics.
    pub(super) fn forget_deleted(&mut self, meta: &Meta) {
        // Scan only when there are more counters than topics, which implies a deleted topic.
        if self.0.len() > meta.topic_count() {
            self.0.retain(|id, _| meta.topic_by_id(*id).is_some());
        }
    }
}
