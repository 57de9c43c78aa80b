//! A human-readable summary of the groups in a `__consumer_offsets` log, one line per group.

use alloc::string::{String, ToString};
use core::fmt;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use super::records::GroupKey;
use crate::codec::RecordReader;
use crate::printable::escape;

/// The live records of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct GroupSummaryEntry {
    kind: &'static str,
    offsets: ChunkSet<(String, i32)>,
    /// Keys of the live records that are not offsets.
    others: ChunkSet<Bytes>,
}

/// A summary of the groups in a log, by group id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupSummary {
    groups: ChunkMap<String, GroupSummaryEntry>,
}

impl GroupSummary {
    /// Applies the next record. A record whose key cannot be decoded is ignored.
    pub fn replay(&mut self, key: &Bytes, value: Option<&Bytes>) {
        let mut reader = RecordReader::new(key);
        let (Ok(kind), Ok(group)) = (reader.i16(), reader.string()) else { return };
        let entry = self.groups.entry(group.to_string()).or_default();
        if let Ok(GroupKey::Offset { tp, .. }) = GroupKey::decode(key) {
            let partition = (tp.topic.as_str().to_string(), tp.partition);
            if value.is_some() {
                entry.offsets.insert(partition);
            } else {
                entry.offsets.remove(&partition);
            }
        } else if value.is_some() {
            entry.kind = match kind {
                2 => "classic",
                3..=8 | 16 => "consumer",
                9..=15 => "share",
                _ => "streams",
            };
            entry.others.insert(key.clone());
        } else {
            entry.others.remove(key);
        }
        if entry.offsets.is_empty() && entry.others.is_empty() {
            self.groups.remove(group);
        }
    }

    /// Returns the number of groups.
    #[must_use]
    pub fn len(&self) -> usize {
        self.groups.len()
    }

    /// Returns whether there are no groups.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }
}

impl fmt::Display for GroupSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, entry) in &self.groups {
            let kind = if entry.kind.is_empty() { "simple" } else { entry.kind };
            let name = escape(name);
            let offsets = entry.offsets.len();
            match kind {
                // The offsets of a share group are in another topic.
                "share" => writeln!(f, "group {name} ({kind})")?,
                _ => writeln!(f, "group {name} ({kind}): {offsets} offsets")?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_is_listed_while_it_has_live_records() {
        let mut groups = GroupSummary::default();
        let offset = Bytes::from_static(b"\x00\x01\x00\x01g\x00\x02in\x00\x00\x00\x07");
        let classic = Bytes::from_static(b"\x00\x02\x00\x01g");
        let value = Bytes::from_static(b"any");
        groups.replay(&offset, Some(&value));
        groups.replay(&offset, Some(&value));
        assert_eq!(groups.to_string(), "group g (simple): 1 offsets\n");
        groups.replay(&classic, Some(&value));
        assert_eq!(groups.to_string(), "group g (classic): 1 offsets\n");
        groups.replay(&offset, None);
        assert_eq!(groups.len(), 1);
        groups.replay(&classic, None);
        assert!(groups.is_empty());
    }

    #[test]
    fn group_id_cannot_add_a_line() {
        let mut groups = GroupSummary::default();
        groups.replay(&Bytes::from_static(b"\x00\x02\x00\x03a\nb"), Some(&Bytes::new()));
        assert_eq!(groups.to_string(), "group a\\nb (classic): 0 offsets\n");
    }
}
