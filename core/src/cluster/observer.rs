//! Read-only access to the metadata in a bucket, without joining the cluster.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::convert::Infallible;

use bytes::Bytes;
use verdict_collections::ChunkMap;

use crate::cluster::chain::envelope::BucketObjectKind;
use crate::cluster::chain::{changes, envelope, evidence};
use crate::cluster::keys::JournalListing;
use crate::cluster::logs::assembly::AssembledLog;
use crate::cluster::logs::takeover::Takeover;
use crate::cluster::metadata::brokers_and_leaders::ClusterMetadata;
use crate::cluster::metadata::brokers_and_leaders::{JournalSpan, MetadataDelta};
use crate::cluster::metadata::entry::{self, MetadataEntry};
use crate::cluster::metadata::{scan, snapshot};
use crate::cluster::{
    BucketOp, BucketOutcome, Incarnation, Leadership, NodeId, PartitionLeader, SharedChange, keys,
};
use crate::metadata::yield_same_image;
use crate::types::{PartitionId, TopicName};

/// A reader that follows the metadata chain.
#[derive(Clone, Debug, Default)]
pub struct MetadataObserver {
    state: ClusterMetadata,
    /// Ended incarnations that `next_ended` has not yet returned.
    ended: BTreeSet<Incarnation>,
}

impl MetadataObserver {
    /// Returns the key of the next metadata object.
    #[must_use]
    pub fn next_key(&self) -> String {
        keys::metadata(self.state.next())
    }

    /// Applies the next metadata object. Returns `false` if it cannot be decoded or applied.
    pub fn take(&mut self, object: &Bytes) -> bool {
        let Ok((stamp, content)) = envelope::unpack(object) else { return false };
        if stamp.kind != BucketObjectKind::Metadata {
            return false;
        }
        let Ok(entries) = entry::decode(&content) else { return false };
        for entry in &entries {
            if let &MetadataEntry::End { incarnation, .. } = entry
                && self.state.is_live(incarnation)
            {
                self.ended.insert(incarnation);
            }
        }
        self.state.apply(stamp.writer, entries).is_ok()
    }

    /// Continues from a snapshot if the next object is a placeholder, as in a restored bucket. Returns
    /// whether it did.
    #[doc(hidden)]
    pub fn skip_placeholder(&mut self, perform: impl Fn(BucketOp) -> BucketOutcome) -> bool {
        let Some(state) = state_after_placeholder(self.state.next(), perform) else { return false };
        self.state = state;
        true
    }

    /// Returns an ended incarnation that has not been returned before, with the key of the first
    /// seal in its journal.
    pub fn next_ended(
        &mut self,
        perform: impl Fn(BucketOp) -> BucketOutcome,
    ) -> Option<(Incarnation, Option<String>)> {
        let incarnation = self.ended.pop_first()?;
        let JournalListing { checkpoint, end } = list_journal(incarnation, &perform);
        let seal = (checkpoint.unwrap_or(0)..end)
            .map(|number| keys::journal(incarnation, number))
            .find(|key| {
                perform(BucketOp::Get { key: key.clone() })
                    .into_bytes()
                    .is_some_and(|it| envelope::is_seal(&it))
            });
        Some((incarnation, seal))
    }

    /// Returns the keys of the log objects that recovery would need if all brokers crashed now. The
    /// bucket must not change during the call.
    pub fn pieces(&self, perform: impl Fn(BucketOp) -> BucketOutcome) -> BTreeSet<String> {
        let mut wanted = ChunkMap::new();
        for (node, joined) in self.state.members() {
            let incarnation = joined.incarnation;
            let end = list_journal(incarnation, &perform).end;
            for (id, placement) in
                self.state.partitions().iter().filter(|(_, it)| it.leader == Some(*node))
            {
                let own = [JournalSpan { incarnation, epoch: placement.epoch, end }];
                wanted.insert(
                    Leadership::new(*id, placement.epoch),
                    [&placement.previous_spans[..], &own].concat(),
                );
            }
        }
        for (id, placement) in self.state.partitions().iter().filter(|(_, it)| it.leader.is_none())
        {
            wanted.insert(Leadership::new(*id, placement.epoch), placement.previous_spans.clone());
        }
        let mut names = BTreeSet::new();
        let Ok(outcome) = Takeover::new(wanted).run(|op| {
            if let BucketOp::Get { key: layer } = &op
                && layer.starts_with(keys::SHARED)
            {
                names.insert(layer.clone());
            }
            Ok::<_, Infallible>(perform(op))
        });
        for (Leadership { partition: id, .. }, AssembledLog { mut image, .. }) in outcome.logs {
            image.drop_deleted_segments(id);
            names.extend(image.object_keys(id));
            names.extend(image.shared_ranges().map(|(object, _)| object.key()));
        }
        names
    }

