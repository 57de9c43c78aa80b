//! Subscription counts of a group, so that a heartbeat need not iterate over all members.

use alloc::sync::Arc;

use verdict_collections::{ChunkMap, ChunkSet};

use super::member::ConsumerMemberMetadata;
use crate::types::TopicName;

/// The number of members per subscribed topic, regular expression and preferred assignor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct SubscriptionCounts {
    topics: ChunkMap<TopicName, usize>,
    regexes: ChunkMap<Arc<str>, usize>,
    assignors: ChunkMap<Arc<str>, usize>,
}

impl SubscriptionCounts {
    pub(super) fn add(&mut self, metadata: &ConsumerMemberMetadata) {
        for topic in &metadata.topics {
            add(&mut self.topics, topic);
        }
        if let Some(regex) = metadata.regex() {
            add(&mut self.regexes, regex);
        }
        if let Some(assignor) = &metadata.assignor {
            add(&mut self.assignors, assignor);
        }
    }

    pub(super) fn remove(&mut self, metadata: &ConsumerMemberMetadata) {
        for topic in &metadata.topics {
            remove(&mut self.topics, topic);
        }
        if let Some(regex) = metadata.regex() {
            remove(&mut self.regexes, regex);
        }
        if let Some(assignor) = &metadata.assignor {
            remove(&mut self.assignors, assignor);
        }
    }

    /// Returns the topics that at least one member subscribes to by name.
    pub(super) fn topics(&self) -> impl Iterator<Item = &TopicName> {
        self.topics.keys()
    }

    pub(super) fn has_topic(&self, topic: &TopicName) -> bool {
        self.topics.contains_key(topic)
    }

    /// Returns the number of members that subscribe with this regular expression.
    pub(super) fn regex_subscribers(&self, regex: &str) -> usize {
        self.regexes.get(regex).copied().unwrap_or(0)
    }

    pub(super) fn regexes(&self) -> ChunkSet<Arc<str>> {
        self.regexes.keys().cloned().collect()
    }

    pub(super) fn regex_count(&self) -> usize {
        self.regexes.len()
    }

    /// Returns the assignor that most members prefer. A tie goes to the last by name, which is the
    /// default assignor.
    pub(super) fn assignor(&self) -> Option<&str> {
        let most = self.assignors.values().copied().max()?;
        let mut best = self.assignors.iter().rev().filter(|(_, count)| **count == most);
        best.next().map(|(name, _)| &**name)
    }
}

fn add<K: Ord + Clone>(counts: &mut ChunkMap<K, usize>, key: &K) {
    *counts.entry(key.clone()).or_default() += 1;
}

fn remove<K: Ord>(counts: &mut ChunkMap<K, usize>, key: &K) {
    if let Some(count) = counts.get_mut(key) {
        *count -= 1;
        if *count == 0 {
            counts.remove(key);
        }
    }
}
