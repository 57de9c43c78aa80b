//! Topic creation: Kafka 4.4.0's validation in the same order (`ControllerApis`,
//! `ReplicationControlManager`), and the records for a valid topic.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use super::records::{MetadataRecord, NO_LEADER, PartitionRecord};
use super::topic_configs::{invalid, topic_config};
use super::{MetadataError, MetadataImage, RESOURCE_TYPE_TOPIC};
use crate::metadata::assignment;
use crate::types::{
    CONSUMER_OFFSETS_TOPIC, METADATA_TOPIC, PartitionId, TRANSACTION_STATE_TOPIC, TopicId,
    TopicName,
};

/// The maximum number of partitions that one request may create (Kafka's
/// `MAX_PARTITIONS_PER_BATCH`).
pub const PARTITIONS_PER_REQUEST_MAX: usize = 10_000;

/// One topic of a CreateTopics request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TopicSpec {
    /// The topic name.
    pub name: String,
    /// The number of partitions, or -1 for `num.partitions`.
    pub partitions: i32,
    /// The replication factor, or -1 for the default.
    pub replication_factor: i16,
    /// A manual assignment: the index and replicas of each partition.
    pub assignments: Vec<(i32, Vec<i32>)>,
    /// The topic's config overrides.
    pub configs: Vec<(String, Option<String>)>,
}

impl TopicSpec {
    /// Creates a spec that uses the defaults for everything but the name.
    #[must_use]
    pub fn named(name: &str) -> Self {
        Self {
            name: String::from(name),
            partitions: -1,
            replication_factor: -1,
            assignments: vec![],
            configs: vec![],
        }
    }
}

/// A validated topic that is ready to be created.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TopicPlan {
    /// The topic name.
    pub name: TopicName,
    /// The topic id. As in Kafka, a validate-only request also gets one, although no topic is
    /// created.
    pub id: TopicId,
    /// The number of partitions.
    pub partitions: i32,
    /// The replication factor.
    pub replication_factor: i16,
    /// The topic's config overrides.
    pub configs: BTreeMap<Arc<str>, Arc<str>>,
    /// The records to append to the metadata log in one batch. Empty for a validate-only request.
    pub records: Vec<Bytes>,
}

/// Returns the records that create a topic in a cluster, where the brokers compute the leaders.
#[cfg(test)]
pub(crate) fn topic_records(
    name: &TopicName,
    id: TopicId,
    partitions: i32,
    configs: &[(&str, &str)],
) -> Vec<Bytes> {
    let config = |(config_name, value): &(&str, &str)| MetadataRecord::Config {
        resource_type: RESOURCE_TYPE_TOPIC,
        resource: Arc::from(name.as_str()),
        name: Arc::from(*config_name),
        value: Some(Arc::from(*value)),
    };
    let partition = |partition| {
        MetadataRecord::Partition(PartitionRecord {
            topic_id: id,
            partition,
            replicas: vec![NO_LEADER],
            leader: NO_LEADER,
            leader_epoch: 0,
            directories: vec![],
        })
    };
    let topic = MetadataRecord::Topic { name: name.clone(), id };
    let rest = configs.iter().map(config).chain((0..partitions).map(partition));
    [topic].into_iter().chain(rest).map(|record| record.encode()).collect()
}

impl MetadataImage {
    /// Plans the topics of one CreateTopics request and returns one result for each, in order. The
    /// name of a planned topic is reserved until its records are persisted ([`MetadataImage::replay`]) or
    /// [`MetadataImage::creation_failed`] releases it.
    pub(crate) fn plan_create_all(
        &mut self,
        specs: &[TopicSpec],
        validate_only: bool,
    ) -> Vec<Result<TopicPlan, MetadataError>> {
        let mut count: ChunkMap<&str, usize> = ChunkMap::new();
        for spec in specs {
            *count.entry(&spec.name).or_default() += 1;
        }
        // The limit on the total number of partitions is checked before the individual topics.
        let once = |spec: &&TopicSpec| count[spec.name.as_str()] == 1;
        let requested = specs.iter().filter(once).filter(|spec| spec.name != METADATA_TOPIC);
        let requested =
            requested.map(|spec| self.requested_partitions(spec)).fold(0, usize::saturating_add);
        let mut plans = Vec::with_capacity(specs.len());
        for spec in specs {
            plans.push(if count[spec.name.as_str()] > 1 {
                Err(MetadataError::DuplicateInRequest)
            } else if spec.name == METADATA_TOPIC {
                Err(MetadataError::Internal)
            } else if requested > PARTITIONS_PER_REQUEST_MAX {
                Err(MetadataError::TooManyPartitions)
            } else {
                self.plan_one(spec, validate_only)
            });
        }
        plans
    }

