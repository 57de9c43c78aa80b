//! Reads one page of records for the record browser, as the authenticated user.

use kacrab_protocol::generated::{MetadataRequestData, metadata_request::MetadataRequestTopic};
use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::ops::Range;
use verdict_collections::IndirectSort;

use bytes::Bytes;
use verdict_client::consumer::{
    FetchedPartition, IsolationLevel, fetch_request, list_offsets_request,
};
use verdict_client::records::{LogEntry, RecordStatus};
use verdict_core::batch::{self, CheckedBatch};
use verdict_core::error::ErrorCode;
use verdict_core::types::{Offset, TopicPartition, TxnDecision};
use verdict_core::wire::{Request, Response, code_name};

use super::query::PageQuery;
use super::query::ROWS_PER_PAGE;
use crate::http::cluster_client::ClusterError;
use crate::http::local_client::LocalClient;

/// The number of bytes of a key, a value or a header that a page shows.
const FIELD_BYTES_MAX: usize = 2_048;
/// The number of headers of a record that a page shows.
const HEADERS_MAX: usize = 20;
/// The size of one fetch.
const FETCH_BYTES: i32 = 1 << 20;
/// The number of bytes that one page may fetch.
pub(super) const SCAN_BYTES_MAX: usize = 32 << 20;
/// The number of offsets of a topic that a search covers, in equal parts of its partitions.
const SEARCH_OFFSETS_MAX: Offset = 100_000;

/// The reason why no records are shown.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum BrowseError {
    #[error(
        "The console does not show the contents of records. To enable this, set verdict.console.records=true."
    )]
    Disabled,
    #[error("A consumer_byte_rate quota throttles this user. Try again in {ms} ms.")]
    Throttled { ms: i32 },
    #[error("This user has no Read permission on the topic.")]
    Denied,
    #[error("The topic or partition does not exist.")]
    NotFound,
    #[error("The partition has no record at this offset.")]
    NoRecord,
    #[error("Start at an offset, or at a time in UTC such as 2026-01-31 09:30:00.")]
    InvalidStart,
    #[error("The partition has no leader that serves it. Try again in a moment.")]
    NotLeader,
    #[error("The records cannot be read: {0}")]
    Failed(String),
}

impl From<ClusterError> for BrowseError {
    fn from(error: ClusterError) -> Self {
        Self::Failed(error.to_string())
    }
}

/// The position of the first record on a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    Newest,
    Offset(Offset),
    TimeMs(i64),
}

impl Start {
    pub(super) fn parse(text: &str) -> Result<Self, BrowseError> {
        let text = text.trim().trim_end_matches(" UTC");
        if text.is_empty() {
            return Ok(Self::Newest);
        }
        if let Ok(offset) = text.replace(',', "").parse() {
            return Ok(Self::Offset(offset));
        }
        let mut completed =
            ["", ":00", " 00:00:00"].into_iter().map(|rest| format!("{text}{rest}"));
        let time = completed.find_map(|text| humantime::parse_rfc3339_weak(&text).ok());
        let since = time.and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok());
        since
            .and_then(|it| it.as_millis().try_into().ok())
            .map(Self::TimeMs)
            .ok_or(BrowseError::InvalidStart)
    }
}

/// An entry whose fields are cut to the size that a page shows.
pub(super) struct ShownEntry {
    pub(super) partition: i32,
    pub(super) entry: LogEntry,
    /// The full size of the key, the value and the headers, if any of them was cut.
    pub(super) full_bytes: Option<usize>,
}

/// One page of records.
#[derive(Default)]
pub(super) struct RecordPage {
    /// The number of offsets that were read, and (next field) that the partitions have.
    pub(super) scanned: Offset,
    pub(super) total: Offset,
    /// The partitions that no leader serves.
    pub(super) leaderless: usize,
    /// Whether the page lacks records because of [`SCAN_BYTES_MAX`].
    pub(super) is_cut: bool,
    pub(super) entries: Vec<ShownEntry>,
    pub(super) log_start: Offset,
    pub(super) high_watermark: Offset,
    pub(super) from: Offset,
    /// The offset at which the next page starts.
    pub(super) next: Offset,
}

/// Reads logs, up to a total size.
pub(super) struct Scanner<'a> {
    pub(super) client: &'a LocalClient,
    bytes_left: usize,
}

impl<'a> Scanner<'a> {
    pub(super) const fn new(client: &'a LocalClient) -> Self {
        Self { client, bytes_left: SCAN_BYTES_MAX }
    }

