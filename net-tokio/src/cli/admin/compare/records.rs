//! Compares what a `read_committed` consumer gets from two copies of a partition, in bounded memory.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::{ControlFlow, Range};
use std::time::Duration;

use kacrab_protocol::generated::ErrorCode;
use tokio::time::Instant;
use verdict_client::consumer::{FetchedPartition, IsolationLevel, fetch_request};
use verdict_client::records::RecordStatus;
use verdict_core::batch::Record;
use verdict_core::types::{Offset, TopicPartition};

use crate::cli::CliError;
use crate::cli::admin::cluster::{Cluster, Target, call, check};
use crate::cli::admin::offsets::EARLIEST;
use crate::cli::admin::{failure, warn};

const FETCH_BYTES: i32 = 1 << 20;
const FETCH_WAIT_MS: i32 = 500;
/// The number of keys that one pass over a compacted partition tracks. More keys take more passes.
const KEYS_MAX: usize = 1_000_000;
/// Kafka returns no records if a read from tiered storage takes too long, and the next Fetch may succeed.
const EMPTY_FETCHES_MAX: u32 = 10;
const EMPTY_FETCH_INTERVAL: Duration = Duration::from_secs(1);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Default)]
pub(super) struct Sides<T> {
    pub(super) source: T,
    pub(super) target: T,
}

/// The hashes of a visible record. The record itself would keep its decompressed batch in memory.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Digest {
    offset: Offset,
    key: Option<u64>,
    contents: u64,
    is_tombstone: bool,
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

struct LogReader {
    /// The offsets that have not been fetched.
    left: Range<Offset>,
    fetched: VecDeque<Digest>,
    is_compacted: bool,
}

impl LogReader {
    /// Returns whether a Fetch was empty because no batch is left. `count` is the number of such in a row.
    async fn has_ended(
        &self,
        cluster: &mut Cluster,
        partition: &TopicPartition,
        count: u32,
    ) -> Result<bool, Halt> {
        // Compaction can leave no batch before an open transaction. Only this Fetch returns the next one.
        let fetched =
            fetch(cluster, partition, self.left.start, IsolationLevel::Uncommitted).await?;
        let next = fetched.batches.first_chunk().map(|base| Offset::from_be_bytes(*base));
        if next.is_some_and(|base| base >= self.left.end) {
            return Ok(true);
        }
        if count < EMPTY_FETCHES_MAX || (next.is_none() && self.is_compacted) {
            return Ok(count == EMPTY_FETCHES_MAX);
        }
        Err(Halt::Failed(failure(format_args!(
            "cannot compare {partition}: {count} Fetch requests at offset {} returned no records, although the log ends at {}; run the command again when the broker can read them",
            self.left.start, self.left.end
        ))))
    }

    async fn peek(
        &mut self,
        cluster: &mut Cluster,
        partition: &TopicPartition,
    ) -> Result<Option<Digest>, Halt> {
        let mut empty_fetches = 0;
        while self.fetched.is_empty() && !self.left.is_empty() {
            let retry_at = Instant::now() + EMPTY_FETCH_INTERVAL;
            let fetched =
                fetch(cluster, partition, self.left.start, IsolationLevel::Committed).await?;
            let next = fetched.read_entries(self.left.start, IsolationLevel::Committed, |entry| {
                if entry.status == RecordStatus::Committed && entry.offset < self.left.end {
                    let Record { timestamp, key, value, headers, .. } = &entry.record;
                    let contents = hash((timestamp, value, headers));
                    self.fetched.push_back(Digest {
                        offset: entry.offset,
                        key: key.as_ref().map(hash),
                        contents,
                        is_tombstone: value.is_none(),
                    });
                }
                ControlFlow::Continue(())
            });
            let next = next.map_err(failure)?;
            if next > self.left.start {
                self.left.start = next;
                empty_fetches = 0;
                continue;
            }
            empty_fetches += 1;
            if self.has_ended(cluster, partition, empty_fetches).await? {
                self.left.start = self.left.end;
            } else {
                tokio::time::sleep_until(retry_at).await;
            }
        }
        Ok(self.fetched.front().copied())
    }
}

