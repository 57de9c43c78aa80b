//! Collects the inputs of a page.
//!
//! A page gets only a [`PageContext`], which has neither the node nor the caches. Everything in it has
//! been restricted to what the visitor may describe, so a page needs no checks of its own.

use std::sync::Arc;
use std::time::Duration;

use maud::{Markup, html};
use tokio::time::timeout;
use verdict_collections::ChunkSet;
use verdict_core::access::{AclResource, Operation};
use verdict_core::api::ConnectedClients;
use verdict_core::health::Health;
use verdict_core::metadata::DescribedConfig;
use verdict_core::printable::escape;
use verdict_core::txn::OpenTransaction;
use verdict_core::types::TopicId;

use super::filter::{FilteredSnapshot, filter};
use super::lag;
use super::login::{self, Visitor};
use super::query::PageQuery;
use crate::http::cluster_client::ClusterError;
use crate::http::one_minute_rates::MinuteRates;
use crate::http::snapshot::BrokerSnapshot;
use crate::http::throughput::{Throughput, ThroughputHistory};
use crate::http::{AppState, BootstrapInfo};
use crate::metrics::ServerMetrics;

const CLUSTER_TIMEOUT: Duration = Duration::from_secs(5);
/// The time for reading the logs behind an exact lag. The console must stay usable while reads hang.
const EXACT_LAG_TIMEOUT: Duration = Duration::from_secs(2);

/// The inputs for rendering a page.
pub(super) struct PageContext<'a> {
    pub(super) snapshot: BrokerSnapshot,
    /// See [`FilteredSnapshot::hidden_transactions`].
    pub(super) hidden_transactions: Vec<OpenTransaction>,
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
    pub(super) transactional_ids: usize,
    /// The clients of this broker, or `None` if the protections are off.
    pub(super) connected_clients: Option<Vec<ConnectedClients>>,
}

impl<'a> PageContext<'a> {
    /// Returns the inputs of the page at `path`. `local` is the snapshot of this broker.
    pub(super) async fn new(
        state: &'a AppState,
        visitor: &Visitor,
        local: Arc<BrokerSnapshot>,
        path: &str,
        query: PageQuery,
    ) -> Self {
        let permissions = &visitor.permissions;
        let metrics = &*state.shared.metrics;
        let (whole, cluster_error) = with_other_brokers(state, local).await;
        let FilteredSnapshot { snapshot, hidden_transactions } = filter(&whole, permissions);
        let whole_broker = permissions.may_describe_everything().then(|| WholeBroker {
            metrics,
            rates: state.rates.rates_between(),
            transactional_ids: whole.broker_metrics.transactional_ids,
            connected_clients: whole.connected_clients.clone(),
        });
        let mut notices = Vec::new();
        if whole_broker.is_none() {
            notices.push("This page covers only the topics, groups and transactional ids that you may describe.".into());
        }
        let partitions = snapshot.broker_metrics.topics.iter().flat_map(|topic| &topic.partitions);
        match (cluster_error, partitions.filter(|it| it.is_led_elsewhere).count()) {
            (Some(error), _) => {
                notices.push(format!("This page covers only this broker, because {error}."));
            }
            (None, 0) => {}
            (None, unserved) => notices.push(format!(
                "Partitions of other brokers that are offline or moving, and are omitted: {unserved}."
            )),
        }
        let shows_lag = !matches!(path, "/topics" | "/transactions");
        let snapshot = with_corrected_lag(state, &snapshot, shows_lag, &mut notices).await;
        let mut topic_configs = None;
        if path == "/topic"
            && permissions.may(Operation::DescribeConfigs, AclResource::topic(&query.name))
        {
            let name = query.name.clone();
            let configs = state.shared.inspect(move |view| view.topic_configs(&name)).await;
            topic_configs = Some(configs.unwrap_or_default());
        }
        Self {
            snapshot,
            hidden_transactions,
            whole_broker,
            health: metrics.health(),
            overload: metrics.overload.current().map(|it| it.remedy).collect(),
            bootstrap_info: &state.bootstrap_info,
            query,
            topic_configs,
            notices,
            throughput: &state.throughput,
            shows_clients: visitor.principal.is_some(),
        }
    }

    /// Renders a text with a user name or a client address, or a link to authenticate in its place.
    pub(super) fn client(&self, text: &str) -> Markup {
        if self.shows_clients {
            html! { bdi { (escape(text)) } }
        } else {
            html! { "hidden (" a href=(login::PATH) { "log in" } ")" }
        }
    }

    /// Returns the throughput of a topic, or of all topics that the visitor may describe.
    pub(super) fn throughput(&self, topic: Option<TopicId>) -> Vec<Throughput> {
        let visible: ChunkSet<TopicId> =
            self.snapshot.broker_metrics.topics.iter().map(|it| it.id).collect();
        // The history also has topics that have been deleted.
        let is_visible = |id| self.whole_broker.is_some() || visible.contains(&id);
        self.throughput.of(|id| topic.is_none_or(|it| it == id) && is_visible(id))
    }
}

/// Returns the snapshot of all brokers, or that of this broker and the reason why the others are missing.
async fn with_other_brokers(
    state: &AppState,
    local: Arc<BrokerSnapshot>,
) -> (Arc<BrokerSnapshot>, Option<ClusterError>) {
    let Some(cluster) = &state.cluster else { return (local, None) };
    let captured = timeout(CLUSTER_TIMEOUT, cluster.get()).await;
    match captured.ok().flatten().unwrap_or(Err(ClusterError::TimedOut)) {
        Ok(whole) => (whole, None),
        Err(error) => (Arc::new(local.without_other_brokers()), Some(error)),
    }
}

async fn with_corrected_lag(
    state: &AppState,
    snapshot: &BrokerSnapshot,
    shows_lag: bool,
    notices: &mut Vec<String>,
) -> BrokerSnapshot {
    // With an authorizer, a user who may describe a group need not be allowed to read its topics.
    if shows_lag && !state.bootstrap_info.has_authorizer {
        let exact = lag::without_markers_and_deleted(state, snapshot, true);
        if let Ok(exact) = timeout(EXACT_LAG_TIMEOUT, exact).await {
            return exact;
        }
    }
    let counted = lag::without_markers_and_deleted(state, snapshot, false).await;
    if shows_lag && counted.group_lags.iter().any(|it| it.lag > 0) {
        notices.push(
            "The lag includes transaction markers and aborted records, because the console could not read the logs."
                .into(),
        );
    }
    counted
}