    /// Returns the live broker that a journal object, checkpoint or shared object belongs to.
    #[must_use]
    pub fn owner_of(&self, key: &str) -> Option<NodeId> {
        let incarnation =
            keys::incarnation_of(key).or_else(|| Some(keys::SharedObjectId::parse(key)?.owner))?;
        let mut members = self.state.members().iter();
        members.find(|(_, joined)| joined.incarnation == incarnation).map(|(node, _)| *node)
    }

    /// Returns the lease that a live broker has published, in ms.
    #[must_use]
    pub fn lease_ms(&self, node: NodeId) -> Option<u64> {
        self.state.members().get(&node)?.properties.lease_ms
    }

    /// Returns the longest lease of the incarnations that are not yet garbage collected, in ms.
    #[must_use]
    pub fn longest_lease_ms(&self) -> u64 {
        self.state.longest_lease_ms()
    }

    /// Returns whether a broker that starts from a snapshot has the same cluster state and the same
    /// metadata image as one that reads all objects before it.
    pub fn snapshot_matches_history(
        key: &str,
        object: &Bytes,
        perform: impl Fn(BucketOp) -> BucketOutcome,
    ) -> bool {
        let compare = || {
            let number = snapshot::listed(BucketOutcome::Keys(vec![key.into()])).pop_first()?;
            let mut state = ClusterMetadata::default();
            let mut history = Vec::new();
            while state.next() < number {
                if let Some(after) = state_after_placeholder(state.next(), &perform) {
                    (history, state) = (after.records(), after);
                    continue;
                }
                let get = BucketOp::Get { key: keys::metadata(state.next()) };
                let (header, content) = envelope::unpack(&perform(get).into_bytes()?).ok()?;
                for delta in state.apply(header.writer, entry::decode(&content).ok()?).ok()? {
                    if let MetadataDelta::Records { offset, records, .. } = delta {
                        history.extend((offset..).zip(records));
                    }
                }
            }
            let loaded = snapshot::decode(object, number).ok()?;
            Some(loaded == state && yield_same_image(&loaded.records(), &history))
        };
        compare().unwrap_or(false)
    }

    /// Returns whether an object is the seal of a journal.
    #[must_use]
    pub fn is_seal(object: &Bytes) -> bool {
        envelope::is_seal(object)
    }

    /// Returns the changes in the journal object with this number, or `None` if it is a seal or is damaged.
    #[doc(hidden)]
    #[must_use]
    pub fn journal_changes(object: &Bytes, number: u64) -> Option<Vec<SharedChange>> {
        let (header, content) = evidence::unpack_journal(object, number).ok()?;
        (header.kind == BucketObjectKind::Journal).then(|| changes::decode(&content).ok())?
    }

    /// Returns every partition with its topic name and leader.
    pub fn leaders(
        &self,
    ) -> impl Iterator<Item = (&TopicName, PartitionId, Option<PartitionLeader>)> {
        self.state.partitions().iter().filter_map(|(id, placement)| {
            let leader =
                placement.leader.map(|node| PartitionLeader { node, epoch: placement.epoch });
            Some((self.state.topic(id.topic_id)?, *id, leader))
        })
    }
}

/// Returns the first snapshot after the metadata object `number`, if that object is a placeholder.
fn state_after_placeholder(
    number: u64,
    perform: impl Fn(BucketOp) -> BucketOutcome,
) -> Option<ClusterMetadata> {
    let get = |key| perform(BucketOp::Get { key }).into_bytes();
    get(keys::metadata(number)).filter(scan::is_placeholder)?;
    let end = snapshot::listed(perform(snapshot::list())).into_iter().find(|end| *end > number)?;
    snapshot::decode(&get(keys::snapshot(end))?, end).ok()
}

fn list_journal(
    incarnation: Incarnation,
    perform: impl Fn(BucketOp) -> BucketOutcome,
) -> JournalListing {
    match perform(BucketOp::List { folder: keys::incarnation(incarnation) }) {
        BucketOutcome::Keys(names) => JournalListing::parse(incarnation, &names),
        _ => JournalListing::default(),
    }
}
