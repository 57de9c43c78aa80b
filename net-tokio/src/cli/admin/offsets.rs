//! Looks up offsets in logs, and reads and commits the offsets of a group.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::UNIX_EPOCH;

use kacrab_protocol::generated::list_offsets_response::ListOffsetsPartitionResponse;
use kacrab_protocol::generated::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kacrab_protocol::generated::{
    ApiKey, ListOffsetsRequestData, OffsetCommitRequestData, OffsetFetchRequestData,
};
use verdict_client::consumer::{IsolationLevel, list_offsets_request};
use verdict_core::group_lag::LogStart;
use verdict_core::types::{Offset, TopicPartition};
use verdict_core::wire::{Request, Response};
use verdict_transport::clock::wall_ms;

use super::cluster::{Cluster, Target, call, check};
use super::{failure, text};
use crate::cli::CliError;

pub(super) type Offsets = BTreeMap<TopicPartition, Offset>;

/// A committed offset and the text that its consumer has stored with it.
#[derive(Clone, Debug)]
pub(super) struct Commit {
    pub(super) offset: Offset,
    pub(super) metadata: String,
}

pub(super) type Commits = BTreeMap<TopicPartition, Commit>;

/// The timestamps with which ListOffsets selects the start and the end of a log.
pub(super) const EARLIEST: i64 = -2;
pub(super) const LATEST: i64 = -1;

/// A position in each partition, as given on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Position {
    Beginning,
    End,
    Offset(Offset),
    BeforeEnd(Offset),
    TimeMs(i64),
}

impl FromStr for Position {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let ms = |time: std::time::Duration| i64::try_from(time.as_millis()).ok();
        let at = || {
            let (local, east_ms) = split_utc_offset(text).unwrap_or((text, 0));
            let time = ["", ":00", " 00:00:00"]
                .iter()
                .find_map(|rest| humantime::parse_rfc3339_weak(&format!("{local}{rest}")).ok())?;
            Some((ms(time.duration_since(UNIX_EPOCH).ok()?)? - east_ms).max(0))
        };
        if let Some(time) = text.strip_prefix('@') {
            return match (time.len(), time.parse::<i64>(), time.trim_start_matches('@').parse()) {
                (10, Ok(seconds @ 0..), _) => Ok(Self::TimeMs(seconds * 1_000)),
                (13, Ok(ms @ 0..), _) | (_, _, Ok(Self::TimeMs(ms))) => Ok(Self::TimeMs(ms)),
                _ => Err("expected a time after @, such as epoch seconds or epoch milliseconds"),
            };
        }
        let ago = || {
            Some((wall_ms() - ms(humantime::parse_duration(text.strip_prefix('-')?).ok()?)?).max(0))
        };
        Ok(match (text, text.parse::<Offset>()) {
            ("beginning" | "earliest" | "start", _) => Self::Beginning,
            ("end" | "latest", _) => Self::End,
            (_, Ok(0..)) if text.starts_with('+') => {
    super::warn(format_args!("{text} is taken as an absolute offset"));
    text[1..].parse()?
}
(_, Ok(offset @ 0..)) => Self::Offset(offset),
            (_, Ok(negative)) => Self::BeforeEnd(negative.saturating_neg()),
            _ => Self::TimeMs(at().or_else(ago).ok_or(
                "expected beginning, end, an offset, -N for N offsets before the end, a time such as \
                 2026-01-31T09:30:00Z, or a time ago such as -15min",
            )?),
        })
    }
}

impl Position {
    pub(super) fn is_in_the_future(self) -> bool {
        matches!(self, Self::TimeMs(time) if time > wall_ms())
    }
}

/// Splits `+01:00` or `-0500` off a date and time, and returns it in milliseconds.
fn split_utc_offset(text: &str) -> Option<(&str, i64)> {
    let at = text.rfind(['+', '-']).filter(|at| *at > "2026-01-31".len())?;
    let digits = text[at + 1..].replace(':', "");
    let hours: i64 = digits.get(..2)?.parse().ok().filter(|hours| *hours < 24)?;
    let minutes: i64 = digits.get(2..)?.parse().ok().filter(|minutes| *minutes < 60)?;
    let sign = if text[at..].starts_with('-') { -1 } else { 1 };
    Some((text[..at].trim_end(), sign * (hours * 60 + minutes) * 60_000))
}

