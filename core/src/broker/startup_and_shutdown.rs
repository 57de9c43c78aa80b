//! Broker startup and shutdown.
//!
//! Startup proceeds in this order:
//!
//! 1. The store recovers the logs, the metadata log first.
//! 2. The metadata records are replayed into the image.
//! 3. The partitions are rebuilt, and a checkpoint releases the old journal.
//! 4. A record with this boot's number is persisted, which bumps every leader and coordinator
//!    epoch.
//! 5. Internal logs are opened and their coordinators load.
//! 6. Client logs are opened, a few per input, so that a broker with many logs responds early.
//!
//! A coordinator may therefore be ready before a partition that it has to send markers to. Such a
//! partition is not treated as deleted; the marker is retried.

use crate::audit::Origin;
use bytes::Bytes;
use verdict_collections::ChunkMap;

use super::component_configs::segment_bytes;
use super::phase::{BootStep, BrokerPhase, LoadTarget, MetadataLoad};
use super::{Broker, BrokerEvent, BrokerTimer, BrokerTimerQueue};
use crate::io::Output;
use crate::mark;
use crate::partition::{LogConfig, Partition, snapshot};
use crate::store::{LogSnapshot, RecoveredLog, SnapshotKind};
use crate::time::Now;
use crate::types::{
    CONSUMER_OFFSETS_TOPIC, METADATA_TOPIC, PartitionId, SHARE_GROUP_STATE_TOPIC,
    TRANSACTION_STATE_TOPIC, TopicPartition,
};

/// The delay before a failed log creation is retried, in ms.
const CREATE_LOG_RETRY_MS: u64 = 1_000;
/// The delay before checking again whether a directory that is being renamed aside has freed its
/// name, in ms.
const SET_ASIDE_MS: u64 = 5;
/// Relates the batches that the scan of a log collects to the journal size, which follows the memory.
const JOURNAL_BYTES_PER_SCANNED_BATCH: u64 = 4_096;

impl<A> Broker<A> {
    pub(crate) fn start(&mut self) {
        self.phase = BrokerPhase::Recovering;
        if self.mode.has_external_metadata() {
            let founding = self.meta.plan_bootstrap();
            self.metadata_persisted(&founding, self.metadata_end, &Origin::Broker);
        }
        self.store.set_entropy(self.config.entropy);
        self.store.allow_growth(super::component_configs::growth_limits(&self.config));
        if self.mode.is_clustered() {
            self.store.use_as_cache();
        }
        let batches = self.config.verdict_journal_bytes / JOURNAL_BYTES_PER_SCANNED_BATCH;
        self.store.start_with_tails_up_to(usize::try_from(batches).unwrap_or(usize::MAX));
    }

    pub(super) fn log_recovered(&mut self, log: RecoveredLog) {
        // A clustered broker receives its metadata from the cluster.
        if log.id != PartitionId::METADATA || self.mode.is_clustered() {
            return self.boot.recovered.push_back(log);
        }
        let config = self.log_config(&log.topic.topic);
        let now_ms = self.now.wall_ms;
        let partition = Partition::recover(log.id, log.topic.clone(), config, 0, &log, now_ms);
        self.partitions.insert(log.id, partition);
        self.continue_load(LoadTarget::Metadata, log.id, log.log_start);
    }

    /// Handles the end of log recovery. A data directory without a metadata log is treated as new.
    pub(super) fn recovered(&mut self) {
        self.boot.step = BootStep::AwaitingMetadata;
        if !self.partitions.contains_key(&PartitionId::METADATA) {
            // A damaged metadata log must not be treated as missing: in a new directory all topics
            // would be strays and be deleted.
            if self.store.holds(PartitionId::METADATA) && self.mode.is_standalone() {
                self.boot.metadata = MetadataLoad::Failed;
                return self.report_fatal_error(alloc::format!(
                    "the metadata log {METADATA_TOPIC}-0 is corrupt"
                ));
            }
            self.boot.metadata = MetadataLoad::Complete;
        }
        self.prepare_logs();
    }

    /// Returns whether the stored ACLs forbid a start with this configuration. The result is
    /// meaningful only once the metadata has been read to its end.
    pub(crate) fn has_unenforced_acls(&self) -> bool {
        self.config.rejects_unenforced_acls
            && self.config.authorizer_class_name.is_none()
            && !self.meta.access().acls.is_empty()
            && !self.config.given.contains("authorizer.class.name")
    }

    /// Ends startup because of [`Self::has_unenforced_acls`]. Returns the fault for the driver.
    pub(crate) fn fail_for_unenforced_acls(&mut self) -> Output {
        self.boot.found_unenforced_acls = true;
        let reason = "authorizer.class.name: is not set, so the stored ACLs would not be enforced; \
                      set it to org.apache.kafka.metadata.authorizer.StandardAuthorizer, or to an \
                      empty value (-o authorizer.class.name=) to allow every request";
        Output::Fault { reason: reason.into() }
    }

