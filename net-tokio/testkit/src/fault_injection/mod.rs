//! Fault injection for a real broker: a test specifies what fails and when.
//!
//! The [`FaultInjector`] sees every point at which a fault can fire: each request and response
//! ([`intercept`]), each file operation ([`file_system`]), and each coverage mark that the core
//! reaches ([`mark_subscriber`]). Its faults, clock offset, events and disk survive when the broker
//! crashes and the [`supervisor`] restarts it.
//!
//! For a broker without a fault injector, the overhead is one `Option` check per message.

mod broker;
mod events;
mod fault;
mod file_system;
mod final_check;
pub(crate) mod group_members;
mod held_requests;
mod history;
mod hooks;
mod intercept;
mod mark_subscriber;
mod message_attributes;
mod observer;
mod parse;
mod state;
mod supervisor;

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tracing::Dispatch;
use verdict_server::hooks::ClockOffset;
use verdict_server::lifecycle::LifecycleState;
use verdict_server::storage::{MemoryDisk, PowerLoss};

pub use self::broker::FaultyBroker;
pub use self::events::{Event, RequestInfo, TimedEvent};
pub use self::fault::{At, BadFault, Fault};
pub(crate) use self::observer::{RequestTreatment, TrafficObserver};
use self::parse::{FaultAction, Trigger};
pub use self::state::FaultStatus;
use self::state::InjectorState;
pub use self::supervisor::supervise;
use crate::topics::INJECTOR_CLIENT_ID;

/// Injects faults into a broker and records the broker's events.
pub struct FaultInjector {
    state: Mutex<InjectorState>,
    /// Wakes the I/O threads that a `hold` fault has blocked.
    released: Condvar,
    /// Notifies waiting tasks of any state change.
    changed: watch::Sender<()>,
    clock_offset: watch::Sender<ClockOffset>,
    mark_dispatch: Dispatch,
    disk: MemoryDisk,
    observer: Option<Arc<dyn TrafficObserver>>,
}

/// The supervisor's next step after the broker has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AfterStop {
    /// Restart the broker after this delay.
    Restart(Duration),
    /// Do not restart the broker.
    Exit,
}

impl Default for FaultInjector {
    fn default() -> Self {
        Self {
            state: Mutex::new(InjectorState::new()),
            released: Condvar::new(),
            changed: watch::Sender::new(()),
            clock_offset: watch::Sender::new(ClockOffset::default()),
            mark_dispatch: mark_subscriber::dispatch(),
            disk: MemoryDisk::new(),
            observer: None,
        }
    }
}

impl FaultInjector {
    pub(crate) fn with_observer(observer: Arc<dyn TrafficObserver>) -> Self {
        Self { observer: Some(observer), ..Self::default() }
    }

    /// Registers a fault whose action the observer applies, and returns its number.
    pub(crate) fn observer_fault(&self, fault: &Fault) -> Result<u64, BadFault> {
        let (trigger, after) = fault.parse_trigger()?;
        Ok(self.state().faults.add(fault.clone(), trigger, after, FaultAction::Observer))
    }

