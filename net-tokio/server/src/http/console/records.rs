//! The record browser.

use axum::Extension;
use axum::extract::State;
use axum::http::{HeaderValue, StatusCode, Uri};
use axum::response::IntoResponse as _;
use axum::response::Response;
use bytes::Bytes;
use maud::{Markup, html};
use tokio::time::timeout;
use verdict_client::records::RecordStatus;
use verdict_core::types::{Offset, TopicPartition};
use verdict_transport::clock::wall_ms;

use super::browse::{self, BrowseError, RecordPage, ShownEntry, Start};
use super::format::{bytes, display_name, number, timestamp};
use super::format::{count, field};
use super::layout::{html_response, table};
use super::login::Visitor;
use super::query::records_url;
use super::query::{PageQuery, ROWS_PER_PAGE, detail_url};
use super::record;
use crate::http::AppState;
use crate::http::local_client::LocalClient;
use crate::http::snapshot::NODE_TIMEOUT;

pub(super) const PATH: &str = "/records";

/// Returns the URL of a page of records. An empty `from` selects the newest.
pub(super) fn url(topic: &str, partition: i32, from: impl ToString) -> String {
    records_url(PATH, &TopicPartition::new(topic, partition), from)
}

/// The body of a successful response.
enum Content {
    Page(Markup),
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
            .ok_or_else(browse::no_response)?;
        Ok(match uri.path() {
            "/value" => Content::Download(
                record::read(&client, &query).await?.record.value.unwrap_or_default(),
            ),
            "/record" => Content::Page(
                record::page(&state, &client, &visitor.permissions, &query, now_ms).await?,
            ),
            _ => Content::Page(list(&state, &client, &query, now_ms).await?),
        })
    };
    let page =
        match timeout(NODE_TIMEOUT, read).await.unwrap_or_else(|_| Err(browse::no_response())) {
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
        Err(BrowseError::NotFound | BrowseError::NotLeader | BrowseError::NoRecord) => {
            StatusCode::NOT_FOUND
        }
        Err(BrowseError::InvalidStart) => StatusCode::BAD_REQUEST,
        Err(BrowseError::Failed(_)) => StatusCode::SERVICE_UNAVAILABLE,
    };
    let content = html! {
        h1 { "Records of " a href=(detail_url("/topic", &query.name)) { (display_name(&query.name)) } }
        @if uri.path() == PATH && status != StatusCode::FORBIDDEN { (form(&query)) }
        @match &page {
            Ok(page) => (page),
            Err(error) => p.bad { (error) },
        }
    };
    let title = format!("Records of {}", display_name(&query.name));
    let broker = &state.bootstrap_info.bootstrap;
    let mut response = html_response(&uri, status, &title, &content, broker, Some(now_ms));
    if query.follows && status == StatusCode::OK {
        response.headers_mut().insert("refresh", HeaderValue::from_static("2"));
    }
    response
}

fn form(query: &PageQuery) -> Markup {
    html! {
        form.search action=(PATH) {
            input type="hidden" name="name" value=(query.name);
            label for="partition" { "Partition" }
            input #partition type="number" min="0" name="partition" value=[query.partition.or(query.from.parse::<i64>().is_ok().then_some(0))] placeholder="all";
            label for="from" { "Start at" }
            input #from name="from" value=(query.from) placeholder="offset, or 2026-01-31 09:30 (UTC)" autocomplete="off";
            label for="search" { "Contains" }
            input #search type="search" name="search" value=(query.search) autocomplete="off";
            button { "Show" }
        }
    }
}

async fn list(
    state: &AppState,
    client: &LocalClient,
    query: &PageQuery,
    now_ms: i64,
) -> Result<Markup, BrowseError> {
    let start = Start::parse(&query.from)?;
    let mut partitions = query.partition.map_or(0..1, |index| index..index.saturating_add(1));
    if query.partition.is_none() && !matches!(start, Start::Offset(_)) {
        let snapshot = state.snapshot.get().await.flatten().ok_or_else(browse::no_response)?;
        let topic = snapshot.broker_metrics.topics.iter().find(|it| it.name.as_str() == query.name);
        partitions.end = topic.map_or(1, |topic| topic.partitions.len() as i32);
    }
    let mut page = browse::read_page(client, query, partitions.clone(), start).await?;
    if query.follows {
        page.entries.reverse();
    }
    let toggled = PageQuery { follows: !query.follows, from: String::new(), ..query.clone() };
    Ok(html! {
        @if partitions.len() == 1 { (pagination(query, &page)) }
        p {
            @if !query.search.is_empty() {
                "Searched the keys, values and headers at " (number(page.scanned)) " of " (number(page.total)) " offsets. "
            }
            @if page.is_cut { strong { "Reading stopped after " (bytes(browse::SCAN_BYTES_MAX as u64)) ". Choose a partition or a start. " } }
            @if page.leaderless > 0 { strong { "This omits " (count(page.leaderless, "partition", "partitions")) " that no leader serves. " } }
            a href=(format!("{PATH}?{}", toggled.encode())) { @if query.follows { "Stop following" } @else { "Follow new records" } }
        }
        (listing(query, &page, now_ms))
    })
}

fn pagination(query: &PageQuery, page: &RecordPage) -> Markup {
    let link =
        |from| format!("{PATH}?{}", PageQuery { from, follows: false, ..query.clone() }.encode());
    let to = |from: Offset| link(from.to_string());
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
            a href=(link(String::new())) { "Newest" }
        }
    }
    }
}

fn listing(query: &PageQuery, page: &RecordPage, now_ms: i64) -> Markup {
    html! {
        @if page.entries.is_empty() {
            p { "No records were found." }
        } @else {
            (table("Records", &html! {
                thead { tr {
                    th.number scope="col" { "Partition" }
                    th.number scope="col" { "Offset" }
                    @for name in ["Status", "Timestamp", "Key", "Value", "Headers"] { th scope="col" { (name) } }
                } }
                tbody.records { @for shown in &page.entries { (row(&query.name, shown, now_ms)) } }
            }))
            p.quiet {
                "read_committed consumers never receive aborted records or markers. A pending record belongs to a \
                 transaction that has not ended, and those consumers wait at the first such record."
            }
        }
    }
}

fn row(
    topic: &str,
    ShownEntry { partition, entry, full_bytes }: &ShownEntry,
    now_ms: i64,
) -> Markup {
    let link = records_url("/record", &TopicPartition::new(topic, *partition), entry.offset);
    let record = &entry.record;
    html! {
        tr class=(entry.status.name()) {
            td.number { (partition) }
            th.number scope="row" { a href=(link) { (number(entry.offset)) } }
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