    /// Rebuilds the partitions once the logs are recovered and the metadata is loaded, then writes
    /// the boot record.
    pub(super) fn prepare_logs(&mut self) {
        if self.boot.step != BootStep::AwaitingMetadata
            || self.boot.metadata != MetadataLoad::Complete
        {
            return;
        }
        if self.mode.is_standalone() && self.has_unenforced_acls() {
            let fault = self.fail_for_unenforced_acls();
            return self.output(fault);
        }
        self.boot.step = BootStep::WritingBootRecord;
        self.phase = BrokerPhase::Booting;
        let epoch = self.meta.leader_epoch();
        let now_ms = self.now.wall_ms;
        // A clustered broker leads only the partitions assigned to it, and receives their logs with
        // the assignment.
        let meta = &self.meta;
        let is_standalone = self.mode.is_standalone();
        let is_ours = |id| is_standalone && (id == PartitionId::METADATA || meta.has_partition(id));
        self.store.resolve_unknown_dirs(is_ours);
        let mut configs = ChunkMap::new();
        for mut log in core::mem::take(&mut self.boot.recovered) {
            if !self.store.holds(log.id) {
                continue;
            }
            let topic = log.topic.clone();
            let config: LogConfig = configs
                .entry(topic.topic.clone())
                .or_insert_with(|| self.log_config(&topic.topic))
                .clone();
            self.store.set_segment_limits(
                log.id,
                segment_bytes(&config, &self.config),
                config.segment_ms,
            );
            self.postpone_expiry_in_rebuilt_snapshot(&mut log, config.producer_id_expiration_ms);
            let mut partition = Partition::recover(log.id, topic, config, epoch, &log, now_ms);
            if self.config.has_protections() {
                partition.enable_protections(now_ms, &log.tail);
            }
            // Add the entries that the on-disk transaction index lacks. This must precede the next
            // checkpoint, because recovery does not scan the log before a checkpoint's snapshot.
            for aborted in partition.drain_new_aborted() {
                self.store.record_aborted(log.id, &aborted);
            }
            if let Some((_, bytes)) = &log.snapshot
                && self.store.has_plain_snapshot_at(log.id, log.log_end)
            {
                partition.track_changes(self.store.extends_snapshot(bytes.len()));
            }
            if log.topic.topic.is_internal() {
                self.boot.unopened.push_front(log.id);
            } else {
                self.boot.unopened.push_back(log.id);
            }
            self.boot.rebuilt.insert(log.id, partition);
        }
        if self.boot.wants_checkpoint {
            self.boot.wants_checkpoint = false;
            self.boot.checkpoint(&mut self.store);
        }
        self.write_boot_record();
    }

    /// Keeps the producers with old timestamps whose batches the store has replaced by a snapshot.
    /// It does so for deleted batches and for a long scan, and knows neither the time nor the
    /// protections.
    fn postpone_expiry_in_rebuilt_snapshot(&self, log: &mut RecoveredLog, expiration_ms: i64) {
        if !self.config.has_protections() || self.store.has_snapshot(log.id) {
            return;
        }
        let Some((_, bytes)) = &mut log.snapshot else { return };
        let now_ms = self.now.wall_ms;
        if let Some(postponed) = snapshot::with_postponed_expiry(bytes, now_ms, expiration_ms) {
            *bytes = postponed;
        }
    }

    /// Writes the boot record, unless it is already persisted.
    pub(super) fn write_boot_record(&mut self) {
        if self.boot.step != BootStep::WritingBootRecord {
            return;
        }
        // A clustered broker receives its epochs from the cluster.
        if self.mode.is_clustered() {
            if self.mode.has_external_metadata() || self.cluster.placement.has_members() {
                self.booted();
                // Some requests that arrived earlier are waiting for the boot to complete.
                self.events.push_back(BrokerEvent::MetadataChanged);
            }
            return;
        }
        let has_log = self.create_metadata_log();
        if !has_log {
            return self.timers.set(self.now.at.after_ms(SET_ASIDE_MS), BrokerTimer::Boot);
        }
        let mut records = self.meta.plan_boot();
        records.extend(self.meta.plan_retention_defaults(&self.static_config));
        let appended = self.append_metadata(records, Origin::Broker);
        if appended.is_err() {
            self.report_fatal_error("failed to append the boot record to the metadata log".into());
        }
    }