    fn requested_partitions(&self, spec: &TopicSpec) -> usize {
        match (spec.assignments.len(), spec.partitions) {
            (0, -1) => usize::try_from(self.config.num_partitions).unwrap_or(0),
            (0, partitions) => usize::try_from(partitions).unwrap_or(0),
            (assigned, _) => assigned,
        }
    }

    /// Plans one topic. See [`MetadataImage::plan_create_all`].
    ///
    /// # Errors
    /// Returns the first validation error, in Kafka's order.
    pub(crate) fn plan_create(
        &mut self,
        spec: &TopicSpec,
        validate_only: bool,
    ) -> Result<TopicPlan, MetadataError> {
        let plans = self.plan_create_all(core::slice::from_ref(spec), validate_only);
        plans.into_iter().next().expect("plan_create_all returns one result per topic")
    }

    /// Plans a declared topic. Its replication factor may exceed the number of live brokers, which may
    /// still be starting, and a standalone broker ignores it.
    pub(crate) fn plan_declared(&mut self, spec: &TopicSpec) -> Result<TopicPlan, MetadataError> {
        let mut plan =
            self.plan_one(&TopicSpec { replication_factor: -1, ..spec.clone() }, false)?;
        if self.nodes.is_some() {
            plan.replication_factor = self.planned_replication_factor(spec);
            plan.records = self.creation_records(&plan, &ChunkMap::new());
        }
        Ok(plan)
    }

    fn plan_one(
        &mut self,
        spec: &TopicSpec,
        validate_only: bool,
    ) -> Result<TopicPlan, MetadataError> {
        check_topic_name(&spec.name)?;
        let name = TopicName::from(spec.name.as_str());
        if self.topics.contains_key(&name) || self.creating.contains_key(&name) {
            return Err(MetadataError::TopicExists);
        }
        if let Some(other) = self.find_collision(&spec.name) {
            return Err(MetadataError::NameCollision(other));
        }
        let configs = check_configs(&spec.configs)?;
        let partitions = self.check_counts(spec)?;
        let assigned: ChunkMap<_, _> =
            spec.assignments.iter().map(|(index, nodes)| (*index, nodes[0])).collect();
        let mut plan = TopicPlan {
            name,
            id: self.new_topic_id(),
            partitions,
            replication_factor: self.planned_replication_factor(spec),
            configs,
            records: vec![],
        };
        if !validate_only {
            plan.records = self.creation_records(&plan, &assigned);
            let assignments = spec.assignments.iter().map(|(index, nodes)| (*index, &nodes[..]));
            plan.records.extend(self.assignment_records(plan.id, assignments));
            self.creating.insert(plan.name.clone(), plan.id);
        }
        Ok(plan)
    }

    /// Plans the local creation of a topic that already exists in the cluster metadata. Returns
    /// `None` if it exists locally or is being created.
    pub(crate) fn plan_placed(
        &mut self,
        name: &TopicName,
        id: TopicId,
        partitions: i32,
        configs: &[(String, String)],
    ) -> Option<TopicPlan> {
        if self.topics.contains_key(name) || self.creating.contains_key(name) {
            return None;
        }
        let configs = configs.iter().map(|(key, value)| (Arc::from(&**key), Arc::from(&**value)));
        let configs = configs.collect();
        let name = name.clone();
        let mut plan =
            TopicPlan { name, id, partitions, replication_factor: 1, configs, records: vec![] };
        plan.records = self.creation_records(&plan, &ChunkMap::new());
        self.creating.insert(plan.name.clone(), id);
        Some(plan)
    }

    /// Releases the name of a planned topic whose records could not be written.
    pub(crate) fn creation_failed(&mut self, name: &TopicName) {
        crate::mark!(MetaCreationFailed);
        self.creating.remove(name);
    }

    /// Returns whether a topic's creation is planned but not yet persisted.
    #[must_use]
    pub(crate) fn is_being_created(&self, name: &str) -> bool {
        self.creating.contains_key(name)
    }

    fn find_collision(&self, name: &str) -> Option<Arc<str>> {
        let own = unify_collision_chars(name);
        let taken = self.topics.keys().chain(self.creating.keys());
        taken
            .filter(|other| other.as_str().len() == name.len())
            .find(|other| unify_collision_chars(other.as_str()).eq(own.clone()))
            .map(|other| Arc::from(other.as_str()))
    }

