//! Builds the recovery plan of each log, before its files are read.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;

use super::references::{LogReferences, References};
use crate::store::files;
use crate::store::files::checkpoint::{Image, LogImage};
use crate::store::journal::frame::{Entry, Frame};
use crate::store::writing::removals::Removal;
use crate::types::{
    CONSUMER_OFFSETS_TOPIC, METADATA_TOPIC, PartitionId, TRANSACTION_STATE_TOPIC, TopicId,
    TopicPartition,
};

/// Segment size of a log that is known only from its files: Apache Kafka's default.
const FOUND_SEGMENT_BYTES: u32 = 1 << 30;

/// The source of a log's state at the beginning of the journal's tail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Origin {
    /// The checkpoint.
    Checkpoint,
    /// The journal creates the log, so it was empty.
    Journal,
    /// Only the log's own files.
    Files,
}

/// The recovery plan of one log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LogPlan {
    pub(crate) id: PartitionId,
    pub(crate) topic: TopicPartition,
    pub(crate) origin: Origin,
    /// The log's initial state. For a log known only from its files, scanning them fills it in.
    pub(crate) image: LogImage,
    /// The log's entries in the journal's tail.
    pub(crate) entries: Vec<Entry>,
    /// The checked references among those entries.
    pub(crate) references: LogReferences,
}

impl LogPlan {
    fn new(origin: Origin, image: LogImage) -> Self {
        let topic = TopicPartition::new(image.topic.clone(), image.id.partition);
        let references = LogReferences::default();
        Self { id: image.id, topic, origin, image, entries: Vec::new(), references }
    }

    fn empty(origin: Origin, id: PartitionId, topic: TopicPartition, segment_bytes: u32) -> Self {
        Self::new(origin, LogImage::empty(id, topic.topic, segment_bytes))
    }
}

/// Combines the checkpoint, the journal's tail and the directory listing into a plan per log.
/// Returns the plans in recovery order, and the directories to remove.
pub(crate) fn plan(
    image: Image,
    found: Vec<(TopicPartition, TopicId)>,
    tail: Vec<Frame>,
    references: &mut References,
) -> (VecDeque<LogPlan>, Vec<Removal>) {
    let mut plans: BTreeMap<PartitionId, LogPlan> = BTreeMap::new();
    for log in image.logs {
        plans.insert(log.id, LogPlan::new(Origin::Checkpoint, log));
    }
    let mut known: BTreeMap<String, TopicId> =
        plans.values().map(|plan| (files::folder(&plan.topic), plan.id.topic_id)).collect();
    let mut deleted: BTreeMap<String, BTreeSet<TopicId>> = BTreeMap::new();
    for (topic_id, folder) in image.removed {
        deleted.entry(folder).or_default().insert(topic_id);
    }
    let mut in_folders = BTreeSet::new();
    for (topic, topic_id) in found {
        let id = PartitionId { topic_id, partition: topic.partition };
        let folder = files::folder(&topic);
        if !deleted.get(&folder).is_some_and(|ids| ids.contains(&topic_id)) {
            known.insert(folder, topic_id);
            in_folders.insert(id);
            plans.insert(id, LogPlan::empty(Origin::Files, id, topic, FOUND_SEGMENT_BYTES));
        }
    }
    for entry in tail.into_iter().flat_map(|frame| frame.entries) {
        let id = entry.id();
        match entry {
            Entry::Create { topic, segment_bytes, .. } => {
                let topic = TopicPartition::new(topic, id.partition);
                // A log recreated under the same name wipes the directory. The older log is gone,
                // even if the turn that deleted it failed.
                let folder = files::folder(&topic);
                deleted.remove(&folder);
                if let Some(older) = known.insert(folder, id.topic_id)
                    && older != id.topic_id
                {
                    plans.remove(&PartitionId { topic_id: older, partition: id.partition });
                }
                // A directory with this log's topic id is kept, even if the creation of an older
                // log with the same name just removed its plan. It may contain data covered by
                // checkpoints that were lost.
                let origin = if in_folders.contains(&id) { Origin::Files } else { Origin::Journal };
                plans.entry(id).or_insert_with(|| LogPlan::empty(origin, id, topic, segment_bytes));
            }
            Entry::Delete { .. } => {
                if let Some(plan) = plans.remove(&id) {
                    let folder = files::folder(&plan.topic);
                    deleted.entry(folder).or_default().insert(id.topic_id);
                }
            }
            entry => {
                if let Some(plan) = plans.get_mut(&id) {
                    plan.entries.push(entry);
                }
            }
        }
    }
    let mut logs: Vec<LogPlan> = plans.into_values().collect();
    for plan in &mut logs {
        plan.references = references.take(plan.id);
    }
    logs.sort_by_key(|plan| (rank(&plan.topic), plan.topic.clone(), plan.id));
    let removals = deleted.into_iter().flat_map(|(folder, ids)| {
        ids.into_iter().map(move |id| Removal::folder(id, folder.clone()))
    });
    (logs.into(), removals.collect())
}

/// Returns the recovery priority: the metadata log first, then the coordinators' logs.
fn rank(topic: &TopicPartition) -> u8 {
    match topic.topic.as_str() {
        METADATA_TOPIC => 0,
        TRANSACTION_STATE_TOPIC => 1,
        CONSUMER_OFFSETS_TOPIC => 2,
        _ => 3,
    }
}
