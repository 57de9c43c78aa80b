//! The page of one group: its members, and its offset and lag in each partition.

use maud::{Markup, html};
use verdict_collections::{ChunkMap, IndirectSort};
use verdict_core::group::MemberView;
use verdict_core::node::GroupMetrics;
use verdict_core::types::TopicPartition;

use super::context::PageContext;
use super::format::{display_name, number, offset};
use super::groups::{lag_reason, total};
use super::layout::{pagination, table};
use super::query::ROWS_PER_PAGE;
use crate::http::snapshot::{
    known_lag, needs_offset, partition_metrics, share_partitions, topics_of,
};

/// A group's progress in one partition.
#[derive(Default)]
struct PartitionProgress<'a> {
    /// The committed offset or the start offset, if there is one.
    committed: Option<i64>,
    /// `None` if the lag is unknown.
    lag: Option<u64>,
    end: Option<i64>,
    /// The members to which the partition is assigned. Only a share group has several.
    consumers: Vec<&'a MemberView>,
    is_blocked: bool,
}

pub(super) fn page(context: &PageContext<'_>) -> Option<(String, Markup)> {
    let groups = &context.snapshot.broker_metrics.group_figures;
    let at =
        groups.binary_search_by(|group| (*group.group.id).cmp(context.query.name.as_str())).ok()?;
    let group = &groups[at];
    let group_lag = context.snapshot.group_lags[at];
    let name = display_name(&group.group.id);
    let rows = partition_progress(context, group);
    let deleted =
        group.offsets.iter().filter_map(|it| context.snapshot.unread_deletion(it)).count();
    let content = html! {
        h1 { @if group.is_share { "Share group " } @else { "Group " } bdi { (name) } }
        p {
            strong { "Total lag: " (total(context, group, group_lag)) ". " } (lag_reason(context, group, group_lag)) ". "
            "State: " (group.group.state) "."
        }
        @if deleted > 0 {
            p.bad { "In " (super::format::count(deleted, "partition", "partitions")) ", records were deleted before the group committed them." }
        }
        (super::lag::note(context.bootstrap_info, group_lag.lag))
        @if group.is_cut {
            p.bad { "This page is incomplete because the broker has too many groups, members and \
                 offsets to list, or because a partition has no leader that responds." }
        }
        h2 { "Partitions" }
        @if rows.is_empty() && group.is_cut {
            p { "The group's partitions are unknown." }
        } @else if rows.is_empty() {
            p { "The group has no assigned partitions and no committed offsets." }
        } @else {
            (pagination("/group", &context.query, rows.len(), "partition", "partitions"))
            (partition_table(context.query.rows(&rows), group))
        }
        (members(context, group))
    };
    Some((format!("Group {name}"), content))
}

/// Returns the partitions of the group's topics that have an owner, an offset or records: blocked ones
/// first, then those with an unknown lag, and then by descending lag.
fn partition_progress<'a>(
    context: &PageContext<'_>,
    group: &'a GroupMetrics,
) -> Vec<(TopicPartition, PartitionProgress<'a>)> {
    let mut rows: ChunkMap<TopicPartition, PartitionProgress<'a>> = ChunkMap::new();
    for offset in &group.offsets {
        let committed = Some(offset.offset);
        let progress = PartitionProgress {
            committed,
            lag: known_lag(&context.snapshot.broker_metrics, offset),
            end: high_watermark(context, &offset.partition),
            ..PartitionProgress::default()
        };
        rows.insert(offset.partition.clone(), progress);
    }
    for it in share_partitions(&context.snapshot.broker_metrics, group) {
        let progress = PartitionProgress {
            committed: Some(it.start),
            lag: Some(it.lag().unsigned_abs()),
            end: Some(it.end),
            ..PartitionProgress::default()
        };
        rows.insert(it.partition.clone(), progress);
    }
    let metrics = &context.snapshot.broker_metrics;
    let topics = topics_of(group);
    for topic in metrics.topics.iter().filter(|it| !group.is_cut && topics.contains(&&it.name)) {
        for (index, log) in (0..).zip(&topic.partitions).filter(|(_, log)| needs_offset(log)) {
            let partition = TopicPartition::new(topic.name.clone(), index);
            rows.entry(partition).or_default().end = Some(log.high_watermark);
        }
    }
    for member in &group.members {
        for (topic, partition) in
            member.partitions.iter().flat_map(|(t, at)| at.iter().map(move |p| (t, p)))
        {
            let partition = TopicPartition { topic: topic.clone(), partition: *partition };
            let end = high_watermark(context, &partition);
            let log = partition_metrics(metrics, &partition).filter(|it| it.is_led);
            let progress = rows.entry(partition).or_default();
            progress.lag = progress.lag.or(log.filter(|it| !needs_offset(it)).map(|_| 0));
            progress.consumers.push(member);
            progress.end = progress.end.or(end);
        }
    }
    for blocked in context.snapshot.broker_metrics.held.iter().filter(|_| !group.is_share) {
        if let Some(progress) = rows.get_mut(&blocked.partition) {
            let is_stalled =
                |committed| progress.lag > Some(0) && committed >= blocked.last_stable_offset;
            progress.is_blocked = progress.committed.is_none_or(is_stalled);
        }
    }
    let mut rows: Vec<_> = rows.into_iter().collect();
    rows.order_by_key(|(_, progress)| {
        std::cmp::Reverse((progress.is_blocked, progress.lag.unwrap_or(u64::MAX)))
    });
    rows
}

