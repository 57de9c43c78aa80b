//! The fault injector's implementation of the server's hooks.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tracing::Dispatch;
use verdict_core::io::ConnId;
use verdict_core::marks::Mark;
use verdict_core::node::NodeView;
use verdict_core::types::{METADATA_TOPIC, TopicName};
use verdict_core::wire::{Request, RequestHeader, Response};
use verdict_server::hooks::{
    ClockOffset, Disposition, HookFuture, Hooks, InterceptedRequest, ResponseHook,
};

use super::intercept::TrackedRequest;
use super::message_attributes::MessageAttributes;
use super::parse::{FaultAction, Trigger};
use super::{Event, FaultInjector, INJECTOR_CLIENT_ID, mark_subscriber};

/// Returns whether a topic is internal to the broker.
fn is_internal_topic(topic: &TopicName) -> bool {
    topic.is_internal() || topic.as_str() == METADATA_TOPIC
}

/// The mark at which a transaction's outcome is durable. A `hold` here only delays the markers, and
/// the broker keeps serving. A `hold` at any other mark blocks all disk writes.
pub(super) const DECIDED: Mark = Mark::TxnPreparePersisted;

impl Hooks for FaultInjector {
    fn connection_opened(&self, conn: ConnId, listener: usize) {
        self.state().connections += 1;
        self.observer.iter().for_each(|observer| observer.on_connected(conn.0, listener));
    }

    fn connection_closed(&self, conn: ConnId) {
        self.observer.iter().for_each(|observer| observer.on_disconnected(conn.0));
        self.state().connections -= 1;
        self.wake();
    }

    fn on_request<'a>(
        self: Arc<Self>,
        conn: ConnId,
        header: &'a RequestHeader,
        request: &'a Request,
    ) -> HookFuture<'a, Option<InterceptedRequest>> {
        Box::pin(async move {
            if &*header.client_id == INJECTOR_CLIENT_ID {
                return None;
            }
            let message = MessageAttributes::of(header, request);
            let (tracked, disposition) = self.intercept_request(conn.0, &message, request).await;
            let response_hook = Box::new(ResponseInterceptor { injector: self, tracked });
            Some(InterceptedRequest { disposition, response_hook })
        })
    }

    fn clock_offset(&self) -> watch::Receiver<ClockOffset> {
        self.clock_offset.subscribe()
    }

    fn crashed_at_mark(&self) -> bool {
        let mut crashed = false;
        let mut previous = None;
        for mark in mark_subscriber::take() {
            // A commit that began before the fault was added has shared its sync. Its markers are
            // durable already, so the fault waits for the next decision.
            if previous.replace(mark) == Some(Mark::TxnCompletedInOneSync) && mark == DECIDED {
                continue;
            }
            let (actions, releases) = self.fire(|trigger| *trigger == Trigger::Mark(mark));
            for action in actions {
                match action {
                    FaultAction::Hold => self.hold_at(self.requested_name(mark), releases),
                    action => {
                        crashed |= matches!(action, FaultAction::Crash(_));
                        self.apply_to_broker(&action);
                    }
                }
            }
            let mut state = self.state();
            state.faults.on_mark(mark);

            state.expired_members +=
                u64::from(matches!(mark, Mark::GroupMemberExpired | Mark::ConsumerSessionOver));
            if mark == Mark::TxnTimeoutAbort {
                state.expired_transactions += 1;
                drop(state);
                self.wake();
            }
        }
        crashed
    }

    fn needs_separate_syncs(&self) -> bool {
        self.state().faults.needs_separate_syncs()
    }

    fn may_hold_markers(&self) -> bool {
        let is_marker_hold = |trigger: &Trigger, action: &FaultAction| {
            *trigger == Trigger::Mark(DECIDED) && *action == FaultAction::Hold
        };
        self.state().faults.any_pending(is_marker_hold)
    }

    fn holds_markers(&self) -> bool {
        self.state().held == Some(DECIDED.name())
    }

    fn mark_subscriber(&self) -> &Dispatch {
        &self.mark_dispatch
    }

    fn after_step(&self, view: &NodeView<'_>) {
        let mut state = self.state();
        let state = &mut *state;
        for partition in view.partitions().filter(|one| !is_internal_topic(&one.topic().topic)) {
            let topic_partition = partition.topic();
            let now = (partition.last_stable_offset(), partition.log_end());
            if state.offsets.get(topic_partition) != Some(&now) {
                state.offsets.insert(topic_partition.clone(), now);
                let (topic, partition) =
                    (topic_partition.topic.to_string(), topic_partition.partition);
                let (last_stable, end) = now;
                state.events.add(Event::Offsets { topic, partition, last_stable, end });
            }
        }
    }

    fn timers_idle(&self, ahead: Duration) {
        let mut state = self.state();
        if state.caught_up < ahead {
            state.caught_up = ahead;
            drop(state);
            self.wake();
        }
    }
}

