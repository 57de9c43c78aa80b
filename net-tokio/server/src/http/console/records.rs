//! Handles the requests of the record browser.

use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::http::{HeaderValue, StatusCode, Uri};
use axum::response::IntoResponse as _;
use axum::response::Response;
use bytes::Bytes;
use maud::{Html, html};
use tokio::time::timeout;
use verdict_transport::clock::wall_ms;

use super::format::display_name;
use super::layout::html_response;
use super::leader_requests::{self, BrowseError};
use super::login::Visitor;
use super::query::{PageQuery, detail_url};
use super::{record, record_list};
use crate::http::AppState;
use crate::http::local_client::LocalClient;

pub(super) const PATH: &str = "/records";
/// A page stops reading well before this time, unless a request hangs.
const TIMEOUT: Duration = Duration::from_secs(12);

/// The body of a successful response.
enum Content {
    Page(Html),
    Download(Bytes),
}

pub(super) async fn respond(
    State(state): State<AppState>,
    Extension(visitor): Extension<Visitor>,
    uri: Uri,
) -> Response {
    let reader = match state.bootstrap_info.shows_records.then(|| visitor.reader()).transpose() {
        Ok(reader) => reader,
        Err(error) => return error.response(&uri),
    };
    let query = PageQuery::parse(uri.query().unwrap_or(""));
    let now_ms = wall_ms();
    let read = async {
        let principal = reader.ok_or(BrowseError::Disabled)?;
        let client = LocalClient::connect(&state, visitor.address, principal)
            .await
            .ok_or_else(leader_requests::no_response)?;
        Ok(match uri.path() {
            "/value" => Content::Download(
                record::read(&client, &query).await?.record.value.unwrap_or_default(),
            ),
            "/record" => {
                Content::Page(record::page(&state, &client, &visitor.permissions, &query).await?)
            }
            _ => Content::Page(record_list::page(&state, &client, &query, now_ms).await?),
        })
    };
    let page = match timeout(TIMEOUT, read)
        .await
        .unwrap_or_else(|_| Err(leader_requests::no_response()))
    {
        Ok(Content::Page(page)) => Ok(page),
        Err(error) => Err(error),
        Ok(Content::Download(value)) => {
            // A value may be HTML, which the browser must not render under this origin.
            let headers = [
                ("content-type", "application/octet-stream"),
                ("content-disposition", "attachment"),
                ("x-content-type-options", "nosniff"),
                ("cache-control", "no-store"),
            ];
            return (headers, value).into_response();
        }
    };
    let status = match &page {
        Ok(_) => StatusCode::OK,
        Err(BrowseError::Disabled | BrowseError::Denied) => StatusCode::FORBIDDEN,
        Err(BrowseError::Throttled { .. }) => StatusCode::TOO_MANY_REQUESTS,
        Err(BrowseError::NotFound | BrowseError::NoRecord) => StatusCode::NOT_FOUND,
        Err(BrowseError::InvalidStart | BrowseError::InvalidCursor) => StatusCode::BAD_REQUEST,
        Err(BrowseError::NotLeader | BrowseError::Failed(_)) => StatusCode::SERVICE_UNAVAILABLE,
    };
    let reloads = query.follows && status == StatusCode::OK;
    let content = html! {
        h1 { "Records of " a href=(detail_url("/topic", &query.name)) { (display_name(&query.name)) } }
        // A reload would erase what is being typed.
        @if uri.path() == PATH && status != StatusCode::FORBIDDEN && !reloads { (record_list::form(&query)) }
        @match &page {
            Ok(page) => (page),
            Err(error) => p.bad { (error) },
        }
    };
    let title = format!("Records of {}", display_name(&query.name));
    let broker = &state.bootstrap_info.bootstrap;
    let mut response = html_response(&uri, status, &title, &content, broker, Some(now_ms));
    if reloads {
        response.headers_mut().insert("refresh", HeaderValue::from_static("2"));
    }
    response
}
