//! The web console, for an operator who is investigating stalled consumers.
//!
//! It first shows missing brokers, then the blocking transactions and how to end them, then consumer
//! lag, then everything else.
//! The pages are rendered on the server, use no scripts and are read-only. Names chosen by
//! clients may contain any text: [`maud`] escapes them, and [`format::display_name`] makes invisible
//! characters visible.
//!
//! [`login`] admits each request before it reaches a route, and [`context`] restricts what a page can
//! read to what that visitor may describe. To add a page, add its renderer to [`PAGES`].

mod applications;
mod blocking_transactions;
mod brokers;
mod browse;
mod chart;
mod context;
mod cursor;
mod filter;
mod format;
mod group;
mod groups;
mod known;
mod lag;
mod layout;
mod leader_requests;
mod login;
mod model;
mod overview;
mod partition_scan;
mod permissions;
mod query;
mod record;
mod record_filter;
mod record_list;
mod records;
mod scanner;
mod shell_quote;
mod span;
mod start;
mod state;
mod topics;
mod transactions;

use std::sync::Arc;

use axum::extract::State;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use axum::routing::get;
use axum::{Extension, Router, middleware};
use maud::{Html, html};

use self::context::PageContext;
use self::known::Missing;
use self::layout::{html_response, unavailable};
use self::login::Visitor;
use self::permissions::AccessRulesCache;
use self::query::PageQuery;
use super::snapshot::BrokerSnapshot;
use super::{AppState, ttl_cache};

const STYLE: &str = include_str!("style.css");

/// The title and the content of a page, or the reason why its topic or group cannot be shown.
type Page = Result<(String, Html), Missing>;
type PageRenderer = fn(&PageContext<'_>) -> Page;

const PAGES: [(&str, PageRenderer); 7] = [
    ("/", overview::page),
    (brokers::PATH, brokers::list),
    ("/topics", topics::list),
    ("/topic", topics::page),
    ("/groups", groups::list),
    ("/group", group::page),
    ("/transactions", transactions::list),
];

pub(super) fn routes(state: &AppState) -> Router<AppState> {
    let style = || async { ([(CONTENT_TYPE, "text/css"), (CACHE_CONTROL, "max-age=600")], STYLE) };
    let routes = Router::new()
        .route(login::PATH, get(login::respond))
        .route(records::PATH, get(records::respond))
        .route("/record", get(records::respond))
        .route("/value", get(records::respond));
    let routes = PAGES.into_iter().fold(routes, |routes, (path, page)| {
        let handler =
            move |State(state): State<AppState>,
                  Extension(visitor): Extension<Visitor>,
                  uri: Uri| async move { respond(&state, &visitor, &uri, page).await };
        routes.route(path, get(handler))
    });
    let login_state = (state.clone(), AccessRulesCache::default());
    let admitted = routes.route_layer(middleware::from_fn_with_state(login_state, login::admit));
    // The page that asks for a password needs the style.
    admitted.route("/style.css", get(style)).fallback(unknown_path)
}

async fn unknown_path(uri: Uri) -> Response {
    let content = html! { h1 { "Not found" } p { "The console has no page at this address." } };
    html_response(&uri, StatusCode::NOT_FOUND, "Not found", &content, "", None)
}

/// Returns a snapshot of a broker that is ready. The cache may still have one from its start.
async fn current_snapshot(state: &AppState) -> Option<Arc<BrokerSnapshot>> {
    while *state.ready.borrow() {
        let snapshot = state.snapshot.get().await.flatten()?;
        if !snapshot.is_premature {
            return Some(snapshot);
        }
        tokio::time::sleep(ttl_cache::TTL).await;
    }
    None
}

async fn respond(state: &AppState, visitor: &Visitor, uri: &Uri, page: PageRenderer) -> Response {
    let Some(local) = current_snapshot(state).await else {
        return unavailable(uri, *state.ready.borrow());
    };
    let wall_ms = local.wall_ms;
    let query = PageQuery::parse(uri.query().unwrap_or(""));
    let Some(context) = PageContext::new(state, visitor, local, uri.path(), query).await else {
        return unavailable(uri, *state.ready.borrow());
    };
    let notices = html! { @for notice in &context.notices { p.quiet { (notice) } } };
    let (status, title, content) = match page(&context) {
        Ok((title, content)) => (StatusCode::OK, title, html! { (notices) (content) }),
        Err(Missing::Absent) => {
            let content = html! {
                h1 { "Not found" }
                p {
                    "The requested topic or group does not exist"
                    @if context.whole_broker.is_none() { ", or you may not describe it" } "."
                }
            };
            (StatusCode::NOT_FOUND, "Not found".to_owned(), content)
        }
        Err(Missing::Unknown) => {
            let content = html! {
                (notices)
                h1 { "Unknown" }
                p { "It is unknown whether this group exists, because a coordinator has not reported its groups. \
                     Reload this page in a moment." }
            };
            (StatusCode::SERVICE_UNAVAILABLE, "Unknown".to_owned(), content)
        }
    };
    html_response(uri, status, &title, &content, &state.bootstrap_info.bootstrap, Some(wall_ms))
}
