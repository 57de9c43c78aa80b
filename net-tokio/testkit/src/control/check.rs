//! `GET /history` and `GET /verdict`, which check the broker with the simulator's oracles and the
//! application with the exactly-once check.

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use verdict_client::ClientError;
use verdict_client::history_recorder::summary;
use verdict_judge::history::{Event, HistoryEntry};
use verdict_judge::oracles;

use super::ControlState;
use super::bodies::{ApiError, json};
use crate::exactly_once_check::{ExactlyOnceCheck, MatchKey};
use crate::topics::TopicReader;

/// The value of the `oracle` field for violations found by the exactly-once check.
const EXACTLY_ONCE: &str = "exactly-once";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CheckQuery {
    from: Option<String>,
    to: Option<String>,
    #[serde(rename = "match")]
    by: Option<String>,
}

#[derive(Serialize)]
struct CheckResponse {
    holds: bool,
    summary: String,
    violations: Vec<ViolationBody>,
}

#[derive(Serialize)]
struct ViolationBody {
    oracle: String,
    what: String,
}

pub(super) async fn history(State(state): State<ControlState>) -> Result<Response, ApiError> {
    let history = state.injector.history(state.broker).await.map_err(read_error)?;
    let mut lines = Vec::new();
    history.write_json_lines(&mut lines).map_err(ApiError::bad_request)?;
    Ok(([(CONTENT_TYPE, "application/x-ndjson")], lines).into_response())
}

pub(super) async fn verdict(
    State(state): State<ControlState>,
    Query(query): Query<CheckQuery>,
) -> Result<Response, ApiError> {
    let history = state.injector.history(state.broker).await.map_err(read_error)?;
    let violation = oracles::assess_history(&history).violations.into_iter();
    let mut violations: Vec<ViolationBody> = violation
        .map(|violation| ViolationBody {
            oracle: format!("O{}", violation.oracle),
            what: violation.summary().to_owned(),
        })
        .collect();
    let is_write =
        |entry: &HistoryEntry| matches!(entry.event, Event::Sent { .. } | Event::Begun { .. });
    if query.from.is_none() && !history.entries.iter().any(is_write) {
        let what = "nothing was checked: no idempotent or transactional producer wrote to a partition that still has all its records";
        violations.push(ViolationBody { oracle: EXACTLY_ONCE.to_owned(), what: what.to_owned() });
    }
    violations.extend(check_exactly_once(&state, query).await?);
    let (holds, summary) = (violations.is_empty(), summary(&history).to_string());
    Ok(json(StatusCode::OK, &CheckResponse { holds, summary, violations }))
}

/// Runs the exactly-once check if the query names input and output topics.
async fn check_exactly_once(
    state: &ControlState,
    query: CheckQuery,
) -> Result<Vec<ViolationBody>, ApiError> {
    let topics = |names: String| names.split(',').map(str::to_owned).collect::<Vec<_>>();
    let (from, to) = match (query.from, query.to) {
        (Some(from), Some(to)) => (topics(from), topics(to)),
        (None, None) if query.by.is_none() => return Ok(Vec::new()),
        _ => {
            return Err(ApiError::bad_request(
                "the from and to parameters must be given together, and match requires both",
            ));
        }
    };
    let by: MatchKey =
        query.by.as_deref().unwrap_or("key").parse().map_err(ApiError::bad_request)?;
    let mut reader = TopicReader::connect(state.broker).await.map_err(read_error)?;
    let existing = reader.topics().await.map_err(read_error)?;
    let records = reader.records(&[&from[..], &to].concat()).await.map_err(read_error)?;
    let check = ExactlyOnceCheck { from, to, by };
    let mut problems: Vec<String> =
        check.compare(&records).iter().map(ToString::to_string).collect();
    if problems.is_empty() {
        problems.extend(check.reason_for_no_coverage(&existing, &records));
    }
    Ok(problems
        .into_iter()
        .map(|what| ViolationBody { oracle: EXACTLY_ONCE.to_owned(), what })
        .collect())
}

fn read_error(error: ClientError) -> ApiError {
    let error = format_args!("failed to read the topics from the broker: {error}").to_string();
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, error)
}
