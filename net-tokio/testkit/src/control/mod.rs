//! The control API: an HTTP interface to [`crate::fault_injection`] for tests in any language.
//!
//! The API has no authentication. It is therefore only available for an ephemeral broker, and
//! listens on loopback unless configured otherwise. Requests with an `Origin` header are rejected,
//! so that a web page cannot control the broker through the user's browser.

mod bodies;
mod check;
mod events;
mod groups;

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

use self::bodies::{Amount, Body, BrokerState, Down, Patience, Refusal, json};
use crate::fault_injection::{Fault, JUMP_MAX, Rig};

/// The OpenAPI description of the API.
const OPENAPI: &str = include_str!("openapi.json");

/// The maximum size of a plain-text error body that is converted to JSON.
const REASON_BYTES_MAX: usize = 64 * 1024;

/// The state shared by all handlers.
#[derive(Clone)]
struct Controlled {
    rig: Arc<Rig>,
    broker: SocketAddr,
}

/// Serves the control API until the future is dropped.
///
/// # Errors
/// Returns an error if the listener fails.
pub async fn serve(
    listener: TcpListener,
    rig: Arc<Rig>,
    broker: SocketAddr,
) -> std::io::Result<()> {
    axum::serve(listener, routes(Controlled { rig, broker })).await
}

fn routes(controlled: Controlled) -> Router {
    Router::new()
        .route("/", get(openapi))
        .route("/openapi.json", get(openapi))
        .route("/broker", get(broker))
        .route("/faults", get(faults).post(add_fault).delete(forget_all))
        .route("/faults/{fault}", get(fault).delete(forget))
        .route("/continue", post(go_on))
        .route("/crash", post(crash))
        .route("/restart", post(restart))
        .route("/advance", post(advance))
        .route("/groups/{group}", get(groups::members))
        .route("/groups/{group}/remove", post(groups::remove))
        .route("/events", get(events::stream))
        .route("/history", get(check::history))
        .route("/verdict", get(check::verdict))
        .fallback(|| async {
            Refusal::unknown("unknown path; see /openapi.json for the available endpoints")
        })
        .layer(middleware::from_fn(refuse_pages))
        .with_state(controlled)
}

async fn refuse_pages(request: Request, next: Next) -> Response {
    if request.headers().contains_key(ORIGIN) {
        return Refusal::new(
            StatusCode::FORBIDDEN,
            "browser requests (with an Origin header) are not allowed",
        )
        .into_response();
    }
    in_json(next.run(request).await).await
}

/// Converts an error response from axum, whose body is plain text or empty, to the API's JSON error
/// format.
async fn in_json(answer: Response) -> Response {
    let is_json = answer.headers().get(CONTENT_TYPE).is_some_and(|kind| kind == "application/json");
    let status = answer.status();
    if is_json || !(status.is_client_error() || status.is_server_error()) {
        return answer;
    }
    let reason =
        axum::body::to_bytes(answer.into_body(), REASON_BYTES_MAX).await.unwrap_or_default();
    match reason.is_empty() {
        true => Refusal::new(status, status).into_response(),
        false => Refusal::new(status, String::from_utf8_lossy(&reason)).into_response(),
    }
}

async fn openapi() -> Response {
    ([(CONTENT_TYPE, "application/json")], OPENAPI).into_response()
}

async fn broker(State(controlled): State<Controlled>) -> Response {
    json(StatusCode::OK, &BrokerState::of(&controlled.rig, controlled.broker))
}

async fn faults(State(controlled): State<Controlled>) -> Response {
    json(StatusCode::OK, &controlled.rig.faults())
}

async fn add_fault(
    State(controlled): State<Controlled>,
    Body(fault): Body<Fault>,
) -> Result<Response, Refusal> {
    let number = controlled.rig.fault(&fault).map_err(Refusal::bad)?;
    let known = controlled.rig.faults().into_iter().find(|known| known.fault == number);
    Ok(json(StatusCode::CREATED, &known))
}

async fn fault(
    State(controlled): State<Controlled>,
    Path(number): Path<u64>,
    Query(patience): Query<Patience>,
) -> Result<Response, Refusal> {
    let known = controlled.rig.struck(number, patience.wait()).await;
    known.map(|known| json(StatusCode::OK, &known)).ok_or_else(|| no_fault(number))
}

async fn forget(
    State(controlled): State<Controlled>,
    Path(number): Path<u64>,
) -> Result<StatusCode, Refusal> {
    let was_there = controlled.rig.forget(Some(number));
    if was_there { Ok(StatusCode::NO_CONTENT) } else { Err(no_fault(number)) }
}

fn no_fault(number: u64) -> Refusal {
    Refusal::unknown(format_args!("fault {number} does not exist"))
}

async fn forget_all(State(controlled): State<Controlled>) -> StatusCode {
    controlled.rig.forget(None);
    StatusCode::NO_CONTENT
}

async fn go_on(State(controlled): State<Controlled>) -> Response {
    controlled.rig.go_on();
    broker(State(controlled)).await
}

async fn crash(
    State(controlled): State<Controlled>,
    Body(down): Body<Down>,
) -> Result<Response, Refusal> {
    controlled.rig.crash(down.time());
    serves_again(controlled, down.time()).await
}

async fn restart(State(controlled): State<Controlled>) -> Result<Response, Refusal> {
    controlled.rig.restart();
    serves_again(controlled, Duration::ZERO).await
}

async fn serves_again(controlled: Controlled, down: Duration) -> Result<Response, Refusal> {
    let rig = &controlled.rig;
    if rig.serves(down + bodies::BACK_IN).await {
        return Ok(broker(State(controlled)).await);
    }
    Err(match rig.held_at() {
        Some(at) => Refusal::new(
            StatusCode::CONFLICT,
            format_args!(
                "the broker is held at {at} by an injected fault; POST /continue to resume it"
            ),
        ),
        None => {
            Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "the broker did not become ready again")
        }
    })
}

async fn advance(
    State(controlled): State<Controlled>,
    Body(amount): Body<Amount>,
) -> Result<Response, Refusal> {
    if amount.time() > JUMP_MAX {
        return Err(Refusal::bad("cannot advance the clock by more than ten years"));
    }
    controlled.rig.advanced(amount.time()).await;
    Ok(broker(State(controlled)).await)
}
