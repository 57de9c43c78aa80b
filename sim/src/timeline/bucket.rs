//! Adds the bucket's swimlane to the timeline: the brokers' requests and the bucket's responses.

use verdict_collections::ChunkMap;
use verdict_core::cluster::{BucketOp, BucketOutcome, BucketTicket};
use verdict_page::{LaneId, StepId, StepKind};

use super::{BrokerIncarnation, TimelineBuilder};

/// The bucket's swimlane, which is created by the first request.
#[derive(Clone, Debug, Default)]
pub(super) struct BucketLane {
    lane: Option<LaneId>,
    operations: ChunkMap<(BrokerIncarnation, BucketTicket), BucketOperation>,
}

#[derive(Clone, Copy, Debug)]
struct BucketOperation {
    method: &'static str,
    /// The request, or the response once it has been sent.
    latest: StepId,
}

/// Returns the name of an operation in the S3 API.
pub(crate) const fn method(op: &BucketOp) -> &'static str {
    match op {
        BucketOp::Create { .. } => "PUT",
        BucketOp::Get { .. } | BucketOp::Read { .. } => "GET",
        BucketOp::List { .. } => "LIST",
        BucketOp::Delete { .. } => "DELETE",
    }
}

/// Returns whether an operation changes the bucket. The others are mostly polls.
pub(crate) const fn is_write(op: &BucketOp) -> bool {
    matches!(op, BucketOp::Create { .. } | BucketOp::Delete { .. })
}

pub(crate) fn outcome_text(outcome: &BucketOutcome) -> String {
    match outcome {
        BucketOutcome::Done => "ok".to_owned(),
        BucketOutcome::Exists => "the object already exists".to_owned(),
        BucketOutcome::Absent => "not found".to_owned(),
        BucketOutcome::Bytes(bytes) => format!("{} bytes", bytes.len()),
        BucketOutcome::Keys(keys) => format!("{} keys", keys.len()),
    }
}

impl TimelineBuilder {
    /// Adds a request to the bucket. `arrives_us` is `None` if the request is lost.
    pub(crate) fn bucket_request(
        &mut self,
        now_us: u64,
        sender: BrokerIncarnation,
        ticket: BucketTicket,
        op: &BucketOp,
        arrives_us: Option<u64>,
    ) {
        let about = "the object store that holds the logs and the cluster metadata";
        let lane = *self.bucket.lane.get_or_insert_with(|| self.timeline.bucket_lane(about));
        let broker = self.brokers[sender.broker];
        let method = method(op);
        let text = format!("{method} {}", op.key());
        let step = self.timeline.send(now_us, broker, lane, StepKind::Request, text);
        self.timeline.steps[step].is_minor = !is_write(op);
        self.bucket.operations.insert((sender, ticket), BucketOperation { method, latest: step });
        self.set_bucket_arrival(sender, ticket, arrives_us);
    }

    /// Adds the bucket's response. `arrives_us` is `None` if the response is lost.
    pub(crate) fn bucket_response(
        &mut self,
        now_us: u64,
        sender: BrokerIncarnation,
        ticket: BucketTicket,
        outcome: &BucketOutcome,
        arrives_us: Option<u64>,
    ) {
        self.set_bucket_arrival(sender, ticket, Some(now_us));
        let operation = self.bucket.operations.get_mut(&(sender, ticket));
        let (Some(lane), Some(operation)) = (self.bucket.lane, operation) else { return };
        let is_rejected = *outcome == BucketOutcome::Exists;
        let kind = if is_rejected { StepKind::Refused } else { StepKind::Answer };
        let text = format!("{}: {}", operation.method, outcome_text(outcome));
        let step = self.timeline.send(now_us, lane, self.brokers[sender.broker], kind, text);
        let request = core::mem::replace(&mut operation.latest, step);
        self.timeline.steps[step].answer_to = Some(request);
        self.timeline.steps[step].detail = self.timeline.steps[request].text.clone();
        self.timeline.steps[step].is_minor = self.timeline.steps[request].is_minor;
        self.set_bucket_arrival(sender, ticket, arrives_us);
    }

    /// Sets the arrival time of the latest message of an operation, or marks the message as lost.
    pub(crate) fn set_bucket_arrival(
        &mut self,
        sender: BrokerIncarnation,
        ticket: BucketTicket,
        arrives_us: Option<u64>,
    ) {
        let Some(&operation) = self.bucket.operations.get(&(sender, ticket)) else { return };
        match arrives_us {
            Some(at_us) => self.mark_step_arrived(at_us, operation.latest),
            None => self.mark_step_lost(operation.latest),
        }
    }
}
