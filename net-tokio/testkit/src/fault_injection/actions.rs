//! Applies the faults that concern a whole broker or the cluster, and not one message or file operation.

use std::time::Duration;

use tokio::time::Instant;
use verdict_server::lifecycle::LifecycleState;
use verdict_server::storage::PowerLoss;

use super::broker_status::BrokerStage;
use super::parse::FaultAction;
use super::placement::RoleError;
use super::roles::BrokerName;
use super::state::InjectorState;
use super::{Event, FaultInjector};

impl FaultInjector {
    /// Applies a fault whose trigger has occurred at a broker. Returns how that broker stops, if it does.
    pub(super) fn apply_triggered(
        &self,
        number: u64,
        action: &FaultAction,
        broker: usize,
    ) -> Option<LifecycleState> {
        self.apply(action, Some(broker)).unwrap_or_else(|error| {
            self.state().faults.set_inapplicable(number, error.reason());
            None
        })
    }

    /// Ignores an action that concerns a message or a file operation. Returns how the broker of the
    /// trigger stops, if it does.
    pub(super) fn apply(
        &self,
        action: &FaultAction,
        trigger: Option<usize>,
    ) -> Result<Option<LifecycleState>, RoleError> {
        let stop = |name: &Option<BrokerName>, phase, downtime: &Duration| {
            let broker = name.as_ref().map(|name| self.broker_named(name)).transpose()?.or(trigger);
            self.stop_brokers(broker, phase, *downtime);
            Ok((broker == trigger).then_some(phase))
        };
        match action {
            FaultAction::Crash(name, down) => return stop(name, LifecycleState::Kill, down),
            FaultAction::Shutdown(name, down) => return stop(name, LifecycleState::Stop, down),
            FaultAction::Move(role, to) => self.move_role(role, to.as_ref())?,
            FaultAction::Advance(time) => self.advance(*time),
            FaultAction::Jump(ms) => self.clock_offset.send_modify(|offset| {
                offset.wall_ms = offset.wall_ms.saturating_add(*ms);
            }),
            FaultAction::Pause(client, time) => {
                self.state().paused.insert(client.clone(), Instant::now() + *time);
            }
            FaultAction::ReleaseRequest(nth) => drop(self.state().held_requests.release(*nth)),
            FaultAction::Hold
            | FaultAction::HoldRequest
            | FaultAction::Observer
            | FaultAction::Drop
            | FaultAction::Silence
            | FaultAction::Delay(_)
            | FaultAction::Reject(_)
            | FaultAction::DiskIo
            | FaultAction::DiskNoSpace => {}
        }
        self.wake();
        Ok(None)
    }

    fn broker_named(&self, name: &BrokerName) -> Result<usize, RoleError> {
        // A single broker has every role.
        self.state().placement.as_ref().map_or(Ok(0), |placement| placement.broker(name))
    }

    /// Shuts down or kills one broker, or all, and restarts them after the downtime.
    pub(super) fn stop_brokers(
        &self,
        only: Option<usize>,
        phase: LifecycleState,
        downtime: Duration,
    ) {
        let mut state = self.state();
        let was_serving = !state.ready_brokers().is_empty();
        for broker in only.map_or(0..self.brokers, |broker| broker..broker + 1) {
            state.stop_broker(broker, phase, downtime);
        }
        match &mut state.placement {
            Some(placement) if only.is_some() => placement.on_single_stop(),
            Some(placement) if was_serving => placement.on_restart(),
            _ => {}
        }
        drop(state);
        self.wake();
    }

    /// Stops all brokers for good.
    pub(super) fn end(&self, phase: LifecycleState) {
        let mut state = self.state();
        // Faults that have not fired must not delay the shutdown.
        state.faults.remove(None);
        state.is_stopped = true;
        state.skips_delays = true;
        drop(state);
        self.stop_brokers(None, phase, Duration::ZERO);
    }
}

impl InjectorState {
    fn stop_broker(&mut self, broker: usize, phase: LifecycleState, downtime: Duration) {
        let status = &mut self.brokers[broker];
        status.release();
        // A broker that is already down keeps its planned restart. One that is shutting down can
        // still be killed.
        let Some(sender) = status.phase.as_ref().filter(|it| *it.borrow() < phase) else { return };
        (status.stage, status.downtime) = (BrokerStage::Stopping, downtime);
        // Kill the broker before crashing the disk, so that it never sees the resulting I/O errors.
        sender.send_replace(phase);
        if phase == LifecycleState::Kill {
            status.disk.crash(PowerLoss::LosesUnsynced);
            self.events.add_for(broker, Event::Crashed);
        } else if !self.is_stopped {
            self.events.add_for(broker, Event::Stopping);
        }
        self.placement.iter_mut().for_each(|placement| placement.on_member_changed(broker));
    }
}
