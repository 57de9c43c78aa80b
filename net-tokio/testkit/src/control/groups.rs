//! Endpoints that list and remove the members of a group.

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use serde::Deserialize;
use verdict_client::ClientError;

use super::Controlled;
use super::bodies::{Body, Refusal, json};
use crate::fault_injection::group_members;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Removed {
    /// The id of the member to remove. If absent, all members are removed.
    member: Option<String>,
}

pub(super) async fn members(
    State(controlled): State<Controlled>,
    Path(group): Path<String>,
) -> Result<Response, Refusal> {
    let members = group_members::of(controlled.broker, &group).await.map_err(unanswered)?;
    Ok(json(StatusCode::OK, &serde_json::json!({ "members": members })))
}

pub(super) async fn remove(
    State(controlled): State<Controlled>,
    Path(group): Path<String>,
    Body(Removed { member }): Body<Removed>,
) -> Result<Response, Refusal> {
    let removed = group_members::remove(controlled.broker, &group, member.as_deref()).await;
    let removed = removed.map_err(unanswered)?;
    if removed.is_empty() {
        return Err(Refusal::unknown(format_args!("group {group} has no such member")));
    }
    Ok(json(StatusCode::OK, &serde_json::json!({ "members": removed })))
}

fn unanswered(error: ClientError) -> Refusal {
    Refusal::new(StatusCode::SERVICE_UNAVAILABLE, error)
}
