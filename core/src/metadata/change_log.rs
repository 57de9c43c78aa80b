//! Logs the metadata changes that an operator may want to look up later.

use super::records::MetadataRecord;
use super::{MetadataImage, RESOURCE_TYPE_BROKER, RESOURCE_TYPE_GROUP, RESOURCE_TYPE_TOPIC};
use crate::access::{AccessRecord, Acl, DelegationToken};
use crate::config::PROPERTIES;
use crate::quota::QuotaLimit;

impl MetadataImage {
    /// Logs a record that is about to be replayed.
    pub(crate) fn log_change(&self, record: &[u8]) {
        match MetadataRecord::decode(record) {
            Ok(MetadataRecord::Topic { name, id }) => {
                tracing::info!(topic = %name, id = %id.to_kafka(), "created topic");
            }
            Ok(MetadataRecord::RemoveTopic { id }) => {
                if let Some(topic) = self.topic_by_id(id) {
                    let name = &topic.name;
                    let partitions = topic.partitions;
                    tracing::info!(topic = %name, id = %id.to_kafka(), partitions, "deleted topic");
                }
            }
            Ok(MetadataRecord::Config { resource_type, resource, name, value }) => {
                let kind = match resource_type {
                    RESOURCE_TYPE_TOPIC => "topic",
                    RESOURCE_TYPE_BROKER => "broker",
                    RESOURCE_TYPE_GROUP => "group",
                    _ => "client-metrics",
                };
                // The other broker configs include passwords and keys.
                let is_public = kind != "broker"
                    || PROPERTIES.iter().any(|it| it.name == &*name && it.kind != "password");
                let value = value
                    .as_deref()
                    .map_or("(default)", |it| if is_public { it } else { "(hidden)" });
                tracing::info!(kind, %resource, %name, value, "changed configuration");
            }
            Ok(MetadataRecord::Access(record)) => self.log_access_change(&record),
            Ok(MetadataRecord::Quota(quota)) => {
                let entity = quota.entity.parts();
                let limit = quota.value.map(QuotaLimit::value);
                tracing::info!(?entity, key = %quota.key, limit, "changed quota");
            }
            Ok(MetadataRecord::FeatureLevel { name, level })
                if self.features.contains_key(&name) =>
            {
                tracing::info!(feature = %name, level, "changed feature level");
            }
            // The replay reports a record that cannot be decoded.
            _ => {}
        }
    }

    fn log_access_change(&self, record: &AccessRecord) {
        match record {
            AccessRecord::Acl { acl, .. } => log_acl(acl, "created ACL"),
            AccessRecord::RemoveAcl { id } => {
                if let Some(acl) = self.access.acls.get(*id) {
                    log_acl(acl, "deleted ACL");
                }
            }
            AccessRecord::Scram { user, mechanism, .. } => {
                tracing::info!(%user, mechanism = mechanism.name(), "set SCRAM credential");
            }
            AccessRecord::RemoveScram { user, mechanism } => {
                tracing::info!(%user, mechanism = mechanism.name(), "deleted SCRAM credential");
            }
            AccessRecord::Token(token) => {
                let DelegationToken { id, owner, requester, expiry_ms, .. } = token;
                if self.access.token(id).is_some() {
                    tracing::info!(token_id = %id, %owner, expiry_ms, "changed expiry of delegation token");
                } else {
                    tracing::info!(token_id = %id, %owner, %requester, expiry_ms, "created delegation token");
                }
            }
            AccessRecord::RemoveToken { id } => {
                if let Some(token) = self.access.token(id) {
                    tracing::info!(token_id = %id, owner = %token.owner, "removed delegation token");
                }
            }
        }
    }
}

fn log_acl(acl: &Acl, message: &str) {
    let Acl { resource, name, pattern, principal, host, operation, permission } = acl;
    tracing::info!(%principal, %host, ?permission, ?operation, ?resource, %name, ?pattern, "{message}");
}
