//! Collects the inputs of a page.
//!
//! A page gets only a [`PageContext`], which has neither the node nor the caches. Everything in it has
//! been restricted to what the visitor may describe, so a page needs no checks of its own.

use std::sync::Arc;
use std::time::Duration;

use maud::{Html, html};
use tokio::time::timeout;
use verdict_collections::ChunkSet;
use verdict_core::access::{AclResource, Operation};
use verdict_core::api::ConnectedClients;
use verdict_core::health::{Health, HealthProblem};
use verdict_core::metadata::DescribedConfig;
use verdict_core::node::BrokerMetrics;
use verdict_core::printable::escape;
use verdict_core::types::{TopicId, TopicName};

use super::brokers::Broker;
use super::filter::{FilteredSnapshot, filter};
use super::known::Count;
use super::lag::LagDetails;
use super::login::{self, Visitor};
use super::model::{Model, Sources};
use super::query::PageQuery;
use crate::http::cluster_client::ClusterError;
use crate::http::cluster_view::ClusterSnapshot;
use crate::http::local_client::LocalClient;
use crate::http::one_minute_rates::MinuteRates;
use crate::http::snapshot::{BrokerSnapshot, NODE_TIMEOUT};
use crate::http::throughput::{Throughput, ThroughputHistory};
use crate::http::{AppState, BootstrapInfo};
use crate::metrics::ServerMetrics;

/// Allows for a broker that is silent, and for another that becomes silent meanwhile.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(8);
/// The time for reading the logs behind an exact lag. The console must stay usable while reads hang.
const EXACT_LAG_TIMEOUT: Duration = Duration::from_secs(2);

/// The inputs for rendering a page.
pub(super) struct PageContext<'a> {
    pub(super) model: Model,
    /// The brokers by id, including those that have left recently.
    pub(super) brokers: Vec<Broker>,
    pub(super) started_ms: i64,
    /// `None` unless the visitor may describe everything.
    pub(super) whole_broker: Option<WholeBroker<'a>>,
    /// The problems and (next field) the remedies for overload, which `/ready` shows to everyone.
    pub(super) health: Health,
    pub(super) overload: Vec<&'static str>,
    pub(super) bootstrap_info: &'a BootstrapInfo,
    pub(super) query: PageQuery,
    /// The configs of the topic that the page is about, if the visitor may describe them.
    pub(super) topic_configs: Option<Vec<DescribedConfig>>,
    /// A sentence for each way in which the page is incomplete.
    pub(super) notices: Vec<String>,
    throughput: &'a ThroughputHistory,
    shows_clients: bool,
}

/// The data that cannot be divided by topic, group or transactional id.
pub(super) struct WholeBroker<'a> {
    pub(super) metrics: &'a ServerMetrics,
    pub(super) rates: MinuteRates,
    pub(super) transactional_ids: Count,
    /// The clients of this broker, or `None` if the protections are off.
    pub(super) connected_clients: Option<Vec<ConnectedClients>>,
}

impl<'a> PageContext<'a> {
    /// Returns the inputs of the page at `path`. `local` is the snapshot of this broker. Returns `None`
    /// if the node does not respond.
    pub(super) async fn new(
        state: &'a AppState,
        visitor: &Visitor,
        local: Arc<BrokerSnapshot>,
        path: &str,
        query: PageQuery,
    ) -> Option<Self> {
        let permissions = &visitor.permissions;
        let metrics = &*state.shared.metrics;
        let health = metrics.health();
        let cluster = with_other_brokers(state, local).await;
        let whole = &cluster.snapshot;
        let FilteredSnapshot { snapshot, hidden_transactions } = filter(whole, permissions);
        let whole_broker = permissions.may_describe_everything().then(|| WholeBroker {
            metrics,
            rates: state.rates.rates_between(),
            transactional_ids: Count::new(
                whole.broker_metrics.transactional_ids as u64,
                whole.broker_metrics.knows_transactions,
            ),
            connected_clients: whole.connected_clients.clone(),
        });
        let failures = cluster.failures.iter();
        let mut notices: Vec<_> =
            failures.map(|it| format!("Parts of this page are unknown, because {it}.")).collect();
        if whole_broker.is_none() {
            notices.push("This page covers only the topics, groups and transactional ids that you may describe.".into());
        }
        let mut visible = snapshot.with_remote_offsets();
        let mut details = LagDetails::default();
        if let Some(shown) = shown_offsets(&visible, path, &query.name) {
            let read = read_lag_details(state, visitor, &shown, snapshot.wall_ms, &mut details);
            if timeout(EXACT_LAG_TIMEOUT, read).await.is_err() || details.has_uncounted {
                notices.push(
                    "The lag may include transaction markers and aborted records, because the console could not read all logs."
                        .into(),
                );
            }
        }
        let all_groups = whole.with_remote_offsets().group_figures;
        let stalled = details.apply(&mut visible, &all_groups, snapshot.wall_ms);
        let known = state.shared.inspect(|view| (view.config().node_id, view.known_brokers()));
        let (own_id, known) = timeout(NODE_TIMEOUT, known).await.ok()??;
        let sources = Sources {
            own_id,
            has_damage: health.problems().any(|it| it == HealthProblem::CorruptData),
            leaders: Arc::clone(&cluster.leaders),
            knows_blocked: cluster.knows_blocked,
            hidden_transactions,
            stalled,
        };
        let model = Model::new(snapshot.with_metrics(visible), sources);
        let brokers = match state.cluster {
            Some(_) => known
                .into_iter()
                .map(|it| Broker::of_cluster(it, own_id, &cluster.probes))
                .collect(),
            None => vec![Broker::standalone(own_id, &state.bootstrap_info.bootstrap, model.rack())],
        };
        let topic_configs =
            if path == "/topic" { topic_configs(state, visitor, &query.name).await } else { None };
        Some(Self {
            model,
            brokers,
            started_ms: state.started_ms,
            whole_broker,
            health,
            overload: metrics.overload.current().map(|it| it.remedy).collect(),
            bootstrap_info: &state.bootstrap_info,
            query,
            topic_configs,
            notices,
            throughput: &state.throughput,
            shows_clients: visitor.principal.is_some(),
        })
    }

