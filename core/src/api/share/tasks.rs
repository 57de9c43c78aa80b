//! Operations of the group coordinator that involve the share coordinators of many partitions.
//!
//! A change has three steps. The group records what is about to change, the share coordinators change
//! their state, and the group records which of them succeeded. After a failure, the next heartbeat or
//! the client's retry repeats the change.

use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use super::api_state::{Purpose, Task, TaskKind};
use super::calls::{self, CallResult};
use super::offsets;
use crate::api::state::ApiBroker;
use crate::error::ErrorCode;
use crate::group::{GroupError, GroupId, ShareChange};
use crate::invariants::impossible;
use crate::io::RequestId;
use crate::share::{ShareKey, StateOperation};
use crate::types::{Offset, PartitionId, SHARE_GROUP_STATE_TOPIC, TopicId, TopicPartition};
use crate::wire::Response;

fn create(
    broker: &mut ApiBroker,
    group: &GroupId,
    kind: TaskKind,
    waiter: Option<(RequestId, usize)>,
) -> RequestId {
    let id = broker.api.share.next_id();
    let task = Task {
        group: group.clone(),
        kind,
        waiter,
        results: ChunkMap::new(),
        pending: 0,
        has_called: false,
    };
    broker.api.share.tasks.insert(id, task);
    id
}

/// Returns whether the group's offsets are being changed, so that no member may join.
pub(super) fn needs_empty_group(broker: &ApiBroker, group: &GroupId) -> bool {
    let share = &broker.api.share;
    let is_change = |task: &Task| {
        task.group == *group && matches!(task.kind, TaskKind::Alter(_) | TaskKind::Delete(_))
    };
    share.changing.contains(group) && share.tasks.values().any(is_change)
}

/// Initializes the partitions that the group waits for, if there are any.
pub(super) fn initialize(broker: &mut ApiBroker, group: &GroupId) {
    let Some(wanted) = broker.group.share_initialization(group) else {
        return verify(broker, group);
    };
    if broker.api.share.changing.contains(group) {
        // The next heartbeat tries again.
        return;
    }
    broker.api.share.changing.insert(group.clone());
    let id = create(broker, group, TaskKind::Initialize, None);
    let state_epoch = wanted.state_epoch;
    let operations = wanted
        .starts
        .iter()
        .map(|&(partition, start)| (partition, StateOperation::Create { state_epoch, start }));
    call_all(broker, id, operations.collect());
}

/// Checks once that the initialized partitions of a group have state. A repair needs a restart.
fn verify(broker: &mut ApiBroker, group: &GroupId) {
    let share = &mut broker.api.share;
    if share.verified.contains(group) || share.changing.contains(group) {
        return;
    }
    let mut partitions = broker.group.initialized_share_partitions(group);
    partitions.retain(|id| broker.meta.has_partition(*id));
    if partitions.is_empty() || !broker.group.has_share_members(group) {
        return;
    }
    share.changing.insert(group.clone());
    let id = create(broker, group, TaskKind::Verify, None);
    call_all(
        broker,
        id,
        partitions.into_iter().map(|it| (it, StateOperation::Summarize)).collect(),
    );
}

/// Creates the lost state of a partition. Any existing state has a higher epoch, and is kept.
fn replace_lost_state(broker: &mut ApiBroker, id: RequestId, key: ShareKey) {
    let topic =
        broker.meta.topic_by_id(key.partition.topic_id).map_or("(deleted)", |it| it.name.as_str());
    tracing::error!(group = %key.group, topic, partition = key.partition.partition,
        "the state of a share partition is lost; delivering its records again from the log start offset");
    let purpose = Purpose::Task(id, key.partition);
    calls::to_coordinator(
        broker,
        key,
        StateOperation::Initialize { state_epoch: 0, start: 0 },
        purpose,
    );
}

fn initializations(
    starts: &[(PartitionId, Offset)],
    state_epoch: i32,
) -> Vec<(PartitionId, StateOperation)> {
    starts
        .iter()
        .map(|&(partition, start)| (partition, StateOperation::Initialize { state_epoch, start }))
        .collect()
}

/// Starts a task of kind `Alter` or `Delete`.
pub(super) fn change(
    broker: &mut ApiBroker,
    group: &GroupId,
    kind: TaskKind,
    waiter: (RequestId, usize),
) -> Result<(), GroupError> {
    let change = match &kind {
        TaskKind::Alter(starts) => {
            ShareChange::Alter(starts.iter().map(|(partition, _)| *partition).collect())
        }
        TaskKind::Delete(topics) => ShareChange::Delete(topics.clone()),
        TaskKind::Initialize | TaskKind::Verify | TaskKind::Describe => {
            unreachable!("these tasks have their own functions")
        }
    };
    if broker.group.has_share_members(group) {
        return Err(GroupError::NonEmptyGroup);
    }
    if broker.api.share.changing.contains(group) {
        return Err(GroupError::Loading);
    }
    broker.api.share.changing.insert(group.clone());
    let id = create(broker, group, kind, Some(waiter));
    broker.group.change_share_group(broker.now, id, group, &change);
    Ok(())
}

/// Starts to describe partitions that exist. Returns `false` if no group has any state.
pub(super) fn describe(
    broker: &mut ApiBroker,
    group: &GroupId,
    partitions: &[PartitionId],
    waiter: (RequestId, usize),
) -> bool {
    if partitions.is_empty() || broker.meta.topic(SHARE_GROUP_STATE_TOPIC).is_none() {
        return false;
    }
    let id = create(broker, group, TaskKind::Describe, Some(waiter));
    call_all(
        broker,
        id,
        partitions.iter().map(|partition| (*partition, StateOperation::Summarize)).collect(),
    );
    true
}

