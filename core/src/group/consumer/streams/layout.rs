//! Derives the partition counts of a topology's internal topics and its tasks from the source topics
//! (Kafka's `InternalTopicManager`).

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use verdict_collections::{ChunkMap, ChunkSet};

use super::messages::StatusCode;
use crate::group::GroupError;
use crate::group::consumer::topic_metadata::GroupTopicsImage;
use crate::wire::streams::{CopartitionGroup, Status, Subtopology, TopicInfo, Topology};

/// The maximum number of tasks in a group, which bounds the size of its assignment.
const TASKS_MAX: i64 = 200_000;
/// The maximum number of topics that a status names.
const LISTED_MAX: usize = 10;

/// A topology and the partition counts that it requires.
#[derive(Debug)]
pub(super) struct Layout<'a> {
    topology: &'a Topology,
    /// Incomplete if a source topic is missing or copartitioned topics differ.
    counts: ChunkMap<&'a str, i32>,
    /// The reason why no tasks can be assigned.
    pub(super) problem: Option<Status>,
    pub(super) missing_topics: Vec<TopicInfo>,
}

pub(super) fn status(code: StatusCode, detail: String) -> Status {
    Status { status_code: code as i8, status_detail: detail.into() }
}

/// Formats the first few names of a list.
pub(super) fn listed<'a>(names: impl ExactSizeIterator<Item = &'a str>) -> String {
    let rest = names.len().saturating_sub(LISTED_MAX);
    let first = names.take(LISTED_MAX).collect::<Vec<_>>().join(", ");
    if rest == 0 { first } else { format!("{first} and {rest} more") }
}

impl<'a> Layout<'a> {
    pub(super) fn of(
        topology: &'a Topology,
        topics: &GroupTopicsImage,
    ) -> Result<Self, GroupError> {
        let mut layout =
            Self { topology, counts: ChunkMap::new(), problem: None, missing_topics: Vec::new() };
        let mut missing = ChunkSet::new();
        for name in topology.subtopologies.iter().flat_map(|it| &it.source_topics) {
            if let Some(count) = topics.partitions_of(name) {
                layout.counts.insert(name, count);
            } else {
                missing.insert(&**name);
            }
        }
        if !missing.is_empty() {
            let detail = format!("Source topics {} are missing.", listed(missing.into_iter()));
            layout.problem = Some(status(StatusCode::MissingSourceTopics, detail));
            return Ok(layout);
        }
        layout.count_repartition_topics()?;
        layout.problem =
            layout.copartition().and_then(|()| layout.check_internal_topics(topics)).err();
        let tasks: i64 = topology.subtopologies.iter().map(|it| i64::from(layout.tasks(it))).sum();
        if tasks > TASKS_MAX {
            return Err(GroupError::InvalidTopology("it has more than 200,000 tasks"));
        }
        Ok(layout)
    }

    /// Returns the number of tasks of a subtopology, or 0 if it is not known.
    pub(super) fn tasks(&self, subtopology: &Subtopology) -> i32 {
        subtopology.inputs().map(|name| self.partitions(name)).max().unwrap_or(0)
    }

    /// Returns the partition count that a topic has or needs, or 0 if it is not known.
    pub(super) fn partitions(&self, topic: &str) -> i32 {
        self.counts.get(topic).copied().unwrap_or(0)
    }

    fn repartition_sources(&self) -> impl Iterator<Item = &'a TopicInfo> + use<'a> {
        self.topology.subtopologies.iter().flat_map(|it| &it.repartition_source_topics)
    }

