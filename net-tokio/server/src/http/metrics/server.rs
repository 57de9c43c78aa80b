//! Metrics for fsync latency, thread utilization and connections.

use super::requests::summary;
use crate::http::exposition::Exposition;
use crate::http::one_minute_rates::Pace;
use crate::metrics::Meters;

pub(super) fn write(out: &mut Exposition, meters: &Meters, pace: &Pace) {
    let syncs = meters.syncs.summary();
    let name = "kafka_log_logflushstats_logflushrateandtimems";
    out.family(name, "summary", "Latency of file syncs, in ms.");
    summary(out, name, None, &syncs);
    let name = "verdict_node_busy_seconds_total";
    let help = "Time spent processing requests. The node is single-threaded, so a rate of 1 means that \
         it is saturated.";
    out.single(name, "counter", help, meters.busy().as_secs_f64());
    for (name, idle) in [
        ("kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent", pace.node_idle),
        ("kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent_total", pace.node_idle),
        ("kafka_network_socketserver_networkprocessoravgidle_percent", pace.network_idle),
        ("kafka_network_socketserver_networkprocessoravgidlepercent", pace.network_idle),
    ] {
        out.single(name, "gauge", "Fraction of the last minute spent idle, from 0 to 1.", idle);
    }
    connections(out, meters, pace);
    software(out, meters);
}

/// The metric and label names for client software, which differ between exporters.
const SOFTWARE: [(&str, [&str; 2]); 2] = [
    (
        "kafka_server_socket_server_metrics_connections_software",
        ["clientSoftwareName", "clientSoftwareVersion"],
    ),
    (
        "kafka_server_socketservermetrics_connections",
        ["client_software_name", "client_software_version"],
    ),
];

fn software(out: &mut Exposition, meters: &Meters) {
    let counts = meters.software.counts();
    for (metric, [name, version]) in SOFTWARE {
        out.family(metric, "gauge", "Number of connections, by client software name and version.");
        for ((is, of), count) in &counts {
            out.sample(metric, &[(name, is), (version, of)], count);
        }
    }
}

/// The prefixes of the connection metrics, which differ between exporters.
const CONNECTIONS: [&str; 2] =
    ["kafka_server_socket_server_metrics", "kafka_server_socketservermetrics"];

fn connections(out: &mut Exposition, meters: &Meters, pace: &Pace) {
    for begins in CONNECTIONS {
        let name = format!("{begins}_connection_count");
        out.family(&name, "gauge", "Number of open connections on the listener.");
        for door in &meters.doors {
            let (opened, closed) = door.counts();
            out.sample(&name, &[("listener", &door.name)], opened - closed);
        }
        for (name, help, is_close) in [
            ("creation", "Connections opened per second, averaged over the last minute.", false),
            ("close", "Connections closed per second, averaged over the last minute.", true),
        ] {
            let name = format!("{begins}_connection_{name}_rate");
            out.family(&name, "gauge", help);
            for (door, (came, went)) in meters.doors.iter().zip(&pace.doors) {
                let rate = if is_close { went } else { came };
                out.sample(&name, &[("listener", &door.name)], rate);
            }
        }
    }
}
