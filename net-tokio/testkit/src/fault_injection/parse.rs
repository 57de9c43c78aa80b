//! Parses the trigger and the action of a fault.

use std::fmt;
use std::num::NonZeroUsize;
use std::time::Duration;

use verdict_core::error::ErrorCode;
use verdict_core::io::FileOp;
use verdict_core::marks::Mark;
use verdict_core::types::TopicPartition;
use verdict_core::wire::{APIS, code_name};
use verdict_faults::{Fault as Kind, Spelled};

use super::JUMP_MAX;
use super::fault::{At, BadFault};
use super::message_attributes::{LEADER_APIS, MessageAttributes, MessageDirection};
use super::roles::{BrokerName, RoleName, parse_partition};

/// The downtime after a crash or a shutdown that specifies none.
const DEFAULT_DOWNTIME: Duration = Duration::from_millis(50);

/// The wildcard that matches any API or file operation.
const ANY: &str = "*";

/// The condition on which a fault fires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Trigger {
    Now,
    Message {
        direction: MessageDirection,
        api: String,
        client: Option<String>,
        id: Option<String>,
        group: Option<String>,
        partition: Option<TopicPartition>,
        key: Option<String>,
    },
    Mark(Mark),
    Disk {
        op: String,
        path: String,
    },
    Ready,
}

impl Trigger {
    pub(super) fn parse(at: &At) -> Result<Self, BadFault> {
        let named = [
            at.request.is_some(),
            at.response.is_some(),
            at.mark.is_some(),
            at.disk.is_some(),
            at.ready,
        ];
        if named.iter().filter(|named| **named).count() > 1 {
            return Err(BadFault(
                "a fault can have only one of request, response, mark, disk and ready".to_owned(),
            ));
        }
        let filters = [&at.client, &at.id, &at.group, &at.partition, &at.key];
        let has_message_filter = filters.iter().any(|filter| filter.is_some());
        let message =
            [(&at.request, MessageDirection::Request), (&at.response, MessageDirection::Response)];
        if let Some((api, direction)) =
            message.into_iter().find_map(|(api, direction)| Some((api.clone()?, direction)))
        {
            if api != ANY && !APIS.iter().any(|known| known.name == api) {
                return Err(BadFault(format!(
                    "unknown API `{api}`; expected a name such as `EndTxn`"
                )));
            }
            let (client, id, group) = (at.client.clone(), at.id.clone(), at.group.clone());
            let partition =
                at.partition.as_ref().map(|it| partition_filter(&api, it)).transpose()?;
            return Ok(Self::Message {
                direction,
                api,
                client,
                id,
                group,
                partition,
                key: at.key.clone(),
            });
        }
        if has_message_filter {
            return Err(BadFault(
                "client, id, group, partition and key require a request or response trigger"
                    .to_owned(),
            ));
        }
        if let Some(op) = &at.disk {
            if op != ANY && !FileOp::NAMES.contains(&op.as_str()) {
                return Err(BadFault(format!(
                    "unknown file operation `{op}`; expected a name such as `WriteSync`"
                )));
            }
            return Ok(Self::Disk { op: op.clone(), path: at.path.clone().unwrap_or_default() });
        }
        if at.path.is_some() {
            return Err(BadFault("path requires a disk trigger".to_owned()));
        }
        Ok(match &at.mark {
            Some(mark) => Self::Mark(parse_mark(mark)?),
            None if at.ready => Self::Ready,
            None => Self::Now,
        })
    }

    pub(super) fn matches_message(
        &self,
        other: MessageDirection,
        message: &MessageAttributes,
    ) -> bool {
        let Self::Message { direction, api, client, id, group, partition, key } = self else {
            return false;
        };
        let is = |expected: &Option<String>, found: Option<&str>| {
            expected.as_deref().is_none_or(|expected| found == Some(expected))
        };
        *direction == other
            && (api == ANY || api == message.api)
            && is(client, Some(&message.client))
            && is(id, message.id.as_deref())
            && is(group, message.group.as_deref())
            && partition.as_ref().is_none_or(|it| message.partitions.contains(it))
            && key.as_ref().is_none_or(|it| message.keys.contains(it))
    }

