//! The list of consumer groups, with their lag and its likely cause.

use maud::{Markup, html};
use verdict_core::node::GroupFigures;

use super::View;
use super::format::{count, number, shown};
use super::layout::{self, pages, search, sorting};
use super::query::about;
use crate::http::snapshot::{Behind, Seen};

const PATH: &str = "/groups";

/// A group and its lag.
type Row<'a> = (&'a GroupFigures, Behind);

/// Returns all groups in descending order of lag.
pub(super) fn latest(seen: &Seen) -> Vec<Row<'_>> {
    let mut groups: Vec<Row<'_>> =
        seen.figures.group_figures.iter().zip(seen.behind.iter().copied()).collect();
    groups.sort_by_key(|(_, behind)| std::cmp::Reverse(behind.lag));
    groups
}

/// Renders a notice if the groups are still being loaded.
pub(super) fn unread(seen: &Seen) -> Markup {
    html! {
        @if !seen.figures.knows_groups {
            p { "The broker is still loading the consumer groups. Reload this page in a moment." }
        }
    }
}

/// Renders the likely cause of a group's lag, as far as the broker can determine it.
pub(super) fn reason(group: &GroupFigures, behind: Behind) -> Markup {
    let state = group.group.state;
    html! {
        @if group.group.members == 0 {
            @if behind.lag > 0 { strong { "Not consuming" } ": no active members" }
            @else { "No active members" }
        } @else if behind.held > 0 {
            strong { a href="/#held" { "Open transaction" } } " in "
            (count(behind.held, "partition", "partitions"))
            ": read_committed consumers are blocked there"
        } @else if behind.lag == 0 {
            "Caught up"
        } @else if state != "Stable" {
            "Rebalancing (" (state) ")"
        } @else {
            "Consuming"
        }
    }
}

/// Renders a link to a group's page.
pub(super) fn link(group: &GroupFigures) -> Markup {
    let id = &group.group.id;
    html! { a href=(about("/group", id)) { bdi { (shown(id)) } } }
}

/// Renders a table of groups. `headers` has the header cells of the name and lag columns.
pub(super) fn table(rows: &[Row<'_>], caption: &str, heads: &Markup) -> Markup {
    layout::table(
        caption,
        &html! {
            thead { tr { (heads) th.number scope="col" { "Members" } } }
            tbody { @for (group, behind) in rows {
                tr {
                    th scope="row" {
                        (link(group))
                        div.why { (reason(group, *behind)) }
                    }
                    td.number { @if group.is_cut { "≥ " } (number(behind.lag)) }
                    td.number { (number(group.group.members as u64)) }
                }
            } }
        },
    )
}

/// Renders the list of all groups.
pub(super) fn list(view: &View<'_>) -> Option<(String, Markup)> {
    let asked = &view.asked;
    let mut rows = latest(view.seen);
    rows.retain(|(group, _)| asked.finds(&group.group.id));
    if asked.sort == "name" {
        rows.sort_by(|(one, _), (other, _)| one.group.id.cmp(&other.group.id));
    }
    let content = html! {
        h1 { "Groups" }
        (unread(view.seen))
        (search(PATH, asked, "Filter by group id"))
        (pages(PATH, asked, rows.len(), "group", "groups"))
        (table(asked.rows(&rows), "Groups", &html! {
            (sorting(PATH, asked, "name", false, "Group"))
            (sorting(PATH, asked, "lag", true, "Lag"))
        }))
    };
    Some(("Groups".to_owned(), content))
}
