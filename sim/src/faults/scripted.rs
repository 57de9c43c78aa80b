//! Faults that a scenario injects at named points. All other choices take their default.

use std::collections::VecDeque;

use verdict_core::marks::Mark;

use super::event_log::{Anchor, EventLog, LoggedEvent, ProtocolEvent};
use crate::history::{ClientId, PartitionNumber};
use crate::marks;

/// The name of the bucket operation that stands for a commit to the simulator's store, in a cluster
/// without a bucket.
pub(crate) const COMMIT: &str = "commit";

/// Returns whether an API writes records or changes a transaction.
pub(crate) fn is_write_api(api: &str) -> bool {
    matches!(
        api,
        "Produce"
            | "InitProducerId"
            | "AddPartitionsToTxn"
            | "AddOffsetsToTxn"
            | "TxnOffsetCommit"
            | "EndTxn"
            | "WriteTxnMarkers"
    )
}

/// The point at which a scripted fault fires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FaultTrigger {
    /// Immediately after the core hits a coverage mark.
    Mark(Mark),
    /// When a client sends a request of this API.
    Request {
        /// The API name, such as `EndTxn`.
        api: String,
        /// If set, matches only requests from this client.
        client: Option<ClientId>,
    },
    /// When a node responds to a request of this API.
    Response {
        /// The API name, such as `EndTxn`.
        api: String,
        /// If set, matches only responses to this client.
        client: Option<ClientId>,
    },
    /// When a node submits a file operation of this kind.
    Disk {
        /// The operation's name, such as `WriteSync`.
        op: String,
        /// Matches only paths with this prefix.
        path: String,
    },
    /// When a broker submits a bucket operation of this kind.
    Bucket {
        /// The operation's name, such as `create`.
        op: String,
        /// Matches only keys that contain this string.
        path: String,
        /// If set, matches only operations of this broker.
        member: Option<usize>,
    },
    /// When a node becomes ready.
    Ready,
    /// At a simulated time, in microseconds.
    Time(u64),
}

impl FaultTrigger {
    /// Returns whether a logged event is an occurrence of this trigger.
    pub(crate) fn matches(&self, event: &Self) -> bool {
        match (self, event) {
            (Self::Disk { op, path }, Self::Disk { op: other, path: whole }) => {
                op == other && whole.starts_with(path)
            }
            (
                Self::Bucket { op, path, member },
                Self::Bucket { op: other, path: key, member: of },
            ) => op == other && member == of && key.contains(path),
            _ => self == event,
        }
    }
}

/// The effect of a scripted fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultAction {
    /// The node crashes and restarts after the given number of microseconds.
    Crash(u64),
    /// A torn journal write: only the given number of frames (turns) become durable. The node then
    /// crashes and restarts after the given number of microseconds.
    Tear(u64, u64),
    /// The message is lost and its connection is closed.
    Drop,
    /// The message or the file operation is delayed by the given number of microseconds.
    Delay(u64),
    /// The file operation fails with an I/O error.
    DiskIo,
    /// The file operation fails because the disk is full.
    DiskNoSpace,
    /// The bucket applies the operation after the given number of microseconds, and the response is
    /// lost.
    Unheard(u64),
    /// The bucket neither applies the operation nor responds.
    Hang,
    /// The bucket applies the operation, but its response stops halfway.
    HangResponse,
    /// The bucket applies the conditional PUT but reports that the object already exists.
    Repeated,
    /// The bucket does not apply the conditional PUT and reports that the object already exists.
    Conflict,
    /// The requesting broker cannot reach the bucket for the given number of microseconds.
    Cut(u64),
    /// The client is paused for the given number of microseconds.
    PauseClient(ClientId, u64),
    /// The wall clock jumps by the given number of milliseconds.
    ClockJump(i64),
    /// A partition changes leader. The fields are the topic, the partition, the new leader, and the
    /// delay in microseconds until the other brokers are notified.
    Move(MovedTopic, i32, usize, u64),
    /// The node's disk is damaged before its next start.
    Harm(DiskDamage),
    /// The node loses power before its next output, and restarts after this many microseconds.
    PowerOff(u64),
    /// Like `PowerOff`, but only the process ends, so unsynced data survives.
    Kill(u64),
    /// The request's connection is closed, and the network keeps the request.
    Hold,
    /// A held request arrives. The first to be held has number 1.
    Release(usize),
    /// The pause of this client ends early.
    ResumeClient(ClientId),
    /// The client crashes and restarts.
    CrashClient(ClientId),
    /// A second producer with this client's transactional ID starts.
    NewInstance(ClientId),
}

