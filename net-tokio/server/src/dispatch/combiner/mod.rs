//! Flat combining: the thread that submits an input runs the state machine, unless another thread
//! already does.
//!
//! Handing a request to a dedicated thread and back costs two wake-ups, which take longer than most
//! requests. A submitter therefore queues its input and, if the state machine is idle, drives it
//! until the queues are empty. If another thread is driving, the submitter returns and that thread
//! handles the input (see [`crate::dispatch::combiner::queue`]).
//!
//! * The state machine's internal inputs come first, then urgent inputs, then events. The events of
//!   one sender stay in order. The event queue is bounded, and senders wait while it is full.
//! * A submitter has a budget of inputs and ticks, so that it can return to its own work. When the
//!   budget is spent, the owner thread takes over and drives until the queues are empty.
//! * The driving thread runs the timers. The owner wakes up for them when the state machine is
//!   idle.
//! * A panic in the state machine aborts the process, regardless of which thread drives it.

use std::sync::{Mutex, MutexGuard};

use tokio::sync::{Notify, Semaphore};
use verdict_core::time::Timestamp;
use verdict_transport::runtime;

use crate::dispatch::combiner::queue::{InputQueue, LeaveOutcome, PushOutcome, QueuedInput};

/// A state machine that a [`Combiner`] can run.
pub(crate) trait StateMachine {
    /// Inputs with high priority and an unbounded queue.
    type Urgent;
    /// Inputs with low priority and a bounded queue.
    type Event;

    /// Handles one input completely, and then runs the timers if one is due.
    fn handle(&mut self, input: QueuedInput<Self::Urgent, Self::Event>);
    /// Takes the next internal input, which the state machine queued for itself.
    fn own(&mut self) -> Option<Self::Urgent>;
    /// Returns whether an internal input is queued.
    fn has_own(&self) -> bool;
    /// Runs the timers if one is due. Returns whether there was any work.
    fn tick_when_due(&mut self) -> bool;
    /// Returns the time at which the next timer is due.
    fn next_timeout(&self) -> Option<Timestamp>;
    /// Returns whether the state machine has stopped and must receive no more inputs.
    fn is_over(&self) -> bool;
}

/// The error returned when an input is submitted after the combiner was closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CombinerClosed;

/// A state machine and its input queues, driven by one thread at a time.
pub(crate) struct Combiner<M: StateMachine> {
    inbox: Mutex<InputQueue<M::Urgent, M::Event>>,
    /// Locked by the thread that the input queue designates as the driver. Only `close` ever waits
    /// for this lock.
    machine: Mutex<Option<M>>,
    capacity: Semaphore,
    owner: Notify,
}

