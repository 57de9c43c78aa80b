//! The steps of a run that is driven by hand: their text form, and how they are applied.

use core::fmt;
use core::str::FromStr;

use crate::history::PartitionNumber;
use crate::scenario::Scenario;
use crate::trace::Trace;
use crate::workloads::ClientOp;
use crate::world::World;
use crate::world::manual::{MemberStep, StepError};
use crate::world::run::RunResult;

/// The longest duration in a step, in milliseconds.
const MAX_DURATION_MS: u64 = 60_000;
/// The time for which routine events run after a step if no message is in flight, in microseconds.
/// It exceeds the clients' retry backoff, so a retry appears without a further step.
const FOLLOW_UP_US: u64 = 50_000;
/// The time for which `wait` runs routine events, in microseconds.
const WAIT_US: u64 = 15_000_000;

/// One action of the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Deliver(String),
    Drop(String),
    Duplicate(String),
    Delay {
        message: String,
        ms: u64,
    },
    Advance {
        ms: u64,
    },
    /// Advances the clock until a message is in flight.
    Wait,
    Crash {
        broker: usize,
    },
    Restart {
        broker: usize,
    },
    /// Starts another instance of the named producer, or replaces an instance of a service.
    NewInstance(String),
    /// Acts on the named member of a group.
    Member(MemberStep, String),
    Call {
        producer: String,
        call: ProducerCall,
    },
}

/// A call that the application makes on a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProducerCall {
    Begin,
    Send(PartitionNumber),
    Commit,
    Abort,
}

/// Text that is not a step.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid step \"{text}\": expected {expected}")]
pub(crate) struct InvalidStep {
    text: String,
    expected: &'static str,
}

/// A step of a scenario that no longer applies.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("step {number} (\"{step}\") does not apply: {cause}")]
pub(crate) struct StaleStep {
    number: usize,
    step: Step,
    cause: StepError,
}

fn parse_words(words: &[&str]) -> Result<Step, &'static str> {
    let message = |words: &[&str]| match words {
        [_, _, _, nth] if nth.strip_prefix('#').is_some_and(|n| n.parse::<u32>().is_ok()) => {
            Ok(words.join(" "))
        }
        _ => Err("a message such as \"t1 Produce request #2\""),
    };
    let duration = |word: &str| {
        let ms = word.parse().ok().filter(|ms| (1..=MAX_DURATION_MS).contains(ms));
        ms.ok_or("a duration from 1 to 60000 milliseconds")
    };
    let broker = |word: &str| {
        word.strip_prefix('b').and_then(|n| n.parse().ok()).ok_or("a broker such as b0")
    };
    Ok(match *words {
        ["deliver", ref name @ ..] => Step::Deliver(message(name)?),
        ["drop", ref name @ ..] => Step::Drop(message(name)?),
        ["duplicate", ref name @ ..] => Step::Duplicate(message(name)?),
        ["delay", ref name @ .., "by", ms] => {
            Step::Delay { message: message(name)?, ms: duration(ms)? }
        }
        ["delay", ..] => return Err("\"delay MESSAGE by MILLISECONDS\""),
        ["advance", ms] => Step::Advance { ms: duration(ms)? },
        ["wait"] => Step::Wait,
        ["crash", name] => Step::Crash { broker: broker(name)? },
        ["restart", name] => Step::Restart { broker: broker(name)? },
        ["new-instance", name] => Step::NewInstance(name.to_owned()),
        ["pause", name] => Step::Member(MemberStep::Pause, name.to_owned()),
        ["resume", name] => Step::Member(MemberStep::Resume, name.to_owned()),
        ["crash-client", name] => Step::Member(MemberStep::Crash, name.to_owned()),
        ["fail", name] => Step::Member(MemberStep::Fail, name.to_owned()),
        [name, ref call @ ..] if name.ends_with(':') => Step::Call {
            producer: name.trim_end_matches(':').to_owned(),
            call: parse_call(call).ok_or("begin, send p0, commit or abort after the colon")?,
        },
        _ => {
            return Err("deliver, drop, duplicate or delay MESSAGE, advance MILLISECONDS, wait, \
                        crash or restart BROKER, new-instance CLIENT, pause, resume, crash-client or \
                        fail MEMBER, or PRODUCER: CALL");
        }
    })
}

