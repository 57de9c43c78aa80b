//! Intercepts requests and responses, and applies message faults to them.

use std::time::Duration;

use tokio::time::Instant;
use verdict_core::wire::{Request, Response, code_name, code_of};
use verdict_server::hooks::Disposition;

use super::Rig;
use super::events::{Event, Passed};
use super::message::{Message, Way};
use super::parse::Act;

impl Rig {
    /// Records a request, applies its faults, and returns what the connection should do with it.
    pub(crate) async fn request(
        &self,
        connection: u64,
        message: &Message,
        request: &Request,
    ) -> (Passed, Disposition) {
        let passed = self.state().events.request(connection, message);
        let passing = self.pass(Way::Request, message).await;
        if passing == Disposition::Deliver {
            let mut state = self.state();
            let now_us = state.events.now_us();
            state.recorder.asked(now_us, &passed, request);
        }
        (passed, passing)
    }

    /// Applies the faults for a response, records it, and returns what the connection should do
    /// with it.
    pub(crate) async fn answer(
        &self,
        request: Passed,
        asked: &Request,
        response: &Response,
    ) -> Disposition {
        let began = Instant::now();
        let passing = self.pass(Way::Answer, &request.message()).await;
        let late_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        let late_ms = if late_ms < LATE_MS { 0 } else { late_ms };
        let code = code_of(response);
        let mut state = self.state();
        let now_us = state.events.now_us();
        state.recorder.answered(
            now_us,
            &request,
            (asked, response),
            passing == Disposition::Deliver,
        );
        drop(state);
        let code = match passing {
            Disposition::Reject(code) => code.code(),
            _ => code,
        };
        let error = (code != 0).then(|| code_name(code));
        let lost = matches!(passing, Disposition::Disconnect | Disposition::Hang);
        self.state().events.add(Event::Response { request, error, late_ms, lost });
        self.wake();
        passing
    }

    async fn pass(&self, way: Way, message: &Message) -> Disposition {
        let mut passing = Disposition::Deliver;
        let (acts, releases) = self.strike(|place| place.is_message(way, message));
        for act in acts {
            match act {
                Act::Drop => passing = Disposition::Disconnect,
                Act::Silence => passing = Disposition::Hang,
                Act::Refuse(code) => passing = Disposition::Reject(code),
                Act::Delay(time) => self.wait(time, || self.state().is_hurried).await,
                Act::Hold => self.released_again(message.api, releases).await,
                // Never return: the crash closes the connection.
                Act::Crash(down) => {
                    self.crash(down);
                    std::future::pending::<()>().await;
                }
                act => self.do_to_broker(&act),
            }
        }
        self.while_paused(&message.client).await;
        passing
    }

    /// Holds a message until the resume count exceeds `releases`.
    async fn released_again(&self, at: &'static str, releases: u64) {
        self.state().events.add(Event::Held { at });
        self.wake();
        self.wait(FOREVER, || self.state().releases > releases).await;
    }

    async fn while_paused(&self, client: &str) {
        loop {
            let until = self.state().paused.get(client).copied();
            match until.filter(|until| *until > Instant::now()) {
                Some(until) if !self.state().is_hurried => {
                    let rest = until.saturating_duration_since(Instant::now());
                    self.wait(rest, || self.state().is_hurried).await;
                }
                _ => return,
            }
        }
    }
}

/// The shortest delay that events report.
const LATE_MS: u64 = 20;

/// A timeout that is longer than any test.
const FOREVER: Duration = Duration::from_secs(365 * 24 * 3_600);