    /// Returns why a fault has had no effect so far, or `None` if it has had one.
    pub(crate) fn lack_of_effect(&self, number: u64) -> Option<&'static str> {
        self.state().faults.lack_of_effect(number)
    }

    /// Returns whether the broker is down, or a fault is delaying a message.
    pub(crate) fn is_disrupted(&self) -> bool {
        let state = self.state();
        let is_paused = state.paused.values().any(|until| *until > Instant::now());
        !state.is_ready || is_paused || state.delayed_until.is_some_and(|it| it > Instant::now())
    }

    /// Keeps the faults that have not fired from firing.
    pub(crate) fn cancel_pending_faults(&self) {
        self.state().faults.remove_pending();
    }

    /// Returns the current time of the event log.
    pub(crate) fn now_us(&self) -> u64 {
        self.state().events.now_us()
    }

    /// Registers a fault and returns its number. A fault without a trigger fires immediately.
    ///
    /// # Errors
    /// Returns an error if the fault is invalid.
    pub fn fault(&self, fault: &Fault) -> Result<u64, BadFault> {
        let (trigger, after, action) = fault.parse()?;
        let is_now = trigger == Trigger::Now;
        let number = self.state().faults.add(fault.clone(), trigger, after, action.clone());
        if is_now {
            self.apply_to_broker(&action);
        }
        Ok(number)
    }

    /// Returns all faults in the order in which they were registered.
    #[must_use]
    pub fn faults(&self) -> Vec<FaultStatus> {
        self.state().faults.statuses()
    }

    /// Removes the given fault, or all faults if `number` is `None`. Returns whether any fault was
    /// removed.
    pub fn forget(&self, number: Option<u64>) -> bool {
        self.state().faults.remove(number)
    }

    /// Waits until the fault has fired or the timeout expires, and returns its status. Returns
    /// `None` if the fault does not exist.
    pub async fn fired(&self, number: u64, max_wait: Duration) -> Option<FaultStatus> {
        let find = || self.faults().into_iter().find(|status| status.fault == number);
        self.wait(max_wait, || find().is_none_or(|status| status.struck)).await;
        find()
    }

    /// Resumes everything that a `hold` fault has blocked.
    pub fn resume(&self) {
        let mut state = self.state();
        state.held = None;
        state.releases += 1;
        state.events.add(Event::Continued);
        drop(state);
        self.wake();
        // Wake the node driver, which sleeps until the clock offset changes.
        self.clock_offset.send_modify(|_| {});
    }

    /// Crashes the broker as in a power loss, and restarts it after `down`.
    pub fn crash(&self, down: Duration) {
        self.stop_broker(LifecycleState::Kill, AfterStop::Restart(down));
    }

    /// Shuts the broker down cleanly and starts it again.
    pub fn restart(&self) {
        self.stop_broker(LifecycleState::Stop, AfterStop::Restart(Duration::ZERO));
    }

    /// Shuts the broker down cleanly without restarting it.
    pub fn stop(&self) {
        self.stop_broker(LifecycleState::Stop, AfterStop::Exit);
    }

    /// Kills the broker without restarting it.
    pub(crate) fn kill(&self) {
        self.stop_broker(LifecycleState::Kill, AfterStop::Exit);
    }

    /// Returns the listeners after the first, once the broker has started.
    pub(crate) fn further_addresses(&self) -> Vec<std::net::SocketAddr> {
        self.state().further_addresses.clone()
    }

    /// Cancels all faults, delays and pauses, then waits until all client connections are closed
    /// and the broker has processed their requests.
    pub(crate) async fn drain_connections(&self, max_wait: Duration) {
        self.forget(None);
        self.state().skips_delays = true;
        self.state().held_requests.release_all();
        self.resume();
        self.wait(max_wait, || self.state().connections == 0).await;
    }

    /// Returns whether a fault has made a file operation fail.
    pub(crate) fn has_failed_disk(&self) -> bool {
        self.state().has_failed_disk
    }

    /// Advances the broker's clocks immediately, by at most ten years.
    pub fn advance(&self, time: Duration) {
        let time = time.min(JUMP_MAX);
        self.clock_offset.send_modify(|offset| offset.ahead = offset.ahead.saturating_add(time));
        self.state()
            .events
            .add(Event::Advanced { ms: time.as_millis().try_into().unwrap_or(u64::MAX) });
        self.wake();
    }

    /// Like [`FaultInjector::advance`], but waits until the broker has handled all timers that expired.
    pub async fn advanced(&self, time: Duration) {
        self.advance(time);
        let ahead = self.clock_offset.borrow().ahead;
        self.wait(ADVANCE_TIMEOUT, || self.state().caught_up >= ahead).await;
    }

    /// Waits until the broker is ready or held, or the timeout expires. Returns whether it is
    /// ready.
    pub async fn serves(&self, max_wait: Duration) -> bool {
        let is_settled = || {
            let state = self.state();
            state.is_ready || state.held.is_some() || state.start_error.is_some()
        };
        self.wait(max_wait, is_settled).await;
        self.state().is_ready
    }

    /// Returns the events starting at number `from`, and the number of the next event.
    #[must_use]
    pub fn events(&self, from: u64) -> (Vec<TimedEvent>, u64) {
        self.state().events.since(from)
    }

    /// Explains why the broker is not ready after a restart.
    pub(crate) fn not_ready_reason(&self) -> String {
        let reason = self.state().start_error.clone();
        let reason = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
        format!("the broker did not become ready again{reason}")
    }

    /// Returns the point at which the broker is held, if any.
    #[must_use]
    pub fn held_at(&self) -> Option<&'static str> {
        self.state().held
    }

    /// Returns whether the broker is ready to serve requests.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        self.state().is_ready
    }

    /// Returns how far the broker's clocks have been advanced.
    #[must_use]
    pub fn ahead(&self) -> Duration {
        self.clock_offset.borrow().ahead
    }

    /// Returns a receiver that is notified of every later state change.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    async fn wait(&self, max_wait: Duration, is_done: impl Fn() -> bool) {
        let mut changes = self.changes();
        let deadline = Instant::now() + max_wait;
        while !is_done() {
            // `changed` cannot fail, because `self` owns the sender.
            if timeout(deadline.saturating_duration_since(Instant::now()), changes.changed())
                .await
                .is_err()
            {
                return;
            }
        }
    }

    fn wake(&self) {
        self.released.notify_all();
        self.changed.send_replace(());
    }

    fn state(&self) -> MutexGuard<'_, InjectorState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies an action that affects the whole broker, and ignores any other action.
    fn apply_to_broker(&self, action: &FaultAction) {
        match action {
            FaultAction::Crash(down) => self.crash(*down),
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
    }

    fn stop_broker(&self, phase: LifecycleState, next: AfterStop) {
        let mut state = self.state();
        // A broker that is already down keeps its planned restart. One that is shutting down can
        // still be killed.
        if let Some(phase_sender) =
            state.phase.clone().filter(|phase_sender| *phase_sender.borrow() < phase)
        {
            state.after_stop = next;
            state.start_error = None;
            state.is_ready = false;
            if phase == LifecycleState::Kill {
                state.events.add(Event::Crashed);
            }
            // Kill the broker before crashing the disk, so that it never sees the resulting I/O
            // errors.
            phase_sender.send_replace(phase);
            if phase == LifecycleState::Kill {
                self.disk.crash(PowerLoss::LosesUnsynced);
            }
        }
        if next == AfterStop::Exit {
            // Faults that have not fired must not delay the shutdown.
            state.faults.remove(None);
            state.is_stopped = true;
            state.skips_delays = true;
        }
        state.held = None;
        state.releases += 1;
        drop(state);
        self.wake();
    }
}

/// The largest clock jump, chosen so that time arithmetic cannot overflow.
pub(crate) const JUMP_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 3_600);

/// The time that the broker may take to handle expired timers after a clock jump.
const ADVANCE_TIMEOUT: Duration = Duration::from_secs(5);

/// Default properties that make tests faster. The properties of a test override them.
pub const SETTINGS: [(&str, &str); 2] =
    [("group.initial.rebalance.delay.ms", "0"), ("verdict.journal.bytes", "8388608")];
