//! Topic creation and deletion: appends metadata records and applies them once they are persisted.

use crate::audit::Origin;
use crate::audit::audit;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use super::component_configs::segment_bytes;
use super::internal_topics::log_rejected_append;
use super::{AppendRejection, Broker, BrokerEvent, OnPersisted};
use crate::batch::BatchBuilder;
use crate::mark;
use crate::metadata::{MetadataChange, MetadataError, TRANSACTION_VERSION, TopicPlan};
use crate::partition::{AppendOrigin, Partition};
use crate::types::{
    CONSUMER_OFFSETS_TOPIC, METADATA_TOPIC, Offset, PartitionId, ProducerId,
    SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC, TopicId, TopicName, TopicPartition,
};

impl<A> Broker<A> {
    /// Appends records to the metadata log in the open turn. They are applied to the image once
    /// persisted.
    pub(crate) fn append_metadata(
        &mut self,
        records: Vec<Bytes>,
        origin: Origin,
    ) -> Result<(), AppendRejection> {
        if self.mode.is_clustered() {
            self.cluster.proposals.propose(records, origin);
            return Ok(());
        }
        let mut batch = BatchBuilder::new(self.now.wall_ms);
        for record in &records {
            batch.push(None, Some(record), &[]);
        }
        let batch = batch.build();
        match self.append(PartitionId::METADATA, &batch, AppendOrigin::Coordinator, None) {
            Ok(appended) => {
                let base_offset = appended.base_offset;
                self.turns.when_persisted(OnPersisted::Metadata { records, base_offset, origin });
                Ok(())
            }
            Err(rejection) => {
                mark!(OwnRecordsTooLarge);
                log_rejected_append(METADATA_TOPIC, &rejection);
                self.metadata_failed(&records);
                Err(rejection)
            }
        }
    }

    /// Appends the records of a planned topic.
    ///
    /// No topic of that name exists now, so any transaction that lists its partitions refers to a
    /// deleted topic. Those partitions are removed from the transactions in the same turn.
    /// `__consumer_offsets` is exempt, because AddOffsetsToTxn derives its partition from the group
    /// id before the topic is created.
    pub(crate) fn append_topic_creation(
        &mut self,
        plan: &TopicPlan,
        origin: Origin,
    ) -> Result<(), AppendRejection> {
        if !plan.name.is_internal() && self.mode.is_standalone() {
            self.txn.forget_partitions(&plan.name);
        }
        self.append_metadata(plan.records.clone(), origin)
    }

    pub(super) fn metadata_persisted(
        &mut self,
        records: &[Bytes],
        base_offset: Offset,
        origin: &Origin,
    ) {
        self.apply_metadata_records(records.iter().zip(base_offset..), origin);
    }

    pub(super) fn apply_metadata_records<'a>(
        &mut self,
        records: impl Iterator<Item = (&'a Bytes, Offset)>,
        origin: &Origin,
    ) {
        let mut broker = false;
        let mut topics = ChunkSet::new();
        let mut internal = false;
        let mut grown = ChunkMap::new();
        for (record, offset) in records {
            self.metadata_end = offset + 1;
            // At every start, a clustered broker replays past changes.
            if self.boot.is_booted() {
                self.meta.log_change(record, origin);
            }
            match self.meta.replay(offset, record) {
                // Each record changes one config, so apply the combined result once, after the
                // loop.
                Ok(MetadataChange::BrokerConfigChanged) => broker = true,
                Ok(MetadataChange::TopicConfigChanged { name }) => {
                    topics.insert(name);
                }
                Ok(change) => {
                    internal |= matches!(&change, MetadataChange::PartitionCreated { topic, .. }
                        if topic.topic.is_internal());
                    if let MetadataChange::PartitionCreated { topic, .. } = &change {
                        grown
                            .entry(topic.topic.clone())
                            .or_insert(topic.partition..topic.partition)
                            .end += 1;
                    }
                    self.notify_groups(&change, offset);
                    self.metadata_changed(change);
                }
                Err(error) => self.report_fatal_error(alloc::format!(
                    "failed to apply a corrupt metadata record: {error}"
                )),
            }
        }
        if self.boot.is_booted() {
            for (topic, partitions) in &grown {
                audit!(origin, "partitions_created", %topic, former = partitions.start, partitions = partitions.end, "set the number of partitions");
            }
        }
        if broker {
            self.broker_configs_changed();
        }
        internal |= broker || topics.iter().any(TopicName::is_internal);
        for name in topics {
            self.topic_config_changed(&name);
            if self
                .meta
                .topic(name.as_str())
                .is_some_and(|it| it.configs.contains_key("max.message.bytes"))
            {
                self.warn_of_batch_limit(Some(&name), self.log_config(&name).max_message_bytes);
            }
        }
        if internal {
            self.internal_topics_changed();
        }
        self.check_declared_topics();
        self.events.push_back(BrokerEvent::MetadataChanged);
    }