    fn check_counts(&self, spec: &TopicSpec) -> Result<i32, MetadataError> {
        if !spec.assignments.is_empty() {
            if spec.replication_factor != -1 || spec.partitions != -1 {
                return Err(MetadataError::AssignmentWithCounts);
            }
            return self.check_assignments(&spec.assignments);
        }
        let is_a_count = |number: i32| number == -1 || number > 0;
        if !is_a_count(spec.replication_factor.into()) {
            return Err(MetadataError::InvalidReplicationFactor);
        }
        if !is_a_count(spec.partitions) {
            return Err(MetadataError::InvalidPartitions);
        }
        // The replication factor cannot exceed the number of brokers.
        if usize::try_from(spec.replication_factor)
            .is_ok_and(|requested| requested > self.node_count())
        {
            return Err(MetadataError::InvalidReplicationFactor);
        }
        Ok(if spec.partitions == -1 { self.config.num_partitions.max(1) } else { spec.partitions })
    }

    fn check_assignments(&self, assignments: &[(i32, Vec<i32>)]) -> Result<i32, MetadataError> {
        let mut seen = ChunkSet::new();
        for (partition, replicas) in assignments {
            if !seen.insert(*partition) {
                return Err(MetadataError::InvalidAssignment(
                    "a partition is assigned more than once",
                ));
            }
            self.check_replicas(replicas)?;
        }
        // The set is sorted, so any mismatch with 0, 1, 2, ... is a gap.
        if !(0..).zip(&seen).all(|(expected, partition)| expected == *partition) {
            return Err(MetadataError::InvalidAssignment("partitions are not consecutive from 0"));
        }
        i32::try_from(seen.len()).map_err(|_| MetadataError::TooManyPartitions)
    }

    /// Validates the replica list of one partition.
    pub(super) fn check_replicas(&self, replicas: &[i32]) -> Result<(), MetadataError> {
        let mut seen = ChunkSet::new();
        if replicas.is_empty() {
            return Err(MetadataError::InvalidAssignment("a replica list is empty"));
        }
        if !replicas.iter().all(|node| self.has_node(*node)) {
            return Err(MetadataError::InvalidAssignment("a broker is not registered"));
        }
        if !replicas.iter().all(|node| seen.insert(node)) {
            return Err(MetadataError::InvalidAssignment(
                "a broker appears more than once in a replica list",
            ));
        }
        Ok(())
    }

    fn new_topic_id(&mut self) -> TopicId {
        loop {
            let id = self.ids.next_id();
            if !self.by_id.contains_key(&id) && !self.creating.values().any(|other| *other == id) {
                return id;
            }
        }
    }

    /// Returns the record for a new partition. In a cluster it names a leader only if the request
    /// has a manual assignment. Otherwise every broker computes the leader from the rest of the
    /// metadata.
    pub(super) fn partition_record(
        &self,
        topic_id: TopicId,
        partition: i32,
        requested: Option<i32>,
    ) -> MetadataRecord {
        let leader = match &self.nodes {
            None => self.config.node_id,
            Some(_) => requested.unwrap_or(NO_LEADER),
        };
        MetadataRecord::Partition(PartitionRecord {
            topic_id,
            partition,
            replicas: vec![leader],
            leader,
            leader_epoch: self.leader_epoch(),
            directories: vec![self.config.directory_id],
        })
    }

    /// Returns the records that pin new partitions to their manually assigned brokers. A standalone
    /// node needs none.
    pub(super) fn assignment_records<'a>(
        &self,
        topic_id: TopicId,
        assignments: impl Iterator<Item = (i32, &'a [i32])>,
    ) -> Vec<Bytes> {
        let record =
            |(partition, nodes)| assignment::encode(PartitionId { topic_id, partition }, nodes);
        assignments.filter(|_| self.nodes.is_some()).map(record).collect()
    }

    /// Returns the topic record, then its config records, then its partition records, so that the
    /// configs are known when the first partition is replayed.
    fn creation_records(&self, plan: &TopicPlan, leaders: &ChunkMap<i32, i32>) -> Vec<Bytes> {
        let topic = MetadataRecord::Topic { name: plan.name.clone(), id: plan.id };
        let configs = plan.configs.iter().map(|(name, value)| MetadataRecord::Config {
            resource_type: RESOURCE_TYPE_TOPIC,
            resource: Arc::from(plan.name.as_str()),
            name: name.clone(),
            value: Some(value.clone()),
        });
        let partitions = (0..plan.partitions).map(|partition| {
            let requested = leaders.get(&partition).copied();
            let record = self.partition_record(plan.id, partition, requested);
            self.with_replication_factor(record, plan.replication_factor)
        });
        let records = [topic].into_iter().chain(configs).chain(partitions);
        records.map(|record| self.encode(&record)).collect()
    }

