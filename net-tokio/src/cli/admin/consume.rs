//! The `verdict topic consume` subcommand.

use std::io::{BufWriter, Stdout, Write};
use std::ops::ControlFlow;
use std::time::Duration;
use tokio::time::Instant;

use bytes::Bytes;
use clap::Args;
use verdict_client::consumer::{FetchedPartition, IsolationLevel, fetch_request};
use verdict_client::records::{LogEntry, RecordStatus};
use verdict_core::error::ErrorCode;
use verdict_core::printable::escape;
use verdict_core::types::TopicPartition;
use verdict_core::wire::{Request, Response};
use verdict_testkit::topics::{RecordOrigin, TestRecord};

use super::cluster::Cluster;
use super::failure;
use super::offsets::{LATEST, Offsets, Position};
use super::output::{Format, Report};
use super::template::{Template, unescape};
use super::warn;
use crate::cli::{CliError, is_written};

/// The time for which one round of fetches waits for new records.
const WAIT_MS: usize = 500;
/// The interval at which a waiting consumer looks for new partitions.
const METADATA_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub(super) struct Options {
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Where to start in each partition: beginning, end, an offset, -N for N offsets before the end,
    /// a time such as 2026-01-31T09:30:00Z or @1769851800000, or a time ago such as -15min
    #[arg(
        long,
        short = 'o',
        alias = "offset",
        value_name = "POSITION",
        default_value = "beginning",
        allow_hyphen_values = true
    )]
    from: Position,
    /// Exit at the current end of the log instead of waiting for new records
    #[arg(long, short = 'e')]
    until_end: bool,
    /// Exit before this position in each partition, or at the current end of the log if that is earlier
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, conflicts_with = "until_end")]
    until: Option<Position>,
    /// Treat each TOPIC as a regular expression that must match the whole name
    #[arg(long, short, conflicts_with = "partition")]
    regex: bool,
    /// Print each record with this template: %s or %v value, %k key, %S and %K their sizes, %h headers,
    /// %t topic, %p partition, %o offset, %T timestamp, %x producer id, %c status, and escapes such as \n
    #[arg(long, short, value_name = "TEMPLATE", conflicts_with_all = ["key_separator", "delimiter", "output"])]
    format: Option<Template>,
    /// Print this text after each value. An empty one gives the raw bytes [default: \n]
    #[arg(long, short = 'D', value_name = "TEXT", conflicts_with_all = ["all", "output"])]
    delimiter: Option<String>,
    /// Exit after printing this many records
    #[arg(long, short = 'n', short_alias = 'c', value_name = "N")]
    max_records: Option<u64>,
    /// Read only this partition. Can be repeated
    #[arg(long, short, value_name = "N")]
    partition: Vec<i32>,
    /// Also print aborted records, records of open transactions, and markers, each with its offset and
    /// status. By default, only the values that a read_committed consumer gets are printed
    #[arg(long, short)]
    all: bool,
    /// Print the key and this text before each value
    #[arg(long, short = 'K', value_name = "TEXT", conflicts_with = "all")]
    key_separator: Option<String>,
    /// Start at the offsets of this group, where it has any, and commit the offsets of what was
    /// printed. The group must have no members
    #[arg(long, short, conflicts_with = "all")]
    group: Option<String>,
}

struct Consumer<'a> {
    options: &'a Options,
    format: Format,
    out: BufWriter<Stdout>,
    /// The next offset of each partition.
    positions: Offsets,
    /// The offset at which to stop in each partition. Empty without `--until-end`.
    ends: Offsets,
    /// The last stable offset of each partition, as of the last `read_committed` fetch.
    stable: Offsets,
    records_left: u64,
    key_separator: Option<Bytes>,
    delimiter: Bytes,
}

