//! Renders a list of records or the results of a search, with what the page covers and where it continues.

use std::ops::Range;

use maud::{Html, html};
use verdict_client::records::RecordStatus;
use verdict_core::types::TopicPartition;

use super::browse::{self, RecordPage, Row};
use super::cursor::{Cursor, Direction, PARTITIONS_MAX};
use super::format::{bytes, count, field, number, record_timestamp};
use super::known::Count;
use super::layout::table;
use super::leader_requests::{self, BrowseError};
use super::query::{PageQuery, records_url};
use super::record_filter::RecordFilter;
use super::records::PATH;
use super::start::Start;
use crate::http::AppState;
use crate::http::local_client::LocalClient;

/// The number of partitions whose failures are named.
const FAILURES_MAX: usize = 8;

pub(super) fn form(query: &PageQuery) -> Html {
    html! {
        form.search action=(PATH) {
            input type="hidden" name="name" value=(query.name);
            label.narrow { "Partition" input #partition type="number" min="0" name="partition" value=[query.partition] placeholder="all"; }
            label { "Start at" input #from name="from" value=(query.from) placeholder="offset, or 2026-01-31 09:30 UTC" autocomplete="off"; }
            label { "Key is" input #key type="search" name="key" value=(query.key) autocomplete="off" autocapitalize="off" spellcheck="false"; }
            label { "Contains" input #search type="search" name="search" value=(query.search) autocomplete="off"; }
            button { "Show" }
        }
    }
}

struct RecordList<'a> {
    query: &'a PageQuery,
    start: Start,
    page: RecordPage,
    /// The partitions of this page, and (next field) all that the query selects.
    partitions: Range<i32>,
    selected: Range<i32>,
}

pub(super) async fn page(
    state: &AppState,
    client: &LocalClient,
    query: &PageQuery,
    now_ms: i64,
) -> Result<Html, BrowseError> {
    let start = Start::parse(&query.from, now_ms)?;
    let selected = match query.partition {
        Some(index) => index..index.checked_add(1).ok_or(BrowseError::NotFound)?,
        None => {
            let name = query.name.clone();
            let known =
                state.shared.inspect(move |view| Some(view.metadata().topic(&name)?.partitions));
            // The request for the first partition tells an unknown topic from a hidden one.
            0..known.await.ok_or_else(leader_requests::no_response)?.unwrap_or(1)
        }
    };
    let cursor = match &*query.cursor {
        "" => Cursor::new(first_direction(start), selected.start),
        text => Cursor::parse(text)?,
    };
    let first = cursor.first_partition.clamp(selected.start, selected.end - 1);
    let partitions = first..selected.end.min(first.saturating_add(PARTITIONS_MAX));
    let cursor = Cursor { first_partition: first, ..cursor };
    let filter = RecordFilter::new(query);
    let mut page =
        browse::read_page(client, &query.name, partitions.clone(), &filter, start, &cursor).await?;
    let shows_newest_first = query.follows || (filter.is_search() && start == Start::Newest);
    if shows_newest_first != (cursor.direction == Direction::Older) {
        page.rows.reverse();
    }
    let list = RecordList { query, start, page, partitions, selected };
    let toggled = PageQuery {
        follows: !query.follows,
        from: String::new(),
        cursor: String::new(),
        ..query.clone()
    };
    Ok(html! {
        @if filter.is_search() { (list.search_coverage()) } @else { (list.pagination()) }
        (list.omissions(filter.is_search()))
        p { a href=(toggled.url(PATH)) { @if query.follows { "Stop following" } @else { "Follow new records" } } }
        @if !list.page.rows.is_empty() {
            (list.rows())
        } @else if list.continuation().is_some() {
            p { "The part that this page has read has no " @if filter.is_search() { "match" } @else { "records" } "." }
        } @else if !query.cursor.is_empty() {
            p { "No further records were found." }
        } @else if let Start::Offset(offset @ 1..) = start {
            p { "No records were found from offset " (number(offset)) " on." }
        } @else {
            p { "No records were found." }
        }
    })
}

fn first_direction(start: Start) -> Direction {
    if start == Start::Newest { Direction::Older } else { Direction::Newer }
}

impl RecordList<'_> {
    fn url(&self, cursor: &Cursor) -> String {
        PageQuery { cursor: cursor.to_string(), follows: false, ..self.query.clone() }.url(PATH)
    }

    const fn has_more(&self) -> bool {
        self.page.remaining > 0 || !self.page.failures.is_empty()
    }

    fn next_partitions(&self) -> Option<Cursor> {
        let cursor = Cursor::new(first_direction(self.start), self.partitions.end);
        let cursor = Cursor { searched: self.page.next.searched, ..cursor };
        (self.partitions.end < self.selected.end).then_some(cursor)
    }

    fn continuation(&self) -> Option<Cursor> {
        if self.has_more() { Some(self.page.next.clone()) } else { self.next_partitions() }
    }

    fn search_coverage(&self) -> Html {
        let searched = self.page.next.searched;
        let is_known = self.page.failures.is_empty() && self.next_partitions().is_none();
        let total = Count::new(searched.saturating_add(self.page.remaining), is_known);
        html! {
            p #coverage {
                "Searched " (number(searched)) " of " (total.of("offset", "offsets")) " in "
                @match self.query.partition {
                    Some(index) => { "partition " (index) }
                    None => (count(self.selected.len(), "partition", "partitions")),
                }
                @if self.start == Start::Newest { ", newest first. " } @else { ", from the given start on. " }
                "This page has " (count(self.page.rows.len(), "match", "matches")) ". "
                @match self.continuation() {
                    Some(next) => strong { a rel="next" href=(self.url(&next)) { "Continue the search" } },
                    None => strong { "The search is complete." },
                }
            }
        }
    }

    fn pagination(&self) -> Html {
        let next = self.has_more().then_some(&self.page.next);
        let (older, newer) = match self.page.next.direction {
            Direction::Older => (next, self.page.back.as_ref()),
            Direction::Newer => (self.page.back.as_ref(), next),
        };
        let from = |from: &str| {
            let query = self.query.clone();
            PageQuery { from: from.into(), cursor: String::new(), follows: false, ..query }
                .url(PATH)
        };
        html! {
            nav.pages aria-label="Pagination" {
                @if let Some(log) = self.page.log.as_ref().filter(|log| !log.is_empty()) {
                    span { "The partition has offsets " (number(log.start)) " to " (number(log.end - 1)) }
                }
                @if let Some(older) = older {
                    a href=(from("0")) { "Oldest" }
                    a rel="prev" href=(self.url(older)) { "Older" }
                }
                @if let Some(newer) = newer {
                    a rel="next" href=(self.url(newer)) { "Newer" }
                    a href=(from("")) { "Newest" }
                }
                @if self.partitions.start > self.selected.start {
                    @let first = (self.partitions.start - PARTITIONS_MAX).max(self.selected.start);
                    a href=(self.url(&Cursor::new(first_direction(self.start), first))) { "Previous partitions" }
                }
                @if let Some(cursor) = self.next_partitions() { a href=(self.url(&cursor)) { "Next partitions" } }
            }
        }
    }

    fn omissions(&self, is_search: bool) -> Html {
        let RecordPage { failures, unread_partitions, .. } = &self.page;
        html! {
            @if self.partitions != self.selected {
                p { "This page covers partitions " (number(self.partitions.start)) " to " (number(self.partitions.end - 1)) "." }
            }
            @if !failures.is_empty() {
                p.bad { "The contents of " (count(failures.len(), "partition", "partitions")) " are unknown." }
                ul.places {
                    @for (index, error) in failures.iter().take(FAILURES_MAX) { li { "Partition " (index) ": " (error) } }
                    @if failures.len() > FAILURES_MAX { li { "and " (failures.len() - FAILURES_MAX) " more" } }
                }
            }
            @if *unread_partitions > 0 && !is_search {
                p { "This page has reached its limit. The records of " (count(*unread_partitions, "partition", "partitions")) " are on later pages." }
            }
        }
    }

    fn rows(&self) -> Html {
        html! {
            (table("Records", &html! {
                thead.wide { tr {
                    th.number scope="col" { "Partition" }
                    th.number scope="col" { "Offset" }
                    @for name in ["Status", "Timestamp", "Key", "Value", "Headers"] { th scope="col" { (name) } }
                } }
                tbody.records { @for it in &self.page.rows { (row(&self.query.name, it)) } }
            }))
            p.quiet {
                "read_committed consumers never receive aborted records or markers. A pending record belongs to a \
                 transaction that has not ended. Those consumers wait at the first such record, so that the records \
                 after it are blocked."
            }
        }
    }
}

fn row(topic: &str, row: &Row) -> Html {
    let entry = &row.shown.entry;
    let link = records_url("/record", &TopicPartition::new(topic, row.partition), entry.offset);
    let status = match entry.status {
        _ if row.is_outcome_unknown => "unknown",
        RecordStatus::Committed if row.is_unstable => "blocked",
        status => status.name(),
    };
    let record = &entry.record;
    html! {
        tr class=(status) {
            td.number data-label="Partition" { (row.partition) }
            th.number scope="row" data-label="Offset" { a href=(link) { (number(entry.offset)) } }
            td.status { (status.replace('-', " ")) }
            td.time { @if record.timestamp >= 0 { (record_timestamp(record.timestamp)) } }
            @if let RecordStatus::Marker(_) = entry.status {
                td.why colspan="3" { "Ends the transaction of producer " (entry.producer_id) }
            } @else {
                td data-label="Key" { (field(record.key.as_ref())) }
                td data-label="Value" {
                    (field(record.value.as_ref()))
                    @if let Some(size) = row.shown.full_bytes { div.why { "Truncated. The record has " (bytes(size as u64)) "." } }
                }
                td { @for header in &record.headers { div { (field(Some(&header.key))) ": " (field(header.value.as_ref())) } } }
            }
        }
    }
}
