//! Adds the bucket's swimlane to the timeline: the brokers' requests and the bucket's responses.

use verdict_collections::ChunkMap;
use verdict_core::cluster::{BucketOp, BucketOutcome, BucketTicket};
use verdict_page::{DeliveryStatus, LaneId, LaneKind, StepId, StepKind, Timeline, TimelineStep};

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

/// Returns the time at which a message arrived, unless it was lost or late.
fn timely_arrival_us(step: &TimelineStep) -> Option<u64> {
    match step.trip?.fate {
        DeliveryStatus::Arrived(at_us) => Some(at_us),
        DeliveryStatus::Lost | DeliveryStatus::Late(_) => None,
    }
}

impl BucketLane {
    /// Marks the startup of a cluster and its uneventful writes as routine.
    pub(super) fn fold(&self, timeline: &mut Timeline) {
        let Some(bucket) = self.lane else { return };
        fold_writes(timeline, bucket);
        let Timeline { lanes, steps, .. } = timeline;
        let is_of_client = |step: &TimelineStep| lanes[step.lane].kind == LaneKind::Client;
        let first = steps
            .iter()
            .position(|step| step.kind != StepKind::Part && !step.is_minor && is_of_client(step));
        let startup = steps.iter_mut().take(first.unwrap_or(0));
        for step in
            startup.take_while(|step| !matches!(step.kind, StepKind::Crash | StepKind::Fault))
        {
            step.is_minor |= step.kind != StepKind::Part
                && (step.trip.is_none() || timely_arrival_us(step).is_some());
        }
    }
}

/// Hides each write without a fault, and names a journal's in the messages that waited for it.
fn fold_writes(timeline: &mut Timeline, bucket: LaneId) {
    let mut crashes = ChunkMap::new();
    let mut sent: ChunkMap<(LaneId, u64), Vec<StepId>> = ChunkMap::new();
    for (id, step) in timeline.steps.iter().enumerate().filter(|(_, step)| !step.is_minor) {
        if step.kind == StepKind::Crash {
            crashes.insert((step.lane, step.at_us), id);
        } else if step.trip.is_some_and(|trip| trip.to != bucket) {
            sent.entry((step.lane, step.at_us)).or_default().push(id);
        }
    }
    let mut journal_owners: ChunkMap<String, LaneId> = ChunkMap::new();
    for response_id in 0..timeline.steps.len() {
        let response = &timeline.steps[response_id];
        let Some(request_id) =
            response.answer_to.filter(|_| response.lane == bucket && !response.is_minor)
        else {
            continue;
        };
        let request = timeline.steps[request_id].clone();
        let broker = request.lane;
        let journal = request.text.strip_prefix("PUT ").and_then(|key| key.split_once("/journal/"));
        let owner =
            journal.map(|(prefix, _)| *journal_owners.entry(prefix.to_owned()).or_insert(broker));
        let Some(done_us) = timely_arrival_us(&request).and(timely_arrival_us(response)) else {
            continue;
        };
        let is_fenced = journal.is_some() && response.kind == StepKind::Refused;
        if is_fenced
            || crashes
                .range((broker, request.at_us)..=(broker, done_us.max(request.at_us)))
                .next()
                .is_some()
        {
            continue;
        }
        timeline.steps[response_id].is_minor = true;
        if let Some(owner) = owner.filter(|owner| *owner != broker) {
            let text = format!("PUT: seals the journal of {}", timeline.lanes[owner].name);
            timeline.steps[request_id].text = text;
            timeline.steps[request_id].detail = request.text;
            continue;
        }
        timeline.steps[request_id].is_minor = true;
        for &id in sent.get(&(broker, done_us)).filter(|_| journal.is_some()).into_iter().flatten()
        {
            let step = &mut timeline.steps[id];
            step.text += " (after a PUT)";
            let waited = format!("It waited {} us for {}.", done_us - request.at_us, request.text);
            step.detail = format!("{}\n{waited}", step.detail).trim_start().to_owned();
        }
    }
}
