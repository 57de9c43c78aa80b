//! Builds Fetch requests and parses their responses.

use bytes::{Bytes, BytesMut};
use kacrab_protocol::generated as k;
use verdict_core::wire::{Request, Response};

use crate::history::{Event, ObservedFetch, PartitionNumber, parse_batches};
use crate::oracles::HarnessCheck;
use crate::requests::{fetch_data, fetch_partition, topic_name};

/// Builds a Fetch request for one partition, without a session.
pub(crate) fn fetch(
    part: PartitionNumber,
    from: i64,
    committed: bool,
    wait_ms: i32,
    max: i32,
) -> Request {
    fetch_in_session(0, -1, &[(part, from, -1)], &[], committed, wait_ms, max)
}

/// Builds a Fetch request in a session. Each entry of `wanted` is a partition, a fetch offset and
/// the last fetched leader epoch (-1 if unknown). `forgotten` lists the partitions to remove from
/// the session. A session ID and epoch (KIP-227) of 0 and -1 mean no session, and 0 and 0 request a
/// new one.
pub(crate) fn fetch_in_session(
    session_id: i32,
    session_epoch: i32,
    wanted: &[(PartitionNumber, i64, i32)],
    forgotten: &[PartitionNumber],
    committed: bool,
    wait_ms: i32,
    max: i32,
) -> Request {
    let partition = |&(part, from, last_fetched_epoch): &(PartitionNumber, i64, i32)| {
        k::fetch_request::FetchPartition {
            last_fetched_epoch,
            ..fetch_partition(part.into(), from, max)
        }
    };
    let topic =
        (!wanted.is_empty()).then(|| (topic_name(), wanted.iter().map(partition).collect()));
    let left = k::fetch_request::ForgottenTopic {
        topic: topic_name(),
        partitions: forgotten.iter().map(|&part| i32::from(part)).collect(),
        ..Default::default()
    };
    Request::Fetch(k::FetchRequestData {
        max_wait_ms: wait_ms,
        min_bytes: 1,
        session_id,
        session_epoch,
        forgotten_topics_data: if forgotten.is_empty() { Vec::new() } else { vec![left] },
        ..fetch_data(committed.into(), max, topic)
    })
}

/// One partition of a response.
pub(crate) struct FetchedPartition {
    pub(crate) part: PartitionNumber,
    pub(crate) code: i16,
    /// `None` if the batches are malformed.
    pub(crate) fetched: Option<ObservedFetch>,
}

/// Converts all partitions of a Fetch response to their form in the history. `from` returns the
/// fetch offset of a partition.
pub(crate) fn read_fetches(
    response: &Response,
    from: impl Fn(PartitionNumber) -> i64,
    committed: bool,
    asked_us: u64,
) -> Vec<FetchedPartition> {
    let Response::Fetch(fetch_response) = response else { return Vec::new() };
    let mut all = Vec::new();
    for (topic, topic_records) in fetch_response.data.responses.iter().zip(&fetch_response.records)
    {
        for (data, parts) in topic.partitions.iter().zip(topic_records) {
            let bytes = match parts.as_slice() {
                [one] => one.clone(),
                parts => {
                    let mut all = BytesMut::with_capacity(parts.iter().map(Bytes::len).sum());
                    parts.iter().for_each(|part| all.extend_from_slice(part));
                    all.freeze()
                }
            };
            let part = data.partition_index as PartitionNumber;
            let aborted = data.aborted_transactions.as_deref().unwrap_or(&[]);
            let fetched = parse_batches(bytes).map(|batches| ObservedFetch {
                part,
                committed,
                from: from(part),
                asked_us,
                high_watermark: data.high_watermark,
                last_stable: data.last_stable_offset,
                log_start: data.log_start_offset,
                aborted: aborted.iter().map(|txn| (txn.producer_id, txn.first_offset)).collect(),
                batches,
                is_final: false,
                broker: 0,
            });
            all.push(FetchedPartition { part, code: data.error_code, fetched });
        }
    }
    all
}

/// Returns the violation for a response that a consumer cannot parse. No corruption excuses it.
pub(crate) fn malformed_batches(part: PartitionNumber) -> Event {
    HarnessCheck::READS.failed(&format!("a Fetch returned malformed batches of partition {part}"))
}

/// Converts a single-partition Fetch response to its form in the history. Returns `Err` if the
/// batches are malformed.
pub(crate) fn read_fetch(
    response: &Response,
    from: i64,
    committed: bool,
    asked_us: u64,
) -> Result<Option<ObservedFetch>, ()> {
    match read_fetches(response, |_| from, committed, asked_us).pop() {
        None => Ok(None),
        Some(result) => result.fetched.map(Some).ok_or(()),
    }
}

/// Returns the broker to which a single-partition Fetch response sends the consumer.
pub(crate) fn preferred_read_replica(response: &Response) -> Option<i32> {
    let Response::Fetch(response) = response else { return None };
    let partition = response.data.responses.first()?.partitions.first()?;
    Some(partition.preferred_read_replica).filter(|node| *node >= 0)
}
