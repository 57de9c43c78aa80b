//! Reads topics to the log end offset and determines the outcome of each record's transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::OffsetFetchRequestData;
use kacrab_protocol::generated::offset_fetch_request::OffsetFetchRequestGroup;
use verdict_client::consumer::IsolationLevel;
use verdict_client::routing::Target;
use verdict_client::{ClientError, check, unexpected};
use verdict_core::batch::{Record, batches, parse_marker, records};
use verdict_core::types::{Offset, TopicPartition, TxnDecision};
use verdict_core::wire::{Request, Response};

use super::client::KitClient;

/// The last version of OffsetFetch that identifies topics by name.
const OFFSET_FETCH_VERSION: i16 = 9;

/// The outcome of a record's transaction. A non-transactional record counts as committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TxnOutcome {
    Committed,
    Aborted,
    /// The transaction has not ended.
    Open,
}

/// A record that was read from an input or output topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ScannedRecord {
    pub(crate) partition: TopicPartition,
    pub(crate) offset: Offset,
    pub(crate) record: Record,
    pub(crate) outcome: TxnOutcome,
    pub(crate) is_transactional: bool,
    /// The producer id, or -1 for a non-idempotent producer.
    pub(crate) producer_id: i64,
}

impl ScannedRecord {
    /// Creates a committed record of partition 0.
    #[cfg(test)]
    pub(crate) fn example(
        topic: &str,
        offset: Offset,
        key: &'static str,
        value: &'static str,
    ) -> Self {
        let (key, value) = (Some(key.into()), Some(value.into()));
        Self {
            partition: TopicPartition::new(topic, 0),
            offset,
            record: Record { offset_delta: 0, timestamp: 0, key, value, headers: Vec::new() },
            outcome: TxnOutcome::Committed,
            is_transactional: false,
            producer_id: -1,
        }
    }

    pub(crate) fn is_committed(&self) -> bool {
        self.outcome == TxnOutcome::Committed
    }

    pub(crate) fn is_in(&self, topics: &[String]) -> bool {
        topics.iter().any(|topic| *topic == self.partition.topic.as_str())
    }
}

/// Committed offsets by group and partition.
pub(crate) type GroupOffsets = BTreeMap<String, BTreeMap<TopicPartition, Offset>>;

/// Returns the first committed record that is not below the position of its partition.
pub(crate) fn first_unconsumed<'a>(
    records: impl IntoIterator<Item = &'a ScannedRecord>,
    positions: &BTreeMap<TopicPartition, Offset>,
) -> Option<&'a ScannedRecord> {
    records.into_iter().find(|found| {
        found.is_committed()
            && positions.get(&found.partition).is_none_or(|next| *next <= found.offset)
    })
}

/// A client that reads records and committed offsets.
pub(crate) struct TopicReader {
    client: KitClient,
}

impl TopicReader {
    pub(crate) async fn connect(broker: SocketAddr) -> Result<Self, ClientError> {
        Ok(Self { client: KitClient::connect(broker).await? })
    }

    /// Returns the number of partitions of each topic that is not internal.
    pub(crate) async fn topics(&mut self) -> Result<BTreeMap<String, i32>, ClientError> {
        let mut topics = BTreeMap::new();
        for partition in self.client.partitions().await?.iter().filter(|it| !it.topic.is_internal())
        {
            *topics.entry(partition.topic.to_string()).or_default() += 1;
        }
        Ok(topics)
    }

    /// Reads all records of the given topics. A topic that does not exist is treated as empty.
    pub(crate) async fn records(
        &mut self,
        topics: &[String],
    ) -> Result<Vec<ScannedRecord>, ClientError> {
        self.client.wait_for_markers().await;
        let mut found = Vec::new();
        for partition in &self.client.partitions().await? {
            if topics.iter().any(|topic| *topic == partition.topic.as_str()) {
                found.extend(self.partition(partition).await?);
            }
        }
        Ok(found)
    }

    async fn partition(
        &mut self,
        partition: &TopicPartition,
    ) -> Result<Vec<ScannedRecord>, ClientError> {
        let mut offset = self.client.log_start(partition).await?;
        let mut found: Vec<ScannedRecord> = Vec::new();
        let mut open: BTreeMap<i64, Vec<usize>> = BTreeMap::new();
        loop {
            let fetched = self.client.fetch(partition, offset, IsolationLevel::Uncommitted).await?;
            let Some(fetched) = fetched else { return Ok(found) };
            let before = offset;
            for batch in batches(fetched.batches) {
                let batch = batch.map_err(|error| ClientError::Protocol(error.to_string()))?;
                let header = *batch.header();
                offset = header.last_offset() + 1;
                let producer_id = header.producer_id;
                if header.is_control() {
                    let ended = open.remove(&producer_id).unwrap_or_default();
                    if let Some((decision, _)) = parse_marker(&batch) {
                        ended
                            .into_iter()
                            .for_each(|at| found[at].outcome = TxnOutcome::from(decision));
                    }
                    continue;
                }
                let outcome = if header.is_transactional() {
                    TxnOutcome::Open
                } else {
                    TxnOutcome::Committed
                };
                for record in records(&batch) {
                    let record =
                        record.map_err(|error| ClientError::Protocol(error.to_string()))?;
                    let offset = header.base_offset + Offset::from(record.offset_delta);

                    if outcome == TxnOutcome::Open {
                        open.entry(producer_id).or_default().push(found.len());
                    }
                    found.push(ScannedRecord {
                        partition: partition.clone(),
                        offset,
                        record,
                        outcome,
                        is_transactional: header.is_transactional(),
                        producer_id,
                    });
                }
            }
            if offset == before {
                return Ok(found);
            }
        }
    }

    /// Fetches the committed offsets of the given groups.
    pub(crate) async fn offsets(
        &mut self,
        groups: &BTreeSet<String>,
    ) -> Result<GroupOffsets, ClientError> {
        self.client.wait_for_markers().await;
        let mut offsets = GroupOffsets::new();
        for name in groups {
            let group = OffsetFetchRequestGroup::default()
                .with_group_id(KafkaString::from(name.clone()))
                .with_member_epoch(-1)
                .with_topics(None);
            let data = OffsetFetchRequestData::default().with_groups(vec![group]);
            let request = Request::OffsetFetch(data);
            let coordinator = Target::GroupCoordinator(name.clone());
            let response = self.client.call(&coordinator, OFFSET_FETCH_VERSION, &request).await?;
            let Response::OffsetFetch(response) = response else {
                return Err(unexpected(&response));
            };
            response.groups.iter().try_for_each(|group| check(group.error_code))?;
            let topics = response.groups.into_iter().flat_map(|group| group.topics);
            let committed = topics.flat_map(|topic| {
                let name = topic.name.to_string();
                topic.partitions.into_iter().map(move |partition| {
                    let of = TopicPartition::new(&*name, partition.partition_index);
                    (of, partition.committed_offset)
                })
            });
            offsets.insert(name.clone(), committed.collect());
        }
        Ok(offsets)
    }
}

impl From<TxnDecision> for TxnOutcome {
    fn from(decision: TxnDecision) -> Self {
        match decision {
            TxnDecision::Commit => Self::Committed,
            TxnDecision::Abort => Self::Aborted,
        }
    }
}
