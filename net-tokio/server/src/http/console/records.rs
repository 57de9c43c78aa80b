//! The record browser.

use std::net::SocketAddr;

use axum::Extension;
use axum::extract::State;
use axum::http::header::WWW_AUTHENTICATE;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use axum::response::Response;
use bytes::Bytes;
use maud::{Markup, html};
use tokio::time::timeout;
use verdict_client::records::RecordStatus;
use verdict_core::types::{Offset, TopicPartition};
use verdict_transport::clock::wall_ms;

use super::browse::{self, BrowseError, RecordPage, ShownEntry, Start};
use super::format::{bytes, display_name, escape, number, timestamp};
use super::layout::table;
use super::query::{PageQuery, ROWS_PER_PAGE, detail_url};
use crate::http::AppState;
use crate::http::local_client::LocalClient;
use crate::http::snapshot::NODE_TIMEOUT;

pub(super) const PATH: &str = "/records";

/// Returns the URL of a page of records. An empty `from` selects the newest.
pub(super) fn url(topic: &str, partition: i32, from: impl ToString) -> String {
    let query = PageQuery {
        name: topic.to_owned(),
        partition,
        from: from.to_string(),
        ..PageQuery::default()
    };
    format!("{PATH}?{}", query.encode())
}

pub(super) async fn respond(
    State(state): State<AppState>,
    Extension(peer): Extension<SocketAddr>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let query = PageQuery::parse(uri.query().unwrap_or(""));
    let read = async {
        let principal = browse::authenticate(&state, peer, &headers).await?;
        let client = LocalClient::connect(&state.shared, peer.ip(), principal)
            .await
            .ok_or_else(browse::no_response)?;
        browse::read_page(
            &client,
            &TopicPartition::new(&*query.name, query.partition),
            Start::parse(&query.from)?,
        )
        .await
    };
    let page = timeout(NODE_TIMEOUT, read).await.unwrap_or_else(|_| Err(browse::no_response()));
    let status = match &page {
        Ok(_) => StatusCode::OK,
        Err(BrowseError::Unauthenticated) => StatusCode::UNAUTHORIZED,
        Err(BrowseError::Disabled | BrowseError::Denied | BrowseError::UnknownHost) => {
            StatusCode::FORBIDDEN
        }
        Err(BrowseError::Throttled { .. }) => StatusCode::TOO_MANY_REQUESTS,
        Err(BrowseError::NotFound | BrowseError::NotLeader) => StatusCode::NOT_FOUND,
        Err(BrowseError::InvalidStart) => StatusCode::BAD_REQUEST,
        Err(BrowseError::Failed(_)) => StatusCode::SERVICE_UNAVAILABLE,
    };
    let now_ms = wall_ms();
    let content = html! {
        h1 { "Records of " a href=(detail_url("/topic", &query.name)) { (display_name(&query.name)) } }
        @if !matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) { (form(&query)) }
        @match &page {
            Ok(page) => (listing(&query, page, now_ms)),
            Err(error) => p.bad { (error) },
        }
    };
    let title = format!("Records of {}", display_name(&query.name));
    let mut response = super::html_response(&state, &uri, status, &title, &content, Some(now_ms));
    if status == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(
            WWW_AUTHENTICATE,
            HeaderValue::from_static("Basic realm=\"Verdict\", charset=\"UTF-8\""),
        );
    }
    response
}

fn form(query: &PageQuery) -> Markup {
    html! {
        form.search action=(PATH) {
            input type="hidden" name="name" value=(query.name);
            label for="partition" { "Partition" }
            input #partition type="number" min="0" name="partition" value=(query.partition);
            label for="from" { "Start at" }
            input #from name="from" value=(query.from) placeholder="offset, or 2026-01-31 09:30 (UTC)" autocomplete="off";
            button { "Show" }
        }
    }
}

fn listing(query: &PageQuery, page: &RecordPage, now_ms: i64) -> Markup {
    let to = |from: Offset| url(&query.name, query.partition, from);
    html! {
        nav.pages aria-label="Pagination" {
            @if page.high_watermark > page.log_start {
                span { "The partition has offsets " (number(page.log_start)) " to " (number(page.high_watermark - 1)) }
            }
            @if page.from > page.log_start {
                a href=(to(page.log_start)) { "Oldest" }
                a rel="prev" href=(to((page.from - ROWS_PER_PAGE as Offset).max(page.log_start))) { "Previous" }
            }
            @if page.next < page.high_watermark {
                a rel="next" href=(to(page.next)) { "Next" }
                a href=(url(&query.name, query.partition, "")) { "Newest" }
            }
        }
        @if page.entries.is_empty() {
            p { "There are no records at or after this position." }
        } @else {
            (table("Records", &html! {
                thead { tr {
                    th.number scope="col" { "Offset" }
                    @for name in ["Status", "Timestamp", "Key", "Value", "Headers"] { th scope="col" { (name) } }
                } }
                tbody.records { @for shown in &page.entries { (row(shown, now_ms)) } }
            }))
            p.quiet {
                "read_committed consumers never receive aborted records or markers. A pending record belongs to a \
                 transaction that has not ended, and those consumers wait at the first such record."
            }
        }
    }
}

fn row(ShownEntry { entry, full_bytes }: &ShownEntry, now_ms: i64) -> Markup {
    let record = &entry.record;
    html! {
        tr class=(entry.status.name()) {
            th.number scope="row" { (number(entry.offset)) }
            td.status { (entry.status.name().replace('-', " ")) }
            td.time { @if record.timestamp >= 0 { (timestamp(record.timestamp, now_ms)) } }
            @if let RecordStatus::Marker(_) = entry.status {
                td.why colspan="3" { "Ends the transaction of producer " (entry.producer_id) }
            } @else {
                td { (field(record.key.as_ref())) }
                td {
                    (field(record.value.as_ref()))
                    @if let Some(size) = full_bytes { div.why { "Truncated. The record has " (bytes(*size as u64)) "." } }
                }
                td { @for header in &record.headers { div { (field(Some(&header.key))) ": " (field(header.value.as_ref())) } } }
            }
        }
    }
}

/// Renders bytes as text. Bytes that are not UTF-8 and invisible characters are escaped.
fn field(field: Option<&Bytes>) -> Markup {
    html! {
        @match field {
            None => span.why { "null" },
            Some(field) => code {
                @for chunk in field.utf8_chunks() {
                    (escape(chunk.valid()))
                    @for byte in chunk.invalid() { (format!("\\x{byte:02x}")) }
                }
            },
        }
    }
}
