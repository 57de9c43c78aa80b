//! A group's lag and progress.

use std::cmp::Reverse;

use verdict_collections::{ChunkMap, ChunkSet, IndirectSort};
use verdict_core::group::{GroupView, MemberView};
use verdict_core::node::{CommittedOffset, GroupMetrics};
use verdict_core::types::{Offset, TopicName, TopicPartition};

use super::super::known::{Count, Known, Listing};
use super::super::lag::{Stall, assigned_partitions};
use super::{Model, Topic};
use crate::http::snapshot::{GroupLag, known_lag, needs_offset, share_partitions, topics_of};

/// What the commits of a group show about its consumers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) enum GroupActivity {
    /// Records are waiting in these partitions, and none of their offsets has changed for this time.
    Stalled { partitions: Count, ms: i64 },
    /// The same, but [the consumers may be healthy](Stall::Possible).
    PartlyUnchanged { partitions: usize, ms: i64 },
    /// No offset has changed for this time.
    Unchanged { ms: i64 },
    /// The group has no offsets, or its coordinator does not report the time.
    Unknown,
}

/// A group's progress in one partition.
#[derive(Default)]
pub(in super::super) struct PartitionProgress<'a> {
    /// The committed offset or the start offset, if there is one.
    pub(in super::super) committed: Known<Option<Offset>>,
    pub(in super::super) lag: Known<u64>,
    pub(in super::super) end: Known<Offset>,
    /// The members to which the partition is assigned. Only a share group has several.
    pub(in super::super) consumers: Vec<&'a MemberView>,
    pub(in super::super) is_blocked: bool,
    /// The time for which the offset has not changed, if records may be waiting.
    pub(in super::super) stall: Option<(Stall, i64)>,
}

pub(in super::super) struct Group<'a> {
    pub(in super::super) view: &'a GroupView,
    pub(in super::super) is_share: bool,
    /// The total lag.
    pub(in super::super) lag: Count,
    /// The numbers of partitions that are known to be blocked, to lack an offset, or to have one beyond their end.
    pub(in super::super) blocked_partitions: usize,
    pub(in super::super) uncommitted_partitions: usize,
    pub(in super::super) partitions_beyond_end: usize,
    /// Whether the offsets of the group or of one of its partitions are missing.
    pub(in super::super) is_incomplete: bool,
    /// The existing topics in which it has an offset or an assignment.
    topics: ChunkSet<&'a TopicName>,
    figures: &'a GroupMetrics,
    /// The offsets whose partition's end is unknown.
    remote_offsets: &'a [CommittedOffset],
    model: &'a Model,
}

impl<'a> Group<'a> {
    pub(super) fn new(model: &'a Model, at: usize) -> Self {
        let metrics = &model.snapshot.broker_metrics;
        let figures = &metrics.group_figures[at];
        let remote_offsets = &model.snapshot.remote_offsets[at][..];
        let lag = model.snapshot.group_lags[at];
        let mut topics = topics_of(figures);
        topics.extend(remote_offsets.iter().map(|it| &it.partition.topic));
        topics.extend(share_partitions(metrics, figures).iter().map(|it| &it.partition.topic));
        topics.retain(|name| model.topic(name.as_str()).is_ok());
        let is_incomplete =
            figures.is_cut || topics.iter().any(|it| model.incomplete_topics.contains(*it));
        Self {
            view: &figures.group,
            is_share: figures.is_share,
            lag: Count::new(
                lag.lag,
                lag.is_complete(figures) && !is_incomplete && !topics.is_empty(),
            ),
            blocked_partitions: lag.blocked_partitions,
            uncommitted_partitions: lag.uncommitted_partitions,
            partitions_beyond_end: lag.partitions_beyond_end,
            is_incomplete,
            topics,
            figures,
            remote_offsets,
            model,
        }
    }

    pub(in super::super) fn has_topics(&self) -> bool {
        !self.topics.is_empty()
    }

    /// Returns whether the group has records to read, or may have.
    pub(in super::super) fn may_lag(&self) -> bool {
        self.lag != Count::ZERO && (self.has_topics() || self.is_incomplete)
    }

    /// Returns the lag that the group would have if it began at the start of the partitions without an offset.
    pub(in super::super) fn potential_lag(&self) -> u64 {
        if self.uncommitted_partitions == 0 {
            return self.lag.at_least();
        }
        let length =
            |log: &verdict_core::node::PartitionMetrics| log.high_watermark.abs_diff(log.log_start);
        let all: u64 = self.existing_topics().map(|topic| topic.sum(length).at_least()).sum();
        let committed = self.figures.offsets.iter().filter_map(|it| self.model.log(&it.partition));
        self.lag.at_least() + all.saturating_sub(committed.map(length).sum())
    }

