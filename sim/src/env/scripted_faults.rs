//! Faults that a scenario injects at named points. All other choices take their default.

use verdict_core::marks::Mark;

use crate::history::{ClientId, PartitionNumber};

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
    /// The message is delayed by the given number of microseconds.
    Delay(u64),
    /// The file operation fails with an I/O error.
    DiskIo,
    /// The file operation fails because the disk is full.
    DiskNoSpace,
    /// The bucket applies the operation after the given number of microseconds, and the response is
    /// lost.
    Unheard(u64),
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
}

/// Damage to the disk of a node that is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskDamage {
    /// The checkpoint file and its copy are deleted.
    LoseCheckpoints,
    /// A segment of a partition is deleted. The oldest segment has index 0.
    LoseSegment(PartitionNumber, usize),
    /// A bit is flipped in the oldest segment of a partition.
    Rot(PartitionNumber),
}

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
            Self::Records => crate::client_requests::TOPIC,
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
    seen: u64,
    fired: bool,
}

impl ScriptedFault {
    /// Creates a fault that fires on the `nth` occurrence of a trigger.
    #[must_use]
    pub const fn new(at: FaultTrigger, nth: u64, act: FaultAction) -> Self {
        Self { at, nth, act, after: None, seen: 0, fired: false }
    }

    /// Counts occurrences only after the first hit of `mark`.
    #[must_use]
    pub const fn after(mut self, mark: Option<Mark>) -> Self {
        self.after = mark;
        self
    }
}

/// The scripted faults of a world.
#[derive(Clone, Debug, Default)]
pub struct ScriptedFaults(Vec<ScriptedFault>);

impl ScriptedFaults {
    /// Creates a set of scripted faults.
    #[must_use]
    pub const fn new(faults: Vec<ScriptedFault>) -> Self {
        Self(faults)
    }

    /// Returns whether there are no scripted faults.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the triggers of the faults that never fired.
    pub fn unused(&self) -> impl Iterator<Item = &FaultTrigger> {
        self.0.iter().filter(|fault| !fault.fired).map(|fault| &fault.at)
    }

    /// Returns the faults that fire at a fixed time.
    pub(crate) fn times(&self) -> impl Iterator<Item = (u64, FaultAction)> {
        self.0.iter().filter_map(|fault| match fault.at {
            FaultTrigger::Time(at) => Some((at, fault.act)),
            _ => None,
        })
    }

    fn hit(&mut self, is_match: impl Fn(&FaultTrigger) -> bool) -> Option<FaultAction> {
        let mut found = None;
        for fault in &mut self.0 {
            let waits = fault.after.is_some_and(|mark| crate::marks::count(mark) == 0);
            if fault.fired || waits || !is_match(&fault.at) {
                continue;
            }
            fault.seen += 1;
            if fault.seen == fault.nth && found.is_none() {
                fault.fired = true;
                found = Some(fault.act);
            }
        }
        found
    }

    pub(crate) fn request(&mut self, api: &str, client: ClientId) -> Option<FaultAction> {
        self.hit(|at| {
            matches!(at, FaultTrigger::Request { api: name, client: of }
                if name == api && of.is_none_or(|of| of == client))
        })
    }

    pub(crate) fn response(&mut self, api: &str, client: ClientId) -> Option<FaultAction> {
        self.hit(|at| {
            matches!(at, FaultTrigger::Response { api: name, client: of }
                if name == api && of.is_none_or(|of| of == client))
        })
    }

    pub(crate) fn disk(&mut self, op: &str, path: &str) -> Option<FaultAction> {
        self.hit(|at| {
            matches!(at, FaultTrigger::Disk { op: name, path: prefix }
                if name == op && path.starts_with(prefix.as_str()))
        })
    }

    pub(crate) fn bucket(&mut self, op: &str, key: &str, broker: usize) -> Option<FaultAction> {
        self.hit(|at| {
            matches!(at, FaultTrigger::Bucket { op: name, path: part, member }
                if name == op && key.contains(part.as_str()) && member.is_none_or(|of| of == broker))
        })
    }

    pub(crate) fn ready(&mut self) -> Option<FaultAction> {
        self.hit(|at| matches!(at, FaultTrigger::Ready))
    }

    pub(crate) fn time(&mut self, now_us: u64) {
        for fault in &mut self.0 {
            fault.fired |= matches!(fault.at, FaultTrigger::Time(at) if at <= now_us);
        }
    }

    /// Fires the first fault whose coverage mark has been hit often enough. `count` returns the
    /// total hits of a mark.
    pub(crate) fn marks(&mut self, count: impl Fn(Mark) -> u64) -> Option<FaultAction> {
        let fault = self
            .0
            .iter_mut()
            .find(|fault| matches!(fault.at, FaultTrigger::Mark(mark) if !fault.fired && count(mark) >= fault.nth))?;
        fault.fired = true;
        Some(fault.act)
    }
}
