//! All groups: how far they are behind, and why.

use maud::{Markup, html};
use verdict_core::node::GroupFigures;

use super::View;
use super::format::{count, number, shown};
use super::layout::{self, pages, search, sorting};
use super::query::about;
use crate::http::snapshot::{Behind, Seen};

const PATH: &str = "/groups";

/// A group and how far it is behind.
type Row<'a> = (&'a GroupFigures, Behind);

/// All groups, the one with most to read first.
pub(super) fn latest(seen: &Seen) -> Vec<Row<'_>> {
    let mut groups: Vec<Row<'_>> =
        seen.figures.group_figures.iter().zip(seen.behind.iter().copied()).collect();
    groups.sort_by_key(|(_, behind)| std::cmp::Reverse(behind.lag));
    groups
}

/// Says when there may be more groups than are known.
pub(super) fn unread(seen: &Seen) -> Markup {
    html! {
        @if !seen.figures.knows_groups {
            p { "The broker still reads which groups there are. Look again in a moment." }
        }
    }
}

/// Why a group is behind, as far as that can be seen from here.
pub(super) fn reason(group: &GroupFigures, behind: Behind) -> Markup {
    let state = group.group.state;
    html! {
        @if group.group.members == 0 {
            @if behind.lag > 0 { strong { "Nobody reads" } ": it has no members" }
            @else { "It has no members" }
        } @else if behind.held > 0 {
            strong { a href="/#held" { "A transaction is open" } } " in "
            (count(behind.held, "partition", "partitions"))
            ": it stands still there if it reads committed records"
        } @else if behind.lag == 0 {
            "It has read all"
        } @else if state != "Stable" {
            "Its members share out partitions (" (state) ")"
        } @else {
            "Its members read"
        }
    }
}

/// The way to a group's own page.
pub(super) fn link(group: &GroupFigures) -> Markup {
    let id = &group.group.id;
    html! { a href=(about("/group", id)) { bdi { (shown(id)) } } }
}

/// Rows of groups, behind heads for their names and for what they have not read.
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

/// All groups.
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
        (search(PATH, asked, "Part of a group's id"))
        (pages(PATH, asked, rows.len(), "group", "groups"))
        (table(asked.rows(&rows), "Groups", &html! {
            (sorting(PATH, asked, "name", false, "Group"))
            (sorting(PATH, asked, "lag", true, "Not read"))
        }))
    };
    Some(("Groups".to_owned(), content))
}
