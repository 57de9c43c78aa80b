//! Identifies the broker or cluster whose data a backup holds.

use alloc::string::String;
use core::fmt;

use crate::metadata::CLUSTER_ID_CONFIG;
use crate::metadata::records::MetadataRecord;

/// The identity of a data directory or a bucket, which a restored copy keeps.
#[derive(Clone, Debug, Default)]
pub(crate) struct SourceId {
    pub(crate) cluster_id: Option<String>,
    /// A random value from the first start, unless the record or object that holds it is lost. It
    /// is needed because an empty broker gets its old cluster id again if that id is configured.
    pub(crate) storage_id: Option<u128>,
}

impl SourceId {
    /// Takes the ids that are still unknown from a metadata record.
    pub(crate) fn read_record(&mut self, record: &[u8]) {
        match MetadataRecord::decode(record) {
            Ok(MetadataRecord::Config { name, value: Some(value), .. })
                if &*name == CLUSTER_ID_CONFIG =>
            {
                self.cluster_id.get_or_insert_with(|| String::from(&*value));
            }
            Ok(MetadataRecord::RegisterBroker(broker)) => {
                self.storage_id.get_or_insert(broker.directory_id());
            }
            _ => {}
        }
    }

    pub(crate) const fn is_complete(&self) -> bool {
        self.cluster_id.is_some() && self.storage_id.is_some()
    }

    pub(crate) fn matches(&self, other: &Self) -> bool {
        let storage_ids = self.storage_id.zip(other.storage_id);
        self.cluster_id == other.cluster_id && storage_ids.is_none_or(|(one, other)| one == other)
    }
}

impl fmt::Display for SourceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.cluster_id {
            Some(id) => write!(f, "cluster id {}", crate::printable::escape(id))?,
            None => f.write_str("no readable cluster id")?,
        }
        match self.storage_id {
            Some(id) => write!(f, ", storage id {id:x}"),
            None => Ok(()),
        }
    }
}