/// Damage to the disk of a node that is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskDamage {
    /// The checkpoint file and its copy are deleted.
    LoseCheckpoints,
    /// A segment of a partition is deleted. The oldest segment has index 0. The index `usize::MAX`
    /// selects the first result of a compaction that has not been renamed yet.
    LoseSegment(PartitionNumber, usize),
    /// A bit is flipped in the oldest segment of a partition.
    Rot(PartitionNumber),
}

/// The index in [`DiskDamage::LoseSegment`] that selects the result of a compaction.
pub(crate) const COMPACTED_SEGMENT: usize = usize::MAX;

/// A topic whose partition leaders a scenario can change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MovedTopic {
    /// The topic that the clients use.
    Records,
    /// `__transaction_state`.
    Transactions,
    /// `__consumer_offsets`.
    Offsets,
}

impl MovedTopic {
    /// Returns the topic name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Records => crate::requests::TOPIC,
            Self::Transactions => verdict_core::types::TRANSACTION_STATE_TOPIC,
            Self::Offsets => verdict_core::types::CONSUMER_OFFSETS_TOPIC,
        }
    }
}

/// A fault that a scenario injects at a specific point.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScriptedFault {
    /// The trigger.
    pub at: FaultTrigger,
    /// The occurrence of the trigger on which the fault fires, starting at 1.
    pub nth: u64,
    /// The effect.
    pub act: FaultAction,
    /// If set, occurrences are counted only after this coverage mark has been hit.
    after: Option<Mark>,
    /// If set, occurrences are counted only after this protocol event.
    anchor: Option<Anchor>,
    /// The number of occurrences of that event, unless it is a mark.
    anchor_seen: u64,
    /// The broker to which the action applies, if the scenario names one.
    broker: Option<usize>,
    variant: ActionVariant,
    /// The description of the fault in messages.
    label: String,
    /// The number of counted occurrences. For a mark, the number of hits that do not count.
    seen: u64,
    progress: FaultProgress,
}

/// Another meaning of a [`FaultAction`]. That enum is released, so it gains no members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ActionVariant {
    Plain,
    /// Instead of crashing, the broker shuts down cleanly.
    Shutdown,
    /// Instead of crashing, the broker is paused.
    Pause,
    /// Instead of crashing, the instance of a service fails to process its batch.
    FailBatch,
    /// Instead of a pause of the whole process, only the batch of a service is delayed.
    SlowBatch,
    /// The cut separates these two brokers, and not a broker and the bucket.
    BetweenBrokers(usize, usize),
}

/// Whether a scripted fault has had its effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FaultProgress {
    Waiting,
    Fired,
    /// The fault fired, but had no effect for this reason.
    Ineffective(&'static str),
}

impl ScriptedFault {
    /// Creates a fault that fires on the `nth` occurrence of a trigger.
    #[must_use]
    pub const fn new(at: FaultTrigger, nth: u64, act: FaultAction) -> Self {
        let label = String::new();
        let progress = FaultProgress::Waiting;
        Self {
            at,
            nth,
            act,
            after: None,
            anchor: None,
            anchor_seen: 0,
            broker: None,
            variant: ActionVariant::Plain,
            label,
            seen: 0,
            progress,
        }
    }

    /// Counts occurrences only after the first hit of `mark`.
    #[must_use]
    pub const fn after(mut self, mark: Option<Mark>) -> Self {
        self.after = mark;
        self
    }

    pub(crate) fn with_anchor(self, anchor: Option<Anchor>) -> Self {
        Self { anchor, ..self }
    }

