//! Metrics for open transactions and stale requests.

use verdict_core::api::StaleRequestCount;
use verdict_core::node::BrokerMetrics;

use super::seconds;
use crate::http::exposition::MetricsWriter;

pub(super) fn write(out: &mut MetricsWriter, metrics: &BrokerMetrics, wall_ms: i64) {
    let open = metrics.open_since_ms.len();
    out.single("verdict_open_transactions", "gauge", "Number of open transactions.", open);
    let oldest =
        metrics.open_since_ms.first().map_or(0.0, |since| seconds(wall_ms.saturating_sub(*since)));
    let name = "verdict_oldest_open_transaction_seconds";
    out.single(name, "gauge", "Age of the oldest open transaction, in seconds.", oldest);
    let blocked = metrics.held.len();
    let name = "verdict_held_partitions";
    out.single(
        name,
        "gauge",
        "Number of partitions in which an open transaction blocks read_committed consumers.",
        blocked,
    );
}

pub(super) fn write_stale_requests(out: &mut MetricsWriter, counts: &[StaleRequestCount]) {
    let name = "verdict_stale_requests_total";
    let help = "Rejected requests, by `client_id` and `reason`: `superseded` by a newer connection, or \
                `unverifiable` after a leader change. The broker closes the connection, unless the client \
                has closed it while the request waited. Further clients than 100 count as `(other)`.";
    out.family(name, "counter", help);
    for one in counts {
        let client_id = one.client_id.as_deref().unwrap_or("(other)");
        out.sample(name, &[("client_id", client_id), ("reason", one.reason)], one.count);
    }
}
