//! Intercepts requests and responses, and applies message faults to them.

use std::time::Duration;

use tokio::time::Instant;
use verdict_core::wire::{Request, Response, code_name, code_of};
use verdict_server::hooks::Disposition;

use super::FaultInjector;
use super::events::{Event, RequestInfo};
use super::message_attributes::MessageAttributes;
use super::message_attributes::MessageDirection;
use super::parse::FaultAction;

impl FaultInjector {
    /// Records a request, applies its faults, and returns what the connection should do with it.
    pub(crate) async fn intercept_request(
        &self,
        connection: u64,
        message: &MessageAttributes,
        request: &Request,
    ) -> (RequestInfo, Disposition) {
        let info = self.state().events.request(connection, message);
        let disposition = self.apply_message_faults(MessageDirection::Request, message).await;
        if disposition == Disposition::Deliver {
            let mut state = self.state();
            let now_us = state.events.now_us();
            state.recorder.on_request(now_us, &info, request);
        }
        (info, disposition)
    }

    /// Applies the faults for a response, records it, and returns what the connection should do
    /// with it.
    pub(crate) async fn intercept_response(
        &self,
        request: RequestInfo,
        request_body: &Request,
        response: &Response,
    ) -> Disposition {
        let started = Instant::now();
        let disposition =
            self.apply_message_faults(MessageDirection::Response, &request.message()).await;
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
        message: &MessageAttributes,
    ) -> Disposition {
        let mut disposition = Disposition::Deliver;
        let (actions, releases) = self.fire(|trigger| trigger.matches_message(direction, message));
        for action in actions {
            match action {
                FaultAction::Drop => disposition = Disposition::Disconnect,
                FaultAction::Silence => disposition = Disposition::Hang,
                FaultAction::Reject(code) => disposition = Disposition::Reject(code),
                FaultAction::Delay(time) => self.wait(time, || self.state().skips_delays).await,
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

/// The shortest delay that events report.
const REPORTED_DELAY_MIN_MS: u64 = 20;

/// A timeout that is longer than any test.
const FOREVER: Duration = Duration::from_secs(365 * 24 * 3_600);
