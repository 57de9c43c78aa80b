//! `GET /events`, which streams the broker's events as server-sent events.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::stream;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::ControlState;
use super::bodies::json;
use crate::fault_injection::{FaultInjector, TimedEvent};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct EventsQuery {
    /// The number of the first event to return.
    #[serde(default)]
    from: u64,
    /// Whether to end the stream after the events that have already occurred.
    #[serde(default)]
    until_now: bool,
    /// If set, the response is a JSON array of this many most recent events instead of a stream.
    last: Option<u64>,
}

pub(super) async fn stream(
    State(state): State<ControlState>,
    Query(EventsQuery { from, until_now, last }): Query<EventsQuery>,
) -> Response {
    if let Some(last) = last {
        return json(StatusCode::OK, &latest(&state.injector, last));
    }
    let changes = state.injector.changes();
    let cursor = EventCursor {
        injector: state.injector,
        changes,
        next: from,
        buffered: VecDeque::new(),
        until_now,
    };
    let events = stream::unfold(cursor, |mut cursor| async {
        let event = cursor.next().await?;
        Some((Ok::<_, Infallible>(event), cursor))
    });
    Sse::new(events).keep_alive(KeepAlive::default()).into_response()
}

/// An event with its number.
#[derive(Serialize)]
struct NumberedEvent {
    number: u64,
    #[serde(flatten)]
    happened: TimedEvent,
}

fn latest(injector: &FaultInjector, count: u64) -> Vec<NumberedEvent> {
    let (_, next) = injector.events(u64::MAX);
    let (events, next) = injector.events(next.saturating_sub(count));
    let first = next - events.len() as u64;
    (first..).zip(events).map(|(number, timed)| NumberedEvent { number, happened: timed }).collect()
}

/// The position of one subscriber in the event log.
struct EventCursor {
    injector: Arc<FaultInjector>,
    changes: watch::Receiver<()>,
    /// The number of the first event that has not been fetched from the fault injector.
    next: u64,
    buffered: VecDeque<TimedEvent>,
    until_now: bool,
}

impl EventCursor {
    async fn next(&mut self) -> Option<Event> {
        while self.buffered.is_empty() {
            self.changes.mark_unchanged();
            let (events, next) = self.injector.events(self.next);
            (self.buffered, self.next) = (events.into(), next);
            if !self.buffered.is_empty() {
                break;
            }
            if self.until_now || self.changes.changed().await.is_err() {
                return None;
            }
        }
        let number = self.next - self.buffered.len() as u64;
        let timed = self.buffered.pop_front()?;
        let data = serde_json::to_string(&timed).unwrap_or_default();
        Some(Event::default().id(number.to_string()).data(data))
    }
}
