//! Delays the rejection of a write or a coordinator lookup while a partition is moving, until a retry can succeed.
//!
//! A move takes several requests to the bucket, in which a client such as Sarama would use up its retries.
//! librdkafka hangs in `send_offsets_to_transaction` after three failed lookups.
//! The response is final and has passed the [barrier](super::output_barrier), so this is as safe as a delay
//! in the network.

use alloc::collections::VecDeque;

use crate::api::ApiBroker;
use crate::cluster::Membership;
use crate::error::ErrorCode;
use crate::io::Output;
use crate::time::Timestamp;
use crate::wire::Response;

/// A delayed response also delays the later ones of its connection.
const DELAY_MS_MAX: u64 = 3_000;

#[derive(Clone, Debug)]
struct Delayed {
    output: Output,
    deadline: Timestamp,
    /// The end of the metadata after the move, which the other brokers must read.
    metadata_end: Option<u64>,
}

/// The delayed outcomes, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct DelayedRejections(VecDeque<Delayed>);

impl DelayedRejections {
    pub(super) fn push(&mut self, now: Timestamp, output: Output, broker: &ApiBroker) {
        let deadline = now.after_ms(DELAY_MS_MAX.min(broker.config.verdict_lease_ms / 2));
        self.0.push_back(Delayed { output, deadline, metadata_end: None });
    }

    pub(super) fn poll(
        &mut self,
        now: Timestamp,
        broker: &ApiBroker,
        membership: &Membership,
    ) -> Option<Output> {
        let is_due = |delayed: &mut Delayed| {
            if delayed.deadline <= now {
                return true;
            }
            !waits_for_move(&delayed.output, broker, membership)
                && membership
                    .has_propagated(*delayed.metadata_end.get_or_insert(membership.metadata_end()))
        };
        self.0.pop_front_if(is_due).map(|delayed| delayed.output)
    }

    pub(super) fn next_timeout(&self) -> Option<Timestamp> {
        self.0.front().map(|delayed| delayed.deadline)
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }
}

pub(super) fn must_delay(
    now: Timestamp,
    output: &Output,
    broker: &ApiBroker,
    membership: &Membership,
) -> bool {
    broker.config.holds_txn_requests
        && waits_for_move(output, broker, membership)
        && !membership.is_cut_off(now)
}

fn waits_for_move(output: &Output, broker: &ApiBroker, membership: &Membership) -> bool {
    let data = match output {
        Output::Respond { response: Response::Produce(data), .. } => data,
        // Before version 4, the response does not name the key, so it waits for any move.
        Output::Respond { response: Response::FindCoordinator(data), .. } => {
            let code = ErrorCode::CoordinatorNotAvailable.code();
            let has_failed =
                data.error_code == code || data.coordinators.iter().any(|it| it.error_code == code);
            return has_failed && (membership.is_writing_move() || membership.is_leaving());
        }
        // A broker that has sealed its journal closes connections instead of responding.
        Output::Disconnect { .. } => return membership.is_leaving(),
        _ => return false,
    };
    data.responses.iter().any(|topic| {
        topic.partition_responses.iter().any(|partition| {
            if partition.error_code != ErrorCode::NotLeaderOrFollower.code() {
                return false;
            }
            let meta = &broker.meta;
            let topic = meta.topic(topic.name.as_str()).or(meta.topic_by_id(topic.topic_id.into()));
            let id = topic.and_then(|topic| topic.partition_id(partition.index));
            id.is_some_and(|id| membership.is_moving(id, broker.is_loading_log(id)))
        })
    })
}
