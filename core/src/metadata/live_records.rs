//! Reduces the records of a metadata log to those that still have an effect.
//!
//! The result is a snapshot, which is appended to the same log. Replaying it alone, or after any
//! suffix of the records that it replaces, yields the same state.

use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::ChunkMap;

use super::records::MetadataRecord;
use super::recreated_topics::RecreatedTopics;
use super::{RESOURCE_TYPE_TOPIC, SUPPORTED_FEATURES};
use crate::access::{AccessRecord, ScramMechanism};
use crate::batch::{self, CheckedBatch};
use crate::codec::RecordDecodeError;
use crate::quota::QuotaEntity;
use crate::types::{Offset, TopicId, TopicName};

/// An encoded record and its offset in the metadata log.
pub(crate) type LogRecord = (Offset, Bytes);

/// What a record outside a topic is about. A later record with the same key replaces it. The
/// features come first, as in every metadata log.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum RecordKey {
    Feature(Arc<str>),
    Registration,
    ProducerIds,
    Config { resource_type: i8, resource: Arc<str>, name: Arc<str> },
    Acl(u128),
    Scram(Arc<str>, ScramMechanism),
    Quota(QuotaEntity, Arc<str>),
    Token(Arc<str>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct TopicRecords {
    name: TopicName,
    creation: LogRecord,
    configs: ChunkMap<Arc<str>, LogRecord>,
    partitions: ChunkMap<i32, LogRecord>,
}

impl TopicRecords {
    fn records(&self) -> impl Iterator<Item = &LogRecord> {
        [&self.creation].into_iter().chain(self.configs.values()).chain(self.partitions.values())
    }
}

/// The records that still have an effect, unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LiveRecords {
    keyed: ChunkMap<RecordKey, LogRecord>,
    topics: ChunkMap<TopicId, TopicRecords>,
    ids: ChunkMap<TopicName, TopicId>,
    /// The records that this release does not interpret, in log order.
    others: Vec<LogRecord>,
    /// Empty in a `CompactedLog`, which keeps the original records of the deletions.
    recreated: RecreatedTopics,
}

/// Returns whether a batch is the first of a log or of a snapshot. No other sets the metadata version.
pub(crate) fn starts_snapshot(batch: &CheckedBatch) -> bool {
    batch::records(batch).flatten().filter_map(|record| record.value).any(|value| {
        matches!(MetadataRecord::decode(&value),
            Ok(MetadataRecord::FeatureLevel { name, .. }) if *name == *SUPPORTED_FEATURES[0].name)
    })
}

/// Returns whether a record sets or removes a SCRAM credential or a broker config, which can be a
/// password or a private key.
pub(crate) fn may_concern_secret(record: &[u8]) -> bool {
    match MetadataRecord::decode(record) {
        Ok(MetadataRecord::Access(
            AccessRecord::Scram { .. } | AccessRecord::RemoveScram { .. },
        )) => true,
        Ok(MetadataRecord::Config { name, .. }) => {
            ["password", "jaas.config", "keystore.key"].iter().any(|end| name.ends_with(end))
        }
        _ => false,
    }
}

/// If a record sets a secret, returns the record that removes it.
pub(crate) fn removal_of_secret(record: &[u8]) -> Option<Bytes> {
    let removal = match MetadataRecord::decode(record).ok()? {
        MetadataRecord::Access(AccessRecord::Scram { user, mechanism, .. }) => {
            MetadataRecord::Access(AccessRecord::RemoveScram { user, mechanism })
        }
        MetadataRecord::Config { resource_type, resource, name, value: Some(_) }
            if may_concern_secret(record) =>
        {
            MetadataRecord::Config { resource_type, resource, name, value: None }
        }
        _ => return None,
    };
    Some(removal.encode())
}

fn put<K: Ord>(records: &mut ChunkMap<K, LogRecord>, key: K, record: Option<LogRecord>) {
    match record {
        Some(record) => records.insert(key, record),
        None => records.remove(&key),
    };
}

