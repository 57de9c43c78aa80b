//! Dynamic configuration. Changes are written one at a time and then applied to the state machines.

use crate::audit::Origin;
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::internal_topics::metadata_log_config;
use super::{AppendRejection, Broker, BrokerEvent, BrokerTimer, OnPersisted, component_configs};
use crate::config::{CORDONED_LOG_DIRS, check_names, check_value, is_dynamic};
use crate::group::GroupKind;
use crate::io::RequestId;
use crate::partition::LogConfig;
use crate::state_limits::StateKind;
use crate::types::{METADATA_TOPIC, PartitionId, TopicName};

impl<A> Broker<A> {
    /// Returns whether `cordoned.log.dirs` names the data directory of this clustered broker.
    pub(crate) fn is_cordoned(&self) -> bool {
        let dirs = self.meta.own_broker_config(CORDONED_LOG_DIRS).unwrap_or("");
        self.mode.is_clustered() && dirs.split(',').any(|dir| self.is_log_dir(dir))
    }

    fn is_log_dir(&self, dir: &str) -> bool {
        let dir = dir.trim().trim_end_matches('/');
        dir == "*" || (!dir.is_empty() && dir == self.config.log_dir.trim_end_matches('/'))
    }

    /// Returns the effective log configuration of a topic.
    pub(crate) fn log_config(&self, topic: &TopicName) -> LogConfig {
        if topic.as_str() == METADATA_TOPIC {
            return metadata_log_config();
        }
        self.meta
            .topic(topic.as_str())
            .map(|topic| component_configs::log_config(&self.meta.settings(topic), &self.config))
            .unwrap_or_default()
    }

    /// Returns whether a change to configs or partition counts is being written. The next change
    /// must wait for it, because changes are planned against persisted state.
    pub(crate) const fn is_changing(&self) -> bool {
        self.change_in_flight
    }

    /// Appends a change. The request has a single part, which completes when the change is
    /// persisted or fails.
    pub(crate) fn append_change(
        &mut self,
        request: RequestId,
        records: Vec<Bytes>,
        origin: Origin,
    ) -> Result<(), AppendRejection> {
        self.append_metadata(records, origin)?;
        self.change_in_flight = true;
        let partition = PartitionId::METADATA;
        self.when_changed(OnPersisted::Part { request, part: 0, partition });
        self.when_changed(OnPersisted::Change);
        Ok(())
    }

    pub(super) fn change_completed(&mut self) {
        self.change_in_flight = false;
        self.events.push_back(BrokerEvent::MetadataChanged);
    }

    /// Validates a dynamic configuration update for this broker or for the cluster-wide default.
    /// `set` holds the changed configs and `values` the resulting ones. Each changed config must be
    /// dynamic, and the resulting configuration must be valid.
    ///
    /// # Errors
    /// Returns a human-readable reason if the update is invalid.
    pub(crate) fn check_dynamic(
        &self,
        is_cluster_default: bool,
        set: &BTreeMap<Arc<str>, Arc<str>>,
        values: &BTreeMap<Arc<str>, Arc<str>>,
    ) -> Result<(), String> {
        check_names(set, is_cluster_default)?;
        set.iter().try_for_each(|(name, value)| check_value(name, value))?;
        if let Some(dirs) = set.get(CORDONED_LOG_DIRS)
            && let Some(unknown) =
                dirs.split(',').find(|dir| !dir.trim().is_empty() && !self.is_log_dir(dir))
        {
            return Err(alloc::format!(
                "Invalid entry in {CORDONED_LOG_DIRS}: {unknown}. Use * or {}",
                self.config.log_dir
            ));
        }
        let mut config = self.static_config.clone();
        for (name, value) in values {
            match config.set(name, value) {
                // An older release may have accepted a value that this one rejects.
                Err(error) if set.contains_key(name) => return Err(error.to_string()),
                _ => {}
            }
        }
        // If the configuration is already invalid, do not reject the change: it may be part of the
        // fix.
        let was_valid = self.config.validate().is_ok();
        config.validate().or_else(|error| if was_valid { Err(error.to_string()) } else { Ok(()) })
    }

