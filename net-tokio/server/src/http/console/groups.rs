//! The list of consumer groups, with their lag and its likely cause.

use maud::{Markup, html};
use verdict_collections::IndirectSort;
use verdict_core::node::GroupMetrics;
use verdict_core::types::TopicName;

use super::context::PageContext;
use super::format::{count, display_name, number};
use super::layout::{self, pagination, search_form, sort_header};
use super::query::detail_url;
use crate::http::snapshot::{BrokerSnapshot, GroupLag, share_partitions, topics_of};

const PATH: &str = "/groups";

/// A group and its lag.
type GroupRow<'a> = (&'a GroupMetrics, GroupLag);

/// Returns all groups in descending order of lag.
pub(super) fn by_lag(snapshot: &BrokerSnapshot) -> Vec<GroupRow<'_>> {
    let mut groups: Vec<GroupRow<'_>> = snapshot
        .broker_metrics
        .group_figures
        .iter()
        .zip(snapshot.group_lags.iter().copied())
        .collect();
    groups.order_by_key(|(_, group_lag)| std::cmp::Reverse(group_lag.lag));
    groups
}

/// Renders a notice if the groups are still being loaded.
pub(super) fn loading_notice(snapshot: &BrokerSnapshot) -> Markup {
    html! {
        @if !snapshot.broker_metrics.knows_groups {
            p { "Some groups or their partitions are not loaded yet. Reload this page in a moment." }
        }
    }
}

/// Renders the likely cause of a group's lag, as far as the broker can determine it.
pub(super) fn lag_reason(
    context: &PageContext<'_>,
    group: &GroupMetrics,
    group_lag: GroupLag,
) -> Markup {
    let state = group.group.state;
    html! {
        @if group.group.members == 0 {
            @if group_lag == GroupLag::default() { "No active members" }
            @else if group.is_share { strong { "Not consuming" } ": no active members" }
            @else { strong { "No active members" } ": its consumers have stopped, or assign their own partitions" }
        } @else if group_lag.blocked_partitions > 0 {
            strong { a href="/#held" { "Open transaction" } } " in "
            (count(group_lag.blocked_partitions, "partition", "partitions"))
            ": read_committed consumers are blocked there"
        } @else if group_lag.uncommitted_partitions > 0 {
            strong { "No committed offset" }
            " in " (count(group_lag.uncommitted_partitions, "partition", "partitions")) " with records"
        } @else if group_lag.partitions_beyond_end > 0 {
            strong { "Committed offset beyond the end" }
            " in " (count(group_lag.partitions_beyond_end, "partition", "partitions"))
        } @else if group.is_cut {
            "Some partitions are omitted"
        } @else if !has_partitions(context, group) {
            "No partitions are assigned"
        } @else if group_lag.lag == 0 {
            "Caught up"
        } @else if state != "Stable" {
            "Rebalancing (" (state) ")"
        } @else if super::applications::keeps_rebalancing(context, &group.group.id) {
            "Consuming between frequent rebalances"
        } @else {
            "Consuming"
        }
    }
}

/// Returns whether the broker knows of a partition that the group reads.
fn has_partitions(context: &PageContext<'_>, group: &GroupMetrics) -> bool {
    let metrics = &context.snapshot.broker_metrics;
    let exists =
        |name: &&TopicName| metrics.topics.binary_search_by(|it| it.name.cmp(name)).is_ok();
    topics_of(group).iter().any(exists) || !share_partitions(metrics, group).is_empty()
}

/// Renders a group's lag, which is only a lower bound if that of a partition is unknown.
pub(super) fn total(
    context: &PageContext<'_>,
    group: &GroupMetrics,
    group_lag: GroupLag,
) -> Markup {
    let is_complete = group_lag.is_complete(group) && has_partitions(context, group);
    html! {
        @if is_complete { (number(group_lag.lag)) }
        @else if group_lag.lag > 0 { "≥ " (number(group_lag.lag)) }
        @else { "unknown" }
    }
}

/// Renders a link to a group's page.
pub(super) fn link(group: &GroupMetrics) -> Markup {
    let id = &group.group.id;
    html! { a href=(detail_url("/group", id)) { bdi { (display_name(id)) } } }
}

/// Renders a table of groups. `headers` has the header cells of the name and lag columns.
pub(super) fn table(
    context: &PageContext<'_>,
    rows: &[GroupRow<'_>],
    caption: &str,
    headers: &Markup,
) -> Markup {
    layout::table(
        caption,
        &html! {
            thead { tr { (headers) th.number scope="col" { "Members" } } }
            tbody { @for (group, behind) in rows {
                tr {
                    th scope="row" {
                        (link(group))
                        div.why { @if group.is_share { "Share group. " } (lag_reason(context, group, *behind)) }
                    }
                    td.number { (total(context, group, *behind)) }
                    td.number { (number(group.group.members as u64)) }
                }
            } }
        },
    )
}

/// Renders the list of all groups.
pub(super) fn list(context: &PageContext<'_>) -> Option<(String, Markup)> {
    let query = &context.query;
    let mut rows = by_lag(&context.snapshot);
    rows.retain(|(group, _)| query.matches(&group.group.id));
    if query.sort == "name" {
        rows.order_by(|(one, _), (other, _)| one.group.id.cmp(&other.group.id));
    }
    let content = html! {
        h1 { "Groups" }
        (loading_notice(&context.snapshot))
        (search_form(PATH, query, "Filter by group id"))
        (pagination(PATH, query, rows.len(), "group", "groups"))
        (table(context, query.rows(&rows), "Groups", &html! {
            (sort_header(PATH, query, "name", false, "Group"))
            (sort_header(PATH, query, "lag", true, "Lag"))
        }))
        (super::lag::note(context.bootstrap_info, rows.iter().map(|(_, it)| it.lag).max().unwrap_or(0)))
    };
    Some(("Groups".to_owned(), content))
}
