//! Reads topics to the log end offset and determines the outcome of each record's transaction.

use std::collections::{BTreeMap, BTreeSet};

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::OffsetFetchRequestData;
use kacrab_protocol::generated::offset_fetch_request::OffsetFetchRequestGroup;
use verdict_client::consumer::ClusterReader;
use verdict_client::{Client, ClientError, ClientSecurity};
use verdict_core::batch::{batches, parse_marker, records};
use verdict_core::types::{Offset, TopicPartition, TxnDecision};
use verdict_core::wire::{Request, Response};

use super::MatchKey;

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
    /// The match key, or `None` if the record lacks it.
    pub(crate) match_key: Option<String>,
    pub(crate) outcome: TxnOutcome,
    /// The producer id and epoch, or -1 for a non-idempotent producer.
    pub(crate) producer: (i64, i16),
}

/// Committed offsets by group and partition.
pub(crate) type GroupOffsets = BTreeMap<String, BTreeMap<TopicPartition, Offset>>;

/// A client that reads the records and committed offsets for the check.
pub(crate) struct TopicReader {
    source: ClusterReader,
    address: String,
    client_id: &'static str,
}

impl TopicReader {
    pub(crate) async fn connect(
        address: &str,
        client_id: &'static str,
    ) -> Result<Self, ClientError> {
        let source = ClusterReader::connect(address, &ClientSecurity::default(), client_id).await?;
        Ok(Self { source, address: address.to_owned(), client_id })
    }

    /// Reads all records of the given topics. A topic that does not exist is treated as empty.
    pub(crate) async fn records(
        &mut self,
        topics: &[String],
        by: &MatchKey,
    ) -> Result<Vec<ScannedRecord>, ClientError> {
        let overview = self.source.metadata().await?;
        let mut found = Vec::new();
        for (partition, metadata) in &overview.partitions {
            if topics.iter().any(|topic| *topic == partition.topic.as_str()) {
                found.extend(self.partition(metadata.leader, partition, by).await?);
            }
        }
        Ok(found)
    }

    async fn partition(
        &mut self,
        leader: i32,
        partition: &TopicPartition,
        by: &MatchKey,
    ) -> Result<Vec<ScannedRecord>, ClientError> {
        let mut offset = self.source.log_start(leader, partition).await?;
        let mut found: Vec<ScannedRecord> = Vec::new();
        let mut open: BTreeMap<i64, Vec<usize>> = BTreeMap::new();
        loop {
            let positions = [(partition.clone(), offset)];
            let fetched = self.source.fetch(leader, &positions, 0).await?;
            let Some(fetched) = fetched.into_iter().next() else { return Ok(found) };
            if fetched.error_code != 0 {
                return Err(ClientError::Refused(fetched.error_code.into()));
            }
            let before = offset;
            for batch in batches(fetched.batches) {
                let batch = batch.map_err(|error| ClientError::Protocol(error.to_string()))?;
                let header = *batch.header();
                offset = header.last_offset() + 1;
                let producer = (header.producer_id, header.producer_epoch);
                if header.is_control() {
                    let ended = open.remove(&producer.0).unwrap_or_default();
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
                    let (partition, name) = (partition.clone(), by.extract(&record));
                    if outcome == TxnOutcome::Open {
                        open.entry(producer.0).or_default().push(found.len());
                    }
                    found.push(ScannedRecord {
                        partition,
                        offset,
                        match_key: name,
                        outcome,
                        producer,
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
        let mut client = Client::connect(&self.address, self.client_id).await?;
        let mut offsets = GroupOffsets::new();
        for name in groups {
            let group = OffsetFetchRequestGroup::default()
                .with_group_id(KafkaString::from(name.clone()))
                .with_member_epoch(-1)
                .with_topics(None);
            let data = OffsetFetchRequestData::default().with_groups(vec![group]);
            let request = Request::OffsetFetch(data);
            let response = client.call(OFFSET_FETCH_VERSION, &request).await?;
            let Response::OffsetFetch(response) = response else { continue };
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
