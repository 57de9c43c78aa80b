//! What all pages have in common.

use axum::http::Uri;
use maud::{DOCTYPE, Markup, html};

use super::format::{clock, count};
use super::query::{Asked, ROWS};

const PLACES: [(&str, &str); 4] =
    [("/", "Now"), ("/topics", "Topics"), ("/groups", "Groups"), ("/transactions", "Transactions")];

/// A whole page. `wall_ms` is when the broker was looked at.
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
                a.skip href="#content" { "To the content" }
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
                        p { "As of " (clock(wall_ms, wall_ms)) ". " a href=(again) { "Look again" } }
                    }
                }
            }
        }
    }
}

/// A table that can be moved sideways where it does not fit, also by keyboard.
pub(super) fn table(caption: &str, table: &Markup) -> Markup {
    html! {
        div.table role="region" aria-label=(caption) tabindex="0" {
            table { caption.unseen { (caption) } (table) }
        }
    }
}

/// Looks for names on the same page.
pub(super) fn search(path: &str, asked: &Asked, what: &str) -> Markup {
    html! {
        form.search role="search" action=(path) {
            label for="search" { (what) }
            input #search type="search" name="search" value=(asked.search) autocomplete="off"
                autocapitalize="off" spellcheck="false";
            @if !asked.sort.is_empty() { input type="hidden" name="sort" value=(asked.sort); }
            button { "Find" }
        }
    }
}

/// A column's head that sorts by it; the first one is what it is sorted by when nobody says so.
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

/// How many rows there are, and the way to the others.
pub(super) fn pages(path: &str, asked: &Asked, rows: usize, one: &str, several: &str) -> Markup {
    let last = rows.saturating_sub(1) / ROWS;
    let to = |page: usize| format!("{path}?{}", Asked { page, ..asked.clone() }.query());
    html! {
        nav.pages aria-label="Pages of the table" {
            span { (count(rows, one, several)) }
            @if last > 0 {
                @if asked.page > 0 { a rel="prev" href=(to(asked.page.min(last + 1) - 1)) { "Previous" } }
                span { "page " (asked.page + 1) " of " (last + 1) }
                @if asked.page < last { a rel="next" href=(to(asked.page + 1)) { "Next" } }
            }
        }
    }
}