    pub(super) fn matches_file_op(&self, name: &str, file_path: &str) -> bool {
        matches!(self, Self::Disk { op, path } if (op == ANY || op == name) && file_path.starts_with(path.as_str()))
    }
}

impl fmt::Display for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Now => "without a trigger",
            Self::Message { direction: MessageDirection::Request, .. } => "to a request",
            Self::Message { direction: MessageDirection::Response, .. } => "to a response",
            Self::Mark(_) => "at a mark",
            Self::Disk { .. } => "to the disk",
            Self::Ready => "when the broker becomes ready",
        })
    }
}

fn partition_filter(api: &str, text: &str) -> Result<TopicPartition, BadFault> {
    if api != ANY && !LEADER_APIS.contains(&api) {
        let apis = LEADER_APIS.join(", ");
        return Err(BadFault(format!("{api} lists no partition for its leader; these do: {apis}")));
    }
    let invalid = || format!("invalid partition `{text}`; expected a name such as `orders-0`");
    parse_partition(text).ok_or_else(|| BadFault(invalid()))
}

pub(super) fn parse_mark(name: &str) -> Result<Mark, BadFault> {
    let unknown = || {
        BadFault(format!("unknown mark `{name}`; expected a name such as `txn.prepare.persisted`"))
    };
    Mark::from_name(name).ok_or_else(unknown)
}

/// The effect of a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FaultAction {
    /// Drops the message and closes its connection.
    Drop,
    /// Drops the message and leaves the connection open without ever responding.
    Silence,
    Delay(Duration),
    Reject(ErrorCode),
    /// Blocks until the test resumes the broker.
    Hold,
    /// Closes the request's connection, and keeps the request until it is released.
    HoldRequest,
    /// Delivers the request that was held as the nth.
    ReleaseRequest(NonZeroUsize),
    /// Crashes a broker for this time. The default is the broker of the trigger, or all if there is none.
    Crash(Option<BrokerName>, Duration),
    /// Like a crash, but the broker shuts down cleanly.
    Shutdown(Option<BrokerName>, Duration),
    /// Moves a role to a broker, or to the next one.
    Move(RoleName, Option<BrokerName>),
    Pause(String, Duration),
    DiskIo,
    DiskNoSpace,
    Advance(Duration),
    /// Shifts only the wall clock, by this many milliseconds.
    Jump(i64),
    /// Lets the injector's observer apply the fault.
    Observer,
}

impl FaultAction {
    pub(super) fn is_valid_for(&self, trigger: &Trigger) -> bool {
        match self {
            Self::Drop | Self::Silence | Self::Delay(_) | Self::Reject(_) | Self::Observer => {
                matches!(trigger, Trigger::Message { .. })
            }
            Self::HoldRequest => {
                matches!(trigger, Trigger::Message { direction: MessageDirection::Request, .. })
            }
            Self::ReleaseRequest(_) => matches!(trigger, Trigger::Now | Trigger::Message { .. }),
            Self::Hold => !matches!(trigger, Trigger::Now | Trigger::Ready),
            Self::DiskIo | Self::DiskNoSpace => matches!(trigger, Trigger::Disk { .. }),
            Self::Crash(..)
            | Self::Shutdown(..)
            | Self::Move(..)
            | Self::Pause(..)
            | Self::Advance(_)
            | Self::Jump(_) => true,
        }
    }

