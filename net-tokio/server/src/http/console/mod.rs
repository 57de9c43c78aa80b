//! The web console, for an operator who is investigating stalled consumers.
//!
//! It first shows the blocking transactions and how to end them, then consumer lag, then everything
//! else. The pages are rendered on the server, use no scripts and are read-only. Names chosen by
//! clients may contain any text: [`maud`] escapes them, and [`format::display_name`] makes invisible
//! characters visible.

mod applications;
mod blocking_transactions;
mod browse;
mod chart;
mod format;
mod group;
mod groups;
mod lag;
mod layout;
mod login;
mod overview;
mod query;
mod record;
mod records;
mod shell_quote;
mod state;
mod topics;
mod transactions;

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::State;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use maud::{Markup, html};
use verdict_core::metadata::DescribedConfig;

use self::query::PageQuery;
use super::AppState;
use super::cluster_client::ClusterError;
use super::one_minute_rates::MinuteRates;
use super::snapshot::BrokerSnapshot;

/// The Content Security Policy: no external resources, no scripts and no framing.
const POLICY: &str = "default-src 'none'; style-src 'self'; form-action 'self'; base-uri 'none'; \
                      frame-ancestors 'none'";

const STYLE: &str = include_str!("style.css");

/// The inputs for rendering a page.
struct PageContext<'a> {
    snapshot: &'a BrokerSnapshot,
    state: &'a AppState,
    rates: MinuteRates,
    query: PageQuery,
    /// The configs of the topic that the page is about.
    topic_configs: Vec<DescribedConfig>,
    /// Whether the visitor may see user names and client addresses.
    shows_clients: bool,
}

impl PageContext<'_> {
    /// Renders a text with a user name or a client address, or a link to authenticate in its place.
    fn client(&self, text: &str) -> Markup {
        if self.shows_clients {
            html! { bdi { (text) } }
        } else {
            html! { "hidden (" a href=(login::PATH) { "log in" } ")" }
        }
    }
}

