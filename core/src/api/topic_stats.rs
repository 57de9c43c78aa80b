//! Per-topic produce and fetch counters since the node started.

use verdict_collections::ChunkMap;

use crate::metadata::MetadataImage;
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
pub(crate) struct BrokerTopicStats(ChunkMap<TopicId, TopicTraffic>);

impl BrokerTopicStats {
    pub(crate) const fn new() -> Self {
        Self(ChunkMap::new())
    }

    /// Counts a produce to one partition. `written` holds the records and bytes, or `None` if it
    /// was rejected.
    pub(super) fn record_produce(&mut self, topic: TopicId, written: Option<(u64, u64)>) {
        let counters = self.0.entry(topic).or_default();
        counters.produces += 1;
        match written {
            Some((messages, bytes)) => {
                counters.messages_in += messages;
                counters.bytes_in += bytes;
            }
            None => counters.failed_produces += 1,
        }
    }

    /// Adds the fetch counters of one response.
    pub(super) fn record_fetch(&mut self, topic: TopicId, read: &TopicTraffic) {
        let counters = self.0.entry(topic).or_default();
        counters.fetches += read.fetches;
        counters.bytes_out += read.bytes_out;
        counters.failed_fetches += read.failed_fetches;
    }

    /// Returns the counters of a topic.
    pub(crate) fn get(&self, topic: TopicId) -> TopicTraffic {
        self.0.get(&topic).copied().unwrap_or_default()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (TopicId, TopicTraffic)> {
        self.0.iter().map(|(topic, traffic)| (*topic, *traffic))
    }

    /// Removes the counters of deleted topics.
    pub(super) fn remove_deleted(&mut self, meta: &MetadataImage) {
        // Scan only when there are more counters than topics, which implies a deleted topic.
        if self.0.len() > meta.topic_count() {
            self.0.retain(|id, _| meta.topic_by_id(*id).is_some());
        }
    }
}
