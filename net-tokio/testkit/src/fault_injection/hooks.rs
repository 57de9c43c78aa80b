//! The fault injector's implementation of the server's hooks.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tracing::Dispatch;
use verdict_core::io::ConnId;
use verdict_core::marks::Mark;
use verdict_core::node::{Node, NodeView};
use verdict_core::types::{METADATA_TOPIC, TopicId, TopicName};
use verdict_core::wire::{Request, RequestHeader, Response};
use verdict_server::hooks::{
    ClockOffset, Disposition, HookFuture, Hooks, InterceptedRequest, ResponseHook,
};
use verdict_server::lifecycle::LifecycleState;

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

/// The hooks of one broker, from its start until it stops.
pub(super) struct BrokerHooks {
    injector: Arc<FaultInjector>,
    broker: usize,
    /// The index of the listener for the other brokers of a cluster.
    inter_broker_listener: Option<usize>,
    /// The connections to that listener, which no fault and no event concerns.
    peers: Mutex<BTreeSet<ConnId>>,
}

impl BrokerHooks {
    pub(super) fn new(injector: Arc<FaultInjector>, broker: usize) -> Self {
        let inter_broker_listener = injector.state().brokers[broker].addresses.len().checked_sub(1);
        Self { injector, broker, inter_broker_listener, peers: Mutex::default() }
    }

    /// Returns the number of a connection among those of all brokers.
    fn connection(&self, conn: ConnId) -> u64 {
        conn.0 * self.injector.brokers() as u64 + self.broker as u64
    }

