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

use super::Controlled;
use super::bodies::json;
use crate::fault_injection::{Happened, Rig};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Wanted {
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
    State(controlled): State<Controlled>,
    Query(Wanted { from, until_now, last }): Query<Wanted>,
) -> Response {
    if let Some(last) = last {
        return json(StatusCode::OK, &latest(&controlled.rig, last));
    }
    let changes = controlled.rig.changes();
    let told =
        Told { rig: controlled.rig, changes, next: from, waiting: VecDeque::new(), until_now };
    let events = stream::unfold(told, |mut told| async {
        let event = told.next().await?;
        Some((Ok::<_, Infallible>(event), told))
    });
    Sse::new(events).keep_alive(KeepAlive::default()).into_response()
}

/// An event with its number.
#[derive(Serialize)]
struct Numbered {
    number: u64,
    #[serde(flatten)]
    happened: Happened,
}

fn latest(rig: &Rig, count: u64) -> Vec<Numbered> {
    let (_, next) = rig.events(u64::MAX);
    let (events, next) = rig.events(next.saturating_sub(count));
    let first = next - events.len() as u64;
    (first..).zip(events).map(|(number, happened)| Numbered { number, happened }).collect()
}

/// The position of one subscriber in the event log.
struct Told {
    rig: Arc<Rig>,
    changes: watch::Receiver<()>,
    /// The number of the first event that has not been fetched from the fault injector.
    next: u64,
    waiting: VecDeque<Happened>,
    until_now: bool,
}

impl Told {
    async fn next(&mut self) -> Option<Event> {
        while self.waiting.is_empty() {
            self.changes.mark_unchanged();
            let (events, next) = self.rig.events(self.next);
            (self.waiting, self.next) = (events.into(), next);
            if !self.waiting.is_empty() {
                break;
            }
            if self.until_now || self.changes.changed().await.is_err() {
                return None;
            }
        }
        let number = self.next - self.waiting.len() as u64;
        let happened = self.waiting.pop_front()?;
        let data = serde_json::to_string(&happened).unwrap_or_default();
        Some(Event::default().id(number.to_string()).data(data))
    }
}
