//! The steps of a run that is driven by hand: their text form, and how they are applied.

use core::fmt;
use core::str::FromStr;

use verdict_faults::{Message, NameError, Tool};

use super::runs::EXPLAINED_FAULTS_MAX;
use crate::faults::{Action, Fault};
use crate::history::PartitionNumber;
use crate::scenario::Scenario;
use crate::trace::Trace;
use crate::workloads::ClientOp;
use crate::world::World;
use crate::world::manual::StepError;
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
    /// Advances the clock until a message is in flight.
    Wait,
    /// Runs until the next fault of the file has fired.
    NextFault,
    /// `target` is the name of the message or the client, if the fault has one.
    Fault {
        action: Action,
        target: String,
    },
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
#[error("invalid step \"{text}\": {problem}")]
pub(crate) struct InvalidStep {
    text: String,
    problem: String,
}

/// A step of a scenario that no longer applies.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("step {number} (\"{step}\") does not apply: {cause}")]
pub(crate) struct StaleStep {
    number: usize,
    step: String,
    cause: StepError,
}

fn message(words: &[&str]) -> Result<String, &'static str> {
    match words {
        [_, _, _, nth] if nth.strip_prefix('#').is_some_and(|n| n.parse::<u32>().is_ok()) => {
            Ok(words.join(" "))
        }
        _ => Err("expected a message such as \"t1 Produce request #2\""),
    }
}

fn duration_us(word: &str) -> Result<u64, &'static str> {
    let ms = word.parse().ok().filter(|ms| (1..=MAX_DURATION_MS).contains(ms));
    Ok(ms.ok_or("expected a duration from 1 to 60000 milliseconds")? * 1_000)
}

fn parse_words(words: &[&str]) -> Result<Step, String> {
    Ok(match words {
        ["deliver", name @ ..] => Step::Deliver(message(name)?),
        ["wait"] => Step::Wait,
        ["next-fault"] => Step::NextFault,
        [name, call @ ..] if name.ends_with(':') => Step::Call {
            producer: name.trim_end_matches(':').to_owned(),
            call: parse_call(call)
                .ok_or("expected begin, send p0, commit or abort after the colon")?,
        },
        _ => parse_fault(words)?,
    })
}

fn parse_fault(words: &[&str]) -> Result<Step, String> {
    let (name, arguments) = words.split_first().unwrap_or((&"", &[]));
    let direction = match arguments.get(2) {
        Some(&"request") => Some(Message::Request),
        Some(&"response") => Some(Message::Response),
        _ => None,
    };
    let fault = match Tool::Play.resolve(name, direction) {
        Ok(spelled) => spelled.fault,
        Err(NameError::Unknown(tool)) => {
            let faults = tool.names().collect::<Vec<_>>().join(", ");
            return Err(format!(
                "expected deliver MESSAGE, wait, next-fault, PRODUCER: CALL or a fault: {faults}"
            ));
        }
        Err(NameError::WrongMessage(_)) if direction.is_none() => {
            return Err(
                "expected a request or a response, such as \"t1 Produce request #2\"".into()
            );
        }
        Err(error) => return Err(error.to_string()),
    };
    let mut action = Action::of(fault);
    let mut target = arguments.join(" ");
    match fault {
        Fault::LoseRequest | Fault::LoseResponse | Fault::DuplicateRequest => {
            target = message(arguments)?;
        }
        Fault::DelayRequest | Fault::DelayResponse | Fault::Stall => {
            let [name @ .., "by", ms] = arguments else {
                return Err("expected MESSAGE by MILLISECONDS".into());
            };
            target = message(name)?;
            action.us = duration_us(ms)?;
        }
        Fault::AdvanceClock => action.us = duration_us(&core::mem::take(&mut target))?,
        Fault::CrashBroker | Fault::StartBroker => {
            let broker = target.strip_prefix('b').and_then(|number| number.parse().ok());
            action.broker = Some(broker.ok_or("expected a broker such as b0")?);
        }
        _ if arguments.len() != 1 => return Err("expected the name of a client".into()),
        _ => {}
    }
    Ok(Step::Fault { action, target })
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
        parse_words(&words).map_err(|problem| InvalidStep { text: text.to_owned(), problem })
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Deliver(message) => write!(f, "deliver {message}"),
            Self::Wait => write!(f, "wait"),
            Self::NextFault => write!(f, "next-fault"),
            Self::Fault { action, target } => {
                let name = action.fault.name();
                let ms = action.us / 1_000;
                match action.broker {
                    Some(broker) => write!(f, "{name} b{broker}"),
                    None if target.is_empty() => write!(f, "{name} {ms}"),
                    None if ms > 0 => write!(f, "{name} {target} by {ms}"),
                    None => write!(f, "{name} {target}"),
                }
            }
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
    const fn is_fault(&self) -> bool {
        matches!(self, Self::Fault { action, .. } if !matches!(action.fault, Fault::AdvanceClock | Fault::StartBroker))
    }

    /// Applies the step. After an error the world is unchanged.
    pub(crate) fn apply(&self, world: &mut World) -> Result<(), StepError> {
        match self {
            Self::NextFault => return world.run_to_fault(MAX_DURATION_MS * 1_000),
            Self::Wait => return world.wait_for_message(WAIT_US),
            Self::Deliver(message) => world.deliver_message(message)?,
            Self::Fault { action, target } => match action.fault {
                Fault::AdvanceClock => return world.advance_clock(action.us),
                Fault::LoseRequest | Fault::LoseResponse => world.drop_message(target)?,
                Fault::DuplicateRequest => world.duplicate_message(target)?,
                Fault::DelayRequest | Fault::DelayResponse | Fault::Stall => {
                    world.delay_message(target, action.us)?;
                }
                Fault::CrashBroker => world.crash_broker(action.broker.unwrap_or(0))?,
                Fault::StartBroker => world.restart_broker(action.broker.unwrap_or(0))?,
                Fault::NewInstance => world.start_instance(target)?,
                fault => world.act_on_member(target, fault)?,
            },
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
        step.apply(world).map_err(|cause| StaleStep { number, step: step.to_string(), cause })?;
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
    let mut result = scenario.run_and_explain(scenario.first_run(), trace, |world| {
        stale = run(world, steps).err();
    });
    let faults = (0..steps.len()).filter(|at| steps[*at].is_fault());
    if result.failure.is_some()
        && result.timeline.is_some()
        && faults.clone().count() <= EXPLAINED_FAULTS_MAX
    {
        let causes = faults.filter(|at| {
            let others = [&steps[..*at], &steps[at + 1..]].concat();
            let other = run_scenario(scenario, &others, Trace::quiet());
            // Without the later steps, the run would pass for another reason.
            other.failure.is_none() && other.unused_pins.is_empty()
        });
        result.causes.extend(causes.map(|at| (steps[at].to_string(), None)));
    }
    if let Some(stale) = stale {
        // The step is the cause of any other problem, so it is reported first.
        result.unused_pins.insert(0, stale.to_string());
    }
    result
}
