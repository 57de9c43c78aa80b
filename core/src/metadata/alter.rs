//! Plans changes to topic and broker configs, and additional partitions, with Kafka's validation
//! (`ConfigurationControlManager`, `ReplicationControlManager.createPartitions`).
//!
//! Plans are based on the persisted state, so the node allows only one such change in flight at a
//! time.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::create::{PARTITIONS_PER_REQUEST_MAX, validate_topic_configs};
use super::records::MetadataRecord;
use super::topic_configs::DELETION_PROTECTION;
use super::topic_configs::topic_config;
use super::{MetadataError, MetadataImage, RESOURCE_TYPE_BROKER, RESOURCE_TYPE_TOPIC};
use crate::config::PROPERTIES;

/// Kafka's `AlterConfigOp.OpType`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AlterConfigOpType {
    /// Sets the value.
    Set,
    /// Removes the value.
    Delete,
    /// Adds the given items to a list value.
    Append,
    /// Removes the given items from a list value.
    Subtract,
}

/// One incremental config change.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AlterConfigOp {
    /// The config name.
    pub name: String,
    /// The operation.
    pub kind: AlterConfigOpType,
    /// The operand. Unused for a deletion.
    pub value: String,
}

/// One topic of a CreatePartitions request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct NewPartitions {
    /// The topic name.
    pub topic: String,
    /// The new total number of partitions.
    pub count: i32,
    /// The replica assignment of each new partition, if specified.
    pub assignments: Option<Vec<Vec<i32>>>,
}

/// The records to append, and the dynamic configs that result from them.
pub type BrokerConfigPlan = (Vec<Bytes>, BTreeMap<Arc<str>, Arc<str>>);

pub(super) type ConfigMap = BTreeMap<Arc<str>, Arc<str>>;

impl MetadataImage {
    /// Returns the records that incrementally alter a topic's configs.
    ///
    /// # Errors
    /// Returns the first validation error, in Kafka's order.
    pub(crate) fn plan_alter_topic(
        &self,
        name: &str,
        ops: &[AlterConfigOp],
    ) -> Result<Vec<Bytes>, MetadataError> {
        // The configs are validated first, even if the topic does not exist.
        let topic = self.topic(name).ok_or(MetadataError::UnknownTopic);
        let mut after = topic.as_ref().map(|topic| topic.configs.clone()).unwrap_or_default();
        for op in ops {
            let list = topic_config(&op.name);
            let list = list.map(|config| (config.is_list(), config.default));
            apply(&mut after, op, list)?;
        }
        validate_topic_configs(&after)?;
        topic?;
        Ok(config_records(RESOURCE_TYPE_TOPIC, name, &after, ops.iter().map(|op| &*op.name)))
    }

    /// Returns the records that replace all config overrides of a topic, except for its deletion
    /// protection if `values` omits that.
    ///
    /// # Errors
    /// See [`MetadataImage::plan_alter_topic`].
    pub(crate) fn plan_replace_topic(
        &self,
        name: &str,
        values: &[(String, String)],
    ) -> Result<Vec<Bytes>, MetadataError> {
        let mut after: ConfigMap = to_config_map(values);
        validate_topic_configs(&after)?;
        let topic = self.topic(name).ok_or(MetadataError::UnknownTopic)?;
        // A tool that knows only Kafka's configs must not end the protection by omitting it.
        if let Some(value) = topic.configs.get(DELETION_PROTECTION.name) {
            after.entry(DELETION_PROTECTION.name.into()).or_insert_with(|| value.clone());
        }
        let touched = topic.configs.keys().chain(after.keys()).map(|name| &**name);
        Ok(config_records(RESOURCE_TYPE_TOPIC, name, &after, touched))
    }

    /// Plans an incremental change to this broker's dynamic configs, or to the cluster-wide
    /// defaults if `resource` is "".
    ///
    /// # Errors
    /// Fails if APPEND or SUBTRACT targets a config that is not a list.
    pub(crate) fn plan_alter_broker(
        &self,
        resource: &str,
        ops: &[AlterConfigOp],
    ) -> Result<BrokerConfigPlan, MetadataError> {
        let mut after = self.dynamic_configs_for(resource).clone();
        for op in ops {
            let property = PROPERTIES.iter().find(|property| property.name == op.name);
            let list = property.map(|property| (property.is_list(), property.default));
            apply(&mut after, op, list)?;
        }
        let touched = ops.iter().map(|op| &*op.name);
        Ok((config_records(RESOURCE_TYPE_BROKER, resource, &after, touched), after))
    }

    /// Plans the replacement of all of this broker's dynamic configs, or of the cluster-wide
    /// defaults if `resource` is "".
    #[must_use]
    pub(crate) fn plan_replace_broker(
        &self,
        resource: &str,
        values: &[(String, String)],
    ) -> BrokerConfigPlan {
        let after = to_config_map(values);
        let touched =
            self.dynamic_configs_for(resource).keys().chain(after.keys()).map(|name| &**name);
        (config_records(RESOURCE_TYPE_BROKER, resource, &after, touched), after)
    }

