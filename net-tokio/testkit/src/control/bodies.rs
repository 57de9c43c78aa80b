//! Request and response bodies of the control API.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{FromRequest, Request};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::fault_injection::FaultInjector;

/// The time that a broker may take to become ready again, in addition to its requested downtime.
pub(super) const RESTART_TIMEOUT: Duration = Duration::from_secs(20);

/// The upper limit of the `wait_ms` parameter.
const WAIT_MAX_MS: u64 = 600_000;

pub(super) fn wait_time(wait_ms: u64) -> Duration {
    Duration::from_millis(wait_ms.min(WAIT_MAX_MS))
}

/// Builds a JSON response.
pub(super) fn json(status: StatusCode, body: &impl Serialize) -> Response {
    match serde_json::to_vec(body) {
        Ok(body) => (status, [(CONTENT_TYPE, "application/json")], body).into_response(),
        Err(error) => ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error).into_response(),
    }
}

/// An error response, sent as `{"error": "..."}`.
pub(super) struct ApiError {
    status: StatusCode,
    error: String,
}

impl ApiError {
    pub(super) fn new(status: StatusCode, error: impl fmt::Display) -> Self {
        Self { status, error: error.to_string() }
    }

    pub(super) fn bad_request(error: impl fmt::Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, error)
    }

    pub(super) fn not_found(error: impl fmt::Display) -> Self {
        Self::new(StatusCode::NOT_FOUND, error)
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let body = serde_json::json!({ "error": self.error });
        (self.status, [(CONTENT_TYPE, "application/json")], body.to_string()).into_response()
    }
}

/// An extractor that parses the body as JSON regardless of its content type. An empty body is
/// treated as `{}`.
pub(super) struct JsonBody<T>(pub(super) T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for JsonBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, state: &S) -> Result<Self, ApiError> {
        let bytes = Bytes::from_request(request, state).await.map_err(ApiError::bad_request)?;
        let text: &[u8] = if bytes.trim_ascii().is_empty() { b"{}" } else { &bytes };
        serde_json::from_slice(text).map(Self).map_err(ApiError::bad_request)
    }
}

/// The response body of `GET /broker`.
#[derive(Serialize)]
pub(super) struct BrokerState {
    version: &'static str,
    bootstrap_servers: String,
    serves: bool,
    held_at: Option<&'static str>,
    advanced_ms: u128,
    brokers: usize,
    roles: BTreeMap<String, usize>,
}

impl BrokerState {
    pub(super) fn of(injector: &FaultInjector, broker: SocketAddr) -> Self {
        Self {
            version: env!("CARGO_PKG_VERSION"),
            bootstrap_servers: broker.to_string(),
            serves: injector.is_serving(),
            held_at: injector.held_at(),
            advanced_ms: injector.ahead().as_millis(),
            brokers: injector.brokers(),
            roles: injector.roles(),
        }
    }
}

/// The query of `GET /faults/{fault}`: how long to wait for the fault to fire.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WaitQuery {
    #[serde(default)]
    wait_ms: u64,
}

impl WaitQuery {
    pub(super) fn wait(&self) -> Duration {
        wait_time(self.wait_ms)
    }
}

/// The request body of `POST /crash`: how long the broker stays down.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CrashRequest {
    #[serde(default)]
    down_ms: u32,
}

impl CrashRequest {
    pub(super) fn time(&self) -> Duration {
        Duration::from_millis(self.down_ms.into())
    }
}

/// The request body of `POST /advance`: how far to advance the clock.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AdvanceRequest {
    ms: u64,
}

impl AdvanceRequest {
    pub(super) fn time(&self) -> Duration {
        Duration::from_millis(self.ms)
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CounterexampleRequest {
    /// The text of a scenario file.
    pub(super) scenario: String,
}