async fn fetch(
    cluster: &mut Cluster,
    partition: &TopicPartition,
    offset: Offset,
    isolation: IsolationLevel,
) -> Result<FetchedPartition, Halt> {
    let mut storage_errors = 0;
    loop {
        let request = fetch_request(&[(partition.clone(), offset)], FETCH_WAIT_MS, isolation)
            .with_max_bytes(FETCH_BYTES);
        let response = call!(cluster, Target::Leader(partition.clone()), Fetch 12, request);
        check(format_args!("partition {partition}"), response.data.error_code, None)?;
        let throttle_ms = response.data.throttle_time_ms;
        match FetchedPartition::all_of(response).pop() {
            Some(fetched) if fetched.error_code == ErrorCode::OffsetOutOfRange.code() => {
                return Err(Halt::OutOfRange);
            }
            // Kafka returns this while it elects a leader whose disk works.
            Some(fetched)
                if fetched.error_code == ErrorCode::KafkaStorageError.code()
                    && storage_errors < EMPTY_FETCHES_MAX =>
            {
                storage_errors += 1;
                cluster.forget_leader(partition);
                tokio::time::sleep(EMPTY_FETCH_INTERVAL).await;
            }
            Some(fetched) => {
                check(format_args!("partition {partition}"), fetched.error_code, None)?;
                return Ok(fetched);
            }
            None if throttle_ms > 0 => {
                tokio::time::sleep(Duration::from_millis(throttle_ms.unsigned_abs().into())).await;
            }
            None => {
                let reason = format_args!("the Fetch response lacks partition {partition}");
                return Err(Halt::Failed(failure(reason)));
            }
        }
    }
}

/// The reason why a pass ended early.
enum Halt {
    Differs(String),
    TooManyKeys,
    OutOfRange,
    Failed(CliError),
}

impl From<CliError> for Halt {
    fn from(error: CliError) -> Self {
        Self::Failed(error)
    }
}

pub(super) struct RecordComparison<'a> {
    clusters: Sides<&'a mut Cluster>,
    /// The number of records in the partitions that are equal.
    pub(super) equal: u64,
    partitions_left: usize,
    next_progress: Instant,
}

impl<'a> RecordComparison<'a> {
    pub(super) fn new(clusters: Sides<&'a mut Cluster>, partitions: usize) -> Self {
        Self { clusters, equal: 0, partitions_left: partitions, next_progress: Instant::now() }
    }

    /// Describes the first difference within these offsets, if there is one.
    pub(super) async fn compare(
        &mut self,
        partition: &TopicPartition,
        mut offsets: Range<Offset>,
        is_compacted: bool,
    ) -> Result<Option<String>, CliError> {
        self.partitions_left -= 1;
        let mut shards = 1;
        loop {
            match self.compare_in_shards(partition, &offsets, is_compacted, shards).await {
                Ok(()) => return Ok(None),
                Err(Halt::Differs(text)) => return Ok(Some(text)),
                Err(Halt::Failed(error)) => return Err(error),
                Err(Halt::TooManyKeys) => shards *= 2,
                Err(Halt::OutOfRange) => {
                    // The source's retention keeps running.
                    let starts = self
                        .clusters
                        .source
                        .list_offsets(
                            std::slice::from_ref(partition),
                            EARLIEST,
                            IsolationLevel::Committed,
                        )
                        .await?;
                    if starts[partition] <= offsets.start {
                        return Ok(Some("records were deleted during the comparison".to_owned()));
                    }
                    offsets.start = starts[partition];
                }
            }
        }
    }

