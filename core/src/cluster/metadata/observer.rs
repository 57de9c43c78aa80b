//! The metadata of a bucket, for whoever looks on and is no member.

use alloc::string::String;

use bytes::Bytes;

use crate::cluster::chain::object::{self, Kind};
use crate::cluster::metadata::entry;
use crate::cluster::metadata::state::State;
use crate::cluster::{Leader, keys};
use crate::types::{PartitionId, TopicName};

/// Follows the metadata.
#[derive(Clone, Debug, Default)]
pub struct Observer {
    state: State,
}

impl Observer {
    /// The name of the next object.
    #[must_use]
    pub fn next_key(&self) -> String {
        keys::metadata(self.state.next())
    }

    /// Takes the next object; `false` when it cannot be read.
    pub fn take(&mut self, object: &Bytes) -> bool {
        let Ok((stamp, content)) = object::unpack(object) else { return false };
        let entries = entry::decode(&content).ok().filter(|_| stamp.kind == Kind::Metadata);
        entries.is_some_and(|entries| self.state.apply(stamp.writer, entries).is_ok())
    }

    /// Every partition, with its topic's name and who leads it.
    pub fn leaders(&self) -> impl Iterator<Item = (&TopicName, PartitionId, Option<Leader>)> {
        self.state.partitions().iter().filter_map(|(id, placed)| {
            let leader = placed.leader.map(|node| Leader { node, epoch: placed.epoch });
            Some((self.state.topic(id.topic_id)?, *id, leader))
        })
    }
}