    fn dynamic_configs_for(&self, resource: &str) -> &ConfigMap {
        if resource.is_empty() { &self.cluster_configs } else { &self.broker_configs }
    }

    /// Returns the records that add partitions to a topic. `left` is the number of partitions that
    /// the request may still create.
    ///
    /// # Errors
    /// Returns the first validation error, in Kafka's order.
    pub(crate) fn plan_partitions(
        &self,
        request: &NewPartitions,
        left: &mut usize,
    ) -> Result<Vec<Bytes>, MetadataError> {
        let topic = self.topic(&request.topic).ok_or(MetadataError::UnknownTopic)?;
        if topic.name.is_internal() {
            return Err(MetadataError::Internal);
        }
        let current = topic.partitions;
        let requested = request.count;
        if requested == current {
            let message = format!("Topic already has {current} partition(s).");
            return Err(MetadataError::PartitionCount(message.into()));
        }
        if requested < current {
            let message = format!(
                "The topic {} currently has {current} partition(s); {requested} would not be an increase.",
                topic.name
            );
            return Err(MetadataError::PartitionCount(message.into()));
        }
        let added = usize::try_from(requested.saturating_sub(current)).unwrap_or(usize::MAX);
        self.check_new_assignments(request, added)?;
        if added > PARTITIONS_PER_REQUEST_MAX {
            return Err(MetadataError::TooManyPartitions);
        }
        *left = left.checked_sub(added).ok_or(MetadataError::TooManyPartitions)?;
        let mut preferred_leaders = request.assignments.iter().flatten().map(|nodes| nodes[0]);
        let record =
            |partition| self.partition_record(topic.id, partition, preferred_leaders.next());
        let records = (current..requested).map(record).map(|record| self.encode(&record));
        let assignments = (current..).zip(request.assignments.iter().flatten().map(Vec::as_slice));
        Ok(records.chain(self.assignment_records(topic.id, assignments)).collect())
    }

    fn check_new_assignments(
        &self,
        request: &NewPartitions,
        added: usize,
    ) -> Result<(), MetadataError> {
        let Some(assignments) = &request.assignments else { return Ok(()) };
        if assignments.len() != added {
            let message = format!(
                "Attempted to add {added} additional partition(s), but only {} assignment(s) were \
                 specified.",
                assignments.len()
            );
            return Err(MetadataError::PartitionAssignment(message.into()));
        }
        for nodes in assignments {
            self.check_replicas(nodes)?;
        }
        Ok(())
    }
}

pub(super) fn to_config_map(values: &[(String, String)]) -> ConfigMap {
    values.iter().map(|(name, value)| (Arc::from(&**name), Arc::from(&**value))).collect()
}

/// Applies one operation to `values`. `list` has whether the config is a list, and its default. It
/// is `None` for an unknown config, which the caller rejects when it validates the result.
pub(super) fn apply(
    values: &mut ConfigMap,
    op: &AlterConfigOp,
    list: Option<(bool, &'static str)>,
) -> Result<(), MetadataError> {
    let name: Arc<str> = Arc::from(&*op.name);
    let (op_name, adds) = match op.kind {
        AlterConfigOpType::Set => {
            values.insert(name, Arc::from(&*op.value));
            return Ok(());
        }
        AlterConfigOpType::Delete => {
            values.remove(&name);
            return Ok(());
        }
        AlterConfigOpType::Append => ("APPEND", true),
        AlterConfigOpType::Subtract => ("SUBTRACT", false),
    };
    let Some((true, default)) = list else {
        let message = format!("Can't {op_name} to key {name} because its type is not LIST.");
        return Err(MetadataError::Config(message.into()));
    };
    let old = values.get(&name).map_or(default, |value| &**value);
    let mut words: Vec<&str> = words(old).collect();
    for word in self::words(&op.value) {
        if adds && !words.contains(&word) {
            words.push(word);
        } else if !adds {
            words.retain(|other| *other != word);
        }
    }
    let after = Arc::from(words.join(","));
    values.insert(name, after);
    Ok(())
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|word| !word.is_empty())
}

/// Returns one `ConfigRecord` for each distinct name in `touched`.
pub(super) fn config_records<'a>(
    resource_type: i8,
    resource: &str,
    after: &ConfigMap,
    touched: impl Iterator<Item = &'a str>,
) -> Vec<Bytes> {
    let names: alloc::collections::BTreeSet<&str> = touched.collect();
    names
        .into_iter()
        .map(|name| MetadataRecord::Config {
            resource_type,
            resource: Arc::from(resource),
            name: Arc::from(name),
            value: after.get(name).cloned(),
        })
        .map(|record| record.encode())
        .collect()
}