    /// Applies the changed configs of a group. They take effect at its next heartbeat.
    pub(super) fn group_config_changed(&mut self, group: &Arc<str>) {
        let own = self.meta.group_overrides(&self.config, group);
        self.group.settings_changed(group, own);
        for kind in [GroupKind::Share, GroupKind::Streams] {
            let own = self.meta.membership_overrides(&self.config, group, kind.name());
            self.group.set_overrides(kind, group, own);
        }
    }

    /// Logs a warning if the batch size limit of a topic, or else of the broker, exceeds the memory.
    pub(super) fn warn_of_batch_limit(&self, topic: Option<&TopicName>, bytes: i32) {
        if u64::from(bytes.unsigned_abs()) > self.config.limits.request_bytes {
            tracing::warn!(
                topic = topic.map(TopicName::as_str),
                bytes,
                bytes_max = self.config.limits.request_bytes,
                "the configured batch size is too large for the memory limit, so larger records get \
                 MESSAGE_TOO_LARGE; raise verdict.memory.bytes"
            );
        }
    }

    /// Applies changed dynamic broker configs to the broker and to its topics.
    pub(super) fn broker_configs_changed(&mut self) {
        let former_bytes = self.config.message_max_bytes;
        self.apply_dynamic_configs();
        if self.config.message_max_bytes != former_bytes {
            self.warn_of_batch_limit(None, self.config.message_max_bytes);
        }
        let names: Vec<TopicName> = self.meta.topics().map(|topic| topic.name.clone()).collect();
        for name in names {
            self.topic_config_changed(&name);
        }
    }

    /// Recomputes the effective configuration from the inherited values and the dynamic broker
    /// configs in the metadata image.
    pub(super) fn apply_dynamic_configs(&mut self) {
        let mut config = self.static_config.clone();
        for (name, value) in self.meta.inherited_retention_in_effect().iter() {
            // A value that only another release accepts must not stop the broker.
            let _ = config.set(name, value);
        }
        for (name, value) in self.meta.dynamic_configs() {
            // Ignore configs that only a later release can set dynamically.
            if is_dynamic(name) {
                let _ = config.set(name, value);
            }
        }
        self.group.set_assignment_interval(config.group_consumer_assignment_interval_ms);
        self.group.set_share_assignment_interval(config.group_share_assignment_interval_ms);
        self.group.set_streams_assignment_interval(config.group_streams_assignment_interval_ms);
        for &kind in StateKind::ALL {
            // The config of this broker follows the cluster's default.
            let values = self.meta.dynamic_configs().filter(|(name, _)| *name == kind.property());
            let bytes = values.last().and_then(|(_, value)| value.trim().parse().ok());
            self.state_limits[kind as usize].set_dynamic(bytes);
        }
        self.txn.set_id_expiration(self.now, config.transactional_id_expiration_ms.into());
        self.group.set_offsets_retention(config.offsets_retention_ms());
        // An operator who frees memory should not wait for the next periodic check.
        if config.producer_id_expiration_ms < self.config.producer_id_expiration_ms {
            self.timers.run_by(self.now.at.after_ms(1), BrokerTimer::ExpireProducers(None));
        }
        // A restart decides by the new value, and would load the expired producers again.
        if config.producer_id_expiration_ms > self.config.producer_id_expiration_ms {
            for log in self.partitions.values().filter(|log| log.has_expired_producers()) {
                self.store.renew_snapshot(log.id());
            }
        }
        if config.offsets_retention_ms() < self.config.offsets_retention_ms() {
            self.timers.run_by(self.now.at.after_ms(1), BrokerTimer::ExpireOffsets);
        }
        self.config = config;
    }
}
