//! The page of one record: its whole contents, and its transaction as far as the logs still tell.

use std::ops::ControlFlow;

use maud::{Html, html};
use verdict_client::records::{LogEntry, RecordStatus};
use verdict_core::access::AclResource;
use verdict_core::batch::BatchHeader;
use verdict_core::txn::ListFilters;
use verdict_core::types::{Offset, TxnDecision};

use super::format::{
    display_name, escaped_bytes, field, indented_json, multiline_field, number, record_timestamp,
};
use super::layout::table;
use super::leader_requests::{self, BrowseError};
use super::permissions::Permissions;
use super::query::{PageQuery, records_url};
use super::records;
use super::scanner::{PAGE_BYTES_MAX, Scanner};
use super::span::{self, Span, SpanEnd};
use crate::http::AppState;
use crate::http::cluster_view::{self, ProducerUse};
use crate::http::local_client::LocalClient;

/// The number of bytes that a page reads for a transaction. It does not decode the records.
const TRANSACTION_BYTES_MAX: usize = 256 << 20;
/// A longer time from the first record to the marker more likely means that records carry event times.
const PLAUSIBLE_DURATION_MS: i64 = 15 * 60 * 1_000;
/// The length of a key that fits into a link.
const LINKED_KEY_BYTES_MAX: usize = 256;

/// Reads the record at the query's offset.
pub(super) async fn read(client: &LocalClient, query: &PageQuery) -> Result<LogEntry, BrowseError> {
    let offset: Offset =
        query.from.replace(',', "").parse().map_err(|_| BrowseError::InvalidStart)?;
    let partition = query.topic_partition();
    let mut found = None;
    if leader_requests::offsets(client, &partition).await?.contains(&offset) {
        let mut scanner = Scanner::new(client, PAGE_BYTES_MAX);
        let keep = |entry| {
            found = Some(entry);
            ControlFlow::Continue(())
        };
        if scanner.entries(&partition, offset..offset + 1, keep).await? == offset {
            return Err(leader_requests::no_response());
        }
    }
    found.ok_or(BrowseError::NoRecord)
}

pub(super) async fn page(
    state: &AppState,
    client: &LocalClient,
    permissions: &Permissions,
    query: &PageQuery,
) -> Result<Html, BrowseError> {
    let partition = query.topic_partition();
    let stable = leader_requests::last_stable_offset(client, &partition).await?;
    let entry = read(client, query).await?;
    let mut scanner = Scanner::new(client, TRANSACTION_BYTES_MAX);
    let mut outcome = match entry.status {
        RecordStatus::Committed => Some(TxnDecision::Commit),
        RecordStatus::Aborted => Some(TxnDecision::Abort),
        RecordStatus::Marker(decision) => Some(decision),
        RecordStatus::Pending => None,
    };
    let mut is_open = false;
    let transaction =
        match span::at(&mut scanner, &partition, entry.producer_id, entry.offset).await? {
            Some(mut own) => {
                let mut producer = find_producer(state, client, entry.producer_id).await?;
                let starts_before = producer.partitions.iter().any(|(of, it)| {
                    *of == partition && (0..=entry.offset).contains(&it.current_txn_start_offset)
                });
                match own.end {
                    SpanEnd::Marker(_, decision) => outcome = Some(decision),
                    SpanEnd::NotRead if starts_before => own.end = SpanEnd::Open,
                    SpanEnd::Open | SpanEnd::NotRead => {}
                }
                is_open = matches!(own.end, SpanEnd::Open);
                producer.partitions.retain(|(it, _)| permissions.may_describe_topic(&it.topic));
                let is_hidden =
                    |id: &mut String| !permissions.may_describe(AclResource::transactional_id(id));
                producer.transactional_id.take_if(is_hidden);
                transaction(client, own, outcome, producer).await
            }
            None if matches!(entry.status, RecordStatus::Marker(_)) => {
                html! { p { "No record of the transaction was found shortly before its marker." } }
            }
            None => html! { p { "This record was written without a transaction." } },
        };
    Ok(html! {
        h2 { "Offset " (number(entry.offset)) " of partition " (partition.partition) }
        @if let RecordStatus::Marker(_) = entry.status {
            p { "This is a transaction marker. No consumer receives it." }
        } @else if outcome == Some(TxnDecision::Abort) {
            p.bad { "read_committed consumers never receive this record, because its transaction was aborted." }
        } @else if entry.offset >= stable {
            p.bad {
                @if outcome.is_some() || is_open {
                    "read_committed consumers cannot receive this record yet."
                } @else {
                    "It is unknown whether read_committed consumers will receive this record."
                }
                " They wait for "
                a href=(records_url("/record", &partition, stable)) { "the open transaction at offset " (number(stable)) } "."
            }
        } @else {
            p.good { "All consumers can receive this record." }
        }
        (contents(query, &entry))
        h2 { "Transaction" }
        (transaction)
    })
}

