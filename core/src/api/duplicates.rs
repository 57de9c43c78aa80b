//! Handling of duplicate entries in requests.

use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use verdict_collections::{ChunkMap, ChunkSet};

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
