//! Workloads that check every response against a model. They run beside the other
//! clients and under the same faults, with one request at a time and one attempt for each.

mod logs;
mod offsets;
pub(crate) mod reconfiguration;
pub(crate) mod topics;

use verdict_core::io::ConnId;
use verdict_core::wire::{Request, Response, code_name};

use self::reconfiguration::Reconfiguration;
use self::topics::TopicWorkload;
use super::client::error_codes as code;
use crate::env::Env;
use crate::faults::choices::{Choices, Label};
use crate::history::{ClientId, OpOutcome};
use crate::oracles::HarnessCheck;
use crate::workloads::client::connections::{ClientCall, ClientSession};
use crate::workloads::spec::Keys;
use crate::workloads::{Role, Workload};

/// The description of a response that disagrees with the model.
type ModelResult<T = ()> = Result<T, String>;

/// A topic that does not exist.
const UNKNOWN_TOPIC: &str = "unknown";

/// A request that has ended.
#[derive(Clone, Copy)]
pub(crate) struct Exchange<'a> {
    pub(super) request: &'a Request,
    pub(super) response: Option<&'a Response>,
    pub(super) asked_us: u64,
}

/// Retention is checked often enough to happen within a run.
pub(crate) const RETENTION_CHECKS: [(&str, &str); 3] = [
    ("offsets.retention.check.interval.ms", "400"),
    ("log.initial.task.delay.ms", "400"),
    ("log.retention.check.interval.ms", "400"),
];

/// A compacted log is cleaned several times within a run.
pub(crate) const FREQUENT_COMPACTION: [(&str, &str); 3] = [
    ("log.cleaner.backoff.ms", "150"),
    ("log.cleaner.min.cleanable.ratio", "0"),
    ("sim.segment.bytes.max", "1500"),
];

/// Chooses requests, and knows which responses are correct.
pub(crate) trait Model: Clone + core::fmt::Debug + Send + Sync + 'static {
    /// The longest pause between two requests.
    const PAUSE_MS: u64;
    const DESCRIPTION: &'static str;
    const NEEDS_DURABILITY: bool;

    fn describe(&self) -> Keys;

    fn properties(&self) -> Vec<(&'static str, &'static str)> {
        Vec::new()
    }

    /// Returns the next request and its version.
    fn next(&mut self, draws: &mut Draws<'_>) -> (i16, Request);

    fn on_end(&mut self, env: &mut Env, exchange: Exchange<'_>) -> ModelResult;

    /// Returns whether requests remain that the run must wait for.
    fn has_required_work(&self) -> bool;

    /// Returns whether a request remains that must precede the creation of the main topic.
    fn precedes_topic(&self) -> bool {
        false
    }
}

/// Changes the settings while the other clients run.
pub(crate) type Operator = ModelledClient<Reconfiguration>;
/// Creates, writes, reads and deletes its own topics.
pub(crate) type ModelTopics = ModelledClient<TopicWorkload>;

#[derive(Clone, Debug)]
pub(crate) struct ModelledClient<M> {
    client: ClientId,
    pub(crate) model: M,
    session: ClientSession<()>,
    next_us: u64,
    has_healed: bool,
}

impl<M: Model> ModelledClient<M> {
    pub(crate) fn new(client: ClientId, model: M) -> Self {
        let mut session = ClientSession::new(client, 1);
        session.set_request_timeout(5_000_000);
        Self { client, model, session, next_us: 0, has_healed: false }
    }

    fn end(&mut self, env: &mut Env, call: &ClientCall<()>, response: Option<&Response>) {
        let exchange = Exchange { request: &call.request, response, asked_us: call.asked_us };
        let result = self.model.on_end(env, exchange);
        let result = result.map_err(|what| format!("{:?} {what}", call.request.api_key()));
        env.judge(self.client, HarnessCheck::RESPONSES, result);
        if matches!(
            response.map(super::code_of),
            Some(code::NOT_LEADER_OR_FOLLOWER | code::NOT_COORDINATOR)
        ) {
            self.session.invalidate_route(env, call);
        }
        if !env.topic_created && !self.model.precedes_topic() {
            // Every broker that knows the topic will then know these settings too.
            env.wake(0, env.now_us);
        }
        let pause_ms = if self.model.has_required_work() { 40 } else { M::PAUSE_MS };
        // Long runs would otherwise consist mostly of these requests.
        let factor = if self.has_healed { 1 } else { (1 + env.now_us / 3_000_000).min(10) };
        self.pause(env, pause_ms * factor);
    }

    fn pause(&mut self, env: &mut Env, most_ms: u64) {
        self.next_us =
            env.now_us + env.choices.of(self.client).between(Label::Think, 5, most_ms) * 1_000;
        env.wake(self.client, self.next_us);
    }
}

impl<M: Model> Workload for ModelledClient<M> {
    fn role(&self) -> Role {
        Role {
            stem: Some("admin"),
            needs_durability: M::NEEDS_DURABILITY,
            exclusive: Some(0),
            ..Role::new("admin", M::DESCRIPTION)
        }
    }

    fn describe(&self) -> Option<Keys> {
        Some(self.model.describe())
    }

    fn properties(&self) -> Vec<(&'static str, &'static str)> {
        [RETENTION_CHECKS.into(), self.model.properties()].concat()
    }

    fn wake(&mut self, env: &mut Env) {
        if let Some(call) = self.session.wake(env) {
            self.end(env, &call, None);
        }
        let may_send = env.topic_created || self.model.precedes_topic();
        if may_send && !self.is_done() && self.session.is_idle() && env.now_us >= self.next_us {
            let (version, request) = self.model.next(&mut Draws { env, client: self.client });
            self.session.call_within(env, (), version, request, 0);
        }
    }

    fn on_response(&mut self, env: &mut Env, conn: ConnId, corr: u32, response: Response) {
        if let Some((_, call)) = self.session.take(conn, corr) {
            self.end(env, &call, Some(&response));
        }
    }

    fn on_disconnect(&mut self, env: &mut Env, conn: ConnId) {
        self.session.on_disconnect(env, conn);
    }

    fn lose_power(&mut self, env: &mut Env) {
        self.session.abandon(env);
        self.pause(env, 400);
    }

    fn holds_up(&self, has_healed: bool) -> bool {
        has_healed
    }

    fn heal(&mut self, _: &mut Env) {
        self.has_healed = true;
    }

    fn is_done(&self) -> bool {
        self.has_healed && !self.model.has_required_work() && self.session.is_idle()
    }

    fn waits_for(&self) -> String {
        self.session.waits_for().unwrap_or_else(|| "has not completed its last change".to_owned())
    }
}

/// The random choices of one client.
pub(crate) struct Draws<'e> {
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