    /// Creates the metadata log of a new data directory, in the same turn as the first boot record.
    /// A record without its log would be lost at the next start, along with every topic. If the
    /// turn fails, the next attempt creates the log again. Returns `false` if the log's directory
    /// name is not yet free.
    fn create_metadata_log(&mut self) -> bool {
        if self.store.holds(PartitionId::METADATA) {
            return true;
        }
        let topic = TopicPartition::new(METADATA_TOPIC, 0);
        let has_room = self.store.make_room(PartitionId::METADATA, &topic);
        if !has_room {
            return false;
        }
        let config = self.log_config(&topic.topic);
        self.store.create_log(PartitionId::METADATA, &topic, config.segment_bytes);
        let partition = Partition::new(PartitionId::METADATA, topic, config, 0);
        self.partitions.insert(PartitionId::METADATA, partition);
        true
    }

    /// Handles a failed metadata write. During startup this was the boot record, so it is retried:
    /// a disk that is full at startup must not prevent the broker from serving once space is
    /// available.
    pub(super) fn boot_record_failed(&mut self) {
        if self.phase == BrokerPhase::Booting {
            mark!(BootRecordRetried);
            self.timers.set(self.now.at.after_ms(CREATE_LOG_RETRY_MS), BrokerTimer::Boot);
        }
    }

    /// Completes startup once the boot record is persisted. Epochs are now higher than any written
    /// before.
    pub(super) fn booted(&mut self) {
        if self.boot.is_booted() {
            return;
        }
        self.boot.step = BootStep::Booted;
        self.phase = BrokerPhase::Serving;
        // Level 0 has no record in a new cluster or in a snapshot, so replay may not have set it.
        if self.mode.is_in_bucket() {
            let level = self.meta.feature_level(crate::metadata::TRANSACTION_VERSION);
            self.txn.set_transaction_version(level);
        }
        let epoch = self.meta.leader_epoch();
        if let Some(metadata) = self.partitions.get_mut(&PartitionId::METADATA) {
            metadata.lead(epoch);
        }
        self.drop_stray_logs();
        self.create_missing_logs();
        while self.boot.next_is_internal() {
            self.open_next();
        }
        self.txn.prefetch_producer_ids();
        if self.boot.wants_producer_ids {
            self.allocate_producer_ids();
        }
        if self.boot.declared.is_empty() {
            self.output(Output::Ready);
        } else {
            self.create_declared_topics();
        }
        self.report_inherited_retention();
        self.record_retention_defaults();
        self.report_retention_pause();
        self.timers.start_expiry(self.now, self.mode, &self.config);
        self.timers.start_scrubber(self.now, self.mode, &self.config);
        self.cleaner.schedule(false, self.now, &self.config, &mut self.timers);
    }

    /// Deletes the logs of topics that are not in the metadata: the deletion was persisted but the
    /// removal of the files was not.
    fn drop_stray_logs(&mut self) {
        let unopened = core::mem::take(&mut self.boot.unopened);
        for id in unopened {
            // A clustered broker leads only the partitions assigned to it, and receives their logs
            // with the assignment.
            if self.mode.is_standalone() && self.meta.has_partition(id) {
                self.boot.unopened.push_back(id);
            } else {
                mark!(StrayLogDropped);
                self.boot.rebuilt.remove(&id);
                self.delete_log(id);
            }
        }
    }

    /// Creates the missing logs of topics whose creation was persisted.
    pub(super) fn create_missing_logs(&mut self) {
        if self.mode.is_clustered() {
            return;
        }
        for (id, topic) in self.meta.partitions() {
            if !self.store.holds(id) && !self.partitions.contains_key(&id) {
                mark!(MissingLogCreated);
                self.create_partition(id, topic);
            }
        }
    }

    /// Handles the failure of a turn that created a log. The partition is unavailable until a retry
    /// succeeds.
    pub(super) fn log_not_created(&mut self, id: PartitionId) {
        mark!(LogCreationFailed);
        if let Some(partition) = self.partitions.remove(&id) {
            self.resign(partition.topic());
            self.events.push_back(BrokerEvent::PartitionChanged { partition: id });
        }
        self.timers.set(self.now.at.after_ms(CREATE_LOG_RETRY_MS), BrokerTimer::CreateLogs);
    }

    /// Unloads the coordinator that a partition backs, if any, and resumes the requests that wait
    /// for it, so that their clients can find the new one.
    pub(super) fn resign(&mut self, topic: &TopicPartition) {
        match topic.topic.as_str() {
            TRANSACTION_STATE_TOPIC => {
                self.txn.resign(topic.partition);
                self.events
                    .push_back(BrokerEvent::TransactionsUnloaded { partition: topic.partition });
            }
            CONSUMER_OFFSETS_TOPIC => {
                self.group.resign(topic.partition);
                self.events.push_back(BrokerEvent::OffsetsSettled);
            }
            SHARE_GROUP_STATE_TOPIC => self.share.resign(topic.partition),
            _ => {}
        }
    }

