//! The page layout and the components that all pages share.

use axum::http::Uri;
use maud::{DOCTYPE, Markup, html};

use super::format::{clock, count};
use super::query::{Asked, ROWS};

const PLACES: [(&str, &str); 4] = [
    ("/", "Overview"),
    ("/topics", "Topics"),
    ("/groups", "Groups"),
    ("/transactions", "Transactions"),
];

/// Renders a complete HTML document. `wall_ms` is the time of the snapshot.
pub(super) fn whole(
    uri: &Uri,
    title: &str,
    content: &Markup,
    broker: &str,
    wall_ms: Option<i64>,
) -> Markup {
    let is_here =
        |path: &str| path == uri.path() || (path != "/" && path == format!("{}s", uri.path()));
    let again = uri.path_and_query().map_or("/", |path| path.as_str());
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (title) " · Verdict " (broker) }
                link rel="stylesheet" href="/style.css";
            }
            body {
                a.skip href="#content" { "Skip to content" }
                header {
                    p.brand { strong { "Verdict" } " " span.broker { (broker) } }
                    nav aria-label="Pages" {
                        ul {
                            @for (path, name) in PLACES {
                                li { a href=(path) aria-current=[is_here(path).then_some("page")] { (name) } }
                            }
                        }
                    }
                }
                main #content { (content) }
                footer {
                    @if let Some(wall_ms) = wall_ms {
                        p { "As of " (clock(wall_ms, wall_ms)) ". " a href=(again) { "Refresh" } }
                    }
                }
            }
        }
    }
}

/// Renders a table that scrolls horizontally if it is too wide, including by keyboard.
pub(super) fn table(caption: &str, table: &Markup) -> Markup {
    html! {
        div.table role="region" aria-label=(caption) tabindex="0" {
            table { caption.unseen { (caption) } (table) }
        }
    }
}

/// Renders a form that filters the current page by name.
pub(super) fn search(path: &str, asked: &Asked, what: &str) -> Markup {
    html! {
        form.search role="search" action=(path) {
            label for="search" { (what) }
            input #search type="search" name="search" value=(asked.search) autocomplete="off"
                autocapitalize="off" spellcheck="false";
            @if !asked.sort.is_empty() { input type="hidden" name="sort" value=(asked.sort); }
            button { "Search" }
        }
    }
}

/// Renders a column header that links to sorting by that column. `is_default` marks the column used
/// if the query specifies none.
pub(super) fn sorting(path: &str, asked: &Asked, by: &str, is_first: bool, head: &str) -> Markup {
    let is_it = asked.sort == by || (is_first && asked.sort.is_empty());
    let asked = Asked { sort: by.to_owned(), page: 0, ..asked.clone() };
    let order = if by == "name" { "ascending" } else { "descending" };
    html! {
        th scope="col" .number[by != "name"] aria-sort=[is_it.then_some(order)] {
            a href=(format!("{path}?{}", asked.query())) { (head) }
        }
    }
}

/// Renders the row count and the pagination links.
pub(super) fn pages(path: &str, asked: &Asked, rows: usize, one: &str, several: &str) -> Markup {
    let last = rows.saturating_sub(1) / ROWS;
    let to = |page: usize| format!("{path}?{}", Asked { page, ..asked.clone() }.query());
    html! {
        nav.pages aria-label="Pagination" {
            span { (count(rows, one, several)) }
            @if last > 0 {
                @if asked.page > 0 { a rel="prev" href=(to(asked.page.min(last + 1) - 1)) { "Previous" } }
                span { "page " (asked.page + 1) " of " (last + 1) }
                @if asked.page < last { a rel="next" href=(to(asked.page + 1)) { "Next" } }
            }
        }
    }
}
