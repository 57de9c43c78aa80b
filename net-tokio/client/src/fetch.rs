//! Fetches from one partition and returns the result in the form that the oracles check.

use bytes::{Bytes, BytesMut};
use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::fetch_request::{FetchPartition, FetchRequestData, FetchTopic};
use verdict_core::wire::{Request, Response};
use verdict_judge::history::{ObservedFetch, PartitionNumber, parse_batches};

use super::{Client, ClientError, check, unexpected};

/// The last Fetch version that identifies topics by name.
const FETCH_VERSION: i16 = 12;

/// The partition, offset and isolation level of a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchPosition {
    /// The partition.
    pub part: PartitionNumber,
    /// The fetch offset.
    pub from: i64,
    /// Whether the isolation level is `read_committed`.
    pub committed: bool,
}

impl Client {
    /// Fetches from one partition. `asked_us` is the time of the request and is copied into the
    /// result.
    ///
    /// # Errors
    /// As for [`Self::call`], and [`ClientError::Protocol`] if a batch is corrupt.
    pub async fn fetch(
        &mut self,
        topic: &str,
        position: FetchPosition,
        asked_us: u64,
    ) -> Result<ObservedFetch, ClientError> {
        let request = Request::Fetch(request(topic, position));
        let mut response = match self.call(FETCH_VERSION, &request).await? {
            Response::Fetch(response) => response,
            other => return Err(unexpected(&other)),
        };
        check(response.data.error_code)?;
        let data = response.data.responses.pop().and_then(|mut topic| topic.partitions.pop());
        let data = data.ok_or_else(|| {
            ClientError::Protocol("the Fetch response does not contain the partition".to_owned())
        })?;
        check(data.error_code)?;
        let parts = response.records.pop().and_then(|mut topic| topic.pop()).unwrap_or_default();
        let batches = parse_batches(joined(&parts)).ok_or_else(|| {
            ClientError::Protocol("the Fetch response contains a corrupt batch".to_owned())
        })?;
        let aborted = data.aborted_transactions.iter().flatten();
        Ok(ObservedFetch {
            broker: 0,
            part: position.part,
            committed: position.committed,
            from: position.from,
            asked_us,
            high_watermark: data.high_watermark,
            last_stable: data.last_stable_offset,
            log_start: data.log_start_offset,
            aborted: aborted.map(|txn| (txn.producer_id, txn.first_offset)).collect(),
            batches,
            is_final: false,
        })
    }
}

fn request(topic: &str, position: FetchPosition) -> FetchRequestData {
    let partition = FetchPartition::default()
        .with_partition(i32::from(position.part))
        .with_current_leader_epoch(-1)
        .with_fetch_offset(position.from)
        .with_last_fetched_epoch(-1)
        .with_log_start_offset(-1)
        .with_partition_max_bytes(1_048_576);
    let topic = FetchTopic::default()
        .with_topic(KafkaString::from(topic.to_owned()))
        .with_partitions(vec![partition]);
    FetchRequestData::default()
        .with_replica_id(-1)
        .with_max_wait_ms(0)
        .with_min_bytes(0)
        .with_max_bytes(8_388_608)
        .with_isolation_level(i8::from(position.committed))
        .with_session_epoch(-1)
        .with_topics(vec![topic])
}

fn joined(parts: &[Bytes]) -> Bytes {
    let mut all = BytesMut::with_capacity(parts.iter().map(Bytes::len).sum());
    parts.iter().for_each(|part| all.extend_from_slice(part));
    all.freeze()
}

/// Returns the offset after the last fetched batch, or the fetch offset if there is none.
#[must_use]
pub fn next_offset(fetch: &ObservedFetch) -> i64 {
    fetch.batches.last().map_or(fetch.from, |batch| batch.last + 1)
}
