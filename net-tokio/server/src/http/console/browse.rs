//! Reads one page of a list of records or of a search, across partitions.

use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range};

use verdict_client::records::RecordStatus;
use verdict_core::batch;
use verdict_core::types::{Offset, TopicPartition, TxnDecision};

use super::cursor::{Cursor, Direction};
use super::leader_requests::BrowseError;
use super::partition_scan::{PartitionScan, ShownEntry};
use super::query::ROWS_PER_PAGE;
use super::record_filter::RecordFilter;
use super::scanner::{PAGE_BYTES_MAX, Scanner};
use super::start::Start;
use crate::http::local_client::LocalClient;

pub(super) struct Row {
    pub(super) partition: i32,
    pub(super) shown: ShownEntry,
    /// Whether the record is at or above the last stable offset.
    pub(super) is_unstable: bool,
    /// Whether the record is pending only because the page has not read as far as its marker may be.
    pub(super) is_outcome_unknown: bool,
}

pub(super) struct RecordPage {
    /// In the direction of the cursor.
    pub(super) rows: Vec<Row>,
    /// Continues after the rows.
    pub(super) next: Cursor,
    /// Leads back from the first row, if there are records on that side.
    pub(super) back: Option<Cursor>,
    /// The offsets that are left for later pages, in the partitions that have responded.
    pub(super) remaining: u64,
    /// The partitions that could not be read, with the reason.
    pub(super) failures: Vec<(i32, BrowseError)>,
    /// The number of other partitions that the page has not reached within its limits.
    pub(super) unread_partitions: usize,
    /// The offsets of the log, if the page is about one partition.
    pub(super) log: Option<Range<Offset>>,
}

/// Reads the page at a cursor. `partitions` begins at the cursor's first partition.
pub(super) async fn read_page(
    client: &LocalClient,
    topic: &str,
    partitions: Range<i32>,
    filter: &RecordFilter<'_>,
    start: Start,
    cursor: &Cursor,
) -> Result<RecordPage, BrowseError> {
    let count = partitions.len();
    if count > 1 {
        client.probe_cluster().await;
    }
    let mut failures = Vec::new();
    let mut note_failure = |index, error| match error {
        BrowseError::NotLeader | BrowseError::Failed(_) | BrowseError::Throttled { .. } => {
            failures.push((index, error));
            Ok(())
        }
        other => Err(other),
    };
    let mut positions = cursor.positions.clone();
    positions.resize(count, None);
    let mut scans = Vec::new();
    for (index, position) in partitions.zip(&positions) {
        let partition = TopicPartition::new(topic, index);
        match PartitionScan::open(client, partition, cursor.direction, *position, start).await {
            Ok(scan) => scans.push(scan),
            Err(error) => note_failure(index, error)?,
        }
    }
    let mut scanner = Scanner::new(client, PAGE_BYTES_MAX);
    let mut unfinished: Vec<_> = scans.iter_mut().filter(|it| it.remaining() > 0).collect();
    // Short partitions come first, so that the others get the bytes that they leave.
    unfinished.sort_by_key(|it| std::cmp::Reverse(it.remaining()));
    let mut unread_partitions = 0;
    while let Some(scan) = unfinished.pop() {
        let share = scanner.bytes_left() / (unfinished.len() + 1);
        match scan.read(&mut scanner, filter, share).await {
            Ok(()) => unread_partitions += usize::from(scan.is_unread()),
            Err(error) => note_failure(scan.partition.partition, error)?,
        }
    }
    let mut rows = merge(&mut scans, cursor.direction);
    if failures.len() == count
        && rows.is_empty()
        && scans.iter().all(|it| it.position() == it.begin)
    {
        return Err(failures.swap_remove(0).1);
    }
    let mut scanner = Scanner::new(client, PAGE_BYTES_MAX);
    for scan in &scans {
        resolve_pending(&mut scanner, scan, &mut rows).await;
    }
    let cursor_at = |direction, position: fn(&PartitionScan) -> Offset| {
        let mut positions = positions.clone();
        for scan in &scans {
            let at = scan.partition.partition.abs_diff(cursor.first_partition);
            positions[at as usize] = Some(position(scan));
        }
        Cursor { positions, ..Cursor::new(direction, cursor.first_partition) }
    };
    let covered: u64 = scans.iter().map(|it| it.position().abs_diff(it.begin)).sum();
    Ok(RecordPage {
        rows,
        next: Cursor {
            searched: cursor.searched.saturating_add(covered),
            ..cursor_at(cursor.direction, PartitionScan::position)
        },
        back: scans
            .iter()
            .any(PartitionScan::has_records_behind)
            .then(|| cursor_at(cursor.direction.opposite(), |it| it.begin)),
        remaining: scans.iter().map(PartitionScan::remaining).sum(),
        failures,
        unread_partitions,
        log: scans.first().filter(|_| count == 1).map(|it| it.log.clone()),
    })
}

/// Takes a page of matches by their timestamps. Each partition keeps its order, so that one position
/// separates the records that were shown from the others.
fn merge(scans: &mut [PartitionScan], direction: Direction) -> Vec<Row> {
    let mut take_next = || {
        let candidates =
            scans.iter_mut().filter_map(|it| Some((it.found.front()?.entry.record.timestamp, it)));
        let (_, scan) = match direction {
            Direction::Older => candidates.max_by_key(|(timestamp, _)| *timestamp),
            Direction::Newer => candidates.min_by_key(|(timestamp, _)| *timestamp),
        }?;
        let shown = scan.found.pop_front()?;
        Some(Row {
            partition: scan.partition.partition,
            is_unstable: shown.entry.offset >= scan.last_stable_offset,
            is_outcome_unknown: false,
            shown,
        })
    };
    std::iter::from_fn(&mut take_next).take(ROWS_PER_PAGE).collect()
}

/// Gives the pending records of a partition the outcome of their transaction, if it has ended.
async fn resolve_pending(scanner: &mut Scanner<'_>, scan: &PartitionScan, rows: &mut [Row]) {
    let of_partition = rows.iter_mut().filter(|it| it.partition == scan.partition.partition);
    let mut pending: Vec<_> =
        of_partition.filter(|it| it.shown.entry.status == RecordStatus::Pending).collect();
    let Some(first) = pending.iter().map(|it| it.shown.entry.offset).min() else { return };
    let producers: BTreeSet<_> = pending.iter().map(|it| it.shown.entry.producer_id).collect();
    let scanned = scanner.batches(&scan.partition, first..scan.log.end, |batch| {
        let header = batch.header();
        if header.is_control()
            && producers.contains(&header.producer_id)
            && let Some((decision, _)) = batch::parse_marker(batch)
        {
            let is_ended = |row: &mut &mut Row| {
                let entry = &row.shown.entry;
                entry.producer_id == header.producer_id && entry.offset < header.base_offset
            };
            for row in pending.extract_if(.., is_ended) {
                row.shown.entry.status = match decision {
                    TxnDecision::Commit => RecordStatus::Committed,
                    TxnDecision::Abort => RecordStatus::Aborted,
                };
            }
        }
        if pending.is_empty() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    // After a failure, for example under a quota, the records are still worth showing.
    let has_reached_end = scanned.await.unwrap_or(false);
    for row in pending {
        row.is_outcome_unknown = !has_reached_end;
    }
}
