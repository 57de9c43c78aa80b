//! Faults that a program injects at named points.

use verdict_core::marks::Mark;

pub use crate::faults::action::MovedTopic;
use crate::faults::{Action, Fault, scripted as own};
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

impl FaultTrigger {
    fn into_own(self) -> own::FaultTrigger {
        match self {
            Self::Mark(mark) => own::FaultTrigger::Mark(mark),
            Self::Request { api, client } => own::FaultTrigger::Request { api, client },
            Self::Response { api, client } => own::FaultTrigger::Response { api, client },
            Self::Disk { op, path } => own::FaultTrigger::Disk { op, path },
            Self::Bucket { op, path, member } => own::FaultTrigger::Bucket { op, path, member },
            Self::Ready => own::FaultTrigger::Ready,
            Self::Time(us) => own::FaultTrigger::Time(us),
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

/// A fault that a scenario injects at a specific point.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScriptedFault {
    /// The trigger.
    pub at: FaultTrigger,
    /// The occurrence of the trigger on which the fault fires, starting at 1.
    pub nth: u64,
    /// The effect.
    pub act: FaultAction,
    after: Option<Mark>,
}

impl ScriptedFault {
    /// Creates a fault that fires on the `nth` occurrence of a trigger.
    #[must_use]
    pub const fn new(at: FaultTrigger, nth: u64, act: FaultAction) -> Self {
        Self { at, nth, act, after: None }
    }

    /// Counts occurrences only after the first hit of `mark`.
    #[must_use]
    pub const fn after(mut self, mark: Option<Mark>) -> Self {
        self.after = mark;
        self
    }

    fn into_own(self) -> own::ScriptedFault {
        let of = Action::of;
        let timed = |fault, us| Action { us, ..of(fault) };
        let is_response = matches!(self.at, FaultTrigger::Response { .. });
        let is_disk = matches!(self.at, FaultTrigger::Disk { .. });
        let action = match self.act {
            FaultAction::Drop if is_response => of(Fault::LoseResponse),
            FaultAction::Delay(us) if is_response => timed(Fault::DelayResponse, us),
            FaultAction::Delay(us) if is_disk => timed(Fault::Stall, us),
            FaultAction::Drop => of(Fault::LoseRequest),
            FaultAction::DiskIo => of(Fault::DiskError),
            FaultAction::DiskNoSpace => of(Fault::DiskFull),
            FaultAction::Hang => of(Fault::HangRequest),
            FaultAction::HangResponse => of(Fault::HangResponse),
            FaultAction::Repeated => of(Fault::DuplicateRequest),
            FaultAction::Conflict => of(Fault::Conflict),
            FaultAction::Hold => of(Fault::HoldRequest),
            FaultAction::Crash(us) => timed(Fault::CrashBroker, us),
            FaultAction::Delay(us) => timed(Fault::DelayRequest, us),
            FaultAction::Unheard(us) => timed(Fault::LoseResponse, us),
            FaultAction::Cut(us) => timed(Fault::CutBucket, us),
            FaultAction::PowerOff(us) => timed(Fault::PowerOff, us),
            FaultAction::Kill(us) => timed(Fault::KillBroker, us),
            FaultAction::ResumeClient(client) => Action { client, ..of(Fault::ResumeClient) },
            FaultAction::CrashClient(client) => Action { client, ..of(Fault::CrashClient) },
            FaultAction::NewInstance(client) => Action { client, ..of(Fault::NewInstance) },
            FaultAction::PauseClient(client, us) => Action { client, us, ..of(Fault::PauseClient) },
            FaultAction::Tear(turns, us) => {
                Action { number: turns as usize, us, ..of(Fault::Tear) }
            }
            FaultAction::Release(number) => Action { number, ..of(Fault::ReleaseRequest) },
            FaultAction::ClockJump(shift_ms) => Action { shift_ms, ..of(Fault::JumpClock) },
            FaultAction::Move(topic, partition, peer, us) => {
                let partition = partition.try_into().unwrap_or(PartitionNumber::MAX);
                Action { topic, partition, peer, us, ..of(Fault::MoveLeader) }
            }
            FaultAction::Harm(DiskDamage::LoseCheckpoints) => of(Fault::LoseCheckpoints),
            FaultAction::Harm(DiskDamage::LoseSegment(partition, number)) => {
                Action { partition, number, ..of(Fault::LoseSegment) }
            }
            FaultAction::Harm(DiskDamage::Rot(partition)) => {
                Action { partition, ..of(Fault::Corrupt) }
            }
        };
        own::ScriptedFault::new(self.at.into_own(), self.nth, action).after(self.after)
    }
}

/// The scripted faults of a world.
#[derive(Clone, Debug, Default)]
pub struct ScriptedFaults {
    faults: Vec<ScriptedFault>,
}

impl ScriptedFaults {
    /// Creates a set of scripted faults.
    #[must_use]
    pub const fn new(faults: Vec<ScriptedFault>) -> Self {
        Self { faults }
    }

    /// Returns whether there are no scripted faults.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.faults.is_empty()
    }

    /// Returns the triggers of the faults, none of which fires before a world takes them.
    pub fn unused(&self) -> impl Iterator<Item = &FaultTrigger> {
        self.faults.iter().map(|fault| &fault.at)
    }

    pub(super) fn into_own(self) -> own::ScriptedFaults {
        own::ScriptedFaults::new(self.faults.into_iter().map(ScriptedFault::into_own).collect())
    }
}