    /// Returns whether the occurrences of the trigger count now.
    fn is_counting(&self) -> bool {
        let is_anchored = match &self.anchor {
            None => true,
            Some(Anchor { event: ProtocolEvent::Mark(mark), nth }) => marks::count(*mark) >= *nth,
            Some(anchor) => self.anchor_seen >= anchor.nth,
        };
        is_anchored && self.after.is_none_or(|mark| marks::count(mark) > 0)
    }

    fn count_anchor(&mut self, is_match: impl Fn(&ProtocolEvent) -> bool) {
        self.anchor_seen += u64::from(self.anchor.as_ref().is_some_and(|it| is_match(&it.event)));
    }

    pub(crate) const fn on_broker(mut self, broker: Option<usize>) -> Self {
        self.broker = broker;
        self
    }

    pub(crate) const fn with_variant(mut self, variant: ActionVariant) -> Self {
        self.variant = variant;
        self
    }

    pub(crate) fn with_label(self, label: String) -> Self {
        Self { label, ..self }
    }

    /// Returns whether the code at the trigger applies the action. The world applies all others
    /// after the current event.
    const fn is_applied_at_trigger(&self) -> bool {
        use FaultAction::{ClockJump, Crash, Harm, Move, PauseClient};
        use FaultTrigger::{Disk, Mark, Ready};
        match self.act {
            _ if !matches!(self.variant, ActionVariant::Plain) => false,
            Crash(_) => self.broker.is_none() && matches!(self.at, Mark(_) | Disk { .. } | Ready),
            PauseClient(..)
            | ClockJump(_)
            | Move(..)
            | Harm(_)
            | FaultAction::PowerOff(_)
            | FaultAction::Kill(_)
            | FaultAction::Release(_)
            | FaultAction::ResumeClient(_)
            | FaultAction::CrashClient(_)
            | FaultAction::NewInstance(_) => false,
            _ => true,
        }
    }
}

/// A fault that has fired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FiredFault {
    /// Its position among the scripted faults.
    pub(crate) index: usize,
    pub(crate) action: FaultAction,
    pub(crate) broker: usize,
    pub(crate) variant: ActionVariant,
}

impl FiredFault {
    const fn is_immediate_crash(&self) -> bool {
        matches!(self.action, FaultAction::PowerOff(_) | FaultAction::Kill(_))
    }
}

/// The scripted faults of a world.
#[derive(Clone, Debug, Default)]
pub struct ScriptedFaults {
    faults: Vec<ScriptedFault>,
    /// The faults that the world must apply after the current event.
    due: VecDeque<FiredFault>,
    /// The messages, file operations and bucket operations that have occurred, if they are logged.
    events: Option<Vec<FaultTrigger>>,
    /// Set if the events are recorded, so that some of them can be named.
    pub(crate) event_log: Option<Box<EventLog>>,
    /// Whether the scenario has ended, so that no further fault fires.
    is_over: bool,
}

impl ScriptedFaults {
    /// Creates a set of scripted faults.
    #[must_use]
    pub const fn new(faults: Vec<ScriptedFault>) -> Self {
        Self { faults, due: VecDeque::new(), events: None, event_log: None, is_over: false }
    }

