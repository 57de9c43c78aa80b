//! Endpoints that create, fill and read topics.

use std::collections::BTreeMap;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use serde::Deserialize;

use super::ControlState;
use super::bodies::{ApiError, JsonBody, json, wait_time};
use crate::topics::test_api::{self, TopicError};
use crate::topics::{ScannedRecord, TestRecord, WriteError};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CreateTopicRequest {
    name: String,
    partitions: Option<i32>,
    #[serde(default)]
    config: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ProduceRequest {
    records: Vec<TestRecord>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WaitRequest {
    topic: String,
    wait_ms: u64,
}

pub(super) async fn create(
    State(state): State<ControlState>,
    JsonBody(topic): JsonBody<CreateTopicRequest>,
) -> Result<StatusCode, ApiError> {
    test_api::create_topic(state.broker, &topic.name, topic.partitions.unwrap_or(1), &topic.config)
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn produce(
    State(state): State<ControlState>,
    Path(topic): Path<String>,
    JsonBody(ProduceRequest { records }): JsonBody<ProduceRequest>,
) -> Result<StatusCode, ApiError> {
    test_api::produce(state.broker, &topic, &records).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn read(
    State(state): State<ControlState>,
    Path(topic): Path<String>,
) -> Result<Response, ApiError> {
    let records = test_api::read(state.broker, &topic).await?;
    let records: Vec<_> = records.iter().map(ScannedRecord::to_json).collect();
    Ok(json(StatusCode::OK, &serde_json::json!({ "records": records })))
}

pub(super) async fn wait_until_consumed(
    State(state): State<ControlState>,
    Path(group): Path<String>,
    JsonBody(WaitRequest { topic, wait_ms }): JsonBody<WaitRequest>,
) -> Result<StatusCode, ApiError> {
    test_api::wait_until_consumed(state.broker, &group, &topic, wait_time(wait_ms)).await?;
    Ok(StatusCode::NO_CONTENT)
}

impl From<TopicError> for ApiError {
    fn from(error: TopicError) -> Self {
        let status = match error {
            TopicError::Client(_) | TopicError::Write(WriteError::Client(_)) => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            TopicError::Write(_) => StatusCode::BAD_REQUEST,
            TopicError::UnknownTopic(_) => StatusCode::NOT_FOUND,
            TopicError::Empty(_) | TopicError::NotConsumed { .. } => StatusCode::CONFLICT,
        };
        Self::new(status, error)
    }
}
