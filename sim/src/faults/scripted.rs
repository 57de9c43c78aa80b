//! Faults that a scenario injects at named points. All other choices take their default.

use std::collections::VecDeque;

use verdict_core::marks::Mark;
use verdict_core::txn::TxnState;
use verdict_core::types::TopicPartition;
use verdict_faults::Site;

use super::event_log::{Anchor, EventLog, LoggedEvent, ProtocolEvent};
use crate::faults::{Action, Fault};
use crate::history::ClientId;
use crate::marks;
use crate::requests::{OpKey, partitions_in_response, partitions_of};
use verdict_core::wire::{Request, Response};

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

/// A step of a service that sends no message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServiceStep {
    /// It has called the other system for one record.
    SideEffect,
    /// It has updated its store for a batch.
    Count,
    /// It has made the changes to its store final.
    Finish,
    /// It is about to determine the owners of its group's partitions.
    Assignment,
}

impl ServiceStep {
    pub(crate) const ALL: [Self; 4] =
        [Self::SideEffect, Self::Count, Self::Finish, Self::Assignment];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::SideEffect => "side-effect",
            Self::Count => "count",
            Self::Finish => "finish",
            Self::Assignment => "assignment",
        }
    }
}

/// A record of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TxnPoint {
    State(TxnState),
    Marker(TopicPartition),
}

/// The point at which a scripted fault fires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FaultTrigger {
    Mark(Mark),
    Request {
        api: String,
        client: Option<ClientId>,
    },
    Response {
        api: String,
        client: Option<ClientId>,
    },
    Step {
        step: ServiceStep,
        client: Option<ClientId>,
    },
    Disk {
        op: String,
        path: String,
    },
    Bucket {
        op: String,
        path: String,
        member: Option<usize>,
    },
    /// A record has just become durable, or is about to.
    Durable {
        point: TxnPoint,
        id: Option<String>,
        is_before: bool,
    },
    /// A named operation has its result.
    Op(OpKey),
    Ready,
    Time(u64),
}

/// The prefix of an API name that selects the requests between brokers.
pub(crate) const PEER: &str = "peer ";
/// The core's name for a conditional PUT, which scenarios call `put`.
pub(crate) const PUT: &str = "create";

impl FaultTrigger {
    /// Returns whether this trigger belongs to a site, as far as that does not depend on the world.
    pub(crate) fn is_at(&self, site: Site) -> bool {
        match (site, self) {
            (Site::Observable, Self::Disk { path, .. }) => path.starts_with("journal"),
            (Site::Assignment, Self::Step { step, .. }) => *step == ServiceStep::Assignment,
            (Site::LocalStep, Self::Step { step, .. }) => *step != ServiceStep::Assignment,
            // A late request or a zombie can meet a side effect, but nothing else of another process.
            (Site::Observable, Self::Step { step, .. }) => *step == ServiceStep::SideEffect,
            (Site::Anywhere | Site::Observable, _)
            | (Site::Request, Self::Request { .. })
            | (Site::Response, Self::Response { .. })
            | (Site::Disk, Self::Disk { .. })
            | (
                Site::BrokerOutput | Site::StandaloneOutput,
                Self::Response { .. } | Self::Disk { .. } | Self::Bucket { .. },
            ) => true,
            (Site::JournalWrite, Self::Disk { op, path }) => {
                op.starts_with("Write") && path.starts_with("journal")
            }
            (Site::Bucket, Self::Bucket { op, .. }) => op != COMMIT,
            (Site::Commit, Self::Bucket { op, .. }) => op == COMMIT,
            (Site::Put, Self::Bucket { op, .. }) => op == PUT,
            (Site::BrokerOutput | Site::PeerRequest, Self::Request { api, .. }) => {
                api.starts_with(PEER)
            }
            (Site::WriteRequest, Self::Request { api, .. }) => {
                is_write_api(api.trim_start_matches(PEER))
            }
            (Site::ClientRequest, Self::Request { api, .. })
            | (Site::ClientResponse | Site::InstanceResponse, Self::Response { api, .. }) => {
                !api.starts_with(PEER)
            }
            _ => false,
        }
    }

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

/// A fault that a scenario injects at a specific point.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ScriptedFault {
    /// The trigger.
    pub(crate) at: FaultTrigger,
    /// The occurrence of the trigger on which the fault fires, starting at 1.
    pub(crate) nth: u64,
    /// The effect.
    pub(crate) action: Action,
    /// If set, occurrences are counted only after this coverage mark has been hit.
    after: Option<Mark>,
    /// If set, occurrences are counted only after this protocol event.
    anchor: Option<Anchor>,
    /// The number of occurrences of that event, unless it is a mark.
    anchor_seen: u64,
    /// If set, only the messages about this partition count.
    partition: Option<TopicPartition>,
    /// The description of the fault in messages.
    label: String,
    /// The action and the trigger, for a reader who has not seen the file.
    pub(crate) description: String,
    /// Whether it fires without an effect, so that a run shows whether it is a cause.
    pub(crate) is_disabled: bool,
    /// The time at which it fired, in a run with a timeline.
    fired_us: Option<u64>,
    /// The number of counted occurrences. For a mark, the number of hits that do not count.
    seen: u64,
    progress: FaultProgress,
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
    pub(crate) const fn new(at: FaultTrigger, nth: u64, action: Action) -> Self {
        let label = String::new();
        let progress = FaultProgress::Waiting;
        Self {
            at,
            nth,
            action,
            after: None,
            anchor: None,
            anchor_seen: 0,
            partition: None,
            label,
            description: String::new(),
            is_disabled: false,
            fired_us: None,
            seen: 0,
            progress,
        }
    }

