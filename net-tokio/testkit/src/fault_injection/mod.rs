//! Fault injection for a real broker: a test specifies what fails and when.
//!
//! The [`FaultInjector`] sees every point at which a fault can fire: each request and response
//! ([`intercept`]), each file operation ([`file_system`]), and each coverage mark that the core
//! reaches ([`mark_subscriber`]). Its faults, clock offset, events and disk survive when the broker
//! crashes and the [`supervisor`] restarts it. It can also run a [`cluster`] of several brokers.
//!
//! For a broker without a fault injector, the overhead is one `Option` check per message.

mod actions;
mod bootstrap;
mod broker;
mod broker_status;
mod cluster;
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
mod placement;
pub(crate) mod roles;
mod state;
mod supervisor;
mod transaction_keys;

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tracing::Dispatch;
use verdict_server::hooks::ClockOffset;
use verdict_server::lifecycle::LifecycleState;

pub use self::broker::FaultyBroker;
use self::broker_status::BrokerStatus;
pub use self::events::{Event, RequestInfo, TimedEvent};
pub use self::fault::{At, BadFault, Fault};
pub(crate) use self::message_attributes::LEADER_APIS;
pub(crate) use self::observer::{RequestTreatment, TrafficObserver};
pub(crate) use self::parse::FaultAction;
use self::parse::Trigger;
use self::placement::RoleError;
pub use self::state::FaultStatus;
use self::state::InjectorState;
pub use self::supervisor::supervise;
pub(crate) use self::transaction_keys::TransactionKeys;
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
    brokers: usize,
    observer: Option<Arc<dyn TrafficObserver>>,
}

/// The largest number of brokers in a test cluster.
pub const BROKERS_MAX: usize = 9;

impl Default for FaultInjector {
    fn default() -> Self {
        Self::with_brokers(1)
    }
}

impl FaultInjector {
    /// Creates an injector for a single broker, or for a cluster of brokers with the ids from 0 on.
    ///
    /// # Panics
    /// Panics unless the number is from 1 to [`BROKERS_MAX`].
    #[must_use]
    pub fn with_brokers(brokers: usize) -> Self {
        assert!((1..=BROKERS_MAX).contains(&brokers), "expected 1 to {BROKERS_MAX} brokers");
        Self {
            state: Mutex::new(InjectorState::new(brokers)),
            released: Condvar::new(),
            changed: watch::Sender::new(()),
            clock_offset: watch::Sender::new(ClockOffset::default()),
            mark_dispatch: mark_subscriber::dispatch(),
            brokers,
            observer: None,
        }
    }

    pub(crate) fn with_observer(brokers: usize, observer: Arc<dyn TrafficObserver>) -> Self {
        Self { observer: Some(observer), ..Self::with_brokers(brokers) }
    }

    /// Returns the number of brokers, including those that are down.
    #[must_use]
    pub const fn brokers(&self) -> usize {
        self.brokers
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
        !state.is_serving()
            || is_paused
            || state.delayed_until.is_some_and(|it| it > Instant::now())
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
    /// Returns an error if the fault is invalid, or has no trigger and cannot be applied now.
    pub fn fault(&self, fault: &Fault) -> Result<u64, BadFault> {
        fault.check_for(self.brokers)?;
        let (trigger, after, action) = fault.parse()?;
        if trigger == Trigger::Now {
            match self.apply(&action, None) {
                // A test can put a role where it needs it without asking where it is.
                Ok(_) | Err(RoleError::AlreadyThere) => {}
                Err(error) => {
                    return Err(BadFault(format!(
                        "cannot apply `{}`: {}",
                        fault.act,
                        error.reason()
                    )));
                }
            }
        }
        Ok(self.state().faults.add(fault.clone(), trigger, after, action))
    }

    /// Like [`Self::fault`], but also waits until a cluster has completed the change that a fault
    /// without a trigger begins.
    pub(crate) async fn completed_fault(&self, fault: &Fault) -> Result<u64, BadFault> {
        if !fault.at.is_now() {
            return self.fault(fault);
        }
        self.roles_current().await;
        let number = self.fault(fault)?;
        self.change_completed().await;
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
        state.brokers.iter_mut().for_each(BrokerStatus::release);
        state.events.add(Event::Continued);
        drop(state);
        self.wake();
        self.wake_nodes();
    }

    /// Crashes all brokers as in a power loss, and restarts them after `down`.
    pub fn crash(&self, down: Duration) {
        self.stop_brokers(None, LifecycleState::Kill, down);
    }

    /// Shuts all brokers down cleanly and starts them again.
    pub fn restart(&self) {
        self.stop_brokers(None, LifecycleState::Stop, Duration::ZERO);
    }

    /// Stops the brokers without restarting them. A single broker shuts down cleanly.
    pub fn stop(&self) {
        // A cluster's data ends with it, so a handover would only take time.
        self.end(if self.brokers == 1 { LifecycleState::Stop } else { LifecycleState::Kill });
    }

    /// Kills the brokers without restarting them.
    pub(crate) fn kill(&self) {
        self.end(LifecycleState::Kill);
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
        let is_behind = |broker: &BrokerStatus| {
            broker.caught_up < ahead && (broker.is_ready() || self.brokers == 1)
        };
        self.wait(ADVANCE_TIMEOUT, || !self.state().brokers.iter().any(is_behind)).await;
    }

    /// Waits until the broker is ready or held, or the timeout expires. Returns whether it is
    /// ready.
    pub async fn serves(&self, max_wait: Duration) -> bool {
        let is_settled = || {
            let state = self.state();
            state.is_serving() || state.held().is_some() || state.start_error().is_some()
        };
        self.wait(max_wait, is_settled).await;
        self.state().is_serving()
    }

    /// Returns the events starting at number `from`, and the number of the next event.
    #[must_use]
    pub fn events(&self, from: u64) -> (Vec<TimedEvent>, u64) {
        self.state().events.since(from)
    }

    /// Explains why the broker is not ready after a restart.
    pub(crate) fn not_ready_reason(&self) -> String {
        let reason = self.state().start_error().map(str::to_owned);
        let reason = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
        format!("the broker did not become ready again{reason}")
    }

    /// Returns the point at which the broker is held, if any.
    #[must_use]
    pub fn held_at(&self) -> Option<&'static str> {
        self.state().held()
    }

    /// Returns whether the broker is ready to serve requests.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        self.state().is_serving()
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

    /// Wakes the node drivers, which sleep until the clock offset changes.
    fn wake_nodes(&self) {
        self.clock_offset.send_modify(|_| {});
    }

    fn state(&self) -> MutexGuard<'_, InjectorState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The largest clock jump, chosen so that time arithmetic cannot overflow.
pub(crate) const JUMP_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 3_600);

/// The time that the broker may take to handle expired timers after a clock jump.
const ADVANCE_TIMEOUT: Duration = Duration::from_secs(5);

/// Default properties that make tests faster. The properties of a test override them.
pub const SETTINGS: [(&str, &str); 2] =
    [("group.initial.rebalance.delay.ms", "0"), ("verdict.journal.bytes", "8388608")];
