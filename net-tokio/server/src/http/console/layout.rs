//! The page layout and the components that all pages share.

use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use maud::{DOCTYPE, Html, html};

use super::format::timestamp;
use super::known::Count;
use super::query::{PageQuery, ROWS_PER_PAGE};

const NAV_LINKS: [(&str, &str); 5] = [
    ("/", "Overview"),
    ("/brokers", "Brokers"),
    ("/topics", "Topics"),
    ("/groups", "Groups"),
    ("/transactions", "Transactions"),
];

/// The Content Security Policy: no external resources, no scripts and no framing.
const POLICY: &str = "default-src 'none'; style-src 'self'; form-action 'self'; base-uri 'none'; \
                      frame-ancestors 'none'";

/// Returns a page. `broker` is the address in its header, and `wall_ms` is the time of the snapshot.
pub(super) fn html_response(
    uri: &Uri,
    status: StatusCode,
    title: &str,
    content: &Html,
    broker: &str,
    wall_ms: Option<i64>,
) -> Response {
    let headers = [
        (CONTENT_TYPE, "text/html; charset=utf-8"),
        (CONTENT_SECURITY_POLICY, POLICY),
        (CACHE_CONTROL, "no-store"),
        (REFERRER_POLICY, "no-referrer"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    (status, headers, document(uri, title, content, broker, wall_ms).into_string()).into_response()
}

/// Returns the page of a broker that cannot show its state.
pub(super) fn unavailable(uri: &Uri, is_ready: bool) -> Response {
    let message = if is_ready {
        "The broker is not responding"
    } else {
        "The broker is starting or shutting down"
    };
    let content = html! { h1 { (message) } p { "Reload this page in a moment." } };
    html_response(uri, StatusCode::SERVICE_UNAVAILABLE, message, &content, "", None)
}

fn document(uri: &Uri, title: &str, content: &Html, broker: &str, wall_ms: Option<i64>) -> Html {
    let is_current =
        |path: &str| path == uri.path() || (path != "/" && path == format!("{}s", uri.path()));
    let refresh_url = uri.path_and_query().map_or("/", |path| path.as_str());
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
                            @for (path, name) in NAV_LINKS {
                                li { a href=(path) aria-current=[is_current(path).then_some("page")] { (name) } }
                            }
                        }
                    }
                }
                main #content { (content) }
                footer {
                    @if let Some(wall_ms) = wall_ms {
                        p { "As of " (timestamp(wall_ms, wall_ms)) ". " a href=(refresh_url) { "Refresh" } }
                    }
                }
            }
        }
    }
}

/// Renders a table that scrolls horizontally if it is too wide, including by keyboard.
pub(super) fn table(caption: &str, table: &Html) -> Html {
    html! {
        div.table role="region" aria-label=(caption) tabindex="0" {
            table { caption.unseen { (caption) } (table) }
        }
    }
}

/// Renders a form that filters the current page by name.
pub(super) fn search_form(path: &str, query: &PageQuery, label_text: &str) -> Html {
    html! {
        form.search role="search" action=(path) {
            label {
                (label_text)
                input #search type="search" name="search" value=(query.search) autocomplete="off"
                    autocapitalize="off" spellcheck="false";
            }
            @if !query.sort.is_empty() { input type="hidden" name="sort" value=(query.sort); }
            button { "Search" }
        }
    }
}

/// Renders a column header that links to sorting by that column. `is_default` marks the column used
/// if the query specifies none.
pub(super) fn sort_header(
    path: &str,
    query: &PageQuery,
    by: &str,
    is_default: bool,
    head: &str,
) -> Html {
    let is_sorted = query.sort == by || (is_default && query.sort.is_empty());
    let query = PageQuery { sort: by.to_owned(), page: 0, ..query.clone() };
    let order = if by == "name" { "ascending" } else { "descending" };
    html! {
        th scope="col" .number[by != "name"] aria-sort=[is_sorted.then_some(order)] {
            a href=(query.url(path)) { (head) }
        }
    }
}

/// Renders the row count and the pagination links.
pub(super) fn pagination(
    path: &str,
    query: &PageQuery,
    rows: Count,
    singular: &str,
    plural: &str,
) -> Html {
    let known = usize::try_from(rows.at_least()).expect("the rows are in memory");
    let last = known.saturating_sub(1) / ROWS_PER_PAGE;
    let current = query.page_of(known);
    let to = |page: usize| PageQuery { page, ..query.clone() }.url(path);
    html! {
        nav.pages aria-label="Pagination" {
            span { (rows.of(singular, plural)) }
            @if last > 0 {
                @if current > 0 { a rel="prev" href=(to(current - 1)) { "Previous" } }
                span { "page " (current + 1) " of " (last + 1) }
                @if current < last { a rel="next" href=(to(current + 1)) { "Next" } }
            }
        }
    }
}