/// Applies response faults to the response to one request.
struct ResponseInterceptor {
    injector: Arc<FaultInjector>,
    tracked: TrackedRequest,
}

impl ResponseHook for ResponseInterceptor {
    fn take_hold(&mut self) -> Option<HookFuture<'static, ()>> {
        let released = self.tracked.hold.as_mut()?.released.take()?;
        Some(Box::pin(async move {
            // The sender is only ever dropped.
            let _ = released.await;
        }))
    }

    fn on_response<'a>(
        self: Box<Self>,
        request: &'a Request,
        response: &'a Response,
    ) -> HookFuture<'a, Disposition> {
        Box::pin(
            async move { self.injector.intercept_response(self.tracked, request, response).await },
        )
    }
}

impl FaultInjector {
    /// Returns the mark's former name if a fault uses it, so that a test sees the name that it sent.
    fn requested_name(&self, mark: Mark) -> &'static str {
        let is_used = |name: &&str| {
            self.faults().iter().any(|status| status.asked.at.mark.as_deref() == Some(*name))
        };
        mark.former_name().filter(is_used).unwrap_or(mark.name())
    }

    /// Holds the broker at the given point, unless it has been resumed since the fault fired, for
    /// example because it is about to stop.
    pub(super) fn hold_at(&self, at: &'static str, releases: u64) {
        let mut state = self.state();
        if state.releases != releases {
            return;
        }
        state.held = Some(at);
        state.events.add(Event::Held { at });
        drop(state);
        self.wake();
    }

    /// Fires the faults that are due at this occurrence of a trigger. Returns their actions and the
    /// current resume count.
    pub(super) fn fire(&self, is_match: impl Fn(&Trigger) -> bool) -> (Vec<FaultAction>, u64) {
        let (fired, releases) = self.fire_numbered(is_match);
        (fired.into_iter().map(|(_, action)| action).collect(), releases)
    }

    /// Like [`Self::fire`], with the number of each fault.
    pub(super) fn fire_numbered(
        &self,
        is_match: impl Fn(&Trigger) -> bool,
    ) -> (Vec<(u64, FaultAction)>, u64) {
        let mut state = self.state();
        let fired = state.faults.fire(is_match);
        for (fault, _) in &fired {
            state.events.add(Event::Fault { fault: *fault });
        }
        let releases = state.releases;
        drop(state);
        if !fired.is_empty() {
            self.wake();
        }
        (fired, releases)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault_injection::Fault;

    #[test]
    fn hold_fired_just_before_shutdown_does_not_block_it() {
        for (stops, held) in [(false, Some(DECIDED.name())), (true, None)] {
            let injector = FaultInjector::default();
            injector.fault(&Fault::at_mark(DECIDED.name(), "hold")).expect("valid fault");
            let (actions, releases) = injector.fire(|trigger| *trigger == Trigger::Mark(DECIDED));
            assert_eq!(actions, [FaultAction::Hold]);
            if stops {
                injector.stop();
            }
            injector.hold_at(DECIDED.name(), releases);
            assert_eq!(injector.held_at(), held);
        }
    }

    #[test]
    fn hold_is_reported_under_the_mark_name_that_the_fault_used() {
        for name in ["store.direct_write", "store.placed"] {
            let injector = FaultInjector::default();
            injector.fault(&Fault::at_mark(name, "hold")).expect("valid fault");
            assert_eq!(injector.requested_name(Mark::BatchesPlaced), name);
        }
    }
}
