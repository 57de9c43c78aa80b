//! The model of the offsets in the model topics: OffsetCommit, OffsetFetch, OffsetDelete and
//! DeleteGroups. Unlike those of other clients, these commits may arrive after a later one.

use kacrab_protocol::generated as k;
use verdict_collections::ChunkMap;
use verdict_core::wire::{DeleteGroupsResponse, Request};

use super::topics::{During, Target, draw_topics};
use super::{Draws, ModelResult, code, outcome_of};
use crate::env::register::Register;
use crate::history::OpOutcome;
use crate::requests::{MODEL_GROUPS as GROUPS, delete_groups, text};

/// It exceeds `offset.metadata.max.bytes`.
const LARGE_METADATA_BYTES: usize = 4_097;

#[derive(Clone, Debug, Default)]
struct Group {
    offsets: ChunkMap<Target, Register<Option<i64>>>,
    /// The number of DeleteGroups requests that may still delete any offset.
    unconfirmed_deletions: usize,
}

impl Group {
    fn check(&self, name: &str, target: Target, offset: Option<i64>) -> ModelResult {
        let possible: Vec<_> = self
            .offsets
            .get(&target)
            .map_or(vec![None], |possible| possible.values().copied().collect());
        if possible.contains(&offset) || (offset.is_none() && self.unconfirmed_deletions > 0) {
            return Ok(());
        }
        Err(format!(
            "shows the offset {offset:?} for {target:?} in group {name}, but the requests allow only {possible:?}"
        ))
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct OffsetModel {
    groups: [Group; GROUPS.len()],
}

impl OffsetModel {
    fn group(&mut self, name: &str) -> &mut Group {
        let index = GROUPS.iter().position(|group| *group == name);
        &mut self.groups[index.expect("requests name only these groups")]
    }

    fn register(&mut self, group: &str, target: Target) -> &mut Register<Option<i64>> {
        self.group(group).offsets.entry(target).or_default()
    }

    pub(super) fn commit(&mut self, draws: &mut Draws<'_>) -> Request {
        use k::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
        let group = draws.pick(&GROUPS);
        let topics = draw_topics(draws, |draws, target| {
            let offset = draws.env.next_offset();
            let metadata =
                if draws.one_in(6) { "x".repeat(LARGE_METADATA_BYTES) } else { offset.to_string() };
            self.register(group, target).begin_write(Some(offset));
            OffsetCommitRequestPartition {
                partition_index: target.partition,
                committed_offset: offset,
                committed_leader_epoch: -1,
                committed_metadata: Some(metadata.into()),
                ..Default::default()
            }
        });
        let topics = topics.into_iter().map(|(name, partitions)| OffsetCommitRequestTopic {
            name: text(name),
            partitions,
            ..Default::default()
        });
        Request::OffsetCommit(k::OffsetCommitRequestData {
            group_id: text(group),
            generation_id_or_member_epoch: -1,
            topics: topics.collect(),
            ..Default::default()
        })
    }

    pub(super) fn on_committed(
        &mut self,
        request: &k::OffsetCommitRequestData,
        response: &k::OffsetCommitResponseData,
        during: During<'_>,
    ) -> ModelResult {
        for topic in &request.topics {
            for sent in &topic.partitions {
                let target = Target::of(topic.name.as_str(), sent.partition_index);
                let results = response.topics.iter().filter(|result| result.name == topic.name);
                let result = results
                    .flat_map(|topic| &topic.partitions)
                    .find(|result| result.partition_index == target.partition);
                let is_large = sent
                    .committed_metadata
                    .as_ref()
                    .is_some_and(|metadata| metadata.as_str().len() == LARGE_METADATA_BYTES);
                let expected = if is_large { code::OFFSET_METADATA_TOO_LARGE } else { code::NONE };
                let outcome = outcome_of(
                    &target,
                    result.map(|result| result.error_code),
                    &target.codes(during, &[expected]),
                )?;
                self.register(request.group_id.as_str(), target).end_write(outcome);
            }
        }
        Ok(())
    }

    pub(super) fn fetch(draws: &mut Draws<'_>) -> Request {
        use k::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
        let mut groups = Vec::new();
        for name in draws.some(GROUPS.to_vec()) {
            let topics = draw_topics(draws, |_, target| target.partition).into_iter();
            let topics = topics.map(|(name, partition_indexes)| OffsetFetchRequestTopics {
                name: text(name),
                partition_indexes,
                ..Default::default()
            });
            let topics = if draws.one_in(2) { None } else { Some(topics.collect()) };
            groups.push(OffsetFetchRequestGroup {
                group_id: text(name),
                member_epoch: -1,
                topics,
                ..Default::default()
            });
        }
        Request::OffsetFetch(k::OffsetFetchRequestData {
            groups,
            require_stable: draws.one_in(2),
            ..Default::default()
        })
    }

    pub(super) fn on_fetched(
        &mut self,
        request: &k::OffsetFetchRequestData,
        response: &k::OffsetFetchResponseData,
    ) -> ModelResult {
        for wanted in &request.groups {
            let name = wanted.group_id.as_str();
            let result = response.groups.iter().find(|group| group.group_id == wanted.group_id);
            let outcome = outcome_of(&name, result.map(|group| group.error_code), &[code::NONE])?;
            let Some(result) = result.filter(|_| outcome == OpOutcome::Ok) else { continue };
            let group = self.group(name);
            let mut found = ChunkMap::new();
            for topic in &result.topics {
                for data in &topic.partitions {
                    let target = Target::of(topic.name.as_str(), data.partition_index);
                    let offset = Some(data.committed_offset).filter(|offset| *offset >= 0);
                    group.check(name, target, offset)?;
                    if data.metadata.as_ref().and_then(|text| text.as_str().parse().ok()) != offset
                    {
                        return Err(format!(
                            "returned the metadata of another commit for {target:?}"
                        ));
                    }
                    found.insert(target, data.error_code);
                }
            }
            let Some(topics) = &wanted.topics else {
                let mut omitted =
                    group.offsets.keys().filter(|target| !found.contains_key(*target));
                omitted.try_for_each(|target| group.check(name, *target, None))?;
                continue;
            };
            for topic in topics {
                for &partition in &topic.partition_indexes {
                    let target = Target::of(topic.name.as_str(), partition);
                    outcome_of(&target, found.get(&target).copied(), &[code::NONE])?;
                }
            }
        }
        Ok(())
    }

    pub(super) fn delete(&mut self, draws: &mut Draws<'_>) -> Request {
        use k::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
        let group = draws.pick(&GROUPS);
        let topics = draw_topics(draws, |_, target| {
            self.register(group, target).begin_write(None);
            OffsetDeleteRequestPartition { partition_index: target.partition, ..Default::default() }
        });
        let topics = topics.into_iter().map(|(name, partitions)| OffsetDeleteRequestTopic {
            name: text(name),
            partitions,
            ..Default::default()
        });
        Request::OffsetDelete(k::OffsetDeleteRequestData {
            group_id: text(group),
            topics: topics.collect(),
            ..Default::default()
        })
    }

    pub(super) fn on_deleted(
        &mut self,
        request: &k::OffsetDeleteRequestData,
        response: &k::OffsetDeleteResponseData,
        during: During<'_>,
    ) -> ModelResult {
        let name = request.group_id.as_str();
        let overall =
            outcome_of(&name, Some(response.error_code), &[code::NONE, code::GROUP_ID_NOT_FOUND])?;
        for topic in &request.topics {
            for sent in &topic.partitions {
                let target = Target::of(topic.name.as_str(), sent.partition_index);
                let results = response.topics.iter().filter(|result| result.name == topic.name);
                let result = results
                    .flat_map(|topic| &topic.partitions)
                    .find(|result| result.partition_index == target.partition);
                let mut outcome = overall;
                if overall == OpOutcome::Ok {
                    outcome = outcome_of(
                        &target,
                        result.map(|result| result.error_code),
                        &target.codes(during, &[code::NONE]),
                    )?;
                }
                self.register(name, target).end_write(outcome);
            }
        }
        Ok(())
    }

    pub(super) fn delete_groups(&mut self, draws: &mut Draws<'_>) -> Request {
        let names = draws.some(GROUPS.to_vec());
        for name in &names {
            self.group(name).unconfirmed_deletions += 1;
        }
        delete_groups(&names)
    }

    pub(super) fn on_groups_deleted(
        &mut self,
        request: &k::DeleteGroupsRequestData,
        response: &DeleteGroupsResponse,
    ) -> ModelResult {
        for name in request.groups_names.iter().map(kacrab_protocol::KafkaString::as_str) {
            let result = response.results.iter().find(|result| result.group_id.as_str() == name);
            let outcome = outcome_of(
                &name,
                result.map(|result| result.error_code),
                &[code::NONE, code::GROUP_ID_NOT_FOUND],
            )?;
            if outcome == OpOutcome::Maybe {
                continue;
            }
            let group = self.group(name);
            group.unconfirmed_deletions -= 1;
            for register in group.offsets.values_mut() {
                register.begin_write(None);
                register.end_write(outcome);
            }
            // A group that is not found has no offsets either.
            group.offsets.keys().try_for_each(|target| group.check(name, *target, None))?;
        }
        Ok(())
    }
}
