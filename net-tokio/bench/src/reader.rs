//! A consumer of some partitions that looks at batch headers and at nothing in them.

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::FetchRequestData;
use kacrab_protocol::generated::fetch_request::{FetchPartition, FetchTopic};
use verdict_core::types::Isolation;
use verdict_core::wire::Request;

use crate::connection::{Link, LinkError};
use crate::fetch_stream::{FETCH_VERSION, read_fetched};

/// How an answer is asked for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wish {
    pub(super) isolation: Isolation,
    /// How long to wait for a first byte, in ms.
    pub(super) max_wait_ms: i32,
    /// Bytes of one partition, and of the whole answer.
    pub(super) partition_max_bytes: i32,
    pub(super) max_bytes: i32,
}

impl Wish {
    /// As Apache Kafka's consumer asks.
    pub(super) const fn usual(isolation: Isolation) -> Self {
        Self { isolation, max_wait_ms: 500, partition_max_bytes: 1 << 20, max_bytes: 50 << 20 }
    }
}

/// What an answer held.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Got {
    pub(super) batches: u64,
    pub(super) records: u64,
    pub(super) bytes: u64,
}

/// A consumer and where it is.
pub(super) struct Reader {
    link: Link,
    topic: String,
    /// Next offset of each partition.
    offsets: Vec<(i32, i64)>,
    wish: Wish,
}

impl Reader {
    /// A consumer at the start of each of these partitions.
    pub(super) fn new(
        mut link: Link,
        topic: &str,
        partitions: impl Iterator<Item = i32>,
        wish: Wish,
    ) -> Self {
        link.expect_large();
        let offsets = partitions.map(|partition| (partition, 0)).collect();
        Self { link, topic: topic.to_owned(), offsets, wish }
    }

    /// Goes back to the start.
    pub(super) fn rewind(&mut self) {
        for (_, offset) in &mut self.offsets {
            *offset = 0;
        }
    }

    /// Next offset of each partition.
    pub(super) fn offsets(&self) -> &[(i32, i64)] {
        &self.offsets
    }

    /// One fetch, and on behind what it brought. Control batches are not counted.
    pub(super) fn fetch(&mut self) -> Result<Got, LinkError> {
        self.link.post(FETCH_VERSION, &Request::Fetch(self.request()))?;
        let (mut got, offsets) = (Got::default(), &mut self.offsets);
        read_fetched(&mut self.link, |partition, header| {
            let position = offsets.iter_mut().find(|(index, _)| *index == partition);
            let (_, offset) = position.ok_or(LinkError::Unexpected)?;
            let next = header.last_offset() + 1;
            // A batch may have begun before what was asked for.
            if next > *offset {
                *offset = next;
                got.bytes += header.size() as u64;
                if !header.is_control() {
                    got.batches += 1;
                    got.records += u64::try_from(header.record_count).unwrap_or(0);
                }
            }
            Ok(())
        })?;
        Ok(got)
    }

    fn request(&self) -> FetchRequestData {
        let partitions = self.offsets.iter().map(|(index, offset)| {
            FetchPartition::default()
                .with_partition(*index)
                .with_current_leader_epoch(-1)
                .with_fetch_offset(*offset)
                .with_last_fetched_epoch(-1)
                .with_log_start_offset(-1)
                .with_partition_max_bytes(self.wish.partition_max_bytes)
        });
        let topic = FetchTopic::default()
            .with_topic(KafkaString::from(self.topic.clone()))
            .with_partitions(partitions.collect());
        FetchRequestData::default()
            .with_replica_id(-1)
            .with_max_wait_ms(self.wish.max_wait_ms)
            .with_min_bytes(1)
            .with_max_bytes(self.wish.max_bytes)
            .with_isolation_level(i8::from(self.wish.isolation == Isolation::ReadCommitted))
            .with_session_epoch(-1)
            .with_topics(vec![topic])
    }
}
