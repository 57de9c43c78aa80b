//! Workloads of an admin client that check every response against a model. They run beside the other
//! clients and under the same faults, with one request at a time and one attempt for each.

mod logs;
mod offsets;
pub(crate) mod reconfiguration;
pub(crate) mod topics;

use verdict_core::wire::{Request, Response, code_name};

use self::reconfiguration::Reconfiguration;
use self::topics::TopicWorkload;
use super::client::error_codes as code;
use crate::env::Env;
use crate::faults::choices::{Choices, Label};
use crate::history::{ClientId, OpOutcome};

/// The description of a response that disagrees with the model.
type ModelResult<T = ()> = Result<T, String>;

/// A topic that does not exist.
const UNKNOWN_TOPIC: &str = "unknown";

/// A request that has ended.
#[derive(Clone, Copy)]
pub(super) struct Exchange<'a> {
    pub(super) request: &'a Request,
    pub(super) response: Option<&'a Response>,
    pub(super) asked_us: u64,
}

#[derive(Clone, Debug)]
pub(crate) enum ModelledWorkload {
    Settings(Reconfiguration),
    Topics(TopicWorkload),
}

impl ModelledWorkload {
    /// Returns the next request and its version.
    pub(super) fn next(&mut self, env: &mut Env, client: ClientId) -> (i16, Request) {
        let mut draws = Draws { env, client };
        match self {
            Self::Settings(workload) => workload.next(&mut draws),
            Self::Topics(workload) => workload.next(&mut draws),
        }
    }

    /// Checks a response, and returns the longest pause before the next request, in ms.
    pub(super) fn on_end(
        &mut self,
        env: &mut Env,
        client: ClientId,
        exchange: Exchange<'_>,
    ) -> u64 {
        let (result, pause_ms) = match self {
            Self::Settings(workload) => (workload.on_end(env, exchange), 400),
            Self::Topics(workload) => (workload.on_end(env, exchange), 120),
        };
        let result = result.map_err(|what| format!("{:?} {what}", exchange.request.api_key()));
        env.judge(client, "model of requests", result);
        if self.has_required_work() { 40 } else { pause_ms }
    }

    /// Returns whether requests remain that the run must wait for.
    pub(super) fn has_required_work(&self) -> bool {
        match self {
            Self::Settings(workload) => workload.has_required_work(),
            Self::Topics(workload) => workload.last_requests > 0,
        }
    }
}

/// The random choices of one client.
struct Draws<'e> {
    env: &'e mut Env,
    client: ClientId,
}

impl Draws<'_> {
    fn below(&mut self, bound: usize) -> usize {
        self.env.choices.of(self.client).below(Label::Operation, bound as u32) as usize
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == count - 1
    }

    fn pick<T: Copy>(&mut self, options: &[T]) -> T {
        options[self.below(options.len())]
    }

    /// Returns at least one of the options, in any order.
    fn some<T>(&mut self, mut options: Vec<T>) -> Vec<T> {
        let count = 1 + self.below(options.len());
        (0..count).map(|_| options.remove(self.below(options.len()))).collect()
    }
}

/// Returns the outcome of one element of a request. Its code must be among the `allowed` ones, unless
/// a fault can have caused it.
pub(super) fn outcome_of(
    element: &dyn core::fmt::Debug,
    actual: Option<i16>,
    allowed: &[i16],
) -> ModelResult<OpOutcome> {
    match actual.ok_or_else(|| format!("has no result for {element:?}"))? {
        code::LEADER_NOT_AVAILABLE
        | code::NOT_LEADER_OR_FOLLOWER
        | code::REQUEST_TIMED_OUT
        | code::COORDINATOR_LOAD_IN_PROGRESS
        | code::COORDINATOR_NOT_AVAILABLE
        | code::NOT_COORDINATOR
        | code::NOT_ENOUGH_REPLICAS
        | code::NOT_CONTROLLER
        | code::KAFKA_STORAGE_ERROR => Ok(OpOutcome::Maybe),
        actual if !allowed.contains(&actual) => {
            let allowed: Vec<_> = allowed.iter().map(|code| code_name(*code)).collect();
            Err(format!(
                "returned {} for {element:?}, expected {}",
                code_name(actual),
                allowed.join(" or ")
            ))
        }
        code::NONE => Ok(OpOutcome::Ok),
        _ => Ok(OpOutcome::Failed),
    }
}
