//! The page of one consumer group: its members, and its offset and lag in each partition.

use std::collections::BTreeMap;

use maud::{Markup, html};
use verdict_core::group::SeenMember;
use verdict_core::node::GroupFigures;
use verdict_core::types::TopicPartition;

use super::View;
use super::format::{number, offset, shown};
use super::groups::reason;
use super::layout::{pages, table};
use super::query::ROWS;

/// A group's progress in one partition.
#[derive(Default)]
struct Place<'a> {
    /// The committed offset, or `None` if the partition is assigned but has no committed offset.
    committed: Option<i64>,
    lag: u64,
    end: Option<i64>,
    reader: Option<&'a SeenMember>,
    is_held: bool,
}

pub(super) fn page(view: &View<'_>) -> Option<(String, Markup)> {
    let groups = &view.seen.figures.group_figures;
    let at =
        groups.binary_search_by(|group| (*group.group.id).cmp(view.asked.name.as_str())).ok()?;
    let (group, behind) = (&groups[at], view.seen.behind[at]);
    let name = shown(&group.group.id);
    let places = places(view, group);
    let content = html! {
        h1 { "Group " bdi { (name) } }
        p {
            strong { "Total lag: " (number(behind.lag)) ". " } (reason(group, behind)) ". "
            "State: " (group.group.state) "."
        }
        @if group.is_cut {
            p.bad { "This page is incomplete because the broker has too many groups, members and \
                 offsets to list." }
        }
        h2 { "Partitions" }
        @if places.is_empty() {
            p { "The group has no assigned partitions and no committed offsets." }
        } @else {
            (pages("/group", &view.asked, places.len(), "partition", "partitions"))
            (place_table(view.asked.rows(&places)))
        }
        (members(group))
    };
    Some((format!("Group {name}"), content))
}

/// Returns the partitions that are assigned or have a committed offset: blocked ones first, then by
/// descending lag.
fn places<'a>(view: &View<'a>, group: &'a GroupFigures) -> Vec<(TopicPartition, Place<'a>)> {
    let mut places: BTreeMap<TopicPartition, Place<'a>> = BTreeMap::new();
    for offset in &group.offsets {
        let committed = Some(offset.offset);
        let place =
            Place { committed, lag: offset.lag(), end: Some(offset.end), ..Place::default() };
        places.insert(offset.partition.clone(), place);
    }
    for member in &group.members {
        for (topic, partition) in
            member.partitions.iter().flat_map(|(t, at)| at.iter().map(move |p| (t, p)))
        {
            let partition = TopicPartition { topic: topic.clone(), partition: *partition };
            let end = end_of(view, &partition);
            let place = places.entry(partition).or_default();
            place.reader = Some(member);
            place.end = place.end.or(end);
        }
    }
    for held in &view.seen.figures.held {
        if let Some(place) = places.get_mut(&held.partition) {
            let stands = |committed| place.lag > 0 && committed >= held.last_stable_offset;
            place.is_held = place.committed.is_none_or(stands);
        }
    }
    let mut places: Vec<_> = places.into_iter().collect();
    places.sort_by_key(|(_, place)| std::cmp::Reverse((place.is_held, place.lag)));
    places
}

/// Returns the high watermark of a partition.
fn end_of(view: &View<'_>, partition: &TopicPartition) -> Option<i64> {
    let topics = &view.seen.figures.topics;
    let at = topics.binary_search_by(|topic| topic.name.cmp(&partition.topic)).ok()?;
    let partitions = &topics[at].partitions;
    partitions.get(usize::try_from(partition.partition).ok()?).map(|one| one.high_watermark)
}

fn place_table(rows: &[(TopicPartition, Place<'_>)]) -> Markup {
    table(
        "Partitions",
        &html! {
            thead { tr {
                th scope="col" { "Partition" }
                th.number scope="col" { "Lag" }
                th.number scope="col" { "Committed offset" }
                th.number scope="col" { "End offset" }
            } }
            tbody { @for (partition, place) in rows {
                tr {
                    th scope="row" {
                        (partition)
                        div.why {
                            @match place.reader {
                                Some(member) => { "assigned to " bdi { (shown(&member.client_id)) } }
                                None => { "unassigned" }
                            }
                            @if place.is_held {
                            ", blocked by " strong { a href="/#held" { "an open transaction" } }
                        }
                        }
                    }
                    @if let Some(committed) = place.committed {
                        td.number { (number(place.lag)) }
                        td.number { (offset(committed)) }
                    } @else {
                        td.number { "–" }
                        td.number { "none" }
                    }
                    td.number { @if let Some(end) = place.end { (number(end)) } @else { "–" } }
                }
            } }
        },
    )
}

fn members(group: &GroupFigures) -> Markup {
    html! {
        h2 { "Members" }
        @if group.members.is_empty() {
            p { "The group has no active members." }
        } @else {
            (table("Members", &html! {
                thead { tr { th scope="col" { "Client id" } th.number scope="col" { "Partitions" } } }
                tbody { @for member in group.members.iter().take(ROWS) {
                    tr {
                        th scope="row" {
                            bdi { (shown(&member.client_id)) }
                            div.why {
                                "host " (member.client_host.trim_start_matches('/'))
                                @if let Some(instance) = &member.instance {
                                    ", instance id " bdi { (shown(instance)) }
                                }
                                @if !member.partitions.is_empty() { ", topics " (topics(member)) }
                            }
                        }
                        td.number { (member.partitions.iter().map(|(_, at)| at.len()).sum::<usize>()) }
                    }
                } }
            }))
            @if group.members.len() > ROWS { p { "and " (group.members.len() - ROWS) " more" } }
        }
    }
}

/// Formats the names of the first few topics assigned to a member.
fn topics(member: &SeenMember) -> String {
    const NAMED_MAX: usize = 3;
    let topics = member.partitions.iter().map(|(topic, _)| topic.as_str());
    let more = topics.len().saturating_sub(NAMED_MAX);
    let named = topics.take(NAMED_MAX).collect::<Vec<_>>().join(", ");
    if more > 0 { format!("{named} and {more} more") } else { named }
}