/// A function that renders a page's title and content. It returns `None` if the topic or group does
/// not exist.
type PageRenderer = fn(&PageContext<'_>) -> Option<(String, Markup)>;

const PAGES: [(&str, PageRenderer); 6] = [
    ("/", overview::page),
    ("/topics", topics::list),
    ("/topic", topics::page),
    ("/groups", groups::list),
    ("/group", group::page),
    ("/transactions", transactions::list),
];

pub(super) fn routes() -> Router<AppState> {
    let style = || async { ([(CONTENT_TYPE, "text/css"), (CACHE_CONTROL, "max-age=600")], STYLE) };
    let routes = Router::new()
        .route("/style.css", get(style))
        .route(login::PATH, get(login::respond))
        .route(records::PATH, get(records::respond))
        .route("/record", get(records::respond))
        .route("/value", get(records::respond));
    PAGES.into_iter().fold(routes, |routes, (path, page)| {
        let handler = move |State(state): State<AppState>,
                            Extension(peer): Extension<SocketAddr>,
                            uri: Uri,
                            headers: HeaderMap| async move {
            let shows_clients = !state.bootstrap_info.has_authorizer
                || login::authenticate(&state, peer, &headers).await.is_ok();
            respond(&state, &uri, page, shows_clients).await
        };
        routes.route(path, get(handler))
    })
}

async fn respond(state: &AppState, uri: &Uri, page: PageRenderer, shows_clients: bool) -> Response {
    let is_ready = *state.ready.borrow();
    let snapshot: Option<Arc<BrokerSnapshot>> =
        state.snapshot.get().await.flatten().filter(|_| is_ready);
    let (status, title, content) = match &snapshot {
        None => {
            let message =
                if is_ready { "The broker is not responding" } else { "The broker is starting" };
            let content = html! { h1 { (message) } p { "Reload this page in a moment." } };
            (StatusCode::SERVICE_UNAVAILABLE, message.to_owned(), content)
        }
        Some(snapshot) => {
            let query = PageQuery::parse(uri.query().unwrap_or(""));
            let rates = state.rates.rates_between();
            let shows_lag = !matches!(uri.path(), "/topics" | "/transactions");
            let (snapshot, notices) = &shown_snapshot(state, Arc::clone(snapshot), shows_lag).await;
            let mut topic_configs = Vec::new();
            if uri.path() == "/topic" {
                let name = query.name.clone();
                topic_configs = state
                    .shared
                    .inspect(move |view| view.topic_configs(&name))
                    .await
                    .unwrap_or_default();
            }
            match page(&PageContext { snapshot, state, rates, query, topic_configs, shows_clients })
            {
                Some((title, content)) => (
                    StatusCode::OK,
                    title,
                    html! { @for notice in notices { p.quiet { (notice) } } (content) },
                ),
                None => {
                    let content = html! {
                        h1 { "Not found" }
                        @if snapshot.broker_metrics.knows_groups || uri.path() != "/group" {
                            p { "The requested topic or group does not exist." }
                        } @else {
                            @for notice in notices { p.quiet { (notice) } }
                            (groups::loading_notice(snapshot))
                        }
                    };
                    (StatusCode::NOT_FOUND, "Not found".to_owned(), content)
                }
            }
        }
    };
    let wall_ms = snapshot.as_ref().map(|snapshot| snapshot.wall_ms);
    html_response(state, uri, status, &title, &content, wall_ms)
}

/// Returns what a page shows, and a sentence for each way in which that is incomplete.
async fn shown_snapshot(
    state: &AppState,
    mut snapshot: Arc<BrokerSnapshot>,
    shows_lag: bool,
) -> (BrokerSnapshot, Vec<String>) {
    let mut notices = Vec::new();
    if let Some(cluster) = &state.cluster {
        let captured = tokio::time::timeout(std::time::Duration::from_secs(5), cluster.get()).await;
        match captured.ok().flatten().unwrap_or(Err(ClusterError::TimedOut)) {
            Ok(whole) => {
                let partitions =
                    whole.broker_metrics.topics.iter().flat_map(|topic| &topic.partitions);
                let unserved = partitions.filter(|it| it.is_led_elsewhere).count();
                if unserved > 0 {
                    notices.push(format!("Partitions of other brokers that are offline or moving, and are omitted: {unserved}."));
                }
                snapshot = whole;
            }
            Err(error) => {
                notices.push(format!("This page covers only this broker, because {error}."));
                snapshot = Arc::new(snapshot.without_other_brokers());
            }
        }
    }
    // With an authorizer, only the record browser has a user who may read the logs.
    if shows_lag && !state.bootstrap_info.has_authorizer {
        let exact = lag::without_markers_and_deleted(state, &snapshot, true);
        // The console must stay usable while reads hang.
        if let Ok(exact) = tokio::time::timeout(std::time::Duration::from_secs(2), exact).await {
            return (exact, notices);
        }
    }
    let counted = lag::without_markers_and_deleted(state, &snapshot, false).await;
    if shows_lag && counted.group_lags.iter().any(|it| it.lag > 0) {
        notices.push(
            "The lag includes transaction markers and aborted records, because the console could not read the logs."
                .into(),
        );
    }
    (counted, notices)
}

fn html_response(
    state: &AppState,
    uri: &Uri,
    status: StatusCode,
    title: &str,
    content: &Markup,
    wall_ms: Option<i64>,
) -> Response {
    let document = layout::document(uri, title, content, &state.bootstrap_info.bootstrap, wall_ms);
    let headers = [
        (CONTENT_TYPE, "text/html; charset=utf-8"),
        (CONTENT_SECURITY_POLICY, POLICY),
        (CACHE_CONTROL, "no-store"),
        (REFERRER_POLICY, "no-referrer"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    (status, headers, document.into_string()).into_response()
}