    /// Each side compacts at its own pace, so a compacted partition only needs the same last value for each key. The
    /// first pass finds the keys whose last record is on one side only, and the second their values.
    async fn compare_in_shards(
        &mut self,
        partition: &TopicPartition,
        offsets: &Range<Offset>,
        is_compacted: bool,
        shards: u64,
    ) -> Result<(), Halt> {
        let mut equal = 0;
        for shard in 0..shards {
            let mut last = BTreeMap::<u64, Sides<Option<Offset>>>::new();
            equal = self
                .merge(partition, offsets, is_compacted, |record, is_on| {
                    let is_on_both = is_on.source && is_on.target;
                    match record.key.filter(|_| is_compacted) {
                        Some(key) if key % shards != shard => {}
                        Some(key) if is_on_both => _ = last.remove(&key),
                        Some(key) => _ = last.insert(key, Sides::default()),
                        None if is_on_both => {}
                        None => {
                            let side = if is_on.source { "source" } else { "target" };
                            return Err(Halt::Differs(format!(
                                "only the {side} has a visible record at offset {}",
                                record.offset
                            )));
                        }
                    }
                    if last.len() > KEYS_MAX { Err(Halt::TooManyKeys) } else { Ok(()) }
                })
                .await?;
            if !last.is_empty() {
                self.compare_last_values(partition, offsets, last).await?;
            }
        }
        self.equal += equal;
        Ok(())
    }

    async fn compare_last_values(
        &mut self,
        partition: &TopicPartition,
        offsets: &Range<Offset>,
        mut last: BTreeMap<u64, Sides<Option<Offset>>>,
    ) -> Result<(), Halt> {
        self.merge(partition, offsets, true, |record, is_on| {
            if let Some(known) = record.key.and_then(|key| last.get_mut(&key)) {
                let value = (!record.is_tombstone).then_some(record.offset);
                if is_on.source {
                    known.source = value;
                }
                if is_on.target {
                    known.target = value;
                }
            }
            Ok(())
        })
        .await?;
        let Some(key) = last.values().find(|it| it.source != it.target) else { return Ok(()) };
        let [source, target] = [key.source, key.target].map(|it| {
            it.map_or("no value".to_owned(), |offset| format!("the value at offset {offset}"))
        });
        Err(Halt::Differs(format!("a key has {source} on the source, and {target} on the target")))
    }

    /// Visits the records of both sides in the order of their offsets. Returns the number that both have.
    async fn merge(
        &mut self,
        partition: &TopicPartition,
        offsets: &Range<Offset>,
        is_compacted: bool,
        mut each: impl FnMut(Digest, Sides<bool>) -> Result<(), Halt>,
    ) -> Result<u64, Halt> {
        let mut source =
            LogReader { left: offsets.clone(), fetched: VecDeque::new(), is_compacted };
        let mut target =
            LogReader { left: offsets.clone(), fetched: VecDeque::new(), is_compacted };
        let mut equal = 0;
        loop {
            if source.fetched.is_empty() && Instant::now() >= self.next_progress {
                self.next_progress = Instant::now() + PROGRESS_INTERVAL;
                warn(format_args!(
                    "comparing {partition} at offset {} of {}; partitions left: {}",
                    source.left.start, offsets.end, self.partitions_left
                ));
            }
            let next = [
                source.peek(self.clusters.source, partition).await?,
                target.peek(self.clusters.target, partition).await?,
            ];
            let Some(record) = next.into_iter().flatten().min_by_key(|it| it.offset) else {
                return Ok(equal);
            };
            let [one, other] = [&mut source, &mut target]
                .map(|side| side.fetched.pop_front_if(|it| it.offset == record.offset));
            if one.is_some() && other.is_some() && one != other {
                return Err(Halt::Differs(format!(
                    "the records at offset {} differ in their key, value, headers or timestamp",
                    record.offset
                )));
            }
            equal += u64::from(one == other);
            each(record, Sides { source: one.is_some(), target: other.is_some() })?;
        }
    }
}
