//! Alternates between the steps of the broker and the handlers of the events that they return.

use super::state::ApiBroker;
use super::{event_delivery, fetch};
use crate::io::Output;
use crate::time::Now;

impl ApiBroker {
    /// Finishes an input by processing the effects that it queued.
    pub(crate) fn end_input(&mut self) {
        self.open_recovered_logs();
        self.process_effects();
        if self.has_pending_leader_loads() {
            self.advance_leader_loads();
            self.process_effects();
        }
    }

    /// Runs all expired timers and ticks the state machines.
    pub(crate) fn tick(&mut self) {
        // The handler of one timer may cancel the next.
        while self.run_timer() {
            self.deliver_events();
        }
        self.tick_components();
    }

    /// Returns the next output, or `None` once the input and all resulting messages have been
    /// processed. `is_put_delayed` says that the open turns could not be committed yet, even if they
    /// were on the disk.
    pub(crate) fn poll_output(&mut self, now: Now, is_put_delayed: bool) -> Option<Output> {
        self.now = now;
        loop {
            if let Some(output) = self.next_output() {
                return Some(output);
            }
            if let Some(message) = self.messages.pop() {
                self.deliver(message);
                self.process_effects();
                continue;
            }
            if is_put_delayed && self.can_defer_write() {
                self.store.flush_without_journal();
            } else {
                self.store.flush();
            }
            if !self.store.has_events() {
                return self.next_output();
            }
            self.process_effects();
        }
    }

    /// Processes effects and events until none remain and the turn is closed.
    fn process_effects(&mut self) {
        loop {
            self.deliver_events();
            fetch::evaluate_woken(self);
            if !self.step() {
                return;
            }
        }
    }

    fn deliver_events(&mut self) {
        while let Some(event) = self.poll_event() {
            event_delivery::deliver(self, event);
        }
    }
}
