//! `GET /history` and `GET /verdict`, which check the broker with the simulator's oracles and the
//! application with the exactly-once check.

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use verdict_client::ClientError;
use verdict_client::history_recorder::summary;
use verdict_judge::oracles;

use super::Controlled;
use super::bodies::{Refusal, json};
use crate::exactly_once_check::{By, Reading, compare};
use crate::fault_injection::OWN_CLIENT;

/// The value of the `oracle` field for violations found by the exactly-once check.
const PAIRING: &str = "exactly-once";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Asked {
    from: Option<String>,
    to: Option<String>,
    #[serde(rename = "match")]
    by: Option<String>,
}

#[derive(Serialize)]
struct Verdict {
    holds: bool,
    summary: String,
    violations: Vec<Violation>,
}

#[derive(Serialize)]
struct Violation {
    oracle: String,
    what: String,
}

pub(super) async fn history(State(controlled): State<Controlled>) -> Result<Response, Refusal> {
    let history = controlled.rig.history(controlled.broker).await.map_err(unread)?;
    let mut lines = Vec::new();
    history.write_json_lines(&mut lines).map_err(Refusal::bad)?;
    Ok(([(CONTENT_TYPE, "application/x-ndjson")], lines).into_response())
}

pub(super) async fn verdict(
    State(controlled): State<Controlled>,
    Query(asked): Query<Asked>,
) -> Result<Response, Refusal> {
    let history = controlled.rig.history(controlled.broker).await.map_err(unread)?;
    let broken = oracles::judge(&history).into_iter();
    let mut violations: Vec<Violation> = broken
        .map(|broken| Violation { oracle: format!("O{}", broken.oracle), what: broken.what })
        .collect();
    violations.extend(pairing(&controlled, asked).await?);
    let (holds, summary) = (violations.is_empty(), summary(&history).to_string());
    Ok(json(StatusCode::OK, &Verdict { holds, summary, violations }))
}

/// Runs the exactly-once check if the query names input and output topics.
async fn pairing(controlled: &Controlled, asked: Asked) -> Result<Vec<Violation>, Refusal> {
    let topics = |names: String| names.split(',').map(str::to_owned).collect::<Vec<_>>();
    let (from, to) = match (asked.from, asked.to) {
        (Some(from), Some(to)) => (topics(from), topics(to)),
        (None, None) if asked.by.is_none() => return Ok(Vec::new()),
        _ => {
            return Err(Refusal::bad(
                "the from and to parameters must be given together, and match requires both",
            ));
        }
    };
    let by: By = asked.by.as_deref().unwrap_or("key").parse().map_err(Refusal::bad)?;
    let mut reading =
        Reading::begin(&controlled.broker.to_string(), OWN_CLIENT).await.map_err(unread)?;
    let inputs = reading.records(&from, &by).await.map_err(unread)?;
    let outputs = reading.records(&to, &by).await.map_err(unread)?;
    let mismatches = compare(&inputs, &outputs).into_iter();
    let said = |mismatch: crate::exactly_once_check::Mismatch| Violation {
        oracle: PAIRING.to_owned(),
        what: mismatch.to_string(),
    };
    Ok(mismatches.map(said).collect())
}

fn unread(error: ClientError) -> Refusal {
    let error = format_args!("failed to read the topics from the broker: {error}").to_string();
    Refusal::new(StatusCode::SERVICE_UNAVAILABLE, error)
}
