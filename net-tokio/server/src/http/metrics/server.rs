//! Metrics for the version, fsync latency, thread utilization and connections.

use super::requests::write_summary;
use crate::http::exposition::MetricsWriter;
use crate::http::one_minute_rates::MinuteRates;
use crate::metrics::ServerMetrics;

pub(super) fn write(out: &mut MetricsWriter, metrics: &ServerMetrics, rates: &MinuteRates) {
    let name = "verdict_build_info";
    out.family(name, "gauge", "Always 1. The label `version` is the release of the broker.");
    out.sample(name, &[("version", env!("CARGO_PKG_VERSION"))], 1);
    let syncs = metrics.syncs.summary();
    let name = "kafka_log_logflushstats_logflushrateandtimems";
    out.family(name, "summary", "Latency of file syncs, in ms.");
    write_summary(out, name, None, &syncs);
    let name = "verdict_node_busy_seconds_total";
    let help = "Time spent processing requests. One thread does this, so a rate of 1 means that \
         the broker is saturated.";
    out.single(name, "counter", help, metrics.busy_time().as_secs_f64());
    let help = "CPU time spent processing requests, estimated from one step in 32. If it is much \
         less than the busy time, the broker waits for a core.";
    out.single("verdict_node_cpu_seconds_total", "counter", help, metrics.cpu_time().as_secs_f64());
    let help = "Longest time that one request or background step took in the last minute, during \
         which other clients waited. It is 0 below 1 ms.";
    let longest = metrics.turns.longest(tokio::time::Instant::now());
    out.single("verdict_node_longest_turn_seconds", "gauge", help, longest.as_secs_f64());
    let help = "Fetch responses whose records were read while other clients waited, because a segment file \
         could not be opened.";
    out.single("verdict_node_blocking_fetches_total", "counter", help, metrics.blocking_fetches());
    for suffix in ["_percent", "percent_total"] {
        let name = format!("kafka_server_kafkarequesthandlerpool_requesthandleravgidle{suffix}");
        let help = "Idle fraction of the request handler over the last minute, from 0 to 1.";
        out.single(&name, "gauge", help, rates.node_idle);
    }
    for suffix in ["_percent", "percent"] {
        let name = format!("kafka_network_socketserver_networkprocessoravgidle{suffix}");
        let help = "Idle fraction of the network threads over the last minute, from 0 to 1.";
        out.single(&name, "gauge", help, rates.network_idle);
    }
    write_connections(out, metrics, rates);
    write_client_software(out, metrics);
}

/// The metric and label names for client software, which differ between exporters.
const SOFTWARE_METRICS: [(&str, [&str; 2]); 2] = [
    (
        "kafka_server_socket_server_metrics_connections_software",
        ["clientSoftwareName", "clientSoftwareVersion"],
    ),
    (
        "kafka_server_socketservermetrics_connections",
        ["client_software_name", "client_software_version"],
    ),
];

fn write_client_software(out: &mut MetricsWriter, metrics: &ServerMetrics) {
    let counts = metrics.software.counts();
    for (metric, [name, version]) in SOFTWARE_METRICS {
        out.family(metric, "gauge", "Number of connections, by client software name and version.");
        for ((software_name, software_version), count) in &counts {
            out.sample(metric, &[(name, software_name), (version, software_version)], count);
        }
    }
}

/// The prefixes of the connection metrics, which differ between exporters.
const CONNECTION_PREFIXES: [&str; 2] =
    ["kafka_server_socket_server_metrics", "kafka_server_socketservermetrics"];

fn write_connections(out: &mut MetricsWriter, metrics: &ServerMetrics, rates: &MinuteRates) {
    for prefix in CONNECTION_PREFIXES {
        let name = format!("{prefix}_connection_count");
        out.family(&name, "gauge", "Number of open connections on the listener.");
        for listener in &metrics.listeners {
            let (opened, closed) = listener.counts();
            out.sample(&name, &[("listener", &listener.name)], opened - closed);
        }
        for (name, help, is_close) in [
            ("creation", "Connections opened per second, averaged over the last minute.", false),
            ("close", "Connections closed per second, averaged over the last minute.", true),
        ] {
            let name = format!("{prefix}_connection_{name}_rate");
            out.family(&name, "gauge", help);
            for (listener, (open_rate, close_rate)) in
                metrics.listeners.iter().zip(&rates.listeners)
            {
                let rate = if is_close { close_rate } else { open_rate };
                out.sample(&name, &[("listener", &listener.name)], rate);
            }
        }
    }
}
