//! Fault injection for a real broker: a test specifies what fails and when.
//!
//! The [`Rig`] sees every point at which a fault can fire: each request and response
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
mod history;
mod hooks;
mod intercept;
mod mark_subscriber;
mod message;
mod parse;
mod state;
mod supervisor;

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tracing::Dispatch;
use verdict_server::hooks::Moved;
use verdict_server::lifecycle::Phase;
use verdict_server::storage::{MemoryDisk, PowerLoss};

pub use self::broker::RigBroker;
pub use self::events::{Event, Happened, Passed};
pub use self::fault::{At, BadFault, Fault};
use self::parse::{Act, Place};
pub use self::state::Known;
use self::state::State;
pub use self::supervisor::live;

/// The `client.id` of the fault injector's own requests, which are exempt from faults.
pub(crate) const OWN_CLIENT: &str = "verdict-rig";

/// Injects faults into a broker and records the broker's events.
pub struct Rig {
    state: Mutex<State>,
    /// Wakes the I/O threads that a `hold` fault has blocked.
    released: Condvar,
    /// Notifies waiting tasks of any state change.
    changed: watch::Sender<()>,
    moved: watch::Sender<Moved>,
    ear: Dispatch,
    disk: MemoryDisk,
}

/// The supervisor's next step after the broker has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    /// Restart the broker after this delay.
    Life(Duration),
    /// Do not restart the broker.
    End,
}

impl Default for Rig {
    fn default() -> Self {
        Self {
            state: Mutex::new(State::new()),
            released: Condvar::new(),
            changed: watch::Sender::new(()),
            moved: watch::Sender::new(Moved::default()),
            ear: mark_subscriber::ear(),
            disk: MemoryDisk::new(),
        }
    }
}

impl Rig {
    /// Registers a fault and returns its number. A fault without a trigger fires immediately.
    ///
    /// # Errors
    /// Returns an error if the fault is invalid.
    pub fn fault(&self, fault: &Fault) -> Result<u64, BadFault> {
        let (place, after, act) = fault.read()?;
        let is_now = place == Place::Now;
        let number = self.state().faults.add(fault.clone(), (place, after, act.clone()));
        if is_now {
            self.do_to_broker(&act);
        }
        Ok(number)
    }

    /// Returns all faults in the order in which they were registered.
    #[must_use]
    pub fn faults(&self) -> Vec<Known> {
        self.state().faults.known()
    }

    /// Removes the given fault, or all faults if `number` is `None`. Returns whether any fault was
    /// removed.
    pub fn forget(&self, number: Option<u64>) -> bool {
        self.state().faults.forget(number)
    }

    /// Waits until the fault has fired or the timeout expires, and returns its status. Returns
    /// `None` if the fault does not exist.
    pub async fn struck(&self, number: u64, patience: Duration) -> Option<Known> {
        let find = || self.faults().into_iter().find(|known| known.fault == number);
        self.wait(patience, || find().is_none_or(|known| known.struck)).await;
        find()
    }

    /// Resumes everything that a `hold` fault has blocked.
    pub fn go_on(&self) {
        let mut state = self.state();
        state.held = None;
        state.releases += 1;
        state.events.add(Event::Continued);
        drop(state);
        self.wake();
        // Wake the node driver, which sleeps until the clock offset changes.
        self.moved.send_modify(|_| {});
    }

    /// Crashes the broker as in a power loss, and restarts it after `down`.
    pub fn crash(&self, down: Duration) {
        self.end_life(Phase::Kill, Next::Life(down));
    }

    /// Shuts the broker down cleanly and starts it again.
    pub fn restart(&self) {
        self.end_life(Phase::Stop, Next::Life(Duration::ZERO));
    }

    /// Shuts the broker down cleanly without restarting it.
    pub fn stop(&self) {
        self.end_life(Phase::Stop, Next::End);
    }

    /// Kills the broker without restarting it.
    pub(crate) fn kill(&self) {
        self.end_life(Phase::Kill, Next::End);
    }

