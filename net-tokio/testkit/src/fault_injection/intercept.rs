//! Intercepts requests and responses, and applies message faults to them.

use std::time::Duration;

use tokio::time::Instant;
use verdict_core::wire::{Request, Response, code_name, code_of};
use verdict_server::hooks::Disposition;

use super::FaultInjector;
use super::events::{Event, RequestInfo};
use super::message_attributes::MessageAttributes;
use super::message_attributes::MessageDirection;
use super::observer::RequestTreatment;
use super::parse::FaultAction;

/// A request whose response will be intercepted.
pub(super) struct TrackedRequest {
    info: RequestInfo,
    /// Whether faults may fire at the response.
    is_counted: bool,
}

impl FaultInjector {
    /// Records a request, applies its faults, and returns what the connection should do with it.
    pub(super) async fn intercept_request(
        &self,
        connection: u64,
        message: &MessageAttributes,
        request: &Request,
    ) -> (TrackedRequest, Disposition) {
        let info = self.state().events.request(connection, message);
        if let Some(work) = self.observer.as_ref().and_then(|observer| observer.prepare(&info)) {
            work.await;
        }
        let treatment = self.observer.as_ref().map_or(RequestTreatment::Counted, |observer| {
            observer.on_request(self.now_us(), &info, request)
        });
        let disposition = match treatment {
            RequestTreatment::Counted => {
                self.apply_message_faults(MessageDirection::Request, &info).await
            }
            RequestTreatment::Exempt => Disposition::Deliver,
            RequestTreatment::Rejected(code) => Disposition::Reject(code),
        };
        if disposition == Disposition::Deliver {
            let mut state = self.state();
            let now_us = state.events.now_us();
            state.recorder.on_request(now_us, &info, request);
        }
        (TrackedRequest { info, is_counted: treatment == RequestTreatment::Counted }, disposition)
    }

    /// Applies the faults for a response, records it, and returns what the connection should do
    /// with it.
    pub(super) async fn intercept_response(
        &self,
        TrackedRequest { info: request, is_counted }: TrackedRequest,
        request_body: &Request,
        response: &Response,
    ) -> Disposition {
        let started = Instant::now();
        self.observer
            .iter()
            .for_each(|observer| observer.on_response(self.now_us(), &request, response));
        let disposition = match is_counted {
            true => self.apply_message_faults(MessageDirection::Response, &request).await,
            false => Disposition::Deliver,
        };
        if let Some(observer) =
            self.observer.as_ref().filter(|_| disposition != Disposition::Deliver)
        {
            observer.on_response_lost(&request, disposition);
        }
        let late_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        let late_ms = if late_ms < REPORTED_DELAY_MIN_MS { 0 } else { late_ms };
        let code = code_of(response);
        let mut state = self.state();
        let now_us = state.events.now_us();
        state.recorder.on_response(
            now_us,
            &request,
            request_body,
            response,
            disposition == Disposition::Deliver,
        );
        drop(state);
        let code = match disposition {
            Disposition::Reject(code) => code.code(),
            _ => code,
        };
        let error = (code != 0).then(|| code_name(code));
        let lost = matches!(disposition, Disposition::Disconnect | Disposition::Hang);
        self.state().events.add(Event::Response { request, error, late_ms, lost });
        self.wake();
        disposition
    }

    async fn apply_message_faults(
        &self,
        direction: MessageDirection,
        info: &RequestInfo,
    ) -> Disposition {
        let (message, mut disposition) = (info.message(), Disposition::Deliver);
        let (actions, releases) =
            self.fire_numbered(|trigger| trigger.matches_message(direction, &message));
        for (number, action) in actions {
            match action {
                FaultAction::Drop => disposition = Disposition::Disconnect,
                FaultAction::Silence => disposition = Disposition::Hang,
                FaultAction::Reject(code) => disposition = Disposition::Reject(code),
                FaultAction::Delay(time) => self.delay_message(time).await,
                FaultAction::Advance(time) => self.advance_before_message(number, time).await,
                FaultAction::Observer => {
                    if let Some(observer) = &self.observer {
                        disposition = observer.on_fault(number, info).await;
                    }
                }
                FaultAction::Hold => self.hold_message(message.api, releases).await,
                // Never return: the crash closes the connection.
                FaultAction::Crash(down) => {
                    self.crash(down);
                    std::future::pending::<()>().await;
                }
                action => self.apply_to_broker(&action),
            }
        }
        self.wait_while_paused(&message.client).await;
        disposition
    }

    async fn delay_message(&self, time: Duration) {
        {
            let mut state = self.state();
            state.delayed_until = state.delayed_until.max(Some(Instant::now() + time));
        }
        self.wait(time, || self.state().skips_delays).await;
    }

    /// Advances the clock and waits for the timers, so that the message does not overtake them.
    async fn advance_before_message(&self, fault: u64, time: Duration) {
        let expired = || {
            let state = self.state();
            (state.expired_transactions, state.expired_members)
        };
        let before = expired();
        self.advanced(time).await;
        let expects_abort = time >= TRANSACTION_TIMEOUT_MAX;
        // A transaction has timed out only once its abort is persisted.
        self.wait(ABORT_TIMEOUT, || !expects_abort || expired().0 > before.0).await;
        let after = expired();
        if expects_abort && after.0 == before.0 {
            self.state().faults.set_lack_of_effect(fault, "no transaction timed out");
        } else if after == before {
            self.state().faults.set_lack_of_effect(fault, "no session timed out");
        }
    }

    /// Holds a message until the resume count exceeds `releases`.
    async fn hold_message(&self, at: &'static str, releases: u64) {
        self.state().events.add(Event::Held { at });
        self.wake();
        self.wait(FOREVER, || self.state().releases > releases).await;
    }

    async fn wait_while_paused(&self, client: &str) {
        loop {
            let until = self.state().paused.get(client).copied();
            match until.filter(|until| *until > Instant::now()) {
                Some(until) if !self.state().skips_delays => {
                    let rest = until.saturating_duration_since(Instant::now());
                    self.wait(rest, || self.state().skips_delays).await;
                }
                _ => return,
            }
        }
    }
}

/// The default of `transaction.max.timeout.ms`. The clock is advanced this far to time out a
/// transaction.
const TRANSACTION_TIMEOUT_MAX: Duration = Duration::from_secs(15 * 60);

/// The time that the coordinator may take to persist the abort of a transaction.
const ABORT_TIMEOUT: Duration = Duration::from_secs(1);

/// The shortest delay that events report.
const REPORTED_DELAY_MIN_MS: u64 = 20;

/// A timeout that is longer than any test.
const FOREVER: Duration = Duration::from_secs(365 * 24 * 3_600);
