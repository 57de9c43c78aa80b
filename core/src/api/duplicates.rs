//! Handling of duplicate entries in requests.

use alloc::vec::Vec;
use core::cmp::Ordering;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::offset_fetch_request::OffsetFetchRequestTopics;
use verdict_collections::{ChunkMap, ChunkSet};

use crate::types::TopicId;
use crate::wire::Request;

/// The number of repeated entries of one request that are described again, as Kafka describes all.
const REPEATS_MAX: usize = 8;

/// Removes the entries of a request that repeat an earlier one, after the first few. The description of
/// one entry can be as large as all stored state.
pub(super) fn limit_repeats(request: &mut Request) {
    match request {
        Request::DescribeGroups(it) => Repeats::new().limit(&mut it.groups, text),
        Request::ConsumerGroupDescribe(it) => Repeats::new().limit(&mut it.group_ids, text),
        Request::ShareGroupDescribe(it) => Repeats::new().limit(&mut it.group_ids, text),
        Request::StreamsGroupDescribe(it) => Repeats::new().limit(&mut it.group_ids, Clone::clone),
        Request::DescribeTransactions(it) => Repeats::new().limit(&mut it.transactional_ids, text),
        Request::DescribeShareGroupOffsets(it) => {
            Repeats::new().limit(&mut it.groups, |group| text(&group.group_id));
        }
        Request::DescribeProducers(it) => {
            let mut repeats = Repeats::new();
            for topic in &mut it.topics {
                repeats.limit(&mut topic.partition_indexes, |index| (*index, text(&topic.name)));
            }
        }
        Request::OffsetFetch(it) => {
            let topics = it.topics.as_deref_mut().unwrap_or_default();
            if may_repeat(topics.iter().map(|it| (it.name.as_bytes(), &it.partition_indexes[..]))) {
                let mut repeats = Repeats::new();
                for topic in topics {
                    repeats
                        .limit(&mut topic.partition_indexes, |index| (*index, text(&topic.name)));
                }
            }
            Repeats::new().limit(&mut it.groups, |group| text(&group.group_id));
            for topics in it.groups.iter_mut().filter_map(|group| group.topics.as_mut()) {
                let key = |it: &OffsetFetchRequestTopics| {
                    [it.name.as_bytes(), &TopicId::from(it.topic_id).0.to_be_bytes()].concat()
                };
                if !may_repeat(topics.iter().map(|it| (key(it), &it.partition_indexes[..]))) {
                    continue;
                }
                let mut repeats = Repeats::new();
                for topic in topics {
                    let id = TopicId::from(topic.topic_id);
                    repeats.limit(&mut topic.partition_indexes, |it| (*it, id, text(&topic.name)));
                }
            }
        }
        _ => {}
    }
}

/// Returns `false` if the partitions of these topics have too few repeats to be limited. Comparing hashes is several
/// times as fast as comparing names.
fn may_repeat<'a>(topics: impl Iterator<Item = (impl AsRef<[u8]>, &'a [i32])>) -> bool {
    let mut hashes = Vec::new();
    for (topic, indexes) in topics {
        let hash = u64::from(crc32c::crc32c(topic.as_ref())) << 32;
        hashes.extend(indexes.iter().map(|index| hash | u64::from(index.cast_unsigned())));
    }
    hashes.sort_unstable();
    hashes.windows(2).filter(|pair| pair[0] == pair[1]).count() > REPEATS_MAX
}

/// Returns a key that shares the bytes of a string.
fn text(string: &KafkaString) -> SharedText {
    SharedText(string.clone())
}

#[derive(PartialEq, Eq)]
struct SharedText(KafkaString);

impl Ord for SharedText {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.as_bytes().cmp(other.0.as_bytes())
    }
}

impl PartialOrd for SharedText {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The keys of the entries so far, and how many of them were repeated.
struct Repeats<K> {
    seen: ChunkSet<K>,
    count: usize,
}

impl<K: Ord> Repeats<K> {
    const fn new() -> Self {
        Self { seen: ChunkSet::new(), count: 0 }
    }

    fn limit<T>(&mut self, entries: &mut Vec<T>, key: impl Fn(&T) -> K) {
        entries.retain(|entry| {
            let is_new = self.seen.insert(key(entry));
            self.count += usize::from(!is_new);
            is_new || self.count <= REPEATS_MAX
        });
    }
}

/// Returns the items that occur more than once.
pub(super) fn duplicates<T: Ord + Copy>(items: impl Iterator<Item = T>) -> ChunkSet<T> {
    let mut seen = ChunkSet::new();
    items.filter(|item| !seen.insert(*item)).collect()
}

/// Keeps only the last entry for each partition, and removes topics that have no partitions left.
/// This matches the APIs for which Kafka collects the partitions in a map.
pub(super) fn keep_last<T, P>(
    topics: &mut Vec<T>,
    name: impl Fn(&T) -> &KafkaString,
    partitions: impl Fn(&mut T) -> &mut Vec<P>,
    index: impl Fn(&P) -> i32,
) {
    // Fast path: most requests list the partitions of one topic in ascending order, so there are no
    // duplicates.
    if let [topic] = &mut topics[..] {
        let all = partitions(topic);
        if !all.is_empty() && all.windows(2).all(|pair| index(&pair[0]) < index(&pair[1])) {
            return;
        }
    }
    let mut firsts: ChunkMap<&str, usize> = ChunkMap::new();
    let names = topics.iter().map(|topic| name(topic).as_str()).enumerate();
    let numbers: Vec<usize> = names.map(|(at, name)| *firsts.entry(name).or_insert(at)).collect();
    let mut seen = ChunkSet::new();
    for (topic, number) in topics.iter_mut().zip(numbers).rev() {
        let all = core::mem::take(partitions(topic)).into_iter().rev();
        let mut last: Vec<P> = all.filter(|one| seen.insert((number, index(one)))).collect();
        last.reverse();
        *partitions(topic) = last;
    }
    topics.retain_mut(|topic| !partitions(topic).is_empty());
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;

    #[test]
    fn keep_last_retains_the_last_entry_of_each_partition() {
        let text = KafkaString::from_static;
        let mut topics = vec![
            (text("a"), vec![(0, 'x'), (1, 'x'), (0, 'y')]),
            (text("b"), vec![]),
            (text("b"), vec![(0, 'x')]),
            (text("a"), vec![(1, 'z'), (2, 'z')]),
            (text("b"), vec![(0, 'w')]),
        ];
        keep_last(&mut topics, |one| &one.0, |one| &mut one.1, |part| part.0);
        let left = vec![
            (text("a"), vec![(0, 'y')]),
            (text("a"), vec![(1, 'z'), (2, 'z')]),
            (text("b"), vec![(0, 'w')]),
        ];
        assert_eq!(topics, left);
    }
}
