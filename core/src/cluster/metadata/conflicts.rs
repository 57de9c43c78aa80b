//! Which changes of the metadata are in each other's way: one that was planned without the other must not
//! follow it.

use alloc::collections::BTreeSet;
use alloc::string::String;

use bytes::Bytes;

use super::state::State;
use crate::meta::records::MetaRecord;

/// Kafka's `ConfigResource.Type` of topics.
const TOPIC: i8 = 2;
/// None of Kafka's.
const FEATURES: i8 = 0;

/// What records are about, by kind and name. Rights, logins, quotas and assignments are in nobody's way:
/// the later one holds.
pub(crate) fn touched(state: &State, records: &[Bytes]) -> BTreeSet<(i8, String)> {
    // `a.b` cannot be beside `a_b`.
    let topic = |name: &str| (TOPIC, name.replace('.', "_"));
    let of = |record: &Bytes| match MetaRecord::decode(record).ok()? {
        MetaRecord::Topic { name, .. } => Some(topic(name.as_str())),
        MetaRecord::RemoveTopic { id } => Some(topic(state.topic(id)?.as_str())),
        MetaRecord::Partition(record) => Some(topic(state.topic(record.topic_id)?.as_str())),
        MetaRecord::Config { resource_type: TOPIC, resource, .. } => Some(topic(&resource)),
        MetaRecord::Config { resource_type, resource, .. } => {
            Some((resource_type, (*resource).into()))
        }
        MetaRecord::FeatureLevel { .. } => Some((FEATURES, String::new())),
        _ => None,
    };
    records.iter().filter_map(of).collect()
}