    /// Cancels all faults, delays and pauses, then waits until all client connections are closed
    /// and the broker has processed their requests.
    pub(crate) async fn all_left(&self, patience: Duration) {
        self.forget(None);
        self.state().is_hurried = true;
        self.go_on();
        self.wait(patience, || self.state().connections == 0).await;
    }

    /// Returns whether a fault has made a file operation fail.
    pub(crate) fn has_failed_disk(&self) -> bool {
        self.state().has_failed_disk
    }

    /// Advances the broker's clocks immediately, by at most ten years.
    pub fn advance(&self, time: Duration) {
        let time = time.min(JUMP_MAX);
        self.moved.send_modify(|moved| moved.ahead = moved.ahead.saturating_add(time));
        self.state()
            .events
            .add(Event::Advanced { ms: time.as_millis().try_into().unwrap_or(u64::MAX) });
        self.wake();
    }

    /// Like [`Rig::advance`], but waits until the broker has handled all timers that expired.
    pub async fn advanced(&self, time: Duration) {
        self.advance(time);
        let ahead = self.moved.borrow().ahead;
        self.wait(PATIENCE, || self.state().caught_up >= ahead).await;
    }

    /// Waits until the broker is ready or held, or the timeout expires. Returns whether it is
    /// ready.
    pub async fn serves(&self, patience: Duration) -> bool {
        let is_settled = || {
            let state = self.state();
            state.serves || state.held.is_some()
        };
        self.wait(patience, is_settled).await;
        self.state().serves
    }

    /// Returns the events starting at number `from`, and the number of the next event.
    #[must_use]
    pub fn events(&self, from: u64) -> (Vec<Happened>, u64) {
        self.state().events.from(from)
    }

    /// Returns the point at which the broker is held, if any.
    #[must_use]
    pub fn held_at(&self) -> Option<&'static str> {
        self.state().held
    }

    /// Returns whether the broker is ready to serve requests.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        self.state().serves
    }

    /// Returns how far the broker's clocks have been advanced.
    #[must_use]
    pub fn ahead(&self) -> Duration {
        self.moved.borrow().ahead
    }

    /// Returns a receiver that is notified of every later state change.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    async fn wait(&self, patience: Duration, is_done: impl Fn() -> bool) {
        let mut changes = self.changes();
        let over = Instant::now() + patience;
        while !is_done() {
            // `changed` cannot fail, because `self` owns the sender.
            if timeout(over.saturating_duration_since(Instant::now()), changes.changed())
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

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies an action that affects the whole broker, and ignores any other action.
    fn do_to_broker(&self, act: &Act) {
        match act {
            Act::Crash(down) => self.crash(*down),
            Act::Advance(time) => self.advance(*time),
            Act::Jump(ms) => self.moved.send_modify(|moved| {
                moved.wall_ms = moved.wall_ms.saturating_add(*ms);
            }),
            Act::Pause(client, time) => {
                self.state().paused.insert(client.clone(), Instant::now() + *time);
            }
            Act::Hold
            | Act::Drop
            | Act::Silence
            | Act::Delay(_)
            | Act::Refuse(_)
            | Act::DiskIo
            | Act::DiskNoSpace => {}
        }
        self.wake();
    }

    fn end_life(&self, phase: Phase, next: Next) {
        let mut state = self.state();
        // A broker that is already down keeps its planned restart. One that is shutting down can
        // still be killed.
        if let Some(life) = state.life.clone().filter(|life| *life.borrow() < phase) {
            state.next = next;
            state.serves = false;
            if phase == Phase::Kill {
                state.events.add(Event::Crashed);
            }
            // Kill the broker before crashing the disk, so that it never sees the resulting I/O
            // errors.
            life.send_replace(phase);
            if phase == Phase::Kill {
                self.disk.crash(PowerLoss::LosesUnsynced);
            }
        }
        if next == Next::End {
            // Faults that have not fired must not delay the shutdown.
            state.faults.forget(None);
            state.is_over = true;
            state.is_hurried = true;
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
const PATIENCE: Duration = Duration::from_secs(5);

/// Default properties that make tests faster. The properties of a test override them.
pub const SETTINGS: [(&str, &str); 2] =
    [("group.initial.rebalance.delay.ms", "0"), ("verdict.journal.bytes", "8388608")];