pub(super) async fn run(
    cluster: &mut Cluster,
    options: &Options,
    format: Format,
) -> Result<Report, CliError> {
    let partitions = options.partitions(cluster).await?;
    if partitions.is_empty() {
        return Err(failure("no topic matches"));
    }
    let isolation =
        if options.all { IsolationLevel::Uncommitted } else { IsolationLevel::Committed };
    let mut positions = cluster.resolve(&partitions, options.from, isolation).await?;
    if let Some(group) = &options.group {
        let committed = cluster.committed_offsets(group).await?;
        positions.iter_mut().for_each(|(partition, offset)| {
            *offset = committed.get(partition).copied().unwrap_or(*offset);
        });
        // This fails before anything is printed if the group has members.
        cluster.commit_offsets(group, &positions).await?;
    }
    let ends = match options.until {
        Some(Position::End) => end_offsets(cluster, &partitions, isolation).await?,
        Some(until) => cluster.resolve(&partitions, until, isolation).await?,
        None if options.until_end => end_offsets(cluster, &partitions, isolation).await?,
        None => Offsets::new(),
    };
    let mut consumer = Consumer {
        options,
        format,
        out: BufWriter::with_capacity(64 << 10, std::io::stdout()),
        positions,
        ends,
        stable: Offsets::new(),
        records_left: options.max_records.unwrap_or(u64::MAX),
        key_separator: options.key_separator.as_deref().map(unescape),
        delimiter: unescape(options.delimiter.as_deref().unwrap_or("\n")),
    };
    let mut refreshed = Instant::now();
    let heading = (options.all && options.format.is_none() && format != Format::Json)
        .then(|| consumer.print_row(["PARTITION", "OFFSET", "STATUS", "PRODUCER", "KEY", "VALUE"]));
    let mut is_open = is_written(heading.unwrap_or(Ok(())).and_then(|()| consumer.out.flush()))?;
    while is_open && !consumer.unfinished().is_empty() {
        if consumer.ends.is_empty() && refreshed.elapsed() > METADATA_INTERVAL {
            let mut added = options.partitions(cluster).await?;
            added.retain(|partition| !consumer.positions.contains_key(partition));
            consumer
                .positions
                .extend(cluster.resolve(&added, Position::Beginning, isolation).await?);
            refreshed = Instant::now();
        }
        let before = consumer.positions.clone();
        is_open = consumer.poll(cluster).await?;
        if let Some(group) = options.group.as_ref()
            && is_open
            && before != consumer.positions
        {
            cluster.commit_offsets(group, &consumer.positions).await?;
        }
    }
    Ok(Report::default())
}

impl Options {
    async fn partitions(&self, cluster: &mut Cluster) -> Result<Vec<TopicPartition>, CliError> {
        if !self.regex {
            return cluster.select_partitions(&self.topics, &self.partition).await;
        }
        let patterns = regex::RegexSet::new(self.topics.iter().map(|it| format!("^(?:{it})$")));
        let patterns = patterns.map_err(super::usage_error)?;
        let mut partitions = cluster.partitions(None).await?;
        partitions.retain(|it| !it.topic.is_internal() && patterns.is_match(it.topic.as_str()));
        Ok(partitions)
    }
}

/// Returns the offsets at which `--until-end` stops, and warns if records lie beyond them.
async fn end_offsets(
    cluster: &mut Cluster,
    partitions: &[TopicPartition],
    isolation: IsolationLevel,
) -> Result<Offsets, CliError> {
    let written = cluster.list_offsets(partitions, LATEST, IsolationLevel::Uncommitted).await?;
    let ends = cluster.list_offsets(partitions, LATEST, isolation).await?;
    for (partition, end) in ends.iter().filter(|(partition, end)| written[partition] > **end) {
        warn(format_args!(
            "an open transaction hides the records of {partition} from offset {end}; --all shows them"
        ));
    }
    Ok(ends)
}

