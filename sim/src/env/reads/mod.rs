//! O29: every read of the main topic agrees with a model of its logs, and no reader starves.
//!
//! The model watches the requests and responses at the brokers, so it covers every kind of client,
//! and also the responses that the network loses. Whatever any broker has confirmed before a
//! request arrives is a lower bound for its response. The other oracles check the upper bounds.

mod fetch;
mod lookups;
#[cfg(test)]
mod tests;

use kacrab_protocol::generated as k;
use verdict_collections::ChunkMap;
use verdict_core::wire::{Request, Response};

use self::fetch::FetchSession;
use self::lookups::Lookup;
use crate::requests::TOPIC;

/// The description of a read that disagrees with the model.
type ReadResult = Result<(), String>;

/// The offsets that a partition is known to have reached.
#[derive(Clone, Copy, Debug, Default)]
struct KnownOffsets {
    start: i64,
    stable: i64,
    end: i64,
}

impl KnownOffsets {
    /// Returns the offset up to which a consumer can read.
    const fn bound(self, isolation_level: i8) -> i64 {
        if isolation_level == 1 { self.stable } else { self.end }
    }
}

#[derive(Clone, Debug)]
enum WatchedRequest {
    Produce { records: i64 },
    Fetch(Box<k::FetchRequestData>),
    ListOffsets { timestamp: i64, isolation_level: i8 },
    DeleteRecords,
}

/// A request in flight, with what was known when it arrived.
#[derive(Clone, Debug)]
pub(crate) struct PendingRead {
    request: WatchedRequest,
    known: Vec<KnownOffsets>,
    arrived_us: u64,
    /// Whether the broker is in the consumer's rack, and may therefore respond as a follower.
    pub(crate) may_lag: bool,
}

/// The circumstances in which a broker responds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ResponseContext {
    pub(crate) now_us: u64,
    /// Whether the node is handling a timer, which makes no records available.
    pub(crate) is_timeout: bool,
}

/// The model of the main topic. The default one checks nothing.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadModel {
    known: Vec<KnownOffsets>,
    pub(crate) is_compacted: bool,
    /// Whether compaction has excused a response since this was last cleared.
    pub(crate) has_excused_empty_fetch: bool,
    sessions: ChunkMap<i32, FetchSession>,
    /// The responses that can be checked only against the final logs.
    lookups: Vec<Lookup>,
    /// Whether the final read has begun. A later lookup may miss records that it returns.
    pub(crate) is_audited: bool,
    /// The age of each record whose timestamp is not the time of sending.
    pub(crate) record_ages_ms: ChunkMap<u64, i64>,
}

impl ReadModel {
    pub(crate) fn new(partitions: usize, is_compacted: bool) -> Self {
        Self { known: vec![KnownOffsets::default(); partitions], is_compacted, ..Self::default() }
    }

    /// Discards what a power loss may have undone.
    pub(crate) fn lose_power(&mut self) {
        let record_ages_ms = core::mem::take(&mut self.record_ages_ms);
        *self = Self { record_ages_ms, ..Self::new(self.known.len(), self.is_compacted) };
    }

    /// Returns what is needed to check the response, if the request concerns the main topic.
    pub(crate) fn on_request(&self, request: &Request, now_us: u64) -> Option<PendingRead> {
        let request = match request {
            _ if self.known.is_empty() => return None,
            Request::Produce(produce) => {
                let topic = produce.topics.iter().find(|topic| topic.name.as_str() == TOPIC)?;
                let header = topic.partitions.first()?.1.header()?;
                WatchedRequest::Produce { records: i64::from(header.last_offset_delta) + 1 }
            }
            Request::Fetch(fetch)
                if fetch.topics.iter().all(|topic| topic.topic.as_str() == TOPIC) =>
            {
                WatchedRequest::Fetch(Box::new(fetch.clone()))
            }
            Request::ListOffsets(list) => {
                let topic = list.topics.iter().find(|topic| topic.name.as_str() == TOPIC)?;
                let timestamp = topic.partitions.first()?.timestamp;
                WatchedRequest::ListOffsets { timestamp, isolation_level: list.isolation_level }
            }
            Request::DeleteRecords(delete) if delete.topics.first()?.name.as_str() == TOPIC => {
                WatchedRequest::DeleteRecords
            }
            _ => return None,
        };
        Some(PendingRead { request, known: self.known.clone(), arrived_us: now_us, may_lag: false })
    }

    /// Checks a response, and adds what it confirms to the model.
    pub(crate) fn on_response(
        &mut self,
        read: &PendingRead,
        response: &Response,
        context: ResponseContext,
    ) -> ReadResult {
        match (&read.request, response) {
            _ if self.known.is_empty() => {}
            (WatchedRequest::Fetch(request), Response::Fetch(response)) => {
                return self.on_fetch(read, request, response, context);
            }
            (WatchedRequest::Produce { records }, Response::Produce(response)) => {
                let partitions =
                    response.responses.iter().flat_map(|topic| &topic.partition_responses);
                for data in partitions.filter(|data| data.error_code == 0 && data.base_offset >= 0)
                {
                    let known = &mut self.known[data.index as usize];
                    known.end = known.end.max(data.base_offset + records);
                }
            }
            (WatchedRequest::DeleteRecords, Response::DeleteRecords(response)) => {
                let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
                for data in partitions.filter(|data| data.error_code == 0) {
                    let known = &mut self.known[data.partition_index as usize];
                    known.start = known.start.max(data.low_watermark);
                }
            }
            (
                &WatchedRequest::ListOffsets { timestamp, isolation_level },
                Response::ListOffsets(response),
            ) => {
                let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
                for data in partitions.filter(|data| data.error_code == 0) {
                    let known = read.known[data.partition_index as usize];
                    self.on_listed(known, timestamp, isolation_level, data, context.now_us)?;
                }
            }
            _ => return Err("the response belongs to another API".to_owned()),
        }
        Ok(())
    }
}

/// Checks that a reported offset is not below one that a broker had confirmed.
fn check_not_behind(what: &str, partition: i32, reported: i64, known: i64) -> ReadResult {
    if reported >= known {
        return Ok(());
    }
    Err(format!(
        "{what} of partition {partition} is {reported}, but it had already reached {known}"
    ))
}
