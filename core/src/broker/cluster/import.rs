//! Becoming the leader of a partition. The committed log is written to the local store before the
//! partition is opened.
//!
//! Local data for the partition may lag the committed log or end in a tail that was never
//! committed, so it is deleted first. Once no writes to its files are in flight, the committed
//! batches are written in dedicated turns.

use alloc::vec::Vec;

use super::state::{Import, ImportStep as Step};
use crate::broker::{AfterTurn, Broker, Listener, Timer};
use crate::cluster::{Earlier, Lead, Leader, Stored};
use crate::mark;
use crate::partition::Partition;
use crate::store::{RecoveredLog, TurnId, summary_of};
use crate::types::{PartitionId, TopicPartition};

/// The delay before a failed log load is retried, in ms.
const IMPORT_RETRY_MS: u64 = 100;
/// The maximum number of logs written concurrently.
const WRITING_MAX: usize = 256;
/// The maximum number of blocked loads examined per input.
const BLOCKED_MAX: usize = 16;
/// An upper bound on the journal overhead of a log creation or of one batch.
const ENTRY_BYTES: u64 = 320;

impl<L: Listener> Broker<L> {
    /// Starts loading the log of a partition that this broker is to lead.
    pub(super) fn lead(&mut self, lead: Lead, earlier: Option<Earlier>) {
        let (id, epoch) = (lead.partition, lead.epoch);
        let node = self.config.node_id;
        let Some(cluster) = &mut self.cluster else { return };
        let known = cluster.leaders.get(&id).copied();
        let newer = known.is_none_or(|known| {
            known.epoch < epoch || (known.epoch == epoch && known.node == node)
        });
        let twice = cluster.imports.get(&id).is_some_and(|import| import.lead.epoch >= epoch)
            || self.partitions.get(&id).is_some_and(|log| log.leader_epoch() >= epoch);
        if !newer || twice {
            mark!(LeadOutdated);
            return;
        }
        cluster.leaders.insert(id, Leader { node, epoch });
        self.lose(id);
        let after = self.newest_turn();
        let import = Import { lead, earlier, stored: Vec::new(), step: Step::Clearing, after };
        if let Some(cluster) = &mut self.cluster {
            cluster.imports.insert(id, import);
            cluster.to_import.push_back(id);
        }
    }

    fn newest_turn(&self) -> Option<TurnId> {
        self.unpersisted.back().map(|(turn, _)| *turn)
    }