impl Consumer<'_> {
    fn unfinished(&self) -> Vec<TopicPartition> {
        let is_unfinished = |(partition, offset): &(&TopicPartition, &i64)| {
            self.records_left > 0 && self.ends.get(partition).is_none_or(|end| *offset < end)
        };
        self.positions
            .iter()
            .filter(is_unfinished)
            .map(|(partition, _)| partition.clone())
            .collect()
    }

    /// Fetches and prints once from every leader. Returns whether stdout is still open.
    async fn poll(&mut self, cluster: &mut Cluster) -> Result<bool, CliError> {
        let partitions = self.unfinished();
        let before = self.positions.clone();
        // Only a read_committed fetch lists the aborted transactions, and only the other kind returns
        // the unstable records.
        if !self.fetch(cluster, &partitions, IsolationLevel::Committed, false).await? {
            return Ok(false);
        }
        let mut partitions = self.unfinished();
        let is_idle = before == self.positions;
        if self.options.all {
            partitions.retain(|it| {
                self.stable.get(it).is_some_and(|stable| self.positions[it] >= *stable)
            });
            self.fetch(cluster, &partitions, IsolationLevel::Uncommitted, is_idle).await
        } else if is_idle {
            self.fetch(cluster, &partitions, IsolationLevel::Committed, true).await
        } else {
            Ok(true)
        }
    }

    async fn fetch(
        &mut self,
        cluster: &mut Cluster,
        partitions: &[TopicPartition],
        isolation: IsolationLevel,
        waits: bool,
    ) -> Result<bool, CliError> {
        let wait_ms = if waits { WAIT_MS / cluster.by_leader(partitions).len().max(1) } else { 0 };
        let request = |group: &[TopicPartition]| {
            let mut wanted: Vec<_> =
                group.iter().map(|it| (it.clone(), self.positions[it])).collect();
            // The first partitions can fill the response, so start at another one each time.
            wanted.rotate_left(fastrand::usize(..group.len()));
            Request::Fetch(fetch_request(&wanted, i32::try_from(wait_ms).unwrap_or(0), isolation))
        };
        let mut fetched = Vec::new();
        let collect = |response| {
            let Response::Fetch(response) = response else { return Vec::new() };
            let (good, failed): (Vec<_>, Vec<_>) =
                FetchedPartition::all_of(response).into_iter().partition(|it| {
                    matches!(it.error_code.into(), ErrorCode::None | ErrorCode::OffsetOutOfRange)
                });
            fetched.extend(good);
            failed.into_iter().map(|it| (it.topic, it.error_code)).collect()
        };
        cluster.call_leaders(partitions, 12, request, collect).await?;
        fetched.sort_by(|one, other| one.topic.cmp(&other.topic));
        let mut written = Ok(());
        for fetched in &fetched {
            let partition = &fetched.topic;
            let Some(from) = self.positions.get(partition).copied() else { continue };
            if fetched.error_code != 0 {
                self.skip_deleted(cluster, partition, from).await?;
                continue;
            }
            let end = self.ends.get(partition).copied().unwrap_or(i64::MAX);
            let next = fetched.read_entries(from, isolation, |entry| {
                if self.records_left == 0 || entry.offset >= end || written.is_err() {
                    return ControlFlow::Break(());
                }
                if self.options.all || entry.status == RecordStatus::Committed {
                    self.records_left -= 1;
                    written = self.print(partition, entry);
                }
                ControlFlow::Continue(())
            });
            self.positions.insert(partition.clone(), next.map_err(failure)?);
            self.stable.insert(partition.clone(), fetched.last_stable);
        }
        is_written(written.and_then(|()| self.out.flush()))
    }

    /// Continues at the start of the log after OFFSET_OUT_OF_RANGE, unless the position is beyond its end.
    async fn skip_deleted(
        &mut self,
        cluster: &mut Cluster,
        partition: &TopicPartition,
        from: i64,
    ) -> Result<(), CliError> {
        let only = std::slice::from_ref(partition);
        let start = cluster.resolve(only, Position::Beginning, IsolationLevel::Uncommitted).await?
            [partition];
        if start <= from {
            return Err(failure(format_args!(
                "offset {from} is beyond the end of {partition}; `verdict group reset` moves a group's offset"
            )));
        }
        warn(format_args!(
            "offsets {from} to {} of {partition} were deleted; continuing at {start}",
            start - 1
        ));
        self.positions.insert(partition.clone(), start);
        Ok(())
    }

    fn print(&mut self, partition: &TopicPartition, entry: LogEntry) -> std::io::Result<()> {
        if let Some(template) = &self.options.format {
            return template.write(&mut self.out, partition, &entry);
        }
        let LogEntry { offset, producer_id, status, record } = entry;
        let producer_id = Some(producer_id).filter(|id| *id >= 0);
        if self.format == Format::Json {
            let mut json = TestRecord::default();
            (json.key, json.value, json.headers) = (record.key, record.value, record.headers);
            (json.partition, json.timestamp) =
                (Some(partition.partition), Some(record.timestamp).filter(|it| *it >= 0));
            let origin = RecordOrigin {
                topic: partition.topic.as_str(),
                offset,
                status: status.name(),
                producer_id,
            };
            serde_json::to_writer(&mut self.out, &json.with_origin(origin))?;
            return self.out.write_all(b"\n");
        }
        if self.options.all {
            let field = |bytes: Option<Bytes>| {
                bytes.map_or("-".to_owned(), |it| escape(&String::from_utf8_lossy(&it)))
            };
            let producer = producer_id.map_or("-".to_owned(), |id| id.to_string());
            return self.print_row([
                &partition.to_string(),
                &offset.to_string(),
                status.name(),
                &producer,
                &field(record.key),
                &field(record.value),
            ]);
        }
        if let Some(separator) = &self.key_separator {
            self.out.write_all(&record.key.unwrap_or_default())?;
            self.out.write_all(separator)?;
        }
        self.out.write_all(&record.value.unwrap_or_default())?;
        self.out.write_all(&self.delimiter)
    }

    /// Prints a row with fixed widths, because later rows are not known yet.
    fn print_row(
        &mut self,
        [partition, offset, status, producer, key, value]: [&str; 6],
    ) -> std::io::Result<()> {
        let width =
            self.options.topics.iter().map(|topic| topic.len() + 3).max().unwrap_or(0).max(9);
        writeln!(
            self.out,
            "{partition:width$}  {offset:6}  {status:13}  {producer:14}  {key:8}  {value}"
        )
    }
}