    pub(super) fn metadata_failed(&mut self, records: &[Bytes]) {
        for record in records {
            let was_producer_ids = self.meta.append_failed(record);
            if was_producer_ids {
                self.txn.producer_ids_not_allocated();
            }
        }
        self.boot_record_failed();
        self.check_declared_topics();
        self.events.push_back(BrokerEvent::MetadataChanged);
    }

    /// Notifies the group coordinator of created, expanded and deleted topics.
    fn notify_groups(&mut self, change: &MetadataChange, at: Offset) {
        match change {
            MetadataChange::PartitionCreated { id, topic } => {
                // Partitions are created in index order.
                self.group.topic_changed(&topic.topic, id.topic_id, id.partition + 1, at);
            }
            MetadataChange::TopicDeleted { id, .. } => self.group.topic_gone(*id, at),
            _ => {}
        }
    }

    /// Notifies the group coordinator of all existing topics after the metadata log is loaded.
    pub(super) fn notify_groups_of_all_topics(&mut self) {
        let at = self.partitions.get(&PartitionId::METADATA).map_or(0, Partition::high_watermark);
        for topic in self.meta.topics() {
            self.group.topic_changed(&topic.name, topic.id, topic.partitions, at);
        }
    }

    fn metadata_changed(&mut self, change: MetadataChange) {
        match change {
            MetadataChange::PartitionCreated { id, topic } => self.create_partition(id, topic),
            MetadataChange::TopicDeleted { id, name, partitions } => {
                self.topic_deleted(id, &name, partitions);
            }
            MetadataChange::ProducerIds { first, count } => {
                self.on_producer_ids_reserved(first, count);
            }
            MetadataChange::Booted { .. } => self.booted(),
            MetadataChange::Feature { name, level } if *name == *TRANSACTION_VERSION => {
                self.txn.set_transaction_version(level);
            }
            MetadataChange::GroupConfigChanged { group } => self.group_config_changed(&group),
            // A creation by another broker also reassigns the name to a new topic.
            MetadataChange::TopicCreated { name, .. } if self.mode.is_in_bucket() => {
                if !name.is_internal() {
                    self.txn.forget_partitions(&name);
                }
            }
            // The caller applies config changes together.
            MetadataChange::BrokerConfigChanged
            | MetadataChange::TopicConfigChanged { .. }
            | MetadataChange::TopicCreated { .. }
            | MetadataChange::Feature { .. }
            | MetadataChange::Other => {}
        }
    }

