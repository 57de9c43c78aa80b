//! Reconstructs a transaction from the logs.

use std::ops::ControlFlow;

use verdict_core::batch::{self, BatchHeader};
use verdict_core::partition::ProducerDescription;
use verdict_core::types::{Offset, ProducerId, TopicPartition, TxnDecision};

use super::known::Count;
use super::leader_requests::{self, BrowseError};
use super::scanner::Scanner;

/// The number of offsets that are searched for a transaction's marker in another partition, or for an
/// earlier batch.
const WINDOW: Offset = 4_000;
/// The most by which the timestamps of one transaction's markers are assumed to differ.
const MARKER_SPREAD_MS: u64 = 2;
/// The same in a cluster, where it applies only if the times of the records agree.
const CLUSTER_MARKER_SPREAD_MS: u64 = 30_000;
/// The number of markers in another partition whose transactions are read.
const CANDIDATES_MAX: usize = 3;

#[derive(Clone, Copy)]
pub(super) enum SpanEnd {
    Marker(BatchHeader, TxnDecision),
    Open,
    /// The page has stopped before the marker or the end of the log.
    NotRead,
}

/// The batches of one transaction in one partition.
pub(super) struct Span {
    pub(super) partition: TopicPartition,
    pub(super) first: BatchHeader,
    /// Whether no batch of the transaction can precede `first`.
    pub(super) has_first: bool,
    last: BatchHeader,
    pub(super) records: Count,
    pub(super) end: SpanEnd,
}

/// Consecutive data batches of one producer.
#[derive(Clone, Copy)]
struct Batches {
    first: BatchHeader,
    last: BatchHeader,
    records: u64,
}

impl Batches {
    fn of(header: BatchHeader) -> Self {
        Self { first: header, last: header, records: header.record_count.unsigned_abs().into() }
    }

    fn join(earlier: Option<Self>, later: Option<Self>) -> Option<Self> {
        earlier.into_iter().chain(later).reduce(|earlier, later| Self {
            first: earlier.first,
            last: later.last,
            records: earlier.records + later.records,
        })
    }
}

/// Returns the transaction of the record or marker at `offset`, unless it has no records.
pub(super) async fn at(
    scanner: &mut Scanner<'_>,
    partition: &TopicPartition,
    producer_id: ProducerId,
    offset: Offset,
) -> Result<Option<Span>, BrowseError> {
    let log = leader_requests::offsets(scanner.client, partition).await?;
    let is_own = |it: &BatchHeader| it.producer_id == producer_id && it.is_transactional();
    let mut batches = None;
    let mut marker = None;
    let mut is_transactional = true;
    let later = scanner.batches(partition, offset.max(log.start)..log.end, |batch| {
        let header = *batch.header();
        if !is_own(&header) {
            is_transactional &= header.base_offset > offset;
        } else if header.is_control() {
            marker =
                batch::parse_marker(batch).map(|(decision, _)| SpanEnd::Marker(header, decision));
        } else {
            batches = Batches::join(batches, Some(Batches::of(header)));
        }
        if marker.is_none() && is_transactional {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    });
    let has_reached_end = later.await?;
    if !is_transactional {
        return Ok(None);
    }
    let end = marker.unwrap_or(if has_reached_end { SpanEnd::Open } else { SpanEnd::NotRead });
    // The first batch of an epoch has sequence 0.
    let begins_epoch =
        |batches: Option<Batches>| batches.is_some_and(|it| it.first.base_sequence == 0);
    let mut from = offset;
    let mut has_first = begins_epoch(batches);
    while !has_first && from > log.start {
        let lowest = (from - WINDOW).max(log.start);
        let mut found = None;
        let mut has_marker = false;
        let earlier = scanner.batches(partition, lowest..from, |batch| {
            let header = *batch.header();
            if is_own(&header) && header.last_offset() < from {
                has_marker |= header.is_control();
                found = Batches::join(found, Some(Batches::of(header)))
                    .filter(|_| !header.is_control());
            }
            ControlFlow::Continue(())
        });
        if !earlier.await? {
            break;
        }
        batches = Batches::join(found, batches);
        has_first = has_marker || begins_epoch(batches);
        if found.is_none() && batches.is_none_or(|it| it.first.base_offset > lowest) {
            break;
        }
        from = lowest;
    }
    let is_whole = has_first && !matches!(end, SpanEnd::NotRead);
    Ok(batches.map(|Batches { first, last, records }| Span {
        partition: partition.clone(),
        first,
        has_first,
        last,
        records: Count::new(records, is_whole),
        end,
    }))
}

/// Finds the part of a transaction that is in another partition, which has this state for its producer.
pub(super) async fn matching(
    scanner: &mut Scanner<'_>,
    own: &Span,
    partition: &TopicPartition,
    producer: ProducerDescription,
) -> Result<Option<Span>, BrowseError> {
    let is_same_epoch = |span: &Span| span.first.producer_epoch == own.first.producer_epoch;
    let (own_marker, own_decision) = match own.end {
        SpanEnd::Marker(marker, decision) => (marker, decision),
        SpanEnd::Open if producer.current_txn_start_offset >= 0 => {
            let start = producer.current_txn_start_offset;
            return Ok(at(scanner, partition, producer.producer_id, start)
                .await?
                .filter(is_same_epoch));
        }
        SpanEnd::Open | SpanEnd::NotRead => return Ok(None),
    };
    // Records may carry event times, but the markers of a transaction are written together.
    let time = own_marker.max_timestamp;
    let distance_ms = |marker: &BatchHeader| marker.max_timestamp.abs_diff(time);
    let is_cluster = scanner.client.cluster().await?.is_some();
    // Only one transaction ends an epoch.
    let has_own_epoch = own_marker.producer_epoch != own.first.producer_epoch;
    let is_near = |marker: &BatchHeader, overlaps: bool| {
        let spread_ms =
            if is_cluster && overlaps { CLUSTER_MARKER_SPREAD_MS } else { MARKER_SPREAD_MS };
        has_own_epoch || distance_ms(marker) <= spread_ms
    };
    let log = leader_requests::offsets(scanner.client, partition).await?;
    let middle = match leader_requests::offset_at(scanner.client, partition, time.max(0)).await? {
        ..0 => log.end,
        offset => offset,
    };
    let window = (middle - WINDOW / 2).max(log.start)..(middle + WINDOW / 2).min(log.end);
    let mut markers = Vec::new();
    let scanned = scanner.batches(partition, window, |batch| {
        let header = *batch.header();
        if header.is_control()
            && (header.producer_id, header.producer_epoch)
                == (producer.producer_id, own_marker.producer_epoch)
            && batch::parse_marker(batch).is_some_and(|(decision, _)| decision == own_decision)
            && is_near(&header, true)
        {
            markers.push(header);
        }
        ControlFlow::Continue(())
    });
    scanned.await?;
    markers.sort_by_key(distance_ms);
    for marker in markers.into_iter().take(CANDIDATES_MAX) {
        let span = at(scanner, partition, producer.producer_id, marker.base_offset).await?;
        // A producer has one transaction at a time.
        let overlaps = |span: &Span| {
            span.last.max_timestamp <= time && own.last.max_timestamp <= marker.max_timestamp
        };
        if let Some(span) = span.filter(|it| is_same_epoch(it) && is_near(&marker, overlaps(it))) {
            return Ok(Some(span));
        }
    }
    Ok(None)
}
