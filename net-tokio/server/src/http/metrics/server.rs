//! What the server does between the network and the disk.

use super::requests::summary;
use crate::http::exposition::Exposition;
use crate::http::one_minute_rates::Pace;
use crate::metrics::Meters;

pub(super) fn write(out: &mut Exposition, meters: &Meters, pace: &Pace) {
    let syncs = meters.syncs.summary();
    let name = "kafka_log_logflushstats_logflushrateandtimems";
    out.family(name, "summary", "How long syncs of files took, in ms.");
    summary(out, name, None, &syncs);
    let name = "verdict_node_busy_seconds_total";
    let help = "How long requests kept the node busy, which serves one at a time.";
    out.single(name, "counter", help, meters.busy().as_secs_f64());
    for (name, idle) in [
        ("kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent", pace.node_idle),
        ("kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent_total", pace.node_idle),
        ("kafka_network_socketserver_networkprocessoravgidle_percent", pace.network_idle),
        ("kafka_network_socketserver_networkprocessoravgidlepercent", pace.network_idle),
    ] {
        out.single(name, "gauge", "The share of the last minute without work.", idle);
    }
    connections(out, meters, pace);
    software(out, meters);
}

/// The exporters differ in these labels, too.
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
        out.family(metric, "gauge", "Connections by what their clients say that they are.");
        for ((is, of), count) in &counts {
            out.sample(metric, &[(name, is), (version, of)], count);
        }
    }
}

/// The exporters differ in how they write the name of these.
const CONNECTIONS: [&str; 2] =
    ["kafka_server_socket_server_metrics", "kafka_server_socketservermetrics"];

fn connections(out: &mut Exposition, meters: &Meters, pace: &Pace) {
    for begins in CONNECTIONS {
        let name = format!("{begins}_connection_count");
        out.family(&name, "gauge", "Connections of a listener.");
        for door in &meters.doors {
            let (opened, closed) = door.counts();
            out.sample(&name, &[("listener", &door.name)], opened - closed);
        }
        for (name, help, is_close) in [
            ("creation", "Connections that came in a second of the last minute.", false),
            ("close", "Connections that went in a second of the last minute.", true),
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
