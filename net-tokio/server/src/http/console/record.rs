//! The page of one record: its whole contents, and its transaction as far as the logs still tell.

use std::ops::ControlFlow;

use maud::{Markup, html};
use verdict_client::records::{LogEntry, RecordStatus};
use verdict_core::access::AclResource;
use verdict_core::batch::{self, BatchHeader};
use verdict_core::txn::ListFilters;
use verdict_core::types::{Offset, TopicPartition, TxnDecision};

use super::browse::{self, BrowseError, Scanner};
use super::format::{display_name, field, indented_json, number, timestamp};
use super::layout::table;
use super::permissions::Permissions;
use super::query::{PageQuery, records_url};
use crate::http::AppState;
use crate::http::cluster_view::{self, ProducerUse};
use crate::http::local_client::LocalClient;

/// The number of offsets before and after a position that are searched for a transaction.
const WINDOW: Offset = 2_000;
/// The most by which the timestamps of one transaction's markers are assumed to differ.
const MARKER_SPREAD_MS: u64 = 2;
/// The same in a cluster, where it applies only if the times of the records agree.
const CLUSTER_MARKER_SPREAD_MS: u64 = 30_000;

/// The batches of one transaction in one partition.
struct Span {
    partition: TopicPartition,
    first: BatchHeader,
    last: BatchHeader,
    records: i64,
    marker: Option<(BatchHeader, TxnDecision)>,
}

/// Reads the record at the query's offset.
pub(super) async fn read(client: &LocalClient, query: &PageQuery) -> Result<LogEntry, BrowseError> {
    let offset: Offset = query.from.parse().map_err(|_| BrowseError::InvalidStart)?;
    let partition = query.topic_partition();
    let mut found = None;
    if browse::offsets(client, &partition).await?.contains(&offset) {
        let keep = |entry| {
            found = Some(entry);
            ControlFlow::Break(())
        };
        Scanner::new(client).entries(&partition, offset..offset + 1, keep).await?;
    }
    found.ok_or(BrowseError::NoRecord)
}

pub(super) async fn page(
    state: &AppState,
    client: &LocalClient,
    permissions: &Permissions,
    query: &PageQuery,
    now_ms: i64,
) -> Result<Markup, BrowseError> {
    let entry = read(client, query).await?;
    let partition = query.topic_partition();
    let stable = browse::last_stable_offset(client, &partition).await?;
    let mut scanner = Scanner::new(client);
    let spans = spans_near(&mut scanner, &partition, entry.producer_id, entry.offset).await?;
    let own = spans.into_iter().find(|span| {
        let end = span.marker.map_or(span.last, |(marker, _)| marker).last_offset();
        (span.first.base_offset..=end).contains(&entry.offset)
    });
    let decision = own.as_ref().and_then(|span| span.marker).map(|(_, decision)| decision);
    let is_aborted = entry.status == RecordStatus::Aborted || decision == Some(TxnDecision::Abort);
    let transaction = match own {
        Some(own) => {
            let mut producer = find_producer(state, client, own.first.producer_id).await?;
            producer.partitions.retain(|it| permissions.may_describe_topic(&it.topic));
            let is_hidden =
                |id: &mut String| !permissions.may_describe(AclResource::transactional_id(id));
            producer.transactional_id.take_if(is_hidden);
            transaction(&mut scanner, own, producer, now_ms).await?
        }
        None => html! { p { "The log has no transactional records at this offset." } },
    };
    let record = &entry.record;
    Ok(html! {
        h2 { "Offset " (number(entry.offset)) " of partition " (partition.partition) }
        @if let RecordStatus::Marker(_) = entry.status {
            p { "This is a transaction marker. No consumer receives it." }
        } @else if is_aborted {
            p.bad { "read_committed consumers never receive this record, because its transaction was aborted." }
        } @else if entry.offset >= stable {
            p.bad {
                "read_committed consumers cannot receive this record yet. They wait for "
                a href=(records_url("/record", &partition, stable)) { "the open transaction at offset " (number(stable)) } "."
            }
        } @else {
            p.good { "All consumers can receive this record." }
        }
        @if record.timestamp >= 0 { p { "Timestamp: " (timestamp(record.timestamp, now_ms)) } }
        p { "Key: " (field(record.key.as_ref())) }
        @for header in &record.headers { p { "Header " (field(Some(&header.key))) ": " (field(header.value.as_ref())) } }
        pre.value {
            @match record.value.as_deref().and_then(indented_json) {
                Some(json) => code { (json) },
                None => (field(record.value.as_ref())),
            }
        }
        @if record.value.is_some() { p { a href=(records_url("/value", &partition, entry.offset)) { "Download the value" } } }
        h2 { "Transaction" }
        (transaction)
    })
}

async fn find_producer(
    state: &AppState,
    client: &LocalClient,
    id: i64,
) -> Result<ProducerUse, BrowseError> {
    let mut failure = None;
    if let Some(mut cluster) = client.cluster().await? {
        match cluster_view::find_producer(&mut cluster, id).await {
            Ok(found) => return Ok(found),
            Err(error) => failure = Some(error),
        }
    }
    let known = state.shared.inspect(move |view| {
        let written =
            view.partitions().filter(|log| log.producers().any(|it| it.producer_id == id));
        let ids = view.txn().list(0, &ListFilters::default()).unwrap_or_default().transactions;
        let owner = ids.into_iter().find(|it| it.producer_id == id);
        ProducerUse {
            partitions: written.map(|log| log.topic().clone()).collect(),
            transactional_id: owner.map(|it| it.transactional_id.to_string()),
            failure,
        }
    });
    known.await.ok_or_else(browse::no_response)
}

