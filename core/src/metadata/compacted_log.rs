//! The records of a cluster's metadata log that a starting broker has to replay.
//!
//! All brokers must have the same image, whether they replayed these records or the whole log. The
//! records therefore keep their offsets, from which the epoch of the features is derived, and
//! include the deletions that `RecreatedTopics` remembers.

use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, IndirectSort};

use super::assignment::PARTITION_CHANGE;
use super::live_records::{LiveRecords, LogRecord};
use super::records::MetadataRecord;
use super::recreated_topics::NAMES_MAX;
use super::{MetadataImage, MetadataImageConfig};
use crate::id_generator::IdGenerator;
use crate::types::{Offset, TopicId, TopicName};

/// The records that created and removed a topic.
type DeletedTopic = [LogRecord; 2];

/// A subset of a log's records. Applying the subset to an empty instance yields an equal instance.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CompactedLog {
    live: LiveRecords,
    /// The last topic of each recently deleted name that is not in use.
    deleted: ChunkMap<TopicName, DeletedTopic>,
    /// Those names by the offset of their removal.
    deleted_by_age: ChunkMap<Offset, TopicName>,
    /// For each topic that reuses a name, the previous topic of that name.
    predecessors: ChunkMap<TopicId, DeletedTopic>,
    /// These are kept so that the broker that replays them reports the error.
    undecodable: Vec<LogRecord>,
    /// The last record determines the end offset.
    last: Option<LogRecord>,
}

impl CompactedLog {
    /// Applies a record. Offsets must ascend.
    pub(crate) fn apply(&mut self, offset: Offset, bytes: &[u8]) {
        // A slice would keep the whole object in memory.
        let record = (offset, Bytes::copy_from_slice(bytes));
        self.last = Some(record.clone());
        let Ok(decoded) = MetadataRecord::decode(bytes) else {
            return self.undecodable.push(record);
        };
        match &decoded {
            // The image ignores assignments. They are part of the cluster's partition placements.
            MetadataRecord::Other(PARTITION_CHANGE) => return,
            MetadataRecord::Topic { name, id } => {
                if let Some([creation, removal]) = self.deleted.remove(name) {
                    self.deleted_by_age.remove(&removal.0);
                    self.predecessors.insert(*id, [creation, removal]);
                }
            }
            MetadataRecord::RemoveTopic { id } => self.on_topic_removed(*id, &record),
            _ => {}
        }
        self.live.apply_decoded(decoded, record);
    }

    fn on_topic_removed(&mut self, id: TopicId, removal: &LogRecord) {
        let Some((name, creation)) = self.live.creation(id) else { return };
        self.predecessors.remove(&id);
        self.deleted.insert(name.clone(), [creation.clone(), removal.clone()]);
        self.deleted_by_age.insert(removal.0, name.clone());
        if self.deleted_by_age.len() > NAMES_MAX
            && let Some((_, oldest)) = self.deleted_by_age.pop_first()
        {
            self.deleted.remove(&oldest);
        }
    }

    /// Returns the records in offset order.
    pub(crate) fn records(&self) -> Vec<LogRecord> {
        let deleted = self.deleted.values().chain(self.predecessors.values()).flatten();
        let all = self.live.records().chain(deleted).chain(&self.undecodable).chain(&self.last);
        let mut records: Vec<_> = all.cloned().collect();
        records.order_by_key(|(offset, _)| *offset);
        records.dedup_by_key(|(offset, _)| *offset);
        records
    }
}

/// Returns whether two sequences of records yield equal images.
pub(crate) fn yield_same_image(one: &[LogRecord], other: &[LogRecord]) -> bool {
    let image = |records: &[LogRecord]| {
        let mut image = MetadataImage::new(MetadataImageConfig::default(), IdGenerator::new(0));
        let is_valid = records.iter().all(|(offset, bytes)| image.replay(*offset, bytes).is_ok());
        is_valid.then_some(image)
    };
    image(one) == image(other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_of_records_of_deleted_topics_is_bounded() {
        let (mut compacted, mut whole) = (CompactedLog::default(), Vec::new());
        for number in 0..NAMES_MAX + 50 {
            let (name, id) = (alloc::format!("t{number}").as_str().into(), TopicId(number as u128));
            whole.extend([MetadataRecord::Topic { name, id }, MetadataRecord::RemoveTopic { id }]);
        }
        let whole: Vec<_> = (0..).zip(whole.iter().map(MetadataRecord::encode)).collect();
        whole.iter().for_each(|(offset, bytes)| compacted.apply(*offset, bytes));
        assert_eq!(compacted.records().len(), 2 * NAMES_MAX);
        assert!(yield_same_image(&compacted.records(), &whole));
    }
}