    pub(super) const fn is_exhausted(&self) -> bool {
        self.bytes_left == 0
    }

    async fn fetch(
        &mut self,
        partition: &TopicPartition,
        offset: Offset,
        isolation: IsolationLevel,
    ) -> Result<FetchedPartition, BrowseError> {
        let fetched = fetch(self.client, partition, offset, isolation).await?;
        // The minimum also limits the number of requests.
        self.bytes_left = self.bytes_left.saturating_sub(fetched.batches.len().max(8 << 10));
        Ok(fetched)
    }

    /// Calls `each` with the entries in a range until it breaks. Returns the first offset not read.
    pub(super) async fn entries(
        &mut self,
        partition: &TopicPartition,
        range: Range<Offset>,
        mut each: impl FnMut(LogEntry) -> ControlFlow<()>,
    ) -> Result<Offset, BrowseError> {
        let mut next = range.start;
        let mut flow = ControlFlow::Continue(());
        // Only a read_committed fetch lists the aborted transactions, and only the other kind returns
        // the unstable records.
        for isolation in [IsolationLevel::Committed, IsolationLevel::Uncommitted] {
            while next < range.end && flow.is_continue() && !self.is_exhausted() {
                let from = next;
                let read = self.fetch(partition, from, isolation).await?.read_entries(
                    from,
                    isolation,
                    |entry| {
                        flow = if entry.offset < range.end {
                            each(entry)
                        } else {
                            ControlFlow::Break(())
                        };
                        flow
                    },
                );
                next = read.map_err(|error| BrowseError::Failed(error.to_string()))?;
                if next == from {
                    break;
                }
            }
        }
        Ok(next)
    }

    /// Calls `each` with the batches in a range, and possibly with some after it.
    pub(super) async fn batches(
        &mut self,
        partition: &TopicPartition,
        range: Range<Offset>,
        mut each: impl FnMut(&CheckedBatch),
    ) -> Result<(), BrowseError> {
        let mut next = range.start;
        while next < range.end && !self.is_exhausted() {
            let fetched = self.fetch(partition, next, IsolationLevel::Uncommitted).await?;
            next = range.end;
            for batch in batch::batches(fetched.batches).map_while(Result::ok) {
                next = batch.header().last_offset() + 1;
                each(&batch);
            }
        }
        Ok(())
    }
}

/// Reads one page of these partitions of a topic. Without a start it has the newest entries that
/// match the query, and otherwise the first ones.
pub(super) async fn read_page(
    client: &LocalClient,
    query: &PageQuery,
    partitions: Range<i32>,
    start: Start,
) -> Result<RecordPage, BrowseError> {
    let mut scanner = Scanner::new(client);
    let mut page = RecordPage::default();
    let count = partitions.len().max(1);
    let depth = if query.search.is_empty() {
        ROWS_PER_PAGE as Offset
    } else {
        SEARCH_OFFSETS_MAX / count as Offset
    };
    for index in partitions {
        let partition = TopicPartition::new(&*query.name, index);
        let log = match offsets(client, &partition).await {
            Err(BrowseError::NotLeader) if count > 1 => {
                page.leaderless += 1;
                continue;
            }
            log => log?,
        };
        let from = match start {
            Start::Newest => {
                log.end - depth.min(affordable_offsets(client, &partition, &log, count).await?)
            }
            Start::Offset(offset) => offset,
            Start::TimeMs(time) => match offset_at(client, &partition, time).await? {
                ..0 => log.end,
                offset => offset,
            },
        };
        page.from = from.clamp(log.start, log.end);
        page.log_start = log.start;
        page.high_watermark = log.end;
        let end = if query.search.is_empty() { log.end } else { log.end.min(page.from + depth) };
        let mut entries = VecDeque::new();
        let keep = |entry: LogEntry| {
            if entries.len() == ROWS_PER_PAGE && start != Start::Newest {
                return ControlFlow::Break(());
            }
            apply_marker(&mut entries, &entry);
            if matches(query, &entry) {
                entries.push_back(shorten(index, entry));
            }
            entries.drain(..entries.len().saturating_sub(ROWS_PER_PAGE));
            ControlFlow::Continue(())
        };
        page.next = scanner.entries(&partition, page.from..end, keep).await?;
        page.is_cut |= scanner.is_exhausted() && page.next < end;
        page.scanned += page.next - page.from;
        page.total += log.end - log.start;
        resolve_pending(&mut scanner, &partition, page.next..log.end, &mut entries).await;
        page.entries.extend(entries);
        if count > 1 {
            page.entries.order_by_key(|shown| shown.entry.record.timestamp);
        }
        let excess = page.entries.len().saturating_sub(ROWS_PER_PAGE);
        page.entries.drain(..if start == Start::Newest { excess } else { 0 });
        page.entries.truncate(ROWS_PER_PAGE);
    }
    Ok(page)
}

