//! Conflict detection for metadata changes. A change must not be written after a conflicting change
//! that it was planned without.

use alloc::string::String;

use bytes::Bytes;
use verdict_collections::ChunkSet;

use super::brokers_and_leaders::ClusterMetadata;
use crate::access::AccessRecord;
use crate::metadata::records::MetadataRecord;

/// Kafka's `ConfigResource.Type` for topics.
const TOPIC: i8 = 2;
/// A resource type for feature levels, which Kafka does not use for any resource.
const FEATURES: i8 = 0;
/// A resource type for delegation tokens, which Kafka does not use either.
const DELEGATION_TOKEN: i8 = -1;

/// Returns the resources that `records` modify, by type and name. ACLs, SCRAM credentials, quotas
/// and assignments never conflict: the last write wins.
pub(crate) fn touched(state: &ClusterMetadata, records: &[Bytes]) -> ChunkSet<(i8, String)> {
    // The topic names `a.b` and `a_b` collide.
    let topic = |name: &str| (TOPIC, name.replace('.', "_"));
    let of = |record: &Bytes| match MetadataRecord::decode(record).ok()? {
        MetadataRecord::Topic { name, .. } => Some(topic(name.as_str())),
        MetadataRecord::RemoveTopic { id } => Some(topic(state.topic(id)?.as_str())),
        MetadataRecord::Partition(record) => Some(topic(state.topic(record.topic_id)?.as_str())),
        MetadataRecord::Config { resource_type: TOPIC, resource, .. } => Some(topic(&resource)),
        MetadataRecord::Config { resource_type, resource, .. } => {
            Some((resource_type, (*resource).into()))
        }
        MetadataRecord::FeatureLevel { .. } => Some((FEATURES, String::new())),
        // A renewal must not restore a token that another broker has just removed.
        MetadataRecord::Access(AccessRecord::Token(token)) => {
            Some((DELEGATION_TOKEN, (*token.id).into()))
        }
        MetadataRecord::Access(AccessRecord::RemoveToken { id }) => {
            Some((DELEGATION_TOKEN, (*id).into()))
        }
        _ => None,
    };
    records.iter().filter_map(of).collect()
}
