//! The page of one group: its members, and its offset and lag in each partition.

use maud::{Html, html};
use verdict_core::group::MemberView;
use verdict_core::types::TopicPartition;

use super::Page;
use super::context::PageContext;
use super::format::{count, display_name, duration, number, offset};
use super::groups::lag_reason;
use super::known::Count;
use super::lag::Stall;
use super::layout::{pagination, table};
use super::model::{Group, GroupActivity, PartitionProgress};
use super::query::{ROWS_PER_PAGE, records_url};
use super::records;

pub(super) fn page(context: &PageContext<'_>) -> Page {
    let group = &context.model.group(&context.query.name)?;
    let name = display_name(&group.view.id);
    let rows = group.partitions();
    let deleted = group.partitions_with_unread_deletions();
    let content = html! {
        h1 { @if group.is_share { "Share group " } @else { "Group " } bdi { (name) } }
        p {
            strong { "Total lag: " (group.lag) ". " } (lag_reason(context, group)) ". "
            "State: " (group.view.state) "."
        }
        @match group.activity() {
            _ if group.blocked_partitions > 0 => {}
            GroupActivity::Stalled { .. } => p {
                "A consumer that has just started, or that has waited for a transaction, advances with its next \
                 commit. Otherwise, check whether the consumer of a stalled partition has stopped polling, has \
                 paused the partition, or keeps failing on a record from its committed offset on."
            },
            GroupActivity::PartlyUnchanged { .. } => p {
                "The records may be new, or their consumer may be busy with other partitions. If this lasts, check \
                 whether it has paused a partition, or keeps failing on a record."
            },
            GroupActivity::Unchanged { .. } | GroupActivity::Unknown => {}
        }
        @if deleted > 0 {
            p.bad { "In " (count(deleted, "partition", "partitions")) ", records were deleted before the group committed them." }
        }
        (super::lag::note(context.bootstrap_info, group.lag.at_least()))
        @if !rows.is_complete() {
            p.bad { "This page is incomplete, because the coordinator has not listed all members and offsets." }
        }
        h2 { "Partitions" }
        @if rows.count() == Count::ZERO {
            p { "The group has no assigned partitions and no committed offsets" (context.topic_scope()) "." }
        } @else {
            (pagination("/group", &context.query, rows.count(), "partition", "partitions"))
            (partition_table(context.query.rows(rows.known()), group))
        }
        (members(context, group))
    };
    Ok((format!("Group {name}"), content))
}

fn partition_table(rows: &[(TopicPartition, PartitionProgress<'_>)], group: &Group<'_>) -> Html {
    let knows_members = group.members().is_complete();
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
                                [] if knows_members => { "unassigned" }
                                [] => { "its consumer is unknown" }
                                [member] => { "assigned to " bdi { (display_name(&member.client_id)) } }
                                members => { "assigned to " (members.len()) " members" }
                            }
                            @if place.is_blocked {
                                ", blocked by " strong { a href="/#held" { "an open transaction" } }
                            }
                            @match place.stall {
                                Some((Stall::Confirmed, ms)) => { ", " strong { "stalled" } " for " (duration(ms)) }
                                Some((Stall::Possible, ms)) => { ", no progress for " (duration(ms)) }
                                None => {}
                            }
                        }
                    }
                    td.number { (place.lag.map(number)) }
                    td.number { (place.committed.map(|committed| html! {
                        @match committed {
                            Some(at @ 0..) if place.stall.is_some() => a href=(records_url(records::PATH, partition, at)) { (offset(at)) },
                            Some(at) => (offset(at)),
                            None => "none",
                        }
                    })) }
                    td.number { (place.end.map(number)) }
                }
            } }
        },
    )
}

fn members(context: &PageContext<'_>, group: &Group<'_>) -> Html {
    let members = group.members();
    html! {
        h2 { "Members" }
        @if members.count() == Count::ZERO {
            p { "The group has no active members." }
        } @else {
            (table("Members", &html! {
                thead { tr { th scope="col" { "Client id" } th.number scope="col" { "Partitions" (context.topic_scope()) } } }
                tbody { @for member in members.known().iter().take(ROWS_PER_PAGE) {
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
            @if let more @ 1.. = group.view.members.saturating_sub(members.known().len().min(ROWS_PER_PAGE)) {
                p { "and " (number(more)) " more" }
            }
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
