//! Delays that end at a step of the protocol instead of after a random time.
//!
//! A late message does harm only within a few steps of what overtook it. A hold therefore schedules
//! its message after the longest delay that the fault model allows, and moves it forward when the
//! chosen step occurs.

use verdict_core::io::{ConnId, IoQueue};

use super::Env;
use super::event_queue::ScheduledEvent;
use super::scheduler::Scheduler;
use crate::faults::choices::{Choices, Label, one_of};
use crate::history::ClientId;

/// The longest time for which the network holds a message.
pub(super) const MESSAGE_HOLD_US: u64 = 9_000_000;
/// The longest time for which a disk holds an I/O queue.
pub(crate) const DISK_HOLD_US: u64 = 3_000_000;

/// An event that can end a hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProtocolStep {
    RequestOf(ClientId),
    /// Any client sends a request that writes records or changes a transaction.
    ClientWrite,
    PutOf {
        broker: usize,
    },
    Move,
    CoordinatorMove,
    Restart,
    Checkpoint,
}

/// The scheduled events that a hold delays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Held {
    Requests(ConnId),
    Responses(ConnId),
    /// The arrival of a request at the bucket, by its ordinal in the event queue.
    BucketRequest(u32),
    Disk {
        broker: usize,
        lane: IoQueue,
    },
}

impl Held {
    fn includes(self, ordinal: u32, event: &ScheduledEvent) -> bool {
        match (self, event) {
            (
                Self::Requests(own),
                ScheduledEvent::RequestArrives { conn, .. } | ScheduledEvent::ConnClosed { conn },
            )
            | (Self::Responses(own), ScheduledEvent::ResponseArrives { conn, .. }) => own == *conn,
            (Self::BucketRequest(own), _) => own == ordinal,
            (Self::Disk { .. }, &ScheduledEvent::FileDone { broker, lane, .. }) => {
                self == Self::Disk { broker, lane }
            }
            _ => false,
        }
    }
}

#[derive(Clone, Debug)]
struct Hold {
    held: Held,
    until: ProtocolStep,
    /// The number of times that the step has yet to occur.
    remaining: u32,
    deadline_us: u64,
}

/// The holds that have not ended.
#[derive(Clone, Debug, Default)]
pub(crate) struct Holds(Vec<Hold>);

impl Holds {
    pub(crate) fn on_step(&mut self, step: ProtocolStep) {
        for hold in self.0.iter_mut().filter(|hold| hold.until == step) {
            hold.remaining = hold.remaining.saturating_sub(1);
        }
    }

    /// Removes and returns a hold whose step has occurred before its deadline.
    pub(crate) fn take_ended(&mut self, now_us: u64) -> Option<Held> {
        self.0.retain(|hold| hold.deadline_us > now_us);
        let ended = self.0.iter().position(|hold| hold.remaining == 0)?;
        Some(self.0.remove(ended).held)
    }
}

impl Scheduler<'_> {
    /// Begins a hold, which usually lasts for a few occurrences of `usual`. The caller delays the events
    /// by `longest_us`.
    pub(crate) fn hold(&mut self, held: Held, usual: ProtocolStep, longest_us: u64) {
        let choices = &mut *self.choices;
        let until = one_of! { |sum| choices.below(Label::HoldEnd, sum);
            weight 8 => usual,
            weight 1 => ProtocolStep::Restart,
            weight 1 => ProtocolStep::Checkpoint,
            weight 2 if self.has_bucket => ProtocolStep::Move,
            weight 4 if self.has_bucket => ProtocolStep::CoordinatorMove,
            else => usual,
        };
        let remaining = match until {
            ProtocolStep::Restart | ProtocolStep::Checkpoint => 1,
            // A request can reach its broker again after the partition has moved away and back.
            ProtocolStep::Move | ProtocolStep::CoordinatorMove => {
                1 + choices.below(Label::HoldEnd, 4)
            }
            _ => 2 + choices.below(Label::HoldEnd, 10),
        };
        self.holds.0.push(Hold { held, until, remaining, deadline_us: self.now_us + longest_us });
    }
}

impl Env {
    /// Lets the events of a hold occur now, in their order. Returns the time of the last.
    pub(crate) fn end_hold(&mut self, held: Held) -> u64 {
        let events = self.queue.entries().filter(|(at, event)| held.includes(at.ordinal, event));
        let mut positions: Vec<_> = events.map(|(position, _)| position).collect();
        positions.sort_unstable();
        // The step that ended the hold has yet to take effect, and either may come first. A request
        // takes about a millisecond, and a new leader much longer.
        let most_us = [3_000, 3_000, 100_000][self.choices.below(Label::HoldEnd, 3) as usize];
        let mut at_us = self.now_us + self.choices.between(Label::HoldEnd, 1, most_us);
        for position in positions {
            at_us += 1;
            self.queue.reschedule(position, at_us.min(position.at_us));
        }
        if let Held::Responses(conn) = held {
            self.network.resume_responses(conn, at_us);
        }
        if self.trace.wants_lines() {
            self.trace.line(self.now_us, "world", &format!("the hold of {held:?} ends"));
        }
        at_us
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HELD: Held = Held::Requests(ConnId(1));

    fn until_second_request() -> Holds {
        let until = ProtocolStep::RequestOf(1);
        Holds(vec![Hold { held: HELD, until, remaining: 2, deadline_us: 100 }])
    }

    #[test]
    fn hold_ends_when_its_own_step_has_occurred_often_enough() {
        let mut holds = until_second_request();
        for step in [ProtocolStep::RequestOf(1), ProtocolStep::RequestOf(2), ProtocolStep::Move] {
            holds.on_step(step);
            assert_eq!(holds.take_ended(0), None);
        }
        holds.on_step(ProtocolStep::RequestOf(1));
        assert_eq!([holds.take_ended(0), holds.take_ended(0)], [Some(HELD), None]);
    }

    #[test]
    fn hold_past_its_deadline_moves_no_later_event() {
        let mut holds = until_second_request();
        (0..2).for_each(|_| holds.on_step(ProtocolStep::RequestOf(1)));
        assert_eq!(holds.take_ended(100), None);
    }
}
