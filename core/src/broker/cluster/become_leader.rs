//! Becoming the leader of a partition. The committed log is written to the local store before the
//! partition is opened.
//!
//! Local data for the partition may lag the committed log or end in a tail that was never
//! committed, so it is deleted first. Once no writes to its files are in flight, the committed
//! batches are written in dedicated turns.

use alloc::vec::Vec;

use super::state::{LeaderLoad, LeaderLoadStep as Step};
use crate::broker::{Broker, BrokerTimer, EventSink, OnPersisted};
use crate::cluster::{
    LeaderAssignment, Leadership, PartitionLeader, RemotePrefix, UploadedSegments,
};
use crate::mark;
use crate::partition::Partition;
use crate::store::{RecoveredLog, TurnId, summary_of};
use crate::types::{PartitionId, TopicPartition};

/// The delay before a failed log load is retried, in ms.
const LEADER_LOAD_RETRY_MS: u64 = 100;
/// The maximum number of logs written concurrently.
const WRITING_MAX: usize = 256;
/// The maximum number of blocked loads examined per input.
const BLOCKED_MAX: usize = 16;
/// An upper bound on the journal overhead of a log creation or of one batch.
const ENTRY_BYTES: u64 = 320;

impl<L: EventSink> Broker<L> {
    /// Starts loading the log of a partition that this broker is to lead.
    pub(super) fn become_leader(
        &mut self,
        lead: LeaderAssignment,
        remote_prefix: Option<RemotePrefix>,
    ) {
        let id = lead.partition;
        let epoch = lead.epoch;
        let node = self.config.node_id;
        let Some(cluster) = &mut self.cluster else { return };
        let known = cluster.leaders.get(&id).copied();
        let newer = known.is_none_or(|known| {
            known.epoch < epoch || (known.epoch == epoch && known.node == node)
        });
        let is_duplicate =
            cluster.leader_loads.get(&id).is_some_and(|load| load.lead.epoch >= epoch)
                || self.partitions.get(&id).is_some_and(|log| log.leader_epoch() >= epoch);
        if !newer || is_duplicate {
            mark!(LeadOutdated);
            return;
        }
        cluster.leaders.insert(id, PartitionLeader { node, epoch });
        self.stop_leading(id);
        let after = self.newest_turn();
        let load =
            LeaderLoad { lead, remote_prefix, uploaded: Vec::new(), step: Step::Clearing, after };
        if let Some(cluster) = &mut self.cluster {
            cluster.leader_loads.insert(id, load);
            cluster.queued_loads.push_back(id);
        }
    }

    /// Cancels the load of a log, and deletes whatever it has written or is writing.
    pub(super) fn cancel_leader_load(&mut self, id: PartitionId) {
        let load = self.cluster.as_mut().and_then(|own| own.leader_loads.remove(&id));
        // No load begins before the broker has booted.
        if load.is_some() && self.boot.is_booted() {
            self.delete_log(id);
        }
    }

    fn newest_turn(&self) -> Option<TurnId> {
        self.unpersisted.back().map(|(turn, _)| *turn)
    }

