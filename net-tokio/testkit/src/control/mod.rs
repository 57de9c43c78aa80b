//! The control API: an HTTP interface to [`crate::fault_injection`] for tests in any language.
//!
//! The API has no authentication. It is therefore only available for an ephemeral broker, and
//! listens on loopback unless configured otherwise. Requests with an `Origin` header are rejected,
//! so that a web page cannot control the broker through the user's browser.

mod bodies;
mod check;
mod events;
mod groups;
mod topics;

use crate::counterexample::{Supervisor, Translation, translate};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, Query, Request, State};
use axum::http::StatusCode;
use axum::http::header::{CONTENT_TYPE, ORIGIN};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use tokio::net::TcpListener;

use self::bodies::{
    AdvanceRequest, ApiError, BrokerState, CounterexampleRequest, CrashRequest, JsonBody,
    WaitQuery, json,
};
use crate::fault_injection::{Fault, FaultInjector, JUMP_MAX};

/// The OpenAPI description of the API.
const OPENAPI: &str = include_str!("openapi.json");

/// The maximum size of a plain-text error body that is converted to JSON.
const ERROR_BODY_BYTES_MAX: usize = 64 * 1024;

/// The state shared by all handlers.
#[derive(Clone)]
struct ControlState {
    injector: Arc<FaultInjector>,
    broker: SocketAddr,
}

/// Serves the control API until the future is dropped.
///
/// # Errors
/// Returns an error if the listener fails.
pub async fn serve(
    listener: TcpListener,
    injector: Arc<FaultInjector>,
    broker: SocketAddr,
) -> std::io::Result<()> {
    axum::serve(listener, routes(ControlState { injector, broker })).await
}

fn routes(state: ControlState) -> Router {
    Router::new()
        .route("/", get(openapi))
        .route("/openapi.json", get(openapi))
        .route("/broker", get(broker))
        .route("/faults", get(faults).post(add_fault).delete(delete_all_faults))
        .route("/faults/{fault}", get(fault).delete(delete_fault))
        .route("/counterexample", post(translate_counterexample))
        .route("/continue", post(resume))
        .route("/crash", post(crash))
        .route("/restart", post(restart))
        .route("/advance", post(advance))
        .route("/groups/{group}", get(groups::members))
        .route("/groups/{group}/remove", post(groups::remove))
        .route("/groups/{group}/wait", post(topics::wait_until_consumed))
        .route("/topics", post(topics::create))
        .route("/topics/{topic}/records", get(topics::read).post(topics::produce))
        .route("/events", get(events::stream))
        .route("/history", get(check::history))
        .route("/verdict", get(check::verdict))
        .fallback(|| async {
            ApiError::not_found("unknown path; see /openapi.json for the available endpoints")
        })
        .layer(middleware::from_fn(reject_browser_requests))
        .with_state(state)
}

async fn reject_browser_requests(request: Request, next: Next) -> Response {
    if request.headers().contains_key(ORIGIN) {
        return ApiError::new(
            StatusCode::FORBIDDEN,
            "browser requests (with an Origin header) are not allowed",
        )
        .into_response();
    }
    errors_to_json(next.run(request).await).await
}

/// Converts an error response from axum, whose body is plain text or empty, to the API's JSON error
/// format.
async fn errors_to_json(response: Response) -> Response {
    let is_json =
        response.headers().get(CONTENT_TYPE).is_some_and(|kind| kind == "application/json");
    let status = response.status();
    if is_json || !(status.is_client_error() || status.is_server_error()) {
        return response;
    }
    let reason =
        axum::body::to_bytes(response.into_body(), ERROR_BODY_BYTES_MAX).await.unwrap_or_default();
    match reason.is_empty() {
        true => ApiError::new(status, status).into_response(),
        false => ApiError::new(status, String::from_utf8_lossy(&reason)).into_response(),
    }
}

async fn openapi() -> Response {
    ([(CONTENT_TYPE, "application/json")], OPENAPI).into_response()
}

async fn broker(State(state): State<ControlState>) -> Response {
    state.injector.roles_current().await;
    json(StatusCode::OK, &BrokerState::of(&state.injector, state.broker))
}

async fn faults(State(state): State<ControlState>) -> Response {
    json(StatusCode::OK, &state.injector.faults())
}

async fn add_fault(
    State(state): State<ControlState>,
    JsonBody(fault): JsonBody<Fault>,
) -> Result<Response, ApiError> {
    let number = state.injector.completed_fault(&fault).await.map_err(ApiError::bad_request)?;
    let status = state.injector.faults().into_iter().find(|status| status.fault == number);
    Ok(json(StatusCode::CREATED, &status))
}

async fn translate_counterexample(
    JsonBody(body): JsonBody<CounterexampleRequest>,
) -> Result<Response, ApiError> {
    let Translation { faults, brokers } =
        translate(&body.scenario, Supervisor::Test).map_err(ApiError::bad_request)?;
    Ok(json(StatusCode::OK, &serde_json::json!({ "faults": faults, "brokers": brokers })))
}

async fn fault(
    State(state): State<ControlState>,
    Path(number): Path<u64>,
    Query(query): Query<WaitQuery>,
) -> Result<Response, ApiError> {
    let status = state.injector.fired(number, query.wait()).await;
    status.map(|status| json(StatusCode::OK, &status)).ok_or_else(|| fault_not_found(number))
}

async fn delete_fault(
    State(state): State<ControlState>,
    Path(number): Path<u64>,
) -> Result<StatusCode, ApiError> {
    let was_there = state.injector.forget(Some(number));
    if was_there { Ok(StatusCode::NO_CONTENT) } else { Err(fault_not_found(number)) }
}

fn fault_not_found(number: u64) -> ApiError {
    ApiError::not_found(format_args!("fault {number} does not exist"))
}

async fn delete_all_faults(State(state): State<ControlState>) -> StatusCode {
    state.injector.forget(None);
    StatusCode::NO_CONTENT
}

async fn resume(State(state): State<ControlState>) -> Response {
    state.injector.resume();
    broker(State(state)).await
}

async fn crash(
    State(state): State<ControlState>,
    JsonBody(down): JsonBody<CrashRequest>,
) -> Result<Response, ApiError> {
    state.injector.crash(down.time());
    wait_until_ready(state, down.time()).await
}

async fn restart(State(state): State<ControlState>) -> Result<Response, ApiError> {
    state.injector.restart();
    wait_until_ready(state, Duration::ZERO).await
}

async fn wait_until_ready(state: ControlState, down: Duration) -> Result<Response, ApiError> {
    let injector = &state.injector;
    if injector.serves(down + bodies::RESTART_TIMEOUT).await {
        return Ok(broker(State(state)).await);
    }
    Err(match injector.held_at() {
        Some(at) => ApiError::new(
            StatusCode::CONFLICT,
            format_args!(
                "the broker is held at {at} by an injected fault; POST /continue to resume it"
            ),
        ),
        None => ApiError::new(StatusCode::SERVICE_UNAVAILABLE, injector.not_ready_reason()),
    })
}

async fn advance(
    State(state): State<ControlState>,
    JsonBody(amount): JsonBody<AdvanceRequest>,
) -> Result<Response, ApiError> {
    if amount.time() > JUMP_MAX {
        return Err(ApiError::bad_request("cannot advance the clock by more than ten years"));
    }
    state.injector.advanced(amount.time()).await;
    Ok(broker(State(state)).await)
}
