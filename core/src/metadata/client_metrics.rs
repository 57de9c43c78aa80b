//! Client metrics subscriptions (KIP-714), which are named sets of configs. They are only stored
//! and described. Like an Apache Kafka broker without a telemetry plugin, Verdict does not request
//! metrics from clients.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::ChunkMap;

use super::alter::{ConfigMap, apply, config_records, to_config_map};
use super::{
    AlterConfigOp, MetadataError, MetadataImage, RESOURCE_TYPE_CLIENT_METRICS, put_config,
};

/// Subscriptions by name.
pub(super) type ClientMetricsSubscriptions = ChunkMap<Arc<str>, ConfigMap>;

/// The records to append, and the subscription's resulting configs.
type SubscriptionPlan = (Vec<Bytes>, BTreeMap<Arc<str>, Arc<str>>);

impl MetadataImage {
    /// Returns the names of all subscriptions.
    pub(crate) fn subscriptions(&self) -> impl Iterator<Item = &Arc<str>> {
        self.subscriptions.keys()
    }

    /// Returns one config of a subscription, if it is set.
    pub(crate) fn subscription(&self, name: &str, key: &str) -> Option<&str> {
        self.subscriptions.get(name)?.get(key).map(|value| &**value)
    }

    /// Plans an incremental change to a subscription's configs.
    pub(crate) fn plan_alter_subscription(
        &self,
        name: &str,
        ops: &[AlterConfigOp],
    ) -> Result<SubscriptionPlan, MetadataError> {
        let mut after = self.subscriptions.get(name).cloned().unwrap_or_default();
        // Apache Kafka does not support APPEND or SUBTRACT on these configs.
        ops.iter().try_for_each(|op| apply(&mut after, op, None))?;
        let touched = ops.iter().map(|op| &*op.name);
        Ok((config_records(RESOURCE_TYPE_CLIENT_METRICS, name, &after, touched), after))
    }

    /// Plans the replacement of all configs of a subscription.
    pub(crate) fn plan_replace_subscription(
        &self,
        name: &str,
        values: &[(String, String)],
    ) -> SubscriptionPlan {
        let after = to_config_map(values);
        let before = self.subscriptions.get(name).into_iter().flat_map(ConfigMap::keys);
        let touched = before.chain(after.keys()).map(|name| &**name);
        (config_records(RESOURCE_TYPE_CLIENT_METRICS, name, &after, touched), after)
    }

    pub(super) fn replay_subscription(
        &mut self,
        name: &str,
        key: Arc<str>,
        value: Option<Arc<str>>,
    ) {
        put_config(&mut self.subscriptions, Arc::from(name), key, value);
    }
}
