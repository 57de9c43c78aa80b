//! Logs the metadata changes that an operator may want to look up later.

use super::records::MetadataRecord;
use super::retention_defaults::CONFIGURED;
use super::retention_pause::PAUSE_CONFIG;
use super::{MetadataImage, RESOURCE_TYPE_BROKER, RESOURCE_TYPE_GROUP, RESOURCE_TYPE_TOPIC};
use crate::access::{AccessRecord, Acl, DelegationToken};
use crate::audit::Origin;
use crate::audit::audit;
use crate::config::CORDONED_LOG_DIRS;
use crate::config::PROPERTIES;
use crate::quota::QuotaLimit;
use alloc::vec::Vec;

impl MetadataImage {
    /// Logs a record that is about to be replayed.
    pub(crate) fn log_change(&self, record: &[u8], origin: &Origin) {
        match MetadataRecord::decode(record) {
            Ok(MetadataRecord::Topic { name, id }) => {
                audit!(origin, "topic_created", topic = %name, id = %id.to_kafka(), "created topic");
            }
            Ok(MetadataRecord::RemoveTopic { id }) => {
                if let Some(topic) = self.topic_by_id(id) {
                    let name = &topic.name;
                    let partitions = topic.partitions;
                    let configs: Vec<_> = topic
                        .configs
                        .iter()
                        .map(|(name, value)| alloc::format!("{name}={value}"))
                        .collect();
                    audit!(origin, "topic_deleted", topic = %name, id = %id.to_kafka(), partitions, former = configs.join(" "), "deleted topic");
                }
            }
            // This record of a broker's properties changes no config.
            Ok(MetadataRecord::Config {
                resource_type: RESOURCE_TYPE_BROKER, resource, ..
            }) if &*resource == CONFIGURED => {}
            Ok(MetadataRecord::Config { resource_type, resource, name, value }) => {
                let kind = match resource_type {
                    RESOURCE_TYPE_TOPIC => "topic",
                    RESOURCE_TYPE_BROKER => "broker",
                    RESOURCE_TYPE_GROUP => "group",
                    _ => "client-metrics",
                };
                // The other broker configs include passwords and keys.
                let is_public = kind != "broker"
                    || [PAUSE_CONFIG, CORDONED_LOG_DIRS].contains(&&*name)
                    || PROPERTIES.iter().any(|it| it.name == &*name && it.kind != "password");
                let former = self.dynamic_value(resource_type, &resource, &name);
                let [former, value] = [former, value.as_deref()].map(|value| {
                    value.map_or("(default)", |it| if is_public { it } else { "(hidden)" })
                });
                audit!(origin, "config_changed", kind, %resource, %name, former, value, "changed configuration");
            }
            Ok(MetadataRecord::Access(record)) => self.log_access_change(&record, origin),
            Ok(MetadataRecord::Quota(quota)) => {
                let entity = quota.entity.parts();
                let former = self.quotas.configured(&quota.entity, &quota.key);
                let limit = quota.value.map(QuotaLimit::value);
                audit!(origin, "quota_changed", ?entity, key = %quota.key, former, limit, "changed quota");
            }
            Ok(MetadataRecord::FeatureLevel { name, level })
                if self.features.contains_key(&name) =>
            {
                audit!(origin, "feature_changed", feature = %name, former = self.feature_level(&name), level, "changed feature level");
            }
            // The replay reports a record that cannot be decoded.
            _ => {}
        }
    }

    fn dynamic_value(&self, resource_type: i8, resource: &str, name: &str) -> Option<&str> {
        let configs = match resource_type {
            RESOURCE_TYPE_TOPIC => &self.topic(resource)?.configs,
            RESOURCE_TYPE_GROUP => self.group_configs.get(resource)?,
            RESOURCE_TYPE_BROKER if resource.is_empty() => &self.cluster_configs,
            RESOURCE_TYPE_BROKER if resource.parse() == Ok(self.config.node_id) => {
                &self.broker_configs
            }
            RESOURCE_TYPE_BROKER => return Some("(unknown)"),
            _ => return self.subscription(resource, name),
        };
        configs.get(name).map(|value| &**value)
    }

    fn log_access_change(&self, record: &AccessRecord, origin: &Origin) {
        match record {
            AccessRecord::Acl { acl, .. } => log_acl(acl, origin, "acl_created", "created ACL"),
            AccessRecord::RemoveAcl { id } => {
                if let Some(acl) = self.access.acls.get(*id) {
                    log_acl(acl, origin, "acl_deleted", "deleted ACL");
                }
            }
            AccessRecord::Scram { user, mechanism, .. } => {
                audit!(origin, "credential_set", %user, mechanism = mechanism.name(), "set SCRAM credential");
            }
            AccessRecord::RemoveScram { user, mechanism } => {
                audit!(origin, "credential_deleted", %user, mechanism = mechanism.name(), "deleted SCRAM credential");
            }
            AccessRecord::Token(token) => {
                let DelegationToken { id, owner, requester, expiry_ms, .. } = token;
                if let Some(former) = self.access.token(id) {
                    audit!(origin, "token_renewed", token_id = %id, %owner, former = former.expiry_ms, expiry_ms, "changed expiry of delegation token");
                } else {
                    audit!(origin, "token_created", token_id = %id, %owner, %requester, expiry_ms, "created delegation token");
                }
            }
            AccessRecord::RemoveToken { id } => {
                if let Some(token) = self.access.token(id) {
                    audit!(origin, "token_deleted", token_id = %id, owner = %token.owner, "removed delegation token");
                }
            }
        }
    }
}

fn log_acl(acl: &Acl, origin: &Origin, event: &str, message: &str) {
    let Acl { resource, name, pattern, principal, host, operation, permission } = acl;
    audit!(origin, event, %principal, %host, ?permission, ?operation, ?resource, %name, ?pattern, "{message}");
}
