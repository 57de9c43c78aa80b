//! The list of consumer groups, with their lag and its likely cause.

use std::cmp::Reverse;

use maud::{Html, html};

use super::Page;
use super::context::PageContext;
use super::format::{count, display_name, duration, number};
use super::known::Listing;
use super::lag::RECENT_COMMIT_MS;
use super::layout::{self, pagination, search_form, sort_header};
use super::model::{Group, GroupActivity, Model};
use super::query::detail_url;

const PATH: &str = "/groups";

/// Returns the stalled groups, and then the others in descending order of lag.
pub(super) fn by_lag(model: &Model) -> Listing<Group<'_>> {
    model.groups().sorted_by_key(|group| {
        let is_stalled = matches!(group.activity(), GroupActivity::Stalled { .. });
        Reverse((is_stalled, group.potential_lag(), group.may_lag()))
    })
}

/// Renders a notice if a list of groups may lack some.
pub(super) fn incomplete_notice<T>(groups: &Listing<T>) -> Html {
    html! {
        @if !groups.is_complete() {
            p { "Some groups may be missing, because a coordinator has not reported them. Reload this page in a moment." }
        }
    }
}

pub(super) fn lag_note(context: &PageContext<'_>, groups: &[Group<'_>]) -> Html {
    let largest = groups.iter().map(|it| it.lag.at_least()).max();
    super::lag::note(context.bootstrap_info, largest.unwrap_or(0))
}

/// Renders the likely cause of a group's lag, as far as the broker can determine it.
pub(super) fn lag_reason(context: &PageContext<'_>, group: &Group<'_>) -> Html {
    let partitions = |partitions| count(partitions, "partition", "partitions");
    let state = group.view.state;
    let has_lag = group.lag.at_least() > 0;
    let activity = group.activity();
    let unchanged_ms = match activity {
        GroupActivity::Unchanged { ms } if has_lag && ms >= RECENT_COMMIT_MS => Some(ms),
        _ => None,
    };
    html! {
        @if group.view.members == 0 {
            @if !group.may_lag() { "No active members" }
            @else if group.is_share { strong { "Not consuming" } ": no active members" }
            @else { strong { "No active members" } ": its consumers have stopped, or assign their own partitions" }
        } @else if group.blocked_partitions > 0 {
            strong { a href="/#held" { "Open transaction" } } " in " (partitions(group.blocked_partitions))
            ": read_committed consumers are blocked there"
        } @else if group.uncommitted_partitions > 0 {
            strong { "No committed offset" } " in " (partitions(group.uncommitted_partitions)) " with records"
        } @else if group.partitions_beyond_end > 0 {
            strong { "Committed offset beyond the end" } " in " (partitions(group.partitions_beyond_end))
        } @else if !has_lag && group.is_incomplete {
            "The lag of some partitions is unknown"
        } @else if !group.has_topics() {
            "No partitions are assigned" (context.topic_scope())
        } @else if !has_lag {
            "Caught up" (context.topic_scope())
        } @else if state != "Stable" {
            "Rebalancing (" (state) ")"
        } @else if super::applications::keeps_rebalancing(context, &group.view.id) {
            "Rebalancing frequently"
        } @else if group.lags_only_where_unassigned() {
            "Its lag is in partitions that no member reads"
        } @else if matches!(activity, GroupActivity::Unchanged { .. }) && unchanged_ms.is_none() {
            "Consuming"
        } @else {
            "It has active members"
        }
        @if let GroupActivity::Stalled { partitions: stalled, ms } = activity {
            ". " strong { "Stalled" } " in " (stalled.of("partition", "partitions"))
            ", where records are waiting and its offset has not advanced for " (duration(ms))
        } @else if let GroupActivity::PartlyUnchanged { partitions: unchanged, ms } = activity {
            ". In " (partitions(unchanged)) " with a lag, its offset has not advanced for " (duration(ms))
        } @else if let Some(ms) = unchanged_ms {
            ". Its offsets have not advanced for " (duration(ms))
        }
    }
}

/// Renders a link to a group's page.
pub(super) fn link(group: &Group<'_>) -> Html {
    let id = &group.view.id;
    html! { a href=(detail_url("/group", id)) { bdi { (display_name(id)) } } }
}

/// Renders a table of groups. `headers` has the header cells of the name and lag columns.
pub(super) fn table(
    context: &PageContext<'_>,
    groups: &[Group<'_>],
    caption: &str,
    headers: &Html,
) -> Html {
    layout::table(
        caption,
        &html! {
            thead { tr { (headers) th.number scope="col" { "Members" } } }
            tbody { @for group in groups {
                tr {
                    th scope="row" {
                        (link(group))
                        div.why { @if group.is_share { "Share group. " } (lag_reason(context, group)) }
                    }
                    td.number { (group.lag) }
                    td.number { (number(group.view.members)) }
                }
            } }
        },
    )
}

/// Renders the list of all groups.
pub(super) fn list(context: &PageContext<'_>) -> Page {
    let PageContext { query, model, .. } = context;
    let groups = if query.sort == "name" { model.groups() } else { by_lag(model) };
    let groups = groups.filter(|group| query.matches(&group.view.id));
    let rows = query.rows(groups.known());
    let content = html! {
        h1 { "Groups" }
        (incomplete_notice(&groups))
        (search_form(PATH, query, "Filter by group id"))
        (pagination(PATH, query, groups.count(), "group", "groups"))
        (table(context, rows, "Groups", &html! {
            (sort_header(PATH, query, "name", false, "Group"))
            (sort_header(PATH, query, "lag", true, "Lag"))
        }))
        (lag_note(context, rows))
    };
    Ok(("Groups".to_owned(), content))
}