    /// Returns whether there are pending loads that this input may advance.
    pub(crate) fn imports_wait(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| !cluster.imports.is_empty()) && self.is_booted()
    }

    /// Advances every load that is not blocked.
    pub(in crate::broker) fn advance_imports(&mut self) {
        let room = self.store.max_turn_bytes() / 4;
        let Some(cluster) = self.cluster.as_mut().filter(|own| !own.to_import.is_empty()) else {
            return;
        };
        cluster.importing.retain(|(id, _)| cluster.imports.get(id).is_some_and(Import::is_writing));
        let mut blocked = Vec::new();
        while let Some(cluster) = &mut self.cluster
            && blocked.len() < BLOCKED_MAX
            && cluster.importing.len() < WRITING_MAX
            && let Some(id) = cluster.to_import.pop_front()
        {
            let import = cluster.imports.get(&id).filter(|import| import.step == Step::Clearing);
            let Some(import) = import else { continue };
            let sizes = import.lead.batches.iter().map(|batch| batch.size() as u64 + ENTRY_BYTES);
            let bytes = ENTRY_BYTES + sizes.sum::<u64>();
            // Large logs are written one at a time: with a small journal, two would fail each
            // other's turns forever.
            let used: u64 = cluster.importing.iter().map(|(_, bytes)| bytes).sum();
            if used > 0 && used + bytes > room {
                cluster.to_import.push_front(id);
                break;
            }
            self.clear_and_begin(id);
            let cluster = self.cluster.get_or_insert_default();
            match cluster.imports.get(&id) {
                Some(import) if import.is_writing() => cluster.importing.push((id, bytes)),
                _ => blocked.push(id),
            }
        }
        self.cluster.get_or_insert_default().to_import.extend(blocked);
    }

    fn set_import_step(&mut self, id: PartitionId, step: Step) {
        if let Some(import) = self.cluster.as_mut().and_then(|own| own.imports.get_mut(&id)) {
            import.step = step;
        }
        if let Some(cluster) = self.cluster.as_mut().filter(|_| step == Step::Clearing) {
            cluster.to_import.push_back(id);
        }
    }

    fn clear_and_begin(&mut self, id: PartitionId) {
        let Some(topic) = self.topic_partition(id) else { return };
        let Some(import) = self.cluster.as_ref().and_then(|own| own.imports.get(&id)) else {
            return;
        };
        let epoch = import.lead.epoch;
        let import_is_whole = import.earlier.is_none();
        let undecided = self.unpersisted.front().map(|(turn, _)| *turn);
        if undecided.zip(import.after).is_some_and(|(oldest, after)| oldest <= after) {
            return;
        }
        if self.store.holds(id) {
            self.store.delete_log(id);
            self.when_persisted(AfterTurn::Import { partition: id, epoch });
            return self.set_import_step(id, Step::Deleting);
        }
        if !self.store.make_room(id, &topic) || !self.store.is_free(id, &topic) {
            return;
        }
        let segment_bytes = self.log_config(&topic.topic).segment_bytes;
        self.store.create_log(id, &topic, segment_bytes);
        if import_is_whole {
            // A batch of the maximum turn size leaves no space for the log creation in the same
            // turn.
            self.close_turn();
            return self.import_from(id, 0);
        }
        // Remote segments can only be attached to a log that already exists.
        self.when_persisted(AfterTurn::Import { partition: id, epoch });
        self.close_turn();
        self.set_import_step(id, Step::Creating);
    }

    /// Attaches the remote segments to the newly created log and starts writing its tail.
    fn begin_elsewhere(&mut self, id: PartitionId) {
        let import = self.cluster.as_ref().and_then(|own| own.imports.get(&id));
        if let Some(earlier) = import.and_then(|import| import.earlier.clone()) {
            let Earlier { segments, end, holes_end, .. } = earlier;
            self.store.begin_at(id, end);
            self.store.is_elsewhere(id, &segments, end, holes_end);
        }
        self.import_from(id, 0);
    }

    /// Returns the topic name and index of a partition, if the partition exists.
    fn topic_partition(&self, id: PartitionId) -> Option<TopicPartition> {
        let topic = self.meta.topic_by_id(id.topic_id)?;
        let (topic, partition) = (topic.name.clone(), id.partition);
        self.meta.has_partition(id).then_some(TopicPartition { topic, partition })
    }

    /// Writes as many batches as fit in one turn, starting at index `first`.
    fn import_from(&mut self, id: PartitionId, first: usize) {
        let Some(import) = self.cluster.as_mut().and_then(|own| own.imports.get_mut(&id)) else {
            return;
        };
        let budget = self.store.max_turn_bytes() / 2;
        let mut next = first;
        for batch in &import.lead.batches[first..] {
            // One batch always fits in a turn, as it did when it was appended; two large ones may
            // not.
            if next > first && self.store.turn_bytes() + batch.size() as u64 > budget {
                break;
            }
            self.store.append(id, batch.clone());
            next += 1;
        }
        if next == import.lead.batches.len() && import.lead.log_start > 0 {
            self.store.move_log_start(id, import.lead.log_start);
        }
        import.step = Step::Writing(next);
        let epoch = import.lead.epoch;
        self.when_persisted(AfterTurn::Import { partition: id, epoch });
        // Give the next log its own turn.
        self.close_turn();
    }

    /// Continues a load after one of its turns is persisted.
    pub(in crate::broker) fn imported(&mut self, id: PartitionId, epoch: i32) {
        let Some(import) = self.cluster.as_ref().and_then(|own| own.imports.get(&id)) else {
            return;
        };
        if import.lead.epoch != epoch {
            return;
        }
        match import.step {
            Step::Writing(next) if next < import.lead.batches.len() => self.import_from(id, next),
            Step::Writing(_) => self.import_done(id),
            Step::Creating => self.begin_elsewhere(id),
            // The store applies the deletion after this call, so the load resumes at the end of the
            // input.
            Step::Deleting => self.set_import_step(id, Step::Clearing),
            Step::Clearing | Step::Failed => {}
        }
    }

    /// Handles a failed turn of a load by scheduling a retry from the start.
    pub(in crate::broker) fn import_failed(&mut self, id: PartitionId, epoch: i32) {
        let import = self.cluster.as_mut().and_then(|own| own.imports.get_mut(&id));
        if let Some(import) = import.filter(|import| import.lead.epoch == epoch) {
            mark!(ImportRetried);
            import.step = Step::Failed;
            self.timers.set(self.now.at.after_ms(IMPORT_RETRY_MS), Timer::Import(id));
        }
    }

    /// Retries a failed load.
    pub(in crate::broker) fn import_again(&mut self, id: PartitionId) {
        let after = self.newest_turn();
        let import = self.cluster.as_mut().and_then(|own| own.imports.get_mut(&id));
        if let Some(import) = import.filter(|import| import.step == Step::Failed) {
            import.after = after;
            self.set_import_step(id, Step::Clearing);
        }
    }

    fn import_done(&mut self, id: PartitionId) {
        let Some(topic) = self.topic_partition(id) else { return };
        let Some(Import { lead, earlier, stored, .. }) =
            self.cluster.as_mut().and_then(|own| own.imports.remove(&id))
        else {
            return;
        };
        let earlier_end = earlier.as_ref().map_or(0, |earlier| earlier.end);
        let log_end = lead.batches.last().map_or(earlier_end, |batch| batch.last_offset() + 1);
        let log_end = log_end.max(lead.log_start);
        let known = earlier.map(|earlier| earlier.known).unwrap_or_default();
        let log = RecoveredLog {
            id,
            topic: topic.clone(),
            log_start: lead.log_start,
            log_end,
            snapshot: (!known.producers.is_empty()).then_some((earlier_end, known.producers)),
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
        stored.into_iter().for_each(|stored| self.stored(stored));
    }

    /// Registers new remote segments of a log that this broker leads or is about to lead.
    pub(super) fn stored(&mut self, stored: Stored) {
        let (id, epoch) = stored.of;
        let import = self.cluster.as_mut().and_then(|own| own.imports.get_mut(&id));
        if let Some(import) = import.filter(|import| import.lead.epoch == epoch) {
            return import.stored.push(stored);
        }
        let partition = self.partitions.get_mut(&id).filter(|log| log.leader_epoch() == epoch);
        let Some(partition) = partition else { return };
        let Stored { segments, end, aborted, .. } = stored;
        self.store.is_elsewhere(id, &segments, end, if aborted.is_some() { end } else { 0 });
        if let Some(left) = aborted {
            partition.cleaned(end, left);
        }
    }
}