    /// Renders a text with a user name or a client address, or a link to authenticate in its place.
    pub(super) fn client(&self, text: &str) -> Html {
        if self.shows_clients {
            html! { bdi { (escape(text)) } }
        } else {
            html! { "hidden (" a href=(login::PATH) { "log in" } ")" }
        }
    }

    /// Returns the words that restrict a statement about all topics to those that the visitor may describe.
    pub(super) const fn topic_scope(&self) -> &'static str {
        if self.whole_broker.is_some() { "" } else { " in the topics that you may describe" }
    }

    /// Returns the throughput of a topic, or of all topics that the visitor may describe.
    pub(super) fn throughput(&self, topic: Option<TopicId>) -> Vec<Throughput> {
        let visible: ChunkSet<TopicId> = self.model.topics().map(|it| it.id).collect();
        // The history also has topics that have been deleted.
        let is_visible = |id| self.whole_broker.is_some() || visible.contains(&id);
        self.throughput.of(|id| topic.is_none_or(|it| it == id) && is_visible(id))
    }
}

async fn topic_configs(
    state: &AppState,
    visitor: &Visitor,
    name: &str,
) -> Option<Vec<DescribedConfig>> {
    if !visitor.permissions.may(Operation::DescribeConfigs, AclResource::topic(name)) {
        return None;
    }
    let name = name.to_owned();
    Some(state.shared.inspect(move |view| view.topic_configs(&name)).await.unwrap_or_default())
}

async fn with_other_brokers(state: &AppState, local: Arc<BrokerSnapshot>) -> Arc<ClusterSnapshot> {
    let Some(cluster) = &state.cluster else { return Arc::new(ClusterSnapshot::standalone(local)) };
    let captured = timeout(CLUSTER_TIMEOUT, cluster.get()).await;
    let captured = captured.ok().flatten().unwrap_or(Err(ClusterError::TimedOut));
    captured.unwrap_or_else(|error| Arc::new(ClusterSnapshot::without_other_brokers(&local, error)))
}

/// Returns the metrics with only the offsets whose lag a page shows, if it shows any.
fn shown_offsets(visible: &BrokerMetrics, path: &str, name: &str) -> Option<BrokerMetrics> {
    let mut shown =
        matches!(path, "/" | "/topic" | "/groups" | "/group").then(|| visible.clone())?;
    shown.group_figures.retain(|it| path != "/group" || *it.group.id == *name);
    for group in &mut shown.group_figures {
        group.offsets.retain(|it| path != "/topic" || it.partition.topic.as_str() == name);
    }
    Some(shown)
}

async fn read_lag_details(
    state: &AppState,
    visitor: &Visitor,
    metrics: &BrokerMetrics,
    now_ms: i64,
    details: &mut LagDetails,
) {
    let Some(principal) = visitor.principal.clone() else { return };
    let Some(client) = LocalClient::connect(state, visitor.address, principal).await else {
        return;
    };
    // With an authorizer, a user who may describe a group need not be allowed to read its topics.
    if !state.bootstrap_info.has_authorizer {
        details.count_records(&client, metrics).await;
    }
    let may_read = |topic: &TopicName| {
        visitor.permissions.may(Operation::Read, AclResource::topic(topic.as_str()))
    };
    details.read_next_records(&client, metrics, may_read, now_ms).await;
}
