//! The fault injector's implementation of the server's hooks.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tracing::Dispatch;
use verdict_core::io::ConnId;
use verdict_core::marks::Mark;
use verdict_core::node::View;
use verdict_core::types::{METADATA_TOPIC, TopicName};
use verdict_core::wire::{Request, RequestHeader, Response};
use verdict_server::hooks::{
    Disposition, HookFuture, Hooks, InterceptedRequest, Moved, ResponseHook,
};

use super::message::Message;
use super::parse::{Act, Place};
use super::{Event, OWN_CLIENT, Passed, Rig, mark_subscriber};

/// Returns whether a topic is internal to the broker.
fn is_own(topic: &TopicName) -> bool {
    topic.is_internal() || topic.as_str() == METADATA_TOPIC
}

/// The mark at which a transaction's outcome is durable. A `hold` here only delays the markers, and
/// the broker keeps serving. A `hold` at any other mark blocks all disk writes.
pub(super) const DECIDED: Mark = Mark::TxnPreparePersisted;

impl Hooks for Rig {
    fn connection_opened(&self) {
        self.state().connections += 1;
    }

    fn connection_closed(&self) {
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
            if &*header.client_id == OWN_CLIENT {
                return None;
            }
            let message = Message::of(header, request);
            let (event, disposition) = self.request(conn.0, &message, request).await;
            let response_hook = Box::new(ResponseInterceptor { injector: self, event });
            Some(InterceptedRequest { disposition, response_hook })
        })
    }

    fn clock_offset(&self) -> watch::Receiver<Moved> {
        self.moved.subscribe()
    }

    fn crashed_at_mark(&self) -> bool {
        let mut died = false;
        for mark in mark_subscriber::take() {
            let (acts, releases) = self.strike(|place| *place == Place::Mark(mark));
            for act in acts {
                match act {
                    Act::Hold => self.hold_at(mark.name(), releases),
                    act => {
                        died |= matches!(act, Act::Crash(_));
                        self.do_to_broker(&act);
                    }
                }
            }
            self.state().faults.passed(mark);
        }
        died
    }

    fn may_hold_markers(&self) -> bool {
        let awaited =
            |place: &Place, act: &Act| *place == Place::Mark(DECIDED) && *act == Act::Hold;
        self.state().faults.is_awaited(awaited)
    }

    fn holds_markers(&self) -> bool {
        self.state().held == Some(DECIDED.name())
    }

    fn mark_subscriber(&self) -> &Dispatch {
        &self.ear
    }

    fn after_step(&self, view: &View<'_>) {
        let mut state = self.state();
        let state = &mut *state;
        for partition in view.partitions().filter(|one| !is_own(&one.topic().topic)) {
            let of = partition.topic();
            let now = (partition.last_stable_offset(), partition.log_end());
            if state.offsets.get(of) != Some(&now) {
                state.offsets.insert(of.clone(), now);
                let (topic, partition) = (of.topic.to_string(), of.partition);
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
    injector: Arc<Rig>,
    event: Passed,
}

impl ResponseHook for ResponseInterceptor {
    fn on_response<'a>(
        self: Box<Self>,
        request: &'a Request,
        response: &'a Response,
    ) -> HookFuture<'a, Disposition> {
        Box::pin(async move { self.injector.answer(self.event, request, response).await })
    }
}

impl Rig {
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
    pub(super) fn strike(&self, fits: impl Fn(&Place) -> bool) -> (Vec<Act>, u64) {
        let mut state = self.state();
        let striking = state.faults.strike(fits);
        for (fault, _) in &striking {
            state.events.add(Event::Fault { fault: *fault });
        }
        let releases = state.releases;
        drop(state);
        if !striking.is_empty() {
            self.wake();
        }
        (striking.into_iter().map(|(_, act)| act).collect(), releases)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault_injection::Fault;

    #[test]
    fn hold_fired_just_before_shutdown_does_not_block_it() {
        for (ends, held) in [(false, Some(DECIDED.name())), (true, None)] {
            let rig = Rig::default();
            rig.fault(&Fault::at_mark(DECIDED.name(), "hold")).expect("valid fault");
            let (acts, releases) = rig.strike(|place| *place == Place::Mark(DECIDED));
            assert_eq!(acts, [Act::Hold]);
            if ends {
                rig.stop();
            }
            rig.hold_at(DECIDED.name(), releases);
            assert_eq!(rig.held_at(), held);
        }
    }
}