/// Returns the key of a record, and whether the record sets the key instead of removing it.
fn access_key(record: AccessRecord) -> (RecordKey, bool) {
    match record {
        AccessRecord::Acl { id, .. } => (RecordKey::Acl(id), true),
        AccessRecord::RemoveAcl { id } => (RecordKey::Acl(id), false),
        AccessRecord::Scram { user, mechanism, .. } => (RecordKey::Scram(user, mechanism), true),
        AccessRecord::RemoveScram { user, mechanism } => (RecordKey::Scram(user, mechanism), false),
        AccessRecord::Token(token) => (RecordKey::Token(token.id), true),
        AccessRecord::RemoveToken { id } => (RecordKey::Token(id), false),
    }
}

impl LiveRecords {
    /// Applies the next record of a log whose snapshot gets new offsets.
    pub(crate) fn apply(&mut self, record: &[u8]) -> Result<(), RecordDecodeError> {
        let decoded = MetadataRecord::decode(record)?;
        match &decoded {
            MetadataRecord::Topic { name, id } => self.recreated.on_created(name, *id),
            MetadataRecord::RemoveTopic { id } => {
                if let Some(topic) = self.topics.get(id) {
                    self.recreated.deleted_last(&topic.name, *id);
                }
            }
            _ => {}
        }
        // A slice would keep the whole buffer of the read in memory.
        self.apply_decoded(decoded, (0, Bytes::copy_from_slice(record)));
        Ok(())
    }

    pub(super) fn apply_decoded(&mut self, decoded: MetadataRecord, record: LogRecord) {
        let (key, is_set) = match decoded {
            MetadataRecord::Topic { name, id } => {
                self.ids.insert(name.clone(), id);
                let (configs, partitions) = Default::default();
                self.topics
                    .insert(id, TopicRecords { name, creation: record, configs, partitions });
                return;
            }
            MetadataRecord::RemoveTopic { id } => {
                self.topics.remove(&id).and_then(|topic| self.ids.remove(&topic.name));
                return;
            }
            MetadataRecord::Partition(partition) => {
                if let Some(topic) = self.topics.get_mut(&partition.topic_id) {
                    topic.partitions.insert(partition.partition, record);
                }
                return;
            }
            MetadataRecord::Config {
                resource_type: RESOURCE_TYPE_TOPIC,
                resource,
                name,
                value,
            } => {
                if let Some(topic) = self.ids.get(&*resource).and_then(|id| self.topics.get_mut(id))
                {
                    put(&mut topic.configs, name, value.map(|_| record));
                }
                return;
            }
            MetadataRecord::Other(_) => {
                // An earlier snapshot repeats the record.
                self.others.retain(|other| other.1 != record.1);
                self.others.push(record);
                return;
            }
            MetadataRecord::Config { resource_type, resource, name, value } => {
                (RecordKey::Config { resource_type, resource, name }, value.is_some())
            }
            MetadataRecord::FeatureLevel { name, .. } => (RecordKey::Feature(name), true),
            // The broker epoch and the next producer id only grow.
            MetadataRecord::RegisterBroker(_) => (RecordKey::Registration, true),
            MetadataRecord::ProducerIds { .. } => (RecordKey::ProducerIds, true),
            MetadataRecord::Access(access) => access_key(access),
            MetadataRecord::Quota(quota) => {
                (RecordKey::Quota(quota.entity, quota.key), quota.value.is_some())
            }
        };
        put(&mut self.keyed, key, is_set.then_some(record));
    }

    /// Returns the name of a topic and the record that created it.
    pub(super) fn creation(&self, id: TopicId) -> Option<(&TopicName, &LogRecord)> {
        self.topics.get(&id).map(|topic| (&topic.name, &topic.creation))
    }

    pub(super) fn records(&self) -> impl Iterator<Item = &LogRecord> {
        let topics = self.topics.values().flat_map(TopicRecords::records);
        self.keyed.values().chain(topics).chain(&self.others)
    }

