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

use super::configs::topic_config;
use super::create::{PARTITIONS_PER_REQUEST_MAX, check_settings};
use super::records::MetaRecord;
use super::{CONFIG_OF_BROKER, CONFIG_OF_TOPIC, Meta, MetaError};
use crate::config::PROPERTIES;

/// Kafka's `AlterConfigOp.OpType`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AlterOpKind {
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
pub struct AlterOp {
    /// The config name.
    pub name: String,
    /// The operation.
    pub kind: AlterOpKind,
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
pub type BrokerPlan = (Vec<Bytes>, BTreeMap<Arc<str>, Arc<str>>);

pub(super) type Values = BTreeMap<Arc<str>, Arc<str>>;

impl Meta {
    /// Returns the records that incrementally alter a topic's configs.
    ///
    /// # Errors
    /// Returns the first validation error, in Kafka's order.
    pub fn plan_alter_topic(&self, name: &str, ops: &[AlterOp]) -> Result<Vec<Bytes>, MetaError> {
        // The configs are validated first, even if the topic does not exist.
        let topic = self.topic(name).ok_or(MetaError::UnknownTopic);
        let mut after = topic.as_ref().map(|topic| topic.configs.clone()).unwrap_or_default();
        for op in ops {
            let list = topic_config(&op.name);
            let list = list.map(|config| (config.is_list(), config.default));
            apply(&mut after, op, list)?;
        }
        check_settings(&after)?;
        topic?;
        Ok(config_records(CONFIG_OF_TOPIC, name, &after, ops.iter().map(|op| &*op.name)))
    }

    /// Returns the records that replace all config overrides of a topic.
    ///
    /// # Errors
    /// See [`Meta::plan_alter_topic`].
    pub fn plan_replace_topic(
        &self,
        name: &str,
        values: &[(String, String)],
    ) -> Result<Vec<Bytes>, MetaError> {
        let after: Values = owned(values);
        check_settings(&after)?;
        let topic = self.topic(name).ok_or(MetaError::UnknownTopic)?;
        let touched = topic.configs.keys().chain(after.keys()).map(|name| &**name);
        Ok(config_records(CONFIG_OF_TOPIC, name, &after, touched))
    }

    /// Plans an incremental change to this broker's dynamic configs, or to the cluster-wide
    /// defaults if `resource` is "".
    ///
    /// # Errors
    /// Fails if APPEND or SUBTRACT targets a config that is not a list.
    pub fn plan_alter_broker(
        &self,
        resource: &str,
        ops: &[AlterOp],
    ) -> Result<BrokerPlan, MetaError> {
        let mut after = self.dynamic_of(resource).clone();
        for op in ops {
            let property = PROPERTIES.iter().find(|property| property.name == op.name);
            let list = property.map(|property| (property.is_list(), property.default));
            apply(&mut after, op, list)?;
        }
        let touched = ops.iter().map(|op| &*op.name);
        Ok((config_records(CONFIG_OF_BROKER, resource, &after, touched), after))
    }

    /// Plans the replacement of all of this broker's dynamic configs, or of the cluster-wide
    /// defaults if `resource` is "".
    #[must_use]
    pub fn plan_replace_broker(&self, resource: &str, values: &[(String, String)]) -> BrokerPlan {
        let after = owned(values);
        let touched = self.dynamic_of(resource).keys().chain(after.keys()).map(|name| &**name);
        (config_records(CONFIG_OF_BROKER, resource, &after, touched), after)
    }

    fn dynamic_of(&self, resource: &str) -> &Values {
        if resource.is_empty() { &self.cluster_configs } else { &self.broker_configs }
    }

    /// Returns the records that add partitions to a topic. `left` is the number of partitions that
    /// the request may still create.
    ///
    /// # Errors
    /// Returns the first validation error, in Kafka's order.
    pub fn plan_partitions(
        &self,
        wish: &NewPartitions,
        left: &mut usize,
    ) -> Result<Vec<Bytes>, MetaError> {
        let topic = self.topic(&wish.topic).ok_or(MetaError::UnknownTopic)?;
        if topic.name.is_internal() {
            return Err(MetaError::Internal);
        }
        let (has, wants) = (topic.partitions, wish.count);
        if wants == has {
            let message = format!("Topic already has {has} partition(s).");
            return Err(MetaError::PartitionCount(message.into()));
        }
        if wants < has {
            let message = format!(
                "The topic {} currently has {has} partition(s); {wants} would not be an increase.",
                topic.name
            );
            return Err(MetaError::PartitionCount(message.into()));
        }
        let added = usize::try_from(wants.saturating_sub(has)).unwrap_or(usize::MAX);
        self.check_new_assignments(wish, added)?;
        if added > PARTITIONS_PER_REQUEST_MAX {
            return Err(MetaError::TooManyPartitions);
        }
        *left = left.checked_sub(added).ok_or(MetaError::TooManyPartitions)?;
        let mut wanted = wish.assignments.iter().flatten().map(|nodes| nodes[0]);
        let record = |partition| self.partition_record(topic.id, partition, wanted.next());
        let records = (has..wants).map(record).map(|record| self.encode(&record));
        let wishes = (has..).zip(wish.assignments.iter().flatten().map(Vec::as_slice));
        Ok(records.chain(self.assignment_records(topic.id, wishes)).collect())
    }

    fn check_new_assignments(&self, wish: &NewPartitions, added: usize) -> Result<(), MetaError> {
        let Some(assignments) = &wish.assignments else { return Ok(()) };
        if assignments.len() != added {
            let message = format!(
                "Attempted to add {added} additional partition(s), but only {} assignment(s) were \
                 specified.",
                assignments.len()
            );
            return Err(MetaError::PartitionAssignment(message.into()));
        }
        for nodes in assignments {
            self.check_replicas(nodes)?;
        }
        Ok(())
    }
}

pub(super) fn owned(values: &[(String, String)]) -> Values {
    values.iter().map(|(name, value)| (Arc::from(&**name), Arc::from(&**value))).collect()
}

/// Applies one operation to `values`. `list` has whether the config is a list, and its default. It
/// is `None` for an unknown config, which the caller rejects when it validates the result.
pub(super) fn apply(
    values: &mut Values,
    op: &AlterOp,
    list: Option<(bool, &'static str)>,
) -> Result<(), MetaError> {
    let name: Arc<str> = Arc::from(&*op.name);
    let (verb, adds) = match op.kind {
        AlterOpKind::Set => {
            values.insert(name, Arc::from(&*op.value));
            return Ok(());
        }
        AlterOpKind::Delete => {
            values.remove(&name);
            return Ok(());
        }
        AlterOpKind::Append => ("APPEND", true),
        AlterOpKind::Subtract => ("SUBTRACT", false),
    };
    let Some((true, default)) = list else {
        let message = format!("Can't {verb} to key {name} because its type is not LIST.");
        return Err(MetaError::Config(message.into()));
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
    after: &Values,
    touched: impl Iterator<Item = &'a str>,
) -> Vec<Bytes> {
    let names: alloc::collections::BTreeSet<&str> = touched.collect();
    names
        .into_iter()
        .map(|name| MetaRecord::Config {
            resource_type,
            resource: Arc::from(resource),
            name: Arc::from(name),
            value: after.get(name).cloned(),
        })
        .map(|record| record.encode())
        .collect()
}
