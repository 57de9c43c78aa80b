//! Parses the trigger and the action of a fault.

use std::fmt;
use std::num::NonZeroUsize;
use std::time::Duration;

use verdict_core::error::ErrorCode;
use verdict_core::io::FileOp;
use verdict_core::marks::Mark;
use verdict_core::wire::{APIS, code_name};
use verdict_faults::{Fault as Kind, Spelled};

use super::JUMP_MAX;
use super::fault::{At, BadFault};
use super::message_attributes::MessageAttributes;
use super::message_attributes::MessageDirection;

/// The downtime after a `crash` action that specifies none.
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
        let has_message_filter = at.client.is_some() || at.id.is_some() || at.group.is_some();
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
            return Ok(Self::Message { direction, api, client, id, group });
        }
        if has_message_filter {
            return Err(BadFault(
                "client, id and group require a request or response trigger".to_owned(),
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
        let Self::Message { direction, api, client, id, group } = self else { return false };
        let is = |expected: &Option<String>, found: Option<&str>| {
            expected.as_deref().is_none_or(|expected| found == Some(expected))
        };
        *direction == other
            && (api == ANY || api == message.api)
            && is(client, Some(&message.client))
            && is(id, message.id.as_deref())
            && is(group, message.group.as_deref())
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

pub(super) fn parse_mark(name: &str) -> Result<Mark, BadFault> {
    let unknown = || {
        BadFault(format!("unknown mark `{name}`; expected a name such as `txn.prepare.persisted`"))
    };
    Mark::from_name(name).ok_or_else(unknown)
}

/// The effect of a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum FaultAction {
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
    Crash(Duration),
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
            Self::Crash(_) | Self::Pause(..) | Self::Advance(_) | Self::Jump(_) => true,
        }
    }

    pub(super) fn parse(Spelled { fault, arguments }: Spelled<'_>) -> Result<Self, BadFault> {
        let unknown = || {
            let form = match fault {
                Kind::CrashBroker => " [MS]",
                Kind::PauseClient => " CLIENT MS",
                Kind::ReleaseRequest => " [N]",
                Kind::DelayRequest | Kind::DelayResponse | Kind::AdvanceClock | Kind::JumpClock => {
                    " MS"
                }
                _ => "",
            };
            BadFault(format!("invalid arguments `{arguments}`; expected `{}{form}`", fault.name()))
        };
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
            (Kind::CrashBroker, "") => Self::Crash(DEFAULT_DOWNTIME),
            (Kind::CrashBroker, down) => Self::Crash(ms(down)?),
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
