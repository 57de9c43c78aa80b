//! The web console, for an operator who is investigating stalled consumers.
//!
//! It first shows the blocking transactions and how to end them, then consumer lag, then everything
//! else. The pages are rendered on the server, use no scripts and are read-only. Names chosen by
//! clients may contain any text: [`maud`] escapes them, and [`format::shown`] makes invisible
//! characters visible.

mod blocking_transactions;
mod format;
mod group;
mod groups;
mod layout;
mod overview;
mod query;
mod shell_commands;
mod topics;
mod transactions;

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use maud::{Markup, html};

use self::query::Asked;
use super::Watched;
use super::one_minute_rates::Pace;
use super::snapshot::Seen;

/// The Content Security Policy: no external resources, no scripts and no framing.
const POLICY: &str = "default-src 'none'; style-src 'self'; form-action 'self'; base-uri 'none'; \
                      frame-ancestors 'none'";

const STYLE: &str = include_str!("style.css");

/// The inputs for rendering a page.
struct View<'a> {
    seen: &'a Seen,
    watched: &'a Watched,
    pace: Pace,
    asked: Asked,
}

/// A function that renders a page's title and content. It returns `None` if the topic or group does
/// not exist.
type Page = fn(&View<'_>) -> Option<(String, Markup)>;

const PAGES: [(&str, Page); 6] = [
    ("/", overview::page),
    ("/topics", topics::list),
    ("/topic", topics::one),
    ("/groups", groups::list),
    ("/group", group::page),
    ("/transactions", transactions::list),
];

pub(super) fn routes() -> Router<Watched> {
    let style = || async { ([(CONTENT_TYPE, "text/css"), (CACHE_CONTROL, "max-age=600")], STYLE) };
    let routes = Router::new().route("/style.css", get(style));
    PAGES.into_iter().fold(routes, |routes, (path, page)| {
        let answer = move |State(watched): State<Watched>, uri: Uri| async move {
            answer(&watched, &uri, page).await
        };
        routes.route(path, get(answer))
    })
}

async fn answer(watched: &Watched, uri: &Uri, page: Page) -> Response {
    let is_ready = *watched.ready.borrow();
    let seen: Option<Arc<Seen>> = watched.seen.get().await.flatten().filter(|_| is_ready);
    let (status, title, content) = match &seen {
        None => {
            let says =
                if is_ready { "The broker is not responding" } else { "The broker is starting" };
            let content = html! { h1 { (says) } p { "Reload this page in a moment." } };
            (StatusCode::SERVICE_UNAVAILABLE, says.to_owned(), content)
        }
        Some(seen) => {
            let asked = Asked::read(uri.query().unwrap_or(""));
            let pace = watched.minute.pace();
            match page(&View { seen, watched, pace, asked }) {
                Some((title, content)) => (StatusCode::OK, title, content),
                None => {
                    let content = html! {
                        h1 { "Not found" }
                        p { "The requested topic or group does not exist." }
                    };
                    (StatusCode::NOT_FOUND, "Not found".to_owned(), content)
                }
            }
        }
    };
    let wall_ms = seen.as_ref().map(|seen| seen.wall_ms);
    let whole = layout::whole(uri, &title, &content, &watched.about.bootstrap, wall_ms);
    let headers = [
        (CONTENT_TYPE, "text/html; charset=utf-8"),
        (CONTENT_SECURITY_POLICY, POLICY),
        (CACHE_CONTROL, "no-store"),
        (REFERRER_POLICY, "no-referrer"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    (status, headers, whole.into_string()).into_response()
}
