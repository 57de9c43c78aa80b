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

impl TopicTraffic {
    fn add(&mut self, other: &Self) {
        self.messages_in += other.messages_in;
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.produces += other.produces;
        self.failed_produces += other.failed_produces;
        self.fetches += other.fetches;
        self.failed_fetches += other.failed_fetches;
    }
}

/// The counters of all topics.
#[derive(Clone, Debug, Default)]
pub(crate) struct BrokerTopicStats {
    topics: ChunkMap<TopicId, TopicTraffic>,
    /// The sum over the deleted topics, if there are any.
    deleted: Option<TopicTraffic>,
}

impl BrokerTopicStats {
    pub(crate) const fn new() -> Self {
        Self { topics: ChunkMap::new(), deleted: None }
    }

    /// Adds the counters of one request.
    pub(super) fn record(&mut self, topic: TopicId, traffic: &TopicTraffic) {
        self.topics.entry(topic).or_default().add(traffic);
    }

    /// Returns the counters of a topic.
    pub(crate) fn get(&self, topic: TopicId) -> TopicTraffic {
        self.topics.get(&topic).copied().unwrap_or_default()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (TopicId, TopicTraffic)> {
        self.topics.iter().map(|(topic, traffic)| (*topic, *traffic))
    }

    /// Returns the sum over all topics, including deleted ones.
    pub(crate) fn total(&self) -> TopicTraffic {
        let mut total = self.deleted.unwrap_or_default();
        self.topics.values().for_each(|traffic| total.add(traffic));
        total
    }

    /// Removes the counters of deleted topics.
    pub(super) fn remove_deleted(&mut self, meta: &MetadataImage) {
        // Scan only when there are more counters than topics, which implies a deleted topic.
        if self.topics.len() > meta.topic_count() {
            self.topics.retain(|id, traffic| {
                let exists = meta.topic_by_id(*id).is_some();
                if !exists {
                    self.deleted.get_or_insert_default().add(traffic);
                }
                exists
            });
        }
    }
}