fn parse_call(words: &[&str]) -> Option<ProducerCall> {
    Some(match words {
        ["begin"] => ProducerCall::Begin,
        ["send", part] => ProducerCall::Send(part.strip_prefix('p')?.parse().ok()?),
        ["commit"] => ProducerCall::Commit,
        ["abort"] => ProducerCall::Abort,
        _ => return None,
    })
}

impl FromStr for Step {
    type Err = InvalidStep;

    fn from_str(text: &str) -> Result<Self, InvalidStep> {
        let words: Vec<&str> = text.split_whitespace().collect();
        parse_words(&words).map_err(|expected| InvalidStep { text: text.to_owned(), expected })
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Deliver(message) => write!(f, "deliver {message}"),
            Self::Drop(message) => write!(f, "drop {message}"),
            Self::Duplicate(message) => write!(f, "duplicate {message}"),
            Self::Delay { message, ms } => write!(f, "delay {message} by {ms}"),
            Self::Advance { ms } => write!(f, "advance {ms}"),
            Self::Wait => write!(f, "wait"),
            Self::Crash { broker } => write!(f, "crash b{broker}"),
            Self::Restart { broker } => write!(f, "restart b{broker}"),
            Self::NewInstance(producer) => write!(f, "new-instance {producer}"),
            Self::Member(MemberStep::Pause, name) => write!(f, "pause {name}"),
            Self::Member(MemberStep::Resume, name) => write!(f, "resume {name}"),
            Self::Member(MemberStep::Crash, name) => write!(f, "crash-client {name}"),
            Self::Member(MemberStep::Fail, name) => write!(f, "fail {name}"),
            Self::Call { producer, call } => match call {
                ProducerCall::Begin => write!(f, "{producer}: begin"),
                ProducerCall::Send(part) => write!(f, "{producer}: send p{part}"),
                ProducerCall::Commit => write!(f, "{producer}: commit"),
                ProducerCall::Abort => write!(f, "{producer}: abort"),
            },
        }
    }
}

impl Step {
    /// Applies the step. After an error the world is unchanged.
    pub(crate) fn apply(&self, world: &mut World) -> Result<(), StepError> {
        match self {
            Self::Advance { ms } => return world.advance_clock(ms * 1_000),
            Self::Wait => return world.wait_for_message(WAIT_US),
            Self::Deliver(message) => world.deliver_message(message)?,
            Self::Drop(message) => world.drop_message(message)?,
            Self::Duplicate(message) => world.duplicate_message(message)?,
            Self::Delay { message, ms } => world.delay_message(message, ms * 1_000)?,
            Self::Crash { broker } => world.crash_broker(*broker)?,
            Self::Restart { broker } => world.restart_broker(*broker)?,
            Self::NewInstance(producer) => world.start_instance(producer)?,
            Self::Member(step, name) => world.act_on_member(name, *step)?,
            Self::Call { producer, call } => {
                let op = match *call {
                    ProducerCall::Begin => ClientOp::Begin,
                    ProducerCall::Send(part) => ClientOp::Send { part, count: 1 },
                    ProducerCall::Commit => ClientOp::Commit,
                    ProducerCall::Abort => ClientOp::Abort,
                };
                world.enqueue_op(producer, op)?;
            }
        }
        // This fails only at the time limit, and the step itself has been applied.
        let _ = world.wait_for_message(FOLLOW_UP_US);
        Ok(())
    }
}

/// Starts a world and applies steps to it, up to the first that does not apply.
pub(crate) fn start(world: &mut World, steps: &[Step]) -> Result<(), StaleStep> {
    world.begin_manual();
    // This cannot fail, because the clock has only just started.
    let _ = world.wait_for_message(FOLLOW_UP_US);
    for (number, step) in (1..).zip(steps) {
        step.apply(world).map_err(|cause| StaleStep { number, step: step.clone(), cause })?;
    }
    Ok(())
}

/// Applies steps to a new world and runs it to the end, even if a step is stale.
pub(crate) fn run(world: &mut World, steps: &[Step]) -> Result<(), StaleStep> {
    let result = start(world, steps);
    world.finish_manual();
    result
}

/// Runs a scenario that has steps.
pub(crate) fn run_scenario(scenario: &Scenario, steps: &[Step], trace: Trace) -> RunResult {
    let mut stale = None;
    let mut result = scenario.run_with(trace, |world| stale = run(world, steps).err());
    if let Some(stale) = stale {
        // The step is the cause of any other problem, so it is reported first.
        result.unused_pins.insert(0, stale.to_string());
    }
    result
}