    fn peers(&self) -> MutexGuard<'_, BTreeSet<ConnId>> {
        self.peers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Hooks for BrokerHooks {
    fn connection_opened(&self, conn: ConnId, listener: usize) {
        if self.inter_broker_listener == Some(listener) {
            self.peers().insert(conn);
            return;
        }
        self.injector.state().connections += 1;
        if let Some(observer) = &self.injector.observer {
            observer.on_connected(self.connection(conn), listener);
        }
    }

    fn connection_closed(&self, conn: ConnId) {
        if self.peers().remove(&conn) {
            return;
        }
        if let Some(observer) = &self.injector.observer {
            observer.on_disconnected(self.connection(conn));
        }
        self.injector.state().connections -= 1;
        self.injector.wake();
    }

    fn on_request<'a>(
        self: Arc<Self>,
        conn: ConnId,
        header: &'a RequestHeader,
        request: &'a Request,
    ) -> HookFuture<'a, Option<InterceptedRequest>> {
        Box::pin(async move {
            if &*header.client_id == INJECTOR_CLIENT_ID || self.peers().contains(&conn) {
                return None;
            }
            let injector = Arc::clone(&self.injector);
            let topic_name =
                |name: &str, id: TopicId| injector.state().recorder.topic_name(name, id.0);
            let message = MessageAttributes::of(self.broker, header, request, topic_name);
            let (tracked, disposition) =
                injector.intercept_request(self.connection(conn), message, request).await;
            let response_hook = Box::new(ResponseInterceptor { injector, tracked });
            Some(InterceptedRequest { disposition, response_hook })
        })
    }

    fn clock_offset(&self) -> watch::Receiver<ClockOffset> {
        self.injector.clock_offset.subscribe()
    }

    fn crashed_at_mark(&self) -> bool {
        self.injector.on_marks(self.broker, mark_subscriber::take())
    }

    fn needs_separate_syncs(&self) -> bool {
        self.injector.state().faults.needs_separate_syncs()
    }

    fn may_hold_markers(&self) -> bool {
        let is_marker_hold = |trigger: &Trigger, action: &FaultAction| {
            *trigger == Trigger::Mark(DECIDED) && *action == FaultAction::Hold
        };
        self.injector.state().faults.any_pending(is_marker_hold)
    }

    fn holds_markers(&self) -> bool {
        self.injector.state().brokers[self.broker].held == Some(DECIDED.name())
    }

    fn mark_subscriber(&self) -> &Dispatch {
        &self.injector.mark_dispatch
    }

    fn steer(&self, node: &mut Node) -> bool {
        self.injector.steer(self.broker, node)
    }

    fn after_step(&self, view: &NodeView<'_>) {
        // The brokers of a cluster share threads, so no mark may wait for the next output.
        if self.inter_broker_listener.is_some() {
            self.crashed_at_mark();
        }
        let mut state = self.injector.state();
        let state = &mut *state;
        for partition in view.partitions().filter(|one| !is_internal_topic(&one.topic().topic)) {
            let topic_partition = partition.topic();
            let now = (partition.last_stable_offset(), partition.log_end());
            if state.offsets.get(topic_partition) != Some(&now) {
                state.offsets.insert(topic_partition.clone(), now);
                let (topic, partition) =
                    (topic_partition.topic.to_string(), topic_partition.partition);
                let (last_stable, end) = now;
                let offsets = Event::Offsets { topic, partition, last_stable, end };
                state.events.add_for(self.broker, offsets);
            }
        }
    }

    fn timers_idle(&self, ahead: Duration) {
        let mut state = self.injector.state();
        let caught_up = &mut state.brokers[self.broker].caught_up;
        if *caught_up < ahead {
            *caught_up = ahead;
            drop(state);
            self.injector.wake();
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
    /// Applies the faults at the marks that a broker has reached. Returns whether it has crashed.
    fn on_marks(&self, broker: usize, marks: Vec<Mark>) -> bool {
        let mut crashed = false;
        let mut previous = None;
        for mark in marks {
            // A commit that began before the fault was added has shared its sync. Its markers are
            // durable already, so the fault waits for the next decision.
            if previous.replace(mark) == Some(Mark::TxnCompletedInOneSync) && mark == DECIDED {
                continue;
            }
            let (actions, releases) = self.fire(broker, |trigger| *trigger == Trigger::Mark(mark));
            for (number, action) in actions {
                match action {
                    FaultAction::Hold => self.hold_at(broker, self.requested_name(mark), releases),
                    action => {
                        let stopped = self.apply_triggered(number, &action, broker);
                        crashed |= stopped == Some(LifecycleState::Kill);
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

    /// Returns the mark's former name if a fault uses it, so that a test sees the name that it sent.
    fn requested_name(&self, mark: Mark) -> &'static str {
        let is_used = |name: &&str| {
            self.faults().iter().any(|status| status.asked.at.mark.as_deref() == Some(*name))
        };
        mark.former_name().filter(is_used).unwrap_or(mark.name())
    }

    /// Holds the broker at the given point, unless it has been resumed since the fault fired, for
    /// example because it is about to stop.
    pub(super) fn hold_at(&self, broker: usize, at: &'static str, releases: u64) {
        let mut state = self.state();
        if state.brokers[broker].releases != releases {
            return;
        }
        state.brokers[broker].held = Some(at);
        state.events.add_for(broker, Event::Held { at });
        drop(state);
        self.wake();
    }

    /// Fires the faults that are due at this occurrence of a trigger. Returns their numbers and
    /// actions, and the broker's current resume count.
    pub(super) fn fire(
        &self,
        broker: usize,
        is_match: impl Fn(&Trigger) -> bool,
    ) -> (Vec<(u64, FaultAction)>, u64) {
        let mut state = self.state();
        let fired = state.faults.fire(is_match);
        for (fault, _) in &fired {
            state.events.add_for(broker, Event::Fault { fault: *fault });
        }
        let releases = state.brokers[broker].releases;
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
            let (actions, releases) =
                injector.fire(0, |trigger| *trigger == Trigger::Mark(DECIDED));
            assert_eq!(actions, [(1, FaultAction::Hold)]);
            if stops {
                injector.stop();
            }
            injector.hold_at(0, DECIDED.name(), releases);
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