/// Estimates how many of a log's newest offsets fit into its share of the bytes that a page reads,
/// so that the size limit omits old records and not new ones or whole partitions.
async fn affordable_offsets(
    client: &LocalClient,
    partition: &TopicPartition,
    log: &Range<Offset>,
    partitions: usize,
) -> Result<Offset, BrowseError> {
    if log.is_empty() {
        return Ok(0);
    }
    let from = log.start.max(log.end - ROWS_PER_PAGE as Offset);
    let sample = fetch(client, partition, from, IsolationLevel::Uncommitted).await?.batches;
    let bytes = sample.len();
    let headers = batch::batches(sample).map_while(Result::ok).map(|it| *it.header());
    let offsets: Offset = headers.map(|it| it.last_offset() + 1 - it.base_offset).sum();
    // The other half allows for sizes that vary.
    let share = (SCAN_BYTES_MAX / 2 / partitions) as Offset;
    Ok((share.saturating_mul(offsets.max(1)) / bytes.max(1) as Offset).max(1))
}

fn matches(query: &PageQuery, entry: &LogEntry) -> bool {
    let record = &entry.record;
    let headers = record.headers.iter().flat_map(|it| std::iter::once(&it.key).chain(&it.value));
    query.search.is_empty()
        || record.key.iter().chain(&record.value).chain(headers).any(|it| query.matches_bytes(it))
}

