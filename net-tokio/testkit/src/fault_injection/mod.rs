//! A broker on a rig: a test says what goes wrong, and when.
//!
//! Everything that a fault can strike passes here first: each request and each answer
//! (`conn/rigged.rs`), each file operation ([`file_system`]), and each point that the core passes
//! ([`mark_subscriber`]). The [`Rig`] outlives the broker's lives, which [`supervisor`] leads: its faults, clock,
//! events and disk go on when the broker dies.
//!
//! A broker without a rig pays one look at an empty `Option` for each message.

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

/// The `client.id` of what the rig itself asks the broker; no fault strikes it.
pub(crate) const OWN_CLIENT: &str = "verdict-rig";

/// What goes wrong with a broker, and what has happened to it.
pub struct Rig {
    state: Mutex<State>,
    /// Wakes lanes that are held.
    released: Condvar,
    /// Changes with everything that somebody may wait for.
    changed: watch::Sender<()>,
    moved: watch::Sender<Moved>,
    ear: Dispatch,
    disk: MemoryDisk,
}

/// What comes after a life of the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    /// Another one, after this time.
    Life(Duration),
    /// Nothing.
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
    /// Adds a fault, or does it if it is for now; its number.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn fault(&self, fault: &Fault) -> Result<u64, BadFault> {
        let (place, after, act) = fault.read()?;
        let is_now = place == Place::Now;
        let number = self.state().faults.add(fault.clone(), (place, after, act.clone()));
        if is_now {
            self.do_to_broker(&act);
        }
        Ok(number)
    }

    /// All faults, in the order in which they were asked for.
    #[must_use]
    pub fn faults(&self) -> Vec<Known> {
        self.state().faults.known()
    }

    /// Forgets a fault that has not struck, or all of them; whether there was one.
    pub fn forget(&self, number: Option<u64>) -> bool {
        self.state().faults.forget(number)
    }

    /// A fault as soon as it has struck, or as it is after this time.
    pub async fn struck(&self, number: u64, patience: Duration) -> Option<Known> {
        let find = || self.faults().into_iter().find(|known| known.fault == number);
        self.wait(patience, || find().is_none_or(|known| known.struck)).await;
        find()
    }

    /// Lets everything go on that is held.
    pub fn go_on(&self) {
        let mut state = self.state();
        state.held = None;
        state.releases += 1;
        state.events.add(Event::Continued);
        drop(state);
        self.wake();
        // The node's owner sleeps until its clock moves.
        self.moved.send_modify(|_| {});
    }

    /// The broker dies as if it had lost power, and is back after this time.
    pub fn crash(&self, down: Duration) {
        self.end_life(Phase::Kill, Next::Life(down));
    }

    /// The broker stops cleanly, and starts again.
    pub fn restart(&self) {
        self.end_life(Phase::Stop, Next::Life(Duration::ZERO));
    }

    /// The broker stops cleanly, for good.
    pub fn stop(&self) {
        self.end_life(Phase::Stop, Next::End);
    }

    /// The broker is gone at once, for good.
    pub(crate) fn kill(&self) {
        self.end_life(Phase::Kill, Next::End);
    }

    /// Ends all delays and pauses, and returns when the clients' connections are closed and the broker
    /// has taken what came by them.
    pub(crate) async fn all_left(&self, patience: Duration) {
        self.forget(None);
        self.state().is_hurried = true;
        self.go_on();
        self.wait(patience, || self.state().connections == 0).await;
    }

    /// Whether a file operation failed by a fault.
    pub(crate) fn has_failed_disk(&self) -> bool {
        self.state().has_failed_disk
    }

    /// Time passes for the broker, at once: ten years at most.
    pub fn advance(&self, time: Duration) {
        let time = time.min(JUMP_MAX);
        self.moved.send_modify(|moved| moved.ahead = moved.ahead.saturating_add(time));
        self.state()
            .events
            .add(Event::Advanced { ms: time.as_millis().try_into().unwrap_or(u64::MAX) });
        self.wake();
    }

    /// As [`Rig::advance`], and returns when the broker has done what was due.
    pub async fn advanced(&self, time: Duration) {
        self.advance(time);
        let ahead = self.moved.borrow().ahead;
        self.wait(PATIENCE, || self.state().caught_up >= ahead).await;
    }

    /// Returns when the broker serves, whatever life it is, or is held; whether it serves.
    pub async fn serves(&self, patience: Duration) -> bool {
        let is_settled = || {
            let state = self.state();
            state.serves || state.held.is_some()
        };
        self.wait(patience, is_settled).await;
        self.state().serves
    }

    /// What happened from the n-th event on, and the number of the next one.
    #[must_use]
    pub fn events(&self, from: u64) -> (Vec<Happened>, u64) {
        self.state().events.from(from)
    }

    /// The point at which the broker is held, if it is.
    #[must_use]
    pub fn held_at(&self) -> Option<&'static str> {
        self.state().held
    }

    /// Whether it serves.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        self.state().serves
    }

    /// How far its clocks are ahead.
    #[must_use]
    pub fn ahead(&self) -> Duration {
        self.moved.borrow().ahead
    }

    /// Returns when something has changed since this was called before.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    async fn wait(&self, patience: Duration, is_done: impl Fn() -> bool) {
        let mut changes = self.changes();
        let over = Instant::now() + patience;
        while !is_done() {
            // The sender is ours.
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

    /// Does what strikes the broker as a whole.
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
        // Who is down already comes back as it was to; who stops can still be killed.
        if let Some(life) = state.life.clone().filter(|life| *life.borrow() < phase) {
            state.next = next;
            state.serves = false;
            if phase == Phase::Kill {
                state.events.add(Event::Crashed);
            }
            // First the broker, which must not learn that its disk is gone.
            life.send_replace(phase);
            if phase == Phase::Kill {
                self.disk.crash(PowerLoss::LosesUnsynced);
            }
        }
        if next == Next::End {
            // Who has not struck yet must not hold up the end.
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

/// The longest jump of a clock: whoever adds to it has room.
pub(crate) const JUMP_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 3_600);

/// How long a change of the clocks may take to have its effects.
const PATIENCE: Duration = Duration::from_secs(5);

/// Settings by which a test does not wait; those that it gives go over them.
pub const SETTINGS: [(&str, &str); 2] =
    [("group.initial.rebalance.delay.ms", "0"), ("verdict.journal.bytes", "8388608")];
