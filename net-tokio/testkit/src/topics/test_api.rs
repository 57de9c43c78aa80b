//! The operations that the test kits offer, so that a test needs no Kafka client for its set-up.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::Instant;
use verdict_client::ClientError;

use super::read::{ScannedRecord, TopicReader, TxnOutcome, first_unconsumed};
use super::record_json::TestRecord;
use super::write::{TopicWriter, WriteError};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The failure of an operation on a topic.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TopicError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Write(#[from] WriteError),
    #[error("topic {0} does not exist")]
    UnknownTopic(String),
    #[error("topic {0} has no records to consume")]
    Empty(String),
    #[error("group {group} has not consumed offset {offset} of {partition} after {} ms", .waited.as_millis())]
    NotConsumed { group: String, partition: String, offset: i64, waited: Duration },
}

pub(crate) async fn create_topic(
    broker: SocketAddr,
    topic: &str,
    partitions: i32,
    configs: &BTreeMap<String, String>,
) -> Result<(), TopicError> {
    Ok(TopicWriter::connect(broker).await?.create_topic(topic, partitions, configs).await?)
}

async fn partition_count(reader: &mut TopicReader, topic: &str) -> Result<i32, TopicError> {
    reader.topics().await?.remove(topic).ok_or_else(|| TopicError::UnknownTopic(topic.to_owned()))
}

pub(crate) async fn produce(
    broker: SocketAddr,
    topic: &str,
    records: &[TestRecord],
) -> Result<(), TopicError> {
    let partitions = partition_count(&mut TopicReader::connect(broker).await?, topic).await?;
    let mut writer = TopicWriter::connect(broker).await?;
    for (partition, records) in TopicWriter::partition(topic, partitions, records)? {
        writer.produce(&partition, &records, None).await?;
    }
    Ok(())
}

/// Returns the records that a `read_committed` consumer can read, by partition and offset.
pub(crate) async fn read(
    broker: SocketAddr,
    topic: &str,
) -> Result<Vec<ScannedRecord>, TopicError> {
    let mut reader = TopicReader::connect(broker).await?;
    partition_count(&mut reader, topic).await?;
    let mut records = reader.records(&[topic.to_owned()]).await?;
    let mut unstable = BTreeSet::new();
    records.retain(|found| {
        if found.outcome == TxnOutcome::Open {
            unstable.insert(found.partition.partition);
        }
        found.is_committed() && !unstable.contains(&found.partition.partition)
    });
    Ok(records)
}

/// Waits until a group's committed offsets are past all records that are committed now.
pub(crate) async fn wait_until_consumed(
    broker: SocketAddr,
    group: &str,
    topic: &str,
    timeout: Duration,
) -> Result<(), TopicError> {
    let deadline = Instant::now() + timeout;
    let mut reader = TopicReader::connect(broker).await?;
    partition_count(&mut reader, topic).await?;
    let records = reader.records(&[topic.to_owned()]).await?;
    let groups = BTreeSet::from([group.to_owned()]);
    let mut pending = first_unconsumed(&records, &BTreeMap::new())
        .ok_or_else(|| TopicError::Empty(topic.to_owned()))?;
    loop {
        // An error is transient: the group does not exist yet, or a fault has stopped the broker.
        if let Ok(mut offsets) = reader.offsets(&groups).await {
            match first_unconsumed(&records, &offsets.remove(group).unwrap_or_default()) {
                Some(record) => pending = record,
                None => return Ok(()),
            }
        }
        if Instant::now() >= deadline {
            let (partition, offset) = (pending.partition.to_string(), pending.offset);
            return Err(TopicError::NotConsumed {
                group: group.to_owned(),
                partition,
                offset,
                waited: timeout,
            });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