    fn existing_topics(&self) -> impl Iterator<Item = Topic<'a>> {
        self.topics.iter().filter_map(|name| self.model.topic(name.as_str()).ok())
    }

    /// Returns the lag in one topic, or `None` if the group is not known to use it.
    pub(in super::super) fn lag_in(&self, topic: Topic<'_>) -> Option<Count> {
        if !self.topics.contains(&topic.name) {
            return None;
        }
        let metrics = &self.model.snapshot.broker_metrics;
        let is_reported = !self.model.incomplete_topics.contains(topic.name);
        if self.is_share {
            let partitions = share_partitions(metrics, self.figures).iter();
            let of_topic = partitions.filter(|it| it.partition.topic == *topic.name);
            let lag = of_topic.map(|it| it.lag().unsigned_abs()).sum();
            return Some(Count::new(lag, is_reported && !self.figures.is_cut));
        }
        let offsets = self.figures.offsets.iter().filter(|it| it.partition.topic == *topic.name);
        let needed = topic.metrics.partitions.iter().filter(|it| needs_offset(it)).count();
        let total = GroupLag::of(metrics, offsets, needed);
        Some(Count::new(total.lag, is_reported && total.is_complete(self.figures)))
    }

    pub(in super::super) fn members(&self) -> Listing<&'a MemberView> {
        Listing::new(&self.figures.members, self.figures.members.len() >= self.view.members)
    }

    /// Returns whether the members have assignments, and none of those is known to lag.
    pub(in super::super) fn lags_only_where_unassigned(&self) -> bool {
        let assigned = assigned_partitions(self.figures);
        let mut lagging = self.figures.offsets.iter().filter(|it| it.lag() > 0);
        !(self.is_share || self.is_incomplete || assigned.is_empty())
            && lagging.all(|it| !assigned.contains(&it.partition))
    }

    fn unchanged_ms(&self, offset: &CommittedOffset) -> Option<i64> {
        Some(self.model.wall_ms.saturating_sub(offset.unchanged_since_ms?))
    }

    fn stall(&self, offset: &CommittedOffset) -> Option<(Stall, i64)> {
        self.model
            .sources
            .stalled
            .get(&self.view.id, &offset.partition)
            .zip(self.unchanged_ms(offset))
    }

    pub(in super::super) fn activity(&self) -> GroupActivity {
        let offsets = || self.figures.offsets.iter().chain(self.remote_offsets);
        let with = |kind| {
            let stalls =
                offsets().filter_map(|it| self.stall(it)).filter(move |(stall, _)| *stall == kind);
            stalls.map(|(_, ms)| ms)
        };
        if let Some(ms) = with(Stall::Confirmed).min() {
            let is_exact = with(Stall::Possible).next().is_none() && !self.is_incomplete;
            let partitions = Count::new(with(Stall::Confirmed).count() as u64, is_exact);
            return GroupActivity::Stalled { partitions, ms };
        }
        if let Some(ms) = with(Stall::Possible).min() {
            return GroupActivity::PartlyUnchanged {
                partitions: with(Stall::Possible).count(),
                ms,
            };
        }
        match offsets().filter_map(|it| self.unchanged_ms(it)).min() {
            Some(ms) if !self.figures.is_cut => GroupActivity::Unchanged { ms },
            _ => GroupActivity::Unknown,
        }
    }

    /// Returns the number of partitions in which records are known to have been deleted before they were committed.
    pub(in super::super) fn partitions_with_unread_deletions(&self) -> usize {
        self.figures.offsets.iter().filter_map(|it| self.model.snapshot.unread_deletion(it)).count()
    }

    /// Returns the partitions of the group's topics that have an owner or an offset, or may have records:
    /// blocked and stalled ones first, then those with an unknown lag, and then by descending lag.
    pub(in super::super) fn partitions(&self) -> Listing<(TopicPartition, PartitionProgress<'a>)> {
        let metrics = &self.model.snapshot.broker_metrics;
        let mut rows: ChunkMap<TopicPartition, PartitionProgress<'a>> = ChunkMap::new();
        for topic in self.existing_topics() {
            for it in topic.partitions().filter(|it| it.log.map_or(true, needs_offset)) {
                rows.entry(TopicPartition::new(topic.name.clone(), it.index)).or_default();
            }
        }
        for offset in self.figures.offsets.iter().chain(self.remote_offsets) {
            let progress = rows.entry(offset.partition.clone()).or_default();
            progress.committed = Known::Is(Some(offset.offset));
            progress.lag = known_lag(metrics, offset).filter(|_| offset.end >= 0).into();
            progress.stall = self.stall(offset);
        }
        for it in share_partitions(metrics, self.figures) {
            let progress = rows.entry(it.partition.clone()).or_default();
            progress.committed = Known::Is(Some(it.start));
            progress.lag = Known::Is(it.lag().unsigned_abs());
        }
        for member in &self.figures.members {
            for (topic, indexes) in &member.partitions {
                for index in indexes {
                    let partition = TopicPartition::new(topic.clone(), *index);
                    rows.entry(partition).or_default().consumers.push(member);
                }
            }
        }
        let mut rows: Vec<_> = rows.into_iter().collect();
        let blocked: ChunkMap<_, _> =
            metrics.held.iter().map(|it| (&it.partition, it.last_stable_offset)).collect();
        for (partition, progress) in &mut rows {
            let log = self.model.log(partition);
            progress.end = log.map(|it| it.high_watermark).into();
            // The start offset of a share group is known only together with the end of the log.
            let knows_offsets = !self.figures.is_cut && (!self.is_share || log.is_some());
            if progress.committed == Known::Unknown && knows_offsets {
                progress.committed = Known::Is(None);
                progress.lag = log.filter(|it| !needs_offset(it)).map(|_| 0).into();
            }
            progress.is_blocked = !self.is_share
                && blocked.get(&*partition).is_some_and(|stable| match progress.committed {
                    Known::Is(Some(offset)) => {
                        offset >= *stable && matches!(progress.lag, Known::Is(1..))
                    }
                    Known::Is(None) => true,
                    Known::Unknown => false,
                });
        }
        rows.order_by_key(|(_, it)| {
            let lag = if let Known::Is(lag) = it.lag { lag } else { u64::MAX };
            Reverse((it.is_blocked, it.stall.is_some(), lag))
        });
        Listing::new(rows, !self.figures.is_cut)
    }
}