    /// Gives each repartition topic without a count of its own that of its writer's largest input.
    /// The order is Kafka's, so that the topics of a migrated application have the expected counts.
    fn count_repartition_topics(&mut self) -> Result<(), GroupError> {
        let fixed = self.repartition_sources().filter(|topic| topic.partitions > 0);
        self.counts.extend(fixed.map(|topic| (&*topic.name, topic.partitions)));
        let mut writers: Vec<&Subtopology> = self.topology.subtopologies.iter().collect();
        // A writer may read another repartition topic, so repeat until a round makes no progress.
        loop {
            let mut waiting = Vec::new();
            for &writer in &writers {
                let tasks = self.tasks(writer);
                if tasks == 0 {
                    waiting.push(writer);
                    continue;
                }
                for sink in &writer.repartition_sink_topics {
                    self.counts.entry(sink).or_insert(tasks);
                }
            }
            if waiting.len() == writers.len() {
                break;
            }
            writers = waiting;
        }
        if self.repartition_sources().any(|topic| self.partitions(&topic.name) == 0) {
            return Err(GroupError::InvalidTopology(
                "a repartition topic has no partition count, and no source topic leads to it",
            ));
        }
        Ok(())
    }

    /// Gives the topics of each copartition group the same count. Only a repartition topic without a
    /// count of its own can change, so the others must already agree.
    fn copartition(&mut self) -> Result<(), Status> {
        let fixed = self.repartition_sources().filter(|topic| topic.partitions > 0);
        let fixed: ChunkSet<&str> = fixed.map(|topic| &*topic.name).collect();
        for subtopology in &self.topology.subtopologies {
            for group in &subtopology.copartition_groups {
                let (sources, repartitioned) = members_of(subtopology, group);
                let (given, flexible): (Vec<&str>, Vec<&str>) =
                    repartitioned.into_iter().partition(|name| fixed.contains(name));
                let given: Vec<&str> = sources.into_iter().chain(given).collect();
                let deciding = if given.is_empty() { &flexible } else { &given };
                let count = deciding.iter().map(|name| self.partitions(name)).max().unwrap_or(0);
                if given.iter().any(|name| self.partitions(name) != count) {
                    let detail = format!(
                        "Copartitioned topics {} have different numbers of partitions.",
                        listed(given.into_iter())
                    );
                    return Err(status(StatusCode::IncorrectlyPartitionedTopics, detail));
                }
                self.counts.extend(flexible.into_iter().map(|name| (name, count)));
            }
        }
        Ok(())
    }

    /// Counts the partitions of the changelogs, and compares all internal topics with those that exist.
    fn check_internal_topics(&mut self, topics: &GroupTopicsImage) -> Result<(), Status> {
        let mut internal: ChunkMap<&str, &TopicInfo> =
            self.repartition_sources().map(|topic| (&*topic.name, topic)).collect();
        for subtopology in &self.topology.subtopologies {
            let tasks = self.tasks(subtopology);
            for changelog in &subtopology.state_changelog_topics {
                let count = self.counts.entry(&changelog.name).or_default();
                *count = tasks.max(*count);
                internal.insert(&changelog.name, changelog);
            }
        }
        let mut missing = Vec::new();
        for (name, topic) in internal {
            let partitions = self.partitions(name);
            match topics.partitions_of(name) {
                None => missing.push(TopicInfo { partitions, ..topic.clone() }),
                Some(actual) if actual == partitions => {}
                Some(actual) => {
                    let detail = format!(
                        "Existing topic {name} has {actual} partitions, but the topology needs {partitions}."
                    );
                    return Err(status(StatusCode::IncorrectlyPartitionedTopics, detail));
                }
            }
        }
        if missing.is_empty() {
            return Ok(());
        }
        let detail = format!(
            "Internal topics are missing: {}",
            listed(missing.iter().map(|topic| &*topic.name))
        );
        self.missing_topics = missing;
        Err(status(StatusCode::MissingInternalTopics, detail))
    }
}

/// Returns the source topics and the repartition topics of a copartition group.
fn members_of<'a>(
    subtopology: &'a Subtopology,
    group: &CopartitionGroup,
) -> (Vec<&'a str>, Vec<&'a str>) {
    fn at<'a, T>(list: &'a [T], indexes: &[i16]) -> impl Iterator<Item = &'a T> {
        indexes.iter().filter_map(|index| list.get(usize::try_from(*index).ok()?))
    }
    let sources = at(&subtopology.source_topics, &group.source_topics).map(|name| &**name);
    let repartitioned =
        at(&subtopology.repartition_source_topics, &group.repartition_source_topics);
    (sources.collect(), repartitioned.map(|topic| &*topic.name).collect())
}
