//! A consumer that reads only batch headers.

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::FetchRequestData;
use kacrab_protocol::generated::fetch_request::{FetchPartition, FetchTopic};
use verdict_core::types::IsolationLevel;
use verdict_core::wire::Request;

use crate::connection::{BlockingConnection, ConnectionError};
use crate::fetch_stream::{FETCH_VERSION, read_fetch_response};

/// The parameters of a Fetch request.
#[derive(Clone, Copy, Debug)]
pub(super) struct FetchOptions {
    pub(super) isolation: IsolationLevel,
    /// The maximum time to wait for data, in milliseconds.
    pub(super) max_wait_ms: i32,
    /// The size limits for one partition and for the whole response.
    pub(super) partition_max_bytes: i32,
    pub(super) max_bytes: i32,
}

impl FetchOptions {
    /// Returns the defaults of Apache Kafka's consumer.
    pub(super) const fn kafka_defaults(isolation: IsolationLevel) -> Self {
        Self { isolation, max_wait_ms: 500, partition_max_bytes: 1 << 20, max_bytes: 50 << 20 }
    }
}

/// The amount of data in a Fetch response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct FetchCounts {
    pub(super) batches: u64,
    pub(super) records: u64,
    pub(super) bytes: u64,
}

/// A consumer and its positions.
pub(super) struct BenchConsumer {
    connection: BlockingConnection,
    topic: String,
    /// The next offset of each partition.
    offsets: Vec<(i32, i64)>,
    options: FetchOptions,
}

impl BenchConsumer {
    /// Creates a consumer at offset 0 of each partition.
    pub(super) fn new(
        mut connection: BlockingConnection,
        topic: &str,
        partitions: impl Iterator<Item = i32>,
        options: FetchOptions,
    ) -> Self {
        connection.expect_large();
        let mut offsets: Vec<_> = partitions.map(|partition| (partition, 0)).collect();
        offsets.sort_unstable();
        Self { connection, topic: topic.to_owned(), offsets, options }
    }

    /// Resets all positions to offset 0.
    pub(super) fn rewind(&mut self) {
        for (_, offset) in &mut self.offsets {
            *offset = 0;
        }
    }

    /// Returns the next offset of each partition.
    pub(super) fn offsets(&self) -> &[(i32, i64)] {
        &self.offsets
    }

    /// Fetches once and advances the positions. Control batches count only towards the bytes.
    pub(super) fn fetch(&mut self) -> Result<FetchCounts, ConnectionError> {
        self.connection.send_request(FETCH_VERSION, &Request::Fetch(self.request()))?;
        let mut counts = FetchCounts::default();
        let offsets = &mut self.offsets;
        read_fetch_response(&mut self.connection, |partition, header| {
            let position = offsets.binary_search_by_key(&partition, |(index, _)| *index);
            let (_, offset) = &mut offsets[position.map_err(|_| ConnectionError::Unexpected)?];
            let next = header.last_offset() + 1;
            // A batch may start before the requested offset.
            if next > *offset {
                *offset = next;
                counts.bytes += header.size() as u64;
                if !header.is_control() {
                    counts.batches += 1;
                    counts.records += u64::try_from(header.record_count).unwrap_or(0);
                }
            }
            Ok(())
        })?;
        Ok(counts)
    }

    fn request(&self) -> FetchRequestData {
        let partitions = self.offsets.iter().map(|(index, offset)| {
            FetchPartition::default()
                .with_partition(*index)
                .with_current_leader_epoch(-1)
                .with_fetch_offset(*offset)
                .with_last_fetched_epoch(-1)
                .with_log_start_offset(-1)
                .with_partition_max_bytes(self.options.partition_max_bytes)
        });
        let topic = FetchTopic::default()
            .with_topic(KafkaString::from(self.topic.clone()))
            .with_partitions(partitions.collect());
        FetchRequestData::default()
            .with_replica_id(-1)
            .with_max_wait_ms(self.options.max_wait_ms)
            .with_min_bytes(1)
            .with_max_bytes(self.options.max_bytes)
            .with_isolation_level(i8::from(self.options.isolation == IsolationLevel::ReadCommitted))
            .with_session_epoch(-1)
            .with_topics(vec![topic])
    }
}
