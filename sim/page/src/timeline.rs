//! The data model of a timeline: lanes, steps, offsets and violations.

use serde::Serialize;

use crate::locate::first_related_step;

/// An index into [`Timeline::lanes`].
pub type LaneId = usize;
/// An index into [`Timeline::steps`].
pub type StepId = usize;

/// The name that distinguishes the bucket's lane from those of the brokers. `story.js` matches it.
/// [`LaneKind`] is exhaustive, so a new variant would break programs that match on it.
const BUCKET_LANE_NAME: &str = "bucket";

/// The timeline of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Timeline {
    /// A one-sentence description of the run.
    pub title: String,
    /// Additional information as name and value pairs, such as the command that reproduces the run.
    pub facts: Vec<(String, String)>,
    /// The participants. They are grouped by kind and keep this order within a kind. A lane without
    /// steps or offsets is omitted.
    pub lanes: Vec<Lane>,
    /// The events. The page sorts them by time, and steps with the same time keep this order.
    pub steps: Vec<TimelineStep>,
    /// The offsets of the partitions, with one entry per change.
    pub offsets: Vec<PartitionOffsets>,
    /// The violations. The page opens at the first one.
    pub findings: Vec<TimelineViolation>,
    /// Whether the run is still in progress, so that the absence of violations says nothing.
    pub is_unfinished: bool,
}

/// A participant in the run, shown as one column.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Lane {
    /// The kind of participant.
    pub kind: LaneKind,
    /// A name that is short enough for a column header.
    pub name: String,
    /// A short description. May be empty.
    pub about: String,
}

/// The kind of participant that a lane shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum LaneKind {
    /// A producer, a consumer or a tool.
    Client,
    /// A broker.
    Broker,
    /// A transaction coordinator.
    Coordinator,
    /// A partition.
    Partition,
}

/// An event in the timeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimelineStep {
    /// The time of the event, or the send time of a message, in microseconds since the start of the
    /// run.
    pub at_us: u64,
    /// The lane of the event, or the sender of a message.
    pub lane: LaneId,
    /// The kind of step.
    pub kind: StepKind,
    /// For a message, its destination and delivery status.
    pub trip: Option<MessageDelivery>,
    /// A one-line description. Always refer to numbered objects in the form `record 7` or
    /// `transaction 3`, because a violation links to the first step that mentions the same object.
    pub text: String,
    /// Details that are shown when the step is selected. May be empty or have several lines.
    pub detail: String,
    /// For a response, its request.
    pub answer_to: Option<StepId>,
    /// Whether this is a routine step, such as an empty poll. Routine steps are hidden by default.
    pub is_minor: bool,
}

/// The kind of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum StepKind {
    /// A request.
    Request,
    /// A successful response.
    Answer,
    /// An error response.
    Refused,
    /// A transaction marker that a coordinator sends to a partition.
    Marker,
    /// A local event on one lane.
    Note,
    /// A fault other than a crash, such as a pause, a clock jump or a failed write.
    Fault,
    /// A broker or a client crashes.
    Crash,
    /// A broker or a client is running again.
    Ready,
    /// The run enters its next phase. The lane is ignored.
    Part,
}

/// The destination and delivery status of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageDelivery {
    /// The receiving lane.
    pub to: LaneId,
    /// The delivery status.
    pub fate: DeliveryStatus,
}

/// The delivery status of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryStatus {
    /// The message never arrived.
    Lost,
    /// The message arrived at this time, in microseconds.
    Arrived(u64),
    /// The message arrived at this time, in microseconds, after a significant delay.
    Late(u64),
}

/// The offsets of a partition from a given time on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionOffsets {
    /// The time of the change, in microseconds.
    pub at_us: u64,
    /// The partition.
    pub lane: LaneId,
    /// The last stable offset, up to which read_committed consumers may read.
    pub last_stable: i64,
    /// The log end offset.
    pub end: i64,
}

/// A violation to show on the page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimelineViolation {
    /// The check that reported it, for example the oracle `O1`.
    pub by: String,
    /// A description of the violation.
    pub what: String,
    /// The step at which it began, if known.
    pub began: Option<StepId>,
}

impl Timeline {
    /// Creates an empty timeline.
    #[must_use]
    pub fn new(title: impl Into<String>) -> Self {
        Self { title: title.into(), ..Self::default() }
    }

    /// Adds a participant.
    pub fn lane(&mut self, kind: LaneKind, name: impl Into<String>, about: &str) -> LaneId {
        self.lanes.push(Lane { kind, name: name.into(), about: about.to_owned() });
        self.lanes.len() - 1
    }

    /// Adds the lane of the bucket that the brokers share. The page shows it after the brokers.
    pub fn bucket_lane(&mut self, about: &str) -> LaneId {
        self.lane(LaneKind::Broker, BUCKET_LANE_NAME, about)
    }

    /// Adds a local event to one lane.
    pub fn note(
        &mut self,
        at_us: u64,
        lane: LaneId,
        kind: StepKind,
        text: impl Into<String>,
    ) -> StepId {
        self.steps.push(TimelineStep {
            at_us,
            lane,
            kind,
            trip: None,
            text: text.into(),
            detail: String::new(),
            answer_to: None,
            is_minor: false,
        });
        self.steps.len() - 1
    }

    /// Adds a message. It is shown as lost unless its arrival is recorded.
    pub fn send(
        &mut self,
        at_us: u64,
        from: LaneId,
        to: LaneId,
        kind: StepKind,
        text: impl Into<String>,
    ) -> StepId {
        let step = self.note(at_us, from, kind, text);
        self.steps[step].trip = Some(MessageDelivery { to, fate: DeliveryStatus::Lost });
        step
    }

    /// Records the arrival of a message.
    pub fn arrive(&mut self, step: StepId, at_us: u64) {
        self.set_delivery_status(step, DeliveryStatus::Arrived(at_us));
    }

    /// Records the arrival of a significantly delayed message.
    pub fn arrive_late(&mut self, step: StepId, at_us: u64) {
        self.set_delivery_status(step, DeliveryStatus::Late(at_us));
    }

    fn set_delivery_status(&mut self, step: StepId, fate: DeliveryStatus) {
        if let Some(trip) = self.steps.get_mut(step).and_then(|step| step.trip.as_mut()) {
            trip.fate = fate;
        }
    }

    /// Adds a violation and links it to the first step that mentions the same record or
    /// transaction. Call this after adding all steps.
    pub fn add_violation(&mut self, by: impl Into<String>, what: impl Into<String>) {
        let what = what.into();
        let began = first_related_step(&self.steps, &what);
        self.findings.push(TimelineViolation { by: by.into(), what, began });
    }
}