/// Gives pending records the outcome of their transaction if its marker is in `rest`.
async fn resolve_pending(
    scanner: &mut Scanner<'_>,
    partition: &TopicPartition,
    rest: Range<Offset>,
    entries: &mut VecDeque<ShownEntry>,
) {
    let has_pending = |entries: &VecDeque<ShownEntry>| {
        entries.iter().any(|it| it.entry.status == RecordStatus::Pending)
    };
    if has_pending(entries) {
        let scanned = scanner.entries(partition, rest, |entry| {
            apply_marker(entries, &entry);
            if has_pending(entries) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        // After a failure, for example under a quota, the records are still worth showing as pending.
        let _ = scanned.await;
    }
}

fn apply_marker(earlier: &mut VecDeque<ShownEntry>, marker: &LogEntry) {
    let outcome = match marker.status {
        RecordStatus::Marker(TxnDecision::Commit) => RecordStatus::Committed,
        RecordStatus::Marker(TxnDecision::Abort) => RecordStatus::Aborted,
        _ => return,
    };
    for ShownEntry { entry, .. } in earlier {
        if entry.producer_id == marker.producer_id && entry.status == RecordStatus::Pending {
            entry.status = outcome;
        }
    }
}

/// Copies the part of an entry that is shown, so that its batch does not stay in memory.
fn shorten(partition: i32, mut entry: LogEntry) -> ShownEntry {
    let record = &mut entry.record;
    let mut full_bytes = 0;
    let mut is_cut = record.headers.len() > HEADERS_MAX;
    let headers =
        record.headers.iter_mut().flat_map(|header| [Some(&mut header.key), header.value.as_mut()]);
    for field in [record.key.as_mut(), record.value.as_mut()].into_iter().chain(headers).flatten() {
        full_bytes += field.len();
        is_cut |= field.len() > FIELD_BYTES_MAX;
        *field = Bytes::copy_from_slice(&field[..field.len().min(FIELD_BYTES_MAX)]);
    }
    record.headers.truncate(HEADERS_MAX);
    ShownEntry { partition, entry, full_bytes: is_cut.then_some(full_bytes) }
}

/// Sends a request to the partition's leader.
async fn call(
    client: &LocalClient,
    partition: &TopicPartition,
    version: i16,
    request: Request,
) -> Result<Response, BrowseError> {
    let local = checked(client.call(version, request.clone()).await.ok_or_else(no_response)?);
    if matches!(local, Err(BrowseError::NotLeader))
        && let Some(mut cluster) = client.cluster().await?
        && let Some(leader) = cluster.leader(partition)
    {
        require_read_permission(client, partition).await?;
        return match cluster.call(leader, version, &request).await {
            Err(ClusterError::Unreachable(..)) => Err(BrowseError::NotLeader),
            response => checked(response?),
        };
    }
    local
}

/// The leader sees only the inter-broker principal. NOT_LEADER_OR_FOLLOWER does not prove that the
/// user may read, because a broker that is stopping returns it before it authorizes a request.
async fn require_read_permission(
    client: &LocalClient,
    partition: &TopicPartition,
) -> Result<(), BrowseError> {
    const READ_BIT: i32 = 1 << 3;
    let topic = MetadataRequestTopic::default().with_name(Some(partition.topic.to_string().into()));
    let request = MetadataRequestData::default()
        .with_topics(Some(vec![topic]))
        .with_allow_auto_topic_creation(false)
        .with_include_topic_authorized_operations(true);
    let Some(Response::Metadata(response)) = client.call(9, Request::Metadata(request)).await
    else {
        return Err(no_response());
    };
    let may_read = response
        .topics
        .iter()
        .any(|it| it.error_code == 0 && it.topic_authorized_operations & READ_BIT != 0);
    if may_read { Ok(()) } else { Err(BrowseError::Denied) }
}

fn checked(response: Response) -> Result<Response, BrowseError> {
    let mut error = None;
    response.for_each_error(|code| error = Some(code));
    Err(match error.map(ErrorCode::from) {
        None => return Ok(response),
        Some(ErrorCode::TopicAuthorizationFailed) => BrowseError::Denied,
        Some(ErrorCode::UnknownTopicOrPartition) => BrowseError::NotFound,
        Some(ErrorCode::NotLeaderOrFollower) => BrowseError::NotLeader,
        Some(other) => BrowseError::Failed(code_name(other.code())),
    })
}

pub(super) fn no_response() -> BrowseError {
    BrowseError::Failed("the broker did not respond".to_owned())
}

/// Returns the offsets from the log start offset to the high watermark.
pub(super) async fn offsets(
    client: &LocalClient,
    partition: &TopicPartition,
) -> Result<Range<Offset>, BrowseError> {
    let start = offset_at(client, partition, -2).await?;
    Ok(start..offset_at(client, partition, -1).await?.max(start))
}

pub(super) async fn last_stable_offset(
    client: &LocalClient,
    partition: &TopicPartition,
) -> Result<Offset, BrowseError> {
    list_offset(client, partition, -1, IsolationLevel::Committed).await
}

pub(super) async fn offset_at(
    client: &LocalClient,
    partition: &TopicPartition,
    timestamp: i64,
) -> Result<Offset, BrowseError> {
    list_offset(client, partition, timestamp, IsolationLevel::Uncommitted).await
}

async fn list_offset(
    client: &LocalClient,
    partition: &TopicPartition,
    timestamp: i64,
    isolation: IsolationLevel,
) -> Result<Offset, BrowseError> {
    let request = list_offsets_request(std::slice::from_ref(partition), timestamp, isolation);
    let Response::ListOffsets(response) =
        call(client, partition, 5, Request::ListOffsets(request)).await?
    else {
        return Err(no_response());
    };
    response
        .topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .map(|it| it.offset)
        .next()
        .ok_or_else(no_response)
}

async fn fetch(
    client: &LocalClient,
    partition: &TopicPartition,
    offset: Offset,
    isolation: IsolationLevel,
) -> Result<FetchedPartition, BrowseError> {
    let request =
        fetch_request(&[(partition.clone(), offset)], 0, isolation).with_max_bytes(FETCH_BYTES);
    let Response::Fetch(response) = call(client, partition, 12, Request::Fetch(request)).await?
    else {
        return Err(no_response());
    };
    if response.data.responses.is_empty() && response.data.throttle_time_ms > 0 {
        return Err(BrowseError::Throttled { ms: response.data.throttle_time_ms });
    }
    FetchedPartition::all_of(response).pop().ok_or_else(no_response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_is_an_offset_or_a_time_of_any_precision() {
        for (text, expected) in [
            (" ", Ok(Start::Newest)),
            ("1,200", Ok(Start::Offset(1_200))),
            ("1970-01-02", Ok(Start::TimeMs(86_400_000))),
            ("1970-01-01 00:01", Ok(Start::TimeMs(60_000))),
            ("1970-01-01T00:00:01.5Z", Ok(Start::TimeMs(1_500))),
            ("yesterday", Err(BrowseError::InvalidStart)),
        ] {
            assert_eq!(Start::parse(text), expected, "{text}");
        }
    }
}