    /// Returns whether there are no scripted faults.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.faults.is_empty()
    }

    /// Returns the triggers of the faults that never fired or had no effect.
    pub fn unused(&self) -> impl Iterator<Item = &FaultTrigger> {
        let unused = self.faults.iter().filter(|fault| fault.progress != FaultProgress::Fired);
        unused.map(|fault| &fault.at)
    }

    /// Describes each fault that never fired or had no effect.
    pub(crate) fn problems(&self) -> impl Iterator<Item = String> {
        self.faults.iter().filter_map(|fault| {
            let ScriptedFault { at, label, seen, nth, .. } = fault;
            let label = if label.is_empty() { format!("at {at:?}") } else { label.clone() };
            let waits = fault.after.filter(|mark| marks::count(*mark) == 0);
            let count =
                if let FaultTrigger::Mark(mark) = at { marks::count(*mark) - seen } else { *seen };
            let problem = match (fault.progress, waits) {
                (FaultProgress::Fired, _) => return None,
                (FaultProgress::Ineffective(reason), _) => format!("had no effect: {reason}"),
                (_, Some(mark)) => format!("never fired: the mark {} was not hit", mark.name()),
                _ if !fault.is_counting() => {
                    "never fired: the event in `after` did not occur".into()
                }
                _ if matches!(at, FaultTrigger::Time(_)) => {
                    "never fired: the run ended earlier".into()
                }
                _ if count >= *nth && matches!(at, FaultTrigger::Mark(_)) && self.is_over => {
                    "never fired: the scenario ended earlier".into()
                }
                _ if count >= *nth => "never fired: another fault has the same trigger".into(),
                _ => format!("never fired: its trigger occurred {count} times, and nth is {nth}"),
            };
            Some(format!("the fault {label} {problem}"))
        })
    }

    /// Records whether a fault has had its effect, or why it has not.
    pub(crate) fn set_effect(&mut self, fired: FiredFault, effect: Result<(), &'static str>) {
        self.faults[fired.index].progress =
            effect.map_or_else(FaultProgress::Ineffective, |()| FaultProgress::Fired);
    }

    /// Returns the times of the faults that fire at a fixed time.
    pub(crate) fn times(&self) -> impl Iterator<Item = u64> {
        self.faults.iter().filter_map(|fault| match fault.at {
            FaultTrigger::Time(at) => Some(at),
            _ => None,
        })
    }

    /// Keeps the remaining faults from firing on the simulator's own requests, after the checks.
    pub(crate) const fn end(&mut self) {
        self.is_over = true;
    }

    /// Returns the next fault that the world must apply.
    pub(crate) fn next_due(&mut self) -> Option<FiredFault> {
        self.due.pop_front()
    }

    /// Fires the waiting faults for which `is_due` returns true. Returns the first of those that
    /// the caller must apply.
    fn fire(&mut self, mut is_due: impl FnMut(&mut ScriptedFault) -> bool) -> Option<FiredFault> {
        let mut found = None;
        let mut indexes = Vec::new();
        for (index, fault) in self.faults.iter_mut().enumerate() {
            if self.is_over || fault.progress != FaultProgress::Waiting || !is_due(fault) {
                continue;
            }
            let fired = FiredFault {
                index,
                action: fault.act,
                broker: fault.broker.unwrap_or(0),
                variant: fault.variant,
            };
            if !fault.is_applied_at_trigger() {
                self.due.push_back(fired);
            } else if found.is_none() {
                found = Some(fired);
            } else {
                continue;
            }
            fault.progress = FaultProgress::Fired;
            indexes.push(index);
        }
        for index in indexes {
            self.event_log.iter_mut().for_each(|log| log.push(LoggedEvent::Fault(index)));
            if let Some(next) = self.faults.get_mut(index + 1) {
                next.count_anchor(|event| *event == ProtocolEvent::PreviousFault);
            }
        }
        found
    }

    /// Adds a fault whose occurrences are counted from now on.
    pub(crate) fn add(&mut self, fault: ScriptedFault) {
        self.faults.push(fault);
    }

    /// Returns whether the last `count` faults have had their effect.
    pub(crate) fn last_have_fired(&self, count: usize) -> bool {
        self.faults.iter().rev().take(count).all(|fault| fault.progress == FaultProgress::Fired)
    }

    /// Returns a crash that the broker whose output has just fired it must apply immediately.
    pub(crate) fn take_immediate_crash(&mut self) -> Option<FaultAction> {
        let index = self.due.iter().position(FiredFault::is_immediate_crash)?;
        self.due.remove(index).map(|fired| fired.action)
    }

    /// Directs the immediate crashes that have fired since `before` faults were due to a broker.
    fn direct_crashes(&mut self, before: usize, broker: usize) {
        for fired in self.due.iter_mut().skip(before).filter(|fired| fired.is_immediate_crash()) {
            fired.broker = broker;
        }
    }

    pub(crate) fn stop_logging(&mut self) {
        self.events = None;
    }

    /// Starts logging the events at which a fault could fire.
    pub(crate) fn log_events(&mut self) {
        self.events = Some(Vec::new());
    }

    /// Returns the events that were logged since the last call.
    pub(crate) fn take_events(&mut self) -> Vec<FaultTrigger> {
        self.events.as_mut().map(core::mem::take).unwrap_or_default()
    }

    fn log(&mut self, event: impl Fn() -> FaultTrigger) {
        if let Some(log) = &mut self.event_log {
            log.push(LoggedEvent::Trigger(event()));
        }
        if let Some(events) = &mut self.events {
            events.push(event());
        }
    }

    fn hit(&mut self, is_match: impl Fn(&FaultTrigger) -> bool) -> Option<FiredFault> {
        self.fire(|fault| {
            let counts = is_match(&fault.at) && fault.is_counting();
            fault.seen += u64::from(counts);
            counts && fault.seen == fault.nth
        })
    }

    pub(crate) fn request(&mut self, api: &str, client: ClientId) -> Option<FaultAction> {
        self.log(|| FaultTrigger::Request { api: api.to_owned(), client: Some(client) });
        let fired = self.hit(|at| {
            matches!(at, FaultTrigger::Request { api: name, client: of }
                if name == api && of.is_none_or(|of| of == client))
        });
        fired.map(|fired| fired.action)
    }

    /// Notes that a client's request has arrived at a broker.
    pub(crate) fn arrival(&mut self, api: &'static str, client: ClientId) {
        self.event_log.iter_mut().for_each(|log| log.push(LoggedEvent::Arrival { api, client }));
        for fault in &mut self.faults {
            fault.count_anchor(|event| {
                matches!(event, ProtocolEvent::Arrival { api: name, client: of }
                    if name == api && of.is_none_or(|of| of == client))
            });
        }
    }

    pub(crate) fn response(&mut self, api: &str, client: ClientId) -> Option<FaultAction> {
        self.log(|| FaultTrigger::Response { api: api.to_owned(), client: Some(client) });
        let fired = self.hit(|at| {
            matches!(at, FaultTrigger::Response { api: name, client: of }
                if name == api && of.is_none_or(|of| of == client))
        });
        for fault in &mut self.faults {
            fault.count_anchor(|event| {
                matches!(event, ProtocolEvent::Response { api: name, client: of }
                    if name == api && of.is_none_or(|of| of == client))
            });
        }
        fired.map(|fired| fired.action)
    }

    pub(crate) fn disk(&mut self, op: &str, path: &str) -> Option<FiredFault> {
        self.log(|| FaultTrigger::Disk { op: op.to_owned(), path: path.to_owned() });
        self.hit(|at| {
            matches!(at, FaultTrigger::Disk { op: name, path: prefix }
                if name == op && path.starts_with(prefix.as_str()))
        })
    }

    pub(crate) fn bucket(&mut self, op: &str, key: &str, broker: usize) -> Option<FaultAction> {
        self.log(|| FaultTrigger::Bucket { op: op.into(), path: key.into(), member: Some(broker) });
        let before = self.due.len();
        let fired = self.hit(|at| {
            matches!(at, FaultTrigger::Bucket { op: name, path: part, member }
                if name == op && key.contains(part.as_str()) && member.is_none_or(|of| of == broker))
        });
        // A retry is sent by the broker's queue, and is not an output of its node.
        self.direct_crashes(before, broker);
        fired.map(|fired| fired.action)
    }

    pub(crate) fn ready(&mut self) -> Option<FaultAction> {
        self.hit(|at| matches!(at, FaultTrigger::Ready)).map(|fired| fired.action)
    }

    pub(crate) fn time(&mut self, now_us: u64) {
        self.fire(|fault| matches!(fault.at, FaultTrigger::Time(at) if at <= now_us));
    }

    /// Fires the faults whose coverage mark has been hit often enough.
    pub(crate) fn marks(&mut self) -> Option<FaultAction> {
        let fired = self.fire(|fault| {
            let FaultTrigger::Mark(mark) = fault.at else { return false };
            if !fault.is_counting() {
                fault.seen = marks::count(mark);
            }
            marks::count(mark) - fault.seen >= fault.nth
        });
        fired.map(|fired| fired.action)
    }
}