impl<M: StateMachine> Combiner<M> {
    /// Creates a combiner that queues up to `capacity` events. Inputs wait until the owner calls
    /// [`Self::install`].
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            inbox: Mutex::new(InputQueue::new()),
            machine: Mutex::new(None),
            capacity: Semaphore::new(capacity.min(Semaphore::MAX_PERMITS)),
            owner: Notify::new(),
        }
    }

    /// Submits an event, waiting while the queue is full, and drives for at most `budget` inputs.
    pub(crate) async fn submit(&self, event: M::Event, budget: u32) -> Result<(), CombinerClosed> {
        // The permit is returned when the event is dequeued.
        self.capacity.acquire().await.map_err(|_| CombinerClosed)?.forget();
        let pushed = self.inbox().push(QueuedInput::Event(event));
        self.after_push(pushed, budget)
    }

    /// Submits an urgent input and drives for at most `budget` inputs.
    pub(crate) fn submit_urgent(
        &self,
        input: M::Urgent,
        budget: u32,
    ) -> Result<(), CombinerClosed> {
        let pushed = self.inbox().push(QueuedInput::Urgent(input));
        self.after_push(pushed, budget)
    }

    /// Submits an urgent input without driving. The current driver or the owner handles it.
    pub(crate) fn submit_to_owner(&self, input: M::Urgent) -> Result<(), CombinerClosed> {
        let pushed = self.inbox().push_for_owner(QueuedInput::Urgent(input));
        self.after_push(pushed, 0)
    }

    fn after_push(&self, pushed: PushOutcome, budget: u32) -> Result<(), CombinerClosed> {
        match pushed {
            PushOutcome::Queued => {}
            PushOutcome::Drive => {
                let outcome = runtime::abort_on_panic(|| self.drive(Some(budget)));
                // Wake the owner only after the state machine is unlocked, or it would block on the
                // lock.
                if matches!(outcome, LeaveOutcome::WakeOwner | LeaveOutcome::Stopped) {
                    self.owner.notify_one();
                }
            }
            PushOutcome::WakeOwner => self.owner.notify_one(),
            PushOutcome::Closed => return Err(CombinerClosed),
        }
        Ok(())
    }

    /// Installs the state machine. The owner calls this before the first [`Self::drive_as_owner`].
    pub(crate) fn install(&self, machine: M) {
        *self.machine() = Some(machine);
    }

    /// Drives until the queues are empty, unless a submitter is driving. Returns whether the state
    /// machine has stopped.
    pub(crate) fn drive_as_owner(&self) -> bool {
        self.inbox().enter()
            && runtime::abort_on_panic(|| self.drive(None)) == LeaveOutcome::Stopped
    }

    /// Returns the time until which the owner may sleep.
    pub(crate) fn alarm(&self) -> Option<Timestamp> {
        self.inbox().alarm()
    }

    /// Clears the alarm. The owner calls this when its sleep ends.
    pub(crate) fn clear_alarm(&self) {
        self.inbox().clear_alarm();
    }

    /// Waits until the owner must drive or its alarm has moved earlier.
    pub(crate) async fn woken(&self) {
        self.owner.notified().await;
    }

    /// Closes the combiner. Drops the queued inputs, and drops the state machine as soon as the
    /// current driver has finished its input.
    pub(crate) fn close(&self) {
        let dropped = self.inbox().close();
        self.capacity.close();
        drop(dropped);
        let machine = self.machine().take();
        drop(machine);
    }

    /// Drives until the queues are empty, or until the budget is spent and the owner takes over.
    fn drive(&self, budget: Option<u32>) -> LeaveOutcome {
        let mut machine = self.machine();
        // `None` means that the combiner was closed in the meantime.
        let Some(machine) = machine.as_mut() else { return LeaveOutcome::Stopped };
        let mut handled = 0_u32;
        // After a tick, the next one may already be due.
        let mut has_ticked = false;
        loop {
            if machine.is_over() {
                self.inbox().keep_for_owner();
                return LeaveOutcome::Stopped;
            }
            if budget.is_some_and(|budget| handled >= budget)
                && self.inbox().hand_over(has_ticked || machine.has_own())
            {
                return LeaveOutcome::WakeOwner;
            }
            has_ticked = false;
            if let Some(input) = self.next(machine) {
                machine.handle(input);
                handled = handled.saturating_add(1);
            } else if machine.tick_when_due() {
                has_ticked = true;
                handled = handled.saturating_add(1);
            } else {
                let outcome = self.inbox().leave(machine.next_timeout());
                if outcome != LeaveOutcome::KeepDriving {
                    return outcome;
                }
            }
        }
    }

    fn next(&self, machine: &mut M) -> Option<QueuedInput<M::Urgent, M::Event>> {
        let next = machine.own().map(QueuedInput::Urgent).or_else(|| self.inbox().next());
        if matches!(next, Some(QueuedInput::Event(_))) {
            self.capacity.add_permits(1);
        }
        next
    }

    fn inbox(&self) -> MutexGuard<'_, InputQueue<M::Urgent, M::Event>> {
        self.inbox.lock().expect("no code panics while holding the queue lock")
    }

    fn machine(&self) -> MutexGuard<'_, Option<M>> {
        self.machine.lock().expect("a panic in the state machine aborts the process")
    }
}

pub(crate) mod queue;
#[cfg(all(test, not(madsim)))]
mod tests;
