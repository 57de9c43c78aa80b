//! Endpoints that list and remove the members of a group.

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use serde::Deserialize;
use verdict_client::ClientError;

use super::ControlState;
use super::bodies::{ApiError, JsonBody, json};
use crate::fault_injection::group_members;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RemoveMemberRequest {
    /// The id of the member to remove. If absent, all members are removed.
    member: Option<String>,
}

pub(super) async fn members(
    State(state): State<ControlState>,
    Path(group): Path<String>,
) -> Result<Response, ApiError> {
    let members = group_members::list(state.broker, &group).await.map_err(unavailable)?;
    Ok(json(StatusCode::OK, &serde_json::json!({ "members": members })))
}

pub(super) async fn remove(
    State(state): State<ControlState>,
    Path(group): Path<String>,
    JsonBody(RemoveMemberRequest { member }): JsonBody<RemoveMemberRequest>,
) -> Result<Response, ApiError> {
    let removed = group_members::remove(state.broker, &group, member.as_deref()).await;
    let removed = removed.map_err(unavailable)?;
    if removed.is_empty() {
        return Err(ApiError::not_found(format_args!("group {group} has no such member")));
    }
    Ok(json(StatusCode::OK, &serde_json::json!({ "members": removed })))
}

fn unavailable(error: ClientError) -> ApiError {
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, error)
}