fn call_all(broker: &mut ApiBroker, id: RequestId, operations: Vec<(PartitionId, StateOperation)>) {
    let Some(task) = broker.api.share.tasks.get_mut(&id) else {
        return impossible("the task has ended");
    };
    task.pending = operations.len();
    task.has_called = true;
    let group = task.group.clone();
    if operations.is_empty() {
        return on_all_results(broker, id);
    }
    for (partition, operation) in operations {
        calls::to_coordinator(
            broker,
            ShareKey { group: group.clone(), partition },
            operation,
            Purpose::Task(id, partition),
        );
    }
}

/// Continues a task whose first or last step the group coordinator has completed, with the group epoch.
pub(in crate::api) fn on_group_changed(
    broker: &mut ApiBroker,
    id: RequestId,
    result: Result<i32, GroupError>,
) {
    let Some(task) = broker.api.share.tasks.get(&id) else { return };
    let operations = match (&task.kind, result) {
        (TaskKind::Alter(starts), Ok(epoch)) if !task.has_called => initializations(starts, epoch),
        (TaskKind::Delete(topics), Ok(_)) if !task.has_called => {
            let topics = topics.iter().filter_map(|topic| broker.meta.topic_by_id(*topic));
            let partitions = topics.flat_map(|topic| {
                (0..topic.partitions).map(|partition| PartitionId { topic_id: topic.id, partition })
            });
            partitions.map(|partition| (partition, StateOperation::Delete)).collect()
        }
        _ => return finish(broker, id, result.map(drop)),
    };
    call_all(broker, id, operations);
}

/// Handles the result of a task's call. A partition that needs a second call stays pending.
pub(super) fn on_result(
    broker: &mut ApiBroker,
    id: RequestId,
    partition: PartitionId,
    result: CallResult,
) {
    let Some(task) = broker.api.share.tasks.get_mut(&id) else { return };
    let entry = task.results.entry(partition).or_default();
    match result {
        // A deleted group of the same name has left state behind, which this group takes over.
        Err(ErrorCode::FencedStateEpoch) if matches!(task.kind, TaskKind::Initialize) => {}
        Err(code) => entry.error = Some(code),
        Ok(Response::ReadShareGroupStateSummary(data)) if matches!(task.kind, TaskKind::Verify) => {
            let mut summaries = data.results.iter().flat_map(|topic| &topic.partitions);
            if summaries.any(|it| it.state_epoch == 0 && it.start_offset < 0) {
                let key = ShareKey { group: task.group.clone(), partition };
                return replace_lost_state(broker, id, key);
            }
        }
        Ok(Response::ReadShareGroupStateSummary(data)) => {
            if let Some(summary) = data.results.first().and_then(|topic| topic.partitions.first()) {
                entry.start = summary.start_offset;
                entry.leader_epoch = summary.leader_epoch;
                entry.complete = summary.delivery_complete_count;
            }
            if let Some(topic) = broker.meta.topic_by_id(partition.topic_id)
                && entry.start >= 0
            {
                // The lag also needs the high watermark, which only the leader has.
                let of = TopicPartition::new(topic.name.clone(), partition.partition);
                return calls::list_offset(broker, of, -1, Purpose::Task(id, partition));
            }
        }
        Ok(response) => entry.high_watermark = calls::listed_offset(&response),
    }
    task.pending -= 1;
    if task.pending == 0 {
        on_all_results(broker, id);
    }
}

fn on_all_results(broker: &mut ApiBroker, id: RequestId) {
    let Some(task) = broker.api.share.tasks.get(&id) else {
        return impossible("the task has ended");
    };
    let succeeded: Vec<_> = task
        .results
        .iter()
        .filter(|(_, it)| it.error.is_none())
        .map(|(partition, _)| *partition)
        .collect();
    let change = match &task.kind {
        TaskKind::Delete(topics) => ShareChange::Deleted(
            topics.iter().copied().filter(|topic| task.error_in(*topic).is_none()).collect(),
        ),
        TaskKind::Initialize | TaskKind::Alter(_) if !succeeded.is_empty() => {
            ShareChange::Initialized(succeeded)
        }
        _ => return finish(broker, id, Ok(())),
    };
    broker.group.change_share_group(broker.now, id, &task.group, &change);
}

impl Task {
    pub(super) fn error_in(&self, topic: TopicId) -> Option<ErrorCode> {
        let first = PartitionId { topic_id: topic, partition: 0 };
        let last = PartitionId { topic_id: topic, partition: i32::MAX };
        self.results.range(first..=last).find_map(|(_, result)| result.error)
    }
}

fn finish(broker: &mut ApiBroker, id: RequestId, result: Result<(), GroupError>) {
    let Some(task) = broker.api.share.tasks.remove(&id) else {
        return impossible("the task has ended");
    };
    if !matches!(task.kind, TaskKind::Describe) {
        broker.api.share.changing.remove(&task.group);
    }
    let share = &mut broker.api.share;
    match task.kind {
        TaskKind::Verify if task.results.values().all(|it| it.error.is_none()) => {
            share.verified.insert(task.group.clone());
        }
        TaskKind::Alter(_) | TaskKind::Delete(_) => {
            share.verified.remove(&task.group);
            // The leaders on other brokers notice the change at their next regular check.
            let of_group = share.partitions.values_mut().filter(|it| it.key.group == task.group);
            for state in of_group {
                state.check_at = broker.now.at;
            }
        }
        _ => {}
    }
    offsets::on_task_done(broker, &task, result);
}
