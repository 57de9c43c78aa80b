//! The groups of a world as their coordinators see them, for display.

use serde::Serialize;
use verdict_core::group::GroupProgress;
use verdict_core::types::TopicPartition;

use crate::workloads::{Auditor, Member};
use crate::world::World;

#[derive(Debug, Serialize)]
pub(super) struct GroupView {
    name: String,
    broker: usize,
    state: &'static str,
    /// The generation, or the group epoch.
    generation: i32,
    members: Vec<AssignmentView>,
    committed: Vec<OffsetView>,
    /// The offsets of open transactions.
    pending: Vec<OffsetView>,
}

#[derive(Debug, Serialize)]
struct AssignmentView {
    /// The client, or `None` if no running process has this member ID any more.
    client: Option<String>,
    partitions: Vec<i32>,
}

#[derive(Debug, Serialize)]
struct OffsetView {
    partition: i32,
    offset: i64,
    producer_id: Option<i64>,
}

impl World {
    /// Returns the groups that exist on a running coordinator.
    pub(super) fn group_views(&self) -> Vec<GroupView> {
        let Some(auditor) = self.clients[0].get::<Auditor>() else { return Vec::new() };
        let newest = |group: u16| {
            let known = self.brokers.iter().filter_map(|broker| {
                let progress = broker.node.as_ref()?.view().group_progress(&format!("g{group}"))?;
                Some(self.group_view(group, broker.index, progress))
            });
            // A former coordinator may not have been notified yet.
            known.max_by_key(|view| view.generation)
        };
        (0..auditor.groups()).filter_map(newest).collect()
    }

    fn group_view(&self, group: u16, broker: usize, progress: GroupProgress) -> GroupView {
        let client_of = |member_id: &str| {
            let at = self.clients.iter().position(|client| {
                client.get::<Member>().is_some_and(|member| member.has_member_id(group, member_id))
            })?;
            Some(self.manual.client_names[at].clone())
        };
        let members = progress.members.into_iter().map(|member| AssignmentView {
            client: client_of(&member.id),
            partitions: member.partitions.into_iter().flat_map(|(_, indexes)| indexes).collect(),
        });
        let offset = |at: &TopicPartition, offset: i64, producer_id: Option<i64>| OffsetView {
            partition: at.partition,
            offset,
            producer_id,
        };
        GroupView {
            name: self.env.observations.names.group(group),
            broker,
            state: progress.state,
            generation: progress.generation,
            members: members.collect(),
            committed: progress
                .committed
                .iter()
                .map(|(at, value)| offset(at, *value, None))
                .collect(),
            pending: progress
                .pending
                .iter()
                .map(|(producer, at, value)| offset(at, *value, Some(*producer)))
                .collect(),
        }
    }
}