fn contents(query: &PageQuery, entry: &LogEntry) -> Html {
    let partition = query.topic_partition();
    let record = &entry.record;
    let key = record.key.as_deref().filter(|it| (1..=LINKED_KEY_BYTES_MAX).contains(&it.len()));
    let same_key = key.map(|key| PageQuery {
        name: query.name.clone(),
        key: escaped_bytes(key),
        ..PageQuery::default()
    });
    html! {
        @if record.timestamp >= 0 { p { "Timestamp: " (record_timestamp(record.timestamp)) } }
        p {
            "Key: " (field(record.key.as_ref()))
            @if let Some(query) = same_key { " " a href=(query.url(records::PATH)) { "Find all records with this key" } }
        }
        @for header in &record.headers { p { "Header " (field(Some(&header.key))) ": " (field(header.value.as_ref())) } }
        pre.value {
            @match record.value.as_deref().and_then(indented_json) {
                Some(json) => code { (json) },
                None => (multiline_field(record.value.as_ref())),
            }
        }
        @if record.value.is_some() { p { a href=(records_url("/value", &partition, entry.offset)) { "Download the value" } } }
    }
}

async fn find_producer(
    state: &AppState,
    client: &LocalClient,
    id: i64,
) -> Result<ProducerUse, BrowseError> {
    let failure = match client.cluster().await {
        Ok(None) => None,
        Ok(Some(mut cluster)) => match cluster_view::find_producer(&mut cluster, id).await {
            Ok(found) => return Ok(found),
            Err(error) => Some(error),
        },
        Err(error) => Some(error),
    };
    let known = state.shared.inspect(move |view| {
        let written =
            view.partitions().filter_map(|log| Some((log.topic().clone(), log.producer(id)?)));
        let ids = view.txn().list(0, &ListFilters::default()).unwrap_or_default().transactions;
        let owner = ids.into_iter().find(|it| it.producer_id == id);
        ProducerUse {
            partitions: written.collect(),
            transactional_id: owner.map(|it| it.transactional_id.to_string()),
            failure,
        }
    });
    known.await.ok_or_else(leader_requests::no_response)
}

async fn transaction(
    client: &LocalClient,
    own: Span,
    outcome: Option<TxnDecision>,
    producer: ProducerUse,
) -> Html {
    let BatchHeader { producer_id, producer_epoch, .. } = own.first;
    let ProducerUse { mut partitions, transactional_id, failure } = producer;
    partitions.retain(|(partition, _)| *partition != own.partition);
    let mut is_incomplete = matches!(own.end, SpanEnd::NotRead) && !partitions.is_empty();
    let mut scanner = Scanner::new(client, TRANSACTION_BYTES_MAX);
    let mut spans = vec![own];
    for (partition, producer) in partitions {
        match span::matching(&mut scanner, &spans[0], &partition, producer).await {
            Ok(found) => spans.extend(found),
            Err(BrowseError::Denied) => {}
            Err(_) => is_incomplete = true,
        }
        if scanner.is_exhausted() {
            is_incomplete = true;
            break;
        }
    }
    let began_ms = spans.iter().map(|span| span.first.base_timestamp).min();
    let began_ms = began_ms.filter(|_| spans.iter().all(|span| span.has_first));
    html! {
        p {
            @if let Some(id) = transactional_id { "Transactional id " strong { bdi { (display_name(&id)) } } ". " }
            "Producer " (producer_id) ", epoch " (producer_epoch) ". "
            @match (outcome, spans[0].end) {
                (Some(decision), end) => {
                    strong { @if decision == TxnDecision::Commit { "Committed" } @else { "Aborted" } }
                    @if let SpanEnd::Marker(marker, _) = end {
                        " at " (record_timestamp(marker.max_timestamp))
                        @let duration_ms = began_ms.map(|ms| marker.max_timestamp.saturating_sub(ms));
                        @if let Some(ms @ 0..=PLAUSIBLE_DURATION_MS) = duration_ms {
                            ", " (number(ms)) " ms after the timestamp of its first record"
                        }
                    }
                    "."
                }
                (None, SpanEnd::Open) => strong { "The transaction is still open." },
                (None, _) => { strong { "The outcome is unknown," } " because the page has stopped reading before the marker." }
            }
        }
        (table("Partitions of the transaction", &html! {
            thead { tr { th scope="col" { "Partition" } @for name in ["Records", "First offset", "Marker"] { th.number scope="col" { (name) } } } }
            tbody { @for span in &spans { tr {
                th scope="row" { (span.partition) }
                td.number { (span.records) }
                td.number {
                    @if !span.has_first { "≤ " }
                    a href=(records_url(records::PATH, &span.partition, span.first.base_offset)) { (number(span.first.base_offset)) }
                }
                td.number { @match span.end {
                    SpanEnd::Marker(marker, _) => (number(marker.base_offset)),
                    SpanEnd::Open => "none yet",
                    SpanEnd::NotRead => "unknown",
                } }
            } } }
        }))
        p.quiet {
            "The other partitions are those that you may read, and in which a marker was found near the same time. "
            "Below transaction version 2, the match may be wrong."
            @if let Some(failure) = failure { strong { " Partitions may be missing, because " (failure) "." } }
            @if is_incomplete { strong { " Partitions may be missing, because the page could not read all of them." } }
        }
    }
}