    /// Returns the spec of `__transaction_state`, with the configs that Kafka uses
    /// (`docs/protocol.md` §9.2).
    #[must_use]
    pub(crate) fn transaction_state_spec(&self, partitions: i32, segment_bytes: i32) -> TopicSpec {
        let segment_bytes = alloc::format!("{}", segment_bytes.max(SEGMENT_BYTES_MIN));
        internal_topic(
            TRANSACTION_STATE_TOPIC,
            partitions,
            &[
                ("cleanup.policy", "compact"),
                ("compression.type", "uncompressed"),
                ("min.insync.replicas", "1"),
                ("segment.bytes", &segment_bytes),
                ("unclean.leader.election.enable", "false"),
            ],
        )
    }

    /// Returns the spec of `__consumer_offsets`, with the configs that Kafka uses.
    #[must_use]
    pub(crate) fn consumer_offsets_spec(&self, partitions: i32, segment_bytes: i32) -> TopicSpec {
        let segment_bytes = alloc::format!("{}", segment_bytes.max(SEGMENT_BYTES_MIN));
        internal_topic(
            CONSUMER_OFFSETS_TOPIC,
            partitions,
            &[
                ("cleanup.policy", "compact"),
                ("compression.type", "producer"),
                ("segment.bytes", &segment_bytes),
            ],
        )
    }

    /// Returns the spec of `__share_group_state`, with the configs that Kafka uses.
    pub(crate) fn share_group_state_spec(partitions: i32, segment_bytes: i32) -> TopicSpec {
        let segment_bytes = alloc::format!("{}", segment_bytes.max(SEGMENT_BYTES_MIN));
        let configs = [
            ("cleanup.policy", "delete"),
            ("compression.type", "producer"),
            ("min.insync.replicas", "1"),
            ("retention.ms", "-1"),
            ("segment.bytes", &segment_bytes),
        ];
        internal_topic(crate::types::SHARE_GROUP_STATE_TOPIC, partitions, &configs)
    }
}

/// The least `segment.bytes` of a topic. The broker properties for internal topics allow less.
const SEGMENT_BYTES_MIN: i32 = 1 << 20;

fn internal_topic(name: &str, partitions: i32, configs: &[(&str, &str)]) -> TopicSpec {
    let owned = |(name, value): &(&str, &str)| (String::from(*name), Some(String::from(*value)));
    TopicSpec { partitions, configs: configs.iter().map(owned).collect(), ..TopicSpec::named(name) }
}

pub(super) fn unify_collision_chars(name: &str) -> impl Iterator<Item = u8> + Clone {
    name.bytes().map(|byte| if byte == b'.' { b'_' } else { byte })
}

/// Validates a topic name by Kafka's rules (`Topic.validate`).
///
/// # Errors
/// Returns [`MetadataError::InvalidName`] with the violated rule.
pub fn check_topic_name(name: &str) -> Result<(), MetadataError> {
    crate::config::topic_name::check(name).map_err(MetadataError::InvalidName)
}

pub(super) fn check_configs(
    given: &[(String, Option<String>)],
) -> Result<BTreeMap<Arc<str>, Arc<str>>, MetadataError> {
    let mut configs: BTreeMap<Arc<str>, Arc<str>> = BTreeMap::new();
    for (name, value) in given {
        let Some(value) = value else {
            return Err(invalid(name, "null is not supported for topic configs"));
        };
        configs.insert(Arc::from(name.as_str()), Arc::from(value.as_str()));
    }
    validate_topic_configs(&configs)?;
    Ok(configs)
}

/// Validates a topic's config overrides, individually and in combination (`LogConfig.validate`).
pub(super) fn validate_topic_configs(
    configs: &BTreeMap<Arc<str>, Arc<str>>,
) -> Result<(), MetadataError> {
    for (name, value) in configs {
        let config = topic_config(name).ok_or_else(|| {
            MetadataError::Config(alloc::format!("Unknown topic config name: {name}").into())
        })?;
        config.check(value)?;
        if &**name == "remote.storage.enable" && value.trim().eq_ignore_ascii_case("true") {
            return Err(invalid(name, "tiered storage is disabled in the broker"));
        }
    }
    let number = |name: &str, default: i64| {
        configs.get(name).and_then(|value| value.trim().parse::<i64>().ok()).unwrap_or(default)
    };
    if number("min.compaction.lag.ms", 0) > number("max.compaction.lag.ms", i64::MAX) {
        return Err(invalid(
            "max.compaction.lag.ms",
            "must not be less than min.compaction.lag.ms",
        ));
    }
    Ok(())
}