    /// Returns the records in groups that must not be split across batches. Replaying the creation of
    /// a topic without the rest of its group would remove its partitions.
    ///
    /// The names of the latest deleted topics are included up to `deleted_bytes_max`.
    pub(crate) fn into_groups(self, deleted_bytes_max: u64) -> Vec<Vec<Bytes>> {
        let topic = |(id, it): (&TopicId, &TopicRecords)| {
            let before = self.recreated.records_before(&it.name, *id).map(|it| it.encode());
            before.chain(it.records().map(|(_, bytes)| bytes.clone())).collect()
        };
        let mut deleted: Vec<Vec<Bytes>> =
            self.recreated.deletions().map(|pair| pair.map(|it| it.encode()).into()).collect();
        let mut bytes = 0;
        let last_omitted = deleted.iter().rposition(|pair| {
            bytes += pair.iter().map(|record| record.len() as u64).sum::<u64>();
            bytes > deleted_bytes_max
        });
        deleted.drain(..last_omitted.map_or(0, |at| at + 1));
        let keyed = self.keyed.into_values().map(|(_, bytes)| vec![bytes]);
        let others: Vec<_> = self.others.into_iter().map(|(_, bytes)| bytes).collect();
        let others = (!others.is_empty()).then_some(others);
        keyed.chain(self.topics.iter().map(topic)).chain(deleted).chain(others).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::access::{
        Acl, DelegationToken, Operation, PatternType, Permission, Principal, ResourceType,
        ScramCredential,
    };
    use crate::id_generator::IdGenerator;
    use crate::metadata::records::PartitionRecord;
    use crate::metadata::{CompactedLog, MetadataImage, MetadataImageConfig, yield_same_image};
    use crate::quota::{QuotaEntityName, QuotaLimit, QuotaRecord};

    fn acl(name: Arc<str>) -> Acl {
        let (principal, host) = ("User:a".into(), "*".into());
        Acl {
            resource: ResourceType::Topic,
            name,
            pattern: PatternType::Literal,
            principal,
            host,
            operation: Operation::Read,
            permission: Permission::Allow,
        }
    }

    /// Returns the record that sets the expiry of a token, or removes the token.
    fn token_record(id: Arc<str>, expiry_ms: Option<i64>) -> AccessRecord {
        let Some(expiry_ms) = expiry_ms else { return AccessRecord::RemoveToken { id } };
        AccessRecord::Token(DelegationToken {
            id,
            owner: Principal::user("a"),
            requester: Principal::user("b"),
            renewers: vec![],
            issued_ms: 0,
            max_ms: 100,
            expiry_ms,
        })
    }

    /// Builds a valid log from steps of a kind, a small key and whether to set or to remove.
    fn log(steps: &[(u8, u8, bool)]) -> Vec<Bytes> {
        let mut topics: ChunkMap<u8, (TopicId, i32)> = ChunkMap::new();
        let record = |(at, &(kind, key, is_set)): (usize, &(u8, u8, bool))| {
            let name: Arc<str> = alloc::format!("n{key}").into();
            let value = is_set.then(|| alloc::format!("{at}").into());
            let mechanism = ScramMechanism::Sha256;
            match (kind, topics.get_mut(&key)) {
                (0..=2, None) => {
                    topics.insert(key, (TopicId(at as u128 + 9), 0));
                    MetadataRecord::Topic { name: (*name).into(), id: TopicId(at as u128 + 9) }
                }
                (0, Some(_)) => MetadataRecord::RemoveTopic { id: topics.remove(&key).unwrap().0 },
                (1, Some((topic_id, count))) => {
                    *count += 1;
                    let (replicas, directories) = (vec![1], vec![0]);
                    MetadataRecord::Partition(PartitionRecord {
                        topic_id: *topic_id,
                        partition: *count - 1,
                        replicas,
                        leader: 1,
                        leader_epoch: 0,
                        directories,
                    })
                }
                (2, _) => MetadataRecord::Config {
                    resource_type: 2,
                    resource: name,
                    name: "retention.ms".into(),
                    value,
                },
                (3, _) => MetadataRecord::Config {
                    resource_type: 32,
                    resource: name.clone(),
                    name,
                    value,
                },
                (4, _) if is_set => {
                    MetadataRecord::Access(AccessRecord::Acl { id: key.into(), acl: acl(name) })
                }
                (4, _) => MetadataRecord::Access(AccessRecord::RemoveAcl { id: key.into() }),
                (5, _) if is_set => MetadataRecord::Access(AccessRecord::Scram {
                    user: name,
                    mechanism,
                    credential: ScramCredential::of_salted(
                        mechanism,
                        &at.to_be_bytes(),
                        b"p",
                        4_096,
                    ),
                }),
                (5, _) => {
                    MetadataRecord::Access(AccessRecord::RemoveScram { user: name, mechanism })
                }
                (6, _) => {
                    let entity = QuotaEntity {
                        user: Some(QuotaEntityName::Is(name)),
                        ..QuotaEntity::default()
                    };
                    MetadataRecord::Quota(QuotaRecord {
                        entity,
                        key: "producer_byte_rate".into(),
                        value: is_set.then(|| QuotaLimit::new(at as f64)),
                    })
                }
                (7, _) => MetadataRecord::FeatureLevel { name, level: is_set.into() },
                (8, _) => MetadataRecord::Access(token_record(name, is_set.then_some(at as i64))),
                _ => MetadataRecord::ProducerIds { broker_id: 1, broker_epoch: 1, next: at as i64 },
            }
        };
        steps.iter().enumerate().map(record).map(|record| record.encode()).collect()
    }

    /// Returns the state that the records yield, without the history of deleted topics.
    fn state<'a>(records: impl Iterator<Item = &'a Bytes>) -> alloc::string::String {
        let mut image = MetadataImage::new(MetadataImageConfig::default(), IdGenerator::new(0));
        records.for_each(|record| drop(image.replay(0, record).unwrap()));
        let acls: Vec<_> = image.access.acls.iter().collect();
        let tokens: Vec<_> = image.access.tokens().collect();
        let users: Vec<_> = (0..3)
            .map(|key| {
                image
                    .access
                    .scram(&alloc::format!("n{key}"), ScramMechanism::Sha256)
                    .map(|it| &it.salt)
            })
            .collect();
        let MetadataImage {
            topics, by_id, group_configs, quotas, features, next_producer_id, ..
        } = &image;
        alloc::format!(
            "{:?}",
            (topics, by_id, group_configs, quotas, features, next_producer_id, acls, users, tokens)
        )
    }

