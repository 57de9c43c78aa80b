//! Becoming the leader of a partition. The committed log is written to the local store before the
//! partition is opened.
//!
//! Local data for the partition may lag the committed log or end in a tail that was never
//! committed, so it is deleted first. Once no writes to its files are in flight, the committed
//! batches are written in dedicated turns.

use alloc::vec::Vec;

use super::leader_loads::{LeaderLoad, LeaderLoadStep as Step};
use crate::broker::{Broker, OnPersisted};
use crate::cluster::{
    LeaderAssignment, Leadership, PartitionLeader, RemotePrefix, UploadedSegments,
};
use crate::mark;
use crate::partition::Partition;
use crate::store::{RecoveredLog, summary_of};
use crate::types::{PartitionId, TopicPartition};

/// The maximum number of blocked loads examined per input.
const BLOCKED_MAX: usize = 16;

impl<A> Broker<A> {
    /// Starts loading the log of a partition that this broker is to lead.
    pub(super) fn become_leader(
        &mut self,
        lead: LeaderAssignment,
        remote_prefix: Option<RemotePrefix>,
    ) {
        let id = lead.partition;
        let epoch = lead.epoch;
        let node = self.config.node_id;
        if self.mode.is_standalone() {
            return;
        }
        let known = self.cluster.placement.leader(id);
        let newer = known.is_none_or(|known| {
            known.epoch < epoch || (known.epoch == epoch && known.node == node)
        });
        let is_duplicate =
            self.cluster.leader_loads.get(id).is_some_and(|load| load.lead.epoch >= epoch)
                || self.partitions.get(&id).is_some_and(|log| log.leader_epoch() >= epoch);
        if !newer || is_duplicate {
            mark!(LeadOutdated);
            return;
        }
        self.cluster.placement.set_leader(id, PartitionLeader { node, epoch });
        self.stop_leading(id);
        let after = self.turns.newest();
        let load =
            LeaderLoad { lead, remote_prefix, uploaded: Vec::new(), step: Step::Clearing, after };
        self.cluster.leader_loads.insert(load);
    }

    /// Cancels the load of a log, and deletes whatever it has written or is writing.
    pub(super) fn cancel_leader_load(&mut self, id: PartitionId) {
        let load = self.cluster.leader_loads.remove(id);
        // No load begins before the broker has booted.
        if load.is_some() && self.boot.is_booted() {
            self.delete_log(id);
        }
    }

    /// Returns whether there are pending loads that this input may advance.
    pub(crate) fn has_pending_leader_loads(&self) -> bool {
        !self.cluster.leader_loads.is_empty() && self.boot.is_booted()
    }

    /// Advances every load that is not blocked.
    pub(crate) fn advance_leader_loads(&mut self) {
        let capacity = self.store.max_turn_bytes() / 4;
        if !self.cluster.leader_loads.has_queued() {
            return;
        }
        self.cluster.leader_loads.release_ended_writes();
        let mut blocked = Vec::new();
        while blocked.len() < BLOCKED_MAX {
            let Some(write) = self.cluster.leader_loads.next_queued(capacity) else { break };
            self.clear_and_begin(write.id);
            if self.cluster.leader_loads.get(write.id).is_some_and(LeaderLoad::is_writing) {
                self.cluster.leader_loads.write_started(write);
            } else {
                blocked.push(write.id);
            }
        }
        self.cluster.leader_loads.requeue(blocked);
    }

    fn clear_and_begin(&mut self, id: PartitionId) {
        let Some(topic) = self.topic_partition(id) else { return };
        let Some(load) = self.cluster.leader_loads.get(id) else {
            return;
        };
        let epoch = load.lead.epoch;
        let has_no_remote_prefix = load.remote_prefix.is_none();
        let undecided = self.turns.oldest();
        if undecided.zip(load.after).is_some_and(|(oldest, after)| oldest <= after) {
            return;
        }
        if self.store.holds(id) {
            self.store.delete_log(id);
            self.turns.when_persisted(OnPersisted::Import { partition: id, epoch });
            return self.cluster.leader_loads.set_step(id, Step::Deleting);
        }
        let has_room = self.store.make_room(id, &topic);
        if !has_room || !self.store.is_free(id, &topic) {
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
        self.turns.when_persisted(OnPersisted::Import { partition: id, epoch });
        self.close_turn();
        self.cluster.leader_loads.set_step(id, Step::Creating);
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
        let Some(load) = self.cluster.leader_loads.get_mut(id) else {
            return;
        };
        load.append_tail(first, &mut self.store);
        let epoch = load.lead.epoch;
        self.turns.when_persisted(OnPersisted::Import { partition: id, epoch });
        // Give the next log its own turn.
        self.close_turn();
    }

    /// Continues a load after one of its turns is persisted.
    pub(in crate::broker) fn on_leader_load_persisted(&mut self, id: PartitionId, epoch: i32) {
        let Some(load) = self.cluster.leader_loads.get(id) else {
            return;
        };
        if load.lead.epoch != epoch {
            return;
        }
        match load.step {
            Step::Writing(next) if next < load.lead.batches.len() => self.write_tail_from(id, next),
            Step::Writing(_) => self.finish_leader_load(id),
            Step::Creating => {
                self.cluster.leader_loads.attach_remote_segments(id, &mut self.store);
                self.write_tail_from(id, 0);
            }
            // The store applies the deletion after this call, so the load resumes at the end of the
            // input.
            Step::Deleting => self.cluster.leader_loads.set_step(id, Step::Clearing),
            Step::Clearing | Step::Failed => {}
        }
    }

    fn finish_leader_load(&mut self, id: PartitionId) {
        let Some(topic) = self.topic_partition(id) else { return };
        let Some(LeaderLoad { lead, remote_prefix, uploaded, .. }) =
            self.cluster.leader_loads.remove(id)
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
        if self.config.has_protections() {
            partition.enable_protections(now_ms, &log.tail);
        }
        for aborted in partition.drain_new_aborted() {
            self.store.record_aborted(id, &aborted);
        }
        mark!(LogImported);
        self.store.set_remote_leader_epochs(id, partition.leader_epochs());
        self.open(partition, lead.epoch);
        uploaded.into_iter().for_each(|uploaded| self.on_segments_uploaded(uploaded));
    }

    /// Registers new remote segments of a log that this broker leads or is about to lead.
    pub(super) fn on_segments_uploaded(&mut self, uploaded: UploadedSegments) {
        let Leadership { partition: id, epoch } = uploaded.leadership;
        self.cluster.locations.forget_below(
            uploaded.leadership,
            uploaded.end,
            &self.config,
            &self.cluster.placement,
        );
        let load = self.cluster.leader_loads.get_mut(id);
        if let Some(load) = load.filter(|load| load.lead.epoch == epoch) {
            return load.uploaded.push(uploaded);
        }
        let Some(partition) = self.partitions.get(&id).filter(|it| it.leader_epoch() == epoch)
        else {
            return;
        };
        let UploadedSegments { segments, end, aborted, .. } = uploaded;
        self.store.add_remote_files(id, &segments, end, if aborted.is_some() { end } else { 0 });
        self.store.set_remote_leader_epochs(id, partition.leader_epochs());
        if let Some(left) = aborted {
            self.partitions.log_cleaned(id, end, left);
        }
    }
}
