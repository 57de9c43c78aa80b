//! Checks what the brokers keep after the final read, without a restart or a takeover that would
//! clean up first: state expires when [`days`] pass, changed [`settings`] take effect, and an idle
//! broker has no [`leaks`] and no health problem.

mod days;
mod leaks;
mod settings;

use verdict_core::health::HealthProblem;
use verdict_core::node::{Node, NodeView};

use crate::env::event_queue::ScheduledEvent;
use crate::env::settings::has_lasting_damage;
use crate::history::Event;
use crate::oracles::{HarnessCheck, Oracle};
use crate::workloads::{Client, ConformanceClient, Removed};
use crate::world::{RunPhase, SteadyStateChecks, World};

/// The time within which a state must be reached. It exceeds all timeouts of a random world, and
/// thirty leases.
const TIMEOUT_US: u64 = 120_000_000;
/// The interval between two looks at the brokers. It is no multiple of any of their timers.
const POLL_US: u64 = 173_000;

/// The result of a check. The error describes what was observed.
type CheckResult = Result<(), String>;

impl World {
    /// Runs this world's checks, unless the run is stuck or durable data was destroyed.
    pub(crate) fn check_steady_state(&mut self) {
        let SteadyStateChecks { days, leaks } = self.steady_state;
        let operator = self.reconfiguring_client();
        if !(days || leaks || operator.is_some())
            || self.is_stuck
            || has_lasting_damage(&self.env.history)
        {
            return;
        }
        self.enter(RunPhase::SteadyState);
        self.env.checkpoint_loss_rate_with_hole = 0;
        self.env.epochs_to_age = false;
        let began_at = self.env.history.entries.len();
        let mut result = Ok(());
        if days {
            self.env.note_checked(Oracle::Expiration);
            result = self.let_days_pass().map_err(|what| HarnessCheck::EXPIRATION.failed(&what));
        }
        if let Some(operator) = operator
            && result.is_ok()
        {
            result = self
                .check_settings(operator)
                .map_err(|what| HarnessCheck::RECONFIGURATION.failed(&what));
        }
        self.stop_clients(|_| false);
        if leaks && result.is_ok() {
            self.env.note_checked(Oracle::Leaks);
            result = self.check_leaks().map_err(|what| HarnessCheck::LEAKS.failed(&what));
        }
        if leaks && result.is_ok() {
            let check = if self.permanent_fault.is_some() {
                Self::check_rerouted
            } else {
                Self::check_service
            };
            result = self.eventually(check).map_err(|reason| Event::Stuck { reason });
            self.count_health_exemptions();
        }
        // The other oracles compare the history with the final read, which is out of date now.
        let later = self.env.history.entries.split_off(began_at).into_iter();
        self.env.history.entries.extend(later.filter(|entry| {
            matches!(
                entry.event,
                Event::Stuck { .. }
                    | Event::Checked { .. }
                    | Event::Exempted { .. }
                    | Event::Misnamed { .. }
                    | Event::Misanswered { .. }
            )
        }));
        if let Err(finding) = result {
            self.env.note(0, finding);
        }
        self.enter(RunPhase::Over);
    }

    /// Checks that every broker is back in service. The clients finish even if only one is.
    fn check_service(&self) -> CheckResult {
        for (index, node) in self.working_nodes() {
            let health = node.health();
            let problems: Vec<_> = health.problems().map(HealthProblem::name).collect();
            if !health.is_ready() || !problems.is_empty() {
                let state = if health.is_ready() { "ready" } else { "not ready" };
                return Err(format!(
                    "long after the last fault, b{index} is {state} and reports {problems:?}"
                ));
            }
        }
        Ok(())
    }

    /// Closes all connections and removes the clients of the workload, except for those that
    /// `keep` selects by their index.
    fn stop_clients(&mut self, keep: impl Fn(usize) -> bool) {
        self.env.disconnect_clients();
        for (index, client) in self.clients.iter_mut().enumerate() {
            if !keep(index) && !client.is::<ConformanceClient>() {
                *client = Client::new(Removed);
            }
        }
    }

    /// Returns the nodes that are running and have no permanent fault, with their indexes.
    pub(crate) fn working_nodes(&self) -> impl Iterator<Item = (usize, NodeView<'_>)> {
        let failed = self.env.cluster.as_ref().and_then(|cluster| cluster.failed_broker);
        let brokers = self.brokers.iter().filter(move |broker| Some(broker.index) != failed);
        brokers.filter_map(|broker| Some((broker.index, broker.node.as_ref().map(Node::view)?)))
    }

    /// Runs the world for `us` microseconds, and calls `observe` after each event.
    fn run_for(&mut self, us: u64, mut observe: impl FnMut(&Self)) {
        let until_us = self.env.now_us + us;
        self.env.queue.push(until_us, ScheduledEvent::Wake { client: 0 });
        while self.env.now_us < until_us && self.step() {
            observe(self);
        }
    }

    /// Runs the world until `check` passes. Returns its last error after the timeout.
    fn eventually(&mut self, mut check: impl FnMut(&Self) -> CheckResult) -> CheckResult {
        // A record from the fastest clock expires by the slowest one.
        let slowest_ms = self.brokers.iter().map(|broker| broker.wall_ms(&self.env)).min();
        let behind_ms = slowest_ms.map_or(0, |ms| (self.env.wall_ms() - ms).max(0).unsigned_abs());
        let ahead_ms = self.env.configs.as_ref().map_or(0, |model| model.ahead_ms);
        let until_us = self.env.now_us + TIMEOUT_US + (ahead_ms + behind_ms) * 1_000;
        loop {
            match check(self) {
                Err(_) if self.env.now_us < until_us && !self.is_stuck => {
                    self.run_for(POLL_US, |_| {});
                }
                result => return result,
            }
        }
    }
}