    /// Counts occurrences only after the first hit of `mark`.
    #[must_use]
    pub(crate) const fn after(mut self, mark: Option<Mark>) -> Self {
        self.after = mark;
        self
    }

    pub(crate) fn with_anchor(self, anchor: Option<Anchor>) -> Self {
        Self { anchor, ..self }
    }

    pub(crate) fn with_partition(self, partition: Option<TopicPartition>) -> Self {
        Self { partition, ..self }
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

    /// Returns whether the next occurrence of the trigger fires the fault.
    fn is_next(&self) -> bool {
        self.is_counting() && self.seen + 1 == self.nth
    }

    fn count_anchor(&mut self, is_match: impl Fn(&ProtocolEvent) -> bool) {
        self.anchor_seen +=
            u64::from(self.anchor.as_ref().is_some_and(|anchor| is_match(&anchor.event)));
    }

    pub(crate) fn with_label(self, label: String) -> Self {
        Self { label, ..self }
    }

    /// Returns whether the code at the trigger applies the action. The world applies all others
    /// after the current event.
    fn is_applied_at_trigger(&self) -> bool {
        use FaultTrigger::{Disk, Mark, Ready};
        let crashes_trigger = self.action.fault == Fault::CrashBroker
            && self.action.broker.is_none()
            && matches!(self.at, Mark(_) | Disk { .. } | Ready);
        crashes_trigger || self.action.fault.row().intercepts()
    }
}

/// A fault that has fired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FiredFault {
    /// Its position among the scripted faults.
    pub(crate) index: usize,
    pub(crate) action: Action,
}