    /// Opens a new, empty log.
    pub(super) fn create_partition(&mut self, id: PartitionId, topic: TopicPartition) {
        let is_clustered = self.mode.is_clustered();
        if is_clustered
            || self.partitions.contains_key(&id)
            || self.store.holds(id)
            || !self.boot.is_booted()
        {
            return;
        }
        let has_room = self.store.make_room(id, &topic);
        if !has_room {
            return self.timers.create_log_when_free(self.now);
        }
        let config = self.log_config(&topic.topic);
        let epoch = self.meta.leader_epoch();
        self.store.create_log(id, &topic, segment_bytes(&config, &self.config));
        self.turns.when_persisted(OnPersisted::LogCreated { partition: id });
        let partition = topic.partition;
        let name = topic.topic.clone();
        let mut log = Partition::new(id, topic, config, epoch);
        if self.config.has_protections() {
            log.enable_protections(self.now.wall_ms, &[]);
        }
        self.partitions.insert(id, log);
        self.deleted_logs.set_initial_sequences(id, &self.meta, &mut self.partitions);
        match name.as_str() {
            TRANSACTION_STATE_TOPIC => {
                self.txn.load(self.now, partition, epoch);
                self.txn.loaded(self.now, partition);
            }
            CONSUMER_OFFSETS_TOPIC => {
                self.group.load(partition);
                self.group.loaded(self.now, partition);
            }
            SHARE_GROUP_STATE_TOPIC => {
                self.share.load(partition);
                self.share_state_loaded(partition);
            }
            _ => {}
        }
    }

    fn topic_deleted(&mut self, topic_id: TopicId, name: &TopicName, partitions: i32) {
        for partition in 0..partitions {
            let id = PartitionId { topic_id, partition };
            self.forget_placement(id);
            let unopened = self.boot.is_booted().then(|| self.boot.rebuilt.remove(&id)).flatten();
            if let Some(partition) = self.partitions.remove(&id).or(unopened) {
                self.deleted_logs.record(partition);
            }
            // At every start, a clustered broker replays all past topic deletions.
            if self.boot.is_booted() {
                self.delete_log(id);
            }
            self.events.push_back(BrokerEvent::PartitionChanged { partition: id });
        }
        self.group.topic_deleted(self.now, name);
    }

    pub(super) fn topic_config_changed(&mut self, name: &TopicName) {
        let Some(topic) = self.meta.topic(name.as_str()) else { return };
        let topic_id = topic.id;
        let partitions = topic.partitions;
        let config = self.log_config(name);
        for partition in 0..partitions {
            let id = PartitionId { topic_id, partition };
            self.partitions.set_config(id, &config);
            self.partitions.set_segment_limits(id, &self.config, &mut self.store);
        }
    }

    /// Creates one of the coordinators' topics, unless its creation is already in progress.
    pub(crate) fn create_internal_topic(&mut self, topic: &str) -> Result<(), MetadataError> {
        if self.meta.is_being_created(topic) {
            return Ok(());
        }
        let spec = match topic {
            TRANSACTION_STATE_TOPIC => self.meta.transaction_state_spec(
                self.config.transaction_state_log_num_partitions,
                self.config.transaction_state_log_segment_bytes,
            ),
            SHARE_GROUP_STATE_TOPIC => crate::metadata::MetadataImage::share_group_state_spec(
                self.config.share_coordinator_state_topic_num_partitions,
                self.config.share_coordinator_state_topic_segment_bytes,
            ),
            _ => self.meta.consumer_offsets_spec(
                self.config.offsets_topic_num_partitions,
                self.config.offsets_topic_segment_bytes,
            ),
        };
        let plan = self.meta.plan_create(&spec, false)?;
        // On rejection the plan has been rolled back and the waiting requests have been notified.
        let _ = self.append_topic_creation(&plan, Origin::Broker);
        Ok(())
    }

    pub(super) fn on_producer_ids_reserved(&mut self, first: ProducerId, count: i64) {
        let reserved = &mut self.reserved_producer_ids;
        let start = if reserved.is_empty() { first } else { reserved.start };
        *reserved = start..first.saturating_add(count);
        self.txn.producer_ids_allocated(first, count);
    }

    pub(super) fn allocate_producer_ids(&mut self) {
        if !self.boot.is_booted() {
            self.boot.wants_producer_ids = true;
            return;
        }
        match self.meta.plan_producer_ids() {
            Ok(records) => {
                // On rejection the coordinator has already been notified.
                let _ = self.append_metadata(records, Origin::Broker);
            }
            Err(_) => self.txn.producer_ids_not_allocated(),
        }
    }
}
