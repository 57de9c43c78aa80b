//! Creates topics and writes records, with or without a transaction.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kacrab_protocol::generated::{self as kafka, ErrorCode};
use verdict_client::routing::Target;
use verdict_client::{ClientError, check, unexpected};
use verdict_core::batch::BatchBuilder;
use verdict_core::types::TopicPartition;
use verdict_core::wire::{Request, Response, code_name, code_of};
use verdict_transport::clock::wall_ms;

use super::client::KitClient;
use super::record_json::TestRecord;

/// The records of a partition are split into about this many batches, so that consumers can stop
/// between any two records of a small input.
const BATCHES_PER_PARTITION: usize = 50;
const BATCH_BYTES_MAX: usize = 256 * 1024;
/// The default of `transaction.max.timeout.ms`.
const TRANSACTION_TIMEOUT_MS: i32 = 15 * 60 * 1_000;

/// The error for a topic that cannot be created or written to.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("failed to create topic {topic}: {reason}")]
    Create { topic: String, reason: String },
    #[error("topic {topic} has no partition {partition}")]
    NoPartition { topic: String, partition: i32 },
    #[error("failed to write to {partition}: {reason}")]
    Produce { partition: TopicPartition, reason: String },
}

/// A transaction that a [`TopicWriter`] has begun.
pub(crate) struct OpenTransaction {
    id: KafkaString,
    producer_id: i64,
    epoch: i16,
    sequences: BTreeMap<TopicPartition, i32>,
}

/// A client that prepares the topics of a test.
pub(crate) struct TopicWriter {
    client: KitClient,
}

fn text(text: &str) -> KafkaString {
    KafkaString::from(text.to_owned())
}

impl TopicWriter {
    pub(crate) async fn connect(broker: SocketAddr) -> Result<Self, ClientError> {
        Ok(Self { client: KitClient::connect(broker).await? })
    }

    pub(crate) async fn create_topic(
        &mut self,
        topic: &str,
        partitions: i32,
        configs: &BTreeMap<String, String>,
    ) -> Result<(), WriteError> {
        let configs = configs.iter().map(|(name, value)| {
            CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
        });
        let creatable = CreatableTopic::default()
            .with_name(text(topic))
            .with_num_partitions(partitions)
            .with_replication_factor(1)
            .with_configs(configs.collect());
        let data = kafka::CreateTopicsRequestData::default()
            .with_topics(vec![creatable])
            .with_timeout_ms(30_000);
        let response =
            self.client.call(&Target::Bootstrap, 5, &Request::CreateTopics(data)).await?;
        let Response::CreateTopics(created) = &response else {
            return Err(unexpected(&response).into());
        };
        match created.topics.iter().find(|result| result.error_code != 0) {
            None => Ok(()),
            Some(result) => {
                let message = result.error_message.as_ref().map(ToString::to_string);
                let reason = message.unwrap_or_else(|| code_name(result.error_code));
                Err(WriteError::Create { topic: topic.to_owned(), reason })
            }
        }
    }

    /// Begins a transaction. This aborts the open transaction of the id, and fences its producer.
    pub(crate) async fn begin(&mut self, id: &str) -> Result<OpenTransaction, ClientError> {
        // On a new broker, this creates the transaction log.
        let coordinator = Target::TxnCoordinator(id.to_owned());
        self.client.find_coordinator(&coordinator).await?;
        let init = kafka::InitProducerIdRequestData::default()
            .with_transactional_id(Some(text(id)))
            .with_transaction_timeout_ms(TRANSACTION_TIMEOUT_MS)
            .with_producer_id(-1)
            .with_producer_epoch(-1);
        let mut response =
            self.client.call(&coordinator, 4, &Request::InitProducerId(init.clone())).await?;
        if code_of(&response) == ErrorCode::InvalidTransactionTimeout.code() {
            // The test has lowered the broker's limit.
            let init = init.with_transaction_timeout_ms(1_000);
            response = self.client.call(&coordinator, 4, &Request::InitProducerId(init)).await?;
        }
        let Response::InitProducerId(data) = &response else { return Err(unexpected(&response)) };
        check(data.error_code)?;
        let (producer_id, epoch) = (data.producer_id, data.producer_epoch);
        Ok(OpenTransaction { id: text(id), producer_id, epoch, sequences: BTreeMap::new() })
    }

    /// Aborts a transaction, unless it has already timed out.
    pub(crate) async fn abort(&mut self, transaction: &OpenTransaction) -> Result<(), ClientError> {
        self.begin(transaction.id.as_str()).await.map(drop)
    }

    /// Assigns each record to one of the partitions of a topic.
    pub(crate) fn partition<'a>(
        topic: &str,
        partitions: i32,
        records: &'a [TestRecord],
    ) -> Result<BTreeMap<TopicPartition, Vec<&'a TestRecord>>, WriteError> {
        let mut assigned = BTreeMap::<_, Vec<_>>::new();
        for (record, position) in records.iter().zip((0..partitions).cycle()) {
            let by_key =
                record.key.as_ref().map(|key| verdict_client::partition_for_key(key, partitions));
            let partition = record.partition.or(by_key).unwrap_or(position);
            if !(0..partitions).contains(&partition) {
                return Err(WriteError::NoPartition { topic: topic.to_owned(), partition });
            }
            assigned.entry(TopicPartition::new(topic, partition)).or_default().push(record);
        }
        Ok(assigned)
    }

    /// Appends records to a partition.
    pub(crate) async fn produce(
        &mut self,
        partition: &TopicPartition,
        records: &[&TestRecord],
        mut transaction: Option<&mut OpenTransaction>,
    ) -> Result<(), WriteError> {
        let (per_batch, now_ms) = (records.len().div_ceil(BATCHES_PER_PARTITION), wall_ms());
        let mut rest = records.iter().peekable();
        while let Some(first) = rest.peek() {
            let mut batch = BatchBuilder::new(first.timestamp.unwrap_or(now_ms));
            let mut count = 0;
            while let Some(record) =
                rest.next_if(|_| count < per_batch && batch.size() < BATCH_BYTES_MAX)
            {
                batch = batch.at(record.timestamp.unwrap_or(now_ms));
                batch.push(record.key.as_deref(), record.value.as_deref(), &record.headers);
                count += 1;
            }
            let mut data =
                kafka::ProduceRequestData::default().with_acks(-1).with_timeout_ms(30_000);
            if let Some(transaction) = &mut transaction {
                let sequence = transaction.sequences.entry(partition.clone()).or_default();
                batch = batch
                    .producer(transaction.producer_id, transaction.epoch, *sequence)
                    .transactional();
                *sequence += i32::try_from(count).expect("a batch has fewer records than bytes");
                data.transactional_id = Some(transaction.id.clone());
            }
            let partition_data = kafka::PartitionProduceData::default()
                .with_index(partition.partition)
                .with_records(Some(batch.build().bytes().clone()));
            let topic_data = kafka::TopicProduceData::default()
                .with_name(text(partition.topic.as_str()))
                .with_partition_data(vec![partition_data]);
            let data = data.with_topic_data(vec![topic_data]);
            let code = code_of(&self.client.produce(partition, &data).await?);
            if code != 0 {
                return Err(WriteError::Produce {
                    partition: partition.clone(),
                    reason: code_name(code),
                });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partition_that_the_topic_lacks_is_rejected() {
        let records = [TestRecord { partition: Some(3), ..TestRecord::new("k", "v") }];
        let error = TopicWriter::partition("t", 3, &records).unwrap_err();
        assert_eq!(error.to_string(), "topic t has no partition 3");
    }
}
