//! The combiner's input queues and its record of which thread is driving, kept under one lock.
//!
//! The single lock ensures that no input is lost. A driver stops in the same critical section in
//! which it finds both queues empty. A submitter learns whether there is a driver in the same
//! critical section in which it pushes. At most one thread drives at a time.
//!
//! ```text
//!          push                       budget spent, or stopped
//!   Idle ─────────► Submitter ──────────────────────────────────► Owner
//!    │ ▲ queues empty  │                                          ▲ │ queues empty
//!    │ └───────────────┘                                          │ └─────► Idle
//!    └────────────────────────────────────────────────────────────┘
//!       push_for_owner, or the owner wakes up
//! ```
//!
//! When there is no work, the owner thread sleeps until its `alarm`. It is woken when a submitter
//! hands over the state machine, or leaves it with a timeout that is earlier than the alarm.

use std::collections::VecDeque;

use verdict_core::time::Timestamp;

/// The thread that drives the state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Driver {
    /// The queues are empty, and the next submitter becomes the driver.
    Nobody,
    /// The thread that pushed an input while the state machine was idle.
    Guest,
    /// The owner thread, which is driving or has been woken to do so.
    Owner,
}

/// The action that a submitter must take after a push.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pushed {
    /// Do nothing, because the current driver will handle the input.
    Seen,
    /// Drive the state machine.
    Drive,
    /// Wake the owner.
    WakeOwner,
    /// Fail, because the combiner is closed and the input was dropped.
    Closed,
}

/// The action that a driver must take after it tries to stop driving.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Left {
    /// Do nothing. There is no work until the alarm, unless another thread drives.
    Quietly,
    /// Wake the owner.
    WakeOwner,
    /// Keep driving, because more inputs have arrived.
    Not,
    /// Notify the owner that the state machine has stopped.
    Over,
}

/// The input queues of a state machine. Urgent inputs `U` take priority over events `E`.
pub(crate) struct Inbox<U, E> {
    urgent: VecDeque<U>,
    events: VecDeque<E>,
    driver: Driver,
    /// The time at which the owner wakes up. If `None`, it sleeps until it is notified.
    alarm: Option<Timestamp>,
    closed: bool,
}

/// An input of either priority.
pub(crate) enum Next<U, E> {
    Urgent(U),
    Event(E),
}

impl<U, E> Inbox<U, E> {
    /// Creates empty queues with the owner as the driver.
    pub(crate) fn new() -> Self {
        Self {
            urgent: VecDeque::new(),
            events: VecDeque::new(),
            driver: Driver::Owner,
            alarm: None,
            closed: false,
        }
    }

    /// Queues an input.
    pub(crate) fn push(&mut self, input: Next<U, E>) -> Pushed {
        if self.closed {
            return Pushed::Closed;
        }
        match input {
            Next::Urgent(input) => self.urgent.push_back(input),
            Next::Event(input) => self.events.push_back(input),
        }
        match self.driver {
            Driver::Nobody => {
                self.driver = Driver::Guest;
                Pushed::Drive
            }
            Driver::Guest | Driver::Owner => Pushed::Seen,
        }
    }

    /// Queues an input. If the state machine is idle, makes the owner the driver instead of the
    /// caller.
    pub(crate) fn push_for_owner(&mut self, input: Next<U, E>) -> Pushed {
        match self.push(input) {
            Pushed::Drive => {
                self.driver = Driver::Owner;
                Pushed::WakeOwner
            }
            other => other,
        }
    }

    /// Dequeues the next input for the driver.
    pub(crate) fn next(&mut self) -> Option<Next<U, E>> {
        let urgent = self.urgent.pop_front().map(Next::Urgent);
        urgent.or_else(|| self.events.pop_front().map(Next::Event))
    }

    /// Stops driving if the queues are empty. `timeout` is the time at which the next timer is due.
    pub(crate) fn leave(&mut self, timeout: Option<Timestamp>) -> Left {
        if self.is_waited_for() {
            return Left::Not;
        }
        let was_owner = self.driver == Driver::Owner;
        self.driver = Driver::Nobody;
        if was_owner {
            // The owner reads the alarm next, so it needs no notification.
            self.alarm = timeout;
            return Left::Quietly;
        }
        let is_earlier = timeout.is_some_and(|at| self.alarm.is_none_or(|alarm| at < alarm));
        if is_earlier {
            self.alarm = timeout;
            return Left::WakeOwner;
        }
        Left::Quietly
    }

    /// Makes the owner the driver if there is more work, and returns whether it did. `has_own`
    /// indicates that the state machine has internal inputs.
    pub(crate) fn hand_over(&mut self, has_own: bool) -> bool {
        let has_work = has_own || self.is_waited_for();
        if has_work {
            self.driver = Driver::Owner;
        }
        has_work
    }

    /// Makes the owner the driver of a state machine that has stopped.
    pub(crate) fn keep_for_owner(&mut self) {
        self.driver = Driver::Owner;
    }

    /// Makes the owner the driver and returns true, unless a submitter is driving. In that case the
    /// submitter updates the alarm when it leaves.
    pub(crate) fn enter(&mut self) -> bool {
        match self.driver {
            Driver::Nobody | Driver::Owner => {
                self.driver = Driver::Owner;
                true
            }
            Driver::Guest => false,
        }
    }

    /// Returns the time until which the owner may sleep.
    pub(crate) fn alarm(&self) -> Option<Timestamp> {
        self.alarm
    }

    /// Clears the alarm, so that the next driver to leave sets it again.
    pub(crate) fn rang(&mut self) {
        self.alarm = None;
    }

    /// Rejects all further inputs and returns those that are still queued.
    pub(crate) fn close(&mut self) -> (VecDeque<U>, VecDeque<E>) {
        self.closed = true;
        (std::mem::take(&mut self.urgent), std::mem::take(&mut self.events))
    }

    fn is_waited_for(&self) -> bool {
        !self.urgent.is_empty() || !self.events.is_empty()
    }
}
