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
enum CurrentDriver {
    /// The queues are empty, and the next submitter becomes the driver.
    Idle,
    /// The thread that pushed an input while the state machine was idle.
    Submitter,
    /// The owner thread, which is driving or has been woken to do so.
    Owner,
}

/// The action that a submitter must take after a push.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PushOutcome {
    /// Do nothing, because the current driver will handle the input.
    Queued,
    /// Drive the state machine.
    Drive,
    /// Wake the owner.
    WakeOwner,
    /// Fail, because the combiner is closed and the input was dropped.
    Closed,
}

/// The action that a driver must take after it tries to stop driving.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaveOutcome {
    /// Do nothing. There is no work until the alarm, unless another thread drives.
    Released,
    /// Wake the owner.
    WakeOwner,
    /// Keep driving, because more inputs have arrived.
    KeepDriving,
    /// Notify the owner that the state machine has stopped.
    Stopped,
}

/// The input queues of a state machine. Urgent inputs `U` take priority over events `E`.
pub(crate) struct InputQueue<U, E> {
    urgent: VecDeque<U>,
    events: VecDeque<E>,
    driver: CurrentDriver,
    /// The time at which the owner wakes up. If `None`, it sleeps until it is notified.
    alarm: Option<Timestamp>,
    closed: bool,
}

/// An input of either priority.
pub(crate) enum QueuedInput<U, E> {
    Urgent(U),
    Event(E),
}

impl<U, E> InputQueue<U, E> {
    /// Creates empty queues with the owner as the driver.
    pub(crate) fn new() -> Self {
        Self {
            urgent: VecDeque::new(),
            events: VecDeque::new(),
            driver: CurrentDriver::Owner,
            alarm: None,
            closed: false,
        }
    }

    /// Queues an input.
    pub(crate) fn push(&mut self, input: QueuedInput<U, E>) -> PushOutcome {
        if self.closed {
            return PushOutcome::Closed;
        }
        match input {
            QueuedInput::Urgent(input) => self.urgent.push_back(input),
            QueuedInput::Event(input) => self.events.push_back(input),
        }
        match self.driver {
            CurrentDriver::Idle => {
                self.driver = CurrentDriver::Submitter;
                PushOutcome::Drive
            }
            CurrentDriver::Submitter | CurrentDriver::Owner => PushOutcome::Queued,
        }
    }

    /// Queues an input. If the state machine is idle, makes the owner the driver instead of the
    /// caller.
    pub(crate) fn push_for_owner(&mut self, input: QueuedInput<U, E>) -> PushOutcome {
        match self.push(input) {
            PushOutcome::Drive => {
                self.driver = CurrentDriver::Owner;
                PushOutcome::WakeOwner
            }
            other => other,
        }
    }

    /// Dequeues the next input for the driver.
    pub(crate) fn next(&mut self) -> Option<QueuedInput<U, E>> {
        let urgent = self.urgent.pop_front().map(QueuedInput::Urgent);
        urgent.or_else(|| self.events.pop_front().map(QueuedInput::Event))
    }

    /// Stops driving if the queues are empty. `timeout` is the time at which the next timer is due.
    pub(crate) fn leave(&mut self, timeout: Option<Timestamp>) -> LeaveOutcome {
        if self.has_inputs() {
            return LeaveOutcome::KeepDriving;
        }
        let was_owner = self.driver == CurrentDriver::Owner;
        self.driver = CurrentDriver::Idle;
        if was_owner {
            // The owner reads the alarm next, so it needs no notification.
            self.alarm = timeout;
            return LeaveOutcome::Released;
        }
        let is_earlier = timeout.is_some_and(|at| self.alarm.is_none_or(|alarm| at < alarm));
        if is_earlier {
            self.alarm = timeout;
            return LeaveOutcome::WakeOwner;
        }
        LeaveOutcome::Released
    }

    /// Makes the owner the driver if there is more work, and returns whether it did. `has_own`
    /// indicates that the state machine has work of its own.
    pub(crate) fn hand_over(&mut self, has_own: bool) -> bool {
        let has_work = has_own || self.has_inputs();
        if has_work {
            self.driver = CurrentDriver::Owner;
        }
        has_work
    }

    /// Makes the owner the driver of a state machine that has stopped.
    pub(crate) fn keep_for_owner(&mut self) {
        self.driver = CurrentDriver::Owner;
    }

    /// Makes the owner the driver and returns true, unless a submitter is driving. In that case the
    /// submitter updates the alarm when it leaves.
    pub(crate) fn enter(&mut self) -> bool {
        match self.driver {
            CurrentDriver::Idle | CurrentDriver::Owner => {
                self.driver = CurrentDriver::Owner;
                true
            }
            CurrentDriver::Submitter => false,
        }
    }

    /// Returns the time until which the owner may sleep.
    pub(crate) fn alarm(&self) -> Option<Timestamp> {
        self.alarm
    }

    /// Clears the alarm, so that the next driver to leave sets it again.
    pub(crate) fn clear_alarm(&mut self) {
        self.alarm = None;
    }

    /// Rejects all further inputs and returns those that are still queued.
    pub(crate) fn close(&mut self) -> (VecDeque<U>, VecDeque<E>) {
        self.closed = true;
        (std::mem::take(&mut self.urgent), std::mem::take(&mut self.events))
    }

    fn has_inputs(&self) -> bool {
        !self.urgent.is_empty() || !self.events.is_empty()
    }
}
