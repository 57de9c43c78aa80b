//! Metrics for the broker's health and its links to other brokers.

use verdict_core::health::HealthProblem;

use super::requests::write_summary;
use crate::http::exposition::MetricsWriter;
use crate::metrics::ServerMetrics;

pub(super) fn write(out: &mut MetricsWriter, metrics: &ServerMetrics) {
    let health = metrics.health();
    let name = "verdict_health_problem";
    out.family(name, "gauge", "1 while the broker has the problem that the label `cause` names.");
    for problem in HealthProblem::ALL {
        out.sample(name, &[("cause", problem.name())], u8::from(health.has(*problem)));
    }
    let name = "verdict_overload";
    out.family(name, "gauge", "1 if clients have waited for this `resource` in the last minute.");
    for resource in metrics.overload.resources() {
        out.sample(name, &[("resource", resource.name)], u8::from(resource.is_overloaded()));
    }
    if metrics.bucket.is_standalone() {
        return;
    }
    let help = "1 while an operator has drained this broker.";
    out.single("verdict_cluster_drained", "gauge", help, u8::from(health.is_drained()));
    let name = "verdict_database_synchronous_standbys";
    out.family(
        name,
        "gauge",
        "Synchronous standbys of the PostgreSQL primary `server` that holds `bucket`.",
    );
    for database in metrics.databases() {
        let status = database.status();
        if let Some(server) = &status.server {
            out.sample(name, &[("bucket", &database.bucket), ("server", server)], status.standbys);
        }
    }
    let name = "verdict_cluster_peer_requests_total";
    out.family(name, "counter", "Number of requests to other brokers, by `node_id` and `result`.");
    for (node, counts) in &metrics.peers.counts() {
        for (result, count) in [("succeeded", counts.succeeded), ("failed", counts.failed)] {
            out.sample(name, &[("node_id", &node.to_string()), ("result", result)], count);
        }
    }
    let name = "verdict_cluster_peer_request_time_ms";
    out.family(name, "summary", "Latency of successful requests to other brokers, in ms.");
    write_summary(out, name, None, &metrics.peers.latencies.summary());
}