impl Cluster {
    /// Returns the offset of a timestamp in each partition, or -1 if there is no later record.
    pub(super) async fn list_offsets(
        &mut self,
        partitions: &[TopicPartition],
        timestamp: i64,
        isolation: IsolationLevel,
    ) -> Result<Offsets, CliError> {
        let mut offsets = Offsets::new();
        self.collect_offsets(partitions, timestamp, isolation, &mut offsets).await?;
        Ok(offsets)
    }

    /// Like [`Self::list_offsets`]. If some partitions fail, `offsets` keeps those that were found.
    pub(super) async fn collect_offsets(
        &mut self,
        partitions: &[TopicPartition],
        timestamp: i64,
        isolation: IsolationLevel,
        offsets: &mut Offsets,
    ) -> Result<(), CliError> {
        let request = |group: &[TopicPartition]| list_offsets_request(group, timestamp, isolation);
        self.ask_leaders(partitions, 5, request, |found| found.offset, offsets).await
    }

    /// Returns the start of each log.
    pub(super) async fn log_starts(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, LogStart>, CliError> {
        let version = LogStart::LIST_OFFSETS_VERSION;
        let has_tags = self.max_version(ApiKey::ListOffsets) >= Some(version);
        let request = |group: &[TopicPartition]| {
            let mut request = list_offsets_request(group, EARLIEST, IsolationLevel::Uncommitted);
            if has_tags {
                LogStart::extend_request(&mut request);
            }
            request
        };
        let version = if has_tags { version } else { 5 };
        let mut starts = BTreeMap::new();
        self.ask_leaders(partitions, version, request, LogStart::from_response, &mut starts)
            .await?;
        Ok(starts)
    }

    async fn ask_leaders<T>(
        &mut self,
        partitions: &[TopicPartition],
        version: i16,
        request: impl Fn(&[TopicPartition]) -> ListOffsetsRequestData,
        read: impl Fn(&ListOffsetsPartitionResponse) -> T,
        offsets: &mut BTreeMap<TopicPartition, T>,
    ) -> Result<(), CliError> {
        let request = |group: &[TopicPartition]| Request::ListOffsets(request(group));
        let collect = |response| {
            let (Response::ListOffsets(response), mut failed) = (response, Vec::new()) else {
                return Vec::new();
            };
            for topic in response.topics {
                for found in topic.partitions {
                    let partition = TopicPartition::new(topic.name.as_str(), found.partition_index);
                    match found.error_code {
                        0 => drop(offsets.insert(partition, read(&found))),
                        code => failed.push((partition, code)),
                    }
                }
            }
            failed
        };
        self.call_leaders(partitions, version, request, collect).await?;
        match partitions.iter().find(|partition| !offsets.contains_key(partition)) {
            Some(missing) => {
                Err(failure(format_args!("the broker returned no offset for partition {missing}")))
            }
            None => Ok(()),
        }
    }

    /// Returns the offset of a position in each partition. `isolation` selects the end of the log.
    pub(super) async fn resolve(
        &mut self,
        partitions: &[TopicPartition],
        position: Position,
        isolation: IsolationLevel,
    ) -> Result<Offsets, CliError> {
        let starts = self.list_offsets(partitions, EARLIEST, isolation).await?;
        let ends = self.list_offsets(partitions, LATEST, isolation).await?;
        if let Position::Offset(offset) = position
            && ends.values().all(|end| offset > *end)
        {
            if offset >= 1_000_000_000 {
                return Err(super::usage_error(format_args!(
                    "offset {offset} is beyond the end of the log; for a time since the epoch, write @{offset}"
                )));
            }
            super::warn(format_args!(
                "offset {offset} is beyond the readable end of the log, which is used instead"
            ));
        }
        let by_time = match position {
            Position::TimeMs(time) => self.list_offsets(partitions, time, isolation).await?,
            _ => Offsets::new(),
        };
        let offset = |partition: &TopicPartition| {
            let start = starts[partition];
            let end = ends[partition].max(starts[partition]);
            let offset = match position {
                Position::Beginning => start,
                Position::End => end,
                Position::Offset(offset) => offset,
                Position::BeforeEnd(count) => end.saturating_sub(count),
                Position::TimeMs(_) => {
                    Some(by_time[partition]).filter(|offset| *offset >= 0).unwrap_or(end)
                }
            };
            (partition.clone(), offset.clamp(start, end))
        };
        Ok(partitions.iter().map(offset).collect())
    }

    /// Returns all offsets that a group has committed.
    pub(super) async fn committed_offsets(&mut self, group: &str) -> Result<Offsets, CliError> {
        Ok(self
            .commits(group)
            .await?
            .into_iter()
            .map(|(partition, it)| (partition, it.offset))
            .collect())
    }

    pub(super) async fn commits(&mut self, group: &str) -> Result<Commits, CliError> {
        let request =
            OffsetFetchRequestData::default().with_group_id(text(group)).with_topics(None);
        let response =
            call!(self, Target::GroupCoordinator(group.to_owned()), OffsetFetch 7, request);
        check(format_args!("group {group}"), response.error_code, None)?;
        let mut offsets = Commits::new();
        for topic in response.topics {
            for found in topic.partitions {
                let partition = TopicPartition::new(topic.name.as_str(), found.partition_index);
                check(
                    format_args!("group {group}, partition {partition}"),
                    found.error_code,
                    None,
                )?;
                let metadata = found.metadata.map(|it| it.to_string()).unwrap_or_default();
                if found.committed_offset >= 0 {
                    offsets.insert(partition, Commit { offset: found.committed_offset, metadata });
                }
            }
        }
        Ok(offsets)
    }

    /// Commits offsets for a group that has no members.
    pub(super) async fn commit_offsets(
        &mut self,
        group: &str,
        offsets: &Offsets,
    ) -> Result<(), CliError> {
        let commits = offsets.iter().map(|(partition, &offset)| {
            (partition.clone(), Commit { offset, metadata: String::new() })
        });
        self.commit(group, &commits.collect()).await
    }

    pub(super) async fn commit(&mut self, group: &str, commits: &Commits) -> Result<(), CliError> {
        let offsets: Vec<_> = commits.iter().collect();
        let topic = |same: &[(&TopicPartition, &Commit)]| {
            let partition = |(partition, commit): &(&TopicPartition, &Commit)| {
                OffsetCommitRequestPartition::default()
                    .with_partition_index(partition.partition)
                    .with_committed_offset(commit.offset)
                    .with_committed_metadata(Some(text(&commit.metadata)))
            };
            OffsetCommitRequestTopic::default()
                .with_name(same[0].0.topic.to_kafka())
                .with_partitions(same.iter().map(partition).collect())
        };
        let topics =
            offsets.chunk_by(|(one, _), (other, _)| one.topic == other.topic).map(topic).collect();
        let request =
            OffsetCommitRequestData::default().with_group_id(text(group)).with_topics(topics);
        for topic in
            call!(self, Target::GroupCoordinator(group.to_owned()), OffsetCommit 8, request).topics
        {
            for partition in topic.partitions {
                check(
                    format_args!(
                        "group {group}, partition {}-{}",
                        topic.name, partition.partition_index
                    ),
                    partition.error_code,
                    None,
                )?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn position_is_a_name_an_offset_a_count_or_a_time() {
        for (text, expected) in [
            ("beginning", Position::Beginning),
            ("7", Position::Offset(7)),
            ("-7", Position::BeforeEnd(7)),
            ("1970-01-01T00:00:02Z", Position::TimeMs(2_000)),
            ("-900years", Position::TimeMs(0)),
        ] {
            assert_eq!(text.parse(), Ok(expected));
        }
        assert!("15min".parse::<Position>().is_err());
    }
}
