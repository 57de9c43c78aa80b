//! The longest time for which one input has kept the node from serving other clients.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;
use verdict_core::io::Input;
use verdict_core::wire::api_range;

/// Shorter turns are not recorded, which keeps the lock off the path of ordinary requests.
const RECORDED_MIN: Duration = Duration::from_millis(1);
const SLOW: Duration = Duration::from_millis(200);
const WINDOW: Duration = Duration::from_secs(60);

/// What the log says about the input of a slow turn.
pub(crate) enum TurnCause {
    Request { api_key: i16, client_id: Arc<str> },
    Other(&'static str),
}

impl From<&Input> for TurnCause {
    fn from(input: &Input) -> Self {
        match input {
            Input::Request { request, client_id, .. } => {
                Self::Request { api_key: request.key(), client_id: client_id.clone() }
            }
            Input::Tick => Self::Other("timer"),
            Input::FileDone { .. } | Input::JobDone { .. } => Self::Other("storage"),
            Input::Cluster(_) => Self::Other("cluster"),
            _ => Self::Other("other"),
        }
    }
}

/// The turns that no later one has exceeded, oldest and longest first.
#[derive(Default)]
pub(crate) struct LongestTurns(Mutex<Vec<(Instant, Duration)>>);

impl LongestTurns {
    /// Records a turn that ended at `now`, and logs it if it was slow.
    pub(crate) fn record(&self, now: Instant, elapsed: Duration, cause: &TurnCause) {
        if elapsed < RECORDED_MIN {
            return;
        }
        let mut turns = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        turns.retain(|(at, other)| *other > elapsed && now.duration_since(*at) < WINDOW);
        turns.push((now, elapsed));
        drop(turns);
        if elapsed < SLOW {
            return;
        }
        let elapsed_ms = elapsed.as_millis();
        match cause {
            TurnCause::Request { api_key, client_id } => {
                let api = api_range(*api_key).map_or("unknown", |api| api.name);
                tracing::info!(
                    api,
                    client_id = &**client_id,
                    elapsed_ms,
                    "a request delayed other clients"
                );
            }
            TurnCause::Other(input) => {
                tracing::info!(input, elapsed_ms, "background work delayed clients");
            }
        }
    }

    /// Returns the longest turn of the last minute.
    pub(crate) fn longest(&self, now: Instant) -> Duration {
        let turns = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let longest = turns.iter().find(|(at, _)| now.duration_since(*at) < WINDOW);
        longest.map_or(Duration::ZERO, |(_, elapsed)| *elapsed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn turn_counts_for_one_minute() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let turns = LongestTurns::default();
        for (second, ms) in [(0, 30), (10, 5), (20, 20), (30, 2)] {
            turns.record(at(second), Duration::from_millis(ms), &TurnCause::Other("timer"));
        }
        let longest = [59, 60, 80, 90].map(|second| turns.longest(at(second)).as_millis());
        assert_eq!(longest, [30, 20, 2, 0]);
    }
}
