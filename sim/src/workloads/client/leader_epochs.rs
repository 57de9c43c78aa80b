//! OffsetForLeaderEpoch, which returns the end offset of a leader epoch. Consumers use it to detect
//! log truncation.

use kacrab_protocol::generated::offset_for_leader_epoch_request as asked;
use verdict_core::wire::{Request, Response};

use crate::history::{Event, PartitionNumber};
use crate::requests::topic_name;

/// Builds a request for the end offsets of the given leader epochs.
pub(crate) fn epoch_ends(part: PartitionNumber, epochs: &[i32]) -> Request {
    let partition = |&leader_epoch: &i32| asked::OffsetForLeaderPartition {
        partition: i32::from(part),
        current_leader_epoch: -1,
        leader_epoch,
        ..Default::default()
    };
    let topic = asked::OffsetForLeaderTopic {
        topic: topic_name(),
        partitions: epochs.iter().map(partition).collect(),
        ..Default::default()
    };
    Request::OffsetForLeaderEpoch(asked::OffsetForLeaderEpochRequestData {
        replica_id: -1,
        topics: vec![topic],
        ..Default::default()
    })
}

/// Converts a response to history events, in request order. `log_start` is the log start offset
/// that was looked up after the response.
pub(crate) fn epoch_end_events<'a>(
    response: &'a Response,
    part: PartitionNumber,
    epochs: &'a [i32],
    log_start: i64,
) -> impl Iterator<Item = Event> + 'a {
    let topics = match response {
        Response::OffsetForLeaderEpoch(data) => data.topics.as_slice(),
        _ => &[],
    };
    let results = topics.iter().flat_map(|topic| &topic.partitions);
    epochs.iter().zip(results).map(move |(&asked, result)| Event::LeaderEpochEnded {
        part,
        asked,
        epoch: result.leader_epoch,
        end: result.end_offset,
        log_start,
    })
}