impl FiredFault {
    const fn is_immediate_crash(&self) -> bool {
        matches!(self.action.fault, Fault::PowerOff | Fault::KillBroker)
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
    stage: ScriptStage,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ScriptStage {
    /// The cluster is being formed, and no event counts.
    Suspended,
    #[default]
    Running,
    /// The scenario has ended, so that no further fault fires.
    Over,
}

impl ScriptedFaults {
    /// Creates a set of scripted faults.
    #[must_use]
    pub(crate) const fn new(faults: Vec<ScriptedFault>) -> Self {
        Self {
            faults,
            due: VecDeque::new(),
            events: None,
            event_log: None,
            stage: ScriptStage::Running,
        }
    }

    /// Returns whether a fault is more than a clean restart or a move.
    pub(crate) fn has_unplanned(&self) -> bool {
        let is_planned = |action: Action| {
            action.fault == Fault::Shutdown || (action.is_move() && action.us == 0)
        };
        !self.faults.iter().all(|fault| is_planned(fault.action))
    }

    /// Returns whether there are no scripted faults.
    #[must_use]
    pub(crate) fn is_empty(&self) -> bool {
        self.faults.is_empty()
    }

    /// Returns the descriptions of the faults that have not fired yet.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = &str> {
        self.faults
            .iter()
            .filter(|fault| fault.progress == FaultProgress::Waiting)
            .map(|fault| fault.description.as_str())
    }

    /// Notes the time of the faults that have fired since the last call.
    pub(crate) fn note_time(&mut self, now_us: u64) {
        let fired = self.faults.iter_mut().filter(|fault| fault.progress != FaultProgress::Waiting);
        fired.for_each(|fault| _ = fault.fired_us.get_or_insert(now_us));
    }

    pub(crate) fn fired_times_us(&self) -> Vec<Option<u64>> {
        self.faults.iter().map(|fault| fault.fired_us).collect()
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
                _ if count >= *nth
                    && matches!(at, FaultTrigger::Mark(_))
                    && self.stage == ScriptStage::Over =>
                {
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
        self.stage = ScriptStage::Over;
    }

    pub(crate) const fn suspend(&mut self) {
        self.stage = ScriptStage::Suspended;
    }

    /// Counts the events from now on.
    pub(crate) fn resume(&mut self, now_us: u64) {
        self.stage = ScriptStage::Running;
        for fault in &mut self.faults {
            fault.anchor_seen = 0;
            if let FaultTrigger::Mark(mark) = fault.at {
                fault.seen = marks::count(mark);
            }
        }
        self.time(now_us);
    }

    /// Makes the world apply a fault after the current event.
    pub(crate) fn defer(&mut self, fired: FiredFault) {
        self.due.push_back(fired);
    }

    pub(crate) fn is_at_record(&self, fired: FiredFault) -> bool {
        matches!(self.faults[fired.index].at, FaultTrigger::Durable { .. })
    }

    /// Returns the faults that wait for a record of a transaction.
    fn waiting_for_records(&self) -> impl Iterator<Item = &ScriptedFault> {
        let waiting = self.faults.iter().filter(|fault| fault.progress == FaultProgress::Waiting);
        waiting.filter(|fault| matches!(fault.at, FaultTrigger::Durable { .. }))
    }

    pub(crate) fn has_record_trigger(&self) -> bool {
        self.faults.iter().any(|fault| matches!(fault.at, FaultTrigger::Durable { .. }))
    }

    pub(crate) fn awaits_record(&self) -> bool {
        self.waiting_for_records().next().is_some()
    }

    /// Returns the partition and the transactional ID of each marker whose next occurrence fires a fault.
    pub(crate) fn awaited_markers(&self) -> impl Iterator<Item = (&TopicPartition, Option<&str>)> {
        self.waiting_for_records().filter_map(|fault| match &fault.at {
            FaultTrigger::Durable { point: TxnPoint::Marker(partition), id, .. }
                if fault.is_next() =>
            {
                Some((partition, id.as_deref()))
            }
            _ => None,
        })
    }

    /// Fires the faults before a state for which `is_wanted` holds. By default they act on this broker.
    pub(crate) fn before_state(
        &mut self,
        state: TxnState,
        owner: &str,
        broker: usize,
        is_wanted: impl Fn(&Action) -> bool,
    ) {
        let earlier = self.due.len();
        self.fire(|fault| {
            is_wanted(&fault.action)
                && fault.is_next()
                && matches!(&fault.at, FaultTrigger::Durable { point, id, is_before: true }
                    if *point == TxnPoint::State(state) && id.as_deref().is_none_or(|id| id == owner))
        });
        self.due
            .iter_mut()
            .skip(earlier)
            .for_each(|fired| _ = fired.action.broker.get_or_insert(broker));
    }

    /// Returns the faults that a record fires. By default they act on the broker that writes it.
    pub(crate) fn record(
        &mut self,
        record: &TxnPoint,
        owner: Option<&str>,
        before: bool,
        broker: usize,
    ) -> Vec<FiredFault> {
        let earlier = self.due.len();
        self.hit(|at| {
            matches!(at, FaultTrigger::Durable { point, id, is_before }
                if point == record && *is_before == before && id.as_deref().is_none_or(|id| Some(id) == owner))
        });
        let mut fired = Vec::from(self.due.split_off(earlier));
        fired.iter_mut().for_each(|fired| _ = fired.action.broker.get_or_insert(broker));
        fired
    }

    /// Notes that an operation has its result. Returns whether that has fired a fault.
    pub(crate) fn op(&mut self, op: OpKey) -> bool {
        let earlier = self.due.len();
        self.hit(|at| *at == FaultTrigger::Op(op));
        self.due.len() > earlier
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
            if self.stage != ScriptStage::Running
                || fault.progress != FaultProgress::Waiting
                || !is_due(fault)
            {
                continue;
            }
            let fired = FiredFault { index, action: fault.action };
            if fault.is_disabled {
                // Later faults still count from this one.
            } else if !fault.is_applied_at_trigger() {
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
    pub(crate) fn take_immediate_crash(&mut self) -> Option<Action> {
        let index = self.due.iter().position(FiredFault::is_immediate_crash)?;
        self.due.remove(index).map(|fired| fired.action)
    }

    /// Directs the immediate crashes that have fired since `before` faults were due to a broker.
    fn direct_crashes(&mut self, before: usize, broker: usize) {
        for fired in self.due.iter_mut().skip(before).filter(|fired| fired.is_immediate_crash()) {
            fired.action.broker = Some(broker);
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
        if self.stage == ScriptStage::Suspended {
            return;
        }
        if let Some(log) = &mut self.event_log {
            log.push(LoggedEvent::Trigger(event()));
        }
        if let Some(events) = &mut self.events {
            events.push(event());
        }
    }

    fn hit(&mut self, is_match: impl Fn(&FaultTrigger) -> bool) -> Option<FiredFault> {
        self.hit_message(is_match, Vec::new)
    }

    fn hit_message(
        &mut self,
        is_match: impl Fn(&FaultTrigger) -> bool,
        partitions: impl Fn() -> Vec<TopicPartition>,
    ) -> Option<FiredFault> {
        self.fire(|fault| {
            let counts = is_match(&fault.at)
                && fault.is_counting()
                && fault.partition.as_ref().is_none_or(|wanted| partitions().contains(wanted));
            fault.seen += u64::from(counts);
            counts && fault.seen == fault.nth
        })
    }

    pub(crate) fn request(
        &mut self,
        api: &str,
        client: ClientId,
        request: &Request,
    ) -> Option<Action> {
        self.log(|| FaultTrigger::Request { api: api.to_owned(), client: Some(client) });
        let is_match = |at: &FaultTrigger| {
            matches!(at, FaultTrigger::Request { api: name, client: of }
                if name == api && of.is_none_or(|of| of == client))
        };
        self.hit_message(is_match, || partitions_of(request)).map(|fired| fired.action)
    }

    /// Notes that a client's request has arrived at a broker.
    pub(crate) fn arrival(&mut self, api: &'static str, client: ClientId) {
        if self.stage == ScriptStage::Suspended {
            return;
        }
        self.event_log.iter_mut().for_each(|log| log.push(LoggedEvent::Arrival { api, client }));
        for fault in &mut self.faults {
            fault.count_anchor(|event| {
                matches!(event, ProtocolEvent::Arrival { api: name, client: of }
                    if name == api && of.is_none_or(|of| of == client))
            });
        }
    }

    pub(crate) fn response(
        &mut self,
        api: &str,
        client: ClientId,
        response: &Response,
    ) -> Option<Action> {
        self.log(|| FaultTrigger::Response { api: api.to_owned(), client: Some(client) });
        let is_match = |at: &FaultTrigger| {
            matches!(at, FaultTrigger::Response { api: name, client: of }
                if name == api && of.is_none_or(|of| of == client))
        };
        let fired = self.hit_message(is_match, || partitions_in_response(response));
        for fault in &mut self.faults {
            fault.count_anchor(|event| {
                matches!(event, ProtocolEvent::Response { api: name, client: of }
                    if name == api && of.is_none_or(|of| of == client))
            });
        }
        fired.map(|fired| fired.action)
    }

    pub(crate) fn step(&mut self, step: ServiceStep, client: ClientId) -> Option<Action> {
        self.log(|| FaultTrigger::Step { step, client: Some(client) });
        let fired = self.hit(|at| {
            matches!(at, FaultTrigger::Step { step: name, client: of }
                if *name == step && of.is_none_or(|of| of == client))
        });
        fired.map(|fired| fired.action)
    }

    /// Returns whether the world has a fault to apply after the current event.
    pub(crate) fn has_due(&self) -> bool {
        !self.due.is_empty()
    }

    pub(crate) fn disk(&mut self, op: &str, path: &str) -> Option<FiredFault> {
        self.log(|| FaultTrigger::Disk { op: op.to_owned(), path: path.to_owned() });
        self.hit(|at| {
            matches!(at, FaultTrigger::Disk { op: name, path: prefix }
                if name == op && path.starts_with(prefix.as_str()))
        })
    }

    pub(crate) fn bucket(&mut self, op: &str, key: &str, broker: usize) -> Option<Action> {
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

    pub(crate) fn ready(&mut self) -> Option<Action> {
        self.hit(|at| matches!(at, FaultTrigger::Ready)).map(|fired| fired.action)
    }

    pub(crate) fn time(&mut self, now_us: u64) {
        self.fire(|fault| matches!(fault.at, FaultTrigger::Time(at) if at <= now_us));
    }

    /// Fires the faults whose coverage mark has been hit often enough.
    pub(crate) fn marks(&mut self) -> Option<Action> {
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
