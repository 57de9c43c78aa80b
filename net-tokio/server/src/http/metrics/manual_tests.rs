//! Generates the manual's tables of metrics from their help texts.

use std::time::Duration;

use verdict_core::node::{BrokerMetrics, TopicTraffic};
use verdict_manual_tables::{check, table};

use super::*;
use crate::metrics::storage::StorageHealth;
use crate::storage::VolumeUsage;

/// The metrics that have the same type and help text, such as one metric under several names.
struct Metric {
    names: Vec<String>,
    kind: String,
    help: String,
}

/// Returns the metrics of a clustered broker, except those of the process, which depend on the
/// platform.
fn all_metrics() -> Vec<Metric> {
    let server = ServerMetrics::new([]);
    server.bucket.record("get", None, Duration::ZERO);
    let volume = Some(VolumeUsage { total_bytes: 1, usable_bytes: 1 });
    server.set_storage_health(StorageHealth { volume, ..StorageHealth::default() });
    let snapshot = BrokerSnapshot::new(BrokerMetrics::default(), TopicTraffic::default(), 0);
    let text =
        render(&snapshot, &server, &MinuteRates::default(), &ListenerStates::new(Vec::new()));
    let values = |prefix| text.lines().filter_map(move |line| line.strip_prefix(prefix));
    let mut metrics: Vec<Metric> = Vec::new();
    for (help, kind) in values("# HELP ").zip(values("# TYPE ")) {
        let (name, help) = help.split_once(' ').unwrap();
        let (_, kind) = kind.split_once(' ').unwrap();
        if name.starts_with("process_") || name.contains("_linux_") {
            continue;
        }
        match metrics.iter_mut().find(|known| known.help == help && known.kind == kind) {
            Some(known) => known.names.push(name.into()),
            None => {
                let names = vec![name.into()];
                metrics.push(Metric { names, kind: kind.into(), help: help.into() });
            }
        }
    }
    metrics
}

/// Returns the heading under which the manual lists a metric.
fn section(name: &str) -> &'static str {
    let has_any = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
    if has_any(&["_share"]) {
        "share group metrics"
    } else if has_any(&["kafka_consumergroup_", "kafka_topic_", "kafka_brokers"]) {
        "lag metrics"
    } else if has_any(&["verdict_corruption_", "verdict_scrub_", "verdict_disk_"]) {
        "storage metrics"
    } else if has_any(&["verdict_bucket_", "verdict_cluster_"]) {
        "cluster metrics"
    } else if has_any(&["verdict_"]) {
        "Verdict metrics"
    } else {
        "Kafka metrics"
    }
}

#[test]
fn manual_lists_every_metric() {
    let mut sections = std::collections::BTreeMap::<&str, Vec<[String; 3]>>::new();
    for Metric { names, kind, help } in all_metrics() {
        let row = [format!("`{}`", names.join("`, `")), kind, help];
        sections.entry(section(&names[0])).or_default().push(row);
    }
    for (name, rows) in sections {
        check("metrics.md", name, &table(["metric", "type", "description"], rows));
    }
}