    pub(super) fn parse(Spelled { fault, arguments }: Spelled<'_>) -> Result<Self, BadFault> {
        let unknown = || invalid_arguments(fault, arguments);
        let ms = |word: &str| {
            let time = word.parse().map(Duration::from_millis).map_err(|_| unknown())?;
            if time > JUMP_MAX {
                Err(BadFault("a duration cannot exceed ten years".to_owned()))
            } else {
                Ok(time)
            }
        };
        Ok(match (fault, arguments) {
            (Kind::LoseRequest | Kind::LoseResponse, "") => Self::Drop,
            (Kind::HangRequest | Kind::HangResponse, "") => Self::Silence,
            (Kind::Block, "") => Self::Hold,
            (Kind::HoldRequest, "") => Self::HoldRequest,
            (Kind::ReleaseRequest, "") => Self::ReleaseRequest(NonZeroUsize::MIN),
            (Kind::ReleaseRequest, nth) => {
                Self::ReleaseRequest(nth.parse().map_err(|_| unknown())?)
            }
            (Kind::DiskError, "") => Self::DiskIo,
            (Kind::DiskFull, "") => Self::DiskNoSpace,
            (Kind::CrashBroker | Kind::Shutdown, text) => {
                let (broker, down) = split_downtime(text);
                let down = down.map_or(Ok(DEFAULT_DOWNTIME), ms)?;
                let broker = (!broker.is_empty()).then(|| BrokerName::parse(broker));
                let broker = broker.map(|name| name.ok_or_else(unknown)).transpose()?;
                if fault == Kind::Shutdown {
                    Self::Shutdown(broker, down)
                } else {
                    Self::Crash(broker, down)
                }
            }
            (Kind::MoveLeader, text) => {
                let (partition, to) = BrokerName::split_off(text);
                Self::Move(RoleName::partition(partition).ok_or_else(unknown)?, to)
            }
            (Kind::MoveCoordinator, text) => {
                let (name, to) = BrokerName::split_off(text);
                Self::Move(RoleName::coordinator(name).ok_or_else(unknown)?, to)
            }
            (Kind::DelayRequest | Kind::DelayResponse, delay) => Self::Delay(ms(delay)?),
            (Kind::AdvanceClock, time) => Self::Advance(ms(time)?),
            (Kind::JumpClock, time) => {
                ms(time.strip_prefix('-').unwrap_or(time))?;
                Self::Jump(time.parse().map_err(|_| unknown())?)
            }
            (Kind::Reject, name) => Self::Reject(parse_error_code(name)?),
            // A client id may contain spaces.
            (Kind::PauseClient, rest) => {
                let (client, time) = rest.rsplit_once(' ').ok_or_else(unknown)?;
                Self::Pause(client.to_owned(), ms(time)?)
            }
            _ => return Err(unknown()),
        })
    }
}

/// Splits a trailing number off the arguments.
fn split_downtime(text: &str) -> (&str, Option<&str>) {
    let (broker, last) = text.rsplit_once(' ').unwrap_or(("", text));
    if last.parse::<u64>().is_ok() { (broker, Some(last)) } else { (text, None) }
}

fn invalid_arguments(fault: Kind, arguments: &str) -> BadFault {
    let form = match fault {
        Kind::CrashBroker | Kind::Shutdown => " [BROKER] [MS]",
        Kind::MoveLeader => " PARTITION [BROKER]",
        Kind::MoveCoordinator => " NAME [BROKER]",
        Kind::PauseClient => " CLIENT MS",
        Kind::ReleaseRequest => " [N]",
        Kind::DelayRequest | Kind::DelayResponse | Kind::AdvanceClock | Kind::JumpClock => " MS",
        _ => "",
    };
    let brokers = ", where a broker is `bN`, `leader(TOPIC-N)` or `coordinator(NAME)`";
    let brokers = if form.contains("BROKER") { brokers } else { "" };
    BadFault(format!("invalid arguments `{arguments}`; expected `{}{form}`{brokers}", fault.name()))
}

/// An upper bound on Kafka's error codes.
const CODE_MAX: i16 = 200;

/// Looks up an error code by its Kafka name.
fn parse_error_code(name: &str) -> Result<ErrorCode, BadFault> {
    let mut codes = (-1..=CODE_MAX).filter(|code| *code != 0);
    let found = codes.find(|code| code_name(*code) == name).map(ErrorCode::from);
    found.ok_or_else(|| {
        BadFault(format!("unknown error code `{name}`; expected a name such as `NOT_COORDINATOR`"))
    })
}
