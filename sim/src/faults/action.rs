//! A fault with its arguments.

use verdict_faults::Argument;

use super::Fault;
use crate::history::{ClientId, PartitionNumber};

/// The downtime after a crash, unless the action has another. It outlasts no timeout.
pub(crate) const RESTART_US: u64 = 50_000;
/// The number of the segment that a compaction has written, and not yet renamed.
pub(crate) const COMPACTED_SEGMENT: usize = usize::MAX;
pub(crate) const TOPICS: [(&str, MovedTopic); 3] = [
    ("records", MovedTopic::Records),
    ("transactions", MovedTopic::Transactions),
    ("offsets", MovedTopic::Offsets),
];

/// A broker that a scenario names by what it does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BrokerRole {
    /// The leader of a partition. That of an internal one is a coordinator.
    Leader(MovedTopic, PartitionNumber),
    /// The broker after the leader of the partition that the action moves.
    NextLeader,
}

/// A fault with its arguments. Its row in the table says which of the fields it uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Action {
    pub(crate) fault: Fault,
    pub(crate) broker: Option<usize>,
    /// The other end of a cut, or the new leader.
    pub(crate) peer: usize,
    /// If set, this replaces `broker` when the fault fires, and (next field) `peer`.
    pub(crate) broker_role: Option<BrokerRole>,
    pub(crate) peer_role: Option<BrokerRole>,
    pub(crate) client: ClientId,
    pub(crate) us: u64,
    pub(crate) shift_ms: i64,
    /// A number of turns or places, or that of a held request or a segment.
    pub(crate) number: usize,
    pub(crate) topic: MovedTopic,
    pub(crate) partition: PartitionNumber,
}

impl Action {
    /// Returns the action with the default of each argument.
    pub(crate) fn of(fault: Fault) -> Self {
        let restarts = fault == Fault::Tear || fault.row().arguments.contains(&Argument::Downtime);
        Self {
            fault,
            broker: None,
            peer: 0,
            broker_role: None,
            peer_role: None,
            client: 0,
            us: if restarts { RESTART_US } else { 0 },
            shift_ms: 0,
            number: 1,
            topic: MovedTopic::Records,
            partition: 0,
        }
    }

    /// Returns the action in the syntax of a scenario, without the arguments that have their default.
    pub(crate) fn text(&self, client_name: &str) -> String {
        let ms = (self.us != Self::of(self.fault).us).then_some(self.us / 1_000);
        let word = |argument: &Argument| {
            Some(match argument {
                Argument::Broker | Argument::OptionalBroker => format!("b{}", self.broker?),
                Argument::Peer | Argument::Leader => format!("b{}", self.peer),
                Argument::Client | Argument::Instance => client_name.to_owned(),
                Argument::Duration
                | Argument::Downtime
                | Argument::BucketDelay
                | Argument::CopyDelay => ms?.to_string(),
                Argument::Coordinated => unreachable!("a tool writes a move as move-leader"),
                Argument::Late => format!("late {}", ms?),
                Argument::Shift => self.shift_ms.to_string(),
                Argument::Held if self.number == 1 => return None,
                Argument::Segment if self.number == COMPACTED_SEGMENT => "compacted".to_owned(),
                Argument::Turns | Argument::Places | Argument::Held | Argument::Segment => {
                    self.number.to_string()
                }
                Argument::Topic | Argument::OptionalTopic => {
                    TOPICS[self.topic as usize].0.to_owned()
                }
                Argument::Partition => self.partition.to_string(),
            })
        };
        let mut words = vec![self.fault.name().to_owned()];
        words.extend(self.fault.row().arguments.iter().filter_map(word));
        words.join(" ")
    }

    pub(crate) const fn is_move(&self) -> bool {
        matches!(self.fault, Fault::MoveLeader | Fault::MoveCoordinator)
    }

    /// Returns whether the outcome depends on exactly which records are durable when it takes effect.
    pub(crate) const fn needs_exact_state(&self) -> bool {
        self.is_move()
            || matches!(
                self.fault,
                Fault::CrashBroker | Fault::Shutdown | Fault::PauseBroker | Fault::ReplaceBroker
            )
    }

    /// Returns whether a broker completes the writes that it has begun, despite this action.
    pub(crate) const fn lets_writes_complete(&self, has_bucket: bool) -> bool {
        // Without a bucket, the store rejects the write of a former leader.
        if self.is_move() {
            has_bucket
        } else {
            self.needs_exact_state() && !matches!(self.fault, Fault::CrashBroker)
        }
    }

    /// Says what happens to the message or the operation that has triggered the action.
    pub(crate) fn message_story(&self, subject: &str) -> String {
        let ms = self.us / 1_000;
        match self.fault {
            Fault::LoseRequest => format!("{subject} is lost"),
            Fault::LoseResponse => format!("the response to {subject} is lost"),
            Fault::DelayRequest | Fault::Stall => format!("{subject} is delayed by {ms} ms"),
            Fault::DelayResponse => format!("the response to {subject} is delayed by {ms} ms"),
            Fault::HoldRequest => format!("{subject} is held, and its connection closes"),
            Fault::DuplicateRequest => format!("{subject} is duplicated"),
            _ => format!("{} at {subject}", self.text("")),
        }
    }

    /// Returns the action as a clause of a counterexample.
    pub(crate) fn story(&self) -> String {
        let story = match self.fault {
            Fault::LoseResponse if self.us > 0 => "the request fails but stays in flight",
            Fault::ReleaseRequest if self.number == 1 => "the first held request arrives",
            _ => self.fault.row().story,
        };
        let story = story
            .replace("{client}", &self.client.to_string())
            .replace("{broker}", &format!("b{}", self.broker.unwrap_or(0)))
            .replace("{peer}", &format!("b{}", self.peer))
            .replace("{number}", &self.number.to_string());
        if self.us == Self::of(self.fault).us {
            story
        } else {
            format!("{story} for {} ms", self.us / 1_000)
        }
    }
}

/// A topic whose partition leaders a scenario can change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MovedTopic {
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
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Records => crate::requests::TOPIC,
            Self::Transactions => verdict_core::types::TRANSACTION_STATE_TOPIC,
            Self::Offsets => verdict_core::types::CONSUMER_OFFSETS_TOPIC,
        }
    }
}

pub(crate) fn is_fault(action: Option<Action>, fault: Fault) -> bool {
    action.is_some_and(|action| action.fault == fault)
}
