//! Suggests the intended property for a misspelled name.

use alloc::string::String;
use alloc::vec::Vec;

use verdict_collections::IndirectSort;

use super::{IGNORED, PROPERTIES};

/// A name counts as a typo if it has at most one edit per this many characters.
const CHARS_PER_ERROR: usize = 5;

/// Returns the known property that is most similar to `name`, or `None` if none is close.
///
/// The comparison is case-insensitive and treats `_` and `-` as dots. A name also matches if it has
/// one extra word, lacks one word, or has its words in a different order.
#[must_use]
pub fn suggest_property(name: &str) -> Option<&'static str> {
    let written = normalize(name);
    let known = || PROPERTIES.iter().map(|property| property.name).chain(IGNORED.iter().copied());
    let (errors, nearest) =
        known().map(|known| (edit_distance(&written, known.as_bytes()), known)).min()?;
    if errors * CHARS_PER_ERROR <= nearest.len() {
        return Some(nearest);
    }
    let words = words(&written);
    known()
        .filter_map(|known| {
            let other = self::words(known.as_bytes());
            let shared = common_word_count(&words, &other);
            let wrong = words.len().max(other.len()) - shared;
            let is_similar = wrong == 0 || (wrong == 1 && words.len() != other.len());
            is_similar.then_some((wrong, edit_distance(&written, known.as_bytes()), known))
        })
        .min()
        .map(|(.., known)| known)
}

fn normalize(name: &str) -> Vec<u8> {
    let dotted = name.replace(['_', '-'], ".");
    String::into_bytes(dotted.to_ascii_lowercase())
}

fn words(name: &[u8]) -> Vec<&[u8]> {
    let mut words: Vec<&[u8]> = name.split(|byte| *byte == b'.').collect();
    words.order_by(Ord::cmp);
    words
}

/// Returns the number of words that two sorted lists have in common.
fn common_word_count(one: &[&[u8]], other: &[&[u8]]) -> usize {
    let mut left = other.to_vec();
    let take = |word: &&&[u8]| {
        let place = left.iter().position(|other| other == *word);
        place.map(|place| left.remove(place)).is_some()
    };
    one.iter().filter(take).count()
}

/// Returns the edit distance, counting insertions, deletions, substitutions and adjacent
/// transpositions.
fn edit_distance(one: &[u8], other: &[u8]) -> usize {
    let mut before_last: Vec<usize> = Vec::new();
    let mut last: Vec<usize> = (0..=other.len()).collect();
    for (i, x) in one.iter().enumerate() {
        let mut row = Vec::with_capacity(last.len());
        row.push(i + 1);
        for (j, y) in other.iter().enumerate() {
            let mut least = (last[j + 1] + 1).min(row[j] + 1).min(last[j] + usize::from(x != y));
            if i > 0 && j > 0 && *x == other[j - 1] && one[i - 1] == *y {
                least = least.min(before_last[j - 1] + 1);
            }
            row.push(least);
        }
        before_last = core::mem::replace(&mut last, row);
    }
    last[other.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelled_name_suggests_the_intended_property() {
        for (written, intended) in [
            ("num.partition", "num.partitions"),
            ("num.partitons", "num.partitions"),
            ("num.patritions", "num.partitions"),
            ("NUM_PARTITIONS", "num.partitions"),
            ("log.retention.hour", "log.retention.hours"),
            ("retention.hours", "log.retention.hours"),
            ("replication.factor", "default.replication.factor"),
            ("max.message.bytes", "message.max.bytes"),
            ("advertised.listener", "advertised.listeners"),
            ("durability", "verdict.durability"),
            ("log.retention.size.bytes", "log.retention.bytes"),
        ] {
            assert_eq!(suggest_property(written), Some(intended), "{written}");
        }
    }

    #[test]
    fn unrelated_name_has_no_suggestion() {
        for name in [
            "no.such.key",
            "schema.registry.url",
            "s3.bucket.name",
            "statsd.port",
            "aws.region",
            "external.kafka.metrics.enabled",
            "",
        ] {
            assert_eq!(suggest_property(name), None, "{name}");
        }
    }
}
