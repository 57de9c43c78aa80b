//! Renders the Prometheus metrics.
//!
//! Kafka's metrics use the names that the common exporters produce, so that existing dashboards and
//! alerts keep working. Where the exporters disagree, a metric is written under each name. Metrics
//! specific to Verdict have the prefix `verdict_`.

mod bucket;
mod cluster;
mod groups;
mod health;
#[cfg(test)]
mod manual_tests;
mod partitions;
mod process;
mod requests;
mod security;
mod server;
mod share_groups;
mod state;
mod storage;
mod topics;
mod transactions;

use super::exposition::MetricsWriter;
use super::one_minute_rates::MinuteRates;
use super::snapshot::BrokerSnapshot;
use crate::metrics::ServerMetrics;
use crate::network::listener_state::ListenerStates;

/// The maximum number of topics, partitions, groups or committed offsets that get their own series
/// in a metric.
const SERIES_MAX: usize = 2_000;

/// Renders all metrics.
pub(super) fn render(
    snapshot: &BrokerSnapshot,
    server_metrics: &ServerMetrics,
    rates: &MinuteRates,
    listeners: &ListenerStates,
) -> String {
    let mut out = MetricsWriter::default();
    topics::write(&mut out, &snapshot.broker_metrics, &snapshot.total_traffic);
    cluster::write(&mut out, &snapshot.broker_metrics, &server_metrics.bucket);
    bucket::write(&mut out, &server_metrics.bucket);
    health::write(&mut out, server_metrics);
    partitions::write(&mut out, &snapshot.broker_metrics, snapshot.wall_ms);
    groups::write(&mut out, snapshot);
    share_groups::write(&mut out, &snapshot.broker_metrics.share);
    transactions::write(&mut out, &snapshot.broker_metrics, snapshot.wall_ms);
    transactions::write_stale_requests(&mut out, &snapshot.stale_requests);
    requests::write(&mut out, &server_metrics.requests);
    server::write(&mut out, server_metrics, rates);
    security::write(&mut out, server_metrics, listeners);
    state::write(&mut out, &server_metrics.state_memory());
    storage::write(&mut out, &server_metrics.storage_health());
    process::write(&mut out);
    out.into_text()
}

/// Converts an elapsed time to seconds. Returns 0 if the clock went backwards.
fn seconds(ms: i64) -> f64 {
    ms.max(0) as f64 / 1_000.0
}