    /// Opens a bounded number of client logs with each input.
    pub(crate) fn open_recovered_logs(&mut self) {
        if !self.boot.is_booted() {
            return;
        }
        for _ in 0..self.config.verdict_recovery_logs_per_turn {
            if self.boot.unopened.is_empty() {
                return;
            }
            self.open_next();
        }
    }

    fn open_next(&mut self) {
        let Some(id) = self.boot.unopened.pop_front() else { return };
        let Some(partition) = self.boot.rebuilt.remove(&id) else { return };
        let epoch = self.meta.leader_epoch();
        self.open(partition, epoch);
    }

    /// Starts leading a partition, and loads the coordinator that it backs, if any.
    pub(super) fn open(&mut self, mut partition: Partition, epoch: i32) {
        partition.lead(epoch);
        let id = partition.id();
        let topic = partition.topic().clone();
        // A change of the configuration reaches only the open partitions.
        partition.set_config(self.log_config(&topic.topic));
        let start = partition.log_start();
        // Discard reads that are pending from an earlier leader epoch, so that they do not affect
        // this one.
        self.replays.cancel(id);
        // Only another broker can have served a client since one of these connections was opened.
        let was_served_elsewhere = self.mode.is_clustered() && partition.log_end() > 0;
        let earlier_connections = if was_served_elsewhere { self.opened_connections } else { 0 };
        self.partitions.insert(id, partition);
        // In a cluster, the first leader of a new partition also loads its log.
        if epoch > 0 || self.mode.is_standalone() {
            self.partitions.set_inherited(id, earlier_connections);
        }
        self.deleted_logs.set_initial_sequences(id, &self.meta, &mut self.partitions);
        self.partitions.set_segment_limits(id, &self.config, &mut self.store);
        match topic.topic.as_str() {
            TRANSACTION_STATE_TOPIC => {
                self.txn.load(self.now, topic.partition, epoch);
                self.continue_load(LoadTarget::Transactions(topic.partition), id, start);
            }
            CONSUMER_OFFSETS_TOPIC => {
                self.group.load(topic.partition);
                self.continue_load(LoadTarget::Offsets(topic.partition), id, start);
            }
            SHARE_GROUP_STATE_TOPIC => {
                self.share.load(topic.partition);
                self.continue_load(LoadTarget::ShareState(topic.partition), id, start);
            }
            _ => self.events.push_back(BrokerEvent::PartitionOpened { partition: id }),
        }
    }

    /// Begins a clean shutdown with a final checkpoint. Before startup completes, the journal
    /// already holds everything, so no checkpoint is needed.
    pub(crate) fn stop(&mut self) {
        if !self.boot.is_booted() {
            return self.stopped();
        }
        // The records of a deleted topic would otherwise stay on the disk until the next start.
        for id in core::mem::take(&mut self.undeleted_logs) {
            self.delete_log_if_unused(id);
        }
        self.phase = BrokerPhase::Stopping;
        self.store.stop();
    }

    pub(super) fn stopped(&mut self) {
        self.phase = BrokerPhase::Stopped;
        self.output(Output::Stopped);
    }

    /// Gives the store the producer snapshot of a partition for a checkpoint, as of the currently
    /// persisted offset.
    pub(super) fn snapshot_for_checkpoint(&mut self, id: PartitionId) {
        let partition = self.partitions.get_mut(&id).or_else(|| self.boot.rebuilt.get_mut(&id));
        let Some(partition) = partition else { return self.store.snapshot_taken(id, None) };
        let offset = partition.high_watermark();
        let mut kind = self.store.needed_snapshot(id, offset);
        let bytes = match kind {
            SnapshotKind::Unchanged => Some(Bytes::new()),
            SnapshotKind::Changes { since } => partition.snapshot_changes(since),
            SnapshotKind::Whole => None,
        };
        let bytes = bytes.unwrap_or_else(|| {
            kind = SnapshotKind::Whole;
            let bytes = partition.snapshot();
            partition.track_changes(self.store.extends_snapshot(bytes.len()));
            bytes
        });
        let leader_epochs = partition.leader_epochs().to_vec();
        self.store.snapshot_taken_as(id, Some(LogSnapshot { offset, bytes, leader_epochs }), kind);
    }
}

impl BrokerTimerQueue {
    /// Schedules another attempt to create a log whose directory name is still taken by a directory
    /// that is being renamed aside.
    pub(super) fn create_log_when_free(&mut self, now: Now) {
        self.set(now.at.after_ms(SET_ASIDE_MS), BrokerTimer::CreateLogs);
    }
}