async fn transaction(
    scanner: &mut Scanner<'_>,
    own: Span,
    producer: ProducerUse,
    now_ms: i64,
) -> Result<Markup, BrowseError> {
    let BatchHeader { producer_id, producer_epoch, .. } = own.first;
    let ProducerUse { partitions, transactional_id, failure } = producer;
    let mut spans = vec![own];
    for partition in partitions {
        if partition == spans[0].partition {
            continue;
        }
        match matching_span(scanner, &partition, &spans[0]).await {
            Err(BrowseError::Denied) => {}
            found => spans.extend(found?),
        }
    }
    let began_ms = spans.iter().map(|span| span.first.base_timestamp).min().unwrap_or(now_ms);
    Ok(html! {
        p {
            @if let Some(id) = transactional_id { "Transactional id " strong { bdi { (display_name(&id)) } } ". " }
            "Producer " (producer_id) ", epoch " (producer_epoch) ". "
            @match spans[0].marker {
                Some((marker, decision)) => {
                    strong { @if decision == TxnDecision::Commit { "Committed" } @else { "Aborted" } }
                    " at " (timestamp(marker.max_timestamp, now_ms)) ", "
                    (number(marker.max_timestamp.saturating_sub(began_ms))) " ms after the timestamp of its first record."
                }
                None => { strong { "No marker was found." } " Its first record is from " (timestamp(began_ms, now_ms)) "." }
            }
        }
        (table("Partitions of the transaction", &html! {
            thead { tr { th scope="col" { "Partition" } @for name in ["Records", "First offset", "Marker"] { th.number scope="col" { (name) } } } }
            tbody { @for span in &spans { tr {
                th scope="row" { (span.partition) }
                td.number { (number(span.records)) }
                td.number { a href=(records_url("/records", &span.partition, span.first.base_offset)) { (number(span.first.base_offset)) } }
                td.number { @if let Some((marker, _)) = span.marker { (number(marker.base_offset)) } @else { "none" } }
            } } }
        }))
        p.quiet {
            "This covers " (number(WINDOW)) " offsets around the transaction in the partitions that you may read. "
            "Below transaction version 2, the other partitions are inferred from the times of their markers, and may be wrong."
            @if let Some(failure) = failure { strong { " The partitions of other brokers are missing, because " (failure) "." } }
            @if scanner.is_exhausted() { strong { " The search stopped at its size limit." } }
        }
    })
}

/// Finds the part of a transaction that is in another partition.
async fn matching_span(
    scanner: &mut Scanner<'_>,
    partition: &TopicPartition,
    own: &Span,
) -> Result<Option<Span>, BrowseError> {
    let time = own.marker.map_or(own.last, |(marker, _)| marker).max_timestamp;
    let at = browse::offset_at(scanner.client, partition, time.max(0)).await?;
    let spans = spans_near(
        scanner,
        partition,
        own.first.producer_id,
        if at < 0 { Offset::MAX } else { at },
    )
    .await?;
    let is_cluster = scanner.client.cluster().await?.is_some();
    let distance = |span: &Span| match (span.marker, own.marker) {
        _ if span.first.producer_epoch != own.first.producer_epoch => None,
        (None, None) => Some(0),
        (Some((marker, decision)), Some((own_marker, own_decision))) => {
            let is_same_end =
                decision == own_decision && marker.producer_epoch == own_marker.producer_epoch;
            // Only one transaction ends an epoch.
            let has_own_epoch = marker.producer_epoch != own.first.producer_epoch;
            // Records may carry event times, but the markers of a transaction are written together.
            let distance_ms = marker.max_timestamp.abs_diff(time);
            // A producer has one transaction at a time.
            let overlaps =
                span.last.max_timestamp <= time && own.last.max_timestamp <= marker.max_timestamp;
            let spread_ms =
                if is_cluster && overlaps { CLUSTER_MARKER_SPREAD_MS } else { MARKER_SPREAD_MS };
            (is_same_end && (has_own_epoch || distance_ms <= spread_ms)).then_some(distance_ms)
        }
        _ => None,
    };
    Ok(spans.into_iter().filter(|span| distance(span).is_some()).min_by_key(distance))
}

/// Returns the transactions of a producer near an offset.
async fn spans_near(
    scanner: &mut Scanner<'_>,
    partition: &TopicPartition,
    producer_id: i64,
    at: Offset,
) -> Result<Vec<Span>, BrowseError> {
    let log = browse::offsets(scanner.client, partition).await?;
    let at = at.min(log.end);
    let mut spans: Vec<Span> = Vec::new();
    let window = (at - WINDOW).max(log.start)..(at + WINDOW).min(log.end);
    let scanned = scanner.batches(partition, window, |batch| {
        let header = *batch.header();
        if header.producer_id != producer_id || !header.is_transactional() {
            return;
        }
        let records = i64::from(header.record_count);
        match (spans.last_mut().filter(|span| span.marker.is_none()), header.is_control()) {
            (Some(span), true) => {
                span.marker = batch::parse_marker(batch).map(|(decision, _)| (header, decision));
            }
            (Some(span), false) => {
                span.last = header;
                span.records += records;
            }
            (None, false) => spans.push(Span {
                partition: partition.clone(),
                first: header,
                last: header,
                records,
                marker: None,
            }),
            (None, true) => {}
        }
    });
    scanned.await?;
    Ok(spans)
}