/// Returns the high watermark of a partition, if its leader has reported it.
fn high_watermark(context: &PageContext<'_>, partition: &TopicPartition) -> Option<i64> {
    let log = partition_metrics(&context.snapshot.broker_metrics, partition);
    log.filter(|it| it.is_led).map(|it| it.high_watermark)
}

fn partition_table(
    rows: &[(TopicPartition, PartitionProgress<'_>)],
    group: &GroupMetrics,
) -> Markup {
    table(
        "Partitions",
        &html! {
            thead { tr {
                th scope="col" { "Partition" }
                th.number scope="col" { "Lag" }
                th.number scope="col" { @if group.is_share { "Start offset" } @else { "Committed offset" } }
                th.number scope="col" { "End offset" }
            } }
            tbody { @for (partition, place) in rows {
                tr {
                    th scope="row" {
                        (partition)
                        div.why {
                            @match place.consumers.as_slice() {
                                [] => { "unassigned" }
                                [member] => { "assigned to " bdi { (display_name(&member.client_id)) } }
                                members => { "assigned to " (members.len()) " members" }
                            }
                            @if place.is_blocked {
                            ", blocked by " strong { a href="/#held" { "an open transaction" } }
                        }
                        }
                    }
                    td.number { @if let Some(lag) = place.lag { (number(lag)) } @else { "unknown" } }
                    td.number { @if let Some(committed) = place.committed { (offset(committed)) } @else if group.is_cut { "unknown" } @else { "none" } }
                    td.number { @if let Some(end) = place.end { (number(end)) } @else { "–" } }
                }
            } }
        },
    )
}

fn members(context: &PageContext<'_>, group: &GroupMetrics) -> Markup {
    html! {
        h2 { "Members" }
        @if group.members.is_empty() {
            p { "The group has no active members." }
        } @else {
            (table("Members", &html! {
                thead { tr { th scope="col" { "Client id" } th.number scope="col" { "Partitions" } } }
                tbody { @for member in group.members.iter().take(ROWS_PER_PAGE) {
                    tr {
                        th scope="row" {
                            bdi { (display_name(&member.client_id)) }
                            div.why {
                                "host " (context.client(member.client_host.trim_start_matches('/')))
                                @if let Some(instance) = &member.instance {
                                    ", instance id " bdi { (display_name(instance)) }
                                }
                                @if !member.partitions.is_empty() { ", topics " (topics(member)) }
                            }
                        }
                        td.number { (member.partitions.iter().map(|(_, at)| at.len()).sum::<usize>()) }
                    }
                } }
            }))
            @if group.members.len() > ROWS_PER_PAGE { p { "and " (group.members.len() - ROWS_PER_PAGE) " more" } }
        }
    }
}

/// Formats the names of the first few topics assigned to a member.
fn topics(member: &MemberView) -> String {
    const LISTED_TOPICS_MAX: usize = 3;
    let topics = member.partitions.iter().map(|(topic, _)| topic.as_str());
    let more = topics.len().saturating_sub(LISTED_TOPICS_MAX);
    let named = topics.take(LISTED_TOPICS_MAX).collect::<Vec<_>>().join(", ");
    if more > 0 { format!("{named} and {more} more") } else { named }
}