    /// Returns whether there are pending loads that this input may advance.
    pub(crate) fn has_pending_leader_loads(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| !cluster.leader_loads.is_empty())
            && self.boot.is_booted()
    }

    /// Advances every load that is not blocked.
    pub(in crate::broker) fn advance_leader_loads(&mut self) {
        let capacity = self.store.max_turn_bytes() / 4;
        let Some(cluster) = self.cluster.as_mut().filter(|own| !own.queued_loads.is_empty()) else {
            return;
        };
        cluster
            .writing_loads
            .retain(|(id, _)| cluster.leader_loads.get(id).is_some_and(LeaderLoad::is_writing));
        let mut blocked = Vec::new();
        while let Some(cluster) = &mut self.cluster
            && blocked.len() < BLOCKED_MAX
            && cluster.writing_loads.len() < WRITING_MAX
            && let Some(id) = cluster.queued_loads.pop_front()
        {
            let load = cluster.leader_loads.get(&id).filter(|load| load.step == Step::Clearing);
            let Some(load) = load else { continue };
            let sizes = load.lead.batches.iter().map(|batch| batch.size() as u64 + ENTRY_BYTES);
            let bytes = ENTRY_BYTES + sizes.sum::<u64>();
            // Large logs are written one at a time: with a small journal, two would fail each
            // other's turns forever.
            let used: u64 = cluster.writing_loads.iter().map(|(_, bytes)| bytes).sum();
            if used > 0 && used + bytes > capacity {
                cluster.queued_loads.push_front(id);
                break;
            }
            self.clear_and_begin(id);
            let cluster = self.cluster.get_or_insert_default();
            match cluster.leader_loads.get(&id) {
                Some(load) if load.is_writing() => cluster.writing_loads.push((id, bytes)),
                _ => blocked.push(id),
            }
        }
        self.cluster.get_or_insert_default().queued_loads.extend(blocked);
    }

    fn set_leader_load_step(&mut self, id: PartitionId, step: Step) {
        if let Some(load) = self.cluster.as_mut().and_then(|own| own.leader_loads.get_mut(&id)) {
            load.step = step;
        }
        if let Some(cluster) = self.cluster.as_mut()
            && step == Step::Clearing
        {
            cluster.queued_loads.push_back(id);
        }
    }

    fn clear_and_begin(&mut self, id: PartitionId) {
        let Some(topic) = self.topic_partition(id) else { return };
        let Some(load) = self.cluster.as_ref().and_then(|own| own.leader_loads.get(&id)) else {
            return;
        };
        let epoch = load.lead.epoch;
        let has_no_remote_prefix = load.remote_prefix.is_none();
        let undecided = self.unpersisted.front().map(|(turn, _)| *turn);
        if undecided.zip(load.after).is_some_and(|(oldest, after)| oldest <= after) {
            return;
        }
        if self.store.holds(id) {
            self.store.delete_log(id);
            self.when_persisted(OnPersisted::Import { partition: id, epoch });
            return self.set_leader_load_step(id, Step::Deleting);
        }
        if !self.store.make_room(id, &topic) || !self.store.is_free(id, &topic) {
            return;
        }
        let segment_bytes = self.log_config(&topic.topic).segment_bytes;
        self.store.create_log(id, &topic, segment_bytes);
        if has_no_remote_prefix {
            // A batch of the maximum turn size leaves no space for the log creation in the same
            // turn.
            self.close_turn();
            return self.write_tail_from(id, 0);
        }
        // Remote segments can only be attached to a log that already exists.
        self.when_persisted(OnPersisted::Import { partition: id, epoch });
        self.close_turn();
        self.set_leader_load_step(id, Step::Creating);
    }

    /// Attaches the remote segments to the newly created log and starts writing its tail.
    fn attach_remote_segments(&mut self, id: PartitionId) {
        let load = self.cluster.as_ref().and_then(|own| own.leader_loads.get(&id));
        if let Some(remote_prefix) = load.and_then(|load| load.remote_prefix.clone()) {
            let RemotePrefix { segments, end, holes_end, .. } = remote_prefix;
            self.store.begin_at(id, end);
            self.store.add_remote_files(id, &segments, end, holes_end);
        }
        self.write_tail_from(id, 0);
    }

    /// Returns the topic name and index of a partition, if the partition exists.
    fn topic_partition(&self, id: PartitionId) -> Option<TopicPartition> {
        let topic = self.meta.topic_by_id(id.topic_id)?;
        let topic = topic.name.clone();
        let partition = id.partition;
        self.meta.has_partition(id).then_some(TopicPartition { topic, partition })
    }

    /// Writes as many batches as fit in one turn, starting at index `first`.
    fn write_tail_from(&mut self, id: PartitionId, first: usize) {
        let Some(load) = self.cluster.as_mut().and_then(|own| own.leader_loads.get_mut(&id)) else {
            return;
        };
        let budget = self.store.max_turn_bytes() / 2;
        let mut next = first;
        for batch in &load.lead.batches[first..] {
            // One batch always fits in a turn, as it did when it was appended; two large ones may
            // not.
            if next > first && self.store.turn_bytes() + batch.size() as u64 > budget {
                break;
            }
            self.store.append(id, batch.clone());
            next += 1;
        }
        if next == load.lead.batches.len() && load.lead.log_start > 0 {
            self.store.move_log_start(id, load.lead.log_start);
        }
        load.step = Step::Writing(next);
        let epoch = load.lead.epoch;
        self.when_persisted(OnPersisted::Import { partition: id, epoch });
        // Give the next log its own turn.
        self.close_turn();
    }

    /// Continues a load after one of its turns is persisted.
    pub(in crate::broker) fn on_leader_load_persisted(&mut self, id: PartitionId, epoch: i32) {
        let Some(load) = self.cluster.as_ref().and_then(|own| own.leader_loads.get(&id)) else {
            return;
        };
        if load.lead.epoch != epoch {
            return;
        }
        match load.step {
            Step::Writing(next) if next < load.lead.batches.len() => self.write_tail_from(id, next),
            Step::Writing(_) => self.finish_leader_load(id),
            Step::Creating => self.attach_remote_segments(id),
            // The store applies the deletion after this call, so the load resumes at the end of the
            // input.
            Step::Deleting => self.set_leader_load_step(id, Step::Clearing),
            Step::Clearing | Step::Failed => {}
        }
    }

    /// Handles a failed turn of a load by scheduling a retry from the start.
    pub(in crate::broker) fn on_leader_load_failed(&mut self, id: PartitionId, epoch: i32) {
        let load = self.cluster.as_mut().and_then(|own| own.leader_loads.get_mut(&id));
        if let Some(load) = load.filter(|load| load.lead.epoch == epoch) {
            mark!(ImportRetried);
            load.step = Step::Failed;
            self.timers.set(self.now.at.after_ms(LEADER_LOAD_RETRY_MS), BrokerTimer::Import(id));
        }
    }

    /// Retries a failed load.
    pub(in crate::broker) fn retry_leader_load(&mut self, id: PartitionId) {
        let after = self.newest_turn();
        let load = self.cluster.as_mut().and_then(|own| own.leader_loads.get_mut(&id));
        if let Some(load) = load.filter(|load| load.step == Step::Failed) {
            load.after = after;
            self.set_leader_load_step(id, Step::Clearing);
        }
    }

    fn finish_leader_load(&mut self, id: PartitionId) {
        let Some(topic) = self.topic_partition(id) else { return };
        let Some(LeaderLoad { lead, remote_prefix, uploaded, .. }) =
            self.cluster.as_mut().and_then(|own| own.leader_loads.remove(&id))
        else {
            return;
        };
        let remote_end = remote_prefix.as_ref().map_or(0, |remote_prefix| remote_prefix.end);
        let log_end = lead.batches.last().map_or(remote_end, |batch| batch.last_offset() + 1);
        let log_end = log_end.max(lead.log_start);
        let known = remote_prefix.map(|remote_prefix| remote_prefix.log_state).unwrap_or_default();
        let log = RecoveredLog {
            id,
            topic: topic.clone(),
            log_start: lead.log_start,
            log_end,
            snapshot: (!known.producers.is_empty()).then_some((remote_end, known.producers)),
            tail: lead.batches.iter().map(summary_of).collect(),
            aborted: known.aborted,
            leader_epochs: known.leader_epochs,
        };
        let config = self.log_config(&topic.topic);
        let now_ms = self.now.wall_ms;
        let mut partition = Partition::recover(id, topic, config, lead.epoch, &log, now_ms);
        for aborted in partition.drain_new_aborted() {
            self.store.record_aborted(id, &aborted);
        }
        mark!(LogImported);
        self.open(partition, lead.epoch);
        uploaded.into_iter().for_each(|uploaded| self.on_segments_uploaded(uploaded));
    }

    /// Registers new remote segments of a log that this broker leads or is about to lead.
    pub(super) fn on_segments_uploaded(&mut self, uploaded: UploadedSegments) {
        let Leadership { partition: id, epoch } = uploaded.leadership;
        self.forget_locations_below(uploaded.leadership, uploaded.end);
        let load = self.cluster.as_mut().and_then(|own| own.leader_loads.get_mut(&id));
        if let Some(load) = load.filter(|load| load.lead.epoch == epoch) {
            return load.uploaded.push(uploaded);
        }
        let partition = self.partitions.get_mut(&id).filter(|log| log.leader_epoch() == epoch);
        let Some(partition) = partition else { return };
        let UploadedSegments { segments, end, aborted, .. } = uploaded;
        self.store.add_remote_files(id, &segments, end, if aborted.is_some() { end } else { 0 });
        if let Some(left) = aborted {
            partition.cleaned(end, left);
        }
    }
}