    #[test]
    fn snapshot_keeps_the_latest_deletions_that_fit() {
        let log = log(&[0, 0, 1, 1, 2, 2].map(|key| (0, key, true)));
        let mut live = LiveRecords::default();
        log.iter().for_each(|record| live.apply(record).unwrap());
        assert_eq!(live.into_groups(log[2..].concat().len() as u64).concat(), log[2..]);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(200))]
        #[test]
        fn snapshot_yields_the_state_of_the_log_after_any_suffix_of_it(
            steps in prop::collection::vec((0..10_u8, 0..3_u8, any::<bool>()), 0..60),
            start in 0..60_usize,
        ) {
            let (log, mut live) = (log(&steps), LiveRecords::default());
            log.iter().for_each(|record| live.apply(record).unwrap());
            let snapshot = live.into_groups(u64::MAX).concat();
            prop_assert_eq!(state(snapshot.iter()), state(log.iter()));
            prop_assert_eq!(state(log.iter().skip(start).chain(&snapshot)), state(log.iter()));
        }

        #[test]
        fn compacted_log_yields_the_image_of_the_whole_log(
            steps in prop::collection::vec((0..10_u8, 0..3_u8, any::<bool>()), 0..60),
        ) {
            let (log, mut compacted) = (log(&steps), CompactedLog::default());
            (0..).zip(&log).for_each(|(offset, record)| compacted.apply(offset, record));
            let records = compacted.records();
            prop_assert_eq!(records.last().map_or(0, |(offset, _)| offset + 1), log.len() as i64);
            let whole: Vec<_> = (0..).zip(log).collect();
            prop_assert!(yield_same_image(&records, &whole));
        }
    }
}
